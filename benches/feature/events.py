"""The events of a ticket service of a railway, and the lines that they make in each format.

A small event has a short sentence, and a large one a long text and further fields. Of four events
in a row, one has each level.
"""

import dataclasses
import datetime
import itertools
import json
import time
from collections.abc import Callable

from .row import MARK, Input, Size, chance, once, scaled

LEVELS = ("debug", "info", "notice", "error")
TOWNS = ("Aarhus", "Bergen", "Córdoba", "Dijon", "Essen", "Faro", "Graz", "Łódź", "Malmö", "Porto")
WORDS = (
    *TOWNS,
    *("seat", "coach", "fare", "platform", "delayed", "reserved", "refund", "connection", "the"),
    *("for", "was", "not", "after", "timetable", "passenger", "sleeper", "bicycle", "quota", "at"),
    *("17:42", "IC-2041", "3", "EUR", "86.50", "(cached)", "attempt", "upstream", "of", "because"),
)
# This number of a test card has a valid check digit.
CARD = "4012888888881881"
BEGIN_NS = (time.time_ns() // 10**9 - 300) * 10**9
PIECES = 40


@dataclasses.dataclass(slots=True)
class Event:
    number: int
    time_ns: int
    stamp: str
    level: str
    request: str
    client: str
    town: str
    wait_ms: int
    text: str
    more: dict[str, str]

    def fields(self) -> dict[str, object]:
        first = {"at": self.stamp, "req": self.request, "text": self.text, "wait": self.wait_ms}
        return {**first, **self.more, "sev": self.level}


@once
def events(size: Size) -> list[Event]:
    random, made = chance(f"events {size.name}"), []
    for number in range(scaled(PIECES) * size.pick(2000, 400)):
        time_ns = BEGIN_NS + number * 50_000 + random.randrange(50) * 1000
        moment = datetime.datetime.fromtimestamp(time_ns / 1e9, datetime.UTC)
        words = random.choices(WORDS, k=random.randint(*size.pick((2, 5), (60, 180))))
        if number % 50 == 7:
            words.insert(1, f"card {CARD} of rider{random.randrange(999)}@mail.test")
        names = size.pick((), ("train", "coach", "operator", "tariff", "device", "build"))
        event = Event(
            number=number,
            time_ns=time_ns,
            stamp=f"{moment:%Y-%m-%dT%H:%M:%S.%f}Z",
            level=LEVELS[number % len(LEVELS)],
            request=f"{MARK}{random.getrandbits(32):08x}",
            client=f"198.18.{random.randrange(256)}.{random.randrange(256)}",
            town=random.choice(TOWNS),
            wait_ms=int(random.lognormvariate(3, 1)) + 1,
            text=" ".join(words),
            more={name: f"{name[0]}-{random.getrandbits(20):x}" for name in names},
        )
        made.append(event)
    return made


def as_json(event: Event) -> str:
    return compact(event.fields())


def as_logfmt(event: Event) -> str:
    pairs = event.fields() | {"text": f'"{event.text}"', "client": event.client}
    return " ".join(f"{name}={value}" for name, value in pairs.items())


def as_text(event: Event) -> str:
    return f"{event.stamp} [{event.level}] {event.client} {event.request} {event.wait_ms}ms - {event.text}"


def as_cri(event: Event) -> str:
    return f"{event.stamp} stderr F {as_text(event)}"


def as_docker(event: Event) -> str:
    return compact({"log": as_text(event) + "\n", "stream": "stderr", "time": event.stamp})


def as_coloured(event: Event) -> str:
    return as_text(event).replace("[", "\x1b[1;33m[", 1).replace("]", "]\x1b[0m", 1)


def as_traceback(event: Event) -> str:
    """Returns a line of a block of eight."""
    return f"    {event.request} in {event.text}" if event.number % 8 else as_text(event)


def as_array(event: Event) -> str:
    return f'[{as_json(event)},{{"retry":{event.number % 3}}}]'


def as_syslog(event: Event) -> str:
    data = f'[trip@32473 wait="{event.wait_ms}"]'
    head = f"<{164 + event.number % 4}>1 {event.stamp} gate-{event.number % 23} tickets 812 SALE"
    return f"{head} {data} {event.request} {event.text}"


def lines(form: Callable[[Event], str]) -> Callable[[Size], Input]:
    return lambda size: made_lines(form, size)


@once
def made_lines(form: Callable[[Event], str], size: Size) -> Input:
    made = events(size)
    count = len(made) // scaled(PIECES)
    pieces = [
        "".join(f"{form(event)}\n" for event in batch).encode()
        for batch in itertools.batched(made, count, strict=True)
    ]
    return Input(f"lines of {sum(map(len, pieces)) // len(made)} bytes", pieces, count)


def compact(content: object) -> str:
    return json.dumps(content, ensure_ascii=False, separators=(",", ":"))
