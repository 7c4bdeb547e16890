//! Saving the bookmarks of a component, and its health.

use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::{Base, Driver};
use crate::predecessors::mark_replaced;
use alloy_component::long_work;
use alloy_system::storage_watch::checked_in;
use alloy_system::{finished, join, now_s};

/// The maximum time for which the last save waits until the receivers have made all lines durable.
/// If it is not enough, some lines are sent again.
const LAST_SAVE_MAX: Duration = Duration::from_secs(10);

impl Driver {
    /// Saves the changed positions once they are durable. There is only one save at a time: a slow
    /// disk makes saves less frequent.
    pub(super) fn start_save(&mut self) {
        if self.save.is_some() {
            return;
        }
        if let Some(snapshot) = self
            .bookmarks
            .poll_changes(self.followed.keys().copied(), now_s())
        {
            self.saving.append(&mut self.left);
            let (fanout, folder) = (self.fanout.clone(), self.base.storage.clone());
            let replaced = std::mem::take(&mut self.replaced);
            let components = self.base.component.all().clone();
            self.save = Some(alloy_system::spawn(async move {
                // IMPORTANT: after a power loss, the saved positions must not be ahead of the
                // receivers' logs.
                fanout.durable().await;
                let save = move || {
                    checked_in(&folder, "positions", 2, || snapshot.save(&folder))?;
                    replaced
                        .iter()
                        .for_each(|folder| mark_replaced(&components, folder));
                    Ok(snapshot.obsolete(now_s()))
                };
                finished(alloy_system::spawn_blocking(save).await)
            }));
        }
    }

    /// Handles the result of a save: the keys whose positions are no longer needed.
    pub(super) fn handle_saved(&mut self, result: io::Result<Vec<u64>>) {
        self.save = None;
        match result {
            Ok(obsolete) => {
                self.bookmarks.forget_obsolete(&obsolete, now_s());
                self.save_error = None;
                let (followed, left) = (&self.followed, &self.left);
                let is_saved = |key: &u64| !followed.contains_key(key) && !left.contains(key);
                let saved = std::mem::take(&mut self.saving).into_iter();
                let saved: Vec<u64> = saved.filter(is_saved).collect();
                if let Some(journal) = self.journal.as_ref().filter(|_| !saved.is_empty()) {
                    // A write that hangs holds the journal's lock.
                    long_work(|| journal.release(saved));
                }
            }
            Err(error) => {
                self.bookmarks.handle_failed_save();
                // The error is logged only once; the health of the component continues to show it.
                if self.base.metrics.bookmark_errors.fetch_add(1, Relaxed) == 0 {
                    tracing::error!(component_id = %self.base.id, %error, "cannot save positions, trying again");
                }
                self.save_error = Some(error.to_string());
            }
        }
        self.tell_health();
    }

    pub(super) fn tell_health(&self) {
        let Base {
            health, metrics, ..
        } = &self.base;
        let waiting = metrics.files_waiting.load(Relaxed);
        match &self.save_error {
            Some(error) => health.unhealthy(format!("cannot save positions: {error}")),
            None if waiting > 0 => {
                health.unhealthy(format!(
                    "the reading of {waiting} files pauses, because the receivers have no room"
                ));
            }
            None => health.ok(),
        }
    }

    /// Saves the positions for the last time.
    pub(super) async fn save_last(&mut self) {
        let last_save = async {
            if self.save.is_some() {
                let result = join(&mut self.save).await;
                self.handle_saved(result);
            }
            self.bookmarks.consolidate();
            self.start_save();
            if self.save.is_some() {
                let result = join(&mut self.save).await;
                self.handle_saved(result);
            }
        };
        if tokio::time::timeout(LAST_SAVE_MAX, last_save)
            .await
            .is_err()
        {
            // The save would wait for the receivers forever, and could overwrite the positions of
            // the component's next instance.
            if let Some(save) = self.save.take() {
                save.abort();
            }
            tracing::warn!(component_id = %self.base.id, "positions are not saved, some lines may be sent again");
        }
    }
}
