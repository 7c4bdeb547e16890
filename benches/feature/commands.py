"""The rows of `validate`, `convert`, a reload and the pages.

The items are the scrape jobs of a configuration, each with rules and five targets. Each command,
reload or view of a page counts all of them.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import statistics
import subprocess
import time
import urllib.request
from collections.abc import Callable, Sequence

from lib import OPTIONS, fail, wait_until
from shape.scrapers import arguments

from .prometheus import RULES, TO_WRITE, WRITE
from .row import Input, Row, Size, chance, scaled
from .sink import SINK_PORT
from .trial import Figures, Trial

TARGETS_PER_JOB = 5
LOOK_S = 0.002


def jobs(small: int, large: int) -> Callable[[Size], Input]:
    """Returns an input with so many turns for each size."""

    def make(size: Size) -> Input:
        count = size.pick(20, 200)
        return Input(f"{count} jobs", [b""] * scaled(size.pick(small, large)), count)

    return make


def paths(count: int) -> list[list[str]]:
    """Returns the paths of the targets of each job."""
    random = chance("jobs")
    return [[f"/{random.getrandbits(32):x}" for _ in range(TARGETS_PER_JOB)] for _ in range(count)]


def own_config(count: int) -> str:
    rules = "; ".join(f"rule {{ {arguments(rule)} }}" for rule in RULES)
    config = WRITE
    for job, own in enumerate(paths(count)):
        targets = (
            f'{{"__address__" = "HOST:{SINK_PORT}", "__metrics_path__" = "{p}"}}' for p in own
        )
        config += f"""prometheus.scrape "job_{job}" {{
            targets = [{", ".join(targets)}]; scrape_interval = "1000m"
            forward_to = [prometheus.relabel.job_{job}.receiver]
        }}
        prometheus.relabel "job_{job}" {{ {TO_WRITE}; {rules} }}\n"""
    return config


def prometheus_config(count: int) -> str:
    scrapes = [
        {
            "job_name": f"job_{job}",
            "static_configs": [
                {"targets": [f"HOST:{SINK_PORT}"], "labels": {"__metrics_path__": p}} for p in own
            ],
            "metric_relabel_configs": RULES,
        }
        for job, own in enumerate(paths(count))
    ]
    return json.dumps({"scrape_configs": scrapes, "remote_write": [{"url": "SINK"}]}, indent=1)


def command(
    name: str, words: list[str], config: Callable[[int], str], sign: str, plain: str
) -> Row:
    """Returns the row of a command, whose output has `sign` for each job. A run with one job is its start."""

    def once_with(trial: Trial, count: int) -> Figures:
        path = trial.folder / "config.alloy"
        path.write_text(trial.filled(config(count)).replace("; ", "\n"))
        cpu_s, peak_mib = run_to_end([getattr(OPTIONS, trial.role), *words, str(path)], trial.file)
        if sign and (found := trial.file.read_text().count(sign)) != count:
            fail(f"the output has {found} of {count} jobs")
        return Figures(cpu_s * 1e6, peak_mib)

    def run(trial: Trial) -> Figures:
        count = trial.input.items_per_piece
        pairs = [(once_with(trial, 1), once_with(trial, count + 1)) for _ in trial.input.pieces]
        more = [whole.cpu_s_per_million - start.cpu_s_per_million for start, whole in pairs]
        return Figures(statistics.median(more) / count, max(one.memory_mib for _, one in pairs))

    return Row(name, jobs(15, 7), "", None, plain, run=run)


def run_to_end(words: list[str], output: pathlib.Path) -> tuple[float, float]:
    """Returns the CPU seconds of a command that must succeed, and its peak in MiB."""
    with output.open("wb") as file:
        child = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
    peak_kib = 0
    # The peak that wait4 gives is at least that of this script, so /proc is asked until the end.
    while not (ended := os.wait4(child.pid, os.WNOHANG))[0]:
        with contextlib.suppress(IndexError, ProcessLookupError):
            status = pathlib.Path(f"/proc/{child.pid}/status").read_text()
            peak_kib = int(status.partition("VmHWM:")[2].split()[0])
        time.sleep(LOOK_S)
    child.returncode = os.waitstatus_to_exitcode(ended[1])
    if child.returncode:
        fail(f"{words[1]} has failed: {output.read_text()[-400:]}")
    return ended[2].ru_utime + ended[2].ru_stime, peak_kib / 1024


def configure(trial: Trial) -> None:
    trial.config += own_config(trial.input.items_per_piece)


def await_targets(trial: Trial) -> None:
    count = trial.input.items_per_piece * TARGETS_PER_JOB
    wait_until(
        "all targets are known",
        lambda: trial.agent.total("prometheus_scrape_targets_gauge") == count,
        OPTIONS.patience,
    )


def reload(trial: Trial, pieces: Sequence[bytes]) -> None:
    """Each reload changes the interval of one job."""
    agent = trial.agent
    for _ in pieces:
        agent.write(agent.config.replace('"1000m"', '"999m"', 1))
        urllib.request.urlopen(f"http://127.0.0.1:{agent.port}/-/reload", b"", 60).close()
        trial.sink.add(trial.input.items_per_piece)


def has_reloaded(trial: Trial) -> None:
    written = trial.agent.write(trial.agent.config).read_bytes()
    if hashlib.sha256(written).hexdigest() not in trial.agent.said():
        fail("the last configuration was not loaded")


def page(name: str, path: str, sign: str, plain: str = "page/metrics", config: str = "") -> Row:
    def feed(trial: Trial, pieces: Sequence[bytes]) -> None:
        for _ in pieces:
            if sign not in trial.agent.get(path):
                fail(f"{path} lacks {sign}")
            trial.sink.add(trial.input.items_per_piece)

    return Row(
        name, jobs(60, 20), config, feed, plain, prepare=configure, await_start=await_targets
    )


ROWS = [
    command("validate", ["validate"], own_config, "", ""),
    command(
        "convert",
        ["convert", "--source-format=prometheus"],
        prometheus_config,
        'prometheus.scrape "',
        "validate",
    ),
    Row(
        "reload",
        jobs(20, 10),
        "",
        reload,
        "validate",
        prepare=configure,
        await_start=await_targets,
        check=has_reloaded,
    ),
    page("page/metrics", "/metrics", "prometheus.scrape.job_19", ""),
    page("page/front", "/", "</html>"),
    page("page/components", "/components", "prometheus.scrape.job_19"),
    page("page/component", "/component/prometheus.scrape.job_19", "job_19"),
    page("page/targets", "/targets", "prometheus.scrape.job_"),
    page("page/delivery", "/delivery", "prometheus.remote_write.out"),
    page("page/configuration", "/configuration", "job_19"),
    page(
        "prometheus.exporter.self",
        "/api/v0/component/prometheus.exporter.self.it/metrics",
        "prometheus.scrape.job_19",
        config='prometheus.exporter.self "it" { }\n',
    ),
]
