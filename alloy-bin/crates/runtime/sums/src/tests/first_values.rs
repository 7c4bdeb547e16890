//! The counters that count from zero, and those that are only new to this member.

use super::*;

const OK: &str = "# TYPE c counter\nc{code=\"200\"} 7\n";

fn with_errors(count: u32) -> String {
    format!("{OK}c{{code=\"500\"}} {count}\n")
}

fn of_process(started_ms: i64) -> String {
    format!(
        "process_start_time_seconds {}\n{}",
        started_ms as f64 / 1000.0,
        counter(40)
    )
}

/// Writes, and returns the last value of a sum.
fn total(member: &mut Member, series: &str) -> String {
    member.write();
    let values = member.values(series);
    values.rsplit(' ').next().unwrap().to_owned()
}

#[test]
fn a_series_that_the_last_good_page_lacked_counts_from_zero() {
    for between in [OK, DOWN] {
        let mut a = Member::new("a", SUM);
        for pod in ["1", "2"] {
            a.scrape(pod, OK);
            a.scrape(pod, between);
            a.scrape(pod, &(with_errors(5000) + "# TYPE new counter\nnew 3\n"));
        }
        assert_eq!(
            ["c/500/a", "new/a", "c/200/a"].map(|series| total(&mut a, series)),
            ["10000", "6", "0"]
        );
    }
}

#[test]
fn a_series_that_comes_back_or_has_its_own_time_causes_no_jump() {
    let mut a = Member::new("a", SUM);
    a.scrape("1", &with_errors(900));
    a.scrape("1", OK);
    a.time_ms += 3_600_000;
    a.scrape("1", OK);
    let own_time = format!("c{{code=\"404\"}} 5 {}\n", a.time_ms - 1000);
    a.scrape("1", &(with_errors(950) + &own_time));
    assert_eq!(
        ["c/500/a", "c/404/a"].map(|series| total(&mut a, series)),
        ["0", "0"]
    );
}

#[test]
fn old_counters_that_were_missing_at_the_start_cause_no_jump() {
    let small = "# TYPE errors counter\nerrors 37\n";
    let of_new_metric = format!("{OK}# TYPE queries counter\nqueries 8000000\n");
    for (page, large) in [
        (of_new_metric, "queries/a"),
        (with_errors(8_000_000), "c/500/a"),
    ] {
        let mut a = Member::new("a", SUM);
        a.scrape("1", OK);
        a.scrape("1", &(page + small));
        assert_eq!(
            [large, "errors/a"].map(|series| total(&mut a, series)),
            ["0", "0"]
        );
    }
}

#[test]
fn a_large_counter_that_goes_on_hides_no_first_value() {
    for between in [with_errors(8_000_000), DOWN.to_owned()] {
        let mut a = Member::new("a", SUM);
        a.scrape("1", &with_errors(8_000_000));
        a.scrape("1", &between);
        a.scrape("1", &(with_errors(8_000_001) + "c{code=\"404\"} 3\n"));
        assert_eq!(
            ["c/500/a", "c/404/a"].map(|series| total(&mut a, series)),
            ["1", "3"]
        );
    }
}

#[test]
fn the_old_counters_of_a_new_exporter_cause_no_jump() {
    for (more, expected) in [
        ("app_build_info 1\n", "40"),
        ("node_exporter_build_info 1\n", "0"),
        ("# TYPE bytes counter\nbytes 5000000000\n", "0"),
    ] {
        let mut a = Member::new("a", SUM);
        a.start("1", None, Arrival::New);
        a.time_ms += 15_000;
        a.scrape("1", &(of_process(a.time_ms - 1000) + more));
        assert_eq!(total(&mut a, "c/a"), expected, "{more}");
    }
}

#[test]
fn an_exporter_that_reaches_its_system_again_causes_no_jump() {
    let dropping = r#"rule { source_labels = ["__name__"]; regex = ".*_info"; action = "drop" }"#;
    for (info, rules, expected) in [
        ("app_build_info 1\n", "", "37"),
        ("app_build_info 1\n", dropping, "37"),
        ("mysqld_exporter_build_info 1\n", "", "0"),
        ("mysqld_exporter_build_info 1\n", dropping, "0"),
    ] {
        let mut a = Member::new("a", SUM);
        a.options.settings.rules = alloy_scraping::SeriesRules::new(decode(rules).unwrap().2);
        // A long page has several groups, and the first one does not change.
        let others = String::from_iter((0..3000).map(|number| format!("other_{number} 1\n")));
        let page = info.to_owned() + &others;
        a.scrape("1", &page);
        a.scrape("1", &(page + &counter(37)));
        assert_eq!(total(&mut a, "c/a"), expected, "{info}{rules}");
    }
}

#[test]
fn a_counter_that_is_new_only_to_this_run_causes_no_jump() {
    for arrival in [
        Arrival::New,
        Arrival::Restarted,
        Arrival::Handed,
        Arrival::Doubtful,
        Arrival::Orphaned,
    ] {
        let (mut a, mut b) = (Member::new("a", SUM), Member::new("b", SUM));
        a.scrape("1", OK);
        // The next run may have other rules for its pages.
        b.start("1", a.targets["1"].hand_over().as_deref(), arrival);
        b.scrape("1", DOWN);
        b.scrape("1", &with_errors(3));
        assert_eq!(total(&mut b, "c/500/b"), "0", "{arrival:?}");
    }
}

#[test]
fn a_process_counts_from_zero_only_if_nobody_can_have_counted_for_it() {
    let check = |engine_age_ms: i64, arrival, process_age_ms: i64, expected: &str| {
        let mut a = Member::new("a", SUM);
        let mut engine = Engine::new("a".to_owned(), Sharing::Clustered, States::new());
        engine.began_ms -= engine_age_ms;
        a.rules = rules(Arc::new(engine), &a.rules.arguments);
        a.start("1", None, arrival);
        a.time_ms += 15_000;
        a.scrape("1", &of_process(now_ms() - process_age_ms));
        assert_eq!(
            total(&mut a, "c/a"),
            expected,
            "{engine_age_ms}, {arrival:?}, {process_age_ms}"
        );
    };
    let relabeled = Arrival::Relabeled {
        since_ms: now_ms() - 20_000,
    };
    check(600_000, Arrival::New, 30_000, "40");
    check(600_000, Arrival::New, 90_000, "0");
    // The agent has restarted.
    check(10_000, Arrival::New, 30_000, "0");
    check(600_000, relabeled, 30_000, "0");
    check(600_000, relabeled, 5000, "40");
    check(600_000, Arrival::Orphaned, 5000, "0");
    check(600_000, Arrival::Orphaned, -10_000, "40");
    // The clock of the process is ahead.
    check(600_000, Arrival::New, -60_000, "0");
}

#[test]
fn a_process_that_has_restarted_in_a_long_failure_counts_from_zero() {
    for (has_restarted, expected) in [(true, "40"), (false, "0")] {
        let mut a = Member::new("a", SUM);
        let old_ms = a.time_ms - 90_000;
        a.scrape("1", &of_process(old_ms));
        a.scrape("1", DOWN);
        a.time_ms += 600_000;
        a.scrape("1", DOWN);
        a.scrape(
            "1",
            &of_process(if has_restarted { a.time_ms } else { old_ms }),
        );
        assert_eq!(total(&mut a, "c/a"), expected);
    }
}
