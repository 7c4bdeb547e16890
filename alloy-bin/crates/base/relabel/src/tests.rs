//! Tests of relabelling: the documented behaviour as tables, and the cache compared with the rules themselves.

use std::time::{Duration, Instant};

use alloy_go_compat::regex::Replacement;
use proptest::prelude::*;

use super::pattern::Pattern;
use super::*;
use alloy_config::syntax::{Sources, ast::Statement, parse};
use alloy_config::{Body, Decode, Scope, decode_statements};
use alloy_formats::telemetry::{Labels, STALE_NAN, SampleBatch};

/// Reads the bodies of `rule` blocks.
pub(super) fn rules(bodies: &[&str]) -> Result<Rules, String> {
    struct Component(Rules);
    impl Decode for Component {
        fn decode(body: &mut Body<'_>) -> Self {
            Component(Rules::read(body, "rule"))
        }
    }
    if bodies.is_empty() {
        return Ok(Rules::default());
    }
    decode::<Component>(bodies).map(|component| component.0)
}

fn decode<C: Decode>(bodies: &[&str]) -> Result<C, String> {
    let text: String = bodies
        .iter()
        .map(|body| format!("rule {{\n{}\n}}\n", body.replace("; ", "\n")))
        .collect();
    let mut sources = Sources::default();
    let id = sources.add("main.alloy", text);
    let (file, diagnostics) = parse(&sources, id);
    assert!(
        !diagnostics.has_errors(),
        "{}",
        diagnostics.render(&sources)
    );
    let Some(Statement::Block(first)) = file.statements.first() else {
        panic!("there is a rule")
    };
    let decoded = decode_statements(&file.statements, first.header(), &Scope::default());
    decoded.map_err(|diagnostics| diagnostics.render(&sources))
}

/// Checks the labels `a=1,b=2` before and after the rules; `-` means that they are dropped.
fn check(bodies: &[&str], before: &str, after: &str) {
    let rules = rules(bodies).unwrap();
    let pairs = before.split(',').filter_map(|pair| pair.split_once('='));
    let mut labels = LabelSet::new(pairs);
    let kept = rules.apply(&mut labels);
    let pairs: Vec<String> = labels
        .into_pairs()
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(
        if kept {
            pairs.join(",")
        } else {
            "-".to_owned()
        },
        after,
        "{bodies:?} on {before}"
    );
}

#[test]
fn replace() {
    let from_a = |more: &str| format!("source_labels = [\"a\"]; {more}");
    let check = |more: &str, before: &str, after: &str| check(&[&from_a(more)], before, after);
    check(r#"target_label = "d""#, "a=foo", "a=foo,d=foo");
    check(
        r#"target_label = "d"; regex = "f(.*)"; replacement = "x$1-${1}y$$""#,
        "a=foo",
        "a=foo,d=xoo-ooy$",
    );
    check(
        r#"target_label = "d"; regex = "o"; replacement = "x""#,
        "a=foo",
        "a=foo",
    );
    check(
        r#"target_label = "d"; regex = "f(?P<rest>.*)"; replacement = "${rest}""#,
        "a=foo",
        "a=foo,d=oo",
    );
    check(
        r#"target_label = "d"; regex = "f(.*)"; replacement = "$1x""#,
        "a=foo,d=1",
        "a=foo",
    );
    check(
        r#"target_label = "a"; regex = ".*"; replacement = """#,
        "a=foo,b=1",
        "b=1",
    );
    check(
        r#"target_label = "d"; regex = ".*"; replacement = "c""#,
        "b=1",
        "b=1,d=c",
    );
    check(
        r#"target_label = "${1}_x"; regex = "(.*)"; replacement = "v""#,
        "a=foo",
        "a=foo,foo_x=v",
    );
    check(
        r#"target_label = "${1}"; regex = "(.*)"; replacement = "v""#,
        "a=1-2",
        "a=1-2",
    );
    check(
        r#"target_label = "d"; regex = "a.b""#,
        "a=a\nb,d=1",
        "a=a\nb",
    );
    check(
        r#"target_label = "d"; regex = "a(.)b""#,
        "a=a\nb",
        "a=a\nb,d=\n",
    );
}

#[test]
fn labels_of_targets_may_have_any_name() {
    struct Targets(Rules);
    impl Decode for Targets {
        fn decode(body: &mut Body<'_>) -> Self {
            Targets(Rules::read_for_targets(body, "rule"))
        }
    }
    let bodies = [
        r#"source_labels = ["a"]; target_label = "service.name""#,
        r#"source_labels = ["a"]; regex = "(.+)"; target_label = "größe-$1"; replacement = "x""#,
        r#"source_labels = ["none"]; regex = "(.*)"; target_label = "$1"; replacement = "x""#,
    ];
    let Targets(rules) = decode(&bodies).unwrap();
    let mut labels = LabelSet::new([("a", "1")]);
    assert!(rules.apply(&mut labels));
    let pairs: Vec<String> = labels
        .into_pairs()
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(pairs, ["a=1", "größe-1=x", "service.name=1"]);
    assert!(decode::<Targets>(&["target_label = \"\""]).is_err());
}

#[test]
fn several_labels_are_joined() {
    let rule = r#"source_labels = ["a", "b", "none"]; target_label = "d"; regex = "(.*)""#;
    check(&[rule], "a=1,b=2", "a=1,b=2,d=1;2;");
    check(
        &[&format!("{rule}; separator = \"-\"")],
        "a=1,b=2",
        "a=1,b=2,d=1-2-",
    );
    check(
        &[&format!("{rule}; separator = \"\"")],
        "a=1,b=2",
        "a=1,b=2,d=12",
    );
}

#[test]
fn keep_and_drop() {
    check(
        &[r#"action = "keep"; source_labels = ["a"]; regex = "f|foo""#],
        "a=foo",
        "a=foo",
    );
    check(
        &[r#"action = "keep"; source_labels = ["a"]; regex = "f""#],
        "a=foo",
        "-",
    );
    check(
        &[r#"action = "drop"; source_labels = ["a"]; regex = ".*o""#],
        "a=foo",
        "-",
    );
    check(
        &[r#"action = "drop"; source_labels = ["a"]; regex = "o""#],
        "a=foo",
        "a=foo",
    );
    check(
        &[r#"action = "DROP"; source_labels = ["none"]; regex = """#],
        "a=foo",
        "-",
    );
    check(
        &[r#"action = "keepequal"; source_labels = ["a"]; target_label = "b""#],
        "a=1,b=1",
        "a=1,b=1",
    );
    check(
        &[r#"action = "keepequal"; source_labels = ["a"]; target_label = "b""#],
        "a=1,b=2",
        "-",
    );
    check(
        &[r#"action = "dropequal"; source_labels = ["a"]; target_label = "b""#],
        "a=1,b=1",
        "-",
    );
    check(
        &[r#"action = "dropequal"; source_labels = ["a", "b"]; target_label = "b""#],
        "a=1,b=1",
        "a=1,b=1",
    );
}

#[test]
fn hashes_and_letters() {
    let hash = |label: &str| {
        format!(
            "action = \"hashmod\"; source_labels = [{label:?}]; target_label = \"d\"; modulus = 1000"
        )
    };
    // Derived from the MD5 of "baz" and of an empty text: echo -n baz | md5sum.
    check(&[&hash("c")], "c=baz", "c=baz,d=976");
    check(&[&hash("none")], "c=baz", "c=baz,d=958");
    check(
        &[r#"action = "lowercase"; source_labels = ["a"]; target_label = "d""#],
        "a=ÄbİΣ",
        "a=ÄbİΣ,d=äbiσ",
    );
    check(
        &[r#"action = "uppercase"; source_labels = ["a"]; target_label = "d""#],
        "a=äbß",
        "a=äbß,d=ÄBß",
    );
}

#[test]
fn many_labels_at_once() {
    check(
        &[r#"action = "labelmap"; regex = "__meta_(.+)""#],
        "__meta_a=1,b=2",
        "__meta_a=1,a=1,b=2",
    );
    check(
        &[r#"action = "labelmap"; regex = "(a|b)"; replacement = "x""#],
        "a=1,b=2",
        "a=1,b=2,x=2",
    );
    check(
        &[r#"action = "labelmap"; regex = "x(.)"; replacement = "${1}_""#],
        "xa=1,a_=2",
        "a_=1,xa=1",
    );
    check(
        &[r#"action = "labeldrop"; regex = "a.""#],
        "a=1,ab=2,abc=3",
        "a=1,abc=3",
    );
    check(
        &[r#"action = "labelkeep"; regex = "a.?""#],
        "a=1,ab=2,abc=3",
        "a=1,ab=2",
    );
    // Labels that were set come after the untouched ones, so they win.
    let set_a = r#"target_label = "a"; replacement = "new""#;
    check(
        &[
            set_a,
            r#"action = "labelmap"; regex = "(a|b)"; replacement = "x""#,
        ],
        "a=1,b=2",
        "a=new,b=2,x=new",
    );
    check(
        &[
            set_a,
            r#"action = "keep"; source_labels = ["a"]; regex = "old""#,
        ],
        "a=old",
        "-",
    );
    check(&[], "a=1", "a=1");
}

#[test]
fn a_misspelt_action_is_the_only_error_of_its_rule() {
    let error = rules(&[r#"action = "drop.""#]).expect_err("no such action");
    assert!(error.contains("expected one of"), "{error}");
    assert!(!error.contains("works on one label"), "{error}");
}

#[test]
fn what_prometheus_refuses_is_refused() {
    let check = |body: &str, expected: &str| {
        let error = rules(&[body]).expect_err(body);
        assert!(error.contains(expected), "{body}\n{error}");
    };
    check(
        r#"action = "nothing""#,
        "expected one of \"replace\", \"keep\"",
    );
    check(
        "",
        "the action replace works on one label: name it in target_label",
    );
    check(
        r#"action = "hashmod"; target_label = "a""#,
        "hashmod divides by modulus",
    );
    check(
        r#"target_label = "a-${1}""#,
        "the action replace cannot make a label's name",
    );
    check(
        r#"action = "lowercase"; target_label = "${1}""#,
        "the action lowercase cannot make a label's name",
    );
    check(
        r#"action = "uppercase"; target_label = "a"; replacement = "x""#,
        "uppercase has no use for replacement",
    );
    check(
        r#"action = "labelmap"; replacement = "a-b""#,
        "labelmap cannot make a label's name of \"a-b\"",
    );
    check(
        r#"action = "keepequal"; target_label = "a"; regex = "x""#,
        "keepequal compares source_labels with target_label",
    );
    check(
        r#"action = "dropequal"; target_label = "a"; separator = "x""#,
        "dropequal compares source_labels",
    );
    check(
        r#"action = "labeldrop"; regex = "a"; source_labels = ["b"]"#,
        "labeldrop selects labels by regex",
    );
    check(
        r#"action = "labelkeep"; regex = "a"; modulus = 3"#,
        "labelkeep selects labels by regex",
    );
    check(r#"target_label = "a"; regex = "(x""#, "unclosed group");
    check(
        r#"target_label = "a"; regex = "\\1x""#,
        "refers back to a group",
    );
    check(r#"target_label = "a"; regex = "[a""#, "has no ]");
}

fn batch(series: &[(&str, f64)]) -> SampleBatch {
    let mut batch = SampleBatch::new(7);
    for (name, value) in series {
        batch.push([("__name__", *name), ("job", "j")], 5, *value);
    }
    batch
}

fn names(batch: &SampleBatch) -> Vec<String> {
    batch
        .iter()
        .map(|sample| sample.labels.to_string())
        .collect()
}

#[test]
fn a_series_is_worked_out_once_and_forgotten_with_its_marker() {
    let rules = rules(&[
        r#"action = "drop"; source_labels = ["__name__"]; regex = "b""#,
        r#"source_labels = ["__name__"]; regex = "c"; target_label = "x"; replacement = "y""#,
        r#"action = "labelkeep"; regex = "__name__|x|job|zone""#,
    ]);
    let added = Labels::new([("zone", "z"), ("job", "other")]);
    let relabeler = Relabeler::new(rules.unwrap(), added, CacheLimit::Entries(10));
    let now = Instant::now();
    let expected = [
        r#"{__name__="a", job="j", zone="z"}"#.to_owned(),
        r#"{__name__="c", job="j", x="y", zone="z"}"#.to_owned(),
    ];
    for _ in 0..3 {
        assert_eq!(
            names(&relabeler.relabel(&batch(&[("a", 1.0), ("b", 1.0), ("c", 1.0)]), now)),
            expected
        );
    }
    let counts = |relabeler: &Relabeler| {
        let metrics = &relabeler.figures;
        [
            &metrics.processed,
            &metrics.written,
            &metrics.hits,
            &metrics.misses,
        ]
        .map(|counter| counter.load(std::sync::atomic::Ordering::Relaxed))
    };
    assert_eq!(
        (counts(&relabeler), relabeler.remembered()),
        ([9, 6, 6, 3], 3)
    );
    let ended = relabeler.relabel(
        &batch(&[("a", STALE_NAN), ("b", STALE_NAN), ("c", STALE_NAN)]),
        now,
    );
    assert_eq!(
        (names(&ended), relabeler.remembered()),
        (expected.to_vec(), 0)
    );
    assert!(
        ended
            .iter()
            .all(|sample| sample.value.to_bits() == STALE_NAN.to_bits())
    );
}

#[test]
fn a_series_without_labels_is_dropped() {
    let relabeler = Relabeler::new(
        rules(&[r#"action = "labeldrop"; regex = ".*""#]).unwrap(),
        Labels::new([("a", "b")]),
        CacheLimit::Entries(10),
    );
    assert!(
        relabeler
            .relabel(&batch(&[("a", 1.0)]), Instant::now())
            .is_empty()
    );
}

#[test]
fn what_is_not_seen_for_its_age_is_forgotten() {
    let age = Duration::from_secs(10);
    let relabeler = Relabeler::new(
        Rules::default(),
        Labels::new([("a", "b")]),
        CacheLimit::Age(age),
    );
    let start = Instant::now();
    relabeler.relabel(&batch(&[("a", 1.0), ("b", 1.0)]), start);
    relabeler.relabel(&batch(&[("a", 1.0)]), start + age);
    assert_eq!(relabeler.remembered(), 2, "both were seen since the start");
    relabeler.relabel(&batch(&[("c", 1.0)]), start + 2 * age);
    assert_eq!(relabeler.remembered(), 2, "b is gone, a was seen");
    relabeler.relabel(&batch(&[]), start + 4 * age);
    relabeler.relabel(&batch(&[]), start + 5 * age);
    assert_eq!(relabeler.remembered(), 0);
}

#[test]
fn each_rule_that_has_an_effect_is_explained() {
    let bodies = [
        r#"source_labels = ["a"]; target_label = "c""#,
        r#"action = "keep"; source_labels = ["b"]; regex = "2""#,
        r#"action = "labeldrop"; regex = "a""#,
        r#"action = "drop"; source_labels = ["c", "b"]; regex = "9;.*""#,
    ];
    let rules = rules(&bodies).unwrap();
    let labels = |pairs: &[(&str, &str)]| {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect::<super::Labels>()
    };
    let kept = rules.explain(&labels(&[("a", "1"), ("b", "2")]));
    assert_eq!(kept.result, Some(labels(&[("b", "2"), ("c", "1")])));
    assert_eq!(
        kept.steps
            .iter()
            .map(|step| step.number)
            .collect::<Vec<_>>(),
        [1, 3]
    );
    assert_eq!(
        kept.steps[0].changes,
        [("c".to_owned(), String::new(), "1".to_owned())]
    );
    assert_eq!(kept.steps[1].rule, r#"action = "labeldrop", regex = "a""#);

    let dropped = rules.explain(&labels(&[("a", "9"), ("b", "2")]));
    assert_eq!(dropped.result, None);
    let last = dropped.steps.last().unwrap();
    assert!(last.drops && last.number == 4, "{last:?}");
    assert_eq!(
        last.rule,
        r#"action = "drop", source_labels = ["c", "b"], regex = "9;.*""#
    );
}

proptest! {
    /// Any text in a configuration is either accepted or refused, and accepted rules can be applied.
    #[test]
    fn no_text_ends_the_process(
        pattern in r"([\\\[\](){}^$.|*+?:&~<>QE-]|\PC|[a-z0-9]){0,12}",
        template in "([$}{a1]|\\PC){0,8}",
        text in "\\PC{0,8}",
    ) {
        if let Ok(pattern) = Pattern::new(&pattern)
            && let Some(found) = pattern.find(&text)
        {
            Replacement::new(&template, |name| pattern.group(name)).expand(|group| found.group(group));
        }
    }

    /// The cache gives the same results as the rules for any input, and keeps to its limit.
    #[test]
    fn the_memory_never_changes_an_answer(
        batches in prop::collection::vec((0..3_u64, prop::collection::vec((0..40_u32, any::<bool>()), 0..30)), 1..30),
        max in 1..50_usize,
    ) {
        let bodies = [
            r#"action = "drop"; source_labels = ["n"]; regex = ".*3""#,
            r#"source_labels = ["n"]; regex = "(.)(.)"; target_label = "m"; replacement = "$2""#,
        ];
        let added = Labels::new([("z", "1")]);
        let cached = Relabeler::new(rules(&bodies).unwrap(), added.clone(), CacheLimit::Entries(max));
        let now = Instant::now();
        for (lane, samples) in batches {
            let mut batch = SampleBatch::new(lane);
            for (number, is_marker) in samples {
                batch.push([("n", number.to_string().as_str())], 1, if is_marker { STALE_NAN } else { 1.0 });
            }
            let fresh = Relabeler::new(rules(&bodies).unwrap(), added.clone(), CacheLimit::Entries(1));
            prop_assert_eq!(names(&cached.relabel(&batch, now)), names(&fresh.relabel(&batch, now)));
            // Each of the three lanes has its own shard, and a shard may always hold one series.
            prop_assert!(cached.remembered() <= max + 2, "{} of {}", cached.remembered(), max);
        }
    }
}
