//! The names of modules in `levels`: the paths of the crate `alloy_bin`, which re-exports the
//! agent's crates.

use std::collections::BTreeMap;

/// The crates that the agent consists of.
const CRATES: [&str; 35] = [
    "alloy_bin",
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

/// The paths that `alloy_bin` re-exports, with the released paths of their code. For each name, the
/// longest matching path is used.
const REEXPORTS: &[(&str, &[&str])] = &[
    ("alloy_bin", &CRATES),
    (
        "alloy_bin::components",
        &[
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
            "alloy_syslog",
        ],
    ),
    (
        "alloy_bin::components::discovery",
        &[
            "alloy_docker::discovery",
            "alloy_kubernetes::discovery",
            "alloy_prometheus::discovery",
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
        ],
    ),
    (
        "alloy_bin::components::otelcol",
        &["alloy_otelcol", "alloy_processors"],
    ),
    (
        "alloy_bin::components::prometheus",
        &[
            "alloy_exporters",
            "alloy_kubernetes::prometheus",
            "alloy_prometheus",
        ],
    ),
    ("alloy_bin::components::pyroscope", &["alloy_pyroscope"]),
    (
        "alloy_bin::components::tracing",
        &["alloy_otelcol::tracing"],
    ),
    ("alloy_bin::config", &["alloy_config"]),
    ("alloy_bin::formats", &["alloy_formats", "alloy_otlp"]),
    ("alloy_bin::graph", &["alloy_component", "alloy_graph"]),
    ("alloy_bin::http_client", &["alloy_component::http_client"]),
    ("alloy_bin::kubernetes", &["alloy_kubernetes::kubernetes"]),
    ("alloy_bin::logging", &["alloy_graph::logging"]),
    ("alloy_bin::otlp", &["alloy_otelcol::otlp"]),
    ("alloy_bin::outbox", &["alloy_delivery"]),
    ("alloy_bin::ownership", &["alloy_component::ownership"]),
    ("alloy_bin::relabel", &["alloy_component::relabel"]),
    ("alloy_bin::scraping", &["alloy_prometheus::scraping"]),
    ("alloy_bin::server", &["alloy_server"]),
    ("alloy_bin::stages", &["alloy_process::stages"]),
    ("alloy_bin::syntax", &["alloy_config::syntax"]),
    ("alloy_bin::tailing", &["alloy_loki::tailing"]),
    ("alloy_bin::telemetry", &["alloy_formats::telemetry"]),
];

/// The released paths of code that is defined somewhere else, with the paths of that code. A module comes
/// after the module that contains it.
const MOVED: &[(&str, &str)] = &[
    ("alloy_component::http_client", "alloy_http"),
    ("alloy_component::open_files", "alloy_system::open_files"),
    ("alloy_component::ownership", "alloy_ownership"),
    ("alloy_component::relabel", "alloy_relabel"),
    ("alloy_component::storage", "alloy_system::storage"),
    ("alloy_kubernetes::kubernetes", "alloy_kube_client"),
    ("alloy_loki::tailing", "alloy_tailing"),
    (
        "alloy_loki::followed_files",
        "alloy_tailing::followed_files",
    ),
    ("alloy_prometheus::scraping", "alloy_scraping"),
    ("alloy_prometheus::discovery", "alloy_scraping::discovery"),
    ("alloy_prometheus::scraper", "alloy_scraping::scraper"),
    (
        "alloy_otelcol::tail_sampling::desk",
        "alloy_otelcol::tail_sampling::trace_buffer",
    ),
    ("alloy_delivery::custody", "alloy_delivery::endpoint_log"),
    (
        "alloy_component::ownership::tenures",
        "alloy_ownership::periods",
    ),
];

/// The modules that log and have moved into a folder of their crate: the released path, and the path of the code.
const IN_FOLDERS: &[(&str, &str)] = &[
    ("alloy_delivery::budget", "alloy_delivery::wal::budget"),
    (
        "alloy_delivery::delivery",
        "alloy_delivery::sending::delivery",
    ),
    (
        "alloy_delivery::endpoint_log",
        "alloy_delivery::wal::endpoint_log",
    ),
    ("alloy_delivery::keeper", "alloy_delivery::wal::flusher"),
    (
        "alloy_delivery::leaving",
        "alloy_delivery::cluster::leaving",
    ),
    ("alloy_delivery::logs", "alloy_delivery::cluster::logs"),
    ("alloy_delivery::order", "alloy_delivery::cluster::order"),
    ("alloy_delivery::otlp", "alloy_delivery::sending::otlp"),
    (
        "alloy_delivery::succession",
        "alloy_delivery::wal::reassignment",
    ),
];

/// The level of every part of the agent, and of what else `chosen` names: paths of code, each with its level. If two paths
/// fit, the longer one counts. A name in `chosen` also covers the modules below it.
pub(super) fn levels<L: Copy>(default: L, chosen: &BTreeMap<String, L>) -> Vec<(String, L)> {
    let mut levels = Vec::new();
    for (path, code) in REEXPORTS {
        let level = covering(chosen, path).unwrap_or(default);
        levels.extend(code.iter().map(|code| ((*code).to_owned(), level)));
    }
    for (name, level) in chosen
        .iter()
        .filter(|(name, _)| !REEXPORTS.iter().any(|(path, _)| path == name))
    {
        levels.extend(code_paths(name).into_iter().map(|path| (path, *level)));
    }
    let released: BTreeMap<String, L> = levels.into_iter().collect();
    let mut levels = released.clone();
    for (old, new) in MOVED {
        // An exact name has priority, then a module above the code, then one above its released path.
        let exact = chosen.get(*new).or(chosen.get(*old)).copied();
        if let Some(level) = exact.or(covering(chosen, new)).or(covering(&released, old)) {
            levels.insert((*new).to_owned(), level);
        }
        for (path, level) in &released {
            if let Some(rest) = behind(path, old).filter(|rest| !rest.is_empty()) {
                levels.entry(format!("{new}{rest}")).or_insert(*level);
            }
        }
    }
    for (path, level) in levels.clone() {
        for (old, new) in IN_FOLDERS {
            if let Some(rest) = behind(&path, old) {
                levels.entry(format!("{new}{rest}")).or_insert(level);
            }
        }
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
    let fitting = REEXPORTS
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
            &[("alloy_bin::outbox", 1), ("alloy_bin::outbox::order", 2)],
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
    fn released_names_reach_code_in_other_crates() {
        check(&[("alloy_bin::tailing", 1)], "alloy_tailing::tail", 1);
        check(&[("alloy_loki::tailing", 1)], "alloy_tailing::tail", 1);
        check(
            &[("alloy_loki::tailing", 1)],
            "alloy_tailing::followed_files",
            0,
        );
        check(
            &[("alloy_loki::tailing::pool", 1)],
            "alloy_tailing::pool::sweep",
            1,
        );
        check(
            &[("alloy_loki::tailing::pool", 1)],
            "alloy_tailing::tail",
            0,
        );
        check(
            &[("alloy_bin::components::loki", 1)],
            "alloy_tailing::followed_files",
            1,
        );
        check(
            &[("alloy_bin::scraping::target", 1)],
            "alloy_scraping::target",
            1,
        );
        check(&[("alloy_bin::scraping", 1)], "alloy_scraping::scraper", 0);
        check(
            &[("alloy_bin::components::discovery", 1)],
            "alloy_scraping::discovery::refreshed",
            1,
        );
        check(&[("alloy_bin::graph", 1)], "alloy_system::storage", 1);
        check(&[("alloy_bin::http_client", 1)], "alloy_http::oauth2", 1);
        check(
            &[("alloy_bin::kubernetes", 1)],
            "alloy_kube_client::watcher",
            1,
        );
        check(
            &[("alloy_delivery", 1), ("alloy_delivery::custody", 2)],
            "alloy_delivery::wal::endpoint_log",
            2,
        );
        check(
            &[("alloy_delivery", 1), ("alloy_bin::outbox::keeper", 2)],
            "alloy_delivery::wal::flusher",
            2,
        );
        check(
            &[("alloy_delivery::keeper", 2)],
            "alloy_delivery::wal::budget",
            0,
        );
        check(
            &[("alloy_bin::outbox::succession", 2)],
            "alloy_delivery::wal::reassignment",
            2,
        );
        // The name of the crate itself covers all of it.
        check(&[("alloy_scraping", 1)], "alloy_scraping::scraper", 1);
        check(
            &[("alloy_bin::ownership", 1), ("alloy_ownership", 2)],
            "alloy_ownership::shard",
            2,
        );
    }
}
