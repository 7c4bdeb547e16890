"""Prints what a run has cost, and says why it fails."""

import collections

from .budgets import Budget
from .checker import Charge, Checker
from .differences import Difference, Harm, slots_of
from .evidence import TARGETS, Evidence, clock
from .injection import FOUND_MIN, Injector

# The violations of one kind that are printed.
SHOWN_MAX = 8


def judge(evidence: Evidence) -> list[str]:
    """Prints the report of a run. Returns the reasons why it fails."""
    checker = Checker(evidence)
    charges = checker.check(evidence)
    print_events(evidence)
    print_totals(evidence, charges)
    print_margins(evidence, checker, charges)
    violations: dict[Harm, list[Difference]] = collections.defaultdict(list)
    for charge in charges:
        harm = charge.difference.harm
        if not charge.budget and (harm == Harm.LINE_LOST or not evidence.has_older_members):
            violations[harm].append(charge.difference)
    for group in violations.values():
        for difference in group[:SHOWN_MAX]:
            print(f"VIOLATION: {explain(evidence, difference)}")
    reasons = [f"{len(group)} x {harm}" for harm, group in violations.items()]
    return reasons if evidence.has_older_members else reasons + test_checker(evidence, checker)


def print_events(evidence: Evidence) -> None:
    print(f"\nWhat happened (0 s is {clock(evidence.begin)} in the logs):")
    for event in sorted(evidence.events, key=lambda event: event.begin):
        if event.kind != "absent" and event.begin < evidence.end:
            begin_s, end_s = event.begin - evidence.begin, event.end - evidence.begin
            print(f"{begin_s:5.1f} to {end_s:4.1f} s ", event.kind, *event.members)


def print_totals(evidence: Evidence, charges: list[Charge]) -> None:
    """Prints the numbers of items, whether a budget covers them or not."""
    totals = {
        "slot": sum(len(slots_of(evidence, target)) for target in range(TARGETS)),
        "line": len(evidence.lines),
        "span": sum(len(trace.spans) for trace in evidence.traces),
        "delta": len(evidence.deltas),
        "request refused by Prometheus": sum(not write.is_taken for write in evidence.writes),
        "item reported as lost": sum(sum(report.lost.values()) for report in evidence.reports),
        **collections.Counter(str(charge.difference.harm) for charge in charges),
    }
    print()
    for what, count in totals.items():
        print(f"total: {count} x {what}")


def print_margins(evidence: Evidence, checker: Checker, charges: list[Charge]) -> None:
    spent: dict[Budget, collections.Counter[int | None]] = collections.defaultdict(
        collections.Counter
    )
    for charge in charges:
        if charge.budget:
            spent[charge.budget][charge.difference.key] += 1
    for budget, keys in spent.items():
        share = "" if None in keys else f", for one key up to {max(keys.values())}"
        print(
            f"budget: {checker.causes[budget]}: {keys.total()} x {budget.harm}{share} of {budget.items}"
        )
    times = evidence.stored_times()
    waits = [wait for target in range(TARGETS) for wait in checker.waits(evidence, target, times)]
    age_s = max(wait.ended - wait.newest for wait in waits)
    margin_s = min(wait.deadline - wait.ended for wait in waits)
    print(
        f"age: a newest sample was up to {age_s:.1f} s old; the least margin to a deadline was {margin_s:.1f} s"
    )


def test_checker(evidence: Evidence, checker: Checker) -> list[str]:
    injector, reasons = Injector(evidence, checker), []
    trials = injector.trials()
    for fault in ("lost", "doubled", "late", "slightly late"):
        tried = collections.Counter(trial.signal for trial in trials if trial.fault == fault)
        found = collections.Counter(
            trial.signal for trial in trials if trial.fault == fault and trial.is_found
        )
        part = found.total() / max(1, tried.total())
        signals = ", ".join(
            f"{found[signal]} of {count} {signal}" for signal, count in tried.items()
        )
        print(f"injected: {part:.1%} of the {fault} items are found: {signals}")
        if part < FOUND_MIN and fault != "slightly late":
            reasons.append(f"the checker finds only {part:.1%} of the {fault} items")
    if injector.unnoticed_outages():
        reasons.append("the checker accepts the loss of all samples of an outage")
    return reasons


def explain(evidence: Evidence, difference: Difference) -> str:
    steps = [
        f"{step.member} at {step.at - evidence.begin:.1f} s".strip() for step in difference.steps
    ]
    shown = steps if len(steps) <= 4 else [steps[0], "...", steps[-1]]
    return f"{difference.harm}: {difference.subject}: {', '.join(shown)} ({clock(difference.steps[0].at)})"
