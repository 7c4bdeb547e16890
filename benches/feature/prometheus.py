"""The rows of the components that handle samples. vmagent is set to the protocol of Prometheus."""

from collections.abc import Callable, Sequence
from typing import Any

from lib import OPTIONS, fail, wait_until
from shape.scrapers import arguments
from shape.targets import Rule

from . import loki, messages
from .feeds import LISTEN, PROTOBUF, in_log, post, serve_pieces
from .row import MARK, Input, Peer, Row, Size, chance, once, scaled
from .sink import SINK_PORT
from .trial import Trial

PLAIN, PLAIN_SCRAPE, PLAIN_PAGE = (
    "prometheus.receive_http",
    "prometheus.scrape",
    "prometheus.exporter.static",
)
WRITE = """prometheus.remote_write "out" {
    endpoint { url = "SINK/api/v1/write"; queue_config { batch_send_deadline = "1s" } }
}\n"""
TO_WRITE = "forward_to = [prometheus.remote_write.out.receiver]"
OFTEN = 'scrape_interval = "500ms"; scrape_timeout = "500ms"'
# This value ends the series of a scrape that has failed.
STALE = (0x7FF0000000000002).to_bytes(8, "little")
RULES: list[Rule] = [
    {"source_labels": ["__name__"], "regex": "(go|process)_.+", "action": "drop"},
    {"source_labels": ["instance"], "regex": "(.+):[0-9]+", "target_label": "machine"},
    {"regex": "tier|image", "action": "labeldrop"},
]


def push(trial: Trial, pieces: Sequence[bytes]) -> None:
    path = "/api/v1/write" if trial.role == "vmagent" else "/api/v1/metrics/write"
    post(path, PROTOBUF, Content_Encoding="snappy")(trial, pieces)


def pushed(name: str, to: str, rest: str, **more: Any) -> Row:
    """Returns a row whose samples come by remote write."""
    config = f'prometheus.receive_http "in" {{ {LISTEN}; forward_to = [{to}.receiver] }}\n{rest}'
    usual: dict[str, Any] = {"plain": "" if name == PLAIN else PLAIN, "mark": messages.SAMPLE}
    return Row(name, messages.remote_write, config, push, **usual | more)


def between(name: str, body: str, **more: Any) -> Row:
    return pushed(name, f"{name}.it", f'{name} "it" {{ {TO_WRITE}; {body} }}\n{WRITE}', **more)


def await_sharing(trial: Trial) -> None:
    def is_shared() -> bool:
        counts = [one.total("alloy_receive_http_members", "sharing") for one in trial.programs]
        return counts == [len(counts)] * len(counts)

    wait_until("all members share the series", is_shared, OPTIONS.patience)


def has_passed_on(trial: Trial) -> None:
    passed = trial.agent.total("alloy_receive_http_shared_samples_total", "sent")
    if passed < trial.sent / 3:
        fail(f"only {passed} of {trial.sent} samples were passed on")


@once
def pages(size: Size) -> Input:
    random, count = chance("pages"), size.pick(500, 5000)
    series = [
        f"tickets_sold_{index // 50}_total{{"
        + ",".join(f'{name}="{text}"' for name, text in messages.labels(index, size).items())
        for index in range(count)
    ]
    pieces = [
        "".join(f"{one}}} {turn * 90 + random.randint(1, 90)}\n" for one in series).encode()
        for turn in range(scaled(12))
    ]
    return Input(f"pages of {count} series", pieces, count)


def serve_pages(trial: Trial) -> None:
    serve_pieces(trial, "text/plain; version=0.0.4")


def views(small: str, large: str, count: int = 100) -> Callable[[Size], Input]:
    """Returns an input whose items are whole pages."""
    return lambda size: Input(f"pages {size.pick(small, large)}", [b""] * scaled(count), 1)


def exporter(
    name: str, about: tuple[str, str], bodies: Callable[[Size], str], sign: str, query: str = ""
) -> Row:
    """Returns the row of an exporter. Its items are pages, which must have this sign."""

    def prepare(trial: Trial) -> None:
        serve_pieces(trial, "text/plain")
        trial.config = f'{name} "it" {{ {bodies(trial.size)} }}'

    def feed(trial: Trial, pieces: Sequence[bytes]) -> None:
        for _ in pieces:
            if sign not in trial.agent.page(f"{name}.it", trial.filled(query)):
                fail(f"the page lacks {sign}")
            trial.sink.add(1)

    plain = "" if name == PLAIN_PAGE else PLAIN_PAGE
    return Row(name, views(*about), "", feed, plain, prepare=prepare)


def probe(size: Size) -> str:
    module = f"config = `{{modules: {{it: {{prober: {size.pick('tcp', 'http')}}}}}}}`"
    return f'{module}; target {{ name = "it"; address = "HOST:{SINK_PORT}"; module = "it" }}'


ROWS = [
    pushed(
        "prometheus.receive_http", "prometheus.remote_write.out", WRITE, peer=Peer("vmagent", [])
    ),
    # The figure is the CPU time of all three members, and the memory of the largest.
    pushed(
        "prometheus.receive_http/cluster",
        "prometheus.remote_write.out",
        WRITE,
        members=3,
        await_start=await_sharing,
        check=has_passed_on,
    ),
    pushed(
        "prometheus.remote_write",
        "prometheus.remote_write.out",
        WRITE.replace("endpoint {", 'external_labels = {"site" = "north-yard"}; endpoint {'),
        peer=Peer("vmagent", [{"target_label": "site", "replacement": "north-yard"}]),
        shows=b"north-yard",
    ),
    between(
        "prometheus.relabel",
        "; ".join(f"rule {{ {arguments(rule)} }}" for rule in RULES),
        peer=Peer("vmagent", RULES),
        shows=b"\x07machine\x12",
        hides=b"registry.test",
    ),
    between(
        "prometheus.enrich",
        f'targets = [{loki.INVENTORY}]; target_to_metric_match = {{"name" = "pod"}}; labels_to_copy = ["rack"]',
        shows=b"rack-1",
    ),
    pushed("prometheus.echo", "prometheus.echo.it", 'prometheus.echo "it" { }', arrived=in_log),
    # `shapes.py` compares scrapes with those of the peers. This is the plain path of the operator's rows.
    Row(
        "prometheus.scrape",
        pages,
        f"""prometheus.scrape "it" {{
            targets = [{{"__address__" = "HOST:{SINK_PORT}"}}]; {OFTEN}; {TO_WRITE}
        }}\n{WRITE}""",
        None,
        mark=messages.SAMPLE,
        shows=MARK.encode(),
        hides=STALE,
        prepare=serve_pages,
    ),
    exporter(
        "prometheus.exporter.static",
        ("of 500 series", "of 5000 series"),
        lambda size: f"text = `{pages(size).pieces[0].decode()}`",
        MARK,
    ),
    exporter(
        "prometheus.exporter.unix",
        ("of three collectors", "of the default collectors"),
        lambda size: size.pick('set_collectors = ["cpu", "meminfo", "loadavg"]', ""),
        "node_cpu_seconds_total",
    ),
    exporter(
        "prometheus.exporter.cadvisor",
        ("of processors", "of the default metrics"),
        lambda size: (
            size.pick('enabled_metrics = ["cpu"]; ', "")
            + 'docker_host = "unix://FOLDER/none"; containerd_host = "FOLDER/none"'
        ),
        "container_cpu_usage_seconds_total",
    ),
    exporter(
        "prometheus.exporter.blackbox",
        ("of a probe by TCP", "of a probe by HTTP"),
        probe,
        "probe_success 1",
        f"module=it&target=HOST:{SINK_PORT}",
    ),
]
