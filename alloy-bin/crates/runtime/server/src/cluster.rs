//! The API `/api/v0/cluster/*`: members, owners of keys and the reasons, simulated changes. Also
//! Alloy's `/api/v0/web/peers`.

mod dropped;
mod labelled;

use std::sync::Arc;

use axum::extract::{Query, State as Extract};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};

use super::routes::State;
use alloy_component::long_work;
use alloy_ownership::{
    Change, Explanation, Filter, KeyFacts, Newcomer, Owned, Peer, Plan, PlanError, Problem,
    SimulatedLoad, Simulation,
};

pub(super) fn routes() -> Router<Arc<State>> {
    Router::new()
        .route("/api/v0/web/peers", get(peers))
        .route("/api/v0/cluster/members", get(members))
        .route("/api/v0/cluster/ownership", get(ownership))
        .route("/api/v0/cluster/simulation", get(simulation))
        .route("/api/v0/cluster/stop-waiting", post(stop_waiting))
}

/// The query of `/api/v0/cluster/stop-waiting`.
#[derive(Deserialize)]
struct Awaited {
    member: String,
}

async fn stop_waiting(
    Extract(state): Extract<Arc<State>>,
    Query(Awaited { member }): Query<Awaited>,
) -> Response {
    if state.ownership.end_backlog_wait(&member) {
        format!("no member waits for the backlog of {member:?} any longer\n").into_response()
    } else {
        let text = format!(
            "no data waits for a member {member:?}; `alloy doctor` names the members that are awaited\n"
        );
        (StatusCode::NOT_FOUND, text).into_response()
    }
}

/// A member in the form of Alloy's API.
#[derive(Serialize)]
struct AlloyPeer {
    name: String,
    addr: String,
    #[serde(rename = "isSelf")]
    is_self: bool,
    state: &'static str,
    version: String,
    configuration: String,
}

async fn peers(Extract(state): Extract<Arc<State>>) -> Response {
    let peers = state.ownership.peers().into_iter().map(|peer| AlloyPeer {
        name: peer.name,
        addr: peer.address,
        is_self: peer.is_self,
        state: peer.state,
        version: peer.version,
        configuration: peer.configuration,
    });
    Json(peers.collect::<Vec<_>>()).into_response()
}

/// This node's view of the cluster.
#[derive(Serialize)]
struct Seen {
    /// The name of this node.
    node: String,
    /// The number of changes of the view.
    epoch: u64,
    /// The digest of the view. Two nodes have the same digest exactly when they see the same members.
    digest: String,
}

impl Seen {
    fn of(state: &State) -> Self {
        let (epoch, digest) = state.ownership.view();
        Seen {
            node: state.ownership.me(),
            epoch,
            digest: format!("{digest:016x}"),
        }
    }
}

#[derive(Serialize)]
struct Members {
    #[serde(flatten)]
    seen: Seen,
    members: Vec<LoadedPeer>,
    problems: Vec<Problem>,
    changes: Vec<Change>,
}

/// A member with its load in samples per second, and with that load divided by its even share.
#[derive(Serialize)]
struct LoadedPeer {
    #[serde(flatten)]
    peer: Peer,
    load: Option<f64>,
    relative_load: Option<f64>,
}

async fn members(Extract(state): Extract<Arc<State>>) -> Response {
    let loads = state.ownership.member_loads();
    let loaded = |peer: Peer| {
        let load = loads.iter().find(|load| load.name.as_str() == peer.name);
        LoadedPeer {
            peer,
            load: load.map(|load| load.per_second),
            relative_load: load.map(|load| load.relative),
        }
    };
    let members = state.ownership.peers().into_iter().map(loaded).collect();
    let problems = state.ownership.problems();
    let changes = state.ownership.changes();
    Json(Members {
        seen: Seen::of(&state),
        members,
        problems,
        changes,
    })
    .into_response()
}

/// The query for keys: the filter, and the part of the list.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Which {
    component: Option<String>,
    owner: Option<String>,
    search: Option<String>,
    key: Option<String>,
    /// True to ask the members that work on the keys for facts.
    #[serde(default)]
    facts: bool,
    /// True to return only keys whose last activity failed, with their facts.
    #[serde(default)]
    failing: bool,
    #[serde(default)]
    offset: u32,
    limit: Option<u32>,
}

/// The keys with their owners in this node's view.
#[derive(Serialize)]
struct OwnershipList {
    #[serde(flatten)]
    seen: Seen,
    /// The number of keys that match the filter.
    total: usize,
    keys: Keys,
    /// The reasons for the owner, if a single key was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    explained: Option<Vec<Explanation>>,
    /// The targets with the requested name that rules drop.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dropped: Vec<dropped::Dropped>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Keys {
    Plain(Vec<Owned>),
    WithFacts(Vec<KeyFacts>),
}

/// The most keys for which other members are asked at a time.
const FACTS_MAX: u32 = 1000;

async fn ownership(Extract(state): Extract<Arc<State>>, Query(which): Query<Which>) -> Response {
    let Which {
        component,
        owner,
        search,
        key,
        facts,
        failing,
        offset,
        limit,
    } = which;
    let named = Filter {
        component,
        owner,
        search,
        key: key.clone(),
        among: None,
    };
    let filter = match &key {
        Some(value) if state.ownership.list(&named).is_empty() => Filter {
            key: None,
            among: Some(long_work(|| labelled::keys(&state, value))),
            ..named
        },
        _ => named,
    };
    let explained = match key {
        Some(_) => Some(state.ownership.explain_with_costs(&filter).await),
        None => None,
    };
    let dropped = match &key {
        Some(name) => long_work(|| dropped::find(&*state.components, name)),
        None => Vec::new(),
    };
    let keys = state.ownership.list(&filter);
    if failing {
        let mut keys = state.ownership.know(keys).await;
        keys.retain(|known| known.fact.as_ref().is_some_and(|fact| fact.error.is_some()));
        let total = keys.len();
        let keys = keys
            .into_iter()
            .skip(offset as usize)
            .take(limit.unwrap_or(u32::MAX) as usize)
            .collect();
        return Json(OwnershipList {
            seen: Seen::of(&state),
            total,
            keys: Keys::WithFacts(keys),
            explained,
            dropped,
        })
        .into_response();
    }
    let total = keys.len();
    let limit = limit
        .unwrap_or(u32::MAX)
        .min(if facts { FACTS_MAX } else { u32::MAX });
    let keys: Vec<Owned> = keys
        .into_iter()
        .skip(offset as usize)
        .take(limit as usize)
        .collect();
    let keys = if facts {
        Keys::WithFacts(state.ownership.know(keys).await)
    } else {
        Keys::Plain(keys)
    };
    Json(OwnershipList {
        seen: Seen::of(&state),
        total,
        keys,
        explained,
        dropped,
    })
    .into_response()
}

/// The membership changes to simulate: names separated by commas.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    #[serde(default)]
    join: String,
    #[serde(default)]
    leave: String,
    #[serde(default)]
    kill: String,
}

#[derive(Serialize)]
struct Simulated {
    #[serde(flatten)]
    keys: Simulation,
    loads: Vec<SimulatedLoad>,
}

async fn simulation(
    Extract(state): Extract<Arc<State>>,
    Query(changes): Query<Changes>,
) -> Response {
    let list = |names: &str| -> Vec<String> {
        names
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect()
    };
    let refused = |code: StatusCode, error: &dyn std::fmt::Display| {
        (code, format!("{error}\n")).into_response()
    };
    let join = (!changes.join.is_empty()).then(|| changes.join.split(','));
    let join: anyhow::Result<Vec<Newcomer>> =
        join.into_iter().flatten().map(Newcomer::parse).collect();
    let join = match join {
        Ok(join) => join,
        Err(error) => return refused(StatusCode::BAD_REQUEST, &error),
    };
    let plan = Plan {
        join,
        leave: list(&changes.leave),
        kill: list(&changes.kill),
    };
    let loads = state.ownership.simulate_loads(&plan).await;
    match loads.and_then(|loads| {
        Ok(Simulated {
            keys: state.ownership.simulate(&plan)?,
            loads,
        })
    }) {
        Ok(simulation) => Json(simulation).into_response(),
        Err(error @ PlanError::Unknown(..)) => refused(StatusCode::NOT_FOUND, &error),
        Err(error @ PlanError::Known(_)) => refused(StatusCode::CONFLICT, &error),
    }
}
