//! One request for a profile, and the check whether the answer is one.

use anyhow::{Context, anyhow, bail, ensure};
use bytes::Bytes;
use http::Request;

use super::job::Job;
use alloy_config::with_shown_urls;
use alloy_formats::wire::Fields;
use alloy_http::HttpClient;
use alloy_server::{BodyError, read_body};
use alloy_system::memory::Reservation;

/// The maximum size of a profile as it is sent. Profiles of large programs have some megabytes.
const BYTES_MAX: usize = 64 << 20;
/// The number of characters of an answer that an error message contains.
const SHOWN: usize = 200;

/// Fetches a profile. The error is human-readable.
pub(super) async fn fetch(
    client: &HttpClient,
    job: &Job,
    memory: &mut Reservation,
) -> anyhow::Result<Bytes> {
    let fetching = async {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = job.url.clone();
        let response = client
            .send(request)
            .await
            .context("cannot ask the target")?;
        let status = response.status();
        let body = read_body(response.into_body(), BYTES_MAX, memory)
            .await
            .map_err(|error| match error {
                BodyError::TooLarge(_) => anyhow!("the answer is larger than {BYTES_MAX} bytes"),
                BodyError::Broken(reason) => anyhow!("the answer was broken off: {reason}"),
                other => anyhow!("{other}"),
            })?;
        // The profile is copied into a record of the log.
        memory.resize_soon(3 * body.len()).await?;
        ensure!(
            status.is_success(),
            "the target answered with status {status}: {}",
            with_shown_urls(&shown(&body))
        );
        check(&body)?;
        Ok(body)
    };
    match tokio::time::timeout(job.timeout, fetching).await {
        Ok(result) => result,
        Err(_) => bail!(
            "no complete answer within {:?} (scrape_timeout)",
            job.timeout
        ),
    }
}

/// True if the data begins like a file of gzip.
pub(super) fn is_gzip(data: &[u8]) -> bool {
    data.starts_with(&[0x1f, 0x8b])
}

/// Checks that the data is a profile: gzip, or protobuf with the fields of pprof. Some programs
/// answer with a page or a text, and with status 200.
fn check(data: &[u8]) -> anyhow::Result<()> {
    /// The highest number of a field in `profile.proto`.
    const FIELD_MAX: u64 = 15;
    let is_field = |field: Result<(u64, _), _>| field.is_ok_and(|(number, _)| number <= FIELD_MAX);
    ensure!(!data.is_empty(), "the answer is empty");
    let is_profile = is_gzip(data) || Fields::of(data).all(is_field);
    ensure!(
        is_profile,
        "the answer is no profile in the format pprof: {}",
        shown(data)
    );
    Ok(())
}

fn shown(data: &[u8]) -> String {
    String::from_utf8_lossy(data)
        .trim()
        .chars()
        .take(SHOWN)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_no_profile() {
        let is_profile = |data: &[u8]| check(data).is_ok();
        assert!(is_profile(b"\x1f\x8b\x08rest"));
        assert!(is_profile(b"\x0a\x04\x08\x01\x10\x02\x48\x05"));
        for text in [
            "",
            "<!DOCTYPE html>",
            "{\"error\": 1}",
            "heap profile: 3: 9 [4: 8]",
            "goroutine profile: 7",
        ] {
            assert!(!is_profile(text.as_bytes()), "{text}");
        }
    }
}
