//! Tests of the arguments of the blocks, and of batches that are refused.

use super::*;
use alloy_config::syntax::{Sources, ast::Statement, parse};
use alloy_config::{Scope, decode_block};

mod cuts;
mod stage_report;

fn arguments(inside: &str) -> Result<Arguments, String> {
    let mut sources = Sources::default();
    let id = sources.add(
        "main.alloy",
        format!("loki.process \"a\" {{\nforward_to = []\n{inside}\n}}"),
    );
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("it is a block")
    };
    decode_block(block, &Scope::default()).map_err(|diagnostics| diagnostics.render(&sources))
}

#[test]
fn a_stage_that_can_have_no_effect_gets_a_warning() {
    for (stage, is_idle) in [
        ("stage.regex { expression = `(a)` }", true),
        ("stage.regex { expression = `(?P<a>a)` }", false),
        ("stage.structured_metadata { }", true),
        ("stage.structured_metadata { regex = `a` }", false),
    ] {
        let mut sources = Sources::default();
        let id = sources.add("main.alloy", format!("a {{\nforward_to = []\n{stage}\n}}"));
        let (file, _) = parse(&sources, id);
        let block = file.statements[0].as_block().expect("a block");
        let said =
            alloy_config::check_block::<Arguments>(block, &Scope::default()).render(&sources);
        assert_eq!(said.contains("has no effect"), is_idle, "{said}");
    }
}

#[test]
fn what_is_wrong_with_a_stage_is_said() {
    for (inside, expected) in [
        (
            "stage.windowsevent { }",
            "stage.windowsevent: this stage of Alloy's is not supported here: stage.regex can",
        ),
        (
            "stage.split_json { source = \"\" }",
            "stage.split_json: source must not be empty",
        ),
        (
            "stage.template {\nsource = \"a\"\n}",
            "missing required attribute \"template\"",
        ),
        (
            "stage.template {\nsource = \"a\"\ntemplate = \"{{ .a | Shout }}\"\n}",
            "main.alloy:5:21: template: function \"Shout\" does not exist",
        ),
        ("stage.truncate { }", "missing required block \"rule\""),
        (
            "stage.truncate {\nrule {\nlimit = \"3B\"\nsuffix = \"...\"\n}\n}",
            "suffix must be shorter",
        ),
        (
            "stage.truncate {\nrule {\nlimit = \"3B\"\nsources = [\"a\"]\n}\n}",
            "a line has no name",
        ),
        (
            "stage.pattern {\npattern = \"<a><b>\"\n}",
            "a text between them is missing",
        ),
        (
            "stage.sampling {\nrate = 1.5\n}",
            "rate must be between 0 and 1",
        ),
        (
            "stage.metrics {\nmetric.counter {\nname = \"a\"\naction = \"set\"\n}\n}",
            "expected one of",
        ),
        (
            "stage.metrics {\nmetric.counter {\nname = \"a b\"\naction = \"inc\"\n}\n}",
            "is no name of a metric",
        ),
        (
            "stage.metrics {\nmetric.counter {\nname = \"a\"\naction = \"inc\"\ncount_entry_bytes = true\n}\n}",
            "count_entry_bytes needs match_all = true",
        ),
        (
            "stage.metrics {\nmetric.gauge {\nname = \"a\"\naction = \"inc\"\n}\nmetric.counter {\nname = \"a\"\naction = \"inc\"\n}\n}",
            "the metric loki_process_custom_a exists twice",
        ),
        (
            "stage.metrics {\nmetric.histogram {\nname = \"a\"\nbuckets = [2, 1]\n}\n}",
            "in ascending order",
        ),
        (
            "stage.nothing { }",
            "unrecognized block name \"stage.nothing\"",
        ),
        (
            "stage.json {\nexpressions = {a = \"b[\"}\n}",
            "no JMESPath expression",
        ),
        (
            "stage.regex {\nexpression = \"(\"\n}",
            "not a regular expression",
        ),
        (
            "stage.labels {\nvalues = {\"\" = \"c\"}\n}",
            "a name in values must not be empty",
        ),
        (
            "stage.json {\nexpressions = {a = \"lowercase(b)\"}\n}",
            "calls lowercase, which is no function",
        ),
        (
            "stage.logfmt {\nregex = \"(\"\n}",
            "is not a regular expression",
        ),
        (
            "stage.drop { }",
            "at least one of source, expression, older_than and longer_than must be set",
        ),
        (
            "stage.match {\nselector = \"{a=\\\"b\\\"}\"\n}",
            "at least one stage is needed inside",
        ),
        (
            "stage.match {\nselector = \"{}\"\naction = \"drop\"\n}",
            "selects every line",
        ),
        (
            "stage.limit {\nrate = 0\nburst = 1\n}",
            "rate and burst must be above zero",
        ),
        (
            "stage.tenant { }",
            "exactly one of label, source and value must be set",
        ),
        (
            "stage.timestamp {\nsource = \"t\"\nformat = \"RFC3339\"\nlocation = \"No/Where\"\n}",
            "",
        ),
        (
            "stage.timestamp {\nsource = \"t\"\nformat = \"2006\"\nlocation = \"No/Where\"\n}",
            "unknown location",
        ),
        (
            "stage.cri {\nmax_partial_line_size_truncate = true\n}",
            "needs a max_partial_line_size",
        ),
        (
            "stage.replace {\nexpression = \"(a)\"\nreplace = \"{{ if .Value }}\"\n}",
            "{{ end }} is missing",
        ),
    ] {
        let error = arguments(inside).err().unwrap_or_default();
        assert!(
            error.contains(expected) && error.is_empty() == expected.is_empty(),
            "{inside}: {error}"
        );
    }
}

/// A receiver that accepts a batch after it has refused it `refusals` times.
struct Choosy {
    refusals: Mutex<u32>,
    taken: Mutex<Vec<String>>,
}

#[async_trait]
impl Consumer<LogBatch> for Choosy {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let mut refusals = self.refusals.lock().unwrap();
        if *refusals > 0 {
            *refusals -= 1;
            return Err(ConsumeError::Full {
                by: "choosy".to_owned(),
                reason: "refusals".to_owned(),
            });
        }
        let lines = batch.streams.iter().flat_map(|stream| &stream.entries);
        self.taken
            .lock()
            .unwrap()
            .extend(lines.map(|entry| String::from_utf8_lossy(&entry.line).into_owned()));
        Ok(())
    }
}

fn choosy(refusals: u32) -> Arc<Choosy> {
    Arc::new(Choosy {
        refusals: Mutex::new(refusals),
        taken: Mutex::default(),
    })
}

fn receiver(inside: &str, next: Vec<LogsReceiver>) -> Receiver {
    let Ok(mut arguments) = arguments(inside) else {
        panic!("the stages are right")
    };
    arguments.forward_to = next;
    Receiver::new(ActiveSettings::new(arguments))
}

fn batch(lines: &[&str]) -> LogBatch {
    use alloy_formats::telemetry::{Labels, LogEntry, LogStream};
    let entries = lines
        .iter()
        .zip(1..)
        .map(|(line, at)| LogEntry::new(at, line.to_string()))
        .collect();
    let streams = vec![LogStream {
        labels: Labels::new([("a", "b")]),
        entries,
    }];
    LogBatch {
        streams,
        lane: 7,
        taken_ns: 1,
        origin: None,
    }
}

#[tokio::test]
async fn a_refused_batch_counts_only_when_it_is_taken_and_the_limit_is_free_again() {
    let next = choosy(3);
    let stages =
        "stage.drop {\nexpression = \"x\"\n}\nstage.limit {\nrate = 1\nburst = 2\ndrop = true\n}";
    let receiver = receiver(stages, vec![next.clone() as LogsReceiver]);
    let batch = batch(&["x", "1", "2", "3"]);
    for _ in 0..3 {
        assert!(receiver.consume(&batch).await.is_err());
    }
    assert!(receiver.dropped.lock().unwrap().is_empty());
    receiver.consume(&batch).await.unwrap();
    assert_eq!(*next.taken.lock().unwrap(), ["1", "2"]);
    let dropped = receiver.dropped.lock().unwrap().clone();
    assert_eq!(
        dropped.into_iter().collect::<Vec<_>>(),
        [
            ("drop_stage".to_owned(), 1),
            ("ratelimit_drop_stage".to_owned(), 1)
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_one_receiver_has_is_not_given_back_because_of_another() {
    let (first, second) = (choosy(1), choosy(4));
    let next = vec![
        first.clone() as LogsReceiver,
        second.clone() as LogsReceiver,
    ];
    let receiver = receiver("stage.static_labels {\nvalues = {c = \"d\"}\n}", next);
    let batch = batch(&["1"]);
    assert!(
        receiver.consume(&batch).await.is_err(),
        "the first has refused it"
    );
    receiver.consume(&batch).await.unwrap();
    assert_eq!(*first.taken.lock().unwrap(), ["1"]);
    assert_eq!(*second.taken.lock().unwrap(), ["1"]);
}

#[test]
fn lines_that_the_next_component_joins_are_found_in_the_batch_as_it_came() {
    let multiline = "stage.multiline {\nfirstline = \"^S\"\nmax_wait_time = \"5s\"\n}";
    let next = Arc::new(receiver(multiline, Vec::new()));
    let first = receiver(
        "stage.drop {\nexpression = \"x\"\n}",
        vec![next as LogsReceiver],
    );
    assert!(first.joins());
    let unfinished = first.unfinished(&batch(&["S1", "x", "a", "S2", "x", "b"]));
    let wait = std::time::Duration::from_secs(5);
    assert_eq!(unfinished, Some(Unfinished { from: 3, wait }));
    assert_eq!(first.unfinished(&batch(&["x", "a"])), None);
}

#[tokio::test]
async fn metrics_count_lines_that_were_accepted_and_go_on_after_a_reload() {
    let stages = "stage.logfmt {\nmapping = {took = \"\", size = \"\", ok = \"\"}\n}\nstage.metrics {
        metric.counter {\nname = \"lines\"\nmatch_all = true\naction = \"inc\"\nprefix = \"my_\"\n}
        metric.counter {\nname = \"bytes\"\nmatch_all = true\naction = \"add\"\ncount_entry_bytes = true\n}
        metric.counter {\nname = \"good\"\nsource = \"ok\"\nvalue = \"yes\"\naction = \"inc\"\n}
        metric.gauge {\nname = \"size\"\naction = \"set\"\n}
        metric.gauge {\nname = \"balance\"\nsource = \"size\"\naction = \"sub\"\n}
        metric.histogram {\nname = \"took\"\ndescription = \"Time.\"\nbuckets = [0.1, 1]\n}\n}";
    let next = choosy(2);
    let receiver = receiver(stages, vec![next.clone() as LogsReceiver]);
    let batch = batch(&[
        "took=50ms size=3 ok=yes",
        "took=0.5 size=5 ok=no",
        "took=2s",
        "took=x ok=yes",
    ]);
    let page = |receiver: &Receiver| {
        let mut page = Page::default();
        receiver
            .now
            .get()
            .pipeline
            .series()
            .collect(&mut page, now_ns());
        let text = page.render();
        text.lines()
            .filter(|line| !line.starts_with('#'))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    for _ in 0..2 {
        assert!(receiver.consume(&batch).await.is_err());
    }
    assert_eq!(page(&receiver), [""; 0]);
    receiver.consume(&batch).await.unwrap();
    let expected = [
        "loki_process_custom_balance{a=\"b\"} -8",
        "loki_process_custom_bytes{a=\"b\"} 64",
        "loki_process_custom_good{a=\"b\"} 2",
        "loki_process_custom_size{a=\"b\"} 5",
        "loki_process_custom_took_bucket{a=\"b\",le=\"0.1\"} 1",
        "loki_process_custom_took_bucket{a=\"b\",le=\"1\"} 2",
        "loki_process_custom_took_bucket{a=\"b\",le=\"+Inf\"} 3",
        "loki_process_custom_took_sum{a=\"b\"} 2.55",
        "loki_process_custom_took_count{a=\"b\"} 3",
        "my_lines{a=\"b\"} 4",
    ];
    assert_eq!(page(&receiver), expected);

    let kept = "stage.metrics {\nmetric.counter {\nname = \"lines\"\nmatch_all = true\naction = \"inc\"\nprefix = \"my_\"\n}\n}";
    let mut new = ActiveSettings::new(arguments(kept).unwrap_or_else(|error| panic!("{error}")));
    new.pipeline.go_on_from(&receiver.now.get().pipeline);
    receiver.now.set(new);
    receiver.consume(&batch).await.unwrap();
    assert_eq!(page(&receiver), ["my_lines{a=\"b\"} 8"]);
}

/// Returns the labels, the text and the metadata of each line.
fn made(stages: &str, labels: &[(&str, &str)], lines: &[&str]) -> Vec<(String, String, String)> {
    use alloy_formats::telemetry::Labels;
    let pipeline = arguments(stages)
        .unwrap_or_else(|error| panic!("{error}"))
        .pipeline;
    let mut batch = batch(lines);
    batch.streams[0].labels = Labels::new(labels.iter().copied());
    let streams = pipeline.process(&batch).batch.streams;
    let all = streams
        .iter()
        .flat_map(|stream| stream.entries.iter().map(move |entry| (stream, entry)));
    let shown = |labels: &Labels| labels.as_ref().to_string();
    all.map(|(stream, entry)| {
        let text = String::from_utf8(entry.line.to_vec()).unwrap();
        (
            shown(&stream.labels),
            text,
            entry.metadata.as_ref().map(shown).unwrap_or_default(),
        )
    })
    .collect()
}

#[test]
fn a_regex_selects_keys_values_and_labels() {
    for (stage, line) in [
        (
            "stage.json",
            r#"{"pod_name": "a", "pod_port": 80, "other": 1}"#,
        ),
        ("stage.logfmt", "pod_name=a pod_port=80 other=1"),
    ] {
        let stages = format!(
            "{stage} {{\nregex = \"^pod_\"\n}}\nstage.structured_metadata {{\nregex = \"o\"\n}}"
        );
        let made = made(&stages, &[("app", "web"), ("zone", "z")], &[line]);
        let metadata = r#"{pod_name="a", pod_port="80", zone="z"}"#;
        assert_eq!(
            made,
            [(
                r#"{app="web"}"#.to_owned(),
                line.to_owned(),
                metadata.to_owned()
            )]
        );
    }
}

#[test]
fn stages_change_lines_as_alloys_pages_say() {
    let check = |stages: &str, line: &str, labels: &str, text: &str, metadata: &str| {
        let made = made(stages, &[("app", "Web"), ("long", "hello world")], &[line]);
        assert_eq!(
            made,
            [(labels.to_owned(), text.to_owned(), metadata.to_owned())],
            "{stages}"
        );
    };
    let plain = "{app=\"Web\", long=\"hello world\"}";
    let template = |source: &str, template: &str, then: &str| {
        format!("stage.template {{\nsource = \"{source}\"\ntemplate = `{template}`\n}}\n{then}")
    };
    let output = "stage.output {\nsource = \"new\"\n}";
    check(
        &template("new", "{{ .app }}: {{ .Entry }}", output),
        "line",
        plain,
        "Web: line",
        "",
    );
    check(
        &template("new", "{{ ToUpper .none }}", output),
        "line",
        plain,
        "line",
        "",
    );
    let labels = "stage.labels {\nvalues = {app = \"\"}\n}";
    check(
        &template("app", "{{ ToLower .Value }}_x", labels),
        "l",
        "{app=\"web_x\", long=\"hello world\"}",
        "l",
        "",
    );
    // An empty text removes the value, so that it cannot become a label.
    let labels = "stage.labels {\nvalues = {copy = \"app\"}\n}";
    check(
        &template(
            "app",
            "{{ if eq .Value `x` }}y{{ end }}"
                .replace('`', "\"")
                .as_str(),
            labels,
        ),
        "l",
        plain,
        "l",
        "",
    );

    let truncate = "stage.truncate {\nrule {\nlimit = \"12B\"\nsuffix = \"...\"\n}\n\
                    rule {\nlimit = \"8B\"\nsuffix = \"...\"\nsource_type = \"label\"\n}\n}\n\
                    stage.structured_metadata {\nvalues = {truncated = \"\"}\n}";
    let short = "{app=\"Web\", long=\"hello...\"}";
    check(
        truncate,
        "I'm a log message!",
        short,
        "I'm a log...",
        "{truncated=\"label,line\"}",
    );
    check(
        "stage.truncate {\nrule {\nlimit = \"4B\"\n}\n}",
        "abcé",
        plain,
        "abc",
        "",
    );

    let pattern = "stage.pattern {\npattern = `<ip> - <_> \"<method> <path>\" <status>`\nlabels_from_groups = true\n}\n\
                   stage.label_drop {\nvalues = [\"long\", \"path\"]\n}";
    let found = "{app=\"Web\", ip=\"1.2.3.4\", method=\"GET\", status=\"200 5\"}";
    check(
        pattern,
        "1.2.3.4 - - \"GET /a\" 200 5",
        found,
        "1.2.3.4 - - \"GET /a\" 200 5",
        "",
    );
    check(
        pattern,
        "1.2.3.4 x",
        "{app=\"Web\", ip=\"1.2.3.4 x\"}",
        "1.2.3.4 x",
        "",
    );

    let pack = "stage.pack {\nlabels = [\"long\", \"none\"]\n}";
    check(
        pack,
        "a \"b\"",
        "{app=\"Web\"}",
        r#"{"long":"hello world","_entry":"a \"b\""}"#,
        "",
    );
    check(
        "stage.decolorize { }",
        "\u{1b}[1;31mred\u{1b}[0m \u{1b}]0;title\u{7}x",
        plain,
        "red x",
        "",
    );
    for (expression, expected) in [(r"key=\S+", "a * b *"), (r"key=(\S+)", "a key=* b key=*")] {
        let replace = format!("stage.replace {{\nexpression = `{expression}`\nreplace = \"*\"\n}}");
        check(&replace, "a key=1 b key=2", plain, expected, "");
    }
    check(
        "stage.luhn { }",
        "card 4242424242424242, id 4242424242424241",
        plain,
        "card **REDACTED**, id 4242424242424241",
        "",
    );
    let luhn =
        "stage.luhn {\ndelimiters = \" -\"\nreplacement = \"*\"\nskip_regex = \"ref-[0-9-]+\"\n}";
    check(
        luhn,
        "4242-4242 4242 4242 ref-4242424242424242",
        plain,
        "* ref-4242424242424242",
        "",
    );
    let metadata = "stage.structured_metadata {\nvalues = {a = \"app\", l = \"long\"}\n}\n\
                    stage.structured_metadata_drop {\nvalues = [\"l\"]\n}";
    // `stage.structured_metadata` moves the labels.
    check(metadata, "l", "{}", "l", "{a=\"Web\"}");
}

#[test]
fn a_part_of_the_lines_is_kept_and_always_the_same() {
    let lines: Vec<String> = (0..1000).map(|number| format!("line {number}")).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    let kept = |rate: f64| {
        made(
            &format!("stage.sampling {{\nrate = {rate}\n}}"),
            &[("a", "b")],
            &lines,
        )
    };
    assert!(
        (200..300).contains(&kept(0.25).len()),
        "{}",
        kept(0.25).len()
    );
    assert_eq!(kept(0.25), kept(0.25));
    assert_eq!((kept(0.0).len(), kept(1.0).len()), (0, 1000));
}

#[derive(serde::Deserialize)]
struct Case {
    name: String,
    alloy: String,
    labels: BTreeMap<String, String>,
    lines: Vec<String>,
}

#[derive(Debug, PartialEq, PartialOrd, serde::Deserialize)]
struct Line {
    labels: BTreeMap<String, String>,
    timestamp_ns: i64,
    line: String,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
}

/// The expected results come from Promtail 3.5's own code: `fixtures/stages/generate.go`. Names, addresses and times in some
/// lines were replaced after its last run, in the cases and in the results alike.
#[test]
fn stages_make_of_lines_what_promtail_makes_of_them() {
    use alloy_formats::telemetry::{Labels, LogEntry, LogStream};
    const BASE: i64 = 1_700_000_000_000_000_000;
    let cases: Vec<Case> =
        serde_json::from_str(include_str!("../../fixtures/stages/cases.json")).unwrap();
    let mut expected: BTreeMap<String, Vec<Line>> =
        serde_json::from_str(include_str!("../../fixtures/stages/expected.json")).unwrap();
    let mut wrong = String::new();
    for case in cases {
        let pipeline = arguments(&case.alloy)
            .unwrap_or_else(|error| panic!("{}: {error}", case.name))
            .pipeline;
        let entries = case
            .lines
            .iter()
            .zip(BASE..)
            .map(|(line, at)| LogEntry::new(at, line.clone()))
            .collect();
        let streams = vec![LogStream {
            labels: Labels::new(&case.labels),
            entries,
        }];
        let made = pipeline
            .process(&LogBatch {
                streams,
                taken_ns: BASE,
                ..LogBatch::default()
            })
            .batch;
        let owned = |labels: &Labels| {
            labels
                .iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect()
        };
        let lines = made
            .streams
            .iter()
            .flat_map(|stream| stream.entries.iter().map(move |entry| (stream, entry)));
        let mut lines: Vec<Line> = lines
            .map(|(stream, entry)| Line {
                labels: owned(&stream.labels),
                timestamp_ns: entry.timestamp_ns,
                line: String::from_utf8(entry.line.to_vec()).unwrap(),
                metadata: entry.metadata.as_ref().map(owned).unwrap_or_default(),
            })
            .collect();
        let mut expected = expected.remove(&case.name).unwrap_or_default();
        // Labels with an empty value are not labels here, and Loki ignores them as well. The
        // streams are in sequence.
        expected
            .iter_mut()
            .for_each(|line| line.labels.retain(|_, value| !value.is_empty()));
        for all in [&mut lines, &mut expected] {
            all.sort_by(|one, other| one.labels.cmp(&other.labels));
        }
        if lines != expected {
            wrong += &format!("{}\n", case.name);
            for index in 0..lines.len().max(expected.len()) {
                let (is, should) = (lines.get(index), expected.get(index));
                if is != should {
                    wrong += &format!("   is     {is:?}\n   should {should:?}\n");
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
    assert!(
        expected.is_empty(),
        "cases are missing: {:?}",
        expected.keys()
    );
}

#[test]
fn only_an_array_is_split() {
    let check = |stages: &str, line: &'static str, expected: &[(i64, &str)]| {
        let receiver = receiver(stages, Vec::new());
        let batch = batch(&Vec::from_iter(line.split(';')));
        let time_ns = batch.streams[0].entries[0].timestamp_ns;
        let outcome = receiver.now.get().pipeline.process(&batch);
        let entries = outcome
            .batch
            .streams
            .iter()
            .flat_map(|stream| &stream.entries);
        let lines = entries.map(|entry| {
            (
                entry.timestamp_ns - time_ns,
                str::from_utf8(&entry.line).unwrap(),
            )
        });
        assert_eq!(Vec::from_iter(lines), expected, "{line}");
    };
    let split = "stage.split_json { }";
    check(
        split,
        r#" [{"a": 1.0}, [2], "x"]"#,
        &[(0, r#"{"a": 1.0}"#), (1, "[2]"), (2, r#""x""#)],
    );
    check(
        split,
        "[1, 1, 1];[1]",
        &[(0, "1"), (1, "1"), (2, "1"), (3, "1")],
    );
    check(split, "[]", &[]);
    for other in ["[1, 2", "[INFO] up", r#"{"a": [1]}"#] {
        check(split, other, &[(0, other)]);
    }
    let inner = "stage.json {\nexpressions = {a = \"\"}\n}\nstage.split_json {\nsource = \"a\"\n}";
    check(inner, r#"{"a": [1, 2]}"#, &[(0, "1"), (1, "2")]);
    check(inner, "[1, 2]", &[(0, "[1, 2]")]);
}
