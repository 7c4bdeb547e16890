//! `faro.receiver`: receives logs, exceptions, measurements, events and traces of web pages.

use alloy_server::PushReceiver;

mod arguments;
mod fields;
pub mod fuzzing;
mod intake;
mod map_files;
mod payload;
mod rate_limit;
mod signal;
mod source_map;

/// The `faro.receiver` component.
pub type Receiver = PushReceiver<intake::FaroApi>;

#[cfg(test)]
mod tests;
