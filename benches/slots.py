"""Finds the slots of targets from the times of their requests."""

import collections
import math
import statistics
from collections.abc import Iterable, Sequence


def count_slots(
    targets: Iterable[Sequence[float]], begin: float, end: float, interval: float
) -> tuple[int, int, int]:
    """Returns the numbers of slots in this time, of those without a request, and of those with several."""
    slots = missed = doubled = 0
    for times in targets:
        # Most requests are on time, so their median on the grid is the target's offset.
        first = times[0] if times else begin
        offset = first + statistics.median(
            [(at - first + interval / 2) % interval - interval / 2 for at in times] or [0]
        )
        counts = collections.Counter(math.floor((at - offset) / interval + 0.1) for at in times)
        for slot in range(
            math.ceil((begin - offset) / interval), math.ceil((end - offset) / interval)
        ):
            slots, missed, doubled = (
                slots + 1,
                missed + (counts[slot] == 0),
                doubled + (counts[slot] > 1),
            )
    return slots, missed, doubled
