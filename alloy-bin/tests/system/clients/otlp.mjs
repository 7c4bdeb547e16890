// Sends metrics, logs and traces by the JavaScript SDK and prints the name of every item that was acknowledged: otlp.mjs NODE_MODULES ROUNDS
import { createRequire } from "node:module";

const [modules, rounds] = process.argv.slice(2);
const load = createRequire(`${modules}/`);
const { resourceFromAttributes } = load("@opentelemetry/resources");
const { MeterProvider, PeriodicExportingMetricReader, InMemoryMetricExporter, AggregationTemporality } = load("@opentelemetry/sdk-metrics");
const { LoggerProvider, SimpleLogRecordProcessor, InMemoryLogRecordExporter } = load("@opentelemetry/sdk-logs");
const { TracerProvider, SimpleSpanProcessor, InMemorySpanExporter } = load("@opentelemetry/sdk-trace");

const exporters = (kind, options) =>
  [["metrics", "OTLPMetricExporter"], ["logs", "OTLPLogExporter"], ["trace", "OTLPTraceExporter"]].map(([signal, name]) => {
    const url = `http://127.0.0.1:4318/v1/${signal === "trace" ? "traces" : signal}`;
    return new (load(`@opentelemetry/exporter-${signal}-otlp-${kind}`)[name])({ timeoutMillis: 5000, url, ...options });
  });
const transports = {
  grpc: exporters("grpc", { url: "http://127.0.0.1:4317" }), json: exporters("http", { compression: "gzip" }), proto: exporters("proto", {}),
};
const resource = resourceFromAttributes({ "service.name": "sdk", "service.instance.id": "js" });
const send = (exporter, items) => new Promise((done) => exporter.export(items, (result) => done(result.code === 0)));

for (let round = 0; round < Number(rounds); round++) {
  for (const [transport, [metricExporter, logExporter, spanExporter]] of Object.entries(transports)) {
    const metrics = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE);
    const reader = new PeriodicExportingMetricReader({ exporter: metrics, exportIntervalMillis: 3600000 });
    const meters = new MeterProvider({ resource, readers: [reader] });
    const logs = new InMemoryLogRecordExporter(), spans = new InMemorySpanExporter();
    const loggers = new LoggerProvider({ resource, processors: [new SimpleLogRecordProcessor({ exporter: logs })] });
    const tracers = new TracerProvider({ resource, spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] });
    const names = Array.from({ length: 20 }, (_, index) => `js.${transport}.${round}.${index}`);
    names.forEach((name, index) => {
      meters.getMeter("test").createUpDownCounter("m." + name).add(index * 3 - 7);
      loggers.getLogger("test").emit({ body: "l." + name, attributes: { index } });
      tracers.getTracer("test").startSpan("t." + name).end();
    });
    await reader.forceFlush();
    await loggers.forceFlush();
    for (const [kind, isTaken] of [
      ["m.", await send(metricExporter, metrics.getMetrics()[0])], ["l.", await send(logExporter, logs.getFinishedLogRecords())],
      ["t.", await send(spanExporter, spans.getFinishedSpans())],
    ]) {
      if (isTaken) console.log(names.map((name) => kind + name).join("\n"));
    }
    await meters.shutdown();
  }
}
process.exit(0);
