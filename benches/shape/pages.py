"""Pages of metrics, which are made and compressed before a measurement begins.

A target has several editions of its page, and serves them in turn. From one to the next, 45 % of
the values grow. Each hundredth series that the rules keep is a *probe*: it has the label `watched`,
and its value is the number of the edition, from 1. The store decodes only the probes.
"""

import dataclasses
import gzip
import random
import time

SERIES_PER_PROBE = 100
CHANGING_SHARE = 0.45
# A fifth of the series stay at zero, as counters of errors do.
ZERO_SHARE = 0.2
# cAdvisor reads each container at its own moment within this time.
READING_MS = 10_000
# Prometheus sends no sample from before its start, so prepared timestamps begin this much later.
LEAD_MS = 60_000


@dataclasses.dataclass
class Family:
    """A metric. Each series is given up to its last label, and `@` stands for an id."""

    name: str
    kind: str
    series: list[str]
    is_kept: bool = True
    # So many series in a row begin with the same id, as the parts of a histogram do.
    series_per_id: int = 1


@dataclasses.dataclass
class Style:
    """How the editions of a page differ."""

    editions: int = 4
    # The share of the series that get a new id in each edition.
    churn: float = 0
    is_shuffled: bool = False
    # With exemplars, the page is in OpenMetrics, and they are on the buckets that have grown.
    has_exemplars: bool = False
    # If this is not zero, samples have timestamps, and the editions are so many seconds apart.
    timestamps_s: int = 0


class Page:
    """The editions of the page of one target."""

    def __init__(self, name: str, families: list[Family], style: Style) -> None:
        self.random, self.style = random.Random(name), style
        self.begin_ms = int(time.time() * 1000)
        self.probes: list[bytes] = []
        self.kept = 0
        series = [self.first_state(name, family) for family in families]
        assert self.kept % SERIES_PER_PROBE == 0, "each probe stands for the same number of series"
        self.bodies = [self.edition(number, families, series) for number in range(style.editions)]
        self.content_type = (
            "application/openmetrics-text; version=1.0.0; charset=utf-8"
            if style.has_exemplars
            else "text/plain; version=0.0.4; charset=utf-8"
        )

    def first_state(self, name: str, family: Family) -> list[Series]:
        states = []
        for index, pattern in enumerate(family.series):
            is_probe = family.is_kept and self.kept % SERIES_PER_PROBE == SERIES_PER_PROBE // 2
            self.kept += family.is_kept
            if is_probe:
                self.probes.append(f"{name}-{len(self.probes)}".encode())
                pattern += f',watched="{self.probes[-1].decode()}"'
            is_zero = self.random.random() < ZERO_SHARE
            value = 0 if is_zero else int(10 ** (7 * self.random.random()))
            # Series at the same place in their families belong to one object.
            place = index // family.series_per_id + 1
            head = pattern.replace("@", f"{place * 2654435761 % 2**32:08x}")
            states.append(Series(pattern, head, value, is_probe, place * 7919 % READING_MS))
        return states

    def edition(self, number: int, families: list[Family], series: list[list[Series]]) -> bytes:
        lines = []
        for family, states in zip(families, series, strict=True):
            name = family.name.removesuffix("_total") if self.style.has_exemplars else family.name
            lines.append(f"# HELP {name} The {name.replace('_', ' ')}.")
            lines.append(f"# TYPE {name} {family.kind}")
            if self.style.is_shuffled:
                self.random.shuffle(states)
            lines += [self.next_line(state, number) for state in states]
        lines.append("# EOF\n" if self.style.has_exemplars else "")
        return gzip.compress("\n".join(lines).encode(), compresslevel=4)

    def next_line(self, series: Series, number: int) -> str:
        style, luck, tail = self.style, self.random.random(), ""
        if series.is_probe:
            series.value = number + 1
        elif luck > 1 - style.churn:
            series.head = series.pattern.replace("@", f"{self.random.getrandbits(32):08x}")
        elif series.value and luck < CHANGING_SHARE / (1 - ZERO_SHARE):
            series.value += 1 + int(luck * series.value / 50)
            if style.has_exemplars and "_bucket{" in series.head and luck < 0.1:
                trace = f"{self.random.getrandbits(128):032x}"
                tail = f' # {{trace_id="{trace}"}} {luck:.3f} {self.time_ms(number) / 1000:.3f}'
        if style.timestamps_s:
            tail = f" {self.time_ms(number) + LEAD_MS - series.age_ms}"
        return f"{series.head}}} {series.value}{tail}"

    def time_ms(self, number: int) -> int:
        return self.begin_ms + 1000 * number * (self.style.timestamps_s or 1)


@dataclasses.dataclass(slots=True)
class Series:
    pattern: str
    head: str
    value: int
    is_probe: bool
    age_ms: int


def plain(name: str, series: int) -> Page:
    """Returns a page of counters with short labels, in families of a hundred."""
    families = [
        Family(metric, "counter", [f'{metric}{{id="@"'] * SERIES_PER_PROBE)
        for metric in (f"work_{index}_total" for index in range(series // SERIES_PER_PROBE))
    ]
    return Page(name, families, Style())
