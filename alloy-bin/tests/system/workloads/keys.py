"""The keys of the StatefulSet's members, and an agent in another namespace that tries to join them."""

import base64
import functools
import pathlib
import re
import shlex
from collections.abc import Callable

from cluster.control_plane import KUBECONFIG
from cluster.pods import PODS, Pod
from cluster.release import PATIENCE_S
from lib import FOLDER, fail, run, wait_until
from lib.kubernetes import create, request

from .statefulset import PIPELINES, STATIC_TARGETS, StatefulSet, get, peers

NAMESPACE = "/api/v1/namespaces/strangers"


def test_new_installation() -> None:
    """A release with default values refuses an agent of another namespace, also after an upgrade and a rollback."""
    release = StatefulSet()
    release.install()
    release.begin()
    key = generated_key(release) or fail("helm install has generated no key")
    expect_stranger_refused(release, "my-alloy-cluster")
    release.wait_replaced(release.begin_rollout())
    release.wait_members_agree()
    old = release.pods()
    release.helm("rollback", "1")
    release.wait_replaced(old)
    release.wait_members_agree()
    release.helm("test")
    if generated_key(release) != key:
        fail("the key has changed")
    release.end("a stranger, an upgrade and a rollback").expect_complete()

    # This shows that nothing but the key has kept the stranger out.
    start_stranger(release, "guest", "my-alloy-cluster", key)
    wait_until(
        "an agent with the key has joined",
        lambda: all("guest" in peers(pod) for pod in release.pods()),
    )
    release.say("the same agent joins if it has the key")


def test_switch(released_chart: pathlib.Path) -> None:
    """A release of the last version keeps its key and stays one cluster, whichever tool deploys it. Then its Secret is deleted."""
    release = StatefulSet()
    # The released agent is built without the components for Kubernetes.
    release.configure(STATIC_TARGETS + PIPELINES)
    del release.values["image"]
    chart, release.chart = release.chart, released_chart
    release.install()
    key = generated_key(release) or fail("helm install has generated no key")

    def expect_one_cluster(what: str, deploy: Callable[[], None]) -> None:
        release.begin()
        old = release.pods()
        deploy()
        release.wait_replaced(old)
        release.wait_members_agree()
        release.end(what).expect_complete()
        if any("another key" in pod.said() for pod in release.all_pods("alloy")):
            fail(f"{what}: a member has refused another one")
        if generated_key(release) != key:
            fail(f"{what}: the key has changed")

    release.chart = chart
    expect_one_cluster("an upgrade", release.upgrade)
    # A changed annotation replaces the pods, so that old and new ones have to talk.
    release.values["controller"]["podAnnotations"] = {"tool": "kubectl"}
    expect_one_cluster("a switch to kubectl apply", release.apply_rendering)
    release.values["controller"]["podAnnotations"] = {"tool": "helm"}
    back = functools.partial(release.helm, "upgrade", *release.arguments(), "--force-conflicts")
    expect_one_cluster("a switch back to Helm", back)
    expect_loss_is_told(release, key)
    expect_one_cluster("a rollback", lambda: release.helm("rollback", "1", "--force-conflicts"))
    expect_stranger_refused(release, "my-alloy-cluster")


def expect_loss_is_told(release: StatefulSet, key: str) -> None:
    """Deletes the Secret, and restores it when the notes and all members have reported that."""
    secrets = f"/api/v1/namespaces/{release.namespace}/secrets"

    def wait_all_list(is_listed: bool) -> None:
        def is_so(pod: Pod) -> bool:
            return ("Cluster key lost" in get(pod, "/")) == is_listed

        what = f"all members {'list' if is_listed else 'no longer list'} the lost key"
        wait_until(what, lambda: all(map(is_so, release.pods())), PATIENCE_S)

    request("DELETE", f"{secrets}/alloy-member-keys")
    release.upgrade()
    if "WARNING: the Secret" not in release.notes():
        fail(f"the notes do not warn of the lost key: {release.notes()}")
    wait_all_list(True)
    create(secrets, {"metadata": {"name": "alloy-member-keys"}, "stringData": {"keys": key}})
    wait_all_list(False)
    release.say("the notes and the members have reported a deleted Secret")


def generated_key(release: StatefulSet) -> str:
    path = f"/api/v1/namespaces/{release.namespace}/secrets/alloy-member-keys"
    secret = request("GET", path, is_sure=False)
    return base64.b64decode(secret["data"]["keys"]).decode() if secret else ""


def add_keys_by_the_notes(release: StatefulSet) -> None:
    """Runs the commands that the notes of a release without keys print. The members must stay together."""
    steps = re.findall(r"^\d\. (.*)\n((?: +.*\n)*)", release.notes(), re.MULTILINE)
    if len(steps) != 4:
        fail(f"the notes have other steps: {steps}")
    for text, commands in steps:
        if named := re.search(r"keysSecret\.name=(\S+)", text):
            release.values["alloy"]["clustering"]["keysSecret"] = {"name": named[1]}
            old = release.pods()
            release.upgrade()
            release.wait_replaced(old)
        else:
            run_step(release, commands)
        release.wait_members_agree()
    for pod in release.pods():
        if refused_packets(pod):
            fail(f"{pod.name} has refused packets of other members")


def run_step(release: StatefulSet, commands: str) -> None:
    """Runs commands. Instead of sleeping, it waits until each member has read the Secret that they replace."""

    def changes() -> list[int]:
        return [pod.said().count("keys have changed") for pod in release.pods()]

    before = changes()
    settings = f"export KUBECONFIG={shlex.quote(str(KUBECONFIG))} KUBECACHEDIR={FOLDER}/kubectl"
    run("bash", "-eo", "pipefail", "-c", f"{settings}\nsleep() {{ :; }}\n{commands}")
    if " replace " in commands:
        wait_until(
            "all members have read the keys", lambda: changes() == [one + 1 for one in before]
        )


def expect_stranger_refused(release: StatefulSet, cluster: str) -> None:
    """Starts an agent that knows the cluster's name and its Service, but no key."""
    stranger = start_stranger(release, "stranger", cluster, "")
    wait_until("its packets are refused", lambda: any(map(refused_packets, release.pods())))
    release.scrapes.wait_scraped(3)
    if peers(stranger) != ["stranger"] or any("stranger" in peers(pod) for pod in release.pods()):
        fail(f"the stranger has joined: it sees {peers(stranger)}")
    release.say("a pod of another namespace is refused")


def refused_packets(pod: Pod) -> float:
    counts = re.findall(r"\nalloy_cluster_refused_packets_total\S* (\S+)", get(pod, "/metrics"))
    return sum(map(float, counts))


def start_stranger(release: StatefulSet, name: str, cluster: str, key: str) -> Pod:
    if not request("GET", NAMESPACE, is_sure=False):
        create("/api/v1/namespaces", {"metadata": {"name": "strangers"}})
        config = {"metadata": {"name": "config"}, "data": {"config.alloy": "logging { }"}}
        create(f"{NAMESPACE}/configmaps", config)
    wait_until(
        "the namespace has its account",
        lambda: request("GET", f"{NAMESPACE}/serviceaccounts/default", is_sure=False),
    )
    container = {
        "name": "alloy",
        "image": f"alloy:{release.version()}-minimal",
        "args": [
            *("run", "/etc/alloy/config.alloy", "--storage.path=/var/lib/alloy"),
            *("--server.http.listen-addr=0.0.0.0:12345", "--cluster.enabled"),
            f"--cluster.name={cluster}",
            f"--cluster.join-addresses=alloy-cluster.{release.namespace}",
        ],
        "env": [{"name": "ALLOY_CLUSTER_KEYS", "value": key}],
        "volumeMounts": [{"name": "config", "mountPath": "/etc/alloy"}],
        "readinessProbe": {"httpGet": {"path": "/-/ready", "port": 12345}, "periodSeconds": 2},
    }
    volumes = [{"name": "config", "configMap": {"name": "config"}}]
    body = {"metadata": {"name": name}, "spec": {"containers": [container], "volumes": volumes}}
    uid = create(f"{NAMESPACE}/pods", body)["metadata"]["uid"]
    wait_until(f"{name} is ready", lambda: PODS[uid].is_ready, PATIENCE_S)
    return PODS[uid]
