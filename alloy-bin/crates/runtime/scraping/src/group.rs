//! A group of series that first stood on the same page of a target. It has a hash of each line, which recognizes the
//! series on later pages, and their text in compressed form: 12 to 20 bytes for each series. Targets that run the same
//! program have the same lines, and share them.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use super::group_text::{GroupText, TextWriter};
use super::page::{LabelsOf, Line, Reading};
use alloy_formats::SharedValues;
use alloy_formats::telemetry::{KnownSamples, SampleBatch, SeriesId};
use alloy_system::memory::StateShare;

/// The memory of a line: its hash, its fingerprint, and a usual share of the compressed text.
pub(super) const LINE_BYTES: usize = HASH_BYTES + 8;
const HASH_BYTES: usize = 16;

/// Series of one target. Their places are those of the page's series, followed by those that the agent writes itself.
pub(super) struct Group {
    pub(super) id: SeriesId,
    pub(super) lines: Arc<Lines>,
    /// The names of the series that the agent writes itself, such as `up`.
    own: &'static [&'static str],
    /// The places of the series that have ended. A series that comes back joins a new group.
    pub(super) ended: Vec<u32>,
    /// True if the lines are no longer recognized, so that the series join a new group with the next page.
    pub(super) is_retired: bool,
    labels_of: LabelsOf,
    /// The fingerprint of each series. They are kept only while the target's series change.
    pub(super) fingerprints: OnceLock<Box<[u64]>>,
}

/// The part of a group that does not depend on the target's labels.
pub(super) struct Lines {
    /// The lines of the series, followed by those that relabeling drops.
    pub(super) all: Box<[Line]>,
    /// The number of series.
    pub(super) series: usize,
    pub(super) text: GroupText,
    _memory: StateShare,
}

impl Group {
    /// Creates a group. `own` are the names of the agent's own series in it.
    pub(super) fn new(
        lines: Arc<Lines>,
        own: &'static [&'static str],
        reading: Reading<'_>,
    ) -> Self {
        Group {
            id: SeriesId::new(),
            lines,
            own,
            ended: Vec::new(),
            is_retired: false,
            labels_of: reading.labels_of(),
            fingerprints: OnceLock::new(),
        }
    }

    /// Returns the number of places.
    pub(super) fn len(&self) -> usize {
        self.lines.series + self.own.len()
    }

    /// Returns true if the agent's own series are in this group, and go on.
    pub(super) fn has_own(&self) -> bool {
        !self.own.is_empty() && !self.ended.contains(&(self.lines.series as u32))
    }

    /// Returns samples with these points, whose labels are read from the text if somebody needs them.
    pub(super) fn samples(&self, points: Vec<(i64, f64)>) -> KnownSamples {
        let (lines, labels_of, own) = (self.lines.clone(), self.labels_of.clone(), self.own);
        let read_parts =
            move |visit: &mut dyn FnMut(&SampleBatch)| lines.read(&labels_of, own, visit);
        let parts = self
            .lines
            .text
            .is_long()
            .then(|| Arc::new(read_parts.clone()));
        let read = move || {
            let mut all = SampleBatch::default();
            read_parts(&mut |part| {
                part.iter()
                    .for_each(|series| all.push_as(series.labels, &series))
            });
            all
        };
        let samples = KnownSamples::new(self.id, points, Arc::new(read));
        match parts {
            Some(parts) => samples.with_parts(parts),
            None => samples,
        }
    }

    /// Returns the fingerprint of each series.
    pub(super) fn fingerprints(&self) -> &[u64] {
        self.fingerprints.get_or_init(|| {
            let mut all = Vec::with_capacity(self.len());
            let mut add = |part: &SampleBatch| {
                all.extend(part.iter().map(|sample| sample.labels.fingerprint()))
            };
            self.lines.read(&self.labels_of, self.own, &mut add);
            all.into()
        })
    }

    /// Appends the result of [`Group::write_lines`] as a zstd frame.
    pub(super) fn write_frame(&self, out: &mut Vec<u8>) {
        if self.ended.is_empty() {
            return out.extend_from_slice(self.lines.text.frame());
        }
        let mut text = TextWriter::default();
        text.push(|page| self.write_lines(page));
        out.extend_from_slice(text.finish().frame());
    }

    /// Appends a line for each series of the page that goes on.
    pub(super) fn write_lines(&self, page: &mut Vec<u8>) {
        let mut has_ended = vec![false; self.len()];
        self.ended
            .iter()
            .for_each(|place| has_ended[*place as usize] = true);
        let mut has_ended = has_ended.into_iter();
        self.lines.text.for_each_part(|text| {
            let lines = text
                .split_inclusive(|byte| *byte == b'\n')
                .zip(&mut has_ended);
            lines
                .filter(|(_, has_ended)| !has_ended)
                .for_each(|(line, _)| page.extend_from_slice(line));
        });
    }
}

impl Lines {
    /// Returns these lines, or the equal ones of another target. `text` follows from the first `series` of them.
    pub(super) fn shared(all: Vec<Line>, series: usize, text: TextWriter) -> Arc<Self> {
        if let Some(known) = Lines::known(&all, series) {
            return known;
        }
        let (text, mut memory) = (text.finish(), StateShare::default());
        memory.set(all.len() * HASH_BYTES + text.frame().len());
        let lines = Arc::new(Lines {
            all: all.into(),
            series,
            text,
            _memory: memory,
        });
        all_lines().insert(&(&lines.all, series), &lines);
        lines
    }

    /// Returns the equal lines of any target.
    pub(super) fn known(all: &[Line], series: usize) -> Option<Arc<Self>> {
        let known = all_lines().get(&(all, series))?;
        (*known.all == *all && known.series == series).then_some(known)
    }

    /// Passes the series to `visit` part by part. They end with the agent's own series of the given names.
    fn read(&self, labels_of: &LabelsOf, own: &[&str], visit: &mut dyn FnMut(&SampleBatch)) {
        self.text.for_each_part(|text| visit(&labels_of(text, &[])));
        visit(&labels_of(b"", own));
    }
}

/// Returns the lines of all targets of the agent.
fn all_lines() -> MutexGuard<'static, SharedValues<Lines>> {
    static ALL: LazyLock<Mutex<SharedValues<Lines>>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}
