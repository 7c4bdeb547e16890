//! How a node finds its cluster: it looks up the configured places, contacts the addresses, and waits for an answer
//! before it becomes active.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::Driver;
use crate::lock::lock;
use crate::membership::{ClusterEvent, Phase};

/// Interval at which the addresses to join are contacted while this node is alone.
const LONELY_REJOIN_INTERVAL: Duration = Duration::from_secs(1);
/// Time without an answer from the addresses to join, after which an event reports this.
const JOIN_PATIENCE: Duration = Duration::from_secs(3);
/// Time in which only the addresses to join are contacted. Those of a hint are older, and may belong to namesakes by now.
const HINT_DELAY: Duration = Duration::from_millis(500);
/// The time that a program needs before its driver runs, and after the wait until its keys run.
const START_TIME: Duration = Duration::from_secs(1);

const NO_ANSWER: &str = "nobody has answered yet";

impl Driver {
    pub(super) fn rejoin_pause(&self) -> Duration {
        match self.swim.view().members().len() {
            1 => self.rejoin_interval.min(LONELY_REJOIN_INTERVAL),
            _ => self.rejoin_interval,
        }
    }

    pub(super) fn look_up(&mut self) {
        let is_alone = self.swim.view().members().len() == 1;
        let is_late = self.started.elapsed() > JOIN_PATIENCE;
        if !is_alone {
            self.is_lonely_told = false;
        } else if is_late && !self.is_lonely_told && !self.join.is_empty() {
            self.is_lonely_told = true;
            let problem = self.swim.problems(Instant::now()).into_iter().next();
            let reason = problem.map_or(NO_ANSWER.to_owned(), |problem| problem.to_string());
            let tried: Vec<&str> = self.join.iter().map(|(text, _)| text.as_str()).collect();
            self.tell(ClusterEvent::JoinFailed {
                address: tried.join(", "),
                reason,
            });
        }
        if self.expected.is_empty() || self.started.elapsed() >= HINT_DELAY {
            self.follow_hint();
        }
        if !self.lookups.is_empty() {
            return;
        }
        self.checks.candidates.clear();
        for (text, place) in self.join.clone() {
            let lookup = self.lookup;
            self.lookups.spawn(async move {
                let found = place.resolve(lookup).await;
                (text, found)
            });
        }
    }

    pub(super) fn handle_lookup(&mut self, address: String, found: io::Result<Vec<SocketAddr>>) {
        let error = self.join_error(&found);
        lock(&self.counters.join_errors).insert(address.clone(), error);
        match found {
            Ok(addresses) => {
                self.unresolved.remove(&address);
                let mine = self.swim.view().address(&self.receiver.me);
                if addresses.iter().all(|found| Some(*found) == mine) {
                    self.expected.remove(&address);
                } else {
                    self.expected.insert(address);
                }
                self.checks.candidates.extend(&addresses);
                self.swim.handle_join(Instant::now(), &addresses);
            }
            Err(error) => {
                self.expected.insert(address.clone());
                if self.unresolved.insert(address.clone()) {
                    self.tell(ClusterEvent::JoinFailed {
                        address,
                        reason: error.to_string(),
                    });
                }
            }
        }
        if self
            .expected
            .iter()
            .all(|place| self.unresolved.contains(place))
        {
            self.follow_hint();
        }
        self.publish_lookups();
    }

    /// Returns the reason why a place with this result has led to no member.
    fn join_error(&self, found: &io::Result<Vec<SocketAddr>>) -> String {
        let addresses = match found {
            Ok(addresses) => addresses,
            Err(error) => return error.to_string(),
        };
        let mine = self.swim.view().address(&self.receiver.me);
        if addresses.iter().all(|found| Some(*found) == mine) {
            return "it leads to no other node".to_owned();
        }
        let mut problems = self.swim.problems(Instant::now()).into_iter();
        let problem = problems.find(|problem| addresses.contains(&problem.address));
        problem.map_or(NO_ANSWER.to_owned(), |problem| problem.to_string())
    }

    fn follow_hint(&mut self) {
        if !self.swim.is_joined() && !self.hint.is_empty() {
            self.swim.handle_hint(Instant::now(), &self.hint);
        }
    }

    /// Returns true unless the places to join show that this node's cluster is elsewhere. Two clusters can have the same
    /// names, such as `alloy-0`, and one can get an address of the other.
    pub(super) fn may_be_of_own_cluster(&self, address: SocketAddr) -> bool {
        let is_alone = self.swim.view().members().len() == 1;
        self.expected.is_empty()
            || self.checks.candidates.contains(&address)
            || is_alone && self.started.elapsed() > JOIN_PATIENCE
    }

    pub(super) fn publish_lookups(&self) {
        let set = |flag: &AtomicBool, is_so| flag.store(is_so, Ordering::Relaxed);
        set(&self.counters.has_candidates, !self.expected.is_empty());
        set(&self.counters.has_unresolved, !self.unresolved.is_empty());
    }

    /// Makes this node wait for the members that it is told to join, so that it works within the isolation time from its start.
    #[doc(hidden)]
    pub fn wait_as_newcomer(&mut self) {
        self.join_timeout = self.isolation_patience.saturating_sub(START_TIME);
    }

    /// Returns how long this node waits for other members before it continues without them.
    pub(super) fn patience(&self) -> Duration {
        let finds_only_itself = !self.join.is_empty() && self.expected.is_empty();
        if self.hint.is_empty() || finds_only_itself {
            self.join_timeout
        } else {
            self.join_timeout.max(self.isolation_patience)
        }
    }

    /// Makes this node active if a caller has requested it and there is no reason to wait for other
    /// members.
    pub(super) fn activate(&mut self) {
        let is_late = self.started.elapsed() >= self.patience();
        let has_nobody_to_wait_for = self.hint.is_empty() && self.expected.is_empty();
        let is_ready = self.swim.is_joined() || is_late || has_nobody_to_wait_for;
        if self.waiting.is_empty() || !is_ready {
            return;
        }
        if !self.swim.is_joined() && !self.hint.is_empty() {
            self.tell(ClusterEvent::StartedAlone {
                known: self.hint.len(),
            });
            self.hint.clear();
        }
        self.swim.set_phase(Instant::now(), Phase::Active);
        self.publish_view();
        for done in self.waiting.drain(..) {
            let _gone = done.send(());
        }
    }
}
