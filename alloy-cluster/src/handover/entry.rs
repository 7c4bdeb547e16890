//! [`Entry`]: what a handover knows about one key. Only the table (`table.rs`) changes an entry.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::placement::Seats;
use super::saved::History;
use super::types::{Origin, Version};
use super::wire::StateCopy;
use crate::membership::NodeName;

/// The most seats in a [`SeatsPool`]: all pairs of 64 members.
const POOLED_MAX: usize = 4096;

/// The data about one key. Every member has an entry for every key, so what only some keys need is boxed.
pub(super) struct Entry {
    pub(super) wanted: bool,
    /// The time at which the key came into the set.
    pub(super) wanted_at: Instant,
    /// True if this node was stalled or cut off since it started the key, so that another member may act on it.
    pub(super) is_in_doubt: bool,
    /// True if a member that may have a state of the key is gone, until the key starts.
    pub(super) may_lack_state: bool,
    /// True if this node has ceased to be the key's owner or successor since its last copy, so that later ones went to others.
    pub(super) has_missed_copies: bool,
    /// The size of the smallest view since all members have answered that they do not act on the key, or 1 if they have not.
    pub(super) consenting: u16,
    pub(super) seats: SharedSeats,
    pub(super) role: Role,
    pub(super) since: Instant,
    pub(super) copy: Option<Box<Held>>,
    /// A newer state from another node that also acted on the key. This node takes it over once it has stopped.
    pub(super) incoming: Option<Box<Held>>,
}

pub(super) enum Role {
    Idle,
    /// The claim is boxed because only a few keys have one.
    Claiming(Box<Claim>),
    Acting,
    Stopping {
        #[expect(
            clippy::box_collection,
            reason = "it makes every entry 8 bytes smaller"
        )]
        claimants: Box<Vec<NodeName>>,
    },
}

/// A claim that waits for answers.
pub(super) struct Claim {
    pub(super) waiting: Vec<NodeName>,
    /// All members that have been asked.
    pub(super) told: Vec<NodeName>,
    pub(super) asked: Asked,
    pub(super) deadline: Instant,
    pub(super) give_up: Instant,
    pub(super) resend_at: Instant,
    /// The rest of the state in a member's next answer, with that member.
    pub(super) attachment: Option<(NodeName, Bytes)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asked {
    /// The previous owner was asked. If it is idle, all other members are asked next.
    OwnerBefore,
    /// The successor, which has the copy of an owner that is gone, was asked.
    Successor,
    Everybody,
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
    /// The state is from its writer's disk, or from before its writer was interrupted. The key's owner may not know it.
    Saved,
    /// The state came from its writer, which no longer acts on the key.
    Writer,
    /// The writer sent the state while it was acting on the key.
    Replica { heard: Option<Instant> },
}

/// Seats whose memory is shared by the keys with the same owner and successor.
#[derive(Clone, Default)]
pub(super) struct SharedSeats(Option<Arc<Seats>>);

impl Deref for SharedSeats {
    type Target = Seats;

    fn deref(&self) -> &Seats {
        self.0.as_deref().unwrap_or(&Seats {
            owner: None,
            successor: None,
        })
    }
}

impl PartialEq<Seats> for SharedSeats {
    fn eq(&self, other: &Seats) -> bool {
        **self == *other
    }
}

/// The seats that keys got lately, by the hashes of their names.
#[derive(Default)]
pub(super) struct SeatsPool(BTreeMap<[u64; 2], SharedSeats>);

impl SeatsPool {
    pub(super) fn share(&mut self, seats: Seats) -> SharedSeats {
        if self.0.len() >= POOLED_MAX {
            self.0.clear();
        }
        let hash = |name: &Option<NodeName>| name.as_ref().map_or(0, NodeName::hash);
        let hashes = [hash(&seats.owner), hash(&seats.successor)];
        let shared = self.0.entry(hashes).or_default();
        if *shared != seats {
            *shared = SharedSeats(Some(Arc::new(seats)));
        }
        shared.clone()
    }
}

impl Held {
    pub(super) fn own(me: &NodeName, version: Version, state: Option<Bytes>) -> Self {
        let writer = me.clone();
        Held {
            copy: StateCopy {
                version,
                writer,
                state,
            },
            source: Source::Own,
        }
    }

    pub(super) fn origin(&self, me: &NodeName) -> Origin {
        let writer = self.copy.writer.clone();
        let last_heard = match self.source {
            _ if self.copy.state.is_none() => return Origin::Fresh,
            Source::Own => return Origin::Restored,
            Source::Saved if writer == *me => return Origin::Restored,
            Source::Writer => return Origin::Handed { from: writer },
            Source::Saved => None,
            Source::Replica { heard } => heard,
        };
        Origin::Replica {
            of: writer,
            last_heard,
        }
    }
}

impl Entry {
    pub(super) fn new(now: Instant) -> Self {
        Entry {
            wanted: false,
            wanted_at: now,
            is_in_doubt: false,
            may_lack_state: false,
            has_missed_copies: false,
            consenting: 1,
            seats: SharedSeats::default(),
            role: Role::Idle,
            since: now,
            copy: None,
            incoming: None,
        }
    }

    pub(super) fn owner(&self) -> Option<&NodeName> {
        self.seats.owner.as_ref()
    }

    /// Returns true if the key is in the set and belongs to the member.
    pub(super) fn belongs_to(&self, name: &NodeName) -> bool {
        self.wanted && self.owner() == Some(name)
    }

    /// Returns true if the member gets the key when it claims it.
    pub(super) fn is_due_to(&self, name: &NodeName) -> bool {
        !self.wanted || self.owner() == Some(name)
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.role, Role::Idle)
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
        let old = &known.copy;
        let new = &other.copy;
        // A member that has started without a state, and has written none, knows nothing that could be newer.
        if old.state.is_some() != new.state.is_some() {
            return new.state.is_some();
        }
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
    pub(super) fn write(&mut self, me: &NodeName, state: Bytes) {
        let mut version = self.version().unwrap_or_default();
        version.sequence += 1;
        self.copy = Some(Box::new(Held::own(me, version, Some(state))));
    }
}
