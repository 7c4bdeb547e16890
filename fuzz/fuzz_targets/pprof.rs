//! A profile is refused, or its increase is a profile again.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| alloy_pyroscope::scrape::fuzzing::check_profile(input));
