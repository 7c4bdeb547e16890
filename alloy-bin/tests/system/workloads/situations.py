"""Rarer events in the life of the StatefulSet. What they may cost is in docs/concepts/what-can-be-lost.md and docs/reload.md."""

import collections
import itertools
import pathlib
import shutil
import time

from cluster.control_plane import add_volume
from cluster.machine import scratch
from cluster.node import Node
from cluster.release import PATIENCE_S
from lib import fail, wait_until
from lib.kubernetes import request

from .keys import add_keys_by_the_notes, expect_stranger_refused, generated_key
from .scrapes import INTERVAL_S
from .statefulset import DISCOVERY, PIPELINES, STATIC_TARGETS, StatefulSet, get

# A member that dies may lose the scrapes of its last 3 s, and the others notice its death after 3 s.
DEATH_S = 3
# A member that loses all others at once takes itself for cut off, and waits so long before it takes their targets.
ISOLATION_S = 15
# A trial takes 40 s, and up to 45 s more for an endpoint that does not answer.
TRIAL_S = 40 + 45


def test_dead_node(nodes: list[Node]) -> None:
    """The node with the most members dies during an outage, and its volumes never return."""
    release = StatefulSet()
    release.values["alloy"]["clustering"] = {"zoneAware": True}
    release.install()
    release.begin()
    release.begin_outage()
    ((name, _),) = collections.Counter(pod.node for pod in release.pods()).most_common(1)
    dead = [pod for pod in release.pods() if pod.node == name]
    died_at = time.time()
    next(node for node in nodes if node.name == name).crash()
    release.say(f"{name} has died with {', '.join(pod.name for pod in dead)}")
    release.scrapes.wait_scraped(3)
    release.end_outage()
    release.scrapes.wait_fresh(time.time())
    release.say("all targets have new samples without it")
    # This is what an administrator does with a node that will not return.
    request("DELETE", f"/api/v1/nodes/{name}")
    for pod in dead:
        replace_with_new_volume(release, pod.name)
    release.wait_replaced(dead)
    release.wait_members_agree()
    release.scrapes.wait_scraped(2)
    outcome = release.end("a dead node")
    takeover_s = DEATH_S if len(dead) == 1 else ISOLATION_S
    lost_s = sorted(round(scrape.at - died_at, 1) for scrape in outcome.lost)
    missed_s = sorted(round(at - died_at, 1) for _, at in outcome.missed)
    if (
        outcome.doubled
        or any(abs(at) > DEATH_S for at in lost_s)
        or any(not -DEATH_S <= at <= takeover_s for at in missed_s)
    ):
        fail(f"{outcome}; in seconds after the death, lost are {lost_s} and missed {missed_s}")
    release.expect_no_crash()


def replace_with_new_volume(release: StatefulSet, pod: str) -> None:
    namespace = f"/api/v1/namespaces/{release.namespace}"
    claim = request("DELETE", f"{namespace}/persistentvolumeclaims/alloy-wal-{pod}")
    shutil.rmtree(scratch() / claim["spec"]["volumeName"])
    add_volume()
    request("DELETE", f"{namespace}/pods/{pod}?gracePeriodSeconds=0")


def test_upgrade(released_chart: pathlib.Path) -> None:
    """`helm upgrade` replaces the last release's chart and agent. It begins during an outage. Then the cluster gets a key."""
    release = StatefulSet()
    # The released agent is built without the components for Kubernetes.
    release.configure(STATIC_TARGETS + PIPELINES)
    # Without a name, each chart chooses its default, and old and new pods must still form one cluster.
    release.values["alloy"]["clustering"] = {"name": ""}
    # The cluster begins without a key, as one does that an older chart has installed. The upgrade has the default again.
    release.values["alloy"]["clustering"]["keysSecret"] = {"generate": False}
    del release.values["image"]
    chart, release.chart = release.chart, released_chart
    release.install()
    release.begin()
    release.say(f"three members of {release.version()} see each other")
    release.begin_outage()
    release.chart, old = chart, release.pods()
    del release.values["alloy"]["clustering"]["keysSecret"]
    release.upgrade()
    wait_until(
        "the first new pod is ready",
        lambda: {pod.uid for pod in release.pods() if pod.is_ready} - {pod.uid for pod in old},
    )
    release.end_outage()
    release.wait_replaced(old)
    release.wait_members_agree()
    release.helm("test")
    release.end(f"an upgrade to {release.version()}").expect_complete()
    release.expect_orderly_ends(old)
    if generated_key(release):
        fail("the upgrade has generated a key")

    release.begin()
    add_keys_by_the_notes(release)
    expect_stranger_refused(release, "")
    release.end("the steps of the notes that add a key").expect_complete()


def test_bad_change() -> None:
    """With the staged rollout, good and harmful changes are deployed and rolled back."""
    release, good = StatefulSet(), DISCOVERY + PIPELINES
    release.values["alloy"]["stagedRollout"] = True
    release.install()
    release.begin()
    release.helm("test")
    first = release.digest()
    release.expect_hook_refuses()
    release.end("an invalid change").expect_complete()

    release.begin()
    renamed = 'prometheus.scrape "renamed" { job_name = "prometheus.scrape.all"'
    expect_trial_accepts(release, good.replace('prometheus.scrape "all" {', renamed))
    release.end("a renamed component").expect_complete()
    release.begin()
    roll_back(release, first, "1")
    release.end("the rollback of the renamed component").expect_complete()

    release.begin()
    expect_trial_refuses(release, good.replace('"go_.*"', '".*"'), "passed on")
    outcome = release.end("a rule that drops everything")
    times = [scrape.at for scrape in outcome.lost]
    if len({scrape.client for scrape in outcome.lost}) != 1 or max(times) - min(times) > TRIAL_S:
        fail(f"{outcome}: the loss is not that of one member's trial")
    if outcome.doubled or outcome.missed:
        fail(f"{outcome}: {outcome.doubled[:3]}, {outcome.missed[:3]}")

    release.begin()
    roll_back(release, first, "1")
    release.end("the rollback of the refused change").expect_complete()

    release.begin()
    expect_trial_refuses(
        release, good.replace("prometheus:9090", "prometheus.nowhere:9090"), "taken no data"
    )
    release.end("a wrong endpoint").expect_complete()

    release.begin()
    rule = '.targets; rule { target_label = "env"; replacement = "prod" } }'
    expect_trial_accepts(release, good.replace("targets.targets }", "targets" + rule))
    expect_one_change_of_series(release, "a new label on all targets")
    release.begin()
    roll_back(release, first, "1")
    expect_one_change_of_series(release, "the rollback of the label")
    release.expect_no_crash()


def test_refused_change() -> None:
    """A pod that is added after a refusal has no version to run. A rollback ends that, and so does a corrected upgrade."""
    release, good = StatefulSet(), DISCOVERY + PIPELINES
    release.values["alloy"]["stagedRollout"] = True
    release.install()
    release.begin()
    first, pods = release.digest(), release.pods()
    expect_trial_refuses(release, good.replace('"go_.*"', '".*"'), "passed on")

    release.begin()
    # The new pod must also stop this rolling update.
    release.values["controller"]["podAnnotations"] = {"changed": "yes"}
    expect_added_pod_waits(release, first)
    release.size = 3
    roll_back(release, first, "1")
    release.wait_members_agree()
    if release.pods() != pods:
        fail(f"the pods {pods} have become {release.pods()}")
    release.end("a scale-up after a refusal, and the rollback of both").expect_complete()
    release.say("all 3 pods run the first version")

    # The added pod may have saved the first version before it was removed.
    request(
        "DELETE", f"/api/v1/namespaces/{release.namespace}/persistentvolumeclaims/alloy-wal-alloy-3"
    )
    del release.values["controller"]["podAnnotations"], release.values["controller"]["replicas"]
    expect_trial_refuses(release, good.replace('"go_.*"', '".+"'), "passed on")
    release.begin()
    expect_added_pod_waits(release, first)
    expect_trial_accepts(release, good.replace('"go_.*"', '"go_.+"'))
    release.wait_replaced([])
    release.wait_members_agree()
    release.end("a scale-up after a refusal, and a corrected upgrade").expect_complete()
    release.say("all 4 pods run the corrected version")


def expect_added_pod_waits(release: StatefulSet, accepted: str) -> None:
    """Adds a pod while the files are refused. It must stay unready and scrape nothing, and the others must go on."""
    old = release.pods()
    add_volume()
    release.scale(len(old) + 1)
    wait_until(
        "the added pod answers",
        lambda: len(release.pods()) > len(old) and get(release.pods()[-1], "/metrics"),
        PATIENCE_S,
    )
    # A pod that took its share would be ready long before these scrapes end.
    release.scrapes.wait_scraped(6)
    *others, added = release.pods()
    if added.is_ready or any(one.client == added.address for one in release.scrapes.served):
        fail(f"the added pod works with refused files: {added}\n{added.said()[-2000:]}")
    if others != old or not all(accepted in get(pod, "/metrics") for pod in others):
        fail(f"the other pods have not kept the accepted version: {others}")
    release.say(f"{added.name} stays unready, and the others keep the accepted version")


def expect_trial_accepts(release: StatefulSet, config: str) -> None:
    release.configure(config)
    release.upgrade()
    release.helm("test")
    release.wait_all_report("all pods run the good change", release.digest())


def roll_back(release: StatefulSet, digest: str, revision: str) -> None:
    """Runs `helm rollback`, and waits until all pods have the files of the revision. None may try them."""
    trials = {pod.uid: pod.said().count("is tried here") for pod in release.pods()}
    release.helm("rollback", revision)
    wait_until("no pod is too many", lambda: len(release.pods()) == release.size, PATIENCE_S)
    release.helm("test")
    release.wait_all_report("all pods run the earlier version", digest)
    if any(pod.said().count("is tried here") != trials[pod.uid] for pod in release.pods()):
        fail("the rollback has had a trial")


def expect_one_change_of_series(release: StatefulSet, what: str) -> None:
    """Judges the scrapes since `begin`. New labels give a target other slots, so one gap may be up to two intervals long."""
    scrapes, ended_at = release.scrapes, time.time()
    scrapes.wait_fresh(ended_at)
    samples = collections.defaultdict(list)
    for row in scrapes.prometheus.query("answer_number[1h]"):
        for at, number in row["values"]:
            if at >= scrapes.begun_at - INTERVAL_S:
                samples[row["metric"]["instance"]].append((at, int(number), str(row["metric"])))
    stored = {number for own in samples.values() for _, number, _ in own}
    served = [one for one in scrapes.served if scrapes.begun_at <= one.at < ended_at]
    lost = sum(one.number not in stored for one in served)
    doubled = missed = 0
    for own in samples.values():
        pairs = list(itertools.pairwise(sorted(own)))
        doubled += sum(one[2] != other[2] for one, other in pairs) - 1
        for one, other in pairs:
            missed += other[0] - one[0] > (1.9 if one[2] == other[2] else 2.1) * INTERVAL_S
    text = f"{what}: {len(served)} scrapes, {lost} lost, {doubled} doubled, {missed} missed"
    release.say(text)
    if lost or doubled or missed:
        fail(text)


def expect_trial_refuses(release: StatefulSet, config: str, reason: str) -> None:
    """Deploys a valid configuration. `helm test` must fail because of the trial, and all members must keep the last good one."""
    release.configure(config)
    release.upgrade()
    if not release.try_helm("test"):
        fail("helm test has passed a harmful change")
    said = release.all_pods("alloy-test")[-1].said()
    if "Rollout refused" not in said or reason not in said:
        fail(f"helm test has failed for another reason: {said}")
    harmful = release.digest()
    wait_until(
        "no member runs the harmful change",
        lambda: not any(harmful in get(pod, "/metrics") for pod in release.pods()),
    )
