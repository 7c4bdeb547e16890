//! With and without its caches, an endpoint gets the same samples, also from records that refer to a base. Series, values,
//! exemplars, histograms, metadata, versions and arguments change at random. `CACHE_SEED` sets the first seed.

use std::collections::HashMap;

use bytes::Bytes;

use super::*;
use alloy_formats::telemetry::{
    Exemplar, Extras, HistogramCounts, KnownSamples, NativeHistogram, ResetHint, STALE_NAN,
    SeriesId,
};
use alloy_formats::{
    RemoteWriteVersion, decompress, pack_difference, read_remote_write, reference_of_request,
    reference_samples, unpack_difference,
};
use alloy_testing::Random;

const ARGUMENTS: [&str; 4] = [
    "send_native_histograms = false",
    "queue_config {\nmax_samples_per_send = 7\n}",
    "send_exemplars = false",
    "write_relabel_config {\naction = \"drop\"\nsource_labels = [\"id\"]\nregex = \".*3\"\n}",
];

/// A target whose twins have the same series, apart from one label.
struct Source {
    key: u64,
    /// The identity of each group, the numbers of its series, and the places of those that have ended.
    groups: Vec<(SeriesId, std::ops::Range<u32>, Vec<u32>)>,
    metadata: Arc<Vec<Metadata>>,
}

fn metadata(help: u64) -> Arc<Vec<Metadata>> {
    let (family, help) = ("m0".to_owned(), help.to_string());
    Arc::new(vec![Metadata {
        family,
        help,
        metric_type: MetricType::Gauge,
        ..Metadata::default()
    }])
}

fn extras(random: &mut Random) -> Extras {
    let labels = Labels::new([("trace_id", random.below(1000).to_string())]);
    let exemplar = Exemplar {
        labels,
        value: 0.5,
        timestamp_ms: random.pick(&[None, Some(7)]),
    };
    let histogram = NativeHistogram {
        counts: HistogramCounts::Integer {
            count: 2,
            zero_count: 2,
            positive: Vec::new(),
            negative: Vec::new(),
        },
        sum: 0.0,
        schema: 1,
        zero_threshold: 0.1,
        positive_spans: Vec::new(),
        negative_spans: Vec::new(),
        reset_hint: ResetHint::Unknown,
        custom_values: Vec::new(),
    };
    Extras {
        histogram: (random.below(3) == 0).then_some(histogram),
        exemplars: vec![exemplar; random.index(3)],
    }
}

impl Source {
    fn batch(&self, random: &mut Random, time_ms: i64) -> SampleBatch {
        let (has_own_times, has_extras) = (random.below(8) == 0, random.below(6) == 0);
        let group = |(series, numbers, ended): &(SeriesId, std::ops::Range<u32>, Vec<u32>)| {
            let point = |_| {
                let number = random.below(1 << 40) as f64;
                let value = random.pick(&[
                    0.0,
                    1.0,
                    number,
                    number / 1000.0,
                    -number / 7.0,
                    f64::INFINITY,
                    STALE_NAN,
                ]);
                (
                    time_ms
                        - if has_own_times {
                            random.pick(&[0, 17])
                        } else {
                            0
                        },
                    value,
                )
            };
            let (points, all, key) = (
                numbers.clone().map(point).collect(),
                numbers.clone(),
                self.key.to_string(),
            );
            let read = move || {
                let mut batch = SampleBatch::new(1);
                for number in all.clone() {
                    let (name, id) = (format!("m{}", number / 10), format!("{:0>70}", number % 10));
                    batch.push(
                        [("__name__", name.as_str()), ("id", &id), ("instance", &key)],
                        0,
                        0.0,
                    );
                }
                batch
            };
            let mut samples = KnownSamples::new(*series, points, Arc::new(read.clone()));
            if self.key == 1 {
                samples = samples.with_parts(Arc::new(move |visit| {
                    for series in read().iter() {
                        let mut part = SampleBatch::new(1);
                        part.push_as(series.labels, &series);
                        visit(&part);
                    }
                }));
            }
            samples.ended = ended.clone();
            for place in (0..numbers.len() as u32).filter(|_| has_extras) {
                samples
                    .extras
                    .extend((random.below(5) == 0).then(|| (place, extras(random))));
            }
            samples
        };
        // All sources share one lane.
        let mut batch = SampleBatch::of_groups(
            1,
            self.groups.iter().map(group).collect(),
            Some(self.metadata.clone()),
        );
        batch.set_source(self.key);
        batch
    }

    fn end_series(&mut self, random: &mut Random) {
        let index = random.index(self.groups.len());
        let (_, numbers, ended) = &mut self.groups[index];
        let place = random.index(numbers.len()) as u32;
        ended.extend((!ended.contains(&place)).then_some(place));
    }

    fn add_series(&mut self, count: u32) {
        let first = self.groups.last().map_or(0, |(_, numbers, _)| numbers.end);
        self.groups
            .push((SeriesId::new(), first..first + count, Vec::new()));
    }
}

/// Returns what an endpoint learns from a body.
fn content(body: &[u8], message: Message) -> Vec<String> {
    let version = if message == Message::First {
        RemoteWriteVersion::First
    } else {
        RemoteWriteVersion::Second
    };
    let written =
        read_remote_write(&decompress(body).unwrap(), version, true, &[0], usize::MAX).unwrap();
    assert_eq!(written.fault, None);
    let batch = &written.batches[0];
    let show = |one: alloy_formats::telemetry::Sample<'_>| {
        let about = batch
            .metadata()
            .iter()
            .find(|about| one.labels.get("__name__") == Some(&about.family));
        format!(
            "{} {} {:x} {:?} {about:?}",
            one.labels,
            one.timestamp_ms,
            one.value.to_bits(),
            one.extras
        )
    };
    batch.iter().map(show).collect()
}

/// Runs one random history. Returns the number of batches whose labels were not read, and of records with a base.
fn check(seed: u64) -> (usize, usize) {
    let random = &mut Random::new(seed);
    let arguments = ARGUMENTS.map(|text| endpoint(text).unwrap());
    let shaping =
        |index: usize| Shaping::new(&arguments[index].endpoints[0], &Labels::new([("z", "1")]));
    let mut sources = [0, 1, 2].map(|key| Source {
        key,
        groups: Vec::new(),
        metadata: metadata(0),
    });
    // So many series are sorted by their identifiers.
    sources
        .iter_mut()
        .for_each(|source| source.add_series(if seed.is_multiple_of(8) { 400 } else { 30 }));
    let (mut index, mut message, mut time_ms) = (
        random.index(ARGUMENTS.len()),
        Message::First,
        1_700_000_000_000,
    );
    let (mut cached, mut bases) = (
        shaping(index),
        HashMap::<u128, Vec<(Bytes, Vec<u8>)>>::new(),
    );
    let (mut unread, mut based) = (0, 0);
    for step in 0..120 {
        let (source, at) = (&mut sources[step % 3], format!("seed {seed}, step {step}"));
        time_ms += 1000;
        match random.below(50) {
            0..=9 => (0..=random.below(3)).for_each(|_| source.end_series(random)),
            10 | 11 => source.add_series(3),
            12 => source.metadata = metadata(random.below(3)),
            13 | 14 => message = random.pick(&[Message::First, Message::Second]),
            15 => {
                time_ms = random.pick(&[
                    0,
                    -5,
                    1 << 20,
                    1 << 42,
                    1_700_000_000_000,
                    1_700_000_000_000,
                ])
            }
            16 => {
                // A reload opens the log again.
                index = random.index(ARGUMENTS.len());
                (cached, bases) = (shaping(index), HashMap::new());
            }
            _ => {}
        }
        let batch = source.batch(random, time_ms);
        let mut whole = SampleBatch::with_room_of(&batch.clone());
        batch
            .clone()
            .iter()
            .for_each(|sample| whole.push_as(sample.labels, &sample));
        // The series of some sources are recognized only by their labels.
        let pieces = cached.pieces(
            &[if step % 3 == 2 { &whole } else { &batch }],
            message,
            &mut Made::default(),
        );
        unread += usize::from(step % 3 < 2 && !batch.was_read());
        let all = |pieces: &[Piece]| {
            let mut samples: Vec<_> = pieces
                .iter()
                .flat_map(|piece| content(&piece.body, message))
                .collect();
            assert_eq!(
                pieces
                    .iter()
                    .map(|piece| piece.items as usize)
                    .sum::<usize>(),
                samples.len(),
                "{at}"
            );
            samples.sort();
            (samples, pieces.iter().all(|piece| piece.lane == 1))
        };
        assert_eq!(
            all(&pieces),
            all(&shaping(index).pieces(&[&whole], message, &mut Made::default())),
            "{at}"
        );
        for (piece, series) in pieces
            .iter()
            .filter_map(|piece| Some((piece, piece.series.as_ref()?)))
        {
            // Each earlier record with this fingerprint may be the base.
            let earlier = bases.entry(series.fingerprint).or_default();
            if !earlier.is_empty() {
                let (base, reference) = &earlier[random.index(earlier.len())];
                assert_eq!(reference_of_request(base).as_ref(), Some(reference), "{at}");
                let stored = pack_difference(reference, &series.points).expect(&at);
                let body = with_points(base, &unpack_difference(reference, &stored).expect(&at))
                    .expect(&at);
                assert_eq!(
                    content(&body, message),
                    content(&piece.body, message),
                    "{at}"
                );
                based += 1;
            }
            earlier.push((
                piece.body.clone(),
                reference_samples(&series.points).expect(&at),
            ));
        }
    }
    (unread, based)
}

#[test]
fn requests_are_the_same_with_and_without_the_caches() {
    let first = std::env::var("CACHE_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let (unread, based): (Vec<_>, Vec<_>) = (first..first + 15).map(check).unzip();
    let (unread, based) = (unread.iter().sum::<usize>(), based.iter().sum::<usize>());
    assert!(
        unread > 700 && based > 1000,
        "the caches were hardly used: {unread}, {based}"
    );
}

#[test]
fn targets_with_the_same_series_share_the_memory_of_all_their_records() {
    let shaping = Shaping::new(
        &endpoint("").unwrap().endpoints[0],
        &Labels::new([("z", "1")]),
    );
    let bytes = [0, 1, 22].map(|key| {
        let mut source = Source {
            key,
            groups: Vec::new(),
            metadata: metadata(0),
        };
        source.add_series(5000);
        let pieces = shaping.pieces(
            &[&source.batch(&mut Random::new(1), 0)],
            Message::First,
            &mut Made::default(),
        );
        assert_eq!(
            pieces[..3].iter().map(|piece| piece.items).sum::<u32>(),
            1998,
            "three records fill a request"
        );
        shaping.last.similar.bytes()
    });
    assert_eq!(bytes, [bytes[0]; 3]);
}

#[test]
fn exemplars_that_come_after_their_samples_are_sent_without_a_sample() {
    let mut batch = SampleBatch::new(1);
    let exemplar = Exemplar {
        labels: Labels::new([("trace_id", "a")]),
        value: 0.5,
        timestamp_ms: Some(7),
    };
    for id in ["1", "3"] {
        batch.add_late_exemplars(
            Labels::new([("__name__", "m"), ("id", id)]),
            vec![exemplar.clone()],
        );
    }
    let versions = [
        (Message::First, RemoteWriteVersion::First),
        (Message::Second, RemoteWriteVersion::Second),
    ];
    for (arguments, expected) in ARGUMENTS.into_iter().zip([2, 2, 0, 1]) {
        let shaping = Shaping::new(
            &endpoint(arguments).unwrap().endpoints[0],
            &Labels::new([("z", "1")]),
        );
        for (message, version) in versions {
            let mut sent = Vec::new();
            for piece in shaping
                .pieces(&[&batch], message, &mut Made::default())
                .iter()
            {
                let written = read_remote_write(
                    &decompress(&piece.body).unwrap(),
                    version,
                    false,
                    &[0],
                    usize::MAX,
                );
                sent.extend_from_slice(written.unwrap().batches[0].late_exemplars());
            }
            let first = (
                Labels::new([("__name__", "m"), ("id", "1"), ("z", "1")]),
                vec![exemplar.clone()],
            );
            assert_eq!(
                (sent.len(), sent.first()),
                (expected, (expected > 0).then_some(&first)),
                "{arguments}"
            );
        }
    }
}
