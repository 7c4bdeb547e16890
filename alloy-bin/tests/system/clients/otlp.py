"""Sends metrics, logs and traces by OpenTelemetry's SDK for Python, and prints the name of every item that was acknowledged: otlp.py ROUNDS"""

import logging
import sys
import time

from opentelemetry._logs import LogRecord
from opentelemetry.exporter.otlp.proto.grpc._log_exporter import OTLPLogExporter as GrpcLogs
from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter as GrpcMetrics
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter as GrpcSpans
from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http._log_exporter import OTLPLogExporter as HttpLogs
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter as HttpMetrics
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter as HttpSpans
from opentelemetry.sdk._logs import LoggerProvider
from opentelemetry.sdk._logs.export import InMemoryLogRecordExporter, SimpleLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

# What it says of retries is not the test's business.
logging.disable(logging.CRITICAL)
resource, http = (
    Resource.create({"service.name": "sdk", "service.instance.id": "py"}),
    "http://127.0.0.1:4318/v1",
)
exporters = {
    "grpc": [
        kind(endpoint="127.0.0.1:4317", insecure=True, timeout=5)
        for kind in (GrpcMetrics, GrpcLogs, GrpcSpans)
    ],
    "http": [
        HttpMetrics(f"{http}/metrics", compression=Compression.Gzip, timeout=5),
        HttpLogs(f"{http}/logs", compression=Compression.Deflate, timeout=5),
        HttpSpans(f"{http}/traces", timeout=5),
    ],
}
for number in range(int(sys.argv[1])):
    for transport, (metric_exporter, log_exporter, span_exporter) in exporters.items():
        reader, logs, spans = (
            InMemoryMetricReader(),
            InMemoryLogRecordExporter(),
            InMemorySpanExporter(),
        )
        meters = MeterProvider(metric_readers=[reader], resource=resource)
        loggers, tracers = LoggerProvider(resource=resource), TracerProvider(resource=resource)
        loggers.add_log_record_processor(SimpleLogRecordProcessor(logs))
        tracers.add_span_processor(SimpleSpanProcessor(spans))
        names = [f"py.{transport}.{number}.{index}" for index in range(20)]
        for index, name in enumerate(names):
            # The name tells the value, so that both ends can compare.
            meters.get_meter("test").create_up_down_counter("m." + name).add(index * 3 - 7)
            loggers.get_logger("test").emit(
                LogRecord(timestamp=time.time_ns(), body="l." + name, attributes={"i": index})
            )
            tracers.get_tracer("test").start_span("t." + name).end()
        for kind, result in (
            ("m.", metric_exporter.export(reader.get_metrics_data())),
            ("l.", log_exporter.export(logs.get_finished_logs())),
            ("t.", span_exporter.export(spans.get_finished_spans())),
        ):
            if result.name == "SUCCESS":
                print("\n".join(kind + name for name in names), flush=True)
        meters.shutdown()
