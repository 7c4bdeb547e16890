#!/usr/bin/env python3
"""Runs the minimal image as the chart says: three pods with real isolation, without a Kubernetes.

Helm renders a StatefulSet; this program does with it what the kubelet and the controller would do: each pod is a container of Podman with the rendered
arguments, variables, user and mounts, an address of its own, and a volume that outlives it. dnsmasq answers for the headless Service.
Then a ConfigMap changes (well, wrongly, and well again), and the pods are replaced one by one and get new addresses, while they follow files. Every line
arrives once.
"""

import itertools
import json
import os
import re
import shutil
import signal
import time
import urllib.parse
import urllib.request
from typing import Any

import yaml
from chart import CHART, Json, documents, fetch_helms, render
from image import fetch_base, make_image, stripped_agent
from lib import FOLDER, dnsmasq, fail, main, run, say, start, wait_until
from lib.podman import podman
from lib.received import SINK, Received, Writer

GATEWAY, ADDRESSES = "10.99.0.1", (f"10.99.0.{number}" for number in itertools.count(10))
NETWORK = [
    "--network=pods",
    f"--dns={GATEWAY}",
    "--dns-option=ndots:5",
    *(f"--dns-search={domain}cluster.local" for domain in ("monitoring.svc.", "svc.", "")),
]
CONFIG = (
    SINK.replace("127.0.0.1", GATEWAY).replace(
        '"sink" {', '"sink" { external_labels = { stage = "STAGE" };'
    )
    + """
local.file_match "logs" { path_targets = [{ __path__ = "/mnt/logs/*.log" }]; sync_period = "1s" }
loki.source.file "logs" { targets = local.file_match.logs.targets; forward_to = [loki.write.sink.receiver]; clustering { enabled = true } }
"""
)
# The files of the ConfigMap, and what is shared by all pods.
CONFIG_MAP, LOGS = FOLDER / "config", FOLDER / "logs"


class Pod:
    """A container with what is rendered for it."""

    def __init__(self, command: list[str], image: str, workload: Json, number: int) -> None:
        self.command, self.image, self.number = command, image, number
        self.name, self.spec = (
            f"{workload['metadata']['name']}-{number}",
            workload["spec"]["template"]["spec"],
        )
        (self.container,) = self.spec["containers"]
        self.probe = self.container["readinessProbe"]["httpGet"]
        self.volume = FOLDER / f"claim-{number}"
        self.volume.mkdir()
        # As the kubelet does for fsGroup.
        os.chown(self.volume, 0, self.spec["securityContext"]["fsGroup"])
        self.volume.chmod(0o2770)

    def start(self) -> None:
        self.address = next(ADDRESSES)
        security, own = self.spec["securityContext"], self.container["securityContext"]
        fields = {
            "spec.nodeName": f"node-{self.number}",
            "metadata.name": self.name,
            "status.podIP": self.address,
            "metadata.labels['topology.kubernetes.io/zone']": f"zone-{self.number % 2}",
        }
        variables = {
            one["name"]: one.get("value") or fields[one["valueFrom"]["fieldRef"]["fieldPath"]]
            for one in self.container["env"]
        }
        sources = {"config": CONFIG_MAP, "alloy-wal": self.volume, "logs": LOGS}
        mounts = [
            f"--tmpfs={mount['mountPath']}:mode=1777"
            if mount["name"] == "tmp"
            else f"--volume={sources[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}"
            for mount in self.container["volumeMounts"]
        ]
        run(
            *self.command,
            "run",
            "--detach",
            f"--name={self.name}",
            f"--hostname={self.name}",
            f"--ip={self.address}",
            *NETWORK,
            *mounts,
            *(f"--env={name}={value}" for name, value in variables.items()),
            f"--user={security['runAsUser']}:{security['runAsGroup']}",
            f"--group-add={security['fsGroup']}",
            f"--read-only={json.dumps(own['readOnlyRootFilesystem'])}",
            "--read-only-tmpfs=false",
            *(f"--cap-drop={name}" for name in own["capabilities"]["drop"]),
            f"--security-opt=no-new-privileges={not own['allowPrivilegeEscalation']}",
            self.image,
            *(
                re.sub(r"\$\(([A-Z_0-9]+)\)", lambda match: variables[match[1]], text)
                for text in self.container["args"]
            ),
        )

    def stop(self) -> float:
        """Ends the pod as the kubelet does. Returns the seconds that it takes."""
        begun = time.time()
        run(*self.command, "kill", "--signal=TERM", self.name)
        wait_until(
            f"{self.name} is not ready while it stops", lambda: self.get(self.probe["path"]) is None
        )
        if (code := run(*self.command, "wait", self.name).strip()) != "0":
            fail(f"{self.name} ended with {code}")
        run(*self.command, "rm", self.name)
        return time.time() - begun

    def get(self, path: str) -> str | None:
        """Returns the body of a good answer."""
        try:
            with urllib.request.urlopen(
                f"http://{self.address}:{self.probe['port']}{path}", timeout=5
            ) as answer:
                text: str = answer.read().decode()
                return text
        except OSError:
            return None

    def is_loaded(self) -> bool:
        """Whether the last configuration was taken."""
        return "\nalloy_config_last_load_successful 1" in re.sub(
            r"{[^}]*}", "", self.get("/metrics") or ""
        )


def test() -> None:
    LOGS.mkdir()
    command, received = podman(), Received()
    run(
        *command,
        "network",
        "create",
        "--subnet=10.99.0.0/24",
        f"--gateway={GATEWAY}",
        "--disable-dns",
        "pods",
    )
    image = run(
        *command,
        "pull",
        "--quiet",
        f"oci-archive:{make_image('image.tar', stripped_agent(), '--minimal')}",
    ).strip()
    objects = render_objects()
    workload = next(thing for thing in objects if thing["kind"] == "StatefulSet")
    readiness = next(
        thing["spec"]["containers"][0]["args"] for thing in objects if thing["kind"] == "Pod"
    )
    pods = [Pod(command, image, workload, number) for number in range(3)]
    try:
        for pod in pods:
            pod.start()
        dns = dnsmasq("--local=/cluster.local/")
        resolve(pods, workload, readiness)
        start(dns)
        wait_ready(pods)
        say("three pods are ready and see each other, found by the headless Service")
        if (
            said := run(*command, "run", "--rm", *NETWORK, image, *readiness)
        ) != "Alloy is ready.\n":
            fail(f"the chart's own test says {said}")
        writer = Writer(*(LOGS / f"{number}.log" for number in range(4)))
        for stage in ("second", "wrong", "third"):
            write_config_map("prometheus.scrape {" if stage == "wrong" else config(stage))
            wait_until(
                f"all pods know the {stage} configuration",
                lambda stage=stage: {pod.is_loaded() for pod in pods} == {stage != "wrong"},
            )
            wait_until(
                f"lines come with the {stage} one",
                lambda stage=stage: stage == "wrong" or stage in received.label("stage"),
            )
        say("a ConfigMap changed: all pods run it, and refused a wrong one")
        for pod in reversed(pods):
            took = pod.stop()
            if took >= pod.spec["terminationGracePeriodSeconds"]:
                fail(f"{pod.name} took {took:.0f} s to stop")
            pod.start()
            resolve(pods, workload, readiness)
            dns.process().send_signal(signal.SIGHUP)
            wait_ready(pods)
            say(
                f"{pod.name} was replaced, with another address and its volume: {took:.1f} s to stop"
            )
        received.expect(writer.end())
    finally:
        run(*command, "rm", "--force", "--all", "--time=0")


def config(stage: str) -> str:
    return CONFIG.replace("STAGE", stage).replace("; ", "\n")


def render_objects() -> list[Json]:
    """Renders the values of a StatefulSet with a configuration and a shared folder of logs."""
    values: Any = yaml.safe_load((CHART / "ci/statefulset-values.yaml").read_text())
    values["alloy"]["configMap"] = {"content": config("first")}
    values["alloy"]["mounts"] = {
        "extra": [{"name": "logs", "mountPath": "/mnt/logs", "readOnly": True}]
    }
    values["controller"]["volumes"] = {
        "extra": [{"name": "logs", "persistentVolumeClaim": {"claimName": "logs"}}]
    }
    (FOLDER / "values.json").write_text(json.dumps(values))
    objects = documents(render(FOLDER / "values.json"))
    write_config_map(
        next(thing["data"]["config.alloy"] for thing in objects if thing["kind"] == "ConfigMap")
    )
    return objects


def write_config_map(text: str) -> None:
    """Writes the volume as the kubelet does: a folder with a time in its name, and a link that is renamed over the old one."""
    new, link, older = (
        CONFIG_MAP / f"..{time.time_ns()}",
        CONFIG_MAP / "..data",
        list(CONFIG_MAP.glob("..[0-9]*")),
    )
    new.mkdir(parents=True)
    (new / "config.alloy").write_text(text)
    (CONFIG_MAP / "..data_tmp").symlink_to(new.name)
    (CONFIG_MAP / "..data_tmp").rename(link)
    if not older:
        (CONFIG_MAP / "config.alloy").symlink_to("..data/config.alloy")
    for old in older:
        shutil.rmtree(old)


def resolve(pods: list[Pod], workload: Json, readiness: list[str]) -> None:
    """Writes the addresses of the headless Service, those that are not ready among them; and of the other one, which is any pod."""
    name = f"{workload['spec']['serviceName']}.monitoring.svc.cluster.local"
    any_pod = (urllib.parse.urlsplit(readiness[-1]).hostname or "") + ".svc.cluster.local"
    (FOLDER / "hosts").write_text(
        "".join(
            f"{pod.address} {name} {any_pod}\n{pod.address} {pod.name}.{name}\n" for pod in pods
        )
    )


def wait_ready(pods: list[Pod]) -> None:
    """As the readiness probe sees it, and each sees all."""
    names = sorted(pod.name for pod in pods)

    def sees_all(pod: Pod) -> bool:
        peers = json.loads(pod.get("/api/v0/web/peers") or "[]")
        return (
            pod.get(pod.probe["path"]) is not None
            and sorted(peer["name"] for peer in peers if peer["state"] == "participant") == names
        )

    wait_until("all pods are ready and see each other", lambda: all(map(sees_all, pods)))


def fetch() -> object:
    fetch_base()
    return fetch_helms()


if __name__ == "__main__":
    main(
        test,
        "OK: pods run as rendered, follow their ConfigMap, and are replaced without a loss.",
        fetch=fetch,
    )
