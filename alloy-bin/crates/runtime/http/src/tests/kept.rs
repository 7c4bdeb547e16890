//! Kept connections that end at the wrong moment, and responses with unusual heads.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::super::stream::Stream;
use super::*;

/// The server's reaction to the second request of a connection.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Second {
    Closes,
    Resets,
    SaysThatItIsLate,
}

/// Starts a server that answers the first request of each connection, and counts the connections.
async fn one_answer_for_each_connection(second: Second) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let count = Arc::new(AtomicUsize::new(0));
    let connections = count.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            connections.fetch_add(1, Ordering::Relaxed);
            let mut stream = BufReader::new(stream);
            tokio::spawn(async move {
                read_head(&mut stream).await;
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok")
                    .await
                    .unwrap();
                if second == Second::Resets {
                    // Closing a socket with unread bytes resets the connection.
                    return stream.get_ref().readable().await.unwrap();
                }
                read_head(&mut stream).await;
                if second == Second::SaysThatItIsLate {
                    let late =
                        b"HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
                    stream.write_all(late).await.unwrap();
                }
            });
        }
    });
    (url, count)
}

async fn read_head(stream: &mut BufReader<TcpStream>) {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
}

/// The client behaves like Go's: a request that may change something is not repeated, but fails.
#[tokio::test]
async fn a_get_outlives_the_connection_that_is_closed_below_it() {
    for second in [Second::Closes, Second::Resets, Second::SaysThatItIsLate] {
        let (url, connections) = one_answer_for_each_connection(second).await;
        let client = client("follow_redirects = true");
        for _ in 0..5 {
            assert_eq!(get(&client, &url).await, Ok(StatusCode::OK), "{second:?}");
        }
        assert_eq!(connections.load(Ordering::Relaxed), 5, "{second:?}");
        let post = async || send(&client, Method::POST, &url, "x").await;
        assert_eq!(
            post().await,
            Ok(StatusCode::OK),
            "{second:?}: a new connection"
        );
        assert_ne!(post().await, Ok(StatusCode::OK), "{second:?}");
        assert_eq!(connections.load(Ordering::Relaxed), 6, "{second:?}");
    }
}

#[tokio::test]
async fn a_server_that_closes_new_connections_is_not_asked_again() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let client = client("follow_redirects = true");
    let (answer, ()) = tokio::join!(get(&client, &url), async {
        read_head(&mut BufReader::new(listener.accept().await.unwrap().0)).await;
    });
    answer.unwrap_err();
    assert!(
        tokio::time::timeout(Duration::ZERO, listener.accept())
            .await
            .is_err()
    );
}

/// The reaction of an HTTP/2 server to a request.
#[derive(Debug, Clone, Copy)]
enum Http2 {
    Answers,
    Resets(h2::Reason),
    GoesAway,
}

/// Starts a server that handles the requests of each connection according to the script, and counts
/// all requests. Also returns a client that trusts the server.
async fn http2_server(script: &'static [Http2]) -> (String, HttpClient, Arc<AtomicUsize>) {
    let authority = Authority::new();
    let acceptor = TlsAcceptor::from(Arc::new(authority.server("localhost", None)));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!(
        "https://localhost:{}/",
        listener.local_addr().unwrap().port()
    );
    let count = Arc::new(AtomicUsize::new(0));
    let requests = count.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(acceptor.accept(stream).await.unwrap())
                .await
                .unwrap();
            let (mut steps, mut unanswered) = (script.iter(), Vec::new());
            while let Some(Ok((_, mut respond))) = connection.accept().await {
                requests.fetch_add(1, Ordering::Relaxed);
                match steps.next().unwrap() {
                    Http2::Answers => drop(respond.send_response(Response::new(()), true).unwrap()),
                    Http2::Resets(reason) => respond.send_reset(*reason),
                    Http2::GoesAway => connection.abrupt_shutdown(h2::Reason::NO_ERROR),
                }
                unanswered.push(respond);
            }
        }
    });
    (
        url,
        client(&format!(
            "tls_config {{\nca_pem = {}\n}}",
            raw(&authority.pem())
        )),
        count,
    )
}

/// An HTTP/2 server that refuses a request thereby reports that it has not processed it, so
/// requests with any method are sent again.
#[tokio::test]
async fn a_refused_stream_and_a_connection_that_goes_away_cost_no_request() {
    const REFUSES: Http2 = Http2::Resets(h2::Reason::REFUSED_STREAM);
    let script = &[
        Http2::Answers,
        REFUSES,
        REFUSES,
        Http2::Answers,
        Http2::Answers,
        Http2::GoesAway,
    ];
    let (url, client, requests) = http2_server(script).await;
    for method in [
        Method::GET,
        Method::POST,
        Method::GET,
        Method::GET,
        Method::GET,
    ] {
        assert_eq!(send(&client, method, &url, "").await, Ok(StatusCode::OK));
    }
    assert_eq!(requests.load(Ordering::Relaxed), 5 + 2 + 1 + 2);
}

#[tokio::test]
async fn a_request_that_fails_on_an_http2_connection_which_goes_on_is_not_repeated() {
    let script = &[
        Http2::Answers,
        Http2::Resets(h2::Reason::INTERNAL_ERROR),
        Http2::Answers,
    ];
    let (url, client, requests) = http2_server(script).await;
    assert_eq!(get(&client, &url).await, Ok(StatusCode::OK));
    get(&client, &url).await.unwrap_err();
    assert_eq!(get(&client, &url).await, Ok(StatusCode::OK));
    assert_eq!(requests.load(Ordering::Relaxed), 3);
}

/// Heads like those that devices and scripts send.
#[tokio::test]
async fn odd_and_large_heads_are_read() {
    let many = |count: usize| {
        (0..count)
            .map(|at| format!("x-{at}: 1\r\n"))
            .collect::<String>()
    };
    let large = |bytes: usize| format!("x: {}\r\n", "a".repeat(bytes));
    let heads = [
        "Server : x\r\n".to_owned(),
        "My Header: 1\r\n".to_owned(),
        "no colon\r\n".to_owned(),
        "folded: 1\r\n  2\r\n\t3\r\n".to_owned(),
        "latin-1: \u{e4}\r\n".to_owned(),
        many(150),
        many(crate::HEADERS_MAX - 1),
        large(20_000),
        large(900_000),
    ];
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let answers = Arc::new(std::sync::Mutex::new(heads.clone().into_iter()));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, answers) = (BufReader::new(stream), answers.clone());
            tokio::spawn(async move {
                loop {
                    read_head(&mut stream).await;
                    let Some(head) = answers.lock().unwrap().next() else {
                        return;
                    };
                    let answer = format!("HTTP/1.1 200 OK\r\n{head}content-length: 2\r\n\r\nok");
                    stream.write_all(answer.as_bytes()).await.unwrap();
                }
            });
        }
    });
    let client = client("follow_redirects = true");
    for head in heads {
        assert_eq!(
            get(&client, &url).await,
            Ok(StatusCode::OK),
            "{}",
            &head[..head.len().min(80)]
        );
    }
}

/// If a read fills the buffer of 16 KiB, hyper allocates a larger one for as long as the connection exists.
#[tokio::test]
async fn no_read_of_a_large_body_fills_a_buffer_of_16_kib() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let mut far = listener.accept().await.unwrap().0;
    let mut stream = TokioIo::new(Stream::new(TokioIo::new(near)));
    // A connection reads nothing before its first request.
    stream.write_all(b"?").await.unwrap();
    far.read_u8().await.unwrap();
    let sent = tokio::spawn(async move { far.write_all(&[1; 100_000]).await });
    let (mut buffer, mut total) = (vec![0; 1 << 20], 0);
    loop {
        let read = stream.read(&mut buffer).await.unwrap();
        assert!(read < 16 << 10, "{read}");
        total += read;
        if read == 0 {
            break;
        }
    }
    assert_eq!(total, 100_000);
    sent.await.unwrap().unwrap();
}

/// Between two scrapes a target's connection takes no buffers, and there is only one.
#[tokio::test]
async fn a_socket_waits_for_the_next_get_and_is_closed_when_the_server_does() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!("http://{}/a?b=c", listener.local_addr().unwrap());
    let client = client("follow_redirects = true");
    for _ in 0..2 {
        let server = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            for _ in 0..3 {
                let mut line = String::new();
                stream.read_line(&mut line).await.unwrap();
                assert_eq!(line, "GET /a?b=c HTTP/1.1\r\n");
                read_head(&mut stream).await;
                stream
                    .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok")
                    .await
                    .unwrap();
            }
        };
        let requests = async {
            for _ in 0..3 {
                assert_eq!(get(&client, &url).await, Ok(StatusCode::OK));
                // The task that keeps the socket runs after the end of the body.
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::join!(server, requests);
    }
}
