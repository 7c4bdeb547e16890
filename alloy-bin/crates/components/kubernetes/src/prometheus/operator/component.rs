//! Watches monitors and the objects that they select, and passes the targets to the scraper.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::arguments::Arguments;
use super::monitor::Monitors;
use super::state::State;
use crate::rounds::{PAUSE_MAX, next_round, pause};
use alloy_component::{Component, Context, Current, ExportType, Health, SharedTarget, long_work};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_kube_client::Api;
use alloy_scraping::scraper::Scraper;
use alloy_sums::{Reduction, sharing_for};
use alloy_system::{Condition, Fault};

/// The time during which changes are collected before they are processed together.
const COLLECT: Duration = Duration::from_millis(500);
/// The time in which all members notice a change: the usual interval of the discovery in a `ScrapeConfig`.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of problems in the health message. The log contains all of them.
const PROBLEMS_SHOWN: usize = 5;

/// A Deployment may be scaled to zero, so this is no fault by itself.
const NO_TARGETS: Fault = Fault::notice(
    "Monitor without targets",
    "monitors have no targets",
    "Compare their selectors, namespaces and port names with the objects, unless these come later. The agent's log names all such monitors.",
);

/// Equal raw series collide in the store, but a sum adds both.
const SUMMED_TWICE: Fault = Fault::warning(
    "Summed twice",
    "monitors with different settings scrape the same page with the same labels, so `aggregate` adds the series that both keep twice",
    "Remove one of the monitors, or give them the same settings, unless their rules keep different metrics.",
);

/// The component for one kind of monitor.
pub struct Operator<M: Monitors> {
    id: Arc<str>,
    scraper: Scraper,
    reduction: Reduction,
    health: Health,
    arguments: Current<Arguments<M>>,
    updated: Notify,
    monitors: AtomicUsize,
    problems: AtomicUsize,
    no_targets: Condition,
    summed_twice: Condition,
}

#[async_trait]
impl<M: Monitors> Component for Operator<M> {
    const NAME: &str = M::NAME;
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments<M>;

    fn build(arguments: Arguments<M>, context: Context) -> anyhow::Result<Self> {
        // No request is sent before `run`, but the server's address must be known.
        Api::shared(&arguments.access)?;
        context.health.discovering();
        let asked = arguments.clustering.sharing;
        let sharing =
            sharing_for(asked, &arguments.forward_to, &context.ownership).unwrap_or(asked);
        Ok(Operator {
            scraper: Scraper::new(&context, sharing)?,
            reduction: Reduction::new(&context, sharing),
            id: context.id,
            health: context.health,
            arguments: Current::new(arguments),
            updated: Notify::new(),
            monitors: AtomicUsize::new(0),
            problems: AtomicUsize::new(0),
            no_targets: Condition::default(),
            summed_twice: Condition::default(),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let scraping = self
            .reduction
            .run(stop.clone(), |stop| self.scraper.run(stop));
        tokio::join!(scraping, self.find(stop));
    }

    fn update(&self, arguments: Arguments<M>) -> anyhow::Result<()> {
        let (asked, ownership) = (arguments.clustering.sharing, self.scraper.ownership());
        if let Some(sharing) = sharing_for(asked, &arguments.forward_to, ownership) {
            self.scraper.check(sharing)?;
        }
        Api::shared(&arguments.access)?;
        self.arguments.set(arguments);
        self.updated.notify_one();
        Ok(())
    }

    fn target(&self, key: u64) -> Option<SharedTarget> {
        self.scraper.discovered(key)
    }

    fn collect(&self, page: &mut Page) {
        self.scraper.collect(page);
        self.reduction.collect(page);
        write_metrics! { page,
            /// Monitors that are selected.
            gauge("alloy_operator_monitors") = self.monitors,
            /// Monitors and endpoints that cannot be scraped, and why not.
            gauge("alloy_operator_problems") = self.problems,
        }
    }
}

impl<M: Monitors> Operator<M> {
    async fn find(&self, stop: CancellationToken) {
        let mut state: Option<State<M>> = None;
        loop {
            let arguments = self.arguments.get();
            match State::new(arguments, &mut state) {
                Ok(new) => {
                    let state = state.insert(new);
                    let reducer = self
                        .reduction
                        .configure(&state.arguments.sums, &state.receivers);
                    self.scraper.set_reducer(reducer);
                    tokio::select! {
                        () = stop.cancelled() => return,
                        () = self.updated.notified() => {}
                        () = self.follow(state) => {}
                    }
                }
                Err(error) => {
                    // The address was found when the arguments were set, but is no longer
                    // available.
                    self.health.unhealthy(format!("{error:#}"));
                    tokio::select! {
                        () = stop.cancelled() => return,
                        () = self.updated.notified() => {}
                        () = tokio::time::sleep(PAUSE_MAX) => {}
                    }
                }
            }
        }
    }

    /// Follows all changes and never returns. This function is cancel-safe.
    async fn follow(&self, state: &mut State<M>) {
        let mut changes = state.api.changes();
        loop {
            changes.mark_unchanged();
            let has_changed = self.look(state).await;
            let soonest = if has_changed {
                next_round(pause(state.discovered()))
            } else {
                Instant::now()
            };
            let sync = (!state.has_begun).then(|| state.since + state.arguments.sync_timeout);
            let until = [state.secrets.until(), sync].into_iter().flatten().min();
            let wait = async {
                match until {
                    Some(until) => tokio::time::sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = changes.changed() => {}
                () = wait => {}
            }
            tokio::time::sleep_until(soonest.max(Instant::now() + COLLECT)).await;
        }
    }

    /// Evaluates the current state. Returns true if targets or jobs have changed.
    async fn look(&self, state: &mut State<M>) -> bool {
        // Monitors that are listed after this line may have no jobs yet.
        let has_monitors = state.has_answer_on_monitors();
        state.make().await;
        state.watch(&self.id);
        let is_known = has_monitors && state.has_answer_on_targets();
        let is_late = state.since.elapsed() >= state.arguments.sync_timeout;
        // A first plan with only a part of the targets would leave the other targets without an
        // owner.
        if !state.has_begun && !is_known && !is_late {
            self.show(state);
            return false;
        }
        state.has_begun = true;
        let has_changed = long_work(|| state.find(&self.scraper));
        self.show(state);
        if has_changed {
            self.show_empty_jobs(state);
            self.show_repeated_pages(state);
        }
        if is_known {
            self.health.discovered(REFRESH_INTERVAL);
        }
        has_changed
    }

    fn show_repeated_pages(&self, state: &State<M>) {
        let has_sums = state.arguments.sums.has_rules();
        let repeated = has_sums.then(|| long_work(|| self.scraper.repeated_pages()));
        let describe = |(count, example)| format!("{example}; {count} in all");
        self.summed_twice
            .set(&SUMMED_TWICE, repeated.flatten().map(describe));
    }

    /// Lists the jobs without targets. The text is limited, so the newest come first.
    fn show_empty_jobs(&self, state: &mut State<M>) {
        let jobs = state.empty_jobs();
        let (mut known, mut new): (Vec<_>, Vec<_>) = jobs
            .map(|(job, reason)| format!("{job}: {reason}"))
            .partition(|text| state.shown_empty.contains(text));
        for job in &new {
            tracing::info!(component_id = &*self.id, job, "a monitor has no targets");
        }
        known.sort_by_cached_key(|text| state.shown_empty.iter().position(|old| old == text));
        new.append(&mut known);
        let detail = format!("{} in all; {}", new.len(), new.join("; "));
        self.no_targets
            .set(&NO_TARGETS, (!new.is_empty()).then_some(detail));
        state.shown_empty = new;
    }

    fn show(&self, state: &mut State<M>) {
        let problems = state.problems();
        for problem in problems
            .iter()
            .filter(|problem| !state.shown.contains(*problem))
        {
            tracing::warn!(
                component_id = &*self.id,
                problem,
                "a monitor cannot be followed in full; the others are"
            );
        }
        self.monitors.store(state.monitors(), Relaxed);
        self.problems.store(problems.len(), Relaxed);
        let troubles = state.troubles();
        let shown: Vec<&str> = problems
            .iter()
            .take(PROBLEMS_SHOWN)
            .map(String::as_str)
            .collect();
        let text = [
            (!troubles.is_empty())
                .then(|| format!("targets may be out of date: {}", troubles.join("; "))),
            (!problems.is_empty()).then(|| {
                format!(
                    "{} problems with monitors: {}",
                    problems.len(),
                    shown.join("; ")
                )
            }),
        ];
        let text: Vec<String> = text.into_iter().flatten().collect();
        if text.is_empty() {
            self.health.ok()
        } else if state.fails_altogether() {
            self.health.unhealthy(text.join("; "))
        } else {
            self.health.unhealthy_in_part(text.join("; "))
        }
        state.shown = problems.into_iter().collect();
    }
}
