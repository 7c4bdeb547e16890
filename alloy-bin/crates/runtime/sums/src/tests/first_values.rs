//! The counters that count from zero, and those that may be new only to the agent.

use super::*;

const OK: &str = "# TYPE c_total counter\nc_total{code=\"200\"} 7\n";

fn with_errors(count: u32) -> String {
    format!("{OK}c_total{{code=\"500\"}} {count}\n")
}

/// Returns a page with 40 errors, whose counter was created at this time.
fn with_creation(created_ms: i64) -> String {
    let created = created_ms as f64 / 1000.0;
    with_errors(40) + &format!("# TYPE c_created gauge\nc_created{{code=\"500\"}} {created}\n")
}

/// Writes, and returns the last value of a sum.
fn total(member: &mut Member, series: &str) -> String {
    member.write();
    let values = member.values(series);
    values.rsplit(' ').next().unwrap().to_owned()
}

#[test]
fn a_counter_without_a_time_of_creation_causes_no_jump() {
    for between in [OK, DOWN, ""] {
        let mut a = Member::new("a", SUM);
        a.scrape("1", OK);
        a.scrape("1", between);
        a.time_ms += 15_000;
        let started = format!("process_start_time_seconds {}\n", a.time_ms / 1000);
        for pod in ["1", "new"] {
            a.scrape(pod, &(with_errors(3) + &started));
            a.scrape(pod, &(with_errors(4) + &started));
        }
        assert_eq!(total(&mut a, "c_total/500/a"), "2");
    }
}

#[test]
fn a_first_value_counts_only_if_it_was_created_between_the_last_good_page_and_this_one() {
    let dropping =
        r#"rule { source_labels = ["__name__"]; regex = ".*_created"; action = "drop" }"#;
    for (after_ms, expected) in [(-1000, "0"), (1000, "40"), (30_500, "40"), (60_000, "0")] {
        for rules in ["", dropping] {
            let mut a = Member::new("a", SUM);
            a.options.settings.rules = alloy_scraping::SeriesRules::new(decode(rules).unwrap().2);
            a.scrape("1", OK);
            let page = with_creation(a.time_ms + after_ms);
            a.time_ms += 15_000;
            a.scrape("1", DOWN);
            a.time_ms += 15_000;
            a.scrape("1", &page);
            a.scrape("1", &page);
            assert_eq!(total(&mut a, "c_total/500/a"), expected, "{after_ms}");
        }
    }
}

#[test]
fn a_time_of_creation_is_that_of_all_series_of_its_histogram_and_of_no_others() {
    let mut a = Member::new("a", SUM);
    a.scrape("1", OK);
    a.time_ms += 15_000;
    let of_path = |path, created_ms: i64| {
        format!(
            "h_bucket{{le=\"+Inf\",m=\"get\",p=\"{path}\"}} 2\nh_count{{m=\"get\",p=\"{path}\"}} 2\n\
             h_sum{{m=\"get\",p=\"{path}\"}} 9\nh_created{{p=\"{path}\",m=\"get\"}} {}\n",
            created_ms / 1000
        )
    };
    let (new, old) = (of_path("new", a.time_ms), of_path("old", 5000));
    a.scrape("1", &format!("# TYPE h histogram\n{new}{old}# EOF\n"));
    for (path, expected) in [("new", ["2", "2", "9"]), ("old", ["0"; 3])] {
        let totals = ["h_bucket/+Inf", "h_count", "h_sum"]
            .map(|name| total(&mut a, &format!("{name}/get/{path}/a")));
        assert_eq!(totals, expected);
    }
}

#[test]
fn a_first_value_counts_once_even_if_its_last_value_is_forgotten() {
    for between in [OK, DOWN] {
        let mut a = Member::new("a", SUM);
        a.scrape("1", OK);
        let page = with_creation(a.time_ms + 500);
        a.scrape("1", &page);
        assert_eq!(total(&mut a, "c_total/500/a"), "40");
        a.scrape("1", between);
        a.time_ms += 600_000;
        a.scrape("1", between);
        a.write();
        a.scrape("1", &page);
        assert_eq!(total(&mut a, "c_total/500/a"), "0");
    }
}

#[test]
fn the_first_page_of_a_run_has_first_values_only_if_the_last_scrape_is_known() {
    for (arrival, after_ms, expected) in [
        (Arrival::Restarted, 5000, "40"),
        (Arrival::Handed, 5000, "40"),
        (Arrival::Handed, -5000, "0"),
        (Arrival::New, 5000, "0"),
        (Arrival::Doubtful, 5000, "0"),
        (Arrival::Orphaned, 5000, "0"),
    ] {
        let (mut a, mut b) = (Member::new("a", SUM), Member::new("b", SUM));
        a.scrape("1", OK);
        let handed = a.targets["1"].hand_over();
        let handed = handed.filter(|_| arrival != Arrival::New);
        b.start("1", handed.as_deref(), arrival);
        b.time_ms = now_ms() + 15_000;
        b.scrape("1", &with_creation(now_ms() + after_ms));
        assert_eq!(total(&mut b, "c_total/500/b"), expected, "{arrival:?}");
    }
}
