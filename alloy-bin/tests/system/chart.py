#!/usr/bin/env python3
"""Checks the Helm chart with the real Helm 3 and 4.

Renders every values file in charts/alloy/ci and the values inside the GitOps examples; compares with the golden renders; validates strictly against
Kubernetes' schemas and the CRDs' own; looks for what schemas cannot see (chart_rules.py); has Alloy itself validate the configurations and take the
arguments that come out; tries the values of ci/cases.yaml, and values that must be refused; lints, packages and installs by dry run;
applies renders to an API server, and checks the generated key there (chart_keys.py). --update writes the golden renders anew.

CRD_SCHEMAS names a folder with JSON schemas of the CRDs (`application_v1alpha1.json`). `.ci/build` makes both versions of Helm.
"""

import concurrent.futures
import difflib
import functools
import json
import os
import pathlib
import re
import subprocess
import tarfile
import textwrap
import traceback
from collections.abc import Iterator
from typing import Any, NamedTuple

from lib.tools import only_one, restart_with

restart_with("chart", ["kubernetes-validate==1.37.0", "PyYAML==6.0.5", "jsonschema==4.26.0"])

import chart_cases
import chart_keys
import chart_rules
import jsonschema
import kubernetes_validate
import yaml
from lib import CACHE, FOLDER, OPTIONS, ROOT, fail, find, kubernetes, main, need, say
from lib.programs import Failure

Json = dict[str, Any]
CHART, HELMS = ROOT / "charts/alloy", ("helm3", "helm4")
# The oldest and the newest that are supported.
KUBERNETES_VERSIONS = ("1.25", "1.37")
# A values file whose render is kept whole, for each kind of workload; the others are kept as what differs from it.
BASES = {"StatefulSet": "statefulset", "DaemonSet": "default", "Deployment": "deployment"}
# Kinds of others. Their schemas are named by kind and version.
CRDS = {
    "argoproj.io/v1alpha1",
    "helm.toolkit.fluxcd.io/v2",
    "kustomize.toolkit.fluxcd.io/v1",
    "source.toolkit.fluxcd.io/v1",
    "monitoring.coreos.com/v1",
}
# Names of Alloy's chart that are taken and have no default of their own.
WITHOUT_DEFAULT = re.compile(
    r"configReloader\.(image|customArgs|resizePolicy|resources|securityContext)"
    r"|agent|enabled|controller\.autoscaling\.(enabled|minReplicas|maxReplicas|target\w+|scaleDown|scaleUp)|alloy\.resources\.\w+"
)


class Refused(NamedTuple):
    """Values that the chart must refuse."""

    # Each setting is an argument of `--set`, or of `--set-json` if its value is a list or an object.
    settings: list[str]
    # Helm's error must contain these words.
    message: str


DEPLOYMENT = "controller.type=deployment"
AUTOSCALING = "controller.autoscaling.horizontal.enabled=true"
CLAIM = '{"metadata":{"name":"a"},"spec":{"accessModes":["ReadWriteOnce"],"resources":{"requests":{"storage":"1Gi"}}}}'
REFUSED = [
    Refused(settings=["controller.type=sts"], message="controller"),
    Refused(settings=["alloy.clustering.enabled=maybe"], message="clustering"),
    Refused(settings=["alloy.listenPort=123456"], message="listenPort"),
    Refused(settings=["alloy.storage.maxSize=lots"], message="maxSize"),
    Refused(settings=["controller.podDisruptionBudget.enabled=true"], message="a DaemonSet"),
    Refused(settings=['alloy.extraEnv=[{"name":"A","value":true}]'], message="extraEnv"),
    Refused(
        settings=['alloy.controller={"type":"statefulset","volumeClaimTemplates":[' + CLAIM + "]}"],
        message="Write it beside `alloy:` and not below it",
    ),
    *(
        Refused(settings=[f"{key}=[{CLAIM}]"], message="use controller.volumeClaimTemplates")
        for key in ("volumeClaimTemplates", "alloy.volumeClaimTemplates")
    ),
    Refused(
        settings=[
            DEPLOYMENT,
            "controller.replicas=2",
            "controller.podDisruptionBudget.minAvailable=1",
            "controller.podDisruptionBudget.maxUnavailable=1",
        ],
        message="takes one of them",
    ),
    Refused(
        settings=[DEPLOYMENT, AUTOSCALING, "controller.autoscaling.horizontal.externalHPA=true"],
        message="set one of them",
    ),
    Refused(
        settings=[DEPLOYMENT, AUTOSCALING, 'alloy.resources={"requests":null}'],
        message="set alloy.resources.requests.memory",
    ),
    Refused(
        settings=[DEPLOYMENT, AUTOSCALING, "controller.autoscaling.horizontal.minReplicas=9"],
        message="minReplicas is above maxReplicas",
    ),
    Refused(
        settings=['alloy.configMap.files={"config.alloy":"a"}'],
        message="put its text into alloy.configMap.content",
    ),
    Refused(
        settings=["alloy.stagedRollout=true", "configReloader.enabled=false"],
        message="needs configReloader.enabled",
    ),
    Refused(settings=["alloy.configMap.folder=true"], message="needs alloy.configMap.files or"),
    Refused(
        settings=["alloy.clustering.keysSecret.name=x"],
        message="needs alloy.clustering.enabled=true",
    ),
    Refused(
        settings=[DEPLOYMENT, "alloy.storage.hostPath=/x"],
        message="two pods on a node would use one folder",
    ),
    Refused(
        settings=[
            "podMonitor.enabled=true",
            "alloy.enableHttpServerPort=false",
            "service.enabled=false",
        ],
        message="podMonitor needs alloy.enableHttpServerPort",
    ),
    Refused(
        settings=['alloy.securityContext={"runAsUser":0,"runAsNonRoot":true}'],
        message="contradicts runAsNonRoot",
    ),
    Refused(
        settings=["image.tag=1-minimal", 'alloy.configMap.content=import.git"a"'],
        message="`-minimal`",
    ),
    Refused(
        settings=['alloy.configMap={"content":"{{.Release.Name}}{{.Entry}}"}'],
        message="or set alloy.configMap.tpl",
    ),
    Refused(
        settings=['alloy.mounts.extra=[{"name":"a","mountPath":"/a"}]'],
        message="the volume a, which does not exist",
    ),
    Refused(
        settings=['alloy.mounts.extra=[{"name":"a","mountPath":"/var/lib/alloy","readOnly":true}]'],
        message="the volume a is read-only",
    ),
]
API_FLAGS = [flag.replace("AlwaysAllow", "RBAC") for flag in kubernetes.WITHOUT_NODES]
RESULTS: list[bool] = []


def fetch_helms() -> str:
    """Has both versions made. Returns why that is not possible."""
    with only_one("helm"):
        if not all(map(find, HELMS)):
            subprocess.run([ROOT / ".ci/build", *HELMS], check=False)
    return "" if all(map(find, HELMS)) else "there is no Helm: .ci/build helm3 helm4"


def helm(name: str, *arguments: object) -> subprocess.CompletedProcess[str]:
    environment = {key: value for key, value in os.environ.items() if key != "KUBECONFIG"}
    environment |= {
        f"HELM_{kind}_HOME": str(CACHE / "helm" / kind) for kind in ("CACHE", "CONFIG", "DATA")
    }
    return subprocess.run(
        [need(name), *map(str, arguments)],
        capture_output=True,
        text=True,
        timeout=300,
        env=environment,
        check=False,
    )


def lint(name: str, values: pathlib.Path) -> subprocess.CompletedProcess[str]:
    return helm(name, "lint", "--strict", "--quiet", CHART, "-f", values)


def render(values: pathlib.Path, name: str = "helm4", chart: pathlib.Path = CHART) -> str:
    """Returns all objects of a release, in one order whatever Helm."""
    done = helm(name, "template", "r", chart, "-n", "monitoring", "-f", values)
    if done.returncode:
        fail(f"{name} does not render {values}: {done.stderr}")
    parts = [part.strip() for part in done.stdout.split("---\n# Source: ") if part.strip()]
    return "".join(
        f"---\n# Source: {part}\n" for part in sorted(parts, key=lambda part: part.splitlines()[0])
    )


def documents(text: str) -> list[Json]:
    return [thing for thing in yaml.load_all(text, yaml.CSafeLoader) if thing]


def expect(what: str, holds: object, details: object = "") -> None:
    RESULTS.append(bool(holds))
    if not holds:
        print(f"FAILED: {what}\n{details}")


def test() -> None:
    paths = {
        path.name.removesuffix("-values.yaml"): path
        for path in sorted((CHART / "ci").glob("*-values.yaml"))
    }
    with concurrent.futures.ThreadPoolExecutor() as pool:
        releases = dict(zip(paths, pool.map(render, paths.values())))
        for name, older in zip(paths, pool.map(lambda path: render(path, "helm3"), paths.values())):
            expect(f"{name}: Helm 3 and 4 give the same", older == releases[name])
        for name, wrong in zip(paths, pool.map(wrong_for_agent, releases.values())):
            expect(f"{name}: the agent takes its arguments and configuration", not wrong, wrong)
        for helm_name in HELMS:
            errors = pool.map(functools.partial(refusal, helm_name), REFUSED)
            for case, error in zip(REFUSED, errors):
                settings = " ".join(case.settings)
                expect(f"{settings} is refused by {helm_name}", case.message in error, error)
            lints = pool.map(functools.partial(lint, helm_name), paths.values())
            for path, done in zip(paths.values(), lints):
                output = done.stdout + done.stderr
                expect(f"{helm_name} lint {path.name}", done.returncode == 0, output)
    for name, release in releases.items():
        judge(name, release, yaml.safe_load(paths[name].read_text()) or {})
    compare_with_golden(releases)
    check_values()
    check_documentation()
    for name in HELMS:
        check_cases(name)
        check_empty_keys(name)
        check_package(name)
    check_scaling()
    check_notes()
    if missing := [name for name in (*kubernetes.NEEDS, "kubectl") if not find(name)]:
        print(f"NOT RUN: the checks with an API server need {', '.join(missing)}")
    else:
        kubernetes.start_api(flags=API_FLAGS)
        check_apply()
        check_keys()
    say(f"{sum(RESULTS)} passed, {RESULTS.count(False)} failed")
    if not all(RESULTS):
        fail("the chart has faults")


def judge(name: str, text: str, values: Json) -> None:
    """Schemas, CRDs' schemas, and what neither sees."""
    objects = documents(text)
    wrong = [problem for thing in objects for problem in schema_problems(thing)]
    expect(f"{name}: valid for Kubernetes {', '.join(KUBERNETES_VERSIONS)}", not wrong, wrong)
    expect(
        f"{name}: the parts fit together",
        not chart_rules.findings(objects),
        chart_rules.findings(objects),
    )
    wrong = chart_rules.variables_from_the_api(chart_rules.Release(objects), values)
    expect(f"{name}: no variable of the chart needs the API server", not wrong, wrong)


def wrong_for_agent(text: str) -> str:
    """Returns what Alloy says against the arguments and the configuration of a release."""
    objects = documents(text)
    pod = next(thing for thing in objects if thing["kind"] in BASES)["spec"]["template"]["spec"]
    arguments = pod["containers"][0]["args"]
    name = next(
        volume["configMap"]["name"] for volume in pod["volumes"] if volume["name"] == "config"
    )
    files = next(
        (
            thing["data"]
            for thing in objects
            if thing["kind"] == "ConfigMap" and thing["metadata"]["name"] == name
        ),
        {},
    )
    folder = make_folder()
    for file, content in files.items():
        (folder / file).write_text(content.replace("/etc/alloy", str(folder)))
    # A configuration that is not there is the first thing that `run` looks for behind its arguments: code 1. Wrong arguments: 2.
    started = subprocess.run(
        [OPTIONS.alloy, "run", folder / "none", *arguments[2:]],
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    wrong = started.stderr if started.returncode != 1 else ""
    if files:
        path = str(folder) + arguments[1].removeprefix("/etc/alloy")
        validated = subprocess.run(
            [OPTIONS.alloy, "validate", path],
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        errors = [
            line
            for line in (validated.stdout + validated.stderr).splitlines()
            if line.startswith("Error:")
        ]
        # Rights are tested with components that this agent may not have yet.
        is_ahead = errors and all(
            "is known to Alloy but not supported here" in line for line in errors
        )
        wrong += "\n".join(errors) if validated.returncode and not is_ahead else ""
    return wrong


def make_folder() -> pathlib.Path:
    folder = FOLDER / os.urandom(8).hex()
    folder.mkdir()
    return folder


def write_values(values: Json) -> pathlib.Path:
    path = make_folder() / "values.json"
    path.write_text(json.dumps(values))
    return path


def refusal(name: str, case: Refused) -> str:
    """Returns why Helm does not take these values."""
    flags = []
    for setting in case.settings:
        value = setting.partition("=")[2]
        is_json = value.startswith(("[", "{"))
        flags += ["--set-json" if is_json else "--set", setting]
    done = helm(name, "template", "r", CHART, *flags)
    return done.stderr if done.returncode else "it was not refused"


def check_cases(name: str) -> None:
    """Renders all cases in one run of Helm, as the dependencies of one chart."""
    parent = make_folder()
    cases = {
        f"case{number}": case
        for number, case in enumerate(yaml.safe_load((CHART / "ci/cases.yaml").read_text()))
    }
    helm(name, "package", CHART, "-d", parent / "charts")
    parts = [{"name": "alloy", "version": "*", "alias": alias} for alias in cases]
    (parent / "Chart.yaml").write_text(
        json.dumps(
            {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": parts}
        )
    )
    text = render(
        write_values({alias: chart_cases.values_of(case) for alias, case in cases.items()}),
        name,
        parent,
    )
    for alias, case in cases.items():
        own = re.findall(
            rf"^# Source: parent/charts/{alias}/templates/(?!tests/)(?:.*\n(?!# Source))*",
            text + "\n",
            re.MULTILINE,
        )
        wrong = list(
            chart_cases.faults(
                case, [yaml.load(part.removesuffix("---\n"), yaml.CSafeLoader) for part in own]
            )
        )
        expect(f"{name}: {case['name']}", not wrong, wrong)


def check_empty_keys(name: str) -> None:
    """A key without a value, as in `podLabels:`, removes its default. Only the keys that Grafana's chart needs too must have one."""
    needed = {
        "type",
        "listenPort",
        "repository",
        "faroPort",
        "path",
        "pathType",
        "maxReplicas",
        "selectPolicy",
    }

    def emptied(values: Json) -> Json:
        return {
            key: emptied(value) if isinstance(value, dict) and value else None
            for key, value in values.items()
            if key not in needed
        }

    values = emptied(yaml.safe_load((CHART / "values.yaml").read_text()))
    values["controller"]["type"] = "statefulset"
    for part in (
        values["alloy"]["clustering"],
        values["service"],
        values["networkPolicy"],
        values["ingress"],
        values["serviceMonitor"],
    ):
        part["enabled"] = True
    values["alloy"]["resources"] = values["alloy"]["securityContext"] = values["global"][
        "podSecurityContext"
    ] = None
    wrong = [
        problem
        for thing in documents(render(write_values(values), name))
        for problem in schema_problems(thing)
    ]
    expect(f"{name}: keys may be empty", not wrong, wrong)


def check_scaling() -> None:
    """The number of replicas is not in the pod's template, so scaling replaces no pod."""
    for kind in ("statefulset", "deployment"):
        pods = []
        for replicas in (0, 1, 3):
            values = {
                "alloy": {"clustering": {"enabled": True}},
                "controller": {"type": kind, "replicas": replicas},
            }
            release = chart_rules.Release(documents(render(write_values(values))))
            pods.append(release.spec["template"])
        expect(f"scaling a {kind} keeps its pods", pods[0] == pods[1] == pods[2], pods)


def check_notes() -> None:
    """Only Helm 4 shows the notes without a cluster."""
    for settings, words, is_said in [
        ("alloy.clustering.enabled=true", "between members has no keys", True),
        ("alloy.clustering.enabled=true,alloy.clustering.keysSecret.name=a", "has no keys", False),
        ("alloy.configMap.create=false", "has added a toleration", True),
        ("replicas=2", "WARNING: replicas has no effect: use controller.replicas", True),
    ]:
        done = helm("helm4", "install", "r", CHART, "--dry-run=client", "--set", settings)
        expect(
            f"the notes for {settings}",
            done.returncode == 0 and (words in done.stdout.partition("NOTES:")[2]) == is_said,
            done.stdout[-900:] + done.stderr,
        )


def check_apply() -> None:
    """`helm template | kubectl apply` works again after any change, although a Job and a Pod cannot be changed."""
    kubernetes.create("/api/v1/namespaces", {"metadata": {"name": "monitoring"}})
    changes: list[Json] = [
        {},
        {},
        {"alloy": {"extraEnv": [{"name": "A", "value": "b"}]}},
        {"image": {"tag": "next"}, "alloy": {"configMap": {"content": "logging { }"}}},
        {"controller": {"tolerations": [{"key": "a", "operator": "Exists"}]}},
        {"controller": {"tolerations": [{"key": "a", "operator": "Exists"}]}},
        {"controller": {"type": "deployment", "podLabels": {"a": "b"}}},
        {"alloy": {"resources": {"limits": {"memory": "100Mi"}}}},
        {},
    ]
    kubectl = [
        need("kubectl"),
        f"--kubeconfig={FOLDER}/kubeconfig",
        f"--cache-dir={FOLDER}/kubectl",
    ]
    for name, flags in zip(HELMS, ([], ["--server-side", "--force-conflicts"])):
        for values in changes:
            done = subprocess.run(
                [*kubectl, "apply", *flags, "--filename=-"],
                input=render(write_values({"fullnameOverride": name, **values}), name),
                capture_output=True,
                text=True,
                timeout=120,
                check=False,
            )
            expect(f"{name} template | kubectl apply: {values}", not done.returncode, done.stderr)


def check_keys() -> None:
    def run_all(name: str) -> None:
        for number, check in enumerate(chart_keys.CHECKS):
            wrong = ""
            try:
                check(chart_keys.Installation(name, f"{name}-{number}"))
            except Failure as failure:
                wrong = "".join(traceback.format_exception(failure))
            expect(f"{name}: {check.__name__.replace('_', ' ')}", not wrong, wrong)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(run_all, HELMS))


def compare_with_golden(releases: dict[str, str]) -> None:
    """The bases are kept whole, the others as what differs from the base of their kind."""
    kept, golden = {}, CHART / "ci/golden"
    for name, text in releases.items():
        base = BASES[next(thing["kind"] for thing in documents(text) if thing["kind"] in BASES)]
        lines = difflib.unified_diff(
            releases[base].splitlines(),
            text.splitlines(),
            f"{base}.yaml",
            f"{name}.yaml",
            lineterm="",
            n=2,
        )
        kept |= (
            {f"{name}.yaml": text} if name == base else {f"{name}.diff": "\n".join(lines) + "\n"}
        )
    for name, text in kept.items():
        if OPTIONS.update:
            (golden / name).write_text(text)
        old = (golden / name).read_text() if (golden / name).exists() else ""
        lines = difflib.unified_diff(
            old.splitlines(), text.splitlines(), "kept", "now", lineterm="", n=1
        )
        expect(
            f"{name} is up to date (alloy-bin/tests/system/chart.py --update)",
            old == text,
            "\n".join(lines),
        )
    known = {path.name for path in golden.glob("*")}
    expect(
        "golden renders are of values files that exist",
        known == set(kept),
        sorted(known ^ set(kept)),
    )


def check_values() -> None:
    """The values, their schema, and the lists in the templates are the same."""
    values, schema = (
        yaml.safe_load((CHART / "values.yaml").read_text()),
        json.loads((CHART / "values.schema.json").read_text()),
    )
    wrong = [
        name for name in undocumented(values, schema, schema) if not WITHOUT_DEFAULT.fullmatch(name)
    ]
    expect("what the schema has is in the values", not wrong, wrong)
    listed = yaml.safe_load(
        (CHART / "templates/_keys.tpl")
        .read_text()
        .partition('"alloy.knownKeys" -}}')[2]
        .partition("{{- end }}")[0]
    )
    for section in {
        *listed,
        *(name for name, value in values.items() if isinstance(value, dict) and name != "global"),
    }:
        part, defaults = schema, values
        for key in filter(None, section.split(".")):
            part, defaults = part["properties"][key], defaults[key]
        part = schema["definitions"][part["$ref"].rpartition("/")[2]] if "$ref" in part else part
        names = set(listed.get(section, "").split())
        expect(
            f"templates/_keys.tpl and the schema have the keys of `{section}`",
            set(defaults) <= names == set(part["properties"]),
            names ^ set(part["properties"]),
        )
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    expect(
        "appVersion is the agent's version",
        f'\nversion = "{version}"' in (ROOT / "Cargo.toml").read_text(),
        version,
    )


def undocumented(values: Json, schema: Json, root: Json, above: str = "") -> Iterator[str]:
    schema = root["definitions"][schema["$ref"].rpartition("/")[2]] if "$ref" in schema else schema
    for name, part in schema.get("properties", {}).items():
        if name not in values:
            yield above + name
        elif isinstance(values.get(name), dict):
            yield from undocumented(values[name], part, root, f"{above}{name}.")


def check_documentation() -> None:
    """The GitOps examples are valid, and the values inside them render to a good release. The chart takes what docs/kubernetes.md shows."""
    seen = set()
    for path in sorted((ROOT / "docs/kubernetes").glob("*.yaml")):
        for thing in documents(path.read_text()):
            seen.add(thing["kind"])
            expect(
                f"{path.name}: {thing['kind']}", not schema_problems(thing), schema_problems(thing)
            )
            chart = (
                thing["spec"].get("source", {}).get("helm", {})
                if thing["kind"] == "Application"
                else thing["spec"]
            )
            values = (
                chart.get("valuesObject", chart.get("values")) if isinstance(chart, dict) else None
            )
            if values is not None:
                judge(f"values in {path.name}", render(write_values(values)), values)
    expect(
        "GitOps examples of Argo CD and Flux",
        {"Application", "HelmRelease", "OCIRepository"} <= seen,
        seen,
    )
    blocks = re.findall(
        r"^( *)```yaml\n(.*?)^\1```",
        (ROOT / "docs/kubernetes.md").read_text(),
        re.DOTALL | re.MULTILINE,
    )
    shown = [
        values
        for values in (yaml.safe_load(textwrap.dedent(text)) for _, text in blocks)
        if isinstance(values, dict)
    ]
    expect("docs/kubernetes.md shows values", shown)
    for values in shown:
        done = helm("helm4", "template", "r", CHART, "-f", write_values(values))
        expect(
            f"the chart takes what docs/kubernetes.md shows: {values}",
            done.returncode == 0,
            done.stderr,
        )


def check_package(name: str) -> None:
    """Packages the chart, puts the package into another chart, and installs by dry run, for which Helm 3 would need a cluster."""
    parent, values = make_folder(), CHART / "ci/statefulset-values.yaml"
    done = helm(name, "package", CHART, "-d", parent / "charts")
    archive = next(parent.glob("charts/*.tgz"), None) or fail(
        f"{name} does not package: {done.stderr}"
    )
    with tarfile.open(archive) as package:
        inside = package.getnames()
    expect(
        f"{name}: the package has the schema and not the test values",
        "alloy/values.schema.json" in inside and not any("/ci/" in path for path in inside),
    )
    expect(
        f"{name}: the package renders as the folder does",
        render(values, name, archive) == render(values, name),
    )
    part = {"name": "alloy", "version": "*", "condition": "alloy.enabled"}
    above = {
        "global": {"ours": 1, "image": {"registry": "mirror"}},
        "alloy": {"controller": {"type": "deployment"}},
    }
    (parent / "Chart.yaml").write_text(
        yaml.safe_dump(
            {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [part]}
        )
    )
    (parent / "values.yaml").write_text(yaml.safe_dump(above))
    for enabled in ("true", "false"):
        done = helm(name, "template", "r", parent, "--set", f"alloy.enabled={enabled}")
        is_right = done.returncode == 0 and ("image: mirror/alloy:" in done.stdout) == (
            enabled == "true"
        )
        expect(f"{name}: as a part with alloy.enabled={enabled}", is_right, done.stderr)
    if name == "helm4":
        done = helm(
            name, "install", "r", CHART, "-n", "monitoring", "--dry-run=client", "-f", values
        )
        expect(
            "the notes name the claim",
            done.returncode == 0 and "claim alloy-wal" in done.stdout.partition("NOTES:")[2],
            done.stdout[-600:] + done.stderr,
        )


def schema_problems(thing: Json) -> list[str]:
    if thing["apiVersion"] in CRDS:
        validator = crd_validator(
            f"{thing['kind'].lower()}_{thing['apiVersion'].partition('/')[2]}"
        )
        return (
            [
                f"{thing['kind']}: {error.json_path}: {error.message[:200]}"
                for error in validator.iter_errors(thing)
            ]
            if validator
            else []
        )
    return kubernetes_problems(json.dumps(thing, sort_keys=True))


@functools.cache
def kubernetes_problems(text: str) -> list[str]:
    """Validates an object in JSON. This is slow, and many releases have the same objects."""
    thing = json.loads(text)
    problems = []
    for version in KUBERNETES_VERSIONS if thing["kind"] != "VerticalPodAutoscaler" else ():
        try:
            kubernetes_validate.validate(thing, version, strict=True)
        except (
            kubernetes_validate.ValidationError,
            kubernetes_validate.SchemaNotFoundError,
            kubernetes_validate.utils.VersionNotSupportedError,
        ) as error:
            problems.append(f"{thing['kind']} for {version}: {str(error)[:300]}")
    return problems


@functools.cache
def crd_validator(name: str) -> Any:
    path = pathlib.Path(
        os.environ.get("CRD_SCHEMAS", ROOT.parent / "shared/reference/crd-schemas"), f"{name}.json"
    )
    if path.exists():
        return jsonschema.Draft7Validator(json.loads(path.read_text()))
    print(f"NOT RUN: no schema of {name}; CRD_SCHEMAS names the folder")
    return None


if __name__ == "__main__":
    main(test, "OK: the chart is right.", fetch=fetch_helms, update=False)
