#!/usr/bin/env python3
"""`alloy doctor` names each of these faults, with its place and its cause. Each fault has an agent of its own.

Then three healthy members are restarted one after the other, and the doctor finds nothing wrong at any time.

--only=TEXT runs only the faults whose names contain the text.
"""

import json
import os
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from lib import FOLDER, OPTIONS, Agent, cluster, fail, main, members_agree, say, start, wait_until
from lib.received import Writer
from lib.servers import Quiet, make_certificate, serve

PATIENCE_S = 60
PLAIN, TLS, SYSLOG, OTLP = 2000, 2001, 2002, 2003
SITE = f"http://127.0.0.1:{PLAIN}"
# The answers of the site by path. A path that is not here gets 404.
PAGES: dict[str, tuple[int, str, dict[str, str]]] = {
    "/metrics": (200, "a 1\nb 2\nc 3\n", {}),
    "/exemplar": (
        200,
        f'# TYPE a counter\na_total 1 # {{id="{"x" * 200}"}} 1\n# EOF\n',
        {"Content_Type": "application/openmetrics-text; version=1.0.0"},
    ),
    "/write": (204, "", {}),
    "/moved": (302, "", {"Location": "/login"}),
    "/login": (200, "<html>Sign in</html>", {"Content_Type": "text/html"}),
    "/token": (401, '{"error": "invalid_client"}', {"Content_Type": "application/json"}),
    "/broken": (500, "the inventory is down", {}),
    "/setting": (200, "1", {}),
    "/module": (200, 'declare "nothing" { }\n', {}),
    # An ExportLogsServiceResponse that rejects one record.
    "/v1/logs": (
        200,
        "\x0a\x0b\x08\x01\x12\x07too old",
        {"Content_Type": "application/x-protobuf"},
    ),
}


class Site(Quiet):
    def do_GET(self) -> None:
        self.body()
        status, text, headers = PAGES.get(self.path, (404, "not found", {}))
        self.answer(status, text.encode(), **headers)

    def do_POST(self) -> None:
        self.do_GET()


@dataclass(frozen=True)
class Fault:
    """A configuration, the words that the doctor has to say, and a function that causes the fault while the agent runs."""

    name: str
    config: str
    words: tuple[str, ...]
    cause: Callable[[], object] = str
    command: str = "doctor"


def scrape(path: str = "/metrics", more: str = "", endpoint: str = f'url = "{SITE}/write"') -> str:
    return f"""
prometheus.scrape "a" {{
  targets = [{{__address__ = "127.0.0.1:{PLAIN}", __metrics_path__ = "{path}"}}]; scrape_interval = "2s"; scrape_timeout = "2s"; {more}
  forward_to = [prometheus.remote_write.a.receiver]
}}
prometheus.remote_write "a" {{ endpoint {{ {endpoint} }} }}
"""


def read(file: str = "lines", stage: str = "", url: str = f"{SITE}/write") -> str:
    return f"""
loki.source.file "a" {{ targets = [{{__path__ = "{FOLDER}/{file}"}}]; forward_to = [loki.process.a.receiver] }}
loki.process "a" {{ {stage}; forward_to = [loki.write.a.receiver] }}
loki.write "a" {{ endpoint {{ url = "{url}" }} }}
"""


def send_datagram() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.sendto(b"<13>1 - host app - - - " + b"a" * 20_000, ("127.0.0.1", SYSLOG))


def send_record() -> None:
    message = {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "a"}}]}]}]}
    urllib.request.urlopen(
        urllib.request.Request(
            f"http://127.0.0.1:{OTLP}/v1/logs",
            json.dumps(message).encode(),
            {"Content-Type": "application/json"},
        )
    )


WRITE = "prometheus.remote_write.a"
FAULTS = [
    Fault(
        "an endpoint's certificate is not trusted",
        scrape(endpoint=f'url = "https://127.0.0.1:{TLS}/write"'),
        (WRITE, "certificate"),
    ),
    Fault(
        "a proxy redirects to its login page", read(url=f"{SITE}/moved"), ("loki.write.a", "log in")
    ),
    Fault(
        "a token's file is missing",
        scrape(endpoint=f'url = "{SITE}/write"; bearer_token_file = "{FOLDER}/no-token"'),
        (WRITE, "no-token"),
    ),
    Fault(
        "a client of OAuth2 is refused",
        scrape(
            endpoint=f'url = "{SITE}/write"; oauth2 {{ client_id = "a"; client_secret = "b"; token_url = "{SITE}/token" }}'
        ),
        (WRITE, "invalid_client"),
    ),
    Fault(
        "an OTLP endpoint rejects a part",
        f"""
otelcol.receiver.otlp "a" {{ http {{ endpoint = "127.0.0.1:{OTLP}" }}; output {{ logs = [otelcol.exporter.otlphttp.a.input] }} }}
otelcol.exporter.otlphttp "a" {{ client {{ endpoint = "{SITE}" }} }}""",
        ("Data lost", "otelcol.exporter.otlphttp.a", "too old"),
        send_record,
    ),
    Fault(
        "a page has too many samples", scrape(more="sample_limit = 2"), ("/metrics", "sample_limit")
    ),
    Fault(
        "an exemplar is too long",
        scrape("/exemplar"),
        ("Data lost", "prometheus.scrape.a", "exemplar"),
    ),
    Fault(
        "a list of targets cannot be fetched",
        f'discovery.http "a" {{ url = "{SITE}/broken" }}',
        ("discovery.http.a", "500"),
    ),
    Fault(
        "a file of targets is cut off",
        f'discovery.file "a" {{ files = ["{FOLDER}/targets.json"] }}',
        ("discovery.file.a", "targets.json"),
    ),
    Fault(
        "Docker does not run",
        f'discovery.docker "a" {{ host = "unix://{FOLDER}/docker.sock" }}',
        ("discovery.docker.a", "docker.sock"),
    ),
    Fault(
        "a remote setting disappears",
        f'remote.http "a" {{ url = "{SITE}/setting"; poll_frequency = "2s"; poll_timeout = "1s" }}',
        ("remote.http.a", "404"),
        lambda: PAGES.pop("/setting"),
    ),
    Fault(
        "a module disappears",
        f'import.http "a" {{ url = "{SITE}/module"; poll_frequency = "2s"; poll_timeout = "1s" }}',
        ("import.http", "404"),
        lambda: PAGES.pop("/module"),
    ),
    Fault(
        "a local file is deleted",
        f'local.file "a" {{ filename = "{FOLDER}/setting"; poll_frequency = "2s" }}',
        ("local.file.a", "setting"),
        lambda: os.remove(FOLDER / "setting"),
    ),
    Fault(
        "a syslog message is too long",
        f"""
loki.source.syslog "a" {{ listener {{ address = "127.0.0.1:{SYSLOG}"; protocol = "udp" }}; forward_to = [loki.echo.a.receiver] }}
loki.echo "a" {{ }}""",
        ("loki.source.syslog.a", "max_message_length"),
        send_datagram,
    ),
    Fault(
        "timestamps have another format",
        read(
            stage='stage.logfmt { mapping = {at = ""} }; stage.timestamp { source = "at"; format = "RFC3339" }'
        ),
        ("loki.process.a", "timestamp"),
    ),
    Fault(
        "a file is missing",
        read("gone"),
        (f"{FOLDER}/gone", "No such file"),
        command="cluster owners --failing",
    ),
]


def ask(agent: Agent, command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [OPTIONS.alloy, *command.split(), f"--url=http://127.0.0.1:{agent.port}"],
        capture_output=True,
        text=True,
        check=False,
    )


def test() -> None:
    serve(Site, PLAIN)
    serve(Site, TLS, certificate=make_certificate(FOLDER / "site.pem"))
    check_faults()
    if OPTIONS.only in "the kernel has no inotify watches":
        check_lack_of_watches()
    if OPTIONS.only in "rolling restart":
        check_rolling_restart()


def check_faults() -> None:
    for name, text in (
        ("lines", "at=yesterday\n"),
        ("targets.json", '[{"targets": ["a:1"'),
        ("setting", "1"),
    ):
        (FOLDER / name).write_text(text)
    waiting = {
        Agent(f"agent-{number}", fault.config): fault
        for number, fault in enumerate(FAULTS)
        if OPTIONS.only in fault.name
    }
    start(*waiting)
    for fault in waiting.values():
        fault.cause()
    deadline = time.monotonic() + PATIENCE_S
    while waiting and time.monotonic() < deadline:
        time.sleep(2)
        for agent, fault in list(waiting.items()):
            said = ask(agent, fault.command).stdout
            if all(word in said for word in fault.words):
                say(f"{fault.name}: {' '.join(said.split())[:200]}")
                waiting.pop(agent)
                agent.kill()
    if waiting:
        fail(
            "\n".join(
                f"{fault.name}: {fault.words} is missing in\n{ask(agent, fault.command).stdout}"
                for agent, fault in waiting.items()
            )
        )


def check_lack_of_watches() -> None:
    """Each agent gets a user namespace, whose limits hold only for it. A file in a tmpfs is watched."""
    folder = FOLDER / "memory"
    folder.mkdir()
    subprocess.run(["mount", "--types=tmpfs", "tmpfs", folder], check=True)
    (folder / "lines").write_text("a\n")
    for limit, sysctl in (("watches", "max_user_watches"), ("instances", "max_user_instances")):
        wrapper = FOLDER / f"without-{limit}"
        script = f'echo 0 >/proc/sys/user/max_inotify_{limit} && exec "$@"'
        wrapper.write_text(
            f"#!/bin/sh\nexec unshare --map-root-user sh -c '{script}' sh {OPTIONS.alloy} \"$@\"\n"
        )
        wrapper.chmod(0o755)
        agent = Agent(f"no-{limit}", read("memory/lines"))
        agent.program = str(wrapper)
        start(agent)
        expect_words(agent, sysctl)
        with (folder / "lines").open("a") as file:
            file.write("b\n")
        expect_lines(agent, len((folder / "lines").read_text().splitlines()))
        say(f"no inotify {limit}: the doctor names {sysctl}, and a new line arrives")
        agent.kill()


def expect_words(agent: Agent, words: str) -> None:
    wait_until(f"the doctor says {words}", lambda: words in ask(agent, "doctor").stdout)


def expect_lines(agent: Agent, count: int) -> None:
    sent = "loki_write_sent_entries_total"
    wait_until(f"{count} lines are sent", lambda: agent.total(sent) == count)


def check_rolling_restart() -> None:
    writer = Writer(*(FOLDER / f"{number}.txt" for number in range(12)))
    targets = ", ".join(
        f'{{__address__ = "127.0.0.1:{PLAIN}", instance = "{number}"}}' for number in range(30)
    )
    agents = cluster(
        ["a", "b", "c"],
        f"""
prometheus.scrape "a" {{
  targets = [{targets}]; scrape_interval = "5s"; scrape_timeout = "5s"; forward_to = [prometheus.remote_write.a.receiver]; clustering {{ enabled = true }}
}}
prometheus.remote_write "a" {{ endpoint {{ url = "{SITE}/write" }} }}
local.file_match "a" {{ path_targets = [{{__path__ = "{FOLDER}/*.txt"}}] }}
loki.source.file "a" {{ targets = local.file_match.a.targets; forward_to = [loki.write.a.receiver]; clustering {{ enabled = true }} }}
loki.write "a" {{ endpoint {{ url = "{SITE}/write" }} }}
""",
    )

    def restart(agent: Agent) -> None:
        agent.stop()
        start(agent)
        members_agree(agents)
        time.sleep(5)

    start(*agents)
    members_agree(agents)
    answers = 0
    with ThreadPoolExecutor() as pool:
        for agent, asked in zip(agents, [*agents[1:], agents[0]], strict=True):
            restarting = pool.submit(restart, agent)
            while not restarting.done():
                if (answer := ask(asked, "doctor")).returncode:
                    fail(
                        f"while {agent.name} was restarted, {asked.name} said:\n{answer.stdout}{answer.stderr}"
                    )
                answers += 1
                time.sleep(0.1)
            restarting.result()
    writer.end()
    say(f"a rolling restart: nothing was wrong in {answers} answers")


if __name__ == "__main__":
    main(test, "OK: the doctor has named every fault, and no other.", only="")
