//! Every discovery, polled component and reader of logs that speaks HTTP waits as long as a busy server asks it to.
#![cfg(all(feature = "cloud", feature = "docker", feature = "kubernetes"))]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use alloy_bin::testing::process::{Flags, Process, free_addresses};
use axum::http::{StatusCode, Uri, header};
use axum::response::IntoResponse;

use crate::no_clouds::start_without_clouds;

/// `URL` stands for a server of the component's own, and `; ` ends a line. `remote.*` and `import.*` have to read their first value.
#[rustfmt::skip]
const COMPONENTS: [(&str, &str); 17] = [
    ("discovery.consul", r#"server = "URL""#),
    ("discovery.consulagent", r#"server = "URL""#),
    ("discovery.docker", r#"host = "URL""#),
    ("discovery.dockerswarm", r#"host = "URL"; role = "nodes""#),
    ("discovery.ec2", r#"endpoint = "URL"; region = "a"; access_key = "a"; secret_key = "b""#),
    ("discovery.http", r#"url = "URL""#),
    ("discovery.kubelet", r#"url = "URL"; bearer_token = "a""#),
    ("discovery.kubernetes", r#"api_server = "URL"; role = "node""#),
    ("discovery.nomad", r#"server = "URL""#),
    ("import.http", r#"url = "URL"; poll_frequency = "2s"; poll_timeout = "1500ms""#),
    ("loki.source.docker", r#"host = "URL"; targets = [{"__meta_docker_container_id" = "a"}]; forward_to = []"#),
    ("loki.source.kubernetes", r#"targets = [{"__pod_namespace__" = "a", "__pod_name__" = "a", "__pod_container_name__" = "a"}]; forward_to = []; client {; api_server = "URL"; }"#),
    ("mimir.rules.kubernetes", r#"address = "URL"; client {; api_server = "URL"; }"#),
    ("prometheus.scrape", r#"targets = [{"__address__" = "127.0.0.1:1"}]; forward_to = []; scrape_interval = "1s"; scrape_timeout = "1s"; oauth2 {; client_id = "a"; client_secret = "b"; token_url = "URL"; }"#),
    ("remote.http", r#"url = "URL"; poll_frequency = "7s""#),
    ("remote.kubernetes.configmap", r#"name = "a"; namespace = "a"; poll_frequency = "7s"; client {; api_server = "URL"; }"#),
    ("remote.kubernetes.secret", r#"name = "a"; namespace = "a"; poll_frequency = "7s"; client {; api_server = "URL"; }"#),
];

/// Azure and GCE need the token of a cloud, and have the client and the loop of Nomad. The others speak no HTTP.
const NOT_TRIED: [&str; 6] = ["azure", "gce", "dns", "file", "process", "relabel"];

/// The pause that each component must make at least. Its own first one is below 2 s.
const PAUSE: Duration = Duration::from_secs(4);

/// The times of the refusals, by request.
type Refusals = Arc<Mutex<BTreeMap<String, Vec<Instant>>>>;

#[test]
fn every_discovery_and_remote_value_is_tried() {
    for name in alloy_bin::components::registrations()
        .iter()
        .map(|entry| entry.name())
    {
        if let Some(("discovery" | "remote", kind)) = name.split_once('.') {
            let is_tried = COMPONENTS.iter().any(|(tried, _)| *tried == name);
            assert!(is_tried || NOT_TRIED.contains(&kind), "{name}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_in_seconds_is_kept_and_ends() {
    check(StatusCode::TOO_MANY_REQUESTS, "4", 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_until_a_date_is_kept() {
    let date = "Fri, 01 Jan 2100 00:00:00 GMT";
    check(StatusCode::SERVICE_UNAVAILABLE, date, 1).await;
}

/// Waits until a request of each component was refused that often, and checks the pauses.
async fn check(status: StatusCode, retry_after: &'static str, times: usize) {
    let (mut text, mut all) = (String::new(), Vec::new());
    for (name, arguments) in COMPONENTS {
        let (url, refusals) = serve(name, status, retry_after).await;
        text += &format!("{name} \"a\" {{; {}; }}; ", arguments.replace("URL", &url));
        all.push((name, refusals));
    }
    let folder = tempfile::tempdir().expect("a folder");
    let flags = Flags {
        config: folder.path().join("config.alloy"),
        folder: folder.path().to_owned(),
        name: "one",
        address: free_addresses(1).expect("a port")[0],
        join: &[],
    };
    std::fs::write(&flags.config, text.replace("; ", "\n")).expect("a writable folder");
    let agent = Process::start(start_without_clouds(&flags)).expect("it starts");
    let deadline = Instant::now() + Duration::from_secs(90);
    for (name, refusals) in &all {
        while !refusals
            .lock()
            .expect("no panic")
            .values()
            .any(|seen| seen.len() >= times)
        {
            assert!(
                Instant::now() < deadline,
                "{name}: {}",
                agent.last_words(20)
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    tokio::time::sleep(PAUSE).await;
    for (name, refusals) in &all {
        for (request, seen) in refusals.lock().expect("no panic").iter() {
            let pauses = Vec::from_iter(seen.windows(2).map(|pair| pair[1] - pair[0]));
            assert!(
                pauses.iter().all(|pause| *pause >= PAUSE),
                "{name}, {request}: {pauses:?}"
            );
        }
    }
}

/// Starts a busy server, and returns its URL.
async fn serve(name: &str, status: StatusCode, retry_after: &'static str) -> (String, Refusals) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    let refusals = Refusals::default();
    let first_value = match name.split_once('.') {
        Some(("remote", _)) => Some("{}"),
        Some(("import", _)) => Some("declare \"a\" { }"),
        _ => None,
    };
    let first_value = Arc::new(Mutex::new(first_value));
    let noted = refusals.clone();
    let answer = move |uri: Uri, body: String| async move {
        if let Some(value) = first_value.lock().expect("no panic").take() {
            return value.into_response();
        }
        let (mut noted, request) = (
            noted.lock().expect("no panic"),
            format!("{} {body}", uri.path()),
        );
        noted.entry(request).or_default().push(Instant::now());
        (status, [(header::RETRY_AFTER, retry_after)]).into_response()
    };
    tokio::spawn(async { axum::serve(listener, axum::Router::new().fallback(answer)).await });
    (url, refusals)
}
