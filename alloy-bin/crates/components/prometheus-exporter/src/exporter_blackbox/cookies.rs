//! The cookies that a probe gets while it follows redirects. Many logins check that their first cookie
//! comes back.

use http::{HeaderMap, HeaderValue, header};
use url::Url;

/// The most cookies that one probe keeps.
const COOKIES_MAX: usize = 50;

/// The cookies of one probe. Their expiry does not matter, because a probe takes seconds.
#[derive(Default)]
pub(super) struct Cookies(Vec<Cookie>);

struct Cookie {
    name: String,
    value: String,
    /// The host that gets the cookie.
    domain: String,
    /// True if hosts below the domain get it, too.
    has_subdomains: bool,
    path: String,
    is_secure: bool,
}

impl Cookies {
    /// Keeps the cookies of an answer.
    pub(super) fn keep(&mut self, url: &Url, headers: &HeaderMap) {
        for header in headers.get_all(header::SET_COOKIE) {
            let text = String::from_utf8_lossy(header.as_bytes());
            let Some(cookie) = Cookie::parse(url, &text) else {
                continue;
            };
            let is_same = |other: &Cookie| {
                (&other.name, &other.domain, &other.path)
                    == (&cookie.name, &cookie.domain, &cookie.path)
            };
            self.0.retain(|other| !is_same(other));
            if self.0.len() < COOKIES_MAX {
                self.0.push(cookie);
            }
        }
    }

    /// Returns the header for a request to this URL, or `None` if no cookie is for it. The `configured` cookies stay, unless
    /// the server has replaced them.
    pub(super) fn added_to(
        &self,
        url: &Url,
        configured: Option<&HeaderValue>,
    ) -> Option<HeaderValue> {
        let host = url.host_str()?;
        let fits = |cookie: &&Cookie| {
            let is_below = || {
                host.strip_suffix(&cookie.domain)
                    .is_some_and(|start| start.ends_with('.'))
            };
            let below_path = url.path().strip_prefix(&cookie.path);
            let has_path = below_path.is_some_and(|rest| {
                rest.is_empty() || rest.starts_with('/') || cookie.path.ends_with('/')
            });
            (host == cookie.domain || cookie.has_subdomains && is_below())
                && has_path
                && (!cookie.is_secure || url.scheme() == "https")
        };
        let pairs: Vec<String> = self
            .0
            .iter()
            .filter(fits)
            .map(|cookie| format!("{}={}", cookie.name, cookie.value))
            .collect();
        let is_replaced = |pair: &&str| {
            self.0
                .iter()
                .filter(fits)
                .any(|cookie| pair.split('=').next() == Some(&cookie.name))
        };
        let configured = String::from_utf8_lossy(configured.map_or(b"", HeaderValue::as_bytes));
        let configured = configured
            .split(';')
            .map(str::trim)
            .filter(|pair| !pair.is_empty() && !is_replaced(pair));
        let all: Vec<&str> = configured.chain(pairs.iter().map(String::as_str)).collect();
        if pairs.is_empty() {
            None
        } else {
            // Each part comes from a header, so the whole is a valid value.
            HeaderValue::from_bytes(all.join("; ").as_bytes()).ok()
        }
    }
}

impl Cookie {
    /// Parses a `Set-Cookie` header (RFC 6265, section 5.2). Returns `None` for a cookie of another
    /// site, or without a name.
    fn parse(url: &Url, text: &str) -> Option<Self> {
        let host = url.host_str()?;
        let mut parts = text.split(';').map(str::trim);
        let (name, value) = parts.next()?.split_once('=')?;
        let folder = url.path().rsplit_once('/').map_or("", |(folder, _)| folder);
        let mut cookie = Cookie {
            name: name.trim().to_owned(),
            value: value.trim().to_owned(),
            domain: host.to_owned(),
            has_subdomains: false,
            path: if folder.is_empty() {
                "/".to_owned()
            } else {
                folder.to_owned()
            },
            is_secure: false,
        };
        for part in parts {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            match name.to_ascii_lowercase().as_str() {
                "domain" if !value.is_empty() => {
                    let domain = value.trim_start_matches('.').to_ascii_lowercase();
                    let is_above = host
                        .strip_suffix(&domain)
                        .is_some_and(|start| start.ends_with('.'));
                    if host != domain && !(is_above && domain.contains('.')) {
                        return None;
                    }
                    (cookie.domain, cookie.has_subdomains) = (domain, true);
                }
                "path" if value.starts_with('/') => cookie.path = value.to_owned(),
                "secure" => cookie.is_secure = true,
                _ => {}
            }
        }
        (!cookie.name.is_empty()).then_some(cookie)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_with_an_accent_costs_no_cookie() {
        let url = Url::parse("http://example.com/").unwrap();
        let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).unwrap();
        let set = ["session=1", "town=Malmö"].map(|text| (header::SET_COOKIE, value(text)));
        let mut cookies = Cookies::default();
        cookies.keep(&url, &HeaderMap::from_iter(set));
        assert_eq!(
            cookies.added_to(&url, Some(&value("own=é"))),
            Some(value("own=é; session=1; town=Malmö"))
        );
    }

    #[test]
    fn a_cookie_comes_back_to_its_site_alone() {
        let url = |text: &str| Url::parse(text).unwrap();
        let mut cookies = Cookies::default();
        let mut headers = HeaderMap::new();
        for cookie in [
            "session=1; Path=/; HttpOnly",
            "all=2; Domain=example.com; Path=/",
            "hidden=3; Secure; Path=/",
            "deep=4; Path=/login",
            "foreign=5; Domain=other.com",
            "top=6; Domain=com",
        ] {
            headers.append(header::SET_COOKIE, HeaderValue::from_static(cookie));
        }
        cookies.keep(&url("http://www.example.com/login/start"), &headers);
        let check = |to: &str, expected: Option<&str>| {
            let sent = cookies.added_to(&url(to), None);
            assert_eq!(
                sent.as_ref().map(|value| value.to_str().unwrap()),
                expected,
                "{to}"
            );
        };
        check("http://www.example.com/", Some("session=1; all=2"));
        check(
            "https://www.example.com/login",
            Some("session=1; all=2; hidden=3; deep=4"),
        );
        check(
            "https://www.example.com/logins",
            Some("session=1; all=2; hidden=3"),
        );
        check("http://example.com/", Some("all=2"));
        check("http://other.com/", None);
        let configured = HeaderValue::from_static("own=0; all=old");
        assert_eq!(
            cookies
                .added_to(&url("http://example.com/"), Some(&configured))
                .unwrap(),
            "own=0; all=2"
        );
        check("http://notexample.com/", None);
    }
}
