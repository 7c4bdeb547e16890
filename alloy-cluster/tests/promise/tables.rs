//! [`Tables`]: jobs whose records carry positions, as in a pipeline `with_positions`, on sources that change.
//!
//! | the source | its job starts at |
//! | --- | --- |
//! | deletes the rows whose delivery its job has seen | its first row |
//! | drops rows some time after the sink has them | the sink's mark |
//! | leaves the keys, is forgotten, and comes back under its old key | the sink's mark |

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::time::Duration;

use alloy_cluster::delivery::SinkOptions;
use alloy_cluster::jobs::SavedState;
use alloy_cluster::testing::{Checkpoint, Recovery};
use alloy_cluster::{Event, HandoverOptions, Key};
use bytes::Bytes;

use super::history::{History, Item, KEYS, Ms, Process, TARGETS};
use super::jobs::{Jobs, Parts};
use super::member::Time;
use super::schedule::SOURCES_END;

/// The number of delivered rows that a trimmed source keeps.
const KEPT_ROWS: u64 = 5;
/// A source that comes back is away for the last third of this time.
const RETURN_MS: Ms = 75_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Deleting,
    Trimmed,
    Returning,
}

pub(crate) struct Tables {
    recovery: Recovery,
    listed: BTreeSet<Key>,
    /// The next row and the epoch of each key that runs here.
    running: BTreeMap<Key, (u64, u64)>,
}

impl Source {
    fn of(key: Key) -> Source {
        [Source::Deleting, Source::Trimmed, Source::Returning][key as usize % 3]
    }
}

impl Tables {
    pub(crate) fn start(_: Time, _: Process) -> Box<dyn Jobs> {
        Tables::with(Recovery::Positions)
    }

    /// Starts jobs that wrongly claim to repeat their records from the saved progress.
    pub(crate) fn start_with_replay(_: Time, _: Process) -> Box<dyn Jobs> {
        Tables::with(Recovery::Replay)
    }

    fn with(recovery: Recovery) -> Box<dyn Jobs> {
        Box::new(Tables {
            recovery,
            listed: BTreeSet::new(),
            running: BTreeMap::new(),
        })
    }

    fn discover(&mut self, time: Time, parts: &mut Parts) {
        let is_away = time.ms < SOURCES_END && time.ms % RETURN_MS > RETURN_MS / 3 * 2;
        let mut listed = BTreeSet::from_iter(TARGETS..KEYS);
        listed.retain(|key| !is_away || Source::of(*key) != Source::Returning);
        if self.listed != listed {
            self.listed = listed;
            parts.handover.set_keys(time.now(), self.listed.clone());
        }
    }

    fn start_key(&mut self, time: Time, parts: &mut Parts, history: &mut History, key: Key) {
        let table = history.ledger.table(key);
        let next = match Source::of(key) {
            Source::Deleting => 0,
            _ => table.mark.map_or(0, |mark| row_at(mark) + 1),
        };
        let checkpoint = checkpoint(parts, key).unwrap_or_default();
        let epoch = parts
            .outbox
            .start_key(time.now(), key, checkpoint, self.recovery);
        self.running.insert(key, (next, epoch));
    }

    fn read(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        for (&key, (next, epoch)) in &mut self.running {
            let table = history.ledger.table(key);
            let first_kept = match Source::of(key) {
                Source::Deleting => checkpoint(parts, key)
                    .filter(|checkpoint| checkpoint.epoch == *epoch)
                    .and_then(|checkpoint| checkpoint.progress)
                    .map(|progress| Item::decode(key, &progress).number + 1),
                Source::Trimmed => table
                    .mark
                    .map(|mark| row_at(mark).saturating_sub(KEPT_ROWS)),
                Source::Returning => None,
            };
            table.first_row = table.first_row.max(first_kept.unwrap_or(0));
            let Some(latest) = Item::latest(key, time.ms.min(SOURCES_END)) else {
                continue;
            };
            let rows = table.first_row.max(*next)..=latest.number;
            if rows.is_empty() || !parts.handover.may_act(time.now(), key, &parts.swim.lease()) {
                continue;
            }
            let records: Vec<Bytes> = rows
                .clone()
                .map(|number| Item { key, number }.encode())
                .collect();
            let positions: Vec<u64> = rows.map(position_of).collect();
            let appended = parts.outbox.append_at(
                time.now(),
                key,
                &records,
                &positions,
                Some(latest.encode()),
            );
            if appended.is_ok() {
                *next = latest.number + 1;
            }
        }
    }
}

impl Jobs for Tables {
    fn handover_options(&self) -> HandoverOptions {
        HandoverOptions {
            forget_after: Duration::from_secs(10),
            ..HandoverOptions::default()
        }
    }

    fn restore(&mut self, time: Time, parts: &mut Parts, states: Vec<SavedState>) {
        // With small requests, jobs often end while a part of an append is delivered.
        let mut options = SinkOptions::default();
        options.request_records = NonZeroUsize::new(2).unwrap();
        parts.outbox.set_sink_options(options);
        parts.handover.restore(time.now(), states);
    }

    fn saved_states(&self, _: &Parts) -> Vec<SavedState> {
        Vec::new()
    }

    fn keys(&self) -> BTreeSet<Key> {
        self.running.keys().copied().collect()
    }

    fn describe(&self, _: &Parts) -> String {
        format!("{:?}", self.running)
    }

    fn next_row(&self, _: &Parts, _: Key) -> Option<u64> {
        None
    }

    fn work(&mut self, time: Time, parts: &mut Parts, history: &mut History) {
        self.discover(time, parts);
        while let Some(event) = parts.handover.poll_event() {
            match event {
                Event::Start { key, .. } => self.start_key(time, parts, history, key),
                Event::Stop { key } => {
                    self.running.remove(&key);
                    parts.outbox.stop_key(time.now(), key);
                }
            }
        }
        while let Some(key) = parts.outbox.poll_rewind() {
            if self.running.contains_key(&key) {
                self.start_key(time, parts, history, key);
            }
        }
        self.read(time, parts, history);
    }

    fn watches_handover(&self) -> bool {
        false
    }
}

fn checkpoint(parts: &Parts, key: Key) -> Option<Checkpoint> {
    let (_, state) = parts.handover.state(key)?;
    Some(Checkpoint::decode(&state))
}

/// Positions have gaps, so they differ from the sequences.
fn position_of(row: u64) -> u64 {
    3 * row
}

fn row_at(position: u64) -> u64 {
    position / 3
}
