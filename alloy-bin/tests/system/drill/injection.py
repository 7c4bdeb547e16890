"""Tests the checker with the evidence of a run: it has to find one item more that is lost, doubled or late."""

import collections
import dataclasses
import math
import random
from collections.abc import Callable, Iterable, Iterator

from . import differences
from .checker import Checker
from .differences import Difference, Harm
from .evidence import Answer, Event, Evidence, Write
from .hits import Hit

# The part of the injected faults that has to be found.
FOUND_MIN = 0.95
# One in so many items is harmed, from a random one on. Even steps make the result vary less than independent choices do.
STRIDE = 3
# The delay of a late item: the timeout of one request. Time without an endpoint, or without a member that can scrape the target, does not count.
LATE_S = 30
# The delay in the simulation's test. Here faults overlap, and their delays add up to more, so this result is only printed.
SLIGHTLY_LATE_S = 15


@dataclasses.dataclass(frozen=True)
class Trial:
    fault: str
    signal: str
    is_found: bool


class Injector:
    """Each trial changes a copy of the evidence, and checks the target, the file or the signal of the item again."""

    def __init__(self, evidence: Evidence, checker: Checker) -> None:
        self.evidence, self.checker = evidence, checker
        # The same evidence gets the same verdict.
        self.first = random.Random(evidence.begin).randrange(STRIDE)

    def trials(self) -> list[Trial]:
        trials = list(self.of_spans())
        for target in self.evidence.ups:
            trials += self.of_target(target)
            trials += self.of_ages(target)
        for file in {file for file, _ in self.evidence.lines}:
            trials += self.of_file(file)
        return trials

    def unnoticed_outages(self) -> int:
        """Returns the number of outages whose samples can all be deleted without a further scrape that is lost beyond the budgets."""

        def lost(evidence: Evidence) -> Iterator[Difference]:
            for target in evidence.ups:
                yield from (
                    one
                    for one in differences.of_target(evidence, target)
                    if one.harm == Harm.SCRAPE_LOST
                )

        notices, unnoticed = self.comparison(self.evidence, lost), 0
        # A member with a full disk may lose any scrape, so an outage in which only such members scrape proves nothing.
        with_room = {
            answer.number
            for answer in self.evidence.answers
            if answer.member not in self.checker.timeline.members_in(answer.at, "full disk")
        }
        for outage in self.evidence.of("endpoint away"):
            rest = {
                number: at for number, at in self.evidence.samples.items() if not outage.covers(at)
            }
            if with_room & (self.evidence.samples.keys() - rest.keys()):
                unnoticed += not notices(dataclasses.replace(self.evidence, samples=rest))
        return unnoticed

    def of_target(self, target: int) -> Iterator[Trial]:
        evidence = dataclasses.replace(self.evidence, answers=self.evidence.answers_of(target))
        notices = self.comparison(evidence, lambda harmed: differences.of_target(harmed, target))
        slots = list(differences.slots_of(evidence, target).values())
        for answers in slots[(self.first + target) % STRIDE :: STRIDE]:
            numbers = {answer.number for answer in answers} & evidence.samples.keys()
            if not numbers:
                continue
            rest = {number: at for number, at in evidence.samples.items() if number not in numbers}
            writes = without_stored(evidence.writes, target, {evidence.samples[n] for n in numbers})
            harmed = dataclasses.replace(evidence, samples=rest, writes=writes)
            yield Trial("lost", "scrapes", notices(harmed))

            first = self.evidence.answers[min(numbers)]
            again = Answer(-1, target, first.member, first.at)
            doubled = dataclasses.replace(
                evidence,
                answers=sorted([*evidence.answers, again], key=lambda answer: answer.at),
                samples=evidence.samples | {again.number: evidence.samples[first.number] + 0.001},
            )
            yield Trial("doubled", "scrapes", notices(doubled))

    def of_ages(self, target: int) -> Iterator[Trial]:
        """Only scrapes can be late, so all of them are tried that were in time."""
        evidence = dataclasses.replace(self.evidence, answers=self.evidence.answers_of(target))
        times = evidence.stored_times()

        def violations(stored_times: dict[int, float]) -> int:
            return len(list(self.checker.late(evidence, target, stored_times)))

        before = violations(times)
        waits = self.checker.waits(evidence, target, times)
        late = {wait.ended for wait in waits if wait.ended > wait.deadline}
        for answers in differences.slots_of(evidence, target).values():
            stored = {
                answer.number: times[answer.number] for answer in answers if answer.number in times
            }
            if stored and late.isdisjoint(stored.values()):
                much = {number: self.delayed(target, at) for number, at in stored.items()}
                yield Trial("late", "scrapes", violations(times | much) > before)
                slightly = {number: at + SLIGHTLY_LATE_S for number, at in stored.items()}
                yield Trial("slightly late", "scrapes", violations(times | slightly) > before)

    def delayed(self, target: int, at: float) -> float:
        timeline, until, counted = self.checker.timeline, at + LATE_S, at
        idle: list[Hit | Event] = [
            *timeline.during(at, math.inf, "endpoint away", "nobody can work")
        ]
        for unlisted in timeline.during(at, math.inf, "targets unlisted"):
            idle += timeline.pauses(unlisted, target)
        for hit in sorted(idle, key=lambda one: one.begin):
            if hit.begin < until and hit.end > counted:
                until += hit.end - max(hit.begin, counted)
                counted = hit.end
        return until

    def of_file(self, file: int) -> Iterator[Trial]:
        lines = {line: at for line, at in self.evidence.lines.items() if line[0] == file}
        stored = {
            line: copies for line, copies in self.evidence.stored_lines.items() if line in lines
        }
        evidence = dataclasses.replace(self.evidence, lines=lines)
        notices = self.comparison(evidence, differences.of_lines)
        for line in sorted(stored)[(self.first + file) % STRIDE :: STRIDE]:
            (labels, read_ns), arrival = next(iter(stored[line].items()))
            # The member reads the line again half a second later.
            doubled = stored[line] | {(labels, read_ns + 500_000_000): arrival}
            for fault, copies in (("lost", {}), ("doubled", doubled)):
                harmed = dataclasses.replace(evidence, stored_lines=stored | {line: copies})
                yield Trial(fault, "lines", notices(harmed))

    def of_spans(self) -> Iterator[Trial]:
        stored = self.evidence.stored_spans
        notices = self.comparison(self.evidence, differences.of_traces)
        for span in sorted(stored)[self.first :: STRIDE]:
            for fault, copies in (("lost", []), ("doubled", [*stored[span], stored[span][0]])):
                harmed = dataclasses.replace(self.evidence, stored_spans=stored | {span: copies})
                # It is no fault if a trace is not sampled whose error may have come after the decision.
                if copies or not differences.may_have_late_error(harmed, harmed.traces[span[0]]):
                    yield Trial(fault, "spans", notices(harmed))

    def comparison(
        self, evidence: Evidence, compare: Callable[[Evidence], Iterable[Difference]]
    ) -> Callable[[Evidence], bool]:
        """Returns a function that says whether other evidence has more violations of some kind than this one."""

        def violations(of: Evidence) -> collections.Counter[Harm]:
            charges = self.checker.charge(compare(of))
            return collections.Counter(
                charge.difference.harm for charge in charges if not charge.budget
            )

        before = violations(evidence)
        return lambda harmed: bool(violations(harmed) - before)


def without_stored(writes: list[Write], target: int, times: set[float]) -> list[Write]:
    """Returns the requests of a run in which no member has sent these scrapes of the target."""

    def without(write: Write) -> Write:
        rest = (one for one in write.samples if one.target != target or one.at not in times)
        return dataclasses.replace(write, samples=tuple(rest))

    return [without(write) for write in writes]
