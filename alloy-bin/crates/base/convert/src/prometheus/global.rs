//! The section `global` and the feature flags: the defaults of all jobs, and the external labels.

use std::time::Duration;

use super::{Files, sharing, with_role};
use crate::documents::Role;
use crate::field::Kind::{Boolean, Ignored, List, Needless, Number, Size, Text};
use crate::field::{Field, renamed, same};
use crate::output::{Block, Expression};
use crate::rules::Rules;
use crate::section::Section;
use crate::value::Value;
use crate::{Format, units, variables, vmagent};

/// The settings that `global` and each job have.
pub(super) const INHERITED: &[Field] = &[
    same("scrape_protocols", List(&Text)),
    same("body_size_limit", Size),
    same("sample_limit", Number),
    same("target_limit", Number),
    same("label_limit", Number),
    same("label_name_length_limit", Number),
    same("label_value_length_limit", Number),
    same("metric_name_validation_scheme", Text),
    same("metric_name_escaping_scheme", Text),
    same("scrape_native_histograms", Boolean),
    renamed(
        "always_scrape_classic_histograms",
        "scrape_classic_histograms",
        Boolean,
    ),
    renamed("extra_scrape_metrics", "extra_metrics", Boolean),
    same("convert_classic_histograms_to_nhcb", Boolean),
    same(
        "scrape_failure_log_file",
        Ignored("the agent's log has the errors"),
    ),
    same("keep_dropped_targets", Needless),
];

/// The settings for rules and queries, which are reported with the rules.
const OF_THE_SERVER: &[Field] = &[
    same("evaluation_interval", Needless),
    same("rule_query_offset", Needless),
    same("query_log_file", Needless),
];

/// The interval and the timeout of scrapes.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

impl Pace {
    pub(super) const DEFAULT: Pace = Pace {
        interval: Duration::from_secs(60),
        timeout: Duration::from_secs(10),
    };

    /// Returns this pace with the settings of a section. An inherited timeout is at most the interval.
    pub(super) fn overridden(self, section: &mut Section<'_>) -> Pace {
        let interval = take_duration(section, "scrape_interval").unwrap_or(self.interval);
        let mut timeout = take_duration(section, "scrape_timeout");
        // Prometheus refuses a longer timeout. The global one of vmagent may be meant for a job with a longer interval.
        if section.whole().context.options.format == Format::Vmagent
            && section.whole().key() != "global"
        {
            timeout = timeout.map(|timeout| timeout.min(interval));
        }
        Pace {
            interval,
            timeout: timeout.unwrap_or(self.timeout.min(interval)),
        }
    }
}

/// The settings that apply to all jobs.
pub(super) struct Global<'a> {
    pub(super) pace: Pace,
    /// The default arguments of `prometheus.scrape`.
    pub(super) scrape: Block,
    pub(super) external_labels: Vec<(String, Expression)>,
    /// The rules that vmagent puts before those of each job.
    pub(super) target_rules: Rules<'a>,
    pub(super) series_rules: Rules<'a>,
}

impl<'a> Global<'a> {
    pub(super) fn take(root: &mut Section<'a>, files: &Files<'a>) -> Self {
        let mut global = Global {
            pace: Pace::DEFAULT,
            scrape: Block::new("", root.whole().place()),
            external_labels: Vec::new(),
            target_rules: Rules::default(),
            series_rules: Rules::default(),
        };
        global.enable_features(root.whole());
        if let Some(value) = root.take("global") {
            let mut section = value.section();
            global.pace = Pace::DEFAULT.overridden(&mut section);
            section.copy(INHERITED, &mut global.scrape);
            section.copy(OF_THE_SERVER, &mut global.scrape);
            global.target_rules = Rules::take(&mut section, "relabel_configs");
            global.series_rules = Rules::take(&mut section, "metric_relabel_configs");
            global.add_external_labels(&mut section);
            section.finish();
        }
        for flags in with_role(files, Role::Flags) {
            let mut section = flags.section();
            global.add_external_labels(&mut section);
            section.copy(INHERITED, &mut global.scrape);
            section.copy(vmagent::SERIES_LIMIT, &mut global.scrape);
            global
                .scrape
                .set("honor_timestamps", Expression::code("false"));
        }
        let external = global.external_labels.iter().map(|(name, _)| name.clone());
        vmagent::Aggregation::convert(&with_role(files, Role::Aggregation), external.collect())
            .add_to(&mut global.scrape);
        let any_name = Expression::text("utf8");
        global
            .scrape
            .set_default("metric_name_validation_scheme", any_name);
        global
    }

    fn add_external_labels(&mut self, section: &mut Section<'_>) {
        let labels = section.take("external_labels").map(Value::entries);
        for label in labels.unwrap_or_default() {
            let Some(mut value) = label.string() else {
                continue;
            };
            if label.context.options.format == Format::Prometheus {
                value = variables::external_label(label.text().unwrap_or_default());
            }
            if sharing::keeps_label(label, &value.written()) {
                self.external_labels.retain(|(name, _)| name != label.key());
                self.external_labels.push((label.key().to_owned(), value));
            }
        }
    }

    fn enable_features(&mut self, root: Value<'_>) {
        let on = || Expression::code("true");
        for feature in root.context.flags.list("enable-feature") {
            match feature {
                "native-histograms" => self.scrape.set("scrape_native_histograms", on()),
                "extra-scrape-metrics" => self.scrape.set("extra_metrics", on()),
                "agent" | "expand-external-labels" | "no-default-scrape-port" | "utf8-names" => {}
                "created-timestamp-zero-ingestion" | "type-and-unit-labels" => {
                    let message = format!("the feature {feature:?} cannot be converted");
                    root.refuse(&message, "remove it from the extra arguments");
                }
                _ => root.warn(&format!("the feature {feature:?} has no effect here"), ""),
            }
        }
    }
}

/// Returns a duration that is set. Zero stands for the default.
fn take_duration(section: &mut Section<'_>, key: &'static str) -> Option<Duration> {
    let value = section.take(key)?;
    let duration = units::duration(value.text()?);
    if duration.is_none() {
        value.expected("a duration such as 30s");
    }
    duration.filter(|duration| !duration.is_zero())
}
