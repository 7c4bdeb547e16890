//! With and without its caches, an endpoint gets the same requests, also from records that refer to a base. Series,
//! values, metadata, versions and arguments change at random. `CACHE_SEED` sets the first seed.

use std::collections::HashMap;

use bytes::Bytes;

use super::*;
use alloy_formats::decompress;
use alloy_formats::telemetry::{STALE_NAN, SeriesId};
use alloy_testing::Random;

const ARGUMENTS: [&str; 3] = [
    "",
    "queue_config {\nmax_samples_per_send = 7\n}",
    "write_relabel_config {\naction = \"drop\"\nsource_labels = [\"id\"]\nregex = \".*3\"\n}",
];

/// A target whose twins have the same series, apart from one label.
#[derive(Clone)]
struct Source {
    key: u64,
    /// The series that it has, one bit for each.
    series: u64,
    help: u64,
    /// Set if the last batch had the same series.
    known: Option<SeriesId>,
}

impl Source {
    fn batch(&self, mut point: impl FnMut() -> (i64, f64)) -> SampleBatch {
        // All sources share one lane.
        let mut batch = SampleBatch::new(1);
        batch.set_source(self.key);
        for number in (0..40).filter(|number| self.series & 1 << number != 0) {
            let (name, id, key) =
                (format!("m{}", number / 10), format!("{:0>70}", number % 10), self.key.to_string());
            let (time_ms, value) = point();
            batch.push([("__name__", name.as_str()), ("id", &id), ("instance", &key)], time_ms, value);
        }
        let (family, help) = ("m0".to_owned(), self.help.to_string());
        batch.add_metadata(Metadata { family, help, metric_type: MetricType::Gauge, ..Metadata::default() });
        batch
    }

    /// Returns the batch as a scrape passes it on: without its labels, if they are known.
    fn cached(&mut self, whole: &SampleBatch) -> SampleBatch {
        let Some(series) = self.known else {
            let mut batch = whole.clone();
            batch.set_series_id(*self.known.insert(SeriesId::new()));
            return batch;
        };
        let (points, source) =
            (whole.iter().map(|one| (one.timestamp_ms, one.value)).collect(), self.clone());
        let mut batch = SampleBatch::again(1, series, points, Arc::new(move || source.batch(|| (0, 0.0))));
        batch.set_source(self.key);
        batch
    }
}

/// Returns what an endpoint learns from a body. Equal values may have different encodings.
fn content(body: &[u8], message: Message) -> String {
    use alloy_testing::messages::{WriteRequest, WriteRequest2};
    use prost::Message as _;

    let plain = decompress(body).unwrap();
    match message {
        Message::First => format!("{:?}", WriteRequest::decode(plain.as_slice()).unwrap()),
        Message::Second => format!("{:?}", WriteRequest2::decode(plain.as_slice()).unwrap()),
    }
}

/// Runs one random history. Returns the number of batches whose labels were not read, and of records with a base.
fn check(seed: u64) -> (usize, usize) {
    let random = &mut Random::new(seed);
    let arguments = ARGUMENTS.map(|text| endpoint(text).unwrap());
    let shaping = |index: usize| Shaping::new(&arguments[index].endpoints[0], &Labels::new([("z", "1")]));
    let mut sources = [0, 1, 2].map(|key| Source { key, series: u64::MAX, help: 0, known: None });
    let (mut index, mut message, mut time_ms) = (0, Message::First, 1_700_000_000_000);
    let (mut cached, mut bases) = (shaping(index), HashMap::<u128, Bytes>::new());
    let (mut unread, mut based) = (0, 0);
    for step in 0..120 {
        let source = &mut sources[step % 3];
        match random.below(50) {
            0 | 1 => (source.series, source.known) = (source.series ^ 1 << random.below(40), None),
            2 => (source.help, source.known) = (random.below(3), None),
            3 => message = random.pick(&[Message::First, Message::Second]),
            4 => time_ms = random.pick(&[0, -5, 1 << 20, 1 << 42, 1_700_000_000_000]),
            5 => {
                // A reload opens the log again.
                index = random.index(ARGUMENTS.len());
                (cached, bases) = (shaping(index), HashMap::new());
            }
            _ => time_ms += 1000,
        }
        let whole = source.batch(|| {
            let number = random.below(1 << 40) as f64;
            let value =
                random.pick(&[0.0, 1.0, number, number / 1000.0, -number / 7.0, f64::INFINITY, STALE_NAN]);
            (time_ms - random.pick(&[0, 0, 0, 17]), value)
        });
        let batch = source.cached(&whole);
        let pieces = cached.pieces(&batch, message, &mut Made::default());
        let expected = shaping(index).pieces(&whole, message, &mut Made::default());
        unread += usize::from(!batch.was_read());
        assert_eq!(pieces.len(), expected.len(), "seed {seed}, step {step}");
        for (piece, expected) in pieces.iter().zip(expected.iter()) {
            let all =
                |piece: &Piece| (piece.lane, piece.items, piece.newest_ms, content(&piece.body, message));
            assert_eq!(all(piece), all(expected), "seed {seed}, step {step}");
            let series = piece.series.as_ref().expect("plain samples");
            if let Some(base) = bases.get(&series.fingerprint) {
                let body = with_points(base, &series.points).expect("as many points");
                assert_eq!(content(&body, message), all(expected).3, "seed {seed}, step {step}");
                based += 1;
            }
            bases.entry(series.fingerprint).or_insert_with(|| piece.body.clone());
        }
    }
    (unread, based)
}

#[test]
fn requests_are_the_same_with_and_without_the_caches() {
    let first = std::env::var("CACHE_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let (unread, based): (Vec<_>, Vec<_>) = (first..first + 15).map(check).unzip();
    let (unread, based) = (unread.iter().sum::<usize>(), based.iter().sum::<usize>());
    assert!(unread > 200 && based > 1000, "the caches were hardly used: {unread}, {based}");
}
