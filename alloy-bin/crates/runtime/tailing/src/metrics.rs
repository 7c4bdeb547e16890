//! The metrics of tailing, and their export.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use alloy_component::files::path_to_text;
use alloy_formats::telemetry::{Collect, Page};

/// The counters of one component. They have the names of Grafana Alloy where Alloy has the same
/// metric.
#[derive(Debug, Default)]
pub struct Metrics {
    /// `loki_source_file_files_active_total` (gauge): the files that are followed here.
    pub files_active: AtomicU64,
    /// `loki_source_file_read_errors_total`: the attempts to look at, open or read a file that
    /// failed.
    pub read_errors: AtomicU64,
    /// `loki_source_file_rotations_total`: the files that were read to their end after another file
    /// took their path.
    pub rotations: AtomicU64,
    /// `loki_source_file_truncations_total`: the files that became shorter or were written from the
    /// beginning again under the same identity.
    pub truncations: AtomicU64,
    /// `loki_source_file_cut_lines_total`: the pieces that were cut off lines longer than the
    /// limit.
    pub cut_lines: AtomicU64,
    /// `loki_source_file_refused_batches_total`: the answers of receivers that had no room; the
    /// batch was offered again.
    pub refused: AtomicU64,
    /// `loki_source_file_files_waiting` (gauge): the files that are not read until their receivers
    /// have room.
    pub files_waiting: AtomicU64,
    /// `loki_source_file_bookmark_errors_total`: the positions that could not be saved or read.
    pub bookmark_errors: AtomicU64,
    /// By path, with the number of tails.
    files: Mutex<Files>,
}

type Files = BTreeMap<Arc<Path>, (usize, Arc<FileMetrics>)>;

/// The counters of one path, with the label `path`.
#[derive(Debug, Default)]
pub struct FileMetrics {
    /// `loki_source_file_read_bytes_total`: the bytes that the receivers have accepted.
    pub read_bytes: AtomicU64,
    /// `loki_source_file_read_lines_total`: the lines that the receivers have accepted.
    pub read_lines: AtomicU64,
    /// `loki_source_file_file_bytes_total` (gauge): the size of the file.
    pub file_bytes: AtomicU64,
}

impl Metrics {
    /// Returns the paths that are followed with their counters, for exporting.
    pub fn files(&self) -> Vec<(String, Arc<FileMetrics>)> {
        let text = |(path, file): (Arc<Path>, _)| (path_to_text(&path).into_owned(), file);
        self.shared_files().into_iter().map(text).collect()
    }

    /// Does the same as [`Metrics::files`] without a copy of each path.
    fn shared_files(&self) -> Vec<(Arc<Path>, Arc<FileMetrics>)> {
        self.lock().iter().map(|(path, (_, file))| (Arc::clone(path), Arc::clone(file))).collect()
    }

    /// Returns the counters of a path. All tails of the path share them.
    pub(super) fn open(&self, path: &Arc<Path>) -> Arc<FileMetrics> {
        let mut files = self.lock();
        let (users, file) = files.entry(Arc::clone(path)).or_default();
        *users += 1;
        self.files_active.fetch_add(1, Relaxed);
        Arc::clone(file)
    }

    /// Removes the path when its last user is gone, so that the number of label values stays
    /// limited to the paths that are followed.
    pub(super) fn close(&self, path: &Path) {
        let mut files = self.lock();
        self.files_active.fetch_sub(1, Relaxed);
        if let Some((users, _)) = files.get_mut(path) {
            *users -= 1;
            if *users == 0 {
                files.remove(path);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Files> {
        // Counters are never left half changed, so a poisoned lock does no harm.
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Collect for Metrics {
    fn collect(&self, page: &mut Page) {
        let active = self.files_active.load(Relaxed) as f64;
        page.gauge("loki_source_file_files_active_total", "Number of files that are followed.", &[], active);
        let waiting = self.files_waiting.load(Relaxed) as f64;
        let help = "Number of files that are not read on until the receivers have room.";
        page.gauge("loki_source_file_files_waiting", help, &[], waiting);
        let counters = [
            ("loki_source_file_read_errors_total", "Looks, opens and reads that failed.", &self.read_errors),
            (
                "loki_source_file_rotations_total",
                "Files read to their end after a rotation.",
                &self.rotations,
            ),
            ("loki_source_file_truncations_total", "Files that were truncated.", &self.truncations),
            ("loki_source_file_cut_lines_total", "Pieces cut off lines that are too long.", &self.cut_lines),
            ("loki_source_file_refused_batches_total", "Refusals of receivers without room.", &self.refused),
            (
                "loki_source_file_bookmark_errors_total",
                "Positions that could not be saved or read.",
                &self.bookmark_errors,
            ),
        ];
        for (name, help, value) in counters {
            page.counter(name, help, &[], value.load(Relaxed));
        }
        for (path, file) in self.shared_files() {
            let path = path_to_text(&path);
            let labels = [("path", &*path)];
            let (bytes, lines) = (file.read_bytes.load(Relaxed), file.read_lines.load(Relaxed));
            page.counter("loki_source_file_read_bytes_total", "Number of bytes read.", &labels, bytes);
            page.counter("loki_source_file_read_lines_total", "Number of lines read.", &labels, lines);
            let size = file.file_bytes.load(Relaxed) as f64;
            page.gauge("loki_source_file_file_bytes_total", "Number of bytes total.", &labels, size);
        }
    }
}
