"""A single agent, a cluster of 3 and a cluster of 10 have the same 60 clustered components.

Each component has one target of 100 series, and scrapes it once a minute. So the single agent and
each whole cluster make one scrape a second. The figure is the mean CPU time of a member over 60 s,
from 25 s after all members see each other. `--scale` multiplies the components.
"""

import statistics
import time

from lib import OPTIONS, cluster, members_agree, start

from .pages import plain
from .results import Result, Row
from .scrapers import Scraper, check_delivery
from .targets import Job, Targets
from .usage import watch

COMPONENTS, SERIES, INTERVAL_S = 60, 100, 60
# The goal for each size of a cluster is in single agents.
GOALS = {3: 1.5, 10: 1.5}
WARM_S, WINDOW_S = 25, 60


def measure() -> Result:
    names = [f"job_{number}" for number in range(COMPONENTS * OPTIONS.scale)]
    targets = Targets([Job(name, [plain(name, SERIES)], INTERVAL_S) for name in names])
    scrapers = {size: Scraper(f"of-{size}", targets) for size in (1, *GOALS)}
    single = scrapers[1].agent()
    clusters = {
        size: cluster(
            [f"member-{number}-of-{size}" for number in range(size)],
            scrapers[size].components() + scrapers[size].remote_write(),
        )
        for size in GOALS
    }
    agents = [single, *(member for members in clusters.values() for member in members)]
    start(*agents)
    for members in clusters.values():
        members_agree(members)
    time.sleep(WARM_S)
    usage = watch(agents, WINDOW_S)
    rows = [
        Row(
            f"CPU of one of {size}, ms a second",
            statistics.fmean(usage[member].cpu_ms_per_s for member in members),
            "single agent",
            usage[single].cpu_ms_per_s,
            GOALS[size],
        )
        for size, members in clusters.items()
    ]
    faults = check_delivery(list(scrapers.values()), WINDOW_S)
    return Result(f"a member with {len(names)} components and little work", rows, faults)
