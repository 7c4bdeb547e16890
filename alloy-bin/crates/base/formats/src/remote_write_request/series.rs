//! The series of a received request, as slices of its body.

use super::{RemoteWriteError, RemoteWriteVersion};
use crate::proto::write_v1::{exemplar, label, metric_metadata, sample, time_series};
use crate::proto::write_v2;
use crate::remote_write::{histogram, put_label};
use crate::telemetry::{Exemplar, Labels, LabelsRef, Metadata, MetricType, NativeHistogram};
use crate::utf8;
use crate::wire::{Field, Fields, varint};

/// The maximum number of characters in the labels of an exemplar.
const EXEMPLAR_CHARACTERS_MAX: usize = 128;

/// The name and the value of a label.
type Pair<'b> = (&'b [u8], &'b [u8]);

/// A series that is not decoded completely yet.
#[derive(Default)]
pub(super) struct Series<'b> {
    pairs: Vec<Pair<'b>>,
    /// The labels of 2.0, as references to symbols.
    references: Vec<u64>,
    /// The samples: time in milliseconds, and value.
    pub(super) samples: Vec<(i64, f64)>,
    /// The encoded histograms.
    pub(super) histograms: Vec<&'b [u8]>,
    exemplars: Vec<RawExemplar<'b>>,
    /// The metadata, which only 2.0 has here.
    pub(super) family: Option<Family<'b>>,
}

struct RawExemplar<'b> {
    pairs: Vec<Pair<'b>>,
    value: f64,
    timestamp_ms: i64,
}

/// The exemplars of a series without samples.
pub(super) struct Apart {
    pub(super) lane: usize,
    pub(super) labels: Labels,
    pub(super) exemplars: Vec<Exemplar>,
}

/// The metadata of a series' family.
#[derive(Default)]
pub(super) struct Family<'b> {
    metric_type: MetricType,
    help: &'b [u8],
    unit: &'b [u8],
}

impl<'b> Series<'b> {
    /// Returns an upper bound for the memory that [`Series::read`] takes.
    pub(super) fn read_bytes(message: &[u8], version: RemoteWriteVersion) -> usize {
        let whole: &[u64] = match version {
            RemoteWriteVersion::First => &[
                time_series::LABELS,
                time_series::SAMPLES,
                time_series::HISTOGRAMS,
            ],
            RemoteWriteVersion::Second => {
                &[time_series::SAMPLES, write_v2::time_series::HISTOGRAMS]
            }
        };
        // In other fields, each byte may be a reference to a symbol.
        let bytes = |(number, field)| match field {
            Field::Bytes(content) if !whole.contains(&number) => 96 + 32 * content.len(),
            _ => 48,
        };
        Fields::of(message).map_while(Result::ok).map(bytes).sum()
    }

    /// Replaces the content by the fields of another series. References are looked up in `symbols`.
    pub(super) fn read(
        &mut self,
        message: &'b [u8],
        version: RemoteWriteVersion,
        symbols: &[&'b [u8]],
    ) -> Result<(), RemoteWriteError> {
        let is_first = version == RemoteWriteVersion::First;
        let (exemplars, histograms) = if is_first {
            (time_series::EXEMPLARS, time_series::HISTOGRAMS)
        } else {
            (
                write_v2::time_series::EXEMPLARS,
                write_v2::time_series::HISTOGRAMS,
            )
        };
        self.pairs.clear();
        self.references.clear();
        self.samples.clear();
        self.histograms.clear();
        self.exemplars.clear();
        self.family = None;
        for field in Fields::of(message) {
            let (number, field) = field?;
            match number {
                time_series::LABELS if is_first => self.pairs.push(pair(field.bytes()?)?),
                write_v2::time_series::LABELS_REFS => integers(field, &mut self.references)?,
                time_series::SAMPLES => self.samples.push(sample(field.bytes()?)?),
                write_v2::time_series::METADATA if !is_first => {
                    self.family = Some(Family::read(field.bytes()?, symbols)?)
                }
                number if number == exemplars => {
                    self.exemplars
                        .push(RawExemplar::read(field.bytes()?, is_first, symbols)?);
                }
                number if number == histograms => self.histograms.push(field.bytes()?),
                _ => {}
            }
        }
        resolve(&self.references, symbols, &mut self.pairs)
    }

    /// Returns the size of all labels in bytes. References can make it far larger than the message.
    pub(super) fn label_bytes(&self) -> usize {
        let exemplars = self.exemplars.iter().flat_map(|exemplar| &exemplar.pairs);
        self.pairs
            .iter()
            .chain(exemplars)
            .map(|(name, value)| 8 + name.len() + value.len())
            .sum()
    }

    /// Writes the labels into `packed` and returns them, or returns the reason why they are invalid.
    pub(super) fn labels<'p>(&mut self, packed: &'p mut Vec<u8>) -> Result<LabelsRef<'p>, String> {
        let labels = labels(&mut self.pairs, packed)?;
        let is_name = |(name, value): &Pair<'_>| *name == b"__name__" && !value.is_empty();
        if !self.pairs.iter().any(is_name) {
            return Err(format!("a series without a name: {labels:?}"));
        }
        Ok(labels)
    }

    /// Returns the valid exemplars, and the number of the others.
    pub(super) fn exemplars(&mut self) -> (Vec<Exemplar>, u64) {
        let mut packed = Vec::new();
        let exemplar = |raw: &mut RawExemplar<'_>| {
            let labels = labels(&mut raw.pairs, &mut packed).ok()?;
            let characters = labels
                .iter()
                .map(|(name, value)| name.chars().count() + value.chars().count());
            let timestamp_ms = (raw.timestamp_ms != 0).then_some(raw.timestamp_ms);
            let exemplar = Exemplar {
                labels: labels.to_owned(),
                value: raw.value,
                timestamp_ms,
            };
            (characters.sum::<usize>() <= EXEMPLAR_CHARACTERS_MAX).then_some(exemplar)
        };
        let valid: Vec<Exemplar> = self.exemplars.iter_mut().filter_map(exemplar).collect();
        let others = (self.exemplars.len() - valid.len()) as u64;
        (valid, others)
    }
}

impl<'b> RawExemplar<'b> {
    fn read(
        message: &'b [u8],
        is_first: bool,
        symbols: &[&'b [u8]],
    ) -> Result<Self, RemoteWriteError> {
        let mut exemplar = RawExemplar {
            pairs: Vec::new(),
            value: 0.0,
            timestamp_ms: 0,
        };
        let mut references = Vec::new();
        for field in Fields::of(message) {
            let (number, field) = field?;
            match number {
                exemplar::LABELS if is_first => exemplar.pairs.push(pair(field.bytes()?)?),
                write_v2::exemplar::LABELS_REFS => integers(field, &mut references)?,
                exemplar::VALUE => exemplar.value = field.double()?,
                exemplar::TIMESTAMP => exemplar.timestamp_ms = field.integer()? as i64,
                _ => {}
            }
        }
        resolve(&references, symbols, &mut exemplar.pairs)?;
        Ok(exemplar)
    }
}

impl<'b> Family<'b> {
    fn read(message: &'b [u8], symbols: &[&'b [u8]]) -> Result<Self, RemoteWriteError> {
        let mut family = Family::default();
        for field in Fields::of(message) {
            let (number, field) = field?;
            match number {
                write_v2::metadata::TYPE => family.metric_type = metric_type(field.integer()?),
                write_v2::metadata::HELP_REF => family.help = symbol(field.integer()?, symbols)?,
                write_v2::metadata::UNIT_REF => family.unit = symbol(field.integer()?, symbols)?,
                _ => {}
            }
        }
        Ok(family)
    }

    /// Returns true if nothing is known about the family.
    pub(super) fn is_empty(&self) -> bool {
        self.metric_type == MetricType::Unknown && self.help.is_empty() && self.unit.is_empty()
    }

    /// Returns the size of the texts in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.help.len() + self.unit.len()
    }

    /// Returns the metadata for a series with this name. The family of `a_bucket` is `a`.
    pub(super) fn metadata(&self, name: &str) -> Metadata {
        let suffixes: &[&str] = match self.metric_type {
            MetricType::Histogram => &["_bucket", "_count", "_sum"],
            MetricType::GaugeHistogram => &["_bucket", "_gcount", "_gsum"],
            MetricType::Summary => &["_count", "_sum"],
            _ => &[],
        };
        let family = suffixes
            .iter()
            .find_map(|suffix| name.strip_suffix(suffix))
            .unwrap_or(name);
        Metadata {
            family: family.to_owned(),
            help: String::from_utf8_lossy(self.help).into_owned(),
            unit: String::from_utf8_lossy(self.unit).into_owned(),
            metric_type: self.metric_type,
            is_internal: false,
        }
    }
}

/// Reads the metadata of a family, which 1.0 sends apart from series.
pub(super) fn metadata(message: &[u8]) -> Result<Metadata, RemoteWriteError> {
    let mut metadata = Metadata::default();
    for field in Fields::of(message) {
        let (number, field) = field?;
        match number {
            metric_metadata::TYPE => metadata.metric_type = metric_type(field.integer()?),
            metric_metadata::METRIC_FAMILY_NAME => {
                metadata.family = String::from_utf8_lossy(field.bytes()?).into_owned()
            }
            metric_metadata::HELP => {
                metadata.help = String::from_utf8_lossy(field.bytes()?).into_owned()
            }
            metric_metadata::UNIT => {
                metadata.unit = String::from_utf8_lossy(field.bytes()?).into_owned()
            }
            _ => {}
        }
    }
    Ok(metadata)
}

/// Reads a histogram with its time. The result contains the reason if the histogram is invalid.
pub(super) fn histogram(
    message: &[u8],
) -> Result<Result<(i64, NativeHistogram), String>, RemoteWriteError> {
    let (timestamp_ms, histogram) = histogram::read(message)?;
    Ok(match histogram.fault() {
        None => Ok((timestamp_ms, histogram)),
        Some(fault) => Err(format!("a histogram is left out: {fault}")),
    })
}

fn metric_type(number: u64) -> MetricType {
    use MetricType::{Counter, Gauge, GaugeHistogram, Histogram, Info, StateSet, Summary};
    let all = [
        Counter,
        Gauge,
        Histogram,
        GaugeHistogram,
        Summary,
        Info,
        StateSet,
    ];
    all.into_iter()
        .find(|known| *known as u64 == number)
        .unwrap_or_default()
}

fn sample(message: &[u8]) -> Result<(i64, f64), RemoteWriteError> {
    let (mut timestamp_ms, mut value) = (0, 0.0);
    for field in Fields::of(message) {
        let (number, field) = field?;
        match number {
            sample::VALUE => value = field.double()?,
            sample::TIMESTAMP => timestamp_ms = field.integer()? as i64,
            _ => {}
        }
    }
    Ok((timestamp_ms, value))
}

#[inline]
fn pair(message: &[u8]) -> Result<Pair<'_>, RemoteWriteError> {
    let (mut name, mut value) = (&b""[..], &b""[..]);
    for field in Fields::of(message) {
        let (number, field) = field?;
        match number {
            label::NAME => name = field.bytes()?,
            label::VALUE => value = field.bytes()?,
            _ => {}
        }
    }
    Ok((name, value))
}

/// Appends the values of a repeated integer field. The field is packed, or contains one value.
fn integers(field: Field<'_>, all: &mut Vec<u64>) -> Result<(), RemoteWriteError> {
    let Field::Bytes(mut packed) = field else {
        all.push(field.integer()?);
        return Ok(());
    };
    while !packed.is_empty() {
        all.push(varint(&mut packed)?);
    }
    Ok(())
}

fn symbol<'b>(reference: u64, symbols: &[&'b [u8]]) -> Result<&'b [u8], RemoteWriteError> {
    let found = usize::try_from(reference)
        .ok()
        .and_then(|reference| symbols.get(reference));
    found
        .copied()
        .ok_or(RemoteWriteError::Protobuf("a symbol for each reference"))
}

/// Appends the labels to which pairs of references lead.
fn resolve<'b>(
    references: &[u64],
    symbols: &[&'b [u8]],
    pairs: &mut Vec<Pair<'b>>,
) -> Result<(), RemoteWriteError> {
    for pair in references.chunks(2) {
        let [name, value] = pair else {
            return Err(RemoteWriteError::Protobuf(
                "a value for each name of a label",
            ));
        };
        pairs.push((symbol(*name, symbols)?, symbol(*value, symbols)?));
    }
    Ok(())
}

/// Sorts the pairs, and writes them into `packed` as a set. The error is the reason why they are none. Labels without a value
/// do not exist.
fn labels<'p>(pairs: &mut [Pair<'_>], packed: &'p mut Vec<u8>) -> Result<LabelsRef<'p>, String> {
    let shown = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for (name, value) in &*pairs {
        if !utf8::is_valid(name) || !utf8::is_valid(value) {
            let name = shown(name);
            return Err(format!("the label {name:?} or its value is not UTF-8"));
        }
        if name.is_empty() {
            let value = shown(value);
            return Err(format!("a label with the value {value:?} has no name"));
        }
    }
    // Most names differ in their first byte, so a call of `memcmp` would cost more than it saves.
    if !pairs.is_sorted_by(|(one, _), (next, _)| one.iter().lt(*next)) {
        pairs.sort_unstable();
        if let Some([(name, _), _]) = pairs.array_windows().find(|[one, next]| one.0 == next.0) {
            return Err(format!("the label {:?} is there twice", shown(name)));
        }
    }
    packed.clear();
    for (name, value) in pairs.iter().filter(|(_, value)| !value.is_empty()) {
        put_label(packed, name, value);
    }
    Ok(LabelsRef::from_packed(packed))
}
