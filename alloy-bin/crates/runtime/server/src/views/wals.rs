//! The state of a member's WALs, as its own metrics have it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Answers, Question, ask_all};
use crate::routes::State;

/// The points of the lag that become one: those of a minute.
const JOINED_POINTS: usize = 6;

/// The metrics that count what endpoints have rejected for its content, by reason.
const REJECTED: [&str; 3] = [
    "alloy_remote_write_samples_rejected_total",
    "alloy_loki_write_rejected_entries_total",
    "alloy_otelcol_exporter_rejected_items_total",
];

/// The WALs of one member.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Wals {
    pub(crate) with_endpoint: Vec<Wal>,
    /// The WALs without an endpoint, each with its records.
    pub(crate) unowned: Vec<(String, f64)>,
}

/// The WAL of one endpoint.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Wal {
    /// The component and the endpoint.
    pub(crate) name: String,
    pub(crate) records: f64,
    pub(crate) oldest_s: f64,
    pub(crate) disk_bytes: f64,
    pub(crate) limit_bytes: f64,
    /// The refusals and losses, each as a phrase.
    pub(crate) faults: Vec<String>,
    /// The most undelivered records in each minute of the last hour.
    pub(crate) last_hour: Vec<f64>,
}

/// Returns the WALs of each member.
pub(crate) async fn of_cluster(state: &State) -> Answers<Wals> {
    ask_all(state, &Question::Wals, || read(state)).await
}

pub(super) fn read(state: &State) -> Wals {
    let metrics = state.metrics();
    let column =
        |name: &str| -> BTreeMap<String, f64> { metrics.series(name).into_iter().collect() };
    let [records, seconds, disk, limit, refusals, unowned] = [
        "alloy_wal_lag_records",
        "alloy_wal_lag_seconds",
        "alloy_wal_disk_bytes",
        "alloy_wal_limit_bytes",
        "alloy_endpoint_refuses",
        "alloy_wal_unowned_records",
    ]
    .map(column);
    let losses = [
        (
            "alloy_wal_refused_items_total",
            "items refused (no room in the WAL)",
        ),
        (
            "alloy_wal_dropped_records_total",
            "records dropped (too old)",
        ),
        ("alloy_wal_damaged_records_total", "records damaged"),
    ]
    .map(|(name, words)| (column(name), words));
    let rejected: Vec<_> = REJECTED
        .iter()
        .flat_map(|name| metrics.series(name))
        .collect();
    let mut with_endpoint = Vec::new();
    for (labels, records) in &records {
        let of = |column: &BTreeMap<String, f64>| column.get(labels).copied().unwrap_or_default();
        let refusal = refusal(&refusals, labels).map(|words| format!("the endpoint {words}"));
        let mut faults = Vec::from_iter(refusal);
        for (reason, items) in reasons(&rejected, labels) {
            faults.push(format!("{items} items rejected by the endpoint ({reason})"));
        }
        for (column, words) in losses.iter().filter(|(column, _)| of(column) > 0.0) {
            faults.push(format!("{} {words}", of(column)));
        }
        let lag = state.history.lag(labels);
        let minutes = lag.rchunks(JOINED_POINTS).rev();
        with_endpoint.push(Wal {
            name: label_values(labels),
            records: *records,
            oldest_s: of(&seconds),
            disk_bytes: of(&disk),
            limit_bytes: of(&limit),
            faults,
            last_hour: minutes
                .map(|points| points.iter().copied().fold(0.0, f64::max))
                .collect(),
        });
    }
    let unowned = unowned
        .iter()
        .map(|(labels, records)| (label_values(labels), *records));
    Wals {
        with_endpoint,
        unowned: unowned.collect(),
    }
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
