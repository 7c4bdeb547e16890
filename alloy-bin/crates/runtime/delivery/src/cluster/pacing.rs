//! [`Pacing`]: holds the requests of a backlog of samples while they are too far ahead of the logs in `laggards.rs`.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, Instant};

use super::laggards::{Laggards, PATIENCE, Progress};
use super::logs::Logs;
use crate::sending::delivery::Delivery;
use crate::sending::lane::Pending;
use crate::sending::sample_times::{TOGETHER_MS, Times};
use alloy_cluster::timeouts::TICK;
use alloy_formats::compress;
use alloy_ownership::lock;

/// The interval of the empty requests by which a log that waits learns of the end of an outage.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// The pace of one log. Until it is connected to the others, it never waits.
#[derive(Default)]
pub(crate) struct Pacing {
    logs: OnceLock<Weak<Logs>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    laggards: Laggards,
    looked_at: Option<Instant>,
    probed_at: Option<Instant>,
}

impl Pacing {
    pub(super) fn among(&self, logs: &Arc<Logs>) {
        self.logs.get_or_init(|| Arc::downgrade(logs));
    }

    /// Notes a record that enters a lane.
    pub(crate) fn handle_record(&self, times: Times) {
        if self.logs.get().is_some() {
            lock(&self.state).laggards.handle_record(times);
        }
    }

    /// Notes a request that has failed.
    pub(crate) fn handle_failure(&self) {
        lock(&self.state).laggards.restart();
    }

    /// Waits until these records may be sent.
    pub(crate) async fn wait(&self, delivery: &Delivery, batch: &[Pending]) {
        let now_ms = delivery.endpoint_log.stamp_ms();
        let is_backlog = |one: &&Pending| now_ms >= one.stamp_ms + TOGETHER_MS;
        let backlog = batch.iter().take_while(is_backlog);
        let Some(sample_ms) = backlog.map(|one| one.piece.newest_ms).max() else {
            return;
        };
        while let Some(logs) = self.logs.get().and_then(Weak::upgrade)
            && self.holds(delivery, &logs, sample_ms)
        {
            // The laggard may wait for an outdated report of this member.
            if let Some(link) = logs.link.get() {
                link.input(|dispatcher, _| dispatcher.announce());
            }
            drop(logs);
            if delivery.client.endpoint_status.is_away() && self.take_probe() {
                let answer = delivery.client.post(compress(b"").into(), None, None, 0);
                if answer.await.shows_outage() {
                    self.handle_failure();
                }
            }
            tokio::time::sleep(TICK).await;
        }
    }

    fn holds(&self, delivery: &Delivery, logs: &Logs, sample_ms: i64) -> bool {
        let (log, now) = (&delivery.endpoint_log, Instant::now());
        let mut state = lock(&self.state);
        if state.looked_at.is_none_or(|at| now >= at + TICK) {
            if state
                .looked_at
                .replace(now)
                .is_some_and(|at| now > at + PATIENCE)
            {
                state.laggards.restart();
            }
            state
                .laggards
                .set_logs(now, log.stamp_ms(), oldest_stamps(logs, now));
        }
        let own = Progress {
            oldest_stamp_ms: log.oldest_stamp_ms().unwrap_or(0),
            newest_sent_ms: log.metrics().newest_sent_ms.load(Ordering::Relaxed),
        };
        state.laggards.holds(now, sample_ms, own)
    }

    /// Returns true if it is the caller's turn to send an empty request.
    fn take_probe(&self) -> bool {
        let (now, mut state) = (Instant::now(), lock(&self.state));
        state.probed_at.take_if(|at| now >= *at + PROBE_INTERVAL);
        let is_due = state.probed_at.is_none();
        state.probed_at.get_or_insert(now);
        is_due
    }
}

/// Returns the stamp of the oldest record of each log of this member, and of each other member that answers.
fn oldest_stamps(logs: &Logs, now: Instant) -> Vec<(String, u64)> {
    let mut stamps = Vec::new();
    for log in logs.all() {
        let name = log.options.directory.display().to_string();
        stamps.extend(
            log.endpoint_log
                .oldest_stamp_ms()
                .map(|stamp_ms| (name, stamp_ms)),
        );
    }
    if let Some(link) = logs.link.get() {
        let dispatcher = link.lock();
        let members = dispatcher.oldest_of_members(now);
        stamps.extend(members.map(|(name, stamp_ms)| (name.to_string(), stamp_ms)));
    }
    stamps
}
