//! Compares the samples with those of a model that keeps no cache and parses each page whole. Twin targets share their
//! lines, while series, their spelling, policies, rules, clocks and owners change at random. `CACHE_SEED` sets the first seed.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::time::Instant;

use flate2::read::GzEncoder;

use super::*;
use crate::shape::Shapes;
use crate::{LabelPolicy, NamePolicy, TimestampPolicy};
use alloy_config::Decode;
use alloy_formats::telemetry::Labels;
use alloy_formats::{Item, parse_text};
use alloy_relabel::{CacheLimit, Relabeler, Rules};
use alloy_testing::Random;

const HOUR_MS: i64 = 3_600_000;
const NAMES: [&str; 2] = ["up", "extra"];
const RULES: [&str; 4] = [
    "",
    "rule {\naction = \"drop\"\nsource_labels = [\"n\"]\nregex = \".*[37]\"\n}",
    "rule {\naction = \"keep\"\nsource_labels = [\"n\"]\nregex = \"1.*\"\n}",
    // Some series become equal.
    "rule {\nsource_labels = [\"n\"]\nregex = \"[25]\"\ntarget_label = \"n\"\nreplacement = \"8\"\n}",
];

/// The labels, time and value of samples, sorted.
type Samples = Vec<(Labels, i64, u64)>;

fn samples(batch: &SampleBatch) -> Samples {
    let mut all: Samples = batch
        .iter()
        .map(|one| (one.labels.to_owned(), one.timestamp_ms, one.value.to_bits()))
        .collect();
    assert_eq!(all.len(), batch.len());
    all.sort();
    all
}

fn rules(text: &str) -> Rules {
    struct Blocks(Rules);
    impl Decode for Blocks {
        fn decode(body: &mut alloy_config::Body<'_>) -> Self {
            Blocks(Rules::read(body, "rule"))
        }
    }
    alloy_testing::otlp::decode::<Blocks>(text).unwrap().0
}

/// The time of a sample that has no timestamp of its own, until it gets that of the scrape.
const NO_TIME: i64 = i64::MIN;

/// The series of the last page, each with a flag that is true if it gets a marker.
#[derive(Default)]
struct Model(BTreeMap<Labels, bool>);

impl Model {
    /// Returns the samples of a page. `None`: it is refused.
    fn read(page: &str, reading: Reading<'_>, own: &SampleBatch) -> Option<Samples> {
        let (Format::Text(format), policy) = (reading.format, reading.policy) else {
            unreachable!()
        };
        let (mut all, mut shapes) = (
            SampleBatch::default(),
            Shapes::new(reading.target, policy.labels),
        );
        let parsed = parse_text(page.as_bytes(), format, &mut |item| {
            let Item::Series(series) = item else { return };
            let own_ms = series
                .timestamp_ms
                .filter(|_| policy.timestamps == TimestampPolicy::Page);
            if own_ms.is_none_or(|own_ms| own_ms <= reading.time_ms + 600_000) {
                shapes
                    .of(series.labels)
                    .ok()
                    .unwrap()
                    .push(&series, &mut all);
                all.push_value(own_ms.unwrap_or(NO_TIME), series.value);
            }
        });
        parsed.ok()?;
        if let Some(relabeler) = reading.rules.relabeler() {
            all = relabeler.relabel(&all, Instant::now());
        }
        let (mut seen, mut kept): (HashSet<_>, Samples) =
            (own.iter().map(|one| one.labels).collect(), Vec::new());
        for Sample {
            labels,
            timestamp_ms,
            value,
            ..
        } in all.iter()
        {
            let is_new_time = || {
                !kept
                    .iter()
                    .any(|other| other.0.as_ref() == labels && other.1 == timestamp_ms)
            };
            let has_other_time = ![NO_TIME, reading.time_ms].contains(&timestamp_ms);
            if seen.insert(labels) || has_other_time && is_new_time() {
                kept.push((labels.to_owned(), timestamp_ms, value.to_bits()));
            }
        }
        (policy.sample_limit == 0 || kept.len() <= policy.sample_limit).then_some(kept)
    }

    /// Returns the samples of a scrape, and the number of added series.
    fn follow(&mut self, page: Option<&str>, reading: Reading<'_>) -> (Samples, usize) {
        let mut own = SampleBatch::default();
        reading
            .own
            .iter()
            .for_each(|name| reading.target.push_own(&mut own, name, NO_TIME, 1.0));
        let mut all = page
            .and_then(|page| Model::read(page, reading, &own))
            .unwrap_or_default();
        all.extend(samples(&own));
        let mut now = BTreeMap::new();
        for (labels, time_ms, _) in &mut all {
            *now.entry(labels.clone()).or_default() |=
                reading.policy.tracks_timestamps || *time_ms == NO_TIME;
            if *time_ms == NO_TIME {
                *time_ms = reading.time_ms;
            }
        }
        let is_own = |labels: &Labels| own.iter().any(|own| own.labels == labels.as_ref());
        let added = now
            .keys()
            .filter(|labels| !self.0.contains_key(labels) && !is_own(labels))
            .count();
        let ended = self
            .0
            .iter()
            .filter(|(labels, gets_marker)| **gets_marker && now.get(labels) != Some(&true));
        all.extend(ended.map(|(labels, _)| (labels.clone(), reading.time_ms, STALE_NAN.to_bits())));
        all.sort();
        self.0 = now;
        (all, added)
    }
}

/// A target, with the agent's series and the model's.
struct Twin {
    series: KnownSeries,
    model: Model,
    labels: TargetLabels,
    policy: Policy,
    rules: SeriesRules,
    own: &'static [&'static str],
    format: TextFormat,
    /// The numbers of the series on its page, each with a spelling. A number may occur twice.
    lines: Vec<(u64, u64)>,
    /// The time by which its clock is ahead.
    ahead_ms: i64,
}

impl Twin {
    fn new(instance: usize) -> Self {
        let (series, model, rules) = Default::default();
        Twin {
            series,
            model,
            labels: TargetLabels::new(
                [("job", "j".to_owned()), ("instance", instance.to_string())]
                    .map(|(n, v)| (n.to_owned(), v)),
            ),
            policy: Policy {
                names: NamePolicy::Utf8,
                ..Policy::default()
            },
            rules,
            own: &NAMES[..1],
            format: TextFormat::Prometheus,
            lines: (0..20).map(|number| (number, 0)).collect(),
            ahead_ms: -5000,
        }
    }

    fn page(&self, random: &mut Random, time_ms: i64) -> String {
        let mut page = String::new();
        for (number, spelling) in &self.lines {
            let series = match (number % 20, spelling) {
                (0, 1) => "up".to_owned(),
                (1, _) => format!("plain_{number}"),
                (4, _) => format!("m{{job=\"page\",empty=\"\",n=\"{number}\"}}"),
                (6, _) => format!("{{\"a.b\",\"c d\"=\"}} \\\" \\n \\\\ \\x\",n=\"{number}\"}}"),
                (9, 0) => format!("# TYPE h histogram\nh_bucket{{n=\"{number}\",le=\"1\"}}"),
                (9, _) => format!("# TYPE h gauge\nh_bucket{{n=\"{number}\",le=\"1\"}}"),
                (_, 1) => format!("m{{n=\"{number}\",}}"),
                _ => format!("m{{n=\"{number}\"}}"),
            };
            let own_ms = time_ms + self.ahead_ms + 1000 * (*spelling as i64 % 2);
            let time = match (number % 4 == 0) != (*spelling == 2) {
                true if self.format == TextFormat::OpenMetrics => format!(" {}", own_ms / 1000),
                true => format!(" {own_ms}"),
                false => String::new(),
            };
            page += &format!("{series} {}{time}\n", random.below(1000));
        }
        page + "# EOF\n"
            + if random.below(50) == 0 {
                "not valid\n"
            } else {
                ""
            }
    }

    fn reading(&self, time_ms: i64) -> Reading<'_> {
        let (format, policy, own) = (Format::Text(self.format), self.policy, self.own);
        Reading {
            target: &self.labels,
            format,
            policy,
            rules: &self.rules,
            own,
            lane: 1,
            time_ms,
        }
    }

    fn change(&mut self, random: &mut Random, time_ms: i64) {
        let (at, mut series) = (
            random.index(self.lines.len() + 1),
            std::mem::take(&mut self.series),
        );
        match random.below(40) {
            0..=5 if at < self.lines.len() => drop(self.lines.remove(at)),
            6..=10 => self.lines.insert(at, (20 + random.below(1000), 0)),
            11 | 12 => self.lines.insert(at, (random.below(20), random.below(3))),
            13 if at < self.lines.len() => self.lines[at].1 = random.below(3),
            14 => self.lines.rotate_left(at),
            15 => self.ahead_ms = random.pick(&[-5000, 0, HOUR_MS, -HOUR_MS]),
            16 => self.format = random.pick(&[TextFormat::Prometheus, TextFormat::OpenMetrics]),
            17 => {
                series.retire(self.reading(time_ms));
                self.rules = SeriesRules::new(rules(random.pick(&RULES)));
                self.own = &NAMES[..1 + random.index(2)];
                self.policy.labels = random.pick(&[LabelPolicy::Target, LabelPolicy::Page]);
                self.policy.timestamps = random.pick(&[
                    TimestampPolicy::Slot,
                    TimestampPolicy::Page,
                    TimestampPolicy::Page,
                ]);
                self.policy.tracks_timestamps = random.below(2) == 0;
                self.policy.sample_limit = random.pick(&[0, 0, 0, 21]);
            }
            _ => {}
        }
        self.series = series;
    }

    /// Returns the batch of a scrape, after comparing it with the model's samples.
    fn scrape(&mut self, page: Option<&str>, time_ms: i64, at: &str) -> SampleBatch {
        let (mut series, mut model) = (
            std::mem::take(&mut self.series),
            std::mem::take(&mut self.model),
        );
        let reading = self.reading(time_ms);
        let found = page.and_then(|page| {
            let mut packed = Vec::new();
            GzEncoder::new(page.as_bytes(), flate2::Compression::fast())
                .read_to_end(&mut packed)
                .unwrap();
            // Most of the compressed pages are read in parts.
            let mut body = if page.len() % 2 == 0 {
                Body::gzip(&packed, usize::MAX)
            } else {
                Body::plain(page.as_bytes())
            };
            series.read(&mut body, reading, &mut Counts::default()).ok()
        });
        let followed = series.follow(found, reading);
        let added = followed.added;
        let batch = followed.into_batch(&[1.0; 2], reading);
        assert_eq!(
            (samples(&batch.clone()), added),
            model.follow(page, reading),
            "{at}: {page:?}"
        );
        (self.series, self.model) = (series, model);
        batch
    }
}

/// Checks that the labels of a group are the same in whichever way they are read.
fn check_parts(group: &KnownSamples, at: &str) {
    let texts =
        |batch: &SampleBatch| Vec::from_iter(batch.iter().map(|series| series.labels.to_string()));
    let (whole, mut in_parts) = (texts(&group.read()()), Vec::new());
    assert_eq!(texts(group.labels().expect(at)), whole, "{at}");
    if let Some(parts) = group.parts() {
        parts(&mut |part| in_parts.extend(texts(part)));
        assert_eq!(in_parts, whole, "{at}");
    }
}

/// Runs one random history. Returns the number of samples, and of those in groups that an earlier batch had.
fn check(seed: u64) -> (usize, usize) {
    let (random, mut twins) = (&mut Random::new(seed), [0, 1, 2].map(Twin::new));
    let relabeler = |text| {
        Arc::new(Relabeler::new(
            rules(text),
            Labels::new([("added", "1")]),
            CacheLimit::Entries(10),
        ))
    };
    let text = random.pick(&RULES);
    let (cached, plain) = (relabeler(text), relabeler(text));
    let (mut time_ms, mut groups, mut counts) = (1000 * HOUR_MS, HashSet::new(), (0, 0));
    for step in 0..240 {
        let (twin, at) = (&mut twins[step % 3], format!("seed {seed}, step {step}"));
        time_ms += if random.below(60) == 0 {
            random.pick(&[-HOUR_MS, HOUR_MS])
        } else {
            1000
        };
        twin.change(random, time_ms);
        let page = (random.below(40) > 0).then(|| twin.page(random, time_ms));
        let mut batch = twin.scrape(page.as_deref(), time_ms, &at);
        batch.set_source(step as u64 % 3);
        let relabeled = cached.relabel_known(&batch, Instant::now());
        assert_eq!(
            samples(&relabeled),
            samples(&plain.relabel(&batch, Instant::now())),
            "{at}"
        );
        for batch in [&relabeled, &batch] {
            batch
                .groups()
                .unwrap()
                .iter()
                .for_each(|group| check_parts(group, &at));
        }
        let again = batch
            .groups()
            .unwrap()
            .iter()
            .filter(|group| !groups.insert(group.series))
            .map(KnownSamples::len)
            .sum::<usize>();
        counts = (counts.0 + batch.len(), counts.1 + again);
        if random.below(50) == 0 {
            twin.series = twin
                .series
                .hand_over(usize::MAX)
                .map_or_else(KnownSeries::default, |handed| KnownSeries::inherit(&handed));
            // The next owner writes the same series of its own.
            let page = twin.page(random, time_ms + 1000);
            twin.scrape(Some(&page), time_ms + 1000, &at);
        }
    }
    for mut twin in twins {
        let (mut series, mut model) = (
            std::mem::take(&mut twin.series),
            std::mem::take(&mut twin.model),
        );
        let reading = twin.reading(time_ms);
        assert_eq!(
            samples(&series.end_all(reading)),
            model
                .follow(
                    None,
                    Reading {
                        own: &[],
                        ..reading
                    }
                )
                .0,
            "seed {seed}"
        );
    }
    counts
}

#[test]
fn samples_are_the_same_with_and_without_the_caches() {
    let first = std::env::var("CACHE_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let (all, again): (Vec<_>, Vec<_>) = (first..first + 25).map(check).unzip();
    let (all, again) = (all.iter().sum::<usize>(), again.iter().sum::<usize>());
    assert!(
        2 * again > all,
        "only {again} of {all} samples came from the caches"
    );
}
