//! Decides whether a record is sent now, waits for an older one, is late, or is a duplicate.

use std::collections::BTreeSet;

use alloy_wal::Position;

use super::Dispatcher;
use crate::dispatch::backlogs::marks::Slot;
use crate::dispatch::dispatcher::gate::{Entry, Order};
use crate::dispatch::dispatcher::sent_log::SentLog;
use crate::dispatch::dispatcher::types::{Admission, LogName, RecordHead};

impl Dispatcher {
    /// Decides about the next record of a log. The last argument has no effect.
    pub fn admit(
        &mut self,
        name: LogName,
        head: &RecordHead,
        _after: Option<Position>,
    ) -> Admission {
        self.admit_slot(name, head, None)
    }

    /// Does the same as [`admit`](Dispatcher::admit) for a record that can be a duplicate.
    #[doc(hidden)]
    pub fn admit_slot(
        &mut self,
        name: LogName,
        head: &RecordHead,
        slot: Option<Slot>,
    ) -> Admission {
        let Some(log) = self.logs.get(&name) else {
            return Admission::Hold;
        };
        if log.copier.is_handed_over(head) {
            return Admission::HandedOver;
        }
        let head = log.corrected(head);
        let entry = Entry { head, slot };
        let order = self.order(name, &entry);
        match self
            .logs
            .get_mut(&name)
            .is_some_and(|log| log.gate.passes(entry, order))
        {
            true => Admission::Send,
            false => Admission::Hold,
        }
    }

    /// Returns the held records of a log that may be sent now, in their order.
    pub fn release(&mut self, name: LogName) -> Vec<Position> {
        let released = self.release_in_order(name).into_iter();
        released.map(|(position, _)| position).collect()
    }

    /// Does the same as [`release`](Dispatcher::release), and tells which records are late or duplicates.
    #[doc(hidden)]
    pub fn release_in_order(&mut self, name: LogName) -> Vec<(Position, Order)> {
        let Some(log) = self.logs.get_mut(&name) else {
            return Vec::new();
        };
        let mut gate = std::mem::take(&mut log.gate);
        let released = gate.release(&self.logs[&name].log, |entry| self.order(name, entry));
        self.logs.entry(name).and_modify(|log| log.gate = gate);
        released
    }

    /// Returns true if records of the log are held.
    pub fn is_holding(&self, name: LogName) -> bool {
        self.logs
            .get(&name)
            .is_some_and(|log| log.gate.is_holding())
    }

    /// Returns true if another log of this member can send an older record than this one can, of any key.
    ///
    /// A caller may let requests wait for that. Held records do not count, because they may wait for these requests.
    #[doc(hidden)]
    pub fn has_older_log(&self, name: LogName) -> bool {
        let own_ms = self.logs.get(&name).and_then(SentLog::oldest_sent_ms);
        let others = self.logs.iter().filter(|(other, _)| **other != name);
        let mut stamps = others.filter_map(|(_, log)| log.oldest_sent_ms());
        stamps.any(|stamp_ms| Some(stamp_ms) < own_ms)
    }

    /// Returns the keys of which this member has reported records.
    #[doc(hidden)]
    #[cfg(feature = "testing")]
    pub fn backlog_keys(&self) -> impl Iterator<Item = crate::sharding::Key> {
        let backlogs = self.logs.values().filter_map(|log| log.backlog());
        backlogs.flat_map(|backlog| backlog.keys().map(|(key, _)| key))
    }

    /// Has a log read again if it is sending a record that would not be admitted now, as when two sides of a split meet.
    /// Records that are not shared count only while requests fail: a pause can cut off a request that would have succeeded.
    pub(super) fn review_admissions(&mut self) {
        let is_failing = self.health.progress.is_failing;
        for name in self.logs.keys().copied().collect::<Vec<LogName>>() {
            let mut is_outdated = false;
            let mut has_rival = false;
            let mut late = BTreeSet::new();
            let sent = self.logs[&name].gate.sent();
            for entry in sent.filter(|entry| entry.head.is_shared || is_failing) {
                let order = self.order(name, entry);
                is_outdated |= order != Some(Order::Next);
                if matches!(order, Some(Order::Late | Order::Duplicate)) {
                    late.insert(entry.head.position);
                }
                let backlogs = &self.context.backlogs;
                has_rival |=
                    entry.head.is_shared && backlogs.is_in_other_backlog(entry.head.flow.key);
            }
            let log = self.logs.get_mut(&name).expect("it is listed");
            if has_rival {
                log.fall_behind();
            }
            if is_outdated {
                // The pause waits for the running requests, and fresh data of other members must not wait with it.
                log.gate.forget_sent(&late);
                log.pause(&mut self.context, true);
            }
        }
    }

    /// Returns the place of a record among those of its key, or `None` if it has to wait.
    fn order(&self, name: LogName, &Entry { head, slot }: &Entry) -> Option<Order> {
        let backlogs = &self.context.backlogs;
        let key = head.flow.key;
        if head.has_mark() {
            let is_duplicate = slot.is_some_and(|slot| match name {
                LogName::Own => backlogs.marks.is_delivered_by_other(key, slot),
                LogName::Adopted(_) => backlogs.marks.is_delivered_whole(key, slot),
            });
            if is_duplicate {
                return Some(Order::Duplicate);
            }
            if backlogs.marks.is_late(key, head.stamp_ms, slot) {
                return Some(Order::Late);
            }
        }
        let rank_ms = self.logs[&name].rank_ms(&head);
        let mut others = self.logs.iter().filter(|(other, _)| **other != name);
        let has_older = others.any(|(_, log)| log.holds_up(key, rank_ms));
        let waits = has_older || !backlogs.may_send(key, rank_ms);
        #[cfg(feature = "testing")]
        if !waits {
            self.check_sent(name, &head);
        }
        (!waits).then_some(Order::Next)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;
    use std::time::Instant;

    use alloy_wal::{Log, Options, Start, Wal as _};

    use super::Admission::{Hold, Send};
    use super::*;
    use crate::dispatch::dispatcher::health::Progress;
    use crate::dispatch::dispatcher::types::{Action, CopyName, Flow, LogSettings, OpenLog};
    use crate::timeouts::TICK;

    /// Returns a log with records of these keys and stamps, and their heads.
    fn log_of(folder: &Path, records: &[(u64, u64)]) -> (OpenLog, Vec<RecordHead>) {
        let wal = Arc::new(Log::open(folder, Options::default()).unwrap());
        let consumer = wal.consumer("sender", Start::Oldest).unwrap();
        let mut heads = Vec::new();
        for (position, &(key, stamp_ms)) in (0..).zip(records) {
            wal.append_written(&[b"record"], stamp_ms).unwrap();
            heads.push(RecordHead {
                position,
                stamp_ms,
                flow: Flow { key, part: 0 },
                is_shared: true,
                is_read_again: false,
            });
        }
        (OpenLog { wal, consumer }, heads)
    }

    #[test]
    fn records_that_are_not_shared_wait_for_the_older_part_of_an_adopted_log() {
        let (folder, now) = (tempfile::tempdir().unwrap(), Instant::now());
        let unshared = |name: &str, stamps: [u64; 2]| {
            let (log, mut heads) = log_of(&folder.path().join(name), &stamps.map(|ms| (7, ms)));
            heads.iter_mut().for_each(|head| head.is_shared = false);
            (log, heads)
        };
        let (own, own_heads) = unshared("own", [50, 250]);
        let (first, first_heads) = unshared("first", [100, 300]);
        let (second, second_heads) = unshared("second", [200, 400]);
        let copies = [1, 2].map(CopyName::without_original);
        let names = [
            LogName::Own,
            LogName::Adopted(copies[0]),
            LogName::Adopted(copies[1]),
        ];
        let heads = [own_heads, first_heads, second_heads];
        let mut dispatcher = Dispatcher::without_cluster(now);
        let adopted = vec![(copies[0], first), (copies[1], second)];
        dispatcher.open(LogSettings::new(1 << 20), own, adopted, Vec::new());
        dispatcher.announce();
        for (name, heads) in names.iter().zip(&heads) {
            dispatcher.handle_indexed(*name, heads, 2);
        }
        dispatcher.advance(now);

        // The first adopted log does not wait for the second one, although they overlap.
        let expected = [[Send, Hold], [Send, Send], [Hold, Hold]];
        for ((name, heads), expected) in names.into_iter().zip(heads).zip(expected) {
            let admit = |head| dispatcher.admit(name, head, None);
            assert_eq!(
                Vec::from_iter(heads.iter().map(admit)),
                expected,
                "{name:?}"
            );
        }
    }

    #[test]
    fn an_adoption_calls_back_newer_records_that_are_not_shared_only_if_their_request_fails() {
        for is_failing in [false, true] {
            let (folder, now) = (tempfile::tempdir().unwrap(), Instant::now());
            let (own, mut own_heads) = log_of(&folder.path().join("own"), &[(7, 200)]);
            let (adopted, mut heads) = log_of(&folder.path().join("adopted"), &[(7, 100)]);
            (own_heads[0].is_shared, heads[0].is_shared) = (false, false);
            let mut dispatcher = Dispatcher::without_cluster(now);
            dispatcher.open(LogSettings::new(1 << 20), own, Vec::new(), Vec::new());
            dispatcher.announce();
            dispatcher.handle_indexed(LogName::Own, &own_heads, 1);
            dispatcher.advance(now);
            assert_eq!(dispatcher.admit(LogName::Own, &own_heads[0], None), Send);

            let progress = Progress {
                is_failing,
                ..Progress::default()
            };
            dispatcher.set_progress(now, progress);
            let copy = CopyName::without_original(1);
            dispatcher.handle_adopted(copy, Some(adopted));
            dispatcher.handle_indexed(LogName::Adopted(copy), &heads, 1);
            dispatcher.advance(now + TICK);
            let mut actions = std::iter::from_fn(|| dispatcher.poll_action());
            let is_pause = |action| {
                matches!(
                    action,
                    Action::Pause {
                        log: LogName::Own,
                        ..
                    }
                )
            };
            assert_eq!(actions.any(is_pause), is_failing);
        }
    }

    #[test]
    fn a_log_is_older_only_by_the_records_that_it_can_send() {
        // By their first records, the adopted log is the older one. With the key 8, it waits for the own log.
        for (key, admission) in [(7, Admission::Send), (8, Admission::Hold)] {
            let (folder, now) = (tempfile::tempdir().unwrap(), Instant::now());
            let (own, own_heads) = log_of(&folder.path().join("own"), &[(9, 300), (8, 100)]);
            let (adopted, heads) = log_of(&folder.path().join("adopted"), &[(key, 200)]);
            let copy = CopyName::without_original(1);
            let (name, logs) = (LogName::Adopted(copy), vec![(copy, adopted)]);
            let mut dispatcher = Dispatcher::without_cluster(now);
            dispatcher.open(LogSettings::new(1 << 20), own, logs, Vec::new());
            dispatcher.announce();
            dispatcher.handle_indexed(LogName::Own, &own_heads, 2);
            dispatcher.handle_indexed(name, &heads, 1);
            dispatcher.advance(now);

            assert_eq!(dispatcher.admit(name, &heads[0], None), admission);
            let is_sent = admission == Admission::Send;
            assert_eq!(dispatcher.has_older_log(LogName::Own), is_sent);
            assert!(!dispatcher.has_older_log(name));
        }
    }

    #[test]
    fn a_running_request_is_reported_without_its_records_that_have_become_late() {
        let (folder, now) = (tempfile::tempdir().unwrap(), Instant::now());
        let (log, heads) = log_of(folder.path(), &[(7, 100), (8, 100), (9, 100), (9, 300)]);
        let mut dispatcher = Dispatcher::without_cluster(now);
        dispatcher.open(LogSettings::new(1 << 20), log, Vec::new(), Vec::new());
        dispatcher.announce();
        dispatcher.handle_indexed(LogName::Own, &heads, 4);
        dispatcher.advance(now);
        for head in &heads {
            assert_eq!(dispatcher.admit(LogName::Own, head, None), Admission::Send);
        }

        for (key, delivered_ms) in [(7, 200), (8, 50), (9, 200)] {
            let marks = &mut dispatcher.context.backlogs.marks;
            marks.raise(key, delivered_ms, 0);
        }
        dispatcher.review_admissions();
        dispatcher.advance(now + TICK);
        assert!(!dispatcher.is_paused());
        let reported = dispatcher.logs[&LogName::Own].backlog().unwrap();
        assert_eq!(Vec::from_iter(reported.keys()), [(8, 100), (9, 300)]);
    }
}
