#!/usr/bin/env python3
"""Runs pages of the documentation: the commands of their `sh` blocks, one after the other in one shell, as who reads them would.

A `text` block that is marked as output is what the block before it must print, sooner or later: `...` stands for anything, lines may be between.
Each page has a folder and a network of its own, so that its ports are free, and all that it started ends with it. --page runs only one page.
"""

import concurrent.futures
import os
import re
import subprocess
import tempfile
import time

from lib import FOLDER, OPTIONS, ROOT, fail, main, say
from lib.programs import PATIENCE_S, Failure

PAGES = (
    "docs/tutorial.md",
    "docs/guides/secure-gossip.md",
    "docs/guides/size-the-volume.md",
    "docs/guides/roll-out-a-change.md",
)
BLOCK = re.compile(
    r"(?:<!-- test: (?P<mark>[^\n]*) -->\n)?```(?P<kind>\w+)\n(?P<text>.*?)```\n", re.DOTALL
)
END = "@@ END "


def test() -> None:
    pages = [OPTIONS.page] if OPTIONS.page else PAGES
    with concurrent.futures.ThreadPoolExecutor() as pool:
        if faults := [fault for fault in pool.map(walk, pages) if fault]:
            fail("\n".join(faults))


def walk(page: str) -> str | None:
    """Runs a page. Returns what is wrong."""
    folder = tempfile.mkdtemp(dir=FOLDER)
    os.mkdir(f"{folder}/bin")
    os.symlink(OPTIONS.alloy, f"{folder}/bin/alloy")
    # The namespace of processes takes all of them along when the shell ends.
    shell = subprocess.Popen(
        ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash"],
        cwd=folder,
        text=True,
        env={**os.environ, "PATH": f"{folder}/bin:{os.environ['PATH']}"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    )
    try:
        execute(shell, "ip link set lo up; set -o pipefail", None)
        text, count = (ROOT / page).read_text(), 0
        blocks = [
            block
            for block in BLOCK.finditer(text)
            if (block["kind"], block["mark"]) == ("text", "output")
            or block["kind"] == "sh"
            and not (block["mark"] or "").startswith("not run")
        ]
        for block, after in zip(blocks, [*blocks[1:], None]):
            if block["kind"] == "sh":
                say(
                    f"{page}:{text[: block.start()].count(chr(10)) + 1}: {block['text'].splitlines()[0]}"
                )
                execute(
                    shell,
                    block["text"],
                    after["text"] if after and after["kind"] == "text" else None,
                )
                count += 1
        return None if count >= 3 else f"{page}: only {count} blocks"
    except Failure as failure:
        return f"{page}: {failure}"
    finally:
        shell.kill()
        shell.wait()


def execute(shell: subprocess.Popen[str], commands: str, output: str | None) -> None:
    """Commands that must print something are looked at again and again; others must succeed the first time."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        printed, status = once(shell, commands)
        if output is None and status != 0:
            fail(f"exit code {status}:\n{commands}{printed}")
        if output is None or is_like(printed, output):
            return
        if time.monotonic() > deadline:
            fail(f"\n{commands}printed\n{printed}and not\n{output}")
        time.sleep(1)


def once(shell: subprocess.Popen[str], commands: str) -> tuple[str, int]:
    """Returns what the commands print, and their exit code."""
    assert shell.stdin and shell.stdout
    shell.stdin.write(f'{{\n{commands}\n}} 2>&1 </dev/null\necho "{END}$?"\n')
    shell.stdin.flush()
    printed = ""
    for line in shell.stdout:
        if END in line:
            before, status = line.split(END)
            return printed + before, int(status)
        printed += line
    fail(f"the shell has ended:\n{commands}{printed}")


def is_like(printed: str, output: str) -> bool:
    """Whether the lines of the page are there, in this order."""
    lines = iter(" ".join(line.split()) for line in printed.splitlines())
    wanted = [
        " ".join(line.split()) for line in output.splitlines() if line.strip() not in ("", "...")
    ]
    patterns = [".*".join(re.escape(part) for part in line.split("...")) for line in wanted]
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns)


if __name__ == "__main__":
    main(test, "OK: the pages do what they say.", page="")
