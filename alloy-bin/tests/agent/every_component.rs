//! Every component of the registry is in a configuration that uses it as Alloy's users do, `fixtures/alloy/NAME.alloy`,
//! and can be made of it. While it is made, debug builds compare what it exports with what its `EXPORTS` say.

use std::path::Path;

use alloy_bin::components::registrations;
use alloy_bin::graph::{Checked, Host};
use alloy_bin::ownership::{self, ClusterFlags};
use alloy_bin::testing::Scripted;

const TARGETS: &str = r#"[{"__address__": "127.0.0.1:1"}]"#;
/// The data of a ConfigMap, and of a Secret: `password` is in base64.
const DATA: &str = r#"{"data": {"url": "http://mimir:9009/api/v1/push", "username": "me", "password": "cGFzcw=="}}"#;

#[tokio::test]
async fn every_component_is_made_of_a_configuration_for_alloy() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/alloy");
    for registration in registrations() {
        let name = registration.name();
        let mut path = folder.join(format!("{name}.alloy"));
        let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(
            text.lines().any(|line| line.starts_with(&format!("{name} \"")) || line == format!("{name} {{")),
            "{name} is not in its file"
        );

        let storage = tempfile::tempdir().expect("a temporary folder");
        // Some components ask for their value when they are made.
        let answer = if name == "remote.http" { TARGETS } else { DATA };
        let server = Scripted::start([("", 200, answer.to_owned()), ("", 200, answer.to_owned())]);
        let server = server.await.expect("a free port");
        if text.contains("http://SERVER") {
            path = storage.path().join("main.alloy");
            std::fs::write(&path, text.replace("http://SERVER", &server.url())).expect("writable");
        }
        let ownership =
            ownership::start(&ClusterFlags::default(), "host", ([127, 0, 0, 1], 1).into())
                .await
                .expect("nobody is asked")
                .ownership;
        let host = Host {
            storage: storage.path().to_owned(),
            ownership,
            cluster_name: String::new(),
        };
        let checked = Checked::load(&path, &registrations(), "host")
            .unwrap_or_else(|error| panic!("{error}"));
        checked
            .build(host, |_| ())
            .await
            .unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}
