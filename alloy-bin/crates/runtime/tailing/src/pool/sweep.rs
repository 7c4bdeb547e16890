//! A sweep: one look at all files that are due, on a blocking thread.

use std::io;
use std::path::Path;
use std::sync::Arc;

use tokio::time::Instant;

use super::{Leaving, Pool, PoolOptions, WATCHED_POLL_EACH, WATCHED_POLL_MAX};
use crate::disk::{self, Seen};
use crate::watches::{Setter, Watch, Watches};

/// The results of a sweep.
pub(super) type Looks = Vec<Look>;

pub(super) struct Look {
    key: u64,
    seen: io::Result<Seen>,
    /// The watch that was set on the file before it was checked.
    watch: Option<Watch>,
}

impl Pool {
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
        if due.is_empty() {
            return;
        }
        let look = move |(key, path, setter): (u64, Arc<Path>, Option<Setter>)| {
            // IMPORTANT: the watch is set before the look, so that later changes are reported.
            let watch = setter.and_then(|setter| setter.set(&path));
            Look {
                key,
                seen: disk::look(&path),
                watch,
            }
        };
        self.sweep = Some(alloy_system::spawn_blocking(move || {
            due.into_iter().map(look).collect()
        }));
    }

    pub(super) fn handle_sweep(&mut self, looks: Looks) {
        self.sweep = None;
        let now = Instant::now();
        let poll_max = self.shared.options.poll_max;
        let count = u32::try_from(self.files.len()).unwrap_or(u32::MAX);
        let watched_poll = (WATCHED_POLL_EACH * count).min(WATCHED_POLL_MAX);
        for Look { key, seen, watch } in looks {
            let file = self.files.get_mut(&key);
            let is_caught_up = match (file.as_ref().and_then(|file| file.tail.as_ref()), seen) {
                (Some(tail), Ok(seen)) => tail.is_caught_up(&seen),
                _ => false,
            };
            let mut is_watched = false;
            if let (Some(watches), Some(watch)) = (&mut self.watches, watch) {
                is_watched = is_caught_up && watches.add(watch, key);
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
            file.watch = file.watch.or(watch.filter(|_| is_watched));
            file.wait = (file.wait * 2).min(poll_max);
            let wait = if file.watch.is_some() {
                watched_poll.max(poll_max)
            } else {
                file.wait
            };
            self.look_at(key, now + wait);
            self.close_if_quiet(key, now, poll_max);
        }
        if let Some(watches) = &mut self.watches {
            watches.settled();
        }
    }
}
