//! The API `/api/v0/events`: server-sent events (HTML Living Standard, section 9.2) that tell
//! clients when there is something new.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::State as Extract;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::body::Frame;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};

use super::routes::State;

/// The interval between two checks for changes.
const INTERVAL: Duration = Duration::from_millis(500);
/// The number of checks without a change after which a comment is sent, so that proxies keep the
/// connection open.
const QUIET_MAX: u32 = 30;

/// The most streams at a time: an eighth of the port's connections, so that ordinary requests
/// always have room.
const STREAMS_MAX: usize = 64;
static ROOM: Semaphore = Semaphore::const_new(STREAMS_MAX);

/// Sends an event for each change. It contains the view's epoch and digest, and the number of
/// unhealthy components.
pub(super) async fn events(Extract(state): Extract<Arc<State>>) -> Response {
    let Ok(permit) = ROOM.try_acquire() else {
        let why = format!("{STREAMS_MAX} clients are following already\n");
        return (StatusCode::SERVICE_UNAVAILABLE, why).into_response();
    };
    let (send, lines) = mpsc::channel(1);
    alloy_system::spawn(async move {
        let _permit = permit;
        let mut before = None;
        let mut quiet = 0;
        loop {
            let (epoch, digest) = state.ownership.view();
            let now = (
                epoch,
                digest,
                state.components.unhealthy().len(),
                state.ownership.change_count(),
            );
            quiet += 1;
            let line = if before.as_ref() != Some(&now) {
                let data = json!({ "epoch": epoch, "digest": format!("{digest:016x}"), "unhealthy": now.2 });
                format!("event: change\ndata: {data}\n\n")
            } else if quiet == QUIET_MAX {
                ": still here\n\n".to_owned()
            } else {
                String::new()
            };
            if !line.is_empty() {
                quiet = 0;
                if send.send(Bytes::from(line)).await.is_err() {
                    return;
                }
            }
            before = Some(now);
            tokio::select! {
                () = send.closed() => return,
                () = tokio::time::sleep(INTERVAL) => {}
            }
        }
    });
    stream(lines)
}

/// Creates a response whose body continues until the channel is closed.
pub(super) fn stream(lines: mpsc::Receiver<Bytes>) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, Body::new(Lines(lines))).into_response()
}

/// A response body that sends each text as soon as it arrives.
struct Lines(mpsc::Receiver<Bytes>);

impl hyper::body::Body for Lines {
    type Data = Bytes;
    type Error = std::convert::Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.0
            .poll_recv(context)
            .map(|line| line.map(|line| Ok(Frame::data(line))))
    }
}
