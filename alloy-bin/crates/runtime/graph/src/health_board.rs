//! [`HealthBoard`]: the health of all nodes. It is apart from the graph's state, whose lock is held during evaluations,
//! because `/-/healthy` must not wait for them.

use std::sync::{Arc, Mutex, MutexGuard};

use super::node::{Node, Role};
use alloy_component::Health;

#[derive(Default)]
pub(super) struct HealthBoard(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    components: Vec<(Arc<str>, Health)>,
    /// The nodes that are not components and cannot be evaluated, with the reasons.
    troubles: Vec<(String, String)>,
}

impl HealthBoard {
    /// Replaces the entries. Call it when the nodes or their troubles have changed.
    pub(super) fn set(&self, nodes: &[Node]) {
        let mut entries = Entries::default();
        for node in nodes {
            if let Role::Component(live) = &node.role {
                let health = live.context.health.clone();
                entries.components.push((live.id().clone(), health));
            }
            if let Some(trouble) = &node.trouble {
                entries
                    .troubles
                    .push((node.id.to_string(), trouble.clone()));
            }
        }
        std::mem::swap(&mut *self.entries(), &mut entries);
    }

    /// Returns the ids of the unhealthy nodes, each with the reason.
    pub(super) fn unhealthy(&self) -> Vec<(String, String)> {
        let entries = self.entries();
        let components = entries.components.iter();
        components
            .filter_map(|(id, health)| Some((id.to_string(), health.trouble()?)))
            .chain(entries.troubles.iter().cloned())
            .collect()
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().expect("no code panics while holding it")
    }
}
