"""The StatefulSet of the README with the minimal image. Three members with claims share targets, and log files on a volume that all mount."""

import hashlib
import json
import pathlib
import threading
import time
import urllib.request

from cluster.control_plane import add_volume
from cluster.pods import Pod
from cluster.release import PATIENCE_S, Release
from lib import fail, wait_until
from lib.kubernetes import create, request

from .scrapes import ADDRESSES, INTERVAL_S, PORT, Outcome, Scrapes
from .store import Store, lines

DISCOVERY = """
discovery.kubernetes "targets" {
  role = "endpointslice"
  namespaces { own_namespace = true }
  selectors { role = "endpointslice"; label = "kubernetes.io/service-name=targets" }
}
discovery.relabel "targets" { targets = discovery.kubernetes.targets.targets }
"""
LISTED = ", ".join(f'{{ __address__ = "{address}:{PORT}" }}' for address in ADDRESSES)
# This replaces `DISCOVERY` for an agent that cannot ask the API server.
STATIC_TARGETS = f'discovery.relabel "targets" {{ targets = [{LISTED}] }}'
PIPELINES = f"""
prometheus.scrape "all" {{
  targets = discovery.relabel.targets.output; forward_to = [prometheus.relabel.trim.receiver]
  scrape_interval = "{INTERVAL_S}s"; scrape_timeout = "{INTERVAL_S}s"; clustering {{ enabled = true }}
}}
prometheus.relabel "trim" {{
  forward_to = [prometheus.remote_write.store.receiver]
  rule {{ source_labels = ["__name__"]; regex = "go_.*"; action = "drop" }}
}}
prometheus.remote_write "store" {{ endpoint {{ url = "http://prometheus:9090/api/v1/write" }} }}
local.file_match "logs" {{ path_targets = [{{ __path__ = "/mnt/logs/*.log" }}] }}
loki.source.file "logs" {{ targets = local.file_match.logs.targets; forward_to = [loki.write.store.receiver]; clustering {{ enabled = true }} }}
loki.write "store" {{ endpoint {{ url = "http://loki:3101/loki/api/v1/push" }} }}
"""
MISSPELT = "scrape_timeuot"


class StatefulSet(Release):
    def __init__(self) -> None:
        super().__init__("statefulset", "statefulset", 3, "restricted")
        self.scrapes, self.store = Scrapes(), Store(3101, lines)
        self.add_service("targets", PORT, ADDRESSES)
        self.add_service("prometheus", 9090)
        self.add_service("loki", 3101)
        for _ in range(self.size):
            add_volume()
        shared = add_volume("ReadWriteMany")
        claim = {
            "accessModes": ["ReadWriteMany"],
            "resources": {"requests": {"storage": "1Gi"}},
            "volumeName": shared.name,
        }
        create(
            f"/api/v1/namespaces/{self.namespace}/persistentvolumeclaims",
            {"metadata": {"name": "logs"}, "spec": claim},
        )
        self.written: list[str] = []
        threading.Thread(target=self.write_lines, args=(shared,), daemon=True).start()
        self.first_line = 0
        mount = {"name": "logs", "mountPath": "/mnt/logs", "readOnly": True}
        volume = {"name": "logs", "persistentVolumeClaim": {"claimName": "logs"}}
        self.values = {
            "image": {"tag": f"{self.version()}-minimal"},
            "alloy": {"configMap": {}, "mounts": {"extra": [mount]}},
            "controller": {"volumes": {"extra": [volume]}},
        }
        self.configure(DISCOVERY + PIPELINES)

    def write_lines(self, folder: pathlib.Path) -> None:
        """Writes ten lines a second to six files. The backlog of more would stall an agent that is not optimized."""
        while True:
            self.written.append(f"line {len(self.written)}")
            with (folder / f"{len(self.written) % 6}.log").open("a") as file:
                print(self.written[-1], file=file)
            time.sleep(0.1)

    def configure(self, config: str) -> None:
        """Sets the configuration of the next `install` or `upgrade`. In it, `; ` ends a line."""
        self.config = config
        self.values["alloy"]["configMap"]["content"] = config.replace("; ", "\n")

    def scale(self, size: int) -> None:
        self.size = self.values["controller"]["replicas"] = size
        self.upgrade()

    def begin(self) -> None:
        """Waits until the members work together. What follows is judged."""
        self.wait_members_agree()
        self.scrapes.begin()
        self.first_line = len(self.written)

    def end(self, what: str) -> Outcome:
        """Judges the lines since `begin`, and returns what has become of the scrapes."""
        written = self.written[self.first_line :]
        outcome = self.scrapes.outcome()
        self.say(f"{what}: {outcome}")
        # A stall on a busy machine can repeat a scrape of each of the member's targets. More means that targets have two owners.
        if len(outcome.repeated) > len(ADDRESSES):
            fail(f"{outcome}: {outcome.repeated[:3]}")
        # The next owner of a file sends undelivered batches again (decision 0011), so repeats are only counted.
        self.store.expect_stored_once(f"{self.namespace}: {what}: lines of shared files", written)
        return outcome

    def begin_outage(self) -> None:
        """Takes both receivers away, and waits until each member has a backlog."""
        self.scrapes.go_away()
        self.store.go_away()
        self.scrapes.wait_scraped(3)

    def end_outage(self) -> None:
        self.scrapes.come_back()
        self.store.come_back()

    def wait_members_agree(self) -> None:
        names = [f"alloy-{number}" for number in range(self.size)]
        wait_until(
            "the members see each other", lambda: all(peers(pod) == names for pod in self.pods())
        )

    def wait_all_report(self, what: str, line: str) -> None:
        """Waits until each member has this text among its metrics."""
        wait_until(
            what, lambda: all(line in get(pod, "/metrics") for pod in self.pods()), PATIENCE_S
        )

    def digest(self) -> str:
        """Returns the label by which members report the configuration of the installed release."""
        return f'sha256="{hashlib.sha256(self.installed_config().encode()).hexdigest()}"'

    def installed_config(self) -> str:
        path = f"/api/v1/namespaces/{self.namespace}/configmaps/alloy"
        config: str = request("GET", path)["data"]["config.alloy"]
        return config

    def expect_hook_refuses(self) -> None:
        """Tries an upgrade with a misspelt argument. The chart's hook must end it before the ConfigMap changes."""
        good, installed = self.config, self.installed_config()
        self.configure(good.replace("scrape_timeout", MISSPELT))
        if not self.try_helm("upgrade", *self.arguments()) or self.installed_config() != installed:
            fail("helm upgrade has taken an invalid configuration")
        wait_until(
            "the hook's log names the argument",
            lambda: MISSPELT in self.all_pods("alloy-validate")[-1].said(),
        )
        self.configure(good)
        self.say("the hook has refused an invalid configuration")


def get(pod: Pod, path: str) -> str:
    with urllib.request.urlopen(f"http://{pod.address}:12345{path}", timeout=10) as answer:
        body: bytes = answer.read()
    return body.decode()


def peers(pod: Pod) -> list[str]:
    """Returns the names of the members that share the work, as this one sees them."""
    members = json.loads(get(pod, "/api/v0/web/peers"))
    return sorted(member["name"] for member in members if member["state"] == "participant")


def test_statefulset() -> None:
    release = StatefulSet()
    release.install()
    release.begin()
    release.say("three members see each other")
    release.begin_outage()
    old = release.begin_rollout()
    release.wait_replaced(old)
    release.wait_members_agree()
    release.end_outage()
    release.scrapes.wait_fresh(time.time())
    release.say("all pods were replaced during an outage")
    change_configuration(release)
    release.helm("test")
    release.end("outage, rollout and reloads").expect_complete()
    release.expect_orderly_ends(old)


def change_configuration(release: StatefulSet) -> None:
    """Takes the running pods through an invalid configuration, with and without the hook, and through a valid one."""
    good, pods = release.config, {pod.uid for pod in release.pods()}
    release.expect_hook_refuses()
    release.values["alloy"]["configMap"]["check"] = False
    release.configure(good.replace("scrape_timeout", MISSPELT))
    release.upgrade()
    release.wait_all_report("all pods refuse the file", "\nalloy_config_last_load_successful 0")
    release.values["alloy"]["configMap"]["check"] = True
    rule = 'rule { source_labels = ["__name__"]; regex = "up"; target_label = "added"; replacement = "yes" }'
    release.configure(good.replace("rule {", rule + "; rule {"))
    release.upgrade()
    release.wait_all_report("all pods run the new file", release.digest())
    wait_until(
        "the new rule applies to all targets",
        lambda: len(release.scrapes.prometheus.query('up{added="yes"}')) == len(ADDRESSES),
    )
    if {pod.uid for pod in release.pods()} != pods:
        fail("a new configuration has replaced pods")
    release.say("the pods have refused an invalid ConfigMap, and loaded a valid one")
