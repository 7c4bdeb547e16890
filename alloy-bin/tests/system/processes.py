#!/usr/bin/env python3
"""The metrics of groups of processes beside Debian's process-exporter."""

import sys
import time

from lib import FOLDER, OPTIONS, Agent, Program, main, start, wait_until
from lib.databases import expect_lines, expect_same, write_file

# It has three threads and a child. It works once when its file appears, and then rests.
WORKER = """
import os, subprocess, sys, threading, time
while not os.path.exists("go"): time.sleep(0.05)
for number in range(2): threading.Thread(target=time.sleep, args=[900], name="rest").start()
child = subprocess.Popen(["sleep", "900"])
with open(sys.argv[1] + ".data", "wb") as file:
    file.write(b"x" * (8 << 20)); file.flush(); os.fsync(file.fileno())
    sum(range(5_000_000))
    open(sys.argv[1] + ".done", "w").close()
    time.sleep(900)
"""
WORKERS = [
    Program(
        f"worker-{name}", [sys.executable, "-c", WORKER, name], ready=str(FOLDER / f"{name}.done")
    )
    for name in ("web", "mail")
]
NAME = "{{.Username}}:{{.Matches.role}}:{{.Cgroups}}"
CONFIG = f"""prometheus.exporter.process "all" {{
  matcher {{ name = "{NAME}"; cmdline = ["(?s)threading.* (?P<role>[a-z]+)$"] }}
  matcher {{ exe = ["tail"] }}
}}"""
ONE = Agent("agent", CONFIG)
PEER = Program(
    "process-exporter",
    [
        "prometheus-process-exporter",
        "-web.listen-address=127.0.0.1:9256",
        f"-config.path={FOLDER}/names.yaml",
    ],
    9256,
)
# The original counts the main thread of a process twice in the last two.
LEFT_OUT = "(go|process|promhttp)_.*|namedprocess_scrape_partial_errors|namedprocess_namegroup_(states|threads_wchan)"


def page(agent: Agent = ONE) -> str:
    return agent.page("prometheus.exporter.process.all")


def slack(name: str, value: float) -> float:
    """The original leaves out what a thread has used before it has first seen it. Each page changes the shares of libraries."""
    return (
        float("inf")
        if "_thread_" in name and name.endswith("_total")
        else 0.05 * abs(value)
        if "memory" in name
        else 1e-9
    )


def test() -> None:
    names = f"process_names:\n- name: '{NAME}'\n  cmdline: ['(?s)threading.* (?P<role>[a-z]+)$']\n- exe: [tail]\n"
    write_file(FOLDER / "names.yaml", names)
    start(ONE, PEER)
    page()
    # The original knows the time of the boot only to a second, so it takes processes of its first second for old ones.
    time.sleep(1.5)
    idle = Program("idle", ["tail", "-f", "/dev/null"], ready=str(FOLDER))
    write_file(FOLDER / "go", "")
    start(idle, *WORKERS)
    pages = (page, lambda: PEER.get("/metrics"))
    expect_same("running processes", pages, LEFT_OUT, 60, slack)
    lines = [
        'namedprocess_namegroup_num_procs{groupname="root:web:.*"} 2$',
        'namedprocess_namegroup_states{groupname="root:web:.*",state="Sleeping"} 4$',
        'namedprocess_namegroup_cpu_seconds_total{groupname="root:mail:.*",mode="user"} 0\\.[0-9]*[1-9]',
    ]
    expect_lines("the workers", page(), *lines)
    idle.kill()
    expect_same("an ended process", pages, LEFT_OUT, 60, slack)
    # The agent of another user cannot read all files of these processes.
    stranger = Agent("stranger", CONFIG)
    stranger.storage.mkdir(mode=0o777)
    stranger.storage.chmod(0o777)
    program = write_file(
        FOLDER / "as-nobody",
        f'#!/bin/sh\nexec 9<{OPTIONS.alloy}\nexec setpriv --reuid=nobody --regid=nogroup --clear-groups /proc/self/fd/9 "$@"\n',
    )
    program.chmod(0o755)
    stranger.program = str(program)
    start(stranger)
    expect_lines(
        "without privileges", page(stranger), lines[0], "namedprocess_scrape_partial_errors [1-9]"
    )
    wait_until("the log names the cause", lambda: "Permission Denied" in stranger.said())


if __name__ == "__main__":
    main(test, "OK: the same series with the same values.", ["prometheus-process-exporter"])
