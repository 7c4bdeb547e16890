//! Collects the series of a page that no group has. Receivers refuse two values of one series for the same time, so only
//! the first sample of a series is kept, and further ones if they have their own timestamps and these differ.

use std::collections::HashSet;
use std::collections::hash_map::Entry;

use super::Reading;
use super::line::{Line, write_line};
use crate::group_text::TextWriter;
use alloy_formats::telemetry::{Extras, LabelsRef, SampleBatch};
use alloy_formats::{ByHash, Series};

/// The series of a page that no group has, and their samples.
#[derive(Default)]
pub(crate) struct NewSeries {
    pub(crate) lines: Vec<Line>,
    pub(crate) fingerprints: Vec<u64>,
    pub(crate) points: Vec<(i64, f64)>,
    pub(crate) extras: Vec<(u32, Extras)>,
    /// A page with one line for each of the series.
    pub(crate) text: TextWriter,
    /// The labels of the series, unless the text is long. Receivers need them at once.
    pub(crate) labels: SampleBatch,
    /// The lines whose series relabeling drops.
    pub(crate) dropped: Vec<Line>,
    /// The series by their fingerprints. This includes the agent's own series, once there is any other.
    pub(crate) seen: ByHash<Seen>,
    /// The fingerprints and times of the samples that have their own timestamps.
    seen_at: HashSet<(u64, i64)>,
}

/// A series of [`NewSeries`].
#[derive(Clone, Copy)]
pub(crate) struct Seen {
    /// The index of its first sample. `None`: the agent writes the series itself.
    pub(crate) first: Option<u32>,
    /// True if one of its samples makes it get a staleness marker when it ends.
    pub(crate) gets_marker: bool,
}

impl NewSeries {
    /// Notes that the agent writes its own series, so a page cannot change them.
    pub(crate) fn reserve_own(&mut self, reading: Reading<'_>) {
        if self.seen.is_empty() {
            let seen = Seen {
                first: None,
                gets_marker: true,
            };
            self.seen.extend(
                reading
                    .fingerprints_of(reading.own)
                    .into_iter()
                    .map(|own| (own, seen)),
            );
        }
    }

    /// Adds a sample without its extras. Returns false if it repeats a series and is left out.
    pub(super) fn push(
        &mut self,
        series: &Series<'_, '_>,
        (line, labels): (Line, LabelsRef<'_>),
        time_ms: i64,
        reading: Reading<'_>,
    ) -> bool {
        self.reserve_own(reading);
        let (gets_marker, fingerprint) = (
            reading.gets_marker(series.timestamp_ms),
            labels.fingerprint(),
        );
        let mut line = line.with_marker(gets_marker);
        let is_new_time = time_ms != reading.time_ms && self.seen_at.insert((fingerprint, time_ms));
        match self.seen.entry(fingerprint) {
            Entry::Vacant(free) => {
                free.insert(Seen {
                    first: Some(self.lines.len() as u32),
                    gets_marker,
                });
            }
            Entry::Occupied(mut seen) => {
                if let Some(first) = seen.get().first {
                    self.lines[first as usize] = self.lines[first as usize].repeated();
                }
                if !is_new_time {
                    return false;
                }
                seen.get_mut().gets_marker |= gets_marker;
                line = line.repeated();
            }
        }
        self.lines.push(line);
        self.fingerprints.push(fingerprint);
        self.points.push((time_ms, series.value));
        self.text.push(|text| write_line(text, series, gets_marker));
        if !self.text.is_long() {
            self.labels.push_labels(labels);
            self.labels.push_value(0, 0.0);
        } else if !self.labels.is_empty() {
            self.labels = SampleBatch::default();
        }
        true
    }

    /// Returns true if a group for these series would have no line.
    pub(crate) fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.dropped.is_empty()
    }
}
