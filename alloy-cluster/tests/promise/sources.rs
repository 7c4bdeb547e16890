//! [`Sources`]: the jobs that scrape targets, read feeds and take pushes, as they would in a `Pipeline`.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::delivery::SinkOptions;
use alloy_cluster::jobs::SavedState;
use alloy_cluster::testing::{Checkpoint, Recovery};
use alloy_cluster::{Event, Key, Phase};
use bytes::Bytes;

use super::history::{History, Item, KEYS, Ms, Process, REPLAYED, ROW_MS, SLOT_MS, TARGETS};
use super::jobs::{Jobs, Parts};
use super::member::{JOIN_MS, Time};
use super::schedule::SOURCES_END;

pub(crate) struct Sources {
    /// The number of the next item of each key that runs here.
    running: BTreeMap<Key, u64>,
    /// The feeds that wait until their progress is known.
    starting: BTreeSet<Key>,
    /// The keys that the discovery of this process lists, and the time by which it is late.
    listed: BTreeSet<Key>,
    discovery_lag: Ms,
    next_push: Ms,
    pushed: u64,
}

impl Sources {
    pub(crate) fn start(time: Time, process: Process) -> Box<dyn Jobs> {
        Box::new(Sources {
            running: BTreeMap::new(),
            starting: BTreeSet::new(),
            listed: (0..KEYS).collect(),
            discovery_lag: process as Ms * 1237 % SLOT_MS,
            next_push: time.ms + JOIN_MS,
            pushed: 0,
        })
    }

    fn discover(&mut self, time: Time, parts: &mut Parts, history: &History) {
        for marker in &history.markers {
            let is_over = time.ms >= marker.due() + SLOT_MS + self.discovery_lag;
            if is_over && self.listed.remove(&marker.key) {
                parts.handover.set_keys(time.now(), self.listed.clone());
                parts.handover.check_invariants();
            }
        }
    }

    fn follow_handover(&mut self, time: Time, parts: &mut Parts) {
        while let Some(event) = parts.handover.poll_event() {
            match event {
                Event::Start { key, .. } if key >= TARGETS => _ = self.starting.insert(key),
                Event::Start { key, state, .. } => {
                    let next = state.map_or(0, |state| Item::decode(key, &state).number + 1);
                    assert_eq!(self.running.insert(key, next), None, "{key} starts twice");
                }
                Event::Stop { key } => {
                    self.running.remove(&key);
                    self.starting.remove(&key);
                    parts.outbox.stop_key(time.now(), key);
                }
            }
        }
    }

    fn start_feeds(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        while let Some(key) = parts.outbox.poll_rewind() {
            self.starting.extend(self.running.remove(&key).map(|_| key));
        }
        self.starting.retain(|&key| {
            let status = parts.handover.status(key).unwrap();
            let checkpoint = match parts.handover.state(key) {
                Some((_, state)) => Checkpoint::decode(&state),
                None if parts.outbox.is_key_new(time.now(), &status) => Checkpoint::default(),
                None => return true,
            };
            let number = next_row(key, &checkpoint);
            let recovery = if key < REPLAYED {
                Recovery::Copy
            } else {
                Recovery::Replay
            };
            let before = checkpoint.epoch;
            let epoch = parts
                .outbox
                .start_key(time.now(), key, checkpoint, recovery);
            history.ledger.start(Item { key, number }, before, epoch);
            assert_eq!(self.running.insert(key, number), None, "{key} starts twice");
            history.starts.push(Item { key, number });
            false
        });
    }

    fn read(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        let now = time.now();
        for (key, next) in &mut self.running {
            let latest = history.latest(*key, time.ms.min(SOURCES_END));
            let Some(latest) = latest.filter(|latest| latest.number >= *next) else {
                continue;
            };
            if !parts.handover.may_act(now, *key, &parts.swim.lease()) {
                continue;
            }
            let first = if latest.is_of_target() {
                latest.number
            } else {
                *next
            };
            let items = (first..=latest.number).map(|number| Item { key: *key, number });
            let records: Vec<Bytes> = items.clone().map(Item::encode).collect();
            // The slot of a target moves on at once, as in the agent: a second scrape would not repeat the first.
            let appended = match latest.is_of_target() {
                true => parts
                    .outbox
                    .append_slot(now, *key, latest.due(), latest.encode()),
                false => parts
                    .outbox
                    .append(now, *key, &records, Some(latest.encode())),
            };
            if appended.is_ok() {
                *next = latest.number + 1;
                items.for_each(|item| history.accept(item, parts.step(time)));
                if latest.is_of_target() {
                    parts.handover.update_state(now, *key, latest.encode());
                }
            }
        }
    }

    fn take_push(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        let is_due = (self.next_push..=SOURCES_END).contains(&time.ms);
        if !is_due || parts.phase() == Some(Phase::Leaving) {
            return;
        }
        self.next_push = time.ms + ROW_MS;
        let item = Item {
            key: KEYS + parts.process as Key,
            number: self.pushed,
        };
        let padding = if parts.has_large_pushes { 7000 } else { 0 };
        let records = [[item.encode(), vec![0; padding].into()].concat().into()];
        let appended = parts.outbox.append_unshared(time.now(), item.key, &records);
        if appended.is_ok() {
            self.pushed += 1;
            history.accept(item, parts.step(time));
        }
    }
}

impl Jobs for Sources {
    fn restore(&mut self, time: Time, parts: &mut Parts, states: Vec<SavedState>) {
        parts.handover.set_keys(time.now(), 0..KEYS);
        // The other processes send one request at a time, as the callers of a bare outbox do.
        if parts.process.is_multiple_of(2) {
            parts.outbox.set_sink_options(SinkOptions::default());
        }
        parts.handover.restore(time.now(), states);
    }

    fn saved_states(&self, parts: &Parts) -> Vec<SavedState> {
        let mut states = Vec::new();
        for key in 0..KEYS {
            if let Some((version, state)) = parts.handover.state(key) {
                states.push((key, version, state));
            }
        }
        states
    }

    fn keys(&self) -> BTreeSet<Key> {
        self.running.keys().copied().collect()
    }

    fn describe(&self, parts: &Parts) -> String {
        let mut feeds = Vec::new();
        for key in TARGETS..KEYS {
            if let Some((version, state)) = parts.handover.state(key) {
                let row = next_row(key, &Checkpoint::decode(&state));
                feeds.push(format!("{key}: {row} in term {}", version.term));
            }
        }
        feeds.join(", ")
    }

    fn next_row(&self, parts: &Parts, key: Key) -> Option<u64> {
        let (_, state) = parts.handover.state(key)?;
        Some(next_row(key, &Checkpoint::decode(&state)))
    }

    fn work(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        self.discover(time, parts, history);
        self.follow_handover(time, parts);
        self.start_feeds(time, parts, history);
        self.read(time, parts, history);
        self.take_push(time, parts, history);
    }

    fn watches_handover(&self) -> bool {
        !self.starting.is_empty()
    }
}

fn next_row(key: Key, checkpoint: &Checkpoint) -> u64 {
    let progress = checkpoint.progress.as_ref();
    progress.map_or(0, |progress| Item::decode(key, progress).number + 1)
}
