"""The rows of discovery. An item is one target in one refresh, and the list does not change.

The mocks count the refreshes. Where there is none, the agent's own metrics do, and the figures
include ten views of them a second.
"""

import json
import pathlib
import urllib.parse
from collections.abc import Callable
from typing import Any

from fleets.mock import Handler, Mock
from lib import FOLDER, OPTIONS, Program, dnsmasq, fail, run, start, wait_until
from lib.servers import Quiet, serve
from shape.store import PORTS

from . import messages
from .feeds import JSON
from .row import MAKING, Input, Row, Size, chance, once, scaled
from .trial import Trial

PLAIN = "discovery.http"
ADDRESSES_PER_NAME = 10
type Json = dict[str, Any]


def lists(small: int, large: int, refreshes: int) -> Callable[[Size], Input]:
    def make(size: Size) -> Input:
        count = size.pick(small, large)
        return Input(f"lists of {count} targets", [b""] * scaled(refreshes), count)

    return make


USUAL_LISTS = lists(50, 500, 30)


def addresses(trial: Trial) -> list[str]:
    numbers = chance("addresses").sample(range(1 << 16), trial.input.items_per_piece)
    return [f"198.18.{number >> 8}.{number & 255}" for number in numbers]


def groups(trial: Trial) -> str:
    return json.dumps(
        [
            {"targets": [f"{address}:9102"], "labels": messages.labels(index, Size.LARGE)}
            for index, address in enumerate(addresses(trial))
        ]
    )


def containers(trial: Trial) -> str:
    return json.dumps(
        [
            {
                "Id": messages.identifier(index, 32).hex(),
                "Names": [f"/tickets-{index}"],
                "Labels": messages.labels(index, Size.LARGE),
                "Ports": [{"PrivatePort": 9102, "Type": "tcp"}],
                "HostConfig": {"NetworkMode": "bridge"},
                "NetworkSettings": {"Networks": {"bridge": {"IPAddress": address}}},
            }
            for index, address in enumerate(addresses(trial))
        ]
    )


def instances(trial: Trial) -> str:
    def instance(index: int, address: str) -> str:
        pairs = messages.labels(index, Size.LARGE).items()
        tags = "".join(f"<item><key>{key}</key><value>{text}</value></item>" for key, text in pairs)
        own = f"<instanceId>i-{index:x}</instanceId><privateIpAddress>{address}</privateIpAddress>"
        return f"<item>{own}<tagSet>{tags}</tagSet></item>"

    items = "".join(instance(*pair) for pair in enumerate(addresses(trial)))
    reservations = (
        f"<reservationSet><item><instancesSet>{items}</instancesSet></item></reservationSet>"
    )
    return f"<DescribeInstancesResponse>{reservations}</DescribeInstancesResponse>"


def discovery(
    name: str,
    body: str,
    prepare: Callable[[Trial], object],
    interval: str = "20ms",
    targets: Callable[[Size], Input] = USUAL_LISTS,
    **more: Any,
) -> Row:
    config = f'{name} "it" {{ refresh_interval = "{interval}"; {body} }}'
    plain = "" if name == PLAIN else PLAIN
    return Row(name, targets, config, None, plain, prepare=prepare, check=has_found_all, **more)


def has_found_all(trial: Trial) -> None:
    count = trial.input.items_per_piece
    wait_until(
        f"{count} targets are found",
        lambda: trial.agent.total("prometheus_sd_discovered_targets") >= count,
        OPTIONS.patience,
    )
    if failures := trial.agent.total("prometheus_sd_refresh_failures_total"):
        fail(f"{failures:.0f} refreshes have failed")


def read_again(trial: Trial) -> int:
    """Counts the reads of the file by the bytes that the agent has read."""
    counters = pathlib.Path(f"/proc/{trial.agent.process().pid}/io").read_text()
    reads = int(counters.split()[1]) // (trial.folder / "targets.json").stat().st_size
    return reads * trial.input.items_per_piece


def listing(
    make: Callable[[Trial], str], sign: str = "", otherwise: bytes = b""
) -> Callable[[Trial], None]:
    """Returns a step after which the sink gives the list to each request that has this sign."""

    def prepare(trial: Trial) -> None:
        body = make(trial).encode()

        def answer(request: Quiet) -> bool:
            is_list = sign in request.path + request.body().decode()
            trial.sink.add(trial.input.items_per_piece * is_list)
            request.answer(200, body if is_list else otherwise, Content_Type=JSON)
            return True

        trial.sink.mock = answer

    return prepare


@once
def usual_mock() -> tuple[Mock, dict[str, str]]:
    mock = Mock(next(PORTS))
    return mock, mock.environment()


def fleet(name: str, body: str, listed: str, key: str, vary: Callable[[Json, int], Json]) -> Row:
    """Returns a row with the mock of the tests, whose list at the path `listed` is made longer.

    `key` is the place of the list in the answer, and `vary` makes a further object of its first.
    """

    def prepare(trial: Trial) -> None:
        count = trial.input.items_per_piece

        class Longer(Handler):
            mock, trial.environment = usual_mock()
            disable_nagle_algorithm = True

            def reply(self, content: Any, **headers: str) -> None:
                # With the same index, the agent would not read Consul's answer.
                super().reply(content, **headers | {"X_Consul_Index": str(trial.sink.items + 1)})

            def content(self, path: str, is_second: bool) -> Any:
                usual = super().content(path, is_second)
                if not path.endswith(listed) or "page2" in urllib.parse.unquote(self.path):
                    return usual
                trial.sink.add(count)
                items = [vary((usual[key] if key else usual)[0], n) for n in range(count)]
                return usual | {key: items} if key else items

        with MAKING:
            port = next(PORTS)
        serve(Longer, port)
        trial.config = trial.config.replace("URL", f'"http://127.0.0.1:{port}"')

    return discovery(name, body, prepare)


def numbered(*path: str) -> Callable[[Json, int], Json]:
    """Returns a function that copies an object, and appends a number to the text at this path."""

    def vary(item: Json, number: int) -> Json:
        first, *rest = path
        own = numbered(*rest)(item[first], number) if rest else f"{item[first]}{number}"
        return item | {first: own}

    return vary


def refreshes(trial: Trial) -> float:
    return trial.agent.total("prometheus_sd_refresh_duration_seconds_count")


def refreshed(trial: Trial) -> float:
    return refreshes(trial) * trial.input.items_per_piece


def start_sleepers(trial: Trial) -> None:
    count = trial.input.items_per_piece
    trial.helpers = [
        Program(f"{trial.host}/sleep", ["sleep", 600], ready="/") for _ in range(count)
    ]
    SCANS[trial] = 0


def scanned(trial: Trial) -> float:
    """Counts the processes of other rows, too, because the agent sees them."""
    before, SCANS[trial] = SCANS[trial], int(refreshes(trial))
    trial.sink.add((SCANS[trial] - before) * len(list(pathlib.Path("/proc").glob("[0-9]*"))))
    return trial.sink.items


@once
def start_name_server() -> None:
    count = USUAL_LISTS(Size.LARGE).items_per_piece
    hosts = (
        f"198.18.{n >> 8}.{n & 255} gate-{n // ADDRESSES_PER_NAME}.test\n" for n in range(count)
    )
    (FOLDER / "hosts").write_text("".join(hosts))
    (FOLDER / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    run("mount", "--bind", FOLDER / "resolv.conf", "/etc/resolv.conf")
    start(dnsmasq())


def serve_names(trial: Trial) -> None:
    start_name_server()
    names = [f"gate-{n}.test" for n in range(trial.input.items_per_piece // ADDRESSES_PER_NAME)]
    trial.config = trial.config.replace("NAMES", json.dumps(names))


SCANS: dict[Trial, int] = {}
AZURE = 'endpoint = URL; subscription_id = "sub"; oauth { client_id = "c"; tenant_id = "t"; client_secret = "s" }'

ROWS = [
    # Here and for Docker, the interval is also the time limit of an answer.
    discovery("discovery.http", 'url = "SINK"', listing(groups), "1s", lists(50, 500, 6)),
    discovery(
        "discovery.file",
        'files = ["FOLDER/targets.json"]',
        lambda trial: (trial.folder / "targets.json").write_text(groups(trial)),
        # The agent looks at its files only every 5 s.
        targets=lists(5000, 20_000, 2),
        arrived=read_again,
        awaits_silence=True,
    ),
    discovery(
        "discovery.docker",
        'host = "SINK"',
        listing(containers, "/containers/json", b"[]"),
        "1s",
        lists(50, 500, 6),
    ),
    discovery(
        "discovery.ec2",
        'endpoint = "SINK"; region = "eu-north-1"; access_key = "a"; secret_key = "b"',
        listing(instances, "DescribeInstances", b"<DescribeAvailabilityZonesResponse/>"),
    ),
    fleet("discovery.azure", AZURE, "Compute/virtualMachines", "value", numbered("name")),
    fleet("discovery.consul", "server = URL", "/health/service/web", "", numbered("Service", "ID")),
    fleet(
        "discovery.consulagent",
        "server = URL",
        "/agent/health/service/name/web",
        "",
        numbered("Service", "ID"),
    ),
    fleet("discovery.dockerswarm", 'host = URL; role = "tasks"', "/tasks", "", numbered("ID")),
    fleet(
        "discovery.gce",
        'endpoint = URL; project = "rail"; zone = "z"',
        "/instances",
        "items",
        numbered("name"),
    ),
    fleet("discovery.kubelet", "url = URL", "/pods", "items", numbered("metadata", "name")),
    fleet("discovery.nomad", "server = URL", "/v1/service/web", "", numbered("ID")),
    discovery(
        "discovery.dns", 'names = NAMES; type = "A"; port = 9102', serve_names, arrived=refreshed
    ),
    discovery("discovery.process", "", start_sleepers, arrived=scanned),
]
