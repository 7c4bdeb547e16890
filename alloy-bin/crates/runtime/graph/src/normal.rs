//! Compares the components with what was normal for them, without I/O. The result is a part of the list of problems,
//! and it decides the trial of a new configuration.
//!
//! | file | content |
//! | --- | --- |
//! | `reading.rs` | the input: the counts of one component at one time |
//! | `share.rs` | a share that collapses: of items that are passed on, of lines that are parsed, of scrapes |
//! | `level.rs` | a number that collapses or multiplies: targets, the series of a target, streams |
//! | `blame.rs` | the beginning of a deviation, and the reload before it |
//! | `history.rs` | all of these for one component |
//! | `finding.rs` | the output, with its texts |
//!
//! Rates are never compared, only shares and sizes. So a source that is quiet, or sends bursts, is no fault.

mod blame;
mod finding;
mod history;
mod level;
mod reading;
mod share;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use twox_hash::XxHash3_64;

pub(super) use self::blame::Reload;
pub(super) use self::finding::{Finding, NO_TARGETS};
use self::history::History;
pub(super) use self::reading::{Effect, Measure, Reading, Role};

/// The shortest time whose counts are compared. It includes the 5 s for which a request waits to fill up.
const WINDOW_MIN: Duration = Duration::from_secs(15);
/// The shortest trial. Two trials, and the waits before them, take less than two minutes.
const TRIAL_MIN: Duration = Duration::from_secs(40);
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

/// The normal values of all components.
pub(super) struct Normal {
    histories: BTreeMap<Arc<str>, History>,
    /// The time of the start, or of the last reload.
    loaded_at: Instant,
    /// The last reload, if it may break something.
    change: Option<Change>,
}

struct Change {
    reload: Arc<Reload>,
    /// The sources and sinks that were connected before it, each with the number of items that it had taken.
    ends: BTreeMap<Arc<str>, (Role, u64)>,
}

impl Normal {
    pub(super) fn new(now: Instant) -> Self {
        Normal {
            histories: BTreeMap::new(),
            loaded_at: now,
            change: None,
        }
    }

    /// Handles the current counts of all components.
    pub(super) fn handle_readings(&mut self, now: Instant, readings: Vec<Reading>) {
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
        let (reload, ends) = (Arc::new(reload), self.ends());
        let suspect = (purpose == Purpose::Change).then_some(&reload);
        let mut before = std::mem::take(&mut self.histories);
        for reading in readings {
            let id = reading.id.clone();
            let known = before
                .remove(&id)
                .filter(|_| purpose != Purpose::Intended || reading.effect == Effect::None);
            let mut history = known.unwrap_or_else(|| History::new(now, &reading));
            history.handle_reload(now, suspect, reading);
            self.histories.insert(id, history);
        }
        self.loaded_at = now;
        self.change = (purpose == Purpose::Change).then_some(Change { reload, ends });
    }

    /// Takes the current state as normal.
    pub(super) fn forget(&mut self) {
        self.histories.clear();
        self.change = None;
    }

    /// Returns the deviations from what was normal.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for history in self.histories.values() {
            history.add_findings(&mut findings);
        }
        findings
    }

    /// True if each component was watched for long enough since the start or the last reload.
    pub(super) fn has_observed(&self) -> bool {
        self.histories.values().all(History::has_observed)
    }

    /// Returns one bit for each component that has data on this member.
    pub(super) fn work(&self, now: Instant) -> u64 {
        let mut work = 0;
        for (id, history) in &self.histories {
            if history.has_data(now) {
                work |= 1 << (XxHash3_64::oneshot(id.as_bytes()) % 64);
            }
        }
        work
    }

    /// Judges the last reload. `None` means that it is too early. `trial_time` replaces the usual length of a trial.
    pub(super) fn verdict(
        &self,
        now: Instant,
        trial_time: Option<Duration>,
    ) -> Option<Result<(), String>> {
        let Some(change) = &self.change else {
            return Some(Ok(()));
        };
        let age = now.duration_since(self.loaded_at);
        let mut reasons = Vec::new();
        for finding in self.findings() {
            if finding.is_caused_by(&change.reload) {
                reasons.push(format!("{}: {}", finding.component, finding.figures));
            }
        }
        for (id, history) in &self.histories {
            reasons.extend(history.failure(now).map(|why| format!("{id}: {why}")));
        }
        // Components in a `foreach` come back when their discovery has answered.
        if age >= WINDOW_MIN {
            reasons.extend(self.disconnected(change));
        }
        if !reasons.is_empty() {
            return Some(Err(reasons.join("; ")));
        }
        let windows = self.histories.values().map(History::affected_window);
        let usual = TRIAL_MIN.max(windows.max().unwrap_or_default() + WINDOW_MIN);
        let length = trial_time.unwrap_or(usual).max(WINDOW_MIN);
        let is_open = self.histories.values().any(History::is_open);
        (age >= length + EXTENSION_MAX || age >= length && !is_open).then_some(Ok(()))
    }

    /// Describes the sources and sinks that had data and are in no pipeline any more, unless others replace them.
    fn disconnected(&self, change: &Change) -> Vec<String> {
        let (ends, mut reasons) = (self.ends(), Vec::new());
        for role in [Role::Source, Role::Sink] {
            let added = ends
                .iter()
                .filter(|(id, end)| end.0 == role && !change.ends.contains_key(*id));
            let mut gone = Vec::new();
            for (id, &(old_role, taken)) in &change.ends {
                if old_role == role && taken > 0 && !ends.contains_key(id) {
                    gone.push(format!(
                        "{id}: had {taken} items, and is in no pipeline now"
                    ));
                }
            }
            if gone.len() > added.count() {
                reasons.append(&mut gone);
            }
        }
        reasons
    }

    fn ends(&self) -> BTreeMap<Arc<str>, (Role, u64)> {
        let mut ends = BTreeMap::new();
        for (id, history) in &self.histories {
            let reading = history.last();
            if reading.is_connected && reading.role != Role::Other {
                ends.insert(id.clone(), (reading.role, reading.taken));
            }
        }
        ends
    }
}

#[cfg(test)]
mod tests;
