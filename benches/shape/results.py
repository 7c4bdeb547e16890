"""The rows that a scenario gives, and their table."""

import dataclasses
import json
import math
import pathlib

from kube.figures import print_table


@dataclasses.dataclass
class Row:
    """A figure of this agent. `goal` limits its ratio to the peer's, or itself without a peer."""

    figure: str
    ours: float
    peer: str = ""
    theirs: float = 0
    goal: float | None = None

    def judged(self) -> float:
        if not self.peer:
            return self.ours
        return self.ours / self.theirs if self.theirs else math.nan

    def is_met(self) -> bool:
        # NaN meets no goal.
        return self.goal is None or self.judged() <= self.goal

    def cells(self) -> list[str]:
        has_ratio = self.peer and math.isfinite(self.ours + self.theirs + self.judged())
        return [
            self.figure,
            number(self.ours),
            f"{self.peer}: {number(self.theirs)}" if self.peer else "",
            f"{self.judged():.2f}" if has_ratio else "",
            "" if self.goal is None else f"at most {self.goal:g}",
        ]


@dataclasses.dataclass
class Result:
    """The rows of a scenario, and each way in which a program has not done its work."""

    work: str = ""
    rows: list[Row] = dataclasses.field(default_factory=list)
    faults: list[str] = dataclasses.field(default_factory=list)

    @staticmethod
    def load(path: pathlib.Path) -> Result:
        saved = json.loads(path.read_text())
        return Result(saved["work"], [Row(**row) for row in saved["rows"]], saved["faults"])

    def save(self, path: pathlib.Path) -> None:
        path.write_text(json.dumps(dataclasses.asdict(self)))

    def is_good(self) -> bool:
        return not self.faults and all(row.is_met() for row in self.rows)

    def verdict(self, row: Row) -> str:
        if self.faults:
            return "INVALID"
        if row.goal is None:
            return ""
        return "met" if row.is_met() else "MISSED"


def print_results(results: dict[str, Result]) -> None:
    print_table(
        ["work", "figure", "this agent", "compared with", "ratio", "goal", "verdict"],
        [
            ["" if index else f"`{name}`: {result.work}", *row.cells(), result.verdict(row)]
            for name, result in results.items()
            for index, row in enumerate(result.rows)
        ],
    )
    for name, result in results.items():
        for fault in result.faults:
            print(f"INVALID {name}: {fault}")


def number(value: float) -> str:
    if math.isinf(value):
        return "not in time"
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
