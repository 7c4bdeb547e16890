//! The page `/delivery`: the deliveries of all members, and this member's data on disk for each endpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::Response;
use maud::{Html, html};

use super::super::problems::{self, page_of};
use super::super::routes::State;
use super::page::{ago, bytes, duration, framed};
use super::{drawing, page::state_word};
use crate::progress::Progress;
use alloy_system::Flow;

pub(super) async fn page(Extract(state): Extract<Arc<State>>) -> Response {
    let members = problems::of_cluster(&state).await.progress;
    let metrics = state.metrics();
    let column =
        |name: &str| -> BTreeMap<String, f64> { metrics.series(name).into_iter().collect() };
    let [records, seconds, disk, limit, dropped, damaged] = [
        "alloy_wal_lag_records",
        "alloy_wal_lag_seconds",
        "alloy_wal_disk_bytes",
        "alloy_wal_limit_bytes",
        "alloy_wal_dropped_records_total",
        "alloy_wal_damaged_records_total",
    ]
    .map(column);
    let of = |column: &BTreeMap<String, f64>, labels: &str| {
        column.get(labels).copied().unwrap_or_default()
    };
    let (refusals, unowned) = (
        column("alloy_endpoint_refuses"),
        column("alloy_wal_unowned_records"),
    );
    let refused = column("alloy_wal_refused_items_total");
    let rejected: Vec<_> = REJECTED
        .iter()
        .flat_map(|name| metrics.series(name))
        .collect();
    let logs = metrics.series("alloy_wal_lag_bytes");
    let problems = state
        .components
        .unhealthy()
        .into_iter()
        .chain(state.components.delayed());
    let problems: Vec<_> = problems
        .filter(|(id, _)| {
            logs.iter()
                .any(|(labels, _)| labels.contains(&format!("component_id={id:?}")))
        })
        .collect();
    let mut sinks = state.components.accounts();
    sinks.retain(|account| matches!(account.flow(), Flow::Stores | Flow::FiltersAndStores));
    let body = html! {
        (super::problems::of_accounts(&sinks))
        @if logs.is_empty() { p .faint { "No component sends data to an endpoint." } }
        @if !problems.is_empty() {
            ul .problems { @for (id, problem) in &problems { li { span .mono { (id) } ": " span .text { (problem) } } } }
        }
        @if !logs.is_empty() { (deliveries(&members)) }
        @for (labels, _) in &logs {
            @let (used, most) = (of(&disk, labels), of(&limit, labels));
            h2 { "On this member: " span .mono { (label_values(labels)) } }
            dl {
                @if let Some(reason) = refusal(&refusals, labels) {
                    dt { "Endpoint" } dd { (state_word(reason, "bad")) }
                }
                dt { "Undelivered" } dd { (of(&records, labels)) " records" span .faint { " (a record is one scrape, or one batch of lines or spans)" } }
                dt { "Oldest undelivered" } dd { (duration(of(&seconds, labels) as u64)) }
                dt { "On disk" } dd { (bytes(used)) " of " (bytes(most)) @if most > 0.0 { " (" (format!("{:.1}", used * 100.0 / most)) " %)" } }
                dt { "Refused (no room in the WAL)" } dd { (count(of(&refused, labels), "samples or lines")) }
                dt { "Rejected by the endpoint" } dd {
                    @let reasons = reasons(&rejected, labels);
                    @if reasons.is_empty() { "nothing" }
                    @for (reason, items) in reasons { (state_word(&format!("{items} samples or lines"), "bad")) " (" (reason) ") " }
                }
                dt { "Dropped (too old)" } dd { (count(of(&dropped, labels), "records")) }
                dt { "Damaged" } dd { (count(of(&damaged, labels), "records")) }
                dt { "Last hour" } dd {
                    @let points = state.lag.of(labels);
                    @let most = points.iter().copied().fold(0.0, f64::max);
                    @if points.len() > 1 {
                        (drawing::line(&points, &format!("Records not delivered, at most {most}")))
                        span .faint { "at most " (most) " records not delivered" }
                    } @else { span .faint { "no data yet" } }
                }
            }
        }
        @if !unowned.is_empty() {
            h2 { "Write-ahead logs without an endpoint" }
            p { "Their data is not sent. The agent's log says for each how to deliver or remove it." }
            dl {
                @for (labels, records) in &unowned {
                    dt .mono { (label_values(labels)) } dd { (state_word(&format!("{records} records"), "bad")) }
                }
            }
        }
        p { a href="/metrics" { "All metrics" } }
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
                        tr {
                            td .name { a .mono href=(page_of(&sink.component)) { (sink.component) } }
                            td { (name) }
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

/// The metrics that count what endpoints have rejected for its content, by reason.
const REJECTED: [&str; 3] = [
    "alloy_remote_write_samples_rejected_total",
    "alloy_loki_write_rejected_entries_total",
    "alloy_otelcol_exporter_rejected_items_total",
];

fn count(number: f64, unit: &str) -> Html {
    html! { @if number > 0.0 { (state_word(&format!("{number} {unit}"), "bad")) } @else { "nothing" } }
}

/// Returns what the endpoint of the log with these labels has rejected, by reason.
fn reasons<'a>(rejected: &'a [(String, f64)], labels: &str) -> Vec<(&'a str, f64)> {
    let start = format!("{},reason=\"", labels.trim_end_matches('}'));
    let reason = |(labels, items): &'a (String, f64)| {
        Some((labels.strip_prefix(&start)?.strip_suffix("\"}")?, *items))
            .filter(|(_, items)| *items > 0.0)
    };
    rejected.iter().filter_map(reason).collect()
}

/// Returns the reason if the endpoint of the log with these labels refuses all data.
fn refusal(refusals: &BTreeMap<String, f64>, labels: &str) -> Option<&'static str> {
    const REASONS: [(&str, &str); 3] = [
        ("credentials", "refuses the credentials"),
        ("url", "takes no data at this URL"),
        ("request", "refuses every request"),
    ];
    let open = labels.trim_end_matches('}');
    let is_so = |reason: &str| {
        refusals
            .get(&format!("{open},reason=\"{reason}\"}}"))
            .is_some_and(|value| *value > 0.0)
    };
    REASONS
        .iter()
        .find(|(reason, _)| is_so(reason))
        .map(|(_, words)| *words)
}

/// Formats `{a="b",c="d"}` as `b, d`.
fn label_values(labels: &str) -> String {
    let values: Vec<&str> = labels
        .split('"')
        .skip(1)
        .step_by(2)
        .filter(|value| !matches!(*value, "" | "/"))
        .collect();
    values.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_that_refuses_everything_is_found_by_the_labels_of_its_log() {
        let refusals = BTreeMap::from([
            (r#"{url="a",reason="credentials"}"#.to_owned(), 0.0),
            (r#"{url="a",reason="url"}"#.to_owned(), 1.0),
        ]);
        assert_eq!(
            refusal(&refusals, r#"{url="a"}"#),
            Some("takes no data at this URL")
        );
        assert_eq!(refusal(&refusals, r#"{url="b"}"#), None);
    }

    #[test]
    fn rejected_items_are_found_by_the_labels_of_the_log() {
        let rejected = [
            ("{url=\"a\",reason=\"too_large\"}", 2.0),
            ("{url=\"a\",reason=\"other\"}", 0.0),
            ("{url=\"b\",reason=\"other\"}", 1.0),
        ]
        .map(|(labels, items)| (labels.to_owned(), items));
        assert_eq!(reasons(&rejected, "{url=\"a\"}"), [("too_large", 2.0)]);
    }

    #[test]
    fn a_log_is_told_of_by_its_labels() {
        assert_eq!(
            label_values(r#"{component_id="a.b",component_path="/",url="http://x/y"}"#),
            "a.b, http://x/y"
        );
    }
}
