//! Compares each page with the page before: series that have ended get a staleness marker, and
//! series that occur twice on a page are found.
//!
//! Between two scrapes a target needs memory for its last page in compressed form, 4 to 90 bytes for each series. The labels
//! of a series that has ended are read from that page again, which happens rarely. A hash of each series is kept, too, as
//! long as pages are read whole.

use std::collections::HashSet;
use std::sync::Arc;

use super::fetch::Packed;
use super::page::Reading;
use super::repeats::without_repeats;
use alloy_formats::telemetry::{STALE_NAN, Sample, SampleBatch};
use alloy_formats::{Format, TextFormat};

/// The series of the last page.
#[derive(Default)]
pub(super) struct Staleness {
    /// All series in the order of the page, because the next page mostly has the same series in the
    /// same order. `None`: they have to be read from the page again.
    series: Option<Vec<Seen>>,
    /// True if some series occur twice, or have the names of series that the agent itself writes.
    has_repeats: bool,
    page: Option<Arc<LastPage>>,
    /// The time of the page's slot, unless the page was handed over.
    time_ms: Option<i64>,
    /// True if the last two pages had the same series, and each of them once.
    is_same: bool,
    /// True if the page was handed over by the previous owner. It is not known then whether series occur twice.
    is_inherited: bool,
}

/// A page that was read.
pub(super) struct LastPage {
    pub(super) packed: Packed,
    pub(super) format: Format,
}

impl LastPage {
    /// Reads the page again.
    pub(super) fn read(&self, reading: Reading<'_>) -> Option<SampleBatch> {
        let reading = Reading { format: self.format, ..reading };
        self.packed.with_page(|page| reading.read(page)).ok()?.ok()
    }
}

/// A series: the upper bits contain its fingerprint, and the lowest bit is set if the series gets a
/// marker when it ends. As in Prometheus, series with their own timestamps get no marker, unless
/// this is configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Seen(u64);

impl Seen {
    fn new(fingerprint: u64, gets_marker: bool) -> Self {
        Seen(fingerprint & !1 | u64::from(gets_marker))
    }

    /// The identity of the series, which all its samples have in common.
    fn id(self) -> u64 {
        self.0 & !1
    }

    fn gets_marker(self) -> bool {
        self.0 & 1 == 1
    }
}

/// The differences from the page before.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    /// Number of series that the page before did not have.
    pub(super) added: usize,
    /// Number of samples that were removed because their series already had one.
    pub(super) repeated: usize,
}

impl Staleness {
    /// Removes samples that repeat a series from `batch`, adds a staleness marker for each series
    /// that was only on the page before, and remembers the new page.
    ///
    /// `page` is the page that the batch was read from, or `None` after a scrape without a page.
    /// `read_before` are the parameters with which the page before was read: other settings may
    /// give its series other names. `own` returns the fingerprints of the series that the agent
    /// itself writes for each scrape: a page cannot change these.
    pub(super) fn follow(
        &mut self,
        batch: &mut SampleBatch,
        page: Option<(Packed, Format)>,
        reading: Reading<'_>,
        read_before: Reading<'_>,
        own: impl Fn() -> Vec<u64>,
    ) -> Changes {
        // The time decides which samples the page had, and the clock may have been set since.
        let read_before = Reading { time_ms: self.time_ms.unwrap_or(read_before.time_ms), ..read_before };
        let before = self.series.take().unwrap_or_else(|| series(&self.last(read_before), read_before));
        let series = series(batch, reading);
        let (mut has_repeats, mut added, mut gone) = (self.has_repeats, 0, HashSet::new());
        let is_same = !self.is_inherited && series == before;
        if !is_same {
            let (before, now) = (sorted(&before), sorted(&series));
            let is_own: HashSet<u64> = own().into_iter().map(|own| Seen::new(own, false).id()).collect();
            has_repeats = now.len() < series.len() || is_own.iter().any(|own| find(&now, *own).is_some());
            added = now.iter().filter(|seen| find(&before, seen.id()).is_none()).count();
            let goes_on = |seen: &Seen| find(&now, seen.id()).is_some_and(Seen::gets_marker);
            let ended = before.iter().filter(|seen| seen.gets_marker() && !goes_on(seen));
            gone = ended.map(|seen| seen.id()).filter(|id| !is_own.contains(id)).collect();
        }
        let mut repeated = 0;
        if has_repeats {
            let kept = without_repeats(batch, reading.time_ms, &own());
            repeated = batch.len() - kept.len();
            *batch = kept;
        }
        if !gone.is_empty() {
            for sample in self.last(read_before).iter() {
                if gone.remove(&Seen::new(sample.labels.fingerprint(), false).id()) {
                    let marker =
                        Sample { timestamp_ms: reading.time_ms, value: STALE_NAN, extras: None, ..sample };
                    batch.push_as(sample.labels, &marker);
                }
            }
        }
        let page = page.map(|(packed, format)| Arc::new(LastPage { packed, format }));
        let is_same = is_same && !has_repeats && page.is_some();
        let time_ms = Some(reading.time_ms);
        *self = Staleness { series: Some(series), has_repeats, page, time_ms, is_same, is_inherited: false };
        Changes { added, repeated }
    }

    /// Returns the last page if it has the series of the page before, each of them once.
    pub(super) fn same_page(&self) -> Option<&Arc<LastPage>> {
        self.page.as_ref().filter(|_| self.is_same)
    }

    /// Replaces the last page by the same page in another form. The next pages are expected to have its series, so only the page
    /// is kept.
    pub(super) fn keep(&mut self, page: Arc<LastPage>) {
        (self.page, self.series) = (Some(page), None);
    }

    /// The data that the next owner needs to find the series that have ended: the last page in
    /// compressed form. `None` if it has `bytes_max` bytes or more.
    pub(super) fn hand_over(&self, bytes_max: usize) -> Option<Vec<u8>> {
        let LastPage { packed, format } = &**self.page.as_ref()?;
        let again;
        let packed = if let Packed::Series { .. } = packed {
            again = packed.with_page(|page| Packed::for_members(page, bytes_max)).ok()?;
            &again
        } else {
            packed
        };
        let (packing, bytes) = match packed {
            Packed::Gzip(bytes) => (GZIP, bytes),
            Packed::Snappy(bytes) => (SNAPPY, bytes),
            Packed::Series { .. } => return None,
        };
        let code = FORMATS.iter().position(|known| known == format)?;
        (bytes.len() < bytes_max).then(|| [&[packing, code as u8], bytes.as_slice()].concat())
    }

    /// Restores the state from the previous owner's data. If the data cannot be read, the state is
    /// empty, and the old series end without markers.
    pub(super) fn inherit(handed: &[u8]) -> Self {
        let [packing, code, bytes @ ..] = handed else { return Staleness::default() };
        let packed = match *packing {
            GZIP => Packed::Gzip(bytes.to_vec()),
            SNAPPY => Packed::Snappy(bytes.to_vec()),
            _ => return Staleness::default(),
        };
        let page =
            FORMATS.get(usize::from(*code)).map(|format| Arc::new(LastPage { packed, format: *format }));
        Staleness { is_inherited: page.is_some(), page, ..Staleness::default() }
    }

    /// Reads the last page again.
    fn last(&self, reading: Reading<'_>) -> SampleBatch {
        let page = self.page.as_ref().and_then(|page| page.read(reading));
        // A page that was read once can be read again, so the default is only used for the first
        // scrape.
        page.unwrap_or_default()
    }
}

/// The format codes in the handover data. IMPORTANT: members with different versions read each
/// other's data.
const FORMATS: [Format; 3] =
    [Format::Text(TextFormat::Prometheus), Format::Text(TextFormat::OpenMetrics), Format::Protobuf];
const GZIP: u8 = 0;
const SNAPPY: u8 = 1;

/// The series of a batch, in the order of the batch.
fn series(batch: &SampleBatch, reading: Reading<'_>) -> Vec<Seen> {
    let all = reading.policy.tracks_timestamps;
    let seen = batch
        .iter()
        .map(|sample| Seen::new(sample.labels.fingerprint(), all || sample.timestamp_ms == reading.time_ms));
    seen.collect()
}

/// Sorts the series and removes duplicates, for a binary search. A series with several samples gets
/// a marker if one of the samples does.
fn sorted(series: &[Seen]) -> Vec<Seen> {
    let mut sorted = series.to_vec();
    sorted.sort_unstable();
    sorted.dedup_by(|later, first| {
        let is_same = later.id() == first.id();
        first.0 |= if is_same { later.0 } else { 0 };
        is_same
    });
    sorted
}

fn find(sorted: &[Seen], id: u64) -> Option<Seen> {
    sorted.binary_search_by_key(&id, |seen| seen.id()).ok().map(|index| sorted[index])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TargetLabels;
    use crate::policy::Policy;
    use crate::series_rules::SeriesRules;
    use alloy_formats::TextFormat;

    #[test]
    fn a_series_that_is_gone_gets_one_marker() {
        let target = TargetLabels::new([("job".to_owned(), "j".to_owned())]);
        let reading = Reading {
            target: &target,
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy::default(),
            rules: &SeriesRules::default(),
            lane: 0,
            time_ms: 10,
        };
        let mut staleness = Staleness::default();
        let mut follow = |text: Option<&str>| {
            let mut batch =
                text.map_or_else(SampleBatch::default, |text| reading.read(text.as_bytes()).unwrap());
            let page =
                text.map(|text| (Packed::plain(text.as_bytes()), Format::Text(TextFormat::Prometheus)));
            let added = staleness.follow(&mut batch, page, reading, reading, Vec::new).added;
            let stale = batch.iter().filter(|sample| sample.value.to_bits() == STALE_NAN.to_bits());
            (added, stale.map(|sample| sample.labels.get("__name__").unwrap().to_owned()).collect::<Vec<_>>())
        };
        let none: Vec<String> = Vec::new();
        assert_eq!(follow(Some("a 1\nb{x=\"1\"} 1\n")), (2, none.clone()));
        assert_eq!(follow(Some("b{x=\"1\"} 2\nc 1\n")), (1, vec!["a".to_owned()]));
        assert_eq!(follow(Some("b{x=\"1\"} 3\nc 1\n")), (0, none.clone()), "one marker is enough");
        assert_eq!(
            follow(Some("b{x=\"1\"} 3\nc 1 77\n")),
            (0, vec!["c".to_owned()]),
            "c has a time of its own now"
        );
        assert_eq!(follow(Some("b{x=\"1\"} 3\n")), (0, none.clone()), "and is left alone");
        assert_eq!(follow(None), (0, vec!["b".to_owned()]), "a failed scrape ends all series");
        assert_eq!(follow(None), (0, none));
    }

    /// Reads consecutive pages, and returns the samples that are kept as `name value`; a marker is
    /// written as `name gone`. The agent writes `up` itself.
    fn follow_all(staleness: &mut Staleness, pages: &[&str]) -> Vec<(Vec<String>, Changes)> {
        let (target, rules) = (TargetLabels::new([]), SeriesRules::default());
        let (format, policy) = (Format::Text(TextFormat::Prometheus), Policy::default());
        let reading = Reading { target: &target, format, policy, rules: &rules, lane: 0, time_ms: 10 };
        let own = || vec![alloy_formats::telemetry::Labels::new([("__name__", "up")]).as_ref().fingerprint()];
        let follow = |text: &&str| {
            let mut batch = reading.read(text.as_bytes()).unwrap();
            let page = Some((Packed::plain(text.as_bytes()), format));
            let changes = staleness.follow(&mut batch, page, reading, reading, own);
            let show = |sample: Sample<'_>| {
                let is_marker = sample.value.to_bits() == STALE_NAN.to_bits();
                let value = if is_marker { "gone".to_owned() } else { sample.value.to_string() };
                format!("{} {value}", sample.labels.get("__name__").unwrap())
            };
            (batch.iter().map(show).collect(), changes)
        };
        pages.iter().map(follow).collect()
    }

    #[test]
    fn a_series_that_stands_twice_on_a_page_counts_once() {
        let twice = "a 1\nb 2\na 3\na 4 77\na 5 77\n";
        let seen = follow_all(&mut Staleness::default(), &[twice, twice, "b 2\n", twice, "b 2\n"]);
        let first = ["a 1", "b 2", "a 4"].map(str::to_owned).to_vec();
        let gone = ["b 2", "a gone"].map(str::to_owned).to_vec();
        assert_eq!(seen[0], (first.clone(), Changes { added: 2, repeated: 2 }));
        assert_eq!(seen[1], (first.clone(), Changes { added: 0, repeated: 2 }), "the same page again");
        assert_eq!(seen[2], (gone.clone(), Changes { added: 0, repeated: 0 }), "one marker");
        assert_eq!(seen[3], (first.clone(), Changes { added: 1, repeated: 2 }));
        assert_eq!(seen[4].0, gone);

        let mut first_owner = Staleness::default();
        follow_all(&mut first_owner, &[twice]);
        let mut next = Staleness::inherit(&first_owner.hand_over(1000).unwrap());
        assert_eq!(follow_all(&mut next, &[twice]), [(first, Changes { added: 0, repeated: 2 })]);
    }

    #[test]
    fn a_page_without_its_values_still_tells_which_series_end() {
        let mut staleness = Staleness::default();
        follow_all(&mut staleness, &["a 1\nb 2\n", "a 1\nb 3\n"]);
        let format = staleness.same_page().expect("two equal pages").format;
        let packed = Packed::series(b"a 0\nb 0\n").unwrap();
        staleness.keep(Arc::new(LastPage { packed, format }));
        let mut next = Staleness::inherit(&staleness.hand_over(1000).unwrap());
        let expected =
            (["b 4", "c 5", "a gone"].map(str::to_owned).to_vec(), Changes { added: 1, repeated: 0 });
        for staleness in [&mut staleness, &mut next] {
            assert_eq!(follow_all(staleness, &["b 4\nc 5\n"]), std::slice::from_ref(&expected));
        }
    }

    #[test]
    fn a_long_page_is_handed_over_in_the_shorter_form() {
        let text: String = (0..500).map(|number| format!("metric_{number} 0\n")).collect();
        let (packed, format) = (Packed::series(text.as_bytes()).unwrap(), FORMATS[0]);
        let mut staleness = Staleness::default();
        staleness.keep(Arc::new(LastPage { packed, format }));
        let [long, short] = [1 << 20, alloy_formats::compress(text.as_bytes()).len()]
            .map(|bytes_max| staleness.hand_over(bytes_max).expect("it is short enough"));
        assert_eq!((long[0], short[0]), (SNAPPY, GZIP));
        for handed in [long, short] {
            let page = Staleness::inherit(&handed).page.expect("it can be read");
            assert!(page.packed.with_page(|page| page == text.as_bytes()).unwrap());
        }
        assert_eq!(staleness.hand_over(100), None);
    }

    #[test]
    fn a_page_has_no_say_in_what_the_agent_writes_itself() {
        let seen = follow_all(&mut Staleness::default(), &["up 7\na 1\n", "up 7\na 1\n", "a 1\n"]);
        let left: Vec<_> = seen.into_iter().map(|(left, changes)| (left, changes.repeated)).collect();
        let only = vec!["a 1".to_owned()];
        assert_eq!(left, [(only.clone(), 1), (only.clone(), 1), (only, 0)]);
    }

    #[test]
    fn a_new_series_is_counted_whatever_its_time() {
        let seen = follow_all(&mut Staleness::default(), &["a 1 7\n", "a 1 8\nb 1 8\n", "a 1\nb 1 9\n"]);
        assert_eq!(seen.iter().map(|(_, changes)| changes.added).collect::<Vec<_>>(), [1, 1, 0]);
    }

    #[test]
    fn the_next_owner_ends_what_was_on_the_last_page_of_the_one_before_and_nothing_else() {
        let target = TargetLabels::new([("job".to_owned(), "j".to_owned())]);
        let format = Format::Text(TextFormat::Prometheus);
        let rules = SeriesRules::default();
        let reading = |time_ms| Reading {
            target: &target,
            format,
            policy: Policy::default(),
            rules: &rules,
            lane: 0,
            time_ms,
        };
        let page = |text: &str| Some((Packed::plain(text.as_bytes()), format));
        let mut first = Staleness::default();
        let text = "a 1\nb{x=\"1\"} 1\nc 1 77\n";
        let mut batch = reading(10).read(text.as_bytes()).unwrap();
        first.follow(&mut batch, page(text), reading(10), reading(10), Vec::new);
        let handed = first.hand_over(1000).expect("it is short enough");
        assert_eq!(first.hand_over(handed.len() - 2), None, "too long");

        let mut second = Staleness::inherit(&handed);
        let text = "b{x=\"1\"} 2\nd 1\n";
        let mut batch = reading(20).read(text.as_bytes()).unwrap();
        let added = second.follow(&mut batch, page(text), reading(20), reading(20), Vec::new).added;
        let markers: Vec<_> =
            batch.iter().filter(|sample| sample.value.to_bits() == STALE_NAN.to_bits()).collect();
        assert_eq!((added, markers.len()), (1, 1));
        assert_eq!((markers[0].labels.get("__name__"), markers[0].timestamp_ms), (Some("a"), 20));

        for broken in [&handed[..1], &[], &[9, 0, 1], &[0, 9, 1], &[0, 0, 1]] {
            let mut batch = reading(20).read(text.as_bytes()).unwrap();
            let mut staleness = Staleness::inherit(broken);
            assert_eq!(staleness.follow(&mut batch, page(text), reading(20), reading(20), Vec::new).added, 2);
            assert_eq!(batch.len(), 2, "no marker of what is not known");
        }
    }

    #[test]
    fn a_series_with_a_time_of_its_own_gets_a_marker_if_that_is_wanted() {
        let target = TargetLabels::new([("job".to_owned(), "j".to_owned())]);
        for (tracks_timestamps, expected) in [(false, 0), (true, 1)] {
            let policy = Policy { tracks_timestamps, ..Policy::default() };
            let reading = Reading {
                target: &target,
                format: Format::Text(TextFormat::Prometheus),
                policy,
                rules: &SeriesRules::default(),
                lane: 0,
                time_ms: 10,
            };
            let mut staleness = Staleness::default();
            let mut batch = reading.read(b"a 1 7\n").unwrap();
            staleness.follow(
                &mut batch,
                Some((Packed::plain(b"a 1 7\n"), Format::Text(TextFormat::Prometheus))),
                reading,
                reading,
                Vec::new,
            );
            let mut batch = SampleBatch::default();
            staleness.follow(&mut batch, None, reading, reading, Vec::new);
            assert_eq!(batch.len(), expected);
            assert!(batch.iter().all(|marker| marker.timestamp_ms == 10));
        }
    }
}
