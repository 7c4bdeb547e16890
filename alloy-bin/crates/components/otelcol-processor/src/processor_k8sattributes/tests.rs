//! Resources beside the pods of an API server that follows a script.

use alloy_testing::Scripted;

use super::*;
use alloy_formats::telemetry::Signal;
use alloy_testing::otlp::{assert_same, decode, message};

const PODS: &str = r#"{"metadata": {"resourceVersion": "1"}, "items": [
  {"metadata": {"name": "web-6f-x", "namespace": "shop", "uid": "u1", "creationTimestamp": "2026-01-02T03:04:05Z",
     "labels": {"pod-template-hash": "6f", "team": "red", "app.kubernetes.io/instance": "web-eu"},
     "annotations": {"resource.opentelemetry.io/tier": "gold"},
     "ownerReferences": [{"kind": "ReplicaSet", "name": "web-6f", "uid": "r1", "controller": true}]},
   "spec": {"nodeName": "n1", "containers": [{"name": "app", "image": "reg:5000/web:v3"}]},
   "status": {"podIP": "10.0.0.5", "startTime": "2026-01-02T03:04:06Z",
     "containerStatuses": [{"name": "app", "containerID": "containerd://c1", "restartCount": 2}]}},
  {"metadata": {"name": "old", "namespace": "shop", "uid": "u2"}, "spec": {},
   "status": {"podIP": "10.0.0.5", "startTime": "2025-01-02T03:04:06Z"}},
  {"metadata": {"name": "report-28000000-q", "namespace": "shop", "uid": "u3", "creationTimestamp": "2023-03-28T10:41:00Z",
     "ownerReferences": [{"kind": "Job", "name": "report-28000000", "uid": "j1"}]},
   "spec": {"nodeName": "n1", "hostNetwork": true, "containers": [{"name": "a"}, {"name": "b"}]}, "status": {"podIP": "10.0.0.9"}},
  {"metadata": {"name": "jaeger-agent-1", "namespace": "shop", "uid": "u4"}, "spec": {}, "status": {"podIP": "10.0.0.7"}}
]}"#;

/// Returns a message with one record whose resource has these attributes.
fn logs(resource: &[(&str, &str)], client: Option<&str>) -> OtlpBatch {
    let pair = |(name, value): &(&str, &str)| {
        let text = format!(r#"{{"stringValue":"{}"}}"#, value.trim_matches(['[', ']']));
        match value.starts_with('[') {
            true => format!(r#"{{"key":"{name}","value":{{"arrayValue":{{"values":[{text}]}}}}}}"#),
            false => format!(r#"{{"key":"{name}","value":{text}}}"#),
        }
    };
    let pairs: Vec<String> = resource.iter().map(pair).collect();
    let text = format!(
        r#"{{"resourceLogs":[{{"resource":{{"attributes":[{}]}},"scopeLogs":[{{"logRecords":[{{"severityNumber":1}}]}}]}}]}}"#,
        pairs.join(",")
    );
    OtlpBatch {
        client: client.map(|client| client.parse().unwrap()),
        ..message(Signal::Logs, &text)
    }
}

struct Scene {
    index: Index,
    objects: Option<Objects>,
    _server: Option<Scripted>,
}

impl Scene {
    async fn new(text: &str) -> Self {
        let server = Scripted::start([("/api/v1/pods?limit=1", 200, PODS.to_owned())])
            .await
            .unwrap();
        let text = format!(
            "{text}\nclient {{ api_server = \"{}\" }}\noutput {{ }}",
            server.url()
        );
        let Settings {
            access,
            filter,
            plan,
            passes_through,
            ..
        } = decode::<Arguments>(&text)
            .unwrap_or_else(|error| panic!("{error}"))
            .settings;
        if passes_through {
            return Scene {
                index: Index::new(plan),
                objects: None,
                _server: None,
            };
        }
        let objects = Objects::new(&access, &filter, &plan.rules).unwrap();
        let mut changes = Api::shared(&access).unwrap().changes();
        while !objects.are_complete() {
            changes.changed().await.unwrap();
        }
        assert_eq!(server.mistakes(), [""; 0]);
        Scene {
            index: Index::new(plan),
            objects: Some(objects),
            _server: Some(server),
        }
    }

    fn check(&self, before: &[(&str, &str)], client: Option<&str>, after: &[(&str, &str)]) {
        let (found, missed) = (AtomicU64::new(0), AtomicU64::new(0));
        let objects = self.objects.as_ref();
        let mut edit = Edit {
            index: &self.index,
            objects,
            client: None,
            found: &found,
            missed: &missed,
        };
        let before = logs(before, client);
        edit.client = before.client;
        assert_same(&edit_otlp(&before, &mut edit), &logs(after, None));
    }
}

#[tokio::test]
async fn pods_are_found_by_their_address_and_described_by_default() {
    let scene = Scene::new("").await;
    let web = [
        ("container.image.name", "reg:5000/web"),
        ("container.image.tags", "[v3]"),
    ];
    let pod = [
        ("k8s.deployment.name", "web"),
        ("k8s.namespace.name", "shop"),
        ("k8s.node.name", "n1"),
        ("k8s.pod.name", "web-6f-x"),
        ("k8s.pod.start_time", "2026-01-02T03:04:05Z"),
        ("k8s.pod.uid", "u1"),
    ];
    let all = [pod.as_slice(), &web].concat();
    scene.check(&[], Some("10.0.0.5"), &all);
    scene.check(
        &[("k8s.pod.ip", "10.0.0.5")],
        Some("10.0.0.9"),
        &[&[("k8s.pod.ip", "10.0.0.5")][..], &all].concat(),
    );
    scene.check(
        &[("host.name", "10.0.0.5")],
        None,
        &[&[("host.name", "10.0.0.5")][..], &all].concat(),
    );
    // What the resource says itself stays.
    let own = [("k8s.pod.name", "mine"), ("k8s.node.name", "")];
    let expected = [
        ("k8s.pod.name", "mine"),
        ("k8s.node.name", "n1"),
        ("k8s.deployment.name", "web"),
        ("k8s.namespace.name", "shop"),
        ("k8s.pod.start_time", "2026-01-02T03:04:05Z"),
        ("k8s.pod.uid", "u1"),
    ];
    scene.check(&own, Some("10.0.0.5"), &[&expected[..], &web].concat());
    // An address that nobody has, that of the node, and that of an excluded pod.
    for address in ["10.0.0.1", "10.0.0.9", "10.0.0.7"] {
        scene.check(&[("a", "b")], Some(address), &[("a", "b")]);
    }
}

#[tokio::test]
async fn associations_and_rules_are_as_configured() {
    let scene = Scene::new(
        "extract {
           metadata = [\"service.name\", \"k8s.cronjob.name\", \"container.id\", \"k8s.container.name\"]
           otel_annotations = true
           label { key = \"team\" }
           label {
             key_regex = \"pod-(.*)\"
             tag_name = \"x.$1\"
           }
         }
         pod_association {
           source {
             from = \"resource_attribute\"
             name = \"k8s.namespace.name\"
           }
           source {
             from = \"resource_attribute\"
             name = \"k8s.pod.name\"
           }
         }
         pod_association {
           source {
             from = \"resource_attribute\"
             name = \"container.id\"
           }
         }",
    )
    .await;
    let web = [
        ("k8s.pod.label.team", "red"),
        ("service.name", "web-eu"),
        ("tier", "gold"),
        ("x.template-hash", "6f"),
        ("k8s.container.name", "app"),
    ];
    let names = [("k8s.namespace.name", "shop"), ("k8s.pod.name", "web-6f-x")];
    scene.check(
        &names,
        None,
        &[&names[..], &web, &[("container.id", "c1")]].concat(),
    );
    scene.check(
        &[("container.id", "c1")],
        None,
        &[&[("container.id", "c1")][..], &web].concat(),
    );
    // Both names are necessary, and connections are not asked for.
    scene.check(&names[1..], Some("10.0.0.5"), &names[1..]);
    let job = [
        ("k8s.namespace.name", "shop"),
        ("k8s.pod.name", "report-28000000-q"),
    ];
    let expected = [("k8s.cronjob.name", "report"), ("service.name", "report")];
    scene.check(&job, None, &[&job[..], &expected].concat());
}

#[tokio::test]
async fn an_agent_that_passes_data_through_adds_the_address_alone() {
    let scene = Scene::new("passthrough = true").await;
    scene.check(&[], Some("10.0.0.5"), &[("k8s.pod.ip", "10.0.0.5")]);
    scene.check(
        &[("k8s.pod.ip", "10.0.0.6")],
        Some("10.0.0.5"),
        &[("k8s.pod.ip", "10.0.0.6")],
    );
}

#[test]
fn wrong_arguments_say_what_to_do() {
    let check = |text: &str, expected: &str| {
        let error = decode::<Arguments>(&format!("{text}\noutput {{ }}"))
            .err()
            .unwrap_or_default();
        assert!(error.contains(expected), "{text}: {error}");
    };
    check(
        "extract { metadata = [\"k8s.pod.nam\"] }",
        "did you mean \"k8s.pod.name\"?",
    );
    check(
        "extract {\nlabel {\nkey = \"a\"\nkey_regex = \"b\"\n}\n}",
        "only one of key and key_regex",
    );
    check(
        "extract {\nlabel {\nkey = \"a\"\nfrom = \"moon\"\n}\n}",
        "expected one of \"pod\"",
    );
    check("pod_association { }", "a block \"source\"");
    check(
        "pod_association {\nsource { from = \"resource_attribute\" }\n}",
        "needs name",
    );
    check(
        "filter {\nfield {\nkey = \"a\"\nop = \"exists\"\n}\n}",
        "only be compared with a value",
    );
    check("auth_type = \"tls\"", "into a block \"client\"");
    let arguments: Arguments = decode(
        "filter {
           node      = \"n1\"
           namespace = \"shop\"
           label {
             key = \"a\"
             value = \"b\"
           }
           label {
             key = \"c\"
             op = \"does-not-exist\"
           }
           field {
             key = \"metadata.namespace\"
             value = \"x\"
             op = \"not-equals\"
           }
         }
         output { }",
    )
    .unwrap_or_else(|error| panic!("{error}"));
    let pods = arguments.settings.filter.pods;
    assert_eq!((&*pods.namespace, &*pods.labels), ("shop", "a=b,!c"));
    assert_eq!(pods.fields, "metadata.namespace!=x,spec.nodeName=n1");
}
