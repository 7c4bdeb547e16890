"""A receiver of lines and spans that can be away. It notes each arrival of an item."""

import threading
import time
from collections.abc import Callable, Collection, Iterator

from cluster.control_plane import HUB
from lib import fail, say, wait_until
from lib.programs import Failure
from lib.received import fields, text, unsnap
from lib.servers import Quiet, serve

# After an outage, an agent may pause for as long as it has lasted.
PATIENCE_S = 180
# This is the text of a line with its labels and its time, or the name of a span with its ID.
Item = tuple[str, bytes]


class Store:
    def __init__(self, port: int, decode: Callable[[bytes], Iterator[Item]]) -> None:
        self.arrivals: dict[str, list[bytes]] = {}
        self.is_away, self.refusals = False, 0
        self.lock = threading.Lock()
        store = self

        class Receiver(Quiet):
            def do_POST(self) -> None:
                self.answer(store.take(list(decode(self.body()))))

        serve(Receiver, port, HUB)

    def take(self, items: list[Item]) -> int:
        """Returns the status of the answer. An outage loses no answer, so no agent has a reason to repeat what was taken."""
        with self.lock:
            if self.is_away:
                self.refusals += 1
                return 503
            for name, identity in items:
                self.arrivals.setdefault(name, []).append(identity)
            return 200

    def go_away(self) -> None:
        """Begins an outage, and waits until an agent has noticed it."""
        self.is_away, self.refusals = True, 0
        wait_until("a request is refused", lambda: self.refusals)

    def come_back(self) -> None:
        self.is_away = False

    def missing(self, sent: Collection[str]) -> list[str]:
        with self.lock:
            return [name for name in sent if name not in self.arrivals]

    def expect_sent_once(self, what: str, sent: Collection[str]) -> None:
        """Waits until all of these are here, and fails unless each has come once."""
        if repeated := self.expect_stored_once(what, sent):
            fail(f"{what}: {len(repeated)} are repeated, such as {repeated[:5]}")

    def expect_stored_once(self, what: str, sent: Collection[str]) -> list[str]:
        """Waits until all of these are here, and fails if one is doubled. Returns those that are repeated.

        A repeat has the labels and the time of its original, so Loki shows it once. Any other second arrival is a double.
        """
        try:
            wait_until("all have arrived", lambda: not self.missing(sent), PATIENCE_S)
        except Failure:
            say(f"{what}: {PATIENCE_S} s are over")
        # A second arrival would follow the first.
        time.sleep(3)
        lost = self.missing(sent)
        with self.lock:
            again = [name for name in sent if len(self.arrivals.get(name, [])) > 1]
            doubled = [name for name in again if len(set(self.arrivals[name])) > 1]
        repeats = len(again) - len(doubled)
        outcome = f"{len(sent)} sent, {len(lost)} lost, {len(doubled)} doubled, {repeats} repeated"
        say(f"{what}: {outcome}")
        if lost or doubled or not sent:
            fail(f"{what}: {outcome}, such as {(lost or doubled)[:5]}")
        return again


def lines(body: bytes) -> Iterator[Item]:
    """Yields the lines in a request of Loki's protocol."""
    for stream in fields(unsnap(body), 1):
        for entry in fields(stream, 2):
            yield text(entry, 2), fields(stream, 1)[0] + fields(entry, 1)[0]


def spans(body: bytes) -> Iterator[Item]:
    """Yields the spans in a request of OTLP. They must have no times, which `fields` cannot skip."""
    for resource in fields(body, 1):
        for scope in fields(resource, 2):
            for span in fields(scope, 2):
                yield text(span, 5), fields(span, 2)[0]
