//! A rate that is measured without a task: each count brings its time.

use std::time::{Duration, Instant};

/// The least time over which a rate is measured once it is old enough: the default interval of scrapes.
const WINDOW: Duration = Duration::from_secs(60);

/// The items of the current window and of the one before.
pub(crate) struct Rate {
    began: Instant,
    items: u64,
    before: Option<u64>,
}

impl Rate {
    pub(crate) fn new(now: Instant) -> Self {
        Rate {
            began: now,
            items: 0,
            before: None,
        }
    }

    pub(crate) fn add(&mut self, items: u64, now: Instant) {
        self.advance(now);
        self.items += items;
    }

    pub(crate) fn per_second(&mut self, now: Instant) -> f64 {
        self.advance(now);
        let time = now.duration_since(self.began) + self.before.map_or(Duration::ZERO, |_| WINDOW);
        (self.items + self.before.unwrap_or(0)) as f64 / time.as_secs_f64().max(1.0)
    }

    fn advance(&mut self, now: Instant) {
        let age = now.duration_since(self.began);
        if age >= 2 * WINDOW {
            *self = Rate {
                began: now,
                items: 0,
                before: Some(0),
            };
        } else if age >= WINDOW {
            *self = Rate {
                began: self.began + WINDOW,
                items: 0,
                before: Some(self.items),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_follows_the_last_minutes() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut rate = Rate::new(start);
        (0..150).for_each(|second| rate.add(5, at(second)));
        assert_eq!(rate.per_second(at(150)), 5.0);
        assert_eq!(rate.per_second(at(400)), 0.0);
    }
}
