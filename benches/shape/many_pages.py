"""This agent and vmagent scrape 200 pages of 1,000 series every 5 s.

The figures are of 60 s, which begin after 20 s. `--scale` multiplies the pages.
"""

import time

from lib import OPTIONS, start

from .mix import rows_beside_vmagent
from .pages import plain
from .results import Result
from .scrapers import Scraper, check_delivery
from .targets import Job, Targets
from .usage import watch

PAGES, SERIES, INTERVAL_S = 200, 1000, 5
WARM_S, WINDOW_S = 20, 60


def measure() -> Result:
    pages = [plain(f"page-{number}", SERIES) for number in range(PAGES * OPTIONS.scale)]
    targets = Targets([Job("pages", pages, INTERVAL_S)])
    scrapers = [Scraper(name, targets) for name in ("agent", "vmagent")]
    programs = [scrapers[0].agent(), scrapers[1].vmagent()]
    start(*programs)
    time.sleep(WARM_S)
    rows = rows_beside_vmagent(scrapers, *watch(programs, WINDOW_S).values())
    work = f"{len(pages)} pages of {SERIES:,} series"
    return Result(work, rows, check_delivery(scrapers, WINDOW_S))
