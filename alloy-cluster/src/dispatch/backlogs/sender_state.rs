//! [`SenderState`] and [`EndedCopies`]: the part of a report that concerns copies of logs, and the wait that follows from it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::membership::NodeName;

/// The wait for records without a copy is this multiple of the time that they cover.
const WAIT_FACTOR: u32 = 2;
/// The part of that wait which does not depend on the amount. A report is a few seconds old.
const WAIT_BASE: Duration = Duration::from_secs(2);
/// The smallest step of a member's clock that is reported at once.
const CLOCK_STEP_MS: u64 = 1000;
/// The time for which the outcome of a copy is known. A member that returns later repeats the records.
const OUTCOME_LIFETIME: Duration = Duration::from_secs(7 * 86_400);
/// The most outcomes that are kept. They take 34 kB in a report.
const OUTCOMES_MAX: usize = 1024;

/// The random number of one copy of a log.
pub(crate) type CopyId = u64;

/// A member's report about itself, beside its backlog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SenderState {
    /// The stamp that the member would give to a record at the time `read_at`.
    pub(crate) stamp_ms: u64,
    pub(crate) read_at: Instant,
    /// False while the member cannot store or deliver.
    pub(crate) is_able: bool,
    /// True if the member has given its keys away for that reason.
    pub(crate) has_given_up: bool,
    /// True if its last request on time was an empty one.
    pub(crate) is_only_probing: bool,
    /// A number that grows when the destination takes a request. Only members without a `pace` read it.
    pub(crate) successes: u64,
    /// True if a later process of the member has reported, so that only the copies are awaited.
    pub(crate) is_superseded: bool,
    /// The logs that are behind.
    pub(crate) logs: Vec<LogSpan>,
    /// `None` in a report that lacks the optional fields, or that is passed on.
    pub(crate) pace: Option<Pace>,
}

/// The timing of a member's deliveries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Pace {
    /// The time by which its stamps are ahead of its wall clock.
    pub(crate) lead_ms: u64,
    /// The stamp of the moment at which it has last delivered a record on time.
    pub(crate) on_time_ms: u64,
    /// The time by which its oldest record has been overdue lately.
    pub(crate) delay_ms: u64,
}

/// The undelivered part of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogSpan {
    /// The copy, and the member that holds it.
    pub(crate) copy: Option<(CopyId, NodeName)>,
    pub(crate) records: u64,
    /// The position after the last record.
    pub(crate) end: u64,
    /// The time between the oldest and the newest record.
    pub(crate) span_ms: u64,
    /// The part of that time which the copy lacks.
    pub(crate) uncopied_ms: u64,
}

/// The end of a copy. An adoption cannot be taken back, so it ranks higher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CopyOutcome {
    /// The copy is not needed, or does not exist.
    Cancelled,
    /// The holder delivers the records of the copy, which end at this position of the original.
    Adopted { end: u64 },
}

/// All that is known about a copy that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ended {
    pub(crate) outcome: CopyOutcome,
    /// The position of the original before which the holder has nothing to send, because the owner has done that.
    pub(crate) delivered: u64,
    pub(crate) kept_for: Duration,
}

/// The outcomes of the latest copies in the cluster. Every member saves them, and passes them on.
#[derive(Debug, Default)]
pub(crate) struct EndedCopies {
    by_id: BTreeMap<CopyId, (Ended, Instant)>,
}

impl SenderState {
    pub(crate) fn stamp_at(&self, now: Instant) -> u64 {
        let elapsed = now.saturating_duration_since(self.read_at);
        self.stamp_ms.saturating_add(elapsed.as_millis() as u64)
    }

    /// Returns the time on the member's wall clock, or 0 if that is unknown.
    pub(super) fn wall_at(&self, now: Instant) -> u64 {
        self.pace
            .map_or(0, |pace| self.stamp_at(now).saturating_sub(pace.lead_ms))
    }

    pub(crate) fn copies(&self) -> impl Iterator<Item = &(CopyId, NodeName)> {
        self.logs.iter().filter_map(|log| log.copy.as_ref())
    }

    pub(super) fn differs_only_in_numbers(&self, other: &SenderState) -> bool {
        self.is_able == other.is_able
            && self.has_given_up == other.has_given_up
            && self.copies().eq(other.copies())
            && self.stamp_at(other.read_at).abs_diff(other.stamp_ms) < CLOCK_STEP_MS
            && self
                .wall_at(other.read_at)
                .abs_diff(other.wall_at(other.read_at))
                < CLOCK_STEP_MS
    }

    /// Returns the sender state that is kept of a process after the next one of the same name has reported, if a copy of
    /// its logs may still be adopted.
    pub(super) fn superseded(&self, outcomes: &EndedCopies) -> Option<SenderState> {
        let is_open = self.copies().any(|(id, _)| outcomes.find(*id).is_none());
        is_open.then(|| SenderState {
            is_superseded: true,
            ..self.clone()
        })
    }

    /// Returns how long newer records wait for this member after it is gone. `None` stands for as long as allowed.
    pub(super) fn wait(
        &self,
        outcomes: &EndedCopies,
        is_present: impl Fn(&NodeName) -> bool,
    ) -> Option<Duration> {
        let mut longest = Duration::ZERO;
        for log in &self.logs {
            let outcome = log.copy.as_ref().and_then(|(id, _)| outcomes.find(*id));
            let wait = match (&log.copy, outcome) {
                // The holder says soon whether it has adopted the copy.
                (Some((_, holder)), None) if is_present(holder) => return None,
                (Some(_), None) => wait_for(log.span_ms),
                _ if self.is_superseded => Duration::ZERO,
                (_, Some(CopyOutcome::Adopted { end })) if end >= log.end => Duration::ZERO,
                (_, Some(CopyOutcome::Adopted { .. })) => wait_for(log.uncopied_ms),
                _ => wait_for(log.span_ms),
            };
            longest = longest.max(wait);
        }
        Some(longest)
    }

    /// Returns the longest time that a log covers whose copy no other member has adopted.
    pub(super) fn unadopted_span_ms(&self, outcomes: &EndedCopies) -> u64 {
        let unadopted = self.logs.iter().filter(|log| {
            let outcome = log.copy.as_ref().and_then(|(id, _)| outcomes.find(*id));
            !matches!(outcome, Some(CopyOutcome::Adopted { .. }))
        });
        unadopted.map(|log| log.span_ms).max().unwrap_or(0)
    }

    /// Returns the number of records that no other member has adopted. Those of a superseded process count only if the
    /// holder of their copy is gone.
    pub(super) fn records_left(
        &self,
        outcomes: &EndedCopies,
        is_present: impl Fn(&NodeName) -> bool,
    ) -> u64 {
        let mut records: u64 = 0;
        for log in &self.logs {
            let outcome = log.copy.as_ref().and_then(|(id, _)| outcomes.find(*id));
            let left = match (&log.copy, outcome) {
                (Some((_, holder)), None) if !is_present(holder) => log.records,
                _ if self.is_superseded => 0,
                (_, Some(CopyOutcome::Adopted { end })) => {
                    log.end.saturating_sub(end).min(log.records)
                }
                _ => log.records,
            };
            records = records.saturating_add(left);
        }
        records
    }
}

fn wait_for(span_ms: u64) -> Duration {
    WAIT_BASE.saturating_add(Duration::from_millis(span_ms).saturating_mul(WAIT_FACTOR))
}

impl EndedCopies {
    pub(crate) fn find(&self, id: CopyId) -> Option<CopyOutcome> {
        self.by_id.get(&id).map(|(ended, _)| ended.outcome)
    }

    pub(super) fn delivered(&self, id: CopyId) -> u64 {
        self.by_id.get(&id).map_or(0, |(ended, _)| ended.delivered)
    }

    /// Keeps an outcome for the given time, at most its lifetime. Returns true if it is news.
    pub(super) fn keep(&mut self, now: Instant, id: CopyId, ended: Ended) -> bool {
        if let Some((known, _)) = self.by_id.get_mut(&id) {
            let is_news = ended.outcome > known.outcome || ended.delivered > known.delivered;
            known.outcome = known.outcome.max(ended.outcome);
            known.delivered = known.delivered.max(ended.delivered);
            return is_news;
        }
        self.by_id
            .insert(id, (ended, now + ended.kept_for.min(OUTCOME_LIFETIME)));
        if self.by_id.len() > OUTCOMES_MAX {
            let oldest = self.by_id.iter().min_by_key(|(_, (_, until))| *until);
            let oldest = oldest.map_or(id, |(id, _)| *id);
            self.by_id.remove(&oldest);
            return oldest != id;
        }
        true
    }

    /// Forgets the outcomes whose time is over.
    pub(super) fn expire(&mut self, now: Instant) {
        self.by_id.retain(|_, (_, until)| now < *until);
    }

    /// Returns each outcome with the time for which it is still kept.
    pub(super) fn list(&self, now: Instant) -> Vec<(CopyId, Ended)> {
        let mut list = Vec::with_capacity(self.by_id.len());
        for (id, (ended, until)) in &self.by_id {
            let kept_for = until.saturating_duration_since(now);
            list.push((*id, Ended { kept_for, ..*ended }));
        }
        list
    }
}
