//! Each argument that becomes the value of a header takes the bytes that Go's clients take, and `validate` refuses the others.
#![cfg(all(feature = "cloud", feature = "kubernetes", feature = "otelcol"))]

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::{Arc, Mutex};

use alloy_bin::testing::process::{Flags, Process, free_addresses};
use alloy_bin::testing::wait::until;
use axum::http::{HeaderMap, Uri};

use crate::no_clouds::start_without_clouds;

/// `URL` and `HOST` stand for the server, `VALUE` for the value, and `; ` ends a line.
#[rustfmt::skip]
const BLOCKS: [&str; 14] = [
    r#"discovery.http "a" {; url = "URL"; http_headers = {"X-Town" = ["VALUE"]}; }"#,
    r#"discovery.http "b" {; url = "URL"; bearer_token = "VALUE"; }"#,
    r#"discovery.consul "a" {; server = "URL"; token = "VALUE"; }"#,
    r#"remote.http "a" {; url = "URL"; headers = {"X-Town" = "VALUE"}; }"#,
    r#"remote.http "b" {; url = "URL"; client {; authorization {; credentials = "VALUE"; }; }; }"#,
    r#"mimir.rules.kubernetes "a" {; address = "URL"; tenant_id = "VALUE"; client {; api_server = "URL"; }; }"#,
    r#"prometheus.scrape "a" {; targets = [{"__address__" = "HOST"}]; forward_to = []; EACH_SECOND; http_headers = {"X-Town" = ["VALUE"]}; }"#,
    r#"prometheus.exporter.blackbox "a" {; config = "modules: {m: {prober: http, http: {headers: {X-Town: \"VALUE\"}}}}"; target {; name = "a"; address = "URL"; module = "m"; }; }; prometheus.scrape "b" {; targets = prometheus.exporter.blackbox.a.targets; forward_to = []; EACH_SECOND; }"#,
    r#"prometheus.scrape "c" {; targets = [{"__address__" = "HOST"}]; forward_to = [prometheus.remote_write.c.receiver]; EACH_SECOND; }; prometheus.remote_write "c" {; endpoint {; url = "URL"; headers = {"X-Town" = "VALUE"}; }; }"#,
    r#"loki.source.file "a" {; targets = [{"__path__" = "FILE"}]; forward_to = [loki.write.a.receiver]; }; loki.write "a" {; endpoint {; url = "URL"; tenant_id = "VALUE"; }; }"#,
    r#"loki.source.file "b" {; targets = [{"__path__" = "FILE"}]; forward_to = [loki.write.b.receiver]; }; loki.write "b" {; endpoint {; url = "URL"; headers = {"X-Town" = "VALUE"}; }; }"#,
    r#"loki.source.file "c" {; targets = [{"__path__" = "FILE"}]; forward_to = [otelcol.receiver.loki.c.receiver]; }; otelcol.receiver.loki "c" {; output {; logs = [otelcol.exporter.otlphttp.c.input]; }; }; otelcol.exporter.otlphttp "c" {; client {; endpoint = "URL"; headers = {"X-Town" = "VALUE"}; }; }"#,
    r#"loki.source.file "d" {; targets = [{"__path__" = "FILE"}]; forward_to = [otelcol.receiver.loki.d.receiver]; }; otelcol.receiver.loki "d" {; output {; logs = [otelcol.exporter.otlphttp.d.input]; }; }; otelcol.exporter.otlphttp "d" {; client {; endpoint = "URL"; auth = otelcol.auth.headers.d.handler; }; }; otelcol.auth.headers "d" {; header {; key = "X-Town"; value = "VALUE"; }; }"#,
    r#"pyroscope.scrape "a" {; targets = [{"__address__" = "HOST", "service_name" = "a"}]; forward_to = [pyroscope.write.a.receiver]; scrape_interval = "2s"; }; pyroscope.write "a" {; endpoint {; url = "URL"; headers = {"X-Town" = "VALUE"}; }; }"#,
];

fn filled(block: &str, host: &str, file: &str, value: &str) -> String {
    let each_second = r#"scrape_interval = "1s"; scrape_timeout = "1s""#;
    let text = format!("{block}; ").replace("EACH_SECOND", each_second);
    text.replace("URL", "http://HOST")
        .replace("HOST", host)
        .replace("VALUE", value)
        .replace("FILE", file)
        .replace("; ", "\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_letter_with_an_accent_reaches_the_server() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let noted = seen.clone();
    let answer = move |uri: Uri, headers: HeaderMap| async move {
        let values = headers.values().map(|value| value.as_bytes().to_vec());
        noted.lock().unwrap().extend(values);
        match uri.path().contains("pprof") {
            true => "\x0a\x04\x08\x01\x10\x02",
            false => r#"{"metadata": {"resourceVersion": "1"}, "items": []}"#,
        }
    };
    tokio::spawn(async { axum::serve(listener, axum::Router::new().fallback(answer)).await });

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("app.log");
    std::fs::write(&file, "a line\n").unwrap();
    let value = |index| format!("Malmö-{index}");
    let blocks = BLOCKS.iter().enumerate();
    let text =
        blocks.map(|(index, block)| filled(block, &host, file.to_str().unwrap(), &value(index)));
    let flags = Flags {
        config: folder.path().join("config.alloy"),
        folder: folder.path().to_owned(),
        name: "one",
        address: free_addresses(1).unwrap()[0],
        join: &[],
    };
    std::fs::write(&flags.config, String::from_iter(text)).unwrap();
    let agent = Process::start(start_without_clouds(&flags)).unwrap();
    for (index, block) in BLOCKS.iter().enumerate() {
        let is_it = |seen: &Vec<u8>| seen.ends_with(value(index).as_bytes());
        until(block, [&agent], || seen.lock().unwrap().iter().any(is_it));
    }
}

#[test]
fn validate_refuses_a_control_character() {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.alloy");
    let loads = |block, value| {
        std::fs::write(&config, filled(block, "127.0.0.1:1", "app.log", value)).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_alloy"));
        let output = command.arg("validate").arg(&config).output().unwrap();
        output.status.success()
    };
    for block in BLOCKS {
        assert!(loads(block, "a-b"), "{block}");
        // YAML would fold a line break, so the probe gets its escape.
        let line_break = if block.contains("blackbox") {
            r"a\\nb"
        } else {
            r"a\nb"
        };
        assert!(!loads(block, line_break), "{block}");
    }
}

#[test]
fn no_command_shows_a_value_that_is_written_into_a_name_or_an_address() {
    let said = |command: &mut Command| {
        let output = command.output().unwrap();
        assert!(!output.status.success());
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let alloy = || Command::new(env!("CARGO_BIN_EXE_alloy"));
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("config.alloy");
    for block in BLOCKS.iter().filter(|block| block.contains("X-Town")) {
        let text = filled(block, "127.0.0.1:1", "app.log", "a");
        std::fs::write(&config, text.replace("X-Town", "X-Town:hush")).unwrap();
        let text = said(alloy().arg("validate").arg(&config));
        assert!(
            text.contains("\"X-Town:\" is not a header's name") && !text.contains("hush"),
            "{text}"
        );
    }
    let host = free_addresses(1).unwrap()[0].to_string();
    for url in ["http://me:hush@HOST", "http://HOST/?key=hush"] {
        let text = said(alloy().args(["doctor", "--url", &url.replace("HOST", &host)]));
        assert!(text.contains(&host) && !text.contains("hush"), "{text}");
    }
}
