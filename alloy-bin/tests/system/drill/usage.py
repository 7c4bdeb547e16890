"""The memory, open files, threads and disk space of a member, without the reserves that it keeps by design."""

import dataclasses
import pathlib
import re
import struct
import time

from .members import SHARED

# The length of a measurement. A thread of a pool ends after 10 s without work, so each one that waits for work runs in this time.
LOOK_S = 20
# The names of the threads of pools.
POOLS = ("tokio-rt-worker", "http")
# The bytes of a record in `states.log` beside its state.
STATE_OVERHEAD_BYTES = 36


@dataclasses.dataclass(frozen=True)
class Usage:
    """The resources of a process. These do not count:

    - the folders of refused data, which have a limit of their own;
    - one spare segment of each WAL, which appears when the first segment is half full;
    - one earlier segment of each WAL of remote write, with the labels to which records refer once the WAL has taken 16 MiB;
    - the outdated records of `states.log`, up to the length at which the agent has to write the file anew;
    - one descriptor of each shared file that is not rotated, because the balancer can move these files;
    - the threads of pools that wait for work. They take turns, so a busy agent keeps as many as it has needed at once.
    """

    memory_mib: float
    open_files: int
    threads: int
    disk_mib: float

    @staticmethod
    def least(pid: int, volume: pathlib.Path) -> Usage:
        """Returns the lowest values of a while, because requests, threads and segments come and go."""
        process = pathlib.Path(f"/proc/{pid}")
        before, end = threads_of(process), time.time() + LOOK_S
        seen: list[tuple[float, int, float]] = []
        while time.time() < end:
            # A file can vanish during a look.
            try:
                seen.append(look(process, volume))
            except FileNotFoundError:
                continue
            time.sleep(1)
        after = threads_of(process)
        threads = sum(
            before[number]["Name"] not in POOLS or before[number] == after[number]
            for number in before.keys() & after.keys()
        )
        memory_mib, open_files, disk_mib = map(min, zip(*seen, strict=True))
        return Usage(memory_mib, int(open_files), threads, disk_mib)

    def growth_since(self, first: Usage) -> list[str]:
        """Returns the names of the values that have grown by more than chance.

        The number of connections varies. The positions of shared files under earlier labels are kept for a day, and take 0.5 MiB.
        """
        limits = Usage(
            1.25 * first.memory_mib, first.open_files + 4, first.threads, first.disk_mib + 1
        )
        names = [field.name for field in dataclasses.fields(self)]
        return [name for name in names if getattr(self, name) > getattr(limits, name)]


def look(process: pathlib.Path, volume: pathlib.Path) -> tuple[float, int, float]:
    """Returns the memory, the open files and the disk space."""
    spares = {path.parent: path for path in volume.rglob("spare-*")}.values()
    opened = [path.readlink() for path in (process / "fd").iterdir()]
    reserves = set(opened) & {*spares, *SHARED.glob("*.log")}
    memory_kib = int(status_of(process)["RssAnon"])
    disk_mib = disk_bytes(volume, set(spares)) / 2**20
    return round(memory_kib / 1024, 1), len(opened) - len(reserves), round(disk_mib, 1)


def disk_bytes(volume: pathlib.Path, spares: set[pathlib.Path]) -> int:
    wals = volume.glob("prometheus.remote_write.*/wal/*")
    with_labels = {earlier for wal in wals for earlier in sorted(wal.glob("*.wal"))[-2:-1]}
    files = {path for path in volume.rglob("*") if "refused" not in path.parts}
    return sum(
        bytes_of_states(path) if path.name == "states.log" else 512 * path.stat().st_blocks
        for path in files - spares - with_labels
    )


def bytes_of_states(path: pathlib.Path) -> int:
    """Returns the length of the valid records, or that of the file if it has more outdated ones than it may."""
    content, at = path.read_bytes(), len(b"ALSTATE1")
    lengths = {}
    while at + STATE_OVERHEAD_BYTES <= len(content):
        length, key = struct.unpack_from("<IQ", content, at)
        lengths[key] = STATE_OVERHEAD_BYTES + length
        at += lengths[key]
    valid = sum(lengths.values())
    return valid if len(content) <= 5 * valid + 2**20 else len(content)


def threads_of(process: pathlib.Path) -> dict[str, dict[str, str]]:
    """Returns the name of each thread, and the number of times that it has begun to wait."""
    threads = {}
    for task in (process / "task").iterdir():
        try:
            status = status_of(task)
        except FileNotFoundError, ProcessLookupError:
            continue
        threads[task.name] = {name: status[name] for name in ("Name", "voluntary_ctxt_switches")}
    return threads


def status_of(task: pathlib.Path) -> dict[str, str]:
    return dict(re.findall(r"(\w+):\s+(\S+)", (task / "status").read_text()))
