"""Deployments on emptyDirs that take spans through their Service: the chart's example of a gateway, and its default."""

import itertools
import json
import threading
import time
import urllib.request

from cluster.pods import Pod
from cluster.release import Release
from lib import otlp, wait_until
from lib.kubernetes import request

from .store import Store, spans

CONFIG = """
otelcol.receiver.otlp "all" { http { endpoint = "0.0.0.0:4318" }; output { traces = [otelcol.exporter.otlphttp.store.input] } }
otelcol.exporter.otlphttp "store" { client { endpoint = "http://store:PORT" } }
"""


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


class Deployment(Release):
    def __init__(self, namespace: str, example: str, size: int, store_port: int) -> None:
        super().__init__(namespace, example, size, "restricted")
        self.store = Store(store_port, spans)
        self.add_service("store", store_port)
        config = CONFIG.replace("PORT", str(store_port)).replace("; ", "\n")
        self.values = {"alloy": {"configMap": {"content": config}}}

    def begin_rollout_in_outage(self) -> list[Pod]:
        """Installs the release, gives it a backlog, and returns the pods that are to be replaced."""
        self.install()
        service = request("GET", f"/api/v1/namespaces/{self.namespace}/services/alloy")
        self.client = Client(service["spec"]["clusterIP"])
        wait_until("a span arrives", lambda: self.store.arrivals)
        self.say("spans arrive through the Service")
        self.store.go_away()
        self.client.wait_acknowledged(50)
        return self.begin_rollout()

    def judge(self, old: list[Pod]) -> None:
        self.client.wait_acknowledged(50)
        acknowledged = self.client.end()
        self.say(f"all pods were replaced, and {self.client.failures} requests have failed")
        self.store.expect_sent_once(f"{self.namespace}: acknowledged spans", acknowledged)
        self.helm("test")
        self.expect_orderly_ends(old)


def test_gateway() -> None:
    """The chart's example has clustering, so its pods hand their data over. The outage outlasts the rollout."""
    release = Deployment("gateway", "deployment-otlp", 2, 4319)
    # The client is on no node, so no pod is local to it.
    release.values["service"] = {"internalTrafficPolicy": "Cluster"}
    old = release.begin_rollout_in_outage()
    release.wait_replaced(old)
    release.store.come_back()
    release.judge(old)


def test_default_deployment() -> None:
    """Without clustering, the pod hands its data over, too. The outage outlasts the rollout."""
    release = Deployment("deployment", "deployment", 1, 4320)
    release.values["alloy"]["extraPorts"] = [{"name": "otlp", "port": 4318, "targetPort": 4318}]
    old = release.begin_rollout_in_outage()
    release.wait_replaced(old)
    release.store.come_back()
    release.judge(old)
