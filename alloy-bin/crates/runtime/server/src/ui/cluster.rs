//! The page `/`: the members, the distribution of keys, and the latest changes.

use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::Response;
use maud::{Html, html};

use super::super::problems::{self, UNHEALTHY};
use super::super::routes::State;
use super::super::views;
use super::page::{ago, framed, state_word, tile};
use super::{drawing, trend};
use alloy_ownership::{Stage, Status};

/// The number of changes that are shown.
const CHANGES_MAX: usize = 50;

pub(super) async fn page(Extract(state): Extract<Arc<State>>) -> Response {
    let (findings, trends) = tokio::join!(problems::of_cluster(&state), views::trends(&state));
    let (peers, dead) = (state.ownership.peers(), state.ownership.dead_members());
    let distribution = state.ownership.distribution();
    let (keys, shares) = distribution
        .as_ref()
        .map(|now| (now.keys, &now.members[..]))
        .unwrap_or_default();
    let of = |name: &str| {
        shares
            .iter()
            .find(|share| share.name == name)
            .map_or(0, |share| share.before)
    };
    let active: Vec<_> = peers.iter().filter(|peer| peer.phase == "active").collect();
    let drift = peers
        .iter()
        .filter(|peer| peer.configuration_differs)
        .count();
    let unhealthy = findings
        .problems
        .iter()
        .filter(|finding| finding.problem.title == UNHEALTHY)
        .count();
    let all = active
        .iter()
        .map(|peer| peer.weight)
        .sum::<f64>()
        .max(f64::MIN_POSITIVE);
    let bars: Vec<_> = active
        .iter()
        .map(|peer| {
            (
                peer.name.clone(),
                of(&peer.name),
                keys as f64 * peer.weight / all,
            )
        })
        .collect();
    let loads = state.ownership.member_loads();
    let load_of = |name: &str| loads.iter().find(|load| load.name.as_str() == name);
    let total: f64 = loads.iter().map(|load| load.per_second).sum();
    let load_bars: Vec<_> = active
        .iter()
        .filter_map(|peer| {
            Some((
                peer.name.clone(),
                load_of(&peer.name)?.per_second.round() as usize,
                total * peer.weight / all,
            ))
        })
        .collect();
    let rollouts = state.ownership.rollout_statuses();
    let changes = state.ownership.changes();
    let class = |is_bad: bool| if is_bad { "bad" } else { "" };
    let body = html! {
        ul .tiles {
            (tile(&format!("{} of {}", active.len(), peers.len() + dead.len()), "members active", class(!dead.is_empty())))
            (tile(&keys.to_string(), "shared targets and files", ""))
            (tile(&drift.to_string(), "members with another configuration", class(drift > 0)))
            (tile(&unhealthy.to_string(), "components unhealthy", class(unhealthy > 0)))
        }
        h2 { "What is wrong now" }
        (super::problems::of_cluster(&findings))
        (trend::section(&trends))
        h2 { "Members" }
        div .scroll tabindex="0" role="region" aria-label="Members" {
            table #members {
                thead { tr {
                    th scope="col" { "Name" } th scope="col" { "Phase" } th scope="col" .number { "Shared targets and files" }
                    th scope="col" .number { "Samples/s" } th scope="col" .number { "Load (1 = even)" }
                    th scope="col" { "Zone" } th scope="col" .number { "Weight" } th scope="col" { "Address" }
                    th scope="col" { "Version" } th scope="col" { "Configuration" }
                } }
                tbody {
                    @for member in &dead {
                        tr data-key=(member.name) {
                            td { (member.name) }
                            td colspan="6" { (state_word("dead", "bad")) " " span .faint { "stopped answering " (ago(member.since.as_millisecond())) } }
                            td .mono colspan="3" { (member.address) }
                        }
                    }
                    @for peer in &peers {
                        tr data-key=(peer.name) {
                            td { (peer.name) @if peer.is_self { " " span .faint { "(this one)" } } }
                            td { (state_word(peer.phase, if peer.phase == "active" { "good" } else { "warn" })) }
                            td .number { a href={ "/ownership?owner=" (alloy_http::escape(&peer.name)) } { (of(&peer.name)) } }
                            td .number { @if let Some(load) = load_of(&peer.name) { (format!("{:.0}", load.per_second)) } }
                            td .number { @if let Some(load) = load_of(&peer.name) { (format!("{:.2}", load.relative)) } }
                            td { (peer.zone) }
                            td .number { (peer.weight) }
                            td .mono { (peer.address) }
                            td { (peer.version) }
                            td { span .mono { (peer.configuration.get(..12).unwrap_or(&peer.configuration)) }
                                @if peer.configuration_differs { " " (state_word("differs", "bad")) }
                                @if let Some((_, status)) = rollouts.iter().find(|(name, _)| *name == peer.name) { br; (rollout(status)) } }
                        }
                    }
                }
            }
        }
        h2 { "Distribution" }
        @if keys == 0 { p .faint { "Nothing is shared: no component has clustering enabled, or discovery has found nothing yet." } }
        @else if total > 0.0 {
            p { "Load in samples per second; 200 bytes of logs or profiles count as one sample." }
            (drawing::bars("Load", &load_bars))
        }
        @else { (drawing::bars("Targets and files", &bars)) }
        h2 { "Recent events" }
        @if changes.is_empty() { p .faint { "Nothing has happened since this agent started." } }
        @else {
            div .scroll tabindex="0" role="region" aria-label="Changes" {
                table {
                    thead { tr { th scope="col" { "Time" } th scope="col" { "Event" } } }
                    tbody {
                        @for change in changes.iter().rev().take(CHANGES_MAX) {
                            tr data-key=(change.time) {
                                td .mono .short { time datetime=(change.time) { (change.time.replace('T', " ")) } }
                                td .event .(match change.level { "error" => "bad", "warn" => "warn", _ => "" }) { (change.sentence()) }
                            }
                        }
                    }
                }
            }
        }
    };
    framed(&state, "/", "Overview", &body)
}

/// Renders a member's part in a staged rollout.
fn rollout(status: &Status) -> Html {
    let (words, class) = match status.stage {
        Stage::Observing | Stage::Waiting => ("waits to load", "warn"),
        Stage::Trying => ("tries", "warn"),
        Stage::Passed => ("has tried", "warn"),
        Stage::Refused => ("refuses", "bad"),
        Stage::Accepted => ("has accepted", "good"),
        Stage::Forced => ("runs without a trial", "good"),
    };
    html! { (state_word(words, class)) " " span .mono { (status.version) } }
}
