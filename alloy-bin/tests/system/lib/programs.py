"""Programs of a test. Each has a log in the test's folder and answers on loopback. Only what was started here is ever signalled."""

import argparse
import itertools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from typing import Any, ClassVar, NoReturn

ROOT = pathlib.Path(__file__).resolve().parents[4]
CACHE = pathlib.Path(
    os.environ.get("ALLOY_CI_CACHE", pathlib.Path.home() / ".cache/alloy-ci")
).absolute()
# What a test writes. Each sees its own folder here, and has its own network, so paths and ports are the same in every run.
FOLDER = pathlib.Path("/tmp/alloy-test")
# The test's arguments.
OPTIONS = argparse.Namespace()
# A loaded machine with two processors is slow. Nothing is proven by a short wait.
PATIENCE_S = 90
AGENTS_PORTS = itertools.count(12345)


class Failure(Exception):
    """What is wrong, in a sentence."""


def fail(sentence: str) -> NoReturn:
    raise Failure(sentence)


def find(program: str) -> str | None:
    """Returns the path of a program: the one that ALLOY_TEST_PROGRAM names, one that `.ci/build` has made, or one that is installed."""
    return os.environ.get(variable_of(program)) or shutil.which(
        program, path=f"{CACHE}/bin:{os.environ['PATH']}"
    )


def variable_of(program: str) -> str:
    return f"ALLOY_TEST_{program.removeprefix('prometheus-').replace('-', '_').upper()}"


def need(program: str) -> str:
    return find(program) or fail(f"{program} is not installed")


def run(*command: object, text: str | None = None) -> str:
    """Runs a command that must succeed, and returns what it prints."""
    ran = subprocess.run(
        [str(word) for word in command],
        input=text,
        stdin=None if text else subprocess.DEVNULL,
        cwd=FOLDER,
        capture_output=True,
        text=True,
        check=False,
    )
    return (
        ran.stdout
        if ran.returncode == 0
        else fail(
            f"{' '.join(map(str, command))[:200]}: {ran.returncode} {ran.stdout[-2000:]}{ran.stderr[-2000:]}"
        )
    )


def wait_until[T](what: str, condition: Callable[[], T], patience_s: float = PATIENCE_S) -> T:
    """Asks again and again until the condition holds. Returns what it has returned."""
    deadline = time.monotonic() + patience_s
    while True:
        try:
            found, last = condition(), "not yet"
            if found:
                return found
        except (OSError, KeyError, ValueError) as error:
            last = repr(error)
        if time.monotonic() > deadline:
            fail(f"{patience_s:.0f} s are over, and it is not so that {what} ({last})")
        time.sleep(0.1)


class Program:
    """A child process. It is ready when it answers at a path of its port or, without a port, when there is that file."""

    started: ClassVar[list[Program]] = []

    def __init__(
        self,
        name: str,
        command: Sequence[object],
        port: int = 0,
        ready: str = "/metrics",
        environment: dict[str, str] | None = None,
    ) -> None:
        self.name, self.command, self.port, self.ready, self.environment = (
            name,
            command,
            port,
            ready,
            environment or {},
        )
        self.host, self.log = "127.0.0.1", FOLDER / f"{name}.log"
        self.child: subprocess.Popen[bytes] | None = None

    def launch(self) -> None:
        """Starts the program, and does not wait until it is ready."""
        program, *arguments = map(str, self.command)
        with self.log.open("ab") as log:
            self.child = subprocess.Popen(
                [need(program), *arguments],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=FOLDER,
                env={**os.environ, **self.environment},
            )
        Program.started.append(self)

    def is_ready(self) -> bool:
        return self.is_alive() and (
            bool(self.get(self.ready, timeout_s=5)) if self.port else os.path.exists(self.ready)
        )

    def is_alive(self) -> bool:
        """Fails if the program has ended by itself."""
        code = self.process().poll()
        return code is None or fail(f"{self.name} ended by itself with code {code}")

    def process(self) -> subprocess.Popen[bytes]:
        return self.child or fail(f"{self.name} was not started")

    def end(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Sends the signal and waits for the end. Returns the exit code."""
        self.process().send_signal(how)
        try:
            return self.process().wait(60)
        except subprocess.TimeoutExpired:
            fail(f"{self.name} does not end after {how.name}")

    def kill(self) -> None:
        self.end(signal.SIGKILL)

    def stop(self) -> None:
        """Ends the program in an orderly way, and fails if it says that something went wrong."""
        if code := self.end():
            fail(f"{self.name} was to end in an orderly way: exit code {code}")

    def get(self, path: str, headers: dict[str, str] | None = None, timeout_s: float = 60) -> str:
        request = urllib.request.Request(
            f"http://{self.host}:{self.port}{path}", headers=headers or {}
        )
        with urllib.request.urlopen(request, timeout=timeout_s) as answer:
            text: bytes = answer.read()
        return text.decode()

    def json(self, path: str) -> Any:
        return json.loads(self.get(path))

    def said(self) -> str:
        """Returns the log."""
        return self.log.read_text(errors="replace")

    def total(self, metric: str, having: str = "") -> float:
        """Returns the sum of a metric over all its series, or over those whose labels have this text."""
        lines = self.get("/metrics").splitlines()
        return sum(
            float(line.rsplit(" ", 1)[1])
            for line in lines
            if line.startswith((metric + " ", metric + "{")) and having in line
        )


def start(*programs: Program) -> None:
    """Starts all of them, then waits until each can be used."""
    for program in programs:
        program.launch()
    for program in programs:
        wait_until(f"{program.name} is ready", program.is_ready)


class Agent(Program):
    """An agent with a storage folder of its own. In its configuration, `; ` ends a line."""

    def __init__(
        self, name: str, config: str, *flags: str, environment: dict[str, str] | None = None
    ) -> None:
        super().__init__(name, [], next(AGENTS_PORTS), "/-/ready", environment)
        self.config, self.flags, self.storage, self.program = (
            config,
            list(flags),
            FOLDER / f"{name}-data",
            "",
        )

    def launch(self) -> None:
        path = self.write(self.config)
        self.command = [
            self.program or OPTIONS.alloy,
            "run",
            path,
            f"--storage.path={self.storage}",
            f"--server.http.listen-addr=127.0.0.1:{self.port}",
            *self.flags,
        ]
        super().launch()

    def write(self, config: str) -> pathlib.Path:
        self.config, path = config, FOLDER / f"{self.name}.alloy"
        path.write_text(config.replace("; ", "\n"))
        return path

    def trouble(self) -> str:
        """Returns what its health says, or nothing if all is well."""
        try:
            self.get("/-/healthy")
            return ""
        except urllib.error.HTTPError as answer:
            return answer.read().decode()

    def page(self, component: str, query: str = "") -> str:
        """Returns the metrics of one of its exporters."""
        return self.get(f"/api/v0/component/{component}/metrics{query and '?' + query}")


def cluster(names: Sequence[str], config: str) -> list[Agent]:
    """Returns agents that join each other."""
    agents = [Agent(name, config) for name in names]
    join = ",".join(f"127.0.0.1:{agent.port}" for agent in agents)
    for agent in agents:
        agent.flags = [
            "--cluster.enabled",
            "--cluster.name=test",
            f"--cluster.join-addresses={join}",
            "--cluster.advertise-address=127.0.0.1",
            f"--cluster.node-name={agent.name}",
        ]
    return agents


def members_agree(agents: Iterable[Program]) -> None:
    """Waits until each of these sees exactly these, all as participants."""
    names = sorted(agent.name for agent in agents)
    wait_until(
        f"{', '.join(names)} see each other and nobody else",
        lambda: all(
            sorted(
                peer["name"]
                for peer in agent.json("/api/v0/web/peers")
                if peer["state"] == "participant"
            )
            == names
            for agent in agents
        ),
    )


class Prometheus(Program):
    """A real Prometheus. What agents write to it goes to `prometheus.remote_write.store`, a component in its `component`."""

    def __init__(
        self,
        name: str = "prometheus",
        config: str = "{}",
        *flags: str,
        port: int = 9090,
        more: str = "",
    ) -> None:
        self.config = config
        super().__init__(
            name,
            [
                "prometheus",
                f"--config.file={FOLDER}/{name}.yml",
                f"--storage.tsdb.path={FOLDER}/{name}",
                f"--web.listen-address=127.0.0.1:{port}",
                "--web.enable-remote-write-receiver",
                *flags,
            ],
            port,
            "/-/ready",
        )
        self.component = f"""
prometheus.remote_write "store" {{
  endpoint {{ url = "http://127.0.0.1:{port}/api/v1/write"; queue_config {{ batch_send_deadline = "500ms" }}; {more} }}
}}
"""

    def launch(self) -> None:
        (FOLDER / f"{self.name}.yml").write_text(self.config)
        super().launch()

    def ask(self, path: str, **parameters: object) -> Any:
        return self.json(f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")["data"]

    def query(self, expression: str, **parameters: object) -> list[dict[str, Any]]:
        rows: list[dict[str, Any]] = self.ask("query", query=expression, **parameters)["result"]
        return rows


def dnsmasq(*flags: str) -> Program:
    """Returns a DNS server that knows what is in the file `hosts`, and what its flags say."""
    return Program(
        "dnsmasq",
        [
            "dnsmasq",
            "--keep-in-foreground",
            "--no-resolv",
            "--no-hosts",
            "--conf-file=/dev/null",
            "--user=root",
            "--group=root",
            "--pid-file=",
            "--local-ttl=0",
            f"--addn-hosts={FOLDER}/hosts",
            *flags,
        ],
        ready=str(FOLDER),
    )
