//! Passes on the staleness markers of removed targets, and repeats those that the receivers refuse.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::Scraper;
use alloy_formats::telemetry::SampleBatch;
use alloy_system::memory::StateShare;

/// The pause between two attempts. Refusals last long, as that of a full WAL.
const RETRY_WAIT: Duration = Duration::from_secs(2);
/// The memory of a marker with usual labels.
pub(super) const MARKER_BYTES: usize = 256;

/// The markers that wait for room.
#[derive(Default)]
pub(super) struct WaitingMarkers {
    waiting: Mutex<VecDeque<Refused>>,
    refused: Notify,
}

struct Refused {
    /// The lane of the target's labels.
    lane: u64,
    markers: SampleBatch,
    _memory: StateShare,
}

impl WaitingMarkers {
    /// Offers the markers of a target whose labels have this lane. Returns true if the receivers take them at once.
    pub(super) async fn offer(&self, scraper: &Scraper, lane: u64, markers: SampleBatch) -> bool {
        let Err(error) = scraper.receivers().offer(&markers).await else {
            return true;
        };
        tracing::debug!(component_id = &*scraper.id, %error, "the staleness markers of a target were refused");
        let mut memory = StateShare::default();
        if memory.try_add(markers.len() * MARKER_BYTES) {
            self.waiting().push_back(Refused {
                lane,
                markers,
                _memory: memory,
            });
            self.refused.notify_one();
        }
        false
    }

    /// Repeats refused markers. This never ends.
    pub(super) async fn repeat(&self, scraper: &Scraper) {
        loop {
            self.refused.notified().await;
            tokio::time::sleep(RETRY_WAIT).await;
            let receivers = scraper.receivers();
            // The series of a target that has come back go on.
            let lanes = scraper.current().table.lanes();
            self.waiting()
                .retain(|refused| !lanes.contains(&refused.lane));
            while let Some(refused) = self.next() {
                if receivers.hand_on(&refused.markers).await.is_err() {
                    self.waiting().push_front(refused);
                    self.refused.notify_one();
                    break;
                }
            }
        }
    }

    fn next(&self) -> Option<Refused> {
        self.waiting().pop_front()
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<Refused>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
