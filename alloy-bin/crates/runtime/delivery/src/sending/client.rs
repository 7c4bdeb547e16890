//! Sends one POST and interprets its answer.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderName, Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::capture_connection;
use tokio::sync::watch;

use super::aside::Skip;
use super::endpoint_status::EndpointStatus;
use super::extra_requests::ExtraRequests;
use super::request_size::RequestSize;
use super::routes::Routes;
use crate::refusals::answer::{ANSWER_BYTES, Count, Obstacle, Verdict, is_success};
use crate::refusals::known_answers::without_exemplar_errors;
use crate::refusals::wrong_url::wrong_url;
#[cfg(feature = "otelcol")]
use crate::settings::options::Dialect;
use crate::settings::options::{Endpoint, NewerForm, OnTooManyRequests, Options};
use crate::wal::refused::Store;
use crate::wal::set_aside::SetAside;
use crate::{Piece, Rejection};
use alloy_cluster::timeouts::ANSWER_TIMEOUT;
use alloy_config::{ShownUrl, with_shown_urls};
use alloy_formats::telemetry::Work;
use alloy_http::{Failure, HttpClient, is_redirected};

/// The header that names the tenant that owns the data.
pub(crate) const TENANT: HeaderName = HeaderName::from_static("x-scope-orgid");

/// Maximum number of bytes of an answer that are logged.
const SHOWN_BYTES: usize = 512;

/// The result of a request.
#[derive(Debug)]
pub(crate) enum Posted {
    /// The endpoint has taken the data, or all of it that it ever will.
    Taken {
        /// Number of items that the endpoint has written, if the answer contains it.
        written: Option<u64>,
        /// The items that the endpoint will never take.
        rejected: Option<Rejected>,
    },
    /// The data was not taken, although nothing is wrong with it. It can be sent again later.
    Later {
        /// The reason why the endpoint does not take the request.
        obstacle: Obstacle,
        /// The error text for the log line.
        why: String,
        /// The endpoint's `Retry-After`.
        after: Option<Duration>,
    },
    /// The endpoint will never take the data.
    Never {
        /// The error text for the log line.
        why: String,
        /// The reason for the counters.
        reason: Rejection,
        /// Number of items that the endpoint has written although it refused the request, if the
        /// answer contains it.
        written: Option<u64>,
    },
    /// The endpoint does not know the newer form, and has taken none of the data.
    NotUnderstood {
        /// The error text for the log line.
        why: String,
    },
}

impl Posted {
    /// Returns true if this answer to an empty request shows an outage. A refusal does not, because the request has no
    /// tenant and no content.
    pub(crate) fn shows_outage(&self) -> bool {
        use Obstacle::{Address, Credentials, Format, Request};
        matches!(self, Posted::Later { obstacle, .. } if !matches!(obstacle, Credentials | Address | Format | Request))
    }
}

/// The refused items of a request whose other items are stored.
#[derive(Debug)]
pub(crate) struct Rejected {
    pub(crate) count: Count,
    pub(crate) reason: Rejection,
    /// The error text for the log line.
    pub(crate) why: String,
}

impl Posted {
    /// The result of a request that was not successful. `written` is the number of stored items from the headers.
    pub(crate) fn of(
        verdict: Verdict,
        why: String,
        after: Option<Duration>,
        written: Option<u64>,
    ) -> Self {
        match verdict {
            Verdict::Keep(obstacle) => Posted::Later {
                obstacle,
                why,
                after,
            },
            Verdict::Split(reason) => Posted::Never {
                why,
                reason,
                written,
            },
            // Beside an error, Mimir's header counts the items that it has received.
            Verdict::Partial(reason, count) => Posted::Taken {
                written: None,
                rejected: Some(Rejected { count, reason, why }),
            },
        }
    }

    /// The result of a request without a complete answer.
    #[cfg(feature = "otelcol")]
    pub(crate) fn unavailable(why: String) -> Self {
        Posted::Later {
            obstacle: Obstacle::Unavailable,
            why,
            after: None,
        }
    }

    /// The reason why the endpoint has not taken all data, or `None` if it has.
    fn trouble(&self) -> Option<&str> {
        match self {
            Posted::Taken { rejected, .. } => {
                rejected.as_ref().map(|rejected| rejected.why.as_str())
            }
            Posted::Later { why, .. }
            | Posted::Never { why, .. }
            | Posted::NotUnderstood { why } => Some(why),
        }
    }
}

/// A client for one endpoint, with its open connections.
pub(crate) struct Client {
    http: HttpClient,
    endpoint: Endpoint,
    on_too_many_requests: OnTooManyRequests,
    /// Remembers whether the endpoint refuses every request now.
    pub(crate) endpoint_status: EndpointStatus,
    pub(super) routes: Routes,
    pub(super) size: RequestSize,
    pub(crate) extra: Mutex<ExtraRequests>,
    pub(crate) set_aside: Arc<SetAside>,
    /// The answers to the data that is set aside. They say nothing about the endpoint as a whole.
    pub(super) aside_status: EndpointStatus,
    /// The last command to skip. Any command notifies the receivers, which ends their back-off.
    pub(super) skip: watch::Sender<Option<Skip>>,
    /// The data that was given up, also that of adopted logs.
    pub(crate) store: Arc<Store>,
    /// Items that count as sent, although the endpoint may have refused them.
    pub(crate) uncertain_items: AtomicU64,
    has_refused_extras: AtomicBool,
}

impl Client {
    pub(crate) fn new(options: &Options, store: Store, set_aside: SetAside) -> Self {
        Client {
            http: HttpClient::new(&options.endpoint.http),
            endpoint: options.endpoint.clone(),
            on_too_many_requests: options.retry.on_too_many_requests,
            endpoint_status: EndpointStatus::default(),
            routes: Routes::default(),
            size: RequestSize::default(),
            extra: Mutex::default(),
            set_aside: Arc::new(set_aside),
            aside_status: EndpointStatus::default(),
            skip: watch::Sender::default(),
            store: Arc::new(store),
            uncertain_items: Default::default(),
            has_refused_extras: AtomicBool::new(false),
        }
    }

    /// Sends the body once. `newer` is the newer form, if the body has it; `tenant` is set if it is
    /// not the endpoint's own tenant. `lane` chooses the backend if there are several.
    pub(crate) async fn post(
        &self,
        body: Bytes,
        newer: Option<&NewerForm>,
        tenant: Option<&str>,
        lane: u64,
    ) -> Posted {
        let url = match &self.endpoint.backends {
            None => Some(self.endpoint.url.clone()),
            Some(backends) => backends.url(lane),
        };
        let Some(url) = url else {
            return Posted::Later {
                obstacle: Obstacle::Unreachable,
                why: "no backend is known".to_owned(),
                after: None,
            };
        };
        let mut request = Request::new(body);
        *request.method_mut() = Method::POST;
        *request.uri_mut() = url.clone();
        let headers = newer
            .and(self.endpoint.newer_headers.as_ref())
            .unwrap_or(&self.endpoint.headers);
        *request.headers_mut() = headers.clone();
        if let Some(unpack) = self.endpoint.unpack {
            unpack(&mut request);
        }
        #[cfg(feature = "otelcol")]
        if self.endpoint.dialect != Dialect::Push {
            super::otlp::prepare(&self.endpoint, &mut request);
        }
        if let Some(tenant) = tenant {
            // IMPORTANT: without the header, the data would be stored for the endpoint's own tenant.
            let Some(value) = Piece::tenant_header(tenant) else {
                let why = "a header cannot carry the name of the tenant".to_owned();
                return Posted::of(Verdict::Split(Rejection::Tenant), why, None, None);
            };
            request
                .headers_mut()
                .insert(self.endpoint.tenant_header(), value);
        }
        let mut work = (!self.endpoint.takes_spans).then(|| Work::begin("deliver"));
        if let Some(work) = &mut work {
            work.set("url.full", ShownUrl(&url));
            work.set("http.request.body.size", request.body().len());
        }
        let connection = capture_connection(&mut request);
        let outcome =
            match tokio::time::timeout(self.endpoint.timeout, self.http.send(request)).await {
                Ok(Ok(response)) => self.judge(response, newer).await,
                Ok(Err(error)) => {
                    let obstacle = match Failure::of(&error) {
                        Failure::Credentials => Obstacle::Credentials,
                        Failure::Unreachable => Obstacle::Unreachable,
                        _ => Obstacle::Unavailable,
                    };
                    // hyper puts the important part of an error into its source.
                    Posted::Later {
                        obstacle,
                        why: format!("{error:#}"),
                        after: None,
                    }
                }
                Err(_) => Posted::Later {
                    obstacle: Obstacle::TimedOut,
                    why: format!("no answer within {:?}", self.endpoint.timeout),
                    after: None,
                },
            };
        let outcome = match outcome {
            // The name is that of the configuration, so a reload can correct it for the data that waits.
            Posted::Never {
                reason: Rejection::Tenant,
                why,
                ..
            } if tenant.is_none() => {
                Posted::of(Verdict::Keep(Obstacle::Credentials), why, None, None)
            }
            outcome => outcome,
        };
        // A balancer of connections would give each retry to the same backend. A rate limit is that of all backends.
        if matches!(outcome, Posted::Later { obstacle, .. } if obstacle != Obstacle::TooManyRequests)
            && let Some(connection) = &*connection.connection_metadata()
        {
            connection.poison();
        }
        if let (Some(work), Some(why)) = (&mut work, outcome.trouble()) {
            work.failed(why);
        }
        outcome
    }

    async fn judge(&self, response: Response<Incoming>, newer: Option<&NewerForm>) -> Posted {
        #[cfg(feature = "otelcol")]
        if self.endpoint.dialect == Dialect::OtlpGrpc {
            return super::otlp::judge_grpc(response, self.endpoint.timeout).await;
        }
        let is_redirected = is_redirected(&response);
        let (head, body) = response.into_parts();
        let status = head.status;
        let after = retry_after(&head.headers, SystemTime::now());
        let written = newer.and_then(|newer| written(&head.headers, newer));
        let text = beginning(body, ANSWER_BYTES).await;
        // A login page can also refuse the request, for example because it has no form.
        let is_page = match is_redirected {
            true => {
                matches!(status.as_u16(), 200..=299 | 400 | 422)
                    && (has_html(&head.headers) || is_html(&text))
            }
            false => status.is_success() && is_html(&text),
        };
        if is_page {
            let why = format!(
                "status {status} with a web page, such as one to log in: {}",
                shown(&text)
            );
            return Posted::Later {
                obstacle: Obstacle::Credentials,
                why,
                after,
            };
        }
        let is_success = is_success(status, &text);
        #[cfg(feature = "otelcol")]
        let text = match self.endpoint.dialect {
            Dialect::OtlpHttp if is_success => return super::otlp::taken(&text),
            Dialect::OtlpHttp => super::otlp::error_text(text),
            _ => text,
        };
        if is_success {
            return match (newer, written) {
                // An endpoint of the older protocol finds nothing that it knows in the request, and
                // still answers with success.
                (Some(_), None) => Posted::NotUnderstood {
                    why: format!("status {status}, nothing written"),
                },
                _ => Posted::Taken {
                    written,
                    rejected: None,
                },
            };
        }
        let mut text = String::from_utf8_lossy(&text).into_owned();
        if status == StatusCode::BAD_REQUEST && written.is_some() && !text.trim().is_empty() {
            let others = without_exemplar_errors(&text);
            if others.trim().is_empty() {
                self.note_refused_extras(&shown(text.as_bytes()));
                // The header still shows samples that are refused in a part of the text that was not read.
                return Posted::Taken {
                    written,
                    rejected: None,
                };
            }
            text = others;
        }
        let text = text.into_bytes();
        let mut why = match status.canonical_reason() {
            Some(_) => format!("status {status}: {}", shown(&text)),
            None => format!("status {}: {}", status.as_u16(), shown(&text)),
        };
        if let Some(cause) = wrong_url(status, &text, &self.endpoint.url.to_string()) {
            why = format!("{why}; {cause}");
        }
        if newer.is_some() && status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            return Posted::NotUnderstood { why };
        }
        let verdict = Verdict::of(status, &String::from_utf8_lossy(&text));
        let is_limited =
            status == StatusCode::TOO_MANY_REQUESTS && matches!(verdict, Verdict::Keep(_));
        if is_limited && self.on_too_many_requests == OnTooManyRequests::Drop {
            return Posted::Never {
                why,
                reason: Rejection::TooManyRequests,
                written,
            };
        }
        Posted::of(verdict, why, after, written)
    }

    /// Logs the first answer that refuses only exemplars or metadata. SDKs repeat old exemplars, so such answers recur.
    pub(super) fn note_refused_extras(&self, why: &str) {
        if !self.has_refused_extras.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                problem = false,
                endpoint = self.endpoint.name,
                why,
                "endpoint refuses some exemplars or metadata; this is logged once"
            );
        }
    }
}

fn has_html(headers: &http::HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).is_some_and(|kind| {
        kind.as_bytes()
            .to_ascii_lowercase()
            .starts_with(b"text/html")
    })
}

/// Returns true if the body is a web page. The content type alone does not tell: web frameworks use HTML for any text.
fn is_html(body: &[u8]) -> bool {
    let text = alloy_config::decode_text_lossy(body).to_ascii_lowercase();
    text.trim_start().starts_with('<')
        && ["<html", "<!doctype html", "<form", "<script"]
            .iter()
            .any(|tag| text.contains(tag))
}

/// The beginning of a body. The body is read to its end so that the connection can be reused. If it
/// is longer than the limit, breaks off or does not end, only the connection is lost: the status
/// has already told the result.
async fn beginning(mut body: Incoming, bytes_max: usize) -> Vec<u8> {
    let mut text = Vec::new();
    let reading = async {
        while text.len() <= bytes_max
            && let Some(Ok(frame)) = body.frame().await
        {
            text.extend_from_slice(frame.data_ref().map_or(b"", |data| &**data));
        }
    };
    let _ = tokio::time::timeout(ANSWER_TIMEOUT, reading).await;
    text.truncate(bytes_max);
    text
}

/// The beginning of an answer as human-readable text. The answer may repeat the URL of its request.
pub(crate) fn shown(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(&text[..text.len().min(SHOWN_BYTES)]);
    with_shown_urls(text.trim()).into_owned()
}

/// Number of items that the endpoint has written, according to its headers. `None`: the headers do
/// not contain it.
fn written(headers: &http::HeaderMap, newer: &NewerForm) -> Option<u64> {
    let number = |name: &&str| {
        headers
            .get(*name)?
            .to_str()
            .ok()?
            .trim()
            .parse::<u64>()
            .ok()
    };
    let said = newer.written_headers.iter().filter_map(number);
    said.reduce(u64::saturating_add)
}

/// Reads `Retry-After` as seconds or as a date (RFC 9110, section 10.2.3). A date in the past gives
/// `None`.
pub(crate) fn retry_after(headers: &http::HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text)
            .ok()?
            .duration_since(now)
            .ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_names_its_pause_in_seconds_or_as_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777 - 90);
        let check = |text: &'static str, expected: Option<u64>| {
            let headers = http::HeaderMap::from_iter([(
                header::RETRY_AFTER,
                text.parse().expect("a header"),
            )]);
            assert_eq!(
                retry_after(&headers, now).map(|wait| wait.as_secs()),
                expected,
                "{text}"
            );
        };
        check("120", Some(120));
        check(" 0 ", Some(0));
        // The three forms of RFC 9110, section 5.6.7.
        check("Sun, 06 Nov 1994 08:49:37 GMT", Some(90));
        check("Sunday, 06-Nov-94 08:49:37 GMT", Some(90));
        check("Sun Nov  6 08:49:37 1994", Some(90));
        check("Sun, 06 Nov 1994 08:40:00 GMT", None);
        check("soon", None);
        check("-5", None);
        check("1.5", None);
        assert_eq!(retry_after(&http::HeaderMap::new(), now), None);
    }
}
