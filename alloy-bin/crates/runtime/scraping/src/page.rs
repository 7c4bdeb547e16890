//! Converts a target's page into samples with the target's labels.

use std::time::Instant;

use super::policy::{NamePolicy, Policy, TimestampPolicy};
use super::repeats::without_repeats;
use super::series_rules::SeriesRules;
use super::shape::{Shape, Shapes, Twice};
use super::target_labels::TargetLabels;
use alloy_formats::telemetry::{Exemplar, Extras, Metadata, SampleBatch};
use alloy_formats::{Format, Item, ParseError, ProtobufError, Series, Statement, parse_protobuf, parse_text};

/// The reason why a page was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PageError {
    /// The page does not have the text format of its content type.
    #[error("cannot read the page")]
    Format(#[from] ParseError),
    /// The page does not have the protobuf format of its content type.
    #[error("cannot read the page")]
    Protobuf(#[from] ProtobufError),
    /// The page has more samples than allowed.
    #[error("the page has more than {0} samples (sample_limit)")]
    TooMany(usize),
    /// A native histogram has more buckets than allowed, even with the lowest resolution.
    #[error("a histogram has more than {0} buckets (native_histogram_bucket_limit)")]
    Buckets(usize),
    /// A series has more labels than allowed, or longer ones.
    #[error("{limit} exceeded: {found} > {allowed} in series {series}")]
    LabelLimit {
        /// The argument that sets the limit.
        limit: &'static str,
        /// The number or length that the series has.
        found: usize,
        /// The number or length that is allowed.
        allowed: usize,
        /// The beginning of the series' text.
        series: String,
    },
    /// A name is not allowed by the validation scheme.
    #[error("a name in series {series} is not valid (metric_name_validation_scheme)")]
    Name {
        /// The beginning of the series' text.
        series: String,
    },
    /// A relabeling rule has removed the name of a series.
    #[error("a rule takes the name of a series away, of which {series} is left (metric_relabel_configs)")]
    Nameless {
        /// The beginning of the remaining labels.
        series: String,
    },
    /// A label occurs twice in one series.
    #[error("label {label:?} stands twice in series {series}")]
    LabelTwice {
        /// The name of the label.
        label: String,
        /// The beginning of the series' text.
        series: String,
    },
}

impl PageError {
    /// True if the remaining samples of the page are still counted, to show by how much a limit is exceeded.
    fn is_of_samples(&self) -> bool {
        matches!(self, PageError::TooMany(_) | PageError::Buckets(_))
    }
}

/// Numbers of samples on a page, whether the page was accepted or not.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    /// All samples.
    pub(super) scraped: usize,
    /// Number of samples after relabeling.
    pub(super) relabeled: usize,
    /// Number of samples left out because their time is too far in the future.
    pub(super) ahead: usize,
    /// Number of samples left out because their series already had a sample.
    pub(super) repeated: usize,
}

/// Maximum distance of a sample's time into the future. Receivers refuse later samples, and some of them then refuse
/// everything that follows. Prometheus has the same limit.
pub(super) const AHEAD_MS_MAX: i64 = 10 * 60 * 1000;

/// After this number of samples, the batch gets the room that the rest of the page probably needs.
const FIRST_SAMPLES: usize = 64;
/// The batch gets room for at most this many times its first samples: the rest of the page may have no samples at all.
const ROOM_TIMES_MAX: usize = 1000;

/// The parameters for reading a page.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    pub(super) target: &'a TargetLabels,
    pub(super) format: Format,
    pub(super) policy: Policy,
    pub(super) rules: &'a SeriesRules,
    pub(super) lane: u64,
    /// The time of samples without a time of their own.
    pub(super) time_ms: i64,
}

impl Reading<'_> {
    /// Reads the samples of the page. After an error no sample is returned.
    pub(super) fn read(&self, body: &[u8]) -> Result<SampleBatch, PageError> {
        self.read_and_count(body, &mut Counts::default())
    }

    /// Reads the samples of the page, and counts them even if the page is refused.
    pub(super) fn read_and_count(&self, body: &[u8], counts: &mut Counts) -> Result<SampleBatch, PageError> {
        let Some(relabeler) = self.rules.relabeler() else {
            let batch = self.parse(body, counts);
            counts.relabeled = counts.scraped;
            return self.within_limit(batch?, counts);
        };
        // The limits apply to the series after relabeling.
        let policy = Policy {
            sample_limit: 0,
            label_limit: 0,
            label_name_length_limit: 0,
            label_value_length_limit: 0,
            ..self.policy
        };
        let batch = Reading { policy, ..*self }.parse(body, counts)?;
        let kept = relabeler.relabel(&batch, Instant::now());
        counts.relabeled = kept.len();
        let kept = self.within_limit(kept, counts)?;
        self.check(&kept)?;
        Ok(kept)
    }

    /// Returns the batch if it has no more samples than allowed. Samples that repeat a series do not count.
    fn within_limit(&self, batch: SampleBatch, counts: &mut Counts) -> Result<SampleBatch, PageError> {
        let limit = self.policy.sample_limit;
        if limit == 0 || batch.len() <= limit {
            return Ok(batch);
        }
        let kept = without_repeats(&batch, self.time_ms, &[]);
        counts.repeated += batch.len() - kept.len();
        if kept.len() > limit { Err(PageError::TooMany(limit)) } else { Ok(kept) }
    }

    /// Checks the labels after relabeling. Without rules, this is done while the page is read.
    fn check(&self, batch: &SampleBatch) -> Result<(), PageError> {
        let policy = &self.policy;
        for sample in batch.iter() {
            let series = || shown(&sample.labels.to_string());
            let (mut labels, mut name, mut value, mut is_named) = (0, 0, 0, false);
            for pair in sample.labels.iter() {
                labels += 1;
                (name, value) = (name.max(pair.0.len()), value.max(pair.1.len()));
                is_named |= pair.0 == "__name__";
            }
            if !is_named {
                return Err(PageError::Nameless { series: series() });
            }
            if let Some((limit, found, allowed)) = policy.exceeded(labels, name, value) {
                return Err(PageError::LabelLimit { limit, found, allowed, series: series() });
            }
        }
        Ok(())
    }

    fn parse<'b>(&self, body: &'b [u8], counts: &mut Counts) -> Result<SampleBatch, PageError> {
        let mut batch = SampleBatch::new(self.lane);
        let mut failed: Option<PageError> = None;
        let mut metadata: Vec<Metadata> = Vec::new();
        let mut shapes = Shapes::new(self.target, self.policy.labels);
        let mut take = |item: Item<'_, 'b>| {
            let series = match item {
                Item::Series(series) => series,
                Item::Metadata(family, statement) => {
                    if self.policy.metadata {
                        note(&mut metadata, family, statement);
                    }
                    return;
                }
            };
            counts.scraped += usize::from(failed.as_ref().is_none_or(PageError::is_of_samples));
            if failed.is_none() {
                if batch.len() == FIRST_SAMPLES && counts.scraped == FIRST_SAMPLES + 1 {
                    let read = series.text.as_ptr().addr().saturating_sub(body.as_ptr().addr());
                    batch.reserve_times((body.len() / read.max(1)).min(ROOM_TIMES_MAX));
                }
                failed = self.take(series, &mut batch, &mut shapes, counts).err();
            }
        };
        match self.format {
            Format::Text(format) => parse_text(body, format, &mut take)?,
            Format::Protobuf => parse_protobuf(body, self.policy.histograms, &mut take)?,
        }
        metadata.into_iter().for_each(|metadata| batch.add_metadata(metadata));
        failed.map_or(Ok(batch), Err)
    }

    fn take<'b>(
        &self,
        series: Series<'_, 'b>,
        batch: &mut SampleBatch,
        shapes: &mut Shapes<'_, 'b>,
        counts: &mut Counts,
    ) -> Result<(), PageError> {
        let policy = &self.policy;
        // Samples that repeat a series do not count, but they must not let the batch grow without limit. Each check
        // removes half of the batch or refuses the page, so the cost stays linear.
        if policy.sample_limit > 0 && batch.len() / 2 >= policy.sample_limit {
            *batch = self.within_limit(std::mem::take(batch), counts)?;
        }
        if series.has_quoted_names && policy.names == NamePolicy::Legacy && !has_legacy_names(&series) {
            return Err(PageError::Name { series: shown(series.text) });
        }
        let timestamp_ms = match policy.timestamps {
            TimestampPolicy::Page => series.timestamp_ms.unwrap_or(self.time_ms),
            TimestampPolicy::Slot => self.time_ms,
        };
        if timestamp_ms.saturating_sub(self.time_ms) > AHEAD_MS_MAX {
            counts.ahead += 1;
            return Ok(());
        }
        let twice = |Twice(label)| PageError::LabelTwice { label, series: shown(series.text) };
        let shape = shapes.of(series.labels).map_err(twice)?;
        if let Some((limit, found, allowed)) = self.exceeded(shape, &series) {
            return Err(PageError::LabelLimit { limit, found, allowed, series: shown(series.text) });
        }
        shape.push(&series, batch);
        batch.push_value(timestamp_ms, series.value);
        if let Some(mut extras) = series.extras {
            extras.exemplars.retain(is_short);
            let limit = if policy.bucket_limit == 0 { usize::MAX } else { policy.bucket_limit };
            if let Some(histogram) = &mut extras.histogram
                && !histogram.coarsen(policy.schema_max, limit)
            {
                return Err(PageError::Buckets(limit));
            }
            if *extras != Extras::default() {
                batch.add_extras(*extras);
            }
        }
        Ok(())
    }

    /// The first label limit that is exceeded, with the value that was found and the value that is allowed.
    fn exceeded(&self, shape: &Shape<'_>, series: &Series<'_, '_>) -> Option<(&'static str, usize, usize)> {
        let policy = &self.policy;
        let longest_value = if policy.label_value_length_limit == 0 {
            0
        } else {
            let of_page = series.labels.iter().map(|(_, value)| value.len()).max().unwrap_or(0);
            of_page.max(shape.longest_target_value).max(series.name.len())
        };
        policy.exceeded(shape.labels, shape.longest_name, longest_value)
    }
}

/// Adds a statement to the metadata of its family. All statements about one family follow each other on the page.
fn note(metadata: &mut Vec<Metadata>, family: &str, statement: Statement<'_>) {
    if metadata.last().is_none_or(|last| last.family != family) {
        metadata.push(Metadata { family: family.to_owned(), ..Metadata::default() });
    }
    let Some(last) = metadata.last_mut() else { return };
    match statement {
        Statement::Type(metric_type) => last.metric_type = metric_type,
        Statement::Help(help) => last.help = help.into_owned(),
        Statement::Unit(unit) => last.unit = unit.to_owned(),
    }
}

/// True if the exemplar is short enough. Receivers refuse longer ones, because OpenMetrics allows 128 characters.
fn is_short(exemplar: &Exemplar) -> bool {
    const CHARACTERS_MAX: usize = 128;
    let characters = |(name, value): (&str, &str)| name.chars().count() + value.chars().count();
    exemplar.labels.iter().map(characters).sum::<usize>() <= CHARACTERS_MAX
}

/// The beginning of a series' text, for an error message.
fn shown(series: &str) -> String {
    series.chars().take(120).collect()
}

/// True if all names are classic ones. Names without quotes always are, because of their syntax.
fn has_legacy_names(series: &Series<'_, '_>) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    let starts_well = |name: &str| name.bytes().next().is_some_and(|first| !first.is_ascii_digit());
    let mut labels = series.labels.iter().map(|(name, _)| name);
    starts_well(series.name)
        && series.name.bytes().all(|byte| is_word(byte) || byte == b':')
        && labels.all(|name| starts_well(name) && name.bytes().all(is_word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LabelPolicy;
    use alloy_formats::{Histograms, TextFormat};

    fn read(page: &str, labels: LabelPolicy) -> Result<Vec<String>, String> {
        read_with(page, labels, Policy::default())
    }

    fn read_with(page: &str, labels: LabelPolicy, policy: Policy) -> Result<Vec<String>, String> {
        let target =
            TargetLabels::new([("job", "j"), ("instance", "i")].map(|(n, v)| (n.to_owned(), v.to_owned())));
        let reading = Reading {
            target: &target,
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy { labels, sample_limit: 3, ..policy },
            rules: &SeriesRules::default(),
            lane: 1,
            time_ms: 5000,
        };
        let show = |batch: SampleBatch| {
            batch.iter().map(|s| format!("{} {} {}", s.labels, s.value, s.timestamp_ms)).collect::<Vec<_>>()
        };
        reading.read(page.as_bytes()).map(show).map_err(|error| format!("{:#}", anyhow::Error::from(error)))
    }

    #[test]
    fn samples_get_the_targets_labels_and_the_slots_time() {
        let cases: &[(&str, LabelPolicy, &str)] = &[
            ("x 1\n", LabelPolicy::Target, r#"{__name__="x", instance="i", job="j"} 1 5000"#),
            ("x{b=\"\"} 1 77\n", LabelPolicy::Target, r#"{__name__="x", instance="i", job="j"} 1 77"#),
            (
                "x{job=\"p\"} 1\n",
                LabelPolicy::Target,
                r#"{__name__="x", exported_job="p", instance="i", job="j"} 1 5000"#,
            ),
            ("x{job=\"p\"} 1\n", LabelPolicy::Page, r#"{__name__="x", instance="i", job="p"} 1 5000"#),
            ("x{job=\"\"} 1\n", LabelPolicy::Page, r#"{__name__="x", instance="i"} 1 5000"#),
            ("x{job=\"\",instance=\"\"} 1\n", LabelPolicy::Page, r#"{__name__="x"} 1 5000"#),
            ("x{job=\"\"} 1\n", LabelPolicy::Target, r#"{__name__="x", instance="i", job="j"} 1 5000"#),
            (
                "x{exported_job=\"q\",job=\"p\"} 1\n",
                LabelPolicy::Target,
                r#"{__name__="x", exported_exported_job="p", exported_job="q", instance="i", job="j"} 1 5000"#,
            ),
            (
                "x{exported_job=\"\",job=\"p\"} 1\n",
                LabelPolicy::Target,
                r#"{__name__="x", exported_job="p", instance="i", job="j"} 1 5000"#,
            ),
        ];
        for (page, policy, expected) in cases {
            assert_eq!(read(page, *policy).expect(page), [*expected], "{page}");
        }
    }

    #[test]
    fn labels_of_the_page_find_names_that_are_free() {
        let target = [("foo", "t1"), ("exported_foo", "t2")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        let (target, rules) = (TargetLabels::new(target), SeriesRules::default());
        let (format, policy) = (Format::Text(TextFormat::Prometheus), Policy::default());
        let reading = Reading { target: &target, format, policy, rules: &rules, lane: 1, time_ms: 5000 };
        let batch = reading.read(b"x{exported_foo=\"p2\",foo=\"p1\"} 1\n").unwrap();
        let labels = batch.iter().next().unwrap().labels.to_string();
        assert_eq!(
            labels,
            "{__name__=\"x\", exported_exported_exported_foo=\"p2\", exported_exported_foo=\"p1\", \
             exported_foo=\"t2\", foo=\"t1\"}"
        );
    }

    #[test]
    fn a_page_is_taken_whole_or_not_at_all() {
        assert!(
            read("a 1\nb 2\nc 3\nd 4\n", LabelPolicy::Target).expect_err("limit").contains("sample_limit")
        );
        assert!(
            read("a{x=\"1\",x=\"2\"} 1\n", LabelPolicy::Target)
                .expect_err("twice")
                .contains("\"x\" stands twice")
        );
        assert!(read("a 1\n<html>\n", LabelPolicy::Target).expect_err("garbage").contains("line 2"));
    }

    /// Reads a page with a limit of three samples: the samples that are kept, or the error, and the counts.
    fn count(page: &str) -> (Result<Vec<(String, f64)>, String>, Counts) {
        let (target, rules, mut counts) = (TargetLabels::new([]), SeriesRules::default(), Counts::default());
        let reading = Reading {
            target: &target,
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy { sample_limit: 3, ..Policy::default() },
            rules: &rules,
            lane: 1,
            time_ms: 5000,
        };
        let batch = reading.read_and_count(page.as_bytes(), &mut counts);
        let show = |batch: SampleBatch| batch.iter().map(|s| (s.labels.to_string(), s.value)).collect();
        (batch.map(show).map_err(|error| error.to_string()), counts)
    }

    #[test]
    fn samples_more_than_ten_minutes_ahead_are_left_out() {
        let minute = 60_000;
        let page = |ahead_ms: i64| format!("a 1\nb 2 {}\n", 5000_i64.saturating_add(ahead_ms));
        for (ahead_ms, expected) in
            [(-100 * minute, 0), (10 * minute, 0), (10 * minute + 1, 1), (180 * minute, 1), (i64::MAX, 1)]
        {
            let (batch, counts) = count(&page(ahead_ms));
            assert_eq!((counts.ahead, counts.scraped), (expected, 2), "{ahead_ms}");
            assert_eq!(batch.unwrap().len(), 2 - expected);
        }
    }

    #[test]
    fn samples_beyond_the_limit_are_counted_and_those_that_repeat_a_series_do_not_count() {
        let page = |series: usize| (0..series).map(|series| format!("m{series} 1\n")).collect::<String>();
        let (refused, counts) = count(&page(50));
        assert!(refused.unwrap_err().contains("more than 3 samples (sample_limit)"));
        assert_eq!((counts.scraped, counts.relabeled), (50, 50));
        let (kept, counts) = count(&page(3).repeat(20));
        assert_eq!(kept.unwrap().len(), 3);
        assert_eq!((counts.scraped, counts.repeated), (60, 57));
        assert!(count(&format!("{}x 1\n", page(3).repeat(20))).0.is_err(), "four series");
        let (_, counts) = count("a 1\nb 2\nc d\ne 4\n");
        assert_eq!(counts.scraped, 2, "up to what cannot be read");
    }

    #[test]
    fn labels_keep_to_their_limits() {
        let check =
            |page: &str, policy: Policy, expected: &str| match read_with(page, LabelPolicy::Target, policy) {
                Ok(_) => assert_eq!(expected, "", "{page}"),
                Err(error) => assert!(!expected.is_empty() && error.contains(expected), "{page}: {error}"),
            };
        let labels = |label_limit| Policy { label_limit, ..Policy::default() };
        check("x{a=\"1\"} 1\n", labels(4), "");
        check("x{a=\"1\"} 1\n", labels(3), "label_limit exceeded: 4 > 3 in series x{a=");
        let names = |label_name_length_limit| Policy { label_name_length_limit, ..Policy::default() };
        check("x 1\n", names(8), "");
        check("x 1\n", names(7), "label_name_length_limit exceeded: 8 > 7");
        let values = |label_value_length_limit| Policy { label_value_length_limit, ..Policy::default() };
        check("x{a=\"123\"} 1\n", values(3), "");
        check("x{a=\"1234\"} 1\n", values(3), "label_value_length_limit exceeded: 4 > 3");
        check("abcd 1\n", values(3), "label_value_length_limit exceeded: 4 > 3");
    }

    #[test]
    fn names_of_the_new_kind_need_the_new_scheme() {
        let utf8 = Policy { names: NamePolicy::Utf8, ..Policy::default() };
        for page in ["{\"a.b\"} 1\n", "a{\"b.c\"=\"1\"} 1\n", "{\"é\",x=\"1\"} 1\n"] {
            assert!(
                read(page, LabelPolicy::Target).unwrap_err().contains("metric_name_validation_scheme"),
                "{page}"
            );
            assert_eq!(read_with(page, LabelPolicy::Target, utf8).unwrap().len(), 1, "{page}");
        }
        assert_eq!(read("{\"a:b\",\"c\"=\"1\"} 1\n", LabelPolicy::Target).unwrap().len(), 1);
    }

    #[test]
    fn native_histograms_are_made_coarser_or_refused() {
        let page = include_bytes!("../../../../../fuzz/seeds/exposition_protobuf/native_histogram");
        let target = TargetLabels::new([]);
        let read = |policy| {
            let policy = Policy { histograms: Histograms::Native, ..policy };
            let (format, lane, time_ms) = (Format::Protobuf, 1, 5000);
            let rules = &SeriesRules::default();
            let batch = Reading { target: &target, format, policy, rules, lane, time_ms }.read(page)?;
            let schema =
                batch.iter().next().and_then(|sample| sample.histogram()).map(|histogram| histogram.schema);
            Ok::<_, PageError>(schema)
        };
        assert_eq!(read(Policy::default()).expect("no limit"), Some(3));
        assert_eq!(read(Policy { schema_max: 1, ..Policy::default() }).expect("a factor"), Some(1));
        assert_eq!(read(Policy { bucket_limit: 3, ..Policy::default() }).expect("it has three"), Some(3));
        let error =
            read(Policy { bucket_limit: 2, ..Policy::default() }).expect_err("one lies on each side of 1");
        assert!(error.to_string().contains("native_histogram_bucket_limit"), "{error}");
    }
}
