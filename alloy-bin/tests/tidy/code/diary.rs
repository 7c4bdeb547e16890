//! No page or comment names an old release of ours, or cites a seed. The old releases are the changelog's headings.

use std::path::Path;

use regex::Regex;
use tidy::root;

use super::report;
use super::text::without_comment;

/// The pages that tell the history: the changelog, the upgrade guide, and the tables of stored formats.
const HISTORY: [&str; 4] = [
    "docs/CHANGELOG.md",
    "docs/guides/upgrade.md",
    "alloy-bin/tests/fixtures/storage/README.md",
    "alloy-wal/fixtures/README.md",
];

/// The files and folders that are searched.
const PLACES: [&str; 12] = [
    ".ci",
    ".github",
    "Cargo.toml",
    "README.md",
    "alloy-bin",
    "alloy-cluster",
    "alloy-wal",
    "benches",
    "charts",
    "docs",
    "examples",
    "fuzz",
];

#[test]
fn no_page_or_comment_names_an_old_release_or_a_seed() {
    let pattern = pattern(&old_releases());
    let (mut findings, mut count) = (Vec::new(), 0);
    let mut paths = PLACES.map(|place| root().join(place)).to_vec();
    while let Some(path) = paths.pop() {
        let name = path.strip_prefix(root()).expect("found below the root");
        if path.ends_with("target") && path.join("CACHEDIR.TAG").exists() {
            continue;
        }
        if path.is_dir() {
            let entries = std::fs::read_dir(&path).expect("readable");
            paths.extend(entries.map(|entry| entry.expect("readable").path()));
        } else if let Some(syntax) = Syntax::of(name) {
            count += 1;
            let bytes = std::fs::read(&path).expect("readable");
            for (line, words) in mentions(&pattern, syntax, &String::from_utf8_lossy(&bytes)) {
                let name = name.display();
                findings.push(format!("{name}:{line}: {words:?} is history"));
            }
        }
    }
    assert!(count > 500, "only {count} files");
    report(&findings);
}

#[test]
fn an_old_release_or_a_seed_is_found() {
    let pattern = pattern(&["0.5.0".to_owned()]);
    let check = |path: &str, text: &str, wanted: usize| {
        let found =
            Syntax::of(Path::new(path)).map_or(0, |syntax| mentions(&pattern, syntax, text).len());
        assert_eq!(found, wanted, "{path}: {text}");
    };
    check("docs/a.md", "As with version 0.5.0.", 1);
    check("docs/a.md", "Seed 83000 has lost a delta.", 1);
    check("docs/a.md", "Run `drill.py --seed 88700`.", 1);
    check(
        "docs/a.md",
        "Use 10.0.5.0, 0.5.0.1 or 0.6.0, and a seed.",
        0,
    );
    check("docs/CHANGELOG.md", "## 0.5.0", 0);
    check("a.rs", "f(); // as in 0.5.0", 1);
    check("a.rs", "open(\"0.5.0\"); // an old folder", 0);
    check("a.py", "f()  # as in 0.5.0", 1);
    check("a.py", "\"\"\"A test.\n\nOf 0.5.0.\n\"\"\"", 1);
    check("a.py", "\"\"\"A test.\"\"\"\nf(\"0.5.0\")", 0);
    check("a.tpl", "{{- /* One line,\n   and 0.5.0. */}}\n0.5.0", 1);
    check(".ci/run", "ls a/* b\ndrill --seed 23 # of 0.5.0", 1);
    check("a.yaml", "# Since 0.5.0\ntag: 0.5.0", 1);
}

/// The way in which a file marks its prose.
#[derive(Clone, Copy)]
enum Syntax {
    Page,
    Rust,
    /// Comments after `#`.
    Shell,
    /// Comments after `#`, and blocks between these two marks.
    Script(&'static str, &'static str),
}

impl Syntax {
    /// Returns `None` for a file that is not searched.
    fn of(path: &Path) -> Option<Syntax> {
        if HISTORY.iter().any(|page| path == Path::new(page)) {
            return None;
        }
        match path.extension().map(|extension| extension.to_str()) {
            Some(Some("md")) => Some(Syntax::Page),
            Some(Some("rs")) => Some(Syntax::Rust),
            Some(Some("py")) => Some(Syntax::Script("\"\"\"", "\"\"\"")),
            Some(Some("tpl" | "yaml")) => Some(Syntax::Script("/* ", "*/")),
            Some(Some("sh" | "toml" | "yml")) => Some(Syntax::Shell),
            None if path.starts_with(".ci") => Some(Syntax::Shell),
            _ => None,
        }
    }
}

/// Returns the line and the words of each match in the prose of a file.
fn mentions(pattern: &Regex, syntax: Syntax, text: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut is_in_block = false;
    for (index, line) in text.lines().enumerate() {
        let after_hash = || line.split_once("# ").unwrap_or_default().1;
        let prose = match syntax {
            Syntax::Shell => after_hash(),
            Syntax::Page => line,
            Syntax::Rust => &line[without_comment(line).len()..],
            Syntax::Script(_, end) if is_in_block => {
                is_in_block = !line.contains(end);
                line
            }
            Syntax::Script(begin, end) => match line.split_once(begin) {
                Some((_, rest)) => {
                    is_in_block = !rest.contains(end);
                    rest
                }
                None => after_hash(),
            },
        };
        if let Some(words) = pattern.find(prose) {
            found.push((index + 1, words.as_str().trim().to_owned()));
        }
    }
    found
}

/// Matches one of these versions, but not within an address, and a seed with its number.
fn pattern(releases: &[String]) -> Regex {
    let releases = releases.join("|").replace('.', r"\.");
    let pattern = format!(r"(^|[^0-9.])({releases})\.?($|[^0-9.])|\b[Ss]eed [0-9]+");
    Regex::new(&pattern).expect("valid")
}

fn old_releases() -> Vec<String> {
    let changelog = std::fs::read_to_string(root().join("docs/CHANGELOG.md")).expect("readable");
    let headings = changelog
        .lines()
        .filter_map(|line| line.strip_prefix("## "));
    let old = headings.filter(|version| *version != env!("CARGO_PKG_VERSION"));
    let releases: Vec<String> = old.map(str::to_owned).collect();
    assert!(!releases.is_empty(), "the changelog has no old release");
    releases
}
