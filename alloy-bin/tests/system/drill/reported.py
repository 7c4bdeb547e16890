"""Compares the losses that a member reports with the real ones. The counters of a process that has ended are gone."""

from collections.abc import Iterator

from .differences import Difference, Harm
from .evidence import INTERVAL_S, TARGETS, Arrival, Evidence, Report
from .hits import FAILED, Timeline

# A scrape has two samples of the page and five about itself. It can also have the padding and two markers.
SCRAPE_SAMPLES_MIN, SCRAPE_SAMPLES_MAX = 7, 10
SAMPLES = "prometheus.remote_write.store"
DELTAS = "otelcol.exporter.prometheus.store"


def differences(evidence: Evidence, timeline: Timeline) -> Iterator[Difference]:
    for report in evidence.reports:
        lost = dict(report.lost)
        without_room = lost.pop((SAMPLES, "log_full"), 0)
        refused = lost.pop((SAMPLES, "out_of_order"), 0) + lost.pop((SAMPLES, "duplicate"), 0)
        old_deltas = lost.pop((DELTAS, "not_convertible"), 0)
        for what, count, (least, most) in [
            ("samples without room", without_room, bounds_without_room(report, evidence, timeline)),
            ("refused samples", refused, bounds_of_refused(report, evidence, timeline)),
            # A member cannot tell a repeated delta from one that is late.
            ("old deltas", old_deltas, (0, sum(push.was_repeated for push, _ in evidence.deltas))),
            # The other endpoints refuse nothing, and the other sources wait.
            ("other items", sum(lost.values()), (0, 0)),
        ]:
            if not least <= count <= most:
                harm = Harm.UNREPORTED if count < least else Harm.FALSE_REPORT
                subject = f"{count} {what} instead of {least} to {most}"
                yield Difference(harm, subject, (Arrival(report.member, evidence.end),))


def bounds_without_room(report: Report, evidence: Evidence, timeline: Timeline) -> tuple[int, int]:
    """A scrape has found no room if the disk was full, and no request has its sample."""
    fillings = [
        hit
        for hit in timeline.during(report.started, evidence.end, "full disk")
        if report.member in hit.members
    ]
    if not fillings:
        return 0, 0
    sent = {
        sample.value
        for write in evidence.writes
        for sample in write.samples
        if sample.name == "answer"
    }
    unsent = [
        answer
        for answer in evidence.answers
        if answer.member == report.member
        and answer.at > report.started
        and answer.number not in sent
        and any(hit.overlaps(answer.at - INTERVAL_S, answer.at) for hit in fillings)
    ]
    certain = sum(
        answer.number not in evidence.abandoned and is_undisturbed(report, answer.at, timeline)
        for answer in unsent
    )
    # Each target can also lose the markers that end its series.
    return certain * SCRAPE_SAMPLES_MIN, (len(unsent) + TARGETS) * SCRAPE_SAMPLES_MAX


def bounds_of_refused(report: Report, evidence: Evidence, timeline: Timeline) -> tuple[int, int]:
    """A sample is lost if Prometheus has refused its request, and has never taken it."""
    taken = {sample for write in evidence.writes if write.is_taken for sample in write.samples}
    refusals = [
        write
        for write in evidence.writes
        if not write.is_taken and write.member == report.member and write.at > report.started
    ]
    refused = {sample for write in refusals for sample in write.samples}
    certain = {
        sample
        for write in refusals
        if write.at < evidence.end and is_undisturbed(report, write.at, timeline)
        for sample in write.samples
        # TCP can deliver the request of an earlier process after its end.
        if sample.at > report.started
    }
    # One refused probe stands for the whole scrape.
    scrapes = {(sample.target, sample.at) for sample in refused if sample.target is not None}
    pushed = sum(sample.target is None for sample in refused)
    # The second scrape of a slot is a duplicate, and no loss.
    slots = {(sample.target, sample.at) for sample in taken if sample.target is not None}
    lost = [sample for sample in certain - taken if (sample.target, sample.at) not in slots]
    return len(lost), len(scrapes) * SCRAPE_SAMPLES_MAX + pushed


def is_undisturbed(report: Report, at: float, timeline: Timeline) -> bool:
    """Says whether an answer has reached the reporting process, and whether that still owned its targets."""
    near = timeline.during(at - INTERVAL_S, at + INTERVAL_S, *FAILED, "stopped", "answers lost")
    return all(hit.members and report.member not in hit.members for hit in near)
