//! Imports in the cluster's crates run one way, and name a module instead of the crate's root.

use regex::Regex;

use super::report;
use super::text::{File, rust_files};

/// The folder of each crate, and its modules from the bottom up. Those of one string may use each other.
const ORDER: [(&str, &[&str]); 2] = [
    (
        "alloy-cluster/src/",
        &[
            "membership error hash lock timeouts timers worker_report",
            "sharding",
            "sweep",
            "handover",
            "dispatch",
            "pipeline",
            "delivery testing",
        ],
    ),
    (
        "alloy-bin/crates/runtime/ownership/src/",
        &[
            "intents lock seen",
            "member",
            "rollout",
            "files",
            "backlogs relay",
            "inspection options placement service",
            "driver start",
        ],
    ),
];

/// The files that use a higher module, because a released method of a lower type returns its items.
const EXCEPTIONS: [&str; 2] = [
    // `Cluster::problems` lists those of the workers.
    "alloy-cluster/src/membership/net/cluster.rs",
    // `ClusterEvent` has the reports of workers.
    "alloy-cluster/src/worker_report.rs",
];

#[test]
fn imports_run_one_way() {
    let findings: Vec<String> = rust_files().iter().flat_map(wrong_imports).collect();
    report(&findings);
}

#[test]
fn a_wrong_import_is_found() {
    let check = |text: &str, expected: usize| {
        let file = File::new("alloy-cluster/src/handover/table.rs", text);
        assert_eq!(wrong_imports(&file).len(), expected, "{text}");
    };
    check("use crate::sharding::Key;", 0);
    check("use crate::dispatch::backlogs::Backlogs;", 1);
    check("use crate::Key;", 1);
    check("use crate::{Key, View};", 1);
}

fn wrong_imports(file: &File) -> Vec<String> {
    let mut findings = Vec::new();
    for (folder, levels) in ORDER {
        let Some(path) = file.path.strip_prefix(folder) else {
            continue;
        };
        if path == "lib.rs" || EXCEPTIONS.contains(&file.path.as_str()) {
            continue;
        }
        let level_of = |module: &str| {
            let has_it = |level: &&str| level.split(' ').any(|name| name == module);
            levels.iter().position(has_it)
        };
        let own = level_of(path.split(['/', '.']).next().unwrap_or(path));
        // In a file at the top, `super` is the root.
        let root = if path.contains('/') {
            "crate"
        } else {
            "(?:crate|super)"
        };
        let import = Regex::new(&format!(r"\b{root}::(\w*)")).expect("the pattern is valid");
        for (index, line) in file.code.lines().enumerate() {
            for found in import.captures_iter(line) {
                let problem = match level_of(&found[1]) {
                    None => "imports from the root; name the module of the item",
                    used if used > own => "uses a module that is not below it",
                    Some(_) => continue,
                };
                findings.push(file.finding(index + 1, problem));
            }
        }
    }
    findings
}
