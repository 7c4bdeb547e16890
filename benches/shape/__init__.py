"""The scenarios of `benches/shapes.py`. Each has a file of its name. They share these files:

| file | what it has |
| --- | --- |
| `pages.py` | prepared pages of metrics |
| `targets.py` | jobs, and the server that answers for their targets |
| `store.py` | an endpoint for remote write, which can be far or away |
| `scrapers.py` | this agent and its peers, with configurations that mean the same |
| `lines.py` | numbered lines, an endpoint for them, and an agent that follows files |
| `usage.py` | CPU time, memory, wake-ups and disk writes of programs |
| `results.py` | rows with goals, and their table |
"""

import dataclasses
from collections.abc import Callable

from . import (
    catch_up,
    far_large,
    far_many,
    full_logs,
    globs,
    idle,
    many_pages,
    members,
    mix,
    mix_outage,
    slow_logs,
    sums,
)
from .results import Result


@dataclasses.dataclass
class Scenario:
    measure: Callable[[], Result]
    # The longest scenario starts first, so that the others run during its outage. Those that need
    # much CPU time take turns with light ones.
    turn: int
    # The flags that name its further programs.
    needs: tuple[str, ...] = ()


SCENARIOS = {
    "far-many": Scenario(far_many.measure, 3, ("prometheus",)),
    "far-large": Scenario(far_large.measure, 7, ("prometheus",)),
    "catch-up": Scenario(catch_up.measure, 0, ("prometheus",)),
    "globs": Scenario(globs.measure, 8),
    "members": Scenario(members.measure, 1),
    "idle": Scenario(idle.measure, 2, ("vmagent",)),
    "full-logs": Scenario(full_logs.measure, 9, ("before",)),
    "slow-logs": Scenario(slow_logs.measure, 6, ("before",)),
    "mix": Scenario(mix.measure, 5, ("vmagent",)),
    "many-pages": Scenario(many_pages.measure, 11, ("vmagent",)),
    "mix-outage": Scenario(mix_outage.measure, 4, ("prometheus",)),
    "sums": Scenario(sums.measure, 10, ("vmagent",)),
}
