//! [`Context`]: the cluster as the parts of a dispatcher see it, and their output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::types::{Action, DeliveryOptions};
use super::wire::Message;
use crate::dispatch::backlogs::Backlogs;
use crate::membership::{Node, NodeName, Phase, View};

/// The state that all parts of a dispatcher share.
pub(super) struct Context {
    pub(super) now: Instant,
    pub(super) me: NodeName,
    pub(super) options: DeliveryOptions,
    pub(super) view: Arc<View>,
    pub(super) backlogs: Backlogs,
    pub(super) actions: VecDeque<Action>,
    pub(super) messages: VecDeque<(NodeName, Bytes)>,
    random: StdRng,
}

impl Context {
    pub(super) fn new(now: Instant, me: NodeName, options: DeliveryOptions, seed: u64) -> Self {
        Context {
            now,
            backlogs: Backlogs::new(now, me.clone(), options.backlog_wait),
            me,
            options,
            view: Arc::new(View::new(0, Vec::new())),
            actions: VecDeque::new(),
            messages: VecDeque::new(),
            random: StdRng::seed_from_u64(seed),
        }
    }

    pub(super) fn random(&mut self) -> u64 {
        self.random.random()
    }

    pub(super) fn send(&mut self, to: &NodeName, message: &Message) {
        self.messages.push_back((to.clone(), message.encode()));
    }

    /// Returns true if this process of a member is in the view.
    pub(super) fn is_present(&self, node: &Node) -> bool {
        let member = self.view.member(&node.name);
        member.is_some_and(|member| member.node.incarnation == node.incarnation)
    }

    pub(super) fn is_leaving(&self, name: &NodeName) -> bool {
        let member = self.view.member(name);
        member.is_some_and(|member| member.phase == Phase::Leaving)
    }

    /// Returns true if the member has the destination, and has not withdrawn from it.
    pub(super) fn takes_part(&self, name: &NodeName) -> bool {
        self.backlogs.present().any(|(other, _)| other == name)
    }

    /// Returns true if the member can store and deliver.
    pub(super) fn is_able(&self, name: &NodeName) -> bool {
        let mut present = self.backlogs.present();
        present.any(|(other, sender_state)| other == name && sender_state.is_able)
    }

    /// Returns true if the member has given up its keys, because it cannot store or deliver.
    pub(super) fn has_given_up(&self, name: &NodeName) -> bool {
        let mut present = self.backlogs.present();
        present.any(|(other, sender_state)| other == name && sender_state.has_given_up)
    }

    /// Returns the members that stay and can hold a copy, the best one first.
    pub(super) fn possible_holders(&self) -> Vec<&Node> {
        let zone = self.view.member(&self.me).map(|me| &me.zone);
        let mut members = Vec::new();
        for (name, _) in self.backlogs.present() {
            if let Some(member) = self.view.member(name)
                && member.phase != Phase::Leaving
            {
                members.push(member);
            }
        }
        // The names are in order, and the one after this member's comes first.
        let before = members.partition_point(|member| member.node.name < self.me);
        members.rotate_left(before);
        let ranked = spread(members, |member| Some(&member.zone) == zone);
        ranked.into_iter().map(|member| &member.node).collect()
    }
}

/// Ranks the members that follow one member. Those in other zones come first. Members of one zone that follow each other
/// begin with different ones, so that the copies are spread.
fn spread<T>(following: Vec<T>, is_in_own_zone: impl Fn(&T) -> bool) -> Vec<T> {
    let neighbours = following.iter().take_while(|member| is_in_own_zone(member));
    let neighbours = neighbours.count();
    let (near, mut far): (Vec<T>, Vec<T>) = following.into_iter().partition(is_in_own_zone);
    if let Some(first) = neighbours.checked_rem(far.len()) {
        far.rotate_left(first);
    }
    far.extend(near);
    far
}

#[cfg(test)]
mod tests {
    use super::spread;

    /// Returns the first choice of each member. A letter is a member's zone.
    fn holders(zones: &str) -> Vec<usize> {
        let zones = zones.as_bytes();
        let choice = |me: usize| {
            let following = (1..zones.len()).map(|step| (me + step) % zones.len());
            spread(following.collect(), |other| zones[*other] == zones[me])[0]
        };
        (0..zones.len()).map(choice).collect()
    }

    #[test]
    fn each_member_holds_one_copy_from_another_zone() {
        assert_eq!(holders("aaa"), [1, 2, 0]);
        assert_eq!(holders("abcabc"), [1, 2, 3, 4, 5, 0]);
        assert_eq!(holders("aaabbb"), [5, 4, 3, 2, 1, 0]);
        assert_eq!(holders("aabbcc"), [3, 2, 5, 4, 1, 0]);
    }
}
