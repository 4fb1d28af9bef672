#!/usr/bin/env python3
"""test_redrive.py BUILD_DIR [CASE...]: tests redrives as tasks on real clusters, through the tool and the HTTP API."""
import base64
import concurrent.futures
import contextlib
import json
import pathlib
import re
import shlex
import signal
import ssl
import struct
import subprocess
import urllib.parse

from support import amqp_client
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client, pages, values
from support.schemas import LONG, SCHEMAS, line, register
from support.wait import wait_until


def make_dead_letters(c, api, queue, holder, bodies):
    """Lets the messages expire, and returns when all are dead letters."""
    api("PUT", f"/queues/{queue}", {"settings": {"ttl": "1ms", "dead-letter-queue": holder}})
    c.tool("queue", "send", queue, *bodies)
    wait_until(lambda: api("GET", f"/queues/{queue}")["dead_lettered"] == len(bodies))
    api("PATCH", f"/queues/{queue}", {"settings": {"ttl": None}})


def waiting(api, queue):
    return sorted(values(pages(api, f"/queues/{queue}/messages", "messages")))


def start_tool(c, *arguments):
    return subprocess.Popen(["flotilla", "queue", "dead", *arguments], env=c.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def await_progress(api, holder):
    wait_until(lambda: any(t["state"] == "running" and t.get("moved") for t in api("GET", f"/queues/{holder}/redrives")["items"]))
    return api("GET", f"/queues/{holder}/redrives")["items"][0]


def test_messages_that_wait_for_their_target_stay_visible_and_safe():
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        make_dead_letters(c, api, "work", "dead", [str(n) for n in range(10)])
        api("PUT", "/queues/small", {"settings": {"max-length": "3", "overflow": "reject-publish"}})
        assert "DEAD counts all of dead" in c.tool("queue", "list")
        for selection in ["--filter", ""], ["--id", "0:1", "--id", "0:2"]:
            assert start_tool(c, "purge", "work", "--yes", *selection).wait() == 2
        api("POST", "/queues/dead/discard", {"filter": ""}, 400)
        api("POST", "/queues/dead/redrive", {"to": "small"})
        wait_until(lambda: api("GET", "/queues/dead")["moving"] == 7)
        assert c.tool("queue", "dead", "status", "work").splitlines()[1].split()[-3:] == ["3", "10", "small"]
        assert "7 moving to another queue" in c.tool("queue", "list")
        api("DELETE", "/queues/dead?if_empty=true", status=409)


def test_redrive_survives_client_and_runner():
    with cluster(STABLE_LEADERS) as c:
        api, bodies = Client(c.addresses[0]), [f"{n:03}" for n in range(200)]
        make_dead_letters(c, api, "other", "dead", ["x", "y"])
        make_dead_letters(c, api, "work", "dead", bodies)
        tool = start_tool(c, "redrive", "work", "--all", "--rate", "40")
        task = await_progress(api, "dead")
        tool.kill()
        tool.wait()
        runner, = (n for n, address in enumerate(c.addresses, 1) if b"\nflotilla_queue_move_tasks 1" in Client(address).send("GET", "/metrics")[2])
        api = Client(c.addresses[runner % 3])
        assert api("GET", "/queues/dead/redrives/" + task["id"])["moved"] < 200
        c.local("kill", str(runner))
        task = json.loads(c.tool("queue", "dead", "wait", "work", task["id"], "--json", "--timeout", "30s"))
        assert (task["state"], task["moved"], task["total"]) == ("completed", 200, 200), task
        assert (waiting(api, "work"), waiting(api, "dead")) == (bodies, ["x", "y"])


def check_interrupt_conflict_and_cancel(c, api):
    make_dead_letters(c, api, "slow", "slow.dead", list("abcdefghijklmnopqrstuvwxyz"))
    tool = start_tool(c, "redrive", "slow", "--all", "--rate", "1")
    id = await_progress(api, "slow.dead")["id"]
    tool.send_signal(signal.SIGINT)
    assert f"flotilla queue dead cancel slow {id}" in tool.communicate()[0] and tool.returncode == 130
    assert id in api("PUT", "/queues/slow.dead/redrives/1", {}, 409)["detail"]
    assert f"{id}  running" in c.tool("queue", "dead", "status", "slow")
    text = c.tool("queue", "dead", "cancel", "slow", id)
    wait_until(lambda: api("GET", "/queues/slow.dead")["moving"] == 0)
    assert f"moved {len(waiting(api, 'slow'))} dead" in text and waiting(api, "slow.dead")
    assert api("GET", "/queues/slow.dead/redrives/" + id)["state"] == "canceled"


def move(c, *arguments):
    return subprocess.Popen(["flotilla", "queue", "move", *arguments], env=c.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def check_move_keeps_messages_and_their_order(c, api):
    def contents(queue):
        """Returns the messages of each key in their order."""
        messages = pages(api, f"/queues/{queue}/messages", "messages")
        return sorted(([m["key"], m["value"], m["headers"], m["state"], m.get("due_ms")] for m in messages), key=lambda m: m[0])

    api("PUT", "/queues/old", {"settings": {"partitions": "3"}})
    api("PUT", "/queues/new", {"settings": {"partitions": "2"}})
    api("POST", "/queues/old/messages", {"key": "held", "value": "held"})
    api("POST", "/queues/old/receive", {})
    for n in range(30):
        api("POST", "/queues/old/messages", {"key": f"k{n % 5}", "value": str(n), "headers": {"n": str(n % 2)}})
    api("POST", "/queues/old/messages", {"key": "later", "value": "later", "delay_ms": 3600000})
    held, *others = contents("old")
    assert c.tool("queue", "move", "old", "new", "--filter", "n = '1'", "--dry-run") == "would move 15 messages from old to new\n"
    text = c.tool("queue", "move", "old", "new")
    assert "moved 31 messages from old to new" in text and "passed over 1" in text, text
    assert (contents("old"), contents("new")) == ([held], others)
    task = json.loads(c.tool("queue", "move", "new", "old", "--filter", "key = 'k0'", "--json"))
    assert (task["state"], task["moved"], task["to"]) == ("completed", 6, "old"), task
    for arguments, status, text in ((["old", "old"], 2, "same queue"), (["old", "absent"], 1, "absent"), (["absent", "old"], 1, "absent"),
                                    (["old", "new", "--id", "0:999"], 1, "queue peek old")):
        tool = move(c, *arguments)
        assert text in tool.communicate()[0] and tool.returncode == status, arguments


def check_move_harms_no_message_unannounced(c, api):
    api("PUT", "/queues/due", {})
    api("POST", "/queues/due/messages", {"value": "later", "delay_ms": 3600000})
    for n, (settings, options, status, text) in enumerate((({"order": "key"}, [], 1, "not due yet"), ({"max-bytes": "2"}, [], 1, "max-bytes"),
                                                           ({"max-length": "0"}, ["--dry-run"], 0, "wait until it has room"),
                                                           ({"ttl": "1s"}, ["--dry-run"], 0, "removes up to 1 message"))):
        api("PUT", f"/queues/harm{n}", {"settings": settings})
        tool = move(c, "due", f"harm{n}", *options)
        assert text in tool.communicate()[0] and tool.returncode == status, settings
    assert waiting(api, "due") == ["later"] and "harm1" in c.tool("queue", "dead", "status", "due")


def check_interrupted_move_prints_how_to_cancel_it(c, api):
    for queue in "from%20here", "there":
        api("PUT", "/queues/" + queue, {})
    c.tool("queue", "send", "from here", *"abcdefghijklmnopqrstuvwxyz")
    tool = move(c, "from here", "there", "--rate", "1")
    await_progress(api, "from%20here")
    tool.send_signal(signal.SIGINT)
    advice = re.search(r"cancel it: flotilla (.*)", tool.communicate()[0])[1]
    assert tool.returncode == 130 and "from from here to there" in c.tool(*shlex.split(advice))
    wait_until(lambda: api("GET", "/queues/from%20here")["moving"] == 0)
    assert waiting(api, "there") + waiting(api, "from%20here") == list("abcdefghijklmnopqrstuvwxyz")


def check_purge_spares_moved_messages_of_a_delayed_exchange(c, api):
    c.tool("exchange", "create", "later", "--type", "fanout", "--delayed")
    assert "delayed" in c.tool("exchange", "describe", "later") and "delayed" in c.tool("export")
    api("PUT", "/exchanges/later", {"type": "fanout"}, 409)
    for queue in "reminders", "renamed":
        api("PUT", "/queues/" + queue, {})
    c.tool("exchange", "bind", "later", "reminders")
    api("POST", "/exchanges/later/messages", {"value": "held", "headers": {"x-delay": "3600000"}})
    api("POST", "/queues/reminders/messages", {"value": "forged", "delay_ms": 3600000, "headers": {"flotilla-delayed-until": str(2**62)}})
    c.tool("queue", "move", "reminders", "renamed")
    text = c.tool("queue", "purge", "renamed", "--yes")
    assert "purged 1 message" in text and "spared 1 message" in text and waiting(api, "renamed") == ["held"], text
    assert c.tool("queue", "purge", "renamed", "--yes", "--delayed") == "purged 1 message from renamed\n"


def check_repeated_start_has_no_effect(c, api):
    make_dead_letters(c, api, "once", "once.dead", ["a"])
    task = api.redrive("/queues/once.dead")
    c.tool("queue", "receive", "once", "--outcome", "reject")
    wait_until(lambda: waiting(api, "once.dead") == ["a"])
    assert api("PUT", "/queues/once.dead/redrives/" + task["id"], {}) == task and task["moved"] == 1
    api("PUT", "/queues/once.dead/redrives/" + task["id"], {"rate": 5}, 409)
    for invalid in ({"messages": []}, {"filter": "("}, {"reason": "old"}, {"filter": "a = 1) OR (1 = 1", "reason": "expired"}, {"to": "once.dead"}):
        api("PUT", "/queues/once.dead/redrives/1", invalid, 400)
    assert api("GET", "/queues/once.dead/redrives")["items"] == [task]


def check_single_messages_in_quick_succession(c, api):
    make_dead_letters(c, api, "left", "both", ["a", "b"])
    make_dead_letters(c, api, "right", "both", ["c", "d"])
    for id, offsets in enumerate(([0], [3, 1, 3, 99], [2]), 1):
        api("PUT", f"/queues/both/redrives/{id}", {"messages": [{"partition": 0, "offset": offset} for offset in offsets]})
    wait_until(lambda: [(t["state"], t.get("moved"), t.get("total")) for t in api("GET", "/queues/both/redrives")["items"]] == [("completed", n, n) for n in (1, 2, 1)])
    assert (waiting(api, "left"), waiting(api, "right")) == (["a", "b"], ["c", "d"])


def check_consumers_do_not_count(c, api):
    make_dead_letters(c, api, "busy", "busy.dead", list("abcdef"))
    _, taken = api("POST", "/queues/busy.dead/receive", {"limit": 2})["messages"]
    tool = start_tool(c, "redrive", "busy", "--all", "--rate", "2")
    await_progress(api, "busy.dead")
    api("POST", "/queues/busy.dead/settle", {"receipt": taken["receipt"]})
    text = tool.communicate()[0]
    assert "moved 4 dead letters" in text and "passed over 2" in text and waiting(api, "busy") == list("cdef"), text


def check_deleted_target_returns_the_messages(c, api):
    make_dead_letters(c, api, "lost", "lost.dead", list("abc"))
    api("PUT", "/queues/small", {"settings": {"max-length": "1", "overflow": "reject-publish"}})
    tool = start_tool(c, "redrive", "lost", "--all", "--to", "small")
    wait_until(lambda: api("GET", "/queues/lost.dead")["moving"] == 2)
    api("DELETE", "/queues/small")
    text = tool.communicate()[0]
    assert "moved 1 dead letter " in text and "deleted" in text and tool.returncode == 1, text
    assert waiting(api, "lost.dead") == ["b", "c"]


def check_attached_queue_and_its_inbox(c, api):
    api("POST", "/topics", {"name": "events", "partitions": 2})
    api("PUT", "/queues/reader", {"settings": {"topic": "events"}})
    make_dead_letters(c, api, "first", "first.dead", list("abc"))
    assert api.redrive("/queues/first.dead", {"to": "reader"})["moved"] == 3
    assert "has an inbox" in str(api("PATCH", "/queues/reader", {"settings": {"key-affinity": "sticky"}}, 400))
    one = api("GET", "/queues/reader/messages")["messages"][1]
    task = api.redrive("/queues/reader", {"to": "first", "messages": [{"partition": one["partition"], "offset": one["offset"]}]})
    assert (task["moved"], waiting(api, "first")) == (1, ["b"])
    assert api.redrive("/queues/reader", {"to": "first", "filter": "TRUE"})["total"] == 2 and waiting(api, "first") == list("abc")


def edit(api, holder, offset, status=None, **changes):
    return api("POST", f"/queues/{holder}/edit", {"partition": 0, "offset": offset, **changes}, status)


def reject_next(c, api, queue):
    c.tool_text("queue", "receive", queue, "--outcome", "reject")
    wait_until(lambda: api.send("GET", f"/v1/queues/{queue}.dead")[0] == 200)
    wait_until(lambda: [m["state"] for m in api("GET", f"/queues/{queue}.dead/messages")["messages"]] == ["ready"])


def check_attached_queue_reopens_its_records(c, api):
    api("POST", "/topics", {"name": "accounts", "partitions": 1})
    api("PUT", "/queues/ledger", {"settings": {"topic": "accounts", "order": "key"}})
    c.tool("produce", "accounts", "--key", "k", "broken", "second")
    reject_next(c, api, "ledger")
    assert "the key cannot change" in str(edit(api, "ledger.dead", 0, 400, key="other"))
    edit(api, "ledger.dead", 0, value="fixed")
    assert waiting(api, "ledger") == ["fixed", "second"]
    reject_next(c, api, "ledger")
    assert api.redrive("/queues/ledger.dead")["moved"] == 1
    assert [(m["offset"], m["value"]) for m in api("GET", "/queues/ledger/messages")["messages"]] == [(0, "fixed"), (1, "second")]
    assert c.tool("consume", "accounts", "--from", "beginning", "--exit-at-end").split() == ["broken", "second"]

    reject_next(c, api, "ledger")
    api("POST", "/topics/accounts/trim", {"partition": 0, "offset": 1})
    assert "had no effect" in str(edit(api, "ledger.dead", 2, 400, value="again"))
    c.tool("queue", "dead", "purge", "ledger", "--all", "--yes")
    reject_next(c, api, "ledger")
    api("POST", "/topics/accounts/trim", {"partition": 0, "offset": 2})
    task = api.redrive("/queues/ledger.dead")
    assert task["moved"] == 0 and "no longer has the record" in task["error"], task
    assert waiting(api, "ledger.dead") == ["second"]


def check_position_names_no_message_of_a_later_queue(c, api):
    def bury(body):
        api("PUT", "/queues/again", {})
        c.tool("queue", "send", "again", body)
        reject_next(c, api, "again")
        (letter,) = api("GET", "/queues/again.dead/messages")["messages"]
        return letter["offset"]

    stale = [bury("first")]
    assert stale == [0]
    for remove in "delete again.dead", "purge again.dead", "delete again.dead":
        c.tool("queue", *remove.split(), "--yes")
        offset = bury("other")
        for old in stale:
            listed = {"messages": [{"partition": 0, "offset": old}]}
            edit(api, "again.dead", old, 404, value="meant for the first")
            assert api("POST", "/queues/again.dead/discard", listed)["count"] == 0
            assert api.redrive("/queues/again.dead", listed)["moved"] == 0
            for command in "show again ID", "edit again ID --body x", "redrive again --id ID", "purge again --yes --id ID":
                tool = start_tool(c, *command.replace("ID", f"0:{old}").split())
                assert f"0:{old}" in tool.communicate()[0] and tool.returncode == 1, command
        assert (waiting(api, "again.dead"), waiting(api, "again")) == (["other"], [])
        stale.append(offset)
    c.tool("queue", "dead", "edit", "again", f"0:{offset}", "--body", "fixed")
    assert waiting(api, "again") == ["fixed"]
    assert api("GET", "/queues/again.dead")["published"] == 1


def check_inbox_and_transient_queue_reuse_no_position(c, api):
    api("POST", "/topics", {"name": "feed", "partitions": 1})
    for name in "follower", "brief":
        offsets = set()
        for _ in range(2):
            if name == "follower":
                api("PUT", "/queues/follower", {"settings": {"topic": "feed"}})
            else:
                with contextlib.closing(amqp_client.Client(urllib.parse.urlparse(c.environment["AMQP_URL"]).port)) as client:
                    client.call((50, 10), b"\0\0" + amqp_client.short(name) + b"\x08" + amqp_client.table({}), (50, 11))
                assert api("GET", "/queues/brief")["transient"]
            api("POST", f"/queues/{name}/messages", {"value": "x"})
            offsets.add(api("GET", f"/queues/{name}/messages")["messages"][0]["offset"])
            assert (queue := api("GET", f"/queues/{name}"))["ready"] == queue["published"] == 1, queue
            assert values(api("POST", f"/queues/{name}/receive", {"wait_ms": 10000})["messages"]) == ["x"]
            api("DELETE", f"/queues/{name}")
        assert len(offsets) == 2, name


def check_edit_reopens_no_record_of_a_later_topic(c, api):
    for body in "broken", "another":
        api("POST", "/topics", {"name": "visits", "partitions": 1})
        api("PUT", "/queues/greet", {"settings": {"topic": "visits"}})
        c.tool("produce", "visits", "--key", "k", body)
        if body == "broken":
            reject_next(c, api, "greet")
            c.tool("topic", "delete", "visits", "--yes")
    c.tool("queue", "receive", "greet")
    assert "had no effect" in str(edit(api, "greet.dead", 0, 400, value="fixed"))
    assert (waiting(api, "greet.dead"), waiting(api, "greet")) == (["broken"], [])


def check_rejected_message_waits_for_a_route(c, api):
    api("PUT", "/exchanges/graves", {"type": "direct"})
    for name, strategy in ("kept", {}), ("dropped", {"dead-letter-strategy": "at-most-once"}):
        api("PUT", f"/queues/{name}", {"settings": {"dead-letter-exchange": "graves", **strategy}})
        c.tool("queue", "send", name, name)
        c.tool_text("queue", "receive", name, "--outcome", "reject")
    wait_until(lambda: api("GET", "/queues/kept").get("waiting_dead_letters") == 1)
    wait_until(lambda: api("GET", "/queues/dropped")["removed"]["no_route"] == 1)
    api("PUT", "/queues/grave", {})
    c.tool("exchange", "bind", "graves", "grave", "--routing-key", "kept")
    wait_until(lambda: waiting(api, "grave") == ["kept"])


def check_edit_keeps_the_original(c, api):
    c.tool("queue", "create", "mail")
    c.tool("queue", "send", "mail", "broken", "--key", "k", "--id", "m1", "-H", "a=1", "-H", "b=2", "-H", "correlation-id=c7")
    reject_next(c, api, "mail")
    for invalid in {}, {"value": "broken"}, {"headers": {"flotilla-user": "admin"}}, {"value": "x", "to": "mail.dead"}:
        edit(api, "mail.dead", 0, 400, **invalid)
    assert "moved it from mail.dead to mail" in c.tool("queue", "dead", "edit", "mail", "m1", "--body", "fixed", "-H", "a=3", "-H", "c=4", "--remove-header", "b")
    (m,) = api("GET", "/queues/mail/messages")["messages"]
    assert (m["key"], m["value"], waiting(api, "mail.dead")) == ("k", "fixed", [])
    assert {h["name"]: h["value"] for h in m["headers"] if len(h["name"]) == 1} == {"a": "3", "c": "4"}
    assert [(r["part"], r.get("value")) for r in m["history"][1]["replaced"]] == [("body", "broken"), ("header a", "1"), ("header b", "2"), ("header c", None)]
    assert "queue mail.dead: redriven" in c.tool("trace", "c7")
    edit(api, "mail.dead", 0, 404, value="again")
    assert "no dead letter" in edit(api, "mail", 1, 400, value="x", to="mail.dead")["detail"]
    reject_next(c, api, "mail")
    text = " ".join(c.tool("queue", "dead", "show", "mail").split())
    assert "edited the body, the header a, the header b and the header c in mail.dead, and redrove it to mail. The body was: broken" in text, text
    for count in range(1, 16):
        edit(api, "mail.dead", count, value=str(count))
        reject_next(c, api, "mail")
    assert "edited 16 times" in edit(api, "mail.dead", 16, 413, value="more")["detail"]
    assert "The body was: broken" in c.tool("queue", "dead", "show", "mail")


def check_edit_meets_the_limits_of_its_target(c, api):
    make_dead_letters(c, api, "raw", "raw.dead", ["{}", "b", "c"])
    api("POST", "/schemas/subjects/typed-value/versions", {"format": "JSON", "schema": '{"type": "object", "required": ["id"]}'})
    api("PUT", "/queues/typed", {"settings": {"schema-validation": "payload", "max-message-bytes": "20"}})
    assert "the edited message is invalid" in edit(api, "raw.dead", 0, 422, value='{"x": 1}', to="typed")["detail"]
    assert "max-message-bytes" in edit(api, "raw.dead", 0, 413, value='{"id": "%s"}' % ("x" * 20), to="typed")["detail"]
    edit(api, "raw.dead", 0, value='{"id": 1}', to="typed")
    assert "512 KiB" in edit(api, "raw.dead", 1, 413, value="x" * 600000)["detail"]
    edit(api, "raw.dead", 1, value_base64=base64.b64encode(b"x" * 500000).decode())
    api("POST", "/topics", {"name": "shared", "partitions": 1})
    for reader in "one", "two":
        api("PUT", "/queues/" + reader, {"settings": {"topic": "shared"}})
    edit(api, "raw.dead", 2, value="C", to="one")
    wait_until(lambda: [waiting(api, q) for q in ("typed", "raw", "one", "two", "raw.dead")] == [['{"id": 1}'], ["x" * 500000], ["C"], [], []])


def check_edit_keeps_the_encoding(c, api):
    def edit_next(queue, *options):
        reject_next(c, api, queue)
        (letter,) = api("GET", f"/queues/{queue}.dead/messages")["messages"]
        c.tool("queue", "dead", "edit", queue, f"0:{letter['offset']}", *options)
        wait_until(lambda: api("GET", f"/queues/{queue}/messages")["messages"])
        return api("GET", f"/queues/{queue}/messages")["messages"][0]

    for kind, schema in SCHEMAS.items():
        register(c, kind, kind, schema)
        c.tool("queue", "create", kind)
        c.tool("queue", "send", kind, line(1), "--schema", kind, "--key", line(2), "--key-schema", kind)
        m = edit_next(kind, "--body", line(LONG), "--key", line(4))
        assert [int(json.loads(m[part])["id"]) for part in ("value_json", "key_json")] == [LONG, 4] and m["value_schema"]["subject"] == kind
        assert [int(json.loads(r["value_json"])["id"]) for r in m["history"][1]["replaced"]] == [1, 2]
    m = edit_next("avro", "--body", '{"total": 1}', "--schema", "protobuf", "--message-type", "Sum")
    assert (m["value_schema"]["subject"], m["value_json"]) == ("protobuf", '{"total":1}')
    assert edit_next("avro", "--body", '{"total": 2}')["value_json"] == '{"total":2}'  # Sum is not the schema's first message.
    assert edit_next("avro", "--body", "plain", "--raw")["value"] == "plain"
    reject_next(c, api, "avro")
    assert "no schema id" in edit(api, "avro.dead", 4, 400, value_json="{}")["detail"]
    assert "$.id" in edit(api, "avro.dead", 4, 400, key_json='{"id": "x", "sku": "a"}')["detail"]
    assert "exclude" in edit(api, "avro.dead", 4, 400, key_json=line(5), key="k")["detail"]
    assert "$.id" in c.tool_text("queue", "dead", "edit", "avro", "0:4", "--body", '{"id": "x", "sku": "a"}', "--schema", "avro", status=1)
    assert waiting(api, "avro.dead") == ["plain"]


def check_edit_keeps_the_types_of_amqp_headers(c, api):
    def typed(count, urgent, ratio, share, cents):
        return {"count": count, "urgent": urgent, "ratio": b"d" + struct.pack(">d", ratio), "share": b"f" + struct.pack(">f", share),
                "price": b"D\2" + struct.pack(">i", cents), "nested": {"a": 1}}

    def count_edits():
        return int(re.search(rb"(?m)^flotilla_queue_edits_total (\d+)", api.send("GET", "/metrics")[2])[1])

    with contextlib.closing(amqp_client.Client(urllib.parse.urlparse(c.environment["AMQP_URL"]).port)) as client:
        c.tool("queue", "create", "types")
        client.publish(amqp_client.message("types", b"x", {"gone": "1", **typed(1, True, 0.5, 0.5, 150)}), 1)
        reject_next(c, api, "types")
        before = count_edits()
        for name, text in ("count", "1.5"), ("urgent", "yes"), ("ratio", "12345,78"), ("share", "1e50"), ("price", ".-5"), ("price", "21474836.48"), ("nested", ""):
            assert f"'{name}' has the AMQP type" in edit(api, "types.dead", 0, 400, headers={name: text})["detail"]
        edit(api, "types.dead", 0, headers={"gone": None, "count": "-2", "urgent": "false", "ratio": "12345.78", "share": "0.25", "price": "-2.50", "new": "1"})
        client.consume("types")
        properties = client.receive().properties
        assert amqp_client.table(typed(-2, False, 12345.78, 0.25, -250))[4:] in properties and amqp_client.table({"new": "1"})[4:] in properties, properties
        assert b"gone" not in properties and count_edits() == before + 1


def test_concurrent_edits_take_effect_once_through_a_failover():
    with cluster(STABLE_LEADERS) as c:
        nodes = [Client(address) for address in c.addresses]
        make_dead_letters(c, nodes[0], "work", "dead", ["broken"])
        nodes[0]("PUT", "/queues/full", {"settings": {"max-length": "1", "overflow": "reject-publish"}})
        c.tool("queue", "send", "full", "first")

        def try_edit(n):
            return nodes[n].send("POST", "/v1/queues/dead/edit", json.dumps({"partition": 0, "offset": 0, "value": f"by {n}", "to": "full"}))[0]

        with concurrent.futures.ThreadPoolExecutor() as pool:
            statuses = list(pool.map(try_edit, range(3)))
        assert sorted(statuses) == [200, 409, 409], statuses
        leader = nodes[0]("GET", "/queues/dead")["leader"]
        c.local("kill", str(leader))
        api = nodes[leader % 3]
        api("PATCH", "/queues/full", {"settings": {"max-length": None}})
        wait_until(lambda: waiting(api, "dead") == [])
        assert waiting(api, "full") == [f"by {statuses.index(200)}", "first"]


def test_edit_needs_the_right_to_write_and_is_audited_without_content():
    with cluster("--nodes", "1", "--secure") as c:
        password = c.directory + "/ann.password"
        c.tool("user", "create", "ann", "--generate", "--new-password-file", password)
        c.tool("queue", "create", "mail")
        c.tool("queue", "send", "mail", "old-content", "-H", "flotilla-user=admin")
        c.tool("queue", "receive", "mail", "--outcome", "reject")
        wait_until(lambda: "old-content" in c.tool("queue", "dead", "list", "mail"))
        c.tool("acl", "grant", "ann", "--queue", "mail", "--prefix", "--operation", "read")
        command = "edit", "mail", "0:0", "--body", "new-content", "--user", "ann", "--password-file", password
        denial = start_tool(c, *command).communicate()[0]
        assert "write" in denial and "new-content" not in c.tool("queue", "peek", "mail"), denial
        c.tool("acl", "grant", "ann", "--queue", "mail", "--operation", "write")
        c.tool("queue", "dead", *command)
        (message,) = json.loads(c.tool("queue", "peek", "mail", "--json"))["messages"]
        assert {"name": "flotilla-user", "value": "ann"} in message["headers"] and message["history"][1]["text"].startswith("User ann edited")
        (log,) = pathlib.Path(c.directory).rglob("audit.log")
        wait_until(lambda: "edit-dead-letter" in log.read_text())
        assert "message=0:0 body=changed" in log.read_text() and "-content" not in log.read_text()

        register(c, "avro", "avro", SCHEMAS["avro"])
        c.tool("queue", "purge", "mail", "--yes")
        c.tool("queue", "send", "mail", line(1), "--schema", "avro")
        c.tool_text("queue", "receive", "mail", "--outcome", "reject")
        wait_until(lambda: "0:1" in c.tool_text("queue", "dead", "list", "mail"))
        ann = Client(c.addresses[0], ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"]), "ann:" + pathlib.Path(password).read_text().strip())
        assert "lacks the right" in edit(ann, "mail.dead", 1, 403, value_json="{}")["detail"]
        assert "--raw" in start_tool(c, "edit", "mail", "0:1", "--body", line(2), "--user", "ann", "--password-file", password).communicate()[0]


def test_one_node():
    with cluster("--nodes", "1") as c:
        for name, check in list(globals().items()):
            if name.startswith("check_"):
                check(c, Client(c.addresses[0]))


if __name__ == "__main__":
    run_cases(globals())
