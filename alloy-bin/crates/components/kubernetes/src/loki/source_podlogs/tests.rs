//! Tests of the selection with an API server that has pods, namespaces and PodLogs.

use std::net::SocketAddr;

use alloy_config::decode_foreign;
use alloy_testing::server::{Body as Answer, Handler, HangUp, Server, answer};
use http::{Request, Response};
use hyper::body::Incoming;
use serde_json::json;

use super::*;
use alloy_component::Target;
use alloy_config::FromValue;

/// An API server without changes: lists are answered, watches never end.
struct Objects;

impl Handler for Objects {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Answer>, HangUp> {
        if request
            .uri()
            .query()
            .unwrap_or_default()
            .contains("watch=true")
        {
            return std::future::pending().await;
        }
        let pod = |name: &str, namespace: &str, app: &str| {
            let ports = json!([{"containerPort": 80}, {"containerPort": 81}]);
            let meta =
                json!({"name": name, "namespace": namespace, "uid": name, "labels": {"app": app}});
            let spec = json!({"nodeName": "n1", "containers": [{"name": "main", "ports": ports}, {"name": "side"}]});
            json!({"metadata": meta, "spec": spec, "status": {"podIP": "10.0.0.1", "phase": "Running"}})
        };
        let podlogs = |name: &str, spec: serde_json::Value| json!({"metadata": {"name": name, "namespace": "ops", "labels": {"team": "a"}}, "spec": spec});
        let items = match request.uri().path() {
            "/api/v1/pods" => {
                vec![
                    pod("web", "shop", "web"),
                    pod("db", "shop", "db"),
                    pod("web2", "test", "web"),
                ]
            }
            "/api/v1/namespaces" => vec![
                json!({"metadata": {"name": "shop", "labels": {"env": "prod"}}}),
                json!({"metadata": {"name": "test", "labels": {"env": "test"}}}),
                json!({"metadata": {"name": "ops", "labels": {"logs": "yes"}}}),
            ],
            "/apis/monitoring.grafana.com/v1alpha2/podlogs" => vec![
                podlogs(
                    "web",
                    json!({
                        "selector": {"matchLabels": {"app": "web"}},
                        "namespaceSelector": {"matchExpressions": [{"key": "env", "operator": "In", "values": ["prod"]}]},
                        "relabelings": [
                            {"sourceLabels": ["__meta_kubernetes_pod_container_name"], "regex": "side", "action": "drop"},
                            {"sourceLabels": ["__meta_kubernetes_podlogs_label_team"], "targetLabel": "team"},
                        ],
                    }),
                ),
                podlogs(
                    "bad",
                    json!({"selector": {"matchExpressions": [{"key": "a", "operator": "Like"}]}}),
                ),
                podlogs(
                    "all",
                    json!({"selector": {}, "namespaceSelector": {"matchLabels": {"env": "test"}}}),
                ),
            ],
            _ => return Ok(answer(404, "")),
        };
        Ok(answer(
            200,
            json!({"metadata": {"resourceVersion": "1"}, "items": items}).to_string(),
        ))
    }
}

struct Selected {
    targets: Vec<Target>,
    problems: Vec<String>,
}

async fn selected(more: serde_json::Value) -> (usize, Selected) {
    let server = Server::start(([127, 0, 0, 1], 0).into(), Arc::new(Objects))
        .await
        .unwrap();
    let mut fields =
        json!({"forward_to": [], "client": {"api_server": format!("http://{}", server.address())}});
    fields
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    let arguments: Arguments =
        decode_foreign(fields.as_object().unwrap(), &["match_labels"]).unwrap();
    let mut watched = Watched::new(&arguments, "id").unwrap();
    let mut changes = Api::shared(&arguments.access).unwrap().changes();
    let wait = async {
        while !watched.have_answered() {
            changes.changed().await.unwrap();
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait)
        .await
        .expect("the lists are read");
    let found = watched.update(&arguments.namespaces).unwrap();
    assert!(watched.update(&arguments.namespaces).is_none());
    let mut targets = Vec::<Target>::from_value(&found.into()).unwrap();
    targets.sort_by_key(|target| target.0["job"].clone());
    let problems = watched.resources().filter_map(Resource::problem).collect();
    (watched.resources().count(), Selected { targets, problems })
}

#[tokio::test]
async fn resources_select_containers_and_label_them() {
    let (count, selected) = selected(json!({})).await;
    let shown: Vec<[&str; 5]> = selected
        .targets
        .iter()
        .map(|target| {
            [
                "__pod_namespace__",
                "__pod_name__",
                "__pod_container_name__",
                "job",
                "team",
            ]
            .map(|name| target.get(name).unwrap_or_default())
        })
        .collect();
    assert_eq!(
        shown,
        [
            ["test", "web2", "main", "ops/all:main", ""],
            ["test", "web2", "side", "ops/all:side", ""],
            ["shop", "web", "main", "ops/web:main", "a"],
        ]
    );
    let expected =
        "ops/bad: selector.matchExpressions: \"Like\" is none of In, NotIn, Exists, DoesNotExist";
    assert_eq!(selected.problems, [expected]);
    assert_eq!(count, 3);
}

#[tokio::test]
async fn the_namespaces_of_resources_can_be_selected() {
    let (count, selected) =
        selected(json!({"namespace_selector": {"match_labels": {"logs": "no"}}})).await;
    assert_eq!((count, selected.targets.len()), (0, 0));
}

#[test]
fn lines_before_the_start_are_left_out_if_the_arguments_say_so() {
    let decode = |more: serde_json::Value| -> Arguments {
        let mut fields = json!({"forward_to": [], "client": {"api_server": "http://127.0.0.1:1"}});
        fields
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().unwrap().clone());
        decode_foreign(fields.as_object().unwrap(), &[]).unwrap()
    };
    assert_eq!(
        of_source(&decode(json!({})), TargetList::default(), 5).since_ns,
        None
    );
    assert_eq!(
        of_source(
            &decode(json!({"tail_from_end": true})),
            TargetList::default(),
            5
        )
        .since_ns,
        Some(5)
    );
    assert_eq!(
        decode(json!({"node_filter": {"node_name": "n1"}})).node,
        None
    );
    assert_eq!(
        decode(json!({"node_filter": {"enabled": true, "node_name": "n1"}}))
            .node
            .as_deref(),
        Some("n1")
    );
}
