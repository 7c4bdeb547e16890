//! Downloads: the same requests and results as with hyper alone, on as few connections.

use std::sync::atomic::{AtomicUsize, Ordering};

use http::{HeaderValue, header};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

use super::super::usual::Head;
use super::*;

const PLAIN: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 4\r\n\r\na 1\n";
const CHUNKED: &str =
    "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n3\r\n 1\n\r\n0\r\n\r\n";
const LATE: &str = "HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// A server with HTTP/1.1 that gives the same answers on each connection, and closes it at the next request.
struct Scripted {
    url: String,
    client: HttpClient,
    connections: Arc<AtomicUsize>,
    requests: Arc<AtomicUsize>,
}

impl Scripted {
    async fn start(scheme: &str, answers: &'static [&'static str]) -> Self {
        let (authority, is_secure) = (Authority::new(), scheme == "https");
        let mut config = authority.server("localhost", None);
        config.alpn_protocols.clear();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let server = Scripted {
            url: format!("{scheme}://localhost:{port}/"),
            client: trusting(&authority),
            connections: Arc::default(),
            requests: Arc::default(),
        };
        let (connections, requests) = (server.connections.clone(), server.requests.clone());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                connections.fetch_add(1, Ordering::Relaxed);
                if is_secure {
                    let stream = acceptor.accept(stream).await.unwrap();
                    answer(stream, answers, &requests).await;
                } else {
                    answer(stream, answers, &requests).await;
                }
            }
        });
        server
    }

    async fn download(&self) -> Result<(u16, String), String> {
        download(&self.client, &self.url).await
    }

    /// Returns the numbers of connections and of requests.
    fn counts(&self) -> [usize; 2] {
        [&self.connections, &self.requests].map(|count| count.load(Ordering::Relaxed))
    }
}

async fn answer(io: impl AsyncRead + AsyncWrite + Unpin, answers: &[&str], count: &AtomicUsize) {
    let mut io = BufReader::new(io);
    for answer in answers.iter().chain(&[""]) {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if !matches!(io.read_line(&mut head).await, Ok(1..)) {
                return;
            }
        }
        count.fetch_add(1, Ordering::Relaxed);
        io.write_all(answer.as_bytes()).await.unwrap();
        io.flush().await.unwrap();
    }
}

fn trusting(authority: &Authority) -> HttpClient {
    client(&format!(
        "tls_config {{\nca_pem = {}\n}}",
        raw(&authority.pem())
    ))
}

async fn download(client: &HttpClient, url: &str) -> Result<(u16, String), String> {
    let (url, mut body) = (url.parse().unwrap(), Vec::new());
    let headers = || {
        Ok(vec![(
            header::ACCEPT,
            HeaderValue::from_static("text/plain"),
        )])
    };
    let kept = client.keep_request(&url, &headers().unwrap());
    let reading = async {
        let mut download = client.download(&url, &headers, &kept).await?;
        while let piece @ [_, ..] = download.next_piece().await? {
            body.extend_from_slice(piece);
        }
        anyhow::Ok(download.status.as_u16())
    };
    let status = tokio::time::timeout(PATIENCE, reading).await.unwrap();
    // After hyper has read a body, a task keeps the socket.
    tokio::task::yield_now().await;
    let status = status.map_err(|error| format!("{error:#}"))?;
    Ok((status, String::from_utf8(body).unwrap()))
}

fn page() -> Result<(u16, String), String> {
    Ok((200, "a 1\n".to_owned()))
}

#[test]
fn the_answers_of_common_exporters_are_usual() {
    let of_node = PLAIN.replacen("\r\n", "\r\nConnection: keep-alive\r\n", 1);
    for answer in [PLAIN, CHUNKED, &of_node] {
        assert!(Head::parse(answer.as_bytes()).is_some(), "{answer}");
    }
}

#[tokio::test]
async fn usual_and_unusual_answers_share_one_connection_and_none_is_requested_twice() {
    const ANSWERS: &[&str] = &[
        PLAIN,
        "HTTP/1.1 200 OK\r\nno colon\r\ncontent-length: 4\r\n\r\na 1\n",
        CHUNKED,
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n3;x=y\r\n 1\n\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\na 1\n\r\n0\r\nx: y\r\n\r\n",
        "HTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\na 1\n",
        PLAIN,
    ];
    for scheme in ["http", "https"] {
        let server = Scripted::start(scheme, ANSWERS).await;
        for answer in ANSWERS {
            assert_eq!(server.download().await, page(), "{scheme}: {answer}");
        }
        assert_eq!(server.counts(), [1, ANSWERS.len()], "{scheme}");
    }
}

#[tokio::test]
async fn a_download_is_repeated_only_if_a_kept_connection_ends() {
    for scheme in ["http", "https"] {
        for answers in [&[PLAIN][..], &[PLAIN, LATE]] {
            let server = Scripted::start(scheme, answers).await;
            for _ in 0..3 {
                assert_eq!(server.download().await, page(), "{scheme}");
            }
            assert_eq!(server.counts(), [3, 5], "{scheme}");
        }
        let server = Scripted::start(scheme, &[]).await;
        server.download().await.unwrap_err();
        assert_eq!(server.counts(), [1, 1], "{scheme}");
    }
}

#[tokio::test]
async fn bytes_after_a_body_are_never_taken_for_the_next_answer() {
    const TWO: &str = "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\na 1\nHTTP/1.1 500 \r\n\r\n";
    let server = Scripted::start("http", &[TWO, PLAIN]).await;
    for _ in 0..2 {
        assert_eq!(server.download().await, page());
    }
    assert_eq!(server.counts(), [2, 2]);
}

#[tokio::test]
async fn a_server_that_takes_one_connection_at_a_time_can_redirect() {
    const MOVED: &str = "HTTP/1.1 302 Found\r\nlocation: /a\r\ncontent-length: 0\r\n\r\n";
    for scheme in ["http", "https"] {
        let server = Scripted::start(scheme, &[MOVED, PLAIN, MOVED, PLAIN]).await;
        for _ in 0..2 {
            assert_eq!(server.download().await, page(), "{scheme}");
        }
    }
}

#[tokio::test]
async fn a_server_with_http2_gets_one_connection() {
    let authority = Authority::new();
    let acceptor = TlsAcceptor::from(Arc::new(authority.server("localhost", None)));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let url = format!(
        "https://localhost:{}/",
        listener.local_addr().unwrap().port()
    );
    let seen: Arc<Mutex<Vec<Seen>>> = Arc::default();
    let requests = seen.clone();
    tokio::spawn(async move {
        let stream = acceptor.accept(listener.accept().await.unwrap().0).await;
        drop(listener);
        serve(TokioIo::new(stream.unwrap()), requests, Arc::default()).await;
    });
    let client = trusting(&authority);
    for _ in 0..3 {
        assert_eq!(download(&client, &url).await, Ok((200, "ok".to_owned())));
    }
    let versions: Vec<_> = seen
        .lock()
        .unwrap()
        .iter()
        .map(|seen| seen.version)
        .collect();
    assert_eq!(versions, [Version::HTTP_2; 3]);
}

#[tokio::test]
async fn a_refused_request_is_repeated_only_if_the_file_has_a_new_token() {
    let (server, folder) = (Server::start(None).await, tempfile::tempdir().unwrap());
    let (url, path) = (server.http(), folder.path().join("token"));
    let options = format!("bearer_token_file = {path:?}");
    for is_download in [true, false] {
        std::fs::write(&path, "a").unwrap();
        let client = client(&options);
        let check = async |answers: &[u16], expected: &[&str]| {
            let before = server.seen().len();
            // The server repeats its last answer.
            server.script.lock().unwrap().clear();
            answers.iter().for_each(|status| server.json(*status, ""));
            let status = match is_download {
                true => download(&client, &url).await.unwrap().0,
                false => get(&client, &url).await.unwrap().as_u16(),
            };
            let seen = server.seen().split_off(before);
            let sent: Vec<_> = seen.iter().map(|one| one.header("authorization")).collect();
            assert_eq!((&*sent, Some(&status)), (expected, answers.last()));
        };
        check(&[401], &["Bearer a"]).await;
        std::fs::write(&path, "b").unwrap();
        check(&[401, 200], &["Bearer a", "Bearer b"]).await;
        std::fs::write(&path, "c").unwrap();
        check(&[403, 403], &["Bearer b", "Bearer c"]).await;
        std::fs::write(&path, "d").unwrap();
        check(&[500], &["Bearer c"]).await;
    }
}

#[tokio::test]
async fn a_download_sends_the_same_request_as_hyper() {
    let server = Server::start(None).await;
    let origin = format!("http://{}", server.address);
    for options in [
        "follow_redirects = true",
        "bearer_token = \"secret\"",
        "http_headers = { \"Accept\" = [\"a\", \"b\"], \"X-Other\" = [\"c\"] }",
    ] {
        let client = client(options);
        for path in ["", "?a=b", "/metrics?a=%20&b", "/?"] {
            let url = format!("{origin}{path}");
            let request = Request::get(&url).header(header::ACCEPT, "text/plain");
            client
                .send(request.body(Bytes::new()).unwrap())
                .await
                .unwrap();
            let expected = server.last();
            download(&client, &url).await.unwrap();
            let Seen { uri, headers, .. } = server.last();
            assert_eq!(
                (uri, headers),
                (expected.uri, expected.headers),
                "{options}"
            );
        }
    }
}
