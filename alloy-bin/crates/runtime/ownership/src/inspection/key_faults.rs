//! The keys on which their owners do not work, for metrics and `alloy doctor`.

use std::collections::BTreeMap;

use alloy_cluster::handovers::KeyProblemKind;
use alloy_formats::telemetry::Page;

use crate::service::Ownership;

/// The number of keys that a fault names.
const EXAMPLES_MAX: usize = 5;

/// Keys of one component on which their owner does not work, for one reason.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct KeyFault {
    /// The component's id.
    pub component: String,
    /// The member that ranks first for the keys.
    pub owner: String,
    /// The effect of the fault on the keys.
    pub kind: KeyFaultKind,
    /// The number of keys.
    pub count: usize,
    /// The names of the first keys.
    pub examples: Vec<String>,
}

/// The kinds of [`KeyFault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum KeyFaultKind {
    /// This member works on the keys, because their owner does not know them.
    UnknownToOwner,
    /// This member works on the keys, because their owner's logs refuse data.
    OwnerCannotStore,
    /// This member knows the keys, and no member collects them.
    NoOwner,
}

impl Ownership {
    /// Returns the keys on which their owners do not work, as far as they concern this member.
    pub fn key_faults(&self) -> Vec<KeyFault> {
        let shards = self.shards().all();
        let mut faults = BTreeMap::new();
        for core in shards {
            let inner = core.lock();
            for problem in inner.handover.key_problems() {
                let kind = match problem.kind {
                    KeyProblemKind::UnknownToOwner => KeyFaultKind::UnknownToOwner,
                    KeyProblemKind::OwnerCannotWork => KeyFaultKind::OwnerCannotStore,
                    _ => KeyFaultKind::NoOwner,
                };
                let place = (core.component.clone(), kind, problem.owner.clone());
                let fault = faults.entry(place).or_insert_with(|| KeyFault {
                    component: core.component.to_string(),
                    owner: problem.owner.to_string(),
                    kind,
                    count: 0,
                    examples: Vec::new(),
                });
                fault.count += 1;
                if fault.examples.len() < EXAMPLES_MAX {
                    fault
                        .examples
                        .extend(inner.names.get(&problem.key).map(ToString::to_string));
                }
            }
        }
        faults.into_values().collect()
    }

    pub(crate) fn collect_key_faults(&self, page: &mut Page) {
        let faults = self.key_faults();
        for component in self.clustered_components() {
            let mut counts = BTreeMap::new();
            for fault in faults.iter().filter(|fault| fault.component == *component) {
                *counts.entry(fault.kind).or_insert(0.0) += fault.count as f64;
            }
            let id = ("component_id", &*component);
            let help = "Keys that this node knows and that no member collects.";
            let count = counts.get(&KeyFaultKind::NoOwner).copied().unwrap_or(0.0);
            page.gauge("alloy_ownership_keys_without_owner", help, &[id], count);
            for (kind, reason) in [
                (KeyFaultKind::UnknownToOwner, "unknown"),
                (KeyFaultKind::OwnerCannotStore, "cannot_store"),
            ] {
                let help = "Keys on which this node works because their owner does not know them or cannot store.";
                let count = counts.get(&kind).copied().unwrap_or(0.0);
                page.gauge(
                    "alloy_ownership_keys_taken_over",
                    help,
                    &[id, ("reason", reason)],
                    count,
                );
            }
        }
    }
}
