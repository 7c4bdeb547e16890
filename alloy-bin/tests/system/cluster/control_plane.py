"""The control host: its network, the API server with its controllers, and the volumes that claims get."""

import itertools
import pathlib

from lib import FOLDER, Program, run
from lib.kubernetes import CERTIFICATE, create, start_api

from .dns import serve_dns
from .machine import scratch

HUB = "10.99.0.1"
KUBECONFIG = FOLDER / "kubeconfig"
VOLUME_NUMBERS = itertools.count(1)


def start_control_plane() -> None:
    # `ip netns` keeps the nodes' networks here. The mount is the test's own.
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # Without an address of its own, a bridge has that of a port, and would lose it with a node that dies.
    run("ip", "link", "add", "lan", "address", "02:00:00:00:00:01", "up", "type", "bridge")
    run("ip", "address", "add", f"{HUB}/24", "dev", "lan")
    start_api(HUB, [f"--advertise-address={HUB}", "--authorization-mode=RBAC"])
    common = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
    controllers = [
        "kube-controller-manager",
        *common,
        f"--root-ca-file={CERTIFICATE}",
        f"--service-account-private-key-file={CERTIFICATE.with_suffix('.key')}",
        f"--flex-volume-plugin-dir={scratch()}/flex",
    ]
    Program("controllers", controllers).launch()
    Program("scheduler", ["kube-scheduler", *common]).launch()
    serve_dns(HUB)
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    create(
        "/apis/storage.k8s.io/v1/storageclasses",
        {
            "metadata": {"name": "disk", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
        },
    )


def add_volume(access: str = "ReadWriteOnce") -> pathlib.Path:
    """Offers a volume of 10Gi that follows its pod to any node. Returns its folder, which has the volume's name."""
    folder = scratch() / f"volume-{next(VOLUME_NUMBERS)}"
    folder.mkdir()
    any_node = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}
    spec = {
        "storageClassName": "disk",
        "capacity": {"storage": "10Gi"},
        "accessModes": [access],
        # Unlike `hostPath`, `local` gets the pod's fsGroup, as a cloud's disk does.
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
    }
    create("/api/v1/persistentvolumes", {"metadata": {"name": folder.name}, "spec": spec})
    return folder
