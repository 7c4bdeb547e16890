#!/usr/bin/env python3
"""The API against what docs/openapi.yaml says of it, by schemathesis: an agent alone, then one of three in a cluster.

It also tries methods that may change something, on all paths of the document; this script does so on the others. Those that follow events leave room
for others. --seed asks the same again.
"""

import http.client
import json
import os
import subprocess

from lib import FOLDER, OPTIONS, ROOT, Agent, cluster, fail, main, start, wait_until
from lib.tools import python_with

DOCUMENT, PACKAGES = (ROOT / "docs/openapi.yaml").read_text(), ["schemathesis==4.32.5"]
# As in alloy-bin/crates/runtime/server/src/events.rs.
STREAMS_MAX = 64
OTHER_PATHS = [
    "/",
    "/ownership",
    "/components",
    "/api/v0/component/prometheus.exporter.self.a/metrics",
    "/api/v0/events",
    "/-/support",
]
# Everything that the API can show: targets and files, names that have to be escaped, a module, and a component that is not well, for only one agent
# has the port 3500.
CONFIG = f"""
declare "inner" {{
  argument "targets" {{ }}
  prometheus.remote_write "a" {{ endpoint {{ url = "http://127.0.0.1:1/write" }} }}
  prometheus.scrape "a" {{
    targets = argument.targets.value; forward_to = [prometheus.remote_write.a.receiver]; scrape_interval = "1s"; scrape_timeout = "1s"
    clustering {{ enabled = true }}
  }}
}}
prometheus.exporter.self "a" {{ }}
discovery.file "a" {{ files = ["{FOLDER}/targets.json"] }}
inner "a" {{ targets = discovery.file.a.targets }}
local.file_match "a" {{ path_targets = [{{ __path__ = "{FOLDER}/lines of ä*.txt" }}] }}
loki.source.file "a" {{ targets = local.file_match.a.targets; forward_to = [loki.write.a.receiver]; clustering {{ enabled = true }} }}
loki.write "a" {{ endpoint {{ url = "http://127.0.0.1:1/push"; basic_auth {{ username = "u"; password = "hunter2" }} }} }}
loki.source.api "taken" {{ http {{ listen_port = 3500 }}; forward_to = [loki.write.a.receiver] }}
"""
# What never ends, or only after minutes, is not asked. 500 is what Alloy answers at /-/healthy, and the document says so.
SETTINGS = [
    "--exclude-path",
    "/api/v0/events",
    "--exclude-path",
    "/api/v0/web/graph",
    "--exclude-path",
    "/-/support",
    "--max-examples",
    "50",
    "--continue-on-failure",
    "--warnings",
    "off",
    "--no-color",
    "--request-timeout",
    "60",
]
TOML = '[[operations]]\ninclude-path = "/-/healthy"\nchecks.not_a_server_error.enabled = false\n'


def test() -> None:
    (FOLDER / "targets.json").write_text(
        json.dumps(
            [
                {
                    "targets": [f"127.0.0.1:{port}" for port in range(2, 7)],
                    "labels": {"zone": 'a"b&<ü>'},
                }
            ]
        )
    )
    (FOLDER / "schemathesis.toml").write_text(TOML)
    for number in range(5):
        (FOLDER / f"lines of ä{number}.txt").write_text("a line\n")
    alone, members = Agent("alone", CONFIG), cluster(["one", "two", "three"], CONFIG)
    start(alone, *members)
    check(alone, 1)
    check(members[0], 3)
    for agent in (alone, *members):
        if agent.is_alive() and "panicked" in agent.said():
            fail(f"{agent.name} has panicked")


def check(agent: Agent, members: int) -> None:
    wait_until(f"{members} members", lambda: len(agent.json("/api/v0/web/peers")) == members)
    wait_until("ten keys", lambda: len(agent.json("/api/v0/cluster/ownership")["keys"]) == 10)
    check_answers(agent)
    check_methods(agent)
    check_followers(agent)


def check_answers(agent: Agent) -> None:
    """Lets schemathesis ask, with values that are there, so that the answers are not all empty."""
    text, key = DOCUMENT, agent.json("/api/v0/cluster/ownership")["keys"][0]["name"]
    for parameter, value in (
        ("name: key, in: query", key),
        ("name: id, in: path", "inner.a/prometheus.scrape.a"),
    ):
        if parameter not in text:
            fail(f"docs/openapi.yaml does not have `{parameter}`")
        text = text.replace(parameter, f"{parameter}, example: {json.dumps(value)}")
    (FOLDER / "openapi.yaml").write_text(text)
    print(f"\n--- {agent.name}, --seed {OPTIONS.seed}", flush=True)
    tool = python_with("api", PACKAGES).with_name("schemathesis")
    command = [
        tool,
        "run",
        "openapi.yaml",
        "--url",
        f"http://127.0.0.1:{agent.port}",
        "--seed",
        OPTIONS.seed,
        *SETTINGS,
    ]
    if subprocess.run(command, cwd=FOLDER, check=False).returncode:
        fail(f"schemathesis finds faults in the answers of {agent.name}")


def ask(
    agent: Agent, method: str, path: str, body: bytes | None = None
) -> tuple[int, http.client.HTTPConnection]:
    """Returns the status, and the connection, on which the answer may go on."""
    connection = http.client.HTTPConnection("127.0.0.1", agent.port, timeout=60)
    connection.request(method, path, body)
    return connection.getresponse().status, connection


def check_methods(agent: Agent) -> None:
    for path in OTHER_PATHS:
        for method in ("POST", "PUT", "PATCH", "DELETE"):
            if (status := ask(agent, method, path, b"a=b")[0]) != 405:
                fail(f"{agent.name} answers {method} {path} with {status}")


def check_followers(agent: Agent) -> None:
    """Whoever follows events and does not go is refused before others are."""
    following = [ask(agent, "GET", "/api/v0/events") for _ in range(STREAMS_MAX + 1)]
    if [status for status, _ in following] != [200] * STREAMS_MAX + [503]:
        fail(f"{agent.name} does not refuse the last alone of {STREAMS_MAX + 1} that follow events")
    agent.get("/-/ready")
    following.clear()
    wait_until("there is room again", lambda: ask(agent, "GET", "/api/v0/events")[0] == 200)


if __name__ == "__main__":
    main(
        test,
        "OK: the API is as its document says.",
        fetch=lambda: python_with("api", PACKAGES),
        seed=str(int.from_bytes(os.urandom(3))),
    )
