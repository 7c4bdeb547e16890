//! `alloy test`: passing and failing tests of each kind of data, `--update`, and test files as people save them.

use super::*;

const CONFIG: &str = include_str!("../../fixtures/pipeline_tests/config.alloy");
const TESTS: &str = include_str!("../../fixtures/pipeline_tests/all.test.yaml");
const OTHERS: &str = include_str!("../../fixtures/pipeline_tests/others.alloy");
const OTHER_TESTS: &str = include_str!("../../fixtures/pipeline_tests/others.test.yaml");
const MODULE: &str = include_str!("../../fixtures/pipeline_tests/module.alloy");

const FILES: [(&str, &str); 5] = [
    ("config.alloy", CONFIG),
    ("all.test.yaml", TESTS),
    ("others.alloy", OTHERS),
    ("others.test.yaml", OTHER_TESTS),
    ("module.alloy", MODULE),
];

/// Returns the fixtures, with a text replaced in one of them.
fn changed(name: &str, old: &str, new: &str) -> World {
    let world = World::new(&FILES);
    let text = world.read(name);
    assert!(text.contains(old), "{name} has no {old:?}");
    std::fs::write(world.0.path().join(name), text.replacen(old, new, 1)).expect("writable");
    world
}

/// Asserts that a command fails, and says all of these things.
#[track_caller]
fn fails(world: &World, line: &str, expected: &[&str]) {
    let (code, out, err) = world.run(line);
    let said = out + &err;
    for part in expected {
        assert!(
            code == 1 && said.contains(part),
            "{code}, and no {part:?} in:\n{said}"
        );
    }
}

#[test]
fn all_kinds_of_data_pass_without_network_storage_or_the_variables_of_the_process() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let address = listener.local_addr().expect("an address").to_string();
    let files = FILES.map(|(name, text)| (name, text.replace("127.0.0.1:1", &address)));
    let world = World::new(&files.each_ref().map(|(name, text)| (*name, text.as_str())));
    let mut command = world.command("test .");
    command.env("CLUSTER", "other").env("STORE", &address);
    let (code, out, err) = told(command.output().expect("it starts"));
    assert!(
        code == 0 && out.ends_with("7 passed, 0 failed\n"),
        "{out}{err}"
    );
    assert!(listener.accept().is_err(), "something has connected");
    let entries = std::fs::read_dir(world.0.path()).expect("readable");
    assert_eq!(entries.count(), FILES.len());
}

#[test]
fn a_failure_shows_the_diff_and_the_step_that_made_it() {
    #[track_caller]
    fn check(old: &str, new: &str, expected: &[&str]) {
        fails(
            &changed("config.alloy", old, new),
            "test all.test.yaml",
            expected,
        );
    }
    check(
        "\"kube-system\"",
        "\".*\"",
        &[
            "FAIL all.test.yaml: targets",
            "discovery.relabel.pods: rule 1 (config.alloy:8) drops it",
            "2 in, 0 out",
            "has no target",
        ],
    );
    check(
        "= \"namespace\"",
        "= \"ns\"",
        &[
            "ns=\"shop\"} 1\n      discovery.relabel.pods: rule 2 (config.alloy:14) sets label ns to \"shop\"",
        ],
    );
    check(
        "\"go_.*\"",
        "\"go_.*|.*\"",
        &[
            "  - orders_total{",
            "prometheus.relabel.trim: rule 1 (config.alloy:30) drops it",
        ],
    );
    check(
        "\"scrape_.*\"",
        "\"scrape_.*|up\"",
        &[
            "  - up{",
            "prometheus.remote_write.store: rule 1 (config.alloy:43) drops it",
        ],
    );
    check(
        "\"go_.*\"",
        "\"nothing\"",
        &["  + go_goroutines{", "it passes"],
    );
    check(
        "sample_limit = 5",
        "sample_limit = 1",
        &["a:80 is down", "sample_limit", "namespace=\"shop\"} 0"],
    );
    check(
        "\"debug\"",
        "\"debug|\"",
        &[
            "level=info order taken",
            "loki.process.app: stage.drop (config.alloy:67) drops it",
        ],
    );
    check(
        "\"24h\"",
        "\"1m\"",
        &["stage.drop (config.alloy:89) drops it"],
    );
    check(
        "{level=\\\"error\\\"}",
        "{level=\\\"fatal\\\"}",
        &["stage.match (config.alloy:76) does not select it"],
    );
    check(
        "[loki.process.app.receiver]",
        "[]",
        &["loki.source.file.app: 5 in, 0 out; it does not lead to loki.write.store"],
    );
    check(
        "GET /ready",
        "GET /cart",
        &["otelcol.processor.filter.health: `name == \"GET /cart\"` (config.alloy:113) drops"],
    );
    check(
        "\"team\"], \"shop\"",
        "\"team\"], 7",
        &["(config.alloy:127) sets attributes.team to 7"],
    );
    // The steps for which `stage.docker` stands do not shift the later stages.
    let world = changed("module.alloy", "{team =", "{owner =");
    fails(
        &world,
        "test others.test.yaml",
        &["FAIL others.test.yaml: lines in a module"],
    );
    let world = changed("module.alloy", "burst = 1", "burst = 1\n\t\t\tdrop = true");
    fails(
        &world,
        "test others.test.yaml",
        &["stage.limit (./module.alloy:11) drops it"],
    );
}

#[test]
fn a_test_that_cannot_tell_is_an_error() {
    #[track_caller]
    fn check(file: &str, old: &str, new: &str, expected: &str) {
        fails(
            &changed(file, old, new),
            &format!("test {file}"),
            &[expected],
        );
    }
    let all = "all.test.yaml";
    check(
        all,
        "env: {CLUSTER: prod}",
        "",
        "the variable CLUSTER is not set: add it to `env`",
    );
    check(
        all,
        "at: loki.write.store",
        "at: loki.write.stor",
        "did you mean \"loki.write.store\"?",
    );
    check(
        all,
        "at: loki.write.store",
        "at: prometheus.relabel.trim",
        "receives no lines",
    );
    check(
        all,
        "at: loki.write.store",
        "at: loki.write.store\n        endpoint: 2",
        "has no such endpoint",
    );
    check(
        all,
        "to: loki.source.file.app",
        "to: prometheus.scrape.pods",
        "sends no lines",
    );
    check(
        all,
        "to: loki.source.file.app",
        "to: prometheus.relabel.trim",
        "receives samples, not lines",
    );
    check(
        all,
        "to: prometheus.scrape.pods",
        "to: loki.process.app",
        "only prometheus.scrape reads a page",
    );
    check(
        all,
        "config.alloy\nenv",
        "gone.alloy\nenv",
        "cannot read the configuration gone.alloy",
    );
    let others = "others.test.yaml";
    check(
        others,
        "{content: shop}",
        "{}",
        "remote.http.team has no content here",
    );
    check(
        others,
        "{content: shop}",
        "{text: shop}",
        "has no export \"text\"",
    );
    check(
        others,
        "to: shared.label.team/loki.process.inner",
        "to: shared.label.team",
        "there are shared.label.team/loki.process.inner",
    );
    let behind =
        "at: otelcol.exporter.debug.sampled\n        otlp: []\n      - at: prometheus.echo.end";
    let world = changed(others, "at: prometheus.echo.end", behind);
    fails(
        &world,
        "test others.test.yaml",
        &[
            "Error: others.test.yaml:",
            "tail_sampling.slow cannot run in tests",
        ],
    );
}

#[test]
fn update_writes_what_arrives_and_keeps_the_rest_of_the_file() {
    let world = changed("config.alloy", "\"go_.*\"", "\".*\"");
    let (code, out, _) = world.run("test --update all.test.yaml");
    assert!(
        code == 0 && out.ends_with("3 passed, 0 failed, 1 updated\n"),
        "{out}"
    );
    assert!(
        world
            .read("all.test.yaml")
            .contains("samples: []\n      # The samples reach")
    );
    assert_eq!(world.run("test all.test.yaml").0, 0);
    std::fs::write(world.0.path().join("config.alloy"), CONFIG).expect("writable");
    assert_eq!(world.run("test --update all.test.yaml").0, 0);
    assert_eq!(world.read("all.test.yaml"), TESTS);

    let inline = "expect:\n      - {at: loki.write.store, lines: []}\n      - at: loki.write.store";
    let world = changed(
        "all.test.yaml",
        "expect:\n      - at: loki.write.store",
        inline,
    );
    let before = world.read("all.test.yaml");
    fails(
        &world,
        "test --update all.test.yaml",
        &["all.test.yaml:47:", "--update cannot replace this"],
    );
    assert_eq!(world.read("all.test.yaml"), before);
}

#[test]
fn any_line_and_label_is_read_as_update_has_written_it() {
    let lines = [
        "",
        " a ",
        "\"a\"",
        "\"a",
        "+{a=\"b\"} c",
        "# no comment",
        "a\tb\r\n",
        "\u{1b}[31m\u{85}\u{2028}\u{feff}ä",
        "{\"a\": 1}",
        "- a: |",
        "\u{a0}",
    ];
    let escaped = |line: &str| {
        format!(
            "\"{}\"",
            line.chars()
                .map(|c| format!("\\U{:08x}", c as u32))
                .collect::<String>()
        )
    };
    let lines = lines.map(escaped).join(", ");
    let test = format!(
        "config: c.alloy\ntests:\n- name: a\n  input:\n  - to: loki.echo.a\n    labels: {{'a b=': '}}\", \\', v: 1.10, n: no}}\n    lines: [{lines}]\n  \
         expect:\n  - lines:\n    - '{{}} old'\n    at: loki.echo.a\n"
    );
    let world = World::new(&[("c.alloy", "loki.echo \"a\" { }\n"), ("a.test.yaml", &test)]);
    fails(&world, "test a.test.yaml", &["n=\"no\", v=\"1.10\"}"]);
    let (code, out, err) = world.run("test --update a.test.yaml");
    assert_eq!(code, 0, "{out}{err}");
    world.check(
        "test a.test.yaml",
        0,
        "ok   a.test.yaml: a\n1 passed, 0 failed\n",
        "",
    );
}

#[test]
fn a_test_file_is_read_as_an_editor_has_saved_it_and_keeps_its_line_ends() {
    let forms: [fn(&str) -> Vec<u8>; 5] = [
        |text| text.replace('\n', "\r\n").into(),
        |text| text.replace('\n', "\r").into(),
        |text| format!("\u{feff}{text}").into(),
        |text| {
            format!("\u{feff}{text}")
                .replace('\n', "\r\n")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_be_bytes)
                .collect()
        },
    ];
    let world = World::new(&FILES);
    let path = world.0.path().join("all.test.yaml");
    for save in forms {
        std::fs::write(
            &path,
            save(&TESTS.replace("\"paid\"} 7\n          up", "\"paid\"} 8\n          up")),
        )
        .expect("writable");
        let (code, out, err) = world.run("test --update all.test.yaml");
        assert!(
            code == 0 && out.ends_with("3 passed, 0 failed, 1 updated\n"),
            "{out}{err}"
        );
        let saved = save(TESTS);
        let expected = alloy_config::decode_text(&saved).expect("text");
        assert_eq!(std::fs::read_to_string(&path).expect("UTF-8"), expected);
    }
}

#[test]
fn a_broken_test_file_is_refused_with_its_position() {
    #[track_caller]
    fn check(old: &str, new: &str, expected: &str) {
        fails(
            &changed("all.test.yaml", old, new),
            "test all.test.yaml",
            &[expected],
        );
    }
    check(TESTS, "# nothing\n", "all.test.yaml:1:1: the file is empty");
    check(
        TESTS,
        "config: config.alloy\ntests: []\n",
        "2:8: the list is empty",
    );
    check(
        TESTS,
        &format!("{TESTS}---\n{TESTS}"),
        "a test file has one document",
    );
    check("  - name: targets", "\t- name: targets", "all.test.yaml:5:");
    check(
        "tests:",
        "Tests:",
        "4:1: unknown key \"Tests\"; did you mean \"tests\"?",
    );
    check("config: config.alloy", "config:", "`config` is missing");
    check(
        "env:",
        "config: b\nenv:",
        "3:1: \"config\" may only be set once",
    );
    check("env:", "time: today\nenv:", "3:7: \"today\" is no time");
    check("{job: app}", "{job=app}", "expected `name: value`");
    check(
        "up{cluster=\"prod\"",
        "up{cluster=prod",
        "all.test.yaml:29:11: the value of \"cluster\" needs double quotes",
    );
    check("\"resourceSpans\"", "\"spans\"", "a message has no items");
    check(
        "__name__=~\"go_.*\"",
        "__name__=~\"(\"",
        "all.test.yaml:32:",
    );
    let level = |at: usize| {
        format!(
            "a{at}: &a{at} [{}]\n",
            vec![format!("*a{}", at - 1); 10].join(",")
        )
    };
    check(
        TESTS,
        &("a0: &a0 x\n".to_owned() + &(1..12).map(level).collect::<String>()),
        "more than 64 MiB",
    );
    check(TESTS, &"[".repeat(100), "all.test.yaml:");

    let world = World::new(&FILES);
    std::fs::write(world.0.path().join("all.test.yaml"), b"# Gr\xfc\xdfe\n").expect("writable");
    fails(
        &world,
        "test .",
        &["save it as UTF-8", "3 passed, 1 failed"],
    );
    fails(&World::new(&[]), "test .", &["has no *.test.yaml file"]);
}

#[test]
fn lines_on_standard_input_show_what_each_stage_does() {
    let world = World::new(&FILES);
    let mut command = world.command("test --label=job=app config.alloy");
    let mut child = command
        .env("CLUSTER", "prod")
        .stdin(Stdio::piped())
        .spawn()
        .expect("it starts");
    let lines = b"\xef\xbb\xbflevel=debug a\r\n  b\r\nlevel=info c";
    child
        .stdin
        .take()
        .expect("piped")
        .write_all(lines)
        .expect("open");
    let (code, out, err) = told(child.wait_with_output().expect("it ends"));
    for part in [
        "loki.process.app\n  {job=\"app\"} level=debug a\n",
        "stage.regex (config.alloy:63) sets extracted level to \"debug\"",
        "stage.drop (config.alloy:67) drops it (drop_stage)\n",
        "stage.multiline (config.alloy:59) joins it to an earlier line\n",
        "stage.labels (config.alloy:72) sets label level to \"info\"\n",
        "arrives at loki.write.store\n  {cluster=\"prod\", job=\"app\", level=\"info\"} level=info c\n",
    ] {
        assert!(
            code == 0 && out.contains(part),
            "no {part:?} in:\n{out}{err}"
        );
    }
    fails(
        &world,
        "test config.alloy",
        &["standard input has no lines"],
    );
}

#[test]
fn the_example_in_the_manual_passes() {
    let page = include_str!("../../../../docs/pipeline-tests.md");
    let block = |language: &str| {
        let (_, rest) = page
            .split_once(&format!("```{language}\n"))
            .expect("a block");
        rest.split_once("```").expect("its end").0
    };
    let world = World::new(&[
        ("config.alloy", block("alloy")),
        ("logs.test.yaml", block("yaml")),
    ]);
    assert_eq!(world.run("test logs.test.yaml").0, 0);
    let wrong = block("alloy").replace("\"debug\"", "\"debug|\"");
    std::fs::write(world.0.path().join("config.alloy"), wrong).expect("writable");
    world.check("test logs.test.yaml", 1, block("text"), "");
}

#[test]
#[cfg(feature = "sums")]
fn the_test_in_the_guide_on_sums_passes_and_finds_a_rule_that_saves_nothing() {
    let page = include_str!("../../../../docs/guides/send-less.md");
    let block = |language: &str| {
        let (_, rest) = page
            .split_once(&format!("```{language}\n"))
            .expect("a block");
        rest.split_once("```").expect("its end").0
    };
    let others = "discovery.relabel \"pods\" { targets = [] }
        prometheus.remote_write \"default\" { endpoint { url = \"http://store\" } }";
    let config = block("alloy").to_owned() + others;
    let world = World::new(&[("config.alloy", &config), ("a.test.yaml", block("yaml"))]);
    let (code, out, err) = world.run("test a.test.yaml");
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    let wrong = config.replace("\"instance\", ", "");
    std::fs::write(world.0.path().join("config.alloy"), wrong).expect("writable");
    fails(
        &world,
        "test a.test.yaml",
        &[
            "instance=\"10.0.0.2:80\"",
            "summed_by=\"localhost/prometheus.scrape.pods\"} 5",
        ],
    );
}

/// Returns the fixtures with a file `a.test.yaml`, whose only test has this input and this expectation.
fn with_test(input: &str, expectation: &str) -> World {
    let indented = |text: &str| text.replace("; ", "\n    ");
    let (input, expectation) = (indented(input), indented(expectation));
    let pods = "{to: discovery.kubernetes.pods, targets: [{__address__: 'a:80', __meta_kubernetes_namespace: shop}]}";
    let test = format!(
        "config: config.alloy\nenv: {{CLUSTER: prod}}\ntests:\n- name: a\n  input:\n  - {pods}\n  - {input}\n  expect:\n  - {expectation}\n"
    );
    let config = CONFIG.replace("app.log\"}", "app.log\", team = \"shop\"}");
    World::new(&[("config.alloy", &config), ("a.test.yaml", &test)])
}

const PAGE: &str = r#"to: prometheus.scrape.pods; page: "a{x=\"1\",y=\"1\"} 7\na{x=\"1\",y=\"2\"} 7\ngo_threads 3\n""#;

#[test]
fn a_partial_expectation_checks_only_what_it_names() {
    #[track_caller]
    fn check(input: &str, expectation: &str, expected: i32) {
        let world = with_test(input, &format!("partial: true; {expectation}"));
        let (code, out, err) = world.run("test a.test.yaml");
        assert!(code == expected && err.is_empty(), "{out}{err}");
    }
    let samples =
        |list: &str| format!("at: prometheus.relabel.trim; samples: [{list}, go_threads 3]");
    // The first record fits both samples, and has to leave one to the second.
    check(PAGE, &samples(r#"'a{x="1"} 7', 'a{y="1"} 7'"#), 0);
    check(PAGE, &samples(r#"a 7, 'a{z=""} 7', up 1"#), 0);
    check(PAGE, &samples(r#"'a{y="1"} 7', 'a{y="1"} 7'"#), 1);
    check(PAGE, &samples(r#"a 7, 'a{x=""} 7'"#), 1);
    check(PAGE, &samples("a 7"), 1);
    check(PAGE, &samples("a 7, a 8"), 1);
    check(PAGE, &samples("a 7, a 7, up 0"), 1);
    check(PAGE, &samples("a 7, a 7 1000"), 1);
    check(
        PAGE,
        "at: prometheus.scrape.pods; targets: [{namespace: shop}]",
        0,
    );
    check(
        PAGE,
        "at: prometheus.scrape.pods; targets: [{namespace: ''}]",
        1,
    );
    let line = "level=error time=2024-12-31T23:00:00Z trace=ab12 crash";
    let input = format!("to: loki.process.app; lines: ['{line}']");
    let lines = |head: &str| format!("at: loki.write.store; lines: ['{head} {line}']");
    check(&input, &lines(r#"{level="error"}"#), 0);
    check(
        &input,
        &lines(r#"2024-12-31T23:00:00Z {}+{trace="ab12"}"#),
        0,
    );
    check(&input, &lines("2024-12-31T22:00:00Z {}"), 1);
    check(&input, &lines(r#"{}+{trace="cd34"}"#), 1);
    fails(
        &with_test(&input, &lines("{}")),
        "test a.test.yaml",
        &["`partial: true` ignores"],
    );
    let world = with_test(&input, &format!("partal: true; {}", lines("{}")));
    fails(&world, "test a.test.yaml", &["did you mean \"partial\"?"]);
}

#[test]
fn update_keeps_the_partial_records_that_fit() {
    let world = with_test(
        PAGE,
        "at: prometheus.relabel.trim; partial: true; samples: [a 7, a 7, go_threads 4]",
    );
    assert_eq!(world.run("test --update a.test.yaml").0, 0);
    let text = world.read("a.test.yaml");
    assert!(
        text.contains("a 7\n      a 7\n      go_threads{") && !text.contains("up{"),
        "{text}"
    );
    assert_eq!(world.run("test a.test.yaml").0, 0);
}

#[test]
fn a_misspelt_select_is_an_error_and_one_for_dropped_items_is_not() {
    let run = |select: &str| {
        let expectation =
            format!("at: prometheus.remote_write.store; select: '{select}'; samples: []");
        let (code, out, err) = with_test(PAGE, &expectation).run("test a.test.yaml");
        (code, out + &err)
    };
    for select in [
        "go_thraeds",
        r#"{__name__=~"og_.*"}"#,
        r#"{jbo="pods"}"#,
        r#"{namespce!=""}"#,
    ] {
        let (code, said) = run(select);
        assert!(
            code == 1 && said.contains("did you mean"),
            "{select}: {said}"
        );
    }
    for select in [
        "go_threads",
        r#"{__name__=~"go_.*|jvm_.*"}"#,
        r#"{__meta_kubernetes_namespace!=""}"#,
    ] {
        let (code, said) = run(select);
        assert!(code == 0 && !said.contains("warning"), "{select}: {said}");
    }
    let (code, said) = run(r#"{password!=""}"#);
    assert!(
        code == 0 && said.contains("`select` tests nothing"),
        "{said}"
    );
}

#[test]
fn two_values_of_one_series_are_a_warning() {
    let update = |samples: &str| {
        let input = format!("to: prometheus.relabel.trim; samples: [{samples}]");
        with_test(&input, "at: prometheus.remote_write.store; samples: []")
            .run("test --update a.test.yaml")
            .1
    };
    assert!(update("a 1, a 2").contains("two values at one time"));
    assert!(!update("a 1 1000, a 2 2000").contains("warning"));
}

#[test]
fn lines_with_select_get_the_labels_of_the_targets() {
    let input = "to: loki.source.file.app; labels: {job: app}; lines: [hello]";
    let expected = r#"at: loki.process.app; lines: ['{filename="/var/log/app.log", job="app", team="shop"} hello']"#;
    let selecting = |select: &str| with_test(&format!("{input}; select: '{select}'"), expected);
    let (code, out, err) = selecting("{}").run("test a.test.yaml");
    assert_eq!(code, 0, "{out}{err}");
    fails(
        &selecting(r#"{team="other"}"#),
        "test a.test.yaml",
        &["no target of"],
    );
    fails(
        &with_test(input, expected),
        "test a.test.yaml",
        &["only with `select: '{}'`"],
    );
}
