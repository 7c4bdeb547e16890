//! The command line of the agent, its start and stop, and the list of components. All other code is in the crates below
//! `alloy-bin/crates`. In reading order:
//!
//! | module | contents |
//! | --- | --- |
//! | [`cli`], `run` | the command line, and the wiring of `alloy run` |
//! | `first_configuration`, `readiness`, `service_manager` | the configuration at the start; when the agent is ready, and how systemd learns it |
//! | `advertise`, `zones`, `handover_address` | the flags of the cluster that depend on the machine or on other flags |
//! | `keeping` | the WALs and positions that agents without a cluster keep for each other |
//! | `offline`, `pipeline_tests` | `alloy validate` and `alloy test` |
//! | `tools` | `alloy tools`: inspects the files on disk |
//! | [`components`] | the list of components |
#![forbid(unsafe_code)]

mod advertise;
pub mod cli;
pub mod components;
mod first_configuration;
mod handover_address;
mod keeping;
mod offline;
#[cfg(feature = "pipeline_tests")]
mod pipeline_tests;
mod readiness;
mod run;
mod service_manager;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod tools;
mod zones;
