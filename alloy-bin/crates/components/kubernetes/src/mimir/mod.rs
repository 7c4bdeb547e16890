//! The components of the namespace `mimir`.

pub mod rules_kubernetes;
