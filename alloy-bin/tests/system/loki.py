#!/usr/bin/env python3
"""Lines to a real Loki, which is asked for all of them afterwards: none is lost or doubled, and of refused ones the reason is counted.

The agent follows files of several tenants and a long one that is there already, and takes pushes of clients, which send some twice, and records of
a Collector. It and Loki are killed meanwhile. Loki's rates, bursts and sizes are its defaults: what is larger than it takes at once arrives all
the same. ALLOY_TEST_LOKI names the program.
"""

import json
import time
import urllib.parse
import urllib.request
from typing import Any

from lib import FOLDER, Agent, Program, fail, main, say, start, wait_until
from lib.otlp import message, post
from lib.received import Writer

# A line that compresses well: Loki passes requests on inside uncompressed, in messages of 4 MiB. An answer must fit into one, too.
LONG, PAGE_LINES = "x" * 600, 2000
LOKI = Program("loki", ["loki", f"-config.file={FOLDER}/loki.yml"], 3100, "/ready")
CONFIG = f"""\
auth_enabled: true
server: {{http_listen_address: 127.0.0.1, http_listen_port: 3100, grpc_listen_address: 127.0.0.1, log_level: warn}}
common: {{path_prefix: {FOLDER}/loki, instance_addr: 127.0.0.1, replication_factor: 1, ring: {{kvstore: {{store: inmemory}}}},
         storage: {{filesystem: {{chunks_directory: {FOLDER}/loki/chunks, rules_directory: {FOLDER}/loki/rules}}}}}}
schema_config: {{configs: [{{from: 2024-01-01, store: tsdb, object_store: filesystem, schema: v13, index: {{prefix: index_, period: 24h}}}}]}}
ingester: {{lifecycler: {{min_ready_duration: 0s, final_sleep: 0s}}}}
runtime_config: {{file: {FOLDER}/overrides.yml}}
analytics: {{reporting_enabled: false}}
"""
REJECTED = "alloy_loki_write_rejected_entries_total"
OVERRIDES = "overrides: {limits: {max_line_size: 1000, max_global_streams_per_user: 2, reject_old_samples_max_age: 1h}}"
NUMBER = 'stage.regex { expression = "line (?P<number>[0-9]+)" }; stage.structured_metadata { values = { number = "" } }'
ONE = Agent(
    "agent",
    f"""
local.file_match "logs" {{ path_targets = [
  {{ __path__ = "{FOLDER}/a.txt", job = "logs", team = "a" }}, {{ __path__ = "{FOLDER}/b.txt", job = "logs", team = "b" }},
  {{ __path__ = "{FOLDER}/backlog.txt", job = "backlog", team = "backlog" }},
] }}
loki.source.file "logs" {{ targets = local.file_match.logs.targets; forward_to = [loki.process.logs.receiver] }}
loki.process "logs" {{ forward_to = [loki.write.loki.receiver]; {NUMBER}; stage.tenant {{ label = "team" }} }}
loki.source.api "pushed" {{
  http {{ listen_address = "127.0.0.1"; listen_port = 3500 }}; forward_to = [loki.write.loki.receiver]; use_incoming_timestamp = true
}}
otelcol.receiver.otlp "collector" {{ http {{ endpoint = "127.0.0.1:4318" }}; output {{ logs = [otelcol.exporter.loki.collector.input] }} }}
otelcol.exporter.loki "collector" {{ forward_to = [loki.process.collector.receiver] }}
loki.process "collector" {{ forward_to = [loki.write.loki.receiver]; {NUMBER}; stage.tenant {{ value = "collector" }} }}
loki.write "loki" {{
  endpoint {{
    url = "http://127.0.0.1:3100/loki/api/v1/push"; batch_wait = "200ms"; min_backoff_period = "100ms"; max_backoff_period = "1s"; tenant_id = "nobody"
  }}
}}
""",
)
# What Loki must have, by tenant.
EXPECTED: dict[str, set[str]] = {
    tenant: set() for tenant in ("a", "b", "hand", "limits", "large", "collector")
}
EXPECTED["backlog"] = {f"line {number} {LONG}" for number in range(20_000)}


def test() -> None:
    for name, text in (
        ("loki.yml", CONFIG),
        ("overrides.yml", OVERRIDES),
        ("backlog.txt", "\n".join(sorted(EXPECTED["backlog"])) + "\n"),
    ):
        (FOLDER / name).write_text(text)
    start(LOKI, ONE)
    writer = Writer(FOLDER / "a.txt", FOLDER / "b.txt")
    for what, act in (
        ("a client has pushed, twice", push_twice),
        ("the agent was killed", lambda: (ONE.kill(), start(ONE))),
        ("the limits have refused some lines", push_what_is_refused),
        ("a push of 8 MB and a Collector's batch were taken", push_what_is_large),
        ("Loki was killed, and then the agent", lambda: (LOKI.kill(), time.sleep(2), ONE.kill())),
        ("both are back", lambda: start(ONE, LOKI)),
        ("a client has pushed, twice", push_twice),
    ):
        act()
        say(what)
        time.sleep(1)
    # The writer begins with the second file.
    written = writer.end()
    EXPECTED["b"], EXPECTED["a"] = set(written[0::2]), set(written[1::2])
    for tenant, expected in EXPECTED.items():
        wait_until(
            f"all {len(expected)} lines of {tenant} are there",
            lambda tenant=tenant, expected=expected: expected <= lines(tenant).keys(),
        )
        found = lines(tenant)
        doubled = [line for line, times in found.items() if len(times) > 1]
        say(f"{tenant:<10} {len(expected):>7} lines, {len(doubled)} doubled")
        if doubled or found.keys() != expected:
            fail(
                f"{tenant} has lines that are doubled or strange: {[line[:80] for line in doubled or found.keys() - expected][:3]}"
            )


def push(tenant: str, *streams: list[Any]) -> None:
    """Pushes lines of numbered streams, with their times and metadata."""
    body = json.dumps(
        {
            "streams": [
                {"stream": {"job": tenant, "stream": str(number)}, "values": values}
                for number, values in enumerate(streams)
            ]
        }
    ).encode()
    headers = {"Content-Type": "application/json", "X-Scope-OrgID": tenant}
    urllib.request.urlopen(
        urllib.request.Request("http://127.0.0.1:3500/loki/api/v1/push", body, headers), timeout=60
    ).close()


def good(tenant: str, count: int, more: str = "") -> list[Any]:
    """Returns new lines, which Loki must have afterwards."""
    first = len(EXPECTED[tenant])
    new = [f"line {number} {more}" for number in range(first, first + count)]
    EXPECTED[tenant] |= set(new)
    return stamped(new)


def stamped(new: list[str], age_s: int = 0) -> list[Any]:
    at = time.time_ns() - age_s * 10**9
    return [[str(at + index), line, {"number": line.split()[1]}] for index, line in enumerate(new)]


def push_twice() -> None:
    """As a client does that has not heard the answer."""
    values = good("hand", 100)
    push("hand", values)
    push("hand", values)


def push_what_is_refused() -> None:
    """Beside good lines of the same push: too long, too old, of a third stream where two are allowed."""
    push(
        "limits",
        good("limits", 25) + stamped(["line 0 " + "x" * 2000] * 2) + good("limits", 25),
        good("limits", 30),
    )
    wait_until("both streams are there", lambda: len(lines("limits")) == 80)
    push("limits", stamped(["line 0 old"] * 3, 7200))
    # Loki 3.5 answers 204 if the last stream of a request is a good one, and drops the others without a word.
    push("limits", good("limits", 20), [], stamped(["line 0 third"] * 7))
    # The answer does not tell how many lines the third stream had.
    for reason, count in {"too_large": 2, "out_of_order": 3, "stream_limit": 1}.items():
        wait_until(
            f"{count} lines are refused for {reason}",
            lambda count=count, label=f'reason="{reason}"': ONE.total(REJECTED, label) == count,
        )


def push_what_is_large() -> None:
    """More than Loki takes at once, from clients that have not done anything odd: 8 MB, and what a Collector sends at once unless it is told otherwise."""
    push("large", good("large", 13_000, LONG))
    names = (
        "service.name",
        "k8s.namespace.name",
        "k8s.pod.name",
        "k8s.pod.uid",
        "k8s.node.name",
        "k8s.container.name",
        "host.name",
        "os.description",
    )
    records = [
        {"timeUnixNano": at, "severityText": "INFO", "body": {"stringValue": line}}
        for at, line, _ in good("collector", 8192, "a request was served")
    ]
    post("logs", message("logs", {name: f"{name}-{'0123456789' * 6}" for name in names}, records))


def lines(tenant: str) -> dict[str, set[int]]:
    """Returns all lines that Loki has of the tenant, with their times."""
    found: dict[str, set[int]] = {}
    start_ns = time.time_ns() - 20 * 60 * 10**9
    while True:
        query = {
            "query": '{job=~".+"}',
            "start": start_ns,
            "end": time.time_ns() + 10**10,
            "limit": PAGE_LINES,
            "direction": "forward",
        }
        answer = json.loads(
            LOKI.get(
                "/loki/api/v1/query_range?" + urllib.parse.urlencode(query),
                {"X-Scope-OrgID": tenant, "X-Loki-Response-Encoding-Flags": "categorize-labels"},
            )
        )
        page = [
            (int(at), line, rest.get("structuredMetadata", {}))
            for stream in answer["data"]["result"]
            for at, line, rest in stream["values"]
        ]
        for at, line, metadata in page:
            # Of a record of OTLP the whole record is the line.
            line = json.loads(line)["body"] if line.startswith("{") else line
            if metadata.get("number") != line.split()[1]:
                fail(f"the metadata of {line[:80]!r} is {metadata}")
            found.setdefault(line, set()).add(at)
        if len(page) < PAGE_LINES:
            return found
        # There may be more of the last time: it comes again with the next page.
        start_ns = max(at for at, *_ in page)


if __name__ == "__main__":
    main(test, "OK: a real Loki has every line once.", ("loki",))
