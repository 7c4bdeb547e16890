"""The budgets for what a member cannot know during a partition. Each needs its facts in the evidence."""

import dataclasses
import itertools
from collections.abc import Iterator

from . import table
from .budgets import SPAN_S, Budget, grant, items_in
from .differences import Harm
from .evidence import DECISION_WAIT_S, DELTA_S, INTERVAL_S, LINE_S, SPAN_RETRY_S, Event
from .hits import ALL_TARGETS, DOWN, FAILED, STEP_S, Hit, Timeline
from .limits import DETECTION_S, FLIGHT_S, ISOLATION_S, LAST_S, TAKEOVER_S
from .schedule import NAMES

# No member notices a split sooner than this.
NOTICED_S_MIN = 1


def partition_limits(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    if hit.kind in ("split", "cut off"):
        yield from markers_at_meeting(hit, timeline)
    if hit.kind == "split":
        yield from last_data_of_other_side(hit)
        yield from backlog_without_answers(hit, timeline)
        yield from overtaken_markers(hit, timeline)
        yield from markers_of_dropped_targets(hit, timeline)
        yield from first_scrape_at_meeting(hit, timeline)
        yield from overtaken_late_scrapes(hit, timeline)
        yield from spans_without_answer(hit, timeline)
        yield from waiting_counts(hit, timeline)
    if hit.kind == "cut off":
        yield from failed_scrapes(hit, timeline)
        yield from failed_scrapes_after_start(hit, timeline)
        yield from lines_at_stop(hit, timeline)
        yield from requests_with_backlog(hit, timeline)
        yield from decision_out_of_reach(hit, timeline)
        yield from backlog_overtaken_at_return(hit, timeline)


def last_data_of_other_side(hit: Hit) -> Iterator[Budget]:
    """A schedule names one side of a split, and `death` has its last data. The other side has no copy or report of its own last data either."""
    cause, others = hit.cause(table.SPLIT), frozenset(NAMES) - hit.members
    first, last = hit.begin - LAST_S, hit.begin + FLIGHT_S
    scrapes, spans = items_in(last - first, INTERVAL_S), items_in(last - first, SPAN_S)
    yield grant(cause, Harm.SCRAPE_LOST, scrapes, first, last, members=others, needs_refusal=True)
    sent = grant(cause, Harm.SPAN_DOUBLED, spans, first, last, members=others, across=hit.begin)
    yield dataclasses.replace(sent, side=hit.members)


def backlog_without_answers(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Lost answers cause a backlog until the next retry, as an outage does. The other side may send newer samples first."""
    for lost in timeline.during(hit.begin, hit.end, "answers lost"):
        first, last = max(hit.begin, lost.begin), min(hit.end, lost.end + TAKEOVER_S)
        cause, scrapes = hit.cause(table.SPLIT), items_in(last - first, INTERVAL_S)
        yield grant(cause, Harm.SCRAPE_LOST, scrapes, first, last, needs_refusal=True)


def overtaken_markers(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """The store has none of the scrapes with a series' marker, because the other side's scrape of that slot came first."""
    evidence, cause = timeline.evidence, hit.cause(table.SPLIT)
    for target in ALL_TARGETS:
        answers = evidence.answers_of(target)
        for last, after in itertools.pairwise(evidence.stored_answers_of(target)):
            if (last.member in hit.members) == (after.member in hit.members):
                continue
            later = [one for one in answers if one.generation() > last.generation()]
            # A member that has given the target back before this split has forgotten its series.
            recent = [one for one in answers if one.at >= hit.begin - INTERVAL_S or one == last]
            witnesses = {one.member for one in recent if one.generation() == last.generation()}
            ends = [next((one for one in later if one.member == name), None) for name in witnesses]
            stored = [end for end in ends if end and end.number in evidence.samples]
            # A restart of all members forgets the series, so no later scrape has its marker.
            if any(ends) and all(have_all_ended(timeline, after.at, end.at) for end in stored):
                only = frozenset({target})
                yield grant(cause, Harm.MARKER_LOST, 1, after.at, after.at, targets=only)


def markers_at_meeting(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Both sides have run a target, and it goes on from the state of one. That lacks a series which ends just as they meet."""
    if hit.kind == "cut off" and hit.end - hit.begin < ISOLATION_S:
        return
    for target in ALL_TARGETS:
        for last, after in itertools.pairwise(timeline.evidence.answers_of(target)):
            is_at_meeting = hit.begin < last.at <= hit.end + FLIGHT_S and hit.end <= after.at
            if is_at_meeting and last.generation() != after.generation():
                only, at = frozenset({target}), after.at
                yield grant(hit.cause(table.SPLIT), Harm.MARKER_LOST, 1, at, at, targets=only)


def markers_of_dropped_targets(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member drops a target in a split, and the other side takes it. Neither side gets the newest series of the other."""
    for dropped in timeline.during(hit.begin, hit.end, "targets unlisted"):
        for target in dropped.targets:
            for last, after in itertools.pairwise(timeline.evidence.answers_of(target)):
                is_across = (last.member in hit.members) != (after.member in hit.members)
                has_dropped = dropped.members <= {last.member, after.member}
                if is_across and has_dropped and hit.overlaps(last.at, last.at):
                    cause, only = table.Cause(table.SPLIT, hit.begin, after.at), frozenset({target})
                    yield grant(cause, Harm.MARKER_LOST, 1, after.at, after.at, targets=only)


def first_scrape_at_meeting(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member becomes ready as the sides meet. It gives up its first scrape of a target if the other side has a newer state."""
    for start in timeline.during(hit.end, hit.end, "starting"):
        if start.end <= hit.end + DETECTION_S:
            first, last = start.end - FLIGHT_S, start.end + FLIGHT_S
            cause = hit.cause(table.SPLIT)
            yield grant(cause, Harm.SCRAPED_TWICE, 1, first, last, members=start.members)


def overtaken_late_scrapes(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member fails in a split, and a new owner makes up for its slot. The other side has missed that slot, and sends the next one first."""
    for failure in timeline.during(hit.begin, hit.end, *FAILED):
        noticed = min(hit.end, failure.begin + DETECTION_S)
        for target in failure.targets:
            answers = timeline.evidence.answers_of(target)
            for late in (one for one in answers if failure.begin < one.at <= noticed):
                next_slot = {one.member for one in answers if 0 < one.at - late.at < INTERVAL_S - 1}
                sides = {name in hit.members for name in next_slot}
                if late.member in next_slot and len(sides) == 2:
                    cause, only = hit.cause(table.SPLIT), frozenset({target})
                    at = late.at
                    yield grant(
                        cause, Harm.SCRAPE_LOST, 1, at, at, targets=only, needs_refusal=True
                    )


def have_all_ended(timeline: Timeline, begin: float, end: float) -> bool:
    """Says whether all members were stopped at once between these times."""
    stops = timeline.during(begin, end, "stopped")
    moments = (stop.begin + FLIGHT_S for stop in stops if stop.begin >= begin)
    return any(timeline.members_in(at, *DOWN) == set(NAMES) for at in moments)


def spans_without_answer(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A span reaches the owner of its trace as a split begins, and the answer is lost. Its client waits until the next owner has it, too."""
    for trace in timeline.evidence.traces:
        for push in trace.spans:
            if push.at <= hit.begin + FLIGHT_S and push.acknowledged >= hit.begin + NOTICED_S_MIN:
                cause = table.Cause(table.NO_ANSWER, push.at, push.at)
                for harm in (Harm.SPAN_DOUBLED, Harm.COUNT_DOUBLED):
                    yield grant(cause, harm, 1, push.at, push.at)


def waiting_counts(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Span metrics wait in memory while a member hears nobody, and after that for room on its disk. They end with its process."""
    for alone in timeline.during(hit.begin, hit.end, "isolated"):
        disks = timeline.during(alone.end, alone.end, "full disk")
        full_until = [disk.end for disk in disks if disk.members == alone.members]
        ends = timeline.during(alone.begin, alone.end, "killed")
        for until in full_until:
            ends += timeline.during(alone.begin, until, "killed", "stopped")
        times = [one.begin for one in ends if one.members == alone.members]
        if last := min((at for at in times if at > alone.begin), default=None):
            first = alone.begin - LAST_S
            spans = items_in(last - first, SPAN_S)
            cause = hit.cause(table.SPLIT)
            yield grant(cause, Harm.COUNT_LOST, spans, first, last, members=alone.members)


def failed_scrapes(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member that has reached a target since the others fell silent takes a later failure for that of the target.

    If the last other member has said that it leaves, this one expects nobody, and does so for all targets.
    """
    # A stalled member has learned nothing since its stall began.
    stalls = timeline.during(hit.begin, hit.begin, "stalled")
    last_run = min((one.begin for one in stalls if one.members == hit.members), default=hit.begin)
    for alone in timeline.times_alone(*hit.members):
        if abs(alone.end - last_run) <= FLIGHT_S:
            reached = frozenset(
                answer.target
                for answer in timeline.evidence.answers
                if answer.member in hit.members and alone.covers(answer.at)
            )
            since = alone_since(alone, timeline)
            before = timeline.reached(alone.members[0], since - STEP_S)
            if before and before <= timeline.members_in(since, "stopped"):
                reached = ALL_TARGETS
            slots = items_in(hit.end - hit.begin, INTERVAL_S)
            yield grant(hit.cause(table.LONE_SIDE), Harm.FALSE_DOWN, slots, targets=reached)


def alone_since(alone: Event, timeline: Timeline) -> float:
    """Returns the time at which a member has lost the others. That can be before a stall."""
    for stall in timeline.during(alone.begin - STEP_S, alone.begin, "stalled"):
        for earlier in timeline.times_alone(*alone.members):
            if stall.members == set(alone.members) and earlier.covers(stall.begin - STEP_S):
                return earlier.begin
    return alone.begin


def failed_scrapes_after_start(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member that has heard no other since its start takes all targets after the isolation time, and believes their failures."""
    for start in timeline.during(timeline.evidence.begin, hit.end, "starting"):
        steps = range(items_in(hit.begin - start.begin, STEP_S))
        moments = (start.begin + step * STEP_S for step in steps)
        if start.members == hit.members and not any(
            timeline.reached(name, at) for at in moments for name in hit.members
        ):
            first = start.begin + ISOLATION_S - INTERVAL_S
            slots = items_in(hit.end - max(first, hit.begin - INTERVAL_S), INTERVAL_S)
            if slots > 0:
                yield grant(hit.cause(table.LONE_SIDE), Harm.FALSE_DOWN, slots, first)


def backlog_overtaken_at_return(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member has taken over all work alone, and gets its network back as an outage ends. It sends before it hears of the backlog."""
    if hit.end - hit.begin < ISOLATION_S:
        return
    early = [
        sample
        for write in timeline.evidence.writes
        if write.member in hit.members and write.is_taken
        if hit.end - FLIGHT_S <= write.at <= hit.end + DETECTION_S
        for sample in write.samples
        if sample.at >= hit.begin + ISOLATION_S
    ]
    targets = frozenset(one.target for one in early if one.target is not None)
    for outage in timeline.during(hit.end - TAKEOVER_S, hit.end + DETECTION_S, "endpoint away"):
        cause, first = hit.cause(table.SPLIT), max(hit.begin, outage.begin - LAST_S)
        scrapes, deltas = (items_in(hit.end - first, pause) for pause in (INTERVAL_S, DELTA_S))
        yield grant(cause, Harm.SCRAPE_LOST, scrapes, first, targets=targets, needs_refusal=True)
        if any(one.name == "orders_total" for one in early):
            yield grant(cause, Harm.DELTA_LOST, deltas, first, hit.end)


def requests_with_backlog(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member is cut off with the backlog of an outage, so its running requests hold that backlog. TCP delivers them after the holder has."""
    # A member that is stalled as it is cut off has sent nothing since its stall began.
    stalls = timeline.during(hit.begin, hit.begin, "stalled")
    silent = min([hit.begin, *(one.begin for one in stalls if one.members == hit.members)])
    for outage in timeline.during(silent - SPAN_RETRY_S, silent, "endpoint away"):
        # `cut_off` has the spans of the last seconds.
        spans = items_in(silent - outage.begin + DECISION_WAIT_S, SPAN_S)
        cause, back = hit.cause(table.RETURN), hit.end - FLIGHT_S
        sent = grant(cause, Harm.SPAN_DOUBLED, spans, back, members=hit.members, across=hit.begin)
        yield dataclasses.replace(sent, side=hit.members)


def decision_out_of_reach(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """The rest of a trace waits in a stalled member. When that one continues, a member that may have sampled the trace is cut off."""
    for stall in timeline.during(hit.begin, hit.begin, "stalled"):
        if stall.members == hit.members or stall.end > hit.end:
            continue
        for trace in timeline.evidence.traces:
            for first, rest in itertools.pairwise(trace.spans):
                at = rest.acknowledged
                has_waited = rest.member in stall.members and rest.at <= stall.end <= at + FLIGHT_S
                if has_waited and first.acknowledged <= hit.begin:
                    cause = table.Cause(table.SAMPLING, at, at)
                    yield grant(cause, Harm.TRACE_INCOMPLETE, 1, at, at, members=stall.members)


def lines_at_stop(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member that stops cannot wait to learn whether the others live. It sends the lines that it has read before it missed them."""
    for leaving in timeline.during(hit.end, hit.end, "leaving"):
        if leaving.members == hit.members:
            first, last = hit.begin - FLIGHT_S, hit.begin + DETECTION_S
            lines, cause = items_in(last - first, LINE_S), hit.cause(table.SPLIT)
            yield grant(cause, Harm.LINE_REREAD, lines, first, last, members=hit.members)
