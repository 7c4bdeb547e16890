"""Reads samples and times from requests. Queries of Prometheus show neither staleness markers nor when a sample was stored."""

import math
import struct
from collections.abc import Iterator

from lib.received import fields, text, unsnap

from .evidence import Sample

# The key of the field `value`, which is left out if it is zero.
VALUE_KEY = b"\x09"


def samples_of(body: bytes) -> Iterator[Sample]:
    for series in fields(unsnap(body), 1):
        # The beginning of the padding is enough to tell its series apart.
        labels = {text(label, 1): text(label, 2)[:40] for label in fields(series, 1)}
        name, target = labels.pop("__name__"), labels.pop("target", None)
        others = " ".join(labels[key] for key in sorted(labels.keys() - {"instance", "job"}))
        for sample in fields(series, 2):
            at, value = time_and_value(sample)
            yield Sample(name, int(target) if target else None, others, at, value)


def time_and_value(sample: bytes) -> tuple[float, float | None]:
    value, timestamp = 0.0, sample[1:]
    if sample.startswith(VALUE_KEY):
        (value,) = struct.unpack("<d", sample[1:9])
        timestamp = sample[10:]
    return next(varints(timestamp)) / 1000, None if math.isnan(value) else value


def nanoseconds_of(timestamp: bytes) -> int:
    """Reads a `google.protobuf.Timestamp`, whose nanoseconds are left out if they are zero."""
    seconds, *nanoseconds = list(varints(timestamp))[1::2]
    return seconds * 1_000_000_000 + sum(nanoseconds)


def varints(data: bytes) -> Iterator[int]:
    value = shift = 0
    for byte in data:
        value, shift = value | (byte & 127) << shift, shift + 7
        if byte < 128:
            yield value
            value = shift = 0
