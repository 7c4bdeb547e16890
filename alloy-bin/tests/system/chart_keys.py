"""Takes releases through their lives on a real API server, and checks when the chart generates a key, and that it keeps it.

No controller runs, so there are no pods. `kubelets.py` shows what the key does to them.
"""

import base64
import json
import os
import re
import subprocess
from collections.abc import Callable
from typing import Any

import chart_rules
import yaml
from lib import FOLDER, ROOT, fail, need
from lib.kubernetes import create, request

Json = dict[str, Any]
CHART = str(ROOT / "charts/alloy")
CLUSTER = "--set=alloy.clustering.enabled=true,controller.type=statefulset,controller.replicas=3"
DEPLOYMENT = "--set=controller.type=deployment"
NO_KEY = "--set=alloy.clustering.keysSecret.generate=false"
SECRET = "alloy-member-keys"


class Installation:
    """The release `alloy` in a namespace of its own."""

    def __init__(self, program: str, namespace: str) -> None:
        self.program, self.namespace = program, namespace
        self.environment = {"KUBECONFIG": f"{FOLDER}/kubeconfig", "KUBECACHEDIR": f"{FOLDER}/helm"}
        for kind in ("CACHE", "CONFIG", "DATA"):
            self.environment[f"HELM_{kind}_HOME"] = f"{FOLDER}/helm"

    def try_helm(self, command: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        if command in ("install", "upgrade", "template"):
            # Nothing would run the Job of an upgrade.
            arguments = (CHART, "--set=alloy.configMap.check=false", *arguments)
        words = [*command.split(), "alloy", f"--namespace={self.namespace}", *arguments]
        return subprocess.run(
            [need(self.program), *words],
            env=os.environ | self.environment,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )

    def helm(self, command: str, *arguments: str) -> str:
        done = self.try_helm(command, *arguments)
        return fail(f"helm {command}: {done.stderr}") if done.returncode else done.stdout

    def install(self, *arguments: str) -> str:
        return self.helm("install", "--create-namespace", *arguments)

    def path(self, kind: str, name: str = "") -> str:
        group = "apis/apps/v1" if kind in ("statefulsets", "deployments") else "api/v1"
        return f"/{group}/namespaces/{self.namespace}/{kind}/{name}"

    def secret(self) -> str | None:
        """Returns the text of the generated Secret."""
        found = request("GET", self.path("secrets", SECRET), is_sure=False)
        return base64.b64decode(found["data"]["keys"]).decode() if found else None

    def keys(self) -> str | None:
        """Returns the keys that a new pod would read, or None if it has no file for them."""
        objects = [one for one in yaml.safe_load_all(self.helm("get manifest")) if one]
        release = chart_rules.Release(objects)
        same(chart_rules.findings(objects), [])
        same(chart_rules.variables_from_the_api(release, {}), [])
        variables = {one["name"]: one.get("value") for one in release.alloy["env"]}
        optional = variables.get("ALLOY_CLUSTER_OPTIONAL_KEYS_FILE")
        named = release.flags.get("cluster.keys-file") or variables.get("ALLOY_CLUSTER_KEYS_FILE")
        file = optional or named
        if not file:
            return None
        source = release.mount_of(file)[1]["secret"]
        is_optional = source.get("optional") and optional
        secret = request("GET", self.path("secrets", source["secretName"]), is_sure=not is_optional)
        name = file.rpartition("/")[2]
        return base64.b64decode(secret["data"][name]).decode() if secret else None

    def expect_pods_as_rendered(self, *arguments: str) -> None:
        """Fails unless the installed pods have the template that `helm template` gives without access to Kubernetes."""
        templates = []
        for text in (self.helm("get manifest"), self.helm("template", *arguments)):
            objects = [one for one in yaml.safe_load_all(text) if one]
            templates.append(chart_rules.Release(objects).spec["template"])
        same(*templates)

    def expect_key(self) -> str:
        key = self.keys() or ""
        if not re.fullmatch(r"1 [0-9a-f]{64}\n", key):
            fail(f"the pods have {key!r} instead of a generated key")
        return key

    def expect_no_key(self) -> None:
        same((self.keys(), self.secret()), (None, None))


def same(seen: object, wanted: object) -> None:
    if seen != wanted:
        fail(f"expected {wanted!r}, found {seen!r}")


def a_key_is_made_once_and_kept(release: Installation) -> None:
    notes = release.helm("upgrade", "--install", "--create-namespace", CLUSTER)
    key = release.expect_key()
    same((SECRET in notes, "has no keys" in notes), (True, False))
    release.helm("upgrade", "--install", CLUSTER, "--set=controller.replicas=4")
    same(release.keys(), key)
    # The manual has steps that delete each of these before an upgrade.
    for path in (release.path("statefulsets", "alloy"), release.path("services", "alloy-cluster")):
        request("DELETE", path)
        release.helm("upgrade", CLUSTER)
        same(release.keys(), key)
    release.helm("upgrade", CLUSTER, DEPLOYMENT)
    same(release.keys(), key)
    rotated = f"2 {'ab' * 32}\n"
    request("PATCH", release.path("secrets", SECRET), {"stringData": {"keys": rotated}})
    release.helm("rollback", "1")
    same(release.keys(), rotated)
    release.helm("uninstall")
    release.install(CLUSTER)
    same(release.keys(), rotated)


def members_without_keys_get_none(release: Installation) -> None:
    release.install(CLUSTER, NO_KEY)
    same("(echo plain; cat" in release.helm("upgrade", CLUSTER), True)
    release.expect_no_key()
    for path in (release.path("statefulsets", "alloy"), release.path("services", "alloy-cluster")):
        request("DELETE", path)
        release.helm("upgrade", CLUSTER)
        release.expect_no_key()
    release.helm("uninstall")
    release.install(CLUSTER)
    release.expect_key()


def clustering_that_is_turned_on_later_gets_a_key(release: Installation) -> None:
    release.install("--set=controller.type=statefulset")
    release.expect_no_key()
    # The values of an older chart, which --reuse-values passes on, do not have this key.
    release.helm("upgrade", CLUSTER, "--set=alloy.clustering.keysSecret.generate=null")
    key = release.expect_key()
    release.helm("rollback", "1")
    same(release.keys(), None)
    release.helm("upgrade", CLUSTER)
    same(release.keys(), key)


def the_handover_gets_a_key_unless_it_is_older(release: Installation) -> None:
    release.install(DEPLOYMENT, NO_KEY)
    release.helm("upgrade", DEPLOYMENT)
    release.expect_no_key()
    # An older chart has installed a Deployment without a handover.
    release.helm("upgrade", DEPLOYMENT, "--set=alloy.clustering.handover=false")
    older = {"metadata": {"labels": {"helm.sh/chart": "alloy-0.3.0"}}}
    request("PATCH", release.path("deployments", "alloy"), older)
    same("kind: Secret" in release.helm("upgrade", DEPLOYMENT, "--dry-run=server"), False)
    release.helm("uninstall")
    release.install(DEPLOYMENT)
    key = release.expect_key()
    release.helm("upgrade", DEPLOYMENT)
    same(release.keys(), key)


def renderings_and_dry_runs_store_no_key(release: Installation) -> None:
    rendered = release.helm("template", CLUSTER)
    same("kind: Secret" in rendered, False)
    same("has not asked Kubernetes" in release.install(CLUSTER, "--dry-run"), True)
    same(release.install(CLUSTER, "--dry-run=server").count("kind: Secret"), 1)
    same(release.secret(), None)
    release.install(CLUSTER)
    key = release.expect_key()
    same(release.helm("template", CLUSTER), rendered)
    preview = release.helm("upgrade", CLUSTER, "--dry-run=server")
    same((f"secretName: {SECRET}" in preview, "kind: Secret" in preview), (True, False))
    release.helm("uninstall")
    request("DELETE", release.path("secrets", SECRET))
    release.install(CLUSTER)
    same(release.expect_key() == key, False)


def the_same_values_give_the_same_pods(release: Installation) -> None:
    for kind in (CLUSTER, DEPLOYMENT):
        release.install(kind, NO_KEY)
        release.helm("upgrade", kind)
        release.expect_pods_as_rendered(kind)
        release.helm("uninstall")
        release.install(kind)
        release.expect_pods_as_rendered(kind)
        release.helm("upgrade", kind)
        release.expect_pods_as_rendered(kind)
        release.helm("uninstall")


def the_name_of_the_image_changes_no_key(release: Installation) -> None:
    for kind, image in (
        (CLUSTER, "--set=image.tag=build-17"),
        (DEPLOYMENT, f"--set-string=image.digest=sha256:{'0' * 64}"),
    ):
        release.install(kind, image)
        key = release.expect_key()
        release.helm("upgrade", kind, image)
        same(release.keys(), key)
        release.expect_pods_as_rendered(kind, image)
        release.helm("uninstall")
        request("DELETE", release.path("secrets", SECRET))


def each_upgrade_warns_of_a_lost_key(release: Installation) -> None:
    warning = f"WARNING: the Secret {SECRET}"
    release.install(CLUSTER)
    same(warning in release.helm("upgrade", CLUSTER), False)
    request("DELETE", release.path("secrets", SECRET))
    for _ in range(2):
        same(warning in release.helm("upgrade", CLUSTER), True)
        release.expect_no_key()
    restored = {"metadata": {"name": SECRET}, "stringData": {"keys": f"1 {'ab' * 32}\n"}}
    create(release.path("secrets").rstrip("/"), restored)
    same(warning in release.helm("upgrade", CLUSTER), False)
    release.expect_key()


def pruning_keeps_the_key(release: Installation) -> None:
    create("/api/v1/namespaces", {"metadata": {"name": release.namespace}})
    words = ["apply", "--prune", "--selector=app.kubernetes.io/instance=alloy", "--filename=-"]
    # Helm 4 renders nothing against objects of another tool, unless it may take them over.
    ownership = ["--take-ownership"] if release.program == "helm4" else []
    keys = []
    for _ in range(3):
        subprocess.run(
            [need("kubectl"), f"--namespace={release.namespace}", *words]
            + ["--prune-allowlist=core/v1/Secret"],
            input=release.helm("template", CLUSTER, "--dry-run=server", "--skip-tests", *ownership),
            env=os.environ | release.environment,
            capture_output=True,
            text=True,
            check=True,
        )
        keys.append(release.secret() or fail("there is no key"))
    same(len(set(keys)), 1)


def own_keys_and_other_clusters_get_no_key(release: Installation) -> None:
    for alloy in (
        {"clustering": {"keysSecret": {"name": "mine"}}},
        {"extraArgs": ["--cluster.keys-file", "/mine"]},
        {"extraEnv": [{"name": "ALLOY_CLUSTER_KEYS_FILE", "value": "/mine"}]},
        {"extraArgs": ["--cluster.join-addresses=other-cluster"]},
        {"command": ["sh", "-c", "alloy run /mine"]},
    ):
        shown = release.install(
            "--set-json=alloy=" + json.dumps(alloy), CLUSTER, "--dry-run=server"
        )
        has_secret = "kind: Secret" in shown
        same((alloy, "--cluster.enabled=true" in shown, has_secret), (alloy, True, False))
        is_own = "join-addresses" not in str(alloy) and "command" not in alloy
        same((alloy, SECRET in shown), (alloy, not is_own))


def only_a_new_key_needs_permission_for_secrets(release: Installation) -> None:
    create("/api/v1/namespaces", {"metadata": {"name": release.namespace}})
    rbac = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{release.namespace}"
    core = ["configmaps", "services", "serviceaccounts"]
    rules = [
        {"apiGroups": [""], "resources": core, "verbs": ["*"]},
        {"apiGroups": ["apps", "policy"], "resources": ["*"], "verbs": ["*"]},
    ]
    create(f"{rbac}/roles", {"metadata": {"name": "limited"}, "rules": rules})
    binding = {
        "metadata": {"name": "limited"},
        "roleRef": {"kind": "Role", "name": "limited"},
        "subjects": [{"kind": "User", "name": "limited"}],
    }
    create(f"{rbac}/rolebindings", binding)
    release.environment["HELM_DRIVER"], limited = "configmap", "--kube-as-user=limited"
    refusal = release.try_helm("install", CLUSTER, limited).stderr
    same((refusal, "or .generate=false" in refusal), (refusal, True))
    release.helm("install", CLUSTER, NO_KEY, limited)
    release.helm("upgrade", CLUSTER, limited)
    release.expect_no_key()
    release.helm("uninstall")
    release.install(CLUSTER)
    key = release.expect_key()
    release.helm("upgrade", CLUSTER, limited)
    release.helm("rollback", "1", limited)
    same(release.keys(), key)


CHECKS: list[Callable[[Installation], None]] = [
    a_key_is_made_once_and_kept,
    members_without_keys_get_none,
    clustering_that_is_turned_on_later_gets_a_key,
    the_handover_gets_a_key_unless_it_is_older,
    renderings_and_dry_runs_store_no_key,
    the_same_values_give_the_same_pods,
    the_name_of_the_image_changes_no_key,
    each_upgrade_warns_of_a_lost_key,
    pruning_keeps_the_key,
    own_keys_and_other_clusters_get_no_key,
    only_a_new_key_needs_permission_for_secrets,
]
