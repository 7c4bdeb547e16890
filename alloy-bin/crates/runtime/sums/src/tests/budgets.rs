//! The series that a budget lets through.

use super::*;
use alloy_scraping::internal::StateDetail;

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

#[test]
fn known_series_keep_arriving_and_new_ones_get_the_room_of_those_that_end() {
    let mut a = Member::new("a", &config(4));
    assert_eq!(sent(&mut a, "1", "xy"), "xy");
    assert_eq!(sent(&mut a, "2", "x"), "x");
    assert_eq!(sent(&mut a, "1", "abcxy"), "axy");
    assert_eq!(sent(&mut a, "3", "x"), "");
    assert_eq!(a.values("up/3"), "1");
    // A failed scrape frees nothing.
    a.scrape("1", DOWN);
    assert_eq!(sent(&mut a, "3", "x"), "");
    assert_eq!(sent(&mut a, "1", "cbayx"), "axy");
    a.remove("2");
    assert_eq!(sent(&mut a, "3", "x"), "x");
    assert_eq!(sent(&mut a, "1", "cbax"), "acx");
    a.remove("1");
    assert!(
        !a.sent.contains_key("r/0/b/1"),
        "a dropped series got a marker"
    );
    assert_eq!(a.values("r/0/y/1"), "1 1 x 1 x");
    assert_eq!(a.account.count(&crate::problems::OVER_LIMIT), 7);
    assert_eq!(a.problems(), "");
    sent(&mut a, "3", "xabcd");
    let problems = a.problems();
    assert!(
        problems.contains(r#"{job="j"}: the metric r grows by the label path, which has 5 values"#),
        "{problems}"
    );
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
