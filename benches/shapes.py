#!/usr/bin/env python3
"""Measures the agent in the shapes that production has, and prints one table of ratios and goals.

    benches/shapes.py --alloy PROGRAM --before PROGRAM --prometheus PROGRAM --vmagent PROGRAM --jobs 3
    benches/shapes.py --alloy PROGRAM --scale 10 globs members

The peers are Prometheus 3.14 in agent mode, and vmagent 1.159 with cgo. The programs of a
scenario run side by side, with their defaults. Each scenario has its method in its file in shape/.
`catch-up` takes its outage and up to nine minutes more. By default, the others take two minutes
each, or less.

Each scenario checks that its samples or lines have arrived in order. If not, its rows are INVALID.
The exit code is 1 if a row is invalid or a goal is missed.

The benchmark needs root, because each scenario has namespaces of its own. It needs a temporary
folder on a real disk, and strace. Its first run installs a decoder for snappy from PyPI.
"""

import argparse
import concurrent.futures
import os
import pathlib
import resource
import signal
import subprocess
import sys
import tempfile
import time

sys.path.append(os.path.join(os.path.dirname(__file__), "../alloy-bin/tests/system"))

from lib import OPTIONS, fail, find
from lib.testing import LIMIT_S, STARTED, enter_namespaces, supervise
from lib.tools import restart_with

restart_with("shapes", ["cramjam==2.16.1"])

from shape import SCENARIOS
from shape.results import Result, print_results


def main() -> None:
    read_options()
    if OPTIONS.result:
        run_inside()
    names = [name for name in SCENARIOS if name in OPTIONS.scenarios]
    with concurrent.futures.ThreadPoolExecutor(OPTIONS.jobs) as pool:
        runs = {
            name: pool.submit(run_outside, name)
            for name in sorted(names, key=lambda name: SCENARIOS[name].turn)
        }
    results = {name: runs[name].result() for name in names}
    print_results(results)
    for peer in ("prometheus", "vmagent"):
        if path := getattr(OPTIONS, peer):
            print(f"{peer}: {version(path)}")
    print(f"scale {OPTIONS.scale}, {OPTIONS.jobs} at a time, {time.time() - STARTED:.0f} s")
    sys.exit(not all(result.is_good() for result in results.values()))


def run_outside(name: str) -> Result:
    """Runs a scenario as a process of its own."""
    begin = time.monotonic()
    with tempfile.TemporaryDirectory() as folder:
        path = pathlib.Path(folder, "result.json")
        flags = [
            f"--{flag.replace('_', '-')}={value}"
            for flag, value in vars(OPTIONS).items()
            if value and flag != "scenarios"
        ]
        ran = subprocess.run(
            [sys.executable, __file__, *flags, f"--result={path}", name],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        result = Result.load(path) if path.exists() else Result(faults=["it has not finished"])
    if ran.returncode:
        print(ran.stdout, file=sys.stderr)
    seconds, load = time.monotonic() - begin, os.getloadavg()[0]
    print(f"{name} has ended after {seconds:.0f} s, at a load of {load:.1f}", file=sys.stderr)
    # These rows are not lost if the whole run is interrupted.
    for row in result.rows:
        print("   ", *row.cells(), sep=" | ", file=sys.stderr)
    return result


def run_inside() -> None:
    """Runs the one scenario in namespaces, saves its result, and ends this process."""

    def run() -> None:
        signal.alarm(LIMIT_S * OPTIONS.scale + OPTIONS.warm + OPTIONS.mix_warm + 2 * OPTIONS.outage)
        result = SCENARIOS[OPTIONS.scenarios[0]].measure()
        result.save(OPTIONS.result)
        if result.faults:
            fail("; ".join(result.faults))

    # The first process of a namespace has the number 1.
    if os.getpid() != 1:
        enter_namespaces()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    sys.exit(supervise(run, "OK"))


def read_options() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("scenarios", nargs="*", help=f"some of {', '.join(SCENARIOS)}; by default all")
    add("--alloy", type=program, default="target/release/alloy", help="the agent")
    add("--before", type=program, help="an earlier agent, for the scenarios with log files")
    add("--prometheus", type=program, help="Prometheus 3")
    add("--vmagent", type=program, help="vmagent")
    add("--scale", type=positive, default=1, help="a factor for the size of each scenario")
    add("--warm", type=positive, default=80, help="seconds to adapt to a far store (80)")
    # Prometheus begins to scrape 5 s after its start, and the longest interval of the mix is 30 s.
    add("--mix-warm", type=positive, default=37, help="seconds before the mix is measured (37)")
    add("--outage", type=positive, default=600, help="seconds of the outage in catch-up (600)")
    add("--errors", type=percent, default=0, help="percent of requests that a far store fails (0)")
    add("--jobs", type=positive, default=1, help="scenarios that run at the same time")
    add("--result", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.parse_args(namespace=OPTIONS)

    OPTIONS.scenarios = OPTIONS.scenarios or list(SCENARIOS)
    for name in OPTIONS.scenarios:
        if name not in SCENARIOS:
            parser.error(f"there is no scenario {name}; choose from {', '.join(SCENARIOS)}")
        for flag in SCENARIOS[name].needs:
            if not getattr(OPTIONS, flag):
                parser.error(f"{name} needs --{flag}; give that, or name other scenarios")
    if "idle" in OPTIONS.scenarios and not find("strace"):
        parser.error("idle needs strace; install it, or name other scenarios")
    if OPTIONS.prometheus and "version 3." not in (said := version(OPTIONS.prometheus)):
        parser.error(f"--prometheus must be a Prometheus 3, but it says: {said}")


def version(path: str) -> str:
    said = subprocess.check_output([path, "--version"], stderr=subprocess.STDOUT, text=True)
    return said.partition("\n")[0].partition(" (")[0]


def percent(text: str) -> int:
    if not text.isdecimal() or int(text) >= 100:
        raise argparse.ArgumentTypeError(f"{text} is no whole number from 0 to 99")
    return int(text)


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("the number must be at least 1")
    return int(text)


def program(path: str) -> str:
    if not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"there is no program at {path}")
    return os.path.abspath(path)


if __name__ == "__main__":
    main()
