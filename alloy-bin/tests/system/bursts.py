#!/usr/bin/env python3
"""A healthy cluster with bursty sources stays green: `alloy doctor` never finds anything wrong, and no harmless change is refused.

Three members with staged rollouts share targets that come, go and grow, and files with bursts, silence and phases of only unwanted lines.
A comment or a harmless rule changes every few minutes. --seconds sets the length of the run, --seed its course.
"""

import json
import random
import signal
import subprocess
import threading
import time

from lib import FOLDER, OPTIONS, cluster, fail, main, members_agree, say, start
from lib.servers import Quiet, serve

SITE, FILES, TARGETS = 2000, 6, 12
# The number of series of each target.
SIZES = [50] * TARGETS


class Site(Quiet):
    def do_GET(self) -> None:
        size = SIZES[int(self.path.rpartition("/")[2])]
        page = "".join(f'orders{{n="{n}"}} 1\n' for n in range(size)) + "go_threads 4\n"
        self.answer(200, page.encode())

    def do_POST(self) -> None:
        self.body()
        self.answer(204)


def configuration(change: int) -> str:
    return f"""// Change {change}
discovery.file "a" {{ files = ["{FOLDER}/targets.json"] }}
prometheus.scrape "a" {{
  targets = discovery.file.a.targets; scrape_interval = "10s"; forward_to = [prometheus.relabel.a.receiver]; clustering {{ enabled = true }}
}}
prometheus.relabel "a" {{
  rule {{ source_labels = ["__name__"]; regex = "go_.*|unused_{change}"; action = "drop" }}; forward_to = [prometheus.remote_write.a.receiver]
}}
prometheus.remote_write "a" {{ endpoint {{ url = "http://127.0.0.1:{SITE}/write" }} }}
local.file_match "a" {{ path_targets = [{{__path__ = "{FOLDER}/*.txt"}}] }}
loki.source.file "a" {{ targets = local.file_match.a.targets; forward_to = [loki.process.a.receiver]; clustering {{ enabled = true }} }}
loki.process "a" {{
  stage.json {{ expressions = {{level = ""}} }}; stage.drop {{ source = "level"; value = "debug" }}; forward_to = [loki.write.a.receiver]
}}
loki.write "a" {{ endpoint {{ url = "http://127.0.0.1:{SITE}/push" }} }}
"""


def write_lines(number: int) -> None:
    """Writes to a file in phases, each with its own rate and its own kinds of lines."""
    chance = random.Random(f"{OPTIONS.seed} {number}")
    kinds = ['{"level": "info"}\n', '{"level": "debug"}\n', "  at a stack trace\n"]
    with (FOLDER / f"{number}.txt").open("a") as file:
        while True:
            rate = chance.choice([0, 0, 0, 1, 5, 300])
            lines = chance.choice([kinds, kinds, kinds[:1], kinds[1:2], kinds[2:]])
            for _ in range(chance.randint(1, 5 if rate > 5 else 120)):
                file.write("".join(chance.choices(lines, k=rate)))
                file.flush()
                time.sleep(1)


def change_targets(chance: random.Random) -> None:
    SIZES[chance.randrange(TARGETS)] = chance.choice([20, 50, 150])
    numbers = range(chance.choice([1, 4, TARGETS, TARGETS]))
    groups = [
        {
            "targets": [f"127.0.0.1:{SITE}"],
            "labels": {"__metrics_path__": f"/{number}", "instance": str(number)},
        }
        for number in numbers
    ]
    (FOLDER / "targets.new").write_text(json.dumps(groups))
    (FOLDER / "targets.new").rename(FOLDER / "targets.json")


def test() -> None:
    seconds, chance = int(OPTIONS.seconds), random.Random(OPTIONS.seed)
    signal.alarm(seconds + 300)
    serve(Site, SITE)
    change_targets(chance)
    for number in range(FILES):
        threading.Thread(target=write_lines, args=(number,), daemon=True).start()
    agents = cluster(["a", "b", "c"], configuration(0))
    for agent in agents:
        agent.flags.append("--config.staged-rollout")
    start(*agents)
    members_agree(agents)
    end, answers, notices = time.monotonic() + seconds, 0, set[str]()
    while time.monotonic() < end:
        time.sleep(5)
        answers += 1
        if answers % 15 == 0:
            change_targets(chance)
        if answers % 40 == 8:
            for agent in agents:
                agent.write(configuration(answers))
        url = f"--url=http://127.0.0.1:{chance.choice(agents).port}"
        asked = subprocess.run(
            [OPTIONS.alloy, "doctor", "--json", url], capture_output=True, text=True, check=False
        )
        if asked.returncode:
            fail(f"answer {answers}: {asked.stdout}{asked.stderr}")
        notices |= {problem["title"] for problem in json.loads(asked.stdout)["problems"]}
        if answers % 60 == 0:
            say(f"nothing was wrong in {answers} answers")
    accepted = agents[0].said().count("is the last good one")
    say(f"nothing was wrong in {answers} answers; {accepted} rollouts; notices: {sorted(notices)}")


if __name__ == "__main__":
    main(test, "OK: the cluster has stayed green.", seconds="180", seed="1")
