//! The delivery of lines. A sender always has the same lane, which keeps its lines in order, also across connections.

use std::net::IpAddr;

use bytes::Bytes;
use tokio::sync::{Mutex, Notify};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use twox_hash::XxHash64;

use alloy_component::log_source::{LineQueue, Release};
use alloy_component::{Fanout, Health};
use alloy_formats::telemetry::{Labels, LogBatch};
use alloy_server::streams::Forwarder;

/// The number of batches that can be forwarded at the same time.
pub(crate) const LANES: usize = 8;

/// A line with its labels and its timestamp.
pub(crate) type Line = (Labels, i64, Bytes);

/// The lanes of a component.
pub(crate) struct Lanes {
    /// A queue is locked while one of its batches is forwarded.
    queues: [Mutex<LineQueue<()>>; LANES],
    /// Notified when a queue begins to hold lines back.
    holds: Notify,
    forwarder: Forwarder,
    closed: CancellationToken,
}

impl Lanes {
    pub(crate) fn new(id: &str, health: Health) -> Self {
        let queue = |lane: usize| {
            Mutex::new(LineQueue::new(XxHash64::oneshot(
                lane as u64,
                id.as_bytes(),
            )))
        };
        Lanes {
            queues: std::array::from_fn(queue),
            holds: Notify::new(),
            forwarder: Forwarder::new(health),
            closed: CancellationToken::new(),
        }
    }

    /// Returns the lane of a sender.
    pub(crate) fn of(address: IpAddr) -> usize {
        let hash = match address {
            IpAddr::V4(address) => XxHash64::oneshot(0, &address.octets()),
            IpAddr::V6(address) => XxHash64::oneshot(0, &address.octets()),
        };
        (hash % LANES as u64) as usize
    }

    /// Forwards the lines of a lane, except those that wait for their continuation. Returns the number of forwarded lines.
    pub(crate) async fn forward(
        &self,
        lane: usize,
        lines: Vec<Line>,
        next: &Fanout<LogBatch>,
    ) -> usize {
        let mut queue = self.queues[lane].lock().await;
        let before = queue.deadline();
        lines
            .into_iter()
            .for_each(|(labels, timestamp_ns, text)| queue.push(&labels, timestamp_ns, text));
        let release = if self.closed.is_cancelled() {
            Release::All
        } else {
            Release::Finished
        };
        let batch = queue.take(next, release);
        if queue
            .deadline()
            .is_some_and(|deadline| before.is_none_or(|before| deadline < before))
        {
            self.holds.notify_one();
        }
        match batch {
            Some(batch) if self.forwarder.deliver(&batch, batch.len(), next).await => batch.len(),
            _ => 0,
        }
    }

    /// Waits until lines have waited long enough for their continuation. Returns false if the lanes are closed.
    pub(crate) async fn wait_for_held_lines(&self) -> bool {
        loop {
            let mut first: Option<Instant> = None;
            for queue in &self.queues {
                first = queue.lock().await.deadline().into_iter().chain(first).min();
            }
            tokio::select! {
                () = self.closed.cancelled() => return false,
                () = tokio::time::sleep_until(first.unwrap_or_else(Instant::now)), if first.is_some() => return true,
                () = self.holds.notified() => {}
            }
        }
    }

    /// Lets lines use the reserve of a full log from now on. Their senders take them for delivered, and cannot wait for the
    /// next start.
    pub(crate) fn begin_stop(&self) {
        self.forwarder.begin_stop();
    }

    /// Ends the waiting for continuations, because no further message comes.
    pub(crate) fn close(&self) {
        self.closed.cancel();
    }
}
