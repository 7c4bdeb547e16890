//! The records whose series later records have too. A later record holds only its points, and refers
//! to the earlier one, its *base*.
//!
//! The values of a base are the *reference* for later records, which hold only their difference from it.
//!
//! A base is used only when the next record with its series is complete too. That record is its *copy*: it takes the
//! place of a damaged base (`copies.rs`), so that damage costs only the samples of the damaged record.
//!
//! Three rules keep a base in the log as long as a record may refer to it:
//! - The log has a second consumer, which acknowledges only what no record needs any more. The log
//!   frees a segment when both consumers have passed it.
//! - A base is used for a limited time and then written anew, so that the old one can be freed.
//! - A complete record says which *floor* the bases had when it was written: neither this record nor a
//!   later one refers to anything below. So the oldest record that is not delivered tells what the log
//!   has to keep, also after a restart.
//!
//! The body of a record is encoded when the record is accepted, and stays in memory for the sender,
//! which usually reads the record at once. If the sender is behind, it makes the body anew, from the
//! base and the points.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use alloy_formats::reference_samples;
use alloy_wal::{ConsumerId, Position};
use bytes::Bytes;

use super::flusher::Round;
use super::record::Refers;
use crate::Piece;
use crate::wal::prepared_bases::PreparedBases;

/// The name of the consumer that keeps the bases.
pub(crate) const CONSUMER: &str = "series";
/// A base is used until the log has grown by this many times the size of all bases, or by half as much:
/// each has its own limit in between, so that they do not end together. With this factor they and their
/// copies take a sixth of the log.
const WINDOW_FACTOR: u64 = 16;
/// A base is given up when the log has grown by this many times the size of all bases without a record of its series.
/// Otherwise the bases of series that have ended would lengthen the window without a limit.
const IDLE_FACTOR: u64 = 4;
/// The part of the log's size by which it may grow until then. The bases and what lies between them
/// take twice as much at most.
const LOG_PART: u64 = 5;
/// The segments that do not count for that part, so that the smallest log still has room for new data: the spare one,
/// the reserve, and half of the one that is being written.
const OTHER_HALF_SEGMENTS: u64 = 5;
/// The part of the configured age limit for which a base is used. The log keeps its segments for longer
/// by this part: the limit drops the oldest first, and these have the bases of what follows.
pub(crate) const AGE_PART: u64 = 8;
/// Number of bytes by which the log grows after it was opened before records refer to others. Until then
/// an agent discovers its targets, and their labels change. Tests begin at once.
pub(crate) const COMPLETE_BYTES: u64 = if cfg!(test) { 0 } else { 16 << 20 };
/// Maximum number of bases, and of fingerprints that were seen once. A base takes about 100 bytes of
/// memory, and its reference 1 to 5 for each series. A million series are some 3,000 bases, or 40,000 if each target has only 25 series.
const BASES_MAX: usize = 200_000;
/// Maximum number of records that may still become bases although their series came only once.
const FIRST_MAX: usize = 10_000;
/// Maximum size of the bodies that wait in memory for the sender.
const BODIES_BYTES: usize = 2 << 20;

/// The bases of one log.
pub(crate) struct Bases {
    pub(crate) consumer: ConsumerId,
    state: Mutex<State>,
}

/// The limits of the log at this moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) log_bytes: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) age_ms: Option<u64>,
    /// The value of [`COMPLETE_BYTES`].
    pub(crate) complete_bytes: u64,
}

/// The relation of a new record to a base.
pub(crate) struct Link {
    pub(crate) refers: Refers,
    /// The reference of the base, or the record's own if it may become a base.
    pub(crate) reference: Option<Bytes>,
}

#[derive(Default)]
pub(crate) struct State {
    known: HashMap<u128, Base>,
    /// The fingerprints that were seen once. A record becomes a base only when its series come again:
    /// some sources never send the same series together twice.
    seen: HashSet<u128>,
    /// The first records of some of these. If their series come again soon, they become bases, which saves a complete record.
    first: HashMap<u128, Base>,
    /// The bytes of all bases.
    base_bytes: u64,
    /// The bytes of all records since the start, and the value at which the limits are checked again.
    log_bytes: u64,
    next_check: u64,
    /// True if the log has grown by [`COMPLETE_BYTES`].
    makes_bases: bool,
    /// No base has a lower position.
    floor: Position,
    /// The round in which records were staged last. If another one has begun, bases may have been
    /// withdrawn.
    round: Option<Arc<Round>>,
    /// The bodies of records that the sender has not read yet, in their order.
    bodies: VecDeque<(Position, Bytes)>,
    bodies_bytes: usize,
    /// The floors in the records that the sender has read, with the positions of these records.
    floors: VecDeque<(Position, Position)>,
    pub(crate) prepared: PreparedBases,
}

struct Base {
    position: Position,
    copy: Option<Position>,
    reference: Option<Bytes>,
    bytes: u64,
    /// The number of series that the base and its copy both have. Later records lack the series that have ended.
    items: u32,
    /// The value of `State::log_bytes` and the time when the record was written.
    log_bytes: u64,
    stamp_ms: u64,
    /// The value of `State::log_bytes` when its series came last.
    used: u64,
}

impl Bases {
    pub(crate) fn new(consumer: ConsumerId) -> Self {
        Bases {
            consumer,
            state: Mutex::default(),
        }
    }

    /// Locks the bases. The lock is held while records are staged, so that the sender finds the body of
    /// each record that it reads, and no two batches get the same positions.
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while holding it")
    }
}

impl State {
    /// Prepares for records that will be staged from the position `next` on.
    pub(crate) fn begin(
        &mut self,
        next: Position,
        round: &Arc<Round>,
        limits: Limits,
        now_ms: u64,
    ) {
        if !self
            .round
            .as_ref()
            .is_some_and(|last| Arc::ptr_eq(last, round))
        {
            self.round = Some(round.clone());
            self.forget();
            // Other records get the positions of the withdrawn ones.
            self.bodies.retain(|(position, _)| *position < next);
            self.bodies_bytes = self.bodies.iter().map(|(_, body)| body.len()).sum();
        }
        self.makes_bases = self.log_bytes >= limits.complete_bytes;
        if self.log_bytes >= self.next_check {
            let window = self.window(limits);
            let log_bytes = self.log_bytes;
            let idle_max = (IDLE_FACTOR * self.base_bytes).max(limits.segment_bytes);
            let seen = &mut self.seen;
            self.first
                .retain(|_, first| log_bytes - first.used <= idle_max);
            self.known.retain(|fingerprint, base| {
                let is_usable =
                    base.is_usable(*fingerprint, window, log_bytes, limits.age_ms, now_ms)
                        && log_bytes - base.used <= idle_max;
                if !is_usable {
                    seen.insert(*fingerprint);
                }
                is_usable
            });
            self.base_bytes = self.known.values().map(|base| base.bytes).sum();
            self.floor = self
                .known
                .values()
                .map(|base| base.position)
                .min()
                .unwrap_or(next);
            self.next_check = log_bytes + window / 16;
        }
        if self.known.is_empty() {
            self.floor = next;
        }
    }

    /// Returns what a record with this piece refers to, if it gets this position.
    pub(crate) fn link(
        &self,
        piece: &Piece,
        position: Position,
        limits: Limits,
        now_ms: u64,
    ) -> Link {
        let floor = Refers::Floor(self.floor);
        let Some(series) = piece.series.as_ref().filter(|_| self.makes_bases) else {
            return Link {
                refers: floor,
                reference: None,
            };
        };
        let window = self.window(limits);
        // IMPORTANT: records below the floor may have been freed.
        let first = || {
            self.first
                .get(&series.fingerprint)
                .filter(|first| first.position >= self.floor)
        };
        let base = self
            .known
            .get(&series.fingerprint)
            .or_else(first)
            .filter(|base| {
                piece.items <= base.items
                    && base.is_usable(
                        series.fingerprint,
                        window,
                        self.log_bytes,
                        limits.age_ms,
                        now_ms,
                    )
            });
        let link = base.and_then(|base| {
            let refers = match base.copy {
                Some(_) => Refers::Base(base.position),
                None => Refers::CopyOf(u16::try_from(position - base.position).ok()?),
            };
            Some(Link {
                refers,
                reference: base.reference.clone(),
            })
        });
        link.unwrap_or_else(|| {
            let reference =
                reference_samples(&series.points).map(|packed| Bytes::copy_from_slice(&packed));
            Link {
                refers: floor,
                reference,
            }
        })
    }

    /// Notes that the piece is staged as a record of this size.
    pub(crate) fn staged(
        &mut self,
        piece: &Piece,
        Link { refers, reference }: Link,
        position: Position,
        bytes: u64,
        now_ms: u64,
    ) {
        self.log_bytes += bytes;
        let Some(series) = piece.series.as_ref().filter(|_| self.makes_bases) else {
            return;
        };
        if let Some(first) = self
            .first
            .remove(&series.fingerprint)
            .filter(|_| matches!(refers, Refers::CopyOf(_)))
        {
            self.seen.remove(&series.fingerprint);
            self.add(series.fingerprint, first);
        }
        if let Some(base) = self.known.get_mut(&series.fingerprint) {
            base.used = self.log_bytes;
        }
        if let Refers::Base(_) = refers {
            if self.bodies_bytes + piece.body.len() <= BODIES_BYTES {
                self.bodies_bytes += piece.body.len();
                self.bodies.push_back((position, piece.body.clone()));
            }
            return;
        }
        if let Refers::CopyOf(distance) = refers {
            let base = self.known.get_mut(&series.fingerprint);
            if let Some(base) = base.filter(|base| base.position + u64::from(distance) == position)
            {
                (base.copy, base.items) = (Some(position), piece.items);
            }
            return;
        }
        let items = piece.items;
        let log_bytes = self.log_bytes;
        let base = Base {
            position,
            copy: None,
            reference,
            bytes,
            items,
            log_bytes,
            stamp_ms: now_ms,
            used: log_bytes,
        };
        if self.known.contains_key(&series.fingerprint) || self.seen.remove(&series.fingerprint) {
            return self.add(series.fingerprint, base);
        }
        if self.seen.len() >= BASES_MAX {
            self.seen.clear();
        }
        self.seen.insert(series.fingerprint);
        if self.first.len() < FIRST_MAX {
            self.first.insert(series.fingerprint, base);
        }
    }

    fn add(&mut self, fingerprint: u128, base: Base) {
        if self.known.len() >= BASES_MAX {
            self.forget();
        }
        self.base_bytes += base.bytes;
        if let Some(before) = self.known.insert(fingerprint, base) {
            self.base_bytes -= before.bytes;
        }
    }

    /// Makes all series be written anew.
    pub(crate) fn forget(&mut self) {
        self.seen
            .extend(self.known.drain().map(|(fingerprint, _)| fingerprint));
        self.first.clear();
        self.base_bytes = 0;
    }

    /// Makes the series of a damaged base be written anew.
    pub(crate) fn forget_base(&mut self, position: Position) {
        for (fingerprint, base) in self.known.extract_if(|_, base| base.position == position) {
            self.seen.insert(fingerprint);
            self.base_bytes -= base.bytes;
        }
    }

    /// Returns the body of a record that the sender reads, if it is in memory. The sender reads the
    /// records in order, so the bodies of earlier ones are not needed any more.
    pub(crate) fn take_body(&mut self, position: Position) -> Option<Bytes> {
        while let Some((of, body)) = self.bodies.pop_front_if(|(of, _)| *of <= position) {
            self.bodies_bytes -= body.len();
            if of == position {
                return Some(body);
            }
        }
        None
    }

    /// Notes the floor in a record that the sender has read.
    pub(crate) fn read_floor(&mut self, position: Position, floor: Position) {
        self.prepared.forget_below(floor);
        if self
            .floors
            .back()
            .is_none_or(|(at, last)| *at < position && *last < floor)
        {
            self.floors.push_back((position, floor));
        }
    }

    /// Returns the position below which no record is needed as a base. `delivered`: everything below is
    /// delivered; `staged`: the end of the log. `None`: nothing is known about the records in between.
    pub(crate) fn needed(&mut self, delivered: Position, staged: Position) -> Option<Position> {
        let mut needed = None;
        while let Some((_, floor)) = self
            .floors
            .pop_front_if(|(position, _)| *position <= delivered)
        {
            needed = Some(floor);
        }
        if delivered < staged {
            return needed;
        }
        Some(if self.known.is_empty() {
            staged
        } else {
            self.floor
        })
    }

    /// Returns by how many bytes the log may grow while a base is used.
    fn window(&self, limits: Limits) -> u64 {
        let wanted = (WINDOW_FACTOR * self.base_bytes).max(limits.segment_bytes / 2);
        wanted.min(
            limits
                .log_bytes
                .saturating_sub(limits.segment_bytes / 2 * OTHER_HALF_SEGMENTS)
                / LOG_PART,
        )
    }
}

impl Base {
    fn is_usable(
        &self,
        fingerprint: u128,
        window: u64,
        log_bytes: u64,
        age_ms: Option<u64>,
        now_ms: u64,
    ) -> bool {
        // From half of the window to all of it.
        let own = window / 512 * (256 + (fingerprint as u64 & 0xff));
        let is_young = age_ms
            .is_none_or(|age_ms| now_ms.saturating_sub(self.stamp_ms) <= age_ms / (AGE_PART + 1));
        is_young && log_bytes - self.log_bytes <= own
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::record::Series;

    const LIMITS: Limits = Limits {
        log_bytes: 10 << 20,
        segment_bytes: 1 << 20,
        age_ms: Some(90_000),
        complete_bytes: 0,
    };

    fn piece(fingerprint: u128) -> Piece {
        let (body, points) = (Bytes::from_static(b"body"), Bytes::from_static(b"points"));
        let series = Some(Series {
            fingerprint,
            points,
        });
        Piece {
            lane: 0,
            items: 1,
            newest_ms: 0,
            tenant: None,
            origin: None,
            series,
            body,
        }
    }

    /// Stages one record, and returns what it refers to.
    fn stage(
        state: &mut State,
        round: &Arc<Round>,
        fingerprint: u128,
        position: Position,
        now_ms: u64,
    ) -> Refers {
        let piece = piece(fingerprint);
        stage_within(LIMITS, state, round, &piece, position, now_ms)
    }

    fn stage_within(
        limits: Limits,
        state: &mut State,
        round: &Arc<Round>,
        piece: &Piece,
        position: Position,
        now_ms: u64,
    ) -> Refers {
        state.begin(position, round, limits, now_ms);
        let link = state.link(piece, position, limits, now_ms);
        let refers = link.refers;
        state.staged(piece, link, position, 10_000, now_ms);
        refers
    }

    #[test]
    fn the_first_records_after_a_start_are_complete() {
        let limits = Limits {
            complete_bytes: 50_000,
            ..LIMITS
        };
        let (mut state, round) = (State::default(), Arc::default());
        let stage = |position| stage_within(limits, &mut state, &round, &piece(7), position, 0);
        let refers: Vec<Refers> = (0..10).map(stage).collect();
        assert!(
            refers[..7]
                .iter()
                .all(|refers| matches!(refers, Refers::Floor(_))),
            "{refers:?}"
        );
        assert_eq!(
            refers[7..],
            [Refers::CopyOf(1), Refers::Base(6), Refers::Base(6)]
        );
    }

    #[test]
    fn a_record_refers_to_the_second_one_with_its_series_until_that_is_old() {
        let (mut state, round) = (State::default(), Arc::default());
        let mut refers = |position, now_ms| stage(&mut state, &round, 7, position, now_ms);
        assert_eq!(refers(5, 0), Refers::Floor(5));
        assert_eq!(refers(6, 0), Refers::Floor(6), "a base from now on");
        assert_eq!(refers(7, 0), Refers::CopyOf(1));
        assert_eq!(refers(8, 10_000), Refers::Base(6));
        assert_eq!(
            refers(9, 10_001),
            Refers::Floor(9),
            "it is older than a ninth of the log's age limit"
        );
        assert_eq!(refers(10, 10_001), Refers::CopyOf(1));
        assert_eq!(refers(11, 10_001), Refers::Base(9));
        // Half of a segment is 52 records. The fingerprint decides which part of them is the limit.
        let last = (12..100)
            .take_while(|position| refers(*position, 10_001) == Refers::Base(9))
            .last();
        assert!((30..60).contains(&last.expect("one")), "{last:?}");
    }

    #[test]
    fn the_first_record_of_new_series_becomes_their_base_if_an_older_base_keeps_it() {
        let (mut state, round) = (State::default(), Arc::default());
        let mut refers = |fingerprint, items, position| {
            stage_within(
                LIMITS,
                &mut state,
                &round,
                &Piece {
                    items,
                    ..piece(fingerprint)
                },
                position,
                0,
            )
        };
        assert_eq!(
            [1, 2, 3].map(|position| refers(7, 1, position))[2],
            Refers::CopyOf(1)
        );
        assert_eq!(refers(8, 5, 4), Refers::Floor(2));
        assert_eq!(refers(8, 4, 5), Refers::CopyOf(1));
        assert_eq!(refers(8, 3, 6), Refers::Base(4));
        assert_eq!(
            refers(8, 5, 7),
            Refers::Floor(2),
            "the copy lacks one of these series"
        );
    }

    #[test]
    fn bases_of_series_that_have_ended_do_not_add_up() {
        let limits = Limits {
            log_bytes: 1 << 40,
            age_ms: None,
            ..LIMITS
        };
        let (mut state, round) = (State::default(), Arc::default());
        for position in 0..20_000 {
            // Each series comes in six records.
            stage_within(
                limits,
                &mut state,
                &round,
                &piece((position / 6).into()),
                position,
                0,
            );
        }
        assert!(state.known.len() < 200, "{} bases", state.known.len());
    }

    #[test]
    fn withdrawn_records_are_no_bases() {
        let (mut state, round) = (State::default(), Arc::default());
        stage(&mut state, &round, 7, 1, 0);
        stage(&mut state, &round, 7, 2, 0);
        let other = Arc::default();
        assert_eq!(stage(&mut state, &other, 7, 2, 0), Refers::Floor(2));
        assert_eq!(stage(&mut state, &other, 7, 3, 0), Refers::CopyOf(1));
        assert_eq!(stage(&mut state, &other, 7, 4, 0), Refers::Base(2));
        stage(&mut state, &Arc::default(), 7, 4, 0);
        assert!(
            state.take_body(4).is_none(),
            "the body of the withdrawn record"
        );
    }

    #[test]
    fn a_base_is_written_anew_if_it_is_damaged_or_too_far_from_its_copy() {
        let (mut state, round) = (State::default(), Arc::default());
        for position in 1..=3 {
            stage(&mut state, &round, 7, position, 0);
        }
        state.forget_base(1);
        assert_eq!(stage(&mut state, &round, 7, 4, 0), Refers::Base(2));
        state.forget_base(2);
        assert_eq!(stage(&mut state, &round, 7, 5, 0), Refers::Floor(5));
        assert_eq!(stage(&mut state, &round, 7, 70_000, 0), Refers::Floor(5));
        assert_eq!(stage(&mut state, &round, 7, 70_009, 0), Refers::CopyOf(9));
        assert_eq!(
            stage(&mut state, &round, 7, 70_010, 0),
            Refers::Base(70_000)
        );
    }

    #[test]
    fn what_the_oldest_waiting_record_needs_is_kept() {
        let (mut state, round) = (State::default(), Arc::default());
        for position in 1..=3 {
            stage(&mut state, &round, 7, position, 0);
        }
        assert_eq!(state.needed(2, 4), None, "the sender has read nothing yet");
        for (position, floor) in [(1, 1), (2, 1), (5, 2), (9, 4)] {
            state.read_floor(position, floor);
        }
        assert_eq!(
            [0, 1, 4, 8].map(|delivered| state.needed(delivered, 20)),
            [None, Some(1), None, Some(2)]
        );
        assert_eq!(
            state.needed(20, 20),
            Some(2),
            "the next records may refer to it"
        );
        state.forget();
        assert_eq!(state.needed(20, 20), Some(20));
    }

    #[test]
    fn the_sender_finds_the_bodies_of_what_it_reads_in_order() {
        let (mut state, round) = (State::default(), Arc::default());
        for position in 0..6 {
            stage(&mut state, &round, 7, position, 0);
        }
        assert!(
            state.take_body(1).is_none(),
            "a complete record has its body"
        );
        assert!(
            [3, 5]
                .iter()
                .all(|position| state.take_body(*position).is_some())
        );
        assert_eq!((state.take_body(5), state.bodies_bytes), (None, 0));
    }
}
