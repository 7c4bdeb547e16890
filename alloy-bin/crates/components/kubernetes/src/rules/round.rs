//! [`Round`]: one comparison of the resources with the ruler, and the requests that follow from it.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, ensure};
use http::Method;
use serde_json::{Map, Value as Json};

use super::groups::{comparable, groups_of, yaml};
use super::listing::{self, Stored};
use super::resources::{Versions, selected};
use super::settings::Settings;
use alloy_component::internal::long_work;
use alloy_fleets::Reply;
use alloy_formats::telemetry::Histogram;
use alloy_http::escape;
use alloy_kube_client::Api;

pub(super) struct Round<'a> {
    settings: &'a Settings,
    /// Returns false if another member may have taken over.
    may_write: &'a (dyn Fn() -> bool + Sync),
    request_seconds: &'a Histogram,
    /// The invalid resources and groups. They need a change, so they are no reason to try again soon.
    problems: Vec<String>,
    /// The first request that the ruler has failed for another reason. The other groups are still sent.
    failure: Option<anyhow::Error>,
}

impl<'a> Round<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        may_write: &'a (dyn Fn() -> bool + Sync),
        request_seconds: &'a Histogram,
    ) -> Self {
        Round {
            settings,
            may_write,
            request_seconds,
            problems: Vec::new(),
            failure: None,
        }
    }

    /// Updates the ruler. Returns the versions of the lists, and the problems of single resources.
    pub(super) async fn run(mut self, api: &Api) -> anyhow::Result<(Versions, Vec<String>)> {
        // IMPORTANT: In this order, no stored group can belong to a resource that is newer than the list.
        let stored = self
            .stored()
            .await
            .context("cannot list the ruler's rules")?;
        let (resources, versions) = selected(api, self.settings).await?;
        let naming = &self.settings.naming;
        let mut wanted = BTreeSet::new();
        for resource in &resources {
            let namespace = naming.name(&resource["metadata"]);
            let namespace =
                namespace.context("a PrometheusRule lacks its namespace, name or UID")?;
            match groups_of(resource, self.settings) {
                Ok(groups) => {
                    self.update(
                        &namespace,
                        &groups,
                        stored.get(&namespace).map_or(&[], Vec::as_slice),
                    )
                    .await?
                }
                Err(error) => self.problems.push(format!("{namespace}: {error:#}")),
            }
            wanted.insert(namespace);
        }
        // A resource that was created again has a new namespace. The old one stays while the ruler cannot store.
        if self.failure.is_none() {
            for (namespace, groups) in &stored {
                if !wanted.contains(namespace) {
                    self.update(namespace, &Map::new(), groups).await?;
                }
            }
        }
        match self.failure {
            Some(error) => Err(error),
            None => Ok((versions, self.problems)),
        }
    }

    /// Returns the ruler's groups in the namespaces of this component.
    async fn stored(&self) -> anyhow::Result<Stored> {
        let reply = self.request(Method::GET, "", String::new()).await?;
        // Loki answers so for a tenant without rules.
        if reply.is_not_found() {
            return Ok(Stored::new());
        }
        let text = String::from_utf8_lossy(reply.body()?);
        let is_ours = |name: &str| self.settings.naming.is_ours(name);
        long_work(|| listing::read(&text, is_ours)).map_err(|reason| reply.invalid(&reason))
    }

    /// Makes a namespace of the ruler have these groups.
    async fn update(
        &mut self,
        namespace: &str,
        groups: &Map<String, Json>,
        stored: &[Json],
    ) -> anyhow::Result<()> {
        let path = format!("/{}", escape(namespace));
        let mut are_stored = true;
        for (name, group) in groups {
            let old = stored.iter().find(|old| old["name"] == *name);
            if old.map(comparable) != Some(comparable(group)) {
                let reply = self.request(Method::POST, &path, yaml(group)).await?;
                are_stored &= self.note(&reply, namespace, name);
            }
        }
        // A refused group may be an old one under a new name.
        if !are_stored {
            return Ok(());
        }
        for old in stored {
            let name = old["name"].as_str().unwrap_or_default();
            if !name.is_empty() && !groups.contains_key(name) {
                let path = format!("{path}/{}", escape(name));
                let reply = self.request(Method::DELETE, &path, String::new()).await?;
                if !reply.is_not_found() {
                    self.note(&reply, namespace, name);
                }
            }
        }
        Ok(())
    }

    /// Notes the error in a reply. Returns true if there is none.
    fn note(&mut self, reply: &Reply, namespace: &str, group: &str) -> bool {
        let Err(error) = reply.body() else {
            return true;
        };
        let error = error.context(format!("{namespace}: group {group:?}"));
        match reply.status().as_u16() {
            400 | 413 | 422 => self.problems.push(format!("{error:#}")),
            _ => _ = self.failure.get_or_insert(error),
        }
        false
    }

    async fn request(&self, method: Method, path: &str, body: String) -> anyhow::Result<Reply> {
        ensure!(
            (self.may_write)(),
            "this member was stalled or cut off, so another one may have taken over"
        );
        let (path, started) = (format!("{}{path}", self.settings.path), Instant::now());
        let reply = self.settings.ruler.send(method, &path, body.into()).await;
        self.request_seconds.observe(started.elapsed());
        reply
    }
}
