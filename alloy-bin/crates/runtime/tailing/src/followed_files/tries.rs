//! Tests whether this member can read shared files: those that their owner cannot read, and those that others read for
//! this member.

use std::collections::BTreeSet;

use tokio::task::JoinHandle;

use super::{Driver, Turns};
use crate::Source;

/// The files to test.
#[derive(Default)]
pub(super) struct Tries {
    waiting: BTreeSet<u64>,
    /// Returns the files that could be read. There is one task at a time, because a broken mount may block it.
    pub(super) task: Option<JoinHandle<Vec<u64>>>,
}

impl Driver {
    /// Tests whether these files can be read here.
    pub(super) fn try_files(&mut self, keys: Vec<u64>) {
        let Tries { waiting, task } = &mut self.tries;
        waiting.extend(keys);
        if task.is_some() || waiting.is_empty() {
            return;
        }
        let source = |key| Some((key, self.targets.get(&key)?.source.clone()));
        let files: Vec<(u64, Source)> = std::mem::take(waiting)
            .into_iter()
            .filter_map(source)
            .collect();
        let readable = files
            .into_iter()
            .filter(|(_, source)| source.try_read().is_ok());
        *task = Some(alloy_system::spawn_blocking(move || {
            readable.map(|(key, _)| key).collect()
        }));
    }

    pub(super) fn handle_tried(&mut self, readable: Vec<u64>, turns: &impl Turns) {
        self.tries.task = None;
        for key in readable {
            if turns.can(key)
                && let Some(target) = self.targets.get(&key)
            {
                tracing::info!(component_id = %self.base.id, path = %target.path, "this member can read a file, and takes it");
            }
        }
        self.try_files(Vec::new());
    }
}
