"""Reads the table of budgets that the simulations have, too. It has a row for each event and harm, with the times of the items."""

import dataclasses
import functools
import math

from .differences import Harm
from .evidence import DECISION_WAIT_S, INTERVAL_S
from .limits import TABLE, of_table

DEATH = "A member dies"
RETURN = "… and returns from a stall or a cut-off"
PAUSE = "A member's work pauses"
NO_COPY = "A backlog is gone without a copy"
SPLIT = "The network is split"
LONE_SIDE = "… and a lone member then loses its network"
MEETING = "The sides of a split meet"
UNABLE_OWNER = "An owner cannot store, or does not know a target"
NOBODY_WORKS = "… and no other member can work"
LONE_OWNER = "… and reaches no other member"
SAMPLING = "A member fails while it samples traces"
OVERLAP = "Faults overlap"
NO_ANSWER = "Smaller cases: a request has no answer"
NO_POSITION = "Lines of files: the position is out of reach"

# The columns `data` and `harm` for each harm that can have a budget.
WORDS = {
    Harm.SLOT_MISSED: ("scrapes", "not scraped"),
    Harm.SCRAPE_LOST: ("scrapes", "lost"),
    Harm.SCRAPED_TWICE: ("scrapes", "stored twice"),
    Harm.SLOT_DOUBLED: ("scrapes", "stored twice"),
    Harm.SLOT_REPEATED: ("scrapes", "stored twice"),
    Harm.FALSE_DOWN: ("scrapes", "written falsely"),
    Harm.MARKER_LOST: ("markers", "lost"),
    Harm.FALSE_MARKER: ("markers", "written falsely"),
    Harm.LINE_LOST: ("lines", "lost"),
    Harm.LINE_REREAD: ("lines", "read again"),
    Harm.LINE_REREAD_AGAIN: ("lines", "read again"),
    Harm.LINE_DISORDERED: ("lines", "out of order"),
    Harm.SPAN_LOST: ("pushes", "lost"),
    Harm.TRACE_INCOMPLETE: ("pushes", "lost"),
    Harm.COUNT_LOST: ("pushes", "lost"),
    Harm.DELTA_LOST: ("pushes", "lost"),
    Harm.SPAN_DOUBLED: ("pushes", "stored twice"),
    Harm.COUNT_DOUBLED: ("pushes", "stored twice"),
    Harm.DELTA_DOUBLED: ("pushes", "stored twice"),
}


@dataclasses.dataclass(frozen=True)
class Cause:
    """An event of the table, at the time at which it has happened."""

    event: str
    begin: float
    end: float

    def window(self, harm: Harm) -> tuple[float, float]:
        """Returns the times of the first and the last item that may come to this harm."""
        row = (self.event, *WORDS[harm])
        if row not in rows():
            raise LookupError(f"budgets.md has no row `{' | '.join(row)}`")
        first, last = rows()[row]
        return self.moment(first, -math.inf), self.moment(last, math.inf)

    def moment(self, cell: str, unbounded: float) -> float:
        """Returns the time that a cell such as `end + detection` stands for."""
        if cell in ("the backlog", "any time"):
            return unbounded
        own = {
            "beginning": self.begin,
            "end": self.end,
            "duration": self.end - self.begin,
            "interval": INTERVAL_S,
            "decision_wait": DECISION_WAIT_S,
        }
        at = 0.0
        for terms in cell.split(" + "):
            added, *subtracted = (
                own[name] if name in own else of_table(name) for name in terms.split(" - ")
            )
            at += added - sum(subtracted)
        return at


@functools.cache
def rows() -> dict[tuple[str, str, str], tuple[str, str]]:
    """Returns the cells `from` and `until` by event, data and harm. A row without an event has that of the row above."""
    found: dict[tuple[str, str, str], tuple[str, str]] = {}
    event = ""
    for line in TABLE.with_name("budgets.md").read_text(encoding="utf-8").splitlines()[2:]:
        _, own_event, kinds, harm, first, last, _ = (cell.strip() for cell in line.split("|"))
        event = own_event or event
        found |= {(event, data, harm): (first, last) for data in kinds.split(", ")}
    return found
