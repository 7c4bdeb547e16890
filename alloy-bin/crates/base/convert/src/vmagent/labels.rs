//! The labels that mean something to vmagent alone. A job that uses one is reported, because the result would differ.

use super::conditions;
use crate::Format;
use crate::rules::{Rules, action, regex, setting, sources};
use crate::value::Value;

/// The labels with which a target gets a setting, and the alternatives.
const SETTINGS: [(&str, &str); 5] = [
    (
        "__tenant_id__",
        "set the labels vm_account_id and vm_project_id instead, or use tenant_label for a header",
    ),
    (
        "__series_limit__",
        "give these targets a job with series_limit",
    ),
    (
        "__sample_limit__",
        "give these targets a job with sample_limit",
    ),
    (
        "__label_limit__",
        "give these targets a job with label_limit",
    ),
    (
        "__max_scrape_size__",
        "give these targets a job with max_scrape_size",
    ),
];

/// The beginnings of the labels that vmagent makes of tags, and the alternatives.
const OF_TAGS: [(&str, &str); 6] = [
    ("__meta_consul_tag_", CONSUL),
    ("__meta_consul_tagpresent_", CONSUL),
    ("__meta_consulagent_tag_", CONSUL),
    ("__meta_consulagent_tagpresent_", CONSUL),
    ("__meta_nomad_tag_", NOMAD),
    ("__meta_nomad_tagpresent_", NOMAD),
];
const CONSUL: &str = "match __meta_consul_tags, which has all tags between commas";
const NOMAD: &str = "match __meta_nomad_tags, which has all tags between commas";

/// The labels of the role `service` that vmagent also gives to the endpoints of a Service.
const OF_ENDPOINTS: [(&str, &str); 3] = [
    ("__meta_kubernetes_service_type", SERVICE),
    ("__meta_kubernetes_service_cluster_ip", SERVICE),
    ("__meta_kubernetes_service_external_name", SERVICE),
];
const SERVICE: &str =
    "only the role service has it here; use a label or an annotation of the Service";

/// Reports the labels of a job's static targets and rules that would lose their effect.
pub(crate) fn report_own_labels(job: Value<'_>, rules: &Rules<'_>) {
    for (label, place) in labels_set_by(job, rules) {
        if let Some((_, hint)) = SETTINGS.iter().find(|(known, _)| *known == label) {
            report(
                place,
                &format!("the label {label} is a setting only in vmagent"),
                hint,
            );
        }
    }
    let mut missing = OF_TAGS.to_vec();
    if finds_endpoints(job) {
        missing.extend(OF_ENDPOINTS);
    }
    for &rule in rules.all() {
        for text in texts_with_labels(rule) {
            for (start, hint) in &missing {
                let Some(label) = name_in(&text, start).filter(|name| !rules.may_set(name)) else {
                    continue;
                };
                report(
                    rule,
                    &format!("only vmagent discovers the label {label}"),
                    hint,
                );
            }
        }
    }
}

/// Warns of each label of a job that vmagent would replace by an external label.
pub(crate) fn report_replaced_labels(job: Value<'_>, rules: &Rules<'_>, external: &[&str]) {
    if job.context.options.format != Format::Vmagent {
        return;
    }
    for (label, place) in labels_set_by(job, rules) {
        if external.contains(&label) {
            place.warn(
                &format!("the label {label} keeps this value, which vmagent replaces by that of its external label"),
                "remove it here to keep your series",
            );
        }
    }
}

/// Prometheus ignores these labels, too, so they are no error in its files.
fn report(place: Value<'_>, message: &str, hint: &str) {
    match place.context.options.format {
        Format::Vmagent => place.refuse(message, hint),
        _ => place.warn(message, hint),
    }
}

/// Returns the names that static targets have or that rules set, each with its place.
fn labels_set_by<'a>(job: Value<'a>, rules: &Rules<'a>) -> Vec<(&'a str, Value<'a>)> {
    let mut found = Vec::new();
    for group in job.section().items("static_configs") {
        let labels = group.section().take("labels").map(Value::entries);
        found.extend(labels.into_iter().flatten().map(|one| (one.key(), one)));
    }
    for &rule in rules.all() {
        let key = match action(rule).as_str() {
            "labelmap" => "replacement",
            "keepequal" | "dropequal" => continue,
            _ => "target_label",
        };
        let name = setting(rule, key).and_then(Value::text);
        found.extend(name.map(|name| (name, rule)));
    }
    found
}

/// Returns the names, selectors and expressions with which a rule chooses the labels that it reads.
fn texts_with_labels(rule: Value<'_>) -> Vec<String> {
    let mut texts = sources(rule);
    texts.extend(conditions(rule).into_iter().filter_map(Value::text));
    let mut texts: Vec<String> = texts.into_iter().map(str::to_owned).collect();
    match action(rule).as_str() {
        "labelmap" => texts.push(regex(rule)),
        "keepequal" | "dropequal" => {
            let other = setting(rule, "target_label").and_then(Value::text);
            texts.extend(other.map(str::to_owned));
        }
        _ => {}
    }
    texts
}

/// Returns the first name in a text that begins with `start`.
fn name_in<'t>(text: &'t str, start: &str) -> Option<&'t str> {
    let rest = &text[text.find(start)?..];
    rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .next()
}

fn finds_endpoints(job: Value<'_>) -> bool {
    let is_of_endpoints = |entry: Value<'_>| {
        let role = entry.section().take("role").and_then(Value::text);
        role.is_some_and(|role| role.starts_with("endpoint"))
    };
    let entries = job.section().items("kubernetes_sd_configs");
    entries.into_iter().any(is_of_endpoints)
}
