"""This agent, vmagent and, with `--prometheus`, Prometheus scrape a small Kubernetes cluster.

| jobs | targets x series | interval | pages |
| --- | --- | --- | --- |
| 1 | 6 x 5,000 | 30 s | like cAdvisor's: long labels, timestamps, TLS |
| 1 | 1 x 20,000 | 30 s | like those of kube-state-metrics: in a new order each time |
| 58 | 2 x 300 | 20 or 30 s | like a service's: OpenMetrics, histograms with exemplars |

These are 84,800 series after the rules. Each job has a `keep` rule and a `drop` rule, which take a
fifth of its page away. In this agent they are in a `prometheus.relabel`. With each scrape, 1 % of
the series are replaced. By their defaults, the peers send no exemplars.

The figures are of 60 s, which begin after `--mix-warm` seconds. With the default, each target has
been scraped once by then. But this agent writes the first 16 MiB of its WAL in complete records,
which lasts about three minutes here. So its steady state needs `--mix-warm 270`. `--scale`
multiplies the targets.
"""

import hashlib
import math
import time

from lib import OPTIONS, start

from .pages import Family, Page, Style
from .results import Result, Row
from .scrapers import Scraper, check_delivery
from .targets import Job, Rule, Targets
from .usage import Usage, watch

NODES, SERVICES, REPLICAS = 6, 58, 2
WINDOW_S, CHURN = 60, 0.01
# The start of the programs and the wait for their last samples take at most so long.
SPARE_S = 90
BOUNDS = ("0.005", "0.01", "0.05", "0.1", "0.5", "1.0", "5.0", "+Inf")


def measure() -> Result:
    targets = Targets(jobs())
    scrapers = [Scraper(name, targets) for name in ("agent", "vmagent")]
    programs = [scrapers[0].agent(), scrapers[1].vmagent()]
    if OPTIONS.prometheus:
        scrapers.append(Scraper("prometheus", targets))
        programs.append(scrapers[2].prometheus())
    start(*programs)
    time.sleep(OPTIONS.mix_warm)
    ours, vmagent, *others = watch(programs, WINDOW_S).values()
    rows = rows_beside_vmagent(scrapers, ours, vmagent)
    for prometheus in others:
        rows += [
            Row("CPU, ms a second", ours.cpu_ms_per_s, "Prometheus", prometheus.cpu_ms_per_s),
            Row("memory, MiB", ours.memory_mib, "Prometheus", prometheus.memory_mib),
        ]
    series = sum(page.kept for page in targets.pages.values())
    work = f"the production mix, {series:,} series"
    return Result(work, rows, check_delivery(scrapers, WINDOW_S))


def rows_beside_vmagent(scrapers: list[Scraper], ours: Usage, vmagent: Usage) -> list[Row]:
    """The first two scrapers are this agent and vmagent."""
    sent = [scraper.store.bytes_per_series() for scraper in scrapers]
    return [
        Row("CPU, ms a second", ours.cpu_ms_per_s, "vmagent", vmagent.cpu_ms_per_s, 0.25),
        Row("memory, MiB", ours.memory_mib, "vmagent", vmagent.memory_mib, 0.45),
        Row("bytes sent for a sample", sent[0], "vmagent", sent[1], 1),
    ]


def jobs() -> list[Job]:
    states = [kube_state(f"state-{number}") for number in range(OPTIONS.scale)]
    all_jobs = [Job("kube_state", states, 30, rules=rules("kube"))]
    for number in range(SERVICES):
        name = f"service_{number}"
        pages = [service(name, replica) for replica in range(REPLICAS * OPTIONS.scale)]
        all_jobs.append(Job(name, pages, (20, 30)[number % 2], rules=rules("http")))
    # These pages are made last, because their timestamps count from then.
    nodes = [cadvisor(f"node-{number}") for number in range(NODES * OPTIONS.scale)]
    return [*all_jobs, Job("cadvisor", nodes, 30, has_tls=True, rules=rules("container"))]


def editions(interval_s: int) -> int:
    """Returns enough editions for the whole run, because timestamps and churn cannot begin anew."""
    return math.ceil(float(OPTIONS.mix_warm + WINDOW_S + SPARE_S) / interval_s)


def rules(prefix: str) -> list[Rule]:
    return [
        {"action": "keep", "source_labels": ["__name__"], "regex": f"up|scrape_.+|{prefix}_.+"},
        {"action": "drop", "source_labels": ["__name__"], "regex": ".+_(spec|debug)_.+"},
    ]


def cadvisor(node: str) -> Page:
    labels = [
        f'container="app-{index % 9}",id="/kubepods.slice/kubepods-burstable.slice/'
        f'kubepods-burstable-pod@.slice/cri-containerd-{digest(node, index)}.scope",'
        f'image="registry.example/team/app-{index % 9}:1.{index % 4}",'
        f'name="{digest(node, index)}",namespace="team-{index % 7}",pod="app-{index % 9}-@"'
        for index in range(125)
    ]
    areas = ("cpu", "memory", "fs", "network")
    kept = [f"container_{area}_part_{index}_total" for area in areas for index in range(10)]
    dropped = [
        f"{prefix}_{index}" for prefix in ("container_spec", "machine") for index in range(5)
    ]
    style = Style(editions(30), CHURN, timestamps_s=30)
    return Page(node, families(kept, labels) + families(dropped, labels, is_kept=False), style)


def kube_state(name: str) -> Page:
    labels = [
        f'namespace="team-{index % 20}",pod="app-{index % 90}-@",'
        f'uid="{digest(name, index)[:32]}",container="app-{index % 9}"'
        for index in range(800)
    ]
    kept = [f"kube_pod_status_{index}" for index in range(25)]
    dropped = [f"{prefix}_{index}" for prefix in ("kube_pod_spec", "rest") for index in range(3)]
    style = Style(editions(30), CHURN, is_shuffled=True)
    return Page(name, families(kept, labels) + families(dropped, labels, is_kept=False), style)


def service(name: str, replica: int) -> Page:
    labels = [
        f'code="200",handler="/{name}/v1/route-{index // 2}",method="{("GET", "POST")[index % 2]}",'
        'peer="@"'
        for index in range(20)
    ]
    metric = "http_request_duration_seconds"
    series = []
    for route in labels:
        series += [f'{metric}_bucket{{{route},le="{bound}"' for bound in BOUNDS]
        series += [f"{metric}_sum{{{route}", f"{metric}_count{{{route}"]
    kept = [f"http_part_{index}_total" for index in range(5)]
    dropped = ["go_gc_pauses_total", "go_sched_latency", "http_debug_calls_total", "process_pools"]
    page = [
        Family(metric, "histogram", series, series_per_id=len(BOUNDS) + 2),
        *families(kept, labels),
    ]
    style = Style(editions(20), CHURN, has_exemplars=True)
    return Page(f"{name}-{replica}", page + families(dropped, labels, is_kept=False), style)


def families(names: list[str], labels: list[str], *, is_kept: bool = True) -> list[Family]:
    return [
        Family(
            name,
            "counter" if name.endswith("_total") else "gauge",
            [f"{name}{{{one}" for one in labels],
            is_kept,
        )
        for name in names
    ]


def digest(name: str, index: int) -> str:
    return hashlib.sha256(f"{name}/{index}".encode()).hexdigest()
