//! The user's file of queries, in the format of postgres_exporter. Each scrape reads it, and parses it if it has changed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use alloy_config::{decode_text, from_yaml};
use alloy_formats::telemetry::Page;
use anyhow::{Context as _, anyhow, bail, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use sha2::{Digest as _, Sha256};

use super::rows::{Rows, Usage};
use super::session::Session;
use crate::database::Scrape;
use crate::database::link::Part;
use crate::exporter::read_file;
use crate::metric::{Metric, gauge};

const LOAD_ERROR: Metric = gauge(
    "pg_exporter_user_queries_load_error",
    "Whether the file of queries cannot be used.",
);

pub(super) type Queries = Arc<[Query]>;

/// The file, and the last queries that were read from it with the hash of their text.
pub(super) struct CustomQueries {
    path: PathBuf,
    loaded: Mutex<(String, Queries)>,
}

/// One query of the file.
pub(super) struct Query {
    /// The beginning of its metrics' names.
    pub(super) name: String,
    /// True if it runs only in the databases of the data source names.
    pub(super) is_for_first: bool,
    sql: String,
    /// The usage and the help of each column.
    columns: BTreeMap<String, (Usage, String)>,
    cache_time: Duration,
    /// The last series of each server and database, with their time.
    cache: Mutex<BTreeMap<String, (Instant, Page)>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    query: String,
    #[serde(default)]
    metrics: Vec<BTreeMap<String, WrittenColumn>>,
    #[serde(default)]
    master: bool,
    #[serde(default)]
    cache_seconds: u32,
    /// postgres_exporter ignores this key, too.
    #[serde(default, rename = "runonserver")]
    _versions: IgnoredAny,
}

#[derive(Deserialize)]
struct WrittenColumn {
    usage: String,
    #[serde(default)]
    description: Option<String>,
    #[serde(default)]
    metric_mapping: BTreeMap<String, f64>,
}

impl CustomQueries {
    pub(super) fn new(path: PathBuf) -> Self {
        let loaded = Mutex::default();
        CustomQueries { path, loaded }
    }

    /// Returns the queries. If the file cannot be used, these are the last ones that could.
    pub(super) async fn load(&self, scrape: &mut Scrape) -> Queries {
        let path = self.path.clone();
        let reading = async { alloy_system::spawn_blocking(move || read_file(&path)).await? };
        let bytes = scrape.deadline.of_step().run(reading).await;
        let hash = bytes
            .as_ref()
            .map(|bytes| hex::encode(Sha256::digest(bytes)));
        let hash = hash.unwrap_or_default();
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = bytes.and_then(|bytes| {
            if loaded.0 != hash {
                let text = decode_text(&bytes).context("the file is not text; save it as UTF-8")?;
                *loaded = (hash.clone(), parse(&text)?);
            }
            Ok(())
        });
        let file = self.path.to_string_lossy();
        let labels = [("filename", &*file), ("hashsum", &hash)];
        LOAD_ERROR.put(&mut scrape.page, &labels, f64::from(outcome.is_err()));
        scrape.note(&file, "custom_queries_config_path", outcome);
        loaded.1.clone()
    }
}

impl Query {
    /// Returns true if the query has the metric `PREFIX_COLUMN`.
    pub(super) fn has_metric(&self, prefix: &str, column: &str) -> bool {
        let usage = self.columns.get(column).map(|(usage, _)| usage);
        self.name == prefix && !matches!(usage, None | Some(Usage::Label | Usage::Discard))
    }

    pub(super) async fn read(&self, session: &mut Session<'_>) -> anyhow::Result<Part> {
        let (source, mut part) = (&session.server.source, Part::new());
        let place = format!("{} {:?}", source.instance, session.database);
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache().retain(|_, (time, _)| time.elapsed() < self.cache_time);
        if let Some((_, page)) = cache().get(&place) {
            part.page = page.clone();
            return Ok(part);
        }
        let begun = Instant::now();
        let has_labels = self
            .columns
            .values()
            .any(|(usage, _)| *usage == Usage::Label);
        // The server cannot describe several statements.
        let is_one_statement = !self.sql.contains(';');
        let mut rows = Rows {
            prefix: &self.name,
            server: Some(&source.server),
            describe: |column: &str| {
                let unlisted = || (Usage::Unlisted, format!("A column of {}.", self.name));
                self.columns.get(column).cloned().unwrap_or_else(unlisted)
            },
            types: match has_labels && is_one_statement {
                true => session.types(&self.sql).await?,
                false => Vec::new(),
            },
            columns: Vec::new(),
        };
        let reading = session.each_row(&self.sql, |row| rows.write(row, &mut part));
        reading.await?;
        if !self.cache_time.is_zero() {
            cache().insert(place, (begun, part.page.clone()));
        }
        Ok(part)
    }
}

fn parse(text: &str) -> anyhow::Result<Queries> {
    let all: Option<BTreeMap<String, Written>> = from_yaml(text).map_err(|error| anyhow!(error))?;
    let query = |(name, written): (String, Written)| {
        let columns = columns(&name, written.metrics).with_context(|| name.clone())?;
        Ok(Query {
            name,
            is_for_first: written.master,
            sql: written.query.trim().trim_end_matches(';').to_owned(),
            columns,
            cache_time: Duration::from_secs(written.cache_seconds.into()),
            cache: Mutex::default(),
        })
    };
    all.into_iter().flatten().map(query).collect()
}

fn columns(
    prefix: &str,
    written: Vec<BTreeMap<String, WrittenColumn>>,
) -> anyhow::Result<BTreeMap<String, (Usage, String)>> {
    let mut columns = BTreeMap::new();
    for (name, column) in written.into_iter().flatten() {
        let usage = match column.usage.as_str() {
            "LABEL" => Usage::Label,
            "DISCARD" => Usage::Discard,
            "COUNTER" => Usage::Number("counter"),
            "GAUGE" => Usage::Number("gauge"),
            "MAPPEDMETRIC" => Usage::Mapped(column.metric_mapping.into_iter().collect()),
            "DURATION" => Usage::Duration,
            "HISTOGRAM" => Usage::Histogram,
            other => bail!(
                "the column {name} has the usage {other:?}; write LABEL, COUNTER, GAUGE, HISTOGRAM, MAPPEDMETRIC, DURATION or DISCARD"
            ),
        };
        let metric = format!("{prefix}_{name}");
        ensure!(
            usage == Usage::Discard || Page::is_valid::<&str>(&metric, &[]),
            "{metric:?} is no valid name of a metric"
        );
        if usage == Usage::Histogram {
            let parts = ["_bucket", "_sum", "_count"].map(|suffix| format!("{name}{suffix}"));
            columns.extend(parts.map(|part| (part, (Usage::Discard, String::new()))));
        }
        columns.insert(name, (usage, column.description.unwrap_or_default()));
    }
    Ok(columns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_in_the_file_is_named() {
        let file = |name: &str, usage: &str| {
            format!(
                "{name}:\n  query: SELECT 1 AS one;\n  metrics:\n    - one:\n        usage: {usage}\n"
            )
        };
        let queries = parse(&file("shop", "GAUGE")).expect("it is valid");
        assert_eq!(queries[0].sql, "SELECT 1 AS one");
        assert!(parse("# no queries yet\n").expect("it is valid").is_empty());
        for (text, expected) in [
            (
                file("shop", "gauge"),
                "shop: the column one has the usage \"gauge\"",
            ),
            (file("my-shop", "GAUGE"), "\"my-shop_one\" is no valid name"),
            (file("shop", "GAUGE").replace("query", "sql"), "sql"),
        ] {
            let error = format!("{:#}", parse(&text).err().expect(&text));
            assert!(error.contains(expected), "{error}");
        }
    }
}
