#!/usr/bin/env python3
"""Each component that scrapes has sums and a series limit, and writes to a real Prometheus.

Each lists its page twice, and its own default interval is a minute, while its target has two seconds.
"""

import itertools
import json
import subprocess
import time

from lib import FOLDER, OPTIONS, Agent, Prometheus, fail, main, say, start, wait_until
from lib.mock_api import MockApi
from lib.servers import Quiet, serve

PORT, API_PORT, LIMIT = 8080, 8081, 30
ADDRESS = f"127.0.0.1:{PORT}"
MONITORS = ("servicemonitors", "podmonitors", "probes", "scrapeconfigs")
KINDS = ("scrape", *MONITORS)
STORE = Prometheus(more='tenant_label = "team"')
RULES = f"""
  forward_to = [prometheus.remote_write.store.receiver]; series_limit = {LIMIT}
  aggregate {{ match = "requests_total"; by = ["kind", "code"] }}
  aggregate {{ match = "seconds_max"; by = ["kind"]; operation = "max" }}
  aggregate {{ match = "misspelt"; by = [] }}
"""
CONFIG = f"""
discovery.file "pods" {{ files = ["{FOLDER}/pods.json"] }}
prometheus.scrape "all" {{ targets = discovery.file.pods.targets; {RULES} }}
{STORE.component}"""
REQUESTS, CREATED = {200: 5000}, {}
SESSIONS = itertools.count()


class Pages(Quiet):
    def do_GET(self):
        kind = self.path[1:].partition("?")[0]
        lines = ["# TYPE requests_total counter"]
        for team, (code, count) in itertools.product("ab", list(REQUESTS.items())):
            lines.append(f'requests_total{{kind="{kind}",team="{team}",code="{code}"}} {count}')
        for team, (code, at) in itertools.product("ab", list(CREATED.items())):
            lines.append(f'requests_created{{kind="{kind}",team="{team}",code="{code}"}} {at}')
        lines += [f'seconds_max{{kind="{kind}",path="{path}"}} {path}' for path in (2, 3)]
        lines += [f'session{{kind="{kind}",id="{next(SESSIONS)}"}} 1' for _ in range(20)]
        self.answer(200, ("\n".join(lines) + "\n").encode())


def spec(kind, interval, more):
    job = [{"targetLabel": "job", "replacement": kind}]
    endpoint = {"port": "web", "path": f"/{kind}", "interval": interval, "relabelings": job, **more}
    static = {"staticConfigs": [{"targets": [ADDRESS]}], "metricsPath": f"/{kind}"}
    prober = {"jobName": kind, "prober": {"url": ADDRESS, "path": f"/{kind}"}, "interval": interval}
    return {
        "servicemonitors": {"selector": {}, "endpoints": [endpoint]},
        "podmonitors": {"selector": {}, "podMetricsEndpoints": [endpoint]},
        "probes": {**prober, "targets": {"staticConfig": {"static": ["t"]}}, **more},
        "scrapeconfigs": {**static, "scrapeInterval": interval, "relabelings": job, **more},
    }[kind]


def send(api, kind, name, event="MODIFIED", **fields):
    api.send(kind, {"metadata": {"namespace": "shop", "name": name}, **fields}, event)


def list_targets(api, event="MODIFIED", **more):
    """Sends two monitors of each kind. The one with the longer interval gets further fields."""
    for kind in MONITORS:
        send(api, kind, "rare", event, spec=spec(kind, "30s", more))
        send(api, kind, "often", event, spec=spec(kind, "2s", {}))
    labels = {"__metrics_path__": "/scrape", "__scrape_interval__": "2s"}
    groups = [
        {"targets": [ADDRESS], "labels": labels | one} for one in ({}, {"__scheme__": "http"})
    ]
    (FOLDER / "pods.new").write_text(json.dumps([] if event == "DELETED" else groups))
    (FOLDER / "pods.new").replace(FOLDER / "pods.json")


def increases(code):
    """Returns the increases of the stored sums for each component and tenant."""
    found = {}
    for row in STORE.query(f'requests_total{{code="{code}"}}[10m]'):
        values = [float(value) for _, value in row["values"]]
        steps = (now - last if now >= last else now for last, now in itertools.pairwise(values))
        found[row["metric"]["kind"], row["metric"].get("team")] = sum(steps)
    return found


def await_increases(what, code, count):
    expected = dict.fromkeys(itertools.product(KINDS, "ab"), count)

    def has_arrived():
        found = increases(code)
        return all(key in found and found[key] >= count for key in expected)

    wait_until(what, has_arrived, 25)
    time.sleep(5)
    if increases(code) != expected:
        fail(f"it is not so that {what}: {increases(code)}")
    say(what)


def by_kind(query):
    return {row["metric"]["kind"]: float(row["value"][1]) for row in STORE.query(query)}


def doctor(agent):
    command = [OPTIONS.alloy, "doctor", f"--url=http://127.0.0.1:{agent.port}"]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def test():
    serve(Pages, PORT)
    api = MockApi(API_PORT)
    port = {"name": "web", "port": PORT, "containerPort": PORT}
    containers, status = [{"name": "c", "ports": [port]}], {"podIP": "127.0.0.1"}
    send(api, "pods", "cart", spec={"containers": containers}, status=status | {"phase": "Running"})
    send(api, "services", "cart", spec={"ports": [port]})
    send(api, "endpoints", "cart", subsets=[{"addresses": [{"ip": "127.0.0.1"}], "ports": [port]}])
    list_targets(api)
    client = f'client {{ api_server = "{api.url}" }}'
    operators = (f'prometheus.operator.{kind} "all" {{ {client}; {RULES} }}\n' for kind in MONITORS)
    agent = Agent("a", CONFIG + "".join(operators))
    start(STORE, agent)
    await_increases("each tenant has its sum, and old counters cause no jump", 200, 0)
    wait_until("each page has a maximum", lambda: len(by_kind("seconds_max")) == len(KINDS))
    CREATED[500] = time.time()
    REQUESTS.update({200: 5100, 404: 8, 500: 3})
    await_increases("a page that two jobs list counts once, at the shorter interval", 200, 100)
    await_increases("a counter that was just created counts from zero", 500, 3)
    await_increases("a counter without a time of creation causes no jump", 404, 0)
    if by_kind("seconds_max") != dict.fromkeys(KINDS, 3):
        fail(f"the maxima are {by_kind('seconds_max')}")
    billed = by_kind("count by (kind) (count_over_time(session[10m]))")
    if len(billed) != len(KINDS) or max(billed.values()) > 2 * LIMIT:
        fail(f"the limit has let these series pass: {billed}")
    said = doctor(agent)
    for title in ("Series limit reached", "Rule without series", "Sums keep their tenant"):
        if said.count(title) != len(KINDS) or "Summed twice" in said:
            fail(f"not each component has {title}, or one sums twice:\n{said}")
    list_targets(api, "DELETED")
    wait_until("the targets have ended", lambda: not STORE.query("up"))
    REQUESTS[200] = 5300
    time.sleep(6)
    list_targets(api)
    await_increases("a target that was out of discovery goes on", 200, 300)
    list_targets(api, metricRelabelings=[{"action": "labeldrop", "regex": "unused"}])
    wait_until("other rules get a warning", lambda: doctor(agent).count("Summed twice") == 4)


if __name__ == "__main__":
    main(test, "OK: the sums of all components that scrape are right.", ["prometheus"])
