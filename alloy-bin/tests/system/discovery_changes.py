#!/usr/bin/env python3
"""Every component that follows changes of targets ends with the targets of an agent that has just started.

Objects of all kinds, monitors, a file and an HTTP list change at random, from `--seed`. The rules put each discovered label into the
target's key. `--reference` names another program for the fresh agent, such as a release. The agents wait for more members, so they scrape nothing.
"""

import json
import random

from lib import FOLDER, OPTIONS, Agent, fail, main, say, start, wait_until
from lib.mock_api import Json, MockApi
from lib.programs import Failure
from lib.servers import Quiet, serve

ROUNDS, EVENTS = 4, 25
ROLES = ["pod", "node", "service", "endpoints", "endpointslice", "ingress"]
MONITORS = ["servicemonitors", "podmonitors", "probes", "scrapeconfigs"]
KINDS = [
    "nodes",
    "pods",
    "services",
    "endpoints",
    "endpointslices",
    "ingresses",
    "podlogs",
    *MONITORS,
]
SERVER, LIST_URL, LIST = (
    'api_server = "http://127.0.0.1:9000"',
    "http://127.0.0.1:9001",
    FOLDER / "list.json",
)
SHARED = "forward_to = []; clustering { enabled = true }"
RULE = 'rule { action = "labelmap"; regex = "__meta_(.*)" }'
CONFIG = "\n".join(
    [
        *(
            f'discovery.kubernetes "{role}" {{ role = "{role}"; {SERVER}; attach_metadata {{ node = true; namespace = true }} }}'
            for role in ROLES
        ),
        f'discovery.file "a" {{ files = ["{LIST}"] }}',
        f'discovery.http "a" {{ url = "{LIST_URL}"; refresh_interval = "1s" }}',
        f'discovery.relabel "a" {{ {RULE}; targets = array.concat(discovery.file.a.targets, discovery.http.a.targets, '
        + ", ".join(f"discovery.kubernetes.{role}.targets" for role in ROLES)
        + ") }",
        f'prometheus.scrape "a" {{ targets = discovery.relabel.a.output; {SHARED} }}',
        *(
            f'prometheus.operator.{kind} "a" {{ {RULE}; client {{ {SERVER} }}; {SHARED} }}'
            for kind in MONITORS
        ),
        f'loki.source.kubernetes "a" {{ targets = discovery.kubernetes.pod.targets; client {{ {SERVER} }}; {SHARED} }}',
        f'loki.source.podlogs "a" {{ client {{ {SERVER} }}; {SHARED} }}',
    ]
)
CHANCE = random.Random()
pick = CHANCE.choice


class List(Quiet):
    def do_GET(self) -> None:
        self.answer(200, LIST.read_bytes(), Content_Type="application/json")


def address() -> str:
    return f"127.0.1.{CHANCE.randrange(1, 9)}"


def monitor(kind: str) -> Json:
    selector = {"selector": pick([{}, {"matchLabels": {"app": pick("12")}}])}
    selection = selector | {
        "namespaceSelector": pick([{}, {}, {"any": True}, {"matchNames": ["x", "y"]}])
    }
    endpoints = [{"port": "web", "params": {"a": pick([["1"], ["1", "2"]])}}, {"path": "/other"}][
        : pick([1, 2])
    ]
    specs: dict[str, Json] = {
        "servicemonitors": selection
        | {"endpoints": endpoints, "attachMetadata": {"node": pick([True, False])}},
        "podmonitors": selection | {"podMetricsEndpoints": endpoints},
        "probes": {
            "prober": {"url": address()},
            "targets": pick([{"ingress": selection}, {"staticConfig": {"static": [address()]}}]),
        },
        "scrapeconfigs": {
            "staticConfigs": [{"targets": [address()]}],
            "httpSDConfigs": [{"url": LIST_URL, "refreshInterval": "1s"}],
            "kubernetesSDConfigs": [{"role": pick(["Pod", "Service", "EndpointSlice"])}],
        },
        "podlogs": selector | {"namespaceSelector": {"matchLabels": {"app": pick("12")}}},
    }
    return specs[kind]


def any_object(kind: str) -> Json:
    meta: Json = {
        "name": pick("abc"),
        "labels": {"app": pick("12"), "kubernetes.io/service-name": pick("abc")},
    }
    if kind == "namespaces":
        return {"metadata": meta | {"name": pick("xy")}}
    if kind == "nodes":
        return {
            "metadata": meta,
            "status": {"addresses": [{"type": "InternalIP", "address": address()}]},
        }
    meta |= {
        "namespace": pick("xy"),
        "uid": pick("uv"),
        "annotations": {"a.b": "1", "a/b": pick(["", "2"])},
    }
    if kind in [*MONITORS, "podlogs"]:
        return {"metadata": meta, "spec": monitor(kind)}
    ports = [
        {"name": "web", "port": 80, "containerPort": 80},
        {"port": 81, "containerPort": pick([81, 82])},
    ]
    backends = [
        {
            "ip": address(),
            "addresses": [address()],
            "nodeName": pick(["", "a", "b"]),
            "targetRef": {
                "kind": pick(["Pod", "Pod", "Node"]),
                "namespace": meta["namespace"],
                "name": pick("abc"),
            },
        }
        for _ in range(2)
    ]
    # Each kind has only some of these fields, and the agent ignores the others.
    return {
        "metadata": meta,
        "spec": {
            "nodeName": pick("abc"),
            "containers": [{"name": "main", "ports": ports}],
            "initContainers": [{"name": pick(["init", "setup"])}],
            "ports": ports,
            "rules": [
                {"host": address()},
                {"host": address(), "http": {"paths": [{}, {"path": "/a"}]}},
            ],
        },
        "status": {"podIP": pick(["", address(), address()])},
        "subsets": [{"ports": ports, "addresses": backends[:1], "notReadyAddresses": backends[1:]}],
        "endpoints": backends,
        "ports": ports,
    }


def change(api: MockApi, count: int, kinds: list[str]) -> None:
    for kind in CHANCE.choices(["namespaces", *kinds], k=count):
        api.send(kind, any_object(kind), "DELETED" if CHANCE.random() < 0.2 else "MODIFIED")
    groups = [
        {"targets": [address(), address()], "labels": {pick("ab"): pick("12")}} for _ in range(4)
    ]
    LIST.write_text(json.dumps(groups))


def member(name: str) -> Agent:
    flags = [
        "--cluster.enabled",
        "--cluster.advertise-address=127.0.0.1",
        "--cluster.wait-for-size=9",
    ]
    return Agent(name, CONFIG, *flags)


def keys(agent: Agent) -> set[tuple[str, str, str]]:
    return {
        (key["component"], key["name"], key["key"])
        for key in agent.json("/api/v0/cluster/ownership")["keys"]
    }


def compare(follower: Agent, name: str) -> set[str]:
    """Waits until the follower has the keys of a fresh agent. Returns the components that have some."""
    fresh = member(name)
    fresh.program = OPTIONS.reference
    start(fresh)
    try:
        wait_until(
            "both agents have the same keys", lambda: keys(fresh) and keys(fresh) == keys(follower)
        )
    except Failure:
        fail(f"only one agent has {sorted(keys(fresh) ^ keys(follower))[:10]}")
    fresh.kill()
    say(f"{name} has the same {len(keys(follower))} keys")
    return {component for component, _, _ in keys(follower)}


def test() -> None:
    CHANCE.seed(OPTIONS.seed)
    api = MockApi(9000)
    change(api, 4 * EVENTS, KINDS)
    serve(List, 9001)
    follower = member("follower")
    start(follower)
    components = compare(follower, "fresh")
    for number in range(ROUNDS):
        # A changed monitor selects from all objects again, which would hide a missed event.
        change(api, EVENTS, KINDS if number % 2 else KINDS[:6])
        components |= compare(follower, f"fresh-{number}")
    if len(components) != CONFIG.count(SHARED):
        fail(f"only these components had keys: {components}")


main(test, "each component has followed all changes", seed="1", reference="")
