#!/usr/bin/env python3
"""OTLP metrics of a real SDK in a real Prometheus: by way of the agent and remote write, they are what they are when they are sent there directly.

The Python SDK has every kind of instrument, cumulative and delta, observed and recorded, with exemplars. Each export goes to the agent and to another
Prometheus, which takes OTLP itself. Both must have the same series with the same values at the same times, each bucket of the histograms among them.
ALLOY_TEST_PROMETHEUS names a Prometheus 3, which can do this.
"""

import math
import subprocess
import time
from typing import Any

from lib.tools import SDK, restart_with

restart_with("otlp", SDK)

from lib import Agent, Prometheus, fail, find, main, say, start, wait_until
from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter as GrpcMetrics
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter as HttpMetrics
from opentelemetry.metrics import Observation
from opentelemetry.sdk.metrics import (
    AlwaysOnExemplarFilter,
    Counter,
    Histogram,
    MeterProvider,
    ObservableCounter,
)
from opentelemetry.sdk.metrics.export import AggregationTemporality, InMemoryMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation, View
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider

ROUNDS = 20
CONFIG, FEATURES = (
    "{storage: {exemplars: {max_exemplars: 100000}}, otlp: {promote_scope_metadata: true}}",
    "native-histograms,exemplar-storage",
)
PROMETHEUS = Prometheus("prometheus", CONFIG, f"--enable-feature={FEATURES}")
PEER = Prometheus(
    "peer",
    CONFIG,
    f"--enable-feature={FEATURES},otlp-deltatocumulative",
    "--web.enable-otlp-receiver",
    port=9091,
)
ONE = Agent(
    "agent",
    PROMETHEUS.component
    + """
otelcol.receiver.otlp "in" {
  grpc { endpoint = "127.0.0.1:4317" }; http { endpoint = "127.0.0.1:4318" }; output { metrics = [otelcol.exporter.prometheus.bridge.input] }
}
otelcol.exporter.prometheus "bridge" { include_collector_instance_id = false; forward_to = [prometheus.remote_write.store.receiver] }
""",
)


class Application:
    """A resource with all instruments."""

    def __init__(self, name: str, exporter: Any) -> None:
        self.exporters, self.round = (
            [
                exporter,
                HttpMetrics(endpoint="http://127.0.0.1:9091/api/v1/otlp/v1/metrics", timeout=60),
            ],
            0,
        )
        resource = Resource.create(
            {
                "service.name": name,
                "service.namespace": "ci",
                "service.instance.id": "i-1",
                "host.name": "test",
            }
        )
        self.reader = InMemoryMetricReader(
            preferred_temporality=dict.fromkeys(
                (Counter, Histogram, ObservableCounter), AggregationTemporality[name]
            )
        )
        # The other Prometheus makes mistakes where buckets become wider: above scale 8, and from one delta to the next.
        scale = 8 if name == "CUMULATIVE" else 2
        finest = View(
            instrument_name="fine.*",
            aggregation=ExponentialBucketHistogramAggregation(max_size=40, max_scale=scale),
        )
        provider = MeterProvider(
            [self.reader], resource, views=[finest], exemplar_filter=AlwaysOnExemplarFilter()
        )
        meter = provider.get_meter("test.meter", "1.2", "http://schema", {"short.name": "tm"})
        self.tracer = TracerProvider().get_tracer("test")
        self.counter, self.sizes = (
            meter.create_counter("requests", "1", "Requests taken."),
            meter.create_counter("sent", "By", "Bytes sent."),
        )
        self.up_down, self.gauge = (
            meter.create_up_down_counter("in.flight", "{requests}"),
            meter.create_gauge("room.temperature", "Cel"),
        )
        self.histogram = meter.create_histogram(
            "latency", "ms", explicit_bucket_boundaries_advisory=[1, 2.5, 10, 1000]
        )
        self.fine = meter.create_histogram("fine.latency", "s")
        meter.create_observable_counter("cpu.time", [lambda _: self.observe(3)], "s")
        meter.create_observable_up_down_counter("threads", [lambda _: self.observe(-2)])
        meter.create_observable_gauge("load.average", [lambda _: self.observe(0.5)], "1")

    def observe(self, factor: float) -> list[Observation]:
        return [
            Observation(self.round * factor, {"cpu": "0"}),
            Observation(self.round, {"cpu.": "1"}),
        ]

    def work(self) -> None:
        """Works for a round, and exports the data to both."""
        self.round += 1
        with self.tracer.start_as_current_span("work"):
            self.counter.add(self.round, {"path": "/a", "http.status": 200})
            self.sizes.add(0.1 * self.round)
            self.up_down.add(-1 if self.round % 3 else 5)
            self.gauge.set(20 + math.sin(self.round))
            for step in range(self.round):
                self.histogram.record(step * 7 % 1300, {"path": "/ä\n"})
                self.fine.record(1.01 ** (step * step))
            self.fine.record(0)
        data = self.reader.get_metrics_data()
        if any(exporter.export(data).name != "SUCCESS" for exporter in self.exporters):
            fail("an export was refused")


def test() -> None:
    start(PROMETHEUS, PEER, ONE)
    apps = [
        Application(
            "CUMULATIVE", GrpcMetrics(endpoint="127.0.0.1:4317", insecure=True, timeout=60)
        ),
        Application("DELTA", HttpMetrics(endpoint="http://127.0.0.1:4318/v1/metrics", timeout=60)),
    ]
    for _ in range(ROUNDS):
        for app in apps:
            app.work()
        # Two points of a series in one millisecond would be one.
        time.sleep(0.01)
    wait_until(
        "the last export has arrived", lambda: samples(PROMETHEUS).keys() >= samples(PEER).keys()
    )
    ours, theirs = samples(PROMETHEUS), samples(PEER)
    # Only the agent begins each total of deltas with a zero, a millisecond before its first value.
    begins: dict[str, float] = {}
    for series, at in sorted(theirs):
        begins.setdefault(series, at)
    for series, at in list(ours):
        if "ci/DELTA" in series and round(begins.get(series, 0) - at, 3) == 0.001:
            zero = ours.pop((series, at))
            if float(zero["count"] if isinstance(zero, dict) else zero):
                fail(f"{series} begins with {zero}")
    wrong = [
        f"{series} at {at} is {ours.get((series, at))}, not {theirs.get((series, at))}"
        for series, at in sorted(ours.keys() | theirs.keys())
        if ours.get((series, at)) != theirs.get((series, at))
    ]
    exemplars = exemplars_of(PROMETHEUS)
    # A series keeps the newest of several in a request; what is there must be right, and there must be many.
    wrong += [
        f"the other one does not have the exemplar {one}" for one in exemplars - exemplars_of(PEER)
    ]
    say(
        f"{len(ours)} numbers and histograms and {len(exemplars)} exemplars, {len(wrong)} are wrong"
    )
    if wrong or len(exemplars) < 2 * ROUNDS:
        fail("\n".join(["the values differ, or there are hardly any exemplars:", *wrong[:10]]))


def samples(program: Prometheus) -> dict[tuple[str, float], Any]:
    """Returns the values of all series, by labels and time."""
    return {
        (str(sorted(row["metric"].items())), at): value
        for row in program.query('{job=~"ci/.*"}[10m]')
        for at, value in row.get("values", []) + row.get("histograms", [])
    }


def exemplars_of(program: Prometheus) -> set[str]:
    """Returns those of the cumulative metrics. The other Prometheus loses them when it adds deltas."""
    rows = program.ask(
        "query_exemplars",
        query='{job="ci/CUMULATIVE"}',
        start=time.time() - 600,
        end=time.time() + 60,
    )
    return {
        str([row["seriesLabels"]["__name__"], one["labels"], one["value"]])
        for row in rows
        for one in row["exemplars"]
    }


def takes_otlp() -> str:
    about = subprocess.run(
        [find("prometheus") or "false", "--help"], capture_output=True, check=False, text=True
    )
    return (
        ""
        if "web.enable-otlp-receiver" in about.stdout + about.stderr
        else "this Prometheus takes no OTLP; ALLOY_TEST_PROMETHEUS names another one"
    )


if __name__ == "__main__":
    main(test, "OK: the Prometheus has every value that was exported.", ("prometheus",), takes_otlp)
