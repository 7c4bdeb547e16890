//! The mistakes in an endpoint's URL that explain its answer.

use http::StatusCode;

use alloy_http::explain_bad_request;

/// Returns the mistake in the URL, if the answer and the URL show one.
pub(crate) fn wrong_url(status: StatusCode, text: &[u8], url: &str) -> Option<String> {
    match status {
        StatusCode::BAD_REQUEST => explain_bad_request(text).map(str::to_owned),
        StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => doubled_path(url),
        _ => None,
    }
}

/// `otelcol.exporter.otlphttp` appends the path of each signal to its endpoint, which other senders take as it is.
fn doubled_path(url: &str) -> Option<String> {
    let without_signal = |url| {
        let (base, signal) = str::rsplit_once(url, "/v1/")?;
        ["traces", "metrics", "logs"]
            .contains(&signal)
            .then_some((base, signal))
    };
    let (endpoint, appended) = without_signal(url)?;
    let (_, signal) = without_signal(endpoint)?;
    Some(format!(
        "the path is doubled, because /v1/{appended} is appended to the endpoint: remove /v1/{signal} from `endpoint`, \
         or set `{appended}_endpoint`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mistake_that_explains_the_answer_is_named() {
        let check = |status, text: &str, path: &str, expected: Option<&str>| {
            let status = StatusCode::from_u16(status).unwrap();
            let found = wrong_url(status, text.as_bytes(), &format!("http://a{path}"));
            assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
            assert!(
                found
                    .unwrap_or_default()
                    .contains(expected.unwrap_or_default())
            );
        };
        check(404, "", "/v1/traces/v1/traces", Some("remove /v1/traces"));
        check(404, "", "/otlp/v1/traces/v1/logs", Some("`logs_endpoint`"));
        check(404, "", "/v1/otlp/v1/traces", None);
        check(404, "", "/v1/traces", None);
        check(503, "", "/v1/traces/v1/traces", None);
        check(
            400,
            "Client sent an HTTP request to an HTTPS server.",
            "/",
            Some("TLS"),
        );
        check(400, "out of order sample", "/", None);
    }
}
