//! The agent as a library, for programs that embed it. In reading order:
//!
//! | module | contents |
//! | --- | --- |
//! | [`cli`], [`run`] | the command line, and the wiring of `alloy run` |
//! | [`service_manager`] | notifies systemd when the agent is ready |
//! | [`tools`] | `alloy tools`: inspects the files on disk |
//! | [`components`] | the list of components |
//!
//! The other modules are crates of their own below `alloy-bin/crates`, re-exported here:
//!
//! | module | crate | contents |
//! | --- | --- | --- |
//! | [`syntax`], [`config`] | `alloy-config` | parses a configuration, and converts it into typed values |
//! | [`telemetry`], [`formats`] | `alloy-formats`, `alloy-otlp-core`, `alloy-otlp` | the in-memory model, and the wire formats |
//! | [`graph`], [`logging`] | `alloy-component`, `alloy-graph` | the interface of components, and the running graph |
//! | [`http_client`], [`relabel`], [`ownership`] | `alloy-http`, `alloy-relabel`, `alloy-ownership` | the services that components can use |
//! | [`outbox`] | `alloy-delivery` | delivery: logs on disk, and sending from them |
//! | [`server`] | `alloy-server` | the HTTP server: API and pages |
//! | [`scraping`] | `alloy-scraping` | the scraping of targets |
//! | [`tailing`] | `alloy-tailing` | the reading of files |
//! | `stages` | `alloy-process` | the stages of `loki.process` (feature `process`) |
//! | `otlp` | `alloy-otelcol` | OTLP input and output (feature `otelcol`) |
//! | `kubernetes` | `alloy-kube-client` | the objects of a Kubernetes API (feature `kubernetes`) |
#![forbid(unsafe_code)]

mod advertise;
pub mod cli;
mod offline;
#[cfg(feature = "pipeline_tests")]
mod pipeline_tests;
pub mod run;
pub mod service_manager;

mod first_configuration;
mod handover_address;
mod keeping;
mod readiness;
pub mod tools;
mod zones;

pub mod components;

pub use alloy_config as config;
pub use alloy_config::syntax;
pub use alloy_graph::logging;
pub use alloy_http as http_client;
#[cfg(feature = "kubernetes")]
pub use alloy_kube_client as kubernetes;
#[cfg(feature = "otelcol")]
pub use alloy_otelcol::otlp;
pub use alloy_ownership as ownership;
#[cfg(feature = "process")]
pub use alloy_process::stages;
pub use alloy_relabel as relabel;
pub use alloy_scraping as scraping;
pub use alloy_system::{open_files, storage};

/// The wire formats.
pub mod formats {
    pub use alloy_formats::*;
    #[cfg(feature = "otelcol")]
    pub use alloy_otlp::*;
}

/// The running graph of components, and the interface of components.
pub mod graph {
    pub use alloy_component::{
        Component, ConsumeError, Consumer, Context, ExportType, Exports, Fanout, Health,
        LogsReceiver, MadeOf, MetricsReceiver, OtelConsumer, ProfilesReceiver, Registration,
        Removal, SharedTarget, Unfinished, export, target_values,
    };
    pub use alloy_graph::*;
}

/// Delivery: accepted data is kept in a log on disk until the endpoint has acknowledged it.
pub mod outbox {
    pub use alloy_config::{check_backoff, meaningless, only};
    pub use alloy_delivery::*;
}

/// The agent's HTTP server.
pub mod server {
    pub use alloy_component::{Item, TEXT_MAX, Watcher};
    pub use alloy_server::*;
}

/// Reading log files.
pub mod tailing {
    pub use alloy_component::files::{Glob, Pattern, PatternError, find, find_changed};
    pub use alloy_tailing::*;
}

/// The in-memory model of telemetry.
pub mod telemetry {
    pub use alloy_component::Target;
    pub use alloy_formats::telemetry::*;
}

#[cfg(any(test, feature = "testing"))]
pub mod testing;
