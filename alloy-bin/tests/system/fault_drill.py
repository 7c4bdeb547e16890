#!/usr/bin/env python3
"""A cluster under a random schedule of overlapping faults loses, doubles and delays only what docs/concepts/what-can-be-lost.md allows, and its members
report the losses that they can know. Each run also tests the checker with faults that it injects into the evidence.

The agents scrape targets that number their answers, read shared files with numbered lines, and receive a delta counter and traces in turn. The traces
are sampled and counted. Samples go to a real Prometheus with default settings. A seed takes one to two minutes. It fixes the schedule, but not the
timing within the agents.

  --seed SEED           one schedule, also by its name in drill/schedules.txt; a random one by default
  --seeds 1-30          many, side by side, with one line for each; also 3,7,12
  --jobs 4              how many of them run at a time
  --keep FOLDER         saves the logs and the evidence of each run there. A run that fails keeps them in any case
  --judge FOLDER        judges the saved evidence of one run again, without agents. It is a pickle, so use only your own
  --older PROGRAM       every second member is this agent. Only lost lines count then, because the other promises need all members
  --minutes 45          three members, also with sums for two tenants, get the faults of this seed and the following ones for that
                        time. One never restarts. Its memory, open files, threads and disk use have to end where
                        they began, and no line may be lost. Memory counts from the end of 10 further minutes of faults, which come first

The checker finds lost, doubled and reordered items, missing and false staleness markers, wrong reports of losses, and
targets whose newest stored sample is too old. It has to find 95 % of each kind of injected fault. Most budgets for pushed
data name no member, because the drill does not see the owner. A measured stall of the machine moves deadlines by its length,
and from 1.5 s on it counts as a stall of all members.

Four seeds at a time need about one free core. On an overloaded machine, scrapes come late or time out, which the checker reports
as missed slots or a false `up = 0`.
"""

import argparse
import collections
import contextlib
import itertools
import os
import pathlib
import pickle
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from drill import day, schedule
from drill.checker import Checker
from drill.differences import Harm
from drill.evidence import FILES, TARGETS, Event, Evidence
from drill.faults import Faults
from drill.members import LOGS, Member, make_network, sums_of_tenants
from drill.verdict import judge
from drill.world import World
from lib import OPTIONS, fail, main, members_agree, start, wait_until

# The sources go on for this time after the last fault, to show that the cluster has recovered.
AFTERMATH_S = 20
# The longest wait for data at the end. After a restart of all members, files can wait for a minute for one that does not return.
DELIVERY_S = 75
# The longest wait for anything but lines. A member that has started decides on its traces after 10 s.
DECISIONS_S = 15
EVIDENCE = "evidence.pickle"
PASSED = "OK: all faults have stayed within their budgets."


def test() -> None:
    seed = OPTIONS.seed or str(random.randrange(1_000_000))
    plan = schedule.draw(int(seed)) if seed.isdigit() else schedule.listed()[seed]
    if OPTIONS.minutes:
        plan = schedule.Schedule(day.FOUNDERS, [])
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
    if OPTIONS.minutes:
        return test_day(world, faults, int(seed), float(OPTIONS.minutes))
    try:
        faults.run(plan.faults)
        time.sleep(AFTERMATH_S)
        world.is_over, world.evidence.end = True, time.time()
        evidence = wait_for_delivery(world)
        (LOGS / EVIDENCE).write_bytes(pickle.dumps(evidence))
    finally:
        (LOGS / "requests.log").write_text("".join(world.notes))
        if OPTIONS.keep:
            shutil.copytree(LOGS, pathlib.Path(OPTIONS.keep, f"{seed}-{time.strftime('%H%M%S')}"))
    reasons = judge(evidence)
    faults.check_processes()
    if reasons:
        fail(f"seed {seed}: {', '.join(reasons)}")


def test_day(world: World, faults: Faults, seed: int, minutes: float) -> None:
    signal.alarm(int(60 * (minutes + day.FILLING_MINUTES)) + day.CALM_S + 900)
    reasons = day.run_day(world, faults, seed, minutes)
    world.is_over = True
    faults.check_processes()
    if reasons:
        fail(", ".join(reasons))


def set_up(plan: schedule.Schedule) -> World:
    LOGS.mkdir()
    make_network()
    programs = itertools.cycle([OPTIONS.alloy, OPTIONS.older or OPTIONS.alloy])
    more = sums_of_tenants() if OPTIONS.minutes else ""
    members = [Member(name, next(programs), more) for name in schedule.NAMES]
    founders = [member for member in members if member.name in plan.founders]
    evidence = Evidence(
        has_older_members=bool(OPTIONS.older),
        events=[Event("absent", (member.name,), 0) for member in members if member not in founders],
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


def wait_for_delivery(world: World) -> Evidence:
    """Waits until no log has old records, and nothing is missing that could still come. Returns the evidence."""
    while True:
        time.sleep(6)
        waited_s = time.time() - world.evidence.end
        members = [member for member in world.members if member.is_in_service]
        is_behind = any(member.total("alloy_wal_lag_seconds") > 5 for member in members)
        evidence = world.snapshot()
        harms = {
            charge.difference.harm
            for charge in Checker(evidence).check(evidence)
            if not charge.budget
        }
        may_come = is_behind or Harm.LINE_LOST in harms or (harms and waited_s < DECISIONS_S)
        if not may_come or waited_s > DELIVERY_S:
            return evidence


def judge_again(folder: pathlib.Path) -> int:
    """Judges the evidence of an earlier run by today's rules. Returns the exit code."""
    reasons = judge(pickle.loads((folder / EVIDENCE).read_bytes()))
    print(f"FAILED: {', '.join(reasons)}" if reasons else PASSED)
    return int(bool(reasons))


def run_many(seeds: str, jobs: int, arguments: list[str]) -> int:
    """Runs this script once for each seed. Returns the exit code."""
    names: list[str] = []
    for part in seeds.split(","):
        ends = re.fullmatch(r"(\d+)-(\d+)", part)
        names += map(str, range(int(ends[1]), int(ends[2]) + 1)) if ends else [part]
    with ThreadPoolExecutor(jobs) as threads:
        runs = list(threads.map(run_one, names, itertools.repeat(arguments)))
    totals: collections.Counter[str] = collections.Counter()
    for ran in runs:
        for count, what in re.findall(r"^total: (\d+) x (.*)", ran.stdout, re.MULTILINE):
            totals[what] += int(count)
    for what, count in totals.items():
        print(f"total: {count} x {what}")
    passed = sum(not ran.returncode for ran in runs)
    print(f"{passed} of {len(runs)} seeds have passed")
    return int(passed < len(runs))


def run_one(seed: str, arguments: list[str]) -> subprocess.CompletedProcess[str]:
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
    if "The machine may be too slow" in ran.stdout:
        outcome += "; the machine may be too slow"
    if stalls := sum(line.endswith(" s  machine stalled") for line in lines):
        outcome += f"; the machine stalled {stalls} times"
    print(f"seed {seed:3}  {time.time() - begin:3.0f} s  {outcome}", flush=True)
    return ran


if __name__ == "__main__":
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--seeds")
    parser.add_argument("--jobs", type=int, default=4)
    parser.add_argument("--judge", type=pathlib.Path)
    many, others = parser.parse_known_args()
    if many.judge:
        sys.exit(judge_again(many.judge))
    if many.seeds:
        sys.exit(run_many(many.seeds, many.jobs, others))
    main(
        test,
        PASSED,
        needs=["prometheus", "iptables", "nsenter"],
        seed="",
        older="",
        minutes="",
        keep="",
    )
