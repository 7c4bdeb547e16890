//! The page `/targets/series`: the largest metrics and labels of a job, or of any other search for targets.

use std::sync::Arc;

use axum::extract::{Query, State as Extract};
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;

use super::super::routes::State;
use super::super::series::largest;
use super::page::framed;

/// The query of the page.
#[derive(Deserialize)]
pub(super) struct Which {
    #[serde(default)]
    search: String,
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Query(Which { search }): Query<Which>,
) -> Response {
    let found = largest(&state, &search).await;
    let body = html! {
        p {
            (found.series) " series in the " (found.counted) " largest of " (found.matching) " targets"
            @if !search.is_empty() { " with " span .mono { (search) } } "."
        }
        p .faint { "This member has scraped them once for this page, in the last minute. Rules in later components are not applied." }
        @for error in &found.errors { p .bad .text { (error) } }
        (table("Metric", "Series", &found.metrics))
        (table("Label", "Values", &found.labels))
    };
    framed(&state, "/targets", "Largest metrics and labels", &body)
}

fn table(name: &str, counted: &str, rows: &[(String, usize)]) -> Markup {
    html! {
        h2 { (name) "s" }
        div .scroll tabindex="0" role="region" aria-label={ (name) "s" } {
            table {
                thead { tr { th scope="col" { (name) } th scope="col" .number { (counted) } } }
                tbody { @for (name, count) in rows { tr { td .name .mono { (name) } td .number { (count) } } } }
            }
        }
    }
}
