"""Targets that number their answers, and the real Prometheus that must have each answer in its slot."""

import collections
import contextlib
import dataclasses
import itertools
import statistics
import threading
import time

from cluster.control_plane import HUB
from lib import Prometheus, fail, run, say, start, wait_until
from lib.programs import Failure
from lib.servers import Quiet, serve

from .store import PATIENCE_S

INTERVAL_S = 5
ADDRESSES, PORT = tuple(f"10.99.0.{number}" for number in range(101, 113)), 8000


@dataclasses.dataclass(frozen=True)
class Scrape:
    target: str
    number: int
    at: float
    # This is the address of the pod that has asked.
    client: str


@dataclasses.dataclass
class Outcome:
    """What has become of the scrapes of some time."""

    served: int
    # This is the greatest age of a target's newest sample. After an outage, the age counts from its end.
    staleness_s: float
    outage_s: float
    # Prometheus has none of these answers. It has no sample in the slot of a lost one, and another one in that of a repeated one.
    lost: list[Scrape] = dataclasses.field(default_factory=list)
    repeated: list[Scrape] = dataclasses.field(default_factory=list)
    # These list a target and the time of a slot. A doubled slot has two samples, and a missed one was never asked for.
    doubled: list[tuple[str, float]] = dataclasses.field(default_factory=list)
    missed: list[tuple[str, float]] = dataclasses.field(default_factory=list)

    def add_target(
        self, target: str, times: list[float], absent: list[Scrape], window: tuple[float, float]
    ) -> None:
        """Takes the times of a target's samples, and its answers that have none."""
        interval_ms = INTERVAL_S * 1000
        phase_ms = statistics.mode(round(at * 1000) % interval_ms for at in times)

        def slot(at: float) -> int:
            """A scrape that is late counts with the slot in which it begins."""
            return (round(at * 1000) - phase_ms) // interval_ms

        kept = collections.Counter(map(slot, times))
        for scrape in absent:
            (self.repeated if kept[slot(scrape.at)] else self.lost).append(scrape)
        asked = {slot(scrape.at) for scrape in absent}
        for number in range(slot(window[0]) + 1, slot(window[1])):
            entry = (target, (number * interval_ms + phase_ms) / 1000)
            if kept[number] > 1:
                self.doubled.append(entry)
            elif not kept[number] and number not in asked:
                self.missed.append(entry)

    def __str__(self) -> str:
        return (
            f"{self.served} scrapes, {len(self.lost)} lost, {len(self.doubled)} doubled, "
            f"{len(self.missed)} missed, {len(self.repeated)} repeated, longest staleness {self.staleness_s:.1f} s"
            + (f" beyond an outage of {self.outage_s:.0f} s" if self.outage_s else "")
        )

    def expect_complete(self) -> None:
        if self.lost or self.doubled or self.missed:
            fail(f"{self}: {self.lost[:3]}, {self.doubled[:3]}, {self.missed[:3]}")


class Scrapes:
    def __init__(self) -> None:
        self.served: list[Scrape] = []
        self.begun_at = self.away_at = self.back_at = self.staleness_s = 0.0
        self.prometheus = Prometheus()
        self.prometheus.host = HUB
        self.prometheus.command = [
            str(word).replace("127.0.0.1", HUB) for word in self.prometheus.command
        ]
        served, numbers = self.served, itertools.count()

        class Target(Quiet):
            def do_GET(self) -> None:
                number = next(numbers)
                served.append(
                    Scrape(self.headers["Host"], number, time.time(), self.client_address[0])
                )
                self.answer(200, f"answer_number {number}\n".encode())

        for address in ADDRESSES:
            run("ip", "address", "add", f"{address}/24", "dev", "lan")
        serve(Target, PORT, "0.0.0.0")
        start(self.prometheus)
        threading.Thread(target=self.measure_staleness, daemon=True).start()

    def begin(self) -> None:
        """Waits until all targets have new samples. What follows is judged."""
        self.wait_fresh(time.time())
        self.begun_at, self.staleness_s = time.time(), 0

    def go_away(self) -> None:
        self.away_at = time.time()
        self.prometheus.stop()

    def come_back(self) -> None:
        # Prometheus answers a moment before `start` returns, and its samples are as old as the outage.
        self.back_at = float("inf")
        start(self.prometheus)
        self.back_at = time.time()

    def wait_scraped(self, times: int) -> None:
        """Waits until each target has been scraped so many more times."""
        first = len(self.served)

        def is_done() -> bool:
            counts = collections.Counter(scrape.target for scrape in self.served[first:])
            return len(counts) == len(ADDRESSES) and min(counts.values()) >= times

        wait_until(f"each target is scraped {times} times", is_done)

    def wait_fresh(self, since: float) -> None:
        wait_until("each target has a new sample", lambda: self.oldest() > since, PATIENCE_S)

    def oldest(self) -> float:
        """Returns the time of the newest sample of the target that is furthest behind."""
        times = [
            float(row["value"][1]) for row in self.prometheus.query("timestamp(answer_number)")
        ]
        return min(times) if len(times) >= len(ADDRESSES) else 0

    def measure_staleness(self) -> None:
        while True:
            with contextlib.suppress(OSError, ValueError):
                now = time.time()
                age_s = now - max(self.oldest(), self.back_at, self.begun_at - INTERVAL_S)
                self.staleness_s = max(self.staleness_s, age_s)
            time.sleep(0.5)

    def outcome(self) -> Outcome:
        """Compares what was served since `begin` with what is stored. Prometheus takes no older sample after a newer one."""
        ended_at = time.time()
        try:
            self.wait_fresh(ended_at)
        except Failure:
            say(f"some targets have had no sample for {PATIENCE_S} s")
        stored: dict[str, dict[int, float]] = {}
        for row in self.prometheus.query("answer_number[1h]"):
            if (target := row["metric"]["instance"]) in stored:
                fail(f"{target} has two series, and one is {row['metric']}")
            stored[target] = {int(number): at for at, number in row["values"]}
        served = [scrape for scrape in self.served if self.begun_at <= scrape.at < ended_at]
        outcome = Outcome(len(served), self.staleness_s, self.back_at - self.away_at)
        for target, samples in stored.items():
            absent = [one for one in served if one.target == target and one.number not in samples]
            outcome.add_target(target, list(samples.values()), absent, (self.begun_at, ended_at))
        return outcome
