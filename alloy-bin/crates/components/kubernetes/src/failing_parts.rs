//! Tests that a discovery counts as failing only if it fails altogether. Until then its member stands in for others.

use std::net::SocketAddr;
use std::sync::Arc;

use alloy_component::{Component, Context, Exports, Health, Removal};
use alloy_config::decode_foreign;
use alloy_ownership::{ClusterFlags, StartOptions};
use alloy_testing::server::{Body, Handler, HangUp, Server, answer};
use alloy_testing::wait::until_async;
use http::{Request, Response};
use hyper::body::Incoming;
use serde_json::{Value as Json, json};
use tokio_util::sync::CancellationToken;

use crate::discovery::kubernetes::Kubernetes;
use crate::loki::source_podlogs::SourcePodlogs;
use crate::prometheus::operator_podmonitors::OperatorPodmonitors;

const IN_PART: bool = false;
const ALTOGETHER: bool = true;

/// An API server that refuses the paths with one text. Its only objects are monitors or PodLogs in the namespace `open`.
struct Refusing {
    text: &'static str,
    specs: Vec<Json>,
}

impl Handler for Refusing {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        let (path, query) = (request.uri().path(), request.uri().query());
        if path.contains(self.text) {
            let status = json!({"kind": "Status", "status": "Failure", "reason": "Forbidden", "message": "forbidden", "code": 403});
            return Ok(answer(403, status.to_string()));
        }
        if query.unwrap_or_default().contains("watch=true") {
            return std::future::pending().await;
        }
        let mut items = Vec::new();
        if path.ends_with("/open/podmonitors") || path.ends_with("/podlogs") {
            for (index, spec) in self.specs.iter().enumerate() {
                let metadata = json!({"name": format!("m{index}"), "namespace": "open"});
                items.push(json!({"metadata": metadata, "spec": spec}));
            }
        } else if path == "/api/v1/namespaces" {
            items.push(json!({"metadata": {"name": "open"}}));
        }
        let list = json!({"metadata": {"resourceVersion": "1"}, "items": items});
        Ok(answer(200, list.to_string()))
    }
}

/// Runs a component until it reports a trouble, and checks how much of it fails. `arguments` gets the server's URL.
async fn check<C: Component>(api: Refusing, arguments: impl Fn(String) -> Json, expected: bool) {
    let address = ([127, 0, 0, 1], 0).into();
    let server = Server::start(address, Arc::new(api)).await.unwrap();
    let fields = arguments(format!("http://{}", server.address()));
    let joined =
        alloy_ownership::start(StartOptions::new(&ClusterFlags::default(), "host", address)).await;
    let (folder, health) = (tempfile::tempdir().unwrap(), Health::default());
    let context = Context {
        id: "id".into(),
        storage: folder.path().to_owned(),
        ownership: joined.unwrap().ownership,
        exports: Exports::new("id".into(), Arc::default()),
        health: health.clone(),
        removal: Removal::default(),
    };
    let arguments = decode_foreign(fields.as_object().unwrap(), &[]).unwrap();
    let component = C::build(arguments, context).unwrap();
    let has_looked = || !health.is_discovering() && health.trouble().is_some();
    tokio::select! {
        () = component.run(CancellationToken::new()) => panic!("the component has ended"),
        () = until_async("it reports a trouble", [], has_looked) => {}
    }
    let trouble = health.trouble();
    assert_eq!(health.fails_altogether(), expected, "{fields}: {trouble:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_refused_namespace_of_two_is_no_failure_of_the_discovery() {
    let cases = [
        (json!(["open", "closed"]), IN_PART),
        (json!(["closed", "closed-too"]), ALTOGETHER),
    ];
    for (names, expected) in cases {
        let api = || Refusing {
            text: "/closed",
            specs: Vec::new(),
        };
        let pods = |url| json!({"api_server": url, "role": "pod", "namespaces": {"names": names}});
        check::<Kubernetes>(api(), pods, expected).await;
        let monitors =
            |url| json!({"client": {"api_server": url}, "forward_to": [], "namespaces": names});
        check::<OperatorPodmonitors>(api(), monitors, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_bad_monitor_of_two_is_no_failure_of_the_discovery() {
    let of = |namespace: &str| json!({"selector": {}, "namespaceSelector": {"matchNames": [namespace]}, "podMetricsEndpoints": [{"port": "web"}]});
    let cases = [
        (vec![of("open"), of("closed")], IN_PART),
        (vec![of("open"), invalid()], IN_PART),
        (vec![of("closed"), of("closed-too")], ALTOGETHER),
    ];
    for (specs, expected) in cases {
        let text = "/closed";
        let monitors =
            |url| json!({"client": {"api_server": url}, "forward_to": [], "namespaces": ["open"]});
        check::<OperatorPodmonitors>(Refusing { text, specs }, monitors, expected).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_podlogs_is_no_failure_of_the_discovery() {
    let cases = [
        ("/closed", IN_PART),
        ("/podlogs", ALTOGETHER),
        ("/pods", ALTOGETHER),
    ];
    for (text, expected) in cases {
        let specs = vec![json!({"selector": {}}), invalid()];
        let podlogs = |url| json!({"client": {"api_server": url}, "forward_to": []});
        check::<SourcePodlogs>(Refusing { text, specs }, podlogs, expected).await;
    }
}

/// Returns a specification whose selector has an unknown operator.
fn invalid() -> Json {
    json!({"selector": {"matchExpressions": [{"key": "a", "operator": "Like"}]}})
}
