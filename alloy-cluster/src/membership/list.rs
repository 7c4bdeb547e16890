//! [`MemberList`]: members that come from a list of the program, and not from gossip.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;

use super::swim::check_metadata;
use crate::error::Error;
use crate::membership::{Member, Membership, Node, NodeName, Phase, Solo, View};

/// The members that a list of your program names, such as the ready pods of a Kubernetes Service. It uses no network. It is
/// cheap to clone, and all clones refer to the same list.
///
/// Give it to [`OwnedKeys`](crate::OwnedKeys), or to a pipeline with positions. Each listed member is active and has one share
/// of the keys. This member owns nothing while the list lacks it, because the others then own its keys.
///
/// The members tell each other nothing. So a key has two owners or none while their lists differ, and the keys of a member
/// that has died or left run nowhere until the lists drop it.
///
/// ```
/// use alloy_cluster::{MemberList, Membership};
///
/// let members = MemberList::new("pod-0");
/// members.set(["pod-0", "pod-1"]); // Call this again whenever your list changes.
/// assert_eq!(members.view().members().len(), 2);
/// ```
#[derive(Debug, Clone)]
pub struct MemberList(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The view, and the tasks that wait for the next one.
    views: Solo,
    listed: Mutex<Listed>,
}

#[derive(Debug)]
struct Listed {
    names: BTreeSet<NodeName>,
    /// This member as it is while the list names it. `None` after it has left.
    me: Option<Member>,
}

impl MemberList {
    /// Creates an empty list. `me` is the name of this member, as the list will have it.
    pub fn new(me: impl Into<NodeName>) -> Self {
        let me = active(me.into());
        let views = Solo::new(Member {
            phase: Phase::Joining,
            ..me.clone()
        });
        let listed = Mutex::new(Listed {
            names: BTreeSet::new(),
            me: Some(me),
        });
        MemberList(Arc::new(Inner { views, listed }))
    }

    /// Replaces the names of the members. Their order does not matter.
    pub fn set(&self, names: impl IntoIterator<Item = impl Into<NodeName>>) {
        let names = names.into_iter().map(Into::into).collect();
        self.change(|listed| listed.names = names);
    }

    fn change(&self, change: impl FnOnce(&mut Listed)) {
        let listed = self.0.listed.lock();
        let mut listed = listed.expect("no code panics while holding it");
        change(&mut listed);
        let others = listed.names.iter().filter(|name| *name != self.me());
        let mut members = Vec::from_iter(others.cloned().map(active));
        if let Some(mut me) = listed.me.clone() {
            if !listed.names.contains(self.me()) {
                me.phase = Phase::Joining;
            }
            members.push(me);
        }
        members.sort_by(|one, other| one.node.name.cmp(&other.node.name));
        self.0.views.replace(|_| members);
    }
}

#[async_trait]
impl Membership for MemberList {
    fn me(&self) -> &NodeName {
        self.0.views.me()
    }

    fn view(&self) -> Arc<View> {
        self.0.views.view()
    }

    async fn changed(&self, seen: u64) -> Arc<View> {
        self.0.views.changed(seen).await
    }

    /// Sets the phase that this member has in its own view while the list names it.
    async fn set_phase(&self, phase: Phase) {
        self.change(|listed| listed.me.iter_mut().for_each(|me| me.phase = phase));
    }

    async fn set_metadata(&self, metadata: &[u8]) -> Result<(), Error> {
        check_metadata(metadata)?;
        self.change(|listed| {
            if let Some(me) = &mut listed.me {
                me.metadata = metadata.into();
            }
        });
        Ok(())
    }

    async fn leave(&self) {
        self.change(|listed| listed.me = None);
    }
}

/// Returns a member without an address.
fn active(name: NodeName) -> Member {
    let node = Node {
        name,
        address: ([0, 0, 0, 0], 0).into(),
        incarnation: 0,
    };
    Member {
        phase: Phase::Active,
        ..Member::new(node)
    }
}
