"""The rows of the components that read from the API of Kubernetes or Docker."""

import json
import queue
import struct
import urllib.parse
from collections.abc import Callable, Sequence

from lib import kubernetes
from lib.mock_api import Json, MockApi
from lib.servers import Quiet
from shape.store import PORTS

from . import loki, messages, otelcol, prometheus
from .events import Event, as_text, compact, events, lines
from .feeds import JSON
from .row import MAKING, Input, Row, Size, once, scaled
from .sink import SINK_PORT
from .trial import Trial

CLIENT = 'client { api_server = "SINK" }'
META = {"name": "tickets", "namespace": "rail", "uid": "u-1"}
POD = '"__pod_namespace__" = "rail", "__pod_name__" = "tickets", "__pod_container_name__" = "web"'
CONTAINER = {
    "Id": "c0ffee",
    "Names": ["/tickets"],
    "Config": {"Tty": False},
    "State": {"Running": True, "Status": "running", "StartedAt": "2026-01-01T00:00:00Z"},
}
# The pieces that wait for the connection on which a trial's log is followed.
LOGS: dict[Trial, queue.SimpleQueue[bytes]] = {}
APIS: dict[Trial, MockApi] = {}


def serve_api(trial: Trial, **objects: list[Json]) -> None:
    """Answers at the trial's sink as Kubernetes and Docker do, with the objects of each kind."""
    with MAKING:
        api = APIS[trial] = MockApi(next(PORTS))
    log = LOGS[trial] = queue.SimpleQueue()
    for kind, items in objects.items():
        for item in items:
            api.send(kind, json.loads(trial.filled(json.dumps(item))), "ADDED")
    single = {
        "/pods/tickets": pod(META),
        "/containers/c0ffee/json": CONTAINER,
        "/containers/json": [{"Id": "c0ffee", "State": "running"}],
    }
    other = trial.sink.mock

    def answer(request: Quiet) -> bool:
        path = urllib.parse.urlsplit(request.path).path
        if found := [item for end, item in single.items() if path.endswith(end)]:
            request.answer(200, json.dumps(found[0]).encode(), Content_Type=JSON)
        elif path.endswith(("/log", "/logs")):
            follow(request, log)
        elif request.command == "GET" and path.startswith("/api"):
            api.answer(request)
        else:
            return other is not None and other(request)
        return True

    trial.sink.mock = answer


def follow(request: Quiet, log: queue.SimpleQueue[bytes]) -> None:
    if "follow=" not in request.path:
        request.answer(200)
        return
    request.send_response(200)
    request.send_header("Connection", "close")
    request.end_headers()
    while True:
        request.wfile.write(log.get())


def write_log(trial: Trial, pieces: Sequence[bytes]) -> None:
    for piece in pieces:
        LOGS[trial].put(piece)


def pod(meta: Json) -> Json:
    body, status = kubernetes.pod(meta["name"], 1, "node-1", ip="HOST")
    ports = [{"name": "http", "containerPort": SINK_PORT}]
    spec = {"nodeName": "node-1", "containers": [{"name": "web", "image": "web:1", "ports": ports}]}
    return {"metadata": body["metadata"] | meta, "spec": spec, "status": status}


def as_stamped(event: Event) -> str:
    return f"{event.stamp} {as_text(event)}"


@once
def frames(size: Size) -> Input:
    """Returns lines as Docker sends them, each behind its stream and length."""
    plain = lines(as_stamped)(size)
    pieces = [
        b"".join(struct.pack(">BxxxI", 1, len(line)) + line for line in piece.splitlines(True))
        for piece in plain.pieces
    ]
    return Input(plain.about, pieces, plain.items_per_piece)


@once
def happenings(size: Size) -> Input:
    """Returns few events, because the agent delivers each on its own."""

    def happening(event: Event) -> Json:
        return {
            "metadata": META | {"name": f"e-{event.number}", "uid": f"u-{event.number}"},
            "involvedObject": META | {"kind": "Pod", "apiVersion": "v1"},
            "reason": "Pulled",
            "type": "Normal",
            "count": 1,
            "lastTimestamp": event.stamp[:19] + "Z",
            "message": f"{event.request} {event.text}",
        }

    pieces = [compact(happening(event)).encode() for event in events(size)[: scaled(400)]]
    return Input(f"{size.pick('short', 'long')} events", pieces, 1)


def send_events(trial: Trial, pieces: Sequence[bytes]) -> None:
    for piece in pieces:
        APIS[trial].send("events", json.loads(piece), "ADDED")


def source(name: str, body: str, items: Callable[[Size], Input], **objects: list[Json]) -> Row:
    config = f'{name} "in" {{ {body}; {loki.TO_WRITE} }}\n{loki.WRITE}'
    feed = send_events if items is happenings else write_log
    return Row(name, items, config, feed, loki.PLAIN, prepare=lambda one: serve_api(one, **objects))


def operator(name: str, spec: Json) -> Row:
    """Returns the row of a component that scrapes the one target of a resource."""

    def prepare(trial: Trial) -> None:
        prometheus.serve_pages(trial)
        resource = {name.rpartition(".")[2]: [{"metadata": META, "spec": spec}]}
        serve_api(trial, pods=[pod(META)], **resource)

    config = f'{name} "it" {{ {CLIENT}; {prometheus.TO_WRITE} }}\n{prometheus.WRITE}'
    plain = prometheus.PLAIN_SCRAPE
    return Row(
        name,
        prometheus.pages,
        config,
        None,
        plain,
        mark=messages.SAMPLE,
        hides=prometheus.STALE,
        prepare=prepare,
    )


TARGET, OFTEN = f"HOST:{SINK_PORT}", {"interval": "500ms", "scrapeTimeout": "500ms"}
SENDERS = [pod(META | {"name": f"p-{n}", "uid": messages.pod(n)}) for n in range(messages.PODS)]

ROWS = [
    source(
        "loki.source.docker",
        f'host = "tcp://{TARGET}"; targets = [{{"__meta_docker_container_id" = "c0ffee", {loki.LABELS}}}]',
        frames,
    ),
    source(
        "loki.source.kubernetes",
        f"{CLIENT}; targets = [{{{POD}}}]",
        lines(as_stamped),
        pods=[pod(META)],
    ),
    source("loki.source.kubernetes_events", CLIENT, happenings),
    source(
        "loki.source.podlogs",
        CLIENT,
        lines(as_stamped),
        pods=[pod(META)],
        namespaces=[{"metadata": {"name": "rail"}}],
        podlogs=[{"metadata": META, "spec": {"selector": {}}}],
    ),
    otelcol.processor(
        "otelcol.processor.k8sattributes",
        "traces",
        f"""{CLIENT}; wait_for_metadata = true
            pod_association {{ source {{ from = "resource_attribute"; name = "k8s.pod.uid" }} }}""",
        prepare=lambda trial: serve_api(trial, pods=SENDERS),
        shows=b"k8s.node.name",
    ),
    operator(
        "prometheus.operator.podmonitors",
        {"selector": {}, "podMetricsEndpoints": [{"port": "http"} | OFTEN]},
    ),
    operator(
        "prometheus.operator.probes",
        {"prober": {"url": TARGET}, "targets": {"staticConfig": {"static": ["gate"]}}} | OFTEN,
    ),
    operator(
        "prometheus.operator.scrapeconfigs",
        {
            "staticConfigs": [{"targets": [TARGET]}],
            "scrapeInterval": "500ms",
            "scrapeTimeout": "500ms",
        },
    ),
]
