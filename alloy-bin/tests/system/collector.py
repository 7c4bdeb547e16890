#!/usr/bin/env python3
"""Processors of the namespace otelcol beside a real OpenTelemetry Collector: the same input and settings, the same output.

Random spans, records and metrics (the same in each run) are sent to both programs, once for each case, and both write what comes out to files. These
are compared item by item, without regard to the order; of metrics that were made of spans, the last points are compared.

`.ci/build otelcol` builds the Collector. `ottl_cases.py` has the statements. --only runs the cases whose names begin so.
"""

import collections
import json
import math
import pathlib
import random
import re
import time
from typing import Any, NamedTuple

import ottl_cases
from lib import FOLDER, OPTIONS, Agent, Program, fail, main, say, start, wait_until
from lib.otlp import LISTS, Json, attributes, items, message, post

# The seconds between two messages with metrics of spans, and until a trace is decided: longer than it takes a busy machine to send the spans of a case.
FLUSH_S, DECISION_S = 5, 15
# Blocks of Alloy that the Collector has as lists, with another name.
BLOCKS = {
    "actions": "action",
    "attributes": "attribute",
    "resources": "resource",
    "libraries": "library",
    "dimensions": "dimension",
    "calls_dimensions": "calls_dimension",
    "policies": "policy",
}


class Case(NamedTuple):
    """One component with the settings of the Collector. Where Alloy has others, or the defaults of both are compared, they are in `alloy`."""

    component: str
    settings: Json
    signals: tuple[str, ...] = ("traces",)
    alloy: Json | None = None

    def results(self) -> tuple[str, ...]:
        """Returns the signals that come out."""
        return ("metrics",) if self.component == "spanmetrics" else self.signals


def blocks(settings: Json) -> str:
    """Writes settings of the Collector in Alloy's language."""
    lines = []
    for name, value in settings.items():
        if isinstance(value, dict) or (
            isinstance(value, list) and value and isinstance(value[0], dict)
        ):
            lines += [
                f"{BLOCKS.get(name, name)} {{\n{blocks(block)}\n}}"
                for block in (value if isinstance(value, list) else [value])
            ]
        elif value != []:
            lines.append(f"{name} = {json.dumps(value, ensure_ascii=False)}")
    return "\n".join(lines)


ALL, HASH = ("traces", "logs", "metrics"), {"actions": [{"key": "user", "action": "hash"}]}
CONVERSIONS = {
    "text": "int",
    "ratio": "int",
    "size": "double",
    "flag": "int",
    "number": "double",
    "list": "string",
}
TEXTS = dict.fromkeys(("ratio", "huge", "size", "flag", "object", "nothing"), "string")
CASES = {
    "actions": Case(
        "attributes",
        {
            "actions": [
                {"key": "added", "action": "insert", "value": "new"},
                {"key": "user", "action": "insert", "value": "stays"},
                {"key": "size", "action": "update", "value": 7},
                {"key": "copy", "action": "upsert", "from_attribute": "url"},
                {
                    "key": "url",
                    "action": "extract",
                    "pattern": "^https?://(?P<host>[^/]+)/(?P<first>[^/?]*)",
                },
                *({"key": key, "action": "hash"} for key in ("ratio", "flag", "size", "user")),
                {"action": "delete", "pattern": "^secret[.]"},
            ]
        },
        ALL,
    ),
    **{
        name: Case(
            "attributes",
            {
                "actions": [
                    {"key": key, "action": "convert", "converted_type": kind}
                    for key, kind in kinds.items()
                ]
            },
            ALL,
        )
        for name, kinds in (("conversions", CONVERSIONS), ("texts", TEXTS))
    },
    # Visible changes of selected items.
    "include_strict": Case(
        "attributes",
        HASH
        | {
            "include": {
                "match_type": "strict",
                "services": ["shop", "mail"],
                "span_kinds": ["SPAN_KIND_SERVER"],
                "attributes": [{"key": "flag", "value": True}],
            }
        },
    ),
    "include_and_exclude": Case(
        "attributes",
        HASH
        | {
            "include": {
                "match_type": "regexp",
                "span_names": ["GET", "^POST /a"],
                "resources": [{"key": "zone", "value": "[ab]"}],
            },
            "exclude": {
                "match_type": "regexp",
                "libraries": [{"name": "lib.*", "version": "1"}],
                "attributes": [{"key": "size", "value": "1"}],
            },
        },
    ),
    "log_severity": Case(
        "attributes",
        HASH
        | {
            "include": {
                "match_type": "regexp",
                "log_bodies": ["e"],
                "log_severity_number": {"min": 13, "match_undefined": True},
            }
        },
        ("logs",),
        {
            "include": {
                "match_type": "regexp",
                "log_bodies": ["e"],
                "log_severity": {"min": "WARN", "match_undefined": True},
            }
        },
    ),
    "metric_names": Case(
        "attributes",
        HASH | {"exclude": {"match_type": "strict", "metric_names": ["metric.1", "metric.2"]}},
        ("metrics",),
    ),
}


def sampler(*signals: str, **settings: Any) -> Case:
    return Case("probabilistic_sampler", settings, signals)


CASES |= {
    "by_hash": sampler("traces", sampling_percentage=15.3, hash_seed=22),
    "by_hash_open": sampler("traces", "logs", sampling_percentage=40, fail_closed=False),
    "proportional": sampler("traces", "logs", mode="proportional", sampling_percentage=37.5),
    "equalizing": sampler(
        "traces", "logs", mode="equalizing", sampling_percentage=12.34567, sampling_precision=3
    ),
    "equalizing_open": sampler(
        "traces", "logs", mode="equalizing", sampling_percentage=50, fail_closed=False
    ),
    "by_record": sampler(
        "logs",
        sampling_percentage=33,
        hash_seed=5,
        attribute_source="record",
        from_attribute="user",
        sampling_priority="number",
    ),
    "record_equalizing": sampler(
        "logs",
        mode="equalizing",
        sampling_percentage=33,
        attribute_source="record",
        from_attribute="user",
    ),
}
# Those of Alloy, whose defaults are compared.
BUCKETS = [
    "2ms",
    "4ms",
    "6ms",
    "8ms",
    "10ms",
    "50ms",
    "100ms",
    "200ms",
    "400ms",
    "800ms",
    "1s",
    "1400ms",
    "2s",
    "5s",
    "10s",
    "15s",
]


def spanmetrics(alloy: Json, **settings: Any) -> Case:
    return Case(
        "spanmetrics", settings | {"metrics_flush_interval": f"{FLUSH_S}s"}, ("traces",), alloy
    )


CASES |= {
    "durations": spanmetrics(
        {"histogram": {"explicit": {}}},
        histogram={"explicit": {"buckets": BUCKETS}},
        exclude_dimensions=["span.name"],
        dimensions=[{"name": "user", "default": "nobody"}, {"name": "zone"}],
        calls_dimensions=[{"name": "size"}],
    ),
    "exponential": spanmetrics(
        {},
        namespace="spans",
        histogram={"unit": "s", "exponential": {"max_size": 20}},
        events={"enabled": True, "dimensions": [{"name": "kind"}]},
        resource_metrics_key_attributes=["service.name"],
    ),
}


def policy(kind: str, **settings: Any) -> Json:
    return {"name": f"{kind}-{len(json.dumps(settings))}", "type": kind} | (
        {kind: settings} if settings else {}
    )


FAILED, SLOW = policy("status_code", status_codes=["ERROR"]), policy("latency", threshold_ms=700)
ANN, BOTH = (
    policy("string_attribute", key="user", values=["ann"]),
    policy("and", and_sub_policy=[FAILED, SLOW]),
)
# Rates depend on the time, so they are compared with limits that are never or always reached.
SIMPLE = """
always_sample ;; latency threshold_ms=700 ;; numeric_attribute key="size" min_value=1 max_value=30 ;; probabilistic sampling_percentage=30
numeric_attribute key="size" min_value=-10 max_value=30 invert_match=true ;; numeric_attribute key="mixed" min_value=-1 max_value=2
probabilistic sampling_percentage=12.5 hash_salt="salt" ;; status_code status_codes=["ERROR"] ;; status_code status_codes=["OK","ERROR"]
string_attribute key="user" values=["ann"] ;; string_attribute key="service.name" values=["shop"] ;; trace_flags ;; span_count min_spans=4
string_attribute key="user" values=["ann","bob"] invert_match=true ;; string_attribute key="user" values=["^a","b$"] enabled_regex_matching=true
string_attribute key="mixed" values=["1","true","x"] ;; boolean_attribute key="flag" value=true ;; boolean_attribute key="flag" value=true invert_match=true
span_count min_spans=2 max_spans=3 ;; trace_state key="x" values=["1","2"] ;; rate_limiting spans_per_second=10000000
bytes_limiting bytes_per_second=10000000000
"""
POLICIES = {
    re.sub(r"\W+", "_", text).strip("_"): [
        policy(
            text.split()[0],
            **{name: json.loads(value) for name, value in re.findall(r"(\w+)=(\S+)", text)},
        )
    ]
    for text in ottl_cases.lines(SIMPLE)
} | {
    "ottl_span": [
        policy(
            "ottl_condition",
            error_mode="ignore",
            span=['attributes["user"] == "ann" and kind == 3'],
        )
    ],
    "ottl_event": [policy("ottl_condition", error_mode="ignore", spanevent=['name == "retry"'])],
    "rate_that_is_exceeded": [policy("rate_limiting", spans_per_second=0), FAILED],
    "and": [BOTH],
    "and_not": [policy("and", and_sub_policy=[SLOW, policy("not", not_sub_policy=FAILED)])],
    "not": [policy("not", not_sub_policy=ANN)],
    "drop": [
        policy("probabilistic", sampling_percentage=50),
        policy("drop", drop_sub_policy=[FAILED]),
    ],
    "composite": [
        policy(
            "composite",
            max_total_spans_per_second=10_000_000,
            policy_order=[ANN["name"], BOTH["name"]],
            composite_sub_policy=[ANN, BOTH],
            rate_allocation=[{"policy": ANN["name"], "percent": 50}],
        )
    ],
    "several": [FAILED, SLOW, policy("probabilistic", sampling_percentage=10)],
}
CASES |= {
    f"tail_{name}": Case("tail_sampling", {"decision_wait": f"{DECISION_S}s", "policies": policies})
    for name, policies in POLICIES.items()
}
CASES |= {
    f"ottl_{name}": Case(component, settings, (signal,))
    for name, signal, component, settings in ottl_cases.cases()
}

# The input: the same random choices in each run.
CHANCE = random.Random(1)


def random_attributes() -> list[Json]:
    pick = CHANCE.choice
    content: Json = {
        "user": pick(["ann", "bob", "", "čeněk"]),
        "size": pick([0, 1, 21, -4, 2**53 + 1]),
        "ratio": pick([0.5, 1e18, -0.0, 3.0, 1e-7, 123456789.125]),
        "huge": 1e21,
        "flag": pick([True, False]),
        "url": pick(["http://a.example/x/y?z", "https://b.example/", "no address"]),
        "secret.key": "k",
        "secret.word": "w",
        "text": pick(["12", "-3", "1.5", "0x10", "many", " 7"]),
        "number": pick(["1e3", "0", "60", "100", "x"]),
        "list": [1, "a", None, [True]],
        "object": {"b": 1.5, "a": {"x": "<y>"}},
        "nothing": None,
        "mixed": pick([1, 7, 7.5, "x", "1", True, ""]),
    }
    return attributes(
        {
            name: content[name]
            for name in CHANCE.sample(list(content), CHANCE.randrange(len(content)))
        }
    )


def random_traces() -> list[Json]:
    """Returns the spans of a trace."""
    trace, spans, pick = f"{CHANCE.getrandbits(128) | 1:032x}", [], CHANCE.choice
    for _ in range(CHANCE.randint(1, 6)):
        start, randomness = (
            ottl_cases.T0 + CHANCE.randrange(10**9),
            f"{CHANCE.getrandbits(56):014x}",
        )
        spans.append(
            {
                "traceId": trace,
                "spanId": f"{CHANCE.getrandbits(64) | 1:016x}",
                "name": pick(["GET /a", "POST /a", "POST /b", "work"]),
                "kind": CHANCE.randrange(6),
                "startTimeUnixNano": str(start),
                "endTimeUnixNano": str(start + int(10 ** CHANCE.uniform(3, 11))),
                # A span counts as 1, 2 or 4. Both programs round other numbers at random.
                "traceState": pick(
                    [
                        "",
                        "",
                        "",
                        "x=1",
                        "ot=th:8",
                        "ot=th:c,x=1",
                        "ot=th:0",
                        f"ot=rv:{randomness}",
                        f"ot=rv:{randomness};th:8;a:b",
                        "ot=th:zz",
                        "not a state",
                        "ot=a:b,y=2",
                    ]
                ),
                "attributes": random_attributes()
                + pick([[]] * 9 + [attributes({"sampling.priority": CHANCE.randrange(3)})]),
                "status": {"code": pick([0, 0, 0, 0, 1, 2])},
                "flags": pick([0, 0, 0, 1, 256, 257]),
                "events": [
                    {
                        "name": pick(["exception", "retry"]),
                        "timeUnixNano": str(start),
                        "attributes": attributes({"kind": "k"}),
                    }
                    for _ in range(pick([0, 0, 0, 1, 2]))
                ],
            }
        )
    return spans


def random_logs() -> list[Json]:
    pick = CHANCE.choice
    sampling = [
        {"sampling.threshold": pick(["8", "c", "zz"])},
        {"sampling.randomness": f"{CHANCE.getrandbits(56):014x}"},
    ]
    ids = {"traceId": f"{CHANCE.getrandbits(128):032x}", "spanId": "00000000000000ff"}
    return [
        {
            "timeUnixNano": str(ottl_cases.T0),
            "severityNumber": CHANCE.randrange(25),
            "body": {"stringValue": pick(["hello", "moon", "error"])},
            "attributes": random_attributes() + attributes(pick([{}, {}, {}, *sampling])),
        }
        | pick([ids, ids, ids, ids, {}])
    ]


def random_metrics() -> list[Json]:
    gauge: Json = {
        "dataPoints": [
            {
                "timeUnixNano": str(ottl_cases.T0),
                "asDouble": CHANCE.random(),
                "attributes": random_attributes(),
            }
        ]
    }
    return [
        {
            "name": f"metric.{CHANCE.randrange(5)}",
            **CHANCE.choice(
                [
                    {"gauge": gauge},
                    {"sum": gauge | {"aggregationTemporality": 2, "isMonotonic": True}},
                ]
            ),
        }
    ]


def random_messages(signal: str) -> list[Json]:
    """Returns messages with items of one resource each. The spans of a trace are spread over them."""
    make, pick = (
        {"traces": random_traces, "logs": random_logs, "metrics": random_metrics}[signal],
        CHANCE.choice,
    )
    contents = [item for _ in range(500) for item in make()][:500]
    CHANCE.shuffle(contents)
    return [
        message(
            signal,
            {
                "service.name": pick(["shop", "mail", "bank"]),
                "zone": pick("abc"),
                "instance": CHANCE.randrange(3),
            },
            contents[at : at + 25],
            {"name": pick(["library", "other"]), "version": pick(["1.0", "2"])},
        )
        for at in range(0, 500, 25)
    ]


# The programs. For each case, both have a port and a file.


def agent_config(name: str, port: int, case: Case) -> str:
    component = f"otelcol.{'connector' if case.component == 'spanmetrics' else 'processor'}.{case.component}"
    into = "\n".join(f"{signal} = [{component}.{name}.input]" for signal in case.signals)
    output = "\n".join(
        f"{signal} = [otelcol.exporter.file.{name}.input]" for signal in case.results()
    )
    return f"""
otelcol.receiver.otlp "{name}" {{ http {{ endpoint = "127.0.0.1:{port}" }}; output {{ {into} }} }}
{component} "{name}" {{ {blocks(case.settings | (case.alloy or {}))}; output {{ {output} }} }}
otelcol.exporter.file "{name}" {{ path = "{FOLDER}/{name}.agent" }}"""


def collector_config(cases: dict[str, Case]) -> Json:
    """Returns JSON, which is YAML."""
    file: Json = {"receivers": {}, "processors": {}, "connectors": {}, "exporters": {}}
    pipelines: Json = {}
    for port, (name, case) in enumerate(cases.items(), 21000):
        file["receivers"][f"otlp/{name}"] = {
            "protocols": {"http": {"endpoint": f"127.0.0.1:{port}"}}
        }
        file["exporters"][f"file/{name}"] = {
            "path": f"{FOLDER}/{name}.collector",
            "flush_interval": "100ms",
        }
        ends = {"receivers": [f"otlp/{name}"], "exporters": [f"file/{name}"]}
        if case.component == "spanmetrics":
            file["connectors"][f"span_metrics/{name}"] = case.settings
            pipelines |= {
                f"traces/{name}": ends | {"exporters": [f"span_metrics/{name}"]},
                f"metrics/{name}": ends | {"receivers": [f"span_metrics/{name}"]},
            }
        else:
            file["processors"][f"{case.component}/{name}"] = case.settings
            pipelines |= {
                f"{signal}/{name}": ends | {"processors": [f"{case.component}/{name}"]}
                for signal in case.signals
            }
    return file | {"service": {"pipelines": pipelines, "telemetry": {"metrics": {"level": "none"}}}}


def test() -> None:
    cases = {name: case for name, case in CASES.items() if name.startswith(OPTIONS.only)}
    (FOLDER / "collector.yaml").write_text(
        json.dumps(collector_config(cases), indent=1).replace("$", "$$")
    )
    one = Agent(
        "agent",
        "\n".join(
            agent_config(name, port, case) for port, (name, case) in enumerate(cases.items(), 20000)
        ),
    )
    start(
        Program(
            "collector", ["otelcol", "--config", f"{FOLDER}/collector.yaml"], ready=str(FOLDER)
        ),
        one,
    )
    inputs = {
        signal: [json.dumps(body).encode() for body in random_messages(signal)] for signal in LISTS
    }
    for port, (name, case) in enumerate(cases.items(), 20000):
        for signal in case.signals:
            for body in (
                [json.dumps(ottl_cases.MESSAGES[signal]).encode()]
                if name.startswith("ottl_")
                else inputs[signal]
            ):
                post(signal, body, port)
                post(signal, body, port + 1000)
    say(f"{len(cases)} cases were sent")
    time.sleep(max(DECISION_S, 2 * FLUSH_S) + 3)
    wait_until("the agent has sent all", lambda: one.total("alloy_wal_lag_records") == 0)
    time.sleep(1)
    if wrong := [name for name, case in cases.items() if differs(name, case)]:
        fail(f"{len(wrong)} of {len(cases)} cases differ: {', '.join(wrong)}")


def differs(name: str, case: Case) -> bool:
    ours, theirs = FOLDER / f"{name}.agent", FOLDER / f"{name}.collector"
    if case.component == "spanmetrics":
        keys = case.settings.get("resource_metrics_key_attributes", [])
        mine, others = totals(ours, keys), totals(theirs, keys)
        count, different = (
            len(others),
            [
                f"{key}\n  ours   {mine.get(key)}\n  theirs {others.get(key)}"
                for key in mine.keys() | others.keys()
                if not are_alike(mine.get(key), others.get(key))
            ],
        )
    else:
        compared = [
            compare_items(ours, theirs, signal, case.component == "tail_sampling")
            for signal in case.signals
        ]
        count, different = (
            sum(number for number, _ in compared),
            [text for _, texts in compared for text in texts],
        )
    say(f"{'differs' if different else 'same':8}{name}: {count} items")
    for example in different[:10]:
        print(f"          {example[:500]}")
    return bool(different) or not (count or case.component == "filter")


# The comparison.


def normal(node: Any) -> Any:
    """Sorts attributes, whose order has no meaning, and leaves out what a message may leave out: an empty string and 0 are values of attributes, but no
    names and kinds."""
    if isinstance(node, list):
        members = [normal(member) for member in node]
        is_attributes = all(isinstance(member, dict) and "key" in member for member in members)
        return sorted(members, key=lambda member: str(member["key"])) if is_attributes else members
    if isinstance(node, dict):
        changed = {key: normal(member) for key, member in node.items()}
        return {
            key: member
            for key, member in changed.items()
            if member not in ({}, [], None) and (member not in ("", 0) or key.endswith("Value"))
        }
    # 1.0, 1 and 1e0 are the same number, and so are 0 and -0.0.
    return node + 0.0 if type(node) in (int, float) else node


def compare_items(
    ours: pathlib.Path, theirs: pathlib.Path, signal: str, is_sampled: bool
) -> tuple[int, list[str]]:
    """Returns the number of items of the Collector, and how those that differ do."""

    def read(path: pathlib.Path) -> collections.Counter[str]:
        # Of sampled spans only the decision is compared.
        found = (
            [item["traceId"], item["spanId"]] if is_sampled else normal([resource, scope, item])
            for resource, scope, item in items(path, signal)
        )
        return collections.Counter(json.dumps(one, sort_keys=True) for one in found)

    mine, others = read(ours), read(theirs)
    only = [sorted((one - other).elements()) for one, other in ((mine, others), (others, mine))]
    different = [place for pair in zip(*only) for place in differences(*map(json.loads, pair))]
    return others.total(), different + (
        [f"{len(only[0])} items are only ours, {len(only[1])} only theirs"]
        if len(only[0]) != len(only[1])
        else []
    )


def differences(one: Any, other: Any, place: str = "") -> list[str]:
    """Returns the places at which two trees differ."""
    if isinstance(one, list) and isinstance(other, list):
        one, other = (
            dict(
                (member["key"], member.get("value"))
                if isinstance(member, dict) and "key" in member
                else (index, member)
                for index, member in enumerate(side)
            )
            for side in (one, other)
        )
    if isinstance(one, dict) and isinstance(other, dict):
        return [
            found
            for key in one.keys() | other.keys()
            for found in differences(one.get(key), other.get(key), f"{place}.{key}")
        ]
    return (
        [] if one == other else [f"{place}: agent {json.dumps(one)}, Collector {json.dumps(other)}"]
    )


def totals(path: pathlib.Path, keys: list[str]) -> dict[str, Json]:
    """Returns the last point of each series. Resources with the same values of `keys` are one: it has the other attributes of that which came first after
    the last message, so these depend on the time."""
    found: dict[str, Json] = {}
    for resource, _, metric in items(path, "metrics"):
        about = [one for one in resource.get("attributes", []) if not keys or one["key"] in keys]
        kind = next(kind for kind in ("sum", "histogram", "exponentialHistogram") if kind in metric)
        shape = [
            metric["name"],
            metric.get("unit"),
            kind,
            metric[kind]["aggregationTemporality"],
            metric[kind].get("isMonotonic"),
        ]
        for point in metric[kind]["dataPoints"]:
            labels = [
                one for one in point.pop("attributes", []) if one["key"] != "collector.instance.id"
            ]
            total = {
                name: content
                for name, content in point.items()
                if name not in ("startTimeUnixNano", "timeUnixNano", "exemplars")
            }
            found[json.dumps([*normal([about, labels]), *shape], sort_keys=True)] = normal(
                total
            ) | {"sum": total.get("sum", 0)}
    return found


def are_alike(one: Json | None, other: Json | None) -> bool:
    """Sums depend a little on the order of their numbers."""
    return (
        bool(one and other)
        and math.isclose(one["sum"], other["sum"], rel_tol=1e-9)
        and {**one, "sum": 0} == {**other, "sum": 0}
    )


if __name__ == "__main__":
    main(test, "OK: the same output in every case.", ("otelcol",), only="")
