//! Tests of delivery to a real Prometheus. They are not part of a normal test run.
//! `ALLOY_TEST_PROMETHEUS` names the binary (by default `prometheus` from the `PATH`), and this
//! command runs them:
//! `cargo test -p alloy-prometheus --lib remote_write::tests::real -- --ignored`.

use std::process::{Child, Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use http::Request;

use super::*;
use alloy_formats::telemetry::{Extras, HistogramCounts, NativeHistogram, ResetHint};
use alloy_http::{HttpClient, HttpClientOptions, read};
use alloy_testing::process::free_addresses;

/// A running Prometheus that accepts remote write.
struct Prometheus {
    process: Child,
    address: String,
    _folder: tempfile::TempDir,
}

impl Prometheus {
    async fn start(more: &[&str]) -> Prometheus {
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("prometheus.yml");
        std::fs::write(&config, "{}").unwrap();
        let address = free_addresses(1).unwrap().remove(0).to_string();
        let log = std::fs::File::create(folder.path().join("log")).unwrap();
        let process = Command::new(binary())
            .arg(format!("--config.file={}", config.display()))
            .arg(format!(
                "--storage.tsdb.path={}",
                folder.path().join("data").display()
            ))
            .arg(format!("--web.listen-address={address}"))
            .arg("--web.enable-remote-write-receiver")
            .args(more)
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("ALLOY_TEST_PROMETHEUS names a Prometheus");
        let prometheus = Prometheus {
            process,
            address,
            _folder: folder,
        };
        let ready = async {
            while prometheus
                .get("/-/ready")
                .await
                .is_none_or(|(status, _)| status != 200)
            {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(PATIENCE, ready)
            .await
            .expect("it starts");
        prometheus
    }

    async fn get(&self, path: &str) -> Option<(u16, String)> {
        let client = HttpClient::new(&HttpClientOptions::default());
        let request = Request::get(format!("http://{}{path}", self.address))
            .body(Default::default())
            .unwrap();
        let response = client.send(request).await.ok()?;
        let status = response.status().as_u16();
        let body = read(response, 1 << 20).await.ok()?;
        Some((status, String::from_utf8_lossy(&body).into_owned()))
    }

    /// Number of samples that Prometheus has for the last five minutes.
    async fn samples(&self) -> u64 {
        let query = "/api/v1/query?query=sum(count_over_time({job=%22real%22}[5m]))";
        let (_, body) = self.get(query).await.expect("it answers");
        let answer: serde_json::Value = serde_json::from_str(&body).expect("JSON");
        answer["data"]["result"][0]["value"][1]
            .as_str()
            .map_or(0, |count| count.parse().expect("a number"))
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn binary() -> String {
    std::env::var("ALLOY_TEST_PROMETHEUS").unwrap_or_else(|_| "prometheus".to_owned())
}

/// True if this Prometheus accepts remote-write 2.0, which versions from 2.54 on do.
fn takes_newer() -> bool {
    let help = Command::new(binary())
        .arg("--help")
        .output()
        .expect("ALLOY_TEST_PROMETHEUS names a Prometheus");
    String::from_utf8_lossy(&help.stdout).contains("accepted-protobuf-messages")
}

fn scrape(lane: u64, series: std::ops::Range<u32>, timestamp_ms: i64) -> SampleBatch {
    let mut batch = SampleBatch::new(lane);
    for number in series {
        let number = number.to_string();
        batch.push(
            [("__name__", "a_total"), ("job", "real"), ("n", &number)],
            timestamp_ms,
            1.0,
        );
    }
    batch.add_metadata(Metadata {
        family: "a".to_owned(),
        help: "help".to_owned(),
        unit: String::new(),
        metric_type: MetricType::Counter,
        is_internal: false,
    });
    batch
}

/// Sends three scrapes with a hundred series, and one with two hundred, whose first sample is older
/// than the newest one that Prometheus has for this series.
async fn all_but_the_late_one_arrive(more: &[&str], message: &str, newer: bool) {
    let prometheus = Prometheus::start(more).await;
    let (folder, stop) = (tempfile::tempdir().unwrap(), CancellationToken::new());
    let url = format!("http://{}/api/v1/write", prometheus.address);
    let endpoints = endpoints(
        &url,
        &format!("protobuf_message = {message:?}"),
        folder.path(),
    );
    let running = tokio::spawn({
        let (endpoints, stop) = (endpoints.clone(), stop.clone());
        async move { endpoints.all.run(stop).await }
    });
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_millis() as i64;
    for age in [30_000, 20_000, 10_000] {
        endpoints
            .store(&scrape(1, 0..100, now - age))
            .await
            .unwrap();
    }
    endpoints.all.flush().await;
    let (outbox, _) = endpoints.all.iter().next().expect("one");
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    assert_eq!(
        (
            count(&outbox.figures().sent_items),
            outbox.log().lag_records
        ),
        (300, 0)
    );
    assert_eq!(
        (prometheus.samples().await, outbox.wants_newer()),
        (300, newer)
    );

    let mut late = scrape(1, 0..1, now - 25_000);
    for sample in scrape(1, 1..200, now - 5_000).iter() {
        late.push_as(sample.labels, &sample);
    }
    endpoints.store(&late).await.unwrap();
    endpoints.all.flush().await;
    assert_eq!(prometheus.samples().await, 300 + 199);
    let by_reason = &outbox.figures().rejected_by_reason;
    assert_eq!(
        count(&by_reason[alloy_delivery::Rejection::OutOfOrder as usize]),
        1
    );
    assert_eq!(
        (
            count(&outbox.figures().sent_items),
            count(&outbox.figures().rejected_items)
        ),
        (499, 1)
    );
    stop.cancel();
    running.await.unwrap();
}

/// Returns a scrape with a hundred counters, each followed by a native histogram.
fn with_histograms(timestamp_ms: i64) -> SampleBatch {
    let histogram = NativeHistogram {
        schema: 0,
        sum: 0.0,
        zero_threshold: 0.1,
        positive_spans: Vec::new(),
        negative_spans: Vec::new(),
        counts: HistogramCounts::Integer {
            count: 1,
            zero_count: 1,
            positive: Vec::new(),
            negative: Vec::new(),
        },
        reset_hint: ResetHint::Unknown,
        custom_values: Vec::new(),
    };
    let mut batch = SampleBatch::new(1);
    for sample in scrape(1, 0..100, timestamp_ms).iter() {
        batch.push_as(sample.labels, &sample);
        let number = sample.labels.get("n").unwrap();
        batch.push([("__name__", "h"), ("n", number)], timestamp_ms, 0.0);
        batch.add_extras(Extras {
            histogram: Some(histogram.clone()),
            exemplars: Vec::new(),
        });
    }
    batch
}

/// A Prometheus below 3.9 refuses each request that has a native histogram, unless a flag allows them.
#[tokio::test]
#[ignore = "needs a Prometheus"]
async fn a_real_prometheus_without_native_histograms_gets_all_other_samples_in_few_requests() {
    for message in ["prometheus.WriteRequest", "io.prometheus.write.v2.Request"] {
        let prometheus = Prometheus::start(&[]).await;
        let (folder, stop) = (tempfile::tempdir().unwrap(), CancellationToken::new());
        let url = format!("http://{}/api/v1/write", prometheus.address);
        let said = format!("protobuf_message = {message:?}");
        let endpoints = endpoints(&url, &said, folder.path());
        let running = tokio::spawn({
            let (endpoints, stop) = (endpoints.clone(), stop.clone());
            async move { endpoints.all.run(stop).await }
        });
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        for age in [30_000, 20_000, 10_000] {
            let batch = with_histograms(now.as_millis() as i64 - age);
            endpoints.store(&batch).await.unwrap();
            endpoints.all.flush().await;
        }
        let figures = endpoints.all.iter().next().expect("one").0.figures();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let settled = (count(&figures.sent_items), count(&figures.rejected_items));
        assert_eq!(prometheus.samples().await, 300, "{message}");
        assert!([(300, 300), (600, 0)].contains(&settled), "{settled:?}");
        assert!(count(&figures.requests) <= 12, "{message}");
        stop.cancel();
        running.await.unwrap();
    }
}

#[tokio::test]
#[ignore = "needs a Prometheus"]
async fn a_real_prometheus_takes_1_0_but_what_is_too_late() {
    all_but_the_late_one_arrive(&[], "prometheus.WriteRequest", false).await;
}

#[tokio::test]
#[ignore = "needs a Prometheus"]
async fn a_real_prometheus_takes_2_0_or_gets_1_0_by_itself() {
    let newer = takes_newer();
    println!("{} takes 2.0: {newer}", binary());
    all_but_the_late_one_arrive(&[], "io.prometheus.write.v2.Request", newer).await;
    if newer {
        let only_first =
            ["--web.remote-write-receiver.accepted-protobuf-messages=prometheus.WriteRequest"];
        all_but_the_late_one_arrive(&only_first, "io.prometheus.write.v2.Request", false).await;
    }
}
