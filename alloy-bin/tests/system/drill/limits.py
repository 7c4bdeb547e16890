"""The times from which the budgets follow. Those that the simulations have, too, are read from their table."""

import functools

from lib import ROOT

TABLE = ROOT / "alloy-cluster/tests/promise/times.md"


@functools.cache
def of_table(name: str) -> float:
    """Returns a time of the table in seconds."""
    rows = [line.split(" | ") for line in TABLE.read_text().splitlines()]
    return float({row[0]: row[1] for row in rows}[f"| {name}"])


LAST_S = of_table("last data")
DETECTION_S = of_table("detection")
TAKEOVER_S = of_table("takeover")
ISOLATION_S = of_table("isolation")
UNLISTED_S = of_table("unlisted target")

# The time by which data may be later than its interval without any fault.
DELAY_S = 2
# A member that was stalled for so long gives up its running scrapes.
TOLERATED_STALL_S = 1.5
# The others take the targets of a member whose WAL has refused data for 3 s, which it learns with its next scrape.
REFUSING_S = 5
# The longest pause of remote write between two attempts, by default.
BACKOFF_S = 5
# A signal or a packet that is under way takes effect so much later than the drill notes it.
FLIGHT_S = 0.2
