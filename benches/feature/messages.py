"""Events as the requests of each protocol.

A small request has few items. A large one has many, and its logs and spans have large events.
"""

import functools
import hashlib
import itertools
import struct
from collections.abc import Callable, Sequence

import cramjam  # type: ignore[import-not-found]
from collector import attribute, field
from memory_limit import varint

from .events import BEGIN_NS, TOWNS, Event, as_json, compact, events
from .row import MARK, Input, Size, chance, once, scaled

SPANS_PER_TRACE, PODS = 5, 40
# This begins each sample of remote write 1.0 whose value is not zero.
SAMPLE = b"\x12\x10\x09"
type Batch = Sequence[Event]


def requests(unit: str) -> Callable[[Callable[[Batch], bytes]], Callable[[Size], Input]]:
    """Turns a function that encodes one request into an input."""

    def decorate(encode: Callable[[Batch], bytes]) -> Callable[[Size], Input]:
        @once
        def make(size: Size) -> Input:
            made, count = events(size), size.pick(40, 800)
            # Each request costs the benchmark itself some time, so a part of the small events is enough.
            used = made[: size.pick(max(len(made) // 4, 2000), len(made))]
            whole = [batch for batch in itertools.batched(used, count) if len(batch) == count]
            pieces = [encode(batch) for batch in whole]
            about = f"requests of {count} {size.pick('short', 'long')} {unit}"
            return Input(about, pieces * (2 if len(pieces) == 1 else 1), count)

        return make

    return decorate


@requests("records")
def otlp_logs(batch: Batch) -> bytes:
    def record(event: Event) -> bytes:
        severity = bytes([0x10, (5, 9, 10, 17)[event.number % 4]])
        body = field(5, field(1, as_json(event).encode()))
        pairs = {"client.address": event.client, "station": event.town} | event.more
        return b"\x09" + nanos(event.time_ns) + severity + body + attributes(6, pairs)

    return envelope(batch[0].number // len(batch), [record(event) for event in batch])


@requests("spans")
def otlp_spans(batch: Batch) -> bytes:
    """Each trace is a chain of clients and servers. Each second one has an error."""

    def span(event: Event) -> bytes:
        trace, step = divmod(event.number, SPANS_PER_TRACE)
        ids = field(1, identifier(trace, 16)) + field(2, identifier(event.number, 8))
        parent = field(4, identifier(event.number - 1, 8)) if step else b""
        name = field(5, f"book {event.town}".encode()) + bytes([0x30, 2 + step % 2])
        end_ns = event.time_ns + event.wait_ms * 10**6
        times = b"\x39" + nanos(event.time_ns) + b"\x41" + nanos(end_ns)
        status = field(15, b"\x18\x02" if trace % 2 and not step else b"")
        return ids + parent + name + times + attributes(9, tags(event)) + status

    return envelope(batch[0].number // len(batch), [span(event) for event in batch])


@requests("spans")
def zipkin_spans(batch: Batch) -> bytes:
    spans = [
        {
            "traceId": identifier(event.number // SPANS_PER_TRACE, 16).hex(),
            "id": identifier(event.number, 8).hex(),
            "name": f"book {event.town}",
            "timestamp": event.time_ns // 1000,
            "duration": event.wait_ms * 1000,
            "localEndpoint": {"serviceName": "tickets"},
            "tags": tags(event),
        }
        for event in batch
    ]
    return compact(spans).encode()


@requests("spans")
def jaeger_spans(batch: Batch) -> bytes:
    """Returns a batch in Thrift's binary protocol."""

    def text(number: int, content: str) -> bytes:
        return struct.pack(">bhi", 11, number, len(content.encode())) + content.encode()

    def structs(number: int, members: list[bytes]) -> bytes:
        return struct.pack(">bhbi", 15, number, 12, len(members)) + b"\0".join([*members, b""])

    def span(event: Event) -> bytes:
        numbers = {1: event.number // SPANS_PER_TRACE + 1, 2: 7, 3: event.number + 1, 4: 0}
        numbers |= {8: event.time_ns // 1000, 9: event.wait_ms * 1000}
        own = b"".join(struct.pack(">bhq", 10, *pair) for pair in numbers.items())
        pairs = [text(1, key) + text(3, value) for key, value in tags(event).items()]
        return own + text(5, f"book {event.town}") + structs(10, pairs)

    process = struct.pack(">bh", 12, 1) + text(1, "tickets") + b"\0"
    return process + structs(2, [span(event) for event in batch]) + b"\0"


@requests("lines")
def loki_protobuf(batch: Batch) -> bytes:
    def entry(event: Event) -> bytes:
        seconds, rest = divmod(event.time_ns, 10**9)
        moment = field(1, b"\x08" + varint(seconds) + b"\x10" + varint(rest))
        return field(2, moment + field(2, as_json(event).encode()))

    labels = f'{{app="tickets", pod="{pod(batch[0].number // len(batch))}"}}'
    return snap(field(1, field(1, labels.encode()) + b"".join(map(entry, batch))))


@requests("lines")
def loki_json(batch: Batch) -> bytes:
    labels = {"app": "tickets", "pod": pod(batch[0].number // len(batch))}
    values = [[str(event.time_ns), as_json(event)] for event in batch]
    return compact({"streams": [{"stream": labels, "values": values}]}).encode()


@requests("logs")
def faro_logs(batch: Batch) -> bytes:
    logs = [
        {
            "message": f"{event.request} {event.text}",
            "level": "info",
            "timestamp": event.stamp,
            "context": event.more,
        }
        for event in batch
    ]
    meta = {"app": {"name": "tickets", "version": "4.2"}, "browser": {"name": "Safari"}}
    return compact({"meta": meta, "logs": logs}).encode()


def otlp_points(temporality: int) -> Callable[[Size], Input]:
    """Returns an input of sums: 1 stands for deltas, and 2 for totals."""

    @once
    def make(size: Size) -> Input:
        random, count, pieces = chance("points"), size.pick(50, 2000), []
        pairs = [attributes(7, labels(index, size)) for index in range(count)]
        for number in range(scaled(size.pick(500, 40))):
            turn, sender = divmod(number, size.pick(PODS, 4))
            begin_ns = BEGIN_NS + (turn * 10**9 if temporality == 1 else 0)
            times = b"\x11" + nanos(begin_ns) + b"\x19" + nanos(BEGIN_NS + (turn + 1) * 10**9)
            metrics = []
            for index, own in enumerate(itertools.batched(pairs, 50, strict=True)):
                values = (struct.pack("<d", turn * 90 + random.randint(1, 90)) for _ in own)
                points = b"".join(
                    field(1, times + b"\x21" + value + pair)
                    for value, pair in zip(values, own, strict=True)
                )
                kind = bytes([0x10, temporality, 0x18, 1])
                metrics.append(field(1, b"tickets.sold.%d" % index) + field(7, points + kind))
            pieces.append(envelope(sender, metrics))
        return Input(f"requests of {count} points", pieces, count)

    return make


@once
def remote_write(size: Size) -> Input:
    """Each sender repeats its series with new times and values."""
    random, count, pieces = chance("samples"), size.pick(100, 2000), []

    @functools.cache
    def series(sender: int) -> list[bytes]:
        own = {"job": "tickets", "pod": pod(sender), "instance": f"198.18.0.{sender}:9102"}
        named = (
            {"__name__": f"tickets_sold_{index // 50}_total"} | own | labels(index, size)
            for index in range(count)
        )
        return [
            b"".join(
                field(1, field(1, name.encode()) + field(2, value.encode()))
                for name, value in sorted(one.items())
            )
            for one in named
        ]

    for number in range(scaled(size.pick(800, 150))):
        turn, sender = divmod(number, size.pick(PODS, 15))
        moment = b"\x10" + varint(BEGIN_NS // 10**6 + turn * 1000)
        body = b"".join(
            field(1, one + SAMPLE + struct.pack("<d", turn * 90 + random.randint(1, 90)) + moment)
            for one in series(sender)
        )
        pieces.append(snap(body))
    about = f"requests of {count} samples with {4 + len(labels(0, size))} labels"
    return Input(about, pieces, count)


def labels(index: int, size: Size) -> dict[str, str]:
    """Returns the labels that tell the fifty series of a metric apart."""
    few = {"station": TOWNS[index % 10], "counter": f"{MARK}-{index % 50 // 10}"}
    more = {"region": "europe-north", "tariff": f"saver-{index % 7}", "channel": "vending-machine"}
    return few | size.pick({}, more | {"image": "registry.test/rail/tickets:4.2.17", "tier": "b"})


def tags(event: Event) -> dict[str, str]:
    pairs = {"request.id": event.request, "client.address": event.client, "station": event.town}
    return pairs | event.more | ({"db.query.text": event.text[:300]} if event.more else {})


def envelope(sender: int, items: list[bytes]) -> bytes:
    """Returns a message of OTLP with one resource and one scope."""
    resource = {
        "service.name": f"tickets-{sender % 8}",
        "service.instance.id": pod(sender),
        "k8s.pod.uid": pod(sender),
        "host.id": f"machine-{sender % 10}",
    }
    scope = field(1, field(1, b"rail.booking")) + b"".join(field(2, item) for item in items)
    return field(1, field(1, attributes(1, resource)) + field(2, scope))


def pod(sender: int) -> str:
    return f"tickets-58c6d-{sender % PODS}"


def attributes(number: int, pairs: dict[str, str]) -> bytes:
    return b"".join(attribute(number, key, value) for key, value in pairs.items())


def identifier(number: int, length: int) -> bytes:
    return hashlib.blake2b(b"%d" % number, digest_size=length).digest()


def nanos(time_ns: int) -> bytes:
    return struct.pack("<Q", time_ns)


def snap(message: bytes) -> bytes:
    return bytes(cramjam.snappy.compress_raw(message))
