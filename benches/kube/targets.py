"""The processes that answer for the pods and as the sink, and the scrapes that they have seen."""

import collections
import math
import os
import pathlib
import resource
import sys

from lib import FOLDER, OPTIONS, Program, start

from . import responder
from .objects import FIRST_ADDRESS, SCRAPED_PORTS
from .responder import RECORD

SINK_PORT = 9009
SINK = f"http://127.0.0.1:{SINK_PORT}/api/v1/write"
SINK_COMPONENT = f'prometheus.remote_write "sink" {{ endpoint {{ url = "{SINK}" }} }}\n'
# The sorted times of the requests, by pod and port.
Scrapes = dict[tuple[int, int], list[float]]


class Targets:
    """Enough processes to keep all connections open that these scrapers can have."""

    def __init__(self, scrapers: int, targets_each: int) -> None:
        files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        # The reserve is for connections to replaced pods, and for an uneven distribution.
        count = math.ceil(1.25 * scrapers * min(targets_each, files) / files)
        self.files = [FOLDER / f"scrapes-{number}" for number in range(count)]
        self.programs = [process(file) for file in self.files]
        start(*self.programs)

    def count(self) -> int:
        """Returns the number of scrapes so far."""
        return sum(map(os.path.getsize, self.files)) // RECORD.size

    def scrapes(self, scraper: int = 0) -> Scrapes:
        """Returns the requests for `/metrics/SCRAPER`; 0 stands for `/metrics`."""
        scrapes: Scrapes = collections.defaultdict(list)
        for program, file in zip(self.programs, self.files, strict=True):
            program.is_alive()
            data = file.read_bytes()
            whole = data[: len(data) - len(data) % RECORD.size]
            for at, address, port, number in RECORD.iter_unpack(whole):
                if number == scraper:
                    scrapes[address - FIRST_ADDRESS, port].append(at)
        for times in scrapes.values():
            times.sort()
        return scrapes


def process(file: pathlib.Path) -> Program:
    ports = [SINK_PORT, *SCRAPED_PORTS.values()]
    command = [sys.executable, responder.__file__, file, OPTIONS.series, *ports]
    return Program(file.name, command, ready=str(file))
