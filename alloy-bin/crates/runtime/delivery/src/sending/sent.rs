//! The result of one try of a request.

use std::time::Duration;

use crate::Rejection;
use crate::refusals::answer::Obstacle;
use crate::refusals::tenants::Tenant;

/// There is no time for another try. The records stay in the log.
pub(crate) struct Closing;

/// The result of sending a request once.
pub(crate) enum Sent {
    /// The endpoint has taken all items that it ever will, and they are counted.
    Taken {
        /// True if the answer shows that the endpoint's storage works.
        is_stored: bool,
    },
    /// The endpoint says that it will never take the request.
    Refused(Refused),
    /// The endpoint has not taken the request, and may take it later.
    Failed(Failure),
}

/// The reason why the endpoint will never take a request.
pub(crate) struct Refused {
    pub(super) why: String,
    pub(crate) reason: Rejection,
    /// Number of items that the endpoint has written although it refused the request.
    pub(super) written: u64,
}

/// The reason why a request has failed.
pub(crate) struct Failure {
    pub(super) obstacle: Obstacle,
    pub(super) why: String,
    /// The endpoint's `Retry-After`.
    pub(super) after: Option<Duration>,
    pub(super) tenant: Tenant,
}

impl Refused {
    pub(super) fn new(why: String, reason: Rejection) -> Self {
        Refused {
            why,
            reason,
            written: 0,
        }
    }

    /// True if parts of the request may be taken when they are sent alone. This is false if the
    /// endpoint has already written a part.
    pub(crate) fn is_worth_splitting(&self) -> bool {
        self.reason.is_about_content() && self.written == 0
    }

    /// True if a sample is older than the endpoint allows for any series.
    pub(crate) fn is_about_age(&self) -> bool {
        self.why.contains("too old") || self.why.contains("out of bounds")
    }
}

impl Failure {
    /// True if a smaller request may succeed.
    pub(crate) fn may_be_size(&self) -> bool {
        self.obstacle != Obstacle::Unreachable
    }

    /// True if an item may be the reason. An endpoint that names an outage or a time for the next try finds nothing wrong
    /// with the data.
    pub(crate) fn may_be_content(&self) -> bool {
        self.may_be_size() && self.obstacle != Obstacle::Outage && self.after.is_none()
    }

    /// True if no request may follow at once.
    pub(crate) fn asks_for_pause(&self) -> bool {
        self.obstacle == Obstacle::TooManyRequests || self.after.is_some()
    }

    /// Returns the status, or the kind of error if there was no answer.
    pub(crate) fn status(&self) -> &str {
        self.why.split(':').next().unwrap_or_default()
    }

    /// Turns the failure into the reason for giving up an item.
    pub(crate) fn into_refusal(self) -> Refused {
        Refused::new(self.why, Rejection::Other)
    }
}
