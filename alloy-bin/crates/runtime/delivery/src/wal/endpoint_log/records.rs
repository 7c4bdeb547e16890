//! Pieces as records of the log. In some logs, records refer to others (`bases.rs`).

use std::ops::Range;
use std::sync::Arc;

use alloy_wal::{GapReason, Item, Position, Read, Record, Wal};
use bytes::Bytes;

use super::EndpointLog;
use crate::wal::bases::{COMPLETE_BYTES, Limits, Link};
use crate::wal::flusher::Round;
use crate::wal::prepared_bases::PreparedBase;
use crate::wal::record::{Refers, body_and_points, has_difference};
use crate::{Piece, Series};

impl EndpointLog {
    /// Stages the pieces as records, and returns their positions.
    pub(super) fn stage(
        &self,
        pieces: &[Piece],
        round: &Arc<Round>,
        now_ms: u64,
    ) -> alloy_wal::Result<Range<Position>> {
        let mut records = Vec::with_capacity(pieces.len());
        let Some((bases, _)) = &self.bases else {
            for piece in pieces {
                records.push(piece.encode(Refers::Nothing));
            }
            return self.stage_records(&records, now_ms);
        };
        let mut bases = bases.lock();
        let limits = self.limits();
        let next = self.wal.watermarks().staged;
        bases.begin(next, round, limits, now_ms);
        let mut links: Vec<Link> = Vec::with_capacity(pieces.len());
        for (position, piece) in (next..).zip(pieces) {
            let link = bases.link(piece, position, limits, now_ms);
            records.push(piece.encode_with(link.refers, link.reference.as_deref()));
            links.push(link);
        }
        let positions = self.stage_records(&records, now_ms)?;
        for (index, link) in links.into_iter().enumerate() {
            let position = positions.start + index as u64;
            let record_bytes = records[index].len() as u64;
            bases.staged(&pieces[index], link, position, record_bytes, now_ms);
        }
        Ok(positions)
    }

    fn stage_records(
        &self,
        records: &[Vec<u8>],
        now_ms: u64,
    ) -> alloy_wal::Result<Range<Position>> {
        let records: Vec<&[u8]> = records.iter().map(Vec::as_slice).collect();
        self.wal.append(&records, now_ms)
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
        let Some((bases, _)) = &self.bases else {
            return;
        };
        if self.next_to_send(0) >= self.wal.watermarks().staged {
            bases.lock().forget();
        }
        self.release_bases();
    }

    /// Acknowledges the records that are no longer needed as bases.
    pub(super) fn release_bases(&self) {
        let Some((bases, _)) = &self.bases else {
            return;
        };
        let mut state = bases.lock();
        let needed = state.needed(self.next_to_send(0), self.wal.watermarks().staged);
        if let Some(needed) = needed
            && let Err(error) = self.wal.acknowledge(bases.consumer, 0..needed)
        {
            tracing::error!(endpoint = self.flusher.endpoint(), %error, needed, "cannot release delivered records of the WAL");
        }
    }

    /// Returns the piece of a record. If there is none, this is reported, and the record acknowledged.
    pub(crate) async fn piece(&self, record: &Record) -> Option<Piece> {
        Some(Piece {
            series: None,
            ..self.piece_with_series(record).await?
        })
    }

    /// Does the same. A piece that was made from a base has its points, and the base's position as their fingerprint.
    pub(crate) async fn piece_with_series(&self, record: &Record) -> Option<Piece> {
        if record.payload.is_empty() {
            // In a copy, it stands for a record that needs no delivery.
            self.acknowledge_in_window(record.position..record.position + 1);
            return None;
        }
        let Some((piece, refers)) = Piece::decode(&record.payload) else {
            self.undecodable(
                record.position,
                1,
                "a record was written by another version; dropped",
            );
            return None;
        };
        let (base, bases, with_points) = match (refers, &self.bases) {
            (Refers::Nothing | Refers::CopyOf(_), _) | (Refers::Floor(_), None) => {
                return Some(piece);
            }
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
        let prepared = bases
            .lock()
            .prepared
            .get(base)
            .filter(|_| has_difference(&record.payload));
        let read = if prepared.is_some() {
            Ok(None)
        } else {
            self.payload(base).await.map(Some)
        };
        let complete = match read {
            Err(GapReason::Dropped) => {
                // The age limit keeps a base for longer than the records that refer to it.
                self.account.read(piece.items.into());
                self.expired(piece.items.into());
                self.acknowledge(record.position);
                return None;
            }
            Err(_) => {
                bases.lock().forget_base(base);
                let copy = self
                    .copies
                    .lock()
                    .await
                    .find(self, base, record.position)
                    .await;
                match copy {
                    Some(copy) => self.payload(copy).await.ok(),
                    None => None,
                }
            }
            Ok(complete) => complete,
        };
        let with_points = *with_points;
        let payload = record.payload.clone();
        let difference = piece.body.clone();
        let made = tokio::task::spawn_blocking(move || {
            if !has_difference(&payload) {
                let (body, points) = body_and_points(&complete?, &payload)?;
                return Some((with_points(&body, &points)?, points, None));
            }
            let prepared = prepared.or_else(|| PreparedBase::new(&complete?).map(Arc::new))?;
            let (body, points) = prepared.body_and_points(&difference)?;
            Some((body, points, Some(prepared)))
        });
        let made = made
            .await
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
        let Some((body, points, prepared)) = made else {
            self.undecodable(
                record.position,
                piece.items.into(),
                "the series of a record are damaged; dropped",
            );
            return None;
        };
        if let Some(prepared) = prepared {
            bases.lock().prepared.keep(base, prepared);
        }
        Some(Piece {
            body,
            series: Some(Series {
                fingerprint: base.into(),
                points,
            }),
            ..piece
        })
    }

    /// Reads the payload of one record, such as a base or its copy.
    pub(crate) async fn payload(&self, position: Position) -> Result<Bytes, GapReason> {
        Ok(self.record(position).await?.payload)
    }

    pub(crate) async fn record(&self, position: Position) -> Result<Record, GapReason> {
        loop {
            // An error is reported there, and may pass.
            match self
                .read_up_to(position, Read { items: 1, bytes: 0 })
                .await
                .pop()
            {
                Some(Item::Record(record)) => return Ok(record),
                Some(Item::Gap(gap)) => return Err(gap.reason),
                None => {}
            }
        }
    }
}
