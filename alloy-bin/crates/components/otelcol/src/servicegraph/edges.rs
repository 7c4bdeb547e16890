//! Requests of which one side is known. They wait for the other side, but not for long.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use alloy_system::memory::StateShare;

/// The memory of a request without its texts: its places in the table and in the queue, each half empty, and its key twice.
const EDGE_BYTES: usize = 768;
/// The memory of a dimension without its texts.
const DIMENSION_BYTES: usize = 96;

/// The trace, and the span of the client. A message can have several consumers, so the span of one that has a link follows that of the producer.
pub(super) type Key = (Vec<u8>, Vec<u8>);
/// The bytes in the ID of a span.
pub(super) const SPAN_ID_BYTES: usize = 8;

/// A request from one service to another.
#[derive(Debug, Default, Clone)]
pub(super) struct Edge {
    pub(super) client: String,
    pub(super) server: String,
    pub(super) connection: &'static str,
    /// Durations in seconds.
    pub(super) client_duration: f64,
    pub(super) server_duration: f64,
    pub(super) has_failed: bool,
    /// The additional dimensions with their values.
    pub(super) dimensions: Vec<(String, String)>,
    /// The name that the client has for the server.
    pub(super) peer: Option<String>,
    /// The side that has sent no span, if that is marked.
    pub(super) virtual_node: &'static str,
    /// True for a producer that a link has led to. It waits on for further consumers.
    pub(super) is_linked: bool,
}

impl Edge {
    fn is_complete(&self) -> bool {
        !self.client.is_empty() && !self.server.is_empty()
    }

    fn bytes(&self) -> usize {
        let dimensions = self.dimensions.iter();
        let dimensions = dimensions.map(|(name, value)| DIMENSION_BYTES + name.len() + value.len());
        let names =
            self.client.len() + self.server.len() + self.peer.as_ref().map_or(0, String::len);
        EDGE_BYTES + names + dimensions.sum::<usize>()
    }

    /// Adds what is known about the same request elsewhere.
    pub(super) fn join(&mut self, other: Edge) {
        if self.client.is_empty() {
            (self.client, self.client_duration, self.peer) =
                (other.client, other.client_duration, other.peer);
        }
        if self.server.is_empty() {
            (self.server, self.server_duration) = (other.server, other.server_duration);
        }
        if self.connection.is_empty() {
            self.connection = other.connection;
        }
        self.has_failed |= other.has_failed;
        for (name, value) in other.dimensions {
            if !self.dimensions.iter().any(|(known, _)| *known == name) {
                self.dimensions.push((name, value));
            }
        }
    }
}

/// The requests, oldest first.
#[derive(Default)]
pub(super) struct Edges {
    waiting: HashMap<Key, (Instant, Edge)>,
    /// The keys with their times. A request that is complete may still have an entry.
    order: VecDeque<(Instant, Key)>,
    /// The memory of the waiting requests, which `memory` follows.
    bytes: usize,
    memory: StateShare,
}

/// The number of entries of complete requests that are always allowed, so that few requests cost no search.
const SPARE: usize = 1000;

/// The state of a request after one of its spans was added.
#[derive(Debug)]
pub(super) enum Pairing {
    Complete(Edge),
    Waiting,
    /// There are too many requests, or there is no memory for more.
    Dropped,
}

impl Edges {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Changes the request with this key, or a new one.
    pub(super) fn update(
        &mut self,
        key: Key,
        most: usize,
        now: Instant,
        change: impl FnOnce(&mut Edge),
    ) -> Pairing {
        let known = self.remove(&key);
        let is_new = known.is_none();
        let (since, mut edge) = known.unwrap_or_else(|| (now, Edge::default()));
        change(&mut edge);
        if edge.is_complete() {
            return Pairing::Complete(edge);
        }
        if is_new
            && (self.waiting.len() >= most || self.bytes + edge.bytes() > self.memory.bytes_max())
        {
            return Pairing::Dropped;
        }
        if is_new {
            self.order.push_back((now, key.clone()));
            self.forget_complete();
        }
        self.set_bytes(self.bytes + edge.bytes());
        self.waiting.insert(key, (since, edge));
        Pairing::Waiting
    }

    /// Returns the producer to which the consumer with this key has a link, if it waits.
    pub(super) fn linked_producer(&mut self, (trace, spans): &Key) -> Option<Edge> {
        let (span, _) = spans
            .split_at_checked(SPAN_ID_BYTES)
            .filter(|(_, own)| !own.is_empty())?;
        let (_, producer) = self.waiting.get_mut(&(trace.clone(), span.to_vec()))?;
        producer.is_linked = !producer.client.is_empty();
        producer.is_linked.then(|| producer.clone())
    }

    fn remove(&mut self, key: &Key) -> Option<(Instant, Edge)> {
        let (since, edge) = self.waiting.remove(key)?;
        self.set_bytes(self.bytes - edge.bytes());
        Some((since, edge))
    }

    fn set_bytes(&mut self, bytes: usize) {
        self.bytes = bytes;
        self.memory.set(bytes);
    }

    /// Removes the entries of complete requests when most entries are such.
    fn forget_complete(&mut self) {
        if self.order.len() > 2 * self.waiting.len() + SPARE {
            let waits = |(since, key): &(Instant, Key)| {
                self.waiting
                    .get(key)
                    .is_some_and(|(begun, _)| begun == since)
            };
            self.order.retain(waits);
        }
    }

    /// Removes and returns the requests with these keys.
    pub(super) fn take(&mut self, is_wanted: impl Fn(&Key) -> bool) -> Vec<(Key, Edge)> {
        let taken = self.waiting.extract_if(|key, _| is_wanted(key));
        let taken: Vec<_> = taken.map(|(key, (_, edge))| (key, edge)).collect();
        let freed: usize = taken.iter().map(|(_, edge)| edge.bytes()).sum();
        self.set_bytes(self.bytes - freed);
        taken
    }

    /// Removes the oldest request if it has waited for the whole time.
    pub(super) fn expire(&mut self, age_max: Duration, now: Instant) -> Option<(Key, Edge)> {
        while self
            .order
            .front()
            .is_some_and(|(since, _)| now.duration_since(*since) >= age_max)
        {
            let (since, key) = self.order.pop_front()?;
            // The request may be complete, and its key may belong to a later one.
            if self
                .waiting
                .get(&key)
                .is_some_and(|(begun, _)| *begun == since)
            {
                let (_, edge) = self.remove(&key)?;
                return Some((key, edge));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_wait_only_as_far_as_there_is_memory_and_give_it_back() {
        let (pool, now) = (
            alloy_system::memory::StatePool::new(1 << 20),
            Instant::now(),
        );
        let mut edges = Edges {
            memory: pool.share(),
            ..Edges::default()
        };
        for number in 0..100_u8 {
            let key = (vec![number], Vec::new());
            edges.update(key, 1000, now, |edge| edge.client = "a".repeat(100_000));
        }
        assert!((2..=10).contains(&edges.len()), "{}", edges.len());
        assert_eq!(edges.take(|(trace, _)| trace == &[0]).len(), 1);
        while edges.expire(Duration::ZERO, now).is_some() {}
        assert_eq!(pool.used_bytes(), 0);
    }

    #[test]
    fn complete_requests_take_no_room() {
        let (mut edges, now) = (Edges::default(), Instant::now());
        for number in 0..10_000_u32 {
            let key = (number.to_le_bytes().to_vec(), Vec::new());
            edges.update(key.clone(), 10, now, |edge| {
                "a".clone_into(&mut edge.client)
            });
            let outcome = edges.update(key, 10, now, |edge| "b".clone_into(&mut edge.server));
            assert!(matches!(outcome, Pairing::Complete(_)));
        }
        assert!(
            edges.len() == 0 && edges.order.len() <= SPARE + 1,
            "{}",
            edges.order.len()
        );
        edges.update(Key::default(), 10, now, |edge| {
            "a".clone_into(&mut edge.client)
        });
        assert!(
            edges.expire(Duration::ZERO, now).is_some(),
            "what waits is still found"
        );
    }
}
