//! AWS Signature Version 4, by the section "Create a signed AWS API request" of the IAM User Guide.
//! The path is encoded twice, which is right for all services but S3.

use anyhow::Context;
use aws_lc_rs::hmac;
use http::{HeaderName, HeaderValue, Request, Uri, header};
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use sha2::{Digest, Sha256};

use super::super::client::escape;
use super::super::credentials::sensitive;
use alloy_config::Secret;
use alloy_formats::hex;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const DATE: HeaderName = HeaderName::from_static("x-amz-date");
const TOKEN: HeaderName = HeaderName::from_static("x-amz-security-token");

/// An access key.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Keys {
    /// The public ID.
    pub(super) id: String,
    /// The secret that signatures are made with.
    pub(super) secret: Secret,
    /// The token of a temporary key.
    pub(super) token: Option<Secret>,
}

/// Adds the headers of a signature that is valid for some minutes after `now`. The signature covers
/// the method, the URL, the body, the content type and the headers of AWS; others may be changed on
/// the way.
pub(super) fn sign<B>(
    request: &mut Request<B>,
    body: &[u8],
    keys: &Keys,
    (region, service): (&str, &str),
    now: Timestamp,
) -> anyhow::Result<()> {
    let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    request
        .headers_mut()
        .insert(DATE, HeaderValue::from_bytes(time.as_bytes())?);
    if let Some(token) = &keys.token {
        request
            .headers_mut()
            .insert(TOKEN, sensitive(token.expose())?);
    }
    let (headers, names) = canonical_headers(request)?;
    let uri = request.uri();
    let canonical = [
        request.method().as_str(),
        &canonical_path(uri.path()),
        &canonical_query(uri.query().unwrap_or_default()),
        &headers,
        &names,
        &hex(&Sha256::digest(body)),
    ]
    .join("\n");
    let date = &time[..8];
    let scope = format!("{date}/{region}/{service}/aws4_request");
    let text = format!(
        "{ALGORITHM}\n{time}\n{scope}\n{}",
        hex(&Sha256::digest(canonical))
    );
    let first = format!("AWS4{}", keys.secret.expose()).into_bytes();
    let key = [date, region, service, "aws4_request"]
        .iter()
        .fold(first, |key, part| sign_text(&key, part.as_bytes()));
    let signature = hex(&sign_text(&key, text.as_bytes()));
    let value = format!(
        "{ALGORITHM} Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
        keys.id
    );
    request
        .headers_mut()
        .insert(header::AUTHORIZATION, sensitive(&value)?);
    Ok(())
}

/// Returns the HMAC of a text with SHA-256.
fn sign_text(key: &[u8], text: &[u8]) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text)
        .as_ref()
        .to_vec()
}

/// Returns the signed headers, each on a line, and their names.
fn canonical_headers<B>(request: &Request<B>) -> anyhow::Result<(String, String)> {
    let mut headers = vec![("host", host(request.uri())?)];
    for name in request.headers().keys().map(HeaderName::as_str) {
        if name != "content-type" && !name.starts_with("x-amz-") {
            continue;
        }
        let values = request.headers().get_all(name).iter();
        let values: Vec<String> = values
            .map(|value| {
                let value = str::from_utf8(value.as_bytes())
                    .with_context(|| format!("the header {name} cannot be signed"))?;
                Ok(value.split_ascii_whitespace().collect::<Vec<_>>().join(" "))
            })
            .collect::<anyhow::Result<_>>()?;
        headers.push((name, values.join(",")));
    }
    headers.sort_unstable();
    let lines = headers
        .iter()
        .map(|(name, value)| format!("{name}:{value}\n"))
        .collect();
    let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
    Ok((lines, names.join(";")))
}

/// Returns the header `Host` as the client sends it: without the port that the scheme implies.
fn host(uri: &Uri) -> anyhow::Result<String> {
    let host = uri.host().context("the URL has no host")?;
    let implied = if uri.scheme_str() == Some("https") {
        443
    } else {
        80
    };
    Ok(match uri.port_u16().filter(|port| *port != implied) {
        Some(port) => format!("{host}:{port}"),
        None => host.to_owned(),
    })
}

/// Returns the path without empty and dot segments, with each segment encoded once more.
fn canonical_path(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            segment => segments.push(escape(segment)),
        }
    }
    let is_folder = path.ends_with('/') || segments.is_empty();
    segments
        .iter()
        .map(|segment| format!("/{segment}"))
        .chain(is_folder.then(|| "/".to_owned()))
        .collect()
}

/// Returns the parameters in the order of their names, with exactly the characters encoded that need it.
fn canonical_query(query: &str) -> String {
    let encoded = |text: &str| escape(&percent_decode_str(text).decode_utf8_lossy());
    let parameters = query.split('&').filter(|parameter| !parameter.is_empty());
    let mut parameters: Vec<(String, String)> = parameters
        .map(|parameter| parameter.split_once('=').unwrap_or((parameter, "")))
        .map(|(name, value)| (encoded(name), encoded(value)))
        .collect();
    parameters.sort_unstable();
    let parameters: Vec<String> = parameters
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    parameters.join("&")
}
