//! Replaces invalid UTF-8 in the strings of a message by U+FFFD.

use super::DEPTH_MAX;
use super::schema::{Kind, Message};
use alloy_formats::protobuf::{put_varint, tag};
use alloy_formats::wire::{Field, Fields};

/// Returns the message with valid UTF-8 in all its strings. Other errors are left for the check to
/// find.
pub(super) fn mended(message: &'static Message, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len() + 64);
    mend(message, bytes, DEPTH_MAX, &mut out);
    out
}

fn mend(message: &'static Message, bytes: &[u8], depth: usize, out: &mut Vec<u8>) {
    let mut rest = bytes;
    for field in Fields::whole(bytes) {
        let Some(field) = field else { break };
        rest = &rest[field.whole.len()..];
        let kind = message.field(field.number).map(|known| known.kind);
        match (kind, field.value) {
            (Some(Kind::Message(inner)), Field::Bytes(inside)) if depth > 1 => {
                let mut mended = Vec::with_capacity(inside.len());
                mend(inner, inside, depth - 1, &mut mended);
                put(out, field.number, &mended);
            }
            (Some(Kind::Text), Field::Bytes(text)) => {
                put(out, field.number, String::from_utf8_lossy(text).as_bytes());
            }
            _ => out.extend_from_slice(field.whole),
        }
    }
    out.extend_from_slice(rest);
}

fn put(out: &mut Vec<u8>, number: u64, bytes: &[u8]) {
    put_varint(out, tag::of(number, tag::LEN));
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
