//! Converts a PrometheusRule to the groups that a ruler takes, and compares groups.

use anyhow::{Context, bail, ensure};
use serde_json::{Map, Value as Json};

use super::matchers::with_matchers;
use super::settings::{Product, Settings};
use alloy_scraping::scraper::duration;

/// The annotation with the tenants whose series a federated group of Mimir reads.
const SOURCE_TENANTS: &str = "monitoring.grafana.com/source_tenants";

type Object = Map<String, Json>;

/// Returns the groups of a resource by name.
pub(super) fn groups_of(resource: &Json, settings: &Settings) -> anyhow::Result<Object> {
    ensure!(resource["spec"].is_object(), "spec is no object");
    let mut groups = Object::new();
    for group in list(&resource["spec"], "groups")? {
        let name = group["name"].as_str().filter(|name| !name.is_empty());
        let name = name.context("a group has no name")?;
        // A ruler refuses a group without rules.
        if list(group, "rules")?.is_empty() {
            continue;
        }
        let group = converted(group, &resource["metadata"], settings);
        let group = group.with_context(|| format!("group {name:?}"))?;
        ensure!(
            groups.insert(name.to_owned(), group).is_none(),
            "two groups are called {name:?}"
        );
    }
    Ok(groups)
}

fn converted(given: &Json, metadata: &Json, settings: &Settings) -> anyhow::Result<Json> {
    let mut group = given.as_object().cloned().unwrap_or_default();
    // Only Thanos has this field.
    group.remove("partial_response_strategy");
    // Not every ruler knows the labels of a group, so its rules get them.
    group.remove("labels");
    let mut rules = list(given, "rules")?.to_vec();
    for rule in &mut rules {
        let query = match &rule["expr"] {
            Json::String(query) => with_matchers(
                query,
                settings.product,
                &settings.matchers,
                &metadata["labels"],
            )?,
            Json::Number(number) => number.to_string(),
            _ => bail!("a rule has no expr"),
        };
        // A ruler cannot list a query whose first line is indented or empty.
        rule["expr"] = query.trim_start().into();
        let mut labels = given["labels"].as_object().cloned().unwrap_or_default();
        labels.extend(rule["labels"].as_object().cloned().unwrap_or_default());
        for (name, value) in &settings.external_labels {
            labels.insert(name.clone(), value.as_str().into());
        }
        if !labels.is_empty() {
            rule["labels"] = labels.into();
        }
    }
    group.insert("rules".to_owned(), rules.into());
    if settings.product == Product::Mimir
        && let Some(tenants) = metadata["annotations"][SOURCE_TENANTS].as_str()
    {
        let tenants = tenants
            .split(',')
            .map(str::trim)
            .filter(|tenant| !tenant.is_empty());
        group.insert("source_tenants".to_owned(), tenants.collect());
    }
    Ok(group.into())
}

/// Returns a field that is a list, or is missing.
pub(super) fn list<'a>(object: &'a Json, name: &str) -> anyhow::Result<&'a [Json]> {
    match &object[name] {
        Json::Array(items) => Ok(items),
        Json::Null => Ok(&[]),
        _ => bail!("{name} is no list"),
    }
}

/// Returns a group or a rule in a form for comparisons. A ruler writes durations anew, and leaves out empty values.
pub(super) fn comparable(object: &Json) -> Json {
    let mut fields = Object::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        let value = match (name.as_str(), value) {
            ("rules", Json::Array(rules)) => rules.iter().map(comparable).collect(),
            ("expr", Json::String(query)) => query.trim().into(),
            ("expr", Json::Number(number)) => number.to_string().into(),
            ("for" | "interval" | "keep_firing_for" | "query_offset", Json::String(text)) => {
                duration(text)
                    .map_or_else(|| value.clone(), |time| (time.as_millis() as u64).into())
            }
            _ => value.clone(),
        };
        if !is_empty(&value) {
            fields.insert(name.clone(), value);
        }
    }
    fields.into()
}

fn is_empty(value: &Json) -> bool {
    match value {
        Json::Null => true,
        Json::Bool(value) => !value,
        Json::Number(number) => number.as_u64() == Some(0),
        Json::String(text) => text.is_empty(),
        Json::Array(items) => items.is_empty(),
        Json::Object(fields) => fields.is_empty(),
    }
}

/// Writes a group as JSON that is also YAML, which forbids some more characters or takes them for line breaks.
pub(super) fn yaml(group: &Json) -> String {
    let mut text = String::new();
    for c in format!("{group:#}").chars() {
        match c {
            '\u{7f}'..='\u{9f}'
            | '\u{2028}'
            | '\u{2029}'
            | '\u{feff}'
            | '\u{fffe}'
            | '\u{ffff}' => {
                text.push_str(&format!("\\u{:04x}", u32::from(c)));
            }
            _ => text.push(c),
        }
    }
    text
}
