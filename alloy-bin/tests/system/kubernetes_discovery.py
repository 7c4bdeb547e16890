#!/usr/bin/env python3
"""`discovery.kubernetes` and Prometheus' own discovery, with a real API server: the same targets in all roles, label by label.

Meanwhile objects come, change and go, the API server is killed, connections are cut and freeze, and versions are forgotten. `.ci/build` makes the API
server. ALLOY_TEST_PROMETHEUS names a Prometheus 3 with this discovery, which Debian's does not have.
"""

import json
import pathlib
import time

from lib import Agent, Prometheus, fail, find, main, say, start, wait_until
from lib import kubernetes as api
from lib.kubernetes import BY_FILE, BY_HAND, NEEDS, SHOP, SLICES, TOKEN, create, node, pod
from lib.programs import PATIENCE_S

ROLES = ("pod", "node", "service", "endpoints", "endpointslice", "ingress")
# Labels of Prometheus' targets that are not of the discovery.
OTHERS = ("job", "__scheme__", "__metrics_path__", "__scrape_interval__", "__scrape_timeout__")
Targets = set[frozenset[tuple[str, str]]]
# Metadata of nodes and namespaces, as far as the role has it.
METADATA = {
    role: {"node": role in ("pod", "endpoints", "endpointslice"), "namespace": role != "node"}
    for role in ROLES
}
PEER = Prometheus(
    config=json.dumps(
        {
            "scrape_configs": [
                {
                    "job_name": role,
                    "relabel_configs": [{"action": "drop"}],
                    "kubernetes_sd_configs": [
                        {
                            "role": role,
                            "api_server": "https://127.0.0.1:6443",
                            "authorization": {"credentials": TOKEN},
                            "tls_config": {"insecure_skip_verify": True},
                            "attach_metadata": METADATA[role],
                        }
                    ],
                }
                for role in ROLES
            ]
        }
    )
)
ONE = Agent(
    "agent",
    "\n".join(
        f'discovery.kubernetes "{role}" {{ role = "{role}"; {BY_HAND if role in ("pod", "node") else BY_FILE}; '
        f"attach_metadata {{ node = {json.dumps(METADATA[role]['node'])}; namespace = {json.dumps(METADATA[role]['namespace'])} }} }}"
        for role in ROLES
    ),
)
SCOPED = Agent(
    "scoped",
    f"""
discovery.kubernetes "own" {{ role = "pod"; {BY_FILE} }}
discovery.kubernetes "all" {{ role = "pod"; all_nodes = true; {BY_FILE} }}
""",
    environment={"ALLOY_DISCOVERY_NODE": "node-2"},
)


def test() -> None:
    api.start_api()
    make_objects()
    start(PEER, ONE)
    compare("at the start", "web-0")
    change()
    compare("after changes and deletes", "web-6", "web-5")
    api.restart_server()
    add_pod(1)
    compare("after the API server was killed", "late-1")
    cut_off()
    compare("after versions were forgotten", "late-2", "late-1")
    api.freeze()
    add_pod(3)
    compare("after connections were frozen without a word", "late-3", "late-2")
    start(SCOPED)
    pods = found(ONE, "pod")
    own = {target for target in pods if ("__meta_kubernetes_pod_node_name", "node-2") in target}
    wait_until(
        "an agent on one node of many finds its own pods, unless it is told otherwise",
        lambda: (
            (len(found(SCOPED, "own")), len(found(SCOPED, "all"))) == (len(own), len(pods))
            and own != pods
        ),
    )
    if "only what is on this node is discovered" not in SCOPED.said():
        fail("the agent does not say that it finds only what is on its node")


def make_objects() -> None:
    create("/api/v1/namespaces", {"metadata": {"name": "shop", "labels": {"team": "a-b"}}})
    create("/api/v1/namespaces", {"metadata": {"name": "other"}})
    for number in (1, 2):
        create("/api/v1/nodes", *node(f"node-{number}", number))
    for number in range(6):
        create(
            f"{SHOP}/pods",
            *pod(f"web-{number}", number, f"node-{number % 2 + 1}", is_ready=number != 3),
        )
    create("/api/v1/namespaces/other/pods", *pod("lonely", 20, "node-1"))
    body, _ = pod("waits", 21, "")
    del body["spec"]["nodeName"]
    create(f"{SHOP}/pods", body)
    for name, metadata, spec in (
        (
            "web",
            {"labels": {"app": "web"}, "annotations": {"a.b/c": "d"}},
            {"ports": [{"name": "http", "port": 80, "targetPort": 8080}]},
        ),
        ("headless", {}, {"clusterIP": "None", "ports": [{"port": 81}]}),
        (
            "outside",
            {},
            {"type": "ExternalName", "externalName": "example.com", "ports": [{"port": 82}]},
        ),
        ("balanced", {}, {"type": "LoadBalancer", "ports": [{"name": "x", "port": 83}]}),
    ):
        create(f"{SHOP}/services", {"metadata": {"name": name, **metadata}, "spec": spec})
    api.write_endpoints("POST", *range(6))
    create(
        SLICES,
        {
            "addressType": "IPv6",
            "metadata": {"name": "empty", "labels": {"kubernetes.io/service-name": "none"}},
            "endpoints": [],
            "ports": [],
        },
    )
    create(
        SLICES,
        {
            "addressType": "IPv6",
            "metadata": {"name": "six"},
            "endpoints": [{"addresses": ["fd00::1"]}],
            "ports": [{"port": 90}],
        },
    )
    backend = {
        "pathType": "ImplementationSpecific",
        "backend": {"service": {"name": "web", "port": {"number": 80}}},
    }
    rules = [
        {
            "host": "a.example.com",
            "http": {"paths": [{"path": "/x", **backend}, {"path": "", **backend}]},
        },
        {"host": "b.c.example.com", "http": {"paths": [{"path": "/y", **backend}]}},
        {"host": "plain.org"},
    ]
    create(
        "/apis/networking.k8s.io/v1/namespaces/shop/ingresses",
        {
            "metadata": {"name": "front", "labels": {"a": "b"}, "annotations": {"k.l/m": "n"}},
            "spec": {
                "ingressClassName": "nginx",
                "tls": [{"hosts": ["*.example.com"], "secretName": "s"}],
                "rules": rules,
            },
        },
    )


def found(agent: Agent, label: str) -> Targets:
    """Returns the targets that a component of an agent exports."""
    targets = agent.json(f"/api/v0/web/components/discovery.kubernetes.{label}")["exports"][0][
        "value"
    ]["value"]
    return {
        frozenset(
            (pair["key"], pair["value"]["value"])
            for pair in target["value"]
            if pair["value"]["value"]
        )
        for target in targets
    }


def found_by_prometheus(role: str) -> Targets:
    labels = [
        target["discoveredLabels"]
        for target in PEER.ask("targets", state="dropped")["droppedTargets"]
    ]
    return {
        frozenset((name, text) for name, text in one.items() if text and name not in OTHERS)
        for one in labels
        if one["job"] == role
    }


def compare(when: str, has: str, lacks: str = "nobody") -> None:
    """Waits until both have found the same, the one pod among it and the other not."""
    begun = time.time()
    while True:
        both = {role: (found(ONE, role), found_by_prometheus(role)) for role in ROLES}
        pods = {
            text
            for target in both["pod"][0]
            for name, text in target
            if name == "__meta_kubernetes_pod_name"
        }
        if (
            all(ours and ours == theirs for ours, theirs in both.values())
            and has in pods
            and lacks not in pods
        ):
            return say(
                f"{when}: the same as Prometheus after {time.time() - begun:.0f} s: { ({role: len(ours) for role, (ours, _) in both.items()}) }"
            )
        if time.time() > begun + PATIENCE_S:
            for role, (ours, theirs) in both.items():
                for one, other in zip(ours - theirs, theirs - ours):
                    print(
                        f"{role}: the agent has {sorted(one - other)}, Prometheus {sorted(other - one)}"
                    )
            fail(f"{when}: not the same targets as Prometheus")
        time.sleep(0.5)


def change() -> None:
    create(f"{SHOP}/pods", *pod("web-6", 6, "node-1"))
    api.request("PATCH", f"{SHOP}/pods/web-3/status", {"status": pod("web-3", 3, "node-2")[1]})
    api.request("PATCH", f"{SHOP}/pods/web-4", {"metadata": {"labels": {"new": "label"}}})
    api.request("DELETE", f"{SHOP}/pods/web-5?gracePeriodSeconds=0")
    api.request(
        "PATCH", "/api/v1/nodes/node-1", {"metadata": {"labels": {"zone/a.b": "elsewhere"}}}
    )
    api.request("PATCH", f"{SHOP}/services/web", {"metadata": {"annotations": {"a.b/c": "e"}}})
    api.request("DELETE", f"{SHOP}/services/headless")
    api.write_endpoints("PATCH", 0, 1, 2, 3, 4, 6)


def add_pod(number: int) -> None:
    """Adds a pod, and removes the one before."""
    create(f"{SHOP}/pods", *pod(f"late-{number}", 40 + number, "node-2"))
    if number > 1:
        api.request("DELETE", f"{SHOP}/pods/late-{number - 1}?gracePeriodSeconds=0")


def cut_off() -> None:
    """While the agent is cut off, things change, and what was before is forgotten: a watch cannot go on."""
    api.keep_out()
    api.SERVER.kill()
    wait_until("the agent says that targets may be out of date", ONE.trouble)
    before = found(ONE, "pod")
    api.start_server()
    add_pod(2)
    api.forget()
    api.restart_server()
    time.sleep(3)
    if found(ONE, "pod") != before:
        fail("targets are lost while the API server is away")
    api.keep_out("-D")
    wait_until("the agent lists anew", lambda: "listing anew" in ONE.said() and not ONE.trouble())


def has_discovery() -> str:
    program = pathlib.Path(find("prometheus") or "").read_bytes()
    return (
        ""
        if b"discovery/kubernetes" in program
        else "this Prometheus finds no pods; ALLOY_TEST_PROMETHEUS names another one"
    )


if __name__ == "__main__":
    main(
        test,
        "OK: the same targets as Prometheus, through all of it.",
        (*NEEDS, "prometheus"),
        has_discovery,
    )
