//! The past of one component: its shares and sizes, and the rules that make findings of their deviations.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_system::Attempts;

use super::blame::NEW_NORMAL_AFTER;
use super::finding::{
    FLOW_STOPPED, Finding, NO_TARGETS, SERIES_GONE, SERIES_MULTIPLY, SOURCE_DROPPED, SOURCE_SILENT,
    STAGE_FAILS, STREAMS_MULTIPLY, TARGETS_GONE,
};
use super::level::{Levels, Outlier};
use super::share::Share;
use super::trial::{Failure, Trial};
use super::{Effect, Measure, Reading, Reload, Role, WINDOW_MIN};

/// The time in a window beyond the interval, for the duration of scrapes.
const SCRAPE_TIME: Duration = Duration::from_secs(5);
/// The longest window. Scrapes with a longer interval may not be seen in a trial.
const WINDOW_MAX: Duration = Duration::from_secs(305);
/// The least time without data after which a changed receiver is listed. Senders repeat a request sooner.
const SILENCE_MIN: Duration = Duration::from_secs(30);
/// The least number of lines of which none has succeeded, before this is listed.
const FAILURES_MIN: u64 = 20;
/// The least growth of a target's series that is listed, and the least that is a warning. A program that has just
/// started may add a few thousand.
const SERIES_RISE_MIN: f32 = 1000.0;
const SERIES_RISE_WARNING: u64 = 10_000;
/// The least growth of streams that is listed, and the number of streams that each file may have in addition.
const STREAMS_RISE_MIN: usize = 1000;
const STREAMS_PER_ORIGIN: usize = 10;
/// The least number of targets, or of series of a target, whose collapse is listed although no reload came before.
const FALL_FROM_MIN: u64 = 20;

/// The past of one component.
pub(super) struct History {
    last: Reading,
    window_began: Instant,
    /// True if a window has ended since the start or the last reload.
    has_observed: bool,
    read_at: Instant,
    had_data_at: Option<Instant>,
    /// The longest time between two readings that showed new data.
    longest_pause: Option<Duration>,
    /// The reload that has changed the component, as long as no data has come after it, and its time.
    silent_since: Option<(Arc<Reload>, Instant)>,
    /// The time of the last success of each measure.
    succeeded_at: BTreeMap<Measure, Instant>,
    /// The number of origins in the last window in which items passed as usual.
    normal_origins: Option<usize>,
    shares: BTreeMap<Measure, Share>,
    keys: Levels,
    series: Levels,
    streams: Levels,
    trial: Option<Trial>,
}

impl History {
    /// Creates the past of a component. Its attempts before this reading are ignored.
    pub(super) fn new(now: Instant, reading: &Reading) -> Self {
        let mut shares = BTreeMap::new();
        for (measure, attempts) in &reading.attempts {
            shares.insert(measure.clone(), Share::new(measure, *attempts));
        }
        History {
            last: Reading::default(),
            window_began: now,
            has_observed: false,
            read_at: now,
            had_data_at: None,
            longest_pause: None,
            silent_since: None,
            succeeded_at: BTreeMap::new(),
            normal_origins: None,
            shares,
            keys: Levels::default(),
            series: Levels::default(),
            streams: Levels::of_one(),
            trial: None,
        }
    }

    pub(super) fn handle_reading(&mut self, now: Instant, reading: Reading) {
        if let Some(trial) = &mut self.trial {
            trial.handle_reading(now, &reading);
        }
        self.note(now, reading);
        if now.duration_since(self.window_began) >= self.window() {
            self.close_shares(now, self.last.interval.is_some());
            self.close_levels(now);
            (self.window_began, self.has_observed) = (now, true);
        }
    }

    /// Handles a reload. `suspect` is `None` for one that cannot break anything.
    pub(super) fn handle_reload(
        &mut self,
        now: Instant,
        suspect: Option<&Arc<Reload>>,
        reading: Reading,
        trial: Option<Trial>,
    ) {
        self.trial = trial;
        let effect = reading.effect;
        if effect != Effect::None {
            // A part of a window has only some of the targets.
            self.close_shares(now, false);
            for (measure, share) in &mut self.shares {
                if effect > Effect::Receivers || *measure == Measure::Arrived {
                    share.handle_reload(suspect);
                }
            }
            (self.window_began, self.has_observed) = (now, false);
        }
        if effect > Effect::Receivers {
            // A new component has no past that the reload could have changed.
            let known = suspect.filter(|_| self.had_data_at.is_some());
            let keys = self.last.keys.map(|keys| keys as u64);
            self.keys.handle_reload(suspect, &[(0, keys)]);
            self.series.handle_reload(suspect, &self.last.targets);
            self.streams
                .handle_reload(known, &[(0, Some(self.last.streams as u64))]);
        }
        self.note(now, reading);
        if effect == Effect::Direct {
            self.silent_since = suspect.map(|reload| (reload.clone(), now));
        }
    }

    pub(super) fn last(&self) -> &Reading {
        &self.last
    }

    pub(super) fn has_observed(&self) -> bool {
        self.has_observed
    }

    /// True if the component has passed nothing on for a window, or none of its data has arrived.
    pub(super) fn is_idle(&self, now: Instant) -> bool {
        let mut measures = self.shares.keys();
        measures.any(|measure| {
            matches!(
                measure,
                Measure::Passed | Measure::Arrived | Measure::Scrapes
            ) && !self.has_succeeded(now, measure)
        })
    }

    /// True if the component is unhealthy, or its data does not leave.
    pub(super) fn is_failing(&self, now: Instant) -> bool {
        let Reading {
            trouble,
            delay,
            waiting,
            ..
        } = &self.last;
        let is_losing =
            self.collapsed_measures().contains(&Measure::Kept) || self.all_lost().is_some();
        let is_stuck = (*waiting > 0 || is_losing) && !self.has_succeeded(now, &Measure::Kept);
        trouble.is_some() || delay.is_some() || self.last.is_unanswered || is_stuck
    }

    pub(super) fn collapsed_measures(&self) -> Vec<Measure> {
        let collapsed = self
            .shares
            .iter()
            .filter(|(_, share)| share.collapsed().is_some());
        collapsed.map(|(measure, _)| measure.clone()).collect()
    }

    /// Returns the figures of a share that has collapsed after a reload, and has had no success for a window.
    pub(super) fn stopped(&self, now: Instant, measure: &Measure) -> Option<String> {
        let share = self.shares.get(measure)?;
        let (low, percent) = share.suspect().and(share.collapsed())?;
        let what = match measure {
            Measure::Arrived => "batches reach a destination",
            Measure::Kept => "items are not lost",
            Measure::Scrapes => "scrapes succeed",
            Measure::Passed | Measure::Stage(_) => "items are passed on",
        };
        (!self.has_succeeded(now, measure)).then(|| figures(low, what, percent))
    }

    /// Returns the number of items if the component has lost all that it has ever had.
    pub(super) fn all_lost(&self) -> Option<u64> {
        self.shares.get(&Measure::Kept)?.never_succeeds()
    }

    /// True if the component has dropped all samples of shared targets, and no sink behind it has data on this member.
    pub(super) fn drops_shared_samples(&self) -> bool {
        let Reading {
            interval,
            role,
            is_shared,
            leads_to_idle_sinks,
            ..
        } = self.last;
        let passed = self.shares.get(&Measure::Passed);
        (interval.is_some() || role == Role::Sink)
            && is_shared
            && leads_to_idle_sinks
            && passed.and_then(Share::never_succeeds).is_some()
    }

    /// Returns the length of a window if the last reload has affected the component, and otherwise zero.
    pub(super) fn affected_window(&self) -> Duration {
        self.trial
            .as_ref()
            .map_or(Duration::ZERO, |_| self.window())
    }

    /// True if the component may still fail its trial.
    pub(super) fn is_open(&self) -> bool {
        let trial = self.trial.as_ref();
        trial.is_some_and(|trial| trial.is_open(&self.last))
    }

    /// True if the component's trial fails unless its endpoint answers before the end.
    pub(super) fn awaits_answer(&self) -> bool {
        let trial = self.trial.as_ref();
        trial.is_some_and(|trial| trial.awaits_answer(&self.last))
    }

    pub(super) fn failure(&self, now: Instant) -> Option<Failure> {
        self.trial.as_ref()?.failure(now, self)
    }

    pub(super) fn add_findings(&self, findings: &mut Vec<Finding>) {
        for (measure, share) in &self.shares {
            findings.extend(match measure {
                Measure::Passed => self.stopped_flow(share),
                Measure::Stage(name) => self.failing_stage(name, share),
                Measure::Arrived => self.dropped_source(share),
                Measure::Kept | Measure::Scrapes => None,
            });
        }
        findings.extend(self.silent_source());
        findings.extend(self.fallen_keys());
        findings.extend(self.fallen_series());
        findings.extend(self.risen_series());
        findings.extend(self.risen_streams());
    }

    fn stopped_flow(&self, share: &Share) -> Option<Finding> {
        let Reading { id, interval, .. } = &self.last;
        // An empty `forward_to` has its own entry.
        if !self.last.is_connected {
            return None;
        }
        // Lines may all be unwanted for a night. The same targets bring the same samples at any time.
        let is_constant = interval.is_some();
        let (text, is_fault) = if let Some((low, percent)) = share.collapsed() {
            let text = figures(low, "items are passed on", percent);
            (
                text,
                is_constant && self.normal_origins == self.last.origins,
            )
        } else {
            let least = if interval.is_some() { 1 } else { FAILURES_MIN };
            let tried = share.never_succeeds().filter(|tried| *tried >= least)?;
            let text = format!("0 of {tried} items are passed on");
            // The rules of a sink have only samples, wherever these come from.
            let has_samples = is_constant || self.last.role == Role::Sink;
            (text, has_samples && self.last.leads_to_idle_sinks)
        };
        let cause = share.collapsed().and(share.suspect());
        let mut finding = Finding::new(id, FLOW_STOPPED, text).after(cause);
        if is_fault && !self.last.is_shared {
            finding.warn();
        }
        Some(finding)
    }

    fn dropped_source(&self, share: &Share) -> Option<Finding> {
        let text = self.stopped(self.read_at, &Measure::Arrived)?;
        Some(Finding::new(&self.last.id, SOURCE_DROPPED, text).after(share.suspect()))
    }

    /// Lists a receiver that has had no data since its arguments changed, for much longer than ever before.
    fn silent_source(&self) -> Option<Finding> {
        let (reload, since) = self.silent_since.as_ref()?;
        let (silence, pause) = (self.read_at - *since, self.longest_pause?);
        let is_receiver = self.last.role == Role::Source && self.last.keys.is_none();
        // A source that was quiet before the reload proves nothing.
        let was_busy = *since - self.had_data_at? <= pause.max(WINDOW_MIN);
        let is_long = (SILENCE_MIN.max(2 * pause)..NEW_NORMAL_AFTER).contains(&silence);
        let text = format!(
            "no item has come, normally one at least every {} s",
            pause.as_secs()
        );
        (is_receiver && was_busy && is_long)
            .then(|| Finding::new(&self.last.id, SOURCE_SILENT, text).after(Some(reload)))
    }

    fn failing_stage(&self, name: &str, share: &Share) -> Option<Finding> {
        let what = format!("lines are parsed by {name}");
        let text = match share.collapsed() {
            Some((low, percent)) => figures(low, &what, percent),
            None => {
                let tried = share.never_succeeds()?;
                (tried >= FAILURES_MIN).then(|| format!("0 of {tried} {what}"))?
            }
        };
        let cause = share.collapsed().and(share.suspect());
        Some(Finding::new(&self.last.id, STAGE_FAILS, text).after(cause))
    }

    fn fallen_keys(&self) -> Option<Finding> {
        let Outlier { size, normal, .. } = self.keys.fallen.worst?;
        let cause = self.keys.fallen.blame.suspect();
        let fault = if size == 0 { NO_TARGETS } else { TARGETS_GONE };
        let text = format!("{size} targets or files, normally {normal}");
        (cause.is_some() || normal >= FALL_FROM_MIN)
            .then(|| Finding::new(&self.last.id, fault, text).after(cause))
    }

    fn fallen_series(&self) -> Option<Finding> {
        let fallen = &self.series.fallen;
        let worst = fallen.worst?;
        // One of many targets may have restarted by chance.
        let is_general = 2 * fallen.count > self.series.count();
        let cause = fallen.blame.suspect().filter(|_| is_general);
        (cause.is_some() || worst.normal >= FALL_FROM_MIN).then(|| {
            self.of_target(SERIES_GONE, worst, fallen.count)
                .after(cause)
        })
    }

    fn risen_series(&self) -> Option<Finding> {
        let risen = &self.series.risen;
        let worst = risen.worst?;
        let mut finding = self.of_target(SERIES_MULTIPLY, worst, risen.count);
        if worst.size >= worst.normal + SERIES_RISE_WARNING {
            finding = finding.after(risen.blame.suspect());
            finding.warn();
        }
        Some(finding)
    }

    fn risen_streams(&self) -> Option<Finding> {
        let risen = &self.streams.risen;
        let Outlier { size, normal, .. } = risen.worst?;
        let text = match normal {
            0 => format!("{size} streams"),
            _ => format!("{size} streams, normally {normal}"),
        };
        let mut finding =
            Finding::new(&self.last.id, STREAMS_MULTIPLY, text).after(risen.blame.suspect());
        // Senders that push may have any number of streams.
        if self.last.origins.is_some() {
            finding.warn();
        }
        Some(finding)
    }

    fn of_target(&self, fault: alloy_system::Fault, worst: Outlier, count: usize) -> Finding {
        let mut text = format!("{} series, normally {}", worst.size, worst.normal);
        if count > 1 {
            text += &format!(", and {} more such targets", count - 1);
        }
        let mut finding = Finding::new(&self.last.id, fault, text);
        finding.target = Some(worst.key);
        finding
    }

    /// Stores a reading, and notes which of its counts have risen.
    fn note(&mut self, now: Instant, reading: Reading) {
        if reading.taken > self.last.taken {
            let pause = self.had_data_at.replace(now).map(|at| now - at);
            // A silence that a reload has caused is not normal.
            if self.silent_since.take().is_none() {
                self.longest_pause = self.longest_pause.max(pause);
            }
        }
        for (measure, attempts) in &reading.attempts {
            let before = self
                .last
                .attempts
                .iter()
                .find(|(known, _)| known == measure);
            if attempts.succeeded > before.map_or(0, |(_, before)| before.succeeded) {
                self.succeeded_at.insert(measure.clone(), now);
            }
        }
        (self.last, self.read_at) = (reading, now);
    }

    fn has_succeeded(&self, now: Instant, measure: &Measure) -> bool {
        let at = self.succeeded_at.get(measure);
        at.is_some_and(|at| now < *at + self.window())
    }

    fn window(&self) -> Duration {
        let interval = self.last.interval.unwrap_or_default();
        (interval + SCRAPE_TIME).clamp(WINDOW_MIN, WINDOW_MAX)
    }

    fn close_shares(&mut self, now: Instant, is_periodic: bool) {
        for (measure, attempts) in &self.last.attempts {
            let share = self
                .shares
                .entry(measure.clone())
                .or_insert_with(|| Share::new(measure, Attempts::default()));
            share.close_window(now, *attempts, is_periodic && *measure != Measure::Kept);
            if *measure == Measure::Passed && share.collapsed().is_none() {
                self.normal_origins = self.last.origins;
            }
        }
        let attempts = &self.last.attempts;
        self.shares
            .retain(|measure, _| attempts.iter().any(|(known, _)| known == measure));
    }

    fn close_levels(&mut self, now: Instant) {
        let keys = self.last.keys.map(|keys| keys as u64);
        self.keys.close_window(now, &[(0, keys)], f32::INFINITY);
        self.series
            .close_window(now, &self.last.targets, SERIES_RISE_MIN);
        let least_rise = STREAMS_RISE_MIN + STREAMS_PER_ORIGIN * self.last.origins.unwrap_or(0);
        let streams = Some(self.last.streams as u64).filter(|streams| *streams > 0);
        self.streams
            .close_window(now, &[(0, streams)], least_rise as f32);
    }
}

fn figures(low: Attempts, what: &str, normal_percent: f64) -> String {
    let decimals = if normal_percent < 1.0 { 2 } else { 0 };
    format!(
        "{} of {} {what}, normally {normal_percent:.decimals$} %",
        low.succeeded, low.tried
    )
}
