//! Targets that have no owner because a rule drops them, for the explanation of a name.

use serde::Serialize;

use super::labelled::has_value;
use crate::components::Components;
use alloy_component::label;
use alloy_config::{Pairs, ShownUrl};

/// The most dropped targets in one answer.
const DROPPED_MAX: usize = 100;

/// A target that a component has dropped.
#[derive(Serialize)]
pub(super) struct Dropped {
    component: String,
    name: String,
    reason: String,
}

/// Returns the dropped targets with this URL, `host:port`, path, name of a file, or value of a label.
pub(super) fn find(components: &dyn Components, wanted: &str) -> Vec<Dropped> {
    let mut dropped = Vec::new();
    for (component, _) in components.dropped_targets() {
        let Some((targets, rules)) = components.relabeled(&component) else {
            continue;
        };
        for target in targets {
            let Some(name) = target.read(|labels| name_if_wanted(labels, wanted)) else {
                continue;
            };
            let explained = rules.explain(&target.target().0);
            let reason = match explained.steps.last() {
                _ if explained.result.is_some() => continue,
                Some(step) if step.drops => format!("rule {} drops it: {}", step.number, step.rule),
                _ => "the rules leave it no label".to_owned(),
            };
            dropped.push(Dropped {
                component: component.clone(),
                name,
                reason,
            });
            if dropped.len() == DROPPED_MAX {
                return dropped;
            }
        }
    }
    dropped
}

fn name_if_wanted(labels: &Pairs<'_>, wanted: &str) -> Option<String> {
    let wanted_address = match wanted.split_once("://") {
        Some((_, rest)) => rest.split('/').next(),
        None => Some(wanted),
    };
    let label = |name: &str| label(labels, name);
    let address = label("__address__").filter(|address| Some(*address) == wanted_address);
    let is_wanted = |path: &&str| *path == wanted || path.rsplit('/').next() == Some(wanted);
    if let Some(name) = address.or(label("__path__").filter(is_wanted)) {
        return Some(name.to_owned());
    }
    let name = label("__address__")
        .or(label("__path__"))
        .unwrap_or("(no address)");
    has_value(labels.iter().copied(), wanted).then(|| ShownUrl(name).to_string())
}
