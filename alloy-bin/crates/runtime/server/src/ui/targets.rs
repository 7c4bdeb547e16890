//! The page `/targets`: the scrape targets of the whole cluster, those that are down first.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Query, State as Extract};
use axum::response::Response;
use maud::{Html, html};
use serde::Deserialize;

use super::super::routes::State;
use super::super::targets::{Counts, Health, Order, Target, Targets, of_cluster};
use super::ownership::{address_of, omissions};
use super::page::{ago, duration, framed, state_word, tile};
use super::paging::Paging;
use super::{members, relabeled};
use alloy_config::shown_label;
use alloy_http::escape;
use alloy_ownership::KeyFacts;

/// The most jobs that are shown.
const JOBS_MAX: usize = 20;

/// The query of the page. A form sends empty texts for fields that are not set.
#[derive(Deserialize, Default)]
pub(super) struct Which {
    #[serde(default)]
    search: String,
    #[serde(default)]
    health: String,
    #[serde(default)]
    sort: String,
    #[serde(default)]
    offset: usize,
    #[serde(default)]
    rows: usize,
}

impl Which {
    fn address(&self) -> String {
        format!(
            "/targets?search={}&health={}&sort={}",
            escape(&self.search),
            escape(&self.health),
            escape(&self.sort)
        )
    }
}

pub(super) async fn page(
    Extract(state): Extract<Arc<State>>,
    Query(which): Query<Which>,
) -> Response {
    let Targets {
        list: mut targets,
        left_out,
        gaps,
    } = of_cluster(&state, &which.search).await;
    let counts = Counts::of(&targets);
    if !which.health.is_empty() {
        targets.retain(|target| target.health.word() == which.health);
    }
    match which.sort.as_str() {
        "samples" => Order::Samples.sort(&mut targets),
        "duration" => Order::Duration.sort(&mut targets),
        _ => {}
    }
    let (total, paging) = (targets.len(), Paging::new(which.offset, which.rows));
    let class = |count: usize, class: &'static str| if count > 0 { class } else { "" };
    let body = html! {
        ul .tiles {
            (tile(&(counts.up + counts.down + counts.unknown).to_string(), "targets", ""))
            (tile(&counts.down.to_string(), "down", class(counts.down, "bad")))
            (tile(&counts.unknown.to_string(), "unknown", class(counts.unknown, "warn")))
        }
        (omissions(left_out))
        (members::gaps("The unshared targets", &gaps))
        form method="get" action="/targets" role="search" {
            label { "Search" input type="search" name="search" value=(which.search) placeholder="job=node, or part of a URL"; }
            label { "Health" select name="health" {
                @for (value, name) in [("", "all"), ("down", "down"), ("unknown", "unknown"), ("up", "up")] {
                    option value=(value) selected[value == which.health] { (name) }
                }
            } }
            label { "Sort by" select name="sort" {
                @for (value, name) in [("", "health"), ("samples", "samples"), ("duration", "duration")] {
                    option value=(value) selected[value == which.sort] { (name) }
                }
            } }
            button type="submit" { "Show" }
        }
        (relabeled::dropped(&state, &which.search))
        @if total == 0 { p .faint { "No target matches." } }
        @else {
            (jobs(&targets))
            p .faint { "The numbers are samples of the last scrapes. Those that are sent include " code { "up" } " and " code { "scrape_*" } ". They lack sums, and what " code { "prometheus.relabel" } " drops." }
            h2 { "Targets" }
            div .scroll tabindex="0" role="region" aria-label="Targets" {
                table {
                    thead { tr {
                        th scope="col" { "Health" } th scope="col" { "Target" } th scope="col" { "Labels" }
                        th scope="col" { "Last scrape" } th scope="col" .number { "Duration" } th scope="col" .number { "Samples" }
                        th scope="col" { "Owner" }
                    } }
                    tbody #rows { @for target in paging.cut(&targets) { (row(target)) } }
                }
            }
        }
        (paging.more(&which.address(), total))
    };
    framed(&state, "/targets", "Targets", &body)
}

/// Returns the place of a job in the list: those that are wholly down, then by targets that are down, then by sent samples.
fn place(counts: &Counts, samples: u64) -> impl Ord + use<> {
    let is_wholly_down = counts.down > 0 && counts.up == 0;
    std::cmp::Reverse((is_wholly_down, counts.down, samples))
}

/// Renders the jobs that fail, and then the largest.
fn jobs(targets: &[Target]) -> Html {
    let mut by_job: BTreeMap<_, Vec<&Target>> = BTreeMap::new();
    for target in targets {
        if let Some((_, job)) = target.labels.iter().find(|(name, _)| name == "job") {
            by_job
                .entry(shown_label("job", job))
                .or_default()
                .push(target);
        }
    }
    let mut jobs = Vec::new();
    for (job, targets) in by_job {
        let samples: u64 = targets.iter().map(|target| target.samples_sent()).sum();
        jobs.push((samples, job, targets));
    }
    jobs.sort_by_cached_key(|(samples, _, targets)| {
        place(&Counts::of(targets.iter().copied()), *samples)
    });
    html! {
        h2 { "Jobs" @if jobs.len() > JOBS_MAX { " (" (JOBS_MAX) " of " (jobs.len()) ": those that fail, then the largest)" } }
        div .scroll tabindex="0" role="region" aria-label="Jobs" {
            table #jobs {
                thead { tr {
                    th scope="col" { "Job" } th scope="col" .number { "Targets" } th scope="col" .number { "Down" }
                    th scope="col" .number { "Scraped" } th scope="col" .number { "Sent" } th scope="col" { "Series" }
                } }
                tbody {
                    @for (samples, job, targets) in jobs.iter().take(JOBS_MAX) {
                        @let search = escape(&format!("job=\"{job}\""));
                        tr data-key=(job) {
                            td .name { a href={ "/targets?sort=samples&search=" (search) } { (job) } }
                            td .number { (targets.len()) }
                            td .number { (Counts::of(targets.iter().copied()).down) }
                            td .number { (targets.iter().map(|target| target.samples()).sum::<u64>()) }
                            td .number { (samples) }
                            td { a href={ "/targets/series?search=" (search) } { "Largest metrics and labels" } }
                        }
                    }
                }
            }
        }
    }
}

fn row(
    Target {
        known: KeyFacts { owned, fact },
        labels,
        health,
    }: &Target,
) -> Html {
    let fact = fact.as_ref();
    html! {
        tr data-key={ (owned.component) (address_of(owned)) } {
            td { (shown(*health)) }
            td .name {
                a href=(address_of(owned)) { (owned.name) }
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
fn shown(health: Health) -> Html {
    let class = match health {
        Health::Down => "bad",
        Health::Unknown => "warn",
        Health::Up => "good",
    };
    state_word(health.word(), class)
}

/// Renders labels as `name="value"`.
pub(super) fn labels_of(labels: &[(String, String)]) -> Html {
    html! { @for (name, value) in labels { span { (name) "=" (format!("{:?}", shown_label(name, value))) } " " } }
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

    #[test]
    fn jobs_that_fail_come_before_large_ones() {
        let jobs = [(0, 1, 0), (50, 3, 10), (50, 1, 99), (9, 0, 900), (9, 0, 1)];
        let places = jobs.map(|(up, down, samples)| {
            let unknown = 0;
            place(&Counts { up, down, unknown }, samples)
        });
        assert!(places.is_sorted());
    }
}
