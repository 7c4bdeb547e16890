"""Real servers of PostgreSQL and Redis, and the comparison of an exporter with its original."""

import glob
import pathlib
import re
import shutil
import subprocess
from collections.abc import Callable

from .pages import differences, no_slack, parse
from .programs import FOLDER, Program, fail, run
from .testing import say

# PostgreSQL refuses to run as root.
AS_POSTGRES = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]


def postgres_program(name: str) -> str:
    """Returns a program of the newest PostgreSQL. Debian does not put them on the PATH."""
    return max(glob.glob(f"/usr/lib/postgresql/*/bin/{name}"), default=name)


class Postgres(Program):
    """A server whose superuser needs no password on its Unix socket. Over TCP, each user needs one."""

    def __init__(self, name: str, port: int, *settings: str) -> None:
        self.data, self.number = FOLDER / name, port
        flags = [f"--{setting}" for setting in ("fsync=off", "autovacuum=off", *settings)]
        command = [postgres_program("postgres"), "-D", self.data, "-k", self.data, "-p", port]
        super().__init__(name, [*AS_POSTGRES, *command, "-h", "127.0.0.1", *flags])

    def create(self, primary: Postgres | None = None) -> None:
        """Creates the folder, as a replica if there is a primary."""
        self.data.mkdir(mode=0o700)
        shutil.chown(self.data, "postgres")
        command: list[object] = [postgres_program("initdb"), "--no-sync", "--encoding=UTF8"]
        command += ["--auth-local=trust", "--auth-host=scram-sha-256"]
        if primary:
            command = [postgres_program("pg_basebackup"), "-h", primary.data, "-p", primary.number]
            command += ["--no-sync", "--checkpoint=fast", "-R", "--create-slot", "--slot=replica"]
        run(*AS_POSTGRES, *command, "-D", self.data)

    def client(self, database: str = "postgres") -> list[str]:
        place = ["-h", str(self.data), "-p", str(self.number), "-U", "postgres", "-d", database]
        return [postgres_program("psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", *place]

    def sql(self, text: str, database: str = "postgres") -> str:
        return run(*self.client(database), text=text).strip()

    def is_ready(self) -> bool:
        asked = subprocess.run([*self.client(), "-c", "SELECT"], capture_output=True, check=False)
        return self.is_alive() and asked.returncode == 0


class Redis(Program):
    """A server or a sentinel, with these lines in its configuration."""

    def __init__(self, name: str, port: int, *lines: str) -> None:
        self.number, self.lines = port, [f"port {port}", "bind 127.0.0.1", *lines]
        self.file, self.socket = FOLDER / f"{name}.conf", FOLDER / f"{name}.sock"
        mode = ["--sentinel"] if any(line.startswith("sentinel") for line in lines) else []
        self.lines += [f"unixsocket {self.socket}", *([] if mode else ['save ""'])]
        super().__init__(name, ["redis-server", self.file, *mode], ready=str(self.socket))

    def launch(self) -> None:
        self.socket.unlink(missing_ok=True)
        self.file.write_text("\n".join(self.lines) + "\n")
        super().launch()

    def ask(self, commands: str) -> str:
        return run("redis-cli", "-s", self.socket, text=commands)


def write_file(path: pathlib.Path, text: str) -> pathlib.Path:
    path.write_text(text)
    return path


def expect_same(
    what: str,
    pages: tuple[Callable[[], str], Callable[[], str]],
    left_out: str,
    series_min: int,
    slack: Callable[[str, float], float] = no_slack,
) -> None:
    """Fails if a series of our page, the first, differs from the original's four times in a row. The server's own work moves some."""
    ours, theirs = pages
    wrong: dict[str, str] = {}
    for attempt in range(4):
        before, own, after = parse(theirs()), parse(ours()), parse(theirs())
        found = differences(own, before, after, left_out=left_out, slack=slack)
        wrong = {series: text for series, text in found.items() if series in wrong or not attempt}
        if not wrong:
            break
    compared = sum(not re.fullmatch(left_out, name) for name, _ in own.series)
    say(f"{what}: {compared} of {len(own.series)} series compared, {len(wrong)} differ")
    if wrong or compared < series_min:
        fail("\n".join([f"{what}: the series differ, or are too few", *sorted(wrong.values())]))


def expect_lines(what: str, page: str, *lines: str) -> None:
    """Fails unless a line of the page begins like each of these expressions. A leading `!` asks for the opposite."""
    for line in lines:
        is_there = re.search(f"^{line.removeprefix('!')}", page, re.MULTILINE) is not None
        if is_there == line.startswith("!"):
            name = re.split(r"[^\w]", line.removeprefix("!"))[0]
            similar = [one for one in page.splitlines() if one.startswith(name)]
            fail("\n".join([f"{what}: expected {line}", *similar[:30]]))
