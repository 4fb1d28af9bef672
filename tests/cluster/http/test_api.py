#!/usr/bin/env python3
"""test_api.py BUILD_DIR [CASE...]: tests the HTTP API on real clusters.

Every response is also checked against /openapi.json, and every operation must be called."""
import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

from support import ROOT
from support.cases import run_cases
from support.cluster import FEW_CONNECTIONS, STABLE_LEADERS, cluster, running_tool
from support.http_api import Client, Stream, called, documented, fill_topic, values
from support.wait import wait_until


def check_topics(c, nodes):
    api = nodes[0]
    assert [node["alive"] for node in api("GET", "/cluster")["nodes"]] == [True] * 3
    assert api("POST", "/topics", {"name": "t", "partitions": 2, "settings": {"retention.ms": "5000000"}})["replicas"] == 3
    assert api("POST", "/topics", {"name": "t"}, 409)["code"] == "topic_exists"
    assert api("GET", "/topics/t")["overridden"] == ["retention.ms"]
    api("PATCH", "/topics/t", {"partitions": 3, "settings": {"retention.ms": None}})
    assert api("GET", "/topics/t")["overridden"] == []
    api("POST", "/topics", {"name": "pinned", "assignment": [{"replicas": [2]}], "settings": {"cleanup.policy": "compact"}})
    (detail,) = api("GET", "/topics/pinned?figures=true")["partition_details"]
    assert (detail["leader"], detail["pinned"], detail["end_offset"], detail["compaction"]["state"]) == (2, True, 0, "idle")
    api("DELETE", "/topics/pinned")
    page = api("GET", "/topics/t/partitions?skip=1&limit=1")
    assert page["total"] == 3 and [p["partition"] for p in page["items"]] == [1]
    assert "t" in [topic["name"] for topic in api("GET", "/topics")["items"]]
    assert api("GET", "/topics/t/records")["records"] == api("POST", "/topics/t/search", {})["records"] == []
    assert api("GET", "/topics/t/history")["interval_ms"] == 5000 and api("GET", "/groups/none/history")["samples"] == []
    assert api("GET", "/traces/none")["messages"] == []
    api("DELETE", "/topics/t")
    assert api("GET", "/topics/t", status=404)["code"] == "unknown_topic"


def check_monitoring(c, nodes):
    """monitoring/test_monitor.py has the cases that must wait for samples and alerts."""
    api = nodes[0]
    wait_until(lambda: [node.get("memory_bytes", 0) > 0 for node in api("GET", "/nodes")["items"]] == [True] * 3)
    assert api("GET", "/nodes/2/settings")["settings"]["node-id"] == "2"
    assert " node=2 " in api("GET", "/nodes/2/log")["lines"][0]
    assert "\nflotilla_" in api("GET", "/nodes/2/metrics")["text"]
    assert api("GET", "/history")["interval_ms"] == 5000
    assert api("GET", "/events")["now_ms"] > 0 and "node_left" in api("GET", "/events?type=left", status=400)["detail"]
    wait_until(lambda: "node_down" not in [alert["code"] for alert in api("GET", "/alerts")["items"]])
    assert {limit["name"]: limit["used"] for limit in api("GET", "/limits")["items"]}["nodes"] >= 3
    with socket.create_connection(c.environment["FLOTILLA_BOOTSTRAP"].split(",")[1].split(":")) as connection:
        path = "/connections?search=%s:%d" % connection.getsockname()[:2]
        wait_until(lambda: api("GET", path)["total"] == 1)
        api("DELETE", "/connections/" + api("GET", path)["items"][0]["id"])
        assert b"administrator" in connection.recv(1000)


def check_records_through_every_node(c, nodes):
    nodes[0]("POST", "/topics", {"name": "orders", "partitions": 1, "replicas": 1})
    path = "/topics/orders/partitions/0/records"
    for number, api in enumerate(nodes):
        assert api("POST", "/topics/orders/records", {"value": f"é{number}"}) == {"partition": 0, "offset": number}
    time.sleep(0.01)
    nodes[0]("POST", "/topics/orders/records", {"key_base64": "/wA=", "headers": {"h": "v", "n": None}})
    assert c.tool("consume", "orders", "--from", "beginning", "--count", "3", "--format", "%s\n") == "é0\né1\né2\n"
    for api in nodes:
        records = api("GET", path)["records"]
        assert values(records) == ["é0", "é1", "é2", None] and records[3]["key_base64"] == "/wA="
        assert records[3]["headers"] == [{"name": "h", "value": "v"}, {"name": "n"}]
        page = api("GET", path + "?offset=1&limit=2")
        assert (values(page["records"]), page["next_offset"], page["end_offset"]) == (["é1", "é2"], 3, 4)
        with Stream(api, "orders", "from=start") as stream:
            assert stream.take(4) == [{**record, "partition": 0} for record in records]
        assert values(api("GET", path + "?last=2")["records"]) == ["é2", None]
        assert len(api("GET", path + "?last=99")["records"]) == 4
        assert api("GET", path + f"?time_ms={records[3]['timestamp_ms']}")["records"] == records[3:]
        assert api("GET", path + "?offset=9", status=400)["code"] == "offset_out_of_range"
        assert api("POST", "/topics/orders/records", {"partition": 1}, 404)["code"] == "unknown_partition"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        polls = [pool.submit(api, "GET", path + "?offset=4&wait_ms=10000") for api in nodes]
        time.sleep(0.2)
        c.tool("produce", "orders", "--compression", "zstd", input="late\n" * 100)
        assert [values(poll.result()["records"])[0] for poll in polls] == ["late"] * 3


def check_queues_and_exchanges(c, nodes):
    api, queue, vhost = nodes[1], "/queues/a%2Fb%20c", "?vhost=eu%2Fshop"
    api("PUT", "/vhosts/eu%2Fshop")
    assert api("PUT", "/vhosts/eu%2Fshop", {"default_queue_type": "quorum"}) == {"created": False}
    assert {"name": "eu/shop", "default_queue_type": "quorum"} in api("GET", "/vhosts")["items"]
    for created in (True, False):
        assert api("PUT", queue + vhost, {"settings": {"max-length": "9", "lease": None}}) == {"created": created}
    assert api("PUT", queue + vhost, {"settings": {"max-length": "8"}}, 409)["code"] == "definition_differs"
    assert [q["name"] for q in api("GET", "/queues" + vhost)["items"]][0] == "a/b c"
    assert api("POST", queue + "/messages", {}, 404)["code"] == "unknown_queue"

    key = {"Idempotency-Key": "order-1"}
    api("PATCH", queue + vhost, {"settings": {"dedup-window": "1h"}})
    duplicates = [node("POST", queue + "/messages" + vhost, {"value": "one"}, headers=key)["duplicate"] for node in nodes[1:] + nodes[:1]]
    assert duplicates == [False, True, True]

    binding = {"destination": "a/b c", "routing_key": "eu.#"}
    api("PUT", "/exchanges/x" + vhost, {"type": "topic"})
    api("POST", "/exchanges/x/bind" + vhost, binding)
    assert api("PUT", "/policies/p" + vhost, {"pattern": "^a/", "settings": {"rate": "1000"}})["queue_count"] == 1
    assert api("GET", "/policies/p" + vhost)["queues"] == ["a/b c"] and api("GET", "/policies" + vhost)["total"] == 1
    assert api("GET", queue + vhost)["setting_sources"]["rate"] == "policy"
    api("DELETE", "/policies/p" + vhost)
    assert "x" in [e["name"] for e in api("GET", "/exchanges" + vhost)["items"]]
    assert api("GET", "/bindings" + vhost)["items"][0]["routing_key"] == "eu.#"
    assert api("GET", "/exchanges/x" + vhost)["bindings"] == api("GET", queue + vhost)["bindings"] != []
    assert api("GET", "/bindings" + vhost + "&queue=other")["total"] == 0
    api("POST", "/exchanges/x/messages" + vhost, {"value": "two", "routing_key": "eu.de", "delay_ms": 3600000})
    assert api("POST", "/exchanges/x/messages" + vhost, {"routing_key": "us"}, 409)["code"] == "no_route"
    api("POST", "/exchanges/x/messages" + vhost, {"routing_key": "us", "allow_unroutable": True})
    wait_until(lambda: [api("GET", queue + vhost)[name] for name in ("ready", "delayed")] == [1, 1])
    assert api("GET", queue + "/dead-letters" + vhost) == {"groups": []}
    assert not api("GET", queue + "/history" + vhost)["omitted"]
    assert "a/b c" in [edge["to"] for edge in api("GET", "/flows" + vhost)["edges"]]
    assert "a/b c" in [route["to"] for route in api("GET", "/routes?state=running")["items"]]
    assert "no webhook" in api("POST", queue + "/adopt" + vhost, {}, 404)["detail"]
    api("PUT", "/exchanges/news" + vhost, {"type": "x-sns"})
    api("POST", "/exchanges/news/bind" + vhost, {"destination": "a/b c"})
    api("POST", queue + "/adopt" + vhost, {"exchange": "news"})
    api("DELETE", "/exchanges/news" + vhost)
    first = api("GET", queue + "/messages" + vhost + "&limit=1")
    second = api("GET", queue + "/messages" + vhost + "&cursor=" + first["cursor"])
    assert values(first["messages"] + second["messages"]) == ["one", "two"] and "cursor" not in second

    assert api("DELETE", queue + vhost + "&if_empty=true", status=409)["code"] == "queue_not_empty"
    assert api("POST", queue + "/purge" + vhost)["count"] == 2
    api("POST", "/topics", {"name": "labelled", "partitions": 2, "settings": {"label.team": "core"}})
    assert api("GET", "/topics/labelled")["settings"]["label.team"] == "core"
    api("PUT", "/queues/reader" + vhost, {"settings": {"topic": "labelled", "label.team": "shop"}})
    assert api("POST", "/queues/reader/seek" + vhost, {"partition": 1, "offset": 7}) == {"offset": 0}
    reader = api("GET", "/queues/reader" + vhost)
    assert reader["settings"]["label.team"] == "shop" and len(reader["positions"]) == 2 and reader["created_ms"] > 0
    api("DELETE", "/topics/labelled")
    api("POST", "/exchanges/x/unbind" + vhost, binding)
    api("DELETE", "/exchanges/x" + vhost + "&if_unused=true")
    for q in api("GET", "/queues" + vhost)["items"]:
        api("DELETE", "/queues/" + urllib.parse.quote(q["name"], safe="") + vhost)
    api("DELETE", "/vhosts/eu%2Fshop")


def check_keys_and_batches(c, nodes):
    def send(api, queue, *messages):
        results = api("POST", f"/queues/{queue}/messages/batch", {"messages": messages})["results"]
        return [result["problem"]["status"] if "problem" in result else result["duplicate"] for result in results]

    api = nodes[0]
    queues = {"keys-plain": {}, "keys-split": {"partitions": "8"}, "keys-stream": {"stream": "true"},
              "keys-attached": {"topic": "keys-stream"}, "keys-window": {"dedup-window": "1h"}}
    for name, settings in queues.items():
        api("PUT", "/queues/" + name, {"settings": settings})
        keyed = [{"value": str(i), "idempotency_key": str(i)} for i in range(8)]
        ordinary = {"value": "", "headers": {"message-id": "0"}}
        assert send(api, name, *keyed, {"value_base64": "!"}, keyed[0], ordinary) == [False] * 8 + [400, True, name == "keys-window"]
        assert send(nodes[1], name, *reversed(keyed)) == [True] * 8
        assert nodes[2]("POST", f"/queues/{name}/messages", {"value": "3"}, headers={"Idempotency-Key": "3"})["duplicate"]
        others = [{**message, "value": "other"} for message in keyed] + [{**message, "key": "other"} for message in keyed if name != "keys-window"]
        assert send(api, name, *others) == [name == "keys-window" or 422] * len(others)
    api("POST", "/queues/keys-missing/messages/batch", {"messages": [{}]}, 404)
    assert send(api, "keys-plain") == []
    assert send(api, "keys-plain", {"idempotency_key": "a", "headers": {"message-id": "b"}}, {"idempotency_key": "a", "headers": {"flotilla-dedup-id": ""}},
                {"priority": 0, "headers": {"flotilla-priority": "2"}}, {"priority": 1}) == [400] * 4

    # A repetition reaches only the queue that lacks the message.
    api("PUT", "/exchanges/keys", {"type": "fanout"})
    for name in "keys-first", "keys-second":
        api("PUT", "/queues/" + name, {"settings": {"priorities": "3"}})
        api("POST", "/exchanges/keys/bind", {"destination": name})
        published = api("POST", "/exchanges/keys/messages", {"value": "low"}, headers={"Idempotency-Key": "k"})
        assert published["duplicate"] == (name == "keys-second")
    api("POST", "/exchanges/keys/messages", {"value": "middle", "priority": 1})
    for name in "keys-first", "keys-second":
        send(api, name, {"value": "high", "priority": 2}, {"value": "later", "priority": 2, "delay_ms": 3600000})
        assert values(api("POST", f"/queues/{name}/receive", {"limit": 9})["messages"]) == ["high", "middle", "low"]


def test_keys_and_endpoints_follow_failures():
    with cluster() as c:
        nodes, urls = [Client(address) for address in c.addresses], ["http://" + address for address in c.addresses]
        cluster_id = {"founding_id": nodes[1]("GET", "/topics/__consumer_offsets")["id"][:16]}  # The libraries rely on it during an upgrade.
        wait_until(lambda: nodes[0]("GET", "/endpoints") == {"urls": urls, "ready": True, **cluster_id})
        for id, allowed in (cluster_id["founding_id"], "*"), ("0" * 16, None):  # The console's probe reads only its own cluster.
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{urls[2]}/livez?founding_id={id}") as response:
                assert response.headers["Access-Control-Allow-Origin"] == allowed
        nodes[0]("PUT", "/queues/q", {"settings": {"partitions": "6"}})  # Each node leads some.
        batch = {"messages": [{"idempotency_key": str(i)} for i in range(60)]}
        assert nodes[0]("POST", "/queues/q/messages/batch", batch)["results"] == [{"duplicate": False}] * 60
        c.local("kill", "3")
        assert nodes[1]("POST", "/queues/q/messages/batch", batch)["results"] == [{"duplicate": True}] * 60
        wait_until(lambda: nodes[0]("GET", "/endpoints") == {"urls": urls[:2], "ready": True, **cluster_id})
        c.local("kill", "2")
        wait_until(lambda: nodes[0]("GET", "/endpoints") == {"urls": urls[:1], "ready": False, **cluster_id})
        c.local("kill", "1")
        c.local("start")
        assert nodes[2]("POST", "/queues/q/messages/batch", batch)["results"] == [{"duplicate": True}] * 60


def check_request_is_known_to_every_node(c, nodes):
    nodes[0]("PUT", "/queues/calls", {})
    accepted = nodes[1]("POST", "/queues/calls/requests", {"value": "x"})
    assert all(api("GET", accepted["url"][len("/v1"):]) == accepted for api in nodes)
    for queue in ("calls", "amq.flotilla.results"):
        nodes[0]("DELETE", f"/queues/{queue}")


def check_dead_letters(c, nodes):
    api = nodes[2]
    api("PUT", "/queues/mail", {"settings": {"ttl": "1ms"}})
    for number in range(3):
        api("POST", "/queues/mail/messages", {"value": str(number), "headers": {"n": str(number)}})
    dead = "/queues/" + api("GET", "/queues/mail")["dead_letter_queue"]
    wait_until(lambda: api("GET", "/queues/mail")["dead_lettered"] == 3)
    change = {"action": "change", "kind": "queue", "name": "mail", "settings": {"ttl": None}}
    assert api("POST", "/removal-previews", {"changes": [change]})["items"] == []
    api("PATCH", "/queues/mail", {"settings": {"ttl": None}})
    assert api("POST", dead + "/discard", {"filter": "n = '0'"}) == {"count": 1}
    assert api("POST", dead + "/count", {"reason": "expired"}) == {"count": 2}
    with Stream(api, dead.split("/")[-1], "from=start", kind="queues") as stream:
        assert values(stream.take(2)) == ["1", "2"]
    task = api.redrive(dead, {"to": "mail", "filter": "n = '2'"})
    assert task["moved"] == 1 and api("GET", dead + "/redrives")["items"] == [task] == [api("POST", f"{dead}/redrives/{task['id']}/cancel")]
    wait_until(lambda: values(api("GET", "/queues/mail/messages")["messages"]) == ["2"])
    wait_until(lambda: values(api("GET", dead + "/messages")["messages"]) == ["1"])
    path = f"{dead}/redrives/{api('POST', dead + '/redrive', {'filter': 'n IS NULL'})['id']}"
    wait_until(lambda: api("GET", path)["state"] == "completed")
    assert api("GET", path)["moved"] == 0
    assert api("POST", "/queues/mail/secrets/check", {"settings": {"webhook-secret": "none"}}) == {"matching": []}
    document = {"document": '{"exchanges": {"applied": {"type": "fanout"}}}'}
    plan = api("POST", "/definitions/plan", document)
    assert api("POST", "/definitions/apply", {**document, "digest": plan["digest"]})["done"] == plan["create"] == 1
    assert "applied:" in api("GET", "/definitions")["document"]
    api("DELETE", "/exchanges/applied")
    assert api("POST", dead + "/edit", {"partition": 0, "offset": 1, "value": "3"}) == {"to": "mail"}
    wait_until(lambda: values(api("GET", "/queues/mail/messages")["messages"]) == ["2", "3"])


def moves(result):
    return [(p.get("before"), p["after"]) for p in result["partitions"]]


def check_offsets_and_trimming(c, nodes):
    api, trim = nodes[0], "/topics/log/trim"
    fill_topic(api, "log")
    ranges = lambda node: [(p["start_offset"], p["end_offset"]) for p in node("GET", "/topics/log/offsets")["items"]]
    for node in nodes:
        assert moves(node("POST", trim, {"to": "end", "dry_run": True})) == [(0, 1), (0, 2), (0, 3)]
        assert ranges(node) == [(0, 1), (0, 2), (0, 3)]
    assert api("GET", "/topics/log/offsets?skip=2")["items"][0]["size_bytes"] > 0
    for body in ({}, {"to": "middle"}, {"to": "end", "offset": 1}, {"offset": 1}, {"offset": 2, "partition": 0}):
        api("POST", trim, body, 400)
    api("POST", trim, {"to": "end", "partition": 3}, 404)
    assert moves(api("POST", trim, {"offset": 1, "partition": 2})) == [(0, 1)]
    time_ms = api("GET", "/topics/log/partitions/1/records?last=1")["records"][0]["timestamp_ms"]
    wait_until(lambda: ranges(api)[2] == (1, 3))
    assert moves(api("POST", trim, {"time_ms": time_ms})) == [(0, 1), (0, 1), (1, 1)]
    wait_until(lambda: ranges(api) == [(1, 1), (1, 2), (1, 3)])


def check_subjects(c, nodes):
    api, url = nodes[0], "/topics/stream"
    api("POST", "/topics", {"name": "stream", "partitions": 1, "settings": {"subjects": "s.>"}})
    for subject in "s.a", "s.b", "s.a", "s.a":
        api("POST", url + "/records", {"value": "v", "headers": {"flotilla-routing-key": subject}})
    for node in nodes:
        assert node("GET", url + "/subjects?limit=1") == {"items": [{"name": "s.a", "records": 3}], "total": 2}
        assert node("GET", url + "/last-record?subject=s.b")["record"]["offset"] == 1
    api("GET", url + "/subjects?subject=s..a", status=400)
    api("DELETE", url + "/records/1")
    api("DELETE", url + "/records/1", status=404)
    api("GET", url + "/last-record?subject=s.b", status=404)
    assert api("POST", url + "/purge", {"subject": "s.*", "keep": 1}) == {"purged": 2}
    api("DELETE", url)


def check_groups(c, nodes):
    api, names = nodes[0], [f"g{number}" for number in range(6)]
    fill_topic(api, "read")
    api("POST", "/groups/g0/reset", {"to": "end"}, 404)
    for name in names:
        assert moves(api("POST", f"/groups/{name}/reset", {"topic": "read", "offset": 2})) == [(None, 1), (None, 2), (None, 2)]
    for node in nodes:
        page = node("GET", "/groups?skip=1&limit=2")
        assert ([g["name"] for g in page["items"]], page["total"]) == (names[1:3], 6)
        assert moves(node("POST", "/groups/g0/reset", {"to": "start", "dry_run": True})) == [(1, 0), (2, 0), (2, 0)]
        group = node("GET", "/groups/g0")
        assert (group["lag"], [p["lag"] for p in group["partitions"]]) == (1, [0, 0, 1])
    for by, offsets in (-1, [(1, 0), (2, 1), (2, 1)]), (2**63 - 1, [(0, 1), (1, 2), (1, 3)]):
        assert moves(api("POST", "/groups/g2/shift", {"by": by, "topics": ["read", "read"]})) == offsets
    api("POST", "/groups/new/shift", {"by": 1, "topics": ["read"]}, 404)
    fill_topic(api, "read-too")
    api("POST", "/groups/g2/reset", {"topic": "read-too", "to": "end"})
    api("DELETE", "/groups/g2?topic=read")
    assert api("GET", "/groups/g2")["topics"] == ["read-too"]
    with running_tool(c, "consume", "read", "--group", "g1", "-X", "group.instance.id=till"):
        wait_until(lambda: all("member" in p for p in api("GET", "/groups/g1")["partitions"]))
        assert [m["instance"] for m in api("GET", "/groups/g1")["members"]] == ["till"]
        api("POST", "/groups/g1/reset", {"to": "start"}, 409)
        api("DELETE", "/groups/g1", status=409)
    api("DELETE", "/groups/g1/members/other", status=404)
    api("DELETE", "/groups/g1/members/till")
    for name in names:
        api("DELETE", "/groups/" + name)
        api("GET", "/groups/" + name, status=404)


def check_transactions(c, nodes):
    api = nodes[0]
    api("POST", "/topics", {"name": "prices", "partitions": 1})
    assert api("GET", "/transactions")["total"] == 0
    api("GET", "/transactions?state=open", status=400)
    with running_tool(c, "produce", "prices", "--transactional-id", "import") as producer:
        producer.stdin.write(b"one\n")
        producer.stdin.flush()
        wait_until(lambda: api("GET", "/transactions?state=ongoing")["total"] == 1)
        for node in nodes:
            # The list is empty until the node knows the topic that the first transaction has created.
            wait_until(lambda: [t["id"] for t in node("GET", "/transactions")["items"]] == ["import"])
            assert node("GET", "/transactions/import")["partitions"] == [{"topic": "prices", "partition": 0}]
        path = "/topics/prices/partitions/0/transactions"
        wait_until(lambda: api("GET", path)["total"] == 1)
        for node in nodes:
            [transaction] = node("GET", path)["items"]
            assert transaction["first_offset"] == 0
        for node in nodes:
            node("POST", path + "/abort", {"producer_id": transaction["producer_id"] + 1, "producer_epoch": 0}, 409)
        api("POST", path + "/abort", {name: transaction[name] for name in ("producer_id", "producer_epoch")})
        assert api("GET", path)["total"] == 0
        api("POST", "/transactions/import/abort")
    wait_until(lambda: api("GET", "/transactions/import")["state"] == "CompleteAbort")
    assert api("GET", "/transactions?state=ongoing")["total"] == 0
    api("POST", "/transactions/import/abort", status=409)
    api("GET", "/transactions/other", status=404)


def check_late_and_repeated_settlements(c, nodes):
    def receive(count, **options):
        for _ in range(count):
            nodes[0]("POST", "/queues/once/messages", {"value": "x"})
        messages = []
        wait_until(lambda: messages.extend(nodes[1]("POST", "/queues/once/receive", {"limit": 9, **options})["messages"]) or len(messages) == count)
        return messages

    def settle(messages, *settlements):
        body = {"settlements": [{"receipt": m["receipt"], **s} for m, s in zip(messages, settlements, strict=True)]}
        return [r.get("result") or r["problem"]["code"] for r in nodes[2]("POST", "/queues/once/settlements", body)["results"]]

    def counts(*names):
        return [nodes[0]("GET", "/queues/once")[name] for name in names]

    nodes[0]("PUT", "/queues/once", {"settings": {"max-attempts": "1", "partitions": "3", "lease": "10m"}})
    [late] = receive(1, lease_ms=50)
    assert (late["lease_ms"], late["attempts_left"]) == (50, 0)
    wait_until(lambda: counts("dead_lettered") == [1])
    outcomes = [{"outcome": outcome} for outcome in ("done", "retry", "release", "dead", "extend")]
    assert settle([late] * 5, *outcomes) == ["lease_lost"] * 5

    errors = "\0 \udc80 \ud83d\ude00 \\u0000 \ud83d", "\u00e9" * 100000
    held = receive(4, worker="w")
    settlements = {}, *({"outcome": "dead", "error": error} for error in errors), {"outcome": "extend", "delay_ms": 1}
    assert settle([*held, {"receipt": "x"}], *settlements, {}) == ["settled"] * 4 + ["invalid_argument"]
    assert settle(held, *settlements) == ["already_settled"] * 3 + ["settled"]
    wait_until(lambda: len(nodes[0]("GET", "/queues/once.dead/messages")["messages"]) == 3)
    texts = {h["value"] for m in nodes[0]("GET", "/queues/once.dead/messages")["messages"] for h in m["headers"] if h["name"] == "flotilla-dead-error"}
    assert texts > {"\ufffd \ufffd \U0001f600 \\u0000 \ufffd", "\u00e9" * 512}, texts

    receive(8, worker="w")
    [other] = receive(1, worker="other")
    assert other["lease_ms"] == 600000 and counts("in_flight") == [10]
    for node in nodes[2], nodes[0]:
        node("POST", "/queues/once/release", {"worker": "w"})
        assert counts("ready", "in_flight", "dead_lettered") == [9, 1, 3]


def check_receive_and_settle(c, nodes):
    def receive(node, **options):
        return nodes[node]("POST", "/queues/jobs/receive", options)["messages"]

    def settle(node, message, status=None, queue="jobs", **options):
        return nodes[node]("POST", f"/queues/{queue}/settle", {"receipt": message["receipt"], **options}, status)

    nodes[0]("PUT", "/queues/jobs")
    nodes[0]("PUT", "/queues/other")
    assert receive(0) == [] and receive(1, wait_ms=100) == []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        poll = pool.submit(receive, 1, wait_ms=10000)
        time.sleep(0.2)
        nodes[2]("POST", "/queues/jobs/messages", {"value": "a"})
        [first] = poll.result()
    [consumer] = nodes[0]("GET", "/queues/jobs/consumers")["items"]
    assert (consumer["protocol"], consumer["node"], consumer["unacknowledged"]) == ("http", 2, 1), consumer
    assert nodes[2]("GET", "/queues/jobs/messages")["messages"][0]["holder"]["peer"] == consumer["peer"]
    assert receive(0) == []
    assert settle(2, first, 409, queue="other")["code"] == "lease_lost"
    settle(2, first, outcome="extend", delay_ms=60000)
    settle(0, first, outcome="retry", delay_ms=0)
    assert settle(1, first, outcome="retry") == {"result": "already_settled"}
    [second] = receive(2, wait_ms=10000, lease_ms=100)
    assert (second["value"], second["deliveries"], second["failures"]) == ("a", 2, 1)
    [third] = receive(0, wait_ms=10000)
    assert third["deliveries"] == 3 and settle(0, second, 409)["code"] == "lease_lost"
    settle(1, third, outcome="dead", error="no such user")
    wait_until(lambda: nodes[0]("GET", "/queues/jobs")["dead_lettered"] == 1)
    assert "no such user" in values(nodes[0]("GET", "/queues/jobs.dead/messages")["messages"][0]["headers"])

    nodes[0]("PUT", "/queues/released", {"settings": {"max-attempts": "none", "backoff-on": "all"}})
    for value in ("poison", "good"):
        nodes[0]("POST", "/queues/released/messages", {"value": value})
    for value in ["poison"] * 3 + ["good"]:
        [message] = nodes[0]("POST", "/queues/released/receive", {})["messages"]
        assert message["value"] == value
        settle(0, message, queue="released", outcome="release", delay_ms=0)
    nodes[0]("DELETE", "/queues/released")

    for value in "bcd":
        nodes[0]("POST", "/queues/jobs/messages", {"value": value})
    batch = receive(0, limit=1024, lease_ms=600000)
    assert values(batch) == ["b", "c", "d"]
    for node in (0, 1):
        settle(node, batch[node])
    assert [nodes[2]("GET", "/queues/jobs")[name] for name in ("acknowledged", "in_flight")] == [2, 1]
    c.local("kill", "1")
    settle(1, batch[2], outcome="extend")
    assert receive(2) == []
    c.local("restart", "1")
    assert receive(0) == []
    for node in (2, 0):
        settle(node, batch[2])
    assert [nodes[2]("GET", "/queues/jobs")[name] for name in ("acknowledged", "in_flight")] == [3, 0]
    settle(0, {"receipt": "nonsense"}, 400)
    for _ in range(2):
        nodes[1]("POST", "/queues/jobs/messages", {"value": "v" * 600000})
    nodes[1]("POST", "/queues/jobs/messages", {"value": "beyond the size of a response"})
    assert len(receive(1, limit=10)) == 2 and receive(1, wait_ms=10000)[0]["deliveries"] == 1
    with concurrent.futures.ThreadPoolExecutor() as pool:
        poll = pool.submit(nodes[2], "POST", "/queues/jobs/receive", {"wait_ms": 10000}, 404)
        time.sleep(0.2)
        nodes[1]("DELETE", "/queues/jobs")
        poll.result()
    settle(1, first, 404)

    nodes[0]("PUT", "/queues/jobs", {"settings": {"order": "key"}})
    for value in "efg":
        nodes[0]("POST", "/queues/jobs/messages", {"key": "k", "value": value})
    [single] = receive(0, limit=10)
    settle(0, single)
    assert values(receive(0, limit=10, key_runs=True)) == ["f", "g"]
    nodes[0]("DELETE", "/queues/jobs")


def check_attempts(c, nodes):
    def receive(node, **body):
        return nodes[node]("POST", "/queues/attempts/receive", body)["messages"]

    nodes[0]("PUT", "/queues/attempts", {"settings": {"max-attempts": "2", "backoff-on": "none"}})
    for value in "ab":
        with contextlib.closing(nodes[0].connect()) as closed:
            closed.request("POST", "/v1/queues/attempts/receive", json.dumps({"wait_ms": 10000}))
            wait_until(lambda: nodes[0]("GET", "/queues/attempts/consumers")["items"])
        nodes[0]("POST", "/queues/attempts/messages", {"value": value})
        [message] = receive(1, wait_ms=10000)
        assert message["deliveries"] == 1
        nodes[1]("POST", "/queues/attempts/settle", {"receipt": message["receipt"]})

    nodes[0]("POST", "/queues/attempts/messages", {"value": "suspect"})
    assert receive(0, lease_ms=1) and receive(1, worker="w", wait_ms=10000)[0]["failures"] == 1
    nodes[0]("POST", "/queues/attempts/messages", {"value": "next"})
    assert receive(2, worker="w") == [] and receive(2, worker="v", wait_ms=10000)[0]["deliveries"] == 1
    nodes[0]("DELETE", "/queues/attempts")


def check_defaults_and_upgrade(c, nodes):
    api = nodes[1]
    api("PATCH", "/cluster/defaults", {"settings": {"log.retention.ms": "7000000"}})
    assert api("GET", "/cluster/defaults")["overridden"] == ["log.retention.ms"]
    assert api("GET", "/topics/orders")["settings"]["retention.ms"] == "7000000"
    api("PATCH", "/cluster/defaults", {"settings": {"log.retention.ms": None}})
    assert api("GET", "/cluster/defaults")["settings"]["log.retention.ms"] != "7000000"
    assert "nope" in api("PATCH", "/cluster/defaults", {"settings": {"nope": "1"}}, 400)["detail"]
    level = api("GET", "/cluster")["feature_level"]
    for body in ({"dry_run": True}, {}):
        assert api("POST", "/cluster/upgrade", body) == {"previous_feature_level": level, "feature_level": level}


def check_schemas(c, nodes):
    api, path = nodes[0], "/schemas/subjects/a%2Fb"
    assert api("POST", path + "/check", {"schema": '"int"'}) == {"compatible": True, "problems": [], "new_subject": True}
    version = api("POST", path + "/versions", {"schema": '"int"'})
    assert api("POST", path + "/find", {"schema": '"int"'}) == version
    assert version["subject"] == "a/b" and api("POST", path + "/versions", {"schema": '"string"'}, 409)
    assert api("GET", path) == api("GET", f"/schemas/ids/{version['id']}") == {**version, "references": [], "schema": '"int"'}
    assert api("GET", "/schemas/subjects")["items"] == api("GET", path + "/versions")["items"] == [version]
    settings = api("PATCH", "/schemas/settings", {"subject": "a/b", "compatibility": "none"})
    assert settings["compatibility"] == {"value": "NONE", "source": "subject"}
    assert api("GET", "/schemas/settings?subject=a%2Fb") == settings
    api("PATCH", "/schemas/settings", {"compatibility": "none", "mode": "readonly"}, 400)
    api("DELETE", path)
    assert api("DELETE", path, status=404)["code"] == "unknown_schema"


def check_tool_runs_any_operation(c, nodes):
    api = nodes[0]
    assert {operation["id"] for operation in api("GET", "/operations?limit=1000")["items"]} == documented
    assert json.loads(c.tool("api", "getTopic", "--describe", "--json")) == api("GET", "/operations/getTopic")
    assert "did you mean getTopic?" in api("GET", "/operations/getTopik", status=404)["detail"]
    c.tool("api", "createTopic", "name=17", "partitions=2", '{"settings": {"retention.ms": "1h"}}')
    topic = json.loads(c.tool("api", "getTopic", "topic=17"))
    assert (topic["partitions"], topic["settings"]["retention.ms"]) == (2, "3600000")
    wait_until(lambda: api.send("GET", "/v1/topics/17")[0] == 200)
    assert api("GET", "/topics/17") == topic
    c.tool("api", "deleteTopic", "topic=17")


def check_throttle_of_another_node(c, nodes):
    limit = 123 << 20
    assert nodes[0]("PATCH", "/nodes/2/throttle", {"max_bytes_per_s": limit})["max_bytes_per_s"] == limit
    assert [nodes[2]("GET", f"/nodes/{node}/throttle")["max_bytes_per_s"] == limit for node in (1, 2)] == [False, True]


def check_stop_of_another_node(c, nodes):
    wait_until(lambda: nodes[0]("GET", "/nodes/2/stop-check")["safe"])
    nodes[0]("GET", "/nodes/9/stop-check", status=404)


def check_quotas(c, nodes):
    api, entity = nodes[2], {"default_user": True, "client_id": "batch"}
    api("PATCH", "/quotas", {**entity, "produce_bytes_per_s": 1000000})
    api("PATCH", "/quotas", {**entity, "fetch_bytes_per_s": 2000000})
    assert api("GET", "/quotas")["items"] == [{**entity, "produce_bytes_per_s": 1000000, "fetch_bytes_per_s": 2000000}]
    assert "excludes" in api("PATCH", "/quotas", {**entity, "user": "u", "fetch_bytes_per_s": 1}, 400)["detail"]
    api("PATCH", "/quotas", {"fetch_bytes_per_s": 1}, 400)
    api("PATCH", "/quotas", {**entity, "produce_bytes_per_s": 0, "fetch_bytes_per_s": 0})
    assert api("GET", "/quotas")["total"] == 0
    api("POST", "/topics", {"name": "owned"})
    api("POST", "/quotas/owner", {"topic": "owned", "user": "u"})
    assert api("GET", "/topics/owned")["owner"] == "u"
    api("DELETE", "/topics/owned")
    api("POST", "/quotas/owner", {"queue": "owned", "user": "u"}, 404)


def check_bad_input(c, nodes):
    api = nodes[0]
    api("PUT", "/queues/browsed", {})
    for method, path, body, status, words in [
        ("POST", "/topics", b"{", 400, "line 1"),
        ("POST", "/topics", b"[]", 400, "JSON object"),
        ("POST", "/topics", b"[" * 10000, 400, "depth"),
        ("POST", "/topics", b"[" * 100000, 400, "JSON values"),
        ("POST", "/topics", {}, 400, "name is required"),
        ("POST", "/topics", {"name": "t", "partition": 1}, 400, "use name, partitions"),
        ("POST", "/topics", {"name": "t", "partitions": 0}, 400, "partitions must be 1 to"),
        ("POST", "/topics", {"name": "t", "settings": {"retention.ms": 1}}, 400, "quotes"),
        ("POST", "/topics", {"name": "t", "settings": {"nope": "1"}}, 400, "nope"),
        ("POST", "/topics", {"name": "a\0b"}, 400, "JSON"),
        ("POST", "/topics", b" " * (2 * 1024 * 1024 + 1), 413, "2 MiB"),
        ("POST", "/topics/orders/records", {"value_base64": "!"}, 400, "base64"),
        ("GET", "/topics?limit=x", None, 400, "integer"),
        ("GET", "/topics?limit=1&limit=2", None, 400, "twice"),
        ("GET", "/queues/a%00b", None, 400, "zero"),
        ("GET", "/queues/%ff", None, 400, "UTF-8"),
        ("GET", "/queues/browsed/messages?cursor=x", None, 400, "cursor"),
        ("GET", "/nothing", None, 404, "/openapi.json"),
        ("PUT", "/topics", None, 405, "Allow"),
    ]:
        detail = api(method, path, body, status)["detail"]
        assert words in detail, f"{method} {path}: {detail}"
    assert api.response_headers["Allow"] == "GET, POST" and api.response_headers["X-Content-Type-Options"] == "nosniff"
    api("POST", "/topics", {"name": "keyed"}, 400, {"Idempotency-Key": "k"})


def check_other_sites_are_rejected(c, nodes):
    api = nodes[0]
    for headers in ({"Origin": "http://evil.example"}, {"Origin": "null"}, {"Origin": "http://127.0.0.1:1"},
                    {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}):
        api("PUT", "/queues/forged", status=403, headers=headers)
    api("GET", "/queues/forged", status=404)
    api("PUT", "/queues/own", headers={"Origin": "http://" + api.address})
    for host in ("evil.example", "localhost.evil.example", "127.0.0.1.evil.example:80", "lb.example.org"):
        assert "http-hosts" in api("GET", "/topics", status=403, headers={"Host": host})["detail"]
    for host in ("localhost:9392", "[::1]:9392", "10.1.2.3", "LB.example:80"):
        api("GET", "/topics", headers={"Host": host})


def check_load_leaves_room_for_health_checks(c, nodes):
    api = nodes[0]
    host, port = api.address.split(":")
    api("POST", "/topics", {"name": "quiet", "partitions": 1})
    wait = "/v1/topics/quiet/partitions/0/records?wait_ms=1"
    with contextlib.ExitStack() as stack:
        for _ in range(24):
            stack.enter_context(Stream(api, "quiet"))
        # The requests queue up while the node is frozen, so that all of them compete for the connections.
        with c.frozen(1):
            for _ in range(300):
                connection = stack.enter_context(socket.create_connection((host, port)))
                connection.sendall(b"GET /v1/topics/quiet/partitions/0/records?wait_ms=10000 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        # While the node admits that burst, it may instead name the limit on requests in progress.
        wait_until(lambda: b"long polls" in api.send("GET", wait)[2])
        wait_until(lambda: "streams" in api("GET", "/topics/quiet/events", status=429)["detail"])
        api("POST", "/topics", {"name": "busy", "partitions": 1})
        api("POST", "/topics/busy/records", {"value": "x"})
        assert api.send("GET", "/livez")[0] == 200
        assert re.search(rb'flotilla_http_api_responses_total{status="4xx"} [1-9]', api.send("GET", "/metrics")[2])
        # The waiting requests have not ended, so the health checks did not wait for them.
        assert api.send("GET", wait)[0] == 429
    wait_until(lambda: api.send("GET", wait)[0] == 200)


def check_survivors_serve_after_a_kill(c, nodes):
    nodes[0]("POST", "/topics", {"name": "safe", "partitions": 1})
    nodes[0]("POST", "/topics/safe/records", {"value": "before"})
    leader = nodes[0]("GET", "/topics/safe/partitions")["items"][0]["leader"]
    c.local("kill", str(leader))
    survivors = nodes[:leader - 1] + nodes[leader:]
    for api in survivors:
        wait_until(lambda: not api("GET", "/cluster")["nodes"][leader - 1]["alive"])
        api("POST", "/topics/safe/records", {"value": "after"})
    assert values(survivors[0]("GET", "/topics/safe/partitions/0/records")["records"]) == ["before", "after", "after"]


def test_open_cluster():
    with cluster(STABLE_LEADERS, FEW_CONNECTIONS, "--node-option=--http-hosts=proxy.example,lb.example") as c:
        nodes = [Client(address) for address in c.addresses]
        for check in (check_topics, check_records_through_every_node, check_queues_and_exchanges, check_dead_letters,
                      check_keys_and_batches, check_request_is_known_to_every_node,
                      check_offsets_and_trimming, check_subjects,
                      check_groups, check_transactions, check_defaults_and_upgrade, check_quotas, check_schemas,
                      check_tool_runs_any_operation, check_throttle_of_another_node, check_stop_of_another_node,
                      check_bad_input, check_other_sites_are_rejected, check_load_leaves_room_for_health_checks,
                      check_late_and_repeated_settlements, check_receive_and_settle,
                      check_attempts, check_monitoring, check_survivors_serve_after_a_kill):
            print(" ", check.__name__, flush=True)
            check(c, nodes)


def check_placement_and_balance(api):
    def placement(query="topic=p"):
        return api("GET", "/placement?" + query)["items"][0]

    api("POST", "/balance/pause")
    assert api("GET", "/balance/moves")["paused"]
    api("POST", "/topics", {"name": "p", "partitions": 1, "replicas": 1})
    partition, target = {"topic": "p", "partition": 0}, [placement()["leader"] % 3 + 1]
    [mapped] = [item["partitions"] for item in api("GET", "/cluster/map")["items"] if item.get("topic") == "p"]
    assert [row["replicas"] for row in mapped] == [placement()["replicas"]]
    api("POST", "/placement/move", {**partition, "replicas": target})
    wait_until(lambda: placement()["replicas"] == target and not placement()["removing"])
    assert placement()["pinned"]
    assert api("POST", "/placement/cancel", partition, 400)["code"] == "no_move"
    api("POST", "/placement/unpin", partition)
    assert not placement()["pinned"]
    api("POST", "/placement/move", {**partition, "replicas": [9]}, 400)
    api("POST", "/placement/replication-factor", {"topic": "p", "replicas": 3})
    wait_until(lambda: len(placement()["in_sync"]) == 3 and not placement()["adding"])
    api("PUT", "/queues/q")
    assert len(placement("queue=q")["replicas"]) == 3
    for query in ("", "topic=p&queue=q", "topic=p&vhost=v"):
        api("GET", "/placement?" + query, status=400)
    assert [node["state"] for node in api("GET", "/balance")["nodes"]] == ["up"] * 4
    assert "planned" in api("GET", "/balance?plan=true") and "plan" not in api("GET", "/balance")
    api("POST", "/balance/resume")
    assert not api("GET", "/balance/moves")["paused"]


def check_node_removal(c, api):
    assert api("PUT", "/nodes/2/drain") == {"leaders": 0} and api("GET", "/cluster")["nodes"][1]["draining"]
    api("DELETE", "/nodes/2/drain")
    assert not api("GET", "/cluster")["nodes"][1]["draining"]
    api("GET", "/nodes/9/decommission", status=404)
    api("POST", "/nodes/4/remove-dead", status=409)

    # A partition whose only replica is down can neither move nor let its node leave.
    api("POST", "/topics", {"name": "stuck", "partitions": 1, "replicas": 1})
    partition = {"topic": "stuck", "partition": 0}
    api("POST", "/placement/move", {**partition, "replicas": [4]})
    wait_until(lambda: api("GET", "/placement?topic=stuck")["items"][0]["replicas"] == [4])
    c.local("kill", "4")
    api("POST", "/placement/move", {**partition, "replicas": [1]})
    wait_until(lambda: ("stuck", [4], [1]) in [(m["name"], m["from"], m["to"]) for m in api("GET", "/balance/moves")["moves"]])
    api("POST", "/placement/cancel", partition)
    assert api("PUT", "/nodes/4/decommission")["leaving"] and api("GET", "/nodes/4/decommission")["replicas"] > 0
    assert not api("DELETE", "/nodes/4/decommission")["leaving"]
    api("DELETE", "/topics/stuck")
    wait_until(lambda: api.send("POST", "/v1/nodes/4/remove-dead")[0] == 200)
    assert api("POST", "/nodes/4/remove-dead")["retired"]


def test_tool_and_api_agree_on_health():
    def comparable(status):
        return {**status, "node": None, "nodes": [{**node, "uptime_ms": None} for node in status["nodes"]]}

    def agree_on(*expected):
        command = ["flotilla", "cluster", "status", "--json", "--bootstrap", f"127.0.0.1:{api('GET', '/cluster')['nodes'][0]['port']}"]
        of_tool, of_api = json.loads(subprocess.run(command, capture_output=True).stdout), api("GET", "/cluster")
        problems = [(problem.get("node"), problem["code"]) for problem in of_api["problems"] if problem["severity"] == "error"]
        return comparable(of_tool) == comparable(of_api) and set(expected) <= set(problems) and of_api["healthy"] == (not expected)

    with cluster(STABLE_LEADERS) as c:
        api = Client(c.addresses[0])
        api("POST", "/topics", {"name": "t", "partitions": 3})
        wait_until(agree_on)
        assert all(node["answered"] and node["uptime_ms"] > 0 for node in api("GET", "/cluster")["nodes"])
        c.tool("local", "kill", "3")
        wait_until(lambda: agree_on((3, "node_down"), (None, "under_replicated")))
        c.tool("local", "kill", "2")
        wait_until(lambda: agree_on((2, "node_down"), (3, "node_down"), (None, "no_majority"), (None, "leaderless")))


def test_losses():
    def run(*arguments, status):
        result = c.run_tool("cluster", *arguments, stdin=subprocess.DEVNULL)
        assert result.returncode == status, result
        return result.stdout + result.stderr

    with cluster(STABLE_LEADERS) as c:
        api = Client(c.addresses[0])
        c.tool("topic", "create", "first", "--assignment", "3")
        c.lose_topic("second")
        wait_until(lambda: api("GET", "/losses")["total"] == 2)
        loss = api("GET", "/losses/1")
        assert (loss["kind"], loss["state"], loss["node"], loss["final"]) == ("empty_replica", "open", 3, False), loss
        api("GET", "/losses/3", status=404)
        api("POST", "/losses/1/accept", {"revision": 2}, 409)
        api("POST", "/losses/1/accept", {"revision": 1, "commit": [7]}, 400)
        api("POST", "/losses/1/accept", {"revision": 1})

        assert "flotilla cluster accept-loss --all" in run("status", status=5)
        assert "flotilla cluster accept-loss 2" in run("losses", status=0)
        assert "The way back" in run("losses", "2", status=0)
        assert "lacks all its records" in run("accept-loss", "--all", status=1)
        assert "names no undecided transaction" in run("accept-loss", "2", "--abort", "7", "--yes", status=2)
        assert "check its cost again" in run("accept-loss", "2", "--revision", "5", "--yes", status=1)
        assert api("GET", "/losses/2")["state"] == "open"
        assert "accepted loss 2" in run("accept-loss", "--all", "--yes", status=0)
        wait_until(lambda: api("GET", "/cluster")["healthy"])


def test_maintenance():
    with cluster(STABLE_LEADERS, "--nodes", "4") as c:
        api = Client(c.addresses[0])
        check_placement_and_balance(api)
        check_node_removal(c, api)


def test_dead_leader_gives_partial_offsets_and_no_change():
    with cluster(STABLE_LEADERS) as c:
        api, names = Client(c.addresses[0]), [f"g{number}" for number in range(6)]
        fill_topic(api, "t")
        for name in names:
            api("POST", f"/groups/{name}/reset", {"topic": "t", "to": "start"})
        is_lost = [p["leader"] == 3 for p in api("GET", "/topics/t/partitions")["items"]]
        assert any(is_lost)
        c.local("kill", "3")
        wait_until(lambda: not api("GET", "/cluster")["nodes"][2]["alive"])
        assert [g["name"] for g in api("GET", "/groups")["items"]] == names
        for path in ("/v1/groups/g0/reset", "/v1/topics/t/trim"):
            assert api.send("POST", path, b'{"to": "end"}')[0] == 503
        group = api("GET", "/groups/g0")
        assert "lag" not in group and [p["committed_offset"] for p in group["partitions"]] == [0] * 3
        for rows in (group["partitions"], api("GET", "/topics/t/offsets")["items"]):
            assert ["error" in p for p in rows] == is_lost
            assert [p.get("start_offset") for p in rows] == [None if lost else 0 for lost in is_lost]


def example_of(schema):
    """Returns a valid value in which every name is that of an existing object."""
    if "properties" in schema:
        return {name: "direct" if name == "type" else example_of(schema["properties"][name]) for name in schema["required"]}
    if schema["type"] == "array":
        return [example_of(schema["items"])]
    return {"string": "secret", "integer": schema.get("minimum", 0), "boolean": False, "object": {}}[schema["type"]]


def check_every_operation_needs_a_right(anonymous, nobody):
    """A list is filtered, and everything else is denied."""
    for pattern, methods in nobody.document["paths"].items():
        for method, operation in methods.items():
            examples = {p["name"]: example_of(p["schema"]) for p in operation["parameters"]}
            path = pattern[len("/v1"):].format(**examples).replace("/redrives/secret", "/redrives/1")
            body = example_of(operation["requestBody"]["content"]["application/json"]["schema"]) if "requestBody" in operation else None
            if body is not None:  # A schema cannot express that these operations need more.
                body |= {"resetGroup": {"to": "end"}, "startClone": {"topic": "secret"}, "revokeAcl": {"name": "secret"},
                         "alterSchemaSettings": {"mode": "default"}, "createUser": {"password": "any-horse"}, "setPassword": {"password": "any-horse"},
                         "setPermission": {"tags": []}}.get(operation["operationId"], {})
            anonymous(method.upper(), path, body, 401)
            assert "Basic" in anonymous.response_headers["WWW-Authenticate"]
            if operation["operationId"] == "whoami":
                assert nobody("GET", path)["user"] == "nobody"
            elif operation["operationId"] == "explainAccess":
                nobody("POST", path, {**body, "user": "writer"}, 403)
            elif operation["operationId"] == "getEndpoints":
                assert "https://" + nobody.address in nobody("GET", path)["urls"]
            elif operation["operationId"] == "listOperations":
                assert nobody("GET", path)["total"] > 0
            elif operation["operationId"] in ("getResult", "getSchemaById", "getOperation"):
                nobody("GET", path, status=404)
            elif operation["operationId"] in ("planDefinitions", "applyDefinitions"):
                result = nobody("POST", path, {"document": "{topics: {}, queues: {}, exchanges: {}, schemas: {}}", "prune": True})
                assert result["delete"] == result["keep"] == 0
            elif "each listed" in operation["description"]:
                assert "secret" not in json.dumps(nobody(method.upper(), path))
            else:
                nobody(method.upper(), path, body, 403)


def check_users_and_acls(c, tls, admin):
    def login(password):
        return Client(admin.address, tls, "ann:" + password)

    admin("POST", "/users", {"name": "ann", "password": "first-horse", "iterations": 5000})
    admin("POST", "/users", {"name": "ann", "password": "other-horse"}, 409)
    admin("PUT", "/users/bob/password", {"password": "other-horse"}, 404)
    assert "horse" not in admin("POST", "/users", b'{"password": "other-horse', 400)["detail"]
    assert {"name": "ann", "super_user": False, "sha256_iterations": 5000, "sha512_iterations": 5000, "roles": []} in admin("GET", "/users")["items"]
    assert login("first-horse")("GET", "/whoami")["authenticated"]
    assert "at least 8" in admin("PUT", "/users/ann/password", {"password": "é" * 7}, 400)["detail"]
    admin("PUT", "/users/ann/password", {"password": "second-horse"})
    verdict = admin("POST", "/users/ann/password/check", {})
    assert (verdict["matches"], len(verdict["salts"])) == (False, 2)
    login("first-horse")("GET", "/whoami", status=401)

    ann, question = login("second-horse"), {"operation": "describe", "resource": "topic", "name": "secret"}
    allow = {**question, "principal": "User:ann", "name": "sec", "pattern": "prefixed"}
    deny = {**allow, "permission": "deny"}
    assert not ann("POST", "/acls/explain", question)["allowed"]
    admin("POST", "/acls", {"rules": [allow, deny]})
    assert admin("POST", "/acls/explain", {**question, "user": "ann"})["denied_by_rule"]
    assert admin("GET", "/acls?principal=User:ann&name=secret&pattern=match")["total"] == 2
    ann("GET", "/topics/secret", status=403)
    assert admin("POST", "/acls/revoke", deny)["rules"] == [{**deny, "host": "*"}]
    ann("GET", "/topics/secret")
    admin("POST", "/acls", {"rules": [deny]})
    assert [rule["permission"] for rule in admin("POST", "/acls/revoke", allow)["rules"]] == ["allow"]
    for path, body in [("/acls", {"rules": [{**allow, "permission": "denny"}]}), ("/acls/revoke", {**allow, "operation": "x"}),
                       ("/acls/revoke", {"principal": "User:ann", "operation": "any", "resource": "topic"}),
                       ("/acls/explain", {**question, "resource": "x"})]:
        admin("POST", path, body, 400)
    assert "operation" in admin("GET", "/acls?operation=x", status=400)["detail"]

    admin("POST", "/acls", {"rules": [{**allow, "principal": "Role:team"}]})
    admin("PUT", "/roles/team/users/ann")
    assert [role["name"] for role in admin("GET", "/roles")["items"]] == ["admin", "operator", "team", "viewer"]
    assert admin("GET", "/roles/team")["users"] == ["ann"]
    assert ann("GET", "/whoami")["roles"] == admin("GET", "/users/ann")["roles"] == ["team"]
    admin("DELETE", "/roles/team/users/ann")
    admin("DELETE", "/roles/team")

    question = {"operation": "write", "resource": "subject", "name": "quotes.eu"}
    allow = {**question, "principal": "User:ann", "name": "quotes.", "pattern": "prefixed"}
    admin("POST", "/acls", {"rules": [{**allow, "name": "quotes.>"}]}, 400)
    for resource, other in ("subject", "schema"), ("schema", "subject"):
        question["resource"] = allow["resource"] = resource
        admin("POST", "/acls", {"rules": [allow]})
        assert admin("GET", "/acls?resource=" + resource)["items"] == [{**allow, "permission": "allow", "host": "*"}]
        assert ann("POST", "/acls/explain", question)["allowed"]
        assert not ann("POST", "/acls/explain", {**question, "resource": other})["allowed"]
        admin("POST", "/acls/revoke", allow)
        assert not ann("POST", "/acls/explain", question)["allowed"]
    admin("POST", "/acls", {"rules": [allow, deny]})
    assert admin("GET", "/users/ann")["rule_count"] == 2
    everything = dict.fromkeys(["permission", "operation", "resource", "pattern"], "any")
    assert admin("POST", "/acls/delete", {**everything, "principal": "User:ann"})["total"] == 2
    key = "FLOT" + "A" * 16
    admin("PUT", "/users/ann/access-keys/" + key, {"secret_access_key": "a" * 40})
    assert [k["access_key_id"] for k in admin("GET", "/access-keys?user=ann")["items"]] == [key]
    admin("DELETE", "/users/ann/access-keys/" + key)
    assert admin("PUT", "/users/ann/permissions", {"vhost": "/", "configure": "", "write": "", "read": "x$"})["differences"]
    assert admin("GET", "/permissions")["items"][0]["read"] == "x$"
    admin("DELETE", "/users/ann/permissions?vhost=/")
    admin("DELETE", "/users/ann")
    ann("GET", "/whoami", status=401)
    assert subprocess.run(["grep", "-rqE", "(first|second|other)-horse", c.directory]).returncode == 1


def test_doubled_slash_is_served_but_never_widens_a_change():
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        api("POST", "/topics", {"name": "t"})
        for method, path, body, expected in [
            ("POST", "//subjects/versions//versions", r'{"schema": "\"int\""}', 200),
            ("GET", "///subjects//", None, 200),
            ("GET", "//v1//topics//t", None, 200),
            ("GET", "//livez", None, 200),
            ("DELETE", "/subjects//versions", None, 404),
            ("DELETE", "/subjects/versions//", None, 404),
            ("DELETE", "//config//", None, 404),
            ("PUT", "/config//", '{"compatibility": "NONE"}', 404),
            ("DELETE", "/v1/topics//t", None, 404),
            ("DELETE", "//v1//topics/t", None, 204),
            ("DELETE", "//subjects/versions", None, 200),
        ]:
            status, _, text = api.send(method, path, body)
            assert status == expected, (method, path, status, text)


def test_secure_cluster():
    with cluster(STABLE_LEADERS, "--secure") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        c.tool("topic", "create", "secret", "--partitions", "1", "--replicas", "1")
        c.tool("queue", "create", "secret")
        c.tool("exchange", "create", "secret", "--type", "direct")
        c.tool("exchange", "bind", "secret", "secret")
        c.tool("vhost", "create", "secret")
        c.tool("group", "reset", "secret", "--topic", "secret", "--to", "end")
        c.tool("produce", "secret", "--transactional-id", "secret", input="")
        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write("correct-horse")
        for user in ("nobody", "writer", "operator"):
            c.tool("user", "create", user, "--new-password-file", c.directory + "/password")
        c.tool("acl", "grant", "writer", "--topic", "secret", "--operation", "write")
        check_every_operation_needs_a_right(Client(c.addresses[0], tls), Client(c.addresses[0], tls, "nobody:correct-horse"))
        c.tool("acl", "grant", "writer", "--group", "secret", "--operation", "describe")
        reader = Client(c.addresses[0], tls, "writer:correct-horse")
        wait_until(lambda: [group["name"] for group in reader("GET", "/groups")["items"]] == ["secret"])
        assert reader("GET", "/groups/secret")["lag"] == 0
        reader("POST", "/groups/secret/reset", {"to": "start"}, 403)
        reader("POST", "/topics/secret/trim", {"to": "end"}, 403)
        Client(c.addresses[0], tls, "writer:wrong")("GET", "/topics", status=401)
        c.tool("acl", "grant", "operator", "--cluster", "--operation", "alter")
        operator = Client(c.addresses[0], tls, "operator:correct-horse")
        wait_until(lambda: operator.send("GET", "/v1/users")[0] == 200)
        check_users_and_acls(c, tls, operator)
        # Two of the nodes must relay the user's name to the leader.
        for number, address in enumerate(c.addresses):
            writer = Client(address, tls, "writer:correct-horse")
            assert writer("POST", "/topics/secret/records", {})["offset"] == number
            writer("GET", "/topics/secret/partitions/0/records", status=403)


def test_backup():
    """backup/test_commands.py has the faults."""
    with tempfile.TemporaryDirectory() as directory, \
            cluster("--nodes", "1", "--archive", directory + "/a", "--node-option=--archive-interval=100ms") as c:
        api = Client(c.addresses[0])
        wait_until(lambda: api("GET", "/backup")["state"] == "current")
        assert len(api("GET", "/backup/restore-points?limit=1")["items"]) == 1
        api("POST", "/backup/shorten", {name: api("GET", "/backup")[name] for name in ("window_ms", "offsets_retention_ms")})
        api("POST", "/backup/verification", {})
        wait_until(lambda: api("GET", "/backup/verification")["state"] == "passed")
        api("DELETE", "/backup/verification")
        api("POST", "/backup/take-over", status=409)
        api("POST", "/backup/restart")

        # The cluster returns to a copy of its disk that is behind the archive.
        c.local("stop")
        shutil.copytree(c.directory, directory + "/copy")
        started_ms = time.time() * 1000
        c.local("start")
        wait_until(lambda: api("GET", "/backup").get("newest_ms", 0) > started_ms)
        c.local("stop")
        shutil.rmtree(c.directory)
        shutil.move(directory + "/copy", c.directory)
        c.local("start")
        wait_until(lambda: api("GET", "/losses")["total"] == 1)
        api("POST", "/backup/take-over", status=409)
        # The node may still be revising the loss, and then rejects the acceptance of the revision that the tool has seen.
        wait_until(lambda: c.run_tool("cluster", "accept-loss", "--all", "--yes").returncode == 0)
        wait_until(lambda: "take-over" in api("GET", "/backup").get("failure", "") and api("GET", "/backup")["state"] == "conflict")
        api("POST", "/backup/restart", status=409)
        api("POST", "/backup/take-over")
        wait_until(lambda: api("GET", "/backup")["state"] == "current")
        assert "Claimed" in c.tool("backup", "status")
        c.tool("backup", "release")
        wait_until(lambda: "claimed" not in api("GET", "/backup"))
        api("POST", "/backup/release")


def await_switch(api):
    def is_done():
        with contextlib.suppress(OSError, http.client.HTTPException):  # The node restarts.
            return api("GET", "/restore")["phase"] == "done"
    wait_until(is_done)


def test_restore_and_standby():
    """backup/test_restore.sh checks the data."""
    with tempfile.TemporaryDirectory() as directory:
        options = "--nodes", "1", "--archive", directory + "/a", "--node-option=--archive-interval=100ms"
        with cluster(*options[2:]) as c:
            api = Client(c.addresses[0])
            api("POST", "/topics", {"name": "t", "partitions": 1})
            wait_until(lambda: api("GET", "/backup")["state"] == "current")
            api("PUT", "/standby/demotion")
            wait_until(lambda: api("GET", "/restore")["final"])
            api("DELETE", "/standby/demotion")
            wait_until(lambda: api("GET", "/restore")["cluster_mode"] == "primary")
            with c.frozen(3):  # The copy waits for this node.
                api("POST", "/cluster/clone", {"topic": "t", "name": "u"})
                assert api("GET", "/cluster/clone")["state"] == "running"
                api("DELETE", "/cluster/clone")
        with cluster(*options) as c:
            api = Client(c.addresses[0])
            api("PUT", "/standby", {})
            api("DELETE", "/restore")
            # The archive belongs to another cluster, so this empty one needs a command to accept writes.
            wait_until(lambda: api("GET", "/restore")["cluster_mode"] == "unassigned")
            assert api("POST", "/backup/accept-writes")["cluster_mode"] == "primary"
            api("PUT", "/restore", {"url": f"file://{directory}/a"})
            await_switch(api)
            assert not api("POST", "/restore/finish")["paused"] and api("GET", "/topics/t")
        with cluster(*options) as c:
            api = Client(c.addresses[0])
            api("PUT", "/standby", {})
            api("POST", "/standby/promote", {})
            await_switch(api)
            assert api("GET", "/topics/t")


def test_documented_commands():
    with open(ROOT / "docs/reference/http-api.md") as file:
        script = re.search(r"```sh\n(.*?)```", file.read(), re.S)[1]
    with cluster("--nodes", "1") as c:
        output = subprocess.check_output(["bash", "-ec", 'curl() { command curl -sS --fail-with-body "$@"; }\n' + script],
                                         env=c.environment, text=True)
    assert '"value":"2 lamps"' in output and '"duplicate":false' in output, output


if __name__ == "__main__":
    run_cases(globals())
    assert sys.argv[2:] or documented == called, f"no test calls {documented - called}"
