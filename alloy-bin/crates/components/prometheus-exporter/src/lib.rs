//! Components that expose metrics: those of the agent itself, of its machine and containers, of
//! databases, of StatsD, and of targets that it probes.
#![deny(unsafe_code)]

#[cfg(any(feature = "mysql", feature = "postgres", feature = "redis"))]
pub mod database;
mod exporter;
#[cfg(feature = "blackbox")]
pub mod exporter_blackbox;
#[cfg(feature = "cadvisor")]
pub mod exporter_cadvisor;
#[cfg(feature = "mysql")]
pub mod exporter_mysql;
#[cfg(feature = "postgres")]
pub mod exporter_postgres;
#[cfg(feature = "processes")]
pub mod exporter_process;
#[cfg(feature = "redis")]
pub mod exporter_redis;
pub mod exporter_self;
pub mod exporter_static;
#[cfg(feature = "statsd")]
pub mod exporter_statsd;
#[cfg(feature = "unix")]
pub mod exporter_unix;
#[allow(dead_code, reason = "each feature uses other parts")]
mod metric;
#[cfg(any(feature = "mysql", feature = "unix"))]
mod selection;
