//! [`Context`]: the cluster as the parts of a dispatcher see it, and their output.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::parcel::Message;
use super::types::{Action, DeliveryOptions};
use crate::{Backlogs, Node, NodeName, Phase, View};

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

    /// Returns true if the member can store and deliver.
    pub(super) fn is_able(&self, name: &NodeName) -> bool {
        let mut present = self.backlogs.present();
        present.any(|(other, standing)| other == name && standing.is_able)
    }

    /// Returns the members that stay and can hold a copy, the best one first. Members in other zones come first. Among
    /// equal ones the next name does, so that each member holds one copy.
    pub(super) fn possible_holders(&self) -> Vec<&Node> {
        let zone = self.view.member(&self.me).map(|me| &me.zone);
        let mut ranked = Vec::new();
        for (name, _) in self.backlogs.present() {
            if let Some(member) = self.view.member(name)
                && member.phase != Phase::Leaving
            {
                let rank = (Some(&member.zone) == zone, *name < self.me);
                ranked.push((rank, &member.node));
            }
        }
        // The sort is stable, and the names are in order.
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, node)| node).collect()
    }
}
