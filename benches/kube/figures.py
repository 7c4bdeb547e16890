"""CPU time and memory of programs, tables, and goals."""

import pathlib
import time
from collections.abc import Iterable, Sequence

from lib import FOLDER, Program, fail

MIB = 1 << 20


class Goals:
    """The goals that were missed so far."""

    def __init__(self) -> None:
        self.misses: list[str] = []

    def at_most(self, what: str, value: float, limit: float) -> None:
        verdict = "met" if value <= limit else "MISSED"
        print(f"{verdict:6}  {what}: {round(value, 2)} (at most {round(limit, 2)})", flush=True)
        if verdict != "met":
            self.misses.append(what)

    def conclude(self) -> None:
        """Fails if a goal was missed."""
        if not self.misses:
            return
        # A failure prints the logs in FOLDER, which would bury the results.
        (FOLDER / "logs").mkdir()
        for log in list(FOLDER.glob("*.log")):
            log.rename(FOLDER / "logs" / log.name)
        fail("these goals are missed: " + "; ".join(self.misses))


class Window:
    """The CPU time that programs have taken since this was created."""

    def __init__(self, programs: Iterable[Program]) -> None:
        self.begin = time.monotonic()
        self.before = {program: cpu_s(program) for program in programs}

    def seconds(self) -> float:
        return time.monotonic() - self.begin

    def cores(self, program: Program) -> float:
        return (cpu_s(program) - self.before[program]) / self.seconds()


def cpu_s(program: Program) -> float:
    program.is_alive()
    # This is the clock that clock_getcpuclockid(3) returns. /proc counts only hundredths.
    return time.clock_gettime(~program.process().pid << 3 | 2)


def memory_bytes(program: Program, field: str) -> int:
    """Returns a field of /proc/PID/status, such as VmRSS."""
    program.is_alive()
    status = pathlib.Path(f"/proc/{program.process().pid}/status").read_text()
    return int(status.partition(f"\n{field}:")[2].split()[0]) * 1024


def print_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> None:
    lines = [f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows)]
    print("", *lines, "", sep="\n", flush=True)
