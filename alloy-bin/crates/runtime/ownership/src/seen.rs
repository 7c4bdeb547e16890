//! [`Seen`]: the latest requests of other members, so that none is taken twice.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};

use bytes::Bytes;

/// The number of requests that a recipient remembers at least. A request is repeated for a few seconds, and each of them has
/// many spans.
const REMEMBERED_MIN: usize = 16_384;
/// The number of requests that are forgotten together. Sorted blocks take 136 KiB, and a hash table with a queue up to five
/// times as much.
const BLOCK_REQUESTS: usize = 1024;

/// The identity of a request. The IDs of a process begin at a random number, so those of two senders do not meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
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
    /// Each block is sorted, and the first one has the newest requests.
    blocks: VecDeque<Vec<Request>>,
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
        let mut blocks = self.blocks.iter();
        blocks.find(|block| block.binary_search(&request).is_ok())?;
        let other = self.other_outcomes.get(&request).cloned();
        other.or(Some(Outcome::Ended(Ok(Bytes::new()))))
    }

    pub(crate) fn begin(&mut self, request: Request) {
        let is_full = |block: &Vec<Request>| block.len() == BLOCK_REQUESTS;
        if self.blocks.front().is_none_or(is_full) {
            self.begin_block();
        }
        let newest = &mut self.blocks[0];
        newest.insert(newest.partition_point(|other| *other < request), request);
        self.other_outcomes.insert(request, Outcome::Running);
    }

    pub(crate) fn end(&mut self, request: Request, result: Result<Bytes, String>) {
        let is_known = self.other_outcomes.remove(&request).is_some();
        if is_known && !result.as_ref().is_ok_and(Bytes::is_empty) {
            self.other_outcomes.insert(request, Outcome::Ended(result));
        }
    }

    fn begin_block(&mut self) {
        if self.blocks.len() > REMEMBERED_MIN / BLOCK_REQUESTS {
            for request in self.blocks.pop_back().into_iter().flatten() {
                self.other_outcomes.remove(&request);
            }
        }
        self.blocks.push_front(Vec::with_capacity(BLOCK_REQUESTS));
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
    fn the_oldest_requests_are_forgotten_also_if_they_end_later() {
        let request = |id: usize| Request::new(["a", "b", "c"][id % 3], id as u64);
        let mut seen = Seen::default();
        let last = REMEMBERED_MIN + BLOCK_REQUESTS;
        (0..=last).for_each(|id| seen.begin(request(id)));
        seen.end(request(0), Err("late".to_owned()));
        for id in 0..=last + 1 {
            let expected = (BLOCK_REQUESTS..=last).contains(&id);
            let expected = expected.then_some(Outcome::Running);
            assert_eq!(seen.outcome(request(id)), expected, "{id}");
        }
        assert_eq!(seen.other_outcomes.len(), REMEMBERED_MIN + 1);
    }
}
