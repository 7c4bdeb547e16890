//! Converts a target's labels into the URL of its page and the labels of its samples.

use std::sync::Arc;

use bytes::Bytes;
use http::Uri;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::target_labels::TargetLabels;
use alloy_component::Target;
use alloy_config::ShownUrl;
use alloy_http::escape;

/// A target that is ready to be scraped.
#[derive(Debug, Clone)]
pub struct Spec {
    /// The key that identifies the target.
    pub key: u64,
    /// The page's URL. A target whose labels do not give a valid URL is down.
    pub url: Result<Uri, UrlError>,
    /// The URL as human-readable text, without credentials.
    pub name: Arc<str>,
    /// The labels of the target's samples.
    pub labels: TargetLabels,
}

/// Settings that all targets of a component share.
#[derive(Debug, Clone, PartialEq)]
pub struct Common {
    /// The scheme of targets without their own.
    pub scheme: String,
    /// The path of targets without their own.
    pub path: String,
    /// The query parameters. A target's own parameter replaces the first one with the same name.
    pub params: Vec<(String, String)>,
    /// The label `job` of targets that have no such label.
    pub job: String,
    /// Labels that do not count for the identity of a target.
    pub excluded_labels: Vec<String>,
}

/// The reason why an entry cannot be a target at all. It is left out: without an address there is
/// no target that could be down.
#[derive(Debug, Clone, thiserror::Error)]
#[error("target {target}: {reason}")]
pub struct SpecError {
    target: String,
    reason: String,
}

impl SpecError {
    /// Creates an error about this target.
    pub fn new(target: &Target, reason: String) -> Self {
        let (address, _) = without_credentials(target.get("__address__").unwrap_or_default());
        SpecError {
            target: ShownUrl(address).to_string(),
            reason,
        }
    }
}

/// The reason why a target's labels do not give a valid URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UrlError(Arc<str>);

/// Labels that set the interval and the timeout of a target, and do not count for its identity.
const PACE_LABELS: [&str; 2] = ["__scrape_interval__", "__scrape_timeout__"];

impl Spec {
    /// Creates a target. The component's scheme, path and `job` are used if the target has none of
    /// its own, and the component's parameters are added.
    pub fn new(target: &Target, common: &Common) -> Result<Self, SpecError> {
        let Common {
            scheme,
            path,
            params,
            job,
            excluded_labels,
        } = common;
        let (address, credentials) =
            without_credentials(target.get("__address__").unwrap_or_default());
        if address.is_empty() && credentials == Credentials::None {
            return Err(SpecError::new(
                target,
                "has no label __address__".to_owned(),
            ));
        }
        // An empty label counts as missing.
        let own = |name: &str| target.get(name).filter(|value| !value.is_empty());
        if own("__unix_socket__").is_some() {
            let reason =
                "has the label __unix_socket__, but only addresses of the network can be scraped";
            return Err(SpecError::new(target, reason.to_owned()));
        }
        let scheme = own("__scheme__").unwrap_or(scheme);
        let path = own("__metrics_path__").unwrap_or(path);
        let slash = if path.starts_with('/') { "" } else { "/" };
        // Prometheus treats the question mark as a part of the path. No exporter has such a path.
        let (path, path_query) = path.split_once('?').unwrap_or((path, ""));
        let queries = [escape_url_part(path_query), query(target, params)];
        let query = queries
            .iter()
            .filter(|query| !query.is_empty())
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join("&");
        let mark = if query.is_empty() { "" } else { "?" };
        let name = format!(
            "{scheme}://{address}{slash}{}{mark}{query}",
            escape_url_part(path)
        );
        let shown: Arc<str> = ShownUrl(&name).to_string().into();
        let url = check_scheme(scheme)
            .and_then(|()| check_address(address, credentials))
            .and_then(|()| {
                parse_url(&name, &shown)
                    .map_err(|reason| format!("invalid URL {shown:?}: {reason}"))
            });
        let own_labels = target
            .public_labels()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let added = [
            ("instance".to_owned(), address.to_owned()),
            ("job".to_owned(), job.clone()),
        ];
        let excluded: Vec<String> = excluded_labels
            .iter()
            .cloned()
            .chain(PACE_LABELS.map(str::to_owned))
            .collect();
        // The lane stays as long as the key does, because the markers of renamed series must follow their samples.
        let counts = |name: &str| {
            (name != "job" || own("job").is_some()) && !excluded.iter().any(|one| one == name)
        };
        Ok(Spec {
            key: target.key_without(&excluded),
            name: shown,
            url: url.map_err(|reason: String| UrlError(reason.into())),
            labels: TargetLabels::new(own_labels.chain(added)).with_lane_of(counts),
        })
    }
}

/// Parses a URL. Unless a part of it is hidden, it shares the memory of the text that is shown.
fn parse_url(url: &str, shown: &Arc<str>) -> Result<Uri, http::uri::InvalidUri> {
    if url != &**shown {
        return url.parse();
    }
    Uri::from_maybe_shared(Bytes::from_owner(Arc::<[u8]>::from(shown.clone())))
}

/// The query string, in the order that Prometheus uses.
fn query(target: &Target, params: &[(String, String)]) -> String {
    let mut query: Vec<(&str, &str)> = params
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    for (label, value) in target.0.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(name) = label.strip_prefix("__param_") else {
            continue;
        };
        match query.iter_mut().find(|(other, _)| *other == name) {
            Some(first) => first.1 = value,
            None => query.push((name, value)),
        }
    }
    query.sort_by_key(|(name, _)| *name);
    let pairs = query
        .iter()
        .map(|(name, value)| format!("{}={}", escape(name), escape(value)));
    pairs.collect::<Vec<_>>().join("&")
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Credentials {
    None,
    Found,
}

/// The address without the part before its `@`: a password must not appear in labels, logs and
/// pages.
fn without_credentials(address: &str) -> (&str, Credentials) {
    address
        .rsplit_once('@')
        .map_or((address, Credentials::None), |(_, host)| {
            (host, Credentials::Found)
        })
}

fn check_scheme(scheme: &str) -> Result<(), String> {
    if matches!(scheme, "http" | "https") {
        return Ok(());
    }
    Err(format!(
        "invalid __scheme__ {scheme:?}: http and https are supported"
    ))
}

/// Refuses an address that is not `host:port` or `host`, and gives the reason.
fn check_address(address: &str, credentials: Credentials) -> Result<(), String> {
    let invalid = |what: &str, why: &str| {
        let shown = ShownUrl(address).to_string();
        Err(format!("invalid {what}__address__ {shown:?}: {why}"))
    };
    if credentials == Credentials::Found {
        return invalid(
            "credentials in ",
            "they belong into basic_auth or authorization",
        );
    }
    if address.contains(['/', '?', '#']) {
        return invalid(
            "",
            "it is host:port; a scheme belongs into __scheme__, a path into __metrics_path__",
        );
    }
    // An IPv6 address contains colons, but is written in brackets.
    let behind_host = address
        .rfind(']')
        .map_or(address, |end| &address[end + 1..]);
    let port = behind_host.split_once(':').map_or("", |(_, port)| port);
    let is_port = port.bytes().all(|byte| byte.is_ascii_digit()) && port.parse::<u16>().is_ok();
    if !port.is_empty() && !is_port {
        return invalid(
            "port in ",
            "it is a number up to 65535, and an IPv6 address stands in brackets",
        );
    }
    Ok(())
}

/// Escapes the characters that are not allowed in the path or the query of a URL. Existing escapes
/// are kept.
fn escape_url_part(text: &str) -> String {
    #[rustfmt::skip]
    const FORBIDDEN: &AsciiSet = &CONTROLS
        .add(b' ').add(b'!').add(b'"').add(b'#').add(b'\'').add(b'(').add(b')').add(b'*').add(b'<').add(b'>').add(b'?')
        .add(b'\\').add(b'^').add(b'`').add(b'{').add(b'|').add(b'}');
    let mut escaped = String::with_capacity(text.len());
    for (index, part) in text.split('%').enumerate() {
        let digits = part.as_bytes().get(..2);
        if index > 0 {
            let is_escape = digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit));
            escaped.push_str(if is_escape { "%" } else { "%25" });
        }
        escaped.extend(utf8_percent_encode(part, FORBIDDEN));
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The URL is a part of a target's key, which decides its owner.
    #[test]
    fn each_character_of_a_url_is_escaped_as_in_the_last_release() {
        for byte in 0..128_u8 {
            let text = char::from(byte).to_string();
            let is_kept = byte.is_ascii_alphanumeric() || b"-_.~$&+,/:;=@[]".contains(&byte);
            let expected = if is_kept {
                text.clone()
            } else {
                format!("%{byte:02X}")
            };
            assert_eq!(escape_url_part(&text), expected);
        }
        assert_eq!(escape_url_part("%2f%%41%4ä%"), "%2f%25%41%254%C3%A4%25");
    }

    /// The URL or the error text, and the label `instance`.
    fn spec(pairs: &[(&str, &str)]) -> Result<(String, String), String> {
        let params =
            [("a", "1 2"), ("b", "&"), ("b", "second")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        let common = Common {
            scheme: "http".to_owned(),
            path: "/metrics".to_owned(),
            params: params.to_vec(),
            job: "job".to_owned(),
            excluded_labels: Vec::new(),
        };
        let pairs = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let spec =
            Spec::new(&Target(pairs.collect()), &common).map_err(|error| error.to_string())?;
        let instance = spec.labels.iter().find(|(name, _)| *name == "instance");
        let instance = instance
            .map(|(_, value)| value.to_owned())
            .unwrap_or_default();
        assert!(!format!("{spec:?}").contains("hush"), "{spec:?}");
        Ok((
            spec.url
                .map_or_else(|error| error.to_string(), |url| url.to_string()),
            instance,
        ))
    }

    #[test]
    fn a_target_says_where_its_page_is() {
        let check = |pairs: &[(&str, &str)], expected: &str| {
            assert_eq!(spec(pairs).unwrap().0, expected);
        };
        check(
            &[("__address__", "h:1")],
            "http://h:1/metrics?a=1%202&b=%26&b=second",
        );
        check(
            &[
                ("__address__", "h"),
                ("__metrics_path__", "x"),
                ("__param_b", "3"),
                ("__param_c", "4"),
            ],
            "http://h/x?a=1%202&b=3&b=second&c=4",
        );
        check(
            &[
                ("__address__", "[::1]:1"),
                ("__scheme__", "https"),
                ("__param_a", ""),
            ],
            "https://[::1]:1/metrics?a=1%202&b=%26&b=second",
        );
        check(
            &[
                ("__address__", "[::1]"),
                ("__metrics_path__", "/a b/ü?c=%20"),
            ],
            "http://[::1]/a%20b/%C3%BC?c=%20&a=1%202&b=%26&b=second",
        );
    }

    #[test]
    fn a_target_whose_labels_make_no_url_says_why_and_tells_no_password() {
        let check = |address: &str, expected: &str, instance: &str| {
            let (shown, labelled) = spec(&[("__address__", address)]).unwrap();
            assert!(shown.starts_with(expected), "{address}: {shown}");
            assert_eq!(labelled, instance);
        };
        for port in ["91000", "http", "-1", "+1", "99999999999999999999", "80:80"] {
            let address = format!("h:{port}");
            check(
                &address,
                &format!("invalid port in __address__ {address:?}: "),
                &address,
            );
        }
        check("::1", "invalid port in __address__ \"::1\": ", "::1");
        check(
            "http://h:1",
            "invalid __address__ \"http://h:1\": it is host:port",
            "http://h:1",
        );
        check(
            "h:1/metrics",
            "invalid __address__ \"h:1/metrics\": it is host:port",
            "h:1/metrics",
        );
        check(
            "user:hush@h:1",
            "invalid credentials in __address__ \"h:1\": ",
            "h:1",
        );
        check(
            "http://user:hush@h:1/x",
            "invalid credentials in __address__ \"h:1/x\": ",
            "h:1/x",
        );
        check(
            "user:hush@",
            "invalid credentials in __address__ \"\": ",
            "",
        );
        check("a b", "invalid URL \"http://a b/metrics?", "a b");
        let (shown, _) = spec(&[("__address__", "h"), ("__scheme__", "ftp")]).unwrap();
        assert_eq!(
            shown,
            "invalid __scheme__ \"ftp\": http and https are supported"
        );
        assert_eq!(
            spec(&[("job", "x")]).unwrap_err(),
            "target : has no label __address__"
        );
    }

    #[test]
    fn how_often_a_target_is_scraped_is_not_who_it_is() {
        let key = |pairs: &[(&str, &str)]| {
            let pairs = pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            let (scheme, path) = (String::new(), String::new());
            let common = Common {
                scheme,
                path,
                params: Vec::new(),
                job: String::new(),
                excluded_labels: Vec::new(),
            };
            Spec::new(&Target(pairs.collect()), &common).unwrap().key
        };
        let plain = key(&[("__address__", "h")]);
        assert_eq!(
            plain,
            key(&[
                ("__address__", "h"),
                ("__scrape_interval__", "5s"),
                ("__scrape_timeout__", "1s")
            ])
        );
        assert_ne!(plain, key(&[("__address__", "h"), ("a", "b")]));
    }
}
