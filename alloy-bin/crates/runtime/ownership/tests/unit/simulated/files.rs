//! [`Files`]: the jobs of a simulated member that reads shared files. They join the agent's parts as the task of a
//! `LogShard`, the tailing and an `OwnerFence` do.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Instant;

use alloy_cluster::delivery::Request;
use alloy_cluster::handovers::Activity;
use alloy_cluster::jobs::SavedState;
use alloy_cluster::{Event, HandoverOptions, Key, NodeName, Phase};
use bytes::Bytes;

use super::promise::history::{History, Item, Process, REPLAYED, TARGETS};
use super::promise::jobs::{Jobs, Parts};
use super::promise::member::Time;
use super::promise::schedule::SOURCES_END;
use super::reader::{Reader, decode_record, encode_record};
use crate::files::log_shard::lookups::{Lookups, Member, Target};
use crate::files::log_shard::saved_states::{Record, SavedStates};
use crate::intents::fence::{self, Waiting, put, waits_for_contact};
use crate::intents::{Intents, Lineage, Verdict};

use crate::member::shard::{Origin, Turn};
use alloy_cluster::timeouts::MEMBER_TIMEOUT;
use alloy_formats::telemetry::Origin as Lines;

/// The keys of the files. Their lines are written like the rows of feeds.
pub(super) const FILES: Range<Key> = TARGETS..REPLAYED;
const ENDPOINT: usize = 0;
/// The first byte of a message names its channel.
const PERIODS: u8 = 0;
const LOOKUPS: u8 = 1;

pub(super) struct Files {
    intents: Intents,
    lookups: Lookups,
    saved: SavedStates,
    targets: BTreeMap<Key, Target>,
    readers: BTreeMap<Key, Reader>,
    /// The request that waits for the verdicts on its records, and the time since then.
    held: Option<(Request, Instant)>,
    /// The records of earlier periods that wait for news, by period and batch. As in the agent, other files go on.
    set_aside: BTreeMap<Key, BTreeMap<(u64, u64), Lines>>,
    /// The number and the batches of the request in flight.
    sent: Option<(u64, Vec<Lines>)>,
    outgoing: VecDeque<(NodeName, Bytes)>,
}

impl Files {
    pub(super) fn start(_: Time, process: Process) -> Box<dyn Jobs> {
        let mut intents = Intents::default();
        intents.are_states_saved = true;
        let target = |source| Target {
            source,
            labels: None,
        };
        Box::new(Files {
            intents,
            lookups: Lookups::new((process as u64) << 32),
            saved: SavedStates::default(),
            targets: FILES.map(|key| (key, target(key))).collect(),
            readers: BTreeMap::new(),
            held: None,
            set_aside: BTreeMap::new(),
            sent: None,
            outgoing: VecDeque::new(),
        })
    }

    fn follow_handover(&mut self, now: Instant, parts: &mut Parts) {
        while let Some(event) = parts.handover.poll_event() {
            match event {
                Event::Start { key, state, origin } => {
                    self.lookups
                        .handle_start(now, key, key, state, origin.into());
                }
                Event::Stop { key } => {
                    self.lookups.handle_stop(key);
                    self.readers.remove(&key);
                    parts
                        .handover
                        .handle_stopped(now, key, self.intents.end(key));
                }
            }
        }
    }

    /// An agent keeps the records of its files when its copy is adopted, but an outbox gives all away. So a file whose
    /// next batch is not in the request is read again.
    fn restart_after_gaps(&mut self, now: Instant, request: &Request) {
        let mut seen = BTreeSet::new();
        for lines in request.records.iter().map(decode_record) {
            let key = lines.key;
            if self.intents.is_current(&lines)
                && seen.insert(key)
                && self.readers[&key].has_gap_before(&lines)
            {
                self.readers.remove(&key);
                self.lookups
                    .handle_start(now, key, key, self.intents.end(key), Origin::Handed);
            }
        }
    }

    fn save(&mut self, now: Instant, parts: &mut Parts) {
        while let Some(record) = Record::poll_changed(&mut parts.handover) {
            self.intents.handle_saved(record.key, record.version);
            self.saved.put(now, record);
        }
    }

    fn ask_members(&mut self, now: Instant, parts: &mut Parts, history: &mut History) {
        let members = parts.swim.view().members().iter();
        let mut others: Vec<NodeName> = members.map(|member| member.node.name.clone()).collect();
        others.retain(|name| *name != parts.name);
        if waits_for_contact(&parts.swim.lease(), now) {
            self.lookups.pause(now);
        } else {
            self.with_member(parts, |lookups, member| {
                lookups.advance(now, member, &others)
            });
        }
        while let Some(Turn::Start { key, state, .. }) = self.lookups.poll_turn() {
            let lineage = Lineage::new(key, key, None);
            let period = self
                .intents
                .begin(lineage, state.as_ref(), 0, wall_ns(parts));
            put(&mut parts.handover, &mut self.intents, now, key);
            let reader = Reader::new(key, period, state.as_ref());
            let number = reader.position().line;
            history.starts.push(Item { key, number });
            self.readers.insert(key, reader);
        }
        if let Some(question) = self.intents.poll_ask(now) {
            for name in others {
                self.send(name, PERIODS, &question);
            }
        }
    }

    fn with_member(&mut self, parts: &Parts, work: impl FnOnce(&mut Lookups, &Member<'_>)) {
        let is_running = |key| {
            let activity = parts.handover.status(key).map(|status| status.activity);
            matches!(activity, Some(Activity::Acting | Activity::Stopping))
        };
        let member = Member {
            targets: &self.targets,
            saved: &self.saved,
            is_running: &is_running,
        };
        work(&mut self.lookups, &member);
        while let Some((to, message)) = self.lookups.poll_message() {
            self.send(to, LOOKUPS, &message);
        }
    }

    fn send(&mut self, to: NodeName, channel: u8, message: &[u8]) {
        let message = [&[channel], message].concat();
        self.outgoing.push_back((to, message.into()));
    }

    fn review_set_aside(&mut self, now: Instant, parts: &mut Parts) {
        for records in self.set_aside.values_mut() {
            while let Some((_, lines)) = records.first_key_value() {
                let waiting = Waiting {
                    lines,
                    first_at: None,
                    waited: None,
                    has_component_ended: false,
                };
                let lease = parts.swim.lease();
                let is_done =
                    match waiting.decide(&mut parts.handover, &mut self.intents, Some(&lease), now)
                    {
                        Verdict::Wait => false,
                        Verdict::Drop => true,
                        Verdict::Send => {
                            let record = [encode_record(lines)];
                            parts
                                .outbox
                                .append_unshared(now, lines.key, &record)
                                .is_ok()
                        }
                    };
                if !is_done {
                    break;
                }
                records.pop_first();
            }
        }
    }

    fn read(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        let (now, lease) = (time.now(), parts.swim.lease());
        let intents = &mut self.intents;
        for (&key, reader) in &mut self.readers {
            let latest = Item::latest(key, time.ms.min(SOURCES_END));
            let end = latest.map_or(0, |latest| latest.number + 1);
            let may_read =
                parts.handover.may_act(now, key, &lease) && !waits_for_contact(&lease, now);
            if !may_read || reader.position().line >= end {
                continue;
            }
            while reader.position().line < end {
                let lines = reader.offer(wall_ns(parts));
                let before = reader.position();
                let offered = Some((lines.sequence, lines.base_ns));
                intents.handle_accepted_position(key, before.encode(), before.last_ns, offered);
                intents.handle_accepted(ENDPOINT, &lines);
                let records = [encode_record(&lines)];
                if parts.outbox.append_unshared(now, key, &records).is_err() {
                    intents.handle_withdrawn(ENDPOINT, &lines);
                    break;
                }
                let number = before.line;
                history.accept(Item { key, number }, parts.step(time));
                reader.handle_accepted(&lines);
                let after = reader.position();
                intents.handle_accepted_position(key, after.encode(), after.last_ns, None);
            }
            // A batch that is refused again changes nothing.
            let replicated = parts.handover.state(key).map(|(_, state)| state);
            if intents.state(key) != replicated {
                put(&mut parts.handover, intents, now, key);
            }
        }
    }
}

impl Jobs for Files {
    fn handover_options(&self) -> HandoverOptions {
        fence::handover_options()
    }

    fn restore(&mut self, time: Time, parts: &mut Parts, states: Vec<SavedState>) {
        for (key, version, state) in states {
            self.saved.put(
                time.now(),
                Record {
                    key,
                    version,
                    state,
                },
            );
        }
        parts.handover.set_keys(time.now(), FILES);
        let states = self.saved_states(parts);
        parts.handover.restore(time.now(), states);
    }

    fn saved_states(&self, _: &Parts) -> Vec<SavedState> {
        self.saved.all().iter().map(Record::to_saved).collect()
    }

    fn keys(&self) -> BTreeSet<Key> {
        self.readers.keys().copied().collect()
    }

    fn describe(&self, _: &Parts) -> String {
        let lines = Vec::from_iter(self.readers.values().map(|reader| reader.position().line));
        let held = self.held.as_ref().map(|(request, _)| request.records.len());
        format!("lines {lines:?}, held {held:?}, {:?}", self.intents.stats)
    }

    fn next_row(&self, parts: &Parts, key: Key) -> Option<u64> {
        let (_, state) = parts.handover.state(key)?;
        Some(Reader::new(key, 0, Some(&state)).position().line)
    }

    fn work(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        let now = time.now();
        if parts.phase() == Some(Phase::Joining) {
            parts.handover.wait_if_alone(now, MEMBER_TIMEOUT);
        }
        self.follow_handover(now, parts);
        self.save(now, parts);
        self.ask_members(now, parts, history);
        self.review_set_aside(now, parts);
        self.read(time, parts, history);
        self.save(now, parts);
    }

    fn poll_request(&mut self, time: Time, parts: &mut Parts) -> Option<Request> {
        let now = time.now();
        if let Some(request) = parts.outbox.poll_request(now) {
            self.restart_after_gaps(now, &request);
            self.held = Some((request, now));
        }
        let (request, since) = self.held.as_mut()?;
        let lease = parts.swim.lease();
        let mut seen = BTreeSet::new();
        let mut has_to_wait = false;
        request.records.retain(|record| {
            let lines = decode_record(record);
            let waiting = Waiting {
                lines: &lines,
                first_at: seen.insert(record.key).then_some(ENDPOINT),
                waited: Some(now - *since),
                has_component_ended: false,
            };
            let verdict = waiting.decide(&mut parts.handover, &mut self.intents, Some(&lease), now);
            if verdict == Verdict::Wait && !self.intents.is_current(&lines) {
                let records = self.set_aside.entry(lines.key).or_default();
                records.insert((lines.tenure, lines.sequence), lines);
                return false;
            }
            has_to_wait |= verdict == Verdict::Wait;
            verdict != Verdict::Drop
        });
        let (request, _) = self.held.take_if(|_| !has_to_wait)?;
        self.sent = Some((
            request.id,
            request.records.iter().map(decode_record).collect(),
        ));
        Some(request)
    }

    fn handle_answer(&mut self, time: Time, parts: &mut Parts, id: u64, is_taken: bool) {
        parts.outbox.handle_answer(time.now(), id, is_taken);
        let Some((_, batches)) = self.sent.take_if(|(sent, _)| *sent == id && is_taken) else {
            return;
        };
        for lines in batches {
            if let Some(reader) = self.readers.get_mut(&lines.key) {
                reader.handle_delivered(&lines);
            }
            self.intents.handle_delivered(ENDPOINT, &lines);
            put(
                &mut parts.handover,
                &mut self.intents,
                time.now(),
                lines.key,
            );
        }
    }

    fn handle_message(&mut self, time: Time, parts: &Parts, from: &NodeName, message: &[u8]) {
        let (channel, message) = message.split_first().unwrap();
        if *channel == LOOKUPS {
            self.with_member(parts, |lookups, member| {
                lookups.handle_message(member, from, message)
            });
        } else if let Some(answer) = self.intents.handle_message(time.now(), message) {
            self.send(from.clone(), PERIODS, &answer);
        }
    }

    fn poll_message(&mut self) -> Option<(NodeName, Bytes)> {
        self.outgoing.pop_front()
    }

    fn poll_deadline(&self) -> Option<Instant> {
        self.intents.poll_deadline()
    }
}

/// Returns the time of day. No two processes read the same nanosecond.
fn wall_ns(parts: &Parts) -> i64 {
    parts.wall_ms as i64 * 1_000_000 + parts.process as i64 * 1000
}
