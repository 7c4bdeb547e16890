#!/usr/bin/env python3
"""A real logrotate in its usual modes, and a program whose old worker reopens its log three seconds late.

Each log is rotated three times. A reload renames the component after the second rotation, and the agent is killed
after the last one. No line is lost or doubled.
"""

import dataclasses
import pathlib
import time

from lib import FOLDER, Agent, main, run, start
from lib.received import SINK, Received

PAUSE_S = 0.05
# The ticks after a rotation at which the two workers reopen the log, and at which the agent is killed.
REOPEN_TICKS = (4, 60)
KILL_TICK = 40
ROUND_TICKS = 80
ROUNDS = 3


@dataclasses.dataclass(frozen=True)
class Mode:
    name: str
    directives: tuple[str, ...]
    target: str = "app.log"
    # Late lines go to a deleted file, which a new process or component cannot open.
    deletes_at_once: bool = False
    # The mode requires that the program has reopened its log before the copy.
    is_copied: bool = False


MODES = [
    Mode("create", ("create",)),
    Mode("nocreate", ("nocreate",)),
    Mode("delaycompress", ("create", "compress", "delaycompress")),
    Mode("compress", ("create", "compress"), deletes_at_once=True),
    Mode("dateext", ("create", "dateext", "dateformat -%Y%m%d-%s")),
    Mode("olddir", ("create", "olddir old", "createolddir")),
    Mode("copytruncate", ("copytruncate",)),
    Mode("copytruncate-compress", ("copytruncate", "compress")),
    Mode("glob", ("create", "compress", "delaycompress"), target="app.log*"),
    Mode("glob-nocreate", ("nocreate",), target="*.log"),
    Mode("glob-copytruncate", ("copytruncate",), target="app.log*"),
    Mode("glob-addextension", ("copytruncate", "addextension .old"), target="app.log*"),
    Mode("glob-renamecopy", ("create", "renamecopy"), target="app.log*", is_copied=True),
]
TARGETS = ", ".join(f'{{ "__path__" = "{FOLDER}/{mode.name}/{mode.target}" }}' for mode in MODES)
ONE = Agent(
    "agent",
    SINK
    + f"""
loki.source.file "all" {{
  targets = [{TARGETS}]
  forward_to = [loki.write.sink.receiver]
  file_match {{ enabled = true; sync_period = "1s" }}
}}
""",
)


class Worker:
    """A process of the program, with its own descriptor of the log."""

    def __init__(self, mode: Mode, reopen_tick: int) -> None:
        self.mode, self.reopen_tick = mode, reopen_tick
        self.file = log_of(mode).open("a", buffering=1)

    def reopen(self) -> None:
        self.file.close()
        self.file = log_of(self.mode).open("a", buffering=1)


def test() -> None:
    received, written = Received(), list[str]()
    config = configure()
    workers = [Worker(mode, tick) for mode in MODES for tick in REOPEN_TICKS]
    start(ONE)
    # Some copies are recognized only if they have 1 KiB.
    for _ in range(30):
        write(workers, written)
    received.expect(written)
    for number in range(1, ROUNDS + 1):
        # Nothing is written meanwhile, because `copytruncate` itself loses such lines.
        run("logrotate", "--force", "--state", FOLDER / "logrotate.state", config)
        for tick in range(ROUND_TICKS):
            for worker in workers:
                is_urgent = number > 1 and tick == 0 and worker.mode.deletes_at_once
                if tick == worker.reopen_tick or is_urgent or tick == 0 and worker.mode.is_copied:
                    worker.reopen()
            if number == 2 and tick == KILL_TICK:
                ONE.write(ONE.config.replace('"all"', '"renamed"'))
                ONE.get("/-/reload")
            if number == ROUNDS and tick == KILL_TICK:
                ONE.kill()
                ONE.launch()
            # The old worker ends its last requests after a pause.
            write([one for one in workers if not 2 < tick < one.reopen_tick - 30], written)
            time.sleep(PAUSE_S)
        received.expect(written)
    # A line that is doubled has arrived when the agent has delivered everything and stopped.
    ONE.stop()
    received.expect(written)


def write(workers: list[Worker], written: list[str]) -> None:
    for worker in workers:
        written.append(f"{worker.mode.name} line {len(written)}")
        worker.file.write(written[-1] + "\n")


def log_of(mode: Mode) -> pathlib.Path:
    return FOLDER / mode.name / "app.log"


def configure() -> pathlib.Path:
    """Creates the folders, and returns the configuration of logrotate."""
    blocks = []
    for mode in MODES:
        log_of(mode).parent.mkdir(mode=0o755)
        blocks.append("\n".join([f"{log_of(mode)} {{", "rotate 5", *mode.directives, "}\n"]))
    config = FOLDER / "logrotate.conf"
    config.write_text("".join(blocks))
    config.chmod(0o644)
    return config


if __name__ == "__main__":
    main(test, "OK: every line has arrived once.", needs=["logrotate"])
