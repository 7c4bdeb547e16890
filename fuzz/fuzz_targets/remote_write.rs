//! A remote-write request is refused, or read within its limit.
#![no_main]

#[allow(dead_code, reason = "each target uses one check")]
#[path = "../checks/parsers.rs"]
mod parsers;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| parsers::remote_write(input));
