//! Lookups: before a member reads a log, it asks all members what they know about its source. No I/O.
//!
//! The key of a file is a hash of its labels, so a change of labels gives it another key, on one member after the
//! other. The handover keeps two members from reading one key. A lookup keeps them from reading one file under its old
//! and its new key, and finds the state of the old one. It does the same for a new name of the component (`former.rs`).
//!
//! A member asks about its keys in rounds. It answers "ask again" while it asks about the same source itself, so of two
//! members that ask at the same time, at least one tries again, after a random pause.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use alloy_cluster::NodeName;
use bytes::Bytes;
use twox_hash::XxHash64;

use super::choice::choose;
use super::former::{self, IsBehind};
use super::messages::{ANSWER_BYTES_MAX, Finding, Message, Question};
use super::saved_states::{Record, SavedStates};
use crate::intents::{Progress, State};
use crate::member::shard::{Origin, Turn};
use alloy_formats::telemetry::Labels;

/// The mean pause before a key is asked about again.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The most keys in one round.
const ROUND_KEYS_MAX: usize = 1024;
/// The longest wait for a member that does not answer, as for a claim.
const ROUND_PATIENCE: Duration = Duration::from_secs(5);
/// The interval at which a question without an answer is repeated.
const RESEND_INTERVAL: Duration = Duration::from_millis(250);
/// The pause doubles up to four times, to 1.6 s.
const DOUBLINGS_MAX: u32 = 4;

/// A log that the component has as a target.
#[derive(Debug, Clone)]
pub(super) struct Target {
    /// The hash of the file's path. All keys of one file share it.
    pub(super) source: u64,
    /// The labels of its lines, if they are part of its key.
    pub(super) labels: Option<Labels>,
}

/// The facts about this member that a lookup needs.
pub(super) struct Member<'a> {
    pub(super) targets: &'a BTreeMap<u64, Target>,
    pub(super) saved: &'a SavedStates,
    /// Returns true if a key was started by the handover and has not been reported as stopped.
    pub(super) is_running: &'a dyn Fn(u64) -> bool,
}

/// The lookups of one component.
#[derive(Debug)]
pub(super) struct Lookups {
    /// The keys that wait to start.
    waiting: BTreeMap<u64, Waiting>,
    /// The times at which they are asked about, except those of the current round.
    due: BTreeSet<(Instant, u64)>,
    round: Option<Round>,
    /// The number of the last round. It begins at a seed, so that answers to an earlier process do not match.
    rounds: u64,
    /// The keys that the component was told to start, source first. Some have stopped since.
    started: BTreeSet<(u64, u64)>,
    outgoing: VecDeque<(NodeName, Bytes)>,
    turns: VecDeque<Turn>,
    /// The hashes of this member's components that share logs.
    pub(super) components: Vec<u64>,
    /// The order of positions. Without it, the states of other components do not count.
    pub(super) is_behind: Option<IsBehind>,
}

#[derive(Debug)]
struct Waiting {
    source: u64,
    state: Option<Bytes>,
    origin: Origin,
    /// The last states of other components. Their members may be gone by the next round.
    former: Vec<Record>,
    attempts: u32,
    due: Instant,
}

#[derive(Debug)]
struct Round {
    /// The keys by source: a round has one key of each.
    keys: BTreeMap<u64, u64>,
    message: Bytes,
    unanswered: Vec<NodeName>,
    findings: BTreeMap<u64, Vec<Finding>>,
    resend_at: Instant,
    deadline: Instant,
}

impl Lookups {
    pub(super) fn new(seed: u64) -> Self {
        Lookups {
            waiting: BTreeMap::new(),
            due: BTreeSet::new(),
            round: None,
            rounds: seed,
            started: BTreeSet::new(),
            outgoing: VecDeque::new(),
            turns: VecDeque::new(),
            components: Vec::new(),
            is_behind: None,
        }
    }

    /// Handles a key that the handover has started. [`Lookups::poll_turn`] returns it when it may be read.
    pub(super) fn handle_start(
        &mut self,
        now: Instant,
        key: u64,
        source: u64,
        state: Option<Bytes>,
        origin: Origin,
    ) {
        self.started.remove(&(source, key));
        self.waiting.insert(
            key,
            Waiting {
                source,
                state,
                origin,
                former: Vec::new(),
                attempts: 0,
                due: now,
            },
        );
        self.due.insert((now, key));
    }

    /// Handles a key that has to stop. Returns true if it was still waiting, so that the component does not know it.
    pub(super) fn handle_stop(&mut self, key: u64) -> bool {
        let Some(waiting) = self.waiting.remove(&key) else {
            return false;
        };
        self.due.remove(&(waiting.due, key));
        if let Some(round) = &mut self.round
            && round.keys.get(&waiting.source) == Some(&key)
        {
            round.keys.remove(&waiting.source);
        }
        true
    }

    /// Handles a question or an answer of another member.
    pub(super) fn handle_message(&mut self, member: &Member<'_>, from: &NodeName, message: &[u8]) {
        match Message::decode(message) {
            Some(Message::Questions {
                round, questions, ..
            }) => {
                let findings = self.answer(member, &questions);
                self.outgoing
                    .push_back((from.clone(), Message::Answer { round, findings }.encode()));
            }
            Some(Message::Answer {
                round: number,
                findings,
            }) if number == self.rounds => {
                let Some(round) = self
                    .round
                    .as_mut()
                    .filter(|round| round.unanswered.contains(from))
                else {
                    return;
                };
                round.unanswered.retain(|name| name != from);
                round.add(findings);
            }
            Some(Message::Answer { .. }) | None => {}
        }
    }

    /// Ends the current round if it is complete, and begins the next. `others` are the members that answer lookups.
    pub(super) fn advance(&mut self, now: Instant, member: &Member<'_>, others: &[NodeName]) {
        loop {
            if self.round.is_none() {
                self.begin_round(now, member, others);
            }
            let Some(round) = &mut self.round else { return };
            round.unanswered.retain(|name| others.contains(name));
            if !round.unanswered.is_empty() && now < round.deadline {
                if round.resend_at <= now {
                    round.resend_at = now + RESEND_INTERVAL;
                    self.outgoing.extend(
                        round
                            .unanswered
                            .iter()
                            .map(|name| (name.clone(), round.message.clone())),
                    );
                }
                return;
            }
            self.end_round(now, member);
        }
    }

    /// Discards the answers of the current round, because this member does not hear the others.
    pub(super) fn pause(&mut self, now: Instant) {
        for key in self
            .round
            .take()
            .into_iter()
            .flat_map(|round| round.keys.into_values())
        {
            self.postpone(now, key);
        }
    }

    /// Forgets the keys that have stopped.
    pub(super) fn forget_stopped(&mut self, member: &Member<'_>) {
        self.started.retain(|(_, key)| (member.is_running)(*key));
    }

    /// Returns the time at which [`Lookups::advance`] is due.
    pub(super) fn poll_deadline(&self) -> Option<Instant> {
        match &self.round {
            Some(round) => Some(round.resend_at.min(round.deadline)),
            None => self.due.first().map(|(due, _)| *due),
        }
    }

    /// Returns the next message with its receiver.
    pub(super) fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        self.outgoing.pop_front()
    }

    /// Returns the next key that the component has to start, with the state at which it continues.
    pub(super) fn poll_turn(&mut self) -> Option<Turn> {
        let turn = self.turns.pop_front();
        if turn.is_none() {
            self.turns.shrink_to_fit();
        }
        turn
    }

    fn begin_round(&mut self, now: Instant, member: &Member<'_>, others: &[NodeName]) {
        let mut keys = BTreeMap::new();
        let mut questions = Vec::new();
        while keys.len() < ROUND_KEYS_MAX
            && let Some((due, key)) = self.due.first().copied().filter(|(due, _)| *due <= now)
        {
            self.due.remove(&(due, key));
            let Waiting { source, state, .. } = &self.waiting[&key];
            if keys.contains_key(source) {
                self.postpone(now, key);
                continue;
            }
            keys.insert(*source, key);
            let state = state
                .clone()
                .and_then(State::decode)
                .filter(State::has_position);
            // Nothing is further than a state without a lineage.
            let furthest = Progress {
                delivered_ns: i64::MAX,
                announced_ns: i64::MAX,
            };
            let progress = state.map(|state| state.progress().unwrap_or(furthest));
            questions.push(Question {
                key,
                source: *source,
                progress,
            });
        }
        if keys.is_empty() {
            return;
        }
        self.rounds = self.rounds.wrapping_add(1);
        let own = self.answer(member, &questions);
        let mut round = Round {
            keys,
            message: Message::Questions {
                round: self.rounds,
                questions,
                components: self.components.clone(),
            }
            .encode(),
            unanswered: others.to_vec(),
            findings: BTreeMap::new(),
            resend_at: now,
            deadline: now + ROUND_PATIENCE,
        };
        round.add(own);
        self.round = Some(round);
    }

    fn end_round(&mut self, now: Instant, member: &Member<'_>) {
        let Some(Round {
            keys,
            mut findings,
            unanswered,
            ..
        }) = self.round.take()
        else {
            return;
        };
        for (source, key) in keys {
            let findings = findings.remove(&key).unwrap_or_default();
            let Some((state, origin)) = self.conclude(key, findings, member) else {
                self.postpone(now, key);
                continue;
            };
            tracing::debug!(
                key,
                ?origin,
                ?unanswered,
                "the lookup of a log's position has ended"
            );
            self.waiting.remove(&key);
            self.started.insert((source, key));
            self.turns.push_back(Turn::Start { key, state, origin });
        }
    }

    /// Returns the state with which a key starts, or `None` if it has to wait.
    fn conclude(
        &mut self,
        key: u64,
        findings: Vec<Finding>,
        member: &Member<'_>,
    ) -> Option<(Option<Bytes>, Origin)> {
        let waiting = self.waiting.get_mut(&key)?;
        let (mut records, mut former) = (Vec::new(), Vec::new());
        for finding in findings {
            match finding {
                Finding::AskAgain => return None,
                // Two targets of one file are read side by side.
                Finding::IsRead(other) if member.targets.contains_key(&other) => {}
                Finding::IsRead(_) => return None,
                Finding::State(record) => records.push(record),
                Finding::Former { is_read, record } => former.push((is_read, record)),
            }
        }
        let mut better = choose(key, waiting.state.as_ref(), records, member.targets);
        if let Some(is_behind) = self.is_behind {
            let own = better.as_ref().or(waiting.state.as_ref());
            let is_read = former
                .iter()
                .any(|(is_read, record)| *is_read && former::concerns(record, own));
            let found = former.into_iter().map(|(_, record)| record);
            waiting.former = former::merge(waiting.former.drain(..).chain(found), is_behind);
            if is_read {
                return None;
            }
            let former = std::mem::take(&mut waiting.former);
            better = former::better_than((key, own), former, member.targets, is_behind).or(better);
        }
        Some(match better {
            Some(better) => (Some(better), Origin::Replica),
            None => (waiting.state.take(), waiting.origin),
        })
    }

    /// Returns what this member knows about the sources.
    fn answer(&self, member: &Member<'_>, questions: &[Question]) -> Vec<(u64, Finding)> {
        let mut findings = Vec::new();
        let mut bytes = 0;
        for Question {
            key,
            source,
            progress,
        } in questions.iter().copied()
        {
            let asked_here = self
                .round
                .as_ref()
                .and_then(|round| round.keys.get(&source));
            if asked_here.is_some_and(|other| *other != key) || bytes > ANSWER_BYTES_MAX {
                findings.push((key, Finding::AskAgain));
                continue;
            }
            for (_, other) in self.started.range((source, 0)..=(source, u64::MAX)) {
                let are_both_targets =
                    member.targets.contains_key(&key) && member.targets.contains_key(other);
                if *other != key && !are_both_targets && (member.is_running)(*other) {
                    findings.push((key, Finding::IsRead(*other)));
                }
            }
            let other_keys = member
                .saved
                .of_source(source)
                .filter(|record| record.key != key);
            let same_key = member
                .saved
                .get(key)
                .filter(|record| may_be_further(record, progress));
            for record in other_keys.chain(same_key) {
                bytes += record.state.len();
                findings.push((key, Finding::State(record)));
            }
        }
        findings
    }

    fn postpone(&mut self, now: Instant, key: u64) {
        let Some(waiting) = self.waiting.get_mut(&key) else {
            return;
        };
        // The keys of one round get the same share, so that they stay together.
        let share = 0.5 + (XxHash64::oneshot(0, &self.rounds.to_le_bytes()) % 1000) as f64 / 1000.0;
        waiting.due =
            now + (FIRST_PAUSE * (1 << waiting.attempts.min(DOUBLINGS_MAX))).mul_f64(share);
        waiting.attempts = waiting.attempts.saturating_add(1);
        self.due.insert((waiting.due, key));
    }
}

impl Round {
    fn add(&mut self, findings: Vec<(u64, Finding)>) {
        for (key, finding) in findings {
            self.findings.entry(key).or_default().push(finding);
        }
    }
}

/// Returns true if the state has more progress than that, or if there is none to compare.
fn may_be_further(record: &Record, progress: Option<Progress>) -> bool {
    progress.is_none()
        || State::decode(record.state.clone()).and_then(|state| state.progress()) > progress
}

#[cfg(test)]
#[path = "../../../tests/unit/lookups.rs"]
mod tests;
