//! The counts of an account beside its balance. The graph compares them with their normal values.

use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

/// The most streams that are told apart, and the most values of one label. Each takes about 10 bytes.
const STREAMS_MAX: usize = 100_000;
/// The most labels whose values are counted. Loki takes 15 for a stream.
const LABELS_MAX: usize = 32;
/// The most kinds of attempts. Only reloads that change the stages of a component reach this number.
const KINDS_MAX: usize = 256;

/// The name under which scrapes are counted as attempts.
pub const SCRAPES: &str = "scrapes";

/// The number of attempts at some work, and of those that have succeeded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Attempts {
    /// All attempts.
    pub tried: u64,
    /// The successful ones.
    pub succeeded: u64,
}

impl Attempts {
    /// Returns a single attempt.
    pub fn one(has_succeeded: bool) -> Self {
        Attempts {
            tried: 1,
            succeeded: u64::from(has_succeeded),
        }
    }

    /// Returns the attempts that were made after `earlier` was read.
    #[must_use]
    pub fn since(self, earlier: Attempts) -> Self {
        Attempts {
            tried: self.tried.saturating_sub(earlier.tried),
            succeeded: self.succeeded.saturating_sub(earlier.succeeded),
        }
    }
}

impl std::ops::AddAssign for Attempts {
    fn add_assign(&mut self, other: Attempts) {
        self.tried += other.tried;
        self.succeeded += other.succeeded;
    }
}

/// The samples that the rules of one of a component's endpoints have seen. It is listed as long as it exists.
pub struct EndpointRules {
    name: String,
    created: Instant,
    first_sample: OnceLock<Instant>,
    taken: AtomicU64,
    passed: AtomicU64,
}

impl EndpointRules {
    /// Counts the samples of a batch, and those that the rules have passed on.
    pub fn count(&self, taken: u64, passed: u64) {
        self.first_sample.get_or_init(Instant::now);
        self.passed.fetch_add(passed, Relaxed);
        self.taken.fetch_add(taken, Relaxed);
    }

    /// Returns the name of the endpoint.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns all samples; those that were passed on have succeeded.
    pub fn samples(&self) -> Attempts {
        Attempts {
            tried: self.taken.load(Relaxed),
            succeeded: self.passed.load(Relaxed),
        }
    }

    /// Returns the time since the first sample, or since the start if there is none.
    pub fn age(&self) -> Duration {
        self.first_sample.get().unwrap_or(&self.created).elapsed()
    }
}

/// The counts of one component.
#[derive(Default)]
pub struct Counts {
    attempts: BTreeMap<String, Attempts>,
    endpoints: Vec<Weak<EndpointRules>>,
    interval: Option<Duration>,
    streams: HashSet<u64>,
    /// The hashes of the values of each label in these streams.
    values: BTreeMap<String, HashSet<u64>>,
    hasher: RandomState,
}

impl Counts {
    /// Counts attempts at the work with this name: [`SCRAPES`], or a stage that parses lines.
    pub fn add_attempts(&mut self, name: &str, attempts: Attempts) {
        if let Some(known) = self.attempts.get_mut(name) {
            *known += attempts;
        } else if self.attempts.len() < KINDS_MAX {
            self.attempts.insert(name.to_owned(), attempts);
        }
    }

    /// Returns all attempts since the component's start.
    pub fn attempts(&self) -> &BTreeMap<String, Attempts> {
        &self.attempts
    }

    /// Lists an endpoint that has rules, and returns its counts.
    pub fn add_endpoint(&mut self, name: &str) -> Arc<EndpointRules> {
        let rules = Arc::new(EndpointRules {
            name: name.to_owned(),
            created: Instant::now(),
            first_sample: OnceLock::new(),
            taken: AtomicU64::new(0),
            passed: AtomicU64::new(0),
        });
        self.endpoints.retain(|rules| rules.strong_count() > 0);
        self.endpoints.push(Arc::downgrade(&rules));
        rules
    }

    /// Returns the counts of the listed endpoints.
    pub fn endpoints(&self) -> Vec<Arc<EndpointRules>> {
        self.endpoints.iter().filter_map(Weak::upgrade).collect()
    }

    /// Sets the longest interval of a component that scrapes.
    pub fn set_interval(&mut self, interval: Duration) {
        self.interval = Some(interval);
    }

    /// Returns the longest interval, or `None` if the component's data comes at any time.
    pub fn interval(&self) -> Option<Duration> {
        self.interval
    }

    /// Counts a stream of lines, unless it is known.
    pub fn add_stream<'a>(
        &mut self,
        fingerprint: u64,
        labels: impl Iterator<Item = (&'a str, &'a str)>,
    ) {
        if self.streams.len() == STREAMS_MAX || !self.streams.insert(fingerprint) {
            return;
        }
        for (name, value) in labels {
            let value = self.hasher.hash_one(value);
            if let Some(values) = self.values.get_mut(name) {
                values.insert(value);
            } else if self.values.len() < LABELS_MAX {
                self.values.insert(name.to_owned(), HashSet::from([value]));
            }
        }
    }

    /// Returns the number of different streams since [`Counts::forget_streams`].
    pub fn streams(&self) -> usize {
        self.streams.len()
    }

    /// Returns the label with the most values in these streams, and their number.
    pub fn largest_label(&self) -> Option<(String, usize)> {
        let (name, values) = self.values.iter().max_by_key(|(_, values)| values.len())?;
        Some((name.clone(), values.len()))
    }

    /// Begins to count streams anew.
    pub fn forget_streams(&mut self) {
        self.streams = HashSet::new();
        self.values.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_label_that_makes_the_streams_is_found() {
        let mut counts = Counts::default();
        for number in 0..300_u64 {
            let request = (number % 100).to_string();
            let labels = [("job", "shop"), ("request", request.as_str())];
            counts.add_stream(number % 100, labels.into_iter());
        }
        assert_eq!(counts.streams(), 100);
        assert_eq!(counts.largest_label(), Some(("request".to_owned(), 100)));
        counts.forget_streams();
        assert_eq!((counts.streams(), counts.largest_label()), (0, None));
    }
}
