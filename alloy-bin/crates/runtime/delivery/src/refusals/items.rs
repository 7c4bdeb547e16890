//! The items of some records, in one form for all protocols. Any of them can be made into a request. The records are
//! acknowledged in their order, each when all its items are settled.

use crate::sending::delivery::Delivery;
use crate::sending::lane::Pending;
use crate::settings::policy::Protocol;
use alloy_formats::{LineList, Part, SeriesList};

/// A sample, line, span or profile.
#[derive(Clone, Copy)]
pub(super) struct Item {
    /// The target of a sample of remote write, otherwise 0.
    pub(super) source: u64,
    /// The metric, stream or service. An endpoint often refuses all items of a kind.
    pub(super) kind: u64,
    /// The series or stream, within which the endpoint checks the order.
    pub(super) series: u64,
    pub(super) order: Order,
    /// The time of a line, otherwise the newest time of the record.
    pub(super) time_ms: i64,
    pub(super) is_settled: bool,
    record: usize,
}

/// The rule of order within a series.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    /// The endpoint refuses a sample after a newer one.
    Strict,
    /// The endpoint takes a line after one that is a little newer.
    Loose,
    #[cfg(feature = "otelcol")]
    Any,
}

/// The records of a search. An item is named by its index in `all`.
pub(super) struct Items<'a> {
    delivery: &'a Delivery,
    pub(super) all: Vec<Item>,
    records: Vec<Record>,
    /// The number of records that are acknowledged.
    acknowledged: usize,
}

struct Record {
    pending: Pending,
    items: std::ops::Range<usize>,
    unsettled: usize,
    /// The decompressed body, while parts are made of it.
    content: Option<Content>,
}

enum Content {
    Series(SeriesList),
    Lines(LineList),
    #[cfg(feature = "otelcol")]
    Otlp(alloy_otlp_core::ItemList),
    /// The smallest parts of any other body.
    Parts(Vec<Part>),
}

impl<'a> Items<'a> {
    pub(super) fn new(delivery: &'a Delivery) -> Self {
        Items {
            delivery,
            all: Vec::new(),
            records: Vec::new(),
            acknowledged: 0,
        }
    }

    pub(super) fn add(&mut self, pending: Pending) {
        let protocol = self.delivery.protocol;
        let whole = Item {
            source: protocol.source(&pending.piece),
            kind: pending.piece.lane,
            series: pending.piece.lane,
            order: match protocol {
                Protocol::RemoteWrite => Order::Strict,
                _ => Order::Loose,
            },
            time_ms: pending.piece.newest_ms,
            is_settled: false,
            record: self.records.len(),
        };
        let first = self.all.len();
        if !pending.is_sent() {
            Content::read(&pending, self.delivery).list(whole, &mut self.all);
        }
        self.records.push(Record {
            pending,
            items: first..self.all.len(),
            unsettled: self.all.len() - first,
            content: None,
        });
    }

    /// Returns the record of an item.
    pub(super) fn record(&self, id: usize) -> &Pending {
        &self.records[self.all[id].record].pending
    }

    /// Returns the pieces of a request with these items, which are in ascending order.
    pub(super) fn request(&mut self, ids: &[usize]) -> Vec<Pending> {
        let mut request = Vec::new();
        for ids in ids.chunk_by(|one, other| self.all[*one].record == self.all[*other].record) {
            let record = &mut self.records[self.all[ids[0]].record];
            let parts = record.parts(ids, self.delivery);
            request.extend(parts.into_iter().map(|part| record.pending.part(part)));
        }
        request
    }

    /// Notes that there is nothing more to do for these items.
    pub(super) async fn settle(&mut self, ids: &[usize]) {
        for id in ids {
            self.all[*id].is_settled = true;
            self.records[self.all[*id].record].unsettled -= 1;
        }
        let before = self.acknowledged;
        while let Some(record) = self.records.get_mut(self.acknowledged)
            && record.unsettled == 0
        {
            self.delivery.done(&record.pending);
            record.pending.set_content(None);
            record.pending._room = None;
            record.content = None;
            self.acknowledged += 1;
        }
        if self.acknowledged > before {
            self.delivery.endpoint_log.note().await;
        }
    }

    /// Frees the decompressed bodies.
    pub(super) fn shrink(&mut self) {
        for record in &mut self.records {
            record.content = None;
        }
    }

    /// Returns the records that are not acknowledged, without their settled items.
    pub(super) fn into_rest(self) -> Vec<Pending> {
        let mut rest = Vec::new();
        for mut record in self.records.into_iter().skip(self.acknowledged) {
            let unsettled = record.items.clone().filter(|id| !self.all[*id].is_settled);
            let mut parts = record.parts(&unsettled.collect::<Vec<_>>(), self.delivery);
            record.pending.set_content(parts.pop());
            rest.extend(parts.into_iter().map(|part| record.pending.part(part)));
            rest.push(record.pending);
        }
        rest
    }
}

impl Record {
    fn parts(&mut self, ids: &[usize], delivery: &Delivery) -> Vec<Part> {
        if ids.is_empty() {
            return Vec::new();
        } else if ids.len() == self.items.len() {
            return vec![self.pending.content()];
        }
        let places = ids.iter().map(|id| id - self.items.start);
        let read = || Content::read(&self.pending, delivery);
        match self.content.get_or_insert_with(read) {
            Content::Series(list) => vec![list.part(places)],
            Content::Lines(list) => vec![list.part(places)],
            #[cfg(feature = "otelcol")]
            Content::Otlp(list) => vec![list.part(&Vec::from_iter(places.map(|at| at as u32)))],
            Content::Parts(parts) => places.map(|place| parts[place].clone()).collect(),
        }
    }
}

impl Content {
    fn read(pending: &Pending, delivery: &Delivery) -> Content {
        let body = &pending.piece.body;
        let list = match delivery.protocol {
            // A series with several samples could not be split in a list.
            Protocol::RemoteWrite => SeriesList::read(body)
                .filter(|list| list.keys().len() >= pending.piece.items.max(1) as usize)
                .map(Content::Series),
            Protocol::Loki => LineList::read(body).map(Content::Lines),
            #[cfg(feature = "otelcol")]
            Protocol::Otlp => alloy_otlp_core::ItemList::read(body).map(Content::Otlp),
            _ => None,
        };
        list.unwrap_or_else(|| {
            let split = delivery.options.batching.form.split;
            let mut parts = Vec::new();
            let mut rest = vec![pending.content()];
            while let Some(part) = rest.pop() {
                match (part.items > 1).then(|| split(&part.body)).flatten() {
                    Some([left, right]) => rest.extend([right, left]),
                    None => parts.push(part),
                }
            }
            Content::Parts(parts)
        })
    }

    /// Appends the items. `whole` has the facts of the record.
    fn list(&self, whole: Item, all: &mut Vec<Item>) {
        let item = |kind, series| Item {
            kind,
            series,
            ..whole
        };
        match self {
            Content::Series(list) => {
                all.extend(list.keys().map(|key| item(key.metric(), key.labels())));
            }
            Content::Lines(list) => {
                all.extend(list.keys().into_iter().map(|(stream, time_ms)| Item {
                    time_ms,
                    ..item(stream, stream)
                }));
            }
            #[cfg(feature = "otelcol")]
            Content::Otlp(list) => {
                use alloy_formats::telemetry::Signal;
                let order = match list.batch().signal {
                    Signal::Metrics => Order::Strict,
                    Signal::Logs => Order::Loose,
                    Signal::Traces => Order::Any,
                };
                all.extend(list.keys().into_iter().map(|key| Item {
                    order,
                    ..item(key.kind, key.series)
                }));
            }
            Content::Parts(parts) => all.extend(parts.iter().map(|_| whole)),
        }
    }
}
