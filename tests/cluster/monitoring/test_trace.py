#!/usr/bin/env python3
"""test_trace.py BUILD_DIR [CASE...]: traces ids on real clusters, through the HTTP API and the tool."""
import contextlib
import glob
import http.server
import json
import os
import re
import select
import socket
import ssl
import subprocess
import tempfile
import threading
from unittest.mock import ANY

from support import amqp_client
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client, values
from support.wait import wait_until


def trace(api, id):
    """Waits for a complete result, because a new partition has no leader at first."""
    results = []
    wait_until(lambda: results.append(api("GET", "/traces/" + id)) or results[-1]["complete"])
    return results[-1]["messages"]


def story(api, id):
    return [(m["event"], m["name"], *(q["state"] for q in m["queues"])) for m in trace(api, id)]


def events(api, id):
    return [event["type"] for event in trace(api, id)[0]["queues"][0]["events"]]


def metric(api, name):
    return float(re.search(rf"(?m)^{name} (\S+)", api.send("GET", "/metrics")[2].decode())[1])


def receive(api, queue):
    return api("POST", f"/queues/{queue}/receive", {"wait_ms": 10000})["messages"][0]["receipt"]


def check_dead_letter_is_followed_to_its_end(c, nodes):
    api = nodes[0]
    api("PUT", "/queues/mail", {"settings": {"max-attempts": "3"}})
    api("POST", "/queues/mail/messages", {"value": "hello", "headers": {"correlation-id": "m1"}})
    assert story(api, "m1") == [("published", "mail", "ready")]
    for failures, node in enumerate(nodes):
        receipt = receive(api, "mail")
        assert trace(node, "m1")[0]["queues"] == [
            {"name": "mail", "vhost": "/", "state": "in_flight", "deliveries": failures + 1, "failures": failures, "events": ANY}]
        api("POST", "/queues/mail/settle", {"receipt": receipt, "outcome": "retry", "delay_ms": 0, "error": "no \x1b[2J"})
    died = ("published", "mail", "dead_lettered")
    wait_until(lambda: story(api, "m1") == [died, ("dead_lettered", "mail.dead", "ready")])
    api.redrive("/queues/mail.dead")
    api("POST", "/queues/mail/settle", {"receipt": receive(api, "mail")})
    wait_until(lambda: story(api, "m1") == [died, ("dead_lettered", "mail.dead", "redriven"), ("redriven", "mail", "acknowledged")])

    text = c.tool("trace", "m1")
    assert "queue mail: dead-lettered, 3 deliveries" in text and "died in mail: delivery_limit" in text, text
    assert text.count("died in") == 1 and "earlier a dead letter of mail" in text, text
    assert "error: no" in text and "\x1b" not in text, text
    assert json.loads(c.tool("trace", "m1", "--json"))["messages"] == trace(api, "m1")
    assert api("GET", "/traces/6d31?hex=true")["messages"] == trace(api, "m1")
    api("GET", "/traces/m1?hex=true", None, 400)


def check_attached_queue_shows_redrive_and_inbox(c, nodes):
    api = nodes[0]
    api("POST", "/topics", {"name": "sales", "partitions": 1})
    api("PUT", "/queues/ship", {"settings": {"topic": "sales"}})
    c.tool("produce", "sales", "-H", "correlation-id=a1", "lamp")
    api("POST", "/queues/ship/settle", {"receipt": receive(api, "ship"), "outcome": "dead"})
    wait_until(lambda: story(api, "a1") == [("published", "sales", "dead_lettered"), ("dead_lettered", "ship.dead", "ready")])
    api.redrive("/queues/ship.dead")
    receipt = receive(api, "ship")
    api("POST", "/queues/ship/messages", {"value": "desk", "headers": {"correlation-id": "a2"}})
    assert "desk" in (text := c.tool("queue", "peek", "ship", "--id", "inbox:0")) and "lamp" not in text, text
    assert story(api, "a1")[0] == ("published", "sales", "in_flight")
    api("POST", "/queues/ship/settle", {"receipt": receipt})
    wait_until(lambda: story(api, "a1")[1:] == [("dead_lettered", "ship.dead", "redriven")])
    assert [type for type in events(api, "a1") if type != "waiting"] == ["delivered", "failed", "dead_lettered", "reopened", "delivered", "acknowledged"]
    assert trace(api, "a1")[0]["queues"][0]["deliveries"] == 2
    receive(api, "ship")
    for command in "trace a2", "queue peek ship", "queue consumers ship":
        assert "inbox:0" in (text := c.tool(*command.split())), text


def check_edit_shows_the_body_that_the_worker_got(c, nodes):
    api = nodes[0]
    api("POST", "/topics", {"name": "forms", "partitions": 1})
    long = "é" * 1023 + "a€"
    for number, (is_attached, changes, shown) in enumerate([
            (True, {"value": "fixed \x1b[2J"}, {"changed": ["body"], "value": "fixed \x1b[2J"}),
            (True, {"value": long, "key": "other"}, {"changed": ["body", "key"], "value": long[:-1]}),
            (True, {"headers": {"a": "1"}}, {"changed": ["headers"]}),
            (False, {"value": ""}, {"changed": ["body"], "value": ""}),
            (False, {"value_base64": "/wA=", "key": "other"}, {"changed": ["body", "key"], "value_base64": "/wA="})]):
        name = f"edit{number}"
        api("PUT", f"/queues/{name}", {"settings": {"topic": "forms", "start": "latest"} if is_attached else {}})
        api("GET", f"/queues/{name}")
        c.tool(*(["produce", "forms"] if is_attached else ["queue", "send", name]), "--key", "k", "-H", f"correlation-id={name}", "broken")
        api("POST", f"/queues/{name}/settle", {"receipt": receive(api, name), "outcome": "dead"})
        wait_until(lambda: ("dead_lettered", f"{name}.dead", "ready") in story(api, name))
        api("POST", f"/queues/{name}.dead/edit", {"partition": 0, "offset": 0, **changes})
        api("POST", f"/queues/{name}/settle", {"receipt": receive(api, name)})
        wait_until(lambda: ("dead_lettered", f"{name}.dead", "redriven") in story(api, name))

        stories = [(q["name"], q["events"]) for m in trace(nodes[1], name) for q in m["queues"]]
        (found,) = [found for queue, found in stories if queue == name and found[-1]["type"] == "acknowledged"]
        found = [event for event in found if event["type"] not in ("reopened", "waiting")][-3:]
        assert found[0] == {"type": "edited", "time_ms": ANY, **shown} and found[1]["type"] == "delivered", stories
        text = c.tool("trace", name)
        assert "edited: " + ", ".join(shown["changed"]) in text and "redriven: edited" in text and "unknown" not in text, text
        assert ("new body: " + shown.get("value", "")[:5]).strip() in text or "body" not in shown["changed"], text
        assert "\x1b" not in text, text
        api("DELETE", f"/queues/{name}")


def check_purge_changes_only_the_history_of_its_messages(c, nodes):
    api = nodes[0]
    api("POST", "/topics", {"name": "bills", "partitions": 1})
    c.tool("produce", "bills", "-H", "correlation-id=early", "x")
    api("PUT", "/queues/pay", {"settings": {"topic": "bills", "start": "latest"}})
    api("POST", "/queues/pay/receive", {"wait_ms": 100})
    c.tool("produce", "bills", "-H", "correlation-id=paid", "x")
    api("POST", "/queues/pay/settle", {"receipt": receive(api, "pay")})
    c.tool("produce", "bills", "-H", "correlation-id=unpaid", "x")
    c.tool("queue", "purge", "pay", "--yes")
    assert [story(api, id)[0][2] for id in ("early", "paid", "unpaid")] == ["skipped", "acknowledged", "removed"]
    assert trace(api, "unpaid")[0]["queues"][0]["events"] == [{"type": "removed", "time_ms": ANY, "reason": "purge", "user": ANY}]

    api("PUT", "/queues/later", {})
    for id, delay_ms in ("waits", 3600000), ("soon", 1):
        api("POST", "/queues/later/messages", {"value": "x", "delay_ms": delay_ms, "headers": {"correlation-id": id}})
    api("POST", "/queues/later/settle", {"receipt": receive(api, "later")})
    c.tool("queue", "purge", "later", "--yes")
    assert [events(api, id) for id in ("waits", "soon")] == [["removed"], ["delivered", "acknowledged"]]


def check_topic_shows_groups_and_attached_queues(c, nodes):
    api, id = nodes[1], "4bf92f3577b34da6a3ce929d0e0e4736"
    api("POST", "/topics", {"name": "orders", "partitions": 1})
    api("PUT", "/queues/eu", {"settings": {"topic": "orders", "filter": "key = 'eu'"}})
    c.tool("produce", "orders", "--key", "eu", "-z", "zstd", "-H", f"traceparent=00-{id}-00f067aa0ba902b7-01", "€" * 1000)
    c.tool("group", "reset", "billing", "--topic", "orders", "--to", "end")
    c.tool("produce", "orders", "-H", f"X-Correlation-ID={id}", "second")
    c.tool("produce", "orders", "-H", f"other={id}", "-H", f"correlation-id={id}0", "unrelated")
    for node in nodes:
        first, second = trace(node, id)
        assert (first["kind"], first["value"], first["value_bytes"]) == ("topic", "€" * 682, 3000)
        assert [m["groups"] for m in (first, second)] == [[{"name": "billing", "passed": p}] for p in (True, False)]
        assert [m["queues"][0]["state"] for m in (first, second)] == ["ready", "filtered"]


def check_transient_queue_is_searched_unless_exclusive(c, nodes):
    with open(c.directory + "/cluster.json") as file:
        port = json.load(file)["nodes"][2]["amqp_port"]
    with contextlib.closing(amqp_client.Client(port)) as client:
        for queue, flags in ("exclusive", b"\x04"), ("auto-delete", b"\x08"):
            client.call(amqp_client.DECLARE, b"\0\0" + amqp_client.short(queue) + flags + amqp_client.table({}), amqp_client.DECLARE_OK)
            client.publish(amqp_client.message(queue, b"body", {"x-request-id": "r"}), 1)
        wait_until(lambda: story(nodes[0], "r") == [("published", "auto-delete", "ready")])


def check_result_is_limited(c, nodes):
    c.tool("produce", "orders", "-H", "correlation-id=many", input="x\n" * 1000)
    assert len({m["offset"] for m in trace(nodes[0], "many")}) == 1000
    c.tool("produce", "orders", "-H", "correlation-id=many", "x")
    result = nodes[0]("GET", "/traces/many")
    assert len(result["messages"]) == 1000 and "more messages" in result["problems"][0]
    nodes[0]("GET", "/traces/" + "x" * 256, status=400)


def check_dead_node_gives_partial_result(c, nodes):
    c.tool("topic", "create", "single", "--assignment", "1/3")
    for partition in range(2):
        nodes[0]("POST", "/topics/single/records", {"partition": partition, "headers": {"correlation-id": "s"}})
    assert len(trace(nodes[0], "s")) == 2
    c.local("kill", "3")
    result = nodes[0]("GET", "/traces/s")
    assert not result["complete"] and [m["partition"] for m in result["messages"]] == [0], result
    tool = c.run_tool("trace", "s")
    assert tool.returncode == 1 and "topic single" in tool.stdout and "incomplete" in tool.stderr, tool


def test_three_nodes():
    with cluster(STABLE_LEADERS) as c:
        nodes = [Client(address) for address in c.addresses]
        for check in (check_dead_letter_is_followed_to_its_end, check_topic_shows_groups_and_attached_queues,
                      check_attached_queue_shows_redrive_and_inbox, check_purge_changes_only_the_history_of_its_messages,
                      check_edit_shows_the_body_that_the_worker_got, check_transient_queue_is_searched_unless_exclusive,
                      check_result_is_limited,
                      check_dead_node_gives_partial_result):
            check(c, nodes)


def test_history_outlasts_its_message_and_each_node():
    with cluster() as c:
        api = Client(c.addresses[0])
        api("PUT", "/queues/q", {})
        api("POST", "/queues/q/messages", {"value": "secret", "headers": {"correlation-id": "h"}})
        api("POST", "/queues/q/settle", {"receipt": receive(api, "q"), "outcome": "retry", "delay_ms": 50, "error": "busy"})
        api("POST", "/queues/q/settle", {"receipt": receive(api, "q")})
        c.tool("queue", "send", "q", input=("x" * 100000 + "\n") * 200)  # A queue deletes only whole segments.
        c.tool("queue", "purge", "q", "--yes")
        wait_until(lambda: not trace(api, "h")[0]["stored"])
        expected = trace(api, "h")
        assert events(api, "h") == ["delivered", "failed", "waiting", "delivered", "acknowledged"]
        assert "failed: busy" in (text := c.tool("trace", "h")) and "secret" not in text, text
        for dead in 1, 2, 3:
            c.local("kill", str(dead))
            assert Client(c.addresses[dead % 3])("GET", "/traces/h")["messages"] == expected
            c.local("restart", str(dead))
            trace(Client(c.addresses[dead - 1]), "h")
        api("DELETE", "/queues/q")
        assert trace(api, "h") == []


def test_expired_history_is_unknown():
    with cluster("--nodes", "1", "--node-option=--message-history-retention=1s") as c:
        api = Client(c.addresses[0])
        api("POST", "/topics", {"name": "t", "partitions": 1})
        api("PUT", "/queues/q", {"settings": {"topic": "t"}})
        c.tool("produce", "t", "-H", "correlation-id=old", "x")
        api("POST", "/queues/q/settle", {"receipt": receive(api, "q")})
        wait_until(lambda: story(api, "old") == [("published", "t", "unknown")])


def test_index_is_built_in_background_and_rebuilt():
    def bytes_read_by_trace():
        before = metric(api, "flotilla_trace_read_bytes_total")
        assert values(trace(api, "needle")) == ["found"]
        return metric(api, "flotilla_trace_read_bytes_total") - before

    with cluster("--nodes", "1") as c:
        api, hay = Client(c.addresses[0]), ("x" * 1000 + "\n") * 20000
        api("POST", "/topics", {"name": "t", "partitions": 1, "settings": {"segment.bytes": "8000000"}})
        for id, lines in ("hay", hay), ("needle", "found\n"), ("hay", hay):
            c.tool("produce", "t", "-H", f"correlation-id={id}", input=lines)
        wait_until(lambda: metric(api, "flotilla_trace_index_backlog_bytes") == 0)
        assert bytes_read_by_trace() < len(hay) / 4

        c.local("kill", "1")
        files = glob.glob(c.directory + "/**/*.trace", recursive=True)
        c.tool("log", "verify", os.path.dirname(files[0]))
        for path in files:
            os.truncate(path, 10)
        c.local("restart", "1")
        bytes_read_by_trace()
        assert bytes_read_by_trace() < len(hay) / 4


def test_traces_are_limited_and_end_with_their_connection():
    def start():
        connection = socket.create_connection(tuple(api.address.split(":")))
        connection.sendall(f"GET /v1/traces/x?timeout_ms=60000 HTTP/1.1\r\nHost: {api.address}\r\n\r\n".encode())
        return connection

    with cluster() as c:
        api = Client(c.addresses[0])
        c.tool("topic", "create", "t", "--assignment", "1/3")
        api("POST", "/topics/t/records", {"partition": 1})
        c.local("pause", "3")
        connections = [start() for _ in range(5)]
        assert b" 429 " in select.select(connections, [], [], 30)[0][0].recv(100)
        for connection in connections:
            connection.close()
        wait_until(lambda: metric(api, "flotilla_traces_incomplete_total") == 4)
        c.local("resume", "3")
        assert trace(api, "x") == []


def test_only_readable_messages_are_shown():
    def visible():
        return [(m["kind"], m["name"], m["value"], [x["name"] for x in m["groups"] + m["queues"]]) for m in trace(ann, "id")]

    with cluster("--secure") as c:
        c.tool("topic", "create", "t", "--assignment", "2")
        c.tool("queue", "create", "eu", "--topic", "t", "--filter", "key = 'eu'")
        c.tool("queue", "create", "all", "--topic", "t")
        c.tool("queue", "create", "own")
        c.tool("queue", "send", "own", "-H", "correlation-id=id", input="secret\n")
        c.tool("produce", "t", "-K", ":", "-H", "correlation-id=id", input="eu:a\nus:b\n")
        for group in "g", "hidden":
            c.tool("group", "reset", group, "--topic", "t", "--to", "end")
        password = os.urandom(12).hex()
        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(password)
        c.tool("user", "create", "ann", "--new-password-file", c.directory + "/password")
        c.tool("acl", "grant", "ann", "--group", "g", "--operation", "describe")
        c.tool("acl", "grant", "ann", "--topic", "t", "--operation", "write")
        ann = Client(c.addresses[0], ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"]), "ann:" + password)
        assert visible() == []
        c.tool("acl", "grant", "ann", "--queue", "eu", "--operation", "read")
        wait_until(lambda: visible() == [("queue", "eu", "a", ["eu"])])
        c.tool("acl", "grant", "ann", "--topic", "t", "--operation", "read")
        wait_until(lambda: visible() == [("topic", "t", value, ["g", "eu"]) for value in "ab"])

        for queue in "own", "eu":
            c.tool("queue", "receive", queue, "--count", "1")
        delivery = trace(ann, "id")[0]["queues"][0]["events"][0]
        assert delivery == {"type": "delivered", "time_ms": ANY, "delivery": 1}, "another user's client is named"
        c.tool("queue", "purge", "own", "--yes")
        assert "own" not in json.dumps(trace(ann, "id")) and "queue own: acknowledged" in c.tool("trace", "id")


def protobuf_fields(data):
    """Returns the values of each field number. Numbers of a fixed size stay bytes."""
    def varint():
        nonlocal data
        size = next(i for i, byte in enumerate(data, 1) if byte < 128)
        value, data = sum((byte & 127) << 7 * i for i, byte in enumerate(data[:size])), data[size:]
        return value

    fields = {}
    while data:
        number, wire_type = divmod(varint(), 8)
        if wire_type == 0:
            value = varint()
        else:
            size = varint() if wire_type == 2 else {1: 8, 5: 4}[wire_type]
            value, data = data[:size], data[size:]
        fields.setdefault(number, []).append(value)
    return fields


class Collector(http.server.BaseHTTPRequestHandler):
    """Keeps (trace id, parent, name, error, outcome) of each span, and claims to reject one of the first request."""
    spans = []

    def do_POST(self):
        request = protobuf_fields(self.rfile.read(int(self.headers["content-length"])))
        assert (self.path, self.headers["x-key"], self.headers["content-type"]) == ("/v1/traces", "k", "application/x-protobuf")
        response = b"" if self.spans else b"\x0a\x02\x08\x01"
        for span in map(protobuf_fields, protobuf_fields(protobuf_fields(request[1][0])[2][0])[2]):
            attributes = {a[1][0]: protobuf_fields(a[2][0]).get(1, [b""])[0] for a in map(protobuf_fields, span[9])}
            error = protobuf_fields(span.get(15, [b""])[0]).get(2, [b""])[0]
            self.spans.append((span[1][0].hex(), span[4][0].hex(), span[5][0].decode(), error.decode(),
                               attributes.get(b"messaging.flotilla.outcome", b"").decode()))
        self.send_response(200)
        self.send_header("content-length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)

    def log_message(self, *_):
        pass


def test_spans_are_exported_without_a_history():
    sampled, unsampled, expiring, parent = "1" * 32, "2" * 32, "3" * 16, "4" * 16

    def spans(trace_id, *ignored):
        return [span[2:] for span in Collector.spans if span[:2] == (trace_id, parent) and span[2] not in ignored]

    collector = http.server.HTTPServer(("127.0.0.1", 0), Collector)
    threading.Thread(target=collector.serve_forever, daemon=True).start()
    with tempfile.NamedTemporaryFile("w") as headers:
        print("X-Key: k", file=headers, flush=True)
        with cluster("--nodes", "1", f"--node-option=--otlp-endpoint=http://127.0.0.1:{collector.server_port}/",
                     f"--node-option=--otlp-headers-file={headers.name}", "--node-option=--message-history-bytes=0") as c:
            api = Client(c.addresses[0])
            api("PUT", "/queues/q", {"settings": {"max-attempts": "2"}})
            api("POST", "/queues/q/messages", {"value": "a", "headers": {"traceparent": f"00-{unsampled}-{parent}-00"}})
            api("POST", "/queues/q/settle", {"receipt": receive(api, "q")})
            api("POST", "/queues/q/messages", {"value": "b", "headers": {"traceparent": f"00-{sampled}-{parent}-01"}})
            for error in "one", "two":
                api("POST", "/queues/q/settle", {"receipt": receive(api, "q"), "outcome": "retry", "delay_ms": 50, "error": error})
            wait_until(lambda: story(api, sampled)[-1] == ("dead_lettered", "q.dead", "ready"))
            api.redrive("/queues/q.dead")
            api("POST", "/queues/q/settle", {"receipt": receive(api, "q")})
            wait_until(lambda: len(spans(sampled, "wait q")) == 7)
            assert spans(sampled)[0] == ("wait q", "", "")
            assert sorted(spans(sampled, "wait q")) == [
                ("backoff q", "", ""), ("dead_letter q", "", "dead_lettered"), ("deliver q", "", "acknowledged"),
                ("deliver q", "one", "failed"), ("deliver q", "two", "failed"), ("redrive q.dead", "", "redriven"),
                ("wait q.dead", "", "")], Collector.spans

            api("PUT", "/queues/brief", {"settings": {"ttl": "100ms", "dead-letter": "drop"}})
            api("POST", "/queues/brief/messages", {"value": "c", "headers": {"b3": f"{expiring}-{parent}-1"}})
            wait_until(lambda: spans("0" * 16 + expiring) == [("wait brief", "", "removed")])
            wait_until(lambda: metric(api, "flotilla_spans_exported_total") == len(Collector.spans) - 1)
            assert spans(unsampled) == [] and metric(api, "flotilla_spans_dropped_total") == 1


def test_unusable_collector_settings_are_rejected():
    with tempfile.TemporaryDirectory() as directory:
        for expected, *options in [("must begin with http", "--otlp-endpoint", "jaeger:4318"),
                                   ("takes no user", "--otlp-endpoint", "https://ann:secret@jaeger"),
                                   ("no effect without otlp-endpoint", "--otlp-headers-file", __file__),
                                   ("NAME: VALUE", "--otlp-endpoint", "http://jaeger", "--otlp-headers-file", "/etc/hostname")]:
            result = subprocess.run(["flotillad", "--data-dir", directory, "--peer-port", "0", *options],
                                    capture_output=True, text=True, timeout=60)
            assert result.returncode != 0 and expected in result.stderr, result.stderr


if __name__ == "__main__":
    run_cases(globals())
