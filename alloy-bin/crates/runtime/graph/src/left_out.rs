//! Components that are left out of every configuration, because the user wants to run files of other
//! programs without the components that this agent does not have.

use std::sync::{PoisonError, RwLock};

use alloy_config::known_elsewhere;

/// The beginnings of the names of Alloy's components that export nothing. A file runs without them,
/// because no other component can refer to them.
const WITHOUT_EXPORTS: [&str; 6] = [
    "faro.",
    "loki.rules.",
    "loki.source.",
    "mimir.",
    "otelcol.receiver.",
    "pyroscope.",
];

static NAMES: RwLock<Vec<String>> = RwLock::new(Vec::new());

/// Leaves out the components with these names, such as `pyroscope.ebpf`, from now on. Each of them
/// causes a warning.
pub fn leave_out(names: &[String]) {
    *NAMES.write().unwrap_or_else(PoisonError::into_inner) = names.to_vec();
}

/// Returns true if components of this name are left out.
pub(super) fn is_left_out(name: &str) -> bool {
    NAMES
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .iter()
        .any(|left_out| left_out == name)
}

/// Returns the end of a hint about a missing component: how to run the file without it. Files that
/// other programs generate cannot be edited.
pub(super) fn way_to_leave_out(name: &str) -> Option<String> {
    let is_possible =
        known_elsewhere(name) && WITHOUT_EXPORTS.iter().any(|start| name.starts_with(start));
    is_possible.then(|| format!("; to run the file without it: --config.leave-out={name}"))
}
