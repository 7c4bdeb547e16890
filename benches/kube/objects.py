"""Pods and the objects of their services, each with its key in etcd."""

import hashlib
import ipaddress
import uuid
from collections.abc import Sequence
from typing import Any

from lib.kubernetes import Json

Entry = tuple[str, Json]
REPLICAS, SERVICES_PER_NAMESPACE = 20, 25
# More pods would exceed the 2 GiB that etcd stores by default.
PODS_MAX = 200_000
# The address of pod 0. All pods are on loopback.
FIRST_ADDRESS = int(ipaddress.IPv4Address("127.16.0.1"))
SCRAPED_PORTS = {"metrics": 9100, "mesh-metrics": 9101}
PORTS = {"http": 8080, **SCRAPED_PORTS}
CONTAINERS = {"server": ["http", "metrics"], "mesh": ["mesh-metrics"]}
CONDITIONS = ("Initialized", "Ready", "ContainersReady", "PodScheduled")
# This namespace has only service 0.
SMALL_NAMESPACE = "small"
GROUP, TIME = "monitoring.coreos.com", "2026-01-01T00:00:00Z"
MONITOR_DEFINITION = {
    "metadata": {"name": f"servicemonitors.{GROUP}"},
    "spec": {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"plural": "servicemonitors", "kind": "ServiceMonitor"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {
                    "openAPIV3Schema": {
                        "type": "object",
                        "x-kubernetes-preserve-unknown-fields": True,
                    }
                },
            }
        ],
    },
}


class Service:
    """A service, and the numbers of its current pods."""

    def __init__(self, number: int) -> None:
        self.name = f"shop-{number}"
        self.namespace = f"tenant-{number // SERVICES_PER_NAMESPACE}" if number else SMALL_NAMESPACE
        self.pods = list(range(number * REPLICAS, (number + 1) * REPLICAS))
        self.selector = {"app.kubernetes.io/name": self.name}
        self.revision = digest(self.name)[:10]

    def service(self) -> Entry:
        spec = {"clusterIP": "None", "selector": self.selector, "ports": ports()}
        return self.entry("services/specs", "v1", "Service", self.name, {"spec": spec})

    def monitor(self) -> Entry:
        spec = {
            "selector": {"matchLabels": self.selector},
            "endpoints": [{"port": name} for name in SCRAPED_PORTS],
        }
        return self.entry(
            f"{GROUP}/servicemonitors", f"{GROUP}/v1", "ServiceMonitor", self.name, {"spec": spec}
        )

    def endpoints(self, role: str) -> Entry:
        """Returns the Endpoints or the EndpointSlice."""
        if role == "endpoints":
            addresses = [{"ip": address(pod), **self.reference(pod)} for pod in self.pods]
            body: Json = {"subsets": [{"addresses": addresses, "ports": ports()}]}
            return self.entry("services/endpoints", "v1", "Endpoints", self.name, body)
        conditions = {"ready": True, "serving": True, "terminating": False}
        members = [
            {"addresses": [address(pod)], "conditions": conditions, **self.reference(pod)}
            for pod in self.pods
        ]
        body = {"addressType": "IPv4", "endpoints": members, "ports": ports()}
        key, body = self.entry(
            "endpointslices", "discovery.k8s.io/v1", "EndpointSlice", self.name, body
        )
        body["metadata"]["labels"]["kubernetes.io/service-name"] = self.name
        return key, body

    def pending_pod(self, pod: int) -> Entry:
        spec = {
            "nodeName": node(pod),
            "serviceAccountName": self.name,
            "containers": [self.container(name, names) for name, names in CONTAINERS.items()],
            "volumes": [{"name": "settings", "configMap": {"name": self.name}}],
        }
        key, body = self.entry(
            "pods", "v1", "Pod", self.pod_name(pod), {"spec": spec, "status": {"phase": "Pending"}}
        )
        metadata, owner = body["metadata"], f"{self.name}-{self.revision}"
        metadata["labels"] |= {
            "app.kubernetes.io/component": "backend",
            "app.kubernetes.io/instance": f"{self.name}-live",
            "app.kubernetes.io/part-of": self.namespace,
            "app.kubernetes.io/version": "2.7.1",
            "environment": "production",
            "pod-template-hash": self.revision,
        }
        metadata["annotations"] = {
            "checksum/settings": digest(owner),
            "kubectl.kubernetes.io/default-container": "server",
            "kubectl.kubernetes.io/restartedAt": TIME,
        }
        metadata["ownerReferences"] = [
            {
                "apiVersion": "apps/v1",
                "kind": "ReplicaSet",
                "name": owner,
                "uid": uid(owner),
                "controller": True,
            }
        ]
        metadata["managedFields"] = [managed("kube-controller-manager", body)]
        return key, body

    def running_pod(self, pod: int) -> Entry:
        key, body = self.pending_pod(pod)
        body["status"] = {
            "phase": "Running",
            "podIP": address(pod),
            "hostIP": f"127.8.{pod % 1000 // 250}.{pod % 250 + 1}",
            "startTime": TIME,
            "conditions": [
                {"type": name, "status": "True", "lastTransitionTime": TIME} for name in CONDITIONS
            ],
            "containerStatuses": [self.container_status(name, pod) for name in CONTAINERS],
        }
        body["metadata"]["managedFields"].append(managed("kubelet", {"status": body["status"]}))
        return key, body

    def container(self, name: str, port_names: Sequence[str]) -> Json:
        return {
            "name": name,
            "image": f"{self.name}/{name}:2.7.1",
            "ports": [{"name": port, "containerPort": PORTS[port]} for port in port_names],
            "env": [{"name": "SERVICE_NAME", "value": self.name}],
            "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}},
            "volumeMounts": [{"name": "settings", "mountPath": "/etc/settings"}],
        }

    def container_status(self, name: str, pod: int) -> Json:
        return {
            "name": name,
            "ready": True,
            "state": {"running": {"startedAt": TIME}},
            "image": f"{self.name}/{name}:2.7.1",
            "imageID": f"sha256:{digest(self.name + name)}",
            "containerID": f"containerd://{digest(f'{name}{pod}')}",
        }

    def reference(self, pod: int) -> Json:
        name = self.pod_name(pod)
        target = {
            "kind": "Pod",
            "namespace": self.namespace,
            "name": name,
            "uid": uid("Pod" + name),
        }
        return {"nodeName": node(pod), "targetRef": target}

    def pod_name(self, pod: int) -> str:
        return f"{self.name}-{self.revision}-{pod:05x}"

    def entry(self, folder: str, version: str, kind: str, name: str, body: Json) -> Entry:
        metadata = {
            "name": name,
            "namespace": self.namespace,
            "uid": uid(kind + name),
            "creationTimestamp": TIME,
            "labels": dict(self.selector),
        }
        key = f"/registry/{folder}/{self.namespace}/{name}"
        return key, {"apiVersion": version, "kind": kind, "metadata": metadata, **body}


def managed(manager: str, body: Json) -> Json:
    """Returns an entry of `managedFields`. These make up a large part of a real pod."""
    return {
        "manager": manager,
        "operation": "Update",
        "apiVersion": "v1",
        "time": TIME,
        "fieldsType": "FieldsV1",
        "fieldsV1": fields(body),
    }


def fields(value: Any) -> Json:
    if isinstance(value, list):
        return {f"i:{index}": fields(item) for index, item in enumerate(value)}
    if isinstance(value, dict):
        return {f"f:{name}": fields(item) for name, item in value.items()}
    return {}


def ports() -> list[Json]:
    return [{"name": name, "port": port, "protocol": "TCP"} for name, port in PORTS.items()]


def address(pod: int) -> str:
    return str(ipaddress.IPv4Address(FIRST_ADDRESS + pod))


def node(pod: int) -> str:
    return f"worker-{pod % 1000}"


def uid(text: str) -> str:
    return str(uuid.UUID(digest(text)[:32]))


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()
