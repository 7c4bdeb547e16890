//! [`Health`]: compares the age of this member's oldest undelivered record with that of the other members.
//!
//! The member is unable when that age is above 10 s, and has not fallen for as long, while others deliver on time. The limit is
//! higher if they have been late, too, so a fault that all share moves nothing. The member takes its work back when no other
//! delivers any more, unless it cannot reach the destination at all and most members have work. While all jobs of a pipeline fail, it has no records, and the time of these failures counts as that age.
//!
//! If only requests with records fail, the cause is either this member's path or the records, which would stop the next member,
//! too. So the member first gives only its backlog away, as a [`Trial`], and gives up its work if that is delivered. Only one
//! member or fewer than half of them do that at the same time, and only if another member gets records through. That member's
//! empty requests prove no more than this one's. If the answers are about the records' tenants, the cause is known, and the member
//! keeps its work.
//!
//! Without empty requests, as in a pipeline, a member that delivers nothing also gives up beside idle ones: see [`Attempts`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use alloy_wal::Wal;

use super::attempts::{Attempts, Situation};
use super::context::Context;
use super::sent_log::SentLog;
use super::trial::{Trial, Verdict};
use super::types::{Action, Inability, LogName};
use crate::dispatch::backlogs::sender_state::{Pace, SenderState};
use crate::timeouts::{ANSWER_TIMEOUT, HEALTH_INTERVAL};

/// The fall of the lag that counts as progress. A smaller one is only the rhythm of the requests.
const CATCH_UP_MIN: Duration = Duration::from_secs(1);
/// The time before an unable member tries again for the first time. The handover adds 10 s, so the keys are back in a minute.
const REST_MIN: Duration = Duration::from_secs(45);
/// The lag at which this member is unable, if the others have had no delay.
const LAG_MAX: Duration = Duration::from_secs(10);
/// The multiple of the others' delay that is added to it. If 70 % of all requests fail, one of 10,000 takes that long.
const DELAY_FACTOR: u32 = 20;
/// The time in which a delay is half forgotten. So after an outage a member has 45 s to end its back-off.
const DELAY_HALF_LIFE: Duration = Duration::from_secs(30);
/// The age up to which another member's delivery counts. Members send every 5 s, and report every 5 s.
const DELIVERY_AGE_MAX: Duration = Duration::from_secs(12);
/// The longest time before an unable member tries again.
const REST_MAX: Duration = Duration::from_secs(3600);
/// The time after which one sync hangs. A slow one takes up to 6 s, and the keys have to move within 15 s.
const SYNC_HANGS_AFTER: Duration = Duration::from_secs(7);

/// The results of this member's requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// A number that grows when the destination takes records, or refuses them for good.
    pub answers: u64,
    /// True if the last request has failed, and will be repeated.
    pub is_failing: bool,
    /// True if the log refuses records, because its disk is full or broken.
    pub is_unwritable: bool,
}

/// The ability of this member to store and to deliver.
#[derive(Default)]
pub(super) struct Health {
    pub(super) progress: Progress,
    /// The time at which the destination has last taken records.
    answered_at: Option<Instant>,
    /// True if the own log has delivered all that it may before its window ends. Failures are then those of adopted logs.
    pub(super) is_own_log_stopped: bool,
    /// True if the destination refuses the tenants of all records that fail.
    pub(super) are_tenants_refused: bool,
    /// The time for which every job of this member has failed.
    pub(super) jobs_failing_for: Duration,
    /// The time by which the oldest record was overdue at the last look, and the time of that look.
    overdue: Duration,
    looked_at: Option<Instant>,
    /// The lowest value of `overdue` while other members were on time, and for how long they have been since then. While this
    /// member is unable, `stuck_for` is the time for which no other has delivered.
    lowest: Duration,
    stuck_for: Duration,
    /// The longest time by which a record of the member's own log was overdue, which fades.
    delay: Duration,
    on_time_ms: u64,
    /// True if that time is the one of an empty request.
    pub(super) is_only_probing: bool,
    answers_on_time: u64,
    unable_since: Option<Instant>,
    /// True if several members, and more than a third of all, have been without their work together with this one.
    is_one_of_many: bool,
    /// True if the member would give up its work now, if it knew that its records are not the cause.
    is_trial_due: bool,
    trial: Option<Trial>,
    /// The time before the member tries again. It doubles with each relapse, and is zero once a record is on time or an empty
    /// request fails. Until then, empty requests have passed beside late records, so they say nothing about this member.
    rest: Duration,
    /// The log's number of syncs while a record waits for one, and the time by which the next should have returned.
    sync_due: Option<(u64, Instant)>,
    is_hanging: bool,
    probe: Probe,
    /// The moves to idle members. `None` if idle members send empty requests, and so show whether they could deliver.
    pub(super) attempts: Option<Attempts>,
    /// True if the member has given up its work in such a move.
    is_attempt: bool,
}

/// The empty requests of a member that has no record to send, or whose records fail. They never make it unable.
#[derive(Default)]
struct Probe {
    began: Option<Instant>,
    answered: Option<Instant>,
    next: Option<Instant>,
    has_failed: bool,
    answers: u64,
}

impl Health {
    pub(super) fn set_progress(&mut self, now: Instant, progress: Progress) {
        if progress.answers != self.progress.answers {
            self.answered_at = Some(now);
        }
        self.progress = progress;
    }

    /// Returns true if the destination takes this member's records, although some of them may keep failing.
    pub(super) fn is_delivering(&self, now: Instant) -> bool {
        let is_failing = self.progress.is_failing && !self.is_own_log_stopped;
        self.answered_at
            .is_some_and(|at| !is_failing || now < at + DELIVERY_AGE_MAX)
    }

    /// Returns true if another member should deliver this member's late records.
    pub(super) fn needs_relief(&self, logs: &BTreeMap<LogName, SentLog>) -> bool {
        self.inability().is_some() || self.trial.as_ref().is_some_and(|trial| trial.is_here(logs))
    }

    /// Returns a number that grows when the destination answers.
    pub(super) fn successes(&self) -> u64 {
        self.progress.answers + self.probe.answers
    }

    pub(super) fn pace(&self, lead_ms: u64) -> Pace {
        Pace {
            lead_ms,
            on_time_ms: self.on_time_ms,
            delay_ms: self.delay.as_millis() as u64,
        }
    }

    pub(super) fn is_able(&self) -> bool {
        self.overdue < ANSWER_TIMEOUT && self.inability().is_none() && !self.progress.is_unwritable
    }

    pub(super) fn inability(&self) -> Option<Inability> {
        match self.unable_since {
            Some(_) => Some(Inability::CannotDeliver),
            None => self.is_hanging.then_some(Inability::CannotStore),
        }
    }

    /// Returns true if this member has given up its work, and no empty request has passed since then or the last one has failed.
    pub(super) fn is_unanswered(&self) -> bool {
        let answered = self.probe.answered;
        self.unable_since
            .is_some_and(|since| answered.is_none_or(|at| at < since))
    }

    /// Finds out whether the disk hangs. A record can wait for several slow syncs, so each that returns restarts the time.
    pub(super) fn watch_syncs(&mut self, now: Instant, wal: &dyn Wal, interval: Duration) {
        let (log, syncs) = (wal.watermarks(), wal.file_syncs());
        let is_waiting = log.durable < log.staged;
        // A log that refuses records may still sync its cursors.
        let is_writable = !self.progress.is_unwritable;
        self.sync_due
            .take_if(|(before, _)| !is_waiting || is_writable && syncs > *before);
        if self.sync_due.is_none() && is_waiting {
            self.sync_due = Some((syncs, now + interval + SYNC_HANGS_AFTER));
        }
        self.is_hanging = self.sync_due.is_some_and(|(_, due)| now >= due);
    }

    /// Notes an acknowledged record. If it is on time, older ones wait for their own reasons, such as a tenant's rate
    /// limit, and would wait on any member.
    pub(super) fn handle_delivered(&mut self, now_ms: u64, overdue: Duration) {
        if overdue < ANSWER_TIMEOUT && self.answers_on_time != self.progress.answers {
            self.answers_on_time = self.progress.answers;
            self.on_time_ms = now_ms;
            self.is_only_probing = false;
            self.rest = Duration::ZERO;
            self.recover();
        }
    }

    pub(super) fn handle_probed(&mut self, now: Instant, now_ms: u64, is_answered: bool) {
        let began = self.probe.began.take();
        let is_answered = is_answered && began.is_some_and(|began| now < began + ANSWER_TIMEOUT);
        self.probe.answered = is_answered.then_some(now);
        if is_answered && self.unable_since.is_none() && self.overdue < ANSWER_TIMEOUT {
            self.probe.answers += 1;
            if self.rest.is_zero() {
                self.on_time_ms = now_ms;
                self.is_only_probing = true;
            }
        } else if is_answered && self.probe.has_failed {
            self.recover();
        } else if !is_answered {
            self.rest = Duration::ZERO;
        }
        self.probe.next = Some(now + HEALTH_INTERVAL);
        self.probe.has_failed = !is_answered && self.unable_since.is_some();
    }

    /// Forgets the probe that will not be answered, because the logs are closed. They may open for another address, so an
    /// unable member tries again as soon as a probe passes.
    pub(super) fn forget_probe(&mut self) {
        self.probe.began = None;
        self.probe.has_failed = self.unable_since.is_some();
    }

    pub(super) fn probe(&mut self, context: &mut Context) {
        if self.probe.began.is_none() && self.probe.next.is_none_or(|next| context.now >= next) {
            self.probe.began = Some(context.now);
            context.actions.push_back(Action::Probe);
        }
    }

    /// Takes the time by which the oldest record is overdue that waits for nothing but the destination, in all logs and in
    /// the member's own.
    pub(super) fn advance(&mut self, context: &mut Context, overdue: Duration, own: Duration) {
        let now = context.now;
        // A step of the clock, a stall or an adopted log raises the age at once.
        let has_jumped = overdue > self.overdue + ANSWER_TIMEOUT;
        let overdue = overdue.max(self.jobs_failing_for);
        let elapsed = now - self.looked_at.replace(now).unwrap_or(now);
        let fading = 0.5_f64.powf(elapsed.div_duration_f64(DELAY_HALF_LIFE));
        // Adopted records have aged on another member. As a delay, they would keep the next late member from giving up.
        let delay = own.max(self.jobs_failing_for).min(ANSWER_TIMEOUT);
        self.delay = self.delay.mul_f64(fading).max(delay);
        self.overdue = overdue;
        self.is_trial_due = false;
        self.follow_attempts(context);
        if let Some(since) = self.unable_since {
            let rest = if self.probe.has_failed {
                REST_MAX
            } else {
                self.rest
            };
            // Some member has to own the keys.
            let others = || context.backlogs.present().map(|(_, other)| other);
            let is_needed = others().all(|other| other.has_given_up);
            // A member that adopts a backlog is late, but it delivers. One without records of its own is neither.
            // After an attempt, the next member may be broken, too, and has to get the time to try a third one.
            let is_shared = !self.is_attempt
                && others().any(|other| !other.is_able && !other.has_given_up)
                && !others().any(|other| is_on_time(other, now));
            // A fault that reaches the members in turn must not leave all work to the last one. Otherwise a member that
            // cannot reach the destination would only have stale keys when that is back.
            let given_up = 1 + others().filter(|other| other.has_given_up).count();
            self.is_one_of_many |= given_up > 1 && 3 * given_up > 1 + others().count();
            self.stuck_for = match is_shared && (self.is_one_of_many || !self.probe.has_failed) {
                true => self.stuck_for + elapsed,
                false => Duration::ZERO,
            };
            if is_needed || self.stuck_for >= ANSWER_TIMEOUT || now >= since + rest {
                return self.recover();
            }
            self.probe(context);
        } else if overdue < ANSWER_TIMEOUT {
            self.stuck_for = Duration::ZERO;
            self.lowest = overdue;
        } else {
            let Some(delay) = delay_of_others(context) else {
                self.lowest = overdue;
                // The others are late, too, so the time so far was the beginning of a fault that all share.
                let mut others = context.backlogs.present();
                if others.any(|(_, other)| !other.is_able && !other.has_given_up) {
                    self.stuck_for = Duration::ZERO;
                }
                return self.try_idle_members(context);
            };
            self.stuck_for += elapsed;
            if has_jumped || overdue + CATCH_UP_MIN < self.lowest {
                self.lowest = overdue;
                self.stuck_for = Duration::ZERO;
            }
            // A log is paused while it is given away, so no request fails then.
            let is_failing = self.progress.is_failing || self.trial.is_some();
            let answered = self.probe.answered.filter(|_| is_failing);
            let may_be_data = answered.is_some_and(|at| now < at + ANSWER_TIMEOUT);
            if is_failing {
                self.probe(context);
                let may_be_path = !self.are_tenants_refused && do_records_pass(context);
                if may_be_data && !(may_be_path && may_one_more_give_up(context)) {
                    return;
                }
            }
            let has_lasted = self.stuck_for.min(overdue) >= LAG_MAX + delay * DELAY_FACTOR;
            // A member that is not heard may have been on time only before a fault that all share.
            let mut others = context.backlogs.heard(now);
            if has_lasted && others.any(|other| other.is_able && is_on_time(other, now)) {
                match may_be_data {
                    true => self.is_trial_due = true,
                    false => self.give_up(now),
                }
            }
        }
    }

    /// Gives up the work if this member has delivered nothing for long enough, and another one has no fault as far as it knows.
    fn try_idle_members(&mut self, context: &Context) {
        let now = context.now;
        if let Some(attempts) = &mut self.attempts
            && context.backlogs.heard(now).any(|other| other.is_able)
            && attempts.begin_if_due(now)
        {
            self.give_up(now);
            self.is_attempt = true;
        }
    }

    fn follow_attempts(&mut self, context: &Context) {
        let now = context.now;
        let Some(attempts) = &mut self.attempts else {
            return;
        };
        let others = || context.backlogs.present().map(|(_, other)| other);
        let is_late = self.unable_since.is_none() && self.overdue >= ANSWER_TIMEOUT;
        let is_delivering = self.answered_at.is_some_and(|at| now < at + ANSWER_TIMEOUT);
        let is_another_late = others().any(|other| !other.is_able && !other.has_given_up);
        let situation = if is_late && !is_delivering && !is_another_late {
            Situation::OnlyThisIsStuck
        } else if is_late || is_another_late {
            Situation::SomeAreLate
        } else if is_delivering || others().any(|other| is_on_time(other, now)) {
            Situation::SomeDeliver
        } else {
            Situation::AllAreIdle
        };
        attempts.follow(now, situation);
    }

    /// Begins or ends the trial that tells a fault of this member's path from one of its records.
    pub(super) fn follow_trial(&mut self, context: &Context, logs: &BTreeMap<LogName, SentLog>) {
        if self.is_trial_due && self.trial.is_none() {
            self.trial = Trial::begin(context.now, logs);
        }
        let verdict = match &mut self.trial {
            Some(trial) => trial.verdict(context, logs, self.progress.answers),
            None => Verdict::Unknown,
        };
        match verdict {
            Verdict::Pending => {}
            Verdict::Delivered if may_one_more_give_up(context) => self.give_up(context.now),
            Verdict::Unknown if self.is_trial_due => self.give_up(context.now),
            Verdict::Delivered | Verdict::Unknown => self.trial = None,
        }
    }

    fn give_up(&mut self, now: Instant) {
        (self.unable_since, self.trial) = (Some(now), None);
        (self.is_one_of_many, self.is_attempt) = (false, false);
        self.stuck_for = Duration::ZERO;
        self.rest = (self.rest * 2).clamp(REST_MIN, REST_MAX);
    }

    fn recover(&mut self) {
        self.trial = None;
        self.stuck_for = Duration::ZERO;
        self.unable_since = None;
        self.probe.has_failed = false;
    }
}

/// Returns true if another member delivers records on time, and not only empty requests.
fn do_records_pass(context: &Context) -> bool {
    let mut others = context.backlogs.present().map(|(_, other)| other);
    others.any(|other| other.is_able && !other.is_only_probing && is_on_time(other, context.now))
}

/// Returns true if no other member has given up its work, or if most members keep theirs without this one.
fn may_one_more_give_up(context: &Context) -> bool {
    let others = || context.backlogs.present();
    let given_up = others().filter(|(_, other)| other.has_given_up).count();
    given_up == 0 || given_up + 1 < others().count() - given_up
}

/// Returns true if the member has delivered a record on time lately.
fn is_on_time(other: &SenderState, now: Instant) -> bool {
    other.pace.is_some_and(|pace| {
        let age_ms = other.stamp_at(now).saturating_sub(pace.on_time_ms);
        Duration::from_millis(age_ms) < DELIVERY_AGE_MAX
    })
}

/// Returns the median delay of the members that deliver on time, or `None` if none does.
fn delay_of_others(context: &Context) -> Option<Duration> {
    let mut delays = Vec::new();
    for (_, other) in context.backlogs.present() {
        let Some(pace) = other.pace else { continue };
        if other.is_able && is_on_time(other, context.now) {
            delays.push(Duration::from_millis(pace.delay_ms).min(ANSWER_TIMEOUT));
        }
    }
    delays.sort_unstable();
    delays.get(delays.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_that_has_never_failed_ends_the_rest_only_after_the_logs_were_closed() {
        for was_closed in [true, false] {
            let now = Instant::now();
            let mut health = Health {
                unable_since: Some(now),
                rest: REST_MIN,
                ..Health::default()
            };
            if was_closed {
                health.forget_probe();
            }
            health.probe.began = Some(now);
            health.handle_probed(now, 0, true);
            assert_eq!(health.inability().is_none(), was_closed);
        }
    }
}
