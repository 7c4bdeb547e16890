//! The state of the cluster for the API and the user interface: the members, the owner of each key,
//! and the reasons.

use std::collections::BTreeSet;
use std::sync::Arc;

use alloy_cluster::handovers::{KeyStatus, Placement};
use alloy_cluster::membership::PeerProblem;
use alloy_cluster::{Handover, Member, Phase, View};
use serde::Serialize;

use crate::member::deaths::DeadMember;
use crate::member::history::Change;
use crate::member::shard::Core;
use crate::member::sharing::Sharing;
use crate::rollout::announcement::configuration_of;
use crate::service::Ownership;

/// A member, as shown by the API.
#[derive(Debug, Clone, Serialize)]
pub struct Peer {
    /// The member's name.
    pub name: String,
    /// The address at which other members reach it.
    pub address: String,
    /// True if this is the node that answers.
    pub is_self: bool,
    /// The state in Alloy's terms: `viewer`, `participant`, `terminating`.
    pub state: &'static str,
    /// The phase: `joining`, `active`, `leaving`.
    pub phase: &'static str,
    /// The member's failure domain; empty if the member has not reported one.
    pub zone: String,
    /// The member's share of the keys relative to other members; 1 is one share.
    pub weight: f64,
    /// The agent's version; empty if the member has not reported one.
    pub version: String,
    /// The hash of the member's configuration; empty if the member has not reported one.
    pub configuration: String,
    /// True if the member's configuration differs from this node's.
    pub configuration_differs: bool,
}

/// A fault between this node and another one that a person has to correct, as shown by the API.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Problem {
    /// The kind, a word for labels: `other_cluster`, `packets_blocked`.
    pub kind: &'static str,
    /// The other node's name; empty if it is not known.
    pub member: String,
    /// The other node's address.
    pub address: String,
    /// The fault and the remedy, in one sentence.
    pub detail: String,
}

/// A key and its owner, as shown by the API.
#[derive(Debug, Clone, Serialize)]
pub struct Owned {
    /// The component that the key belongs to.
    pub component: String,
    /// A human-readable name: a target's address or a file's path.
    pub name: String,
    /// The key, in hexadecimal.
    pub key: String,
    /// The owner according to this node's view; `None` if no member is active.
    pub owner: Option<String>,
    /// The member that owns the key next if the owner dies.
    pub successor: Option<String>,
    /// The real owner, if this node works on the key because the owner cannot.
    pub stands_in_for: Option<String>,
    /// This node's activity for the key: `idle`, `claiming`, `acting`, `stopping`.
    pub here: &'static str,
    /// The number of seconds since this activity began.
    pub here_seconds: u64,
}

impl Owned {
    /// Returns the sort key for lists.
    fn place(&self) -> (&str, &str, &str) {
        (&self.component, &self.name, &self.key)
    }
}

/// A filter for keys. The default selects all keys.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    /// Only keys of this component.
    pub component: Option<String>,
    /// Only keys that this member owns.
    pub owner: Option<String>,
    /// Only keys whose name contains this text; upper and lower case are treated alike.
    pub search: Option<String>,
    /// Only keys with this hexadecimal key or this name. The `host:port` of a URL and the name of a file count as names.
    pub key: Option<String>,
    /// Only these keys.
    pub among: Option<BTreeSet<u64>>,
}

impl Filter {
    fn takes(&self, name: &str, status: &KeyStatus) -> bool {
        let is_owner = |owner: &String| {
            status
                .owner
                .as_ref()
                .is_some_and(|known| known.as_str() == owner.as_str())
        };
        let is_key = |key: &String| {
            key == name || key == short_name(name) || *key == hexadecimal(status.key)
        };
        let has = |search: &String| name.to_lowercase().contains(&search.to_lowercase());
        self.owner.as_ref().is_none_or(is_owner)
            && self
                .among
                .as_ref()
                .is_none_or(|keys| keys.contains(&status.key))
            && self.key.as_ref().is_none_or(is_key)
            && self.search.as_ref().is_none_or(has)
    }
}

/// The reasons why a key has its owner, according to this node's view.
#[derive(Debug, Clone, Serialize)]
pub struct Explanation {
    /// The key.
    #[serde(flatten)]
    pub owned: Owned,
    /// All members that could own the key, best first. If the first ones fail, the next one in this
    /// list becomes the owner.
    pub ranking: Vec<Candidate>,
    /// The reasons as sentences.
    pub because: Vec<String>,
}

/// A member that could own a key.
#[derive(Debug, Clone, Serialize)]
pub struct Candidate {
    /// The member's name.
    pub name: String,
    /// The member's failure domain; empty if the member has not reported one.
    pub zone: String,
    /// The member's share of the keys relative to other members; 1 is one share.
    pub weight: f64,
}

impl Ownership {
    /// Returns the members.
    pub fn peers(&self) -> Vec<Peer> {
        let me = self.member().name();
        let view = self.member().view();
        let mine = view.member(me).map(configuration_of).unwrap_or_default();
        let peers = view.members().iter().map(|member| Peer {
            name: member.node.name.to_string(),
            address: member.node.address.to_string(),
            is_self: member.node.name == *me,
            state: state_name(member.phase),
            phase: member.phase.as_str(),
            zone: member.zone.to_string(),
            weight: shares(member),
            version: member.version.to_string(),
            configuration: String::from_utf8_lossy(configuration_of(member)).into_owned(),
            configuration_differs: !mine.is_empty()
                && !member.metadata.is_empty()
                && configuration_of(member) != mine,
        });
        peers.collect()
    }

    /// Returns the members that have died in the last hour, and have neither returned nor been replaced.
    pub fn dead_members(&self) -> Vec<DeadMember> {
        let (view, mut dead) = (self.member().view(), self.member().history().dead_members());
        dead.retain(|dead| view.member(&dead.name.as_str().into()).is_none());
        dead
    }

    /// Returns the faults between this node and others.
    pub fn problems(&self) -> Vec<Problem> {
        let Some(peers) = self.member().network() else {
            return Vec::new();
        };
        let shards = self.shards().all();
        let of_shards = shards
            .iter()
            .flat_map(|core| core.lock().handover.problems());
        let problem = |problem: PeerProblem| Problem {
            kind: problem.kind.as_str(),
            member: problem
                .name
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            address: problem.address.to_string(),
            detail: problem.to_string(),
        };
        // Several components may have the same problem with a member.
        let problems: BTreeSet<_> = peers
            .cluster
            .problems()
            .into_iter()
            .chain(of_shards)
            .map(problem)
            .collect();
        problems.into_iter().collect()
    }

    /// Returns true if the problem is only that a node without the key has tried to join. That node is no member, and this
    /// one has not tried to reach it.
    pub fn is_refused_stranger(&self, problem: &Problem) -> bool {
        let is_sought = self.member().network().is_some_and(|peers| {
            let mut sought = peers.cluster.refused_by().into_iter();
            sought.any(|address| address.to_string() == problem.address)
        });
        problem.kind == "other_key" && problem.member.is_empty() && !is_sought
    }

    /// Returns the latest changes in the cluster, oldest first.
    pub fn changes(&self) -> Vec<Change> {
        self.member().history().newest()
    }

    /// Returns the number of changes since the start.
    pub fn change_count(&self) -> u64 {
        self.member().history().count()
    }

    /// Returns the names of the components that have keys.
    pub fn components(&self) -> Vec<String> {
        let shards = self.shards().all();
        shards
            .iter()
            .map(|core| core.component.to_string())
            .collect()
    }

    /// Returns the keys that this node knows, with their owners, sorted by component and name.
    pub fn list(&self, filter: &Filter) -> Vec<Owned> {
        let mut list = Vec::new();
        self.each_key(filter, |core, _, name, status| {
            list.push(owned(core, name, status))
        });
        list.sort_by(|a, b| a.place().cmp(&b.place()));
        list
    }

    /// Returns the scrape targets that this node knows, with their labels, sorted by component and
    /// name.
    pub fn targets(&self) -> Vec<(Owned, Vec<(String, String)>)> {
        let mut targets = Vec::new();
        self.each_key(&Filter::default(), |core, _, name, status| {
            if core.labels.get().is_some() {
                targets.push((
                    core.component.clone(),
                    status.key,
                    owned(core, name, status),
                ));
            }
        });
        // The labels are read when no lock is held: the component locks its own data for them.
        let with_labels = |(component, key, owned): (Arc<str>, u64, Owned)| {
            let labels = self
                .shards()
                .find(&component)
                .and_then(|core| core.labels.get()?(key))
                .unwrap_or_default();
            (owned, labels)
        };
        let mut targets: Vec<_> = targets.into_iter().map(with_labels).collect();
        targets.sort_by(|(a, _), (b, _)| a.place().cmp(&b.place()));
        targets
    }

    /// Returns the labels of a scrape target; `None` for files.
    pub fn labels(&self, owned: &Owned) -> Option<Vec<(String, String)>> {
        let core = self.shards().find(owned.component.as_str())?;
        core.labels.get()?(u64::from_str_radix(&owned.key, 16).ok()?)
    }

    /// Returns the reasons why these keys have their owners.
    pub fn explain(&self, filter: &Filter) -> Vec<Explanation> {
        let view = self.member().view();
        let mut explained = Vec::new();
        self.each_key(filter, |core, handover, name, status| {
            let placement = handover.placement(status.key);
            let ranking = placement
                .ranking
                .iter()
                .filter(|_| core.sharing == Sharing::Clustered);
            let ranking: Vec<&Member> = ranking.filter_map(|name| view.member(name)).collect();
            explained.push(Explanation {
                owned: owned(core, name, status),
                because: Self::reasons(core, status, &placement, &view, &ranking),
                ranking: ranking
                    .into_iter()
                    .map(|member| Candidate {
                        name: member.node.name.to_string(),
                        zone: member.zone.to_string(),
                        weight: shares(member),
                    })
                    .collect(),
            });
        });
        explained.sort_by(|a, b| a.owned.place().cmp(&b.owned.place()));
        explained
    }

    fn reasons(
        core: &Core,
        status: &KeyStatus,
        placement: &Placement,
        view: &View,
        ranking: &[&Member],
    ) -> Vec<String> {
        if core.sharing == Sharing::Alone {
            let component = &core.component;
            return vec![format!(
                "{component} does not share what it works on (clustering {{ enabled = true }}): every member works on all of it"
            )];
        }
        let [first, rest @ ..] = ranking else {
            return vec![
                "no member is active: a member takes its share when its discovery has answered and enough members have joined"
                    .to_owned(),
            ];
        };
        let owner = &first.node.name;
        let mut because = rank_reasons(placement, first, ranking);
        if let [second, ..] = rest {
            let elsewhere =
                !first.zone.is_empty() && !second.zone.is_empty() && first.zone != second.zone;
            // The next owner is the best of the other members, in any zone. It gets the copy from
            // the second member.
            because.push(if elsewhere {
                format!(
                    "{} has the copy of its state, as the first in rank outside the owner's zone; if {owner} dies, the next owner fetches it from there",
                    second.node.name
                )
            } else {
                format!("{} has the copy of its state, and becomes the owner if {owner} dies", second.node.name)
            });
        }
        if let Some(lender) = &status.stands_in_for {
            because.push(format!(
                "this node works on it for {lender}, which cannot (clustering {{ fallback = true }})"
            ));
        } else if status.misplaced_since.is_some() {
            because.push(format!("this node works on it until {owner} claims it"));
        }
        if !status.waiting_for.is_empty() {
            let asked: Vec<&str> = status
                .waiting_for
                .iter()
                .map(|name| name.as_str())
                .collect();
            because.push(format!(
                "this node asks {} for it and waits for the answer",
                asked.join(", ")
            ));
        }
        let waiting = view
            .members()
            .iter()
            .filter(|member| member.phase != Phase::Active)
            .count();
        if waiting > 0 {
            because.push(format!(
                "{waiting} more members are joining or leaving and own nothing"
            ));
        }
        because
    }

    /// Calls `take` for each matching key that this node's discovery knows. States of unknown keys
    /// are stored here, too, but are left out.
    fn each_key(&self, filter: &Filter, mut take: impl FnMut(&Core, &Handover, &str, &KeyStatus)) {
        for core in self.shards().all() {
            if filter
                .component
                .as_deref()
                .is_some_and(|wanted| wanted != &*core.component)
            {
                continue;
            }
            let inner = core.lock();
            for status in inner.handover.statuses() {
                if let Some(name) = inner.names.get(&status.key)
                    && filter.takes(name, &status)
                {
                    take(&core, &inner.handover, name, &status);
                }
            }
        }
    }
}

/// Returns the reasons why a member is the first in rank.
fn rank_reasons(placement: &Placement, first: &Member, ranking: &[&Member]) -> Vec<String> {
    let owner = &first.node.name;
    let mut because = Vec::new();
    let mut among = format!("the {} active members", ranking.len());
    match &placement.zone {
        Some(zone) if placement.is_zone_ignored => because.push(format!(
            "its zone {zone} has no effect, because a member gives the targets other zones or none"
        )),
        Some(zone) if *zone == first.zone => {
            let count = ranking.iter().filter(|member| member.zone == *zone).count();
            among = format!("the {count} active members in its zone {zone}");
        }
        Some(zone) => because.push(format!("no active member is in its zone {zone}")),
        None => {}
    }
    because.push(match &placement.moved_from {
        Some(from) => format!("{owner} has taken it to balance the load; otherwise {from} would be the first in rank of {among}"),
        None => format!(
            "{owner} is the first in rank of {among}: the rank is drawn from key, name and weight, and is the same on all"
        ),
    });
    because
}

fn owned(core: &Core, name: &str, status: &KeyStatus) -> Owned {
    Owned {
        component: core.component.to_string(),
        name: name.to_owned(),
        key: hexadecimal(status.key),
        owner: status.owner.as_ref().map(ToString::to_string),
        successor: status.successor.as_ref().map(ToString::to_string),
        stands_in_for: status.stands_in_for.as_ref().map(ToString::to_string),
        here: status.activity.as_str(),
        here_seconds: status.since.elapsed().as_secs(),
    }
}

/// Returns the `host:port` of a URL, or the last part of a path.
fn short_name(name: &str) -> &str {
    match name.split_once("://") {
        Some((_, rest)) => rest.split('/').next().unwrap_or(rest),
        None => name.rsplit('/').next().unwrap_or(name),
    }
}

fn hexadecimal(key: u64) -> String {
    format!("{key:016x}")
}

/// Returns a member's weight in shares.
pub(crate) fn shares(member: &Member) -> f64 {
    f64::from(member.weight) / 100.0
}

/// Returns the name of a phase in Alloy's terms.
pub(super) fn state_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Joining => "viewer",
        Phase::Active => "participant",
        Phase::Leaving => "terminating",
    }
}
