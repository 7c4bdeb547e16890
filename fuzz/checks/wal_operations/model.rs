//! [`Model`]: what a log has promised, and the checks that it has kept these promises.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use alloy_wal::conformance::read_all;
use alloy_wal::{
    ConsumerId, Crash, FaultyStorage, GapReason, Item, Log, Policy, Position, Record, Wal,
};

use super::damage::{self, Harm};

/// The number of a record among all that were ever offered. Unlike a position, it is never reused.
pub(super) type Serial = u32;

/// The first bytes of each payload. Its serial follows, which determines the rest.
const MAGIC: [u8; 4] = [0xf7, b'r', b'e', b'c'];

fn payload_bytes(serial: Serial) -> usize {
    8 + serial as usize * 7919 % 1500
}

fn payload(serial: Serial) -> Vec<u8> {
    let mut bytes = [MAGIC, serial.to_le_bytes()].concat();
    bytes.resize(payload_bytes(serial), serial as u8 | 1);
    bytes
}

/// Returns the serial and the length of the payload that begins with these bytes, if one does.
pub(super) fn payload_at(bytes: &[u8]) -> Option<(Serial, usize)> {
    let serial = Serial::from_le_bytes(*bytes.strip_prefix(&MAGIC)?.first_chunk()?);
    Some((serial, payload_bytes(serial)))
}

/// A batch that is about to be appended.
pub(super) struct Batch {
    serials: Range<Serial>,
    pub(super) payloads: Vec<Vec<u8>>,
    pub(super) stamp_ms: u64,
}

/// A record that was offered to the log.
struct Offered {
    position: Position,
    batch: Range<Serial>,
    /// False once damage may have taken a part of the batch.
    is_all_or_nothing: bool,
}

#[derive(Default)]
struct Progress {
    /// The positions that the consumer has ever acknowledged, or lost to a limit.
    acknowledged: BTreeSet<Position>,
    /// The cursor that survives the death of the process.
    noted: Position,
    /// The cursor that survives a power loss.
    saved: Position,
}

#[derive(Default)]
pub(super) struct Model {
    /// All records, by serial.
    offered: Vec<Offered>,
    /// The records that the log holds.
    held: BTreeMap<Position, Serial>,
    /// The records that were there after damage, although they were hit or not promised. The loss of a segment may
    /// uncover the frames that it had superseded, and those need not be on the device.
    uncovered: BTreeSet<Serial>,
    written: Position,
    durable: Position,
    /// The durable watermark when the cursors were last saved.
    saved_durable: Position,
    consumers: [Progress; 2],
}

impl Model {
    pub(super) fn new_batch(&mut self, first: Position, argument: u8) -> Batch {
        let start = self.offered.len() as Serial;
        let serials = start..start + Serial::from(argument % 8);
        for position in (first..).take(serials.len()) {
            self.offered.push(Offered {
                position,
                batch: serials.clone(),
                is_all_or_nothing: true,
            });
        }
        Batch {
            payloads: serials.clone().map(payload).collect(),
            stamp_ms: start.into(),
            serials,
        }
    }

    pub(super) fn accept(&mut self, batch: &Batch) {
        for serial in batch.serials.clone() {
            self.held
                .insert(self.offered[serial as usize].position, serial);
        }
    }

    pub(super) fn acknowledge(&mut self, consumer: usize, positions: Range<Position>) {
        self.consumers[consumer].acknowledged.extend(positions);
    }

    pub(super) fn noted(&mut self, log: &Log) {
        for (progress, name) in self.consumers.iter_mut().zip(super::CONSUMERS) {
            let consumer = log
                .consumers()
                .into_iter()
                .find(|consumer| consumer.name == name);
            progress.noted = consumer.expect("it exists").cursor.acknowledged;
        }
    }

    pub(super) fn saved(&mut self, log: &Log) {
        self.noted(log);
        self.saved_durable = log.watermarks().durable;
        for progress in &mut self.consumers {
            progress.saved = progress.noted;
        }
    }

    /// Takes the promises of the watermarks, and checks that no needed record was released.
    pub(super) fn observe(&mut self, log: &Log) {
        let now = log.watermarks();
        assert!(
            now.released <= now.durable && now.durable <= now.written && now.written <= now.staged
        );
        assert!(now.written >= self.written && now.durable >= self.durable);
        (self.written, self.durable) = (now.written, now.durable);
        let kept = self.held.split_off(&now.released);
        for position in std::mem::replace(&mut self.held, kept).into_keys() {
            for progress in &mut self.consumers {
                let is_dropped = progress.acknowledged.insert(position);
                let may_drop = log.options().policy == Policy::DropOldest;
                assert!(may_drop || !is_dropped, "{position} was released too early");
            }
        }
        if log.options().policy == Policy::DropOldest {
            (0..2).for_each(|consumer| self.acknowledge(consumer, 0..now.released));
        }
    }

    /// Gives up the promises that the crash need not keep.
    pub(super) fn crash(&mut self, crash: Crash) {
        if crash == Crash::Power {
            self.written = self.durable;
            for progress in &mut self.consumers {
                progress.noted = progress.saved;
            }
        }
        self.held.split_off(&self.written);
    }

    /// Asserts that a reader of the running log gets exactly what the log holds.
    pub(super) fn check_delivered(&self, items: &[Item]) {
        for item in items {
            match item {
                Item::Record(record) => {
                    assert_eq!(
                        self.held.get(&record.position),
                        Some(&self.identify(record))
                    );
                }
                Item::Gap(gap) => {
                    assert_eq!(gap.reason, GapReason::Damaged, "{gap:?}");
                    assert_eq!(
                        self.held.range(gap.positions.clone()).next(),
                        None,
                        "{gap:?}"
                    );
                }
            }
        }
    }

    /// Checks the records and gaps of a log that was just opened, and continues with them.
    pub(super) fn check_opened(&mut self, log: &Log, harm: &Harm, storage: &FaultyStorage) {
        let now = log.watermarks();
        let found = self.read(log);
        if !harm.files.is_empty() {
            self.excuse(harm);
            let intact = self.intact(harm);
            let is_hit =
                |serial: &&Serial| !intact.contains(serial) || harm.headless.contains(serial);
            self.uncovered.extend(found.values().filter(is_hit));
        }
        self.check_held(&found, harm, storage);
        self.check_batches(&found);

        if harm.files.is_empty() {
            assert!(
                now.staged >= self.written,
                "{now:?} ends before {}",
                self.written
            );
        }
        let knows_cursors = harm.spares_cursors();
        if knows_cursors {
            assert!(
                now.staged >= self.saved_durable,
                "durable positions are reused"
            );
            assert!(!log.recovery().cursors_lost);
            self.check_beginning(log, harm);
        } else {
            self.saved_durable = 0;
        }
        for progress in &mut self.consumers {
            progress.acknowledged.split_off(&now.staged);
            if !knows_cursors {
                // A consumer that was lost begins at the oldest record.
                progress.acknowledged.extend(0..now.released);
                progress.saved = 0;
            }
            if !harm.files.is_empty() {
                progress.noted = progress.saved;
            }
        }
        self.held = found;
        (self.written, self.durable) = (now.written, now.durable);
    }

    /// Asserts that each promised record is there, unless the damage explains its loss.
    fn check_held(&self, found: &BTreeMap<Position, Serial>, harm: &Harm, storage: &FaultyStorage) {
        let intact = self.intact(harm);
        let is_lost = |serial| !intact.contains(&serial);
        for (&position, &serial) in &self.held {
            if found.get(&position) == Some(&serial) || is_lost(serial) {
                continue;
            }
            // A damaged batch that no file shows to be durable looks like a torn write.
            let is_known = harm.spares_cursors() && position < self.saved_durable;
            if !is_known && self.offered[serial as usize].batch.clone().any(is_lost) {
                continue;
            }
            assert!(harm.headless.contains(&serial), "{position} is gone");
            assert!(is_in_a_file(storage, serial), "{position} was deleted");
        }
    }

    /// Returns the promised records whose frames the damage has spared.
    fn intact(&self, harm: &Harm) -> BTreeSet<Serial> {
        let is_intact =
            |serial: &Serial| !harm.broken.contains(serial) && !self.uncovered.contains(serial);
        self.held.values().copied().filter(is_intact).collect()
    }

    /// Returns all records of the log. Asserts that each other position is counted as damaged.
    fn read(&self, log: &Log) -> BTreeMap<Position, Serial> {
        let positions = log.recovery().positions.clone();
        assert_eq!(
            positions,
            log.watermarks().released..log.watermarks().staged
        );
        let mut found = BTreeMap::new();
        for item in read_all(log, positions.start).expect("the disk works") {
            match item {
                Item::Record(record) => drop(found.insert(record.position, self.identify(&record))),
                Item::Gap(gap) => assert_eq!(gap.reason, GapReason::Damaged),
            }
        }
        let missing = positions.end - positions.start - found.len() as u64;
        assert_eq!(log.stats().damaged_records, missing, "{:?}", log.recovery());
        for damaged in &log.recovery().damaged {
            assert_eq!(found.range(damaged.clone()).next(), None, "{damaged:?}");
        }
        found
    }

    /// Returns the serial of a record. Asserts that it was offered like this, at this position.
    fn identify(&self, record: &Record) -> Serial {
        let (serial, _) = payload_at(&record.payload).expect("the record is not invented");
        let offered = &self.offered[serial as usize];
        assert!(
            record.payload == payload(serial),
            "{} has changed",
            record.position
        );
        assert_eq!(record.position, offered.position);
        assert_eq!(record.stamp_ms, u64::from(offered.batch.start));
        serial
    }

    /// Notes the batches of which damage may leave a part: those that it has hit, and those that
    /// the log does not hold, whose remains it may uncover.
    fn excuse(&mut self, harm: &Harm) {
        let intact = self.intact(harm);
        let is_safe = |serial| intact.contains(&serial) && !harm.headless.contains(&serial);
        for record in &mut self.offered {
            record.is_all_or_nothing &= record.batch.clone().all(is_safe);
        }
    }

    fn check_batches(&self, found: &BTreeMap<Position, Serial>) {
        let serials: BTreeSet<Serial> = found.values().copied().collect();
        for &serial in &serials {
            let record = &self.offered[serial as usize];
            let is_whole = record.batch.clone().all(|other| serials.contains(&other));
            assert!(
                is_whole || !record.is_all_or_nothing,
                "the batch of {} is torn",
                record.position
            );
        }
    }

    /// Asserts that the log includes, as a record or a gap, all that a consumer still needs.
    fn check_beginning(&self, log: &Log, harm: &Harm) {
        let begin = log.watermarks().released;
        for position in self.held.range(..begin).map(|(position, _)| position) {
            let is_passed = |progress: &Progress| progress.acknowledged.contains(position);
            assert!(
                self.consumers.iter().all(is_passed),
                "the loss of {position} by {:?} is not reported",
                harm.files
            );
        }
    }

    /// Asserts that each cursor is where it was noted or saved, and skips nothing.
    pub(super) fn check_consumers(&mut self, log: &Log, ids: [ConsumerId; 2]) {
        let now = log.watermarks();
        for (progress, id) in self.consumers.iter_mut().zip(ids) {
            let cursor = log.cursor(id).expect("known");
            assert!(
                cursor.acknowledged >= progress.noted,
                "{cursor:?} has gone back"
            );
            assert!(
                (now.released..=now.staged).contains(&cursor.acknowledged),
                "{cursor:?}, {now:?}"
            );
            assert!(
                cursor.acknowledged + cursor.ahead <= now.staged,
                "{cursor:?}, {now:?}"
            );
            for position in now.released..now.staged {
                let is_skipped = log.next_unacknowledged(id, position).expect("known") > position;
                assert!(
                    !is_skipped || progress.acknowledged.contains(&position),
                    "{position} is skipped"
                );
            }
            (progress.noted, progress.saved) = (cursor.acknowledged, cursor.acknowledged);
        }
    }
}

fn is_in_a_file(storage: &FaultyStorage, serial: Serial) -> bool {
    let files = damage::files(storage);
    let mut frames = files.values().flat_map(|content| damage::frames(content));
    frames.any(|(found, _)| found == serial)
}
