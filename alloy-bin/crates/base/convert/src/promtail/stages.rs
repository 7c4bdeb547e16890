//! Promtail's `pipeline_stages`, which become the stages of `loki.process`.

use alloy_config::did_you_mean;

use crate::field::Kind::{
    Boolean, Custom, Duration, File, Keyword, List, Map, Needless, Number, Size, Text,
};
use crate::field::{Field, Kind, same};
use crate::output::{Block, Expression};
use crate::value::Value;

/// The form of the settings of a stage.
enum Form {
    /// A mapping with these settings.
    Settings(&'static [Field]),
    /// A list or a mapping that becomes the argument `values`.
    Values(Kind),
    /// A mapping of metrics by their names.
    Metrics,
}
use Form::{Metrics, Settings, Values};

const SOURCE: Field = same("source", Text);
const REASON: Field = same("drop_counter_reason", Text);

/// The name of each stage in Promtail, its name here, and its form.
const STAGES: &[(&str, &str, Form)] = &[
    ("cri", "stage.cri", Settings(CRI)),
    ("decolorize", "stage.decolorize", Settings(&[])),
    ("docker", "stage.docker", Settings(&[])),
    ("drop", "stage.drop", Settings(DROP)),
    ("geoip", "stage.geoip", Settings(GEOIP)),
    ("json", "stage.json", Settings(JSON)),
    ("labelallow", "stage.label_keep", Values(List(&Text))),
    ("labeldrop", "stage.label_drop", Values(List(&Text))),
    ("labels", "stage.labels", Values(Map(&Text))),
    ("limit", "stage.limit", Settings(LIMIT)),
    ("logfmt", "stage.logfmt", Settings(LOGFMT)),
    ("match", "stage.match", Settings(MATCH)),
    ("metrics", "stage.metrics", Metrics),
    ("multiline", "stage.multiline", Settings(MULTILINE)),
    (
        "non_indexed_labels",
        "stage.structured_metadata",
        Values(Map(&Text)),
    ),
    ("output", "stage.output", Settings(&[SOURCE])),
    ("pack", "stage.pack", Settings(PACK)),
    ("regex", "stage.regex", Settings(REGEX)),
    ("replace", "stage.replace", Settings(REPLACE)),
    ("sampling", "stage.sampling", Settings(SAMPLING)),
    ("static_labels", "stage.static_labels", Values(Map(&Text))),
    (
        "structured_metadata",
        "stage.structured_metadata",
        Values(Map(&Text)),
    ),
    ("template", "stage.template", Settings(TEMPLATE)),
    ("tenant", "stage.tenant", Settings(TENANT)),
    ("timestamp", "stage.timestamp", Settings(TIMESTAMP)),
];

const CRI: &[Field] = &[
    same("max_partial_lines", Number),
    same("max_partial_line_size", Size),
    same("max_partial_line_size_truncate", Boolean),
];
const DROP: &[Field] = &[
    same("source", Custom(drop_sources)),
    same("separator", Text),
    same("value", Custom(drop_value)),
    same("expression", Text),
    same("older_than", Duration),
    same("longer_than", Size),
    REASON,
];
const GEOIP: &[Field] = &[same("db", File), same("db_type", Text), SOURCE];
const JSON: &[Field] = &[
    same("expressions", Map(&Text)),
    SOURCE,
    same("drop_malformed", Boolean),
];
const LIMIT: &[Field] = &[
    same("rate", Number),
    same("burst", Number),
    same("drop", Boolean),
    same("by_label_name", Text),
    same("max_distinct_labels", Number),
];
const LOGFMT: &[Field] = &[same("mapping", Map(&Text)), SOURCE];
const MATCH: &[Field] = &[
    same("selector", Text),
    same("action", Text),
    REASON,
    same("pipeline_name", Needless),
    same("stages", Custom(nested_stages)),
];
const MULTILINE: &[Field] = &[
    same("firstline", Text),
    same("max_lines", Number),
    same("max_wait_time", Duration),
];
const PACK: &[Field] = &[
    same("labels", List(&Text)),
    same("ingest_timestamp", Boolean),
];
const REGEX: &[Field] = &[same("expression", Text), SOURCE];
const REPLACE: &[Field] = &[same("expression", Text), same("replace", Text), SOURCE];
const SAMPLING: &[Field] = &[same("rate", Number), REASON];
const TEMPLATE: &[Field] = &[SOURCE, same("template", Text)];
const TENANT: &[Field] = &[same("label", Text), SOURCE, same("value", Text)];
const TIMESTAMP: &[Field] = &[
    SOURCE,
    same("format", Text),
    same("fallback_formats", List(&Text)),
    same("location", Text),
    same("action_on_failure", Text),
];

const METRIC: &[Field] = &[
    same("prefix", Text),
    same("description", Text),
    SOURCE,
    same("max_idle_duration", Duration),
];
const COUNTER: &[Field] = &[
    same("action", Keyword),
    same("value", Text),
    same("match_all", Boolean),
    same("count_entry_bytes", Boolean),
];
const GAUGE: &[Field] = &[same("action", Keyword), same("value", Text)];
const HISTOGRAM: &[Field] = &[same("buckets", List(&Number)), same("value", Text)];

/// The labels that Promtail's `geoip` sets for each `db_type`, without `geoip_`.
const CITY_LABELS: &str = "city_name country_name continent_name continent_code location_latitude location_longitude postal_code timezone subdivision_name subdivision_code";
const ASN_LABELS: &str = "autonomous_system_number autonomous_system_organization";

/// Converts a list of stages.
pub(super) fn convert(entries: Vec<Value<'_>>) -> Vec<Block> {
    let mut blocks = Vec::new();
    for entry in entries {
        match entry.entries()[..] {
            [stage] => convert_stage(stage, &mut blocks),
            [_, second, ..] => second.refuse(
                "a stage must have one key, as in Promtail",
                "indent the settings of a stage deeper than its name, and begin each stage with a dash",
            ),
            [] => {}
        }
    }
    blocks
}

fn convert_stage(stage: Value<'_>, blocks: &mut Vec<Block>) {
    let key = stage.key();
    let Some((_, name, form)) = STAGES.iter().find(|(known, ..)| *known == key) else {
        if key == "eventlogmessage" {
            return stage.refuse_setting("extract the values with a stage `regex`");
        }
        let hint = did_you_mean(key, STAGES.iter().map(|(known, ..)| *known));
        let hint = hint
            .as_deref()
            .unwrap_or("Promtail 3 has no such stage: remove it");
        return stage.refuse(&format!("unknown stage {key:?}"), hint);
    };
    let mut block = Block::new(name, stage.place());
    match form {
        Settings(fields) => copy_leniently(stage, fields, &mut block),
        Values(kind) => {
            let Some(mut values) = kind.convert(stage) else {
                return;
            };
            // Promtail skips a static label without a value. The agent would remove the label.
            if let ("static_labels", Expression::Object(labels)) = (key, &mut values) {
                labels.retain(|(_, value)| *value != Expression::text(""));
            }
            if values == Expression::Object(Vec::new()) {
                return stage.warn(&format!("this stage {key:?} sets nothing"), "");
            }
            block.set("values", values);
        }
        Metrics => block.extend(stage.entries().into_iter().filter_map(metric).collect()),
    }
    // These arguments give the stages the behaviour of Promtail's.
    match key {
        "multiline" => block.set("trim_newlines", Expression::code("false")),
        "timestamp" => block.set("action_on_duplicate_timestamp", Expression::text("keep")),
        "pack" => block.set_default("labels", Expression::List(Vec::new())),
        _ => {}
    }
    let labels = (key == "geoip").then(|| geoip_labels(&block, stage));
    blocks.push(block);
    blocks.extend(labels);
}

fn copy_leniently(value: Value<'_>, fields: &'static [Field], block: &mut Block) {
    let mut section = value.section().lenient();
    section.copy(fields, block);
    section.finish();
}

fn nested_stages(stages: Value<'_>, block: &mut Block) {
    block.extend(convert(stages.items()));
}

fn drop_sources(sources: Value<'_>, block: &mut Block) {
    let names = if sources.is_list() {
        sources.items()
    } else {
        vec![sources]
    };
    let names: Vec<&str> = names.into_iter().filter_map(Value::text).collect();
    if let Some(names) = sources.string_of(&names.join(",")) {
        block.set_from("source", names, sources.place());
    }
}

/// Converts `value`. An empty one is a condition in Promtail, but means no condition in the agent.
fn drop_value(value: Value<'_>, block: &mut Block) {
    if value.text() == Some("") {
        block.set_from("expression", Expression::text("^$"), value.place());
    } else if let Some(text) = value.string() {
        block.set_from("value", text, value.place());
    }
}

fn geoip_labels(geoip: &Block, stage: Value<'_>) -> Block {
    let is_asn = geoip.argument("db_type") == Some(&Expression::text("asn"));
    let names = if is_asn { ASN_LABELS } else { CITY_LABELS };
    let label = |name| (format!("geoip_{name}"), Expression::text(""));
    Block::new("stage.labels", stage.place())
        .explained("Promtail's geoip sets labels.")
        .with(
            "values",
            Expression::Object(names.split(' ').map(label).collect()),
        )
}

fn metric(metric: Value<'_>) -> Option<Block> {
    let mut section = metric.section().lenient();
    let kind = section.require("type")?;
    let (name, fields) = match kind.text()?.to_ascii_lowercase().as_str() {
        "counter" => ("metric.counter", COUNTER),
        "gauge" => ("metric.gauge", GAUGE),
        "histogram" => ("metric.histogram", HISTOGRAM),
        _ => {
            kind.expected("Counter, Gauge or Histogram");
            return None;
        }
    };
    let mut block = Block::new(name, metric.place())
        .with("name", Expression::text(metric.key()))
        .with("prefix", Expression::text("promtail_custom_"));
    section.copy(METRIC, &mut block);
    if let Some(config) = section.take("config") {
        copy_leniently(config, fields, &mut block);
    }
    section.finish();
    if name == "metric.histogram" {
        block.set_default("buckets", Expression::List(Vec::new()));
    }
    Some(block)
}
