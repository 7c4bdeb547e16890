//! The attributes of a pod.

use std::collections::BTreeMap;

use alloy_kube_client::Pod;

use super::objects::Objects;
use super::rules::{Kind, Rules};

/// The label with which a deployment marks the pods of each of its replica sets.
const TEMPLATE_HASH: &str = "pod-template-hash";
/// The maximum difference between the time in the name of a cron job's job and the start of its pod.
const CRON_JOB_DELAY_MINUTES: i64 = 24 * 60;

/// The attributes that were found so far. A later value replaces an earlier one.
struct CollectedAttributes<'r> {
    rules: &'r Rules,
    attributes: BTreeMap<String, String>,
}

impl CollectedAttributes<'_> {
    /// Sets an attribute if it is wanted and the value is known.
    fn set(&mut self, name: &str, value: &str) {
        if !value.is_empty() && self.rules.wants(name) {
            self.attributes.insert(name.to_owned(), value.to_owned());
        }
    }

    /// Sets the name and the ID of an owner. The name of the service is that of the outermost owner.
    fn set_owner(&mut self, kind: &str, name: &str, uid: &str) {
        self.set(&format!("k8s.{kind}.name"), name);
        self.set(&format!("k8s.{kind}.uid"), uid);
        self.set("service.name", name);
    }
}

/// Returns the attributes of a pod.
pub(super) fn pod_attributes(
    pod: &Pod,
    rules: &Rules,
    objects: &Objects,
) -> BTreeMap<String, String> {
    let (meta, mut found) = (
        &pod.metadata,
        CollectedAttributes {
            rules,
            attributes: BTreeMap::new(),
        },
    );
    found.set("k8s.pod.name", &meta.name);
    found.set("service.name", &meta.name);
    found.set("k8s.pod.hostname", &pod.spec.hostname);
    found.set("k8s.pod.ip", &pod.status.pod_ip);
    found.set("k8s.namespace.name", &meta.namespace);
    found.set("service.namespace", &meta.namespace);
    found.set("k8s.pod.start_time", &meta.creation_timestamp);
    found.set("k8s.pod.uid", &meta.uid);
    found.set("k8s.node.name", &pod.spec.node_name);
    for owner in &meta.owner_references {
        let (name, uid) = (&*owner.name, &*owner.uid);
        match &*owner.kind {
            "ReplicaSet" => {
                found.set_owner("replicaset", name, uid);
                let known = objects.deployment_of(&meta.namespace, name);
                let (name, uid) =
                    known.unwrap_or_else(|| (derived_deployment(pod, name), Box::default()));
                found.set_owner("deployment", &name, &uid);
            }
            "DaemonSet" => found.set_owner("daemonset", name, uid),
            "StatefulSet" => found.set_owner("statefulset", name, uid),
            "Job" => {
                found.set_owner("job", name, uid);
                let known = objects.cron_job_of(&meta.namespace, name);
                let (name, uid) =
                    known.unwrap_or_else(|| (derived_cron_job(pod, name), Box::default()));
                found.set_owner("cronjob", &name, &uid);
            }
            _ => {}
        }
    }
    if let Some(uid) = objects.with(Kind::Namespace, "", "kube-system", |meta| meta.uid.clone()) {
        found.set("k8s.cluster.uid", &uid);
    }
    found
        .attributes
        .extend(rules.of_labels(Kind::Pod, &meta.labels));
    for (label, name) in [
        ("app.kubernetes.io/name", "service.name"),
        ("app.kubernetes.io/instance", "service.name"),
        ("app.kubernetes.io/version", "service.version"),
    ] {
        found.set(name, meta.labels.get(label).map_or("", |value| value));
    }
    found
        .attributes
        .extend(rules.of_annotations(Kind::Pod, &meta.annotations));
    found.attributes
}

/// Returns the name of the deployment to which a replica set belongs, or an empty string.
fn derived_deployment(pod: &Pod, replica_set: &str) -> Box<str> {
    let hash = pod
        .metadata
        .labels
        .get(TEMPLATE_HASH)
        .filter(|hash| !hash.is_empty());
    let name = hash.and_then(|hash| replica_set.strip_suffix(&**hash)?.strip_suffix('-'));
    name.unwrap_or_default().into()
}

/// Returns the name of the cron job that has created a job, or an empty string. The name of such a job
/// ends with the minute for which it was created.
fn derived_cron_job(pod: &Pod, job: &str) -> Box<str> {
    let created = pod
        .metadata
        .creation_timestamp
        .parse::<jiff::Timestamp>()
        .map(jiff::Timestamp::as_second);
    let name = job.rsplit_once('-').and_then(|(name, minute)| {
        let is_minute = minute.len() == 8 && minute.bytes().all(|digit| digit.is_ascii_digit());
        let minute: i64 = minute.parse().ok().filter(|_| is_minute)?;
        let delay = (created.ok()? / 60 - minute).abs();
        (delay <= CRON_JOB_DELAY_MINUTES).then_some(name)
    });
    name.unwrap_or_default().into()
}
