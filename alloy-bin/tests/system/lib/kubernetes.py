"""A Kubernetes API: etcd, an API server, and objects for it. The test does what a kubelet would do, unless `cluster` adds nodes."""

import json
import ssl
import urllib.error
import urllib.request
from collections.abc import Iterator, Sequence
from typing import Any

from .programs import FOLDER, PATIENCE_S, Program, fail, run, start, wait_until
from .servers import make_certificate

Json = dict[str, Any]
NEEDS = ("kube-apiserver", "etcd")
TOKEN = "a-token-of-the-test"
CERTIFICATE = FOLDER / "api.crt"
# The test asks at 127.0.0.1, agents at this address, so that they can be kept out alone.
HOST = "127.0.0.9"
SHOP, SLICES = "/api/v1/namespaces/shop", "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
# How agents get to the API server, as arguments of components.
BY_HAND = f'api_server = "https://{HOST}:6443"; bearer_token_file = "{FOLDER}/token"; tls_config {{ ca_file = "{CERTIFICATE}" }}'
BY_FILE = f'kubeconfig_file = "{FOLDER}/kubeconfig"'
ETCD = Program(
    "etcd",
    ["etcd", f"--data-dir={FOLDER}/etcd", "--unsafe-no-fsync", "--log-level=error"],
    2379,
    "/health",
)
SERVER = Program(
    "kube-apiserver",
    [
        "kube-apiserver",
        "--etcd-servers=http://127.0.0.1:2379",
        "--bind-address=0.0.0.0",
        f"--tls-cert-file={CERTIFICATE}",
        f"--tls-private-key-file={FOLDER}/api.key",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={FOLDER}/api.key",
        f"--service-account-signing-key-file={FOLDER}/api.key",
        f"--token-auth-file={FOLDER}/tokens.csv",
        "--service-cluster-ip-range=10.0.0.0/16",
        "--kubelet-preferred-address-types=InternalIP",
        "--event-ttl=1h",
    ],
)
WITHOUT_NODES = (
    "--advertise-address=10.0.0.9",
    "--authorization-mode=AlwaysAllow",
    "--disable-admission-plugins=ServiceAccount",
)


def start_api(host: str = HOST, flags: Sequence[str] = WITHOUT_NODES) -> None:
    """Starts etcd and the API server, and writes a kubeconfig that names this host."""
    prepare_api(host, flags)
    start_server()


def prepare_api(host: str = HOST, flags: Sequence[str] = WITHOUT_NODES) -> None:
    """Does the same, but leaves the start of the API server to `start_server`."""
    SERVER.command = [*SERVER.command, *flags]
    # Pods reach the API server at the first address of the Services' range.
    make_certificate(CERTIFICATE, f"IP:127.0.0.1,IP:{host},IP:10.0.0.1")
    (FOLDER / "tokens.csv").write_text(f'{TOKEN},test,1,"system:masters"\n')
    (FOLDER / "token").write_text(TOKEN + "\n")
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "a", "user": "b"}}],
        "clusters": [
            {
                "name": "a",
                "cluster": {"server": f"https://{host}:6443", "certificate-authority": "api.crt"},
            }
        ],
        "users": [{"name": "b", "user": {"tokenFile": "token"}}],
    }
    (FOLDER / "kubeconfig").write_text(json.dumps(kubeconfig))
    start(ETCD)


def start_server(patience_s: float = PATIENCE_S) -> None:
    SERVER.launch()
    wait_until(
        "the API server is ready",
        lambda: SERVER.is_alive() and request("GET", "/readyz", is_sure=False) == "ok",
        patience_s,
    )


def restart_server() -> None:
    SERVER.kill()
    start_server()


def request(method: str, path: str, body: Json | None = None, is_sure: bool = True) -> Any:
    """Returns the answer of the API server. Without `is_sure`, it may refuse."""
    try:
        with send(method, path, body) as answer:
            text = answer.read().decode()
    except urllib.error.HTTPError as error:
        return fail(f"{method} {path}: {error.code} {error.read()[:300]!r}") if is_sure else None
    return json.loads(text) if text.startswith("{") else text


def watch(path: str) -> Iterator[tuple[str, Json]]:
    """Yields the objects at this path and all their changes, each with the type of its event."""
    with send("GET", f"{path}?watch=true", timeout_s=None) as answer:
        for line in answer:
            event = json.loads(line)
            yield event["type"], event["object"]


def send(method: str, path: str, body: Json | None = None, timeout_s: float | None = 60) -> Any:
    """Sends a request, and returns the open answer."""
    headers = {
        "Authorization": f"Bearer {TOKEN}",
        "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
    }
    question = urllib.request.Request(
        f"https://127.0.0.1:6443{path}",
        json.dumps(body).encode() if body else None,
        headers,
        method=method,
    )
    return urllib.request.urlopen(
        question, timeout=timeout_s, context=ssl._create_unverified_context()
    )


def create(path: str, body: Json, status: Json | None = None) -> Any:
    """Makes an object, and sets the status that nobody else would set. Returns the object."""
    made = request("POST", path, body)
    return (
        request("PATCH", f"{path}/{body['metadata']['name']}/status", {"status": status})
        if status
        else made
    )


def forget() -> None:
    """Has etcd forget what was before now: no watch can go on where it was."""

    def ask(path: str, body: Json) -> Any:
        with urllib.request.urlopen(
            f"http://127.0.0.1:2379{path}", json.dumps(body).encode(), timeout=20
        ) as answer:
            return json.load(answer)

    ask(
        "/v3/kv/compaction",
        {"revision": ask("/v3/kv/range", {"key": "AA=="})["header"]["revision"]},
    )


def keep_out(action: str = "-I") -> None:
    """Refuses new connections of agents, until this is taken back by the action -D."""
    run(
        "iptables",
        action,
        "INPUT",
        "-d",
        HOST,
        "-p",
        "tcp",
        "-j",
        "REJECT",
        "--reject-with",
        "tcp-reset",
    )


def freeze() -> None:
    """What is connected goes nowhere any more, without anybody being told."""
    for connection in run("ss", "-Htn", "src", HOST).splitlines():
        run(
            "iptables",
            "-I",
            "INPUT",
            "-s",
            HOST,
            "-p",
            "tcp",
            "--dport",
            connection.rpartition(":")[2].strip(),
            "-j",
            "DROP",
        )


def node(name: str, number: int) -> tuple[Json, Json]:
    """Returns a node and its status."""
    addresses = [("InternalIP", "127.0.0.1"), ("InternalIP", "10.9.9.9"), ("Hostname", name)]
    metadata = {
        "name": name,
        "labels": {"kubernetes.io/hostname": name, "zone/a.b": f"z{number}"},
        "annotations": {"note": 'a "quoted" one'},
    }
    return (
        {"metadata": metadata, "spec": {"providerID": f"test://{name}"}},
        {
            "addresses": [{"type": kind, "address": address} for kind, address in addresses],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        },
    )


def pod(
    name: str, number: int, node_name: str, is_ready: bool = True, ip: str = ""
) -> tuple[Json, Json]:
    """Returns a pod and its status. It has two containers, one of them with two ports, and one that runs before."""
    ip = ip or address(number)
    containers = [
        {
            "name": "web",
            "image": "web:1",
            "ports": [
                {"name": "http", "containerPort": 8080},
                {"containerPort": 9090, "protocol": "UDP"},
            ],
        },
        {"name": "side", "image": "side:2"},
    ]
    owner = {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "name": "web-abc",
        "uid": "1-2",
        "controller": True,
    }
    body = {
        "metadata": {
            "name": name,
            "labels": {"app": "web", "app.kubernetes.io/x-y": "1"},
            "annotations": {"prometheus.io/scrape": "true"},
            "ownerReferences": [owner],
        },
        "spec": {
            "nodeName": node_name,
            "containers": containers,
            "initContainers": [
                {"name": "first", "image": "init:3", "ports": [{"containerPort": 7070}]}
            ],
        },
    }
    states = {
        container: {
            "name": container,
            "containerID": f"containerd://{container}{number}",
            "image": "x",
            "imageID": "y",
            "ready": True,
            "restartCount": 0,
            "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
        }
        for container in ("web", "side", "first")
    }
    status = {
        "phase": "Running",
        "podIP": ip,
        "podIPs": [{"ip": ip}],
        "hostIP": "10.9.9.9",
        "hostIPs": [{"ip": "10.9.9.9"}],
        "conditions": [
            {"type": "PodScheduled", "status": "True"},
            {"type": "Ready", "status": str(is_ready)},
        ],
        "startTime": "2026-01-02T03:04:05Z",
        "containerStatuses": [states["web"], states["side"]],
        "initContainerStatuses": [states["first"]],
    }
    return body, status


def address(number: int) -> str:
    return f"10.20.0.{number + 1}"


def write_endpoints(method: str, *numbers: int) -> None:
    """Writes the endpoints of the service `web` in both forms that the API has: these pods, of which the third is not ready, and an address without one."""
    pods = {
        number: {
            "nodeName": f"node-{number % 2 + 1}",
            "targetRef": {"kind": "Pod", "namespace": "shop", "name": f"web-{number}"},
        }
        for number in numbers
    }
    addresses = {
        is_ready: [
            {"ip": address(number), **pods[number]}
            for number in numbers
            if (number != 3) == is_ready
        ]
        for is_ready in (True, False)
    }
    ports, extra = [{"name": "http", "port": 8080, "protocol": "TCP"}], "10.77.0.1"
    endpoints = {
        "metadata": {"name": "web", "labels": {"app": "web"}},
        "subsets": [
            {
                "addresses": [*addresses[True], {"ip": extra, "hostname": "extra"}],
                "notReadyAddresses": addresses[False],
                "ports": ports,
            }
        ],
    }
    members: list[Json] = [
        {
            "addresses": [address(number)],
            "conditions": {"ready": number != 3, "serving": True, "terminating": False},
            "zone": "z",
            **pods[number],
        }
        for number in numbers
    ]
    slices = {
        "addressType": "IPv4",
        "metadata": {"name": "web-xyz", "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{**ports[0], "appProtocol": "http"}],
        "endpoints": [*members, {"addresses": [extra], "hostname": "extra"}],
    }
    for path, name, body in ((f"{SHOP}/endpoints", "web", endpoints), (SLICES, "web-xyz", slices)):
        request(method, path if method == "POST" else f"{path}/{name}", body)
