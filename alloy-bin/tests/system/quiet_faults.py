#!/usr/bin/env python3
"""Mistakes that `alloy validate` accepts, and that mostly cause no error: `alloy doctor` has to name each with its cause.

Each has its own agents. The faults in `UNNAMED` are tried too, and only counted. --only=TEXT runs only the faults whose names contain the text.
"""

import datetime
import gzip
import itertools
import threading
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from diagnosis import ask
from lib import FOLDER, OPTIONS, Agent, Prometheus, cluster, fail, main, run, say, start
from lib.servers import Quiet, make_certificate, serve

PATIENCE_S = 100
PLAIN, TLS, GRPC, OTLP = 2000, 2001, 2002, 2003
SITE = f"http://127.0.0.1:{PLAIN}"
SCRAPES = {"/growing": itertools.count(), "/flapping": itertools.count()}


class Site(Quiet):
    def do_GET(self) -> None:
        number = next(SCRAPES.get(self.path, itertools.count()))
        if self.path == "/flapping" and number % 2:
            time.sleep(3)
        if self.path == "/html":
            return self.answer(200, b"<html>Welcome</html>", Content_Type="text/html")
        if self.path == "/frozen":
            return self.answer(200, b"a 1 1700000000000\n")
        size = 40_000 if self.path == "/growing" and 12 <= number else 4
        page = "".join(f'a{{n="{n}"}} 1\n' for n in range(size))
        return self.answer(401 if self.path == "/secret" else 200, page.encode())

    def do_POST(self) -> None:
        self.body()
        if self.path == "/hanging":
            time.sleep(PATIENCE_S)
        if self.path == "/html":
            return self.answer(200, b"<html>Welcome</html>", Content_Type="text/html")
        if self.path == "/v1/logs/v1/logs":
            return self.answer(404)
        if self.path == "/strict":
            return self.answer(400, b"entry too far behind")
        return self.answer(401 if self.path == "/secret" else 204)


@dataclass(frozen=True)
class Fault:
    """A configuration, and the words that one entry of the doctor has to have."""

    name: str
    config: str
    words: tuple[str, ...]
    members: int = 1
    # Changes the agents before their start.
    prepare: Callable[[list[Agent]], object] = len


def scrape(path: str = "/metrics", more: str = "", to: str = "", label: str = "a") -> str:
    return f"""
prometheus.scrape "{label}" {{
  targets = [{{__address__ = "127.0.0.1:{PLAIN}", __metrics_path__ = "{path}", job = "a"}}]; scrape_interval = "2s"; scrape_timeout = "2s"
  {more}; forward_to = [{to or "prometheus.remote_write.a"}.receiver]
}}"""


def write(url: str = f"{SITE}/write", more: str = "") -> str:
    return f'\nprometheus.remote_write "a" {{ endpoint {{ url = "{url}"; {more} }} }}'


def relabel(rule: str) -> str:
    rules = f'prometheus.relabel "a" {{ rule {{ {rule} }}; forward_to = [prometheus.remote_write.a.receiver] }}'
    return rules + scrape(to="prometheus.relabel.a") + write()


def read(file: str = "lines", stage: str = "", url: str = f"{SITE}/write", more: str = "") -> str:
    return f"""
loki.source.file "a" {{ targets = [{{__path__ = "{FOLDER}/{file}"}}]; {more}; forward_to = [loki.process.a.receiver] }}
loki.process "a" {{ {stage}; forward_to = [loki.write.a.receiver] }}
loki.write "a" {{ endpoint {{ url = "{url}" }} }}"""


def leave_cluster(agents: list[Agent]) -> None:
    agents[-1].flags = []


def store_in_memory(agents: list[Agent]) -> None:
    agents[0].storage.mkdir()
    run("mount", "-t", "tmpfs", "tmpfs", agents[0].storage)


def keep_writing() -> None:
    """Writes lines with request IDs and old times, and sends OTLP to the wrong port and to a receiver without an output."""
    old = datetime.datetime.now(datetime.UTC) - datetime.timedelta(hours=3)
    record = b'{"resourceLogs": [{"scopeLogs": [{"logRecords": [{}]}]}]}'
    for second in itertools.count():
        with (FOLDER / "lines").open("a") as file:
            file.writelines(f"at={old.isoformat()} id={second}-{n}\n" for n in range(100))
        for port in (GRPC, OTLP):
            url, headers = f"http://127.0.0.1:{port}/v1/logs", {"Content-Type": "application/json"}
            with suppress(Exception):
                urllib.request.urlopen(urllib.request.Request(url, record, headers), timeout=2)
        time.sleep(1)


GLOB, SHARED = "file_match { enabled = true }", "clustering { enabled = true }"
EXPORT = f'\notelcol.exporter.otlphttp "a" {{ client {{ endpoint = "{SITE}" }} }}'
TO_TRACES = "output { traces = [otelcol.exporter.otlphttp.a.input] }"
FAULTS = [
    Fault("a typing error in a glob", read("lnes*", more=GLOB), ("glob", "lnes*")),
    Fault(
        "a rule drops all targets",
        """discovery.relabel "a" { targets = [{__address__ = "a:1"}]; rule { source_labels = ["team"]; regex = "blue"; action = "keep" } }
prometheus.scrape "a" { targets = discovery.relabel.a.output; forward_to = [prometheus.remote_write.a.receiver] }"""
        + write(),
        ("discovery.relabel.a", "rule 1", "blue"),
    ),
    Fault(
        "a rule drops all samples",
        relabel('source_labels = ["__name__"]; regex = "go_.*|.*"; action = "drop"'),
        ("warning", "prometheus.relabel.a", "0 of"),
    ),
    Fault(
        "forward_to is empty",
        scrape().replace("prometheus.remote_write.a.receiver", ""),
        ("forward_to",),
    ),
    Fault("an endpoint answers with a web page", scrape() + write(f"{SITE}/html"), ("Welcome",)),
    Fault(
        "loki.write sends to Prometheus", read(url="http://127.0.0.1:9090/api/v1/write"), ("URL",)
    ),
    Fault("a target serves HTML", scrape("/html") + write(), ("/html", "<html>Welcome")),
    Fault(
        "two components have one target",
        scrape() + scrape(label="b") + write(),
        ("warning", "prometheus.scrape.a", "prometheus.scrape.b"),
    ),
    Fault(
        "the block clustering is missing",
        scrape() + write(),
        ("prometheus.scrape.a", "clustering"),
        2,
    ),
    Fault(
        "one agent has no --cluster.enabled",
        scrape(more=SHARED) + write(),
        ("--cluster.enabled",),
        3,
        leave_cluster,
    ),
    Fault(
        "stage.json gets other lines",
        read(stage='stage.json { expressions = {level = ""} }'),
        ("loki.process.a", "stage.json", "0 of"),
    ),
    Fault(
        "stage.drop drops all lines",
        read(stage='stage.drop { expression = "debug|" }'),
        ("loki.process.a", "stages drop", "0 of"),
    ),
    Fault(
        "a request ID is a label",
        read(stage='stage.logfmt { mapping = {id = ""} }; stage.labels { values = {id = ""} }'),
        ("warning", "streams", "the label id"),
    ),
    Fault(
        "a password's variable is not set",
        scrape()
        + write(f"{SITE}/secret", 'basic_auth { username = "a"; password = sys.env("UNSET") }'),
        ("401", "credentials"),
    ),
    Fault(
        "a certificate expires soon",
        scrape()
        + write(
            f"https://127.0.0.1:{TLS}/write", f'tls_config {{ ca_file = "{FOLDER}/site.pem" }}'
        ),
        ("expires",),
    ),
    Fault("a target grows", scrape("/growing") + write(), ("warning", "/growing", "40000 series")),
    Fault(
        "every second scrape times out",
        scrape("/flapping") + write(),
        ("again and again", "/flapping"),
    ),
    Fault(
        "OTLP over HTTP goes to the gRPC port",
        f'otelcol.receiver.otlp "a" {{ grpc {{ endpoint = "127.0.0.1:{GRPC}" }}; {TO_TRACES} }}'
        + EXPORT,
        ("otelcol.receiver.otlp.a", "gRPC"),
    ),
    Fault("the storage is a tmpfs", scrape() + write(), ("tmpfs",), 1, store_in_memory),
    Fault(
        "a proxy is dead",
        scrape() + write(more='proxy_url = "http://127.0.0.1:1"'),
        ("proxy", "127.0.0.1:1", "refused"),
    ),
    Fault(
        "timestamps are three hours old",
        read(
            stage='stage.logfmt { mapping = {at = ""} }; stage.timestamp { source = "at"; format = "RFC3339" }',
            url=f"{SITE}/strict",
        ),
        ("loki.write.a", "too far behind"),
    ),
    Fault(
        "an endpoint hangs",
        scrape() + write(f"{SITE}/hanging"),
        ("has taken no data", "As a result"),
    ),
    Fault("a target wants a password", scrape("/secret") + write(), ("/secret", "401")),
    Fault(
        "logs go to a receiver for traces",
        f'otelcol.receiver.otlp "a" {{ http {{ endpoint = "127.0.0.1:{OTLP}" }}; {TO_TRACES} }}'
        + EXPORT,
        ("otelcol.receiver.otlp.a", "output"),
    ),
    Fault("a glob has no file_match", read("line*"), ("glob", "file_match")),
    Fault(
        "labeldrop makes four series one",
        relabel('regex = "n"; action = "labeldrop"'),
        ("prometheus.relabel.a",),
    ),
    Fault("a glob matches a compressed file", read("old*", more=GLOB), ("old.gz", "compressed")),
    Fault(
        "two components read one file",
        read()
        + f'\nloki.source.file "b" {{ targets = [{{__path__ = "{FOLDER}/lines"}}]; forward_to = [loki.write.a.receiver] }}',
        ("loki.source.file.a", "loki.source.file.b"),
    ),
    Fault("stage.cri gets other lines", read(stage="stage.cri { }"), ("stage.cri", "0 of")),
    Fault(
        "stage.limit drops most lines",
        read(stage="stage.limit { rate = 10; burst = 10; drop = true }"),
        ("stage.limit", "has dropped"),
    ),
    Fault("a target's timestamp is frozen", scrape("/frozen") + write(), ("/frozen", "frozen")),
    Fault(
        "the endpoint of OTLP has the path of its signal",
        read().replace("[loki.write.a.receiver]", "[otelcol.receiver.loki.a.receiver]")
        + '\notelcol.receiver.loki "a" { output { logs = [otelcol.exporter.otlphttp.a.input] } }'
        + EXPORT.replace(SITE, f"{SITE}/v1/logs"),
        ("otelcol.exporter.otlphttp.a", "remove /v1/logs"),
    ),
    Fault(
        "TLS to a plain endpoint",
        scrape() + write(f"https://127.0.0.1:{PLAIN}/write"),
        ("prometheus.remote_write.a", "TLS mix-up"),
    ),
    Fault(
        "plain text to an endpoint with TLS",
        scrape() + write(f"http://127.0.0.1:{TLS}/write"),
        ("prometheus.remote_write.a", "expects TLS"),
    ),
    Fault(
        "plain text to a target with TLS",
        scrape().replace(str(PLAIN), str(TLS)) + write(),
        (str(TLS), "expects TLS"),
    ),
]
UNNAMED = {
    "loki.write sends to Prometheus",
    "one agent has no --cluster.enabled",
    "a certificate expires soon",
    "OTLP over HTTP goes to the gRPC port",
    "labeldrop makes four series one",
}


def test() -> None:
    serve(Site, PLAIN)
    serve(Site, TLS, certificate=make_certificate(FOLDER / "site.pem"))
    (FOLDER / "old.gz").write_bytes(gzip.compress(b"a line\n" * 3000))
    threading.Thread(target=keep_writing, daemon=True).start()
    start(Prometheus())
    waiting: dict[Fault, list[Agent]] = {}
    for number, fault in enumerate(fault for fault in FAULTS if OPTIONS.only in fault.name):
        names = [f"agent-{number}-{member}" for member in range(fault.members)]
        is_alone = fault.members == 1
        waiting[fault] = (
            [Agent(names[0], fault.config)] if is_alone else cluster(names, fault.config)
        )
        fault.prepare(waiting[fault])
    count, said = len(waiting), dict[Fault, str]()
    start(*itertools.chain(*waiting.values()))
    deadline = time.monotonic() + PATIENCE_S
    while any(fault.name not in UNNAMED for fault in waiting) and time.monotonic() < deadline:
        time.sleep(5)
        for fault, agents in list(waiting.items()):
            entries = ask(agents[0], "doctor").stdout.split("\n\n")
            named = [entry for entry in entries if all(word in entry for word in fault.words)]
            said[fault] = " ".join((named or entries)[0].split())
            if named:
                say(f"{fault.name}: {said[fault][:300]}")
                for agent in waiting.pop(fault):
                    agent.kill()
    for fault in waiting:
        say(f"NOT NAMED: {fault.name}: {said.get(fault, '')[:300]}")
    say(f"{count - len(waiting)} of {count} faults are named with their cause")
    if missed := [fault.name for fault in waiting if fault.name not in UNNAMED]:
        fail(f"the doctor has not named: {', '.join(missed)}")


if __name__ == "__main__":
    main(test, "OK: the doctor has named the faults.", needs=["prometheus"], only="")
