//! The instances in the catalog of Consul. Each service has its own query, and only a changed one is parsed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use async_trait::async_trait;
use serde_json::Value as Json;
use tokio::sync::{Mutex, Notify};

use super::query::Query;
use super::settings::Settings;
use crate::fleet::{Source, optional_text};
use crate::labels::{Labels, entries, list, text};
use crate::path::{of_segments, with_query};
use crate::reply::Reply;
use alloy_component::Target;
use alloy_config::Body;
use alloy_http::escape;
use alloy_scraping::discovery::{Looked, Outcome};

/// The maximum number of selected services. Each has a task.
const SERVICES_MAX: usize = 100_000;
/// The number of targets after which a look leaves further services to the next one. A target takes 3 kB until the
/// shell has packed it.
const LOOK_TARGETS: usize = 5000;
/// The time during which changes are collected for one look.
const COLLECT: Duration = Duration::from_millis(500);

/// Reads the arguments of `discovery.consul`.
pub fn read_consul(body: &mut Body<'_>) -> Box<dyn Source> {
    let path_prefix = of_segments(&optional_text(body, "path_prefix", ""));
    let settings = Settings::read(body, &path_prefix);
    let stale = if body.optional("allow_stale", true) {
        "?stale="
    } else {
        ""
    };
    let mut query = with_query(
        stale,
        &[
            ("dc", &settings.datacenter),
            ("ns", &optional_text(body, "namespace", "")),
            ("partition", &optional_text(body, "partition", "")),
        ],
    );
    for (key, value) in body.optional("node_meta", BTreeMap::<String, String>::new()) {
        query = with_query(&query, &[("node-meta", &format!("{key}:{value}"))]);
    }
    let filter = optional_text(body, "filter", "");
    let needs_list = settings.services.is_empty() || !filter.is_empty();
    let list_path = with_query(
        &format!("/v1/catalog/services{query}"),
        &[("filter", &filter)],
    );
    query = with_query(
        &query,
        &[("filter", &optional_text(body, "health_filter", ""))],
    );
    for tag in &settings.tags {
        query = with_query(&query, &[("tag", tag)]);
    }
    Box::new(Catalog {
        settings,
        list_path: needs_list.then_some(list_path),
        service_query: query,
        news: Arc::default(),
        state: Mutex::default(),
    })
}

struct Catalog {
    settings: Settings,
    /// The request for the names of the services, unless the arguments have them.
    list_path: Option<String>,
    service_query: String,
    news: Arc<Notify>,
    /// The queries, once the server has answered.
    state: Mutex<Option<State>>,
}

#[derive(Default)]
struct State {
    datacenter: String,
    list: Option<Query>,
    services: BTreeMap<String, Query>,
    /// The first service that the last look has left to the next one.
    postponed: Option<String>,
}

#[async_trait]
impl Source for Catalog {
    fn name(&self) -> &'static str {
        "Consul"
    }

    fn interval(&self) -> Duration {
        self.settings.interval
    }

    async fn look(&self, parts: &mut Looked) -> anyhow::Result<Vec<Target>> {
        let mut state = self.state.lock().await;
        let state = match &mut *state {
            Some(state) => state,
            none => none.insert(self.begin().await?),
        };
        if let Some(list) = &mut state.list
            && let Some(names) = list.take(|reply| self.names(reply))
        {
            self.follow(state, names);
        }
        self.take_services(state, parts);
        // One reason stands for all, because an outage fails thousands of queries.
        let mut queries = state.list.iter().chain(state.services.values());
        match queries.find_map(Query::failure) {
            Some(failure) => bail!("{failure}"),
            None => Ok(Vec::new()),
        }
    }

    async fn pause(&self) {
        let has_postponed = |state: &State| state.postponed.is_some();
        if self.state.lock().await.as_ref().is_some_and(has_postponed) {
            return tokio::task::yield_now().await;
        }
        if tokio::time::timeout(self.settings.interval, self.news.notified())
            .await
            .is_ok()
        {
            tokio::time::sleep(COLLECT).await;
        }
    }
}

impl Catalog {
    /// Finds the datacenter and the services, and starts the queries.
    async fn begin(&self) -> anyhow::Result<State> {
        let mut state = State {
            datacenter: self.settings.datacenter.clone(),
            ..State::default()
        };
        let client = &self.settings.client;
        if state.datacenter.is_empty() {
            let agent = client.get("/v1/agent/self").await?.object();
            let agent = agent.context("datacenter is not set, and the server does not tell it")?;
            state.datacenter = text(&agent, "Config.Datacenter").to_owned();
        }
        let mut names = self.settings.services.clone();
        if let Some(path) = &self.list_path {
            names = self.names(&client.get(path).await?)?;
            state.list = Some(Query::start(&self.settings, path.clone(), &self.news));
        }
        self.follow(&mut state, names);
        Ok(state)
    }

    /// Reads the names of the selected services.
    fn names(&self, reply: &Reply) -> anyhow::Result<Vec<String>> {
        let mut names = Vec::new();
        for (name, tags) in entries(&reply.object()?) {
            if !tags.is_array() && !tags.is_null() {
                return Err(reply.invalid(&"expected services with their tags"));
            }
            if self.settings.selects(name, tags) {
                names.push(name.clone());
            }
        }
        ensure!(
            names.len() <= SERVICES_MAX,
            "there are more than {SERVICES_MAX} services: select some with services or tags"
        );
        Ok(names)
    }

    /// Runs the queries of these services, and no others.
    fn follow(&self, state: &mut State, names: Vec<String>) {
        let mut before = std::mem::take(&mut state.services);
        for name in names {
            let query = before.remove(&name).unwrap_or_else(|| {
                let path = format!("/v1/health/service/{}{}", escape(&name), self.service_query);
                Query::start(&self.settings, path, &self.news)
            });
            state.services.insert(name, query);
        }
    }

    /// Makes a part of each service.
    fn take_services(&self, state: &mut State, parts: &mut Looked) {
        let first = state.postponed.take().unwrap_or_default();
        let mut count = 0;
        for (name, query) in &mut state.services {
            let mut outcome = Outcome::Unchanged;
            if count >= LOOK_TARGETS {
                state.postponed.get_or_insert_with(|| name.clone());
            } else if *name >= first
                && let Some(targets) =
                    query.take(|reply| self.targets(reply, name, &state.datacenter))
            {
                count += targets.len();
                outcome = Outcome::Targets(targets);
            }
            parts.insert(format!("service {name}"), outcome);
        }
    }

    fn targets(&self, reply: &Reply, name: &str, datacenter: &str) -> anyhow::Result<Vec<Target>> {
        let mut targets = Vec::new();
        reply.each(&mut |instance| {
            let mut labels = Labels::new("__meta_consul_");
            labels.set("service", name);
            labels.set("dc", datacenter);
            labels.set("health", health(list(instance, "Checks")));
            labels.copy(
                instance,
                &[
                    ("node", "Node.Node"),
                    ("namespace", "Service.Namespace"),
                    ("partition", "Service.Partition"),
                ],
            );
            labels.copy_map("metadata_", instance, "Node.Meta");
            labels.copy_map("tagged_address_", instance, "Node.TaggedAddresses");
            let address = text(instance, "Node.Address");
            targets.push(self.settings.target(labels, &instance["Service"], address));
        })?;
        Ok(targets)
    }
}

/// Returns the worst state of the checks of an instance.
fn health(checks: &[Json]) -> &'static str {
    let mut ids = checks.iter().map(|check| text(check, "CheckID"));
    if ids.any(|id| id == "_node_maintenance" || id.starts_with("_service_maintenance:")) {
        return "maintenance";
    }
    let is_there = |state: &&str| checks.iter().any(|check| text(check, "Status") == *state);
    ["critical", "warning"]
        .into_iter()
        .find(is_there)
        .unwrap_or("passing")
}
