#!/usr/bin/env python3
"""`--cluster.kubernetes-zones` with a real API server: members and targets get the zones of their nodes, without any configuration.

The pods have addresses that do not exist, so the test looks only at the owners.
"""

import pathlib
import shutil

from lib import Agent, cluster, fail, main, say, start, wait_until
from lib.kubernetes import (
    CERTIFICATE,
    NEEDS,
    SHOP,
    TOKEN,
    address,
    create,
    node,
    pod,
    request,
    start_api,
    write_endpoints,
)
from lib.programs import run

ZONE, GROUP = "topology.kubernetes.io/zone", "monitoring.coreos.com"
PODS = 6
CONFIG = (
    'prometheus.operator.podmonitors "all" { forward_to = []; clustering { enabled = true } }\n'
    + "".join(
        f"""
discovery.kubernetes "{role}" {{ role = "{role}"; namespaces {{ names = ["shop"] }} }}
prometheus.scrape "{role}" {{ targets = discovery.kubernetes.{role}.targets; forward_to = []; clustering {{ enabled = true }} }}
"""
        for role in ("pod", "endpoints", "endpointslice", "node")
    )
)
# Each agent runs on the node with its name.
AGENTS = cluster(["node-1", "node-2", "node-3"], CONFIG)


def test() -> None:
    start_api()
    make_objects()
    account = pathlib.Path("/run/secrets/kubernetes.io/serviceaccount")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    account.mkdir(parents=True)
    (account / "token").write_text(TOKEN)
    shutil.copy(CERTIFICATE, account / "ca.crt")
    for agent in AGENTS:
        agent.environment = {
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": "6443",
            "K8S_NODE_NAME": agent.name,
            "ALLOY_CLUSTER_KUBERNETES_ZONES": "true",
        }
    first, second, third = AGENTS
    start(*AGENTS)
    wait_until(
        "the members have the zones of their nodes",
        lambda: (
            [member["zone"] for member in first.json("/api/v0/cluster/members")["members"]]
            == ["zone-1", "zone-2", ""]
        ),
    )
    if "the node has no label" not in third.said():
        fail("the member without a zone does not say why")
    expect("each target is in its zone", first, [{"node-1"}, {"node-2"}])
    second.kill()
    expect(
        "the other members take the targets of an empty zone",
        first,
        [{"node-1"}, {"node-1", "node-3"}],
    )
    start(second)
    expect("they return to their zone", first, [{"node-1"}, {"node-2"}])


def make_objects() -> None:
    create("/api/v1/namespaces", {"metadata": {"name": "shop"}})
    for number in (1, 2, 3):
        body, status = node(f"node-{number}", number)
        body["metadata"]["labels"] |= {ZONE: f"zone-{number}"} if number < 3 else {}
        status["addresses"] = [
            {"type": "InternalIP", "address": address(number + PODS) if number < 3 else "10.30.0.1"}
        ]
        create("/api/v1/nodes", body, status)
    create(
        f"{SHOP}/services",
        {"metadata": {"name": "web"}, "spec": {"ports": [{"name": "http", "port": 8080}]}},
    )
    for number in range(PODS):
        create(f"{SHOP}/pods", *pod(f"web-{number}", number, f"node-{number % 2 + 1}"))
    write_endpoints("POST", *range(PODS))
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    create(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        {
            "metadata": {"name": f"podmonitors.{GROUP}"},
            "spec": {
                "group": GROUP,
                "scope": "Namespaced",
                "names": {"plural": "podmonitors", "kind": "PodMonitor"},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
            },
        },
    )
    wait_until(
        "monitors are served",
        lambda: request("GET", f"/apis/{GROUP}/v1/podmonitors", is_sure=False),
    )
    create(
        f"/apis/{GROUP}/v1/namespaces/shop/podmonitors",
        {
            "apiVersion": f"{GROUP}/v1",
            "kind": "PodMonitor",
            "metadata": {"name": "web"},
            "spec": {"selector": {}, "podMetricsEndpoints": [{"port": "http"}]},
        },
    )


def expect(what: str, agent: Agent, owners: list[set[str]]) -> None:
    """Waits until the targets of all five components on the first and the second node have these owners."""
    places = {address(number): number % 2 for number in range(PODS)} | {
        address(PODS + 1): 0,
        address(PODS + 2): 1,
    }

    def is_so() -> bool:
        found: list[set[str]] = [set(), set()]
        keys = agent.json("/api/v0/cluster/ownership")["keys"]
        for key in keys:
            host = key["name"].split("/")[2].partition(":")[0]
            if host in places:
                found[places[host]].add(key["owner"])
        return found == owners and len({key["component"] for key in keys}) == 5

    wait_until(what, is_so)
    say(what)


if __name__ == "__main__":
    main(test, "OK: targets are scraped within their zones.", NEEDS)
