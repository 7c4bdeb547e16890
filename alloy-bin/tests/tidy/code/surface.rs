//! The documented API of the agent's crates does not grow by accident: every release promises it.
//!
//! The lint `unreachable_pub` makes each `pub` item reachable, and rustfmt indents the members of
//! an item, so the text is enough to list them.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use regex::Regex;

use super::report;
use super::text::{File, rust_files};

/// One line for each documented item: its crate's folder, and its name.
const DOCUMENTED: &str = include_str!("../../fixtures/api/documented.txt");

static ITEM: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"^(?:(?:async|const|unsafe) )*(?:(fn|struct|enum|trait|type|const|static|mod) )?(?:r#)?(\w+)",
    )
});
/// Captures the type of an `impl` block without a trait.
static IMPL: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^impl(?:<.*?>)? (?:dyn )?(?:\w+::)*(\w+)(?:<.*>)?(?: \{)?$"));
/// Captures the names that a `use` declaration brings into scope.
static USED: LazyLock<Regex> = LazyLock::new(|| pattern(r"(\w+(?:::\*)?)[,};]"));

#[test]
fn the_documented_api_does_not_grow() {
    let released: BTreeSet<&str> = DOCUMENTED.lines().collect();
    let items = documented_items(&rust_files());
    assert!(items.len() > 2000, "only {} items found", items.len());
    let mut findings = Vec::new();
    for item in items {
        if !released.contains(item.as_str()) {
            findings.push(format!(
                "`{item}` is new API. Move it into the crate's module `internal`, or mark it \
                 #[doc(hidden)]. To promise it, add it to tests/fixtures/api/documented.txt"
            ));
        }
    }
    report(&findings);
}

#[test]
fn new_items_are_found_unless_they_are_hidden() {
    #[track_caller]
    fn check(file: &str, text: &str, expected: &[&str]) {
        let file = File::new(&format!("alloy-bin/crates/base/a/src/{file}"), text);
        let found = documented_items(&[file]);
        let names = found.iter().map(|item| item.trim_start_matches("a "));
        assert_eq!(names.collect::<Vec<_>>(), expected);
    }
    check(
        "lib.rs",
        "pub async fn f() {}\npub(crate) fn g() {}",
        &["f"],
    );
    check("lib.rs", "pub const N: u8 = 1;\npub mod m;", &["N", "m"]);
    check(
        "lib.rs",
        "pub use m::{\n    A, B as C,\n};\npub use n::*;",
        &["use A", "use C", "use n::*"],
    );
    check(
        "s.rs",
        "pub struct S {\n    pub a: u8,\n    b: u8,\n}\nimpl<T: Into<u8>> S<T>\nwhere\n    T: Copy,\n{\n    pub fn f() {}\n}",
        &["S", "S::a", "S::f"],
    );
    check(
        "e.rs",
        "pub enum E {\n    A {\n        b: u8,\n    },\n}\npub trait T {\n    fn f();\n}",
        &["E", "E::A", "T", "T::f"],
    );
    check(
        "s.rs",
        "#[doc(hidden)]\n#[derive(Debug)]\npub struct S;\nimpl S {\n    pub fn f() {}\n}\npub fn g() {}",
        &["g"],
    );
    check(
        "lib.rs",
        "#[doc(hidden)]\npub mod internal {\n    pub use crate::A;\n}",
        &[],
    );
    check("lib.rs", "pub mod internal;", &["internal"]);
    check("internal.rs", "pub fn f() {}", &[]);
}

fn documented_items(files: &[File]) -> BTreeSet<String> {
    let mut items = Items::default();
    for file in files {
        let Some((folder, path)) = file.path.split_once("/src/") else {
            continue;
        };
        let is_internal = path == "internal.rs" || path.starts_with("internal/");
        if folder.starts_with("alloy-bin") && !is_internal {
            items.read(folder.rsplit('/').next().unwrap_or(folder), &file.code);
        }
    }
    items.documented()
}

/// The public items of some crates.
#[derive(Default)]
struct Items {
    visible: BTreeSet<String>,
    hidden: BTreeSet<String>,
}

/// An item whose members are being read.
struct Parent<'a> {
    indent: usize,
    name: &'a str,
    kind: &'a str,
    is_hidden: bool,
}

impl Items {
    fn read(&mut self, crate_name: &str, code: &str) {
        let mut parents: Vec<Parent<'_>> = Vec::new();
        let mut is_marked = false;
        let mut lines = code.lines();
        while let Some(line) = lines.next() {
            let text = line.trim();
            let indent = line.len() - line.trim_start().len();
            is_marked |= text == "#[doc(hidden)]" || text == "#[cfg(test)]";
            if text == "where" || !text.starts_with(char::is_alphabetic) {
                continue;
            }
            parents.retain(|parent| parent.indent < indent);
            let is_hidden =
                std::mem::take(&mut is_marked) || parents.iter().any(|parent| parent.is_hidden);
            let mut names = Vec::new();
            if text.starts_with("pub use ") {
                names = used_names(text, &mut lines);
            } else if let Some(block) = IMPL.captures(text) {
                let name = block.get(1).expect("the pattern has it").as_str();
                let kind = "impl";
                parents.push(Parent {
                    indent,
                    name,
                    kind,
                    is_hidden,
                });
            } else if let Some((kind, name)) = public_item(text, indent, parents.last()) {
                names.push(match parents.last() {
                    Some(parent) => format!("{}::{name}", parent.name),
                    None => name.to_owned(),
                });
                parents.push(Parent {
                    indent,
                    name,
                    kind,
                    is_hidden,
                });
            }
            let list = if is_hidden {
                &mut self.hidden
            } else {
                &mut self.visible
            };
            list.extend(names.iter().map(|name| format!("{crate_name} {name}")));
        }
    }

    /// Returns the visible items without the methods of hidden types.
    fn documented(&self) -> BTreeSet<String> {
        let mut documented = self.visible.clone();
        documented.retain(|item| match item.split_once("::") {
            Some((owner, _)) => self.visible.contains(owner) || !self.hidden.contains(owner),
            None => true,
        });
        documented
    }
}

/// Returns the kind and the name of the public item that begins in this line.
fn public_item<'a>(
    text: &'a str,
    indent: usize,
    parent: Option<&Parent<'_>>,
) -> Option<(&'a str, &'a str)> {
    // Variants and the items of traits are public without the keyword.
    let is_public_member = parent.is_some_and(|parent| {
        ["enum", "trait"].contains(&parent.kind) && indent == parent.indent + 4
    });
    let declaration = match text.strip_prefix("pub ") {
        Some(declaration) => declaration,
        None if is_public_member => text,
        None => return None,
    };
    let item = ITEM.captures(declaration)?;
    let kind = item.get(1).map_or("member", |kind| kind.as_str());
    Some((kind, item.get(2)?.as_str()))
}

/// Reads a `pub use` declaration to its end, and returns the names that it exports.
fn used_names(first_line: &str, lines: &mut std::str::Lines<'_>) -> Vec<String> {
    let mut declaration = first_line.to_owned();
    while !declaration.ends_with(';') {
        declaration.push_str(lines.next().expect("a declaration ends").trim());
    }
    let names = USED.captures_iter(&declaration);
    names.map(|name| format!("use {}", &name[1])).collect()
}

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}
