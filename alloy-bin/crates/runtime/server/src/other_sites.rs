//! Keeps the pages of other sites from using a browser to change or read the agent: cross-site request forgery, and DNS
//! rebinding. The checks rest on headers that only browsers send, so other programs are not affected.
//!
//! Sources: [Fetch Metadata Request Headers](https://www.w3.org/TR/fetch-metadata/), and RFC 6454, section 7.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::uri::Authority;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};

use super::routes::RELOAD;

/// The headers of which a reverse proxy usually adds one.
const PROXY_HEADERS: [&str; 5] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-proto",
    "x-real-ip",
];

const OTHER_SITE: &str = "A page of another site may only link to the pages of this agent.\n";
const NOT_OWN_PAGE: &str = "This request changes the agent, and the browser does not show that it comes from you. \
                            Use the command `alloy`, or a program such as curl.\n";
const OTHER_NAME: &str = "This agent does not know the host name in the URL, which may belong to another site. \
                          Use localhost, or add the name to --server.http.allowed-hosts.\n";

/// The address at which a connection without TLS has arrived. With TLS, the certificate proves the host name.
#[derive(Clone, Copy)]
pub(super) struct PlainAddress(pub(super) SocketAddr);

/// Returns a router that refuses the requests of other sites. `hosts` are the names of this machine, besides `localhost`.
pub fn refuse_other_sites(hosts: Vec<String>, routes: Router) -> Router {
    routes.layer(from_fn_with_state(Arc::from(hosts), guard))
}

async fn guard(State(hosts): State<Arc<[String]>>, request: Request, next: Next) -> Response {
    match refusal(&request, &hosts) {
        Some(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
        None => next.run(request).await,
    }
}

fn refusal(request: &Request, hosts: &[String]) -> Option<&'static str> {
    if is_rebound(request, hosts) {
        return Some(OTHER_NAME);
    }
    let changes = !request.method().is_safe() || request.uri().path() == RELOAD;
    let is_link = !changes && header(request, "sec-fetch-mode") == Some("navigate");
    match (header(request, "sec-fetch-site"), header(request, "origin")) {
        (Some("same-origin" | "none"), _) => None,
        (Some(_), _) => (!is_link).then_some(OTHER_SITE),
        // Browsers send `Sec-Fetch-Site` only to localhost and over TLS, and no `Origin` for an image.
        (None, Some(origin)) => (!is_own_origin(request, origin)).then_some(OTHER_SITE),
        (None, None) => {
            let is_browser = has_language(request) && has_browser_name(request);
            (changes && is_browser).then_some(NOT_OWN_PAGE)
        }
    }
}

/// True if a browser has reached a loopback address under a name that any site can point there. The browser then lets
/// that site read the answers.
fn is_rebound(request: &Request, hosts: &[String]) -> bool {
    let Some(PlainAddress(local)) = request.extensions().get() else {
        return false;
    };
    // A page cannot set this header, and a browser sends it only to localhost and over TLS. There a proxy's certificate
    // has proved the name.
    if header(request, "sec-fetch-site").is_some() {
        return false;
    }
    // A page can replace `Accept-Language`, but cannot remove it. Node.js sends it, too, but with `Sec-Fetch-Mode` alone.
    let is_node = header(request, "sec-fetch-mode").is_some();
    let may_be_browser = has_language(request) && !is_node || has_browser_name(request);
    if !may_be_browser || !local.ip().to_canonical().is_loopback() {
        return false;
    }
    let Some(Ok(authority)) = header(request, "host").map(str::parse::<Authority>) else {
        return false;
    };
    // A page can add the headers of a proxy, too. But without a proxy or a tunnel, its URL has the agent's port.
    let port = authority.port_u16().unwrap_or(80);
    let names_proxy = PROXY_HEADERS.iter().any(|it| header(request, it).is_some());
    let is_proxied = port != local.port() && (names_proxy || authority.port().is_none());
    !is_proxied && !is_own_host(authority.host(), hosts)
}

fn is_own_host(host: &str, hosts: &[String]) -> bool {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || host.rsplit('.').next() == Some("localhost")
        || hosts.iter().any(|own| own.eq_ignore_ascii_case(&host))
}

/// A proxy may replace `Host`. A page of another origin cannot set `X-Forwarded-Host`, because the agent allows no CORS.
fn is_own_origin(request: &Request, origin: &str) -> bool {
    let authority = origin.split_once("://").map(|(_, authority)| authority);
    let own = ["host", "x-forwarded-host"].map(|name| header(request, name));
    authority.is_some() && own.contains(&authority)
}

fn has_language(request: &Request) -> bool {
    request.headers().contains_key("accept-language")
}

fn has_browser_name(request: &Request) -> bool {
    let name = header(request, "user-agent").unwrap_or_default();
    name.starts_with("Mozilla/") && !name.contains("PowerShell/")
}

fn header<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    let value = request.headers().get(name)?;
    Some(value.to_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    const BROWSER: &str = "user-agent: Mozilla/5.0, accept-language: en";

    /// The line has the address of the connection, the method and the URL. `BROWSER` among the headers stands for its headers.
    #[track_caller]
    fn check(line: &str, headers: &str, expected: Option<&str>) {
        let [local, method, host, path] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        let mut request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", host)
            .extension(PlainAddress(SocketAddr::new(local.parse().unwrap(), 12345)));
        for header in headers.replace("BROWSER", BROWSER).split_terminator(", ") {
            let (name, value) = header.split_once(": ").unwrap();
            request = request.header(name, value);
        }
        let request = request.body(Body::empty()).unwrap();
        assert_eq!(refusal(&request, &["Machine".to_owned()]), expected);
    }

    #[test]
    #[rustfmt::skip]
    fn another_site_can_only_link_to_pages() {
        let link = "BROWSER, sec-fetch-site: cross-site, sec-fetch-mode: navigate";
        check("127.0.0.1 GET localhost:12345 /targets", link, None);
        check("127.0.0.1 GET localhost:12345 /-/reload", link, Some(OTHER_SITE));
        check("127.0.0.1 HEAD localhost:12345 /-/reload", link, Some(OTHER_SITE));
        check("127.0.0.1 POST localhost:12345 /api/v0/cluster/stop-waiting", link, Some(OTHER_SITE));
        check("127.0.0.1 GET localhost:12345 /metrics", "sec-fetch-site: same-site", Some(OTHER_SITE));
        check("10.0.0.1 POST alloy:12345 /-/reload", "origin: http://other.test", Some(OTHER_SITE));
        check("10.0.0.1 POST alloy:12345 /-/reload", "origin: http://alloy:3000", Some(OTHER_SITE));
        check("10.0.0.1 POST alloy:12345 /-/reload", "origin: null", Some(OTHER_SITE));
        check("127.0.0.1 GET 0.0.0.0:12345 /-/reload", "BROWSER", Some(NOT_OWN_PAGE));
    }

    #[test]
    #[rustfmt::skip]
    fn a_browser_reaches_loopback_only_under_the_names_of_the_machine() {
        for host in ["other.test:12345", "localhost.other.test:12345", "other.test:8080"] {
            check(&format!("127.0.0.1 GET {host} /"), "BROWSER", Some(OTHER_NAME));
        }
        check("::ffff:127.0.0.1 GET other.test:12345 /", "BROWSER", Some(OTHER_NAME));
        check("::1 GET other.test:12345 /", "user-agent: curl, accept-language: *", Some(OTHER_NAME));
        check("127.0.0.1 GET other.test:12345 /", "BROWSER, x-forwarded-for: 1.2.3.4", Some(OTHER_NAME));
        for host in ["localhost:8080", "a.LOCALHOST.:12345", "127.0.0.1:12345", "[::1]:12345", "machine:12345"] {
            check(&format!("127.0.0.1 GET {host} /"), "BROWSER", None);
        }
    }

    #[test]
    #[rustfmt::skip]
    fn behind_a_tls_proxy_on_loopback_only_other_sites_are_refused() {
        let page = "127.0.0.1 GET alloy.monitoring.svc:12345 /";
        let reload = "127.0.0.1 POST alloy.monitoring.svc:12345 /-/reload";
        check(page, "BROWSER, sec-fetch-site: none, sec-fetch-mode: navigate", None);
        check(page, "BROWSER, sec-fetch-site: cross-site, sec-fetch-mode: navigate", None);
        check(reload, "BROWSER, sec-fetch-site: same-origin, sec-fetch-mode: cors", None);
        check(page, "BROWSER, sec-fetch-site: cross-site, sec-fetch-mode: cors", Some(OTHER_SITE));
        check(reload, "BROWSER, sec-fetch-site: same-site, sec-fetch-mode: navigate", Some(OTHER_SITE));
        // A rebound page can set this header itself.
        check(page, "BROWSER, x-forwarded-proto: https", Some(OTHER_NAME));
    }

    #[test]
    #[rustfmt::skip]
    fn programs_proxies_and_the_address_bar_work() {
        check("127.0.0.1 GET alias:12345 /-/reload", "", None);
        check("127.0.0.1 POST alias:12345 /-/reload", "user-agent: curl/8", None);
        check("127.0.0.1 GET alias:12345 /-/reload", "user-agent: Mozilla/5.0 PowerShell/7", None);
        check("127.0.0.1 GET alias:12345 /-/reload", "user-agent: node, accept-language: *, sec-fetch-mode: cors", None);
        check("127.0.0.1 GET localhost:12345 /-/reload", "BROWSER, sec-fetch-site: none", None);
        check("10.0.0.1 GET alloy.example.com:12345 /", "BROWSER", None);
        check("127.0.0.1 GET alloy.example.com /", "BROWSER, sec-fetch-site: same-origin", None);
        check("127.0.0.1 GET alloy.example.com:8443 /", "BROWSER, x-forwarded-for: 1.2.3.4", None);
        check("10.0.0.1 POST alloy:12345 /-/reload", "BROWSER, origin: http://alloy:12345", None);
        check("10.0.0.1 POST 10.0.0.1:12345 /-/reload", "BROWSER, origin: http://a.test, x-forwarded-host: a.test", None);
    }
}
