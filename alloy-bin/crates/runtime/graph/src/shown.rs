//! Human-readable information about the graph: components, their references and their arguments.

use std::collections::BTreeSet;
use std::sync::Arc;

use alloy_config::{Argument, Content, Value};
use alloy_system::Account;

use super::live::Live;
use super::node::{Node, Role};
use super::running::{Graph, State};

impl alloy_server::Components for Graph {
    fn unhealthy(&self) -> Vec<(String, String)> {
        self.health().unhealthy()
    }

    fn delayed(&self) -> Vec<(String, String)> {
        let delays = |live: &Arc<Live>| {
            let id = live.id().to_string();
            live.context
                .health
                .delays()
                .into_iter()
                .map(move |delay| (id.clone(), delay))
        };
        self.live_components().iter().flat_map(delays).collect()
    }

    fn accounts(&self) -> Vec<Account> {
        self.live_components()
            .iter()
            .map(|live| live.account().clone())
            .collect()
    }

    fn target(&self, id: &str, key: u64) -> Option<alloy_component::SharedTarget> {
        self.live_components()
            .into_iter()
            .find(|live| **live.id() == *id)?
            .target(key)
    }

    fn stages(&self, id: &str) -> Vec<alloy_component::StageCounts> {
        let components = self.live_components();
        let live = components.iter().find(|live| **live.id() == *id);
        live.and_then(|live| live.stages()).unwrap_or_default()
    }

    fn dropped_targets(&self) -> Vec<(String, usize)> {
        let dropped = |live: &Arc<Live>| {
            let Value::Object(exports) = live.context.exports.value() else {
                return None;
            };
            let Value::Array(kept) = exports.get("output")? else {
                return None;
            };
            Some((
                live.id().to_string(),
                live.relabeled()?.0.len().saturating_sub(kept.len()),
            ))
        };
        self.live_components()
            .iter()
            .filter_map(dropped)
            .filter(|(_, count)| *count > 0)
            .collect()
    }

    fn refused_configuration(&self) -> Option<String> {
        self.status().refused()
    }

    fn progress(&self) -> alloy_server::progress::Progress {
        Graph::progress(self)
    }

    fn relabeled(
        &self,
        id: &str,
    ) -> Option<(Vec<alloy_component::SharedTarget>, alloy_relabel::Rules)> {
        self.live_components()
            .into_iter()
            .find(|live| **live.id() == *id)?
            .relabeled()
    }

    fn list(&self) -> Vec<alloy_server::Component> {
        self.look(|state| {
            let references: Vec<BTreeSet<usize>> = (0..state.nodes.len())
                .map(|index| references(&state.nodes, index))
                .collect();
            let component = |(index, node): (usize, &Node)| match &node.role {
                Role::Component(live) => Some(component(state, &references, index, live)),
                _ => None,
            };
            state
                .nodes
                .iter()
                .enumerate()
                .filter_map(component)
                .collect()
        })
    }

    fn details(&self, id: &str) -> Option<alloy_server::Details> {
        let component = self
            .list()
            .into_iter()
            .find(|component| component.id() == id)?;
        let live = self
            .live_components()
            .into_iter()
            .find(|live| **live.id() == *id)?;
        let arguments = live.arguments().iter().map(Argument::to_json).collect();
        Some(alloy_server::Details {
            component,
            arguments,
            exports: live.exports(),
        })
    }

    fn arguments(&self, id: &str, elements_max: usize) -> Option<Vec<serde_json::Value>> {
        let components = self.live_components();
        let live = components.iter().find(|live| **live.id() == *id)?;
        let shown = |argument: &Argument| {
            let mut argument = argument.clone();
            if let Content::Value(Value::Array(all)) = &argument.content {
                let first = Value::array(all.iter().take(elements_max).cloned());
                argument.content = Content::Value(first);
            }
            argument.to_json()
        };
        Some(live.arguments().iter().map(shown).collect())
    }

    fn sources(&self) -> Vec<(String, String)> {
        self.look(|state| state.sources.outlines())
    }

    fn watch(&self, id: &str, watcher: alloy_component::Watcher) -> Option<bool> {
        let live = self
            .live_components()
            .into_iter()
            .find(|live| **live.id() == *id)?;
        Some(super::live_debugging::watch(&live, watcher))
    }
}

fn component(
    state: &State,
    references: &[BTreeSet<usize>],
    index: usize,
    live: &Live,
) -> alloy_server::Component {
    let (module, local_id) = live.id().rsplit_once('/').unwrap_or(("", live.id()));
    let block = live.given().block;
    let ids = |indexes: &mut dyn Iterator<Item = usize>| -> Vec<String> {
        indexes
            .map(|index| state.nodes[index].id.to_string())
            .collect()
    };
    let is_component = |index: &usize| matches!(state.nodes[*index].role, Role::Component(_));
    let refers = |other: &usize| references[*other].contains(&index);
    alloy_server::Component {
        name: block
            .name
            .iter()
            .map(|part| part.text.as_str())
            .collect::<Vec<_>>()
            .join("."),
        label: block
            .label
            .as_ref()
            .map(|label| label.text.clone())
            .unwrap_or_default(),
        local_id: local_id.to_owned(),
        module_id: module.to_owned(),
        references_to: ids(&mut references[index].iter().copied()),
        referenced_by: ids(&mut (0..state.nodes.len()).filter(is_component).filter(refers)),
        takes_data: alloy_component::has_receiver(&live.context.exports.value()),
        trouble: live.context.health.trouble(),
        position: state.sources.location(block.header()).to_string(),
    }
}

/// Returns the components that a node refers to, directly or through nodes that are not components.
pub(super) fn references(nodes: &[Node], index: usize) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut open: Vec<usize> = nodes[index].needs.iter().map(|(_, need)| *need).collect();
    let mut seen = BTreeSet::new();
    while let Some(next) = open.pop() {
        if !seen.insert(next) {
            continue;
        }
        match nodes[next].role {
            Role::Component(_) => drop(found.insert(next)),
            _ => open.extend(nodes[next].needs.iter().map(|(_, need)| *need)),
        }
    }
    found
}
