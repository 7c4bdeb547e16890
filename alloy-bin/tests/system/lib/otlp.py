"""Messages of OTLP as JSON: to be sent, and as the agent and the Collector write them to files."""

import json
import pathlib
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from .programs import fail, wait_until

Json = dict[str, Any]
# The names of the lists in a message, by signal.
LISTS = {
    "traces": ("resourceSpans", "scopeSpans", "spans"),
    "logs": ("resourceLogs", "scopeLogs", "logRecords"),
    "metrics": ("resourceMetrics", "scopeMetrics", "metrics"),
}
KINDS = {bool: "boolValue", int: "intValue", float: "doubleValue", str: "stringValue"}


def value(content: Any) -> Json:
    """Returns an AnyValue."""
    if isinstance(content, list):
        return {"arrayValue": {"values": [value(member) for member in content]}}
    if isinstance(content, dict):
        return {"kvlistValue": {"values": attributes(content)}}
    return (
        {}
        if content is None
        else {KINDS[type(content)]: str(content) if type(content) is int else content}
    )


def attributes(content: Json) -> list[Json]:
    return [{"key": key, "value": value(member)} for key, member in content.items()]


def plain(pairs: list[Json]) -> Json:
    """Returns attributes with simple values, the opposite of `attributes`."""
    return {
        pair["key"]: int(content) if kind == "intValue" else content
        for pair in pairs
        for kind, content in pair["value"].items()
    }


def message(signal: str, resource: Json, items: list[Json], scope: Json | None = None) -> Json:
    """Returns a message with items of one resource and one scope."""
    resources, scopes, list_name = LISTS[signal]
    return {
        resources: [
            {
                "resource": {"attributes": attributes(resource)},
                scopes: [{"scope": scope or {}, list_name: items}],
            }
        ]
    }


def post(signal: str, body: Json | bytes, port: int = 4318) -> None:
    """Sends a message as soon as the receiver is there."""
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}/v1/{signal}", data, {"Content-Type": "application/json"}
    )

    def is_taken() -> bool:
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return b"rejected" not in answer.read().lower() or fail(
                    f"some {signal} were refused"
                )
        except urllib.error.HTTPError as error:
            fail(f"{signal} were refused: {error.code} {error.read()[:300]!r}")

    wait_until(f"port {port} takes {signal}", is_taken)


def items(path: pathlib.Path, signal: str) -> Iterator[tuple[Json, Json, Json]]:
    """Returns what was written to a file with one message in each line: resource, scope and item."""
    resources, scopes, list_name = LISTS[signal]
    # The last line may be written at this moment.
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    for line in lines:
        for resource in json.loads(line).get(resources, []):
            for scope in resource.get(scopes, []):
                for item in scope.get(list_name, []):
                    yield resource.get("resource", {}), scope.get("scope", {}), item
