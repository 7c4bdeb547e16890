"""Chromium, and the checks that hold for each page. The browser is CHROMIUM or Debian's, and npm's axe-core checks accessibility."""

import os
import pathlib
from typing import Any

from .programs import fail
from .tools import node_modules

CHROMIUM, AXE = os.environ.get("CHROMIUM", "/usr/bin/chromium"), ["axe-core@4.14.2"]
ARGUMENTS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
]


def fetch_browser() -> str:
    """Fetches what the checks need. Returns the reason why they cannot run, if there is one."""
    if not os.access(CHROMIUM, os.X_OK):
        return f"there is no browser at {CHROMIUM}"
    return "" if node_modules("axe", AXE) else "there is no npm"


def launch(playwright: Any) -> Any:
    """Starts the browser with a running Playwright."""
    return playwright.chromium.launch(executable_path=CHROMIUM, args=ARGUMENTS)


def judge(page: Any, name: str) -> None:
    """Fails if a page of Playwright is wider than its window, or is not accessible."""
    wide = page.evaluate(
        "document.documentElement.scrollWidth - document.documentElement.clientWidth"
    )
    if wide > 0:
        fail(f"{name} is {wide} px too wide")
    # The page's own policy forbids scripts from elsewhere, so this one is run beside the page's.
    axe = pathlib.Path(str(node_modules("axe", AXE))) / "node_modules/axe-core/axe.min.js"
    page.evaluate(axe.read_text() + "; 0")
    if serious := [
        f"{one['help']}: {one['nodes'][0]['html']}"
        for one in page.evaluate("axe.run()")["violations"]
        if one["impact"] in ("serious", "critical")
    ]:
        fail(f"{name} is not accessible: {serious}")
