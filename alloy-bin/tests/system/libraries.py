#!/usr/bin/env python3
"""Drills for examples/relay, which copies tables to a real SQLite: a join, a kill, a stall, a split, lost disks and a full one.

No row may be missing, doubled or out of order. By default the example that `cargo test --workspace` has built is run. With `--source package` or
`--source git`, the program is built in a folder outside the checkout: from the archives of `cargo package`, or from the git URL of the last commit.
"""

import errno
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager

from lib import FOLDER, Program, embedded, fail, main, run, say, wait_until

TABLES = [f"table_{index}" for index in range(12)]
# The rows that each table has at the beginning. It gets ten more in each second.
OLD_ROWS = 2500
# A member's packets come from the address on which it listens, but its connections from 127.0.0.1.
HOSTS = {name: f"127.0.0.{2 + index}" for index, name in enumerate("abcd")}
SOURCE, TARGET = FOLDER / "source.db", FOLDER / "target.db"
MEMBERS: dict[str, Program] = {}


def connect(path: pathlib.Path) -> closing[sqlite3.Connection]:
    return closing(sqlite3.connect(path, timeout=60, isolation_level=None))


def add_rows(count: int) -> None:
    """Adds rows to each table. Their ids have gaps, so they differ from the sequences."""
    with connect(SOURCE) as source:
        source.execute("BEGIN IMMEDIATE")
        for table in TABLES:
            source.execute(f"CREATE TABLE IF NOT EXISTS {table} (id INTEGER PRIMARY KEY, body)")
            insert = (
                f"INSERT INTO {table} SELECT coalesce(max(id), 0) + 3, randomblob(40) FROM {table}"
            )
            source.executemany(insert, [()] * count)
        source.execute("COMMIT")


def keep_adding_rows(stop: threading.Event) -> None:
    while not stop.wait(0.5):
        add_rows(5)


def start(*names: str) -> None:
    join = ",".join(f"{host}:7946" for host in HOSTS.values())
    for name in names:
        places = [FOLDER / name, SOURCE, TARGET]
        command = [embedded.program("relay"), name, f"{HOSTS[name]}:7946", join, *places, *TABLES]
        MEMBERS[name] = Program(name, command)
        MEMBERS[name].log.unlink(missing_ok=True)
        MEMBERS[name].launch()


def status(name: str, field: str) -> int:
    """Returns a number from the last line of status that a running member has printed."""
    MEMBERS[name].is_alive()
    return int(["0", *re.findall(rf"\b{field}=(\d+)", MEMBERS[name].said())][-1])


def wait_for_owners(names: str) -> None:
    """Waits until these members, and no others, share the tables."""

    def are_shared() -> bool:
        owned = [status(name, "owned") for name in names]
        return min(owned) > 0 and sum(owned) == len(TABLES)

    wait_until(f"{', '.join(names)} share the tables", are_shared)


def check(title: str) -> None:
    """Waits for the rows that the source has now, and compares the two databases."""
    with connect(SOURCE) as source, connect(TARGET) as target:
        rows = {table: source.execute(f"SELECT * FROM {table}").fetchall() for table in TABLES}

        def have_arrived() -> bool:
            newest = dict(target.execute("SELECT source, max(id) FROM copies GROUP BY source"))
            return all(newest[table] >= rows[table][-1][0] for table in TABLES)

        wait_until(f"{title}: the newest rows arrive", have_arrived, patience_s=150)
        missing = doubled = unordered = 0
        for table in TABLES:
            query = "SELECT id, body FROM copies WHERE source = ? ORDER BY rowid"
            copies = target.execute(query, [table]).fetchall()
            missing += len(set(rows[table]) - set(copies))
            doubled += len(copies) - len(set(copies))
            unordered += copies != sorted(copies)
    result = f"{title}: {sum(map(len, rows.values()))} rows, {missing} missing, {doubled} doubled"
    if missing or doubled or unordered:
        fail(f"{result}, {unordered} tables out of order")
    say(result)


@contextmanager
def outage(names: str) -> Iterator[None]:
    """Locks the target, and waits until these members have a backlog that is seconds old."""
    with connect(TARGET) as target:
        target.execute("BEGIN IMMEDIATE")
        wait_until(
            "backlogs grow",
            lambda: all(status(name, "backlog") > 30 * status(name, "owned") for name in names),
        )
        yield


@contextmanager
def split(side: str, others: str) -> Iterator[None]:
    """Drops the packets between two sides, until each runs all tables."""
    for senders, receivers in (side, others), (others, side):
        sources, destinations = (",".join(map(HOSTS.__getitem__, s)) for s in (senders, receivers))
        run("iptables", "--wait", "-A", "INPUT", "-s", sources, "-d", destinations, "-j", "DROP")
    wait_for_owners(side)
    wait_for_owners(others)
    yield
    run("iptables", "--wait", "--flush", "INPUT")
    wait_for_owners(side + others)


def stall(name: str, others: str) -> None:
    MEMBERS[name].process().send_signal(signal.SIGSTOP)
    wait_for_owners(others)
    MEMBERS[name].process().send_signal(signal.SIGCONT)
    wait_for_owners(name + others)


def lose_disks(*names: str) -> None:
    for name in names:
        MEMBERS[name].kill()
        shutil.rmtree(FOLDER / name)


def fill(path: pathlib.Path) -> None:
    """Takes all free space of a volume."""
    with path.open("ab", buffering=0) as file:
        try:
            while file.write(bytes(4096)):
                pass
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def run_faults() -> None:
    with outage("abc"):
        start("d")
        wait_for_owners("abcd")
        MEMBERS["a"].kill()
        wait_for_owners("bcd")
        start("a")
        wait_for_owners("abcd")
        stall("b", "acd")
        with split("ab", "cd"):
            lose_disks("c")
            start("c")
            wait_for_owners("cd")
    check("a join, a kill, a stall, a split and a lost disk, in one outage")

    with split("ab", "cd"):
        check("both sides of a split deliver")
    check("the sides have met")

    # One of the two that stay would hold a copy, so three die.
    with outage("abcd"):
        lose_disks("a", "b", "c")
        start("a", "b", "c")
        wait_for_owners("abcd")
    check("three of four lose their disks in an outage")

    for member in MEMBERS.values():
        member.kill()
    start("d", "c", "b", "a")
    wait_for_owners("abcd")
    check("all are killed and start")

    # The volume has room for the cursors of a new log, but for no segment.
    MEMBERS["d"].stop()
    run("mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", FOLDER / "d")
    others = FOLDER / "d/others"
    fill(others)
    os.truncate(others, others.stat().st_size - 65536)
    start("d")
    wait_until("d names its full disk", lambda: "No space left on device" in MEMBERS["d"].said())
    check("the disk of d is full")
    others.unlink()
    wait_until("d delivers again", lambda: status("d", "stored"))


def test() -> None:
    for path in SOURCE, TARGET:
        run("sqlite3", path, "PRAGMA journal_mode = WAL")
    add_rows(OLD_ROWS)
    stop_adding = threading.Event()
    adder = threading.Thread(target=keep_adding_rows, args=(stop_adding,), daemon=True)
    adder.start()
    start("a", "b", "c")
    wait_until("rows are stored", lambda: status("a", "stored"))
    check("three members start")
    run_faults()
    stop_adding.set()
    adder.join()
    check("at the end")
    for member in MEMBERS.values():
        member.stop()
    check("all have stopped")


if __name__ == "__main__":
    main(
        test,
        "OK: the relay has stored each row exactly once.",
        needs=["sqlite3", "iptables"],
        fetch=lambda: embedded.build("relay"),
        source="workspace",
    )
