//! Splits a message so that each series and each stream always takes the same queue, whatever it was batched with.

use std::collections::BTreeMap;

use twox_hash::XxHash64;

use alloy_formats::proto::otlp::export_request;
use alloy_formats::telemetry::{OtlpBatch, Signal, lane_key, pushed_lane};
use alloy_formats::wire::Fields;
use alloy_otlp_core::{
    STREAM_ATTRIBUTES, count_otlp_items, first_resource, for_each_otlp_resource,
};

/// The attributes from which Prometheus makes `job` and `instance`. Resources that differ in others have the same series.
const SERIES_ATTRIBUTES: [&str; 3] = ["service.namespace", "service.name", "service.instance.id"];

/// Returns one part for each queue that the message needs, with the lane of the part's first resource.
///
/// The parts of a shared target get shared lanes, so its next owner waits for them. Their queues stay the same, because the
/// WAL can have older points of the same series from before clustering was switched on.
pub(super) fn split(batch: &OtlpBatch, queues: usize) -> Vec<(u64, OtlpBatch)> {
    let mut parts = split_by_resource(batch, queues);
    if let Some(shared) = batch
        .shared_lane
        .filter(|_| batch.signal == Signal::Metrics)
    {
        let queues = queues as u64;
        let first = lane_key(shared) / queues * queues;
        for (lane, _) in &mut parts {
            *lane = pushed_lane(first + lane_key(*lane) % queues);
        }
    }
    parts
}

fn split_by_resource(batch: &OtlpBatch, queues: usize) -> Vec<(u64, OtlpBatch)> {
    let names: &[&str] = match batch.signal {
        Signal::Metrics => &SERIES_ATTRIBUTES,
        Signal::Logs => &STREAM_ATTRIBUTES,
        // No receiver checks the order of spans.
        Signal::Traces => {
            return vec![(XxHash64::oneshot(0, first_resource(batch)), batch.clone())];
        }
    };
    let mut lanes = Vec::new();
    for_each_otlp_resource(batch, |resource| {
        let add = |hash, name: &&str| {
            let value = resource.attributes.text(name).unwrap_or_default();
            XxHash64::oneshot(hash, value.as_bytes())
        };
        lanes.push(names.iter().fold(0, add));
    });
    let resources = Fields::whole(&batch.body)
        .flatten()
        .filter(|field| field.number == export_request::RESOURCES);
    let mut parts: BTreeMap<u64, (u64, Vec<&[u8]>)> = BTreeMap::new();
    for (lane, resource) in lanes.into_iter().zip(resources) {
        let queue = lane_key(lane) % queues as u64;
        let (_, resources) = parts.entry(queue).or_insert((lane, Vec::new()));
        resources.push(resource.whole);
    }
    if parts.len() == 1 {
        return parts
            .into_values()
            .map(|(lane, _)| (lane, batch.clone()))
            .collect();
    }
    let mut split = Vec::new();
    for (lane, resources) in parts.into_values() {
        let body = resources.concat();
        let items = count_otlp_items(batch.signal, &body);
        if items > 0 {
            split.push((lane, OtlpBatch::new(batch.signal, body.into(), items)));
        }
    }
    split
}

#[cfg(test)]
mod tests {
    use alloy_otlp_core::otlp_from_json;

    use super::*;
    use alloy_formats::telemetry::{is_shared_lane, shared_lane};

    /// Returns the queue of each service. The resources also have an attribute that differs from batch to batch.
    fn queues(signal: Signal, services: &[u32], shared_lane: Option<u64>) -> BTreeMap<String, u64> {
        let (list, items) = match signal {
            Signal::Logs => ("resourceLogs", r#""scopeLogs":[{"logRecords":[{}]}]"#),
            _ => (
                "resourceMetrics",
                r#""scopeMetrics":[{"metrics":[{"gauge":{"dataPoints":[{}]}}]}]"#,
            ),
        };
        let resource = |service: &u32| {
            let pair = |key: &str, value: u32| {
                format!(r#"{{"key":"{key}","value":{{"stringValue":"{value}"}}}}"#)
            };
            let attributes = [
                pair("process.pid", services[0]),
                pair("service.name", *service),
            ]
            .join(",");
            format!(r#"{{"resource":{{"attributes":[{attributes}]}},{items}}}"#)
        };
        let resources = Vec::from_iter(services.iter().map(resource)).join(",");
        let text = format!(r#"{{"{list}":[{resources}]}}"#);
        let mut batch = otlp_from_json(signal, text.as_bytes(), 1 << 20).unwrap();
        batch.shared_lane = shared_lane;
        let parts = split(&batch, 10);
        let is_shared = shared_lane.is_some() && signal == Signal::Metrics;
        assert!(
            parts
                .iter()
                .all(|(lane, _)| is_shared_lane(*lane) == is_shared)
        );
        assert_eq!(parts.iter().map(|(_, part)| part.items).sum::<u32>(), 40);
        assert!((2..=10).contains(&parts.len()));
        let mut queues = BTreeMap::new();
        for (lane, part) in parts {
            for_each_otlp_resource(&part, |resource| {
                let service = resource.attributes.text("service.name").unwrap();
                queues.insert(service.into_owned(), lane_key(lane) % 10);
            });
        }
        queues
    }

    #[test]
    fn a_service_has_the_same_queue_in_every_batch() {
        for signal in [Signal::Metrics, Signal::Logs] {
            let (up, down) = (Vec::from_iter(0..40), Vec::from_iter((0..40).rev()));
            for lane in [None, Some(shared_lane(12_345))] {
                assert_eq!(queues(signal, &up, None), queues(signal, &down, lane));
            }
        }
    }
}
