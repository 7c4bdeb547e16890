//! Tests with a small database that is written here.
//! Source of the format: <https://maxmind.github.io/MaxMind-DB/>.

use serde_json::json;

use super::*;
use crate::stages::{LabelSource, Mapping, Pipeline, Regex, Stage};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};

/// Appends a value: a byte with its type and size, and its content.
fn put(out: &mut Vec<u8>, value: &Document) {
    let mut head = |kind: u8, size: usize| match kind {
        0..=7 => out.push(kind << 5 | size as u8),
        _ => out.extend([size as u8, kind - 7]),
    };
    match value {
        Document::String(text) => {
            head(2, text.len());
            out.extend(text.bytes());
        }
        Document::Number(number) if number.is_f64() => {
            head(3, 8);
            out.extend(number.as_f64().unwrap().to_be_bytes());
        }
        Document::Number(number) => {
            head(6, 4);
            out.extend((number.as_u64().unwrap() as u32).to_be_bytes());
        }
        Document::Array(values) => {
            head(11, values.len());
            values.iter().for_each(|value| put(out, value));
        }
        Document::Object(fields) => {
            head(7, fields.len());
            for (name, value) in fields {
                put(out, &json!(name));
                match name.as_str() {
                    // Readers accept only the types of the format's description here.
                    "build_epoch" => {
                        out.extend([&[8, 2], &value.as_u64().unwrap().to_be_bytes()[..]].concat())
                    }
                    "record_size" | "ip_version" => put_short(out, value),
                    name if name.starts_with("binary_format") => put_short(out, value),
                    _ => put(out, value),
                }
            }
        }
        other => panic!("{other} is not needed"),
    }
}

/// Appends a number of 16 bits.
fn put_short(out: &mut Vec<u8>, value: &Document) {
    out.push(5 << 5 | 2);
    out.extend(&value.as_u64().unwrap().to_be_bytes()[6..]);
}

/// Returns a database with one record, for 1.2.3.0/24.
fn database(record: &Document) -> Vec<u8> {
    const NODES: u32 = 24;
    let network = u32::from_be_bytes([1, 2, 3, 0]);
    let mut out = Vec::new();
    for node in 0..NODES {
        let next = if node + 1 == NODES {
            NODES + 16
        } else {
            node + 1
        };
        let is_right = network >> (31 - node) & 1 == 1;
        for child in if is_right {
            [NODES, next]
        } else {
            [next, NODES]
        } {
            out.extend(&child.to_be_bytes()[1..]);
        }
    }
    out.extend([0; 16]);
    put(&mut out, record);
    out.extend(b"\xab\xcd\xefMaxMind.com");
    let metadata = json!({
        "node_count": NODES, "record_size": 24, "ip_version": 4, "database_type": "Test", "languages": ["en"],
        "binary_format_major_version": 2, "binary_format_minor_version": 0, "build_epoch": 1, "description": {"en": "x"},
    });
    put(&mut out, &metadata);
    out
}

#[test]
fn addresses_are_found_and_others_have_no_values() {
    let record = json!({
        "country": {"names": {"en": "Germany"}, "iso_code": "DE"},
        "city": {"names": {"en": "Berlin", "de": "Berlin"}},
        "subdivisions": [{"iso_code": "X"}, {"iso_code": "BE"}],
        "location": {"latitude": 52.5},
        "autonomous_system_number": 64512,
    });
    let reader = Arc::new(GeoDatabase::from_source(database(&record)).unwrap());
    let check = |kind: GeoKind, lookups: &[(&str, &str)], address: &str, expected: &str| {
        let lookups = lookups
            .iter()
            .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
            .collect();
        let stage = GeoIp::new("x.mmdb".to_owned(), "ip".to_owned(), kind, lookups).unwrap();
        assert!(stage.database.set(reader.clone()).is_ok());
        let names = [
            "geoip_city_name",
            "geoip_country_code",
            "geoip_subdivision_code",
            "geoip_location_latitude",
            "geoip_autonomous_system_number",
            "own",
        ];
        let labels = Mapping::new(names.map(|name| (name.to_owned(), None)).into()).unwrap();
        let pipeline = Pipeline::new(vec![
            Stage::Regex(Regex::new("^(?P<ip>.*)$", None, false).unwrap()),
            Stage::GeoIp(stage),
            Stage::Labels(labels, LabelSource::default()),
        ]);
        let entries = vec![LogEntry::new(1, address.to_owned())];
        let streams = vec![LogStream {
            labels: Labels::new([("a", "b")]),
            entries,
        }];
        let made = pipeline
            .process(&LogBatch {
                streams,
                ..LogBatch::default()
            })
            .batch;
        assert_eq!(
            made.streams[0].labels.as_ref().to_string(),
            expected,
            "{address}"
        );
    };
    let city = "{a=\"b\", geoip_city_name=\"Berlin\", geoip_country_code=\"DE\", geoip_location_latitude=\"52.5\", \
                geoip_subdivision_code=\"BE\"}";
    check(GeoKind::City, &[], "1.2.3.4", city);
    check(
        GeoKind::Country,
        &[],
        "1.2.3.4",
        "{a=\"b\", geoip_country_code=\"DE\"}",
    );
    check(
        GeoKind::Asn,
        &[],
        "1.2.3.4",
        "{a=\"b\", geoip_autonomous_system_number=\"64512\"}",
    );
    check(
        GeoKind::Custom,
        &[("own", "city.names.de")],
        "1.2.3.4",
        "{a=\"b\", own=\"Berlin\"}",
    );
    check(GeoKind::City, &[], "1.2.4.4", "{a=\"b\"}");
    check(GeoKind::City, &[], "no address", "{a=\"b\"}");
}
