//! `prometheus.receive_http`: receives samples over Prometheus remote write.

use alloy_server::PushReceiver;

mod arguments;
mod intake;

/// The `prometheus.receive_http` component.
pub type ReceiveHttp = PushReceiver<intake::RemoteWriteApi>;

#[cfg(test)]
mod tests;
