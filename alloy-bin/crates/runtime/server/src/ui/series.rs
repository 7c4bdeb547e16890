//! The page `/targets/series`: the largest metrics and labels of a job, or of any other search for targets.

use std::sync::Arc;

use axum::extract::{Query, State as Extract};
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;

use super::super::routes::State;
use super::super::series::{Largest, Question, largest};
use super::page::framed;

/// The query of the page.
#[derive(Deserialize)]
pub(super) struct Which {
    #[serde(default)]
    search: String,
    /// The labels that a rule might sum away, with commas between them.
    without: Option<String>,
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Query(Which { search, without }): Query<Which>,
) -> Response {
    let without = without.unwrap_or_else(|| "instance, pod".to_owned());
    let names = without.split([',', ' ']).filter(|name| !name.is_empty());
    let question = Question {
        search: search.clone(),
        without: names.map(str::to_owned).collect(),
    };
    let found = largest(&state, &question).await;
    let body = html! {
        p {
            (found.series) " series in the " (found.counted) " largest of " (found.matching) " targets"
            @if !search.is_empty() { " with " span .mono { (search) } } "."
            @if let Some(sent) = found.series_sent { " After sums and relabeling, they send " (sent) "." }
            " A sum without " span .mono { (without) } " would leave " (found.series_without) "."
        }
        p .faint { "This member has scraped them once for this page, in the last minute. It leaves out targets that only other members know. A series counts as sent if it reaches an endpoint of remote write." }
        form method="get" {
            input type="hidden" name="search" value=(search);
            label { "Sum without " input type="search" name="without" value=(without); }
            " " button type="submit" { "Count" }
        }
        @for error in &found.errors { p .bad .text { (error) } }
        (metrics(&found))
        (table("Label", "Values", &found.labels))
    };
    framed(&state, "/targets", "Largest metrics and labels", &body)
}

fn metrics(found: &Largest) -> Html {
    let is_reduced = found.series_sent.is_some();
    html! {
        h2 { "Metrics" }
        div .scroll tabindex="0" role="region" aria-label="Metrics" {
            table {
                thead { tr {
                    th scope="col" { "Metric" }
                    th scope="col" .number { "Scraped" }
                    th scope="col" .number { "Without these labels" }
                    @if is_reduced { th scope="col" .number { "Sent" } }
                } }
                tbody { @for metric in &found.metrics { tr data-key=(metric.name) {
                    td .name .mono { (metric.name) }
                    td .number { (metric.series) }
                    td .number { (metric.without) }
                    @if is_reduced { td .number { (metric.sent) } }
                } } }
            }
        }
    }
}

fn table(name: &str, counted: &str, rows: &[(String, usize)]) -> Html {
    html! {
        h2 { (name) "s" }
        div .scroll tabindex="0" role="region" aria-label={ (name) "s" } {
            table {
                thead { tr { th scope="col" { (name) } th scope="col" .number { (counted) } } }
                tbody { @for (name, count) in rows { tr data-key=(name) { td .name .mono { (name) } td .number { (count) } } } }
            }
        }
    }
}
