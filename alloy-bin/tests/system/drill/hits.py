"""Which members and targets a fault has touched, and when no member could work."""

import dataclasses
import itertools
import math
from collections.abc import Callable, Iterator

from .evidence import INTERVAL_S, TARGETS, Event, Evidence
from .limits import DETECTION_S, ISOLATION_S, TOLERATED_STALL_S
from .schedule import NAMES
from .table import Cause

FAILED = ("killed", "stalled", "cut off")
DOWN = ("killed", "stopped", "absent")
UNABLE = ("full disk", "targets unlisted")
ALL_TARGETS = frozenset(range(TARGETS))
# The precision of the states that follow from several faults.
STEP_S = 0.1
# The default of `--cluster.rejoin-interval`.
REJOIN_S = 15


@dataclasses.dataclass(frozen=True)
class Hit:
    """A fault, with the targets that its members had."""

    kind: str
    members: frozenset[str]
    targets: frozenset[int]
    begin: float
    end: float

    def overlaps(self, begin: float, end: float) -> bool:
        return self.begin <= end and begin <= self.end

    def cause(self, event: str) -> Cause:
        """Returns this fault as an event of the table of budgets."""
        return Cause(event, self.begin, self.end)


class Timeline:
    """The faults of a run. They follow from what the drill has done and who has scraped, and not from what is stored."""

    def __init__(self, evidence: Evidence) -> None:
        self.evidence = evidence
        self.events = [self.until_launch(event) for event in evidence.events]
        self.events = [self.until_meeting(event) for event in self.events]
        self.events = [self.since_answer(event) for event in self.events]
        self.events += list(self.waits_for_discovery())
        # After such a stall of the machine, the members take each other for dead.
        self.events += [
            Event("stalled", tuple(self.present(event.begin)), event.begin, event.end)
            for event in evidence.of("machine stalled")
            if event.end - event.begin >= TOLERATED_STALL_S
        ]
        self.events += [event for name in NAMES for event in self.isolations(name)]
        self.events += list(self.times_of("nobody can work", (), lambda at: not self.working(at)))
        self.hits = [
            Hit(
                event.kind, frozenset(event.members), self.targets_of(event), event.begin, event.end
            )
            for event in sorted(self.events, key=lambda event: event.begin)
            if event.kind != "absent"
        ]

    def during(self, begin: float, end: float, *kinds: str) -> list[Hit]:
        return [hit for hit in self.hits if hit.kind in kinds and hit.overlaps(begin, end)]

    def members_in(self, at: float, *kinds: str) -> set[str]:
        return {
            name
            for event in self.events
            if event.kind in kinds and event.covers(at)
            for name in event.members
        }

    def present(self, at: float) -> set[str]:
        return set(NAMES) - self.members_in(at, *DOWN, *FAILED)

    def reached(self, name: str, at: float) -> set[str]:
        """Returns the other members that this one can talk to."""
        if name in self.members_in(at, "cut off"):
            return set()
        side = self.members_in(at, "split")
        return {other for other in self.present(at) - {name} if (other in side) == (name in side)}

    def working(self, at: float) -> set[str]:
        """Returns the members that have to take over any target."""
        return self.present(at) - self.members_in(at, *UNABLE, "without discovery", "isolated")

    def left_in(self, outage: Hit, until: float) -> frozenset[str]:
        """Returns the members that have begun to leave in an outage before this time. Any other can have their backlogs."""
        leaving = self.during(outage.begin, until, "leaving")
        return frozenset(name for one in leaving if one.begin < until for name in one.members)

    def scraped_by(self, hit: Hit) -> frozenset[int]:
        """Returns the targets that the members of a fault have scraped while it lasted."""
        return frozenset(
            answer.target
            for answer in self.evidence.answers
            if answer.member in hit.members and hit.overlaps(answer.at - INTERVAL_S, answer.at)
        )

    def pauses(self, hit: Hit, target: int, overdue_s: float = INTERVAL_S / 2) -> list[Event]:
        """Returns the times during a fault in which a target was overdue, from one scrape to the next."""
        return [
            Event("not scraped", (), last.at, after.at)
            for last, after in itertools.pairwise(self.evidence.answers_of(target))
            if after.at - last.at > INTERVAL_S + overdue_s and hit.overlaps(last.at, after.at)
        ]

    def until_launch(self, event: Event) -> Event:
        """Ends an absence when the process is launched, so that a slow start earns no larger budget."""
        if event.kind not in DOWN:
            return event
        starts = self.evidence.of("starting")
        launches = [
            start.begin
            for start in starts
            if start.members == event.members and start.begin >= event.begin
        ]
        return dataclasses.replace(event, end=min(launches, default=math.inf))

    def until_meeting(self, event: Event) -> Event:
        """Lengthens a split in which all members have started. None knows the other side, so they meet at the next join."""
        if event.kind != "split":
            return event
        starts = self.evidence.of("starting")
        started = {name for one in starts if event.covers(one.begin) for name in one.members}
        if not self.present(event.end) <= started:
            return event
        joins = [one.end for one in starts if one.end > event.end]
        joins.append(event.end + REJOIN_S)
        return dataclasses.replace(event, end=min(joins))

    def since_answer(self, event: Event) -> Event:
        """A member keeps its targets while its discovery fails, so it drops them only with the next answer."""
        if event.kind == "targets unlisted":
            for away in self.evidence.of("discovery away"):
                if away.covers(event.begin + STEP_S) and away.end < event.end:
                    return dataclasses.replace(event, begin=away.end)
        return event

    def waits_for_discovery(self) -> Iterator[Event]:
        for start in self.evidence.of("starting"):
            for away in self.evidence.of("discovery away"):
                if away.begin <= start.end and start.begin <= away.end:
                    yield Event(
                        "without discovery",
                        start.members,
                        start.begin,
                        min(start.end, away.end + INTERVAL_S),
                    )

    def isolations(self, name: str) -> Iterator[Event]:
        """A member that has lost the others, or restarts without them, takes their targets only after the isolation time."""
        for alone in self.times_alone(name):
            # The others may have started only a moment ago.
            moments = (alone.begin - 2 * DETECTION_S, alone.begin - DETECTION_S)
            before = set().union(*(self.reached(name, at) for at in moments))
            lost = before - self.members_in(alone.begin, "stopped")
            # One that is still leaving falls silent like any other.
            if name in self.members_in(alone.begin, "split", "cut off"):
                lost |= before & self.members_in(alone.begin, "leaving")
            if len(lost) > 1 or name not in self.present(alone.begin - STEP_S):
                end = min(alone.end, alone.begin + ISOLATION_S)
                yield Event("isolated", (name,), alone.begin, end)

    def times_alone(self, name: str) -> Iterator[Event]:
        def is_alone(at: float) -> bool:
            return name in self.present(at) and not self.reached(name, at)

        return self.times_of("alone", (name,), is_alone)

    def times_of(
        self, kind: str, members: tuple[str, ...], holds: Callable[[float], bool]
    ) -> Iterator[Event]:
        begin, end = self.evidence.begin, self.evidence.end
        moments = [begin + step * STEP_S for step in range(round((end - begin) / STEP_S))]
        for does_hold, group in itertools.groupby(moments, holds):
            times = list(group)
            if does_hold:
                yield Event(kind, members, times[0], times[-1] + STEP_S)

    def targets_of(self, event: Event) -> frozenset[int]:
        if not event.members:
            return ALL_TARGETS
        return frozenset(target for target in ALL_TARGETS if self.may_own(event, target))

    def may_own(self, event: Event, target: int) -> bool:
        """Says whether a member of the event has scraped the target last, or whether the target may be on its way to one.

        Targets move to a member until the others have noticed its fault.
        """
        until = (
            event.end if event.kind == "full disk" else min(event.end, event.begin + DETECTION_S)
        )
        waiting = [self.members_in(at, "without discovery") for at in (event.begin, until)]
        lacks_discovery = all(set(event.members) <= names for names in waiting)
        if event.kind == "split" and lacks_discovery:
            return False
        # A member can become ready just as it is cut off, and the drill cannot ask it until it is back.
        is_starting = set(event.members) <= self.members_in(event.begin, "starting")
        if event.kind == "cut off" and is_starting and not lacks_discovery:
            return True
        answers = [answer for answer in self.evidence.answers_of(target) if answer.at <= until]
        earlier = sum(answer.at <= event.begin for answer in answers)
        answers = answers[max(0, earlier - 1) :]
        owners = {answer.member for answer in answers}
        if not answers or owners & set(event.members):
            return True
        for other in self.events:
            if other is event or other.begin > until or other.end + INTERVAL_S < answers[0].at:
                continue
            if (
                other.kind in ("killed", "stopped", *FAILED, *UNABLE)
                and owners & set(other.members)
                and other.end >= answers[0].at
            ):
                return True
            # A member that has just come back may have claimed any target.
            if (
                other.kind in ("starting", *FAILED, *UNABLE)
                and set(other.members) & set(event.members)
                and other.end <= until
            ):
                return True
        return False
