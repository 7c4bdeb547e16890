//! Certificates of X.509 version 1, which Go accepts and webpki cannot read. `openssl x509 -req` writes them up to
//! OpenSSL 3.1, unless it is given extensions.
//!
//! Such a certificate has no alternative names, so no server can be verified by it, but a client can. Format: RFC 5280,
//! section 4.1.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DigitallySignedStruct, Error};

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;

/// The parts of a certificate. Sequences are without their tag and length, unless a comment says otherwise.
pub(super) struct Version1<'c> {
    /// The signed part, with its tag and length.
    signed: &'c [u8],
    algorithm: &'c [u8],
    signature: &'c [u8],
    issuer: &'c [u8],
    /// The first and the last second in which the certificate is valid.
    valid_s: [i64; 2],
    /// The `SubjectPublicKeyInfo`, with its tag and length.
    pub(super) key_info: &'c [u8],
}

impl<'c> Version1<'c> {
    /// Returns `None` for a certificate of another version, or one that is malformed.
    pub(super) fn parse(mut certificate: &'c [u8]) -> Option<Self> {
        let mut outer = element(&mut certificate, SEQUENCE)?;
        let from = outer;
        let mut fields = element(&mut outer, SEQUENCE)?;
        let signed = &from[..from.len() - outer.len()];
        let (algorithm, signature) = (element(&mut outer, SEQUENCE)?, bits(&mut outer)?);
        // Later versions have their number before the serial number.
        element(&mut fields, INTEGER)?;
        element(&mut fields, SEQUENCE).filter(|inner| *inner == algorithm)?;
        let issuer = element(&mut fields, SEQUENCE)?;
        let mut validity = element(&mut fields, SEQUENCE)?;
        let valid_s = [time(&mut validity)?, time(&mut validity)?];
        element(&mut fields, SEQUENCE)?;
        let key_info = fields;
        element(&mut fields, SEQUENCE)?;
        let is_complete = [certificate, outer, validity, fields]
            .iter()
            .all(|rest| rest.is_empty());
        is_complete.then_some(Version1 {
            signed,
            algorithm,
            signature,
            issuer,
            valid_s,
            key_info,
        })
    }

    /// Checks that the certificate is valid at this time.
    pub(super) fn check_time(&self, now: UnixTime) -> Result<(), CertificateError> {
        match i64::try_from(now.as_secs()).unwrap_or(i64::MAX) {
            now_s if now_s < self.valid_s[0] => Err(CertificateError::NotValidYet),
            now_s if now_s > self.valid_s[1] => Err(CertificateError::Expired),
            _ => Ok(()),
        }
    }

    /// Checks that one of the authorities has signed the certificate. Authorities that may only sign for certain names do
    /// not count.
    pub(super) fn check_issuer(
        &self,
        authorities: &[TrustAnchor<'_>],
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), CertificateError> {
        let has_signed = |authority: &TrustAnchor<'_>| {
            let fitting = algorithms
                .all
                .iter()
                .filter(|one| *one.signature_alg_id() == *self.algorithm);
            authority.name_constraints.is_none()
                && *authority.subject == *self.issuer
                && is_signed(
                    fitting.copied(),
                    &authority.subject_public_key_info,
                    self.signed,
                    self.signature,
                )
        };
        if authorities.iter().any(has_signed) {
            Ok(())
        } else {
            Err(CertificateError::UnknownIssuer)
        }
    }

    /// Checks that the peer has the certificate's key, in a handshake of TLS 1.2.
    pub(super) fn verify_tls12_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        let of_scheme = algorithms
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme);
        let fitting = of_scheme.flat_map(|(_, algorithms)| algorithms.iter().copied());
        let key_info = element(&mut { self.key_info }, SEQUENCE).unwrap_or_default();
        if is_signed(fitting, key_info, message, signed.signature()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    /// Does the same for TLS 1.3.
    pub(super) fn verify_tls13_signature(
        &self,
        message: &[u8],
        signed: &DigitallySignedStruct,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &self.key_info.into(), signed, algorithms)
    }
}

/// Returns true if one of the algorithms is for this kind of key, and accepts the signature.
fn is_signed(
    mut algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    mut key_info: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let (Some(kind), Some(key)) = (element(&mut key_info, SEQUENCE), bits(&mut key_info)) else {
        return false;
    };
    algorithms.any(|one| {
        *one.public_key_alg_id() == *kind && one.verify_signature(key, message, signature).is_ok()
    })
}

/// Reads the content of a DER element with this tag, of up to 64 KiB.
fn element<'c>(rest: &mut &'c [u8], tag: u8) -> Option<&'c [u8]> {
    let (length, content) = match rest.strip_prefix(&[tag])? {
        [length @ 0..=0x7f, content @ ..] | [0x81, length, content @ ..] => {
            (usize::from(*length), content)
        }
        [0x82, high, low, content @ ..] => {
            (usize::from(u16::from_be_bytes([*high, *low])), content)
        }
        _ => return None,
    };
    let (content, behind) = content.split_at_checked(length)?;
    *rest = behind;
    Some(content)
}

/// Reads a bit string that consists of whole bytes.
fn bits<'c>(rest: &mut &'c [u8]) -> Option<&'c [u8]> {
    element(rest, BIT_STRING)?.strip_prefix(&[0])
}

/// Reads a time, and returns the seconds since the Unix epoch.
fn time(rest: &mut &[u8]) -> Option<i64> {
    let text = match element(rest, UTC_TIME) {
        Some(text) => [if *text.first()? < b'5' { b"20" } else { b"19" }, text].concat(),
        None => element(rest, GENERALIZED_TIME)?.to_vec(),
    };
    let time = jiff::civil::DateTime::strptime("%Y%m%d%H%M%SZ", text).ok()?;
    Some(jiff::tz::Offset::UTC.to_timestamp(time).ok()?.as_second())
}
