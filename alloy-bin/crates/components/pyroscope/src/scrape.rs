//! `pyroscope.scrape`: fetches profiles from its share of the targets, and forwards them.
//!
//! | file | what |
//! | --- | --- |
//! | `arguments.rs` | the arguments, and the types of profiles |
//! | `job.rs` | the profiles of a target: their URLs and labels |
//! | `fetch.rs` | one request |
//! | `increase.rs` | the increase of a profile since the last one |
//! | `pprof.rs` | the messages of a profile |

mod arguments;
mod fetch;
pub mod fuzzing;
mod increase;
mod job;
mod pprof;

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use twox_hash::XxHash64;

pub use self::arguments::Arguments;
use self::arguments::Options;
use self::fetch::fetch;
use self::increase::Increase;
use self::job::{Job, Jobs};
use alloy_component::{Component, Context, ExportType, Fanout, Health, MadeOf};
use alloy_config::ShownUrl;
use alloy_formats::telemetry::{
    Collect, Page, Profile, ProfileBatch, ProfileContent, metrics, write_metrics,
};
use alloy_http::HttpClient;
use alloy_ownership::{Keeper, Shard, Sharing, Turn, ZoneLabels};
use alloy_scraping::{MergedTargets, Slots, now_ms};
use alloy_system::memory::{Budget, Reservation};
use alloy_system::{Condition, Fault};

const NOT_FETCHED: Fault = Fault::error(
    "Profiles missing",
    "cannot fetch a profile",
    "Check the target, or disable this type of profile.",
);

/// The `pyroscope.scrape` component.
pub struct Scrape {
    id: Arc<str>,
    health: Health,
    shard: Shard,
    sharing: Sharing,
    zone_labels: ZoneLabels,
    plan: Mutex<Plan>,
    replanned: Notify,
    running: AtomicUsize,
    shared: Arc<Shared>,
}

/// The values that result from the last arguments.
#[derive(Default)]
struct Plan {
    options: Option<(Options, Vec<String>)>,
    made: MadeOf<Result<Arc<Jobs>, String>>,
    /// All targets of the component, including those that other members scrape.
    targets: HashMap<u64, Arc<Jobs>>,
    merged: MergedTargets,
    /// The client, which is replaced when its options change.
    client: Option<HttpClient>,
    /// The number of clients that there were before.
    generation: u64,
}

metrics! {
    /// The parts that all targets use.
    struct Shared {
        keeper: Keeper,
        receivers: Mutex<Fanout<ProfileBatch>>,
        /// Profiles that the receivers have accepted.
        forwarded: AtomicU64 = counter("pyroscope_forwarded_entries_total"),
        /// Profiles that could not be fetched.
        failures: AtomicU64 = counter("alloy_pyroscope_scrape_failures_total"),
    }
}

/// A target that this member scrapes. Its tasks end when this is dropped.
struct RunningTarget {
    jobs: Arc<Jobs>,
    generation: u64,
    _tasks: JoinSet<()>,
}

impl Scrape {
    /// Applies new arguments. Targets that cannot be scraped are reported and left out.
    fn adopt(&self, arguments: Arguments) {
        let Arguments {
            targets,
            forward_to,
            clustering,
            options,
        } = arguments;
        *lock(&self.shared.receivers) = Fanout::new(forward_to);
        let mut plan = lock(&self.plan);
        let before = plan
            .options
            .replace((options.clone(), clustering.excluded_labels.clone()));
        if plan.client.is_none()
            || before
                .as_ref()
                .is_some_and(|(before, _)| before.http != options.http)
        {
            plan.client = Some(HttpClient::new(&options.http));
            plan.generation += 1;
        }
        let none = MadeOf::default();
        let made = if before == plan.options {
            &plan.made
        } else {
            &none
        };
        let excluded = &clustering.excluded_labels;
        let (made, all) = MadeOf::new(&targets, made, |target| {
            let zone = self.zone_labels.zone(|name| target.get(name));
            Jobs::new(target, &options, &self.id, excluded)
                .map(|jobs| Arc::new(Jobs { zone, ..jobs }))
        });
        plan.made = made;
        let keys = all.iter().flatten().map(|jobs| (jobs.key, jobs.whole_key));
        plan.merged.check(&self.id, excluded, keys);
        let errors: Vec<&String> = all.iter().filter_map(|jobs| jobs.as_ref().err()).collect();
        match errors.first() {
            Some(first) => {
                let reason = format!(
                    "{} targets cannot be scraped; the first: {first}",
                    errors.len()
                );
                tracing::warn!(component_id = &*self.id, reason, "targets are left out");
                self.health.unhealthy(reason);
            }
            None => self.health.ok(),
        }
        plan.targets = all
            .into_iter()
            .flatten()
            .map(|jobs| (jobs.key, jobs))
            .collect();
        let names = plan
            .targets
            .values()
            .map(|jobs| (jobs.key, jobs.name.clone()))
            .collect();
        let zones = plan
            .targets
            .values()
            .filter_map(|jobs| Some((jobs.key, jobs.zone.clone()?)))
            .collect();
        drop(plan);
        self.shard.set_keys_and_zones(names, zones);
        self.replanned.notify_one();
    }

    /// Starts the tasks of a target, if the plan still contains it.
    fn begin(&self, key: u64) -> Option<RunningTarget> {
        let plan = lock(&self.plan);
        let (jobs, client) = (plan.targets.get(&key)?.clone(), plan.client.clone()?);
        let mut tasks = JoinSet::new();
        for place in 0..jobs.all.len() {
            tasks.spawn(alloy_system::essential(follow(
                jobs.clone(),
                place,
                client.clone(),
                self.shared.clone(),
                self.id.clone(),
            )));
        }
        Some(RunningTarget {
            jobs,
            generation: plan.generation,
            _tasks: tasks,
        })
    }

    /// Starts the targets again whose URLs, labels or settings have changed.
    fn replan(&self, targets: &mut HashMap<u64, RunningTarget>) {
        let mut changed = Vec::new();
        let plan = lock(&self.plan);
        for (key, target) in targets.iter() {
            let Some(jobs) = plan.targets.get(key) else {
                continue;
            };
            let has_same_jobs = Arc::ptr_eq(jobs, &target.jobs) || *jobs == target.jobs;
            if !has_same_jobs || target.generation != plan.generation {
                changed.push(*key);
            }
        }
        drop(plan);
        for key in changed {
            targets.remove(&key);
            targets.extend(self.begin(key).map(|target| (key, target)));
        }
    }
}

#[async_trait]
impl Component for Scrape {
    const NAME: &'static str = "pyroscope.scrape";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let sharing = arguments.clustering.sharing;
        let shard = context.ownership.shard(&context.id, sharing);
        let zone_labels = context.ownership.zone_labels(sharing);
        shard.set_grouping(zone_labels.setting(&[]), &[]);
        let shared = Shared {
            keeper: shard.keeper(),
            receivers: Mutex::new(Fanout::new(Vec::new())),
            forwarded: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        };
        let scrape = Scrape {
            shard,
            zone_labels,
            id: context.id,
            health: context.health,
            sharing,
            plan: Mutex::default(),
            replanned: Notify::new(),
            running: AtomicUsize::new(0),
            shared: Arc::new(shared),
        };
        scrape.adopt(arguments);
        Ok(scrape)
    }

    async fn run(&self, stop: CancellationToken) {
        let mut targets: HashMap<u64, RunningTarget> = HashMap::new();
        loop {
            self.running.store(targets.len(), Relaxed);
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.replanned.notified() => self.replan(&mut targets),
                turn = self.shard.next() => match turn {
                    Turn::Start { key, .. } => targets.extend(self.begin(key).map(|target| (key, target))),
                    Turn::Stop { key } => {
                        targets.remove(&key);
                        self.shard.stopped(key, None);
                    }
                    // Only components with `fallback` ask other members.
                    Turn::Try { .. } => {}
                },
            }
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let is_same = arguments.clustering.sharing == self.sharing;
        anyhow::ensure!(
            is_same,
            "clustering is switched by a restart of the component"
        );
        self.adopt(arguments);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.shared.collect(page);
        write_metrics! { page,
            /// Targets that this component scrapes.
            gauge("alloy_pyroscope_scrape_targets") = self.running,
        }
    }
}

/// Fetches a profile of a target in each interval, forever.
async fn follow(
    jobs: Arc<Jobs>,
    place: usize,
    client: HttpClient,
    shared: Arc<Shared>,
    id: Arc<str>,
) {
    let job = &jobs.all[place];
    let slot_key = XxHash64::oneshot(jobs.key, job.url.to_string().as_bytes());
    let slots = Slots::new(slot_key, job.interval.as_millis() as i64);
    let mut increase = (!job.counted.is_empty()).then(|| Increase::new(job.counted));
    let failing = Condition::default();
    loop {
        let now = now_ms();
        let wait = u64::try_from(slots.after(now) - now).unwrap_or_default();
        tokio::time::sleep(Duration::from_millis(wait)).await;
        // After a stall, another member may have taken the slot.
        if !shared.keeper.may_act(jobs.key) {
            continue;
        }
        let mut memory = Budget::shared().reservation().with_patience(job.timeout);
        let fetched = fetch(&client, job, &mut memory).await;
        if !shared.keeper.may_act(jobs.key) {
            continue;
        }
        // The cost of a target is the mean of the reports of its jobs.
        let bytes = fetched.as_ref().map_or(0, Bytes::len);
        shared
            .keeper
            .note_bytes(jobs.key, bytes * jobs.all.len(), job.interval);
        let result = match fetched {
            Ok(profile) => increased(profile, &mut increase, &mut memory).await,
            Err(error) => Err(error),
        };
        match result {
            Ok(profile) => {
                if failing.clear() {
                    tracing::info!(component_id = &*id, url = %ShownUrl(&job.url), "the profile can be fetched again");
                }
                if let Some(profile) = profile {
                    forward(&shared, job, profile).await;
                }
            }
            Err(error) => {
                shared.failures.fetch_add(1, Relaxed);
                failing.raise(
                    &NOT_FETCHED,
                    format_args!("{}: {error:#}", ShownUrl(&job.url)),
                );
            }
        }
    }
}

/// Returns the part of a profile that is sent: the increase, or all of it.
async fn increased(
    profile: Bytes,
    increase: &mut Option<Increase>,
    memory: &mut Reservation,
) -> anyhow::Result<Option<Bytes>> {
    let Some(increase) = increase else {
        return Ok(Some(profile));
    };
    memory
        .decode(|memory| increase.since_last(&profile, memory))
        .await
}

/// Forwards a profile. If a receiver has no room, the target is not asked meanwhile.
async fn forward(shared: &Shared, job: &Job, data: Bytes) {
    let content = ProfileContent::Pprof {
        id: "".into(),
        data,
    };
    let profile = Profile {
        labels: job.labels.clone(),
        taken_ms: now_ms(),
        content,
    };
    let receivers = lock(&shared.receivers).clone();
    receivers
        .deliver(
            &ProfileBatch {
                profiles: vec![profile],
            },
            |_| shared.keeper.report_refusal(),
        )
        .await;
    shared.forwarded.fetch_add(1, Relaxed);
}

/// Locks a value that is consistent after every step, so a poisoned lock does no harm.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
