//! The rules that keep the list of problems complete: each task has an account, and data is dropped in one way.

use super::text::{File, lines_with, rust_files};

/// A call, the ends of the paths that may have it, and what others use instead.
const ONLY_IN: &[(&str, &[&str], &str)] = &[
    (
        "tokio::spawn",
        &["system/src/tasks.rs"],
        "start tasks with `alloy_system::spawn` or `supervise`",
    ),
    (
        "task::spawn",
        &[],
        "start tasks with `alloy_system::spawn` or `supervise`",
    ),
    (
        "dropped.note",
        // The last two pass on what another component or member has discarded.
        &[
            "component/src/consumer.rs",
            "processor_batch.rs",
            "exporter_prometheus/sharing.rs",
        ],
        "drop items with `discard_otlp`",
    ),
];

#[test]
fn tasks_have_accounts_and_data_is_dropped_in_one_way() {
    let is_agent = |file: &&File| {
        file.path.starts_with("alloy-bin/")
            && !file.path.contains("/testing")
            && !file.path.contains("/base/")
    };
    super::report(
        &rust_files()
            .iter()
            .filter(is_agent)
            .flat_map(findings)
            .collect::<Vec<_>>(),
    );
}

#[test]
fn a_bare_task_is_found() {
    let count = |text: &str| findings(&File::new("alloy-bin/src/run.rs", text)).len();
    assert_eq!(
        count("tokio::spawn(work); tokio::task::spawn_blocking(work);"),
        1
    );
    assert_eq!(count("tasks.spawn(async move { work().await });"), 1);
    assert_eq!(
        count("tasks.spawn(\n alloy_system::essential(work)); tasks.spawn(inherit(work));"),
        0
    );
    assert_eq!(count("command.spawn()?; thread.spawn(move || work());"), 0);
    assert_eq!(count("batch.dropped.note(1, why);"), 1);
}

fn findings(file: &File) -> Vec<String> {
    let mut findings = Vec::new();
    for (call, allowed, instead) in ONLY_IN {
        if !allowed.iter().any(|path| file.path.ends_with(path)) {
            findings.extend(lines_with(&file.code, call).map(|line| file.finding(line, instead)));
        }
    }
    for (at, call) in file.code.match_indices(".spawn(") {
        let argument = file.code[at + call.len()..].trim_start();
        let argument = argument
            .trim_start_matches("alloy_system::")
            .trim_start_matches("alloy_component::");
        // Processes take no argument, and threads take a function.
        let starts = ["inherit(", "essential(", ")", "|", "move |", "look)"];
        if !starts.iter().any(|start| argument.starts_with(start)) {
            let line = file.code[..at].lines().count();
            findings.push(file.finding(
                line,
                "wrap the future of a JoinSet in `inherit` or `essential`",
            ));
        }
    }
    findings
}
