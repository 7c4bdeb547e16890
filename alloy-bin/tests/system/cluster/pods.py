"""The last known state of every pod that there has been, and the logs of those that are gone."""

import contextlib
import dataclasses
import http.client
import threading
import time

from lib import FOLDER
from lib.kubernetes import Json, watch


@dataclasses.dataclass
class Pod:
    namespace: str
    name: str
    uid: str
    application: str
    node: str
    address: str
    is_ready: bool
    is_stopping: bool
    is_gone: bool
    restarts: int
    exit_code: int | None

    def said(self) -> str:
        """Returns its log in the kubelet's format."""
        paths = sorted(FOLDER.glob(f"pods/{self.namespace}_{self.name}_{self.uid}.*"))
        return "".join(path.read_text(errors="replace") for path in paths)


# The keys are the UIDs.
PODS: dict[str, Pod] = {}


def follow_pods() -> None:
    """Keeps `PODS` and the file `pods.log` up to date until the test ends."""
    for task in (handle_events, keep_logs):
        threading.Thread(target=task, daemon=True).start()


def handle_events() -> None:
    # A test may end the API server.
    ended = contextlib.suppress(OSError, http.client.HTTPException)
    with (FOLDER / "pods.log").open("w", buffering=1) as log, ended:
        # The API server ends a watch after half an hour at the earliest, which is longer than any test.
        for kind, body in watch("/api/v1/pods"):
            pod = parse(kind, body)
            if PODS.get(pod.uid) != pod:
                print(time.strftime("%T"), pod, file=log)
            PODS[pod.uid] = pod


def parse(event: str, body: Json) -> Pod:
    metadata, status = body["metadata"], body["status"]
    container = status.get("containerStatuses", [{}])[0]
    conditions = {one["type"]: one["status"] for one in status.get("conditions", [])}
    return Pod(
        namespace=metadata["namespace"],
        name=metadata["name"],
        uid=metadata["uid"],
        application=metadata.get("labels", {}).get("app.kubernetes.io/name", ""),
        node=body["spec"].get("nodeName", ""),
        address=status.get("podIP", ""),
        is_ready=conditions.get("Ready") == "True",
        is_stopping="deletionTimestamp" in metadata,
        is_gone=event == "DELETED",
        restarts=container.get("restartCount", 0),
        exit_code=container.get("state", {}).get("terminated", {}).get("exitCode"),
    )


def keep_logs() -> None:
    """Links each log into the folder `pods`, because the kubelet deletes it with its pod."""
    (FOLDER / "pods").mkdir()
    while True:
        with contextlib.suppress(FileNotFoundError):
            for path in FOLDER.glob("node*/pods/*/*/*.log"):
                kept = FOLDER / f"pods/{path.parents[1].name}.{path.stat().st_ino}"
                if not kept.exists():
                    kept.hardlink_to(path)
        time.sleep(0.5)
