"""The budgets for what a member keeps on its volume when it ends, or lacks when it starts. Each needs its facts in the evidence."""

import dataclasses
import itertools
from collections.abc import Iterator

from . import table
from .budgets import (
    POSITION_HOLDERS,
    SPAN_S,
    STALL_DECISION_S,
    TRACES,
    Budget,
    grant,
    items_in,
    lost_traces,
)
from .differences import Harm
from .evidence import DECISION_WAIT_S, DELTA_S, INTERVAL_S, LINE_S, SPAN_RETRY_S, TRACE_S
from .hits import DOWN, FAILED, Hit, Timeline
from .limits import BACKOFF_S, DETECTION_S, FLIGHT_S, LAST_S, TAKEOVER_S
from .schedule import NAMES

# The time after a start in which a member decides on none of its traces.
START_DECISION_S = 10
# The time for which a member that leaves waits until the others have claimed its targets.
CLAIM_WAIT_S = 10
# The time for which a member that leaves offers its undecided traces to one that refuses them. It then hands over its backlog of spans.
TRACE_OFFER_S = 5
# The time for which a member that leaves sends its WALs, before it hands them over.
FLUSH_S = 5


def restart_limits(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    if hit.kind == "killed":
        yield from traces_of_earlier_kills(hit, timeline)
        yield from traces_of_other_starter(hit, timeline)
        yield from traces_passed_on_at_start(hit, timeline)
        yield from backlog_with_lost_holder(hit, timeline)
        yield from backlog_split_off_without_holder(hit, timeline)
        yield from backlog_with_holder_across_split(hit, timeline)
        yield from backlogs_of_last_member(hit, timeline)
        yield from lines_without_position(hit, timeline)
        yield from rotated_lines_without_position(hit, timeline)
        yield from lines_behind_full_disk(hit, timeline)
        yield from copy_behind_full_disk(hit, timeline)
        yield from adoption_by_failing_holder(hit, timeline)
        yield from position_behind_new_reader(hit, timeline)
    if hit.kind == "starting":
        yield from decisions_of_stopped_members(hit, timeline)
        yield from positions_of_member_that_was_cut_off(hit, timeline)
    if hit.kind == "stopped":
        yield from lines_behind_full_disk(hit, timeline)
        yield from last_lines_behind_full_disk(hit, timeline)
        yield from backlog_of_last_starter(hit, timeline)
        yield from unreported_backlog(hit, timeline)
        yield from backlog_on_lost_volume(hit, timeline)
        yield from backlog_before_stop_of_all(hit, timeline)
        yield from waiting_scrapes_in_split(hit, timeline)
        yield from backlog_lost_after_start(hit, timeline)
        yield from decisions_on_lost_volume(hit, timeline)
        yield from spans_behind_refused_traces(hit, timeline)
        yield from traces_of_member_that_is_cut_off(hit, timeline)
        yield from series_of_unclaimed_targets(hit, timeline)


def traces_of_earlier_kills(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Undecided traces stay on a volume while no process runs long enough to decide on them, and are lost with it."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    ended = hit.begin
    for kill in reversed(own(hit, timeline.during(0, hit.begin, "killed"))[:-1]):
        if ended - kill.end > START_DECISION_S:
            return
        begin, end, ended = kill.begin - DECISION_WAIT_S - 1, kill.begin + FLIGHT_S, kill.begin
        yield from lost_traces(hit.cause(table.OVERLAP), TRACES, begin, end)


def traces_of_other_starter(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member joins, and gets the traces that another one has had since before its kill. It loses its volume before their decision."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    for start in own(hit, timeline.during(hit.begin - DECISION_WAIT_S, hit.begin, "starting")):
        for kill in timeline.during(start.begin - START_DECISION_S - 1, start.begin, "killed"):
            has_volume = not own(kill, timeline.during(kill.begin, kill.end, "volume lost"))
            if kill.members != hit.members and kill.end <= hit.begin and has_volume:
                begin, end = kill.begin - DECISION_WAIT_S - 1, kill.begin + FLIGHT_S
                yield from lost_traces(hit.cause(table.OVERLAP), TRACES, begin, end)


def traces_passed_on_at_start(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member starts with undecided traces, and is killed as it passes them to their owners. Its next process does that again."""
    for absence in own(hit, timeline.during(hit.begin - 1, hit.begin, "stopped", "killed")):
        if absence != hit and not own(hit, timeline.during(absence.begin, hit.end, "volume lost")):
            cause, first = absence.cause(table.SAMPLING), absence.begin - DECISION_WAIT_S
            yield grant(cause, Harm.SPAN_DOUBLED, 2 * TRACES, first, across=hit.begin)


def backlog_with_lost_holder(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """Two members lose their volumes in an outage, before the others can notice the first loss and copy the backlogs again."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    apart_s = DETECTION_S + LAST_S
    near = timeline.during(hit.begin - apart_s, hit.begin + apart_s, "volume lost")
    times = [one.begin for one in near if one.members != hit.members]
    for outage in timeline.during(hit.begin, hit.begin, "endpoint away"):
        if any(outage.overlaps(at, at) for at in times):
            cause, first = hit.cause(table.NO_COPY), outage.begin - LAST_S
            scrapes = items_in(hit.begin - first, INTERVAL_S)
            members = hit.members | timeline.left_in(outage, hit.begin)
            yield grant(cause, Harm.SCRAPE_LOST, scrapes, first, members=members)
            yield from lost_totals(cause, first, hit.begin)
            # Each member owns about an equal share of the traces, and the drill does not see which.
            first -= DECISION_WAIT_S
            owners = len(timeline.present(outage.begin))
            traces = items_in(hit.begin - first, TRACE_S * owners)
            yield from lost_traces(cause, traces, first)
            yield from late_spans_in_backlog(hit, outage, timeline)
            # The traces that it had at a stall join the backlog if it decides on them in the outage.
            stalls = timeline.during(outage.begin - STALL_DECISION_S, outage.begin, "stalled")
            for stall in own(hit, stalls):
                begin, end = stall.begin - DECISION_WAIT_S - FLIGHT_S, stall.begin + FLIGHT_S
                yield from lost_traces(cause, TRACES, begin, end)


def late_spans_in_backlog(hit: Hit, outage: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A lost backlog has only one span of a trace if that span has waited in this member while the other one was stored."""
    evidence, since = timeline.evidence, outage.begin - DECISION_WAIT_S - LAST_S
    for trace in evidence.traces:
        stored = evidence.stored_spans.get((trace.number, 0), [])
        for rest in trace.spans[1:]:
            at = rest.acknowledged
            is_late = any(copy.at < min(at, outage.begin) for copy in stored)
            if is_late and rest.member in hit.members and since <= at <= hit.begin:
                cause = hit.cause(table.NO_COPY)
                yield grant(cause, Harm.TRACE_INCOMPLETE, 1, at, at, members=hit.members)


def backlog_split_off_without_holder(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member is split off in an outage before it has replaced a holder that is killed. It is then killed and loses its volume."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    for split in own(hit, timeline.during(hit.begin, hit.begin, "split")):
        outages = timeline.during(split.begin, split.begin, "endpoint away")
        if outages and follows_kill(split, timeline):
            # The other side scrapes the later slots.
            first, last = outages[0].begin - LAST_S, split.begin + DETECTION_S
            cause, scrapes = hit.cause(table.NO_COPY), items_in(last - first, INTERVAL_S)
            lost = grant(cause, Harm.SCRAPE_LOST, scrapes, first, last)
            yield dataclasses.replace(lost, only=hit.members)


def backlog_with_holder_across_split(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member returns from a kill without its volume, in a split and an outage. Its side knows of no backlog, and overtakes the copy.

    That copy also has the backlogs of the members that have left before.
    """
    splits = timeline.during(hit.end, hit.end, "split")
    if not splits or not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    for outage in timeline.during(hit.begin, hit.begin, "endpoint away"):
        cause, first = hit.cause(table.NO_COPY), outage.begin - INTERVAL_S
        for end in (hit, *timeline.during(outage.begin, hit.begin, "leaving")):
            scrapes = items_in(end.begin - first, INTERVAL_S)
            members, last = end.members, end.begin + FLIGHT_S
            yield grant(
                cause, Harm.SCRAPE_LOST, scrapes, first, last, members=members, needs_refusal=True
            )


def backlogs_of_last_member(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """All other members have ended in an outage, so this one has their backlogs and no holder. It is killed and loses its volume."""
    losses = own(hit, timeline.during(hit.begin, hit.end, "volume lost"))
    if not losses or timeline.members_in(hit.begin, *DOWN) != set(NAMES):
        return
    for outage in timeline.during(hit.begin - SPAN_RETRY_S, hit.begin, "endpoint away"):
        ends = timeline.during(hit.begin, hit.begin, "stopped", "killed")
        others = [one for one in ends if one != hit and one.begin >= outage.begin]
        if others and all(one.begin < hit.begin - DETECTION_S for one in others):
            cause, first = hit.cause(table.NO_COPY), outage.begin - LAST_S
            for harm, pause_s in (
                (Harm.SCRAPE_LOST, INTERVAL_S),
                (Harm.COUNT_LOST, SPAN_S),
                (Harm.DELTA_LOST, DELTA_S),
            ):
                yield grant(cause, harm, items_in(hit.begin - first, pause_s), first)
            first -= DECISION_WAIT_S
            yield from lost_traces(cause, items_in(hit.begin - first, TRACE_S), first)


def decisions_of_stopped_members(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A new member starts while all others are stopped. It cannot know that they have sampled a trace whose rest it gets."""
    is_new = not own(hit, timeline.during(timeline.evidence.begin, hit.begin, "stopped", "killed"))
    if not is_new or timeline.present(hit.begin) - hit.members:
        return
    for trace in timeline.evidence.traces:
        for first, rest in itertools.pairwise(trace.spans):
            at = rest.acknowledged
            if first.acknowledged < hit.begin <= at and timeline.present(at) == hit.members:
                yield grant(table.Cause(table.SAMPLING, at, at), Harm.TRACE_INCOMPLETE, 1, at, at)


def positions_of_member_that_was_cut_off(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A new member meets only one that has been cut off since before all stopped. It gets the positions from the time of that cut."""
    if own(hit, timeline.during(timeline.evidence.begin, hit.begin, "stopped", "killed")):
        return
    for cut in timeline.during(timeline.evidence.begin, hit.end, "cut off"):
        others = timeline.present(cut.begin) - cut.members
        stops = [
            one for one in timeline.during(hit.end, hit.end, "stopped") if one.members <= others
        ]
        have_stopped = len(stops) == len(others) and all(one.begin <= cut.end for one in stops)
        if cut.end <= hit.end and others and have_stopped:
            first = cut.begin - LAST_S
            lines = items_in(max(stop.begin for stop in stops) + FLIGHT_S - first, LINE_S)
            cause = hit.cause(table.NO_POSITION)
            # In an outage, the next owner of the file can send them with these timestamps.
            yield grant(cause, Harm.LINE_REREAD, lines, cut.end, hit.end + DETECTION_S)
            # The other one leaves, and passes on the lines that it has read before it missed the others.
            if own(cut, timeline.during(cut.end, cut.end, "leaving")):
                lines, last = items_in(DETECTION_S, LINE_S), cut.begin + DETECTION_S
                yield grant(cause, Harm.LINE_REREAD, lines, cut.begin, last, members=hit.members)


def lines_behind_full_disk(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member ends while its disk is full and it reaches no other member, so nobody has saved its last positions."""
    disks = own(hit, timeline.during(hit.begin, hit.begin, "full disk"))
    for disk, alone in itertools.product(disks, timeline.times_alone(*hit.members)):
        if alone.covers(hit.begin, after_s=FLIGHT_S):
            first, last = max(disk.begin, alone.begin) - FLIGHT_S, hit.begin + FLIGHT_S
            cause, lines = hit.cause(table.NO_POSITION), items_in(last - first, LINE_S)
            # The other side of a split has stored the second copy, so this is the third.
            harm = Harm.LINE_REREAD_AGAIN if timeline.present(hit.begin) else Harm.LINE_REREAD
            yield grant(cause, harm, lines, first, last, members=hit.members)


def last_lines_behind_full_disk(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """All members stop, and one has a full disk. Nobody saves the positions of the lines that it sends once the others are leaving."""
    is_full = own(hit, timeline.during(hit.begin, hit.begin, "full disk"))
    if is_full and not timeline.present(hit.begin + FLIGHT_S):
        first, last = hit.begin - 2 * FLIGHT_S, hit.begin + FLIGHT_S
        cause, lines = hit.cause(table.NO_POSITION), items_in(last - first, LINE_S)
        yield grant(cause, Harm.LINE_REREAD, lines, first, last, members=hit.members)


def copy_behind_full_disk(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A disk is full from before a backlog's copy begins until a kill. The member has not saved that copy's name, so it asks nobody about it."""
    for disk in own(hit, timeline.during(hit.begin, hit.begin, "full disk")):
        for outage in timeline.during(hit.begin, hit.begin, "endpoint away"):
            if disk.begin <= outage.begin + LAST_S:
                first, last = outage.begin - DECISION_WAIT_S - LAST_S, hit.begin + FLIGHT_S
                cause, spans = hit.cause(table.OVERLAP), items_in(last - first, SPAN_S)
                sent = grant(cause, Harm.SPAN_DOUBLED, spans, first, last, members=hit.members)
                yield dataclasses.replace(sent, side=hit.members)


def adoption_by_failing_holder(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member returns from a kill in an outage. The holder adopts its copy, and fails before it has said so. Both backlogs are delivered."""
    failures = timeline.during(hit.end, hit.end + 1, *FAILED)
    if any(one.members != hit.members and one.begin >= hit.end for one in failures):
        for outage in timeline.during(hit.begin, hit.begin, "endpoint away"):
            first, last = outage.begin - DECISION_WAIT_S - FLIGHT_S, hit.begin + FLIGHT_S
            cause, spans = hit.cause(table.OVERLAP), items_in(last - first, SPAN_S)
            sent = grant(cause, Harm.SPAN_DOUBLED, spans, first, last, members=hit.members)
            yield dataclasses.replace(sent, side=hit.members)


def position_behind_new_reader(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member returns in a split in which a new one has read the files anew. It cannot tell that they were not truncated, and uses its own positions."""
    if own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    for split in timeline.during(hit.end, hit.end, "split"):
        side = timeline.reached(min(hit.members), hit.end + FLIGHT_S)
        if side - timeline.present(split.begin):
            last = hit.end + TAKEOVER_S
            cause, lines = split.cause(table.NO_POSITION), items_in(last - hit.begin, LINE_S)
            yield grant(cause, Harm.LINE_REREAD_AGAIN, lines, hit.end, last, members=hit.members)


def lines_without_position(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """All members that save a file's position lose their volumes, before the others can notice the first loss and copy it again."""
    losses = timeline.during(hit.begin - DETECTION_S - LAST_S, hit.end, "volume lost")
    if own(hit, losses) and len({loss.members for loss in losses}) >= POSITION_HOLDERS:
        until = min(hit.end, timeline.evidence.end)
        lines = items_in(until - min(timeline.evidence.lines.values()), LINE_S)
        yield grant(hit.cause(table.NO_POSITION), Harm.LINE_REREAD, lines, hit.begin)


def rotated_lines_without_position(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """The last member that has a file's position loses its volume as the file is rotated. Nobody knows that the old file has unsent lines."""
    losses = timeline.during(timeline.evidence.begin, hit.end, "volume lost")
    is_last = own(hit, losses) and not timeline.present(hit.begin)
    if is_last and len({loss.members for loss in losses}) >= POSITION_HOLDERS:
        for rotation in timeline.during(hit.begin - 1, hit.begin, "files rotated"):
            first = hit.begin - 1
            lines = items_in(rotation.end - first, LINE_S)
            yield grant(hit.cause(table.OVERLAP), Harm.LINE_LOST, lines, first, rotation.end)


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
    if outage and (since := uncopied_since(hit, outage, timeline)) is not None:
        yield from backlog_of_stop(hit, outage, since, timeline)


def backlog_before_stop_of_all(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member leaves in an outage and loses its volume. All others stop while it still tries to send its first seconds of backlog."""
    outage = outage_of_lost_volume(hit, timeline)
    if outage and hit.begin - outage.begin < LAST_S:
        until = min(hit.begin + FLUSH_S, end_of_process(hit, timeline))
        if timeline.members_in(until, "stopped", "absent") == set(NAMES):
            first = outage.begin - INTERVAL_S
            cause, scrapes = hit.cause(table.NO_COPY), items_in(hit.begin - first, INTERVAL_S)
            yield grant(cause, Harm.SCRAPE_LOST, scrapes, first, members=hit.members)


def waiting_scrapes_in_split(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A side of a split stops just after an outage. A member's scrapes wait for the backlog of the other side, and are lost with its volume."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    (name,) = hit.members
    for split in timeline.during(hit.begin, hit.begin, "split"):
        is_last = split.end >= end_of_process(hit, timeline) and not timeline.reached(
            name, hit.begin + 1
        )
        if is_last and timeline.during(split.begin - BACKOFF_S, split.begin, "endpoint away"):
            cause, scrapes = hit.cause(table.NO_COPY), items_in(hit.begin - split.begin, INTERVAL_S)
            yield grant(cause, Harm.SCRAPE_LOST, scrapes, split.begin, members=hit.members)


def backlog_lost_after_start(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """All members stop in an outage. One returns as a possible holder fails, and loses its volume before it has noticed that."""
    kills = own(hit, timeline.during(hit.end, hit.end + DETECTION_S, "killed"))
    if not kills or not own(hit, timeline.during(kills[0].begin, kills[0].end, "volume lost")):
        return
    killed = kills[0].begin
    failures = [one for one in timeline.during(hit.end, killed, *FAILED) if one != kills[0]]
    if do_all_stop(hit, timeline) and any(one.begin >= killed - DETECTION_S for one in failures):
        for outage in timeline.during(killed, killed, "endpoint away"):
            if outage.begin <= hit.begin:
                yield from backlog_of_stop(hit, outage, outage.begin, timeline)


def backlog_of_stop(hit: Hit, outage: Hit, since: float, timeline: Timeline) -> Iterator[Budget]:
    """Returns the budgets for the data that has stayed on the volume of a member, from this time until its stop."""
    # The member goes on scraping until it knows that nobody claims its targets.
    gone = table.Cause(table.NO_COPY, min(end_of_process(hit, timeline), outage.end), hit.end)
    first = since - INTERVAL_S - FLIGHT_S
    scrapes = items_in(gone.begin - first, INTERVAL_S)
    yield grant(gone, Harm.SCRAPE_LOST, scrapes, first, members=hit.members)
    yield grant(gone, Harm.MARKER_LOST, 1, first, members=hit.members)
    if givers := givers_of_backlogs(hit, outage, timeline):
        lost = grant(gone, Harm.SCRAPE_LOST, scrapes, first, members=givers)
        yield dataclasses.replace(lost, only=givers | hit.members)
    cause, end = hit.cause(table.NO_COPY), hit.begin + FLIGHT_S
    # The drill does not see which member has a trace or a total.
    pushed = since - DECISION_WAIT_S - LAST_S
    yield from lost_traces(cause, items_in(end - pushed, TRACE_S), pushed, end)
    yield from spans_of_split_traces(hit, timeline, pushed)
    yield from lost_totals(cause, since - LAST_S, end)


def lost_totals(cause: table.Cause, begin: float, end: float) -> Iterator[Budget]:
    """Returns the budgets for the span metrics and the totals of deltas in a lost backlog."""
    for harm, pause_s in ((Harm.COUNT_LOST, SPAN_S), (Harm.DELTA_LOST, DELTA_S)):
        yield grant(cause, harm, items_in(end - begin, pause_s), begin, end)


def givers_of_backlogs(hit: Hit, outage: Hit, timeline: Timeline) -> frozenset[str]:
    """Returns the members that have left in the outage while only this one ran, so that it has their backlogs."""
    return frozenset(
        name
        for leaving in timeline.during(outage.begin, hit.begin, "leaving")
        if leaving.end < hit.begin and timeline.present(leaving.end) == hit.members
        for name in leaving.members
    )


def spans_of_split_traces(hit: Hit, timeline: Timeline, since: float) -> Iterator[Budget]:
    """A lost volume has only one span of a trace if the other side of a split has got the other one."""
    for split in timeline.during(hit.begin, hit.begin, "split"):
        is_inside = hit.members <= split.members
        for trace in timeline.evidence.traces:
            near = [push for push in trace.spans if (push.member in split.members) == is_inside]
            if len(near) == 1 and max(since, split.begin) <= near[0].acknowledged <= hit.begin:
                at, members = near[0].acknowledged, frozenset({near[0].member})
                yield grant(hit.cause(table.NO_COPY), Harm.SPAN_LOST, 1, at, at, members=members)


def decisions_on_lost_volume(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """The only running member samples a trace, stops and loses its volume. Nobody knows that decision when the rest of the trace comes."""
    losses = own(hit, timeline.during(hit.begin, hit.end, "volume lost"))
    if not losses or timeline.present(losses[0].begin):
        return
    for trace in timeline.evidence.traces:
        for first, rest in itertools.pairwise(trace.spans):
            at, was_alone = rest.acknowledged, timeline.present(first.acknowledged) == hit.members
            if first.acknowledged <= hit.begin < at and was_alone:
                yield grant(table.Cause(table.SAMPLING, at, at), Harm.TRACE_INCOMPLETE, 1, at, at)


def spans_behind_refused_traces(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member stops in an outage and loses its volume. All others stop while it offers its traces to one with a full disk."""
    outage = outage_of_lost_volume(hit, timeline)
    if not outage or do_all_stop(hit, timeline):
        return
    if timeline.members_in(hit.begin, "full disk") - hit.members:
        stops = timeline.during(hit.begin, hit.begin + TRACE_OFFER_S, "stopped")
        if do_all_stop(stops[-1], timeline) and stops[-1].begin < end_of_process(hit, timeline):
            begin, end = outage.begin - DECISION_WAIT_S - LAST_S, hit.begin + FLIGHT_S
            yield from lost_traces(
                hit.cause(table.NO_COPY), items_in(end - begin, TRACE_S), begin, end
            )


def traces_of_member_that_is_cut_off(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member is cut off for its whole stop, and loses its volume. It can pass on none of the traces that it had at the cut."""
    if not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return
    for cut in own(hit, timeline.during(hit.begin, hit.begin, "cut off")):
        if cut.end >= end_of_process(hit, timeline):
            begin, end = cut.begin - DECISION_WAIT_S - 1, cut.begin + FLIGHT_S
            yield from lost_traces(hit.cause(table.NO_COPY), TRACES, begin, end)


def series_of_unclaimed_targets(hit: Hit, timeline: Timeline) -> Iterator[Budget]:
    """A member leaves, and the next owner of a target does not list it. The member that stands in later has no list of its series."""
    ended = end_of_process(hit, timeline)
    dropped = timeline.during(hit.begin, ended, "targets unlisted")
    if ended - hit.begin >= CLAIM_WAIT_S and any(one.members != hit.members for one in dropped):
        kept = timeline.scraped_by(dataclasses.replace(hit, begin=ended - LAST_S, end=ended))
        cause = table.Cause(table.UNABLE_OWNER, ended, ended)
        yield grant(cause, Harm.MARKER_LOST, 1, ended - INTERVAL_S, targets=kept)


def outage_of_lost_volume(hit: Hit, timeline: Timeline) -> Hit | None:
    """Returns the outage in which a member has stopped, if it has then lost its volume."""
    if hit.kind != "stopped" or not own(hit, timeline.during(hit.begin, hit.end, "volume lost")):
        return None
    # A member that stops needs up to a second to deliver its last data.
    return next(iter(timeline.during(hit.begin, hit.begin + 1, "endpoint away")), None)


def uncopied_since(hit: Hit, outage: Hit, timeline: Timeline) -> float | None:
    """Returns the beginning of the data that stays on the volume of a member that stops in an outage, if no member can take it."""
    # A member that was cut off as the outage began has had its backlog since that cut.
    cuts = own(hit, timeline.during(outage.begin, outage.begin, "cut off"))
    since = min(fault.begin for fault in (outage, *cuts))
    if do_all_stop(hit, timeline) or is_split_off_without_holder(hit, timeline):
        return since
    # All members on its side stop within a second. The other side can have a copy of the data from before the split.
    running = running_after(hit, timeline)
    for split in timeline.during(hit.begin, hit.begin, "split"):
        side = running & split.members if hit.members <= split.members else running - split.members
        if not side and split.end >= end_of_process(hit, timeline):
            return max(since, split.begin)
    return None


def do_all_stop(hit: Hit, timeline: Timeline) -> bool:
    """Says whether all other members stop within a second."""
    return not running_after(hit, timeline)


def running_after(hit: Hit, timeline: Timeline) -> set[str]:
    """Returns the members that have not stopped a second after this one."""
    return timeline.present(hit.begin + 1) | timeline.members_in(hit.begin + 1, *FAILED)


def is_split_off_without_holder(hit: Hit, timeline: Timeline) -> bool:
    """Says whether a member is split off for its whole stop, before it has noticed that a possible holder of its copy is killed."""
    (name,) = hit.members
    return any(
        split.end >= end_of_process(hit, timeline)
        and not timeline.reached(name, hit.begin + 1)
        and follows_kill(split, timeline)
        for split in timeline.during(hit.begin + 1, hit.begin + 1, "split")
    )


def follows_kill(split: Hit, timeline: Timeline) -> bool:
    """Says whether a split begins before the members have noticed that one of them is killed."""
    kills = timeline.during(split.begin, split.begin, "killed")
    return any(kill.begin >= split.begin - DETECTION_S for kill in kills)


def end_of_process(stop: Hit, timeline: Timeline) -> float:
    return own(stop, timeline.during(stop.begin, stop.begin + FLIGHT_S, "leaving"))[-1].end


def overtaken_since(hit: Hit, begin: float) -> Iterator[Budget]:
    """The scrapes and deltas that a member has had from this time until its stop are refused as late."""
    cause = hit.cause(table.NO_COPY)
    scrapes, deltas = (items_in(hit.begin - begin, pause_s) for pause_s in (INTERVAL_S, DELTA_S))
    yield grant(cause, Harm.SCRAPE_LOST, scrapes, begin, members=hit.members, needs_refusal=True)
    yield grant(cause, Harm.DELTA_LOST, deltas, begin)


def own(hit: Hit, others: list[Hit]) -> list[Hit]:
    """Returns the faults that hit the same members as this one."""
    return [other for other in others if other.members == hit.members]
