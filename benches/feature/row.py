"""What a row consists of: an input in two sizes, configurations, and the signs that the work is done.

In a configuration, `HOST` stands for the program's own loopback address, `SINK` for the URL of its
sink, and `FOLDER` for a folder of its own. Each program listens at the same ports of its address.
"""

import dataclasses
import enum
import functools
import random
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from lib import OPTIONS

if TYPE_CHECKING:
    from .trial import Figures, Trial

# Each item has this text once, so a sink counts items without decoding them.
MARK = "rq7zk"
PORT = 4000
# This file is there, and empty, when a program starts.
FILE = "FOLDER/input.txt"
MAKING = threading.RLock()


class Size(enum.Enum):
    SMALL = enum.auto()
    LARGE = enum.auto()

    def pick[T](self, small: T, large: T) -> T:
        return small if self is Size.SMALL else large


@dataclasses.dataclass
class Input:
    """Pieces with equal numbers of items, such as requests or parts of a file."""

    about: str
    pieces: list[bytes]
    items_per_piece: int


@dataclasses.dataclass
class Peer:
    """The flag that names another program, and its configuration for the same work."""

    role: str
    config: object


type Feed = Callable[[Trial, Sequence[bytes]], object]


@dataclasses.dataclass
class Row:
    name: str
    input: Callable[[Size], Input]
    config: str
    # Without a feed, the agent fetches its input again and again, and all that arrives is counted.
    feed: Feed | None
    # The row that does the least with such items. It is empty if this row is a plain path itself.
    plain: str = ""
    peer: Peer | None = None
    # The share of the items that must arrive, and by what part of it chance may miss it.
    share: float = 1
    slack: float = 0
    # The count does not show the end of the work, so the measurement goes on until it stands still.
    awaits_silence: bool = False
    # The sink counts `mark`. It must see `shows`, and must never see `hides`.
    mark: bytes = MARK.encode()
    shows: bytes = b""
    hides: bytes = b""
    # An item with this text is not counted.
    ignores: bytes = b""
    # This counts the items that have arrived, if they do not go to the sink.
    arrived: Callable[[Trial], float] | None = None
    # These run before the start, after it, and after the measurement.
    prepare: Callable[[Trial], object] | None = None
    await_start: Callable[[Trial], object] | None = None
    check: Callable[[Trial], object] | None = None
    # The configuration of a further agent that is not measured, such as the other end of gRPC.
    helper: str = ""
    members: int = 1
    # This replaces the whole run, for a command that ends by itself.
    run: Callable[[Trial], Figures] | None = None


@dataclasses.dataclass
class Note:
    """A component that is not timed here."""

    name: str
    reason: str


def once[**P, T](make: Callable[P, T]) -> Callable[P, T]:
    """Keeps the results of a function, so that rows which run side by side share one input."""
    cached: Callable[..., T] = functools.cache(make)

    def shared(*args: P.args, **kwargs: P.kwargs) -> T:
        with MAKING:
            return cached(*args, **kwargs)

    return shared


def chance(subject: str) -> random.Random:
    """Returns random numbers that depend on the seed, but not on the chosen rows."""
    return random.Random(f"{OPTIONS.seed} {subject}")


def scaled(pieces: int) -> int:
    """Returns the number of pieces for `--scale`. One warms the program up, and one is measured."""
    return max(2, round(pieces * float(OPTIONS.scale)))
