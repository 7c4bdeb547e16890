//! The metrics of a probe about the certificates of a server, written as Go writes them.

use std::sync::Arc;

use anyhow::Context;
use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use x509_parser::asn1_rs::{Oid, ToDer};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::FromDer;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::metrics::{Gauge, ProbeMetrics};

pub(super) const EARLIEST_EXPIRY: Gauge = (
    "probe_ssl_earliest_cert_expiry",
    "Unix time at which the server's shortest-lived certificate expires.",
);
pub(super) const CHAIN_EXPIRY: Gauge = (
    "probe_ssl_last_chain_expiry_timestamp_seconds",
    "Unix time at which the longest-lived verified chain expires.",
);
const CHAIN_INFO: Gauge = (
    "probe_ssl_last_chain_info",
    "Always 1; the labels describe the server's certificate.",
);
const TLS_VERSION: Gauge = (
    "probe_tls_version_info",
    "Always 1; the label names the version of TLS.",
);

/// The time that Go has for "no time": 0001-01-01. It is shown if the chain was not verified.
const NEVER: f64 = -62_135_596_800.0;
/// The most certificates of a chain. Public chains have three or four.
const CHAIN_MAX: usize = 10;

/// The names of the usual attributes by the last number of their identifier, which begins with
/// 2.5.4. Go shows them in the opposite order of this one.
const ATTRIBUTES: [(u64, &str); 9] = [
    (6, "C"),
    (8, "ST"),
    (7, "L"),
    (9, "STREET"),
    (17, "POSTALCODE"),
    (10, "O"),
    (11, "OU"),
    (3, "CN"),
    (5, "SERIALNUMBER"),
];

/// Shows the certificates and the version of TLS of a connection.
pub(super) fn show(
    connection: &rustls::ClientConnection,
    authorities: &Arc<[CertificateDer<'static>]>,
    is_verified: bool,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    let version = match connection.protocol_version() {
        Some(rustls::ProtocolVersion::TLSv1_2) => "TLS 1.2",
        Some(rustls::ProtocolVersion::TLSv1_3) => "TLS 1.3",
        _ => "unknown",
    };
    metrics.labelled(TLS_VERSION, &[("version", version)], 1.0);
    let sent = connection.peer_certificates().unwrap_or_default();
    let parsed: Vec<_> = sent
        .iter()
        .filter_map(|certificate| parse(certificate))
        .collect();
    let (Some(first), Some(leaf)) = (sent.first(), parsed.first()) else {
        anyhow::bail!("the server's certificate cannot be read");
    };
    let earliest = parsed
        .iter()
        .map(expiry)
        .min()
        .context("there is a certificate")?;
    metrics.set(EARLIEST_EXPIRY, earliest as f64);
    let roots: Vec<_> = if is_verified {
        authorities.iter().filter_map(|root| parse(root)).collect()
    } else {
        Vec::new()
    };
    let last =
        chain_expiry(leaf, &parsed[1..], &roots, CHAIN_MAX).map_or(NEVER, |expiry| expiry as f64);
    metrics.set(CHAIN_EXPIRY, last);
    let fingerprint = hex::encode(Sha256::digest(first));
    let names = leaf.subject_alternative_name().ok().flatten();
    let names = names
        .iter()
        .flat_map(|names| &names.value.general_names)
        .filter_map(|name| match name {
            GeneralName::DNSName(name) => Some(*name),
            _ => None,
        });
    let labels = [
        ("fingerprint_sha256", fingerprint.as_str()),
        ("subject", &name(leaf.subject())),
        ("issuer", &name(leaf.issuer())),
        ("subjectalternative", &names.collect::<Vec<_>>().join(",")),
    ];
    metrics.labelled(CHAIN_INFO, &labels, 1.0);
    Ok(())
}

fn parse<'c>(certificate: &'c CertificateDer<'_>) -> Option<X509Certificate<'c>> {
    X509Certificate::from_der(certificate)
        .ok()
        .map(|(_, parsed)| parsed)
}

fn expiry(certificate: &X509Certificate<'_>) -> i64 {
    certificate.validity().not_after.timestamp()
}

/// Returns the time until which a chain from the certificate to an authority is valid. If there are
/// several chains, the last time counts.
fn chain_expiry(
    certificate: &X509Certificate<'_>,
    sent: &[X509Certificate<'_>],
    roots: &[X509Certificate<'_>],
    links_max: usize,
) -> Option<i64> {
    let is_same = |other: &X509Certificate<'_>| {
        other.subject() == certificate.subject()
            && other.public_key().raw == certificate.public_key().raw
    };
    if roots.iter().any(is_same) {
        return Some(expiry(certificate));
    }
    if links_max == 0 {
        return None;
    }
    let issued = |issuer: &&X509Certificate<'_>| {
        issuer.subject() == certificate.issuer() && issuer.subject() != certificate.subject()
    };
    let by_roots = roots.iter().filter(issued).map(expiry).max();
    let by_sent = sent.iter().filter(issued);
    let by_sent = by_sent
        .filter_map(|issuer| chain_expiry(issuer, sent, roots, links_max - 1))
        .max();
    by_roots
        .max(by_sent)
        .map(|issuer| issuer.min(expiry(certificate)))
}

/// Writes a name as Go does: `CN=example.com,O=Example`. Attributes with unusual types come last.
fn name(name: &X509Name<'_>) -> String {
    let attributes: Vec<&AttributeTypeAndValue<'_>> = name.iter_attributes().collect();
    let mut parts = Vec::new();
    for (number, short) in ATTRIBUTES.iter().rev() {
        let values = attributes
            .iter()
            .filter(|attribute| usual(attribute.attr_type()) == Some(*number));
        let values = values.map(|attribute| {
            format!(
                "{short}={}",
                escaped(attribute.as_str().unwrap_or_default())
            )
        });
        let values: Vec<String> = match number {
            // A name has one of these; the last one counts.
            3 | 5 => values.rev().take(1).collect(),
            _ => values.collect(),
        };
        parts.extend((!values.is_empty()).then(|| values.join("+")));
    }
    let is_unusual = |attribute: &&&AttributeTypeAndValue<'_>| {
        !usual(attribute.attr_type())
            .is_some_and(|number| ATTRIBUTES.iter().any(|(other, _)| *other == number))
    };
    for attribute in attributes.iter().filter(is_unusual).rev() {
        let der = match attribute.as_str() {
            Ok(text) => text_der(text),
            Err(_) => attribute.attr_value().to_der_vec().unwrap_or_default(),
        };
        parts.push(format!("{}=#{}", attribute.attr_type(), hex::encode(der)));
    }
    parts.join(",")
}

/// Encodes a text as Go does, whatever its type was: `PrintableString` if possible, or `UTF8String`.
fn text_der(text: &str) -> Vec<u8> {
    let is_printable = |c: char| c.is_ascii_alphanumeric() || " '()+,-./:=?*&".contains(c);
    let tag = if text.chars().all(is_printable) {
        0x13
    } else {
        0x0c
    };
    let length = match text.len() {
        length @ 0..128 => vec![length as u8],
        length @ 128..256 => vec![0x81, length as u8],
        length => vec![0x82, (length >> 8) as u8, length as u8],
    };
    [&[tag], &length[..], text.as_bytes()].concat()
}

/// Returns the last number of an identifier that begins with 2.5.4.
fn usual(identifier: &Oid<'_>) -> Option<u64> {
    let numbers: Vec<u64> = identifier.iter()?.collect();
    match numbers[..] {
        [2, 5, 4, last] => Some(last),
        _ => None,
    }
}

/// Escapes the characters that have a meaning in a name (RFC 2253).
fn escaped(value: &str) -> String {
    let last = value.chars().count().saturating_sub(1);
    let mut out = String::new();
    for (at, c) in value.chars().enumerate() {
        let is_special = matches!(c, ',' | '+' | '"' | '\\' | '<' | '>' | ';')
            || c == ' ' && (at == 0 || at == last)
            || c == '#' && at == 0;
        if is_special {
            out.push('\\');
        }
        out.push(c);
    }
    out
}
