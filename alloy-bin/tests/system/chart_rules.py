"""What no schema can see in rendered manifests: that the parts fit together.

`findings(objects)` tells what is wrong in the objects of one release: a rule has the name of what must be so, and gives what is not.
"""

import collections
import pathlib
import re
from collections.abc import Hashable, Iterable, Iterator
from typing import Any

Json = dict[str, Any]
WORKLOADS = ("StatefulSet", "Deployment", "DaemonSet")
ROOT = pathlib.Path(__file__).resolve().parents[3]
# The longest that the agent takes to stop, as its own code says.
STOP_S = 1 + sum(
    int(
        re.findall(rf"{name}: Duration = Duration::from_secs\((\d+)\)", (ROOT / path).read_text())[
            0
        ]
    )
    for path, name in (
        ("alloy-bin/src/run.rs", "HAND_OVER_PATIENCE"),
        ("alloy-bin/crates/runtime/graph/src/stop.rs", "STOP_PATIENCE"),
        ("alloy-bin/crates/runtime/server/src/listener.rs", "DRAIN"),
    )
)
UNITS = {
    "m": 1e-3,
    "": 1,
    "k": 1e3,
    "M": 1e6,
    "G": 1e9,
    "T": 1e12,
    "Ki": 2**10,
    "Mi": 2**20,
    "Gi": 2**30,
    "Ti": 2**40,
}


class Release:
    """The objects, and the parts of them that rules ask for."""

    def __init__(self, objects: list[Json]) -> None:
        self.objects = objects
        (self.workload,) = self.of_kind(*WORKLOADS)
        self.spec = self.workload["spec"]
        self.pod, self.labels, self.selector = (
            self.spec["template"]["spec"],
            self.spec["template"]["metadata"]["labels"],
            self.spec["selector"]["matchLabels"],
        )
        self.containers = self.pod["containers"]
        self.all_containers = self.containers + self.pod.get("initContainers", [])
        self.alloy = next(
            container for container in self.containers if container["name"] == "alloy"
        )
        self.claims = [
            claim["metadata"]["name"] for claim in self.spec.get("volumeClaimTemplates", [])
        ]
        self.volumes = {volume["name"]: volume for volume in self.pod["volumes"]}
        self.flags = dict(
            argument[2:].partition("=")[::2]
            for argument in self.alloy["args"]
            if argument.startswith("--")
        )
        self.services = self.of_kind("Service")
        self.headless = {
            thing["metadata"]["name"]: thing["spec"]
            for thing in self.services
            if thing["spec"].get("clusterIP") == "None"
        }
        # The numbers and the names of the containers' ports, each with the protocol.
        self.ports = {
            (port.get(key), port.get("protocol", "TCP"))
            for container in self.containers
            for port in container.get("ports", [])
            for key in ("containerPort", "name")
        }

    def of_kind(self, *kinds: str) -> list[Json]:
        return [thing for thing in self.objects if thing["kind"] in kinds]

    def mount_of(self, path: str) -> tuple[Json, Json]:
        """Returns the mount with the longest path that is `path` or above it, and its volume."""
        mounts = [
            mount
            for mount in self.alloy["volumeMounts"]
            if (path + "/").startswith(mount["mountPath"].rstrip("/") + "/")
        ]
        mount = max(mounts, key=lambda mount: len(mount["mountPath"]), default={})
        return mount, self.volumes.get(mount.get("name", ""), {})

    def security_of(self, container: Json) -> Json:
        """Returns the pod's security context with the container's on top."""
        return {**self.pod.get("securityContext", {}), **container.get("securityContext", {})}


def twice(things: Iterable[Hashable]) -> list[Any]:
    return [thing for thing, count in collections.Counter(things).items() if count > 1]


def selects(selector: Json, labels: Json) -> bool:
    return bool(selector) and selector.items() <= labels.items()


def quantity(text: str) -> float:
    number, unit = re.fullmatch(r"([0-9.]+)([a-zA-Z]*?)B?", text).groups()
    return float(number) * UNITS[unit]


def mounts_and_volumes_belong_together(release: Release) -> Iterator[Any]:
    names = [*release.volumes, *release.claims]
    mounts = [
        (container["name"], mount)
        for container in release.all_containers
        for mount in container.get("volumeMounts", [])
    ]
    yield from twice(names) + twice(
        (container, mount["mountPath"].rstrip("/")) for container, mount in mounts
    )
    yield from set(names) ^ {mount["name"] for _, mount in mounts}


def containers_can_start(release: Release) -> Iterator[Any]:
    """The API server and the kubelet accept each container, and the agent can write its folder."""
    for container in release.all_containers:
        security, resources, mounts = (
            release.security_of(container),
            container.get("resources", {}),
            container.get("volumeMounts", []),
        )
        if security.get("runAsNonRoot") and security.get("runAsUser", 0) == 0:
            yield container["name"], security
        if security.get("privileged") and security.get("allowPrivilegeEscalation") is False:
            yield container["name"], security
        limits = resources.get("limits", {})
        yield from (
            name
            for name, request in resources.get("requests", {}).items()
            if quantity(str(request)) > quantity(str(limits.get(name, request)))
        )
        yield from twice(mount["mountPath"].rstrip("/") for mount in mounts)
        yield from {mount["name"] for mount in mounts} - {*release.volumes, *release.claims}
    yield from twice([*(volume["name"] for volume in release.pod["volumes"]), *release.claims])
    mount, volume = release.mount_of(release.flags["storage.path"])
    if (
        not mount
        or mount.get("readOnly")
        or "hostPath" in volume
        and release.security_of(release.alloy).get("runAsUser")
    ):
        yield f"the agent cannot write to {release.flags['storage.path']}"


def the_log_is_on_a_volume_with_room_for_it(release: Release) -> Iterator[Any]:
    path, size = release.flags["storage.path"], release.flags["storage.max-size"]
    mount, volume = release.mount_of(path)
    if not mount or mount["mountPath"] == "/" or mount.get("readOnly"):
        yield f"{path} is on the root file system, which is read-only"
    elif not mount.get("subPath"):
        if release.claims and mount["name"] not in release.claims:
            yield f"{path} is on {mount['name']}, not on one of the claims"
        if (
            size.endswith("%")
            and mount["name"] not in release.claims
            and "persistentVolumeClaim" not in volume
        ):
            yield f"{size} would be a share of the node's disk"
        limit = volume.get("emptyDir", {}).get("sizeLimit")
        if limit and quantity(size) >= quantity(limit):
            yield f"{size} of an emptyDir that is evicted at {limit}"


def nothing_looks_like_drift(release: Release) -> Iterator[Any]:
    """The API server adds what claims do not say, puts memory before cpu, and lets no label of a selector or a claim change."""
    claims = release.spec.get("volumeClaimTemplates", [])
    yield from (
        claim
        for claim in claims
        if (claim.get("apiVersion"), claim.get("kind")) != ("v1", "PersistentVolumeClaim")
    )
    lasting = {
        *release.selector,
        *(label for claim in claims for label in claim["metadata"].get("labels", {})),
    }
    yield from {"helm.sh/chart", "app.kubernetes.io/version"} & lasting
    if "persistentVolumeClaimRetentionPolicy" in release.spec and not claims:
        yield "a retention policy without claims"
    for scaler in release.of_kind("HorizontalPodAutoscaler"):
        names = [metric["resource"]["name"] for metric in scaler["spec"]["metrics"]]
        if names != sorted(names, reverse=True):
            yield names


def the_configuration_is_in_a_config_map_that_may_change(release: Release) -> Iterator[Any]:
    path = release.alloy["args"][1]
    mount, volume = release.mount_of(path)
    if "configMap" not in volume or mount.get("subPath"):
        yield path
        return
    key = path[len(mount["mountPath"]) :].strip("/")
    for made in release.of_kind("ConfigMap"):
        is_there = any(
            name == key if key else name.endswith(".alloy") for name in made.get("data", {})
        )
        if made["metadata"]["name"] == volume["configMap"]["name"] and not is_there:
            yield f"{path} is not in {made['metadata']['name']}"


def selectors_select_the_pods_alone(release: Release) -> Iterator[Any]:
    selectors = [release.selector, *(service["spec"]["selector"] for service in release.services)]
    selectors += [
        thing["spec"]["selector"]["matchLabels"]
        for thing in release.of_kind("PodDisruptionBudget", "PodMonitor")
    ]
    selectors += [
        thing["spec"]["podSelector"]["matchLabels"] for thing in release.of_kind("NetworkPolicy")
    ]
    yield from (selector for selector in selectors if not selects(selector, release.labels))
    yield from (
        thing["metadata"]["name"]
        for thing in release.of_kind("Pod")
        if selects(release.selector, thing["metadata"]["labels"])
    )
    for monitor in release.of_kind("ServiceMonitor"):
        services = [
            service
            for service in release.services
            if selects(monitor["spec"]["selector"]["matchLabels"], service["metadata"]["labels"])
        ]
        names = {port["name"] for service in services for port in service["spec"]["ports"]}
        # With two Services, each pod would be scraped twice.
        if (
            len(services) != 1
            or not {endpoint["port"] for endpoint in monitor["spec"]["endpoints"]} <= names
        ):
            yield "the ServiceMonitor"


def ports_exist_and_have_right_names(release: Release) -> Iterator[Any]:
    of_containers = [
        port for container in release.containers for port in container.get("ports", [])
    ]
    of_services = [
        (service["metadata"]["name"], port)
        for service in release.services
        for port in service["spec"].get("ports", [])
    ]
    yield from twice((service, port["name"]) for service, port in of_services)
    for port, length in [(port, 15) for port in of_containers] + [
        (port, 63) for _, port in of_services
    ]:
        if (
            not re.fullmatch(r"(?=.*[a-z])[a-z0-9]([-a-z0-9]*[a-z0-9])?", port["name"])
            or len(port["name"]) > length
        ):
            yield port["name"]
    asked = [(port["targetPort"], port.get("protocol", "TCP")) for _, port in of_services]
    asked += [
        (container[probe]["httpGet"]["port"], "TCP")
        for container in release.containers
        for probe in ("startupProbe", "readinessProbe", "livenessProbe")
        if "httpGet" in container.get(probe, {})
    ]
    asked += [
        (port["port"], port.get("protocol", "TCP"))
        for policy in release.of_kind("NetworkPolicy")
        for rule in policy["spec"].get("ingress", [])
        if "from" not in rule
        for port in rule.get("ports", [])
    ]
    yield from set(asked) - release.ports
    backends = [
        path["backend"]["service"]
        for thing in release.of_kind("Ingress")
        for rule in thing["spec"]["rules"]
        for path in rule["http"]["paths"]
    ]
    yield from {(backend["name"], backend["port"]["number"]) for backend in backends} - {
        (service, port["port"]) for service, port in of_services
    }


def members_find_each_other(release: Release) -> Iterator[Any]:
    if release.flags.get("cluster.enabled") != "true":
        return
    port = int(
        release.flags.get(
            "cluster.listen-addr", release.flags["server.http.listen-addr"]
        ).rpartition(":")[2]
    )
    service, wanted = (
        release.headless.get(release.flags["cluster.join-addresses"].split(",")[0], {}),
        {(port, "TCP"), (port, "UDP")},
    )
    # Without addresses of those that are not ready, the first members would wait for each other.
    if not service.get("publishNotReadyAddresses"):
        yield "the headless Service"
    # Of a port that members have for themselves, only TCP is declared.
    declared = {(port, "TCP")} if "cluster.listen-addr" in release.flags else wanted
    yield from declared - release.ports
    yield from declared - {
        (each["targetPort"], each["protocol"]) for each in service.get("ports", [])
    }
    for policy in release.of_kind("NetworkPolicy"):
        for direction in ("ingress", "egress"):
            opened = {
                (each["port"], each["protocol"])
                for rule in policy["spec"].get(direction, [])
                for each in rule.get("ports", [])
            }
            yield from wanted - opened if opened else ()
    keys = release.flags.get("cluster.keys-file")
    if keys and "secret" not in release.mount_of(keys)[1]:
        yield f"{keys} is on no Secret"
    if release.pod.get("hostNetwork") and release.pod["dnsPolicy"] == "ClusterFirst":
        yield "names of Services are unknown on the node's network with dnsPolicy ClusterFirst"


def pods_can_hand_over(release: Release) -> Iterator[Any]:
    variables = {variable["name"]: variable.get("value") for variable in release.alloy["env"]}
    if not (address := variables.get("ALLOY_CLUSTER_HANDOVER_ADDRESS")):
        return
    host, port = address.split(":")
    if not release.headless.get(host.split(".")[0], {}).get("publishNotReadyAddresses"):
        yield "the headless Service"
    # With clustering, the pods would divide their targets. A declared port would be a new target.
    if "cluster.enabled" in release.flags:
        yield "--cluster.enabled"
    wanted = {(int(port), "TCP"), (int(port), "UDP")}
    yield from wanted & release.ports
    for policy in release.of_kind("NetworkPolicy"):
        for direction, peers in (("ingress", "from"), ("egress", "to")):
            rules = policy["spec"].get(direction, [{}])
            opened = {
                (each["port"], each["protocol"])
                for rule in rules
                if rule.get(peers) == [{"podSelector": {"matchLabels": release.selector}}]
                for each in rule["ports"]
            }
            yield from () if {} in rules else wanted - opened


def hooks_run_wherever_the_agent_runs(release: Release) -> Iterator[Any]:
    """They also ask for little, and a quota finds the limits that it finds in the agent's pod."""
    own_accounts = {
        thing["metadata"]["name"]
        for thing in release.of_kind("ServiceAccount")
        if "helm.sh/hook" in thing["metadata"].get("annotations", {})
    }
    for hook in release.of_kind("Job", "Pod"):
        name, template = hook["metadata"]["name"], hook["spec"].get("template", hook)
        pod = template["spec"]
        for key in ("tolerations", "nodeSelector", "imagePullSecrets", "priorityClassName"):
            if pod.get(key) != release.pod.get(key):
                yield name, key
        nodes = release.pod.get("affinity", {}).get("nodeAffinity")
        if pod.get("affinity") != (nodes and {"nodeAffinity": nodes}):
            yield name, "affinity"
        if pod["serviceAccountName"] not in {release.pod["serviceAccountName"], *own_accounts}:
            yield name, "serviceAccountName"
        yield from set(release.labels) - {
            *template["metadata"]["labels"],
            "sidecar.istio.io/inject",
        }
        resources = pod["containers"][0]["resources"]
        limited = {"cpu", "memory"} & set(release.alloy.get("resources", {}).get("limits", {}))
        yield from limited - set(resources.get("limits", {}))
        for kind, request in resources["requests"].items():
            small = {"cpu": "50m", "memory": "64Mi"}[kind]
            limit = resources.get("limits", {}).get(kind, small)
            if quantity(str(request)) > min(quantity(small), quantity(str(limit))):
                yield name, kind


def variables_are_defined_once(release: Release) -> Iterator[Any]:
    names = [variable["name"] for variable in release.alloy.get("env", [])]
    yield from twice(names) + [
        name
        for name in re.findall(r"\$\(([A-Z_0-9]+)\)", " ".join(release.alloy["args"]))
        if name not in names
    ]
    if release.pod.get("enableServiceLinks") is not False:
        yield "variables that Kubernetes makes of Services named alloy would be taken for flags"


def variables_from_the_api(release: Release, values: Json) -> list[Json]:
    """Returns the chart's own variables without which the kubelet cannot restart a container while the API server is away."""
    given = {**values.get("alloy", {}), **values.get("agent", {})}
    users = [*(given.get("extraEnv") or []), *(given.get("envFrom") or [])]
    sources = release.alloy.get("envFrom", []) + [
        variable
        for variable in release.alloy["env"]
        if set(variable.get("valueFrom", {})) - {"fieldRef", "resourceFieldRef"}
    ]
    return [source for source in sources if source not in users]


def pods_have_a_name_and_the_time_to_stop(release: Release) -> Iterator[Any]:
    if release.pod["terminationGracePeriodSeconds"] <= STOP_S:
        yield f"a pod may take {STOP_S} s to stop"
    if (
        release.workload["kind"] == "StatefulSet"
        and release.spec["serviceName"] not in release.headless
    ):
        yield release.spec["serviceName"]


def replicas_have_one_master(release: Release) -> Iterator[Any]:
    for scaler in release.of_kind("HorizontalPodAutoscaler"):
        target = scaler["spec"]["scaleTargetRef"]
        if (target["kind"], target["name"]) != (
            release.workload["kind"],
            release.workload["metadata"]["name"],
        ) or "replicas" in release.spec:
            yield target
        # It looks at percents of what is requested.
        yield from {metric["resource"]["name"] for metric in scaler["spec"]["metrics"]} - {
            *release.containers[0].get("resources", {}).get("requests", {})
        }


def rights_are_least(release: Release) -> Iterator[Any]:
    roles = {
        (thing["kind"], thing["metadata"]["name"], thing["metadata"].get("namespace")): thing[
            "rules"
        ]
        for thing in release.of_kind("Role", "ClusterRole")
    }
    for rules in roles.values():
        # Monitors name Secrets, which are read one by one.
        has_monitors = any("monitoring.coreos.com" in rule.get("apiGroups", []) for rule in rules)
        for rule in rules:
            words = {*rule.get("resources", []), *rule["verbs"], *rule.get("apiGroups", [])}
            if (
                "*" in "".join(words)
                or set(rule["verbs"]) - {"get", "list", "watch"}
                or "secrets" in words
                and not (has_monitors and rule["verbs"] == ["get"])
            ):
                yield rule
    account = (release.pod["serviceAccountName"], release.workload["metadata"]["namespace"])
    for binding in release.of_kind("RoleBinding", "ClusterRoleBinding"):
        if (
            binding["roleRef"]["kind"],
            binding["roleRef"]["name"],
            binding["metadata"].get("namespace"),
        ) not in roles:
            yield binding["roleRef"]
        yield from {(subject["name"], subject["namespace"]) for subject in binding["subjects"]} - {
            account
        }
    if bool(roles) != release.pod["automountServiceAccountToken"]:
        yield "a token without rights, or rights without a token"


def pods_are_restricted(release: Release) -> Iterator[Any]:
    """The Pod Security Standard `restricted`, but for what reads the node's files or network."""
    security, host = (
        release.pod["securityContext"],
        {
            name: volume["hostPath"]["path"]
            for name, volume in release.volumes.items()
            if "hostPath" in volume
        },
    )
    reads_node = bool(set(host.values()) - {"/", "/proc", "/sys"})
    if (
        security["runAsNonRoot"] == reads_node
        or (security["runAsUser"] == 0) != reads_node
        or security["seccompProfile"] != {"type": "RuntimeDefault"}
    ):
        yield security
    capabilities = {"drop": ["ALL"]} | ({"add": ["DAC_OVERRIDE"]} if reads_node else {})
    for container in release.all_containers:
        own = container.get("securityContext", {})
        if (
            own.get("allowPrivilegeEscalation") is not False
            or own.get("capabilities") != capabilities
            or not own.get("readOnlyRootFilesystem")
        ):
            yield container["name"], own
    yield from (
        mount
        for mount in release.alloy["volumeMounts"]
        if mount["name"] in host
        and not mount.get("readOnly")
        and mount["mountPath"] != release.flags["storage.path"]
    )


def names_are_names(release: Release) -> Iterator[Any]:
    keys = [
        (thing["kind"], thing["metadata"].get("namespace"), thing["metadata"]["name"])
        for thing in release.objects
    ]
    yield from twice(keys) + [
        key for key in keys if not re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?", key[2])
    ]
    yield from (
        key
        for key, thing in zip(keys, release.objects)
        if not key[1] and not key[0].startswith("ClusterRole") and thing["metadata"].get("labels")
    )


RULES = [
    mounts_and_volumes_belong_together,
    containers_can_start,
    the_log_is_on_a_volume_with_room_for_it,
    nothing_looks_like_drift,
    the_configuration_is_in_a_config_map_that_may_change,
    selectors_select_the_pods_alone,
    ports_exist_and_have_right_names,
    members_find_each_other,
    pods_can_hand_over,
    hooks_run_wherever_the_agent_runs,
    variables_are_defined_once,
    pods_have_a_name_and_the_time_to_stop,
    replicas_have_one_master,
    rights_are_least,
    pods_are_restricted,
    names_are_names,
]


def findings(objects: list[Json]) -> list[str]:
    """Returns which rules are broken, and by what."""
    return [
        f"not so: {rule.__name__.replace('_', ' ')}: {thing}"
        for rule in RULES
        for thing in rule(Release(objects))
    ]
