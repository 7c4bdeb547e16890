"""This module checks that the machine can run the cluster, and creates its cgroups, its scratch folder and its folder for logs."""

import contextlib
import ctypes
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from typing import NoReturn

from lib import need

NEEDS = (
    *("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "kube-proxy"),
    *("etcd", "containerd", "ctr", "runc", "busybox", "iptables", "conntrack", "ip", "openssl"),
)
CNI_PLUGINS = pathlib.Path("/usr/lib/cni")
CONTROLLERS = {"cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids"}
# A node has these namespaces beside those of its network and its cgroups.
UNSHARE = ("unshare", "--mount-proc", "--pid", "--uts", "--ipc", "--kill-child")
SHARES_OF_A_PROCESS = 1024
# The test is started anew in its namespaces, and finds the scratch folder by this variable.
SCRATCH_VARIABLE = "ALLOY_TEST_CLUSTER_SCRATCH"
SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}
# The value is from <linux/prctl.h>.
PR_SET_PDEATHSIG = 1
# This does what the nodes need of the kernel. It runs in the scratch folder.
PROBE = """
ip link add lan type bridge
ip link add one type veth peer name other
iptables -t nat -A OUTPUT -m conntrack --ctstate NEW -m statistic --mode random --probability 0.5 -m comment --comment probe -j MARK --set-mark 1
mkdir lower upper work rootfs
cp "$1" lower/true
mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay rootfs
runc --root=state run "$2"
"""


def prepare() -> str:
    """Moves this process into the cluster's cgroups, or returns why the machine cannot run the cluster.

    A parent process stays behind. It removes the cgroups and the scratch folder, however this process ends.
    """
    if os.geteuid():
        return "the cluster needs root"
    if not (CNI_PLUGINS / "bridge").exists():
        return f"there are no CNI plugins in {CNI_PLUGINS}"
    own = own_cgroups()
    if missing := CONTROLLERS - {one for names in own for one in names.split(",")}:
        return f"the cluster needs cgroup v1 with {', '.join(sorted(missing))}"
    signal.pthread_sigmask(signal.SIG_BLOCK, {*SIGNALS, signal.SIGCHLD})
    folder = pathlib.Path(tempfile.mkdtemp(prefix="alloy-cluster-"))
    logs = pathlib.Path(tempfile.mkdtemp(prefix="alloy-cluster-logs-"))
    cgroups = [parent / folder.name for parent in own.values()]
    if child := os.fork():
        guard(child, cgroups, folder, logs)
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {*SIGNALS, signal.SIGCHLD})
    # The test makes its own folder in TMPDIR.
    os.environ.update({SCRATCH_VARIABLE: str(folder), "TMPDIR": str(logs)})
    try:
        for cgroup in cgroups:
            enter(cgroup)
    except OSError as error:
        return f"no cgroups can be made here: {error}"
    return probe()


def scratch() -> pathlib.Path:
    """Returns the folder for images and the nodes' disks. It is removed also if the test fails."""
    return pathlib.Path(os.environ[SCRATCH_VARIABLE])


def own_cgroups() -> dict[str, pathlib.Path]:
    """Returns the cgroups of this process, by the controllers of their hierarchy."""
    lines = pathlib.Path("/proc/self/cgroup").read_text().splitlines()
    return {
        names: pathlib.Path("/sys/fs/cgroup", names.removeprefix("name="), path.lstrip("/"))
        for _, names, path in (line.split(":", 2) for line in lines)
        if names == "name=systemd" or CONTROLLERS & set(names.split(","))
    }


def make_cgroup(cgroup: pathlib.Path, weight: int) -> None:
    """Makes a cgroup that gets as much processor time as `weight` busy processes beside it."""
    cgroup.mkdir()
    # A new cpuset takes no process until it has processors and memory.
    for name in ("cpuset.cpus", "cpuset.mems"):
        if (cgroup / name).exists():
            (cgroup / name).write_text((cgroup.parent / name).read_text())
    if (cgroup / "cpu.shares").exists():
        (cgroup / "cpu.shares").write_text(str(weight * SHARES_OF_A_PROCESS))


def enter(cgroup: pathlib.Path) -> None:
    """Moves this process into a new child of its cgroup, so that all limits above it still apply."""
    # With less than about one core, probes and scrapes time out.
    make_cgroup(cgroup, weight=16)
    (cgroup / "cgroup.procs").write_text("0")


def probe() -> str:
    """Runs a container as a node would. Returns what the machine refuses."""
    bundle = scratch() / "probe"
    bundle.mkdir()
    subprocess.run([need("runc"), "spec"], cwd=bundle, check=True)
    spec = json.loads((bundle / "config.json").read_text())
    spec["process"] |= {"args": ["/true"], "terminal": False}
    (bundle / "config.json").write_text(json.dumps(spec))
    # Within a cgroup namespace, runc would need the node's mounts, so that namespace is tried alone.
    for command in (
        [*UNSHARE, "--cgroup", "true"],
        [*UNSHARE, "--net", "sh", "-ec", PROBE, "sh", need("busybox"), scratch().name],
    ):
        tried = subprocess.run(
            command,
            cwd=bundle,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if tried.returncode:
            return f"no namespaces or containers can be made here: {' '.join(tried.stderr.split())}"
    return ""


def guard(
    child: int, cgroups: Sequence[pathlib.Path], folder: pathlib.Path, logs: pathlib.Path
) -> NoReturn:
    """Waits for the child's end or for a signal, removes what the cluster has left, and exits. Only a test that has failed keeps its logs."""
    code = None
    while code is None:
        if (received := signal.sigwait({*SIGNALS, signal.SIGCHLD})) != signal.SIGCHLD:
            print(f"FAILED: told to stop by {signal.Signals(received).name}", flush=True)
            os.kill(child, signal.SIGKILL)
            code = 128 + received
        elif (ended := os.waitpid(child, os.WNOHANG))[0]:
            code = os.waitstatus_to_exitcode(ended[1])
    deadline = time.monotonic() + 60
    while left := [cgroup for cgroup in cgroups if not remove(cgroup)]:
        if time.monotonic() > deadline:
            sys.exit(f"FAILED: processes in {left[0]} do not end")
        time.sleep(0.1)
    shutil.rmtree(folder)
    if code != 1 or not any(logs.iterdir()):
        shutil.rmtree(logs)
    sys.exit(code)


def remove(cgroup: pathlib.Path) -> bool:
    """Kills the processes in a cgroup and below it, and removes the cgroups that are empty. Returns whether all are gone."""
    for path, _, _ in os.walk(cgroup, topdown=False):
        # Processes and cgroups end meanwhile, and others are still busy. The caller tries again.
        with contextlib.suppress(OSError):
            # runc freezes a container for a moment, and a frozen process cannot end.
            if (state := pathlib.Path(path, "freezer.state")).exists():
                state.write_text("THAWED")
            for process in pathlib.Path(path, "cgroup.procs").read_text().split():
                os.kill(int(process), signal.SIGKILL)
            os.rmdir(path)
    return not cgroup.exists()
