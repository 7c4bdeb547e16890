//! The state of an endpoint's dispatcher as metrics, problems and log lines.

use std::time::Duration;

use tokio::time::Instant;

use super::logs::Logs;
use crate::wal::flusher::WAL;
use alloy_cluster::delivery::{DeliveryStatus, Inability};
use alloy_cluster::timeouts::IDLE_INTERVAL;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_ownership::{BacklogStatus, Destination};
use alloy_system::storage_watch::note_failure;
use alloy_system::{Condition, Fault};

/// The time for which a backlog may lack a copy before that is a problem.
const NO_COPY_PATIENCE: Duration = Duration::from_secs(10);
const CANNOT_DELIVER: Fault = Fault::error(
    "Only this member cannot deliver",
    "other members deliver on time, so they take this one's backlog and the work for this endpoint",
    "Check the network and the credentials of this member. The work comes back by itself.",
);
const NO_COPY: Fault = Fault::warning(
    "Backlog without a copy",
    "undelivered data is only on this member's volume",
    "Give the other members room in their WALs, upgrade them, or keep this member's volume until the data is delivered.",
);

/// Turns the state of a dispatcher into problems and log lines.
#[derive(Default)]
pub(super) struct Watcher {
    watched: Option<Instant>,
    backlogs: Vec<BacklogStatus>,
    without_copy_since: Option<Instant>,
    cannot_deliver: Condition,
    no_copy: Condition,
}

impl Watcher {
    pub(super) fn watch(&mut self, logs: &Logs, destination: &Destination) {
        let now = Instant::now();
        if self.watched.is_some_and(|at| now < at + IDLE_INTERVAL) {
            return;
        }
        self.watched = Some(now);
        let status = destination.dispatcher().status();
        let endpoint = logs.own.name();
        let has_others = destination.has_other_members();
        let inability = status
            .inability
            .filter(|_| has_others && !logs.own.endpoint_log.is_optional());
        let cannot_deliver = inability == Some(Inability::CannotDeliver);
        destination.set_unable(cannot_deliver);
        self.cannot_deliver
            .set(&CANNOT_DELIVER, cannot_deliver.then_some(endpoint));
        // The watch of the volume sees a call that hangs by itself, but not a log that keeps failing.
        if inability == Some(Inability::CannotStore)
            && let Some(trouble) = logs.own.endpoint_log.disk_trouble().borrow().clone()
        {
            note_failure(WAL, &std::io::Error::other(trouble));
        }
        let lack = status.lack_of_copy.as_ref().filter(|_| has_others);
        self.without_copy_since = lack.map(|_| self.without_copy_since.unwrap_or(now));
        let lasts = self
            .without_copy_since
            .is_some_and(|since| now >= since + NO_COPY_PATIENCE);
        let lack = lack.filter(|_| lasts);
        self.no_copy
            .set(&NO_COPY, lack.map(|reason| format!("{endpoint}: {reason}")));
        log_changes(endpoint, &self.backlogs, &status.backlogs);
        self.backlogs = status.backlogs;
        let mut gone = self.backlogs.clone();
        gone.retain(|status| status.is_gone);
        if *logs.gone.borrow() != gone {
            logs.gone.send_replace(gone);
        }
    }
}

/// Writes the metrics of a member of a cluster.
pub(crate) fn collect(status: &DeliveryStatus, page: &mut Page, labels: &[(&str, &str)]) {
    let gone = status.backlogs.iter().filter(|status| status.is_gone);
    let gone_records: u64 = gone.map(|status| status.records).sum();
    page.labelled(labels, |page| {
        write_metrics! { page,
            /// Records that wait until another member or WAL has delivered older ones of the same series.
            gauge("alloy_wal_held_records") = status.held_records,
            /// Undelivered records that this member has taken from members that are gone or cannot deliver.
            gauge("alloy_wal_adopted_records") = status.adopted_records,
            /// Undelivered records on the volumes of members that are gone.
            gauge("alloy_wal_gone_members_records") = gone_records,
            /// Records of a backlog that no other member has a copy of.
            gauge("alloy_wal_uncopied_records") = status.uncopied_records,
            /// Bytes on disk of the copies of other members' backlogs that this member holds.
            gauge("alloy_wal_copies_bytes") = status.copy_bytes,
        }
    });
}

/// Describes the backlog of a member that is gone, for status pages.
pub(crate) fn describe_gone(status: &BacklogStatus) -> String {
    let BacklogStatus { name, records, .. } = status;
    let gone = format!("the member {name} is gone with {records} undelivered records");
    match status.is_awaited {
        true => format!(
            "{gone}, and newer data of the same series waits for them; start it again with its volume, or run `alloy cluster stop-waiting {name}`"
        ),
        false => format!("{gone}; start it again with its volume"),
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
