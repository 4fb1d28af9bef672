#!/usr/bin/env python3
"""test_redrive.py BUILD_DIR [CASE...]: tests redrives as tasks on real clusters, through the tool and the HTTP API."""
import json
import signal
import subprocess
import sys

sys.dont_write_bytecode = True
from test_http_api import Client, cluster, eventually, run_cases, values  # noqa: E402
from test_http_browse import pages  # noqa: E402


def make_dead_letters(c, api, queue, holder, bodies):
    """Lets the messages expire, and returns when all are dead letters."""
    api("PUT", f"/queues/{queue}", {"settings": {"ttl": "1ms", "dead-letter-queue": holder}})
    c.tool("queue", "send", queue, *bodies)
    eventually(lambda: api("GET", f"/queues/{queue}")["dead_lettered"] == len(bodies))
    api("PATCH", f"/queues/{queue}", {"settings": {"ttl": None}})


def waiting(api, queue):
    return sorted(values(pages(api, f"/queues/{queue}/messages", "messages")))


def start_tool(c, *arguments):
    return subprocess.Popen(["flotilla", "queue", "dead", *arguments], env=c.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def await_progress(api, holder):
    eventually(lambda: any(t["state"] == "running" and t.get("moved") for t in api("GET", f"/queues/{holder}/redrives")["items"]))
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
        eventually(lambda: api("GET", "/queues/dead")["moving"] == 7)
        assert c.tool("queue", "dead", "status", "work").splitlines()[1].split()[-3:] == ["3", "10", "small"]
        assert "7 moving to another queue" in c.tool("queue", "list")
        api("DELETE", "/queues/dead?if_empty=true", status=409)


def test_redrive_survives_client_and_runner():
    with cluster("--nodes", "3") as c:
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
    eventually(lambda: api("GET", "/queues/slow.dead")["moving"] == 0)
    assert f"moved {len(waiting(api, 'slow'))} dead" in text and waiting(api, "slow.dead")
    assert api("GET", "/queues/slow.dead/redrives/" + id)["state"] == "canceled"


def check_repeated_start_has_no_effect(c, api):
    make_dead_letters(c, api, "once", "once.dead", ["a"])
    task = api.redrive("/queues/once.dead")
    c.tool("queue", "receive", "once", "--outcome", "reject")
    eventually(lambda: waiting(api, "once.dead") == ["a"])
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
    eventually(lambda: [(t["state"], t.get("moved"), t.get("total")) for t in api("GET", "/queues/both/redrives")["items"]] == [("completed", n, n) for n in (1, 2, 1)])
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
    eventually(lambda: api("GET", "/queues/lost.dead")["moving"] == 2)
    api("DELETE", "/queues/small")
    text = tool.communicate()[0]
    assert "moved 1 dead letter " in text and "deleted" in text and tool.returncode == 1, text
    assert waiting(api, "lost.dead") == ["b", "c"]


def check_attached_queue_and_its_inbox(c, api):
    api("POST", "/topics", {"name": "events", "partitions": 2})
    api("PUT", "/queues/reader", {"settings": {"topic": "events"}})
    make_dead_letters(c, api, "first", "first.dead", list("abc"))
    assert api.redrive("/queues/first.dead", {"to": "reader"})["moved"] == 3
    one = api("GET", "/queues/reader/messages")["messages"][1]
    task = api.redrive("/queues/reader", {"to": "first", "messages": [{"partition": one["partition"], "offset": one["offset"]}]})
    assert (task["moved"], waiting(api, "first")) == (1, ["b"])
    assert api.redrive("/queues/reader", {"to": "first", "filter": "TRUE"})["total"] == 2 and waiting(api, "first") == list("abc")


def test_one_node():
    with cluster("--nodes", "1") as c:
        for name, check in list(globals().items()):
            if name.startswith("check_"):
                check(c, Client(c.addresses[0]))


if __name__ == "__main__":
    run_cases(globals())
