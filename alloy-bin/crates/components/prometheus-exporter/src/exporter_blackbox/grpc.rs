//! The prober `grpc`: the health check of gRPC (<https://github.com/grpc/grpc/blob/master/doc/health-checking.md>).

use std::time::Instant;

use alloy_http::ClientParts;
use alloy_http::grpc::{call, request};
use anyhow::{Context, ensure};
use prost::Message;
use url::Url;

use super::address::choose;
use super::certificates::{CHAIN_EXPIRY, EARLIEST_EXPIRY};
use super::connection::{self, Stream, lap};
use super::metrics::{Gauge, ProbeMetrics};
use super::modules::GrpcProbe;

const DURATION: Gauge = (
    "probe_grpc_duration_seconds",
    "Seconds that each phase of the call has taken.",
);
const IS_SECURE: Gauge = ("probe_grpc_ssl", "1 if the call has used TLS.");
const STATUS: Gauge = (
    "probe_grpc_status_code",
    "The status with which the call has ended.",
);
const HEALTH: Gauge = (
    "probe_grpc_healthcheck_response",
    "1 for the serving status that the server has reported.",
);

/// The states of a service, by number.
const STATES: [&str; 4] = ["UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"];
/// The status that gRPC has for a server that cannot be reached.
const UNAVAILABLE: f64 = 14.0;
/// The maximum size of an answer, which has seven bytes.
const ANSWER_BYTES_MAX: usize = 4 << 10;

#[derive(Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Message)]
struct HealthCheckResponse {
    /// An index into [`STATES`].
    #[prost(uint32, tag = "1")]
    status: u32,
}

pub(super) async fn probe(
    target: &str,
    grpc: &GrpcProbe,
    parts: &ClientParts,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    metrics.phases(DURATION, &["resolve"]);
    for gauge in [IS_SECURE, STATUS, EARLIEST_EXPIRY] {
        metrics.set(gauge, 0.0);
    }
    let has_scheme = target.starts_with("http://") || target.starts_with("https://");
    let url = if has_scheme {
        target.to_owned()
    } else {
        format!("http://{target}")
    };
    let url = Url::parse(&url).context("the target is not HOST:PORT")?;
    let host = url.host_str().context("the target has no host")?;
    let is_secure = grpc.tls == Some(true);
    let port = url.port().unwrap_or(if is_secure { 443 } else { 80 });
    let (ip, seconds) = choose(host, grpc.ip(), metrics).await?;
    metrics.phase(DURATION, "resolve", seconds);

    let mut begun = Instant::now();
    metrics.set(STATUS, UNAVAILABLE);
    for state in STATES {
        metrics.labelled(HEALTH, &[("serving_status", state)], 0.0);
    }
    let asked = async {
        let stream = connection::tcp((ip, port).into(), None).await?;
        let mut shown = ProbeMetrics::default();
        let stream: Box<dyn Stream> = if is_secure {
            Box::new(connection::tls(stream, parts, host, &[b"h2"], &mut shown).await?)
        } else {
            Box::new(stream)
        };
        let scheme = if is_secure { "https" } else { "http" };
        let answer = ask(stream, &format!("{scheme}://{host}:{port}"), grpc).await?;
        anyhow::Ok((answer, shown))
    };
    let asked = asked.await;
    metrics.phase(DURATION, "check", lap(&mut begun));
    let ((status, state), mut shown) = asked?;
    metrics.set(STATUS, f64::from(status));
    ensure!(
        status == 0,
        "the server answers with the gRPC status {status}"
    );
    if is_secure {
        metrics.set(IS_SECURE, 1.0);
        shown.remove(CHAIN_EXPIRY);
        metrics.extend(&shown);
    }
    let state = STATES.get(state).copied().unwrap_or("UNKNOWN");
    metrics.labelled(HEALTH, &[("serving_status", state)], 1.0);
    ensure!(state == "SERVING", "the service is {state}");
    Ok(())
}

/// Calls `grpc.health.v1.Health/Check`. Returns gRPC's status, and the state of the service.
async fn ask(
    stream: Box<dyn Stream>,
    base: &str,
    grpc: &GrpcProbe,
) -> anyhow::Result<(u32, usize)> {
    let message = HealthCheckRequest {
        service: grpc.service.clone().unwrap_or_default(),
    };
    let request = request(
        &format!("{base}/grpc.health.v1.Health/Check"),
        &message.encode_to_vec(),
    )?;
    let reply = call(stream, request, ANSWER_BYTES_MAX).await?;
    let status = reply.code().context("the answer has no gRPC status")?;
    if status != 0 {
        return Ok((status, 0));
    }
    let response = reply
        .message()
        .and_then(|message| HealthCheckResponse::decode(message).ok());
    Ok((
        status,
        response
            .context("the answer is not that of a health check")?
            .status as usize,
    ))
}
