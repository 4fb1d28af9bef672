#!/usr/bin/env python3
"""test_encoded_messages.py BUILD_DIR: tests how the tool and its pipes encode, decode and translate messages."""
import base64
import itertools
import json
import os
import pathlib
import subprocess

from cluster.cli.pipes import TIMEOUT_S, Process, read
from support.cases import run_cases
from support.cluster import cluster
from support.schemas import LONG, SCHEMAS, line, register
from support.wait import wait_until

# Avro has the id 1.
GOOD, TRUNCATED, UNKNOWN = b"\0\0\0\0\1\x80\1\2a", b"\0\0\0\0\1\2\x08a", b"\0\0\0\1\0x"


def on_terminal(c, *arguments):
    screen, terminal = os.openpty()
    with open(screen, "rb", buffering=0) as reader, open(terminal, "wb") as writer:
        subprocess.run(["flotilla", *arguments], env=c.environment, stdout=writer, check=True, timeout=TIMEOUT_S)
        return reader.readline()


def create(c, *topics):
    for topic in topics:
        c.tool("topic", "create", topic, "--partitions", "1")


def records(*values):
    return "".join(json.dumps({"value_base64": base64.b64encode(value).decode()}) + "\n" for value in values)


def bytes_of(item, name="value"):
    return item[name].encode() if name in item else base64.b64decode(item[name + "_base64"])


def decoded(c, topic):
    return [record["value"] for record in read(c, topic, "--decode")]


def peek(c, queue):
    return json.loads(c.tool("queue", "peek", queue, "--json"))["messages"]


def dead_letters(c, name):
    return [{**letter, "error": next(h["value"] for h in letter["headers"] if h["name"] == "flotilla-dead-error")} for letter in peek(c, name + ".dead")]


def pipe(c, name, source, steps, to=""):
    """Returns the command for a pipe that writes to the topic `name`. The steps are on line 3."""
    path = pathlib.Path(c.directory, "pipe.yaml")
    path.write_text(f"name: {name}\nfrom: {{topic: {source}}}\nsteps: [{steps}]\nto: {{topic: {name}, {to}}}\n")
    return "pipe", "-f", path, "--exit-at-end"


def check_produce(c):
    create(c, "keyed")
    produce = "produce", "keyed", "--schema", "avro:1", "--key-schema", "protobuf", "--key-message-type", "Sum", "-K", "|", "--null", "-"
    lines = f'{{"total":7}}|{line(LONG)}\n-\n{line(1, 5)}\n{line(2)}\n'
    assert "line 3 has an invalid value: $.sku" in c.tool_text(*produce, input=lines, status=1)
    assert "invalid key: $.total" in c.tool_text(*produce, '{"total":[]}|-', status=1)
    assert [(r["key"], r["value"]) for r in read(c, "keyed", "--decode")] == [('{"total":7}', line(LONG)), (None, None)]
    assert "version" in c.tool_text("produce", "keyed", "--schema", "avro:2", status=1)
    assert "only a Protobuf" in c.tool_text("produce", "keyed", "--schema", "avro", "--message-type", "Line", status=1)
    assert "needs --schema" in c.tool_text("produce", "keyed", "--message-type", "Line", status=2)


def check_bytes_survive_translation(c):
    register(c, "blob-avro", "avro", '{"type": "record", "name": "Blob", "fields": [{"name": "data", "type": "bytes"}]}')
    register(c, "blob-protobuf", "protobuf", 'syntax = "proto3"; message Blob { bytes data = 1; }')
    create(c, "blobs", "blob-avro", "blob-protobuf")
    data = bytes(range(256))
    c.tool("produce", "blobs", "--schema", "blob-protobuf", json.dumps({"data": base64.b64encode(data).decode()}))
    for source, target in ("blobs", "blob-avro"), ("blob-avro", "blob-protobuf"):
        c.tool_text(*pipe(c, target, source, f"{{translate: {{schema: {target}}}}}"))
        assert [bytes_of(record)[-len(data):] for record in read(c, target)] == [data]


def check_consume(c):
    create(c, "mixed")
    values = [GOOD, TRUNCATED, UNKNOWN, line(2).encode()]
    c.tool("produce", "mixed", "--from-json", input=records(*values))
    assert c.tool_text("consume", "mixed", "-e").encode("latin-1").split() == list(map(bytes_of, read(c, "mixed"))) == values
    assert list(map(bytes_of, read(c, "mixed", "--decode"))) == [line(64).encode(), *values[1:]]
    assert "mixed/0/1: $.sku" in c.tool_text("consume", "mixed", "-e", "--decode")
    assert on_terminal(c, "consume", "mixed", "-e", "-c1").strip() == line(64).encode()
    assert on_terminal(c, "consume", "mixed", "-e", "-c1", "--raw").strip() == GOOD


def check_more_ids_than_the_cache_holds(c):
    create(c, "many")
    c.tool("produce", "many", "--from-json", input=records(GOOD, *(number.to_bytes(5, "big") for number in range(1000, 1300)), GOOD))
    output = c.tool_text("consume", "many", "-e", "--decode")
    assert output.count(line(64)) == 2 and output.count("cannot decode") == 10


def check_queues(c):
    c.tool("queue", "create", "jobs")
    send = "queue", "send", "jobs", "--schema", "avro", "--key-schema", "json", "--key", "{ }"
    assert "line 2 is invalid: $.sku" in c.tool_text(*send, input=f"{line(64)}\n{line(1, 5)}\n", status=1)
    assert "message 1 is invalid" in c.tool_text(*send, "--file", "-", status=1)
    message, = peek(c, "jobs")
    assert (bytes_of(message, "key"), bytes_of(message, "value")) == (b"\0\0\0\0\3{}", GOOD)
    assert line(64) in c.tool("queue", "peek", "jobs", "--decode")
    assert c.tool("queue", "receive", "jobs", "--decode", "--outcome", "reject") == line(64) + "\n"
    wait_until(lambda: line(64) in c.tool("queue", "dead", "show", "jobs", "--decode"))
    with Process(c.environment, "reply", "jobs", "--", "cat"):
        assert c.tool("request", "jobs", '{"sku": "a", "id": 3}', "--schema", "avro", "--decode") == line(3)


def check_long_integers_are_never_rounded(c):
    def dry_run(steps):
        return c.tool_text(*pipe(c, "dry", "mixed", steps), "--dry-run", input=line(LONG))

    for first, (number, second) in itertools.product(SCHEMAS, enumerate(SCHEMAS, 1)):
        output = dry_run(f"translate: {{schema: {first}}}, filter: .sku, translate: {{schema: {second}}}")
        assert f"value (schema id {number})" in output and str(LONG) in output, output
    output = dry_run("translate: {schema: avro}, transform: '.sku = \"b\"'")
    assert line(LONG, "b") in output, output
    assert line(LONG, "b") in dry_run("translate: {schema: protobuf}, transform: '.sku = \"b\"', translate: {schema: avro}")


def check_mistakes_end_a_pipe_before_it_reads(c):
    create(c, "wrong")
    for translation, options in itertools.product(("schema: Absent", "schema: protobuf, message-type: Absent"), ([], ["--dry-run"])):
        output = c.tool_text(*pipe(c, "wrong", "mixed", f"aggregate: {{}}, translate: {{{translation}}}"), *options, status=1)
        assert "pipe.yaml:3: " in output and "Absent" in output, output
    assert "pipe.wrong" not in c.tool("group", "list")


def check_routes_and_dead_letters(c):
    create(c, "routed", "large", "plain")
    c.tool("produce", "mixed", "--null", "-", line(3, 5), "-")
    c.tool_text(*pipe(c, "routed", "mixed", "route: [{when: .id > 9, topic: large}]", "translate: {schema: protobuf}"))
    assert list(map(bytes_of, read(c, "large"))) == [GOOD] and decoded(c, "routed") == [line("2"), None]
    dead = dead_letters(c, "routed")
    assert [bytes_of(letter, "value") for letter in dead] == [TRUNCATED, UNKNOWN, line(3, 5).encode()]
    assert all(text in letter["error"] for text, letter in zip(("$.sku", "256", "line 4: $.sku"), dead)), dead
    c.tool_text(*pipe(c, "plain", "large", "route: [{when: .id, topic: plain, translate: json}]"))
    assert c.tool("consume", "plain", "-e") == line(64) + "\n"


def check_aggregate(c):
    create(c, "parts", "sums")
    c.tool("produce", "parts", "--key", "k", "--schema", "avro", line(1), line(2))
    c.tool_text(*pipe(c, "sums", "parts", "aggregate: {count: 2}, split: '{total: ([.parts[].id] | add, max)}', "
                                     "translate: {schema: protobuf, message-type: Sum}"))
    assert decoded(c, "sums") == ['{"total":3}', '{"total":2}']


def check_unreadable_schema_makes_no_dead_letter(c):
    create(c, "denied")
    user = dict(c.environment, FLOTILLA_USER="piper", FLOTILLA_PASSWORD_FILE=f"{c.directory}/piper.password")
    c.tool("user", "create", "piper", "--generate", "--new-password-file", user["FLOTILLA_PASSWORD_FILE"])
    c.tool("acl", "grant", "piper", "--operation", "all", "--topic", "*", "--queue", "*", "--group", "*", "--transactional-id", "*")
    command = pipe(c, "denied", "parts", "translate: json")
    assert "schema id 1" in c.tool_text(*command, environment=user, status=1)
    assert "cannot decode" in c.tool_text("consume", "parts", "-e", "--decode", environment=user)
    c.tool("acl", "grant", "piper", "--operation", "read", "--schema", "avro")
    c.tool_text(*command, environment=user)
    assert decoded(c, "denied") == [line(1), line(2)] and not dead_letters(c, "denied")

    offline = *command, "--dry-run", "--from-json", "--bootstrap", "127.0.0.1:1", "--timeout", "100ms"
    assert "dead letter" not in c.tool_text(*offline, input=records(GOOD), status=1)
    assert c.tool_text(*offline, input=records(b"1")) == "line 1 -> topic denied\n  value: 1\n"


def check_violated_contracts_make_dead_letters(c):
    create(c, "loose")
    register(c, "strict-value", "json", SCHEMAS["json"])
    c.tool("topic", "create", "strict", "--partitions", "1", "--config", "value.schema.validation=payload")
    c.tool("queue", "create", "strict", "--schema-validation", "payload")
    c.tool("produce", "loose", line(1), line(2, 5), line(3), line(11), line(12, 5), line(13))
    c.tool_text(*pipe(c, "strict", "loose", "route: [{when: .id > 9, queue: strict}]"))
    assert decoded(c, "strict") == [line(1), line(3)]
    assert {message["value"] for message in peek(c, "strict")} == {line(11), line(13)}
    dead = dead_letters(c, "strict")
    assert [(letter["value"], "$.sku" in letter["error"]) for letter in dead] == [(line(2, 5), True), (line(12, 5), True)], dead


def test_encoded_messages():
    """The checks share a node, and run in order."""
    with cluster("--nodes", "1", "--secure") as c:
        for kind, text in SCHEMAS.items():
            register(c, kind, kind, text)
        for name, check in globals().items():
            if name.startswith("check_"):
                print(name, flush=True)
                check(c)


if __name__ == "__main__":
    run_cases(globals())
