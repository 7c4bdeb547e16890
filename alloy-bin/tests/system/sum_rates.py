#!/usr/bin/env python3
"""Compares `sum(rate())` over sums with the same query over their raw series, in a real Prometheus.

A cluster with 20 services goes through each event, and the script prints the lowest and the highest
ratio of any service. `--interval` is that of the scrapes in seconds, and `--windows` are the ranges
of the query in intervals. The guide's settings are `--interval=15 --windows=20`.
"""

import itertools
import signal
import time

from lib import OPTIONS, Prometheus, cluster, fail, main, members_agree, say, start, wait_until
from lib.servers import Quiet, serve

SERVICES, PODS, PORT = 20, 5, 8080
# The intervals in a window from which a service that moves stays within 10 %.
GUIDE_WINDOW = 20
STORE = Prometheus()
BEGAN = time.monotonic()


class Pages(Quiet):
    def do_GET(self):
        count = 1_000_000 + 100 * (time.monotonic() - BEGAN)
        self.answer(200, f"# TYPE requests_total counter\nrequests_total {count}\n".encode())


def configuration(interval_s):
    targets = ", ".join(
        f'{{__address__ = "127.0.0.1:{PORT}", service = "{service}", pod = "{pod}"}}'
        for service, pod in itertools.product(range(SERVICES), range(PODS))
    )
    scrape = f"""prometheus.scrape "pods" {{
  targets = [{targets}]; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "{interval_s}s"; scrape_timeout = "{min(interval_s, 10)}s"
  clustering {{ enabled = true; group_by = ["service"] }}
  aggregate {{ match = "requests_total"; without = ["instance", "pod"]; keep_raw = true }}
}}"""
    return scrape + STORE.component


def restart_all(members):
    for member in members:
        member.stop()
        start(member)
        members_agree(members)
        time.sleep(10)


def pause_store(seconds):
    STORE.stop()
    time.sleep(seconds)
    start(STORE)


def ratios(window_s, since, until):
    """Returns the ratios of the services that have had one unbroken part, and those of the others."""
    # A new part begins up to one interval after the old one has ended.
    range_s = int(until - since) + window_s + int(OPTIONS.interval)
    parts = f"resets(requests_total:sum[{range_s}s])"
    whole = STORE.query(f"sum by (service) ({parts} + 1) == 1", time=until)
    stayed = {row["metric"]["service"] for row in whole}
    summed, raw = (
        f"sum by (service) (rate(requests_total{suffix}[{window_s}s]))" for suffix in (":sum", "")
    )
    query = f"({summed} or 0 * {raw}) / {raw}"
    found = {True: [], False: []}
    for row in STORE.ask("query_range", query=query, start=since, end=until, step=1)["result"]:
        found[row["metric"]["service"] in stayed] += [float(value) for _, value in row["values"]]
    return found[True], found[False]


def check(event, window, since, until):
    window_s = window * int(OPTIONS.interval)
    stayed, moved = ratios(window_s, since, until)
    shown = [f"{min(all):.3f} to {max(all):.3f}" if all else "none" for all in (stayed, moved)]
    say(f"{event}, [{window_s}s]: stayed {shown[0]}; moved {shown[1]}")
    faults = []
    if any(abs(ratio - 1) > 0.02 for ratio in stayed):
        faults.append(f"{event}: a service that has stayed is off by more than 2 %")
    # A kill loses increases.
    is_bounded = window >= GUIDE_WINDOW and event != "a kill"
    if is_bounded and any(abs(ratio - 1) > 0.1 for ratio in moved):
        faults.append(f"{event}: a service that has moved is off by more than 10 %")
    slowest = STORE.query(f"max(max_over_time(scrape_duration_seconds[{int(until - since)}s]))")
    if faults and (seconds := float(slowest[0]["value"][1])) > int(OPTIONS.interval) / 10:
        faults.append(
            f"a scrape took {seconds:.1f} s, so this machine may be too busy for the test"
        )
    return faults


def test():
    interval_s, windows = int(OPTIONS.interval), list(map(int, OPTIONS.windows.split(",")))
    rest_s = (max(windows) + 2) * interval_s
    # The start and each event have a rest, which the usual time of a test does not cover.
    signal.alarm(signal.alarm(0) + 6 * rest_s)
    serve(Pages, PORT)
    *members, extra = cluster(list("abcd"), configuration(interval_s))
    start(STORE, *members)
    members_agree(members)
    wait_until("sums arrive", lambda: STORE.query("requests_total:sum"), 90 + 2 * interval_s)
    time.sleep(rest_s)
    events = {
        "a member joins": lambda: start(extra),
        "a member leaves": extra.stop,
        "a rolling restart": lambda: restart_all(members),
        "an outage of the store": lambda: pause_store(2 * interval_s),
        "a kill": members[0].kill,
    }
    faults = []
    for event, cause in events.items():
        since = time.time()
        cause()
        time.sleep(rest_s)
        for window in windows:
            faults += check(event, window, since, time.time() - interval_s)
    if faults:
        fail("; ".join(faults))


if __name__ == "__main__":
    main(test, "OK: the sums show the raw rates.", ["prometheus"], interval="5", windows="4,20")
