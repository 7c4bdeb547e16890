"""A receiver of lines and spans that can be away. Unlike Loki, it counts an item each time that it arrives."""

import collections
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


class Store:
    def __init__(self, port: int, decode: Callable[[bytes], Iterator[str]]) -> None:
        self.arrivals = collections.Counter[str]()
        self.is_away, self.refusals = False, 0
        self.lock = threading.Lock()
        store = self

        class Receiver(Quiet):
            def do_POST(self) -> None:
                self.answer(store.take(list(decode(self.body()))))

        serve(Receiver, port, HUB)

    def take(self, items: list[str]) -> int:
        """Returns the status of the answer. An outage loses no answer, so no agent has a reason to repeat what was taken."""
        with self.lock:
            if self.is_away:
                self.refusals += 1
                return 503
            self.arrivals.update(items)
            return 200

    def go_away(self) -> None:
        """Begins an outage, and waits until an agent has noticed it."""
        self.is_away, self.refusals = True, 0
        wait_until("a request is refused", lambda: self.refusals)

    def come_back(self) -> None:
        self.is_away = False

    def missing(self, sent: Collection[str]) -> list[str]:
        with self.lock:
            return [item for item in sent if item not in self.arrivals]

    def expect(self, what: str, sent: Collection[str]) -> None:
        """Waits until all of these are here, and fails unless each has come once."""
        try:
            wait_until("all have arrived", lambda: not self.missing(sent), PATIENCE_S)
        except Failure:
            say(f"{what}: {PATIENCE_S} s are over")
        # A repeat would follow its original.
        time.sleep(3)
        lost, doubled = self.missing(sent), [item for item in sent if self.arrivals[item] > 1]
        say(f"{what}: {len(sent)} sent, {len(lost)} lost, {len(doubled)} doubled")
        if lost or doubled or not sent:
            fail(f"{what}: of {len(sent)}, lost are {lost[:5]} and doubled {doubled[:5]}")


def lines(body: bytes) -> Iterator[str]:
    """Yields the texts in a request of Loki's protocol."""
    for stream in fields(unsnap(body), 1):
        for entry in fields(stream, 2):
            yield text(entry, 2)


def spans(body: bytes) -> Iterator[str]:
    """Yields the names of the spans in a request of OTLP. The spans must have no times, which `fields` cannot skip."""
    for resource in fields(body, 1):
        for scope in fields(resource, 2):
            for span in fields(scope, 2):
                yield text(span, 5)
