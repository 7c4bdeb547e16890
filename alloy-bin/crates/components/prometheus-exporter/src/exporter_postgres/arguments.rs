//! The arguments of `prometheus.exporter.postgres`, with Alloy's names and defaults.

use std::path::PathBuf;

use alloy_config::{Body, Decode, Secret, did_you_mean};

use super::collectors::{COLLECTORS, Collector, ELSEWHERE};
use super::data_source::DataSource;

/// The variable with data source names, separated by commas, for configurations without any.
const VARIABLE: &str = "POSTGRES_EXPORTER_DATA_SOURCE_NAME";

/// The decoded block.
pub struct Arguments {
    pub(super) sources: Vec<DataSource>,
    pub(super) custom_queries: Option<PathBuf>,
    pub(super) options: Options,
}

/// The choice of the built-in queries.
pub(super) struct Options {
    pub(super) has_defaults: bool,
    pub(super) has_settings: bool,
    pub(super) collectors: Vec<&'static Collector>,
    pub(super) discovery: Option<Discovery>,
    /// The databases that are neither discovered nor measured.
    pub(super) denied: Vec<String>,
    pub(super) statements: Statements,
}

/// The block `autodiscovery`, if it is enabled.
pub(super) struct Discovery {
    /// The databases that may be discovered. An empty list allows all.
    pub(super) allowed: Vec<String>,
}

/// The block `stat_statements`.
pub(super) struct Statements {
    /// The length of the statements' texts, if these are shown.
    pub(super) text_length: Option<u64>,
    pub(super) limit: u64,
    pub(super) excluded_databases: Vec<String>,
    pub(super) excluded_users: Vec<String>,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let path: String = body.optional("custom_queries_config_path", String::new());
        let has_defaults = !body.optional("disable_default_metrics", false);
        let names: Vec<String> = body.optional("enabled_collectors", Vec::new());
        if !has_defaults && path.is_empty() {
            let message = "leaves no metrics; set custom_queries_config_path";
            body.error_at("disable_default_metrics", message);
        }
        if !has_defaults && !names.is_empty() {
            let message = "has no effect with disable_default_metrics; remove one of them";
            body.error_at("enabled_collectors", message);
        }
        let (discovery, denied) = body.block_or_empty("autodiscovery", |body| {
            let allowed = body.optional("database_allowlist", Vec::new());
            let is_enabled: bool = body.optional("enabled", false);
            let denied = body.optional("database_denylist", Vec::new());
            (is_enabled.then_some(Discovery { allowed }), denied)
        });
        let mut collectors = collectors(body, &names);
        collectors.retain(|_| has_defaults);
        Arguments {
            sources: sources(body),
            custom_queries: (!path.is_empty()).then(|| path.into()),
            options: Options {
                has_defaults,
                has_settings: !body.optional("disable_settings_metrics", false),
                collectors,
                discovery,
                denied,
                statements: body.block_or_empty("stat_statements", statements),
            },
        }
    }
}

fn statements(body: &mut Body<'_>) -> Statements {
    // As in Alloy, zero stands for the default.
    let mut number = |name, default: u64| match body.optional(name, default) {
        0 => default,
        number => number,
    };
    let (length, limit) = (number("query_length", 120), number("limit", 100));
    let has_text: bool = body.optional("include_query", false);
    Statements {
        text_length: has_text.then_some(length),
        limit,
        excluded_databases: body.optional("exclude_databases", Vec::new()),
        excluded_users: body.optional("exclude_users", Vec::new()),
    }
}

/// Returns the collectors with these names, or the default ones if there is no name.
fn collectors(body: &mut Body<'_>, names: &[String]) -> Vec<&'static Collector> {
    let here = || COLLECTORS.iter().map(|collector| collector.name);
    for name in names.iter().filter(|name| !here().any(|one| one == *name)) {
        let message = if ELSEWHERE.contains(&name.as_str()) {
            format!(
                "the collector {name:?} is not here; leave it out, or write it as a custom query"
            )
        } else {
            let hint = did_you_mean(name, here()).map(|hint| format!("; {hint}"));
            format!("there is no collector {name:?}{}", hint.unwrap_or_default())
        };
        body.error_at("enabled_collectors", message);
    }
    let runs = |collector: &&Collector| match names {
        [] => collector.by_default,
        names => names.iter().any(|name| name == collector.name),
    };
    COLLECTORS.iter().filter(runs).collect()
}

fn sources(body: &mut Body<'_>) -> Vec<DataSource> {
    let mut names: Vec<Secret> = body.optional("data_source_names", Vec::new());
    if names.is_empty() {
        let variable = std::env::var(VARIABLE).unwrap_or_default();
        names.extend(variable.split_terminator(',').map(Secret::new));
    }
    if names.is_empty() {
        let message = format!("data_source_names or the variable {VARIABLE} must be set");
        body.error_at("data_source_names", message);
    }
    let mut sources = Vec::new();
    for (number, name) in (1..).zip(&names) {
        match DataSource::parse(name.expose(), |variable| std::env::var(variable).ok()) {
            Ok(source) => sources.push(source),
            Err(error) => body.error_at("data_source_names", format!("element {number} {error}")),
        }
    }
    sources
}
