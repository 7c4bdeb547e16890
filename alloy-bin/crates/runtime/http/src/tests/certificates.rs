//! Certificates that do not come from public authorities: self-signed, expired, unreadable.

use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::*;

/// Creates a self-signed certificate and its key. Like `openssl req -x509`, this creates the
/// certificate of an authority.
fn self_signed(change: impl FnOnce(&mut CertificateParams)) -> (String, KeyPair) {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let key = new_key();
    (params.self_signed(&key).unwrap().pem(), key)
}

/// Returns a key with the algorithm that [`of_version_1`] names.
fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

fn server_builder() -> rustls::ConfigBuilder<rustls::ServerConfig, rustls::WantsVerifier> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
}

/// Starts a server that sends this certificate, whether it is valid or not.
async fn server(certificate: CertificateDer<'static>, key: &KeyPair) -> Server {
    let key = private_key(key.serialize_pem().as_bytes()).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let config = server_builder()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(shown));
    Server::start(Some(config)).await
}

fn with_ca(pem: &str) -> HttpClient {
    client(&format!("tls_config {{\nca_pem = {}\n}}", raw(pem)))
}

#[tokio::test]
async fn a_self_signed_certificate_is_its_own_authority() {
    let (pem, key) = self_signed(|_| {});
    let shown = certificates(pem.as_bytes()).unwrap().remove(0);
    let server = server(shown, &key).await;
    let by_name = server.url("https", "localhost");
    assert_eq!(get(&with_ca(&pem), &by_name).await, Ok(StatusCode::OK));
    let wrong_name = get(&with_ca(&pem), &server.url("https", "127.0.0.1"))
        .await
        .unwrap_err();
    assert!(wrong_name.contains("not valid for name"), "{wrong_name}");
    let another = self_signed(|_| {}).0;
    get(&with_ca(&another), &by_name).await.unwrap_err();
}

#[tokio::test]
async fn a_certificate_itself_is_trusted_without_its_authority() {
    let (pem, key) = Authority::new().sign("localhost");
    let key = KeyPair::from_pem(&key).unwrap();
    let server = server(certificates(pem.as_bytes()).unwrap().remove(0), &key).await;
    assert_eq!(
        get(&with_ca(&pem), &server.url("https", "localhost")).await,
        Ok(StatusCode::OK)
    );
}

#[tokio::test]
async fn an_expired_certificate_is_refused_although_it_is_its_own_authority() {
    let (pem, key) = self_signed(|params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let server = server(certificates(pem.as_bytes()).unwrap().remove(0), &key).await;
    let error = get(&with_ca(&pem), &server.url("https", "localhost"))
        .await
        .unwrap_err();
    assert!(error.contains("expired"), "{error}");
}

/// Old devices have certificates of version 1 and short keys, which webpki cannot read.
#[tokio::test]
async fn any_certificate_is_taken_without_verification() {
    let key = new_key();
    let server = server(CertificateDer::from(b"no certificate".to_vec()), &key).await;
    let client = client("tls_config {\ninsecure_skip_verify = true\n}");
    assert_eq!(
        get(&client, &server.url("https", "localhost")).await,
        Ok(StatusCode::OK)
    );
}

#[tokio::test]
async fn an_unreadable_certificate_among_authorities_is_left_out() {
    let (pem, key) = self_signed(|_| {});
    let server = server(certificates(pem.as_bytes()).unwrap().remove(0), &key).await;
    let block = |inside: &str| {
        format!("-----BEGIN CERTIFICATE-----\n{inside}\n-----END CERTIFICATE-----\n")
    };
    let (no_base64, no_certificate) = (block("!"), block("AAAA"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    std::fs::write(
        &file,
        format!("\u{feff}{pem}{no_base64}{no_certificate}").replace('\n', "\r\n"),
    )
    .unwrap();
    let client = client(&format!("tls_config {{\nca_file = {file:?}\n}}"));
    assert_eq!(
        get(&client, &server.url("https", "localhost")).await,
        Ok(StatusCode::OK)
    );
    let error = options(&format!(
        "tls_config {{\nca_pem = {}\n}}",
        raw(&no_certificate)
    ))
    .unwrap_err();
    assert!(
        error.contains("has no certificate that can be used; number 1: "),
        "{error}"
    );
}

/// Returns a DER element.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ 0..=0x7f] => vec![low],
        [0, low] => vec![0x81, low],
        [high, low] => vec![0x82, high, low],
    };
    [vec![tag], length, content].concat()
}

/// Creates a certificate of version 1 for `key`. `issuer` signs it under the name that rcgen gives to authorities.
fn of_version_1(key: &KeyPair, issuer: &KeyPair, not_after: &[u8]) -> CertificateDer<'static> {
    use rcgen::{PublicKeyData, SigningKey};
    let ecdsa_with_sha256 = der(0x30, &[&der(0x06, &[b"\x2a\x86\x48\xce\x3d\x04\x03\x02"])]);
    let common_name = der(
        0x30,
        &[
            &der(0x06, &[b"\x55\x04\x03"]),
            &der(0x0c, &[b"rcgen self signed cert"]),
        ],
    );
    let name = der(0x30, &[&der(0x31, &[&common_name])]);
    let validity = der(
        0x30,
        &[&der(0x17, &[b"200101000000Z"]), &der(0x18, &[not_after])],
    );
    let (serial, key_info) = (der(0x02, &[&[1]]), key.subject_public_key_info());
    let signed = der(
        0x30,
        &[
            &serial,
            &ecdsa_with_sha256,
            &name,
            &validity,
            &name,
            &key_info,
        ],
    );
    let signature = der(0x03, &[&[0], &issuer.sign(&signed).unwrap()]);
    der(0x30, &[&signed, &ecdsa_with_sha256, &signature]).into()
}

#[tokio::test]
async fn certificates_of_version_1_serve_and_identify_clients() {
    let (authority, authority_key) = self_signed(|_| {});
    let (key, stranger) = (new_key(), new_key());
    let private = |key: &KeyPair| private_key(key.serialize_pem().as_bytes()).unwrap();
    let valid = of_version_1(&key, &authority_key, b"29990101000000Z");
    own_certificate(vec![valid.clone()], private(&stranger)).unwrap_err();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let clients = Authorities::read(authority.as_bytes()).unwrap();
    let clients = clients
        .client_verifier(provider.clone(), CertificateNeeded::Always)
        .unwrap();
    for version in rustls::ALL_VERSIONS {
        let builder = rustls::ServerConfig::builder_with_provider(provider.clone());
        let builder = builder
            .with_protocol_versions(&[version])
            .unwrap()
            .with_client_cert_verifier(clients.clone());
        let server = builder
            .with_cert_resolver(own_certificate(vec![valid.clone()], private(&key)).unwrap());
        let server = tokio_rustls::TlsAcceptor::from(Arc::new(server));
        let accepts = async |certificate: CertificateDer<'static>, key: &KeyPair| {
            let any_server = TlsOptions {
                insecure_skip_verify: true,
                ..TlsOptions::default()
            };
            let mut config = crate::tls::config(&any_server, &[]).unwrap();
            let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&private(key)).unwrap();
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(
                vec![certificate],
                key,
            )));
            let (near, far) = tokio::io::duplex(1 << 16);
            let client = tokio_rustls::TlsConnector::from(Arc::new(config))
                .connect("a".try_into().unwrap(), near);
            tokio::join!(server.accept(far), client).0.is_ok()
        };
        assert!(accepts(valid.clone(), &key).await);
        assert!(
            !accepts(valid.clone(), &stranger).await,
            "the client has another key"
        );
        assert!(
            !accepts(of_version_1(&key, &stranger, b"29990101000000Z"), &key).await,
            "another issuer"
        );
        assert!(
            !accepts(of_version_1(&key, &authority_key, b"20210101000000Z"), &key).await,
            "it has expired"
        );
    }
}

#[tokio::test]
async fn an_answer_may_come_early_and_end_without_close_notify() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (pem, key) = self_signed(|_| {});
    let (chain, key) = (
        certificates(pem.as_bytes()).unwrap(),
        private_key(key.serialize_pem().as_bytes()).unwrap(),
    );
    let config = server_builder()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = parse_url(&format!(
        "https://localhost:{}/",
        listener.local_addr().unwrap().port()
    ))
    .unwrap();
    for (length, is_whole) in [("", true), ("Content-Length: 9\r\n", false)] {
        let serve = async {
            let mut stream = acceptor
                .accept(listener.accept().await.unwrap().0)
                .await
                .unwrap();
            stream
                .write_all(format!("HTTP/1.0 200 OK\r\n{length}\r\nup 1").as_bytes())
                .await
                .unwrap();
            stream.flush().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
        };
        let client = with_ca(&pem);
        let ask = async {
            let response = client
                .send(
                    http::Request::get(url.clone())
                        .body(bytes::Bytes::new())
                        .unwrap(),
                )
                .await;
            http_body_util::BodyExt::collect(response.unwrap().into_body())
                .await
                .map(|body| body.to_bytes())
        };
        assert_eq!(
            tokio::join!(serve, ask).1.ok(),
            is_whole.then(|| "up 1".into())
        );
    }
}
