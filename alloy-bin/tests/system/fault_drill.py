#!/usr/bin/env python3
"""A cluster under a random schedule of overlapping faults loses and doubles only what docs/concepts/what-can-be-lost.md allows, and its members
report the losses that they can know.

The agents scrape targets that number their answers, read shared files with numbered lines, and receive a delta counter and traces in turn. The traces
are sampled and counted. Samples go to a real Prometheus with default settings. A seed takes one to two minutes. It fixes the schedule, but not the
timing within the agents.

  --seed 7              one schedule; a random one by default
  --seeds 1-30          many, side by side, with one line for each; also 3,7,12
  --jobs 4              how many of them run at a time
  --older PROGRAM       every second member is this agent. Only lost lines count then, because the other promises need all members
"""

import argparse
import collections
import contextlib
import itertools
import os
import pickle
import random
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from drill import allowed, checker, reported, schedule
from drill.checker import Difference
from drill.evidence import TARGETS, Event, Evidence
from drill.faults import Faults
from drill.members import LOGS, Member, make_network
from drill.world import FILES, World, clock
from lib import OPTIONS, fail, main, members_agree, start, wait_until

# The sources go on for this time after the last fault, to show that the cluster has recovered.
AFTERMATH_S = 8
# The longest wait for data at the end. After a restart of all members, files can wait for a minute for one that does not return.
DELIVERY_S = 75


def test() -> None:
    seed = int(OPTIONS.seed or random.randrange(1_000_000))
    plan = schedule.draw(seed)
    print(
        f"seed {seed}: {', '.join(plan.founders)} form the cluster",
        *plan.faults,
        sep="\n",
        flush=True,
    )
    # The drill needs little of the processors, but needs it in time. Without the right to this, it measures more stalls of the machine.
    with contextlib.suppress(PermissionError):
        os.nice(-15)
    world = set_up(plan)
    faults = Faults(world)
    faults.run(plan.faults)
    time.sleep(AFTERMATH_S)
    world.is_over, world.evidence.end = True, time.time()
    wait_for_delivery(world)
    verdicts = judge(world)
    verdicts += [
        (difference, None)
        for difference in judge_reports(world, [difference for difference, _ in verdicts])
    ]
    (LOGS / "evidence.pickle").write_bytes(pickle.dumps(world.evidence))
    report(world.evidence, verdicts)
    faults.check_processes()
    if violations := collections.Counter(
        difference.kind for difference, row in verdicts if not row
    ):
        fail(
            f"seed {seed}: "
            + ", ".join(f"{count} x {kind}" for kind, count in violations.most_common())
        )


def set_up(plan: schedule.Schedule) -> World:
    LOGS.mkdir()
    make_network()
    programs = itertools.cycle([OPTIONS.alloy, OPTIONS.older or OPTIONS.alloy])
    members = [
        Member(name, program) for name, program in zip(schedule.NAMES, programs, strict=False)
    ]
    founders = [member for member in members if member.name in plan.founders]
    evidence = Evidence(
        events=[Event("absent", (member.name,), 0) for member in members if member not in founders]
    )
    world = World(evidence, members)
    start(world.prometheus, *founders)
    members_agree(founders)
    wait_until(
        "every target and every file is stored",
        lambda: len(world.series("answer")) == TARGETS and len(evidence.stored_lines) == FILES,
    )
    for member in founders:
        member.is_in_service = True
    world.start_sources()
    time.sleep(2)
    evidence.begin = time.time()
    return world


def wait_for_delivery(world: World) -> None:
    """Waits until no log has old records, and nothing is missing that could still come."""
    time.sleep(5)
    while (waited_s := time.time() - world.evidence.end) < DELIVERY_S:
        if not any(
            member.total("alloy_wal_lag_seconds") > 5
            for member in world.members
            if member.is_in_service
        ):
            missing = {difference.kind for difference, row in judge(world) if not row} & (
                allowed.LOST | allowed.SPANS_LOST | {"line lost"}
            )
            if not missing or (waited_s > 20 and "line lost" not in missing):
                return
        time.sleep(4)


def judge(world: World) -> list[tuple[Difference, str | None]]:
    """Returns each difference with the row that allows it."""
    world.read_prometheus()
    with world.lock:
        found = checker.differences(world.evidence)
    verdicts = [(difference, allowed.reason(difference, world.evidence)) for difference in found]
    if OPTIONS.older:
        return [
            (difference, row if difference.kind == "line lost" else row or "a member is older")
            for difference, row in verdicts
        ]
    return verdicts


def judge_reports(world: World, found: list[Difference]) -> list[Difference]:
    """Returns where the losses that the members report differ from the real ones."""
    wrong: list[Difference] = []
    for member in world.members:
        if member.is_in_service and not OPTIONS.older:
            of_samples = 'prometheus.remote_write.store",component_path="/",fate="lost"'
            texts = ['fate="lost"', of_samples, f'{of_samples},reason="log_full"']
            lost, samples, without_room = (
                int(member.total("alloy_component_discarded_items_total", text)) for text in texts
            )
            own = reported.Report(
                member.name,
                member.total("process_start_time_seconds"),
                without_room,
                samples - without_room,
                lost - samples,
            )
            print(
                f"{member.name} reports as lost: {own.without_room} samples without room, {own.rejected} rejected, {own.others} others"
            )
            wrong += reported.differences(own, world.evidence, found)
    return wrong


def report(evidence: Evidence, verdicts: list[tuple[Difference, str | None]]) -> None:
    print(f"\nWhat happened (0 s is {clock(evidence.begin)} in the logs):")
    for event in sorted(evidence.events, key=lambda event: event.begin):
        if event.kind != "absent" and event.begin < evidence.end:
            print(
                f"{event.begin - evidence.begin:5.1f} to {event.end - evidence.begin:4.1f} s  {title(event)}"
            )
    spans = sum(len(trace.spans) for trace in evidence.traces)
    print(
        f"\nServed: {len(evidence.answers)} scrapes, {len(evidence.lines)} lines, {spans} spans, {len(evidence.deltas)} deltas"
    )
    for what, count in sorted(
        collections.Counter(
            f"{difference.kind} ({row})" for difference, row in verdicts if row
        ).items()
    ):
        print(f"allowed: {count} x {what}")
    (LOGS / "differences.log").write_text(
        "".join(
            f"{row or 'VIOLATION'}: {explain(evidence, difference)}\n"
            for difference, row in verdicts
        )
    )
    groups: dict[tuple[str, str], list[Difference]] = collections.defaultdict(list)
    for difference, row in verdicts:
        if not row:
            groups[difference.kind, difference.member].append(difference)
    for group in groups.values():
        print(f"VIOLATION: {explain(evidence, group[0])}")
        if len(group) > 1:
            print(
                f"    and {len(group) - 1} more of this kind and member, until {group[-1].at - evidence.begin:.1f} s"
            )
    if groups:
        print(
            "\nThe folder `logs` has the agents' logs, all differences (differences.log), each scrape and request (requests.log),"
        )
        print("and the checker's input (evidence.pickle).")


def explain(evidence: Evidence, difference: Difference) -> str:
    text = f"{difference.kind}: {difference.subject} at {difference.at - evidence.begin:.1f} s ({clock(difference.at)})"
    if difference.copies:
        text += ", by " + " and ".join(
            f"{copy.member} at {copy.at - evidence.begin:.1f} s" for copy in difference.copies
        )
    elif difference.member:
        text += f", {'last scraped by' if difference.kind == 'slot not scraped' else 'given to'} {difference.member}"
    near = [
        title(event)
        for event in evidence.events
        if event.kind != "absent" and event.covers(difference.at, 1, 3)
    ]
    return f"{text}; faults then: {', '.join(near) or 'none'}"


def title(event: Event) -> str:
    return " ".join([event.kind, *event.members])


def run_many(seeds: str, jobs: int, arguments: list[str]) -> int:
    """Runs this script once for each seed. Returns the exit code."""
    ranges = [[int(end) for end in part.split("-")] for part in seeds.split(",")]
    numbers = [seed for ends in ranges for seed in range(ends[0], ends[-1] + 1)]
    with ThreadPoolExecutor(jobs) as threads:
        passed = sum(threads.map(run_one, numbers, itertools.repeat(arguments)))
    print(f"{passed} of {len(numbers)} seeds have passed")
    return int(passed < len(numbers))


def run_one(seed: int, arguments: list[str]) -> bool:
    begin = time.time()
    ran = subprocess.run(
        [sys.executable, __file__, f"--seed={seed}", *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    lines = ran.stdout.splitlines()
    outcome = lines[-1].replace(f"seed {seed}: ", "")
    if ran.returncode:
        with tempfile.NamedTemporaryFile(
            "w", prefix=f"alloy-fault_drill-seed-{seed}-", suffix=".txt", delete=False
        ) as output:
            output.write(ran.stdout)
        outcome += f" ({output.name})"
    else:
        counts = [int(line.split()[1]) for line in lines if line.startswith("allowed: ")]
        outcome = f"OK, {sum(counts)} allowed differences" if outcome.startswith("OK") else outcome
    if stalls := sum(line.endswith(" s  machine stalled") for line in lines):
        outcome += f"; the machine stalled {stalls} times"
    print(f"seed {seed:3}  {time.time() - begin:3.0f} s  {outcome}", flush=True)
    return not ran.returncode


if __name__ == "__main__":
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--seeds")
    parser.add_argument("--jobs", type=int, default=4)
    many, others = parser.parse_known_args()
    if many.seeds:
        sys.exit(run_many(many.seeds, many.jobs, others))
    main(
        test,
        "OK: nothing else was lost or doubled.",
        needs=["prometheus", "iptables", "nsenter"],
        seed="",
        older="",
    )
