//! Converts targets to containers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Arguments;
use super::pieces::Source;
use alloy_component::Target;
use alloy_formats::telemetry::Labels;
use alloy_relabel::LabelSet;

const ID: &str = "__meta_docker_container_id";

/// A container whose log is read.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Container {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) labels: Streams,
}

/// The labels of the lines of stdout and stderr, or `None` if a rule drops them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(from = "Maps", into = "Maps")]
pub(super) struct Streams([Option<Labels>; 2]);

/// The form in which [`Streams`] are saved.
type Maps = [Option<BTreeMap<String, String>>; 2];

impl From<Maps> for Streams {
    fn from(maps: Maps) -> Self {
        Streams(maps.map(|map| map.map(Labels::new)))
    }
}

impl From<Streams> for Maps {
    fn from(streams: Streams) -> Self {
        let map = |labels: Labels| {
            labels
                .iter()
                .map(|(name, value)| (name.into(), value.into()))
                .collect()
        };
        streams.0.map(|labels| labels.map(map))
    }
}

impl Streams {
    pub(super) fn labels(&self, source: Source) -> Option<&Labels> {
        self.0[source as usize].as_ref()
    }
}

/// Returns the containers by a key that comes from their ID. Discovery creates a target for each network and port, but a
/// container is read once, with the labels of its first target.
pub(super) fn containers(arguments: &Arguments, component: &str) -> BTreeMap<u64, Container> {
    let mut containers = BTreeMap::new();
    for target in &arguments.targets {
        let Some(id) = target.get(ID).filter(|id| !id.is_empty()) else {
            tracing::warn!(component_id = component, labels = ?target.0, "target has no {ID}, it is left out");
            continue;
        };
        containers.entry(key(id)).or_insert_with(|| {
            let name = target.get("__meta_docker_container_name").unwrap_or(id);
            let name = name.trim_start_matches('/').to_owned();
            let labels =
                Streams(["stdout", "stderr"].map(|stream| labels(arguments, target, stream)));
            Container {
                id: id.to_owned(),
                name,
                labels,
            }
        });
    }
    containers
}

pub(super) fn key(id: &str) -> u64 {
    twox_hash::XxHash64::oneshot(0, id.as_bytes())
}

/// Returns the labels of one stream. As in Alloy, `labels` replaces labels of the target.
fn labels(arguments: &Arguments, target: &Target, stream: &str) -> Option<Labels> {
    let mut all = target.0.clone();
    all.extend(arguments.labels.clone());
    all.insert(
        "__meta_docker_container_log_stream".to_owned(),
        stream.to_owned(),
    );
    let mut labels = LabelSet::new(
        all.iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    );
    let is_kept = arguments.rules.apply(&mut labels);
    let public = labels
        .into_pairs()
        .into_iter()
        .filter(|(name, _)| !name.starts_with("__"));
    is_kept.then(|| Labels::new(public))
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing::decode;
    use alloy_config::{Body, Capsule, Decode, Scope};
    use alloy_relabel::Rules;

    /// Labels that differ in the name of the stream.
    pub(in super::super) fn streams(stdout: &str, stderr: &str) -> Streams {
        Streams([stdout, stderr].map(|name| Some(Labels::new([("stream", name)]))))
    }

    struct Block(Rules);

    impl Decode for Block {
        fn decode(body: &mut Body<'_>) -> Self {
            Block(Rules::read(body, "rule"))
        }
    }

    /// Names the stream, and drops stderr of the container `/b`.
    const RULES: &str = r#"
        rule {
            source_labels = ["__meta_docker_container_log_stream"]
            target_label  = "stream"
        }
        rule {
            source_labels = ["__meta_docker_container_name", "stream"]
            regex         = "/b;stderr"
            action        = "drop"
        }"#;

    #[test]
    fn a_container_is_one_whatever_networks_and_ports_it_has() {
        let Block(rules) = decode(RULES, &Scope::default()).unwrap();
        let mut scope = Scope::default();
        scope.set("rules", Capsule::new(Arc::new(rules)).into());
        let arguments = r#"
            host          = "tcp://h"
            forward_to    = []
            labels        = {"app" = "y", "job" = "docker"}
            relabel_rules = rules
            targets       = [
                {"__meta_docker_container_id" = "1", "__meta_docker_container_name" = "/a", "__address__" = "h:80", "app" = "x"},
                {"__meta_docker_container_id" = "1", "__meta_docker_container_name" = "/a", "__address__" = "h:81"},
                {"__meta_docker_container_id" = "2", "__meta_docker_container_name" = "/b"},
                {"__address__" = "h:82"},
            ]"#;
        let found = containers(&decode(arguments, &scope).unwrap(), "id");
        let show = |container: &Container| {
            let [stdout, stderr] = &container.labels.0;
            format!("{} {stdout:?} {stderr:?}", container.name)
        };
        let mut found: Vec<String> = found.values().map(show).collect();
        found.sort();
        let expected = [
            r#"a Some({app="y", job="docker", stream="stdout"}) Some({app="y", job="docker", stream="stderr"})"#,
            r#"b Some({app="y", job="docker", stream="stdout"}) None"#,
        ];
        assert_eq!(found, expected);
    }
}
