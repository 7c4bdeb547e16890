//! The names of modules in `levels`, and the code that each of them means.

use std::collections::BTreeMap;

/// The crates that the agent consists of.
const CRATES: [&str; 36] = [
    "alloy_bin",
    "alloy_collector",
    "alloy_component",
    "alloy_config",
    "alloy_convert",
    "alloy_delivery",
    "alloy_docker",
    "alloy_docker_client",
    "alloy_exporters",
    "alloy_faro",
    "alloy_fleets",
    "alloy_formats",
    "alloy_go_compat",
    "alloy_graph",
    "alloy_http",
    "alloy_kube_client",
    "alloy_kubernetes",
    "alloy_loki",
    "alloy_otelcol",
    "alloy_otlp",
    "alloy_otlp_core",
    "alloy_ottl",
    "alloy_ownership",
    "alloy_process",
    "alloy_processors",
    "alloy_prometheus",
    "alloy_pyroscope",
    "alloy_relabel",
    "alloy_scraping",
    "alloy_server",
    "alloy_sums",
    "alloy_syslog",
    "alloy_system",
    "alloy_tailing",
    "alloy_template",
    "alloy_traces",
];

/// The names that `docs/configuration.md` gives the parts of the agent, with the paths of their code. For each name, the
/// longest matching row is used.
const NAMES: &[(&str, &[&str])] = &[
    ("alloy_bin", &CRATES),
    (
        "alloy_bin::components",
        &[
            "alloy_collector",
            "alloy_docker",
            "alloy_exporters",
            "alloy_faro",
            "alloy_kubernetes",
            "alloy_loki",
            "alloy_otelcol",
            "alloy_process",
            "alloy_processors",
            "alloy_prometheus",
            "alloy_pyroscope",
            "alloy_scraping::scraper",
            "alloy_syslog",
        ],
    ),
    (
        "alloy_bin::components::discovery",
        &[
            "alloy_docker::discovery",
            "alloy_kubernetes::discovery",
            "alloy_prometheus::discovery",
            "alloy_scraping::discovery",
        ],
    ),
    ("alloy_bin::components::faro", &["alloy_faro"]),
    ("alloy_bin::components::local", &["alloy_loki::local"]),
    (
        "alloy_bin::components::loki",
        &[
            "alloy_docker::loki",
            "alloy_kubernetes::loki",
            "alloy_loki",
            "alloy_process",
            "alloy_syslog",
            "alloy_tailing::followed_files",
        ],
    ),
    (
        "alloy_bin::components::otelcol",
        &["alloy_collector", "alloy_otelcol", "alloy_processors"],
    ),
    (
        "alloy_bin::components::prometheus",
        &[
            "alloy_exporters",
            "alloy_kubernetes::prometheus",
            "alloy_prometheus",
            "alloy_scraping::scraper",
        ],
    ),
    ("alloy_bin::components::pyroscope", &["alloy_pyroscope"]),
    (
        "alloy_bin::components::tracing",
        &["alloy_otelcol::tracing"],
    ),
    ("alloy_bin::config", &["alloy_config"]),
    ("alloy_bin::formats", &["alloy_formats", "alloy_otlp"]),
    (
        "alloy_bin::graph",
        &[
            "alloy_component",
            "alloy_graph",
            "alloy_system::open_files",
            "alloy_system::storage",
        ],
    ),
    ("alloy_bin::http_client", &["alloy_http"]),
    ("alloy_bin::kubernetes", &["alloy_kube_client"]),
    ("alloy_bin::logging", &["alloy_graph::logging"]),
    ("alloy_bin::otlp", &["alloy_otelcol::otlp"]),
    ("alloy_bin::outbox", &["alloy_delivery"]),
    ("alloy_bin::ownership", &["alloy_ownership"]),
    ("alloy_bin::relabel", &["alloy_relabel"]),
    ("alloy_bin::scraping", &["alloy_scraping"]),
    ("alloy_bin::server", &["alloy_server"]),
    ("alloy_bin::stages", &["alloy_process::stages"]),
    ("alloy_bin::syntax", &["alloy_config::syntax"]),
    ("alloy_bin::tailing", &["alloy_tailing"]),
    ("alloy_bin::telemetry", &["alloy_formats::telemetry"]),
];

/// The level of every part of the agent, and of what else `chosen` names: paths of code, each with its level. If two paths
/// fit, the longer one counts. A name in `chosen` also covers the modules below it.
pub(super) fn levels<L: Copy>(default: L, chosen: &BTreeMap<String, L>) -> Vec<(String, L)> {
    let mut levels = BTreeMap::new();
    for (name, code) in NAMES {
        for path in *code {
            // The path of a crate covers all of it, also the modules that belong to another name.
            let level = covering(chosen, path).or(covering(chosen, name));
            levels.insert((*path).to_owned(), level.unwrap_or(default));
        }
    }
    for (name, level) in chosen
        .iter()
        .filter(|(name, _)| !NAMES.iter().any(|(row, _)| row == name))
    {
        levels.extend(code_paths(name).into_iter().map(|path| (path, *level)));
    }
    levels.into_iter().collect()
}

/// The level of the longest name that is this path or a module above it.
fn covering<L: Copy>(levels: &BTreeMap<String, L>, path: &str) -> Option<L> {
    let above = levels
        .iter()
        .filter(|(name, _)| behind(path, name).is_some());
    above
        .max_by_key(|(name, _)| name.len())
        .map(|(_, level)| *level)
}

/// The part of a module's path behind the path of a module above it; empty if they are the same.
fn behind<'p>(path: &'p str, above: &str) -> Option<&'p str> {
    path.strip_prefix(above)
        .filter(|rest| rest.is_empty() || rest.starts_with("::"))
}

/// The paths of the code that a name means which is not in the table itself.
fn code_paths(name: &str) -> Vec<String> {
    let fitting = NAMES
        .iter()
        .filter_map(|(path, code)| Some((path.len(), behind(name, path)?, code)));
    match fitting.max_by_key(|(length, ..)| *length) {
        // A module of `alloy_bin` itself, such as `alloy_bin::run`.
        Some((length, ..)) if length == "alloy_bin".len() => vec![name.to_owned()],
        Some((_, rest, code)) => code.iter().map(|path| format!("{path}{rest}")).collect(),
        None => vec![name.to_owned()],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The level that counts for code at this path.
    fn level_of(chosen: &[(&str, u8)], code: &str) -> Option<u8> {
        let chosen = chosen
            .iter()
            .map(|(name, level)| ((*name).to_owned(), *level))
            .collect();
        covering(&levels(0, &chosen).into_iter().collect(), code)
    }

    #[track_caller]
    fn check(chosen: &[(&str, u8)], code: &str, expected: u8) {
        assert_eq!(level_of(chosen, code), Some(expected), "{chosen:?} {code}");
    }

    #[test]
    fn every_crate_of_the_agent_is_here() {
        let mut names = Vec::new();
        for line in include_str!("../../../../../../Cargo.toml").lines() {
            if let Some((package, source)) = line.split_once(" = ")
                && source.contains("path = \"alloy-bin")
                && package != "alloy-testing"
            {
                names.push(package.replace('-', "_"));
            }
        }
        names.sort();
        assert_eq!(names, CRATES);
    }

    #[test]
    fn a_name_covers_its_module_and_those_below_it() {
        check(&[], "alloy_loki::write", 0);
        check(&[("alloy_bin", 1)], "alloy_tailing::tail", 1);
        check(&[("alloy_bin", 1)], "alloy_bin::run", 1);
        check(&[("alloy_bin::run", 1)], "alloy_bin::run", 1);
        check(&[("alloy_bin::run", 1)], "alloy_bin::cli", 0);
        check(
            &[("alloy_bin::outbox", 1)],
            "alloy_delivery::sending::lane",
            1,
        );
        check(
            &[("alloy_bin::outbox", 1), ("alloy_bin::outbox::cluster", 2)],
            "alloy_delivery::cluster::order",
            2,
        );
        check(
            &[("alloy_bin::components", 1)],
            "alloy_loki::local::file_match",
            1,
        );
        check(&[("alloy_bin::components", 1)], "alloy_tailing", 0);
        // The crates of the graph hold modules that have names of their own.
        check(&[("alloy_bin::graph", 1)], "alloy_graph::running", 1);
        check(
            &[("alloy_bin::graph", 1)],
            "alloy_graph::logging::repeats",
            0,
        );
        check(&[("alloy_bin::graph", 1)], "alloy_ownership", 0);
        check(&[("alloy_cluster", 1)], "alloy_cluster", 1);
        assert_eq!(level_of(&[], "hyper"), None);
    }

    #[test]
    fn each_name_of_the_manual_reaches_its_code_and_no_other() {
        let rows = [
            ("graph", "alloy_system::storage"),
            ("scraping", "alloy_scraping::target"),
            ("tailing", "alloy_tailing::tail"),
            ("outbox", "alloy_delivery::wal::flusher"),
            ("ownership", "alloy_ownership::member::shard"),
            ("otlp", "alloy_otelcol::otlp::listener"),
            ("kubernetes", "alloy_kube_client::watcher"),
            ("server", "alloy_server::listener"),
            ("http_client", "alloy_http::oauth2"),
            ("components", "alloy_collector::ottl"),
            ("components", "alloy_scraping::discovery::refreshed"),
            ("components", "alloy_scraping::scraper"),
            ("components", "alloy_tailing::followed_files"),
        ];
        for (name, _) in rows {
            for (owner, code) in rows {
                let chosen = format!("alloy_bin::{name}");
                check(&[(&chosen, 1)], code, u8::from(name == owner));
            }
        }
    }

    #[test]
    fn the_path_of_a_crate_covers_all_of_it() {
        check(&[("alloy_scraping", 1)], "alloy_scraping::scraper", 1);
        check(
            &[("alloy_bin::ownership", 1), ("alloy_ownership", 2)],
            "alloy_ownership::member",
            2,
        );
    }
}
