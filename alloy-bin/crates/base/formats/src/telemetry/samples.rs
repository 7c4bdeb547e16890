//! A batch of samples, usually from one scrape of one target.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use super::known_series::{KnownSamples, ReadSeries, SeriesId};
use super::labels::{LabelName, Labels, LabelsRef, push_pair};
use super::metadata::Metadata;
use super::native_histogram::NativeHistogram;

/// The value that marks the end of a series, with exactly these bits (Prometheus `value.StaleNaN`).
pub const STALE_NAN: f64 = f64::from_bits(0x7ff0_0000_0000_0002);

/// The largest distance of a sample's time into the future. Receivers refuse later samples, and some of them then refuse
/// everything that follows. Prometheus has the same limit.
pub const AHEAD_MS_MAX: i64 = 10 * 60 * 1000;

/// Samples and their label sets in one buffer. The samples of a batch are delivered together and in
/// order.
#[derive(Debug, Clone, Default)]
pub struct SampleBatch {
    packed: Vec<u8>,
    samples: Vec<Packed>,
    extras: Vec<Extras>,
    /// `None`: there is none, or it is read with the labels.
    metadata: Option<Arc<Vec<Metadata>>>,
    late_exemplars: Vec<(Labels, Vec<Exemplar>)>,
    lane: u64,
    /// `None`: the lane has only one source.
    source: Option<u64>,
    series: SeriesState,
}

/// Tells whether other batches have the same series.
#[derive(Debug, Clone, Default)]
enum SeriesState {
    /// Nothing is known about the series.
    #[default]
    No,
    /// Later batches may have the same series.
    First(SeriesId),
    /// The batch consists of groups of series, and has no samples apart from them. The second field has the same samples
    /// with their labels, once somebody needs them.
    Groups(Vec<KnownSamples>, OnceLock<Box<SampleBatch>>),
}

#[derive(Debug, Clone, Copy)]
struct Packed {
    labels_end: u32,
    /// The index in the batch's `extras`, counted from 1, or 0 if there are none. The field takes
    /// the place of padding, so it costs nothing for plain samples.
    extras: u32,
    timestamp_ms: i64,
    value: f64,
}

/// One sample in a batch.
#[derive(Debug, Clone, Copy)]
pub struct Sample<'a> {
    /// The labels of the series, including `__name__`.
    pub labels: LabelsRef<'a>,
    /// Milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// The value. [`STALE_NAN`], compared by its bits, marks the end of the series. For a native
    /// histogram, this is the sum.
    pub value: f64,
    /// The data that only few samples have.
    pub extras: Option<&'a Extras>,
}

/// The data that only few samples have in addition to a value.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Extras {
    /// The native histogram, if the sample is one instead of a number.
    pub histogram: Option<NativeHistogram>,
    /// Examples of single observations that the sample counts.
    pub exemplars: Vec<Exemplar>,
}

/// One observation, with labels that refer to its source, such as a trace ID.
#[derive(Debug, Clone, PartialEq)]
pub struct Exemplar {
    /// The labels. Their names and values have at most 128 characters in total.
    pub labels: Labels,
    /// The observed value.
    pub value: f64,
    /// The time of the observation, or `None` if it is the time of the sample.
    pub timestamp_ms: Option<i64>,
}

impl<'a> Sample<'a> {
    /// Returns the native histogram if the sample is one.
    pub fn histogram(&self) -> Option<&'a NativeHistogram> {
        self.extras?.histogram.as_ref()
    }
}

impl SampleBatch {
    /// Returns an empty batch. Batches of the same lane are delivered in the order in which they
    /// were created.
    pub fn new(lane: u64) -> Self {
        SampleBatch {
            lane,
            ..SampleBatch::default()
        }
    }

    /// Returns a batch with the series of an earlier one, and with these times and values. `read` returns the series.
    /// This function is called only if somebody reads more of the batch than its points.
    pub fn again(lane: u64, series: SeriesId, points: Vec<(i64, f64)>, read: ReadSeries) -> Self {
        SampleBatch::of_groups(lane, vec![KnownSamples::new(series, points, read)], None)
    }

    /// Returns a batch with the samples of these groups of series. Batches with the same metadata share it.
    pub fn of_groups(
        lane: u64,
        groups: Vec<KnownSamples>,
        metadata: Option<Arc<Vec<Metadata>>>,
    ) -> Self {
        SampleBatch {
            lane,
            metadata,
            series: SeriesState::Groups(groups, OnceLock::new()),
            ..SampleBatch::default()
        }
    }

    /// Declares that later batches with this value have the same series. Any change of the batch takes this back.
    pub fn set_series_id(&mut self, series: SeriesId) {
        self.make_whole();
        self.series = SeriesState::First(series);
    }

    /// Returns the samples by their groups of series. `None`: nothing is known about the series of other batches.
    pub fn groups(&self) -> Option<Cow<'_, [KnownSamples]>> {
        match &self.series {
            SeriesState::No => None,
            SeriesState::Groups(groups, _) => Some(Cow::Borrowed(groups)),
            SeriesState::First(series) => {
                let labels = Arc::new(self.clone());
                let read = labels.clone();
                let points = self
                    .samples
                    .iter()
                    .map(|sample| (sample.timestamp_ms, sample.value))
                    .collect();
                let mut group =
                    KnownSamples::new(*series, points, Arc::new(move || SampleBatch::clone(&read)));
                let extras = (0..)
                    .zip(self.iter())
                    .filter_map(|(place, sample)| Some((place, sample.extras?.clone())));
                group.extras = extras.collect();
                Some(Cow::Owned(vec![group.with_labels(labels)]))
            }
        }
    }

    /// Returns the only group of the batch, if it has a plain sample for each series.
    fn plain_group(&self) -> Option<&KnownSamples> {
        let SeriesState::Groups(groups, _) = &self.series else {
            return None;
        };
        let [group] = groups.as_slice() else {
            return None;
        };
        (group.ended.is_empty() && group.extras.is_empty()).then_some(group)
    }

    /// Returns the value that batches with the same series have, if it is known.
    pub fn series_id(&self) -> Option<SeriesId> {
        if let SeriesState::First(series) = self.series {
            Some(series)
        } else {
            Some(self.plain_group()?.series)
        }
    }

    /// Returns the times and values of a batch that was made by [`again`](SampleBatch::again).
    pub fn points(&self) -> Option<&[(i64, f64)]> {
        Some(&self.plain_group()?.points)
    }

    /// Returns false if nothing but the points of the batch was needed so far.
    pub fn was_read(&self) -> bool {
        let SeriesState::Groups(groups, _) = &self.series else {
            return true;
        };
        groups.iter().any(KnownSamples::was_read)
    }

    /// Returns the batch with its labels.
    fn whole(&self) -> &SampleBatch {
        let SeriesState::Groups(groups, whole) = &self.series else {
            return self;
        };
        whole.get_or_init(|| {
            let metadata = self
                .metadata
                .clone()
                .or_else(|| groups.first()?.labels()?.metadata.clone());
            let mut whole = SampleBatch {
                metadata,
                ..SampleBatch::new(self.lane)
            };
            whole.packed.reserve(
                groups
                    .iter()
                    .filter_map(KnownSamples::labels)
                    .map(|all| all.packed.len())
                    .sum(),
            );
            for (_, sample) in groups.iter().flat_map(KnownSamples::samples) {
                whole.push_as(sample.labels, &sample);
            }
            Box::new(whole)
        })
    }

    /// Prepares the batch for a change.
    #[inline]
    fn make_whole(&mut self) {
        if !matches!(self.series, SeriesState::No) {
            self.forget_series();
        }
    }

    #[cold]
    fn forget_series(&mut self) {
        self.whole();
        if let SeriesState::Groups(_, whole) = std::mem::take(&mut self.series) {
            let whole = whole
                .into_inner()
                .map_or_else(SampleBatch::default, |whole| *whole);
            *self = SampleBatch {
                lane: self.lane,
                source: self.source,
                ..whole
            };
        }
    }

    /// Removes all samples, and keeps their memory for the next ones.
    pub fn clear(&mut self) {
        self.series = SeriesState::No;
        self.packed.clear();
        self.samples.clear();
        self.extras.clear();
    }

    /// Returns an empty batch with the same lane and metadata, and with capacity for the same
    /// number of samples.
    pub fn with_room_of(other: &SampleBatch) -> Self {
        let (lane, source, other) = (other.lane, other.source, other.whole());
        let (packed, samples) = (
            Vec::with_capacity(other.packed.len()),
            Vec::with_capacity(other.len()),
        );
        SampleBatch {
            packed,
            samples,
            extras: Vec::new(),
            metadata: other.metadata.clone(),
            late_exemplars: Vec::new(),
            lane,
            source,
            series: SeriesState::No,
        }
    }

    /// Makes room for so many further samples, and for so many bytes of their labels.
    pub(crate) fn reserve(&mut self, samples: usize, label_bytes: usize) {
        self.samples.reserve(samples);
        self.packed.reserve(label_bytes);
    }

    /// Moves the batch to another lane.
    pub fn set_lane(&mut self, lane: u64) {
        self.lane = lane;
    }

    /// Returns the lane, which determines the order of delivery.
    pub fn lane(&self) -> u64 {
        self.lane
    }

    /// Sets the key of the batch's source, if several sources may have its lane.
    pub fn set_source(&mut self, source: u64) {
        self.source = Some(source);
    }

    /// Returns the key of the batch's source, such as a target. Its next batch probably has the same series.
    pub fn source(&self) -> u64 {
        self.source.unwrap_or(self.lane)
    }

    /// Adds a sample. The pairs must be sorted by name, without duplicate names or empty values.
    pub fn push<'l>(
        &mut self,
        labels: impl IntoIterator<Item = (&'l str, &'l str)>,
        timestamp_ms: i64,
        value: f64,
    ) {
        self.make_whole();
        for (name, text) in labels {
            push_pair(&mut self.packed, name, text);
        }
        self.close(timestamp_ms, value);
    }

    /// Adds a label to the next sample, which [`push_value`](SampleBatch::push_value) completes.
    /// The labels must be added in the order of their names, without duplicate names or empty
    /// values.
    pub fn push_label(&mut self, name: &LabelName, value: &str) {
        self.make_whole();
        name.push_pair(&mut self.packed, value);
    }

    /// Adds several labels to the next sample.
    pub fn push_labels(&mut self, labels: LabelsRef<'_>) {
        self.make_whole();
        self.packed.extend_from_slice(labels.packed());
    }

    /// Completes a sample with the labels that were added since the last one.
    pub fn push_value(&mut self, timestamp_ms: i64, value: f64) {
        self.make_whole();
        self.close(timestamp_ms, value);
    }

    /// Adds a copy of a sample with different labels. Everything except the labels is kept.
    pub fn push_as(&mut self, labels: LabelsRef<'_>, sample: &Sample<'_>) {
        self.make_whole();
        self.packed.extend_from_slice(labels.packed());
        self.close(sample.timestamp_ms, sample.value);
        if let Some(extras) = sample.extras {
            self.add_extras(extras.clone());
        }
    }

    fn close(&mut self, timestamp_ms: i64, value: f64) {
        let labels_end =
            u32::try_from(self.packed.len()).expect("a scrape's body is limited far below 4 GiB");
        self.samples.push(Packed {
            labels_end,
            extras: 0,
            timestamp_ms,
            value,
        });
    }

    /// Adds exemplars or a native histogram to the last sample.
    ///
    /// # Panics
    /// Panics if the batch has no samples.
    pub fn add_extras(&mut self, extras: Extras) {
        self.make_whole();
        let last = self.samples.last_mut().expect("a sample was added before");
        self.extras.push(extras);
        last.extras = u32::try_from(self.extras.len()).expect("no more extras than samples");
    }

    /// Adds exemplars to the sample at this index.
    ///
    /// # Panics
    /// Panics if there is no such sample.
    pub(crate) fn add_exemplars(&mut self, index: usize, exemplars: Vec<Exemplar>) {
        self.make_whole();
        let sample = &mut self.samples[index];
        match (sample.extras as usize).checked_sub(1) {
            Some(extras) => self.extras[extras].exemplars.extend(exemplars),
            None => {
                self.extras.push(Extras {
                    histogram: None,
                    exemplars,
                });
                sample.extras =
                    u32::try_from(self.extras.len()).expect("no more extras than samples");
            }
        }
    }

    /// Adds the metadata of a family.
    pub fn add_metadata(&mut self, metadata: Metadata) {
        self.make_whole();
        Arc::make_mut(self.metadata.get_or_insert_default()).push(metadata);
    }

    /// Replaces the metadata of all families.
    pub fn set_metadata(&mut self, metadata: Vec<Metadata>) {
        self.make_whole();
        self.metadata = Some(Arc::new(metadata));
    }

    /// Returns the metadata of the samples' families, as far as it is known.
    pub fn metadata(&self) -> &[Metadata] {
        self.metadata
            .as_deref()
            .or_else(|| self.whole().metadata.as_deref())
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the metadata that is known without reading labels. The next batch of a source mostly has the same pointer.
    pub fn shared_metadata(&self) -> Option<&Arc<Vec<Metadata>>> {
        self.metadata.as_ref()
    }

    /// Adds exemplars for a sample of an earlier batch. Prometheus sends exemplars after their samples.
    pub fn add_late_exemplars(&mut self, series: Labels, exemplars: Vec<Exemplar>) {
        self.make_whole();
        self.late_exemplars.push((series, exemplars));
    }

    /// Returns the exemplars for samples of earlier batches, with their series.
    pub fn late_exemplars(&self) -> &[(Labels, Vec<Exemplar>)] {
        &self.late_exemplars
    }

    /// Returns the samples, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Sample<'_>> + Clone {
        let (whole, mut start) = (self.whole(), 0);
        whole.samples.iter().map(move |sample| {
            let end = sample.labels_end as usize;
            let labels = LabelsRef::from_packed(&whole.packed[start..end]);
            start = end;
            let extras = (sample.extras as usize)
                .checked_sub(1)
                .map(|index| &whole.extras[index]);
            Sample {
                labels,
                timestamp_ms: sample.timestamp_ms,
                value: sample.value,
                extras,
            }
        })
    }

    /// Returns false if no sample is later than this time. This reads no labels.
    pub fn may_have_sample_after(&self, time_ms: i64) -> bool {
        let SeriesState::Groups(groups, _) = &self.series else {
            return self
                .samples
                .iter()
                .any(|sample| sample.timestamp_ms > time_ms);
        };
        let mut points = groups.iter().flat_map(|group| &group.points);
        points.any(|(sample_ms, _)| *sample_ms > time_ms)
    }

    /// Returns the exemplars and native histograms of all samples. This reads no labels.
    pub fn extras(&self) -> impl Iterator<Item = &Extras> {
        let groups = match &self.series {
            SeriesState::Groups(groups, _) => groups.as_slice(),
            _ => &[],
        };
        let of_groups = groups.iter().flat_map(|group| &group.extras);
        self.extras
            .iter()
            .chain(of_groups.map(|(_, extras)| extras))
    }

    /// Returns the number of samples.
    pub fn len(&self) -> usize {
        match &self.series {
            SeriesState::Groups(groups, _) => groups.iter().map(KnownSamples::len).sum(),
            _ => self.samples.len(),
        }
    }

    /// Returns true if there are neither samples nor late exemplars.
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && self.late_exemplars.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_never_given_to_another_number_of_series() {
        let read: ReadSeries = Arc::new(|| {
            let mut batch = SampleBatch::new(1);
            ["a", "b"]
                .into_iter()
                .for_each(|name| batch.push([("__name__", name)], 0, 0.0));
            batch
        });
        let samples =
            |points| SampleBatch::again(1, SeriesId::new(), vec![(5, 1.0); points], read.clone());
        assert_eq!(
            [1, 2, 3].map(|points| samples(points).iter().len()),
            [0, 2, 0]
        );
    }

    #[test]
    fn a_copy_has_the_lane_and_source_of_the_batch_and_not_those_of_its_series() {
        let mut batch = SampleBatch::again(
            1,
            SeriesId::new(),
            Vec::new(),
            Arc::new(|| SampleBatch::new(2)),
        );
        batch.set_source(3);
        let copy = SampleBatch::with_room_of(&batch);
        assert_eq!((copy.lane(), copy.source()), (1, 3));
    }

    #[test]
    fn samples_come_back_as_they_were_pushed() {
        let mut batch = SampleBatch::new(7);
        batch.push([("__name__", "up"), ("job", "a")], 10, 1.0);
        batch.push([("__name__", "x")], 11, f64::NAN);
        let seen: Vec<_> = batch
            .iter()
            .map(|s| (s.labels.to_string(), s.timestamp_ms, s.value.to_bits()))
            .collect();
        assert_eq!(
            seen[0],
            (r#"{__name__="up", job="a"}"#.to_owned(), 10, 1f64.to_bits())
        );
        assert_eq!(
            seen[1],
            (r#"{__name__="x"}"#.to_owned(), 11, f64::NAN.to_bits())
        );
    }

    #[test]
    fn a_batch_with_known_series_reads_them_only_if_they_are_needed() {
        let first = || {
            let mut batch = SampleBatch::new(7);
            batch.push([("__name__", "a")], 10, 1.0);
            batch.push([("__name__", "b")], 10, 2.0);
            batch
        };
        let text = |batch: &SampleBatch| {
            let all = batch.iter().map(|sample| {
                format!("{} {} {}", sample.labels, sample.timestamp_ms, sample.value)
            });
            all.collect::<Vec<_>>().join("; ")
        };
        let series = SeriesId::new();
        let mut again = SampleBatch::again(7, series, vec![(20, 3.0), (21, 4.0)], Arc::new(first));
        assert_eq!(
            (
                again.len(),
                again.lane(),
                again.series_id(),
                again.was_read()
            ),
            (2, 7, Some(series), false)
        );
        assert_eq!(text(&again), r#"{__name__="a"} 20 3; {__name__="b"} 21 4"#);
        assert_eq!(
            (again.was_read(), again.points()),
            (true, Some(&[(20, 3.0), (21, 4.0)][..]))
        );
        again.push([("__name__", "c")], 22, 5.0);
        assert_eq!(
            text(&again),
            r#"{__name__="a"} 20 3; {__name__="b"} 21 4; {__name__="c"} 22 5"#
        );
        assert_eq!(
            (again.len(), again.lane(), again.series_id(), again.points()),
            (3, 7, None, None)
        );
        let mut known = first();
        known.set_series_id(series);
        assert_eq!((known.series_id(), known.was_read()), (Some(series), true));
        known.push_value(1, 1.0);
        assert_eq!((known.series_id(), known.len()), (None, 3));
    }

    #[test]
    fn extras_stay_with_their_sample_and_cost_others_nothing() {
        assert_eq!(size_of::<Packed>(), 24);
        let exemplar = Exemplar {
            labels: Labels::new([("id", "7")]),
            value: 0.5,
            timestamp_ms: None,
        };
        let extras = Extras {
            exemplars: vec![exemplar],
            histogram: None,
        };
        let mut batch = SampleBatch::new(7);
        batch.push([("__name__", "a")], 10, 1.0);
        batch.push([("__name__", "b")], 10, 2.0);
        batch.add_extras(extras.clone());
        batch.push([("__name__", "c")], 10, 3.0);
        let mut renamed = SampleBatch::with_room_of(&batch);
        for sample in batch.iter().skip(1) {
            renamed.push_as(Labels::new([("__name__", "x")]).as_ref(), &sample);
        }
        let of = |batch: &SampleBatch| {
            batch
                .iter()
                .map(|sample| sample.extras.cloned())
                .collect::<Vec<_>>()
        };
        assert_eq!(of(&batch), [None, Some(extras.clone()), None]);
        assert_eq!(of(&renamed), [Some(extras), None]);
    }
}
