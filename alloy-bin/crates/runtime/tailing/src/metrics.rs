//! The metrics of tailing, and their export.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use alloy_component::files::path_to_text;
use alloy_formats::telemetry::{Collect, Page, metrics};

metrics! {
    /// The counters of one component. They have the names of Grafana Alloy where Alloy has the same
    /// metric.
    #[derive(Debug, Default)]
    pub struct Metrics {
        /// Number of files that are followed.
        pub files_active: AtomicU64 = gauge("loki_source_file_files_active_total"),
        /// Looks, opens and reads that failed.
        pub read_errors: AtomicU64 = counter("loki_source_file_read_errors_total"),
        /// Files read to their end after a rotation.
        pub rotations: AtomicU64 = counter("loki_source_file_rotations_total"),
        /// Files that were truncated.
        pub truncations: AtomicU64 = counter("loki_source_file_truncations_total"),
        /// Pieces cut off lines that are too long.
        pub cut_lines: AtomicU64 = counter("loki_source_file_cut_lines_total"),
        /// Refusals of receivers without room.
        pub refused: AtomicU64 = counter("loki_source_file_refused_batches_total"),
        /// Number of files that are not read on until the receivers have room.
        pub files_waiting: AtomicU64 = gauge("loki_source_file_files_waiting"),
        /// Positions that could not be saved or read.
        pub bookmark_errors: AtomicU64 = counter("loki_source_file_bookmark_errors_total"),
        /// By path, with the number of tails.
        files: Mutex<Files>,
    }
    and Self::collect_files
}

type Files = BTreeMap<Arc<Path>, (usize, Arc<FileMetrics>)>;

metrics! {
    /// The counters of one path, with the label `path`.
    #[derive(Debug, Default)]
    pub struct FileMetrics {
        /// Bytes that the agent has read of the file.
        pub read_bytes: AtomicU64 = counter("loki_source_file_read_bytes_total"),
        /// Lines that the agent has read of the file.
        pub read_lines: AtomicU64 = counter("loki_source_file_read_lines_total"),
        /// The size of the file.
        pub file_bytes: AtomicU64 = gauge("loki_source_file_file_bytes_total"),
    }
}

impl Metrics {
    /// Does the same as [`Metrics::files`] without a copy of each path.
    pub(crate) fn files(&self) -> Vec<(Arc<Path>, Arc<FileMetrics>)> {
        self.lock()
            .iter()
            .map(|(path, (_, file))| (Arc::clone(path), Arc::clone(file)))
            .collect()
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

impl Metrics {
    fn collect_files(&self, page: &mut Page) {
        for (path, file) in self.files() {
            page.labelled(&[("path", &path_to_text(&path))], |page| file.collect(page));
        }
    }
}
