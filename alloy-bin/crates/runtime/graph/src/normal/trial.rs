//! The faults of one component that count against a new configuration. Each is something that worked right before it.

use std::time::{Duration, Instant};

use super::history::History;
use super::{Effect, Measure, Reading, Role};

/// The time for which a component has to be unhealthy before its trial fails. A start may fail once.
const TROUBLE_TIME: Duration = Duration::from_secs(10);

/// The state of a component that the last reload has affected.
pub(super) struct Trial {
    effect: Effect,
    /// True if the component was unhealthy, or did not deliver, before the reload.
    was_failing: bool,
    /// The shares that had collapsed before the reload.
    collapsed_before: Vec<Measure>,
    had_keys: bool,
    delivered_before: u64,
    trouble: Option<Trouble>,
}

/// A fault that the component has reported since the reload, and that has not ended.
struct Trouble {
    since: Instant,
    text: String,
    /// The number of delivered items at the last report, if items of a sink were waiting then.
    delivered: Option<u64>,
}

/// A fault of a component, with its figures.
pub(super) enum Failure {
    /// Rules drop all its data on this member.
    Drops(String),
    /// All its scrapes fail on this member.
    Misses(String),
    /// The component is unhealthy, delivers nothing, or has lost all targets.
    Fails(String),
}

impl Trial {
    /// Begins the trial of a component. `history` ends before the reload, and `reading` is from after it.
    pub(super) fn new(history: &History, reading: &Reading, was_failing: bool) -> Self {
        Trial {
            effect: reading.effect,
            was_failing,
            collapsed_before: history.collapsed_measures(),
            had_keys: history.last().keys.is_some_and(|keys| keys > 0),
            delivered_before: reading.delivered,
            trouble: None,
        }
    }

    pub(super) fn handle_reading(&mut self, now: Instant, reading: &Reading) {
        let Some(text) = self.reported_trouble(reading) else {
            // A sink that hands its backlog to other members has no failing request either. Only a delivery shows that it works.
            self.trouble
                .take_if(|trouble| trouble.delivered != Some(reading.delivered));
            return;
        };
        let is_waiting = reading.role == Role::Sink && reading.waiting > 0;
        // The first text has the cause, and later ones may only have its effects.
        let trouble = self.trouble.get_or_insert_with(|| Trouble {
            since: now,
            text: text.clone(),
            delivered: None,
        });
        trouble.delivered = is_waiting.then_some(reading.delivered);
    }

    /// True if the component may still fail: it has just become unhealthy, or has not delivered yet.
    pub(super) fn is_open(&self, reading: &Reading) -> bool {
        self.trouble.is_some()
            || self.awaits_answer(reading)
            || reading.waiting > 0 && self.has_not_delivered(reading)
    }

    /// True if the sink has changed, and its endpoint no longer answers.
    pub(super) fn awaits_answer(&self, reading: &Reading) -> bool {
        reading.is_unanswered && self.effect == Effect::Direct && !self.was_failing
    }

    pub(super) fn failure(&self, now: Instant, history: &History) -> Option<Failure> {
        let reading = history.last();
        let stopped = |measure: Measure| {
            let is_new = !self.collapsed_before.contains(&measure);
            history.stopped(now, &measure).filter(|_| is_new)
        };
        // Each scrape has the same series. The next lines or spans of a source may differ from the dropped ones.
        let dropped_scrapes = || reading.interval.and_then(|_| stopped(Measure::Arrived));
        if let Some(why) = stopped(Measure::Passed).or_else(dropped_scrapes) {
            return Some(Failure::Drops(why));
        }
        if let Some(trouble) = &self.trouble
            && now >= trouble.since + TROUBLE_TIME
        {
            return Some(Failure::Fails(trouble.text.clone()));
        }
        if let Some(why) = stopped(Measure::Kept).filter(|_| !self.was_failing) {
            return Some(Failure::Fails(why));
        }
        if let Some(lost) = history
            .all_lost()
            .filter(|_| self.has_not_delivered(reading))
        {
            return Some(Failure::Fails(format!("all {lost} items are lost")));
        }
        // An empty list in the file is meant.
        if self.had_keys
            && reading.has_suppliers
            && reading.keys == Some(0)
            && history.has_observed()
            && self.effect > Effect::Receivers
        {
            return Some(Failure::Fails(
                "it has no targets or files any more".to_owned(),
            ));
        }
        stopped(Measure::Scrapes).map(Failure::Misses)
    }

    fn has_not_delivered(&self, reading: &Reading) -> bool {
        let is_changed_sink = self.effect == Effect::Direct && reading.role == Role::Sink;
        is_changed_sink && !self.was_failing && reading.delivered == self.delivered_before
    }

    /// Returns a trouble that began after the reload. The outage of an endpoint counts only if its sink has changed.
    fn reported_trouble<'a>(&self, reading: &'a Reading) -> Option<&'a String> {
        let delay = reading
            .delay
            .as_ref()
            .filter(|_| self.effect == Effect::Direct);
        let is_new = !self.was_failing && self.effect > Effect::Receivers;
        reading.trouble.as_ref().or(delay).filter(|_| is_new)
    }
}
