//! Samples whose series other batches have too. Their labels are only read if somebody asks for them.
//!
//! A source divides its series into groups. A group never gains a series: new series form a new group, and a series that
//! has ended keeps its place. So a consumer can keep what it has made of a group's labels.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::samples::{Extras, Sample, SampleBatch};

/// Identifies a group of series. Samples with the same value have the same series in the same order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SeriesId(u64);

impl SeriesId {
    /// Returns a value that no other group of this process has.
    pub fn new() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        SeriesId(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

impl Default for SeriesId {
    fn default() -> Self {
        SeriesId::new()
    }
}

/// Returns a batch with the series of a [`SeriesId`] and any times and values.
pub type ReadSeries = Arc<dyn Fn() -> SampleBatch + Send + Sync>;

/// Passes the result of a [`ReadSeries`] to a function in several batches, so that it is never in memory as a whole.
pub type ReadParts = Arc<dyn Fn(&mut dyn FnMut(&SampleBatch)) + Send + Sync>;

/// The samples that a batch has of one group of series. A series' *place* is its index in the group.
#[derive(Clone)]
pub struct KnownSamples {
    /// The identity of the group.
    pub series: SeriesId,
    /// The time and value for each place. Those of ended series have no meaning.
    pub points: Vec<(i64, f64)>,
    /// The places of the series that have no sample in this batch, nor in a later one. Each place occurs once.
    pub ended: Vec<u32>,
    /// The exemplars and native histograms, with their places.
    pub extras: Vec<(u32, Extras)>,
    read: ReadSeries,
    pub(super) labels: OnceLock<Arc<SampleBatch>>,
    parts: Option<ReadParts>,
    /// This is set when `parts` is called.
    read_parts: OnceLock<()>,
}

impl KnownSamples {
    /// Creates a sample for each series of the group. `read` is called only if somebody needs the labels.
    pub fn new(series: SeriesId, points: Vec<(i64, f64)>, read: ReadSeries) -> Self {
        let (ended, extras, labels, read_parts) = Default::default();
        KnownSamples {
            series,
            points,
            ended,
            extras,
            read,
            labels,
            parts: None,
            read_parts,
        }
    }

    /// Adds the result of `read`, for a caller that has it anyway.
    pub fn with_labels(self, labels: Arc<SampleBatch>) -> Self {
        KnownSamples {
            labels: labels.into(),
            ..self
        }
    }

    /// Adds a function that reads the series in parts. This is for large groups, because each consumer calls it anew.
    pub fn with_parts(self, parts: ReadParts) -> Self {
        KnownSamples {
            parts: Some(parts),
            ..self
        }
    }

    /// Returns the function that reads the series in parts, if the group has one.
    pub fn parts(&self) -> Option<&ReadParts> {
        self.parts.as_ref()
    }

    /// Returns the function that reads the series.
    pub fn read(&self) -> &ReadSeries {
        &self.read
    }

    /// Returns a batch with the series of all places, and any times and values. `None`: the number of series is not that
    /// of the points, so it is not known which series these belong to.
    pub fn labels(&self) -> Option<&SampleBatch> {
        let labels = self.labels.get_or_init(|| Arc::new((self.read)()));
        (labels.len() == self.points.len()).then_some(labels)
    }

    /// Passes the series of all places to `visit`, in one or several batches. Returns false if their number is not that of the
    /// points.
    pub fn for_each_part(&self, visit: &mut dyn FnMut(&SampleBatch)) -> bool {
        let Some(parts) = self.parts.as_ref().filter(|_| self.labels.get().is_none()) else {
            return self.labels().map(visit).is_some();
        };
        self.read_parts.get_or_init(|| ());
        let mut series = 0;
        parts(&mut |part| {
            series += part.len();
            visit(part);
        });
        series == self.points.len()
    }

    /// Returns true if somebody has needed the labels.
    pub(crate) fn was_read(&self) -> bool {
        self.labels.get().is_some() || self.read_parts.get().is_some()
    }

    /// Returns the number of samples.
    pub fn len(&self) -> usize {
        self.points.len() - self.ended.len()
    }

    /// Returns true if all series have ended.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the state of each place.
    pub fn places(&self) -> Vec<Place<'_>> {
        let mut places = vec![Place::Plain; self.points.len()];
        self.extras
            .iter()
            .for_each(|(place, extras)| places[*place as usize] = Place::With(extras));
        self.ended
            .iter()
            .for_each(|place| places[*place as usize] = Place::Ended);
        places
    }

    /// Returns the samples with their places. This reads the labels.
    pub fn samples(&self) -> impl Iterator<Item = (u32, Sample<'_>)> {
        let series = self.labels().into_iter().flat_map(SampleBatch::iter);
        let places = (0..).zip(series).zip(self.places()).zip(&self.points);
        places.filter_map(|(((place, series), state), &(timestamp_ms, value))| {
            let extras = match state {
                Place::Ended => return None,
                Place::Plain => None,
                Place::With(extras) => Some(extras),
            };
            Some((
                place,
                Sample {
                    labels: series.labels,
                    timestamp_ms,
                    value,
                    extras,
                },
            ))
        })
    }
}

/// The state of a series in [`KnownSamples`].
#[derive(Debug, Clone, Copy)]
pub enum Place<'a> {
    /// The series has no sample.
    Ended,
    /// The sample has only a time and a value.
    Plain,
    /// The sample has exemplars, or is a native histogram.
    With(&'a Extras),
}

impl fmt::Debug for KnownSamples {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("KnownSamples");
        fields
            .field("points", &self.points)
            .field("ended", &self.ended)
            .finish_non_exhaustive()
    }
}

/// A consumer's value for each group of one source.
pub struct ByGroup<V>(Vec<(SeriesId, V, u8)>);

impl<V> Default for ByGroup<V> {
    fn default() -> Self {
        ByGroup(Vec::new())
    }
}

impl<V> ByGroup<V> {
    /// The number of batches without a group after which its value is forgotten. It is more than one, because a source may
    /// reach a consumer on several ways, with other groups on each.
    const ABSENCES_MAX: u8 = 8;

    /// Removes and returns the value of a group.
    pub fn take(&mut self, series: SeriesId) -> Option<V> {
        let index = self.0.iter().position(|(other, ..)| *other == series)?;
        Some(self.0.swap_remove(index).1)
    }

    /// Sets the values of the groups of a batch, which were taken before. Other values may be forgotten.
    pub fn put(&mut self, values: Vec<(SeriesId, V)>) {
        self.0.retain_mut(|(.., absences)| {
            *absences += 1;
            *absences < Self::ABSENCES_MAX
        });
        self.0.reserve_exact(values.len());
        self.0
            .extend(values.into_iter().map(|(series, value)| (series, value, 0)));
    }

    /// Returns all values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().map(|(_, value, _)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_of_a_group_outlasts_a_few_batches_without_it() {
        let (mut values, series) = (ByGroup::default(), SeriesId::new());
        for (absences, expected) in [(7, Some(1)), (8, None)] {
            values.put(vec![(series, 1)]);
            (0..absences).for_each(|_| values.put(Vec::new()));
            assert_eq!(values.take(series), expected);
        }
    }
}
