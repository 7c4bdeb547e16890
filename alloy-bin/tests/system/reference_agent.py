#!/usr/bin/env python3
"""The drill of examples/reference_agent: a join, a kill, a stall, a leave and a lost disk, all while the endpoint is away.

By default the example that `cargo test --workspace` has built is run. With `--source package` or `--source git`, it is built outside the checkout.
"""

import collections
import http.server
import shutil
import signal
import threading
import time
from typing import ClassVar

from lib import FOLDER, Program, embedded, fail, main, say, wait_until

TARGETS = [f"http://127.0.0.1:9000/{index}" for index in range(12)]
FILES = [str(FOLDER / f"{index}.txt") for index in range(6)]
ADDRESSES = {name: f"127.0.0.1:{7001 + index}" for index, name in enumerate("abcd")}
# The time of a member whose records may be lost or doubled when it is killed or stalled.
LAST_S = 3
LINES_PER_S = 5
# The time between two faults, in which the others take over and make a new copy.
PAUSE_S = 10


class Server(http.server.BaseHTTPRequestHandler):
    """The targets, which number their answers, and the endpoint."""

    lock = threading.Lock()
    is_away = False
    # The time of each answer of a target, by its number.
    answers: ClassVar[list[float]] = []
    # The source, the position and the text of each line that the endpoint has got.
    received: ClassVar[list[tuple[str, int, str]]] = []

    def do_GET(self) -> None:
        with Server.lock:
            number = len(Server.answers)
            Server.answers.append(time.monotonic())
        self.answer(200, f"answer {number}\n")

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if Server.is_away:
            self.answer(503, "away")
            return
        with Server.lock:
            for line in body.splitlines():
                source, position, text = line.split(" ", 2)
                Server.received.append((source, int(position), text))
        self.answer(200, "")

    def answer(self, status: int, text: str) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_: object) -> None:
        pass


def write_lines(lines: list[str], stop: threading.Event) -> None:
    while not stop.wait(1 / LINES_PER_S):
        for path in FILES:
            with open(path, "a") as file:
                lines.append(f"line {len(lines)}")
                file.write(lines[-1] + "\n")


def start(name: str) -> Program:
    join = ",".join(ADDRESSES.values())
    places = [FOLDER / name, FOLDER / "sources", "http://127.0.0.1:9000/write"]
    program = embedded.program("reference_agent")
    member = Program(name, [program, name, ADDRESSES[name], join, *places])
    member.launch()
    return member


def run_faults(members: dict[str, Program]) -> list[float]:
    """Returns the times at which members were killed or stalled."""
    crashes = []

    def done(what: str) -> None:
        say(what)
        time.sleep(PAUSE_S)

    members["d"] = start("d")
    done("d has joined")
    crashes.append(time.monotonic())
    members["a"].kill()
    members["a"] = start("a")
    done("a was killed, and has started again")
    crashes.append(time.monotonic())
    members["b"].process().send_signal(signal.SIGSTOP)
    time.sleep(8)
    members["b"].process().send_signal(signal.SIGCONT)
    done("b was stalled for 8 s")
    members["c"].stop()
    if "records_left: 0" not in members["c"].said():
        fail("c has kept records")
    shutil.rmtree(FOLDER / "c")
    done("c has left, and its folder is removed")
    crashes.append(time.monotonic())
    members["d"].kill()
    shutil.rmtree(FOLDER / "d")
    done("d has died with its disk")
    return crashes


def count_late() -> int:
    """Returns the number of new records that came after a later one of their source."""
    newest: dict[str, int] = collections.defaultdict(int)
    seen, late = set(), 0
    for source, position, _ in Server.received:
        late += (source, position) not in seen and position < newest[source]
        seen.add((source, position))
        newest[source] = max(newest[source], position)
    return late


def test() -> None:
    http.server.ThreadingHTTPServer.request_queue_size = 128
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 9000), Server)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    (FOLDER / "sources").write_text("\n".join(TARGETS + FILES))
    lines: list[str] = []
    stop_writing = threading.Event()
    writer = threading.Thread(target=write_lines, args=(lines, stop_writing), daemon=True)
    writer.start()
    members = {name: start(name) for name in "abc"}
    wait_until(
        "each source arrives",
        lambda: len({source for source, _, _ in Server.received}) == len(TARGETS + FILES),
    )
    time.sleep(5)
    Server.is_away = True
    crashes = run_faults(members)
    stop_writing.set()
    writer.join()
    answers = dict(enumerate(Server.answers))
    Server.is_away = False

    def texts() -> collections.Counter[str]:
        return collections.Counter(text for _, _, text in Server.received)

    def missing_answers() -> list[float]:
        arrived = texts()
        return [at for number, at in answers.items() if f"answer {number}" not in arrived]

    def is_near_crash(at: float) -> bool:
        return any(crash - LAST_S <= at <= crash + 1 for crash in crashes)

    wait_until("all lines arrive", lambda: set(lines) <= set(texts()))

    def have_scrapes_arrived() -> bool:
        if others := [at - crashes[0] for at in missing_answers() if not is_near_crash(at)]:
            raise ValueError(f"{len(others)} are missing, from {others[0]:.1f} s after the kill on")
        return True

    wait_until("all scrapes arrive", have_scrapes_arrived)
    doubled = sum(count - 1 for count in texts().values())
    say(
        f"{len(lines)} lines, {len(answers)} scrapes: 0 lines and {len(missing_answers())} scrapes "
        f"missing, {doubled} doubled, {count_late()} late"
    )
    if len(missing_answers()) > len(crashes) * len(TARGETS):
        fail("a crash has cost more than one scrape of each target")
    if doubled > len(crashes) * len(FILES) * LINES_PER_S * LAST_S:
        fail("more than the last seconds before the crashes are doubled")
    if count_late() > len(crashes) * len(TARGETS):
        fail("records have overtaken others")


if __name__ == "__main__":
    main(
        test,
        "OK: the reference agent has passed its drill.",
        fetch=lambda: embedded.build("reference_agent"),
        source="workspace",
    )
