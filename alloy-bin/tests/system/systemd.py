#!/usr/bin/env python3
"""A tarball as charts/image/tarball.py makes it, installed as docs/systemd/README.md says, under a real systemd.

That is the first process of a namespace, on a copy of this machine's files in memory. The agent gets ready, is reloaded, refuses a wrong configuration,
starts again after a kill, and stops. In the unit's sandbox, every collector works that works without it, and says of units what a node exporter says.
"""

import os
from pathlib import Path

from lib import FOLDER, OPTIONS, ROOT, Program, fail, find, main, run, say, start, wait_until
from lib.pages import differences, parse

SYSTEMD, BUS = "/lib/systemd/systemd", "/lib/systemd/system/dbus.socket"
INSTALL = r"""
mount --make-rprivate /
mkdir machine
mount -t tmpfs tmpfs machine
mkdir machine/{upper,work,root}
mount -t overlay overlay -o "lowerdir=/,upperdir=$PWD/machine/upper,workdir=$PWD/machine/work" machine/root
packed=$(echo "$PWD"/three/*.tar.gz)
cd machine/root
mount -t proc proc proc
mount -t tmpfs -o mode=755 tmpfs run
mount --rbind /dev dev
mount -t sysfs -o ro sysfs sys
mount --rbind /sys/fs/cgroup sys/fs/cgroup
# Nothing of this machine's own is started.
rm -rf etc/systemd/system/*.wants
tar -xzf "$packed" -C usr --strip-components=1 --no-same-owner
mount -t tmpfs tmpfs tmp
mkdir -p etc/alloy
cp usr/share/doc/alloy/alloy.default etc/default/alloy
printf 'logging { }
prometheus.exporter.unix "a" {
  enable_collectors = ["systemd"]
  systemd { enable_restarts = true\n start_time = true\n task_metrics = true }
}' >etc/alloy/config.alloy
chroot . systemd-sysusers
ls usr/share/man/man1/alloy{,-run,-validate,-fmt,-cluster,-completion,-tools}.1 usr/share/bash-completion/completions/alloy
: >etc/machine-id
exec chroot . env -i container=other PATH="$PATH" /lib/systemd/systemd --system --unit=alloy.service --log-target=console --show-status=no
"""
MACHINE = Program(
    "machine",
    [
        "unshare",
        "--mount",
        "--pid",
        "--cgroup",
        "--uts",
        "--ipc",
        "--fork",
        "--kill-child",
        "bash",
        "-euo",
        "pipefail",
        "-c",
        INSTALL,
    ],
    12345,
    "/-/ready",
)


def test() -> None:
    make_tarballs()
    start(MACHINE)
    first = run("pgrep", "-P", MACHINE.process().pid, "-x", "systemd").strip()
    inside = ["nsenter", f"--target={first}", "--all", "--root", "--wd"]

    def shown(name: str) -> str:
        return run(*inside, "systemctl", "show", "-P", name, "alloy").strip()

    def write_config(text: str) -> None:
        run(*inside, "tee", "/etc/alloy/config.alloy", text=text)

    if run(*inside, "ps", "-o", "user=", "-p", shown("MainPID")).strip() != "alloy":
        fail("it is not the user alloy")
    run(*inside, "systemd-analyze", "verify", "--man=no", "alloy.service")
    say(
        run(
            *inside, "systemd-analyze", "security", "--no-pager", "--threshold=25", "alloy.service"
        ).splitlines()[-1]
    )

    as_alloy = [*inside, "runuser", "-u", "alloy", "--"]
    other = Program(
        "without-a-sandbox",
        [
            *as_alloy,
            "/usr/bin/alloy",
            "run",
            "/etc/alloy/config.alloy",
            "--storage.path=/tmp/other",
            "--server.http.listen-addr=127.0.0.1:12346",
        ],
        12346,
        "/-/ready",
    )
    start(other)
    if os.path.exists(BUS):
        run(*inside, "systemctl", "start", "dbus.socket")
    working, free = (
        sorted(
            line
            for line in page(agent).splitlines()
            if line.startswith("node_scrape_collector_success") and line.endswith(" 1")
        )
        for agent in (MACHINE, other)
    )
    if working != free or not any("timex" in line for line in working):
        fail(f"collectors do not work in the sandbox: {set(working) ^ set(free)}")
    if os.path.exists(BUS) and find("prometheus-node-exporter"):
        compare_units(as_alloy)
    else:
        print("NOT RUN: the units beside those of a node exporter: it is not here, or no bus is")

    write_config("logging")
    run(*inside, "systemctl", "reload", "alloy")
    wait_until(
        "the status says that the configuration is refused",
        lambda: "does not run" in shown("StatusText") and shown("ActiveState") == "active",
    )
    write_config("logging { }\n")
    killed = shown("MainPID")
    run(*inside, "kill", "-KILL", killed)
    wait_until(
        "it runs again", lambda: shown("ActiveState") == "active" and shown("MainPID") != killed
    )
    run(*inside, "systemctl", "stop", "alloy")
    if (shown("Result"), shown("ActiveState")) != ("success", "inactive"):
        fail("it did not stop in an orderly way")


def make_tarballs() -> None:
    """The same input gives the same bytes, which is tried with a small program."""
    os.environ["SOURCE_DATE_EPOCH"] = "1700000000"
    # Without its symbols, the agent is packed in a third of the time.
    run("strip", "-o", "alloy", OPTIONS.alloy)
    for folder, program in (
        ("one", "/bin/true"),
        ("two", "/bin/true"),
        ("three", FOLDER / "alloy"),
    ):
        run(ROOT / "charts/image/tarball.py", FOLDER / folder, OPTIONS.alloy, f"test={program}")
    run("diff", "-r", "one", "two")
    run("sh", "-c", "cd three && sha256sum --quiet --check SHA256SUMS")


def page(agent: Program) -> str:
    return agent.get("/api/v0/component/prometheus.exporter.unix.a/metrics")


def compare_units(as_alloy: list[str]) -> None:
    """Asks both until nothing changes between the two questions. The tasks of a unit change at any time."""
    # Debian's leaves targets out, too, unless told what is left out by default elsewhere.
    peer = Program(
        "node-exporter",
        [
            *as_alloy,
            "prometheus-node-exporter",
            "--web.listen-address=127.0.0.1:9100",
            "--collector.disable-defaults",
            "--collector.systemd",
            "--collector.systemd.unit-exclude",
            r".+\.(automount|device|mount|scope|slice)",
            "--collector.systemd.enable-restarts-metrics",
            "--collector.systemd.enable-start-time-metrics",
            "--collector.systemd.enable-task-metrics",
        ],
        9100,
    )
    start(peer)

    def are_same() -> int:
        ours, theirs = parse(page(MACHINE)), parse(peer.get("/metrics"))
        found = differences(
            ours,
            theirs,
            left_out="(?!node_systemd_).*",
            slack=lambda name, _: 1e9 if "tasks_current" in name else 0.001,
        )
        units = sum(name == "node_systemd_unit_state" for name, _ in ours.series)
        return 0 if found else units

    say(
        f"{wait_until('both say the same of the units', are_same)} states of units are the same as a node exporter's"
    )


def has_systemd() -> str:
    has_groups = (
        Path("/sys/fs/cgroup/systemd").exists()
        or Path("/sys/fs/cgroup/cgroup.controllers").exists()
    )
    return "" if has_groups and Path(SYSTEMD).exists() else "no systemd here, or no control groups"


if __name__ == "__main__":
    main(
        test,
        "OK: the agent is a good service, and its sandbox costs no collector.",
        fetch=has_systemd,
    )
