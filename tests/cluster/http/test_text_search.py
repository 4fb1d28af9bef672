#!/usr/bin/env python3
"""test_text_search.py BUILD_DIR [CASE...]: tests the search for text, live tails, exports, and the trace headers of HTTP requests."""
import base64
import contextlib
import json
import ssl
import subprocess
import urllib.parse

from support import amqp_client
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client, Stream, pages, values
from support.schemas import SCHEMAS, line, register
from support.wait import wait_until

TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
PARENT = f"00-{TRACE}-00f067aa0ba902b7-01"


def lines(text):
    return [json.loads(item) for item in text.splitlines()]


def found(api, path, search, member="records", **query):
    return sorted(item["offset"] for item in pages(api, path, member, search=search, **query))


def fill(c, api, name, kind, count):
    """Creates a topic with an attached queue. The id of each record is 77000 plus its offset, which its bytes do not show."""
    api("POST", "/topics", {"name": name, "partitions": 1})
    api("PUT", f"/queues/{name}", {"settings": {"topic": name, "start": "earliest"}})
    c.tool("produce", name, "--schema", kind, input="".join(line(77000 + n) + "\n" for n in range(count)))


def check_text_is_found_in_topics_queues_and_dead_letters(c, nodes):
    api = nodes[0]
    api("POST", "/topics", {"name": "shop", "partitions": 1})
    api("PUT", "/queues/shop", {"settings": {"topic": "shop", "start": "earliest"}})
    for record in ({"value": "desk LAMP"}, {"value": "chair"}, {"key": "Lamp-1", "value": "x"}, {"value": "y", "headers": {"kind": "lamps"}},
                   {"value": json.dumps({"city": "Köln"})}):
        api("POST", "/topics/shop/records", record)
    for node in nodes:
        for order in ("oldest", "newest"):
            for path, member in ("/topics/shop/records", "records"), ("/queues/shop/messages", "messages"):
                assert found(node, path, "lamp", member, order=order, limit=1) == [0, 2, 3]
                assert found(node, path, "lamp", member, order=order, filter="key IS NULL") == [0, 3]
                assert found(node, path, "KÖLN", member, order=order) == [4]
    assert c.tool("consume", "shop", "-e", "--search", "lamp") == "desk LAMP\nx\ny\n"
    c.tool("queue", "receive", "shop", "--count", "2", "--outcome", "reject", "--error", "out of stock")
    wait_until(lambda: api("GET", "/queues/shop")["dead_lettered"] == 2)
    for text, expected in ("lamp", ["desk LAMP"]), ("of Stock", ["desk LAMP", "chair"]), ("error", []):
        assert values(lines(c.tool("queue", "dead", "list", "shop", "--search", text, "--export"))) == expected
    for path in "/topics/shop/records", "/topics/shop/events", "/queues/shop/messages", "/queues/shop/events":
        assert "use search" in api("GET", path + "?filter=lamp", status=400)["detail"]
        api("GET", path + "?search=" + "x" * 256, status=400)
    api("POST", "/queues/shop/discard", {"filter": "NOT lamp"}, 400)
    api("PUT", "/queues/words", {"settings": {"topic": "shop", "filter": "lamp"}}, 400)
    assert "--search" in c.tool_text("consume", "shop", "-e", "--filter", "lamp", status=2)
    assert "single quotes" in api("GET", "/topics/shop/records?filter=kind%3Dlamps", status=400)["detail"]


def check_decoded_messages_are_searched(c, nodes):
    api, expected = nodes[1], [n for n in range(2500) if "7823" in str(77000 + n)]
    for kind in ("avro", "protobuf"):
        register(c, kind, kind, SCHEMAS[kind])
        fill(c, api, kind, kind, 2500)
        for order in ("oldest", "newest"):
            assert found(api, f"/topics/{kind}/records", "7823", order=order, limit=4) == expected
            assert found(api, f"/queues/{kind}/messages", "7823", "messages", order=order, limit=4) == expected
        for source in ("topics", "queues"):
            with Stream(api, kind, "from=start&search=7823", kind=source) as stream:
                assert [record["offset"] for record in stream.take(len(expected))] == expected
        assert [record["offset"] for record in lines(c.tool("consume", kind, "-e", "--search", "7823", "--json"))] == expected
    api("POST", "/topics/avro/records", {"value_base64": base64.b64encode(b"\0\0\0\1\0x").decode()})
    for path in "/topics/avro/records", "/queues/avro/messages":
        assert "no schema with that id" in api("GET", path + "?search=7823&order=newest")["warning"]
    with Stream(api, "avro", "partition=0&offset=2500&search=7823") as stream:
        assert "only as bytes" in stream.next_data("warning")["detail"]


def check_tails_show_new_matches_once(c, nodes):
    api = nodes[2]
    api("POST", "/topics", {"name": "live", "partitions": 2})
    api("PUT", "/queues/live", {"settings": {"topic": "live", "start": "earliest"}})
    api("POST", "/topics/live/records", {"value": "old lamp"})
    with Stream(api, "live", "search=lamp&filter=" + urllib.parse.quote("key IS NULL")) as topic, Stream(api, "live", "search=lamp", kind="queues") as queue:
        api("PATCH", "/topics/live", {"partitions": 3})
        for partition in range(3):
            for record in {"value": "chair"}, {"value": f"lamp {partition}"}:
                api("POST", "/topics/live/records", {**record, "partition": partition})
        api("POST", "/queues/live/messages", {"value": "lamp in the inbox"})
        assert sorted(values(topic.take(3))) == ["lamp 0", "lamp 1", "lamp 2"]
        assert sorted(values(queue.take(4))) == ["lamp 0", "lamp 1", "lamp 2", "lamp in the inbox"]
    api("POST", "/queues/live/messages", {"value": "last lamp"})
    with Stream(nodes[0], "live", "search=lamp", queue.id, kind="queues") as resumed:
        assert values(resumed.take(1)) == ["last lamp"]
    api("PUT", "/queues/late", {"settings": {"ttl": "1ms"}})
    api("GET", "/queues/late/events", status=404, headers={"Last-Event-ID": queue.id})
    api("GET", "/queues/late/events", status=400, headers={"Last-Event-ID": "x"})
    command = ["flotilla", "queue", "dead", "list", "late", "--follow", "--search", "lamp", "--count", "1", "--json"]
    with subprocess.Popen(command, env=c.environment, stdout=subprocess.PIPE, text=True) as tail:
        try:
            wait_until(lambda: all(api("POST", "/queues/late/messages", {"value": v}) for v in ("chair", "lamp")) and tail.poll() is not None)
        finally:
            tail.kill()
        assert values(lines(tail.stdout.read())) == ["lamp"] and tail.wait() == 0


def position(api, queue):
    with Stream(api, queue, kind="queues") as stream:
        stream.next_event()
        return stream.id


def check_tails_show_settled_messages(c, nodes):
    api, bodies = nodes[0], [str(n) for n in range(1500)]
    api("POST", "/topics", {"name": "quick", "partitions": 1})
    api("PUT", "/queues/quick", {"settings": {"topic": "quick", "filter": "key IS NULL"}})
    start = position(api, "quick")
    c.tool("produce", "quick", "for another queue", "--key", "k")
    c.tool("produce", "quick", "--compression", "gzip", input="\n".join(bodies) + "\n")
    c.tool("queue", "receive", "quick", "--count", str(len(bodies)))
    wait_until(lambda: api("GET", "/queues/quick")["acknowledged"] == len(bodies))
    c.tool("produce", "quick", "last")
    with Stream(nodes[1], "quick", "", start, kind="queues") as stream:
        messages = stream.take(len(bodies) + 1)
    assert values(messages) == bodies + ["last"] and [m["state"] for m in messages] == ["settled"] * len(bodies) + ["ready"]
    assert "deliveries" not in messages[0]
    with Stream(api, "quick", "from=start", kind="queues") as stream:
        assert values(stream.take(1)) == ["last"]

    # An event id is no secret, so it must not reveal the records from before a queue's start.
    api("PUT", "/queues/later", {"settings": {"topic": "quick"}})
    forged = position(api, "later").split(",")[0] + ",0:0"
    with Stream(api, "later", "", forged, kind="queues") as stream:
        assert stream.next_data("missed") == {"count": len(bodies) + 2}


def check_tails_count_what_they_miss(c, nodes):
    api = nodes[0]
    api("PUT", "/queues/brief")
    start = position(api, "brief")
    c.tool("queue", "send", "brief", "a", "b", "c")
    c.tool("queue", "purge", "brief", "--yes")
    c.tool("queue", "send", "brief", "d")
    with Stream(api, "brief", "", start, kind="queues") as stream:
        assert stream.next_data("missed") == {"count": 3} and values(stream.take(1)) == ["d"]

    client = amqp_client.Client(urllib.parse.urlparse(c.environment["AMQP_URL"].split(",")[0]).port)
    with contextlib.closing(client):
        # The queue is not durable, and is deleted automatically, so it is transient.
        client.call(amqp_client.DECLARE, b"\0\0" + amqp_client.short("fleeting") + b"\x08" + amqp_client.table({}), amqp_client.DECLARE_OK)
        start = position(api, "fleeting")
        c.tool("queue", "send", "fleeting", "held")
        c.tool("queue", "send", "fleeting", "a", "b")
        client.consume("fleeting")
        for delivery in [client.receive() for _ in range(3)][1:]:
            client.ack(delivery)
        wait_until(lambda: api("GET", "/queues/fleeting")["acknowledged"] == 2)
        with Stream(api, "fleeting", "", start, kind="queues") as stream:
            assert stream.next_data("missed") == {"count": 2} and values(stream.take(1)) == ["held"]


def check_exports_are_read_back_without_loss(c, nodes):
    api = nodes[0]
    headers = [{"name": "a", "value": None}, {"name": "a", "value_base64": "AP8="}, {"name": "b", "value": ""}]
    records = [{"key_base64": "/wA=", "value": None, "headers": headers, "timestamp": 1700000000000}, {"key": "", "value": "é\n\0"}, {"value": ""}]
    for name in ("odd", "from-api", "from-queue"):
        api("POST", "/topics", {"name": name, "partitions": 1, "settings": {"retention.ms": "-1"}})
    api("PUT", "/queues/odd", {"settings": {"topic": "odd", "start": "earliest"}})
    c.tool("produce", "odd", "--from-json", input="".join(json.dumps(r) + "\n" for r in records * 400))
    c.tool("produce", "from-api", "--from-json", input="".join(json.dumps(r) + "\n" for r in pages(api, "/topics/odd/records", "records", order="oldest")))
    c.tool("produce", "from-queue", "--from-json", input=c.tool("queue", "peek", "odd", "--export"))
    original, *copies = ([{**r, "topic": ""} for r in lines(c.tool("consume", name, "-e", "--json"))] for name in ("odd", "from-api", "from-queue"))
    assert len(original) == 1200 and copies == [original, original]
    assert "incomplete: it ends after 1000 messages" in c.tool_text("queue", "peek", "odd", "--export", "--count", "1000")
    assert "incomplete" not in c.tool_text("queue", "peek", "odd", "--export", "--count", "1200")
    c.tool("produce", "odd", "--from-json", json.dumps({"value": "wide", "headers": [{"name": "h", "value": ""}] * 1001}))
    exported, problem = c.tool_text("queue", "peek", "odd", "--export", "--search", "wide", status=1).splitlines()[:2]
    assert "incomplete" in problem and "lacks some of its headers" in c.tool_text("produce", "from-queue", "--from-json", exported, status=1)


def check_published_messages_keep_the_trace_context(c, nodes):
    api = nodes[0]
    api("POST", "/topics", {"name": "traced", "partitions": 1})
    api("PUT", "/queues/traced")
    api("PUT", "/exchanges/traced", {"type": "fanout"})
    api("POST", "/exchanges/traced/bind", {"destination": "traced"})
    sent = {"TraceParent": PARENT, "tracestate": "a=1 ,, b@c=x y", "X-Correlation-ID": "job-7", "X-Request-ID": "r-1"}
    kept = {"traceparent": PARENT, "tracestate": "a=1,b@c=x y", "correlation-id": "job-7", "request-id": "r-1"}
    for node in nodes:
        node("POST", "/topics/traced/records", {"value": "x"}, headers=sent)
    for path in "/queues/traced/messages", "/exchanges/traced/messages", "/queues/traced/requests":
        api("POST", path, {"value": "x"}, headers=sent)
    sqs = Client(api.address)
    sqs.address = urllib.parse.urlparse(c.environment["SQS_ENDPOINT"].split(",")[0]).netloc
    batch = {"QueueUrl": "traced", "Entries": [{"Id": "1", "MessageBody": "x"}, {"Id": "2", "MessageBody": "x"}]}
    assert sqs.send("POST", "/", json.dumps(batch), {"X-Amz-Target": "AmazonSQS.SendMessageBatch", **sent})[0] == 200
    for traced_id in TRACE, "job-7", "r-1":
        messages = api("GET", "/traces/" + traced_id)["messages"]
        assert len(messages) == 8 and all(kept.items() <= {h["name"]: h.get("value") for h in m["headers"]}.items() for m in messages)

    def stored(headers, own=None):
        offset = api("POST", "/topics/traced/records", {"value": "x", "headers": own or {}}, headers=headers)["offset"]
        return {h["name"]: h["value"] for h in api("GET", f"/topics/traced/partitions/0/records?offset={offset}")["records"][0]["headers"]}

    own = {"Traceparent": "mine", "kafka_correlationId": "mine", "requestId": "mine"}
    assert stored(sent, own) == own
    for invalid in (PARENT.upper(), PARENT[:-1], PARENT + "-x", "ff" + PARENT[2:], "01" + PARENT[2:] + "x", PARENT.replace(TRACE, "0" * 32),
                    PARENT.replace("00f067aa0ba902b7", "0" * 16), "00-", ""):
        assert stored({"traceparent": invalid, "tracestate": "a=1"}) == {}, invalid
    assert stored({"traceparent": PARENT, "TRACEPARENT": PARENT}) == {}
    assert stored(later := {"traceparent": "01" + PARENT[2:] + "-more"}) == later
    for invalid in "A=1", "a=", "a=1=2", "a", ",".join(f"k{n}=1" for n in range(33)):
        assert stored({"traceparent": PARENT, "tracestate": invalid}) == {"traceparent": PARENT}, invalid
    assert stored({"traceparent": PARENT, "tracestate": "a=1", "TraceState": "b=2"})["tracestate"] == "a=1,b=2"

    short, span = "a3ce929d0e0e4700", "00f067aa0ba902b7"
    b3, multiple = f"{short}-{span}", {"X-B3-TraceId": short, "x-b3-spanid": span}
    for sampling, field in ({}, ""), ({"X-B3-Sampled": "0"}, "-0"), ({"X-B3-Sampled": "true"}, "-1"), ({"X-B3-Flags": "1"}, "-d"):
        assert stored(multiple | sampling) == {"b3": b3 + field}
    assert stored(multiple | {"B3": (padded := f"{'0' * 16}{b3}-1-{span}")}) == {"b3": padded}
    assert sqs.send("POST", "/", json.dumps(batch), {"X-Amz-Target": "AmazonSQS.SendMessageBatch", **multiple})[0] == 200
    assert stored({"traceparent": PARENT, "b3": b3}, own := {"spanTraceId": short}) == own
    for traced_id in short, "0" * 16 + short, padded:
        assert len(api("GET", "/traces/" + traced_id)["messages"]) == 8
    for invalid in "0", short, b3 + "-", b3 + "-2", b3.upper(), f"{'0' * 16}-{span}", padded + "0", padded + "0" * 100:
        assert stored({"b3": invalid}) == {}, invalid
    assert stored({"X-B3-TraceId": short}) == {}
    assert "UTF-8" in api("POST", "/topics/traced/records", {"value": "x"}, 400, {"X-Correlation-ID": "\xff"})["detail"]


def test_search_tail_export_and_trace():
    with cluster(STABLE_LEADERS) as c:
        nodes = [Client(address) for address in c.addresses]
        for name, check in globals().items():
            if name.startswith("check_"):
                print(name, flush=True)
                check(c, nodes)


def test_search_decodes_only_with_the_right_to_the_schema():
    with cluster("--nodes", "1", "--secure") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            admin = Client(c.addresses[0], tls, "admin:" + file.read().strip())
        register(c, "avro", "avro", SCHEMAS["avro"])
        fill(c, admin, "t", "avro", 1)
        admin("POST", "/users", {"name": "ann", "password": "correct-horse"})
        c.tool("acl", "grant", "ann", "--topic", "t", "--queue", "t", "--operation", "read")
        ann = Client(c.addresses[0], tls, "ann:correct-horse")
        searches = ("/topics/t/records?search=77000", "records"), ("/queues/t/messages?search=77000", "messages")
        for path, member in searches:
            assert ann("GET", path)[member] == [] and "lacks the right" in ann("GET", path)["warning"]
        c.tool("acl", "grant", "ann", "--schema", "avro", "--operation", "read")
        for path, member in searches:
            assert len(ann("GET", path)[member]) == 1 and "warning" not in ann("GET", path)


if __name__ == "__main__":
    run_cases(globals())
