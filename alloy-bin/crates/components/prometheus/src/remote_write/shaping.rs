//! Converts a batch into records for the log of an endpoint.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::REQUEST_BYTES;
use super::arguments::{EndpointArguments, Message};
use super::order::Order;
use super::prepared::{Lane, LastRecords, Record};
use super::series::Hashes;
use alloy_delivery::{Piece, Series};
use alloy_formats::telemetry::{Labels, Sample, SampleBatch};
use alloy_formats::{RemoteWrite2Encoder, RemoteWriteEncoder, Sends, compress, pack_points, split};
use alloy_relabel::{CacheLimit, Relabeler};

/// The time that relabeled series are cached if they end without a staleness marker. A series that
/// comes back later is relabeled again.
const RELABEL_MEMORY: CacheLimit = CacheLimit::Age(Duration::from_secs(600));

/// The conversion for one endpoint.
pub(super) struct Shaping {
    wants: Wants,
    /// The rules of `write_relabel_config`. They see the external labels, so their results contain
    /// these labels.
    relabeler: Option<Relabeler>,
    /// The encoders. They add the external labels if there are no rules.
    first: RemoteWriteEncoder,
    second: RemoteWrite2Encoder,
    last: LastRecords,
}

/// The requirements of an endpoint. Endpoints without rules and with the same requirements get the
/// same records.
#[derive(Clone, Copy, PartialEq)]
struct Wants {
    /// `max_samples_per_send`.
    max_samples: usize,
    sends: Sends,
    /// True if metadata is sent with the series, if the message version supports it.
    metadata: bool,
}

/// The records of one batch that have been created so far.
#[derive(Default)]
pub(super) struct Made(Vec<(Wants, Message, Arc<Vec<Piece>>)>);

impl Shaping {
    pub(super) fn new(arguments: &EndpointArguments, external: &Labels) -> Self {
        let relabeler = (!arguments.rules.is_empty())
            .then(|| Relabeler::new(arguments.rules.clone(), external.clone(), RELABEL_MEMORY));
        let none = Labels::new::<&str, &str>([]);
        let external = if relabeler.is_some() { &none } else { external };
        let (max_samples, sends) = (arguments.queue.max_samples_per_send, arguments.sends);
        Shaping {
            wants: Wants { max_samples, sends, metadata: arguments.metadata.send },
            relabeler,
            first: RemoteWriteEncoder::new(external).sending(sends),
            second: RemoteWrite2Encoder::new(external, sends),
            last: LastRecords::default(),
        }
    }

    /// Converts the batch into records, which are encoded and compressed only once for all
    /// endpoints with the same requirements.
    pub(super) fn pieces(&self, batch: &SampleBatch, message: Message, made: &mut Made) -> Arc<Vec<Piece>> {
        if self.relabeler.is_some() {
            return Arc::new(self.make(batch, message));
        }
        if let Some((.., pieces)) =
            made.0.iter().find(|(wants, of, _)| *wants == self.wants && *of == message)
        {
            return pieces.clone();
        }
        let pieces = Arc::new(self.make(batch, message));
        made.0.push((self.wants, message, pieces.clone()));
        pieces
    }

    /// Creates the records of a batch. Most of them have the series of the source's last batch, and only get new samples.
    fn make(&self, batch: &SampleBatch, message: Message) -> Vec<Piece> {
        let mut lane = self.last.take(batch.source());
        let series = batch.series_id().filter(|_| self.relabeler.is_none()).map(|series| (series, message));
        let again = batch.points().filter(|_| series.is_some() && lane.series == series);
        let pieces = again.and_then(|points| lane.pieces(batch.lane(), points)).unwrap_or_else(|| {
            let (pieces, encoded) = self.encode(batch, message, &lane);
            lane = Lane { series, ..encoded };
            pieces
        });
        self.last.put(batch.source(), lane, Instant::now());
        pieces
    }

    /// Creates records with at most `max_samples` samples each. They begin at the same series as in the
    /// target's last batch, so that the log can refer to these.
    fn encode(&self, batch: &SampleBatch, message: Message, last: &Lane) -> (Vec<Piece>, Lane) {
        let relabeled;
        let batch = match &self.relabeler {
            Some(relabeler) => {
                relabeled = relabeler.relabel(batch, Instant::now());
                &relabeled
            }
            None => batch,
        };
        let metadata = if self.wants.metadata { batch.metadata() } else { &[] };
        let mut samples: Vec<Sample<'_>> = batch.iter().collect();
        let order = Order::group(&mut samples);
        let hashes = Hashes::new(&samples, message, metadata, batch.source());
        let known: HashMap<u128, &Record> =
            last.records.iter().map(|record| (record.fingerprint, record)).collect();
        let mut plain = Vec::new();
        let (mut pieces, mut records) = (Vec::new(), Vec::new());
        for run in hashes.runs(self.wants.max_samples) {
            let chunk = &samples[run.clone()];
            let points: Vec<_> = chunk.iter().map(|sample| (sample.timestamp_ms, sample.value)).collect();
            let fingerprint = hashes.fingerprint(run, chunk);
            let last = fingerprint.and_then(|fingerprint| known.get(&fingerprint));
            let again = last.as_ref().and_then(|last| last.piece(batch.lane(), &points));
            if let (Some(piece), Some(last)) = (again, last) {
                pieces.push(piece);
                records.push(Record::clone(last));
                continue;
            }
            plain.clear();
            let items = match message {
                Message::First => self.first.encode(chunk.iter().copied(), &mut plain),
                Message::Second => self.second.encode(chunk.iter().copied(), metadata, &mut plain),
            };
            let body = Bytes::from(compress(&plain));
            let is_worth = last.is_some() && body.len() <= REQUEST_BYTES;
            records.push(Record {
                fingerprint: fingerprint.unwrap_or_default(),
                samples: chunk.len(),
                prepared: is_worth.then(|| self.last.prepare(&body)).flatten(),
            });
            if items > 0 {
                let series = |fingerprint| Series { fingerprint, points: Bytes::from(pack_points(&points)) };
                let piece = Piece {
                    lane: batch.lane(),
                    items,
                    newest_ms: chunk.iter().map(|sample| sample.timestamp_ms).max().unwrap_or(i64::MIN),
                    tenant: None,
                    origin: None,
                    series: fingerprint.map(series),
                    body,
                };
                cut(piece, &mut pieces);
            }
        }
        // Most targets have one record.
        records.shrink_to_fit();
        (pieces, Lane { series: None, records, order })
    }
}

/// Splits records that are larger than a request may be, which happens with very long labels. It
/// halves them until each part fits or is a single sample.
fn cut(piece: Piece, pieces: &mut Vec<Piece>) {
    match (piece.body.len() > REQUEST_BYTES).then(|| split(&piece.body)).flatten() {
        Some(parts) => {
            for part in parts {
                cut(Piece { body: part.body, items: part.items, series: None, ..piece.clone() }, pieces);
            }
        }
        None => pieces.push(piece),
    }
}
