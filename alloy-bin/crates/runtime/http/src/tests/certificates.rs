//! Certificates that do not come from public authorities: self-signed, expired, unreadable.

use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::*;

/// Creates a self-signed certificate and its key. Like `openssl req -x509`, this creates the
/// certificate of an authority.
fn self_signed(change: impl FnOnce(&mut CertificateParams)) -> (String, KeyPair) {
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let key = KeyPair::generate().unwrap();
    (params.self_signed(&key).unwrap().pem(), key)
}

fn server_builder() -> rustls::ConfigBuilder<rustls::ServerConfig, rustls::WantsVerifier> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap()
}

/// Starts a server that sends this certificate, whether it is valid or not.
async fn server(certificate: CertificateDer<'static>, key: &KeyPair) -> Server {
    let key = private_key(key.serialize_pem().as_bytes()).unwrap();
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let config = server_builder().with_no_client_auth().with_cert_resolver(Arc::new(shown));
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
    let wrong_name = get(&with_ca(&pem), &server.url("https", "127.0.0.1")).await.unwrap_err();
    assert!(wrong_name.contains("not valid for name"), "{wrong_name}");
    let another = self_signed(|_| {}).0;
    get(&with_ca(&another), &by_name).await.unwrap_err();
}

#[tokio::test]
async fn a_certificate_itself_is_trusted_without_its_authority() {
    let (pem, key) = Authority::new().sign("localhost");
    let key = KeyPair::from_pem(&key).unwrap();
    let server = server(certificates(pem.as_bytes()).unwrap().remove(0), &key).await;
    assert_eq!(get(&with_ca(&pem), &server.url("https", "localhost")).await, Ok(StatusCode::OK));
}

#[tokio::test]
async fn an_expired_certificate_is_refused_although_it_is_its_own_authority() {
    let (pem, key) = self_signed(|params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
    let server = server(certificates(pem.as_bytes()).unwrap().remove(0), &key).await;
    let error = get(&with_ca(&pem), &server.url("https", "localhost")).await.unwrap_err();
    assert!(error.contains("expired"), "{error}");
}

/// Old devices have certificates of version 1 and short keys, which webpki cannot read.
#[tokio::test]
async fn any_certificate_is_taken_without_verification() {
    let key = KeyPair::generate().unwrap();
    let server = server(CertificateDer::from(b"no certificate".to_vec()), &key).await;
    let client = client("tls_config {\ninsecure_skip_verify = true\n}");
    assert_eq!(get(&client, &server.url("https", "localhost")).await, Ok(StatusCode::OK));
}

#[tokio::test]
async fn an_unreadable_certificate_among_authorities_is_left_out() {
    let (pem, key) = self_signed(|_| {});
    let server = server(certificates(pem.as_bytes()).unwrap().remove(0), &key).await;
    let block = |inside: &str| format!("-----BEGIN CERTIFICATE-----\n{inside}\n-----END CERTIFICATE-----\n");
    let (no_base64, no_certificate) = (block("!"), block("AAAA"));
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem");
    std::fs::write(&file, format!("\u{feff}{pem}{no_base64}{no_certificate}").replace('\n', "\r\n")).unwrap();
    let client = client(&format!("tls_config {{\nca_file = {file:?}\n}}"));
    assert_eq!(get(&client, &server.url("https", "localhost")).await, Ok(StatusCode::OK));
    let error = options(&format!("tls_config {{\nca_pem = {}\n}}", raw(&no_certificate))).unwrap_err();
    assert!(error.contains("has no certificate that can be used; number 1: "), "{error}");
}
