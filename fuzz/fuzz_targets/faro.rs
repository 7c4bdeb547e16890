//! A request of the Faro SDK is refused, or each signal becomes one line.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| alloy_faro::receiver::fuzzing::check_payload(input));
