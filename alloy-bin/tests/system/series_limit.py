#!/usr/bin/env python3
"""A service exceeds its budget of series, and each series has a tenant, of which one fails.

The same series must arrive through a rolling restart, a kill, and the restart and the kill of a
single agent. The store is a real Prometheus, behind a proxy that notes the tenants.
"""

import collections
import subprocess
import time
import urllib.request

from lib import (
    OPTIONS,
    Agent,
    Prometheus,
    cluster,
    fail,
    main,
    members_agree,
    say,
    start,
    wait_until,
)
from lib.servers import Quiet, serve

PORT, PROXY_PORT, LIMIT, PODS = 8080, 8081, 50, 4
STORE = Prometheus()
SERVICES = ("shop", "mail", "failing")
TARGETS = ", ".join(
    f'{{__address__ = "127.0.0.1:{PORT}", __metrics_path__ = "/{job}", job = "{job}", pod = "{pod}"}}'
    for job in SERVICES
    for pod in range(PODS)
)
CONFIG = f"""
prometheus.scrape "pods" {{
  targets = [{TARGETS}]; forward_to = [prometheus.remote_write.store.receiver]
  scrape_interval = "1s"; scrape_timeout = "1s"; series_limit = {LIMIT}
  clustering {{ enabled = true; group_by = ["job"] }}
}}
prometheus.remote_write "store" {{
  endpoint {{ url = "http://127.0.0.1:{PROXY_PORT}"; tenant_label = "job"; queue_config {{ batch_send_deadline = "300ms" }} }}
}}
"""
USERS = {"shop": 5, "mail": 5, "failing": 5}
FAILING = {"failing"}
REQUESTS = collections.Counter()


class Pages(Quiet):
    def do_GET(self):
        # New series come first, so that a count from the top of the page would choose them.
        users = reversed(range(USERS[self.path[1:]]))
        lines = [f'logins_total{{method="web",user="{user}"}} 1\n' for user in users]
        self.answer(200, "".join(lines).encode())


class Proxy(Quiet):
    def do_POST(self):
        tenant, body = self.headers.get("X-Scope-OrgID"), self.body()
        # A member that has nothing to send tests the endpoint with an empty request.
        if len(body) > 1:
            REQUESTS[tenant] += 1
        if tenant in FAILING:
            return self.answer(503)
        headers = {"Content-Type": self.headers["Content-Type"]}
        request = urllib.request.Request("http://127.0.0.1:9090/api/v1/write", body, headers)
        urllib.request.urlopen(request).close()
        return self.answer(204)


def stored(job, since):
    """Returns the pods and users that have had a sample since then."""
    rows = STORE.query(f'logins_total{{job="{job}"}}[{int((time.time() - since) * 1000)}ms]')
    return {(row["metric"]["pod"], int(row["metric"]["user"])) for row in rows}


def arriving(job):
    since = time.time()
    time.sleep(4)
    return stored(job, since)


def fill_budget(agent):
    """Lets the service grow, and returns the series that arrive."""
    wait_until("all series arrive", lambda: len(arriving("shop")) == 5 * PODS)
    USERS["shop"] = 40
    time.sleep(2)
    known = arriving("shop")
    if len(known) != LIMIT or not all((str(pod), 0) in known for pod in range(PODS)):
        fail(f"{len(known)} series arrive, or known ones do not: {sorted(known)}")
    if len(STORE.query('up{job="shop"} == 1')) != PODS or len(arriving("mail")) != 5 * PODS:
        fail("a target or another service has lost series")
    command = [OPTIONS.alloy, "doctor", f"--url=http://127.0.0.1:{agent.port}"]
    said = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    cause = "the metric logins_total grows by the label user"
    if cause not in said or cause not in agent.get("/"):
        fail(f"the doctor or the front page does not name the cause: {said}")
    # A successor has the new list of a target's series after this time.
    time.sleep(4)
    USERS["shop"] = 60
    return known


def expect_same(known, since, what):
    wait_until(f"the series arrive after {what}", lambda: arriving("shop") == known, 30)
    if others := stored("shop", since) - known:
        fail(f"other series have arrived after {what}: {sorted(others)}")
    say(f"{what}: the same {len(known)} series arrive")


def check_tenants(began):
    if stored("failing", began) or set(REQUESTS) != set(SERVICES):
        fail(f"the requests have the tenants {REQUESTS}")
    FAILING.clear()
    counts = f'count_over_time(up{{job="failing"}}[{int(time.time() - began)}s])'
    wait_until(
        "the backlog of the tenant has arrived",
        lambda: (rows := STORE.query(f"min({counts})")) and int(rows[0]["value"][1]) >= 15,
    )
    say("a failing tenant has stopped no other, and has got its samples")


def check_cluster():
    members = cluster(list("abc"), CONFIG)
    began = time.time()
    start(*members)
    members_agree(members)
    known, since = fill_budget(members[0]), time.time()
    check_tenants(began)
    for member in members:
        member.stop()
        start(member)
        members_agree(members)
    expect_same(known, since, "a rolling restart")
    (owner,) = (one for one in members if one.total("alloy_series_limit_full_groups"))
    owner.kill()
    # Series that were dropped get another chance after 30 s.
    time.sleep(35)
    expect_same(known, since, "a kill")
    for member in members:
        if member is not owner:
            member.stop()


def check_alone():
    # Series of a larger page would keep their room for 20 minutes.
    USERS["shop"] = 5
    agent = Agent("alone", CONFIG)
    start(agent)
    known, since = fill_budget(agent), time.time()
    for end, what in ((agent.stop, "a restart"), (agent.kill, "a crash")):
        end()
        start(agent)
        expect_same(known, since, f"{what} of a single agent")
    # Five of the series are `up` and `scrape_*`.
    if "would leave 65." not in agent.get("/targets/series?search=job%3Dshop"):
        fail("the page of the largest metrics does not show what a sum would save")


def test():
    serve(Pages, PORT)
    serve(Proxy, PROXY_PORT)
    start(STORE)
    check_cluster()
    check_alone()


if __name__ == "__main__":
    main(test, "OK: the budget keeps its series.", ["prometheus"])
