//! Converts a target's page into samples with the target's labels.
//!
//! | file | what |
//! | --- | --- |
//! | `reader.rs` | one pass over a page |
//! | `line.rs` | the hash that recognizes a series, and its text |
//! | `known_lines.rs` | the samples of known series |
//! | `new_series.rs` | the other series, each of them once |
//! | `creations.rs` | the times at which new series were created |
//! | `custom_buckets.rs` | classic histograms -> native ones with the same buckets |
//! | `exemplars.rs` | each exemplar once |
//! | `metadata.rs` | type, help and unit, which similar targets share |

mod creations;
mod custom_buckets;
mod exemplars;
mod known_lines;
mod line;
mod metadata;
mod new_series;
mod reader;

use std::collections::HashSet;
use std::sync::Arc;

use self::custom_buckets::Converter;
pub(crate) use self::exemplars::Exemplars;
use self::known_lines::Position;
pub(crate) use self::known_lines::{FoundSamples, State};
pub(crate) use self::line::Line;
pub(crate) use self::new_series::NewSeries;
use self::reader::Reader;
use super::body::Body;
use super::group::Group;
use super::policy::{CustomBuckets, Policy, TimestampPolicy};
use super::series_rules::SeriesRules;
use super::shape::Shapes;
use super::target_labels::TargetLabels;
use alloy_formats::telemetry::{Metadata, SampleBatch};
use alloy_formats::{
    ByHash, Format, Item, PageSink, ParseError, ProtobufError, ProtobufParser, TextFormat,
    TextParser, parse_text,
};
pub(crate) use alloy_relabel::Renames;

/// The reason why a page was refused.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum PageError {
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
    #[error("a rule has removed the metric name from the series {series} (metric_relabel_configs)")]
    Nameless {
        /// The beginning of the remaining labels.
        series: String,
    },
    /// A label occurs twice in one series.
    #[error("label {label:?} occurs twice in series {series}")]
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
    /// The age of the newest sample that has its own timestamp.
    pub(super) least_age_ms: Option<i64>,
}

/// The parameters for reading a page.
#[derive(Clone, Copy)]
pub(super) struct Reading<'a> {
    pub(super) target: &'a TargetLabels,
    pub(super) format: Format,
    pub(super) policy: Policy,
    pub(super) rules: &'a SeriesRules,
    /// The names of the series that the agent writes for each scrape.
    pub(super) own: &'static [&'static str],
    pub(super) lane: u64,
    /// The time of samples without a time of their own.
    pub(super) time_ms: i64,
}

/// Makes series of the text of a group. They end with the agent's own series of the given names.
pub(super) type LabelsOf = Arc<dyn Fn(&[u8], &[&str]) -> SampleBatch + Send + Sync>;

/// The content of a page that was accepted.
pub(super) struct Found {
    /// The samples of each group.
    pub(super) known: Vec<FoundSamples>,
    pub(super) new: NewSeries,
    /// The number of all samples.
    pub(super) samples: usize,
    pub(super) metadata: Option<Arc<Vec<Metadata>>>,
    pub(super) exemplars: Exemplars,
    pub(super) renames: Renames,
    /// The times of creation of the new series, by their fingerprints.
    pub(super) created_ms: ByHash<i64>,
}

impl Reading<'_> {
    /// Reads the samples of the page, and counts them even if the page is refused. `exemplars` are those of the page before,
    /// and `renames` those of the known series.
    pub(super) fn read(
        self,
        page: &mut Body<'_>,
        groups: &[Group],
        exemplars: &Exemplars,
        renames: &Renames,
        counts: &mut Counts,
    ) -> anyhow::Result<Found> {
        let mut excluded = HashSet::new();
        // There are at most two passes: the second one reads all lines of a repeated series as new ones.
        loop {
            let mut reader = Reader::new(self, groups, &excluded, exemplars);
            let parsed = match self.policy.custom_buckets {
                CustomBuckets::Never => self.parse(page, &mut reader),
                mode => {
                    let mut converter = Converter::new(mode, &mut reader);
                    self.parse(page, &mut converter)
                        .map(|()| converter.end_family())
                }
            };
            // A page that is too large or damaged has no samples.
            let has_samples = parsed
                .as_ref()
                .err()
                .is_none_or(anyhow::Error::is::<PageError>);
            *counts = if has_samples {
                reader.counts
            } else {
                Counts::default()
            };
            parsed?;
            reader.failed.take().map_or(Ok(()), Err)?;
            let conflicts = conflicts(&reader);
            if conflicts.is_empty() {
                let samples = reader.known_samples + reader.new.lines.len();
                self.check_samples(samples)?;
                let Reader {
                    known,
                    new,
                    exemplars,
                    statements,
                    renamed,
                    creations,
                    ..
                } = reader;
                let renames = renames.with(renamed);
                let metadata = self.policy.metadata.then(|| {
                    statements.metadata(&renames, self.policy.audience, |sink| {
                        self.parse(page, sink)
                    })
                });
                return Ok(Found {
                    known: known.found,
                    new,
                    samples,
                    metadata: metadata.transpose()?,
                    exemplars,
                    renames,
                    created_ms: creations.finish(),
                });
            }
            drop(reader);
            excluded.extend(conflicts);
        }
    }

    /// Passes the items of the page to `sink`.
    fn parse(
        &self,
        page: &mut Body<'_>,
        sink: &mut impl for<'b> PageSink<'b>,
    ) -> anyhow::Result<()> {
        match self.format {
            Format::Text(format) => {
                let (mut parser, mut is_empty) = (TextParser::new(format), true);
                page.read(&mut |part| {
                    // As in Prometheus, an empty answer is an empty page in every format.
                    is_empty &= part.bytes.is_empty();
                    Ok(if is_empty {
                        0
                    } else {
                        parser.parse(part, sink).map_err(PageError::from)?
                    })
                })
            }
            Format::Protobuf => {
                let mut parser = ProtobufParser::new(self.policy.histograms);
                page.read(&mut |part| Ok(parser.parse(part, sink).map_err(PageError::from)?))
            }
        }
    }

    /// Returns the function that gives the lines of a group the labels that they have with these parameters.
    pub(super) fn labels_of(&self) -> LabelsOf {
        let (target, policy, rules, lane) = (
            self.target.clone(),
            self.policy.labels,
            self.rules.clone(),
            self.lane,
        );
        Arc::new(move |text, own| {
            let (mut batch, mut shapes) = (SampleBatch::new(lane), Shapes::new(&target, policy));
            let parsed = parse_text(text, TextFormat::Prometheus, &mut |item| {
                let Item::Series(series) = item else { return };
                let Ok(shape) = shapes.of(series.labels) else {
                    unreachable!("the series was accepted before")
                };
                shape.push(&series, &mut batch);
                batch.push_value(0, 0.0);
            });
            parsed.expect("the agent has written the text");
            if let Some(relabeler) = rules.relabeler() {
                batch = relabeler.relabel_once(&batch);
            }
            own.iter()
                .for_each(|name| target.push_own(&mut batch, name, 0, 0.0));
            batch
        })
    }

    /// Returns the fingerprints of the agent's own series of these names.
    pub(super) fn fingerprints_of(&self, own: &[&str]) -> Vec<u64> {
        let mut batch = SampleBatch::default();
        own.iter()
            .for_each(|name| self.target.push_own(&mut batch, name, 0, 0.0));
        batch
            .iter()
            .map(|sample| sample.labels.fingerprint())
            .collect()
    }

    /// Returns true if a series gets a staleness marker, whose last sample has this timestamp on the page. A timestamp can
    /// be that of the scrape by chance, so its value does not count.
    fn gets_marker(&self, own_ms: Option<i64>) -> bool {
        own_ms.is_none()
            || self.policy.tracks_timestamps
            || self.policy.timestamps == TimestampPolicy::Slot
    }

    fn check_samples(&self, samples: usize) -> Result<(), PageError> {
        let limit = self.policy.sample_limit;
        if limit > 0 && samples > limit {
            Err(PageError::TooMany(limit))
        } else {
            Ok(())
        }
    }
}

/// Returns the known lines that have to be read as new ones. These include those whose series a new line has too.
fn conflicts(reader: &Reader<'_>) -> Vec<Position> {
    let mut conflicts = reader.conflicts.clone();
    if reader.new.lines.is_empty() {
        return conflicts;
    }
    // Few series are new, so one bit of this table rules out most of the known ones.
    let (mut may_be_new, bit) = ([0u64; 128], |series: u64| {
        (series as usize / 64 % 128, 1 << (series % 64))
    });
    reader
        .new
        .seen
        .keys()
        .map(|series| bit(*series))
        .for_each(|(word, mask)| may_be_new[word] |= mask);
    let is_new = |series: u64| {
        may_be_new[bit(series).0] & bit(series).1 != 0 && reader.new.seen.contains_key(&series)
    };
    for (number, (group, found)) in reader
        .known
        .groups
        .iter()
        .zip(&reader.known.found)
        .enumerate()
    {
        let states = &found.states[..group.lines.series];
        if states.contains(&State::Found) {
            let series = group.fingerprints().iter().zip(states).enumerate();
            let repeated =
                series.filter(|(_, (series, state))| is_new(**series) && **state == State::Found);
            conflicts.extend(repeated.map(|(at, _)| (number, at)));
        }
    }
    conflicts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LabelPolicy;
    use crate::policy::NamePolicy;
    use alloy_formats::Histograms;

    fn read(page: &str, labels: LabelPolicy) -> Result<Vec<String>, String> {
        read_with(page, labels, Policy::default())
    }

    fn read_with(page: &str, labels: LabelPolicy, policy: Policy) -> Result<Vec<String>, String> {
        let target = TargetLabels::new(
            [("job", "j"), ("instance", "i")].map(|(n, v)| (n.to_owned(), v.to_owned())),
        );
        let reading = Reading {
            target: &target,
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy {
                labels,
                sample_limit: 3,
                ..policy
            },
            rules: &SeriesRules::default(),
            own: &[],
            lane: 1,
            time_ms: 5000,
        };
        let show = |batch: SampleBatch| {
            batch
                .iter()
                .map(|s| format!("{} {} {}", s.labels, s.value, s.timestamp_ms))
                .collect::<Vec<_>>()
        };
        reading
            .batch(page.as_bytes())
            .map(show)
            .map_err(|error| format!("{:#}", anyhow::Error::from(error)))
    }

    #[test]
    fn samples_get_the_targets_labels_and_the_slots_time() {
        let cases: &[(&str, LabelPolicy, &str)] = &[
            (
                "x 1\n",
                LabelPolicy::Target,
                r#"{__name__="x", instance="i", job="j"} 1 5000"#,
            ),
            (
                "x{b=\"\"} 1 77\n",
                LabelPolicy::Target,
                r#"{__name__="x", instance="i", job="j"} 1 77"#,
            ),
            (
                "x{job=\"p\"} 1\n",
                LabelPolicy::Target,
                r#"{__name__="x", exported_job="p", instance="i", job="j"} 1 5000"#,
            ),
            (
                "x{job=\"p\"} 1\n",
                LabelPolicy::Page,
                r#"{__name__="x", instance="i", job="p"} 1 5000"#,
            ),
            (
                "x{job=\"\"} 1\n",
                LabelPolicy::Page,
                r#"{__name__="x", instance="i"} 1 5000"#,
            ),
            (
                "x{job=\"\",instance=\"\"} 1\n",
                LabelPolicy::Page,
                r#"{__name__="x"} 1 5000"#,
            ),
            (
                "x{job=\"\"} 1\n",
                LabelPolicy::Target,
                r#"{__name__="x", instance="i", job="j"} 1 5000"#,
            ),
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
        let target =
            [("foo", "t1"), ("exported_foo", "t2")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        let (target, rules) = (TargetLabels::new(target), SeriesRules::default());
        let (format, policy) = (Format::Text(TextFormat::Prometheus), Policy::default());
        let reading = Reading {
            target: &target,
            format,
            policy,
            rules: &rules,
            own: &[],
            lane: 1,
            time_ms: 5000,
        };
        let batch = reading
            .batch(b"x{exported_foo=\"p2\",foo=\"p1\"} 1\n")
            .unwrap();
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
            read("a 1\nb 2\nc 3\nd 4\n", LabelPolicy::Target)
                .expect_err("limit")
                .contains("sample_limit")
        );
        assert!(
            read("a{x=\"1\",x=\"2\"} 1\n", LabelPolicy::Target)
                .expect_err("twice")
                .contains("\"x\" occurs twice")
        );
        assert!(
            read("a 1\n<html>\n", LabelPolicy::Target)
                .expect_err("garbage")
                .contains("line 2")
        );
    }

    /// Reads a page with a limit of three samples: the samples that are kept, or the error, and the counts.
    fn count(page: &str) -> (Result<Vec<(String, f64)>, String>, Counts) {
        let (target, rules, mut counts) = (
            TargetLabels::new([]),
            SeriesRules::default(),
            Counts::default(),
        );
        let reading = Reading {
            target: &target,
            format: Format::Text(TextFormat::Prometheus),
            policy: Policy {
                sample_limit: 3,
                ..Policy::default()
            },
            rules: &rules,
            own: &[],
            lane: 1,
            time_ms: 5000,
        };
        let batch = reading.batch_and_counts(page.as_bytes(), &mut counts);
        let show = |batch: SampleBatch| {
            batch
                .iter()
                .map(|s| (s.labels.to_string(), s.value))
                .collect()
        };
        (batch.map(show).map_err(|error| error.to_string()), counts)
    }

    #[test]
    fn samples_more_than_ten_minutes_ahead_are_left_out() {
        let minute = 60_000;
        let page = |ahead_ms: i64| format!("a 1\nb 2 {}\n", 5000_i64.saturating_add(ahead_ms));
        for (ahead_ms, expected) in [
            (-100 * minute, 0),
            (10 * minute, 0),
            (10 * minute + 1, 1),
            (180 * minute, 1),
            (i64::MAX, 1),
        ] {
            let (batch, counts) = count(&page(ahead_ms));
            assert_eq!((counts.ahead, counts.scraped), (expected, 2), "{ahead_ms}");
            assert_eq!(batch.unwrap().len(), 2 - expected);
        }
    }

    #[test]
    fn samples_beyond_the_limit_are_counted_and_those_that_repeat_a_series_do_not_count() {
        let page = |series: usize| {
            (0..series)
                .map(|series| format!("m{series} 1\n"))
                .collect::<String>()
        };
        let (refused, counts) = count(&page(50));
        assert!(
            refused
                .unwrap_err()
                .contains("more than 3 samples (sample_limit)")
        );
        assert_eq!((counts.scraped, counts.relabeled), (50, 50));
        let (kept, counts) = count(&page(3).repeat(20));
        assert_eq!(kept.unwrap().len(), 3);
        assert_eq!((counts.scraped, counts.repeated), (60, 57));
        assert!(
            count(&format!("{}x 1\n", page(3).repeat(20))).0.is_err(),
            "four series"
        );
        let (_, counts) = count("a 1\nb 2\nc d\ne 4\n");
        assert_eq!(counts.scraped, 2, "up to what cannot be read");
    }

    #[test]
    fn labels_keep_to_their_limits() {
        let check = |page: &str, policy: Policy, expected: &str| match read_with(
            page,
            LabelPolicy::Target,
            policy,
        ) {
            Ok(_) => assert_eq!(expected, "", "{page}"),
            Err(error) => assert!(
                !expected.is_empty() && error.contains(expected),
                "{page}: {error}"
            ),
        };
        let labels = |label_limit| Policy {
            label_limit,
            ..Policy::default()
        };
        check("x{a=\"1\"} 1\n", labels(4), "");
        check(
            "x{a=\"1\"} 1\n",
            labels(3),
            "label_limit exceeded: 4 > 3 in series x{a=",
        );
        let names = |label_name_length_limit| Policy {
            label_name_length_limit,
            ..Policy::default()
        };
        check("x 1\n", names(8), "");
        check("x 1\n", names(7), "label_name_length_limit exceeded: 8 > 7");
        let values = |label_value_length_limit| Policy {
            label_value_length_limit,
            ..Policy::default()
        };
        check("x{a=\"123\"} 1\n", values(3), "");
        check(
            "x{a=\"1234\"} 1\n",
            values(3),
            "label_value_length_limit exceeded: 4 > 3",
        );
        check(
            "abcd 1\n",
            values(3),
            "label_value_length_limit exceeded: 4 > 3",
        );
    }

    #[test]
    fn names_of_the_new_kind_need_the_new_scheme() {
        let utf8 = Policy {
            names: NamePolicy::Utf8,
            ..Policy::default()
        };
        for page in [
            "{\"a.b\"} 1\n",
            "a{\"b.c\"=\"1\"} 1\n",
            "{\"é\",x=\"1\"} 1\n",
        ] {
            assert!(
                read(page, LabelPolicy::Target)
                    .unwrap_err()
                    .contains("metric_name_validation_scheme"),
                "{page}"
            );
            assert_eq!(
                read_with(page, LabelPolicy::Target, utf8).unwrap().len(),
                1,
                "{page}"
            );
        }
        assert_eq!(
            read("{\"a:b\",\"c\"=\"1\"} 1\n", LabelPolicy::Target)
                .unwrap()
                .len(),
            1
        );
    }

    #[test]
    fn native_histograms_are_made_coarser_or_refused() {
        let page = include_bytes!("../../../../../fuzz/seeds/exposition_protobuf/native_histogram");
        let target = TargetLabels::new([]);
        let read = |policy| {
            let policy = Policy {
                histograms: Histograms::Native,
                ..policy
            };
            let (format, lane, time_ms) = (Format::Protobuf, 1, 5000);
            let rules = &SeriesRules::default();
            let batch = Reading {
                target: &target,
                format,
                policy,
                rules,
                own: &[],
                lane,
                time_ms,
            }
            .batch(page)?;
            let schema = batch
                .iter()
                .next()
                .and_then(|sample| sample.histogram())
                .map(|histogram| histogram.schema);
            Ok::<_, PageError>(schema)
        };
        assert_eq!(read(Policy::default()).expect("no limit"), Some(3));
        assert_eq!(
            read(Policy {
                schema_max: 1,
                ..Policy::default()
            })
            .expect("a factor"),
            Some(1)
        );
        assert_eq!(
            read(Policy {
                bucket_limit: 3,
                ..Policy::default()
            })
            .expect("it has three"),
            Some(3)
        );
        let error = read(Policy {
            bucket_limit: 2,
            ..Policy::default()
        })
        .expect_err("one lies on each side of 1");
        assert!(
            error.to_string().contains("native_histogram_bucket_limit"),
            "{error}"
        );
    }
}
