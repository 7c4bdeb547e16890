//! The order of the records of each shared file. The lines of one file can belong to several tenants, which are sent
//! independently, but a [`Clearance`] takes a delivered record as proof that all earlier ones are delivered.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_wal::Position;
use tokio::time::Instant;

use crate::sending::routes::Tenant;
use crate::wal::endpoint_log::EndpointLog;
use crate::{Clear, Clearance};
use alloy_formats::telemetry::Origin;
use alloy_ownership::lock;

/// The interval at which a record is checked while an earlier one of its file is not delivered.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// A wait of this length is for members that are silent. A successor gets 2 s to confirm a record, and after 3 s the wait
/// can begin anew.
const LONG_WAIT: Duration = Duration::from_millis(2500);
/// The batches of a file that the ownership module announces at once. Later ones wait for the oldest.
const BATCHES_MAX: usize = 256;

/// Passes the records of one log to a [`Clearance`] in their order.
pub(crate) struct FileOrder {
    pub(crate) clearance: Arc<dyn Clearance>,
    endpoint_log: Arc<EndpointLog>,
    files: Mutex<Files>,
    /// The last time at which a record has waited long for other members.
    waited_at: Mutex<Option<Instant>>,
    /// The last time at which a record has waited for an earlier one of its file.
    held_at: Mutex<Option<Instant>>,
}

/// The records of each file that are read and not reported as delivered. The window of the log limits their number.
type Files = HashMap<u64, VecDeque<(Position, Origin, Tenant)>>;

/// The identity of a batch among those of its file.
#[derive(PartialEq)]
struct BatchId {
    period: u64,
    sequence: u64,
}

impl BatchId {
    fn of(origin: &Origin) -> Self {
        BatchId {
            period: origin.tenure,
            sequence: origin.sequence,
        }
    }
}

impl FileOrder {
    pub(crate) fn new(clearance: Arc<dyn Clearance>, endpoint_log: Arc<EndpointLog>) -> Self {
        FileOrder {
            clearance,
            endpoint_log,
            files: Mutex::default(),
            waited_at: Mutex::default(),
            held_at: Mutex::default(),
        }
    }

    /// Notes the next record of the log.
    pub(crate) fn read(&self, position: Position, origin: Origin, tenant: Tenant) {
        let mut files = lock(&self.files);
        let records = files.entry(origin.key).or_default();
        // After a pause the undelivered records are read again.
        if records.back().is_none_or(|(last, ..)| *last < position) {
            records.push_back((position, origin, tenant));
        }
    }

    /// Returns the tenants whose records will soon stop those of another tenant in the same file, each with true if they
    /// do already. A member that is alone announces nothing, so its records do not wait.
    pub(crate) fn in_the_way(&self) -> Vec<(Tenant, bool)> {
        let is_held = lock(&self.held_at).is_some_and(|at| at.elapsed() < LONG_WAIT);
        let in_the_way = |records: &VecDeque<(Position, Origin, Tenant)>| {
            let (.., first) = records.front()?;
            let pairs = records.iter().zip(records.iter().skip(1));
            let later = pairs.filter(|(one, next)| BatchId::of(&one.1) != BatchId::of(&next.1));
            let later = later.take(BATCHES_MAX).count();
            let has_other = || records.iter().any(|(.., tenant)| tenant != first);
            (later >= BATCHES_MAX / 4 * 3 && has_other())
                .then(|| (first.clone(), is_held && later == BATCHES_MAX))
        };
        lock(&self.files).values().filter_map(in_the_way).collect()
    }

    /// Waits until it is known whether the first record of a lane may be sent.
    pub(crate) async fn clear(&self, origin: &Origin) -> Clear {
        loop {
            let oldest = self.report(&mut lock(&self.files), origin.key);
            if oldest.is_none_or(|oldest| oldest == BatchId::of(origin)) {
                return tokio::select! {
                    biased;
                    clear = self.clearance.clear(origin) => clear,
                    never = self.note_long_wait() => never,
                };
            }
            if let Some(clear) = self.clearance.try_clear(origin) {
                return clear;
            }
            *lock(&self.held_at) = Some(Instant::now());
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns true if a record waits for members that are silent, or has just done so.
    pub(crate) fn waits_for_members(&self) -> bool {
        lock(&self.waited_at).is_some_and(|at| at.elapsed() < 2 * LONG_WAIT)
    }

    async fn note_long_wait(&self) -> Clear {
        loop {
            tokio::time::sleep(LONG_WAIT).await;
            *lock(&self.waited_at) = Some(Instant::now());
        }
    }

    /// Acknowledges a record. The lock keeps another lane from reporting it in between.
    pub(crate) fn acknowledge(&self, position: Position, origin: &Origin) {
        let mut files = lock(&self.files);
        self.endpoint_log.acknowledge(position);
        if files
            .get(&origin.key)
            .and_then(VecDeque::back)
            .is_some_and(|(last, ..)| *last >= position)
        {
            self.report(&mut files, origin.key);
        } else {
            // A member that leaves hands over records that the sender has not read.
            self.clearance.delivered(origin);
        }
    }

    /// Waits until the clearance knows of the records that were acknowledged so far.
    pub(crate) fn wait_for_reports(&self) {
        drop(lock(&self.files));
    }

    /// Reports the acknowledged records at the beginning of a file. Returns the next batch.
    fn report(&self, files: &mut Files, key: u64) -> Option<BatchId> {
        let records = files.get_mut(&key)?;
        while let Some((_, origin, _)) =
            records.pop_front_if(|(position, ..)| self.endpoint_log.is_delivered(*position))
        {
            self.clearance.delivered(&origin);
        }
        let oldest = records.front().map(|(_, origin, _)| BatchId::of(origin));
        if oldest.is_none() {
            files.remove(&key);
        }
        oldest
    }
}
