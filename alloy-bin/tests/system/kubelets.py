#!/usr/bin/env python3
"""Installs the chart with its images on a real Kubernetes cluster, and judges at the receivers what arrives.

A StatefulSet with claims, a DaemonSet on the kubelet's logs and two Deployments with OTLP run side by side. Each is rolled out during an outage of its
receiver. No scrape, line or acknowledged span may be lost or doubled. Then the default DaemonSet and a StatefulSet without claims follow, which
`--situation without-volumes` runs alone. This takes about seven minutes, and needs root, cgroup v1 and a free core.

--situation runs one of these with the StatefulSet instead, and prints what was lost, doubled and stale:

  dead-node         a node dies for good with its volumes during an outage; --nodes 3 gives each member its own node
  new-installation  the generated key keeps a pod of another namespace out, and lasts through an upgrade and a rollback
  upgrade           `helm upgrade` from the chart of the commit --released, whose agent .ci/run has built; then the notes' steps add a key
  switch            that release keeps its key and stays one cluster through an upgrade, `helm template` with `kubectl apply`, Helm again and a rollback
  bad-change        good, invalid and harmful changes and `helm rollback` meet the chart's hook and the staged rollout
  refused-change    a pod is added after a refusal; `helm rollback` and a corrected upgrade each end on one version
  api-outage        scaling restarts no pod, and a crashed container restarts while the API server is away

`--situation discovery` only compares the targets of `discovery.kubelet` with those of the API server.
"""

import functools
import os
import sys
import threading
from collections.abc import Callable
from traceback import format_exception

from cluster import images, machine
from cluster.control_plane import start_control_plane
from cluster.node import Node, start_nodes
from cluster.pods import follow_pods
from lib import OPTIONS, fail, find, main, need, say
from lib.programs import Failure
from workloads.api_outage import test_api_outage
from workloads.daemonset import test_daemonset
from workloads.deployment import test_default_deployment, test_gateway
from workloads.discovery import test_discovery
from workloads.keys import test_new_installation, test_switch
from workloads.situations import test_bad_change, test_dead_node, test_refused_change, test_upgrade
from workloads.statefulset import test_statefulset
from workloads.without_volumes import test_without_volumes

SITUATIONS: dict[str, Callable[[list[Node]], None]] = {
    "rollouts": lambda nodes: rollouts(nodes),
    "without-volumes": lambda nodes: rollouts_without_volumes(nodes),
    "discovery": test_discovery,
    "dead-node": test_dead_node,
    "new-installation": lambda _: test_new_installation(),
    "upgrade": lambda _: test_upgrade(machine.scratch() / "released/charts/alloy"),
    "switch": lambda _: test_switch(machine.scratch() / "released/charts/alloy"),
    "bad-change": lambda _: test_bad_change(),
    "refused-change": lambda _: test_refused_change(),
    "api-outage": lambda _: test_api_outage(),
}


def test() -> None:
    # No proxy can be reached from this network.
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    start_control_plane()
    follow_pods()
    nodes = start_nodes(int(OPTIONS.nodes))
    say(f"the cluster has {len(nodes)} nodes")
    SITUATIONS[OPTIONS.situation](nodes)


def rollouts(nodes: list[Node]) -> None:
    side_by_side(
        test_statefulset,
        functools.partial(test_daemonset, nodes),
        test_gateway,
        test_default_deployment,
    )
    rollouts_without_volumes(nodes)


def rollouts_without_volumes(nodes: list[Node]) -> None:
    side_by_side(
        functools.partial(test_without_volumes, "daemonset", len(nodes), 4330),
        functools.partial(test_without_volumes, "statefulset", 2, 4340),
    )


def side_by_side(*tests: Callable[[], None]) -> None:
    """Runs all tests to their ends, so that one run finds all faults."""
    failures: list[str] = []

    def handle_exception(raised: threading.ExceptHookArgs) -> None:
        is_verdict = isinstance(raised.exc_value, Failure)
        text = str(raised.exc_value) if is_verdict else "".join(format_exception(raised.exc_value))
        failures.append(text)

    threading.excepthook = handle_exception
    threads = [threading.Thread(target=one, daemon=True) for one in tests]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        fail("\n".join(failures))


def fetch() -> str:
    """Prepares the machine and builds the images. Returns why the test cannot run."""
    if OPTIONS.situation not in SITUATIONS:
        sys.exit(f"--situation takes one of {', '.join(SITUATIONS)}, not {OPTIONS.situation}")
    if OPTIONS.nodes not in ("2", "3"):
        sys.exit(f"--nodes takes 2 or 3, not {OPTIONS.nodes}")
    released_agent = f"alloy-{OPTIONS.released}"
    needs_release = OPTIONS.situation in ("upgrade", "switch")
    if needs_release and not find(released_agent):
        return f"there is no {released_agent}; .ci/run builds it"
    if reason := machine.prepare():
        return reason
    images.build_busybox()
    images.build_agent(OPTIONS.alloy)
    if needs_release:
        images.build_released(OPTIONS.released, need(released_agent))
    return ""


if __name__ == "__main__":
    main(
        test,
        "OK: the chart keeps its promises under real kubelets.",
        needs=(*machine.NEEDS, *images.NEEDS, "helm3", "helm4", "prometheus"),
        fetch=fetch,
        situation="rollouts",
        nodes="2",
        released="b27927f5",
    )
