//! [`Deaths`]: the members that have stopped answering without having announced that they leave.

use std::collections::VecDeque;

use alloy_cluster::{ClusterEvent, NodeName};
use jiff::{SignedDuration, Timestamp};

/// The time after which a dead member is forgotten. Its machine may be gone for good.
const REMEMBERED: SignedDuration = SignedDuration::from_hours(1);
/// The most members that are remembered as dead, and as having left.
const MEMBERS_MAX: usize = 1024;

/// A member that has died.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadMember {
    /// The member's name.
    pub name: String,
    /// The last address of the member.
    pub address: String,
    /// The time at which this node declared it dead, or learned that.
    pub since: Timestamp,
}

/// The dead members, oldest first. One is dead until it returns, or a member with a new name takes its place.
#[derive(Default)]
pub(crate) struct Deaths {
    dead: VecDeque<DeadMember>,
    /// The members that have left. Their return replaces nobody.
    left: VecDeque<NodeName>,
}

impl Deaths {
    pub(crate) fn handle_event(&mut self, event: &ClusterEvent, now: Timestamp) {
        self.forget_old(now);
        match event {
            ClusterEvent::MemberLeft(node) => {
                self.left.truncate(MEMBERS_MAX - 1);
                self.left.push_front(node.name.clone());
            }
            ClusterEvent::MemberDown(node) => {
                self.dead.truncate(MEMBERS_MAX - 1);
                self.dead.push_back(DeadMember {
                    name: node.name.to_string(),
                    address: node.address.to_string(),
                    since: now,
                });
            }
            ClusterEvent::MemberUp(node) => self.handle_arrival(&node.name),
            _ => {}
        }
    }

    pub(crate) fn list(&mut self, now: Timestamp) -> Vec<DeadMember> {
        self.forget_old(now);
        self.dead.iter().cloned().collect()
    }

    fn handle_arrival(&mut self, name: &NodeName) {
        let known = self.dead.len() + self.left.len();
        self.dead.retain(|dead| dead.name != name.as_str());
        self.left.retain(|left| left != name);
        let is_new = self.dead.len() + self.left.len() == known;
        if is_new {
            self.dead.pop_front();
        }
    }

    fn forget_old(&mut self, now: Timestamp) {
        self.dead
            .retain(|dead| now.duration_since(dead.since) < REMEMBERED);
    }
}

#[cfg(test)]
mod tests {
    use alloy_cluster::Node;

    use super::*;

    /// Each event is a word and a name, and they are ten minutes apart.
    #[track_caller]
    fn check(events: &str, expected: &[&str]) {
        let (mut deaths, mut now) = (Deaths::default(), Timestamp::UNIX_EPOCH);
        for event in events.split(", ") {
            let (what, name) = event.split_once(' ').unwrap();
            let node = Node::new(name, ([10, 0, 0, 1], 1).into());
            let event = match what {
                "up" => ClusterEvent::MemberUp(node),
                "down" => ClusterEvent::MemberDown(node),
                "left" => ClusterEvent::MemberLeft(node),
                _ => ClusterEvent::Reconnected,
            };
            now += SignedDuration::from_mins(10);
            deaths.handle_event(&event, now);
        }
        let names: Vec<String> = deaths.list(now).into_iter().map(|dead| dead.name).collect();
        assert_eq!(names, expected);
    }

    #[test]
    fn only_a_member_that_has_not_announced_its_end_is_dead() {
        check("down a", &["a"]);
        check("left a", &[]);
        check("left a, up a, down a", &["a"]);
    }

    #[test]
    fn a_member_is_dead_until_it_returns_or_is_replaced_or_for_an_hour() {
        check("down a, down b, up b", &["a"]);
        check("down a, down b, up new", &["b"]);
        check("down a, left b, up b", &["a"]);
        check(&format!("down a{}", ", wait x".repeat(5)), &["a"]);
        check(&format!("down a{}", ", wait x".repeat(6)), &[]);
    }
}
