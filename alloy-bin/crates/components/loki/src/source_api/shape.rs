//! Converts the streams of a request to batches.

use std::collections::BTreeMap;

use alloy_formats::PushedStream;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, TENANT_LABEL};
use alloy_relabel::{LabelSet, Rules};

/// The changes to the streams.
#[derive(Debug, Clone, PartialEq)]
pub struct Shape {
    /// The labels of every line. They replace labels of the stream with the same name.
    pub labels: BTreeMap<String, String>,
    /// The rules that rewrite the labels.
    pub rules: Rules,
    /// True if lines keep the timestamps of the sender. If false, the timestamp of a line is the
    /// time at which it was received.
    pub use_incoming_timestamp: bool,
}

/// The result of converting a request.
#[derive(Debug, Default)]
pub(super) struct Shaped {
    /// The batches by the index of their lane. A stream always has the same lane.
    pub(super) batches: BTreeMap<usize, LogBatch>,
    /// The number of lines that the rules have dropped or left without a label.
    pub(super) dropped: u64,
    /// The reason why a stream was left out.
    pub(super) wrong: Option<String>,
}

impl Shape {
    /// Sorts the streams into lanes. Each line gets its own time from `first_ns` on, so that no
    /// line looks like a duplicate of another one.
    pub(super) fn shape(
        &self,
        streams: Vec<PushedStream>,
        tenant: Option<&str>,
        lanes: &[u64],
        first_ns: i64,
    ) -> Shaped {
        let mut shaped = Shaped::default();
        let mut times = first_ns..;
        for PushedStream { labels, entries } in streams {
            let own = match labels {
                Ok(own) => own,
                Err(reason) => {
                    shaped.wrong.get_or_insert(reason);
                    continue;
                }
            };
            let Some(labels) = self.relabel(&own, tenant) else {
                shaped.dropped += entries.len() as u64;
                continue;
            };
            let stamp = |mut entry: LogEntry| {
                let taken_ns = times.next().expect("no clock shows the year 2262");
                if entry.timestamp_ns == 0 || !self.use_incoming_timestamp {
                    entry.timestamp_ns = taken_ns;
                }
                entry
            };
            let entries: Vec<LogEntry> = entries.into_iter().map(stamp).collect();
            if entries.is_empty() {
                continue;
            }
            let index = (labels.as_ref().fingerprint() % lanes.len() as u64) as usize;
            let batch = || LogBatch {
                streams: Vec::new(),
                lane: lanes[index],
                taken_ns: first_ns,
                origin: None,
            };
            shaped
                .batches
                .entry(index)
                .or_insert_with(batch)
                .streams
                .push(LogStream { labels, entries });
        }
        shaped
    }

    /// Returns the labels of a stream, or `None` if it is dropped.
    fn relabel(&self, own: &[(String, String)], tenant: Option<&str>) -> Option<Labels> {
        let fixed = self
            .labels
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let own = own
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let before = Labels::new(own.chain(fixed));
        let mut set = LabelSet::new(before.iter());
        if !self.rules.apply(&mut set) {
            return None;
        }
        let mut public = set.into_pairs();
        public.retain(|(name, _)| !name.starts_with("__"));
        // A stream that came without labels may get them from a later component.
        if public.is_empty() && before.iter().next().is_some() {
            return None;
        }
        public.extend(tenant.map(|tenant| (TENANT_LABEL.into(), tenant.into())));
        Some(Labels::new(public))
    }
}
