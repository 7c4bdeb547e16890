//! URLs and addresses: the check of their form, and the one way to display them.

use std::borrow::Cow;
use std::fmt;
use std::hash::Hasher;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use twox_hash::XxHash64;

/// The text that stands for a hidden part.
pub(crate) const HIDDEN: &str = "(secret)";

/// The most URLs inside each other that are displayed, as in `http://prober/probe?target=http://proxy/http://host`.
const DEPTH_MAX: usize = 4;

/// The characters that are escaped in a URL inside a query.
const IN_QUERY: &AsciiSet = &CONTROLS.add(b' ').add(b'&').add(b'#').add(b'=').add(b'%');

const ESCAPE_PASSWORD: &str = "the URL is not valid. If it has a password, escape the password: \
                               write %2F for \"/\", %3F for \"?\" and %23 for \"#\"";

/// Checks a URL that has a scheme. The error is human-readable, and shows no part of the URL.
///
/// NOTE: Callers send the path and the password as they are written. The crate `url` would resolve `..`, and take a
/// backslash in a password for a slash.
pub fn check_url(url: &str) -> Result<(), String> {
    let (_, rest) = split_scheme(url);
    check_place(split_user(rest).1)
}

/// Checks the part of a URL that follows the user.
fn check_place(place: &str) -> Result<(), String> {
    let (host, rest) = place.split_at(authority_end(place));
    // The crate knows no zones of IPv6 addresses.
    let host = match (host.find('%'), host.find(']')) {
        (Some(zone), Some(end)) if zone < end => format!("{}{}", &host[..zone], &host[end..]),
        _ => host.to_owned(),
    };
    let has_sign = rest.contains('@');
    let has_sign_in_fragment = rest
        .split_once('#')
        .is_some_and(|(_, end)| end.contains('@'));
    match url::Url::parse(&format!("http://{host}")) {
        Err(_) if has_sign => Err(ESCAPE_PASSWORD.to_owned()),
        Err(error) => Err(format!("the URL is not valid: {error}")),
        // The password begins with the sign that needs escaping, or with digits that pass for a port.
        Ok(_) if has_sign && host.ends_with(':') || has_sign_in_fragment => {
            Err(ESCAPE_PASSWORD.to_owned())
        }
        Ok(_) => Ok(()),
    }
}

/// A URL or an address as pages, logs, errors and metrics display it: the scheme, the host, the port, the path, and the
/// names in the query. Of the query's values, it has only a probe's `module`, and its `target` in the same form.
///
/// If values are hidden, a short hash of them follows, so that URLs that differ only there can be told apart:
/// `https://(secret)@host/push?key=(secret)#5f0c22b1`.
#[derive(Debug, Clone, Copy)]
pub struct ShownUrl<T>(pub T);

impl<T: fmt::Display> fmt::Display for ShownUrl<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = self.0.to_string();
        let mut hidden = Vec::new();
        formatter.write_str(&without_secrets(&url, 0, &mut hidden))?;
        if hidden.is_empty() {
            return Ok(());
        }
        let mut hash = XxHash64::with_seed(0);
        hash.write(hidden.join("&").as_bytes());
        write!(formatter, "#{:08x}", hash.finish() as u32)
    }
}

/// Returns the harmless parts of a URL, and adds the hidden parts of its query to `hidden`.
fn without_secrets(url: &str, depth: usize, hidden: &mut Vec<String>) -> String {
    if depth == DEPTH_MAX {
        hidden.push(url.to_owned());
        return HIDDEN.to_owned();
    }
    let (scheme, rest) = split_scheme(url);
    let (mut user, mut place) = split_user(rest);
    if let Some(sign) = place.rfind('@')
        && (!scheme.is_empty() || rest[..authority_end(rest)].contains(':'))
        && check_place(place).is_err()
    {
        // The password needs escaping. If the sign may also be in a query, nothing is known to be harmless.
        if place[..sign].contains('?') {
            return format!("{scheme}{HIDDEN}");
        }
        (user, place) = rest.split_at(user.len() + sign + 1);
    }
    // A user without a password may be a token, except in `git@host` and `rabbit@host`.
    let is_name = matches!(scheme, "" | "ssh://") && !user.contains(':');
    let mut shown = match user.is_empty() || is_name {
        true => format!("{scheme}{user}"),
        false => format!("{scheme}{HIDDEN}@"),
    };
    let query = place.find('?').unwrap_or(place.len());
    if let Some(inner) = scheme_start(&place[..query]) {
        shown += &place[..inner];
        return shown + &without_secrets(&place[inner..], depth + 1, hidden);
    }
    // Without a scheme, a question mark may also be a part of a pattern for files.
    if query == place.len() || scheme.is_empty() && !place[query..].contains('=') {
        return shown + place;
    }
    let mut parameters = Vec::new();
    for parameter in place[query + 1..].split('&') {
        parameters.push(shown_parameter(parameter, depth, hidden));
    }
    format!("{shown}{}?{}", &place[..query], parameters.join("&"))
}

fn shown_parameter(parameter: &str, depth: usize, hidden: &mut Vec<String>) -> String {
    match parameter.split_once('=') {
        None if parameter.is_empty() => String::new(),
        Some(("module", _)) => parameter.to_owned(),
        Some(("target", value)) => {
            let target = percent_decode_str(value).decode_utf8_lossy();
            let shown = without_secrets(&target, depth + 1, hidden);
            match shown == target {
                true => parameter.to_owned(),
                false => format!("target={}", utf8_percent_encode(&shown, IN_QUERY)),
            }
        }
        // A token may stand alone, and end with the padding of base64.
        Some((name, value)) if !value.trim_matches('=').is_empty() => {
            hidden.push(parameter.to_owned());
            format!("{name}={HIDDEN}")
        }
        _ => {
            hidden.push(parameter.to_owned());
            HIDDEN.to_owned()
        }
    }
}

/// Splits a URL behind `://`. The first part is empty for an address without a scheme.
fn split_scheme(url: &str) -> (&str, &str) {
    match (scheme_start(url), url.find("://")) {
        (Some(0), Some(end)) => url.split_at(end + "://".len()),
        _ => ("", url),
    }
}

/// Splits the part that follows a scheme behind the `@` of its user. The first part is empty if there is none.
fn split_user(rest: &str) -> (&str, &str) {
    let sign = rest[..authority_end(rest)].rfind('@');
    rest.split_at(sign.map_or(0, |sign| sign + 1))
}

fn authority_end(rest: &str) -> usize {
    rest.find(['/', '?', '#']).unwrap_or(rest.len())
}

/// Returns the position of the scheme before the first `://` of a text.
fn scheme_start(text: &str) -> Option<usize> {
    let is_in_scheme = |c: char| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.');
    let before = &text[..text.find("://")?];
    Some(before.trim_end_matches(is_in_scheme).len())
}

/// Returns a text in which each URL is displayed as a [`ShownUrl`]. A URL begins with a scheme, or is a word with a query.
/// A URL ends at its closing quote, at the end of a text that begins with it, or else at the end of its word.
pub fn with_shown_urls(text: &str) -> Cow<'_, str> {
    if !text.contains(['@', '?']) {
        return text.into();
    }
    let is_gap = |c: char| c.is_whitespace() || matches!(c, '"' | '`');
    let (mut shown, mut rest) = (String::new(), text);
    while !rest.is_empty() {
        let (gap, from_word) = rest.split_at(rest.len() - rest.trim_start_matches(is_gap).len());
        shown += gap;
        let word = &from_word[..from_word.find(is_gap).unwrap_or(from_word.len())];
        let query = word
            .split_once('?')
            .and_then(|(_, all)| all.split_once('='));
        let is_in_name = |c: char| c.is_ascii_alphanumeric() || "_-.[]%&".contains(c);
        let has_query = query.is_some_and(|(name, _)| name.chars().all(is_in_name));
        let end = match (scheme_start(word), gap.chars().last()) {
            (Some(0), None) => from_word.find('\n'),
            (Some(0), Some(quote @ ('"' | '`'))) => from_word.find([quote, '\n']),
            _ => Some(word.len()),
        };
        let (word, after) = from_word.split_at(end.unwrap_or(from_word.len()));
        match scheme_start(word).filter(|start| !word[..*start].contains('?')) {
            Some(start) => shown += &format!("{}{}", &word[..start], ShownUrl(&word[start..])),
            None if has_query => shown += &ShownUrl(word).to_string(),
            None => shown += word,
        }
        rest = after;
    }
    shown.into()
}

/// Returns the value of a label as pages display it. The label of a series stays as it is.
pub fn shown_label<'v>(name: &str, value: &'v str) -> Cow<'v, str> {
    match name {
        "__address__" | "address" | "instance" | "__param_target" => {
            ShownUrl(value).to_string().into()
        }
        "__param_module" => value.into(),
        _ if name.starts_with("__param_") && !value.is_empty() => HIDDEN.into(),
        _ => with_shown_urls(value),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Returns a displayed URL without its hash.
    fn shown(url: &str) -> String {
        let shown = ShownUrl(url).to_string();
        shown.split('#').next().unwrap_or_default().to_owned()
    }

    #[test]
    fn a_url_is_shown_without_its_user_and_the_values_of_its_query() {
        for (url, expected) in [
            ("http://a:b@c:1/d", "http://(secret)@c:1/d"),
            ("http://token@c", "http://(secret)@c"),
            ("http://a:b{ \\:@b@c", "http://(secret)@c"),
            ("http://a:b/b@c/d", "http://(secret)@c/d"),
            ("http://a:/b@c/d", "http://(secret)@c/d"),
            ("http://a:1#b@c/d", "http://(secret)@c/d"),
            ("http://a:b/b@c/?d=e@f&g=h", "http://(secret)"),
            ("a:b@c", "(secret)@c"),
            ("a:b/c@d@tcp(e:1)/f", "(secret)@tcp(e:1)/f"),
            ("http://c/?d=e@f&g", "http://c/?d=(secret)&(secret)"),
            ("http://c/?dG9rZW4=", "http://c/?(secret)"),
            ("c/d?e=f", "c/d?e=(secret)"),
            ("http://p/http://a:b@c", "http://p/http://(secret)@c"),
            (
                "http://p/?module=m&target=http%3A%2F%2Fa%3Ab%40c%2F%3Fd%3De",
                "http://p/?module=m&target=http://(secret)@c/?d%3D(secret)",
            ),
            ("http://p/?target=a%3Ab%40c", "http://p/?target=(secret)@c"),
        ] {
            assert_eq!(shown(url), expected);
        }
        for url in [
            "http://c:80/a:b@d",
            "http://[::1]:80/",
            "http://p/probe?module=m&target=http%3A%2F%2Fc%2F",
            "ssh://git@c/d",
            "git@c:d/e",
            "rabbit@c",
            "/var/log/a?.log",
        ] {
            assert_eq!(ShownUrl(url).to_string(), url);
        }
    }

    #[test]
    fn hidden_values_of_a_query_tell_urls_apart_and_passwords_do_not() {
        let shown = |url: &str| ShownUrl(url).to_string();
        assert_ne!(shown("http://c/?d=1"), shown("http://c/?d=2"));
        assert_ne!(shown("c?target=e%3Fd%3D1"), shown("c?target=e%3Fd%3D2"));
        assert_eq!(shown("http://a:1@c/?d=1"), shown("http://a:2@c/?d=1"));
    }

    #[test]
    fn a_password_that_needs_escaping_is_refused_and_others_are_not() {
        for password in ["b/b", "b?b", "b#b", "/b", "?b", "1#b"] {
            let error = check_url(&format!("http://a:{password}@c/d"));
            assert_eq!(error, Err(ESCAPE_PASSWORD.to_owned()), "{password}");
        }
        assert!(check_url("http://c:2709x/").is_err() && check_url("http://c:65536").is_err());
        for url in [
            "http://a:b{ \\@b@c/",
            "http://c:1/a@b?d=e@f",
            "http://a_b.:/",
            "http://[fe80::1%eth0]:1",
        ] {
            assert_eq!(check_url(url), Ok(()), "{url}");
        }
    }

    #[test]
    fn labels_are_shown_unless_they_are_parameters_or_have_urls() {
        for (name, value, expected) in [
            ("a", "oncall:ops@example.test", "oncall:ops@example.test"),
            ("a", "Why? a=b", "Why? a=b"),
            ("a", "http://b:c d@e/", "http://(secret)@e/"),
            ("a", r#"{"b":"x://c:d e@f"}"#, r#"{"b":"x://(secret)@f"}"#),
            ("a", "see b=x://c:d@e now", "see b=x://(secret)@e now"),
            ("__metrics_path__", "/b?c=d", "/b?c=(secret)"),
            ("instance", "b:c@d", "(secret)@d"),
            ("__param_token", "b", "(secret)"),
            ("__param_module", "b", "b"),
        ] {
            assert_eq!(shown_label(name, value).split('#').next(), Some(expected));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn no_password_and_no_value_is_shown(before in "[a-z][ -?A-~ä]{0,6}", after in "[ -?A-~]{0,6}") {
            let url = format!("http://me:{before}hush{after}@host/path?key=hush");
            prop_assert!(!ShownUrl(&url).to_string().contains("hush"), "{}", ShownUrl(&url));
            prop_assert!(!with_shown_urls(&url).contains("hush"));
        }
    }
}
