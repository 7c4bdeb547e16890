//! The prober `http`: requests a page, follows redirects, and checks the answer.

use std::time::Instant;

use alloy_config::ShownUrl;
use alloy_go_compat::address::host_and_port;
use alloy_http::{ClientParts, is_same_origin, remove_secret_headers};
use anyhow::{Context, anyhow, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Version, header};
use hyper::body::{Body as _, Incoming};
use url::Url;

use super::address::choose;
use super::body;
use super::cookies::Cookies;
use super::exchange::{Answer, DURATION, Visit};
use super::metrics::{FAILED_DUE_TO_REGEX, Gauge, ProbeMetrics};
use super::modules::{HeaderMatch, HttpProbe, Pattern};

const CONTENT_LENGTH: Gauge = (
    "probe_http_content_length",
    "Bytes that the answer announces; -1 if it does not.",
);
const BODY_LENGTH: Gauge = (
    "probe_http_uncompressed_body_length",
    "Bytes of the answer's body after decompression.",
);
const REDIRECTS: Gauge = (
    "probe_http_redirects",
    "Redirects that the probe has followed.",
);
const IS_SECURE: Gauge = ("probe_http_ssl", "1 if the last request has used TLS.");
const STATUS: Gauge = ("probe_http_status_code", "The status of the last answer.");
const VERSION: Gauge = (
    "probe_http_version",
    "The version of HTTP in the last answer.",
);
const LAST_MODIFIED: Gauge = (
    "probe_http_last_modified_timestamp_seconds",
    "Unix time in the answer's Last-Modified.",
);

/// The most redirects that are followed, as in Go.
const REDIRECTS_MAX: usize = 10;
/// The `User-Agent` of probes. It begins as that of blackbox_exporter, which servers may know.
const USER_AGENT: &str = concat!("Blackbox Exporter/alloy-bin-", env!("CARGO_PKG_VERSION"));

pub(super) async fn probe(
    target: &str,
    http: &HttpProbe,
    parts: &ClientParts,
    hostname: Option<&str>,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    for gauge in [
        CONTENT_LENGTH,
        BODY_LENGTH,
        REDIRECTS,
        IS_SECURE,
        STATUS,
        VERSION,
        FAILED_DUE_TO_REGEX,
    ] {
        metrics.set(gauge, 0.0);
    }
    let mut visit = first(target, http, hostname).await?;
    if http.skip_resolve_phase_with_proxy != Some(true) || !parts.has_proxy() {
        metrics.phases(DURATION, &["resolve"]);
        let host = visit.url.host_str().unwrap_or_default().to_owned();
        let (ip, seconds) = choose(&host, http.ip(), metrics).await?;
        metrics.phase(DURATION, "resolve", seconds);
        visit.address = Some(ip);
    }
    metrics.phases(DURATION, &["connect", "tls", "processing", "transfer"]);
    let (visited, answer) = follow(visit, http, parts, metrics).await?;
    if let Some(secure) = &answer.secure {
        metrics.set(IS_SECURE, 1.0);
        metrics.extend(secure);
    }
    metrics.set(STATUS, f64::from(answer.response.status().as_u16()));
    metrics.set(CONTENT_LENGTH, content_length(&answer.response, &visited));
    check(answer, http, metrics).await
}

/// Returns the first request.
async fn first(target: &str, http: &HttpProbe, hostname: Option<&str>) -> anyhow::Result<Visit> {
    let has_scheme = |scheme: &str| {
        target
            .get(..scheme.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(scheme))
    };
    let url = if has_scheme("http://") || has_scheme("https://") {
        target.to_owned()
    } else {
        format!("http://{target}")
    };
    let mut url = Url::parse(&url).context("the target is not a URL")?;
    let name = url.host_str().context("the target has no host")?.to_owned();
    let mut headers = HeaderMap::new();
    headers.insert(header::USER_AGENT, HeaderValue::from_static(USER_AGENT));
    let mut host = hostname.map(str::to_owned);
    for (name, value) in http.headers.iter().flatten() {
        let value = value.as_deref().unwrap_or_default();
        if name.eq_ignore_ascii_case("host") {
            host = Some(value.to_owned());
        } else {
            let mut value = HeaderValue::from_bytes(value.as_bytes())?;
            value.set_sensitive(true);
            headers.insert(HeaderName::from_bytes(name.as_bytes())?, value);
        }
    }
    if let Some(authorization) = take_credentials(&mut url) {
        headers
            .entry(header::AUTHORIZATION)
            .or_insert(authorization);
    }
    let server_name = host.as_deref().map_or(name, |host| {
        host_and_port(host)
            .map_or(host, |(name, _)| name)
            .to_owned()
    });
    let host = host.unwrap_or_else(|| authority(&url));
    let body = match &http.body_file {
        Some(path) => {
            let read = tokio::fs::read(path).await;
            read.with_context(|| format!("body_file {}", path.display()))?
                .into()
        }
        None => Bytes::from(http.body.clone().unwrap_or_default()),
    };
    let method = http
        .method
        .as_deref()
        .filter(|method| !method.is_empty())
        .unwrap_or("GET");
    let method = Method::from_bytes(method.as_bytes())?;
    Ok(Visit {
        address: None,
        host,
        server_name,
        method,
        headers,
        body,
        url,
    })
}

/// Removes `user:password@` from the URL, and returns it as a header.
fn take_credentials(url: &mut Url) -> Option<HeaderValue> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    url.set_password(None)
        .and_then(|()| url.set_username(""))
        .ok()?;
    let pair: Vec<u8> = percent_encoding::percent_decode_str(&pair).collect();
    let text = format!("Basic {}", STANDARD.encode(pair));
    let mut value = HeaderValue::from_bytes(text.as_bytes()).expect("base64 fits into a header");
    value.set_sensitive(true);
    Some(value)
}

/// Returns the host with the port, unless it is the scheme's own.
fn authority(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port()
        .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// Sends the request and follows redirects. Returns the method of the last request and its answer.
async fn follow(
    mut visit: Visit,
    http: &HttpProbe,
    parts: &ClientParts,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<(Method, Answer)> {
    let follows = http
        .no_follow_redirects
        .map_or(parts.follows_redirects(), |stays| !stays);
    let mut cookies = Cookies::default();
    let origin = |url: &Url| url.origin().ascii_serialization().parse::<http::Uri>();
    let first = origin(&visit.url)?;
    for redirects in 0_usize.. {
        metrics.set(REDIRECTS, redirects as f64);
        let (url, method) = (visit.url.clone(), visit.method.clone());
        let (headers, body) = (visit.headers.clone(), visit.body.clone());
        let (address, host, server_name) =
            (visit.address, visit.host.clone(), visit.server_name.clone());
        let is_trusted = is_same_origin(&first, &origin(&url)?);
        if !is_trusted {
            remove_secret_headers(&mut visit.headers);
            visit
                .headers
                .entry(header::USER_AGENT)
                .or_insert(HeaderValue::from_static(USER_AGENT));
        }
        if let Some(cookies) = cookies.added_to(&url, visit.headers.get(header::COOKIE)) {
            visit.headers.insert(header::COOKIE, cookies);
        }
        let authorization = if is_trusted {
            parts.authorization().await?
        } else {
            None
        };
        if let Some(authorization) = &authorization {
            visit
                .headers
                .insert(header::AUTHORIZATION, authorization.clone());
        }
        let answer = visit.send(parts, metrics).await?;
        if let Some(authorization) =
            authorization.filter(|_| answer.response.status() == StatusCode::UNAUTHORIZED)
        {
            parts.refused(&authorization).await;
        }
        cookies.keep(&url, answer.response.headers());
        let Some((to, is_relative)) = location(&url, &answer.response)? else {
            return Ok((method, answer));
        };
        if !follows || redirects == REDIRECTS_MAX {
            metrics.set(REDIRECTS, (redirects + 1) as f64);
            return Ok((method, answer));
        }
        ensure!(
            matches!(to.scheme(), "http" | "https"),
            "a redirect leads to the scheme {:?}",
            to.scheme()
        );
        let keeps = matches!(answer.response.status().as_u16(), 307 | 308);
        let method = if keeps || method == Method::HEAD {
            method
        } else {
            Method::GET
        };
        let body = if keeps { body } else { Bytes::new() };
        visit = if is_relative {
            Visit {
                url: to,
                address,
                host,
                server_name,
                method,
                headers,
                body,
            }
        } else {
            let (host, server_name) =
                (authority(&to), to.host_str().unwrap_or_default().to_owned());
            Visit {
                url: to,
                address: None,
                host,
                server_name,
                method,
                headers,
                body,
            }
        };
    }
    bail!("there is always a last redirect")
}

/// Returns the URL of a redirect. The flag is true if the server stays the same.
fn location(from: &Url, response: &Response<Incoming>) -> anyhow::Result<Option<(Url, bool)>> {
    if !matches!(response.status().as_u16(), 301 | 302 | 303 | 307 | 308) {
        return Ok(None);
    }
    let Some(location) = response.headers().get(header::LOCATION) else {
        return Ok(None);
    };
    let location = String::from_utf8_lossy(location.as_bytes());
    let to = from
        .join(&location)
        .with_context(|| format!("a redirect leads to {}", ShownUrl(&location)))?;
    let is_relative = Url::parse(&location).is_err()
        && !location.starts_with("//")
        && to.origin() == from.origin();
    Ok(Some((to, is_relative)))
}

/// Returns the length as Go does: -1 if it is not known before the end.
fn content_length(response: &Response<Incoming>, method: &Method) -> f64 {
    let length = response.headers().get(header::CONTENT_LENGTH);
    let length = length.and_then(|length| length.to_str().ok()?.trim().parse::<u64>().ok());
    let is_empty = matches!(response.status().as_u16(), 204 | 304)
        || response.version() == Version::HTTP_2
            && response.body().is_end_stream()
            && method != Method::HEAD;
    match length {
        Some(length) => length as f64,
        None if is_empty => 0.0,
        None => -1.0,
    }
}

/// Reads the body, and checks everything. The first problem is the reason for a failure.
async fn check(answer: Answer, http: &HttpProbe, metrics: &mut ProbeMetrics) -> anyhow::Result<()> {
    let Answer {
        response,
        came,
        secure,
        _connection,
    } = answer;
    let (parts, stream) = response.into_parts();
    let status = parts.status.as_u16();
    let mut problem = match &http.valid_status_codes {
        Some(valid) if !valid.is_empty() => {
            (!valid.contains(&status)).then(|| anyhow!("status {status} is not among {valid:?}"))
        }
        _ => (!parts.status.is_success()).then(|| anyhow!("status {status} is not 2xx")),
    };
    let looks_at_headers =
        http.fail_if_header_matches.is_some() || http.fail_if_header_not_matches.is_some();
    if problem.is_none() && looks_at_headers {
        problem = headers(&parts.headers, http).err();
        metrics.set(FAILED_DUE_TO_REGEX, f64::from(problem.is_some()));
    }
    let expressions = (
        &http.fail_if_body_matches_regexp,
        &http.fail_if_body_not_matches_regexp,
    );
    let looks_at_body = expressions.0.is_some() || expressions.1.is_some();
    let limit = http
        .body_size_limit
        .as_ref()
        .map(|size| size.0)
        .filter(|size| *size > 0);
    let keeps = problem.is_none() && looks_at_body;
    match body::read(stream, http.compression, limit, keeps).await {
        (length, Ok(text)) => {
            metrics.set(BODY_LENGTH, length as f64);
            if keeps {
                problem = self::text(&String::from_utf8_lossy(&text), http).err();
                metrics.set(FAILED_DUE_TO_REGEX, f64::from(problem.is_some()));
            }
        }
        (length, Err(error)) => {
            metrics.set(BODY_LENGTH, length as f64);
            if keeps {
                metrics.set(FAILED_DUE_TO_REGEX, 1.0);
            }
            problem = problem.or_else(|| Some(error.context("the body cannot be read")));
        }
    }
    metrics.phase(
        DURATION,
        "transfer",
        Instant::now().duration_since(came).as_secs_f64(),
    );
    let modified = parts
        .headers
        .get(header::LAST_MODIFIED)
        .and_then(|time| time.to_str().ok());
    if let Some(time) = modified.and_then(|time| httpdate::parse_http_date(time).ok()) {
        let time = time
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default();
        metrics.set(LAST_MODIFIED, time.as_secs() as f64);
    }
    let (version, name) = match parts.version {
        Version::HTTP_10 => (1.0, "HTTP/1.0"),
        Version::HTTP_2 => (2.0, "HTTP/2.0"),
        _ => (1.1, "HTTP/1.1"),
    };
    metrics.set(VERSION, version);
    let valid = http.valid_http_versions.iter().flatten();
    let mut valid = valid.peekable();
    if valid.peek().is_some() && !valid.any(|valid| valid == name) {
        problem = problem.or_else(|| Some(anyhow!("the version {name} is not valid")));
    }
    if secure.is_some() && http.fail_if_ssl == Some(true) {
        problem = problem.or_else(|| Some(anyhow!("the last request used TLS")));
    }
    if secure.is_none() && http.fail_if_not_ssl == Some(true) {
        problem = problem.or_else(|| Some(anyhow!("the last request did not use TLS")));
    }
    problem.map_or(Ok(()), Err)
}

fn headers(headers: &HeaderMap, http: &HttpProbe) -> anyhow::Result<()> {
    let matches = |check: &HeaderMatch| -> anyhow::Result<Option<bool>> {
        let mut values = headers.get_all(&check.header).iter().peekable();
        if values.peek().is_none() {
            ensure!(
                check.allow_missing == Some(true),
                "the header {:?} is missing",
                check.header
            );
            return Ok(None);
        }
        Ok(Some(values.any(|value| {
            check
                .regexp
                .0
                .is_match(&String::from_utf8_lossy(value.as_bytes()))
        })))
    };
    for check in http.fail_if_header_matches.iter().flatten() {
        ensure!(
            matches(check)? != Some(true),
            "the header {:?} matches {}",
            check.header,
            check.regexp.0
        );
    }
    for check in http.fail_if_header_not_matches.iter().flatten() {
        ensure!(
            matches(check)? != Some(false),
            "the header {:?} does not match {}",
            check.header,
            check.regexp.0
        );
    }
    Ok(())
}

fn text(text: &str, http: &HttpProbe) -> anyhow::Result<()> {
    for Pattern(expression) in http.fail_if_body_matches_regexp.iter().flatten() {
        ensure!(!expression.is_match(text), "the body matches {expression}");
    }
    for Pattern(expression) in http.fail_if_body_not_matches_regexp.iter().flatten() {
        ensure!(
            expression.is_match(text),
            "the body does not match {expression}"
        );
    }
    Ok(())
}
