//! Reads requests to the push API, in protobuf and in JSON.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;

use crate::request::{label_pair, push_request, raw_profile_series, raw_sample};
use alloy_formats::telemetry::ProfileContent;
use alloy_formats::wire::{Fault, Field, Fields};

/// The labels and the profiles of a series.
#[derive(Debug, PartialEq, Default)]
pub(crate) struct Series {
    pub(super) labels: Vec<(String, String)>,
    /// The ID and the data of each profile.
    pub(super) samples: Vec<(String, Bytes)>,
}

impl Series {
    /// Returns the profiles.
    pub(super) fn contents(&self) -> impl Iterator<Item = ProfileContent> {
        self.samples.iter().map(|(id, data)| ProfileContent::Pprof {
            id: id.as_str().into(),
            data: data.clone(),
        })
    }
}

/// Reads a `push.v1.PushRequest`. The profiles are slices of the body.
pub(crate) fn from_protobuf(body: &Bytes) -> Result<Vec<Series>, String> {
    let read = || {
        let mut all = Vec::new();
        for field in Fields::of(body) {
            if let (push_request::SERIES, message) = field? {
                all.push(series(body, message.bytes()?)?);
            }
        }
        Ok(all)
    };
    read().map_err(|(_, expected): Fault| {
        format!("the body is no PushRequest in protobuf: expected {expected}")
    })
}

fn series<'b>(body: &'b Bytes, message: &'b [u8]) -> Result<Series, Fault<'b>> {
    let mut series = Series::default();
    for field in Fields::of(message) {
        match field? {
            (raw_profile_series::LABELS, label) => series.labels.push(texts(label.bytes()?)?),
            (raw_profile_series::SAMPLES, sample) => {
                let (mut id, mut data) = (String::new(), Bytes::new());
                for field in Fields::of(sample.bytes()?) {
                    match field? {
                        (raw_sample::RAW_PROFILE, value) => data = body.slice_ref(value.bytes()?),
                        (raw_sample::ID, value) => id = value.text()?.to_owned(),
                        _ => {}
                    }
                }
                series.samples.push((id, data));
            }
            _ => {}
        }
    }
    Ok(series)
}

/// Returns the name and the value of a label.
fn texts(message: &[u8]) -> Result<(String, String), Fault<'_>> {
    let (mut name, mut value) = (String::new(), String::new());
    for field in Fields::of(message) {
        match field? {
            (label_pair::NAME, text @ Field::Bytes(_)) => name = text.text()?.to_owned(),
            (label_pair::VALUE, text @ Field::Bytes(_)) => value = text.text()?.to_owned(),
            _ => {}
        }
    }
    Ok((name, value))
}

#[derive(Deserialize)]
struct JsonRequest {
    #[serde(default)]
    series: Vec<JsonSeries>,
}

#[derive(Deserialize)]
struct JsonSeries {
    #[serde(default)]
    labels: Vec<JsonLabel>,
    #[serde(default)]
    samples: Vec<JsonSample>,
}

#[derive(Deserialize)]
struct JsonLabel {
    #[serde(default)]
    name: String,
    #[serde(default)]
    value: String,
}

#[derive(Deserialize)]
struct JsonSample {
    #[serde(default, rename = "ID")]
    id: String,
    #[serde(default, rename = "rawProfile", alias = "raw_profile")]
    data: String,
}

/// Reads a request in JSON, in which the profiles are base64.
pub(crate) fn from_json(body: &[u8]) -> Result<Vec<Series>, String> {
    let request: JsonRequest = alloy_formats::lenient_json(&String::from_utf8_lossy(body))
        .map_err(|error| format!("the body is no PushRequest in JSON: {error}"))?;
    let sample = |sample: JsonSample| {
        let data = STANDARD
            .decode(&sample.data)
            .map_err(|error| format!("rawProfile is no base64: {error}"))?;
        Ok((sample.id, data.into()))
    };
    let series = |series: JsonSeries| {
        Ok(Series {
            labels: series
                .labels
                .into_iter()
                .map(|label| (label.name, label.value))
                .collect(),
            samples: series
                .samples
                .into_iter()
                .map(sample)
                .collect::<Result<_, String>>()?,
        })
    };
    request.series.into_iter().map(series).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_contain_the_same() {
        let protobuf = b"\x0a\x15\x0a\x08\x0a\x03job\x12\x01a\x12\x09\x0a\x04data\x12\x01i";
        let json = br#"{"series":[{"labels":[{"name":"job","value":"a"}],
            "samples":[{"rawProfile":"ZGF0YQ==","ID":"i"}]}]}"#;
        let expected = Series {
            labels: vec![("job".to_owned(), "a".to_owned())],
            samples: vec![("i".to_owned(), Bytes::from_static(b"data"))],
        };
        assert_eq!(
            from_protobuf(&Bytes::from_static(protobuf)).as_ref(),
            Ok(&vec![expected])
        );
        assert_eq!(
            from_json(json),
            from_protobuf(&Bytes::from_static(protobuf))
        );
        assert!(from_protobuf(&Bytes::from_static(&protobuf[..9])).is_err());
        assert!(from_json(br#"{"series":[{"samples":[{"rawProfile":"?"}]}]}"#).is_err());
    }
}
