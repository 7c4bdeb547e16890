//! The page `/delivery`: the deliveries of all members, and their data on disk for each endpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::Response;
use maud::{Html, html};

use super::super::problems::{self, Finding, page_of};
use super::super::routes::State;
use super::super::views::wals::{self, Wal, Wals};
use super::super::views::{self, Answers};
use super::members::{self, on_member};
use super::page::{ago, bytes, duration, framed, state_word};
use super::{drawing, trend};
use crate::progress::Progress;

/// The points of a WAL's drawing: one for each minute of an hour.
const MINUTES: usize = 60;

pub(super) async fn page(Extract(state): Extract<Arc<State>>) -> Response {
    let (findings, trends, wals) = tokio::join!(
        problems::of_cluster(&state),
        views::trends(&state),
        wals::of_cluster(&state)
    );
    let sinks: Vec<_> = findings
        .progress
        .values()
        .flat_map(|member| &member.sinks)
        .collect();
    let is_of_sink = |finding: &Finding| {
        sinks
            .iter()
            .any(|sink| finding.problem.component.as_ref() == Some(&sink.component))
    };
    let body = html! {
        (super::problems::list(&findings, is_of_sink))
        (trend::section(&trends))
        @if sinks.is_empty() { p .faint { "No component sends data to an endpoint." } }
        @else { (deliveries(&findings.progress)) (on_disk(&wals)) }
        (unowned(&wals))
        p { a href="/metrics" { "All metrics of this member" } }
    };
    framed(&state, "/delivery", "Delivery", &body)
}

/// Renders the items of each sink on each member.
fn deliveries(members: &BTreeMap<String, Progress>) -> Html {
    let mut rows = Vec::new();
    for (name, member) in members {
        rows.extend(member.sinks.iter().map(|sink| (sink, name)));
    }
    rows.sort_by_key(|(sink, _)| &sink.component);
    html! {
        h2 { "Samples, lines and spans since the start of each member" }
        div .scroll tabindex="0" role="region" aria-label="Deliveries" {
            table {
                thead { tr {
                    th scope="col" { "Component" } th scope="col" { "Member" } th scope="col" .number { "Delivered" }
                    th scope="col" .number { "Waiting" } th scope="col" .number { "Lost" } th scope="col" { "Last delivery" }
                } }
                tbody {
                    @for (sink, name) in rows {
                        tr data-key={ (sink.component) " " (name) } {
                            td .name { a .mono href=(page_of(&sink.component)) { (sink.component) } }
                            td { a href=(on_member(&page_of(&sink.component), name)) { (name) } }
                            td .number { (sink.delivered) }
                            td .number { (sink.waiting) }
                            td .number { span .bad[sink.lost > 0] { (sink.lost) } }
                            td .short { (sink.last_delivery_s.map_or("never".to_owned(), |time_s| ago(time_s as i64 * 1000))) }
                        }
                    }
                }
            }
        }
    }
}

/// Renders the WAL of each endpoint on each member.
fn on_disk(wals: &Answers<Wals>) -> Html {
    let mut rows: Vec<(&Wal, &String)> = Vec::new();
    for (name, member) in &wals.of {
        rows.extend(member.with_endpoint.iter().map(|wal| (wal, name)));
    }
    rows.sort_by_key(|(wal, _)| &wal.name);
    html! {
        h2 { "Write-ahead logs" }
        div .scroll tabindex="0" role="region" aria-label="Write-ahead logs" {
            table #wals {
                thead { tr {
                    th scope="col" { "Endpoint" } th scope="col" { "Member" } th scope="col" .number { "Undelivered records" }
                    th scope="col" .number { "Oldest" } th scope="col" { "On disk" } th scope="col" { "Records in the last hour" }
                    th scope="col" { "Refusals and losses" }
                } }
                tbody {
                    @for (wal, name) in rows {
                        @let most = wal.last_hour.iter().copied().fold(0.0, f64::max);
                        tr data-key={ (wal.name) " " (name) } {
                            td .name .mono { (wal.name) }
                            td { (name) }
                            td .number { (wal.records) }
                            td .number .short { (duration(wal.oldest_s as u64)) }
                            td .short {
                                (bytes(wal.disk_bytes)) " of " (bytes(wal.limit_bytes))
                                @if wal.limit_bytes > 0.0 { (format!(" ({:.1} %)", wal.disk_bytes * 100.0 / wal.limit_bytes)) }
                            }
                            td { (drawing::line(&wal.last_hour, MINUTES, most, &format!("At most {most} undelivered records"))) }
                            td { @if wal.faults.is_empty() { "none" } @for fault in &wal.faults { (state_word(fault, "bad")) br; } }
                        }
                    }
                }
            }
        }
        p .faint { "A record is one scrape, or one batch of lines or spans." }
        (members::gaps("The logs", &wals.gaps))
    }
}

fn unowned(wals: &Answers<Wals>) -> Html {
    html! {
        @if wals.of.values().any(|member| !member.unowned.is_empty()) {
            h2 { "Write-ahead logs without an endpoint" }
            p { "Their data is not sent. The log of each member says how to deliver or remove it." }
            dl {
                @for (name, member) in &wals.of {
                    @for (wal, records) in &member.unowned {
                        dt .mono { (wal) } dd { (state_word(&format!("{records} records"), "bad")) " on " (name) }
                    }
                }
            }
        }
    }
}
