#!/usr/bin/env python3
"""A volume that fills up while the endpoint is away: a tmpfs of a few megabytes, of which somebody else takes the rest.

The agent says so in its health. It is killed and starts again on the full volume, with everything that it had accepted and with one more log. When the
endpoint comes back, the agent has to make room by itself. Everything that was accepted is delivered, and new samples are taken. What is refused, counted
and said meanwhile is tested in alloy-bin/crates/runtime/delivery/src/tests/outage.rs.

A second agent has no stated size, so it leaves a tenth of its volume free.
"""

import random
import shutil

from lib import Agent, fail, main, run, say, start, wait_until
from lib.servers import Quiet, serve

SERIES, TAKEN = 20000, "prometheus_remote_storage_samples_in_total"
ONE = Agent(
    "agent",
    """
prometheus.scrape "one" {
  targets = [{ __address__ = "127.0.0.1:9000" }]; forward_to = [prometheus.remote_write.away.receiver]; scrape_interval = "500ms"; scrape_timeout = "500ms"
}
prometheus.remote_write "away" {
  endpoint { url = "http://127.0.0.1:9000/write"; queue_config { min_backoff = "100ms"; max_backoff = "500ms" } }
  wal { segment_bytes = "1MiB"; max_bytes = "200MiB" }
}
""",
)
UNSTATED = Agent("unstated", ONE.config.replace('; max_bytes = "200MiB"', ""))


class Peer(Quiet):
    """The target and the endpoint of the agent."""

    is_away = True

    def do_GET(self) -> None:
        # Random values do not compress: a scrape takes some 200 KB of the log.
        self.answer(
            200,
            "".join(f'm{{i="{index}"}} {random.random()!r}\n' for index in range(SERIES)).encode(),
        )

    def do_POST(self) -> None:
        self.body()
        self.answer(503 if Peer.is_away else 204)


def test() -> None:
    serve(Peer, 9000)
    for agent in (ONE, UNSTATED):
        agent.storage.mkdir()
        run("mount", "-t", "tmpfs", "-o", "size=12m", "tmpfs", agent.storage)
    start(ONE, UNSTATED)
    wait_until("a WAL is full", lambda: UNSTATED.total("alloy_scrape_refused_samples_total"))
    volume = shutil.disk_usage(UNSTATED.storage)
    if not 0.1 <= volume.free / volume.total < 0.35:
        fail(f"an agent without a stated size refuses data at {volume}")
    say(f"without a stated size, {volume.free / volume.total:.0%} of the volume stay free")
    UNSTATED.kill()
    wait_until(
        "the volume is full, and the agent's health says so",
        lambda: "No space left" in ONE.trouble(),
    )
    with open(ONE.storage / "others", "wb", buffering=0) as others:
        try:
            while others.write(bytes(4096)):
                pass
        except OSError as error:
            say(f"somebody else has taken what was left: {error}")
    waiting = ONE.total("alloy_wal_lag_records")
    ONE.kill()

    ONE.config += (
        'prometheus.remote_write "second" { endpoint { url = "http://127.0.0.1:9000/second" } }\n'
    )
    start(ONE)
    if (found := ONE.total("alloy_wal_lag_records")) < waiting:
        fail(f"of {waiting:.0f} records {found:.0f} are there after the kill")
    say(f"{found:.0f} records wait on a full volume")
    wait_until(
        "the agent's health says that the volume is full", lambda: "No space left" in ONE.trouble()
    )
    Peer.is_away = False
    wait_until("the agent has made room", lambda: not ONE.trouble())
    taken = ONE.total(TAKEN)
    wait_until("new samples are taken", lambda: ONE.total(TAKEN) > taken + 2 * SERIES)
    # The newest records wait until they fill a request.
    wait_until("all is delivered", lambda: ONE.total("alloy_wal_lag_records") <= 10)
    for metric in (
        "alloy_wal_damaged_records_total",
        "alloy_wal_dropped_records_total",
        "alloy_remote_write_samples_rejected_total",
    ):
        if ONE.total(metric):
            fail(f"{metric} is {ONE.total(metric):.0f}")


if __name__ == "__main__":
    main(test, "OK: the volume was full, and nothing was lost.")
