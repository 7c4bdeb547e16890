//! OTLP: checks messages, splits them, reads their JSON form, and packs them for the log.
//!
//! A message is kept as the bytes that were received. [`check_otlp`] walks over them once with the
//! tables of `schema.rs`, allocates nothing, and counts the items. Messages of one signal are
//! joined by concatenation, since their only field is repeated.
//!
//! | file | purpose |
//! | --- | --- |
//! | `item.rs`, `edit.rs`, `attributes.rs`, `value.rs` | the items of a message and their attributes, read and changed |
//! | `build.rs`, `records.rs`, `json_value.rs` | new messages, and the values of parsed lines |
//! | `part.rs`, `packing.rs`, `group.rs`, `equal_resources.rs`, `item_list.rs` | splits, joins and compresses messages |
//! | `regroup.rs` | moves items to the resources that their attributes name |
//! | `json.rs`, `to_json.rs`, `print.rs` | the JSON form, and text for people |
//! | `prometheus.rs`, `from_prometheus.rs`, `loki.rs`, `from_loki.rs` | samples and log lines |
//! | `expansion.rs` | the memory that components need for a message |
//! | `flaws.rs` | items that must not reach a backend |
//! | `mend.rs`, `old_scopes.rs` | repairs of received messages |
//! | `reply.rs` | the responses of receivers |
//!
//! Invariant: this crate uses no async runtime, no files, no sockets and no clock.
#![forbid(unsafe_code)]

mod attributes;
mod build;
mod content;
mod edit;
mod equal_resources;
mod expansion;
mod flaws;
mod from_loki;
mod from_prometheus;
mod group;
mod item;
mod item_list;
mod json;
mod json_value;
mod loki;
mod mend;
mod old_scopes;
mod packing;
mod part;
mod print;
mod prometheus;
mod records;
mod regroup;
mod reply;
mod schema;
mod to_json;
mod value;

use bytes::Bytes;

use self::mend::mended;
use self::schema::{Kind, Message};
use alloy_formats::proto::otlp::{any_value, key_value};
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::utf8;
use alloy_formats::wire::{Fault, Field, Fields, packed_varints, short_field};

pub use attributes::{AnyValue, Attributes, Scalar};
pub use build::{
    ExponentialValue, MetricKind, NewAttributes, NewExemplar, NewMetric, NewPoint, NewRecord,
    NewResource, NewScope, NewValue, new_otlp_logs, new_otlp_metrics,
};
pub use edit::{
    OtlpEditor, OtlpResource, ResourceItems, edit_otlp, for_each_otlp_item, for_each_otlp_resource,
};
pub use equal_resources::{STREAM_ATTRIBUTES, join_equal_resources};
pub use expansion::{Expansion, expanded_otlp_bytes};
pub use flaws::{Screened, screen_otlp};
pub use from_loki::{loki_to_otlp, loki_to_otlp_resources};
pub use from_prometheus::prometheus_to_otlp;
pub use group::{group_otlp, group_otlp_metrics, hash_otlp_spans};
pub use item::OtlpItem;
pub use item_list::{ItemKey, ItemList};
pub use json::{OtlpJsonError, otlp_from_json};
pub use json_value::{JsonMember, JsonObject, JsonValue};
pub use loki::otlp_to_loki;
pub use packing::{
    PackedRequest, Packing, join_packed, packed_as_json, packed_plain_bytes, split_packed,
};
pub use part::{count_otlp_items, first_resource, fitting_otlp_parts, join_otlp, otlp_part};
pub use print::{print_otlp, print_start_of_otlp};
pub use prometheus::{
    Additions, Cumulated, Deltas, PrometheusOptions, Resource, ResourcePoints, Translated, Writer,
    cumulate_otlp, has_otlp_deltas, time_of_zero,
};
pub use records::{FullRecord, RecordWriter};
pub use regroup::regroup_otlp;
pub use reply::{export_response, rejected_by_response, retry_delay, status};
pub use to_json::otlp_to_json;

/// Functions on encoded fields, for the decoders of other formats.
pub mod encoded {
    pub use crate::attributes::put_pair;
    pub use crate::build::put_text;
    pub use crate::value::all;
}

/// The maximum nesting of messages. Decoders in C++, Python and Rust accept 100 levels, and they
/// must be able to read everything that is accepted here.
const DEPTH_MAX: usize = 64;

/// The expected value in the error for a string that is not valid UTF-8.
const UTF8: &str = "UTF-8";

/// The reason why a message was refused, and the position of the error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a valid {request}: byte {at}, in {message}: expected {expected}")]
pub struct OtlpError {
    /// The expected type of the request.
    pub request: &'static str,
    /// The byte offset of the error, counted from 0.
    pub at: usize,
    /// The type of the nested message that is invalid.
    pub message: &'static str,
    /// A description of the value that was expected.
    pub expected: &'static str,
}

/// Checks the whole message of a request and returns it as a batch. Invalid UTF-8 in strings
/// becomes U+FFFD: one invalid string must not cost the thousands of items that came with it.
pub fn check_otlp(signal: Signal, body: Bytes) -> Result<OtlpBatch, OtlpError> {
    check_mended(signal, body, Ids::Any)
}

/// Does the same as [`check_otlp`] for a message from outside. Its IDs must have their lengths, and it may have the
/// format from before OTLP 0.15.
pub fn check_received_otlp(signal: Signal, body: Bytes) -> Result<OtlpBatch, OtlpError> {
    let batch = check_mended(signal, body, Ids::Valid)?;
    match old_scopes::renewed(&batch.body) {
        Some(renewed) => check_mended(signal, renewed.into(), Ids::Valid),
        None => Ok(batch),
    }
}

/// The IDs that a message may have. Logs of earlier versions have IDs of any length.
#[derive(Clone, Copy, PartialEq)]
enum Ids {
    Any,
    Valid,
}

fn check_mended(signal: Signal, body: Bytes, ids: Ids) -> Result<OtlpBatch, OtlpError> {
    match check_sound(signal, body.clone(), ids) {
        Err(error) if error.expected == UTF8 => {
            check_sound(signal, mended(schema::request(signal), &body).into(), ids)
        }
        checked => checked,
    }
}

fn check_sound(signal: Signal, body: Bytes, ids: Ids) -> Result<OtlpBatch, OtlpError> {
    let request = schema::request(signal);
    let mut items = 0;
    match walk(request, &body, DEPTH_MAX, ids, &mut items) {
        Ok(()) => Ok(OtlpBatch::new(signal, body, items)),
        Err((message, (place, expected))) => {
            // The place is a slice of the body, or an empty slice that is not part of it.
            let at = (place.as_ptr() as usize).wrapping_sub(body.as_ptr() as usize);
            let at = if at <= body.len() { at } else { body.len() };
            Err(OtlpError {
                request: request.name,
                at,
                message: message.name,
                expected,
            })
        }
    }
}

/// An error, and the type of the message that contains it.
type Wrong<'b> = (&'static Message, Fault<'b>);

fn walk<'b>(
    message: &'static Message,
    bytes: &'b [u8],
    depth: usize,
    ids: Ids,
    items: &mut u32,
) -> Result<(), Wrong<'b>> {
    if depth == 0 {
        return Err((message, (bytes, "fewer messages inside one another")));
    }
    *items += u32::from(message.is_item());
    for field in Fields::of(bytes) {
        let (number, value) = field.map_err(|fault| (message, fault))?;
        let Some(field) = message.field(number) else {
            continue;
        };
        let fits = match (field.kind, value) {
            (Kind::Message(inner), Field::Bytes(inside)) => {
                if !(depth > 2
                    && std::ptr::eq(inner, schema::attribute())
                    && is_plain_attribute(inside))
                {
                    walk(inner, inside, depth - 1, ids, items)?;
                }
                true
            }
            (Kind::Text, Field::Bytes(text)) => {
                if !utf8::is_valid(text) {
                    return Err((message, (text, UTF8)));
                }
                true
            }
            (Kind::Id, Field::Bytes(id)) if ids == Ids::Valid && !field.takes_id(id) => {
                return Err((
                    message,
                    (id, "16 bytes in the ID of a trace, and 8 in that of a span"),
                ));
            }
            (Kind::Bytes | Kind::Id, Field::Bytes(_))
            | (
                Kind::Bool | Kind::Int | Kind::Uint | Kind::Uint64 | Kind::Sint | Kind::Enum(..),
                Field::Varint(_),
            )
            | (Kind::Fixed64 | Kind::Sfixed64 | Kind::Double, Field::Fixed64(_))
            | (Kind::Fixed32, Field::Fixed32(_)) => true,
            (Kind::Fixed64 | Kind::Double, Field::Bytes(packed)) if field.is_repeated => {
                packed.len().is_multiple_of(8)
            }
            (Kind::Uint64, Field::Bytes(packed)) if field.is_repeated => {
                packed_varints(packed).all(|value| value.is_ok())
            }
            _ => false,
        };
        if !fits {
            let place = if let Field::Bytes(inside) = value {
                inside
            } else {
                &[]
            };
            return Err((message, (place, "another type of field")));
        }
    }
    Ok(())
}

/// True for a sound `KeyValue` message with a name and a short text and nothing else, as most are. Other messages
/// may be sound, too.
fn is_plain_attribute(message: &[u8]) -> bool {
    let text = utf8::is_valid;
    let Some((name, rest)) = short_field(message, delimited(key_value::KEY)) else {
        return false;
    };
    let Some((value, [])) = short_field(rest, delimited(key_value::VALUE)) else {
        return false;
    };
    matches!(short_field(value, delimited(any_value::STRING_VALUE)), Some((value, [])) if text(name) && text(value))
}

#[cfg(test)]
mod tests;
