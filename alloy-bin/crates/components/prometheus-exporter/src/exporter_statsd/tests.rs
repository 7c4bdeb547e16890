//! Tests of lines, mappings and pages, without sockets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::line::Dialects;
use super::mapping::Mappings;
use super::registry::{Audience, Registry, Rules};

const ALL: Dialects = Dialects {
    dogstatsd: true,
    influxdb: true,
    librato: true,
    signalfx: true,
};

fn rules(mappings: &str, dialects: Dialects) -> Arc<Rules> {
    let mappings = Mappings::parse(mappings).unwrap_or_else(|error| panic!("{error}"));
    Arc::new(Rules { dialects, mappings })
}

/// Returns the samples of a page. Of the exporter's own, only failures are kept.
fn samples(registry: &mut Registry, audience: Audience, now: Instant) -> String {
    let page = registry.page(audience, now).render();
    let is_own = |line: &str| {
        line.starts_with("statsd_exporter")
            && !line.contains("reason=")
            && !line.contains("conflict")
    };
    let lines = page
        .lines()
        .filter(|line| !line.starts_with('#') && !is_own(line));
    let lines: Vec<_> = lines
        .map(|line| line.replace("statsd_exporter_", "").replace('"', ""))
        .collect();
    lines.join("; ")
}

#[track_caller]
fn check(mappings: &str, lines: &str, expected: &str) {
    let (mut registry, now) = (Registry::new(rules(mappings, ALL)), Instant::now());
    registry.handle_lines(lines.as_bytes(), now);
    assert_eq!(
        samples(&mut registry, Audience::Outside, now),
        expected,
        "{lines}"
    );
}

#[test]
fn lines_of_all_dialects_become_series() {
    check("", "a.b-c:1|c\r\na.b-c:2|c|@0.5\n\n", "a_b_c 5");
    check("", "a:5|g\na:-2|g\nb:5|g\nb:2|g|@0.1", "a 3; b 2");
    check("", "1--x:1|c:2|c|@0.5:3|c", "_1_x 8");
    check(
        "",
        "a:1|c|#k.1:v:w,b:2|c:container|e:it-false",
        "a{b=2,k_1=v:w} 1",
    );
    check("", "a:1|c|c:container|T1656581400", "a 1");
    check(
        "",
        "a,k=v:1|c\na#k=v:1|c\n[k=v]a:1|c\na:1|c|#k:v,bare",
        "a{k=v} 4",
    );
    check(
        "",
        "t:250|ms|@0.5\nt:1:2|h",
        "t{quantile=0.5} 0.25; t{quantile=0.9} 2; t{quantile=0.99} 2; t_sum 3.5; t_count 4",
    );
}

#[test]
fn a_dialect_that_is_off_is_not_read() {
    let dialects = Dialects {
        dogstatsd: false,
        influxdb: false,
        ..ALL
    };
    let (mut registry, now) = (Registry::new(rules("", dialects)), Instant::now());
    registry.handle_lines(b"a,k=v:1|c\nb:1|c|#k:v\nc#k=v:1|c", now);
    assert_eq!(
        samples(&mut registry, Audience::Outside, now),
        "a_k_v 1; b 1; c{k=v} 1"
    );
}

#[test]
fn a_bad_sample_is_counted_and_spoils_no_other() {
    for (line, failure) in [
        ("text", "sample_errors_total{reason=malformed_line}"),
        (
            "a:1",
            "sample_errors_total{reason=not_enough_parts_after_colon}",
        ),
        ("a:NaN|c", "sample_errors_total{reason=malformed_value}"),
        ("a:1|s", "sample_errors_total{reason=illegal_event}"),
        (
            "a:1|c|@-1",
            "sample_errors_total{reason=invalid_sample_factor}",
        ),
        (
            "a,k=v:1|c|#k:v",
            "sample_errors_total{reason=mixed_tagging_styles}",
        ),
        (
            "a:-1|c",
            "events_error_total{reason=illegal_negative_counter}",
        ),
        (
            "b:1|c|#__name__:x",
            "events_error_total{reason=invalid_name}",
        ),
        (
            "b:1|ms|#quantile:x",
            "events_error_total{reason=invalid_name}",
        ),
        ("a:1|g", "events_conflict_total{type=gauge}"),
    ] {
        check(
            "",
            &format!("a:1|c\n{line}\na:1|c"),
            &format!("a 2; {failure} 1"),
        );
    }
    check(
        "",
        "a_sum:1|c\na:1|ms",
        "a_sum 1; events_conflict_total{type=observer} 1",
    );
}

#[test]
fn the_first_glob_that_fits_counts_before_any_regular_expression() {
    let mappings = r#"
mappings:
  - {match: "(.*)\\.(?P<last>.*)", match_type: regex, name: by_regex, labels: {last: $last}}
  - {match: "a.*", name: "a_${1}", labels: {code: 200}, match_metric_type: counter}
  - {match: a.b, name: never}
  - {match: "kept.*", name: kept, labels: {k: $1}, honor_labels: true, scale: 0.5}
  - {match: "noise.*", name: dropped, action: drop}
"#;
    check(
        mappings,
        "a.b:1|c\nnoise.x:1|c\nnoise.y:me|s\nplain:1|c",
        "a_b{code=200} 1; plain 1",
    );
    check(mappings, "a.c:1|g\na.b.c:2|g", "by_regex{last=c} 2");
    check(
        mappings,
        "kept.x:2|c\nkept.x:4|c|#k:own",
        "kept{k=x} 1; kept{k=own} 2",
    );
    let unordered = format!("defaults: {{glob_disable_ordering: true}}{mappings}");
    check(&unordered, "a.b:1|c", "never 1");
    check(
        "defaults: {observer_type: histogram, histogram_options: {buckets: [0.1, 1]}}",
        "t:100|ms\nt:5|d",
        "t_bucket{le=0.1} 1; t_bucket{le=1} 1; t_bucket{le=+Inf} 2; t_sum 5.1; t_count 2",
    );
}

#[test]
fn a_mistake_in_the_mappings_is_named() {
    for (text, expected) in [
        ("mapping: []", "mapping"),
        (
            "mappings: [{match: 'a.(.*)', name: a}]",
            "mapping 1: \"a.(.*)\" is no glob",
        ),
        ("mappings: [{match: a}]", "the name is missing"),
        (
            "mappings: [{match: a, name: a, labels: {a-b: c}}]",
            "no valid name of a label",
        ),
        ("defaults: {ttl: soon}", "defaults: ttl is \"soon\""),
        (
            "defaults: {observer_type: histogram, buckets: [2, 1]}",
            "must rise",
        ),
    ] {
        let error = Mappings::parse(text).err().expect(text);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_scrape_gets_a_zero_and_then_the_value_of_each_total_before_it_expires() {
    let (mut registry, start) = (
        Registry::new(rules("defaults: {ttl: 1s}", ALL)),
        Instant::now(),
    );
    registry.handle_lines(b"errors:3|c\nlevel:7|g", start);
    for (seconds, audience, expected) in [
        (0, Audience::Outside, "errors 3; level 7"),
        (60, Audience::Agent, "errors 0; level 7"),
        (120, Audience::Agent, "errors 3"),
        (180, Audience::Agent, ""),
    ] {
        let now = start + Duration::from_secs(seconds);
        assert_eq!(samples(&mut registry, audience, now), expected, "{seconds}");
    }
}

#[test]
fn quantiles_forget_and_totals_outlast_a_reload() {
    let (mut registry, start) = (Registry::new(rules("", ALL)), Instant::now());
    let lines: String = (1..=1000).map(|value| format!("t:{value}|h\n")).collect();
    registry.handle_lines(format!("{lines}a:1|c").as_bytes(), start);
    for (labels, value) in registry
        .page(Audience::Outside, start)
        .series("t")
        .iter()
        .take(3)
    {
        let rank: f64 = labels
            .split('"')
            .nth(1)
            .and_then(|rank| rank.parse().ok())
            .expect("a quantile");
        assert!(
            (value / (1000.0 * rank) - 1.0).abs() <= 0.0101,
            "{labels} {value}"
        );
    }
    let later = start + Duration::from_secs(601);
    let old = samples(&mut registry, Audience::Outside, later);
    assert!(
        old.contains("t{quantile=0.5} NaN") && old.contains("t_count 1000"),
        "{old}"
    );
    registry.set_rules(rules(
        "defaults: {observer_type: histogram, buckets: [1]}",
        ALL,
    ));
    registry.handle_lines(b"a:1|c\nt:1|h", later);
    let expected = "a 2; t_bucket{le=1} 1; t_bucket{le=+Inf} 1; t_sum 1; t_count 1";
    assert_eq!(samples(&mut registry, Audience::Outside, later), expected);
}

#[test]
fn a_flood_of_names_ends_at_the_limit_and_known_series_go_on() {
    let (mut registry, now) = (Registry::new(rules("", ALL)), Instant::now());
    let long = "x".repeat(20_000);
    registry.handle_lines(b"known:1|c", now);
    for number in 0..700 {
        registry.handle_lines(format!("flood:1|ms|#k:{long}{number}").as_bytes(), now);
    }
    registry.handle_lines(b"known:1|c", now);
    let page = registry.page(Audience::Outside, now);
    assert_eq!(page.series("known"), [(String::new(), 2.0)]);
    assert!(page.series("statsd_exporter_events_error_total")[0].1 > 50.0);
    assert!(page.bytes() < 64 << 20);
}
