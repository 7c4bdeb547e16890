"""Sends spans with Jaeger's exporters for Python, and prints their names and IDs: jaeger_spans.py GRPC_PORT HTTP_PORT COMPACT_PORT COUNT"""

import json
import sys

from opentelemetry.exporter.jaeger.proto.grpc import JaegerExporter as GrpcExporter
from opentelemetry.exporter.jaeger.thrift import JaegerExporter as ThriftExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.trace import SpanKind, Status, StatusCode

grpc, http, compact, count = map(int, sys.argv[1:])
sent = []
for way, exporter in {
    "grpc": GrpcExporter(collector_endpoint=f"127.0.0.1:{grpc}", insecure=True),
    "http": ThriftExporter(
        collector_endpoint=f"http://127.0.0.1:{http}/api/traces?format=jaeger.thrift"
    ),
    "compact": ThriftExporter(agent_host_name="127.0.0.1", agent_port=compact),
}.items():
    provider = TracerProvider(resource=Resource({"service.name": "shop", "region": "eu"}))
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    tracer = provider.get_tracer("test")
    for index in range(count):
        start = 1_700_000_000_000_000_000 + index * 1_000_000
        with tracer.start_as_current_span(
            f"{way}.parent", start_time=start, end_on_exit=False
        ) as parent:
            attributes = {"index": index, "text": "ä€𝄞", "ratio": index + 0.5, "ok": index % 2 == 0}
            span = tracer.start_span(
                f"{way}.{index}", kind=SpanKind.CLIENT, attributes=attributes, start_time=start
            )
        span.add_event("retry", {"attempt": 2}, start + 1000)
        if index % 5 == 0:
            span.set_status(Status(StatusCode.ERROR, "bad"))
        span.end(start + 5_000_000)
        own, above = span.get_span_context(), parent.get_span_context()
        sent.append(
            [
                f"{way}.{index}",
                f"{own.trace_id:032x}",
                f"{own.span_id:016x}",
                f"{above.span_id:016x}",
            ]
        )
    provider.shutdown()
print(json.dumps(sent))
