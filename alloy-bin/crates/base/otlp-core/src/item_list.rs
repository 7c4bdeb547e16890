//! The items of a packed message, for choosing some of them.

use twox_hash::XxHash3_64;

use super::packing::{Packing, unpack_piece};
use super::part::chosen_items;
use super::value::{all, fields, last};
use super::{OtlpItem, for_each_otlp_item};
use alloy_formats::Part;
use alloy_formats::proto::otlp::{data_point, metric, metric_data};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::Field;

/// A decompressed piece.
#[derive(Debug)]
pub struct ItemList {
    packing: Packing,
    batch: OtlpBatch,
}

/// Hashes that tell which items belong together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ItemKey {
    /// The service, and for a point also the name, type and temporality of its metric.
    pub kind: u64,
    /// The series of a point, as far as every receiver tells it from others. For a span the trace, and for a log
    /// record the service.
    pub series: u64,
    /// The time of a point in milliseconds since the Unix epoch, and 0 for other items.
    pub time_ms: i64,
}

impl ItemList {
    /// Reads a piece. Returns `None` if it is damaged.
    pub fn read(piece: &[u8]) -> Option<Self> {
        let (packing, batch) = unpack_piece(piece)?;
        Some(ItemList { packing, batch })
    }

    /// Returns the message.
    pub fn batch(&self) -> &OtlpBatch {
        &self.batch
    }

    /// Returns the keys in the order of the items.
    pub fn keys(&self) -> Vec<ItemKey> {
        let mut keys = Vec::with_capacity(self.batch.items as usize);
        // The points of a metric are neighbours, so it is read once for all of them.
        let mut last_metric = (std::ptr::null(), 0);
        for_each_otlp_item(&self.batch, |item| {
            let service = service(item);
            if item.signal != Signal::Metrics {
                let series = match item.signal {
                    Signal::Traces => XxHash3_64::oneshot_with_seed(service, item.trace_id()),
                    _ => service,
                };
                return keys.push(ItemKey {
                    kind: service,
                    series,
                    time_ms: 0,
                });
            }
            if last_metric.0 != item.metric.as_ptr() {
                last_metric = (item.metric.as_ptr(), kind(item.metric));
            }
            let kind = XxHash3_64::oneshot_with_seed(service, &last_metric.1.to_le_bytes());
            let mut series = kind;
            for (name, value) in item.attributes.iter() {
                // A sum does not depend on the order of the attributes.
                series = series.wrapping_add(pair_hash(name, value.to_text().as_bytes()));
            }
            let time_ms = (item.number(data_point::TIME_UNIX_NANO) / 1_000_000) as i64;
            keys.push(ItemKey {
                kind,
                series,
                time_ms,
            });
        });
        keys
    }

    /// Makes a piece of the items at these places, which are in ascending order.
    pub fn part(&self, places: &[u32]) -> Part {
        let message = chosen_items(&self.batch, places);
        Part {
            body: self.packing.pack(self.batch.signal, &message),
            items: places.len() as u32,
        }
    }
}

fn service(item: &OtlpItem<'_, '_>) -> u64 {
    let mut hash: u64 = 0;
    for name in ["service.namespace", "service.name", "service.instance.id"] {
        let value = item.resource.text(name).unwrap_or_default();
        hash = hash.wrapping_add(pair_hash(name, value.as_bytes()));
    }
    hash
}

fn kind(message: &[u8]) -> u64 {
    let mut seed = 0;
    for number in [
        metric::SUM,
        metric::HISTOGRAM,
        metric::EXPONENTIAL_HISTOGRAM,
    ] {
        for field in all(message, number).flat_map(fields) {
            if let (metric_data::AGGREGATION_TEMPORALITY, Field::Varint(temporality)) = field {
                seed = number << 32 ^ temporality;
            }
        }
    }
    XxHash3_64::oneshot_with_seed(seed, last(message, metric::NAME))
}

fn pair_hash(name: &str, value: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_seed(XxHash3_64::oneshot(name.as_bytes()), value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::otlp_from_json;

    #[test]
    fn chosen_points_keep_their_kinds_and_series() {
        let (a, b) = (
            r#"{"key":"a","value":{"intValue":"1"}}"#,
            r#"{"key":"b","value":{"intValue":"1"}}"#,
        );
        let sum = |temporality: u8| {
            format!(
                r#"{{"name":"m","sum":{{"aggregationTemporality":{temporality},"dataPoints":[
                {{"attributes":[{a},{b}]}},{{"attributes":[{b},{a}]}},{{"attributes":[{a}]}}]}}}}"#
            )
        };
        let text = format!(
            r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{},{}]}}]}}]}}"#,
            sum(1),
            sum(2)
        );
        let batch = otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20).unwrap();
        let list = ItemList::read(&Packing::Gzip(1).pack(Signal::Metrics, &batch.body)).unwrap();
        let keys = list.keys();
        assert!(keys[0] == keys[1] && keys[0].series != keys[2].series);
        assert!(keys[0].kind == keys[2].kind && keys[0].kind != keys[3].kind);
        let part = list.part(&[2, 3, 5]);
        assert_eq!(part.items, 3);
        assert_eq!(
            ItemList::read(&part.body).unwrap().keys(),
            [keys[2], keys[3], keys[5]]
        );
    }
}
