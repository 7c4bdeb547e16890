"""The differences that docs/concepts/what-can-be-lost.md allows. Each needs a fault that explains it; any other is a violation."""

import math
from collections.abc import Callable

from .checker import Difference
from .evidence import BACKLOG_WAIT_S, DECISION_WAIT_S, INTERVAL_S, Event, Evidence
from .schedule import NAMES

# Until the others have taken over from a member that has failed. The profile `lan` detects a crash after 2 to 3 s.
DETECTION_S = 5
# A member that suddenly reaches no other waits so long before it takes over.
ISOLATION_S = 15
# Until the others have taken over from a member that runs but cannot do the work.
TAKEOVER_S = {"full disk": 10, "targets unlisted": 15}
# Until a backlog is delivered when nothing is in its way any more: the longest back-off of 5 s, and the requests.
RECOVERY_S = 7
# Until the sides of a split have found each other again: `--cluster.rejoin-interval`.
REJOIN_S = 15
# A member that starts again waits so long before it decides on the traces in its log.
RETURN_WAIT_S = 10

FAILED = ("killed", "stalled", "cut off")
AWAY = (*FAILED, "stopped", "absent")

LOST = {"scrape lost", "delta lost", "spans not counted"}
COUNTED_TWICE = {"delta counted twice", "spans counted twice"}
SPANS_LOST = {"span lost", "trace incomplete"}
SLOTS_DOUBLED = {"slot scraped twice", "slot stored twice"}
DOUBLED = SLOTS_DOUBLED | COUNTED_TWICE | {"line stored twice", "span stored twice"}


def last_second(difference: Difference, evidence: Evidence) -> bool:
    """The member got or delivered the data in the last second before it failed. A request can also wait in the network until it is back."""
    if difference.kind in ("delta lost", "spans not counted"):
        # Span metrics are in memory until the end of their interval.
        before_s = 1 + INTERVAL_S * (difference.kind == "spans not counted")
        return any(
            event.begin - before_s <= difference.at and difference.since <= event.begin + 0.2
            for event in evidence.of(*FAILED)
        )
    for event in evidence.of(*FAILED):
        moments = [copy.at for copy in difference.copies if copy.member in event.members]
        moments += (
            [difference.at] if not difference.copies and difference.member in event.members else []
        )
        if any(event.begin - 1 <= at <= event.begin + 0.2 for at in moments):
            return True
        # TCP doubles its pauses, so such a request is late by at most the time that it has waited already.
        is_late = any(0 <= at - event.end <= event.end - event.begin for at in moments)
        if (
            is_late
            and event.kind == "cut off"
            and difference.kind == "span stored twice"
            and difference.at < event.end
        ):
            return True
    return False


def detection(difference: Difference, evidence: Evidence) -> bool:
    """The slot was due before the others could know that its owner had failed. While keys move, the owner need not be who scraped last."""
    is_moving = (
        sum(
            event.covers(difference.at, 0, DETECTION_S)
            for event in evidence.of(*AWAY, "split", "full disk", "targets unlisted")
        )
        > 1
    )
    failures = [
        event for event in evidence.of(*FAILED) if is_moving or difference.member in event.members
    ]
    # The others notice only by its silence that a member has stopped on the other side of a split.
    failures += [
        event
        for event in evidence.of("split", "leaving")
        if is_moving and is_split(evidence, event.begin)
    ]
    return any(event.begin - 1 <= difference.at <= event.begin + DETECTION_S for event in failures)


def isolation(difference: Difference, evidence: Evidence) -> bool:
    """A member has lost all others, or has started without them, and cannot know whether it is cut off itself."""
    for event in evidence.of(*FAILED, "split", "starting"):
        if not event.begin - 1 <= difference.at <= event.begin + ISOLATION_S + DETECTION_S:
            continue
        moments = (difference.at - back for back in range(-1, DETECTION_S + 1))
        if any(
            is_alone(evidence, name, at)
            for at in moments
            if at >= event.begin
            for name in present(evidence, at)
        ):
            return True
    return False


def nobody_can(difference: Difference, evidence: Evidence) -> bool:
    """No member could scrape and store, at that time or just before."""
    return any(
        not able(evidence, difference.at - back / 4)
        for back in range(-4 * INTERVAL_S, 4 * DETECTION_S)
    )


def takeover(difference: Difference, evidence: Evidence) -> bool:
    """The owner could not store the target's samples, or did not know the target, and the others had not taken over yet."""
    unable = [
        event
        for event in evidence.of("full disk", "targets unlisted")
        if event.covers(difference.at, 0, DETECTION_S)
    ]
    if difference.kind != "slot not scraped":
        members = {difference.member, *(copy.member for copy in difference.copies)}
        unable = [event for event in unable if members & set(event.members)]
    return any(
        difference.copies
        or difference.at - max(difference.since, event.begin) <= TAKEOVER_S[event.kind]
        for event in unable
    )


def volume_lost(difference: Difference, evidence: Evidence) -> bool:
    """The data was undelivered on a volume that was lost, and its member had no chance to hand it over."""
    for loss in evidence.of("volume lost"):
        (name,) = loss.members
        end = max(
            (
                event
                for event in evidence.of("killed", "leaving")
                if name in event.members and event.begin <= loss.begin
            ),
            key=lambda event: event.begin,
        )
        could_hand_over = end.kind == "leaving" and all(
            able(evidence, at) & reached(evidence, name, at) for at in (end.begin, end.end)
        )
        # Pushed data goes to its owner, and a member that leaves hands over its logs. So the drill does not always know who has the data.
        left = [
            event
            for event in evidence.of("leaving")
            if difference.member in event.members
            and difference.at <= event.end
            and event.begin <= loss.begin
        ]
        may_have_it = difference.kind != "scrape lost" or difference.member == name or bool(left)
        if (
            may_have_it
            and not could_hand_over
            and was_undelivered(difference, evidence, end.begin)
            and min(difference.at, difference.since) <= loss.begin
        ):
            return True
    return False


def away_too_long(difference: Difference, evidence: Evidence) -> bool:
    """The data was undelivered in the log of a member that stayed away for longer than `--cluster.backlog-wait`."""
    absences = [
        event
        for event in evidence.of(*FAILED)
        if BACKLOG_WAIT_S < event.end - event.begin < math.inf
    ]
    return any(
        difference.at <= event.begin and was_undelivered(difference, evidence, event.begin)
        for event in absences
    )


def both_sides(difference: Difference, evidence: Evidence) -> bool:
    """Both sides of a split did the work, or the data was undelivered when it began."""
    # A slot that both sides scrape is stored from one of them, unless their backlogs overtake each other.
    if difference.kind == "scrape lost" and not was_undelivered(
        difference, evidence, difference.at + 2
    ):
        return False
    earliest = min(difference.at, difference.since)
    return any(
        earliest <= split.end + REJOIN_S and was_undelivered(difference, evidence, split.begin)
        for split in evidence.of("split")
    )


def moved_at_split(difference: Difference, evidence: Evidence) -> bool:
    """The trace was under decision when a split began, so the answer to its move may have been lost."""
    return any(
        split.begin - DECISION_WAIT_S <= difference.at <= split.begin + 0.2
        for split in evidence.of("split")
    )


def cut_off_from_one(difference: Difference, evidence: Evidence) -> bool:
    """A member was cut off from the only other one. It cannot tell that from the other's death, so both read the files."""
    for event in evidence.of("cut off"):
        others = present(evidence, event.begin) - set(event.members)
        if len(others) == 1 and event.covers(difference.at, DETECTION_S, DETECTION_S):
            return True
    return False


def two_owners(difference: Difference, evidence: Evidence) -> bool:
    """The members disagreed for a moment about one that had failed or returned. The receiver has kept one of the two samples."""
    # The end of a partition is noted when the last of its rules is deleted.
    return any(
        -0.5 <= copy.at - change <= DETECTION_S
        for event in evidence.of(*FAILED)
        for change in (event.begin, event.end)
        for copy in difference.copies
    )


def decided_apart(difference: Difference, evidence: Evidence) -> bool:
    """The trace was under decision on a member that failed, so that another member decided on a part of it."""
    return any(
        event.covers(difference.at, DECISION_WAIT_S, DETECTION_S)
        for event in evidence.of(*FAILED, "split")
    )


def repeated_push(difference: Difference, evidence: Evidence) -> bool:
    return difference.was_repeated


def machine_stalled(difference: Difference, evidence: Evidence) -> bool:
    """The whole machine stood still, as the drill has measured. After a long stall, members can take each other for dead."""
    stalls = evidence.of("machine stalled")
    for stall in stalls:
        is_long = (
            sum(other.end - other.begin for other in stalls if other.covers(stall.begin, 3, 3)) > 1
        )
        if stall.covers(
            difference.at,
            INTERVAL_S + DECISION_WAIT_S * (difference.kind in SPANS_LOST),
            2 * INTERVAL_S,
        ):
            return True
        if (
            is_long
            and difference.at <= stall.end + ISOLATION_S + DETECTION_S
            and was_undelivered(difference, evidence, stall.begin - INTERVAL_S)
        ):
            return True
    return False


# The row of what-can-be-lost.md, the kinds of differences that it allows, and when. Nothing allows a lost line.
ALLOWED: list[tuple[str, set[str], Callable[[Difference, Evidence], bool]]] = [
    (
        "the last second of a member that fails",
        LOST | SLOTS_DOUBLED | {"span stored twice"},
        last_second,
    ),
    ("the time of detection", {"slot not scraped"}, detection),
    ("no member can do the work", {"slot not scraped", "scrape lost"}, nobody_can),
    ("a member has lost all others", {"slot not scraped"}, isolation),
    (
        "the owner cannot do the work",
        {"slot not scraped", "scrape lost", "slot scraped twice"},
        takeover,
    ),
    ("a volume is lost without a handover", LOST | SPANS_LOST, volume_lost),
    ("a member stays away longer than the backlog wait", LOST, away_too_long),
    ("both sides of a split work", LOST | DOUBLED - {"span stored twice"}, both_sides),
    ("a trace moves when a split begins", {"span stored twice"}, moved_at_split),
    ("a member is cut off from the only other one", {"line stored twice"}, cut_off_from_one),
    ("a target has two owners for a moment", {"slot scraped twice"}, two_owners),
    ("a trace is decided in two places", {"trace incomplete"}, decided_apart),
    ("a client repeats a request", COUNTED_TWICE | {"span stored twice"}, repeated_push),
    (
        "the machine has stalled",
        LOST | DOUBLED | {"slot not scraped", "false up = 0", "trace incomplete"},
        machine_stalled,
    ),
]


def reason(difference: Difference, evidence: Evidence) -> str | None:
    """Returns the row that allows the difference."""
    return next(
        (
            row
            for row, kinds, applies in ALLOWED
            if difference.kind in kinds and applies(difference, evidence)
        ),
        None,
    )


def members_in(evidence: Evidence, at: float, *kinds: str) -> set[str]:
    return {name for event in evidence.of(*kinds) if event.covers(at) for name in event.members}


def present(evidence: Evidence, at: float) -> set[str]:
    return set(NAMES) - members_in(evidence, at, *AWAY)


def able(evidence: Evidence, at: float) -> set[str]:
    return present(evidence, at) - members_in(evidence, at, "full disk", "targets unlisted")


def reached(evidence: Evidence, name: str, at: float) -> set[str]:
    """Returns the other members that this one can talk to."""
    others = present(evidence, at) - {name}
    for event in evidence.of("split", "cut off"):
        if event.covers(at):
            others = {
                other for other in others if (other in event.members) == (name in event.members)
            }
    return others


def is_alone(evidence: Evidence, name: str, at: float) -> bool:
    return not reached(evidence, name, at)


def is_split(evidence: Evidence, at: float) -> bool:
    return any(event.covers(at) for event in evidence.of("split"))


def was_undelivered(difference: Difference, evidence: Evidence, at: float) -> bool:
    """Says whether the data had a reason to be still in a log at that time."""
    due = difference.at + 1 + INTERVAL_S * (difference.kind == "spans not counted")
    if difference.kind in SPANS_LOST:
        due += DECISION_WAIT_S
        for event in evidence.of(*AWAY):
            if (
                event.begin <= due <= event.end + RETURN_WAIT_S
                and event.kind != "absent"
                and event.end < math.inf
            ):
                due = event.end + RETURN_WAIT_S + DECISION_WAIT_S
    for begin, end in delays(evidence):
        if begin <= due:
            due = max(due, end)
    return at <= due


def delays(evidence: Evidence) -> list[tuple[float, float]]:
    """Returns the times in which data may wait, in order: outages, and the absences of members with a backlog, for which the others wait."""
    found: list[tuple[float, float]] = []
    events: list[Event] = evidence.of("endpoint away", "answers lost", *FAILED, "stopped", "split")
    for event in sorted(events, key=lambda event: event.begin):
        # A member that has just returned holds its records until it has the others' reports, so it has a backlog, too.
        has_returned = any(
            other.members == event.members and 0 <= event.begin - other.end <= 2
            for other in evidence.of(*FAILED)
        )
        if not event.members or has_returned or any(event.begin <= end for _, end in found):
            found.append(
                (
                    event.begin,
                    min(event.end, event.begin + BACKLOG_WAIT_S + DETECTION_S) + RECOVERY_S,
                )
            )
    return found
