//! The results that a member must not write for a target that it shares with others.
//!
//! After a stall, another member may have taken the slot, and a timeout may be the stall's fault. While the member is
//! cut off, a failure may be the fault of its own network, and the others may be scraping the target with success.

use std::time::{Duration, Instant};

use alloy_ownership::Keeper;

/// The interval at which a member that is cut off looks whether it hears the others again.
const RECONNECT_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A scrape that takes this long may have waited for the network. TCP repeats its first packet after a second.
const RETRANSMISSION_TIME: Duration = Duration::from_secs(1);

/// A target of a clustered component.
pub(super) struct SharedTarget {
    key: u64,
    keeper: Keeper,
    /// The begin of the last successful scrape.
    reached: Option<Instant>,
    /// True if the member was cut off when the running scrape began, and had not reached the target since.
    began_blind: bool,
    /// True if other members have probably scraped the target since the last success here.
    was_replaced: bool,
}

/// The next step after a scrape whose result is not written.
pub(super) enum Discard {
    /// The slot is taken again, unless the target is stopped first.
    Repeat,
    /// The slot, and those that have passed since, are left to the other members.
    Skip,
}

impl SharedTarget {
    pub(super) fn new(key: u64, keeper: Keeper) -> Self {
        SharedTarget {
            key,
            keeper,
            reached: None,
            began_blind: false,
            was_replaced: false,
        }
    }

    pub(super) fn may_act(&self) -> bool {
        self.keeper.may_act(self.key)
    }

    pub(super) fn may_end_series(&self) -> bool {
        self.may_act() && !self.is_blind()
    }

    /// Returns true if other members may be scraping the target, because this one hears none of them.
    pub(super) fn is_cut_off(&self) -> bool {
        self.keeper.cut_off_since().is_some()
    }

    /// Notes that a scrape begins.
    pub(super) fn begin(&mut self) {
        self.began_blind = self.is_blind();
        self.was_replaced |= self.keeper.is_cut_off_from_several();
    }

    /// Returns a future that ends when a member that was replaced hears the others again. A scrape that has hung since
    /// before then has to end: the others release the target at once, so the next slot is this member's.
    pub(super) fn reconnected(&self) -> impl Future<Output = ()> + use<> {
        let keeper = (self.was_replaced && self.began_blind).then(|| self.keeper.clone());
        async move {
            let Some(keeper) = keeper else {
                return std::future::pending().await;
            };
            while keeper.cut_off_since().is_some() {
                tokio::time::sleep(RECONNECT_CHECK_INTERVAL).await;
            }
        }
    }

    /// Returns true if other members have probably scraped the target since the last success here.
    pub(super) fn was_replaced(&self) -> bool {
        self.was_replaced
    }

    /// Does the same as [`SharedTarget::check_success`] for a member that is in contact with the others. Returns false, and
    /// changes nothing, if the success needs that check.
    pub(super) fn accept_usual_success(&mut self, started: Instant) -> bool {
        let is_usual =
            !self.was_replaced && !self.keeper.is_cut_off_from_several() && self.may_act();
        if is_usual {
            self.reached = Some(started);
        }
        is_usual
    }

    /// Checks a success. A scrape that has waited for the network is left to the members that had the target meanwhile, if
    /// they are heard again. Any other is written, because the others may not have noticed a short silence.
    pub(super) fn check_success(&mut self, started: Instant) -> Result<(), Discard> {
        let has_waited = started.elapsed() >= RETRANSMISSION_TIME;
        if self.was_replaced && has_waited && self.began_blind && !self.is_blind() {
            return Err(Discard::Skip);
        }
        self.reached = Some(started);
        if !self.may_act() {
            return Err(Discard::Repeat);
        }
        self.was_replaced = self.keeper.is_cut_off_from_several();
        Ok(())
    }

    /// Checks a failure that follows one that was written.
    pub(super) fn check_repeated_failure(&self, started: Instant) -> Result<(), Discard> {
        if self.may_act() && !self.keeper.was_stalled(started) {
            Ok(())
        } else {
            Err(Discard::Repeat)
        }
    }

    /// Checks a failure that would mark the target as down and its series as stale. A scrape fails sooner than the
    /// member notices that it is cut off, so this waits for a sign of another member.
    pub(super) async fn check_first_failure(&mut self, started: Instant) -> Result<(), Discard> {
        self.keeper.check_contact().await;
        let is_blind = self.began_blind || self.is_blind();
        self.was_replaced |= is_blind;
        self.check_repeated_failure(started)?;
        if is_blind {
            return Err(Discard::Skip);
        }
        self.was_replaced = false;
        Ok(())
    }

    /// Returns true if the member is cut off, and has not reached the target since.
    fn is_blind(&self) -> bool {
        self.keeper
            .cut_off_since()
            .is_some_and(|since| self.reached.is_none_or(|reached| reached < since))
    }
}
