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

impl Sample {
    fn series(&self) -> Sample {
        Sample {
            time: 0,
            ..self.clone()
        }
    }
}

/// Returns the status and the text for a request with this sample, if it is refused.
type Rule = Box<dyn FnMut(&Sample) -> Option<(u16, &'static str)> + Send>;

/// Returns the time for which a request with these samples is on its way to the store.
type Delay = Box<dyn FnMut(&[Sample]) -> Duration + Send>;

type Failure = Box<dyn FnMut(usize) -> bool + Send>;

#[derive(Default)]
struct State {
    rule: Option<Rule>,
    /// Only one of this number of requests is taken, if it is not 0.
    period: usize,
    /// Decides from the number of samples whether a request gets this status.
    failure: Option<(u16, Failure)>,
    /// The time of the newest sample of each series, if the store refuses older ones and ignores repeats.
    newest: Option<HashMap<Sample, i64>>,
    /// The next requests that are stored, and get 504.
    answers_to_lose: usize,
    /// A request with more samples is stored, and gets no answer.
    samples_in_time: Option<usize>,
    /// The status, the text and the header of written samples of every answer.
    written: Option<(u16, &'static str, u64)>,
    delay: Option<Delay>,
    most_at_a_time: usize,
    /// Each request that is on its way has a clone.
    on_the_way: Arc<()>,
    requests: usize,
    taken: usize,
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

    pub(super) fn fail(&self, failure: impl FnMut(usize) -> bool + Send + 'static) {
        self.fail_with(502, failure);
    }

    pub(super) fn fail_with(
        &self,
        status: u16,
        failure: impl FnMut(usize) -> bool + Send + 'static,
    ) {
        self.0.handler().0.lock().unwrap().failure = Some((status, Box::new(failure)));
    }

    /// Makes the store check the order of each series, as Prometheus does.
    pub(super) fn check_order(&self) {
        self.0.handler().0.lock().unwrap().newest = Some(HashMap::new());
    }

    pub(super) fn delay(&self, delay: impl FnMut(&[Sample]) -> Duration + Send + 'static) {
        self.0.handler().0.lock().unwrap().delay = Some(Box::new(delay));
    }

    /// Returns the most requests that were delayed at the same time.
    pub(super) fn most_at_a_time(&self) -> usize {
        self.0.handler().0.lock().unwrap().most_at_a_time
    }

    pub(super) fn forget_most_at_a_time(&self) {
        self.0.handler().0.lock().unwrap().most_at_a_time = 0;
    }

    /// Waits until no request is delayed.
    pub(super) async fn is_idle(&self) {
        eventually("the store is idle", async || {
            let state = self.0.handler().0.lock().unwrap();
            (Arc::strong_count(&state.on_the_way) == 1).then_some(())
        })
        .await;
    }

    pub(super) fn lose_answers(&self, count: usize) {
        self.0.handler().0.lock().unwrap().answers_to_lose = count;
    }

    pub(super) fn time_out_above(&self, samples: usize) {
        self.0.handler().0.lock().unwrap().samples_in_time = Some(samples);
    }

    pub(super) fn answer_with_written(&self, status: u16, text: &'static str, written: u64) {
        self.0.handler().0.lock().unwrap().written = Some((status, text, written));
    }

    pub(super) fn failures(&self) -> usize {
        let state = self.0.handler().0.lock().unwrap();
        state.requests - state.taken
    }

    pub(super) fn requests(&self) -> usize {
        self.0.handler().0.lock().unwrap().requests
    }

    pub(super) fn stored(&self) -> Vec<Sample> {
        self.0.handler().0.lock().unwrap().stored.clone()
    }

    pub(super) async fn has(&self, samples: usize) {
        eventually("the samples are stored", async || {
            (self.0.handler().0.lock().unwrap().stored.len() >= samples).then_some(())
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
            let before = newest.insert(sample.series(), sample.time);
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
            .map_or("", |name| str::from_utf8(name.as_bytes()).unwrap())
            .to_owned();
        let body = request
            .into_body()
            .collect()
            .await
            .map_err(|_| HangUp)?
            .to_bytes();
        let written = self.0.lock().unwrap().written;
        if let Some((status, text, written)) = written {
            self.0.lock().unwrap().requests += 1;
            let mut response = answer(status, text);
            let name = "x-prometheus-remote-write-samples-written";
            response.headers_mut().insert(name, written.into());
            return Ok(response);
        }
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
        let delay = self.0.lock().unwrap().begin_delay(&samples);
        if let Some((delay, _on_the_way)) = delay {
            tokio::time::sleep(delay).await;
        }
        let (response, is_in_time) = {
            let mut state = self.0.lock().unwrap();
            let is_in_time = samples.len() <= state.samples_in_time.unwrap_or(usize::MAX);
            (state.answer(samples), is_in_time)
        };
        if !is_in_time {
            std::future::pending().await
        }
        Ok(response)
    }
}

impl State {
    fn begin_delay(&mut self, samples: &[Sample]) -> Option<(Duration, Arc<()>)> {
        let delay = self.delay.as_mut()?(samples);
        self.most_at_a_time = self.most_at_a_time.max(Arc::strong_count(&self.on_the_way));
        Some((delay, self.on_the_way.clone()))
    }

    fn answer(&mut self, mut samples: Vec<Sample>) -> Response<Body> {
        self.requests += 1;
        if !self.requests.is_multiple_of(self.period.max(1)) {
            return answer(503, "");
        }
        if let Some((status, fails)) = &mut self.failure
            && fails(samples.len())
        {
            return answer(*status, "");
        }
        if let Some((status, text)) = self
            .rule
            .as_mut()
            .and_then(|rule| samples.iter().find_map(rule))
        {
            return answer(status, text);
        }
        if let Some(newest) = &mut self.newest {
            let is_late = |sample: &Sample| newest.get(&sample.series()) > Some(&sample.time);
            if samples.iter().any(is_late) {
                return answer(400, "out of order sample");
            }
            samples
                .retain(|sample| newest.insert(sample.series(), sample.time) != Some(sample.time));
        }
        self.stored.extend(samples);
        if self.answers_to_lose > 0 {
            self.answers_to_lose -= 1;
            return answer(504, "");
        }
        self.taken += 1;
        answer(204, "")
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
