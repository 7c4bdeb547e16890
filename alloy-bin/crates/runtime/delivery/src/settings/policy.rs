//! [`Policy`]: the part of the [`Options`](crate::Options) that depends on the protocol and on the limits of retries.

use std::time::Duration;

use super::block::WalSettings;
use super::options::Dialect;
use crate::Piece;
use crate::wal::endpoint_log::Segments;
use alloy_config::Body;

/// The rules for requests that an endpoint does not take, and the facts about the records that they need.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct Policy {
    /// The time or the number of retries after which an item is given up that fails while others are taken.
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
    /// True if the records are pushes of Loki.
    pub(crate) has_lines: bool,
    /// True if one store gets the records as samples, and refuses those that are far behind others.
    pub(crate) has_samples: bool,
    /// The most requests of a log at the same time, if a lane that is behind may have several.
    pub(crate) requests_max: Option<usize>,
}

/// The encoding of the records of a log. The store of refused data has the number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// Profiles.
    Other = 0,
    /// Remote write 1.0 or 2.0.
    RemoteWrite = 1,
    /// Pushes of Loki.
    Loki = 2,
    /// Packed messages of OTLP.
    Otlp = 3,
}

impl Protocol {
    pub(crate) const ALL: [Protocol; 4] = [
        Protocol::Other,
        Protocol::RemoteWrite,
        Protocol::Loki,
        Protocol::Otlp,
    ];

    pub(crate) fn of(policy: &Policy, dialect: Dialect) -> Self {
        if policy.has_series {
            Protocol::RemoteWrite
        } else if policy.has_lines {
            Protocol::Loki
        } else if dialect == Dialect::Push {
            Protocol::Other
        } else {
            Protocol::Otlp
        }
    }

    /// Returns the target of a piece of remote write. In other protocols a lane can have several sources, and this is 0.
    pub(crate) fn source(self, piece: &Piece) -> u64 {
        match self {
            Protocol::RemoteWrite => piece.lane,
            _ => 0,
        }
    }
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
            has_lines: false,
            has_samples: false,
            requests_max: None,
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
            ..self.with_samples()
        }
    }

    /// Declares that one store gets the records as samples, so that no lane may run far ahead of another.
    pub fn with_samples(self) -> Self {
        Policy {
            has_samples: true,
            ..self
        }
    }

    /// Declares that the records are pushes of Loki.
    pub fn with_lines(self) -> Self {
        Policy {
            has_lines: true,
            ..self
        }
    }

    /// Limits the parallel requests to at least 1, and lets a lane that is behind use them. The records have to be
    /// remote write, or need no order.
    pub fn with_requests_max(self, requests_max: usize) -> Self {
        Policy {
            requests_max: Some(requests_max),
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

/// The point from which an item is given up if it fails while the endpoint takes others. So an outage drops nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum RetryLimit {
    /// There is no such point: the item waits.
    Unset,
    /// This number of retries.
    Retries(u32),
    /// This time since the first try.
    Elapsed(Duration),
    /// An item that fails is never given up.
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

    pub(crate) fn is_reached(self, failures: u32, elapsed: Duration) -> bool {
        match self {
            RetryLimit::Retries(retries) => failures > retries,
            RetryLimit::Elapsed(limit) => elapsed >= limit,
            RetryLimit::Unset | RetryLimit::Never => false,
        }
    }
}
