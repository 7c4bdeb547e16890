#!/usr/bin/env python3
"""`mimir.rules.kubernetes` and `loki.rules.kubernetes` in a cluster, with a real API server and a mock ruler.

The agents reach the API server through a proxy that can spoil lists. `promtool` reads each group that Mimir would get.
"""

import json
import re
import textwrap
import threading
import time
import urllib.parse

from lib import FOLDER, Agent, cluster, fail, main, members_agree, run, say, start, wait_until
from lib.kubernetes import NEEDS, create, request, send, start_api
from lib.servers import Quiet, serve

GROUP = "monitoring.coreos.com"
MIMIR, LOKI = "/prometheus/config/v1/rules", "/loki/api/v1/rules"
UID = "00000000-1111-2222-3333-444444444444"
FOREIGN = ["by-hand", f"alloy2/a/b/{UID}", f"alloy/eu/a/b/{UID}", "alloy/a/b/c", f"alloy-a-b-{UID}"]
# These have the form of the component's namespaces. One is from another Kubernetes cluster, and one names none.
OF_OTHER_CLUSTER, UNSIGNED = f"alloy/shop/web/{UID}", f"alloy/shop/unsigned/{UID}"
FOREIGN += [OF_OTHER_CLUSTER, UNSIGNED]
SIGNATURE = "\n# Kubernetes cluster "
COMMON = """address = "http://127.0.0.1:8000"; tenant_id = "shop"; http_headers = {"X-Member" = [sys.env("MEMBER")]}
client { api_server = "http://127.0.0.1:8001" }; external_labels = {cluster = "eu"}
extra_query_matchers { matcher { name = "cluster"; match_type = "="; value = "eu" } }"""
CONFIG = f"""
mimir.rules.kubernetes "a" {{ {COMMON}; rule_selector {{ match_labels = {{to = "mimir"}} }}; rule_namespace_selector {{ match_labels = {{rules = "yes"}} }} }}
loki.rules.kubernetes "a" {{ {COMMON}; rule_selector {{ match_labels = {{to = "loki"}} }}; sync_interval = "2s" }}
"""
# The groups of each ruler by namespace and name; each write with its ruler, member, method and body; the current faults.
STORED: dict[str, dict[tuple[str, str], dict]] = {MIMIR: {}, LOKI: {}}
WRITES: list[tuple[str, str, str, str]] = []
FAULTS: set[str] = set()
LOCK = threading.Lock()
NOTE = '{{ $value }} is "high":\n\tü 🔥 \x85\x7f'


def scalar(value: object, column: int, in_item: bool) -> str:
    """Writes a value after its key, as `go.yaml.in/yaml/v3` does. The key is in that column."""
    if not isinstance(value, str):
        return f" {json.dumps(value)}\n"
    if "\n" in value and value.replace("\n", "").isprintable():
        # In an item of a list, the header announces four columns, and the lines get two.
        header = "|" + "4" * (value[0] in " \n") + "-" * (value[-1] != "\n")
        indent = " " * (column + (2 if in_item else 4))
        return f" {header}\n" + "".join(f"{indent}{line}\n" for line in value.splitlines())
    # Go takes a number that is too large for a text, and writes it without quotes.
    is_number = re.fullmatch(r"[\d.]+(e\d{1,2})?", value)
    if re.fullmatch(r"\w[\w ./=-]*", value, re.ASCII) and not is_number and value != "y":
        return f" {value}\n"
    return " " + json.dumps(value).replace(r"\ud83d\udd25", r"\U0001F525") + "\n"


def mapping(fields: dict, column: int, in_item: bool = False) -> str:
    text, inner = "", column + (2 if in_item else 4)
    for key, value in sorted(fields.items(), key=lambda field: field[0] != "name"):
        text += f"{' ' * column}{key}:"
        if isinstance(value, dict):
            text += "\n" + mapping(value, inner)
        elif isinstance(value, list):
            text += "\n"
            for item in value:
                if isinstance(item, dict):
                    text += f"{' ' * inner}- {mapping(item, inner + 2, True).lstrip()}"
                else:
                    text += f"{' ' * inner}-{scalar(item, inner, True)}"
        else:
            text += scalar(value, column, in_item)
    return text


class Ruler(Quiet):
    def do_GET(self) -> None:
        groups: dict[str, list[dict]] = {}
        with LOCK:
            for (namespace, _), group in STORED[self.path].items():
                groups.setdefault(namespace, []).append(group)
        text = mapping(groups, 0)
        if "ruler" in FAULTS or self.headers["X-Scope-OrgID"] != "shop":
            self.answer(500, b"no store")
        else:
            self.answer(200 if text else 404, text.encode() or b"no rule groups found")

    def do_POST(self) -> None:
        ruler = MIMIR if self.path.startswith(MIMIR) else LOKI
        namespace, *name = map(urllib.parse.unquote, self.path[len(ruler) + 1 :].split("/"))
        body = self.body().decode()
        if "refused" in body or "full" in FAULTS and '"second"' in body:
            return self.answer(400, b"parse error")
        with LOCK:
            WRITES.append((ruler, self.headers["X-Member"], self.command, body))
            if self.command == "DELETE":
                STORED[ruler].pop((namespace, name[0]), None)
            else:
                # A ruler writes durations in its own way.
                group = json.loads(body.replace('"90s"', '"1m30s"'))
                STORED[ruler][namespace, group["name"]] = group
        return self.answer(202)

    do_DELETE = do_POST


class Proxy(Quiet):
    def do_GET(self) -> None:
        if "second page" in FAULTS and "continue=" in self.path:
            return self.answer(410, b"the token has expired")
        if "namespaces" in FAULTS and "/namespaces?" in self.path:
            return self.answer(403, b"forbidden")
        if "no UID" in FAULTS and self.path.endswith("/kube-system"):
            return self.answer(403, b"forbidden")
        if "no list" in FAULTS:
            return self.answer(200, b"{}")
        with send("GET", self.path, timeout_s=None) as answer:
            self.close_connection = True
            self.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
            for line in answer:
                self.wfile.write(
                    line[: len(line) // 2]
                    if "cut off" in FAULTS and "watch=" not in self.path
                    else line
                )
        return None


def test() -> None:
    start_api()
    serve(Ruler, 8000)
    serve(Proxy, 8001)
    web, logs = make_objects()
    own = SIGNATURE + request("GET", "/api/v1/namespaces/kube-system")["metadata"]["uid"]
    queries = dict.fromkeys([*FOREIGN, web], "  a\nor b\n")
    queries |= {OF_OTHER_CLUSTER: f"a{SIGNATURE}{UID}", f"alloy/shop/gone/{UID}": f"a{own}"}
    for namespace, query in queries.items():
        rule = {"record": "a", "expr": query, "labels": {"commit": "12e4567"}}
        STORED[MIMIR][namespace, "old"] = {"name": "old", "rules": [rule]}
    agents = cluster(["a", "b", "c"], CONFIG)
    for agent in agents:
        agent.environment = {"MEMBER": agent.name}
    start(*agents)
    members_agree(agents)
    wait_until(
        "the rules arrive",
        lambda: (
            len(STORED[MIMIR]) == len(FOREIGN) + 121
            and names(web) == ["a/b c?"]
            and STORED[LOKI]
            and not names(f"alloy/shop/gone/{UID}")
        ),
    )
    check_content(web, logs, own)
    time.sleep(5)
    first = owner(agents)
    WRITES.clear()
    rename("second")
    expect_change(web, "second", first)
    first.kill()
    agents.remove(first)
    rename("third")
    heir = owner(agents)
    expect_change(web, "third", heir)
    for fault, reason in [
        ("second page", "410"),
        ("cut off", "EOF"),
        ("no list", "no list"),
        ("namespaces", "403"),
        ("ruler", "no store"),
    ]:
        meet(fault, reason, heir)
    invalid_resources(web, heir)
    failed_replacement(heir)
    # Without the UID of the cluster, the owner still deletes the rules of the resources that it has seen.
    FAULTS.add("no UID")
    STORED[LOKI].clear()
    wait_until("rules that were deleted by hand return", lambda: STORED[LOKI])
    request("PATCH", "/api/v1/namespaces/shop", {"metadata": {"labels": {"rules": "no"}}})
    request("DELETE", f"{path('shop')}/logs")
    wait_until(
        "only foreign rules remain",
        lambda: (
            sorted(STORED[MIMIR]) == sorted((one, "old") for one in FOREIGN) and not STORED[LOKI]
        ),
    )
    say("rules that are no longer selected are deleted, and those of others stay")


def path(namespace: str) -> str:
    return f"/apis/{GROUP}/v1/namespaces/{namespace}/prometheusrules"


def group(name: str, query: str = "\n  up == 0") -> dict:
    rule = {
        "alert": "Down",
        "expr": query,
        "for": "90s",
        "labels": {"cluster": "own", "commit": "12e4567"},
        "annotations": {"note": NOTE},
    }
    return {
        "name": name,
        "labels": {"team": "a"},
        "partial_response_strategy": "warn",
        "rules": [rule, {"record": "one", "expr": 1}],
    }


def make_objects() -> tuple[str, str]:
    """Returns the rulers' namespaces for the resources `web` and `logs`."""
    create("/api/v1/namespaces", {"metadata": {"name": "shop", "labels": {"rules": "yes"}}})
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"plural": "prometheusrules", "kind": "PrometheusRule"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    create(
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        {"metadata": {"name": f"prometheusrules.{GROUP}"}, "spec": spec},
    )
    wait_until("rules are served", lambda: request("GET", path("shop"), is_sure=False))

    def make(namespace: str, name: str, to: str, content: dict, **metadata: object) -> str:
        metadata |= {"name": name, "labels": {"to": to}}
        body = {
            "apiVersion": f"{GROUP}/v1",
            "kind": "PrometheusRule",
            "metadata": metadata,
            "spec": {"groups": [content]},
        }
        return create(path(namespace), body)["metadata"]["uid"]

    for number in range(120):
        make("shop", f"many-{number}", "mimir", group(f"many-{number}"))
    make("default", "unselected", "mimir", group("a"))
    web = make(
        "shop",
        "web",
        "mimir",
        group("a/b c?"),
        annotations={"monitoring.grafana.com/source_tenants": "x, y"},
    )
    logs = make("shop", "logs", "loki", group("logs", 'rate({app="web"} | json [1m]) > 0'))
    return f"alloy/shop/web/{web}", f"alloy-shop-logs-{logs}"


def check_content(web: str, logs: str, signature: str) -> None:
    labels = {"cluster": "eu", "team": "a"}
    rules = [
        {
            "alert": "Down",
            "expr": 'up{cluster="eu"} == 0' + signature,
            "for": "1m30s",
            "labels": labels | {"commit": "12e4567"},
            "annotations": {"note": NOTE},
        },
        {"record": "one", "expr": "1", "labels": labels},
    ]
    if STORED[MIMIR][web, "a/b c?"] != {
        "name": "a/b c?",
        "rules": rules,
        "source_tenants": ["x", "y"],
    }:
        fail(f"Mimir has {STORED[MIMIR][web, 'a/b c?']}")
    if (
        STORED[LOKI][logs, "logs"]["rules"][0]["expr"]
        != 'rate({app="web",cluster="eu"} | json [1m]) > 0' + signature
    ):
        fail(f"Loki has {STORED[LOKI]}")
    bodies = {body for *_, body in WRITES if "many-" in body}
    (FOLDER / "rules.yml").write_text(
        "groups:\n" + "".join(f"-\n{textwrap.indent(body, '  ')}\n" for body in bodies)
    )
    if "240 rules found" not in run("promtool", "check", "rules", "--lint=none", "rules.yml"):
        fail("promtool does not find all rules")
    say("the rulers have the selected rules, and promtool reads them")


def names(namespace: str) -> list[str]:
    return [name for known, name in list(STORED[MIMIR]) if known == namespace]


def rename(*groups: str) -> None:
    request("PATCH", f"{path('shop')}/web", {"spec": {"groups": [group(name) for name in groups]}})


def owner(agents: list[Agent]) -> Agent:
    owners = wait_until(
        "there is an owner",
        lambda: [one for one in agents if one.total("alloy_rules_owner", "mimir")],
    )
    return owners[0] if len(owners) == 1 else fail("there are several owners")


def expect_change(namespace: str, name: str, member: Agent) -> None:
    wait_until(f"the group is called {name}", lambda: names(namespace) == [name])
    time.sleep(3)
    writes = [write[:3] for write in WRITES]
    if writes != [(MIMIR, member.name, "POST"), (MIMIR, member.name, "DELETE")]:
        fail(f"one change by {member.name} has made these writes: {writes}")
    WRITES.clear()
    say(f"only the owner {member.name} writes, and only what has changed")


def meet(fault: str, reason: str, member: Agent) -> None:
    def health() -> dict:
        return member.json("/api/v0/web/components/mimir.rules.kubernetes.a")["health"]

    FAULTS.add(fault)
    request("PATCH", f"{path('shop')}/web", {"metadata": {"annotations": {"touched": fault}}})
    wait_until(f"the owner reports {reason}", lambda: reason in health()["message"])
    FAULTS.clear()
    wait_until("it recovers", lambda: health()["state"] == "healthy")
    if WRITES:
        fail(f"the fault {fault} has made writes: {WRITES[:3]}")
    say(f"{fault}: nothing is deleted")


def invalid_resources(web: str, member: Agent) -> None:
    rename("twice", "twice")
    wait_until(
        "the invalid resource is reported", lambda: "two groups are called" in member.trouble()
    )
    rename("refused")
    wait_until("the refused group is reported", lambda: "parse error" in member.trouble())
    request("DELETE", f"{path('shop')}/many-0")
    wait_until(
        "other resources are followed",
        lambda: all(name != "many-0" for _, name in list(STORED[MIMIR])),
    )
    if names(web) != ["third"]:
        fail("an invalid resource has lost its rules")
    say("an invalid resource keeps its last rules, and holds up no other")


def failed_replacement(member: Agent) -> None:
    def make() -> str:
        body = {
            "apiVersion": f"{GROUP}/v1",
            "kind": "PrometheusRule",
            "metadata": {"name": "again", "labels": {"to": "mimir"}},
            "spec": {"groups": [group("first"), group("second")]},
        }
        return f"alloy/shop/again/{create(path('shop'), body)['metadata']['uid']}"

    old = make()
    wait_until("both groups are stored", lambda: len(names(old)) == 2)
    # No round may see the moment without the resource.
    FAULTS.update({"ruler", "full"})
    request("DELETE", f"{path('shop')}/again")
    new = make()
    wait_until("the owner cannot list", lambda: "no store" in member.trouble())
    FAULTS.remove("ruler")
    wait_until("one group is replaced", lambda: names(new) == ["first"] and len(names(old)) < 2)
    time.sleep(3)
    if names(old) != ["second"]:
        fail("a group was deleted although its successor was refused")
    FAULTS.clear()
    request("PATCH", f"{path('shop')}/again", {"metadata": {"annotations": {"touched": "yes"}}})
    wait_until("both are replaced", lambda: len(names(new)) == 2 and not names(old))
    say("a group stays until its successor is stored")


if __name__ == "__main__":
    main(test, "OK: the rules follow the cluster.", (*NEEDS, "promtool"))
