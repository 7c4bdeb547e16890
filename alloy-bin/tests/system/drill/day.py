"""A day in production, compressed: three members get the faults of one seed after the other, and one of them never restarts."""

import dataclasses
import itertools
import time
from collections.abc import Iterator

from . import schedule
from .faults import Faults
from .schedule import FOR_GOOD, OF_PROCESSES, Fault
from .usage import Usage
from .world import TENANTS, World

FOUNDERS = schedule.NAMES[:3]
# A restart would hide what this member keeps.
SURVIVOR = FOUNDERS[0]
# The time without faults before the first measurement.
WARM_UP_S = 60
# The time of faults before memory is first measured. A new process has empty caches, and few threads in its pools. Both have limits.
FILLING_MINUTES = 10
# The time without faults before the last measurement. Remote write keeps the series of a target that has gone for 15 minutes.
CALM_S = 930
# The number of series of span metrics. A load that grows would need more memory.
SPAN_GROUPS = 6


def faults_of(seed: int) -> list[Fault]:
    """Returns those faults of a seed that keep the three members, and the process of the survivor."""
    faults = []
    for fault in schedule.draw(seed).faults:
        ends_process = fault.kind in OF_PROCESSES - {"stall"}
        allowed = FOUNDERS[1:] if ends_process else FOUNDERS
        members = tuple(name for name in fault.members if name in allowed)
        if fault.kind not in {"join", *FOR_GOOD} and (members or not fault.members):
            faults.append(dataclasses.replace(fault, members=members))
    return faults


def run_day(world: World, faults: Faults, first_seed: int, minutes: float) -> list[str]:
    """Makes faults for this time. Returns the reasons why the day fails. The checker would need too long for its evidence."""
    survivor, world.span_groups = faults.members[SURVIVOR], SPAN_GROUPS
    pid, volume = survivor.process().pid, survivor.volume
    time.sleep(WARM_UP_S)
    first = Usage.least(pid, volume)
    print(f"at the beginning: {first}", flush=True)
    seeds = itertools.count(first_seed)
    run_seeds(world, faults, seeds, FILLING_MINUTES)
    time.sleep(WARM_UP_S)
    first = dataclasses.replace(first, memory_mib=Usage.least(pid, volume).memory_mib)
    print(f"with the memory after the first faults: {first}", flush=True)
    run_seeds(world, faults, seeds, minutes)
    time.sleep(CALM_S)
    last = Usage.least(pid, volume)
    print(f"at the end: {last}", flush=True)
    reasons = [f"{name} has grown" for name in last.growth_since(first)]
    if world.tenants != set(TENANTS):
        reasons.append(f"the sums have arrived for the tenants {world.tenants}")
    with world.lock:
        due = {line for line, at in world.evidence.lines.items() if at < time.time() - 20}
        lost = due - world.evidence.stored_lines.keys()
    print(f"{len(lost)} of {len(due)} lines are lost")
    return [*reasons, "lines are lost"] if lost else reasons


def run_seeds(world: World, faults: Faults, seeds: Iterator[int], minutes: float) -> None:
    survivor, end = faults.members[SURVIVOR], time.time() + 60 * minutes
    while time.time() < end:
        seed, since_s = next(seeds), time.time() - world.evidence.begin
        later = [dataclasses.replace(one, at_s=since_s + one.at_s) for one in faults_of(seed)]
        if later:
            faults.run(later)
        usage = Usage.least(survivor.process().pid, survivor.volume)
        print(f"after seed {seed}: {usage}", flush=True)
