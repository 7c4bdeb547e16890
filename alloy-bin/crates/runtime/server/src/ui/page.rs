//! The frame around each page, and small elements that all pages use.

use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use maud::{DOCTYPE, Html, html};

use super::super::routes::State;
use super::{cluster, component, components, logs, ownership, series, tail, targets};

/// The content security policy: browsers load everything from this server only, and no other site
/// can embed the pages.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const PAGES: [(&str, &str); 6] = [
    ("/", "Overview"),
    ("/targets", "Targets"),
    ("/ownership", "Ownership"),
    ("/components", "Components"),
    ("/delivery", "Delivery"),
    ("/configuration", "Configuration"),
];

pub(crate) fn routes() -> Router<Arc<State>> {
    Router::new()
        .route("/", get(cluster::page))
        .route("/targets", get(targets::page))
        .route("/targets/series", get(series::page))
        .route("/ownership", get(ownership::page))
        .route("/ownership/{key}", get(ownership::explained))
        .route("/components", get(components::page))
        .route("/configuration", get(components::configuration))
        .route("/component/{*id}", get(component::page))
        .route("/debug/{*id}", get(tail::page))
        .route("/delivery", get(logs::page))
        // The addresses of Alloy's pages.
        .route("/graph", get(async || Redirect::permanent("/components")))
        .route(
            "/graph/{*module}",
            get(async || Redirect::permanent("/components")),
        )
        .route(
            "/remotecfg",
            get(async || Redirect::permanent("/components")),
        )
        .route("/remotecfg/component/{*id}", get(component::page))
        .route("/clustering", get(async || Redirect::permanent("/")))
        .route(
            "/ui/style.css",
            get(async || asset("text/css; charset=utf-8", include_str!("style.css"))),
        )
        .route(
            "/ui/script.js",
            get(async || asset("text/javascript; charset=utf-8", include_str!("script.js"))),
        )
}

fn asset(kind: &'static str, text: &'static str) -> Response {
    (
        [
            (header::CONTENT_TYPE, kind),
            // After an upgrade, an old script would not fit the new pages.
            (header::CACHE_CONTROL, "no-cache"),
        ],
        text,
    )
        .into_response()
}

/// Renders a page; `path` is its entry in the menu.
pub(super) fn framed(state: &State, path: &str, title: &str, body: &Html) -> Response {
    let body = html! { (body) p .faint #version { "Version " (env!("CARGO_PKG_VERSION")) } };
    frame(Some(&state.ownership.me()), path, title, &body)
}

/// Answers a path that no route has. The page tells nothing about the agent, because a password may protect only other paths.
pub(crate) async fn unknown_path(headers: HeaderMap) -> Response {
    let accepted = headers
        .get(header::ACCEPT)
        .and_then(|kinds| kinds.to_str().ok());
    if !accepted.is_some_and(|kinds| kinds.contains("text/html")) {
        return StatusCode::NOT_FOUND.into_response();
    }
    let body = html! { p { "There is no page at this address. Begin at the " a href="/" { "overview" } "." } };
    (StatusCode::NOT_FOUND, frame(None, "", "Not found", &body)).into_response()
}

fn frame(me: Option<&str>, path: &str, title: &str, body: &Html) -> Response {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) @if let Some(me) = me { " - " (me) } " - alloy" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="/ui/style.css";
                script src="/ui/script.js" defer {}
            }
            body {
                a .skip href="#main" { "Skip to the content" }
                header {
                    strong { "alloy " @if let Some(me) = me { span .faint { "on " (me) } } }
                    nav aria-label="Pages" {
                        @for (place, name) in PAGES {
                            @if place == path { a href=(place) aria-current="page" { (name) } }
                            @else { a href=(place) { (name) } }
                        }
                    }
                    span .live #live role="status" { "as of " (jiff::Timestamp::now().strftime("%T UTC")) }
                }
                main #main tabindex="-1" {
                    h1 { (title) }
                    (body)
                }
            }
        }
    };
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (headers, page.into_string()).into_response()
}

/// Renders a page with status 404 for something that does not exist.
pub(super) fn nothing(state: &State, path: &str, what: &str) -> Response {
    let body = html! { p { (what) } };
    (
        StatusCode::NOT_FOUND,
        framed(state, path, "Not found", &body),
    )
        .into_response()
}

/// Renders a number with its name.
pub(super) fn tile(number: &str, name: &str, class: &str) -> Html {
    html! { li { b class=(class) { (number) } span { (name) } } }
}

/// Renders a state as a word, because a colour alone is not readable for everybody.
pub(super) fn state_word(word: &str, class: &str) -> Html {
    html! { span class={ "state " (class) } { (word) } }
}

/// Formats a duration: `3 s`, `5 min`, `2 h`, `4 d`.
pub(super) fn duration(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} d", seconds / 86_400),
    }
}

/// Formats the time since a moment, which is given in milliseconds since the Unix epoch.
pub(super) fn ago(moment_ms: i64) -> String {
    let now_ms = jiff::Timestamp::now().as_millisecond();
    format!(
        "{} ago",
        duration((now_ms - moment_ms).max(0) as u64 / 1000)
    )
}

/// Formats a rate: `0.2/s`, `35/s`, `1.5k/s`.
pub(super) fn per_second(rate: f64) -> String {
    match rate {
        ..0.005 => "0/s".to_owned(),
        ..1.0 => format!("{rate:.2}/s"),
        ..10.0 => format!("{rate:.1}/s"),
        ..1e3 => format!("{rate:.0}/s"),
        ..1e6 => format!("{:.1}k/s", rate / 1e3),
        _ => format!("{:.1}M/s", rate / 1e6),
    }
}

/// Formats a size: `17 B`, `1.5 MiB`.
pub(super) fn bytes(bytes: f64) -> String {
    let mut size = bytes;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if size < 1024.0 {
            return if unit == "B" {
                format!("{size:.0} B")
            } else {
                format!("{size:.1} {unit}")
            };
        }
        size /= 1024.0;
    }
    format!("{size:.1} TiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        assert_eq!(
            [0.0, 0.02, 35.2, 1500.0].map(per_second),
            ["0/s", "0.02/s", "35/s", "1.5k/s"]
        );
        assert_eq!(
            [
                duration(119),
                duration(120),
                duration(7200),
                duration(200_000)
            ],
            ["119 s", "2 min", "2 h", "2 d"]
        );
        assert_eq!(
            [bytes(1023.0), bytes(1536.0), bytes(5e12)],
            ["1023 B", "1.5 KiB", "4.5 TiB"]
        );
    }
}
