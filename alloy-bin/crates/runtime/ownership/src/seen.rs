//! [`Seen`]: the latest requests of other members, so that none is taken twice.

use std::collections::{HashMap, HashSet, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};

use bytes::Bytes;

/// The number of requests that a recipient remembers. A request is repeated for a few seconds, and each of them has many
/// spans.
const REMEMBERED_MAX: usize = 16_384;

/// The identity of a request. The IDs of a process begin at a random number, so those of two senders do not meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Request(u64);

/// The state of a request that was seen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Running,
    /// The reply, or the reason for the refusal.
    Ended(Result<Bytes, String>),
}

/// The latest requests. Almost all are taken without a reply, and only their identity is kept.
#[derive(Default)]
pub(crate) struct Seen {
    order: VecDeque<Request>,
    known: HashSet<Request>,
    other_outcomes: HashMap<Request, Outcome>,
}

impl Request {
    pub(crate) fn new(sender: &str, id: u64) -> Self {
        let mut hasher = DefaultHasher::new();
        hasher.write(sender.as_bytes());
        Request(hasher.finish() ^ id)
    }
}

impl Seen {
    /// Returns `None` for a request that is new or forgotten.
    pub(crate) fn outcome(&self, request: Request) -> Option<Outcome> {
        self.known.get(&request)?;
        let other = self.other_outcomes.get(&request).cloned();
        other.or(Some(Outcome::Ended(Ok(Bytes::new()))))
    }

    pub(crate) fn begin(&mut self, request: Request) {
        if self.order.len() >= REMEMBERED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
            self.other_outcomes.remove(&oldest);
        }
        self.order.push_back(request);
        self.known.insert(request);
        self.other_outcomes.insert(request, Outcome::Running);
    }

    pub(crate) fn end(&mut self, request: Request, result: Result<Bytes, String>) {
        let is_known = self.other_outcomes.remove(&request).is_some();
        if is_known && !result.as_ref().is_ok_and(Bytes::is_empty) {
            self.other_outcomes.insert(request, Outcome::Ended(result));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outcome_is_kept_for_its_own_sender() {
        let results = [Ok(Bytes::new()), Ok("reply".into()), Err("full".to_owned())];
        let mut seen = Seen::default();
        for (id, result) in (0..).zip(results) {
            let request = Request::new("a", id);
            assert_eq!(seen.outcome(request), None);
            seen.begin(request);
            assert_eq!(seen.outcome(request), Some(Outcome::Running));
            seen.end(request, result.clone());
            assert_eq!(seen.outcome(request), Some(Outcome::Ended(result)));
            assert_eq!(seen.outcome(Request::new("b", id)), None);
        }
    }

    #[test]
    fn the_oldest_request_is_forgotten_also_if_it_ends_later() {
        let mut seen = Seen::default();
        (0..=REMEMBERED_MAX as u64).for_each(|id| seen.begin(Request::new("a", id)));
        seen.end(Request::new("a", 0), Err("late".to_owned()));
        let outcomes = [0, 1].map(|id| seen.outcome(Request::new("a", id)));
        assert_eq!(outcomes, [None, Some(Outcome::Running)]);
        assert_eq!(seen.other_outcomes.len(), REMEMBERED_MAX);
    }
}
