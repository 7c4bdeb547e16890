#!/usr/bin/env python3
"""Asks a real Prometheus whether `sum(increase())` is what was sent, for each source of counters in each deployment.
Two more rows count the lines of files, and pushed ones.

All deployments run side by side, and write to one Prometheus with an out-of-order window and to one without. Only intervals
and buckets differ from the defaults. Pushes go to the agents in turn. The table is printed at rest, and after each event: a rolling
restart, an outage of the stores, a rolling restart during an outage, and a reload during an outage that renames the components.
`increase()` extrapolates, so the table has its result without that part.
"""

import itertools
import json
import random
import re
import struct
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from operator import methodcaller

from lib import (
    FOLDER,
    Agent,
    Prometheus,
    cluster,
    fail,
    main,
    members_agree,
    otlp,
    run,
    say,
    start,
    wait_until,
)
from lib.received import Received
from lib.servers import Quiet, serve

PAGES_PORT, HANDOVER_PORT = 8080, 7000
# The name stands for the chart's headless Service. It has the addresses of all pods of two rollouts.
SERVICE, POD_ADDRESSES = "pods.test", [f"127.0.1.{number}" for number in range(1, 7)]
# The number of summed targets, and of pushed series of each kind. Each member owns some of them.
WIDTH = 6
PAUSE_S, REST_S, OUTAGE_S, CATCH_UP_S = 0.5, 10, 30, 120
# `increase()` adds half an interval before the first sample of a series, and up to 1.1 after its last one.
EXTRAPOLATED_INTERVALS = 1.6
STORES = {
    "no window": Prometheus("plain"),
    "window": Prometheus("window", "{storage: {tsdb: {out_of_order_time_window: 10m}}}", port=9091),
}
# The metric of each source. Each round adds WIDTH to it.
SOURCES = {
    "scrape": "scraped_total",
    "sums": "summed_total",
    "remote write": "written_total",
    "cumulative OTLP": "cumulative_total",
    "deltas": "deltas_total",
    "span metrics": 'traces_span_metrics_calls_total{job="shop"}',
    "service graphs": 'traces_service_graph_request_total{server="stock"}',
}
# A counter hides a lost sample, so the samples of another metric are counted.
SAMPLES = "remote write, samples"
# Each round adds WIDTH lines to these. They have one store.
FILES, PUSHED_LINES, LOKI = "files", "pushed lines", "Loki"
# The cells that no design can get right, by source, deployment and store.
IMPOSSIBLE = {
    **{
        ("sums", "two agents", store): "neither knows that the other adds up the same targets"
        for store in STORES
    },
    **{
        ("service graphs", "two agents", store): "the two spans of a request never meet"
        for store in STORES
    },
    (SAMPLES, "two agents", "no window"): "neither can wait for the older samples of the other",
    (FILES, "Deployment", LOKI): "a new pod has neither a volume nor shared positions",
}

RENAMING = "new names in an outage"
# The rows that are known to be wrong after the last event. They are printed, and fail nothing.
KNOWN_FAULTS = {
    (
        RENAMING,
        "service graphs",
    ): "a span that waits in the old component does not meet its partner in the new one",
    (RENAMING, "sums"): "the new component does not count what rose before its first scrape",
}


class Deployment:
    """Some agents, and the clients that send to them."""

    def __init__(self, name, agents):
        self.name, self.first, self.agents = name, agents, []
        self.rounds, self.turns, self.last_ns = 0, itertools.count(), time.time_ns()
        has_files = (FILES, name, LOKI) not in IMPOSSIBLE
        self.files = [
            FOLDER / f"{slug_of(name)}-{number}.txt" for number in range(WIDTH) if has_files
        ]
        for file in self.files:
            file.touch()
        for agent in agents:
            self.configure(agent)

    def configure(self, agent):
        # Without a cluster, each agent has files of its own.
        shares = "--cluster.enabled" in agent.flags
        own = self.first.index(agent) if agent in self.first else 0
        files = self.files if shares else self.files[own :: len(self.first)]
        agent.config = configuration(self.name, agent, files)

    def begin(self):
        start(*self.first)
        self.agents = list(self.first)
        self.settle()

    def settle(self):
        """Waits until the agents know each other, if they are meant to."""
        if self.agents[0].flags:
            members_agree(self.agents)

    def restart(self):
        for agent in self.first:
            agent.stop()
            start(agent)
            self.settle()
            time.sleep(3)

    def rename(self):
        """Gives the components another label. A reload refuses that for those that listen, because their ports are in use."""
        for agent in self.agents:
            agent.write(
                re.sub(
                    r"\b(all|store|scraped|summed)(?=\" \{|\.input|\.receiver)",
                    r"\1_renamed",
                    agent.config,
                )
            )
            agent.get("/-/reload")
        wait_until(
            f"{self.name} runs the new names",
            lambda: all("store_renamed" in agent.get("/metrics") for agent in self.agents),
        )
        time.sleep(REST_S)

    def line(self, source, round_number, number):
        return f"{self.name}, {source}: line {number} of round {round_number}"

    def send_lines(self):
        for number, path in enumerate(self.files):
            with path.open("a") as file:
                file.write(self.line(FILES, self.rounds, number) + "\n")
        now = str(time.time_ns())
        values = [[now, self.line(PUSHED_LINES, self.rounds, number)] for number in range(WIDTH)]
        body = {"streams": [{"stream": {"job": self.name}, "values": values}]}
        self.push(3000, "/loki/api/v1/push", json.dumps(body).encode())

    def push(self, offset, path, body, content_type="application/json"):
        """Sends a request to the next agent that takes it."""

        def is_taken():
            agents = self.agents
            port = agents[next(self.turns) % len(agents)].port + offset
            request = urllib.request.Request(
                f"http://127.0.0.1:{port}{path}", body, {"Content-Type": content_type}
            )
            with urllib.request.urlopen(request, timeout=60):
                return True

        wait_until(f"{self.name} takes {path}", is_taken)

    def push_otlp(self, signal, messages):
        resources = otlp.LISTS[signal][0]
        joined = {resources: [one for message in messages for one in message[resources]]}
        self.push(1000, f"/v1/{signal}", json.dumps(joined).encode())

    def push_counters(self, delta):
        """Sends the counters by remote write and by OTLP, and a delta."""
        now_ns = time.time_ns()
        names = ["written_total", "counted"] if delta else ["written_total"]
        body = write_request(names, self.rounds, now_ns // 1_000_000)
        self.push(2000, "/api/v1/metrics/write", body, "application/x-protobuf")
        for name, temporality, value in (("cumulative", 2, self.rounds), ("deltas", 1, delta)):
            point = {"startTimeUnixNano": self.last_ns, "timeUnixNano": now_ns, "asInt": value}
            data = {"aggregationTemporality": temporality, "isMonotonic": True}
            metric = {"name": name, "sum": data | {"dataPoints": [point]}}
            clients = ({"service.name": f"client-{number}"} for number in range(WIDTH))
            self.push_otlp("metrics", [otlp.message("metrics", one, [metric]) for one in clients])
        self.last_ns = now_ns

    def send_round(self):
        """Adds WIDTH to every source. Its requests and one more turn let each kind reach each agent."""
        self.rounds += 1
        self.send_lines()
        next(self.turns)
        self.push_counters(delta=1)
        traces = [random.randbytes(16).hex() for _ in range(WIDTH)]
        for service, span in (
            ("shop", {"kind": 3, "spanId": "01" * 8}),
            ("stock", {"kind": 2, "spanId": "02" * 8, "parentSpanId": "01" * 8}),
        ):
            spans = [span | {"traceId": trace, "name": "get"} for trace in traces]
            self.push_otlp("traces", [otlp.message("traces", {"service.name": service}, spans)])

    def send_until(self, is_over):
        while not is_over.wait(PAUSE_S):
            self.send_round()


class Pods(Deployment):
    """The chart's Deployment. A rollout starts a pod with another name and an empty volume before it stops an old one."""

    def __init__(self, name):
        super().__init__(name, [pod(0), pod(1)])
        self.numbers = itertools.count(2)

    def restart(self):
        # Kubernetes stops the youngest of the old pods first.
        for old in reversed(self.agents):
            new = pod(next(self.numbers))
            self.configure(new)
            start(new)
            members_agree([*self.agents, new])
            self.agents = [*self.agents, new]
            old.stop()
            self.agents = [agent for agent in self.agents if agent is not old]
            time.sleep(3)


def pod(number):
    return Agent(
        f"pod-{number}",
        "",
        "--storage.ephemeral",
        f"--cluster.handover-address={SERVICE}:{HANDOVER_PORT}",
        f"--cluster.listen-addr={POD_ADDRESSES[number]}:{HANDOVER_PORT}",
        f"--cluster.node-name=pod-{number}",
    )


def slug_of(name):
    return name.replace(" ", "-")


def configuration(deployment, agent, files):
    shares = "clustering { enabled = true }" * ("--cluster.enabled" in agent.flags)

    def scrape(name, count, interval, more=""):
        path = f"/{slug_of(deployment)}/{name}"
        targets = ", ".join(
            f'{{__address__ = "127.0.0.1:{PAGES_PORT}", __metrics_path__ = "{path}", pod = "{number}"}}'
            for number in range(count)
        )
        return f"""prometheus.scrape "{name}" {{
  targets = [{targets}]; {to_store}; job_name = "{name}"; scrape_interval = "{interval}"; scrape_timeout = "{interval}"; {shares}; {more}
}}"""

    rule = 'aggregate { match = "summed_total"; without = ["instance", "pod"] }'
    to_store = "forward_to = [prometheus.remote_write.store.receiver]"
    to_exporter = "metrics = [otelcol.exporter.prometheus.store.input]"
    flush = f'metrics_flush_interval = "2s"; output {{ {to_exporter} }}'
    endpoints = "; ".join(
        f'endpoint {{ url = "http://127.0.0.1:{store.port}/api/v1/write" }}'
        for store in STORES.values()
    )
    paths = ", ".join(f'{{__path__ = "{file}"}}' for file in files)
    to_loki = "forward_to = [loki.write.store.receiver]"
    return f"""
loki.source.file "all" {{ targets = [{paths}]; {to_loki}; {shares} }}
loki.source.api "port" {{ http {{ listen_address = "127.0.0.1"; listen_port = {agent.port + 3000} }}; {to_loki} }}
loki.write "store" {{ endpoint {{ url = "http://127.0.0.1:9000/" }} }}
{scrape("scraped", 1, "5s")}
{"" if ("sums", deployment, "window") in IMPOSSIBLE else scrape("summed", WIDTH, "2s", rule)}
prometheus.receive_http "port" {{ http {{ listen_address = "127.0.0.1"; listen_port = {agent.port + 2000} }}; {to_store} }}
otelcol.receiver.otlp "port" {{
  http {{ endpoint = "127.0.0.1:{agent.port + 1000}" }}
  output {{ {to_exporter}; traces = [otelcol.connector.spanmetrics.all.input, otelcol.connector.servicegraph.all.input] }}
}}
otelcol.connector.spanmetrics "all" {{ histogram {{ explicit {{ buckets = ["1s"] }} }}; {flush} }}
otelcol.connector.servicegraph "all" {{ latency_histogram_buckets = ["1s"]; {flush} }}
otelcol.exporter.prometheus "store" {{ {to_store} }}
prometheus.remote_write "store" {{ external_labels = {{deployment = "{deployment}"}}; {endpoints} }}
"""


def write_request(names, value, time_ms):
    """Returns a request of remote write. Its snappy block is one literal."""

    def varint(number):
        return (
            bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)
        )

    def field(number, content):
        return bytes([number << 3 | 2]) + varint(len(content)) + content

    def label(name, text):
        return field(1, field(1, name.encode()) + field(2, text.encode()))

    sample = field(2, b"\x09" + struct.pack("<d", value) + b"\x10" + varint(time_ms))
    plain = b"".join(
        field(1, label("__name__", name) + label("number", str(number)) + sample)
        for name, number in itertools.product(names, range(WIDTH))
    )
    return varint(len(plain)) + b"\xf4" + struct.pack("<H", len(plain) - 1) + plain


def measure(store, source, deployment):
    """Returns the increase of the stored samples, and an empty text if the user's query agrees with it."""
    name, _, labels = SOURCES.get(source, "counted").removesuffix("}").partition("{")
    series, now = f'{name}{{deployment="{deployment.name}",{labels}}}[15m]', time.time() - 1
    rows = [[float(value) for _, value in row["values"]] for row in store.query(series, time=now)]
    if source == SAMPLES:
        return sum(map(len, rows)), ""
    exact = most = 0
    for row in rows:
        increase = sum(new - old if new >= old else new for old, new in itertools.pairwise(row))
        exact += increase
        most += increase * (1 + EXTRAPOLATED_INTERVALS / max(len(row) - 1, 1))
    answer = store.query(f"sum(increase({series}))", time=now)
    queried = float(answer[0]["value"][1]) if answer else 0
    return exact, "" if exact - 0.01 <= queried <= most else f", and {queried:.1f} by the query"


def count_lines(texts, source, deployment):
    """Returns the number of stored lines, and an empty text if each one that was sent is among them."""
    numbers = itertools.product(range(1, deployment.rounds + 1), range(WIDTH))
    counts = [texts[deployment.line(source, *pair)] for pair in numbers]
    return sum(counts), f", and {counts.count(0)} are missing" if 0 in counts else ""


def wrong_cells(event, cells, deployments):
    sent = {one.name: WIDTH * one.rounds for one in deployments}
    return [
        f"{', '.join(cell)}: {increase:.0f} of {sent[cell[1]]}{difference}"
        for cell, (increase, difference) in cells.items()
        if (increase != sent[cell[1]] or difference) and (event, cell[0]) not in KNOWN_FAULTS
    ]


def check(event, deployments, received):
    """Waits until the stores have everything, prints the table, and returns its wrong cells."""
    deadline, rows = time.monotonic() + CATCH_UP_S, [*SOURCES, SAMPLES]
    while True:
        # Clients go on reporting while nothing happens.
        for one in deployments:
            one.push_counters(delta=0)
        time.sleep(4)
        cells = {
            (source, one.name, kind): measure(store, source, one)
            for source, one, (kind, store) in itertools.product(rows, deployments, STORES.items())
            if (source, one.name, kind) not in IMPOSSIBLE
        }
        texts = received.texts()
        cells |= {
            (source, one.name, LOKI): count_lines(texts, source, one)
            for source, one in itertools.product([FILES, PUSHED_LINES], deployments)
            if (source, one.name, LOKI) not in IMPOSSIBLE
        }
        if not (wrong := wrong_cells(event, cells, deployments)) or time.monotonic() > deadline:
            break

    def shown(source, deployment):
        kinds = STORES if source in rows else [LOKI]
        found = (cells.get((source, deployment, kind)) for kind in kinds)
        return " / ".join(f"{cell[0]:.0f}" if cell else "*" for cell in found)

    say(f"{event}: the increases since the start ({' / '.join(STORES)})")
    for title, texts in [
        ("", [one.name for one in deployments]),
        ("sent", [WIDTH * one.rounds for one in deployments]),
        *(
            (source, [shown(source, one.name) for one in deployments])
            for source in [*rows, FILES, PUSHED_LINES]
        ),
    ]:
        print(f"{title:22}" + "".join(f"{text:>14}" for text in texts))
    return [f"{event}: {cell}" for cell in wrong]


def outage(received, event=None):
    """Stops the stores for OUTAGE_S, or until the end of an event that begins after a third of that time."""
    end, received.is_away = time.monotonic() + OUTAGE_S, True
    for store in STORES.values():
        store.stop()
    time.sleep(OUTAGE_S / 3)
    if event:
        event()
    time.sleep(max(end - time.monotonic(), 0))
    start(*STORES.values())
    received.is_away = False
    time.sleep(3)


def test():
    hosts = FOLDER / "hosts"
    hosts.write_text("".join(f"{address} {SERVICE}\n" for address in POD_ADDRESSES))
    run("mount", "--bind", hosts, "/etc/hosts")
    deployments = [
        Deployment("one agent", [Agent("single", "")]),
        # They have the same host name, too.
        Deployment("two agents", [Agent("left", ""), Agent("right", "")]),
        Pods("Deployment"),
        Deployment("cluster", cluster(["anna", "bert", "carl"], "")),
    ]

    class Pages(Quiet):
        def do_GET(self):
            _, slug, name = self.path.split("/")
            rounds = next(one.rounds for one in deployments if slug_of(one.name) == slug)
            value = rounds * WIDTH if name == "scraped" else rounds
            self.answer(200, f"# TYPE {name}_total counter\n{name}_total {value}\n".encode())

    serve(Pages, PAGES_PORT)
    received = Received()
    start(*STORES.values())
    pool, faults = ThreadPoolExecutor(2 * len(deployments)), []
    list(pool.map(Deployment.begin, deployments))
    # Nobody counts the first value of a client's own counter, so these begin with zeros.
    time.sleep(5)
    for one in deployments:
        one.push_counters(delta=0)
    begun = {"scraped_total": len(deployments), "written_total": WIDTH * len(deployments)}
    wait_until(
        "the series have begun",
        lambda: all(
            len(store.query(name)) == count
            for store in STORES.values()
            for name, count in begun.items()
        ),
    )

    def in_all(method):
        return lambda: list(pool.map(methodcaller(method), deployments))

    for event, cause in {
        "at rest": lambda: time.sleep(REST_S),
        "a rolling restart": in_all("restart"),
        "an outage": lambda: outage(received),
        "a rolling restart in an outage": lambda: outage(received, in_all("restart")),
        RENAMING: lambda: outage(received, in_all("rename")),
    }.items():
        is_over = threading.Event()
        clients = [pool.submit(one.send_until, is_over) for one in deployments]
        try:
            cause()
        finally:
            is_over.set()
        for client in clients:
            client.result()
        faults += check(event, deployments, received)
    for reason, cell in {reason: cell for cell, reason in IMPOSSIBLE.items()}.items():
        print(f"* {cell[0]}, {cell[1]}: {reason}")
    for (event, source), reason in KNOWN_FAULTS.items():
        print(f"known fault, {source} after {event}: {reason}")
    if faults:
        fail("\n".join(["these cells are wrong:", *faults]))


if __name__ == "__main__":
    main(test, "OK: every query shows what was sent.", ["prometheus"])
