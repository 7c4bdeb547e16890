#!/usr/bin/env python3
"""The SDKs of OpenTelemetry for Python and JavaScript, and Jaeger's exporters: what they send arrives as they sent it.

Each SDK sends by gRPC and by HTTP, with protobuf and JSON, compressed and not. The agent sends on over gRPC to a server that decodes by the SDK's own
messages: every item arrives with its value, spans after the name of that server has become known. Jaeger's exporters send over gRPC, HTTP and UDP;
nothing is lost or doubled, and every field is as it was.
"""

import collections
import concurrent.futures
import json
import pathlib
import subprocess
import sys
from typing import Any

from lib.tools import SDK, node_modules, python_with, restart_with

restart_with("otlp", SDK)

import grpc
from google.protobuf.json_format import MessageToDict
from lib import FOLDER, Agent, fail, main, run, say, start, wait_until
from lib.otlp import LISTS, Json, items, plain
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

SERVICES = {
    "logs.v1.Logs": ExportLogsServiceRequest,
    "metrics.v1.Metrics": ExportMetricsServiceRequest,
    "trace.v1.Trace": ExportTraceServiceRequest,
}
CLIENTS, HOSTS = pathlib.Path(__file__).parent / "clients", FOLDER / "hosts"
# Jaeger's exporters are no longer developed, and need old versions of what they use.
JAEGER = [
    "opentelemetry-sdk==1.21.0",
    "protobuf<3.21",
    "setuptools<81",
    "opentelemetry-exporter-jaeger-proto-grpc==1.21.0",
    "opentelemetry-exporter-jaeger-thrift==1.21.0",
]
NODE = [
    "api@1.10.0",
    "resources@3.2.0",
    "sdk-metrics@3.2.0",
    "sdk-trace@3.2.0",
    "sdk-logs@3.2.0",
]
NODE += [
    f"exporter-{signal}-otlp-{way}@0.303.0"
    for signal in ("metrics", "logs", "trace")
    for way in ("grpc", "http", "proto")
]
ONE = Agent(
    "agent",
    f"""
otelcol.receiver.otlp "in" {{
  grpc {{ endpoint = "127.0.0.1:4317" }}; http {{ endpoint = "127.0.0.1:4318" }}
  output {{ metrics = [otelcol.exporter.otlp.out.input]; traces = [otelcol.exporter.loadbalancing.out.input]; logs = [otelcol.exporter.otlp.out.input] }}
}}
otelcol.exporter.otlp "out" {{ client {{ endpoint = "127.0.0.1:9000"; tls {{ insecure = true }} }} }}
otelcol.exporter.loadbalancing "out" {{
  resolver {{ dns {{ hostname = "collector.test"; port = "9000"; interval = "500ms" }} }}
  protocol {{ otlp {{ client {{ tls {{ insecure = true }} }} }} }}
}}
otelcol.receiver.jaeger "in" {{
  protocols {{
    grpc {{ endpoint = "127.0.0.1:14250" }}; thrift_http {{ endpoint = "127.0.0.1:14268" }}; thrift_compact {{ endpoint = "127.0.0.1:6831" }}
  }}
  output {{ traces = [otelcol.exporter.file.jaeger.input] }}
}}
otelcol.exporter.file "jaeger" {{ path = "{FOLDER}/jaeger" }}
""",
)


def take_over_grpc() -> grpc.Server:
    """Starts a server that writes all messages to a file. It ends when nothing refers to it any more."""

    def take(request: Any, _: Any) -> bytes:
        with (FOLDER / "otlp").open("a") as file:
            file.write(json.dumps(MessageToDict(request)) + "\n")
        return b""

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(1))
    for name, request in SERVICES.items():
        export = grpc.unary_unary_rpc_method_handler(take, request.FromString)
        server.add_generic_rpc_handlers(
            [
                grpc.method_handlers_generic_handler(
                    f"opentelemetry.proto.collector.{name}Service", {"Export": export}
                )
            ]
        )
    server.add_insecure_port("127.0.0.1:9000")
    server.start()
    return server


def arrived() -> dict[str, float]:
    """Returns the names of the items, and the values of metrics."""
    found: dict[str, float] = {}
    for signal in LISTS:
        for resource, _, item in items(FOLDER / "otlp", signal):
            if not {"service.name", "service.instance.id"} <= plain(resource["attributes"]).keys():
                fail(f"a resource has only {resource}")
            point = item["sum"]["dataPoints"][0] if signal == "metrics" else {}
            found[item["body"]["stringValue"] if signal == "logs" else item["name"]] = float(
                point.get("asInt", point.get("asDouble", 0))
            )
    return found


def tools() -> tuple[pathlib.Path, pathlib.Path | None]:
    """Returns a Python with Jaeger's exporters, and the folder of the SDK for JavaScript, where there is npm."""
    return python_with("jaeger", JAEGER), node_modules(
        "otlp-node", [f"@opentelemetry/{name}" for name in NODE]
    )


def test() -> None:
    HOSTS.write_text("127.0.0.1 localhost\n")
    run("mount", "--bind", HOSTS, "/etc/hosts")
    start(ONE)
    jaeger, modules = tools()
    if not modules:
        print("NOT RUN: the SDK for JavaScript. There is no npm.")
    check_sdks(modules)
    check_jaeger(jaeger)


def check_sdks(modules: pathlib.Path | None) -> None:
    server, commands = (
        take_over_grpc(),
        [[sys.executable, "-W", "ignore", CLIENTS / "otlp.py", "10"]],
    )
    if modules:
        commands.append(["node", CLIENTS / "otlp.mjs", modules, "10"])
    clients = [subprocess.Popen(command, stdout=subprocess.PIPE, text=True) for command in commands]
    sent = {name for client in clients for name in client.communicate()[0].split()}
    HOSTS.write_text("127.0.0.1 collector.test\n")
    wait_until("every item has arrived", lambda: sent <= arrived().keys())
    # Kind, language and transport of each item.
    ways = collections.Counter(name.rsplit(".", 2)[0] for name in sent)
    say(f"OTLP: {len(sent)} items were sent and have arrived: {dict(ways)}")
    # The name of a metric has a number, which tells its value.
    wrong = [
        name
        for name, number in arrived().items()
        if name.startswith("m.") and number != int(name.rpartition(".")[2]) * 3 - 7
    ]
    if set(ways.values()) != {200} or len(ways) != (15 if modules else 6) or wrong:
        fail(f"not everything was taken, or some values are wrong: {wrong[:3]}")
    server.stop(None)


def check_jaeger(python: pathlib.Path) -> None:
    sent = json.loads(
        run(python, "-W", "ignore", CLIENTS / "jaeger_spans.py", 14250, 14268, 6831, 500)
    )
    wait_until(
        f"{len(sent)} spans of Jaeger's exporters arrive", lambda: len(jaeger_spans()) >= len(sent)
    )
    arrived, expected = (
        {span["ids"][0]: span for span in jaeger_spans()},
        {ids[0]: expected_span(ids) for ids in sent},
    )
    wrong = [
        (span, arrived.get(name)) for name, span in expected.items() if arrived.get(name) != span
    ]
    say(
        f"Jaeger: {len(sent)} spans were sent by {sorted({name.split('.')[0] for name in expected})}, {len(wrong)} are lost or changed"
    )
    if wrong or len(jaeger_spans()) != len(sent):
        fail(f"some are lost, doubled or changed: sent and arrived are {wrong[:1]}")


def expected_span(ids: list[str]) -> Json:
    """Returns what the clients send as the span with these IDs. Its name has its number."""
    index = int(ids[0].split(".")[1])
    start_us = 1_700_000_000_000_000 + 1000 * index
    return {
        "ids": ids,
        "service": "shop",
        "kind": 3,
        "times_us": [start_us, start_us + 5000],
        "events": ["retry"],
        "failed": index % 5 == 0,
        "attributes": {"index": index, "text": "ä€𝄞", "ratio": index + 0.5, "ok": index % 2 == 0},
    }


def jaeger_spans() -> list[Json]:
    """Returns the spans in the file in the same form."""
    found = []
    for resource, _, span in items(FOLDER / "jaeger", "traces"):
        attributes = plain(span["attributes"])
        found.append(
            {
                "ids": [
                    span["name"],
                    span["traceId"],
                    span["spanId"],
                    span.get("parentSpanId", ""),
                ],
                "service": plain(resource["attributes"])["service.name"],
                # The exporter for gRPC computes times as floating-point numbers.
                "kind": span.get("kind"),
                "times_us": [
                    round(int(span[f"{end}TimeUnixNano"]) / 1000) for end in ("start", "end")
                ],
                # The exporters for Python put the name into the field `message`, which is an attribute for a Collector, too.
                "events": [
                    event.get("name") or plain(event["attributes"])["message"]
                    for event in span["events"]
                ],
                "failed": span.get("status", {}).get("code") == 2,
                "attributes": {
                    name: attributes.get(name) for name in ("index", "text", "ratio", "ok")
                },
            }
        )
    return found


if __name__ == "__main__":
    main(test, "OK: what the clients sent has arrived.", fetch=tools)
