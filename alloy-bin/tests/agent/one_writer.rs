//! Spans, metrics and samples reach the members of a cluster in turn, as through a Service. Each series has one writer, so the
//! increase of each counter is exact.
#![cfg(feature = "otelcol")]

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, UNIX_EPOCH};

use alloy_bin::testing::Receiver;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::until;
use alloy_formats::telemetry::{Labels, SampleBatch};
use alloy_formats::{RemoteWriteEncoder, compress};

const PATIENCE: Duration = Duration::from_secs(60);
const MEMBERS: usize = 3;
/// Clients with metrics. Each member owns one of them, unless the hash is very unlucky.
const CLIENTS: u64 = 12;

/// Members with every component that keeps totals.
struct Cluster {
    members: Vec<Process>,
    receivers: Vec<SocketAddr>,
    /// The ports for remote write.
    writes: Vec<SocketAddr>,
    endpoint: Receiver,
    /// The number of requests that each client has counted, and the time of its last point.
    rounds: u64,
    last_ns: u128,
    _folder: tempfile::TempDir,
}

impl Cluster {
    /// Starts members with these values of the external label `zone`.
    async fn start(zones: [&str; MEMBERS]) -> Self {
        Cluster::start_with(zones, "", "100ms").await
    }

    /// Does the same, with this block in the receiver of remote write and in the service graph, and this `batch_send_deadline`.
    async fn start_with(zones: [&str; MEMBERS], block: &str, deadline: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let endpoint = Receiver::start().await.expect("a port");
        let addresses = free_addresses(3 * MEMBERS).expect("free ports");
        let (join, receivers) = addresses.split_at(MEMBERS);
        let (receivers, writes) = receivers.split_at(MEMBERS);
        let mut members = Vec::new();
        for (index, zone) in zones.into_iter().enumerate() {
            let name = format!("member-{index}");
            let config = folder.path().join(format!("{name}.alloy"));
            std::fs::write(
                &config,
                configuration(
                    (receivers[index], writes[index]),
                    zone,
                    block,
                    (&endpoint.write_url(), deadline),
                ),
            )
            .expect("writable");
            let flags = Flags {
                config,
                folder: folder.path().to_owned(),
                name: &name,
                address: join[index],
                join,
            };
            members.push(
                Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags))
                    .expect("it starts"),
            );
        }
        let receivers = receivers.to_vec();
        let cluster = Cluster {
            members,
            receivers,
            writes: writes.to_vec(),
            endpoint,
            rounds: 0,
            last_ns: now_ns(),
            _folder: folder,
        };
        for (member, zone) in cluster.members.iter().zip(zones) {
            cluster.wait_for_partners(member, zones.iter().filter(|other| **other == zone).count());
        }
        cluster
    }

    fn wait_for_partners(&self, member: &Process, sharing: usize) {
        let expected = format!("kind=\"sharing\"}} {sharing}");
        until("the members know each other", &self.members, || {
            let page = member.get("/metrics").unwrap_or_default();
            let peers = member.get("/api/v0/web/peers").unwrap_or_default();
            let mut counts = page
                .lines()
                .filter(|line| line.contains("kind=\"sharing\""));
            peers.matches("participant").count() == MEMBERS
                && page.contains(&expected)
                && counts.all(|line| line.ends_with(&expected))
        });
    }

    /// Sends some rounds to these members in turn. In each, one service calls another, and each client counts one request.
    fn send(&mut self, rounds: u64, members: &[usize]) {
        for _ in 0..rounds {
            // Two points of a series need different milliseconds, with one for a zero between them.
            std::thread::sleep(Duration::from_millis(3));
            self.rounds += 1;
            let receiver = self.receivers[members[self.rounds as usize % members.len()]];
            let interval = (self.last_ns, now_ns());
            self.last_ns = interval.1;
            for (path, body) in [
                ("metrics", metrics(interval, self.rounds)),
                ("traces", spans(self.rounds)),
            ] {
                until("a message is taken", &self.members, || {
                    post(receiver, &format!("/v1/{path}"), "json", body.as_bytes())
                });
            }
        }
    }

    /// Sends some rounds of remote write to these members in turn. Each has one sample for each client.
    fn write(&mut self, rounds: u64, members: &[usize]) {
        for _ in 0..rounds {
            std::thread::sleep(Duration::from_millis(3));
            self.rounds += 1;
            let (mut batch, mut plain) = (SampleBatch::default(), Vec::new());
            for client in 0..CLIENTS {
                let labels = [("__name__", "written"), ("client", &client.to_string())];
                batch.push(labels, (now_ns() / 1_000_000) as i64, self.rounds as f64);
            }
            RemoteWriteEncoder::new(&Labels::new([("from", "test")]))
                .encode(batch.iter(), &mut plain);
            let address = self.writes[members[self.rounds as usize % members.len()]];
            until(
                "the samples are taken",
                members.iter().map(|index| &self.members[*index]),
                || {
                    post(
                        address,
                        "/api/v1/metrics/write",
                        "x-protobuf",
                        &compress(&plain),
                    )
                },
            );
        }
    }

    /// Waits until the endpoint has the samples of so many rounds of remote write from a zone.
    fn wait_for_written(&self, zone: &str, rounds: u64) {
        let count = || {
            self.endpoint.inspect(|recorded| {
                let labels = [("__name__", "written"), ("zone", zone)];
                let all = recorded.series_with(&labels);
                all.map(|(_, series)| series.arrivals.len() as u64)
                    .sum::<u64>()
            })
        };
        until("the samples arrive", &self.members[..1], || {
            count() >= CLIENTS * rounds
        });
        assert_eq!(count(), CLIENTS * rounds);
    }

    /// Returns what `increase` makes of all series with these labels: each fall is a reset.
    fn increase(&self, labels: &[(&str, &str)]) -> u64 {
        self.endpoint.inspect(|recorded| {
            let mut increase = 0.0;
            for (_, series) in recorded.series_with(labels) {
                let mut samples = series.arrivals.clone();
                samples.sort_by_key(|sample| sample.timestamp_ms);
                for pair in samples.windows(2) {
                    let (before, value) = (pair[0].value(), pair[1].value());
                    increase += if value < before {
                        value
                    } else {
                        value - before
                    };
                }
            }
            increase as u64
        })
    }

    fn wait_for_increase(&self, labels: &[(&str, &str)], expected: u64) {
        until(
            &format!("{labels:?} increases by {expected}"),
            &self.members,
            || self.increase(labels) >= expected,
        );
        assert_eq!(self.increase(labels), expected, "{labels:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a long drill in real time"]
async fn every_counter_is_exact_although_a_member_restarts() {
    let mut cluster = Cluster::start(["a"; MEMBERS]).await;
    cluster.send(9, &[0, 1, 2]);
    // The first sample of the client's own total is no increase.
    cluster.wait_for_increase(
        &[("__name__", "cumulative_total")],
        CLIENTS * (cluster.rounds - 1),
    );
    assert_eq!(cluster.endpoint.counts().out_of_order_samples, 0);

    assert!(
        cluster.members[1]
            .terminate(PATIENCE)
            .expect("it ends")
            .success()
    );
    cluster.send(4, &[0, 2]);
    cluster.members[1].start_again().expect("it starts");
    cluster
        .members
        .iter()
        .for_each(|member| cluster.wait_for_partners(member, MEMBERS));
    // The new totals become higher than those before the restart.
    cluster.send(21, &[0, 1, 2]);

    let rounds = cluster.rounds;
    for (name, expected) in [
        ("delta_total", CLIENTS * rounds),
        ("sizes_count", CLIENTS * rounds),
        ("cumulative_total", CLIENTS * (rounds - 1)),
        ("own_calls_total", 2 * rounds),
        ("own_duration_milliseconds_count", 2 * rounds),
        ("shared_calls_total", 2 * rounds),
        ("traces_service_graph_request_total", rounds),
        ("traces_service_graph_request_server_seconds_count", rounds),
    ] {
        cluster.wait_for_increase(&[("__name__", name)], expected);
    }
    until(
        "each member has its own series for the host",
        &cluster.members,
        || {
            let host = [("__name__", "traces_host_info")];
            cluster
                .endpoint
                .inspect(|recorded| recorded.series_with(&host).count())
                == MEMBERS
        },
    );
    assert_eq!(cluster.endpoint.counts().conflicting_samples, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_keep_the_external_labels_of_the_member_that_they_reach() {
    let mut cluster = Cluster::start(["a", "a", "b"]).await;
    cluster.send(12, &[0, 1, 2]);
    cluster.wait_for_increase(&[("__name__", "delta_total"), ("zone", "a")], CLIENTS * 8);
    cluster.wait_for_increase(&[("__name__", "delta_total"), ("zone", "b")], CLIENTS * 4);
    cluster.write(12, &[0, 1, 2]);
    cluster.wait_for_written("a", 8);
    cluster.wait_for_written("b", 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_write_arrives_in_order_after_an_outage_and_goes_on_without_a_dead_owner() {
    let mut cluster = Cluster::start(["a"; MEMBERS]).await;
    cluster.endpoint.refuse_out_of_order();
    cluster.endpoint.down().await;
    cluster.write(12, &[0, 1, 2]);
    cluster.endpoint.up().await.expect("its port");
    cluster.wait_for_written("a", 12);

    cluster.members[2].kill().expect("it ends");
    cluster.write(4, &[0, 1]);
    until(
        "each series has its last sample",
        &cluster.members[..2],
        || cluster.increase(&[("__name__", "written")]) == CLIENTS * 15,
    );
}

/// The owner has not sent the second three rounds when it ends. The sender always uses the first member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remote_write_is_neither_lost_nor_repeated_when_its_owner_dies_or_stops() {
    for is_killed in [true, false] {
        let mut cluster = Cluster::start_with(["a"; MEMBERS], "", "3s").await;
        cluster.endpoint.refuse_out_of_order();
        cluster.write(3, &[0]);
        cluster.wait_for_written("a", 3);
        // The first member learns of the delivery within a fifth of a second.
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.write(3, &[0]);
        if is_killed {
            cluster.members[2].kill().expect("it ends");
        } else {
            cluster.members[2].terminate(PATIENCE).expect("it ends");
        }
        cluster.write(2, &[0]);
        cluster.wait_for_written("a", 8);
        let counts = cluster.endpoint.counts();
        assert_eq!(
            (counts.duplicate_samples, counts.out_of_order_samples),
            (0, 0)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_pass_on_neither_samples_nor_spans_if_that_is_turned_off() {
    for (block, is_shared) in [("", true), ("clustering { enabled = false }", false)] {
        let cluster = Cluster::start_with(["a"; MEMBERS], block, "100ms").await;
        let page = cluster.members[0].get("/metrics").expect("it answers");
        for (metric, component) in [
            ("alloy_receive_http_shared_samples_total", "receive_http"),
            ("alloy_otelcol_shared_spans_sent_total", "servicegraph"),
        ] {
            let is_its = |line: &str| line.starts_with(metric) && line.contains(component);
            assert_eq!(page.lines().any(is_its), is_shared, "{metric}");
        }
    }
}

fn configuration(
    (receiver, write): (SocketAddr, SocketAddr),
    zone: &str,
    block: &str,
    (url, deadline): (&str, &str),
) -> String {
    let (write_ip, write_port) = (write.ip(), write.port());
    let output = "metrics_flush_interval = \"500ms\"\noutput { metrics = [otelcol.exporter.prometheus.p.input] }";
    format!(
        r#"
prometheus.receive_http "in" {{
  http {{
    listen_address = "{write_ip}"
    listen_port    = {write_port}
  }}
  forward_to = [prometheus.relabel.r.receiver]
  {block}
}}
otelcol.receiver.otlp "in" {{
  http {{ endpoint = "{receiver}" }}
  output {{
    metrics = [otelcol.exporter.prometheus.p.input]
    traces  = [
      otelcol.connector.spanmetrics.own.input,
      otelcol.connector.spanmetrics.shared.input,
      otelcol.connector.servicegraph.g.input,
      otelcol.connector.host_info.h.input,
    ]
  }}
}}
otelcol.connector.spanmetrics "own" {{
  namespace = "own"
  histogram {{
    explicit {{ buckets = ["1s"] }}
  }}
  {output}
}}
otelcol.connector.spanmetrics "shared" {{
  namespace = "shared"
  clustering {{ enabled = true }}
  histogram {{
    explicit {{ buckets = ["1s"] }}
  }}
  {output}
}}
otelcol.connector.servicegraph "g" {{
  latency_histogram_buckets = ["1s"]
  {block}
  {output}
}}
otelcol.connector.host_info "h" {{
  {output}
}}
otelcol.exporter.prometheus "p" {{
  forward_to = [prometheus.relabel.r.receiver]
}}
prometheus.relabel "r" {{
  forward_to = [prometheus.remote_write.w.receiver]
}}
prometheus.remote_write "w" {{
  external_labels = {{ zone = "{zone}" }}
  endpoint {{
    url = "{url}"
    queue_config {{ batch_send_deadline = "{deadline}" }}
  }}
}}
"#
    )
}

fn now_ns() -> u128 {
    UNIX_EPOCH.elapsed().expect("the clock is set").as_nanos()
}

fn resource(service: &str) -> String {
    let attribute = |name: &str, value: &str| {
        format!(r#"{{"key":"{name}","value":{{"stringValue":"{value}"}}}}"#)
    };
    format!(
        r#""resource":{{"attributes":[{},{}]}}"#,
        attribute("service.name", service),
        attribute("host.id", "h")
    )
}

/// Returns a message in which each client counts one request: as a delta, in a histogram of deltas, and in its total.
fn metrics((start_ns, time_ns): (u128, u128), total: u64) -> String {
    let times = format!(r#""startTimeUnixNano":"{start_ns}","timeUnixNano":"{time_ns}""#);
    let metrics = format!(
        r#"{{"name":"delta","sum":{{"aggregationTemporality":1,"isMonotonic":true,"dataPoints":[{{{times},"asInt":1}}]}}}},
        {{"name":"sizes","histogram":{{"aggregationTemporality":1,"dataPoints":[{{{times},"count":1,"bucketCounts":[1]}}]}}}},
        {{"name":"cumulative","sum":{{"aggregationTemporality":2,"isMonotonic":true,"dataPoints":[{{{times},"asInt":{total}}}]}}}}"#
    );
    let clients = (0..CLIENTS).map(|client| resource(&format!("client-{client}")));
    let all: Vec<_> = clients
        .map(|client| format!(r#"{{{client},"scopeMetrics":[{{"metrics":[{metrics}]}}]}}"#))
        .collect();
    format!(r#"{{"resourceMetrics":[{}]}}"#, all.join(","))
}

/// Returns a message with both spans of a request between two services.
fn spans(trace: u64) -> String {
    let trace = u128::from(trace).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let sides = [
        ("front", r#""spanId":"0101010101010101","kind":3"#),
        (
            "back",
            r#""spanId":"0202020202020202","parentSpanId":"0101010101010101","kind":2"#,
        ),
    ];
    let sides = sides.map(|(service, span)| {
        format!(
            r#"{{{},"scopeSpans":[{{"spans":[{{"traceId":"{trace:032x}",{span}}}]}}]}}"#,
            resource(service)
        )
    });
    format!(r#"{{"resourceSpans":[{}]}}"#, sides.join(","))
}

/// Returns true if the agent has acknowledged the message.
fn post(address: SocketAddr, path: &str, format: &str, body: &[u8]) -> bool {
    let Ok(mut stream) = TcpStream::connect(address) else {
        return false;
    };
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: a\r\ncontent-type: application/{format}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let mut answer = String::new();
    let exchanged = stream
        .write_all(&[head.as_bytes(), body].concat())
        .and_then(|()| stream.read_to_string(&mut answer));
    exchanged.is_ok() && answer.starts_with("HTTP/1.1 20")
}
