//! Tests of the component from the point of view of its senders.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use axum::body::Body;
use axum::http::{Request, Response};
use http_body_util::BodyExt as _;
use tokio::sync::{Notify, Semaphore};
use tower_service::Service as _;

use super::arguments::Arguments;
use super::*;
use alloy_component::{Component, ConsumeError, Consumer, Health, MetricsReceiver};
use alloy_config::syntax::{Sources, ast::Statement, parse};
use alloy_config::{Scope, decode_block};
use alloy_formats::telemetry::{Labels, Metadata, MetricType, Page, SampleBatch};
use alloy_formats::{
    REMOTE_WRITE_2_HEADERS, REMOTE_WRITE_HEADERS, RemoteWrite2Encoder, RemoteWriteEncoder, Sends,
    compress,
};

fn arguments(inside: &str) -> Result<Arguments, String> {
    let mut sources = Sources::default();
    let text = format!("prometheus.receive_http \"a\" {{\nforward_to = []\n{inside}\n}}");
    let id = sources.add("main.alloy", text);
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("it is a block")
    };
    decode_block(block, &Scope::default()).map_err(|diagnostics| diagnostics.render(&sources))
}

/// A receiver that accepts one batch for each permit. Without permits it refuses batches, or waits
/// until there is a permit.
struct Taker {
    permits: Semaphore,
    waits: bool,
    came: Notify,
    taken: Mutex<Vec<SampleBatch>>,
}

#[async_trait]
impl Consumer<SampleBatch> for Taker {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.came.notify_one();
        let permit = if self.waits {
            self.permits.acquire().await.ok()
        } else {
            self.permits.try_acquire().ok()
        };
        let Some(permit) = permit else {
            return Err(ConsumeError::Full {
                by: "taker".to_owned(),
                reason: "no permit".to_owned(),
            });
        };
        permit.forget();
        self.taken.lock().unwrap().push(batch.clone());
        Ok(())
    }
}

struct Api {
    taker: Arc<Taker>,
    health: Health,
    component: PushReceiver<RemoteWriteApi>,
}

impl Api {
    fn new(inside: &str, permits: usize, waits: bool) -> Api {
        let taker = Taker {
            permits: Semaphore::new(permits),
            waits,
            came: Notify::new(),
            taken: Mutex::default(),
        };
        let taker = Arc::new(taker);
        let mut arguments = arguments(inside).unwrap_or_else(|error| panic!("{error}"));
        arguments.forward_to = vec![taker.clone() as MetricsReceiver];
        let health = Health::default();
        let component = PushReceiver::new(
            arguments,
            "prometheus.receive_http.a".into(),
            health.clone(),
        )
        .unwrap();
        Api {
            taker,
            health,
            component,
        }
    }

    async fn send(&self, headers: &[(&str, &str)], body: impl Into<Body>) -> Response<Body> {
        let mut request = Request::post("/api/v1/metrics/write");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(body.into()).unwrap();
        self.component.router().call(request).await.unwrap()
    }

    /// Sends a request and returns the status and the text of the answer.
    async fn post(&self, headers: &[(&str, &str)], body: impl Into<Body>) -> (u16, String) {
        let answer = self.send(headers, body).await;
        let status = answer.status().as_u16();
        let text = answer.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(text.to_vec()).unwrap())
    }

    fn series(&self) -> Vec<String> {
        let taken = self.taker.taken.lock().unwrap();
        let series = taken
            .iter()
            .flat_map(SampleBatch::iter)
            .map(|sample| sample.labels.to_string());
        let mut series: Vec<String> = series.collect();
        series.sort();
        series
    }
}

fn batch(names: &[&str]) -> SampleBatch {
    let mut batch = SampleBatch::new(0);
    for name in names {
        batch.push([("__name__", *name)], 5, 1.0);
    }
    let metadata = Metadata {
        family: names[0].to_owned(),
        metric_type: MetricType::Gauge,
        ..Metadata::default()
    };
    batch.add_metadata(metadata);
    batch
}

fn first(names: &[&str]) -> Vec<u8> {
    let (none, mut plain) = (Labels::new::<&str, &str>([]), Vec::new());
    RemoteWriteEncoder::new(&none).encode(batch(names).iter(), &mut plain);
    compress(&plain)
}

fn second(names: &[&str]) -> Vec<u8> {
    let (none, mut plain, batch) = (Labels::new::<&str, &str>([]), Vec::new(), batch(names));
    RemoteWrite2Encoder::new(&none, Sends::default()).encode(
        batch.iter(),
        batch.metadata(),
        &mut plain,
    );
    compress(&plain)
}

#[tokio::test]
async fn both_versions_are_taken_and_2_0_hears_how_much_was() {
    let api = Api::new("", 1000, false);
    assert_eq!(
        api.post(&REMOTE_WRITE_HEADERS, first(&["a", "b", "c"]))
            .await,
        (204, String::new())
    );
    assert_eq!(
        api.post(&[], first(&["old"])).await.0,
        204,
        "old senders name no format"
    );
    let answer = api.send(&REMOTE_WRITE_2_HEADERS, second(&["d", "e"])).await;
    assert_eq!(answer.status(), 204);
    for (name, count) in [("samples", "2"), ("histograms", "0"), ("exemplars", "0")] {
        assert_eq!(
            answer.headers()[format!("x-prometheus-remote-write-{name}-written")],
            count
        );
    }
    assert_eq!(
        api.series(),
        ["a", "b", "c", "d", "e", "old"].map(|name| format!("{{__name__=\"{name}\"}}"))
    );
    let has_metadata = |api: &Api| {
        api.taker
            .taken
            .lock()
            .unwrap()
            .iter()
            .any(|batch| !batch.metadata().is_empty())
    };
    assert!(!has_metadata(&api));
    let api = Api::new("append_metadata = true", 1000, false);
    assert_eq!(
        api.post(&REMOTE_WRITE_2_HEADERS, second(&["d"])).await.0,
        204
    );
    assert!(has_metadata(&api));
}

#[tokio::test]
async fn what_is_wrong_or_too_large_is_said_and_nothing_of_it_is_taken() {
    let api = Api::new(
        "accepted_remote_write_protobuf_messages = [\"prometheus.WriteRequest\"]",
        1000,
        false,
    );
    let large = compress(&vec![0; (64 << 20) + 1]);
    for (headers, body, status, reason) in [
        (
            &[][..],
            b"no snappy".to_vec(),
            400,
            "the body is no block of snappy",
        ),
        (
            &[],
            compress(b"no protobuf"),
            400,
            "is no protobuf of remote write",
        ),
        (&[], large, 413, "the request has more than 67108864 bytes"),
        (
            &[],
            vec![0; (64 << 20) + 1],
            413,
            "the request has more than 67108864 bytes",
        ),
        (
            &[("content-encoding", "gzip")],
            first(&["a"]),
            415,
            "\"gzip\" is not supported; use snappy",
        ),
        (
            &[("content-type", "application/json")],
            first(&["a"]),
            415,
            "\"application/json\" is not accepted",
        ),
        (
            &REMOTE_WRITE_2_HEADERS,
            second(&["a"]),
            415,
            "application/x-protobuf with prometheus.WriteRequest",
        ),
        (
            &[],
            first(&[""]),
            400,
            "series were left out; the first: a series without a name",
        ),
    ] {
        let (got, answer) = api.post(headers, body).await;
        assert!(
            got == status && answer.contains(reason),
            "{status} {reason}: {answer}"
        );
    }
    assert_eq!(api.series(), [""; 0]);
    assert_eq!(api.post(&[], first(&["", "a"])).await.0, 400);
    assert_eq!(
        api.series(),
        ["{__name__=\"a\"}"],
        "the valid series of a request are taken"
    );
}

#[tokio::test]
async fn a_receiver_without_room_is_said_to_the_sender_and_shown() {
    let api = Api::new("", 0, false);
    let answer = api.send(&[], first(&["a"])).await;
    assert_eq!(
        (answer.status().as_u16(), &answer.headers()["retry-after"]),
        (503, &"2".parse().unwrap())
    );
    assert_eq!(
        api.health.trouble().as_deref(),
        Some("taker has no room: no permit")
    );
    api.taker.permits.add_permits(1);
    assert_eq!(api.post(&[], first(&["a"])).await.0, 204);
    assert_eq!(api.health.trouble(), None);
    let mut page = Page::default();
    api.component.collect(&mut page);
    let page = page.render();
    for line in [
        "prometheus_receive_http_request_duration_seconds_count{status_code=\"503\"} 1",
        "prometheus_receive_http_request_duration_seconds_count{status_code=\"204\"} 1",
        "prometheus_receive_http_inflight_requests 0",
        "prometheus_forwarded_samples_total 1",
    ] {
        assert!(page.contains(line), "{line} is not in\n{page}");
    }
}

/// The sender gets its success only when the data is accepted.
#[tokio::test]
async fn the_answer_waits_for_the_receivers_but_not_for_ever() {
    let api = Arc::new(Api::new("", 0, true));
    let posting = tokio::spawn({
        let api = api.clone();
        async move { api.post(&[], first(&["a"])).await.0 }
    });
    api.taker.came.notified().await;
    assert!(!posting.is_finished());
    api.taker.permits.add_permits(1);
    assert_eq!(posting.await.unwrap(), 204);
    let hasty = Api::new("http {\nserver_write_timeout = \"50ms\"\n}", 0, true);
    let (status, answer) = hasty.post(&[], first(&["a"])).await;
    assert!(
        status == 503 && answer.contains("server_write_timeout"),
        "{answer}"
    );
}

#[test]
fn what_is_wrong_in_the_block_is_said() {
    for (inside, expected) in [
        (
            "http {\nserver_read_timeout = \"0s\"\n}",
            "must be above zero",
        ),
        ("http {\nlisten_port = 70000\n}", "out of range"),
        (
            "accepted_remote_write_protobuf_messages = []",
            "must contain \"prometheus.WriteRequest\"",
        ),
        (
            "accepted_remote_write_protobuf_messages = [\"v1\"]",
            "must contain \"prometheus.WriteRequest\"",
        ),
        (
            "enable_type_and_unit_labels = true",
            "known to Alloy but not supported here",
        ),
    ] {
        let error = arguments(inside).err().unwrap_or_default();
        assert!(error.contains(expected), "{inside}: {error}");
    }
    let listen = |inside: &str| arguments(&format!("http {{\n{inside}\n}}")).unwrap().listen;
    assert_eq!(listen(""), arguments("").unwrap().listen);
    assert_eq!(listen("http2 { }"), arguments("grpc { }").unwrap().listen);
    assert_ne!(listen("listen_port = 1"), listen("listen_port = 2"));
}

#[tokio::test]
async fn samples_from_the_future_are_left_out_and_their_sender_is_told() {
    let (api, mut batch) = (Api::new("", 1000, false), SampleBatch::new(0));
    let now_ms = alloy_system::now_ns() / 1_000_000;
    for (name, time_ms) in [
        ("soon", now_ms + 500_000),
        ("later", now_ms + 3_600_000),
        ("micro", now_ms * 1000),
    ] {
        batch.push([("__name__", name)], time_ms, 1.0);
    }
    let (none, mut plain) = (Labels::new::<&str, &str>([]), Vec::new());
    RemoteWrite2Encoder::new(&none, Sends::default()).encode(batch.iter(), &[], &mut plain);
    let answer = api.send(&REMOTE_WRITE_2_HEADERS, compress(&plain)).await;
    assert_eq!(answer.status(), 400);
    assert_eq!(
        answer.headers()["x-prometheus-remote-write-samples-written"],
        "1"
    );
    assert!(matches!(&api.series()[..], [only] if only.contains("soon")));
}
