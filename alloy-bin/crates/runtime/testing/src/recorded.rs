//! The data that an endpoint has received: every sample, every line, and the errors in them.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::messages::{PushRequest, Sample, TimeSeries, WriteRequest, WriteRequest2};
use super::now_unix_ms;
use alloy_formats::telemetry::Labels;

/// The counts of events at an endpoint. They only grow, until
/// [`Receiver::clear`](super::Receiver::clear) is called.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Requests whose headers arrived, whatever happened to them afterwards.
    pub requests: u64,
    /// Requests whose content was recorded, whatever the answer was.
    pub recorded_requests: u64,
    /// Requests that broke a rule of their protocol. The answer was 400. Nothing of them was
    /// recorded, except the valid series of remote-write 2.0.
    pub malformed_requests: u64,
    /// Recorded requests of remote-write 2.0.
    pub newer_requests: u64,
    /// Descriptions of metric families, sent separately from samples or with them. Repeated
    /// descriptions count again.
    pub metadata: u64,
    /// Samples.
    pub samples: u64,
    /// Series.
    pub series: u64,
    /// Samples whose series already had a sample with the same timestamp.
    pub duplicate_samples: u64,
    /// Duplicate samples whose value was different.
    pub conflicting_samples: u64,
    /// Samples older than the newest one of their series, without duplicates.
    pub out_of_order_samples: u64,
    /// Log lines.
    pub lines: u64,
    /// Log streams.
    pub streams: u64,
    /// Lines whose stream already had a line with the same text, whatever the timestamp.
    pub doubled_lines: u64,
    /// Doubled lines with the same timestamp too: Loki drops them.
    pub repeated_lines: u64,
    /// Lines older than the newest one of their stream.
    pub out_of_order_lines: u64,
}

/// Everything that was received, by series and by stream.
#[derive(Debug, Default)]
pub struct Recorded {
    /// The samples by series.
    pub series: HashMap<Labels, SeriesRecord>,
    /// The lines by stream, under the labels as they were sent.
    pub streams: BTreeMap<String, StreamRecord>,
    /// The errors of the first requests that broke a rule.
    pub complaints: Vec<String>,
    pub(super) counts: Counts,
}

/// The samples of one series.
#[derive(Debug, Default)]
pub struct SeriesRecord {
    /// The samples in the order of their arrival.
    pub arrivals: Vec<SampleArrival>,
    newest_ms: Option<i64>,
}

/// A sample with the time of its arrival.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SampleArrival {
    /// The timestamp of the sample.
    pub timestamp_ms: i64,
    /// The bits of the sample's value, see [`f64::from_bits`].
    pub value_bits: u64,
    /// The time of the arrival, in milliseconds since the Unix epoch.
    pub arrived_unix_ms: i64,
}

/// The lines of one stream.
#[derive(Debug, Default)]
pub struct StreamRecord {
    /// The lines in the order of their arrival.
    pub arrivals: Vec<LineArrival>,
    /// Hashes of the texts. 64 bits are enough to avoid collisions in the data of a test.
    seen: HashSet<u64>,
    /// Hashes of the texts together with their timestamps.
    seen_at: HashSet<u64>,
    newest_ns: Option<i64>,
}

/// A line as it was received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LineArrival {
    /// The timestamp of the line, in nanoseconds since the Unix epoch.
    pub timestamp_ns: i64,
    /// The text of the line.
    pub line: Box<str>,
}

impl SampleArrival {
    /// The sample's value.
    pub fn value(&self) -> f64 {
        f64::from_bits(self.value_bits)
    }
}

impl Recorded {
    /// The current counts.
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// The series that have all these labels.
    pub fn series_with<'r>(
        &'r self,
        labels: &'r [(&'r str, &'r str)],
    ) -> impl Iterator<Item = (&'r Labels, &'r SeriesRecord)> {
        self.series.iter().filter(move |(series, _)| {
            labels
                .iter()
                .all(|(name, value)| series.get(name) == Some(value))
        })
    }

    /// Records a request, or returns the rule that it breaks.
    pub(super) fn record_write(&mut self, request: WriteRequest) -> Result<(), String> {
        let series = request
            .timeseries
            .into_iter()
            .map(checked_series)
            .collect::<Result<_, String>>()?;
        self.counts.metadata += request.metadata.len() as u64;
        self.record_series(series);
        Ok(())
    }

    /// Returns what Prometheus says if a sample of the request cannot be appended to its series.
    pub(super) fn check_order(&self, request: &WriteRequest) -> Result<(), String> {
        let mut newest = HashMap::new();
        for series in &request.timeseries {
            let labels = checked_labels(&series.labels)?;
            let stored = self
                .series
                .get(&labels)
                .and_then(|record| record.arrivals.last());
            let stored = stored.map_or((i64::MIN, 0), |last| (last.timestamp_ms, last.value_bits));
            let last = newest.entry(labels).or_insert(stored);
            for sample in &series.samples {
                let next = (sample.timestamp, sample.value.to_bits());
                if next.0 < last.0 {
                    return Err("out of order sample".to_owned());
                }
                if next.0 == last.0 && next.1 != last.1 {
                    return Err("duplicate sample for timestamp".to_owned());
                }
                *last = next;
            }
        }
        Ok(())
    }

    /// Records the valid series, as receivers of remote-write 2.0 do. Returns their number of
    /// samples, and the rule that the other series break.
    pub(super) fn record_write_2(
        &mut self,
        request: &WriteRequest2,
    ) -> (usize, Result<(), String>) {
        let series = match request.resolved() {
            Ok(resolved) => resolved.timeseries,
            Err(complaint) => return (0, Err(complaint)),
        };
        let (sound, broken): (Vec<_>, Vec<_>) = series
            .into_iter()
            .map(checked_series)
            .partition(Result::is_ok);
        let sound: Vec<_> = sound.into_iter().flatten().collect();
        let written = sound.iter().map(|(_, samples)| samples.len()).sum();
        if written > 0 {
            let described = request
                .timeseries
                .iter()
                .filter(|series| series.metadata.is_some());
            self.counts.metadata += described.count() as u64;
            self.counts.newer_requests += 1;
            self.record_series(sound);
        }
        (
            written,
            broken.into_iter().find_map(Result::err).map_or(Ok(()), Err),
        )
    }

    fn record_series(&mut self, series: Vec<(Labels, Vec<Sample>)>) {
        let arrived_unix_ms = now_unix_ms();
        for (labels, samples) in series {
            let record = self.series.entry(labels).or_default();
            for sample in samples {
                record.add(
                    SampleArrival {
                        timestamp_ms: sample.timestamp,
                        value_bits: sample.value.to_bits(),
                        arrived_unix_ms,
                    },
                    &mut self.counts,
                );
            }
        }
        self.counts.series = self.series.len() as u64;
        self.counts.recorded_requests += 1;
    }

    /// Records a request, or returns the rule that it breaks.
    pub(super) fn record_push(&mut self, request: PushRequest) -> Result<(), String> {
        let mut streams = Vec::new();
        for stream in request.streams {
            if !(stream.labels.starts_with('{') && stream.labels.ends_with('}')) {
                return Err(format!("labels {:?} are no label set", stream.labels));
            }
            let mut lines = Vec::with_capacity(stream.entries.len());
            for entry in stream.entries {
                let timestamp = entry.timestamp.ok_or("an entry has no timestamp")?;
                let timestamp_ns = timestamp
                    .seconds
                    .checked_mul(1_000_000_000)
                    .and_then(|seconds_ns| seconds_ns.checked_add(timestamp.nanos.into()))
                    .filter(|_| (0..1_000_000_000).contains(&timestamp.nanos))
                    .ok_or_else(|| format!("{timestamp:?} is no timestamp"))?;
                lines.push(LineArrival {
                    timestamp_ns,
                    line: entry.line.into(),
                });
            }
            streams.push((stream.labels, lines));
        }
        for (labels, lines) in streams {
            let record = self.streams.entry(labels).or_default();
            for line in lines {
                record.add(line, &mut self.counts);
            }
        }
        self.counts.streams = self.streams.len() as u64;
        self.counts.recorded_requests += 1;
        Ok(())
    }

    /// Counts a request that broke a rule.
    pub(super) fn complain(&mut self, complaint: String) {
        /// Maximum number of stored errors. The first ones show the problem; the others are only
        /// counted.
        const COMPLAINTS_MAX: usize = 20;
        self.counts.malformed_requests += 1;
        if self.complaints.len() < COMPLAINTS_MAX {
            self.complaints.push(complaint);
        }
    }
}

impl SeriesRecord {
    fn add(&mut self, arrival: SampleArrival, counts: &mut Counts) {
        counts.samples += 1;
        // Samples normally arrive in order, so the search for an equal timestamp is rare.
        if self
            .newest_ms
            .is_some_and(|newest| arrival.timestamp_ms <= newest)
        {
            let same_time = |other: &&SampleArrival| other.timestamp_ms == arrival.timestamp_ms;
            match self.arrivals.iter().rev().find(same_time) {
                Some(other) => {
                    counts.duplicate_samples += 1;
                    counts.conflicting_samples += u64::from(other.value_bits != arrival.value_bits);
                }
                None => counts.out_of_order_samples += 1,
            }
        }
        self.newest_ms = self.newest_ms.max(Some(arrival.timestamp_ms));
        self.arrivals.push(arrival);
    }
}

impl StreamRecord {
    fn add(&mut self, arrival: LineArrival, counts: &mut Counts) {
        counts.lines += 1;
        let hash = twox_hash::XxHash64::oneshot(0, arrival.line.as_bytes());
        counts.doubled_lines += u64::from(!self.seen.insert(hash));
        let hash =
            twox_hash::XxHash64::oneshot(arrival.timestamp_ns as u64, arrival.line.as_bytes());
        counts.repeated_lines += u64::from(!self.seen_at.insert(hash));
        counts.out_of_order_lines += u64::from(
            self.newest_ns
                .is_some_and(|newest| arrival.timestamp_ns < newest),
        );
        self.newest_ns = self.newest_ns.max(Some(arrival.timestamp_ns));
        self.arrivals.push(arrival);
    }
}

fn checked_series(series: TimeSeries) -> Result<(Labels, Vec<Sample>), String> {
    Ok((checked_labels(&series.labels)?, series.samples))
}

/// Checks the rules of remote write for labels: sorted by name, no name twice, no empty name or
/// value, and a metric name.
fn checked_labels(labels: &[super::messages::Label]) -> Result<Labels, String> {
    let sorted = labels.windows(2).all(|pair| pair[0].name < pair[1].name);
    let filled = labels
        .iter()
        .all(|label| !label.name.is_empty() && !label.value.is_empty());
    let named = labels.iter().any(|label| label.name == "__name__");
    if !(sorted && filled && named) {
        return Err(format!(
            "labels are not sorted, repeated, empty or without a metric name: {labels:?}"
        ));
    }
    Ok(Labels::new(
        labels.iter().map(|label| (&label.name, &label.value)),
    ))
}
