//! [`Sources`]: the jobs that scrape targets, read feeds and take pushes, as they would in a `Pipeline`.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::{Event, Key, Phase, SavedState};
use bytes::Bytes;

use super::history::{History, Item, KEYS, Ms, Process, ROW_MS, SLOT_MS, TARGETS};
use super::jobs::{Jobs, Parts};
use super::member::{JOIN_MS, Time};
use super::schedule::SOURCES_END;

pub(crate) struct Sources {
    /// The number of the next item of each key that runs here.
    running: BTreeMap<Key, u64>,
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
                Event::Start { key, state, .. } => {
                    let next = state.map_or(0, |state| Item::decode(key, &state).number + 1);
                    assert_eq!(self.running.insert(key, next), None, "{key} starts twice");
                }
                Event::Stop { key } => {
                    self.running.remove(&key);
                    parts.outbox.stop_key(time.now(), key);
                }
            }
        }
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
            let progress = Some(latest.encode()).filter(|_| latest.is_of_feed());
            if parts.outbox.append(now, *key, &records, progress).is_ok() {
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
        let records = [item.encode()];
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
                let row = Item::decode(key, &state).number;
                feeds.push(format!("{key}: {row} {version:?}"));
            }
        }
        feeds.join(", ")
    }

    fn work(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        self.discover(time, parts, history);
        self.follow_handover(time, parts);
        self.read(time, parts, history);
        self.take_push(time, parts, history);
    }
}
