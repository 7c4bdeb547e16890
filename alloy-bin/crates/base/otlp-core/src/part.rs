//! Splits and joins OTLP messages.

use bytes::Bytes;

use super::schema::{self, Kind, Message};
use super::value::all;
use alloy_formats::proto::otlp::{export_request, resource_items};
use alloy_formats::protobuf::put_message;
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields, WholeField};

/// Room for the resource that a part repeats, in bytes.
const ROOM_BYTES: usize = 1 << 10;

/// Joins batches of one signal to one batch by concatenating their messages.
pub fn join_otlp(batches: &[OtlpBatch]) -> Option<OtlpBatch> {
    let (first, rest) = batches.split_first()?;
    if rest.is_empty() {
        return Some(first.clone());
    }
    let mut body = Vec::with_capacity(batches.iter().map(|batch| batch.body.len()).sum());
    batches
        .iter()
        .for_each(|batch| body.extend_from_slice(&batch.body));
    let items = batches.iter().map(|batch| batch.items).sum();
    let is_common = |lane: &u64| rest.iter().all(|batch| batch.shared_lane == Some(*lane));
    Some(OtlpBatch {
        shared_lane: first.shared_lane.filter(is_common),
        headers: first
            .headers
            .clone()
            .filter(|_| rest.iter().all(|batch| batch.headers == first.headers)),
        ..OtlpBatch::new(first.signal, body.into(), items)
    })
}

/// Returns the items `from..to` of a batch, with the resource, scope and metric to which they
/// belong.
pub fn otlp_part(batch: &OtlpBatch, from: u32, to: u32) -> OtlpBatch {
    let part = f64::from(to.min(batch.items).saturating_sub(from)) / f64::from(batch.items.max(1));
    let mut out = Vec::with_capacity((batch.body.len() as f64 * part) as usize + ROOM_BYTES);
    let wanted = &|first: u32, last: u32| last.min(to).saturating_sub(first.max(from));
    let mut window = Window { wanted, at: 0 };
    window.copy(schema::request(batch.signal), &batch.body, &mut out);
    let items = to.min(batch.items).saturating_sub(from);
    OtlpBatch {
        shared_lane: batch.shared_lane,
        headers: batch.headers.clone(),
        ..OtlpBatch::new(batch.signal, Bytes::from(out), items)
    }
}

/// Returns the message with the items at these places, which are in ascending order.
pub(super) fn chosen_items(batch: &OtlpBatch, places: &[u32]) -> Vec<u8> {
    let before = |end: u32| places.partition_point(|place| *place < end) as u32;
    let wanted = &|first, last| before(last) - before(first);
    let mut out = Vec::new();
    Window { wanted, at: 0 }.copy(schema::request(batch.signal), &batch.body, &mut out);
    out
}

/// Halves a message until each part `fits` or has one item, and returns the parts in their order. A part is made when it
/// is asked for. Items that the consumers of a part drop are reported to the sender of the message.
pub fn fitting_otlp_parts(
    batch: &OtlpBatch,
    fits: impl Fn(&OtlpBatch) -> bool,
) -> impl Iterator<Item = OtlpBatch> {
    let mut rest = vec![batch.clone()];
    std::iter::from_fn(move || {
        loop {
            let part = rest.pop()?;
            if part.items <= 1 || fits(&part) {
                return Some(part);
            }
            let half = part.items / 2;
            for (from, to) in [(half, part.items), (0, half)] {
                rest.push(OtlpBatch {
                    dropped: part.dropped.clone(),
                    client: part.client,
                    ..otlp_part(&part, from, to)
                });
            }
        }
    })
}

/// Returns the number of items in a message that was checked before.
pub fn count_otlp_items(signal: Signal, body: &[u8]) -> u32 {
    items_in(schema::request(signal), body)
}

/// Returns the first resource of a message, which usually identifies the sender.
pub fn first_resource(batch: &OtlpBatch) -> &[u8] {
    let items = all(&batch.body, export_request::RESOURCES)
        .next()
        .unwrap_or_default();
    all(items, resource_items::RESOURCE)
        .next()
        .unwrap_or_default()
}

/// The wanted items, and the number of items that were passed so far.
struct Window<'w> {
    /// Returns the number of wanted items in a range.
    wanted: &'w dyn Fn(u32, u32) -> u32,
    at: u32,
}

impl Window<'_> {
    /// Copies a message that was checked before, with only the wanted items.
    fn copy(&mut self, message: &'static Message, bytes: &[u8], out: &mut Vec<u8>) {
        // Errors are impossible here: the message was checked when it was received.
        for WholeField {
            number,
            whole,
            value,
        } in Fields::whole(bytes).flatten()
        {
            match (message.field(number).map(|field| field.kind), value) {
                (Some(Kind::Message(inner)), Field::Bytes(inside)) => {
                    let count = items_in(inner, inside);
                    let (first, last) = (self.at, self.at + count);
                    let wanted = (self.wanted)(first, last);
                    if wanted == count {
                        out.extend_from_slice(whole);
                        self.at = last;
                    } else if wanted == 0 {
                        self.at = last;
                    } else {
                        // The numbers of messages with items are below 16.
                        let tag = delimited(number);
                        put_message(out, tag, inside.len(), |out| self.copy(inner, inside, out));
                    }
                }
                _ => out.extend_from_slice(whole),
            }
        }
    }
}

/// Returns the number of items in a message that was checked before. What is inside of an item is not read.
fn items_in(message: &'static Message, bytes: &[u8]) -> u32 {
    if message.is_item() {
        return 1;
    }
    let count = |(number, value)| match (message.field(number).map(|field| field.kind), value) {
        (Some(Kind::Message(inner)), Field::Bytes(inside)) => items_in(inner, inside),
        _ => 0,
    };
    Fields::of(bytes).flatten().map(count).sum()
}
