//! The one policy for redirects, which all clients and probes follow: credentials, cookies and configured headers go only to
//! the origin of the first request.

use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri, header};
use hyper::body::Incoming;

use super::client::parse_url;

/// The most redirects that are followed in a row, as in Go.
pub(super) const REDIRECTS_MAX: usize = 10;

/// Returns true if the secrets for the first URL may also be sent to the next one: scheme, host and port are the same, or the
/// server only turns on TLS.
pub fn is_same_origin(first: &Uri, next: &Uri) -> bool {
    let place = |uri: &Uri| {
        let is_secure = uri.scheme_str() == Some("https");
        (
            is_secure,
            uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
        )
    };
    let is_same_host = first
        .host()
        .zip(next.host())
        .is_some_and(|(first, next)| first.eq_ignore_ascii_case(next));
    let (first, next) = (place(first), place(next));
    is_same_host
        && (first == next || next == (true, first.1) || (first, next) == ((false, 80), (true, 443)))
}

/// Removes the headers that another origin must not see: credentials, cookies, and values that are marked as sensitive, as all
/// configured ones are.
///
/// Three headers stay, because data would be misread without them. Without the tenant, it could be stored for another one.
pub fn remove_secret_headers(headers: &mut HeaderMap) {
    let is_secret = |(name, value): &(&HeaderName, &HeaderValue)| match name.as_str() {
        "authorization" | "cookie" => true,
        "x-scope-orgid" | "content-type" | "accept-encoding" => false,
        _ => value.is_sensitive(),
    };
    let secret: Vec<HeaderName> = headers
        .iter()
        .filter(is_secret)
        .map(|(name, _)| name.clone())
        .collect();
    for name in secret {
        headers.remove(name);
    }
}

/// Returns the location of a redirect that may be followed with this method.
pub(super) fn location<'r>(response: &'r Response<Incoming>, method: &Method) -> Option<&'r str> {
    let repeated = matches!(response.status().as_u16(), 301 | 302 | 307 | 308);
    let to_read = response.status() == StatusCode::SEE_OTHER
        && (method == Method::GET || method == Method::HEAD);
    if !repeated && !to_read {
        return None;
    }
    str::from_utf8(response.headers().get(header::LOCATION)?.as_bytes()).ok()
}

/// Resolves a location relative to the URL of the request. `../` is not resolved: servers that
/// redirect send a complete URL or a complete path.
pub(super) fn resolve(base: &Uri, location: &str) -> anyhow::Result<Uri> {
    let location = location.split('#').next().unwrap_or_default();
    // The query of a login page often has a whole URL.
    if location
        .split_once("://")
        .is_some_and(|(scheme, _)| !scheme.contains(['/', '?']))
    {
        return parse_url(location).map_err(anyhow::Error::msg);
    }
    let scheme = base.scheme_str().unwrap_or("http");
    let authority = base
        .authority()
        .map(ToString::to_string)
        .unwrap_or_default();
    let whole = match location.strip_prefix("//") {
        Some(other) => format!("{scheme}://{other}"),
        None if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
        None if location.starts_with('?') => {
            format!("{scheme}://{authority}{}{location}", base.path())
        }
        None => {
            let folder = base
                .path()
                .rfind('/')
                .map_or("/", |slash| &base.path()[..=slash]);
            format!("{scheme}://{authority}{folder}{location}")
        }
    };
    parse_url(&whole).map_err(anyhow::Error::msg)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_a_scheme_a_host_and_a_port() {
        let check = |first: &str, next: &str| {
            is_same_origin(&first.parse().unwrap(), &next.parse().unwrap())
        };
        assert!(
            check("http://a/x", "http://A:80/y")
                && check("http://a", "https://a")
                && check("http://a:1", "https://a:1")
        );
        for next in [
            "http://b:1",
            "http://a:2",
            "https://a:2",
            "https://a",
            "http://b.a:1",
        ] {
            assert!(!check("http://a:1", next), "{next}");
        }
        assert!(!check("https://a", "http://a") && !check("https://a:1", "http://a:1"));
    }
}
