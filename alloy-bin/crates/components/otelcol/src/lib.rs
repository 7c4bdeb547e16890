//! The components of the namespace `otelcol`. Most processors are a crate of their own, `alloy-processors`.
#![forbid(unsafe_code)]

pub mod auth_basic;
pub mod auth_bearer;
pub mod auth_headers;
pub mod auth_oauth2;
pub mod auth_sigv4;
mod authentication;
mod balancing;
pub mod connector_host_info;
pub mod connector_servicegraph;
pub mod connector_spanlogs;
pub mod connector_spanmetrics;
pub mod exporter_debug;
pub mod exporter_file;
pub mod exporter_loadbalancing;
pub mod exporter_loki;
pub mod exporter_otlp;
pub mod exporter_otlphttp;
pub mod exporter_prometheus;
mod filelog;
mod losses;
mod multiline;
pub mod otlp;
pub mod processor_deltatocumulative;
pub mod processor_tail_sampling;
pub mod receiver_filelog;
pub mod receiver_jaeger;
pub mod receiver_loki;
pub mod receiver_otlp;
pub mod receiver_prometheus;
pub mod receiver_tcplog;
pub mod receiver_zipkin;
mod screening;
mod servicegraph;
mod spanmetrics;
pub mod storage_file;
mod summaries;
mod tail_sampling;
mod tenants;
pub mod tracing;

#[cfg(test)]
use alloy_testing::otlp as test_tools;

pub use authentication::{Authentication, Credentials};
