//! [`Reply`]: the whole reply of an API, and its JSON.

use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use alloy_component::long_work;
use alloy_config::with_shown_urls;

/// The length up to which the server's reason for an error is shown.
const REASON_CHARS_MAX: usize = 300;

/// A reply with any status. Only a successful one gives its content.
pub struct Reply {
    /// The URL without its query, for messages.
    url: String,
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl Reply {
    pub(crate) fn new(url: &str, status: StatusCode, headers: HeaderMap, body: Bytes) -> Self {
        Reply {
            url: url.to_owned(),
            status,
            headers,
            body,
        }
    }

    /// Returns the status.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns true if the server does not have the object.
    pub fn is_not_found(&self) -> bool {
        self.status == StatusCode::NOT_FOUND
    }

    /// Returns the body, or the server's error.
    pub fn body(&self) -> anyhow::Result<&[u8]> {
        if self.status.is_success() || self.is_health_report() {
            Ok(&self.body)
        } else {
            Err(self.refusal())
        }
    }

    /// Returns the error for a body that cannot be read.
    pub fn invalid(&self, reason: &dyn std::fmt::Display) -> anyhow::Error {
        anyhow!("the answer of {} is not valid: {reason}", self.url)
    }

    /// Returns the value of a header, or an empty text.
    pub(crate) fn header(&self, name: &str) -> &str {
        let value = self.headers.get(name);
        value
            .and_then(|value| str::from_utf8(value.as_bytes()).ok())
            .unwrap_or_default()
    }

    /// Returns the pause in the header `Retry-After`.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        alloy_http::retry_after(&self.headers)
    }

    /// Returns true if an agent of Consul lists instances, and gives their health as the status: 429 is a warning,
    /// and 503 is critical.
    pub(crate) fn is_health_report(&self) -> bool {
        matches!(self.status.as_u16(), 429 | 503)
            && self.url.contains("/v1/agent/health/")
            && self.body.starts_with(b"[")
    }

    /// Returns the error for a status that is no success.
    pub(crate) fn refusal(&self) -> anyhow::Error {
        let json: Json = serde_json::from_slice(&self.body).unwrap_or_default();
        let whole = String::from_utf8_lossy(&self.body);
        let message = json["error"]["message"]
            .as_str()
            .or(json["message"].as_str());
        let reason = message.unwrap_or(whole.trim()).chars();
        let reason: String = reason.take(REASON_CHARS_MAX).collect();
        anyhow!(
            "{} answered with status {}: {}",
            self.url,
            self.status,
            with_shown_urls(&reason)
        )
    }

    /// Reads a body that is an object.
    pub(crate) fn object(&self) -> anyhow::Result<Json> {
        self.parse_object(self.body()?)
    }

    /// Reads a body that is a list of objects. They are parsed one by one, because all together would take ten times
    /// the memory of their text.
    pub(crate) fn each(&self, take: &mut dyn FnMut(&Json)) -> anyhow::Result<()> {
        long_work(|| {
            // Go writes an empty list as `null`.
            let items: Option<Vec<&RawValue>> =
                serde_json::from_slice(self.body()?).map_err(|error| self.invalid(&error))?;
            for item in items.unwrap_or_default() {
                take(&self.parse_object(item.get().as_bytes())?);
            }
            Ok(())
        })
    }

    fn parse_object(&self, text: &[u8]) -> anyhow::Result<Json> {
        match serde_json::from_slice(text) {
            Ok(object @ Json::Object(_)) => Ok(object),
            Ok(_) => Err(self.invalid(&"expected an object")),
            Err(error) => Err(self.invalid(&error)),
        }
    }
}
