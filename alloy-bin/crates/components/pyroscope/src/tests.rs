//! Profiles on their way through all components: from a program to one agent, to another, and to
//! Pyroscope.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use alloy_component::Registration;
use alloy_graph::{Checked, Host};
use alloy_ownership::{ClusterFlags, StartOptions};
use alloy_testing::process::free_addresses;
use alloy_testing::server::{Body, Handler, HangUp, Server, answer};

/// The longest wait in a test. An operation that takes longer has hung.
const PATIENCE: Duration = Duration::from_secs(30);
/// The text in every profile, before its number.
const MARK: &str = "number-";

/// A program that numbers its profiles.
#[derive(Default)]
struct Program(AtomicUsize);

impl Handler for Program {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        assert_eq!(request.uri(), "/base/numbered");
        let text = format!("{MARK}{:06}", self.0.fetch_add(1, Relaxed));
        let mut profile = vec![0x32, text.len() as u8];
        profile.extend_from_slice(text.as_bytes());
        Ok(answer(200, profile))
    }
}

/// Counts how often each profile has come.
struct Pyroscope(watch::Sender<BTreeMap<usize, usize>>);

impl Handler for Pyroscope {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        assert_eq!(request.uri(), crate::request::PUSH);
        let body = request
            .into_body()
            .collect()
            .await
            .map_err(|_| HangUp)?
            .to_bytes();
        let text = String::from_utf8_lossy(&body).into_owned();
        for expected in [
            "numbered",
            "service_name",
            "shop",
            "region",
            "north",
            "otel.scope.name",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert!(!text.contains("__address__"), "{text}");
        let (_, number) = text
            .split_once(MARK)
            .expect("it is a profile of the program");
        let number = number[..6].parse().expect("a number");
        self.0
            .send_modify(|all| *all.entry(number).or_default() += 1);
        Ok(answer(200, ""))
    }
}

fn configuration(program: SocketAddr, between: SocketAddr, pyroscope: SocketAddr) -> String {
    let port = between.port();
    format!(
        r#"
        pyroscope.scrape "a" {{
            targets         = [{{"__address__" = "{program}", "service_name" = "shop"}}]
            forward_to      = [pyroscope.relabel.a.receiver]
            scrape_interval = "1s"
            profiling_config {{
                path_prefix = "/base/"
                profile.memory {{ enabled = false }}
                profile.block {{ enabled = false }}
                profile.goroutine {{ enabled = false }}
                profile.mutex {{ enabled = false }}
                profile.process_cpu {{ enabled = false }}
                profile.custom "numbered" {{
                    enabled = true
                    path    = "/numbered"
                }}
            }}
        }}
        pyroscope.relabel "a" {{
            forward_to = [pyroscope.write.a.receiver]
            rule {{
                target_label = "region"
                replacement  = "north"
            }}
        }}
        pyroscope.write "a" {{
            endpoint {{
                url                = "http://{between}"
                min_backoff_period = "20ms"
                max_backoff_period = "100ms"
            }}
        }}
        pyroscope.receive_http "b" {{
            http {{
                listen_address = "127.0.0.1"
                listen_port    = {port}
            }}
            forward_to = [pyroscope.write.b.receiver]
        }}
        pyroscope.write "b" {{
            endpoint {{
                url                = "http://{pyroscope}/"
                min_backoff_period = "20ms"
                max_backoff_period = "100ms"
            }}
        }}"#
    )
}

/// Runs the configuration until the token is cancelled.
async fn run(folder: &Path) -> (CancellationToken, JoinHandle<()>) {
    let registrations = [
        Registration::of::<crate::receive_http::ReceiveHttp>(),
        Registration::of::<crate::relabel::Relabel>(),
        Registration::of::<crate::scrape::Scrape>(),
        Registration::of::<crate::write::Write>(),
    ];
    let http = SocketAddr::from(([127, 0, 0, 1], 1));
    let ownership =
        alloy_ownership::start(StartOptions::new(&ClusterFlags::default(), "host", http))
            .await
            .expect("it starts")
            .ownership;
    let host = Host {
        storage: folder.to_owned(),
        ownership,
        cluster_name: String::new(),
    };
    let checked =
        Checked::load(&folder.join("main.alloy"), &registrations, "host").expect("it is valid");
    let graph = checked.build(host, |_| ()).await.expect("it can be built");
    let stop = CancellationToken::new();
    let token = stop.clone();
    (stop, tokio::spawn(async move { graph.run(token).await }))
}

#[tokio::test(flavor = "multi_thread")]
async fn every_profile_arrives_once_over_an_outage_and_a_restart() {
    let folder = tempfile::tempdir().expect("a folder");
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let program = Server::start(loopback, Arc::new(Program::default()))
        .await
        .expect("it starts");
    let (came, mut seen) = watch::channel(BTreeMap::new());
    let pyroscope = Server::start(loopback, Arc::new(Pyroscope(came)))
        .await
        .expect("it starts");
    let between = free_addresses(1).expect("a port")[0];
    let text = configuration(program.address(), between, pyroscope.address());
    std::fs::write(folder.path().join("main.alloy"), text).expect("a writable folder");

    let (stop, running) = run(folder.path()).await;
    let mut wait_for = async |what: &str, count: usize| {
        let reached = seen.wait_for(|all| all.len() >= count);
        let found = tokio::time::timeout(PATIENCE, reached)
            .await
            .map(|all| all.expect("it is served").clone());
        found.unwrap_or_else(|_| panic!("not in time: {what}"))
    };
    wait_for("the first profile", 1).await;
    pyroscope.down().await;
    let before = came_from(&program);
    tokio::time::timeout(PATIENCE, async {
        while came_from(&program) < before + 2 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
    .expect("the program is asked during the outage");
    stop.cancel();
    running.await.expect("it ends");

    pyroscope.up().await.expect("the port is free");
    let all = came_from(&program);
    let (stop, running) = run(folder.path()).await;
    let seen = wait_for("what was kept, and one more", all).await;
    stop.cancel();
    running.await.expect("it ends");
    assert!(seen.values().all(|times| *times == 1), "{seen:?}");
}

fn came_from(program: &Server<Program>) -> usize {
    program.handler().0.load(Relaxed)
}
