#!/usr/bin/env python3
"""The CPU time and the memory of four exporters beside their originals: benches/exporters.py --alloy AGENT

Each case runs at a usual size and at ten times that. Both programs are asked for their pages in turn, without compression. The memory is the peak
of the resident size; that of the agent is also given without what an agent with no component takes. It needs root, Debian's postgresql, redis-server
and the three exporters, and a statsd_exporter on the PATH. --cases names some of postgres, redis, process and statsd.
"""

import pathlib
import socket
import sys
import time
from collections.abc import Callable

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "alloy-bin/tests/system"))

from lib import FOLDER, OPTIONS, Agent, Program, fail, find, main, run, say, start
from lib.databases import Postgres, Redis, write_file

SCRAPES = 12
SLEEPERS = """
import os, sys, threading, time
for number in range(int(sys.argv[1])):
    if not os.fork():
        for _ in range(4 if number % 5 == 0 else 0): threading.Thread(target=time.sleep, args=[900]).start()
        time.sleep(900)
open(sys.argv[2], "w").close()
time.sleep(900)
"""


def cpu_s(program: Program) -> float:
    """Returns the time of all threads that run now, which the kernel counts in nanoseconds, or of the process if that is more."""
    folder = pathlib.Path(f"/proc/{program.process().pid}")
    fields = (folder / "stat").read_text().rsplit(")", 1)[1].split()
    threads = sum(int(path.read_text().split()[0]) for path in folder.glob("task/*/schedstat"))
    return max(threads / 1e9, (int(fields[11]) + int(fields[12])) / 100)


def peak_mb(program: Program) -> float:
    lines = pathlib.Path(f"/proc/{program.process().pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM")) / 1000


def compare(case: str, arguments: str, peer: Program, send: Callable[[int], object] = int) -> None:
    """Runs an agent beside the original. Before each page, `send` gets 0 for the agent and 1 for the original."""
    name = f"prometheus.exporter.{case.split(',')[0]}"
    agent, empty = (
        Agent(f"agent-{time.monotonic_ns()}", f'{name} "a" {{\n{arguments}\n}}'),
        Agent(f"empty-{time.monotonic_ns()}", ""),
    )
    start(agent, peer, empty)
    pages: list[Callable[[], str]] = [lambda: agent.page(f"{name}.a"), lambda: peer.get("/metrics")]
    series = [sum(not line.startswith("#") for line in page().splitlines()) for page in pages]
    before = [cpu_s(agent), cpu_s(peer)]
    for _ in range(SCRAPES):
        for side, page in enumerate(pages):
            send(side)
            series[side] = sum(not line.startswith("#") for line in page().splitlines())
    ours, theirs = (
        (cpu_s(one) - begun) * 1000 / SCRAPES
        for one, begun in zip((agent, peer), before, strict=True)
    )
    memory = f"{peak_mb(agent):.0f} ({peak_mb(agent) - peak_mb(empty):.0f}) | {peak_mb(peer):.0f}"
    say(
        f"| {case} | {series[0]} | {series[1]} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.2f} | {memory} |"
    )
    for program in (agent, peer, empty):
        program.kill()


def postgres(scale: int) -> None:
    server = Postgres(f"postgres-{scale}", 5432)
    server.create()
    start(server)
    tables = "".join(
        f"CREATE TABLE t{number} (id int PRIMARY KEY);" for number in range(100 * scale)
    )
    server.sql(f"ALTER ROLE postgres PASSWORD 'secret'; {tables}")
    source = "postgresql://postgres:secret@127.0.0.1:5432/postgres?sslmode=disable"
    command = ["prometheus-postgres-exporter", "--web.listen-address=127.0.0.1:9187"]
    peer = Program("postgres_exporter", command, 9187, environment={"DATA_SOURCE_NAME": source})
    compare(f"postgres, {100 * scale} tables", f'data_source_names = ["{source}"]', peer)
    server.stop()


def redis(scale: int) -> None:
    server = Redis("redis", 6379)
    start(server)
    run("redis-benchmark", "-n", 200, "-q")
    server.ask("".join(f"RPUSH queue:{number} a b\n" for number in range(100 * scale)))
    command = [
        "prometheus-redis-exporter",
        "--web.listen-address=127.0.0.1:9121",
        "--redis.addr=127.0.0.1:6379",
        "--check-keys=queue:*",
    ]
    arguments = 'redis_addr = "127.0.0.1:6379"; check_keys = ["queue:*"]'
    compare(f"redis, {100 * scale} keys", arguments, Program("redis_exporter", command, 9121))
    server.stop()


def process(scale: int) -> None:
    """The processes of the smaller size stay for the larger one."""
    done = FOLDER / f"sleepers-{scale}"
    start(
        Program(
            "sleepers",
            [sys.executable, "-c", SLEEPERS, 100 if scale == 1 else 900, done],
            ready=str(done),
        )
    )
    names = write_file(
        FOLDER / "names.yaml", "process_names:\n- name: '{{.Comm}}'\n  cmdline: ['.+']\n"
    )
    command = [
        "prometheus-process-exporter",
        "-web.listen-address=127.0.0.1:9256",
        f"-config.path={names}",
    ]
    arguments = 'matcher { name = "{{.Comm}}"; cmdline = [".+"] }'
    compare(
        f"process, {100 * scale} processes", arguments, Program("process-exporter", command, 9256)
    )


def statsd(scale: int) -> None:
    """Each page follows ten samples of each series. A fifth of them are timers, and a packet has ten lines."""
    kinds = ["1|c", "2|c", "1|c", "7|g", "{}|ms"]
    lines = [
        f"shop.part{number % 50}.value{number % 5}:{kinds[number % 5].format(turn * 37 + number % 90)}|#path:/p/{number},env:test"
        for turn in range(10)
        for number in range(1000 * scale)
    ]
    packets = ["\n".join(lines[at : at + 10]).encode() for at in range(0, len(lines), 10)]
    sender = socket.socket(type=socket.SOCK_DGRAM)

    def send(side: int) -> None:
        for number, packet in enumerate(packets):
            sender.sendto(packet, ("127.0.0.1", 9125 + side))
            if number % 20 == 0:
                time.sleep(0.001)

    command = [
        "statsd_exporter",
        "--web.listen-address=127.0.0.1:9102",
        "--statsd.listen-udp=127.0.0.1:9126",
        "--statsd.listen-tcp=",
    ]
    arguments = 'listen_udp = "127.0.0.1:9125"; listen_tcp = ""'
    compare(
        f"statsd, {len(lines)} lines", arguments, Program("statsd_exporter", command, 9102), send
    )


def measure() -> None:
    cases = {case.__name__: case for case in (postgres, redis, statsd, process)}
    say(
        "| case | series | original | ms a page | original | ratio | MB (the component's) | original |"
    )
    for name in OPTIONS.cases.split(","):
        if name == "statsd" and not find("statsd_exporter"):
            fail("there is no statsd_exporter; ALLOY_TEST_STATSD_EXPORTER can name the program")
        for scale in (1, 10):
            cases[name](scale)


if __name__ == "__main__":
    main(measure, "", cases="postgres,redis,statsd,process")
