//! The series that a budget lets through.

use super::*;
use alloy_scraping::StateDetail;

fn config(limit: usize) -> String {
    format!(r#"series_limit = {limit}; clustering {{ enabled = true; group_by = ["job"] }}"#)
}

/// Returns a page with a series of `r` for each path.
fn page(paths: &str) -> String {
    let lines = paths
        .chars()
        .map(|path| format!("r{{code=\"0\",path=\"{path}\"}} 1\n"));
    "# TYPE r counter\n".to_owned() + &lines.collect::<String>()
}

/// Scrapes the page, and returns the paths that are sent.
fn sent(member: &mut Member, pod: &'static str, paths: &str) -> String {
    let names = member.scrape(pod, &page(paths));
    names
        .iter()
        .map(|name| name.split('/').nth(2).unwrap())
        .collect()
}

/// Returns a page with five series of `ok`, and the series of `id` in this range.
fn with_ids(ids: std::ops::Range<u32>) -> String {
    let ok = (0..5).map(|code| format!("ok{{code=\"{code}\"}} 1\n"));
    let ids = ids.map(|id| format!("id{{n=\"{id}\"}} 1\n"));
    "# TYPE ok gauge\n# TYPE id gauge\n".to_owned() + &String::from_iter(ok.chain(ids))
}

/// Returns the number of series that begin with this text, and have had a value.
fn billed(member: &Member, start: &str) -> usize {
    let has_value = |series: &&String| {
        member
            .values(series)
            .chars()
            .any(|one| one.is_ascii_digit())
    };
    member
        .sent
        .keys()
        .filter(|series| series.starts_with(start))
        .filter(has_value)
        .count()
}

/// Returns the number of series that begin with this text, and have no marker at their end.
fn live(member: &Member, start: &str) -> usize {
    let series = member
        .sent
        .iter()
        .filter(|(series, _)| series.starts_with(start));
    series
        .filter(|(_, samples)| samples.last().unwrap().1.is_some())
        .count()
}

/// Returns the arguments for a limit on raw series, and on sums that keep all labels.
fn raw_and_summed(limit: usize) -> [String; 2] {
    [
        config(limit),
        format!(
            r#"{}; aggregate {{ match = "{{}}"; without = [] }}"#,
            config(limit)
        ),
    ]
}

#[test]
fn known_series_keep_arriving_and_new_ones_get_the_room_of_removed_targets() {
    let mut a = Member::new("a", &config(5));
    assert_eq!(sent(&mut a, "1", "xy"), "xy");
    assert_eq!(sent(&mut a, "2", "xy"), "xy");
    assert_eq!(sent(&mut a, "1", "abxy"), "axy");
    assert_eq!(sent(&mut a, "3", "xyz"), "");
    assert_eq!(a.values("up/3"), "1");
    // A failed scrape frees nothing for a page that does not fit.
    a.scrape("2", DOWN);
    assert_eq!(sent(&mut a, "3", "xyz"), "");
    assert_eq!(sent(&mut a, "2", "yx"), "xy");
    a.remove("2");
    assert_eq!(sent(&mut a, "3", "xy"), "xy");
    a.remove("1");
    assert!(
        !a.sent.contains_key("r/0/b/1"),
        "a dropped series got a marker"
    );
    assert_eq!(a.values("r/0/y/2"), "1 x 1 x");
    assert_eq!(a.account.count(&crate::problems::OVER_LIMIT), 7);
    assert_eq!(a.problems(), "");
    sent(&mut a, "3", "xyabcd");
    let problems = a.problems();
    assert!(
        problems.contains(r#"{job="j"}: the metric r grows by the label path, which has 4 values"#),
        "{problems}"
    );
}

#[test]
fn constant_churn_lets_twice_the_limit_into_the_store_in_twenty_minutes() {
    for (config, at_a_time) in raw_and_summed(25)
        .iter()
        .flat_map(|one| [(one, 2), (one, 20), (one, 70)])
    {
        let mut a = Member::new("a", config);
        for step in 0..60 {
            a.scrape("1", &with_ids(step * at_a_time..(step + 1) * at_a_time));
            a.write();
            a.time_ms += 30_000;
            if step == 39 {
                assert_eq!((billed(&a, "id/"), live(&a, "ok/")), (45, 5), "{config}");
                assert!(a.problems().contains("the metric id g"), "{}", a.problems());
            }
        }
        assert!((80..=90).contains(&billed(&a, "id/")), "{config}");
    }
}

#[test]
fn a_small_churn_beside_a_large_one_lets_no_more_into_the_store() {
    for (config, pod) in raw_and_summed(50)
        .iter()
        .flat_map(|one| [(one, "1"), (one, "2")])
    {
        let mut a = Member::new("a", config);
        for step in 0..30 {
            let large = with_ids(40 * step..40 * step + 40);
            let small = format!("# TYPE ids gauge\nids{{n=\"{step}\"}} 1\n");
            if pod == "1" {
                a.scrape(pod, &(large + &small));
            } else {
                a.scrape("1", &large);
                a.scrape(pod, &small);
            }
            a.write();
        }
        assert_eq!(billed(&a, "id") + billed(&a, "ok/"), 100, "{config} {pod}");
    }
}

#[test]
fn an_exploding_pod_takes_no_room_from_new_pods_nor_from_small_metrics() {
    let names = |step: u32| {
        String::from_iter((0..10 * step).map(|n| format!("# TYPE id{n} gauge\nid{n} 1\n")))
    };
    let explosions: [&dyn Fn(u32) -> String; 3] = [
        &|step| with_ids(0..10 * step),
        &|step| with_ids(30 * step..30 * step + 30),
        &|step| with_ids(0..0) + &names(step),
    ];
    for (config, explosion) in raw_and_summed(40)
        .iter()
        .flat_map(|config| explosions.map(|one| (config, one)))
    {
        let mut a = Member::new("a", config);
        let rounds: [&[&'static str]; 4] = [&["1", "2"], &["2"], &["2", "3"], &["2", "3", "4"]];
        for step in 0..16 {
            if step == 4 {
                a.remove("1");
            }
            a.scrape("bad", &explosion(step));
            for pod in rounds[step as usize / 4] {
                a.scrape(
                    pod,
                    &(with_ids(0..0)
                        + if step >= 14 {
                            "ok{code=\"500\"} 1\n"
                        } else {
                            ""
                        }),
                );
            }
            a.write();
        }
        a.scrape("bad", &explosion(15));
        a.write();
        let of = |pod| {
            (0..5)
                .chain([500])
                .map(|code| live(&a, &format!("ok/{code}/{pod}")))
                .sum::<usize>()
        };
        assert_eq!(
            ["2", "3", "4"].map(of),
            [6; 3],
            "{config}: {}",
            explosion(1)
        );
        let (living, ids) = (live(&a, "ok/") + live(&a, "id"), billed(&a, "id"));
        assert!(
            living <= 40 && ids <= 75,
            "{config}: {living} {ids} {}",
            explosion(1)
        );
    }
}

#[test]
fn an_upgrade_and_its_rollback_lose_no_series_of_a_service_that_fits() {
    for config in raw_and_summed(50) {
        let mut a = Member::new("a", &config);
        for first in [0, 20, 0] {
            for pod in ["1", "2"] {
                a.scrape(pod, DOWN);
                a.scrape(pod, &with_ids(first..first + 20));
                assert_eq!(a.problems(), "", "{config}");
            }
            a.write();
            assert_eq!((live(&a, "ok/"), live(&a, "id/")), (10, 40), "{config}");
        }
    }
}

#[test]
fn new_pods_get_the_room_of_those_that_are_down_and_keep_it() {
    for config in raw_and_summed(50) {
        let mut a = Member::new("a", &config);
        let mut scrape = |pods: [&'static str; 2], page: &str| {
            pods.into_iter().for_each(|pod| drop(a.scrape(pod, page)));
            a.write();
            (live(&a, "ok/") + live(&a, "id/"), a.problems().is_empty())
        };
        let page = with_ids(0..20);
        assert_eq!(scrape(["1", "2"], &page), (50, true));
        assert_eq!(scrape(["1", "2"], DOWN), (0, true));
        assert_eq!(scrape(["3", "4"], &page), (50, true));
        assert_eq!(scrape(["1", "2"], &page), (50, false));
        assert_eq!(scrape(["3", "4"], &page), (50, false));
        a.remove("1");
        a.remove("2");
        assert_eq!(a.problems(), "", "{config}");
    }
}

#[test]
fn a_churning_pod_lends_no_room_that_a_healthy_one_would_have_to_give_up() {
    let mut a = Member::new("a", &config(10));
    a.scrape("bad", &page("abcdefghijklmnopqrstuvwxyz"));
    a.scrape("bad", DOWN);
    for _ in 0..2 {
        assert_eq!(sent(&mut a, "1", "abcdefghi"), "abcdefghi");
        assert!(sent(&mut a, "2", "abc").len() <= 1);
        a.scrape("bad", DOWN);
    }
}

#[test]
fn series_that_come_back_and_displace_others_let_no_more_into_the_store() {
    for config in raw_and_summed(3) {
        let mut a = Member::new("a", &config);
        for new in 'd'..='z' {
            for paths in [format!("ab{new}"), format!("abc{new}"), "abc".to_owned()] {
                a.scrape("1", &page(&paths));
                a.write();
                assert!(live(&a, "r/") <= 3);
            }
        }
        assert!(billed(&a, "r/") <= 6, "{config}: {}", billed(&a, "r/"));
    }
}

#[test]
fn a_small_metric_takes_room_from_a_large_one_only_if_that_is_incomplete() {
    for (ids, expected) in [(30, (6, 19)), (20, (5, 20))] {
        for config in raw_and_summed(25) {
            let mut a = Member::new("a", &config);
            for more in ["", "ok{code=\"500\"} 1\n", "ok{code=\"500\"} 1\n"] {
                a.scrape("1", &(with_ids(0..ids) + more));
                a.write();
            }
            assert_eq!((live(&a, "ok/"), live(&a, "id/")), expected, "{config}");
        }
    }
}

#[test]
fn a_histogram_arrives_whole_or_not_at_all() {
    let page = |bounds: &[&str]| {
        let one = |n| {
            let buckets = bounds
                .iter()
                .map(|le| format!("h_bucket{{a=\"{n}\",le=\"{le}\"}} 1\n"));
            String::from_iter(buckets) + &format!("h_sum{{a=\"{n}\"}} 1\nh_count{{a=\"{n}\"}} 1\n")
        };
        "# TYPE h histogram\n".to_owned() + &String::from_iter((0..4).map(one))
    };
    let sizes = |a: &Member| {
        let size = |n| {
            ["bucket", "sum", "count"]
                .map(|end| live(a, &format!("h_{end}/{n}/")))
                .iter()
                .sum()
        };
        Vec::<usize>::from_iter((0..4).map(size))
    };
    for (config, lower) in raw_and_summed(14).into_iter().zip(raw_and_summed(7)) {
        let mut a = Member::new("a", &config);
        a.scrape("1", &page(&["1", "+Inf"]));
        a.write();
        assert_eq!(sizes(&a), [4, 4, 4, 0]);
        a.reload(&lower);
        a.scrape("1", &page(&["1", "+Inf"]));
        a.write();
        assert_eq!(sizes(&a), [4, 0, 0, 0]);
    }
    let mut a = Member::new("a", &config(13));
    a.scrape("1", &page(&["1", "+Inf"]));
    a.scrape("1", &page(&["1", "2", "+Inf"]));
    assert_eq!(sizes(&a), [5, 5, 0, 0]);
}

#[test]
fn small_metrics_get_room_first() {
    let mut a = Member::new("a", &config(3));
    assert_eq!(
        a.scrape("1", &(page("abcd") + &gauge(1))),
        ["g/1", "r/0/a/1", "r/0/b/1"]
    );
}

#[test]
fn without_group_by_each_target_has_the_budget() {
    let mut a = Member::new("a", "series_limit = 2");
    assert_eq!(
        [sent(&mut a, "1", "abc"), sent(&mut a, "2", "abc")],
        ["ab", "ab"]
    );
}

/// Returns a member whose pod 1 sends x and drops a, and whose pod 2 sends y.
fn full_member() -> Member {
    let mut a = Member::new("a", &config(2));
    assert_eq!(
        [
            sent(&mut a, "1", "x"),
            sent(&mut a, "2", "y"),
            sent(&mut a, "1", "ax")
        ],
        ["x", "y", "x"]
    );
    a
}

#[test]
fn a_move_swaps_no_series_although_the_targets_move_one_by_one() {
    let (mut a, mut b) = (full_member(), Member::new("b", &config(2)));
    a.give("1", &mut b);
    assert_eq!(sent(&mut b, "1", "ax"), "x");
    a.give("2", &mut b);
    b.time_ms += 70_000;
    assert_eq!(
        [sent(&mut b, "1", "ax"), sent(&mut b, "2", "by")],
        ["x", "y"]
    );
    b.remove("2");
    assert_eq!(sent(&mut b, "1", "ax"), "ax");
}

#[test]
fn a_restart_swaps_no_series() {
    let states = full_member()
        .rules
        .engine
        .states(StateDetail::Series, now_ms());
    let mut again = Member::with_states("a", &config(2), states);
    assert_eq!(
        [sent(&mut again, "1", "ax"), sent(&mut again, "2", "by")],
        ["x", "y"]
    );
}

#[test]
fn a_member_saves_the_series_of_targets_that_it_gave_to_one_that_stops_too() {
    let (mut a, mut b) = (full_member(), Member::new("b", &config(2)));
    a.give("1", &mut b);
    a.give("2", &mut b);
    let states = |member: &Member| member.rules.engine.states(StateDetail::Values, now_ms());
    let mut again = Member::with_states("a", &config(2), states(&a));
    assert_eq!(
        [sent(&mut again, "1", "ax"), sent(&mut again, "2", "by")],
        ["x", "y"]
    );
    a.time_ms += 130_000;
    a.write();
    assert!(states(&a).is_empty());
}

#[test]
fn the_warning_lasts_as_long_as_series_are_dropped() {
    let mut a = full_member();
    sent(&mut a, "2", "y");
    a.scrape("1", DOWN);
    assert!(a.problems().contains("the metric r grows"));
    sent(&mut a, "1", "x");
    assert_eq!(a.problems(), "");
}

#[test]
fn a_new_limit_adds_series_or_ends_only_the_excess() {
    let mut a = full_member();
    a.reload(&config(3));
    assert_eq!(
        [sent(&mut a, "1", "ax"), sent(&mut a, "2", "by")],
        ["ax", "y"]
    );
    a.reload(&config(2));
    assert_eq!(
        [sent(&mut a, "1", "ax"), sent(&mut a, "2", "by")],
        ["a", "y"]
    );
    assert_eq!(a.values("r/0/x/1"), "1 1 1 x");
}

#[test]
fn sums_count_for_the_budget_and_their_series_do_not() {
    let config = format!("{}; {SUM}", config(2));
    let (mut a, mut b) = (Member::new("a", &config), Member::new("b", &config));
    for pod in ["1", "2", "3"] {
        a.scrape(pod, &page("xy"));
    }
    a.scrape("1", &page("axy"));
    a.write();
    let problems = a.problems();
    assert!(problems.contains("the metric r grows by the label path"));
    for pod in ["1", "2", "3"] {
        a.give(pod, &mut b);
    }
    b.time_ms += 70_000;
    b.scrape("1", &page("axy"));
    b.write();
    for (member, name) in [(&a, "a"), (&b, "b")] {
        let values = ["a", "x", "y"].map(|path| member.values(&format!("r/0/{path}/{name}")));
        assert_eq!(values, ["", "0", "0"]);
    }
}
