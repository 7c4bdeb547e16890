//! The list of problems: `/api/v0/problems` for this member, and `/api/v0/cluster/problems` for all members. The page
//! `/` and `alloy doctor` show the latter.
//!
//! Nothing here knows single faults of components. They come from the components' accounts and their health.

mod causes;
mod endpoints;
mod joined;
mod membership;
mod saved;
mod senders;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State as Extract;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[cfg(feature = "ui")]
pub(super) use self::joined::Finding;
pub(super) use self::joined::Findings;
pub use self::saved::SavedLosses;
use super::routes::State;
use crate::progress::Progress;
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_http::escape;
use alloy_ownership::TargetCounts;
use alloy_system::Severity::{self, Error, Notice, Warning};
use alloy_system::{Account, Fate};

/// The titles of problems that pages look for.
pub(super) const UNHEALTHY: &str = "Component unhealthy";
pub(super) const REFUSED: &str = "Configuration refused";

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
    /// The id of the affected component.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) component: Option<String>,
    /// True for a fault from which other entries may follow.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_cause: bool,
}

/// The state that a member reports to the others.
#[derive(Serialize, Deserialize)]
struct Report {
    problems: Vec<Problem>,
    targets: TargetCounts,
    /// `None` in the report of an older member.
    #[serde(default)]
    progress: Option<Progress>,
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
    add_idle_endpoints(&mut reports);
    let sharing = match state.ownership.is_handover_only() {
        true => alloy_ownership::Sharing::Alone,
        false => alloy_ownership::Sharing::Clustered,
    };
    joined::join(reports, sharing)
}

/// Adds the endpoints that get no sample to the reports of their members, if all members have answered.
fn add_idle_endpoints(reports: &mut BTreeMap<String, Option<Report>>) {
    let all = reports
        .values()
        .map(|report| report.as_ref()?.progress.as_ref());
    let idle = endpoints::idle(&all.collect::<Option<Vec<_>>>().unwrap_or_default());
    for report in reports.values_mut().flatten() {
        let Some(progress) = &mut report.progress else {
            continue;
        };
        let own = std::mem::take(&mut progress.endpoints);
        let is_own = |problem: &&Problem| {
            let mut components = own.iter().map(|endpoint| &endpoint.component);
            components.any(|id| problem.component.as_ref() == Some(id))
        };
        report.problems.extend(idle.iter().filter(is_own).cloned());
    }
}

/// Returns the problems of this member.
fn here(state: &State) -> Vec<Problem> {
    let mut problems = list(state);
    if !state.ownership.has_cluster() {
        problems.extend(endpoints::idle(&[&progress(state)]));
    }
    let listed = problems.iter().map(|problem| &problem.detail);
    problems.extend(targets_down(&state.ownership.target_counts(), listed));
    problems.sort_by_key(Problem::place);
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
    Report {
        problems: list(state),
        targets: state.ownership.target_counts(),
        progress: Some(progress(state)),
    }
}

fn progress(state: &State) -> Progress {
    Progress {
        endpoints: endpoints::read(&state.components.accounts()),
        ..state.components.progress()
    }
}

/// Returns the problems of this member, except for its targets that are down.
fn list(state: &State) -> Vec<Problem> {
    let mut problems = membership::list(&state.ownership, &*state.components);
    if let Some(errors) = state.components.refused_configuration() {
        let advice = "The previous configuration continues to run. Correct the new one before the agent restarts: \
                      without --config.staged-rollout, it would start with these files, or not at all.";
        let problem = Problem::new(Error, REFUSED, errors.trim_end(), advice);
        problems.push(problem.causing_others());
    }
    let unhealthy = state.components.unhealthy();
    for (id, reason) in &unhealthy {
        let advice = "See the error. The component continues when its cause is gone.";
        let problem = Problem::new(Error, UNHEALTHY, format!("{id}: {reason}"), advice);
        problems.push(problem.of_component(id).causing_others());
    }
    for (id, reason) in state.components.delayed() {
        let advice = "Check the endpoint and the network. Data in the WAL is sent when the endpoint takes it again.";
        let problem = Problem::new(Error, "Delivery delayed", format!("{id}: {reason}"), advice);
        problems.push(
            problem
                .of_component(&id)
                .causing_others()
                .on("/delivery".to_owned()),
        );
    }
    problems.extend(saved::earlier());
    for account in accounts(state) {
        // The lines that an unhealthy component logs repeat its health.
        let is_unhealthy = unhealthy.iter().any(|(id, _)| **id == **account.id());
        for entry in account.problems() {
            if !(is_unhealthy && entry.is_log_line()) {
                add_of_account(&mut problems, &entry);
            }
        }
    }
    problems.sort_by_key(Problem::place);
    problems.truncate(PROBLEMS_MAX);
    problems
}

/// Adds an entry of an account. A symptom becomes a part of its cause, and a notice without details gives way.
fn add_of_account(problems: &mut Vec<Problem>, entry: &alloy_system::Problem) {
    let problem = Problem::of_account(entry);
    let is_cause = |other: &&mut Problem| other.is_cause && other.component == problem.component;
    if let Some(cause) = problems
        .iter_mut()
        .find(is_cause)
        .filter(|_| entry.is_symptom())
    {
        return cause.add_consequence(&problem);
    }
    problems.retain(|other| other.title != problem.title || other.detail != *entry.component);
    problems.push(problem);
}

fn accounts(state: &State) -> impl Iterator<Item = Account> + use<> {
    state
        .components
        .accounts()
        .into_iter()
        .chain([Account::agent()])
}

/// Describes the targets that are down, unless there is only one and a text in `listed` has it.
fn targets_down<'a>(
    TargetCounts {
        all, down, example, ..
    }: &TargetCounts,
    mut listed: impl Iterator<Item = &'a String>,
) -> Option<Problem> {
    if *down == 0 || *down == 1 && listed.any(|text| text.contains(example)) {
        return None;
    }
    let advice = "`alloy cluster owners --failing` lists them with their errors.";
    let detail = format!("{down} of {all}, such as {example}");
    Some(Problem::new(Error, "Targets down", detail, advice).on("/targets?health=down".to_owned()))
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
            component: None,
            is_cause: false,
        }
    }

    /// Describes an entry of an account, with its count and its times.
    fn of_account(problem: &alloy_system::Problem) -> Self {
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
        let described = Problem::new(problem.severity, problem.title, detail, problem.remedy);
        match &**component {
            "" => described,
            id => described.of_component(id),
        }
    }

    fn of_component(self, id: &str) -> Self {
        Problem {
            component: Some(id.to_owned()),
            ..self.on(page_of(id))
        }
    }

    fn causing_others(self) -> Self {
        Problem {
            is_cause: true,
            ..self
        }
    }

    /// Makes another problem a part of this one. Its advice is left out, because it treats a symptom.
    fn add_consequence(&mut self, other: &Problem) {
        self.detail += &format!("{}{}", causes::CONSEQUENCE, other.detail);
        self.detail
            .truncate(self.detail.floor_char_boundary(DETAIL_BYTES_MAX));
        if other.rank() < self.rank() {
            self.severity.clone_from(&other.severity);
        }
    }

    /// True if the problem is one of this component.
    #[cfg(feature = "ui")]
    pub(super) fn concerns(&self, id: &str) -> bool {
        self.component.as_deref() == Some(id) || self.page == Some(page_of(id))
    }

    #[cfg(feature = "ui")]
    pub(super) fn is_notice(&self) -> bool {
        self.severity == Notice.name()
    }

    fn is_acute_loss(&self) -> bool {
        self.title == "Data lost" && self.severity == Error.name()
    }

    /// Returns the place in a list: the most severe first, and causes before other entries.
    fn place(&self) -> (usize, bool) {
        (self.rank(), !self.is_cause)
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
