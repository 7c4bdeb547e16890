//! The result of the stages does not depend on how the lines are cut into batches.

use proptest::prelude::*;

use super::*;
use alloy_component::log_source::Question;

#[test]
fn a_refused_batch_and_another_file_leave_the_previous_time_alone() {
    let pipeline = Pipeline::new(timestamp());
    pipeline.process(&batch(&["500"]));
    let refused = pipeline.process(&batch(&["a", "700"]));
    pipeline.give_back(&refused);
    pipeline.process(&LogBatch {
        lane: 1,
        ..batch(&["900"])
    });
    assert_eq!(lines(&pipeline, &batch(&["a"]))[0].1, 501);
}

#[test]
fn a_restart_inside_a_trace_keeps_its_time_and_its_block() {
    let pipeline = Pipeline::new(timestamp());
    pipeline.remember(&batch(&["500", "a"]));
    assert_eq!(lines(&pipeline, &batch(&["b"]))[0].1, 502);
    let pipeline = multiline();
    assert!(pipeline.remembers());
    pipeline.remember(&batch(&["S", "a", "b"]));
    assert_eq!(texts(&pipeline, &batch(&["c", "d"])), ["c\nd"]);
}

#[test]
fn the_time_of_an_endless_block_moves_on() {
    let mut input = batch(&["S", "a", "b", "c"]);
    input.streams[0].entries[3].timestamp_ns = 70_000_000_000;
    assert_eq!(lines(&multiline(), &input)[1].1, 70_000_000_000);
}

#[test]
fn each_question_has_its_answer() {
    let ask = |question: Question, lines: &[&str]| {
        let answer = question.scope(|| multiline().unfinished(&batch(lines)));
        answer.map(|(from, _)| from)
    };
    assert_eq!(ask(Question::LastLine, &["a", "S", "b"]), Some(2));
    assert_eq!(ask(Question::FirstLine, &["a", "b", "c"]), None);
    assert_eq!(ask(Question::FirstLineOfExcerpt, &["a", "b", "c"]), Some(0));
    assert_eq!(ask(Question::FirstLineOfExcerpt, &["a", "S", "c"]), Some(1));
}

#[test]
fn a_part_of_a_line_ends_no_block() {
    let stage = Multiline::new("^S$", 9, Duration::from_secs(3), true).unwrap();
    let pipeline = Pipeline::new(vec![Stage::Cri(Cri::default()), Stage::Multiline(stage)]);
    let input = batch(&[
        "2024-01-01T00:00:01Z stdout F S",
        "2024-01-01T00:00:01Z stdout P S",
    ]);
    assert_eq!(pipeline.unfinished(&input).map(|(from, _)| from), Some(0));
}

fn timestamp() -> Vec<Stage> {
    let stage = Timestamp {
        source: "t".to_owned(),
        formats: vec![TimeFormat::new("UnixNs", None).unwrap()],
        on_failure: OnFailure::Fudge,
        on_duplicate: OnDuplicate::Fudge,
    };
    let regex = Regex::new(r"^S?(?P<t>[0-9]+)", None, false).unwrap();
    vec![Stage::Regex(regex), Stage::Timestamp(stage)]
}

/// The stages that keep something from one line to the next, and some that use it.
fn stages(kind: usize) -> Vec<Stage> {
    let multiline = |max_lines| {
        let stage = Multiline::new("^S", max_lines, Duration::from_secs(3), true);
        Stage::Multiline(stage.unwrap())
    };
    match kind {
        0 => timestamp(),
        1 => vec![multiline(3)],
        2 => vec![multiline(1000)],
        3 => {
            let names = [("t".to_owned(), None)].into();
            vec![Stage::StructuredMetadata(Mapping::new(names).unwrap())]
        }
        _ => {
            let selector = Selector::new(r#"{job="j"} != "b""#).unwrap();
            vec![Stage::Match(Match::Keep(selector, timestamp()))]
        }
    }
}

/// Offers the lines like a source: unfinished lines are left for the next batch, until there are no more lines. Each
/// batch is refused once. Returns the entries with their labels, sorted.
fn in_pieces(pipeline: &Pipeline, lines: &[&str], sizes: &[usize]) -> Vec<String> {
    let all = batch(lines);
    let part = |from: usize, to: usize| {
        let mut part = all.clone();
        part.streams[0].entries = all.streams[0].entries[from..to].to_vec();
        part
    };
    let (mut done, mut seen, mut entries) = (0, 0, Vec::new());
    let mut sizes = sizes.iter().cycle();
    while done < lines.len() {
        seen = lines.len().min(seen + sizes.next().expect("it has no end"));
        let open = pipeline
            .unfinished(&part(done, seen))
            .filter(|_| seen < lines.len());
        let count = open.map_or(seen - done, |(from, _)| from);
        let offered = part(done, done + count);
        pipeline.give_back(&pipeline.process(&offered));
        for stream in pipeline.process(&offered).batch.streams {
            let text = |entry| format!("{} {entry:?}", stream.labels.as_ref());
            entries.extend(stream.entries.iter().map(text));
        }
        done += count;
    }
    entries.sort();
    entries
}

/// Returns the line as the program, a CRI runtime, or Docker writes it.
fn written(format: usize, number: usize, stream: &str, tag: &str, text: &str) -> String {
    let time = format!("2024-01-01T00:00:{number:02}Z");
    match format {
        0 => text.to_owned(),
        1 => format!("{time} {stream} {tag} {text}"),
        _ => format!(r#"{{"log":"{text}\n","stream":"{stream}","time":"{time}"}}"#),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn entries_labels_and_times_are_the_same_however_lines_are_cut_into_batches(
        format in 0usize..3,
        kinds in prop::collection::vec(0usize..5, 0..4),
        random in prop::collection::vec(
            (
                prop::sample::select(&["stdout", "stderr"]),
                prop::sample::select(&["F", "F", "P"]),
                prop::sample::select(&["S10", "S20", "30", "a", "a", "b", ""]),
            ),
            0..40,
        ),
        sizes in prop::collection::vec(1usize..9, 1..9),
    ) {
        // Each stream begins with a time, because lines before the first one have nothing to follow.
        let first = [("stdout", "F", "S1"), ("stdout", "F", "S2"), ("stderr", "F", "S1"), ("stderr", "F", "S2")];
        let lines: Vec<String> = first.iter().chain(&random).enumerate()
            .map(|(number, (stream, tag, text))| written(format, number, stream, tag, text))
            .collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let pipeline = || {
            let runtime = [None, Some(Stage::Cri(Cri::default())), Some(Stage::Docker)];
            let runtime = runtime.into_iter().nth(format).flatten();
            Pipeline::new(runtime.into_iter().chain(kinds.iter().flat_map(|kind| stages(*kind))).collect())
        };
        prop_assert_eq!(in_pieces(&pipeline(), &lines, &sizes), in_pieces(&pipeline(), &lines, &[lines.len()]));
    }
}
