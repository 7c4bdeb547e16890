//! Forwards the samples of requests. If the answer is 204, the receivers have accepted the samples.
//! After a 5xx, the sender has to keep them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::arguments::{Arguments, MESSAGES};
use super::sharing::{Batches, Forwarder};
use crate::future_samples::Timely;
use alloy_component::{Fanout, LocalWriter as _, OneWriter};
use alloy_formats::telemetry::{SampleBatch, metrics};
use alloy_formats::{RemoteWriteError, RemoteWriteVersion, Written, read_remote_write};
use alloy_server::{Intake, Push, PushApi, PushConfig, Refusal, RequestLimits, push_route};
use alloy_system::memory::{Reservation, Shortage};
use alloy_system::{Reason, discard};

/// The maximum size of a body, before and after decompression. Prometheus sends requests of less
/// than 1 MiB unless `max_samples_per_send` is raised.
const BODY_BYTES_MAX: usize = 64 << 20;
/// The forms in which the samples of a request are in memory: decoded, relabeled, and encoded.
const COPIES: usize = 3;

const INVALID_EXEMPLAR: Reason = Reason::lost(
    "invalid_exemplar",
    "received exemplars were dropped, because their labels are invalid or have more than 128 characters",
    "Correct the labels in the program that has the exemplars. Their samples are not affected.",
);

metrics! {
    /// The API of Prometheus remote write.
    #[derive(Default)]
    pub(super) struct RemoteWriteApi {
        /// Samples that the receivers have accepted.
        samples: AtomicU64 = counter("prometheus_forwarded_samples_total"),
        /// Bytes of bodies as they came.
        bytes: AtomicU64 = counter("alloy_receive_http_received_bytes_total"),
        /// Exemplars with invalid or too long labels.
        lost_exemplars: AtomicU64 = counter("alloy_receive_http_lost_exemplars_total"),
    }
}

/// The settings that result from the arguments.
pub(super) struct Settings {
    next: Fanout<SampleBatch>,
    accepted: Vec<RemoteWriteVersion>,
    with_metadata: bool,
    shared: Option<Arc<OneWriter<Forwarder>>>,
}

impl PushApi for RemoteWriteApi {
    const NAME: &'static str = "prometheus.receive_http";
    const METRICS_PREFIX: &'static str = "prometheus_receive_http";
    type Arguments = Arguments;
    type Settings = Settings;

    fn configure(arguments: Arguments, _id: &str) -> PushConfig<Settings> {
        let Arguments {
            forward_to,
            listen,
            protection,
            read,
            write,
            accepted,
            with_metadata,
            shared,
            ..
        } = arguments;
        let settings = Settings {
            next: Fanout::new(forward_to),
            accepted,
            with_metadata,
            shared,
        };
        PushConfig::new(
            listen,
            protection,
            RequestLimits::new(BODY_BYTES_MAX, read, write),
            settings,
        )
    }

    fn routes() -> Router<Arc<Intake<Self>>> {
        Router::new().route("/api/v1/metrics/write", push_route(take))
    }
}

async fn take(push: Arc<Push<RemoteWriteApi>>, request: Request) -> Result<Response, Refusal> {
    let (head, body) = request.into_parts();
    let version = version(&head.headers, &push.settings().accepted)?;
    let (push, api) = (&*push, push.api());
    let shared = push.settings().shared.as_deref();
    let shared = shared.and_then(|shared| Some((shared, shared.local().lanes()?)));
    let lanes = shared.as_ref().map_or(push.lanes(), |(_, lanes)| lanes);
    let forward = |mut written: Written, bytes: usize| async move {
        let left_out = leave_out_future_samples(&mut written);
        api.bytes.fetch_add(bytes as u64, Relaxed);
        let batches = std::mem::take(&mut written.batches);
        match shared {
            Some((shared, _)) => forward_to_owners(push, shared, batches).await?,
            None => {
                let describe = |batch: &SampleBatch| (batch.lane(), batch.len());
                push.forward(&push.settings().next, &batches, describe, &api.samples)
                    .await?;
            }
        }
        left_out.iter().for_each(Timely::discard);
        if written.lost_exemplars > 0 {
            api.lost_exemplars
                .fetch_add(written.lost_exemplars, Relaxed);
            discard(
                &INVALID_EXEMPLAR,
                0,
                format_args!("{} in one request", written.lost_exemplars),
            );
        }
        Ok(answer(&written, version))
    };
    push.take(
        body,
        |body, memory| read(push, &body, version, lanes, memory),
        forward,
    )
    .await
}

async fn forward_to_owners(
    push: &Push<RemoteWriteApi>,
    shared: &OneWriter<Forwarder>,
    batches: Vec<SampleBatch>,
) -> Result<(), Refusal> {
    let batches = Batches::from_iter(batches);
    shared
        .pass_on(&batches)
        .await
        .map_err(|error| push.refused(&error))?;
    push.api()
        .samples
        .fetch_add(Forwarder::items(&batches), Relaxed);
    push.accepted();
    Ok(())
}

/// Removes the samples from the future here already, so that their sender learns of it.
fn leave_out_future_samples(written: &mut Written) -> Vec<Timely> {
    let mut left_out = Vec::new();
    for batch in &mut written.batches {
        let Some(mut timely) = Timely::of(batch) else {
            continue;
        };
        *batch = std::mem::take(&mut timely.batch);
        written.samples -= timely.samples - timely.histograms;
        written.histograms -= timely.histograms;
        written.exemplars -= timely.exemplars;
        let fault = || format!("{}, which is more than ten minutes ahead", timely.first);
        written.fault.get_or_insert_with(fault);
        left_out.push(timely);
    }
    left_out
}

fn answer(written: &Written, version: RemoteWriteVersion) -> Response {
    let mut response = match &written.fault {
        None => StatusCode::NO_CONTENT.into_response(),
        Some(fault) => {
            Refusal::malformed(format!("series were left out; the first: {fault}")).into_response()
        }
    };
    if version == RemoteWriteVersion::Second {
        // The specification requires these headers, also after a partial success.
        for (name, count) in [
            ("x-prometheus-remote-write-samples-written", written.samples),
            (
                "x-prometheus-remote-write-histograms-written",
                written.histograms,
            ),
            (
                "x-prometheus-remote-write-exemplars-written",
                written.exemplars,
            ),
        ] {
            response
                .headers_mut()
                .insert(HeaderName::from_static(name), HeaderValue::from(count));
        }
    }
    response
}

/// Returns the version of a request according to its headers. Old senders of 1.0 omit them.
fn version(
    headers: &HeaderMap,
    accepted: &[RemoteWriteVersion],
) -> Result<RemoteWriteVersion, Refusal> {
    let text = |name: HeaderName| {
        headers
            .get(name)
            .map_or(Ok(""), HeaderValue::to_str)
            .unwrap_or("?")
    };
    let unsupported = |reason: String| Refusal::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, reason);
    let encoding = text(header::CONTENT_ENCODING);
    if !encoding.is_empty() && !encoding.eq_ignore_ascii_case("snappy") {
        return Err(unsupported(format!(
            "Content-Encoding {encoding:?} is not supported; use snappy"
        )));
    }
    let content_type = text(header::CONTENT_TYPE);
    let mut parts = content_type.split(';').map(str::trim);
    let essence = parts.next().unwrap_or_default();
    let message = parts
        .find_map(|part| part.strip_prefix("proto="))
        .unwrap_or(MESSAGES[0].0);
    let version = MESSAGES
        .iter()
        .find(|(name, _)| *name == message)
        .map(|(_, version)| *version);
    let is_protobuf = essence.is_empty() || essence.eq_ignore_ascii_case("application/x-protobuf");
    version
        .filter(|version| is_protobuf && accepted.contains(version))
        .ok_or_else(|| {
            let names = MESSAGES
                .iter()
                .filter(|(_, version)| accepted.contains(version));
            let names: Vec<&str> = names.map(|(name, _)| *name).collect();
            let reason = format!("Content-Type {content_type:?} is not accepted");
            unsupported(format!(
                "{reason}; use application/x-protobuf with {}",
                names.join(" or ")
            ))
        })
}

fn read(
    push: &Push<RemoteWriteApi>,
    body: &[u8],
    version: RemoteWriteVersion,
    lanes: &[u64],
    memory: &mut Reservation,
) -> Result<Written, Refusal> {
    let plain = push.limits().unpack_snappy(body, memory)?;
    let with_metadata = push.settings().with_metadata;
    let read = |bytes_max| read_remote_write(&plain, version, with_metadata, lanes, bytes_max);
    read_within(memory, plain.len(), read)?.map_err(|error| Refusal::malformed(error.to_string()))
}

/// Reads a request of this size with the memory that its samples need. `read` gets the limit for its batches.
pub(super) fn read_within(
    memory: &mut Reservation,
    plain_bytes: usize,
    read: impl Fn(usize) -> Result<Written, RemoteWriteError>,
) -> Result<Result<Written, RemoteWriteError>, Shortage> {
    // With one sample for each series, the batches count twice the size of a request of version 1.0.
    memory.add_enough(3 * plain_bytes * COPIES, |bytes| {
        Some(read(bytes / COPIES))
            .filter(|written| !matches!(written, Err(RemoteWriteError::TooLarge(_))))
    })
}
