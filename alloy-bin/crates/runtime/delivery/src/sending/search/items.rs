//! The items of some records, in one form for all protocols. Any of them can be made into a request. The records of a source are
//! acknowledged in their order, each when all its items are settled.

use std::collections::{BTreeMap, VecDeque};

use crate::sending::delivery::Delivery;
use crate::sending::lane::Pending;
use crate::settings::policy::Protocol;
use alloy_formats::{LineList, Part, SeriesKey, SeriesList};

/// A sample, line, span or profile.
#[derive(Clone, Copy)]
pub(super) struct Item {
    /// The target of a sample of remote write, otherwise 0.
    pub(super) source: u64,
    /// The metric, stream or service. An endpoint often refuses all items of a kind.
    pub(super) kind: u64,
    /// The series, stream or trace. Its items are sent in their order.
    pub(super) series: u64,
    pub(super) order: Order,
    /// The time of a line or of a point of OTLP, otherwise the newest time of the record.
    pub(super) time_ms: i64,
    /// The number of the message and the time of a point of OTLP, which rises with the items. It is 0 for other items.
    pub(super) moment: u32,
    /// True for a native histogram of remote write.
    pub(super) is_histogram: bool,
    pub(super) is_settled: bool,
    record: u32,
    /// The place in the record's content.
    place: u32,
}

/// The order that an endpoint checks.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Order {
    /// The endpoint refuses a sample after a newer one of its series.
    Series,
    /// The endpoint may refuse a point after a newer one of its resource, for which Prometheus writes `target_info`.
    Resource,
    /// The endpoint takes an item after one that is a little newer.
    Loose,
}

/// The records of a search. An item is named by its index in `all`.
pub(super) struct Items<'a> {
    delivery: &'a Delivery,
    pub(super) all: Vec<Item>,
    records: Vec<Record>,
    /// The indexes of each source's records that are not acknowledged.
    waiting: BTreeMap<u64, VecDeque<usize>>,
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
            waiting: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, pending: Pending) {
        let protocol = self.delivery.protocol;
        let whole = Item {
            source: protocol.source(&pending.piece),
            kind: pending.piece.lane,
            series: pending.piece.lane,
            order: match protocol {
                Protocol::RemoteWrite => Order::Series,
                _ => Order::Loose,
            },
            time_ms: pending.piece.newest_ms,
            moment: 0,
            is_histogram: false,
            is_settled: false,
            record: self.records.len() as u32,
            place: 0,
        };
        let mut items = match pending.is_sent() {
            true => Vec::new(),
            false => Content::read(&pending, self.delivery).list(whole),
        };
        for (place, item) in (0..).zip(&mut items) {
            item.place = place;
        }
        if items.iter().all(|item| item.order == Order::Resource) {
            items.sort_by_key(|item| item.time_ms);
            let next = self.all.last().map_or(0, |item| item.moment + 1);
            let moments = items.chunk_by_mut(|one, other| one.time_ms == other.time_ms);
            for (moment, points) in (next..).zip(moments) {
                points.iter_mut().for_each(|point| point.moment = moment);
            }
        }
        let waiting = self.waiting.entry(pending.piece.lane).or_default();
        waiting.push_back(self.records.len());
        self.records.push(Record {
            pending,
            items: self.all.len()..self.all.len() + items.len(),
            unsettled: items.len(),
            content: None,
        });
        self.all.extend(items);
    }

    /// Returns the record of an item.
    pub(super) fn record(&self, id: usize) -> &Pending {
        &self.records[self.all[id].record as usize].pending
    }

    /// Returns the items that are not settled.
    pub(super) fn unsettled(&self) -> impl Iterator<Item = usize> {
        (0..self.all.len()).filter(|id| !self.all[*id].is_settled)
    }

    /// Groups items in ascending order by their records.
    fn by_record<'i>(&self, ids: &'i [usize]) -> Vec<&'i [usize]> {
        let record = |id: &usize| self.all[*id].record;
        ids.chunk_by(|one, other| record(one) == record(other))
            .collect()
    }

    /// Returns the pieces of a request with these items, which are in ascending order.
    pub(super) fn request(&mut self, ids: &[usize]) -> Vec<Pending> {
        let mut request = Vec::new();
        for ids in self.by_record(ids) {
            let record = &mut self.records[self.all[ids[0]].record as usize];
            let parts = record.parts(ids.iter().map(|id| &self.all[*id]), self.delivery);
            request.extend(parts.into_iter().map(|part| record.pending.part(part)));
        }
        request
    }

    /// Notes that there is nothing more to do for these items.
    pub(super) async fn settle(&mut self, ids: &[usize]) {
        for id in ids {
            self.all[*id].is_settled = true;
            self.records[self.all[*id].record as usize].unsettled -= 1;
        }
        self.acknowledge().await;
    }

    /// Acknowledges the settled records at the front of each source. If they waited for other sources, a pause or a kill
    /// would send and count them again.
    async fn acknowledge(&mut self) {
        let mut has_acknowledged = false;
        self.waiting.retain(|_, waiting| {
            while let Some(index) = waiting.pop_front_if(|at| self.records[*at].unsettled == 0) {
                let record = &mut self.records[index];
                self.delivery.done(&record.pending);
                record.pending.set_content(None);
                record.pending._room = None;
                record.content = None;
                has_acknowledged = true;
            }
            !waiting.is_empty()
        });
        if has_acknowledged {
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
    pub(super) async fn into_rest(mut self) -> Vec<Pending> {
        self.acknowledge().await;
        let mut rest = Vec::new();
        for (index, mut record) in self.records.into_iter().enumerate() {
            let waiting = self.waiting.get(&record.pending.piece.lane);
            if waiting.is_none_or(|waiting| index < waiting[0]) {
                continue;
            }
            let items = self.all[record.items.clone()].iter();
            let mut parts = record.parts(items.filter(|item| !item.is_settled), self.delivery);
            record.pending.is_intact = false;
            record.pending.set_content(parts.pop());
            rest.extend(parts.into_iter().map(|part| record.pending.part(part)));
            rest.push(record.pending);
        }
        rest
    }
}

impl Record {
    fn parts<'i>(&mut self, items: impl Iterator<Item = &'i Item>, of: &Delivery) -> Vec<Part> {
        let mut places = Vec::from_iter(items.map(|item| item.place));
        if places.is_empty() {
            return Vec::new();
        } else if places.len() == self.items.len() {
            return vec![self.pending.content()];
        }
        places.sort_unstable();
        let indexes = places.iter().map(|place| *place as usize);
        let read = || Content::read(&self.pending, of);
        match self.content.get_or_insert_with(read) {
            Content::Series(list) => vec![list.part(indexes)],
            Content::Lines(list) => vec![list.part(indexes)],
            #[cfg(feature = "otelcol")]
            Content::Otlp(list) => vec![list.part(&places)],
            Content::Parts(parts) => indexes.map(|index| parts[index].clone()).collect(),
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

    /// Returns the items. `whole` has the facts of the record.
    fn list(&self, whole: Item) -> Vec<Item> {
        let item = |kind, series, time_ms| Item {
            kind,
            series,
            time_ms,
            ..whole
        };
        let sample = |(key, is_histogram): (SeriesKey, bool)| Item {
            is_histogram,
            ..item(key.metric(), key.labels(), whole.time_ms)
        };
        match self {
            Content::Series(list) => list.keys().zip(list.histograms()).map(sample).collect(),
            Content::Lines(list) => {
                let line = |(stream, time_ms)| item(stream, stream, time_ms);
                list.keys().into_iter().map(line).collect()
            }
            #[cfg(feature = "otelcol")]
            Content::Otlp(list) => {
                let order = match list.batch().signal {
                    alloy_formats::telemetry::Signal::Metrics => Order::Resource,
                    _ => Order::Loose,
                };
                let of_key = |key: alloy_otlp_core::ItemKey| Item {
                    order,
                    ..item(key.kind, key.series, key.time_ms)
                };
                list.keys().into_iter().map(of_key).collect()
            }
            Content::Parts(parts) if whole.order == Order::Series => {
                let key = |part: &Part| {
                    let list = SeriesList::read(&part.body)?;
                    list.keys().zip(list.histograms()).next()
                };
                let keys = parts.iter().map(key);
                keys.map(|key| key.map_or(whole, sample)).collect()
            }
            Content::Parts(parts) => vec![whole; parts.len()],
        }
    }
}
