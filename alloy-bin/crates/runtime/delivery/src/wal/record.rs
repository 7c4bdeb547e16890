//! The format of one record of the log.
//!
//! ```text
//! 0        1   2           4            8              16              24
//! +--------+---+-----------+------------+--------------+---------------+------------+------------+----------
//! | version| t | origin u16| items u32  | lane u64     | newest ms i64 | tenant ... | origin ... | body ...
//! +--------+---+-----------+------------+--------------+---------------+------------+------------+----------
//! origin: key u64, period u64, sequence u64, time of the first line i64, length of the batch u8,
//!         batch ..., component ...
//! ```
//! The numbers are little-endian; `t` is the length of the tenant in bytes, and `origin u16` is the
//! length of the origin. A record without an origin (length 0) has version 1, a record with an
//! origin has version 2. The body is a piece of a request body as it is sent over the network. The
//! log's own frame holds the length, the checksum and the time of appending.
//!
//! In logs whose records refer to others (`bases.rs`), a position u64 stands before the body. Version 3
//! has a body and the position of the floor. Version 4 has the position of a base, and instead of the
//! body the points for its series. The copy of a base has version 1, and in place of the origin's
//! length its distance to the base.
//!
//! Version 5 is like version 4, but has only the difference of its points from the values of the base, the *reference*.
//! Version 6 is the copy of such a base. It ends with the reference, and with the length u32 of that.
//!
//! The lane of pushed samples is stored with its own mark, which only `slot` reads. For everything else it is the shared
//! lane of its key, under which other members and earlier versions know it.

use std::sync::Arc;

use bytes::{Buf, Bytes};

use alloy_cluster::delivery::Slot;
use alloy_formats::telemetry::{Origin, is_pushed_lane, shared_lane};
use alloy_formats::{pack_difference, reference_of_request, unpack_difference};
use alloy_wal::Position;

const VERSION: u8 = 1;
const VERSION_WITH_ORIGIN: u8 = 2;
const VERSION_WITH_FLOOR: u8 = 3;
const VERSION_WITH_BASE: u8 = 4;
const VERSION_WITH_DIFFERENCE: u8 = 5;
const VERSION_WITH_REFERENCE: u8 = 6;
const HEADER_BYTES: usize = 24;
/// The largest distance between a base and its copy, in records.
pub(crate) const COPY_DISTANCE_MAX: u64 = u16::MAX as u64;

/// A piece of a request body, ready to be sent.
#[derive(Debug, Clone)]
pub struct Piece {
    /// The key that keeps the order: records with the same key are sent one after the other.
    pub lane: u64,
    /// Number of samples or lines in the piece.
    pub items: u32,
    /// The newest timestamp in the piece, in milliseconds since the Unix epoch.
    pub newest_ms: i64,
    /// The tenant that owns the data, if it is not the endpoint's own tenant. It has at most
    /// [`Piece::TENANT_BYTES_MAX`] bytes and is valid in a header.
    pub tenant: Option<Arc<str>>,
    /// The place where the data was read, if other nodes may read it too.
    pub origin: Option<Origin>,
    /// The series of the piece, if later pieces may have the same ones.
    pub series: Option<Series>,
    /// The encoded, compressed bytes.
    pub body: Bytes,
}

/// The series of a piece, and its samples without them.
#[derive(Debug, Clone)]
pub struct Series {
    /// A hash of the labels. Pieces that differ only in their points have the same one.
    pub fingerprint: u128,
    /// The points, for [`Form::with_points`](crate::Form::with_points). Of [`alloy_formats::raw_samples`], the log stores only
    /// the difference from earlier ones; the body must then be the remote-write request with these samples.
    pub points: Bytes,
}

/// The reference of a record to earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refers {
    /// The log has no references.
    Nothing,
    /// The record is complete. No later one refers to a record below this position.
    Floor(Position),
    /// The record has only the points for the series of the record at this position.
    Base(Position),
    /// The record is complete, and has the series of the base that stands this many records before it.
    CopyOf(u16),
}

impl Piece {
    /// The longest name of a tenant: Loki takes at most 150 characters.
    pub const TENANT_BYTES_MAX: usize = 150;

    /// Returns the header value that names a tenant. `None`: the name is too long, has a control character, or is blank.
    /// Servers read a blank value as no tenant.
    pub fn tenant_header(name: &str) -> Option<http::HeaderValue> {
        let fits = name.len() <= Piece::TENANT_BYTES_MAX && !name.trim_ascii().is_empty();
        let value = http::HeaderValue::from_bytes(name.as_bytes());
        value.ok().filter(|_| fits)
    }

    /// Encodes the piece as a record.
    pub(crate) fn encode(&self, refers: Refers) -> Vec<u8> {
        self.encode_with(refers, None)
    }

    /// Encodes a base, its copy, or a record that refers to it. `reference` is that of the base.
    pub(crate) fn encode_with(&self, refers: Refers, reference: Option<&[u8]>) -> Vec<u8> {
        let tenant = self.tenant.as_deref().unwrap_or_default().as_bytes();
        debug_assert!(tenant.len() <= Piece::TENANT_BYTES_MAX);
        let origin = self.origin.as_ref().map(encode_origin).unwrap_or_default();
        let length_or_distance = match refers {
            Refers::CopyOf(distance) if origin.is_empty() => distance,
            _ => origin.len() as u16,
        };
        let points = self
            .series
            .as_ref()
            .map_or(&self.body, |series| &series.points);
        let difference = reference.filter(|_| matches!(refers, Refers::Base(_)));
        let difference = difference.and_then(|reference| pack_difference(reference, points));
        let (version, position, body) = match (refers, reference) {
            (Refers::CopyOf(_), Some(_)) if origin.is_empty() => {
                (VERSION_WITH_REFERENCE, None, &*self.body)
            }
            (Refers::Nothing | Refers::CopyOf(_), _) if origin.is_empty() => {
                (VERSION, None, &*self.body)
            }
            (Refers::Nothing | Refers::CopyOf(_), _) => (VERSION_WITH_ORIGIN, None, &*self.body),
            (Refers::Floor(position), _) => (VERSION_WITH_FLOOR, Some(position), &*self.body),
            (Refers::Base(position), _) => match &difference {
                Some(difference) => (
                    VERSION_WITH_DIFFERENCE,
                    Some(position),
                    difference.as_slice(),
                ),
                None => (VERSION_WITH_BASE, Some(position), &**points),
            },
        };
        let reference = reference.filter(|_| version == VERSION_WITH_REFERENCE);
        let bytes = tenant.len() + origin.len() + body.len() + reference.map_or(0, <[u8]>::len);
        let mut record = Vec::with_capacity(HEADER_BYTES + 8 + bytes + 4);
        record.extend_from_slice(&[version, tenant.len() as u8]);
        record.extend_from_slice(&length_or_distance.to_le_bytes());
        record.extend_from_slice(&self.items.to_le_bytes());
        record.extend_from_slice(&self.lane.to_le_bytes());
        record.extend_from_slice(&self.newest_ms.to_le_bytes());
        record.extend_from_slice(tenant);
        record.extend_from_slice(&origin);
        record.extend(position.iter().flat_map(|position| position.to_le_bytes()));
        record.extend_from_slice(body);
        if let Some(reference) = reference {
            record.extend_from_slice(reference);
            record.extend_from_slice(&(reference.len() as u32).to_le_bytes());
        }
        record
    }

    /// Decodes a record without copying the body. If it refers to a base, the points or their difference stand in place of
    /// the body. `None`: the record was not written by this version.
    pub(crate) fn decode(record: &Bytes) -> Option<(Piece, Refers)> {
        let record = &record.slice(..split_reference(record)?.0.len());
        let header = record.get(..HEADER_BYTES)?;
        let origin_at = HEADER_BYTES + usize::from(header[1]);
        let origin_end = match header[0] {
            VERSION | VERSION_WITH_REFERENCE => origin_at,
            VERSION_WITH_ORIGIN..=VERSION_WITH_DIFFERENCE => {
                origin_at + usize::from(u16::from_le_bytes([header[2], header[3]]))
            }
            _ => return None,
        };
        let position = || {
            record
                .get(origin_end..)?
                .first_chunk()
                .copied()
                .map(Position::from_le_bytes)
        };
        let (refers, body_at) = match header[0] {
            VERSION_WITH_FLOOR => (Refers::Floor(position()?), origin_end + 8),
            VERSION_WITH_BASE | VERSION_WITH_DIFFERENCE => {
                (Refers::Base(position()?), origin_end + 8)
            }
            _ => (
                copy_distance(header).map_or(Refers::Nothing, Refers::CopyOf),
                origin_end,
            ),
        };
        let tenant = std::str::from_utf8(record.get(HEADER_BYTES..origin_at)?).ok()?;
        let has_origin = origin_end > origin_at;
        let origin = (has_origin && origin_end <= record.len())
            .then(|| decode_origin(record.slice(origin_at..origin_end)));
        let piece = Piece {
            tenant: (!tenant.is_empty()).then(|| tenant.into()),
            items: u32::from_le_bytes(header[4..8].try_into().ok()?),
            lane: lane(header)?,
            newest_ms: i64::from_le_bytes(header[16..24].try_into().ok()?),
            origin: match origin {
                Some(origin) => Some(origin?),
                None => None,
            },
            series: None,
            body: (body_at <= record.len()).then(|| record.slice(body_at..))?,
        };
        Some((piece, refers))
    }
}

/// The records that are delivered in their order: those of one lane and one tenant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(crate) struct Flow {
    pub(crate) lane: u64,
    pub(crate) tenant: Option<Arc<str>>,
}

/// Returns the flow of a record without decoding the rest.
pub(crate) fn flow(record: &[u8]) -> Option<Flow> {
    let lane = lane(record)?;
    let tenant =
        std::str::from_utf8(record.get(HEADER_BYTES..HEADER_BYTES + usize::from(record[1]))?)
            .ok()?;
    Some(Flow {
        lane,
        tenant: (!tenant.is_empty()).then(|| tenant.into()),
    })
}

/// Returns the newest timestamp and the size of a record. Two scrapes of a target for one slot have the same. Pushed
/// samples have the size 0, because their timestamp does not make them duplicates.
pub(crate) fn slot(record: &[u8]) -> Option<Slot> {
    let items = match is_pushed_lane(stored_lane(record)?) {
        true => 0,
        false => record.get(4..)?.try_get_u32_le().ok()?,
    };
    let time = record.get(16..)?.try_get_i64_le().ok()?.max(0) as u64;
    Some(Slot { items, time })
}

fn lane(record: &[u8]) -> Option<u64> {
    let stored = stored_lane(record)?;
    Some(match is_pushed_lane(stored) {
        true => shared_lane(stored),
        false => stored,
    })
}

fn stored_lane(record: &[u8]) -> Option<u64> {
    record.get(8..)?.try_get_u64_le().ok()
}

/// Returns true if the record has lines of a shared file.
pub(crate) fn has_origin(record: &[u8]) -> bool {
    match record {
        [
            VERSION_WITH_ORIGIN..=VERSION_WITH_DIFFERENCE,
            _,
            low,
            high,
            ..,
        ] => [*low, *high] != [0, 0],
        _ => false,
    }
}

/// Returns the body of the record `base`, and the points that `record` has for its series. A copy can stand for the base.
/// `None`: one of them is damaged.
pub(crate) fn body_and_points(base: &Bytes, record: &Bytes) -> Option<(Bytes, Bytes)> {
    let points = Piece::decode(record)?.0.body;
    if !has_difference(record) {
        return Some((Piece::decode(base)?.0.body, points));
    }
    let (body, reference) = body_and_reference(base)?;
    Some((body, unpack_difference(&reference, &points)?.into()))
}

/// Returns true if the record has the difference from its base in place of points.
pub(crate) fn has_difference(record: &[u8]) -> bool {
    record.first() == Some(&VERSION_WITH_DIFFERENCE)
}

/// Returns the body and the reference of a base or its copy. `None`: it is damaged.
pub(crate) fn body_and_reference(base: &Bytes) -> Option<(Bytes, Vec<u8>)> {
    let body = Piece::decode(base)?.0.body;
    let reference = match split_reference(base)?.1 {
        [] => reference_of_request(&body)?,
        reference => reference.to_vec(),
    };
    Some((body, reference))
}

/// Returns the record without its reference, and the reference, which may be empty.
fn split_reference(record: &[u8]) -> Option<(&[u8], &[u8])> {
    if *record.first()? != VERSION_WITH_REFERENCE {
        return Some((record, &[]));
    }
    let (rest, length) = record.split_last_chunk()?;
    Some(
        rest.split_at(
            rest.len()
                .checked_sub(u32::from_le_bytes(*length) as usize)?,
        ),
    )
}

/// Returns the position of the base if the record at `position` is a copy.
pub(crate) fn base_of_copy(record: &[u8], position: Position) -> Option<Position> {
    position.checked_sub(copy_distance(record)?.into())
}

fn copy_distance(record: &[u8]) -> Option<u16> {
    let [VERSION | VERSION_WITH_REFERENCE, _, low, high, ..] = *record else {
        return None;
    };
    Some(u16::from_le_bytes([low, high])).filter(|distance| *distance > 0)
}

/// Encodes the origin. The result is empty if the origin does not fit; the record then has no
/// origin.
fn encode_origin(origin: &Origin) -> Vec<u8> {
    let Ok(batch_bytes) = u8::try_from(origin.batch.len()) else {
        return Vec::new();
    };
    let mut out = Vec::with_capacity(33 + origin.batch.len() + origin.component.len());
    out.extend_from_slice(&origin.key.to_le_bytes());
    out.extend_from_slice(&origin.tenure.to_le_bytes());
    out.extend_from_slice(&origin.sequence.to_le_bytes());
    out.extend_from_slice(&origin.base_ns.to_le_bytes());
    out.push(batch_bytes);
    out.extend_from_slice(&origin.batch);
    out.extend_from_slice(origin.component.as_bytes());
    if out.len() > usize::from(u16::MAX) {
        Vec::new()
    } else {
        out
    }
}

fn decode_origin(mut bytes: Bytes) -> Option<Origin> {
    let key = bytes.try_get_u64_le().ok()?;
    let period = bytes.try_get_u64_le().ok()?;
    let sequence = bytes.try_get_u64_le().ok()?;
    let base_ns = bytes.try_get_i64_le().ok()?;
    let batch_bytes = bytes.try_get_u8().ok()?;
    let batch_bytes = usize::from(batch_bytes);
    let component = std::str::from_utf8(bytes.get(batch_bytes..)?).ok()?.into();
    // The bytes are copied: a slice would keep the whole segment of the log in memory.
    let batch = Bytes::copy_from_slice(&bytes[..batch_bytes]);
    Some(Origin {
        component,
        key,
        tenure: period,
        sequence,
        base_ns,
        batch,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::{Labels, SampleBatch, pushed_lane};
    use alloy_formats::{
        Changes, RemoteWriteEncoder, compress, pack_samples, raw_samples, reference_samples,
    };

    #[test]
    fn a_piece_comes_back_and_a_stranger_does_not() {
        let origin = Origin {
            component: "loki.source.file.a".into(),
            key: 3,
            tenure: 4,
            sequence: 6,
            base_ns: -5,
            batch: Bytes::from_static(b"batch"),
        };
        for (origin, tenant) in [
            (None, None),
            (None, Some("team")),
            (Some(origin.clone()), None),
            (Some(origin), Some("team")),
        ] {
            let (body, tenant) = (Bytes::from_static(b"body"), tenant.map(Arc::from));
            let series = Some(Series {
                fingerprint: 1,
                points: Bytes::from_static(b"points"),
            });
            let piece = Piece {
                lane: u64::MAX - 1,
                items: 7,
                newest_ms: -5,
                tenant,
                origin,
                series,
                body,
            };
            for refers in [Refers::Nothing, Refers::Floor(5), Refers::Base(u64::MAX)] {
                let record = Bytes::from(piece.encode(refers));
                let (back, to) = Piece::decode(&record).expect("same version");
                assert_eq!(
                    (back.lane, back.items, back.newest_ms, to),
                    (piece.lane, 7, -5, refers)
                );
                assert_eq!((&back.tenant, &back.origin), (&piece.tenant, &piece.origin));
                assert_eq!(
                    &back.body[..],
                    if matches!(to, Refers::Base(_)) {
                        &b"points"[..]
                    } else {
                        b"body"
                    }
                );
                let cut = record.len() - back.body.len() - 1;
                assert!(
                    to == Refers::Nothing || Piece::decode(&record.slice(..cut)).is_none(),
                    "cut in {to:?}"
                );
            }
            if piece.origin.is_none() {
                let copy = Bytes::from(piece.encode(Refers::CopyOf(300)));
                let (back, to) = Piece::decode(&copy).expect("same version");
                assert_eq!(
                    (copy[0], &back.body[..], to),
                    (VERSION, &b"body"[..], Refers::CopyOf(300))
                );
                assert_eq!(base_of_copy(&copy, 305), Some(5));
            }
            let record = Bytes::from(piece.encode(Refers::Nothing));
            assert_eq!(base_of_copy(&record, 305), None);
            assert!(Piece::decode(&record.slice(..20)).is_none());
            if piece.tenant.is_some() {
                assert!(
                    Piece::decode(&record.slice(..26)).is_none(),
                    "cut in its tenant"
                );
            }
            if piece.origin.is_some() {
                assert!(
                    Piece::decode(&record.slice(..34)).is_none(),
                    "cut in its origin"
                );
            }
        }
        assert!(Piece::decode(&Bytes::from_static(&[9; 40])).is_none());
    }

    #[test]
    fn pushed_samples_have_the_lane_of_earlier_versions_and_are_no_scrape() {
        for (lane, items) in [(shared_lane(7), 3), (pushed_lane(7), 0)] {
            let piece = Piece {
                lane,
                items: 3,
                newest_ms: 4,
                tenant: None,
                origin: None,
                series: None,
                body: Bytes::from_static(b"body"),
            };
            let record = Bytes::from(piece.encode(Refers::Nothing));
            let back = Piece::decode(&record).expect("same version").0;
            assert_eq!((back.lane, back.items), (shared_lane(7), 3));
            assert_eq!(flow(&record).map(|flow| flow.lane), Some(shared_lane(7)));
            assert_eq!(slot(&record), Some(Slot { time: 4, items }));
        }
    }

    /// The bytes are those that this version has written. Later versions must still read them.
    #[test]
    fn a_difference_is_read_with_its_base_or_the_copy() {
        let piece = |time: i64, values: &[f64], ended: &[u32]| {
            let (mut batch, mut plain) = (SampleBatch::new(0), Vec::new());
            values
                .iter()
                .for_each(|value| batch.push([("__name__", "a")], time, *value));
            RemoteWriteEncoder::new(&Labels::new::<&str, &str>([]))
                .encode(batch.iter(), &mut plain);
            let points: Vec<_> = values.iter().map(|value| (time, *value)).collect();
            let changes = Changes {
                ended,
                extras: Vec::new(),
            };
            let series = Some(Series {
                fingerprint: 1,
                points: raw_samples(&points, &changes).into(),
            });
            let body = compress(&plain).into();
            let piece = Piece {
                lane: 2,
                items: 3,
                newest_ms: 4,
                tenant: None,
                origin: None,
                series,
                body,
            };
            (piece, Bytes::from(pack_samples(&points, &changes)))
        };
        let (first, _) = piece(5, &[70_000.0, 0.5, 0.5, 9.0], &[]);
        let (later, expected) = piece(6, &[70_000.0, 0.75, 0.75], &[3]);
        let reference = reference_samples(&first.series.as_ref().unwrap().points).unwrap();
        let records = [
            (&first, Refers::Floor(1)),
            (&later, Refers::CopyOf(9)),
            (&later, Refers::Base(1)),
        ];
        let [base, copy, difference] = records.map(|(piece, refers)| {
            let record = Bytes::from(piece.encode_with(refers, Some(&reference)));
            assert_eq!(Piece::decode(&record).expect("same version").1, refers);
            record
        });
        let (header, stored) = (
            "0300000002000000000000000400000000000000",
            "04000482e02202880a00c0100c000000",
        );
        assert_eq!(base, first.encode(Refers::Floor(1)));
        assert_eq!(
            hex::encode(&copy),
            format!("06000900{header}{}{stored}", hex::encode(&later.body))
        );
        assert_eq!(
            hex::encode(&difference),
            format!("05000000{header}0100000000000000030c0300d032400103")
        );
        assert_eq!(
            body_and_points(&base, &difference),
            Some((first.body, expected.clone()))
        );
        assert_eq!(
            body_and_points(&copy, &difference),
            Some((later.body, expected))
        );
        assert_eq!(base_of_copy(&copy, 10), Some(1));
    }
}
