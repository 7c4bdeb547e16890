//! One of the `scrape_configs`: discovery, `discovery.relabel`, `prometheus.scrape` and `prometheus.relabel`.

use std::collections::BTreeSet;

use alloy_config::format_duration;

use super::global::{Global, INHERITED, Pace};
use crate::discovery::{self, Group};
use crate::field::Kind::{Boolean, List, Map, Number, Text};
use crate::field::{Field, renamed, same};
use crate::http_client::CLIENT;
use crate::output::{Block, Expression, Output};
use crate::rules::{Rules, escape_replacement, filter};
use crate::section::Section;
use crate::value::Value;

const SCRAPE: &[Field] = &[
    same("scheme", Text),
    same("metrics_path", Text),
    same("params", Map(&List(&Text))),
    same("honor_labels", Boolean),
    same("honor_timestamps", Boolean),
    same("track_timestamps_staleness", Boolean),
    same("enable_compression", Boolean),
    same("scrape_classic_histograms", Boolean),
    same("native_histogram_bucket_limit", Number),
    same("native_histogram_min_bucket_factor", Number),
    renamed("fallback_scrape_protocol", "scrape_fallback_protocol", Text),
];

/// The series that report on a scrape. Prometheus does not apply `metric_relabel_configs` to them.
const REPORTS: &str = "up|scrape_(duration_seconds|samples_scraped|samples_post_metric_relabeling|series_added|timeout_seconds|sample_limit|body_size_bytes)";

/// The limits that Prometheus applies after `metric_relabel_configs`.
const LIMITS: [&str; 4] = [
    "sample_limit",
    "label_limit",
    "label_name_length_limit",
    "label_value_length_limit",
];

/// The state that the jobs of a file share.
pub(super) struct Jobs<'g> {
    global: &'g Global,
    receivers: Expression,
    names: BTreeSet<String>,
    /// The component that passes the reports on scrapes around the rules, once a job needs it.
    reports: Option<Block>,
}

impl<'g> Jobs<'g> {
    pub(super) fn new(global: &'g Global, writer: Option<&Block>) -> Self {
        let receiver = writer.map(|writer| writer.export("receiver"));
        Jobs {
            global,
            receivers: Expression::List(receiver.into_iter().collect()),
            names: BTreeSet::new(),
            reports: None,
        }
    }

    pub(super) fn convert(&mut self, entry: Value<'_>, output: &mut Output) {
        let mut job = entry.section();
        let Some(name) = job.require("job_name").and_then(Value::text) else {
            return;
        };
        if !self.names.insert(name.to_owned()) {
            return entry.refuse(
                &format!("the job {name:?} is repeated"),
                "give it another name",
            );
        }
        let pace = self.global.pace.overridden(&mut job);
        let targets = targets(&mut job, name, pace, output);
        let mut scrape = output.component("prometheus.scrape", name, entry.place());
        scrape.set("job_name", Expression::text(name));
        scrape.set("targets", targets);
        scrape.set("forward_to", self.receivers.clone());
        scrape.set(
            "scrape_interval",
            Expression::text(&format_duration(pace.interval)),
        );
        if pace.timeout != Pace::DEFAULT.timeout {
            scrape.set(
                "scrape_timeout",
                Expression::text(&format_duration(pace.timeout)),
            );
        }
        for table in [SCRAPE, INHERITED, CLIENT] {
            job.copy(table, &mut scrape);
        }
        scrape.inherit(&self.global.scrape);
        if entry.context.options.clustering {
            let clustering = Block::new("clustering", entry.place());
            scrape.push(clustering.with("enabled", Expression::code("true")));
        }
        let rules = Rules::take(&mut job, "metric_relabel_configs");
        job.finish();
        if rules.is_empty() {
            return output.push(scrape);
        }
        warn_of_limits(entry, &scrape);
        let mut relabel = output.component("prometheus.relabel", name, entry.place());
        relabel.set("forward_to", self.receivers.clone());
        let skip = filter("drop", "__name__", Expression::text(REPORTS), entry.place());
        relabel.push(
            skip.explained("The reports on a scrape go around these rules, as in Prometheus."),
        );
        relabel.extend(rules.blocks("rule"));
        let receivers = vec![relabel.export("receiver"), self.reports(entry, output)];
        scrape.set("forward_to", Expression::List(receivers));
        output.push(scrape);
        output.push(relabel);
    }

    /// Adds the components that the jobs share.
    pub(super) fn finish(self, output: &mut Output) {
        if let Some(reports) = self.reports {
            output.push(reports);
        }
    }

    /// Returns the receiver that forwards only the reports on scrapes.
    fn reports(&mut self, entry: Value<'_>, output: &mut Output) -> Expression {
        let reports = self.reports.get_or_insert_with(|| {
            let mut reports = output
                .component("prometheus.relabel", "scrape_reports", entry.place())
                .explained("Forwards the reports on scrapes, to which metric_relabel_configs do not apply.")
                .with("forward_to", self.receivers.clone());
            reports.push(filter("keep", "__name__", Expression::text(REPORTS), entry.place()));
            reports
        });
        reports.export("receiver")
    }
}

/// Adds the components that find and relabel the targets of a job, and returns the targets.
fn targets(job: &mut Section<'_>, name: &str, pace: Pace, output: &mut Output) -> Expression {
    let rules = Rules::take(job, "relabel_configs");
    let groups = Group::take_all(job);
    let fixed: Vec<Expression> = groups.iter().flat_map(Group::targets).collect();
    if job.whole().context.options.clustering {
        groups.iter().for_each(warn_of_loopback);
    }
    let mut lists = Vec::new();
    if !fixed.is_empty() {
        lists.push(Expression::List(fixed));
    }
    for mechanism in discovery::take_mechanisms(job) {
        for (_, component) in discovery::components(mechanism, name, output) {
            lists.push(component.export("targets"));
            output.push(component);
        }
    }
    let targets = Expression::joined(lists);
    if rules.is_empty() {
        return targets;
    }
    if let Some(rule) = rules.remover_of("job") {
        let message = "targets from which this rule removes the label job get the job's name again";
        rule.warn(message, "remove the label in write_relabel_configs instead");
    }
    let place = job.whole().place();
    let mut relabel = output.component("discovery.relabel", name, place);
    relabel.set("targets", targets);
    for (label, value) in labels_of_job(job.whole(), name, pace) {
        if rules.may_read(&label) {
            let rule = Block::new("rule", place)
                .explained("Prometheus sets this label before the rules, unless the target has it.")
                .with("source_labels", Expression::texts(&[&label]))
                .with("regex", Expression::text(""))
                .with(
                    "target_label",
                    Expression::text(&escape_replacement(&label)),
                )
                .with("replacement", Expression::text(&escape_replacement(&value)));
            relabel.push(rule);
        }
    }
    relabel.extend(rules.blocks("rule"));
    let targets = relabel.export("output");
    output.push(relabel);
    targets
}

/// Returns the labels that Prometheus makes of the settings of a job.
fn labels_of_job(entry: Value<'_>, name: &str, pace: Pace) -> Vec<(String, String)> {
    let mut job = entry.section();
    let mut setting = |key, default| {
        job.take(key)
            .and_then(Value::text)
            .unwrap_or(default)
            .to_owned()
    };
    let mut labels = vec![
        ("job".to_owned(), name.to_owned()),
        ("__scheme__".to_owned(), setting("scheme", "http")),
        (
            "__metrics_path__".to_owned(),
            setting("metrics_path", "/metrics"),
        ),
        (
            "__scrape_interval__".to_owned(),
            format_duration(pace.interval),
        ),
        (
            "__scrape_timeout__".to_owned(),
            format_duration(pace.timeout),
        ),
    ];
    for parameter in job.take("params").map(Value::entries).unwrap_or_default() {
        if let Some(first) = parameter.items().first().and_then(|first| first.text()) {
            labels.push((format!("__param_{}", parameter.key()), first.to_owned()));
        }
    }
    labels
}

fn warn_of_limits(entry: Value<'_>, scrape: &Block) {
    for limit in LIMITS {
        if scrape
            .argument(limit)
            .is_some_and(|value| value.written() != "0")
        {
            let message = format!(
                "{limit} applies before metric_relabel_configs here, and after them in Prometheus"
            );
            entry.warn(
                &message,
                "raise the limit if pages exceed it without the rules",
            );
        }
    }
}

fn warn_of_loopback(group: &Group<'_>) {
    for address in &group.addresses {
        let text = address.text().unwrap_or_default();
        if ["localhost:", "127.", "[::1]"]
            .iter()
            .any(|start| text.starts_with(start))
        {
            let message = "in a cluster, this address means whichever member owns the target";
            address.warn(message, "use an address that all members reach");
        }
    }
}
