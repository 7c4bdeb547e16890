#!/usr/bin/env python3
"""Each receiver gets its worst inputs from 32 senders at once. The agent stays below 512 MiB, remains a member, and serves a normal sender.

The agent runs in a control group with that limit, or with the same memory budget if no group can be made. The test also compares the kernel's peak of its
resident memory with the limit.
The senders of an input have eight sizes, each half of the next, because the largest request that is accepted is worse than one that is refused.
Before that, the test prints time and memory for a usual request of each receiver, and for one of ten times the size.

--only=TEXT runs only the inputs whose names contain the text. With --only=scrapes, the agent scrapes 32 large pages beside a normal one instead. It
keeps up to ten million series of them outside the budget, which leaves no room for the rest of this test.
"""

import collections
import contextlib
import functools
import gzip
import http.client
import json
import pathlib
import socket
import struct
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from lib import OPTIONS, Agent, cluster, fail, main, members_agree, say, start, wait_until
from lib.servers import Quiet, serve

MIB = 1 << 20
LIMIT_MIB, SENDERS, SIZES = 512, 32, 8
# The series of the largest scraped page, which has about 48 MiB.
PAGE_SERIES = 5_000_000
SINK, FARO, LOKI, WRITE, PYROSCOPE, OTLP, ZIPKIN, JAEGER, SYSLOG = range(2000, 2009)
CONFIG = f"""
faro.receiver "a" {{
  server {{ listen_port = {FARO}; rate_limiting {{ enabled = false }} }}
  output {{ logs = [loki.process.a.receiver] }}
}}
loki.source.api "a" {{ http {{ listen_port = {LOKI} }}; labels = {{job = "a"}}; forward_to = [loki.process.a.receiver] }}
loki.source.syslog "a" {{ listener {{ address = "127.0.0.1:{SYSLOG}"; labels = {{job = "a"}} }}; forward_to = [loki.process.a.receiver] }}
prometheus.receive_http "a" {{ http {{ listen_port = {WRITE} }}; forward_to = [prometheus.remote_write.a.receiver] }}
pyroscope.receive_http "a" {{ http {{ listen_port = {PYROSCOPE} }}; forward_to = [pyroscope.write.a.receiver] }}
otelcol.receiver.otlp "a" {{
  http {{ endpoint = "127.0.0.1:{OTLP}" }}
  output {{
    logs = [otelcol.processor.transform.a.input]
    traces = [otelcol.processor.tail_sampling.a.input, otelcol.connector.spanmetrics.a.input]
  }}
}}
otelcol.receiver.zipkin "a" {{ endpoint = "127.0.0.1:{ZIPKIN}"; output {{ traces = [otelcol.exporter.otlphttp.a.input] }} }}
otelcol.receiver.jaeger "a" {{
  protocols {{ thrift_http {{ endpoint = "127.0.0.1:{JAEGER}" }} }}
  output {{ traces = [otelcol.exporter.otlphttp.a.input] }}
}}
otelcol.processor.transform "a" {{
  error_mode = "silent"
  log_statements {{ context = "log"; statements = [`merge_maps(attributes, ParseJSON(body), "upsert")`] }}
  output {{ logs = [otelcol.exporter.loki.a.input] }}
}}
otelcol.processor.tail_sampling "a" {{
  decision_wait = "1s"; maximum_total_size_bytes = "32MiB"
  policy {{ name = "a"; type = "always_sample" }}
  output {{ traces = [otelcol.exporter.otlphttp.a.input] }}
}}
otelcol.connector.spanmetrics "a" {{
  aggregation_cardinality_limit = 1000; histogram {{ explicit {{ }} }}
  output {{ metrics = [otelcol.exporter.otlphttp.a.input] }}
}}
otelcol.exporter.loki "a" {{ forward_to = [loki.write.a.receiver] }}
otelcol.exporter.otlphttp "a" {{ client {{ endpoint = "http://127.0.0.1:{SINK}" }} }}
loki.process "a" {{ stage.static_labels {{ values = {{stage = "a"}} }}; forward_to = [loki.write.a.receiver] }}
loki.write "a" {{ endpoint {{ url = "http://127.0.0.1:{SINK}" }} }}
prometheus.remote_write "a" {{ endpoint {{ url = "http://127.0.0.1:{SINK}" }} }}
pyroscope.write "a" {{ endpoint {{ url = "http://127.0.0.1:{SINK}" }} }}
"""
JSON, PROTOBUF = "application/json", "application/x-protobuf"
LINE = "level=info method=GET path=/api/v1/items status=200 duration=12ms"
LONG = b"a" * 100_000


@dataclass(frozen=True)
class Route:
    port: int
    path: str
    content_type: str
    encoding: str = "gzip"


@dataclass(frozen=True)
class Input:
    """A kind of request. `make` returns the body with a number of items."""

    name: str
    route: Route
    make: Callable[[int], bytes]
    items: int

    def body(self, items: int) -> bytes:
        plain = self.make(items)
        return {
            "gzip": lambda: gzip.compress(plain, 1),
            "snappy": lambda: snappy(plain),
            "": lambda: plain,
        }[self.route.encoding]()


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, *parts: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(sum(map(len, parts))) + b"".join(parts)


def snappy(plain: bytes) -> bytes:
    """Returns a block with one literal."""
    return varint(len(plain)) + b"\xfc" + struct.pack("<I", len(plain) - 1) + plain


def otlp(items: bytes, service: bytes = b"shop") -> bytes:
    return field(
        1,
        field(1, field(1, field(1, b"service.name"), field(2, field(1, service)))),
        field(2, items),
    )


def record(body: bytes) -> bytes:
    return field(2, field(5, field(1, body)))


def spans(count: int) -> bytes:
    first = time.time_ns()
    return b"".join(
        field(
            2,
            field(1, struct.pack(">QQ", first, n)),
            field(2, struct.pack(">Q", n + 1)),
            field(5, b"%d" % n),
        )
        for n in range(count)
    )


def series(name: bytes, samples: int) -> bytes:
    sample = field(2, b"\x10" + varint(time.time_ns() // 1_000_000))
    return field(1, field(1, field(1, b"__name__"), field(2, name)), sample * samples)


def profiles(count: int, label: bytes, data: bytes) -> bytes:
    return field(
        1, field(1, field(1, b"__name__"), field(2, label)), field(2, field(1, data)) * count
    )


def zipkin(count: int, service: str) -> bytes:
    return json.dumps(
        [
            {
                "traceId": "1",
                "id": f"{n + 1:x}",
                "localEndpoint": {"serviceName": service.format(n)},
            }
            for n in range(count)
        ]
    ).encode()


def thrift(count: int, tags: int, process: bytes = b"shop") -> bytes:
    """Returns a batch of Jaeger in which each span has a scope of its own."""

    def text(number: int, content: bytes) -> bytes:
        return struct.pack(">bhi", 11, number, len(content)) + content

    def structs(number: int, members: list[bytes]) -> bytes:
        return struct.pack(">bhbi", 15, number, 12, len(members)) + b"".join(
            member + b"\0" for member in members
        )

    own = [text(1, b"%x" % n) for n in range(tags)]
    ids = struct.pack(">bhqbhq", 10, 1, 1, 10, 3, 1)
    members = [
        ids + structs(10, [*own, text(1, b"otel.scope.name") + text(3, b"%d" % n)])
        for n in range(count)
    ]
    return struct.pack(">bh", 12, 1) + text(1, process) + b"\0" + structs(2, members) + b"\0"


def faro(count: int, log: str, app: str = "shop") -> bytes:
    return f'{{"meta":{{"app":{{"name":"{app}"}}}},"logs":[{",".join([log] * count)}]}}'.encode()


LOGS, TRACES = Route(OTLP, "/v1/logs", PROTOBUF), Route(OTLP, "/v1/traces", PROTOBUF)
RAW, PUSH = (
    Route(LOKI, "/loki/api/v1/raw", "text/plain"),
    Route(LOKI, "/loki/api/v1/push", PROTOBUF, "snappy"),
)
SAMPLES = Route(WRITE, "/api/v1/metrics/write", PROTOBUF, "snappy")
PROFILES = Route(PYROSCOPE, "/push.v1.PusherService/Push", "application/proto")
SPANS, THRIFT = (
    Route(ZIPKIN, "/api/v2/spans", JSON),
    Route(JAEGER, "/api/traces", "application/x-thrift"),
)
COLLECT, STREAM = Route(FARO, "/collect", JSON), Route(SYSLOG, "", "", "")
USUAL = [
    Input("otlp", LOGS, lambda n: otlp(record(json.dumps({"message": LINE}).encode()) * n), 1000),
    Input("loki", RAW, lambda n: f"{LINE}\n".encode() * n, 5000),
    Input(
        "remote write",
        SAMPLES,
        lambda n: b"".join(series(b"requests_%d" % i, 1) for i in range(n)),
        2000,
    ),
    Input("pyroscope", PROFILES, lambda n: profiles(n, b"cpu", LONG), 3),
    Input("zipkin", SPANS, lambda n: zipkin(n, "shop"), 500),
    Input("jaeger", THRIFT, lambda n: thrift(n, 8), 500),
    Input("faro", COLLECT, lambda n: faro(n, json.dumps({"message": LINE})), 100),
    Input("syslog", STREAM, lambda n: f"<13>1 - host app - - - {LINE}\n".encode() * n, 1000),
]
WORST = [
    Input("otlp: records share 100 kB", LOGS, lambda n: otlp(record(b"x") * n, LONG), 20_000),
    Input("otlp: spans share 100 kB", TRACES, lambda n: otlp(spans(n), LONG), 20_000),
    Input("otlp: empty records", LOGS, lambda n: otlp(b"\x12\0" * n), 10_000_000),
    Input(
        "otlp: JSON of small objects",
        LOGS,
        lambda n: otlp(record(b'{"a":[' + b'{"a":1},' * n + b"1]}")),
        2_000_000,
    ),
    Input("loki: short lines", RAW, lambda n: b"1234567\n" * n, 12_000_000),
    Input("loki: long lines", RAW, lambda n: (LONG + b"\n") * n, 1000),
    Input(
        "loki: empty entries",
        PUSH,
        lambda n: field(1, field(1, b'{a="b"}'), b"\x12\0" * n),
        16_000_000,
    ),
    Input("remote write: samples share 100 kB", SAMPLES, lambda n: series(LONG, n), 20_000),
    Input("remote write: empty labels", SAMPLES, lambda n: field(1, b"\x0a\0" * n), 8_000_000),
    Input("pyroscope: profiles share 100 kB", PROFILES, lambda n: profiles(n, LONG, b"x"), 20_000),
    Input("pyroscope: empty profiles", PROFILES, lambda n: field(1, b"\x12\0" * n), 10_000_000),
    Input(
        "pyroscope: one large profile", PROFILES, lambda n: profiles(1, b"cpu", bytes(n)), 63 * MIB
    ),
    Input("zipkin: a service for each span", SPANS, lambda n: zipkin(n, "{}"), 250_000),
    Input("jaeger: scopes share 200 kB", THRIFT, lambda n: thrift(n, 0, LONG * 2), 10_000),
    Input("jaeger: tags of one span", THRIFT, lambda n: thrift(1, n), 1_400_000),
    Input("faro: empty logs", COLLECT, lambda n: faro(n, "{}"), 1_700_000),
    Input("faro: logs share 100 kB", COLLECT, lambda n: faro(n, "{}", LONG.decode()), 20_000),
    Input("syslog: a line without an end", STREAM, lambda n: b"<13>" + b"a" * n, 16 * MIB),
]


@functools.cache
def page(series: int) -> bytes:
    return gzip.compress(b"".join(b"a%x 1\n" % number for number in range(series)), 1)


class Sink(Quiet):
    def do_GET(self) -> None:
        self.answer(
            200, page(int(self.path[1:])), Content_Encoding="gzip", Content_Type="text/plain"
        )

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.answer(200)


def send(route: Route, body: bytes) -> int:
    """Returns the status of the answer. A stream that the agent has read to its end counts as 200."""
    if route == STREAM:
        with socket.create_connection(("127.0.0.1", route.port), timeout=300) as stream:
            stream.sendall(body)
            stream.shutdown(socket.SHUT_WR)
            stream.recv(1)
        return 200
    connection = http.client.HTTPConnection("127.0.0.1", route.port, timeout=300)
    try:
        connection.request(
            "POST",
            route.path,
            body,
            {"Content-Type": route.content_type, "Content-Encoding": route.encoding},
        )
        return connection.getresponse().status
    finally:
        connection.close()


def memory_mib(agent: Agent, name: str) -> float:
    return (
        int(
            pathlib.Path(f"/proc/{agent.process().pid}/status")
            .read_text()
            .split(f"{name}:")[1]
            .split()[0]
        )
        / 1024
    )


def settle(agent: Agent) -> None:
    """Waits until the agent has sent everything, and makes the kernel forget the peak of its memory."""
    wait_until(
        "the agent is idle",
        lambda: (
            agent.total("alloy_memory_budget_used_bytes")
            == agent.total("alloy_wal_lag_records")
            == 0
        ),
        120,
    )
    pathlib.Path(f"/proc/{agent.process().pid}/clear_refs").write_text("5")


def check_alive(name: str, other: Agent, peak_mib: float) -> None:
    if "a member is down" in other.said():
        fail(f"{name}: the other member took the agent for dead")
    if peak_mib > LIMIT_MIB:
        fail(f"{name}: the agent took {peak_mib:.0f} MiB")


def flood(agent: Agent, other: Agent, worst: Input) -> None:
    usual = next(usual for usual in USUAL if usual.route.port == worst.route.port)
    bodies, normal = (
        [worst.body(worst.items >> halvings) for halvings in range(SIZES)],
        usual.body(usual.items // 10 + 1),
    )
    settle(agent)
    begun, served, slowest_s, ready_s = time.monotonic(), collections.Counter[int](), 0.0, 0.0
    with ThreadPoolExecutor(SENDERS) as pool:
        sending = [
            pool.submit(send, worst.route, bodies[sender % SIZES]) for sender in range(SENDERS)
        ]
        while not served or not all(one.done() for one in sending):
            asked = time.monotonic()
            agent.get("/-/ready")
            answered = time.monotonic()
            served[send(usual.route, normal)] += 1
            ready_s, slowest_s = (
                max(ready_s, answered - asked),
                max(slowest_s, time.monotonic() - answered),
            )
            time.sleep(0.2)
    answers = collections.Counter(one.result() for one in sending)
    took_s = time.monotonic() - begun
    wait_until(
        "the agent has sent everything", lambda: agent.total("alloy_wal_lag_records") == 0, 120
    )
    members_agree([agent, other])
    peak = memory_mib(agent, "VmHWM")
    say(
        f"{worst.name}: {dict(sorted(answers.items()))} in {took_s:.1f} s, {peak:.0f} MiB; "
        f"normal sender {dict(served)} within {slowest_s:.2f} s, ready within {ready_s:.2f} s"
    )
    check_alive(worst.name, other, peak)
    if set(served) - {200, 202, 204}:
        fail(f"{worst.name}: the normal sender was refused")
    if set(answers) - {200, 202, 204, 400, 413, 429, 503}:
        fail(f"{worst.name}: a sender got a wrong answer")


def measure(agent: Agent, usual: Input) -> None:
    results = []
    for items in (usual.items, 10 * usual.items):
        body = usual.body(items)
        settle(agent)
        before, begun = memory_mib(agent, "VmRSS"), time.monotonic()
        if (status := send(usual.route, body)) >= 300:
            fail(f"{usual.name}: {items} items got status {status}")
        results.append(
            f"{items} items {1000 * (time.monotonic() - begun):.0f} ms, +{memory_mib(agent, 'VmHWM') - before:.1f} MiB"
        )
    say(f"{usual.name}: {'; '.join(results)}")


def scrape_large_pages(agent: Agent, other: Agent) -> None:
    sizes = [PAGE_SERIES >> sender % SIZES for sender in range(SENDERS)] + [10]
    for size in sizes:
        page(size)
    targets = ", ".join(
        f'{{__address__ = "127.0.0.1:{SINK}", __metrics_path__ = "/{size}", instance = "{number}"}}'
        for number, size in enumerate(sizes)
    )
    settle(agent)
    agent.write(
        CONFIG
        + f'prometheus.scrape "a" {{ targets = [{targets}]; scrape_interval = "10s"; forward_to = [prometheus.remote_write.a.receiver] }}'
    )
    agent.get("/-/reload")
    time.sleep(30)
    facts = {
        key["name"]: key["fact"]
        for key in agent.json("/api/v0/cluster/ownership?facts=true")["keys"]
    }
    up = {name.rpartition("/")[2] for name, fact in facts.items() if fact and "error" not in fact}
    peak = memory_mib(agent, "VmHWM")
    say(f"scrapes: pages of {sorted(map(int, up))} series are up, {peak:.0f} MiB")
    members_agree([agent, other])
    check_alive("scrapes", other, peak)
    if "10" not in up:
        fail("the normal page was not scraped")


@contextlib.contextmanager
def started_with_limit(agent: Agent) -> Iterator[None]:
    """Starts the agent in a new control group below the test's own. Only version 1 allows that beside other processes."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    own = next(
        (
            pathlib.Path(f"/sys/fs/cgroup/memory{line.split(':', 2)[2]}")
            for line in lines
            if ":memory:" in line
        ),
        None,
    )
    if own is None:
        say("there is no control group of version 1 for memory, so the agent gets a flag")
        agent.flags.append(f"--memory.budget={LIMIT_MIB // 2}MiB")
        start(agent)
        yield
        return
    group = own / f"alloy-{time.time_ns()}"
    group.mkdir()
    (group / "memory.limit_in_bytes").write_text(str(LIMIT_MIB * MIB))
    (group / "cgroup.procs").write_text("0")
    agent.launch()
    (own / "cgroup.procs").write_text("0")
    try:
        wait_until(
            "the agent's budget is half of its limit",
            lambda: agent.total("alloy_memory_budget_bytes") == LIMIT_MIB * MIB // 2,
        )
        yield
    finally:
        agent.kill()
        group.rmdir()


def test() -> None:
    serve(Sink, SINK)
    agent, other = cluster(["one", "two"], CONFIG)
    other.config = ""
    start(other)
    with started_with_limit(agent):
        members_agree([agent, other])
        send_all(agent, other)


def send_all(agent: Agent, other: Agent) -> None:
    for usual in USUAL:
        if OPTIONS.only in usual.name:
            measure(agent, usual)
    for worst in WORST:
        if OPTIONS.only in worst.name:
            flood(agent, other, worst)
    if OPTIONS.only == "scrapes":
        scrape_large_pages(agent, other)


if __name__ == "__main__":
    main(
        test,
        f"OK: the agent stayed below {LIMIT_MIB} MiB and a member, and served the normal sender.",
        only="",
    )
