//! The load of the members, and what this member's keys cost. The balancer itself is part of the library's `HandoverDriver`.

use std::sync::Mutex;
use std::time::Duration;

use alloy_cluster::ownership::MemberLoad;

use super::shard::Keeper;
use crate::lock::lock;

/// The bytes of lines or profiles that count as one sample. Both take about a microsecond of CPU time.
const BYTES_PER_SAMPLE: f64 = 200.0;

pub(crate) struct Loads {
    is_balancing: bool,
    members: Mutex<Vec<MemberLoad>>,
}

impl Loads {
    pub(crate) fn new(is_balancing: bool) -> Self {
        Loads {
            is_balancing,
            members: Mutex::default(),
        }
    }

    pub(crate) fn is_balancing(&self) -> bool {
        self.is_balancing
    }

    pub(crate) fn members(&self) -> Vec<MemberLoad> {
        lock(&self.members).clone()
    }

    pub(crate) fn set_members(&self, loads: Vec<MemberLoad>) {
        *lock(&self.members) = loads;
    }
}

impl Keeper {
    /// Reports the samples of one scrape of a target that runs here.
    pub(crate) fn note_samples(&self, key: u64, samples: usize, interval: Duration) {
        if self.core.cluster.get().is_some() {
            self.core
                .lock()
                .handover
                .set_cost(key, samples as f64, interval);
        }
    }

    /// Reports the bytes of the profiles of one interval of a target that runs here.
    pub fn note_bytes(&self, key: u64, bytes: usize, interval: Duration) {
        self.note_samples(
            key,
            (bytes as f64 / BYTES_PER_SAMPLE).ceil() as usize,
            interval,
        );
    }

    /// Counts bytes that were read from a log that runs here.
    pub fn count_bytes(&self, key: u64, bytes: u64) {
        if self.core.cluster.get().is_some() {
            self.core
                .lock()
                .handover
                .add_cost(key, bytes as f64 / BYTES_PER_SAMPLE);
        }
    }
}
