//! The series that have ended in batches which the receivers refused, as when a WAL is full. They get their staleness
//! markers when the receivers take samples again.

use alloy_formats::ByHash;
use alloy_formats::telemetry::{Labels, STALE_NAN, SampleBatch};
use alloy_system::memory::StateShare;

/// The memory of a series beside its labels.
const SERIES_BYTES: usize = 80;

/// The series of one target that lack their markers.
pub(super) struct OwedMarkers {
    /// The labels, by their fingerprints.
    series: ByHash<Labels>,
    /// Twice the size of the first batch with a refused marker. Series that end much later have hardly been stored.
    series_max: usize,
    memory: StateShare,
}

impl OwedMarkers {
    /// Adds the markers of a batch to `owed`, which stays `None` if there are none.
    pub(super) fn add(owed: &mut Option<Box<Self>>, refused: &SampleBatch) {
        if !may_have_markers(refused) {
            return;
        }
        let owed = owed.get_or_insert_with(|| {
            Box::new(OwedMarkers {
                series: ByHash::default(),
                series_max: 2 * refused.len(),
                memory: StateShare::default(),
            })
        });
        for sample in refused.iter().filter(|sample| is_marker(sample.value)) {
            let (labels, fingerprint) = (sample.labels, sample.labels.fingerprint());
            if owed.series.len() < owed.series_max
                && !owed.series.contains_key(&fingerprint)
                && owed.memory.try_add(SERIES_BYTES + labels.packed().len())
            {
                owed.series.insert(fingerprint, labels.to_owned());
            }
        }
    }

    /// Adds a marker to `markers` for each series of which `newest` has no sample.
    pub(super) fn write(mut self, newest: &SampleBatch, time_ms: i64, markers: &mut SampleBatch) {
        for sample in newest.iter() {
            self.series.remove(&sample.labels.fingerprint());
        }
        for labels in self.series.values() {
            markers.push_labels(labels.as_ref());
            markers.push_value(time_ms, STALE_NAN);
        }
    }
}

/// Looks at the values without reading any labels.
fn may_have_markers(batch: &SampleBatch) -> bool {
    let Some(groups) = batch.groups() else {
        return true;
    };
    let mut points = groups.iter().flat_map(|group| &group.points);
    points.any(|(_, value)| is_marker(*value))
}

fn is_marker(value: f64) -> bool {
    value.to_bits() == STALE_NAN.to_bits()
}
