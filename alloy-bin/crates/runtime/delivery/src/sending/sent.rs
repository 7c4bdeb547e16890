//! The result of one try of a request.

use std::time::Duration;

use super::routes::RouteName;
use crate::Rejection;
use crate::refusals::answer::Obstacle;

/// There is no time for another try. The records stay in the log.
pub(crate) struct Closing;

/// The result of sending a request once.
pub(crate) enum Sent {
    /// The endpoint has taken all items that it ever will, and they are counted.
    Taken,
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
    pub(super) route: RouteName,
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

    /// True if an item may be the reason. An endpoint that names an outage, a rate limit or a time for the next try finds
    /// nothing wrong with the data.
    pub(crate) fn may_be_content(&self) -> bool {
        let is_about_endpoint =
            matches!(self.obstacle, Obstacle::Outage | Obstacle::TooManyRequests);
        self.may_be_size() && !is_about_endpoint && self.after.is_none()
    }

    /// True if the endpoint limits or refuses a tenant that the records name.
    pub(crate) fn is_about_tenant(&self) -> bool {
        self.route.0.is_some()
            && matches!(
                self.obstacle,
                Obstacle::TooManyRequests | Obstacle::Credentials
            )
    }

    /// Turns the failure into the reason for giving up an item.
    pub(crate) fn to_refusal(&self) -> Refused {
        Refused::new(self.why.clone(), Rejection::Other)
    }
}
