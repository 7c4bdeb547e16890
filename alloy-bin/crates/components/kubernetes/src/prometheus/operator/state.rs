//! The known monitors, the objects that they select, and the plan that results from them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tokio::time::Instant;

use super::arguments::Arguments;
use super::job::{Job, Made, jobs};
use super::monitor::{Monitor, Monitors};
use super::places::Places;
use super::secrets::Secrets;
use alloy_component::Fanout;
use alloy_formats::telemetry::SampleBatch;
use alloy_kube_client::{Api, Selection, Store};
use alloy_ownership::ZoneLabels;
use alloy_scraping::Spec;
use alloy_scraping::scraper::{Pace, Plan, Way};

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
    receivers: Fanout<SampleBatch>,
    /// The stores of monitors by namespace. An empty name means all namespaces.
    stores: BTreeMap<String, Arc<Store<Monitor<M>>>>,
    /// The jobs of each monitor.
    made: BTreeMap<Box<str>, Jobs<M>>,
    /// The last number that was assigned to the jobs of a monitor.
    number: u64,
    places: Places,
    /// The results of the jobs, by name.
    found: HashMap<String, JobResult>,
}

struct Jobs<M> {
    monitor: Arc<Monitor<M>>,
    number: u64,
    made: Made,
}

/// The last result of a job.
struct JobResult {
    /// The namespace of the monitor.
    namespace: Box<str>,
    /// The numbers of the monitor's jobs and of the place from which the targets were selected.
    /// If they are unchanged, so are the targets.
    made_of: (u64, u64),
    targets: HashMap<u64, (Arc<Spec>, Arc<Way>)>,
    zones: Vec<(u64, Arc<str>)>,
    ways: HashMap<Pace, Arc<Way>>,
    problem: Option<String>,
}

impl<M: Monitors> State<M> {
    /// Creates a new state. The targets of the previous state stay until new ones are found.
    pub(super) fn new(arguments: Arc<Arguments<M>>, before: Option<Self>) -> anyhow::Result<Self> {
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
            made: BTreeMap::new(),
            number: 0,
            places: Places::default(),
            found: HashMap::new(),
        };
        let Some(before) = before else {
            return Ok(state);
        };
        let State {
            has_begun,
            shown,
            number,
            places,
            found,
            ..
        } = before;
        let is_same = before.arguments.access == state.arguments.access;
        let places = if is_same { places } else { Places::default() };
        Ok(State {
            has_begun,
            shown,
            number,
            places,
            found,
            ..state
        })
    }

    /// Creates the jobs of new and changed monitors. If Secrets may have changed, the jobs of all
    /// monitors are created again.
    pub(super) async fn make(&mut self) {
        let is_due = self
            .secrets
            .until()
            .is_some_and(|until| until <= Instant::now());
        self.make_now(is_due);
        // A monitor may refer to several Secrets, but reading it stops at the first one that is
        // unknown. Therefore this is repeated until nothing changes.
        while self.secrets.refresh(&self.api).await {
            self.make_now(true);
        }
    }

    fn make_now(&mut self, anew: bool) {
        if anew {
            self.secrets.begin_anew();
        }
        let mut before = std::mem::take(&mut self.made);
        for (key, monitor) in self.stores.values().flat_map(|store| store.all()) {
            let known = before
                .remove(&key)
                .filter(|jobs| !anew && Arc::ptr_eq(&jobs.monitor, &monitor));
            let jobs = known.unwrap_or_else(|| {
                self.number += 1;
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
                    number: self.number,
                    made,
                }
            });
            self.made.insert(key, jobs);
        }
    }

    /// Watches the origins of the jobs' targets, and no others.
    pub(super) fn watch(&mut self, id: &str) {
        let State {
            made,
            places,
            arguments,
            api,
            stores,
            ..
        } = self;
        let jobs: Vec<&Job> = made.values().flat_map(|jobs| &jobs.made.jobs).collect();
        places.watch(&jobs, &arguments.access, api, stores.contains_key(""), id);
    }

    /// Returns true if all monitors are known or refused.
    pub(super) fn has_answer_on_monitors(&self) -> bool {
        self.stores.values().all(|store| store.has_answered())
    }

    /// Returns true if all objects that the jobs select from are known or refused.
    pub(super) fn has_answer_on_targets(&self) -> bool {
        self.places.have_answered()
    }

    /// Updates the targets of jobs if anything has changed. Returns true if it has.
    pub(super) fn find(&mut self, zone_labels: &ZoneLabels) -> bool {
        let mut before = std::mem::take(&mut self.found);
        let mut found = HashMap::with_capacity(before.len());
        let mut has_changed = false;
        for jobs in self.made.values() {
            for job in &jobs.made.jobs {
                let old = before.remove(&job.name);
                let (now, is_other) = self.find_one(job, jobs, old, zone_labels);
                has_changed |= is_other;
                found.extend(now.map(|now| (job.name.clone(), now)));
            }
        }
        // If the monitors of a namespace are currently unknown, the targets of this namespace are
        // kept.
        let stays = |found: &JobResult| {
            let store = self
                .stores
                .get("")
                .or_else(|| self.stores.get(&*found.namespace));
            store.is_some_and(|store| !store.is_complete())
        };
        let (stay, gone): (HashMap<_, _>, HashMap<_, _>) =
            before.into_iter().partition(|(_, found)| stays(found));
        has_changed |= !gone.is_empty();
        found.extend(stay);
        self.found = found;
        has_changed
    }

    /// Returns the result of a job, and true if it differs from the previous one.
    fn find_one(
        &self,
        job: &Job,
        jobs: &Jobs<M>,
        old: Option<JobResult>,
        zone_labels: &ZoneLabels,
    ) -> (Option<JobResult>, bool) {
        let Some((number, targets)) = self.places.find(&job.finding) else {
            return (old, false);
        };
        let made_of = (jobs.number, number);
        if old.as_ref().is_some_and(|old| old.made_of == made_of) {
            return (old, false);
        }
        let Arguments {
            rules, clustering, ..
        } = &*self.arguments;
        let (targets, problems) =
            job.targets(rules, targets(), &clustering.excluded_labels, zone_labels);
        let zones = targets
            .iter()
            .filter_map(|(key, (_, _, zone))| Some((*key, zone.clone()?)))
            .collect();
        let count = targets.len();
        let mut ways = HashMap::new();
        let targets = targets.into_iter().map(|(key, (spec, pace, _))| {
            let way = ways.entry(pace).or_insert_with(|| {
                let before = old.as_ref().and_then(|old| old.ways.get(&pace));
                let settings = job.options.settings_for(count, pace);
                Arc::new(Way::new(
                    settings,
                    self.receivers.clone(),
                    before.map(|way| &**way),
                ))
            });
            (key, (Arc::new(spec), way.clone()))
        });
        let targets = targets.collect();
        let problem = problems.first().map(|first| {
            format!(
                "{}: {} targets cannot be scraped; the first: {first}",
                job.name,
                problems.len()
            )
        });
        let namespace = jobs.monitor.metadata.namespace.clone();
        (
            Some(JobResult {
                namespace,
                made_of,
                targets,
                zones,
                ways,
                problem,
            }),
            true,
        )
    }

    /// Returns the plan with all targets.
    pub(super) fn plan(&self) -> Plan {
        let all = self.found.values().flat_map(|found| &found.targets);
        let targets = all.map(|(key, target)| (*key, target.clone())).collect();
        let falls_back = self.arguments.clustering.falls_back;
        Plan {
            targets,
            receivers: self.receivers.clone(),
            fallback: falls_back.then(|| self.arguments.interval()),
        }
    }

    /// Returns the zones of the targets that have one.
    pub(super) fn zones(&self) -> Vec<(u64, Arc<str>)> {
        self.found
            .values()
            .flat_map(|found| &found.zones)
            .cloned()
            .collect()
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
        made.chain(
            self.found
                .values()
                .filter_map(|found| found.problem.clone()),
        )
        .collect()
    }

    pub(super) fn monitors(&self) -> usize {
        self.made.len()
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
