//! Reads the records of a log.

use alloy_wal::{Item, Position, Read, Wal};

use super::{Custody, FAILED_WAIT};

impl Custody {
    /// Reads the records from `position` on. Records that are no longer in memory are read by a
    /// thread that may wait for the disk.
    pub(in super::super) async fn read(&self, position: Position) -> Vec<Item> {
        self.read_up_to(position, Read::default()).await
    }

    pub(super) async fn read_up_to(&self, position: Position, limit: Read) -> Vec<Item> {
        let result = match self.wal.read_recent(position, limit).transpose() {
            Some(result) => result,
            None => {
                let wal = self.wal.clone();
                let read = tokio::task::spawn_blocking(move || wal.read(position, limit));
                read.await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
            }
        };
        match result {
            Ok(items) => items,
            Err(error) => {
                tracing::error!(endpoint = self.keeper.endpoint(), %error, position, "cannot read the log; trying again");
                tokio::time::sleep(FAILED_WAIT).await;
                Vec::new()
            }
        }
    }

    /// Reads the records from `position` on, and may wait for the disk.
    pub(in super::super) fn read_now(&self, position: Position) -> alloy_wal::Result<Vec<Item>> {
        self.wal.read(position, Read::default())
    }
}
