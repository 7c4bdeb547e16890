#!/usr/bin/env python3
"""Each discovery of fleets meets an empty reply, a failing second page, 401, 429, a hanging server, a revoked token and an empty list.

Then the same APIs give targets to a ScrapeConfig.
"""

import time
import urllib.request

from fleets.mock import Mock
from fleets.targets import exported, trouble
from lib import Agent, fail, main, say, start, wait_until
from lib.mock_api import MockApi

# The arguments of each discovery, and its number of targets.
KINDS = {
    "azure": (
        'endpoint = URL; subscription_id = "sub"; oauth { client_id = "c"; tenant_id = "t"; client_secret = "s" }',
        3,
    ),
    "consul": ('server = URL; token = "old"', 2),
    "consulagent": ("server = URL", 2),
    "dockerswarm": ('host = URL; role = "tasks"', 5),
    "gce": ('endpoint = URL; project = "shop"; zone = "z"', 2),
    "kubelet": ('url = URL; namespaces = ["shop"]', 4),
    "nomad": ("server = URL", 2),
}
# Each fault, and the texts of which the health must have one.
FAULTS = {
    "no body": ["is not valid"],
    "second": ["broken page", "/pods is not valid"],
    "401": ["401 Unauthorized: who are you"],
    "429": ["429 Too Many Requests: slow down"],
    "hang": ["no complete answer within"],
}


class Trial:
    """An agent with all discoveries, each with its own server."""

    def __init__(self) -> None:
        self.mocks = {kind: Mock(port) for port, kind in enumerate(KINDS, 8001)}
        self.tokens = Mock(8000)
        config = "\n".join(
            f'discovery.{kind} "a" {{ refresh_interval = "1s"; {arguments} }}'.replace(
                "URL", f'"{self.mocks[kind].url}"'
            )
            for kind, (arguments, _) in KINDS.items()
        )
        self.agent = Agent("agent", config, environment=self.tokens.environment())
        start(self.agent)
        counts = [count for _, count in KINDS.values()]
        wait_until("all targets are found", lambda: [len(one) for one in self.targets()] == counts)
        self.first = self.targets()
        if plain := [kind for kind, mock in self.mocks.items() if not mock.has_compressed]:
            fail(f"{plain} do not ask for gzip")

    def targets(self) -> list:
        return [exported(self.agent, f"discovery.{kind}.a") for kind in KINDS]

    def troubles(self) -> list[str]:
        """Returns the health of each discovery, and fails if a target has changed."""
        troubles = [trouble(self.agent, f"discovery.{kind}.a") for kind in KINDS]
        return (
            troubles
            if self.targets() == self.first
            else fail(f"the targets have changed: {troubles}")
        )

    def set_fault(self, fault: str) -> None:
        for mock in self.mocks.values():
            if mock.fault == "hang":
                mock.released.set()
            mock.fault, mock.requests = fault, []

    def meet(self, fault: str) -> None:
        self.set_fault(fault)
        wait_until(
            f"all report the fault {fault}",
            lambda: all(any(text in one for text in FAULTS[fault]) for one in self.troubles()),
        )
        if fault == "429":
            self.check_pauses()
        if fault == "401":
            self.agent.write(self.agent.config.replace('"old"', '"new"'))
            urllib.request.urlopen(f"http://127.0.0.1:{self.agent.port}/-/reload", b"", 60).close()
            wait_until(
                "new arguments fail, too", lambda: "does not tell it" in "".join(self.troubles())
            )
        self.set_fault("")
        wait_until("all recover", lambda: not any(self.troubles()))
        say(f"{fault}: all {len(KINDS)} keep their targets, say why, and recover")

    def check_pauses(self) -> None:
        for kind, mock in self.mocks.items():
            last: dict[str, float] = {}
            for at, path in list(mock.requests):
                if at - last.get(path, 0) < 2.9:
                    fail(f"{kind} does not wait for Retry-After: {mock.requests}")
                last[path] = at


def test() -> None:
    trial = Trial()
    for fault in FAULTS:
        trial.meet(fault)
    for mock in [trial.tokens, *trial.mocks.values()]:
        mock.token = "second"
    wait_until("a revoked token is refused", lambda: any(trial.troubles()))
    time.sleep(2)
    wait_until("the tokens are renewed", lambda: not any(trial.troubles()))
    if trial.mocks["consul"].consul_tokens != {"old", "new"}:
        fail("Consul has not got its new token")
    say("revoked tokens are renewed")
    trial.set_fault("empty list")
    wait_until(
        "an empty list removes the targets",
        lambda: not any(trial.targets()) and not trial.agent.trouble(),
    )
    trial.set_fault("")
    wait_until("the targets return", lambda: trial.targets() == trial.first)
    say("an empty list removes the targets")
    trial.agent.stop()
    scrape_config(trial.tokens)


def scrape_config(mock: Mock) -> None:
    """A resource cannot set the address of a cloud, so Azure and GCE get no credentials here, and the mock as their proxy."""
    spec = {
        "consulSDConfigs": [
            {
                "server": mock.url.removeprefix("http://"),
                "scheme": "HTTP",
                "nodeMeta": {"a": "b"},
                "refreshInterval": "1s",
            }
        ],
        "nomadSDConfigs": [{"server": mock.url, "allowStale": False, "refreshInterval": "1s"}],
        "dockerSwarmSDConfigs": [
            {
                "host": mock.url,
                "role": "Nodes",
                "filters": [{"name": "role", "values": ["manager"]}],
                "refreshInterval": "1s",
            }
        ],
        "azureSDConfigs": [
            {
                "subscriptionID": "sub",
                "authenticationMethod": "ManagedIdentity",
                "proxyFromEnvironment": True,
            }
        ],
        "gceSDConfigs": [{"project": "shop", "zone": "z"}],
        "relabelings": [
            {"sourceLabels": ["__address__"], "targetLabel": "instance"},
            {"targetLabel": "__address__", "replacement": "127.0.0.1:8000"},
        ],
    }
    api = MockApi(8100)
    api.send("scrapeconfigs", {"metadata": {"namespace": "shop", "name": "fleets"}, "spec": spec})
    config = f'prometheus.operator.scrapeconfigs "a" {{ forward_to = []; client {{ api_server = "{api.url}" }} }}'
    environment = {
        "CONSUL_HTTP_TOKEN": "of-the-agent",
        "CONSUL_HTTP_TOKEN_FILE": "missing.token",
        "GOOGLE_APPLICATION_CREDENTIALS": "missing.json",
        "AZURE_POD_IDENTITY_AUTHORITY_HOST": "",
        "AZURE_AUTHORITY_HOST": mock.url,
        "HTTPS_PROXY": mock.url,
        "NO_PROXY": "127.0.0.1",
    }
    agent = Agent("operator", config, environment=environment)
    start(agent)
    wait_until(
        "the resource has 7 targets",
        lambda: len(agent.json("/api/v0/cluster/ownership")["keys"]) == 7,
    )
    wait_until(
        "the clouds lack credentials",
        lambda: "missing.json" in agent.trouble() and "AZURE_POD_IDENTITY" in agent.trouble(),
    )
    if mock.consul_tokens != {None}:
        fail("the server of a resource has got the agent's token")
    mock.fault = "empty list"
    wait_until("its targets go", lambda: not agent.json("/api/v0/cluster/ownership")["keys"])
    say("a ScrapeConfig follows these APIs")


if __name__ == "__main__":
    main(test, "OK: no failure removes a target.")
