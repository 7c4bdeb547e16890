//! The stream aggregation of vmagent, as far as its parts combine in a query. Each job gets the blocks `aggregate`.

use std::time::Duration;

use alloy_go_compat::duration::format_duration;
use alloy_go_compat::quote::quote;

use super::selector::{self, Matcher};
use crate::field::Kind::{Ignored, Needless, Refused};
use crate::field::{Field, same};
use crate::findings::{Findings, Level};
use crate::flags::Flags;
use crate::output::{Block, Expression};
use crate::section::Section;
use crate::units;
use crate::value::Value;
use crate::yaml::Place;

/// The flags for the rules of all URLs, and for those of one. Each has the name of a file, and whether its input is kept.
pub(super) const FLAGS: [[&str; 2]; 2] = [
    ["streamAggr.config", "streamAggr.keepInput"],
    [
        "remoteWrite.streamAggr.config",
        "remoteWrite.streamAggr.keepInput",
    ],
];

const NOT_NEEDED: &str = "sums follow the scrapes of their targets";
const OTHERS: &[Field] = &[
    same("name", Needless),
    same("flush_on_shutdown", Needless),
    same("no_align_flush_to_interval", Needless),
    same("staleness_interval", Ignored(NOT_NEEDED)),
    same("ignore_first_sample_interval", Ignored(NOT_NEEDED)),
    same("ignore_first_intervals", Ignored(NOT_NEEDED)),
    same("ignore_old_samples", Ignored(NOT_NEEDED)),
    same("enable_windows", Ignored(NOT_NEEDED)),
];
const RELABELING: &[Field] = &[
    same(
        "drop_input_labels",
        Refused("name these labels in `without`"),
    ),
    same(
        "input_relabel_configs",
        Refused("use metric_relabel_configs"),
    ),
    same(
        "output_relabel_configs",
        Refused("use -remoteWrite.urlRelabelConfig"),
    ),
];

/// The converted rules.
#[derive(Default)]
pub(crate) struct Aggregation {
    blocks: Vec<Block>,
    /// The shortest interval of a rule.
    interval: Option<Duration>,
    /// The names of the external labels, which series get only after the sums.
    external_labels: Vec<String>,
}

/// Returns the file with the rules, unless these would see other series than the jobs have.
pub(crate) fn file_of_aggregation<'f>(flags: &'f Flags, findings: &Findings) -> Option<&'f str> {
    let [of_all, of_url] =
        FLAGS.map(|[config, _]| flags.value(config).filter(|path| !path.is_empty()));
    let path = of_all.or(of_url)?;
    let earlier_rules = super::files_of_rules(flags);
    let reason = if of_all.is_some() && of_url.is_some() {
        "the sums of -streamAggr.config would be summed again"
    } else if of_url.is_some() && flags.list(super::flags::URL).len() > 1 {
        "it is only for some of the URLs"
    } else if earlier_rules
        .iter()
        .any(|(url, _)| url.is_none() || of_url.is_some())
    {
        "vmagent applies the rules of -remoteWrite.* before it"
    } else {
        return Some(path);
    };
    let message = format!("the stream aggregation cannot be converted: {reason}");
    let hint = "sums are made in the jobs: use -streamAggr.config alone, and move earlier rules to metric_relabel_configs";
    findings.add(Level::LeftOut, Place::START, &message, hint);
    None
}

impl Aggregation {
    pub(crate) fn convert(files: &[Value<'_>], external_labels: Vec<String>) -> Self {
        let mut all = Aggregation {
            external_labels,
            ..Aggregation::default()
        };
        let rules: Vec<Value<'_>> = files.iter().flat_map(|file| file.items()).collect();
        for rule in &rules {
            all.add(*rule);
        }
        if let Some(first) = rules.first().filter(|_| !all.blocks.is_empty()) {
            first.warn(
                "each sum gets the label summed_by, and can have several parts",
                "query it with sum(), such as sum(rate(…)), or with max() or min()",
            );
        }
        all
    }

    /// Adds the rules to a `prometheus.scrape`.
    pub(crate) fn add_to(&self, scrape: &mut Block) {
        if let Some(interval) = self.interval {
            scrape.set(
                "aggregate_interval",
                Expression::text(&format_duration(interval)),
            );
        }
        scrape.extend(self.blocks.clone());
    }

    fn add(&mut self, rule: Value<'_>) -> Option<()> {
        let mut section = rule.section();
        let written = section.require("interval")?;
        let Some(interval) = units::duration(written.text()?) else {
            written.expected("a duration such as 30s");
            return None;
        };
        let mut block = Block::new("aggregate", rule.place());
        section.copy(RELABELING, &mut block);
        section.copy(OTHERS, &mut block);
        let selectors = selectors(section.take("match"), &self.external_labels);
        let (argument, labels) = labels(&mut section);
        let dedup = section
            .take("dedup_interval")
            .and_then(Value::text)
            .and_then(units::duration);
        let keeps_names = section
            .take("keep_metric_names")
            .is_some_and(Value::is_true);
        let outputs = section
            .require("outputs")
            .map(Value::items)
            .unwrap_or_default();
        section.finish();
        if is_relabeled(rule) {
            return None;
        }
        let mut stem = format!(":{}", written.text()?);
        if !labels.is_empty() {
            stem += &format!("_{argument}_{}", labels.join("_"));
        }
        for output in outputs {
            let Some((how, value)) = operation_of(output, dedup == Some(interval)) else {
                continue;
            };
            for selector in &selectors {
                let mut block = block.clone().with("match", Expression::text(selector));
                block.set(argument, Expression::texts(&labels));
                block.set(how, Expression::text(value));
                let suffix = if keeps_names {
                    String::new()
                } else {
                    format!("{stem}_{}", output.text()?)
                };
                block.set("suffix", Expression::text(&suffix));
                if keeps_input(rule.context.flags) {
                    block.set("keep_raw", Expression::code("true"));
                }
                self.blocks.push(block);
            }
            self.note_interval(written, interval);
        }
        Some(())
    }

    fn note_interval(&mut self, place: Value<'_>, interval: Duration) {
        if self.interval.is_some_and(|other| other != interval) {
            place.warn(
                "the rules have different intervals, and all get the shortest",
                "",
            );
        }
        self.interval = Some(self.interval.unwrap_or(interval).min(interval));
    }
}

/// Returns the argument of a rule and its value for an output of vmagent, or reports why there is none.
fn operation_of(output: Value<'_>, has_one_sample: bool) -> Option<(&'static str, &'static str)> {
    match output.text()? {
        "max" => Some(("operation", "max")),
        "min" => Some(("operation", "min")),
        "count_series" => Some(("operation", "count")),
        "total_prometheus" => Some(("type", "counter")),
        "total" => {
            output.warn(
                "the first value of a series is added only if its page says that it was created after the last scrape",
                "",
            );
            Some(("type", "counter"))
        }
        "sum_samples" if has_one_sample => Some(("type", "gauge")),
        "sum_samples" => {
            output.refuse(
                "sum_samples adds several samples of a series",
                "for a sum of gauges, set dedup_interval to the interval",
            );
            None
        }
        "avg" => {
            let hint = "use sum_samples with dedup_interval, and count_series, and divide them in the query";
            output.refuse("the averages of several members cannot be combined", hint);
            None
        }
        other => {
            let hint = "use total for counters, max, min or count_series, or a recording rule in the store";
            output.refuse(&format!("the output {other:?} cannot be converted"), hint);
            None
        }
    }
}

fn is_relabeled(rule: Value<'_>) -> bool {
    let keys = [
        "drop_input_labels",
        "input_relabel_configs",
        "output_relabel_configs",
    ];
    keys.into_iter().any(|key| {
        rule.section()
            .take(key)
            .is_some_and(|value| !value.is_blank())
    })
}

fn keeps_input(flags: &Flags) -> bool {
    FLAGS
        .iter()
        .any(|[config, keep]| flags.value(config).is_some() && flags.value(keep) == Some("true"))
}

/// Returns `by` or `without`, and its labels in the order in which they are in the name of a sum.
fn labels<'a>(section: &mut Section<'a>) -> (&'static str, Vec<&'a str>) {
    let (by, without) = (section.items("by"), section.items("without"));
    if let (Some(first), false) = (by.first(), without.is_empty()) {
        first.report(
            Level::Fatal,
            "a rule has either by or without",
            "remove one of them",
        );
    }
    let (argument, labels) = if by.is_empty() {
        ("without", without)
    } else {
        ("by", by)
    };
    let mut labels: Vec<&str> = labels.into_iter().filter_map(Value::text).collect();
    labels.retain(|label| *label != "__name__");
    labels.sort_unstable();
    labels.dedup();
    (argument, labels)
}

/// Returns a selector of PromQL for each alternative of `match`.
fn selectors(given: Option<Value<'_>>, external_labels: &[String]) -> Vec<String> {
    let Some(given) = given else {
        return vec!["{}".to_owned()];
    };
    let is_external = |matcher: &Matcher| external_labels.contains(&matcher.label);
    let mut all = Vec::new();
    for one in if given.is_list() {
        given.items()
    } else {
        vec![given]
    } {
        let text = one.text().unwrap_or_default();
        match selector::parse(text)
            .filter(|_| !one.has_variables())
            .as_deref()
        {
            Some(alternatives) if alternatives.iter().flatten().any(is_external) => one.refuse(
                "`match` names an external label, which series get only after their sums",
                "remove it from `match`, or give the targets this label",
            ),
            Some([_]) => all.push(text.to_owned()),
            Some(alternatives) => all.extend(alternatives.iter().map(|matchers| written(matchers))),
            None => one.expected("a series selector"),
        }
    }
    all
}

fn written(matchers: &[Matcher]) -> String {
    let write = |matcher: &Matcher| {
        let operator = if matcher.must_match { "=~" } else { "!~" };
        format!("{}{operator}{}", matcher.label, quote(&matcher.regex))
    };
    format!(
        "{{{}}}",
        matchers.iter().map(write).collect::<Vec<_>>().join(", ")
    )
}
