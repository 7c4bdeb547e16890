//! Converts certificates and keys to a rustls configuration. The whole program uses one
//! cryptography provider: aws-lc-rs.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use anyhow::{Context, anyhow, ensure};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme, version};

use super::authorities::Authorities;
use super::options::{MinVersion, Text, TlsOptions};
use super::parts::native_certificates;
use super::version_1::Version1;
use alloy_config::decode_text_lossy;

impl TlsOptions {
    fn texts(&self) -> [(&'static str, Option<&Text>); 3] {
        [
            ("ca_pem", self.ca.as_ref()),
            ("cert_pem", self.certificate.as_ref()),
            ("key_pem", self.key.as_ref()),
        ]
    }

    /// Returns the files with certificates and keys, in the order in which [`config`] expects their content.
    pub(super) fn files(&self) -> Vec<PathBuf> {
        let files = self.texts().into_iter().filter_map(|(_, text)| match text {
            Some(Text::File(path)) => Some(path.clone()),
            _ => None,
        });
        files.collect()
    }
}

/// Returns the errors in PEM texts that are part of the configuration itself, each with the
/// attribute's name.
pub(super) fn problems(options: &TlsOptions) -> Vec<(&'static str, String)> {
    let problem = |(name, text): (&'static str, Option<&Text>)| {
        let Some(Text::Given(secret)) = text else {
            return None;
        };
        let pem = secret.expose().as_bytes();
        let result = match name {
            "key_pem" => private_key(pem).map(drop),
            "ca_pem" => Authorities::read(pem).map(drop),
            _ => certificates(pem).map(drop),
        };
        Some((name, format!("{:#}", result.err()?)))
    };
    options.texts().into_iter().filter_map(problem).collect()
}

/// Creates the rustls configuration; `files` is the content of [`TlsOptions::files`].
pub(super) fn config(options: &TlsOptions, files: &[Vec<u8>]) -> anyhow::Result<ClientConfig> {
    let mut files = files.iter();
    let mut pem = |text: &Option<Text>| -> anyhow::Result<Option<(Vec<u8>, String)>> {
        Ok(match text {
            None => None,
            Some(Text::Given(secret)) => Some((
                secret.expose().as_bytes().to_vec(),
                "the configuration".to_owned(),
            )),
            Some(Text::File(path)) => Some((
                files.next().context("a file is missing")?.clone(),
                path.display().to_string(),
            )),
        })
    };
    let (ca, certificate, key_text) = (
        pem(&options.ca)?,
        pem(&options.certificate)?,
        pem(&options.key)?,
    );
    let provider = Arc::new(aws_lc_rs::default_provider());
    let versions: &[_] = match options.min_version {
        MinVersion::Tls12 => &[&version::TLS12, &version::TLS13],
        MinVersion::Tls13 => &[&version::TLS13],
    };
    let builder =
        ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(versions)?;
    let builder = match ca {
        _ if options.insecure_skip_verify => builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Unverified(provider))),
        None => builder.with_root_certificates(native_roots()?),
        Some((pem, place)) => {
            let authorities = Authorities::read(&pem).with_context(|| place.clone())?;
            authorities.warn(&place);
            let verifier = authorities
                .server_verifier(provider)
                .with_context(|| place)?;
            builder
                .dangerous()
                .with_custom_certificate_verifier(verifier)
        }
    };
    let (Some((certificate, place)), Some((key_pem, key_place))) = (certificate, key_text) else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificates(&certificate).with_context(|| place.clone())?;
    let key = private_key(&key_pem).with_context(|| key_place.clone())?;
    let own = own_certificate(chain, key)
        .with_context(|| format!("{place} and {key_place} do not fit together"))?;
    Ok(builder.with_client_cert_resolver(own))
}

/// Returns the certificate that a server or a client shows, if the key belongs to it. It may have version 1, which
/// `openssl x509 -req` writes.
pub fn own_certificate(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Arc<SingleCertAndKey>, rustls::Error> {
    let own = CertifiedKey::new(chain, aws_lc_rs::sign::any_supported_type(&key)?);
    match Version1::parse(own.end_entity_cert()?) {
        Some(old)
            if own
                .key
                .public_key()
                .is_some_and(|key| key.as_ref() == old.key_info) => {}
        Some(_) => return Err(rustls::InconsistentKeys::KeyMismatch.into()),
        None => own.keys_match()?,
    }
    Ok(Arc::new(own.into()))
}

/// Returns the certificates of the authorities that [`config`] trusts. Those that cannot be read are
/// left out.
pub(super) fn authorities(
    options: &TlsOptions,
    files: &[Vec<u8>],
) -> Arc<[CertificateDer<'static>]> {
    let pem = match &options.ca {
        None => return native_certificates(),
        Some(Text::Given(secret)) => secret.expose().as_bytes(),
        // The authorities' file is the first one.
        Some(Text::File(_)) => files.first().map(Vec::as_slice).unwrap_or_default(),
    };
    CertificateDer::pem_slice_iter(decode_text_lossy(pem).as_bytes())
        .filter_map(Result::ok)
        .collect()
}

/// Returns the certificates of a PEM text, in the same order.
pub fn certificates(pem: &[u8]) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let pem = decode_text_lossy(pem);
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    // The original error is not shown, because it may quote the text.
    let certificates = certificates.map_err(|_| anyhow!("not valid PEM"))?;
    ensure!(!certificates.is_empty(), "has no certificate in PEM");
    Ok(certificates)
}

/// Returns the first private key of a PEM text.
pub fn private_key(pem: &[u8]) -> anyhow::Result<PrivateKeyDer<'static>> {
    PrivateKeyDer::from_pem_slice(decode_text_lossy(pem).as_bytes())
        .map_err(|_| anyhow!("has no private key in PEM that can be read (PKCS#1, PKCS#8, SEC1)"))
}

/// Returns the certificate authorities that the system trusts. They are read once, at the first use.
fn native_roots() -> anyhow::Result<Arc<RootCertStore>> {
    static ROOTS: OnceLock<Arc<RootCertStore>> = OnceLock::new();
    let roots = ROOTS.get_or_init(|| {
        let mut roots = RootCertStore::empty();
        let found = rustls_native_certs::load_native_certs();
        roots.add_parsable_certificates(found.certs);
        Arc::new(roots)
    });
    ensure!(
        !roots.is_empty(),
        "this system has no CA certificates; install them, or set ca_file in tls_config"
    );
    Ok(roots.clone())
}

/// The verifier for `insecure_skip_verify`, which accepts any certificate. Signatures are not
/// checked either: an attacker between client and server would use a certificate and key of their
/// own anyway. So certificates are accepted that webpki cannot read: those of version 1, or with
/// short keys.
#[derive(Debug)]
struct Unverified(Arc<CryptoProvider>);

impl ServerCertVerifier for Unverified {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.0.signature_verification_algorithms.supported_schemes();
        // Old devices support nothing better.
        schemes.extend([
            SignatureScheme::RSA_PKCS1_SHA1,
            SignatureScheme::ECDSA_SHA1_Legacy,
        ]);
        schemes
    }
}
