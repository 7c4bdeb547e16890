//! Compares the components with what was normal for them, without I/O. The result is a part of the list of problems,
//! and the facts among it decide the trial of a new configuration.
//!
//! | file | content |
//! | --- | --- |
//! | `reading.rs` | the input: the counts of one component at one time |
//! | `share.rs` | a share that collapses: of items that are passed on, of lines that are parsed, of scrapes |
//! | `level.rs` | a number that collapses or multiplies: targets, the series of a target, streams |
//! | `blame.rs` | the beginning of a deviation, and the reload before it |
//! | `history.rs` | all of these for one component |
//! | `trial.rs` | the faults of one component that count against a new configuration |
//! | `finding.rs` | the output, with its texts |
//!
//! Rates are never compared, only shares and sizes. So a source that is quiet, or sends bursts, is no fault.

mod blame;
mod finding;
mod history;
mod level;
mod reading;
mod share;
mod trial;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_ownership::Verdict;
use twox_hash::XxHash3_64;

pub(super) use self::blame::Reload;
use self::finding::{FLOW_STOPPED, SOURCE_DROPPED};
pub(super) use self::finding::{Finding, NO_TARGETS};
use self::history::History;
pub(super) use self::reading::{Effect, Measure, Reading, Role};
use self::trial::{Failure, Trial};

/// The shortest time whose counts are compared. It includes the 5 s for which a request waits to fill up.
const WINDOW_MIN: Duration = Duration::from_secs(15);
/// The shortest trial.
const TRIAL_MIN: Duration = Duration::from_secs(40);
/// The longest wait before a trial, and the longest trial while other members wait. Together they are below two minutes.
const SETTLE_MAX: Duration = Duration::from_secs(40);
const SHORT_TRIAL_MAX: Duration = Duration::from_secs(65);
/// The longest time by which a trial is extended while its result is open. A request times out after 30 s.
const EXTENSION_MAX: Duration = Duration::from_secs(45);

/// The reason for a reload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The configuration changes, and may break something.
    Change,
    /// The last good configuration comes back.
    Return,
    /// An operator has said that all effects are intended.
    Intended,
}

/// The length of a trial.
#[derive(Debug, Clone, Copy)]
pub(super) enum TrialLength {
    /// Each affected target is scraped.
    Full,
    /// Other members wait, so slow jobs are judged later.
    Short,
    /// The user has set it.
    Fixed(Duration),
}

/// The normal values of all components.
pub(super) struct Normal {
    histories: BTreeMap<Arc<str>, History>,
    /// The time of the start, or of the last reload.
    loaded_at: Instant,
    read_at: Instant,
}

impl Normal {
    pub(super) fn new(now: Instant) -> Self {
        Normal {
            histories: BTreeMap::new(),
            loaded_at: now,
            read_at: now,
        }
    }

    /// Handles the current counts of all components.
    pub(super) fn handle_readings(&mut self, now: Instant, readings: Vec<Reading>) {
        self.read_at = now;
        let mut before = std::mem::take(&mut self.histories);
        for reading in readings {
            let id = reading.id.clone();
            let mut history = before
                .remove(&id)
                .unwrap_or_else(|| History::new(now, &reading));
            history.handle_reading(now, reading);
            self.histories.insert(id, history);
        }
    }

    /// Handles a reload. The readings are from right after it, and tell its effects; the last ones before must be fresh.
    pub(super) fn handle_reload(
        &mut self,
        now: Instant,
        reload: Reload,
        purpose: Purpose,
        readings: Vec<Reading>,
    ) {
        let reload = Arc::new(reload);
        let was_any_failing = self.histories.values().any(|it| it.is_failing(now));
        let suspect = (purpose == Purpose::Change).then_some(&reload);
        let mut before = std::mem::take(&mut self.histories);
        for reading in readings {
            let id = reading.id.clone();
            let known = before
                .remove(&id)
                .filter(|_| purpose != Purpose::Intended || reading.effect == Effect::None);
            // A new component may replace one that was failing.
            let was_failing = known
                .as_ref()
                .map_or(was_any_failing, |it| it.is_failing(now));
            let mut history = known.unwrap_or_else(|| History::new(now, &reading));
            let trial = suspect.filter(|_| reading.effect != Effect::None);
            let trial = trial.map(|_| Trial::new(&history, &reading, was_failing));
            history.handle_reload(now, suspect, reading, trial);
            self.histories.insert(id, history);
        }
        self.loaded_at = now;
    }

    /// Takes the current state as normal.
    pub(super) fn forget(&mut self) {
        self.histories.clear();
    }

    /// Returns the deviations from what was normal.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for history in self.histories.values() {
            history.add_findings(&mut findings);
        }
        // A component that drops everything explains why the data of its sources does not arrive.
        if findings
            .iter()
            .any(|it| it.is(&FLOW_STOPPED) && it.cause().is_some())
        {
            findings.retain(|it| !it.is(&SOURCE_DROPPED));
        }
        findings
    }

    /// True if each component was watched for long enough since the start or the last reload.
    pub(super) fn has_observed(&self) -> bool {
        self.histories.values().all(History::has_observed)
    }

    /// True if a component has dropped all samples of shared targets. Other members may have the wanted ones.
    pub(super) fn drops_shared_samples(&self, id: &str) -> bool {
        let history = self.histories.get(id);
        history.is_some_and(History::drops_shared_samples)
    }

    /// True if the start or the last reload is long enough ago for a first trial.
    pub(super) fn has_settled(&self, now: Instant) -> bool {
        now >= self.loaded_at + SETTLE_MAX
    }

    /// Returns a set of bits in which those of the components are clear that pass no data on.
    pub(super) fn work(&self, now: Instant) -> u64 {
        let mut work = u64::MAX;
        for (id, history) in &self.histories {
            if history.is_idle(now) {
                work &= !bit(id);
            }
        }
        work
    }

    /// Judges the last reload. `None` means that it is too early. `elsewhere` is the work of the other members that run
    /// the same version: this member may only have got the targets that are down or unwanted.
    pub(super) fn verdict(
        &self,
        now: Instant,
        length: TrialLength,
        elsewhere: u64,
    ) -> Option<Verdict> {
        let (mut certain, mut doubtful) = (Vec::new(), Vec::new());
        for (id, history) in &self.histories {
            let is_idle_everywhere = history.is_idle(now) && elsewhere & bit(id) == 0;
            match history.failure(now) {
                Some(Failure::Drops(why)) if is_idle_everywhere => {
                    certain.push(format!("{id}: {why}"))
                }
                Some(Failure::Misses(why)) if is_idle_everywhere => {
                    doubtful.push(format!("{id}: {why}"))
                }
                Some(Failure::Fails(why)) => doubtful.push(format!("{id}: {why}")),
                _ => {}
            }
        }
        if !certain.is_empty() {
            return Some(Verdict::Failed(certain.join("; ")));
        }
        if !doubtful.is_empty() {
            return Some(Verdict::Doubtful(doubtful.join("; ")));
        }
        let windows = self.histories.values().map(History::affected_window);
        let full = TRIAL_MIN.max(windows.max().unwrap_or_default() + WINDOW_MIN);
        let length = match length {
            TrialLength::Full => full,
            TrialLength::Short => full.min(SHORT_TRIAL_MAX),
            TrialLength::Fixed(time) => time.max(WINDOW_MIN),
        };
        // The trial covers only the time up to the last reading.
        let age = self.read_at.saturating_duration_since(self.loaded_at);
        if age < length + EXTENSION_MAX {
            let is_open = self.histories.values().any(History::is_open);
            return (age >= length && !is_open).then_some(Verdict::Passed);
        }
        // Other members do the work meanwhile, so a silent endpoint gets the whole extension.
        let silent = self.histories.iter().find(|(_, one)| one.awaits_answer());
        Some(silent.map_or(Verdict::Passed, |(id, _)| {
            Verdict::Doubtful(format!("{id}: the endpoint does not answer"))
        }))
    }
}

fn bit(id: &str) -> u64 {
    1 << (XxHash3_64::oneshot(id.as_bytes()) % 64)
}

#[cfg(test)]
mod tests;
