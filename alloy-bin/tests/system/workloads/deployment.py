"""The gateway of the chart's example: a Deployment on emptyDirs that takes spans through its Service."""

import itertools
import json
import threading
import time
import urllib.request

from cluster.pods import PODS
from cluster.release import PATIENCE_S, Release
from lib import otlp, wait_until
from lib.kubernetes import request

from .store import Store, spans

CONFIG = """
otelcol.receiver.otlp "all" { http { endpoint = "0.0.0.0:4318" }; output { traces = [otelcol.exporter.otlphttp.store.input] } }
otelcol.exporter.otlphttp "store" { client { endpoint = "http://store:4319" } }
"""
# The outage goes on for so long after the first pod was told to stop. With the longest pause between retries (30 s), that is within its
# grace period of 90 s.
OUTAGE_AFTER_STOP_S = 20


class Client(threading.Thread):
    """Sends numbered spans, each over a new connection. It repeats none, so only an agent can double one."""

    def __init__(self, address: str) -> None:
        super().__init__(daemon=True)
        self.url = f"http://{address}:4318/v1/traces"
        self.acknowledged: list[str] = []
        self.failures, self.is_over = 0, False
        self.start()

    def run(self) -> None:
        for number in itertools.takewhile(lambda _: not self.is_over, itertools.count(1)):
            span = {
                "traceId": f"{number:032x}",
                "spanId": f"{number:016x}",
                "name": f"span {number}",
            }
            body = json.dumps(otlp.message("traces", {"service.name": "shop"}, [span])).encode()
            question = urllib.request.Request(self.url, body, {"Content-Type": "application/json"})
            try:
                with urllib.request.urlopen(question, timeout=5):
                    self.acknowledged.append(f"span {number}")
            except OSError:
                self.failures += bool(self.acknowledged)
            time.sleep(0.1)

    def wait_acknowledged(self, count: int) -> None:
        wanted = len(self.acknowledged) + count
        wait_until(f"{count} more spans are taken", lambda: len(self.acknowledged) >= wanted)

    def end(self) -> list[str]:
        """Returns the spans that were acknowledged."""
        self.is_over = True
        self.join()
        return self.acknowledged


def test_deployment() -> None:
    release, store = Release("deployment", "deployment-otlp", 2, "restricted"), Store(4319, spans)
    release.add_service("store", 4319)
    release.values = {
        "alloy": {"configMap": {"content": CONFIG.replace("; ", "\n")}},
        # The client is on no node, so no pod is local to it.
        "service": {"internalTrafficPolicy": "Cluster"},
    }
    release.install()
    service = request("GET", f"/api/v1/namespaces/{release.namespace}/services/alloy")
    client = Client(service["spec"]["clusterIP"])
    wait_until("a span arrives", lambda: store.arrivals)
    release.say("spans arrive through the Service")
    store.go_away()
    client.wait_acknowledged(50)
    old = release.begin_rollout()
    wait_until("a pod stops", lambda: any(PODS[pod.uid].is_stopping for pod in old), PATIENCE_S)
    time.sleep(OUTAGE_AFTER_STOP_S)
    store.come_back()
    release.wait_replaced(old)
    client.wait_acknowledged(50)
    acknowledged = client.end()
    release.say(f"a rollout began during an outage; {client.failures} requests have failed")
    store.expect("deployment: acknowledged spans", acknowledged)
    release.helm("test")
    release.expect_orderly_ends(old)
