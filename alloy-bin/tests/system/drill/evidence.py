"""What has happened, what the sources served, and what is stored. Times are seconds since the Unix epoch."""

import dataclasses
import math
import time

INTERVAL_S = 2
TARGETS = 18
# Discovery drops so many of them at the end.
ENDING_TARGETS = 9
FILES = 8
# The pauses between the lines of a file, between traces, and between deltas.
LINE_S, TRACE_S, DELTA_S = 0.2, 0.3, 0.5
# Each page has a series that another one replaces after this time.
GENERATION_S = 9
DECISION_WAIT_S = 3
# The spans of so many traces in a row are counted in one series of span metrics.
GROUP = 5
# The value of `--cluster.backlog-wait`. It is longer than any fault from which a member returns.
BACKLOG_WAIT_S = 30
# The longest pause between two attempts to send spans.
SPAN_RETRY_S = 2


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

    def generation(self) -> int:
        """Returns the label of the page's changing series. The targets change it one after the other."""
        return int(self.at / GENERATION_S + self.target / TARGETS)


@dataclasses.dataclass(frozen=True)
class Sample:
    name: str
    target: int | None
    # The values of the other labels.
    labels: str
    at: float
    # `None` is a staleness marker.
    value: float | None


@dataclasses.dataclass(frozen=True)
class Write:
    """A request that has reached Prometheus, which takes all of its samples or none."""

    member: str
    at: float
    is_taken: bool
    samples: tuple[Sample, ...]


@dataclasses.dataclass(frozen=True)
class Report:
    """The items that the last process of a member counts as lost, by component and reason."""

    member: str
    started: float
    lost: dict[tuple[str, str], int]


@dataclasses.dataclass(frozen=True)
class Arrival:
    """The moment at which a member has got or delivered an item."""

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
    has_older_members: bool = False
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
    # For each line its copies, by labels and timestamp in nanoseconds: Loki keeps one of the lines in which these are equal.
    stored_lines: dict[tuple[int, int], dict[tuple[str, int], Arrival]] = dataclasses.field(
        default_factory=dict
    )
    # By the number of the trace and the span's place in it.
    stored_spans: dict[tuple[int, int], list[Arrival]] = dataclasses.field(default_factory=dict)
    writes: list[Write] = dataclasses.field(default_factory=list)
    reports: list[Report] = dataclasses.field(default_factory=list)
    # The series of the delta counter.
    totals: list[list[tuple[float, float]]] = dataclasses.field(default_factory=list)
    # The series of span metrics, by the group of traces that they count.
    calls: dict[int, list[list[tuple[float, float]]]] = dataclasses.field(default_factory=dict)

    def answers_of(self, target: int) -> list[Answer]:
        """Returns the answers of a target that have reached a member."""
        return [
            answer
            for answer in self.answers
            if answer.target == target
            and (answer.number in self.samples or answer.number not in self.abandoned)
        ]

    def stored_answers_of(self, target: int) -> list[Answer]:
        return [answer for answer in self.answers_of(target) if answer.number in self.samples]

    def stored_times(self) -> dict[int, float]:
        """Returns when Prometheus first took each answer, by its number."""
        return {
            int(sample.value): write.at
            for write in reversed(self.writes)
            for sample in write.samples
            if write.is_taken and sample.name == "answer" and sample.value is not None
        }

    def refused_times(self) -> dict[int, float]:
        """Returns when Prometheus last refused each answer, by its number."""
        return {
            int(sample.value): write.at
            for write in self.writes
            for sample in write.samples
            if not write.is_taken and sample.name == "answer" and sample.value is not None
        }

    def of(self, *kinds: str) -> list[Event]:
        return [event for event in self.events if event.kind in kinds]

    def process_of(self, step: Arrival) -> tuple[str, int]:
        """Returns the member of a step, and the number of its starts before that step."""
        starts = [one for one in self.of("starting") if step.member in one.members]
        return step.member, sum(start.begin <= step.at for start in starts)


def clock(at: float) -> str:
    """Returns a time as the agents' logs have it."""
    return f"{time.strftime('%H:%M:%S', time.gmtime(at))}.{int(at % 1 * 1000):03}"
