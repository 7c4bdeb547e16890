//! Notes the results of many keys at once.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::notes::{Fact, Note};
use super::shard::Keeper;
use crate::lock::lock;

/// The result of the latest work on a key.
pub struct FinishedWork {
    /// The key.
    pub key: u64,
    /// See [`Keeper::update_state`].
    pub state: Bytes,
    /// See [`Keeper::note_samples`].
    pub samples: usize,
    /// The time in which the key brings these samples.
    pub interval: Duration,
    /// See [`Keeper::note_fact`].
    pub fact: Fact,
}

impl Keeper {
    /// Updates the states, the costs and the facts of keys that run here.
    pub fn note_finished(&self, all: Vec<FinishedWork>) {
        let (now, has_cluster) = (Instant::now(), self.core.cluster.get().is_some());
        self.update_states(|handover| {
            for work in &all {
                handover.update_state(now, work.key, work.state.clone());
                if has_cluster {
                    handover.set_cost(work.key, work.samples as f64, work.interval);
                }
            }
        });
        let mut notes = lock(&self.core.notes);
        for work in all {
            notes.insert(work.key, Note::Fact(Box::new(work.fact)));
        }
    }
}
