//! The problems that concern this member's place in its cluster.

use jiff::{SignedDuration, Timestamp};

use super::{Problem, page_of};
use crate::Components;
use alloy_ownership::{DeadMember, KeyFault, KeyFaultKind, Ownership, Standing};
use alloy_system::Severity::{self, Error, Notice, Warning};

/// The time after which a dead member is only a notice. The others do its work, and data that it has left behind is a
/// problem of its own.
const DEATH_ACUTE: SignedDuration = SignedDuration::from_mins(5);

/// Returns the problems that follow from this member's view of the cluster.
pub(super) fn list(ownership: &Ownership, components: &dyn Components) -> Vec<Problem> {
    let mut problems: Vec<Problem> = ownership
        .standing()
        .and_then(|standing| of_standing(standing, ownership))
        .into_iter()
        .collect();
    if let Some(reason) = ownership.withdrawn() {
        let advice = "Correct this, and start the agent again.";
        problems.push(Problem::new(
            Error,
            "This agent has stopped working",
            reason,
            advice,
        ));
    }
    let peers = ownership.peers();
    for dead in ownership.dead_members() {
        problems.push(of_death(&dead, Timestamp::now()));
    }
    for fault in ownership.problems() {
        problems.push(if ownership.is_refused_stranger(&fault) {
            let detail = format!("{} has tried to join with another key, or without one", fault.address);
            let advice = "The cluster is not affected. If that agent should be a member, give it the same keys.";
            Problem::new(Notice, "Stranger refused", detail, advice)
        } else {
            let advice = "The entry disappears within a minute after it is corrected.";
            Problem::new(Error, title(fault.kind), fault.detail, advice)
        });
    }
    let drift: Vec<&str> = peers
        .iter()
        .filter(|peer| peer.configuration_differs)
        .map(|peer| peer.name.as_str())
        .collect();
    let is_spreading = !drift.is_empty() && !components.progress().has_lasting_difference;
    // Members have different targets until a change of labels has reached all.
    let of_other_targets = if is_spreading { Notice } else { Warning };
    if !ownership.is_starting() {
        problems.extend(of_waiting(ownership, of_other_targets));
    }
    for fault in ownership.key_faults() {
        let (severity, title, advice) = describe(fault.kind, of_other_targets);
        let KeyFault {
            component,
            owner,
            count,
            examples,
            ..
        } = fault;
        let more = if count > examples.len() { ", ..." } else { "" };
        let detail = format!(
            "{component}: {count} of member {owner}: {}{more}",
            examples.join(", ")
        );
        problems.push(Problem::new(severity, title, detail, advice).on(page_of(&component)));
    }
    let statuses = ownership.rollout_statuses();
    let is_rolling_out = statuses.iter().any(|(_, status)| status.is_pending());
    if !drift.is_empty() && !is_rolling_out {
        let (severity, advice) = match is_spreading {
            false => (
                Warning,
                "Give all members the same configuration and reload them.",
            ),
            true => (
                Notice,
                "A change may be on its way. This becomes a warning if no member follows for three minutes.",
            ),
        };
        let detail = format!("another one runs on {}", drift.join(", "));
        problems.push(Problem::new(
            severity,
            "Configurations differ",
            detail,
            advice,
        ));
    }
    problems
}

fn of_standing(standing: Standing, ownership: &Ownership) -> Option<Problem> {
    let is_handover_only = ownership.is_handover_only();
    Some(match standing {
        Standing::NoCluster(components) => Problem::new(
            Notice,
            "Clustering without a cluster",
            format!(
                "{}: this agent does all the work itself",
                components.join(", ")
            ),
            "To share the work, start the agents with --cluster.enabled and --cluster.join-addresses.",
        ),
        Standing::TooFew(members, wanted) => Problem::new(
            Error,
            "Cluster too small",
            format!(
                "shared targets and files are not collected: {members} of {wanted} members are there"
            ),
            "Start more members, or lower --cluster.wait-for-size or --cluster.initial-size. The wait for the latter ends by itself, by default after 2 minutes.",
        ),
        Standing::CannotJoin(tried) if is_handover_only => Problem::new(
            Notice,
            "No agent for a handover",
            format!("no other agent can take this one's undelivered data when it stops; {tried}"),
            "Check that TCP and UDP reach the other agents at --cluster.handover-address.",
        ),
        Standing::LeftAlone if is_handover_only => return None,
        Standing::CannotJoin(tried) => Problem::new(
            Error,
            "Cannot join the cluster",
            format!("this member works alone; {tried}"),
            "Check --cluster.join-addresses, and that TCP and UDP reach the other members.",
        ),
        Standing::LeftAlone => Problem::new(
            Notice,
            "Only one member",
            "the other members have left",
            "Start them again, unless they were removed on purpose.",
        ),
        _ => return None,
    })
}

fn of_waiting(ownership: &Ownership, of_other_targets: Severity) -> Vec<Problem> {
    let (mut problems, undiscovered) = (Vec::new(), ownership.awaited_discovery());
    if !undiscovered.is_empty() {
        let advice =
            "Check this discovery. The member takes its share of the targets when it has answered.";
        problems.push(Problem::new(
            Error,
            "Waiting for discovery",
            undiscovered.join(", "),
            advice,
        ));
    }
    for (component, members) in ownership.awaited_members() {
        let advice = "Start these members. Without them, the component continues within a minute of its start.";
        let detail = format!(
            "{component} waits for the saved positions of {}",
            members.join(", ")
        );
        problems.push(Problem::new(Warning, "Waiting for members", detail, advice));
    }
    for (component, count) in ownership.unclaimed() {
        let advice = "This member collects them meanwhile. Compare the discovery and the configuration of the members.";
        let problem = Problem::new(
            of_other_targets,
            "Targets not taken over",
            format!("{component}: {count}"),
            advice,
        );
        problems.push(problem.on(page_of(&component)));
    }
    for component in ownership.components_without_targets() {
        let advice = "Check its discovery and the rules before it, unless the targets come later.";
        problems
            .push(Problem::new(Notice, "No targets", &*component, advice).of_component(&component));
    }
    problems
}

/// Returns the severity, the title and the advice for keys on which their owner does not work.
fn describe(
    kind: KeyFaultKind,
    of_other_targets: Severity,
) -> (Severity, &'static str, &'static str) {
    match kind {
        KeyFaultKind::UnknownToOwner => (
            of_other_targets,
            "Targets unknown to their owner",
            "This member collects them instead. Compare the discovery, mounts and configuration of the two. If a label \
             differs between members, each member collects the target: list the label in `excluded_labels`.",
        ),
        KeyFaultKind::OwnerCannotStore => (
            Warning,
            "Targets whose owner cannot store or deliver",
            "This member collects them instead. The owner's own problems say whether its disk or its way to the endpoint is at fault.",
        ),
        _ => (
            Error,
            "Targets without an owner",
            "Either most members have dropped them, and this member's discovery is out of date, or no member that knows \
             them can store their data.",
        ),
    }
}

/// Returns the title for a kind of fault between members.
fn title(kind: &str) -> &'static str {
    match kind {
        "other_cluster" => "Another cluster name",
        "other_key" => "Another cluster key",
        "other_version" => "Versions that form no cluster",
        "packets_blocked" => "UDP blocked",
        "streams_blocked" => "TCP blocked",
        "clock_differs" => "Clocks differ",
        _ => "Members distribute targets differently",
    }
}

fn of_death(DeadMember { name, since, .. }: &DeadMember, now: Timestamp) -> Problem {
    let severity = if now.duration_since(*since) < DEATH_ACUTE {
        Error
    } else {
        Notice
    };
    let advice =
        "The other members have its targets. Start it again unless it was removed on purpose.";
    Problem::new(
        severity,
        "Member down",
        format!("{name}, since {since:.0}"),
        advice,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_member_is_an_error_for_five_minutes() {
        let dead = DeadMember {
            name: "a".to_owned(),
            address: String::new(),
            since: "2026-01-01T11:30:00Z".parse().unwrap(),
        };
        let at = |time: &str| of_death(&dead, time.parse().unwrap()).severity;
        assert_eq!(at("2026-01-01T11:34:59Z"), "error");
        assert_eq!(at("2026-01-01T11:35:00Z"), "notice");
    }
}
