#!/usr/bin/env python3
"""test_health.py BUILD_DIR [CHECK...]: tests that the console shows what is wrong, and that its tables sort."""
import contextlib
import json
import re
import sys
import time

from support import amqp_client
from support.browser import console, expect
from support.cluster import cluster
from support.http_api import Client

MANY = 520  # More than the console loads with one request.


@contextlib.contextmanager
def edited(tab, pattern, edit):
    """Lets `edit` change the results of the matching requests, for states that would take minutes to reach."""
    def respond(route):
        result = route.fetch().json()
        edit(result)
        route.fulfill(json=result)

    tab.page.route(re.compile(pattern), respond)
    yield
    tab.page.unroute_all(behavior="ignoreErrors")


def expect_everywhere(tab, kind, name, label, tone):
    tab.open(f"{kind}?search={name}")
    expect(tab.row(name).locator(".verdict" + tone)).to_have_text(label)
    tab.open(f"{kind}/{name}")
    expect(tab.main.locator("header .verdict" + tone)).to_have_text(label)
    tab.open("flows?search=" + name)
    expect(tab.main.get_by_label("Need attention").get_by_role("link", name=name)).to_have_count(int(tone != ".good"))
    expect(tab.main.locator(f".flows a{tone}[href='#/{kind}/{name}'] .state")).to_have_text(label)


def check_pages_agree_on_health(c, tab, api):
    for topic, age_ms in ("fresh", -600000), ("old", 120000), ("ancient", 3600000):  # A time in the future stays fresh.
        api("POST", "/topics", {"name": topic, "partitions": 1})
        api("PUT", f"/queues/{topic}-q", {"settings": {"topic": topic}})
        api("POST", f"/groups/{topic}-g/reset", {"topic": topic, "to": "end"})
        c.tool("produce", topic, "--from-json", input=(json.dumps({"value": "x", "timestamp": int(time.time() * 1000) - age_ms}) + "\n") * 573)
    expect_everywhere(tab, "queues", "old-q", "no consumer", ".bad")
    expect_everywhere(tab, "groups", "old-g", "no members", ".bad")
    api("POST", "/groups/old-g/reset", {"topic": "old", "to": "end"})
    expect_everywhere(tab, "groups", "old-g", "healthy", ".good")
    for queue, label, tone in ("fresh-q", "healthy", ".good"), ("old-q", "falling behind", ".warn"), ("ancient-q", "stuck", ".bad"):
        with contextlib.closing(amqp_client.Client(int(c.addresses[0].split(":")[1]) + 2)) as client:
            client.consume(queue, prefetch=1)
            expect_everywhere(tab, "queues", queue, label, tone)


def check_tiles(c, tab, api):
    api("PUT", "/queues/tiles", {"settings": {"max-attempts": "1"}})
    tab.open("queues/tiles")
    oldest, dead = (tab.main.locator(".figures .card", has_text=label).locator("dd") for label in ("Oldest", "Dead letters"))
    expect(oldest).to_have_text("none")
    for _ in range(2):
        api("POST", "/queues/tiles/messages", {"value": "x"})
    c.tool("queue", "receive", "tiles", "--count", "1", "--outcome", "reject")
    expect(dead).to_have_text("1")
    expect(oldest).to_have_text(re.compile(r"\d m?s"))
    tab.click("Partitions")
    expect(tab.main.locator("td .badge")).to_have_text("Node 1")


def check_sorting_covers_the_whole_list(c, tab, api):
    for n in range(MANY):
        api("PUT", f"/exchanges/many-{n:03}", {"type": "fanout" if n == MANY - 1 else "topic"})
    tab.open("exchanges?search=many-")
    names = tab.main.locator("td.name")
    expect(names.first).to_have_text("many-000")
    tab.click("Type", tab.main)
    expect(names.first).to_have_text(f"many-{MANY - 1}")
    expect(names).to_have_count(50)
    tab.click("Next")
    expect(names.first).to_have_text("many-049")
    expect(tab.main).not_to_contain_text("loaded and sorted")
    with edited(tab, "/v1/exchanges", lambda result: result.update(total=20000)):
        tab.shows(f"Only {MANY} of the 20,000 rows are loaded and sorted.")


def check_sorting_by_keyboard_puts_unknown_last(c, tab, api):
    for name, count in ("a", 9), ("b", 1), ("c", 1000), ("d", 80):
        api("PUT", "/queues/sort-" + name)
        c.tool("queue", "send", "sort-" + name, input="x\n" * count)

    def drop_figures(result):
        for item in result["items"]:
            if item["name"] == "sort-b":
                item.pop("ready", None)

    def expect_order(letters):
        expect(tab.main.locator("td.name")).to_have_text(["sort-" + letter for letter in letters])

    with edited(tab, r"/v1/queues\?", drop_figures):
        tab.open("queues?search=sort-")
        expect(tab.row("sort-b").locator(".verdict:not(.good)")).to_have_text("unknown")
        heading = tab.main.get_by_role("columnheader", name="Ready")
        heading.get_by_role("button").focus()
        tab.page.keyboard.press("Enter")
        expect_order("cdab")
        expect(heading).to_have_attribute("aria-sort", "descending")
        tab.page.keyboard.press("Enter")
        expect_order("adcb")
        c.tool("queue", "send", "sort-a", input="x\n" * 100)
        expect_order("dacb")
        tab.page.reload()
        expect(heading).to_have_attribute("aria-sort", "ascending")
        tab.click("Ready")
        expect_order("abcd")


def check_near_limits_come_first(c, tab, api):
    tab.open("limits")
    tab.shows("No limit is near")

    def fill(result):
        next(item for item in result["items"] if item["name"] == "vhosts").update(used=90, capacity=100)

    with edited(tab, "/v1/limits", fill):
        expect(tab.main.locator("table").first.locator("tbody tr")).to_have_text([re.compile(r"vhosts.*90%", re.S)])


def check_menu_and_flows_fit(c, tab, api):
    api("POST", "/topics", {"name": "wide", "partitions": 1})
    api("PUT", "/queues/wide", {"settings": {"topic": "wide"}})
    tab.open("flows?search=wide")
    expect(tab.page.get_by_role("navigation", name="Pages").get_by_role("group")).to_have_count(4)
    assert tab.page.locator("aside").evaluate("aside => aside.scrollHeight <= aside.clientHeight")
    tab.page.wait_for_selector(".flows")
    tab.page.wait_for_function("() => document.querySelector('.flows').clientWidth > 0.9 * document.querySelector('.canvas').clientWidth")


# The browser's own bars take a part of a screen that is 768 pixels high.
with cluster("--nodes", "1") as c, console("http://" + c.addresses[0], viewport={"width": 1366, "height": 680}) as tab:
    for name in sys.argv[2:] or [name.removeprefix("check_") for name in list(globals()) if name.startswith("check_")]:
        globals()["check_" + name](c, tab, Client(c.addresses[0]))
        print("passed:", name, flush=True)
