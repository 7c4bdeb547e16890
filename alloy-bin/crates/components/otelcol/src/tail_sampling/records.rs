//! The records in the log: spans, and marks for the traces that are done.
//!
//! The field `lane` of a record tells its kind, and `newest_ms` the time when its first span arrived.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;

use alloy_delivery::{Journal, Piece};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{check_otlp, otlp_part};
use alloy_traces::{Entry, MARK_BYTES, State, marks_of};

const SPANS: u64 = 1;
const MARKS: u64 = 2;

/// The size of a record with marks, in bytes.
const MARKS_BYTES: usize = MARK_BYTES * 40_000;

fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis() as i64)
}

fn piece(kind: u64, items: u32, newest_ms: i64, body: Bytes) -> Piece {
    Piece {
        lane: kind,
        items,
        newest_ms,
        tenant: None,
        origin: None,
        series: None,
        body,
    }
}

/// Returns the records with the spans of a message.
pub(super) fn of_spans(batch: &OtlpBatch) -> Vec<Piece> {
    of_spans_since(batch, now_ms())
}

/// A large message becomes several records. A single span that is too large for a record is only in memory: no exporter
/// could send it.
fn of_spans_since(batch: &OtlpBatch, since_ms: i64) -> Vec<Piece> {
    if batch.body.len() <= Journal::PIECE_BYTES_MAX {
        return vec![piece(SPANS, batch.items, since_ms, batch.body.clone())];
    }
    if batch.items < 2 {
        return Vec::new();
    }
    let half = batch.items / 2;
    let halves = [
        otlp_part(batch, 0, half),
        otlp_part(batch, half, batch.items),
    ];
    halves
        .iter()
        .flat_map(|half| of_spans_since(half, since_ms))
        .collect()
}

/// Returns the records with marks, or `None` if there are no marks.
pub(super) fn of_marks(marks: &[u8]) -> Option<Vec<Piece>> {
    let piece = |marks| piece(MARKS, 0, 0, Bytes::copy_from_slice(marks));
    (!marks.is_empty()).then(|| marks.chunks(MARKS_BYTES).map(piece).collect())
}

/// Returns the records with traces and decisions of another member.
pub(super) fn of_entries(entries: &[Entry]) -> Vec<Piece> {
    let now = now_ms();
    let undecided = entries
        .iter()
        .filter(|entry| entry.state == State::Undecided);
    let spans = undecided
        .flat_map(|entry| of_spans_since(&entry.spans, now - entry.age.as_millis() as i64));
    spans
        .chain(of_marks(&marks_of(entries)).unwrap_or_default())
        .collect()
}

/// Returns true for a record with marks. The others have spans.
pub(super) fn has_marks(piece: &Piece) -> bool {
    piece.lane == MARKS
}

/// Returns the spans of a record, and the time when they arrived.
pub(super) fn spans(piece: &Piece, now: Instant) -> Option<(OtlpBatch, Instant)> {
    let age = Duration::from_millis(u64::try_from(now_ms() - piece.newest_ms).unwrap_or_default());
    // The log has checked that these are the bytes that were written.
    let spans = check_otlp(Signal::Traces, piece.body.clone()).ok()?;
    Some((spans, now.checked_sub(age).unwrap_or(now)))
}
