//! The known monitors, the objects that they select, and the targets that result from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::Instant;

use super::arguments::Arguments;
use super::job::{Job, Made, jobs};
use super::matching::Matching;
use super::monitor::{Monitor, Monitors};
use super::places::Places;
use super::secrets::Secrets;
use alloy_component::{Fanout, long_work};
use alloy_formats::telemetry::SampleBatch;
use alloy_kube_client::{Api, Selection, Store};
use alloy_scraping::scraper::Scraper;

/// The current state of a component.
pub(super) struct State<M: Monitors> {
    pub(super) arguments: Arc<Arguments<M>>,
    pub(super) api: Arc<Api>,
    pub(super) secrets: Secrets,
    pub(super) since: Instant,
    /// True if there was a plan before.
    pub(super) has_begun: bool,
    /// The problems that were last reported.
    pub(super) shown: BTreeSet<String>,
    /// The jobs without targets as they were last reported, the newest first.
    pub(super) shown_empty: Vec<String>,
    pub(super) receivers: Fanout<SampleBatch>,
    /// The stores of monitors by namespace. An empty name means all namespaces.
    stores: BTreeMap<String, Arc<Store<Monitor<M>>>>,
    /// The jobs of each monitor.
    made: BTreeMap<Box<str>, Jobs<M>>,
    /// A number that changes with the stores of monitors, as it was when `made` was updated.
    generations: Option<u64>,
    /// The namespaces in `stores` whose monitors were unknown at that time.
    unlisted: BTreeSet<String>,
    places: Places,
    /// True if `places` may lack some origins of targets.
    has_unwatched_jobs: bool,
    matching: Matching,
    /// True if `matching` may have other jobs than `made`.
    has_unmatched_jobs: bool,
}

struct Jobs<M> {
    monitor: Arc<Monitor<M>>,
    uses_secrets: bool,
    made: Made,
}

impl<M: Monitors> State<M> {
    /// Creates a new state. The targets of the previous state stay until new ones are found.
    ///
    /// IMPORTANT: After an error `before` stays, because nothing else could remove its targets from the scraper.
    pub(super) fn new(
        arguments: Arc<Arguments<M>>,
        before: &mut Option<Self>,
    ) -> anyhow::Result<Self> {
        let api = Api::shared(&arguments.access)?;
        // An empty name means all namespaces, as in Alloy.
        let is_all = arguments.namespaces.iter().all(String::is_empty);
        let namespaces = if is_all {
            vec![String::new()]
        } else {
            arguments.namespaces.clone()
        };
        let store = |namespace: String| {
            let (labels, fields) = (arguments.selector.clone(), String::new());
            (
                namespace.clone(),
                api.store(Selection {
                    namespace,
                    labels,
                    fields,
                }),
            )
        };
        let state = State {
            stores: namespaces.into_iter().map(store).collect(),
            api: api.clone(),
            receivers: Fanout::new(arguments.forward_to.clone()),
            arguments,
            secrets: Secrets::default(),
            since: Instant::now(),
            has_begun: false,
            shown: BTreeSet::new(),
            shown_empty: Vec::new(),
            made: BTreeMap::new(),
            generations: None,
            unlisted: BTreeSet::new(),
            has_unwatched_jobs: true,
            has_unmatched_jobs: true,
            places: Places::default(),
            matching: Matching::default(),
        };
        let Some(before) = before.take() else {
            return Ok(state);
        };
        let State {
            has_begun,
            shown,
            shown_empty,
            places,
            matching,
            ..
        } = before;
        let is_same = before.arguments.access == state.arguments.access;
        let places = if is_same { places } else { Places::default() };
        Ok(State {
            has_begun,
            shown,
            shown_empty,
            places,
            matching,
            ..state
        })
    }

    /// Creates the jobs of new and changed monitors. If Secrets may have changed, the jobs of the
    /// monitors that refer to some are created again.
    pub(super) async fn make(&mut self) {
        let is_due = self
            .secrets
            .until()
            .is_some_and(|until| until <= Instant::now());
        let state = |store: &Arc<Store<_>>| store.generation() + u64::from(store.is_complete());
        let generations = Some(self.stores.values().map(state).sum());
        if is_due || self.generations != generations {
            self.generations = generations;
            long_work(|| self.make_now(is_due));
        }
        // A monitor may refer to several Secrets, but reading it stops at the first one that is
        // unknown. Therefore this is repeated until nothing changes.
        while self.secrets.refresh(&self.api).await {
            long_work(|| self.make_now(true));
        }
    }

    fn make_now(&mut self, anew: bool) {
        self.has_unwatched_jobs = true;
        if anew {
            self.secrets.begin_anew();
        }
        // NOTE: This comes first, because a list may arrive at any moment.
        let unlisted = self.stores.iter().filter(|(_, store)| !store.is_complete());
        self.unlisted = unlisted.map(|(namespace, _)| namespace.clone()).collect();
        let mut before = std::mem::take(&mut self.made);
        for (key, monitor) in self.stores.values().flat_map(|store| store.all()) {
            let known = before.remove(&key).filter(|jobs| {
                !(anew && jobs.uses_secrets) && Arc::ptr_eq(&jobs.monitor, &monitor)
            });
            let jobs = known.unwrap_or_else(|| {
                let lookups = self.secrets.lookups();
                let made = jobs(&monitor, &self.arguments, &self.secrets);
                if !made.unknown.is_empty() && !anew {
                    let fields = made.unknown.join(", ");
                    tracing::warn!(
                        monitor = &*key,
                        fields,
                        "fields of a monitor are not known here and change nothing"
                    );
                }
                Jobs {
                    monitor,
                    uses_secrets: self.secrets.lookups() != lookups,
                    made,
                }
            });
            self.made.insert(key, jobs);
        }
    }

    /// Watches the origins of the jobs' targets, and no others.
    pub(super) fn watch(&mut self, id: &str) {
        if !self.has_unwatched_jobs {
            return;
        }
        let jobs = self.made.values().flat_map(|jobs| &jobs.made.jobs);
        let jobs: Vec<&Job> = jobs.map(|job| &**job).collect();
        let reads_all = self.stores.contains_key("");
        let access = &self.arguments.access;
        self.has_unwatched_jobs = !self.places.watch(&jobs, access, &self.api, reads_all, id);
        self.has_unmatched_jobs = true;
    }

    /// Returns true if all monitors are known or refused.
    pub(super) fn has_answer_on_monitors(&self) -> bool {
        self.stores.values().all(|store| store.has_answered())
    }

    /// Returns true if all objects that the jobs select from are known or refused.
    pub(super) fn has_answer_on_targets(&self) -> bool {
        self.places.have_answered()
    }

    /// Passes the changes of jobs and targets to the scraper. Returns true if there were any.
    pub(super) fn find(&mut self, scraper: &Scraper) -> bool {
        self.has_unmatched_jobs |= self.places.update();
        self.matching.follow(&self.places);
        if std::mem::take(&mut self.has_unmatched_jobs) {
            let jobs = self.made.values().flat_map(|jobs| {
                let namespace = &*jobs.monitor.metadata.namespace;
                jobs.made.jobs.iter().map(move |job| (namespace, job))
            });
            let is_unknown =
                |namespace: &str| self.unlisted.contains("") || self.unlisted.contains(namespace);
            self.matching.set_jobs(jobs, &self.places, is_unknown);
        }
        let Arguments {
            rules,
            clustering,
            sums,
            ..
        } = &*self.arguments;
        let preparation = |job: &Job| {
            job.preparation(rules, &clustering.excluded_labels, scraper.zone_labels())
                .with_grouping(sums.grouping())
                .with_digest(sums.has_rules().then_some(job.digest))
        };
        let Some(changes) = self
            .matching
            .take_changes(preparation, rules, &self.receivers)
        else {
            return false;
        };
        let fallback = clustering.falls_back.then(|| self.arguments.interval());
        scraper.update(
            changes,
            self.receivers.clone(),
            fallback,
            self.matching.interval_max(),
        );
        true
    }

    /// Returns the problems of monitors and of the targets that they select.
    pub(super) fn problems(&self) -> Vec<String> {
        let made = self.made.iter();
        let made = made.flat_map(|(key, jobs)| {
            jobs.made
                .problems
                .iter()
                .map(move |problem| format!("{key}: {problem}"))
        });
        made.chain(self.matching.problems()).collect()
    }

    /// Returns the name of each job without targets, with the reason.
    pub(super) fn empty_jobs(&self) -> impl Iterator<Item = (&Arc<str>, &str)> {
        self.matching.empty_jobs()
    }

    /// Returns the number of targets before the rules.
    pub(super) fn discovered(&self) -> usize {
        self.matching.discovered()
    }

    pub(super) fn monitors(&self) -> usize {
        self.made.len()
    }

    /// Returns true if no change of a monitor can be seen, or no change of a target.
    pub(super) fn fails_altogether(&self) -> bool {
        let is_blind = self.stores.values().all(|store| store.trouble().is_some());
        is_blind && !self.stores.is_empty() || self.places.fail_altogether()
    }

    /// Returns the reasons why monitors or targets may be out of date.
    pub(super) fn troubles(&self) -> Vec<String> {
        let stores = self
            .stores
            .values()
            .filter_map(|store| Some(format!("{}: {}", M::PLURAL, store.trouble()?)));
        let mut troubles: Vec<String> = stores.chain(self.places.troubles()).collect();
        troubles.sort_unstable();
        troubles.dedup();
        troubles
    }
}
