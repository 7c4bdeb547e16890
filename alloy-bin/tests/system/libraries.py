#!/usr/bin/env python3
"""Drills for examples/feeds, a program on both libraries: jobs that hang, two of three members killed, all restarted, a full disk.

By default the example that `cargo test --workspace` has built is run. With `--source package` or `--source git`, the program is built in a folder
outside the checkout: from the archives of `cargo package`, or from the git URL of the last commit.
"""

import collections
import errno
import os
import pathlib
import re
import shutil
import signal
import socketserver
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import ClassVar

from lib import FOLDER, Program, embedded, fail, main, run, say, wait_until

# The entries of one feed that a crash may double: those of two seconds.
DOUBLED_MAX = 10
FEEDS = [f"127.0.0.1:9000/{index}" for index in range(18)]
ADDRESSES = {"a": "127.0.0.1:7001", "b": "127.0.0.1:7002", "c": "127.0.0.1:7003"}
MEMBERS: dict[str, Program] = {}


class Feeds(socketserver.StreamRequestHandler):
    """Answers `URL NUMBER` with that entry of the feed."""

    # The feeds whose next request is never answered.
    hanging: ClassVar[set[str]] = set()

    def handle(self) -> None:
        request = self.rfile.readline().decode().split()
        if request and request[0] in Feeds.hanging:
            Feeds.hanging.remove(request[0])
            self.rfile.read()
        elif request:
            self.wfile.write(f"entry {request[0]} {request[1]} {'x' * 60}".encode())


def start(*names: str) -> None:
    program = embedded.program("feeds")
    for name in names:
        join = ",".join(ADDRESSES.values()) if MEMBERS else ADDRESSES[name]
        MEMBERS[name] = Program(name, [program, name, ADDRESSES[name], join, FOLDER / name, *FEEDS])
        MEMBERS[name].launch()


def stop(*names: str) -> None:
    for name in names:
        if code := MEMBERS[name].end(signal.SIGINT):
            fail(f"{name} was to end in an orderly way: exit code {code}")


def said(text: str) -> int:
    """Returns how often the members have said a text."""
    return sum(member.said().count(text) for member in MEMBERS.values())


def entries(*names: str) -> collections.Counter[tuple[str, int]]:
    """Returns how often each entry was printed by these members, or by all."""
    text = "".join(MEMBERS[name].said() for name in names or MEMBERS)
    return collections.Counter(
        (feed, int(number)) for feed, number in re.findall(r"entry (\S+) (\d+) x", text)
    )


def positions() -> dict[str, int]:
    """Returns the number of the next entry of each feed."""
    return dict.fromkeys(FEEDS, 0) | {feed: number + 1 for feed, number in sorted(entries())}


def wait_for_progress(*names: str) -> None:
    """Waits until each of these members prints entries, and then until each feed has ten more."""
    printed = {name: entries(name).total() for name in names}
    wait_until(
        f"{', '.join(names)} print entries",
        lambda: all(
            MEMBERS[name].is_alive() and entries(name).total() > printed[name] for name in names
        ),
    )
    before = positions()

    def has_advanced() -> bool:
        time.sleep(1)
        return all(number >= before[feed] + DOUBLED_MAX for feed, number in positions().items())

    wait_until("each feed advances", has_advanced)


@contextmanager
def drill(title: str, has_crash: bool = False) -> Iterator[None]:
    """Checks that no entry is printed twice, except for the last ones before a crash."""
    before, stalls = entries(), said("Rejoined")
    yield
    doubled = collections.Counter(
        feed for (feed, number), count in entries().items() if count > max(before[feed, number], 1)
    )
    # A member that a busy machine has stalled counts as crashed.
    allowed = DOUBLED_MAX if has_crash or said("Rejoined") > stalls else 0
    if max(doubled.values(), default=0) > allowed:
        fail(f"{title}: entries are doubled: {doubled}")
    say(f"{title}: {len(entries()) - len(before)} new entries, {doubled.total()} doubled")


def fill(path: pathlib.Path) -> None:
    """Takes all free space of a volume."""
    with path.open("ab", buffering=0) as file:
        try:
            while file.write(bytes(4096)):
                pass
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def test() -> None:
    socketserver.ThreadingTCPServer.daemon_threads, socketserver.TCPServer.request_queue_size = (
        True,
        128,
    )
    threading.Thread(
        target=socketserver.ThreadingTCPServer(("127.0.0.1", 9000), Feeds).serve_forever,
        daemon=True,
    ).start()
    (FOLDER / "c").mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", FOLDER / "c")
    start("a")
    wait_for_progress("a")

    with drill("all jobs of a hang"):
        Feeds.hanging.update(FEEDS)
        wait_until("all jobs hang", lambda: not Feeds.hanging)
        start("b", "c")
        wait_until("b and c have taken keys", lambda: entries("b") and entries("c"))
        stop("a")
        if said("JobAborted") != len(FEEDS) or not said("Unfinished"):
            fail(f"{said('JobAborted')} of {len(FEEDS)} aborts are reported")
        start("a")
        wait_for_progress("a", "b", "c")

    with drill("two of three are killed", has_crash=True):
        MEMBERS["a"].kill()
        MEMBERS["b"].kill()
        wait_for_progress("c")

    # The killed members print again what they had not acknowledged.
    with drill("the third stops, and starts after the two with old states", has_crash=True):
        stop("c")
        start("a", "b")
        wait_until(
            "a and b wait for c",
            lambda: all("WaitsForMembers" in MEMBERS[name].said() for name in "ab"),
        )
        start("c")
        wait_for_progress("a", "b", "c")

    with drill("all stop and start"):
        stop("a", "b", "c")
        start("a", "b", "c")
        wait_for_progress("a", "b", "c")

    with drill("all are killed and start", has_crash=True):
        for member in MEMBERS.values():
            member.kill()
        start("c", "b", "a")
        wait_for_progress("a", "b", "c")

    with drill("the disk of c is full"):
        # A log that has segments continues in them. So c begins a new one, with room for its cursors but for no segment.
        stop("c")
        shutil.rmtree(FOLDER / "c/log")
        others = FOLDER / "c/others"
        fill(others)
        os.truncate(others, others.stat().st_size - 32768)
        start("c")
        wait_until("the log of c refuses entries", lambda: said("No space left") > 20)

        def has_store_failed() -> bool:
            fill(others)
            return said("StoreFails") > 0

        wait_until("c reports that it cannot save states", has_store_failed)
        others.unlink()
        wait_until("c saves states again", lambda: said("StoreRecovered"))
        wait_for_progress("a", "b", "c")
        stop("a", "b", "c")

    if lost := sum(positions().values()) - len(entries()):
        fail(f"{lost} entries are lost")
    say(f"{len(entries())} entries, none lost")


if __name__ == "__main__":
    main(
        test,
        "OK: the program on both libraries has passed its drills.",
        fetch=lambda: embedded.build("feeds"),
        source="workspace",
    )
