"""Compares the evidence of a run with the budgets of its faults."""

import collections
import dataclasses
import itertools
import math
from collections.abc import Iterable, Iterator

from . import differences, reported
from .budgets import Budget, budgets, delays, repeated_pushes
from .differences import Difference, Harm
from .discovery_limits import discovery_limits
from .evidence import INTERVAL_S, TARGETS, Answer, Arrival, Evidence
from .hits import FAILED, Timeline
from .limits import BACKOFF_S, DELAY_S, DETECTION_S
from .partition_limits import partition_limits
from .restart_delays import restart_delays
from .restart_limits import restart_limits

OF_ENDPOINT = ("endpoint away", "answers lost")


@dataclasses.dataclass(frozen=True)
class Charge:
    """A difference, and the budget that pays for it. Without one it is a violation."""

    difference: Difference
    budget: Budget | None


@dataclasses.dataclass(frozen=True)
class Wait:
    """The time from a target's newest stored sample until the next one is stored."""

    target: int
    newest: float
    ended: float
    deadline: float


class Checker:
    def __init__(self, evidence: Evidence) -> None:
        self.timeline = timeline = Timeline(evidence)
        # The fault of each budget.
        self.causes = dict.fromkeys(repeated_pushes(evidence), "repeated request")
        for hit in timeline.hits:
            cause = f"{' '.join([hit.kind, *sorted(hit.members)])} at {hit.begin - evidence.begin:.1f} s"
            self.causes |= dict.fromkeys(budgets(hit, timeline), cause)
            self.causes |= dict.fromkeys(partition_limits(hit, timeline), cause)
            self.causes |= dict.fromkeys(restart_limits(hit, timeline), cause)
            self.causes |= dict.fromkeys(discovery_limits(hit, timeline), cause)
        self.budgets: dict[Harm, list[Budget]] = collections.defaultdict(list)
        for budget in sorted(self.causes, key=lambda budget: budget.end):
            self.budgets[budget.harm].append(budget)
        self.delays = [
            (delay, hit)
            for hit in timeline.hits
            for delay in (*delays(hit, timeline), *restart_delays(hit, timeline))
        ]
        self.delays.sort(key=lambda pair: pair[0].begin)
        self.stalls = evidence.of("machine stalled")
        self.refused_times = evidence.refused_times()

    def check(self, evidence: Evidence) -> list[Charge]:
        stored_times = evidence.stored_times()
        found = [
            *differences.of_markers(evidence),
            *differences.of_lines(evidence),
            *differences.of_traces(evidence),
            *differences.of_span_metrics(evidence),
            *differences.of_deltas(evidence),
            *reported.differences(evidence, self.timeline),
        ]
        for target in range(TARGETS):
            found += differences.of_target(evidence, target)
            found += self.late(evidence, target, stored_times)
        return self.charge(found)

    def charge(self, found: Iterable[Difference]) -> list[Charge]:
        """Takes each item from the budget that covers it and ends first."""
        spent: collections.Counter[tuple[Budget, int | None]] = collections.Counter()
        charges = []
        for difference in sorted(found, key=lambda difference: difference.steps[0].at):
            for budget in self.budgets[difference.harm]:
                if budget.covers(difference) and spent[budget, difference.key] < budget.items:
                    spent[budget, difference.key] += 1
                    charges.append(Charge(difference, budget))
                    break
            else:
                charges.append(Charge(difference, None))
        return charges

    def late(
        self, evidence: Evidence, target: int, stored_times: dict[int, float]
    ) -> Iterator[Difference]:
        for wait in self.waits(evidence, target, stored_times):
            if wait.ended > wait.deadline:
                subject = f"target {target}, {wait.ended - wait.deadline:.1f} s too long"
                yield Difference(
                    Harm.LATE, subject, (Arrival("", wait.newest), Arrival("", wait.ended)), target
                )

    def waits(
        self, evidence: Evidence, target: int, stored_times: dict[int, float]
    ) -> Iterator[Wait]:
        # For each sample: its timestamp, when it was stored, when all earlier answers were, and its answer.
        stored, delivered = [], -math.inf
        for answer in evidence.answers_of(target):
            at = stored_times.get(answer.number, math.inf)
            if answer.number in evidence.samples:
                scrape = Arrival(answer.member, answer.at)
                stored.append((evidence.samples[answer.number], at, delivered, scrape))
            # No later sample waits for one that Prometheus has refused.
            refused = self.refused_times.get(answer.number, math.inf)
            delivered = max(delivered, self.acknowledged(answer, at) if at < math.inf else refused)
        stored.sort(key=lambda sample: sample[:3])
        stored.append((math.inf, math.inf, delivered, Arrival("", math.inf)))
        for (newest, *_), (_, ended, older, scrape) in itertools.pairwise(stored):
            due = newest + INTERVAL_S
            if evidence.begin - INTERVAL_S < due < evidence.end - INTERVAL_S:
                yield Wait(target, newest, ended, self.deadline(due, target, older, scrape))

    def acknowledged(self, answer: Answer, stored: float) -> float:
        """Returns until when later samples wait for a stored one. If its answer is lost, that is until the member can repeat it."""
        for lost in self.timeline.during(stored, stored, "answers lost"):
            repeated = max(stored, self.refused_times.get(answer.number, stored))
            return min(repeated, lost.end + BACKOFF_S)
        return stored

    def deadline(self, due: float, target: int, older_delivered: float, scrape: Arrival) -> float:
        """Returns the time by which Prometheus has to get fresh data of a target that is due.

        Once a sample is scraped and the older ones are delivered, new faults do not delay it. They do if an earlier
        fault of the endpoint or of its own member has made it part of a backlog. While that member runs and has that
        backlog, only further faults of the two count.
        """
        until, sendable = due, max(scrape.at, older_delivered) + DELAY_S
        # A sample can wait for the report of a member until the failure of that member is noticed.
        noticed, is_in_backlog = -math.inf, False
        ends = self.timeline.during(scrape.at, math.inf, "stopped", *FAILED)
        moved = min((one.begin for one in ends if scrape.member in one.members), default=math.inf)
        for delay, hit in self.delays:
            if delay.backlog_at is not None and older_delivered < delay.backlog_at:
                continue
            if scrape.at < delay.scraped_since:
                continue
            if target not in delay.targets or delay.begin > until + DELAY_S:
                continue
            is_on_its_way = hit.kind in OF_ENDPOINT or scrape.member in hit.members
            if is_on_its_way and hit.end > scrape.at and delay.begin <= max(sendable, noticed):
                is_in_backlog = True
            hits_backlog = is_in_backlog and (is_on_its_way or moved <= delay.begin)
            if delay.begin <= sendable or hits_backlog:
                until = max(until, delay.end)
                if hit.kind in (*FAILED, "split"):
                    noticed = max(noticed, hit.begin + DETECTION_S + DELAY_S)
        until += DELAY_S
        # The time in which the machine stood still does not count.
        for stall in self.stalls:
            if due < stall.end and stall.begin < until:
                until += stall.end - max(due, stall.begin)
        return until
