//! [`Run`]: the result of a simulation, with the facts from which the budgets follow.

use std::collections::BTreeSet;

use alloy_cluster::Key;

use super::history::{History, Item, KEYS, Ms, Process, Step};
use super::schedule::{Fault, Kind};
use super::times::DETECTION_MS;

/// The number of a machine, which has a name, a disk and an address.
pub(crate) type Host = usize;

/// The time that a slow endpoint takes to answer a request that it has stored.
pub(crate) const SLOW_ANSWER_MS: Ms = 3000;
pub(crate) const SLOW_SENDER_MS: Ms = 20_000;
/// The time between two syncs of a healthy disk.
pub(crate) const SYNC_MS: Ms = 250;

/// The result of a simulation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) history: History,
    pub(crate) hits: Vec<Hit>,
    pub(crate) waits: Vec<Wait>,
    pub(crate) restarts: Vec<Restart>,
    pub(crate) adoptions: Vec<Adoption>,
    /// The items of requests that were stored without an answer.
    pub(crate) unanswered: Vec<Item>,
    /// The scrapes whose times the receiver has passed, because another member's clock was ahead. Only agents have them.
    pub(crate) passed_by_clocks: Vec<Item>,
    /// The first lines of files that `copytruncate` has rotated between two looks. Only agents have them.
    pub(crate) truncated_unseen: Vec<Item>,
    /// The last slots of removed targets that were due while their owner was handing them over. Only agents have them.
    pub(crate) due_in_handover: Vec<Item>,
    /// The requests that have reached the endpoint only when TCP sent them again. Only agents have them.
    pub(crate) retransmissions: Vec<Step>,
    /// The moments at which processes have become ready, and could get keys. Only agents have them.
    pub(crate) readiness: Vec<Step>,
    /// The broken rules that concern no single item.
    pub(crate) leftovers: Vec<String>,
}

/// The interval at which the members are looked at.
pub(crate) const LOOK_MS: Ms = 500;

/// A fault, and the work of the members that it has hit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Hit {
    pub(crate) fault: Fault,
    pub(crate) hosts: Vec<Host>,
    pub(crate) processes: BTreeSet<Process>,
    /// The keys that these members run at the beginning, or that others expect them to run.
    pub(crate) keys: BTreeSet<Key>,
    /// The keys of their backlogs.
    pub(crate) backlog_keys: BTreeSet<Key>,
    /// The items that the receiver lacks at the beginning.
    pub(crate) pending: BTreeSet<Item>,
    /// The size of these backlogs. Only the library's simulation needs it.
    pub(crate) backlog_records: u64,
    /// The machines that hold copies of these backlogs.
    pub(crate) holders: BTreeSet<Host>,
    /// True if records that are seconds old have no copy.
    pub(crate) lacks_copy: bool,
    /// True if the backlogs may have pushes that other processes have accepted.
    pub(crate) has_inherited: bool,
}

/// A moment at which a key waits for members that its owner has not reached since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wait {
    pub(crate) key: Key,
    pub(crate) at: Ms,
}

/// The start of a feed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Restart {
    pub(crate) step: Step,
    /// The first row that the job reads.
    pub(crate) first: Item,
    /// True if a member within reach has a newer state of the feed.
    pub(crate) has_state_in_reach: bool,
}

/// The adoption of a copy. Only that can deliver a backlog twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Adoption {
    pub(crate) at: Ms,
    /// The holder. The API of agents does not tell it.
    pub(crate) by: Option<Process>,
    /// The keys of the holder's backlog afterwards. Shared keys are missing if their records are late.
    /// `None` stands for any key.
    pub(crate) keys: Option<BTreeSet<Key>>,
}

impl Adoption {
    /// Returns true if the copy may have had this item, which was first accepted at this time.
    pub(crate) fn may_have(&self, item: Item, accepted: Ms) -> bool {
        let has_key = self
            .keys
            .as_ref()
            .is_none_or(|keys| keys.contains(&item.key));
        accepted <= self.at && (item.key < KEYS || has_key)
    }
}

impl Hit {
    /// Returns the time at which a process that the fault has hit while it was starting has become ready.
    pub(crate) fn readiness(&self, run: &Run) -> Option<Ms> {
        let mut steps = run.readiness.iter();
        let first = steps.find(|step| self.processes.contains(&step.by))?;
        Some(first.at).filter(|at| (self.fault.at..self.fault.end()).contains(at))
    }

    /// Returns the time until which keys that come to these members are hit, too.
    pub(crate) fn last_effect(&self) -> Ms {
        match self.fault.kind {
            Kind::SlowSender => self.fault.end() + SLOW_SENDER_MS,
            _ => self.fault.end().max(self.fault.at + DETECTION_MS),
        }
    }
}
