"""An endpoint for remote write 1.0 that takes any number of requests at a time.

It decompresses each request and counts its series, but it decodes only the probes of `pages.py`.
A far store takes in a request at a random moment of its delay. So two requests with samples of the
same series overtake each other if they are sent together. With `--errors`, it answers 503 to that
many requests of a hundred.
"""

import dataclasses
import itertools
import math
import random
import struct
import threading
import time

import cramjam  # type: ignore[import-not-found]
from lib import OPTIONS
from lib.servers import Quiet, serve

from .pages import SERIES_PER_PROBE, Page

PORTS = itertools.count(9100)
# These are labels in protobuf, from the length of the name to the tag of the value.
NAME, PROBE = b"\x08__name__\x12", b"\x07watched\x12"
LABEL_TAG, SAMPLE_TAG = b"\x0a", b"\x12"
# Each probe stands for a hundred series. The series about scrapes, staleness markers and exemplars
# add some, and a backlog can hold back the rest of a scrape.
SERIES_SHARE_MIN, SERIES_SHARE_MAX = 0.97, 1.15


@dataclasses.dataclass(slots=True)
class Probe:
    editions: int
    samples: int = 0
    edition: int = 0
    newest_s: float = 0


class Store:
    def __init__(self, pages: list[Page], delay_s: float = 0) -> None:
        self.probes = {name: Probe(len(page.bodies)) for page in pages for name in page.probes}
        self.is_away = False
        self.series = self.probe_series = self.gaps = self.out_of_order = 0
        self.requests = self.requests_max = self.body_bytes = 0
        self.lock = threading.Lock()
        store, port = self, next(PORTS)
        self.url = f"http://127.0.0.1:{port}/api/v1/write"

        class Handler(Quiet):
            def do_POST(self) -> None:
                body, due = self.body(), time.monotonic() + delay_s
                store.count_request(1)
                time.sleep(random.uniform(0, 0.9 * delay_s))
                is_failing = delay_s > 0 and random.randrange(100) < OPTIONS.errors
                is_taken = not (store.is_away or is_failing)
                if is_taken:
                    store.count_bytes(len(body))
                    store.take(unsnap(body))
                time.sleep(max(0, due - time.monotonic()))
                store.count_request(-1)
                self.answer(204 if is_taken else 503)

        serve(Handler, port)

    def ages_s(self, since: float) -> list[float]:
        """Returns the age of each probe's newest sample. Without one, it counts from `since`."""
        now = time.time()
        return [now - (probe.newest_s or since) for probe in self.probes.values()]

    def bytes_per_series(self) -> float:
        with self.lock:
            return self.body_bytes / max(1, self.series)

    def lacks(self, served: dict[bytes, int]) -> int:
        """Returns the number of probes that have fewer samples than these, or none."""
        return sum(self.probes[name].samples < max(1, count) for name, count in served.items())

    def faults(self) -> list[str]:
        """Returns what is wrong with the samples that have arrived."""
        with self.lock:
            share = self.series / SERIES_PER_PROBE / max(1, self.probe_series)
        faults = []
        if self.gaps:
            faults.append(f"probes have skipped a scrape {self.gaps} times")
        if self.out_of_order:
            faults.append(f"{self.out_of_order} samples of probes came out of order")
        if not SERIES_SHARE_MIN <= share <= SERIES_SHARE_MAX:
            faults.append(f"{share:.0%} of the expected series came with the probes")
        return faults

    def count_request(self, step: int) -> None:
        with self.lock:
            self.requests += step
            self.requests_max = max(self.requests_max, self.requests)

    def count_bytes(self, count: int) -> None:
        with self.lock:
            self.body_bytes += count

    def take(self, message: bytes) -> None:
        with self.lock:
            self.series += message.count(NAME)
            at = 0
            while (at := message.find(PROBE, at)) >= 0:
                name, at = sized(message, at + len(PROBE))
                self.probe_series += 1
                while message.startswith(LABEL_TAG, at):
                    _, at = sized(message, at + 1)
                while message.startswith(SAMPLE_TAG, at):
                    sample, at = sized(message, at + 1)
                    self.take_sample(self.probes[name], sample)

    def take_sample(self, probe: Probe, sample: bytes) -> None:
        # A probe is never zero, so the sample has both a value and a time, each behind its tag.
        (value,) = struct.unpack_from("<d", sample, 1)
        time_s = varint(sample, 10)[0] / 1000
        if math.isnan(value) or time_s == probe.newest_s:
            return
        if time_s < probe.newest_s:
            self.out_of_order += 1
            return
        self.gaps += value != probe.edition % probe.editions + 1
        probe.samples, probe.edition, probe.newest_s = probe.samples + 1, int(value), time_s


def unsnap(body: bytes) -> bytes:
    return bytes(cramjam.snappy.decompress_raw(body))


def sized(message: bytes, at: int) -> tuple[bytes, int]:
    """Returns the bytes whose length stands at this place, and the place behind them."""
    size, at = varint(message, at)
    return message[at : at + size], at + size


def varint(message: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while (byte := message[at]) > 127:
        value, shift, at = value | (byte & 127) << shift, shift + 7, at + 1
    return value | byte << shift, at + 1
