//! Tests of requests that go in turn to the addresses of a name.

use super::*;
use crate::names::Names;
use crate::repeat::Repeat;
use crate::round_robin::RoundRobin;

#[tokio::test]
async fn each_address_gets_its_share_and_one_that_is_down_fails_no_request() {
    let first = Server::start(None).await;
    let address = |last: u8| SocketAddr::from(([127, 0, 0, last], first.address.port()));
    let second = Server::start_at(address(2), None).await;
    // This socket keeps the port of the third address, and refuses connections.
    let down = tokio::net::TcpSocket::new_v4().unwrap();
    down.bind(address(3)).unwrap();
    let names = Names::fixed([1, 3, 2].map(address).to_vec());
    let all = RoundRobin::new(&HttpClientOptions::default().connection, names);
    let url = first.url("http", "store.test");
    let make = || Request::post(&url).body(Full::default()).unwrap();
    for _ in 0..10 {
        all.request("store.test", Repeat::IfUnread, make)
            .await
            .unwrap();
    }
    assert_eq!((first.seen().len(), second.seen().len()), (5, 5));
    assert!(second.last().header("host").starts_with("store.test:"));
    assert_eq!(all.name_of(&url.parse().unwrap()), Some("store.test"));
    assert_eq!(all.name_of(&first.http().parse().unwrap()), None);
}
