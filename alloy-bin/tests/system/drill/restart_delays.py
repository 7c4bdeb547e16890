"""The times for which a member that starts waits for others before it sends. Each needs its facts in the evidence."""

import dataclasses
from collections.abc import Iterator

from .budgets import (
    Delay,
    oldest_undelivered,
)
from .evidence import BACKLOG_WAIT_S, INTERVAL_S
from .hits import FAILED, Hit, Timeline
from .limits import DETECTION_S
from .restart_limits import do_all_stop, end_of_process, outage_of_lost_volume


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
    elif outage and starts and not timeline.present(ended := end_of_process(hit, timeline)):
        # The others have stopped while this member was still leaving.
        evidence = timeline.evidence
        own = [one for one in evidence.answers if one.member in hit.members and one.at <= ended]
        times = [one.at for one in own if one.number not in evidence.samples]
        covered_s = max(times, default=0) - min(times, default=0)
        wait_s = min(BACKLOG_WAIT_S, 2 + 2 * covered_s)
        yield Delay(hit.targets, hit.begin, starts[0].end + wait_s)
