"""The budgets for targets that some members list and others do not. Each needs its facts in the evidence."""

import itertools
from collections.abc import Iterator

from . import table
from .budgets import (
    REDISCOVERY_S,
    Budget,
    grant,
    items_in,
    taken_over,
)
from .differences import Harm
from .evidence import INTERVAL_S
from .hits import ALL_TARGETS, DOWN, FAILED, STEP_S, Hit, Timeline
from .limits import DETECTION_S
from .restart_limits import own


def discovery_limits(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    if hit.kind == "stopped":
        yield from targets_that_count_as_removed(hit, timeline)
    if hit.kind in FAILED:
        yield from targets_unknown_to_successor(hit, timeline)
    if hit.kind == "targets unlisted":
        yield from series_unknown_to_starter(hit, timeline)
        yield from series_dropped_before_first_scrape(hit, timeline)
        yield from targets_of_outdated_stand_in(hit, timeline)
        yield from markers_of_lone_leaver(hit, timeline)
        yield from markers_of_waiting_targets(hit, timeline)


def targets_unknown_to_successor(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member fails, and the next one in rank has dropped its target. The others wait for that one as for any owner without it.

    The drill does not see the ranks. But that member scrapes the target once it lists it again.
    """
    for dropped in timeline.during(hit.begin, hit.begin + DETECTION_S, "targets unlisted"):
        until = taken_over(dropped, timeline)
        if dropped.members == hit.members or until <= hit.begin:
            continue
        regained = frozenset(
            answer.target
            for answer in timeline.evidence.answers
            if answer.member in dropped.members and answer.at >= dropped.end
        )
        cause, targets = table.Cause(table.OVERLAP, hit.begin, until), hit.targets & regained
        slots = items_in(until - hit.begin, INTERVAL_S)
        yield grant(cause, Harm.SLOT_MISSED, slots, hit.begin, until, targets=targets)
        cause = table.Cause(table.UNABLE_OWNER, hit.begin, until)
        yield grant(cause, Harm.MARKER_LOST, 1, hit.begin, until + INTERVAL_S, targets=targets)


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


def series_dropped_before_first_scrape(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member drops a target that it has just got from one that restarts, so it has not copied the series yet.

    The drill does not see that move. But the restarted member has the scrapes before and after it.
    """
    for stop in timeline.during(hit.begin, hit.begin + INTERVAL_S, "stopped"):
        if stop.members == hit.members:
            continue
        for target in stop.targets:
            for last, after in itertools.pairwise(timeline.evidence.answers_of(target)):
                if {last.member, after.member} == stop.members and last.at <= stop.end <= after.at:
                    cause = table.Cause(table.UNABLE_OWNER, hit.begin, after.at)
                    only = frozenset({target})
                    yield grant(cause, Harm.MARKER_LOST, 1, after.at, after.at, targets=only)


def targets_of_outdated_stand_in(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member stands in for one that has dropped a target, and then its own discovery fails. It cannot tell that from a removal.

    The drill does not see the ranks. But the target's last scrape is one of a third member, while its usual owner is away.
    """
    for away in timeline.during(hit.begin, hit.end, "discovery away"):
        until = min(hit.end + INTERVAL_S, away.end + REDISCOVERY_S)
        for target in ALL_TARGETS - hit.targets:
            for last, after in itertools.pairwise(timeline.evidence.answers_of(target)):
                is_paused = away.overlaps(last.at, last.at) and after.at - last.at > 2 * INTERVAL_S
                absent = timeline.members_in(last.at, *DOWN, "without discovery") - hit.members
                owners = {one.member for one in timeline.evidence.answers_of(target)}
                if is_paused and last.member not in hit.members | absent and owners & absent:
                    cause, only = table.Cause(table.OVERLAP, last.at, until), frozenset({target})
                    slots = items_in(until - last.at, INTERVAL_S)
                    yield grant(cause, Harm.SLOT_MISSED, slots, last.at, until, targets=only)


def markers_of_lone_leaver(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member that is leaving still ends the targets that its discovery drops, if it has no other member to ask."""
    refreshed = hit.begin + INTERVAL_S
    for leaving in own(hit, timeline.during(hit.begin, refreshed, "leaving")):
        first, last = max(hit.begin, leaving.begin), min(refreshed, leaving.end)
        if own(hit, timeline.during(first, first, "split", "cut off")):
            cause = hit.cause(table.LONE_OWNER)
            yield grant(cause, Harm.FALSE_MARKER, 1, first, last, members=hit.members)


def markers_of_waiting_targets(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member loses all others while a dropped target waits for its takeover. The markers get the time at which it was dropped."""
    for alone in timeline.times_alone(*hit.members):
        if hit.overlaps(alone.begin, alone.begin):
            # A member that is alone after a stall has not heard of a takeover in that stall.
            stalls = own(hit, timeline.during(alone.begin - STEP_S, alone.begin, "stalled"))
            stall_s = sum(stall.end - stall.begin for stall in stalls)
            waiting = frozenset(
                target
                for target in ALL_TARGETS
                for pause in timeline.pauses(hit, target)
                if pause.covers(alone.begin, after_s=stall_s)
            )
            cause, last = hit.cause(table.LONE_OWNER), alone.begin
            yield grant(cause, Harm.FALSE_MARKER, 1, end=last, members=hit.members, targets=waiting)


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
