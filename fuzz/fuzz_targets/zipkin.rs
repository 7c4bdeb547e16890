//! Spans of Zipkin in JSON and protobuf are refused, or become valid OTLP.
#![no_main]

#[allow(dead_code, reason = "each target uses one check")]
#[path = "../checks/parsers.rs"]
mod parsers;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| parsers::zipkin(input));
