//! Settings with which Grafana Alloy starts: `alloy validate` accepts them, and warns where they have no effect.

use std::process::Command;

/// Returns the exit code and the standard error of `alloy validate`. `;` stands for a line end.
fn validate(config: &str, flags: &[&str]) -> (Option<i32>, String) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let text = config.replace(';', "\n");
    std::fs::write(folder.path().join("a.alloy"), text).expect("a file");
    let output = Command::new(env!("CARGO_BIN_EXE_alloy"))
        .current_dir(folder.path())
        .args(["validate", "a.alloy"])
        .args(flags)
        .output()
        .expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), errors)
}

/// An empty `warning` means that there is none.
#[track_caller]
fn check(config: &str, warning: &str) {
    let (code, errors) = validate(config, &[]);
    assert_eq!(code, Some(0), "{config}\n{errors}");
    let mut warnings = errors.lines().filter(|line| line.starts_with("Warning"));
    match warning {
        "" => assert_eq!(warnings.next(), None, "{config}"),
        _ => assert!(
            warnings.any(|line| line.contains(warning)),
            "{config}\n{errors}"
        ),
    }
    assert!(!errors.contains("hunter2"), "{errors}");
}

#[test]
fn every_writer_accepts_the_endpoints_of_alloy() {
    for writer in ["prometheus.remote_write", "loki.write", "pyroscope.write"] {
        let endpoint = |inside: &str, warning: &str| {
            let url = r#"url = "http://me:hunter2@127.0.0.1:1/""#;
            check(
                &format!("{writer} \"a\" {{;endpoint {{;{url};{inside};}};}}"),
                warning,
            );
        };
        endpoint(r#"name = "";headers = {"X-Scope-OrgID" = 1}"#, "");
        endpoint(r#"remote_timeout = "0s""#, "cannot be zero");
        endpoint(r#"headers = {"Content-Type" = "a"}"#, "has no effect");
        check(&format!("{writer} \"a\" {{ }}"), "all data is dropped");
        if writer == "prometheus.remote_write" {
            endpoint("queue_config {;min_shards = 51;min_backoff = \"1m\";}", "");
            endpoint("queue_config {;max_shards = 2000;}", "at most 1000");
            endpoint("queue_config {;max_backoff = \"1ms\";}", "is raised");
            endpoint(
                "metadata_config {;send_interval = \"0s\";}",
                "cannot be zero",
            );
        } else {
            endpoint(r#"min_backoff_period = "1m""#, "");
            endpoint(r#"max_backoff_period = "1ms""#, "is raised");
        }
    }
}

#[test]
fn other_components_accept_the_edges_of_alloy() {
    let with = |name: &str, inside: &str, warning: &str| {
        check(&format!("{name} \"a\" {{;{inside};}}"), warning);
    };
    let forwarding = |name: &str, inside: &str, warning: &str| {
        with(name, &format!("forward_to = [];{inside}"), warning);
    };
    for name in ["remote.http", "discovery.http"] {
        with(name, r#"url = "http://me:hunter2@127.0.0.1:1/""#, "");
    }
    for name in ["prometheus.relabel", "loki.relabel", "pyroscope.relabel"] {
        forwarding(name, r#"rule {;target_label = "a.b";}"#, "no effect");
        forwarding(
            name,
            r#"rule {;action = "lowercase";target_label = "a.b";}"#,
            "",
        );
    }
    let scrape = r#"targets = [{__address__ = "a:1", canary = true}];scrape_timeout = "0s"
        metric_name_escaping_scheme = "";sample_limit = encoding.from_json("5") / 2"#;
    forwarding("prometheus.scrape", scrape, "");
    let watch = r#"targets = [];file_watch {;max_poll_frequency = "1ms";}"#;
    forwarding("loki.source.file", watch, "is raised");
    with(
        "loki.write",
        "max_streams = 2000",
        "max_streams has no effect",
    );
    let unix = "prometheus.exporter.unix";
    with(
        unix,
        r#"enable_collectors = ["tcpstat", "nfs", "ethtool"]"#,
        "",
    );
    with(
        unix,
        r#"disable_collectors = ["mdadn"]"#,
        "did you mean \"mdadm\"?",
    );
    with(
        unix,
        r#"arp {;device_include = "a";device_exclude = "b";}"#,
        "",
    );
    let json = r#"stage.json {;expressions = {"log-level" = ""};}"#;
    forwarding("loki.process", json, "gets no value");
    let time = r#"stage.timestamp {;source = "t";format = "unix";}"#;
    forwarding("loki.process", time, "names no part of a time");
}

#[test]
fn differences_are_printed_and_refuse_nothing() {
    let config = |inside: &str| {
        format!("prometheus.scrape \"a\" {{;targets = [];forward_to = [];{inside};}}")
    };
    let (code, errors) = validate(&config("enable_protobuf_negotiation = true"), &["--strict"]);
    assert_eq!(code, Some(0));
    assert!(
        errors.starts_with("Differs from Alloy: a.alloy:4:1: "),
        "{errors}"
    );
    let without = validate(&config(""), &[]);
    assert_eq!(without, (Some(0), String::new()));
}

#[test]
fn a_difference_that_changes_no_series_is_printed_on_request() {
    let config = "prometheus.scrape \"a\" {;targets = [];forward_to = [];}";
    assert_eq!(validate(config, &[]), (Some(0), String::new()));
    let (code, errors) = validate(config, &["--differences"]);
    assert!(
        code == Some(0)
            && errors.starts_with("This agent follows Grafana Alloy 1.23.\nDiffers from Alloy: "),
        "{errors}"
    );
}

#[test]
fn a_batch_limit_that_exporters_undo_gets_a_warning() {
    for (inside, warning) in [
        ("send_batch_max_size = 2000", "sending_queue > batch"),
        ("send_batch_max_size = 8192", ""),
        ("send_batch_max_size = 0", ""),
        ("send_batch_size = 100", ""),
    ] {
        let config = format!("otelcol.processor.batch \"a\" {{;{inside};output {{ }};}}");
        check(&config, warning);
    }
}

/// Returns a block with these blocks inside each other, and the attributes in the last one. `line` is one of `alloy_names.txt`.
fn with_names(number: usize, line: &str) -> String {
    let (path, attributes) = line.split_once(':').expect("a line has a colon");
    let mut names = path.split(' ');
    let mut text = format!("{} \"n{number}\" {{;", names.next().unwrap_or_default());
    text.extend(names.map(|block| format!("{block} {{;")));
    text.extend(
        attributes
            .split_whitespace()
            .map(|name| format!("{name} = null;")),
    );
    text + &"};".repeat(path.split(' ').count())
}

#[test]
#[cfg(all(feature = "cloud", feature = "kubernetes", feature = "otelcol"))]
fn every_name_of_alloy_is_known() {
    let unknown = |config: &str| {
        let is_unknown = |line: &&str| {
            line.contains("unrecognized") || line.contains("cannot find the definition")
        };
        Vec::from_iter(
            validate(config, &[])
                .1
                .lines()
                .filter(is_unknown)
                .map(str::to_owned),
        )
    };
    let lines = include_str!("../fixtures/alloy_names.txt").lines();
    let lines: Vec<&str> = lines.filter(|line| !line.starts_with('#')).collect();
    let component = |line: &str| line.split([' ', ':']).next().map(str::to_owned);
    for lines in lines.chunk_by(|one, other| component(one) == component(other)) {
        let config: String = lines
            .iter()
            .enumerate()
            .map(|(number, line)| with_names(number, line))
            .collect();
        assert_eq!(unknown(&config), [""; 0], "{}", lines[0]);
    }
    for typed in [
        "loki.write endpoint: ur",
        "loki.write endpoin:",
        "loki.writ:",
    ] {
        assert_eq!(unknown(&with_names(0, typed)).len(), 1, "{typed}");
    }
}
