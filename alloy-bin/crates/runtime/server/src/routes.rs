//! The routes of the server, and the state that they share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use async_trait::async_trait;
use axum::Router;
use axum::extract::{Query, State as Extract};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::Deserialize;

use super::cluster;
use super::components::{self, Components};
use super::events;
use super::front::Front;
use super::probes;
use super::problems;
use super::rates;
use super::support::{Support, with_support};
use super::tail::{self, Tail};
#[cfg(feature = "ui")]
use super::{History, ui, views};
use alloy_formats::telemetry::{Collect, Page};
use alloy_http::{PageRequest, in_memory_maker};
use alloy_ownership::Ownership;

/// The only route that changes something after a `GET`.
pub(super) const RELOAD: &str = "/-/reload";

/// A function that creates a page in the text format 0.0.4.
type PageSource = dyn Fn() -> String + Send + Sync;

/// The data that the routes share.
pub struct State {
    /// True once the configuration is loaded and the agent takes its share of the keys; false again
    /// while it stops.
    pub ready: AtomicBool,
    /// The parts of the agent that have metrics.
    pub collectors: Vec<Arc<dyn Collect>>,
    /// The running components.
    pub components: Arc<dyn Components>,
    /// The distribution of keys over the cluster's members.
    pub ownership: Ownership,
    /// The permission to watch live data.
    pub tail: Arc<Tail>,
    /// The data for support bundles; `None` if they are disabled.
    pub support: Option<Arc<Support>>,
    /// Reloads the configuration.
    pub reload: Arc<dyn Reload>,
    /// The protection of the port.
    pub front: Arc<Front>,
    /// True if the members of the cluster use the same port.
    pub is_port_shared: bool,
    /// The recent past, for drawings.
    #[cfg(feature = "ui")]
    pub history: History,
    /// Returns the metrics page of an exporter by its path.
    pub pages: fn(&str) -> Option<Arc<PageSource>>,
}

impl State {
    /// Returns the agent's own metrics in the text format 0.0.4.
    pub fn page(&self) -> String {
        self.metrics().render()
    }

    /// Returns the agent's own metrics.
    pub(super) fn metrics(&self) -> Page {
        let mut page = self.collect(Page::default());
        problems::collect(self, &mut page);
        page
    }

    /// Returns those of the agent's own metrics that have these names.
    #[cfg(feature = "ui")]
    pub(super) fn metrics_of(&self, names: &'static [&'static str]) -> Page {
        self.collect(Page::of(names))
    }

    fn collect(&self, mut page: Page) -> Page {
        for collector in &self.collectors {
            collector.collect(&mut page);
        }
        page
    }
}

/// A service that can reload the configuration.
#[async_trait]
pub trait Reload: Send + Sync {
    /// Reloads the configuration. After an error, the old configuration remains in use; the text
    /// describes the error.
    async fn reload(&self) -> Result<(), String>;

    /// Does the same, and returns the result in a sentence. With a version, it loads exactly that one, without a trial.
    async fn reload_or_force(&self, version: Option<String>) -> Result<String, String> {
        match version {
            Some(_) => Err("this agent cannot force a version".to_owned()),
            None => self.reload().await.map(|()| "config reloaded".to_owned()),
        }
    }
}

/// Creates the router with all routes.
pub fn router(state: Arc<State>) -> Router {
    let router = Router::new()
        .route(probes::READY, get(probes::ready))
        .route(probes::HEALTHY, get(probes::healthy))
        .route(RELOAD, get(reload).post(reload))
        .route("/metrics", get(metrics))
        .route("/api/v0/component/{*path}", get(exported))
        .merge(cluster::routes())
        .merge(components::routes())
        .merge(problems::routes(&state))
        .route("/api/v0/web/debug/{*id}", get(tail::debug))
        .route("/api/v0/web/graph", get(rates::of_root))
        .route("/api/v0/web/graph/{*module}", get(rates::of_module))
        .route("/debug/pprof", get(no_profiles))
        .route("/debug/pprof/", get(no_profiles))
        .route("/debug/pprof/{*profile}", get(no_profiles))
        .route("/api/v0/events", get(events::events));
    #[cfg(feature = "ui")]
    let router = {
        views::serve(&state);
        router.merge(ui::routes()).fallback(ui::unknown_path)
    };
    with_support(router.with_state(state.clone()), &state)
}

/// The query of `/-/reload`.
#[derive(Deserialize)]
struct Reloading {
    force: Option<String>,
}

async fn reload(
    Extract(state): Extract<Arc<State>>,
    method: Method,
    Query(Reloading { force }): Query<Reloading>,
) -> Response {
    if force.is_some() && method != Method::POST {
        return (
            StatusCode::BAD_REQUEST,
            "a version is forced only by POST\n",
        )
            .into_response();
    }
    let refusal = match force {
        Some(_) => StatusCode::CONFLICT,
        None => StatusCode::BAD_REQUEST,
    };
    match state.reload.reload_or_force(force).await {
        Ok(result) => (StatusCode::OK, format!("{result}\n")).into_response(),
        Err(error) => (refusal, format!("{}\n", error.trim_end())).into_response(),
    }
}

async fn no_profiles() -> Response {
    let advice = "this agent is not written in Go and has no pprof: profile it with perf, \
                  and see process_resident_memory_bytes in /metrics for its memory\n";
    (StatusCode::NOT_FOUND, advice).into_response()
}

async fn metrics(Extract(state): Extract<Arc<State>>) -> Response {
    text_page(state.page())
}

/// Returns the metrics page of an exporter, the same that `prometheus.scrape` reads.
async fn exported(Extract(state): Extract<Arc<State>>, uri: Uri, headers: HeaderMap) -> Response {
    if let Some(maker) = in_memory_maker(uri.path()) {
        let query = uri.query().unwrap_or_default().to_owned();
        return match maker(PageRequest {
            query,
            headers,
            is_from_outside: true,
        })
        .await
        {
            Ok(page) => text_page(page),
            Err((status, reason)) => (status, format!("{reason}\n")).into_response(),
        };
    }
    let Some(page) = (state.pages)(uri.path()) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    match tokio::task::spawn_blocking(move || page()).await {
        Ok(page) => text_page(page),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

fn text_page(page: String) -> Response {
    (
        [(
            header::CONTENT_TYPE,
            "text/plain; version=0.0.4; charset=utf-8",
        )],
        page,
    )
        .into_response()
}
