//! The list of problems: `/api/v0/problems` for this member, and `/api/v0/cluster/problems` for all members. The page
//! `/` and `alloy doctor` show the latter.
//!
//! Nothing here knows single faults of components. They come from the components' accounts and their health.

mod membership;
mod saved;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::saved::SavedLosses;
use super::routes::State;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_http::escape;
use alloy_ownership::TargetCounts;
use alloy_system::Severity::{self, Error, Notice, Warning};
use alloy_system::{Account, Fate};

/// The most problems of one member, the most severe first.
const PROBLEMS_MAX: usize = 200;
/// The most bytes of a detail. With `PROBLEMS_MAX`, a member's report has less than 2 MiB.
const DETAIL_BYTES_MAX: usize = 8 << 10;

/// A problem that a person should look at.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Problem {
    /// The name of a [`Severity`].
    pub(super) severity: String,
    /// The kind of problem, in a few words.
    pub(super) title: String,
    /// The affected part, and the error text.
    pub(super) detail: String,
    /// The remedy.
    pub(super) advice: String,
    /// The page that shows more.
    pub(super) page: Option<String>,
}

/// A problem, and the members that have it.
#[derive(Debug, Serialize)]
pub(super) struct Finding {
    #[serde(flatten)]
    pub(super) problem: Problem,
    pub(super) members: Vec<String>,
}

/// The problems of the whole cluster.
#[derive(Debug, Serialize)]
pub(super) struct Findings {
    /// The number of members that were asked, with this one.
    pub(super) members: usize,
    pub(super) problems: Vec<Finding>,
}

/// The state that a member reports to the others.
#[derive(Serialize, Deserialize)]
struct Report {
    problems: Vec<Problem>,
    targets: TargetCounts,
}

pub(super) fn routes(state: &Arc<State>) -> Router<Arc<State>> {
    let weak = Arc::downgrade(state);
    let report = move || {
        weak.upgrade()
            .and_then(|state| serde_json::to_vec(&report(&state)).ok())
    };
    state
        .ownership
        .set_reporter(move || report().unwrap_or_else(|| b"null".to_vec()));
    Router::new()
        .route("/api/v0/problems", get(of_member))
        .route("/api/v0/cluster/problems", get(of_all))
}

async fn of_member(Extract(state): Extract<Arc<State>>) -> Response {
    Json(json!({ "node": state.ownership.me(), "problems": here(&state) })).into_response()
}

async fn of_all(Extract(state): Extract<Arc<State>>) -> Response {
    Json(of_cluster(&state).await).into_response()
}

/// Asks all members for their problems. Each member gives the same list.
pub(super) async fn of_cluster(state: &State) -> Findings {
    let others = state.ownership.reports().await.into_iter();
    let mut reports: BTreeMap<String, Option<Report>> = others
        .map(|(name, report)| {
            (
                name,
                report.and_then(|report| serde_json::from_slice(&report).ok()),
            )
        })
        .collect();
    reports.insert(state.ownership.me(), Some(report(state)));
    join(reports)
}

/// Joins equal problems of several members, and adds up their targets.
fn join(reports: BTreeMap<String, Option<Report>>) -> Findings {
    let (members, mut targets, mut with_targets_down) =
        (reports.len(), TargetCounts::default(), Vec::new());
    let mut findings: BTreeMap<(usize, String, String), Finding> = BTreeMap::new();
    let mut add = |problem: Problem, members: &[String]| {
        let key = (
            problem.rank(),
            problem.title.clone(),
            problem.detail.clone(),
        );
        findings
            .entry(key)
            .or_insert(Finding {
                problem,
                members: Vec::new(),
            })
            .members
            .extend_from_slice(members);
    };
    for (name, report) in reports {
        let Some(report) = report else {
            let advice =
                "Check that it runs, that TCP reaches it, and that its version is not older.";
            add(
                Problem::new(
                    Warning,
                    "Cannot ask a member",
                    "its problems are not in this list",
                    advice,
                ),
                &[name],
            );
            continue;
        };
        report
            .problems
            .into_iter()
            .for_each(|problem| add(problem, std::slice::from_ref(&name)));
        targets.all += report.targets.all;
        targets.down += report.targets.down;
        if report.targets.down > 0 {
            with_targets_down.push(name);
        }
        if targets.example.is_empty() {
            targets.example = report.targets.example;
        }
    }
    if let Some(problem) = targets_down(&targets) {
        add(problem, &with_targets_down);
    }
    Findings {
        members,
        problems: findings.into_values().collect(),
    }
}

/// Returns the problems of this member.
fn here(state: &State) -> Vec<Problem> {
    let Report {
        mut problems,
        targets,
    } = report(state);
    problems.extend(targets_down(&targets));
    problems.sort_by_key(Problem::rank);
    problems
}

/// Writes the number of this member's problems, for alerts.
pub(super) fn collect(state: &State, page: &mut Page) {
    let problems = here(state);
    // This series is always there, so that a dashboard can show a zero.
    let mut counts = BTreeMap::from([(Error.name(), BTreeMap::from([("Data lost", 0_u64)]))]);
    for problem in &problems {
        *counts
            .entry(&problem.severity)
            .or_default()
            .entry(&problem.title)
            .or_default() += 1;
    }
    write_metrics! { page,
        /// Entries of this member in the list of `alloy doctor`.
        gauge("alloy_problems", severity, title) = counts,
    }
}

fn report(state: &State) -> Report {
    let mut problems = membership::list(&state.ownership);
    if let Some(errors) = state.components.refused_configuration() {
        let advice =
            "The previous configuration continues to run. Correct the new one and reload it.";
        problems.push(Problem::new(
            Error,
            "Configuration refused",
            errors.trim_end(),
            advice,
        ));
    }
    let unhealthy = state.components.unhealthy();
    for (id, reason) in &unhealthy {
        let advice = "See the error. The component continues when its cause is gone.";
        problems.push(
            Problem::new(
                Error,
                "Component unhealthy",
                format!("{id}: {reason}"),
                advice,
            )
            .on(page_of(id)),
        );
    }
    for (id, reason) in state.components.delayed() {
        let advice = "Check the endpoint and the network. Data in the WAL is sent when the endpoint takes it again.";
        let problem = Problem::new(Error, "Delivery delayed", format!("{id}: {reason}"), advice);
        problems.push(problem.on("/logs".to_owned()));
    }
    problems.extend(saved::earlier());
    for account in accounts(state) {
        // The lines that an unhealthy component logs repeat its health.
        let is_unhealthy = unhealthy.iter().any(|(id, _)| **id == **account.id());
        let listed = account
            .problems()
            .into_iter()
            .filter(|problem| !(is_unhealthy && problem.is_log_line()));
        problems.extend(listed.map(|problem| Problem::of_account(&problem)));
    }
    problems.sort_by_key(Problem::rank);
    problems.truncate(PROBLEMS_MAX);
    Report {
        problems,
        targets: state.ownership.target_counts(),
    }
}

fn accounts(state: &State) -> impl Iterator<Item = Account> + use<> {
    state
        .components
        .accounts()
        .into_iter()
        .chain([Account::agent()])
}

fn targets_down(
    TargetCounts {
        all, down, example, ..
    }: &TargetCounts,
) -> Option<Problem> {
    let advice = "`alloy cluster owners --failing` lists them with their errors.";
    let problem = || {
        Problem::new(
            Error,
            "Targets down",
            format!("{down} of {all}, such as {example}"),
            advice,
        )
    };
    (*down > 0).then(|| problem().on("/targets?health=down".to_owned()))
}

/// Returns the path of a component's page.
pub(super) fn page_of(id: &str) -> String {
    format!(
        "/component/{}",
        id.split('/').map(escape).collect::<Vec<_>>().join("/")
    )
}

impl Problem {
    fn new(severity: Severity, title: &str, detail: impl Into<String>, advice: &str) -> Self {
        let mut detail: String = detail.into();
        detail.truncate(detail.floor_char_boundary(DETAIL_BYTES_MAX));
        Problem {
            severity: severity.name().into(),
            title: title.into(),
            detail,
            advice: advice.into(),
            page: None,
        }
    }

    /// Describes an entry of an account, with its count and its times.
    pub(super) fn of_account(problem: &alloy_system::Problem) -> Self {
        let alloy_system::Problem {
            component,
            detail,
            items,
            ..
        } = problem;
        let time = |seconds: u64| Timestamp::from_second(seconds as i64).unwrap_or_default();
        let count = match items {
            0 => String::new(),
            1 => "1 item, ".to_owned(),
            _ => format!("{items} items, "),
        };
        let when = match (problem.fate, problem.last_s) {
            (Some(Fate::Lost), Some(last)) if last > problem.first_s => {
                format!("{count}from {} to {}", time(problem.first_s), time(last))
            }
            (Some(Fate::Lost), _) => format!("{count}at {}", time(problem.first_s)),
            (Some(Fate::Refused), _) => format!("{count}since {}", time(problem.first_s)),
            (None, Some(last)) => format!("last at {}", time(last)),
            // Without a time, the same state on several members is one entry.
            _ => String::new(),
        };
        let parts = [&**component, &when, detail]
            .into_iter()
            .filter(|part| !part.is_empty());
        let detail = parts.collect::<Vec<_>>().join(": ");
        let page = (!component.is_empty()).then(|| page_of(component));
        Problem {
            page,
            ..Problem::new(problem.severity, problem.title, detail, problem.remedy)
        }
    }

    fn on(self, page: String) -> Self {
        Problem {
            page: Some(page),
            ..self
        }
    }

    /// Returns the place of the severity, the highest first. One of a newer version counts as the highest.
    fn rank(&self) -> usize {
        [Error, Warning, Notice]
            .iter()
            .position(|severity| severity.name() == self.severity)
            .unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reports_of_members_are_joined_with_the_most_severe_first() {
        let report = |down, problems: &[(Severity, &str)]| {
            let mut targets = TargetCounts::default();
            (targets.all, targets.down, targets.example) = (10, down, "x".repeat(down));
            let problems = problems
                .iter()
                .map(|(severity, title)| Problem::new(*severity, title, "", ""));
            Some(Report {
                problems: problems.collect(),
                targets,
            })
        };
        let reports = [
            ("a", report(0, &[(Notice, "Both")])),
            ("b", report(2, &[(Notice, "Both"), (Error, "One")])),
            ("c", None),
        ];
        let findings = join(
            reports
                .into_iter()
                .map(|(name, report)| (name.to_owned(), report))
                .collect(),
        );
        let line =
            |finding: &Finding| format!("{} {}", finding.problem.title, finding.members.join(","));
        let lines: Vec<String> = findings.problems.iter().map(line).collect();
        assert_eq!(
            lines,
            [
                "One b",
                "Targets down b",
                "Cannot ask a member c",
                "Both a,b"
            ]
        );
        assert_eq!(findings.problems[1].problem.detail, "2 of 20, such as xx");
    }
}
