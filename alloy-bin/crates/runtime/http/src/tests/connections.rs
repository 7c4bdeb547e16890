//! TLS, HTTP/2, proxies and tokens.

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::*;

#[tokio::test]
async fn a_server_is_trusted_for_its_certificate_and_name() {
    let (authority, other) = (Authority::new(), Authority::new());
    let server = Server::start(Some(authority.server("localhost", None))).await;
    let (by_name, by_address) = (
        server.url("https", "localhost"),
        server.url("https", "127.0.0.1"),
    );
    let tls = |inside: &str| client(&format!("tls_config {{\n{inside}\n}}"));
    let ca = format!("ca_pem = {}", raw(&authority.pem()));
    assert_eq!(get(&tls(&ca), &by_name).await, Ok(StatusCode::OK));
    let check = |result: Result<StatusCode, String>, expected: &str| {
        let error = result.unwrap_err();
        assert!(error.contains(expected), "{error}");
    };
    check(
        get(&tls(&format!("ca_pem = {}", raw(&other.pem()))), &by_name).await,
        "invalid peer certificate",
    );
    check(get(&tls(&ca), &by_address).await, "not valid for name");
    check(
        get(&tls(&ca), &by_address).await,
        "only valid for \"localhost\"",
    );
    assert_eq!(
        get(
            &tls(&format!("{ca}\nserver_name = \"localhost\"")),
            &by_address
        )
        .await,
        Ok(StatusCode::OK)
    );
    assert_eq!(
        get(&tls("insecure_skip_verify = true"), &by_address).await,
        Ok(StatusCode::OK)
    );
    check(
        get(&tls("ca_file = \"/does/not/exist.pem\""), &by_name).await,
        "/does/not/exist.pem",
    );

    let old = Server::start(Some(authority.server_with(
        "localhost",
        None,
        &[&rustls::version::TLS12],
    )))
    .await;
    let by_name = old.url("https", "localhost");
    assert_eq!(
        get(&tls(&format!("{ca}\nmin_version = \"TLS12\"")), &by_name).await,
        Ok(StatusCode::OK)
    );
    check(
        get(&tls(&format!("{ca}\nmin_version = \"TLS13\"")), &by_name).await,
        "ProtocolVersion",
    );
}

/// The log is read on the runtime's blocking threads, and a DNS server that does not answer would
/// occupy all of them.
#[test]
fn names_are_looked_up_without_the_runtimes_blocking_threads() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let (_release, held) = std::sync::mpsc::channel::<()>();
    runtime.spawn_blocking(move || held.recv());
    runtime.block_on(async {
        let (client, server) = (client("follow_redirects = true"), Server::start(None).await);
        assert_eq!(
            get(&client, &server.url("http", "localhost")).await,
            Ok(StatusCode::OK)
        );
    });
}

#[tokio::test]
async fn http2_is_spoken_where_it_is_offered_and_wanted() {
    let authority = Authority::new();
    let server = Server::start(Some(authority.server("localhost", None))).await;
    for (wanted, expected) in [(true, Version::HTTP_2), (false, Version::HTTP_11)] {
        let text = format!(
            "enable_http2 = {wanted}\ntls_config {{\nca_pem = {}\n}}",
            raw(&authority.pem())
        );
        get(&client(&text), &server.url("https", "localhost"))
            .await
            .unwrap();
        assert_eq!(server.last().version, expected);
    }
}

/// The client's certificate comes from files, which are replaced while the agent runs.
#[tokio::test]
async fn mutual_tls_follows_its_files() {
    let (servers, old, new) = (Authority::new(), Authority::new(), Authority::new());
    let accepts_old = Server::start(Some(servers.server("localhost", Some(&old)))).await;
    let accepts_new = Server::start(Some(servers.server("localhost", Some(&new)))).await;
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let write = |(certificate, key): (String, String)| {
        std::fs::write(path("key.pem"), key).unwrap();
        std::fs::write(path("cert.pem"), certificate).unwrap();
    };
    std::fs::write(path("ca.pem"), servers.pem()).unwrap();
    write(old.sign("me"));
    let ca = format!("ca_file = {:?}", path("ca.pem"));
    let text = format!(
        "tls_config {{\n{ca}\ncert_file = {:?}\nkey_file = {:?}\n}}",
        path("cert.pem"),
        path("key.pem")
    );
    let (with, without) = (client(&text), client(&format!("tls_config {{\n{ca}\n}}")));
    let (to_old, to_new) = (
        accepts_old.url("https", "localhost"),
        accepts_new.url("https", "localhost"),
    );
    assert_eq!(get(&with, &to_old).await, Ok(StatusCode::OK));
    assert!(get(&without, &to_old).await.is_err());
    assert!(get(&with, &to_new).await.is_err());

    write(new.sign("me"));
    let deadline = Instant::now() + PATIENCE;
    while get(&with, &to_new).await.is_err() {
        assert!(Instant::now() < deadline, "the new certificate is not used");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Starts a proxy that supports only `CONNECT`, and records the heads of its requests.
async fn connect_proxy() -> (SocketAddr, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let heads: Arc<Mutex<Vec<String>>> = Arc::default();
    let seen = heads.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let seen = seen.clone();
            tokio::spawn(async move {
                let mut stream = BufReader::new(stream);
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    stream.read_line(&mut head).await.unwrap();
                }
                let target = head.split(' ').nth(1).unwrap().to_owned();
                seen.lock().unwrap().push(head);
                let mut server = TcpStream::connect(target).await.unwrap();
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut stream, &mut server).await;
            });
        }
    });
    (address, heads)
}

#[tokio::test]
async fn proxies_are_asked_and_spared() {
    let authority = Authority::new();
    let secure = Server::start(Some(authority.server("localhost", None))).await;
    let (proxy, heads) = connect_proxy().await;
    let text = format!(
        "proxy_url = \"http://me:pass@{proxy}\"\nproxy_connect_header = {{ a = [\"b\"] }}\ntls_config {{\nca_pem = {}\n}}",
        raw(&authority.pem())
    );
    assert_eq!(
        get(&client(&text), &secure.url("https", "localhost")).await,
        Ok(StatusCode::OK)
    );
    let head = heads.lock().unwrap()[0].to_ascii_lowercase();
    assert!(
        head.starts_with(&format!("connect localhost:{}", secure.address.port())),
        "{head}"
    );
    assert!(
        head.contains("proxy-authorization: basic bwu6cgfzcw==") && head.contains("a: b"),
        "{head}"
    );
    assert_eq!(secure.last().header("proxy-authorization"), "-");

    // A request without TLS is sent to the proxy itself, with the complete URL.
    let plain_proxy = Server::start(None).await;
    let text = format!("proxy_url = \"http://me:pass@{}\"", plain_proxy.address);
    assert_eq!(
        get(&client(&text), "http://example.test/x").await,
        Ok(StatusCode::OK)
    );
    let seen = plain_proxy.last();
    assert_eq!(
        (seen.uri.as_str(), seen.header("proxy-authorization")),
        ("http://example.test/x", "Basic bWU6cGFzcw==")
    );

    let direct = Server::start(None).await;
    get(
        &client(&format!("{text}\nno_proxy = \"10.0.0.0/8\"")),
        &direct.http(),
    )
    .await
    .unwrap();
    assert_eq!(
        (direct.seen().len(), plain_proxy.seen().len()),
        (1, 1),
        "exceptions spare this machine too, as in Go"
    );
    get(&client(&text), &direct.http()).await.unwrap();
    assert_eq!((direct.seen().len(), plain_proxy.seen().len()), (1, 2));

    let mut proxy_over_tls = authority.server("localhost", None);
    proxy_over_tls.alpn_protocols.clear();
    let proxy_over_tls = Server::start(Some(proxy_over_tls)).await;
    let (port, ca) = (proxy_over_tls.address.port(), raw(&authority.pem()));
    let text =
        format!("proxy_url = \"https://localhost:{port}\"\ntls_config {{\nca_pem = {ca}\n}}");
    assert_eq!(
        get(&client(&text), "http://example.test/y").await,
        Ok(StatusCode::OK)
    );
    assert_eq!(proxy_over_tls.last().uri, "http://example.test/y");
}

#[tokio::test]
async fn a_star_in_no_proxy_spares_names_and_addresses() {
    let (proxy, server) = (Server::start(None).await, Server::start(None).await);
    for exceptions in ["*", "example.com, *"] {
        let text = format!(
            "proxy_url = \"http://{}\"\nno_proxy = \"{exceptions}\"",
            proxy.address
        );
        let options = options(&text).unwrap();
        assert!(
            transport::is_direct(&options.connection, "http://192.0.2.1:9100/"),
            "{exceptions}"
        );
        assert_eq!(
            get(&HttpClient::new(&options), &server.http()).await,
            Ok(StatusCode::OK)
        );
    }
    assert_eq!((proxy.seen().len(), server.seen().len()), (0, 2));
}

#[test]
fn a_domain_in_no_proxy_may_begin_with_a_star() {
    for domain in ["corp.test", ".corp.test", "*.corp.test"] {
        let text = format!("proxy_url = \"http://proxy.test\"\nno_proxy = \"a.test, {domain}\"");
        let options = options(&text).unwrap();
        let is_direct = |url| transport::is_direct(&options.connection, url);
        assert!(is_direct("http://web.corp.test/"), "{domain}");
        assert!(is_direct("https://a.b.corp.test:8443/"), "{domain}");
        assert!(!is_direct("http://notcorp.test/"), "{domain}");
    }
}

/// Linux lists the timer of each connection. That of keep-alive has the number 2.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_kept_connection_has_tcp_keep_alive() {
    let server = Server::start(None).await;
    let client = HttpClient::new(&options("follow_redirects = true").unwrap());
    assert_eq!(get(&client, &server.http()).await, Ok(StatusCode::OK));
    let port = format!(":{:04X}", server.address.port());
    let has_timer = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        fields[2].ends_with(&port) && fields[5].starts_with("02:")
    };
    let table = || std::fs::read_to_string("/proc/net/tcp").unwrap();
    // The kernel may skip lines while other tests open connections.
    assert!((0..20).any(|_| table().lines().any(has_timer)));
}

#[tokio::test]
async fn a_socks_proxy_is_asked_for_the_host() {
    let server = Server::start(None).await;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let proxy = listener.local_addr().unwrap();
    let address = server.address;
    let asked = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut hello = [0; 3];
        stream.read_exact(&mut hello).await.unwrap();
        stream.write_all(&[5, 0]).await.unwrap();
        // The fields by RFC 1928: version, command, reserved, address type, length of the name, name, port.
        let mut head = [0; 5];
        stream.read_exact(&mut head).await.unwrap();
        let mut rest = vec![0; usize::from(head[4]) + 2];
        stream.read_exact(&mut rest).await.unwrap();
        stream
            .write_all(&[5, 0, 0, 1, 127, 0, 0, 1, 0, 0])
            .await
            .unwrap();
        let mut server = TcpStream::connect(address).await.unwrap();
        let _ = tokio::io::copy_bidirectional(&mut stream, &mut server).await;
        String::from_utf8_lossy(&rest[..rest.len() - 2]).into_owned()
    });
    let text = format!("proxy_url = \"socks5://{proxy}\"");
    assert_eq!(
        get(&client(&text), "http://example.test/x").await,
        Ok(StatusCode::OK)
    );
    drop(server);
    assert_eq!(asked.await.unwrap(), "example.test");
}

fn oauth2(tokens: &Server, more: &str) -> HttpClient {
    client(&format!(
        "oauth2 {{\nclient_id = \"me+1\"\nclient_secret = \"a b\"\ntoken_url = \"{}\"\nscopes = [\"r\", \"w\"]\nendpoint_params = {{ x = \"1 2\" }}\n{more}\n}}",
        tokens.http()
    ))
}

#[tokio::test]
async fn an_assertion_is_signed_and_the_key_is_not_sent() {
    use aws_lc_rs::encoding::AsDer as _;
    use aws_lc_rs::signature::{KeyPair as _, RSA_PKCS1_2048_8192_SHA384, UnparsedPublicKey};
    use base64::Engine as _;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    let (tokens, server) = (Server::start(None).await, Server::start(None).await);
    let key = aws_lc_rs::rsa::KeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
    let pem = STANDARD.encode(key.as_der().unwrap().as_ref());
    let pem = format!("-----BEGIN PRIVATE KEY-----\n  {pem}\n  -----END PRIVATE KEY-----\n");
    let more = format!(
        "grant_type = {:?}\nclient_certificate_key = {pem:?}\nclient_certificate_key_id = \"k\"\n\
         signature_algorithm = \"RS384\"\naudience = \"store\"\nclaims = {{ n = [1] }}",
        crate::assertion::JWT_BEARER
    );
    tokens.json(200, r#"{"access_token": "t1"}"#);
    assert_eq!(
        get(&oauth2(&tokens, &more), &server.http()).await,
        Ok(StatusCode::OK)
    );
    assert_eq!(server.last().header("authorization"), "Bearer t1");
    let form = tokens.last().body;
    let grant = "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=";
    let assertion = form
        .strip_prefix(grant)
        .and_then(|rest| rest.strip_suffix("&scope=r%20w&x=1%202"));
    let (text, signature) = assertion.expect(&form).rsplit_once('.').unwrap();
    let decoded = |part: &str| URL_SAFE_NO_PAD.decode(part).unwrap();
    let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA384, key.public_key().as_ref());
    public.verify(text.as_bytes(), &decoded(signature)).unwrap();
    let parts: Vec<serde_json::Value> = text
        .split('.')
        .map(|part| serde_json::from_slice(&decoded(part)).unwrap())
        .collect();
    assert_eq!(
        parts[0],
        serde_json::json!({"alg": "RS384", "kid": "k", "typ": "JWT"})
    );
    let claims = ["iss", "sub", "aud", "scope", "n"].map(|name| parts[1][name].to_string());
    assert_eq!(claims.join(" "), r#""me+1" "me+1" "store" "r w" [1]"#);
}

#[tokio::test]
async fn a_token_is_fetched_once_and_again_when_it_expires() {
    let (tokens, server) = (Server::start(None).await, Server::start(None).await);
    let client = oauth2(&tokens, "");
    tokens.json(
        200,
        r#"{"access_token": "t1", "token_type": "bearer", "expires_in": 1}"#,
    );
    tokens.json(200, r#"{"access_token": "t2", "expires_in": "3600"}"#);
    let url = server.http();
    assert_eq!(
        tokio::join!(get(&client, &url), get(&client, &url)),
        (Ok(StatusCode::OK), Ok(StatusCode::OK))
    );
    assert_eq!(tokens.seen().len(), 1);
    let asked = tokens.last();
    assert_eq!(
        asked.header("authorization"),
        "Basic bWUlMkIxOmElMjBi",
        "both parts are encoded: RFC 6749, 2.3.1"
    );
    assert_eq!(
        asked.body,
        "grant_type=client_credentials&scope=r%20w&x=1%202"
    );
    assert_eq!(server.last().header("authorization"), "Bearer t1");
    let deadline = Instant::now() + PATIENCE;
    while server.last().header("authorization") != "Bearer t2" {
        assert!(Instant::now() < deadline, "the token is not renewed");
        get(&client, &server.http()).await.unwrap();
    }
    assert_eq!(tokens.seen().len(), 2);
}

#[tokio::test]
async fn a_token_that_grpc_refuses_is_renewed_and_a_long_reply_has_its_status() {
    let (tokens, server) = (Server::start(None).await, Server::start(None).await);
    let oauth2 = format!(
        "oauth2 {{\nclient_id = \"a\"\nclient_secret = \"b\"\ntoken_url = \"{}\"\n}}",
        tokens.http()
    );
    let mut options = options(&oauth2).unwrap();
    options.connection.only_http2 = true;
    let client = HttpClient::new(&options);
    for token in ["t1", "t2"] {
        tokens.json(
            200,
            &format!(r#"{{"access_token": "{token}", "expires_in": 3600}}"#),
        );
    }
    for (code, expected) in [
        (14, "Bearer t1"),
        (14, "Bearer t1"),
        (16, "Bearer t1"),
        (0, "Bearer t2"),
    ] {
        *server.script.lock().unwrap() = VecDeque::new();
        let response = Response::builder().header("grpc-status", code);
        server.answer(response.body(Full::from(vec![0; 100_000])).unwrap());
        let response = client
            .send(grpc::request(&server.http(), b"").unwrap())
            .await
            .unwrap();
        let reply = grpc::Reply::read_beginning(response, 10).await.unwrap();
        assert_eq!((reply.code(), reply.body().len()), (Some(code), 10));
        assert_eq!(server.last().header("authorization"), expected);
        // A new token is not renewed.
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(30)).await;
        tokio::time::resume();
    }
}

#[tokio::test]
async fn a_token_comes_in_a_form_with_any_good_status_and_for_any_grant() {
    let (tokens, server) = (Server::start(None).await, Server::start(None).await);
    let client = client(&format!(
        "oauth2 {{\nclient_id = \"me\"\nclient_secret = \"s\"\ntoken_url = \"{}\"\n\
         endpoint_params = {{ grant_type = \"password\" }}\n}}",
        tokens.http()
    ));
    tokens.json(201, "access_token=a%2Fb&token_type=bearer&expires_in=3600");
    assert_eq!(get(&client, &server.http()).await, Ok(StatusCode::OK));
    assert_eq!(server.last().header("authorization"), "Bearer a/b");
    let asked = tokens.last();
    assert_eq!(asked.body, "grant_type=password");
    assert!(
        asked.header("user-agent").starts_with("alloy-bin/"),
        "{asked:?}"
    );
}

#[tokio::test]
async fn a_token_server_may_want_the_client_in_the_form_and_may_fail() {
    let (tokens, server) = (Server::start(None).await, Server::start(None).await);
    let client = oauth2(&tokens, "");
    tokens.json(
        500,
        r#"{"error": "server_error", "error_description": "a b is wrong"}"#,
    );
    let failed = get(&client, &server.http()).await.unwrap_err();
    assert!(
        failed.contains("status 500") && failed.contains("server_error"),
        "{failed}"
    );
    assert!(!failed.contains("a b"), "{failed}");
    let asked = tokens.seen().len();
    assert_eq!(asked, 2, "both ways are tried");
    get(&client, &server.http()).await.unwrap_err();
    assert_eq!(
        tokens.seen().len(),
        asked,
        "a server in trouble is left alone for a moment"
    );
    assert!(server.seen().is_empty());

    tokens.script.lock().unwrap().clear();
    tokens.json(401, r#"{"error": "invalid_client"}"#);
    tokens.json(200, r#"{"access_token": "t", "token_type": "MAC"}"#);
    let deadline = Instant::now() + PATIENCE;
    while get(&client, &server.http()).await.is_err() {
        assert!(Instant::now() < deadline, "it does not recover");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(
        tokens
            .last()
            .body
            .contains("client_id=me%2B1&client_secret=a%20b"),
        "{:?}",
        tokens.last()
    );
    assert_eq!(server.last().header("authorization"), "MAC t");
}

#[tokio::test]
async fn a_busy_token_server_gets_its_pause_but_at_most_ten_minutes() {
    for (status, asked, pause_s) in [(429, "60", 60), (503, "86400", 600)] {
        let (tokens, server) = (Server::start(None).await, Server::start(None).await);
        let client = oauth2(&tokens, "");
        let busy = Response::builder()
            .status(status)
            .header("retry-after", asked);
        tokens.answer(busy.body(Full::default()).unwrap());
        tokens.json(200, r#"{"access_token": "t"}"#);
        for skipped_s in [pause_s - 20, 21] {
            get(&client, &server.http()).await.unwrap_err();
            assert_eq!(tokens.seen().len(), 1);
            tokio::time::pause();
            tokio::time::advance(Duration::from_secs(skipped_s)).await;
            tokio::time::resume();
        }
        assert_eq!(get(&client, &server.http()).await, Ok(StatusCode::OK));
    }
}
