//! The API `/-/support`: an archive with the data that maintainers need first. Its files have the
//! same names as in Alloy. The archive contains no secrets: all data comes from places that already
//! hide them, and configurations come without comments and without the content of string literals.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Query;
use axum::http::{Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use tokio::sync::Mutex;
use tower_service::Service;

use super::components::Component;
use super::routes::State;
use alloy_config::{ShownUrl, with_shown_urls};

/// The folder inside the archive.
const FOLDER: &str = "alloy-support-bundle";
/// The files with the paths of the agent's own API that provide their content. A response of 4 GiB
/// would be too large; 10,000 keys take 3 MiB.
const FILES: [(&str, &str); 6] = [
    ("alloy-components.json", "/api/v0/web/components"),
    ("alloy-peers.json", "/api/v0/web/peers"),
    ("alloy-cluster.json", "/api/v0/cluster/members"),
    (
        "alloy-ownership.json",
        "/api/v0/cluster/ownership?limit=10000",
    ),
    ("alloy-health.txt", "/-/healthy"),
    ("alloy-metrics-sample-end.txt", "/metrics"),
];
/// The environment variables that influence the agent, in addition to those of its flags.
const VARIABLES: [&str; 11] = [
    "HOSTNAME",
    "HTTP_PROXY",
    "http_proxy",
    "HTTPS_PROXY",
    "https_proxy",
    "NO_PROXY",
    "no_proxy",
    "RUST_BACKTRACE",
    "SSL_CERT_DIR",
    "SSL_CERT_FILE",
    "TOKIO_WORKER_THREADS",
];
/// The default time between the two samples of the metrics, during which the log continues.
const SECONDS_DEFAULT: u64 = 30;
const SECONDS_MAX: u64 = 300;

/// The data for the archive that does not come from the API.
pub struct Support {
    /// The flags with their values.
    pub flags: Vec<String>,
    /// Returns the latest lines of the agent's log.
    pub recent_log: Box<dyn Fn() -> String + Send + Sync>,
    /// The time at which the agent was started.
    pub started: Instant,
}

#[derive(Deserialize)]
struct Wanted {
    duration: Option<u64>,
}

/// Adds the route, which sends requests to the other routes.
pub(super) fn with_support(routes: Router, state: &Arc<State>) -> Router {
    let Some(support) = state.support.clone() else {
        let off = async || {
            (
                StatusCode::FORBIDDEN,
                "--server.http.disable-support-bundle is set\n",
            )
        };
        return routes.route("/-/support", axum::routing::get(off));
    };
    let (api, state, turn) = (routes.clone(), state.clone(), Arc::<Mutex<()>>::default());
    let answer = move |Query(wanted): Query<Wanted>| async move {
        let seconds = wanted.duration.unwrap_or(SECONDS_DEFAULT);
        if !(1..=SECONDS_MAX).contains(&seconds) {
            let why = format!("duration is a number of seconds from 1 to {SECONDS_MAX}\n");
            return (StatusCode::BAD_REQUEST, why).into_response();
        }
        let Ok(_turn) = turn.try_lock() else {
            return (
                StatusCode::SERVICE_UNAVAILABLE,
                "a bundle is being made already\n",
            )
                .into_response();
        };
        let archive = match bundle(api, &state, &support, Duration::from_secs(seconds)).await {
            Ok(archive) => archive,
            Err(error) => {
                let why = format!("cannot pack the bundle: {error}\n");
                return (StatusCode::INTERNAL_SERVER_ERROR, why).into_response();
            }
        };
        let headers = [
            (header::CONTENT_TYPE, "application/zip"),
            (
                header::CONTENT_DISPOSITION,
                "attachment; filename=\"alloy-support-bundle.zip\"",
            ),
            (header::CACHE_CONTROL, "no-store"),
        ];
        (headers, archive).into_response()
    };
    routes.route("/-/support", axum::routing::get(answer))
}

async fn bundle(
    api: Router,
    state: &State,
    support: &Support,
    duration: Duration,
) -> anyhow::Result<Vec<u8>> {
    let mut files = vec![(
        "alloy-metrics-sample-start.txt".to_owned(),
        state.page().into_bytes(),
    )];
    tokio::time::sleep(duration).await;
    for (name, path) in FILES {
        files.push((name.to_owned(), ask(api.clone(), path).await));
    }
    for id in state.components.list().iter().map(Component::id) {
        let details = state.components.details(&id);
        let details = serde_json::to_vec_pretty(&details).unwrap_or_default();
        files.push((format!("components/{id}.json"), details));
    }
    let sources = state.components.sources().into_iter();
    files.extend(sources.map(|(name, text)| (format!("sources/{name}"), text.into_bytes())));
    let mut add = |name: &str, text: String| files.push((name.to_owned(), text.into_bytes()));
    add("alloy-metadata.yaml", metadata(state, support));
    add(
        "alloy-runtime-flags.txt",
        with_shown_urls(&support.flags.join("\n")).into_owned(),
    );
    add(
        "alloy-environment.txt",
        environment(|name| std::env::var(name).ok()),
    );
    add("alloy-logs.txt", (support.recent_log)());
    // Compressing takes some time, so it runs in a blocking thread.
    Ok(tokio::task::spawn_blocking(move || pack(files)).await??)
}

/// Returns a ZIP archive of the files. It has each name once, as the format requires.
fn pack(files: Vec<(String, Vec<u8>)>) -> zip::result::ZipResult<Vec<u8>> {
    let mut archive = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    let options = zip::write::SimpleFileOptions::default()
        .compression_method(zip::CompressionMethod::Deflated);
    for (name, content) in std::collections::BTreeMap::from_iter(files) {
        archive.start_file(format!("{FOLDER}/{name}"), options)?;
        std::io::Write::write_all(&mut archive, &content)?;
    }
    Ok(archive.finish()?.into_inner())
}

/// Returns the body of a response with any status.
async fn ask(mut api: Router, path: &str) -> Vec<u8> {
    let Ok(request) = Request::get(path).body(Body::empty()) else {
        return Vec::new();
    };
    let Ok(answer): Result<Response, _> = api.call(request).await;
    to_bytes(answer.into_body(), usize::MAX)
        .await
        .unwrap_or_default()
        .into()
}

fn metadata(state: &State, support: &Support) -> String {
    let version = env!("CARGO_PKG_VERSION");
    let (os, architecture) = (std::env::consts::OS, std::env::consts::ARCH);
    let uptime = support.started.elapsed().as_secs_f64();
    let node = state.ownership.me();
    format!(
        "build_version: {version:?}\nos: {os}\narchitecture: {architecture}\nuptime: {uptime}\nnode: {node:?}\n"
    )
}

/// Returns the variables that are set. The URLs of proxies may contain passwords, even without a scheme.
fn environment(variable: impl Fn(&str) -> Option<String>) -> String {
    let line = |name: &&str| {
        let value = variable(name)?;
        Some(format!("{name}={}", ShownUrl(value)))
    };
    VARIABLES
        .iter()
        .filter_map(line)
        .collect::<Vec<_>>()
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_of_proxies_are_hidden() {
        let set = |name: &str| match name {
            "HTTP_PROXY" => Some("http://me:never@proxy:1".to_owned()),
            "https_proxy" => Some("me:never@proxy:1".to_owned()),
            "NO_PROXY" => Some("a,.b".to_owned()),
            _ => None,
        };
        assert_eq!(
            environment(set),
            "HTTP_PROXY=http://(secret)@proxy:1\nhttps_proxy=(secret)@proxy:1\nNO_PROXY=a,.b"
        );
    }
}
