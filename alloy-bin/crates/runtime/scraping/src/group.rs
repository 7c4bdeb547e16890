//! A group of series that first stood on the same page of a target. It has a hash of each line, which recognizes the
//! series on later pages, and their text in compressed form: 12 to 20 bytes for each series. Targets that run the same
//! program have the same lines, and share them.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use super::page::{Line, Reading};
use alloy_formats::SharedValues;
use alloy_formats::telemetry::{ReadSeries, SeriesId};

/// Series of one target. Their places are those of the page's series, followed by those that the agent writes itself.
pub(super) struct Group {
    pub(super) id: SeriesId,
    pub(super) lines: Arc<Lines>,
    /// The number of series that the agent writes itself, such as `up`.
    pub(super) own: usize,
    /// The places of the series that have ended. A series that comes back joins a new group.
    pub(super) ended: Vec<u32>,
    /// True if the lines are no longer recognized, so that the series join a new group with the next page.
    pub(super) is_retired: bool,
    pub(super) read: ReadSeries,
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
        let (text, labels_of) = (lines.clone(), reading.labels_of(own));
        Group {
            id: SeriesId::new(),
            lines,
            own: own.len(),
            ended: Vec::new(),
            is_retired: false,
            read: Arc::new(move || labels_of(&text.text())),
            fingerprints: OnceLock::new(),
        }
    }

    /// Returns the number of places.
    pub(super) fn len(&self) -> usize {
        self.lines.series + self.own
    }

    /// Returns true if the agent's own series are in this group, and go on.
    pub(super) fn has_own(&self) -> bool {
        self.own > 0 && !self.ended.contains(&(self.lines.series as u32))
    }

    /// Returns the fingerprint of each series.
    pub(super) fn fingerprints(&self) -> &[u64] {
        self.fingerprints
            .get_or_init(|| (self.read)().iter().map(|sample| sample.labels.fingerprint()).collect())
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
        zstd::bulk::decompress(&self.text, self.text_bytes).expect("this process has compressed the text")
    }
}

/// Returns the lines of all targets of the agent.
fn all_lines() -> MutexGuard<'static, SharedValues<Lines>> {
    static ALL: LazyLock<Mutex<SharedValues<Lines>>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}
