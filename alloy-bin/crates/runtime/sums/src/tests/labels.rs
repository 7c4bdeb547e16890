//! The labels that sums need at their endpoints, and rules without series.

use std::sync::atomic::Ordering;

use super::*;
use alloy_component::SeriesPath;
use alloy_formats::telemetry::Labels;

const PAGE: &str = "# TYPE g gauge\ng{team=\"x\"} 1\ng{team=\"y\"} 2\n";
const BY_NOTHING: &str = r#"aggregate { match = "g"; by = [] }"#;

fn set_path(member: &Member, rules: &str, tenant_label: Option<&str>) {
    let Block(.., rules) = decode(rules).unwrap();
    let no_labels = Labels::new::<&str, &str>([]);
    let path = SeriesPath::new(&rules, no_labels, tenant_label.map(str::to_owned));
    member.rules.engine.set_paths(Some(vec![path]));
}

#[test]
fn sums_keep_the_label_of_their_tenants_also_if_the_endpoint_gets_it_later() {
    let mut a = Member::new("a", BY_NOTHING);
    set_path(&a, "", Some("other"));
    a.scrape("1", PAGE);
    a.write();
    assert_eq!(a.problems(), "");
    set_path(&a, "", Some("team"));
    assert_eq!(a.scrape("1", PAGE), [""; 0]);
    a.write();
    assert_eq!(
        ["g/a", "g/a/x", "g/a/y"].map(|series| a.values(series)),
        ["3 x", "1", "2"]
    );
    assert!(a.problems().contains("tenant_label"), "{}", a.problems());
}

#[test]
fn series_whose_tenant_a_rule_makes_from_a_dropped_label_are_not_summed() {
    let copy = r#"rule { source_labels = ["team"]; target_label = "__tenant" }"#;
    let constant = r#"rule { replacement = "all"; target_label = "__tenant" }"#;
    for (rules, raw, sum) in [(copy, 2, ""), (constant, 0, "3")] {
        let mut a = Member::new("a", BY_NOTHING);
        set_path(&a, rules, Some("__tenant"));
        assert_eq!(a.scrape("1", PAGE).len(), raw);
        a.write();
        assert_eq!(a.values("g/a"), sum);
        assert_eq!(a.problems().contains("makes the tenant"), raw > 0);
    }
}

#[test]
fn a_rule_that_drops_summed_by_is_named_and_one_that_renames_it_is_not() {
    let drop = r#"rule { action = "labelkeep"; regex = "__name__|part" }"#;
    let rename =
        format!(r#"rule {{ source_labels = ["summed_by"]; target_label = "part" }}; {drop}"#);
    let drop_sum = r#"rule { source_labels = ["__name__"]; regex = "g"; action = "drop" }"#;
    for (rules, is_named) in [
        (drop, true),
        (&rename, false),
        (drop_sum, false),
        ("", false),
    ] {
        let mut a = Member::new("a", BY_NOTHING);
        set_path(&a, rules, None);
        a.scrape("1", PAGE);
        assert_eq!(a.problems().contains("summed_by"), is_named, "{rules}");
    }
}

#[test]
fn a_rule_is_unused_if_it_matches_nothing_or_only_up_or_what_an_earlier_one_has() {
    let rule = |name| format!(r#"aggregate {{ match = "{name}"; by = [] }}"#);
    let mut a = Member::new("a", &["g", "typo", "up", "g"].map(rule).join("; "));
    a.scrape("1", PAGE);
    let used = a.rules.used.iter().map(|one| one.load(Ordering::Relaxed));
    assert_eq!(Vec::from_iter(used), [true, false, false, false]);
}
