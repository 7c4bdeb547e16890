//! `loki.source.api`: receives log lines over the same HTTP API as Loki.

use alloy_server::PushReceiver;

mod arguments;
mod body;
mod intake;
mod shape;

/// The `loki.source.api` component.
pub type SourceApi = PushReceiver<intake::LokiApi>;

#[cfg(test)]
mod tests;
