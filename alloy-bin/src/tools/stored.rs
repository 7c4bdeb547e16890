//! Finds the WALs in a folder of the agent, and decodes the samples and lines in their records.

use std::path::{Path, PathBuf};

use alloy_formats::telemetry::{Labels, LogStream, SampleBatch};
use alloy_formats::{RemoteWriteVersion, decompress, read_loki_push, read_remote_write};
use alloy_wal::{CursorsState, Inspection};

/// The most memory for the samples of one record. A record has at most a few thousand.
const RECORD_BYTES_MAX: usize = 256 << 20;
/// The most streams, labels and lines of one record, which has a few MiB at most.
const RECORD_ELEMENTS_MAX: usize = 4 << 20;
/// The maximum depth of the search. Modules can contain modules, and WALs contain those adopted from other members.
const DEPTH_MAX: usize = 12;

/// Returns the folder itself if it is a WAL, and otherwise all WALs below it. Symbolic links are not followed.
pub(crate) fn find_wals(folder: &Path) -> Vec<PathBuf> {
    if is_wal(folder) {
        return vec![folder.to_owned()];
    }
    let mut wals = Vec::new();
    search(folder, DEPTH_MAX, &mut wals);
    wals.sort();
    wals
}

/// Returns the samples of a record of `prometheus.remote_write`, or `None` if the body is something else.
pub(crate) fn samples_of(body: &[u8]) -> Option<Vec<SampleBatch>> {
    let plain = decompress(body)?;
    let read = |version| read_remote_write(&plain, version, false, &[0], RECORD_BYTES_MAX).ok();
    // The two versions have no field in common, so a body has samples in only one of them.
    let first = read(RemoteWriteVersion::First)?;
    if first.batches.is_empty() {
        return Some(read(RemoteWriteVersion::Second)?.batches);
    }
    Some(first.batches)
}

/// Returns the lines of a record of `loki.write`, or `None` if the body is something else.
pub(crate) fn streams_of(body: &[u8]) -> Option<Vec<LogStream>> {
    let pushed = read_loki_push(&decompress(body)?.into(), RECORD_ELEMENTS_MAX).ok()?;
    let mut streams = Vec::new();
    for stream in pushed {
        streams.push(LogStream {
            labels: Labels::new(stream.labels.ok()?),
            entries: stream.entries,
        });
    }
    (!streams.is_empty()).then_some(streams)
}

fn is_wal(folder: &Path) -> bool {
    Inspection::open(folder)
        .is_ok_and(|log| !log.segments.is_empty() || log.cursors != CursorsState::Missing)
}

fn search(folder: &Path, depth: usize, wals: &mut Vec<PathBuf>) {
    let Some(depth) = depth.checked_sub(1) else {
        return;
    };
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            let path = entry.path();
            search(&path, depth, wals);
            if is_wal(&path) {
                wals.push(path);
            }
        }
    }
}
