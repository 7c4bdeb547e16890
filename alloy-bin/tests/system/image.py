#!/usr/bin/env python3
"""The image under Podman, used as people use Grafana's: its default paths, root's log files, the journal, a module from Git, and a health check."""

import os
import pathlib
import platform
import subprocess
import sys
import time

from lib import CACHE, FOLDER, OPTIONS, ROOT, Program, fail, main, need, run, say, start, wait_until
from lib.podman import podman
from lib.received import SINK, Received
from lib.tools import fetching

TOOLS, BASE = ROOT / "charts/image", CACHE / "image-base"
ARCH = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
JOURNAL_REMOTE = "/lib/systemd/systemd-journal-remote"
CONFIG = (
    SINK
    + """
loki.source.file "pods" { targets = [{ __path__ = "/var/log/pods/a/0.log" }]; forward_to = [loki.write.sink.receiver] }
loki.source.journal "node" { path = "/var/log/journal"; forward_to = [loki.write.sink.receiver] }
import.git "library" { repository = "file:///repository"; path = "module.alloy" }
library.lines "a" { to = [loki.write.sink.receiver] }
"""
)
MODULE = """
declare "lines" {
  argument "to" { }
  loki.source.file "a" { targets = [{ __path__ = "/var/log/module.log" }]; forward_to = argument.to.value }
}
"""
# A long entry is compressed in the journal.
ENTRY = "from the journal" + " and more" * 200
# Every package from which the image has a file has its licence there.
LICENCES = """
cd /var/lib/dpkg/status.d && test -s libc6 -a -s git -a -s systemd && for package in *; do test -s /usr/share/doc/$package/copyright || exit; done &&
test -s /usr/share/common-licenses/GPL-2 && cat /usr/share/doc/alloy/THIRD-PARTY-LICENSES
"""


def test() -> None:
    command, received = podman(), Received()
    if (
        len(
            {
                make_image(name, need("true"), "--minimal").read_bytes()
                for name in ("one.tar", "two.tar")
            }
        )
        != 1
    ):
        fail("two builds of the image differ")
    image = run(
        *command, "pull", "--quiet", f"oci-archive:{make_image('image.tar', stripped_agent())}"
    ).strip()
    write_files()
    mounts = {
        "logs": "/var/log:ro",
        "repository": "/repository:ro",
        "config.alloy": "/etc/alloy/config.alloy:ro",
        "data": "/var/lib/alloy/data",
    }
    volumes = [f"--volume={FOLDER / source}:{place}" for source, place in mounts.items()]
    agent = Program(
        "agent",
        [*command, "run", "--name=agent", "--network=host", *volumes, image],
        12345,
        "/-/ready",
    )
    try:
        start(agent)
        received.expect(["of root", "of a module", ENTRY])
        if not (FOLDER / "data/loki.write.sink").is_dir():
            fail("the log is not in the volume")

        def shell(script: str, user: int = 0) -> str:
            return run(*command, "exec", f"--user={user}", "agent", "bash", "-c", script)

        shell(
            "echo >/dev/tcp/127.0.0.1/12345 && sh -c 'sleep 0' && ssh -V && grep -q 'BEGIN CERTIFICATE' /etc/ssl/certs/ca-certificates.crt"
        )
        licences = shell(LICENCES)
        if missing := [
            name
            for name in (
                "tokio ",
                "jemalloc/COPYING",
                "zstd/LICENSE",
                "aws-lc",
                "Rust's standard library",
            )
            if name not in licences
        ]:
            fail(f"no licence texts for {missing}")
        # No flag for the storage, as in many Compose files, and a user that the image does not know.
        other = Program(
            "other",
            [
                *command,
                "exec",
                "--user=1234",
                "agent",
                "alloy",
                "run",
                "/dev/null",
                "--server.http.listen-addr=127.0.0.1:12346",
            ],
            12346,
            "/-/ready",
        )
        start(other)
        wait_until("it has its storage", lambda: "lock" in shell("ls -a /data-alloy"))
        say("default paths, shell and licences are there")
    finally:
        run(*command, "rm", "--force", "--all", "--time=0")


def write_files() -> None:
    for folder in ("logs/pods/a", "logs/journal", "repository", "data"):
        (FOLDER / folder).mkdir(parents=True)
    (FOLDER / "logs/pods").chmod(0o750)
    files = {
        "logs/pods/a/0.log": "of root\n",
        "logs/module.log": "of a module\n",
        "repository/module.alloy": MODULE,
        "config.alloy": CONFIG,
    }
    for name, text in files.items():
        (FOLDER / name).write_text(text.replace("; ", "\n"))
    entry = f"__REALTIME_TIMESTAMP={time.time_ns() // 1000}\n__MONOTONIC_TIMESTAMP=1\n_BOOT_ID={'1' * 32}\nMESSAGE={ENTRY}\n\n"
    run(JOURNAL_REMOTE, f"--output={FOLDER}/logs/journal/system.journal", "-", text=entry)
    for words in (["init", "--initial-branch=main"], ["add", "."], ["commit", "--message=module"]):
        run(
            "git",
            "-C",
            "repository",
            "-c",
            "user.name=test",
            "-c",
            "user.email=test@example.com",
            *words,
        )


def fetch_base() -> None:
    """Makes the layers below the agent, once for each version of their script, and the licence texts."""
    with fetching(BASE.name, [(TOOLS / "base.py").read_text()]) as is_missing:
        if is_missing:
            subprocess.run([sys.executable, TOOLS / "base.py", BASE, ARCH], check=True)
        with (BASE / "metadata.json").open("wb") as metadata:
            target = f"{platform.machine()}-unknown-linux-gnu"
            subprocess.run(
                [
                    "cargo",
                    "metadata",
                    "--locked",
                    "--format-version=1",
                    f"--filter-platform={target}",
                ],
                cwd=ROOT,
                stdout=metadata,
                check=True,
            )
        with (BASE / "licences").open("wb") as licences:
            subprocess.run(
                [sys.executable, TOOLS / "licences.py", BASE / "metadata.json"],
                stdout=licences,
                check=True,
            )
        # Another test may be reading the file.
        (BASE / "licences").replace(BASE / "THIRD-PARTY-LICENSES")


def make_image(name: str, program: object, *flags: str) -> pathlib.Path:
    run(
        sys.executable,
        TOOLS / "oci.py",
        *flags,
        FOLDER / name,
        f"{ARCH}={program},{BASE},{BASE}/THIRD-PARTY-LICENSES",
    )
    return FOLDER / name


def stripped_agent() -> pathlib.Path:
    """Without its symbols, the agent is packed in a third of the time."""
    run("strip", "-o", FOLDER / "alloy", OPTIONS.alloy)
    return FOLDER / "alloy"


def fetch() -> str:
    if not os.path.exists(JOURNAL_REMOTE):
        return f"there is no {JOURNAL_REMOTE}"
    fetch_base()
    return ""


if __name__ == "__main__":
    main(
        test,
        "OK: the image does what Grafana's does.",
        needs=("podman", "git", "apt-get"),
        fetch=fetch,
    )
