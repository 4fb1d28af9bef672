#!/usr/bin/env python3
"""test_console.py BUILD_DIR [CASE[:CHECK,...]...]: uses the console in headless Chromium, on real clusters.

The cases are the functions test_CASE. "pages:keyboard,narrow_screen" runs only these functions check_CHECK of a case;
some need the objects that an earlier one creates.
"""
import contextlib
import glob
import json
import os
import re
import shutil
import socket
import sys
import tempfile
import time
import unittest.mock
import urllib.parse
import uuid

from support import amqp_client
from support.browser import Console, console, expect
from support.cluster import cluster
from support.http_api import Client
from support.schemas import AVRO_ORDER, AVRO_PAYLOAD, prefixed, register_over_http
from support.tls_node import TlsNode
from support.wait import wait_until

ORDER = '{"order":9007199254740993,"item":"lamp"}'  # JavaScript's numbers would round this id.
HOSTILE = '<img id=injected src=x>{{7*7}}"/?#%41+&'
PAGES = ["", "topics", "groups", "queues", "exchanges", "policies", "schemas", "flows", "trace", "nodes", "events", "connections", "limits", "definitions", "backup", "losses", "access", "docs"]


def quote(name):
    return urllib.parse.quote(name, safe="")


def selected(*checks):
    """Returns the checks that the command line names for the current case, or all."""
    by_name = {check.__name__.removeprefix("check_"): check for check in checks}
    return [by_name[name] for name in only.split(",")] if only else checks


def fail_next(api, queue, error):
    [message] = api("POST", f"/queues/{quote(queue)}/receive", {"limit": 1, "wait_ms": 10000})["messages"]
    api("POST", f"/queues/{quote(queue)}/settle", {"receipt": message["receipt"], "outcome": "retry", "error": error})


def waiting(api, queue):
    return sorted(message["value"] for message in api("GET", f"/queues/{queue}/messages")["messages"])


def create_and_publish(tab):
    tab.click("Topics")
    tab.shows("Create your first topic")
    tab.click("Create topic")
    tab.submit("Create", {"Name": "orders", "Partitions": "3", "Settings": "retention.ms=7d"})
    tab.shows("This topic is empty")
    tab.click("Publish")
    tab.submit("Publish", {"Value": ORDER, "Key": "A17", "Headers": "correlation-id=order-17"})
    tab.main.get_by_text("A17").click()
    assert tab.main.locator("pre").inner_text() == '{\n  "order": 9007199254740993,\n  "item": "lamp"\n}'
    tab.click("Queues")
    tab.click("Create queue")
    tab.submit("Create", {"Name": "mail", "Attempts": "1"})
    tab.click("Publish")
    tab.submit("Publish", {"Value": "Your lamp is on its way", "Headers": "correlation-id=order-17"})
    tab.shows("Your lamp is on its way")


def find_trace_and_redrive(tab, api):
    tab.click("Queues")
    tab.click("1 dead letter")
    expect(tab.row("mailbox is full")).to_contain_text("Too many attempts")
    tab.main.get_by_text("Your lamp is on its way").click()
    tab.click("Trace this message")
    steps = tab.main.get_by_role("listitem")
    expect(steps.first).to_contain_text("Published to topic orders")
    expect(steps.first).to_contain_text(re.compile(r"Group\s+billing\s+passed"))
    expect(steps.last).to_contain_text("Dead-lettered to queue mail.dead")
    expect(steps.last).to_contain_text("mailbox is full")
    trace_url = tab.main.page.url
    tab.click("mail.dead", steps.last)
    tab.click("Redrive all")
    tab.submit("Redrive")
    tab.shows("No dead letters")
    wait_until(lambda: waiting(api, "mail") == ["Your lamp is on its way"])
    tab.main.page.goto(trace_url)
    expect(steps.last).to_contain_text(re.compile(r"Redriven to queue mail.*Earlier a dead letter of mail", re.S))
    expect(steps.last).not_to_contain_text("Failed")


def report_delay(tab, text):
    start = time.monotonic()
    tab.main.get_by_role("heading", name=text).wait_for()
    print(f"'{text}' appeared after {time.monotonic() - start:.1f} s")


def check_unknown_is_not_empty(c, tab):
    for node in "23":
        c.local("kill", node)
    tab.shows("Nodes 2 and 3 are down")
    expect(tab.main.locator("figure", has_text="Backlog")).to_contain_text(re.compile(r"Group lag –\s*In queues –"))
    lines = tab.page.evaluate("""Chart.getChart([...document.querySelectorAll('canvas')].at(-1))
        .data.datasets.map(line => [line.data.at(-1).y, line.spanGaps])""")
    assert lines == [[None, False]] * 2, lines
    wait_until(lambda: not Client(c.addresses[0])("GET", "/groups?figures=true")["items"])
    tab.open("groups")
    tab.shows("Groups may be missing")
    expect(tab.main).not_to_contain_text("No consumer groups")
    tab.open("trace/unknown")
    tab.shows("No message was found so far")


def test_story():
    with cluster() as c, console("http://" + c.addresses[0]) as tab:
        api = Client(c.addresses[0])
        tab.open("")
        tab.shows("All 3 nodes are up")
        create_and_publish(tab)
        assert c.tool("consume", "orders", "--group", "billing", "--from", "beginning", "--count", "1") == ORDER + "\n"

        tab.click("Overview")
        expect(tab.row("Node 2")).to_contain_text("iB of")
        c.local("kill", "2")
        report_delay(tab, "Node 2 is down")
        tab.click("Open node")
        expect(tab.main.get_by_role("heading", level=1)).to_have_text("Node 2")
        tab.click("Runbook")
        expect(tab.main.get_by_role("article").get_by_role("heading", level=2).first).to_be_visible()

        fail_next(api, "mail", "mailbox is full")
        find_trace_and_redrive(tab, api)

        tab.click("Overview")
        tab.shows("Node 2 is down")
        c.local("restart", "2")
        report_delay(tab, "All 3 nodes are up")
        tab.stay()
        c.local("kill", "1")
        tab.shows("The node that serves this console does not respond")
        tab.shows("The state of the cluster is unknown")
        c.local("restart", "1")
        tab.shows("All 3 nodes are up")
        check_unknown_is_not_empty(c, tab)


def check_node_page(tab):
    tab.open("")
    expect(tab.row("Node 3")).to_contain_text("MiB of 300 MiB")
    tab.click("Node 3")
    expect(tab.row("kafka")).to_contain_text("127.0.0.1:")
    tab.shows("MiB of 300 MiB")
    for action, state in ("Drain", "draining"), ("Undrain", "up"):
        tab.click(action)
        tab.submit(action)
        expect(tab.main.locator("header .badge").first).to_have_text(state)
    tab.click("Settings")
    tab.fill({"Search settings": "node-id"}, tab.main)
    expect(tab.main.get_by_role("cell")).to_have_text(["node-id", "3"])
    tab.click("Log")
    tab.shows("level=info")
    tab.open("nodes/9")
    tab.shows("There is no such node")


def test_nodes():
    with cluster("--node-option=--memory-bytes=300MiB", "--cores", "2") as c, console(c.environment["FLOTILLA_HTTP"]) as tab:
        check_node_page(tab)
        tab.open("nodes")
        expect(tab.row("Node 3")).to_contain_text(c.tool("--version").split()[1])
        tab.shows("The cluster is at feature level")
        tab.open("nodes/3")
        tab.shows("Node 3 can be stopped safely.")
        Client(tab.url.removeprefix("http://"))("POST", "/topics", {"name": "pair", "assignment": [{"replicas": [1, 3]}, {"replicas": [1, 2]}]})
        tab.shows("Node 3 can be stopped, but 1 log with one or two replicas would be unavailable")
        c.local("kill", "2")
        tab.shows("Do not stop node 3 now")
        c.local("restart", "2")
        tab.shows("Node 3 can be stopped")
        tab.stay()
        c.local("kill", "1")
        expect(tab.main).not_to_contain_text("can be stopped")


def test_losses():
    with cluster() as c, console(c.environment["FLOTILLA_HTTP"]) as tab:
        c.lose_topic("solo")
        tab.open("")
        tab.click("Open losses")
        tab.click("Accept", tab.row("solo/0 lacks all its records"))
        tab.submit("Accept the loss")
        expect(tab.row("solo/0")).to_contain_text("done")


def test_lost_markers():
    from support import lost_markers  # It installs a Kafka client, which the other cases do not need.
    node = TlsNode(os.path.realpath(sys.argv[1]))
    node.access_options += lost_markers.OPTIONS
    with node, console("http://" + node.address("http", "plaintext")) as tab:
        lost_markers.lose_markers(node, int(time.time()))
        tab.open("losses")
        for topic, outcome in ("paid", "commit"), ("refused", "abort"):
            tab.click("Accept", tab.row(f"{topic}/0"))
            tab.click("Accept the loss", tab.dialog)
            expect(tab.dialog.locator("select:invalid")).to_be_visible()
            tab.submit("Accept the loss", {f"Transaction of {lost_markers.TRANSACTIONAL_IDS[topic]}": outcome})
            expect(tab.row(f"{topic}/0")).to_contain_text("done")
        lost_markers.check_outcomes(node)


def check_redraw_keeps_the_users_state(c, tab, api):
    tab.open("docs")
    result = tab.page.evaluate("""async () => {
        const { component, html, mount, onRemove, redraw } = await import('./console/core/view.js');
        const root = document.body.appendChild(document.createElement('div')), removed = [];
        const Row = component(({ id }) => {
            onRemove(() => removed.push(id));
            return () => html`<p id=${id}><input value="initial"><b>${id}</b></p>`;
        });
        let ids = ['a', 'b', 'c'];
        const show = async list => { ids = list; redraw(); await null; };
        mount(root, () => html`${ids.length > 3 && html`<hr>`}${ids.map(id => Row({ key: id, id }))}`);
        await null;
        const input = root.querySelector('#c input');
        input.focus();
        input.value = 'typed';
        input.setSelectionRange(1, 3);
        await show(['c', 'd', 'a', '<i>']);
        const typing = [document.activeElement === input, input.value, input.selectionStart, input.selectionEnd];
        getSelection().selectAllChildren(root.querySelector('#d b'));
        await show(['d', 'a', '<i>']);
        return [...typing, String(getSelection()), root.textContent, removed];
    }""")
    assert result == [True, "typed", 1, 3, "d", "da<i>", ["b", "c"]], result
    tab.page.reload()


def check_policy_forbids_code_and_html(c, tab, api):
    assert "unsafe" not in api.send("GET", "/")[1]["Content-Security-Policy"]
    tab.open("")
    assert not tab.faults, tab.faults
    tab.page.evaluate("setTimeout(() => { document.body.innerHTML = '<p id=injected>'; })")
    wait_until(lambda: tab.page.locator("#injected").count() == 0 and any("violation of" in fault for fault in tab.faults))
    tab.page.reload()
    tab.faults.clear()


def check_browser(c, tab, api):
    api("POST", "/topics", {"name": "t", "partitions": 1})
    c.tool("produce", "t", "--key-separator", "=", input="".join(f'k{n % 10}={{"n":{n}}}\n' for n in range(40)))
    api("POST", "/topics/t/records", {"value_base64": "/wBB"})
    lines = tab.main.locator("summary")
    tab.open("topics/t")
    lines.first.click()
    tab.shows(re.compile(r"000000\s+ff 00 41\s+\.\.A"))
    tab.click("Load more")
    expect(lines).to_have_count(41)
    tab.fill({"With key": "k3", "Filter": "body.n + 1 > 20"}, tab.main)
    tab.click("Search")
    for _ in range(2):  # The address alone restores the search.
        expect(lines).to_have_text([re.compile('"n":33'), re.compile('"n":23')])
        tab.page.reload()
    tab.open("topics/t?order=oldest&partition=0&offset=38")
    expect(lines).to_have_count(3)
    tab.open("topics/t?filter=" + quote("n = = 1"))
    tab.shows("position 5")


def export(tab, limit):
    """Returns the name and the text of the file."""
    tab.click("Export")
    tab.fill({"At most": str(limit)})
    with tab.page.expect_download() as download:
        tab.click("Export", tab.dialog)
    with open(download.value.path()) as file:
        return download.value.suggested_filename, file.read()


def check_search_tail_and_export(c, tab, api):
    lines = tab.main.locator("summary")
    for topic in "shop", "shop-copy":
        api("POST", "/topics", {"name": topic, "partitions": 1})
    api("PUT", "/queues/shop", {"settings": {"topic": "shop", "start": "earliest"}})
    c.tool("produce", "shop", "desk Lamp", "chair", "floor lamp")
    for count, address in (2, "topics/shop"), (4, "queues/shop"):
        tab.open(address)
        tab.shows("chair")
        tab.fill({"Text": "LAMP"}, tab.main)
        tab.click("Search")
        expect(lines).to_have_count(count)
        tab.click("Live tail")
        tab.shows("Live: 0 new messages")
        c.tool("produce", "shop", "chair", "new lamp")
        expect(lines).to_have_text([re.compile("new lamp")])
        tab.click("Pause tail")
        c.tool("produce", "shop", "late lamp")
        tab.click("Resume tail")
        expect(lines).to_have_text([re.compile("late lamp"), re.compile("new lamp")])
        tab.click("End live tail")
        expect(lines).to_have_count(count + 2)
    name, text = export(tab, 6)
    c.tool("produce", "shop-copy", "--from-json", input=text)
    assert name == "shop.jsonl" and c.tool("consume", "shop-copy", "-e") == c.tool("consume", "shop", "-e", "--search", "lamp")
    name, text = export(tab, 5)
    assert name == "shop-incomplete.jsonl" and len(text.splitlines()) == 5
    expect(tab.dialog).to_contain_text("incomplete, because more messages match")
    tab.page.keyboard.press("Escape")
    c.tool("queue", "receive", "shop", "--count", "2", "--outcome", "reject")
    wait_until(lambda: api("GET", "/queues/shop")["dead_lettered"] == 2)
    tab.open("queues/shop?tab=totals")
    expect(tab.main.locator("tr", has_text="Dead-lettered")).to_contain_text("2")
    tab.open("queues/shop?tab=dead")
    tab.fill({"Search for text": "desk"}, tab.main)
    expect(lines).to_have_text([re.compile("desk Lamp")])
    tab.open("topics/shop?filter=lamp")
    tab.shows("to find plain text")
    for path in "queues/shop", "queues/shop.dead", "topics/shop", "topics/shop-copy":
        api("DELETE", "/" + path)


def check_reset_has_preview(c, tab, api):
    c.tool("group", "reset", "g", "--topic", "t", "--to", "end")
    tab.open("groups/g")
    tab.click("Reset offsets")
    tab.click("Preview")
    expect(tab.dialog).to_contain_text("-41")
    tab.fill({"Position": "offset", "Offset": "30"})
    tab.click("Preview")
    expect(tab.dialog).to_contain_text("-11")
    assert api("GET", "/groups/g")["lag"] == 0
    tab.submit("Reset offsets")
    assert api("GET", "/groups/g")["lag"] == 11


def check_change_and_delete(c, tab, api):
    tab.open("topics/t?tab=settings")
    tab.click("Change retention.ms")
    tab.fill({"Value": "soon"})
    tab.click("Save")
    expect(tab.dialog.get_by_role("alert")).to_contain_text("retention.ms")
    tab.submit("Save", {"Value": "1h"})
    assert api("GET", "/topics/t")["settings"]["retention.ms"] == "3600000"
    tab.click("Resize")
    tab.submit("Resize", {"Partitions": "52"})
    tab.click("Partitions")
    tab.click("Next")
    expect(tab.row("Node 1")).to_have_count(2)
    api("PUT", "/queues/reader", {"settings": {"topic": "t"}})
    tab.click("Delete")
    expect(tab.dialog).to_contain_text("So are these queues: reader.")
    expect(tab.dialog.get_by_role("button", name="Delete")).to_be_disabled()
    tab.submit("Delete", {"Type t to confirm": "t"})
    api("GET", "/topics/t", status=404)


def check_subjects_of_a_stream(c, tab, api):
    api("POST", "/topics", {"name": "stream", "partitions": 1, "settings": {"subjects": "s.>"}})
    for value in "first", "second", "third":
        api("POST", "/topics/stream/records", {"value": value, "headers": {"flotilla-routing-key": "s.a"}})
    tab.open("topics/stream")
    tab.page.get_by_text("third").click()
    tab.click("Delete record")
    tab.submit("Delete record")
    tab.click("Subjects")
    tab.click("Last record")
    tab.shows("second")
    tab.click("Purge")
    tab.submit("Delete records", {"Keep": "1"})
    assert [row["records"] for row in api("GET", "/topics/stream/subjects")["items"]] == [1]


def check_move_of_messages(c, tab, api):
    for queue in "here", "there":
        api("PUT", "/queues/" + queue, {})
    for value in "ab":
        api("POST", "/queues/here/messages", {"key": value, "value": value})
    tab.open("queues/here")
    tab.click("Move messages")
    tab.submit("Move", {"To the queue": "there", "Filter": "key = 'b'"})
    wait_until(lambda: (waiting(api, "here"), waiting(api, "there")) == (["a"], ["b"]))


def check_redrive_of_one_and_some(c, tab, api):
    api("PUT", "/queues/q", {"settings": {"max-attempts": "1"}})
    for value, error in zip("abcdef", ["timeout"] * 4 + ["it's invalid"] * 2):
        api("POST", "/queues/q/messages", {"value": value})
        fail_next(api, "q", error)
        wait_until(lambda: waiting(api, "q") == [])
    tab.open("queues/q?tab=dead")
    tab.shows("6 dead letters")
    tab.click("Redrive", tab.row("it's invalid"))
    tab.submit("Redrive")
    tab.shows("4 dead letters")
    expect(tab.main.locator("summary")).to_have_count(4)
    for offset in (0, 2):
        tab.main.get_by_label(f"Select message 0:{offset}").check()
    tab.click("Redrive 2 selected")
    tab.submit("Redrive")
    expect(tab.main.locator("summary")).to_have_count(2)
    tab.main.get_by_text("b", exact=True).click()
    tab.click("Redrive this message")
    tab.submit("Redrive")
    wait_until(lambda: (waiting(api, "q"), waiting(api, "q.dead")) == (list("abcef"), ["d"]))
    api("PUT", "/queues/full", {"settings": {"max-length": "1", "overflow": "reject-publish"}})
    api("POST", "/queues/full/messages", {})
    for _ in range(2):
        api("POST", "/queues/q.dead/messages", {})
    api("PUT", "/queues/q.dead/redrives/1", {"to": "full", "filter": '"flotilla-dead-queue" IS NULL'})
    tab.shows("Moved 2 of 2.")
    tab.click("Cancel the redrive")
    tab.submit("Stop it")
    wait_until(lambda: api("GET", "/queues/q.dead/redrives/1")["state"] == "canceled")
    api("DELETE", "/queues/full")
    wait_until(lambda: api("GET", "/queues/q.dead")["moving"] == 0)
    assert api("POST", "/queues/q.dead/discard", {"filter": '"flotilla-dead-queue" IS NULL'}) == {"count": 2}
    tab.click("Discard all")
    tab.submit("Discard")
    wait_until(lambda: waiting(api, "q.dead") == [])


def check_edit_and_history(c, tab, api):
    api("PUT", "/queues/fix", {"settings": {"max-attempts": "1"}})
    api("POST", "/queues/fix/messages", {"value": "to: nobody", "headers": {"debug": "1", "correlation-id": "fix-1"}})
    fail_next(api, "fix", "no such address")
    wait_until(lambda: api("GET", "/queues/fix").get("dead_letters") == 1)
    tab.open("queues/fix?tab=dead")
    tab.main.locator("summary").click()
    tab.shows("It used up its attempts in fix.")
    tab.click("Edit and redrive")
    tab.submit("Save and redrive", {"Value": "to: ada", "Headers to remove": "debug"})
    wait_until(lambda: waiting(api, "fix") == ["to: ada"])
    tab.open("queues")
    tab.shows("Create queue")
    fail_next(api, "fix", "still wrong")
    wait_until(lambda: waiting(api, "fix.dead") == ["to: ada"])
    tab.open("queues/fix?tab=dead")
    tab.main.locator("summary").click()
    tab.shows("edited the body and the header debug in fix.dead, and redrove it to fix.")
    expect(tab.main.get_by_label("History").locator("pre").first).to_have_text("to: nobody")
    tab.open("trace/fix-1")
    tab.shows("body, headers · new body: to: ada")
    for queue in "fix", "fix.dead":
        api("DELETE", "/queues/" + queue)


def check_edit_of_encoded_message(c, tab, api):
    api("PUT", "/queues/coded", {"settings": {"max-attempts": "1"}})
    register_over_http(api, "coded-value", AVRO_ORDER)
    c.tool("queue", "send", "coded", ORDER, "--schema", "coded-value")
    fail_next(api, "coded", "no lamps")
    wait_until(lambda: api("GET", "/queues/coded").get("dead_letters") == 1)
    tab.open("queues/coded?tab=dead")
    tab.main.locator("summary").click()
    tab.click("Edit and redrive")
    text = tab.dialog.get_by_label("Value", exact=True).input_value()
    tab.fill({"Value": text.replace('"lamp"', "7")})
    tab.click("Save and redrive")
    expect(tab.dialog).to_contain_text("$.item")
    tab.submit("Save and redrive", {"Value": text.replace("lamp", "desk")})
    wait_until(lambda: [m["value_json"] for m in api("GET", "/queues/coded/messages")["messages"]] == [ORDER.replace("lamp", "desk")])
    tab.open("queues/coded")
    tab.main.locator("summary").click()
    expect(tab.main.get_by_label("History").locator("pre")).to_have_text(ORDER)

    tab.click("Live tail")
    tab.shows("Live: 0 new messages")
    tab.click("Pause tail")
    c.tool("queue", "send", "coded", "purged")
    c.tool("queue", "purge", "coded", "--yes")
    c.tool("queue", "send", "coded", "done")
    c.tool("queue", "receive", "coded")
    tab.click("Resume tail")
    tab.shows("missed up to 1 message")
    expect(tab.main.locator("summary")).to_have_text([re.compile(r"settled\s+done")])
    for queue in "coded", "coded.dead":
        api("DELETE", "/queues/" + queue)


def check_manual_has_its_pictures(c, tab, api):
    for page in "concepts.md", "how-to/inspect.md":
        tab.open("topics")
        tab.shows("Create topic")
        tab.open("docs/" + quote(page))
        assert tab.main.locator("article img").evaluate("image => image.decode().then(() => image.naturalWidth)") > 800


def check_manual_has_no_dead_link(c, tab, api):
    tab.open("docs")
    tab.shows("Contents")
    links, dead = tab.page.evaluate("""async () => {
        const { listPages, loadSections, readFile } = await import('./console/core/manual.js');
        const { manualLink } = await import('./console/core/route.js'), { renderFile } = await import('./console/pages/docs.js');
        const elements = view => Array.isArray(view) ? view.flatMap(elements) : view?.tag ? [view, ...elements(view.children)] : [];
        const targets = new Set(), links = new Set((await loadSections()).map(section => manualLink(section.target))), dead = [];
        await Promise.all((await listPages()).map(async page => {
            targets.add(manualLink(page));
            for (const { tag, props } of elements(renderFile(page, await readFile(page)))) {
                if (props.id) targets.add(manualLink(props.id.replace('at-', page + '#')));
                if (tag === 'a' && !/^(http|mailto)/.test(props.href)) links.add(props.href);
            }
        }));
        for (const link of [...links].filter(link => !targets.has(link)))
            if (link.includes('?') || !await readFile(decodeURIComponent(link.replace('#/docs/', ''))).catch(() => false)) dead.push(link);
        return [links.size, dead];
    }""")
    assert links > 500 and not dead, dead
    tab.open("docs/" + quote("../client/include/flotilla.h"))
    tab.shows("#include")


def check_manual_search(c, tab, api):
    tab.open("docs/" + quote("reference/amqp-1.0.md"))
    expect(tab.main.get_by_role("heading", level=1)).to_contain_text("AMQP 1.0")
    tab.page.keyboard.type("/HEADERS which count")
    best = tab.main.locator(".results a").first
    expect(best).to_have_text("Which headers count")
    best.click()
    expect(tab.main.get_by_role("article").get_by_role("heading", name="Which headers count")).to_be_in_viewport()
    tab.fill({"Search the manual": "memory-bytes"}, tab.main)
    expect(best).to_have_attribute("href", re.compile("configuration.md"))
    tab.fill({"Search the manual": "headers (" + HOSTILE}, tab.main)
    tab.shows("No matches")


def check_hostile_text_stays_text(c, tab, api):
    name = quote(HOSTILE)
    api("PUT", f"/queues/{name}", {"settings": {"max-attempts": "1"}})
    tab.open("exchanges")
    tab.click("Create exchange")
    tab.submit("Create", {"Name": HOSTILE})
    api("POST", "/exchanges/amq.direct/bind", {"destination": "q"})
    tab.click("Add binding")
    tab.submit("Bind", {"Name": HOSTILE, "Routing key": HOSTILE})
    expect(tab.row("Unbind")).to_have_text([re.compile("injected")])
    tab.click("Publish")
    tab.submit("Publish", {"Value": json.dumps({HOSTILE: HOSTILE}), "Key": HOSTILE, "Routing key": HOSTILE, "Headers": "correlation-id=" + HOSTILE})
    fail_next(api, HOSTILE, HOSTILE)
    wait_until(lambda: api("GET", f"/queues/{name}").get("dead_letters"))
    for address in ["queues", "exchanges", f"exchanges/{name}", "flows", f"topics?search={name}", f"queues/{name}?tab=dead", f"trace/{name}"]:
        tab.open(address)
        tab.page.reload()
        tab.shows(HOSTILE)
        if "dead" in address or "trace" in address:
            tab.main.locator("summary").last.click()
            tab.shows("correlation-id" + HOSTILE)
        assert tab.page.locator("#injected").count() == 0, address
    tab.open("docs/" + quote("../../v1/queues?.md"))
    tab.shows("could not be loaded")


def check_connection_can_be_closed(c, tab, api):
    host, port = c.environment["KAFKA_BOOTSTRAP"].split(":")
    with socket.create_connection((host, int(port)), timeout=5) as client:
        client.sendall(b"\0\0\0\x10\0\x12\0\0\0\0\0\1\0\6victim")  # ApiVersions with the client id "victim"
        assert client.recv(65536)
        tab.open("connections")
        tab.click("Close", tab.row("victim"))
        tab.submit("Close connection")
        assert client.recv(65536) == b""


def check_holder_is_found_and_closed(c, tab, api):
    api("POST", "/topics", {"name": "parcels"})
    api("PUT", "/queues/labels", {"settings": {"topic": "parcels"}})
    api("POST", "/exchanges/amq.topic/bind", {"destination": "labels", "routing_key": "parcel.#"})
    c.tool("group", "reset", "couriers", "--topic", "parcels", "--to", "end")
    for value in "stuck parcel", "second parcel":
        api("POST", "/topics/parcels/records", {"partition": 0, "value": value})
    with contextlib.closing(amqp_client.Client(int(c.addresses[0].split(":")[1]) + 2)) as client:
        client.consume("labels", prefetch=1)
        client.receive()
        address = "%s:%d" % client.socket.getsockname()
        tab.open("topics/parcels")
        tab.click("Receivers")
        expect(tab.row("couriers")).to_contain_text("consumer group")
        tab.click("labels")
        tab.click("Bindings")
        expect(tab.row("amq.topic")).to_contain_text("parcel.#")
        tab.click("Consumers")
        tab.row(address).get_by_role("link").click()
        tab.main.get_by_text("stuck parcel").click()
        tab.shows(address)
        expect(tab.main).not_to_contain_text("second parcel")
        tab.click("Close the holder’s connection")
        tab.submit("Close connection")
        assert "CONNECTION_FORCED" in str(client.read_frame())
    tab.click("Consumers")
    tab.shows("No consumers")
    api("DELETE", "/groups/couriers")
    api("DELETE", "/topics/parcels?discard_messages=true")


def check_selectors_and_subscriptions(c, tab, api):
    address = urllib.parse.urlparse(c.environment["STOMP_URL"])
    with socket.create_connection((address.hostname, address.port), timeout=30) as client, client.makefile("rb") as replies:
        client.sendall(b"CONNECT\naccept-version:1.2\n\n\0SUBSCRIBE\nid:a\ndestination:/topic/prices\n\n\0"
                       b"SUBSCRIBE\nid:b\ndestination:/queue/paint\nselector:color = 'red'\nactivemq.exclusive:true\nreceipt:r\n\n\0")
        assert b"receipt-id:r\n" in replies
        tab.open("queues")
        expect(tab.row("amq.gen-")).to_contain_text("exclusive")
        expect(tab.row("amq.gen-")).not_to_contain_text("unknown")
        tab.row("amq.gen-").get_by_role("link").click()
        tab.shows("exclusive to one connection")
        tab.open("queues/paint?tab=consumers")
        expect(tab.row("stomp")).to_contain_text(re.compile(r"color = 'red'\s+sticky keys\s+active"))
        assert "filter color = 'red'" in c.tool("queue", "consumers", "paint")
    api("POST", "/topics", {"name": "maps", "partitions": 1})
    api("POST", "/topics/maps/records", {"key": "empty map", "value_base64": "AFN3wQEA",
                                         "headers": {"flotilla-amqp1": "e", "message-id": "ID:a:1"}})
    tab.open("topics/maps")
    tab.main.get_by_text("empty map").click()
    tab.shows("ID:a:1")
    expect(tab.main).not_to_contain_text("schema")
    tab.click("Trace this message")
    tab.shows("Published to topic maps")
    api("DELETE", "/topics/maps")
    api("DELETE", "/queues/paint")


def check_tombstone_and_binary_id(c, tab, api):
    binary_id = os.fsdecode(uuid.UUID("f81d4fae-7dec-41d0-a765-0aa0c91e6bf6").bytes)
    api("POST", "/topics", {"name": "spring", "partitions": 1})
    api("POST", "/topics/spring/records", {"key": "k"})
    c.tool("produce", "spring", "ping", "--header", "parent-correlation-id=unindexed", "--header", "kafka_correlationId=" + binary_id)
    api("POST", "/topics/spring/records", {"value": ""})
    tab.open("topics/spring")
    tab.shows("Empty value")
    tab.shows("No value")
    tab.main.get_by_text("ping").click()
    tab.click("Trace this message")
    tab.shows("Published to topic spring")


def check_virtual_hosts(c, tab, api):
    tab.open("queues?vhost=eu")
    expect(tab.main.get_by_label("Virtual host")).to_have_value("eu")
    tab.main.get_by_label("Virtual host").select_option("/")
    tab.shows(HOSTILE)
    c.tool("vhost", "create", "eu")
    c.tool("queue", "create", "q", "--vhost", "eu")
    api("POST", "/queues/q/messages?vhost=eu", {"value": "v", "headers": {"correlation-id": "abroad"}})
    tab.open("trace/abroad")
    tab.shows("Published to queue q in eu")


def check_charts_and_flows(c, tab, api):
    api("POST", "/topics", {"name": "charted", "partitions": 1})
    api("PUT", "/queues/charted", {"settings": {"topic": "charted"}})
    c.tool("group", "reset", "charted", "--topic", "charted", "--to", "end")
    c.tool("produce", "charted", input="x\n" * 17)
    for section, chart, text in (("queues", "Depth", "Ready 17"), ("groups", "Lag", "Records 17"), ("topics", "Size", re.compile(r"replica [1-9]"))):
        tab.open(section + "/charted")
        expect(tab.main.locator("figure", has_text=chart)).to_contain_text(text)
        assert tab.main.locator("summary, td").last.bounding_box()["y"] < tab.main.locator("figure").first.bounding_box()["y"]
    tab.click("15 min")
    expect(tab.main.get_by_role("link", name="15 min")).to_have_attribute("aria-current", "true")
    tab.open("flows?search=charted")
    tab.shows("17 ready")
    tab.shows("lag 17")
    tab.open("groups")
    expect(tab.row("charted")).to_contain_text("no members")


def check_backlogs_and_dead_letters(c, tab, api):
    for queue in "job-failed", "job-idle", "job-lost.dead":
        api("PUT", "/queues/" + queue, {"settings": {"max-attempts": "1"}})
    for queue in "job-failed", "job-idle", "job-idle":
        api("POST", f"/queues/{queue}/messages", {"value": "work"})
    fail_next(api, "job-failed", "no paper")
    tab.open("queues?search=job-failed.d")
    tab.shows("job-failed.dead")
    expect(tab.main).not_to_contain_text("no consumer")
    tab.open("queues?search=job-")
    expect(tab.main.locator("td.name")).to_have_text(["job-failed", "job-idle", "job-lost.dead"])
    expect(tab.row("job-idle")).to_contain_text("no consumer")
    assert api("GET", "/queues?search=job-&fold=true&limit=1")["total"] == 3
    tab.open("flows?search=job-")
    expect(tab.main.locator(".flows a")).to_contain_text(["job-failed", re.compile(r"no consumer\s+job-idle"), "1 dead letter"])
    expect(tab.main).not_to_contain_text(".dead")
    with contextlib.closing(amqp_client.Client(int(c.addresses[0].split(":")[1]) + 2)) as client:
        client.consume("job-idle", prefetch=1)
        expect(tab.main).not_to_contain_text("no consumer")

    api("POST", "/queues/job-failed/messages", {})
    fail_next(api, "job-failed", "no paper")
    tab.open("")
    tab.click("job-failed")  # The subject of the alert.
    expect(tab.row("no paper")).to_be_visible()
    expect(tab.main).to_contain_text(re.compile(r"Waiting: .* median.*Handling: .* p99", re.S))
    assert tab.main.locator("summary").first.bounding_box()["y"] < 550


def check_focus_survives_saving(c, tab, api):
    def save(value):
        tab.fill({"Value": value})
        tab.dialog.get_by_role("button", name="Save").press("Enter")

    api("PUT", "/queues/focus", {"settings": {"ttl": "1h", "max-length": "5"}})
    api("POST", "/topics", {"name": "focus", "partitions": 1})
    for section, setting in ("topics", "retention.ms"), ("queues", "ttl"):  # The topic's row moves to the top.
        tab.open(section + "/focus?tab=settings")
        button = tab.main.get_by_label("Change " + setting, exact=True)
        button.press("Enter")
        save("soon")
        expect(tab.dialog.get_by_role("alert")).to_be_visible()
        expect(tab.dialog.get_by_role("button", name="Save")).to_be_focused()
        save("2h")
        tab.shows(re.compile("2 ?h"))
        expect(button).to_be_focused()
    button.press("Enter")
    save("")
    expect(button).to_be_hidden()
    expect(tab.main.locator("tbody")).to_be_focused()


def check_keyboard(c, tab, api):
    tab.open("topics")
    tab.shows("Create topic")
    for key in ["/", "Tab", "Enter", "k", "Enter"]:
        tab.page.keyboard.press(key)
    tab.shows("This topic is empty")
    assert api("GET", "/topics/k")["name"] == "k"


def check_narrow_screen(c, tab, api):
    tab.page.set_viewport_size({"width": 360, "height": 700})
    for address in PAGES + ["nodes/1", "topics/k", "queues/q", "trace/" + quote(HOSTILE)]:
        tab.open(address)
        tab.page.reload()
        expect(tab.main.get_by_role("heading").first).to_be_visible()
        expect(tab.main).not_to_contain_text("Loading…")
        assert tab.page.evaluate("document.documentElement.scrollWidth") <= 360, address
    tab.click("Menu")
    tab.click("Dark theme")
    tab.page.reload()
    expect(tab.page.locator("html")).to_have_css("color-scheme", "dark")


def check_other_site_cannot_attack(c, tab, api):
    # The name resolves to the node, as it would after DNS rebinding.
    page = tab.page.context.new_page()
    page.goto(tab.url.replace("127.0.0.1", "attacker.test") + "/livez")
    assert page.evaluate("fetch('/v1/topics').then(response => response.status)") == 403
    with page.expect_response("**/purge") as forged:
        page.evaluate("url => fetch(url, {method: 'POST', mode: 'no-cors'}).catch(() => {})", tab.url + "/v1/queues/q/purge")
    assert forged.value.status == 403 and waiting(api, "q")
    _, headers, _ = api.send("GET", "/")
    assert "frame-ancestors 'none'" in headers["Content-Security-Policy"]
    assert api.send("GET", "/", headers={"If-None-Match": headers["ETag"]})[0] == 304
    assert api.send("GET", "/console/../metrics")[0] == 404


def test_pages():
    with cluster("--nodes", "1") as c, console("http://" + c.addresses[0]) as tab:
        for check in selected(
                      check_redraw_keeps_the_users_state, check_policy_forbids_code_and_html,
                      check_backlogs_and_dead_letters, check_focus_survives_saving, check_search_tail_and_export,
                      check_browser, check_reset_has_preview, check_change_and_delete, check_move_of_messages, check_redrive_of_one_and_some,
                      check_hostile_text_stays_text, check_connection_can_be_closed, check_holder_is_found_and_closed,
                      check_edit_and_history, check_edit_of_encoded_message, check_manual_has_its_pictures,
                      check_manual_has_no_dead_link, check_manual_search, check_keyboard, check_narrow_screen,
                      check_tombstone_and_binary_id, check_virtual_hosts, check_charts_and_flows, check_subjects_of_a_stream,
                      check_selectors_and_subscriptions, check_other_site_cannot_attack):
            check(c, tab, Client(c.addresses[0]))


def check_schema_evolves(tab, api):
    tab.open("schemas")
    tab.shows("Register your first schema")
    tab.click("Register schema")
    tab.fill({"Subject": "orders-value", "Schema": AVRO_ORDER})
    tab.click("Check")
    expect(tab.dialog).to_contain_text("valid and compatible")
    tab.submit("Register")
    tab.shows('"name": "Order"')
    register_over_http(api, HOSTILE, '{"type":"enum","name":"Size","symbols":["S"]}')
    tab.click("New version")
    expect(tab.dialog.get_by_label("Schema", exact=True)).to_have_value(re.compile('"name": "Order"'))
    changed = AVRO_ORDER.replace('"long"', '"int"').replace('"string"', '"Size"')
    for action in ("Check", "Register"):
        tab.fill({"Schema": changed, "References": "Size=" + HOSTILE})
        tab.click(action, tab.dialog)
        expect(tab.dialog.get_by_role("alert")).to_contain_text("TYPE_MISMATCH")
    tab.click("Cancel")
    tab.click("Compatibility")
    tab.submit("Save", {"Level": "NONE"})
    tab.shows("Compatibility: none")
    tab.click("New version")
    tab.submit("Register", {"Schema": changed, "References": "Size=" + HOSTILE})
    tab.shows("Version 2 (latest)")
    tab.fill({"Compare with": "1"}, tab.main)
    expect(tab.main.get_by_role("deletion")).to_contain_text(['"long"', '"string"'])
    expect(tab.main.get_by_role("insertion")).to_have_text([re.compile(text) for text in ("reference Size=", '"int"', '"Size"')])
    tab.click(HOSTILE + ", version 1")
    tab.shows("Referenced by")
    assert tab.page.locator("#injected").count() == 0
    tab.click("orders-value, version 2")
    tab.click("Compatibility")
    tab.submit("Save", {"Level": ""})
    tab.shows("Compatibility: backward")


def check_messages_are_decoded(tab, api):
    message = {"value_base64": prefixed(1, AVRO_PAYLOAD), "headers": {"correlation-id": "order-17"}}
    api("POST", "/topics", {"name": "orders", "partitions": 1})
    api("POST", "/topics/orders/records", {"value_base64": prefixed(1, b"\2")})
    api("POST", "/topics/orders/records", message)
    api("PUT", "/queues/q", {"settings": {"max-attempts": "1"}})
    api("POST", "/queues/q/messages", message)
    fail_next(api, "q", "out of stock")
    wait_until(lambda: api.send("GET", "/v1/queues/q.dead")[0] == 200 and api("GET", "/queues/q.dead/messages")["messages"])
    for address in ("topics/orders", "queues/q.dead", "queues/q?tab=dead", "trace/order-17"):
        tab.open(address)
        tab.main.get_by_text(ORDER).first.click()
        expect(tab.main.locator("pre")).to_contain_text('"order": 9007199254740993')
        tab.click("Show bytes")
        expect(tab.main.locator("pre")).to_contain_text("00 00 00 00 01 82")
        tab.click("orders-value, version 1")
        tab.shows('"type": "long"')
    tab.open("topics/orders?offset=0")
    tab.main.get_by_text("00 00 00 00 01 02").click()
    tab.shows("Value not decoded. $.item")


def check_contracts_are_shown(tab, api):
    api("PATCH", "/topics/orders", {"settings": {"value.schema.validation": "payload", "confluent.key.schema.validation": "true"}})
    api("PUT", "/queues/attached", {"settings": {"topic": "orders"}})
    api("PATCH", "/queues/q", {"settings": {"schema-validation": "id", "schema-subject": "missing"}})
    for address in ("topics/orders", "queues/attached"):
        tab.open(address)
        tab.page.reload()
        tab.shows("Each key must have a schema id of orders-key. Each value must be valid for a schema of orders-value.")
    tab.open("topics/orders")
    tab.click("Publish")
    tab.fill({"Value": "{}"})
    tab.click("Publish", tab.dialog)
    for words in ("orders-value", "This form does not encode"):
        expect(tab.dialog).to_contain_text(words)
    tab.click("Cancel", tab.dialog)
    tab.open("queues/q")
    tab.click("missing")
    tab.shows("This subject has no versions")


def check_schema_deletion_has_two_steps(tab, api):
    tab.open("schemas/orders-value")
    tab.click("Delete version")
    tab.submit("Delete")
    tab.shows("Version 1 (latest)")
    tab.fill({"Version": "2"}, tab.main)
    tab.click("Delete version permanently")
    tab.submit("Delete", {"Type delete to confirm": "delete"})
    expect(tab.main).not_to_contain_text("Version 2")
    tab.click("Delete")
    tab.submit("Delete", {"Type orders-value to confirm": "orders-value"})
    tab.click("Deleted")
    tab.click("orders-value")
    tab.click("Delete permanently")
    tab.submit("Delete", {"Type orders-value to confirm": "orders-value"})
    assert api.send("GET", "/schemas/ids/1")[0] == 404


def test_schemas():
    with cluster("--nodes", "1") as c, console("http://" + c.addresses[0]) as tab:
        for check in selected(check_schema_evolves, check_messages_are_decoded, check_contracts_are_shown, check_schema_deletion_has_two_steps):
            check(tab, Client(c.addresses[0]))


def log_in(tab, user, password):
    tab.fill({"User": user, "Password": password}, tab.main)
    tab.click("Log in")


def test_receivers():
    with cluster("--nodes", "1", "--secure", "--node-option=--webhook-hosts=hooks.example.com") as c, console("https://" + c.addresses[0]) as tab:
        password = f"{c.directory}/ada"
        c.tool("topic", "create", "orders")
        c.tool("user", "create", "ada", "--generate", "--new-password-file", password)
        c.tool("role", "assign", "admin", "ada")
        for line in ("group reset billing --topic orders --to end", "exchange create failures", "queue create review", "exchange bind failures review",
                     "queue create labels --topic orders --dead-letter exchange --dead-letter-exchange failures",
                     "queue create crm --topic orders --webhook-url https://hooks.example.com/?token=secret"):
            c.tool(*line.split(), "--user", "ada", "--password-file", password)
        tab.open("access")
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            log_in(tab, "admin", file.read().strip())
        tab.click("Delete", tab.row("ada"))
        tab.click("Delete", tab.dialog)
        expect(tab.dialog).to_contain_text("This stops the webhook of crm to https://hooks.example.com.")
        tab.submit("Delete")
        tab.open("topics/orders?tab=receivers")
        expect(tab.row("hooks.example.com")).to_contain_text(re.compile(r"ada\s+stopped"))
        expect(tab.row("review")).to_contain_text("running")
        expect(tab.main).not_to_contain_text("secret")
        tab.click("Overview")
        tab.click("Open routes")
        tab.click("Adopt", tab.row("hooks.example.com"))
        tab.submit("Adopt")
        tab.shows("No stopped routes")


def test_login():
    with cluster("--nodes", "1", "--secure") as c, console("https://" + c.addresses[0]) as tab:
        for topic in ("visible", "secret"):
            c.tool("topic", "create", topic)
        tab.open("access")
        log_in(tab, "admin", "wrong")
        expect(tab.main.get_by_role("alert")).to_be_visible()
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            log_in(tab, "admin", file.read().strip())
        tab.click("Create user")
        tab.submit("Create", {"Name": "ada", "Password": "correct:horsé"})
        tab.click("ACLs")
        for topic in ("visible", "secret"):
            tab.click("Add rule")
            tab.submit("Add", {"User": "ada", "Name": topic})
        tab.click("Delete", tab.row("secret"))
        tab.submit("Delete")
        tab.click("Add rule")
        tab.submit("Add", {"User": "ada", "Resource": "subject", "Name": "quotes.eu"})
        expect(tab.row("quotes.eu")).to_contain_text("subject")
        tab.click("Delegate")
        tab.submit("Delegate", {"Name": "lead", "Scope": "@mail/"})
        expect(tab.row("scope")).to_contain_text("User:lead")
        tab.click("Quotas")
        tab.shows("No quotas")
        tab.click("Limit disk space")
        tab.submit("Save", {"User": "admin", "MiB": "64"})
        expect(tab.row("admin")).to_contain_text("64 MiB")
        for subject in ("visible-value", "secret-value"):
            tab.click("Schemas")
            tab.click("Register schema")
            tab.submit("Register", {"Subject": subject, "Schema": AVRO_ORDER})
        c.tool("acl", "grant", "ada", "--schema", "visible-value", "--operation", "read")
        tab.click("Log out admin")

        log_in(tab, "ada", "correct:horsé")
        tab.click("Overview")
        tab.shows("needs the right to monitor the cluster")
        tab.click("Topics")
        tab.page.reload()
        tab.shows("visible")
        expect(tab.main).not_to_contain_text("secret")
        tab.click("Schemas")
        expect(tab.row("-value")).to_have_text([re.compile(r"visible-value\s+Avro")])
        tab.click("visible-value")
        tab.click("New version")
        tab.click("Register")
        expect(tab.dialog.get_by_role("alert")).to_contain_text("write")
        tab.click("Cancel")
        c.tool("user", "delete", "ada")
        tab.shows("Your login is no longer valid")


def check_backup(c, tab):
    api = Client(c.addresses[0])
    api("POST", "/topics", {"name": "orders", "partitions": 1})
    api("POST", "/topics/orders/records", {"value": "a lamp"})
    api("POST", "/topics", {"name": "history", "partitions": 1, "settings": {"remote.storage.enable": "true"}})
    written_ms = api("GET", "/backup")["time_ms"]
    wait_until(lambda: (status := api("GET", "/backup"))["time_ms"] - status.get("lag_ms", written_ms) > written_ms)
    tab.open("backup")
    tab.shows("The backup is current")
    tab.click("Verify")
    tab.submit("Verify")
    tab.shows("The newest intact one")
    tab.click("Restore one")
    tab.submit("Restore", {"Name in the backup": "orders", "New name": "again"})
    tab.click("again")
    tab.shows("a lamp")


def check_restore(c, tab, url):
    tab.open("backup")
    tab.shows("This cluster has no backup")
    c.tool("restore", url)
    tab.click("Topics")
    tab.shows("Retention, expiry and webhooks are paused")
    tab.click("Show details")
    tab.click("Finish restore")
    tab.submit("Finish restore")
    expect(tab.main).not_to_contain_text("paused")
    tab.shows("This cluster still depends on " + url)
    tab.shows("no archive of its own")


def check_standby(c, tab):
    tab.open("backup")
    tab.shows("The archive belongs to another cluster")
    tab.shows("Accept writes")
    expect(tab.main).not_to_contain_text("Take over")
    c.tool("standby", "start")
    tab.shows("This cluster is a standby")
    tab.shows(re.compile(r"Behind the archive\s*\d"))
    tab.click("Promote")
    tab.submit("Promote", {"Type promote to confirm": "promote"})
    expect(tab.main).to_contain_text("The backup is current")


def test_backup():
    with tempfile.TemporaryDirectory() as directory:
        options = "--nodes", "1", "--archive", directory + "/a", "--node-option=--archive-interval=200ms"
        with cluster(*options) as primary:
            with console("http://" + primary.addresses[0]) as tab:
                check_backup(primary, tab)
            with cluster("--nodes", "1", "--archive-key-file", directory + "/a.key") as c, console("http://" + c.addresses[0]) as tab:
                check_restore(c, tab, f"file://{directory}/a")
            with cluster(*options) as c, console("http://" + c.addresses[0]) as tab:
                check_standby(c, tab)
            wait_until(lambda: Client(primary.addresses[0])("GET", "/whoami").get("cluster_mode") == "superseded")


def await_backup(c):
    api = Client(c.addresses[0])
    now_ms = api("GET", "/backup")["time_ms"]
    wait_until(lambda: (status := api("GET", "/backup"))["time_ms"] - status.get("lag_ms", now_ms) > now_ms)


def confirm(tab, button, action, word):
    tab.click(button)
    tab.submit(action, {f"Type {word} to confirm": word})


def check_conflict(c, tab):
    tab.stay()
    c.local("stop")
    shutil.copytree(c.directory, c.directory + "-copy")
    c.local("start")
    await_backup(c)
    c.local("stop")
    shutil.rmtree(c.directory)
    os.rename(c.directory + "-copy", c.directory)
    c.local("start")
    tab.shows("The backup has later records than this cluster")
    c.tool("cluster", "accept-loss", "--all", "--yes")
    tab.shows("The archive belongs to another cluster")
    confirm(tab, "Take over", "Take over", "take over")
    tab.shows("The backup is current")
    confirm(tab, "Release the claim", "Release", "release")
    expect(tab.main).not_to_contain_text("Release the claim")


def check_kept_history(c, tab):
    tab.stay()
    c.local("stop")
    with unittest.mock.patch.dict(os.environ, FLOTILLA_ARCHIVE_WINDOW="1h"):
        c.local("start")
    tab.shows("has a shorter setting")
    confirm(tab, "Shorten the history", "Shorten", "shorten")
    expect(tab.main).not_to_contain_text("has a shorter setting")


def check_damaged(c, tab):
    api = Client(c.addresses[0])
    api("POST", "/topics", {"name": "old", "partitions": 1, "settings": {"remote.storage.enable": "true", "local.retention.bytes": "1048576"}})
    c.tool("produce", "old", input=("x" * 1000 + "\n") * 3000)
    wait_until(lambda: (p := json.loads(c.tool("topic", "describe", "old", "--json"))["partition_details"][0])["local_start_offset"] > p["start_offset"])
    await_backup(c)
    os.rename(chunk := min(glob.glob(c.archive + "/remote/*")), c.archive + "-chunk")
    tab.click("Verify")
    tab.submit("Verify")
    tab.shows("The newest restore point is damaged")
    tab.shows(os.path.basename(chunk) + ": it does not exist (old/0, offsets ")
    os.rename(c.archive + "-chunk", chunk)
    tab.shows("The backup is current")


def check_waiting(c, tab):
    tab.stay()
    with cluster("--nodes", "1", "--archive", c.archive) as standby:
        standby.tool("standby", "start")
    c.local("stop")
    os.rename(c.archive + "/cuts", c.archive + "-cuts")
    c.local("start")
    tab.shows("accepts no writes until it can read its archive")
    confirm(tab, "Accept writes", "Accept writes", "primary")
    expect(tab.main).not_to_contain_text("accepts no writes")
    os.rename(c.archive + "-cuts", c.archive + "/cuts")
    tab.shows("The backup is current")


def check_stale(c, tab):
    Client(c.addresses[0])("POST", "/topics", {"name": "lone", "assignment": [{"replicas": [3]}]})
    await_backup(c)
    c.local("kill", "3")
    tab.shows("The backup is behind")
    tab.shows("These partitions are stale: lone/0")
    with cluster("--nodes", "1", "--archive", c.archive, "--start-as", "standby") as standby:
        other = Console(tab.page.context.new_page(), "http://" + standby.addresses[0])
        other.open("backup")
        other.shows("lone/0")
        other.click("Promote")
        expect(other.dialog).to_contain_text("lone/0")
        other.page.keyboard.press("Escape")
        # A refused promotion has ended, so its repetition must choose the state again.
        refused = Client(standby.addresses[0])("GET", "/restore") | {"promotion_failure": "add --accept-data-loss"}
        other.page.route("**/v1/restore", lambda route: route.fulfill(json=refused))
        other.click("Erase them")
        with other.page.expect_request(lambda request: '"accept_data_loss":true' in (request.post_data or "")):
            other.submit("Erase and promote", {"State": "allow_stale", "Type lose to confirm": "lose"})
        tab.shows("A standby has been promoted")
        assert not other.faults, other.faults


def test_recovery():
    with tempfile.TemporaryDirectory() as directory, cluster("--archive", directory + "/a", "--node-option=--archive-interval=200ms") as c, \
            console("http://" + c.addresses[0]) as tab:
        c.archive = directory + "/a"
        tab.open("backup")
        tab.shows("The backup is current")
        for check in selected(check_conflict, check_kept_history, check_damaged, check_waiting, check_stale):
            check(c, tab)


def test_definitions():
    with cluster("--nodes", "1") as c, console("http://" + c.addresses[0]) as tab:
        c.tool("queue", "create", "old")
        c.tool("queue", "send", "old", "hello")
        tab.open("definitions")
        tab.main.get_by_label("as YAML").fill("queues:\n  mail:\n    max-atempts: 5\n")
        tab.click("Show changes")
        tab.shows("Line 3: ")
        text = b"queues:\n  mail:\n    max-attempts: 5\n"
        tab.main.get_by_label("upload").set_input_files({"name": "f.yaml", "mimeType": "text/plain", "buffer": text})
        expect(tab.main.get_by_label("as YAML")).to_have_value(text.decode())
        tab.main.get_by_label("Prune").check()
        tab.click("Show changes")
        expect(tab.row("mail")).to_contain_text("max-attempts: 5")
        expect(tab.row("old")).to_contain_text("holds 1 message")
        tab.click("Apply")
        tab.submit("Apply", {"Type delete to confirm": "delete"})
        tab.shows("0 to delete, 1 unchanged")
        with tab.main.page.expect_download() as download:
            tab.click("Export")
        with open(download.value.path(), "rb") as exported:
            assert exported.read() == text


def test_policies():
    with cluster("--nodes", "1") as c, console("http://" + c.addresses[0]) as tab:
        c.tool("queue", "create", "orders", "--ttl", "1h")
        assert "applies to 1 queue and" in c.tool("policy", "set", "cap", ".*", "--operator", "--max-length", "5")
        assert "and 1 exchange" in c.tool("policy", "set", "rest", "direct", "--alternate", "unrouted", "--priority", "-1")
        tab.open("policies")
        tab.click("Create policy")
        tab.submit("Create", {"Name": "p", "Pattern": "^ord", "Settings": "ttl=1m\nmax-length=9"})
        expect(tab.row("orders")).to_contain_text("queue")
        tab.click("Edit")
        tab.submit("Save", {"Settings": "ttl=2m\nmax-length=9\ndead-letter-queue=orders"})
        expect(tab.row("another queue")).to_contain_text("orders")
        tab.open("queues/orders?tab=settings")
        tab.shows("On failure: 10 attempts, 1 s to 5 min apart, then to orders.dead; no wait after a consumer disconnects.")
        expect(tab.row("ttl")).to_contain_text(re.compile(r"2m\s*policy p"))
        expect(tab.row("max-length")).to_contain_text("operator policy cap")
        described = c.tool("queue", "describe", "orders")
        assert re.search(r"ttl +2min +policy p\n", described) and "Conflict" in described, described
        assert "(from its policy)" in c.tool("exchange", "describe", "amq.direct")
        assert "another queue" in c.tool("policy", "describe", "p") and "max-length=5" in c.tool("policy", "list")
        tab.open("exchanges/amq.direct")
        tab.shows("alternate: unrouted (from its policy)")
        tab.open("policies/cap?operator=true")
        tab.click("Delete")
        tab.submit("Delete", {"Type cap to confirm": "cap"})
        c.tool("policy", "delete", "p", "--yes")
        assert re.search(r"ttl +1h +set\n", c.tool("queue", "describe", "orders"))
        c.tool("queue", "send", "orders", "job")
        tab.open("queues/orders?tab=settings")
        tab.click("Change ttl")
        tab.fill({"Value": "1ms"})
        tab.click("Save", tab.dialog)
        expect(tab.dialog).to_contain_text("dead letters of 1 message in queue orders")
        tab.submit("Save")


for argument in sys.argv[2:] or ["story", "nodes", "losses", "lost_markers", "definitions", "policies", "pages", "schemas", "receivers", "login", "backup", "recovery"]:
    case, _, only = argument.partition(":")
    globals()["test_" + case]()
    print("passed:", argument, flush=True)
