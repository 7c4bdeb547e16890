#!/usr/bin/env python3
"""Five real agents share targets of skewed sizes; one joins, one leaves, one is killed. Everything runs on loopback.

    benches/cluster.py --alloy target/release/alloy --targets 50000

The targets count their requests, so balance and slots are measured outside the agents. One further agent scrapes the same targets
alone during the first phase, for the comparison of CPU time, and another one a fifth of them. The exit code is 1 if a goal is missed. With the default interval the
run takes eight minutes.

The script prints the missed and repeated scrapes, the time of the takeover, and the load of the busiest member.
"""

import argparse
import asyncio
import collections
import dataclasses
import functools
import gzip
import json
import os
import pathlib
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request

from slots import count_slots

BUSIEST_MAX, TAKEOVER_S_MAX, CPU_RATIO_MAX = 1.10, 3.0, 1.3
# The agents without a cluster.
ALONE, FIFTH = "alone", "alone-fifth"
# The series that an agent adds to each scrape.
OWN_SERIES = 5
REQUEST = re.compile(rb"GET /(\d+)\?member=([\w-]+) ")
LENGTH = re.compile(rb"(?i)content-length: *(\d+)")
CONFIG = """
discovery.file "all" {{
    files = [sys.env("TARGETS")]
}}
prometheus.scrape "all" {{
    targets         = discovery.file.all.targets
    params          = {{ member = [sys.env("MEMBER")] }}
    scrape_interval = "{interval}s"
    scrape_timeout  = "{interval}s"
    forward_to      = [prometheus.remote_write.store.receiver]
    clustering {{
        enabled = true
    }}
}}
prometheus.remote_write "store" {{
    endpoint {{
        url = "http://127.0.0.1:{port}/api/v1/write"
    }}
}}
"""


@functools.cache
def answer(series: int) -> bytes:
    lines = (
        f'requests_{number % 50}_total{{path="/{number // 50}",code="200"}} {number}\n'
        for number in range(series)
    )
    body = gzip.compress("".join(lines).encode(), 1)
    head = (
        "HTTP/1.1 200 OK\r\ncontent-type: text/plain; version=0.0.4\r\ncontent-encoding: gzip\r\n"
    )
    return f"{head}content-length: {len(body)}\r\n\r\n".encode() + body


class Site:
    """All targets, and an endpoint that discards what it gets. The sizes follow Zipf's law."""

    def __init__(self, targets: int) -> None:
        self.series = [10 + 2 * targets // rank for rank in range(1, targets + 1)]
        self.answers = [answer(series) for series in self.series]
        # The times of the members' requests, and the member that asked last.
        self.times: list[list[float]] = [[] for _ in self.series]
        self.scrapers = [""] * targets
        self.requests_alone = 0
        loop = asyncio.new_event_loop()
        server = loop.run_until_complete(
            loop.create_server(lambda: Connection(self), "127.0.0.1", 0, backlog=4096)
        )
        self.port: int = server.sockets[0].getsockname()[1]
        threading.Thread(target=loop.run_forever, daemon=True).start()

    def handle(self, head: bytes) -> bytes:
        request = REQUEST.match(head)
        if not request:
            return b"HTTP/1.1 204 No Content\r\n\r\n"
        target, member = int(request[1]), request[2].decode()
        if member == ALONE:
            self.requests_alone += 1
        elif member != FIFTH:
            self.times[target].append(time.monotonic())
            self.scrapers[target] = member
        return self.answers[target]

    def loads(self) -> collections.Counter[str]:
        """Returns the samples of each member in one interval."""
        loads: collections.Counter[str] = collections.Counter()
        for member, series in zip(self.scrapers, self.series, strict=True):
            loads[member] += series + OWN_SERIES
        return loads


class Connection(asyncio.Protocol):
    """Just enough of HTTP/1.1 for the agents."""

    def __init__(self, site: Site) -> None:
        self.site, self.received = site, bytearray()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.WriteTransport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.received += data
        while (end := self.received.find(b"\r\n\r\n")) >= 0:
            head = bytes(self.received[:end])
            length = LENGTH.search(head)
            end += 4 + (int(length[1]) if length else 0)
            if len(self.received) < end:
                return
            del self.received[:end]
            self.transport.write(self.site.handle(head))


class Agent:
    """A running agent. It joins the given ones, unless it works alone."""

    def __init__(
        self,
        name: str,
        program: str,
        folder: pathlib.Path,
        others: list[Agent],
        flags: tuple[str, ...] = (),
    ) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.name, self.address = name, f"127.0.0.1:{free.getsockname()[1]}"
        command = [
            program,
            "run",
            f"{folder}/config.alloy",
            f"--storage.path={folder}/{name}",
            f"--server.http.listen-addr={self.address}",
            *flags,
        ]
        if name not in (ALONE, FIFTH):
            addresses = ",".join(other.address for other in others)
            command += [
                "--cluster.enabled",
                f"--cluster.node-name={name}",
                f"--cluster.join-addresses={addresses}",
            ]
        self.log = folder / f"{name}.log"
        targets = folder / ("fifth.json" if name == FIFTH else "targets.json")
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                command,
                stdout=log,
                stderr=log,
                env={**os.environ, "MEMBER": name, "TARGETS": str(targets)},
            )

    def metric(self, name: str) -> float:
        """Returns the sum of a metric's series; 0 if the agent does not answer yet."""
        if self.process.poll() is not None:
            sys.exit(f"{self.name} has ended:\n{self.log.read_text()[-2000:]}")
        try:
            with urllib.request.urlopen(f"http://{self.address}/metrics", timeout=10) as response:
                page = response.read().decode()
        except OSError:
            return 0
        return sum(float(value) for value in re.findall(rf"(?m)^{name}(?:{{.*}})? (\S+)$", page))

    def cpu_s(self) -> float:
        fields = (
            pathlib.Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        )
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def memory_mib(self) -> float:
        return (
            int(pathlib.Path(f"/proc/{self.process.pid}/statm").read_text().split()[1])
            * os.sysconf("SC_PAGESIZE")
            / 2**20
        )


@dataclasses.dataclass
class Phase:
    """The time from one event to the next, and the state at its end."""

    name: str
    begin: float
    end: float
    busiest_by_hash: float
    busiest: float
    balanced_keys: float


class Run:
    """The agents, and the phases that are over."""

    def __init__(self, program: str, targets: int, interval: int, folder: pathlib.Path) -> None:
        self.program, self.interval, self.folder, self.site = (
            program,
            interval,
            folder,
            Site(targets),
        )
        # Keys move because of their load this long after a change of the members.
        self.settling_s = max(30, 2 * interval)
        self.started: list[Agent] = []
        self.members: list[Agent] = []
        self.phases: list[Phase] = []
        self.misses: list[str] = []
        groups = [
            {
                "targets": [f"127.0.0.1:{self.site.port}"],
                "labels": {"__metrics_path__": f"/{target}", "instance": f"target-{target}"},
            }
            for target in range(targets)
        ]
        (folder / "targets.json").write_text(json.dumps(groups))
        (folder / "fifth.json").write_text(json.dumps(groups[1::5]))
        (folder / "config.alloy").write_text(CONFIG.format(interval=interval, port=self.site.port))

    def start(self, name: str) -> Agent:
        agent = Agent(name, self.program, self.folder, self.members)
        self.started.append(agent)
        if name not in (ALONE, FIFTH):
            self.members.append(agent)
        return agent

    def wait_for_owners(self) -> float:
        """Waits until each member has targets and each target a member. Returns the time that this took."""
        begin = time.monotonic()
        while True:
            counts = [member.metric("alloy_ownership_acting") for member in self.members]
            if all(counts) and sum(counts) == len(self.site.series):
                return time.monotonic() - begin
            if time.monotonic() > begin + 120:
                sys.exit(f"after two minutes the members have these numbers of targets: {counts}")
            time.sleep(0.1)

    def busiest(self) -> float:
        loads = self.site.loads()
        return max(loads.values()) * len(self.members) / loads.total()

    def wait_for_balance(self) -> float:
        """Waits until the balanced keys were scraped by their new owners. Returns the imbalance just before they moved."""
        time.sleep(self.settling_s - 10)
        before = self.busiest()
        time.sleep(10 + 12 + self.interval)
        return before

    def end_phase(self, name: str, begin: float, before: float) -> None:
        balanced = sum(member.metric("alloy_cluster_balanced_keys") for member in self.members)
        self.phases.append(Phase(name, begin, time.monotonic(), before, self.busiest(), balanced))

    def compare_with(self, fifth: Agent, alone: Agent) -> None:
        """Prints the CPU time and the memory of the members, and of the agents that work alone."""
        agents, seconds = (
            [*self.members, fifth, alone],
            max(self.interval, 15 // self.interval * self.interval),
        )
        before, requests = [agent.cpu_s() for agent in agents], self.site.requests_alone
        time.sleep(seconds)
        cores = [
            (agent.cpu_s() - cpu_s) / seconds for agent, cpu_s in zip(agents, before, strict=True)
        ]
        if (
            self.site.requests_alone - requests
            < 0.95 * len(self.site.series) * seconds / self.interval
        ):
            self.misses.append("the agent alone has not kept up")
        loads = self.site.loads()
        loads[ALONE], loads[FIFTH] = (
            loads.total(),
            sum(series + OWN_SERIES for series in self.site.series[1::5]),
        )
        print(
            "| agent | targets | samples/s | cores | memory, MiB |\n| --- | --- | --- | --- | --- |"
        )
        for agent, used in zip(agents, cores, strict=True):
            samples = loads[agent.name] / self.interval
            print(
                f"| {agent.name} | {agent.metric('alloy_ownership_acting'):.0f} | {samples:.0f} | {used:.3f} | {agent.memory_mib():.0f} |"
            )
        print(
            f"\nCPU time of a member / that of an agent with a fifth of the targets: {statistics.mean(cores[:-2]) / cores[-2]:.2f}"
        )
        self.judge(
            "CPU time of all members / that of one agent alone",
            sum(cores[:-2]) / cores[-1],
            CPU_RATIO_MAX,
        )

    def judge(self, what: str, value: float, limit: float) -> None:
        print(f"\n{what}: {value:.2f} (goal: {limit})\n", flush=True)
        if value > limit:
            self.misses.append(what)

    def measure(self) -> None:
        for number in range(5):
            self.start(f"alloy-{number}")
        fifth, alone = self.start(FIFTH), self.start(ALONE)
        self.wait_for_owners()
        # A request comes up to 0.1 s after its slot, and a slot before the first owner is not missed.
        begin = time.monotonic() + 0.2
        before = self.wait_for_balance()
        # The first pages of a target cost more than the later ones, also on a new owner.
        time.sleep(self.interval)
        self.compare_with(fifth, alone)
        fifth.process.kill()
        alone.process.kill()
        self.end_phase("start", begin, before)

        begin = time.monotonic()
        self.start("alloy-5")
        self.wait_for_owners()
        self.end_phase("join", begin, self.wait_for_balance())

        begin = time.monotonic()
        self.members.pop(0).process.terminate()
        self.wait_for_owners()
        self.end_phase("leave", begin, self.wait_for_balance())

        # The successors repeat the last slots before a kill, so the last second belongs to the next phase.
        begin = self.phases[-1].end = time.monotonic() - 1
        self.members.pop(0).process.kill()
        self.judge(
            "Seconds until all targets of the killed member have an owner",
            self.wait_for_owners(),
            TAKEOVER_S_MAX,
        )
        self.end_phase("kill", begin, self.wait_for_balance())
        # The requests of the last slots may be under way.
        time.sleep(2)

    def report(self) -> None:
        print(
            "| event | busiest / mean, before balancing | after | keys away from their hash | slots | missed | doubled |"
        )
        print("| --- | --- | --- | --- | --- | --- | --- |")
        for phase in self.phases:
            slots, missed, doubled = count_slots(
                self.site.times, phase.begin, phase.end, self.interval
            )
            print(
                f"| {phase.name} | {phase.busiest_by_hash:.2f} | {phase.busiest:.2f} | {phase.balanced_keys:.0f} | {slots} | {missed} | {doubled} |"
            )
            if phase.busiest > BUSIEST_MAX:
                self.misses.append(f"the balance after the {phase.name}")
            if phase.name != "kill" and missed + doubled:
                self.misses.append(f"the slots after the {phase.name}")


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--alloy", default="target/release/alloy", help="the agent")
    parser.add_argument("--targets", type=int, default=50_000)
    parser.add_argument("--interval", type=int, default=30, help="seconds between two scrapes")
    parser.add_argument(
        "--folder",
        type=pathlib.Path,
        help="an empty folder that keeps the agents' logs (default: a temporary one)",
    )
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        run = Run(
            options.alloy,
            options.targets,
            options.interval,
            (options.folder or pathlib.Path(temporary)).absolute(),
        )
        series = run.site.series
        print(
            f"{len(series)} targets with {series[-1]} to {series[0]} series, {sum(series)} in all, every {options.interval} s\n",
            flush=True,
        )
        try:
            run.measure()
        finally:
            for agent in run.started:
                agent.process.kill()
                agent.process.wait()
        run.report()
    if run.misses:
        sys.exit("missed: " + "; ".join(run.misses))


if __name__ == "__main__":
    main()
