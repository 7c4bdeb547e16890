//! The rules of the house that no compiler holds: a header in every file, names that are paths, a page for every component.
//! A broken rule is printed as `file:line: what is wrong`; docs/ARCHITECTURE.md says why it is one.
//!
//! Text is read, not parsed: comments are cut off, and unit tests (the last part of a file, or a file `tests.rs`) may
//! name what they like.

mod accounts;
mod diary;
mod imports;
mod layers;
mod one_path;
mod text;
mod timed;

use std::fmt::Write as _;

use tidy::root;

use self::text::{File, lines_with, pages, rust_files};

/// The folders whose code keeps the rules; the crates of the agent lie below `alloy-bin/crates`.
const CRATES: [&str; 3] = ["alloy-cluster", "alloy-wal", "alloy-bin"];

/// A path prefix, and what must not be named below it. Who may use which crate stands in the manifests; this is what the
/// compiler cannot see.
const NEVER_IN: &[(&str, &[&str], &str)] = &[
    (
        "alloy-bin/crates/base/",
        &[
            "std::fs",
            "std::process",
            "TcpStream",
            "TcpListener",
            "UdpSocket",
            "ToSocketAddrs",
        ],
        "the base does no I/O",
    ),
    (
        "alloy-bin/crates/base/config/",
        &["std::net"],
        "config is text in, values out",
    ),
    (
        "alloy-bin/crates/base/formats/",
        &["std::net"],
        "formats are bytes in, bytes out",
    ),
    (
        "alloy-bin/crates/components/loki-process/src/stages/",
        &["tokio", "std::fs", "SystemTime"],
        "stages are functions of a batch",
    ),
    (
        "alloy-bin/crates/",
        &["HeaderValue::from_str", "HeaderValue::try_from"],
        "these refuse letters that Go's clients send; `HeaderValue::from_bytes` takes them",
    ),
    (
        "alloy-wal/src/",
        &["tokio", "std::env", "thread::spawn", "thread::Builder"],
        "the log starts nothing and reads no environment",
    ),
    (
        "alloy-cluster/src/",
        &[
            "tokio::spawn",
            "std::env",
            "thread::spawn",
            "thread::Builder",
        ],
        "the library starts no thread, reads no variable, and keeps its tasks in a `JoinSet`",
    ),
];

/// The beginnings of the paths that may have unsafe code. The agent links none of `tests/shim`.
const UNSAFE_IN: [&str; 5] = [
    "alloy-wal/src/storage/mmap.rs",
    "alloy-bin/src/allocator.rs",
    "alloy-bin/crates/components/prometheus-exporter/src/exporter_unix/system_calls.rs",
    "alloy-bin/tests/shim/src/exports/",
    "alloy-bin/tests/shim/src/kernel.rs",
];

#[test]
fn every_file_keeps_the_rules_of_the_house() {
    let files = rust_files();
    assert!(
        files.len() > 20,
        "only {} files found below {}",
        files.len(),
        root().display()
    );
    let mut findings = Vec::new();
    for file in &files {
        findings.extend(missing_header(file));
        findings.extend(forbidden_words(file));
    }
    findings.extend(components_that_name_others(&component_files(&files)));
    report(&findings);
}

#[test]
fn a_components_name_is_its_path_and_it_has_a_page() {
    let files = rust_files();
    let mut findings = Vec::new();
    let mut pages = pages();
    // The block `logging` is a component with `write_to` only; the page on configurations has it.
    for (file, name) in component_files(&files)
        .into_iter()
        .filter(|(_, name)| name != "logging")
    {
        let wanted = file_of_component(&name);
        if !wanted.iter().any(|wanted| file.path.ends_with(wanted)) {
            findings.push(file.finding(
                1,
                &format!("the component `{name}` belongs into one of {wanted:?}"),
            ));
        }
        let page_path = format!("docs/components/{name}.md");
        let Some(at) = pages.iter().position(|page| page.path == page_path) else {
            findings.push(file.finding(
                1,
                &format!("the component `{name}` has no page {page_path}"),
            ));
            continue;
        };
        // What the page says is the business of `docs.rs`.
        pages.swap_remove(at);
    }
    findings.extend(
        pages
            .iter()
            .map(|page| page.finding(1, "a page of a component that does not exist")),
    );
    report(&findings);
}

#[test]
fn crates_without_unsafe_code_say_so() {
    let mut findings = Vec::new();
    for file in rust_files() {
        let is_root = file.path.ends_with("/src/lib.rs") || file.path.ends_with("/src/main.rs");
        let folder = file
            .path
            .trim_end_matches("lib.rs")
            .trim_end_matches("main.rs");
        // The library of `alloy-bin` shares its folder with the program, which has the allocator.
        let has_unsafe_code = file.path != "alloy-bin/src/lib.rs"
            && UNSAFE_IN.iter().any(|path| path.starts_with(folder));
        let wanted = if has_unsafe_code {
            "(unsafe_code)"
        } else {
            "#![forbid(unsafe_code)]"
        };
        if is_root && !file.text.contains(wanted) {
            findings.push(file.finding(1, &format!("the crate's root lacks {wanted}")));
        }
    }
    report(&findings);
}

#[test]
fn the_libraries_readmes_name_every_feature_with_its_default() {
    let mut findings = Vec::new();
    for name in &CRATES[..2] {
        let read = |file: &str| {
            File::new(
                &format!("{name}/{file}"),
                &std::fs::read_to_string(root().join(name).join(file)).expect("readable"),
            )
        };
        let (manifest, page) = (read("Cargo.toml"), read("README.md"));
        let features = manifest
            .text
            .split("[features]\n")
            .nth(1)
            .and_then(|rest| rest.split("\n[").next())
            .expect("a table");
        let (mut defaults, mut count) = ("", 0);
        for line in features.lines() {
            let Some((feature, needs)) = line.split_once(" = ") else {
                continue;
            };
            if feature == "default" {
                defaults = needs;
                continue;
            }
            count += 1;
            let on = if defaults.contains(&format!("\"{feature}\"")) {
                "yes"
            } else {
                "no"
            };
            let row = format!("| `{feature}` | {on} |");
            if !page.text.contains(&row) {
                findings.push(page.finding(1, &format!("has no row `{row}`")));
            }
        }
        let rows = page.text.matches(" | yes | ").count() + page.text.matches(" | no | ").count();
        if rows != count {
            findings.push(page.finding(
                1,
                &format!("has {rows} rows of features, there are {count}"),
            ));
        }
    }
    report(&findings);
}

/// Each rule finds what it is there for: a rule that cannot fail is none.
#[test]
fn a_broken_rule_is_found() {
    let found = |path: &str, text: &str| {
        let file = File::new(path, &format!("//! The file's purpose.\n{text}\n"));
        missing_header(&file).len() + forbidden_words(&file).len()
    };
    let check = |path: &str, text: &str, wanted: usize| {
        assert_eq!(found(path, text), wanted, "{path}: {text}")
    };
    check(
        "alloy-bin/crates/base/config/src/syntax/lexer.rs",
        "use super::ast::Tree;",
        0,
    );
    check(
        "alloy-bin/crates/base/config/src/syntax/lexer.rs",
        "use std::fs::File;",
        1,
    );
    check(
        "alloy-bin/crates/base/config/src/syntax/lexer.rs",
        "// not even std::fs",
        0,
    );
    check(
        "alloy-bin/crates/components/loki-process/src/stages/json.rs",
        "use std::time::SystemTime;",
        1,
    );
    check(
        "alloy-bin/crates/components/loki-process/src/stages/json.rs",
        "#[cfg(test)]\nmod tests { use std::time::SystemTime; }",
        0,
    );
    check(
        "alloy-wal/src/log.rs",
        "fn f() { std::thread::spawn(|| ()); }",
        1,
    );
    check(
        "alloy-wal/src/log.rs",
        "static OPEN: AtomicBool = AtomicBool::new(false);\nstatic TABLE: [u8; 2] = [1, 2];",
        1,
    );
    check("alloy-wal/src/log.rs", "fn f() { unsafe { g() } }", 1);
    check(UNSAFE_IN[0], "fn f() { unsafe { g() } }", 0);
    check("alloy-wal/src/log.rs", concat!("fn f() { to", "do!() }"), 1);
    let names = |text: &str| {
        let scrape = File::new("alloy-bin/crates/components/prometheus/src/scrape.rs", "");
        let relabel = File::new(
            "alloy-bin/crates/components/prometheus/src/relabel.rs",
            text,
        );
        let components = [
            (&scrape, "prometheus.scrape".to_owned()),
            (&relabel, "prometheus.relabel".to_owned()),
        ];
        components_that_name_others(&components).len()
    };
    assert_eq!(names("use crate::scrape::Scrape;"), 1);
    assert_eq!(names("use crate::scraping::Spec;"), 0);
    assert_eq!(
        missing_header(&File::new("alloy-wal/src/log.rs", "use std::fs;\n")).len(),
        1
    );
}

fn missing_header(file: &File) -> Vec<String> {
    let mut findings = Vec::new();
    if !file.text.starts_with("//! ") {
        findings.push(file.finding(1, "does not begin with `//! ` and what the file is for"));
    }
    findings
}

fn forbidden_words(file: &File) -> Vec<String> {
    let mut findings = Vec::new();
    for name in ["todo", "unimplemented", "dbg"] {
        let call = format!("{name}!");
        findings.extend(
            lines_with(&file.code, &call)
                .map(|line| file.finding(line, &format!("{call} is not finished code"))),
        );
    }
    if !UNSAFE_IN.iter().any(|path| file.path.starts_with(path)) {
        let lines = lines_with(&file.code, "unsafe");
        findings.extend(lines.map(|line| {
            file.finding(
                line,
                &format!("unsafe code belongs into one of {UNSAFE_IN:?}"),
            )
        }));
    }
    for (_, names, why) in NEVER_IN
        .iter()
        .filter(|(prefix, ..)| file.path.starts_with(prefix))
    {
        for name in *names {
            findings.extend(
                lines_with(&file.code, name)
                    .map(|line| file.finding(line, &format!("names {name}; {why}"))),
            );
        }
    }
    let is_library = CRATES[..2]
        .iter()
        .any(|name| file.path.starts_with(&format!("{name}/src/")));
    if is_library {
        for (index, line) in file.code.lines().enumerate() {
            let line = line
                .trim_start()
                .trim_start_matches("pub ")
                .trim_start_matches("pub(crate) ");
            let is_state = ["mut ", "Atomic", "Cell", "Lock", "Mutex"]
                .iter()
                .any(|word| line.contains(word));
            if line.starts_with("static ") && is_state {
                findings.push(file.finding(index + 1, "a library keeps no state in a static"));
            }
        }
    }
    findings
}

/// Components meet in the graph; none names another.
fn components_that_name_others(components: &[(&File, String)]) -> Vec<String> {
    let mut findings = Vec::new();
    for (file, name) in components {
        for (other, other_name) in components
            .iter()
            .filter(|(other, _)| other.path != file.path)
        {
            let Some((folder, module)) = other.path.trim_end_matches(".rs").rsplit_once('/') else {
                continue;
            };
            if !file.path.starts_with(&format!("{folder}/")) {
                continue;
            }
            for way in ["crate", "super"] {
                for line in lines_with(&file.code, &format!("{way}::{module}")) {
                    findings.push(file.finding(
                        line,
                        &format!("`{name}` names `{other_name}`; they meet in the graph alone"),
                    ));
                }
            }
        }
    }
    findings
}

/// The files that declare a component, with its name. Types that travel in capsules have a name, too, and are no components.
fn component_files(files: &[File]) -> Vec<(&File, String)> {
    let mut components = Vec::new();
    for file in files
        .iter()
        .filter(|file| file.path.starts_with("alloy-bin/crates/"))
    {
        let Some((before, behind)) = file.code.split_once("const NAME: &'static str =") else {
            continue;
        };
        // A shell has no name of its own: it passes on that of its parameter.
        let Some((name, _)) = behind
            .trim_start()
            .strip_prefix('"')
            .and_then(|rest| rest.split_once('"'))
        else {
            continue;
        };
        if before
            .rsplit("\nimpl")
            .next()
            .unwrap_or_default()
            .contains("CapsuleType")
        {
            continue;
        }
        // A module of the component's file may declare the name.
        let parent = format!("{}.rs", file.path.rsplit_once('/').unwrap_or_default().0);
        let is_component = file_of_component(name)
            .iter()
            .any(|wanted| parent.ends_with(wanted));
        let parent = files
            .iter()
            .find(|file| is_component && file.path == parent);
        components.push((parent.unwrap_or(file), name.to_owned()));
    }
    components
}

/// `loki.source.file` -> `/loki/src/source_file.rs`, or `/loki/source_file.rs` in the crate of another namespace.
fn file_of_component(name: &str) -> Vec<String> {
    let (namespace, rest) = name.split_once('.').unwrap_or((name, name));
    let file = format!("{}.rs", rest.replace('.', "_"));
    vec![
        format!("/{namespace}/src/{file}"),
        format!("/{namespace}/{file}"),
        format!("/src/{file}"),
    ]
}

fn report(findings: &[String]) {
    let mut text = String::new();
    for finding in findings {
        let _ = writeln!(text, "{finding}");
    }
    assert!(
        findings.is_empty(),
        "{} broken rules of the house:\n{text}",
        findings.len()
    );
}
