#!/usr/bin/env python3
"""Staged rollouts of real agents: a wrong endpoint, a silent one, one that hangs for a while, restarts, an empty volume, the
death of the first member, a revert, emptied files, and the switch for reloading.

docs/guides/roll-out-a-change.md, which walkthrough.py runs, has a good, a refused and a forced change.
"""

import os
import shutil
import subprocess
import threading
import time
import urllib.error
from concurrent.futures import ThreadPoolExecutor

from lib import FOLDER, OPTIONS, Agent, cluster, fail, main, members_agree, say, start, wait_until
from lib.servers import Quiet, serve

SITE = 2000
STAGED = ["--config.staged-rollout", "--config.trial-time=15s"]
HANG_ENDED = threading.Event()


class Site(Quiet):
    def do_GET(self) -> None:
        self.answer(200, b"a 1\n")

    def do_POST(self) -> None:
        self.body()
        if self.path == "/silent":
            time.sleep(60)
        if self.path == "/hanging":
            HANG_ENDED.wait(60)
        self.answer(204 if self.path in ("/write", "/hanging") else 404)


def configuration(path: str = "/write", job: str = "a") -> str:
    targets = ", ".join(
        f'{{__address__ = "127.0.0.1:{SITE}", instance = "{n}"}}' for n in range(30)
    )
    return f"""
prometheus.scrape "a" {{
  targets = [{targets}]; job_name = "{job}"; scrape_interval = "5s"; scrape_timeout = "5s"; clustering {{ enabled = true }}
  forward_to = [prometheus.remote_write.a.receiver]
}}
prometheus.remote_write "a" {{ endpoint {{ url = "http://127.0.0.1:{SITE}{path}" }} }}
"""


def ask(agent: Agent, *words: str) -> tuple[int, str]:
    command = [OPTIONS.alloy, *words, f"--url=http://127.0.0.1:{agent.port}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def expect(agent: Agent, command: str, code: int, *words: str) -> None:
    answer = ask(agent, *command.split())
    if answer[0] != code or not all(word in answer[1] for word in words):
        fail(f"`alloy {command}` on {agent.name} was to end with {code} and say {words}: {answer}")


def running(agent: Agent) -> str:
    return agent.get("/metrics").partition('alloy_config_hash{sha256="')[2][:12]


def stage(agent: Agent) -> str:
    return agent.get("/metrics").partition('rollout_info{stage="')[2].partition('"')[0]


def is_ready(agent: Agent) -> bool:
    try:
        return bool(agent.get("/-/ready"))
    except urllib.error.HTTPError:
        return False


def start_staged(*names: str) -> list[Agent]:
    agents = cluster(list(names), configuration())
    for agent in agents:
        agent.flags += STAGED
    start(*agents)
    members_agree(agents)
    return agents


def check_cluster() -> None:
    agents = start_staged("a", "b", "c")
    good, gate = running(agents[0]), f"doctor --wait=150s --expect={FOLDER}/a.alloy"
    expect(agents[0], gate, 0, "nothing is wrong")

    for agent in agents:
        agent.write(configuration("/wrong"))
    # This is the command of `helm test`.
    words = ("Rollout refused", "prometheus.remote_write.a", "404")
    expect(agents[0], gate + " --only-configuration", 1, *words)
    wait_until("all refuse", lambda: all(stage(agent) == "refused" for agent in agents))
    tried = [agent.name for agent in agents if "is tried here" in agent.said()]
    if len(tried) != 1:
        fail(f"{tried} have tried the wrong endpoint")
    wait_until("it has gone back", lambda: all(running(agent) == good for agent in agents))
    expect(agents[0], "doctor", 1, f"Version {good} runs")
    if not all(word in agents[1].get("/") for word in words) or words[1] not in "".join(
        line for line in agents[2].get("/metrics").splitlines() if "rollout_info" in line
    ):
        fail("the front page or the metric does not name the component")
    say("a wrong endpoint: one member has tried it")

    for agent in agents:
        agent.stop()
    start(*agents)
    members_agree(agents)
    if {running(agent) for agent in agents} != {good}:
        fail("restarts have lost the last good configuration")
    wait_until("one more trial", lambda: all(stage(agent) == "refused" for agent in agents), 90)
    say("a restart of all: they start with the last good configuration, and refuse again")

    emptied = next(agent for agent in agents if f"refused on {agent.name}:" not in agent.said())
    emptied.stop()
    shutil.rmtree(emptied.storage)
    emptied.launch()
    wait_until("it knows the refusal", lambda: "no other version" in ask(emptied, "doctor")[1])
    if is_ready(emptied) or "prometheus.scrape.a" in emptied.get("/api/v0/web/components"):
        fail("a member without a saved version runs the refused one")
    emptied.write(configuration())
    wait_until("it is ready", lambda: is_ready(emptied) and running(emptied) == good)
    say("an empty volume: the member is not ready until its file is reverted")

    for agent in agents:
        agent.write(configuration(job="b"))
    (first,) = wait_until("one tries", lambda: [one for one in agents if stage(one) == "trying"])
    first.kill()
    others = [agent for agent in agents if agent is not first]
    wait_until("another tries", lambda: any(stage(agent) == "trying" for agent in others))
    start(first)
    expect(others[0], gate + " --only-configuration", 0, "3 members")
    if good in {running(agent) for agent in agents}:
        fail("a member has not followed")
    say("the first member was killed: another has tried, and all have followed")

    first.write(configuration())
    wait_until("the revert loads at once", lambda: running(first) == good, 10)
    if good in {running(agent) for agent in others}:
        fail("a member runs a version that its files do not have")
    say("a revert has reached one member: only that one has loaded it")


def check_silent_endpoint() -> None:
    """The first member hands its backlog over before one of its requests has timed out."""
    agents = start_staged("d", "e")
    for agent in agents:
        agent.write(configuration("/silent"))
    wait_until("the trial fails", lambda: "a trial is repeated" in agents[0].said(), 150)
    tried = [agent.name for agent in agents if "is tried here" in agent.said()]
    if len(tried) != 1:
        fail(f"{tried} have tried the silent endpoint")
    for agent in agents:
        agent.kill()
    say("a silent endpoint: one member has tried it")


def check_hanging_endpoint() -> None:
    """The endpoint answers again after the first member has handed its backlog over."""
    agents = start_staged("f", "g")

    def times_said(words: str) -> int:
        return sum(words in agent.said() for agent in agents)

    for agent in agents:
        agent.write(configuration("/hanging"))
    wait_until("the backlog is handed over", lambda: times_said("adopted the WAL"), 90)
    HANG_ENDED.set()
    wait_until("both try the version", lambda: times_said("is tried here") == 2, 150)
    if times_said("a trial is repeated"):
        fail("the trial has failed, although the endpoint has answered again")
    for agent in agents:
        agent.kill()
    say("an endpoint that hangs for a while: the first trial has passed")


def check_files() -> None:
    module = FOLDER / "module.alloy"
    module.write_text('declare "nothing" { }\n')
    config = f'import.file "m" {{ filename = "{module}" }}; m.nothing "a" {{ }}'
    agent = Agent("alone", config, *STAGED)
    start(agent)
    good = running(agent)
    wait_until("it is saved", (agent.storage / "last-good-configuration.json").exists)
    module.write_text("\n")
    wait_until(
        "the empty module is refused", lambda: "module.alloy is empty" in ask(agent, "doctor")[1]
    )
    agent.stop()
    os.remove(module)
    agent.config = "a typing error"
    start(agent)
    wait_until("the file is refused", lambda: "Configuration refused" in ask(agent, "doctor")[1])
    if running(agent) != good:
        fail("it has not started with the saved files")
    expect(agent, "reload --force=0123456789ab", 1)
    agent.stop()
    agent.config = "// Another installation."
    start(agent)
    if running(agent) == good:
        fail("a new installation runs the configuration on its old volume")
    agent.stop()
    (agent.storage / "last-good-configuration.json").write_text('{"path": ')
    agent.config = "// Nothing."
    start(agent)
    expect(agent, "doctor", 1, "last good configuration cannot be used")
    say("an emptied module, a broken file, an old volume and a damaged copy are handled")


def check_switch() -> None:
    agent = Agent("unwatched", "// 1", environment={"ALLOY_CONFIG_WATCH": "false"})
    start(agent)
    before = running(agent)
    path = agent.write("// 2")
    expect(agent, f"doctor --wait=5s --expect={path}", 1, "in vain for the expected configuration")
    expect(agent, "reload", 0, "config reloaded")
    if running(agent) == before:
        fail("`alloy reload` has loaded nothing")
    say("without the watcher, only a request reloads")


def test() -> None:
    serve(Site, SITE)
    with ThreadPoolExecutor() as pool:
        checks = (
            check_cluster,
            check_silent_endpoint,
            check_hanging_endpoint,
            check_files,
            check_switch,
        )
        for check in [pool.submit(check) for check in checks]:
            check.result()


if __name__ == "__main__":
    main(test, "OK: changes are tried, refused and taken back.")
