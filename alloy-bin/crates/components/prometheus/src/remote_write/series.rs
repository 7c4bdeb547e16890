//! The series of a batch, as far as the log has to recognize them in the next batch of the same target.

use std::hash::{BuildHasher as _, RandomState};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use twox_hash::{XxHash3_64, XxHash3_128};

use super::arguments::Message;
use alloy_formats::telemetry::{Metadata, Sample};

/// The smallest number of samples in a record, unless the batch ends.
pub(super) const RUN_MIN: usize = 384;
/// Among the samples that follow, one series in this many begins the next record. So a record has 640
/// samples on average: a request of 2,000 is almost full, text that occurs in several families is compressed, and a new
/// series changes the series of one record, not of all that follow.
const RUN_STEP: u64 = 256;

/// The most samples in a record of a group. Larger records are hardly smaller per sample, and leave more of a request unused.
const RECORD_MAX: usize = 700;

/// Returns the number of samples in a record of a group, so that whole records fill a request of `max` samples.
pub(super) fn record_samples(max: usize) -> usize {
    max / max.div_ceil(RECORD_MAX)
}

/// The key of all hashes. Without it, nobody can choose labels with equal hashes.
static KEY: LazyLock<Key> = LazyLock::new(|| {
    let random = RandomState::new();
    Key {
        seed: random.hash_one(0),
        secret: (1..25u64)
            .flat_map(|at| random.hash_one(at).to_le_bytes())
            .collect(),
    }
});

struct Key {
    seed: u64,
    /// Hashes of long texts need it. Otherwise it would be derived from the seed for each of them.
    secret: Vec<u8>,
}

impl Key {
    fn hash(&self, bytes: &[u8]) -> u64 {
        XxHash3_64::oneshot_with_seed_and_secret(self.seed, &self.secret, bytes)
            .expect("192 bytes are enough")
    }
}

/// Returns a fingerprint that no other record of this process has.
pub(super) fn unique_fingerprint() -> u128 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    XxHash3_128::oneshot_with_seed(
        KEY.seed,
        &NEXT.fetch_add(1, Ordering::Relaxed).to_le_bytes(),
    )
}

/// A hash of each series of a batch.
pub(super) struct Hashes(Vec<u64>);

impl Hashes {
    pub(super) fn new(samples: &[Sample<'_>]) -> Self {
        let key = &*KEY;
        Hashes(
            samples
                .iter()
                .map(|sample| key.hash(sample.labels.packed()))
                .collect(),
        )
    }

    /// Returns a hash of everything that decides what a record contains, apart from series and points.
    pub(super) fn context(source: u64, message: Message, metadata: &[Metadata]) -> u64 {
        let mut context = vec![source, message as u64];
        for about in metadata.iter().filter(|about| !about.is_internal) {
            context.extend(
                [&about.family, &about.help, &about.unit].map(|text| KEY.hash(text.as_bytes())),
            );
            context.push(about.metric_type as u64);
        }
        KEY.hash(&bytes(&context))
    }

    /// Divides the batch into records with at most `max` samples.
    pub(super) fn runs(&self, max: usize) -> impl Iterator<Item = Range<usize>> {
        let mut start = 0;
        std::iter::from_fn(move || {
            let rest = self.0.get(start..).filter(|rest| !rest.is_empty())?;
            let begins_next = |hash: &u64| hash.is_multiple_of(RUN_STEP);
            let next = rest
                .iter()
                .skip(RUN_MIN)
                .position(begins_next)
                .map_or(rest.len(), |next| next + RUN_MIN);
            let run = start..start + next.min(max);
            start = run.end;
            Some(run)
        })
    }

    /// Returns a hash of the series of a record.
    pub(super) fn fingerprint(&self, run: Range<usize>, context: u64) -> u128 {
        let mut series = bytes(&self.0[run]);
        series.extend_from_slice(&context.to_le_bytes());
        XxHash3_128::oneshot_with_seed(KEY.seed, &series)
    }
}

fn bytes(numbers: &[u64]) -> Vec<u8> {
    numbers
        .iter()
        .flat_map(|number| number.to_le_bytes())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::{MetricType, SampleBatch};

    fn batch(numbers: impl Iterator<Item = usize>, value: f64) -> SampleBatch {
        let mut batch = SampleBatch::new(3);
        numbers.for_each(|number| {
            batch.push([("__name__", "a"), ("n", &number.to_string())], 10, value)
        });
        batch
    }

    fn fingerprints(batch: &SampleBatch, message: Message, metadata: &[Metadata]) -> Vec<u128> {
        let samples: Vec<_> = batch.iter().collect();
        let (hashes, context) = (
            Hashes::new(&samples),
            Hashes::context(batch.lane(), message, metadata),
        );
        let runs: Vec<_> = hashes.runs(2000).collect();
        assert_eq!(
            runs.iter().map(ExactSizeIterator::len).sum::<usize>(),
            samples.len()
        );
        runs.into_iter()
            .map(|run| hashes.fingerprint(run, context))
            .collect()
    }

    #[test]
    fn values_change_no_fingerprint_and_a_new_series_changes_few() {
        let first = fingerprints(&batch(0..20_000, 1.0), Message::First, &[]);
        assert!((20..45).contains(&first.len()), "{}", first.len());
        assert_eq!(
            fingerprints(&batch(0..20_000, 2.0), Message::First, &[]),
            first
        );
        let more = fingerprints(
            &batch((0..5000).chain([99_999]).chain(5000..20_000), 1.0),
            Message::First,
            &[],
        );
        let new = more
            .iter()
            .filter(|fingerprint| !first.contains(fingerprint))
            .count();
        assert!((1..8).contains(&new), "{new} of {}", more.len());
    }

    #[test]
    fn other_metadata_gives_other_fingerprints() {
        let batch = batch(0..10, 1.0);
        let about = |help: &str| Metadata {
            family: "a".to_owned(),
            help: help.to_owned(),
            unit: String::new(),
            metric_type: MetricType::Counter,
            is_internal: false,
        };
        let [one, same, other] =
            ["1", "1", "2"].map(|help| fingerprints(&batch, Message::Second, &[about(help)]));
        assert!(one == same && one != other);
    }
}
