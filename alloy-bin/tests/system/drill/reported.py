"""Compares the losses that a member reports with the real ones, as far as the member can know them. No I/O."""

import dataclasses
from collections.abc import Iterator

from .checker import Difference
from .evidence import TARGETS, Evidence

# A scrape has the sample `answer` and five about itself. While the disk is full, it also has the padding and a marker for the one before.
SCRAPE_SAMPLES_MIN, SCRAPE_SAMPLES_MAX = 6, 8


@dataclasses.dataclass(frozen=True)
class Report:
    """The items that the running process of a member counts as lost."""

    member: str
    started: float
    # Samples for which the log had no room, and those that Prometheus has rejected.
    without_room: int
    rejected: int
    # Everything else. The drill's other endpoints reject nothing, and its other sources wait.
    others: int


def differences(
    report: Report, evidence: Evidence, found: list[Difference]
) -> Iterator[Difference]:
    """Losses of a process that has ended are not compared, because its counters are gone."""
    name, since = report.member, report.started + 1

    def wrong(kind: str, subject: str) -> Difference:
        return Difference(kind, subject, evidence.end, name)

    def is_only_full(at: float) -> bool:
        """In other faults a member drops a scrape on purpose, because it may no longer own the target."""
        kinds = {
            event.kind
            for event in evidence.events
            if event.covers(at) and (name in event.members or not event.members)
        }
        return kinds - {"endpoint away", "discovery away"} == {"full disk"}

    known = sum(
        one.kind == "scrape lost" and one.member == name and one.at > since and is_only_full(one.at)
        for one in found
    )
    if report.without_room + report.rejected < known * SCRAPE_SAMPLES_MIN:
        yield wrong(
            "loss not reported",
            f"{known} scrapes found no room, and {report.without_room} samples are reported",
        )

    unstored = sum(
        answer.member == name
        and answer.at > report.started - 1
        and answer.number not in evidence.samples
        for answer in evidence.answers
    )
    was_full = any(
        name in event.members and event.end > report.started for event in evidence.of("full disk")
    )
    # Each target can also lose the markers that end its series.
    if report.without_room > (unstored + TARGETS) * SCRAPE_SAMPLES_MAX * was_full:
        yield wrong(
            "false loss reported",
            f"{unstored} scrapes are not stored, and {report.without_room} samples are reported",
        )

    rejections = [
        one for one in evidence.rejections if one.member == name and one.at > report.started - 1
    ]
    if report.rejected and not rejections:
        yield wrong(
            "false loss reported",
            f"Prometheus has rejected nothing, and {report.rejected} samples are reported",
        )
    if not report.rejected and any(
        since < one.at < evidence.end and not is_disturbed(evidence, one.at) for one in rejections
    ):
        yield wrong("loss not reported", f"Prometheus has rejected {len(rejections)} requests")

    if report.others:
        yield wrong(
            "false loss reported",
            f"{report.others} items that are neither rejected nor without room",
        )


def is_disturbed(evidence: Evidence, at: float) -> bool:
    """Says whether an answer may not have reached its member."""
    return any(event.covers(at, 1, 1) for event in evidence.events if event.kind != "absent")
