//! One of the `scrape_configs`: discovery, `discovery.relabel` and `prometheus.scrape`.

use std::collections::BTreeSet;

use alloy_go_compat::duration::format_duration;

use super::global::{Global, INHERITED, Pace};
use super::sharing::{self, Shards};
use crate::discovery::{self, Group};
use crate::field::Kind::{Boolean, List, Map, Number, Text};
use crate::field::{Field, renamed, same};
use crate::http_client::CLIENT;
use crate::output::{Block, Expression, Output};
use crate::rules::{Rules, escape_replacement};
use crate::section::Section;
use crate::value::Value;
use crate::{Clustering, Format, vmagent};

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

/// The state that the jobs of a file share.
pub(super) struct Jobs<'g> {
    global: &'g Global<'g>,
    receivers: Expression,
    names: BTreeSet<String>,
    shards: Shards,
}

impl<'g> Jobs<'g> {
    pub(super) fn new(
        global: &'g Global<'g>,
        writer: Option<&Block>,
        entries: &[Value<'_>],
    ) -> Self {
        let receiver = writer.map(|writer| writer.export("receiver"));
        Jobs {
            global,
            receivers: Expression::List(receiver.into_iter().collect()),
            names: BTreeSet::new(),
            shards: Shards::of(entries),
        }
    }

    pub(super) fn convert(&mut self, entry: Value<'g>, output: &mut Output) {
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
        let own_rules = Rules::take(&mut job, "relabel_configs");
        let mut rules = self.global.target_rules.followed_by(&own_rules);
        self.shards.remove(&mut rules);
        vmagent::report_own_labels(entry, &rules);
        let external = self.global.external_labels.iter();
        let external: Vec<&str> = external.map(|(name, _)| name.as_str()).collect();
        vmagent::report_replaced_labels(entry, &rules, &external);
        let targets = targets(&mut job, &rules, name, pace, output);
        let mut scrape = output.component("prometheus.scrape", name, entry.place());
        scrape.set("job_name", text(entry, name));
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
        for table in [
            SCRAPE,
            INHERITED,
            CLIENT,
            vmagent::SETTINGS,
            vmagent::SERIES_LIMIT,
        ] {
            job.copy(table, &mut scrape);
        }
        scrape.inherit(&self.global.scrape);
        if entry.context.options.clustering != Clustering::Off {
            let clustering = Block::new("clustering", entry.place());
            scrape.push(clustering.with("enabled", Expression::code("true")));
        }
        let own_rules = Rules::take(&mut job, "metric_relabel_configs");
        let rules = self.global.series_rules.followed_by(&own_rules);
        sharing::name_shards_of_series(&rules);
        scrape.extend(rules.blocks("metric_relabel_config"));
        job.finish();
        output.push(scrape);
    }
}

/// Converts a text of a job, which may have variables.
fn text(job: Value<'_>, text: &str) -> Expression {
    job.string_of(text).unwrap_or(Expression::text(""))
}

/// Adds the components that find and relabel the targets of a job, and returns the targets.
fn targets(
    job: &mut Section<'_>,
    rules: &Rules<'_>,
    name: &str,
    pace: Pace,
    output: &mut Output,
) -> Expression {
    refuse_labels_of_settings(job.whole());
    let groups = Group::take_all(job);
    let fixed: Vec<Expression> = groups.iter().flat_map(Group::targets).collect();
    if job.whole().context.options.clustering != Clustering::Off {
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
    let last_rules = match job.whole().context.options.format {
        Format::Vmagent => vmagent::address_rules(job.whole(), rules),
        _ => Vec::new(),
    };
    if rules.is_empty() && last_rules.is_empty() {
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
                .with(
                    "replacement",
                    text(job.whole(), &escape_replacement(&value)),
                );
            relabel.push(rule);
        }
    }
    relabel.extend(rules.blocks("rule"));
    relabel.extend(last_rules);
    let targets = relabel.export("output");
    output.push(relabel);
    targets
}

/// Refuses the labels by which Prometheus gives single targets settings that the agent has only for whole components.
fn refuse_labels_of_settings(value: Value<'_>) {
    const HISTOGRAMS: &str = "put these targets into a job of their own, which has the setting";
    const LABELS: [(&str, &str); 4] = [
        ("__unix_socket__", "let the program listen on a port"),
        ("__scrape_native_histograms__", HISTOGRAMS),
        ("__always_scrape_classic_histograms__", HISTOGRAMS),
        ("__convert_classic_histograms_to_nhcb__", HISTOGRAMS),
    ];
    let mut job = value.section().lenient();
    let rules = job.items("relabel_configs").into_iter();
    let set = rules.filter_map(|rule| rule.section().take("target_label"));
    let set = set.map(|label| (label, label.text().unwrap_or_default()));
    let groups = job.items("static_configs").into_iter();
    let fixed = groups.filter_map(|group| group.section().take("labels"));
    let fixed = fixed
        .flat_map(Value::entries)
        .map(|label| (label, label.key()));
    for (place, label) in set.chain(fixed) {
        if let Some((_, hint)) = LABELS.iter().find(|(name, _)| *name == label) {
            place.refuse(
                &format!("the label {label} has no effect in this agent"),
                hint,
            );
        }
    }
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
