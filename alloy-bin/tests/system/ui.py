#!/usr/bin/env python3
"""The agent's pages in a real browser: three agents share 5,000 targets, one is killed, and the pages are looked at on a phone and on a desk.

The browser is CHROMIUM or Debian's, the checker of accessibility is npm's axe-core. --screenshots names a folder for pictures of all pages.
"""

import json
import pathlib
import re
import time
import urllib.request

from lib.tools import restart_with

restart_with("browser-driver", ["playwright==1.66.1"])

from lib import FOLDER, OPTIONS, cluster, fail, main, members_agree, say, start
from lib.browser import fetch_browser, judge, launch
from playwright.sync_api import Browser, Page, expect, sync_playwright

TARGETS, PATIENCE_MS = 5000, 120_000
# Each page is looked at in both.
SIZES = {"phone": (390, 844, "dark"), "desk": (1440, 900, "light")}
PAGES = [
    "/",
    "/targets",
    "/ownership",
    "/components",
    "/component/prometheus.scrape.many",
    "/debug/loki.echo.lines",
    "/delivery",
    "/configuration",
    "/targets/series",
]
# Nobody listens at port 1. Only the first agent shows what passes.
ANNA, BERT, CARL = AGENTS = cluster(
    ["anna", "bert", "carl"],
    f"""
livedebugging {{ enabled = sys.env("LIVE") == "yes" }}
loki.source.api "lines" {{ http {{ listen_address = sys.env("ADDRESS"); listen_port = 3500 }}; forward_to = [loki.echo.lines.receiver] }}
loki.echo "lines" {{ }}
discovery.file "many" {{ files = ["{FOLDER}/targets.json"] }}
discovery.relabel "many" {{
  targets = discovery.file.many.targets
  rule {{ source_labels = ["node"]; regex = "spare"; action = "drop" }}
  rule {{ source_labels = ["__meta_team"]; target_label = "team" }}
}}
prometheus.scrape "many" {{
  targets = discovery.relabel.many.output; forward_to = [prometheus.remote_write.store.receiver]; scrape_interval = "20s"; clustering {{ enabled = true }}
}}
prometheus.remote_write "store" {{ endpoint {{ url = "http://127.0.0.1:1/write"; basic_auth {{ username = "me"; password = "never-shown" }} }} }}
""",
)


def test() -> None:
    targets = [
        {
            "targets": ["127.0.0.1:1"],
            "labels": {
                "__metrics_path__": f"/node-{index}",
                "node": f"node-{index}",
                "__meta_team": "blue",
            },
        }
        for index in range(TARGETS)
    ]
    targets.append({"targets": ["127.0.0.1:1"], "labels": {"node": "spare"}})
    (FOLDER / "targets.json").write_text(json.dumps(targets))
    for number, agent in enumerate(AGENTS, 2):
        agent.environment = {
            "ADDRESS": f"127.0.0.{number}",
            "LIVE": "yes" if agent is ANNA else "no",
        }
    start(*AGENTS)
    members_agree(AGENTS)
    expect.set_options(PATIENCE_MS)
    with sync_playwright() as driver:
        browser = launch(driver)
        for size in SIZES:
            look(browser, size)
        say("all pages were looked at, dark on a phone and light on a desk")
        for what, act in (
            ("many rows were read", read_rows),
            ("all targets are down", see_targets),
            ("lines come", see_lines),
            ("one has died", see_death),
        ):
            act(browser)
            say(what)
        browser.close()


def open_page(browser: Browser, path: str, port: int = ANNA.port, size: str = "desk") -> Page:
    width, height, colors = SIZES[size]
    page = browser.new_page(viewport={"width": width, "height": height}, color_scheme=colors)
    page.set_default_timeout(PATIENCE_MS)
    page.goto(f"http://127.0.0.1:{port}{path}")
    return page


def look(browser: Browser, size: str) -> None:
    page, errors = open_page(browser, "/", size=size), list[str]()
    page.on("pageerror", lambda error: errors.append(str(error)))
    page.on(
        "console", lambda message: errors.append(message.text) if message.type == "error" else None
    )
    for path in PAGES:
        page.goto(f"http://127.0.0.1:{ANNA.port}{path}")
        if "never-shown" in page.content():
            fail(f"{path} has a secret")
        judge(page, f"{path} on a {size}")
        if OPTIONS.screenshots:
            page.screenshot(
                path=pathlib.Path(OPTIONS.screenshots, f"{size}{path.replace('/', '_')}.png"),
                full_page=path not in ("/ownership", "/targets"),
            )
    if errors:
        fail(f"errors in the browser ({size}): {errors}")
    page.close()


def search(page: Page, text: str) -> None:
    """Searches for a text that is in one row. The page may be replaced while the button is pressed, so it is tried again."""
    for _ in range(5):
        page.fill("input[type=search]", text)
        page.click("button")
        try:
            return expect(page.locator("#rows tr")).to_have_count(1, timeout=20_000)
        except AssertionError:
            continue
    fail(f"a search for {text} does not find one")


def read_rows(browser: Browser) -> None:
    page = open_page(browser, "/ownership")
    deadline = time.monotonic() + 90
    # More rows come when the end is in sight.
    while page.locator("tbody tr").count() < 1500:
        page.evaluate("scrollTo(0, document.body.scrollHeight)")
        page.wait_for_timeout(50)
        if time.monotonic() > deadline:
            fail("no more rows come")
    search(page, f"node-{TARGETS - 1}")
    page.click("tbody a")
    expect(page.locator("main")).to_contain_text("is the first in rank of the 3 active members")
    page.close()


def see_targets(browser: Browser) -> None:
    page = open_page(browser, "/targets", CARL.port)
    deadline = time.monotonic() + 180
    # Each target fails at its first scrape.
    while (tiles := page.locator(".tiles b").all_text_contents()) != [
        str(TARGETS),
        str(TARGETS),
        "0",
    ]:
        if time.monotonic() > deadline:
            fail(f"not all targets are down: {tiles}")
        page.wait_for_timeout(2000)
        page.reload()
    dropped = page.get_by_role("link", name="1 dropped by")
    expect(dropped).to_have_attribute("href", "/component/discovery.relabel.many")
    search(page, f'node="node-{TARGETS - 1}"')
    expect(page.locator("#rows")).to_contain_text("refused")
    # A search shows only the dropped targets that it finds.
    expect(dropped).to_have_count(0)
    page.click("#rows a")
    expect(page.locator("main")).to_contain_text('__meta_team="blue"')
    expect(page.locator("main ol ins")).to_have_text('"blue"')
    page.goto(f"http://127.0.0.1:{CARL.port}")
    # Members tell each other a little later, and the page changes with it.
    expect(page.locator(".problems")).to_contain_text(re.compile(rf"{TARGETS} of {TARGETS}"))
    expect(page.locator(".problems")).to_contain_text("has taken no data since")
    page.close()


def push(*lines: str) -> None:
    values = [[str(time.time_ns() + index), line] for index, line in enumerate(lines)]
    body = json.dumps({"streams": [{"stream": {"app": "shop"}, "values": values}]}).encode()
    urllib.request.urlopen(
        urllib.request.Request(
            "http://127.0.0.2:3500/loki/api/v1/push", body, {"Content-Type": "application/json"}
        ),
        timeout=60,
    ).close()


def see_lines(browser: Browser) -> None:
    page = open_page(browser, "/debug/loki.echo.lines", BERT.port)
    expect(page.locator("main")).to_contain_text("livedebugging { enabled = true }")
    page.goto(f"http://127.0.0.1:{ANNA.port}/component/loki.echo.lines")
    page.click("text=Live debugging")
    seen, rows = page.locator("#seen"), page.locator("#items li:visible")
    expect(seen).to_contain_text("0 received")
    push("GET /cart 200", "<img src=x onerror=alert(1)>")
    expect(rows).to_have_count(2)
    # Lines are text, and the newest is the first.
    expect(page.locator("#items img")).to_have_count(0)
    expect(rows.first).to_contain_text("<img")
    page.fill("input[name=part]", "cart")
    expect(rows).to_have_count(1)
    page.fill("input[name=part]", "")
    page.click("button[name=pause]")
    push("while it pauses")
    expect(seen).to_contain_text("3 received, paused")
    expect(rows).to_have_count(2)
    page.click("button[name=pause]")
    push(*(f"line {index}" for index in range(3000)))
    # Not more rows than can be read.
    expect(seen).to_contain_text("too fast to be shown")
    if rows.count() > 500:
        fail(f"there are {rows.count()} rows")
    # The edges of the lines and of the samples have rates.
    page.goto(f"http://127.0.0.1:{ANNA.port}/components")
    expect(page.locator("svg .rate")).to_have_text([re.compile(r"[1-9].*/s")] * 2)
    page.goto(f"http://127.0.0.1:{ANNA.port}/component/loki.echo.lines")
    expect(page.locator("#balance")).to_contain_text("Delivered3003")
    page.close()


def see_death(browser: Browser) -> None:
    page = open_page(browser, "/")
    page.evaluate("globalThis.isSamePage = true")

    def share(name: str) -> float:
        return (
            int(
                page.locator("#members tr", has_text=name)
                .first.locator("td.number a")
                .text_content()
                or 0
            )
            / TARGETS
        )

    if abs(share("bert") - 1 / 3) > 0.05:
        fail(f"bert has a share of {share('bert')}")
    BERT.kill()
    expect(page.locator("main")).to_contain_text("bert stopped answering")
    expect(page.locator(".tiles b").first).to_have_text("2 of 3")
    if abs(share("anna") - 1 / 2) > 0.05 or not page.evaluate("globalThis.isSamePage"):
        fail(f"anna has a share of {share('anna')}, or the page was loaded anew")


if __name__ == "__main__":
    main(
        test,
        "OK: the pages show what is there, and change with it.",
        fetch=fetch_browser,
        screenshots="",
    )
