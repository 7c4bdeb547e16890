//! Pieces as records of the log. In some logs, records refer to others (`bases.rs`).

use std::ops::Range;
use std::sync::Arc;

use alloy_wal::{GapReason, Item, Position, Read, Record, Wal};

use super::EndpointLog;
use crate::Piece;
use crate::bases::{COMPLETE_BYTES, Limits};
use crate::keeper::Round;
use crate::record::Refers;

impl EndpointLog {
    /// Stages the pieces as records, and returns their positions.
    pub(super) fn stage(
        &self,
        pieces: &[Piece],
        round: &Arc<Round>,
        now_ms: u64,
    ) -> alloy_wal::Result<Range<Position>> {
        let append = |records: &[Vec<u8>]| {
            self.wal.append(&records.iter().map(Vec::as_slice).collect::<Vec<_>>(), now_ms)
        };
        let Some((bases, _)) = &self.bases else {
            return append(&pieces.iter().map(|piece| piece.encode(Refers::Nothing)).collect::<Vec<_>>());
        };
        let mut bases = bases.lock();
        let limits = self.limits();
        let next = self.wal.watermarks().staged;
        bases.begin(next, round, limits, now_ms);
        let refers = |(piece, position)| bases.refers(piece, position, limits, now_ms);
        let refers: Vec<Refers> = pieces.iter().zip(next..).map(refers).collect();
        let records: Vec<Vec<u8>> =
            pieces.iter().zip(&refers).map(|(piece, refers)| piece.encode(*refers)).collect();
        let positions = append(&records)?;
        for (((piece, refers), record), position) in
            pieces.iter().zip(refers).zip(&records).zip(positions.clone())
        {
            bases.staged(piece, refers, position, record.len() as u64, (limits, now_ms));
        }
        Ok(positions)
    }

    fn limits(&self) -> Limits {
        let options = self.wal.options();
        Limits {
            log_bytes: self.wal.max_bytes(),
            segment_bytes: options.segment_bytes,
            age_ms: options.max_age_ms,
            complete_bytes: COMPLETE_BYTES,
        }
    }

    /// Gives up the bases if the log is full although everything is delivered.
    pub(super) fn make_room(&self) {
        let Some((bases, _)) = &self.bases else { return };
        if self.next_to_send(0) >= self.wal.watermarks().staged {
            bases.lock().forget();
        }
        self.release_bases();
    }

    /// Acknowledges the records that are no longer needed as bases.
    pub(super) fn release_bases(&self) {
        let Some((bases, _)) = &self.bases else { return };
        let mut state = bases.lock();
        let needed = state.needed(self.next_to_send(0), self.wal.watermarks().staged);
        if let Some(needed) = needed
            && let Err(error) = self.wal.acknowledge(bases.consumer, 0..needed)
        {
            tracing::error!(endpoint = self.keeper.endpoint(), %error, needed, "cannot free the WAL");
        }
    }

    /// Returns the piece of a record. If there is none, this is reported, and the record acknowledged.
    pub(in super::super) async fn piece(&self, record: &Record) -> Option<Piece> {
        let Some((piece, refers)) = Piece::decode(&record.payload) else {
            self.undecodable(record.position, 1, "a record was written by another version; dropped");
            return None;
        };
        let (base, bases, with_points) = match (refers, &self.bases) {
            (Refers::Nothing | Refers::CopyOf(_), _) | (Refers::Floor(_), None) => return Some(piece),
            (Refers::Floor(floor), Some((bases, _))) => {
                bases.lock().read_floor(record.position, floor);
                return Some(piece);
            }
            (Refers::Base(base), Some((bases, with_points))) => (base, bases, with_points),
            (Refers::Base(_), None) => {
                let why = "a record has metrics, which this endpoint does not get; dropped";
                self.undecodable(record.position, piece.items.into(), why);
                return None;
            }
        };
        if let Some(body) = bases.lock().take_body(record.position) {
            return Some(Piece { body, ..piece });
        }
        let base = match self.complete_piece(base).await {
            Err(GapReason::Dropped) => {
                // The age limit keeps a base for longer than the records that refer to it.
                self.ledger.read(piece.items.into());
                self.expired(piece.items.into());
                self.acknowledge(record.position);
                return None;
            }
            Err(_) => {
                bases.lock().forget_base(base);
                let copy = self.copies.lock().await.find(self, base, record.position).await;
                match copy {
                    Some(copy) => self.complete_piece(copy).await.ok(),
                    None => None,
                }
            }
            Ok(base) => Some(base),
        };
        let (with_points, points) = (*with_points, piece.body.clone());
        let body = match base {
            Some(base) => tokio::task::spawn_blocking(move || with_points(&base.body, &points))
                .await
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic())),
            None => None,
        };
        if body.is_none() {
            self.undecodable(
                record.position,
                piece.items.into(),
                "the series of a record are damaged; dropped",
            );
        }
        Some(Piece { body: body?, ..piece })
    }

    /// Reads a base or its copy.
    async fn complete_piece(&self, position: Position) -> Result<Piece, GapReason> {
        loop {
            // An error is reported there, and may pass.
            match self.read_up_to(position, Read { items: 1, bytes: 0 }).await.pop() {
                Some(Item::Record(record)) => {
                    return Piece::decode(&record.payload).map(|(piece, _)| piece).ok_or(GapReason::Damaged);
                }
                Some(Item::Gap(gap)) => return Err(gap.reason),
                None => {}
            }
        }
    }
}
