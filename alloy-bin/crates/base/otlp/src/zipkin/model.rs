//! Reads Zipkin's lists of spans, version 2: <https://github.com/openzipkin/zipkin-api>.

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::ZipkinError;
use alloy_formats::proto::map_entry;
use alloy_formats::utf8;
use alloy_formats::wire::{Field, Fields};
use alloy_otlp_core::encoded::all;

// The fields of `zipkin.proto`.
alloy_formats::proto_numbers! {
    list_of_spans { SPANS = 1 }
    span {
        TRACE_ID = 1, PARENT_ID = 2, ID = 3, KIND = 4, NAME = 5, TIMESTAMP = 6, DURATION = 7, LOCAL_ENDPOINT = 8,
        REMOTE_ENDPOINT = 9, ANNOTATIONS = 10, TAGS = 11,
    }
    endpoint { SERVICE_NAME = 1, IPV4 = 2, IPV6 = 3, PORT = 4 }
    annotation { TIMESTAMP = 1, VALUE = 2 }
}

/// A span. IDs are numbers, so that shorter ones are filled up with zeros.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Span {
    #[serde(deserialize_with = "hexadecimal")]
    pub(super) trace_id: u128,
    #[serde(deserialize_with = "hexadecimal")]
    pub(super) id: u128,
    #[serde(default, deserialize_with = "hexadecimal")]
    pub(super) parent_id: u128,
    pub(super) name: Option<String>,
    pub(super) kind: Option<String>,
    /// The start in microseconds since the Unix epoch.
    pub(super) timestamp: Option<u64>,
    /// The duration in microseconds.
    pub(super) duration: Option<u64>,
    pub(super) local_endpoint: Option<Endpoint>,
    pub(super) remote_endpoint: Option<Endpoint>,
    pub(super) annotations: Option<Vec<Annotation>>,
    #[serde(default, deserialize_with = "tags")]
    pub(super) tags: Option<BTreeMap<String, String>>,
}

/// One end of a request.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Endpoint {
    pub(super) service_name: Option<String>,
    #[serde(default, deserialize_with = "address")]
    pub(super) ipv4: Option<IpAddr>,
    #[serde(default, deserialize_with = "address")]
    pub(super) ipv6: Option<IpAddr>,
    pub(super) port: Option<u16>,
}

/// Something that happened during a span.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Annotation {
    #[serde(default, deserialize_with = "or_default")]
    pub(super) timestamp: u64,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) value: String,
}

/// Reads a value for which `null` stands for the empty one, as in Go.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

fn tags<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<BTreeMap<String, String>>, D::Error> {
    let tags: BTreeMap<String, Option<String>> = or_default(deserializer)?;
    let tags = tags
        .into_iter()
        .map(|(name, value)| (name, value.unwrap_or_default()));
    Ok(Some(tags.collect()))
}

/// Reads an address of either version, because clients mix the two fields up. An empty text is no address.
fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<IpAddr>, D::Error> {
    let text: String = or_default(deserializer)?;
    let address = (!text.is_empty()).then(|| text.parse::<IpAddr>());
    let address = address.transpose().map_err(D::Error::custom)?;
    Ok(address.map(|address| address.to_canonical()))
}

fn hexadecimal<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
    let text = Option::<String>::deserialize(deserializer)?.unwrap_or_default();
    if text.is_empty() {
        return Ok(0);
    }
    let is_valid = text.len() <= 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = is_valid
        .then(|| u128::from_str_radix(&text, 16).ok())
        .flatten();
    number.ok_or_else(|| {
        D::Error::custom(format!(
            "{text:?} is not an ID of at most 32 hexadecimal digits"
        ))
    })
}

/// Reads the JSON form, one span after the other.
pub(super) fn each_in_json(
    text: &[u8],
    take: impl FnMut(Span) -> Result<(), ZipkinError>,
) -> Result<(), ZipkinError> {
    let (mut json, mut refused) = (serde_json::Deserializer::from_slice(text), None);
    let read = json
        .deserialize_seq(List {
            take,
            refused: &mut refused,
        })
        .and_then(|()| json.end());
    refused.map_or(read.map_err(ZipkinError::Json), Err)
}

/// A list in JSON whose spans are taken one by one.
struct List<'r, F> {
    take: F,
    /// The error of `take`, which ends the list.
    refused: &'r mut Option<ZipkinError>,
}

impl<'de, F: FnMut(Span) -> Result<(), ZipkinError>> Visitor<'de> for List<'_, F> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        while let Some(span) = list.next_element()? {
            if let Err(error) = (self.take)(span) {
                *self.refused = Some(error);
                return Err(A::Error::custom("a span was refused"));
            }
        }
        Ok(())
    }
}

/// Reads the protobuf form, one span after the other.
pub(super) fn each_in_protobuf(
    bytes: &[u8],
    mut take: impl FnMut(Span) -> Result<(), ZipkinError>,
) -> Result<(), ZipkinError> {
    each(bytes, |number, field| match (number, field) {
        (list_of_spans::SPANS, Field::Bytes(span)) => take(span_of(span)?),
        _ => Ok(()),
    })
}

fn each<'b>(
    message: &'b [u8],
    mut take: impl FnMut(u64, Field<'b>) -> Result<(), ZipkinError>,
) -> Result<(), ZipkinError> {
    for field in Fields::of(message) {
        let (number, field) = field.map_err(|(_, expected)| ZipkinError::Protobuf(expected))?;
        take(number, field)?;
    }
    Ok(())
}

fn span_of(message: &[u8]) -> Result<Span, ZipkinError> {
    let mut span = Span::default();
    each(message, |number, field| {
        match (number, field) {
            (span::TRACE_ID, Field::Bytes(id)) => span.trace_id = id_of(id)?,
            (span::PARENT_ID, Field::Bytes(id)) => span.parent_id = id_of(id)?,
            (span::ID, Field::Bytes(id)) => span.id = id_of(id)?,
            (span::KIND, Field::Varint(kind)) => {
                let names = ["", "CLIENT", "SERVER", "PRODUCER", "CONSUMER"];
                span.kind = names.get(kind as usize).map(|&name| name.to_owned());
            }
            (span::NAME, Field::Bytes(name)) => span.name = Some(lossy(name)),
            (span::TIMESTAMP, Field::Fixed64(time)) => span.timestamp = Some(time),
            (span::DURATION, Field::Varint(duration)) => span.duration = Some(duration),
            (span::LOCAL_ENDPOINT, Field::Bytes(endpoint)) => {
                span.local_endpoint = Some(endpoint_of(endpoint)?)
            }
            (span::REMOTE_ENDPOINT, Field::Bytes(endpoint)) => {
                span.remote_endpoint = Some(endpoint_of(endpoint)?)
            }
            (span::ANNOTATIONS, Field::Bytes(annotation)) => {
                let mut read = Annotation::default();
                each(annotation, |number, field| {
                    match (number, field) {
                        (annotation::TIMESTAMP, Field::Fixed64(time)) => read.timestamp = time,
                        (annotation::VALUE, Field::Bytes(value)) => read.value = lossy(value),
                        _ => {}
                    }
                    Ok(())
                })?;
                span.annotations.get_or_insert_default().push(read);
            }
            (span::TAGS, Field::Bytes(pair)) => {
                each(pair, |_, _| Ok(()))?;
                let text = |number| lossy(all(pair, number).last().unwrap_or_default());
                span.tags
                    .get_or_insert_default()
                    .insert(text(map_entry::KEY), text(map_entry::VALUE));
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok(span)
}

fn endpoint_of(message: &[u8]) -> Result<Endpoint, ZipkinError> {
    let mut endpoint = Endpoint::default();
    each(message, |number, field| {
        match (number, field) {
            (endpoint::SERVICE_NAME, Field::Bytes(name)) => {
                endpoint.service_name = Some(lossy(name))
            }
            (endpoint::IPV4, Field::Bytes(address)) => {
                endpoint.ipv4 = <[u8; 4]>::try_from(address).ok().map(IpAddr::from)
            }
            (endpoint::IPV6, Field::Bytes(address)) => {
                endpoint.ipv6 = <[u8; 16]>::try_from(address).ok().map(IpAddr::from)
            }
            (endpoint::PORT, Field::Varint(port)) => endpoint.port = u16::try_from(port).ok(),
            _ => {}
        }
        Ok(())
    })?;
    Ok(endpoint)
}

fn id_of(bytes: &[u8]) -> Result<u128, ZipkinError> {
    if bytes.len() > 16 {
        return Err(ZipkinError::Protobuf("an ID of at most 16 bytes"));
    }
    Ok(bytes.iter().fold(0, |id, byte| id << 8 | u128::from(*byte)))
}

fn lossy(bytes: &[u8]) -> String {
    utf8::lossy(bytes).into_owned()
}
