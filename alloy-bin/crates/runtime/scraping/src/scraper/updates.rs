//! Applies changes of targets and arguments to a [`Scraper`], and tells the cluster about its keys.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::Scraper;
use super::listed::Listed;
use super::table::{Effect, Table, TargetChanges};
use crate::reducer::Reducer;
use alloy_component::{Fanout, SharedTarget};
use alloy_formats::telemetry::SampleBatch;

/// The present targets and arguments of a component.
pub(super) struct Current {
    pub(super) table: Table,
    /// The receivers of the staleness markers of removed targets.
    pub(super) receivers: Fanout<SampleBatch>,
    /// The interval at which this member tries to scrape targets that other members scrape for it. `None`: `fallback` is off.
    pub(super) fallback: Option<Duration>,
    /// The keys that have changed since the running targets were last compared with the table, each with true if it was
    /// listed at that time.
    pub(super) touched: HashMap<u64, bool>,
    /// The last slots that a removed component has taken of these targets, until they start here.
    pub(super) inherited_slots: HashMap<u64, i64>,
    /// Their last pages, if that component had a reducer, and those of targets that have come back while their markers waited.
    pub(super) inherited_pages: HashMap<u64, Bytes>,
    pub(super) reducer: Option<Arc<dyn Reducer>>,
}

impl Default for Current {
    fn default() -> Self {
        Current {
            table: Table::default(),
            receivers: Fanout::new(Vec::new()),
            fallback: None,
            touched: HashMap::new(),
            inherited_slots: HashMap::new(),
            inherited_pages: HashMap::new(),
            reducer: None,
        }
    }
}

impl Current {
    pub(super) fn listed(&self, key: u64) -> Option<Listed> {
        Some(self.table.entry(key)?.listed.clone())
    }

    pub(super) fn has_sums(&self) -> bool {
        self.reducer.as_ref().is_some_and(|one| one.has_sums())
    }
}

pub(super) fn lock(current: &Mutex<Current>) -> MutexGuard<'_, Current> {
    current.lock().expect("no code panics while holding it")
}

pub(super) fn is_same(one: &Option<Arc<dyn Reducer>>, other: &Option<Arc<dyn Reducer>>) -> bool {
    let address = |reducer: &Arc<dyn Reducer>| Arc::as_ptr(reducer).addr();
    one.as_ref().map(address) == other.as_ref().map(address)
}

impl Scraper {
    /// Changes some targets, and leaves the others alone. `receivers` get the staleness markers of removed targets, `fallback`
    /// is the interval of the tries of targets that others scrape for this member, and `interval_max` is the longest interval
    /// of all targets.
    pub fn update(
        &self,
        mut changes: TargetChanges,
        receivers: Fanout<SampleBatch>,
        fallback: Option<Duration>,
        interval_max: Duration,
    ) {
        let begin = Instant::now();
        self.account.counts().set_interval(interval_max);
        // The table is changed first: a target that has to stop uses it to decide whether it is
        // removed or only moves to another member.
        let mut current = self.current();
        if current.fallback.is_some() != fallback.is_some() {
            changes.reconfigured.extend(current.table.keys());
        }
        current.receivers = receivers;
        current.fallback = fallback;
        let setting = changes.setting;
        let Effect {
            keys,
            affinities,
            removed,
            touched,
            ended,
        } = current.table.apply(changes);
        let mut added = Vec::new();
        for (key, was_listed) in &touched {
            current.touched.entry(*key).or_insert(*was_listed);
            if !current.table.contains(*key) {
                self.last_slots().remove(key);
                current.inherited_pages.remove(key);
            } else if !was_listed {
                added.push(*key);
            }
        }
        if let Some(removals) = &self.removals {
            for (key, series, ended_ms) in removals.handle_added(&added, &mut current) {
                self.note_replaced(key, &series, ended_ms);
            }
        }
        self.unlisted().forget_old(crate::now_ms());
        drop(current);
        self.additions().note(added.into_iter(), crate::now_ms());
        if let Some(copies) = &self.copies {
            copies.note_changed(touched.into_keys());
            copies.note_removed(&ended);
        }
        if let Some(setting) = setting {
            self.shard.set_grouping(setting, &affinities);
        } else if !affinities.is_empty() {
            self.shard.set_affinities(&affinities);
        }
        self.shard.update_keys(keys);
        if !removed.is_empty() {
            self.shard.set_affinities(&removed);
        }
        self.replanned.notify_one();
        self.metrics.sync(begin.elapsed());
    }

    /// Sets the rules for sums and budgets. If they have changed, all targets start again with their state.
    pub fn set_reducer(&self, reducer: Option<Arc<dyn Reducer>>) {
        let mut current = self.current();
        if is_same(&current.reducer, &reducer) {
            return;
        }
        self.shard
            .keep_affinities(reducer.as_ref().is_some_and(|reducer| reducer.has_budget()));
        current.reducer = reducer;
        let Current { table, touched, .. } = &mut *current;
        for key in table.keys() {
            touched.entry(key).or_insert_with(|| table.contains(key));
        }
        self.replanned.notify_one();
    }

    /// Lets the runs of these targets be compared with the table again.
    pub(super) fn touch(&self, keys: Vec<u64>) {
        let Current { table, touched, .. } = &mut *self.current();
        for key in keys.into_iter().filter(|key| table.contains(*key)) {
            touched.entry(key).or_insert(true);
            self.replanned.notify_one();
        }
    }

    /// Returns the number of pages that several jobs scrape with the same labels, and a description of one.
    pub fn repeated_pages(&self) -> Option<(usize, String)> {
        let candidates = self.current().table.with_shared_lanes();
        let mut jobs = BTreeMap::<_, Vec<&str>>::new();
        for listed in &candidates {
            let spec = listed.spec();
            let page = (spec.name.clone(), spec.labels.lane());
            jobs.entry(page).or_default().push(listed.job_name());
        }
        jobs.retain(|_, jobs| jobs.len() > 1);
        let ((url, _), names) = jobs.first_key_value()?;
        Some((jobs.len(), format!("{url} by {}", names.join(" and "))))
    }

    /// Returns a target as its job has got it.
    pub fn discovered(&self, key: u64) -> Option<SharedTarget> {
        Some(self.current().listed(key)?.target)
    }
}
