"""Compares what the sources served with what is stored. This file knows no faults."""

import collections
import dataclasses
import enum
import itertools
import math
from collections.abc import Iterator

from .evidence import (
    DECISION_WAIT_S,
    ENDING_TARGETS,
    GROUP,
    INTERVAL_S,
    TARGETS,
    Answer,
    Arrival,
    Evidence,
    Push,
    Trace,
    Write,
)
from .limits import FLIGHT_S, TOLERATED_STALL_S


class Harm(enum.StrEnum):
    SLOT_MISSED = "slot not scraped"
    SCRAPE_LOST = "scrape lost"
    SCRAPED_TWICE = "slot scraped twice"
    SLOT_DOUBLED = "slot stored by two members"
    SLOT_REPEATED = "slot stored twice by one member"
    SCRAPE_DISORDERED = "scrape out of order"
    LATE = "target stale"
    FALSE_DOWN = "false up = 0"
    MARKER_LOST = "end marker missing"
    TARGET_NOT_ENDED = "target ended without markers"
    FALSE_MARKER = "false end marker"
    LINE_LOST = "line lost"
    LINE_REREAD = "line read by two owners"
    LINE_REREAD_AGAIN = "line read by three owners"
    LINE_DOUBLED = "line stored twice"
    LINE_DISORDERED = "line out of order"
    SPAN_LOST = "span lost"
    TRACE_INCOMPLETE = "trace incomplete"
    SPAN_DOUBLED = "span stored twice"
    FALSE_SPAN = "span of an unsampled trace stored"
    COUNT_LOST = "span not counted"
    COUNT_DOUBLED = "span counted twice"
    DELTA_LOST = "delta lost"
    DELTA_DOUBLED = "delta counted twice"
    UNACKNOWLEDGED = "push never acknowledged"
    UNREPORTED = "loss not reported"
    FALSE_REPORT = "false loss reported"


@dataclasses.dataclass(frozen=True)
class Difference:
    """One item that has come to harm."""

    harm: Harm
    subject: str
    # Who has got or delivered the item, and when. A slot without a scrape has no member.
    steps: tuple[Arrival, ...]
    # The target or the file.
    key: int | None = None
    # The scrapes of a lost slot that Prometheus has not refused, so that their members have dropped them.
    dropped: tuple[Arrival, ...] = ()
    # Whether the span is missing in a trace whose other span is stored.
    is_part_of_trace: bool = False


def of_target(evidence: Evidence, target: int) -> Iterator[Difference]:
    yield from of_slots(evidence, target)
    yield from of_order(evidence, target)
    for at, value in evidence.ups[target]:
        if value == 0 and evidence.begin < at < evidence.end:
            yield Difference(Harm.FALSE_DOWN, f"target {target}", (Arrival("", at),), target)


def of_slots(evidence: Evidence, target: int) -> Iterator[Difference]:
    """Each slot must have one answer, and its sample."""
    subject = f"target {target}"
    for due, answers in slots_of(evidence, target).items():
        steps = tuple(Arrival(answer.member, answer.at) for answer in answers)
        stored = sum(answer.number in evidence.samples for answer in answers)
        if not answers:
            yield Difference(Harm.SLOT_MISSED, subject, (Arrival("", due),), target)
        elif not stored:
            writes = refused_writes(evidence, target, due)
            dropped = tuple(
                Arrival(answer.member, answer.at)
                for answer in answers
                if not any(is_of(write, answer, answers) for write in writes)
            )
            yield Difference(Harm.SCRAPE_LOST, subject, steps, target, dropped)
        writers = [answer.member for answer in answers if answer.number in evidence.samples]
        for copy in range(1, len(answers)):
            if copy >= stored:
                yield Difference(Harm.SCRAPED_TWICE, subject, steps, target)
            elif writers[copy] in writers[:copy]:
                yield Difference(Harm.SLOT_REPEATED, subject, steps, target)
            else:
                yield Difference(Harm.SLOT_DOUBLED, subject, steps, target)


def is_of(write: Write, answer: Answer, slot: list[Answer]) -> bool:
    """Says whether a request with a sample of the answer's slot is from its member, or from one that has adopted the answer.

    A member probes a late scrape with its `up` alone, which has no number. That names the answer if the slot has no other.
    """
    is_known = write.member == answer.member or slot == [answer]
    return is_known or any(
        sample.name == "answer" and sample.value == answer.number for sample in write.samples
    )


def refused_writes(evidence: Evidence, target: int, due: float) -> list[Write]:
    """Returns the requests in which Prometheus has refused a sample of this slot, because it had this slot or a later one."""
    refused, overtaking = [], []
    for write in evidence.writes:
        ages = [round(one.at - due, 3) for one in write.samples if one.target == target]
        if write.is_taken and any(age >= 0 for age in ages):
            overtaking.append(write)
        if not write.is_taken and any(0 <= age < INTERVAL_S for age in ages):
            refused.append(write)
    # The answers to two members can be noted in either order.
    return [
        write
        for write in refused
        if any(
            other.at <= write.at + (0 if other.member == write.member else FLIGHT_S)
            for other in overtaking
        )
    ]


def slots_of(evidence: Evidence, target: int) -> dict[float, list[Answer]]:
    """Returns the answers in each slot that is checked, by the time of the slot."""
    phase_ms = phase_of([at for at, _ in evidence.ups[target]])
    slots: dict[int, list[Answer]] = collections.defaultdict(list)
    for answer in evidence.answers_of(target):
        slots[slot_of(evidence.samples.get(answer.number, answer.at), phase_ms)].append(answer)
    checked = range(slot_of(evidence.begin, phase_ms) + 1, slot_of(evidence.end, phase_ms))
    return {slot * INTERVAL_S + phase_ms / 1000: slots[slot] for slot in checked}


def of_order(evidence: Evidence, target: int) -> Iterator[Difference]:
    """A later answer must not be stored in an earlier slot. A sample that arrives out of order is refused, and so it is lost."""
    phase_ms = phase_of([at for at, _ in evidence.ups[target]])
    for pair in itertools.pairwise(evidence.stored_answers_of(target)):
        first, second = (slot_of(evidence.samples[answer.number], phase_ms) for answer in pair)
        # Two members can scrape at the same moment, and the target then answers them in either order.
        has_true_time = pair[1].at - evidence.samples[pair[1].number] <= FLIGHT_S
        if second < first and not (has_true_time and pair[0].member != pair[1].member):
            steps = tuple(Arrival(answer.member, answer.at) for answer in pair)
            yield Difference(Harm.SCRAPE_DISORDERED, f"target {target}", steps, target)


def of_markers(evidence: Evidence) -> Iterator[Difference]:
    """A series must have a staleness marker if it has left its page or its target has ended. A target that goes on must have none."""
    markers = {
        sample: write.member
        for write in evidence.writes
        for sample in write.samples
        if write.is_taken and sample.value is None
    }
    for target in range(TARGETS):
        subject, is_ending = f"target {target}", target < ENDING_TARGETS
        own = [marker for marker in markers if marker.target == target]
        ends = [marker for marker in own if marker.name == "up"]
        for marker in ends:
            if marker.at < evidence.end - INTERVAL_S or not is_ending:
                yield Difference(
                    Harm.FALSE_MARKER, subject, (Arrival(markers[marker], marker.at),), target
                )
        if is_ending and not any(marker.at > evidence.ups[target][-1][0] for marker in ends):
            yield Difference(Harm.TARGET_NOT_ENDED, subject, (Arrival("", evidence.end),), target)
        marked = {int(marker.labels) for marker in own if marker.name == "generation"}
        for last, after in itertools.pairwise(evidence.stored_answers_of(target)):
            has_ended = (
                last.generation() < after.generation() and evidence.begin < after.at < evidence.end
            )
            if has_ended and last.generation() not in marked:
                yield Difference(
                    Harm.MARKER_LOST, subject, steps_of_marker(evidence, last, after), target
                )


def steps_of_marker(evidence: Evidence, last: Answer, after: Answer) -> tuple[Arrival, ...]:
    """Returns when the last owner of a series first saw it, the lost scrapes that had its marker, and the next stored scrape."""
    answers = evidence.answers_of(last.target)
    *_, first = itertools.takewhile(
        lambda answer: answer.member == last.member and answer.generation() == last.generation(),
        answers[answers.index(last) :: -1],
    )
    lost = answers[answers.index(last) + 1 : answers.index(after)]
    return (
        *(Arrival(answer.member, answer.at) for answer in (first, *lost)),
        Arrival("", after.at),
    )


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
    """Each line must be stored once, and not before the line above it in its stream. New labels begin another stream."""
    above: dict[str, float] = collections.defaultdict(float)
    # The files whose last line was read by two owners.
    reread: set[int] = set()
    for (file, number), at in evidence.lines.items():
        subject, copies = f"file {file} line {number}", evidence.stored_lines.get((file, number))
        if not copies:
            yield Difference(Harm.LINE_LOST, subject, (Arrival("", at),), file)
            continue
        (stream, _), first = next(iter(copies.items()))
        if first.at < above[stream]:
            yield Difference(Harm.LINE_DISORDERED, subject, (first,), file)
        above[stream] = first.at
        if len(copies) == 1:
            reread.discard(file)
            continue
        steps = tuple(Arrival(copy.member, read_ns / 1e9) for (_, read_ns), copy in copies.items())
        # One member can send the batches of both owners. The second has begun only after it has missed the first.
        if steps[0].member != steps[1].member or abs(steps[1].at - steps[0].at) > TOLERATED_STALL_S:
            reread.add(file)
        yield Difference(
            Harm.LINE_REREAD if file in reread else Harm.LINE_DOUBLED, subject, steps, file
        )
        has_three_owners = len({evidence.process_of(step) for step in steps}) == len(steps) == 3
        for _ in steps[2:]:
            harm = Harm.LINE_REREAD_AGAIN if has_three_owners else Harm.LINE_DOUBLED
            yield Difference(harm, subject, steps, file)


def of_traces(evidence: Evidence) -> Iterator[Difference]:
    """A trace with an error must arrive whole and once, and any other not at all."""
    for trace in evidence.traces:
        is_late = may_have_late_error(evidence, trace)
        is_stored = any(evidence.stored_spans.get((trace.number, place)) for place in (0, 1))
        for place, push in enumerate(trace.spans):
            subject = f"trace {trace.number} span {place}"
            copies = tuple(evidence.stored_spans.get((trace.number, place), []))
            if push.acknowledged == math.inf:
                yield Difference(Harm.UNACKNOWLEDGED, subject, steps_of([push]))
            elif trace.error is None:
                if copies:
                    yield Difference(Harm.FALSE_SPAN, subject, copies)
            elif not copies and place == trace.error and not is_late:
                yield Difference(
                    Harm.SPAN_LOST, subject, steps_of([push]), is_part_of_trace=is_stored
                )
            elif not copies and not is_late:
                yield Difference(
                    Harm.TRACE_INCOMPLETE,
                    subject,
                    steps_of(trace.spans),
                    is_part_of_trace=is_stored,
                )
            for _ in copies[1:]:
                # A member that delivers a span has got it at the first attempt, or by the acknowledgement.
                times = (push.at, push.acknowledged)
                held = tuple(Arrival(copy.member, at) for at in times for copy in copies)
                yield Difference(Harm.SPAN_DOUBLED, subject, held + copies)


def may_have_late_error(evidence: Evidence, trace: Trace) -> bool:
    """An error that comes after the decision does not change it. It has come in time if the span before it is stored."""
    if trace.error != 1 or evidence.stored_spans.get((trace.number, 0)):
        return False
    spans = trace.spans
    return len(spans) < 2 or spans[1].acknowledged - spans[0].at > DECISION_WAIT_S - 1


def of_span_metrics(evidence: Evidence) -> Iterator[Difference]:
    """The series of a group must increase by the number of its spans, however many members write them."""
    for group in range(math.ceil(len(evidence.traces) / GROUP)):
        traces = evidence.traces[group * GROUP : (group + 1) * GROUP]
        pushes = [push for trace in traces for push in trace.spans]
        counted = round(sum(increases_of(evidence.calls.get(group, [])).values()))
        harm = Harm.COUNT_LOST if counted < len(pushes) else Harm.COUNT_DOUBLED
        for _ in range(abs(counted - len(pushes))):
            yield Difference(
                harm, f"{counted} of {len(pushes)} spans of group {group}", steps_of(pushes)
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
        harm = Harm.DELTA_LOST if sum(seen) < expected else Harm.DELTA_DOUBLED
        # The sum does not tell which points are wrong, so the oldest ones stand for them.
        wrong = abs(sum(seen) - expected)
        for point, size in waiting:
            if wrong <= 0:
                break
            subject = f"{len(waiting)} points add {expected}, the counter {sum(seen):.0f}"
            yield Difference(harm, subject, steps_of([point]))
            wrong -= size
        since, waiting = push.at, []


def steps_of(pushes: list[Push]) -> tuple[Arrival, ...]:
    """Returns the first attempts and the acknowledgements. Their member need not be the owner of the data."""
    return tuple(Arrival(push.member, at) for push in pushes for at in (push.at, push.acknowledged))
