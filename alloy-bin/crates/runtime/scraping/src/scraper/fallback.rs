//! `clustering { fallback = true }`: another member scrapes a target that its owner cannot scrape.
//!
//! After three consecutive failures the owner asks the next member in rank. That member scrapes the
//! target once, outside its slots, and discards the result. The target moves only if this succeeds,
//! by the usual handover: the stand-in takes the next slot. Meanwhile the owner tries the target
//! once per interval, and takes it back as soon as this succeeds. A target that no member can
//! scrape never moves.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Scraper;
use crate::Spec;
use alloy_ownership::Keeper;

/// Number of consecutive failures before another member is asked.
const FAILURES: u32 = 3;
/// Other members are asked after 1, 2, 4, 8 and 16 times [`FAILURES`] failures, and then again
/// after every 16 times as many.
const ROUNDS_MAX: u32 = 16;
/// The interval at which the arguments are checked again while `fallback` is off.
const LOOK_AGAIN: Duration = Duration::from_secs(60);
/// Maximum number of simultaneous test scrapes; the other keys wait for the next interval.
const TRIES_MAX: usize = 64;

/// Asks another member to scrape a target. `attempt` is the number of earlier requests.
pub(super) fn ask(keeper: &Keeper, target: &Spec, attempt: usize) {
    if let Some(asked) = keeper.cannot(target.key, attempt) {
        tracing::info!(target = %target.name, asked, "another member is asked to scrape a target");
    }
}

/// The number of earlier requests to other members if another request is due after this many
/// consecutive failures; otherwise `None`.
pub(super) fn attempt(failures: u32) -> Option<usize> {
    let rounds = failures / FAILURES;
    let is_due = failures.is_multiple_of(FAILURES)
        && (rounds.is_power_of_two() || rounds > ROUNDS_MAX && rounds.is_multiple_of(ROUNDS_MAX));
    let doublings = rounds.min(ROUNDS_MAX).checked_ilog2()?;
    is_due.then(|| (doublings + (rounds / ROUNDS_MAX).saturating_sub(1)) as usize)
}

/// Test scrapes outside the slots: of targets that another member cannot scrape, and of targets
/// that others scrape for this member.
pub(super) struct Fallback<'a> {
    scrape: &'a Scraper,
    tries: JoinSet<(u64, bool)>,
    waiting: BTreeSet<u64>,
    look_again: Instant,
}

impl<'a> Fallback<'a> {
    pub(super) fn new(scrape: &'a Scraper) -> Self {
        Fallback {
            scrape,
            tries: JoinSet::new(),
            waiting: BTreeSet::new(),
            look_again: Instant::now(),
        }
    }

    /// Tries to scrape one target.
    pub(super) fn try_one(&mut self, key: u64) {
        self.waiting.insert(key);
        self.begin();
    }

    /// Performs one step of the pending work. This function is cancel-safe.
    pub(super) async fn work(&mut self) {
        tokio::select! {
            Some(tried) = self.tries.join_next() => {
                if let Ok((key, true)) = tried {
                    self.succeeded(key);
                }
            }
            () = tokio::time::sleep_until(self.look_again) => {
                let interval = self.scrape.current().fallback;
                self.look_again = Instant::now() + interval.unwrap_or(LOOK_AGAIN);
                if interval.is_some() {
                    self.waiting.extend(self.scrape.shard.lent());
                }
            }
        }
        self.begin();
    }

    fn begin(&mut self) {
        let is_on = self.scrape.current().fallback.is_some();
        while self.tries.len() < TRIES_MAX
            && let Some(key) = self.waiting.pop_first()
        {
            // If `fallback` is off on this node, the node does not try the target.
            let Some((spec, way)) = self.scrape.resolve(key).filter(|_| is_on) else {
                continue;
            };
            let (settings, fetcher) = (way.settings.clone(), way.fetcher.clone());
            self.tries.spawn(alloy_system::inherit(async move {
                (key, crate::can_scrape(spec, settings, fetcher).await)
            }));
        }
    }

    fn succeeded(&self, key: u64) {
        if self.scrape.shard.can(key)
            && let Some((spec, _)) = self.scrape.resolve(key)
        {
            tracing::info!(target = %spec.name, "this member can scrape a target, and takes it");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn others_are_asked_after_three_failures_and_then_ever_more_rarely() {
        let asked: Vec<(u32, usize)> = (1..=200)
            .filter_map(|failures| Some((failures, attempt(failures)?)))
            .collect();
        let expected = [
            (3, 0),
            (6, 1),
            (12, 2),
            (24, 3),
            (48, 4),
            (96, 5),
            (144, 6),
            (192, 7),
        ];
        assert_eq!(asked, expected);
    }
}
