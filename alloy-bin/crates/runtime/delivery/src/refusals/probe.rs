//! Tells an outage from data that always fails: a single item, the probe, is sent ahead of the failing request. An
//! empty request would prove nothing, because backends answer it without their storage.

use std::collections::HashSet;

use crate::Clear;
use crate::sending::delivery::{Closing, Delivery, Extent, Sent};
use crate::sending::lane::Pending;
use crate::settings::options::Form;
use alloy_formats::{Part, SeriesKey, SeriesList};

/// The most records that are decompressed to find a series that may be sent ahead.
const RECORDS_MAX: usize = 256;

/// The choice of probes for one batch.
#[derive(Default)]
pub(crate) struct Probes {
    /// The number of items before the next probe. It doubles with each failure, because bad items come in runs.
    distance: u64,
}

/// An item, and the rest of its record.
struct Probe {
    /// The place of the record among all that may have the probe.
    record: usize,
    item: Part,
    rest: Vec<Part>,
    /// True if no item comes after this one.
    is_last: bool,
}

impl Probes {
    /// Sends one item of `parts` once, and removes it there if the endpoint takes it. `earlier` are the undelivered
    /// records before these parts.
    pub(crate) async fn send(
        &mut self,
        delivery: &Delivery,
        earlier: &[Pending],
        mut parts: Vec<&mut Vec<Pending>>,
    ) -> Result<(), Closing> {
        let records: Vec<&Pending> = parts.iter().flat_map(|part| part.iter()).collect();
        let probe = match delivery.policy.has_series {
            true => series_at(self.distance, earlier, &records),
            false => item_at(self.distance, &records, &delivery.options.batching.form),
        };
        let Some(Probe {
            mut record,
            item,
            mut rest,
            is_last,
        }) = probe
        else {
            return Ok(());
        };
        let mut request = vec![records[record].part(item)];
        let is_sent = delivery.try_clear(&request[0].piece) == Some(Clear::Send)
            && matches!(
                delivery
                    .send(&mut request, Extent::Part, &mut delivery.tries().once())
                    .await?,
                Sent::Done
            );
        if !is_sent {
            self.distance = if is_last { 0 } else { 2 * self.distance + 1 };
            return Ok(());
        }
        // The next probe is needed for an item that is one closer to the good ones.
        self.distance = self.distance.saturating_sub(1);
        for part in &mut parts {
            if let Some(pending) = part.get_mut(record) {
                // The record keeps its place even if nothing is left of it, so that records are acknowledged in order.
                pending.set_content(rest.pop());
                let before: Vec<Pending> = rest
                    .into_iter()
                    .map(|content| pending.part(content))
                    .collect();
                part.splice(record..record, before);
                break;
            }
            record -= part.len();
        }
        Ok(())
    }
}

/// Returns the item at this distance, or the last one.
fn item_at(distance: u64, records: &[&Pending], form: &Form) -> Option<Probe> {
    let total: u64 = records
        .iter()
        .map(|pending| u64::from(pending.piece.items))
        .sum();
    let mut place = distance.min(total.checked_sub(1)?);
    let mut record = 0;
    while place >= u64::from(records[record].piece.items) {
        place -= u64::from(records[record].piece.items);
        record += 1;
    }
    let piece = &records[record].piece;
    let (item, rest) = isolate(
        Part {
            body: piece.body.clone(),
            items: piece.items,
        },
        place,
        form,
    );
    Some(Probe {
        record,
        item,
        rest,
        is_last: distance + 1 >= total,
    })
}

/// Returns the series at this distance, or the last one. Only the oldest undelivered sample of a series counts, so a
/// probe never makes another sample late.
fn series_at(distance: u64, earlier: &[Pending], records: &[&Pending]) -> Option<Probe> {
    let mut seen: HashSet<SeriesKey> = HashSet::new();
    for pending in earlier {
        if let Some(list) = SeriesList::read(&pending.piece.body) {
            seen.extend(list.keys());
        }
    }
    let mut found = None;
    let mut passed = 0;
    for (record, pending) in records.iter().enumerate().take(RECORDS_MAX) {
        let Some(list) = SeriesList::read(&pending.piece.body) else {
            continue;
        };
        let first = list.keys().enumerate().filter(|(_, key)| seen.insert(*key));
        let places: Vec<usize> = first
            .map(|(place, _)| place)
            .take((distance - passed + 1) as usize)
            .collect();
        passed += places.len() as u64;
        if let Some(place) = places.last() {
            found = Some((record, *place, list));
        }
        if passed > distance {
            break;
        }
    }
    let (record, place, list) = found?;
    let count = list.keys().len();
    let mut rest = Vec::new();
    if count > 1 {
        rest.push(list.part((0..count).filter(|other| *other != place)));
    }
    Some(Probe {
        record,
        item: list.part([place]),
        rest,
        is_last: passed <= distance,
    })
}

/// Splits a body until the item at this place is alone. Returns it, and the other parts in their order.
fn isolate(mut item: Part, mut place: u64, form: &Form) -> (Part, Vec<Part>) {
    let mut before = Vec::new();
    let mut after = Vec::new();
    while item.items > 1
        && let Some([left, right]) = (form.split)(&item.body)
    {
        if place < u64::from(left.items) {
            after.push(right);
            item = left;
        } else {
            place -= u64::from(left.items);
            before.push(left);
            item = right;
        }
    }
    before.extend(after.into_iter().rev());
    (item, before)
}
