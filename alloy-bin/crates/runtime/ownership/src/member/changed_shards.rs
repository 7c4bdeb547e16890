//! [`ChangedShards`]: tells the driver which shards need a look, so that its work does not grow with the others.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::lock::lock;

/// The components whose shards may have a message to send or a new deadline.
#[derive(Default)]
pub(crate) struct ChangedShards {
    components: Mutex<BTreeSet<Arc<str>>>,
    added: Notify,
}

impl ChangedShards {
    /// Adds a component after the change of its shard, and wakes the driver.
    pub(crate) fn add(&self, component: &Arc<str>) {
        lock(&self.components).insert(component.clone());
        self.added.notify_one();
    }

    /// Removes and returns all components.
    pub(crate) fn take(&self) -> Vec<Arc<str>> {
        Vec::from_iter(std::mem::take(&mut *lock(&self.components)))
    }

    /// Waits until a component was added since the last wait. Cancelling this is safe.
    pub(crate) async fn wait(&self) {
        self.added.notified().await;
    }
}
