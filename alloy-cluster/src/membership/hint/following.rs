//! Keeps a saved [`Hint`] current while members come and go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use super::MEMBERS_MAX;
use crate::membership::{Hint, Membership, NodeName, Phase, View};
use crate::timeouts::{ABSENCE_TIMEOUT, SAVE_INTERVAL};

/// The wait after a failed save: the disk may be full or read-only for a while.
const FAILED_WAIT: Duration = Duration::from_secs(5);
/// The time for which a member that has left stays in the hint. Members that stop together see each other leave, and
/// still have to wait for each other's saved states at the next start.
const DEPARTURE_DELAY: Duration = Duration::from_secs(10);
/// The interval at which the end of a wait for saved states is looked for.
const AWAITED_INTERVAL: Duration = Duration::from_secs(1);

impl Hint {
    /// Calls `save` with a new hint whenever the members have changed, until this node leaves. `self` is the hint that is
    /// saved already. If `save` returns false, it is called again after 5 s.
    ///
    /// A member that is gone is removed after 10 s. A node that is alone may be cut off, so it keeps its last hint for a
    /// minute, unless these members have said goodbye.
    pub async fn follow<F>(self, membership: &dyn Membership, save: impl FnMut(Hint) -> F)
    where
        F: Future<Output = bool>,
    {
        self.follow_keeping(membership, BTreeSet::new, save).await;
    }

    /// Does the same as [`follow`](Hint::follow), but keeps the members whose saved states are `awaited`. A restart in
    /// that wait goes on with it, for the time that is left.
    #[doc(hidden)]
    pub async fn follow_keeping<F>(
        self,
        membership: &dyn Membership,
        awaited: impl Fn() -> BTreeSet<NodeName>,
        mut save: impl FnMut(Hint) -> F,
    ) where
        F: Future<Output = bool>,
    {
        let mut departures = Departures::after(&self);
        let mut saved = self;
        let mut view = membership.view();
        while view
            .member(membership.me())
            .is_some_and(|me| me.phase != Phase::Leaving)
        {
            departures.awaited = awaited();
            let hint = departures.next_hint(Instant::now(), &saved, &view, membership.me());
            if hint != saved {
                if save(hint.clone()).await {
                    saved = hint;
                    sleep(SAVE_INTERVAL).await;
                } else {
                    sleep(FAILED_WAIT).await;
                }
            } else if let Some(deadline) = departures.deadline(Instant::now()) {
                _ = timeout_at(deadline, membership.changed(view.epoch())).await;
            } else {
                membership.changed(view.epoch()).await;
            }
            view = membership.view();
        }
    }
}

/// The members that are in the saved hint, but not in the view.
#[derive(Default)]
struct Departures {
    /// The time at which each is removed. Other changes of the view do not postpone it, because they may never end.
    removals: BTreeMap<NodeName, Instant>,
    /// The members that have said goodbye.
    leavers: BTreeSet<NodeName>,
    /// The time since which this node is alone, although not all others have said goodbye.
    cut_off_since: Option<Instant>,
    /// The members whose saved states this node waits for.
    awaited: BTreeSet<NodeName>,
    /// The times for which earlier processes have waited for members that are still missing.
    earlier_waits: BTreeMap<NodeName, Duration>,
}

impl Departures {
    fn after(saved: &Hint) -> Self {
        let waits = saved.waited().map(|(name, time)| (name.clone(), time));
        Departures {
            earlier_waits: waits.collect(),
            ..Departures::default()
        }
    }

    /// Returns the hint that has to be saved now.
    fn next_hint(&mut self, now: Instant, saved: &Hint, view: &View, me: &NodeName) -> Hint {
        let names = saved.members.iter().map(|(name, _)| name);
        let is_missing = |name: &&NodeName| *name == me || view.member(name).is_none();
        let missing: BTreeSet<_> = names.filter(is_missing).collect();
        self.leavers.retain(|name| missing.contains(name));
        let members = view.members().iter();
        let leaving = members.filter(|member| member.phase == Phase::Leaving);
        self.leavers
            .extend(leaving.map(|member| member.node.name.clone()));

        let present = Hint::of(view, me);
        let may_be_cut_off = present.members.is_empty() && self.leavers.len() < missing.len();
        if may_be_cut_off {
            self.cut_off_since.get_or_insert(now);
        } else if let Some(since) = self.cut_off_since.take() {
            // A node that is cut off cannot tell who is gone, so that time does not count.
            self.removals.values_mut().for_each(|at| *at += now - since);
        }
        self.removals.retain(|name, _| missing.contains(name));
        self.earlier_waits.retain(|name, _| missing.contains(name));
        for name in missing {
            let removal = self.removals.entry(name.clone());
            removal.or_insert(now + DEPARTURE_DELAY);
        }

        // A member that joins is saved at once, and may replace any other.
        let known: BTreeSet<_> = saved.members.iter().collect();
        let has_one_joined = !present.members.iter().all(|member| known.contains(member));
        let is_kept = |name: &NodeName| match (self.removals.get(name), self.cut_off_since) {
            (None, _) => false,
            _ if self.awaited.contains(name) => true,
            (Some(_), Some(since)) => now < since + ABSENCE_TIMEOUT,
            (Some(removal), None) => now < *removal && !has_one_joined,
        };
        let mut members = present.members;
        let kept = saved.members.iter().filter(|(name, _)| is_kept(name));
        members.extend(kept.take(MEMBERS_MAX - members.len()).cloned());
        members.sort();
        let waited = members
            .iter()
            .filter_map(|(name, _)| Some((name.clone(), self.seconds_waited(now, name)?)));
        let waited = waited.collect();
        Hint { members, waited }
    }

    /// Returns the whole wait for a missing member, once that has lasted for so long that only the wait keeps it in the hint.
    fn seconds_waited(&self, now: Instant, name: &NodeName) -> Option<u8> {
        let missed_until = self.cut_off_since.unwrap_or(now);
        let mut time = self.earlier_waits.get(name).copied().unwrap_or_default();
        if self.awaited.contains(name) {
            let removal = self.removals.get(name)?;
            time += (missed_until + DEPARTURE_DELAY).saturating_duration_since(*removal);
        }
        (time >= DEPARTURE_DELAY).then(|| time.min(ABSENCE_TIMEOUT).as_secs() as u8)
    }

    /// Returns the time at which the hint may change although the view does not.
    fn deadline(&self, now: Instant) -> Option<Instant> {
        if !self.awaited.is_empty() {
            return Some(now + AWAITED_INTERVAL);
        }
        let cut_off = self.cut_off_since.map(|since| since + ABSENCE_TIMEOUT);
        cut_off.or_else(|| self.removals.values().min().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::{Member, Node};

    /// Returns the view of "m" with the members of these letters. One with a capital letter is leaving.
    fn view(others: &str) -> View {
        let member = |letter: char| {
            let name = letter.to_ascii_lowercase().to_string();
            let mut member = Member::new(Node::new(name.as_str(), ([10, 0, 0, 1], 1).into()));
            if letter.is_uppercase() {
                member.phase = Phase::Leaving;
            }
            member
        };
        View::new(1, others.chars().chain(['m']).map(member).collect())
    }

    /// Begins with a hint of "abc". Each step has a second, the other members then, and those that have to be in the hint.
    fn check(steps: &[(u64, &str, &str)]) {
        check_awaiting(0, steps);
    }

    /// Does the same while the states of "c" are awaited until this second.
    fn check_awaiting(until: u64, steps: &[(u64, &str, &str)]) {
        let (start, me) = (Instant::now(), NodeName::from("m"));
        let mut saved = Hint::of(&view("abc"), &me);
        let mut departures = Departures::default();
        for (second, others, expected) in steps {
            let now = start + Duration::from_secs(*second);
            departures.awaited = (*second < until).then(|| "c".into()).into_iter().collect();
            saved = departures.next_hint(now, &saved, &view(others), &me);
            let expected = Hint::of(&view(expected), &me);
            assert_eq!(saved.members, expected.members, "at {second} s");
            // The caller asks again after each save, and then sleeps until the deadline.
            assert_eq!(departures.next_hint(now, &saved, &view(others), &me), saved);
            assert!(departures.deadline(now).is_none_or(|at| at > now));
        }
    }

    #[test]
    fn a_member_is_removed_10_s_after_it_has_gone_although_another_one_flaps() {
        check(&[
            (0, "ab", "abc"),
            (4, "a", "abc"),
            (8, "ab", "abc"),
            (9, "a", "abc"),
            (10, "a", "ab"),
            (18, "a", "ab"),
            (19, "a", "a"),
        ]);
    }

    #[test]
    fn a_node_that_is_alone_keeps_its_hint_for_a_minute_unless_the_others_have_said_goodbye() {
        check(&[(0, "", "abc"), (59, "", "abc"), (60, "", "")]);
        check(&[(0, "ABC", "abc"), (1, "", "abc"), (11, "", "")]);
        check(&[(0, "ABc", "abc"), (1, "", "abc"), (60, "", "abc")]);
    }

    #[test]
    fn the_time_in_which_a_node_is_cut_off_does_not_count_as_absence_of_the_others() {
        check(&[
            (0, "ab", "abc"),
            (4, "", "abc"),
            (30, "a", "abc"),
            (35, "a", "abc"),
            (36, "a", "ab"),
            (39, "ab", "ab"),
        ]);
    }

    #[test]
    fn a_member_stays_exactly_as_long_as_its_states_are_awaited() {
        let steps = [
            (0, "a", "abc"),
            (10, "a", "ac"),
            (20, "ad", "acd"),
            (29, "ad", "acd"),
            (30, "ad", "ad"),
        ];
        check_awaiting(30, &steps);
        check_awaiting(70, &[(0, "", "abc"), (60, "", "c"), (70, "", "")]);
    }

    /// Runs one process that awaits "c", with these other members from each second on. Returns its last hint.
    fn run_process(mut saved: Hint, steps: &[(u64, &str)]) -> Hint {
        let start = Instant::now();
        let mut departures = Departures::after(&saved);
        departures.awaited.insert("c".into());
        for (second, others) in steps {
            let now = start + Duration::from_secs(*second);
            saved = departures.next_hint(now, &saved, &view(others), &"m".into());
        }
        Hint::decode(&saved.encode())
    }

    #[test]
    fn the_waits_of_processes_add_up_except_while_the_node_is_alone() {
        let seconds = |hint: &Hint| hint.waited.get(&NodeName::from("c")).copied();
        let hint = Hint::of(&view("abc"), &"m".into());
        let hint = run_process(hint, &[(0, ""), (1, "ab"), (10, "ab")]);
        assert_eq!(seconds(&hint), None);
        let hint = run_process(hint, &[(0, ""), (50, "")]);
        assert_eq!(seconds(&hint), None);
        let hint = run_process(hint, &[(0, ""), (5, "ab"), (25, "ab")]);
        assert_eq!(seconds(&hint), Some(20));
        let hint = run_process(hint, &[(0, ""), (1, "ab"), (6, ""), (40, "")]);
        assert_eq!(seconds(&hint), Some(25));
        assert_eq!(hint.waited.len(), 1);

        // The member may have newer states after it was back.
        let hint = run_process(hint, &[(0, "ab"), (1, "abc"), (2, "ab")]);
        assert_eq!(seconds(&hint), None);
    }

    #[test]
    fn a_member_that_joins_is_saved_at_once() {
        check(&[(0, "ab", "abc"), (1, "abd", "abd")]);
    }
}
