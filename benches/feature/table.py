"""The lines of the table, with their ratios and goals."""

import dataclasses
import math

from kube.figures import print_table
from shape.results import number

from .row import Note, Row, Size
from .trial import Figures

PEER_RATIO_MAX, PLAIN_RATIO_MAX = 0.5, 3
HEAD = ["row", "input", "CPU", "MiB", "CPU before", "MiB before", "peer", "its CPU", "its MiB"]
HEAD += ["to the peer", "plain path", "to the plain path", "goal"]


@dataclasses.dataclass
class Line:
    """One size of a row, with the figures of each program by its flag."""

    row: Row
    size: Size
    figures: dict[str, Figures]
    plain: Line | None = None

    def cpu(self, role: str = "alloy") -> float:
        return self.figures.get(role, Figures()).cpu_s_per_million

    def peer(self) -> str:
        return self.row.peer.role if self.row.peer and self.row.peer.role in self.figures else ""

    def to_peer(self) -> float:
        return self.cpu() / self.cpu(self.peer())

    def to_plain(self) -> float:
        return self.cpu() / self.plain.cpu() if self.plain else math.nan

    def excess(self) -> float:
        """Returns the judged ratio in parts of its goal, or NaN without one."""
        return self.to_peer() / PEER_RATIO_MAX if self.peer() else self.to_plain() / PLAIN_RATIO_MAX

    def faults(self) -> list[str]:
        return [f"{role}: {one.fault}" for role, one in self.figures.items() if one.fault]

    def verdict(self) -> str:
        if self.faults():
            return "INVALID"
        if math.isnan(self.excess()):
            return ""
        return "met" if self.excess() <= 1 else "MISSED"

    def is_good(self) -> bool:
        return self.verdict() in ("", "met")

    def cells(self) -> list[str]:
        def pair(role: str) -> list[str]:
            return [cell(self.cpu(role)), cell(self.figures.get(role, Figures()).memory_mib)]

        return [
            f"`{self.row.name}`",
            self.row.input(self.size).about,
            *pair("alloy"),
            *pair("before"),
            self.peer(),
            *pair(self.peer()),
            cell(self.to_peer()),
            f"`{self.row.plain}`" if self.row.plain else "is one",
            cell(self.to_plain()),
            self.verdict(),
        ]


def print_lines(lines: list[Line], notes: list[Note]) -> None:
    print("\nCPU is in seconds for a million items, and MiB is the peak of the resident size.")
    print_table(HEAD, [line.cells() for line in lines])
    if notes:
        print_table(["not timed here", "reason"], [[f"`{n.name}`", n.reason] for n in notes])
    missed = [line for line in lines if line.verdict() == "MISSED"]
    for line in sorted(missed, key=Line.excess, reverse=True):
        ratio = line.to_peer() if line.peer() else line.to_plain()
        other = line.peer() or line.row.plain
        print(f"- MISSED {line.row.name}, {line.size.name.lower()}: {ratio:.2f} times {other}")
    for line in lines:
        for fault in line.faults():
            print(f"- INVALID {line.row.name}, {line.size.name.lower()}: {fault}")


def cell(value: float) -> str:
    return "" if math.isnan(value) else number(value)
