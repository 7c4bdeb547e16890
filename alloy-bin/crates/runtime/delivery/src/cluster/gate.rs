//! [`Gate`]: asks the dispatcher about the records of one log.

use std::sync::OnceLock;

use alloy_wal::{Position, Record};

use super::link::Link;
use super::reading::head;
use crate::wal::record::slot;
use alloy_cluster::delivery::{Admission, LogName, Order};
use alloy_cluster::timeouts::TICK;

/// The connection of a log to the dispatcher. Without one, all records pass.
#[derive(Default)]
pub(crate) struct Gate(OnceLock<(Link, LogName)>);

impl Gate {
    pub(crate) fn connect(&self, link: &Link, name: LogName) {
        self.0.get_or_init(|| (link.clone(), name));
    }

    /// Decides about a record that is read for the first time.
    pub(crate) fn admit(&self, record: &Record) -> Admission {
        if let Some((link, name)) = self.0.get()
            && let Some(head) = head(record)
        {
            return link.lock().admit_slot(*name, &head, slot(&record.payload));
        }
        Admission::Send
    }

    /// Returns the held records that wait no longer, in the order of the log.
    pub(crate) fn release(&self) -> Vec<(Position, Order)> {
        let release = |(link, name): &(Link, LogName)| link.lock().release_in_order(*name);
        self.0.get().map(release).unwrap_or_default()
    }

    pub(crate) fn is_in_cluster(&self) -> bool {
        matches!(self.0.get(), Some((Link::Cluster(_), _)))
    }

    /// After a stall of this process, gives the dispatcher the time to pause the log. Another member may have delivered
    /// the records that have passed before.
    pub(crate) async fn wait_after_stall(&self) {
        while let Some((Link::Cluster(destination), _)) = self.0.get()
            && destination.is_stalled()
        {
            tokio::time::sleep(TICK).await;
        }
    }

    /// Lets the oldest log of a pod that only hands over send first. Most scraped series have no owner there, and a
    /// successor scrapes them before its predecessor stops. Its first request must not overtake the adopted backlog.
    pub(crate) async fn wait_for_older_logs(&self) {
        while let Some((link @ Link::Cluster(destination), name)) = self.0.get()
            && destination.is_handover_only()
            && link.lock().has_older_log(*name)
        {
            tokio::time::sleep(TICK).await;
        }
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.0
            .get()
            .is_some_and(|(link, name)| link.lock().is_holding(*name))
    }
}
