//! The discovery on which clustered components depend. A member of a cluster is ready when all of it has answered, and
//! the answers have reached these components.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::live::Given;
use super::node::{Node, Role};
use alloy_component::{Changes, Health};
use alloy_config::{Body, Decode, decode_block};
use alloy_ownership::{Ownership, Sharing};

/// The interval of the reports while a discovery has not answered. An empty answer changes no exports, so it does not
/// wake the graph.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The interval while a discovery fails. Until the next report, this member stands in for no other.
const OUTDATED_INTERVAL: Duration = Duration::from_secs(1);

/// Tells the cluster which discovery the member waits for, and whether and how fast each clustered component learns of changes.
/// Returns the time until the next report, if the member waits for an answer.
pub(super) fn report(nodes: &[Node], changes: &Changes, ownership: &Ownership) -> Option<Duration> {
    ownership.set_receivers(&|id| needed_by(nodes, id));
    let clustered = ownership.clustered_components();
    // Each node comes after those that it needs.
    let mut intervals: Vec<Duration> = Vec::with_capacity(nodes.len());
    let mut outdated: Vec<bool> = Vec::with_capacity(nodes.len());
    let mut is_any_outdated = false;
    for node in nodes {
        let health = match &node.role {
            Role::Component(live) => Some(&live.context.health),
            _ => None,
        };
        let own = health.map_or(Duration::ZERO, Health::refresh_interval);
        // Only a discovery has an interval.
        let is_failing = !own.is_zero() && health.is_some_and(Health::fails_altogether);
        let is_outdated = is_failing || node.needs.iter().any(|(_, need)| outdated[*need]);
        let interval = node
            .needs
            .iter()
            .map(|(_, need)| intervals[*need])
            .fold(own, Duration::max);
        if clustered.contains(&node.id) {
            ownership.set_refresh_interval(&node.id, interval);
            ownership.set_outdated(&node.id, is_outdated);
            is_any_outdated |= is_outdated;
        }
        intervals.push(interval);
        outdated.push(is_outdated);
    }
    let mut is_needed = vec![false; nodes.len()];
    let mut awaited = Vec::new();
    let is_joining = ownership.is_joining();
    for (index, node) in nodes.iter().enumerate().rev() {
        // The components in a `foreach` exist only after its discovery has answered, and may be clustered.
        if !(is_needed[index]
            || clustered.contains(&node.id)
            || is_joining && has_clustering(node)
            || matches!(node.role, Role::Shape | Role::Keys))
        {
            continue;
        }
        node.needs
            .iter()
            .for_each(|(_, need)| is_needed[*need] = true);
        if let Role::Component(live) = &node.role
            && (live.context.health.is_discovering() || changes.has_exports_of(&node.id))
        {
            awaited.push(node.id.clone());
        }
    }
    match ownership.report_discovery(awaited) {
        true => Some(CHECK_INTERVAL),
        false => is_any_outdated.then_some(OUTDATED_INTERVAL),
    }
}

/// Returns true if a component has enabled its block `clustering`. Some components tell the cluster of that only from their
/// task, which may not have run yet.
fn has_clustering(node: &Node) -> bool {
    let Role::Component(live) = &node.role else {
        return false;
    };
    let Given { block, scope, .. } = live.given();
    decode_block(&block, &scope).is_ok_and(|Clustering(sharing)| sharing == Sharing::Clustered)
}

/// The block `clustering` of any component.
struct Clustering(Sharing);

impl Decode for Clustering {
    fn decode(body: &mut Body<'_>) -> Self {
        body.skip_rest();
        let sharing = body.has_block("clustering").then(|| {
            body.block_or_empty("clustering", |block| {
                block.skip_rest();
                Sharing::decode(block)
            })
        });
        Clustering(sharing.unwrap_or_default())
    }
}

/// Returns all nodes to which a component refers, also through others. Its receivers are among them.
fn needed_by(nodes: &[Node], id: &str) -> Option<BTreeSet<Arc<str>>> {
    let mut open = vec![nodes.iter().position(|node| &*node.id == id)?];
    let mut found = BTreeSet::new();
    while let Some(index) = open.pop() {
        if found.insert(index) {
            open.extend(nodes[index].needs.iter().map(|(_, need)| *need));
        }
    }
    Some(
        found
            .into_iter()
            .map(|index| nodes[index].id.clone())
            .collect(),
    )
}
