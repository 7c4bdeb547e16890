"""The rows of the components that handle log lines."""

import subprocess
from collections.abc import Callable, Sequence
from typing import Any

from lib import fail

from . import messages
from .events import CARD, Event, as_json, as_syslog, as_text, lines
from .feeds import JSON, LISTEN, PROTOBUF, append, in_log, post, stream
from .row import FILE, PORT, Row
from .trial import Trial

PLAIN = "loki.source.file"
WRITE = 'loki.write "out" { endpoint { url = "SINK/loki/api/v1/push"; batch_wait = "200ms" } }\n'
TO_WRITE = "forward_to = [loki.write.out.receiver]"
LABELS = '"app" = "tickets", "zone" = "north", "pod" = "tickets-58c6d-1"'
API = f'loki.source.api "in" {{ {LISTEN}; {TO_WRITE} }}\n{WRITE}'
INVENTORY = ", ".join(
    f'{{"name" = "{messages.pod(number)}", "rack" = "rack-{number % 5}"}}'
    for number in range(messages.PODS)
)
JOURNAL_WRITER = "/lib/systemd/systemd-journal-remote"


def follow(receiver: str) -> str:
    targets = f'[{{"__path__" = "{FILE}", {LABELS}}}]'
    return f'loki.source.file "in" {{ targets = {targets}; forward_to = [{receiver}.receiver] }}\n'


def from_file(name: str, form: Callable[[Event], str], config: str, **more: Any) -> Row:
    return Row(name, lines(form), config, append, PLAIN, **more)


def between(name: str, form: Callable[[Event], str], arguments: str, **more: Any) -> Row:
    """Returns the row of a component between a file and `loki.write`."""
    config = f'{follow(f"{name}.it")}{name} "it" {{ {TO_WRITE}; {arguments} }}\n{WRITE}'
    return from_file(name, form, config, **more)


def as_text_with_token(event: Event) -> str:
    """Returns a line that has the shape of a token of GitHub in place of a card's number."""
    token = messages.identifier(event.number, 18).hex()
    return as_text(event).replace(CARD, f"ghp_{token}")


def as_journal(event: Event) -> str:
    """Returns an entry in the export format of the journal, without its last line end."""
    return (
        f"__REALTIME_TIMESTAMP={event.time_ns // 1000}\n__MONOTONIC_TIMESTAMP={event.number + 1}\n"
        f"_BOOT_ID={'7' * 32}\n_SYSTEMD_UNIT=tickets.service\nMESSAGE={as_text(event)}\n"
    )


def write_journal(trial: Trial, pieces: Sequence[bytes]) -> None:
    command = [JOURNAL_WRITER, f"--output={trial.folder}/tickets.journal", "-"]
    ran = subprocess.run(command, input=b"".join(pieces), capture_output=True, check=False)
    if ran.returncode:
        fail(f"the journal was not written: {ran.stderr!r}")


ROWS = [
    Row("loki.source.file", lines(as_json), follow("loki.write.out") + WRITE, append),
    from_file(
        "loki.write",
        as_json,
        follow("loki.write.out")
        + WRITE.replace(
            "endpoint {", 'external_labels = {"site" = "a"}; endpoint { tenant_id = "b"; '
        ),
        shows=b'site="a"',
    ),
    from_file("loki.echo", as_text, follow("loki.echo.it") + 'loki.echo "it" { }', arrived=in_log),
    between(
        "loki.enrich",
        as_json,
        f'targets = [{INVENTORY}]; target_to_log_match = {{"name" = "pod"}}; labels_to_copy = ["rack"]',
        shows=b'rack="rack-1"',
    ),
    between("loki.process", as_json, ""),
    between(
        "loki.relabel",
        as_json,
        'rule { source_labels = ["pod"]; regex = `(\\w+)-.*`; target_label = "owner" }',
        shows=b'owner="tickets"',
    ),
    between("loki.secretfilter", as_text_with_token, "", shows=b"REDACTED"),
    Row("loki.source.api", messages.loki_protobuf, API, post("/loki/api/v1/push", PROTOBUF)),
    Row(
        "loki.source.api/json",
        messages.loki_json,
        API,
        post("/loki/api/v1/push", JSON),
        "loki.source.api",
    ),
    Row(
        "loki.source.syslog",
        lines(as_syslog),
        f"""loki.source.syslog "in" {{
            listener {{ address = "HOST:{PORT}"; labels = {{{LABELS}}} }}; {TO_WRITE}
        }}\n{WRITE}""",
        stream,
        PLAIN,
    ),
    # The figures leave out `journalctl`, which the agent runs.
    Row(
        "loki.source.journal",
        lines(as_journal),
        f'loki.source.journal "in" {{ path = "FOLDER"; labels = {{{LABELS}}}; {TO_WRITE} }}\n{WRITE}',
        write_journal,
        PLAIN,
    ),
    Row(
        "faro.receiver",
        messages.faro_logs,
        f"""faro.receiver "in" {{
            server {{ listen_address = "HOST"; listen_port = {PORT}; rate_limiting {{ enabled = false }} }}
            extra_log_labels = {{{LABELS}}}; output {{ logs = [loki.write.out.receiver] }}
        }}\n{WRITE}""",
        post("/collect", JSON),
        "loki.source.api",
    ),
]
