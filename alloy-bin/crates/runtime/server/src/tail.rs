//! The API `/api/v0/web/debug/ID`: live data that a component receives or sends. The path and its parameter
//! `sampleProb` are the same as in Alloy; the response consists of server-sent events. The block
//! `livedebugging` has to allow this, because the data may be confidential.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::extract::{Path, Query, State as Extract};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc, watch};

use super::events::stream;
use super::routes::State;
use alloy_component::{Watched, Watcher};
use alloy_config::{Body, Decode};

/// The most watchers at a time. Each holds at most [`ITEMS_MAX`](alloy_component::ITEMS_MAX) items
/// of at most [`TEXT_MAX`](alloy_component::TEXT_MAX) bytes, and as many bytes of labels: 2 MiB.
const WATCHERS_MAX: usize = 8;
/// The interval at which items are sent. Since at most 256 items wait, a watcher sees at most 2,560
/// items per second.
const PACE: Duration = Duration::from_millis(100);
/// The number of intervals without items after which a comment is sent, so that proxies keep the
/// connection open.
const QUIET_MAX: u32 = 150;

/// The message if live debugging is disabled.
pub(super) const OFF: &str = "live debugging is off, because the data may be confidential; to turn it on, \
    add livedebugging { enabled = true } to the configuration, and reload";

/// The arguments of the `livedebugging` block.
#[derive(Debug, Clone, Copy, Default)]
pub struct LiveDebugging {
    /// True if every client that can reach the server may watch live data.
    pub enabled: bool,
}

impl Decode for LiveDebugging {
    fn decode(body: &mut Body<'_>) -> Self {
        // Older versions of Alloy have this argument. The buffer here has a fixed limit.
        let _: u64 = body.optional("buffer_size", 0);
        LiveDebugging {
            enabled: body.optional("enabled", false),
        }
    }
}

/// The permission to watch live data, and the limit for watchers.
pub struct Tail {
    allowed: watch::Sender<bool>,
    room: Arc<Semaphore>,
}

impl Tail {
    /// Creates the permission from the block.
    pub fn new(block: LiveDebugging) -> Self {
        Tail {
            allowed: watch::Sender::new(block.enabled),
            room: Arc::new(Semaphore::new(WATCHERS_MAX)),
        }
    }

    /// Updates the permission from a reloaded block. If live debugging is now disabled, the current
    /// watchers are informed.
    pub fn set(&self, block: LiveDebugging) {
        self.allowed.send_replace(block.enabled);
    }

    pub(super) fn is_allowed(&self) -> bool {
        *self.allowed.borrow()
    }
}

#[derive(Deserialize)]
pub(super) struct Wanted {
    #[serde(rename = "sampleProb", default = "all")]
    share: f64,
}

fn all() -> f64 {
    1.0
}

pub(super) async fn debug(
    Extract(state): Extract<Arc<State>>,
    Path(id): Path<String>,
    Query(Wanted { share }): Query<Wanted>,
) -> Response {
    let refuse = |status: StatusCode, why: &str| (status, format!("{why}\n")).into_response();
    if !(0.0..=1.0).contains(&share) {
        return refuse(StatusCode::BAD_REQUEST, "sampleProb is a share from 0 to 1");
    }
    if !state.tail.is_allowed() {
        return refuse(StatusCode::FORBIDDEN, OFF);
    }
    let Ok(permit) = state.tail.room.clone().try_acquire_owned() else {
        let why = format!("{WATCHERS_MAX} clients are watching already");
        return refuse(StatusCode::SERVICE_UNAVAILABLE, &why);
    };
    let (watcher, watched) = Watcher::new(share);
    match state.components.watch(&id, watcher) {
        None => {
            return refuse(
                StatusCode::NOT_FOUND,
                &format!("there is no component {id:?}"),
            );
        }
        Some(false) => {
            return refuse(
                StatusCode::CONFLICT,
                "this component neither receives nor sends data that can be shown; watch the components before or after it",
            );
        }
        Some(true) => {}
    }
    let (send, lines) = mpsc::channel(1);
    let allowed = state.tail.allowed.subscribe();
    alloy_system::spawn(async move {
        let _permit = permit;
        follow(watched, allowed, send).await;
    });
    stream(lines)
}

/// Sends the items until the component is removed, live debugging is disabled, or the client disconnects.
async fn follow(
    mut watched: Watched,
    mut allowed: watch::Receiver<bool>,
    send: mpsc::Sender<Bytes>,
) {
    let (mut reported, mut quiet) = (0, QUIET_MAX);
    loop {
        let mut text = String::new();
        let mut event = |name: &str, data: &serde_json::Value| {
            text.push_str(&format!("event: {name}\ndata: {data}\n\n"));
        };
        let end = loop {
            match watched.items.try_recv() {
                Ok(item) => event("item", &json!(item)),
                Err(mpsc::error::TryRecvError::Empty) => break None,
                Err(mpsc::error::TryRecvError::Disconnected) => {
                    break Some("the component is gone");
                }
            }
        };
        let left_out = watched.left_out.load(Ordering::Relaxed);
        if left_out != reported {
            reported = left_out;
            event("left_out", &json!({ "items": left_out }));
        }
        let end = if *allowed.borrow_and_update() {
            end
        } else {
            Some(OFF)
        };
        if let Some(reason) = end {
            event("end", &json!({ "reason": reason }));
        }
        quiet += 1;
        if text.is_empty() && quiet > QUIET_MAX {
            text.push_str(": still here\n\n");
        }
        if !text.is_empty() {
            quiet = 0;
            if send.send(text.into()).await.is_err() {
                return;
            }
        }
        if end.is_some() {
            return;
        }
        tokio::select! {
            () = send.closed() => return,
            () = tokio::time::sleep(PACE) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use alloy_component::{ITEMS_MAX, Item};

    use super::*;

    fn item(text: &str) -> Item {
        Item::new("line", Some(1), String::new(), text.to_owned())
    }

    #[tokio::test]
    async fn a_slow_watcher_gets_what_there_is_room_for_and_is_told_of_the_rest() {
        let (watcher, watched) = Watcher::new(1.0);
        let mut made = 0;
        for _ in 0..ITEMS_MAX + 7 {
            watcher.offer(|| {
                made += 1;
                item("a")
            });
        }
        assert_eq!(made, ITEMS_MAX, "what has no room is not made");
        drop(watcher);
        let (send, mut lines) = mpsc::channel(1);
        let allowed = watch::Sender::new(true);
        let following = tokio::spawn(follow(watched, allowed.subscribe(), send));
        let text = String::from_utf8(lines.recv().await.expect("a chunk").to_vec()).expect("text");
        assert_eq!(text.matches("event: item\n").count(), ITEMS_MAX);
        let end = "event: left_out\ndata: {\"items\":7}\n\nevent: end\ndata: {\"reason\":\"the component is gone\"}\n\n";
        assert!(text.ends_with(end), "{text}");
        following.await.expect("it ends");
    }
}
