//! Tests of the shards at which a turn of the driver looks.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use alloy_cluster::ClusterEvent;
use alloy_cluster::handovers::HandoverDriver;

use super::*;
use crate::member::shard::Core;

/// The shards of an agent, the names of those that the driver has asked for, and how often it has listed all.
struct Watched<'a>(Driven<'a>, Mutex<BTreeSet<String>>, AtomicUsize);

impl Watched<'_> {
    fn note(&self, core: &Core) {
        self.1.lock().unwrap().insert(core.component.to_string());
    }

    fn take(&self) -> Vec<String> {
        Vec::from_iter(std::mem::take(&mut *self.1.lock().unwrap()))
    }
}

impl Groups for Watched<'_> {
    type Group = Core;

    fn all(&self) -> Vec<Arc<Core>> {
        self.2.fetch_add(1, Relaxed);
        self.0.all()
    }

    fn find(&self, name: &str) -> Option<Arc<Core>> {
        self.0.find(name).inspect(|core| self.note(core))
    }

    fn changed(&self) -> impl Future<Output = ()> + Send {
        self.0.changed()
    }

    fn take_changed(&self) -> Vec<Arc<str>> {
        self.0.take_changed()
    }

    fn report(&self, _: ClusterEvent) {}
}

#[tokio::test]
async fn a_turn_looks_at_a_shard_that_has_changed_or_is_due_and_at_no_other() {
    let Joined { ownership, .. } = solo().await;
    let shards = ["a", "b", "c"].map(|name| ownership.shard(name, Sharing::Alone));
    let groups = Watched(Driven(&ownership), Mutex::default(), AtomicUsize::new(0));
    let mut driver = HandoverDriver::new(ownership.member().membership(), None, &groups);
    assert_eq!(groups.take(), ["a", "b", "c"]);

    let shard = &shards[1];
    shard.expect_saved_states();
    shard.restore(Vec::new());
    let patience = Duration::from_millis(50);
    shard
        .core
        .change(|handover, now| handover.wait_if_alone(now, patience));
    shard.set_keys(keys(1..2));
    // Only a timeout of the handover ends that wait.
    assert!(is_idle(shard).await);
    while is_idle(shard).await {
        groups.2.store(0, Relaxed);
        let turn = tokio::time::timeout(PATIENCE, driver.turn(std::future::pending()));
        turn.await.expect("the deadline ends a turn");
        // The feature `testing` lists the shards once, to check their invariants.
        assert!(groups.2.load(Relaxed) <= 1);
    }
    assert_eq!(groups.take(), ["b"]);
}
