//! The flags in the agent's `--help` beside the tables of the manual. `tidy` checks that each row has a meaning.

use std::collections::BTreeSet;
use std::process::Command;

use regex::Regex;
use tidy::{pages, quoted, report};

/// The pages that have the tables of flags.
const PAGES: &[&str] = &["docs/flags.md", "docs/clustering.md"];

#[test]
fn every_flag_of_every_command_has_a_row() {
    let listed = listed_flags();
    let flag = Regex::new(r"(?m)^ {2,6}(?:-\w, )?(--[\w.-]+)").expect("valid");
    let mut findings = Vec::new();
    let mut checked = 0;
    let mut commands: Vec<Vec<String>> = vec![Vec::new()];
    while let Some(command) = commands.pop() {
        let help = help(&command);
        for found in flag.captures_iter(&help) {
            let name = &found[1];
            if name == "--help" {
                continue;
            }
            checked += 1;
            if !listed.contains(name) {
                let command = command.join(" ");
                findings.push(format!("`alloy {command}` has {name}, and no table has it"));
            }
        }
        for name in subcommands(&help) {
            commands.push([command.as_slice(), &[name.to_owned()]].concat());
        }
    }
    assert!(checked > 100, "{checked} flags");
    report(&findings);
}

/// Returns the names in the first column of the tables.
fn listed_flags() -> BTreeSet<String> {
    let mut listed = BTreeSet::new();
    for page in pages() {
        if !PAGES.contains(&page.path.as_str()) {
            continue;
        }
        for (_, row) in page.prose().filter(|(_, text)| text.starts_with("| ")) {
            listed.extend(quoted(row.split(" | ").next().unwrap_or_default()));
        }
    }
    listed
}

fn help(command: &[String]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_alloy"))
        .args(command)
        .arg("--help")
        .output()
        .expect("it starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Returns the names below `Commands:`, without `help`.
fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    help.lines()
        .skip_while(|line| *line != "Commands:")
        .skip(1)
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| !matches!(*name, "" | "help"))
}
