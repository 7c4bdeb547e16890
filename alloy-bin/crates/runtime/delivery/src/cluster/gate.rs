//! [`Gate`]: asks the dispatcher about the records of one log.

use std::sync::OnceLock;
use std::time::Duration;

use alloy_wal::{Position, Record};

use super::link::Link;
use super::reading::head;
use alloy_ownership::internal::delivery::{Admission, LogName};

/// The time that the dispatcher needs to notice a stall. It runs every 100 ms.
const STALL_NOTICE: Duration = Duration::from_millis(250);

/// The connection of a log to the dispatcher. Without one, all records pass.
#[derive(Default)]
pub(crate) struct Gate(OnceLock<(Link, LogName)>);

impl Gate {
    pub(crate) fn connect(&self, link: &Link, name: LogName) {
        self.0.get_or_init(|| (link.clone(), name));
    }

    /// Decides about a record that is read for the first time. `after` is the record that will be delivered last of
    /// those that have passed and may have this lane.
    pub(crate) fn admit(&self, record: &Record, after: Option<Position>) -> Admission {
        match self
            .0
            .get()
            .and_then(|connection| Some((connection, head(record)?)))
        {
            Some(((link, name), head)) => link.lock().admit(*name, &head, after),
            None => Admission::Send,
        }
    }

    /// Returns the held records that may be sent now, in the order of the log.
    pub(crate) fn release(&self) -> Vec<Position> {
        let release = |(link, name): &(Link, LogName)| link.lock().release(*name);
        self.0.get().map(release).unwrap_or_default()
    }

    /// After a stall of this process, gives the dispatcher the time to pause the log. Another member may have delivered
    /// the records that have passed before.
    pub(crate) async fn wait_after_stall(&self) {
        if let Some((Link::Cluster(destination), _)) = self.0.get()
            && destination.was_stalled_within(STALL_NOTICE)
        {
            tokio::time::sleep(STALL_NOTICE).await;
        }
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.0
            .get()
            .is_some_and(|(link, name)| link.lock().is_holding(*name))
    }
}
