//! The memory for what components keep between batches: traces under decision, totals, and the series of targets.
//!
//! A holder has to leave as much free as it holds, up to an eighth of the pool. So one that grows without end leaves room
//! for small ones.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use super::limit_bytes;

static SHARED: OnceLock<Arc<StatePool>> = OnceLock::new();

/// A limit for the state of all components.
#[derive(Debug)]
pub struct StatePool {
    bytes: usize,
    used: AtomicUsize,
}

impl StatePool {
    /// Creates a pool of this number of bytes.
    pub fn new(bytes: usize) -> Arc<StatePool> {
        let used = AtomicUsize::new(0);
        Arc::new(StatePool { bytes, used })
    }

    /// Returns the pool of the process: half of a budget that was set, and otherwise a quarter of [`limit_bytes`].
    pub fn shared() -> &'static Arc<StatePool> {
        SHARED.get_or_init(|| {
            StatePool::new(usize::try_from(limit_bytes() / 4).unwrap_or(usize::MAX))
        })
    }

    /// Sizes the pool of the process for this budget. This has no effect after its first use.
    pub(super) fn follow_budget(budget_bytes: usize) {
        SHARED.get_or_init(|| StatePool::new(budget_bytes / 2));
    }

    /// Returns the size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of bytes that are held.
    pub fn used_bytes(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Returns the size to which a holder of `held_bytes` may grow now. It is less than that if others have grown since.
    pub fn bytes_max_for(&self, held_bytes: usize) -> usize {
        let of_others = self.used_bytes().saturating_sub(held_bytes);
        let free = self.bytes.saturating_sub(of_others);
        free - (free / 2).min(self.bytes / 8)
    }

    /// Returns an empty share.
    pub fn share(self: &Arc<Self>) -> StateShare {
        StateShare {
            pool: self.clone(),
            bytes: 0,
        }
    }
}

/// One holder's part of a [`StatePool`], which is released when the value is dropped.
#[derive(Debug)]
pub struct StateShare {
    pool: Arc<StatePool>,
    bytes: usize,
}

impl StateShare {
    /// Returns the size to which the share may grow now.
    pub fn bytes_max(&self) -> usize {
        self.pool.bytes_max_for(self.bytes)
    }

    /// Grows by this number of bytes. Returns false if there is no room for them.
    #[must_use]
    pub fn try_add(&mut self, bytes: usize) -> bool {
        let wanted = self.bytes.saturating_add(bytes);
        let fits = wanted <= self.bytes_max();
        if fits {
            self.set(wanted);
        }
        fits
    }

    /// Sets the size to that of state which exists, whether or not there is room for it.
    pub fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            self.pool.used.fetch_add(bytes - before, Relaxed);
        } else {
            self.pool.used.fetch_sub(before - bytes, Relaxed);
        }
    }
}

impl Default for StateShare {
    /// Returns an empty share of the pool of the process.
    fn default() -> Self {
        StatePool::shared().share()
    }
}

impl Drop for StateShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_holder_leaves_room_for_small_ones_and_gives_way_to_them() {
        let pool = StatePool::new(800);
        let (mut large, mut small) = (pool.share(), pool.share());
        assert!(!large.try_add(701));
        assert!(large.try_add(700));
        assert!(!small.try_add(51));
        assert!(small.try_add(50));
        assert_eq!((large.bytes_max(), pool.used_bytes()), (650, 750));
        large.set(650);
        assert_eq!(small.bytes_max(), 75);
        drop((large, small));
        assert_eq!(pool.used_bytes(), 0);
    }
}
