//! The format in which records go to another member, as entries of a copy. Integers are little-endian.
//!
//! ```text
//! | version (1) | log (u64) | member | tenant | record ... |
//! record: | stamp ms (u64) | base (u64) | points | the record with its body (`record.rs`) |
//! ```
//! Texts, points and records begin with their length (u32). A record that refers to a base in the log has its points
//! and the position of the base, so that the other member stores its labels once, too.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};

use crate::wal::framing::{put_bytes, take_bytes};
use crate::wal::record::Refers;
use crate::{Piece, Series};

const VERSION: u8 = 1;

/// Records of one log, in their order.
pub(crate) struct RecordBatch {
    /// A random number that all batches of this log have.
    pub(crate) log: u64,
    /// The leaving member.
    pub(crate) from: String,
    /// The tenant that the leaving member's endpoint is configured with.
    pub(crate) tenant: Option<Arc<str>>,
    /// The pieces, each with its stamp.
    pub(crate) records: Vec<(u64, Piece)>,
}

impl RecordBatch {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        out.put_u64_le(self.log);
        put_bytes(&mut out, self.from.as_bytes());
        put_bytes(
            &mut out,
            self.tenant.as_deref().unwrap_or_default().as_bytes(),
        );
        for (stamp_ms, piece) in &self.records {
            out.put_u64_le(*stamp_ms);
            out.put_u64_le(
                piece
                    .series
                    .as_ref()
                    .map_or(0, |series| series.fingerprint as u64),
            );
            put_bytes(
                &mut out,
                piece.series.as_ref().map_or(&[], |series| &series.points),
            );
            put_bytes(&mut out, &piece.encode(Refers::Nothing));
        }
        out
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Option<Self> {
        if bytes.try_get_u8().ok()? != VERSION {
            return None;
        }
        let log = bytes.try_get_u64_le().ok()?;
        let from = take_text(&mut bytes)?;
        let tenant = take_text(&mut bytes)?;
        let tenant = (1..=Piece::TENANT_BYTES_MAX)
            .contains(&tenant.len())
            .then(|| tenant.into());
        let mut records = Vec::new();
        while bytes.has_remaining() {
            let stamp_ms = bytes.try_get_u64_le().ok()?;
            let base = bytes.try_get_u64_le().ok()?;
            let points = take_bytes(&mut bytes)?;
            let (piece, Refers::Nothing) = Piece::decode(&take_bytes(&mut bytes)?)? else {
                return None;
            };
            let series = (!points.is_empty()).then(|| Series {
                fingerprint: base.into(),
                points,
            });
            records.push((stamp_ms, Piece { series, ..piece }));
        }
        Some(RecordBatch {
            log,
            from,
            tenant,
            records,
        })
    }

    /// Returns the records for an endpoint that is configured with this tenant. Data keeps the tenant of the leaving
    /// member.
    pub(crate) fn records_for(mut self, tenant: Option<&str>) -> Vec<(u64, Piece)> {
        if self.tenant.as_deref() != tenant {
            for (_, piece) in &mut self.records {
                piece.tenant = piece.tenant.take().or_else(|| self.tenant.clone());
            }
        }
        self.records
    }
}

fn take_text(bytes: &mut Bytes) -> Option<String> {
    String::from_utf8(take_bytes(bytes)?.into()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch() -> RecordBatch {
        let (body, points) = (Bytes::from_static(b"body"), Bytes::from_static(b"points"));
        let plain = Piece {
            lane: 1,
            items: 2,
            newest_ms: 3,
            tenant: None,
            origin: None,
            series: None,
            body,
        };
        let series = Some(Series {
            fingerprint: 4,
            points,
        });
        let records = vec![
            (5, plain.clone()),
            (
                6,
                Piece {
                    tenant: Some("own".into()),
                    series,
                    ..plain
                },
            ),
        ];
        RecordBatch {
            log: 7,
            from: "a".to_owned(),
            tenant: Some("team".into()),
            records,
        }
    }

    #[test]
    fn a_batch_comes_back_and_a_cut_one_has_only_whole_records() {
        let bytes = Bytes::from(batch().encode());
        let back = RecordBatch::decode(bytes.clone()).unwrap();
        assert_eq!(
            (back.log, &*back.from, back.tenant.as_deref()),
            (7, "a", Some("team"))
        );
        assert_eq!(
            format!("{:?}", back.records),
            format!("{:?}", batch().records)
        );
        let cuts = (0..bytes.len()).filter_map(|len| RecordBatch::decode(bytes.slice(..len)));
        assert_eq!(
            cuts.map(|cut| cut.records.len()).collect::<Vec<_>>(),
            [0, 1]
        );
    }

    #[test]
    fn data_keeps_its_tenant() {
        for (tenant, expected) in [
            (Some("team"), None),
            (Some("other"), Some("team")),
            (None, Some("team")),
        ] {
            let records = batch().records_for(tenant);
            let tenants: Vec<_> = records
                .iter()
                .map(|(_, piece)| piece.tenant.as_deref())
                .collect();
            assert_eq!(tenants, [expected, Some("own")]);
        }
    }
}
