#!/usr/bin/env python3
"""Runs single components in the agent and in the OpenTelemetry Collector: compares their output, and their CPU time.

    benches/collector.py --alloy target/release/alloy --collector ~/.cache/alloy-ci/bin/otelcol [--items 400000]

`.ci/build otelcol` builds the Collector. Each case runs twice in each program: with 2,000 items whose output is compared, and
with `--items` for the time. The agent keeps its queue on disk, and the Collector in memory. Both send with gzip. Prints one JSON
line for each case, and exits with 1 if an output differs.
"""

import argparse
import gzip
import http.client
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

BATCH = 500
START_NS = time.time_ns() - 10**12
OUT = "output { SIGNAL = [otelcol.exporter.otlphttp.out.input] }"


@dataclass
class Case:
    """`;` ends a line of the agent's blocks, and `SIGNAL` stands for the signal."""

    name: str
    signal: str
    first: str
    blocks: str
    processors: dict[str, Any]


COPY = {"key": "tenant", "from_context": "metadata.tenant", "action": "upsert"}
CASES = [
    Case(
        "groupbyattrs",
        "logs",
        "otelcol.processor.groupbyattrs.p",
        f'otelcol.processor.groupbyattrs "p" {{;keys = ["host.name"];{OUT};}}',
        {"groupbyattrs": {"keys": ["host.name"]}},
    ),
    Case(
        "deltatocumulative",
        "metrics",
        "otelcol.processor.deltatocumulative.p",
        f'otelcol.processor.deltatocumulative "p" {{;include_collector_instance_id = false;{OUT};}}',
        {"deltatocumulative": {}},
    ),
    Case(
        "gateway",
        "logs",
        "otelcol.processor.batch.p",
        'otelcol.processor.batch "p" {;metadata_keys = ["tenant"];output { SIGNAL = [otelcol.processor.attributes.p.input] };};'
        f'otelcol.processor.attributes "p" {{;action {{;{";".join(f'{name} = "{value}"' for name, value in COPY.items())};}};{OUT};}}',
        {"batch": {"metadata_keys": ["tenant"]}, "attributes": {"actions": [COPY]}},
    ),
    Case("json", "logs", "otelcol.exporter.otlphttp.out", "", {}),
    Case("tcplog", "logs", "otelcol.exporter.otlphttp.out", "", {}),
]


def field(number: int, content: bytes) -> bytes:
    length, out = len(content), bytearray([number << 3 | 2])
    while length > 127:
        out.append(length & 127 | 128)
        length >>= 7
    return bytes(out) + bytes([length]) + content


def attribute(number: int, key: str, value: str) -> bytes:
    return field(number, field(1, key.encode()) + field(2, field(1, value.encode())))


def line(index: int) -> bytes:
    return (
        f'order placed user={index * 7919 % 100003} total={index % 900}.20 note="für dich"'.encode()
    )


def request(signal: str, turn: int) -> bytes:
    """Returns log records of ten hosts, or the next deltas of the same streams."""
    start, end = (struct.pack("<Q", START_NS + (turn + step) * 10**8) for step in (0, 1))
    items = []
    for index in range(BATCH):
        host = f"host-{index % 10}"
        if signal == "logs":
            body = field(5, field(1, line(turn * BATCH + index)))
            items.append(
                field(
                    2,
                    b"\x09"
                    + end
                    + body
                    + attribute(6, "host.name", host)
                    + attribute(6, "level", "info"),
                )
            )
        else:
            value = b"\x21" + struct.pack("<d", (index + turn) % 7 + 1)
            attributes = attribute(7, "host.name", host) + attribute(
                7, "route", f"/api/{index // 10}"
            )
            items.append(field(1, b"\x11" + start + b"\x19" + end + value + attributes))
    inside = b"".join(items)
    if signal == "metrics":
        inside = field(2, field(1, b"requests") + field(7, inside + b"\x10\x01\x18\x01"))
    scope = field(2, field(1, field(1, b"lib")) + inside)
    return field(1, field(1, attribute(1, "service.name", "shop")) + scope)


def agent_config(case: Case, port: int, sink: int, encoding: str) -> str:
    output = f"output {{ SIGNAL = [{case.first}.input] }}"
    receiver = f'otelcol.receiver.otlp "in" {{;http {{;endpoint = "127.0.0.1:{port}";include_metadata = true;}};{output};}}'
    if case.name == "tcplog":
        receiver = (
            f'otelcol.receiver.tcplog "in" {{;listen_address = "127.0.0.1:{port}";{output};}}'
        )
    exporter = f'otelcol.exporter.otlphttp "out" {{;encoding = "{encoding}";client {{ endpoint = "http://127.0.0.1:{sink}" }};}}'
    return f"{receiver};{case.blocks};{exporter};".replace(";", "\n").replace("SIGNAL", case.signal)


def collector_config(case: Case, port: int, sink: int, encoding: str) -> str:
    address = f"127.0.0.1:{port}"
    receivers: dict[str, Any] = {
        "otlp": {"protocols": {"http": {"endpoint": address, "include_metadata": True}}}
    }
    if case.name == "tcplog":
        receivers = {"tcplog": {"listen_address": address}}
    exporter = {
        "endpoint": f"http://127.0.0.1:{sink}",
        "encoding": encoding,
        "sending_queue": {"block_on_overflow": True},
    }
    pipeline = {
        "receivers": list(receivers),
        "processors": list(case.processors),
        "exporters": ["otlphttp"],
    }
    parts = {
        "receivers": receivers,
        "processors": case.processors,
        "exporters": {"otlphttp": exporter},
    }
    return json.dumps(parts | {"service": {"pipelines": {case.signal: pipeline}}})


def items_of(body: bytes) -> Iterator[str]:
    """Yields each item with its resource and scope, without the time at which it was read and without the agent's zeros."""

    def pairs(holder: dict[str, Any]) -> dict[str, Any]:
        return {pair["key"]: pair["value"] for pair in holder.get("attributes", [])}

    [resources] = json.loads(gzip.decompress(body)).values()
    for resource in resources:
        for scope in resource.get("scopeLogs") or resource["scopeMetrics"]:
            sums = [metric["sum"] for metric in scope.get("metrics", [])]
            points = [
                point | {"temporality": one["aggregationTemporality"]}
                for one in sums
                for point in one["dataPoints"]
            ]
            for item in scope.get("logRecords", []) + [
                point for point in points if point.get("asDouble")
            ]:
                kept = {
                    name: value
                    for name, value in item.items()
                    if value and name != "observedTimeUnixNano"
                }
                kept |= {"attributes": pairs(item)} | (
                    {"asDouble": float(item["asDouble"])} if sums else {}
                )
                around = [
                    pairs(resource.get("resource", {})),
                    scope.get("scope", {}).get("name", ""),
                ]
                yield json.dumps([around, kept], sort_keys=True)


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < deadline, f"not in time: {what}"
        time.sleep(0.05)


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def send(case: Case, port: int, items: int) -> None:
    if case.name == "tcplog":
        with socket.create_connection(("127.0.0.1", port)) as stream:
            for first in range(0, items, BATCH):
                stream.sendall(
                    b"".join(line(index) + b"\n" for index in range(first, first + BATCH))
                )
        return
    connection = http.client.HTTPConnection("127.0.0.1", port)
    for turn in range(items // BATCH):
        headers = {"content-type": "application/x-protobuf", "tenant": f"team-{turn % 3}"}
        connection.request("POST", f"/v1/{case.signal}", request(case.signal, turn), headers)
        answer = connection.getresponse()
        said = answer.read()
        assert answer.status == 200, said


def run(
    program: str, is_agent: bool, case: Case, items: int, encoding: str
) -> tuple[float, list[bytes]]:
    """Returns the CPU seconds of a program for the items, and the requests that it has sent."""
    bodies: list[bytes] = []

    class Sink(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            bodies.append(self.rfile.read(int(self.headers["content-length"])))
            self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")

    def is_idle() -> bool:
        before = len(bodies), cpu_seconds(process.pid)
        time.sleep(2)
        return len(bodies) == before[0] > 0 and cpu_seconds(process.pid) - before[1] < 0.05

    with (
        tempfile.TemporaryDirectory() as folder,
        ThreadingHTTPServer(("127.0.0.1", 0), Sink) as sink,
    ):
        threading.Thread(target=sink.serve_forever, daemon=True).start()
        port, config = free_port(), Path(folder, "config")
        config.write_text(
            (agent_config if is_agent else collector_config)(case, port, sink.server_port, encoding)
        )
        own = [
            "run",
            str(config),
            f"--storage.path={folder}/data",
            f"--server.http.listen-addr=127.0.0.1:{free_port()}",
        ]
        command = [program, *(own if is_agent else ["--config", str(config)])]
        with subprocess.Popen(command, stderr=subprocess.DEVNULL) as process:
            try:
                wait_until(f"{program} listens", lambda: listens(port))
                before = cpu_seconds(process.pid)
                send(case, port, items)
                wait_until(f"{program} has sent all", is_idle)
                return cpu_seconds(process.pid) - before, bodies
            finally:
                process.kill()
                sink.shutdown()


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--alloy", required=True)
    parser.add_argument("--collector", required=True)
    parser.add_argument("--items", type=int, default=400_000)
    given = parser.parse_args()
    programs = [(given.alloy, True), (given.collector, False)]
    is_all_equal = True
    for case in CASES:
        outputs = [run(*program, case, 2000, "json")[1] for program in programs]
        ours, theirs = (
            Counter(item for body in bodies for item in items_of(body)) for bodies in outputs
        )
        is_equal = ours == theirs and ours.total() == 2000
        encoding = "json" if case.name == "json" else "proto"
        agent_s, collector_s = (
            round(run(*program, case, given.items, encoding)[0], 2) for program in programs
        )
        result = {
            "case": case.name,
            "equal": is_equal,
            "agent_s": agent_s,
            "collector_s": collector_s,
        }
        if not is_equal:
            result |= {
                "only_agent": list(ours - theirs)[:1],
                "only_collector": list(theirs - ours)[:1],
            }
        print(json.dumps(result), flush=True)
        is_all_equal &= is_equal
    return 0 if is_all_equal else 1


if __name__ == "__main__":
    sys.exit(main())
