//! Limits the rate of requests with token buckets: one for all, or one for each application.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

/// The most applications that have buckets of their own. Their names come from web pages, so anybody
/// can invent some; all further ones share the bucket of requests without a name. A bucket takes
/// about 150 bytes.
const BUCKETS_MAX: usize = 1000;

/// The arguments of the block `rate_limiting`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Rate {
    pub(super) is_per_app: bool,
    /// Requests per second.
    pub(super) rate: f64,
    /// The size of a bucket.
    pub(super) burst: f64,
}

/// The buckets.
#[derive(Debug)]
pub(super) struct RateLimit {
    pub(super) rate: Rate,
    buckets: Mutex<HashMap<[String; 2], Bucket>>,
}

#[derive(Debug, Clone, Copy)]
struct Bucket {
    tokens: f64,
    at: Instant,
}

impl RateLimit {
    pub(super) fn new(rate: Rate) -> Self {
        RateLimit {
            rate,
            buckets: Mutex::default(),
        }
    }

    /// Takes a token from the bucket of the application, and returns false if there is none.
    pub(super) fn allows(&self, app: [String; 2], now: Instant) -> bool {
        let Rate { rate, burst, .. } = self.rate;
        let filled = |bucket: &Bucket| {
            let seconds = now.saturating_duration_since(bucket.at).as_secs_f64();
            (bucket.tokens + seconds * rate).min(burst)
        };
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        if buckets.len() >= BUCKETS_MAX && !buckets.contains_key(&app) {
            // A full bucket is the same as none.
            buckets.retain(|_, bucket| filled(bucket) < burst);
        }
        let app = if buckets.len() < BUCKETS_MAX || buckets.contains_key(&app) {
            app
        } else {
            Default::default()
        };
        let bucket = buckets.entry(app).or_insert(Bucket {
            tokens: burst,
            at: now,
        });
        let tokens = filled(bucket);
        let is_allowed = tokens >= 1.0;
        *bucket = Bucket {
            tokens: if is_allowed { tokens - 1.0 } else { tokens },
            at: now,
        };
        is_allowed
    }

    /// Returns the number of applications with buckets.
    pub(super) fn len(&self) -> usize {
        self.buckets
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn app(name: usize) -> [String; 2] {
        [name.to_string(), "production".to_owned()]
    }

    #[test]
    fn a_bucket_is_emptied_and_fills_again() {
        let limit = RateLimit::new(Rate {
            is_per_app: true,
            rate: 2.0,
            burst: 3.0,
        });
        let start = Instant::now();
        let allowed = |name, after_ms| {
            let now = start + Duration::from_millis(after_ms);
            (0..10).filter(|_| limit.allows(app(name), now)).count()
        };
        assert_eq!(allowed(1, 0), 3);
        assert_eq!(allowed(2, 0), 3, "another application has its own bucket");
        assert_eq!(allowed(1, 499), 0);
        assert_eq!(allowed(1, 1000), 2);
        assert_eq!(allowed(1, 60_000), 3);
    }

    #[test]
    fn invented_applications_share_a_bucket_and_full_buckets_are_forgotten() {
        let limit = RateLimit::new(Rate {
            is_per_app: true,
            rate: 1.0,
            burst: 2.0,
        });
        let start = Instant::now();
        let allowed = (0..2 * BUCKETS_MAX)
            .filter(|name| limit.allows(app(*name), start))
            .count();
        assert_eq!((allowed, limit.len()), (BUCKETS_MAX + 2, BUCKETS_MAX + 1));
        assert!(limit.allows(app(0), start), "a known one keeps its bucket");
        assert!(limit.allows(app(5000), start + Duration::from_secs(9)));
        assert_eq!(limit.len(), 1);
    }
}
