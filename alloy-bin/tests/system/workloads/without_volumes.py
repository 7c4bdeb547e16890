"""The chart's default DaemonSet, and a StatefulSet without claims. Each pod scrapes itself and takes spans, on an emptyDir."""

import time

from cluster.control_plane import HUB
from cluster.release import Release
from lib import Prometheus, fail, start, wait_until

from .deployment import Client
from .statefulset import get
from .store import PATIENCE_S, Store, spans

CONFIG = """
otelcol.receiver.otlp "all" { http { endpoint = "0.0.0.0:4318" }; output { traces = [otelcol.exporter.otlphttp.store.input] } }
otelcol.exporter.otlphttp "store" { client { endpoint = "http://store:SPANS" } }
prometheus.scrape "own" {
  targets = [{ __address__ = "127.0.0.1:12345", instance = sys.env("ALLOY_CLUSTER_HANDOVER_NAME") }]
  scrape_interval = "2s"; scrape_timeout = "2s"; forward_to = [prometheus.relabel.up.receiver]
}
prometheus.relabel "up" {
  rule { source_labels = ["__name__"]; regex = "up"; action = "keep" }
  forward_to = [prometheus.remote_write.store.receiver]
}
prometheus.remote_write "store" { endpoint { url = "http://prometheus:SAMPLES/api/v1/write" } }
"""


def test_without_volumes(kind: str, size: int, port: int) -> None:
    """The outage outlasts the rollout. Prometheus takes a pod's samples only before those of its successor."""
    release = Release(f"plain-{kind}", "default", size, "restricted")
    store, prometheus = Store(port, spans), Prometheus(f"prometheus-{kind}", port=port + 1)
    prometheus.host = HUB
    prometheus.command = [str(word).replace("127.0.0.1", HUB) for word in prometheus.command]
    start(prometheus)
    release.add_service("store", port)
    release.add_service("prometheus", port + 1)
    config = CONFIG.replace("SPANS", str(port)).replace("SAMPLES", str(port + 1))
    release.values = {
        "alloy": {"configMap": {"content": config.replace("; ", "\n")}},
        "controller": {"type": kind, "replicas": size},
    }
    release.install()
    client = Client(release.pods()[0].address)
    wait_until("each pod has sent a sample", lambda: len(prometheus.query("up")) == size)
    prometheus.stop()
    began = time.time()
    store.go_away()
    client.wait_acknowledged(100)
    acknowledged, ended = client.end(), time.time()
    old = release.begin_rollout()
    release.wait_replaced(old)
    if any('state="participant"} 2' in get(pod, "/metrics") for pod in release.pods()):
        fail(f"the pods of the {kind} have formed a cluster")
    release.say("all pods were replaced during an outage")
    start(prometheus)
    store.come_back()
    store.expect_sent_once(f"{release.namespace}: acknowledged spans", acknowledged)
    fresh = f"timestamp(up) > {time.time()}"
    wait_until("each pod is fresh", lambda: len(prometheus.query(fresh)) == size, PATIENCE_S)
    for row in prometheus.query("up[1h]"):
        stored, due = sum(began < at < ended for at, _ in row["values"]), (ended - began) // 2
        outcome = f"{row['metric']['instance']} has {stored} of {due:.0f} scrapes of the old pod"
        release.say(outcome)
        if stored < due:
            fail(outcome)
    release.expect_orderly_ends(old)
