//! The API `/api/v0/web/graph`: the rates at which data passes the components of a module, in the form of Alloy's API.
//! The answer has only rates, so this route does not need the block `livedebugging`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, Query, State as Extract};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};

use super::components::{in_module, no_module};
use super::events::stream;
use super::routes::State;
use alloy_component::Watcher;

/// The most streams at a time. Each costs a lock for every batch.
const STREAMS_MAX: usize = 8;
static ROOM: Semaphore = Semaphore::const_new(STREAMS_MAX);

const WINDOW_S_DEFAULT: u64 = 5;
const WINDOW_S_MAX: u64 = 60;

#[derive(Deserialize)]
pub(super) struct Wanted {
    window: Option<u64>,
}

pub(super) async fn of_root(state: Extract<Arc<State>>, wanted: Query<Wanted>) -> Response {
    of_module(state, Path(String::new()), wanted).await
}

/// Sends a list of rates at the end of each window, followed by `|;|`.
pub(super) async fn of_module(
    Extract(state): Extract<Arc<State>>,
    Path(module): Path<String>,
    Query(wanted): Query<Wanted>,
) -> Response {
    let window_s = wanted.window.unwrap_or(WINDOW_S_DEFAULT);
    if !(1..=WINDOW_S_MAX).contains(&window_s) {
        let why = format!("window is a number of seconds from 1 to {WINDOW_S_MAX}\n");
        return (StatusCode::BAD_REQUEST, why).into_response();
    }
    if in_module(&state, &module).is_none() {
        return no_module(&module);
    }
    let Ok(permit) = ROOM.try_acquire() else {
        let why = format!("{STREAMS_MAX} clients are following already\n");
        return (StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    };
    let (send, lists) = mpsc::channel(1);
    alloy_system::spawn(async move {
        let _permit = permit;
        loop {
            let rates = tokio::select! {
                rates = measure(&state, &module, Duration::from_secs(window_s)) => rates,
                () = send.closed() => return,
            };
            if send.send(format!("{rates}|;|").into()).await.is_err() {
                return;
            }
        }
    });
    let mut response = stream(lists);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

/// Counts the data of each component for one window. Each window has new watchers, so it follows reloads.
async fn measure(state: &State, module: &str, window: Duration) -> Value {
    let mut counters = Vec::new();
    for component in in_module(state, module).unwrap_or_default() {
        let (id, (watcher, counted)) = (component.id(), Watcher::counting());
        state.components.watch(&id, watcher);
        counters.push((id, counted));
    }
    tokio::time::sleep(window).await;
    let mut rates = Vec::new();
    for (id, counted) in counters {
        for (kind, count) in counted.into_counts() {
            let rate = count as f64 / window.as_secs_f64();
            rates.push(
                json!({ "componentID": id, "targetComponentIDs": [], "type": kind, "rate": rate }),
            );
        }
    }
    rates.into()
}
