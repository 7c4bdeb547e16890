//! The number of items in a request that the endpoint is known to take. It is learned from an answer about the size, or
//! from repeated failures of large requests whose parts are all taken. It grows back.

use std::sync::Mutex;

use alloy_ownership::lock;

/// The most successful requests between two attempts to grow. A failed attempt costs one request, or one timeout.
const PATIENCE_MAX: u32 = 64;

/// The limit of the requests of one endpoint.
pub(crate) struct RequestSize(Mutex<State>);

struct State {
    items_max: usize,
    /// True if no request of the new size has been taken since the limit has grown.
    is_on_trial: bool,
    /// The large requests that were taken at this limit, and the number after which it doubles.
    successes: u32,
    patience: u32,
    /// The size of the parts of a failed request that were all taken, unless a larger one has been taken since.
    suspected: Option<usize>,
}

impl Default for RequestSize {
    fn default() -> Self {
        RequestSize(Mutex::new(State {
            items_max: usize::MAX,
            is_on_trial: false,
            successes: 0,
            patience: 2,
            suspected: None,
        }))
    }
}

impl RequestSize {
    pub(crate) fn items_max(&self) -> usize {
        lock(&self.0).items_max
    }

    /// Notes that a request has failed. If it was an attempt to grow, the last limit holds again.
    pub(crate) fn failed(&self, items: usize) {
        let state = lock(&self.0);
        let last_items_max = state.items_max / 2;
        if state.is_on_trial && items > last_items_max {
            drop(state);
            self.shrink_to(last_items_max);
        }
    }

    /// Notes that all parts of a request were taken, although the whole was not. Once, that can be chance.
    pub(crate) fn suspect(&self, items: usize) {
        let earlier = lock(&self.0).suspected.replace(items);
        if let Some(earlier) = earlier {
            self.shrink_to(items.max(earlier));
        }
    }

    /// Notes that requests of this size were taken after a larger one had failed.
    pub(crate) fn shrink_to(&self, items: usize) {
        let mut state = lock(&self.0);
        if items >= state.items_max {
            return;
        }
        if std::mem::take(&mut state.is_on_trial) {
            state.patience = (4 * state.patience).min(PATIENCE_MAX);
        }
        state.items_max = items.max(1);
        state.successes = 0;
    }

    /// Notes that a request with these items was taken.
    pub(crate) fn taken(&self, items: usize) {
        let mut state = lock(&self.0);
        state.suspected.take_if(|suspected| items > *suspected);
        if items <= state.items_max / 2 {
            return;
        }
        if std::mem::take(&mut state.is_on_trial) {
            state.patience = (state.patience / 2).max(1);
        }
        state.successes += 1;
        if state.successes >= state.patience {
            state.items_max = state.items_max.saturating_mul(2);
            state.is_on_trial = true;
            state.successes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_rarely_exceeded_and_grows_back_when_it_is_gone() {
        let size = RequestSize::default();
        size.shrink_to(512);
        let mut failures = 0;
        for _ in 0..1000 {
            match size.items_max() {
                items @ ..=1000 => size.taken(items),
                items => {
                    failures += 1;
                    size.shrink_to(items / 2);
                }
            }
        }
        assert!((1..20).contains(&failures), "{failures}");
        (0..200).for_each(|_| size.taken(size.items_max().min(8192)));
        assert!(size.items_max() >= 8192);
    }
}
