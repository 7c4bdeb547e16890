#!/usr/bin/env python3
"""Three members send raw series and their sums to a real Prometheus with its defaults. The raw samples are the oracle.

The pods of 40 services are replaced all the time. The cluster goes through a rolling restart, a
scale to five and back, and an outage; then one member is killed. With ALLOY_TEST_VMAGENT, vmagent
sums the same pods and restarts once. `--pods=2000` needs an optimized agent.

A single agent then sums native histograms through a restart.
"""

import asyncio
import dataclasses
import ipaddress
import itertools
import json
import os
import struct
import threading
import time

from lib import (
    FOLDER,
    OPTIONS,
    Agent,
    Program,
    Prometheus,
    cluster,
    fail,
    find,
    main,
    members_agree,
    say,
    start,
    wait_until,
)
from lib.servers import Quiet, serve

SERVICES, INTERVAL_S, PORT, NATIVE_PORT = 40, 5, 8080, 8081
BOUNDS = ("0.1", "0.25", "0.5", "1.0", "+Inf")
ADDRESSES = (str(ipaddress.IPv4Address("127.2.0.1") + offset) for offset in itertools.count())
STORE = Prometheus()
CONFIG = f"""
discovery.file "pods" {{ files = ["{FOLDER}/pods.json"] }}
prometheus.scrape "pods" {{
  targets = discovery.file.pods.targets; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "{INTERVAL_S}s"; scrape_timeout = "{INTERVAL_S}s"
  clustering {{ enabled = true; group_by = ["service"] }}
  aggregate {{ match = `{{__name__=~"app_.+"}}`; without = ["instance", "pod"]; keep_raw = true }}
}}
prometheus.remote_write "store" {{ endpoint {{ url = "http://127.0.0.1:9090/api/v1/write" }} }}
"""


class Work:
    """The seconds for which the pods have had requests. It stands still while totals are compared."""

    def __init__(self):
        self.done_s, self.since = 0.0, time.monotonic()

    def seconds(self):
        return self.done_s + (time.monotonic() - self.since if self.since else 0)

    def pause(self):
        self.done_s, self.since = self.seconds(), None
        time.sleep(3 * INTERVAL_S + 2)

    def resume(self):
        self.since = time.monotonic()


WORK = Work()


@dataclasses.dataclass
class Pod:
    service: int
    started_s: float

    def page(self):
        count = int((WORK.seconds() - self.started_s) * (10 + self.service))
        # Services with a higher number are slower.
        shares = [(rank / len(BOUNDS)) ** (0.2 + self.service / 10) for rank in range(1, 6)]
        lines = [
            f"# TYPE app_requests_total counter\napp_requests_total {count}",
            "# TYPE app_ready gauge\napp_ready 1",
            "# TYPE app_seconds histogram",
            *(
                f'app_seconds_bucket{{le="{bound}"}} {int(count * share)}'
                for bound, share in zip(BOUNDS, shares, strict=True)
            ),
            f"app_seconds_sum {count / 4}\napp_seconds_count {count}\n",
        ]
        return "\n".join(lines).encode()


PODS, LISTED = {}, []


class Pages(asyncio.Protocol):
    """One thread answers for all pods. With a thread for each connection, Python is too slow."""

    def connection_made(self, transport):
        self.transport, self.request = transport, b""

    def data_received(self, data):
        self.request += data
        if self.request.endswith(b"\r\n\r\n"):
            self.request = b""
            page = PODS[self.transport.get_extra_info("sockname")[0]].page()
            head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\n"
            self.transport.write(f"{head}Content-Length: {len(page)}\r\n\r\n".encode() + page)


def serve_pods():
    loop = asyncio.new_event_loop()
    loop.run_until_complete(loop.create_server(Pages, "0.0.0.0", PORT, backlog=4096))
    threading.Thread(target=loop.run_forever, daemon=True).start()


def add_pod(service, age_s):
    address = next(ADDRESSES)
    PODS[address] = Pod(service, WORK.seconds() - age_s)
    LISTED.append(address)


def list_pods():
    groups = [
        {
            "targets": [f"{address}:{PORT}"],
            "labels": {"service": str(PODS[address].service), "pod": address},
        }
        for address in LISTED
    ]
    (FOLDER / "pods.new").write_text(json.dumps(groups))
    os.replace(FOLDER / "pods.new", FOLDER / "pods.json")


def replace_pods():
    """Replaces the oldest half percent of the pods every 5 s, and restarts as many in place."""
    while True:
        time.sleep(5)
        if WORK.since:
            for place in range(len(LISTED) // 200):
                add_pod(PODS[LISTED.pop(0)].service, 0)
                PODS[LISTED[len(LISTED) // 2 + place]].started_s = WORK.seconds()
            list_pods()


def increase(selector, since):
    """Returns the increases of the stored samples, without the extrapolation of `increase()`."""
    total = 0
    for row in STORE.query(f"{selector}[{int(time.time() - since)}s]"):
        values = [float(value) for _, value in row["values"]]
        total += sum(now - last if now >= last else now for last, now in itertools.pairwise(values))
    return total


def totals(since, metric="app_requests_total"):
    return increase(f'{metric}{{job!="vm"}}', since), increase(f"{metric}:sum", since)


def vmagent():
    (FOLDER / "vm.yml").write_text(f"""
scrape_configs:
- job_name: vm
  scrape_interval: {INTERVAL_S}s
  file_sd_configs: [{{files: [{FOLDER}/pods.json]}}]
  metric_relabel_configs: [{{action: keep, source_labels: [__name__], regex: app_requests_total}}]
""")
    rule = {"match": "app_requests_total", "interval": f"{INTERVAL_S}s", "by": ["service"]}
    (FOLDER / "sums.yml").write_text(json.dumps([{**rule, "outputs": ["total_prometheus"]}]))
    flags = [
        f"-promscrape.config={FOLDER}/vm.yml",
        "-promscrape.fileSDCheckInterval=5s",
        f"-streamAggr.config={FOLDER}/sums.yml",
        "-streamAggr.keepInput",
        "-remoteWrite.url=http://127.0.0.1:9090/api/v1/write",
        "-remoteWrite.forcePromProto",
        # Otherwise its requests overtake each other, and Prometheus refuses samples.
        "-remoteWrite.queues=1",
        "-httpListenAddr=127.0.0.1:8429",
    ]
    return Program("vmagent", ["vmagent", *flags], 8429, "/health")


def check_quiet(members):
    def shape():
        parts = STORE.query("count by (service) (app_requests_total:sum)")
        whole = sum(row["value"][1] == "1" for row in parts) / SERVICES
        targets = [member.total("prometheus_scrape_targets_gauge") for member in members]
        return whole, max(targets) / (sum(targets) / len(targets))

    time.sleep(60)
    wait_until("the load is even", lambda: shape()[1] <= 1.15, 60)
    time.sleep(2 * INTERVAL_S)
    whole, busiest = shape()
    say(
        f"quiet: {whole:.0%} of the sums have one part; the busiest member has {busiest:.2f} shares"
    )
    if whole < 0.95 or busiest > 1.15:
        fail("the services are not spread as wholes")


def change_cluster(members, extra, rival):
    for member in members:
        member.stop()
        start(member)
        members_agree(members)
        time.sleep(2 * INTERVAL_S)
    if rival:
        rival.stop()
        start(rival)
    start(*extra)
    members_agree(members + extra)
    time.sleep(4 * INTERVAL_S)
    for member in extra:
        member.stop()
    time.sleep(2 * INTERVAL_S)
    STORE.stop()
    time.sleep(4 * INTERVAL_S)
    start(STORE)
    wait_until("the backlogs are delivered", is_fresh)


def is_fresh():
    rows = STORE.query('min(timestamp({__name__=~"up|app_ready:sum",job!="vm"} >= 0))')
    return rows and time.time() - float(rows[0]["value"][1]) < 2 * INTERVAL_S


def check_totals(began):
    for metric in ("app_requests_total", "app_seconds_bucket", "app_seconds_sum"):
        raw, summed = totals(began, metric)
        say(f"{metric}: {summed:.0f} in the sums, {raw:.0f} raw: {summed / raw - 1:+.4%}")
        if abs(summed / raw - 1) > 0.001:
            fail("the sums differ by more than 0.1 %")
    window = f"{int(time.time() - began)}s"
    quantile = "histogram_quantile(0.5, sum by (service, le) (increase(app_seconds_bucket{}[{}])))"
    raw, summed = (quantile.format(suffix, window) for suffix in ("", ":sum"))
    differences = [float(row["value"][1]) for row in STORE.query(f"abs({raw} - {summed})")]
    say(f"the medians of {len(differences)} services differ by at most {max(differences):.4f} s")
    if len(differences) != SERVICES or max(differences) > float(BOUNDS[0]):
        fail("a median differs by more than the smallest bucket")


def ratios(expression, since, until):
    rows = STORE.ask("query_range", query=expression, start=since, end=until, step=1)["result"]
    return [float(value) for _, value in rows[0]["values"]]


def check_graphs(since, until, wrong_s_max):
    gauge = ratios("sum(app_ready:sum) / sum(app_ready)", since, until)
    wrong_s = sum(abs(ratio - 1) > 0.05 for ratio in gauge)
    rate = ratios(
        'sum(rate(app_requests_total:sum[1m])) / sum(rate(app_requests_total{job!="vm"}[1m]))',
        since,
        until,
    )
    say(f"the gauge is off by more than 5 % in {wrong_s} of {len(gauge)} s")
    say(f"sum(rate(…[1m])) is {min(rate):.3f} to {max(rate):.3f} times that of the raw series")
    if wrong_s > wrong_s_max:
        fail("the parts of the gauge do not add up")


def check_kill(members, began):
    before = totals(began)
    WORK.resume()
    since = time.time()
    time.sleep(2.5 * INTERVAL_S)
    owned = members[0].total("prometheus_scrape_targets_gauge") / len(LISTED)
    members[0].kill()
    time.sleep(6 * INTERVAL_S)
    worked_s = time.time() - since
    WORK.pause()
    raw, summed = (now - old for now, old in zip(totals(began), before, strict=True))
    intervals = (raw - summed) / (raw / worked_s * owned * INTERVAL_S)
    say(f"a kill: the sums lack {raw - summed:.0f}, or {intervals:.2f} intervals of that member")
    # The others take up to 4 s to notice the death.
    if not 0 <= intervals <= 1.5 + 4 / INTERVAL_S:
        fail("the kill has cost too much, or has counted something twice")
    gauge = ratios("sum(app_ready:sum) / sum(app_ready)", time.time() - 20, time.time() - 5)
    if max(gauge) > 1.05:
        fail(f"the gauges of the dead member still count: {gauge}")


def check_cluster():
    # The largest services have four times the pods of the smallest.
    weights = [1 + service % 4 for service in range(SERVICES)]
    services = [service for service, weight in enumerate(weights) for _ in range(weight)]
    for number in range(int(OPTIONS.pods)):
        add_pod(services[number % len(services)], 100_000)
    list_pods()
    serve_pods()
    agents = cluster(list("abcde"), CONFIG)
    members, rival = agents[:3], find("vmagent") and vmagent()
    began = time.time() - 1
    start(STORE, *members, *filter(None, [rival]))
    members_agree(members)
    threading.Thread(target=replace_pods, daemon=True).start()
    check_quiet(members)
    since = time.time()
    change_cluster(members, agents[3:], rival)
    until = time.time()
    WORK.pause()
    check_totals(began)
    check_graphs(since, until, 10)
    if rival:
        raw = increase('app_requests_total{job="vm"}', began)
        summed = increase('{__name__=~".+_total_prometheus"}', began)
        say(f"vmagent with one restart: {summed / raw - 1:+.2%}")
        rival.stop()
    else:
        print("NOT RUN: the comparison with vmagent; ALLOY_TEST_VMAGENT can name the program")
    check_kill(members, began)
    for program in (*members[1:], STORE):
        program.stop()


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, content):
    """Encodes a field of protobuf. A signed integer is given in its zigzag form."""
    if isinstance(content, int):
        return varint(number << 3) + varint(content)
    if isinstance(content, float):
        return varint(number << 3 | 1) + struct.pack("<d", content)
    return varint(number << 3 | 2) + varint(len(content)) + content


class NativePages(Quiet):
    """The pod /0 has the schema 0 and observations from 1 to 2, and /1 the schema 1 and 2 to 2.8."""

    schema_min = 0

    def do_GET(self):
        schema, count = max(int(self.path[1:]), self.schema_min), 1000 + int(WORK.seconds() * 10)
        span = field(1, 2 * (1 + 2 * schema)) + field(2, 1)
        histogram = field(1, count) + field(2, 2.0 * count) + field(5, 2 * schema)
        histogram += field(6, 0.001) + field(12, span) + field(13, 2 * count)
        family = field(1, b"native_seconds") + field(3, 4) + field(4, field(7, histogram))
        kind = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
        self.answer(200, varint(len(family)) + family, Content_Type=kind)


def check_native():
    serve(NativePages, NATIVE_PORT)
    flag, sends = "--enable-feature=native-histograms", "send_native_histograms = true"
    store = Prometheus("native", "{}", flag, port=9091, more=sends)
    address = f'__address__ = "127.0.0.1:{NATIVE_PORT}"'
    targets = ", ".join(f'{{{address}, __metrics_path__ = "/{n}", pod = "{n}"}}' for n in (0, 1))
    agent = Agent(
        "alone",
        f"""prometheus.scrape "pods" {{
  targets = [{targets}]; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "1s"; scrape_timeout = "1s"; scrape_native_histograms = true
  aggregate {{ match = "native_seconds"; by = [] }}
}}"""
        + store.component,
    )
    start(store, agent)
    wait_until("both pods are scraped", lambda: len(store.query("up == 1")) == 2)
    before = int(WORK.seconds() * 10)
    WORK.resume()
    time.sleep(3)
    agent.stop()
    time.sleep(2)
    start(agent)
    time.sleep(3)
    WORK.pause()
    (row,) = store.query("native_seconds[5m]")
    counts = [float(histogram["count"]) for _, histogram in row["histograms"]]
    total = sum(now - last if now >= last else now for last, now in itertools.pairwise(counts))
    expected = 2 * (int(WORK.seconds() * 10) - before)
    (median,) = store.query("histogram_quantile(0.5, sum(rate(native_seconds[5m])))")
    say(f"native histograms through a restart: {total:.0f} of {expected} observations")
    if total != expected or not 1.5 < float(median["value"][1]) < 2.5:
        fail(f"the sum of native histograms is wrong: {counts}, {median}")
    NativePages.schema_min = 1
    WORK.resume()

    def is_fine():
        (row,) = store.query("native_seconds")
        buckets = row["histogram"][1].get("buckets", [])
        return buckets and all(float(upper) < 1.5 * float(lower) for _, lower, upper, _ in buckets)

    wait_until("the sum has the finer resolution of its pods", is_fine, 20)


def test():
    check_cluster()
    check_native()


if __name__ == "__main__":
    main(test, "OK: the sums have the increases of their series.", ["prometheus"], pods="400")
