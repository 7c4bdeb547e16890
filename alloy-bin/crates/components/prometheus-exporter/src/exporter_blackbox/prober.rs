//! Answers the requests of `prometheus.scrape`: finds the module, probes, and returns the metrics.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use alloy_config::ShownUrl;
use alloy_http::PageRequest;
use anyhow::{anyhow, bail};
use http::{HeaderMap, StatusCode};
use url::form_urlencoded;

use super::metrics::{DURATION, ProbeMetrics, SUCCESS};
use super::modules::{Module, Modules, Probe};
use super::{dns, grpc, http as http_prober, icmp, tcp};

/// The module for targets without one.
pub(super) const DEFAULT_MODULE: &str = "http_2xx";
/// The header with the scrape's timeout in seconds, and the timeout without it.
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
const TIMEOUT: Duration = Duration::from_secs(120);

/// The most targets whose failure is remembered. Beyond, reasons are logged again.
const FAILING_MAX: usize = 10_000;

/// The modules and targets of a component.
pub(super) struct Prober {
    pub(super) modules: Arc<Modules>,
    /// The time by which a probe ends before the scrape's timeout.
    pub(super) offset: Duration,
    /// The targets of the configuration, each with its module.
    pub(super) targets: HashSet<(String, String)>,
    /// The targets whose last probe has failed.
    pub(super) failing: Arc<Mutex<HashSet<(String, String)>>>,
}

/// The error that is sent instead of metrics.
type Refusal = (StatusCode, String);

impl Prober {
    /// Probes the target that the request names.
    pub(super) async fn answer(&self, request: PageRequest) -> Result<String, Refusal> {
        let refuse = |message: String| (StatusCode::BAD_REQUEST, message);
        let parameter = |name: &str| {
            let mut pairs = form_urlencoded::parse(request.query.as_bytes());
            pairs
                .find(|(other, _)| other == name)
                .map(|(_, value)| value.into_owned())
                .filter(|value| !value.is_empty())
        };
        let name = parameter("module").unwrap_or_else(|| DEFAULT_MODULE.to_owned());
        let target =
            parameter("target").ok_or_else(|| refuse("Target parameter is missing".to_owned()))?;
        let key = (target, name);
        if request.is_from_outside && !self.targets.contains(&key) {
            let message = "only the targets of the configuration can be probed through the agent's HTTP server";
            return Err((StatusCode::FORBIDDEN, message.to_owned()));
        }
        let module = self
            .modules
            .get(&key.1)
            .ok_or_else(|| refuse(format!("Unknown module {:?}", key.1)))?;
        let hostname = parameter("hostname");
        if let (Probe::Http(http, _), Some(hostname)) = (&module.probe, &hostname) {
            let set = http
                .headers
                .iter()
                .flatten()
                .find(|(name, _)| name.eq_ignore_ascii_case("host"));
            if let Some((_, Some(host))) = set.filter(|(_, host)| host.as_ref() != Some(hostname)) {
                let message = format!(
                    "the module has the header Host {host:?}, and the parameter hostname is {hostname:?}"
                );
                return Err(refuse(message));
            }
        }
        let timeout = timeout(&request.headers, module.timeout, self.offset)
            .ok_or_else(|| refuse(format!("{TIMEOUT_HEADER} is not a number of seconds")))?;

        let (begun, mut metrics) = (Instant::now(), ProbeMetrics::default());
        let probe = tokio::time::timeout(
            timeout,
            probe(&key.0, module, hostname.as_deref(), &mut metrics),
        );
        let outcome = probe
            .await
            .unwrap_or_else(|_| Err(anyhow!("not finished within {timeout:?}")));
        metrics.set(DURATION, begun.elapsed().as_secs_f64());
        metrics.set(SUCCESS, f64::from(outcome.is_ok()));
        self.tell(&key, &outcome);
        if parameter("debug").as_deref() == Some("true") {
            let log_text = outcome.map_or_else(
                |error| format!("Probe failed: {error:#}"),
                |()| "Probe succeeded".to_owned(),
            );
            let page = metrics.render();
            return Ok(format!(
                "Logs for the probe:\n{log_text}\n\n\n\nMetrics that would have been returned:\n{page}"
            ));
        }
        Ok(metrics.render())
    }

    /// Logs the reason when a target begins to fail, and when it has recovered.
    fn tell(&self, key: &(String, String), outcome: &anyhow::Result<()>) {
        let (target, module) = (ShownUrl(&key.0), &key.1);
        let mut failing = self.failing.lock().unwrap_or_else(PoisonError::into_inner);
        if failing.len() >= FAILING_MAX {
            failing.clear();
        }
        match outcome {
            Ok(()) => {
                if failing.remove(key) {
                    tracing::info!(target_address = %target, module, "the probe succeeds again");
                }
            }
            Err(error) if failing.insert(key.clone()) => {
                let error = format!("{error:#}");
                tracing::warn!(
                    problem = false,
                    target_address = %target,
                    module,
                    error,
                    "a probe fails"
                );
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::debug!(
                    target_address = %target,
                    module,
                    error,
                    "a probe still fails"
                );
            }
        }
    }
}

async fn probe(
    target: &str,
    module: &Module,
    hostname: Option<&str>,
    metrics: &mut ProbeMetrics,
) -> anyhow::Result<()> {
    if target.chars().any(char::is_control) {
        bail!("the target has control characters");
    }
    match &module.probe {
        Probe::Http(http, parts) => {
            Box::pin(http_prober::probe(target, http, parts, hostname, metrics)).await
        }
        Probe::Tcp(tcp, parts) => Box::pin(tcp::probe(target, tcp, parts, hostname, metrics)).await,
        Probe::Dns(dns, parts) => Box::pin(dns::probe(target, dns, parts, metrics)).await,
        Probe::Grpc(grpc, parts) => Box::pin(grpc::probe(target, grpc, parts, metrics)).await,
        Probe::Icmp(icmp) => Box::pin(icmp::probe(target, icmp, metrics)).await,
    }
}

/// Returns the time for a probe: the module's timeout, but less than the scrape's. Returns `None` if
/// the header is malformed.
fn timeout(headers: &HeaderMap, module: Option<Duration>, offset: Duration) -> Option<Duration> {
    let scrape = match headers.get(TIMEOUT_HEADER) {
        Some(header) => Duration::try_from_secs_f64(header.to_str().ok()?.parse().ok()?).ok()?,
        None => Duration::ZERO,
    };
    let scrape = if scrape.is_zero() { TIMEOUT } else { scrape };
    // An offset that leaves no time does not count.
    let scrape = scrape
        .checked_sub(offset)
        .filter(|rest| !rest.is_zero())
        .unwrap_or(scrape);
    Some(module.map_or(scrape, |module| module.min(scrape)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_ends_before_the_scrape() {
        let check = |header: Option<&'static str>, module: Option<u64>, expected: Option<f64>| {
            let mut headers = HeaderMap::new();
            headers.extend(header.map(|value| {
                (
                    http::HeaderName::from_static(TIMEOUT_HEADER),
                    http::HeaderValue::from_static(value),
                )
            }));
            let timeout = timeout(
                &headers,
                module.map(Duration::from_secs),
                Duration::from_millis(500),
            );
            assert_eq!(
                timeout.map(|timeout| timeout.as_secs_f64()),
                expected,
                "{header:?} {module:?}"
            );
        };
        check(Some("10"), None, Some(9.5));
        check(Some("10"), Some(5), Some(5.0));
        check(Some("10"), Some(15), Some(9.5));
        check(None, None, Some(119.5));
        check(Some("0.4"), None, Some(0.4));
        check(Some("soon"), None, None);
        check(Some("-1"), None, None);
    }
}
