"""The budget of each fault: the items that it may cost, and the age that data may reach.

Each budget names its event in `alloy-cluster/tests/promise/budgets.md`, whose row bounds the times of its items. Each has a number of items.
A line may be lost only with the last position of a file that was just rotated.
"""

import dataclasses
import math
from collections.abc import Iterator

from . import table
from .differences import Difference, Harm
from .evidence import (
    BACKLOG_WAIT_S,
    DECISION_WAIT_S,
    DELTA_S,
    INTERVAL_S,
    LINE_S,
    SPAN_RETRY_S,
    TRACE_S,
    Evidence,
)
from .hits import ALL_TARGETS, FAILED, UNABLE, Hit, Timeline
from .limits import DETECTION_S, FLIGHT_S, LAST_S, REFUSING_S, TAKEOVER_S, UNLISTED_S
from .table import Cause

# The items in the last requests of a member, as in the simulation.
RESENT_ITEMS = 512
# The number of members that save the position of a shared file.
POSITION_HOLDERS = 3
# The time after a stall in which a member decides on no trace.
STALL_DECISION_S = 5
# The time from the end of a discovery's outage to a takeover: its next refresh, 1 s in which the member notes the answer, and
# 2 s until it compares its targets with those of the others.
REDISCOVERY_S = INTERVAL_S + 3
# The time for which a member works without a failure before it gets keys and copies again.
RECOVERY_S = 10
# A trace has two spans.
SPAN_S = TRACE_S / 2
# The traces that are under decision at a time.
TRACES = round(DECISION_WAIT_S / TRACE_S)


@dataclasses.dataclass(frozen=True)
class Budget:
    """A number of items that may come to harm. For targets and files, it is the number for each of them. `grant` makes one."""

    harm: Harm
    items: int
    begin: float
    end: float
    # The members that have got or sent the items. `None` for slots that nobody has scraped, and for pushed data, whose owner the drill cannot see.
    members: frozenset[str] | None = None
    targets: frozenset[int] | None = None
    # The fault that makes members repeat a request. The item is older than its detection, and comes again after its beginning.
    across: float | None = None
    # Whether the members keep the scrapes, so that these are lost only if Prometheus refuses them.
    needs_refusal: bool = False
    # The full disks that explain why a second scrape of a refused slot was not sent.
    full_disks: tuple[Hit, ...] = ()
    # One side of a split, if the item has to come from both.
    side: frozenset[str] | None = None
    # If set, no member but these may have got the item, because that one could have delivered it.
    only: frozenset[str] | None = None
    # Whether no span of the trace may be stored.
    needs_whole_trace: bool = False

    def covers(self, difference: Difference) -> bool:
        if self.needs_whole_trace and difference.is_part_of_trace:
            return False
        if self.only and any(step.member not in self.only for step in difference.steps):
            return False
        if self.side and len({step.member in self.side for step in difference.steps}) < 2:
            return False
        if self.needs_refusal and not self.is_refused(difference):
            return False
        if self.across is not None:
            times = [step.at for step in difference.steps]
            if min(times) > self.across + DETECTION_S or max(times) < self.across:
                return False
        return (
            difference.harm == self.harm
            and (self.targets is None or difference.key in self.targets)
            and any(
                self.begin <= step.at <= self.end
                and (self.members is None or step.member in self.members)
                for step in difference.steps
            )
        )

    def is_refused(self, difference: Difference) -> bool:
        """Says whether Prometheus has refused a scrape of a lost slot, and each other one that has found room in a WAL."""
        # A WAL learns only at its next attempt that the disk has room.
        return difference.dropped != difference.steps and all(
            any(
                step.member in disk.members and disk.overlaps(step.at - 1, step.at)
                for disk in self.full_disks
            )
            for step in difference.dropped
        )


@dataclasses.dataclass(frozen=True)
class Delay:
    """A time in which targets get no fresh data."""

    targets: frozenset[int]
    begin: float
    end: float
    # If set, a sample is delayed only if an older one of its target was undelivered at this time.
    backlog_at: float | None = None
    # Samples that were scraped before this time are not delayed.
    scraped_since: float = -math.inf


def budgets(hit: Hit, timeline: Timeline) -> list[Budget]:
    """Returns the items that a fault may cost. A planned change alone costs none."""
    match hit.kind:
        case "killed":
            return death(hit, timeline) + lost_volume(hit, timeline)
        case "stalled":
            # When it continues, its lanes send before it hears that its backlog is adopted.
            resent = grant(
                hit.cause(table.RETURN),
                Harm.SPAN_DOUBLED,
                RESENT_ITEMS,
                hit.end - FLIGHT_S,
                hit.end + 1,
                members=hit.members,
                across=hit.begin,
            )
            return [*death(hit, timeline), *comeback(hit), resent]
        case "cut off":
            return death(hit, timeline) + comeback(hit) + cut_off(hit, timeline)
        case "split":
            return death(hit, timeline) + both_sides(hit, timeline)
        case "stopped":
            return stranded_backlog(hit, timeline)
        case "full disk":
            return full_disk(hit, timeline)
        case "targets unlisted":
            return unlisted(hit, timeline)
        case "nobody can work":
            cause, noticed = hit.cause(table.NOBODY_WORKS), hit.end + DETECTION_S
            return [
                missed(cause, hit, noticed),
                *discarded_pages(hit, timeline),
                grant(cause, Harm.MARKER_LOST, 1, end=noticed + INTERVAL_S),
                # A member without its volume knows no decision about the traces that were under way.
                open_traces(hit),
            ]
        case "machine stalled":
            return [missed(hit.cause(table.PAUSE), hit, hit.end)]
    return []


def grant(
    cause: Cause,
    harm: Harm,
    items: int,
    begin: float = -math.inf,
    end: float | None = None,
    *,
    members: frozenset[str] | None = None,
    targets: frozenset[int] | None = None,
    across: float | None = None,
    needs_refusal: bool = False,
) -> Budget:
    """Returns a budget with the times of its row in the table. `begin` and `end` narrow these; `end` may add the time of a signal's flight."""
    first, last = cause.window(harm)
    last = last if end is None else min(end, last + FLIGHT_S)
    return Budget(harm, items, max(begin, first), last, members, targets, across, needs_refusal)


def items_in(duration_s: float, pause_s: float) -> int:
    return math.ceil(round(duration_s / pause_s, 3))


def missed(cause: Cause, hit: Hit, until: float) -> Budget:
    slots = items_in(until - hit.begin, INTERVAL_S)
    return grant(cause, Harm.SLOT_MISSED, slots, hit.begin - INTERVAL_S, until, targets=hit.targets)


def open_traces(hit: Hit) -> Budget:
    """A trace has begun before the fault, and its other span is acknowledged after it. That request may have waited for long."""
    cause, at = hit.cause(table.SAMPLING), hit.begin - FLIGHT_S
    first = at - DECISION_WAIT_S
    return grant(cause, Harm.TRACE_INCOMPLETE, TRACES, first, hit.begin + 1, across=at)


def lost_traces(cause: Cause, traces: int, begin: float, end: float | None = None) -> list[Budget]:
    """A volume has all spans of a trace that have arrived so far. `open_traces` has the traces whose other span comes later."""
    budgets = (
        grant(cause, harm, traces, begin, end) for harm in (Harm.SPAN_LOST, Harm.TRACE_INCOMPLETE)
    )
    return [dataclasses.replace(budget, needs_whole_trace=True) for budget in budgets]


def death(hit: Hit, timeline: Timeline) -> list[Budget]:
    """A member loses its last items, and repeats its last requests. Its targets wait until the others notice."""
    last, noticed = hit.begin - LAST_S, hit.begin + DETECTION_S
    dies = hit.cause(table.DEATH)
    cause, until = dies, hit.begin + FLIGHT_S
    if hit.kind in ("cut off", "split"):
        cause, until = hit.cause(table.SPLIT), noticed
    scrapes, spans = items_in(until - last, INTERVAL_S), items_in(until - last, SPAN_S)
    # Clients that have waited for a member send their spans at once.
    pushes = [push for trace in timeline.evidence.traces for push in trace.spans]
    counted = sum(last <= push.acknowledged <= hit.begin + FLIGHT_S for push in pushes)
    # A successor that is new has no list of the series yet.
    changes = timeline.during(
        last - INTERVAL_S, noticed, "starting", "leaving", "split", *FAILED, *UNABLE
    )
    recovered = timeline.during(last - INTERVAL_S - RECOVERY_S, noticed - RECOVERY_S, "full disk")
    changes += [disk for disk in recovered if disk.end <= noticed - RECOVERY_S]
    has_new_successor = any(
        other != hit
        and (other.begin >= last - INTERVAL_S or other.end <= noticed or other.kind in UNABLE)
        for other in changes
    )
    marker = grant(dies, Harm.MARKER_LOST, 1, end=until, members=hit.members)
    if has_new_successor:
        marker = grant(dies, Harm.MARKER_LOST, 1, hit.begin, targets=hit.targets)
    return [
        missed(dies, hit, noticed),
        *moving_traces(hit, timeline),
        grant(
            cause,
            Harm.SCRAPE_LOST,
            scrapes,
            last,
            until,
            members=hit.members,
            needs_refusal=hit.kind == "split",
        ),
        grant(cause, Harm.SCRAPED_TWICE, 1, last, until, members=hit.members),
        grant(cause, Harm.SLOT_DOUBLED, 1, hit.begin - 1, until, members=hit.members),
        marker,
        grant(cause, Harm.SPAN_DOUBLED, spans, last, until, members=hit.members, across=hit.begin),
        # One span of the trace has reached the member, and the other has not.
        open_traces(hit),
        grant(cause, Harm.DELTA_LOST, items_in(LAST_S, DELTA_S), last, until),
        grant(cause, Harm.DELTA_DOUBLED, 1, last, until),
        grant(cause, Harm.COUNT_LOST, counted, last, until),
    ]


def lost_volume(hit: Hit, timeline: Timeline) -> list[Budget]:
    """Traces under decision have no copy, so they are lost with a volume. A decided one is sent or copied within a second."""
    if not any(
        loss.members == hit.members for loss in timeline.during(hit.begin, hit.end, "volume lost")
    ):
        return []
    begin, end = hit.begin - DECISION_WAIT_S - 1, hit.begin + FLIGHT_S
    event, traces = table.SAMPLING, TRACES
    # The time from which the member's output is only on its volume.
    uncopied, found = hit.begin, []
    # A member that hears no other has no copy of the backlog that grows in an outage.
    for split in timeline.during(hit.begin, hit.begin, "split"):
        others = set(timeline.present(hit.begin)) - hit.members
        is_alone = all((name in split.members) != (hit.members <= split.members) for name in others)
        outages = timeline.during(hit.begin - TAKEOVER_S, hit.begin, "endpoint away")
        if is_alone and outages:
            begin = split.begin - DECISION_WAIT_S - 1
            event, traces = table.NO_COPY, items_in(end - begin, TRACE_S)
            uncopied = max(split.begin, outages[0].begin)
            first = uncopied - LAST_S
            spans = items_in(end - first, SPAN_S)
            found.append(grant(hit.cause(event), Harm.COUNT_LOST, spans, first, end))
    # A member that is cut off gets no further spans, and can neither send nor copy those that it has.
    for cut in timeline.during(hit.begin, hit.begin, "cut off"):
        if cut.members == hit.members:
            event = table.NO_COPY
            begin, end = cut.begin - DECISION_WAIT_S - 1, cut.begin + FLIGHT_S
    # Clients that have waited for a member send their spans at once.
    firsts = [trace.spans[0] for trace in timeline.evidence.traces if trace.spans]
    traces += sum(push.at < begin <= push.acknowledged <= end for push in firsts)
    found += lost_traces(hit.cause(event), traces, begin, end)
    # Without its volume, a member knows as little of its last slot as any other successor.
    dies, killed = hit.cause(table.DEATH), hit.begin + FLIGHT_S
    found.append(grant(dies, Harm.SLOT_REPEATED, 1, hit.begin - 1, killed, members=hit.members))
    # After a stall, a member waits for the spans of the others before it decides.
    for stall in timeline.during(uncopied - STALL_DECISION_S, hit.begin, "stalled"):
        if stall.members == hit.members:
            begin, end = stall.begin - DECISION_WAIT_S - FLIGHT_S, stall.begin + FLIGHT_S
            found += lost_traces(hit.cause(table.OVERLAP), TRACES, begin, end)
    return found


def stranded_backlog(hit: Hit, timeline: Timeline) -> list[Budget]:
    """If all members stop in an outage, each keeps its backlog. The others do not wait long for one that returns out of their reach."""
    partitions = timeline.during(hit.end, hit.end, "cut off", "split")
    # A schedule names only one side of a split.
    is_apart = any(one.kind == "split" or hit.members <= one.members for one in partitions)
    if timeline.present(hit.begin + 1) or not is_apart:
        return []
    found = []
    for outage in timeline.during(hit.begin, hit.begin, "endpoint away"):
        first, last = outage.begin - LAST_S, hit.begin + FLIGHT_S
        scrapes = items_in(last - first, INTERVAL_S)
        # A member that has left at least a second earlier has handed its backlog over.
        members = hit.members | timeline.left_in(outage, hit.begin - 1)
        cause = hit.cause(table.NO_COPY)
        found.append(
            grant(
                cause, Harm.SCRAPE_LOST, scrapes, first, last, members=members, needs_refusal=True
            )
        )
    return found


def moving_traces(hit: Hit, timeline: Timeline) -> list[Budget]:
    """A member that fails while its traces move to a new one still has them when it is back."""
    starts = timeline.during(hit.begin - LAST_S, hit.begin, "starting")
    return [
        grant(
            hit.cause(table.SAMPLING),
            Harm.SPAN_DOUBLED,
            2 * TRACES,
            start.begin - DECISION_WAIT_S,
            across=hit.begin,
        )
        for start in starts[:1]
    ]


def comeback(hit: Hit) -> list[Budget]:
    """A member that is back may scrape once before it hears of the new owner. A scrape that is late has a timestamp of its own."""
    cause = hit.cause(table.SPLIT if hit.kind == "cut off" else table.DEATH)
    return [
        grant(cause, harm, 1, hit.end - 1, hit.end + DETECTION_S, members=hit.members)
        for harm in (Harm.SCRAPED_TWICE, Harm.SLOT_DOUBLED)
    ]


def cut_off(hit: Hit, timeline: Timeline) -> list[Budget]:
    """A member cannot tell that it is cut off from the only other one, so both read the files, and adopt each other's backlogs."""
    as_in_split = []
    if len(timeline.present(hit.begin)) <= 1:
        as_in_split = [*rereading(hit, timeline), *adopted_backlog(hit, timeline)]
    # TCP still delivers the request that was under way. It doubles its pauses, so that takes at most as long as the fault.
    cause, spans = hit.cause(table.RETURN), items_in(LAST_S, SPAN_S)
    # The first packets pass just before the drill notes the end.
    back = hit.end - FLIGHT_S
    resent = grant(cause, Harm.SPAN_DOUBLED, spans, back, members=hit.members, across=hit.begin)
    return [*as_in_split, resent, *backlog_beside_full_disks(hit, timeline)]


def backlog_beside_full_disks(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A backlog gets no copy if the disks of all other members are full. They overtake it when their wait has ended."""
    others = timeline.present(hit.begin)
    if not others or not others <= timeline.members_in(hit.begin, "full disk"):
        return
    for outage in timeline.during(hit.begin, hit.begin, "endpoint away"):
        first = outage.begin - LAST_S
        yield grant(
            hit.cause(table.NO_COPY),
            Harm.SCRAPE_LOST,
            items_in(hit.begin - first, INTERVAL_S),
            first,
            members=hit.members,
            needs_refusal=True,
        )


def rereading(hit: Hit, timeline: Timeline) -> list[Budget]:
    """Both sides read the files. When they meet, a file goes on from the position of either side."""
    met = hit.end + TAKEOVER_S
    event, lines = table.SPLIT, items_in(met - hit.begin, LINE_S)
    present = timeline.present(hit.begin)
    larger_side = max(len(present & hit.members), len(present - hit.members))
    # A member may find no position if it starts meanwhile, or if all that have one are on the other side. It reads from the beginning.
    if timeline.during(hit.begin, hit.end, "starting") or larger_side >= POSITION_HOLDERS:
        event = table.NO_POSITION
        lines = items_in(met - min(timeline.evidence.lines.values()), LINE_S)
    found = [grant(hit.cause(event), Harm.LINE_REREAD, lines, hit.begin)]
    # A second partition makes a third side.
    for other in timeline.during(hit.begin, hit.end, "split", "cut off"):
        if other.members != hit.members:
            first, last = max(hit.begin, other.begin), min(hit.end, other.end) + TAKEOVER_S
            lines = items_in(last - first, LINE_S)
            found.append(grant(hit.cause(table.SPLIT), Harm.LINE_REREAD_AGAIN, lines, first, last))
    return found


def both_sides(hit: Hit, timeline: Timeline) -> list[Budget]:
    """Each side scrapes all targets, adds up the deltas that it gets, and decides on the spans that it gets."""
    cause, begin, met = hit.cause(table.SPLIT), hit.begin, hit.end + DETECTION_S
    traces = items_in(met - begin, TRACE_S)
    slots, deltas = items_in(met - begin, INTERVAL_S), items_in(met - begin, DELTA_S)
    return [
        *rereading(hit, timeline),
        grant(cause, Harm.SCRAPED_TWICE, slots, begin, met, members=hit.members),
        grant(cause, Harm.SLOT_DOUBLED, slots, begin, met, members=hit.members),
        grant(cause, Harm.DELTA_LOST, deltas, begin),
        grant(cause, Harm.DELTA_DOUBLED, deltas, begin),
        grant(cause, Harm.TRACE_INCOMPLETE, traces, begin, members=hit.members),
        # When the sides meet, each may leave a slot to the other.
        grant(hit.cause(table.MEETING), Harm.SLOT_MISSED, 1),
        *adopted_backlog(hit, timeline),
        *overtaken_backlog(hit, timeline),
        *overtaken_first_scrapes(hit, timeline),
    ]


def overtaken_backlog(hit: Hit, timeline: Timeline) -> list[Budget]:
    """The scrapes that an outage keeps on either side have no copy on the other side, which may send newer ones first."""
    outages = timeline.during(hit.begin - TAKEOVER_S, hit.end, "endpoint away")
    if not outages:
        return []
    # Earlier scrapes are awaited for 2 s plus twice their age, so only those whose wait ends in the outage are lost.
    waited_s = max(0, min(outages[-1].end, hit.end) - hit.begin - 2)
    first = min(hit.begin, max(outages[0].begin - LAST_S, hit.begin - waited_s / 2))
    cause, slots = hit.cause(table.SPLIT), items_in(hit.end - first, INTERVAL_S)
    lost = grant(cause, Harm.SCRAPE_LOST, slots, first, hit.end, needs_refusal=True)
    full_disks = tuple(timeline.during(first, hit.end, "full disk"))
    return [dataclasses.replace(lost, full_disks=full_disks)]


def overtaken_first_scrapes(hit: Hit, timeline: Timeline) -> list[Budget]:
    """A member that hears nobody holds its first scrape of each target that it takes over, in case its network is back.

    The other side overtakes that scrape. It is a loss only if a failure has made that side miss the slot.
    """
    found = []
    for isolation in timeline.during(hit.begin, hit.end, "isolated"):
        at = isolation.end
        failures = timeline.during(at - INTERVAL_S, at, *FAILED)
        if at < hit.end and any(failure.members != isolation.members for failure in failures):
            found.append(
                grant(
                    hit.cause(table.SPLIT),
                    Harm.SCRAPE_LOST,
                    1,
                    # The member counts the isolation time from the last packet that it has heard.
                    at - 1,
                    at + FLIGHT_S,
                    members=isolation.members,
                    needs_refusal=True,
                )
            )
    return found


def adopted_backlog(hit: Hit, timeline: Timeline) -> list[Budget]:
    """In an outage, one side adopts the copy of the other side's spans. Both deliver them if the split lasts longer.

    The backlog outlasts the outage until the next attempt to send it.
    """
    found = []
    for outage in timeline.during(hit.begin - SPAN_RETRY_S, hit.begin, "endpoint away"):
        # A member that is stalled as the outage begins has sent nothing since its stall began. One that waits for its
        # discovery has decided on no trace since its restart.
        stalls = timeline.during(outage.begin, outage.begin, "stalled", "without discovery")
        since = min([outage.begin - LAST_S, *(stall.begin - 1 for stall in stalls)])
        first = since - DECISION_WAIT_S
        if outage.end < hit.end + DETECTION_S:
            spans = items_in(hit.begin - first, SPAN_S)
            budget = grant(hit.cause(table.SPLIT), Harm.SPAN_DOUBLED, spans, first, hit.begin)
            found.append(dataclasses.replace(budget, side=hit.members))
    return found


def full_disk(hit: Hit, timeline: Timeline) -> list[Budget]:
    """Scrapes find no room until another member takes over."""
    idle = timeline.during(hit.begin, hit.end, "nobody can work")
    idle_s = sum(min(hit.end, other.end) - max(hit.begin, other.begin) for other in idle)
    starts = len(attempts(hit, timeline))
    scrapes = items_in(starts * REFUSING_S + idle_s, INTERVAL_S)
    cause = hit.cause(table.UNABLE_OWNER)
    lost = grant(cause, Harm.SCRAPE_LOST, scrapes, hit.begin, hit.end + 1, members=hit.members)
    full = [other.members for other in timeline.during(hit.begin, hit.end, "full disk")]
    return [
        dataclasses.replace(lost, only=hit.members.union(*full)),
        grant(cause, Harm.MARKER_LOST, starts, hit.begin, hit.end + 1, members=hit.members),
        *slots_behind_full_disk(hit, timeline),
        *kept_behind_full_disk(hit, timeline),
        *counts_behind_full_disk(hit, timeline),
    ]


def counts_behind_full_disk(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Span metrics that find no room wait in memory, so they are lost if the process ends before the disk has room."""
    for end in timeline.during(hit.begin, hit.end, "stopped", "killed"):
        if end.members == hit.members and end.begin >= hit.begin:
            first = hit.begin - LAST_S
            spans = items_in(end.begin - first, SPAN_S)
            yield grant(hit.cause(table.UNABLE_OWNER), Harm.COUNT_LOST, spans, first, end.begin)


def kept_behind_full_disk(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A target that waits for its next owner loses its scrapes, and the marker of a series that ends meanwhile."""
    cause = hit.cause(table.UNABLE_OWNER)
    for wait in waits_for_taker(hit, timeline):
        scrapes = items_in(wait.end - wait.begin, INTERVAL_S)
        for harm, items in ((Harm.SCRAPE_LOST, scrapes), (Harm.MARKER_LOST, 1)):
            yield grant(
                cause, harm, items, wait.begin, wait.end, members=hit.members, targets=wait.targets
            )


def waits_for_taker(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """A member with a full disk keeps a target while the next member in rank has dropped it, and is not skipped yet.

    The drill does not see the ranks. But the member has given up its work only if another of its targets has moved in time.
    """
    due = hit.begin + REFUSING_S + INTERVAL_S
    kept = timeline.scraped_by(dataclasses.replace(hit, begin=due))
    if not timeline.scraped_by(hit) - kept:
        return
    for dropped in timeline.during(hit.begin, due, "targets unlisted"):
        until = min(hit.end, taken_over(dropped, timeline))
        if dropped.members != hit.members and until > hit.begin + REFUSING_S:
            yield Delay(kept, hit.begin + REFUSING_S, until)


def slots_behind_full_disk(hit: Hit, timeline: Timeline) -> list[Budget]:
    """The scrape that fills the WAL waits 2 s for room, in which a slot can pass. That slot lies between two scrapes of the member."""
    cause, found = hit.cause(table.UNABLE_OWNER), []
    for target in hit.targets:
        times = [
            answer.at
            for answer in timeline.evidence.answers_of(target)
            if answer.member in hit.members and hit.overlaps(answer.at, answer.at)
        ]
        if times:
            begin, end = times[0], times[-1]
            found.append(grant(cause, Harm.SLOT_MISSED, 1, begin, end, targets=frozenset({target})))
    return found


def discarded_pages(hit: Hit, timeline: Timeline) -> list[Budget]:
    """A member that was cut off leaves the first slot after that to the others, and cannot know that none of them works."""
    return [
        grant(
            hit.cause(table.NOBODY_WORKS),
            Harm.SCRAPE_LOST,
            1,
            cut.end - FLIGHT_S,
            cut.end + INTERVAL_S,
            members=cut.members,
        )
        for cut in timeline.during(hit.begin, hit.end, "cut off")
        if hit.overlaps(cut.end, cut.end)
    ]


def attempts(hit: Hit, timeline: Timeline) -> list[float]:
    """Returns when a member begins to scrape with a full disk. After a restart it takes its targets again, until its WAL refuses them."""
    starts = timeline.during(hit.begin, hit.end, "starting")
    return [hit.begin, *(start.end for start in starts if start.members == hit.members)]


def unlisted(hit: Hit, timeline: Timeline) -> list[Budget]:
    """The others take the targets that a member's discovery drops. It ends their series only if it has no other member to ask."""
    dropped = dataclasses.replace(hit, begin=hit.begin + INTERVAL_S)
    until = taken_over(hit, timeline)
    event = table.OVERLAP if until > dropped.begin + UNLISTED_S else table.UNABLE_OWNER
    found = [missed(hit.cause(event), dropped, until), *forgotten_series(hit, timeline)]
    for alone in timeline.times_alone(*hit.members):
        if alone.begin < hit.end + INTERVAL_S and hit.begin < alone.end:
            cause = hit.cause(table.LONE_OWNER)
            last = min(alone.end, hit.end + INTERVAL_S)
            found.append(grant(cause, Harm.FALSE_MARKER, 1, alone.begin, last, members=hit.members))
    return found


def forgotten_series(hit: Hit, timeline: Timeline) -> list[Budget]:
    """The series of a target that waits for its takeover are only in the memory of its successor, which may restart or be full."""
    cause, found = hit.cause(table.UNABLE_OWNER), []
    for target in hit.targets:
        for pause in timeline.pauses(hit, target, overdue_s=FLIGHT_S):
            faults = timeline.during(
                pause.begin - LAST_S, pause.end, "stopped", "killed", "full disk"
            )
            if any(fault.members != hit.members for fault in faults):
                only = frozenset({target})
                found.append(grant(cause, Harm.MARKER_LOST, 1, pause.end, pause.end, targets=only))
    return found


def taken_over(hit: Hit, timeline: Timeline) -> float:
    """Returns when the others have the targets that a member has dropped. One that starts or comes back meanwhile begins its own wait.

    A member whose own discovery fails takes none of them until its next refresh has an answer.
    """
    dropped = hit.begin + INTERVAL_S
    absences = timeline.during(dropped, dropped + UNLISTED_S, "starting", "split", *FAILED)
    returns = [absence.end for absence in absences if absence.end < dropped + UNLISTED_S]
    due = max(returns, default=dropped) + UNLISTED_S
    failures = timeline.during(due - REDISCOVERY_S, due, "discovery away")
    return max([due, *(failure.end + REDISCOVERY_S for failure in failures)])


def repeated_pushes(evidence: Evidence) -> list[Budget]:
    """A request that a client repeats may count once more."""
    spans = [push for trace in evidence.traces for push in trace.spans]
    pushes = {
        Harm.SPAN_DOUBLED: spans,
        Harm.COUNT_DOUBLED: spans,
        Harm.DELTA_DOUBLED: [push for push, _ in evidence.deltas],
    }
    return [
        grant(Cause(table.NO_ANSWER, push.at, push.at), harm, 1, push.at, push.at)
        for harm in pushes
        for push in pushes[harm]
        if push.was_repeated
    ]


def delays(hit: Hit, timeline: Timeline) -> list[Delay]:
    """Returns the times for which a fault may keep fresh data from the receiver."""
    match hit.kind:
        case "endpoint away" | "answers lost" | "nobody can work":
            return [Delay(ALL_TARGETS, hit.begin, hit.end + TAKEOVER_S)]
        case "killed":
            return list(waits_after_death(hit, timeline))
        case "stalled":
            return [takeover(hit, timeline)]
        case "cut off":
            repeated = [*retransmission(hit, timeline), *repeated_backlog(hit, timeline)]
            return [takeover(hit, timeline), *repeated, *repeated_failures(hit, timeline)]
        case "split":
            # When the sides meet, fresh samples wait until Prometheus has refused those that both have scraped.
            targets = timeline.scraped_by(hit)
            meeting = Delay(targets, hit.end, hit.end + TAKEOVER_S, scraped_since=hit.begin)
            waits = waits_across_split(hit, timeline)
            return [Delay(hit.targets, hit.begin, hit.begin + TAKEOVER_S), *waits, meeting]
        case "full disk":
            times = [at for at in attempts(hit, timeline) if holds_targets(hit, timeline, at)]
            # The member still delivers what it has stored before.
            moves = [Delay(hit.targets, at, at + TAKEOVER_S, scraped_since=at - 1) for at in times]
            return [*moves, *waits_for_taker(hit, timeline)]
        case "targets unlisted":
            until = taken_over(hit, timeline)
            return [
                Delay(
                    frozenset({target}),
                    max(hit.begin, pause.begin),
                    min(until, pause.end + INTERVAL_S),
                )
                for target in hit.targets
                for pause in timeline.pauses(hit, target)
            ]
    return []


def waits_after_death(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """The wait for a backlog is over once Prometheus has a later scrape of the target."""
    evidence, wait = timeline.evidence, takeover(hit, timeline)
    stored_times = evidence.stored_times()
    for target in wait.targets:
        later = (one for one in evidence.answers_of(target) if one.at > hit.begin + FLIGHT_S)
        fresh = min((stored_times.get(one.number, math.inf) for one in later), default=math.inf)
        yield Delay(frozenset({target}), hit.begin, min(wait.end, fresh + TAKEOVER_S))


def waits_across_split(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """Both sides reach the endpoint, so a sample waits longer than the takeover only for older ones.

    A side waits no longer for a target once it has sent one of its own scrapes from the time of the split.
    """
    evidence, wait = timeline.evidence, takeover(hit, timeline)
    for target in wait.targets:
        sides = {
            answer.number: answer.member in hit.members
            for answer in evidence.answers_of(target)
            if answer.at > hit.begin + FLIGHT_S
        }
        sent = {True: math.inf, False: math.inf}
        for write in evidence.writes:
            side = write.member in hit.members
            values = (one.value for one in write.samples if one.name == "answer")
            if any(value is not None and sides.get(int(value)) == side for value in values):
                sent[side] = min(sent[side], write.at)
        end = min(wait.end, max(sent.values()))
        yield Delay(frozenset({target}), hit.begin, end, backlog_at=hit.begin - LAST_S)


def holds_targets(hit: Hit, timeline: Timeline, at: float) -> bool:
    """A member keeps no target from the others while it waits for its discovery, or while they work beyond a split."""
    (name,) = hit.members
    if name in timeline.members_in(at + FLIGHT_S, "without discovery"):
        return False
    is_apart = bool(timeline.members_in(at, "split")) and not timeline.reached(name, at)
    return not (is_apart and timeline.working(at) - hit.members)


def retransmission(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """The targets of a member that is back wait until TCP repeats its running requests. That takes at most as long as the fault.

    A target waits no longer once Prometheus has a scrape that this member has made since its return, or one of a slot after its last.
    """
    evidence, until = timeline.evidence, hit.end
    for write in evidence.writes:
        is_old = bool(write.samples) and all(sample.at < hit.end for sample in write.samples)
        if is_old and write.member in hit.members and write.at <= 2 * hit.end - hit.begin:
            until = max(until, write.at)
    # The first packets pass just before the drill notes the end.
    waiting = dataclasses.replace(hit, begin=hit.end - FLIGHT_S, end=until - INTERVAL_S)
    stored_times = evidence.stored_times()
    for target in timeline.scraped_by(waiting):
        answers = [one for one in evidence.answers if one.target == target]
        own = [one for one in answers if one.member in hit.members and one.at <= until]
        fresh = [one for one in own if one.at > hit.end + FLIGHT_S]
        fresh += [one for one in answers if one.at > own[-1].at + INTERVAL_S / 2]
        stored = (stored_times.get(one.number, math.inf) for one in fresh)
        yield Delay(frozenset({target}), hit.end, min([until, *stored]))


def repeated_backlog(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """A member returns with the backlog of an outage in its running requests. The others wait for these until TCP repeats them."""
    if not timeline.during(hit.begin, hit.begin, "endpoint away"):
        return
    writes = [one for one in timeline.evidence.writes if one.member in hit.members]
    first = min((one.at for one in writes if one.at >= hit.end - FLIGHT_S), default=math.inf)
    if first <= 2 * hit.end - hit.begin:
        samples = (
            one for write in writes if 0 <= write.at - first <= FLIGHT_S for one in write.samples
        )
        old = {one.target for one in samples if one.at < hit.begin and one.target is not None}
        yield Delay(frozenset(old), hit.end, first, scraped_since=hit.end - INTERVAL_S)


def repeated_failures(hit: Hit, timeline: Timeline) -> Iterator[Delay]:
    """A member returns with a backlog of `up = 0`. A target waits for the request with the last of them until TCP repeats it."""
    for write in timeline.evidence.writes:
        is_repeated = write.member in hit.members and hit.end < write.at <= 2 * hit.end - hit.begin
        if is_repeated and write.is_taken:
            failed = (one for one in write.samples if one.name == "up" and one.value == 0)
            old = {one.target for one in failed if one.at < hit.end and one.target is not None}
            yield Delay(frozenset(old), hit.end, write.at, scraped_since=hit.end - INTERVAL_S)


def takeover(hit: Hit, timeline: Timeline) -> Delay:
    """The others take over at once, unless they wait for a backlog whose copy may be out of reach, too."""
    noticed = hit.begin + DETECTION_S
    outages = timeline.during(hit.begin - TAKEOVER_S, noticed, "endpoint away", "answers lost")
    failures = timeline.during(hit.begin, noticed, "split", *FAILED)
    gone = {
        name
        for other in failures
        if other.begin > hit.begin - DETECTION_S
        for name in other.members
    }
    wait_s = 0.0
    if outages and len(gone) > 1:
        covered_s = hit.begin - oldest_undelivered(hit, outages[0], timeline.evidence)
        wait_s = min(hit.end - hit.begin, BACKLOG_WAIT_S, 2 + 2 * covered_s)
        # A holder that stalls after the fault has the whole copy, and adopts it when it continues.
        others = [other for other in failures if other != hit]
        if all(other.kind == "stalled" and other.begin > hit.begin for other in others):
            wait_s = min(wait_s, max((other.end - hit.begin for other in others), default=wait_s))
    return Delay(hit.targets, hit.begin, hit.begin + wait_s + TAKEOVER_S)


def oldest_undelivered(hit: Hit, outage: Hit, evidence: Evidence) -> float:
    """Returns the time of the oldest scrape of an outage that the last report before a fault can have named."""
    reported, stored_times = hit.begin - 1, evidence.stored_times()
    if outage.kind == "answers lost":
        return min(outage.begin - INTERVAL_S, reported)
    oldest = reported
    for target in ALL_TARGETS:
        for answer in reversed(evidence.answers_of(target)):
            # Nothing waits for the scrapes before one that is stored.
            if stored_times.get(answer.number, math.inf) < reported:
                break
            oldest = min(oldest, answer.at)
    return oldest
