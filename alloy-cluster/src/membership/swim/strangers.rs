//! Nodes that cannot be members, because they belong to another cluster, have other keys, speak
//! other versions or are too old.
//!
//! Their packets are refused, but not in silence: an event reports each address once a minute, and
//! the node gets a notice, a packet that only shows its envelope. So it learns the reason, too, or
//! that it has to use another version.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::protocol::Swim;
use crate::membership::event::ClusterEvent;
use crate::membership::node::Identity;
use crate::membership::wire::versions::Versions;
use crate::membership::{PeerProblem, ProblemKind};

/// Largest number of addresses that are remembered, at about 150 bytes each.
const ADDRESSES_MAX: usize = 1024;
/// Interval at which an address is reported again.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Time after the last refused packet for which the problem is listed.
const MEMORY: Duration = Duration::from_secs(120);
/// Shortest time between two notices to one address. Notices are small and rare, so that nobody can
/// use them to flood a third address.
const NOTICE_INTERVAL: Duration = Duration::from_secs(1);
/// Time that a node has to use another version or key after the first notice. Packets of version 1
/// do not tell which other versions their sender speaks, and keys may be changing.
const NOTICE_PATIENCE: Duration = Duration::from_secs(2);
/// Longest pause between two refused packets of one series.
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Strangers {
    by_address: HashMap<SocketAddr, Stranger>,
}

struct Stranger {
    /// The time of the first refused packet of this series.
    since: Instant,
    /// The reason why the last packet was refused, and its time.
    refused: Option<(ProblemKind, Instant)>,
    reported: Option<Instant>,
    noticed: Option<Instant>,
    /// The time of the last notice from this address. It answers a packet of this node.
    answered: Option<Instant>,
    /// The versions that the last notice from this address told.
    speaks: Option<Versions>,
}

impl Strangers {
    fn of(&mut self, now: Instant, address: SocketAddr) -> &mut Stranger {
        if self.by_address.len() >= ADDRESSES_MAX && !self.by_address.contains_key(&address) {
            self.by_address.clear();
        }
        let stranger = Stranger {
            since: now,
            refused: None,
            reported: None,
            noticed: None,
            answered: None,
            speaks: None,
        };
        self.by_address.entry(address).or_insert(stranger)
    }

    /// Returns true if a node at this address has just been refused as too old.
    pub(super) fn was_too_old(&self, now: Instant, address: SocketAddr) -> bool {
        let refused = self
            .by_address
            .get(&address)
            .and_then(|it| it.refused.as_ref());
        matches!(refused, Some((ProblemKind::TooOld { .. }, at)) if now < *at + PAUSE_MAX)
    }

    /// Stores the versions that a notice tells.
    pub(super) fn note(&mut self, now: Instant, address: SocketAddr, speaks: Versions) {
        self.of(now, address).speaks = Some(speaks);
    }
}

/// Returns true if it is time to repeat something that was done at `last`, and notes that it is done.
fn is_due(now: Instant, last: &mut Option<Instant>, interval: Duration) -> bool {
    let is_due = last.is_none_or(|at| now > at + interval);
    if is_due {
        *last = Some(now);
    }
    is_due
}

impl Swim {
    /// Returns the problems with nodes whose packets were refused in the last two minutes.
    pub fn problems(&self, now: Instant) -> Vec<PeerProblem> {
        let problem = |(address, stranger): (&SocketAddr, &Stranger)| {
            stranger.reported?;
            let (kind, _) = stranger
                .refused
                .as_ref()
                .filter(|(_, at)| now < *at + MEMORY)?;
            Some(self.problem(*address, kind.clone()))
        };
        self.strangers
            .by_address
            .iter()
            .filter_map(problem)
            .collect()
    }

    /// Returns the addresses that have refused a packet of this node in the last two minutes.
    #[cfg_attr(not(feature = "tokio"), allow(dead_code))]
    pub(crate) fn refused_by(&self, now: Instant) -> Vec<SocketAddr> {
        let is_recent = |stranger: &Stranger| stranger.answered.is_some_and(|at| now < at + MEMORY);
        let all = self.strangers.by_address.iter();
        all.filter(|(_, stranger)| is_recent(stranger))
            .map(|(address, _)| *address)
            .collect()
    }

    fn problem(&self, address: SocketAddr, kind: ProblemKind) -> PeerProblem {
        let member = self
            .view
            .members()
            .iter()
            .find(|member| member.node.address == address);
        PeerProblem {
            name: member.map(|member| member.node.name.clone()),
            address,
            kind,
        }
    }

    /// Returns the version for packets to a node: the highest that both speak, or this node's lowest if the node's
    /// versions are not known.
    pub(super) fn version_for(&self, to: &Identity) -> u8 {
        let theirs = self.attributes.versions(&to.name, to.incarnation);
        let theirs = theirs.or_else(|| self.strangers.by_address.get(&to.address)?.speaks);
        theirs
            .and_then(|theirs| self.speaks.common(theirs))
            .unwrap_or(self.speaks.lowest)
    }

    /// Handles a packet of another cluster.
    pub(super) fn handle_foreign(&mut self, now: Instant, from: SocketAddr, is_notice: bool) {
        self.stats.foreign += 1;
        if self.refuse(
            now,
            from,
            is_notice,
            ProblemKind::OtherCluster,
            self.speaks.lowest,
        ) {
            self.push_event(ClusterEvent::ForeignCluster(from));
        }
    }

    /// Handles a packet that no key decrypts, or that is not encrypted although it has to be.
    pub(super) fn handle_unsealed(&mut self, now: Instant, from: SocketAddr, is_notice: bool) {
        self.stats.unsealed += 1;
        if self.refuse(
            now,
            from,
            is_notice,
            ProblemKind::OtherKey,
            self.speaks.lowest,
        ) {
            self.push_event(ClusterEvent::Problem(
                self.problem(from, ProblemKind::OtherKey),
            ));
        }
    }

    /// Handles a packet in a version that this node does not speak. If there is a common version, the notice tells it
    /// to the other node.
    pub(super) fn handle_other_version(
        &mut self,
        now: Instant,
        from: SocketAddr,
        is_notice: bool,
        theirs: Versions,
    ) {
        self.other_versions += 1;
        if is_notice {
            self.strangers.note(now, from, theirs);
        }
        let common = self.speaks.common(theirs);
        let kind = ProblemKind::OtherVersion {
            theirs: theirs.range(),
            ours: self.speaks.range(),
        };
        let version = common.unwrap_or(self.speaks.highest);
        if self.refuse(now, from, is_notice, kind.clone(), version) {
            self.push_event(ClusterEvent::Problem(self.problem(from, kind)));
        }
    }

    /// Returns true if the node is too old to be a member, and reports that. It gets no notice, because it knows none for this.
    pub(super) fn refuse_if_too_old(&mut self, now: Instant, node: &Identity) -> bool {
        let Some(attributes) = self.too_old(node) else {
            return false;
        };
        let kind = ProblemKind::TooOld {
            version: attributes.version.to_string(),
        };
        let stranger = self.strangers.of(now, node.address);
        stranger.refused = Some((kind.clone(), now));
        if is_due(now, &mut stranger.reported, REPORT_INTERVAL) {
            self.push_event(ClusterEvent::Problem(PeerProblem {
                name: Some(node.name.clone()),
                address: node.address,
                kind,
            }));
        }
        true
    }

    /// Answers a refused packet with a notice in this version. Returns true if the problem has to be reported.
    fn refuse(
        &mut self,
        now: Instant,
        from: SocketAddr,
        is_notice: bool,
        kind: ProblemKind,
        version: u8,
    ) -> bool {
        let stranger = self.strangers.of(now, from);
        if stranger
            .refused
            .as_ref()
            .is_some_and(|(_, last)| now > *last + PAUSE_MAX)
        {
            stranger.since = now;
        }
        let may_end = match &kind {
            ProblemKind::OtherVersion { theirs, ours } => {
                *theirs.end() == 1 || (theirs.start() <= ours.end() && ours.start() <= theirs.end())
            }
            ProblemKind::OtherKey => true,
            _ => false,
        };
        stranger.refused = Some((kind.clone(), now));
        if is_notice {
            stranger.answered = Some(now);
        }
        let is_lasting = !may_end || now >= stranger.since + NOTICE_PATIENCE;
        let is_reported = is_lasting && is_due(now, &mut stranger.reported, REPORT_INTERVAL);
        if !is_notice && is_due(now, &mut stranger.noticed, NOTICE_INTERVAL) {
            self.send_notice(version, from, &kind);
        }
        is_reported
    }
}
