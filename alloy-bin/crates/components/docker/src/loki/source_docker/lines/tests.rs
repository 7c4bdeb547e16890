//! Tests with the log of an engine: reading stops after any line, and continues there.

use super::*;
use crate::loki::source_docker::pieces::tests::{NOW_NS, frame};

/// A message in the log of an engine: the number of the stream, the timestamp in milliseconds, and
/// the text with its line break.
type Message<'m> = (u8, i64, &'m str);

/// The time of the timestamp 0, in seconds since 1970.
const BEGIN_S: i64 = 1_699_999_980;

fn stamp(ms: i64) -> String {
    format!("2023-11-14T22:13:{:02}.{:03}000000Z ", ms / 1000, ms % 1000)
}

/// Returns what the engine sends for a reader with this position.
fn stream(log: &[Message<'_>], has_terminal: bool, position: Option<Position>) -> Vec<u8> {
    let since_ms = position.map_or(0, |position| (position.since() - BEGIN_S) * 1000);
    let messages = log.iter().filter(|(_, ms, _)| *ms >= since_ms);
    let messages = messages.map(|(kind, ms, text)| {
        let text = stamp(*ms) + text;
        if has_terminal {
            text.into_bytes()
        } else {
            frame(*kind, &text)
        }
    });
    messages.collect::<Vec<_>>().concat()
}

/// Reads the log from this position on. Returns the new lines.
fn read(
    log: &[Message<'_>],
    has_terminal: bool,
    from: Option<Position>,
    has_ended: bool,
) -> Vec<Line> {
    let mut lines = Lines::new(from, has_terminal);
    lines.push(&stream(log, has_terminal, from), NOW_NS);
    let mut found: Vec<Line> = std::iter::from_fn(|| lines.next().unwrap()).collect();
    if has_ended {
        found.extend(lines.finish());
    }
    found.retain(|line| line.is_new);
    found
}

fn texts(lines: &[Line]) -> Vec<String> {
    lines
        .iter()
        .map(|line| String::from_utf8_lossy(&line.text).trim_end().to_owned())
        .collect()
}

/// Compares the lines, and then reads on after each of them.
fn check(log: &[Message<'_>], has_terminal: bool, expected: &[&str]) {
    let all = read(log, has_terminal, None, true);
    assert_eq!(texts(&all), expected);
    for (at, line) in all.iter().enumerate() {
        let Some(position) = line.behind else {
            continue;
        };
        let rest = read(log, has_terminal, Some(position), true);
        assert_eq!(texts(&rest), expected[at + 1..], "after {:?}", expected[at]);
    }
}

#[test]
fn lines_with_one_timestamp_are_told_apart() {
    let log = [
        (1, 5, "a\n"),
        (1, 5, "a\n"),
        (2, 5, "b\n"),
        (1, 5, "a\n"),
        (1, 6, "a\n"),
        (2, 2000, "c\n"),
    ];
    check(&log, false, &["a", "a", "b", "a", "a", "c"]);
    check(&log, true, &["a", "a", "b", "a", "a", "c"]);
}

#[test]
fn lines_may_be_out_of_order() {
    let log = [
        (1, 1500, "a\n"),
        (1, 1900, "b\n"),
        (2, 1800, "c\n"),
        (1, 1900, "d\n"),
        (2, 1850, "e\n"),
    ];
    check(&log, false, &["a", "b", "c", "d", "e"]);
}

#[test]
fn a_long_line_is_one_line_also_if_others_come_between() {
    let chunk = "x".repeat(CHUNK_BYTES);
    let whole = format!("{chunk}{chunk}end");
    let log = [
        (1, 5, "a\n"),
        (1, 6, &*chunk),
        (2, 7, "b\n"),
        (1, 6, &*chunk),
        // The program writes the rest much later.
        (2, 9000, "c\n"),
        (1, 6, "end\n"),
        (2, 9001, "d\n"),
    ];
    check(&log, false, &["a", "b", "c", &whole, "d"]);
}

#[test]
fn a_line_is_cut_at_its_limit() {
    let chunk = "x".repeat(CHUNK_BYTES);
    let log: Vec<Message<'_>> = (0..65)
        .map(|_| (1, 5, &*chunk))
        .chain([(1, 5, "end\n"), (1, 6, "next\n")])
        .collect();
    let rest = format!("{chunk}end");
    check(&log, false, &[&"x".repeat(LINE_BYTES_MAX), &rest, "next"]);
}

#[test]
fn a_container_may_end_in_the_middle_of_a_line() {
    let first = [(1, 5, "a\n"), (1, 10, "last"), (2, 10, "oops")];
    let second = [(1, 5000, "b\n"), (2, 5001, "c\n")];
    let both = [&first[..], &second].concat();
    // The agent was there when the container ended.
    let before = read(&first, false, None, true);
    assert_eq!(texts(&before), ["a", "last", "oops"]);
    assert_eq!(texts(&read(&first, false, before[2].behind, true)), [""; 0]);
    assert_eq!(
        texts(&read(&both, false, before[2].behind, false)),
        ["b", "c"]
    );
    // It was not there.
    check(&both, false, &["a", "last", "b", "oops", "c"]);

    let first = [(1, 5, "a\r\n"), (1, 10, "$ ")];
    let both = [&first[..], &[(1, 5000, "b\r\n"), (1, 5001, "c\r\n")]].concat();
    let before = read(&first, true, None, true);
    assert_eq!(texts(&before), ["a", "$"]);
    assert_eq!(texts(&read(&first, true, before[1].behind, true)), [""; 0]);
    assert_eq!(
        texts(&read(&both, true, before[1].behind, false)),
        ["b", "c"]
    );
    check(&both, true, &["a", "$", "b", "c"]);
}

#[test]
fn pieces_of_podman_belong_together_whatever_their_time_is() {
    let mut lines = Lines::new(None, false);
    lines.joins_all = true;
    lines.push(
        &stream(
            &[(1, 5, "wait"), (2, 6, "b\n"), (1, 2000, " ...\n")],
            false,
            None,
        ),
        NOW_NS,
    );
    let found: Vec<Line> = std::iter::from_fn(|| lines.next().unwrap()).collect();
    assert_eq!(texts(&found), ["b", "wait ..."]);
}

#[test]
fn after_a_rotation_the_oldest_line_that_is_left_comes_next() {
    let log = [(1, 5, "a\n"), (1, 6, "b\n"), (1, 7, "c\n"), (1, 8, "d\n")];
    let all = read(&log, false, None, false);
    assert_eq!(
        texts(&read(&log[2..], false, all[1].behind, false)),
        ["c", "d"]
    );
    assert_eq!(texts(&read(&log[3..], false, all[1].behind, false)), ["d"]);
}

#[test]
fn after_alloy_its_last_second_comes_next() {
    let log = [(1, 999, "a\n"), (1, 1000, "b\n"), (1, 2500, "c\n")];
    let from = Position::before_second(BEGIN_S + 1);
    assert_eq!(texts(&read(&log, false, Some(from), false)), ["b", "c"]);
}
