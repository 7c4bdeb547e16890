//! A stream of syslog is cut into messages, and each is read in every format.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| alloy_syslog::fuzzing::check_stream(input));
