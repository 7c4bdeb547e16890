//! Moves attributes of items to their resources, and joins the items whose resources are then equal.

use std::collections::HashMap;
use std::hash::Hash;

use super::attributes::{Attributes, put_pair, read_attributes};
use super::edit::attributes_at;
use super::group::attributes_of;
use super::value::{all, fields, last};
use alloy_formats::proto::otlp::{
    export_request, log_record, metric_data, resource, resource_items, scope_items, span,
};
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::protobuf::{put_bytes, put_message};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields};

/// Returns the message with the attributes of these names in the resources. Equal resources, scopes and metrics are joined.
pub fn regroup_otlp(batch: &OtlpBatch, names: &[String]) -> OtlpBatch {
    let mut resources = Ordered::default();
    for source in all(&batch.body, export_request::RESOURCES) {
        let mut regrouping = Regrouping {
            names,
            source,
            places: HashMap::new(),
            resources: &mut resources,
        };
        for scope in all(source, resource_items::SCOPES) {
            regrouping.add_scope(batch.signal, scope);
        }
    }
    let mut out = Vec::with_capacity(batch.body.len());
    for (_, (head, scopes)) in resources.all {
        put_message(
            &mut out,
            delimited(export_request::RESOURCES),
            1 << 14,
            |out| {
                out.extend(head);
                for (head, items) in scopes.all {
                    put_message(out, delimited(resource_items::SCOPES), 1 << 14, |out| {
                        out.extend(head);
                        items
                            .all
                            .into_iter()
                            .for_each(|(metric, items)| put_items(out, metric, &items));
                    });
                }
            },
        );
    }
    OtlpBatch {
        body: out.into(),
        ..batch.clone()
    }
}

/// The fields of a metric without its data, the number of the field with the data, and that without its points.
type Metric = (Vec<u8>, u64, Vec<u8>);
/// The items of each metric in each scope. Spans and log records have no metric.
type Scopes = Ordered<Vec<u8>, Ordered<Option<Metric>, Vec<u8>>>;

/// The walk through the items of one resource.
struct Regrouping<'r> {
    names: &'r [String],
    source: &'r [u8],
    /// The place in `resources` for each set of attributes that items have given up.
    places: HashMap<Vec<u8>, usize>,
    /// The fields and the scopes of each new resource, by its sorted attributes.
    resources: &'r mut Ordered<Vec<u8>, (Vec<u8>, Scopes)>,
}

impl Regrouping<'_> {
    fn add_scope(&mut self, signal: Signal, scope: &[u8]) {
        let head = without(scope, scope_items::ITEMS);
        for item in all(scope, scope_items::ITEMS) {
            match signal {
                Signal::Traces => self.add(&head, &None, item, span::ATTRIBUTES),
                Signal::Logs => self.add(&head, &None, item, log_record::ATTRIBUTES),
                Signal::Metrics => self.add_metric(&head, item),
            }
        }
    }

    fn add_metric(&mut self, scope: &Vec<u8>, metric: &[u8]) {
        for (number, data) in fields(metric) {
            if let (Some(attributes_at), Field::Bytes(data)) = (attributes_at(number), data) {
                let key = Some((
                    without(metric, number),
                    number,
                    without(data, metric_data::DATA_POINTS),
                ));
                all(data, metric_data::DATA_POINTS)
                    .for_each(|point| self.add(scope, &key, point, attributes_at));
            }
        }
    }

    fn add(&mut self, scope: &Vec<u8>, metric: &Option<Metric>, item: &[u8], attributes_at: u64) {
        let mut attributes = read_attributes(item, attributes_at);
        let mut moved = Vec::new();
        for name in self.names {
            if let Some(value) = attributes.get(name) {
                put_pair(&mut moved, delimited(resource::ATTRIBUTES), name, value);
                attributes.remove_named(name);
            }
        }
        let place = match self.places.get(&moved) {
            Some(place) => *place,
            None => self.add_resource(moved),
        };
        let (_, (_, scopes)) = &mut self.resources.all[place];
        let items = scopes.at(scope).at(metric);
        let tag = delimited(if metric.is_some() {
            metric_data::DATA_POINTS
        } else {
            scope_items::ITEMS
        });
        if !attributes.is_changed() {
            return put_bytes(items, tag, item);
        }
        put_message(items, tag, item.len(), |out| {
            put_without(out, item, attributes_at);
            attributes.write(out, delimited(attributes_at));
        });
    }

    /// Returns the place of the resource that has these attributes beside those of the source.
    fn add_resource(&mut self, moved: Vec<u8>) -> usize {
        let (mut attributes, added) = (
            attributes_of(self.source),
            read_attributes(&moved, resource::ATTRIBUTES),
        );
        added
            .iter()
            .for_each(|(name, value)| attributes.set(name, value.clone()));
        let schema_url = last(self.source, resource_items::SCHEMA_URL);
        let place = self
            .resources
            .place(&[&sorted(&attributes), schema_url].concat());
        let (_, (head, _)) = &mut self.resources.all[place];
        if head.is_empty() {
            put_message(head, delimited(resource_items::RESOURCE), 200, |out| {
                attributes.write(out, delimited(resource::ATTRIBUTES));
            });
            put_bytes(head, delimited(resource_items::SCHEMA_URL), schema_url);
        }
        self.places.insert(moved.clone(), place);
        place
    }
}

fn put_items(out: &mut Vec<u8>, metric: Option<Metric>, items: &[u8]) {
    let Some((head, number, data)) = metric else {
        return out.extend_from_slice(items);
    };
    put_message(
        out,
        delimited(scope_items::ITEMS),
        head.len() + items.len(),
        |out| {
            out.extend(head);
            put_bytes(out, delimited(number), &[items, &data].concat());
        },
    );
}

/// Returns bytes that are equal for equal attributes, whatever their order is.
pub(super) fn sorted(attributes: &Attributes<'_>) -> Vec<u8> {
    let mut pairs = Vec::from_iter(attributes.iter());
    pairs.sort_unstable_by_key(|(name, _)| *name);
    let mut out = Vec::new();
    for (name, value) in pairs {
        put_pair(&mut out, delimited(resource::ATTRIBUTES), name, value);
    }
    out
}

fn without(message: &[u8], number: u64) -> Vec<u8> {
    let mut out = Vec::new();
    put_without(&mut out, message, number);
    out
}

/// Writes the fields of a message, except those with this number.
pub(super) fn put_without(out: &mut Vec<u8>, message: &[u8], number: u64) {
    let others = Fields::whole(message)
        .flatten()
        .filter(|field| field.number != number);
    others.for_each(|field| out.extend_from_slice(field.whole));
}

/// A map that keeps the order in which its keys have come.
struct Ordered<K, V> {
    all: Vec<(K, V)>,
    places: HashMap<K, usize>,
}

impl<K, V> Default for Ordered<K, V> {
    fn default() -> Self {
        Ordered {
            all: Vec::new(),
            places: HashMap::new(),
        }
    }
}

impl<K: Eq + Hash + Clone, V: Default> Ordered<K, V> {
    fn place(&mut self, key: &K) -> usize {
        // Most items follow one with the same key.
        if self.all.last().is_some_and(|(last, _)| last == key) {
            return self.all.len() - 1;
        }
        self.places.get(key).copied().unwrap_or_else(|| {
            self.places.insert(key.clone(), self.all.len());
            self.all.push((key.clone(), V::default()));
            self.all.len() - 1
        })
    }

    fn at(&mut self, key: &K) -> &mut V {
        let place = self.place(key);
        &mut self.all[place].1
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::{otlp_from_json, otlp_to_json};

    /// The attributes of each resource, and those of its items.
    type Shape<'s> = &'s [(&'s str, &'s [&'s str])];

    fn message(signal: Signal, shape: Shape<'_>) -> OtlpBatch {
        let pair = |pair: &str| {
            pair.split_once('=')
                .map(|(key, value)| json!({"key": key, "value": {"stringValue": value}}))
        };
        let attributes =
            |text: &str| json!({"attributes": Value::from_iter(text.split(' ').filter_map(pair))});
        let resource = |(resource, items): &(&str, &[&str])| {
            let (resource, items) = (
                attributes(resource),
                Value::from_iter(items.iter().copied().map(attributes)),
            );
            let (scope, sum) = (
                json!({"name": "s"}),
                json!({"dataPoints": items, "isMonotonic": true}),
            );
            match signal {
                Signal::Traces => {
                    json!({"resource": resource, "scopeSpans": [{"scope": scope, "spans": items}]})
                }
                Signal::Logs => {
                    json!({"resource": resource, "scopeLogs": [{"scope": scope, "logRecords": items}]})
                }
                Signal::Metrics => {
                    json!({"resource": resource, "scopeMetrics": [{"scope": scope, "metrics": [{"name": "m", "sum": sum}]}]})
                }
            }
        };
        let list = ["resourceMetrics", "resourceLogs", "resourceSpans"][signal as usize];
        let text = json!({list: Value::from_iter(shape.iter().map(resource))}).to_string();
        otlp_from_json(signal, text.as_bytes(), 1 << 20).expect("valid")
    }

    #[test]
    fn attributes_move_to_resources_and_equal_resources_are_joined() {
        let before: Shape<'_> = &[
            ("a=1 host=x", &["host=y n=1", "n=2", "host=y n=3"]),
            ("host=y a=1", &["n=4"]),
        ];
        let grouped: Shape<'_> = &[
            ("a=1 host=y", &["n=1", "n=3", "n=4"]),
            ("a=1 host=x", &["n=2"]),
        ];
        for signal in Signal::ALL {
            for (names, after) in [(vec!["host".to_owned()], grouped), (vec![], before)] {
                let json =
                    |batch: &OtlpBatch| otlp_to_json(batch).replace(r#","schemaUrl":"""#, "");
                let regrouped = regroup_otlp(&message(signal, before), &names);
                let [regrouped, expected] = [regrouped, message(signal, after)]
                    .map(|batch| serde_json::from_str::<Value>(&json(&batch)).expect("JSON"));
                assert_eq!(regrouped, expected, "{signal:?} {names:?}");
            }
        }
    }
}
