//! [`Store`]: an endpoint for remote write. Like Prometheus with its defaults, it refuses a whole request for one sample that
//! is older than the newest of its series, that has the same time and another value, or that is more than an hour older than the
//! newest of all.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::Key;
use alloy_testing::messages::WriteRequest;
use prost::Message as _;

use crate::evidence::Stream;
use crate::http::Answer;
use crate::promise::history::{Ms, Process, Step};
use crate::promise::schedule::Kind;
use crate::wire::EPOCH_MS;
use crate::world::World;

/// The bits of Prometheus' staleness marker.
const STALE: u64 = 0x7ff0_0000_0000_0002;

/// Prometheus takes samples that are up to this much older than its newest one.
const AGE_LIMIT_MS: i64 = 3_600_000;

#[derive(Default)]
pub(crate) struct Store {
    /// The newest sample of each series, as its time and the bits of its value.
    newest: BTreeMap<Series, (i64, u64)>,
    /// The time of the newest sample of all.
    head_ms: i64,
    /// The requests that a distant store has not answered: the time of the answer, the sender and the targets.
    unanswered: Vec<(Ms, Process, BTreeSet<Key>)>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Series {
    pub(crate) name: String,
    pub(crate) target: Option<Key>,
    /// The value of the label `number`.
    pub(crate) number: Option<u64>,
    release: Option<String>,
    /// The labels `service` and `summed_by` of a sum.
    pub(crate) part: Option<(String, String)>,
    /// The label `collector_instance_id` of a total of deltas.
    pub(crate) writer: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(crate) series: Series,
    /// The time since the beginning of the simulation, on the clock of the sample's agent.
    pub(crate) time_ms: i64,
    bits: u64,
}

impl Sample {
    /// Returns `None` for a staleness marker.
    pub(crate) fn value(&self) -> Option<u64> {
        (self.bits != STALE).then(|| f64::from_bits(self.bits) as u64)
    }
}

impl Store {
    pub(crate) fn newest_up(&self, key: Key) -> Option<Ms> {
        let mut all = self.newest.iter();
        let (_, (time_ms, _)) =
            all.find(|(series, _)| series.name == "up" && series.target == Some(key))?;
        Some(*time_ms as Ms)
    }

    /// Returns the samples that are new, or Prometheus' words for its refusal.
    fn append(&mut self, samples: &[Sample]) -> Result<Vec<Sample>, &'static str> {
        for sample in samples {
            if sample.series.name == "invalid" {
                return Err("label name \"number\" is not unique: invalid sample");
            }
            if sample.time_ms < self.head_ms - AGE_LIMIT_MS {
                return Err("out of bounds");
            }
            match self.newest.get(&sample.series) {
                Some((newest, _)) if sample.time_ms < *newest => return Err("out of order sample"),
                Some((newest, bits)) if sample.time_ms == *newest && sample.bits != *bits => {
                    return Err("duplicate sample for timestamp");
                }
                _ => {}
            }
        }
        // Prometheus silently drops the samples that are out of order within one request.
        let mut new = Vec::new();
        for sample in samples {
            if self
                .newest
                .get(&sample.series)
                .is_none_or(|(newest, _)| *newest < sample.time_ms)
            {
                self.head_ms = self.head_ms.max(sample.time_ms);
                self.newest
                    .insert(sample.series.clone(), (sample.time_ms, sample.bits));
                new.push(sample.clone());
            }
        }
        Ok(new)
    }
}

impl World {
    /// Counts a request to a distant store as parallel if its sender still waits for another one with the same target.
    pub(crate) fn note_request(&mut self, by: Process, body: &[u8], round_trip_ms: Ms) {
        let targets = targets_of(body);
        let unanswered = &mut self.store.unanswered;
        unanswered.retain(|(answer_at, ..)| *answer_at > self.now);
        let mut own = unanswered.iter().filter(|(_, sender, _)| *sender == by);
        let is_parallel = own.any(|(.., others)| !others.is_disjoint(&targets));
        self.evidence.parallel_requests += u64::from(is_parallel);
        unanswered.push((self.now + round_trip_ms, by, targets));
    }

    pub(crate) fn receive_samples(&mut self, stream: Stream, step: Step, body: &[u8]) -> Answer {
        let samples = decode(body);
        let mut targets = samples.iter().filter_map(|sample| sample.series.target);
        let has_dead_shard = stream == Stream::Samples && self.is_current(Kind::DeadShard);
        if has_dead_shard && targets.any(is_of_dead_shard) {
            return Answer::text(500, "internal error");
        }
        let has_failing_series = stream == Stream::Samples && self.is_current(Kind::FailingStream);
        if has_failing_series && samples.iter().any(is_of_failing_series) {
            return Answer::text(500, "internal error");
        }
        let store = match stream {
            Stream::Mirror => &mut self.mirror,
            _ => &mut self.store,
        };
        let appended = store.append(&samples);
        for sample in samples
            .iter()
            .filter(|sample| sample.series.name == "answer" || sample.value().is_none())
        {
            let Series { name, target, .. } = &sample.series;
            self.trace(format_args!(
                "  {name} of {target:?} at {}: {:?}",
                sample.time_ms,
                sample.value()
            ));
        }
        match appended {
            Ok(new) => {
                new.into_iter()
                    .for_each(|sample| self.evidence.note_stored(stream, step, sample));
                Answer::text(200, "")
            }
            Err(reason) => {
                self.evidence.note_refused(stream, step, samples);
                Answer::text(400, reason)
            }
        }
    }
}

fn is_of_dead_shard(target: Key) -> bool {
    target % 6 == 1
}

fn is_of_failing_series(sample: &Sample) -> bool {
    sample.series.name == "answer" && sample.series.target == Some(1)
}

fn decode(body: &[u8]) -> Vec<Sample> {
    let bytes = snap::raw::Decoder::new().decompress_vec(body).unwrap();
    let mut samples = Vec::new();
    for one in WriteRequest::decode(&bytes[..]).unwrap().timeseries {
        let label = |name: &str| {
            Some(
                one.labels
                    .iter()
                    .find(|label| label.name == name)?
                    .value
                    .as_str(),
            )
        };
        let series = Series {
            name: label("__name__").unwrap().to_owned(),
            target: label("target").map(|text| text.parse().unwrap()),
            release: label("release").map(str::to_owned),
            number: label("number").map(|text| text.parse().unwrap()),
            writer: label("collector_instance_id").map(str::to_owned),
            part: label("service")
                .zip(label("summed_by"))
                .map(|(service, by)| (service.to_owned(), by.to_owned())),
        };
        for sample in &one.samples {
            samples.push(Sample {
                series: series.clone(),
                time_ms: sample.timestamp - EPOCH_MS as i64,
                bits: sample.value.to_bits(),
            });
        }
    }
    samples
}

/// Returns the targets of the samples in a request.
pub(crate) fn targets_of(body: &[u8]) -> BTreeSet<Key> {
    BTreeSet::from_iter(decode(body).iter().flat_map(|sample| sample.series.target))
}
