//! Recognizes a series by its text on a page, and writes the text from which its labels are read again.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use twox_hash::XxHash3_64;

use alloy_formats::Series;

/// The key of all hashes. Without it, nobody can choose series with equal hashes.
static SECRET: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let random = RandomState::new();
    (0..24u64)
        .flat_map(|at| random.hash_one(at).to_le_bytes())
        .collect()
});

/// Returns a hash that differs from process to process.
#[inline]
pub(super) fn hash(bytes: &[u8]) -> u64 {
    XxHash3_64::oneshot_with_secret(&SECRET, bytes).expect("192 bytes are enough")
}

/// A hash of the text of a series, and two flags. A new series is taken for one of a million others
/// with a chance of 2 in 10^13.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Line(u64);

impl Line {
    /// The flags are in the middle, because hash tables use the lowest and the highest bits.
    const GETS_MARKER: u64 = 1 << 40;
    const IS_REPEATED: u64 = 1 << 41;
    const FLAGS: u64 = Line::GETS_MARKER | Line::IS_REPEATED;

    /// `context` stands for everything else that decides which labels the text has.
    pub(super) fn new(text: &[u8], context: u64) -> Self {
        Line((hash(text) ^ context) & !Line::FLAGS)
    }

    /// Returns the hash without the flags.
    pub(super) fn id(self) -> u64 {
        self.0 & !Line::FLAGS
    }

    /// Returns true if the series gets a staleness marker when it ends. As in Prometheus, series with their own timestamps
    /// get none, unless this is configured.
    pub(crate) fn gets_marker(self) -> bool {
        self.0 & Line::GETS_MARKER != 0
    }

    pub(super) fn with_marker(self, gets_marker: bool) -> Self {
        Line(self.0 | if gets_marker { Line::GETS_MARKER } else { 0 })
    }

    /// Returns true if another line of the page has the same series. Such lines are read each time, because their order decides
    /// which of them counts.
    pub(super) fn is_repeated(self) -> bool {
        self.0 & Line::IS_REPEATED != 0
    }

    pub(super) fn repeated(self) -> Self {
        Line(self.0 | Line::IS_REPEATED)
    }
}

/// Appends the series as a line of Prometheus text. A series that gets no staleness marker has a timestamp.
pub(super) fn write_line(out: &mut Vec<u8>, series: &Series<'_, '_>, gets_marker: bool) {
    if !series.has_quoted_names || is_legacy_metric(series.name) {
        out.extend_from_slice(series.name.as_bytes());
        out.push(b'{');
    } else {
        out.push(b'{');
        write_quoted(out, series.name);
        out.push(b',');
    }
    for (name, value) in series.labels {
        if !series.has_quoted_names || is_legacy_label(name) {
            out.extend_from_slice(name.as_bytes());
        } else {
            write_quoted(out, name);
        }
        out.push(b'=');
        write_quoted(out, value);
        out.push(b',');
    }
    out.extend_from_slice(if gets_marker { b"} 0\n" } else { b"} 0 0\n" });
}

fn write_quoted(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    let mut rest = text.as_bytes();
    while let Some(at) = memchr::memchr3(b'"', b'\\', b'\n', rest) {
        out.extend_from_slice(&rest[..at]);
        out.extend_from_slice(&[b'\\', if rest[at] == b'\n' { b'n' } else { rest[at] }]);
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

/// True if all names are classic ones. Names without quotes always are, because of their syntax.
pub(super) fn has_legacy_names(series: &Series<'_, '_>) -> bool {
    is_legacy_metric(series.name) && series.labels.iter().all(|(name, _)| is_legacy_label(name))
}

fn is_legacy_metric(name: &str) -> bool {
    starts_well(name) && name.bytes().all(|byte| is_word(byte) || byte == b':')
}

fn is_legacy_label(name: &str) -> bool {
    starts_well(name) && name.bytes().all(is_word)
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn starts_well(name: &str) -> bool {
    name.bytes()
        .next()
        .is_some_and(|first| !first.is_ascii_digit())
}
