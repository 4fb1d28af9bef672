#!/usr/bin/env python3
"""test_decoding.py BUILD_DIR [CASE...]: tests that the HTTP API shows messages with a schema id as JSON."""
import ssl
import urllib.parse

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client, Stream
from support.schemas import AVRO_ORDER, AVRO_PAYLOAD, prefixed, register_over_http
from support.wait import wait_until

ORDER = '{"order":9007199254740993,"item":"lamp"}'
HUGE = '{"n":18446744073709551617,"s":"\\u0000é"}'
SAMPLES = [  # The format, the schema, a payload and its JSON.
    ("AVRO", AVRO_ORDER, AVRO_PAYLOAD, ORDER),
    ("PROTOBUF", 'syntax = "proto3"; message M { uint64 n = 1; }', b"\0\x08" + b"\xff" * 9 + b"\1", '{"n":"18446744073709551615"}'),
    ("JSON", '{"type":"object"}', HUGE.encode(), HUGE),
]


def read_last(api, topic):
    return api("GET", f"/topics/{topic}/partitions/0/records?last=1")["records"][0]


def read_everywhere(nodes, name, message):
    """Stores the message, and yields it as each operation returns it."""
    api = nodes[0]
    api("POST", "/topics", {"name": name, "partitions": 1})
    api("PUT", f"/queues/{name}")
    with Stream(api, name) as stream:
        start = stream.next_event()["id"]
        api("POST", f"/topics/{name}/records", message)
        yield stream.take(1)[0]
    url = api("POST", f"/queues/{name}/requests", message)["url"]
    for node in nodes:
        wait_until(lambda: node.send("GET", f"/v1/queues/{name}")[0] == 200)
        yield read_last(node, name)
        yield node("GET", f"/topics/{name}/records")["records"][0]
        yield node("POST", f"/topics/{name}/search", {})["records"][0]
        yield node("GET", f"/queues/{name}/messages")["messages"][0]
        yield node("GET", f"/traces/{name}")["messages"][1]
        with Stream(node, name, last_id=start) as stream:
            yield stream.take(1)[0]
    [request] = api("POST", f"/queues/{name}/receive", {"wait_ms": 10000})["messages"]
    yield request
    [reply_to] = [header["value"] for header in request["headers"] if header["name"].endswith("reply-to")]
    api("POST", f"/queues/{urllib.parse.quote(reply_to, safe='')}/messages", message)
    reply = api("GET", url.removeprefix("/v1") + "?wait_ms=10000")["reply"]
    assert reply["value_json"] == request["value_json"]  # A reply has no key.


def test_every_operation_decodes_every_format():
    with cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        key_id = register_over_http(nodes[1], "keys", '"long"')
        for name, schema, payload, expected in SAMPLES:
            schema_id = register_over_http(nodes[1], name + "-value", schema, name)
            sent = {"key_base64": prefixed(key_id, b"\2"), "value_base64": prefixed(schema_id, payload)}
            for message in read_everywhere(nodes, name, {**sent, "headers": {"correlation-id": name}}):
                assert sent.items() <= message.items() and "value" not in message, message
                assert (message.get("key_json"), message.get("value_json")) == ("1", expected), message
                assert message["value_schema"] == {"id": schema_id, "format": name, "subject": name + "-value", "version": 1}


def check_undecodable_values_keep_their_bytes(api):
    for value, reason in [(prefixed(1, b"\2"), "$.item"), (prefixed(1, b""), "$.order"), (prefixed(99, b"x"), "no schema with this id"),
                          (prefixed(0, b"x"), None), (prefixed(2**31, b"x"), None), ("AAAAAQ==", None)]:
        api("POST", "/topics/t/records", {"value_base64": value})
        record = read_last(api, "t")
        assert record["value_base64"] == value and "value_json" not in record
        assert reason in record["value_schema"]["error"] if reason else "value_schema" not in record, record
    # The part of this value that a trace shows is valid by itself.
    number = prefixed(register_over_http(api, "anything", "{}", "JSON"), b"1" + b" " * 3000 + b"x")
    api("POST", "/topics/t/records", {"key_base64": number, "value_base64": number, "headers": {"correlation-id": "cut"}})
    [message] = api("GET", "/traces/cut")["messages"]
    for part in ("key", "value"):
        assert "only its beginning" in message[part + "_schema"]["error"] and message[part + "_bytes"] == 3007


def test_shared_schema_has_the_subject_of_the_contract():
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        assert {register_over_http(api, subject, '"long"') for subject in ("t-value", "q-value", "attached-value", "keys", "values")} == {1}
        c.tool("topic", "create", "t", "--partitions", "1", "--config", "value.schema.validation=id",
               "--config", "value.schema.subject=values", "--config", "key.schema.subject=keys")
        c.tool("queue", "create", "q", "--schema-validation", "id", "--schema-subject", "values")
        c.tool("queue", "create", "attached", "--topic", "t")
        sent = {"key_base64": prefixed(1, b"\2"), "value_base64": prefixed(1, b"\2"), "headers": {"correlation-id": "id"}}
        api("GET", "/queues/attached/messages")
        api("POST", "/topics/t/records", sent)
        api("POST", "/queues/q/messages", sent)
        messages = [read_last(api, "t"), *api("GET", "/traces/id")["messages"]]
        for queue in ("q", "attached"):
            messages += api("POST", f"/queues/{queue}/receive", {"wait_ms": 10000})["messages"]
        assert [m["value_schema"]["subject"] for m in messages] == ["values"] * 5, messages
        assert messages[0]["key_schema"]["subject"] == "keys"


def test_secure_cluster():
    with cluster("--secure", "--nodes", "1") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            admin = Client(c.addresses[0], tls, "admin:" + file.read().strip())
        assert register_over_http(admin, "shared", AVRO_ORDER) == register_over_http(admin, "t-value", AVRO_ORDER) == 1
        admin("POST", "/topics", {"name": "t", "partitions": 1})
        check_undecodable_values_keep_their_bytes(admin)
        admin("POST", "/topics/t/records", {"value_base64": prefixed(1, AVRO_PAYLOAD)})
        assert read_last(admin, "t")["value_schema"]["subject"] == "t-value"
        admin("POST", "/users", {"name": "ann", "password": "correct-horse"})
        c.tool("acl", "grant", "ann", "--topic", "t", "--operation", "read")
        ann = Client(c.addresses[0], tls, "ann:correct-horse")
        record = read_last(ann, "t")
        assert "value_json" not in record and set(record["value_schema"]) == {"id", "error"}
        c.tool("acl", "grant", "ann", "--schema", "shared", "--operation", "read")
        assert admin.send("DELETE", "/subjects/shared")[0] == 200
        record = read_last(ann, "t")
        assert (record["value_json"], record["value_schema"]["subject"]) == (ORDER, "shared")


if __name__ == "__main__":
    run_cases(globals())
