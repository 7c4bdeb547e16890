//! Random globs find what regular expressions find, and a list that changes has the files of a new search.

mod reference;

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::name_glob::NameGlob;
use super::{Glob, Pattern, find};
use crate::files::{Matches, Scope, file_value};
use crate::{SharedTarget, Target, replace_targets};
use alloy_config::{FromValue, Value};

const FOLDERS: [&str; 6] = ["abab", "abba", "baab-a", "link", "up", "loop"];

fn seeded(cases: u32) -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(93),
        failure_persistence: None,
        ..ProptestConfig::with_cases(cases)
    }
}

fn text(words: &'static [&'static str], most: usize) -> impl Strategy<Value = String> {
    vec(select(words), 1..=most).prop_map(|words| words.concat())
}

fn name_glob() -> impl Strategy<Value = String> {
    let any = text(&["a", "b", "ä", "*", "*", "?", "[", "]", "\\", "-"], 4);
    let set = text(
        &["a", "b", "c", "ä", "-", "-", "-", "^", "!", "]", "\\", "&"],
        7,
    );
    let part = prop_oneof![any, set.prop_map(|set| format!("[{set}]"))];
    vec(part, 1..3).prop_map(|parts| parts.concat())
}

fn path_glob() -> impl Strategy<Value = String> {
    let part = prop_oneof![
        select(&FOLDERS[..]).prop_map(str::to_owned),
        text(&["**", "*", "{abab,*a}", "."], 1),
        text(
            &["*", "*", "?", "abab", "bbab", "aab", "[a-b]", "\u{fffd}"],
            3
        ),
    ];
    vec(part, 1..4).prop_map(|parts| parts.join("/"))
}

/// Makes folders with enough names for an index, and links of all kinds.
fn make_tree(root: &Path) {
    for folder in ["", "abab", "abba", "abab/abba", "abab/baab-a"] {
        fs::create_dir_all(root.join(folder)).unwrap();
        for number in 0..32 {
            let name = format!("{number:05b}").replace('0', "a").replace('1', "b");
            fs::write(root.join(folder).join(name), "").unwrap();
        }
        fs::write(root.join(folder).join(OsStr::from_bytes(b"abab\xe4")), "").unwrap();
    }
    for (link, to) in [
        ("link", "abab/abba"),
        ("abab/up", ".."),
        ("abba/loop", "loop"),
        ("abba/link", "aaaaa"),
        ("baab-a", "nothing"),
    ] {
        std::os::unix::fs::symlink(to, root.join(link)).unwrap();
    }
}

proptest! {
    #![proptest_config(seeded(1500))]
    #[test]
    fn names_match_as_with_a_regular_expression(
        glob in name_glob(),
        names in vec(text(&["a", "b", "c", "ä", "-", "]", "^", "\n"], 4), 20),
    ) {
        match (NameGlob::new(&glob), reference::compile(&glob)) {
            (Ok(own), Ok(expression)) => {
                let letters = "abcä-]^!&\\_.".split("").map(str::to_owned);
                for name in letters.chain(names) {
                    prop_assert_eq!(own.is_match(&name), expression.is_match(&name), "{:?}", name);
                }
            }
            (own, expression) => prop_assert_eq!(
                own.err().map(|error| error.to_string()),
                expression.err().map(|error| error.to_string())
            ),
        }
    }
}

proptest! {
    #![proptest_config(seeded(6))]
    #[test]
    fn one_search_finds_what_each_glob_finds_alone(
        globs in vec((path_glob(), proptest::option::of(path_glob())), 120),
    ) {
        let root = tempfile::tempdir().unwrap();
        make_tree(root.path());
        let full = |glob: &String| format!("{}/{glob}", root.path().display());
        let globs = globs.iter().map(|(glob, exclude)| (full(glob), exclude.as_ref().map(full).unwrap_or_default()));
        let globs: Vec<_> = globs.collect();
        let patterns: Vec<_> = globs.iter().map(|(glob, exclude)| Pattern::new(glob, exclude).unwrap()).collect();
        let found = Pattern::search(&patterns);
        prop_assert!(found.iter().filter(|files| !files.is_empty()).count() > 10);
        for ((glob, exclude), files) in globs.iter().zip(found) {
            prop_assert_eq!(files, reference::files(glob, exclude), "{} without {}", glob, exclude);
        }
    }
}

proptest! {
    #![proptest_config(seeded(40))]
    #[test]
    fn a_list_that_changes_has_the_files_of_a_new_search(
        steps in vec((vec(0..12_usize, 0..6), proptest::option::of(select(&["a1", "a2", "b1"][..]))), 1..8),
    ) {
        let root = tempfile::tempdir().unwrap();
        let target = |number: usize| {
            let path = format!("{}/{}", root.path().display(), ["*", "a*", "?1"][number % 3]);
            Target::from_pairs([("__path__", &*path), ("job", ["x", "y"][number % 2])])
        };
        // Discoveries compute their labels, and a configuration stores them.
        let mut pool = Vec::new();
        replace_targets(&mut pool, (0..6).map(target).collect());
        pool.extend((0..6).map(|number| SharedTarget::from(target(number))));
        let (mut matches, mut before) = (Matches::new(file_value, std::sync::Arc::default()), None);
        for (list, toggled) in steps {
            if let Some(path) = toggled.map(|name| root.path().join(name)) {
                fs::remove_file(&path).or_else(|_| fs::write(&path, "")).unwrap();
            }
            let scope = toggled.map_or(Scope::New, |_| Scope::All);
            let has_changed = matches.search(list.iter().map(|at| &pool[*at]), Duration::ZERO, scope);
            let globs = Vec::from_iter(list.iter().map(|at| Glob::new(pool[*at].target()).unwrap()));
            let expected = find(&globs, Duration::ZERO);
            let found = Vec::from_iter(matches.files().map(|(_, value)| Target::from_value(value).unwrap()));
            prop_assert_eq!(found.len(), expected.len());
            prop_assert_eq!(&BTreeSet::from_iter(found), &expected);
            prop_assert!(has_changed || before == Some(expected.clone()));
            before = Some(expected);
        }
    }
}

#[test]
fn a_new_glob_leaves_the_others_and_their_values_alone() {
    let root = tempfile::tempdir().unwrap();
    let [a, b] = ["a*", "b*"].map(|glob| {
        let path = format!("{}/{glob}", root.path().display());
        SharedTarget::from(Target::from_pairs([("__path__", &*path)]))
    });
    let mut matches = Matches::new(file_value, std::sync::Arc::default());
    let mut search = |globs: &[&SharedTarget], scope| {
        let has_changed = matches.search(globs.iter().copied(), Duration::ZERO, scope);
        let files = matches.files().map(|(_, value)| match value {
            Value::Object(object) => Arc::clone(object),
            _ => panic!("targets are objects"),
        });
        (has_changed, Vec::from_iter(files))
    };
    let create = |name| fs::write(root.path().join(name), "").unwrap();
    create("a1");
    let (_, first) = search(&[&a], Scope::All);
    create("a2");
    create("b1");
    assert_eq!(search(&[&a, &b], Scope::New).1.len(), 2, "a2 waits");
    let (_, all) = search(&[&a, &b], Scope::All);
    assert!(all.len() == 3 && Arc::ptr_eq(&all[0], &first[0]));
    let equal = SharedTarget::from(a.target());
    assert!(!search(&[&equal, &b], Scope::All).0);
}
