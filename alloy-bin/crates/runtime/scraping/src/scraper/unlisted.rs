//! [`Unlisted`]: the targets that have lately left the list of a component with sums. One may come back, and its increases
//! must be neither lost nor added twice.

use std::collections::HashMap;

use bytes::Bytes;

/// The time for which a target is remembered. Sums keep its values as long.
const MEMORY_MS: i64 = 300_000;

/// The targets of the last five minutes.
#[derive(Default)]
pub(super) struct Unlisted {
    own: HashMap<u64, LastRun>,
}

/// The end of a target that this member has scraped until its removal.
pub(super) struct LastRun {
    pub(super) ended_ms: i64,
    pub(super) slot_ms: i64,
    /// The view of the cluster at that time. A member that has died since may have scraped the target without a trace.
    pub(super) view: (u64, u64),
    /// The last values, if they are too long for the state of a key.
    pub(super) long_page: Option<Bytes>,
}

impl Unlisted {
    pub(super) fn forget_old(&mut self, now_ms: i64) {
        self.own.retain(|_, run| now_ms - run.ended_ms < MEMORY_MS);
    }

    pub(super) fn note_run(&mut self, key: u64, run: LastRun) {
        self.own.insert(key, run);
    }

    /// Returns this member's last run of a target, if no member can have scraped it since. `done_ms` is its newest slot.
    pub(super) fn take_run(
        &mut self,
        key: u64,
        done_ms: Option<i64>,
        view: (u64, u64),
    ) -> Option<LastRun> {
        let run = self.own.remove(&key)?;
        (done_ms == Some(run.slot_ms) && view == run.view).then_some(run)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_goes_on_only_with_its_own_last_slot_and_the_same_members() {
        let goes_on = |now_ms, done_ms, view| {
            let mut unlisted = Unlisted::default();
            let run = LastRun {
                ended_ms: 1500,
                slot_ms: 1000,
                view: (1, 1),
                long_page: None,
            };
            unlisted.note_run(7, run);
            unlisted.forget_old(now_ms);
            unlisted.take_run(7, done_ms, view).is_some()
        };
        assert!(goes_on(200_000, Some(1000), (1, 1)));
        assert!(!goes_on(200_000, Some(2000), (1, 1)));
        assert!(!goes_on(200_000, None, (1, 1)));
        assert!(!goes_on(200_000, Some(1000), (3, 1)));
        assert!(!goes_on(400_000, Some(1000), (1, 1)));
    }
}
