//! An endpoint of remote write that decides by the content of a request, and stores all of it or nothing.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Mutex;

use alloy_formats::decompress;
use alloy_testing::messages::WriteRequest;
use alloy_testing::server::{Body, Handler, HangUp, Server, answer};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use prost::Message as _;

use super::*;

/// A sample of a request.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Sample {
    pub(super) tenant: String,
    pub(super) metric: String,
    pub(super) lane: u64,
    pub(super) index: usize,
    pub(super) time: i64,
}

/// Returns the status and the text for a request with this sample, if it is refused.
type Rule = Box<dyn FnMut(&Sample) -> Option<(u16, &'static str)> + Send>;

#[derive(Default)]
struct State {
    rule: Option<Rule>,
    /// Only one of this number of requests is taken, if it is not 0.
    period: usize,
    requests: usize,
    stored: Vec<Sample>,
}

#[derive(Default)]
struct Shared(Mutex<State>);

pub(super) struct Store(Server<Shared>);

impl Store {
    /// Starts a store, and makes it the endpoint of the world.
    pub(super) async fn of(world: &mut World) -> Store {
        let server = Server::start(([127, 0, 0, 1], 0).into(), Arc::new(Shared::default()))
            .await
            .unwrap();
        world.options.endpoint.url = format!("http://{}/", server.address()).parse().unwrap();
        Store(server)
    }

    pub(super) fn refuse(
        &self,
        rule: impl FnMut(&Sample) -> Option<(u16, &'static str)> + Send + 'static,
    ) {
        self.0.handler().0.lock().unwrap().rule = Some(Box::new(rule));
    }

    pub(super) fn take_every(&self, period: usize) {
        self.0.handler().0.lock().unwrap().period = period;
    }

    pub(super) fn requests(&self) -> usize {
        self.0.handler().0.lock().unwrap().requests
    }

    pub(super) fn stored(&self) -> Vec<Sample> {
        self.0.handler().0.lock().unwrap().stored.clone()
    }

    pub(super) async fn has(&self, samples: usize) {
        eventually("the samples are stored", async || {
            (self.stored().len() >= samples).then_some(())
        })
        .await;
    }

    pub(super) async fn gets(&self, requests: usize) {
        eventually("the requests come", async || {
            (self.requests() >= requests).then_some(())
        })
        .await;
    }

    /// Checks that each series has arrived in order, and no sample twice.
    pub(super) fn assert_order(&self) {
        let mut newest = HashMap::new();
        for sample in self.stored() {
            let before = newest.insert(
                Sample {
                    time: 0,
                    ..sample.clone()
                },
                sample.time,
            );
            assert!(before < Some(sample.time), "{sample:?} after {before:?}");
        }
    }
}

impl Handler for Shared {
    async fn handle(
        &self,
        _: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        let tenant = request
            .headers()
            .get("x-scope-orgid")
            .map_or("", |name| name.to_str().unwrap())
            .to_owned();
        let body = request
            .into_body()
            .collect()
            .await
            .map_err(|_| HangUp)?
            .to_bytes();
        let mut samples = Vec::new();
        for series in WriteRequest::decode(decompress(&body).unwrap().as_slice())
            .unwrap()
            .timeseries
        {
            let label = |name: &str| {
                series
                    .labels
                    .iter()
                    .find(|label| label.name == name)
                    .map_or("0", |label| &label.value)
            };
            samples.extend(series.samples.iter().map(|sample| Sample {
                tenant: tenant.clone(),
                metric: label("__name__").to_owned(),
                lane: label("lane").parse().unwrap(),
                index: label("index").parse().unwrap(),
                time: sample.timestamp,
            }));
        }
        let mut state = self.0.lock().unwrap();
        state.requests += 1;
        if !state.requests.is_multiple_of(state.period.max(1)) {
            return Ok(answer(503, ""));
        }
        if let Some((status, text)) = state
            .rule
            .as_mut()
            .and_then(|rule| samples.iter().find_map(rule))
        {
            return Ok(answer(status, text));
        }
        state.stored.extend(samples);
        Ok(answer(204, ""))
    }
}

/// A scrape in which each of `containers` has all metrics, one container after the other.
pub(super) fn page(lane: u64, time: i64, metrics: &[&str], containers: usize) -> Piece {
    let mut batch = SampleBatch::new(lane);
    for index in 0..containers {
        for metric in metrics {
            batch.push(
                [
                    ("__name__", *metric),
                    ("index", &index.to_string()),
                    ("lane", &lane.to_string()),
                ],
                time,
                1.0,
            );
        }
    }
    Piece {
        items: (metrics.len() * containers) as u32,
        ..piece(&batch, time)
    }
}
