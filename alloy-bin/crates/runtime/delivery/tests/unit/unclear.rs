//! Receivers of OTLP answer 500 when they fail, and also to data that they can never take.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use alloy_formats::telemetry::Signal;
use alloy_otlp_core::{Packing, join_packed, packed_plain_bytes, split_packed};
use alloy_testing::server::{Body, Handler, HangUp, Server, answer};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::*;

/// A receiver that answers 500 to everything while it fails, and always to the text `poison`.
#[derive(Default)]
struct Picky {
    fails: AtomicBool,
    taken: AtomicU64,
    refused: AtomicU64,
}

impl Handler for Picky {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        let body = request
            .into_body()
            .collect()
            .await
            .map_err(|_| HangUp)?
            .to_bytes();
        let has = |text: &[u8]| {
            body.windows(text.len())
                .filter(|window| *window == text)
                .count() as u64
        };
        if self.fails.load(Ordering::Relaxed) || has(b"poison") > 0 {
            self.refused.fetch_add(1, Ordering::Relaxed);
            return Ok(answer(500, "it failed"));
        }
        self.taken.fetch_add(has(b"good"), Ordering::Relaxed);
        Ok(answer(200, ""))
    }
}

/// A record with one log line.
fn line(lane: u64, text: &str) -> Piece {
    let field = |tag: u8, inner: &[u8]| [&[tag, inner.len() as u8], inner].concat();
    // The tags of: text, body, log record, scope, resource.
    let message = [0x0a, 0x2a, 0x12, 0x12, 0x0a]
        .iter()
        .fold(text.as_bytes().to_vec(), |inner, tag| field(*tag, &inner));
    let body = Packing::None.pack(Signal::Logs, &message);
    Piece {
        lane,
        items: 1,
        newest_ms: 0,
        tenant: None,
        origin: None,
        series: None,
        body,
    }
}

#[tokio::test]
async fn a_500_drops_only_at_a_configured_limit_and_never_while_the_receiver_fails() {
    let world = World::new().await;
    let receiver = Arc::new(Picky::default());
    let server = Server::start(([127, 0, 0, 1], 0).into(), receiver.clone())
        .await
        .unwrap();
    let mut options = world.options.clone();
    options.endpoint.url = format!("http://{}/v1/logs", server.address())
        .parse()
        .unwrap();
    options.endpoint.dialect = Dialect::OtlpHttp;
    options.batching.lanes = 4;
    options.batching.max_items = 1;
    options.batching.form = Form {
        splice: join_packed,
        split: split_packed,
        newer: None,
        with_points: None,
        weigh: packed_plain_bytes,
    };
    options.policy = Policy::default().with_limit(RetryLimit::Retries(5));
    let outbox = Outbox::open(options).unwrap();
    let sending = send(&outbox);
    let rejected = || outbox.figures().rejected_items.load(Ordering::Relaxed);

    receiver.fails.store(true, Ordering::Relaxed);
    for lane in 0..4 {
        outbox.accept(&[line(lane, "good")]).await.unwrap();
    }
    let has_tried = async || (receiver.refused.load(Ordering::Relaxed) > 100).then_some(());
    eventually("every line was refused often", has_tried).await;
    assert_eq!(
        rejected(),
        0,
        "a failing receiver says nothing about the data"
    );
    receiver.fails.store(false, Ordering::Relaxed);

    outbox.accept(&[line(0, "poison")]).await.unwrap();
    let good = AtomicU64::new(4);
    let is_given_up = async || {
        for lane in 1..4 {
            outbox.accept(&[line(lane, "good")]).await.unwrap();
            good.fetch_add(1, Ordering::Relaxed);
        }
        (rejected() == 1).then_some(())
    };
    eventually("the line that is always refused is given up", is_given_up).await;
    outbox.accept(&[line(0, "good")]).await.unwrap();
    good.fetch_add(1, Ordering::Relaxed);
    let is_delivered = async || {
        (receiver.taken.load(Ordering::Relaxed) >= good.load(Ordering::Relaxed)).then_some(())
    };
    eventually("all others arrive", is_delivered).await;
    assert_eq!(rejected(), 1);
    sending.stop().await;
}
