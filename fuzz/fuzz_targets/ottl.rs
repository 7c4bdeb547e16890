//! A statement or a condition is refused, or leaves valid OTLP.
#![no_main]

#[allow(dead_code, reason = "each target uses one check")]
#[path = "../checks/parsers.rs"]
mod parsers;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &str| parsers::ottl(input));
