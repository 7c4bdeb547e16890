//! [`Reduction`]: the sums and budgets of a running component. It writes the sums, and saves the states for a restart.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::arguments::Arguments;
use crate::engine::Engine;
use crate::problems::{OVER_LIMIT, STATE_UNUSABLE, UNUSED_RULE};
use crate::reducer::Rules;
use crate::schedule::Schedule;
use crate::state_file::{self, States};
use crate::sums::Due;
use alloy_component::{Context, Fanout, Removal, WriterName, long_work};
use alloy_formats::telemetry::{Page, SampleBatch};
use alloy_ownership::Sharing;
use alloy_scraping::{Reducer, StateDetail, now_ms};
use alloy_system::{Account, BoxFuture, Condition, discard, report};

/// The time in which the moves of targets are collected for one write.
const MOVE_PAUSE: Duration = Duration::from_millis(250);
/// The delay up to which a write gets the time of its slot. Stores compress regular times better.
const DELAY_MS_MAX: i64 = 100;
/// The least time between two saves while all series have room in their budgets.
const SAVE_PAUSE: Duration = Duration::from_secs(60);
/// The time after which saved states are dropped if their targets have not started. A start waits five minutes for discovery.
const SAVED_PATIENCE: Duration = Duration::from_secs(600);
/// The most batches of markers that wait for a receiver that is full.
const OWED_MAX: usize = 64;
/// The most rules without series that are listed.
const UNUSED_LISTED_MAX: usize = 20;

/// The sums and budgets of one component.
pub struct Reduction {
    id: Arc<str>,
    /// The name of the agent in `summed_by`.
    member: String,
    sharing: Sharing,
    storage: PathBuf,
    removal: Removal,
    account: Account,
    /// `None`: the component has never had sums or a budget.
    current: Mutex<Option<Current>>,
    changed: Notify,
}

#[derive(Clone)]
struct Current {
    rules: Arc<Rules>,
    receivers: Fanout<SampleBatch>,
}

/// The state of the task that writes.
struct Writer<'a> {
    reduction: &'a Reduction,
    started: Instant,
    /// The revision of the states in the file, and the time of their save.
    saved: Option<(u64, Instant)>,
    /// The markers that receivers have refused.
    owed: Vec<SampleBatch>,
    unused_rules: Vec<Condition>,
}

impl Reduction {
    /// Creates a reduction without rules, which does nothing.
    pub fn new(context: &Context, sharing: Sharing) -> Self {
        let ownership = &context.ownership;
        Reduction {
            id: context.id.clone(),
            member: WriterName::of(ownership),
            sharing: if ownership.has_cluster() {
                sharing
            } else {
                Sharing::Alone
            },
            storage: context.storage.clone(),
            removal: context.removal.clone(),
            account: context.health.account().clone(),
            current: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Takes the component's present arguments, and returns the reducer for its scraper.
    pub fn configure(
        &self,
        arguments: &Arguments,
        receivers: &Fanout<SampleBatch>,
    ) -> Option<Arc<dyn Reducer>> {
        let mut current = self.current();
        if !cfg!(feature = "enabled") || current.is_none() && !arguments.reduces() {
            return None;
        }
        let rules = match current.take() {
            Some(Current { rules, .. }) if *rules.arguments == *arguments => rules,
            before => {
                let engine =
                    before.map_or_else(|| self.open(), |before| before.rules.engine.clone());
                self.changed.notify_one();
                rules(engine, arguments)
            }
        };
        rules.engine.set_paths(receivers.paths());
        *current = Some(Current {
            rules: rules.clone(),
            receivers: receivers.clone(),
        });
        arguments.reduces().then_some(rules as Arc<dyn Reducer>)
    }

    /// Writes the sums while the scraper runs. `scraping` gets the token that stops it, which follows `stop`.
    pub fn run<'a, F>(
        &'a self,
        stop: CancellationToken,
        scraping: impl FnOnce(CancellationToken) -> F,
    ) -> BoxFuture<'a, ()>
    where
        F: Future<Output = ()> + Send + 'a,
    {
        if !cfg!(feature = "enabled") {
            return Box::pin(scraping(stop));
        }
        let stop_scraping = CancellationToken::new();
        self.run_beside(
            stop,
            stop_scraping.clone(),
            Box::pin(scraping(stop_scraping)),
        )
    }

    /// Writes the metrics, if the component has sums or a budget.
    pub fn collect(&self, page: &mut Page) {
        if let Some(current) = self
            .get()
            .filter(|current| current.rules.arguments.reduces())
        {
            current.rules.engine.collect(page);
        }
    }

    fn run_beside<'a>(
        &'a self,
        stop: CancellationToken,
        stop_scraping: CancellationToken,
        scraping: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut writer = Writer {
                reduction: self,
                started: Instant::now(),
                saved: None,
                owed: Vec::new(),
                unused_rules: Vec::new(),
            };
            let stopping = async {
                stop.cancelled().await;
                if let Some(current) = self.get() {
                    current.rules.engine.lock().is_stopping = true;
                }
                stop_scraping.cancel();
            };
            tokio::join!(scraping, stopping, writer.run(&stop));
            writer.finish().await;
        })
    }

    fn open(&self) -> Arc<Engine> {
        let saved = state_file::read(&self.storage).unwrap_or_else(|error| {
            let detail = format!("{}: {error}", self.storage.display());
            self.account.enter(|| report(&STATE_UNUSABLE, detail));
            States::new()
        });
        Arc::new(Engine::new(
            part(&self.member, &self.id),
            self.sharing,
            saved,
        ))
    }

    fn get(&self) -> Option<Current> {
        self.current().clone().filter(|_| cfg!(feature = "enabled"))
    }

    fn current(&self) -> MutexGuard<'_, Option<Current>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer<'_> {
    /// Writes in each interval, and after moves. A write is never cut off, because it takes samples out of the engine.
    async fn run(&mut self, stop: &CancellationToken) {
        let reduction = self.reduction;
        let mut schedule = Schedule::new(&reduction.id);
        loop {
            let Some(Current { rules, receivers }) = reduction.get() else {
                tokio::select! {
                    () = stop.cancelled() => return,
                    () = reduction.changed.notified() => continue,
                }
            };
            rules.engine.set_paths(receivers.paths());
            self.save_changes(&rules).await;
            let mut intervals_ms = rules.engine.lock().intervals_ms.clone();
            if intervals_ms.is_empty() {
                intervals_ms.insert(rules.arguments.interval_ms(rules.arguments.idle_interval));
            }
            let (slot_ms, interval_ms) = schedule.next(&intervals_ms, now_ms());
            let wait = Duration::from_millis((slot_ms - now_ms()).max(0) as u64);
            tokio::select! {
                () = stop.cancelled() => return,
                () = reduction.changed.notified() => continue,
                () = tokio::time::sleep(wait) => {}
                () = rules.engine.moved.notified() => tokio::time::sleep(MOVE_PAUSE.min(wait)).await,
            }
            // A later component may have got other rules.
            rules.engine.set_paths(receivers.paths());
            // A timer may end a moment early.
            let delay_ms = now_ms() - slot_ms;
            if delay_ms < -2 {
                self.write(Due::Moved, now_ms()).await;
                continue;
            }
            schedule.done(interval_ms);
            let time_ms = if delay_ms <= DELAY_MS_MAX {
                slot_ms
            } else {
                now_ms()
            };
            self.write(Due::Interval(interval_ms), time_ms).await;
            self.list_unused(&rules);
        }
    }

    /// Writes the last increases and the markers, after the scraper has stopped.
    async fn finish(&mut self) {
        let Some(Current { rules, .. }) = self.reduction.get() else {
            return;
        };
        let mut states = long_work(|| rules.engine.states(StateDetail::Values, now_ms()));
        rules.engine.end_targets();
        self.write(Due::All, now_ms()).await;
        if self.reduction.removal.is_announced() || !rules.arguments.reduces() {
            states.clear();
        }
        self.save(states).await;
    }

    async fn write(&mut self, due: Due, time_ms: i64) {
        let Some(Current { rules, receivers }) = self.reduction.get() else {
            return;
        };
        for markers in std::mem::take(&mut self.owed) {
            self.send_markers(markers, &receivers).await;
        }
        for written in long_work(|| rules.engine.write(due, time_ms)) {
            // The next total has the increases of one that is refused. A zero is not repeated, because it would be a reset
            // for a receiver that has taken the values.
            for batch in written
                .zeros
                .into_batches()
                .chain(written.values.into_batches())
            {
                if let Err(error) = receivers.offer(&batch).await {
                    tracing::debug!(%error, "sums were refused");
                }
            }
            for markers in written.markers.into_batches() {
                self.send_markers(markers, &receivers).await;
            }
            if written.dropped > 0 {
                discard(&OVER_LIMIT, written.dropped as u64, "");
            }
        }
    }

    /// Lists the rules that have had no series, once all targets have had a scrape.
    fn list_unused(&mut self, rules: &Rules) {
        let has_all = rules
            .engine
            .lock()
            .targets
            .values()
            .all(|target| target.has_scraped);
        let numbered = (1..).zip(&rules.arguments.rules).zip(&*rules.used);
        let unused = numbered.filter(|(_, is_used)| !is_used.load(Ordering::Relaxed));
        let unused = Vec::from_iter(unused.take(UNUSED_LISTED_MAX));
        if has_all {
            self.unused_rules
                .resize_with(unused.len(), Condition::default);
        }
        self.unused_rules.truncate(unused.len());
        for (condition, ((number, rule), _)) in self.unused_rules.iter().zip(unused) {
            condition.raise(
                &UNUSED_RULE,
                format_args!("block {number}, which matches {}", rule.text),
            );
        }
    }

    async fn send_markers(&mut self, markers: SampleBatch, receivers: &Fanout<SampleBatch>) {
        if receivers.offer(&markers).await.is_err() && self.owed.len() < OWED_MAX {
            self.owed.push(markers);
        }
    }

    /// Saves the series that have room in their budgets, so that a crash does not change them. The first call removes the
    /// values from the file.
    async fn save_changes(&mut self, rules: &Rules) {
        let engine = &rules.engine;
        if self.started.elapsed() > SAVED_PATIENCE {
            engine.lock().saved.clear();
        }
        let (revision, has_dropped) = engine.revision();
        let is_due = self.saved.is_none_or(|(saved, at)| {
            rules.has_budget() && saved != revision && (has_dropped || at.elapsed() >= SAVE_PAUSE)
        });
        if !is_due {
            return;
        }
        self.saved = Some((revision, Instant::now()));
        let mut states = States::new();
        if rules.has_budget() {
            states = long_work(|| engine.states(StateDetail::Series, now_ms()));
        }
        self.save(states).await;
    }

    async fn save(&self, states: States) {
        let folder = self.reduction.storage.clone();
        let saving = alloy_system::spawn_blocking(move || state_file::write(&folder, &states));
        if let Ok(Err(error)) = saving.await {
            report(
                &STATE_UNUSABLE,
                format_args!("{}: {error}", self.reduction.storage.display()),
            );
        }
    }
}

/// The sums and budgets of a component that does not run, for `alloy test`.
pub struct Trial(Arc<Rules>);

impl Trial {
    /// Returns `None` if the component has neither sums nor a budget.
    pub fn new(arguments: &Arguments, member: &str, id: &str) -> Option<Self> {
        let engine = || Arc::new(Engine::new(part(member, id), Sharing::Alone, States::new()));
        arguments
            .reduces()
            .then(|| Trial(rules(engine(), arguments)))
    }

    /// Returns the reducer for the pages.
    pub fn reducer(&self) -> &dyn Reducer {
        &*self.0
    }

    /// Returns the values of the sums.
    pub fn values(&self, time_ms: i64) -> Vec<SampleBatch> {
        let written = self.0.engine.write(Due::All, time_ms).swap_remove(0);
        written.values.into_batches().collect()
    }
}

pub(crate) fn rules(engine: Arc<Engine>, arguments: &Arguments) -> Arc<Rules> {
    engine
        .lock()
        .shared
        .budgets
        .set_limit(arguments.series_limit);
    Arc::new(Rules {
        engine,
        arguments: Arc::new(arguments.clone()),
        used: arguments
            .rules
            .iter()
            .map(|_| AtomicBool::new(false))
            .collect(),
    })
}

/// Returns the value of `summed_by`. It names the component, too, because two of them may have the same sum.
fn part(member: &str, id: &str) -> String {
    format!("{member}/{id}")
}
