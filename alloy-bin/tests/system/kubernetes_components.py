#!/usr/bin/env python3
"""Components that read objects of a real Kubernetes API, while these come, change and go, and the API server is away.

Values of a Secret and a ConfigMap are arguments of other components. Logs over OTLP get the attributes of the pod that they come from, by
otelcol.processor.k8sattributes and the detector kubernetes_node. otelcol.exporter.loadbalancing has the endpoints of a service, with what a pod has of
its account. `.ci/build` makes the API server.

A second server refuses all components that ask the API. None of them keeps a member of a cluster unready.
"""

import base64
import http.client
import json
import pathlib
import re
import shutil

from lib import FOLDER, Agent, cluster, fail, main, run, say, start, wait_until
from lib.kubernetes import (
    BY_FILE,
    BY_HAND,
    CERTIFICATE,
    HOST,
    NEEDS,
    SERVER,
    SLICES,
    TOKEN,
    Json,
    create,
    node,
    pod,
    request,
    start_api,
)
from lib.otlp import items, message, plain
from lib.servers import Quiet, serve

VALUES = Agent(
    "values",
    f"""
remote.kubernetes.secret "store" {{ namespace = "values"; name = "store"; poll_frequency = "1s"; client {{ {BY_FILE} }} }}
remote.kubernetes.configmap "store" {{ namespace = "values"; name = "store"; poll_frequency = "1s"; client {{ {BY_FILE} }} }}
prometheus.exporter.static "store" {{
  text = string.format(
    "values{{public=%q,hidden=%q}} 1\\n",
    remote.kubernetes.configmap.store.data["label"],
    convert.nonsensitive(remote.kubernetes.secret.store.data["label"]),
  )
}}
prometheus.remote_write "store" {{
  endpoint {{ url = "http://127.0.0.1:1/"; bearer_token = remote.kubernetes.secret.store.data["label"] }}
}}
""",
)
NAMES = [
    "k8s.namespace.name",
    "k8s.pod.name",
    "k8s.pod.uid",
    "k8s.pod.ip",
    "k8s.pod.start_time",
    "k8s.node.name",
    "k8s.node.uid",
    "k8s.replicaset.name",
    "k8s.replicaset.uid",
    "k8s.deployment.name",
    "k8s.deployment.uid",
    "k8s.cluster.uid",
    "k8s.container.name",
    "container.id",
    "container.image.name",
    "container.image.tag",
    "service.name",
    "service.instance.id",
]
ONE = Agent(
    "attributes",
    f"""
otelcol.receiver.otlp "in" {{ http {{ endpoint = "127.0.0.1:4318" }}; output {{ logs = [otelcol.processor.k8sattributes.pods.input] }} }}
otelcol.processor.k8sattributes "pods" {{
  pod_delete_grace_period = "5s"
  client {{ {BY_HAND} }}
  extract {{
    metadata = {json.dumps(NAMES)}
    label {{ key_regex = "app(.*)"; tag_name = "label$1" }}
    label {{ from = "namespace"; key = "team"; tag_name = "team" }}
    annotation {{ from = "node"; key = "note"; tag_name = "note" }}
  }}
  pod_association {{ source {{ from = "resource_attribute"; name = "k8s.pod.uid" }} }}
  pod_association {{
    source {{ from = "resource_attribute"; name = "k8s.pod.name" }}
    source {{ from = "resource_attribute"; name = "k8s.namespace.name" }}
  }}
  pod_association {{ source {{ from = "connection" }} }}
  output {{ logs = [otelcol.processor.resourcedetection.node.input] }}
}}
otelcol.processor.resourcedetection "node" {{
  detectors = ["kubernetes_node"]; override = false; kubernetes_node {{ client {{ {BY_HAND} }} }}
  output {{ logs = [otelcol.exporter.file.out.input] }}
}}
otelcol.exporter.file "out" {{ path = "{FOLDER}/lines" }}
otelcol.exporter.loadbalancing "all" {{
  resolver {{ kubernetes {{ service = "web.shop" }} }}
  protocol {{ otlp {{ client {{ tls {{ insecure = true }} }} }} }}
}}
""",
    environment={
        "K8S_NODE_NAME": "n1",
        "KUBERNETES_SERVICE_HOST": HOST,
        "KUBERNETES_SERVICE_PORT": "6443",
    },
)
SHARED = "forward_to = []; clustering { enabled = true }"
RULER = f'address = "https://127.0.0.1:6444"; tls_config {{ ca_file = "{CERTIFICATE}" }}'
# The arguments of the components that run although the API refuses them.
REFUSED = {
    "discovery.kubernetes": 'role = "pod"',
    "loki.rules.kubernetes": RULER,
    "loki.source.kubernetes": f"targets = discovery.kubernetes.refused.targets; {SHARED}",
    "loki.source.kubernetes_events": SHARED,
    "loki.source.podlogs": SHARED,
    "mimir.rules.kubernetes": RULER,
    "otelcol.exporter.loadbalancing": 'resolver { kubernetes { service = "web" } }; protocol { otlp { client { } } }',
    "otelcol.processor.k8sattributes": "output { }",
    "otelcol.processor.resourcedetection": 'detectors = ["kubernetes_node"]; output { }',
    "prometheus.operator.podmonitors": SHARED,
    "prometheus.operator.probes": SHARED,
    "prometheus.operator.scrapeconfigs": SHARED,
    "prometheus.operator.servicemonitors": SHARED,
}
# The source has no targets, so it asks nothing. The exporter tells of a refusal in the log.
HEALTHY = {"loki.source.kubernetes", "otelcol.exporter.loadbalancing"}
# These components have no value without an answer, so a refusal ends the start.
REMOTE = ("remote.kubernetes.configmap", "remote.kubernetes.secret")
# The server grants pods and their monitors in the namespace `open`.
PARTLY_REFUSED = f"""
discovery.kubernetes "partly" {{ role = "pod"; namespaces {{ names = ["closed", "open"] }} }}
prometheus.operator.podmonitors "partly" {{ namespaces = ["closed", "open"]; {SHARED} }}
"""
GRANTED = {
    "/api/v1/namespaces/open/pods": {
        "metadata": {"namespace": "open", "name": "web"},
        "spec": {"containers": [{"name": "web", "ports": [{"name": "web", "containerPort": 1}]}]},
        "status": {"phase": "Running", "podIP": "127.0.0.1"},
    },
    "/apis/monitoring.coreos.com/v1/namespaces/open/podmonitors": {
        "metadata": {"namespace": "open", "name": "web"},
        "spec": {
            "selector": {},
            "namespaceSelector": {"matchNames": ["closed", "open"]},
            "podMetricsEndpoints": [{"port": "web"}],
        },
    },
}


class Refusing(Quiet):
    """An API server that refuses all but `GRANTED`."""

    status = 403

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if path not in GRANTED:
            self.answer(self.status, b'{"message": "the test refuses"}')
        else:
            listed = json.dumps({"items": [GRANTED[path]]}).encode()
            self.answer(200, b"" if "watch=true" in query else listed)


def test() -> None:
    start_api()
    check_values()
    # What a pod has of its account.
    account = pathlib.Path("/run/secrets/kubernetes.io/serviceaccount")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    account.mkdir(parents=True)
    for name, text in (("token", TOKEN), ("namespace", "shop")):
        (account / name).write_text(text)
    shutil.copy(CERTIFICATE, account / "ca.crt")
    check_attributes()
    pages = (pathlib.Path(__file__).parents[3] / "docs/components").glob("*.md")
    named = {page.stem for page in pages if re.search("kubernetes|k8s|operator|podlogs", page.stem)}
    if missing := named - {*REFUSED, *REMOTE}:
        fail(f"no refusal is tried on {missing}")
    serve(Refusing, 6444, certificate=CERTIFICATE)
    for status in (403, 404):
        check_refusal(status)


def check_refusal(status: int) -> None:
    Refusing.status = status
    environment = {
        "K8S_NODE_NAME": "n1",
        "KUBERNETES_SERVICE_HOST": "127.0.0.1",
        "KUBERNETES_SERVICE_PORT": "6444",
    }
    config = "".join(f'{name} "refused" {{ {body} }}\n' for name, body in REFUSED.items())
    (member,) = cluster([f"refused-{status}"], config + PARTLY_REFUSED)
    member.environment = environment
    start(member)
    # A member that waits in vain says so, and is ready only then.
    if "discovery has not answered" in member.said():
        fail(f"a member has waited after the answer {status}")
    wait_until(
        "the health names each component that is refused",
        lambda: all(f"{name}.refused" in member.trouble() for name in set(REFUSED) - HEALTHY),
    )
    wait_until(
        "the namespace that is granted has its targets",
        lambda: (
            member.total("prometheus_sd_discovered_targets", "partly") == 1
            and member.total("prometheus_scrape_targets_gauge", "partly") == 1
        ),
    )
    member.stop()
    for name in REMOTE:
        config = f'{name} "refused" {{ namespace = "closed"; name = "store" }}'
        agent = Agent(f"{name}-{status}", config, environment=environment)
        agent.launch()
        if agent.process().wait(60) == 0 or "the test refuses" not in agent.said():
            fail(f"{name} does not tell of the answer {status}")
    say(f"the answer {status} keeps no member unready")


def check_values() -> None:
    create("/api/v1/namespaces", {"metadata": {"name": "values"}})
    create(
        "/api/v1/namespaces/values/configmaps",
        {"metadata": {"name": "store"}, "data": {"label": "public-1"}},
    )
    make_secret("hidden-1")
    start(VALUES)
    wait_labels("public-1", "hidden-1")
    request("PATCH", "/api/v1/namespaces/values/configmaps/store", {"data": {"label": "public-2"}})
    request(
        "PATCH", "/api/v1/namespaces/values/secrets/store", {"data": {"label": encoded("hidden-2")}}
    )
    wait_labels("public-2", "hidden-2")
    say("a changed Secret and ConfigMap are in use")
    request("DELETE", "/api/v1/namespaces/values/secrets/store")
    wait_until("a Secret that is gone is missed", lambda: "not found" in VALUES.trouble())
    wait_labels("public-2", "hidden-2")
    make_secret("hidden-3")
    wait_labels("public-2", "hidden-3")
    say("the last good values stay while a Secret is away")


def make_secret(label: str) -> None:
    create(
        "/api/v1/namespaces/values/secrets",
        {"metadata": {"name": "store"}, "data": {"label": encoded(label), "other": "/+8="}},
    )


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def wait_labels(*wanted: str) -> None:
    """The values are arguments of another component."""
    wait_until(
        f"the labels are {wanted}",
        lambda: all(
            f'"{text}"' in VALUES.page("prometheus.exporter.static.store") for text in wanted
        ),
    )


def check_attributes() -> None:
    create("/api/v1/namespaces", {"metadata": {"name": "shop", "labels": {"team": "red"}}})
    system = wait_until(
        "the namespace of the system is there",
        lambda: request("GET", "/api/v1/namespaces/kube-system", is_sure=False),
    )
    machine = create("/api/v1/nodes", *node("n1", 1))
    template = {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "web", "image": "web:1"}]},
    }
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    deployment = create(
        "/apis/apps/v1/namespaces/shop/deployments", {"metadata": {"name": "web"}, "spec": spec}
    )
    owner = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "name": "web",
        "uid": deployment["metadata"]["uid"],
        "controller": True,
    }
    replicas = create(
        "/apis/apps/v1/namespaces/shop/replicasets",
        {"metadata": {"name": "web-abc", "ownerReferences": [owner]}, "spec": spec},
    )

    def make_pod(number: int) -> Json:
        """Creates a pod with the address 127.0.1.NUMBER, from which a client can send. Returns the attributes that its lines must get."""
        body, status = pod(f"web-abc-{number}", number, "n1", ip=f"127.0.1.{number}")
        body["metadata"]["ownerReferences"][0]["uid"] = replicas["metadata"]["uid"]
        made = create("/api/v1/namespaces/shop/pods", body, status)["metadata"]
        return {
            "k8s.namespace.name": "shop",
            "k8s.pod.name": f"web-abc-{number}",
            "k8s.pod.uid": made["uid"],
            "k8s.pod.ip": f"127.0.1.{number}",
            "k8s.pod.start_time": made["creationTimestamp"],
            "k8s.node.name": "n1",
            "k8s.node.uid": machine["metadata"]["uid"],
            "k8s.replicaset.name": "web-abc",
            "k8s.replicaset.uid": replicas["metadata"]["uid"],
            "k8s.deployment.name": "web",
            "k8s.deployment.uid": deployment["metadata"]["uid"],
            "k8s.cluster.uid": system["metadata"]["uid"],
            "label": "web",
            "label.kubernetes.io/x-y": "1",
            "team": "red",
            "note": 'a "quoted" one',
        }

    first = make_pod(1)
    members = [
        {"addresses": [f"10.20.0.{number}"], "conditions": {"ready": number != 3}}
        for number in (1, 2, 3)
    ]
    create(
        SLICES,
        {
            "addressType": "IPv4",
            "metadata": {"name": "web-x", "labels": {"kubernetes.io/service-name": "web"}},
            "ports": [{"port": 4317}],
            "endpoints": members,
        },
    )
    start(ONE)
    wait_until(
        "two endpoints are known", lambda: ONE.total("otelcol_loadbalancer_num_backends") == 2
    )
    request("PATCH", f"{SLICES}/web-x", {"endpoints": members[:1]})
    wait_until("one endpoint is left", lambda: ONE.total("otelcol_loadbalancer_num_backends") == 1)

    by_id = {"k8s.pod.uid": first["k8s.pod.uid"]}
    named = {
        "k8s.pod.name": "web-abc-1",
        "k8s.namespace.name": "shop",
        "k8s.container.name": "side",
    }
    expect("by the address of the connection", {}, 1, first)
    expect("by the ID of the pod", by_id, 0, first)
    expect(
        "a container by the names",
        named,
        0,
        first
        | named
        | {"container.id": "side1", "container.image.name": "side", "container.image.tag": "2"},
    )
    expect(
        "what is there stays",
        by_id | {"k8s.node.name": "mine"},
        0,
        first | {"k8s.node.name": "mine"},
    )
    if (stranger := seen({}, 9)) != {
        "k8s.pod.ip": "127.0.1.9",
        "k8s.node.name": "n1",
        "k8s.node.uid": first["k8s.node.uid"],
    }:
        fail(f"a stranger has {stranger}")
    second = make_pod(2)
    wait_until("the second pod is known", lambda: "k8s.pod.uid" in seen({}, 2))
    expect("a pod that came later", {}, 2, second)
    request("DELETE", "/api/v1/namespaces/shop/pods/web-abc-2", {"gracePeriodSeconds": 0})
    wait_until("the deleted pod is forgotten", lambda: "k8s.pod.uid" not in seen({}, 2))
    SERVER.kill()
    expect("without the API server", {}, 1, first)


def seen(resource: Json, client: int) -> Json:
    """Sends a line from the address of this pod, or from another one, and returns the attributes with which it arrives."""
    before = len(list(items(FOLDER / "lines", "logs")))
    connection = http.client.HTTPConnection(
        "127.0.0.1",
        4318,
        timeout=60,
        source_address=(f"127.0.1.{client}" if client else "127.0.0.1", 0),
    )
    connection.request(
        "POST",
        "/v1/logs",
        json.dumps(message("logs", resource, [{}])),
        {"Content-Type": "application/json"},
    )
    if (status := connection.getresponse().status) != 200:
        fail(f"a line is answered with {status}")
    connection.close()
    resource, _, _ = wait_until(
        "the line has arrived", lambda: list(items(FOLDER / "lines", "logs"))[before:]
    )[0]
    return plain(resource.get("attributes", []))


def expect(what: str, resource: Json, client: int, wanted: Json) -> None:
    found = seen(resource, client)
    if different := {
        name: (text, found.get(name)) for name, text in wanted.items() if found.get(name) != text
    }:
        fail(f"{what}: expected and seen are {different}; all: {found}")
    say(f"{what}: {len(wanted)} attributes are right")


if __name__ == "__main__":
    main(test, "OK: values, attributes and endpoints are those of the API server.", NEEDS)
