"""The rows of the stages of `loki.process`, each between a file and `loki.write`.

A stage that reads an extracted value has `stage.logfmt` before it, and its figures include that.
"""

from collections.abc import Callable
from typing import Any

from lib import fail
from memory_limit import varint

from . import events
from .events import CARD, Event, as_json, as_logfmt, as_text
from .loki import TO_WRITE, WRITE, follow, from_file
from .row import Row
from .trial import Trial

LEVEL = 'stage.labels { values = {"sev" = ""} }'
HAS_LEVEL = b'sev="notice"'
# The time of the first event, which is minutes before it is read, as a push has it.
FIRST_SECOND = b"\x08" + varint(events.BEGIN_NS // 10**9)
TEXT = (
    r"^(?P<at>\S+) \[(?P<sev>\w+)\] (?P<client>[\d.]+) (?P<req>\w+) (?P<wait>\d+)ms - (?P<text>.*)$"
)


def stage(
    name: str, form: Callable[[Event], str], body: str, first: str = "", last: str = "", **more: Any
) -> Row:
    """Returns the row of a stage with this body, and with further stages around it."""
    stages = f"{first}\n{name.partition('/')[0]} {{ {body} }}\n{last}"
    config = f'{follow("loki.process.it")}loki.process "it" {{ {TO_WRITE}; {stages}\n}}\n{WRITE}'
    return from_file(name, form, config, **more)


def parsed(name: str, key: str, body: str, last: str = "", **more: Any) -> Row:
    """Returns the row of a stage that reads the value of this key."""
    first = f'stage.logfmt {{ mapping = {{"{key}" = ""}} }}'
    return stage(name, as_logfmt, body, first, last, **more)


def has_counted(trial: Trial) -> None:
    if (counted := trial.agent.total("loki_process_custom_wait_count")) != trial.sent:
        fail(f"the histogram has {counted} of {trial.sent} lines")


def write_database(trial: Trial) -> None:
    """Writes a MaxMind database with one record, which is for the addresses of all events."""

    def encoded(value: object) -> bytes:
        if isinstance(value, dict):
            pairs = (encoded(part) for pair in value.items() for part in pair)
            return bytes([7 << 5 | len(value)]) + b"".join(pairs)
        if isinstance(value, str):
            return bytes([2 << 5 | len(value)]) + value.encode()
        assert isinstance(value, bytes), "other types come with their heads"
        return value

    nodes, network, tree = 16, 198 << 8 | 18, b""
    for node in range(nodes):
        children = [nodes, nodes]
        children[network >> (nodes - 1 - node) & 1] = node + 1 if node + 1 < nodes else nodes + 16
        tree += b"".join(child.to_bytes(3) for child in children)
    names = {language: "Norway" for language in ("de", "en", "es", "fr", "ja", "ru")}
    record = {part: {"iso_code": "NO", "names": names} for part in ("city", "continent", "country")}
    metadata = {
        "node_count": bytes([6 << 5 | 1, nodes]),
        "record_size": bytes([5 << 5 | 1, 24]),
        "ip_version": bytes([5 << 5 | 1, 4]),
        "binary_format_major_version": bytes([5 << 5 | 1, 2]),
        "binary_format_minor_version": bytes([5 << 5]),
        "build_epoch": bytes([1, 2, 1]),
        "languages": bytes([0, 4]),
        "database_type": "City",
        "description": {},
    }
    parts = [tree, bytes(16), encoded(record), b"\xab\xcd\xefMaxMind.com", encoded(metadata)]
    (trial.folder / "city.mmdb").write_bytes(b"".join(parts))


ROWS = [
    stage("stage.cri", events.as_cri, "", shows=b'stream="stderr"', hides=b" stderr F "),
    stage("stage.decolorize", events.as_coloured, "", hides=b"\x1b[0m"),
    stage("stage.docker", events.as_docker, "", shows=b'stream="stderr"', hides=b'{"log":'),
    stage("stage.drop", as_text, r"expression = `\[(debug|trace)\]`", share=0.75),
    parsed(
        "stage.geoip",
        "client",
        'db = "FOLDER/city.mmdb"; source = "client"; db_type = "city"',
        'stage.labels { values = {"geoip_country_code" = ""} }',
        prepare=write_database,
        shows=b'geoip_country_code="NO"',
    ),
    stage(
        "stage.json",
        as_json,
        'expressions = {"sev" = "", "wait" = "", "request" = "req"}',
        last=LEVEL,
        shows=HAS_LEVEL,
    ),
    stage("stage.label_drop", as_json, 'values = ["zone"]', hides=b'zone="north"'),
    stage("stage.label_keep", as_json, 'values = ["app"]', hides=b'zone="north"'),
    parsed("stage.labels", "sev", 'values = {"sev" = ""}', shows=HAS_LEVEL),
    stage(
        "stage.limit",
        as_json,
        'rate = 100000000; burst = 100000000; drop = true; by_label_name = "pod"',
    ),
    stage(
        "stage.logfmt",
        as_logfmt,
        'mapping = {"sev" = "", "wait" = "", "request" = "req"}',
        last=LEVEL,
        shows=HAS_LEVEL,
    ),
    stage("stage.luhn", as_text, "", shows=b"**REDACTED**", hides=CARD.encode()),
    stage(
        "stage.match",
        as_text,
        r'selector = `{app=~"tick.+"} |~ "\\[(debug|trace)\\]" != "no such text"`; action = "drop"',
        share=0.75,
    ),
    parsed(
        "stage.metrics",
        "wait",
        'metric.histogram { name = "wait"; buckets = [5, 10, 25, 50, 250] }',
        check=has_counted,
    ),
    stage(
        "stage.multiline",
        events.as_traceback,
        r'firstline = `^\S`; max_wait_time = "300ms"',
        shows=b"\n    rq",
    ),
    parsed("stage.output", "req", 'source = "req"', hides=b" sev="),
    parsed("stage.pack", "sev", 'labels = ["sev", "pod"]', shows=b'"_entry":'),
    stage(
        "stage.pattern",
        as_text,
        'pattern = "<at> [<sev>] <client> <_> <wait>ms - <text>"',
        last=LEVEL,
        shows=HAS_LEVEL,
    ),
    stage("stage.regex", as_text, f"expression = `{TEXT}`", last=LEVEL, shows=HAS_LEVEL),
    stage(
        "stage.regex/unanchored",
        as_logfmt,
        r"expression = `(?i).*\bsev=(?P<sev>[a-z]+).*`",
        last=LEVEL,
        shows=HAS_LEVEL,
    ),
    stage(
        "stage.replace",
        as_text,
        r'expression = `(\w+)@\w+\.\w+`; replace = "somebody"',
        shows=b"somebody@mail.test",
    ),
    stage("stage.sampling", as_json, "rate = 0.5", share=0.5, slack=0.15, awaits_silence=True),
    stage("stage.split_json", events.as_array, "", hides=b'},{"retry"'),
    stage("stage.static_labels", as_json, 'values = {"site" = "a"}', shows=b'site="a"'),
    parsed(
        "stage.structured_metadata", "client", 'values = {"peer_ip" = "client"}', shows=b"peer_ip"
    ),
    stage(
        "stage.structured_metadata_drop",
        as_json,
        'values = ["zone"]',
        first='stage.structured_metadata { values = {"zone" = "", "pod" = ""} }',
        hides=b"north",
    ),
    parsed(
        "stage.template",
        "sev",
        'source = "sev"; template = `{{ .Value | default "none" | trunc 3 | upper }}-{{ .zone }}`',
        LEVEL,
        shows=b'sev="NOT-north"',
    ),
    parsed("stage.tenant", "sev", 'source = "sev"', shows=b": notice\n"),
    parsed("stage.timestamp", "at", 'source = "at"; format = "RFC3339Nano"', shows=FIRST_SECOND),
    stage("stage.truncate", as_text, 'rule { limit = "90B"; suffix = "[cut]" }', shows=b"[cut]"),
]
