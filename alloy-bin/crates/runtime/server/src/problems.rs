//! The current problems: the API `/api/v0/problems`, and the list on the page `/`.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use super::routes::State;
use super::targets::{self, Counts};
use alloy_http::escape;
use alloy_ownership::{Change, KeyFault, KeyFaultKind};

/// The time after which a member that is down is no longer listed. On Kubernetes, a pod that is
/// replaced may come back under another name.
const DOWN_MEMBER_SHOWN: SignedDuration = SignedDuration::from_hours(1);

/// A problem that a person should look at.
#[derive(Debug, Serialize)]
pub(super) struct Problem {
    /// `error` if data is lost, late or missing; `warning` otherwise.
    pub(super) severity: &'static str,
    /// The kind of problem, in a few words.
    pub(super) title: &'static str,
    /// The affected part, and the error text.
    pub(super) detail: String,
    /// The remedy.
    pub(super) advice: &'static str,
    /// The page that shows more.
    pub(super) page: Option<String>,
}

#[derive(Serialize)]
struct Problems {
    /// The name of this node.
    node: String,
    problems: Vec<Problem>,
}

pub(super) fn routes() -> Router<Arc<State>> {
    Router::new().route("/api/v0/problems", get(problems))
}

async fn problems(Extract(state): Extract<Arc<State>>) -> Response {
    Json(Problems { node: state.ownership.me(), problems: list(&state).await }).into_response()
}

/// Returns all problems that this agent knows.
pub(super) async fn list(state: &State) -> Vec<Problem> {
    let mut problems = Vec::new();
    let mut add = |severity, title, detail: String, advice, page: Option<String>| {
        problems.push(Problem { severity, title, detail, advice, page });
    };
    if let Some(reason) = state.ownership.withdrawn() {
        let advice = "Correct this, and start the agent again.";
        add("error", "This agent has stopped working", reason.to_owned(), advice, None);
    }
    if let Some(errors) = state.components.refused_configuration() {
        let advice = "The previous configuration continues to run. Correct the new one and reload it.";
        add("error", "Configuration refused", errors.trim_end().to_owned(), advice, None);
    }
    let of_component =
        |id: &str| Some(format!("/component/{}", id.split('/').map(escape).collect::<Vec<_>>().join("/")));
    for (id, reason) in state.components.unhealthy() {
        let advice = "See the error. The component continues when its cause is gone.";
        add("error", "Component unhealthy", format!("{id}: {reason}"), advice, of_component(&id));
    }
    for (id, reason) in state.components.delayed() {
        let advice = "Check the endpoint and the network. Data is sent when the endpoint takes it again.";
        add("error", "Delivery delayed", format!("{id}: {reason}"), advice, Some("/logs".to_owned()));
    }
    let Counts { up, down, unknown } = Counts::of(&targets::list(state, "").await);
    if down > 0 {
        let detail = format!("{down} of {}", up + down + unknown);
        let advice = "`alloy cluster owners --failing` lists them with their errors.";
        add("error", "Targets down", detail, advice, Some("/targets?health=down".to_owned()));
    }
    let peers = state.ownership.peers();
    for (member, since) in members_down(&state.ownership.changes(), Timestamp::now()) {
        if !peers.iter().any(|peer| peer.name == member) {
            let advice =
                "The other members have its targets. Start it again unless it was removed on purpose.";
            add("error", "Member down", format!("{member}, since {since:.0}"), advice, None);
        }
    }
    for fault in state.ownership.problems() {
        let advice = "The entry disappears within a minute after it is corrected.";
        add("error", title(fault.kind), fault.detail, advice, None);
    }
    let undiscovered = state.ownership.awaited_discovery();
    if !undiscovered.is_empty() {
        let advice = "Check this discovery. The member takes its share of the targets when it has answered.";
        add("error", "Waiting for discovery", undiscovered.join(", "), advice, None);
    }
    for (component, members) in state.ownership.awaited_members() {
        let advice =
            "Start these members. Without them, the component continues within a minute of its start.";
        let detail = format!("{component} waits for the saved positions of {}", members.join(", "));
        add("warning", "Waiting for members", detail, advice, None);
    }
    for fault in state.ownership.key_faults() {
        let (severity, title, advice) = describe(fault.kind);
        let KeyFault { component, owner, count, examples, .. } = fault;
        let more = if count > examples.len() { ", ..." } else { "" };
        let detail = format!("{component}: {count} of member {owner}: {}{more}", examples.join(", "));
        add(severity, title, detail, advice, of_component(&component));
    }
    let drift: Vec<&str> =
        peers.iter().filter(|peer| peer.configuration_differs).map(|peer| peer.name.as_str()).collect();
    if !drift.is_empty() {
        let advice = "Give all members the same configuration and reload them.";
        add(
            "warning",
            "Configurations differ",
            format!("other than here on {}", drift.join(", ")),
            advice,
            None,
        );
    }
    problems
}

/// Returns the severity, the title and the advice for keys on which their owner does not work.
fn describe(kind: KeyFaultKind) -> (&'static str, &'static str, &'static str) {
    match kind {
        KeyFaultKind::UnknownToOwner => (
            "warning",
            "Targets unknown to their owner",
            "This member collects them instead. Compare the discovery, mounts and configuration of the two. If a label \
             differs between members, each collects its own copy: list the label in `excluded_labels`.",
        ),
        KeyFaultKind::OwnerCannotStore => (
            "warning",
            "Targets whose owner cannot store",
            "This member collects them instead. Check the owner's disk and logs.",
        ),
        _ => (
            "error",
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
        "other_version" => "Versions without a common protocol",
        "packets_blocked" => "UDP blocked",
        "streams_blocked" => "TCP blocked",
        "clock_differs" => "Clocks differ",
        _ => "Members distribute targets differently",
    }
}

/// Returns the members whose last change is that they went down, with the time.
fn members_down(changes: &[Change], now: Timestamp) -> BTreeMap<&str, Timestamp> {
    let mut down = BTreeMap::new();
    for change in changes.iter().filter(|change| !change.member.is_empty()) {
        let time = change.time.parse::<Timestamp>();
        match time.ok().filter(|_| change.what == Change::MEMBER_DOWN) {
            Some(time) if now.duration_since(time) < DOWN_MEMBER_SHOWN => {
                down.insert(change.member.as_str(), time);
            }
            _ => {
                down.remove(change.member.as_str());
            }
        }
    }
    down
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_down_until_it_returns_or_for_an_hour() {
        let change = |time: &str, member: &str, what| Change {
            time: time.to_owned(),
            level: "warn",
            what,
            member: member.to_owned(),
            detail: String::new(),
        };
        let changes = [
            change("2026-01-01T10:00:00.000Z", "a", Change::MEMBER_DOWN),
            change("2026-01-01T11:30:00.000Z", "b", Change::MEMBER_DOWN),
            change("2026-01-01T11:31:00.000Z", "c", Change::MEMBER_DOWN),
            change("2026-01-01T11:32:00.000Z", "c", "a member is up"),
        ];
        let down = members_down(&changes, "2026-01-01T12:00:00Z".parse().unwrap());
        assert_eq!(down.keys().collect::<Vec<_>>(), [&"b"]);
    }
}
