//! A batch of OTLP data. It contains the message of the request as it was received; the message is
//! not decoded between the receiver and the exporter.

use core::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

/// The type of data in a message. Each signal has its own gRPC service, URL path and message type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Signal {
    /// `ExportMetricsServiceRequest`, whose items are data points.
    Metrics,
    /// `ExportLogsServiceRequest`, whose items are log records.
    Logs,
    /// `ExportTraceServiceRequest`, whose items are spans.
    Traces,
}

impl Signal {
    /// All signals, in the order of their numbers.
    pub const ALL: [Signal; 3] = [Signal::Metrics, Signal::Logs, Signal::Traces];

    /// Returns the signal's name in configurations and labels.
    pub fn name(self) -> &'static str {
        match self {
            Signal::Metrics => "metrics",
            Signal::Logs => "logs",
            Signal::Traces => "traces",
        }
    }
}

/// One OTLP message. Clones share its bytes and its [`Dropped`].
#[derive(Debug, Clone)]
pub struct OtlpBatch {
    /// The type of data in the message.
    pub signal: Signal,
    /// An `Export...ServiceRequest` in protobuf, in which every field was checked. Messages of the
    /// same signal can be concatenated.
    pub body: Bytes,
    /// The number of data points, log records or spans.
    pub items: u32,
    /// The items that consumers have dropped on purpose. They are reported to the sender.
    pub dropped: Arc<Dropped>,
    /// The address of the client that has sent the message. It is not known if the message was made
    /// here or of several others.
    pub client: Option<IpAddr>,
    /// The [shared lane](super::shared_lane) of the samples that the message was made of, if they have one owner in a cluster.
    pub shared_lane: Option<u64>,
    /// The headers of the client's request, if its receiver has `include_metadata`.
    pub headers: Option<super::RequestHeaders>,
}

impl OtlpBatch {
    /// Returns a batch without dropped items.
    pub fn new(signal: Signal, body: Bytes, items: u32) -> Self {
        OtlpBatch {
            signal,
            body,
            items,
            dropped: Arc::default(),
            client: None,
            shared_lane: None,
            headers: None,
        }
    }
}

/// The number of items that consumers have dropped because they can't use them, and the first
/// reason.
#[derive(Debug, Default)]
pub struct Dropped(Mutex<(u64, String)>);

impl Dropped {
    /// Counts items that will never be delivered, although `consume` returns `Ok`.
    pub fn note(&self, items: u64, reason: &str) {
        let mut dropped = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        dropped.0 += items;
        if dropped.1.is_empty() {
            reason.clone_into(&mut dropped.1);
        }
    }

    /// Returns the number of dropped items and the first reason.
    pub fn so_far(&self) -> (u64, String) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}
