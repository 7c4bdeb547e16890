//! [`ShownLabels`]: keeps the labels of targets while somebody looks at them. The page of targets reads all of them every
//! five seconds, and computing 100,000 takes seconds.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::listed::Listed;
use crate::TargetLabels;

/// Labels are dropped if nobody has read them for one to two of these periods.
const PERIOD: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(super) struct ShownLabels(Mutex<HashMap<u64, Shown>>);

struct Shown {
    target: Listed,
    labels: TargetLabels,
    is_used: bool,
}

impl ShownLabels {
    pub(super) fn read(&self, key: u64, target: Listed) -> Vec<(String, String)> {
        let known = self
            .lock()
            .remove(&key)
            .filter(|known| known.target == target);
        let labels = known.map_or_else(|| target.spec().labels.clone(), |known| known.labels);
        let pairs = labels
            .iter()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        self.lock().insert(
            key,
            Shown {
                target,
                labels,
                is_used: true,
            },
        );
        pairs
    }

    /// Drops the labels that are no longer read. This never ends.
    pub(super) async fn expire(&self) {
        loop {
            tokio::time::sleep(PERIOD).await;
            let mut all = self.lock();
            all.retain(|_, shown| std::mem::take(&mut shown.is_used));
            all.shrink_to_fit();
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Shown>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
