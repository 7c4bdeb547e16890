//! The beginning of a deviation from the normal value, and the reload before it.

use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time after which a deviation is the new normal.
pub(super) const NEW_NORMAL_AFTER: Duration = Duration::from_hours(1);

/// A reload, as findings name it.
#[derive(Debug)]
pub(crate) struct Reload {
    pub(crate) version: String,
    /// The time in the format of RFC 3339.
    pub(crate) time: String,
}

/// The state of one compared value.
#[derive(Default)]
pub(super) struct Blame {
    /// The reload that is the cause if the value deviates.
    suspect: Option<Arc<Reload>>,
    /// The number of normal comparisons after which the suspect is cleared.
    chances: u32,
    deviates_since: Option<Instant>,
}

impl Blame {
    /// Handles a reload that affects the component. `suspect` is `None` for one that cannot be a cause. Returns false
    /// if the value has deviated before without a reload: that goes on, and is not the fault of this one.
    pub(super) fn handle_reload(&mut self, suspect: Option<&Arc<Reload>>, chances: u32) -> bool {
        if self.deviates() && self.suspect.is_none() {
            return false;
        }
        *self = Blame {
            suspect: suspect.cloned(),
            chances,
            deviates_since: None,
        };
        true
    }

    pub(super) fn handle_normal(&mut self) {
        self.deviates_since = None;
        self.chances = self.chances.saturating_sub(1);
        if self.chances == 0 {
            self.suspect = None;
        }
    }

    /// Returns true if the deviation has lasted so long that the caller has to take it as normal.
    pub(super) fn handle_deviation(&mut self, now: Instant) -> bool {
        let since = *self.deviates_since.get_or_insert(now);
        let is_new_normal = now.duration_since(since) >= NEW_NORMAL_AFTER;
        if is_new_normal {
            *self = Blame::default();
        }
        is_new_normal
    }

    pub(super) fn deviates(&self) -> bool {
        self.deviates_since.is_some()
    }

    pub(super) fn suspect(&self) -> Option<&Arc<Reload>> {
        self.suspect.as_ref()
    }
}
