//! The rules for failed requests, and the kind of segments, that a component can set in addition to the
//! [`Options`](crate::Options).

use std::time::Duration;

use super::block::WalSettings;
use crate::refusals::answer::Obstacle;
use crate::wal::endpoint_log::Segments;
use alloy_config::Body;

/// The number of retries of [`RetryLimit::Unset`], which is Alloy's default for logs and profiles.
const RETRIES: u32 = 10;

/// The rules for requests that an endpoint does not take, and the facts about the records that they need.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct Policy {
    /// The time or the number of retries after which an item that always fails is given up.
    pub retry_limit: RetryLimit,
    /// The factor by which the wait between two tries grows. It is at least 1.
    pub backoff_factor: f64,
    /// The part of a wait, from 0 to 1, by which it may be shorter at random.
    pub backoff_jitter: f64,
    /// True if the records are remote write. Refused requests are then split by target and metric.
    pub has_series: bool,
    /// True if records name their tenants. The log is then read past the records of a tenant that is behind.
    pub has_tenants: bool,
    pub(crate) segments: Segments,
}

impl Default for Policy {
    fn default() -> Self {
        Policy {
            retry_limit: RetryLimit::Unset,
            backoff_factor: 2.0,
            backoff_jitter: 0.5,
            has_series: false,
            has_tenants: false,
            segments: Segments::Plain,
        }
    }
}

impl Policy {
    /// Sets the retry limit.
    pub fn with_limit(self, retry_limit: RetryLimit) -> Self {
        Policy {
            retry_limit,
            ..self
        }
    }

    /// Takes the kind of segments from the `wal` block.
    pub fn with_segments(self, wal: &WalSettings) -> Self {
        Policy {
            segments: if wal.mmap {
                Segments::Mapped
            } else {
                Segments::Plain
            },
            ..self
        }
    }

    /// Sets [`Policy::has_series`].
    pub fn with_series(self) -> Self {
        Policy {
            has_series: true,
            ..self
        }
    }

    /// Sets [`Policy::has_tenants`].
    pub fn with_tenants(self) -> Self {
        Policy {
            has_tenants: true,
            ..self
        }
    }
}

/// The point from which the agent tests whether a request fails because of its data. Only items that go on failing
/// while the endpoint takes others are given up, so an outage drops nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetryLimit {
    /// Ten retries, and only after status 500, which servers also use for data that they cannot handle.
    Unset,
    /// This number of retries.
    Retries(u32),
    /// This time since the first try.
    Elapsed(Duration),
    /// Requests are repeated without an end.
    Never,
}

impl RetryLimit {
    /// Reads `max_backoff_retries` of an `endpoint` block. As in Alloy, 0 means no limit.
    pub fn read(body: &mut Body<'_>) -> Self {
        match body.optional("max_backoff_retries", None) {
            None => RetryLimit::Unset,
            Some(0) => RetryLimit::Never,
            Some(retries) => RetryLimit::Retries(retries),
        }
    }

    /// Returns true if the data may be the reason for this obstacle.
    pub(crate) fn applies_to(self, obstacle: Obstacle) -> bool {
        match self {
            RetryLimit::Unset => obstacle == Obstacle::Unclear,
            RetryLimit::Never => false,
            _ => !matches!(obstacle, Obstacle::TooManyRequests | Obstacle::Outage),
        }
    }

    pub(crate) fn is_reached(self, failures: u32, elapsed: Duration) -> bool {
        match self {
            RetryLimit::Unset => failures > RETRIES,
            RetryLimit::Retries(retries) => failures > retries,
            RetryLimit::Elapsed(limit) => elapsed >= limit,
            RetryLimit::Never => false,
        }
    }
}
