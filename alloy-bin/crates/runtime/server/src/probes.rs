//! The answers to probes. The agent's port is served by a thread of its own, which answers them itself, and passes all
//! other requests to the threads that do the work.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{Request, State as Extract};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::routes::State;
use alloy_system::{Account, inherit, spawn_blocking, storage_watch};

pub(super) const READY: &str = "/-/ready";
pub(super) const HEALTHY: &str = "/-/healthy";

/// The most reports of the agent's port that wait for the log. Each takes a thread while the log's output is blocked.
const REPORTS_MAX: usize = 16;

/// Returns a router that runs all requests but the probes on `workers`.
pub fn leave_work_to(workers: Handle, routes: Router) -> Router {
    routes.layer(from_fn_with_state(workers, dispatch))
}

async fn dispatch(Extract(workers): Extract<Handle>, request: Request, next: Next) -> Response {
    if [READY, HEALTHY].contains(&request.uri().path()) {
        return next.run(request).await;
    }
    // The work ends when its client is gone. A panic is reported where it happens.
    AbortOnDropHandle::new(workers.spawn(inherit(next.run(request))))
        .await
        .unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

/// Runs a function that logs. The agent's own port does not wait for it, and leaves it out if too many others wait.
pub(super) fn log_aside(log: impl FnOnce() + Send + 'static) {
    static ROOM: Semaphore = Semaphore::const_new(REPORTS_MAX);
    if !Account::current().id().is_empty() || Handle::try_current().is_err() {
        log();
    } else if let Ok(permit) = ROOM.try_acquire() {
        spawn_blocking(move || {
            log();
            drop(permit);
        });
    }
}

pub(super) async fn ready(Extract(state): Extract<Arc<State>>) -> Response {
    let stuck = state.ownership.is_stuck().then_some("its work is stuck");
    if let Some(reason) = state.ownership.withdrawn().or(stuck) {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("Alloy is not ready: {reason}.\n"),
        )
            .into_response()
    } else if state.ready.load(Ordering::Relaxed) {
        (StatusCode::OK, "Alloy is ready.\n").into_response()
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "Alloy is not ready.\n").into_response()
    }
}

pub(super) async fn healthy(Extract(state): Extract<Arc<State>>) -> Response {
    let storage = storage_watch::fault();
    if storage.is_none() && state.ownership.is_stuck() {
        let text = "Alloy is not healthy: its work is stuck.\n";
        return (StatusCode::INTERNAL_SERVER_ERROR, text).into_response();
    }
    let mut unhealthy = state.components.unhealthy();
    unhealthy.extend(storage.map(|fault| ("the storage does not work".to_owned(), fault)));
    if unhealthy.is_empty() {
        return (StatusCode::OK, "All Alloy components are healthy.\n").into_response();
    }
    let reasons: Vec<String> = unhealthy
        .iter()
        .map(|(id, reason)| format!("{id}: {reason}"))
        .collect();
    (
        StatusCode::INTERNAL_SERVER_ERROR,
        format!("unhealthy components: {}\n", reasons.join("; ")),
    )
        .into_response()
}
