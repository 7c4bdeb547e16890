"""A day in production, compressed: three members get the faults of one seed after the other, and one of them never restarts."""

import dataclasses
import itertools
import pathlib
import re
import time

from . import schedule
from .faults import Faults
from .members import Member
from .schedule import FOR_GOOD, OF_PROCESSES, Fault
from .world import TENANTS, World

FOUNDERS = schedule.NAMES[:3]
# A restart would hide what this member keeps.
SURVIVOR = FOUNDERS[0]
# The time without faults before the first measurement.
WARM_UP_S = 60
# The time without faults before the last measurement. Remote write keeps the series of a target that has gone for 15 minutes.
CALM_S = 930
# The number of series of span metrics. A load that grows would need more memory.
SPAN_GROUPS = 6


@dataclasses.dataclass(frozen=True)
class Usage:
    """What a member takes of the machine. The folders of refused data have a limit of their own, and do not count."""

    memory_mib: float
    open_files: int
    threads: int
    disk_mib: float

    @staticmethod
    def of(member: Member) -> "Usage":
        process = pathlib.Path(f"/proc/{member.process().pid}")
        status = dict(re.findall(r"(\w+):\s+(\d+)", (process / "status").read_text()))
        files = [path for path in member.volume.rglob("*") if "refused" not in path.parts]
        return Usage(
            round(int(status["RssAnon"]) / 1024, 1),
            len(list((process / "fd").iterdir())),
            int(status["Threads"]),
            round(sum(path.stat().st_blocks for path in files) / 2048, 1),
        )

    @staticmethod
    def least(member: Member) -> "Usage":
        """Returns the lowest values of 20 s, because requests, threads and segments come and go."""
        seen = []
        end = time.time() + 20
        while time.time() < end:
            # A file of the volume can vanish during a look.
            try:
                seen.append(dataclasses.astuple(Usage.of(member)))
            except FileNotFoundError:
                continue
            time.sleep(1)
        return Usage(*map(min, zip(*seen, strict=True)))

    def growth_since(self, first: "Usage") -> list[str]:
        """Returns the names of the values that have grown by more than chance. Each of the four WALs has segments of 1 MiB."""
        limits = Usage(
            1.25 * first.memory_mib, first.open_files + 4, first.threads + 2, first.disk_mib + 4
        )
        names = [field.name for field in dataclasses.fields(self)]
        return [name for name in names if getattr(self, name) > getattr(limits, name)]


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
    time.sleep(WARM_UP_S)
    first = Usage.least(survivor)
    print(f"at the beginning: {first}", flush=True)
    end = time.time() + 60 * minutes
    for seed in itertools.count(first_seed):
        if time.time() >= end:
            break
        since_s = time.time() - world.evidence.begin
        later = [dataclasses.replace(one, at_s=since_s + one.at_s) for one in faults_of(seed)]
        if later:
            faults.run(later)
        print(f"after seed {seed}: {Usage.least(survivor)}", flush=True)
    time.sleep(CALM_S)
    last = Usage.least(survivor)
    print(f"at the end: {last}", flush=True)
    reasons = [f"{name} has grown" for name in last.growth_since(first)]
    if world.tenants != set(TENANTS):
        reasons.append(f"the sums have arrived for the tenants {world.tenants}")
    with world.lock:
        due = {line for line, at in world.evidence.lines.items() if at < time.time() - 20}
        lost = due - world.evidence.stored_lines.keys()
    print(f"{len(lost)} of {len(due)} lines are lost")
    return [*reasons, "lines are lost"] if lost else reasons
