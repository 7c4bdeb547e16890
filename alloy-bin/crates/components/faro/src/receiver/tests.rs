//! Tests of the component from the point of view of a web page.

use std::io::Write as _;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

use super::arguments::{Arguments, Output};
use super::*;
use alloy_component::{Component, ConsumeError, Consumer, Health};
use alloy_formats::telemetry::{LogBatch, OtlpBatch};
use alloy_otlp_core::print_otlp;
use alloy_server::Listener;
use alloy_testing::otlp::decode;

/// Payloads, and the lines that the code of Alloy 1.18 makes of them. The first two are what the SDK
/// 2.13.0 has sent from Chromium.
const LINES: &str = include_str!("../../fixtures/lines.json");

#[derive(Deserialize)]
struct Case {
    payload: Box<RawValue>,
    logfmt: Vec<String>,
    json: Vec<String>,
}

fn cases() -> Vec<Case> {
    serde_json::from_str(LINES).unwrap()
}

/// A receiver of logs and traces, which may be full.
#[derive(Default)]
struct Taker {
    is_full: AtomicBool,
    logs: Mutex<Vec<LogBatch>>,
    traces: Mutex<Vec<OtlpBatch>>,
}

impl Taker {
    fn room(&self) -> Result<(), ConsumeError> {
        let full = || ConsumeError::Full {
            by: "taker".to_owned(),
            reason: "it is a test".to_owned(),
        };
        if self.is_full.load(Relaxed) {
            Err(full())
        } else {
            Ok(())
        }
    }

    /// Returns the labels, the time and the text of each line.
    fn lines(&self) -> Vec<(String, i64, String)> {
        let logs = self.logs.lock().unwrap();
        let streams = logs.iter().flat_map(|batch| &batch.streams);
        let lines = streams.flat_map(|stream| {
            stream.entries.iter().map(|entry| {
                let text = String::from_utf8(entry.line.to_vec()).unwrap();
                (stream.labels.as_ref().to_string(), entry.timestamp_ns, text)
            })
        });
        lines.collect()
    }

    fn texts(&self) -> Vec<String> {
        self.lines().into_iter().map(|(_, _, text)| text).collect()
    }
}

#[async_trait]
impl Consumer<LogBatch> for Taker {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        self.room()?;
        self.logs.lock().unwrap().push(batch.clone());
        Ok(())
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Taker {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        self.traces.lock().unwrap().push(batch.clone());
        Ok(())
    }
}

/// A running component.
struct Page {
    address: SocketAddr,
    taker: Arc<Taker>,
    component: Arc<Receiver>,
    health: Health,
    stop: CancellationToken,
}

impl Page {
    async fn open(arguments: &str) -> Page {
        let mut arguments: Arguments =
            decode(&format!("output {{ }}\n{arguments}")).unwrap_or_else(|error| panic!("{error}"));
        let taker = Arc::new(Taker::default());
        arguments.output = Output {
            logs: vec![taker.clone()],
            traces: vec![taker.clone()],
        };
        let health = Health::default();
        let component =
            Arc::new(Receiver::new(arguments, "faro.receiver.a".into(), health.clone()).unwrap());
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.address().unwrap();
        let stop = CancellationToken::new();
        tokio::spawn({
            let (component, stop) = (component.clone(), stop.clone());
            async move { component.serve_on(listener, stop).await }
        });
        Page {
            address,
            taker,
            component,
            health,
            stop,
        }
    }

    /// Sends a request. Returns the status and the answer in lower case.
    async fn say(&self, method: &str, headers: &[(&str, &str)], body: &[u8]) -> (u16, String) {
        let length = body.len().to_string();
        let all = [
            &[
                ("host", "x"),
                ("connection", "close"),
                ("content-length", &length),
            ],
            headers,
        ]
        .concat();
        let head: String = all
            .iter()
            .map(|(name, value)| format!("{name}: {value}\r\n"))
            .collect();
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let request = [
            format!("{method} /collect HTTP/1.1\r\n{head}\r\n").as_bytes(),
            body,
        ]
        .concat();
        // The answer may arrive before the whole request was sent.
        let _ = stream.write_all(&request).await;
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer).await;
        let answer = String::from_utf8(answer).unwrap().to_lowercase();
        let status = answer
            .split(' ')
            .nth(1)
            .unwrap_or_else(|| panic!("no answer: {answer:?}"));
        (status.parse().unwrap(), answer)
    }

    async fn post(&self, body: &str) -> u16 {
        self.say("POST", &[], body.as_bytes()).await.0
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

#[tokio::test]
async fn lines_and_spans_are_those_that_alloy_makes() {
    for format in ["logfmt", "json"] {
        let page = Page::open(&format!("log_format = \"{format}\"")).await;
        let mut expected = Vec::new();
        for case in cases() {
            assert_eq!(page.post(case.payload.get()).await, 202);
            expected.extend(if format == "json" {
                case.json
            } else {
                case.logfmt
            });
        }
        assert_eq!(page.taker.texts(), expected);
        assert!(
            page.taker
                .lines()
                .is_sorted_by_key(|(_, time_ns, _)| *time_ns)
        );
        let traces = page.taker.traces.lock().unwrap();
        let [batch] = &traces[..] else {
            panic!("one message has spans")
        };
        let printed = print_otlp(batch);
        assert_eq!(batch.items, 1);
        for part in [
            "shop",
            "@opentelemetry/instrumentation-fetch",
            "533ade87a18c634a00dacd2049661f25",
        ] {
            assert!(printed.contains(part), "{part} is not in {printed}");
        }
    }
}

#[tokio::test]
async fn labels_are_fixed_or_those_of_the_line() {
    let body = r#"{"logs": [{"message": "a"}], "events": [{"name": "b"}], "meta": {"app": {"name": "shop"}}}"#;
    let page =
        Page::open(r#"extra_log_labels = {env = "test", kind = "", app_name = "", none = ""}"#)
            .await;
    assert_eq!(page.post(body).await, 202);
    let labels: Vec<String> = page
        .taker
        .lines()
        .into_iter()
        .map(|(labels, ..)| labels)
        .collect();
    let expected = |kind| format!("{{app_name=\"shop\", env=\"test\", kind=\"{kind}\"}}");
    assert_eq!(labels, [expected("log"), expected("event")]);

    let page = Page::open("extra_log_labels = {none = \"\"}").await;
    assert_eq!(page.post(body).await, 202);
    assert_eq!(
        page.taker.lines()[0].0,
        "{job=\"faro.receiver.a\"}",
        "Loki refuses lines without labels"
    );
}

#[tokio::test]
async fn a_page_is_told_to_try_again_if_a_receiver_has_no_room() {
    let page = Page::open("server {\ncors_allowed_origins = [\"*\"]\n}").await;
    let body = r#"{"logs": [{"message": "a"}]}"#;
    page.taker.is_full.store(true, Relaxed);
    let (status, answer) = page
        .say("POST", &[("origin", "https://shop")], body.as_bytes())
        .await;
    assert!(
        status == 503 && answer.contains("retry-after: 2"),
        "{answer}"
    );
    assert!(
        answer.contains("access-control-expose-headers: retry-after"),
        "{answer}"
    );
    assert_eq!(
        page.health.trouble().as_deref(),
        Some("taker has no room: it is a test")
    );
    page.taker.is_full.store(false, Relaxed);
    assert_eq!(page.post(body).await, 202);
    assert_eq!((page.taker.texts().len(), page.health.trouble()), (1, None));
    let mut metrics = alloy_formats::telemetry::Page::default();
    page.component.collect(&mut metrics);
    let metrics = metrics.render();
    for line in [
        "faro_receiver_logs_total 1",
        "faro_receiver_exporter_errors_total{exporter=\"logs exporter\"} 1",
        "faro_receiver_request_duration_seconds_count{status_code=\"202\"} 1",
        "faro_receiver_rate_limiter_requests_total{allowed=\"true\"} 2",
    ] {
        assert!(metrics.contains(line), "{line} is not in\n{metrics}");
    }
}

#[tokio::test]
async fn only_pages_of_allowed_origins_may_send_and_the_sdks_headers_are_allowed() {
    let page = Page::open("server {\ncors_allowed_origins = [\"https://*.shop\"]\n}").await;
    let ask = async |origin| {
        let asked = "content-type,idempotency-key,x-faro-session-id";
        let headers = [
            ("origin", origin),
            ("access-control-request-method", "POST"),
            ("access-control-request-headers", asked),
        ];
        page.say("OPTIONS", &headers, b"").await
    };
    let (status, answer) = ask("https://www.shop").await;
    assert!(
        status == 204 && answer.contains("access-control-allow-origin: https://www.shop"),
        "{answer}"
    );
    let allowed = answer
        .lines()
        .find(|line| line.starts_with("access-control-allow-headers"))
        .unwrap();
    for name in [
        "content-type",
        "idempotency-key",
        "x-faro-session-id",
        "x-api-key",
        "traceparent",
    ] {
        assert!(allowed.contains(name), "{allowed}");
    }
    assert!(
        !ask("https://other")
            .await
            .1
            .contains("access-control-allow-origin")
    );
    let closed = Page::open("").await;
    assert_eq!(
        closed
            .say("OPTIONS", &[("origin", "https://www.shop")], b"")
            .await
            .0,
        405
    );
}

#[tokio::test]
async fn what_is_wrong_or_too_much_is_refused_with_the_reason() {
    let limits = "max_allowed_payload_size = \"64KiB\"\nrate_limiting {\nenabled = false\n}";
    let page = Page::open(&format!("server {{\napi_key = \"key\"\n{limits}\n}}")).await;
    let gzip = |plain: &[u8]| {
        let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        packer.write_all(plain).unwrap();
        packer.finish().unwrap()
    };
    let (key, packed) = (("x-api-key", "key"), ("content-encoding", "gzip"));
    let good =
        br#"{"logs": [{"message": "cut inside \ud83d", "timestamp": null}], "events": null}"#;
    // Each of the many lines repeats the long name.
    let name = "x".repeat(1000);
    let many = format!(
        r#"{{"logs": [{}{{}}], "meta": {{"app": {{"name": "{name}"}}}}}}"#,
        "{},".repeat(1000)
    );
    for (headers, body, status, reason) in [
        (&[][..], good.to_vec(), 401, "x-api-key is missing or wrong"),
        (
            &[("x-api-key", "kex")],
            good.to_vec(),
            401,
            "x-api-key is missing or wrong",
        ),
        (&[key], b"{".to_vec(), 400, "no payload of the faro sdk"),
        (
            &[key],
            br#"{"logs": [5]}"#.to_vec(),
            400,
            "no payload of the faro sdk",
        ),
        (
            &[key],
            br#"{"logs": [{}], "traces": {"resourceSpans": 5}}"#.to_vec(),
            400,
            "traces: ",
        ),
        (
            &[key],
            vec![b' '; 70_000],
            413,
            "more than 65536 bytes (max_allowed_payload_size)",
        ),
        (
            &[key, packed],
            gzip(&[b' '; 70_000]),
            413,
            "more than 65536 bytes (max_allowed_payload_size)",
        ),
        (
            &[key, packed],
            good.to_vec(),
            400,
            "not compressed as it says",
        ),
        (
            &[key, ("content-encoding", "br")],
            good.to_vec(),
            415,
            "\"br\" is not supported",
        ),
        (
            &[key],
            many.into_bytes(),
            413,
            "the lines of the request have more than 262144 bytes",
        ),
    ] {
        let (got, answer) = page.say("POST", headers, &body).await;
        assert!(
            got == status && answer.contains(reason),
            "{status} {reason}: {answer}"
        );
    }
    assert!(page.taker.texts().is_empty());
    assert_eq!(page.say("POST", &[key, packed], &gzip(good)).await.0, 202);
    assert_eq!(page.say("GET", &[key], b"").await.0, 405);
    assert!(
        page.taker.texts()[0].contains(r#"message="cut inside \ufffd""#),
        "{:?}",
        page.taker.texts()
    );
}

#[tokio::test]
async fn the_rate_is_limited_for_all_or_for_each_application() {
    let limit = |strategy| {
        format!("server {{\nrate_limiting {{\nrate = 0.001\nburst_size = 2\n{strategy}\n}}\n}}")
    };
    let of = |name: &str| format!(r#"{{"logs": [{{}}], "meta": {{"app": {{"name": "{name}"}}}}}}"#);
    let answers = async |page: &Page| {
        let mut answers = Vec::new();
        for name in ["a", "a", "a", "b"] {
            answers.push(page.post(&of(name)).await);
        }
        answers
    };
    let all = Page::open(&limit("")).await;
    assert_eq!(answers(&all).await, [202, 202, 429, 429]);
    assert!(all.say("POST", &[], b"").await.1.contains("retry-after: "));
    let each = Page::open(&limit("strategy = \"per_app\"")).await;
    assert_eq!(answers(&each).await, [202, 202, 429, 202]);
}

#[test]
fn what_is_wrong_in_the_block_is_said() {
    let decoded = |text: &str| decode::<Arguments>(&format!("output {{ }}\n{text}"));
    for (text, expected) in [
        (
            "log_format = \"xml\"",
            "expected one of \"logfmt\", \"json\"",
        ),
        (
            "server {\nmax_allowed_payload_size = \"1GiB\"\n}",
            "must be above zero and at most 64MiB",
        ),
        (
            "server {\nrate_limiting {\nrate = 0\n}\n}",
            "rate: must be above zero",
        ),
        (
            "server {\nrate_limiting {\nburst_size = 0.5\n}\n}",
            "burst_size: must be at least 1",
        ),
    ] {
        let error = decoded(text).err().unwrap_or_default();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let listen = |text: &str| {
        decoded(text)
            .unwrap_or_else(|error| panic!("{error}"))
            .server
            .listen
    };
    assert_eq!(
        listen("server {\nlisten_address = \"127.0.0.1\"\nlisten_port = 12347\n}"),
        listen("")
    );
    assert!(decode::<Arguments>("").is_err_and(|error| error.contains("output")));
}

/// The map was made by esbuild. The places are those that Alloy's library finds.
#[tokio::test]
async fn stack_traces_have_the_places_in_the_source_files() {
    let folder = tempfile::tempdir().unwrap();
    let built = folder.path().join("1.2/js");
    std::fs::create_dir_all(&built).unwrap();
    std::fs::write(
        built.join("main.js.map"),
        include_str!("../../fixtures/main.js.map"),
    )
    .unwrap();
    let location = format!(
        "location {{\npath = \"{}/{{{{ .Release }}}}\"\nminified_path_prefix = \"http://shop.test/\"\n}}",
        folder.path().display()
    );
    let page = Page::open(&format!("sourcemaps {{\n{location}\n}}")).await;
    let frame = |file: &str, line, column| {
        format!(
            r#"{{"function": "f", "filename": "http://{file}", "lineno": {line}, "colno": {column}}}"#
        )
    };
    let frames = [
        frame("shop.test/js/main.js", 1, 188),
        frame("shop.test/js/main.js?v=7", 1, 305),
        frame("shop.test/js/main.js", 7, 1),
        frame("shop.test/../../1.2/js/main.js", 1, 188),
        frame("other.test/js/main.js", 1, 188),
    ];
    let body = format!(
        r#"{{"exceptions": [{{"type": "RangeError", "value": "no cart", "stacktrace": {{"frames": [{}]}}}}],
            "meta": {{"app": {{"release": "../1.2"}}}}}}"#,
        frames.join(",")
    );
    assert_eq!(page.post(&body).await, 202);
    let text = page.taker.texts().remove(0);
    let stack = text
        .split("stacktrace=\"")
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap();
    let expected = [
        "RangeError: no cart",
        "at ? (http://shop.test/cart.ts:10:10)",
        "at checkCart (http://shop.test/main.ts:5:11)",
        "at f (http://shop.test/js/main.js:7:1)",
        "at f (http://shop.test/../../1.2/js/main.js:1:188)",
        "at f (http://other.test/js/main.js:1:188)",
    ];
    assert_eq!(stack.split("\\n  ").collect::<Vec<_>>(), expected);
}
