//! The mode `verify-ca`: a certificate must come from the given authority, and may have any name.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// Makes a client accept each certificate of these authorities.
pub(super) fn accept_any_name(
    config: &mut ClientConfig,
    authorities: &[CertificateDer<'static>],
) -> anyhow::Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    let provider = config.crypto_provider().clone();
    let verifier = AnyName {
        chains: WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build()?,
        authorities: authorities.to_vec(),
    };
    config
        .dangerous()
        .set_certificate_verifier(Arc::new(verifier));
    Ok(())
}

#[derive(Debug)]
struct AnyName {
    chains: Arc<WebPkiServerVerifier>,
    authorities: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        use CertificateError::{NotValidForName, NotValidForNameContext};
        // A self-signed certificate is often its own authority.
        if self.authorities.iter().any(|own| own == certificate) {
            return Ok(ServerCertVerified::assertion());
        }
        let chains = &self.chains;
        match chains.verify_server_cert(certificate, chain, name, ocsp, now) {
            // The name is checked last, so the chain is valid.
            Err(Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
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
