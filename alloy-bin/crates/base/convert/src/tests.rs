//! Conversions without the check of the components. `alloy-bin/tests/system/convert.py` runs results.

use std::path::{Path, PathBuf};

use alloy_config::syntax::{Diagnostics, Sources};

use crate::Format::{Prometheus, Promtail, Vmagent};
use crate::{Clustering, Format, Machine, Options, convert};

mod moving;

const WRITE: &str = "remote_write: [{url: 'http://store'}]\n";
const CLIENT: &str = "clients: [{url: 'http://store'}]\n";
const FILES: &str = "static_configs: [{labels: {__path__: /a}}]";

/// A result with single spaces instead of its layout, and its messages.
struct Converted {
    text: Option<String>,
    messages: Vec<String>,
    rendered: String,
}

/// The files and the variables of a test, by their names.
struct Fake<'a>(&'a [(&'a str, &'a str)]);

impl Machine for Fake<'_> {
    fn find(&self, glob: &Path) -> Result<Vec<PathBuf>, String> {
        let start = glob.to_str().unwrap().trim_end_matches('*');
        let found = self.0.iter().filter(|(path, _)| path.starts_with(start));
        Ok(found.map(|(path, _)| path.into()).collect())
    }

    fn read(&self, path: &Path) -> Result<String, String> {
        let found = self.0.iter().find(|(name, _)| Path::new(name) == path);
        Ok(found.ok_or("cannot read it")?.1.to_owned())
    }

    fn has_variable(&self, name: &str) -> bool {
        self.read(Path::new(name)).is_ok()
    }
}

fn converted(format: Format, extra_args: &str, original: &str) -> Converted {
    converted_on(&Fake(&[]), Clustering::Off, format, extra_args, original)
}

fn converted_on(
    machine: &Fake<'_>,
    clustering: Clustering,
    format: Format,
    extra_args: &str,
    original: &str,
) -> Converted {
    let options = Options {
        format,
        extra_args,
        folder: Path::new("/etc/old"),
        bypass_errors: false,
        clustering,
        machine,
    };
    let mut sources = Sources::default();
    let check = |_: &str| (Sources::default(), Diagnostics::default());
    let conversion = convert("old.yml", original, &options, &check, &mut sources);
    let messages = conversion.diagnostics.iter().map(|found| {
        let line = sources.location(found.span).line;
        format!("{:?} {line}: {}", found.severity, found.message)
    });
    let compact = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    Converted {
        text: conversion.text.map(compact),
        messages: messages.collect(),
        rendered: conversion.diagnostics.render(&sources),
    }
}

#[track_caller]
fn check_result(format: Format, extra_args: &str, original: &str, expected: &str) {
    let Converted { text, messages, .. } = converted(format, extra_args, original);
    let text = text.unwrap_or_else(|| panic!("{messages:?}"));
    assert!(text.contains(expected), "{expected}\nis not in\n{text}");
}

/// Checks that the only message begins with `expected`, and that there is a result unless it is an error.
#[track_caller]
fn check_message(format: Format, original: &str, expected: &str) {
    let Converted { text, messages, .. } = converted(format, "", original);
    assert!(
        matches!(&messages[..], [only] if only.starts_with(expected)),
        "{messages:?}"
    );
    assert_eq!(text.is_none(), expected.starts_with("Error"));
}

fn prometheus_job(settings: &str) -> String {
    format!("{WRITE}scrape_configs:\n- job_name: a\n  {settings}\n")
}

fn promtail_job(settings: &str) -> String {
    format!("{CLIENT}scrape_configs:\n- job_name: a\n  {settings}\n")
}

#[test]
fn the_files_of_clouds_become_absolute() {
    for login in [
        "azuread: {workload_identity: {token_file_path: a}}",
        "google_iam: {credentials_file: a}",
    ] {
        let original = format!(
            "scrape_configs: [{{job_name: a, static_configs: [{{targets: [a]}}]}}]\nremote_write: [{{url: 'http://store', {login}}}]"
        );
        check_result(Prometheus, "", &original, "= \"/etc/old/a\"");
    }
}

#[test]
fn the_defaults_are_those_of_prometheus() {
    let check = |global: &str, job: &str, expected: &str| {
        let original = format!("{}global: {{{global}}}", prometheus_job(job));
        check_result(Prometheus, "", &original, expected);
    };
    check(
        "",
        "",
        r#"scrape_interval = "1m" metric_name_validation_scheme = "utf8" honor_metadata = true"#,
    );
    check("", "", "send_exemplars = false");
    check(
        "scrape_interval: 5s",
        "scrape_interval: 1d",
        r#""24h" scrape_timeout = "5s""#,
    );
    check(
        "scrape_timeout: 30s",
        "scrape_interval: 20s",
        r#""20s" scrape_timeout = "20s""#,
    );
    check(
        "sample_limit: 5, label_limit: 6",
        "sample_limit: 7",
        "sample_limit = 7 label_limit = 6",
    );
    check(
        "",
        "tls_config: {ca_file: ./ca.pem}",
        r#"ca_file = "/etc/old/ca.pem""#,
    );
}

#[test]
fn every_job_gets_a_label_of_its_own() {
    let names = ["a-b", "a_b_2", "a.b", "'null'", "9", "日本"];
    let jobs = names.map(|name| format!("- job_name: {name}\n")).concat();
    for label in ["a_b", "a_b_2", "a_b_3", "job_null", "job_9", "job"] {
        let expected = format!("prometheus.scrape \"{label}\" {{");
        check_result(
            Prometheus,
            "",
            &format!("scrape_configs:\n{jobs}"),
            &expected,
        );
    }
}

#[test]
fn a_setting_that_is_not_converted_is_reported_with_its_line() {
    let check = |job: &str, expected| check_message(Prometheus, &prometheus_job(job), expected);
    check(
        "eureka_sd_configs: [{}]",
        r#"Error 4: "eureka_sd_configs" cannot be converted"#,
    );
    check("metric_path: /a", r#"Error 4: unknown key "metric_path""#);
    check(
        "tls_config:\n    ca_fil: a",
        r#"Error 5: unknown key "ca_fil""#,
    );
    check("scrape_interval: 5", "Error 4: expected a duration");
    check("static_configs: {targets: [a]}", "Error 4: expected a list");
    check("job_name: b", "Error 4: cannot read the YAML: the key");
    check(
        "scheme: {{ scheme }}",
        "Error 4: cannot read the YAML: a key must be text",
    );
    check("\n- job_name: a", r#"Error 5: the job "a" is repeated"#);
    check(
        "\nrule_files: [a]",
        r#"Warning 5: "rule_files" is not converted"#,
    );
    check(
        "\nremote_read: [{url: a}]",
        r#"Warning 5: "remote_read" is a setting of the server"#,
    );
    check("\n---\na: b", "Warning 6: only the first document");
    check(
        "relabel_configs: [{action: labeldrop, regex: j.*}]",
        "Warning 4: targets from which",
    );
    check(
        "relabel_configs: [{target_label: job, replacement: ''}]",
        "Warning 4: targets from which",
    );
    check("metrics_path: /%{A}", "Warning 4: %{...} stays literal");
    check_message(
        Prometheus,
        "// A comment.\nlogging {\n\tlevel = \"info\"\n}\n",
        "Error 1: this file is in the agent's own language",
    );
    check_message(
        Prometheus,
        "scrape_configs: [{job_name: a}]",
        "Warning 1: the file has no remote_write",
    );
    check_message(Prometheus, "", "Error 1: the file has no scrape_configs");
    check_message(
        Prometheus,
        CLIENT,
        "Error 1: this is a configuration of Promtail",
    );

    let check = |job: &str, expected| check_message(Promtail, &promtail_job(job), expected);
    let stage = |stage: &str| format!("{FILES}\n  pipeline_stages:\n  - {stage}");
    check("gelf: {}", r#"Error 4: "gelf" cannot be converted"#);
    check("", "Error 3: this job has no source");
    check(
        &format!("{FILES}\n  journal: {{}}"),
        r#"Warning 5: "journal" has no effect"#,
    );
    check(
        "static_configs: [{labels: {__path__: '${HOME}'}}]",
        "Warning 4: ${...} stays literal",
    );
    check(&stage("jsn: {}"), r#"Error 6: unknown stage "jsn""#);
    check(
        &stage("json:\n    source: a"),
        "Error 7: a stage must have one key",
    );
    check(
        &stage("output: {source: a, b: c}"),
        r#"Warning 6: unknown key "b""#,
    );
}

#[test]
fn variables_become_calls() {
    let check = |value: &str, expected: &str| {
        let original = promtail_job(&format!(
            "static_configs: [{{labels: {{__path__: {value}}}}}]"
        ));
        let expected = format!("\"__path__\" = {expected}");
        check_result(Promtail, "-config.expand-env", &original, &expected);
    };
    check("${A}", r#"sys.env("A")}"#);
    check(
        "/${A}/${B,,}",
        r#""/" + sys.env("A") + "/" + string.to_lower(sys.env("B"))"#,
    );
    check(
        "${A:-${B=b}}",
        r#"coalesce(sys.env("A"), coalesce(sys.env("B"), "b"))"#,
    );
    check(r#"${A:-"a"}"#, r#"coalesce(sys.env("A"), "a")"#);
    check(r"'$A $${B} \\d \w'", r"`$A ${B} \d \w`");

    let original = promtail_job("journal: {json: ${A}, path: ${B#b}}");
    let messages = converted(Promtail, "--config.expand-env=true", &original).messages;
    assert_eq!(
        messages,
        ["Error 4: this form of a variable cannot be converted"]
    );
}

#[test]
fn a_variable_in_a_url_implies_the_flag_unless_the_flag_is_given() {
    let original =
        format!("clients:\n- url: http://${{A}}\nscrape_configs: [{{job_name: a, {FILES}}}]");
    check_message(Promtail, &original, "Warning 2: this URL has a variable");
    check_result(Promtail, "", &original, r#""http://" + sys.env("A")"#);
    check_result(
        Promtail,
        "-config.expand-env=false",
        &original,
        r#""http://${A}""#,
    );
}

#[test]
fn the_flags_of_promtail_have_priority() {
    let check = |flags, expected| check_result(Promtail, flags, &promtail_job(FILES), expected);
    check("", r#"legacy_positions_file = "/var/log/positions.yaml""#);
    check("-positions.file /p", r#"legacy_positions_file = "/p""#);
    check(
        "--client.external-labels=a=1,b=2",
        r#"{"a" = "1", "b" = "2"}"#,
    );
    check(
        "-client.url=http://u:p%40@b/",
        r#"url = "http://b/" basic_auth { username = "u" password = "p@" }"#,
    );
    check("-log.level=debug", r#"logging { level = "debug" }"#);
    assert_eq!(
        converted(Promtail, "-stdin", &promtail_job(FILES)).text,
        None
    );
}

#[test]
fn promtail_reads_the_pods_of_its_node_and_makes_labels_of_geoip() {
    let pods = promtail_job("kubernetes_sd_configs: [{role: pod}]");
    check_result(
        Promtail,
        "",
        &pods,
        r#"field = "spec.nodeName=" + coalesce("#,
    );
    let geoip = promtail_job(&format!(
        "{FILES}\n  pipeline_stages: [{{geoip: {{db_type: asn}}}}]"
    ));
    check_result(
        Promtail,
        "",
        &geoip,
        r#"stage.labels { values = {"geoip_autonomous_system_number" = """#,
    );
}

#[test]
fn line_ends_and_a_byte_order_mark_change_nothing() {
    let original =
        prometheus_job("bearer_token: |\n    a\n    b\n  tls_config: {min_version: TLS10}");
    let expected = converted(Prometheus, "", &original);
    for end in ["\r\n", "\r"] {
        let found = converted(
            Prometheus,
            "",
            &format!("\u{feff}{}", original.replace('\n', end)),
        );
        assert_eq!(
            (&found.text, &found.rendered),
            (&expected.text, &expected.rendered)
        );
    }
}

#[test]
fn messages_show_no_values() {
    let job = "bearer_token: hunter2 # hunter2\n  basic_auth: {pasword: hunter2}\n  honor_labels: hunter2";
    let rendered = converted(Prometheus, "", &prometheus_job(job)).rendered;
    assert!(
        rendered.contains("  bearer_token: ****") && !rendered.contains("hunter2"),
        "{rendered}"
    );
}

#[test]
fn a_document_cannot_grow_beyond_its_limits() {
    let check = |original: &str, expected: &str| {
        let messages = converted(Prometheus, "", original).messages;
        assert!(
            messages.iter().any(|message| message.contains(expected)),
            "{messages:?}"
        );
    };
    let level = |at: usize| format!("a{at}: &a{at} [*a{0}, *a{0}]\n", at - 1);
    check(
        &format!("a0: &a0 x\n{}", (1..40).map(level).collect::<String>()),
        "exceeds the limits",
    );
    check(
        &format!("{}{}", "[".repeat(100), "]".repeat(100)),
        "exceeds the limits",
    );
    check("&a [*a]", "inside its own anchor");
    let group = format!(
        "{{targets: [{}], labels: {{a: {}}}}}",
        "a,".repeat(2000),
        "b".repeat(10_000)
    );
    check(
        &prometheus_job(&format!("static_configs: [{group}]")),
        "the labels of all targets exceed",
    );
}
