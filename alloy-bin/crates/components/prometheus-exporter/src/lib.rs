//! Components that expose metrics: those of the agent itself, of its machine and containers, of
//! databases, and of targets that it probes.
#![deny(unsafe_code)]

mod exporter;
#[cfg(feature = "blackbox")]
pub mod exporter_blackbox;
#[cfg(feature = "cadvisor")]
pub mod exporter_cadvisor;
#[cfg(feature = "mysql")]
pub mod exporter_mysql;
pub mod exporter_self;
pub mod exporter_static;
#[cfg(feature = "unix")]
pub mod exporter_unix;
#[cfg(any(feature = "cadvisor", feature = "mysql", feature = "unix"))]
mod metric;
#[cfg(any(feature = "mysql", feature = "unix"))]
mod selection;
