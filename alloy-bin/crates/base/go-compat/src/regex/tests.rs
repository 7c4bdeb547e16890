//! Tests of regular expressions and replacements.

use super::*;
use crate::tables;

/// A row has an expression, a text, and the text with each match and its first group marked, unless Go refuses it.
#[test]
fn expressions_match_what_they_match_in_go() {
    let table = include_str!("../../fixtures/regex.jsonl");
    tables::check(
        table,
        |(pattern, text, marked): (String, String, Option<String>)| {
            (
                go_regex(&pattern)
                    .ok()
                    .map(|regex| replace_all(&regex, &text, "<$0|$1>").into_owned()),
                marked,
            )
        },
    );
}

#[test]
fn replacements_expand_as_in_go() {
    let regex = go_regex("(a)(?P<name>b)(x)?").unwrap();
    let groups = regex.captures("ab").unwrap();
    tables::check(
        include_str!("../../fixtures/replacement.jsonl"),
        |(text, expanded): (String, String)| {
            let parsed = Replacement::new(&text, |name| (name == "name").then_some(2));
            let from_parsed = parsed.expand(|index| Some(groups.get(index)?.as_str()));
            (
                [expand(&groups, &text), from_parsed],
                [expanded.clone(), expanded],
            )
        },
    );
}

#[test]
fn some_expressions_differ_from_go_on_purpose() {
    // Go refuses these. Configurations that use them keep working.
    for pattern in [
        "a**",
        "a{1001}",
        "(?x) a",
        r"\u0041",
        r"\p{Alphabetic}",
        "(?P<é>a)",
        "[[:name:]]",
    ] {
        assert!(go_regex(pattern).is_ok(), "{pattern}");
    }
    // Go accepts these. The crate `regex` cannot keep such names of groups, and refuses flags without a meaning.
    for pattern in ["(?P<a>x)|(?P<a>y)", "(?P<1>x)", "(?ii)a", "(?)a", "a(?i)*"] {
        assert!(go_regex(pattern).is_err(), "{pattern}");
    }
}

/// If the crate `regex` and Go differ, Go's behaviour is expected.
#[test]
fn expressions_are_read_as_go_reads_them() {
    let check = |pattern: &str, yes: &[&str], no: &[&str]| {
        let compiled = anchored_go_regex(pattern).unwrap();
        yes.iter()
            .for_each(|text| assert!(compiled.is_match(text), "{pattern} on {text:?}"));
        no.iter()
            .for_each(|text| assert!(!compiled.is_match(text), "{pattern} on {text:?}"));
    };
    check(r"\d+", &["42"], &["٣", ""]);
    check(r"\w", &["a", "_"], &["é"]);
    check(r"key=[\w-_]+", &["key=ab-cd"], &["key=a^b"]);
    check(r"[\s-_]", &[" ", "-", "_"], &["A", "4"]);
    check(r"[\w-.][\w-\.]", &["-.", "a-"], &["a,"]);
    check(r"a\Bb", &["ab"], &[]);
    check(r"[\w-]+", &["a-b"], &["é"]);
    check(r"[^\d]", &["a", "٣"], &["1"]);
    check(r"[\D]", &["a"], &["1"]);
    check(r"a\s", &["a ", "a\t"], &["a\u{a0}", "a\u{b}"]);
    check(r"a\b.*", &["a b", "aé"], &["ab"]);
    check(r"[a&&b]", &["a", "&", "b"], &["ab"]);
    check(r"[a~~b]", &["~"], &["c"]);
    check(r"[[a]b]", &["[b]", "ab]"], &["a"]);
    check(r"[+--]", &["+", ",", "-"], &["."]);
    check(r"[]a]", &["]", "a"], &["b"]);
    check(r"[^]a]", &["b"], &["]"]);
    check(r"[a-]", &["a", "-"], &["b"]);
    check(r"[[:alpha:]_]+", &["aB_"], &["1"]);
    check(r"[\]\-^]+", &["]-^"], &["\\"]);
    check(r"a{,3}", &["a{,3}"], &["aa"]);
    check(r"a{2}", &["aa"], &["a{2}"]);
    check(r"a{1,}b{0,1}", &["aab"], &["b"]);
    check(r"x{y", &["x{y"], &[]);
    check(r"\Qa.b\E.", &["a.bc"], &["axbc"]);
    check(r"\Qa.b", &["a.b"], &["axb"]);
    check(r"\101\x42\x{43}", &["ABC"], &[]);
    check(r"\<\.\-\/\>", &["<.-/>"], &[]);
    check(r"(?i)abc", &["ABC"], &[]);
    check(r"\pL\p{Greek}", &["aΣ"], &["1Σ"]);
    check(r"\p{^Greek}\P{^Greek}", &["aΣ"], &["ΣΣ", "aa"]);
    check(r"a|b", &["a", "b"], &["ab", "xa"]);
    check(r"", &[""], &["a"]);
    check(r"é.", &["éx"], &["e"]);
    for wrong in [r"\1", r"\8", "[a", "[a--b]", "(a", "a**b)", r"\C", "a\\"] {
        assert!(anchored_go_regex(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn replacements_are_read_as_go_reads_them() {
    let check = |template: &str, expected: &str| {
        let template = Replacement::new(template, |name| (name == "name").then_some(2));
        let groups = ["whole", "one", "named"];
        assert_eq!(
            template.expand(|index| groups.get(index).copied()),
            expected,
            "{template:?}"
        );
    };
    check("$1-${1}-$name-${name}-$0", "one-one-named-named-whole");
    check("$1x|$01|$9|$none|${none}", "||||");
    check("$$1|$|$-|${|${}|${1|${a b}", "$1|$|$-|${|${}|${1|${a b}");
    check("${1}x$", "onex$");
    check("$é1", "");
}
