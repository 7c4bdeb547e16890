//! Tests of the series that come, stay and end from page to page.

mod kept;
mod model;

use std::collections::HashSet;

use super::*;
use crate::page::PageError;
use crate::policy::Policy;
use crate::{SeriesRules, TargetLabels};
use alloy_formats::telemetry::Sample;
use alloy_formats::{Format, TextFormat};

impl Reading<'_> {
    /// Returns the samples of a target's first page.
    pub(crate) fn batch(self, page: &[u8]) -> Result<SampleBatch, PageError> {
        self.batch_and_counts(page, &mut Counts::default())
    }

    pub(crate) fn batch_and_counts(
        self,
        page: &[u8],
        counts: &mut Counts,
    ) -> Result<SampleBatch, PageError> {
        let mut series = KnownSeries::default();
        let found = series
            .read(&mut Body::plain(page), self, counts)
            .map_err(|error| error.downcast::<PageError>().unwrap())?;
        Ok(series.follow(Some(found), self).into_batch(&[], self))
    }
}

/// A target without labels, for which the agent writes `up`.
struct Target {
    series: KnownSeries,
    policy: Policy,
    format: TextFormat,
    /// The numbers of added series and of repeated samples on the last page.
    changes: (usize, usize),
    batch: SampleBatch,
}

impl Target {
    fn new() -> Self {
        let (series, policy, batch) = Default::default();
        Target {
            series,
            policy,
            format: TextFormat::Prometheus,
            changes: (0, 0),
            batch,
        }
    }

    fn next_owner(&self) -> Self {
        Target {
            series: KnownSeries::inherit(&self.series.hand_over(1000).unwrap()),
            ..Target::new()
        }
    }

    fn reading<'a>(&self, target: &'a TargetLabels, rules: &'a SeriesRules) -> Reading<'a> {
        Reading {
            target,
            format: Format::Text(self.format),
            policy: self.policy,
            rules,
            own: &["up"],
            lane: 0,
            time_ms: 10,
        }
    }

    fn add_series_of(&mut self, other: &Target) {
        let (target, rules) = (TargetLabels::new([]), SeriesRules::default());
        let copy = other.series.whole_copy().unwrap();
        self.series.add(&copy, self.reading(&target, &rules));
    }

    fn follow(&mut self, page: Option<&str>) {
        let (target, rules) = (TargetLabels::new([]), SeriesRules::default());
        let (reading, mut counts) = (self.reading(&target, &rules), Counts::default());
        let found = page.map(|page| {
            self.series
                .read(&mut Body::plain(page.as_bytes()), reading, &mut counts)
                .unwrap()
        });
        let followed = self.series.follow(found, reading);
        self.changes = (followed.added, counts.repeated);
        self.batch = followed.into_batch(&[-1.0], reading);
    }

    /// Returns the page's samples as `name value`, sorted; a marker is written as `name gone`.
    fn scrape<'p>(&mut self, page: impl Into<Option<&'p str>>) -> String {
        self.follow(page.into());
        let show = |sample: Sample<'_>| {
            let is_marker = sample.value.to_bits() == STALE_NAN.to_bits();
            assert!(!is_marker || sample.timestamp_ms == 10);
            let value = if is_marker {
                "gone".to_owned()
            } else {
                sample.value.to_string()
            };
            format!("{} {value}", sample.labels.get("__name__").unwrap())
        };
        let mut all: Vec<String> = self.batch.iter().map(show).collect();
        all.sort();
        assert_eq!(all.pop().unwrap(), "up -1");
        all.join(", ")
    }

    fn check<'p>(
        &mut self,
        page: impl Into<Option<&'p str>> + Copy,
        expected: &str,
        changes: (usize, usize),
    ) {
        assert_eq!(
            (self.scrape(page).as_str(), self.changes),
            (expected, changes),
            "{:?}",
            page.into()
        );
    }
}

#[test]
fn a_series_that_is_gone_gets_one_marker() {
    let mut target = Target::new();
    target.check("a 1\nb{x=\"1\"} 1\n", "a 1, b 1", (2, 0));
    target.check("b{x=\"1\"} 2\nc 1\n", "a gone, b 2, c 1", (1, 0));
    target.check("b{x=\"1\"} 3\nc 1\n", "b 3, c 1", (0, 0));
    target.check("b{x=\"1\",} 3\nc 1\n", "b 3, c 1", (0, 0));
    target.check("b{x=\"1\"} 3\nc 1 7\n", "b 3, c 1, c gone", (0, 0));
    target.check("b{x=\"1\"} 3\n", "b 3", (0, 0));
    target.check(None, "b gone", (0, 0));
    target.check(None, "", (0, 0));
    target.check("a 2\n", "a 2", (1, 0));
    assert_eq!(
        target.batch.groups().unwrap().len(),
        1,
        "the agent's own series join those of the page"
    );
}

#[test]
fn a_series_that_stands_twice_on_a_page_counts_once() {
    let (mut target, twice) = (Target::new(), "a 1\nb 2\na 3\na 4 77\na 5 77\n");
    target.check(twice, "a 1, a 4, b 2", (2, 2));
    target.check(twice, "a 1, a 4, b 2", (0, 2));
    target.check("b 2\n", "a gone, b 2", (0, 0));
    target.check(twice, "a 1, a 4, b 2", (1, 2));
    target.next_owner().check(twice, "a 1, a 4, b 2", (0, 2));
    target.check("b{} 1\nb 2\n", "a gone, b 1", (0, 1));
    target.check("b 2\nb{} 1\n", "b 2", (0, 1));
}

#[test]
fn a_page_has_no_say_in_what_the_agent_writes_itself() {
    let mut target = Target::new();
    target.check("up 7\na 1\n", "a 1", (1, 1));
    target.check("up 7\na 1\n", "a 1", (0, 1));
    target.check("a 1\n", "a 1", (0, 0));
}

#[test]
fn a_new_series_is_counted_whatever_its_time() {
    let mut target = Target::new();
    target.check("a 1 7\n", "a 1", (1, 0));
    target.check("a 1 8\nb 1 8\n", "a 1, b 1", (1, 0));
    target.check("a 1\nb 1 9\n", "a 1, b 1", (0, 0));
}

#[test]
fn a_timestamp_that_is_that_of_the_scrape_by_chance_causes_no_marker() {
    let mut target = Target::new();
    // The scrapes have the time 10.
    for page in ["a 1 10\n", "a 1 11\n", "a 1 10\n"] {
        assert_eq!(target.scrape(page), "a 1");
    }
    assert_eq!(target.scrape(None), "");
}

#[test]
fn a_series_with_a_time_of_its_own_gets_a_marker_if_that_is_wanted() {
    for (tracks_timestamps, expected) in [(false, ""), (true, "a gone")] {
        let mut target = Target {
            policy: Policy {
                tracks_timestamps,
                ..Policy::default()
            },
            ..Target::new()
        };
        target.scrape("a 1 7\n");
        assert_eq!(target.scrape(None), expected);
    }
}

#[test]
fn added_series_end_once_beside_the_own_ones_unless_the_next_page_has_them() {
    let mut replaced = Target::new();
    replaced.scrape("both 1\nold 1\nstays 1\ntimed 1 77\n");
    let with_added = || {
        let mut target = Target::new();
        target.scrape("both 2\nown 2\nstays 2\n");
        target.add_series_of(&replaced);
        target
    };
    for mut target in [with_added(), with_added().next_owner()] {
        let expected = "both gone, old gone, own gone, stays 3";
        target.check("stays 3\n", expected, (0, 0));
        target.check("stays 4\n", "stays 4", (0, 0));
    }
}

#[test]
fn the_next_owner_ends_what_was_on_the_last_page_of_the_one_before_and_nothing_else() {
    let mut first = Target::new();
    first.scrape("a 1\nb{x=\"1\"} 1\nc 1 77\ne 1\n");
    first.scrape("a 1\nb{x=\"1\"} 1\nc 1 77\n");
    let page = "b{x=\"1\"} 2\nd 1\n";
    first.next_owner().check(page, "a gone, b 2, d 1", (1, 0));
    first
        .next_owner()
        .next_owner()
        .check(page, "a gone, b 2, d 1", (1, 0));
    // Earlier versions send the page as it was scraped.
    let scraped = [
        &[1, 1],
        alloy_formats::compress(b"a 5\nb{x=\"1\"} 1\n# EOF\n").as_slice(),
    ]
    .concat();
    Target {
        series: KnownSeries::inherit(&scraped),
        ..Target::new()
    }
    .check(page, "a gone, b 2, d 1", (1, 0));
    for broken in [&scraped[..1], &[], &[9, 0, 1], &[0, 9, 1], &[0, 0, 1]] {
        Target {
            series: KnownSeries::inherit(broken),
            ..Target::new()
        }
        .check(page, "b 2, d 1", (2, 0));
    }
}

#[test]
fn a_long_page_is_handed_over_in_the_shorter_form() {
    let mut target = Target::new();
    target.scrape(
        &*(0..500)
            .map(|number| format!("metric_{number} 0\n"))
            .collect::<String>(),
    );
    let long = target.series.hand_over(1 << 20).unwrap();
    let short = target.series.hand_over(long.len() - 2).unwrap();
    assert!(short.len() < long.len() - 2);
    let unpack = |page: &mut Body<'_>, format| {
        let mut bytes = Vec::new();
        page.read(&mut |part| Ok(std::io::Write::write(&mut bytes, part.bytes)?))
            .ok()
            .map(|()| (bytes, format))
    };
    assert_eq!(
        handed_page::unpack(&short, unpack).unwrap(),
        handed_page::unpack(&long, unpack).unwrap()
    );
    assert_eq!(target.series.hand_over(100), None);
    // The limit also holds for a target that moves on before its next scrape.
    let inherited = KnownSeries::inherit(&long);
    assert_eq!(inherited.hand_over(100), None);
    assert_eq!(inherited.hand_over(1 << 20), Some(long));
}

#[test]
fn targets_with_the_same_lines_share_them() {
    let lines = |page: &str| {
        let mut target = Target::new();
        target.scrape(page);
        target.series.groups[0].lines.clone()
    };
    let first = lines("shared{a=\"1\"} 1\n");
    assert!(Arc::ptr_eq(
        &first,
        &lines("# Any comment.\nshared{a=\"1\"} 25\n")
    ));
    assert!(!Arc::ptr_eq(&first, &lines("shared{a=\"2\"} 1\n")));
    assert!(!Arc::ptr_eq(&first, &lines("shared{a=\"1\"} 1 5\n")));
}

#[test]
fn only_new_series_and_those_of_wasteful_groups_join_new_groups() {
    const SERIES: usize = 3000;
    let (mut target, random) = (Target::new(), &mut alloy_testing::Random::new(1));
    let (mut versions, mut known, mut regrouped) = ([0; SERIES], HashSet::new(), 0);
    for turn in 0..140 {
        let changes = if turn < 100 { SERIES / 100 } else { 0 };
        (0..changes).for_each(|_| versions[random.index(SERIES)] = turn);
        let line = |(number, version)| format!("m{{n=\"{number}\",v=\"{version}\"}} 1\n");
        target.follow(Some(
            &versions.iter().enumerate().map(line).collect::<String>(),
        ));
        let groups = target.batch.groups().unwrap();
        regrouped += groups
            .iter()
            .filter(|group| known.insert(group.series))
            .map(KnownSamples::len)
            .sum::<usize>();
        assert!(
            groups.len() <= SMALL_GROUPS_MAX + 12 && !target.batch.was_read(),
            "{} groups",
            groups.len()
        );
    }
    assert!(
        regrouped < 6 * SERIES,
        "{regrouped} series for the first page and 3,000 changes"
    );
    let small = target
        .series
        .groups
        .iter()
        .filter(|group| group.len() - group.ended.len() < SMALL_LINES);
    assert!(
        small.count() <= 1,
        "small groups are joined when nothing changes"
    );
}

#[test]
fn an_exemplar_is_passed_on_once() {
    let mut target = Target {
        format: TextFormat::OpenMetrics,
        ..Target::new()
    };
    let mut is_passed = |exemplar: Option<&str>| {
        target.follow(
            exemplar
                .map(|exemplar| format!("a 1{exemplar}\n# EOF\n"))
                .as_deref(),
        );
        target.batch.iter().any(|sample| {
            sample
                .extras
                .is_some_and(|extras| extras.exemplars.len() == 1)
        })
    };
    for (exemplar, expected) in [
        (Some(" # {id=\"1\"} 1 5"), true),
        (Some(" # {id=\"1\"} 1 5"), false),
        (None, false),
        (Some(" # {id=\"1\"} 1 5"), false),
        (Some(" # {id=\"2\"} 1 5"), true),
        (Some(" # {id=\"3\"} 1 4"), false),
        (Some(" # {id=\"4\"} 1 6"), true),
        (Some(" # {id=\"4\"} 1"), true),
        (Some(" # {id=\"4\"} 1"), false),
        (Some(" # {id=\"4\"} 2"), true),
    ] {
        assert_eq!(is_passed(exemplar), expected, "{exemplar:?}");
    }
}

#[test]
fn series_in_protobuf_are_recognized_one_by_one() {
    let seeds = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../../fuzz/seeds/exposition_protobuf"
    );
    let mut families: Vec<_> = std::fs::read_dir(seeds)
        .unwrap()
        .map(|file| std::fs::read(file.unwrap().path()).unwrap())
        .collect();
    families.sort();
    let (target, rules, mut series) = (
        &TargetLabels::new([]),
        &SeriesRules::default(),
        KnownSeries::default(),
    );
    let policy = Policy {
        histograms: alloy_formats::Histograms::Both,
        ..Policy::default()
    };
    let reading = Reading {
        target,
        format: Format::Protobuf,
        policy,
        rules,
        own: &[],
        lane: 0,
        time_ms: i64::MAX,
    };
    let samples = |batch: &SampleBatch| {
        let values = batch
            .iter()
            .filter(|one| one.value.to_bits() != STALE_NAN.to_bits());
        let mut all: Vec<_> = values
            .map(|one| format!("{} {} {:?}", one.labels, one.value, one.histogram()))
            .collect();
        all.sort();
        all
    };
    let mut recognized = 0;
    // Each page keeps the families of one file, and gets those of another.
    for page in families.windows(2).map(<[_]>::concat) {
        let Ok(expected) = reading.batch(&page) else {
            continue;
        };
        let found = series
            .read(&mut Body::plain(&page), reading, &mut Counts::default())
            .unwrap();
        recognized += found.samples - found.new.lines.len();
        assert_eq!(
            samples(&series.follow(Some(found), reading).into_batch(&[], reading)),
            samples(&expected)
        );
    }
    assert!(recognized > 3, "{recognized}");
}
