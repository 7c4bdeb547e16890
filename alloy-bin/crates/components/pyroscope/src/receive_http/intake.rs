//! Forwards the profiles of requests. After status 200 the receivers have accepted them; after a 5xx
//! the sender has to keep them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;

use super::push::{self, Series};
use super::{Arguments, ingest};
use crate::request::{INGEST, PROTOBUF, PUSH};
use alloy_component::Fanout;
use alloy_formats::telemetry::{Labels, Profile, ProfileBatch, ProfileContent, metrics};
use alloy_formats::{Compression, json_elements, protobuf_elements};
use alloy_scraping::now_ms;
use alloy_server::{Intake, Push, PushApi, PushConfig, Refusal, RequestLimits, push_route};
use alloy_system::memory::Reservation;

/// The maximum size of a body, before and after decompression. Pyroscope takes profiles of 4 MiB
/// unless its limits are raised.
const BODY_BYTES_MAX: usize = 64 << 20;
/// The most profiles of one request. Each becomes a request to the endpoint, and a profiler for a whole node sends some hundreds.
const PROFILES_MAX: usize = 10_000;
/// The memory of a series, a label or a profile beside its bytes.
const ELEMENT_BYTES: usize = 384;
/// The copies of a profile and its labels: a record for the log, and its place in the log's buffer.
const COPIES: usize = 2;
const JSON: &str = "application/json";

metrics! {
    /// The APIs of Pyroscope.
    #[derive(Default)]
    pub struct PyroscopeApi {
        /// Profiles that the receivers have accepted.
        profiles: AtomicU64 = counter("pyroscope_forwarded_entries_total"),
    }
}

impl PushApi for PyroscopeApi {
    const NAME: &'static str = "pyroscope.receive_http";
    const METRICS_PREFIX: &'static str = "pyroscope_receive_http";
    type Arguments = Arguments;
    type Settings = Fanout<ProfileBatch>;

    fn configure(arguments: Arguments, _id: &str) -> PushConfig<Self::Settings> {
        let Arguments {
            forward_to,
            listen,
            protection,
            read,
            write,
        } = arguments;
        let limits = RequestLimits::new(BODY_BYTES_MAX, read, write);
        PushConfig::new(listen, protection, limits, Fanout::new(forward_to))
    }

    fn routes() -> Router<Arc<Intake<Self>>> {
        Router::new()
            .route(PUSH, push_route(answer_push))
            .route(INGEST, push_route(answer_ingest))
    }
}

/// Receives a body, and forwards the profiles that `read` finds in it.
async fn take(
    push: Arc<Push<PyroscopeApi>>,
    request: Request,
    read: impl Fn(Bytes, &mut Reservation) -> Result<Vec<Profile>, Refusal> + Send + Sync,
) -> Result<(), Refusal> {
    let (head, body) = request.into_parts();
    let (push, compression) = (&*push, compression(&head.headers)?);
    let decode = |body, memory: &mut Reservation| {
        let profiles = read(push.limits().unpack(body, compression, memory)?, memory)?;
        // Each profile is sent with all labels of its series.
        let bytes = profiles
            .iter()
            .map(|profile| profile.bytes() + profile.labels.as_ref().packed().len());
        memory.add(bytes.fold(0, usize::saturating_add).saturating_mul(COPIES))?;
        Ok(ProfileBatch { profiles })
    };
    let forward = |batch: ProfileBatch, _| async move {
        if !batch.profiles.is_empty() {
            push.settings()
                .hand_on(&batch)
                .await
                .map_err(|error| push.refused(&error))?;
            push.accepted();
            push.api()
                .profiles
                .fetch_add(batch.profiles.len() as u64, Relaxed);
        }
        Ok(())
    };
    push.take(body, decode, forward).await
}

async fn answer_push(push: Arc<Push<PyroscopeApi>>, request: Request) -> Response {
    let content_type = text(request.headers(), header::CONTENT_TYPE);
    let content_type = content_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    let is_json = match content_type.as_str() {
        PROTOBUF => false,
        JSON => true,
        _ => {
            let reason =
                format!("Content-Type {content_type:?} is not supported; use {PROTOBUF} or {JSON}");
            return refused(&Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason));
        }
    };
    let read = |body: Bytes, memory: &mut Reservation| {
        let elements = if is_json {
            json_elements(&body)
        } else {
            protobuf_elements(&body, 2)
        };
        // JSON and labels are copied.
        memory.add(elements * ELEMENT_BYTES + body.len())?;
        let series = if is_json {
            push::from_json(&body)
        } else {
            push::from_protobuf(&body)
        };
        profiles(series.map_err(Refusal::malformed)?)
    };
    match take(push, request, read).await {
        // An empty `PushResponse`.
        Ok(()) if is_json => ([(header::CONTENT_TYPE, JSON)], "{}").into_response(),
        Ok(()) => [(header::CONTENT_TYPE, PROTOBUF)].into_response(),
        Err(refusal) => refused(&refusal),
    }
}

async fn answer_ingest(push: Arc<Push<PyroscopeApi>>, request: Request) -> Result<(), Refusal> {
    let query = request.uri().query().unwrap_or_default().to_owned();
    let content_type = text(request.headers(), header::CONTENT_TYPE);
    let read = |body, _: &mut Reservation| {
        let (labels, query) = ingest::read(&query).map_err(Refusal::malformed)?;
        let content = ProfileContent::Ingest {
            query: query.into(),
            content_type: content_type.as_str().into(),
            body,
        };
        Ok(vec![Profile {
            labels: with_service_name(labels),
            taken_ms: now_ms(),
            content,
        }])
    };
    take(push, request, read).await
}

fn profiles(series: Vec<Series>) -> Result<Vec<Profile>, Refusal> {
    let taken_ms = now_ms();
    let all = series.into_iter().flat_map(|series| {
        let contents: Vec<ProfileContent> = series.contents().collect();
        let labels = with_service_name(series.labels);
        contents.into_iter().map(move |content| Profile {
            labels: labels.clone(),
            taken_ms,
            content,
        })
    });
    let all: Vec<Profile> = all.take(PROFILES_MAX + 1).collect();
    if all.len() > PROFILES_MAX {
        let reason =
            format!("the request has more than {PROFILES_MAX} profiles; send fewer at once");
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
    }
    Ok(all)
}

/// Adds the label `service_name`, or `app_name` if there is a service name. As in Alloy, its value
/// is that of `__name__`.
fn with_service_name(mut labels: Vec<(String, String)>) -> Labels {
    let value = |name: &str| {
        labels
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.clone())
    };
    let name = value("__name__").unwrap_or_default();
    let added = if value("service_name").is_none() {
        "service_name"
    } else {
        "app_name"
    };
    labels.push((added.to_owned(), name));
    Labels::new(labels)
}

fn compression(headers: &HeaderMap) -> Result<Compression, Refusal> {
    match text(headers, header::CONTENT_ENCODING)
        .to_ascii_lowercase()
        .as_str()
    {
        "" | "identity" => Ok(Compression::None),
        "gzip" => Ok(Compression::Gzip),
        other => {
            let reason = format!("Content-Encoding {other:?} is not supported; use gzip");
            Err(Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason))
        }
    }
}

fn text(headers: &HeaderMap, name: HeaderName) -> String {
    let value = headers.get(name).map(|value| value.as_bytes());
    String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
}

/// Returns an error of the Connect protocol. Its clients decide by the code whether they retry.
fn refused(refusal: &Refusal) -> Response {
    let code = match refusal.status() {
        StatusCode::SERVICE_UNAVAILABLE => "unavailable",
        StatusCode::PAYLOAD_TOO_LARGE => "resource_exhausted",
        StatusCode::UNSUPPORTED_MEDIA_TYPE => "unimplemented",
        _ => "invalid_argument",
    };
    let error = serde_json::json!({ "code": code, "message": refusal.reason() });
    tracing::debug!(code, reason = refusal.reason(), "a push was refused");
    (
        refusal.status(),
        [(header::CONTENT_TYPE, JSON)],
        error.to_string(),
    )
        .into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_a_limited_number_of_profiles() {
        let read = |count| {
            let body = format!(
                r#"{{"series": [{{"samples": [{}]}}]}}"#,
                vec!["{}"; count].join(",")
            );
            profiles(push::from_json(&Bytes::from(body)).unwrap())
                .map(|all| all.len())
                .map_err(|refusal| refusal.status())
        };
        assert_eq!(read(PROFILES_MAX), Ok(PROFILES_MAX));
        assert_eq!(read(PROFILES_MAX + 1), Err(StatusCode::PAYLOAD_TOO_LARGE));
    }
}
