//! A sweep: one look at all files that are due, on a blocking thread.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::time::Instant;

use super::folders::folder_of;
use super::{Leaving, Pool, PoolOptions, WATCHED_POLL};
use crate::Identity;
use crate::disk::{self, Seen};
use crate::watches::{Setter, Watch, Watches};

/// The results of a sweep.
pub(super) struct Swept {
    looks: Vec<Look>,
    replaced_folders: Vec<Arc<Path>>,
}

struct Look {
    key: u64,
    seen: io::Result<Seen>,
    /// The watch that was set on the file before it was checked, and the identity of its folder before that.
    watch: Option<(Watch, Identity)>,
}

impl Pool {
    /// Returns the time at which a file or the folders are due.
    pub(super) fn next_sweep(&self) -> Option<Instant> {
        let of_files = self.due.first().map(|(due, _)| *due);
        let due = of_files.into_iter().chain(self.folders.deadline()).min()?;
        Some(self.sweep_at.max(due))
    }

    /// Makes all files due for the last time, except those that wait for the initial delay.
    pub(crate) fn begin_last_read(&mut self, now: Instant) {
        self.is_last_read = true;
        let is_delayed = !self.shared.options.initial_delay.is_zero();
        let keys = self.files.iter().filter_map(|(key, file)| {
            (!is_delayed || file.tail.as_ref()?.position().is_some()).then_some(*key)
        });
        for key in Vec::from_iter(keys) {
            self.look_at(key, now);
        }
        self.sweep_at = now;
    }

    /// Returns true if all files that were due at that time are read to their ends, or are too far from them.
    pub(crate) fn is_caught_up(&self, due_at: Instant) -> bool {
        let is_idle = self.sweep.is_none() && self.ready.is_empty() && self.readers.is_empty();
        is_idle && self.due.first().is_none_or(|(due, _)| *due > due_at)
    }

    pub(super) fn start_sweep(&mut self) {
        let now = Instant::now();
        let PoolOptions {
            poll_min, poll_max, ..
        } = self.shared.options;
        self.sweep_at = now + poll_min;
        let later = self.due.split_off(&(now, u64::MAX));
        let setter = self.watches.as_ref().map(Watches::setter);
        let mut due = Vec::new();
        for (_, key) in std::mem::replace(&mut self.due, later) {
            let Some(file) = self.files.get(&key) else {
                continue;
            };
            if let Some(tail) = file.tail.as_ref().filter(|_| !file.is_ready) {
                let is_idle = file.wait >= poll_max && file.watch.is_none();
                due.push((key, tail.shared_path(), setter.clone().filter(|_| is_idle)));
            }
        }
        let check = self.folders.poll_check(now, poll_max);
        if due.is_empty() && check.is_none() {
            return;
        }
        let look = move |(key, path, setter): (u64, Arc<Path>, Option<Setter>)| {
            // IMPORTANT: the watch is set before the look, so that later changes are reported.
            let watch = setter.and_then(|setter| {
                let folder = disk::identify(folder_of(&path)).ok()?;
                Some((setter.set(&path)?, folder))
            });
            Look {
                key,
                seen: disk::look(&path),
                watch,
            }
        };
        self.sweep = Some(alloy_system::spawn_blocking(move || Swept {
            looks: due.into_iter().map(look).collect(),
            replaced_folders: check.unwrap_or_default().find_replaced(),
        }));
    }

    pub(super) fn handle_sweep(&mut self, swept: Swept) {
        self.sweep = None;
        let now = Instant::now();
        let poll_max = self.shared.options.poll_max;
        for Look { key, seen, watch } in swept.looks {
            let file = self.files.get_mut(&key);
            let tail = file.as_ref().and_then(|file| file.tail.as_ref());
            let caught_up = tail.filter(|tail| seen.is_ok_and(|seen| tail.is_caught_up(&seen)));
            let is_caught_up = caught_up.is_some();
            let mut is_watched = false;
            if let (Some(watches), Some((watch, folder))) = (&mut self.watches, watch) {
                is_watched = caught_up
                    .is_some_and(|tail| self.folders.add(tail.path(), folder, key))
                    && watches.add(watch, key);
                if !is_watched {
                    watches.remove(watch, key);
                }
            }
            let Some(file) = file else { continue };
            if !is_caught_up || file.leaving != Leaving::No {
                // The path may lead to another file than the watched one.
                if let (Some(watches), Some(watch)) = (&mut self.watches, file.watch.take()) {
                    watches.remove(watch, key);
                }
                // This includes a missing path: the open file may have grown, or a rotated one may be found.
                self.make_ready(key);
                continue;
            }
            file.error.clear();
            let new_watch = watch.filter(|_| is_watched).map(|(watch, _)| watch);
            file.watch = file.watch.or(new_watch);
            file.wait = (file.wait * 2).min(poll_max);
            let wait = if file.watch.is_some() {
                WATCHED_POLL.max(poll_max)
            } else {
                file.wait
            };
            self.look_at(key, now + wait);
            self.close_if_quiet(key, now, poll_max);
        }
        if let Some(watches) = &mut self.watches {
            watches.settled();
        }
        let replaced = self.folders.handle_replaced(&swept.replaced_folders);
        self.handle_changed(Some(replaced));
    }
}
