//! `otelcol.connector.host_info`: makes a metric of the hosts that send traces.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::losses::has_spans;
use crate::spanmetrics::INSTANCE;
use crate::summaries::instance_id;
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, metrics};
use alloy_otlp_core::{
    AnyValue, MetricKind, NewMetric, NewPoint, NewResource, NewScope, NewValue, Scalar,
    for_each_otlp_resource, new_otlp_metrics,
};
use alloy_system::Flow;

/// Largest number of hosts between two messages. Each takes some 100 bytes.
const HOSTS_MAX: usize = 100_000;

/// The arguments of `otelcol.connector.host_info`.
pub struct Arguments {
    identifiers: Vec<String>,
    interval: Duration,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let identifiers: Vec<String> = body.optional(
            "host_identifiers",
            vec!["k8s.node.name".to_owned(), "host.id".to_owned()],
        );
        if identifiers.is_empty() && body.has("host_identifiers") {
            body.error_at("host_identifiers", "must not be empty");
        }
        let interval: Duration = body.optional("metrics_flush_interval", Duration::from_secs(60));
        if interval.is_zero() {
            body.error_at("metrics_flush_interval", "must be above zero");
        }
        Arguments {
            identifiers,
            interval,
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.connector.host_info`.
pub struct ConnectorHostInfo {
    id: Arc<str>,
    /// The value of `collector.instance.id`, if other members may write the same hosts.
    instance: Option<String>,
    interval: Duration,
    hosts: Arc<Hosts>,
}

metrics! {
    struct Hosts {
        now: Mutex<(Vec<String>, Output)>,
        seen: Mutex<HashSet<String>>,
        /// Hosts that were left out because there were too many.
        left_out: AtomicU64 = counter("alloy_otelcol_connector_host_info_left_out_hosts_total"),
    }
}

#[async_trait]
impl Component for ConnectorHostInfo {
    const NAME: &'static str = "otelcol.connector.host_info";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments {
            identifiers,
            interval,
            output,
        } = arguments;
        let (now, seen) = (Mutex::new((identifiers, output)), Mutex::default());
        let hosts = Arc::new(Hosts {
            now,
            seen,
            left_out: AtomicU64::new(0),
        });
        context
            .exports
            .set("input", Value::from(hosts.clone() as OtelConsumer));
        Ok(ConnectorHostInfo {
            instance: (context.ownership.has_cluster() && !context.ownership.is_handover_only())
                .then(|| instance_id(&context)),
            id: context.id,
            interval,
            hosts,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        while tokio::time::timeout(self.interval, stop.cancelled())
            .await
            .is_err()
        {
            self.send().await;
        }
        self.send().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.interval == self.interval,
            "another interval needs it to be built anew"
        );
        let now = (arguments.identifiers, arguments.output);
        *self
            .hosts
            .now
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = now;
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.hosts.collect(page);
    }
}

impl ConnectorHostInfo {
    /// Sends the hosts that were seen since the last time. If the consumers refuse them, they are kept
    /// for the next time.
    async fn send(&self) {
        let seen = std::mem::take(&mut *self.hosts.seen());
        if seen.is_empty() {
            return;
        }
        let now_ns = alloy_system::now_ns();
        let batch = metrics(
            seen.iter().map(String::as_str),
            self.instance.as_deref(),
            now_ns as u64,
        );
        if let Err(error) = self.hosts.now().1.offer(&batch).await {
            tracing::warn!(problem = false, component_id = &*self.id, %error, hosts = seen.len(), "cannot send the metric of the hosts; trying again at the next flush");
            self.hosts.seen().extend(seen);
        }
    }
}

impl Hosts {
    fn now(&self) -> (Vec<String>, Output) {
        self.now
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn seen(&self) -> std::sync::MutexGuard<'_, HashSet<String>> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Hosts {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        if !has_spans(batch) {
            return Ok(());
        }
        let (identifiers, _) = self.now();
        for_each_otlp_resource(batch, |resource| {
            // A host that several attributes identify is one host: the first of them counts.
            let host = identifiers
                .iter()
                .find_map(|name| resource.attributes.get(name));
            let Some(Scalar::Text(host)) = host.map(AnyValue::scalar) else {
                return;
            };
            let mut seen = self.seen();
            if seen.contains(host) {
                return;
            }
            if seen.len() < HOSTS_MAX {
                seen.insert(host.to_owned());
            } else {
                self.left_out.fetch_add(1, Ordering::Relaxed);
            }
        });
        Ok(())
    }
}

/// Returns a message with a data point for each host.
fn metrics<'h>(
    hosts: impl Iterator<Item = &'h str>,
    instance: Option<&'h str>,
    time_ns: u64,
) -> OtlpBatch {
    let instance = instance.map(|instance| (INSTANCE, AnyValue::text(instance)));
    let point = |host| NewPoint {
        attributes: [("grafana.host.id", AnyValue::text(host))]
            .into_iter()
            .chain(instance.clone())
            .collect(),
        start_ns: time_ns,
        time_ns,
        value: NewValue::Int(1),
        exemplars: Vec::new(),
        is_end: false,
    };
    let metric = NewMetric {
        name: "traces_host_info",
        description: "",
        unit: "",
        metadata: Vec::new(),
        kind: MetricKind::Gauge,
        points: hosts.map(point).collect(),
    };
    let scope = NewScope {
        name: "hostinfoconnector",
        metrics: vec![metric],
        ..NewScope::default()
    };
    new_otlp_metrics(&[NewResource {
        attributes: Vec::new(),
        scopes: vec![scope],
    }])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::{assert_same, attributes, decode, message};
    use alloy_formats::telemetry::Signal;

    #[tokio::test]
    async fn each_host_is_a_data_point_once() {
        let arguments: Arguments =
            decode("host_identifiers = [\"host.id\", \"k8s.node.name\"]\noutput { }").unwrap();
        let hosts = Hosts {
            now: Mutex::new((arguments.identifiers, arguments.output)),
            seen: Mutex::default(),
            left_out: AtomicU64::new(0),
        };
        let resource = |pairs: &[(&str, &str)]| {
            let attributes = attributes(pairs);
            format!(
                r#"{{"resource":{{"attributes":{attributes}}},"scopeSpans":[{{"spans":[{{"name":"x"}}]}}]}}"#
            )
        };
        let resources = [
            resource(&[("host.id", "\"a\"")]),
            resource(&[("k8s.node.name", "\"b\""), ("host.id", "\"a\"")]),
            resource(&[("other", "\"c\"")]),
            resource(&[("k8s.node.name", "\"n\"")]),
            resource(&[("host.id", "5"), ("k8s.node.name", "\"d\"")]),
        ];
        let spans = message(
            Signal::Traces,
            &format!(r#"{{"resourceSpans":[{}]}}"#, resources.join(",")),
        );
        hosts.consume(&spans).await.unwrap();
        let mut seen: Vec<String> = hosts.seen().iter().cloned().collect();
        seen.sort();
        assert_eq!(seen, ["a", "n"]);
        let point = |host: &str| {
            format!(
                r#"{{"startTimeUnixNano":"7","timeUnixNano":"7","asInt":"1",
                   "attributes":[{{"key":"grafana.host.id","value":{{"stringValue":"{host}"}}}}]}}"#
            )
        };
        let expected = format!(
            r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"scope":{{"name":"hostinfoconnector"}},
               "metrics":[{{"name":"traces_host_info","gauge":{{"dataPoints":[{},{}]}}}}]}}]}}]}}"#,
            point("a"),
            point("n")
        );
        assert_same(
            &metrics(seen.iter().map(String::as_str), None, 7),
            &message(Signal::Metrics, &expected),
        );
    }
}
