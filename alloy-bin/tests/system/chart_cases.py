"""Compares what the chart renders for the cases of charts/alloy/ci/cases.yaml with what they expect."""

from collections.abc import Iterator
from typing import Any

import chart_rules
from chart_rules import Json, Release

# These rules hold for any values. The others describe the defaults, which users may give up.
RULES = [
    chart_rules.containers_can_start,
    chart_rules.variables_are_defined_once,
    chart_rules.members_find_each_other,
    chart_rules.pods_can_hand_over,
    chart_rules.hooks_run_wherever_the_agent_runs,
    chart_rules.names_are_names,
]


def values_of(case: Json) -> Json:
    values: Json = {"nameOverride": "alloy", **case.get("values", {})}
    if "content" in case:
        alloy = values.get("alloy", {})
        values["alloy"] = {
            **alloy,
            "configMap": {**alloy.get("configMap", {}), "content": case["content"]},
        }
    return values


def faults(case: Json, objects: list[Json]) -> Iterator[str]:
    release = Release(objects)
    seen = facts(release)
    yield from (
        f"{name} is {seen[name]}, not {wanted}"
        for name, wanted in case.get("is", {}).items()
        if seen[name] != wanted
    )
    yield from (f"{rule.__name__}: {thing}" for rule in RULES for thing in rule(release))
    yield from (
        f"{source} needs the API server"
        for source in chart_rules.variables_from_the_api(release, case.get("values", {}))
    )
    warnings = (
        release.workload["metadata"].get("annotations", {}).get("alloy/warnings", "").splitlines()
    )
    wanted = case.get("warns", [])
    if len(warnings) != len(wanted) or not all(
        any(words in warning for warning in warnings) for words in wanted
    ):
        yield f"the warnings are {warnings}"
    rights = {
        name
        for role in release.of_kind("ClusterRole")
        for rule in role["rules"]
        for name in rule.get("resources", rule.get("nonResourceURLs"))
    }
    yield from (
        f"no right for {name}"
        for name in case.get("rights", {}).get("has", [])
        if name not in rights
    )
    yield from (
        f"a right for {name}" for name in case.get("rights", {}).get("lacks", []) if name in rights
    )


def facts(release: Release) -> dict[str, Any]:
    """Returns the properties of a release that a case can name in `is`."""
    capabilities = release.alloy["securityContext"].get("capabilities", {})
    variables = {variable["name"]: variable.get("value") for variable in release.alloy["env"]}
    users = [
        release.security_of(container).get("runAsUser") for container in release.all_containers
    ]
    return {
        "kind": release.workload["kind"],
        "kinds": sorted(
            thing["kind"]
            for thing in release.objects
            if "helm.sh/hook" not in thing["metadata"].get("annotations", {})
        ),
        "image": release.alloy["image"].removesuffix(
            ":" + release.workload["metadata"]["labels"]["app.kubernetes.io/version"]
        ),
        "config": next(
            (thing["data"]["config.alloy"].strip() for thing in release.of_kind("ConfigMap")), None
        ),
        "data": place_of_data(release),
        "path": release.flags["storage.path"],
        "budget": release.flags["storage.max-size"],
        "volumeSize": variables.get("ALLOY_STORAGE_VOLUME_SIZE"),
        "ephemeral": "ALLOY_STORAGE_EPHEMERAL" in variables,
        "leaveTimeout": variables.get("ALLOY_CLUSTER_LEAVE_TIMEOUT"),
        "installation": variables.get("ALLOY_CLUSTER_INSTALLATION"),
        "handover": variables.get("ALLOY_CLUSTER_HANDOVER_ADDRESS"),
        "handoverName": variables.get("ALLOY_CLUSTER_HANDOVER_NAME"),
        "lastVariable": release.alloy["env"][-1]["name"],
        "keepsFree": "ALLOY_STORAGE_KEEP_FREE" in variables,
        "initialSize": mounted_text(release, variables.get("ALLOY_CLUSTER_INITIAL_SIZE_FILE")),
        "readiness": release.alloy.get("readinessProbe"),
        "startup": release.alloy.get("startupProbe"),
        "headlessPorts": [
            port["name"]
            for service in release.headless.values()
            for port in service.get("ports", [])
        ],
        "listen": release.flags["server.http.listen-addr"],
        "prefix": release.flags.get("server.http.ui-path-prefix"),
        "members": release.flags.get("cluster.listen-addr"),
        "uid": users[0],
        "others": users[1:],
        "added": capabilities.get("add", []),
        "dropped": capabilities.get("drop", []),
        "sysctls": [sysctl["name"] for sysctl in release.pod["securityContext"].get("sysctls", [])],
        "requests": release.alloy["resources"]["requests"],
        "surge": release.spec.get("strategy", {}).get("rollingUpdate", {}).get("maxSurge"),
        "token": release.pod["automountServiceAccountToken"],
        "ownNode": "ALLOY_DISCOVERY_NODE" in variables,
        "zones": "ALLOY_CLUSTER_KUBERNETES_ZONES" in variables,
        "hostname": "HOSTNAME" in variables,
        "tolerations": release.pod.get("tolerations", []),
        "openToAll": [
            f"{port['port']}/{port['protocol']}"
            for policy in release.of_kind("NetworkPolicy")
            for rule in policy["spec"]["ingress"]
            if "from" not in rule
            for port in rule["ports"]
        ],
    }


def mounted_text(release: Release, path: str | None) -> str | None:
    """Returns the text of a file that the agent gets from one of the release's ConfigMaps."""
    if not path:
        return None
    maps = {thing["metadata"]["name"]: thing["data"] for thing in release.of_kind("ConfigMap")}
    mount, volume = release.mount_of(path)
    return maps[volume["configMap"]["name"]][path.removeprefix(mount["mountPath"] + "/")]


def place_of_data(release: Release) -> str:
    """Returns the volume and the folder in it, which an upgrade must not change."""
    path = release.flags["storage.path"]
    mount, volume = release.mount_of(path)
    below = path.removeprefix(mount["mountPath"].rstrip("/"))
    if "hostPath" in volume:
        return f"node {volume['hostPath']['path']}{below}"
    if "emptyDir" in volume:
        return "emptyDir"
    return f"claim {volume.get('persistentVolumeClaim', {}).get('claimName', mount['name'])}{below}"
