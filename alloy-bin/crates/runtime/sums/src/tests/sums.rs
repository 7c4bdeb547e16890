//! The values of sums as targets come, fail, move and go.

use super::*;
use alloy_scraping::{Reducer as _, StateDetail};
use alloy_system::memory::StatePool;

#[test]
fn pods_that_come_restart_fail_and_go_cause_no_jump() {
    let mut a = Member::new("a", SUM);
    let mut step = |pages: &[(&'static str, &str)]| {
        for (pod, page) in pages {
            let page = if *page == DOWN {
                DOWN.to_owned()
            } else {
                counter(page)
            };
            assert_eq!(a.scrape(pod, &page), [""; 0]);
        }
        a.write();
    };
    step(&[("1", "1000")]);
    step(&[("1", "1005"), ("2", "7000")]);
    step(&[("1", "2"), ("2", "7010")]);
    step(&[("1", "3"), ("2", DOWN)]);
    step(&[("1", "NaN"), ("2", "7030")]);
    a.remove("1");
    a.scrape("2", &counter(7031));
    a.remove("2");
    a.write();
    a.write();
    assert_eq!(a.values("c/a"), "0 5 17 18 38 39 x");
    assert_eq!(a.values("up/2"), "1 1 0 1 1 x");
    assert!(!a.sent.contains_key("c/1") && !a.sent.contains_key("c/2"));
}

#[test]
fn a_counter_begins_at_zero_if_its_first_sample_has_increases() {
    let mut a = Member::new("a", SUM);
    a.scrape("1", &counter(10));
    a.scrape("1", &counter(14));
    a.write();
    assert_eq!(a.values("c/a"), "0 4");
}

#[test]
fn a_sample_with_an_older_timestamp_is_no_reset() {
    let mut a = Member::new("a", SUM);
    for (value, age_ms) in [(100, 5000), (90, 9000), (103, 1000)] {
        a.scrape("1", &counter(format_args!("{value} {}", now_ms() - age_ms)));
    }
    a.write();
    assert_eq!(a.values("c/a"), "0 3");
}

#[test]
fn a_new_gauge_waits_for_the_targets_that_have_started() {
    let mut a = Member::new("a", SUM);
    a.start("2", None, Arrival::New);
    a.scrape("1", &gauge(3));
    a.write();
    a.scrape("2", &gauge(4));
    a.write();
    a.start("3", None, Arrival::New);
    a.scrape("2", DOWN);
    a.write();
    a.remove("1");
    a.write();
    assert_eq!(a.values("g/a"), "7 3 x");
}

#[test]
fn a_move_loses_no_increase_and_no_gauge() {
    let (mut a, mut b) = (Member::new("a", SUM), Member::new("b", SUM));
    a.scrape("1", &(counter(10) + &gauge(5)));
    a.write();
    a.scrape("1", &(counter(12) + &gauge(6)));
    a.give("1", &mut b);
    a.write();
    b.write();
    // The gauge has ended during the move.
    b.scrape("1", &counter(15));
    b.write();
    assert_eq!([a.values("c/a"), b.values("c/b")], ["0 2 x", "0 3"]);
    assert_eq!([a.values("g/a"), b.values("g/b")], ["5 x", "6 x"]);
    assert!(!b.sent.contains_key("g/1"), "a raw series got a marker");
}

#[test]
fn a_move_writes_only_the_gauges_of_its_targets_and_the_counters_that_end() {
    let config = r#"aggregate { match = "{}"; by = ["service"] }"#;
    let page = |service, value| {
        format!(
            "# TYPE c counter\nc{{service=\"{service}\"}} {value}\n# TYPE g gauge\ng{{service=\"{service}\"}} 1\n"
        )
    };
    let (mut a, mut b) = (Member::new("a", config), Member::new("b", config));
    for value in [1, 2] {
        for (pod, service) in [
            ("1", "stays"),
            ("2", "goes"),
            ("3", "split"),
            ("4", "split"),
        ] {
            a.scrape(pod, &page(service, value));
        }
        a.write();
    }
    a.scrape("2", &page("goes", 5));
    a.give("2", &mut b);
    a.give("3", &mut b);
    for member in [&mut a, &mut b] {
        member.write_for(Due::Moved);
        member.write_for(Due::Moved);
    }
    let of = |member: &Member, series: &str, part| {
        ["stays", "goes", "split"]
            .map(|service| member.values(&format!("{series}/{service}/{part}")))
    };
    assert_eq!(of(&a, "c", "a"), ["0 1", "0 1 4 x", "0 2"]);
    assert_eq!(of(&a, "g", "a"), ["1 1", "1 1 x", "2 2 1"]);
    assert_eq!(of(&b, "c", "b"), ["", "", ""]);
    assert_eq!(of(&b, "g", "b"), ["", "1", "1"]);
}

#[test]
fn a_sum_comes_as_often_as_its_most_frequent_target_unless_the_interval_is_set() {
    for (setting, expected) in [
        ("", ["1 1", "1", "2 2"]),
        (r#"aggregate_interval = "5s""#, ["1 1", "1 1", "2 2"]),
    ] {
        let mut a = Member::new("a", &format!("{SUM}; {setting}"));
        for (pod, name, seconds) in [("1", "often", 5), ("2", "rare", 60)] {
            a.options.settings.interval = Duration::from_secs(seconds);
            a.scrape(pod, &format!("# TYPE {name} gauge\n{name} 1\n{}", gauge(1)));
        }
        let intervals_ms = a.rules.engine.lock().intervals_ms.clone();
        for interval_ms in intervals_ms.into_iter().chain([5000]) {
            a.write_for(Due::Interval(interval_ms));
        }
        assert_eq!(
            ["often/a", "rare/a", "g/a"].map(|series| a.values(series)),
            expected
        );
    }
}

#[test]
fn after_a_crash_nothing_counts_twice_and_the_old_gauges_end() {
    for (arrival, markers) in [(Arrival::Orphaned, "x"), (Arrival::Doubtful, "")] {
        let (mut a, mut b) = (Member::new("a", SUM), Member::new("b", SUM));
        a.scrape("1", &(counter(10) + &gauge(5)));
        // Even a state with values may be older than the last increase that was written.
        let old = a.targets["1"].hand_over();
        b.start("1", old.as_deref(), arrival);
        b.scrape("1", &(counter(20) + &gauge(7)));
        b.scrape("1", &(counter(21) + &gauge(8)));
        b.write();
        assert_eq!(
            ["c/b", "g/b", "g/a", "c/a"].map(|series| b.values(series)),
            ["0 1", "8", markers, ""]
        );
    }
}

#[test]
fn saved_values_count_only_if_no_member_knows_the_target() {
    for (arrival, expected) in [(Arrival::New, "0 5"), (Arrival::Doubtful, "0")] {
        let mut a = Member::new("a", SUM);
        a.scrape("1", &counter(10));
        let states = a.rules.engine.states(StateDetail::Values, now_ms());
        let mut again = Member::with_states("a", SUM, states);
        again.start("1", None, arrival);
        again.scrape("1", &counter(15));
        again.write();
        assert_eq!(again.values("c/a"), expected);
    }
}

#[test]
fn new_rules_end_the_raw_series_and_keep_the_other_sums() {
    let mut a = Member::new("a", r#"aggregate { match = "c"; by = [] }"#);
    assert_eq!(a.scrape("1", &(counter(1) + &gauge(5))), ["g/1"]);
    a.write();
    a.reload(SUM);
    a.write();
    assert_eq!(a.values("c/a"), "0 0 x", "the new sum has the label job");
    assert_eq!(a.scrape("1", &(counter(4) + &gauge(5))), [""; 0]);
    a.scrape("1", &(counter(6) + &gauge(5)));
    a.write();
    assert_eq!(
        ["c/a", "g/1", "g/a"].map(|series| a.values(series)),
        ["0 0 x 0 5", "5 x", "5"]
    );
}

#[test]
fn the_types_of_a_page_decide_what_is_added() {
    let page = |n: u32| {
        format!(
            "# TYPE h histogram\nh_bucket{{le=\"+Inf\"}} {n}\nh_sum {n}\nh_count {n}\nh_created 1e9\n\
             # TYPE s summary\ns{{quantile=\"0.5\"}} 1\ns_sum {n}\ns_count {n}\n\
             # TYPE i info\ni_info 1\n# TYPE c counter\nc_total {n}\n# TYPE m_total gauge\nm_total {n}\nu_total {n}\n# EOF\n"
        )
    };
    let mut a = Member::new("a", r#"aggregate { match = "{}"; by = ["job"] }"#);
    a.scrape("1", &page(10));
    assert_eq!(a.scrape("1", &page(12)), ["s/1/0.5", "u_total/1"]);
    a.write();
    for series in [
        "h_bucket/+Inf",
        "h_sum",
        "h_count",
        "s_sum",
        "s_count",
        "c_total",
    ] {
        assert_eq!(a.values(&format!("{series}/a")), "0 2", "{series}");
    }
    assert_eq!(
        ["i_info/a", "m_total/a", "h_created/a"].map(|series| a.values(series)),
        ["1", "12", ""]
    );
    let problems = a.problems();
    assert!(
        problems.contains("quantiles of a summary") && problems.contains("u_total"),
        "{problems}"
    );
}

#[test]
fn a_series_counts_once_for_each_suffix() {
    let config = r#"aggregate { match = "u"; by = []; type = "counter"; keep_raw = true }
        aggregate { match = "u"; by = ["pod"]; type = "counter"; keep_raw = true }
        aggregate { match = "u"; by = []; type = "gauge"; keep_raw = true; suffix = ":last" }"#;
    let mut a = Member::new("a", config);
    a.scrape("1", "u 3\n");
    assert_eq!(a.scrape("1", "u 4\n"), ["u/1"]);
    a.write();
    assert_eq!(
        ["u:sum/a", "u:sum/1/a", "u:last/a"].map(|series| a.values(series)),
        ["0 1", "", "4"]
    );
}

#[test]
fn series_whose_sum_cannot_be_made_are_sent_as_they_are() {
    let mut a = Member::new("a", SUM);
    a.scrape("1", &counter(1));
    assert_eq!(a.scrape("2", "# TYPE c gauge\nc 1\n"), ["c/2"]);
    assert!(a.problems().contains("different types"), "{}", a.problems());

    let mut b = Member::new("b", SUM);
    b.rules.engine.lock().use_pool(&StatePool::new(16_000));
    let lines = (0..100).map(|n| format!("c{{n=\"{n}\"}} 1\n"));
    let raw = b.scrape(
        "1",
        &("# TYPE c counter\n".to_owned() + &lines.collect::<String>()),
    );
    b.write();
    let sums = b
        .sent
        .keys()
        .filter(|series| series.ends_with("/b"))
        .count();
    assert!(
        sums > 10 && raw.len() > 10 && sums + raw.len() == 100,
        "{sums}, {raw:?}"
    );
    assert!(b.problems().contains("no memory for further sums"));
    let many: String = (0..1000)
        .map(|n| format!("other{{n=\"{n}\"}} 1\n"))
        .collect();
    let (_, error) = b
        .targets
        .get_mut("1")
        .unwrap()
        .scrape(&many, b.time_ms + 10);
    assert!(error.unwrap().contains("--memory.budget"));
}

#[test]
fn a_plan_has_no_more_new_sums_than_fit_into_the_memory() {
    let rule = |n| {
        format!(r#"aggregate {{ match = "c"; without = ["pod", "instance"]; suffix = ":s{n}" }}"#)
    };
    let a = Member::new("a", &Vec::from_iter((0..100).map(rule)).join("; "));
    a.rules.engine.lock().use_pool(&StatePool::new(100_000));
    let lines: String = (0..100).map(|n| format!("c{{n=\"{n}\"}} 1\n")).collect();
    let spec = Spec::new(
        &Target::from_pairs([("__address__", "1")]),
        &a.options.common("j", &[]),
    );
    let settings = a.options.settings.clone();
    let mut plain = GivenTarget::start(spec.unwrap(), settings, None, None, Arrival::New);
    let (page, _) = plain.scrape(&format!("# TYPE c counter\n{lines}"), a.time_ms);
    let planned = a.rules.preview(&page, &[]);
    let sums = planned
        .iter()
        .filter(|one| one.labels.get("summed_by").is_some());
    assert!((100..400).contains(&sums.count()));
}

#[test]
fn by_keeps_the_labels_for_later_components() {
    let mut a = Member::new("a", r#"aggregate { match = "g"; by = [] }"#);
    a.scrape(
        "1",
        "# TYPE g gauge\ng{__tenant=\"x\",n=\"1\"} 1\ng{__tenant=\"y\"} 2\n",
    );
    a.write();
    assert_eq!([a.values("g/x/a"), a.values("g/y/a")], ["1", "2"]);
}

#[test]
fn wrong_arguments_say_what_to_do() {
    for (config, expected) in [
        (
            r#"aggregate { match = "a" }"#,
            "set one of `by` and `without`",
        ),
        (
            r#"aggregate { match = "a"; by = []; without = [] }"#,
            "set one of",
        ),
        (
            r#"aggregate { match = "a"; without = ["instance,pod"] }"#,
            "has a comma",
        ),
        (
            r#"clustering { enabled = true; group_by = ["a, b"] }"#,
            "has a comma",
        ),
        (
            r#"aggregate { match = "a{"; by = [] }"#,
            "expected a selector",
        ),
        (
            r#"aggregate { match = "a"; by = ["quantile"] }"#,
            "quantiles cannot be added up",
        ),
        (
            r#"aggregate { match = `a{quantile="0.9"}`; by = [] }"#,
            "quantiles cannot be added up",
        ),
        (
            r#"aggregate { match = "a"; without = ["le"] }"#,
            "buckets of a histogram",
        ),
        (
            r#"aggregate { match = "a"; by = []; keep_raw = true; suffix = "" }"#,
            "another name",
        ),
        (
            r#"aggregate { match = "a"; by = []; suffix = " x" }"#,
            "may only have",
        ),
        (
            r#"aggregate { match = "a"; by = []; type = "summary" }"#,
            "must be \"counter\"",
        ),
        (
            r#"aggregate { match = "a"; by = []; operation = "avg" }"#,
            "divide a sum by a count",
        ),
        (
            r#"aggregate { match = "a"; by = []; operation = "max"; type = "counter" }"#,
            "remove `type`",
        ),
        (r#"aggregate_interval = "0s""#, "at least 100ms"),
        (
            r#"clustering { enabled = true; group_by = ["__meta_a"] }"#,
            "copy it",
        ),
        (
            r#"clustering { enabled = true; group_by = ["a"]; excluded_labels = ["a"] }"#,
            "disagree",
        ),
    ] {
        let error = decode(config).err().unwrap_or_default();
        assert!(error.contains(expected), "{config}: {error}");
    }
    assert!(decode(r#"aggregate { match = `a{quantile=""}`; by = [] }"#).is_ok());
}
