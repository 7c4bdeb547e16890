"""With the targets and the stores of `far_many.py`, the stores answer 503 for `--outage` seconds.

The outage begins after `--warm` seconds. A program has *caught up* when its store has a sample of
each probe that is at most 15 s old. It has seven minutes for that, or 70 % of a longer outage.
Both programs catch up at the same time, so they compete if the machine has few cores.
"""

import math
import time

from lib import OPTIONS

from .far_many import many_targets, requests, start_far
from .results import Result, Row
from .scrapers import check_delivery

# A sample waits up to 5 s for the next scrape, and up to 5 s for its request to fill.
FRESH_S = 15
PATIENCE_S, LOOK_S = 420, 0.5


def measure() -> Result:
    ours, theirs = start_far(many_targets())
    begin = time.time()
    time.sleep(OPTIONS.warm)
    ours.store.is_away = theirs.store.is_away = True
    time.sleep(OPTIONS.outage)
    ours.store.requests_max = theirs.store.requests_max = 0
    ours.store.is_away = theirs.store.is_away = False

    back, patience_s = time.monotonic(), max(PATIENCE_S, OPTIONS.outage * 0.7)
    took_s = {ours: math.inf, theirs: math.inf}
    while math.inf in took_s.values() and time.monotonic() < back + patience_s:
        time.sleep(LOOK_S)
        for scraper, old_s in took_s.items():
            if max(scraper.store.ages_s(begin)) <= FRESH_S:
                took_s[scraper] = min(old_s, time.monotonic() - back)

    faults = check_delivery([one for one in took_s if took_s[one] < math.inf], OPTIONS.outage)
    faults += [fault for one in took_s if took_s[one] == math.inf for fault in one.faults()]
    rows = [
        Row("time to catch up, s", took_s[ours], "Prometheus", took_s[theirs], 2),
        requests(ours, theirs),
    ]
    return Result(f"a store 150 ms away, after an outage of {OPTIONS.outage} s", rows, faults)
