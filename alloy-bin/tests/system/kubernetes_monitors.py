#!/usr/bin/env python3
"""Monitors of the Prometheus operator in a real API server: the targets of two agents follow them, while they, services, pods and secrets change.

Targets are at addresses that do not exist. A proxy that monitors name answers in their place, and notes what is asked for, and with which password.
That monitors mean what the operator and Prometheus make of them is proven by unit tests: `tables.py` has their table, and relabel_like_prometheus.rs
and kubernetes_discovery.py have the rest. `.ci/build` makes the API server.
"""

import base64
import time

from lib import cluster, fail, main, say, start, wait_until
from lib.kubernetes import (
    BY_FILE,
    NEEDS,
    SERVER,
    SHOP,
    Json,
    address,
    create,
    pod,
    request,
    start_api,
    start_server,
    write_endpoints,
)
from lib.servers import Quiet, serve

PROXY, GROUP = "http://127.0.0.1:9000", "monitoring.coreos.com"
CONFIG = f'prometheus.remote_write "store" {{ endpoint {{ url = "{PROXY}" }} }}\n' + "".join(
    f'prometheus.operator.{kind} "all" {{ forward_to = [prometheus.remote_write.store.receiver]; client {{ {BY_FILE} }}; clustering {{ enabled = true }} }}\n'
    for kind in ("servicemonitors", "podmonitors", "probes", "scrapeconfigs")
)
AGENTS = cluster(["nora", "olaf"], CONFIG)
TOKEN, SELECTOR = (
    {"credentials": {"name": "keys", "key": "token"}},
    {"selector": {"matchLabels": {"app": "web"}}},
)
VIA = {"proxyUrl": PROXY}
# Kind and version, name and what the monitor says.
MONITORS: list[tuple[str, str, str, Json]] = [
    (
        "ServiceMonitor",
        "v1",
        "service",
        SELECTOR
        | {
            "endpoints": [
                {"port": "http", "interval": "1s", "path": "/service", "authorization": TOKEN} | VIA
            ]
        },
    ),
    (
        "PodMonitor",
        "v1",
        "pods",
        SELECTOR
        | {"podMetricsEndpoints": [{"port": "http", "interval": "1s", "path": "/pod"} | VIA]},
    ),
    (
        "Probe",
        "v1",
        "list",
        {
            "prober": {"url": "10.31.0.1:9115", "path": "/probe"} | VIA,
            "interval": "1s",
            "targets": {"staticConfig": {"static": ["a.example"]}},
        },
    ),
    (
        "ScrapeConfig",
        "v1alpha1",
        "static",
        {
            "scrapeInterval": "1s",
            "metricsPath": "/static",
            "staticConfigs": [{"targets": ["10.32.0.1:80"]}],
        }
        | VIA,
    ),
    # One endpoint of this one is wrong.
    (
        "ServiceMonitor",
        "v1",
        "half",
        {
            "selector": {},
            "endpoints": [
                {
                    "port": "http",
                    "path": "/bad",
                    "authorization": {"credentials": {"name": "none", "key": "x"}},
                },
                {"port": "http", "interval": "1s", "path": "/beside"} | VIA,
            ],
        },
    ),
]
# When which URL was asked for, and with which password.
ASKED: list[tuple[float, str, str]] = []
Asked = set[tuple[str, str]]


class Proxy(Quiet):
    """All targets, and the endpoint."""

    def do_GET(self) -> None:
        ASKED.append(
            (time.time(), self.path.partition("?")[0], self.headers.get("Authorization", ""))
        )
        self.answer(200, b"requests 1\n")

    def do_POST(self) -> None:
        self.body()
        self.answer(204)


def test() -> None:
    serve(Proxy, 9000)
    start_api()
    make_objects()
    start(*AGENTS)
    others = {("http://10.31.0.1:9115/probe", ""), ("http://10.32.0.1:80/static", "")}
    expect(
        "at the start",
        others
        | of_service(3, "service", "Bearer first")
        | of_pods(3, "pod")
        | of_service(3, "beside"),
    )
    keys = AGENTS[0].json("/api/v0/cluster/ownership")["keys"]
    wait_until(
        "each target is at one of both",
        lambda: (
            sum(agent.total("prometheus_scrape_targets_gauge") for agent in AGENTS) == len(keys)
        ),
    )
    log = AGENTS[0].said()
    if (
        not any("shop/half: " in line and "secrets shop/none" in line for line in log.splitlines())
        or "Bearer" in log
        or encoded("first") in log
    ):
        fail("the log does not say which Secret is missing, or it has one")

    monitors = f"/apis/{GROUP}/v1/namespaces/shop"
    request(
        "PATCH",
        f"{monitors}/servicemonitors/service",
        {
            "spec": {
                "endpoints": [
                    {"port": "http", "interval": "1s", "path": "/changed", "authorization": TOKEN}
                    | VIA
                ]
            }
        },
    )
    request("DELETE", f"{monitors}/podmonitors/pods")
    request("DELETE", f"{monitors}/servicemonitors/half")
    write_endpoints("PATCH", 0, 1)
    expect(
        "after monitors and endpoints have changed",
        others | of_service(2, "changed", "Bearer first"),
    )
    request("PATCH", f"{SHOP}/secrets/keys", {"data": {"token": encoded("second")}})
    expect(
        "after a token in a Secret has changed", others | of_service(2, "changed", "Bearer second")
    )
    SERVER.kill()
    time.sleep(5)
    expect("while the API server is away", others | of_service(2, "changed", "Bearer second"))
    start_server()
    AGENTS[0].stop()
    expect("after one of the agents has left", others | of_service(2, "changed", "Bearer second"))


def make_objects() -> None:
    anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    create("/api/v1/namespaces", {"metadata": {"name": "shop"}})
    create(f"{SHOP}/secrets", {"metadata": {"name": "keys"}, "data": {"token": encoded("first")}})
    create(
        f"{SHOP}/services",
        {
            "metadata": {"name": "web", "labels": {"app": "web"}},
            "spec": {"ports": [{"name": "http", "port": 8080}]},
        },
    )
    for number in range(3):
        create(f"{SHOP}/pods", *pod(f"web-{number}", number, "n"))
    write_endpoints("POST", 0, 1, 2)
    for kind, version, name, spec in MONITORS:
        plural = kind.lower() + "s"
        if name != "half":
            create(
                "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
                {
                    "metadata": {"name": f"{plural}.{GROUP}"},
                    "spec": {
                        "group": GROUP,
                        "scope": "Namespaced",
                        "names": {"plural": plural, "kind": kind, "singular": kind.lower()},
                        "versions": [
                            {"name": version, "served": True, "storage": True, "schema": anything}
                        ],
                    },
                },
            )
            wait_until(
                f"{plural} are served",
                lambda path=f"/apis/{GROUP}/{version}/{plural}": request(
                    "GET", path, is_sure=False
                ),
            )
        create(
            f"/apis/{GROUP}/{version}/namespaces/shop/{plural}",
            {
                "apiVersion": f"{GROUP}/{version}",
                "kind": kind,
                "metadata": {"name": name},
                "spec": spec,
            },
        )


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def of_pods(count: int, path: str, password: str = "") -> Asked:
    return {(f"http://{address(number)}:8080/{path}", password) for number in range(count)}


def of_service(pods: int, path: str, password: str = "") -> Asked:
    """The service has an address without a pod, too."""
    return of_pods(pods, path, password) | {(f"http://10.77.0.1:8080/{path}", password)}


def expect(when: str, wanted: Asked) -> None:
    """Waits until exactly these are asked for. A changed Secret is read within a minute."""

    def differences() -> Asked:
        return {
            (url, password) for at, url, password in list(ASKED) if at > time.time() - 5
        } ^ wanted

    try:
        wait_until(f"the targets are right {when}", lambda: not differences(), 180)
    finally:
        say(f"{when}: {len(wanted)} targets; {differences() or 'none'} are wrong")


if __name__ == "__main__":
    main(test, "OK: targets follow the monitors.", NEEDS)
