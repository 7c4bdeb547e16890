"""What has happened, what the sources served, and what is stored. Times are seconds since the Unix epoch."""

import dataclasses
import math

INTERVAL_S = 2
TARGETS = 18
DECISION_WAIT_S = 3
# The spans of so many traces in a row are counted in one series of span metrics.
GROUP = 5
# The value of `--cluster.backlog-wait`. It is longer than any fault from which a member returns.
BACKLOG_WAIT_S = 30


@dataclasses.dataclass
class Event:
    """A state that the drill has caused or measured. A member is `killed`, `stopped` or `absent` until it is ready."""

    kind: str
    members: tuple[str, ...]
    begin: float
    end: float = math.inf

    def covers(self, at: float, before_s: float = 0, after_s: float = 0) -> bool:
        return self.begin - before_s <= at <= self.end + after_s


@dataclasses.dataclass(frozen=True)
class Answer:
    """A page that a target has served. Its number is the value of its sample."""

    number: int
    target: int
    member: str
    at: float


@dataclasses.dataclass(frozen=True)
class Arrival:
    """A line or a span that an endpoint has stored."""

    member: str
    at: float


@dataclasses.dataclass
class Push:
    """A request of a client, which is repeated until a member acknowledges it."""

    at: float
    member: str = ""
    acknowledged: float = math.inf
    # Whether a member has got the request without acknowledging it.
    was_repeated: bool = False


@dataclasses.dataclass
class Trace:
    """Two spans that go to different members, one after the other. The trace is sampled if one of them is an error."""

    number: int
    error: int | None
    spans: list[Push]


@dataclasses.dataclass
class Evidence:
    # Slots between these times are checked.
    begin: float = math.inf
    end: float = math.inf
    events: list[Event] = dataclasses.field(default_factory=list)

    answers: list[Answer] = dataclasses.field(default_factory=list)
    # The numbers of answers that no client was waiting for. After a partition, TCP still delivers requests that were given up.
    abandoned: set[int] = dataclasses.field(default_factory=set)
    # When each line was written, by its file and its number.
    lines: dict[tuple[int, int], float] = dataclasses.field(default_factory=dict)
    traces: list[Trace] = dataclasses.field(default_factory=list)
    # The points of a delta counter. The time of a push is that of its point.
    deltas: list[tuple[Push, int]] = dataclasses.field(default_factory=list)

    # The timestamp of each answer that Prometheus has, by its number.
    samples: dict[int, float] = dataclasses.field(default_factory=dict)
    # The timestamps and values of `up`, by target.
    ups: dict[int, list[tuple[float, float]]] = dataclasses.field(default_factory=dict)
    # For each line its copies, by labels and timestamp: Loki keeps one of the lines in which these are equal.
    stored_lines: dict[tuple[int, int], dict[tuple[str, bytes], Arrival]] = dataclasses.field(
        default_factory=dict
    )
    # By the number of the trace and the span's place in it.
    stored_spans: dict[tuple[int, int], list[Arrival]] = dataclasses.field(default_factory=dict)
    # The requests that Prometheus has answered with status 400.
    rejections: list[Arrival] = dataclasses.field(default_factory=list)
    # The series of the delta counter.
    totals: list[list[tuple[float, float]]] = dataclasses.field(default_factory=list)
    # The series of span metrics, by the group of traces that they count.
    calls: dict[int, list[list[tuple[float, float]]]] = dataclasses.field(default_factory=dict)

    def of(self, *kinds: str) -> list[Event]:
        return [event for event in self.events if event.kind in kinds]
