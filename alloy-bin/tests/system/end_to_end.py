#!/usr/bin/env python3
"""Three agents share node exporters, each other and files, and are restarted one after the other. A real Prometheus has every sample in its slot, once.

While the first of them is away, so is the Prometheus, and the others take that agent's log. With --released OLDER (or ALLOY_RELEASED) the agents
are updated from an older version to this one, and set back: each takes over from another version where that has stopped. What a kill costs is tested by
fault_drill.py and pushed_metrics.py.
"""

import itertools
import os
import statistics
import time

from lib import (
    FOLDER,
    OPTIONS,
    Program,
    Prometheus,
    cluster,
    fail,
    main,
    members_agree,
    say,
    start,
    wait_until,
)
from lib.received import SINK, Received, Writer

INTERVAL_S = 5
PROMETHEUS = Prometheus(
    config="{global: {scrape_interval: 1h}, storage: {tsdb: {out_of_order_time_window: 10m}}}"
)
EXPORTERS = [
    Program(
        f"exporter-{port}",
        [
            "prometheus-node-exporter",
            f"--web.listen-address=127.0.0.1:{port}",
            "--collector.disable-defaults",
            "--collector.cpu",
            "--collector.stat",
        ],
        port,
    )
    for port in (9101, 9102, 9103)
]
AGENTS = cluster(
    ["anna", "bert", "carl"],
    SINK
    + PROMETHEUS.component
    + f"""
prometheus.scrape "all" {{
  targets = [{", ".join(f'{{ __address__ = "127.0.0.1:{port}" }}' for port in (9101, 9102, 9103, 12345, 12346, 12347))}]
  forward_to = [prometheus.remote_write.store.receiver]; scrape_interval = "{INTERVAL_S}s"; scrape_timeout = "2s"; clustering {{ enabled = true }}
}}
local.file_match "logs" {{ path_targets = [{{ __path__ = "{FOLDER}/*.txt" }}] }}
loki.source.file "logs" {{ targets = local.file_match.logs.targets; forward_to = [loki.write.sink.receiver]; clustering {{ enabled = true }} }}
""",
)


def test() -> None:
    received = Received()
    for agent in AGENTS:
        agent.program = OPTIONS.released
    start(PROMETHEUS, *EXPORTERS, *AGENTS)
    members_agree(AGENTS)
    wait_until("every target has a sample", lambda: len(slots()) == len(EXPORTERS) + len(AGENTS))
    say("three agents see each other and share six targets")
    writer = Writer(*(FOLDER / f"{number}.txt" for number in range(12)))
    PROMETHEUS.end()
    time.sleep(INTERVAL_S + 3)
    restart_all(OPTIONS.alloy, "data")
    # The Prometheus was started anew before any log was sent, so that it has counted all.
    if PROMETHEUS.total("prometheus_tsdb_head_out_of_order_samples_appended_total"):
        fail("samples have arrived out of order")
    if OPTIONS.released:
        # The older version cannot read the newer one's logs: docs/guides/upgrade.md gives it a folder of its own.
        restart_all(OPTIONS.released, "back")
    received.expect(writer.end())
    ended = time.time()
    # A request may wait 5 s to fill up.
    time.sleep(7)
    for instance, times in slots().items():
        gaps = {round(after - before, 3) for before, after in itertools.pairwise(times)}
        say(f"{instance}: {len(times)} samples, with {gaps} s between them")
        if gaps != {INTERVAL_S} or ended - times[-1] > INTERVAL_S + 2:
            fail(
                f"{instance} has a gap, a slot that was taken twice, or no sample for {ended - times[-1]:.0f} s"
            )
    if PROMETHEUS.query('min_over_time(up{instance=~".*:910."}[10m]) == 0') or any(
        map(refused, AGENTS)
    ):
        fail("an exporter was down for an agent, or samples were refused")


def restart_all(version: str, folder: str) -> None:
    for agent in AGENTS:
        agent.stop()
        if PROMETHEUS.process().poll() is not None:
            start(PROMETHEUS)
        agent.program, agent.storage = version, FOLDER / f"{agent.name}-{folder}"
        time.sleep(INTERVAL_S)
        start(agent)
        members_agree(AGENTS)
        time.sleep(INTERVAL_S)
        say(f"{agent.name} is back as {version}")


def refused(agent: Program) -> float:
    return agent.total("alloy_remote_write_samples_rejected_total")


def slots() -> dict[str, list[float]]:
    """Returns when each target was to be scraped. A scrape that was late counts with its slot."""
    found: dict[str, list[float]] = {}
    for row in PROMETHEUS.query("up[10m]"):
        instance, times = row["metric"]["instance"], [float(at) for at, _ in row["values"]]
        if instance in found:
            fail(
                f"two series for {instance}: the labels differ between agents, one has {row['metric']}"
            )
        phase = statistics.mode(round(at % INTERVAL_S, 3) for at in times)
        found[instance] = [at - round(at - phase, 3) % INTERVAL_S for at in times]
    return found


if __name__ == "__main__":
    main(
        test,
        "OK: every target's series is complete.",
        released=os.environ.get("ALLOY_RELEASED", ""),
    )
