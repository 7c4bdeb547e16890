//! The components of the namespace `loki`. `container_logs.rs` reads the logs of containers, `reach.rs`
//! finds the API.

mod container_logs;
mod reach;
pub mod rules_kubernetes;
pub mod source_kubernetes;
pub mod source_kubernetes_events;
pub mod source_podlogs;
