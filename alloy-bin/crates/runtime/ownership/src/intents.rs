//! The protocol by which a shared file moves to another member without lost or repeated lines. No I/O.
//!
//! A position alone is either ahead of the delivery, so that lines are lost with a member, or behind it, so that lines are
//! stored twice with new timestamps. So the reader of a file keeps an *intent log*, as databases call it: before a batch
//! is sent, the successor learns its bytes and its timestamps. A new owner repeats these batches exactly, and the store
//! drops what it has already.
//!
//! An *ownership period* is the time during which one node owns one file. Its number works as a fencing token: a record of
//! an earlier period is dropped if a later one reads its lines (`intents/fence.rs`).
//!
//! # Messages
//! The periods and the batches are the [state] of the file's key, which the handover replicates to the successor. A node
//! that finds records of an earlier period in its log asks all members for later ones, and the reader of the file answers.
//!
//! # Invariants
//! 1. A record is sent only when the successor knows its batch, or has not confirmed that in time. Without a successor,
//!    a node that saves its states waits for its disk instead.
//! 2. All lines before the first announced batch are delivered.
//! 3. A record is dropped only if a later period is known to read its lines. In doubt it is sent.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use alloy_cluster::Handover;
use alloy_cluster::handovers::Version;
use bytes::{Buf, BufMut, Bytes, BytesMut};

use acting::{Acting, Batch};
use alloy_cluster::timeouts::TICK;
use alloy_formats::telemetry::{Labels, Origin as Lines};
use state::{OwnershipPeriod, put_periods, take_periods};

pub(super) use state::{Lineage, Progress, State, StateRef};

mod acting;
pub(super) mod fence;
mod state;

/// The most batches of a key that are announced at once. They take 20 KiB, a third of the largest state. Further
/// batches are announced when these are delivered.
const BATCHES_MAX: usize = 256;
/// The most periods of a key that are kept. A node that comes back after more of them may send lines a second time.
const PERIODS_MAX: usize = 16;
/// The longest time that a record waits for the successor's confirmation. It is sent without a slower one.
const CONFIRM_PATIENCE: Duration = Duration::from_secs(2);
/// The longest time that a record of an earlier period waits for news of a later one. Detecting a death and claiming
/// its keys takes less.
const ORPHAN_PATIENCE: Duration = Duration::from_secs(30);
/// The time in which a node that reads a file learns of a better state from the other side of a split.
const CONFLICT_PATIENCE: Duration = Duration::from_secs(5);
/// The age up to which an answer shows that its sender still reads the file.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);
/// The time after which other nodes are no longer asked about a key, unless another record waits for the answer.
const ASKING_MAX: Duration = Duration::from_secs(600);
/// The most keys whose later periods are kept because a record waited for them, and the most in one question.
const REPORTED_MAX: usize = 10_000;

/// The place where a new owner continues, as left by the last owner.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inherited {
    /// The position after all accepted lines. It is used if there are no batches.
    pub custody: Option<Bytes>,
    /// Batches that may have been in transit. They have to be sent again unchanged.
    pub batches: Vec<Bytes>,
}

/// The decision about a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Send,
    Drop,
    /// The answer is not known yet.
    Wait,
}

/// The counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct IntentStats {
    /// Batches that were sent although the successor had not confirmed in time that it knows them.
    pub(super) unconfirmed: u64,
    /// Records dropped because another node sends their lines.
    pub(super) dropped: u64,
    /// Records of an earlier period that were sent because no node knew a later one.
    pub(super) orphaned: u64,
}

/// The state of all files of one component.
#[derive(Debug, Default)]
pub(super) struct Intents {
    acting: BTreeMap<u64, Acting>,
    /// The keys of the files that this node reads, by the keys that these had under earlier labels.
    relabelled: BTreeMap<u64, u64>,
    /// The last answer about each key, from the node that reads the file.
    reported: BTreeMap<u64, Answer>,
    /// Keys that other nodes are asked about, and the time of the first question.
    wanted: BTreeMap<u64, Instant>,
    ask_at: Option<Instant>,
    /// True if this node saves the states. Without a successor, a batch is then sent only when its state is saved.
    pub(super) are_states_saved: bool,
    /// The time at which the component has ended, and has saved the states for the last time.
    pub(super) closed_at: Option<Instant>,
    /// The last time at which no member could answer for any record: the cluster was starting, or out of reach.
    pub(super) unanswerable_at: Option<Instant>,
    pub(super) stats: IntentStats,
}

/// The periods of a file that another node reads.
#[derive(Debug)]
struct Answer {
    periods: Vec<OwnershipPeriod>,
    at: Instant,
    /// The time from which answers have come without a gap.
    since: Instant,
}

impl Inherited {
    /// Decodes a state.
    pub fn decode(state: &Bytes) -> Self {
        match State::decode(state.clone()) {
            Some(state) => Inherited {
                custody: state.accepted_position,
                batches: state.batches.into_iter().map(|(_, batch)| batch).collect(),
            },
            // The state is of an agent that announced only one batch: the one that its position names.
            None => Inherited {
                custody: Some(state.clone()),
                batches: Vec::new(),
            },
        }
    }
}

impl Intents {
    /// Begins an ownership period of the lineage's key: this node reads the file from this state, or without a state, the lines
    /// later than `from_ns`. Returns the period's number. The caller has to replicate the new state now.
    pub(super) fn begin(
        &mut self,
        mut lineage: Lineage,
        state: Option<&Bytes>,
        from_ns: i64,
        now_ns: i64,
    ) -> u64 {
        let state = state
            .and_then(|state| State::decode(state.clone()))
            .unwrap_or_default();
        let key = lineage.key;
        lineage.inherit(&state);
        self.relabelled
            .extend(lineage.former_keys.iter().map(|former| (*former, key)));
        let last = state.periods.last().copied().unwrap_or(OwnershipPeriod {
            id: 0,
            from_ns: i64::MIN,
        });
        // The period begins just before the first batch that it repeats, or else after the accepted lines.
        let known_ns = match state.batches.first() {
            Some((base_ns, _)) => base_ns - 1,
            None => state.accepted_ns.max(from_ns),
        };
        let id = u64::try_from(now_ns).unwrap_or(0).max(last.id + 1);
        let mut periods = state.periods;
        periods.push(OwnershipPeriod {
            id,
            from_ns: known_ns.max(last.from_ns),
        });
        if periods.len() > PERIODS_MAX {
            periods.remove(0);
        }
        let repeats_to = state.batches.last().map(|(base_ns, _)| *base_ns);
        let mut batches = BTreeMap::new();
        for (sequence, (base_ns, bytes)) in (0..).zip(state.batches) {
            batches.insert(sequence, Batch::new(base_ns, bytes));
        }
        let acting = Acting {
            periods,
            accepted_position: state.accepted_position,
            accepted_ns: state.accepted_ns,
            batches,
            delivered_ns: i64::MIN,
            repeats_to,
            endpoints: BTreeMap::new(),
            lineage,
            saved: Version::default(),
        };
        self.acting.insert(key, acting);
        id
    }

    /// Notes that all lines before this position are accepted, and the time of the last one. `offered` is the
    /// number and the time of the batch that begins there, if it is being offered.
    pub(super) fn handle_accepted_position(
        &mut self,
        key: u64,
        position: Bytes,
        last_ns: i64,
        offered: Option<(u64, i64)>,
    ) {
        let Some(acting) = self.acting.get_mut(&key) else {
            return;
        };
        if let Some((sequence, base_ns)) = offered {
            acting.announce(sequence, base_ns, &position);
        }
        acting.accepted_position = Some(position);
        acting.accepted_ns = last_ns;
        if acting.repeats_to.is_some_and(|to| last_ns >= to) {
            acting.repeats_to = None;
        }
        acting.tidy();
    }

    /// Ends a period. Returns the state for the next owner, who now also owns the lines left in this node's log.
    pub(super) fn end(&mut self, key: u64) -> Option<Bytes> {
        let acting = self.acting.remove(&key)?;
        for former in &acting.lineage.former_keys {
            if self.relabelled.get(former) == Some(&key) {
                self.relabelled.remove(former);
            }
        }
        Some(acting.encode())
    }

    /// Returns the labels of inherited batches that differ from the file's present ones, each with the time of its last
    /// batch.
    pub(super) fn earlier_labels(&self, key: u64) -> Vec<(i64, Labels)> {
        let labels = self
            .acting
            .get(&key)
            .into_iter()
            .flat_map(|acting| &acting.lineage.labels);
        labels
            .filter(|(until_ns, _)| *until_ns < i64::MAX)
            .cloned()
            .collect()
    }

    /// Returns true if the record belongs to a period that is in progress here.
    pub(super) fn is_current(&self, lines: &Lines) -> bool {
        self.acting
            .get(&lines.key)
            .is_some_and(|acting| acting.id() == lines.tenure)
    }

    /// Returns true if a period of the key is in progress here.
    pub(super) fn has_period(&self, key: u64) -> bool {
        self.acting.contains_key(&key)
    }

    /// Notes that this version of a key's state is in this node's file.
    pub(super) fn handle_saved(&mut self, key: u64, version: Version) {
        if let Some(acting) = self.acting.get_mut(&key) {
            acting.saved = version;
        }
    }

    /// Returns the state of a file that this node reads.
    pub(super) fn state(&self, key: u64) -> Option<Bytes> {
        self.acting.get(&key).map(Acting::encode)
    }

    /// Notes the version of the current state.
    pub(super) fn handle_version(&mut self, key: u64, version: Version) {
        let Some(acting) = self.acting.get_mut(&key) else {
            return;
        };
        for batch in acting.batches.values_mut() {
            batch.since.get_or_insert(version);
        }
    }

    /// Handles a record that is about to be written to an endpoint's log.
    pub(super) fn handle_accepted(&mut self, endpoint: usize, lines: &Lines) {
        let Some(acting) = self.current(lines) else {
            return;
        };
        acting.endpoints.entry(endpoint).or_default().outstanding += 1;
        acting.announce(lines.sequence, lines.base_ns, &lines.batch);
    }

    /// Handles a record that was accepted, but not written to the log.
    pub(super) fn handle_withdrawn(&mut self, endpoint: usize, lines: &Lines) {
        let Some(acting) = self.current(lines) else {
            return;
        };
        let endpoint = acting.endpoints.entry(endpoint).or_default();
        endpoint.outstanding = endpoint.outstanding.saturating_sub(1);
    }

    /// Handles a record that is finished: nothing more will be sent for it.
    pub(super) fn handle_delivered(&mut self, endpoint: usize, lines: &Lines) {
        let Some(acting) = self.current(lines) else {
            return;
        };
        let endpoint = acting.endpoints.entry(endpoint).or_default();
        endpoint.outstanding = endpoint.outstanding.saturating_sub(1);
        endpoint.reached_ns = endpoint.reached_ns.max(Some(lines.base_ns));
        acting.tidy();
    }

    /// Handles a record that will be sent soon. `first` is the endpoint if the record is the next of its file there.
    /// Returns true if the state may have changed.
    pub(super) fn handle_waits(
        &mut self,
        now: Instant,
        lines: &Lines,
        first: Option<usize>,
    ) -> bool {
        if let Some(acting) = self.current(lines) {
            if let Some(endpoint) = first {
                let endpoint = acting.endpoints.entry(endpoint).or_default();
                endpoint.reached_ns = endpoint.reached_ns.max(Some(lines.base_ns));
                acting.tidy();
            }
            let is_new = acting.announce(lines.sequence, lines.base_ns, &lines.batch);
            if is_new {
                // This may be the first batch after a gap that no longer matters.
                acting.tidy();
            }
            return is_new;
        }
        if self.read_again_from(lines).is_none() {
            self.want(now, lines.key);
        }
        false
    }

    /// Decides about a record. `waited` is its time as the first of its lane, or `None` if it is not the first.
    pub(super) fn verdict(
        &mut self,
        handover: &Handover,
        now: Instant,
        lines: &Lines,
        waited: Option<Duration>,
    ) -> Verdict {
        let are_states_saved = self.are_states_saved;
        let may_restart = self.closed_at.is_some_and(|at| now < at + ORPHAN_PATIENCE);
        if let Some(acting) = self.current(lines) {
            let batch = acting
                .batches
                .get(&lines.sequence)
                .filter(|batch| batch.base_ns == lines.base_ns);
            let announced_in = batch.and_then(|batch| batch.since);
            let is_saved = announced_in.is_some_and(|version| version <= acting.saved);
            if may_restart {
                // The next start reads all batches that are not in the saved state with new times.
                return if is_saved {
                    Verdict::Send
                } else {
                    Verdict::Wait
                };
            }
            let is_known = match announced_in {
                Some(version) => match handover.is_replicated(lines.key, version) {
                    Some(is_replicated) => is_replicated,
                    // Without a successor, only this node's next start has to know the batch.
                    None => is_saved || !are_states_saved,
                },
                // Without a successor, there is no node to inform.
                None => handover
                    .is_replicated(lines.key, Version::default())
                    .is_none(),
            };
            if is_known {
                return Verdict::Send;
            }
            let Some(waited) = waited else {
                return Verdict::Wait;
            };
            let cannot_be_announced = batch.is_none() && acting.batches.len() >= BATCHES_MAX;
            if cannot_be_announced || waited >= CONFIRM_PATIENCE {
                self.stats.unconfirmed += 1;
                return Verdict::Send;
            }
            return Verdict::Wait;
        }
        if let Some(from_ns) = self.read_again_from(lines) {
            self.wanted.remove(&lines.key);
            return if lines.base_ns > from_ns {
                self.stats.dropped += 1;
                Verdict::Drop
            } else {
                Verdict::Send
            };
        }
        let since = self.want(now, lines.key);
        let since = self.unanswerable_at.map_or(since, |at| at.max(since));
        if let Some(known_since) = self.read_throughout_since(now, lines, since) {
            if now < known_since + CONFLICT_PATIENCE {
                return Verdict::Wait;
            }
            self.stats.dropped += 1;
            return Verdict::Drop;
        }
        if now < since + ORPHAN_PATIENCE {
            return Verdict::Wait;
        }
        self.stats.orphaned += 1;
        Verdict::Send
    }

    /// Returns the time at which [`Intents::poll_ask`] is due.
    pub(super) fn poll_deadline(&self) -> Option<Instant> {
        self.ask_at
    }

    /// Returns the question to all other nodes, if it is due.
    pub(super) fn poll_ask(&mut self, now: Instant) -> Option<Bytes> {
        self.ask_at = self.ask_at.filter(|_| !self.wanted.is_empty());
        if self.ask_at.is_none_or(|at| at > now) {
            return None;
        }
        self.ask_at = Some(now + TICK);
        self.wanted
            .retain(|_, since| now.saturating_duration_since(*since) < ASKING_MAX);
        let mut message = BytesMut::new();
        message.put_u8(0);
        self.wanted
            .keys()
            .take(REPORTED_MAX)
            .for_each(|key| message.put_u64_le(*key));
        Some(message.freeze())
    }

    /// Handles a question or an answer of another node, and returns the answer to a question. A node reports periods
    /// only of files that it reads, and only after it has sent the inherited batches again.
    ///
    /// Format: `| 0 | key (u64) ...` asks, `| 1 | key (u64) | n (u8) | period (u64) | from (i64) ... | ...` answers.
    pub(super) fn handle_message(&mut self, now: Instant, mut message: &[u8]) -> Option<Bytes> {
        match message.try_get_u8().ok()? {
            0 => {
                let mut answer = BytesMut::new();
                answer.put_u8(1);
                while let Ok(key) = message.try_get_u64_le() {
                    if let Some(periods) = self.settled_periods(key) {
                        answer.put_u64_le(key);
                        put_periods(&mut answer, periods);
                    }
                }
                (answer.len() > 1).then(|| answer.freeze())
            }
            1 => {
                while let Ok(key) = message.try_get_u64_le() {
                    let periods = take_periods(&mut message)?;
                    if self.wanted.contains_key(&key) {
                        self.keep_answer(now, key, periods);
                    }
                }
                None
            }
            _ => None,
        }
    }

    fn keep_answer(&mut self, now: Instant, key: u64, periods: Vec<OwnershipPeriod>) {
        let since = self.recent_answer(now, key).map_or(now, |last| last.since);
        if self.reported.len() >= REPORTED_MAX {
            self.reported.clear();
        }
        let at = now;
        self.reported.insert(key, Answer { periods, at, since });
    }

    fn recent_answer(&self, now: Instant, key: u64) -> Option<&Answer> {
        let answer = self.reported.get(&key);
        answer.filter(|answer| now < answer.at + ANSWER_AGE_MAX)
    }

    fn current(&mut self, lines: &Lines) -> Option<&mut Acting> {
        self.acting
            .get_mut(&lines.key)
            .filter(|acting| acting.id() == lines.tenure)
    }

    /// Returns the periods of a file that this node reads under this key or a later one, once it has repeated the
    /// inherited batches.
    fn settled_periods(&self, key: u64) -> Option<&[OwnershipPeriod]> {
        let acting = self
            .acting
            .get(&key)
            .or_else(|| self.acting.get(self.relabelled.get(&key)?))?;
        acting.repeats_to.is_none().then_some(&acting.periods)
    }

    /// Returns the time after which the lines of the record's period are read again, if a later period is known.
    fn read_again_from(&self, lines: &Lines) -> Option<i64> {
        let own = self.settled_periods(lines.key);
        let reported = self
            .reported
            .get(&lines.key)
            .map(|answer| &answer.periods[..]);
        let next = [own, reported]
            .into_iter()
            .flatten()
            .filter_map(|periods| period_after(periods, lines.tenure))
            .min_by_key(|period| period.id)?;
        Some(next.from_ns)
    }

    /// Returns the time since which a node is known to read the file in a period that began before the record's. The
    /// record is then from the other side of a split, and that node has read its lines, too.
    fn read_throughout_since(
        &self,
        now: Instant,
        lines: &Lines,
        asked: Instant,
    ) -> Option<Instant> {
        let (periods, since) = match self.settled_periods(lines.key) {
            Some(own) => (own, asked),
            None => {
                let answer = self.recent_answer(now, lines.key)?;
                (&answer.periods[..], answer.since.max(asked))
            }
        };
        (periods.last()?.id < lines.tenure).then_some(since)
    }

    /// Asks other nodes about the key. Returns the time of the first question.
    fn want(&mut self, now: Instant, key: u64) -> Instant {
        self.ask_at.get_or_insert(now);
        *self.wanted.entry(key).or_insert(now)
    }
}

/// Returns the first period that is later than the one with this number, with the time after which it reads the lines
/// of that period again.
fn period_after(periods: &[OwnershipPeriod], id: u64) -> Option<OwnershipPeriod> {
    let index = periods.iter().position(|period| period.id > id)?;
    let mut next = periods[index];
    // A list that skips the period has continued from an earlier one, and has read all its lines.
    let is_skipped = index > 0 && periods[index - 1].id != id;
    if is_skipped {
        next.from_ns = i64::MIN;
    }
    Some(next)
}

#[cfg(test)]
#[path = "../tests/unit/intents.rs"]
mod tests;
