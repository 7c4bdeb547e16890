//! The operations beside the sum, and the metadata of sums.

use super::*;
use alloy_formats::telemetry::MetricType::{Counter, Gauge, Histogram};

fn histograms(count: usize, value: u32) -> String {
    let lines = |n| {
        format!(
            "h_bucket{{n=\"{n}\",le=\"1\"}} 0\nh_bucket{{n=\"{n}\",le=\"+Inf\"}} {value}\nh_count{{n=\"{n}\"}} {value}\n"
        )
    };
    "# HELP h Durations.\n# TYPE h histogram\n".to_owned()
        + &String::from_iter((0..count).map(lines))
}

#[test]
fn a_maximum_a_minimum_and_a_count_follow_the_targets_through_a_move() {
    let rule = |operation| {
        format!(
            r#"aggregate {{ match = "u"; by = []; operation = "{operation}"; keep_raw = true }}"#
        )
    };
    let config = ["max", "min", "count"].map(rule).join("; ");
    let (mut a, mut b) = (Member::new("a", &config), Member::new("b", &config));
    for (pod, value) in [("1", "9"), ("1", "-3"), ("2", "5"), ("3", "NaN")] {
        a.scrape(pod, &format!("u {value}\n"));
    }
    a.write();
    a.write();
    a.give("1", &mut b);
    a.write_for(Due::Moved);
    b.write_for(Due::Moved);
    let of = |member: &Member, part| {
        ["max", "min", "count"].map(|one| member.values(&format!("u:{one}/{part}")))
    };
    assert_eq!(of(&a, "a"), ["9 5 5", "-3 -3 5", "3 3 2"]);
    assert_eq!(of(&b, "b"), ["-3", "-3", "1"]);
    assert_eq!(a.problems(), "");
}

#[test]
fn a_counter_keeps_its_type_in_a_move_beside_its_count() {
    let config = format!(r#"aggregate {{ match = "c"; by = []; operation = "count" }}; {SUM}"#);
    let (mut a, mut b) = (Member::new("a", &config), Member::new("b", &config));
    a.scrape("1", &counter(10));
    a.give("1", &mut b);
    assert_eq!(b.scrape("2", &counter(1)), [""; 0]);
    b.scrape("1", &counter(12));
    b.write();
    assert_eq!([b.values("c/b"), b.values("c:count/b")], ["0 2", "2"]);
}

#[test]
fn a_summed_maximum_ratio_or_time_gets_a_notice_unless_the_rule_asks_for_it() {
    let check = |name: &str, kind: &str, more: &str, expected| {
        let mut a = Member::new(
            "a",
            &format!(r#"aggregate {{ match = "{{}}"; by = []; {more} }}"#),
        );
        a.scrape("1", &format!("# TYPE {name} {kind}\n{name} 1\n"));
        assert_eq!(a.problems().contains(name), expected, "{name} {more}");
    };
    for name in [
        "seconds_max",
        "hit_ratio",
        "last_timestamp_seconds",
        "process_start_time_seconds",
    ] {
        check(name, "gauge", "", true);
        check(name, "gauge", r#"operation = "sum""#, false);
        check(name, "gauge", r#"operation = "max""#, false);
    }
    check("in_flight", "gauge", "", false);
    check("cpu_time_seconds", "counter", "", false);
}

#[test]
fn sums_have_the_type_and_the_help_of_their_series_if_the_receivers_want_metadata() {
    let check = |rule: &str, honors: &str, expected: &[(&str, _)]| {
        let config = format!(r#"{honors}; aggregate {{ match = "{{}}"; by = []; {rule} }}"#);
        let mut a = Member::new("a", &config);
        a.scrape("1", &histograms(1, 1));
        let values = a.write_for(Due::All).pop().unwrap();
        let families = values.metadata().iter();
        assert!(families.clone().all(|one| one.help == "Durations."));
        assert!(
            families
                .clone()
                .all(|one| one.is_internal == honors.is_empty())
        );
        assert_eq!(
            Vec::from_iter(families.map(|one| (&*one.family, one.metric_type))),
            expected
        );
    };
    let honors = "honor_metadata = true";
    check("", honors, &[("h", Histogram)]);
    check("", "", &[("h", Histogram)]);
    check("", "honor_metadata = false", &[]);
    check(
        "keep_raw = true",
        honors,
        &[("h_bucket:sum", Counter), ("h_count:sum", Counter)],
    );
    check(
        r#"operation = "max""#,
        honors,
        &[("h_bucket", Gauge), ("h_count", Gauge)],
    );
}

#[test]
fn each_batch_has_whole_histograms_if_the_receivers_know_their_type() {
    let mut a = Member::new("a", &format!("honor_metadata = true; {SUM}"));
    a.scrape("1", &histograms(7000, 1));
    a.scrape("1", &histograms(7000, 2));
    let batches = a.write_for(Due::All);
    assert_eq!(batches.len(), 4);
    for batch in &batches {
        let mut series = BTreeMap::<_, usize>::new();
        batch
            .iter()
            .for_each(|one| *series.entry(one.labels.get("n")).or_default() += 1);
        assert!(series.values().all(|count| *count == 3));
    }
}
