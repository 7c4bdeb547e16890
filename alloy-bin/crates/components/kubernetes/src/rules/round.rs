//! [`Round`]: one comparison of the resources with the ruler, and the requests that follow from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, ensure};
use http::Method;
use serde_json::{Map, Value as Json};

use super::authorship::Authorship;
use super::groups::{comparable, groups_of, yaml};
use super::listing::{self, Stored};
use super::resources::{Versions, selected};
use super::settings::Settings;
use alloy_component::long_work;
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
    /// True if the ruler has refused a group, and if it has deleted one.
    has_refusals: bool,
    has_deleted: bool,
}

/// The result of a round that has reached the ruler.
pub(super) struct RoundResult {
    /// The versions of the lists.
    pub(super) versions: Versions,
    /// The problems of single resources.
    pub(super) problems: Vec<String>,
    /// True if a refused group may fit into the ruler's limit now, because others were deleted.
    pub(super) has_made_room: bool,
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
            has_refusals: false,
            has_deleted: false,
        }
    }

    /// Updates the ruler.
    pub(super) async fn run(
        mut self,
        api: &Api,
        authorship: &mut Authorship,
    ) -> anyhow::Result<RoundResult> {
        // IMPORTANT: In this order, no stored group can belong to a resource that is newer than the list.
        let stored = self
            .stored()
            .await
            .context("cannot list the ruler's rules")?;
        let (resources, versions) = selected(api, self.settings).await?;
        authorship.identify(api).await?;
        self.apply(&resources, &stored, authorship).await?;
        match self.failure {
            Some(error) => Err(error),
            None => Ok(RoundResult {
                versions,
                problems: self.problems,
                has_made_room: self.has_refusals && self.has_deleted,
            }),
        }
    }

    /// Sends the differences between the resources and the stored groups.
    async fn apply(
        &mut self,
        resources: &[Json],
        stored: &Stored,
        authorship: &mut Authorship,
    ) -> anyhow::Result<()> {
        let (naming, mut wanted) = (&self.settings.naming, BTreeSet::new());
        // The resources that the ruler lacks in part, each with the groups that it has.
        let mut incomplete = BTreeMap::new();
        for resource in resources {
            let namespace = naming.name(&resource["metadata"]);
            let namespace =
                namespace.context("a PrometheusRule lacks its namespace, name or UID")?;
            authorship.note_resource(&namespace);
            let old = stored.get(&namespace).map_or(&[][..], Vec::as_slice);
            let (mut taken, mut is_complete) = (BTreeSet::new(), false);
            match groups_of(resource, self.settings) {
                Ok(mut groups) => {
                    groups.values_mut().for_each(|group| authorship.sign(group));
                    taken = self.store(&namespace, &groups, old).await?;
                    is_complete = taken.len() == groups.len();
                }
                Err(error) => self.problems.push(format!("{namespace}: {error:#}")),
            }
            // A refused group may be an old one under a new name.
            if is_complete {
                self.delete(&namespace, old, |name| !taken.contains(name))
                    .await?;
            } else {
                incomplete.insert(naming.resource(&namespace).map(str::to_owned), taken);
            }
            wanted.insert(namespace);
        }
        if self.failure.is_some() {
            return Ok(());
        }
        let unwanted = authorship.own_without_resource(stored, &wanted);
        // A resource that was created again has a new namespace. An old group stays until its successor is stored.
        for (namespace, groups) in unwanted {
            let taken = incomplete.get(&naming.resource(namespace).map(str::to_owned));
            let is_needless = |name: &str| taken.is_none_or(|taken| taken.contains(name));
            self.delete(namespace, groups, is_needless).await?;
        }
        Ok(())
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

    /// Sends the groups that differ from the stored ones. Returns the names of all that the ruler has now.
    async fn store(
        &mut self,
        namespace: &str,
        groups: &Map<String, Json>,
        stored: &[Json],
    ) -> anyhow::Result<BTreeSet<String>> {
        let (path, mut taken) = (format!("/{}", escape(namespace)), BTreeSet::new());
        for (name, group) in groups {
            let old = stored.iter().find(|old| old["name"] == *name);
            if old.map(comparable) != Some(comparable(group)) {
                let reply = self.request(Method::POST, &path, yaml(group)).await?;
                if !self.note(&reply, namespace, name) {
                    self.has_refusals = true;
                    continue;
                }
            }
            taken.insert(name.clone());
        }
        Ok(taken)
    }

    /// Deletes those of the stored groups whose names are needless.
    async fn delete(
        &mut self,
        namespace: &str,
        stored: &[Json],
        is_needless: impl Fn(&str) -> bool,
    ) -> anyhow::Result<()> {
        for old in stored {
            let name = old["name"].as_str().unwrap_or_default();
            if !name.is_empty() && is_needless(name) {
                let path = format!("/{}/{}", escape(namespace), escape(name));
                let reply = self.request(Method::DELETE, &path, String::new()).await?;
                if !reply.is_not_found() {
                    self.has_deleted |= self.note(&reply, namespace, name);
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
