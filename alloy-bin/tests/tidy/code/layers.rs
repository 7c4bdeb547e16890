//! The layers of the agent's crates, as `cargo metadata` reports them. docs/ARCHITECTURE.md describes the layers.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;
use tidy::root;

use super::text::rust_files;
use super::{component_files, report};

/// Libraries for I/O, by the first word of their names.
const NOT_IN_BASE: [&str; 9] = [
    "axum", "h2", "hickory", "hyper", "libc", "mio", "nix", "rustix", "tokio",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Layer {
    Base,
    Runtime,
    Components,
    /// The program, the two libraries, examples and benchmarks.
    Outside,
}

struct Crate {
    layer: Layer,
    /// Includes optional dependencies and those of build scripts.
    dependencies: BTreeSet<String>,
    dev_dependencies: BTreeSet<String>,
}

type Workspace = BTreeMap<String, Crate>;

#[test]
fn crates_use_only_lower_layers() {
    assert_eq!(forbidden_dependencies(&workspace()), [""; 0]);
}

#[test]
fn a_forbidden_dependency_is_found() {
    for (user, used) in [
        ("alloy-ottl", "tokio-util"),
        ("alloy-ottl", "alloy-component"),
        ("alloy-formats", "alloy-cluster"),
        ("alloy-delivery", "alloy-loki"),
        ("alloy-docker", "alloy-prometheus"),
        ("alloy-component", "alloy-http"),
    ] {
        let mut workspace = workspace();
        workspace
            .get_mut(user)
            .expect("a member")
            .dependencies
            .insert(used.to_owned());
        assert!(
            forbidden_dependencies(&workspace).contains(&format!("{user} -> {used}")),
            "{user} {used}"
        );
    }
}

#[test]
fn components_are_defined_only_in_their_layer() {
    let files = rust_files();
    let mut findings = Vec::new();
    for (file, name) in component_files(&files) {
        // The graph runs these two blocks of the agent itself like components.
        if !["logging", "remotecfg"].contains(&name.as_str())
            && !file.path.starts_with("alloy-bin/crates/components/")
        {
            findings.push(file.finding(
                1,
                &format!("`{name}` belongs into alloy-bin/crates/components"),
            ));
        }
    }
    report(&findings);
}

#[test]
fn only_otelcol_is_built_on_the_decoders_of_zipkin_and_jaeger() {
    let mut users = Vec::new();
    for (name, member) in workspace() {
        if member.layer != Layer::Outside && member.dependencies.contains("alloy-otlp") {
            users.push(name);
        }
    }
    assert_eq!(users, ["alloy-otelcol"], "other crates use alloy-otlp-core");
}

#[test]
fn the_helpers_of_tests_are_no_dependency_of_the_agent() {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--locked",
            "--package=alloy-bin",
            "--edges=no-dev",
            "--prefix=none",
        ])
        .current_dir(root())
        .output()
        .expect("cargo starts");
    let tree = String::from_utf8_lossy(&output.stdout);
    assert!(
        tree.contains("alloy-otelcol "),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        !tree.contains("alloy-testing "),
        "make it a dev-dependency:\n{tree}"
    );
}

fn forbidden_dependencies(workspace: &Workspace) -> Vec<String> {
    let mut found = Vec::new();
    for (name, member) in workspace {
        for used in member.dependencies.union(&member.dev_dependencies) {
            let used_layer = workspace.get(used).map(|used| used.layer);
            let is_forbidden = match (member.layer, used_layer) {
                (Layer::Outside, _) => false,
                (_, Some(Layer::Components)) => true,
                // Each crate that defines a component would wait for the compilation of the HTTP client.
                _ if (name.as_str(), used.as_str()) == ("alloy-component", "alloy-http") => true,
                // Tests of the base may use the runtime, such as the helpers in alloy-testing.
                (Layer::Base, _) if !member.dependencies.contains(used) => false,
                (Layer::Base, Some(layer)) => layer != Layer::Base,
                (Layer::Base, None) => used
                    .split('-')
                    .next()
                    .is_some_and(|word| NOT_IN_BASE.contains(&word)),
                _ => false,
            };
            if is_forbidden {
                found.push(format!("{name} -> {used}"));
            }
        }
    }
    found
}

fn workspace() -> Workspace {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--no-deps", "--offline", "--format-version=1"])
        .current_dir(root())
        .output()
        .expect("cargo starts");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let mut workspace = Workspace::new();
    for package in metadata["packages"].as_array().expect("a list") {
        let mut member = Crate {
            layer: layer_of(&text(&package["manifest_path"])),
            dependencies: BTreeSet::new(),
            dev_dependencies: BTreeSet::new(),
        };
        for dependency in package["dependencies"].as_array().expect("a list") {
            if dependency["kind"] == "dev" {
                member.dev_dependencies.insert(text(&dependency["name"]));
            } else {
                member.dependencies.insert(text(&dependency["name"]));
            }
        }
        workspace.insert(text(&package["name"]), member);
    }
    workspace
}

fn layer_of(manifest: &str) -> Layer {
    let Some((_, below)) = manifest.rsplit_once("/alloy-bin/crates/") else {
        return Layer::Outside;
    };
    match below.split('/').next() {
        Some("base") => Layer::Base,
        Some("runtime") => Layer::Runtime,
        Some("components") => Layer::Components,
        _ => panic!("{manifest} is in no layer"),
    }
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}
