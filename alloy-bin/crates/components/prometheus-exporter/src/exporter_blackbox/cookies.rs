//! The cookies that a probe gets while it follows redirects. Many logins check that their first cookie
//! comes back.

use cookie_store::{CookieStore, RawCookie};
use http::{HeaderMap, HeaderValue, header};
use url::Url;

/// The most cookies that one probe keeps.
const COOKIES_MAX: usize = 50;

/// The cookies of one probe.
#[derive(Default)]
pub(super) struct Cookies(CookieStore);

impl Cookies {
    /// Keeps the cookies of an answer.
    pub(super) fn keep(&mut self, url: &Url, headers: &HeaderMap) {
        for header in headers.get_all(header::SET_COOKIE) {
            let Ok(cookie) = RawCookie::parse(String::from_utf8_lossy(header.as_bytes())) else {
                continue;
            };
            // The store has no list of public suffixes, so it would take a cookie for all of `com`.
            let is_of_site = |domain: &str| domain.contains('.') || url.host_str() == Some(domain);
            if cookie.domain().is_none_or(is_of_site) && self.0.iter_any().count() < COOKIES_MAX {
                // The store refuses the cookie of another site.
                let _ = self.0.insert_raw(&cookie, url);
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
        let kept: Vec<(&str, &str)> = self.0.get_request_values(url).collect();
        if kept.is_empty() {
            return None;
        }
        let is_replaced = |pair: &str| {
            kept.iter()
                .any(|(name, _)| pair.split('=').next() == Some(name))
        };
        let configured = String::from_utf8_lossy(configured.map_or(b"", HeaderValue::as_bytes));
        let configured = configured.split(';').map(str::trim);
        let all: Vec<String> = configured
            .filter(|pair| !pair.is_empty() && !is_replaced(pair))
            .map(str::to_owned)
            .chain(kept.iter().map(|(name, value)| format!("{name}={value}")))
            .collect();
        // Each part comes from a header, so the whole is a valid value.
        HeaderValue::from_bytes(all.join("; ").as_bytes()).ok()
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
            "gone=7; Path=/",
            "gone=; Path=/; Max-Age=0",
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
            Some("session=1; hidden=3; deep=4; all=2"),
        );
        check(
            "https://www.example.com/logins",
            Some("session=1; hidden=3; all=2"),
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
