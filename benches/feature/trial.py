"""The run of one program, or of the members of one cluster, for one row and one size."""

import dataclasses
import http.client
import json
import math
import pathlib
import re
import shutil
import time
from collections.abc import Sequence

from kube.figures import MIB, cpu_s, memory_bytes
from lib import FOLDER, OPTIONS, Agent, Program, cluster, fail, members_agree, start, wait_until
from lib.programs import Failure
from shape.targets import ADDRESSES

from .row import FILE, MAKING, PORT, Row, Size
from .sink import SINK_PORT, SINKS, Sink

WARM_SHARE = 0.1
# This is longer than any program here holds back a request that is not full.
SILENCE_S = 0.6


@dataclasses.dataclass
class Figures:
    cpu_s_per_million: float = math.nan
    memory_mib: float = math.nan
    fault: str = ""


def measure(row: Row, size: Size, role: str) -> Figures:
    """Runs the program that the flag `role` names."""
    trial = Trial(row, size, role)
    try:
        return row.run(trial) if row.run else trial.run()
    except (Failure, OSError, http.client.HTTPException) as error:
        return Figures(fault=f"{error}; {trial.sink.items} items are in the sink. {trial.said()}")
    finally:
        trial.clear()


class Trial:
    def __init__(self, row: Row, size: Size, role: str) -> None:
        self.row, self.size, self.role, self.input = row, size, role, row.input(size)
        with MAKING:
            self.hosts = [next(ADDRESSES) for _ in range(row.members)]
        self.host = self.hosts[0]
        self.folder = FOLDER / self.host
        self.folder.mkdir()
        self.sink = SINKS[self.host] = Sink(row)
        self.url = f"http://{self.host}:{SINK_PORT}"
        self.file = pathlib.Path(self.filled(FILE))
        self.file.touch()
        self.config = row.config
        self.environment: dict[str, str] = {}
        self.programs: list[Program] = []
        self.helpers: list[Program] = []
        self.sent = 0

    @property
    def agent(self) -> Agent:
        first = self.programs[0]
        assert isinstance(first, Agent), "only a row without a peer asks the agent"
        return first

    def run(self) -> Figures:
        row, pieces = self.row, self.input.pieces
        self.launch()
        warm = math.ceil(len(pieces) * WARM_SHARE)
        items_before = self.deliver(pieces[:warm])
        before_s = sum(map(cpu_s, self.programs))
        items = self.deliver(pieces[warm:]) - items_before
        taken_s = sum(map(cpu_s, self.programs)) - before_s
        peak = max(memory_bytes(program, "VmHWM") for program in self.programs)
        if row.shows:
            wait_until(f"{row.shows!r} has arrived", lambda: self.sink.has_shown, OPTIONS.patience)
        if self.sink.has_leaked:
            fail(f"{row.hides!r} has arrived")
        if row.feed and self.arrived() > self.sent * row.share * (1 + row.slack):
            fail(f"{self.arrived()} of {self.sent} items have arrived, which is too many")
        if row.check:
            row.check(self)
        return Figures(taken_s / items * 1e6, peak / MIB)

    def launch(self) -> None:
        if self.row.prepare:
            self.row.prepare(self)
        if self.row.helper:
            self.helpers = [Agent(f"{self.host}/helper", self.filled(self.row.helper))]
        is_peer = self.row.peer and self.row.peer.role == self.role
        self.programs = [self.peer()] if is_peer else [*self.agents()]
        start(*self.helpers)
        start(*self.programs)
        if self.row.members > 1:
            members_agree(self.programs)
        if self.row.await_start:
            self.row.await_start(self)

    def agents(self) -> list[Agent]:
        names = [f"{host}-agent" for host in self.hosts]
        agents = cluster(names, "") if len(names) > 1 else [Agent(names[0], "")]
        for agent, host in zip(agents, self.hosts, strict=True):
            agent.config = self.filled(self.config, host)
            agent.program, agent.environment = getattr(OPTIONS, self.role), self.environment
            # The row `reload` asks for each reload itself.
            agent.flags.append("--config.watch=false")
            agent.storage, agent.log = self.folder / f"{host}-data", self.folder / f"{host}.log"
        return agents

    def peer(self) -> Program:
        assert self.row.peer
        path = self.folder / "peer.yml"
        path.write_text(self.filled(json.dumps(self.row.peer.config)))
        flags = {
            "collector": [f"--config={path}"],
            "vmagent": [
                f"-httpListenAddr={self.host}:{PORT}",
                f"-remoteWrite.url={self.url}/api/v1/write",
                "-remoteWrite.forcePromProto",
                f"-remoteWrite.tmpDataPath={self.folder}/data",
                f"-remoteWrite.relabelConfig={path}",
            ],
        }
        # The feed waits for the peer's port.
        command = [getattr(OPTIONS, self.role), *flags[self.role]]
        return Program(f"{self.host}/{self.role}", command, ready=str(path))

    def filled(self, config: str, host: str = "") -> str:
        values = {"HOST": host or self.host, "SINK": self.url, "FOLDER": str(self.folder)}
        return re.sub(r"\b(HOST|SINK|FOLDER)\b", lambda found: values[found[0]], config)

    def deliver(self, pieces: Sequence[bytes]) -> float:
        """Feeds these pieces, and waits for their items. Returns the number of all items so far."""
        row, items = self.row, len(pieces) * self.input.items_per_piece
        if row.feed:
            row.feed(self, pieces)
            self.sent += items
            due = self.sent * row.share * (1 - row.slack)
        else:
            due = self.arrived() + items
        wait_until(f"{due:.0f} items have arrived", lambda: self.arrived() >= due, OPTIONS.patience)
        seen = -1.0
        while row.awaits_silence and seen != (seen := self.arrived()):
            time.sleep(SILENCE_S)
        return self.sent if row.feed else self.arrived()

    def arrived(self) -> float:
        for program in self.programs:
            program.is_alive()
        return self.row.arrived(self) if self.row.arrived else self.sink.items

    def said(self) -> str:
        logs = [program.said() for program in self.helpers + self.programs if program.child]
        return " ".join(f"The log ends with {log[-400:]!r}." for log in logs)

    def clear(self) -> None:
        for program in self.programs + self.helpers:
            if program.child:
                program.kill()
        shutil.rmtree(self.folder)
