//! Parser for received remote-write requests. `remote_write.rs` (1.0) and `remote_write_2.rs` (2.0) write
//! them.

mod series;

use std::collections::{HashMap, HashSet};

use self::series::{Apart, Family, Series};
use super::wire::{Fault, Fields};
use crate::proto::{write_v1::write_request, write_v2::request};
use crate::telemetry::{Extras, LabelsRef, SampleBatch};

/// The version of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemoteWriteVersion {
    /// `prometheus.WriteRequest`.
    First,
    /// `io.prometheus.write.v2.Request`.
    Second,
}

/// The content of a request.
#[derive(Debug, Default)]
pub struct Written {
    /// A batch for each lane with samples or metadata. A series always has the same lane.
    pub batches: Vec<SampleBatch>,
    /// The number of samples that are plain numbers.
    pub samples: u64,
    /// The number of native histograms.
    pub histograms: u64,
    /// The number of exemplars.
    pub exemplars: u64,
    /// The number of exemplars that were left out, because they are invalid.
    pub lost_exemplars: u64,
    /// The reason why the first invalid series was left out.
    pub fault: Option<String>,
}

/// The reason why a whole request is unusable.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteWriteError {
    /// The body is not a remote-write request.
    #[error("the request is no protobuf of remote write: expected {0}")]
    Protobuf(&'static str),
    /// The decoded request would take too much memory, however small it is on the wire. The sender
    /// has to send smaller requests.
    #[error("the samples of one request need more than {0} bytes")]
    TooLarge(usize),
}

impl From<Fault<'_>> for RemoteWriteError {
    fn from((_, expected): Fault<'_>) -> Self {
        RemoteWriteError::Protobuf(expected)
    }
}

/// The memory that a sample takes in addition to its labels, and that an exemplar, a histogram or a
/// family takes in addition to its encoded size.
const SAMPLE_BYTES: usize = 24;
const EXTRA_BYTES: usize = 256;
/// The size up to which a series is read without a look at its memory, which is at most 64 times as much.
const SMALL_SERIES_BYTES: usize = 4 << 10;

/// Reads an uncompressed request. The batches take at most about `bytes_max` bytes of memory.
/// Metadata is only read if `with_metadata` is set.
///
/// # Panics
/// Panics if there are no lanes.
pub fn read_remote_write(
    plain: &[u8],
    version: RemoteWriteVersion,
    with_metadata: bool,
    lanes: &[u64],
    bytes_max: usize,
) -> Result<Written, RemoteWriteError> {
    let mut reader = Reader {
        version,
        with_metadata,
        symbols: Vec::new(),
        batches: lanes.iter().map(|lane| SampleBatch::new(*lane)).collect(),
        families: HashSet::new(),
        apart: Vec::new(),
        left: bytes_max,
        bytes_max,
        written: Written::default(),
    };
    reader.read(plain)?;
    let Reader {
        mut batches,
        apart,
        mut written,
        ..
    } = reader;
    attach(apart, &mut batches, &mut written);
    batches.retain(|batch| !batch.is_empty() || !batch.metadata().is_empty());
    Ok(Written { batches, ..written })
}

struct Reader<'b> {
    version: RemoteWriteVersion,
    with_metadata: bool,
    symbols: Vec<&'b [u8]>,
    batches: Vec<SampleBatch>,
    /// The families whose metadata was read, by lane.
    families: HashSet<(usize, String)>,
    /// The exemplars of series without samples: 1.0 sends them in this way.
    apart: Vec<Apart>,
    left: usize,
    bytes_max: usize,
    written: Written,
}

impl<'b> Reader<'b> {
    fn read(&mut self, plain: &'b [u8]) -> Result<(), RemoteWriteError> {
        let (symbols, series) = match self.version {
            RemoteWriteVersion::First => (None, write_request::TIMESERIES),
            RemoteWriteVersion::Second => (Some(request::SYMBOLS), request::TIMESERIES),
        };
        // The table of symbols may be anywhere in the message.
        let mut count = 0;
        for field in Fields::of(plain) {
            let (number, field) = field?;
            count += usize::from(number == series);
            if Some(number) == symbols {
                self.take(size_of::<&[u8]>())?;
                self.symbols.push(field.bytes()?);
            }
        }
        self.reserve(count, plain.len());
        let (mut current, mut packed) = (Series::default(), Vec::new());
        for field in Fields::of(plain) {
            let (number, field) = field?;
            match (self.version, number) {
                (_, number) if number == series => {
                    self.series(field.bytes()?, &mut current, &mut packed)?
                }
                (RemoteWriteVersion::First, write_request::METADATA) if self.with_metadata => {
                    let metadata = field.bytes()?;
                    self.take(metadata.len() + EXTRA_BYTES)?;
                    self.batches[0].add_metadata(series::metadata(metadata)?);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Gives each batch room for a little more than its share of the series, so that hardly any has to grow.
    fn reserve(&mut self, series: usize, plain_bytes: usize) {
        let lanes = self.batches.len();
        let share = |all: usize| (all + all / 4) / lanes;
        let series = series.min(self.left / (2 * SAMPLE_BYTES));
        for batch in &mut self.batches {
            batch.reserve(share(series), share(plain_bytes.min(self.left / 2)));
        }
    }

    /// Adds the samples of a series. An invalid series is left out. All series use the memory of `series` and `packed`.
    fn series(
        &mut self,
        message: &'b [u8],
        series: &mut Series<'b>,
        packed: &mut Vec<u8>,
    ) -> Result<(), RemoteWriteError> {
        if message.len() > SMALL_SERIES_BYTES
            && Series::read_bytes(message, self.version) > self.left
        {
            return Err(RemoteWriteError::TooLarge(self.bytes_max));
        }
        series.read(message, self.version, &self.symbols)?;
        let label_bytes = series.label_bytes();
        let samples = series.samples.len() + series.histograms.len();
        let encoded: usize = series
            .histograms
            .iter()
            .map(|histogram| EXTRA_BYTES + 8 * histogram.len())
            .sum();
        self.take(
            samples
                .saturating_mul(SAMPLE_BYTES + label_bytes)
                .saturating_add(label_bytes + encoded),
        )?;
        let labels = match series.labels(packed) {
            Ok(labels) => labels,
            Err(fault) => {
                self.written.fault.get_or_insert(fault);
                return Ok(());
            }
        };
        let (exemplars, invalid) = series.exemplars();
        self.take(exemplars.len() * EXTRA_BYTES)?;
        self.written.lost_exemplars += invalid;
        let lane = (labels.fingerprint() % self.batches.len() as u64) as usize;
        let before = self.batches[lane].len();
        self.samples(lane, labels, series)?;
        let after = self.batches[lane].len();
        if !exemplars.is_empty() {
            if after > before {
                self.written.exemplars += exemplars.len() as u64;
                self.batches[lane].add_exemplars(after - 1, exemplars);
            } else {
                self.apart.push(Apart {
                    lane,
                    labels: labels.to_owned(),
                    exemplars,
                });
            }
        }
        match series
            .family
            .as_ref()
            .filter(|family| self.with_metadata && !family.is_empty())
        {
            Some(family) => self.describe(lane, labels, family),
            None => Ok(()),
        }
    }

    fn samples(
        &mut self,
        lane: usize,
        labels: LabelsRef<'_>,
        series: &Series<'b>,
    ) -> Result<(), RemoteWriteError> {
        let Reader {
            batches, written, ..
        } = self;
        let batch = &mut batches[lane];
        for (timestamp_ms, value) in &series.samples {
            batch.push_labels(labels);
            batch.push_value(*timestamp_ms, *value);
            written.samples += 1;
        }
        for histogram in &series.histograms {
            match series::histogram(histogram)? {
                Ok((timestamp_ms, histogram)) => {
                    batch.push_labels(labels);
                    batch.push_value(timestamp_ms, histogram.sum);
                    batch.add_extras(Extras {
                        histogram: Some(histogram),
                        exemplars: Vec::new(),
                    });
                    written.histograms += 1;
                }
                Err(fault) => {
                    written.fault.get_or_insert(fault);
                }
            }
        }
        Ok(())
    }

    /// Adds the metadata that came with a series, once for each family and lane.
    fn describe(
        &mut self,
        lane: usize,
        labels: LabelsRef<'_>,
        family: &Family<'b>,
    ) -> Result<(), RemoteWriteError> {
        self.take(family.bytes() + EXTRA_BYTES)?;
        let metadata = family.metadata(labels.get("__name__").unwrap_or_default());
        if self.families.insert((lane, metadata.family.clone())) {
            self.batches[lane].add_metadata(metadata);
        }
        Ok(())
    }

    fn take(&mut self, bytes: usize) -> Result<(), RemoteWriteError> {
        self.left = self
            .left
            .checked_sub(bytes)
            .ok_or(RemoteWriteError::TooLarge(self.bytes_max))?;
        Ok(())
    }
}

/// Adds exemplars that came apart from samples to the last sample of their series, which may have been in an earlier request.
fn attach(apart: Vec<Apart>, batches: &mut [SampleBatch], written: &mut Written) {
    if apart.is_empty() {
        return;
    }
    let last: Vec<HashMap<u64, usize>> = batches
        .iter()
        .map(|batch| {
            batch
                .iter()
                .map(|sample| sample.labels.fingerprint())
                .zip(0..)
                .collect()
        })
        .collect();
    for Apart {
        lane,
        labels,
        exemplars,
    } in apart
    {
        written.exemplars += exemplars.len() as u64;
        match last[lane].get(&labels.as_ref().fingerprint()) {
            Some(index) => batches[lane].add_exemplars(*index, exemplars),
            None => batches[lane].add_late_exemplars(labels, exemplars),
        }
    }
}

#[cfg(test)]
mod tests;
