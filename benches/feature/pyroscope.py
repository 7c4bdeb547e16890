"""The rows of the components that handle profiles."""

import gzip
from typing import Any

from collector import field
from memory_limit import varint

from . import loki, messages
from .feeds import LISTEN, post, serve_pieces
from .row import MARK, Input, Row, Size, chance, once, scaled
from .sink import SINK_PORT

PLAIN = "pyroscope.receive_http"
WRITE = 'pyroscope.write "out" { endpoint { url = "SINK" } }\n'
TO_WRITE = "forward_to = [pyroscope.write.out.receiver]"
OTHER_TYPES = ("memory", "block", "mutex", "process_cpu")
EDITIONS = 8
TARGETS = ", ".join(
    f'{{"__address__" = "HOST:{SINK_PORT}", "service_name" = "{MARK}", "pod" = "{number}"}}'
    for number in range(10)
)


@once
def profiles(size: Size) -> Input:
    """Returns profiles in the format pprof, of one program with 200 functions."""
    random, count, functions = chance("profiles"), size.pick(50, 5000), range(1, 201)
    names = [b"", b"goroutine", b"count", *(b"rail/booking.step%d" % one for one in functions)]
    tables = field(1, b"\x08\x01\x10\x02") + b"".join(field(6, name) for name in names)
    for one in functions:
        own = b"\x08" + varint(one)
        tables += field(4, own + field(4, own)) + field(5, own + b"\x10" + varint(one + 2))

    def sample() -> bytes:
        stack = b"".join(map(varint, random.choices(functions, k=random.randint(4, 24))))
        return field(2, field(1, stack) + field(2, varint(random.randint(1, 500))))

    editions = [
        gzip.compress(tables + b"".join(sample() for _ in range(count))) for _ in range(EDITIONS)
    ]
    pieces = [editions[turn % EDITIONS] for turn in range(scaled(30))]
    return Input(f"profiles of {count} stacks", pieces, 1)


@once
def pushes(size: Size) -> Input:
    editions, pieces = profiles(size).pieces, []
    for turn in range(scaled(size.pick(500, 200))):
        labels = {"__name__": "goroutine", "service_name": MARK, "pod": messages.pod(turn)}
        pairs = (field(1, name.encode()) + field(2, text.encode()) for name, text in labels.items())
        sample = field(2, field(1, editions[turn % len(editions)]))
        pieces.append(field(1, b"".join(field(1, pair) for pair in pairs) + sample))
    return Input(profiles(size).about, pieces, 1)


def pushed(name: str, to: str, rest: str, **more: Any) -> Row:
    config = f'pyroscope.receive_http "in" {{ {LISTEN}; forward_to = [{to}.receiver] }}\n{rest}'
    feed = post("/push.v1.PusherService/Push", "application/proto")
    return Row(name, pushes, config, feed, "" if name == PLAIN else PLAIN, **more)


def between(name: str, body: str, **more: Any) -> Row:
    return pushed(name, f"{name}.it", f'{name} "it" {{ {TO_WRITE}; {body} }}\n{WRITE}', **more)


ROWS = [
    pushed("pyroscope.receive_http", "pyroscope.write.out", WRITE),
    pushed(
        "pyroscope.write",
        "pyroscope.write.out",
        WRITE.replace("endpoint {", 'external_labels = {"site" = "north-yard"}; endpoint {'),
        shows=b"north-yard",
    ),
    between(
        "pyroscope.enrich",
        f'targets = [{loki.INVENTORY}]; target_to_profile_match = {{"name" = "pod"}}; labels_to_copy = ["rack"]',
        shows=b"rack-1",
    ),
    between(
        "pyroscope.relabel",
        'rule { source_labels = ["pod"]; regex = `(\\w+)-.*`; target_label = "owner"; replacement = "team-$1" }',
        shows=b"team-tickets",
    ),
    Row(
        "pyroscope.scrape",
        profiles,
        f"""pyroscope.scrape "it" {{
            targets = [{TARGETS}]
            scrape_interval = "1s"; scrape_timeout = "1s"; {TO_WRITE}
            profiling_config {{ {"; ".join(f"profile.{one} {{ enabled = false }}" for one in OTHER_TYPES)} }}
        }}\n{WRITE}""",
        None,
        PLAIN,
        prepare=lambda trial: serve_pieces(trial, "application/octet-stream"),
    ),
]
