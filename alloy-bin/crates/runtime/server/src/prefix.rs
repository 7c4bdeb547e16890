//! The flag `--server.http.ui-path-prefix`. As in Alloy, it moves the pages and the API that they use, and leaves the
//! paths for probes and tools where they are.
//!
//! IMPORTANT: every route has exactly one path, because the filter of the `auth` block protects paths.

use std::str::FromStr;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use tower_service::Service;

/// The beginnings of the paths that do not move.
const FIXED: [&str; 6] = [
    "/-/",
    "/metrics",
    "/api/v0/cluster/",
    "/api/v0/component/",
    "/api/v0/problems",
    "/debug/pprof",
];
/// The attributes with which pages refer to paths.
const LINKS: [&str; 4] = ["href", "src", "action", "data-source"];

/// The path below which the pages are served: empty, or with a slash at its beginning and none at its end.
#[derive(Debug, Clone, Default)]
pub struct PathPrefix(String);

impl FromStr for PathPrefix {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = || text.split('/').filter(|part| !part.is_empty());
        // These characters need no escape in a URL, a header or a page.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._~:@".contains(c);
        if parts().any(|part| !part.chars().all(is_plain) || matches!(part, "." | "..")) {
            return Err("expected a path such as /alloy, made of letters, digits and -._~:@");
        }
        Ok(PathPrefix(parts().map(|part| format!("/{part}")).collect()))
    }
}

impl PathPrefix {
    /// Returns a router that serves the pages of `routes` below the prefix.
    pub fn apply(self, routes: Router) -> Router {
        if self.0.is_empty() {
            return routes;
        }
        Router::new()
            .fallback(move |request: Request| async move { self.answer(routes, request).await })
    }

    async fn answer(&self, mut routes: Router, mut request: Request) -> Response {
        let (prefix, path) = (&self.0, request.uri().path());
        let moved = path
            .strip_prefix(prefix)
            .filter(|rest| rest.starts_with('/') && !is_fixed(rest));
        let Some(moved) = moved else {
            if path == "/" || path == prefix {
                return Redirect::temporary(&format!("{prefix}/")).into_response();
            }
            if !is_fixed(path) {
                return (
                    StatusCode::NOT_FOUND,
                    format!("the pages are below {prefix}/\n"),
                )
                    .into_response();
            }
            let Ok(response) = routes.call(request).await;
            return response;
        };
        let query = request
            .uri()
            .query()
            .map(|query| format!("?{query}"))
            .unwrap_or_default();
        let Ok(uri) = format!("{moved}{query}").parse() else {
            return StatusCode::BAD_REQUEST.into_response();
        };
        *request.uri_mut() = uri;
        let Ok(response) = routes.call(request).await;
        self.with_moved_links(response).await
    }

    /// Puts the prefix before the paths in a redirect or a page.
    async fn with_moved_links(&self, response: Response) -> Response {
        let (mut head, body) = response.into_parts();
        let location = head
            .headers
            .get(header::LOCATION)
            .and_then(|location| location.to_str().ok());
        if let Some(Ok(moved)) =
            location.map(|path| HeaderValue::from_bytes(format!("{}{path}", self.0).as_bytes()))
        {
            head.headers.insert(header::LOCATION, moved);
        }
        if !head
            .headers
            .get(header::CONTENT_TYPE)
            .is_some_and(|kind| kind.as_bytes().starts_with(b"text/html"))
        {
            return Response::from_parts(head, body);
        }
        // A page is in memory already.
        let page = to_bytes(body, usize::MAX).await.unwrap_or_default();
        head.headers.remove(header::CONTENT_LENGTH);
        Response::from_parts(
            head,
            Body::from(self.page_with_moved_links(&String::from_utf8_lossy(&page))),
        )
    }

    /// Quotes in texts and values are escaped, so `="/` only occurs at the beginning of an attribute's value.
    fn page_with_moved_links(&self, page: &str) -> String {
        let (mut moved, mut copied) = (String::with_capacity(page.len()), 0);
        for (at, _) in page.match_indices("=\"/") {
            let value_at = at + "=\"".len();
            if LINKS.iter().any(|name| page[..at].ends_with(name)) && !is_fixed(&page[value_at..]) {
                moved += &page[copied..value_at];
                moved += &self.0;
                copied = value_at;
            }
        }
        moved + &page[copied..]
    }
}

fn is_fixed(path: &str) -> bool {
    FIXED.iter().any(|fixed| path.starts_with(fixed))
}
