//! Converts the `stage.NAME` blocks to stages.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::stages::{
    Cri, CutPlace, CutRule, Drop, GeoIp, GeoKind, Json, LabelSource, Limit, Logfmt, Luhn, Mapping,
    Match, Multiline, OnDuplicate, OnFailure, Pack, Pattern, Regex, Replace, Sampling, Selector,
    Stage, Template, Tenant, Timestamp, label_name,
};
use alloy_config::{Body, ConversionError, FromValue, Value};
use alloy_go_compat::size::ByteSize;
use alloy_go_compat::time::TimeFormat;

mod metrics;

/// The supported stages.
pub(super) const NAMES: [&str; 29] = [
    "stage.cri",
    "stage.decolorize",
    "stage.docker",
    "stage.drop",
    "stage.geoip",
    "stage.json",
    "stage.label_drop",
    "stage.label_keep",
    "stage.labels",
    "stage.limit",
    "stage.logfmt",
    "stage.luhn",
    "stage.match",
    "stage.metrics",
    "stage.multiline",
    "stage.output",
    "stage.pack",
    "stage.pattern",
    "stage.regex",
    "stage.replace",
    "stage.sampling",
    "stage.split_json",
    "stage.static_labels",
    "stage.structured_metadata",
    "stage.structured_metadata_drop",
    "stage.template",
    "stage.tenant",
    "stage.timestamp",
    "stage.truncate",
];

/// The other stages of Alloy, each with its replacement.
const ELSEWHERE: [(&str, &str); 3] = [
    (
        "stage.eventlogmessage",
        "stage.regex can take the message apart",
    ),
    (
        "stage.windowsevent",
        "stage.regex can take the message apart",
    ),
    (
        "stage.non_indexed_labels",
        "its name is stage.structured_metadata now",
    ),
];

/// Returns all stages of the body, in their order.
pub(super) fn stages(body: &mut Body<'_>) -> Vec<Stage> {
    let names: Vec<&str> = NAMES
        .into_iter()
        .chain(ELSEWHERE.map(|(name, _)| name))
        .collect();
    let stages = body.blocks_of(&names, |name, body| match stage(name, body) {
        Ok(stage) => Some(stage),
        Err(reason) => {
            body.error(format!("{name}: {reason}"));
            None
        }
    });
    stages.into_iter().flatten().collect()
}

fn stage(name: &str, body: &mut Body<'_>) -> Result<Stage, String> {
    let some = |text: String| (!text.is_empty()).then_some(text);
    Ok(match name {
        "stage.cri" => {
            let max_partial_lines = body.optional("max_partial_lines", 100);
            let max = body.optional("max_partial_line_size", ByteSize(0)).0 as usize;
            let is_cut = body.optional("max_partial_line_size_truncate", false);
            if is_cut && max == 0 {
                return Err(
                    "max_partial_line_size_truncate needs a max_partial_line_size".to_owned(),
                );
            }
            Stage::Cri(Cri {
                max_partial_lines,
                max_bytes: is_cut.then_some(max),
            })
        }
        "stage.decolorize" => Stage::Decolorize,
        "stage.docker" => Stage::Docker,
        "stage.drop" => {
            let source: String = body.optional("source", String::new());
            let separator: String = body.optional("separator", ";".to_owned());
            let (expression, value) = (text(body, "expression"), text(body, "value"));
            let older_than: Duration = body.optional("older_than", Duration::ZERO);
            let longer_than = body.optional("longer_than", ByteSize(0)).0 as usize;
            let reason = body.optional("drop_counter_reason", "drop_stage".to_owned());
            let older_than = (!older_than.is_zero()).then_some(older_than);
            let longer_than = (longer_than > 0).then_some(longer_than);
            let drop = Drop::new(
                &source,
                &separator,
                (&expression, &value),
                older_than,
                longer_than,
            )?;
            Stage::Drop(
                drop,
                some(reason).unwrap_or_else(|| "drop_stage".to_owned()),
            )
        }
        "stage.geoip" => {
            let (path, source) = (body.required("db"), body.required("source"));
            let kind = body.optional("db_type", GeoKind::Custom);
            Stage::GeoIp(GeoIp::new(
                path,
                source,
                kind,
                body.optional("custom_lookups", BTreeMap::new()),
            )?)
        }
        "stage.json" => Stage::Json(json(body)?),
        "stage.label_drop" => Stage::LabelDrop(names(body)?),
        "stage.label_keep" => Stage::LabelKeep(names(body)?),
        "stage.labels" => {
            let mapping = mapping(body)?;
            Stage::Labels(
                mapping,
                body.optional("source_type", LabelSource::default()),
            )
        }
        "stage.limit" => {
            let (rate, burst) = (body.required("rate"), body.required("burst"));
            let drop = body.optional("drop", false);
            let by_label = text(body, "by_label_name");
            let labels_max = body.optional("max_distinct_labels", 10_000);
            Stage::Limit(Limit::new(rate, burst, drop, some(by_label), labels_max)?)
        }
        "stage.logfmt" => {
            let mapping: BTreeMap<String, String> = body.optional("mapping", BTreeMap::new());
            let (regex, source) = (regex(body), text(body, "source"));
            if mapping.is_empty() && regex.is_none() {
                return Err("at least one mapping is needed, or a regex".to_owned());
            }
            Stage::Logfmt(Logfmt::with_regex(mapping, regex, some(source)))
        }
        "stage.luhn" => {
            let replacement = body.optional("replacement", Luhn::REPLACEMENT.to_owned());
            let source = text(body, "source");
            let digits_min = body.optional("min_length", 13);
            let (delimiters, skipped) = (text(body, "delimiters"), text(body, "skip_regex"));
            Stage::Luhn(Luhn::new(
                &replacement,
                some(source),
                digits_min,
                delimiters,
                &skipped,
            )?)
        }
        "stage.match" => return matched(body).map(Stage::Match),
        "stage.metrics" => Stage::Metrics(metrics::metrics(body)),
        "stage.multiline" => {
            let firstline: String = body.required("firstline");
            let max_lines = body.optional("max_lines", 128);
            let max_wait = body.optional("max_wait_time", Duration::from_secs(3));
            let trim_newlines = body.optional("trim_newlines", true);
            Stage::Multiline(Multiline::new(
                &firstline,
                max_lines,
                max_wait,
                trim_newlines,
            )?)
        }
        "stage.split_json" => match body.optional::<Option<String>>("source", None) {
            Some(source) if source.is_empty() => return Err("source must not be empty".to_owned()),
            source => Stage::SplitJson(source),
        },
        "stage.output" => Stage::Output(body.required("source")),
        "stage.pack" => {
            let labels = body.required("labels");
            Stage::Pack(Pack {
                labels,
                ingest_timestamp: body.optional("ingest_timestamp", true),
            })
        }
        "stage.pattern" => {
            let pattern: String = body.required("pattern");
            let source = text(body, "source");
            let labels = body.optional("labels_from_groups", false);
            Stage::Pattern(Pattern::new(&pattern, some(source), labels)?)
        }
        "stage.regex" => {
            let expression: String = body.required("expression");
            let source = text(body, "source");
            let labels = body.optional("labels_from_groups", false);
            let regex = Regex::new(&expression, some(source), labels)?;
            if !regex.extracts() {
                let why = "the stage has no effect without a named group: write (?P<name>...)";
                body.warn_at("expression", why);
            }
            Stage::Regex(regex)
        }
        "stage.replace" => {
            let expression: String = body.required("expression");
            let replace = text(body, "replace");
            let template = template(body, "replace", &replace);
            let source = text(body, "source");
            Stage::Replace(Replace::with_template(&expression, template, some(source))?)
        }
        "stage.sampling" => {
            let reason = body.optional("drop_counter_reason", "sampling_stage".to_owned());
            Stage::Sampling(Sampling::new(body.required("rate"))?, reason)
        }
        "stage.static_labels" => {
            let values: BTreeMap<String, Option<String>> = body.required("values");
            let values: BTreeMap<String, String> = values
                .into_iter()
                .filter_map(|(name, value)| Some((name, value.and_then(some)?)))
                .collect();
            if values.contains_key("") {
                return Err("a name in values must not be empty".to_owned());
            }
            Stage::StaticLabels(
                values
                    .into_iter()
                    .map(|(name, value)| (label_name(&name), value))
                    .collect(),
            )
        }
        "stage.structured_metadata" => {
            let (values, regex) = (body.optional("values", BTreeMap::new()), regex(body));
            if values.is_empty() && regex.is_none() {
                body.warn_at(
                    "values",
                    "the stage has no effect without values or a regex",
                );
            }
            Stage::StructuredMetadata(Mapping::metadata(values)?.with_regex(regex))
        }
        "stage.structured_metadata_drop" => Stage::MetadataDrop(names(body)?),
        "stage.template" => {
            let source: String = body.required("source");
            let text: String = body.required("template");
            let template = template(body, "template", &text);
            if source.is_empty() {
                return Err("source must not be empty".to_owned());
            }
            Stage::Template(Template { source, template })
        }
        "stage.tenant" => Stage::Tenant(tenant(body)?),
        "stage.timestamp" => Stage::Timestamp(timestamp(body)?),
        "stage.truncate" => Stage::Truncate(truncate(body)),
        other => {
            body.skip_rest();
            let instead = ELSEWHERE
                .iter()
                .find(|(name, _)| *name == other)
                .map_or("", |(_, text)| text);
            return Err(format!(
                "this stage of Alloy's is not supported here: {instead}"
            ));
        }
    })
}

fn text(body: &mut Body<'_>, name: &str) -> String {
    body.optional(name, String::new())
}

/// Compiles a template. An error points at its place in the text.
fn template(body: &mut Body<'_>, name: &str, text: &str) -> alloy_template::Template {
    alloy_template::Template::new(text).unwrap_or_else(|mistake| {
        body.error_inside(name, 0, mistake.at, format!("{name}: {}", mistake.message));
        alloy_template::Template::default()
    })
}

fn truncate(body: &mut Body<'_>) -> Vec<CutRule> {
    let rules = body.blocks_of(&["rule"], |_, body| {
        let limit: ByteSize = body.required("limit");
        let suffix = text(body, "suffix");
        let names = body.optional("sources", Vec::new());
        let place = body.optional("source_type", CutPlace::Line);
        let rule = CutRule::new(place, names, limit.0 as usize, suffix);
        rule.map_err(|reason| body.error(format!("rule: {reason}")))
            .ok()
    });
    if rules.is_empty() {
        body.error("missing required block \"rule\"");
    }
    rules.into_iter().flatten().collect()
}

fn names(body: &mut Body<'_>) -> Result<Vec<String>, String> {
    let values: Vec<String> = body.required("values");
    if values.is_empty() {
        Err("values must not be empty".to_owned())
    } else {
        Ok(values)
    }
}

fn json(body: &mut Body<'_>) -> Result<Json, String> {
    let mut expressions: BTreeMap<String, String> = body.optional("expressions", BTreeMap::new());
    let (regex, source) = (regex(body), text(body, "source"));
    let drop_malformed = body.optional("drop_malformed", false);
    if expressions.is_empty() && regex.is_none() {
        return Err("at least one expression is needed, or a regex".to_owned());
    }
    expressions.retain(|name, expression| {
        let expression = if expression.is_empty() { name } else { &*expression };
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
        let subtracts = expression.contains('-') && expression.chars().all(is_in_name);
        if subtracts {
            let message = format!(
                "{name:?} gets no value, because \"-\" subtracts; put a key with it in quotes: `\"a-b\"`"
            );
            body.warn_at("expressions", message);
        }
        !subtracts
    });
    let source = Some(source).filter(|source| !source.is_empty());
    Json::with_regex(expressions, regex, source, drop_malformed)
}

/// Reads the attribute `regex`, which selects names.
fn regex(body: &mut Body<'_>) -> Option<::regex::Regex> {
    let text = text(body, "regex");
    let regex =
        alloy_go_compat::regex::go_regex(&text).map_err(|error| body.error_at("regex", error));
    regex.ok().filter(|_| !text.is_empty())
}

fn mapping(body: &mut Body<'_>) -> Result<Mapping, String> {
    Mapping::new(body.required("values"))
}

fn matched(body: &mut Body<'_>) -> Result<Match, String> {
    let selector: String = body.required("selector");
    let action = body.optional("action", "keep".to_owned());
    let reason = body.optional("drop_counter_reason", "match_stage".to_owned());
    let _: String = text(body, "pipeline_name");
    let inner = stages(body);
    let selector = Selector::new(&selector)?;
    match (action.as_str(), inner.is_empty()) {
        ("keep", false) => Ok(Match::Keep(selector, inner)),
        ("keep", true) => {
            Err("at least one stage is needed inside, unless action is \"drop\"".to_owned())
        }
        ("drop", true) => Ok(Match::Drop(selector, reason)),
        ("drop", false) => Err("with action = \"drop\" there can be no stages inside".to_owned()),
        _ => Err("action must be \"keep\" or \"drop\"".to_owned()),
    }
}

fn tenant(body: &mut Body<'_>) -> Result<Tenant, String> {
    let (label, source, value) = (
        text(body, "label"),
        text(body, "source"),
        text(body, "value"),
    );
    match (label.is_empty(), source.is_empty(), value.is_empty()) {
        (false, true, true) => Ok(Tenant::Label(label)),
        (true, false, true) => Ok(Tenant::Source(source)),
        (true, true, false) => Ok(Tenant::Value(value)),
        _ => Err("exactly one of label, source and value must be set".to_owned()),
    }
}

fn timestamp(body: &mut Body<'_>) -> Result<Timestamp, String> {
    let source: String = body.required("source");
    let format: String = body.required("format");
    let fallbacks: Vec<String> = body.optional("fallback_formats", Vec::new());
    let location: Option<String> = body.optional("location", None);
    let on_failure = body.optional("action_on_failure", OnFailure::default());
    let on_duplicate = body.optional("action_on_duplicate_timestamp", OnDuplicate::default());
    if source.is_empty() || format.is_empty() {
        return Err("source and format must not be empty".to_owned());
    }
    let location = location.filter(|location| !location.is_empty());
    let mut formats = Vec::new();
    for (index, format) in std::iter::once(&format).chain(&fallbacks).enumerate() {
        match TimeFormat::new(format, None) {
            Ok(_) => formats.push(TimeFormat::new(format, location.as_deref())?),
            // Alloy accepts such a format, and no time matches it.
            Err(error) => body.warn_at(
                if index == 0 {
                    "format"
                } else {
                    "fallback_formats"
                },
                error,
            ),
        }
    }
    Ok(Timestamp {
        source,
        formats,
        on_failure,
        on_duplicate,
    })
}

impl FromValue for LabelSource {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("extracted", LabelSource::Extracted),
            ("structured_metadata", LabelSource::StructuredMetadata),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl FromValue for CutPlace {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("line", CutPlace::Line),
            ("label", CutPlace::Labels),
            ("structured_metadata", CutPlace::Metadata),
            ("extracted", CutPlace::Extracted),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl FromValue for GeoKind {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("city", GeoKind::City),
            ("country", GeoKind::Country),
            ("asn", GeoKind::Asn),
            ("", GeoKind::Custom),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl FromValue for OnFailure {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            value,
            &[("fudge", OnFailure::Fudge), ("skip", OnFailure::Skip)],
        )
    }
}

impl FromValue for OnDuplicate {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            value,
            &[("fudge", OnDuplicate::Fudge), ("keep", OnDuplicate::Keep)],
        )
    }
}
