#!/usr/bin/env python3
"""Prometheus is the yardstick for partial outages: the agent and a real Prometheus scrape the same pages, and write through one faulty proxy to a real store.

Each fault has its own pages and its own queue in both senders, and all faults last for --seconds. The agent must lose no sample, be at most one
interval later, and send at most three times as many requests that fail, or 1.5 times as many beside a dead shard. Both have their default settings, except
that Prometheus retries after status 429, as the agent does. --seed chooses the requests that fail.
"""

import collections
import http.client
import json
import random
import statistics
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from lib import OPTIONS, Agent, Prometheus, fail, main, say, start, wait_until
from lib.received import unsnap
from lib.servers import Quiet, serve

INTERVAL_S, TARGETS, SERIES = 5, 10, 500
# Without a fault, the newest stored scrape is at most an interval old, plus the 5 s for which both senders fill a request.
USUAL_LATENESS_S = INTERVAL_S + 5
PAGES_PORT, PROXY_PORT = 9200, 9201
SENDERS = ("agent", "prometheus")
STORE = Prometheus("store")


@dataclass
class Queue:
    """The requests of one sender under one fault."""

    chance: random.Random
    # The outcomes of the next requests.
    failures: list[bool] = field(default_factory=list)
    # The time at which the rate limit has no debt.
    paid_s: float = 0
    failed: int = 0
    # The age of the newest stored scrape, twice a second: the mean of the targets, and that of the latest one.
    lateness_s: list[float] = field(default_factory=list)
    worst_lateness_s: list[float] = field(default_factory=list)
    caught_up_s: float | None = None

    def fails(self, percent: int) -> bool:
        """Lets this share of each 20 requests fail, in random order. Independent draws would mostly compare the senders' luck."""
        if not self.failures:
            self.failures = [5 * number < percent for number in range(20)]
            self.chance.shuffle(self.failures)
        return self.failures.pop()


# A fault gets a function that passes the request to the store, and returns the status for the sender.
Fault = Callable[[Queue, bytes, Callable[[], int]], int]


def dead_shard(_: Queue, body: bytes, forward: Callable[[], int]) -> int:
    return 503 if b"shard\x12\x04dead" in unsnap(body) else forward()


def random_failures(percent: int) -> Fault:
    return lambda queue, _, forward: 502 if queue.fails(percent) else forward()


def lost_answers(queue: Queue, _: bytes, forward: Callable[[], int]) -> int:
    status = forward()
    return 504 if queue.fails(30) else status


def slow_receiver(_queue: Queue, _body: bytes, forward: Callable[[], int]) -> int:
    time.sleep(3)
    return forward()


def rate_limit(queue: Queue, body: bytes, forward: Callable[[], int]) -> int:
    """Takes nine tenths of the samples that are scraped, with a burst of one interval. Mimir limits samples, too."""
    per_second = 0.9 * TARGETS * SERIES / INTERVAL_S
    cost_s = unsnap(body).count(b"__name__") / per_second
    with LIMIT:
        paid_s = max(queue.paid_s, time.monotonic()) + cost_s
        if paid_s > time.monotonic() + INTERVAL_S:
            return 429
        queue.paid_s = paid_s
    return forward()


FAULTS: dict[str, Fault] = {
    "dead_shard": dead_shard,
    **{f"random_{percent}": random_failures(percent) for percent in (10, 30, 50, 70, 90)},
    "lost_answers": lost_answers,
    "slow_receiver": slow_receiver,
    "rate_limit": rate_limit,
}
QUEUES: dict[tuple[str, str], Queue] = {}
IS_FAULTY, LIMIT = threading.Event(), threading.Lock()
# The number of scrapes for each fault, sender and target. It is the value of the samples.
SCRAPES: collections.Counter[tuple[str, ...]] = collections.Counter()
PAGE = "".join(
    f'm{index % 10}{{index="{index}",shard="{"live" if index % 3 else "dead"}"}} VALUE\n'
    for index in range(SERIES)
)


class Pages(Quiet):
    def do_GET(self) -> None:
        target = tuple(self.path.split("/")[1:])
        SCRAPES[target] += 1
        page = PAGE.replace("VALUE", str(SCRAPES[target]))
        self.answer(200, page.encode(), Content_Type="text/plain; version=0.0.4")


class Proxy(Quiet):
    def do_POST(self) -> None:
        _, fault, sender = self.path.split("/")
        queue, body, text = QUEUES[fault, sender], self.body(), b""

        def forward() -> int:
            nonlocal text
            store = http.client.HTTPConnection("127.0.0.1", STORE.port)
            store.request("POST", "/api/v1/write", body, dict(self.headers))
            answer = store.getresponse()
            text = answer.read()
            store.close()
            return answer.status

        status = FAULTS[fault](queue, body, forward) if IS_FAULTY.is_set() else forward()
        queue.failed += status >= 400
        self.answer(status, text if status == 400 else b"")


def targets(fault: str, sender: str) -> list[dict[str, str]]:
    return [
        {"__metrics_path__": f"/{fault}/{sender}/{number}", "sender": sender, "target": str(number)}
        for number in range(TARGETS)
    ]


def agent_config() -> str:
    config = ""
    for fault in FAULTS:
        listed = [
            {"__address__": f"127.0.0.1:{PAGES_PORT}", **one} for one in targets(fault, "agent")
        ]
        config += f"""
prometheus.scrape "{fault}" {{
  targets = {json.dumps(listed, separators=(", ", " = "))}; job_name = "{fault}"
  scrape_interval = "{INTERVAL_S}s"; scrape_timeout = "{INTERVAL_S}s"; forward_to = [prometheus.remote_write.{fault}.receiver]
}}
prometheus.remote_write "{fault}" {{
  endpoint {{ url = "http://127.0.0.1:{PROXY_PORT}/{fault}/agent" }}
}}
"""
    return config


def prometheus_config() -> str:
    jobs, queues = [], []
    for fault in FAULTS:
        groups = [
            {"targets": [f"127.0.0.1:{PAGES_PORT}"], "labels": labels}
            for labels in targets(fault, "prometheus")
        ]
        jobs.append({"job_name": fault, "static_configs": groups})
        queues.append(
            {
                "url": f"http://127.0.0.1:{PROXY_PORT}/{fault}/prometheus",
                "write_relabel_configs": [
                    {"source_labels": ["job"], "regex": fault, "action": "keep"}
                ],
                "queue_config": {"retry_on_http_429": True},
            }
        )
    interval = {"scrape_interval": f"{INTERVAL_S}s"}
    return json.dumps({"global": interval, "scrape_configs": jobs, "remote_write": queues})


def by_queue(expression: str) -> dict[tuple[str, str], float]:
    rows = STORE.query(expression)
    return {(row["metric"]["job"], row["metric"]["sender"]): float(row["value"][1]) for row in rows}


def stored_until(aggregation: str) -> dict[tuple[str, str], float]:
    """Returns the time of the newest stored scrape, as `min` or `avg` over the targets of each queue."""
    return by_queue(aggregation + ' by (job, sender) (timestamp({__name__="m0", index="0"}))')


def observe(seconds: float) -> None:
    """Lets the faults last, and notes how late each queue is meanwhile, and how soon it catches up afterwards."""
    IS_FAULTY.set()
    end_s = time.time() + seconds
    while time.time() < end_s:
        for name, stored_s in stored_until("avg").items():
            QUEUES[name].lateness_s.append(time.time() - stored_s)
        for name, stored_s in stored_until("min").items():
            QUEUES[name].worst_lateness_s.append(time.time() - stored_s)
        time.sleep(0.5)
    IS_FAULTY.clear()

    def have_caught_up() -> bool:
        for name, stored_s in stored_until("min").items():
            if QUEUES[name].caught_up_s is None and time.time() - stored_s < USUAL_LATENESS_S:
                QUEUES[name].caught_up_s = time.time() - end_s
        return all(queue.caught_up_s is not None for queue in QUEUES.values())

    wait_until("all queues have caught up", have_caught_up)


def lost_samples() -> dict[tuple[str, str], int]:
    """Returns the number of samples that the store lacks before the newest one of their series."""
    lost = dict.fromkeys(QUEUES, 0)
    for metric in range(10):
        gaps = f"max_over_time(m{metric}[1h]) - count_over_time(m{metric}[1h])"
        for name, samples in by_queue(f"sum by (job, sender) ({gaps})").items():
            lost[name] += int(samples)
    return lost


def wait_for_samples(metric: str, after_s: float) -> None:
    fresh = f"count by (job, sender) (timestamp({metric}) > {after_s})"
    series = len(QUEUES) * TARGETS * SERIES / 10
    wait_until("all series go on", lambda: sum(by_queue(fresh).values()) == series)


def test() -> None:
    for fault in FAULTS:
        for sender in SENDERS:
            QUEUES[fault, sender] = Queue(random.Random(f"{OPTIONS.seed} {fault}"))
    serve(Pages, PAGES_PORT)
    serve(Proxy, PROXY_PORT)
    start(STORE)
    start(Agent("agent", agent_config()), Prometheus("sender", prometheus_config(), port=9091))
    series = 'count by (job, sender) ({__name__="m0", index="0"})'
    wait_until(
        "all targets are stored", lambda: sum(by_queue(series).values()) == len(QUEUES) * TARGETS
    )
    observe(float(OPTIONS.seconds))
    # A series that has ended would leave no gap.
    end_s = time.time()
    for metric in range(10):
        wait_for_samples(f"m{metric}", end_s)
    lost, worse = lost_samples(), []
    say(
        "agent / Prometheus: lost samples, lateness of all targets and of the latest, time to catch up, failed requests"
    )
    for fault in FAULTS:
        ours, theirs = QUEUES[fault, "agent"], QUEUES[fault, "prometheus"]
        losses = lost[fault, "agent"], lost[fault, "prometheus"]
        late_s = statistics.mean(ours.lateness_s), statistics.mean(theirs.lateness_s)
        worst_s = statistics.mean(ours.worst_lateness_s), statistics.mean(theirs.worst_lateness_s)
        catch_up_s = ours.caught_up_s or 0, theirs.caught_up_s or 0
        say(
            f"{fault:14} {losses[0]:6} / {losses[1]:<6} {late_s[0]:5.1f} / {late_s[1]:<5.1f} s "
            f"{worst_s[0]:5.1f} / {worst_s[1]:<5.1f} s "
            f"{catch_up_s[0]:5.1f} / {catch_up_s[1]:<5.1f} s {ours.failed:5} / {theirs.failed}"
        )
        is_later = any(own > other + INTERVAL_S for own, other in (late_s, catch_up_s))
        failed_max = (1.5 if fault == "dead_shard" else 3) * theirs.failed
        if losses[0] > 0 or is_later or ours.failed > failed_max:
            worse.append(fault)
    if worse:
        fail(f"the agent does worse than Prometheus under {', '.join(worse)}")


if __name__ == "__main__":
    main(
        test,
        "under each partial outage, the agent keeps up with Prometheus",
        needs=["prometheus"],
        seconds="120",
        seed="1",
    )
