//! The page `/component/ID`: the problems, the items and the stages of a component on all members, or on one.

use std::sync::Arc;

use axum::extract::{Path, Query, State as Extract};
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;

use super::super::components::Details;
use super::super::problems::{Findings, of_cluster, page_of};
use super::super::routes::State;
use super::super::views::Answers;
use super::super::views::activity::{self, Activities, Activity};
use super::components::{link, listing};
use super::drawing::path_of;
use super::members::{self, names_of, on_member};
use super::page::{framed, nothing, per_second};
use super::{problems, relabeled, stages};

/// The query of the page.
#[derive(Deserialize, Default)]
pub(super) struct Which {
    #[serde(default)]
    search: String,
    /// The only member whose problems and counts are shown.
    member: Option<String>,
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Path(id): Path<String>,
    Query(which): Query<Which>,
) -> Response {
    let (findings, activities) =
        tokio::join!(of_cluster(&state), activity::of_cluster(&state, Some(&id)));
    let has_problems = findings
        .problems
        .iter()
        .any(|finding| finding.problem.concerns(&id));
    if activities.running(&id).next().is_none() && !has_problems {
        return nothing(
            &state,
            "/components",
            "There is no such component. A reload may have removed it.",
        );
    }
    let member = which.member.as_deref();
    let is_known =
        |name: &str| activities.of.contains_key(name) || activities.gaps.contains_key(name);
    if member.is_some_and(|name| !is_known(name)) {
        return nothing(
            &state,
            "/components",
            "The cluster has no such member. It may have left or died.",
        );
    }
    let chosen: Vec<(&str, &Activity)> = activities
        .running(&id)
        .filter(|(name, _)| member.is_none_or(|member| member == *name))
        .collect();
    let is_alone = activities.of.len() + activities.gaps.len() == 1;
    let place = match member {
        Some(name) => format!(" on {name}"),
        None if is_alone => String::new(),
        None => " in the cluster".to_owned(),
    };
    let body = html! {
        @if member.is_some() { p { a href=(page_of(&id)) { "Show all members" } } }
        (problems::list(&findings, |finding| problems::is_of(finding, &id, member)))
        p #health { "Health" (place) ": " (problems::health(&findings, &id, member)) }
        p { a href={ "/debug/" (path_of(&id)) } { "Live debugging" } }
        @if !is_alone { (by_member(&id, &findings, &activities)) }
        (stages_of(&state, &id, &chosen, &place))
        (balance(&Activity::sum(chosen.iter().map(|(_, activity)| *activity)), &place))
        (relabeled::list(&state, &id, &which.search))
        @match state.components.details(&id) {
            Some(details) => (definition(&details, (!is_alone).then(|| state.ownership.me()))),
            None => p .faint { "This member does not run the component. Only a member that does shows its arguments." },
        }
    };
    let title = format!("{id}{}", if member.is_some() { &place } else { "" });
    framed(&state, "/components", &title, &body)
}

fn by_member(id: &str, findings: &Findings, activities: &Answers<Activities>) -> Html {
    let mut rows: Vec<(&str, Option<&Activity>)> = activities
        .running(id)
        .map(|(name, activity)| (name, Some(activity)))
        .collect();
    rows.extend(activities.gaps.keys().map(|name| (name.as_str(), None)));
    rows.sort_by_key(|(name, _)| *name);
    html! {
        h2 { "Members" }
        div .scroll tabindex="0" role="region" aria-label="Members" {
            table #members {
                thead { tr {
                    th scope="col" { "Member" } th scope="col" { "Health" }
                    @for name in ["Rate", "Taken in", "Passed on", "Delivered", "Waiting", "Filtered", "Lost"] { th scope="col" .number { (name) } }
                } }
                tbody {
                    @for (name, activity) in rows {
                        tr data-key=(name) {
                            td { a href=(on_member(&page_of(id), name)) { (name) } }
                            td { (problems::health(findings, id, Some(name))) }
                            @if let Some(one) = activity {
                                td .number { (per_second(one.per_second)) }
                                @for items in [one.received, one.sent, one.delivered, one.waiting, one.filtered.values().sum(), one.lost.values().sum()] {
                                    td .number { (items) }
                                }
                            } @else { td colspan="7" {} }
                        }
                    }
                }
            }
        }
        (members::gaps("The counts", &activities.gaps))
    }
}

/// Renders the sums of the stages. Members with another configuration are left out, because their stages may have the
/// same names and other arguments.
fn stages_of(state: &State, id: &str, chosen: &[(&str, &Activity)], place: &str) -> Html {
    let peers = state.ownership.peers();
    let configuration = |name: &str| {
        peers
            .iter()
            .find(|peer| peer.name == name)
            .map(|peer| &peer.configuration)
    };
    let me = state.ownership.me();
    // Only this member's rules have their arguments.
    let Some((first, activity)) = chosen
        .iter()
        .find(|(name, _)| *name == me)
        .or(chosen.first())
    else {
        return Html::default();
    };
    let (mut sums, mut left_out) = (activity.stages.clone(), Vec::new());
    for (name, activity) in chosen.iter().filter(|(name, _)| name != first) {
        if configuration(name) != configuration(first) || !stages::add(&mut sums, &activity.stages)
        {
            left_out.push(*name);
        }
    }
    html! {
        @if !sums.is_empty() {
            h2 { "Stages and rules" (place) }
            (stages::table(&sums))
            p .faint { "The counts begin anew when the component gets new arguments. A line has failed if the stage could not parse it, or had no result for it." }
            @if let Some(other) = left_out.first() {
                p .warn { "Another configuration runs on " a href=(on_member(&page_of(id), other)) { (names_of(&left_out)) } ", so those counts are left out." }
            }
        }
    }
}

/// Renders the items since the start of the members. Renders nothing for a component that has had none.
fn balance(activity: &Activity, place: &str) -> Html {
    let Activity {
        received,
        added,
        sent,
        delivered,
        waiting,
        filtered,
        lost,
        ..
    } = activity;
    let with_reasons = |counts: &std::collections::BTreeMap<String, u64>| {
        html! {
            @for (name, items) in counts {
                span .faint { " (" (items) @if name == "configuration" { " by its rules or stages)" } @else { " with the reason " (name) ")" } }
            }
        }
    };
    html! {
        @if *received > 0 || *added != 0 {
            h2 { "Items" (place) }
            dl #balance {
                dt { "Taken in" } dd { (received) }
                @if *added > 0 { dt { "Added" } dd { (added) span .faint { " (split, converted, copied, or found in a WAL)" } } }
                @if *added < 0 { dt { "Removed" } dd { (added.unsigned_abs()) span .faint { " (joined, converted, or not passed on yet)" } } }
                dt { "Passed on" } dd { (sent) }
                dt { "Delivered" } dd { (delivered) }
                dt { "Waiting" } dd { (waiting) }
                dt { "Filtered on purpose" } dd { (filtered.values().sum::<u64>()) (with_reasons(filtered)) }
                dt { "Lost" } dd { span .bad[!lost.is_empty()] { (lost.values().sum::<u64>()) } (with_reasons(lost)) }
            }
        }
    }
}

/// Renders the component as this member has it. `me` is its name, if there are others.
fn definition(details: &Details, me: Option<String>) -> Html {
    let component = &details.component;
    let place = me.map(|me| format!(" on {me}")).unwrap_or_default();
    html! {
        h2 { "Definition" (place) }
        dl #definition {
            dt { "Defined at" } dd .mono { (component.position) }
            dt { "Depends on" } dd { @for id in &component.references_to { (link(id)) " " } }
            dt { "Referred to by" } dd { @for id in &component.referenced_by { (link(id)) " " } }
        }
        h2 { "Arguments" (place) }
        (listing(&details.arguments))
        h2 { "Exports" (place) }
        (listing(&details.exports))
    }
}
