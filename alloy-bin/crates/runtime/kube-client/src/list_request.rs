//! The ways to ask for a list, and the pause before it.
//!
//! "Kubernetes API Concepts" defines the parameters, in its section on resource versions.

use std::time::Duration;

use super::api::Problem;
use super::list_decoder::{ListMeta, PAGE};
use super::object::Selection;
use alloy_http::escape;

/// The time that each object adds to the span in which agents begin their lists. A thousand
/// objects make 0.3 s, which nobody notices, and 50,000 make 15 s.
const SPREAD_PER_OBJECT: Duration = Duration::from_micros(300);
/// The longest span. It leaves half of the default `informer_sync_timeout` for the list.
const SPREAD_MAX: Duration = Duration::from_secs(30);

/// A request for a list, or for a part of it.
#[derive(Clone, PartialEq)]
pub(super) enum ListRequest {
    /// Asks for one object, because the reply says how many others there are.
    Count,
    /// Asks for whatever the server's cache has.
    Cached,
    /// Asks the cache for a state that is at least as new as this version.
    NotOlderThan(Box<str>),
    /// Asks for the newest state in pages, which the server may have to read from etcd.
    Newest,
    /// Asks for the page that follows the reply with this token.
    Continue(String),
}

/// The form in which a list is expected.
#[derive(Clone, Copy)]
pub(super) enum Replies {
    /// The cache has answered in one reply, or the selection is small.
    One,
    /// The server may have no cache for this kind, as is usual for events.
    Several,
}

impl ListRequest {
    /// Returns the first request of a watcher.
    pub(super) fn first(selection: &Selection) -> Self {
        // The server does not count the objects that match a selector.
        if selection.labels.is_empty() && selection.fields.is_empty() {
            Self::Count
        } else {
            Self::Cached
        }
    }

    /// Returns the parameters of the request.
    pub(super) fn query(&self, replies: Replies) -> String {
        // NOTE: The cache ignores a limit only at version 0. At any other version, a limit can
        // send the request or its further pages to etcd.
        let limit = match replies {
            Replies::One => String::new(),
            Replies::Several => format!("limit={PAGE}&"),
        };
        match self {
            Self::Count => "limit=1".to_owned(),
            Self::Cached => format!("{limit}resourceVersion=0"),
            Self::NotOlderThan(version) => format!(
                "{limit}resourceVersion={}&resourceVersionMatch=NotOlderThan",
                escape(version)
            ),
            Self::Newest => format!("limit={PAGE}"),
            Self::Continue(token) => format!("limit={PAGE}&continue={}", escape(token)),
        }
    }

    /// Returns the form in which the cache has answered, if this request was meant for it.
    pub(super) fn replies(&self, reply: &ListMeta) -> Option<Replies> {
        match self {
            Self::Count | Self::Newest | Self::Continue(_) => None,
            _ if reply.r#continue.is_empty() => Some(Replies::One),
            _ => Some(Replies::Several),
        }
    }

    /// Returns the request that follows if this one has failed before its reply began.
    pub(super) fn after(&self, problem: &Problem) -> Self {
        match (self, problem.code()) {
            // The server does not accept the version, has forgotten it, or has not reached it, as
            // after a backup was restored.
            (Self::Cached | Self::NotOlderThan(_), Some(400 | 410 | 422 | 504)) => Self::Newest,
            // The list may be too large for one reply.
            (Self::Cached | Self::NotOlderThan(_), None) if problem.is_too_late() => Self::Newest,
            (Self::Continue(_), Some(410)) => Self::Newest,
            _ => self.clone(),
        }
    }
}

/// Returns the span of time over which agents spread their lists of so many objects.
pub(super) fn spread(objects: u64) -> Duration {
    SPREAD_PER_OBJECT
        .saturating_mul(objects.try_into().unwrap_or(u32::MAX))
        .min(SPREAD_MAX)
}
