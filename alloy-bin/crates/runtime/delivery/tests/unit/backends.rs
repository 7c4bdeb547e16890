//! Several backends behind one log, or behind one address.

use std::net::SocketAddr;
use std::sync::Mutex;

use alloy_testing::server::{Body, Handler, HangUp, Server, answer};
use alloy_testing::wait::until_async;
use http::{Request, Response, Uri};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::*;

/// The backends of the lanes 0 and 1, which the test changes.
#[derive(Debug, Default)]
struct Two {
    urls: Mutex<[Option<Uri>; 2]>,
    was_asked: Mutex<[bool; 2]>,
}

impl Backends for Two {
    fn source(&self) -> String {
        "two".to_owned()
    }

    fn url(&self, lane: u64) -> Option<Uri> {
        self.was_asked.lock().unwrap()[lane as usize] = true;
        self.urls.lock().unwrap()[lane as usize].clone()
    }
}

#[tokio::test]
async fn each_lane_has_its_backend_and_gets_another_when_that_is_gone() {
    let world = World::new().await;
    let other = Receiver::start().await.unwrap();
    let [one_url, other_url]: [Uri; 2] =
        [&world.receiver, &other].map(|receiver| receiver.write_url().parse().unwrap());
    let backends = Arc::new(Two::default());
    let mut options = world.options.clone();
    options.endpoint.backends = Some(backends.clone());
    (options.batching.lanes, options.batching.deadline) = (2, Duration::from_millis(1));
    let outbox = Outbox::open(options).unwrap();
    let sending = send(&outbox);
    let accept = async |lanes: &[u64], number| {
        for lane in lanes {
            outbox
                .accept(&[record("test", *lane, number)])
                .await
                .unwrap();
        }
    };
    accept(&[0, 1], 1).await;
    until_async("both lanes look for their backend", [], || {
        *backends.was_asked.lock().unwrap() == [true, true]
    })
    .await;
    assert_eq!(
        world.receiver.counts().requests + other.counts().requests,
        0,
        "no backend is known"
    );

    *backends.urls.lock().unwrap() = [Some(one_url.clone()), Some(other_url)];
    world.counts(|counts| counts.samples == 1).await;
    other
        .wait_for(PATIENCE, |counts| counts.samples == 1)
        .await
        .unwrap();

    // The data of lane 1 waits for a backend that does not answer, until its lane has another.
    other.down().await;
    accept(&[0, 1], 2).await;
    world.counts(|counts| counts.samples == 2).await;
    backends.urls.lock().unwrap()[1] = Some(one_url);
    world.counts(|counts| counts.samples == 3).await;
    wait_for_count(&outbox, |metrics| &metrics.sent_items, 4).await;
    sending.stop().await;
}

/// A balancer that gives its first connection to a backend that fails. It notes the connection of each request.
#[derive(Default)]
struct Balancer(Mutex<Vec<SocketAddr>>);

impl Handler for Balancer {
    async fn handle(
        &self,
        client: SocketAddr,
        request: Request<Incoming>,
    ) -> Result<Response<Body>, HangUp> {
        request.into_body().collect().await.map_err(|_| HangUp)?;
        let mut clients = self.0.lock().unwrap();
        clients.push(client);
        Ok(answer(if client == clients[0] { 503 } else { 204 }, ""))
    }
}

#[tokio::test]
async fn a_retry_after_a_server_error_uses_a_new_connection() {
    let mut world = World::new().await;
    let balancer = Arc::new(Balancer::default());
    let server = Server::start(([127, 0, 0, 1], 0).into(), balancer.clone());
    let server = server.await.unwrap();
    world.options.endpoint.url = format!("http://{}/", server.address()).parse().unwrap();
    let outbox = world.open().await;
    accept(&outbox, 0..10).await;
    let sending = send(&outbox);
    wait_for_count(&outbox, |metrics| &metrics.sent_items, 10).await;
    sending.stop().await;
    assert_eq!(balancer.0.lock().unwrap().len(), 2);
}
