"""A node with containerd, a kubelet and kube-proxy. Node N has the address 10.99.0.1N, and its pods have 10.244.N.0/24."""

import json
import os
import pathlib
import resource

from lib import FOLDER, Program, need, run, wait_until
from lib.kubernetes import Json, request

from . import images
from .control_plane import HUB, KUBECONFIG
from .machine import CNI_PLUGINS, UNSHARE, make_cgroup, own_cgroups, scratch

# This moves the shell into the cgroups that are named before `--`, and runs the command behind it.
IN_CGROUPS = 'until [ "$1" = -- ]; do echo 0 >"$1/cgroup.procs"; shift; done; shift; exec "$@"'
CONTAINERD = """\
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{ bin_dir = "{plugins}", conf_dir = "{disk}/cni" }}
"""


class Node:
    def __init__(self, number: int) -> None:
        self.name, self.address = f"node{number}", f"10.99.0.1{number}"
        self.subnet = f"10.244.{number}.0/24"
        # The logs are the node's /var/log. They are kept if the test fails.
        self.disk, self.logs = scratch() / self.name, FOLDER / self.name
        self.program = Program(self.name, [])

    def launch(self, nodes: list[Node]) -> None:
        self.connect(nodes)
        self.write_files()
        cgroups = {names: parent / self.name for names, parent in own_cgroups().items()}
        for cgroup in cgroups.values():
            make_cgroup(cgroup, weight=2)
            # containerd puts the pods here. A member that gets no processor for 2 s is taken for dead.
            make_cgroup(cgroup / "k8s.io", weight=4)
        self.program.command = [
            *("sh", "-ec", IN_CGROUPS, "sh", *cgroups.values(), "--"),
            *("nsenter", f"--net=/run/netns/{self.name}", *UNSHARE, "--cgroup"),
            pathlib.Path(__file__).with_suffix(".sh"),
            *(self.name, self.address, self.disk, self.logs, images.folder(), KUBECONFIG),
            *cgroups,
        ]
        self.program.environment = {"PATH": f"{self.disk}/bin:{os.environ['PATH']}"}
        self.program.launch()

    def is_ready(self) -> bool:
        node = request("GET", f"/api/v1/nodes/{self.name}", is_sure=False)
        # A node has a taint until it is ready.
        return self.program.is_alive() and bool(node) and not node["spec"].get("taints")

    def crash(self) -> None:
        """Cuts the node off, so that no connection is closed, and ends all its processes."""
        run("ip", "link", "delete", self.name)
        self.program.kill()

    def connect(self, nodes: list[Node]) -> None:
        run("ip", "netns", "add", self.name)
        outside = [
            f"link add {self.name} master lan up type veth peer name eth0 netns {self.name}",
            f"route add {self.subnet} via {self.address}",
        ]
        inside = [
            "link set lo up",
            "link set eth0 up",
            f"address add {self.address}/24 dev eth0",
            f"route add default via {HUB}",
            *(f"route add {node.subnet} via {node.address}" for node in nodes if node is not self),
        ]
        run("ip", "-batch", "-", text="\n".join(outside) + "\n")
        run("ip", "-netns", self.name, "-batch", "-", text="\n".join(inside) + "\n")

    def write_files(self) -> None:
        for folder in (self.disk / "cni", self.disk / "bin", self.logs):
            folder.mkdir(parents=True)
        for program in ("kubelet", "kube-proxy", "containerd", "ctr", "runc"):
            (self.disk / "bin" / program).symlink_to(need(program))
        bridge = {
            "type": "bridge",
            "bridge": "pods",
            "isDefaultGateway": True,
            "hairpinMode": True,
            "ipam": {"type": "host-local", "subnet": self.subnet},
        }
        network = {"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}
        (self.disk / "cni/pods.conflist").write_text(json.dumps(network))
        (self.disk / "kubelet.json").write_text(json.dumps(self.kubelet_config()))
        (self.disk / "containerd.toml").write_text(
            CONTAINERD.format(pause=images.BUSYBOX, plugins=CNI_PLUGINS, disk=self.disk)
        )

    def kubelet_config(self) -> Json:
        return {
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "clusterDNS": [HUB],
            "clusterDomain": "cluster.local",
            "resolvConf": "",
            "volumePluginDir": f"{self.disk}/flex",
            # The API server has no client certificate, and nobody else is in this network.
            "authentication": {"anonymous": {"enabled": True}},
            "authorization": {"mode": "AlwaysAllow"},
            # The kubelet does not own the machine, so it reserves, evicts and collects nothing.
            "cgroupDriver": "cgroupfs",
            "cgroupsPerQOS": False,
            "enforceNodeAllocatable": [],
            "failCgroupV1": False,
            "failSwapOn": False,
            "evictionHard": {"memory.available": "0%"},
            "imageGCHighThresholdPercent": 100,
            "oomScoreAdj": 0,
            "maxOpenFiles": resource.getrlimit(resource.RLIMIT_NOFILE)[1],
            # Logs are rotated, and ConfigMaps reach their pods, sooner than by default.
            "containerLogMaxSize": "32Ki",
            "containerLogMaxFiles": 50,
            "syncFrequency": "10s",
        }


def start_nodes(count: int) -> list[Node]:
    nodes = [Node(number) for number in range(1, count + 1)]
    for node in nodes:
        node.launch(nodes)
    # The control host reaches Services through the first node.
    run("ip", "route", "add", "10.0.0.0/16", "via", nodes[0].address)
    for node in nodes:
        wait_until(f"{node.name} is ready", node.is_ready, 240)
    return nodes
