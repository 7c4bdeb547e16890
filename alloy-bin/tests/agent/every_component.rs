//! Every component of the registry is in a configuration that uses it as Alloy's users do, `fixtures/alloy/NAME.alloy`,
//! and can be made of it. While it is made, debug builds compare what it exports with what its `EXPORTS` say.

use std::path::Path;

use alloy_bin::components::registrations;
use alloy_bin::testing::Scripted;
use alloy_config::unknown_component;
use alloy_graph::{Checked, Host};
use alloy_ownership::{ClusterFlags, StartOptions};
use regex::Regex;

const TARGETS: &str = r#"[{"__address__": "127.0.0.1:1"}]"#;
/// The data of a ConfigMap, and of a Secret: `password` is in base64.
const DATA: &str = r#"{"data": {"url": "http://mimir:9009/api/v1/push", "username": "me", "password": "cGFzcw=="}}"#;

/// The list in the source says which feature a component needs, and the error must name it.
#[test]
fn a_build_that_lacks_a_component_names_its_feature() {
    let source = include_str!("../../src/components.rs");
    let (_, list) = source.split_once("    vec![").expect("the list");
    // The attribute of each entry stands at the end of the text before it.
    let mut attributes: Vec<&str> = list.split("Registration::of").collect();
    attributes.pop();
    let names: Vec<&str> = registrations().iter().map(|entry| entry.name()).collect();
    assert_eq!(attributes.len(), names.len());

    let features = Regex::new(r#"feature = ("\w+")"#).expect("valid");
    for (name, attribute) in names.iter().zip(&attributes) {
        // `tracing` is a block of the agent, which the graph reports itself.
        if *name == "tracing" {
            continue;
        }
        for feature in features.captures_iter(attribute) {
            let feature = &feature[1];
            let mut built = Vec::new();
            for (other, attribute) in names.iter().zip(&attributes) {
                if !attribute.contains(feature) {
                    built.push(*other);
                }
            }
            let (message, _) = unknown_component(name, &built);
            assert!(
                message.ends_with(&format!("without the feature {feature}")),
                "{message}"
            );
        }
    }
}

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
        let ownership = alloy_ownership::start(StartOptions::new(
            &ClusterFlags::default(),
            "host",
            ([127, 0, 0, 1], 1).into(),
        ))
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
