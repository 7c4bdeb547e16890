//! [`Balancer`]: the gossip of loads, and the time at which keys move.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::plan::{LIMIT, Loaded, Situation};
use super::wire::{AGE_UNKNOWN, MARK, Message, Report};
use super::workload::{KeyCost, Load, Workload};
use crate::hash::mix;
use crate::membership::{Member, NodeName, Phase, View};
use crate::timeouts::ROUND_INTERVAL;

/// Age from which a member's load no longer counts, in tenths of a second.
const AGE_MAX: u16 = 600;
/// The shortest interval in which the times below are counted. Costs are sampled at most this often.
pub(super) const INTERVAL_MIN: Duration = Duration::from_secs(4);
/// After a change of the members, no key moves until the new owners have measured their keys: for this time, or for
/// two intervals. A member that restarts is usually back by then.
const SETTLING_MIN: Duration = Duration::from_secs(30);
/// Members above this multiple of the mean begin this much earlier than the others. Their keys are large, and need the room
/// that small ones would fill.
const URGENT: f64 = 1.25;
const PRECEDENCE: Duration = Duration::from_secs(6);
/// The number of intervals after a change of the members in which a load above the lower limit already moves keys. This
/// leaves room for noise afterwards.
const FINE_TUNING_INTERVALS: u32 = 19;
const LOWER_LIMIT: f64 = 1.04;
/// At other times, a member has to be overloaded for this many intervals, by more than this many standard errors.
const OVERLOAD_INTERVALS: u32 = 2;
const STANDARD_ERRORS: f64 = 4.0;

/// A member splits its heaviest affinity if it is above this multiple of the mean after so many rounds without an offer.
const SPLIT_LIMIT: f64 = 1.12;
const SPLIT_ROUNDS: usize = 4;

/// Keeps the load of a member near its share. There is one instance per member, for all its groups of keys; the
/// `HandoverDriver` has one.
///
/// # Promises
/// 1. Within 90 s or 20 intervals of the costs, whichever is longer, no member has more than 1.10 times the mean load for
///    its weight, as far as the costs and the zones of the keys allow it and the excess is larger than the noise.
/// 2. After that, no key moves while the costs are steady or vary at random by 20 %.
/// 3. Nothing moves while the cluster has a member that does not speak version 4 of the protocol.
///
/// The search tries single keys, and exchanges of one key for several. It can miss a better distribution of a few large keys.
pub struct Balancer {
    me: NodeName,
    view: Arc<View>,
    /// The last report of each member of the view, with its time in tenths of a second since `started`.
    reports: Vec<Option<(i64, Report)>>,
    started: Instant,
    load: Load,
    is_paused: bool,
    /// True if this member gives keys away although it is paused, if it is far above its share.
    #[doc(hidden)]
    pub may_shed: bool,
    /// The last change of the active members, and the first one of those that have followed each other closely.
    changed_at: Instant,
    first_changed_at: Instant,
    overloaded_since: Option<Instant>,
    round_at: Instant,
    rounds: u64,
    exchanges: usize,
    /// The caller empties this after each call, which adds at most one message for each member.
    outbox: VecDeque<(NodeName, Bytes)>,
}

impl std::fmt::Debug for Balancer {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Balancer")
            .field("me", &self.me)
            .field("load", &self.load)
            .finish_non_exhaustive()
    }
}

/// The load of an active member.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct MemberLoad {
    /// The member's name.
    pub name: NodeName,
    /// The sum of the costs of its keys, per second.
    pub per_second: f64,
    /// The load divided by the member's even share of all loads; 1 if no member has a load.
    pub relative: f64,
}

impl Balancer {
    /// Creates a balancer without members.
    pub fn new(now: Instant, me: NodeName) -> Self {
        // The members take their rounds at different times.
        let offset = Duration::from_millis(me.hash() % ROUND_INTERVAL.as_millis() as u64);
        Balancer {
            me,
            view: Arc::new(View::new(0, Vec::new())),
            reports: Vec::new(),
            started: now,
            load: Load::default(),
            is_paused: false,
            may_shed: false,
            changed_at: now,
            first_changed_at: now,
            overloaded_since: None,
            round_at: now + offset,
            rounds: 0,
            exchanges: 0,
            outbox: VecDeque::new(),
        }
    }

    /// Returns true if the bytes are a message of a balancer, and not one of a [`Handover`](crate::Handover).
    pub fn is_message(message: &[u8]) -> bool {
        message.first() == Some(&MARK)
    }

    /// Sets the current view of the cluster.
    pub fn set_view(&mut self, now: Instant, view: Arc<View>) {
        let identity = |member: &Member| {
            (
                member.node.name.hash(),
                member.node.incarnation,
                member.weight,
            )
        };
        if !view
            .active()
            .map(identity)
            .eq(self.view.active().map(identity))
        {
            if now >= self.settled_at() {
                self.first_changed_at = now;
            }
            self.changed_at = now;
        }
        // Both lists are sorted by name.
        let mut known = self
            .view
            .members()
            .iter()
            .zip(std::mem::take(&mut self.reports))
            .peekable();
        for member in view.members() {
            while known
                .next_if(|(old, _)| old.node.name < member.node.name)
                .is_some()
            {}
            let same = known.next_if(|(old, _)| old.node == member.node);
            self.reports.push(same.and_then(|(_, report)| report));
        }
        self.view = view;
    }

    /// Makes this member neither offer nor take keys. It still reports its load.
    pub fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Does all work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant, workload: &mut impl Workload) {
        if now < self.round_at {
            return;
        }
        self.round_at = now + ROUND_INTERVAL;
        self.rounds += 1;
        self.load = workload.measure(now);
        let oldest = self.tenths(now) - i64::from(AGE_MAX);
        for report in &mut self.reports {
            report.take_if(|(at, _)| *at < oldest);
        }
        self.note_own_load(now);
        if self
            .reports
            .iter()
            .flatten()
            .any(|(_, report)| report.load > 0.0)
        {
            self.gossip(now);
            self.relieve(now, workload);
        }
    }

    /// Processes a message that a peer returned from [`poll_message`](Balancer::poll_message). Late, duplicate, lost and
    /// damaged messages are safe.
    pub fn handle_message(
        &mut self,
        now: Instant,
        from: &NodeName,
        message: &[u8],
        workload: &mut impl Workload,
    ) {
        let view = self.view.clone();
        let Some(sender) = view.member(from).filter(|_| *from != self.me) else {
            return;
        };
        match Message::decode(message) {
            Ok(Message::Loads {
                is_question,
                digest,
                reports,
            }) => {
                if digest == view.digest() {
                    self.merge(now, reports);
                }
                if is_question {
                    self.send_loads(now, from, false);
                }
            }
            Ok(Message::Offer { ceiling, keys }) => {
                let keys = self.fitting(ceiling.into(), keys);
                self.take(now, from, &keys, workload);
            }
            Ok(Message::Exchange { load, keys }) => {
                self.exchange(
                    now,
                    Loaded {
                        member: sender,
                        load: load.into(),
                    },
                    &keys,
                    workload,
                );
            }
            Err(_damaged_or_newer) => {}
        }
    }

    /// Returns the time at which [`handle_timeout`](Balancer::handle_timeout) has to be called next.
    pub fn poll_deadline(&self) -> Instant {
        self.round_at
    }

    /// Returns the next message to send, with its receiver.
    pub fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        self.outbox.pop_front()
    }

    /// Returns the loads of the active members that have reported one, sorted by name.
    pub fn loads(&self) -> Vec<MemberLoad> {
        let mean = mean_level(self.reported().map(|(loaded, _)| loaded));
        let loads = self.reported().map(|(loaded, _)| MemberLoad {
            name: loaded.member.node.name.clone(),
            per_second: loaded.load,
            relative: if mean > 0.0 {
                loaded.level() / mean
            } else {
                1.0
            },
        });
        loads.collect()
    }

    /// Offers keys if this member is overloaded.
    fn relieve(&mut self, now: Instant, workload: &impl Workload) {
        // Most members are even in most rounds, and need no further look at the others.
        let mean = mean_level(self.reported().map(|(loaded, _)| loaded));
        let me = self.view.member(&self.me).map(|member| Loaded {
            member,
            load: self.load.per_second,
        });
        let limit = if self.is_paused { URGENT } else { LOWER_LIMIT };
        let is_even = me.is_none_or(|me| me.level() <= limit * mean);
        if is_even
            || !self
                .situation(now)
                .is_some_and(|situation| situation.is_overloaded())
        {
            (self.overloaded_since, self.exchanges) = (None, 0);
            return;
        }
        let since = *self.overloaded_since.get_or_insert(now);
        let Some(situation) = self.situation(now) else {
            return;
        };
        let delay = if situation.me.level() > URGENT * situation.mean {
            Duration::ZERO
        } else {
            PRECEDENCE
        };
        let is_brief =
            !self.is_fine_tuning(now) && now < since + OVERLOAD_INTERVALS * self.interval();
        if now < self.settled_at() + delay || is_brief {
            return;
        }
        let keys = heaviest_first(workload);
        let name = |index: usize| situation.others[index].member.node.name.clone();
        let mut messages = Vec::new();
        let mut offers = situation.offers(&keys, self.chance());
        let is_stuck = offers.is_empty() && self.exchanges >= SPLIT_ROUNDS;
        if is_stuck
            && situation.me.level() > SPLIT_LIMIT * situation.mean
            && let Some(whole) = keys.iter().find(|key| key.parts.len() > 1)
        {
            let mut parts = whole.parts.clone();
            parts.iter_mut().for_each(|part| part.group = whole.group);
            offers = situation.offers(&parts, self.chance());
        }
        for (index, offer) in offers {
            messages.push((
                name(index),
                Message::Offer {
                    ceiling: offer.ceiling as f32,
                    keys: offer.keys,
                },
            ));
        }
        if messages.is_empty()
            && !self.is_paused
            && let Some((index, keys)) = situation.exchange(&keys, self.exchanges)
        {
            let load = (situation.me.load - situation.noise) as f32;
            messages.push((name(index), Message::Exchange { load, keys }));
            self.exchanges += 1;
        }
        self.outbox.extend(
            messages
                .into_iter()
                .map(|(name, message)| (name, message.encode())),
        );
    }

    /// Returns the offered keys that keep this member below the ceiling.
    fn fitting(&self, ceiling: f64, mut keys: Vec<KeyCost>) -> Vec<KeyCost> {
        let Some(member) = self.view.member(&self.me).filter(|_| !self.is_paused) else {
            return Vec::new();
        };
        let mut me = Loaded {
            member,
            load: self.load.per_second,
        };
        keys.retain(|key| {
            let fits = me.level_with(key.per_second()) <= ceiling;
            me.load += if fits { key.per_second() } else { 0.0 };
            fits
        });
        keys
    }

    /// Takes keys, and tells their owner the new load. Returns true if any were taken.
    fn take(
        &mut self,
        now: Instant,
        from: &NodeName,
        keys: &[KeyCost],
        workload: &mut impl Workload,
    ) -> bool {
        let taken = workload.take(now, from, keys);
        self.load.per_second += taken;
        self.note_own_load(now);
        self.send_loads(now, from, false);
        taken > 0.0
    }

    fn exchange(
        &mut self,
        now: Instant,
        busier: Loaded<'_>,
        theirs: &[KeyCost],
        workload: &mut impl Workload,
    ) {
        // Keys that this member has offered since its last round may be gone.
        self.load = workload.measure(now);
        let Some(situation) = self.situation(now).filter(|_| !self.is_paused) else {
            return;
        };
        let Some((key, keys)) =
            situation.answer_exchange(busier, theirs, &heaviest_first(workload))
        else {
            return;
        };
        let from = &busier.member.node.name;
        if self.take(now, from, &[key], workload) && !keys.is_empty() {
            self.outbox.push_back((
                from.clone(),
                Message::Offer {
                    ceiling: f32::MAX,
                    keys,
                }
                .encode(),
            ));
        }
    }

    /// Returns `None` if this member may not move keys.
    fn situation(&self, now: Instant) -> Option<Situation<'_>> {
        let member = self
            .view
            .member(&self.me)
            .filter(|me| me.phase == Phase::Active && (!self.is_paused || self.may_shed))?;
        let all = || self.reported().map(|(loaded, _)| loaded);
        let mean = mean_level(all());
        let others = self
            .reported()
            .filter(|(other, report)| report.takes_keys && other.member.node.name != self.me);
        let is_fine_tuning = self.is_fine_tuning(now);
        Some(Situation {
            me: Loaded {
                member,
                load: self.load.per_second,
            },
            noise: if is_fine_tuning {
                0.0
            } else {
                STANDARD_ERRORS * self.load.uncertainty.sqrt()
            },
            trigger: if is_fine_tuning { LOWER_LIMIT } else { LIMIT },
            mean,
            zone_mean: mean_level(all().filter(|other| other.member.zone == member.zone)).max(mean),
            others: others.map(|(other, _)| other).collect(),
        })
    }

    /// Returns the time until which the keys wait after a change of the members. Further changes at most double the wait.
    fn settled_at(&self) -> Instant {
        let settling = SETTLING_MIN.max(2 * self.interval());
        (self.changed_at + settling).min(self.first_changed_at + 2 * settling)
    }

    fn is_fine_tuning(&self, now: Instant) -> bool {
        now < self.changed_at + FINE_TUNING_INTERVALS * self.interval()
    }

    /// Returns the mean interval of the costs in the cluster, weighted by the costs.
    fn interval(&self) -> Duration {
        let (mut weighted, mut total) = (0.0, f64::MIN_POSITIVE);
        for (loaded, report) in self.reported() {
            weighted += loaded.load * f64::from(report.interval_seconds);
            total += loaded.load;
        }
        Duration::from_secs_f64(weighted / total).max(INTERVAL_MIN)
    }

    fn reported(&self) -> impl Iterator<Item = (Loaded<'_>, Report)> {
        self.view
            .members()
            .iter()
            .zip(&self.reports)
            .filter_map(|(member, report)| {
                let (_, report) = report.filter(|_| member.phase == Phase::Active)?;
                Some((
                    Loaded {
                        member,
                        load: report.load.into(),
                    },
                    report,
                ))
            })
    }

    fn note_own_load(&mut self, now: Instant) {
        let Some(index) = self.view.index_of(&self.me) else {
            return;
        };
        let Load {
            per_second,
            weighted_intervals,
            ..
        } = self.load;
        let interval_seconds =
            (weighted_intervals / per_second.max(f64::MIN_POSITIVE)).round() as u16;
        let report = Report {
            load: per_second as f32,
            interval_seconds,
            takes_keys: !self.is_paused,
        };
        self.reports[index] = Some((self.tenths(now), report));
    }

    fn gossip(&mut self, now: Instant) {
        let members = self.view.members();
        let first = (self.chance() % members.len() as u64) as usize;
        let mut names = members
            .iter()
            .cycle()
            .skip(first)
            .take(members.len())
            .map(|member| &member.node.name);
        let name = names.find(|name| **name != self.me && self.view.is_admitted(name));
        if let Some(name) = name.cloned() {
            self.send_loads(now, &name, true);
        }
    }

    fn send_loads(&mut self, now: Instant, to: &NodeName, is_question: bool) {
        let tenths = self.tenths(now);
        let aged = |report: &Option<(i64, Report)>| match report {
            // The age is rounded up, so that a report does not get younger as it is passed on.
            Some((at, report)) => ((tenths - at + 1).clamp(0, AGE_MAX.into()) as u16, *report),
            None => (AGE_UNKNOWN, Report::default()),
        };
        let reports = self.reports.iter().map(aged).collect();
        let message = Message::Loads {
            is_question,
            digest: self.view.digest(),
            reports,
        };
        self.outbox.push_back((to.clone(), message.encode()));
    }

    fn merge(&mut self, now: Instant, reports: Vec<(u16, Report)>) {
        let tenths = self.tenths(now);
        for (known, (age, report)) in self.reports.iter_mut().zip(reports) {
            let at = tenths - i64::from(age);
            if age < AGE_MAX && known.is_none_or(|(known_at, _)| known_at <= at) {
                *known = Some((at, report));
            }
        }
        self.note_own_load(now);
    }

    fn tenths(&self, now: Instant) -> i64 {
        (now.saturating_duration_since(self.started).as_millis() / 100) as i64
    }

    /// Returns a number that differs between members and between rounds.
    fn chance(&self) -> u64 {
        mix(self.me.hash() ^ mix(self.rounds))
    }
}

fn mean_level<'a>(members: impl Iterator<Item = Loaded<'a>>) -> f64 {
    let (load, shares) = members.fold((0.0, 0.0), |sum, member| {
        (sum.0 + member.load, sum.1 + member.shares())
    });
    load / f64::max(shares, f64::MIN_POSITIVE)
}

fn heaviest_first(workload: &impl Workload) -> Vec<KeyCost> {
    let mut keys = workload.movable();
    keys.sort_by(|a, b| b.per_second().total_cmp(&a.per_second()));
    keys
}
