"""The budgets for what a member keeps on its volume through a restart. Each needs its facts in the evidence."""

from collections.abc import Iterator

from . import table
from .budgets import TRACES, Budget, grant
from .differences import Harm
from .evidence import DECISION_WAIT_S
from .hits import Hit, Timeline
from .limits import FLIGHT_S

# The time after a start in which a member decides on none of its traces.
START_DECISION_S = 10


def restart_limits(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    if hit.kind == "killed":
        yield from traces_of_earlier_kills(hit, timeline)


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


def own(hit: Hit, others: list[Hit]) -> list[Hit]:
    return [other for other in others if other.members == hit.members]
