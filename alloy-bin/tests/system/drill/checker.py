"""Compares what the sources served with what is stored. Whether a difference is allowed is decided in `allowed.py`."""

import collections
import dataclasses
import math
from collections.abc import Iterator

from .evidence import DECISION_WAIT_S, GROUP, INTERVAL_S, TARGETS, Answer, Arrival, Evidence, Push


@dataclasses.dataclass(frozen=True)
class Difference:
    kind: str
    subject: str
    # When the source served the data, or when the slot was due.
    at: float
    # The member that got the data. For a slot without a scrape, the one that scraped the target last.
    member: str = ""
    # For doubled data: who got or delivered each copy, and when.
    copies: tuple[Arrival, ...] = ()
    # For a slot without a sample: since when the target has none from that member. For pushed data: when the first attempt to send it began.
    since: float = math.inf
    # Whether a client had to repeat its request.
    was_repeated: bool = False


def differences(evidence: Evidence) -> list[Difference]:
    found = [difference for target in range(TARGETS) for difference in of_target(evidence, target)]
    found += [
        *of_lines(evidence),
        *of_traces(evidence),
        *of_span_metrics(evidence),
        *of_deltas(evidence),
    ]
    return sorted(found, key=lambda difference: difference.at)


def of_target(evidence: Evidence, target: int) -> Iterator[Difference]:
    """Each slot must have one answer, and its sample."""
    subject, ups = f"target {target}", evidence.ups[target]
    phase_ms = phase_of([at for at, _ in ups])
    slots: dict[int, list[Answer]] = collections.defaultdict(list)
    for answer in evidence.answers:
        if answer.target == target and (
            answer.number in evidence.samples or answer.number not in evidence.abandoned
        ):
            slots[slot_of(evidence.samples.get(answer.number, answer.at), phase_ms)].append(answer)
    first, member, since = slot_of(evidence.begin, phase_ms) + 1, "", math.inf
    for slot in range(min(slots), slot_of(evidence.end, phase_ms)):
        due, answers = slot * INTERVAL_S + phase_ms / 1000, slots[slot]
        stored = [answer for answer in answers if answer.number in evidence.samples]
        if answers and answers[-1].member != member:
            member, since = answers[-1].member, math.inf
        since = math.inf if stored else min(since, due)
        if slot < first:
            continue
        if not answers:
            yield Difference("slot not scraped", subject, due, member, since=since)
        elif not stored:
            yield Difference("scrape lost", subject, answers[-1].at, member, since=since)
        elif len(answers) > 1:
            copies = tuple(Arrival(answer.member, answer.at) for answer in answers)
            yield Difference(
                "slot stored twice" if len(stored) > 1 else "slot scraped twice",
                subject,
                answers[0].at,
                answers[0].member,
                copies,
            )
    for at, value in ups:
        if value == 0 and evidence.begin < at < evidence.end:
            yield Difference("false up = 0", subject, at)


def phase_of(timestamps: list[float]) -> int:
    """Returns the offset of a target's slots in the interval. A scrape has the time of its slot or, if it is late, its own."""
    interval_ms = INTERVAL_S * 1000
    offsets = collections.Counter(round(at * 1000) % interval_ms for at in timestamps)
    ((most_frequent, count),) = offsets.most_common(1)
    if count > 3:
        return most_frequent
    # On a busy machine almost all scrapes are late.
    return min(
        offsets,
        key=lambda phase: sum((offset - phase) % interval_ms for offset in offsets.elements()),
    )


def slot_of(at: float, phase_ms: int) -> int:
    return (round(at * 1000) - phase_ms) // (INTERVAL_S * 1000)


def of_lines(evidence: Evidence) -> Iterator[Difference]:
    for (file, number), at in evidence.lines.items():
        copies = tuple(evidence.stored_lines.get((file, number), {}).values())
        if len(copies) != 1:
            yield Difference(
                "line stored twice" if copies else "line lost",
                f"file {file} line {number}",
                at,
                copies[0].member if copies else "",
                copies,
            )


def of_traces(evidence: Evidence) -> Iterator[Difference]:
    """A trace with an error must arrive whole and once, and any other not at all."""
    for trace in evidence.traces:
        # An error that comes after the decision does not change it.
        is_late = trace.error == 1 and (
            len(trace.spans) < 2
            or trace.spans[1].acknowledged - trace.spans[0].at > DECISION_WAIT_S - 1
        )
        for place, push in enumerate(trace.spans):
            copies = tuple(evidence.stored_spans.get((trace.number, place), []))
            if trace.error is None:
                kind = "span of an unsampled trace stored" if copies else ""
            elif copies:
                kind = "span stored twice" if len(copies) > 1 else ""
            else:
                kind = (
                    "" if is_late else "span lost" if place == trace.error else "trace incomplete"
                )
            if kind:
                yield of_push(kind, f"trace {trace.number} span {place}", push, copies)


def of_span_metrics(evidence: Evidence) -> Iterator[Difference]:
    """The series of a group must increase by the number of its spans, however many members write them."""
    for group in range(math.ceil(len(evidence.traces) / GROUP)):
        pushes = [
            push
            for trace in evidence.traces[group * GROUP : (group + 1) * GROUP]
            for push in trace.spans
        ]
        counted = sum(increases_of(evidence.calls.get(group, [])).values())
        if pushes and counted != len(pushes):
            last = max(push.acknowledged for push in pushes)
            whole = Push(pushes[0].at, "", last, any(push.was_repeated for push in pushes))
            kind = "spans not counted" if counted < len(pushes) else "spans counted twice"
            yield of_push(
                kind, f"group {group} has {len(pushes)} spans, its metric {counted:.0f}", whole, ()
            )


def increases_of(all_series: list[list[tuple[float, float]]]) -> dict[float, float]:
    """Returns by how much counters increase at each time. As in PromQL, a lower value means that a counter has begun at zero again."""
    increases: dict[float, float] = collections.defaultdict(float)
    for series in all_series:
        before = 0.0
        for at, value in series:
            increases[at] += value - before if value >= before else value
            before = value
    return increases


def of_deltas(evidence: Evidence) -> Iterator[Difference]:
    """At each point, the counter must increase by the point's delta."""
    increases = increases_of(evidence.totals)
    since = -math.inf
    # A point whose sample is missing is still counted if the next sample includes it.
    waiting: list[tuple[Push, int]] = []
    for push, delta in evidence.deltas:
        waiting.append((push, delta))
        seen = [increase for at, increase in increases.items() if since < at <= push.at]
        if not seen and push is not evidence.deltas[-1][0]:
            continue
        expected = sum(delta for _, delta in waiting)
        if sum(seen) != expected:
            first = dataclasses.replace(
                waiting[0][0], was_repeated=any(push.was_repeated for push, _ in waiting)
            )
            kind = "delta lost" if sum(seen) < expected else "delta counted twice"
            yield of_push(
                kind,
                f"{len(waiting)} points add {expected}, the counter {sum(seen):.0f}",
                first,
                (),
            )
        since, waiting = push.at, []


def of_push(kind: str, subject: str, push: Push, copies: tuple[Arrival, ...]) -> Difference:
    if push.acknowledged == math.inf:
        return Difference("push never acknowledged", subject, push.at)
    return Difference(
        kind, subject, push.acknowledged, push.member, copies, push.at, push.was_repeated
    )
