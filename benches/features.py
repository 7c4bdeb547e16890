#!/usr/bin/env python3
"""Times each component, each stage of loki.process and the commands, and prints one table.

    benches/features.py --alloy PROGRAM --before PROGRAM --collector PROGRAM --vmagent PROGRAM
    benches/features.py --alloy PROGRAM stage.regex 'otelcol.processor.*'

Each row has a small and a large input, which come from `--seed`. The programs of a row get the same
input side by side. The first tenth of it warms a program up, and the CPU time until its arrival is
subtracted. A row is INVALID if the expected items do not arrive, or lack the sign of its work.

The goal is half of the peer's CPU time. Without a peer, it is three times that of the row's plain
path, which then runs, too. The exit code is 1 if a row is invalid or a goal is missed.

The benchmark needs root, because it has namespaces of its own, and a temporary folder on a real
disk. Its first run installs a decoder for snappy from PyPI.
"""

import argparse
import concurrent.futures
import fnmatch
import os
import signal
import sys
import time

sys.path.append(os.path.join(os.path.dirname(__file__), "../alloy-bin/tests/system"))

from lib import OPTIONS
from lib.testing import STARTED, enter_namespaces, supervise
from lib.tools import restart_with

restart_with("shapes", ["cramjam==2.16.1"])

from feature import NOTES, ROWS
from feature.row import Row, Size
from feature.sink import serve_sinks
from feature.table import Line, print_lines
from feature.trial import measure
from shapes import positive, program


def main() -> None:
    read_options()
    # The first process of a namespace has the number 1.
    if os.getpid() != 1:
        enter_namespaces()
    lines: list[Line] = []
    code = supervise(lambda: lines.extend(run_rows()), "All rows have run.")
    print_lines(lines, [note for note in NOTES if is_chosen(note.name)])
    print(f"seed {OPTIONS.seed}, scale {OPTIONS.scale:g}, {time.time() - STARTED:.0f} s")
    sys.exit(code or not all(line.is_good() for line in lines))


def run_rows() -> list[Line]:
    # Each wait has its own limit, and the whole run grows with --scale.
    signal.alarm(0)
    serve_sinks()
    plain = {row.plain for row in ROWS if is_chosen(row.name)}
    rows = [row for row in ROWS if is_chosen(row.name) or row.name in plain]
    with concurrent.futures.ThreadPoolExecutor(OPTIONS.jobs) as pool:
        lines = list(pool.map(lambda pair: run_row(*pair), [(r, s) for r in rows for s in Size]))
    by_name = {(line.row.name, line.size): line for line in lines}
    for line in lines:
        line.plain = by_name[line.row.plain, line.size] if line.row.plain else None
    return lines


def run_row(row: Row, size: Size) -> Line:
    """Runs the programs of a row side by side."""
    roles = ["alloy", "before", *([row.peer.role] if row.peer else [])]
    with concurrent.futures.ThreadPoolExecutor(len(roles)) as pool:
        runs = {r: pool.submit(measure, row, size, r) for r in roles if getattr(OPTIONS, r)}
    line = Line(row, size, {role: run.result() for role, run in runs.items()})
    # These figures are not lost if the whole run is interrupted.
    sys.stderr.write(" | ".join(line.cells()[:-3] + line.faults()) + "\n")
    return line


def is_chosen(name: str) -> bool:
    return not OPTIONS.rows or any(matches(name, pattern) for pattern in OPTIONS.rows)


def matches(name: str, pattern: str) -> bool:
    return fnmatch.fnmatchcase(name, pattern) or name.startswith(f"{pattern}/")


def read_options() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("rows", nargs="*", help="names of rows, or globs; by default all")
    add("--alloy", type=program, default="target/release/alloy", help="the agent")
    add("--before", type=program, help="an earlier agent")
    add("--collector", type=program, help="the OpenTelemetry Collector of `.ci/build otelcol`")
    add("--vmagent", type=program, help="vmagent as it is released, with cgo")
    add("--seed", type=int, default=1, help="the seed of all inputs (1)")
    add("--scale", type=float, default=1, help="a factor for the number of items, such as 0.1")
    add("--jobs", type=positive, default=4, help="rows that run at the same time (4)")
    add("--patience", type=positive, default=60, help="seconds to wait for the items of a row (60)")
    parser.parse_args(namespace=OPTIONS)
    names = [row.name for row in ROWS] + [note.name for note in NOTES]
    for pattern in OPTIONS.rows:
        if not any(matches(name, pattern) for name in names):
            parser.error(f"there is no row {pattern}; choose from {', '.join(names)}")


if __name__ == "__main__":
    main()
