//! A group of series that first stood on the same page of a target. It has a hash of each line, which recognizes the
//! series on later pages, and their text in compressed form: 12 to 20 bytes for each series. Targets that run the same
//! program have the same lines, and share them.

use std::io::{BufRead, BufReader, Read};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use super::page::{LabelsOf, Line, Reading};
use alloy_formats::SharedValues;
use alloy_formats::telemetry::{ReadSeries, SampleBatch, SeriesId};

/// The part of a group's text that is in memory at once while its labels are read. Tests have short pages.
const PART_BYTES: u64 = if cfg!(test) { 100 } else { 128 << 10 };
const OWN_TEXT: &str = "this process has compressed the text";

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
    /// One zstd frame with a page in Prometheus text that has one line for each series.
    text: Box<[u8]>,
    text_bytes: usize,
}

impl Group {
    /// Creates a group. `own` are the names of the agent's own series in it.
    pub(super) fn new(lines: Arc<Lines>, own: &'static [&'static str], reading: Reading<'_>) -> Self {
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

    /// Returns the function that makes the labels of all places.
    pub(super) fn read(&self) -> ReadSeries {
        let (lines, labels_of, own) = (self.lines.clone(), self.labels_of.clone(), self.own);
        Arc::new(move || {
            let mut all = labels_of(b"", &[]);
            let add = |all: &mut SampleBatch, text: &[u8], own: &[&str]| {
                labels_of(text, own).iter().for_each(|series| all.push_as(series.labels, &series));
            };
            lines.for_each_part(|text| {
                let is_first = all.is_empty();
                add(&mut all, text, &[]);
                if is_first && text.len() < lines.text_bytes {
                    // A batch that grows step by step would be in memory twice. The other lines may be longer or shorter.
                    all.reserve_times((lines.text_bytes / text.len()).min(lines.series / all.len().max(1)));
                }
            });
            add(&mut all, b"", own);
            all
        })
    }

    /// Returns the fingerprint of each series.
    pub(super) fn fingerprints(&self) -> &[u64] {
        self.fingerprints.get_or_init(|| {
            let mut all = Vec::with_capacity(self.len());
            let mut add = |text: &[u8], own: &[&str]| {
                all.extend((self.labels_of)(text, own).iter().map(|sample| sample.labels.fingerprint()));
            };
            self.lines.for_each_part(|text| add(text, &[]));
            add(b"", self.own);
            all.into()
        })
    }

    /// Appends a line for each series of the page that goes on.
    pub(super) fn write_lines(&self, page: &mut Vec<u8>) {
        let mut has_ended = vec![false; self.len()];
        self.ended.iter().for_each(|place| has_ended[*place as usize] = true);
        let text = self.lines.text();
        let lines = text.split_inclusive(|byte| *byte == b'\n').zip(has_ended);
        lines.filter(|(_, has_ended)| !has_ended).for_each(|(line, _)| page.extend_from_slice(line));
    }
}

impl Lines {
    /// Returns these lines, or the equal ones of another target. `text` follows from the first `series` of them.
    pub(super) fn shared(all: Vec<Line>, series: usize, text: &[u8]) -> Arc<Self> {
        /// Higher levels take longer and gain little.
        const LEVEL: i32 = 3;
        let known = all_lines().get(&(&all, series));
        if let Some(known) = known.filter(|known| *known.all == all && known.series == series) {
            return known;
        }
        let packed =
            zstd::bulk::compress(text, LEVEL).expect("the level is valid, and any text can be compressed");
        // The vector has room for a text that cannot be compressed.
        let lines = Arc::new(Lines {
            all: all.into(),
            series,
            text: packed.as_slice().into(),
            text_bytes: text.len(),
        });
        all_lines().insert(&(&lines.all, series), &lines);
        lines
    }

    fn text(&self) -> Vec<u8> {
        zstd::bulk::decompress(&self.text, self.text_bytes).expect(OWN_TEXT)
    }

    /// Decompresses the text in parts of whole lines.
    fn for_each_part(&self, mut visit: impl FnMut(&[u8])) {
        let mut text = BufReader::new(zstd::Decoder::with_buffer(&*self.text).expect(OWN_TEXT));
        let mut part = Vec::new();
        while text.by_ref().take(PART_BYTES).read_to_end(&mut part).expect(OWN_TEXT) > 0 {
            if !part.ends_with(b"\n") {
                text.read_until(b'\n', &mut part).expect(OWN_TEXT);
            }
            visit(&part);
            part.clear();
        }
    }
}

/// Returns the lines of all targets of the agent.
fn all_lines() -> MutexGuard<'static, SharedValues<Lines>> {
    static ALL: LazyLock<Mutex<SharedValues<Lines>>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}
