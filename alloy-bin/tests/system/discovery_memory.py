#!/usr/bin/env python3
"""A member keeps at most 3 KiB for a pod that it does not own, and 0.5 KiB for such a target from a file.

Each pipeline runs with few and with many objects, and the difference of the anonymous memory counts. The agents wait for more members, so they own nothing.
"""

import hashlib
import json
import pathlib

from lib import FOLDER, Agent, fail, main, say, start, wait_until
from lib.mock_api import MockApi
from lib.programs import Failure

PODS, FILE_TARGETS, REPLICAS = (500, 8_500), (2_000, 62_000), 20
SHARED = "forward_to = []; clustering { enabled = true }"
CLIENT = f'client {{ api_server = "SOURCE" }}; {SHARED}'
DISCOVERY = 'discovery.kubernetes "a" { role = "ROLE"; api_server = "SOURCE" }; '
SCRAPE = f"""
discovery.relabel "a" {{
  targets = array.concat(discovery.kubernetes.a.targets, [])
  rule {{ source_labels = ["__meta_kubernetes_pod_container_port_name"]; regex = "metrics"; action = "keep" }}
  rule {{ regex = "__meta_kubernetes_pod_label_(.*)"; action = "labelmap" }}
}}
prometheus.scrape "a" {{ targets = discovery.relabel.a.output; {SHARED} }}
"""
# The pipelines, each with its number of keys for one pod.
PIPELINES = {
    "pod": (DISCOVERY.replace("ROLE", "pod") + SCRAPE, 1),
    "endpointslice": (DISCOVERY.replace("ROLE", "endpointslice") + SCRAPE, 1),
    "servicemonitors": (f'prometheus.operator.servicemonitors "a" {{ {CLIENT} }}', 1),
    "podmonitors": (f'prometheus.operator.podmonitors "a" {{ {CLIENT} }}', 1),
    "logs": (
        DISCOVERY.replace("ROLE", "pod")
        + f'loki.source.kubernetes "a" {{ targets = discovery.kubernetes.a.targets; {CLIENT} }}',
        2,
    ),
    "podlogs": (f'loki.source.podlogs "a" {{ {CLIENT} }}', 2),
}
FROM_FILE = f'discovery.file "a" {{ files = ["SOURCE"] }}; prometheus.scrape "a" {{ targets = discovery.file.a.targets; {SHARED} }}'


def ip(number: int) -> str:
    return f"127.1.{number // 250}.{number % 250}"


def add_service(api: MockApi, first: int) -> None:
    """Adds a service with its monitors and pods. A pod has two containers, three ports, six labels and two annotations."""
    app = f"application-{first}"
    labels = {
        f"app.kubernetes.io/{name}": app for name in ("name", "instance", "component", "part-of")
    }
    labels |= {"pod-template-hash": "5d9c7b8f64", "kubernetes.io/service-name": app}
    meta = {"name": app, "namespace": "production", "labels": labels}
    ports = [
        {"name": name, "port": port, "containerPort": port, "protocol": "TCP"}
        for port, name in enumerate(["web", "metrics", "admin"], 8080)
    ]
    containers = [{"name": "main", "ports": ports[:2]}, {"name": "sidecar", "ports": ports[2:]}]
    backends = []
    for number in range(first, first + REPLICAS):
        digest = hashlib.sha256(str(number).encode()).hexdigest()
        name, node = f"{app}-5d9c7b8f64-{number}", f"worker-{number % 300}.example"
        own = {
            "name": name,
            "uid": digest[:36],
            "annotations": {"checksum": digest, "example/scrape": "true"},
        }
        statuses = [
            {"name": one["name"], "containerID": f"containerd://{digest}"} for one in containers
        ]
        spec = {
            "nodeName": node,
            "containers": [one | {"image": f"images.example/{app}:1.2.3"} for one in containers],
        }
        status = {
            "phase": "Running",
            "podIP": ip(number),
            "hostIP": ip(0),
            "containerStatuses": statuses,
        }
        api.send("pods", {"metadata": meta | own, "spec": spec, "status": status})
        reference = {"kind": "Pod", "namespace": "production", "name": name}
        backends.append(
            {"ip": ip(number), "addresses": [ip(number)], "nodeName": node, "targetRef": reference}
        )
    api.send("services", {"metadata": meta, "spec": {"ports": ports[:2]}})
    api.send(
        "endpoints", {"metadata": meta, "subsets": [{"ports": ports[:2], "addresses": backends}]}
    )
    api.send("endpointslices", {"metadata": meta, "ports": ports[:2], "endpoints": backends})
    selector = {"selector": {"matchLabels": {"app.kubernetes.io/name": app}}}
    api.send("podlogs", {"metadata": meta, "spec": selector})
    for kind, field in [("servicemonitors", "endpoints"), ("podmonitors", "podMetricsEndpoints")]:
        api.send(kind, {"metadata": meta, "spec": selector | {field: [{"port": "metrics"}]}})


def api_with(pods: int, port: int) -> str:
    api = MockApi(port)
    api.send("namespaces", {"metadata": {"name": "production"}})
    for first in range(0, pods, REPLICAS):
        add_service(api, first)
    return api.url


def file_with(targets: int) -> str:
    path = FOLDER / f"{targets}.json"
    groups = [
        {
            "targets": [f"{ip(number)}:9100"],
            "labels": {"job": "node", "rack": f"r{number // 40}", "host": f"host-{number}"},
        }
        for number in range(targets)
    ]
    path.write_text(json.dumps(groups))
    return str(path)


def member(name: str, config: str, keys: int) -> Agent:
    flags = [
        "--cluster.enabled",
        "--cluster.advertise-address=127.0.0.1",
        "--cluster.wait-for-size=9",
    ]
    agent = Agent(f"{name}-{keys}", config, *flags)
    start(agent)
    wait_until(
        f"{name} has {keys} keys",
        lambda: agent.json("/api/v0/cluster/ownership?limit=0")["total"] == keys,
        180,
    )
    return agent


def memory_bytes(agent: Agent) -> int:
    status = pathlib.Path(f"/proc/{agent.process().pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) * 1024


def check(name: str, config: str, keys_each: int, sources: dict[int, str], bytes_max: int) -> None:
    small, large = (
        member(name, config.replace("SOURCE", source), count * keys_each)
        for count, source in sources.items()
    )

    def cost() -> int:
        return (memory_bytes(large) - memory_bytes(small)) // (max(sources) - min(sources))

    try:
        # The allocator returns the memory of the start within a few seconds.
        wait_until("the memory is returned", lambda: cost() <= bytes_max, 20)
    except Failure:
        fail(f"{name}: {cost()} bytes each are more than {bytes_max}")
    say(f"{name}: {cost()} bytes each")
    small.kill()
    large.kill()


def test() -> None:
    apis = {pods: api_with(pods, port) for port, pods in enumerate(PODS, 9000)}
    for name, (config, keys_each) in PIPELINES.items():
        check(name, config, keys_each, apis, 3072)
    check("file", FROM_FILE, 1, {count: file_with(count) for count in FILE_TARGETS}, 512)


main(test, "the targets of other members take little memory")
