//! The results that a member must not write for a target that it shares with others.
//!
//! After a stall, another member may have taken the slot, and a timeout may be the stall's fault. While the member is
//! cut off, a failure may be the fault of its own network, and the others may be scraping the target with success.

use std::time::Instant;

use alloy_component::ownership::Keeper;

/// A target of a clustered component.
pub(super) struct SharedTarget {
    key: u64,
    keeper: Keeper,
    /// The begin of the last successful scrape.
    reached: Option<Instant>,
}

/// What follows a result that is not written.
pub(super) enum Discard {
    /// The slot is taken again, unless the target is stopped first.
    Repeat,
    /// The slot is left to the other members.
    Skip,
}

impl SharedTarget {
    pub(super) fn new(key: u64, keeper: Keeper) -> Self {
        SharedTarget { key, keeper, reached: None }
    }

    pub(super) fn may_act(&self) -> bool {
        self.keeper.may_act(self.key)
    }

    pub(super) fn may_end_series(&self) -> bool {
        self.may_act() && !self.is_blind()
    }

    pub(super) fn check_success(&mut self, started: Instant) -> Result<(), Discard> {
        self.reached = Some(started);
        if self.may_act() { Ok(()) } else { Err(Discard::Repeat) }
    }

    /// Checks a failure that follows one that was written.
    pub(super) fn check_repeated_failure(&self, started: Instant) -> Result<(), Discard> {
        if self.may_act() && !self.keeper.was_stalled(started) { Ok(()) } else { Err(Discard::Repeat) }
    }

    /// Checks a failure that would mark the target as down and its series as stale. A scrape fails sooner than the
    /// member notices that it is cut off, so this waits for a sign of another member.
    pub(super) async fn check_first_failure(&self, started: Instant) -> Result<(), Discard> {
        self.keeper.check_contact().await;
        self.check_repeated_failure(started)?;
        if self.is_blind() { Err(Discard::Skip) } else { Ok(()) }
    }

    /// Returns true if the member is cut off, and has not reached the target since.
    fn is_blind(&self) -> bool {
        self.keeper.cut_off_since().is_some_and(|since| self.reached.is_none_or(|reached| reached < since))
    }
}
