//! The largest metrics and labels of some targets. The agent keeps no index of series, so it scrapes the targets once.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use twox_hash::XxHash3_64;

use super::routes::State;
use super::targets::{Order, list};
use alloy_formats::telemetry::SampleBatch;

/// The most targets that are scraped for one count, the largest first.
const TARGETS_MAX: usize = 10;
/// The time after which no further target is scraped.
const PATIENCE: Duration = Duration::from_secs(10);
/// The most series that are counted. Each label value takes about 10 bytes.
const SERIES_MAX: usize = 500_000;
/// The number of metrics and of labels that are kept.
const ROWS_MAX: usize = 25;
/// The time for which a count is reused, and the number of counts that are kept. Open pages ask every 5 s.
const KEPT_TIME: Duration = Duration::from_secs(60);
const KEPT_MAX: usize = 8;

/// The latest counts with their searches. The lock also lets only one count run at a time.
static KEPT: Mutex<Vec<(String, Instant, Arc<Largest>)>> = Mutex::const_new(Vec::new());

/// The result of a count.
#[derive(Default)]
pub(super) struct Largest {
    /// The number of targets that match the search, and of those that were counted.
    pub(super) matching: usize,
    pub(super) counted: usize,
    pub(super) series: usize,
    /// The metrics with the most series.
    pub(super) metrics: Vec<(String, usize)>,
    /// The labels with the most values.
    pub(super) labels: Vec<(String, usize)>,
    /// The targets that could not be scraped from here, with the reasons.
    pub(super) errors: Vec<String>,
}

#[derive(Default)]
struct Tally {
    series: usize,
    metrics: HashMap<String, usize>,
    values: HashMap<String, HashSet<u64>>,
}

/// Counts the series of the largest targets that match the search.
pub(super) async fn largest(state: &State, search: &str) -> Arc<Largest> {
    let mut kept = KEPT.lock().await;
    kept.retain(|(_, at, _)| at.elapsed() < KEPT_TIME);
    if let Some((_, _, known)) = kept.iter().find(|(known, _, _)| known == search) {
        return known.clone();
    }
    let largest = Arc::new(count(state, search).await);
    if kept.len() == KEPT_MAX {
        kept.remove(0);
    }
    kept.push((search.to_owned(), Instant::now(), largest.clone()));
    largest
}

async fn count(state: &State, search: &str) -> Largest {
    let mut targets = list(state, search).await;
    Order::Samples.sort(&mut targets);
    let (began, mut tally) = (Instant::now(), Tally::default());
    let (mut counted, mut errors) = (0, Vec::new());
    for target in targets.iter().take(TARGETS_MAX) {
        if began.elapsed() >= PATIENCE || tally.series == SERIES_MAX {
            break;
        }
        let owned = &target.known.owned;
        let key = u64::from_str_radix(&owned.key, 16).unwrap_or_default();
        match state.ownership.preview(&owned.component, key).await {
            Ok(batch) => {
                tally.add(&batch);
                counted += 1;
            }
            Err(error) => errors.push(format!("{}: {error}", owned.name)),
        }
    }
    let labels = tally.values.into_iter();
    Largest {
        matching: targets.len(),
        counted,
        series: tally.series,
        metrics: top(tally.metrics.into_iter().collect()),
        labels: top(labels.map(|(name, values)| (name, values.len())).collect()),
        errors,
    }
}

impl Tally {
    fn add(&mut self, batch: &SampleBatch) {
        for sample in batch.iter().take(SERIES_MAX - self.series) {
            self.series += 1;
            for (name, value) in sample.labels.iter() {
                if name == "__name__" {
                    *self.metrics.entry(value.to_owned()).or_default() += 1;
                } else {
                    let values = self.values.entry(name.to_owned()).or_default();
                    values.insert(XxHash3_64::oneshot(value.as_bytes()));
                }
            }
        }
    }
}

fn top(mut counts: Vec<(String, usize)>) -> Vec<(String, usize)> {
    counts.sort_by(|one, other| other.1.cmp(&one.1).then_with(|| one.0.cmp(&other.0)));
    counts.truncate(ROWS_MAX);
    counts
}
