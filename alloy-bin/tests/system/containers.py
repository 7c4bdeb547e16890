#!/usr/bin/env python3
"""Containers of a real Docker engine or, with --podman, Podman: their logs, every line once, and their metrics.

The test has an engine of its own with default settings. The containers number their lines. They are restarted while they write, their logs are
rotated, the agent is restarted, the engine is restarted and killed. Afterwards the receiver has every line that the engine has, and none twice: an
equal line with an equal time is one line, as in Loki.

Then the metrics of a container are compared with those of the engine. Needs Debian's docker.io and busybox-static, and podman, netavark and runc with
--podman.
"""

import collections
import json
import re
import subprocess
import tarfile
import time

from lib import FOLDER, OPTIONS, Agent, Program, fail, main, need, run, say, start, wait_until
from lib.pages import parse
from lib.podman import podman
from lib.received import SINK, Received

HOST, IMAGE = f"unix://{FOLDER}/docker.sock", "writer:1"
# The containers that write, each with its number of lines, the lines between two pauses of 20 ms, and the zeros at the end of each line.
# A run of "rotated" fills less than one file: when Docker is slow, it leaves out a file that is rotated twice while it follows the log.
WRITERS = {
    "plain": ("2000", "10", ""),
    "terminal": ("2000", "10", ""),
    "long": ("60", "2", "40000"),
    "rotated": ("40", "1", ""),
}
LINE = re.compile(r"(\w+) (\d+) (\d+)( 0+)?")
# Each run of a container has a number, and so has each of its lines.
WRITER = """\
name=$1 count=$2 per_pause=$3 long=${4:+$(printf " %0$4d" 0)}
run=$(($(cat /runs 2>/dev/null || echo 0) + 1))
echo $run >/runs
trap 'exit 0' TERM
number=0
while [ $number -lt $count ]; do
    number=$((number + 1))
    if [ $((number % 3)) = 0 ]; then echo "$name $run $number$long" >&2; else echo "$name $run $number$long"; fi
    if [ $((number % per_pause)) = 0 ]; then usleep 20000; fi
done
LAST "$name $run $((number + 1))"
while :; do sleep 1; done
"""
ONE = Agent(
    "alloy",
    SINK
    + f"""
discovery.docker "all" {{ host = "{HOST}"; refresh_interval = "1s"; filter {{ name = "label"; values = ["com.example.read=yes"] }} }}
discovery.relabel "all" {{
  targets = []
  rule {{ source_labels = ["__meta_docker_container_name"]; regex = "/(.*)"; target_label = "container" }}
  rule {{ source_labels = ["__meta_docker_container_log_stream"]; target_label = "stream" }}
}}
prometheus.scrape "all" {{ targets = discovery.docker.all.targets; forward_to = []; scrape_interval = "1s"; scrape_timeout = "1s" }}
loki.source.docker "all" {{
  host = "{HOST}"; targets = discovery.docker.all.targets; relabel_rules = discovery.relabel.all.rules; forward_to = [loki.write.sink.receiver]
}}
""",
)
KINDS = [
    "cpu",
    "disk",
    "diskIO",
    "hugetlb",
    "memory",
    "network",
    "oom_event",
    "percpu",
    "pressure",
    "process",
    "tcp",
    "udp",
]
EXPORTER = f"""
prometheus.exporter.cadvisor "here" {{
  docker_host = "{HOST}"; containerd_host = "{FOLDER}/containerd.sock"; enabled_metrics = {json.dumps(KINDS)}; env_metadata_allowlist = ["REGION"]
}}
"""


def docker(*words: str) -> str:
    return run("docker", "--host", HOST, *words)


def test() -> None:
    if OPTIONS.podman:
        engine = Program("podman", podman("system", "service", "--time=0", HOST))
    else:
        # containerd is a program of its own, so that containers go on while the engine is dead.
        (FOLDER / "containerd.toml").write_text(
            'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n'
        )
        start(
            Program(
                "containerd",
                [
                    "containerd",
                    "--config",
                    FOLDER / "containerd.toml",
                    "--root",
                    FOLDER / "containerd",
                    "--state",
                    FOLDER / "state",
                    "--address",
                    FOLDER / "containerd.sock",
                ],
                ready=f"{FOLDER}/containerd.sock",
            )
        )
        ONE.config += EXPORTER
        engine = Program(
            "dockerd",
            [
                "dockerd",
                "--host",
                HOST,
                "--containerd",
                FOLDER / "containerd.sock",
                "--data-root",
                FOLDER / "data",
                "--exec-root",
                FOLDER / "exec",
                "--pidfile",
                FOLDER / "pid",
                "--storage-driver=vfs",
            ],
        )
    start_engine(engine)
    try:
        check_lines(engine)
        if not OPTIONS.podman:
            check_metrics()
    finally:
        docker("rm", "--force", *docker("ps", "--all", "--quiet").split())
        engine.end()


def start_engine(engine: Program) -> None:
    engine.launch()
    asked = ["docker", "--host", HOST, "version"]
    wait_until(
        "the engine answers",
        lambda: (
            engine.is_alive()
            and subprocess.run(asked, capture_output=True, check=False).returncode == 0
        ),
    )


def check_lines(engine: Program) -> None:
    received = Received()
    make_image()
    common = ["run", "--detach", "--restart=always", "--label=com.example.read=yes"]
    docker(
        *common,
        "--name=web",
        "--publish=127.0.0.1::9100",
        "--stop-signal=KILL",
        IMAGE,
        "/bin/busybox",
        "httpd",
        "-f",
        "-p",
        "9100",
        "-h",
        "/www",
    )
    # Podman keeps one file of a log.
    flags = {
        "terminal": ["--tty"],
        "rotated": [] if OPTIONS.podman else ["--log-opt=max-size=4k", "--log-opt=max-file=100"],
    }
    for name, words in WRITERS.items():
        docker(
            *common,
            f"--name={name}",
            *flags.get(name, []),
            IMAGE,
            "/bin/sh",
            "/writer.sh",
            name,
            *words,
        )
    start(ONE)
    wait_until("lines arrive", lambda: len(received.lines) > 1000)
    for what, act in (
        ("containers were restarted while they write", restart_containers),
        (
            "containers were restarted without an agent",
            lambda: (ONE.stop(), restart_containers(), start(ONE)),
        ),
        ("the engine was restarted", lambda: (engine.end(), start_engine(engine))),
        (
            "the engine was killed and is back",
            lambda: (engine.kill(), time.sleep(1), start_engine(engine)),
        ),
    ):
        act()
        say(what)
        time.sleep(1)
    docker("stop", "--time=1", *WRITERS)
    # Parts of long lines of one stream can stand between those of the other one.
    expected = collections.Counter(
        match[0]
        for name in WRITERS
        for match in LINE.finditer(
            run("sh", "-c", f"docker --host={HOST} logs {name} 2>errors; cat errors")
        )
    )
    wait_until("no line is missing", lambda: not expected - received.texts())
    # What comes twice comes late.
    time.sleep(2)
    found = received.texts()
    say(f"{expected.total()} lines written, {(found - expected).total()} doubled")
    if found != expected:
        fail(f"there are other lines: {[text[:80] for text in found - expected][:3]}")
    wanted = {
        f'{{container="{name}", stream="{stream}"}}'
        for name in WRITERS
        for stream in ("stdout", "stderr")
    }
    if (labels := {labels for labels, _, _ in received.lines}) != wanted - {
        '{container="terminal", stream="stderr"}'
    }:
        fail(f"the lines have other labels: {sorted(labels)}")
    # No other container has metrics.
    if not ONE.total("alloy_scrape_pages_total"):
        fail("no container was scraped")


def make_image() -> None:
    """Makes an image of busybox and the script."""
    # Podman does not say where a run ends in a log: there the last line has a line break.
    (FOLDER / "writer.sh").write_text(
        WRITER.replace("LAST", "echo" if OPTIONS.podman else "printf %s")
    )
    (FOLDER / "metrics").write_text("ticks 1\n")
    with tarfile.open(FOLDER / "image.tar", "w") as image:
        for path, name in (
            (need("busybox"), "bin/busybox"),
            (FOLDER / "writer.sh", "writer.sh"),
            (FOLDER / "metrics", "www/metrics"),
        ):
            image.add(path, name)
        for name in ("sh", "cat", "sleep", "usleep", "dd"):
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            image.addfile(link)
    docker("import", f"{FOLDER}/image.tar", IMAGE)


def restart_containers() -> None:
    # Podman's restart fails if a container ends between its two signals.
    docker("stop", "--time=1", *WRITERS)
    docker("start", *WRITERS)


def check_metrics() -> None:
    """Compares the metrics of a container that has worked and now sleeps, and of one that shares its network."""
    docker("rm", "--force", "web", *WRITERS)
    work = "dd if=/dev/zero of=/file bs=1M count=20; i=0; while [ $i -lt 200000 ]; do i=$((i + 1)); done; while :; do sleep 60; done"
    docker(
        "run",
        "--detach",
        "--name=worker",
        "--label=com.example/team=one",
        "--env=REGION=eu",
        "--env=PASSWORD=x",
        "--memory=256m",
        "--cpus=0.5",
        IMAGE,
        "/bin/sh",
        "-c",
        work,
    )
    docker(
        "run",
        "--detach",
        "--name=guest",
        "--network=container:worker",
        IMAGE,
        "/bin/sh",
        "-c",
        "while :; do sleep 60; done",
    )
    wait_until("the container sleeps", lambda: "sleep 60" in docker("top", "worker"))
    # The memory goes up and down a little between two questions.
    attempts = 0
    while wrong := wrong_metrics():
        if (attempts := attempts + 1) == 5:
            fail("\n".join(["the figures differ from the engine's:", *wrong]))


def wrong_metrics() -> list[str]:
    before, series, after = (
        engine_metrics(),
        parse(ONE.page("prometheus.exporter.cadvisor.here")).series,
        engine_metrics(),
    )
    labels = {
        "image": IMAGE,
        "container_label_com_example_team": "one",
        "container_env_region": "eu",
    }
    wrong = [
        "the guest shows the network of the other container"
        for name, pairs in series
        if "_network" in name and ("name", "guest") in pairs
    ]
    for name in before:
        found = {
            pairs: value
            for (other, pairs), value in series.items()
            if other == name and ("name", "worker") in pairs
        }
        if any(
            not labels.items() <= pairs or "container_env_password" in dict(pairs)
            for pairs in found
        ):
            wrong.append(f"{name} has other labels than {labels}")
        if (
            not min(before[name], after[name])
            <= round(sum(found.values()), 9)
            <= max(before[name], after[name])
        ):
            wrong.append(
                f"{name} is {sum(found.values())}, not between {before[name]} and {after[name]}"
            )
    say(f"{len(series)} series, {len(before)} figures beside the engine's, {len(wrong)} are wrong")
    return wrong


def engine_metrics() -> dict[str, float]:
    """Returns what the engine says of the container, under the names that the agent has for it."""
    stats = json.loads(
        run(
            "curl",
            "-s",
            "--unix-socket",
            f"{FOLDER}/docker.sock",
            "http://docker/containers/worker/stats?stream=false&one-shot=true",
        )
    )
    memory, network = stats["memory_stats"], stats["networks"]["eth0"]
    # The names of cgroups version 1, or those of version 2.
    cache, resident = (
        memory["stats"][one if one in memory["stats"] else two]
        for one, two in (("total_cache", "file"), ("total_rss", "anon"))
    )
    return {
        "container_cpu_usage_seconds_total": stats["cpu_stats"]["cpu_usage"]["total_usage"] / 1e9,
        "container_cpu_cfs_periods_total": stats["cpu_stats"]["throttling_data"]["periods"],
        "container_memory_usage_bytes": memory["usage"],
        "container_memory_cache": cache,
        "container_memory_rss": resident,
        "container_spec_memory_limit_bytes": memory["limit"],
        "container_threads": stats["pids_stats"]["current"],
        "container_network_receive_bytes_total": network["rx_bytes"],
        "container_network_receive_packets_total": network["rx_packets"],
        "container_network_transmit_bytes_total": network["tx_bytes"],
    }


if __name__ == "__main__":
    main(test, "OK: every line of every container, once, and the right figures.", podman=False)
