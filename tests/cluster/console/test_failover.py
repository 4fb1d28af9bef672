#!/usr/bin/env python3
"""test_failover.py BUILD_DIR [CASE...]: tests in headless Chromium how the console shows and survives the loss of nodes.

If SCREENSHOTS names a directory, the test saves pictures of the pages there."""
import os
import re
import sys

from support.browser import console, expect
from support.cluster import cluster, console_url, states
from support.wait import wait_until

LOST = "The node that serves this console does not respond"


def photograph(tab, name):
    for scheme in ("light", "dark") if "SCREENSHOTS" in os.environ else ():
        tab.page.emulate_media(color_scheme=scheme)
        expect(tab.page.locator("html")).to_have_attribute("data-theme", scheme)
        tab.page.screenshot(path=f"{os.environ['SCREENSHOTS']}/{name}-{scheme}.png")


def password_of(c):
    with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
        return file.read().strip()


def log_in(tab, c):
    tab.fill({"User": "admin", "Password": password_of(c)}, tab.main)
    tab.click("Log in")
    expect(tab.page.get_by_role("button", name="Log out admin")).to_be_visible()


def press(tab, node, label):
    tab.click(label, tab.main.get_by_role("group", name=f"Process of node {node}").first)


def await_probe(tab):
    tab.page.wait_for_selector("iframe", state="attached").content_frame().wait_for_url("**/probe.html")


def await_move(tab, c, lost, address):
    """Waits until the page is on a node other than `lost`, and returns that node."""
    expect(tab.page).to_have_url(re.compile(f"://(?!{c.addresses[lost - 1]})[^/]+/#/{re.escape(address)}$"))
    tab.shows("so the page has moved")
    return c.addresses.index(tab.page.url.split("/")[2]) + 1


def test_move():
    with cluster() as c, console(c.environment["FLOTILLA_HTTP"]) as tab:
        tab.others = ["http://" + address for address in c.addresses]
        c.tool("topic", "create", "orders")
        tab.open("topics?search=ord")
        await_probe(tab)
        expect(tab.main.get_by_role("button", name="Kill")).to_have_count(0)
        tab.click("Create topic")
        tab.fill({"Name": "unfinished"})
        c.local("kill", "1")
        tab.shows("when you have closed or cleared your form")
        photograph(tab, "form")
        expect(tab.dialog.get_by_label("Name", exact=True)).to_have_value("unfinished")
        tab.click("Cancel")
        node = await_move(tab, c, 1, "topics?search=ord")
        expect(tab.row("orders")).to_be_visible()
        photograph(tab, "moved")

        # The page must not move to a node that was alive at the last report, but is dead too.
        tab.click("Light theme" if "SCREENSHOTS" in os.environ else "Dark theme")
        theme = tab.page.locator("html").get_attribute("data-theme")
        c.local("restart", "1")
        with tab.page.expect_response(lambda r: r.url.endswith("/endpoints") and len(r.json()["urls"]) == 3):
            await_probe(tab)
        c.local("kill", "1")
        with c.frozen(node):
            assert await_move(tab, c, node, "topics?search=ord") == 5 - node
        expect(tab.page.locator("html")).to_have_attribute("data-theme", theme)


def test_move_with_login():
    with cluster("--secure") as c, console(c.environment["FLOTILLA_HTTP"]) as tab:
        tab.others = ["https://" + address for address in c.addresses]
        tab.open("queues")
        log_in(tab, c)
        await_probe(tab)
        with c.frozen(1):
            node = await_move(tab, c, 1, "queues")
            tab.shows("Create queue")

        # A browser sends no cookie to a node on another host.
        await_probe(tab)
        c.local("kill", str(node))
        tab.page.context.clear_cookies()
        await_move(tab, c, node, "queues")
        photograph(tab, "login")
        log_in(tab, c)
        tab.shows("Create queue")


def test_proxy():
    """An address that is not a node's own may be the only one that users should open, so the page stays there."""
    with cluster() as c, console(c.environment["FLOTILLA_HTTP"].replace("127.0.0.1", "localhost")) as tab:
        with tab.page.expect_response("**/endpoints"):
            tab.open("topics")
        tab.shows("Create topic")
        c.local("kill", "1")
        tab.shows(LOST + ", so this page is out of date. The console keeps trying.")
        expect(tab.page.locator("iframe")).to_have_count(0)
        c.local("restart", "1")
        expect(tab.main).not_to_contain_text(LOST)


def attack(tab, c):
    """Tries what another site can: requests with and without CORS, a form, a frame, and a name that resolves to loopback."""
    page = tab.page.context.new_page()
    for site in "attacker.test", "127.0.0.1":
        page.goto(f"http://{site}:{c.addresses[0].split(':')[1]}/livez")
        with page.expect_response(lambda r: r.request.is_navigation_request() and r.url.endswith("/kill")) as form:
            page.evaluate("""async url => {
                const target = url + '/local/nodes/1/kill', headers = { 'X-Requested-With': 'console' };
                for (const mode of ['cors', 'no-cors']) await fetch(target, { method: 'POST', mode, headers }).catch(() => {});
                const add = (tag, properties) => document.body.appendChild(Object.assign(document.createElement(tag), properties));
                await new Promise(onload => add('iframe', { src: url + '/', onload }));
                window.submitForm = () => add('form', { method: 'POST', action: target }).submit();
            }""", tab.url)
            assert page.frames[1].url.startswith("chrome-error:"), page.frames[1].url
            page.evaluate("submitForm()")
        assert form.value.status == 403
        page.wait_for_url("**/kill")
    assert page.goto(tab.url.replace("127.0.0.1", "attacker.test")).status == 403
    assert page.evaluate("fetch('/local/nodes/1/kill', { method: 'POST', headers: { 'X-Requested-With': 'x' } }).then(r => r.status)") == 403
    assert states(c) == ["running"] * 3
    page.close()


def leads(tab):
    """Returns the number of partitions that each node leads, according to the map."""
    return tab.page.evaluate("Object.fromEntries([...document.querySelectorAll('[data-node][data-leads]')].map(e => [e.dataset.node, Number(e.dataset.leads)]))")


def await_leads(tab, condition):
    wait_until(lambda: len(counts := leads(tab)) == 3 and condition(counts), timeout_s=120)


def test_buttons():
    with cluster() as c, console(console_url(c), viewport={"width": 1400, "height": 1100}) as tab:
        c.tool("topic", "create", "orders", "--partitions", "12")
        attack(tab, c)
        tab.open("")
        events = tab.main.get_by_label("Events", exact=True)
        await_leads(tab, lambda counts: min(counts.values()) >= 4)
        total = sum(leads(tab).values())

        press(tab, 1, "Kill")  # The proxy has been using this node.
        await_leads(tab, lambda counts: counts["1"] == 0 and sum(counts.values()) >= total)
        expect(events).to_contain_text(re.compile(r"moved from node 1 to nodes? [23]"))
        photograph(tab, "killed")
        press(tab, 1, "Restart")
        expect(events).to_contain_text(re.compile(r"node 1 returned", re.I))
        await_leads(tab, lambda counts: counts["1"] > 0)

        press(tab, 2, "Freeze")
        await_leads(tab, lambda counts: counts["2"] == 0 and sum(counts.values()) >= total)
        expect(events).to_contain_text(re.compile(r"moved from node 2 to node(s 1 and 3| [13]);"))
        tab.open("nodes")
        expect(tab.row("Node 2").first).to_contain_text("Resume")
        photograph(tab, "frozen")
        tab.open("nodes/2")
        tab.shows("Listeners")
        photograph(tab, "node")
        press(tab, 2, "Resume")
        tab.open("")
        await_leads(tab, lambda counts: counts["2"] > 0)

        for node in 1, 2, 3:
            press(tab, node, "Kill")
        tab.shows("No node of the local cluster responds")
        tab.page.reload()
        tab.shows("No node of the local cluster responds")
        expect(tab.row("Node 3")).to_contain_text("down")
        photograph(tab, "all-down")
        press(tab, 1, "Restart")
        expect(tab.main).not_to_contain_text("No node of the local cluster responds")
        for node in 2, 3:
            press(tab, node, "Restart")
        tab.shows("All 3 nodes are up")


def test_messages_recover():
    with cluster() as c, console(console_url(c)) as tab:
        c.tool("topic", "create", "orders", "--partitions", "3", "--replicas", "1")
        for partition in "012":
            c.tool("produce", "orders", f"order-{partition}", "--partition", partition)
        tab.open("")
        press(tab, 2, "Kill")
        tab.shows("Node 2 is down")
        tab.open("topics/orders")
        tab.shows("The list is incomplete")
        c.tool("local", "restart", "2", "--dir", c.directory)
        tab.shows("3 messages")
        expect(tab.main).not_to_contain_text("The list is incomplete")


def test_buttons_with_login():
    with cluster("--secure", "--nodes", "1") as c, console(console_url(c)) as tab:
        tab.open("nodes")
        log_in(tab, c)
        press(tab, 1, "Kill")
        tab.shows("No node of the local cluster responds")
        press(tab, 1, "Restart")
        tab.fill({"Password of admin": "mistyped"})
        tab.click("Restart", tab.dialog)
        expect(tab.dialog.get_by_role("alert")).to_contain_text("needs the password")
        photograph(tab, "password")
        tab.submit("Restart", {"Password of admin": password_of(c)})
        expect(tab.main).not_to_contain_text("No node of the local cluster responds")
        assert states(c) == ["running"]


for case in sys.argv[2:] or ["buttons", "buttons_with_login", "messages_recover", "move", "move_with_login", "proxy"]:
    globals()["test_" + case]()
    print("passed:", case, flush=True)
