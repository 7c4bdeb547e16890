//! Converts targets to containers.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::sync::Arc;

use super::Arguments;
use alloy_component::{Derived, SharedTarget, label};
use alloy_config::Pairs;
use alloy_formats::telemetry::Labels;
use alloy_http::escape;

/// A container whose log is read.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Container {
    pub(super) namespace: String,
    pub(super) pod: String,
    pub(super) name: String,
    /// The UID of the pod, or an empty string for any pod with this name.
    pub(super) uid: String,
    /// The labels of the container's lines.
    pub(super) labels: Labels,
}

/// Returns the key of a container with this namespace, pod, name and UID of the pod.
pub(super) fn key_of(parts: [&str; 4]) -> u64 {
    let mut hasher = twox_hash::XxHash64::with_seed(0);
    for part in parts {
        hasher.write(part.as_bytes());
        hasher.write(&[0xff]);
    }
    hasher.finish()
}

impl Container {
    /// Returns the container, or `None` if the target does not identify one.
    fn new(target: &Pairs<'_>, job: &str, keeps_discovered_labels: bool) -> Option<Self> {
        let value = |own: &str, found: &str| {
            let either = label(target, own)
                .filter(|value| !value.is_empty())
                .or_else(|| label(target, found));
            either.unwrap_or_default().to_owned()
        };
        let namespace = value("__pod_namespace__", "__meta_kubernetes_namespace");
        let pod = value("__pod_name__", "__meta_kubernetes_pod_name");
        let name = value(
            "__pod_container_name__",
            "__meta_kubernetes_pod_container_name",
        );
        let uid = value("__pod_uid__", "__meta_kubernetes_pod_uid");
        if [&namespace, &pod, &name].iter().any(|part| part.is_empty()) {
            return None;
        }
        let instance = format!("{namespace}/{pod}:{name}");
        let defaults = [("instance", instance.as_str()), ("job", job)];
        let defaults = defaults
            .into_iter()
            .filter(|(name, _)| label(target, name).unwrap_or_default().is_empty());
        let discovered = target
            .iter()
            .filter(|(name, _)| keeps_discovered_labels && name.starts_with("__meta_kubernetes_"));
        let public = target.iter().filter(|(name, _)| !name.starts_with("__"));
        let labels = Labels::new(public.copied().chain(defaults).chain(discovered.copied()));
        Some(Container {
            namespace,
            pod,
            name,
            uid,
            labels,
        })
    }

    /// Returns the key, which determines the owner. Labels are not part of it, because members of
    /// the cluster may see different ones.
    fn key(&self) -> u64 {
        key_of([&self.namespace, &self.pod, &self.name, &self.uid])
    }

    /// Returns a human-readable name.
    pub(super) fn title(&self) -> String {
        format!("{}/{}:{}", self.namespace, self.pod, self.name)
    }

    /// Returns the path of the pod in the API.
    pub(super) fn path(&self) -> String {
        format!(
            "/api/v1/namespaces/{}/pods/{}",
            escape(&self.namespace),
            escape(&self.pod)
        )
    }
}

/// All containers of a component, whichever member reads them. Discovery creates a target for each port, but each
/// container is used only once, with the labels of its first target.
pub(super) struct Containers {
    component: Arc<str>,
    keeps_discovered_labels: bool,
    /// The key of each target's container.
    keys: Derived<Option<u64>>,
    first_targets: BTreeMap<u64, SharedTarget>,
}

impl Containers {
    pub(super) fn new(component: Arc<str>) -> Self {
        Containers {
            component,
            keeps_discovered_labels: false,
            keys: Derived::default(),
            first_targets: BTreeMap::new(),
        }
    }

    pub(super) fn contains(&self, key: u64) -> bool {
        self.first_targets.contains_key(&key)
    }

    pub(super) fn container(&self, key: u64) -> Option<Container> {
        let target = self.first_targets.get(&key)?;
        target.read(|pairs| Container::new(pairs, &self.component, self.keeps_discovered_labels))
    }

    /// Takes new targets. Returns the keys of the containers that have come, have gone, or may have other labels.
    pub(super) fn update(&mut self, arguments: &Arguments) -> BTreeSet<u64> {
        let mut changed = BTreeSet::new();
        if self.keeps_discovered_labels != arguments.keeps_discovered_labels {
            self.keeps_discovered_labels = arguments.keeps_discovered_labels;
            changed.extend(self.first_targets.keys());
        }
        let gone = self.keys.update(arguments.targets.objects(), |target| {
            let key = target.read(|pairs| Some(Container::new(pairs, "", false)?.key()));
            if key.is_none() {
                tracing::warn!(component_id = &*self.component, labels = ?target.target().0,
                    "target does not say which container of which pod it is, it is left out");
            }
            changed.extend(key);
            key
        });
        changed.extend(gone.into_iter().flatten());
        let mut open = changed.clone();
        for (target, key) in self.keys.entries() {
            if let Some(key) = key.filter(|key| open.remove(key)) {
                self.first_targets.insert(key, target.clone());
            }
        }
        for key in open {
            self.first_targets.remove(&key);
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(targets: &[SharedTarget]) -> Arguments {
        let text = serde_json::json!({"targets": [], "forward_to": []});
        let arguments = alloy_config::decode_foreign(text.as_object().unwrap(), &[]).unwrap();
        Arguments {
            targets: targets.iter().collect(),
            ..arguments
        }
    }

    fn target(pairs: &[(&str, &str)]) -> SharedTarget {
        alloy_component::Target::from_pairs(pairs.iter().copied()).into()
    }

    #[test]
    fn a_container_is_one_whatever_ports_and_labels_it_has() {
        let meta = [
            ("__meta_kubernetes_namespace", "shop"),
            ("__meta_kubernetes_pod_name", "web-0"),
            ("__meta_kubernetes_pod_container_name", "web"),
            ("__meta_kubernetes_pod_uid", "u"),
        ];
        let one = target(&[&meta[..], &[("__address__", "1:80"), ("app", "a")]].concat());
        let other = target(&[&meta[..], &[("__address__", "1:81"), ("job", "b")]].concat());
        let own = target(&[
            ("__pod_namespace__", "shop"),
            ("__pod_name__", "web-0"),
            ("__pod_container_name__", "side"),
            ("__pod_uid__", "u"),
        ]);
        let targets = [one, other, own, target(&[("a", "b")])];
        let mut containers = Containers::new("id".into());
        let found = containers.update(&arguments(&targets));
        let labels: Vec<String> = found
            .iter()
            .map(|key| format!("{:?}", containers.container(*key).unwrap().labels))
            .collect();
        assert_eq!(found.len(), 2, "{labels:?}");
        assert!(
            labels.contains(&r#"{app="a", instance="shop/web-0:web", job="id"}"#.to_owned()),
            "{labels:?}"
        );
        assert!(
            labels.contains(&r#"{instance="shop/web-0:side", job="id"}"#.to_owned()),
            "{labels:?}"
        );

        let web = key_of(["shop", "web-0", "web", "u"]);
        assert_eq!(containers.update(&arguments(&targets[1..])), [web].into());
        assert_eq!(
            containers.container(web).unwrap().labels.get("job"),
            Some("b")
        );
        assert_eq!(containers.update(&arguments(&targets[2..])), [web].into());
        assert!(!containers.contains(web));
    }
}
