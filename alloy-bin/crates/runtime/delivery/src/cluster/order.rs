//! The order of a lane's records across logs: those of other members, and those that this member has adopted.
//!
//! | file | content |
//! | --- | --- |
//! | `order/gate.rs` | holds the records of one log for which another log has older ones |
//! | `order/index.rs` | finds the oldest undelivered record of each lane in one log |
//! | this file | tells each gate and the other members what the logs of an endpoint have |
//!
//! Records are ordered by their stamps, which are the times at which a member accepted them. The endpoint's own log is
//! reported only while it is *behind*, so a healthy cluster exchanges nothing, and a crash in it delays nothing.
//!
//! An adopted log also reports lanes that are not shared, because the member that has left may return and go on with
//! them. Such a lane can be in several logs at the same time, so it is reported with its newest stamp: later records
//! wait for the whole lane, and the logs do not take turns record by record.

mod gate;
mod index;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, watch};

pub(crate) use self::gate::Gate;
pub(crate) use self::index::Index;
use super::logs::Logs;
use crate::sending::sender::Sender;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_ownership::{Backlog, BacklogStatus, Destination};

/// The interval of reports while a log has undelivered records, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which the backlogs of other members are saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The time by which the oldest record may exceed the deadline of its request before the log is behind, although no
/// request has failed.
const LAG_MAX: Duration = Duration::from_secs(2);
/// The longest wait for a report. The first one reads the whole backlog.
const REPORT_PATIENCE: Duration = Duration::from_secs(3);

/// The reports about the logs of one endpoint.
#[derive(Default)]
pub(crate) struct Order {
    pub(crate) destination: OnceLock<Destination>,
    /// The endpoint's own log is behind until everything before this position is delivered.
    behind_until: AtomicU64,
    /// The number of calls of `announce`, and the number of those that are answered.
    asked: AtomicU64,
    answered: watch::Sender<u64>,
    wake: Notify,
    /// The members that are gone and have left records.
    pub(crate) gone: watch::Sender<Vec<BacklogStatus>>,
}

impl Order {
    /// Reports the logs, forever.
    pub(crate) async fn run(&self, logs: &Logs) {
        tokio::join!(
            self.keep_reporting(logs),
            self.keep_following(logs),
            self.keep_saving()
        );
    }

    /// Counts the endpoint's own log as behind until the records that it has now are delivered.
    pub(crate) fn fall_behind(&self, own: &Sender) {
        self.behind_until
            .fetch_max(own.endpoint_log.written_end(), Ordering::Relaxed);
    }

    pub(crate) fn is_behind(&self, own: &Sender) -> bool {
        own.endpoint_log.next_to_send(0) < self.behind_until.load(Ordering::Relaxed)
    }

    /// Waits until the gates and the other members know the records that the logs have now. Calls at the same time
    /// share one report.
    pub(crate) async fn announce(&self) {
        let call = self.asked.fetch_add(1, Ordering::AcqRel) + 1;
        self.wake.notify_one();
        let mut answered = self.answered.subscribe();
        let _ = tokio::time::timeout(
            REPORT_PATIENCE,
            answered.wait_for(|answered| *answered >= call),
        )
        .await;
    }

    async fn keep_reporting(&self, logs: &Logs) {
        loop {
            let asked = self.asked.load(Ordering::Acquire);
            let has_records = self.report(logs).await;
            if asked > *self.answered.borrow() {
                if let Some(destination) = self.destination.get() {
                    destination.announce().await;
                }
                self.answered.send_replace(asked);
            }
            if self.destination.get().is_none() && !logs.has_adopted() {
                // Only a member of a cluster adopts logs.
                return;
            }
            let interval = if has_records {
                BUSY_INTERVAL
            } else {
                IDLE_INTERVAL
            };
            let _ = tokio::time::timeout(interval, self.wake.notified()).await;
        }
    }

    /// Tells each gate about the other logs, and the other members about all. Returns true if a log has records.
    async fn report(&self, logs: &Logs) -> bool {
        let own = &logs.own;
        let state = own.endpoint_log.state();
        // Held records are released on all members at once, so each has to know which ones the others hold.
        let is_late = own.gate.is_holding() || state.lag > own.options.batching.deadline + LAG_MAX;
        if is_late || own.endpoint_status().is_away() {
            self.fall_behind(own);
        }
        let all = logs.all();
        let is_compared = self.destination.get().is_some() || all.len() > 1;
        let mut backlogs = Vec::new();
        for log in &all {
            let mut index = log.index.lock().await;
            let backlog = if is_compared && (log.is_adopted || self.is_behind(log)) {
                index.backlog(log).await
            } else {
                *index = Index::default();
                Backlog::default()
            };
            backlogs.push(Arc::new(backlog));
        }
        for (index, log) in all.iter().enumerate() {
            log.gate
                .set_other_logs([&backlogs[..index], &backlogs[index + 1..]].concat());
        }
        let records = backlogs.iter().map(|backlog| backlog.records()).sum();
        if let Some(destination) = self.destination.get() {
            let delivered = if records == 0 {
                0
            } else {
                all.iter().map(|log| log.endpoint_log.next_to_send(0)).sum()
            };
            let lanes = backlogs.iter().flat_map(|backlog| backlog.keys());
            destination.set_backlog(Backlog::new(lanes, records, delivered));
        }
        records + state.lag_records > 0
    }

    /// Follows the other members. This goes on while a report reads a large log.
    async fn keep_following(&self, logs: &Logs) {
        let Some(destination) = self.destination.get() else {
            return;
        };
        let mut statuses = Vec::new();
        loop {
            let has_sent = logs
                .own
                .endpoint_log
                .metrics()
                .sent_items
                .load(Ordering::Relaxed)
                > 0;
            destination.tick(has_sent && !logs.own.endpoint_status().is_away());
            let before = std::mem::replace(&mut statuses, destination.statuses());
            log_changes(logs.own.name(), &before, &statuses);
            let gone: Vec<_> = statuses
                .iter()
                .filter(|status| status.is_gone)
                .cloned()
                .collect();
            if *self.gone.borrow() != gone {
                self.gone.send_replace(gone);
            }
            tokio::time::sleep(IDLE_INTERVAL).await;
        }
    }

    async fn keep_saving(&self) {
        let Some(destination) = self.destination.get() else {
            return;
        };
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            destination.save().await;
        }
    }

    /// Writes the metrics of a member of a cluster.
    pub(crate) fn collect(&self, logs: &Logs, page: &mut Page, labels: &[(&str, &str)]) {
        if self.destination.get().is_none() {
            return;
        }
        let all = logs.all();
        let held: usize = all.iter().map(|log| log.gate.held_records()).sum();
        let adopted: u64 = all[1..]
            .iter()
            .map(|log| log.endpoint_log.state().lag_records)
            .sum();
        let gone: u64 = self.gone.borrow().iter().map(|status| status.records).sum();
        page.labelled(labels, |page| {
            write_metrics! { page,
                /// Records that wait until another member or log has delivered older ones of the same series.
                gauge("alloy_wal_held_records") = held,
                /// Undelivered records that this member has taken from members that have left.
                gauge("alloy_wal_adopted_records") = adopted,
                /// Undelivered records on the volumes of members that are gone.
                gauge("alloy_wal_gone_members_records") = gone,
            }
        });
    }

    /// Describes the backlogs of members that are gone, for status pages.
    pub(crate) fn describe_gone(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for BacklogStatus {
            name,
            records,
            is_awaited,
            ..
        } in self.gone.borrow().iter()
        {
            let waiting = if *is_awaited {
                ", and newer data of the same series waits for them"
            } else {
                ""
            };
            texts.push(format!(
                "the member {name} is gone with {records} undelivered records{waiting}; start it again with its volume"
            ));
        }
        texts
    }
}

fn log_changes(endpoint: &str, before: &[BacklogStatus], after: &[BacklogStatus]) {
    for status in after {
        let Some(before) = before.iter().find(|before| before.name == status.name) else {
            continue;
        };
        let member = status.name.as_str();
        let records = status.records;
        if status.is_gone && !before.is_gone {
            tracing::warn!(
                problem = false,
                endpoint,
                member,
                records,
                "a member is gone, and has not delivered all of its data"
            );
        } else if before.is_awaited && status.is_overdue {
            tracing::warn!(
                problem = false,
                endpoint,
                member,
                records,
                "newer data no longer waits for the backlog of a member (--cluster.backlog-wait)"
            );
        }
    }
}
