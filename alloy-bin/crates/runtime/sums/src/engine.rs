//! [`Engine`]: the sums, the budgets and the targets of one component. It stays when the arguments change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

use crate::problems::TargetFaults;
use crate::state::State;
use crate::state_file::States;
use crate::sums::Due;
use crate::target::{Shared, Target};
use crate::written::Written;
use alloy_component::SeriesPath;
use alloy_formats::telemetry::{AHEAD_MS_MAX, Labels, Page, write_metrics};
use alloy_ownership::Sharing;
use alloy_scraping::StateDetail;
use alloy_system::memory::StateShare;

/// The time for which the series of a target that has left are still saved. A member's stop takes less.
const DEPARTED_MS: i64 = 120_000;

/// The state of a component.
pub(crate) struct Engine {
    /// The value of the label `summed_by`.
    pub(crate) part: String,
    /// Tells whether other members write parts of the same sums.
    pub(crate) sharing: Sharing,
    /// Notified when targets have moved, so that the parts of gauges add up again without waiting for the interval. A
    /// target with a new interval notifies it, too.
    pub(crate) moved: Notify,
    pub(crate) faults: TargetFaults,
    locked: Mutex<Locked>,
}

/// The part of an [`Engine`] that changes.
#[derive(Default)]
pub(crate) struct Locked {
    pub(crate) shared: Shared,
    /// The running targets, by their keys.
    pub(crate) targets: HashMap<u64, Target>,
    /// The states from before a restart, until their targets start.
    pub(crate) saved: States,
    /// The states of targets that have just moved away, with the time of the move. If all members stop at once, no other saves them.
    departed: HashMap<u64, (i64, Vec<u8>)>,
    /// The gauges of members that are gone, by the names of their parts. They wait for their markers.
    pub(crate) orphans: BTreeMap<String, BTreeSet<Labels>>,
    /// The intervals of the targets since the last regular write.
    pub(crate) intervals_ms: BTreeSet<i64>,
    /// The ways of the sums to their endpoints. A run that has planned with others plans anew.
    pub(crate) paths: Arc<[SeriesPath]>,
    /// The number of the last run that has started.
    pub(crate) last_run: u64,
    /// True if the component stops. The targets then stay, so that their states can be saved.
    pub(crate) is_stopping: bool,
    /// The memory of the targets.
    pub(crate) target_bytes: usize,
    memory: StateShare,
    /// The time of the newest sample of any sum.
    written_ms: i64,
}

impl Engine {
    pub(crate) fn new(part: String, sharing: Sharing, saved: States) -> Self {
        let locked = Locked {
            saved,
            ..Locked::default()
        };
        Engine {
            part,
            sharing,
            moved: Notify::new(),
            faults: TargetFaults::default(),
            locked: Mutex::new(locked),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Locked> {
        self.locked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the present ways to the endpoints. `None`: they are not known now.
    pub(crate) fn set_paths(&self, paths: Option<Vec<SeriesPath>>) {
        let mut locked = self.lock();
        if let Some(paths) = paths.filter(|paths| **paths != *locked.paths) {
            locked.paths = paths.into();
        }
    }

    /// Returns the samples of the sums that are due, and then the markers of other members' parts.
    pub(crate) fn write(&self, due: Due, now_ms: i64) -> Vec<Written> {
        let mut locked = self.lock();
        // The times keep their order if the clock is set back, as far as receivers take them.
        let is_followed = locked.written_ms - now_ms < AHEAD_MS_MAX / 2;
        let first_ms = if is_followed {
            locked.written_ms + 1
        } else {
            now_ms - 1
        };
        let time_ms = now_ms.max(first_ms + 1);
        locked.written_ms = time_ms + 1;
        locked.choose(due);
        locked
            .departed
            .retain(|_, (since_ms, _)| now_ms - *since_ms < DEPARTED_MS);
        let Locked {
            shared,
            targets,
            orphans,
            ..
        } = &mut *locked;
        let mut resolutions = HashMap::new();
        for group in targets.values().flat_map(Target::groups) {
            group.add_last_values(&mut shared.sums, &mut resolutions);
        }
        let waiting = targets.values().filter(|target| target.is_waiting);
        let waiting_run = waiting.map(|target| target.run).min().unwrap_or(u64::MAX);
        let mut all = vec![Written::new(&self.part, time_ms, shared.sums.id_end())];
        shared
            .sums
            .write(waiting_run, &mut shared.budgets, &mut all[0]);
        for (id, resolution) in resolutions {
            shared.sums.refine(id, resolution);
        }
        shared.budgets.remove_unused(now_ms);
        for (part, sums) in std::mem::take(orphans) {
            let mut written = Written::new(&part, time_ms, sums.len());
            sums.iter()
                .for_each(|labels| written.add_foreign_marker(labels));
            all.push(written);
        }
        locked.count_memory();
        all
    }

    /// Keeps the series of a target that moves away for the file. Its values belong to the next owner.
    pub(crate) fn note_departure(
        &self,
        key: u64,
        target: &Target,
        now_ms: i64,
        locked: &mut Locked,
    ) {
        let state = self.state(target, &locked.shared, StateDetail::Series, now_ms);
        locked.departed.insert(key, (now_ms, state));
    }

    /// Removes and returns the state from before a restart, for a target that starts.
    pub(crate) fn take_saved(&self, key: u64) -> Option<Vec<u8>> {
        let mut locked = self.lock();
        locked.departed.remove(&key);
        locked.saved.remove(&key)
    }

    /// Ends all targets, so that the next write ends all sums.
    pub(crate) fn end_targets(&self) {
        let mut locked = self.lock();
        for target in std::mem::take(&mut locked.targets).into_values() {
            locked.end(target);
        }
    }

    /// Returns the states for the file.
    pub(crate) fn states(&self, detail: StateDetail, now_ms: i64) -> States {
        let locked = self.lock();
        let mut states = States::new();
        // These targets may have run on another member meanwhile.
        for (key, saved) in &locked.saved {
            let mut state = State::decode(saved).unwrap_or_default();
            state.forget_values();
            states.insert(*key, state.encode());
        }
        for (key, (_, state)) in &locked.departed {
            states.insert(*key, state.clone());
        }
        for (key, target) in &locked.targets {
            states.insert(*key, self.state(target, &locked.shared, detail, now_ms));
        }
        states
    }

    /// Returns the state of a target in its encoded form.
    pub(crate) fn state(
        &self,
        target: &Target,
        shared: &Shared,
        detail: StateDetail,
        time_ms: i64,
    ) -> Vec<u8> {
        let mut state = State {
            part: self.part.clone(),
            time_ms,
            has_dropped: target.has_dropped,
            series: target.series(&shared.sums),
        };
        if detail == StateDetail::Series {
            state.forget_values();
        }
        state.series.retain(|_, series| !series.is_needless());
        state.encode()
    }

    /// Returns a number that changes with the series that are sent, and true if a budget drops others.
    pub(crate) fn revision(&self) -> (u64, bool) {
        let locked = self.lock();
        let targets = locked.targets.values();
        let revisions = targets
            .clone()
            .map(|target| (target.run << 32) ^ target.revision);
        let has_dropped = targets.clone().any(|target| target.has_dropped);
        (revisions.fold(0, u64::wrapping_add), has_dropped)
    }

    pub(crate) fn collect(&self, page: &mut Page) {
        let locked = self.lock();
        let groups = locked.targets.values().flat_map(Target::groups);
        write_metrics! { page,
            /// Sums that this member writes.
            gauge("alloy_aggregate_output_series") = locked.shared.sums.written(),
            /// Series that are added to these sums, once for each.
            gauge("alloy_aggregate_input_series") = groups.map(|group| group.inputs().len()).sum::<usize>(),
            /// Groups of targets that send as many series as series_limit allows.
            gauge("alloy_series_limit_full_groups") = locked.shared.budgets.full(),
        }
    }
}

impl Locked {
    /// Chooses the sums for a write.
    fn choose(&mut self, due: Due) {
        let Due::Interval(due_ms) = due else {
            return self.shared.sums.choose(due, &[]);
        };
        self.intervals_ms = self
            .targets
            .values()
            .map(|target| target.interval_ms)
            .collect();
        if self.intervals_ms.iter().all(|one| *one == due_ms) {
            return self.shared.sums.choose(due, &[]);
        }
        let mut intervals_ms = vec![i64::MAX; self.shared.sums.id_end()];
        for target in self.targets.values() {
            for input in target.groups().iter().flat_map(|group| group.inputs()) {
                let shortest_ms = &mut intervals_ms[input.sum as usize];
                *shortest_ms = target.interval_ms.min(*shortest_ms);
            }
        }
        self.shared.sums.choose(due, &intervals_ms);
    }

    /// Takes a target that was removed from `targets` out of the sums and the budgets.
    pub(crate) fn end(&mut self, target: Target) {
        self.target_bytes -= target.bytes();
        target.end(&mut self.shared);
    }

    /// Returns the memory that the component may take in addition.
    pub(crate) fn free_bytes(&self) -> usize {
        let used = self.target_bytes + self.shared.sums.bytes();
        self.memory.bytes_max().saturating_sub(used)
    }

    /// Tells the pool how much memory the component takes, and the sums how much they may.
    pub(crate) fn count_memory(&mut self) {
        self.memory
            .set(self.target_bytes + self.shared.sums.bytes());
        // Sums that grow without end must leave room for the series of new targets.
        self.shared.sum_bytes_max = self.memory.bytes_max() / 2;
    }

    #[cfg(test)]
    pub(crate) fn use_pool(&mut self, pool: &std::sync::Arc<alloy_system::memory::StatePool>) {
        self.memory = pool.share();
    }
}
