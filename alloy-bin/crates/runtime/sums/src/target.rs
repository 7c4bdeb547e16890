//! [`Target`]: the series of one target, as they come, go and change their groups.

mod admission;

use std::collections::hash_map::Entry;

use crate::budgets::{ACTIVE_MS, Budgets, Presence};
use crate::first_values::FirstValues;
use crate::followed::{EndedSeries, Followed, Input, Place};
use crate::plan::{Plan, Remark, Role};
use crate::state::{Last, SeriesState, State};
use crate::sums::{Birth, MEMORY_MS, SumId, Sums};
use crate::unit::UNKNOWN_METRIC;
use alloy_formats::ByHash;
use alloy_formats::telemetry::{KnownSamples, Partition, STALE_NAN, SeriesId};
use alloy_scraping::{BatchKind, ScrapeResult};

/// The memory of a series that the page does not have.
const ABSENT_BYTES: usize = size_of::<Absent>() + 32;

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
    /// The time between two samples of the target's sums.
    pub(crate) interval_ms: i64,
    /// True until the values of the series are known.
    pub(crate) is_waiting: bool,
    pub(crate) has_scraped: bool,
    /// True if the budget had no room for some series of the last page.
    pub(crate) has_dropped: bool,
    /// The number of changes of the series that are sent.
    pub(crate) revision: u64,
    /// The oldest comes first.
    groups: Vec<Followed>,
    /// The series that have left their groups, by their fingerprints. A series goes on from here in a new group, at once or
    /// after a failed scrape.
    absent: ByHash<Absent>,
    first_values: FirstValues,
}

/// The facts with which a run begins.
pub(crate) struct Beginning {
    pub(crate) run: u64,
    pub(crate) group: u64,
    pub(crate) interval_ms: i64,
    pub(crate) first_values: FirstValues,
    pub(crate) time_ms: i64,
}

/// A series that its page does not have.
struct Absent {
    state: SeriesState,
    since_ms: i64,
    metric: u32,
    held_sums: Vec<SumId>,
}

/// The result of a scrape.
#[derive(Default)]
pub(crate) struct Reduced {
    pub(crate) groups: Vec<KnownSamples>,
    /// The number of raw samples for which the budget has no room.
    pub(crate) dropped: usize,
    pub(crate) remarks: Vec<(Remark, String)>,
}

impl Target {
    /// Begins a run with the state of the last one.
    pub(crate) fn new(beginning: Beginning, state: State, shared: &mut Shared) -> Self {
        let series = state.series.values();
        let sent = series.clone().filter(|series| series.is_sent).count();
        shared
            .budgets
            .of(beginning.group)
            .add(Presence::Ended, sent);
        let absent = |(fingerprint, state)| {
            let absent = Absent {
                state,
                since_ms: beginning.time_ms,
                metric: UNKNOWN_METRIC,
                held_sums: Vec::new(),
            };
            (fingerprint, absent)
        };
        Target {
            run: beginning.run,
            group: beginning.group,
            interval_ms: beginning.interval_ms,
            is_waiting: series.clone().all(|series| series.last.is_none()),
            has_scraped: false,
            has_dropped: state.has_dropped,
            revision: 0,
            groups: Vec::new(),
            absent: state.series.into_iter().map(absent).collect(),
            first_values: beginning.first_values,
        }
    }

    /// Lets the series of the last run's page count for their sums until the first scrape.
    pub(crate) fn inherit(&mut self, plan: Plan, birth: Birth, shared: &mut Shared) {
        self.attach(SeriesId::new(), plan, birth, None, shared);
    }

    /// Takes the groups of a batch. `plans` has those of the groups that are new, or that have to be planned anew.
    pub(crate) fn reduce(
        &mut self,
        samples: &[KnownSamples],
        plans: Vec<(SeriesId, Plan)>,
        (result, birth): (ScrapeResult<'_>, Birth),
        shared: &mut Shared,
    ) -> Reduced {
        let mut reduced = Reduced::default();
        let find = |id| samples.iter().find(|group| group.series == id);
        let going_on = |id| find(id).filter(|_| plans.iter().all(|(planned, _)| *planned != id));
        (self.is_waiting, self.has_scraped) = (false, true);
        for index in 0..self.groups.len() {
            let group = &mut self.groups[index];
            let ended = group.end_series(going_on(group.id), &mut shared.sums, &mut shared.budgets);
            self.keep_absent(ended, result.time_ms, shared);
        }
        self.groups.retain(|group| going_on(group.id).is_some());
        for (id, plan) in plans {
            let samples = find(id).expect("it was planned");
            self.attach(id, plan, birth, Some((result, samples)), shared);
        }
        if result.kind == BatchKind::Page {
            self.first_values.note_page(result);
        }
        self.review_absent(result, shared);
        let mut withdrawn = self.withdraw_unwanted(shared);
        shared.budgets.of(self.group).recall(self.run);
        withdrawn.extend(self.withdraw_excess(result.time_ms, shared));
        if result.kind != BatchKind::Failure {
            reduced.dropped = self.admit(result.time_ms, &mut withdrawn, shared);
        }
        self.offer_room(shared);
        // As in the batch, the newest group comes first.
        for group in self.groups.iter_mut().rev() {
            let samples = find(group.id).expect("the others are removed");
            group.add_samples(samples, result.time_ms, &mut shared.sums);
            reduced.groups.push(group.sent_samples(samples));
            reduced.remarks.extend_from_slice(&group.remarks);
            let places = withdrawn.iter().filter(|(id, _)| *id == group.id);
            let places = places.map(|(_, place)| *place);
            let places = places.filter(|place| !group.places[*place as usize].is_sent);
            reduced
                .groups
                .extend(markers(samples, places.collect(), result.time_ms));
        }
        reduced.groups.retain(|group| !group.is_empty());
        reduced
    }

    /// Takes the target out of all sums and out of its budget.
    pub(crate) fn end(mut self, shared: &mut Shared) {
        for mut group in std::mem::take(&mut self.groups) {
            let ended = group.end_series(None, &mut shared.sums, &mut shared.budgets);
            self.keep_absent(ended, 0, shared);
        }
        for absent in self.absent.values_mut() {
            absent.free_room(self.group, shared);
        }
        shared.budgets.of(self.group).recall(self.run);
    }

    /// Lets the write after a move have the sums of this target.
    pub(crate) fn note_move(&self, sums: &mut Sums) {
        for input in self.groups.iter().flat_map(Followed::inputs) {
            sums.sum(input.sum).has_moved = true;
        }
    }

    /// Returns the number of series that have left the page, and keep their room.
    pub(crate) fn ended_with_room(&self) -> usize {
        self.absent.values().map(Absent::room).sum()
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
            .map(|(fingerprint, absent)| (*fingerprint, absent.state.clone()))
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
            .for_each(|absent| absent.state.last = None);
        self.first_values.note_doubt();
    }

    /// Forgets the values of series that have ended, to free memory.
    pub(crate) fn forget_ended(&mut self) {
        self.absent.retain(|_, absent| absent.room() > 0);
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
                .any(|input| !sums.get(input.sum).is_sent);
            match place.role {
                Role::Raw => Some(!place.is_sent || lacks_sum),
                Role::Summed => Some(lacks_sum),
                Role::Own | Role::Ended => None,
            }
        };
        (0..).zip(&group.places).map(is_dropped).collect()
    }

    /// Adds a new group, whose series go on from their states. Those that are known to be new get the last value zero.
    fn attach(
        &mut self,
        id: SeriesId,
        mut plan: Plan,
        birth: Birth,
        page: Option<(ScrapeResult<'_>, &KnownSamples)>,
        shared: &mut Shared,
    ) {
        let inputs = find_sums(&mut plan, birth, shared);
        let mut group = Followed::new(id, plan, inputs);
        for place in 0..group.places.len() as u32 {
            let fingerprint = group.fingerprints[place as usize];
            if group.places[place as usize].role == Role::Ended {
                let absent = self.absent.get(&fingerprint);
                group.set_sent(place, absent.is_some_and(|absent| absent.state.is_sent));
            } else if let Some(absent) = self.absent.remove(&fingerprint) {
                self.resume(&mut group, place, absent, shared);
            }
            if let Some((result, samples)) = page
                && self.first_values.counts(fingerprint, result)
                && group.lacks_last(place)
            {
                let (time_ms, _) = samples.points[place as usize];
                group.set_last(place, (time_ms, Last::Number(0.0)));
            }
        }
        self.groups.push(group);
        self.revision += 1;
    }

    fn resume(&self, group: &mut Followed, place: u32, mut absent: Absent, shared: &mut Shared) {
        if group.places[place as usize].role != Role::Own
            && std::mem::take(&mut absent.state.is_sent)
        {
            group.set_sent(place, true);
            shared.budgets.of(self.group).change_to(Presence::Living);
        }
        if absent.state.are_sums_sent {
            for input in group.inputs_at(place) {
                shared
                    .sums
                    .sum(input.sum)
                    .admit(self.group, &mut shared.budgets);
            }
        }
        absent.free_room(self.group, shared);
        if let Some(last) = absent.state.last {
            group.set_last(place, last);
        }
    }

    fn keep_absent(&mut self, ended: Vec<EndedSeries>, now_ms: i64, shared: &mut Shared) {
        for series in ended {
            self.revision += 1;
            if series.state.is_sent {
                shared.budgets.of(self.group).change_to(Presence::Ended);
            }
            let mut absent = Absent {
                state: series.state,
                since_ms: now_ms,
                metric: series.metric,
                held_sums: series.held_sums,
            };
            // A page may have a series several times. Its first line counts.
            match self.absent.entry(series.fingerprint) {
                Entry::Occupied(_) => absent.free_room(self.group, shared),
                Entry::Vacant(free) => _ = free.insert(absent),
            }
        }
    }

    /// Forgets the values of the series that have been absent for long, and frees their room when stores no longer count them.
    fn review_absent(&mut self, result: ScrapeResult<'_>, shared: &mut Shared) {
        let room_ms = match result.kind {
            BatchKind::Removal => 0,
            _ if shared.budgets.limit.is_some() => ACTIVE_MS,
            BatchKind::Failure => MEMORY_MS,
            BatchKind::Page => 0,
        };
        for absent in self.absent.values_mut() {
            let absent_ms = (result.time_ms - absent.since_ms).max(0);
            if absent_ms >= room_ms {
                absent.free_room(self.group, shared);
            }
            if absent_ms >= MEMORY_MS {
                absent.state.last = None;
            }
        }
        self.absent.retain(|_, absent| !absent.state.is_needless());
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
        shared
            .budgets
            .of(self.group)
            .remove(Presence::Living, withdrawn.len());
        withdrawn
    }
}

impl Absent {
    /// Returns the most room that the series holds.
    fn room(&self) -> usize {
        usize::from(self.state.is_sent) + self.held_sums.len()
    }

    fn free_room(&mut self, group: u64, shared: &mut Shared) {
        if std::mem::take(&mut self.state.is_sent) {
            shared.budgets.of(group).remove(Presence::Ended, 1);
        }
        self.state.are_sums_sent = false;
        for id in std::mem::take(&mut self.held_sums) {
            shared.sums.sum(id).release(&mut shared.budgets);
        }
    }
}

/// Returns the inputs of a new group. A series whose sum cannot be made is sent as it is.
fn find_sums(plan: &mut Plan, birth: Birth, shared: &mut Shared) -> Vec<Input> {
    let mut found = vec![None; plan.sums.len()];
    let mut inputs = Vec::with_capacity(plan.inputs.len());
    for (place, index) in std::mem::take(&mut plan.inputs) {
        let sum = &plan.sums[index as usize];
        let find = || shared.sums.find(sum, birth, shared.sum_bytes_max);
        match *found[index as usize].get_or_insert_with(find) {
            Ok(sum) => {
                shared.sums.sum(sum).add_input(&mut shared.budgets);
                inputs.push(Input { place, sum });
            }
            Err(reason) => {
                let labels = sum.labels.clone();
                plan.roles[place as usize] = Role::Raw;
                plan.note(Remark::Unsummed(reason), labels.as_ref());
            }
        }
    }
    inputs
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
