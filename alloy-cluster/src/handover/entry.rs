//! [`Entry`]: what a handover knows about one key.

use std::time::Instant;

use bytes::Bytes;

use super::loans::Loan;
use super::saved::History;
use super::types::Version;
use super::wire::StateCopy;
use crate::NodeName;

/// The data about one key.
pub(super) struct Entry {
    pub(super) wanted: bool,
    /// The time at which the key came into the set.
    pub(super) wanted_at: Instant,
    /// True if this node was stalled or cut off since it started the key, so that another member may act on it.
    pub(super) is_in_doubt: bool,
    /// True if a member that may have a state of the key is gone, until the key starts.
    pub(super) may_lack_state: bool,
    pub(super) owner: Option<NodeName>,
    pub(super) successor: Option<NodeName>,
    pub(super) role: Role,
    pub(super) loan: Loan,
    pub(super) since: Instant,
    pub(super) copy: Option<Held>,
    /// A newer state from another node that also acted on the key. This node takes it over once it has stopped.
    pub(super) incoming: Option<Box<Held>>,
    /// The member that claimed the key before it was the owner in this node's view.
    pub(super) wanted_by: Option<Box<NodeName>>,
    pub(super) misplaced_since: Option<Instant>,
}

pub(super) enum Role {
    Idle,
    /// The claim is boxed because only a few keys have one.
    Claiming(Box<super::claims::Claim>),
    Acting,
    Stopping {
        claimants: Vec<NodeName>,
    },
}

/// A state with its source.
#[derive(Clone)]
pub(super) struct Held {
    pub(super) copy: StateCopy,
    pub(super) source: Source,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// The state was written by this node.
    Own,
    /// The state is from its writer's disk.
    Saved,
    /// The state came from its writer, which no longer acts on the key.
    Writer,
    /// The writer sent the state while it was acting on the key.
    Replica { heard: Option<Instant> },
}

impl Entry {
    pub(super) fn new(now: Instant) -> Self {
        Entry {
            wanted: false,
            wanted_at: now,
            is_in_doubt: false,
            may_lack_state: false,
            owner: None,
            successor: None,
            role: Role::Idle,
            loan: Loan::None,
            since: now,
            copy: None,
            incoming: None,
            wanted_by: None,
            misplaced_since: None,
        }
    }

    /// Returns the member that keeps a copy while `me` acts on the key. This is the successor, or if `me` is the
    /// successor, the owner that has not claimed the key yet.
    pub(super) fn keeper(&self, me: &NodeName) -> Option<&NodeName> {
        [&self.successor, &self.owner]
            .into_iter()
            .flatten()
            .find(|name| *name != me)
    }

    pub(super) fn version(&self) -> Option<Version> {
        self.copy.as_ref().map(|held| held.copy.version)
    }

    /// Returns true between the start of the key and the confirmation of its stop.
    pub(super) fn acts(&self) -> bool {
        matches!(self.role, Role::Acting | Role::Stopping { .. })
    }

    /// Returns true if the other state has to replace the known one.
    pub(super) fn is_outranked_by(&self, other: &Held, history: History) -> bool {
        let Some(known) = &self.copy else { return true };
        let (old, new) = (&known.copy, &other.copy);
        // A start without a state has term 0 or 1. If two writers have the same such term, one of them started without
        // knowing the state on the other's disk. But in a cluster that has kept running, that is an older copy.
        let are_rivals = history == History::Unknown
            && old.writer != new.writer
            && old.version.term == new.version.term
            && new.version.term <= 1;
        if are_rivals && (known.source == Source::Saved) != (other.source == Source::Saved) {
            return other.source == Source::Saved;
        }
        new.version > old.version
    }

    /// Stores the owner's next state with the next version.
    pub(super) fn write(&mut self, me: NodeName, state: Bytes) {
        let mut version = self.version().unwrap_or_default();
        version.sequence += 1;
        let copy = StateCopy {
            version,
            writer: me,
            state: Some(state),
        };
        self.copy = Some(Held {
            copy,
            source: Source::Own,
        });
    }
}
