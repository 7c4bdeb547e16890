//! Remembers a value for each target that sends batches, and forgets it when the target has gone.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The time after which a lane that sends nothing is forgotten. It is longer than the usual intervals between scrapes.
const MEMORY: Duration = Duration::from_secs(900);
/// The interval of looking for such lanes.
const LOOK_INTERVAL: Duration = Duration::from_secs(60);

/// A value for each lane, with the time when it was last used. The lane of a batch is its target's key.
pub struct Lanes<V> {
    values: HashMap<u64, (V, Instant)>,
    looked: Option<Instant>,
}

impl<V> Default for Lanes<V> {
    fn default() -> Self {
        Lanes {
            values: HashMap::new(),
            looked: None,
        }
    }
}

impl<V> Lanes<V> {
    /// Returns the value of a lane, and notes that it is used.
    pub fn get(&mut self, lane: u64, now: Instant) -> Option<&V> {
        let (value, used) = self.values.get_mut(&lane)?;
        *used = now;
        Some(value)
    }

    /// Removes and returns the value of a lane.
    pub fn remove(&mut self, lane: u64) -> Option<V> {
        self.values.remove(&lane).map(|(value, _)| value)
    }

    /// Sets the value of a lane. Returns the value that it had, and those of lanes that are forgotten.
    pub fn insert(&mut self, lane: u64, value: V, now: Instant) -> Vec<V> {
        let before = self
            .values
            .insert(lane, (value, now))
            .map(|(before, _)| before);
        let is_due = self
            .looked
            .is_none_or(|looked| now.saturating_duration_since(looked) > LOOK_INTERVAL);
        let forgotten = if is_due { self.forget(now) } else { Vec::new() };
        before.into_iter().chain(forgotten).collect()
    }

    /// Removes and returns the values of lanes that have sent nothing for 15 minutes.
    pub fn forget(&mut self, now: Instant) -> Vec<V> {
        self.looked = Some(now);
        let is_old =
            |_: &u64, (_, used): &mut (V, Instant)| now.saturating_duration_since(*used) >= MEMORY;
        self.values
            .extract_if(is_old)
            .map(|(_, (value, _))| value)
            .collect()
    }

    /// Returns the values of all lanes.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.values.values().map(|(value, _)| value)
    }
}
