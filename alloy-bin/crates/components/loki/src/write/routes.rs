//! Chooses the tenant and the lane of each stream. Loki checks the order within a stream, so all its lines have to take
//! one lane, whatever their source is.

use std::collections::{BTreeMap, HashSet};

use twox_hash::XxHash3_64;

use super::LANES;
use alloy_formats::telemetry::{Labels, LogBatch, LogStream, TENANT_LABEL};

/// The label that `loki.source.file` gives to the lines of one file.
const FILE_LABEL: &str = "filename";

/// The routes of the streams of one component.
pub(super) struct Routes {
    external: Labels,
}

/// The streams of a batch that have one tenant and one queue.
pub(super) struct Route<'b> {
    pub(super) tenant: Option<&'b str>,
    pub(super) lane: u64,
    pub(super) streams: Vec<&'b LogStream>,
}

impl Routes {
    pub(super) fn new(external: Labels) -> Self {
        Routes { external }
    }

    /// Groups the streams of a batch. A group has the lane of its first stream, so a batch makes few records.
    pub(super) fn of<'b>(&self, batch: &'b LogBatch) -> Vec<Route<'b>> {
        // The lines of a shared file stay together in its own lane, because members agree on whole batches. If other
        // files can have the same stream, that lane leads to the first queue.
        let lane_of_file =
            batch
                .origin
                .as_ref()
                .map(|_| match batch.streams.iter().all(is_of_one_file) {
                    true => batch.lane,
                    false => batch.lane - batch.lane % LANES as u64,
                });
        let mut routes: BTreeMap<_, Route<'b>> = BTreeMap::new();
        for stream in &batch.streams {
            let tenant = stream.labels.get(TENANT_LABEL);
            let lane = lane_of_file.unwrap_or_else(|| self.key(stream));
            let new = || Route {
                tenant,
                lane,
                streams: Vec::new(),
            };
            let route = routes.entry((tenant, lane % LANES as u64));
            route.or_insert_with(new).streams.push(stream);
        }
        routes.into_values().collect()
    }

    /// Returns the keys of the streams that other sources may have too.
    pub(super) fn shared_streams(&self, batch: &LogBatch) -> HashSet<u64> {
        let shared = batch
            .streams
            .iter()
            .filter(|stream| !is_of_one_file(stream));
        shared.map(|stream| self.key(stream)).collect()
    }

    /// Returns a hash of the labels that Loki gets.
    fn key(&self, stream: &LogStream) -> u64 {
        let mut key: u64 = 0;
        for (name, value) in stream.labels.iter() {
            if !name.starts_with("__") && self.external.get(name) != Some(value) {
                let seed = XxHash3_64::oneshot(name.as_bytes());
                key = key.wrapping_add(XxHash3_64::oneshot_with_seed(seed, value.as_bytes()));
            }
        }
        key
    }
}

fn is_of_one_file(stream: &LogStream) -> bool {
    stream.labels.get(FILE_LABEL).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::Origin;

    fn lane(labels: &[(&str, &str)], source: u64, origin: Option<Origin>) -> u64 {
        let streams = vec![LogStream {
            labels: Labels::new(labels.iter().copied()),
            entries: Vec::new(),
        }];
        let batch = LogBatch {
            streams,
            lane: source,
            origin,
            ..LogBatch::default()
        };
        Routes::new(Labels::new([("zone", "a")])).of(&batch)[0].lane
    }

    #[test]
    fn a_stream_has_one_lane_by_the_labels_that_are_sent() {
        let expected = lane(&[("job", "a")], 1, None);
        assert_eq!(lane(&[("job", "a"), ("__path__", "b")], 2, None), expected);
        assert_eq!(lane(&[("job", "a"), ("zone", "a")], 3, None), expected);
        assert_ne!(lane(&[("job", "a"), ("zone", "b")], 1, None), expected);
    }

    #[test]
    fn shared_files_have_their_own_lanes_and_one_queue_if_they_may_have_one_stream() {
        let origin = Some(Origin {
            component: "a".into(),
            key: 1,
            tenure: 1,
            sequence: 1,
            base_ns: 1,
            batch: bytes::Bytes::new(),
        });
        assert_eq!(lane(&[("filename", "a")], 1001, origin.clone()), 1001);
        let lanes = [1001, 2002].map(|file| lane(&[("job", "a")], file, origin.clone()));
        assert_eq!(lanes, [1000, 2000]);
    }
}
