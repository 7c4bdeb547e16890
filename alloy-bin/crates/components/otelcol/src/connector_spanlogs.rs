//! `otelcol.connector.spanlogs`: makes log lines of spans.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::losses::has_spans;
use alloy_collector::Output;
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{
    AnyValue, Attributes, NewRecord, OtlpItem, for_each_otlp_item, new_otlp_logs,
};
use alloy_system::Flow;

/// The arguments of `otelcol.connector.spanlogs`.
pub struct Arguments {
    plan: Arc<Plan>,
    output: Output,
}

/// The lines that are made, and what they contain.
struct Plan {
    spans: bool,
    roots: bool,
    processes: bool,
    events: bool,
    span_attributes: Vec<String>,
    process_attributes: Vec<String>,
    event_attributes: Vec<String>,
    labels: Vec<String>,
    names: Names,
}

/// The names of the values that every line has.
struct Names {
    kind: String,
    service: String,
    span: String,
    status: String,
    duration: String,
    trace_id: String,
}

impl Decode for Names {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut name = |name: &str, default: &str| body.optional(name, default.to_owned());
        Names {
            kind: name("logs_instance_tag", "traces"),
            service: name("service_key", "svc"),
            span: name("span_name_key", "span"),
            status: name("status_key", "status"),
            duration: name("duration_key", "dur"),
            trace_id: name("trace_id_key", "tid"),
        }
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let plan = Plan {
            spans: body.optional("spans", false),
            roots: body.optional("roots", false),
            processes: body.optional("processes", false),
            events: body.optional("events", false),
            span_attributes: body.optional("span_attributes", Vec::new()),
            process_attributes: body.optional("process_attributes", Vec::new()),
            event_attributes: body.optional("event_attributes", Vec::new()),
            labels: body.optional("labels", Vec::new()),
            names: body.block_or_empty("overrides", Names::decode),
        };
        Arguments {
            plan: Arc::new(plan),
            output: body.required_block("output"),
        }
    }
}

/// The component `otelcol.connector.spanlogs`.
pub struct ConnectorSpanlogs {
    writer: Arc<Writer>,
}

struct Writer(Mutex<(Arc<Plan>, Output)>);

impl Writer {
    fn now(&self) -> (Arc<Plan>, Output) {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

#[async_trait]
impl Component for ConnectorSpanlogs {
    const NAME: &'static str = "otelcol.connector.spanlogs";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Converts;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let writer = Arc::new(Writer(Mutex::new((arguments.plan, arguments.output))));
        context
            .exports
            .set("input", Value::from(writer.clone() as OtelConsumer));
        Ok(ConnectorSpanlogs { writer })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let now = (arguments.plan, arguments.output);
        *self.writer.0.lock().unwrap_or_else(PoisonError::into_inner) = now;
        Ok(())
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Writer {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let (plan, output) = self.now();
        if !has_spans(batch) || output.of(Signal::Logs).is_empty() {
            return Ok(());
        }
        let now_ns = alloy_system::now_ns();
        let logs = plan.logs(batch, now_ns as u64);
        if logs.items == 0 {
            Ok(())
        } else {
            output.offer(&logs).await
        }
    }

    async fn durable(&self) {
        self.now().1.durable().await;
    }

    async fn flush(&self) {
        self.now().1.flush().await;
    }
}

/// The values of a line, in their order.
type Values = Vec<(String, AnyValue<'static>)>;

impl Plan {
    /// Returns the lines for all spans.
    fn logs(&self, batch: &OtlpBatch, now_ns: u64) -> OtlpBatch {
        let mut records = Vec::new();
        let mut last_process = String::new();
        for_each_otlp_item(batch, |span| {
            let process = self.process(span);
            if self.processes {
                let record = self.record("process", &process);
                if record.body != last_process {
                    last_process.clone_from(&record.body);
                    records.push(record);
                }
            }
            let is_root = self.roots && span.parent_span_id().iter().all(|byte| *byte == 0);
            if !self.spans && !is_root && !self.events {
                return;
            }
            let mut values = self.span(span);
            process
                .into_iter()
                .for_each(|(name, value)| set(&mut values, &name, value));
            if self.spans {
                records.push(self.record("span", &values));
            }
            if is_root {
                records.push(self.record("root", &values));
            }
            for (_, attributes) in span.span_events().filter(|_| self.events) {
                let mut values = values.clone();
                copy(&self.event_attributes, &attributes, &mut values);
                records.push(self.record("event", &values));
            }
        });
        new_otlp_logs(&records, now_ns)
    }

    /// Returns the values of the service that has sent a span.
    fn process(&self, span: &OtlpItem<'_, '_>) -> Values {
        let mut values = Values::new();
        let service = span.resource.text("service.name").unwrap_or_default();
        set(&mut values, &self.names.service, AnyValue::text(&service));
        copy(&self.process_attributes, span.resource, &mut values);
        set(
            &mut values,
            &self.names.trace_id,
            AnyValue::text(&hex::encode(span.trace_id())),
        );
        values
    }

    fn span(&self, span: &OtlpItem<'_, '_>) -> Values {
        let mut values = Values::new();
        let (start_ns, end_ns) = span.span_times();
        let duration = format!("{}ns", end_ns.saturating_sub(start_ns));
        set(&mut values, &self.names.span, AnyValue::text(span.name()));
        set(&mut values, &self.names.duration, AnyValue::text(&duration));
        if let Some(status) = [None, Some("Ok"), Some("Error")]
            .get(span.span_status().0 as usize)
            .copied()
            .flatten()
        {
            set(&mut values, &self.names.status, AnyValue::text(status));
        }
        copy(&self.span_attributes, &span.attributes, &mut values);
        values
    }

    fn record(&self, kind: &str, values: &Values) -> NewRecord<'_> {
        let mut body = String::new();
        values
            .iter()
            .for_each(|(name, value)| value.to_logfmt(name, &mut body));
        let mut attributes = vec![(self.names.kind.as_str(), AnyValue::text(kind))];
        for label in &self.labels {
            if let Some((_, value)) = values.iter().find(|(name, _)| name == label) {
                attributes.push((label, value.clone()));
            }
        }
        NewRecord { attributes, body }
    }
}

fn set(values: &mut Values, name: &str, value: AnyValue<'static>) {
    match values.iter_mut().find(|(known, _)| known == name) {
        Some((_, known)) => *known = value,
        None => values.push((name.to_owned(), value)),
    }
}

fn copy(names: &[String], from: &Attributes<'_>, to: &mut Values) {
    for name in names {
        if let Some(value) = from.get(name) {
            set(to, name, value.clone().into_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::{decode, message};

    const SPANS: &str = r#"{"resourceSpans":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}},{"key":"pod","value":{"stringValue":"p 1"}}]},
      "scopeSpans":[{"spans":[
        {"traceId":"01010101010101010101010101010101","name":"buy","startTimeUnixNano":"1","endTimeUnixNano":"8","status":{"code":2},
         "attributes":[{"key":"n","value":{"intValue":5}}],"events":[{"name":"e","attributes":[{"key":"why","value":{"stringValue":"x"}}]}]},
        {"traceId":"01010101010101010101010101010101","parentSpanId":"0a0a0a0a0a0a0a0a","name":"pay"}]}]}]}"#;

    fn lines(text: &str) -> Vec<String> {
        let arguments: Arguments = decode(&format!("{text}\noutput {{ }}").replace("; ", "\n"))
            .unwrap_or_else(|error| panic!("{error}"));
        let mut lines = Vec::new();
        for_each_otlp_item(
            &arguments.plan.logs(&message(Signal::Traces, SPANS), 7),
            |record| {
                let labels: Vec<String> = record
                    .attributes
                    .iter()
                    .map(|(name, value)| format!("{name}={}", value.to_text()))
                    .collect();
                lines.push(format!("{}: {}", labels.join(","), record.body().to_text()));
            },
        );
        lines
    }

    #[test]
    fn each_kind_of_line_has_its_values() {
        const ID: &str = "tid=01010101010101010101010101010101";
        assert_eq!(lines(""), [""; 0]);
        let buy = format!("span=buy dur=7ns status=Error svc=shop {ID}");
        assert_eq!(lines("roots = true"), [format!("traces=root: {buy}")]);
        let pay = format!("span=pay dur=0ns svc=shop {ID}");
        assert_eq!(
            lines("spans = true"),
            [format!("traces=span: {buy}"), format!("traces=span: {pay}")]
        );
        let process =
            lines("processes = true; process_attributes = [\"pod\"]; labels = [\"svc\", \"none\"]");
        assert_eq!(
            process,
            [format!(
                "traces=process,svc=shop: svc=shop pod=\"p 1\" {ID}"
            )]
        );
        let events = lines(
            "events = true; span_attributes = [\"n\"]; event_attributes = [\"why\"]; overrides { span_name_key = \"name\" }",
        );
        assert_eq!(
            events,
            [format!(
                "traces=event: name=buy dur=7ns status=Error n=5 svc=shop {ID} why=x"
            )]
        );
    }
}
