//! Converts a batch into records for the log of an endpoint.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::arguments::{EndpointArguments, Message};
use super::last_records::{GroupRecords, LastRecords, PlainRecords};
use super::order::sort_by_identifier;
use super::record::{Places, Record, Samples, Unfit};
use super::series::{Hashes, record_samples, unique_fingerprint};
use super::tenants::{self, Tenants};
use super::{FORM, REQUEST_BYTES};
use alloy_delivery::{Piece, Series};
use alloy_formats::telemetry::{
    ByGroup, KnownSamples, Labels, Metadata, Place, Sample, SampleBatch,
};
use alloy_formats::{
    Changes, PreparedRequest, RemoteWrite2Encoder, RemoteWriteEncoder, Sends, SeriesTable,
    compress, raw_samples,
};
use alloy_relabel::{CacheLimit, Relabeler};

/// The time that relabeled series are cached if they end without a staleness marker. A series that
/// comes back later is relabeled again.
const RELABEL_MEMORY: CacheLimit = CacheLimit::Age(Duration::from_secs(600));

/// The size of an encoded series without its labels: three bytes for its tag and length, and 18 for a sample.
const SAMPLE_BYTES: usize = 21;

const OWN_SAMPLES: &str = "samples fit the record that was encoded from their series";

/// The conversion for one endpoint.
pub(super) struct Shaping {
    wants: Wants,
    /// The rules of `write_relabel_config`. They see the external labels, so their results contain
    /// these labels.
    relabeler: Option<Arc<Relabeler>>,
    /// Set if a label names the tenant of each series.
    tenants: Option<Tenants>,
    /// The encoders. They add the external labels if there are no rules.
    first: RemoteWriteEncoder,
    second: RemoteWrite2Encoder,
    pub(super) last: LastRecords,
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

/// The records that have been created so far for the same batches.
#[derive(Default)]
pub(super) struct Made {
    shared: Vec<(Wants, Message, Arc<Vec<Piece>>)>,
    /// The number of samples that are left out because of their tenants, and one of these.
    pub(super) invalid_tenants: Option<(u64, Arc<str>)>,
}

impl Shaping {
    pub(super) fn new(arguments: &EndpointArguments, external: &Labels) -> Self {
        // The tenant may be an external label, which a relabeler adds.
        let is_external = |label: &String| external.get(label).is_some();
        let needs_relabeler =
            !arguments.rules.is_empty() || arguments.tenant_label.as_ref().is_some_and(is_external);
        let relabeler = needs_relabeler.then(|| {
            Arc::new(Relabeler::new(
                arguments.rules.clone(),
                external.clone(),
                RELABEL_MEMORY,
            ))
        });
        let none = Labels::new::<&str, &str>([]);
        let external = if relabeler.is_some() { &none } else { external };
        let (max_samples, sends) = (arguments.queue.max_samples_per_send, arguments.sends);
        Shaping {
            wants: Wants {
                max_samples,
                sends,
                metadata: arguments.metadata.send,
            },
            relabeler,
            tenants: arguments.tenant_label.as_deref().map(Tenants::new),
            first: RemoteWriteEncoder::new(external).sending(sends),
            second: RemoteWrite2Encoder::new(external, sends),
            last: LastRecords::default(),
        }
    }

    /// Returns true if a label names the tenant of each series.
    pub(super) fn has_tenants(&self) -> bool {
        self.tenants.is_some()
    }

    /// Returns true if the endpoint has a `write_relabel_config`.
    pub(super) fn has_rules(&self) -> bool {
        self.relabeler.is_some()
    }

    /// Converts the batches into records, which are encoded and compressed only once for all
    /// endpoints with the same requirements.
    pub(super) fn pieces(
        &self,
        batches: &[&SampleBatch],
        message: Message,
        made: &mut Made,
    ) -> Arc<Vec<Piece>> {
        if let Some(tenants) = self.tenants.as_ref().filter(|_| cfg!(feature = "sums")) {
            let make = |batch| self.make_for_tenants(tenants, batch, message, made);
            return Arc::new(batches.iter().copied().flat_map(make).collect());
        }
        if let Some(relabeler) = &self.relabeler {
            let make = |batch| self.make(&relabeler.relabel_known(batch, Instant::now()), message);
            return Arc::new(batches.iter().copied().flat_map(make).collect());
        }
        if let Some((.., pieces)) = made
            .shared
            .iter()
            .find(|(wants, of, _)| *wants == self.wants && *of == message)
        {
            return pieces.clone();
        }
        let mut pieces = Vec::with_capacity(batches.len());
        for batch in batches {
            pieces.extend(self.make(batch, message));
        }
        let pieces = Arc::new(pieces);
        made.shared.push((self.wants, message, pieces.clone()));
        pieces
    }

    /// Counts the histograms of a stored batch that the endpoint wants, and that version 1.0 cannot carry.
    pub(super) fn discard_custom_buckets(&self, endpoint: &str, batch: &SampleBatch) {
        if self.wants.sends.native_histograms {
            super::custom_buckets::discard_for(endpoint, batch, self.relabeler.as_deref());
        }
    }

    /// Creates the records of each tenant that the series of a batch have after the rules.
    fn make_for_tenants(
        &self,
        tenants: &Tenants,
        batch: &SampleBatch,
        message: Message,
        made: &mut Made,
    ) -> Vec<Piece> {
        let relabeled = self
            .relabeler
            .as_ref()
            .map(|relabeler| relabeler.relabel_known(batch, Instant::now()));
        let mut pieces = Vec::new();
        for (tenant, own) in tenants.divide(relabeled.as_ref().unwrap_or(batch)) {
            if let Some(name) = tenant.clone().filter(|name| !tenants::is_valid(name)) {
                made.invalid_tenants.get_or_insert((0, name)).0 += own.len() as u64;
                continue;
            }
            let own = self.make(&own, message).into_iter();
            pieces.extend(own.map(|piece| Piece {
                tenant: tenant.clone(),
                ..piece
            }));
        }
        pieces
    }

    /// Creates the records of a batch. Most of them have the series of the source's last batch, and only get new samples.
    fn make(&self, batch: &SampleBatch, message: Message) -> Vec<Piece> {
        let (work, mut pieces) = (
            Work {
                shaping: self,
                batch,
                message,
            },
            Vec::new(),
        );
        let last = self.last.take(batch.source());
        if self.last.has_room() {
            let mut source = last.unwrap_or_default();
            match batch.groups() {
                Some(groups) => work.groups(&groups, &mut source.groups, &mut pieces),
                None => source.plain = work.plain(source.plain, &mut pieces),
            }
            self.last.put(batch.source(), source, Instant::now());
        } else {
            work.plain(PlainRecords::new(), &mut pieces);
        }
        pieces.extend(work.late_exemplars());
        // With very long labels, a record is larger than a request may be.
        match FORM.fitting(&pieces, REQUEST_BYTES) {
            Cow::Owned(fitting) => fitting,
            Cow::Borrowed(_) => pieces,
        }
    }
}

/// The conversion of one batch.
struct Work<'a> {
    shaping: &'a Shaping,
    batch: &'a SampleBatch,
    message: Message,
}

impl Work<'_> {
    /// Adds the pieces of groups of series. Only the labels of new groups are read.
    fn groups(
        &self,
        groups: &[KnownSamples],
        known: &mut ByGroup<GroupRecords>,
        pieces: &mut Vec<Piece>,
    ) {
        let metadata = self
            .batch
            .shared_metadata()
            .filter(|_| self.sends_metadata());
        let mut kept = Vec::with_capacity(groups.len());
        for group in groups {
            let is_plain = group.ended.is_empty() && group.extras.is_empty();
            let samples = Samples {
                places: (!is_plain).then(|| group.places()),
                ..self.samples(&group.points)
            };
            let fits = |last: &GroupRecords| {
                let has_same_metadata = metadata.is_none() || last.metadata.as_ref() == metadata;
                last.message == self.message
                    && last.places == group.points.len()
                    && has_same_metadata
            };
            let again = known.take(group.series).filter(fits).and_then(|mut last| {
                let again = last.records.iter_mut().map(|record| record.piece(&samples));
                pieces.extend(
                    again
                        .collect::<Result<Vec<_>, Unfit>>()
                        .ok()?
                        .into_iter()
                        .flatten(),
                );
                last.records.retain(|record| !record.has_ended());
                Some(last.records)
            });
            let records = again.unwrap_or_else(|| {
                let mut records = self.encode_group(group);
                pieces.extend(
                    records
                        .iter_mut()
                        .filter_map(|record| record.piece(&samples).expect(OWN_SAMPLES)),
                );
                records
            });
            let (places, message) = (group.points.len(), self.message);
            kept.push((
                group.series,
                GroupRecords {
                    records,
                    places,
                    message,
                    metadata: metadata.cloned(),
                },
            ));
        }
        known.put(kept);
    }

    /// Divides the series of a group into records. Native histograms get records of their own, because an endpoint
    /// may not take them.
    fn encode_group(&self, group: &KnownSamples) -> Vec<Record> {
        let Some(table) = SeriesTable::of(group) else {
            return Vec::new();
        };
        let metadata = self
            .batch
            .shared_metadata()
            .map_or(table.metadata(), |metadata| metadata);
        let (mut numbers, mut histograms) = (Vec::with_capacity(group.len()), Vec::new());
        for (place, state) in (0..).zip(group.places()) {
            match state {
                Place::Ended => {}
                Place::With(extras) if extras.histogram.is_some() => histograms.push(place),
                _ => numbers.push(place),
            }
        }
        let (mut records, mut series) = (Vec::new(), SampleBatch::default());
        for mut places in [numbers, histograms] {
            sort_by_identifier(&mut places, |place| table.pairs(*place));
            // NOTE: similar targets share the memory of their records only if these begin at the same series.
            for places in places.chunks(record_samples(self.shaping.wants.max_samples)) {
                table.fill(&mut series, places);
                let request = self.prepare(series.iter(), metadata);
                records.push(Record::new(
                    unique_fingerprint(),
                    Places::new(places),
                    request,
                ));
            }
        }
        records.shrink_to_fit();
        records
    }

    /// Adds the pieces of a batch whose series are recognized only by their labels. Its records begin at the same series as
    /// those of the source's last batch, so that the log can refer to these.
    fn plain(&self, mut last: PlainRecords, pieces: &mut Vec<Piece>) -> PlainRecords {
        let mut samples: Vec<_> = self.batch.iter().collect();
        sort_by_identifier(&mut samples, |sample| {
            sample.labels.packed_pairs().map(|(_, pair)| pair)
        });
        let points: Vec<_> = samples
            .iter()
            .map(|sample| (sample.timestamp_ms, sample.value))
            .collect();
        let (metadata, all) = (self.batch.metadata(), self.samples(&points));
        let hashes = Hashes::new(&samples);
        let context = Hashes::context(
            self.batch.source(),
            self.message,
            if self.sends_metadata() { metadata } else { &[] },
        );
        let mut records = PlainRecords::new();
        for run in hashes.runs(self.shaping.wants.max_samples) {
            let (chunk, places) = (
                &samples[run.clone()],
                Places::Run(run.start as u32..run.end as u32),
            );
            if chunk.iter().any(|sample| sample.extras.is_some()) {
                pieces.extend(self.complete_piece(chunk, None));
                continue;
            }
            let fingerprint = hashes.fingerprint(run.clone(), context);
            // Series are prepared when they come again, because some sources never repeat them.
            let mut record = last.remove(&fingerprint).map(|record| match record {
                Some(record) => record.moved_to(places),
                None => Record::new(
                    fingerprint,
                    places,
                    self.prepare(chunk.iter().copied(), metadata),
                ),
            });
            pieces.extend(match &mut record {
                Some(record) => record.piece(&all).expect(OWN_SAMPLES),
                None => {
                    let points = raw_samples(&points[run], &Changes::default()).into();
                    self.complete_piece(
                        chunk,
                        Some(Series {
                            fingerprint,
                            points,
                        }),
                    )
                }
            });
            records.insert(fingerprint, record);
        }
        records
    }

    /// Encodes samples without keeping their series. `None`: the endpoint gets none of them.
    fn complete_piece(&self, samples: &[Sample<'_>], series: Option<Series>) -> Option<Piece> {
        let (plain, items) = self.encode(samples.iter().copied(), self.batch.metadata());
        let newest_ms = samples.iter().map(|sample| sample.timestamp_ms).max()?;
        (items > 0).then(|| Piece {
            items,
            newest_ms,
            series,
            ..self.piece(compress(&plain).into())
        })
    }

    fn late_exemplars(&self) -> Option<Piece> {
        let (series, mut plain) = (self.batch.late_exemplars(), Vec::new());
        match self.message {
            Message::First => self.shaping.first.encode_exemplars(series, &mut plain),
            Message::Second => self.shaping.second.encode_exemplars(series, &mut plain),
        }
        (!plain.is_empty()).then(|| self.piece(compress(&plain).into()))
    }

    /// Prepares the request of at least one sample. None of them is a histogram.
    fn prepare<'s>(
        &self,
        samples: impl Iterator<Item = Sample<'s>> + Clone,
        metadata: &[Metadata],
    ) -> PreparedRequest {
        let (plain, _) = self.encode(samples, metadata);
        self.shaping
            .last
            .similar
            .prepare_plain(&plain)
            .expect("the encoder has written a series for each sample")
    }

    /// Returns the uncompressed request and the number of its samples.
    fn encode<'s>(
        &self,
        samples: impl Iterator<Item = Sample<'s>> + Clone,
        metadata: &[Metadata],
    ) -> (Vec<u8>, u32) {
        let metadata = if self.sends_metadata() { metadata } else { &[] };
        let bytes = samples
            .clone()
            .map(|sample| sample.labels.packed().len() + SAMPLE_BYTES);
        let mut plain = Vec::with_capacity(bytes.sum());
        let items = match self.message {
            Message::First => self.shaping.first.encode(samples, &mut plain),
            Message::Second => self.shaping.second.encode(samples, metadata, &mut plain),
        };
        (plain, items)
    }

    /// Returns true if records have the metadata of their series.
    fn sends_metadata(&self) -> bool {
        self.shaping.wants.metadata && self.message == Message::Second
    }

    fn samples<'s>(&self, points: &'s [(i64, f64)]) -> Samples<'s> {
        let (sends, has_custom_bounds) =
            (self.shaping.wants.sends, self.message == Message::Second);
        Samples {
            lane: self.batch.lane(),
            points,
            places: None,
            sends,
            has_custom_bounds,
        }
    }

    /// Returns a piece without samples, which no later record refers to.
    fn piece(&self, body: Bytes) -> Piece {
        Piece {
            lane: self.batch.lane(),
            items: 0,
            newest_ms: i64::MIN,
            tenant: None,
            origin: None,
            series: None,
            body,
        }
    }
}
