//! A target that this member scrapes, and its progress from slot to slot. Between two scrapes it is only data, without
//! a task or a timer.
//!
//! | file | what |
//! | --- | --- |
//! | `scrape.rs` | one slot, from the request to the page that may be written |
//! | `scraped.rs` | pages that were read -> the receivers |
//! | `target_scraper.rs` | a page -> a batch |
//! | `page_request.rs` | the request |
//! | `ended.rs` | the state that passes from one run to the next |
//! | `live.rs` | a run of a single target, for tests |
//! | `preview.rs`, `given_page.rs` | scrapes outside the slots |

mod ended;
pub(crate) mod given_page;
#[cfg(test)]
mod live;
mod page_request;
mod preview;
mod scrape;
mod scraped;
mod target_scraper;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

pub use self::ended::{Before, Ended, Series};
pub(crate) use self::preview::preview;
pub(crate) use self::scrape::Scrape;
pub use self::scraped::Outcome;
pub(crate) use self::scraped::{NoteSlots, Scraped, TakenSlot};
use self::target_scraper::TargetScraper;
pub(crate) use self::target_scraper::can_scrape;
pub(crate) use self::target_scraper::markers_of_copy;
use super::fetch::Fetcher;
use super::known_series::KnownSeries;
use super::metrics::ScrapeMetrics;
use super::reducer::{Arrival, Reducer};
use super::schedule::{Clocks, DueSlot, Schedule, Step, now_ms};
use super::settings::Settings;
use super::shared_target::SharedTarget;
use super::slots::{Slots, Stamp};
use super::spec::Spec;
use alloy_component::Fanout;
use alloy_formats::telemetry::SampleBatch;
use alloy_ownership::Keeper;
use alloy_system::{Fault, report};

const MISSED: Fault = Fault::warning(
    "Scrapes missed",
    "scrapes were missed",
    "Check whether an agent was down, scrapes take too long, or the machine is overloaded.",
);
/// This member scrapes the target now, so the cause is over. One that lasts has its own entry.
const MISSED_BEFORE: Fault = Fault::notice(
    "Scrapes missed",
    "scrapes were missed before this member began to scrape the target",
    "An agent was down, or the target has changed its owner or its labels.",
);

/// The time after which a member that may have lost the target looks again.
const DOUBT_PAUSE_MS: i64 = 50;

/// Targets on their way between the loop and a tick.
pub(crate) type Targets = Vec<Box<Target>>;

/// Says how a target is scraped, and where its samples go.
pub(crate) struct Setup {
    pub(crate) spec: Arc<Spec>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) fetcher: Fetcher,
    pub(crate) receivers: Fanout<SampleBatch>,
    pub(crate) metrics: Arc<ScrapeMetrics>,
    /// Set if the members of a cluster share the target.
    pub(crate) keeper: Option<Keeper>,
    /// Set if the component has sums or budgets.
    pub(crate) reducer: Option<(Arc<dyn Reducer>, Arrival)>,
    pub(crate) stop: CancellationToken,
}

/// One run of a target.
pub(crate) struct Target {
    /// The number of the run in its loop. Two runs may have the same key.
    id: u64,
    scraper: TargetScraper,
    receivers: Fanout<SampleBatch>,
    stop: CancellationToken,
    ended: oneshot::Sender<Ended>,
    slots: Slots,
    schedule: Schedule,
    /// The last slot before the run began.
    slot_before_ms: i64,
    last_slot_ms: Option<i64>,
    /// The time of the last samples.
    last_time_ms: Option<i64>,
    /// The first time that the next samples may have.
    earliest_ms: i64,
    /// True if the due slot was not begun, because this member may have lost the target.
    is_in_doubt: bool,
    /// The number of failed scrapes since the last success, without those whose samples were refused.
    failures: u32,
    last_cost: Option<Cost>,
}

/// The time and the memory that a successful scrape has taken. Each target has one, so the numbers are short.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cost {
    micros: NonZeroU32,
    memory_bytes: u32,
}

impl Cost {
    fn new(duration: Duration, memory_bytes: usize) -> Self {
        let micros = u32::try_from(duration.as_micros()).unwrap_or(u32::MAX);
        Cost {
            micros: NonZeroU32::new(micros).unwrap_or(NonZeroU32::MIN),
            memory_bytes: u32::try_from(memory_bytes).unwrap_or(u32::MAX),
        }
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_micros(self.micros.get().into())
    }

    pub(crate) fn memory_bytes(self) -> usize {
        self.memory_bytes as usize
    }
}

impl Target {
    /// Begins a run. Its final state is sent to `ended`.
    pub(crate) fn new(
        id: u64,
        mut setup: Setup,
        before: Before,
        ended: oneshot::Sender<Ended>,
    ) -> Box<Self> {
        let key = setup.spec.key;
        let slots = Slots::new(key, setup.settings.interval.as_millis() as i64);
        let Before { done_ms, series } = before;
        let mut scraper =
            TargetScraper::new(setup.spec, setup.settings, setup.fetcher, setup.metrics);
        match series {
            Series::Unknown => {}
            Series::Handed(series) => scraper.series = KnownSeries::inherit(&series),
            Series::Left(left) => {
                scraper.series = left.series;
                if let Some((reducer, _)) = setup.reducer.take() {
                    scraper.start_reducer(&*reducer, left.state, Arrival::Restarted);
                }
                drop(left.reducer);
            }
        }
        if let Some((reducer, arrival)) = setup.reducer {
            scraper.start_reducer(&*reducer, None, arrival);
        }
        scraper.shared = setup
            .keeper
            .map(|keeper| Box::new(SharedTarget::new(key, keeper)));
        let began = Clocks::read();
        Box::new(Target {
            id,
            scraper,
            receivers: setup.receivers,
            stop: setup.stop,
            ended,
            slots,
            schedule: Schedule::new(slots, done_ms, began),
            slot_before_ms: slots.last(began.wall_ms),
            last_slot_ms: done_ms,
            last_time_ms: done_ms,
            earliest_ms: done_ms.map_or(i64::MIN, |done_ms| slots.after(done_ms)),
            is_in_doubt: false,
            failures: 0,
            last_cost: None,
        })
    }

    pub(crate) fn id(&self) -> u64 {
        self.id
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.scraper.settings
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.is_cancelled()
    }

    pub(crate) fn has_receivers_of(&self, other: &Target) -> bool {
        self.receivers.leads_to(&other.receivers)
    }

    /// See [`Run::add_series`](crate::scrape_loop::Run::add_series).
    pub(crate) fn add_series(&mut self, handed: &[u8]) {
        self.scraper.add_series(handed);
    }

    /// Returns the cost of the last scrape, unless there was none or it has failed.
    pub(crate) fn last_cost(&self) -> Option<Cost> {
        self.last_cost
    }

    /// Returns the time on the wall clock at which the next scrape begins.
    pub(crate) fn due_ms(&mut self, now: Clocks) -> i64 {
        match self.schedule.look(now) {
            Step::Wait(wait) => now.wall_ms + wait.as_millis() as i64,
            Step::Take(_) if self.is_in_doubt => now.wall_ms + DOUBT_PAUSE_MS,
            Step::Take(_) => now.wall_ms,
        }
    }

    /// Ends the run, and sends its final state.
    pub(crate) fn end(self) {
        let (slots, last_slot_ms) = (self.slots, self.last_slot_ms);
        let ended_ms = match (last_slot_ms, self.last_time_ms) {
            (Some(slot_ms), Some(time_ms)) => slots.end(slot_ms, now_ms()).max(time_ms + 1),
            _ => now_ms(),
        };
        // An error means that the component has stopped.
        let _ = self.ended.send(Ended {
            last_slot_ms,
            slot_before_ms: self.slot_before_ms,
            passed_ms: self.schedule.end(Clocks::read()),
            ended_ms,
            has_markers: false,
            scraper: self.scraper,
        });
    }

    /// Returns the slot that this member has to take now, and counts those before it that were missed.
    fn begin_slot(&mut self, now: Clocks) -> Option<DueSlot> {
        let Step::Take(due) = self.schedule.look(now) else {
            return None;
        };
        let TargetScraper {
            shared, metrics, ..
        } = &mut self.scraper;
        // Such a target is about to be stopped.
        self.is_in_doubt = shared.as_ref().is_some_and(|shared| !shared.may_act());
        if self.is_in_doubt || self.stop.is_cancelled() {
            return None;
        }
        if let Some(shared) = shared {
            shared.begin();
        }
        if due.is_late {
            metrics.caught_up.fetch_add(1, Ordering::Relaxed);
        }
        if due.missed > 0 {
            let missed = due.missed as u64;
            metrics.missed.fetch_add(missed, Ordering::Relaxed);
            let name = &self.scraper.spec.name;
            let has_scraped = self.last_slot_ms > Some(self.slot_before_ms);
            let fault = if has_scraped { &MISSED } else { &MISSED_BEFORE };
            report(fault, format_args!("{missed} of {name}"));
        }
        Some(due)
    }

    /// Notes that the samples of a slot were passed on.
    fn finish_slot(&mut self, slot_ms: i64, stamp: Stamp, now: Clocks) {
        let passed_ms = self.last_time_ms.map(|last_ms| stamp.time_ms - last_ms);
        if let Some(passed_ms) = passed_ms.and_then(|ms| u64::try_from(ms).ok()) {
            let (interval, passed) = (self.settings().interval, Duration::from_millis(passed_ms));
            self.scraper.metrics.interval(interval, passed);
        }
        self.last_slot_ms = Some(stamp.done_ms);
        self.last_time_ms = Some(stamp.time_ms);
        self.earliest_ms = stamp.next_earliest_ms;
        self.schedule.done(slot_ms, now);
    }

    /// Leaves a slot, and those that have passed since, to the other members.
    fn skip_slot(&mut self, slot_ms: i64) {
        if let Some(reducer) = &mut self.scraper.reducer {
            reducer.forget_values();
        }
        let now = Clocks::read();
        let last_ms = self.slots.last(now.wall_ms).max(slot_ms);
        self.schedule.done(last_ms, now);
    }
}

#[cfg(test)]
mod tests;
