//! The deadline of a member that leaves, the work that has to end by then, and the data that stays on its volume.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::service::Ownership;

/// The state of an agent that stops.
#[derive(Default)]
pub(super) struct Leaving {
    deadline: OnceLock<Instant>,
    tasks: TaskTracker,
    undelivered_records: AtomicU64,
}

impl Ownership {
    /// Notes that the agent stops, and that its logs have to be sent or handed over by `deadline`.
    pub fn begin_leaving(&self, deadline: Instant) {
        self.leaving().deadline.get_or_init(|| deadline);
    }

    /// Returns the deadline of [`Ownership::begin_leaving`], or `None` if the agent does not stop.
    pub fn leave_deadline(&self) -> Option<Instant> {
        self.leaving().deadline.get().copied()
    }

    /// Lets a component that has stopped finish its logs, while the other components stop. `work` returns the number
    /// of records that stay on the volume.
    pub fn finish_logs(&self, work: impl Future<Output = u64> + Send + 'static) {
        let ownership = self.clone();
        self.leaving()
            .tasks
            .spawn(alloy_system::inherit(async move {
                ownership
                    .leaving()
                    .undelivered_records
                    .fetch_add(work.await, Ordering::Relaxed);
            }));
    }

    /// Waits for all work of [`Ownership::finish_logs`]. Returns the number of records that stay on the volume.
    pub async fn logs_finished(&self) -> u64 {
        let Leaving {
            tasks,
            undelivered_records,
            ..
        } = self.leaving();
        tasks.close();
        tasks.wait().await;
        undelivered_records.load(Ordering::Relaxed)
    }
}
