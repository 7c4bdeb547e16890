//! The largest metrics and labels of some targets. The agent keeps no index of series, so it scrapes the targets once.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use twox_hash::XxHash3_64;

use super::routes::State;
use super::targets::{Order, list};
use alloy_formats::telemetry::{Labels, SampleBatch};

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
static KEPT: Mutex<Vec<(Question, Instant, Arc<Largest>)>> = Mutex::const_new(Vec::new());

/// The result of a count.
#[derive(Default)]
pub(super) struct Largest {
    /// The number of targets that match the search, and of those that were counted.
    pub(super) matching: usize,
    pub(super) counted: usize,
    pub(super) series: usize,
    /// The metrics of which the most series are sent.
    pub(super) metrics: Vec<Metric>,
    /// The number of series that would remain without the chosen labels.
    pub(super) series_without: usize,
    /// The number of series that are sent, if sums or rules change them.
    pub(super) series_sent: Option<usize>,
    /// The labels with the most values.
    pub(super) labels: Vec<(String, usize)>,
    /// The targets that could not be scraped from here, with the reasons.
    pub(super) errors: Vec<String>,
}

/// The numbers of series of one metric.
pub(super) struct Metric {
    pub(super) name: String,
    pub(super) series: usize,
    pub(super) without: usize,
    pub(super) sent: usize,
}

/// The targets to count, and the labels that a rule might sum away.
#[derive(Clone, PartialEq)]
pub(super) struct Question {
    pub(super) search: String,
    pub(super) without: Vec<String>,
}

#[derive(Default)]
struct Tally {
    series: usize,
    metrics: HashMap<String, usize>,
    /// The fingerprints of each metric's series without the chosen labels.
    without: HashMap<String, HashSet<u64>>,
    /// The fingerprints of the series that are sent, by their names.
    sent: HashMap<String, HashSet<u64>>,
    is_reduced: bool,
    values: HashMap<String, HashSet<u64>>,
}

/// Counts the series of the largest targets that match the search.
pub(super) async fn largest(state: &State, question: &Question) -> Arc<Largest> {
    let mut kept = KEPT.lock().await;
    kept.retain(|(_, at, _)| at.elapsed() < KEPT_TIME);
    if let Some((_, _, known)) = kept.iter().find(|(known, _, _)| known == question) {
        return known.clone();
    }
    let largest = Arc::new(count(state, question).await);
    if kept.len() == KEPT_MAX {
        kept.remove(0);
    }
    kept.push((question.clone(), Instant::now(), largest.clone()));
    largest
}

async fn count(state: &State, Question { search, without }: &Question) -> Largest {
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
            Ok((scraped, summed)) => {
                tally.add(&scraped, without);
                tally.add_sent(summed.as_ref().unwrap_or(&scraped));
                tally.is_reduced |= summed.is_some();
                counted += 1;
            }
            Err(error) => errors.push(format!("{}: {error}", owned.name)),
        }
    }
    let metrics = tally.largest_metrics();
    let labels = tally.values.into_iter();
    Largest {
        matching: targets.len(),
        counted,
        series: tally.series,
        metrics,
        series_without: tally.without.values().map(HashSet::len).sum(),
        series_sent: tally
            .is_reduced
            .then(|| tally.sent.values().map(HashSet::len).sum()),
        labels: top(labels.map(|(name, values)| (name, values.len())).collect()),
        errors,
    }
}

impl Tally {
    /// Returns the largest metrics. A sum counts for the longest of their names with which its own begins.
    fn largest_metrics(&self) -> Vec<Metric> {
        let mut sent = HashMap::<&str, usize>::new();
        for (name, series) in &self.sent {
            let mut starts = (1..=name.len()).rev().filter_map(|end| name.get(..end));
            let metric = starts.find(|start| self.metrics.contains_key(*start));
            *sent.entry(metric.unwrap_or(name)).or_default() += series.len();
        }
        let metric = |(name, series): (String, usize)| Metric {
            without: self.without.get(&name).map_or(0, HashSet::len),
            sent: sent.get(&*name).copied().unwrap_or(0),
            name,
            series,
        };
        let mut all: Vec<Metric> = self.metrics.clone().into_iter().map(metric).collect();
        all.sort_by(|a, b| (b.sent, b.series, &a.name).cmp(&(a.sent, a.series, &b.name)));
        all.truncate(ROWS_MAX);
        all
    }

    fn add_sent(&mut self, batch: &SampleBatch) {
        for sample in batch.iter().take(SERIES_MAX) {
            let name = sample.labels.get("__name__").unwrap_or_default();
            self.sent
                .entry(name.to_owned())
                .or_default()
                .insert(sample.labels.fingerprint());
        }
    }

    fn add(&mut self, batch: &SampleBatch, without: &[String]) {
        for sample in batch.iter().take(SERIES_MAX - self.series) {
            self.series += 1;
            let kept = sample
                .labels
                .iter()
                .filter(|(name, _)| without.iter().all(|other| other != name));
            let name = sample.labels.get("__name__").unwrap_or_default();
            self.without
                .entry(name.to_owned())
                .or_default()
                .insert(Labels::new(kept).as_ref().fingerprint());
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
