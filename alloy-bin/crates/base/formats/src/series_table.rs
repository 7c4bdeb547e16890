//! The series of a group, with each label once. They can be read in any order, and a series of cAdvisor takes a seventh of the
//! memory that it has in a batch.

use std::sync::Arc;

use crate::remote_write_2::Symbols;
use crate::telemetry::{KnownSamples, LabelsRef, Metadata, SampleBatch};

/// The labels of all places of a group.
pub struct SeriesTable {
    /// The packed pairs.
    labels: Symbols,
    /// The numbers of the labels, series by series.
    numbers: Vec<u32>,
    /// The index in `numbers` at which each series begins, and the end of the last one.
    starts: Vec<u32>,
    metadata: Option<Arc<Vec<Metadata>>>,
}

impl SeriesTable {
    /// Reads the labels of the group. `None`: their number is not that of its places.
    pub fn of(group: &KnownSamples) -> Option<Self> {
        let (numbers, starts) = (Vec::new(), vec![0]);
        let mut table = SeriesTable {
            labels: Symbols::new(),
            numbers,
            starts,
            metadata: None,
        };
        let is_complete = group.for_each_part(&mut |part| {
            table.metadata = part.shared_metadata().cloned();
            part.iter().for_each(|series| table.push(series.labels));
        });
        is_complete.then_some(table)
    }

    /// Returns the packed pairs of the series at this place.
    pub fn pairs(&self, place: u32) -> impl Iterator<Item = &[u8]> {
        let numbers =
            self.starts[place as usize] as usize..self.starts[place as usize + 1] as usize;
        self.numbers[numbers]
            .iter()
            .map(|number| self.labels.text(*number))
    }

    /// Replaces the samples of the batch with one for each of these places. Their times and values are 0.
    pub fn fill(&self, batch: &mut SampleBatch, places: &[u32]) {
        batch.clear();
        for place in places {
            self.pairs(*place)
                .for_each(|pair| batch.push_labels(LabelsRef::from_packed(pair)));
            batch.push_value(0, 0.0);
        }
    }

    /// Returns the metadata that came with the labels.
    pub fn metadata(&self) -> &[Metadata] {
        self.metadata.as_deref().map_or(&[], Vec::as_slice)
    }

    fn push(&mut self, labels: LabelsRef<'_>) {
        let mut before =
            self.starts[self.starts.len().saturating_sub(2)] as usize..self.numbers.len();
        for (_, pair) in labels.packed_pairs() {
            // The series before has most labels at the same index.
            let same = before
                .next()
                .map(|index| self.numbers[index])
                .filter(|number| self.labels.text(*number) == pair);
            let number = same.unwrap_or_else(|| self.labels.reference(pair));
            self.numbers.push(number);
        }
        self.starts.push(self.numbers.len() as u32);
    }
}
