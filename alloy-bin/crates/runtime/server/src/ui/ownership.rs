//! The page `/ownership`: the owner of each key in the cluster, the key's state, and the reasons
//! for its owner.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, Query, State as Extract};
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;

use super::super::routes::State;
use super::page::{ago, duration, framed, nothing, state_word};
use super::targets::{labels_of, milliseconds};
use alloy_http::escape;
use alloy_ownership::{Fact, Filter, KeyFacts};

/// The rows that are loaded at a time. The browser loads more when the user scrolls near the end.
const ROWS: usize = 100;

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
            key: None,
        }
    }

    fn link(&self, offset: usize) -> String {
        let Which {
            component,
            owner,
            search,
            ..
        } = self;
        let [component, owner, search] = [component, owner, search].map(|text| escape(text));
        format!("/ownership?component={component}&owner={owner}&search={search}&offset={offset}")
    }
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Query(which): Query<Which>,
) -> Response {
    let list = state.ownership.list(&which.filter());
    let total = list.len();
    let rows: Vec<_> = list.into_iter().skip(which.offset).take(ROWS).collect();
    let end = which.offset + rows.len();
    let rows = state.ownership.know(rows).await;
    let sharing: BTreeSet<String> = state.ownership.components().into_iter().collect();
    let peers = state.ownership.peers();
    let body = html! {
        form method="get" action="/ownership" role="search" {
            label { "Name" input type="search" name="search" value=(which.search) placeholder="part of a target or path"; }
            label { "Component" select name="component" { (choices(&which.component, sharing.iter())) } }
            label { "Owner" select name="owner" { (choices(&which.owner, peers.iter().map(|peer| &peer.name))) } }
            button type="submit" { "Show" }
        }
        p { (total) " targets and files" @if end < total { ", the first " (end) " here" } }
        div .scroll tabindex="0" role="region" aria-label="Targets and files" {
            table {
                thead { tr {
                    th scope="col" { "Target or file" } th scope="col" { "Owner" } th scope="col" { "Health" } th scope="col" { "Last activity" }
                    th scope="col" { "Owned for" } th scope="col" { "Successor" } th scope="col" { "Component" }
                } }
                tbody #rows { @for known in &rows { (row(known)) } }
            }
        }
        @if end < total { p { a #more href=(which.link(end)) { "the next of " (total) } } }
    };
    framed(&state, "/ownership", "Ownership", &body)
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
        tr {
            td .name { a href={ "/ownership/" (owned.key) } { (owned.name) } }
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

pub(super) async fn explained(
    Extract(state): Extract<Arc<State>>,
    Path(key): Path<String>,
) -> Response {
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
        @for (explained, KeyFacts { owned, fact }) in explanations.iter().zip(&known) {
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
                @if let Some(labels) = state.ownership.labels(owned) { dt { "Labels" } dd .mono { (labels_of(&labels)) } }
                dt { "This member" } dd { (activity(owned.here)) }
            }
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
