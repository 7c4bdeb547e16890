//! CORS headers, which browsers require before they send data
//! (<https://fetch.spec.whatwg.org/#http-cors-protocol>).

use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};

use alloy_config::{Body, ConversionError, Decode, FromValue, Value};

/// The origins whose pages may send data, and the headers that they may use. As a block, it is the
/// block `cors` of OTLP receivers.
#[derive(Debug, Clone, PartialEq)]
pub struct Cors {
    origins: Vec<String>,
    headers: Vec<String>,
    exposed: Vec<String>,
    max_age: Duration,
}

impl Decode for Cors {
    fn decode(body: &mut Body<'_>) -> Self {
        Cors {
            origins: body.optional("allowed_origins", Vec::new()),
            headers: Cors::header_names(body, "allowed_headers", &["X-Requested-With"]),
            exposed: Cors::header_names(body, "exposed_headers", &[]),
            max_age: body.optional("max_age", MaxAge::default()).0,
        }
    }
}

/// A duration, or a number of seconds as in Alloy.
#[derive(Debug, Clone, Copy, Default)]
struct MaxAge(Duration);

impl FromValue for MaxAge {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Number(_) => {
                u64::from_value(value).map(|seconds| MaxAge(Duration::from_secs(seconds)))
            }
            other => Duration::from_value(other).map(MaxAge),
        }
    }

    fn told(&self) -> Option<String> {
        self.0.told()
    }
}

impl Cors {
    /// Allows these origins. Besides `Content-Type` and `Content-Encoding`, their requests may have
    /// the headers `headers`, and they may read the headers `exposed` of answers.
    pub fn new(origins: Vec<String>, headers: Vec<String>, exposed: &[&str]) -> Self {
        Cors {
            origins,
            headers,
            exposed: owned(exposed),
            max_age: Duration::ZERO,
        }
    }

    /// Reads an attribute with names of headers, in which `*` stands for all.
    pub fn header_names(body: &mut Body<'_>, attribute: &str, default: &[&str]) -> Vec<String> {
        let names = body.optional(attribute, owned(default));
        let is_wrong = |name: &&String| name.parse::<HeaderName>().is_err() && *name != "*";
        if let Some(name) = names.iter().find(is_wrong) {
            body.error_at(attribute, format!("{name:?} is not a header's name"));
        }
        names
    }

    /// Returns the CORS headers for the answer to a request. If the origin is not allowed, the
    /// headers that allow access are missing, and the browser does not show the answer to the page.
    pub fn headers(&self, request: &HeaderMap, is_preflight: bool) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(header::VARY, HeaderValue::from_static("Origin"));
        let Some(origin) = request.get(header::ORIGIN) else {
            return headers;
        };
        let Ok(text) = origin.to_str() else {
            return headers;
        };
        if !self.origins.iter().any(|allowed| is_like(allowed, text)) {
            return headers;
        }
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        let mut list = |name: HeaderName, values: &[String]| {
            if let Ok(value) = HeaderValue::from_bytes(values.join(", ").as_bytes())
                && !values.is_empty()
            {
                headers.insert(name, value);
            }
        };
        if !is_preflight {
            list(header::ACCESS_CONTROL_EXPOSE_HEADERS, &self.exposed);
            return headers;
        }
        // The headers that every sender may need are always allowed.
        let own = ["Content-Type", "Content-Encoding"].map(str::to_owned);
        list(
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            &[&own[..], &self.headers].concat(),
        );
        headers.insert(
            header::ACCESS_CONTROL_ALLOW_METHODS,
            HeaderValue::from_static("POST"),
        );
        if !self.max_age.is_zero() {
            headers.insert(
                header::ACCESS_CONTROL_MAX_AGE,
                HeaderValue::from(self.max_age.as_secs()),
            );
        }
        headers
    }
}

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// Returns true if the origin matches `allowed`, in which `*` stands for any text.
fn is_like(allowed: &str, origin: &str) -> bool {
    let (allowed, origin) = (allowed.to_ascii_lowercase(), origin.to_ascii_lowercase());
    match allowed.split_once('*') {
        None => allowed == origin,
        Some((before, behind)) => {
            origin.len() >= before.len() + behind.len()
                && origin.starts_with(before)
                && origin.ends_with(behind)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_one_of_the_list_and_a_star_is_anything() {
        for (allowed, origin, expected) in [
            ("*", "https://a", true),
            ("https://shop.example", "https://SHOP.example", true),
            ("https://shop.example", "https://shop.example.evil", false),
            ("https://*.example", "https://a.b.example", true),
            ("https://*.example", "https://example", false),
            ("http://a*a", "http://a", false),
        ] {
            assert_eq!(is_like(allowed, origin), expected, "{allowed} {origin}");
        }
    }
}
