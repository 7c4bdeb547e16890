//! The latest changes in the cluster. Each change is logged in one line, and the newest are kept
//! for later requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;

use alloy_cluster::ClusterEvent;
use alloy_cluster::membership::ProblemKind;
use serde::Serialize;

use super::deaths::{DeadMember, Deaths};
use crate::lock::lock;

/// The number of changes that are kept.
const KEPT: usize = 256;

/// One change, as this node saw it.
#[derive(Debug, Clone, Serialize)]
pub struct Change {
    /// The time by this node's clock (RFC 3339).
    pub time: String,
    /// The severity: `info`, `warn`, `error`.
    pub level: &'static str,
    /// The kind of change, in human-readable form.
    pub what: &'static str,
    /// The member concerned; empty if it is this node or no particular member.
    pub member: String,
    /// More details; may be empty.
    pub detail: String,
}

impl Change {
    /// The text of `what` for a member that does not answer any more.
    pub const MEMBER_DOWN: &'static str = "a member is down";
    pub(crate) const MEMBER_LEFT: &'static str = "a member has left";
    const MEMBER_UP: &'static str = "a member is up";
    const MEMBER_RESTARTED: &'static str = "a member has restarted";
    const PHASE_CHANGED: &'static str = "a member's phase has changed";

    /// Returns the change as one sentence, such as `c became active`.
    pub fn sentence(&self) -> String {
        let Change {
            what,
            member,
            detail,
            ..
        } = self;
        match *what {
            Self::MEMBER_UP => format!("{member} joined from {detail}"),
            Self::MEMBER_RESTARTED => format!("{member} restarted at {detail}"),
            Self::MEMBER_LEFT => format!("{member} left"),
            Self::MEMBER_DOWN => format!("{member} stopped answering at {detail}"),
            Self::PHASE_CHANGED if detail == "active" => format!("{member} became active"),
            Self::PHASE_CHANGED => format!("{member} began {detail}"),
            _ => {
                let mut sentence = (*what).to_owned();
                if !member.is_empty() {
                    sentence += &format!(" ({member})");
                }
                if !detail.is_empty() {
                    sentence += &format!(": {detail}");
                }
                sentence
            }
        }
    }

    /// Returns the time since the change.
    pub(crate) fn age(&self) -> Option<std::time::Duration> {
        jiff::Timestamp::now()
            .duration_since(self.time.parse().ok()?)
            .try_into()
            .ok()
    }
}

/// The newest changes and their total number.
#[derive(Default)]
pub(crate) struct History(Mutex<Changes>);

#[derive(Default)]
struct Changes {
    /// The newest changes, oldest first.
    newest: VecDeque<Change>,
    /// The number of changes since the start.
    count: u64,
    /// The number of events of each of the kinds in [`kind`].
    kinds: BTreeMap<&'static str, u64>,
    deaths: Deaths,
}

/// The kinds of events that Alloy counts, by their names there.
pub(crate) const KINDS: [&str; 4] = ["node_join", "node_leave", "node_update", "node_conflict"];

fn kind(event: &ClusterEvent) -> Option<&'static str> {
    match event {
        ClusterEvent::MemberUp(_) => Some("node_join"),
        ClusterEvent::MemberLeft(_) | ClusterEvent::MemberDown(_) => Some("node_leave"),
        ClusterEvent::MemberReplaced(_) | ClusterEvent::MemberPhase { .. } => Some("node_update"),
        ClusterEvent::NameTaken(_) => Some("node_conflict"),
        _ => None,
    }
}

impl History {
    /// Logs a change and keeps it.
    pub(crate) fn note(&self, event: &ClusterEvent) {
        let change = change(event);
        let Change {
            level,
            what,
            member,
            detail,
            ..
        } = &change;
        // The list of problems has the other warnings as long as their state lasts.
        let is_single_event = matches!(
            event,
            ClusterEvent::Rejoined
                | ClusterEvent::Isolated { .. }
                | ClusterEvent::ViewsDiffer { .. }
                | ClusterEvent::TooSmall { .. }
        );
        match *level {
            "warn" if is_single_event => tracing::warn!(member, detail, "{what}"),
            "error" => tracing::error!(problem = false, member, detail, "{what}"),
            "warn" => tracing::warn!(problem = false, member, detail, "{what}"),
            _ => tracing::info!(member, detail, "{what}"),
        }
        if let Some(kind) = kind(event) {
            *lock(&self.0).kinds.entry(kind).or_default() += 1;
        }
        lock(&self.0)
            .deaths
            .handle_event(event, jiff::Timestamp::now());
        self.keep(change);
    }

    pub(crate) fn dead_members(&self) -> Vec<DeadMember> {
        lock(&self.0).deaths.list(jiff::Timestamp::now())
    }

    /// Keeps a change without logging it.
    pub(crate) fn keep(&self, change: Change) {
        let mut changes = lock(&self.0);
        if changes.newest.len() == KEPT {
            changes.newest.pop_front();
        }
        changes.newest.push_back(change);
        changes.count += 1;
    }

    /// Returns the number of events of one of the [`KINDS`].
    pub(crate) fn count_of(&self, kind: &str) -> u64 {
        lock(&self.0).kinds.get(kind).copied().unwrap_or_default()
    }

    pub(crate) fn newest(&self) -> Vec<Change> {
        lock(&self.0).newest.iter().cloned().collect()
    }

    pub(crate) fn count(&self) -> u64 {
        lock(&self.0).count
    }
}

fn change(event: &ClusterEvent) -> Change {
    let new_change = |level, what, member: &dyn ToString, detail: String| Change {
        time: format!("{:.3}", jiff::Timestamp::now()),
        level,
        what,
        member: member.to_string(),
        detail,
    };
    let of_this = |level, what, detail: String| new_change(level, what, &"", detail);
    match event {
        ClusterEvent::MemberUp(node) => new_change(
            "info",
            Change::MEMBER_UP,
            &node.name,
            node.address.to_string(),
        ),
        ClusterEvent::MemberReplaced(node) => new_change(
            "info",
            Change::MEMBER_RESTARTED,
            &node.name,
            node.address.to_string(),
        ),
        ClusterEvent::MemberPhase { name, phase } => new_change(
            "info",
            Change::PHASE_CHANGED,
            name,
            phase.as_str().to_owned(),
        ),
        ClusterEvent::MemberLeft(node) => {
            new_change("info", Change::MEMBER_LEFT, &node.name, String::new())
        }
        ClusterEvent::MemberDown(node) => new_change(
            "warn",
            Change::MEMBER_DOWN,
            &node.name,
            node.address.to_string(),
        ),
        ClusterEvent::Rejoined => of_this(
            "warn",
            "the other members had declared this one dead; it has joined again",
            String::new(),
        ),
        ClusterEvent::NameTaken(node) => new_change(
            "error",
            "another node runs under this node's name; this one has withdrawn",
            &node.name,
            node.address.to_string(),
        ),
        ClusterEvent::ForeignCluster(address) => of_this(
            "warn",
            "packets of another cluster are refused (--cluster.name, --cluster.installation)",
            address.to_string(),
        ),
        ClusterEvent::Problem(problem) => {
            let member = problem.name.as_ref().map_or("", |name| name.as_str());
            new_change(
                "warn",
                problem_name(&problem.kind),
                &member,
                problem.to_string(),
            )
        }
        ClusterEvent::Solved(problem) => {
            let member = problem.name.as_ref().map_or("", |name| name.as_str());
            new_change(
                "info",
                "a problem with another node has ended",
                &member,
                problem.kind.as_str().to_owned(),
            )
        }
        ClusterEvent::JoinFailed { address, reason } => of_this(
            "warn",
            "cannot join; trying again",
            format!("{address}: {reason}"),
        ),
        ClusterEvent::Isolated { others, patience } => of_this(
            "warn",
            "no other member answers; this one keeps only its own targets and files for now",
            format!(
                "{others} other members have fallen silent; this one takes over their work after at most {patience:?}"
            ),
        ),
        ClusterEvent::Reconnected => of_this("info", "other members answer again", String::new()),
        ClusterEvent::ViewsDiffer { with } => new_change(
            "warn",
            "another member's list of members has differed from this one's for more than 10 s",
            with,
            String::new(),
        ),
        ClusterEvent::InTheClear => of_this(
            "info",
            "the cluster has no key; its packets travel in the clear",
            String::new(),
        ),
        ClusterEvent::StartedAlone { known } => of_this(
            "warn",
            "none of the members of the last run answers; this one starts without them",
            format!("{known} were known"),
        ),
        ClusterEvent::TooSmall { members, wanted } => of_this(
            "warn",
            "too few members have joined in time; this one starts anyway (--cluster.wait-timeout)",
            format!("{members} of {wanted}"),
        ),
        other => of_this("info", "the cluster has changed", format!("{other:?}")),
    }
}

/// Returns a fixed sentence for each kind of problem. The detail says what to do.
fn problem_name(kind: &ProblemKind) -> &'static str {
    match kind {
        ProblemKind::OtherVersion { .. } => "a node of another version cannot join this one",
        ProblemKind::TooOld { .. } => "a node of an older release is refused",
        ProblemKind::OtherKey => "packets with another key are refused (--cluster.keys-file)",
        ProblemKind::PacketsBlocked => "UDP is blocked between this node and another one",
        ProblemKind::StreamsBlocked { .. } => "TCP is blocked between this node and a member",
        ProblemKind::ClockDiffers { .. } => "a member's clock differs from this node's",
        ProblemKind::OtherSharder | ProblemKind::OtherOptions => {
            "a member distributes targets in another way than this node"
        }
        _ => "another node cannot work with this one",
    }
}
