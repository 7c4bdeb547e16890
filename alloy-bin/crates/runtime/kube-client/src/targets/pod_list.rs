//! The targets of a list of pods as a kubelet returns it.

use std::sync::Arc;

use serde::Deserialize;

use super::discovered::{Discovered, Objects, Subject};
use super::join::parts_of_pod;
use super::objects::Pod;
use crate::null_is_empty;
use crate::stored::Stored;
use alloy_component::Target;

#[derive(Deserialize)]
struct PodList {
    #[serde(deserialize_with = "null_is_empty")]
    items: Vec<Pod>,
}

/// Returns the targets of the role `pod` in these namespaces, or in all if there are none.
pub fn targets_of_pod_list(json: &[u8], namespaces: &[String]) -> serde_json::Result<Vec<Target>> {
    let mut targets = Vec::new();
    for pod in serde_json::from_slice::<PodList>(json)?.items {
        let is_wanted = namespaces.is_empty()
            || namespaces
                .iter()
                .any(|name| **name == *pod.metadata.namespace);
        if !is_wanted || pod.status.pod_ip.is_empty() {
            continue;
        }
        let parts = parts_of_pod(&pod);
        let pod = Stored::Whole(Arc::new(pod));
        let objects = Arc::new(Objects {
            subject: Subject::Pod(pod.clone()),
            pod: Some(pod),
            namespace: None,
            service: None,
            node: None,
            zone: None,
        });
        for part in parts {
            let target = Discovered {
                objects: objects.clone(),
                part,
            };
            targets.push(Target::from_pairs(target.labels().pairs()));
        }
    }
    Ok(targets)
}
