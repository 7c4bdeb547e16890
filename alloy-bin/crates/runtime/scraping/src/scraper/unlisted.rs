//! [`Unlisted`]: the targets that have lately left the list of a component with sums. One may come back, or go on with other
//! labels, and its increases must be neither lost nor added twice.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

/// The time for which a target is remembered. Sums keep its values as long.
const MEMORY_MS: i64 = 300_000;

/// The targets of the last five minutes.
#[derive(Default)]
pub(super) struct Unlisted {
    /// The time at which the last target with each URL has left the list, whichever member had it.
    urls: HashMap<Arc<str>, i64>,
    /// The time at which a target that is still listed was added, by the hash of its URL.
    added: HashMap<u64, i64>,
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
    /// Notes the URLs of targets that have left the list, and forgets the old ones.
    pub(super) fn note_urls(&mut self, urls: Vec<Arc<str>>, now_ms: i64) {
        self.urls.retain(|_, at_ms| now_ms - *at_ms < MEMORY_MS);
        self.own.retain(|_, run| now_ms - run.ended_ms < MEMORY_MS);
        self.added.retain(|_, at_ms| now_ms - *at_ms < MEMORY_MS);
        for url in urls {
            self.added.remove(&hash_of(&url));
            self.urls.insert(url, now_ms);
        }
        self.urls.shrink_to_fit();
        self.added.shrink_to_fit();
    }

    /// Notes the URLs of new targets. A target's new labels can be listed before its old ones go, so an earlier target with
    /// the same URL counts as if it had left now.
    pub(super) fn note_added(&mut self, urls: &[Arc<str>], now_ms: i64) {
        let is_listed = |url: &&Arc<str>| self.added.contains_key(&hash_of(url));
        let repeated = urls.iter().filter(is_listed);
        self.urls.extend(repeated.map(|url| (url.clone(), now_ms)));
        self.added
            .extend(urls.iter().map(|url| (hash_of(url), now_ms)));
    }

    pub(super) fn has_urls(&self) -> bool {
        !self.urls.is_empty()
    }

    /// Returns the time at which the last target with this URL has left the list.
    pub(super) fn left_ms(&self, url: &str) -> Option<i64> {
        self.urls.get(url).copied()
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

fn hash_of(url: &str) -> u64 {
    twox_hash::XxHash64::oneshot(0, url.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_target_with_a_listed_url_counts_from_its_addition() {
        let mut unlisted = Unlisted::default();
        unlisted.note_added(&["a".into(), "a".into(), "b".into()], 1000);
        assert_eq!(unlisted.left_ms("a"), None, "they came together");
        unlisted.note_urls(vec!["b".into()], 2000);
        unlisted.note_added(&["a".into(), "b".into(), "c".into()], 3000);
        assert_eq!(
            ["a", "b", "c"].map(|url| unlisted.left_ms(url)),
            [Some(3000), Some(2000), None]
        );
    }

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
            unlisted.note_urls(Vec::new(), now_ms);
            unlisted.take_run(7, done_ms, view).is_some()
        };
        assert!(goes_on(200_000, Some(1000), (1, 1)));
        assert!(!goes_on(200_000, Some(2000), (1, 1)));
        assert!(!goes_on(200_000, None, (1, 1)));
        assert!(!goes_on(200_000, Some(1000), (3, 1)));
        assert!(!goes_on(400_000, Some(1000), (1, 1)));
    }
}
