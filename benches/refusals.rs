//! The throughput of remote write while an endpoint, 30 ms away, refuses one series in twenty. Each figure is a ratio to
//! an endpoint that takes everything, in the same run.
//!
//! `cargo bench -p benches --features agent --bench refusals`
//!
//! The endpoint is simulated, has 8,000 series, and gives the answers of Mimir, Thanos or Prometheus. The benchmark fails if a
//! ratio is below 90 %.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use alloy_bin::testing::server::{Body, Handler, HangUp, Server, answer};
use alloy_delivery::{
    Batching, EndpointBlock, Form, OnTooManyRequests, Outbox, Piece, Retry, WalSettings,
};
use alloy_formats::telemetry::{Labels, SampleBatch};
use alloy_formats::{REMOTE_WRITE_HEADERS, RemoteWriteEncoder, compress, decompress, join, split};
use anyhow::ensure;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio_util::sync::CancellationToken;

const ROUND_TRIP: Duration = Duration::from_millis(30);
/// The defaults of `prometheus.remote_write`: four requests at a time, of 2,000 samples each.
const LANES: usize = 4;
const SERIES: usize = 2000;
const METRICS: usize = 20;
/// The scrapes of each target in a round. Each lane has one target.
const SCRAPES: usize = 30;
const ROUNDS: usize = 5;
const RATIO_MIN: f64 = 0.9;
/// The label value of the series that are refused.
const REFUSED: &str = "refused";

/// The behaviour of an endpoint.
#[derive(Clone, Copy)]
struct Backend {
    name: &'static str,
    /// The answer to a request with a bad series.
    refusal: (u16, &'static str),
    /// Returns true if the series with this number is bad.
    is_bad: fn(usize) -> bool,
}

const SPREAD: fn(usize) -> bool = |series| series % 20 == 0;
const BACKENDS: [Backend; 6] = [
    Backend {
        name: "takes everything",
        refusal: (204, ""),
        is_bad: SPREAD,
    },
    Backend {
        name: "Mimir, 400",
        refusal: (400, "(err-mimir-max-series-per-user)"),
        is_bad: SPREAD,
    },
    Backend {
        name: "Mimir, 429",
        refusal: (429, "(err-mimir-max-active-series)"),
        is_bad: SPREAD,
    },
    Backend {
        name: "Thanos, 409",
        refusal: (409, "add 100 samples: out of order sample"),
        is_bad: SPREAD,
    },
    Backend {
        name: "Prometheus, one metric",
        refusal: (400, "out of order sample"),
        is_bad: |series| series < SERIES / METRICS,
    },
    Backend {
        name: "Prometheus, all metrics",
        refusal: (400, "out of order sample"),
        is_bad: SPREAD,
    },
];

impl Handler for Backend {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        let due = tokio::time::Instant::now() + ROUND_TRIP;
        let body = request
            .into_body()
            .collect()
            .await
            .map_err(|_| HangUp)?
            .to_bytes();
        let has_bad = String::from_utf8_lossy(&decompress(&body).ok_or(HangUp)?).contains(REFUSED);
        tokio::time::sleep_until(due).await;
        Ok(if has_bad {
            answer(self.refusal.0, self.refusal.1)
        } else {
            answer(204, "")
        })
    }
}

/// An outbox that sends to a backend.
struct Delivery {
    outbox: Outbox,
    /// One scrape of each target. The backends do not look at timestamps.
    scrapes: Vec<Piece>,
    time_ms: i64,
    _server: Server<Backend>,
    _folder: tempfile::TempDir,
}

impl Delivery {
    async fn start(backend: Backend) -> anyhow::Result<Self> {
        let server = Server::start(([127, 0, 0, 1], 0).into(), Arc::new(backend)).await?;
        let endpoint = EndpointBlock {
            url: format!("http://{}/", server.address()),
            name: None,
            headers: Default::default(),
            timeout: Duration::from_secs(30),
            http: Default::default(),
        };
        let retry = Retry {
            min_backoff: Duration::from_millis(30),
            max_backoff: Duration::from_secs(5),
            on_too_many_requests: OnTooManyRequests::Retry,
            age_limit: None,
        };
        let batching = Batching {
            lanes: LANES,
            max_items: SERIES,
            max_bytes: 1 << 20,
            in_flight_bytes: 8 << 20,
            deadline: Duration::from_secs(5),
            form: Form {
                splice: join,
                split,
                newer: None,
                with_points: None,
                weigh: Bytes::len,
            },
        };
        let folder = tempfile::tempdir()?;
        let mut options = endpoint.options(
            &REMOTE_WRITE_HEADERS,
            retry,
            batching,
            &WalSettings::default(),
            folder.path(),
        )?;
        options.policy = options.policy.with_series();
        let outbox = Outbox::open(options)?;
        let sending = outbox.clone();
        tokio::spawn(async move {
            sending
                .run(CancellationToken::new(), || Duration::ZERO)
                .await
        });
        let scrapes = (0..LANES as u64)
            .map(|target| scrape(target, backend))
            .collect();
        Ok(Delivery {
            outbox,
            scrapes,
            time_ms: 0,
            _server: server,
            _folder: folder,
        })
    }

    /// Delivers this number of scrapes of each target. Returns the seconds, and the requests for each scrape.
    async fn deliver(&mut self, scrapes: usize) -> anyhow::Result<(f64, f64)> {
        let mut pieces = Vec::new();
        for _ in 0..scrapes {
            self.time_ms += 1000;
            pieces.extend(self.scrapes.iter().map(|piece| Piece {
                newest_ms: self.time_ms,
                ..piece.clone()
            }));
        }
        let (figures, count) = (self.outbox.figures(), |figure: &AtomicU64| {
            figure.load(Ordering::Relaxed)
        });
        let (began, requests, sent) = (
            Instant::now(),
            count(&figures.requests),
            count(&figures.sent_items),
        );
        self.outbox.accept(&pieces).await?;
        self.outbox.flush(Duration::from_secs(600)).await;
        let good = (pieces.len() * SERIES * 19 / 20) as u64;
        ensure!(
            count(&figures.sent_items) - sent >= good,
            "good samples are missing"
        );
        Ok((
            began.elapsed().as_secs_f64(),
            (count(&figures.requests) - requests) as f64 / pieces.len() as f64,
        ))
    }
}

fn scrape(target: u64, backend: Backend) -> Piece {
    let mut batch = SampleBatch::new(target);
    for series in 0..SERIES {
        let (name, number) = (
            format!("metric_{}", series / (SERIES / METRICS)),
            series.to_string(),
        );
        let kind = if (backend.is_bad)(series) {
            REFUSED
        } else {
            "fine"
        };
        batch.push(
            [
                ("__name__", name.as_str()),
                ("kind", kind),
                ("number", &number),
            ],
            0,
            series as f64,
        );
    }
    let mut plain = Vec::new();
    RemoteWriteEncoder::new(&Labels::new([("target", target.to_string())]))
        .encode(batch.iter(), &mut plain);
    let body = compress(&plain).into();
    Piece {
        lane: target,
        items: SERIES as u32,
        newest_ms: 0,
        tenant: None,
        origin: None,
        series: None,
        body,
    }
}

async fn compare() -> anyhow::Result<()> {
    let (mut base, mut slow) = (Delivery::start(BACKENDS[0]).await?, Vec::new());
    println!(
        "| endpoint | first two scrapes, seconds | then: requests per scrape | throughput |\n| --- | --- | --- | --- |"
    );
    for backend in BACKENDS {
        let mut delivery = Delivery::start(backend).await?;
        let (first_seconds, _) = delivery.deliver(2).await?;
        let (mut ratios, mut requests) = (Vec::new(), 0.0);
        for _ in 0..ROUNDS {
            let ((base_seconds, _), own) = (
                base.deliver(SCRAPES).await?,
                delivery.deliver(SCRAPES).await?,
            );
            ratios.push(base_seconds / own.0);
            requests += own.1 / ROUNDS as f64;
        }
        ratios.sort_by(f64::total_cmp);
        let ratio = ratios[ROUNDS / 2];
        println!(
            "| {} | {first_seconds:.2} | {requests:.1} | {ratio:.2} |",
            backend.name
        );
        slow.extend((ratio < RATIO_MIN).then_some(backend.name));
    }
    ensure!(
        slow.is_empty(),
        "the throughput is below {RATIO_MIN} for {slow:?}"
    );
    Ok(())
}

fn main() -> anyhow::Result<()> {
    // `cargo test --benches` runs this without the flag.
    if !std::env::args().any(|argument| argument == "--bench") {
        return Ok(());
    }
    tokio::runtime::Runtime::new()?.block_on(compare())
}
