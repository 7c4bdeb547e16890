#!/usr/bin/env python3
"""Two real clients of StatsD send over UDP, TCP and a Unix socket to the members of a cluster in turn. The store must have the sums."""

import socket
import time

from lib import FOLDER, Prometheus, cluster, fail, main, members_agree, start, wait_until
from lib.databases import expect_lines, write_file
from lib.tools import restart_with

restart_with("statsd", ["statsd==4.0.1", "datadog==0.56.0"])

import statsd
from datadog.dogstatsd.base import DogStatsd

MAPPINGS = """
mappings:
  - match: shop.*.latency
    name: shop_latency_seconds
    labels: {page: $1}
    observer_type: histogram
    histogram_options: {buckets: [0.1, 1]}
"""
STORE = Prometheus()
MEMBERS = cluster(["a", "b", "c"], "")
ROUNDS = 300
# The increase of a series is its last value, if it has begun with a zero.
EXPECTED = {
    "shop_orders": 2 * ROUNDS,
    "shop_rare_errors": 1,
    "shop_over_tcp": ROUNDS,
    'shop_latency_seconds_bucket{page="cart",le=~"1(.0)?"}': ROUNDS,
    'dog_requests{status="200",env="test"}': ROUNDS,
    "dog_over_socket": ROUNDS,
    "dog_size_sum": 5 * ROUNDS,
}


def configure(number: int) -> None:
    MEMBERS[number].config = f"""
prometheus.exporter.statsd "all" {{
  listen_udp = "127.0.0.1:{9125 + number}"; listen_tcp = "127.0.0.1:{9125 + number}"; listen_unixgram = "{FOLDER}/{number}.sock"
  mapping_config_path = "{FOLDER}/mappings.yaml"; relay_addr = "127.0.0.1:8125"
}}
prometheus.scrape "all" {{
  targets = prometheus.exporter.statsd.all.targets; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "1s"; scrape_timeout = "1s"; clustering {{ enabled = true }}
}}
{STORE.component}"""


def send(number: int) -> None:
    """Sends a third of everything to one member."""
    port = 9125 + number
    plain = statsd.StatsClient("127.0.0.1", port, prefix="shop")
    stream = statsd.TCPStatsClient("127.0.0.1", port, prefix="shop")
    dog = DogStatsd(
        "127.0.0.1", port, namespace="dog", constant_tags=["env:test"], container_id="c1"
    )
    local = DogStatsd(socket_path=f"{FOLDER}/{number}.sock", namespace="dog", socket_timeout=5)
    for _ in range(ROUNDS // len(MEMBERS)):
        with plain.pipeline() as packet:
            packet.incr("orders", 2)
            packet.timing("cart.latency", 250)
            packet.gauge("level", -5)
        stream.incr("over_tcp")
        dog.increment("requests", tags=["status:200"])
        dog.histogram("size", 5)
        local.increment("over_socket")
        time.sleep(0.002)
    if number == 0:
        plain.incr("rare_errors")
    stream.close()


def increases() -> dict[str, float]:
    def increase(series: str) -> float:
        rows = STORE.query(f"sum(max_over_time({series}[10m]) - min_over_time({series}[10m]))")
        return float(rows[0]["value"][1]) if rows else 0

    return {series: increase(series) for series in EXPECTED}


def test() -> None:
    write_file(FOLDER / "mappings.yaml", MAPPINGS)
    relay = socket.socket(type=socket.SOCK_DGRAM)
    relay.bind(("127.0.0.1", 8125))
    for number in range(len(MEMBERS)):
        configure(number)
    start(STORE, *MEMBERS)
    members_agree(MEMBERS)
    for number in range(len(MEMBERS)):
        send(number)
    wait_until(f"the store has the sums {EXPECTED}", lambda: increases() == EXPECTED)
    # The lines of the other sockets may come first.
    packet = b"shop.orders:2|c\nshop.cart.latency:250.000000|ms\nshop.level:0|g\nshop.level:-5|g"
    if not any(relay.recv(2000) == packet for _ in range(100)):
        fail("the relay has not got a whole packet")
    first = MEMBERS[0]
    with socket.create_connection(("127.0.0.1", 9125)) as connection:
        connection.sendall(b"split:1")
        time.sleep(1.5)
        connection.sendall(b"2|c\n" + b"x" * 300_000 + b":1|c\nafter:1|c")
    wait_until(
        "the last line is taken",
        lambda: "\nafter 1" in first.page("prometheus.exporter.statsd.all"),
    )
    lines = [
        "split 12$",
        "shop_level -5$",
        "!x",
        'statsd_exporter_sample_errors_total{reason="too_long_line"} 1$',
    ]
    expect_lines("lines in parts", first.page("prometheus.exporter.statsd.all"), *lines)
    write_file(FOLDER / "mappings.yaml", MAPPINGS + "  - {match: other, name: renamed}\n")
    wait_until(
        "the changed file is read",
        lambda: "loaded_mappings 2" in first.page("prometheus.exporter.statsd.all"),
    )
    # A kill leaves the file of the Unix socket.
    first.kill()
    start(first)
    send(0)
    wait_until(
        "the socket works again",
        lambda: "\ndog_over_socket 100" in first.page("prometheus.exporter.statsd.all"),
    )


if __name__ == "__main__":
    main(test, "OK: the store has the sums of what was sent.", ["prometheus"])
