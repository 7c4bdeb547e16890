"""A release of the chart, in a namespace of its own."""

import json
import os
import pathlib
import subprocess

from lib import FOLDER, ROOT, fail, need, run, say, wait_until
from lib.kubernetes import Json, create

from .control_plane import HUB, KUBECONFIG
from .machine import scratch
from .pods import PODS, Pod

CHART = ROOT / "charts/alloy"
# A rollout of three pods takes about a minute on an idle machine.
PATIENCE_S = 300


class Release:
    """The release `alloy`. It has the values of a file in the chart's folder `ci`, and `values` above them."""

    def __init__(
        self, namespace: str, example: str, size: int, standard: str, helm: str = "helm4"
    ) -> None:
        """Creates the namespace, which enforces this Pod Security Standard. `size` is the number of pods."""
        self.namespace, self.example, self.size, self.program = namespace, example, size, helm
        self.chart: pathlib.Path = CHART
        self.values: Json = {}
        labels = {"pod-security.kubernetes.io/enforce": standard}
        create("/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})

    def say(self, text: str) -> None:
        say(f"{self.namespace}: {text}")

    def version(self) -> str:
        """Returns the tag of the chart's default image."""
        return (self.chart / "Chart.yaml").read_text().split("\nappVersion:")[1].split()[0]

    def install(self) -> None:
        self.helm("install", *self.arguments())
        self.wait_replaced([])

    def upgrade(self) -> None:
        """Applies the values. Helm waits for the chart's hook, but not for the pods."""
        self.helm("upgrade", *self.arguments())

    def apply_rendering(self) -> None:
        """Applies the values with `helm template` and `kubectl apply`."""
        rendered = self.run_helm("template", *self.arguments(), "--no-hooks")
        if rendered.returncode:
            fail(f"helm template: {rendered.stderr}")
        path = FOLDER / f"{self.namespace}-rendered.yaml"
        path.write_text(rendered.stdout)
        access = (f"--kubeconfig={KUBECONFIG}", f"--cache-dir={FOLDER}/kubectl")
        run("kubectl", *access, "apply", f"--filename={path}")

    def begin_rollout(self) -> list[Pod]:
        """Changes the pods' template. Returns the pods that are to be replaced."""
        old = self.pods()
        self.values.setdefault("controller", {})["podAnnotations"] = {"replaces": old[0].uid}
        self.upgrade()
        return old

    def wait_replaced(self, old: list[Pod]) -> None:
        """Waits until these pods are gone, and all new ones are ready."""

        def is_done() -> bool:
            self.expect_no_crash()
            is_ready = [pod.is_ready for pod in self.pods()] == [True] * self.size
            return is_ready and all(PODS[pod.uid].is_gone for pod in old)

        wait_until(f"{self.namespace} has {self.size} new pods that are ready", is_done, PATIENCE_S)

    def expect_orderly_ends(self, old: list[Pod]) -> None:
        """Fails unless each of these has ended by itself within its grace period."""
        for pod in (PODS[pod.uid] for pod in old):
            if pod.exit_code != 0:
                fail(f"an agent has not ended in an orderly way: {pod}\n{pod.said()[-2000:]}")
        self.expect_no_crash()

    def expect_no_crash(self) -> None:
        for pod in self.all_pods("alloy"):
            if pod.restarts:
                fail(f"an agent has crashed: {pod}\n{pod.said()[-2000:]}")

    def pods(self) -> list[Pod]:
        """Returns the agents that exist."""
        return [pod for pod in self.all_pods("alloy") if not pod.is_gone]

    def all_pods(self, application: str) -> list[Pod]:
        """Returns the pods of the workload or of a hook in the order of their creation, also those that are gone."""
        return [
            pod
            for pod in list(PODS.values())
            if pod.namespace == self.namespace and pod.application == application
        ]

    def add_service(self, name: str, port: int, addresses: tuple[str, ...] = (HUB,)) -> None:
        """Adds a Service for a server of the test."""
        ports = [{"name": "http", "port": port}]
        create(
            f"/api/v1/namespaces/{self.namespace}/services",
            {"metadata": {"name": name}, "spec": {"ports": ports}},
        )
        create(
            f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices",
            {
                "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
                "addressType": "IPv4",
                "ports": ports,
                "endpoints": [
                    {"addresses": [address], "conditions": {"ready": True}} for address in addresses
                ],
            },
        )

    def arguments(self) -> list[str]:
        """Writes the values. Returns the arguments of `helm install` and `helm upgrade`."""
        own = FOLDER / f"{self.namespace}-values.json"
        own.write_text(json.dumps(self.values))
        example = self.chart / f"ci/{self.example}-values.yaml"
        return [str(self.chart), f"--values={example}", f"--values={own}"]

    def helm(self, command: str, *arguments: str) -> None:
        if error := self.try_helm(command, *arguments):
            fail(f"helm {command} in {self.namespace}: {error}")

    def try_helm(self, command: str, *arguments: str) -> str:
        """Returns what Helm says if it fails, and otherwise nothing."""
        ran = self.run_helm(command, *arguments)
        return f"{ran.returncode} {ran.stderr[-2000:]}" if ran.returncode else ""

    def notes(self) -> str:
        return self.run_helm("status").stdout.partition("NOTES:")[2]

    def run_helm(self, command: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        homes = {f"HELM_{kind}_HOME": f"{scratch()}/helm" for kind in ("CACHE", "CONFIG", "DATA")}
        return subprocess.run(
            [need(self.program), command, "alloy", f"--namespace={self.namespace}", *arguments],
            env=os.environ
            | homes
            | {"KUBECONFIG": str(KUBECONFIG), "KUBECACHEDIR": f"{scratch()}/helm"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
