#!/usr/bin/env python3
"""test_map.py BUILD_DIR [CASE...]: checks the console's map, a group's members and the events, in headless Chromium."""
import contextlib
import re
import subprocess
import sys

from support.browser import console, expect
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

# Records the animations, because they end too soon for a test to find them reliably.
RECORD_ANIMATIONS = """{
    const animate = Element.prototype.animate;
    window.animations = [];
    Element.prototype.animate = function (frames, options) {
        animations.push(`${options.id} ${this.dataset.cell}`);
        return animate.call(this, frames, options);
    };
}"""


def box(tab, node):
    return tab.main.locator(f'[data-node="{node}"]')


def cell(scope, name):
    return scope.get_by_label(re.compile("^" + name))


def events(tab):
    return tab.main.get_by_label("Events", exact=True)


def animations(tab):
    return tab.page.evaluate("animations.splice(0)")


def check_details_and_filter(tab):
    expect(cell(box(tab, 2), "Topic orders, partition 1: Leader")).to_be_visible()
    expect(cell(box(tab, 1), "Topic orders, partition 1: Follower")).to_be_visible()
    expect(cell(tab.main, "Queue mail, partition 0")).to_have_count(3)
    box(tab, 1).get_by_label("Replicas on node 1").focus()
    for key in "ArrowRight", "ArrowRight":
        tab.page.keyboard.press(key)
    expect(tab.page.get_by_role("tooltip")).to_contain_text(re.compile(r"Topic orders, partition 1\s*Node 2\s*Leader"))
    tab.page.keyboard.press("Enter")
    expect(tab.main.get_by_role("heading", level=1)).to_have_text("orders")
    tab.open("")
    tab.fill({"Filter topics and queues": "MAI"}, tab.main)
    expect(tab.main.locator("[data-cell]")).to_have_count(3)
    cell(tab.main, "Queue mail").first.click()
    expect(tab.main.get_by_role("heading", level=1)).to_have_text("mail")
    tab.open("")


def check_failover(c, tab, api):
    expect(cell(box(tab, 2), "Topic orders, partition 1: Leader")).to_be_visible()
    animations(tab)
    c.local("kill", "2")
    expect(box(tab, 2)).to_have_attribute("data-leads", "0")
    expect(box(tab, 2)).to_contain_text("down")
    expect(cell(box(tab, 2), "Topic orders, partition 1: Offline")).to_be_visible()
    expect(cell(tab.main, "Topic orders, partition 1: Leader")).to_have_count(1)
    expect(cell(box(tab, 2), "Topic solo, partition 0: No leader")).to_be_visible()
    assert {"flight Topics/orders/1", "highlight Topics/orders/1"} <= set(animations(tab))

    # The limit keeps the partitions with a problem, and the counts of the nodes still cover all.
    limited = api("GET", "/cluster/map?search=solo&limit=1")
    assert limited["total"] == 2 and limited["items"] == [{"topic": "solo", "partitions": [{"partition": 0, "replicas": [2]}]}], limited
    assert api("GET", "/cluster/map?search=pair&limit=1")["items"][0]["partitions"][0]["partition"] == 1
    assert limited["nodes"][1]["replicas"] > 2

    expect(events(tab)).to_contain_text(re.compile("moved from node 2"))
    # The first mark of a problem is that of the kill. The alerts that follow it may have a mark of their own.
    tab.main.locator("figure", has_text="Throughput").locator("[data-mark]:is(.warn, .bad)").first.focus()
    expect(tab.page.get_by_role("tooltip")).to_contain_text(re.compile("node 2", re.I))
    tab.open("nodes/2")
    expect(events(tab)).to_contain_text("moved from node 2")
    tab.click("All events")
    tab.shows("Only those of node 2")
    tab.shows("moved from node 2")
    tab.open("topics/orders")
    expect(tab.main.locator("[data-mark]").first).to_be_visible()


def check_reduced_motion(c, tab):
    tab.page.emulate_media(reduced_motion="reduce")
    tab.open("")
    expect(cell(box(tab, 2), "Topic orders, partition 1: Offline")).to_be_visible()
    animations(tab)
    c.local("restart", "2")
    expect(cell(box(tab, 2), "Topic orders, partition 1: Leader")).to_be_visible()
    seen = animations(tab)
    assert "highlight Topics/orders/1" in seen and not any(name.startswith("flight") for name in seen), seen


def check_replica_behind(tab):
    def fall_behind(route):
        result = route.fetch().json()
        next(item for item in result["items"] if item.get("topic") == "orders")["partitions"][0] |= {"leader": 1, "behind": [3]}
        result["nodes"][2]["behind"] = 1
        route.fulfill(json=result)

    tab.page.route("**/v1/cluster/map", fall_behind)
    expect(cell(box(tab, 3), "Topic orders, partition 0: Behind")).to_be_visible()
    expect(box(tab, 3)).to_contain_text("1 behind")
    tab.page.unroute_all(behavior="wait")


def check_minority_does_not_guess(c, tab):
    with c.frozen(2), c.frozen(3):
        tab.shows("Node 1 reaches no majority")
        expect(box(tab, 3)).to_contain_text(re.compile(r"unreachable\s*– leaders"))
        expect(cell(box(tab, 1), "Topic orders, partition 1: Unknown")).to_be_visible()


def test_map():
    with cluster("--cores", "2") as c, console(c.environment["FLOTILLA_HTTP"]) as tab:
        api = Client(tab.url.removeprefix("http://"))
        for name, assignment in {"orders": [[1, 2, 3], [2, 3, 1], [3, 1, 2]], "solo": [[2], [1]], "pair": [[1, 3], [1, 2]]}.items():
            api("POST", "/topics", {"name": name, "assignment": [{"replicas": replicas} for replicas in assignment]})
        c.tool("queue", "create", "mail")
        tab.page.add_init_script(RECORD_ANIMATIONS)
        tab.open("")
        expect(tab.main.locator("[data-node]")).to_have_count(3)
        check_details_and_filter(tab)
        check_failover(c, tab, api)
        check_reduced_motion(c, tab)
        check_replica_behind(tab)
        check_minority_does_not_guess(c, tab)


@contextlib.contextmanager
def consumer(c):
    with subprocess.Popen(["flotilla", "consume", "orders", "--group", "billing"], env=c.environment, stdout=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.terminate()


def check_handover(tab, group):
    """A rebalance is too short to observe, so this one is a response in which the first member has yet to release a partition."""
    first, second = group["members"]
    number = first["assigned"][0]["partitions"].pop()
    first["target"] = first["assigned"]
    second["target"][0]["partitions"].append(number)
    group["partitions"].append({"topic": "orders", "partition": 4})
    tab.page.route("**/v1/groups/billing", lambda route: route.fulfill(json=group | {"state": "reconciling"}))
    tab.shows("rebalancing")
    for member, state in (first, "Being handed over"), (second, "Awaited"):
        expect(cell(tab.main.get_by_label(member["name"], exact=True), f"Topic orders, partition {number}: {state}")).to_be_visible()
    expect(tab.main.get_by_label("Unassigned", exact=True)).to_contain_text("1 partition, lag –")
    tab.page.unroute_all(behavior="wait")


def test_group():
    with cluster("--nodes", "1") as c, console("http://" + c.addresses[0]) as tab:
        api = Client(c.addresses[0])
        c.tool("topic", "create", "orders", "--partitions", "4")
        tab.page.add_init_script(RECORD_ANIMATIONS)
        with consumer(c):
            tab.open("groups/billing")
            expect(tab.main.locator('[data-partitions="4"]:not([data-box=""])')).to_have_count(1)
            with consumer(c):
                expect(tab.main.locator('[data-partitions="2"]:not([data-box=""])')).to_have_count(2)
                assert any(name.startswith("flight orders/") for name in animations(tab))
                expect(events(tab)).to_contain_text("billing")
                wait_until(lambda: api("GET", "/groups/billing")["state"] == "stable")
                check_handover(tab, api("GET", "/groups/billing"))
            expect(tab.main.locator("[data-partitions]")).to_have_count(1)


def test_rights():
    with cluster("--nodes", "1", "--secure") as c, console("https://" + c.addresses[0]) as tab:
        for name in "visible", "secret":
            c.tool("topic", "create", name, "--partitions", "1")
            c.tool("queue", "create", name + "-jobs")
        c.tool("user", "create", "ada", "--new-password-file", "/dev/stdin", input="correct horse")
        c.tool("acl", "grant", "ada", "--topic", "visible", "--operation", "read")
        c.tool("acl", "grant", "ada", "--queue", "visible-jobs", "--operation", "describe")
        tab.open("topics/visible")
        tab.fill({"User": "ada", "Password": "correct horse"}, tab.main)
        with tab.page.expect_response(lambda response: "/v1/events" in response.url and response.status == 403):
            tab.click("Log in")
        expect(tab.main.locator("canvas").first).to_be_visible()
        tab.shows("This topic is empty")
        expect(tab.main.get_by_role("alert")).to_have_count(0)

        c.tool("acl", "grant", "ada", "--cluster", "--operation", "monitor")
        tab.open("")
        expect(events(tab)).to_be_visible()
        for name in "Topic visible", "Queue visible-jobs", "A hidden topic or queue":
            expect(cell(tab.main, name).first).to_be_visible()
        fetch = "url => fetch(url, {headers: {'X-Requested-With': 'console'}}).then(response => response.text())"
        everything = tab.page.evaluate(fetch, "v1/cluster/map")
        assert "visible-jobs" in everything and "secret" not in everything, everything
        assert '"total":0' in tab.page.evaluate(fetch, "v1/cluster/map?search=secret")


for case in sys.argv[2:] or ["map", "group", "rights"]:
    globals()["test_" + case]()
    print("passed:", case, flush=True)
