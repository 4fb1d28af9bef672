#!/usr/bin/env python3
"""test_filters.py BUILD_DIR [CASE...]: tests that every interface with a filter decodes values, and reports those that it cannot."""

import base64
import json
import ssl
import urllib.parse

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client, Stream, pages
from support.schemas import SCHEMAS, line, prefixed, register, register_over_http
from support.wait import wait_until

FILTER = "body.id > 1000"
QUERY = "filter=" + urllib.parse.quote(FILTER)


def create(api, name, **settings):
    """Creates a topic with two queues, of which only the first has the filter."""
    api("POST", "/topics", {"name": name, "partitions": 1})
    api("PUT", f"/queues/{name}", {"settings": {"topic": name, "filter": FILTER, **settings}})
    api("PUT", f"/queues/{name}-all", {"settings": {"topic": name}})


def offsets(text):
    return [json.loads(item)["offset"] for item in text.splitlines()]


def receive(c, queue, count, *options):
    """Returns the offsets of the messages."""
    text = c.tool("queue", "receive", queue, "--count", str(count), "--timeout", "20s", "--json", *options)
    return [int(json.loads(item)["id"].split(":")[1]) for item in text.splitlines()]


def dead_letters(api, queue, count):
    """Returns the reason and the error of each."""
    wait_until(lambda: api("GET", f"/queues/{queue}")["dead_lettered"] == count)
    letters = [{h["name"]: h["value"] for h in m["headers"]} for m in pages(api, f"/queues/{queue}.dead/messages", "messages", order="partition")]
    return [(letter["flotilla-dead-reason"], letter["flotilla-dead-error"]) for letter in letters]


def check_every_interface_decodes_every_format(c, api):
    for kind, schema in SCHEMAS.items():
        register(c, kind + "-value", kind, schema)
        create(api, kind)
        c.tool("produce", kind, "--schema", kind + "-value", "--compression", "zstd", line(20), line(5000), line(999), line(2**62 + 1))
        for path, member in (f"/topics/{kind}/records", "records"), (f"/queues/{kind}-all/messages", "messages"):
            assert [r["offset"] for r in pages(api, path, member, filter=FILTER, order="oldest")] == [1, 3], path
        for source, name in ("topics", kind), ("queues", kind + "-all"):
            with Stream(api, name, "from=start&" + QUERY, kind=source) as stream:
                assert [r["offset"] for r in stream.take(2)] == [1, 3]
        assert offsets(c.tool("consume", kind, "-e", "--json", "--filter", FILTER)) == [1, 3]
        assert receive(c, kind, 2) == [1, 3]
        assert receive(c, kind + "-all", 1, "--filter", f"body.id = {2**62 + 1} AND body.sku = 'a'") == [3]
        assert api("POST", f"/queues/{kind}-all/discard", {"filter": FILTER}) == {"count": 1}


def check_unions_enums_defaults_and_large_values(c, api):
    fields = [{"name": "id", "type": ["null", "long"]}, {"name": "tier", "type": {"type": "enum", "name": "Tier", "symbols": ["BASIC", "GOLD"]}},
              {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}}, {"name": "note", "type": "string"}]
    register(c, "rich-value", "avro", json.dumps({"type": "record", "name": "Rich", "fields": fields}))
    register(c, "sparse", "protobuf", 'syntax = "proto3"; message S { int64 id = 1; bool is_gift = 2; }')
    create(api, "rich", filter="body.id > 1000 AND (body.tier = 'GOLD' AND body.price > 9.5 OR body.is_gift = FALSE)")
    rows = (5000, "GOLD", "10.00", ""), (None, "GOLD", "10.00", ""), (5000, "BASIC", "10.00", ""), (5000, "GOLD", "9.00", ""), (5000, "GOLD", "10.00", "x" * 300_000)
    c.tool("produce", "rich", "--schema", "rich-value", input="".join(json.dumps(dict(zip(("id", "tier", "price", "note"), row))) + "\n" for row in rows))
    c.tool("produce", "rich", "--schema", "sparse", '{"id": 5000, "is_gift": true}', '{"id": 5000}')
    assert receive(c, "rich", 3) == [0, 4, 6]


def check_undecodable_records_are_reported_and_can_be_redriven(c, api):
    schema_id = register_over_http(api, "bad-value", SCHEMAS["avro"])
    create(api, "bad")
    records = [{"value_base64": prefixed(schema_id, b"\x80")}, {"value": "text"}, {"value_base64": prefixed(999_999, b"\2")},
               {"value": '{"id": 5', "headers": {"content-type": "application/json"}}, {"value": line(5000)}]
    for record in records:
        api("POST", "/topics/bad/records", record)
    letters = dead_letters(api, "bad", 3)
    for (reason, error), cause in zip(letters, ("do not match their schema", "schema id 999999", "not valid JSON"), strict=True):
        assert reason == "undecodable" and cause in error, letters
    assert receive(c, "bad", 1) == [4]

    for path in "/topics/bad/records", "/queues/bad-all/messages":
        assert "offset 0 of partition 0" in api("GET", f"{path}?order=oldest&{QUERY}")["warning"]
    with Stream(api, "bad", "from=start&" + QUERY) as stream:
        assert stream.take(1)[0]["offset"] == 4 and "cannot decode" in stream.next_data("warning")["detail"]
    counted = api("POST", "/queues/bad-all/count", {"filter": FILTER})
    assert counted["count"] == 1 and "cannot decode" in counted["warning"]
    assert "cannot decode" in api("POST", "/queues/bad-all/discard", {"filter": "body.id = 1"})["warning"]
    assert c.tool_text("consume", "bad", "-e", "--filter", FILTER).count("cannot decode") == 3
    assert receive(c, "bad-all", 1, "--filter", FILTER) == [4]
    assert dead_letters(api, "bad-all", 3) == letters

    c.tool("queue", "dead", "redrive", "bad", "--reason", "undecodable")
    assert sorted(receive(c, "bad", 3)) == [0, 2, 3]


def check_deleted_schema_is_no_coincidence(c, api):
    schema_id = register_over_http(api, "gone", '"long"')
    for query in "", "?permanent=true":
        assert api.send("DELETE", "/subjects/gone" + query)[0] == 200
    create(api, "gone")
    api("POST", "/topics/gone/records", {"value_base64": prefixed(schema_id, b"\2")})
    assert "deleted" in dead_letters(api, "gone", 1)[0][1]


def check_mixed_topic_without_schemas_has_no_dead_letters(c, api):
    create(api, "mixed")
    for value in b"text", b"\0\1\2\3\4\5", bytes(8), b"{", line(5000).encode():
        api("POST", "/topics/mixed/records", {"value_base64": base64.b64encode(value).decode()})
    assert receive(c, "mixed", 1) == [4]
    queue = api("GET", "/queues/mixed")
    assert queue["dead_lettered"] == queue["moving"] == 0
    assert "warning" not in api("GET", "/topics/mixed/records?" + QUERY)


def test_filters_see_what_the_user_sees():
    with cluster("--nodes", "3") as c:
        for check in [value for name, value in globals().items() if name.startswith("check_")]:
            print(check.__name__, flush=True)
            check(c, Client(c.addresses[1]))


def test_filters_decode_only_with_the_right_to_the_schema():
    with cluster("--nodes", "1", "--secure") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            admin = Client(c.addresses[0], tls, "admin:" + file.read().strip())
        register(c, "secret", "avro", SCHEMAS["avro"])
        create(admin, "t")
        admin("POST", "/users", {"name": "ann", "password": "correct-horse"})
        c.tool("acl", "grant", "ann", "--topic", "t", "--queue", "t-all", "--queue", "ann", "--queue", "ann.dead", "--operation", "all")
        ann = Client(c.addresses[0], tls, "ann:correct-horse")
        ann("PUT", "/queues/ann", {"settings": {"topic": "t", "filter": FILTER}})
        c.tool("produce", "t", "--schema", "secret", line(5000))
        assert "lacks the right" in dead_letters(admin, "ann", 1)[0][1]
        searches = ("/topics/t/records?" + QUERY, "records"), ("/queues/t-all/messages?" + QUERY, "messages")
        for path, member in searches:
            assert ann("GET", path)[member] == [] and "lacks the right" in ann("GET", path)["warning"]
        c.tool("acl", "grant", "ann", "--schema", "secret", "--operation", "read")
        for path, member in searches:
            assert len(ann("GET", path)[member]) == 1 and "warning" not in ann("GET", path)
        c.tool("produce", "t", "--schema", "secret", line(6000))
        assert receive(c, "ann", 1) == [1]


if __name__ == "__main__":
    run_cases(globals())
