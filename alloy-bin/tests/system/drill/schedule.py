"""From a seed, or from a name in `schedules.txt`, to a list of faults that overlap."""

import dataclasses
import pathlib
import random
import re

NAMES = ("anna", "bert", "carl", "dora", "emil")
# Faults begin within this time.
PERIOD_S = 28
FAULTS = 7
# What a member is given to stop and to start, before the next fault is planned for its process.
RESTART_S = 3

# For each kind: its weight, and its shortest and longest duration in seconds. Partitions can last longer than the isolation time of 15 s.
KINDS = {
    "kill": (4, 0, 8),
    "kill and lose the volume": (2, 0, 8),
    "kill for good": (1, 0, 0),
    "stop": (2, 0, 8),
    "stop and lose the volume": (2, 0, 6),
    "leave": (3, 0, 0),
    "join": (3, 0, 0),
    "stall": (3, 3, 10),
    "rolling restart": (5, 8, 8),
    "restart of all": (4, 1, 4),
    "full disk": (2, 8, 18),
    "cut off": (2, 5, 20),
    "split": (2, 5, 20),
    "targets unlisted": (1, 16, 24),
    "reload": (1, 0, 4),
    "reload with a new label": (2, 0, 8),
    "rotate the files": (2, 0, 0),
    "answers lost": (1, 2, 5),
    "discovery away": (2, 8, 18),
    "endpoint away": (1, 6, 18),
}
OF_NO_MEMBER = {"rotate the files", "answers lost", "discovery away", "endpoint away"}
OF_ALL_MEMBERS = {"rolling restart", "restart of all", "reload", "reload with a new label"}
FOR_GOOD = {"kill for good", "leave"}
LOSES_VOLUME = {"kill and lose the volume", "stop and lose the volume", *FOR_GOOD}
# A process suffers one of these at a time.
OF_PROCESSES = {"kill", "stop", "join", "stall", "rolling restart", "restart of all", *LOSES_VOLUME}
# These take a member out of work.
DISABLING = (OF_PROCESSES | {"full disk", "cut off", "targets unlisted"}) - {
    "join",
    "rolling restart",
    "restart of all",
    *FOR_GOOD,
}


@dataclasses.dataclass(frozen=True)
class Fault:
    kind: str
    at_s: float
    lasts_s: float
    members: tuple[str, ...]

    def overlaps(self, other: Fault) -> bool:
        return (
            self.at_s < other.at_s + other.lasts_s + RESTART_S
            and other.at_s < self.at_s + self.lasts_s + RESTART_S
        )

    def __str__(self) -> str:
        return f"{self.at_s:5.1f} s  {self.kind}{': ' if self.members else ''}{', '.join(self.members)}{f', for {self.lasts_s} s' if self.lasts_s else ''}"


@dataclasses.dataclass(frozen=True)
class Schedule:
    founders: tuple[str, ...]
    faults: list[Fault]


def listed() -> dict[str, Schedule]:
    """Returns the schedules of `schedules.txt` by their names. They have the form in which a run prints its schedule."""
    schedules = {}
    for text in pathlib.Path(__file__).with_name("schedules.txt").read_text().split("\n\n"):
        head, *lines = [line for line in text.splitlines() if not line.startswith("#")]
        name, founders = head.removesuffix(" form the cluster").split(": ")
        schedules[name] = Schedule(tuple(founders.split(", ")), [parse(line) for line in lines])
    return schedules


def parse(line: str) -> Fault:
    parts = re.fullmatch(r" *([\d.]+) s +([a-z ]+)(?:: ([a-z, ]+))?(?:, for ([\d.]+) s)?", line)
    if not parts or parts[2] not in KINDS:
        raise ValueError(f"this is no fault: {line}")
    at_s, kind, members, lasts_s = parts.groups()
    return Fault(
        kind, float(at_s), float(lasts_s or 0), tuple(members.split(", ") if members else ())
    )


def draw(seed: int) -> Schedule:
    """Returns the schedule of a seed. Three in four have an outage of the endpoints, because most faults are harmless without a backlog."""
    chance = random.Random(seed)
    founders = NAMES[: chance.choice((3, 4))]
    kinds = chance.choices(list(KINDS), [weight for weight, _, _ in KINDS.values()], k=20 * FAULTS)
    faults = (
        [
            Fault(
                "endpoint away",
                round(chance.uniform(0, PERIOD_S / 2), 1),
                chance.randint(10, 22),
                (),
            )
        ]
        if chance.random() < 0.75
        else []
    )
    present, newcomers = list(founders), list(NAMES[len(founders) :])
    for at_s in sorted(round(chance.uniform(0, PERIOD_S), 1) for _ in range(FAULTS)):
        while kinds:
            kind = kinds.pop()
            lasts_s = round(chance.uniform(*KINDS[kind][1:]), 1)
            fault = Fault(kind, at_s, lasts_s, victims(kind, present, newcomers, chance))
            if not fits(fault, faults, present):
                continue
            faults.append(fault)
            if kind == "join":
                present.append(newcomers.pop(0))
            if kind in FOR_GOOD:
                present.remove(fault.members[0])
            break
    return Schedule(founders, sorted(faults, key=lambda fault: fault.at_s))


def victims(
    kind: str, present: list[str], newcomers: list[str], chance: random.Random
) -> tuple[str, ...]:
    if kind in OF_NO_MEMBER:
        return ()
    if kind == "join":
        return tuple(newcomers[:1])
    if kind in OF_ALL_MEMBERS:
        return tuple(chance.sample(present, len(present)))
    return tuple(
        chance.sample(present, chance.randint(1, len(present) // 2) if kind == "split" else 1)
    )


def fits(fault: Fault, earlier: list[Fault], present: list[str]) -> bool:
    """Says whether the fault can be made, and leaves a member that can work."""
    if (fault.kind == "join" and not fault.members) or (
        fault.kind in FOR_GOOD and len(present) < 3
    ):
        return False
    meanwhile = [other for other in earlier if other.overlaps(fault)]
    for other in meanwhile:
        kinds = {fault.kind, other.kind}
        if len(kinds) == 1 and fault.kind not in OF_PROCESSES:
            return False
        # A volume that is being filled cannot be replaced, and an agent cannot start on a new one that is full.
        is_about_volume = "full disk" in kinds and bool(kinds & {"join", *LOSES_VOLUME})
        if set(fault.members) & set(other.members) and (kinds <= OF_PROCESSES or is_about_volume):
            return False
    disabled = {
        name
        for other in [fault, *meanwhile]
        if other.kind in DISABLING | FOR_GOOD
        for name in other.members
    }
    return bool(set(present) - disabled)
