//! [`Target`]: the series of one target, as they come, go and change their groups.

use std::collections::hash_map::Entry;

use crate::budgets::Budgets;
use crate::followed::{Followed, Input, Place};
use crate::plan::{Plan, Role, Unsummed};
use crate::state::{SeriesState, State};
use crate::sums::{Birth, MEMORY_MS, Sums};
use alloy_formats::ByHash;
use alloy_formats::telemetry::{KnownSamples, Partition, STALE_NAN, SeriesId};
use alloy_scraping::internal::ScrapeResult;

/// The memory of a series that the page does not have.
const ABSENT_BYTES: usize = 72;

/// The state that the targets of a component share.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) sums: Sums,
    pub(crate) budgets: Budgets,
    /// The memory to which the sums may grow.
    pub(crate) sum_bytes_max: usize,
}

/// The state of one run of a target.
pub(crate) struct Target {
    /// The number of the run. A later run has a higher one.
    pub(crate) run: u64,
    /// The group whose budget the target uses.
    pub(crate) group: u64,
    /// True until the values of the series are known.
    pub(crate) is_waiting: bool,
    /// True if the budget had no room for some series of the last page.
    pub(crate) has_dropped: bool,
    /// The number of changes of the series that are sent.
    pub(crate) revision: u64,
    /// The oldest comes first.
    groups: Vec<Followed>,
    /// The series that have left their groups, by their fingerprints, with the time at which they have. A series goes on
    /// from here in a new group, at once or after a failed scrape.
    absent: ByHash<(SeriesState, i64)>,
}

/// The result of a scrape.
#[derive(Default)]
pub(crate) struct Reduced {
    pub(crate) groups: Vec<KnownSamples>,
    /// The number of raw samples for which the budget has no room.
    pub(crate) dropped: usize,
    pub(crate) unsummed: Vec<(Unsummed, String)>,
}

impl Target {
    /// Begins a run with the state of the last one.
    pub(crate) fn new(
        run: u64,
        group: u64,
        state: State,
        now_ms: i64,
        shared: &mut Shared,
    ) -> Self {
        let series = state.series.values();
        shared.budgets.of(group).raw += series.clone().filter(|series| series.is_sent).count();
        Target {
            run,
            group,
            is_waiting: series.clone().all(|series| series.last.is_none()),
            has_dropped: state.has_dropped,
            revision: 0,
            groups: Vec::new(),
            absent: state
                .series
                .into_iter()
                .map(|(fingerprint, series)| (fingerprint, (series, now_ms)))
                .collect(),
        }
    }

    /// Lets the series of the last run's page count for their sums until the first scrape.
    pub(crate) fn inherit(&mut self, plan: Plan, birth: Birth, shared: &mut Shared) {
        self.attach(SeriesId::new(), plan, birth, shared);
    }

    /// Takes the groups of a batch. `plans` has those of the groups that are new.
    pub(crate) fn reduce(
        &mut self,
        samples: &[KnownSamples],
        plans: Vec<(SeriesId, Plan)>,
        (result, birth): (ScrapeResult, Birth),
        shared: &mut Shared,
    ) -> Reduced {
        let mut reduced = Reduced::default();
        let find = |id| samples.iter().find(|group| group.series == id);
        self.is_waiting = false;
        for index in 0..self.groups.len() {
            let group = &mut self.groups[index];
            let ended = group.end_series(find(group.id), &mut shared.sums);
            self.keep_absent(ended, result.time_ms, shared);
        }
        self.groups.retain(|group| find(group.id).is_some());
        for (id, plan) in plans {
            self.attach(id, plan, birth, shared);
        }
        self.review_absent(result, shared);
        let mut withdrawn = self.withdraw_unwanted(shared);
        withdrawn.extend(self.withdraw_excess(shared));
        if !result.has_failed {
            reduced.dropped = self.admit(result.time_ms, shared);
        }
        // As in the batch, the newest group comes first.
        for group in self.groups.iter_mut().rev() {
            let samples = find(group.id).expect("the others are removed");
            group.add_samples(samples, result.time_ms, &mut shared.sums);
            reduced.groups.push(group.sent_samples(samples));
            reduced.unsummed.extend_from_slice(&group.unsummed);
            let places = withdrawn.iter().filter(|(id, _)| *id == group.id);
            reduced.groups.extend(markers(
                samples,
                places.map(|(_, place)| *place).collect(),
                result.time_ms,
            ));
        }
        reduced.groups.retain(|group| !group.is_empty());
        reduced
    }

    /// Takes the target out of all sums and out of its budget.
    pub(crate) fn end(mut self, shared: &mut Shared) {
        let mut all: Vec<SeriesState> = self
            .absent
            .into_values()
            .map(|(series, _)| series)
            .collect();
        for group in &mut self.groups {
            let ended = group.end_series(None, &mut shared.sums);
            all.extend(ended.into_iter().map(|(_, series)| series));
        }
        shared.budgets.of(self.group).raw -= all.iter().filter(|series| series.is_sent).count();
    }

    pub(crate) fn has_series(&self) -> bool {
        let mut places = self.groups.iter().flat_map(|group| &group.places);
        places.any(|place| matches!(place.role, Role::Raw | Role::Summed))
    }

    pub(crate) fn groups(&self) -> &[Followed] {
        &self.groups
    }

    pub(crate) fn bytes(&self) -> usize {
        self.groups.iter().map(Followed::bytes).sum::<usize>() + self.absent.len() * ABSENT_BYTES
    }

    /// Returns the state of all series.
    pub(crate) fn series(&self, sums: &Sums) -> ByHash<SeriesState> {
        let absent = self.absent.iter();
        let mut all: ByHash<_> = absent
            .map(|(fingerprint, (series, _))| (*fingerprint, series.clone()))
            .collect();
        for group in &self.groups {
            for (place, fingerprint) in (0..).zip(&group.fingerprints) {
                if let Some(series) = group.state(place, sums) {
                    all.entry(*fingerprint).or_insert(series);
                }
            }
        }
        all
    }

    pub(crate) fn forget_values(&mut self) {
        self.groups.iter_mut().for_each(Followed::forget_values);
        self.absent
            .values_mut()
            .for_each(|(series, _)| series.last = None);
    }

    /// Forgets the values of series that have ended, to free memory.
    pub(crate) fn forget_ended(&mut self) {
        self.absent.retain(|_, (series, _)| series.is_sent);
        self.absent.shrink_to_fit();
    }

    /// Returns for each place of a group whether its series or one of its sums is dropped.
    pub(crate) fn dropped_places(&self, id: SeriesId, sums: &Sums) -> Vec<Option<bool>> {
        let Some(group) = self.groups.iter().find(|group| group.id == id) else {
            return Vec::new();
        };
        let is_dropped = |(at, place): (u32, &Place)| {
            let lacks_sum = group
                .inputs_at(at)
                .iter()
                .any(|input| !sums.is_sent(input.sum));
            match place.role {
                Role::Raw => Some(!place.is_sent || lacks_sum),
                Role::Summed => Some(lacks_sum),
                Role::Own | Role::Ended => None,
            }
        };
        (0..).zip(&group.places).map(is_dropped).collect()
    }

    /// Adds a new group, whose series go on from their states.
    fn attach(&mut self, id: SeriesId, mut plan: Plan, birth: Birth, shared: &mut Shared) {
        let inputs = self.find_sums(&mut plan, birth, shared);

        let mut group = Followed::new(id, plan, inputs);
        for place in 0..group.places.len() as u32 {
            let fingerprint = group.fingerprints[place as usize];
            if group.places[place as usize].role == Role::Ended {
                let absent = self.absent.get(&fingerprint);
                group.set_sent(place, absent.is_some_and(|(series, _)| series.is_sent));
            } else if let Some((series, _)) = self.absent.remove(&fingerprint) {
                self.resume(&mut group, place, series, shared);
            }
        }
        self.groups.push(group);
        self.revision += 1;
    }

    /// Returns the inputs of a new group. A series whose sum cannot be made is sent as it is.
    fn find_sums(&self, plan: &mut Plan, birth: Birth, shared: &mut Shared) -> Vec<Input> {
        let mut found = vec![None; plan.sums.len()];
        let mut inputs = Vec::with_capacity(plan.inputs.len());
        for (place, index) in std::mem::take(&mut plan.inputs) {
            let sum = &plan.sums[index as usize];
            let find = || {
                shared
                    .sums
                    .find(sum, self.group, birth, shared.sum_bytes_max)
            };
            match *found[index as usize].get_or_insert_with(find) {
                Ok(sum) => {
                    shared.sums.sum(sum).add_input();
                    inputs.push(Input { place, sum });
                }
                Err(reason) => {
                    let labels = sum.0.clone();
                    plan.roles[place as usize] = Role::Raw;
                    plan.note_unsummed(reason, labels.as_ref());
                }
            }
        }
        inputs
    }

    fn resume(&self, group: &mut Followed, place: u32, series: SeriesState, shared: &mut Shared) {
        if group.places[place as usize].role == Role::Own {
            shared.budgets.of(self.group).raw -= usize::from(series.is_sent);
            return;
        }
        group.set_sent(place, series.is_sent);
        if series.are_sums_sent {
            for input in group.inputs_at(place) {
                shared.sums.sum(input.sum).admit(&mut shared.budgets);
            }
        }
        if let Some(last) = series.last {
            group.set_last(place, last);
        }
    }

    fn keep_absent(&mut self, ended: Vec<(u64, SeriesState)>, now_ms: i64, shared: &mut Shared) {
        for (fingerprint, series) in ended {
            self.revision += 1;
            // A page may have a series several times. Its first line counts.
            match self.absent.entry(fingerprint) {
                Entry::Occupied(_) => {
                    shared.budgets.of(self.group).raw -= usize::from(series.is_sent)
                }
                Entry::Vacant(_) if series.is_needless() => {}
                Entry::Vacant(free) => _ = free.insert((series, now_ms)),
            }
        }
    }

    /// Frees the room of the series that a page does not have, and forgets those that have been absent for long.
    fn review_absent(&mut self, result: ScrapeResult, shared: &mut Shared) {
        let budget = shared.budgets.of(self.group);
        self.absent.retain(|_, (series, since_ms)| {
            let is_recent = result.time_ms - *since_ms < MEMORY_MS;
            if !result.has_failed || !is_recent {
                budget.raw -= usize::from(std::mem::take(&mut series.is_sent));
            }
            is_recent && !series.is_needless()
        });
        if self.absent.is_empty() {
            self.absent.shrink_to_fit();
        }
    }

    /// Stops sending the raw series that new rules drop. Returns their places.
    fn withdraw_unwanted(&mut self, shared: &mut Shared) -> Vec<(SeriesId, u32)> {
        let mut withdrawn = Vec::new();
        for group in &mut self.groups {
            for at in 0..group.places.len() as u32 {
                let place = group.places[at as usize];
                if place.is_sent && place.role == Role::Summed {
                    group.set_sent(at, false);
                    withdrawn.push((group.id, at));
                }
            }
        }
        shared.budgets.of(self.group).raw -= withdrawn.len();
        withdrawn
    }

    /// Stops sending the newest series while the group is above its limit, as after that was lowered. Returns the places of
    /// the raw ones.
    fn withdraw_excess(&mut self, shared: &mut Shared) -> Vec<(SeriesId, u32)> {
        let (excess, mut of_sums) = shared.budgets.excess(self.group);
        let mut withdrawn = Vec::new();
        for group in self.groups.iter_mut().rev().filter(|_| excess > 0) {
            for at in group.by_priority.clone().into_iter().rev() {
                for input in group.inputs_at(at) {
                    let sum = shared.sums.sum(input.sum);
                    if of_sums > 0 && sum.is_sent && sum.group == self.group {
                        sum.withdraw(&mut shared.budgets);
                        of_sums -= 1;
                    }
                }
                let place = group.places[at as usize];
                if withdrawn.len() < excess && place.is_sent && place.role == Role::Raw {
                    group.set_sent(at, false);
                    withdrawn.push((group.id, at));
                }
            }
            self.revision += 1;
        }
        shared.budgets.of(self.group).raw -= withdrawn.len();
        withdrawn
    }

    /// Gives the room in the budget to sums, and then to the oldest raw series. Returns the number of raw ones that get none.
    fn admit(&mut self, now_ms: i64, shared: &mut Shared) -> usize {
        // The room may belong to series of targets that have just left, or have not arrived yet.
        let waits = self.has_dropped
            && shared.budgets.limit.is_some()
            && now_ms < shared.budgets.of(self.group).settles_ms;
        let lacks_sums = self.admit_sums(waits, shared);
        let room = if waits {
            0
        } else {
            shared.budgets.room(self.group)
        };
        let (mut admitted, mut dropped) = (0, 0);
        for group in &mut self.groups {
            for rank in 0..group.places.len() {
                let at = group.by_priority.get(rank).copied().unwrap_or(rank as u32);
                let place = group.places[at as usize];
                if place.is_sent || place.role != Role::Raw {
                    continue;
                }
                if admitted < room {
                    group.set_sent(at, true);
                    admitted += 1;
                } else {
                    dropped += 1;
                }
            }
        }
        shared.budgets.of(self.group).raw += admitted;
        self.revision += admitted as u64;
        self.has_dropped = dropped > 0 || lacks_sums;
        dropped
    }

    /// Returns true if a sum gets no room.
    fn admit_sums(&mut self, waits: bool, shared: &mut Shared) -> bool {
        let mut lacks_room = false;
        for group in &self.groups {
            if group
                .inputs()
                .iter()
                .all(|input| shared.sums.is_sent(input.sum))
            {
                continue;
            }
            for rank in 0..group.places.len() {
                let at = group.by_priority.get(rank).copied().unwrap_or(rank as u32);
                for input in group.inputs_at(at) {
                    let sum = shared.sums.sum(input.sum);
                    if !sum.is_sent && !waits && shared.budgets.room(sum.group) > 0 {
                        sum.admit(&mut shared.budgets);
                        self.revision += 1;
                    }
                    lacks_room |= !sum.is_sent;
                }
            }
        }
        lacks_room
    }
}

/// Returns staleness markers for some series of a group, as a group of their own.
fn markers(samples: &KnownSamples, mut places: Vec<u32>, time_ms: i64) -> Option<KnownSamples> {
    if places.is_empty() {
        return None;
    }
    places.sort_unstable();
    let mut markers = Partition::new([places]).split(samples).pop()?;
    markers.points.fill((time_ms, STALE_NAN));
    markers.extras.clear();
    Some(markers)
}
