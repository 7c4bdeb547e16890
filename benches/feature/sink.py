"""The endpoint of all programs. It tells them apart by the loopback address that they connect to."""

import dataclasses
import threading
from collections.abc import Callable

from lib.servers import Quiet, serve
from shape.store import unsnap

from .row import Row

SINK_PORT = 9000
SINKS: dict[str, Sink] = {}


@dataclasses.dataclass
class Sink:
    """Counts the items of one program."""

    row: Row
    items: int = 0
    has_shown: bool = False
    has_leaked: bool = False
    # A mock that sees each request first, and returns true if it has answered it.
    mock: Callable[[Quiet], bool] | None = None
    lock: threading.Lock = dataclasses.field(default_factory=threading.Lock)

    def take(self, message: bytes) -> None:
        ignored = message.count(self.row.ignores) if self.row.ignores else 0
        self.add(message.count(self.row.mark) - ignored)
        if not self.has_shown and self.row.shows in message:
            self.has_shown = True
        if self.row.hides and self.row.hides in message:
            self.has_leaked = True

    def add(self, items: int) -> None:
        with self.lock:
            self.items += items


class Handler(Quiet):
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        if not self.is_mocked():
            self.answer(404)

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_POST(self) -> None:
        if self.is_mocked():
            return
        body = self.body()
        is_snappy = self.headers["Content-Encoding"] == "snappy" or self.path.startswith("/loki")
        # The row's `shows` may also be in the URL or in a header.
        head = f"{self.path}\n{self.headers}".encode()
        self.sink().take(head + (unsnap(body) if is_snappy else body))
        self.answer(200, Content_Type=self.headers["Content-Type"] or "text/plain")

    def is_mocked(self) -> bool:
        mock = self.sink().mock
        return mock is not None and mock(self)

    def sink(self) -> Sink:
        return SINKS[self.connection.getsockname()[0]]


def serve_sinks() -> None:
    serve(Handler, SINK_PORT, "0.0.0.0")
