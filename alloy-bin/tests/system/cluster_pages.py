#!/usr/bin/env python3
"""The pages of three members in a real browser, during faults: they stay current, show the whole cluster, and put the cause first.

The browser is CHROMIUM or Debian's. --screenshots names a folder for pictures of all pages. --released names an agent of the last release, which
then joins, too.
"""

import json
import pathlib
import re
import signal
import urllib.error

from lib.tools import restart_with

restart_with("browser-driver", ["playwright==1.66.1"])

from lib import (
    FOLDER,
    OPTIONS,
    Agent,
    cluster,
    fail,
    main,
    members_agree,
    run,
    say,
    start,
    wait_until,
)
from lib.browser import fetch_browser, judge, launch
from lib.servers import Quiet, serve
from playwright.sync_api import Browser, BrowserContext, Locator, Page, expect, sync_playwright

SHARED, PATIENCE_MS = 130, 90_000
TARGET_PORT, STORE_PORT = 9100, 3100
CONFIG = f"""
livedebugging {{ enabled = true }}
discovery.file "shared" {{ files = ["{FOLDER}/targets.json"] }}
discovery.relabel "shared" {{
  targets = discovery.file.shared.targets
  rule {{ source_labels = ["__meta_pod"]; regex = "spare-0"; action = "drop" }}
}}
prometheus.scrape "shared" {{
  targets = discovery.relabel.shared.output; scrape_interval = "10s"; forward_to = [prometheus.relabel.small.receiver]; clustering {{ enabled = true }}
}}
prometheus.relabel "small" {{
  forward_to = [prometheus.remote_write.store.receiver]
  rule {{ target_label = "site"; replacement = "private-text" }}
  rule {{ source_labels = ["__name__"]; regex = "large"; action = "drop" }}
}}
prometheus.scrape "own" {{
  targets = [{{ __address__ = "127.0.0.1:{TARGET_PORT}", __metrics_path__ = "/own-" + sys.env("NAME"), __param_token = "never-shown" }}]
  scrape_interval = "2s"; scrape_timeout = "2s"; forward_to = [prometheus.remote_write.store.receiver]
}}
prometheus.remote_write "store" {{ endpoint {{ url = "http://127.0.0.1:{STORE_PORT}/write"; queue_config {{ batch_send_deadline = "1s" }} }} }}
loki.source.file "app" {{
  targets = [{{ __path__ = "{FOLDER}/" + sys.env("NAME") + ".txt", job = "app" }}]; forward_to = [loki.process.app.receiver, loki.write.all.receiver]
}}
loki.process "app" {{
  forward_to = [loki.relabel.app.receiver]
  stage.regex {{ expression = "^level=(?P<level>[a-z]+)" }}
  stage.drop {{ expression = "debug"; drop_counter_reason = "chatter" }}
  stage.match {{ selector = "{{job=\\"app\\"}}"; stage.drop {{ expression = "health|error"; drop_counter_reason = "probes" }} }}
  stage.labels {{ values = {{ level = "" }} }}
}}
loki.relabel "app" {{ forward_to = [loki.write.all.receiver]; rule {{ source_labels = ["level"]; regex = "warn"; action = "drop" }} }}
loki.write "all" {{ endpoint {{ url = "http://127.0.0.1:" + sys.env("LOGS_PORT") + "/push" }} }}
"""
ANNA, BERT, CARL = AGENTS = cluster(["anna", "bert", "carl"], CONFIG)
PAGES = [
    "/",
    "/targets?search=own",
    "/targets?search=spare",
    "/targets/series?search=shared",
    "/ownership?search=own",
    "/components",
    "/component/loki.process.app",
    "/component/loki.write.all",
    "/component/discovery.relabel.shared?search=web-11",
    "/debug/loki.process.app",
    "/delivery",
    "/configuration",
    "/no/such/page",
]
# The paths for which the server of targets and stores answers with an error.
broken: set[str] = set()


class World(Quiet):
    def do_GET(self) -> None:
        if self.path.split("?")[0] in broken:
            return self.answer(500)
        self.answer(200, b'large{n="1"} 1\nlarge{n="2"} 1\nlarge{n="3"} 1\nsmall 1\n')

    def do_POST(self) -> None:
        self.body()
        self.answer(204)


def test() -> None:
    targets = [
        {
            "targets": [f"127.0.0.1:{TARGET_PORT}"],
            "labels": {
                "__metrics_path__": f"/shared-{index:03}",
                "__meta_pod": f"web-{index}",
                "n0": str(index),
            },
        }
        for index in range(SHARED)
    ]
    targets.append({"targets": ["spare.example:80"], "labels": {"__meta_pod": "spare-0"}})
    (FOLDER / "targets.json").write_text(json.dumps(targets))
    serve(World, TARGET_PORT)
    serve(World, STORE_PORT)
    for agent in AGENTS:
        # Nobody listens at the port for logs, until the outage ends.
        agent.environment = {"NAME": agent.name, "LOGS_PORT": str(STORE_PORT + 1)}
        write_lines(agent)
    start(*AGENTS)
    members_agree(AGENTS)
    expect.set_options(PATIENCE_MS)
    with sync_playwright() as driver:
        browser = launch(driver)
        # The tabs of one context share their connections, like those of a user.
        tabs = browser.new_context(viewport={"width": 1440, "height": 900})
        tabs.set_default_timeout(PATIENCE_MS)
        for check in (
            stages_say_what_they_drop,
            a_search_of_live_data_keeps_its_matches,
            a_long_list_stays_current,
            a_refresh_keeps_what_the_user_does,
            any_number_of_tabs_works,
            the_target_of_another_member_is_listed,
            rules_and_searches_are_explained,
            an_outage_is_told_once_and_first,
            edges_are_visible,
            a_refused_file_is_shown_aligned,
            all_pages_look_right,
            the_backlog_ends,
            protected_members_show_nothing,
            a_stalled_and_a_dead_member_are_named,
        ):
            check(tabs)
            say(check.__name__.replace("_", " "))
            for page in tabs.pages:
                page.close()
        browser.close()


def show(tabs: BrowserContext, path: str, agent: Agent = BERT) -> Page:
    page = tabs.new_page()
    page.on("pageerror", lambda error: fail(f"{path}: {error}"))
    page.goto(f"http://127.0.0.1:{agent.port}{path}")
    return page


def write_lines(agent: Agent, *lines: str) -> None:
    with (FOLDER / f"{agent.name}.txt").open("a") as file:
        file.writelines(f"{line}\n" for line in lines)


def row(page: Page, table: str, text: str) -> Locator:
    return page.locator(f"#{table} tr", has_text=text)


def refreshed(page: Page) -> None:
    """Waits until the page has been fetched again, and shows the result."""
    for _ in range(2):
        with page.expect_response(lambda answer: answer.request.resource_type == "fetch"):
            pass


def stages_say_what_they_drop(tabs: BrowserContext) -> None:
    live = show(tabs, "/debug/loki.process.app", CARL)
    refreshed(live)
    write_lines(
        CARL,
        "level=debug a",
        "level=error b",
        "level=error c",
        "level=warn d",
        "level=info e",
        "no format",
    )
    lines = live.locator("#items li")
    expect(lines.filter(has_text="error b")).to_contain_text(
        "dropped by stage.drop (2 of 2), reason probes"
    )
    expect(lines.filter(has_text="debug a")).to_contain_text(
        "dropped by stage.drop (1 of 2), reason chatter"
    )
    expect(lines.filter(has_text="info e")).not_to_contain_text("dropped")
    expect(live.locator("#holders")).not_to_contain_text("The data is on")
    # Only carl has lines, and the user has reached bert.
    expect(show(tabs, "/debug/loki.process.app").locator("#holders")).to_contain_text(
        "The data is on carl."
    )
    write_lines(ANNA, "level=debug f")
    page = show(tabs, "/component/loki.process.app")
    for stage, counts in {
        "stage.regex": ["7", "0", "1", ""],
        "stage.drop (1 of 2)": ["7", "2", "0", "chatter"],
        "stage.drop (2 of 2)": ["5", "2", "0", "probes"],
        "stage.labels": ["3", "0", "0", ""],
    }.items():
        expect(row(page, "stages", stage).locator("td:not(.name)")).to_have_text(counts)
    page.click("#members >> text=anna")
    expect(row(page, "stages", "(1 of 2)").locator(".number")).to_have_text(["1", "1", "0"])
    page = show(tabs, "/component/loki.relabel.app")
    expect(row(page, "stages", "rule 1 of 1").locator(".number")).to_have_text(["3", "1", "0"])


def a_search_of_live_data_keeps_its_matches(tabs: BrowserContext) -> None:
    page = show(tabs, "/debug/loki.process.app")
    page.fill("input[name=part]", "needle")
    refreshed(page)
    write_lines(BERT, "level=info needle")
    expect(page.locator("#items li:visible")).to_have_count(1)
    for turn in range(1, 5):
        write_lines(BERT, *["level=info hay"] * 200)
        expect(page.locator("#seen")).to_contain_text(f"{1 + 200 * turn} received")
    expect(page.locator("#items li:visible")).to_have_count(1)
    expect(page.locator("#items li")).to_have_count(501)


def a_long_list_stays_current(tabs: BrowserContext) -> None:
    page = show(tabs, "/targets?search=shared-")
    expect(page.locator("#rows tr")).to_have_count(100)
    page.locator("#more").scroll_into_view_if_needed()
    expect(page.locator("#rows tr")).to_have_count(SHARED)
    page.focus("input[type=search]")
    last = row(page, "rows", f"shared-{SHARED - 1}")
    expect(last.locator(".state")).to_have_text("up")
    broken.add(f"/shared-{SHARED - 1}")
    expect(last.locator(".state")).to_have_text("down")
    broken.clear()
    expect(last.locator(".state")).to_have_text("up")
    expect(page.locator("#rows tr")).to_have_count(SHARED)
    expect(page.locator("input[type=search]")).to_be_focused()
    expect(page.locator("#live")).to_have_text("live")


def a_refresh_keeps_what_the_user_does(tabs: BrowserContext) -> None:
    rules, counts = (
        show(tabs, "/component/discovery.relabel.shared"),
        show(tabs, "/component/prometheus.scrape.own"),
    )
    graph = show(tabs, "/components")
    graph.set_viewport_size({"width": 390, "height": 844})
    graph.locator(".scroll").first.evaluate("box => { box.scrollLeft = 300; scrollTo(0, 200) }")
    rules.click("summary >> nth=0")
    rules.fill("input[type=search]", "half a wo")
    rules.evaluate("document.activeElement.setSelectionRange(2, 4)")
    number, other = counts.locator("#balance dd").first, counts.locator("#balance dd").nth(1)
    number.select_text()
    selected, before = counts.evaluate("String(getSelection())"), other.inner_text()
    expect(other).not_to_have_text(before)
    expect(counts.locator("#live")).to_contain_text("the selected text is of")
    refreshed(rules)
    found = [
        counts.evaluate("String(getSelection())"),
        rules.evaluate(
            "[document.querySelector('details').open, document.activeElement.value, document.activeElement.selectionEnd]"
        ),
        graph.locator(".scroll").first.evaluate("box => [box.scrollLeft, scrollY]"),
    ]
    if not selected or found != [selected, [True, "half a wo", 4], [300, 200]]:
        fail(
            f"after a refresh, the selection of {selected}, the form and the scrolling are {found}"
        )
    counts.evaluate("getSelection().removeAllRanges()")
    expect(number).not_to_have_text(selected.strip())
    expect(counts.locator("#live")).to_have_text("live")


def any_number_of_tabs_works(tabs: BrowserContext) -> None:
    watching = [show(tabs, "/debug/loki.process.app") for _ in range(7)]
    others = [show(tabs, "/delivery") for _ in range(7)]
    refreshed(others[0])
    expect(others[0].locator("#live")).to_have_text("live")
    expect(watching[0].locator("#seen")).to_contain_text("newer tabs show live data")
    watching[0].click("button[name=pause]")
    refreshed(watching[0])
    write_lines(BERT, "level=info again")
    for page in (watching[0], watching[-1]):
        expect(page.locator("#items")).to_contain_text("again")


def the_target_of_another_member_is_listed(tabs: BrowserContext) -> None:
    broken.add("/own-carl")
    page = show(tabs, "/")
    page.get_by_label("Details: Targets down").click()
    expect(page.locator("#rows tr")).to_have_text([re.compile("down.*own-carl.*500.*carl")])
    page.click("#rows a")
    expect(page.locator("h1")).to_have_text("Target or file on carl")
    expect(page.locator("main")).to_contain_text("500")
    broken.clear()
    expect(show(tabs, "/targets?search=own-").locator("#rows .state")).to_have_text(["up"] * 3)
    expect(show(tabs, "/ownership?search=.txt").locator("#rows td:nth-child(2)")).to_have_text(
        ["anna", "bert", "carl"]
    )
    if "No target matches" not in BERT.get("/targets?search=never-sh"):
        fail("a search finds a secret")
    if "rule 2 of 2" not in (text := BERT.get("/component/prometheus.relabel.small?member=carl")):
        fail("the rules of carl are not listed")
    if "private-text" in text.split("Definition on bert")[0]:
        fail("the text of a rule has left its member")


def rules_and_searches_are_explained(tabs: BrowserContext) -> None:
    expect(show(tabs, "/targets?search=spare.example").locator("#dropped")).to_contain_text(
        "spare.example:80 dropped by rule 1"
    )
    # A scrape has three samples that are dropped, one other, and five of its own.
    jobs = show(tabs, "/targets").locator("#jobs td.number")
    expect(jobs).to_have_text([str(n) for n in (SHARED, 0, 4 * SHARED, 6 * SHARED, 3, 0, 12, 27)])
    page = show(tabs, "/targets/series?search=shared-")
    expect(page.locator("tr", has_text="large").locator(".number")).to_have_text(["30", "30", "0"])
    expect(page.locator("tbody tr").first).not_to_contain_text("large")
    page = show(tabs, "/component/prometheus.relabel.small")
    taken, dropped, _ = map(
        int, row(page, "stages", "rule 2 of 2").locator(".number").all_inner_texts()
    )
    if not 0.25 < dropped / taken <= 1 / 3:
        fail(f"the second rule has dropped {dropped} of {taken} samples")
    for value, wanted in {
        "web-7": "/shared-007 of",
        "77": "/shared-077 of",
        "spare-0": "rule 1 drops it",
    }.items():
        said = run(
            OPTIONS.alloy, "cluster", f"--url=http://127.0.0.1:{BERT.port}", "explain", value
        )
        if wanted not in said or said.count("/shared-") > 1:
            fail(f"`cluster explain {value}` says: {said}")
    expect(show(tabs, "/no/such/page").locator("h1")).to_have_text("Not found")


def an_outage_is_told_once_and_first(tabs: BrowserContext) -> None:
    page = show(tabs, "/component/loki.write.all")
    first = page.locator(".problems li").first
    expect(first).to_contain_text("on all members")
    expect(first).to_contain_text("As a result")
    if (
        first.inner_text().lower().count("connection refused") != 1
        or "max_shards" in page.locator(".problems").inner_text()
    ):
        fail(f"the outage is told as: {page.locator('.problems').inner_text()}")
    expect(page.locator("#health")).to_contain_text("delivery delayed")
    expect(
        show(tabs, "/component/prometheus.remote_write.store").locator("#health")
    ).to_contain_text("healthy")
    page = show(tabs, "/", ANNA)
    expect(page.locator("main")).to_contain_text("carl became active")
    # No line comes and none leaves, whatever the other endpoint does.
    expect(page.locator("#trend li", has_text="Backlog")).to_have_text(re.compile("behind$"))
    expect(page.locator("#trend b").first).to_have_text(re.compile(r"^[1-9]\d+/s"))
    if "`" in "".join(page.locator(".advice").all_inner_texts()):
        fail("advice has backticks")


def edges_are_visible(tabs: BrowserContext) -> None:
    hidden = show(tabs, "/components").evaluate("""() => {
        const boxes = [...document.querySelectorAll("rect.box")].map((box) => box.getBBox());
        const isInBox = ({ x, y }) => boxes.some((box) => x > box.x + 1 && x < box.x + box.width - 1 && y > box.y && y < box.y + box.height);
        const points = (edge) => Array.from({ length: 200 }, (_, step) => edge.getPointAtLength(edge.getTotalLength() * step / 200));
        return [...document.querySelectorAll("path.edge")].map((edge) => points(edge).some(isInBox));
    }""")
    if hidden != [False] * 9:
        fail(f"these edges run behind boxes: {hidden}")


def reload(agent: Agent, config: str) -> None:
    agent.write(config)
    try:
        agent.get("/-/reload")
    except urllib.error.HTTPError as answer:
        say(f"{agent.name} has refused its file with status {answer.code}")


def a_refused_file_is_shown_aligned(tabs: BrowserContext) -> None:
    reload(CARL, CONFIG.replace('scrape_interval = "10s"', 'scrape_intervall = "10s"'))
    error = show(tabs, "/configuration").locator(".problems li", has_text="Configuration refused")
    expect(error).to_contain_text("(on carl)")
    expect(error.locator("pre")).to_contain_text("^^^")
    expect(error.locator("pre")).to_have_css("white-space", "pre")
    expect(error.locator("pre")).to_have_css("font-family", re.compile("monospace"))


def all_pages_look_right(tabs: BrowserContext) -> None:
    browser: Browser = tabs.browser or fail("the browser is gone")
    for size, width in (("wide", 1440), ("narrow", 390)):
        page = browser.new_page(viewport={"width": width, "height": 900})
        for path in PAGES:
            page.goto(f"http://127.0.0.1:{BERT.port}{path}")
            if "never-shown" in page.content():
                fail(f"{path} has a secret")
            for colors in ("light", "dark"):
                page.emulate_media(color_scheme=colors)
                # The colours are the same at each width, and the check of long lists is slow.
                if (size == "wide") == (colors == "light"):
                    judge(page, f"{path} ({size}, {colors})")
                if OPTIONS.screenshots:
                    name = f"{size}-{colors}{re.sub(r'\W', '_', path)}.png"
                    page.screenshot(path=pathlib.Path(OPTIONS.screenshots, name), full_page=True)
        page.close()
    reload(CARL, CONFIG)


def the_backlog_ends(tabs: BrowserContext) -> None:
    # Only anna's store stays away, so the problem is on a member that the user has not reached.
    serve(World, STORE_PORT + 2)
    for agent in (BERT, CARL):
        reload(agent, CONFIG.replace('sys.env("LOGS_PORT")', f'"{STORE_PORT + 2}"'))
    page = show(tabs, "/")
    expect(page.locator(".problems li", has_text="Delivery delayed")).to_contain_text("(on anna)")
    page.goto(f"http://127.0.0.1:{BERT.port}/components")
    page.get_by_role("link", name="Delivery delayed", exact=True).click()
    expect(page.locator("h1")).to_have_text("loki.write.all on anna")
    expect(page.locator("#health")).to_contain_text("delivery delayed")
    expect(row(page, "members", "bert")).not_to_contain_text("delivery delayed")
    serve(World, STORE_PORT + 1)
    for agent in (BERT, CARL):
        reload(agent, CONFIG)
    page = show(tabs, "/delivery")
    expect(page.locator("#wals tbody tr")).to_have_count(6)
    expect(page.locator("#trend li", has_text="Backlog")).to_contain_text("nothing is overdue")


def protected_members_show_nothing(tabs: BrowserContext) -> None:
    page = show(tabs, "/targets?search=own-")
    reload(
        CARL,
        CONFIG
        + 'http { auth { basic { username = "me"; password = "never-shown" }; filter { paths = ["/targets"] } } }',
    )
    expect(page.locator(".gap")).to_contain_text("of carl are missing. A member keeps them")
    expect(page.locator("#rows tr")).to_have_count(2)
    reload(CARL, CONFIG)
    expect(page.locator("#rows tr")).to_have_count(3)
    # Strangers could reach dora's port for members, but not her pages.
    guests = {
        Agent("dora", CONFIG, "--cluster.listen-addr=0.0.0.0:7946"): False,
        Agent("emil", CONFIG, "--cluster.listen-addr=127.0.0.1:7947"): True,
    }
    if OPTIONS.released:
        older = Agent("olga", CONFIG)
        older.program, guests[older] = OPTIONS.released, False
    for guest, shows in guests.items():
        guest.flags += [flag.replace("anna", guest.name) for flag in ANNA.flags]
        guest.environment = {**ANNA.environment, "NAME": guest.name}
        start(guest)
        members_agree([*AGENTS, guest])
        if shows:
            expect(page.locator("#rows")).to_contain_text(f"own-{guest.name}")
        else:
            expect(page.locator(".gap")).to_contain_text(
                f"of {guest.name} are missing. A member keeps them"
            )
            expect(page.locator("#rows tr")).to_have_count(3)
        guest.stop()
    members_agree(AGENTS)
    if BERT.total("alloy_cluster_member_down"):
        fail("a member that has left counts as dead")


def a_stalled_and_a_dead_member_are_named(tabs: BrowserContext) -> None:
    stalled, page = show(tabs, "/targets", CARL), show(tabs, "/")
    expect(page.locator(".tiles b").first).to_have_text("3 of 3")
    CARL.process().send_signal(signal.SIGSTOP)
    expect(stalled.locator("#live")).to_have_text(
        re.compile(r"not current since \d+:\d\d:\d\d: the agent does not answer")
    )
    CARL.process().send_signal(signal.SIGCONT)
    expect(stalled.locator("#live")).to_have_text("live")
    members_agree(AGENTS)
    CARL.kill()
    expect(row(page, "members", "carl")).to_contain_text("dead")
    expect(page.locator(".tiles b").first).to_have_text("2 of 3")
    expect(page.locator("main")).to_contain_text("carl stopped answering")
    expect(stalled.locator("#live")).to_contain_text("not current since")
    wait_until(
        "the metric has carl", lambda: BERT.total("alloy_cluster_member_down", 'member="carl"') == 1
    )
    if OPTIONS.screenshots:
        page.screenshot(path=pathlib.Path(OPTIONS.screenshots, "dead.png"), full_page=True)
        stalled.screenshot(path=pathlib.Path(OPTIONS.screenshots, "stalled.png"))
    start(CARL)
    expect(page.locator(".tiles b").first).to_have_text("3 of 3")
    if BERT.total("alloy_cluster_member_down"):
        fail("a member that has returned counts as dead")


if __name__ == "__main__":
    main(
        test,
        "OK: the pages are current, and show each member's faults.",
        fetch=fetch_browser,
        screenshots="",
        released="",
    )
