//! The response to a scrape is read in the same way as by hyper alone.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| alloy_http::fuzzing::check_response(input));
