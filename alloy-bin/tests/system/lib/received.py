"""Lines that agents write to a test by Loki's protocol. Only what is needed of protobuf and snappy is here."""

import collections
import pathlib
import threading
import time
from collections.abc import Sequence

from .programs import fail, wait_until
from .servers import Quiet, serve
from .testing import say

# The component of an agent that writes to a test.
SINK = 'loki.write "sink" { endpoint { url = "http://127.0.0.1:9000/"; batch_wait = "100ms" } }\n'


class Received:
    """Lines as a Loki would keep them. They are sent to port 9000."""

    def __init__(self) -> None:
        # Labels, the time in nanoseconds, and the text. For Loki, too, a line that comes again with the same time is the same one.
        self.lines: set[tuple[str, bytes, str]] = set()
        self.lock = threading.Lock()
        self.is_away = False
        received = self

        class Receiver(Quiet):
            def do_POST(self) -> None:
                message = unsnap(self.body())
                if received.is_away:
                    self.answer(503)
                    return
                with received.lock:
                    received.take(message)
                self.answer(204)

        serve(Receiver, 9000, "0.0.0.0")

    def take(self, message: bytes) -> None:
        for stream in fields(message, 1):
            labels = text(stream, 1)
            for entry in fields(stream, 2):
                self.lines.add((labels, fields(entry, 1)[0], text(entry, 2)))

    def texts(self) -> collections.Counter[str]:
        """Returns how often each text has arrived, each time with another time."""
        with self.lock:
            return collections.Counter(
                text for _, text in {(at, text) for _, at, text in self.lines}
            )

    def expect(self, written: Sequence[str]) -> None:
        """Waits until all of these lines are here, and fails if some have come with two times."""
        wait_until("every line has arrived", lambda: set(written) <= self.texts().keys())
        doubled = [text for text, count in self.texts().items() if count > 1]
        say(f"{len(written)} lines: none lost, {len(doubled)} doubled")
        if doubled:
            fail(f"lines came with two times, such as {doubled[:3]}")


class Writer(threading.Thread):
    """Writes numbered lines to the ends of files in turn, until it is told to end."""

    def __init__(self, *paths: pathlib.Path) -> None:
        super().__init__(daemon=True)
        self.paths, self.written, self.is_over = paths, list[str](), False
        self.start()

    def run(self) -> None:
        files = [path.open("a", buffering=1) for path in self.paths]
        while not self.is_over:
            self.written.append(f"line {len(self.written)}")
            files[len(self.written) % len(files)].write(self.written[-1] + "\n")
            time.sleep(0.01)

    def end(self) -> list[str]:
        """Returns what was written."""
        self.is_over = True
        self.join()
        return self.written


def label(labels: str, name: str) -> str:
    """Returns a label's value in a stream's labels."""
    return labels.split(f'{name}="', 1)[-1].split('"', 1)[0]


def fields(message: bytes, wanted: int) -> list[bytes]:
    """Returns the values of a field of a protobuf message: texts and other messages. Numbers are skipped."""
    at, found = 0, list[bytes]()

    def varint() -> int:
        nonlocal at
        value = shift = 0
        while True:
            byte, at = message[at], at + 1
            value |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return value

    while at < len(message):
        key, size = varint(), varint()
        if key & 7 == 2:
            found += [message[at : at + size]] if key >> 3 == wanted else []
            at += size
    return found


def text(message: bytes, wanted: int) -> str:
    return b"".join(fields(message, wanted)).decode()


def unsnap(data: bytes) -> bytes:
    """Decompresses snappy's block format, which has texts, and copies of what came before."""
    at, out = next(at for at, byte in enumerate(data) if byte < 128) + 1, bytearray()
    while at < len(data):
        kind, rest = data[at] & 3, data[at] >> 2
        # Behind the first byte is the length of a long text, or how far back a copy begins.
        width = max(0, rest - 59) if kind == 0 else (1, 2, 4)[kind - 1]
        number = int.from_bytes(data[at + 1 : at + 1 + width], "little")
        at += 1 + width
        if kind == 0:
            size = (number if width else rest) + 1
            out += data[at : at + size]
            at += size
            continue
        size, back = (
            ((rest & 7) + 4, (rest >> 3) << 8 | number) if kind == 1 else (rest + 1, number)
        )
        # A copy may be longer than what it copies: then it repeats that.
        start = len(out) - back
        copy = bytes(out[start : start + size])
        out += (copy * (size // len(copy) + 1))[:size]
    return bytes(out)
