"""A million series of 1,000 pods are summed to 10,000, every 30 s. `--scale` multiplies the pods.

Three programs scrape the pods: this agent, which sends all series; this agent with a block
`aggregate`; and vmagent with the same rule and the output `total_prometheus`. The pods of each of
the ten services have the same 1,000 counters. The figures are of 60 s, at least 65 s after the start.
"""

import json
import time

from lib import FOLDER, OPTIONS, start

from .pages import plain
from .results import Result, Row
from .scrapers import Scraper
from .store import NAME, Store
from .targets import Job, Targets
from .usage import watch

SERVICES, PODS, SERIES, INTERVAL_S = 10, 100, 1000, 30
WARM_S, WINDOW_S = 65, 60
# Each target also has `up` and the series `scrape_*`. vmagent writes three more of them.
OWN_SERIES_MAX = 8
MATCH = '{__name__=~"work_.+"}'


class CountingStore(Store):
    """Counts the series. The pods of a service have the same probes, and their sums have none."""

    def take(self, message: bytes) -> None:
        with self.lock:
            self.series += message.count(NAME)


def measure() -> Result:
    pods = PODS * OPTIONS.scale
    names = [f"service_{number}" for number in range(SERVICES)]
    targets = Targets([Job(name, [plain(name, SERIES)] * pods, INTERVAL_S) for name in names])
    scrapers = [Scraper(name, targets) for name in ("summing", "sending", "vmagent")]
    for scraper in scrapers:
        scraper.store = CountingStore([])
    summing, sending, vmagent = scrapers[0].agent(), scrapers[1].agent(), scrapers[2].vmagent()
    block = f'aggregate {{ match = `{MATCH}`; without = ["instance"] }}; clustering {{'
    summing.config = summing.config.replace("clustering {", block)
    rule = {"match": MATCH, "interval": f"{INTERVAL_S}s", "without": ["instance"]}
    (FOLDER / "sums.yml").write_text(json.dumps([{**rule, "outputs": ["total_prometheus"]}]))
    vmagent.command = [*vmagent.command, f"-streamAggr.config={FOLDER}/sums.yml"]
    start(summing, sending, vmagent)
    time.sleep(WARM_S)
    # vmagent writes its sums at multiples of the interval, and the window must not begin there.
    time.sleep((INTERVAL_S / 2 - time.time()) % INTERVAL_S)
    before = [scraper.store.series for scraper in scrapers]
    sums, raw, theirs = watch([summing, sending, vmagent], WINDOW_S).values()
    faults = []
    for scraper, old, per_service in zip(scrapers, before, (1, pods, 1), strict=True):
        got = (scraper.store.series - old) * INTERVAL_S / WINDOW_S
        expected = SERVICES * SERIES * per_service
        if not 0.95 * expected <= got <= 1.05 * expected + SERVICES * pods * OWN_SERIES_MAX:
            faults.append(f"{scraper.name}: {got:,.0f} series in an interval, not {expected:,}")
    rows = [
        Row("CPU, ms a second", sums.cpu_ms_per_s, "sending all", raw.cpu_ms_per_s, 1),
        Row("CPU, ms a second", sums.cpu_ms_per_s, "vmagent", theirs.cpu_ms_per_s, 0.5),
        Row("memory, MiB", sums.memory_mib, "vmagent", theirs.memory_mib, 0.5),
        Row("memory, MiB", sums.memory_mib, "sending all", raw.memory_mib),
    ]
    return Result(f"{SERVICES * pods * SERIES:,} series summed to 10,000", rows, faults)
