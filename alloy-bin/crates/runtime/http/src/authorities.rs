//! The certificates of a `ca_file`, and the verification of a peer's certificate.

use std::collections::HashSet;
use std::sync::Arc;

use anyhow::{Context, bail};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use sha2::{Digest, Sha256};

use super::version_1::Version1;
use alloy_config::decode_text_lossy;

/// A set of trusted certificates. A peer is accepted if one of them has signed its certificate, or
/// if its certificate is one of them.
#[derive(Debug)]
pub struct Authorities {
    roots: RootCertStore,
    themselves: Themselves,
    /// The certificates that cannot be used, with the reasons.
    left_out: Vec<String>,
}

impl Authorities {
    /// Reads a PEM text. Certificates that cannot be used are left out, but at least one must be usable.
    pub fn read(pem: &[u8]) -> anyhow::Result<Self> {
        let (mut roots, mut digests, mut left_out) =
            (RootCertStore::empty(), HashSet::new(), Vec::new());
        for (at, found) in
            CertificateDer::pem_slice_iter(decode_text_lossy(pem).as_bytes()).enumerate()
        {
            // The original error is not shown, because it may quote the text.
            let added = found
                .map_err(|_| "not valid PEM".to_owned())
                .and_then(|certificate| {
                    digests.insert(digest(&certificate));
                    roots.add(certificate).map_err(|error| error.to_string())
                });
            left_out.extend(
                added
                    .err()
                    .map(|error| format!("number {}: {error}", at + 1)),
            );
        }
        match (roots.is_empty(), left_out.first()) {
            (true, None) => bail!("has no certificate in PEM"),
            (true, Some(problem)) => bail!("has no certificate that can be used; {problem}"),
            (false, _) => Ok(Authorities {
                roots,
                themselves: Themselves(digests),
                left_out,
            }),
        }
    }

    /// Logs a warning if certificates were left out.
    pub fn warn(&self, place: &str) {
        if !self.left_out.is_empty() {
            let certificates = self.left_out.join("; ");
            tracing::warn!(
                place,
                certificates,
                "some CA certificates cannot be used, going on with the others"
            );
        }
    }

    /// Returns a verifier for clients, which checks servers.
    pub(crate) fn server_verifier(
        self,
        provider: Arc<CryptoProvider>,
    ) -> anyhow::Result<Arc<dyn ServerCertVerifier>> {
        let (roots, algorithms) = (
            Arc::new(self.roots),
            provider.signature_verification_algorithms,
        );
        let chains = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider);
        let chains: Arc<dyn ServerCertVerifier> =
            chains.build().context("no usable CA certificates")?;
        Ok(Arc::new(Verifier {
            chains,
            roots,
            algorithms,
            themselves: self.themselves,
        }))
    }

    /// Returns a verifier for servers, which checks clients.
    pub fn client_verifier(
        self,
        provider: Arc<CryptoProvider>,
        needed: CertificateNeeded,
    ) -> anyhow::Result<Arc<dyn ClientCertVerifier>> {
        let (roots, algorithms) = (
            Arc::new(self.roots),
            provider.signature_verification_algorithms,
        );
        let chains = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider);
        let chains = match needed {
            CertificateNeeded::Always => chains,
            CertificateNeeded::IfGiven => chains.allow_unauthenticated(),
        };
        let chains = chains.build().context("no usable CA certificates")?;
        Ok(Arc::new(Verifier {
            chains,
            roots,
            algorithms,
            themselves: self.themselves,
        }))
    }
}

/// Determines whether a client needs a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateNeeded {
    /// Every client needs a certificate.
    Always,
    /// Clients without a certificate are accepted, too.
    IfGiven,
}

/// The SHA-256 hashes of the trusted certificates, to recognize a peer that uses one of them.
#[derive(Debug)]
struct Themselves(HashSet<[u8; 32]>);

fn digest(certificate: &CertificateDer<'_>) -> [u8; 32] {
    Sha256::digest(certificate).into()
}

impl Themselves {
    /// Returns the peer's certificate if it is one of these, and if its issuer is the only problem.
    ///
    /// webpki does not accept a CA certificate for a server or client, but `openssl req -x509`
    /// creates such certificates. webpki checks the dates before anything else, so with the errors
    /// below the certificate is valid now.
    fn find<'c>(
        &self,
        certificate: &'c CertificateDer<'c>,
        error: &Error,
    ) -> Option<ParsedCertificate<'c>> {
        use CertificateError::{
            BadSignature, Other, UnknownIssuer, UnsupportedSignatureAlgorithmContext,
            UnsupportedSignatureAlgorithmForPublicKeyContext,
        };
        let Error::InvalidCertificate(
            BadSignature
            | Other(_)
            | UnknownIssuer
            | UnsupportedSignatureAlgorithmContext { .. }
            | UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) = error
        else {
            return None;
        };
        let is_here = self.0.contains(&digest(certificate));
        ParsedCertificate::try_from(certificate)
            .ok()
            .filter(|_| is_here)
    }
}

/// Accepts certificate chains that webpki accepts, the trusted certificates themselves, and clients with a
/// certificate of version 1.
#[derive(Debug)]
struct Verifier<V: ?Sized> {
    themselves: Themselves,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    chains: Arc<V>,
}

impl ServerCertVerifier for Verifier<dyn ServerCertVerifier> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.chains
            .verify_server_cert(certificate, chain, name, ocsp, now)
            .or_else(|error| {
                let itself = self.themselves.find(certificate, &error).ok_or(error)?;
                verify_server_name(&itself, name)?;
                Ok(ServerCertVerified::assertion())
            })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Verifier<dyn ClientCertVerifier> {
    fn client_auth_mandatory(&self) -> bool {
        self.chains.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(old) = Version1::parse(certificate) {
            old.check_time(now)?;
            if !self.themselves.0.contains(&digest(certificate)) {
                old.check_issuer(&self.roots.roots, &self.algorithms)?;
            }
            return Ok(ClientCertVerified::assertion());
        }
        self.chains
            .verify_client_cert(certificate, chain, now)
            .or_else(|error| {
                self.themselves.find(certificate, &error).ok_or(error)?;
                Ok(ClientCertVerified::assertion())
            })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Version1::parse(certificate) {
            Some(old) => old.verify_tls12_signature(message, signed, &self.algorithms),
            None => self
                .chains
                .verify_tls12_signature(message, certificate, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Version1::parse(certificate) {
            Some(old) => old.verify_tls13_signature(message, signed, &self.algorithms),
            None => self
                .chains
                .verify_tls13_signature(message, certificate, signed),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
