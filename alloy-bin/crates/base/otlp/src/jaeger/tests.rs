//! One span in all encodings. Apache Thrift for Python and Google's protobuf have written them.

use super::*;
use alloy_otlp_core::{otlp_from_json, print_otlp};

/// A batch in the encoding binary, as it is sent over HTTP.
const BATCH: &str = "\
    0c00010b00010000000473686f700f00020c000000010b000100000008686f73746e616d65080002000000000b00030000000268310000\
    0f00020c000000010a000100000000000011120a000200000000000021220a000300000000000000410a000400000000000000310b0005\
    000000034745540f00060c00000002080001000000000a000200000000000011120a000300000000000021220a00040000000000000031\
    00080001000000010a000200000000000000050a000300000000000000060a0004000000000000000700080007000000010a000800060a\
    24181e40000a000900000000000005dc0f000a0c000000060b0001000000097370616e2e6b696e64080002000000000b00030000000663\
    6c69656e74000b0001000000056572726f720800020000000202000501000b00010000000473697a65080002000000030a0006ffffffff\
    fffffff9000b000100000005726174696f080002000000010400043fe0000000000000000b000100000003726177080002000000040b00\
    07000000020102000b00010000000f6f74656c2e73636f70652e6e616d65080002000000000b0003000000036c6962000f000b0c000000\
    010a000100060a24181e40010f00020c000000020b0001000000056576656e74080002000000000b0003000000057265747279000b0001\
    000000016e080002000000000b0003000000013100000000";
/// A call in the encoding binary.
const BINARY: &str = "\
    8001000400000009656d69744261746368000000090c00010c00010b00010000000473686f700f00020c000000010b000100000008686f\
    73746e616d65080002000000000b000300000002683100000f00020c000000010a000100000000000011120a000200000000000021220a\
    000300000000000000410a000400000000000000310b0005000000034745540f00060c00000002080001000000000a0002000000000000\
    11120a000300000000000021220a0004000000000000003100080001000000010a000200000000000000050a000300000000000000060a\
    0004000000000000000700080007000000010a000800060a24181e40000a000900000000000005dc0f000a0c000000060b000100000009\
    7370616e2e6b696e64080002000000000b000300000006636c69656e74000b0001000000056572726f720800020000000202000501000b\
    00010000000473697a65080002000000030a0006fffffffffffffff9000b000100000005726174696f080002000000010400043fe00000\
    00000000000b000100000003726177080002000000040b0007000000020102000b00010000000f6f74656c2e73636f70652e6e616d6508\
    0002000000000b0003000000036c6962000f000b0c000000010a000100060a24181e40010f00020c000000020b0001000000056576656e\
    74080002000000000b0003000000057265747279000b0001000000016e080002000000000b000300000001310000000000";
/// A call in the encoding compact.
const COMPACT: &str = "\
    82810909656d697442617463681c1c180473686f70191c1808686f73746e616d651500180268310000191c16a44416c484011682011662\
    1803474554192c150016a44416c484011662001502160a160c160e001502168080f2818389850616b817196c18097370616e2e6b696e64\
    15001806636c69656e740018056572726f7215043100180473697a651506460d001805726174696f150227000000000000e03f00180372\
    617715085802010200180f6f74656c2e73636f70652e6e616d65150018036c696200191c168280f28183898506192c18056576656e7415\
    00180572657472790018016e15001801310000000000";
/// A request of a gRPC client.
const PROTOBUF: &str = "\
    0a9f020a84020a1000000000000021220000000000001112120800000000000000411a03474554221c0a10000000000000212200000000\
    0000111212080000000000000031221e0a1000000000000000060000000000000005120800000000000000071801280132060880e2cfaa\
    063a0410e0c65b42130a097370616e2e6b696e641a06636c69656e74420b0a056572726f721001200142130a0473697a65100228f9ffff\
    ffffffffffff0142120a05726174696f100331000000000000e03f420b0a0372617710043a02010242160a0f6f74656c2e73636f70652e\
    6e616d651a036c69624a230a090880e2cfaa0610e807120e0a056576656e741a05726574727912060a016e1a013112160a0473686f7012\
    0e0a08686f73746e616d651a026831";

fn bytes(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("digits");
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn expected() -> OtlpBatch {
    let text = r#"{"resourceSpans":[{"resource":{"attributes":[
        {"key":"service.name","value":{"stringValue":"shop"}},{"key":"host.name","value":{"stringValue":"h1"}}]},
        "scopeSpans":[{"scope":{"name":"lib"},"spans":[{"traceId":"00000000000021220000000000001112","spanId":"0000000000000041",
        "parentSpanId":"0000000000000031","name":"GET","kind":3,
        "startTimeUnixNano":"1700000000000000000","endTimeUnixNano":"1700000000001500000",
        "attributes":[{"key":"size","value":{"intValue":"-7"}},{"key":"ratio","value":{"doubleValue":0.5}},{"key":"raw","value":{"bytesValue":"AQI="}}],
        "events":[{"timeUnixNano":"1700000000000001000","name":"retry","attributes":[{"key":"n","value":{"stringValue":"1"}}]}],
        "links":[{"traceId":"00000000000000060000000000000005","spanId":"0000000000000007",
        "attributes":[{"key":"opentracing.ref_type","value":{"stringValue":"follows_from"}}]}],
        "status":{"code":2},"flags":1}]}]}]}"#;
    otlp_from_json(Signal::Traces, text.as_bytes(), 1 << 20).expect("valid")
}

#[test]
fn a_span_is_the_same_in_all_encodings() {
    for (name, batch) in [
        ("HTTP", from_thrift(&bytes(BATCH))),
        (
            "binary",
            jaeger_packet_to_otlp(&bytes(BINARY), ThriftProtocol::Binary),
        ),
        (
            "compact",
            jaeger_packet_to_otlp(&bytes(COMPACT), ThriftProtocol::Compact),
        ),
        ("gRPC", jaeger_protobuf_to_otlp(&bytes(PROTOBUF))),
    ] {
        let batch = batch.unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(print_otlp(&batch), print_otlp(&expected()), "{name}");
        let checked =
            alloy_otlp_core::check_otlp(Signal::Traces, batch.body.clone()).expect("valid");
        assert_eq!((checked.items, batch.items), (1, 1));
    }
}

#[test]
fn a_message_that_is_cut_or_changed_is_an_error_or_another_message() {
    let whole = bytes(BATCH);
    for length in 0..whole.len() {
        assert!(from_thrift(&whole[..length]).is_err(), "{length}");
    }
    for (recorded, protocol) in [
        (BINARY, ThriftProtocol::Binary),
        (COMPACT, ThriftProtocol::Compact),
    ] {
        let whole = bytes(recorded);
        for at in 0..whole.len() {
            for change in [0x01, 0x80, 0xff] {
                let mut changed = whole.clone();
                changed[at] ^= change;
                if let Ok(batch) = jaeger_packet_to_otlp(&changed, protocol) {
                    assert!(alloy_otlp_core::check_otlp(Signal::Traces, batch.body).is_ok());
                }
            }
        }
    }
    let whole = bytes(PROTOBUF);
    for at in 1..whole.len() {
        assert!(jaeger_protobuf_to_otlp(&whole[..at]).is_err(), "{at}");
        for change in [0x01, 0x80, 0xff] {
            let mut changed = whole.clone();
            changed[at] ^= change;
            if let Ok(batch) = jaeger_protobuf_to_otlp(&changed) {
                assert!(alloy_otlp_core::check_otlp(Signal::Traces, batch.body).is_ok());
            }
        }
    }
    let deep = [12, 0, 1].repeat(1000);
    assert!(from_thrift(&deep).is_err());
    let no_id = jaeger_protobuf_to_otlp(&[10, 2, 10, 0]).expect_err("the span has no ID");
    assert_eq!(
        no_id.to_string(),
        "the span \"\" has no trace ID or no span ID"
    );
}

#[test]
fn of_many_tags_with_the_same_name_the_last_one_counts() {
    let tags: Vec<Tag> = (0..1000)
        .map(|number| ((number % 100).to_string(), TagValue::Int(number)))
        .collect();
    let pairs: Vec<String> = attributes_of(&tags)
        .iter()
        .map(|(name, value)| format!("{name}={}", value.to_text()))
        .collect();
    assert_eq!(
        pairs,
        (0..100)
            .map(|number| format!("{number}={}", number + 900))
            .collect::<Vec<_>>()
    );
}

fn from_thrift(message: &[u8]) -> Result<OtlpBatch, JaegerError> {
    jaeger_thrift_within(message, 64 << 20).expect("the message is small")
}
