//! Tests of whole pipelines: the table that was created with Promtail's own code, and joined lines.

use std::time::Duration;

use super::*;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};
use alloy_go_compat::time::TimeFormat;

fn batch(lines: &[&str]) -> LogBatch {
    let entry = |(line, at): (&&str, i64)| LogEntry::new(at, line.to_string());
    let entries = lines.iter().zip(1000..).map(entry).collect();
    LogBatch {
        streams: vec![LogStream {
            labels: Labels::new([("job", "j")]),
            entries,
        }],
        taken_ns: 2000,
        ..LogBatch::default()
    }
}

/// Returns the labels, the time and the text of each line.
fn lines(pipeline: &Pipeline, batch: &LogBatch) -> Vec<(String, i64, String)> {
    let streams = pipeline.process(batch).batch.streams;
    let all = streams
        .iter()
        .flat_map(|stream| stream.entries.iter().map(move |entry| (stream, entry)));
    all.map(|(stream, entry)| {
        let text = String::from_utf8(entry.line.to_vec()).expect("text stays text");
        (stream.labels.as_ref().to_string(), entry.timestamp_ns, text)
    })
    .collect()
}

fn texts(pipeline: &Pipeline, batch: &LogBatch) -> Vec<String> {
    lines(pipeline, batch)
        .into_iter()
        .map(|(_, _, text)| text)
        .collect()
}

fn cri() -> Pipeline {
    Pipeline::new(vec![Stage::Cri(Cri::default())])
}

fn multiline() -> Pipeline {
    let stage = Multiline::new("^S", 3, Duration::from_secs(3), true).unwrap();
    Pipeline::new(vec![Stage::Multiline(stage)])
}

#[test]
fn parts_of_a_runtimes_line_are_joined_and_open_ones_are_told() {
    let input = batch(&[
        "2024-01-01T00:00:01Z stdout F whole",
        "2024-01-01T00:00:02Z stdout P one ",
        "2024-01-01T00:00:03Z stderr F other",
        "2024-01-01T00:00:04Z stdout P two ",
        "2024-01-01T00:00:05Z stdout F three",
        "2024-01-01T00:00:06Z stderr P open",
        "no head",
    ]);
    let second = 1_000_000_000;
    let from = 1_704_067_200 * second;
    let (out, err) = (
        "{job=\"j\", stream=\"stdout\"}",
        "{job=\"j\", stream=\"stderr\"}",
    );
    let expected = [
        (out, from + second, "whole"),
        (out, from + 5 * second, "one two three"),
        (err, from + 3 * second, "other"),
        (err, from + 6 * second, "open"),
        ("{job=\"j\"}", 1006, "no head"),
    ];
    let expected = expected.map(|(labels, at, text)| (labels.to_owned(), at, text.to_owned()));
    assert_eq!(lines(&cri(), &input), expected);
    assert_eq!(cri().unfinished(&input), Some((5, Duration::from_secs(3))));
    assert_eq!(
        cri().unfinished(&batch(&["2024-01-01T00:00:01Z stdout F whole"])),
        None
    );
}

#[test]
fn blocks_begin_with_their_first_line_and_end_with_the_next_or_when_they_are_long() {
    let check = |input: &[&str], expected: &[&str], open: Option<usize>| {
        assert_eq!(texts(&multiline(), &batch(input)), expected);
        assert_eq!(
            multiline().unfinished(&batch(input)).map(|(from, _)| from),
            open,
            "{input:?}"
        );
    };
    check(&["a", "b"], &["a", "b"], None);
    check(&["a", "S", "b", "S", "c"], &["a", "S\nb", "S\nc"], Some(3));
    check(&["S", "b", "c", "d", "e"], &["S\nb\nc", "d\ne"], Some(3));
    check(&["S", "b", "c"], &["S\nb\nc"], None);
}

#[test]
fn texts_that_are_no_time_come_next_to_the_lines_around_them() {
    let regex = Regex::new(r"^(?P<t>\d+)", None, false).unwrap();
    let formats = vec![TimeFormat::new("UnixNs", None).unwrap()];
    let stamp = |on_failure| Timestamp {
        source: "t".to_owned(),
        formats: formats.clone(),
        on_failure,
        on_duplicate: OnDuplicate::Fudge,
    };
    let pipeline = |on_failure| {
        Pipeline::new(vec![
            Stage::Regex(regex.clone()),
            Stage::Timestamp(stamp(on_failure)),
        ])
    };
    let times = |on_failure| -> Vec<i64> {
        let all = lines(
            &pipeline(on_failure),
            &batch(&["a", "b", "500", "c", "d", "700", "e"]),
        );
        all.into_iter().map(|(_, at, _)| at).collect()
    };
    assert_eq!(times(OnFailure::Fudge), [498, 499, 500, 501, 502, 700, 701]);
    assert_eq!(
        times(OnFailure::Skip),
        [1000, 1001, 500, 1003, 1004, 700, 1006]
    );
}

#[test]
fn lines_of_one_second_are_moved_apart_over_batches_and_files() {
    let pipeline = |on_duplicate| {
        let formats = vec![TimeFormat::new("Unix", None).unwrap()];
        let stamp = Timestamp {
            source: "t".to_owned(),
            formats,
            on_failure: OnFailure::Fudge,
            on_duplicate,
        };
        let regex = Regex::new(r"^(?P<t>\d+)", None, false).unwrap();
        // The names of the files are removed from the labels in the end.
        let drop = Stage::LabelDrop(vec!["filename".to_owned()]);
        Pipeline::new(vec![Stage::Regex(regex), Stage::Timestamp(stamp), drop])
    };
    let of = |file: &str, texts: &[&str]| {
        let mut batch = batch(texts);
        batch.streams[0].labels = Labels::new([("job", "j"), ("filename", file)]);
        batch
    };
    let times = |outcome: &Outcome| -> Vec<i64> {
        outcome.batch.streams[0]
            .entries
            .iter()
            .map(|entry| entry.timestamp_ns)
            .collect()
    };
    let moving = pipeline(OnDuplicate::Fudge);
    let second = 1_000_000_000;
    assert_eq!(
        times(&moving.process(&of("a", &["1", "1", "1", "2"]))),
        [second, second + 1, second + 2, 2 * second]
    );
    let other = of("b", &["1", "2"]);
    let refused = moving.process(&other);
    assert_eq!(times(&refused), [second + 3, 2 * second + 1]);
    moving.give_back(&refused);
    assert_eq!(
        times(&moving.process(&other)),
        times(&refused),
        "it comes again"
    );
    let mut reloaded = pipeline(OnDuplicate::Fudge);
    reloaded.go_on_from(&moving);
    assert_eq!(times(&reloaded.process(&of("a", &["2"]))), [2 * second + 2]);
    assert_eq!(
        times(&pipeline(OnDuplicate::Keep).process(&of("a", &["1", "1"]))),
        [second, second]
    );
}

#[test]
fn after_a_restart_lines_get_the_times_that_they_had() {
    let pipeline = || {
        let formats = vec![TimeFormat::new("Unix", None).unwrap()];
        let (on_failure, on_duplicate) = (OnFailure::Fudge, OnDuplicate::Fudge);
        let stamp = Timestamp {
            source: "t".to_owned(),
            formats,
            on_failure,
            on_duplicate,
        };
        let regex = Regex::new(r"^(?P<t>\d+)", None, false).unwrap();
        let limit = Limit::new(1.0, 9, true, None, 10_000).unwrap();
        Pipeline::new(vec![
            Stage::Regex(regex),
            Stage::Timestamp(stamp),
            Stage::Limit(limit),
        ])
    };
    let before = pipeline();
    assert!(before.remembers() && !cri().remembers());
    before.process(&batch(&["1 a", "1 b", "2 a", "2 b", "2 c"]));
    let under_way = batch(&["2 d", "2 e"]);
    let expected = lines(&before, &under_way);
    assert_eq!(expected[0].1, 2_000_000_003);
    for restarted in [pipeline(), before] {
        restarted.remember(&batch(&["1 b", "2 a", "2 b", "2 c"]));
        assert_eq!(lines(&restarted, &under_way), expected);
    }
}

#[test]
fn json_that_is_not_dockers_is_left_alone() {
    let pipeline = Pipeline::new(vec![Stage::Docker]);
    let check = |line: &str, expected: (&str, i64, &str)| {
        let (labels, at, text) = lines(&pipeline, &batch(&[line])).remove(0);
        assert_eq!((labels.as_str(), at, text.as_str()), expected, "{line}");
    };
    for other in [
        r#"{"stream":"stdout","time":"2024-01-01T00:00:01Z","msg":"a"}"#,
        r#"{"log":{"level":"x"},"stream":"stdout","time":"2024-01-01T00:00:01Z"}"#,
        r#"{"log":"","stream":"stdout","time":"2024-01-01T00:00:01Z"}"#,
        r#"{"log":7}"#,
        "no JSON",
    ] {
        check(other, ("{job=\"j\"}", 1000, other));
    }
    let at = 1_704_067_201_000_000_000;
    let expected = ("{job=\"j\", stream=\"stdout\"}", at, "a\u{fffd}");
    check(
        r#"{"log":"a\ud83d","stream":"stdout","attrs":{},"time":"2024-01-01T00:00:01Z"}"#,
        expected,
    );
}

#[test]
fn values_of_json_keep_their_digits_and_half_an_emoji_costs_no_line() {
    let expressions = [("id", "id"), ("all", "all"), ("level", "lower(level)")];
    let expressions = expressions.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let names = ["id", "all", "level"].map(|name| (name.to_owned(), None));
    let pipeline = Pipeline::new(vec![
        Stage::Json(Json::new(expressions.into(), None, true).unwrap()),
        Stage::Labels(Mapping::new(names.into()).unwrap(), LabelSource::Extracted),
    ]);
    let line =
        r#"{"id":1234567890123456789,"all":[18446744073709551615,-1.5],"level":"WARN\ud83d"}"#;
    let labels = &lines(&pipeline, &batch(&[line]))[0].0;
    assert_eq!(
        labels,
        "{all=\"[18446744073709551615,-1.5]\", id=\"1234567890123456789\", job=\"j\", level=\"warn\u{fffd}\"}"
    );
}

#[test]
fn names_with_dots_are_taken_as_loki_names_them() {
    let names = |name: &str| [(name.to_owned(), None)].into();
    let regex = Regex::new(r"^(?P<v>.*)$", None, false).unwrap();
    let json = Json::new(
        [("service.version".to_owned(), "v".to_owned())].into(),
        None,
        false,
    )
    .unwrap();
    let pipeline =
        |stage| Pipeline::new(vec![Stage::Regex(regex.clone()), Stage::Json(json), stage]);
    let labels = Stage::Labels(
        Mapping::new(names("service.version")).unwrap(),
        LabelSource::Extracted,
    );
    let made = pipeline(labels).process(&batch(&[r#"{"v":"1"}"#])).batch;
    assert_eq!(made.streams[0].labels.get("service_version"), Some("1"));
}

mod cuts;
