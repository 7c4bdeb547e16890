#!/usr/bin/env python3
"""Containers' logs and events through a real API server: two agents share them, and every line and event arrives once.

A server does as a kubelet does with logs. Meanwhile its streams end, the API server is killed, and an agent leaves and returns. `.ci/build` makes the API
server. What happens when containers or agents end in any other way is tested in alloy-bin/crates/components/kubernetes/src/loki/container_logs.
"""

import random
import threading
import time
import urllib.parse

from lib import FOLDER, cluster, main, say, start, wait_until
from lib.kubernetes import BY_FILE, NEEDS, create, node, pod, restart_server, start_api
from lib.received import SINK, Received
from lib.servers import Quiet, make_certificate, serve

# The lines of each container with their times, by pod and name.
LOGS = {
    (f"log-{number}", container): list[tuple[str, str]]()
    for number in range(8)
    for container in ("web", "side")
}
AGENTS = cluster(
    ["lena", "mats"],
    SINK
    + f"""
discovery.kubernetes "pods" {{ role = "pod"; {BY_FILE}; namespaces {{ names = ["logs"] }} }}
loki.source.kubernetes "logs" {{
  targets = discovery.kubernetes.pods.targets; forward_to = [loki.write.sink.receiver]; client {{ {BY_FILE} }}; clustering {{ enabled = true }}
}}
loki.source.kubernetes_events "events" {{
  namespaces = ["logs"]; forward_to = [loki.write.sink.receiver]; client {{ {BY_FILE} }}; clustering {{ enabled = true }}
}}
""",
)
WRITTEN, IS_OVER = list[str](), threading.Event()


class Kubelet(Quiet):
    """Serves logs as a kubelet does."""

    # All streams end when it changes, as when a kubelet is restarted.
    life = 0

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        lines, life, sent = LOGS[tuple(path.split("/")[-2:])], Kubelet.life, 0
        since = dict(urllib.parse.parse_qsl(query)).get("sinceTime", "")[:-1]
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        while life == Kubelet.life:
            new = lines[sent:]
            sent += len(new)
            if data := "".join(f"{at} {text}\n" for at, text in new if at >= since).encode():
                self.wfile.write(f"{len(data):x}\r\n".encode() + data + b"\r\n")
            time.sleep(0.02)
        self.wfile.write(b"0\r\n\r\n")


def test() -> None:
    received, (_, mats) = Received(), AGENTS
    serve(Kubelet, 10250, certificate=make_certificate(FOLDER / "kubelet.crt"))
    start_api()
    create("/api/v1/nodes", *node("logs", 9))
    create("/api/v1/namespaces", {"metadata": {"name": "logs"}})
    for number in range(8):
        body, status = pod(f"log-{number}", number, "logs")
        del body["spec"]["initContainers"]
        create("/api/v1/namespaces/logs/pods", body, status | {"initContainerStatuses": []})
    start(*AGENTS)
    writing = threading.Thread(target=write, daemon=True)
    writing.start()
    wait_until(
        "both read some containers, and none is read twice",
        lambda: all(shares()) and sum(shares()) == len(LOGS),
    )
    events = []
    for what, act in (
        ("at the start", lambda: None),
        ("after all streams ended", lambda: setattr(Kubelet, "life", 1)),
        ("after the API server was killed", restart_server),
        ("after one agent has left", mats.stop),
        (
            "after it is back",
            lambda: (start(mats), wait_until("it has its share again", lambda: shares()[1])),
        ),
    ):
        act()
        events.append(make_event(len(events)))
        wait_until(
            f"lines and events arrive {what}",
            lambda newest={events[-1], WRITTEN[-1]}: received.texts().keys() >= newest,
        )
        say(f"{what}: lines and events arrive")
    IS_OVER.set()
    writing.join()
    received.expect(WRITTEN + events)


def shares() -> list[float]:
    return [agent.total("loki_source_kubernetes_containers") for agent in AGENTS]


def write() -> None:
    """Writes lines into all logs: several with one time, and some a little out of order."""
    while not IS_OVER.wait(0.002):
        key, at_ns = (
            random.choice(list(LOGS)),
            time.time_ns() - (random.randrange(50_000) if random.random() < 0.1 else 0),
        )
        at = (
            time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(at_ns // 10**9))
            + f".{at_ns % 10**9:09d}Z"
        )
        for _ in range(random.choice((1, 1, 1, 2, 5))):
            WRITTEN.append(f"line {len(WRITTEN)} of {key}")
            LOGS[key].append((at, WRITTEN[-1]))


def make_event(number: int) -> str:
    """Returns the line of the event."""
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    made = create(
        "/api/v1/namespaces/logs/events",
        {
            "metadata": {"name": f"e.{number}"},
            "involvedObject": {
                "kind": "Pod",
                "namespace": "logs",
                "name": "log-0",
                "apiVersion": "v1",
            },
            "reason": f"test-{number}",
            "message": 'said "so"',
            "type": "Normal",
            "count": 1,
            "source": {"component": "test"},
            "firstTimestamp": now,
            "lastTimestamp": now,
        },
    )
    return (
        f"name=log-0 kind=Pod objectAPIversion=v1 eventRV={made['metadata']['resourceVersion']} sourcecomponent=test reason=test-{number} "
        'type=Normal count=1 msg="said \\"so\\"" '
    )


if __name__ == "__main__":
    main(test, "OK: every line and every event has arrived, once.", NEEDS)
