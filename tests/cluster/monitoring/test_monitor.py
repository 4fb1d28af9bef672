#!/usr/bin/env python3
"""test_monitor.py BUILD_DIR [CASE...]: tests the history, the alerts, their events, the connections and the consumers on real clusters."""
import json
import re
import ssl

from support import amqp_client
from support.cases import run_cases
from support.cluster import checked_cluster, cluster, running_tool
from support.http_api import Client
from support.wait import attempts, wait_until


def alerts(api):
    return {(alert["code"], alert["subject"]): alert for alert in api("GET", "/alerts")["items"]}


def total(api, rate):
    history = api("GET", "/history")
    return round(sum(sample.get(rate, 0) for sample in history["samples"]) * history["interval_ms"] / 1000)


def settle_next(api, queue, outcome="done"):
    messages = []
    wait_until(lambda: messages.extend(api("POST", f"/queues/{queue}/receive", {"wait_ms": 1000})["messages"]) or messages)
    api("POST", f"/queues/{queue}/settle", {"receipt": messages[0]["receipt"], "outcome": outcome})
    return messages[0]["value"]


def events(api, code):
    records = api("GET", "/topics/__events/partitions/0/records")["records"]
    return [event for event in (json.loads(record["value"]) for record in records) if event.get("code") == code]


def test_history_counts_topics_and_queues_and_survives_a_restart():
    with cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        c.tool("topic", "create", "t", "--partitions", "3")
        c.tool("group", "reset", "g", "--topic", "t", "--to", "end")
        c.tool("queue", "create", "q")
        for number in range(30):
            nodes[0]("POST", "/topics/t/records", {"partition": number % 3})
        for api in nodes:
            api("POST", "/queues/q/messages", {"value": "x" * 10000})
        c.tool("consume", "t", "--from", "beginning", "--count", "30")
        settle_next(nodes[0], "q", "dead")
        for api in nodes:
            wait_until(lambda: (total(api, "records_in_per_s"), total(api, "records_out_per_s")) == (34, 31))
            wait_until(lambda: ("dead_letters", "queue q") in alerts(api))
        assert 40000 < total(api, "bytes_in_per_s") < 50000 and 10000 < total(api, "bytes_out_per_s") < 20000
        wait_until(lambda: [api("GET", "/history")["samples"][-1].get(name) for name in ("lag_records", "queue_ready")] == [30, 2])
        samples = api("GET", "/history")["samples"]
        timed = [sample for sample in samples if "produce_p99_us" in sample]  # The dead letter's move can have a sample of its own.
        assert timed and all(sample["records_in_per_s"] > 0 for sample in timed), samples
        assert samples[-1] not in api("GET", f"/history?since_ms={samples[-1]['time_ms']}")["samples"]
        wait_until(lambda: [(event["state"], event["queue"]) for event in events(api, "dead_letters")] == [("firing", "q")])
        c.local("kill", "3")
        c.local("restart", "3")
        for api in nodes:
            wait_until(lambda: total(api, "records_in_per_s") == 34)


def newest(api, name, *members):
    sample = ([{}] + api("GET", f"/{name}/history")["samples"])[-1]
    return [sample.get(member) for member in members]


def test_objects_have_a_history_that_outlasts_their_leaders():
    with cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        api = nodes[0]

        def growth(node, name, rate):
            return round(sum(sample.get(rate, 0) for sample in node("GET", f"/{name}/history")["samples"]) * 5)

        api("POST", "/topics", {"name": "t", "partitions": 3})
        api("POST", "/topics", {"name": "fragile", "partitions": 3, "replicas": 1})
        api("PUT", "/queues/attached", {"settings": {"topic": "t"}})
        c.tool("group", "reset", "g", "--topic", "t", "--to", "end")
        rates = {"topics/t": "appended_per_s", "queues/attached": "published_per_s", "groups/g": "committed_per_s"}
        wait_until(lambda: all(newest(node, name, rate) == [0] for node in nodes for name, rate in rates.items()))
        for number in range(30):
            api("POST", "/topics/t/records", {"partition": number % 3, "value": "v"})
        settle_next(api, "attached")
        c.tool("group", "reset", "g", "--topic", "t", "--to", "4")
        for node in nodes:
            wait_until(lambda: [growth(node, name, rate) for name, rate in rates.items()] == [30, 30, 12])
            assert newest(node, "topics/t", "records") + newest(node, "groups/g", "lag") == [30, 18]
            wait_until(lambda: newest(node, "queues/attached", "ready", "in_flight") == [29, 0])
        edges = {edge["to"]: edge for edge in api("GET", "/flows")["edges"]}
        assert (edges["g"]["from_sample"]["records"], edges["g"]["to_sample"]["lag"], edges["attached"]["to_sample"]["ready"]) == (30, 18, 29)
        assert c.tool("queue", "history", "attached").split()[-3:] == ["29", "0", "0"]
        assert c.tool("group", "history", "g").split()[-1] == "18"
        assert json.loads(c.tool("topic", "history", "t", "--last", "1h", "--json"))["samples"][-1]["records"] == 30
        api("GET", "/queues/none/history", status=404)

        assert newest(api, "topics/fragile", "records") == [0]
        c.local("kill", "3")
        wait_until(lambda: newest(api, "topics/fragile", "records") + newest(api, "topics/t", "records") == [None, 30])
        c.local("restart", "3")
        wait_until(lambda: growth(nodes[2], "topics/t", "appended_per_s") == 30)


def test_history_of_a_group_omits_the_topics_that_the_user_may_not_describe():
    with cluster("--secure", "--nodes", "1") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            admin = Client(c.addresses[0], tls, "admin:" + file.read().strip())
        for topic in ("open", "secret"):
            admin("POST", "/topics", {"name": topic, "partitions": 1})
            admin("POST", f"/topics/{topic}/records", {})
            admin("POST", "/groups/open/reset", {"topic": topic, "to": "start"})
        admin("POST", "/users", {"name": "ann", "password": "correct-horse"})
        for kind in ("topic", "group"):
            c.tool("acl", "grant", "ann", "--" + kind, "open", "--operation", "describe")
        ann = Client(c.addresses[0], tls, "ann:correct-horse")
        wait_until(lambda: newest(admin, "groups/open", "lag") == [2])
        assert newest(ann, "groups/open", "lag") + newest(ann, "topics/open", "records") == [1, 1]
        ann("GET", "/topics/secret/history", status=403)


def test_transient_queue_has_a_history_unless_it_is_exclusive():
    with cluster("--nodes", "1") as c:
        api, amqp = Client(c.addresses[0]), amqp_client.Client(int(c.addresses[0].split(":")[1]) + 2)
        for name, flags in ("exclusive", b"\x04"), ("auto-delete", b"\x08"):
            amqp.call(amqp_client.DECLARE, b"\0\0" + amqp_client.short(name) + flags + amqp_client.table({}), amqp_client.DECLARE_OK)
        api("POST", "/queues/auto-delete/messages", {})
        wait_until(lambda: newest(api, "queues/auto-delete", "ready") == [1])
        assert api("GET", "/queues/auto-delete")["transient"]
        assert api("GET", "/queues/exclusive/history", status=409)["code"] == "queue_locked"
        assert b'queue="exclusive"' not in api.send("GET", "/metrics")[2]
        for _ in range(100):
            api("POST", "/queues/exclusive/messages", {})
        wait_until(lambda: b'ready_messages{vhost="/",queue="exclusive",partition="0"} 100\n' in api.send("GET", "/metrics")[2])
        amqp.close()


def test_queue_receives_the_failures_of_the_controller_and_the_writer():
    with cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        nodes[0]("PUT", "/queues/pager", {"settings": {"topic": "__events", "filter": "code = 'node_down'"}})
        for find in (lambda: nodes[0]("GET", "/cluster")["controller"],
                     lambda: nodes[0]("GET", "/topics/__events/partitions")["items"][0]["leader"]):
            victim = find()
            api = nodes[victim % 3]
            for command, state in ("kill", "firing"), ("restart", "resolved"):
                c.local(command, str(victim))
                event = json.loads(settle_next(api, "pager"))
                assert (event["state"], event["node"]) == (state, victim), event
                wait_until(lambda: ("disk_bytes" in api("GET", "/nodes")["items"][victim - 1]) == (state == "resolved"))
        assert len(events(api, "node_down")) == 4
        c.local("kill", "2")
        with c.frozen(3):
            assert nodes[0]("GET", "/connections")["missing_nodes"] == [2, 3]
            wait_until(lambda: {("node_down", "node 2"), ("node_down", "node 3"), ("no_majority", "node 1"),
                                ("leaderless", "cluster")} <= set(alerts(nodes[0])))
            assert "no_majority" in c.tool("cluster", "alerts")


def test_failure_is_a_few_events_in_the_tool_and_the_topic():
    with cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        c.tool("topic", "create", "t", "--partitions", "100")
        wait_until(lambda: all(len(p["in_sync"]) == 3 for p in nodes[1]("GET", "/topics/t/partitions")["items"]))
        c.local("kill", "1")
        c.local("restart", "1")
        wait_until(lambda: nodes[0]("GET", "/events?type=replicas_caught_up")["items"])
        table = c.tool("cluster", "events", "--since", "10m")
        for row in "warning +node_left +node 1 left", "warning +leaders_moved .* from node 1 to", "info +node_returned +node 1":
            assert re.search(row, table), table
        # The topic is created only now, and gets the earlier events too.
        nodes[1]("PUT", "/queues/left", {"settings": {"topic": "__events", "start": "earliest", "filter": "type = 'node_left'"}})
        left = json.loads(c.tool("cluster", "events", "--type", "node_left", "--json"))["items"]
        assert [json.loads(settle_next(nodes[1], "left"))["id"]] == [event["id"] for event in left]


def test_growing_queue_fires_an_alert():
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        c.tool("queue", "create", "q")
        c.tool("queue", "create", "pager", "--topic", "__events", "--filter", "code = 'queue_backlog'")
        for _ in attempts("the alert queue_backlog", timeout_s=150, interval_s=1):
            if ("queue_backlog", "queue q") in alerts(api):
                break
            c.tool("queue", "send", "q", input="job\n" * 100)
        assert json.loads(settle_next(api, "pager"))["queue"] == "q"


def test_clients_cannot_write_events():
    with checked_cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        api("POST", "/topics", {"name": "__events"}, 400)
        c.tool("topic", "describe", "__events")
        settings = api("GET", "/topics/__events")["settings"]
        assert (settings["retention.bytes"], settings["cleanup.policy"]) == ("16777216", "delete")
        api("POST", "/topics/__events/records", {"value": "forged"}, 400)
        api("DELETE", "/topics/__events", status=400)
        api("PUT", "/queues/pager", {"settings": {"topic": "__events", "filter": "code = 'dead_letters'"}})
        api("POST", "/queues/pager/messages", {"value": "forged"})
        assert settle_next(api, "pager") == "forged"
        for queue, settings in ("indirect", {"dead-letter-queue": "pager"}), ("q", {}):
            api("PUT", "/queues/" + queue, {"settings": settings})
            api("POST", f"/queues/{queue}/messages", {"value": "forged"})
            settle_next(api, queue, "dead")
        received = sorted(settle_next(api, "pager") for _ in range(3))
        assert received[0] == "forged" and all(json.loads(event) in events(api, "dead_letters") for event in received[1:])
        assert "forged" not in c.tool("consume", "__events", "--from", "beginning", "--exit-at-end")


def test_connections_are_listed_and_closed_through_any_node():
    with checked_cluster() as c:
        api = Client(c.addresses[0])
        # A local node's AMQP port is two above its HTTP port.
        clients = [amqp_client.Client(int(address.split(":")[1]) + 2) for address in c.addresses for _ in range(2)]
        items = api("GET", "/connections?search=AMQP")["items"]
        assert [item["node"] for item in items] == [1, 1, 2, 2, 3, 3]
        assert all(item["bytes_in"] > 0 and item["bytes_out"] > 0 and not item["encrypted"] for item in items)
        assert api("GET", "/connections?search=amqp&skip=3&limit=2") == {"items": items[3:5], "total": 6, "missing_nodes": []}
        assert json.loads(c.tool("connection", "list", "--search", "amqp", "--json"))["items"] == items
        for client, item in zip(clients, items):
            assert item["id"] in c.tool("connection", "list")
            c.tool("connection", "close", item["id"])
            assert "CONNECTION_FORCED" in str(client.read_frame())
            client.close()
        wait_until(lambda: api("GET", "/connections?search=amqp")["total"] == 0)
        for unknown in items[0]["id"], items[5]["id"], "9-0-1", "x":
            api("DELETE", "/connections/" + unknown, status=404)


def test_tool_finds_the_holder_of_a_stuck_message_and_closes_it():
    with checked_cluster() as c:
        api = Client(c.addresses[0])
        c.tool("topic", "create", "t")
        c.tool("queue", "create", "q", "--topic", "t")
        c.tool("group", "reset", "billing", "--topic", "t", "--to", "end")
        assert re.search(r"\ngroup billing +group +topic t +running\nqueue q +queue +topic t +running\n", c.tool("topic", "describe", "t"))
        assert "no consumers" in c.tool("queue", "consumers", "q")
        for _ in range(3):
            api("POST", "/topics/t/records", {"partition": 0, "value": "x"})
        amqp = amqp_client.Client(int(c.addresses[1].split(":")[1]) + 2)
        amqp.consume("q", prefetch=1)
        amqp.receive()
        api("POST", "/queues/q/receive", {"wait_ms": 5000, "lease_ms": 600000})
        with running_tool(c, "queue", "work", "q", "--", "sh", "-c", "while kill -0 $PPID 2>&-; do sleep 0.1; done"):
            wait_until(lambda: sorted(item["protocol"] for item in api("GET", "/queues/q/consumers")["items"]
                                      if item["unacknowledged"] == 1) == ["amqp", "http", "native"])
        address = "%s:%d" % amqp.socket.getsockname()
        for command in "consumers", "describe":
            assert re.search(rf"tag c +amqp +\S+ +{address} +2 +1 +1 +\S+ +0:0 +2-", c.tool("queue", command, "q"))
        assert re.search(rf"0:0 +tag c .* {address} ", c.tool("queue", "peek", "q"))
        c.tool(*re.search("`flotilla (.*)` returns it", c.tool("queue", "peek", "q", "--id", "0:0", "--full"))[1].split())
        wait_until(lambda: address not in c.tool("queue", "consumers", "q") and "holder" not in api("GET", "/queues/q/messages")["messages"][0])
        amqp.close()


if __name__ == "__main__":
    run_cases(globals())
