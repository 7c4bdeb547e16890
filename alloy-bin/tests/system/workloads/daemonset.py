"""The DaemonSet of the chart's example, installed by Helm 3. It reads the logs of a pod on each node, while the kubelet rotates them."""

from cluster.images import BUSYBOX
from cluster.node import Node
from cluster.release import Release
from lib import wait_until
from lib.kubernetes import create

from .store import Store, lines

# The kubelet rotates the log about every 20 s.
WRITER = 'n=0; while :; do echo "$0 line $n $1"; n=$((n + 1)); sleep 0.1; done'
PADDING = "." * 100


def test_daemonset(nodes: list[Node]) -> None:
    release = Release("daemonset", "daemonset-logs", len(nodes), "privileged", "helm3")
    store = Store(3100, lines)
    release.add_service("loki", 3100)
    release.install()
    for node in nodes:
        start_writer(release, node)
    wait_until(
        "the first line of each node arrives",
        lambda: not store.missing([line(node, 0) for node in nodes]),
    )
    release.say("lines arrive from each node")
    store.go_away()
    wait_rotated(nodes)
    old = release.begin_rollout()
    release.wait_replaced(old)
    store.come_back()
    release.say("all pods were replaced during an outage")
    wait_rotated(nodes)
    written = [line(node, number) for node in nodes for number in range(last_number(node) + 1)]
    store.expect_sent_once("daemonset: lines of containers", written)
    release.helm("test")
    release.expect_orderly_ends(old)


def start_writer(release: Release, node: Node) -> None:
    container = {
        "name": "writer",
        "image": BUSYBOX,
        "command": ["sh", "-c", WRITER, node.name, PADDING],
    }
    create(
        f"/api/v1/namespaces/{release.namespace}/pods",
        {
            "metadata": {"name": f"writer-{node.name}"},
            "spec": {"nodeName": node.name, "containers": [container]},
        },
    )


def line(node: Node, number: int) -> str:
    return f"{node.name} line {number} {PADDING}"


def last_number(node: Node) -> int:
    """Returns the number of the last whole line in the kubelet's log of the node's writer."""

    def read() -> list[str]:
        paths = node.logs.glob("pods/*/writer/0.log")
        return [text for path in paths for text in path.read_text().split("\n")[:-1]]

    return int(wait_until("the writer's log has a line", read)[-1].split()[-2])


def wait_rotated(nodes: list[Node]) -> None:
    """Waits until each kubelet has rotated its writer's log once more."""

    def rotated(node: Node) -> set[str]:
        return {path.name.split(".")[2] for path in node.logs.glob("pods/*/writer/0.log.*")}

    before = {node: rotated(node) for node in nodes}
    wait_until("the logs are rotated", lambda: all(rotated(node) - before[node] for node in nodes))
