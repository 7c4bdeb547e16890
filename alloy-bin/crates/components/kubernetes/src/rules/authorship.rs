//! [`Authorship`]: tells the groups that this Kubernetes cluster has written from those of other clusters in the tenant.
//!
//! The first query of each group ends with a comment that has the UID of the namespace `kube-system`. A comment changes no
//! name, label or alert, and earlier versions only write the group again without it.

use std::collections::BTreeSet;

use anyhow::Context;
use serde_json::Value as Json;

use super::listing::Stored;
use alloy_kube_client::{Api, Problem};
use alloy_system::{Condition, Fault};

const KUBE_SYSTEM: &str = "/api/v1/namespaces/kube-system";
/// The text between a query and the UID. Both PromQL and LogQL have such comments.
const COMMENT: &str = "\n# Kubernetes cluster ";

const UNKNOWN_CLUSTER: Fault = Fault::warning(
    "Kubernetes cluster unknown",
    "the agent cannot read the namespace kube-system, so the ruler keeps the rules of a resource that is deleted while the agent is down",
    "Let the agent get the namespace kube-system.",
);
const UNKNOWN_AUTHOR: Fault = Fault::notice(
    "Rules of unknown origin",
    "the ruler has rules that have no resource here and name no Kubernetes cluster, so they stay",
    "Delete them in the ruler, unless another Kubernetes cluster has written them.",
);

/// The facts that show which namespaces of the ruler belong to this Kubernetes cluster.
#[derive(Default)]
pub(super) struct Authorship {
    /// The comment of this cluster, if the agent may read its UID.
    signature: Option<String>,
    /// The namespaces whose resources this component has seen, as long as the ruler or the cluster has them.
    seen: BTreeSet<String>,
    unknown_cluster: Condition,
    unknown_author: Condition,
}

impl Authorship {
    /// Reads the UID of the cluster. A refusal is no error, because the rules can be written without the UID.
    pub(super) async fn identify(&mut self, api: &Api) -> anyhow::Result<()> {
        let namespace = match api.get::<Json>(KUBE_SYSTEM).await {
            Err(Problem::Status {
                code: 403 | 404, ..
            }) => Json::Null,
            answer => answer.context("cannot get the namespace kube-system")?,
        };
        let uid = namespace["metadata"]["uid"].as_str();
        self.signature = uid.map(|uid| format!("{COMMENT}{}", uid.escape_default()));
        let detail = uid.is_none().then_some(KUBE_SYSTEM);
        self.unknown_cluster.set(&UNKNOWN_CLUSTER, detail);
        Ok(())
    }

    /// Notes that this cluster has the resource of a namespace.
    pub(super) fn note_resource(&mut self, namespace: &str) {
        self.seen.insert(namespace.to_owned());
    }

    /// Adds the comment of this cluster to a group.
    pub(super) fn sign(&self, group: &mut Json) {
        if let (Some(signature), Some(Json::String(query))) =
            (&self.signature, group.pointer_mut("/rules/0/expr"))
        {
            *query = format!("{}{signature}", query.trim_end());
        }
    }

    /// Returns the stored namespaces of this cluster that are not wanted, and reports those of an unknown one.
    pub(super) fn own_without_resource<'a>(
        &mut self,
        stored: &'a Stored,
        wanted: &BTreeSet<String>,
    ) -> Vec<(&'a String, &'a Vec<Json>)> {
        self.seen
            .retain(|name| stored.contains_key(name) || wanted.contains(name));
        let (mut own, mut unknown) = (Vec::new(), Vec::new());
        for (name, groups) in stored.iter().filter(|(name, _)| !wanted.contains(*name)) {
            let signature = groups.iter().find_map(signature_of);
            if self.seen.contains(name)
                || signature.is_some() && signature == self.signature.as_deref()
            {
                own.push((name, groups));
            } else if signature.is_none() {
                unknown.push(name);
            }
        }
        let detail = unknown
            .first()
            .map(|first| format!("{} namespaces, such as {first}", unknown.len()));
        self.unknown_author.set(&UNKNOWN_AUTHOR, detail);
        own
    }
}

fn signature_of(group: &Json) -> Option<&str> {
    let query = group["rules"][0]["expr"].as_str()?.trim_end();
    Some(&query[query.rfind(COMMENT)?..])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of(cluster: Option<&str>) -> Authorship {
        Authorship {
            signature: cluster.map(|uid| format!("{COMMENT}{uid}")),
            ..Authorship::default()
        }
    }

    #[test]
    fn only_namespaces_with_the_own_signature_or_a_resource_that_was_seen_are_deleted() {
        let mut stored = Stored::new();
        for (name, cluster) in [
            ("east", Some("e")),
            ("west", Some("w")),
            ("unsigned", None),
            ("seen", None),
            ("wanted", Some("e")),
        ] {
            let mut group = json!({"name": "a", "rules": [{"expr": "up # a remark\n"}]});
            of(cluster).sign(&mut group);
            stored.insert(name.to_owned(), vec![group]);
        }
        let check = |cluster, expected: &[&str]| {
            let mut authorship = of(cluster);
            authorship.note_resource("seen");
            let own = authorship.own_without_resource(&stored, &["wanted".to_owned()].into());
            assert_eq!(
                own.iter().map(|(name, _)| *name).collect::<Vec<_>>(),
                expected
            );
        };
        check(Some("e"), &["east", "seen"]);
        check(Some("w"), &["seen", "west"]);
        check(None, &["seen"]);
    }
}
