"""Pages of metrics in the text format."""

import dataclasses
import re
from collections.abc import Callable

Series = tuple[str, frozenset[tuple[str, str]]]
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


@dataclasses.dataclass
class Page:
    """The value of each series, and the type of each metric."""

    series: dict[Series, float]
    types: dict[str, str]

    def value(self, name: str) -> float:
        """Returns the value of a metric without labels."""
        return self.series[name, frozenset()]


def parse(text: str) -> Page:
    """Reads a page. An empty label is the same as none, and the bounds of buckets are written in one way: 1e-06 is 0.000001."""
    page = Page({}, {})
    for line in text.splitlines():
        if line.startswith("# TYPE "):
            _, _, name, kind = line.split(" ")
            page.types[name] = kind
        elif line and not line.startswith("#"):
            # A time may stand behind the value.
            head, _, rest = line.rpartition("} ") if "{" in line else line.partition(" ")
            name, _, labels = head.partition("{")
            pairs = frozenset(
                (key, str(float(text)) if key == "le" else text)
                for key, text in LABEL.findall(labels)
                if text
            )
            page.series[name, pairs] = float(rest.split(" ")[0])
    return page


def no_slack(name: str, value: float) -> float:
    return 0


def differences(
    ours: Page, *theirs: Page, left_out: str = "", slack: Callable[[str, float], float] = no_slack
) -> dict[str, str]:
    """Returns how a page differs from that of another program, which was read once, or before and afterwards: then our values lie between.

    Metrics whose names are like `left_out` are not compared, and values may be outside by the `slack` for a name and a value.
    """
    found = {}
    for series in ours.series.keys() | theirs[0].series.keys():
        value, others = (
            ours.series.get(series),
            [page.series[series] for page in theirs if series in page.series],
        )
        room = slack(series[0], max(others, default=0))
        is_same = value is not None and others and min(others) - room <= value <= max(others) + room
        if not is_same and not re.fullmatch(left_out, series[0]):
            shown = series[0] + str(dict(sorted(series[1])))
            found[shown] = f"{shown} is {value}, not {others}"
    for name, kind in ours.types.items():
        if theirs[0].types.get(name, kind) != kind and not re.fullmatch(left_out, name):
            found[name] = f"{name} is a {kind}, not a {theirs[0].types[name]}"
    return found
