//! The functions of a pool whose files the members of a cluster share.

use std::io;
use std::sync::Arc;

use super::{Pool, Shared, Source};
use crate::disk;
use alloy_formats::telemetry::Labels;
use alloy_ownership::Keeper;

impl Pool {
    /// Makes the readers ask the keeper before they read a batch and before they offer it.
    pub(crate) fn set_keeper(&mut self, keeper: Keeper) {
        self.shared = Arc::new(Shared { keeper: Some(keeper), ..Shared::clone(&self.shared) });
    }

    /// Sets the labels of the batches that a file repeats, each with the time of the last batch that has them.
    pub(crate) fn set_earlier_labels(&mut self, key: u64, labels: Vec<(i64, Labels)>) {
        if !labels.is_empty() {
            self.earlier_labels.insert(key, labels.into());
        }
    }

    /// Returns the files whose last read has failed.
    pub(crate) fn unreadable(&self) -> impl Iterator<Item = u64> {
        self.files.iter().filter(|(_, file)| file.error.is_some()).map(|(key, _)| *key)
    }
}

impl Source {
    /// Tests whether the file can be read here. Blocks.
    pub(crate) fn try_read(&self) -> io::Result<()> {
        let (file, _) = disk::open(&self.path)?;
        disk::read_range(&file, 0..1).map(drop)
    }
}
