//! Hides the passwords of URLs in all pages and API answers, whichever component has put them there.

use std::borrow::Cow;

use axum::body::{Body, HttpBody as _, to_bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use alloy_config::hide_passwords;

/// Returns the response without passwords. Streams stay as they are: they contain telemetry, or no URLs.
pub(super) async fn without_passwords(response: Response) -> Response {
    if response.body().size_hint().exact().is_none() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let Ok(body) = to_bytes(body, usize::MAX).await else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    let kind = head
        .headers
        .get(header::CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok())
        .unwrap_or_default();
    let is_data = ["text/html", "text/plain", "application/json"]
        .iter()
        .any(|known| kind.starts_with(known));
    let body = match std::str::from_utf8(&body)
        .ok()
        .filter(|_| is_data)
        .map(hide_passwords)
    {
        Some(Cow::Owned(hidden)) => {
            head.headers.remove(header::CONTENT_LENGTH);
            Body::from(hidden)
        }
        _ => Body::from(body),
    };
    Response::from_parts(head, body)
}
