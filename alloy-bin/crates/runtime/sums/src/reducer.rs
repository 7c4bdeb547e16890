//! [`Rules`] and [`Run`]: the scraper's view of an [`Engine`]. They read labels outside its lock, and report what it finds.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::arguments::Arguments;
use crate::engine::{Engine, Locked};
use crate::first_values::FirstValues;
use crate::followed::SERIES_BYTES;
use crate::growth::Growth;
use crate::kinds::{Addition, Types};
use crate::plan::{Knowledge, Plan, Planner, Role};
use crate::problems::{LIMIT_REACHED, OVER_LIMIT, fault_of};
use crate::rule::PART_LABEL;
use crate::state::{SeriesState, State};
use crate::sums::{Birth, MEMORY_MS};
use crate::target::{Beginning, Reduced, Shared, Target};
use alloy_component::{SeriesPath, long_work};
use alloy_formats::telemetry::{KnownSamples, Labels, SampleBatch, SeriesId};
use alloy_scraping::MetadataAudience::{self, Nobody};
use alloy_scraping::{
    Arrival, BatchKind, Reducer, ScrapeResult, Start, StateDetail, TargetReducer, now_ms,
};
use alloy_system::{Condition, discard};

/// The longest time between the moves of two targets of a group: a new owner waits so long for the old one.
const MOVE_MS_MAX: i64 = 30_000;
/// The time after which the metric and the label that grow are looked for again.
const CAUSE_AGE_MS_MAX: i64 = 60_000;
/// The number of inherited series from which their labels take more than some milliseconds to read.
const MANY_SERIES: usize = 10_000;

/// One version of a component's arguments.
#[derive(Clone)]
pub(crate) struct Rules {
    pub(crate) engine: Arc<Engine>,
    pub(crate) arguments: Arc<Arguments>,
    /// True for each rule that has had a series.
    pub(crate) used: Arc<[AtomicBool]>,
}

/// One run of a target.
struct Run {
    rules: Rules,
    key: u64,
    number: u64,
    /// The labels that name the target's group.
    group: Labels,
    own: Vec<u64>,
    audience: MetadataAudience,
    /// The groups of the last batch.
    known: Vec<SeriesId>,
    /// The ways to the endpoints for which these were planned.
    paths: Arc<[SeriesPath]>,
    /// True if the sums lack the gauges of a target that has moved here, until its first scrape.
    is_awaited: bool,
    /// The faults of the last page.
    faults: Vec<Arc<Condition>>,
}

impl Reducer for Rules {
    fn start(&self, start: Start<'_>) -> Box<dyn TargetReducer> {
        if start.series.len() < MANY_SERIES {
            Box::new(self.start_run(start, now_ms()))
        } else {
            Box::new(long_work(|| self.start_run(start, now_ms())))
        }
    }

    fn has_sums(&self) -> bool {
        !self.arguments.rules.is_empty()
    }

    fn has_budget(&self) -> bool {
        self.arguments.series_limit.is_some()
    }

    fn preview(&self, page: &SampleBatch, own: &[u64]) -> SampleBatch {
        let (groups, mut sent) = (page.groups().unwrap_or_default(), SampleBatch::default());
        for (group, plan) in self.plan(groups.iter(), (own, Nobody), Knowledge::Page(types(page))) {
            let raw = group
                .samples()
                .filter(|(place, _)| plan.roles[*place as usize] != Role::Summed);
            let sums = plan.sums.iter().map(|sum| sum.labels.as_ref());
            for labels in raw.map(|(_, sample)| sample.labels).chain(sums) {
                sent.push_labels(labels);
                sent.push_value(0, 0.0);
            }
        }
        sent
    }
}

impl Rules {
    fn start_run(&self, start: Start<'_>, now_ms: i64) -> Run {
        let last_state = self.last_state(&start, now_ms);
        let has_state = last_state.is_some();
        let mut state = last_state.unwrap_or_default();
        let groups = start.series.groups().unwrap_or_default();
        let plans = self.plan(
            groups.iter(),
            (&start.own, Nobody),
            Knowledge::State(&state),
        );
        let plans = Vec::from_iter(plans.into_iter().map(|(_, plan)| plan));
        if !has_state {
            // The last run had no rules, so it has sent all series.
            let series = plans
                .iter()
                .flat_map(|plan| plan.fingerprints.iter().zip(&plan.roles));
            let sent = SeriesState {
                is_sent: true,
                ..SeriesState::default()
            };
            let raw = series.filter(|(_, role)| matches!(role, Role::Raw | Role::Summed));
            state
                .series
                .extend(raw.map(|(fingerprint, _)| (*fingerprint, sent.clone())));
        }
        let (group, group_id) = self.group_of(&start);
        let has_moved = !matches!(start.arrival, Arrival::New | Arrival::Restarted);
        let interval_ms = self.arguments.interval_ms(start.interval);
        let mut locked = self.engine.lock();
        if start.arrival == Arrival::Orphaned {
            end_gauges_of(&state.part, &plans, &mut locked);
        }
        if has_state && start.arrival != Arrival::Restarted {
            note_move(group_id, interval_ms, now_ms, &mut locked.shared);
        }
        locked.last_run += 1;
        locked.count_memory();
        let number = locked.last_run;
        let beginning = Beginning {
            run: number,
            group: group_id,
            interval_ms,
            first_values: FirstValues::new(state.uncounted_since_ms()),
            time_ms: now_ms,
        };
        let mut target = Target::new(beginning, state, &mut locked.shared);
        // Without the page, the values belong to no sum before the first scrape.
        target.is_waiting |= plans.is_empty();
        for plan in plans {
            let after_run = if target.is_waiting { number } else { 0 };
            target.inherit(
                plan,
                Birth {
                    time_ms: now_ms,
                    after_run,
                },
                &mut locked.shared,
            );
        }
        let is_awaited = has_moved && target.is_waiting;
        if has_moved {
            target.note_move(&mut locked.shared.sums);
        }
        locked.target_bytes += target.bytes();
        if let Some(replaced) = locked.targets.insert(start.key, target) {
            locked.end(replaced);
        }
        if locked.intervals_ms.insert(interval_ms) || has_moved {
            self.engine.moved.notify_one();
        }
        Run {
            rules: self.clone(),
            key: start.key,
            number,
            group,
            own: start.own,
            audience: start.audience,
            known: Vec::new(),
            paths: locked.paths.clone(),
            is_awaited,
            faults: Vec::new(),
        }
    }

    /// Returns the state from the last run, or else from the file. It has values only if nobody has added anything since.
    fn last_state(&self, start: &Start<'_>, now_ms: i64) -> Option<State> {
        let saved = self.engine.take_saved(start.key);
        let (bytes, is_last) = match (&start.state, &saved) {
            (Some(handed), _) => (
                handed,
                matches!(start.arrival, Arrival::Handed | Arrival::Restarted),
            ),
            (None, Some(saved)) if start.series.is_empty() => {
                (saved, start.arrival == Arrival::New)
            }
            _ => return None,
        };
        // Of a state that cannot be read, no series is known to be sent.
        let mut state = State::decode(bytes).unwrap_or_default();
        if !is_last || now_ms - state.time_ms > MEMORY_MS {
            state.forget_values();
        }
        Some(state)
    }

    /// Returns the labels and the number of a target's group. Without labels of `group_by`, the target is its own group.
    fn group_of(&self, start: &Start<'_>) -> (Labels, u64) {
        let labels = Labels::new(self.arguments.grouping.labels_of(start.labels));
        if labels.iter().next().is_some() {
            let id = labels.as_ref().fingerprint();
            return (labels, id);
        }
        let names = start
            .labels
            .iter()
            .filter(|(name, _)| ["instance", "job"].contains(name));
        (Labels::new(names), start.key)
    }

    /// Returns the groups whose labels fit, each with its plan.
    fn plan<'a>(
        &self,
        groups: impl Iterator<Item = &'a KnownSamples>,
        (own, audience): (&[u64], MetadataAudience),
        knowledge: Knowledge<'_>,
    ) -> Vec<(&'a KnownSamples, Plan)> {
        let (paths, sum_bytes_max) = {
            let mut locked = self.engine.lock();
            locked.count_memory();
            (locked.paths.clone(), locked.shared.sum_bytes_max)
        };
        let planner = Planner {
            arguments: &self.arguments,
            part: &self.engine.part,
            own,
            knowledge,
            audience,
            paths: &paths,
            used_rules: &self.used,
            sum_bytes_max,
            has_sum: &|labels| self.engine.lock().shared.sums.contains(labels),
        };
        groups
            .filter_map(|group| Some((group, planner.plan(group)?)))
            .collect()
    }
}

impl TargetReducer for Run {
    fn check_room(&self, series: usize) -> anyhow::Result<()> {
        let free = self.rules.engine.lock().free_bytes();
        anyhow::ensure!(
            series * SERIES_BYTES <= free,
            "there is no memory to follow {series} further series for sums and series_limit; drop some with metric_relabel_config, or raise the memory limit (--memory.budget)"
        );
        Ok(())
    }

    fn reduce(&mut self, batch: &SampleBatch, result: ScrapeResult<'_>) -> SampleBatch {
        let mut groups = batch.groups().unwrap_or_default();
        let plans = self.plan_new_groups(batch, &groups);
        if groups
            .iter()
            .any(|group| !self.known.contains(&group.series))
        {
            // Their labels do not fit, so no receiver could use these samples either.
            groups
                .to_mut()
                .retain(|group| self.known.contains(&group.series));
        }
        let (reduced, has_dropped) = self.apply(&groups, plans, result).unwrap_or_default();
        if result.kind != BatchKind::Failure {
            let excess = has_dropped.then(|| self.report_excess(&groups, result.time_ms));
            let raise = |(remark, metric): &(_, String)| {
                let engine = &self.rules.engine;
                engine
                    .faults
                    .raise(fault_of(*remark, engine.sharing), metric)
            };
            self.faults = reduced.remarks.iter().map(raise).chain(excess).collect();
        }
        if reduced.dropped > 0 {
            discard(&OVER_LIMIT, reduced.dropped as u64, "");
        }

        if std::mem::take(&mut self.is_awaited) {
            self.with_target(|target, shared| target.note_move(&mut shared.sums));
            self.rules.engine.moved.notify_one();
        }
        let metadata = batch.shared_metadata().filter(|_| self.audience != Nobody);
        SampleBatch::of_groups(batch.lane(), reduced.groups, metadata.cloned())
    }

    fn forget_values(&mut self) {
        self.with_target(|target, _| target.forget_values());
    }

    fn state(&self, detail: StateDetail) -> Vec<u8> {
        let engine = &self.rules.engine;
        let state =
            self.with_target(|target, shared| engine.state(target, shared, detail, now_ms()));
        state.unwrap_or_else(|| State::default().encode())
    }

    fn revision(&self) -> u64 {
        self.with_target(|target, _| target.revision).unwrap_or(0)
    }
}

impl Run {
    /// Calls `work` and counts the memory, unless a later run has replaced this one.
    fn with_target<T>(&self, work: impl FnOnce(&mut Target, &mut Shared) -> T) -> Option<T> {
        let mut locked = self.rules.engine.lock();
        let Locked {
            targets,
            shared,
            target_bytes,
            ..
        } = &mut *locked;
        let target = targets
            .get_mut(&self.key)
            .filter(|target| target.run == self.number)?;
        *target_bytes -= target.bytes();
        let result = work(target, shared);
        *target_bytes += target.bytes();
        Some(result)
    }

    /// Returns the plans of the new groups, the oldest first, and notes which groups have one.
    fn plan_new_groups(
        &mut self,
        batch: &SampleBatch,
        groups: &[KnownSamples],
    ) -> Vec<(SeriesId, Plan)> {
        let paths = self.rules.engine.lock().paths.clone();
        if !Arc::ptr_eq(&paths, &self.paths) && self.rules.has_sums() {
            self.known.clear();
        }
        self.paths = paths;
        self.known
            .retain(|id| groups.iter().any(|group| group.series == *id));
        if self.known.len() == groups.len() {
            return Vec::new();
        }
        let new = groups
            .iter()
            .rev()
            .filter(|group| !self.known.contains(&group.series));
        let plans = self.rules.plan(
            new,
            (&self.own, self.audience),
            Knowledge::Page(types(batch)),
        );
        let plans = Vec::from_iter(plans.into_iter().map(|(group, plan)| (group.series, plan)));
        self.known.extend(plans.iter().map(|(id, _)| *id));
        plans
    }

    /// Returns the result, and true if the budget has no room for some series.
    fn apply(
        &self,
        groups: &[KnownSamples],
        plans: Vec<(SeriesId, Plan)>,
        result: ScrapeResult<'_>,
    ) -> Option<(Reduced, bool)> {
        let (birth, is_full) = {
            let mut locked = self.rules.engine.lock();
            locked.count_memory();
            let birth = Birth {
                time_ms: result.time_ms,
                after_run: locked.last_run,
            };
            (birth, locked.free_bytes() == 0)
        };
        self.with_target(|target, shared| {
            let reduced = target.reduce(groups, plans, (result, birth), shared);
            if is_full {
                target.forget_ended();
            }
            (reduced, target.has_dropped)
        })
    }

    fn report_excess(&self, groups: &[KnownSamples], now_ms: i64) -> Arc<Condition> {
        let known =
            self.with_target(|target, shared| shared.budgets.of(target.group).cause.clone());
        let cause = match known.flatten() {
            Some((cause, found_ms)) if now_ms - found_ms < CAUSE_AGE_MS_MAX => cause,
            _ => {
                let cause = self.find_cause(groups);
                let found = Some((cause.clone(), now_ms));
                self.with_target(|target, shared| shared.budgets.of(target.group).cause = found);
                cause
            }
        };
        let detail = format!("{}: {cause}", self.group.as_ref());
        self.rules.engine.faults.raise(&LIMIT_REACHED, detail)
    }

    fn find_cause(&self, groups: &[KnownSamples]) -> String {
        let mut growth = Growth::default();
        for group in groups {
            let places = self
                .with_target(|target, shared| target.dropped_places(group.series, &shared.sums));
            let mut places = places.unwrap_or_default().into_iter();
            group.for_each_part(&mut |part| {
                for (series, is_dropped) in part.iter().zip(&mut places) {
                    match is_dropped {
                        Some(true) => growth.add_dropped(series.labels),
                        Some(false) => growth.add_sent(series.labels),
                        None => {}
                    }
                }
            });
        }
        growth.describe(
            self.with_target(|target, _| target.ended_with_room())
                .unwrap_or(0),
        )
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        let mut locked = self.rules.engine.lock();
        let is_current = locked
            .targets
            .get(&self.key)
            .is_some_and(|target| target.run == self.number);
        if !is_current || locked.is_stopping {
            return;
        }
        let Some(target) = locked.targets.remove(&self.key) else {
            return;
        };
        // The series of a removed target have ended before.
        if target.has_series() {
            if self.rules.has_budget() {
                self.rules
                    .engine
                    .note_departure(self.key, &target, now_ms(), &mut locked);
            }
            note_move(
                target.group,
                target.interval_ms,
                now_ms(),
                &mut locked.shared,
            );
            target.note_move(&mut locked.shared.sums);
            self.rules.engine.moved.notify_one();
        }
        locked.end(target);
    }
}

/// Notes that a target of a group has come or gone with its series.
fn note_move(group: u64, interval_ms: i64, now_ms: i64, shared: &mut Shared) {
    // The sums of a target that comes without its page are known after its first scrape.
    shared.budgets.of(group).settles_ms = now_ms + MOVE_MS_MAX.max(interval_ms);
}

fn types(batch: &SampleBatch) -> Types<'_> {
    Types::new(batch.shared_metadata().map_or(&[], |all| all))
}

/// Lets the next write end the gauges of a member that is gone. Queries would add them to this member's for five minutes.
fn end_gauges_of(part: &str, plans: &[Plan], locked: &mut Locked) {
    let sums = plans.iter().flat_map(|plan| &plan.sums);
    for sum in sums.filter(|sum| sum.kind.addition != Addition::Increases) {
        let theirs = Labels::new(sum.labels.iter().chain([(PART_LABEL, part)]));
        locked
            .orphans
            .entry(part.to_owned())
            .or_default()
            .insert(theirs);
    }
}
