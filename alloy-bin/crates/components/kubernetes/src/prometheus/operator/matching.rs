//! [`Matching`]: the targets of each job. A changed object is shown only to the jobs of its namespace, and only a job that
//! selects it or has selected it has any further work.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::finding::{Finding, Selection};
use super::job::Job;
use super::no_targets;
use super::places::{Origin, Places, Watch};
use alloy_component::{Fanout, SharedTarget};
use alloy_formats::telemetry::SampleBatch;
use alloy_kube_client::namespace_of;
use alloy_relabel::Rules;
use alloy_scraping::{JobTargets, Preparation, TargetChanges};

/// The jobs whose targets are known.
#[derive(Default)]
pub(super) struct Matching {
    jobs: Vec<MatchedJob>,
    routes: Routes,
    /// The targets of removed jobs, until the scraper is told.
    removed: Vec<JobTargets>,
}

struct MatchedJob {
    job: Arc<Job>,
    /// The namespace of the monitor.
    namespace: Box<str>,
    /// The IDs of the watches that the job selects from.
    watches: BTreeSet<u64>,
    /// The selected groups by key. The targets of a list are one group with an empty key.
    groups: BTreeMap<Arc<str>, Arc<[SharedTarget]>>,
    /// True if the job or its groups have changed since `targets` was updated.
    has_changed: bool,
    targets: JobTargets,
    /// The reason why `targets` is empty, if it is.
    why_empty: Option<String>,
}

/// The indexes of jobs, by the ID of a watch and a namespace that they select from. `None` means all namespaces.
#[derive(Default)]
struct Routes(HashMap<(u64, Option<String>), Vec<usize>>);

impl Matching {
    /// Replaces the jobs, which come with the namespaces of their monitors. A job keeps its targets while the new ones are
    /// unknown. A missing job stays if `is_unknown` says that the monitors of its namespace are unknown.
    pub(super) fn set_jobs<'a>(
        &mut self,
        jobs: impl Iterator<Item = (&'a str, &'a Arc<Job>)>,
        places: &Places,
        is_unknown: impl Fn(&str) -> bool,
    ) {
        let named = |matched: MatchedJob| (matched.job.name.clone(), matched);
        let mut before: BTreeMap<_, _> = self.jobs.drain(..).map(named).collect();
        let mut unfilled = Routes::default();
        for (namespace, job) in jobs {
            let old = before.remove(&job.name);
            let Some(origin) = places.origin(&job.finding) else {
                self.jobs.extend(old);
                continue;
            };
            let mut matched = old.unwrap_or_else(|| MatchedJob::new(namespace, job));
            if matched.set_job(job, origin) {
                unfilled.add(self.jobs.len(), &matched);
            }
            self.jobs.push(matched);
        }
        for matched in before.into_values() {
            if is_unknown(&matched.namespace) {
                self.jobs.push(matched);
            } else {
                self.removed.push(matched.targets);
            }
        }
        self.routes = Routes::default();
        for (index, matched) in self.jobs.iter().enumerate() {
            self.routes.add(index, matched);
        }
        for watch in places.watches().filter(|_| !unfilled.0.is_empty()) {
            unfilled.offer(watch, watch.groups.keys(), &mut self.jobs);
        }
    }

    /// Passes on the groups that the last update of the places has changed.
    pub(super) fn follow(&mut self, places: &Places) {
        for watch in places.watches() {
            self.routes
                .offer(watch, watch.changed.iter(), &mut self.jobs);
        }
    }

    /// Returns the changes for the scraper, or `None` if no job has changed. `rules` are those of the component.
    pub(super) fn take_changes(
        &mut self,
        preparation: impl Fn(&Job) -> Preparation,
        rules: &Rules,
        receivers: &Fanout<SampleBatch>,
    ) -> Option<TargetChanges> {
        let mut changes: Option<TargetChanges> = None;
        for targets in self.removed.drain(..) {
            targets.remove(changes.get_or_insert_default());
        }
        for matched in self.jobs.iter_mut().filter(|matched| matched.has_changed) {
            matched.has_changed = false;
            let found = matched.groups.values().flat_map(|group| &**group);
            matched.targets.update(
                preparation(&matched.job),
                &matched.job.options,
                receivers,
                found.clone().map(SharedTarget::object),
                changes.get_or_insert_default(),
            );
            let reason = || no_targets::reason(&matched.job, rules, matched.groups.len(), found);
            matched.why_empty = matched.targets.is_empty().then(reason);
        }
        changes
    }

    pub(super) fn discovered(&self) -> usize {
        self.jobs
            .iter()
            .map(|matched| matched.targets.discovered())
            .sum()
    }

    /// Returns the longest interval of a target.
    pub(super) fn interval_max(&self) -> Duration {
        let intervals = self
            .jobs
            .iter()
            .map(|matched| matched.targets.interval_max());
        intervals.max().unwrap_or_default()
    }

    /// Returns the name of each job without targets, with the reason.
    pub(super) fn empty_jobs(&self) -> impl Iterator<Item = (&Arc<str>, &str)> {
        let jobs = self.jobs.iter();
        jobs.filter_map(|matched| Some((&matched.job.name, matched.why_empty.as_deref()?)))
    }

    /// Returns a message for each job with targets that cannot be scraped.
    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        self.jobs.iter().filter_map(|matched| {
            let (count, first) = matched.targets.problem()?;
            let name = &matched.job.name;
            Some(format!(
                "{name}: {count} targets cannot be scraped; the first: {first}"
            ))
        })
    }
}

impl MatchedJob {
    fn new(namespace: &str, job: &Arc<Job>) -> Self {
        MatchedJob {
            job: job.clone(),
            namespace: namespace.into(),
            watches: BTreeSet::new(),
            groups: BTreeMap::new(),
            has_changed: true,
            targets: JobTargets::default(),
            why_empty: None,
        }
    }

    /// Takes the present version of the job. Returns true if it has to be shown all groups of its watches.
    fn set_job(&mut self, job: &Arc<Job>, origin: Origin) -> bool {
        let before = std::mem::replace(&mut self.job, job.clone());
        self.has_changed |= !Arc::ptr_eq(&before, job);
        let has_same_finding = !self.has_changed || before.finding == job.finding;
        let (watches, list) = match (origin, &job.finding) {
            (Origin::Watches(ids), _) if has_same_finding && ids == self.watches => return false,
            (Origin::Watches(ids), _) => (ids, None),
            (Origin::Polled(targets), _) => (BTreeSet::new(), Some(targets.into())),
            (Origin::Monitor, Finding::Listed(targets)) if self.has_changed => {
                let targets = targets.iter().cloned().map(SharedTarget::from);
                (BTreeSet::new(), Some(targets.collect()))
            }
            (Origin::Monitor, _) => return false,
        };
        self.watches = watches;
        self.groups = list
            .map(|list| (Arc::default(), list))
            .into_iter()
            .collect();
        self.has_changed = true;
        !self.watches.is_empty()
    }

    fn selection(&self) -> Option<&Selection> {
        match &self.job.finding {
            Finding::Selected(selection) => Some(selection),
            _ => None,
        }
    }

    fn set_group(&mut self, key: &Arc<str>, targets: Option<&Arc<[SharedTarget]>>) {
        self.has_changed |= match targets {
            Some(targets) => {
                let old = self.groups.insert(key.clone(), targets.clone());
                old.is_none_or(|old| !Arc::ptr_eq(&old, targets))
            }
            None => self.groups.remove(key).is_some(),
        };
    }
}

impl Routes {
    fn add(&mut self, index: usize, matched: &MatchedJob) {
        let names = matched
            .selection()
            .and_then(|selection| selection.namespaces.as_ref());
        let namespaces: Vec<Option<&String>> = match names {
            Some(names) => names.iter().map(Some).collect(),
            None => vec![None],
        };
        for id in &matched.watches {
            for namespace in &namespaces {
                self.0
                    .entry((*id, namespace.cloned()))
                    .or_default()
                    .push(index);
            }
        }
    }

    /// Lets each job of a group's namespace take or drop the group.
    fn offer<'a>(
        &self,
        watch: &Watch,
        keys: impl Iterator<Item = &'a Arc<str>>,
        jobs: &mut [MatchedJob],
    ) {
        let everywhere = self.0.get(&(watch.id, None));
        for key in keys {
            let here = self.0.get(&(watch.id, Some(namespace_of(key).to_owned())));
            if everywhere.is_none() && here.is_none() {
                continue;
            }
            let labels = watch.groups.selector_labels(key);
            let targets = watch.groups.targets_of(key);
            for index in everywhere.into_iter().chain(here).flatten() {
                let matched = &mut jobs[*index];
                let is_selected = labels.as_ref().is_some_and(|labels| {
                    matched
                        .selection()
                        .is_none_or(|selection| selection.selector.selects(labels))
                });
                matched.set_group(key, targets.filter(|_| is_selected));
            }
        }
    }
}
