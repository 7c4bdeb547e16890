"""The rows of the components of `otelcol`.

Both programs send without compression, except in the row of the exporter itself. The agent's
exporter combines messages and keeps them in a WAL. The Collector has its processor `batch` for the
first, and its queue in memory.
"""

import json
from collections.abc import Callable
from typing import Any

from lib.servers import Quiet
from shape.scrapers import arguments

from . import loki, messages, prometheus
from .events import BEGIN_NS, Event, as_cri, as_json, as_text, lines
from .feeds import JSON, PROTOBUF, append, in_log, post, stream
from .row import FILE, MARK, PORT, Input, Peer, Row, Size
from .stages import TEXT
from .trial import Trial

type Json = dict[str, Any]
ADDRESS, GRPC = f"HOST:{PORT}", f"HOST:{PORT + 1}"
OUT = "otelcol.exporter.otlphttp.out.input"
EXPORT = 'otelcol.exporter.otlphttp "out" { client { endpoint = "SINK"; compression = "none" } }\n'
INSECURE = 'compression = "none"; tls { insecure = true }'
TO_GRPC = f'client {{ endpoint = "{GRPC}"; {INSECURE} }}'
OTLP = {"otlp": {"protocols": {"http": {"endpoint": ADDRESS}}}}
INPUTS = {
    "logs": messages.otlp_logs,
    "traces": messages.otlp_spans,
    "metrics": messages.otlp_points(2),
}
PLAIN = {signal: f"otelcol.receiver.otlp/{signal}" for signal in INPUTS}


def output(signal: str, to: str = OUT) -> str:
    return f"output {{ {signal} = [{to}] }}"


def receive(signal: str, to: str = OUT, server: str = f'http {{ endpoint = "{ADDRESS}" }}') -> str:
    return f'otelcol.receiver.otlp "in" {{ {server}; {output(signal, to)} }}\n'


def collector(
    signal: str,
    processors: Json | None = None,
    receivers: Json = OTLP,
    exporters: Json | None = None,
    connectors: Json | None = None,
    compression: str = "none",
) -> Peer:
    queue = {"block_on_overflow": True}
    usual = {"otlphttp": {"endpoint": "SINK", "compression": compression, "sending_queue": queue}}
    parts = {
        "receivers": receivers,
        "processors": (processors or {}) | {"batch": (processors or {}).get("batch", {})},
        "exporters": exporters or usual,
    }
    pipelines = {signal: {kind: list(part) for kind, part in parts.items()}}
    if connectors:
        pipelines[signal]["exporters"] += connectors
        pipelines["metrics"] = {"receivers": list(connectors), "exporters": list(usual)}
    config = parts | {"connectors": connectors or {}, "service": {"pipelines": pipelines}}
    return Peer("collector", config)


def pushed(name: str, signal: str, config: str, **more: Any) -> Row:
    """Returns a row whose items come as OTLP over HTTP."""
    usual: Json = {
        "input": INPUTS[signal],
        "feed": post(f"/v1/{signal}", PROTOBUF),
        "plain": "" if name == PLAIN[signal] else PLAIN[signal],
    }
    return Row(name, config=config, **usual | more)


def component(name: str, signal: str, body: str, rest: str = "", **more: Any) -> Row:
    """Returns the row of a component that takes what the receiver gets."""
    kind = name.partition("/")[0]
    config = f'{receive(signal, f"{kind}.it.input")}{kind} "it" {{ {body} }}\n{rest}'
    return pushed(name, signal, config, **more)


def processor(name: str, signal: str, body: str, theirs: Json | None = None, **more: Any) -> Row:
    kind = name.partition("/")[0].removeprefix("otelcol.processor.")
    peer = None if theirs is None else collector(signal, {kind: theirs})
    return component(name, signal, f"{body}; {output(signal)}", EXPORT, peer=peer, **more)


def transform(name: str, signal: str, statements: list[str], **more: Any) -> Row:
    block, context = {"logs": ("log", "log"), "traces": ("trace", "span")}[signal]
    group = {"context": context, "statements": statements}
    body = f"{block}_statements {{ {arguments(group)} }}"
    return processor(name, signal, body, {f"{block}_statements": [group]}, **more)


def connector(name: str, signal: str, body: str, **more: Any) -> Row:
    """The spans also go to the sink, where they are counted."""
    config = receive("traces", f"{name}.it.input, {OUT}") + EXPORT
    return pushed(name, "traces", f'{config}{name} "it" {{ {body}; {output(signal)} }}', **more)


def authenticated(name: str, body: str, **more: Any) -> Row:
    export = EXPORT.replace("client {", f"client {{ auth = {name}.it.handler; ")
    return pushed(name, "logs", f'{receive("logs")}{export}{name} "it" {{ {body} }}', **more)


def filelog(name: str, form: Callable[[Event], str], operators: list[Json], **more: Any) -> Row:
    settings = {"include": [FILE], "start_at": "beginning"}
    objects = ", ".join(f"{{{arguments(one).replace('; ', ', ')}}}" for one in operators)
    body = f"{arguments(settings)}; operators = [{objects}]; {output('logs')}"
    peer = collector("logs", receivers={"filelog": settings | {"operators": operators}})
    config = f'otelcol.receiver.filelog "in" {{ {body} }}\n{EXPORT}'
    return Row(name, lines(form), config, append, loki.PLAIN, peer, **more)


def other_spans(name: str, body: str, spans: Callable[[Size], Input], path: str, kind: str) -> Row:
    config = f'{name} "in" {{ {body}; {output("traces")} }}\n{EXPORT}'
    return Row(name, spans, config, post(path, kind), PLAIN["traces"], shows=b"book Graz")


def from_grpc(signal: str) -> str:
    return (
        receive(signal, server=f'grpc {{ endpoint = "{GRPC}"; max_recv_msg_size = "64MiB" }}')
        + EXPORT
    )


def in_file(trial: Trial) -> int:
    return (trial.folder / "output.json").read_bytes().count(MARK.encode())


def serve_token(trial: Trial) -> None:
    def answer(request: Quiet) -> bool:
        if request.path != "/token":
            return False
        request.body()
        token = {"access_token": "granted", "token_type": "Bearer", "expires_in": 3600}
        request.answer(200, json.dumps(token).encode(), Content_Type=JSON)
        return True

    trial.sink.mock = answer


def set_keys(trial: Trial) -> None:
    trial.environment |= {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}


ACTIONS = [
    {"key": "site", "action": "insert", "value": "north-yard"},
    {"key": "client.address", "action": "hash"},
    {"key": "station", "action": "delete"},
]
CONDITION = {"context": "log", "conditions": ["log.severity_number < SEVERITY_NUMBER_INFO"]}
ERRORS = {"name": "errors", "type": "status_code"}
WAIT = {"decision_wait": "1s", "num_traces": 500_000}
FLUSH = {"metrics_flush_interval": "1s"}
SPLIT = {"send_batch_size": 500, "send_batch_max_size": 500}

ROWS = [
    pushed("otelcol.receiver.otlp/logs", "logs", receive("logs") + EXPORT, peer=collector("logs")),
    pushed(
        "otelcol.receiver.otlp/traces",
        "traces",
        receive("traces") + EXPORT,
        peer=collector("traces"),
    ),
    pushed(
        "otelcol.receiver.otlp/metrics",
        "metrics",
        receive("metrics") + EXPORT,
        peer=collector("metrics"),
    ),
    pushed(
        "otelcol.receiver.otlp/grpc",
        "traces",
        from_grpc("traces"),
        helper=receive("traces", "otelcol.exporter.otlp.it.input")
        + f"""otelcol.exporter.otlp "it" {{
            {TO_GRPC}; retry_on_failure {{ initial_interval = "200ms" }}
            sending_queue {{ batch {{ max_size = 500 }} }}
        }}""",
        peer=collector("traces", receivers={"otlp": {"protocols": {"grpc": {"endpoint": GRPC}}}}),
    ),
    filelog("otelcol.receiver.filelog", as_json, []),
    filelog(
        "otelcol.receiver.filelog/container",
        as_cri,
        [{"type": "container", "add_metadata_from_filepath": False}],
        shows=b"log.iostream",
    ),
    # The body stays, so each record has its mark twice.
    filelog("otelcol.receiver.filelog/json_parser", as_json, [{"type": "json_parser"}], share=2),
    filelog(
        "otelcol.receiver.filelog/regex_parser",
        as_text,
        [{"type": "regex_parser", "regex": TEXT}],
        share=2,
    ),
    Row(
        "otelcol.receiver.tcplog",
        lines(as_text),
        f'otelcol.receiver.tcplog "in" {{ listen_address = "{ADDRESS}"; {output("logs")} }}\n{EXPORT}',
        stream,
        loki.PLAIN,
        collector("logs", receivers={"tcplog": {"listen_address": ADDRESS}}),
    ),
    other_spans(
        "otelcol.receiver.jaeger",
        f'protocols {{ thrift_http {{ endpoint = "{ADDRESS}" }} }}',
        messages.jaeger_spans,
        "/api/traces",
        "application/x-thrift",
    ),
    other_spans(
        "otelcol.receiver.zipkin",
        f'endpoint = "{ADDRESS}"',
        messages.zipkin_spans,
        "/api/v2/spans",
        JSON,
    ),
    loki.from_file(
        "otelcol.receiver.loki",
        as_json,
        loki.follow("otelcol.receiver.loki.it")
        + f'otelcol.receiver.loki "it" {{ {output("logs")} }}\n{EXPORT}',
    ),
    prometheus.pushed(
        "otelcol.receiver.prometheus",
        "otelcol.receiver.prometheus.it",
        f'otelcol.receiver.prometheus "it" {{ {output("metrics")} }}\n{EXPORT}',
        mark=MARK.encode(),
    ),
    processor(
        "otelcol.processor.attributes",
        "traces",
        "; ".join(f"action {{ {arguments(action)} }}" for action in ACTIONS),
        {"actions": ACTIONS},
        shows=b"north-yard",
        hides=b"198.18.",
    ),
    processor("otelcol.processor.batch", "traces", arguments(SPLIT), SPLIT),
    processor(
        "otelcol.processor.deltatocumulative",
        "metrics",
        "include_collector_instance_id = false",
        {},
        input=messages.otlp_points(1),
        # Each second delta of a stream has this start, but totals keep that of the first.
        hides=b"\x11" + messages.nanos(BEGIN_NS + 10**9),
        # The agent begins each stream with a further point, whose value is zero.
        ignores=b"\x21" + bytes(8),
    ),
    processor(
        "otelcol.processor.filter",
        "logs",
        f"log_conditions {{ {arguments(CONDITION)} }}",
        {"log_conditions": [CONDITION]},
        share=0.75,
    ),
    processor(
        "otelcol.processor.groupbyattrs", "logs", 'keys = ["station"]', {"keys": ["station"]}
    ),
    processor("otelcol.processor.memory_limiter", "logs", 'check_interval = "1s"; limit = "4GiB"'),
    processor(
        "otelcol.processor.probabilistic_sampler",
        "traces",
        "sampling_percentage = 50",
        {"sampling_percentage": 50},
        share=0.5,
        slack=0.25,
        awaits_silence=True,
    ),
    processor(
        "otelcol.processor.resourcedetection",
        "logs",
        'detectors = ["system"]; system { hostname_sources = ["os"] }',
        shows=b"os.type",
    ),
    processor(
        "otelcol.processor.tail_sampling",
        "traces",
        f'{arguments(WAIT)}; policy {{ {arguments(ERRORS)}; status_code {{ status_codes = ["ERROR"] }} }}',
        WAIT | {"policies": [ERRORS | {"status_code": {"status_codes": ["ERROR"]}}]},
        share=0.5,
    ),
    transform(
        "otelcol.processor.transform",
        "traces",
        [
            'set(span.attributes["site"], "north-yard") where span.kind == SPAN_KIND_SERVER',
            'delete_key(span.attributes, "client.address")',
        ],
        shows=b"north-yard",
        hides=b"198.18.",
    ),
    transform(
        "otelcol.processor.transform/ParseJSON",
        "logs",
        ['merge_maps(log.attributes, ParseJSON(log.body), "insert")'],
        share=2,
    ),
    transform(
        "otelcol.processor.transform/replace_pattern",
        "logs",
        ['replace_pattern(log.body, "card [0-9]{13,19}", "a card")'],
        shows=b"a card of rider",
    ),
    connector(
        "otelcol.connector.host_info", "metrics", arguments(FLUSH), shows=b"traces_host_info"
    ),
    connector(
        "otelcol.connector.servicegraph",
        "metrics",
        arguments(FLUSH),
        shows=b"traces_service_graph_request_total",
    ),
    connector(
        "otelcol.connector.spanlogs",
        "logs",
        'spans = true; span_attributes = ["request.id"]',
        share=2,
    ),
    connector(
        "otelcol.connector.spanmetrics",
        "metrics",
        f'{arguments(FLUSH)}; dimension {{ name = "station" }}; histogram {{ explicit {{ }} }}',
        peer=collector(
            "traces", connectors={"spanmetrics": FLUSH | {"dimensions": [{"name": "station"}]}}
        ),
        shows=b"traces.span.metrics.duration",
    ),
    component(
        "otelcol.exporter.debug",
        "traces",
        'verbosity = "detailed"; sampling_initial = 1000000',
        arrived=in_log,
    ),
    component(
        "otelcol.exporter.file",
        "traces",
        'path = "FOLDER/output.json"',
        peer=collector("traces", exporters={"file": {"path": "FOLDER/output.json"}}),
        arrived=in_file,
    ),
    component(
        "otelcol.exporter.loadbalancing",
        "traces",
        f"""resolver {{ static {{ hostnames = ["{GRPC}"] }} }}
            protocol {{ otlp {{ client {{ {INSECURE} }} }} }}""",
        helper=from_grpc("traces"),
    ),
    component("otelcol.exporter.loki", "logs", loki.TO_WRITE, loki.WRITE),
    component("otelcol.exporter.otlp", "traces", TO_GRPC, helper=from_grpc("traces")),
    component(
        "otelcol.exporter.otlphttp",
        "traces",
        'client { endpoint = "SINK" }',
        peer=collector("traces", compression="gzip"),
    ),
    component(
        "otelcol.exporter.prometheus",
        "metrics",
        f"{prometheus.TO_WRITE}; include_target_info = false",
        prometheus.WRITE,
        mark=messages.SAMPLE,
    ),
    authenticated(
        "otelcol.auth.basic",
        'client_auth { username = "a"; password = "b" }',
        shows=b"Basic YTpi",
    ),
    authenticated("otelcol.auth.bearer", 'token = "given"', shows=b"Bearer given"),
    authenticated(
        "otelcol.auth.headers",
        'header { key = "X-Site"; value = "north-yard" }',
        shows=b"north-yard",
    ),
    authenticated(
        "otelcol.auth.oauth2",
        'client_id = "a"; client_secret = "b"; token_url = "SINK/token"',
        prepare=serve_token,
        shows=b"Bearer granted",
    ),
    authenticated(
        "otelcol.auth.sigv4",
        'region = "eu-north-1"; service = "logs"',
        prepare=set_keys,
        shows=b"AWS4-HMAC-SHA256",
    ),
]
