"""The StatefulSet while the API server is away."""

import contextlib
import os
import pathlib
import signal
import time

from cluster.control_plane import add_volume
from lib import fail, wait_until
from lib.kubernetes import SERVER

from .statefulset import PIPELINES, STATIC_TARGETS, StatefulSet, get

# A kubelet stops watching a ConfigMap that it has not read for a minute, and looks for these once a minute. Until then, it can
# resolve a variable from its cache.
KUBELET_CACHE_S = 125


def test_api_outage() -> None:
    """A change of the replicas restarts no pod, and a crashed container restarts without the API server."""
    release = StatefulSet()
    release.configure(STATIC_TARGETS + PIPELINES)
    release.install()
    release.begin()
    first = release.pods()
    wait_until(
        "the first pod has read the initial size",
        lambda: any("members (--cluster.initial-size)" in pod.said() for pod in first),
    )
    add_volume()
    release.scale(4)
    release.wait_replaced([])
    release.wait_members_agree()
    time.sleep(KUBELET_CACHE_S)
    if release.pods()[:3] != first:
        fail(f"scaling has changed the pods {first} to {release.pods()}")
    release.end("a scale-up that restarts no pod").expect_complete()

    SERVER.kill()
    victim = first[0]
    crashed, crashed_at = process_of(victim.name) or fail("the agent has no process"), time.time()
    os.kill(crashed, signal.SIGKILL)
    wait_until(
        "the container has restarted",
        lambda: process_of(victim.name) not in (None, crashed) and get(victim, "/-/ready"),
    )
    release.say(f"{victim.name} is ready {time.time() - crashed_at:.0f} s after its crash")
    release.wait_members_agree()
    wait_until(
        "it scrapes again",
        lambda: any(one.client == victim.address for one in release.scrapes.served[-12:]),
    )
    release.begin()
    release.scrapes.wait_scraped(3)
    release.end("after a restart without the API server").expect_complete()


def process_of(pod: str) -> int | None:
    """Returns the ID of a pod's agent. The test has its own namespace for processes, so it sees no others."""
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if f"--cluster.node-name={pod}".encode() in path.read_bytes().split(b"\0"):
                return int(path.parent.name)
    return None
