//! AWS Signature Version 4, with the settings of all services but S3.

use aws_lc_rs::{digest, hmac};
use http::request::Parts;
use http::{Request, header};
use reqsign_aws_v4::{
    Credential, PayloadChecksumMode, PayloadHash, PercentEncodingMode, RequestSigner,
    UriPathNormalizationMode,
};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::hash::hex_sha256;
use reqsign_core::{Context, Error, SignRequest};

/// Returns the signer for a service in a region.
pub(super) fn signer_for(service: &str, region: &str) -> RequestSigner {
    RequestSigner::new(service, region)
        .with_percent_encoding_mode(PercentEncodingMode::Double)
        .with_uri_path_normalization_mode(UriPathNormalizationMode::Enabled)
        .with_payload_checksum_mode(PayloadChecksumMode::NoHeader)
}

/// Adds the headers of a signature that is valid for some minutes. The signature covers the method,
/// the URL, the body, the content type and the headers of AWS; others may be changed on the way.
pub(super) async fn sign<B>(
    request: &mut Request<B>,
    body: &[u8],
    keys: &Credential,
    signer: &RequestSigner,
) -> anyhow::Result<()> {
    let (mut head, ()) = Request::new(()).into_parts();
    (head.method, head.uri) = (request.method().clone(), request.uri().clone());
    for (name, value) in request.headers() {
        if name == header::CONTENT_TYPE || name.as_str().starts_with("x-amz-") {
            head.headers.append(name, value.clone());
        }
    }
    let hash = PayloadHash::new(hex_sha256(&Hashes, body)?)?;
    head.extensions.insert(hash);
    let context = Context::new().with_crypto(Hashes);
    signer
        .sign_request(&context, &mut head, Some(keys), None)
        .await?;
    // The client writes this header itself, and HTTP/2 has none.
    head.headers.remove(header::HOST);
    request.headers_mut().extend(head.headers);
    Ok(())
}

/// The signer of requests to STS.
#[derive(Debug)]
pub(super) struct StsSigner(pub(super) RequestSigner);

impl SignRequest for StsSigner {
    type Credential = Credential;

    async fn sign_request(
        &self,
        context: &Context,
        head: &mut Parts,
        keys: Option<&Credential>,
        validity: Option<std::time::Duration>,
    ) -> reqsign_core::Result<()> {
        // NOTE: reqsign writes a space in a tag as `+`, and would sign that as a plus sign.
        if let Some((url, query)) = head.uri.to_string().split_once('?') {
            head.uri = format!("{url}?{}", query.replace('+', "%20")).parse()?;
        }
        self.0.sign_request(context, head, keys, validity).await
    }
}

/// The hashes of the TLS library. reqsign has none of its own, and needs SHA-1 only for other clouds.
#[derive(Debug)]
pub(super) struct Hashes;

impl CryptoProvider for Hashes {
    fn sha256(&self, input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        let hash = digest::digest(&digest::SHA256, input);
        Ok(hash.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> reqsign_core::Result<[u8; 32]> {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input);
        Ok(tag.as_ref().try_into().expect("SHA-256 has 32 bytes"))
    }

    fn sha1(&self, _: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        Err(Error::unexpected("signatures of AWS use no SHA-1"))
    }

    fn hmac_sha1(&self, _: &[u8], _: &[u8]) -> reqsign_core::Result<[u8; 20]> {
        Err(Error::unexpected("signatures of AWS use no SHA-1"))
    }
}
