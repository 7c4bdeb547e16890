//! The page `/ownership`: the owner of each key in the cluster, the key's state, and the reasons
//! for its owner.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, Query, State as Extract};
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;

use super::super::routes::State;
use super::super::views::keys::{self, UNKNOWN_HERE, Wanted};
use super::members::{self, on_member};
use super::page::{ago, duration, framed, nothing, state_word};
use super::paging::Paging;
use super::targets::{labels_of, milliseconds};
use alloy_http::escape;
use alloy_ownership::{Fact, Filter, KeyFacts, Owned};

/// The query of the page. A form sends empty texts for fields that are not set.
#[derive(Deserialize, Default)]
pub(super) struct Which {
    #[serde(default)]
    component: String,
    #[serde(default)]
    owner: String,
    #[serde(default)]
    search: String,
    #[serde(default)]
    offset: usize,
    #[serde(default)]
    rows: usize,
}

impl Which {
    fn filter(&self) -> Filter {
        let given = |text: &String| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
        let (component, owner, search) = (
            given(&self.component),
            given(&self.owner),
            given(&self.search),
        );
        Filter {
            component,
            owner,
            search,
            ..Filter::default()
        }
    }

    fn address(&self) -> String {
        let Which {
            component,
            owner,
            search,
            ..
        } = self;
        let [component, owner, search] = [component, owner, search].map(|text| escape(text));
        format!("/ownership?component={component}&owner={owner}&search={search}")
    }
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Query(which): Query<Which>,
) -> Response {
    let (filter, paging) = (which.filter(), Paging::new(which.offset, which.rows));
    let wanted = Wanted {
        component: filter.component.clone(),
        search: filter.search.clone(),
        ..Wanted::default()
    };
    let others = keys::of_others(&state, wanted, filter.owner.as_deref()).await;
    let mut sharing: BTreeSet<String> = state.ownership.components().into_iter().collect();
    sharing.extend(
        others
            .keys
            .iter()
            .map(|(known, _)| known.owned.component.clone()),
    );
    let own = state.ownership.list(&filter).into_iter();
    let mut list: Vec<KeyFacts> = own.map(|owned| KeyFacts { owned, fact: None }).collect();
    list.extend(others.keys.into_iter().map(|(known, _)| known));
    list.sort_by(|a, b| {
        (&a.owned.component, &a.owned.name).cmp(&(&b.owned.component, &b.owned.name))
    });
    let total = list.len();
    let rows = with_facts(&state, paging.cut(list).collect()).await;
    let peers = state.ownership.peers();
    let body = html! {
        form method="get" action="/ownership" role="search" {
            label { "Name" input type="search" name="search" value=(which.search) placeholder="part of a target or path"; }
            label { "Component" select name="component" { (choices(&which.component, sharing.iter())) } }
            label { "Owner" select name="owner" { (choices(&which.owner, peers.iter().map(|peer| &peer.name))) } }
            button type="submit" { "Show" }
        }
        p { (total) " targets and files" }
        (omissions(others.left_out))
        (members::gaps("The unshared targets and files", &others.gaps))
        div .scroll tabindex="0" role="region" aria-label="Targets and files" {
            table {
                thead { tr {
                    th scope="col" { "Target or file" } th scope="col" { "Owner" } th scope="col" { "Health" } th scope="col" { "Last activity" }
                    th scope="col" { "Owned for" } th scope="col" { "Successor" } th scope="col" { "Component" }
                } }
                tbody #rows { @for known in &rows { (row(known)) } }
            }
        }
        (paging.more(&which.address(), total))
    };
    framed(&state, "/ownership", "Ownership", &body)
}

/// Adds the facts of the keys that this member knows. The others have theirs already.
async fn with_facts(state: &State, mut rows: Vec<KeyFacts>) -> Vec<KeyFacts> {
    let own: Vec<&mut KeyFacts> = rows
        .iter_mut()
        .filter(|row| row.owned.here != UNKNOWN_HERE)
        .collect();
    let known = state
        .ownership
        .know(own.iter().map(|row| row.owned.clone()).collect())
        .await;
    for (row, known) in own.into_iter().zip(known) {
        *row = known;
    }
    rows
}

/// Returns the address of the page of a target or a file.
pub(super) fn address_of(owned: &Owned) -> String {
    let path = format!("/ownership/{}", escape(&owned.key));
    match &owned.owner {
        Some(owner) if owned.here == UNKNOWN_HERE => on_member(&path, owner),
        _ => path,
    }
}

/// Renders the number of keys that other members have left out of their answers.
pub(super) fn omissions(left_out: usize) -> Html {
    html! { @if left_out > 0 { p .warn { "Other members have " (left_out) " more that are not counted here. A search finds them." } } }
}

fn choices<'a>(chosen: &str, all: impl Iterator<Item = &'a String>) -> Html {
    html! {
        option value="" { "all" }
        @for choice in all {
            @if choice == chosen { option value=(choice) selected { (choice) } } @else { option value=(choice) { (choice) } }
        }
    }
}

fn row(KeyFacts { owned, fact }: &KeyFacts) -> Html {
    html! {
        tr data-key={ (owned.component) (address_of(owned)) } {
            td .name { a href=(address_of(owned)) { (owned.name) } }
            td { (owned.owner.as_deref().unwrap_or("nobody"))
                @if let Some(lender) = &owned.stands_in_for { " " span .warn { "for " (lender) } } }
            td { (health(owned.here, fact.as_ref())) }
            td { (fact.as_ref().map(|fact| ago(fact.last_ms)).unwrap_or_default()) }
            td { (fact.as_ref().map(|fact| duration(fact.seconds)).unwrap_or_default()) }
            td { (owned.successor.as_deref().unwrap_or_default()) }
            td .mono { (owned.component) }
        }
    }
}

fn health(here: &str, fact: Option<&Fact>) -> Html {
    match fact {
        Some(Fact {
            error: Some(error), ..
        }) => {
            html! { (state_word("down", "bad")) br; span .faint { (error) } }
        }
        Some(_) => state_word("up", "good"),
        None if here == "claiming" || here == "stopping" => state_word("moving", "warn"),
        None => state_word("unknown", "faint"),
    }
}

/// Describes what this member does with a target or a file.
fn activity(here: &str) -> &'static str {
    match here {
        "acting" => "collects it",
        "claiming" => "asks its last owner for it",
        "stopping" => "hands it over",
        _ => "does not collect it",
    }
}

/// The query of the page of one key.
#[derive(Deserialize)]
pub(super) struct Whose {
    /// The member that has the key without sharing it.
    member: Option<String>,
}

pub(super) async fn explained(
    Extract(state): Extract<Arc<State>>,
    Path(key): Path<String>,
    Query(Whose { member }): Query<Whose>,
) -> Response {
    if let Some(member) = member.filter(|member| *member != state.ownership.me()) {
        return of_other_member(&state, key, &member).await;
    }
    let filter = Filter {
        key: Some(key.clone()),
        ..Filter::default()
    };
    let explanations = state.ownership.explain_with_costs(&filter).await;
    if explanations.is_empty() {
        return nothing(
            &state,
            "/ownership",
            "No component of this agent knows that key. It may be gone since.",
        );
    }
    let known = state
        .ownership
        .know(
            explanations
                .iter()
                .map(|explained| explained.owned.clone())
                .collect(),
        )
        .await;
    let body = html! {
        @for (explained, known) in explanations.iter().zip(&known) {
            @let owned = &known.owned;
            (described(known, state.ownership.labels(owned).as_deref()))
            (super::relabeled::of_target(&state, owned))
            h2 { "Why " (owned.owner.as_deref().unwrap_or("nobody")) " owns it" }
            ul { @for reason in &explained.because { li { (reason) } } }
            @if !explained.ranking.is_empty() {
                h2 { "Failover order" }
                div .scroll tabindex="0" role="region" aria-label="Ranking" {
                    table {
                        thead { tr { th scope="col" .number { "Rank" } th scope="col" { "Member" } th scope="col" { "Zone" } th scope="col" .number { "Weight" } } }
                        tbody {
                            @for (place, candidate) in explained.ranking.iter().enumerate() {
                                tr { td .number { (place + 1) } td { (candidate.name) } td { (candidate.zone) } td .number { (candidate.weight) } }
                            }
                        }
                    }
                }
            }
        }
    };
    framed(&state, "/ownership", "Target or file", &body)
}

async fn of_other_member(state: &State, key: String, member: &str) -> Response {
    let wanted = Wanted {
        key: Some(key),
        ..Wanted::default()
    };
    let found = keys::of_others(state, wanted, Some(member)).await;
    if found.keys.is_empty() && found.gaps.is_empty() {
        return nothing(
            state,
            "/ownership",
            "No such member has that key. One of them may be gone since.",
        );
    }
    let body = html! {
        (members::gaps("The unshared targets and files", &found.gaps))
        @for (known, labels) in &found.keys {
            (described(known, Some(&labels[..]).filter(|labels| !labels.is_empty())))
            p { "Its component shares nothing, so " (member) " works on it. The same page on that member also shows its rules." }
        }
    };
    framed(
        state,
        "/ownership",
        &format!("Target or file on {member}"),
        &body,
    )
}

fn described(KeyFacts { owned, fact }: &KeyFacts, labels: Option<&[(String, String)]>) -> Html {
    html! {
        h2 { (owned.name) }
        dl {
            dt { "Component" } dd .mono { (owned.component) }
            dt { "Key" } dd { span .mono { (owned.key) } span .faint { " (a hash of its labels, which decides the owner)" } }
            dt { "Owner" } dd { (owned.owner.as_deref().unwrap_or("nobody")) }
            dt { "Health" } dd { (health(owned.here, fact.as_ref())) }
            @if let Some(fact) = fact {
                dt { "Last activity" } dd { (ago(fact.last_ms)) }
                @if let (Some(duration), Some(samples)) = (fact.duration_ms, fact.samples) {
                    dt { "Last scrape" } dd { (samples) " samples in " (milliseconds(duration)) }
                }
                dt { "Owned for" } dd { (duration(fact.seconds)) }
            }
            @if let Some(labels) = labels { dt { "Labels" } dd .mono { (labels_of(labels)) } }
            dt { "This member" } dd { (activity(owned.here)) }
        }
    }
}
