"""The budgets for what a member keeps on its volume when it ends, or lacks when it starts. Each needs its facts in the evidence."""

import dataclasses
import itertools
from collections.abc import Iterator

from . import table
from .budgets import (
    REDISCOVERY_S,
    SPAN_S,
    TRACES,
    Budget,
    Delay,
    grant,
    items_in,
    oldest_undelivered,
)
from .differences import Harm
from .evidence import BACKLOG_WAIT_S, DECISION_WAIT_S, DELTA_S, INTERVAL_S, TRACE_S
from .hits import FAILED, Hit, Timeline
from .limits import DETECTION_S, FLIGHT_S, LAST_S

# The time after a start in which a member decides on none of its traces.
START_DECISION_S = 10


def restart_limits(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    if hit.kind == "killed":
        yield from traces_of_earlier_kills(hit, timeline)
    if hit.kind == "stopped":
        yield from backlog_of_last_starter(hit, timeline)
        yield from unreported_backlog(hit, timeline)
        yield from backlog_on_lost_volume(hit, timeline)
        yield from targets_that_count_as_removed(hit, timeline)
    if hit.kind == "targets unlisted":
        yield from series_unknown_to_starter(hit, timeline)


def restart_delays(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    yield from wait_for_lost_backlog(hit, timeline)
    if hit.kind in FAILED:
        yield from wait_for_first_report(hit, timeline)


def wait_for_first_report(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """A member that starts sends nothing until each other one has reported its backlog, or is known to be down."""
    noticed = hit.begin + DETECTION_S
    for start in timeline.during(hit.begin, noticed, "starting"):
        if start.members != hit.members:
            first_scrapes = dataclasses.replace(start, end=noticed - INTERVAL_S)
            yield Delay(timeline.scraped_by(first_scrapes), start.begin, noticed)


def wait_for_lost_backlog(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """The members that return do not know that a backlog is lost. They wait for 2 s plus twice the time that it covers."""
    outage = outage_of_lost_volume(hit, timeline)
    starts = [one for one in timeline.hits if one.kind == "starting" and one.begin > hit.begin]
    if outage and starts and do_all_stop(hit, timeline):
        covered_s = hit.begin - oldest_undelivered(hit, outage, timeline.evidence)
        wait_s = min(BACKLOG_WAIT_S, 2 + 2 * covered_s)
        yield Delay(hit.targets, hit.begin, starts[0].end + wait_s)


def traces_of_earlier_kills(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Undecided traces stay on a volume while no process runs long enough to decide on them, and are lost with it."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    ended = hit.begin
    for kill in reversed(own(hit, timeline.during(0, hit.begin, "killed"))[:-1]):
        if ended - kill.end > START_DECISION_S:
            return
        begin, end, ended = kill.begin - DECISION_WAIT_S - 1, kill.begin + FLIGHT_S, kill.begin
        for harm in (Harm.SPAN_LOST, Harm.TRACE_INCOMPLETE):
            yield grant(hit.cause(table.OVERLAP), harm, TRACES, begin, end)


def backlog_of_last_starter(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """All members stop in an outage. The first that is back waits for another one's backlog for 2 s plus twice the time that it covers."""
    outages = timeline.during(hit.begin, hit.begin, "endpoint away")
    starts = timeline.during(hit.begin + FLIGHT_S, hit.end, "starting")
    if timeline.present(hit.begin + 1) or not outages or not own(hit, starts):
        return
    earlier = own(hit, timeline.during(outages[0].begin, hit.begin, "starting"))
    first = max([outages[0].begin, *(start.end for start in earlier)])
    if own(hit, starts)[-1].end <= starts[0].begin + 2 + 2 * (hit.begin - first):
        return
    yield from overtaken_since(hit, first - FLIGHT_S)


def unreported_backlog(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """All members stop in an outage, and no other one could hear of this member's backlog or save its report. One of them is back first."""
    outages = timeline.during(hit.begin, hit.begin, "endpoint away")
    starts = timeline.during(hit.begin + FLIGHT_S, hit.end, "starting")
    if timeline.present(hit.begin + 1) or not outages or not starts or own(hit, starts[:1]):
        return
    faults = timeline.during(hit.begin, hit.begin, "cut off", "full disk")
    faults = [fault for fault in faults if fault.members != hit.members]
    unaware = {name for fault in faults for name in fault.members}
    if all(start.members <= unaware | hit.members for start in starts):
        yield from overtaken_since(hit, max(fault.begin for fault in faults) - FLIGHT_S)


def backlog_on_lost_volume(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member stops in an outage, nobody can take its backlog, and it loses its volume."""
    outage = outage_of_lost_volume(hit, timeline)
    if not outage or not (do_all_stop(hit, timeline) or is_split_off_without_holder(hit, timeline)):
        return
    # The member goes on scraping until it knows that nobody claims its targets.
    gone = table.Cause(table.NO_COPY, min(end_of_process(hit, timeline), outage.end), hit.end)
    first = outage.begin - INTERVAL_S - FLIGHT_S
    scrapes = items_in(gone.begin - first, INTERVAL_S)
    yield grant(gone, Harm.SCRAPE_LOST, scrapes, first, members=hit.members)
    yield grant(gone, Harm.MARKER_LOST, 1, first, members=hit.members)
    cause, end = hit.cause(table.NO_COPY), hit.begin + FLIGHT_S
    # The drill does not see which member has a trace or a total.
    pushed = outage.begin - DECISION_WAIT_S - LAST_S
    for harm in (Harm.SPAN_LOST, Harm.TRACE_INCOMPLETE):
        yield grant(cause, harm, items_in(end - pushed, TRACE_S), pushed, end)
    for harm, pause_s in ((Harm.COUNT_LOST, SPAN_S), (Harm.DELTA_LOST, DELTA_S)):
        begin = outage.begin - LAST_S
        yield grant(cause, harm, items_in(end - begin, pause_s), begin, end)


def outage_of_lost_volume(hit: Hit, timeline: Timeline) -> Hit | None:
    """Returns the outage in which a member has stopped, if it has then lost its volume."""
    if hit.kind != "stopped" or not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return None
    return next(iter(timeline.during(hit.begin, hit.begin, "endpoint away")), None)


def do_all_stop(hit: Hit, timeline: Timeline) -> bool:
    """Says whether all other members stop within a second."""
    return not timeline.present(hit.begin + 1) | timeline.members_in(hit.begin + 1, *FAILED)


def is_split_off_without_holder(hit: Hit, timeline: Timeline) -> bool:
    """Says whether a member is split off for its whole stop, before it has noticed that a possible holder of its copy is killed."""
    (name,) = hit.members
    return any(
        split.end >= end_of_process(hit, timeline)
        and not timeline.reached(name, hit.begin + 1)
        and any(
            kill.begin >= split.begin - DETECTION_S
            for kill in timeline.during(split.begin, split.begin, "killed")
        )
        for split in timeline.during(hit.begin + 1, hit.begin + 1, "split")
    )


def end_of_process(stop: Hit, timeline: Timeline) -> float:
    return own(stop, timeline.during(stop.begin, stop.begin + FLIGHT_S, "leaving"))[-1].end


def series_unknown_to_starter(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """An owner copies a target's series only after a scrape. So a member that starts after the last one takes over without them."""
    for target in hit.targets:
        for last, after in itertools.pairwise(timeline.evidence.answers_of(target)):
            if last.member not in hit.members or after.member in hit.members:
                continue
            starts = timeline.during(last.at, after.at, "starting")
            has_started = any(after.member in start.members for start in starts)
            if has_started and hit.overlaps(last.at + INTERVAL_S, last.at + INTERVAL_S):
                cause = table.Cause(table.UNABLE_OWNER, hit.begin, after.at)
                only = frozenset({target})
                yield grant(cause, Harm.MARKER_LOST, 1, after.at, after.at, targets=only)


def targets_that_count_as_removed(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """The next member in rank has dropped a target of one that stops, and the discoveries of all others fail.

    The drill does not see the ranks. But such a target does not get its next owner at once.
    """
    starts = own(hit, timeline.during(hit.end, hit.end, "starting"))
    back = starts[0].end if starts else hit.end
    moved = {
        answer.target
        for answer in timeline.evidence.answers
        if answer.member not in hit.members and 0 <= answer.at - hit.begin <= DETECTION_S
    }
    for dropped in timeline.during(hit.begin, hit.begin, "targets unlisted"):
        for away in timeline.during(hit.begin, min(back, dropped.end), "discovery away"):
            if dropped.members != hit.members:
                first, last = max(hit.begin, away.begin), min(back, away.end + REDISCOVERY_S)
                cause = table.Cause(table.OVERLAP, first, last)
                slots, targets = items_in(last - first, INTERVAL_S), hit.targets - moved
                yield grant(cause, Harm.SLOT_MISSED, slots, first, last, targets=targets)


def overtaken_since(hit: Hit, begin: float) -> Iterator[Budget]:
    """The scrapes and deltas that a member has had from this time until its stop are refused as late."""
    cause = hit.cause(table.NO_COPY)
    scrapes, deltas = (items_in(hit.begin - begin, pause_s) for pause_s in (INTERVAL_S, DELTA_S))
    yield grant(cause, Harm.SCRAPE_LOST, scrapes, begin, members=hit.members, needs_refusal=True)
    yield grant(cause, Harm.DELTA_LOST, deltas, begin)


def own(hit: Hit, others: list[Hit]) -> list[Hit]:
    """Returns the faults that hit the same members as this one."""
    return [other for other in others if other.members == hit.members]
