//! The checks of the documentation that only read text: links lead somewhere, the book has every page, examples are
//! well-formed, each argument has a meaning and a default, and the code has the quoted messages.
//! `alloy-bin/tests/docs.rs` has the checks that need the agent.

use std::collections::BTreeSet;

use tidy::{Page, is_walked_through, pages, quoted, report, resolve, root};

/// Pages for people who change the code. They are read in the repository; the book is for users.
const FOR_DEVELOPERS: &[&str] = &[
    "docs/ARCHITECTURE.md",
    "docs/STYLE.md",
    "docs/TESTING.md",
    "docs/releasing.md",
];

/// Pages beside the tests that they describe.
const BESIDE_TESTS: [&str; 2] = [
    "alloy-bin/tests/system/README.md",
    "alloy-cluster/tests/promise/rules.md",
];

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect("readable")
}

#[test]
fn the_page_on_losses_links_to_the_rules_which_have_each_event_of_the_budgets() {
    let page = read("docs/concepts/what-can-be-lost.md");
    let rules = read("alloy-cluster/tests/promise/rules.md");
    let budgets = read("alloy-cluster/tests/promise/budgets.md");
    for table in ["rules.md", "budgets.md", "times.md"] {
        let link = format!("](../../alloy-cluster/tests/promise/{table})");
        assert!(page.contains(&link), "the page has no link to {table}");
    }
    for row in budgets.lines().skip(2) {
        let event = row.split(['|', ':']).nth(1).unwrap_or_default().trim();
        let continues_above = event.is_empty() || event.starts_with('…');
        assert!(
            continues_above || rules.contains(&format!("# {event}\n")),
            "rules.md has no heading for {row}"
        );
    }
}

#[test]
fn the_readme_of_the_system_tests_has_a_row_for_each_script() {
    let scripts: BTreeSet<String> = std::fs::read_dir(root().join("alloy-bin/tests/system"))
        .expect("readable")
        .map(|entry| entry.expect("readable").file_name().display().to_string())
        .filter(|name| name.ends_with(".py"))
        .collect();
    let rows: BTreeSet<String> = read("alloy-bin/tests/system/README.md")
        .lines()
        .flat_map(|line| cells(line).into_iter().take(1))
        .flat_map(|cell| quoted(&cell))
        .filter(|name| name.ends_with(".py"))
        .collect();
    let unmatched: Vec<&String> = scripts.symmetric_difference(&rows).collect();
    assert!(unmatched.is_empty(), "no row, or no script: {unmatched:?}");
}

/// JSON and YAML are JSON and YAML, and what is to be depended on has this version.
#[test]
fn other_examples_on_a_page_are_what_they_say() {
    let doctests = std::fs::read_to_string(root().join("examples/src/lib.rs")).expect("readable");
    let mut findings = Vec::new();
    for page in pages() {
        for code in page.code().iter().filter(|code| code.mark.is_empty()) {
            let fault = match code.language.as_str() {
                "json" => serde_json::from_str::<serde_json::Value>(&code.text)
                    .err()
                    .map(|error| error.to_string()),
                "yaml" => serde_saphyr::from_str::<serde_json::Value>(&code.text)
                    .err()
                    .map(|error| error.to_string()),
                "toml" => {
                    let own = code.text.lines().filter(|line| line.starts_with("alloy-"));
                    let version =
                        |line: &str| line.split('"').nth(1).unwrap_or_default().to_owned();
                    let is_old =
                        |line: &&str| !env!("CARGO_PKG_VERSION").starts_with(&version(line));
                    own.into_iter()
                        .find(is_old)
                        .map(|line| format!("{line}: this is {}", env!("CARGO_PKG_VERSION")))
                }
                "alloy" | "sh" | "console" | "text" | "mermaid" | "rust" => None,
                other => Some(format!("nothing looks at {other:?}")),
            };
            findings.extend(fault.map(|fault| format!("{}:{}: {fault}", page.path, code.line)));
            let is_doctest = page.path.starts_with("docs/guides/")
                || code
                    .text
                    .lines()
                    .all(|line| line.is_empty() || doctests.contains(&format!("/// {line}\n")));
            if code.language == "rust" && !is_doctest {
                findings.push(format!(
                    "{}:{}: no crate has this page among its doctests",
                    page.path, code.line
                ));
            }
        }
    }
    report(&findings);
}

#[test]
fn the_tests_of_the_librarys_recipes_run_the_text_of_their_pages() {
    for (name, page) in [
        ("leader", "alloy-cluster/README.md"),
        ("outbox", "docs/guides/embed-alloy-cluster.md"),
        ("pages", "docs/guides/embed-alloy-cluster.md"),
    ] {
        let test = read(&format!("alloy-cluster/tests/loopback/recipes/{name}.rs"));
        let (_, rest) = test
            .split_once("// The page begins here.\n\n")
            .or(test.split_once("\n\n"))
            .expect("it has a header");
        let (recipe, _) = rest
            .split_once("\n// The page ends here.")
            .expect("its end is marked");
        assert!(read(page).contains(recipe), "{page} lacks:\n{recipe}");
    }
}

#[test]
fn every_block_that_is_left_out_says_why() {
    let mut findings = Vec::new();
    for page in pages() {
        for code in page.code().iter().filter(|code| !code.mark.is_empty()) {
            let has_reason = code
                .mark
                .strip_prefix("not run, ")
                .is_some_and(|reason| reason.len() > 10);
            let is_fine = has_reason
                || code.mark == "run"
                || (code.mark == "output" && is_walked_through(&page));
            if !is_fine {
                findings.push(format!(
                    "{}:{}: what is {:?}?",
                    page.path, code.line, code.mark
                ));
            }
        }
    }
    report(&findings);
}

#[test]
fn every_link_on_a_page_leads_somewhere() {
    let mut pages = pages();
    pages.extend(BESIDE_TESTS.map(|path| Page::new(path, &read(path))));
    let mut findings = Vec::new();
    for page in &pages {
        for (line, target) in page.links() {
            if target.contains("://") || target.starts_with("mailto:") {
                continue;
            }
            let (path, anchor) = resolve(&page.path, &target);
            if !root().join(&path).exists() {
                findings.push(format!(
                    "{}:{line}: {target}: there is no {path}",
                    page.path
                ));
            }
            let leads = pages
                .iter()
                .find(|page| page.path == path)
                .is_none_or(|page| page.anchors().contains(&anchor));
            if !anchor.is_empty() && !leads {
                findings.push(format!(
                    "{}:{line}: {path} has no heading #{anchor}",
                    page.path
                ));
            }
        }
    }
    report(&findings);
}

#[test]
fn the_books_summary_has_every_page_once() {
    let pages = pages();
    let summary = pages
        .iter()
        .find(|page| page.path == "docs/SUMMARY.md")
        .expect("docs/SUMMARY.md");
    let mut listed: Vec<String> = summary
        .links()
        .into_iter()
        .map(|(_, target)| format!("docs/{target}"))
        .collect();
    listed.sort();
    let wanted: Vec<&str> = pages.iter().map(|page| page.path.as_str()).collect();
    let is_in_the_book = |path: &&str| {
        path.starts_with("docs/") && *path != "docs/SUMMARY.md" && !FOR_DEVELOPERS.contains(path)
    };
    let wanted: Vec<&str> = wanted.into_iter().filter(is_in_the_book).collect();
    assert_eq!(listed, wanted);
    for page in pages
        .iter()
        .filter(|page| is_in_the_book(&page.path.as_str()))
    {
        let targets = page
            .links()
            .into_iter()
            .map(|(_, target)| resolve(&page.path, &target).0);
        let dead: Vec<String> = targets
            .filter(|path| FOR_DEVELOPERS.contains(&path.as_str()))
            .collect();
        assert_eq!(
            dead,
            Vec::<String>::new(),
            "{}: links out of the book",
            page.path
        );
    }
}

/// A message in the first column of the troubleshooting page's tables is one that the code has.
#[test]
fn messages_that_the_troubleshooting_page_quotes_are_said() {
    let pages = pages();
    let page = pages
        .iter()
        .find(|page| page.path == "docs/troubleshooting.md")
        .expect("docs/troubleshooting.md");
    let mut sources = String::new();
    let mut folders = [
        "alloy-bin/src",
        "alloy-bin/crates",
        "alloy-wal/src",
        "alloy-cluster/src",
    ]
    .map(|name| root().join(name))
    .to_vec();
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).expect("readable") {
            let path = entry.expect("readable").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let text = std::fs::read_to_string(path).expect("text");
                let code = text
                    .lines()
                    .filter(|line| !line.trim_start().starts_with("//"));
                sources.extend(code.flat_map(|line| [line, "\n"]));
            }
        }
    }
    // Long texts go over several lines in the code.
    let sources: String = sources
        .replace("\\\n", " ")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    let mut quotes = BTreeSet::new();
    for (line, text) in page.prose().filter(|(_, text)| text.starts_with("| ")) {
        let cell = text.split(" | ").next().unwrap_or_default();
        quotes.extend(quoted(cell).into_iter().map(|quote| (line, quote)));
    }
    assert!(quotes.len() > 15, "{quotes:?}");
    // What stands between `...` is one piece of a text.
    let is_said = |quote: &str| {
        quote
            .split("...")
            .all(|piece| sources.contains(piece.trim()))
    };
    let missing = quotes.iter().filter(|(_, quote)| !is_said(quote));
    report(
        &missing
            .map(|(line, quote)| format!("{}:{line}: nobody says {quote:?}", page.path))
            .collect::<Vec<_>>(),
    );
}

#[test]
fn the_readme_has_a_command_for_each_of_the_four_uses() {
    let readme = std::fs::read_to_string(root().join("README.md")).expect("readable");
    for command in [
        "cargo add alloy-cluster alloy-wal --git URL",
        "cargo run --release -p alloy-bin -- run config.alloy",
        "fuzz/run.sh wal",
        "cargo bench -p benches --bench rebalancing",
    ] {
        assert!(readme.contains(&format!("`{command}`")), "{command}");
    }
}

#[test]
fn every_argument_and_flag_has_a_meaning() {
    let findings: Vec<String> = pages().iter().flat_map(rows_without_meaning).collect();
    report(&findings);
}

#[test]
fn a_row_without_a_meaning_is_found() {
    const ARGUMENTS: &str = "| name | type | meaning | default |\n| --- | --- | --- | --- |\n";
    const FLAGS: &str = "| flag | default | meaning |\n| --- | --- | --- |\n";
    const NO_COLUMN: &str = "| name | type | default |\n| --- | --- | --- |\n";
    const OTHER: &str = "| label | value |\n| --- | --- |\n";
    let check = |head: &str, row: &str, count: usize| {
        let findings = rows_without_meaning(&Page::new("page.md", &format!("{head}{row}\n")));
        assert_eq!(findings.len(), count, "{row}: {findings:?}");
    };
    check(ARGUMENTS, "| `url` | string | the server | none |", 0);
    check(ARGUMENTS, "| `url` | string | the server | |", 1);
    check(ARGUMENTS, "| `unit` | string | `s` or `ms` | `s` |", 1);
    check(ARGUMENTS, "| `unit` | string | time: `s`, `ms` | `s` |", 0);
    check(ARGUMENTS, "| `url` | string | as above | none |", 1);
    check(ARGUMENTS, "| `url` | string | see `grpc` | none |", 1);
    check(ARGUMENTS, "| `url` | string | | required |", 1);
    check(ARGUMENTS, "| `url` | string | - | required |", 1);
    check(ARGUMENTS, "| `url` | string | As in Alloy. | required |", 1);
    check(ARGUMENTS, "| `url` | string | required |", 1);
    check(ARGUMENTS, "| `url` | `a\\|b` | | required |", 1);
    check(FLAGS, "| `--url` | none | the server |", 0);
    check(FLAGS, "| `--url` | none | |", 1);
    check(NO_COLUMN, "| `url` | string | required |", 1);
    check(&format!("{ARGUMENTS}\n{OTHER}"), "| `job` | |", 0);
}

/// Returns a finding for each row without a meaning or a default, in the tables that have a column `default`.
fn rows_without_meaning(page: &Page) -> Vec<String> {
    let mut findings = Vec::new();
    let mut titles: Vec<String> = Vec::new();
    for (line, text) in page.prose() {
        let cells = cells(text);
        if cells.is_empty() || titles.is_empty() {
            titles = cells;
            continue;
        }
        let column = |name: &str| titles.iter().position(|title| title == name);
        let Some(default) = column("default") else {
            continue;
        };
        if cells[0].starts_with("---") {
            continue;
        }
        let is_whole = cells.len() == titles.len();
        if !column("meaning").is_some_and(|meaning| is_whole && is_a_meaning(&cells[meaning])) {
            findings.push(format!("{}:{line}: {} has no meaning", page.path, cells[0]));
        } else if cells[default].is_empty() {
            findings.push(format!("{}:{line}: {} has no default", page.path, cells[0]));
        }
    }
    findings
}

/// Returns false for a cell that is empty, only lists values, or begins by pointing elsewhere.
fn is_a_meaning(cell: &str) -> bool {
    let cell = cell.to_lowercase();
    let points = ["as in ", "as above", "see "]
        .iter()
        .any(|start| cell.starts_with(start));
    let outside_backticks = cell.split('`').step_by(2);
    let has_words = outside_backticks
        .flat_map(|text| text.split(|c: char| !c.is_alphabetic()))
        .any(|word| !matches!(word, "" | "or" | "and"));
    has_words && !points
}

/// Returns the cells of a table's row, or none for another line. `\|` is no border.
fn cells(text: &str) -> Vec<String> {
    let row = text.trim().replace("\\|", "/");
    let Some(inner) = row.strip_prefix('|').and_then(|row| row.strip_suffix('|')) else {
        return Vec::new();
    };
    inner
        .split('|')
        .map(|cell| cell.trim().to_owned())
        .collect()
}
