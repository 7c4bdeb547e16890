//! The names under which operators see the queues.

use super::{Key, Level};
use crate::Piece;
use crate::settings::policy::Protocol;
use alloy_formats::telemetry::Labels;
use alloy_formats::{
    RemoteWriteVersion, decompress, is_remote_write_2, read_loki_push, read_remote_write,
};

/// The most memory for the samples of one record, and the most lines.
const RECORD_BYTES_MAX: usize = 256 << 20;
const RECORD_LINES_MAX: usize = 10_000_000;
/// The most characters of a series' or stream's labels.
const NAME_MAX: usize = 300;

impl Key {
    /// Names the queue after its first record.
    pub(crate) fn describe(self, first: &Piece, protocol: Protocol) -> String {
        let tenant = first.tenant.as_deref();
        let series = || {
            let name = series(first, protocol).unwrap_or_else(|| format!("series {:x}", self.1));
            String::from_iter(name.chars().take(NAME_MAX))
        };
        let name = match self.0 {
            Level::Resent => "refused data that is sent again".to_owned(),
            Level::Lane | Level::Tenant if tenant.is_some() => "all data".to_owned(),
            Level::Lane | Level::Tenant => "all data of the endpoint's own tenant".to_owned(),
            Level::Kind => format!("{} and its like", series()),
            Level::Series => series(),
        };
        match tenant {
            Some(tenant) => format!("{name} of tenant {tenant}"),
            None => name,
        }
    }
}

/// Returns the labels of the first item, or `None` if the record has none.
fn series(piece: &Piece, protocol: Protocol) -> Option<String> {
    match protocol {
        Protocol::RemoteWrite => {
            let version = match is_remote_write_2(&piece.body) {
                true => RemoteWriteVersion::Second,
                false => RemoteWriteVersion::First,
            };
            let plain = decompress(&piece.body)?;
            let written = read_remote_write(&plain, version, false, &[0], RECORD_BYTES_MAX).ok()?;
            let mut samples = written.batches.iter().flat_map(|batch| batch.iter());
            samples.next().map(|sample| sample.labels.to_string())
        }
        Protocol::Loki => {
            let plain = decompress(&piece.body)?.into();
            let stream = read_loki_push(&plain, RECORD_LINES_MAX)
                .ok()?
                .into_iter()
                .next()?;
            Some(Labels::new(stream.labels.ok()?).as_ref().to_string())
        }
        #[cfg(feature = "otelcol")]
        Protocol::Otlp => alloy_otlp_core::ItemList::read(&piece.body)?.first_name(),
        _ => None,
    }
}
