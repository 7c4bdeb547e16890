//! [`Placement`]: gives keys that no member can list, such as traces, the rule of targets for members that cannot work.
//!
//! The component has a handover with a single key, through which its members tell each other their ability.

use alloy_cluster::{Member, Phase};
use alloy_system::storage_watch;

use crate::member::shard::{Shard, Turn};
use crate::member::shards::PLACEMENT;
use crate::member::sharing::Sharing;
use crate::relay::{Relay, Route};
use crate::service::Ownership;

/// The members that can take the data of one component.
pub struct Placement {
    ownership: Ownership,
    shard: Shard,
    is_disk_broken: fn() -> bool,
}

impl Placement {
    /// Creates the placement of a component.
    pub fn new(ownership: &Ownership, component: &str) -> Self {
        let shard = ownership.shard(&format!("{component}{PLACEMENT}"), Sharing::Clustered);
        shard.set_keys(vec![(0, component)]);
        let ownership = ownership.clone();
        Placement {
            ownership,
            shard,
            is_disk_broken: || storage_watch::is_broken_for(None),
        }
    }

    /// Replaces the look at the process's volume, for a test with several members.
    pub fn with_disk(self, is_disk_broken: fn() -> bool) -> Self {
        Placement {
            is_disk_broken,
            ..self
        }
    }

    /// Returns true if this member has given up its keys, and its disk still hangs or fails.
    pub fn is_out_of_order(&self) -> bool {
        let me = self.ownership.member().name();
        (self.is_disk_broken)() && self.shard.core.lock().handover.is_unable(me)
    }

    /// Returns true if another member stays in the cluster, or may do so out of this one's reach.
    pub fn may_another_stay(&self) -> bool {
        let (view, me) = (
            self.ownership.member().view(),
            self.ownership.member().name(),
        );
        let stays = |member: &Member| member.node.name != *me && member.phase != Phase::Leaving;
        view.members().iter().any(stays) || self.shard.keeper().cut_off_since().is_some()
    }

    /// Returns the owners of keys, without the members that cannot work.
    pub fn route(&self, relay: &Relay) -> Route {
        let route = relay.route();
        let inner = self.shard.core.lock();
        route.without(|name| inner.handover.is_unable(name))
    }

    /// Reports that this member has refused data. That counts only if a log is the reason: a burst would hit the next owner, too.
    pub fn report_refusal(&self) {
        if !self.ownership.has_storage_room() {
            self.shard.keeper().report_refusal();
        }
    }

    /// Answers the next request of the handover. Cancelling this is safe.
    pub async fn turn(&self) {
        if let Turn::Stop { key } = self.shard.next().await {
            self.shard.stopped(key, None);
        }
    }
}
