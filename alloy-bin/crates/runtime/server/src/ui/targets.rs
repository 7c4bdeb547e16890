//! The page `/targets`: the scrape targets of the whole cluster, those that are down first.

use std::sync::Arc;

use axum::extract::{Query, State as Extract};
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::super::problems::page_of;
use super::super::routes::State;
use super::super::targets::{Counts, Health, Target, list};
use super::page::{ago, duration, framed, state_word, tile};
use alloy_http::escape;
use alloy_ownership::KeyFacts;

/// The rows that are loaded at a time. The browser loads more when the user scrolls near the end.
const ROWS: usize = 100;

/// The query of the page. A form sends empty texts for fields that are not set.
#[derive(Deserialize, Default)]
pub(super) struct Which {
    #[serde(default)]
    search: String,
    #[serde(default)]
    health: String,
    #[serde(default)]
    offset: usize,
}

impl Which {
    fn link(&self, offset: usize) -> String {
        format!(
            "/targets?search={}&health={}&offset={offset}",
            escape(&self.search),
            escape(&self.health)
        )
    }
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Query(which): Query<Which>,
) -> Response {
    let mut targets = list(&state, &which.search).await;
    let counts = Counts::of(&targets);
    if !which.health.is_empty() {
        targets.retain(|target| target.health.word() == which.health);
    }
    let (total, end) = (targets.len(), (which.offset + ROWS).min(targets.len()));
    let rows = targets.iter().skip(which.offset).take(ROWS);
    let class = |count: usize, class: &'static str| if count > 0 { class } else { "" };
    let body = html! {
        ul .tiles {
            (tile(&(counts.up + counts.down + counts.unknown).to_string(), "targets", ""))
            (tile(&counts.down.to_string(), "down", class(counts.down, "bad")))
            (tile(&counts.unknown.to_string(), "unknown", class(counts.unknown, "warn")))
        }
        @for (id, count) in state.components.dropped_targets() {
            p { a href=(page_of(&id)) { (count) " dropped by " span .mono { (id) } } }
        }
        form method="get" action="/targets" role="search" {
            label { "Search" input type="search" name="search" value=(which.search) placeholder="job=node, or part of a URL"; }
            label { "Health" select name="health" {
                @for (value, name) in [("", "all"), ("down", "down"), ("unknown", "unknown"), ("up", "up")] {
                    option value=(value) selected[value == which.health] { (name) }
                }
            } }
            button type="submit" { "Show" }
        }
        @if total == 0 { p .faint { "No target matches." } }
        @else {
            div .scroll tabindex="0" role="region" aria-label="Targets" {
                table {
                    thead { tr {
                        th scope="col" { "Health" } th scope="col" { "Target" } th scope="col" { "Labels" }
                        th scope="col" { "Last scrape" } th scope="col" .number { "Duration" } th scope="col" .number { "Samples" }
                        th scope="col" { "Owner" }
                    } }
                    tbody { @for target in rows { (row(target)) } }
                }
            }
        }
        @if end < total { p { a #more href=(which.link(end)) { "More targets (" (total) " in all)" } } }
    };
    framed(&state, "/targets", "Targets", &body)
}

fn row(
    Target {
        known: KeyFacts { owned, fact },
        labels,
        health,
    }: &Target,
) -> Markup {
    let fact = fact.as_ref();
    html! {
        tr {
            td { (shown(*health)) }
            td .name {
                a href={ "/ownership/" (owned.key) } { (owned.name) }
                @if let Some(error) = fact.and_then(|fact| fact.error.as_ref()) { br; span .bad { (error) } }
            }
            td .labels .mono { (labels_of(labels)) }
            td .short { @if let Some(fact) = fact { (ago(fact.last_ms)) } }
            td .number { (fact.and_then(|fact| fact.duration_ms).map(milliseconds).unwrap_or_default()) }
            td .number { @if let Some(samples) = fact.and_then(|fact| fact.samples) { (samples) } }
            td { (owned.owner.as_deref().unwrap_or("nobody")) }
        }
    }
}

/// Renders the state as a word.
fn shown(health: Health) -> Markup {
    let class = match health {
        Health::Down => "bad",
        Health::Unknown => "warn",
        Health::Up => "good",
    };
    state_word(health.word(), class)
}

/// Renders labels as `name="value"`.
pub(super) fn labels_of(labels: &[(String, String)]) -> Markup {
    html! { @for (name, value) in labels { span { (name) "=" (format!("{value:?}")) } " " } }
}

/// Formats a duration: `12 ms`, `1.5 s`.
pub(super) fn milliseconds(duration: u64) -> String {
    match duration {
        0..1000 => format!("{duration} ms"),
        1000..120_000 => format!("{:.1} s", duration as f64 / 1000.0),
        _ => self::duration(duration / 1000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_short() {
        assert_eq!(
            [5, 1500, 180_000].map(milliseconds),
            ["5 ms", "1.5 s", "3 min"]
        );
    }
}
