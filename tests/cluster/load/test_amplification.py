#!/usr/bin/env python3
"""Sends small inputs that expand to much memory, and checks the peak memory of a real node.

Usage: test_amplification.py BUILD [TEST...]"""
import concurrent.futures
import contextlib
import gzip
import http.client
import json
import pathlib
import re
import socket
import struct
import subprocess
import sys
import tempfile
import time

from support import amqp_client as amqp
from support.wait import waiter

MIB = 1 << 20
BUDGET = 256 * MIB
PRODUCE, LIST_OFFSETS, JOIN_GROUP, SYNC_GROUP, DESCRIBE_GROUPS, DESCRIBE_CONFIGS = 0, 2, 11, 14, 15, 32
MESSAGE_TOO_LARGE, INVALID_RECORD = 10, 87
FLOTILLA = f"{sys.argv[1]}/flotilla"
CRC_TABLE = list(range(256))
for _ in range(8):
    CRC_TABLE = [entry >> 1 ^ (0x82F63B78 if entry & 1 else 0) for entry in CRC_TABLE]


def zigzag(number):
    number = 2 * number if number >= 0 else -2 * number - 1
    groups = [number >> shift & 0x7F for shift in range(0, max(number.bit_length(), 1), 7)]
    return bytes([group | 0x80 for group in groups[:-1]] + groups[-1:])


def text(value):
    return struct.pack(">h", len(value)) + value.encode()


def array(items):
    return struct.pack(">i", len(items)) + b"".join(items)


def batch(values, empty_headers=0):
    """Returns a gzip batch. Each record has its index as its key, and is a millisecond later than the previous one."""
    def record(i, value):
        fields = (b"\0" + zigzag(i) * 2 + zigzag(4) + struct.pack(">i", i) + zigzag(len(value)) + value
                  + zigzag(empty_headers) + bytes(2 * empty_headers))
        return zigzag(len(fields)) + fields
    last, now_ms, crc = len(values) - 1, time.time_ns() // 1000000, 0xFFFFFFFF
    checked = (struct.pack(">hiqqqhii", 1, last, now_ms, now_ms + last, -1, -1, -1, len(values))
               + gzip.compress(b"".join(record(i, value) for i, value in enumerate(values))))
    for byte in checked:
        crc = CRC_TABLE[(crc ^ byte) & 0xFF] ^ crc >> 8
    return bytes(8) + amqp.long(struct.pack(">ibI", -1, 2, crc ^ 0xFFFFFFFF) + checked)


def concurrently(count, action):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(action, range(count)))


wait_until = waiter(timeout_s=15)


class Node:
    def __init__(self, directory, cleanup):
        self.ports = json.loads((directory / "cluster.json").read_text())["nodes"][0]
        self.process = pathlib.Path("/proc", (directory / "node-1/pid").read_text().split()[0])
        self.cleanup = cleanup

    def send(self, protocol, data):
        """Returns a new connection, which stays open until the test ends."""
        connection = self.cleanup.enter_context(socket.socket())
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
        connection.settimeout(amqp.TIMEOUT_S)
        connection.connect(("127.0.0.1", self.ports[protocol + "_port"]))
        connection.sendall(data)
        return connection

    def send_kafka(self, key, version, body):
        return self.send("kafka", amqp.long(struct.pack(">hhi", key, version, 0) + text("") + body))

    def kafka(self, key, version, body):
        with self.send_kafka(key, version, body).makefile("rb") as response:
            return response.read(int.from_bytes(response.read(4), "big"))[4:]

    def produce(self, topic, partition, records):
        partitions = array([struct.pack(">i", partition) + amqp.long(records)])
        body = struct.pack(">hhi", -1, -1, 100000) + array([text(topic) + partitions])
        while (error := struct.unpack_from(">h", self.kafka(PRODUCE, 7, body), 14 + len(topic))[0]) in (3, 5, 6):
            time.sleep(0.05)
        return error

    def http(self, method, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.ports["http_port"])) as connection:
            connection.request(method, path, body if body is None or isinstance(body, str) else json.dumps(body))
            response = connection.getresponse()
            return response.status, json.loads(response.read() or "null")

    def call(self, method, path, body=None):
        status, result = self.http(method, path, body)
        assert status < 300, f"{method} {path}: {result}"
        return result

    def metric(self, series):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.ports["http_port"])) as connection:
            connection.request("GET", "/metrics")
            return float(re.search(f"\n{re.escape(series)} (.*)", connection.getresponse().read().decode())[1])

    def create_topic(self, partitions=1, settings={}):
        self.call("POST", "/v1/topics", {"name": "t", "partitions": partitions, "settings": settings})

    def attach(self, queue, **settings):
        self.call("PUT", f"/v1/queues/{queue}", {"settings": {"topic": "t", "start": "earliest", **settings}})

    def check_peak(self, limit=BUDGET * 5 // 4):
        peak = 1024 * int(re.search(r"VmHWM:\s*(\d+)", (self.process / "status").read_text())[1])
        print(f"  the peak is {peak // MIB} MiB", flush=True)
        assert peak < limit or re.search(r"lib[at]san", (self.process / "maps").read_text())


def test_records_with_many_headers(node):
    node.create_topic()
    node.attach("q", filter="region IS NULL")
    assert node.produce("t", 0, batch([b""], 10000000)) == MESSAGE_TOO_LARGE
    assert node.produce("t", 0, batch([b""] * 500, 16384)) == 0
    assert node.call("POST", "/v1/queues/q/receive", {"limit": 1000, "wait_ms": 5000})["messages"]
    assert node.call("GET", "/v1/topics/t/partitions/0/records?limit=1000")["records"]


def test_batches_that_expand_in_every_partition(node):
    partitions, records = 8, batch([bytes(MIB)] * 60)
    node.create_topic(partitions)
    assert set(concurrently(partitions, lambda i: node.produce("t", i, records))) == {0}
    node.attach("q")

    def receive(_):
        """A busy machine takes longer to decode the batches than a receive waits for its partitions."""
        status, result = node.http("POST", "/v1/queues/q/receive", {"wait_ms": 10000})
        assert status == 200 or result["code"] == "leader_not_available", result
        return result.get("messages")
    assert any(any(concurrently(partitions, receive)) for _ in range(20))
    second_ms = struct.unpack_from(">q", records, 27)[0] + 1
    for response in concurrently(partitions, lambda i: node.kafka(
            LIST_OFFSETS, 1, struct.pack(">i", -1) + array([text("t") + array([struct.pack(">iq", i, second_ms)])]))):
        assert struct.unpack(">hqq", response[-18:]) == (0, second_ms, 1)
    concurrently(4, lambda i: node.http("GET", f"/v1/traces/id{i}"))


def test_searches_that_parse_many_values(node):
    node.create_topic()
    assert node.produce("t", 0, batch([b"[" + b"{}," * 85000 + b"{}]"] * 2)) == 0
    results = concurrently(24, lambda _: node.call("GET", "/v1/topics/t/records?filter=body.a%20IS%20NULL&limit=1"))
    assert all(result["records"] for result in results)


def test_contract_that_parses_many_values(node):
    node.call("POST", "/subjects/t-value/versions", {"schemaType": "JSON", "schema": '{"type": "array"}'})
    node.create_topic(4, {"value.schema.validation": "payload"})
    records = batch([b"[" + b"{}," * 200000 + b"{}]"] * 2)
    assert set(concurrently(4, lambda i: node.produce("t", i, records))) == {0}
    assert node.produce("t", 0, batch([b"[" + b"{}," * 450000 + b"{}]"])) == INVALID_RECORD
    assert node.produce("t", 0, batch([b"[" + b"{}," * 200000 + b"{}]"] + [b"[" + b" " * MIB + b"]"] * 60)) == INVALID_RECORD
    status, problem = node.http("POST", "/v1/topics/t/records", {"value": "[" + "{}," * 330000 + "{}]"})
    assert status == 422 and "memory-bytes" in problem["detail"], problem


def test_large_job_makes_no_copy(node):
    node.create_topic(1, {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"})
    assert node.produce("t", 0, batch([bytes(MIB)] * 60)) == 0
    deadline = time.monotonic() + 120
    while node.metric("flotilla_decode_large_jobs_total") < 3 or node.metric("flotilla_decode_reserved_bytes") > 0:
        assert time.monotonic() < deadline and node.produce("t", 0, batch([b""])) == 0
        time.sleep(0.2)
    node.call("POST", "/v1/topics", {"name": "plain", "partitions": 1, "settings": {"compression.type": "uncompressed"}})
    assert node.produce("plain", 0, batch([bytes(MIB)] * 60)) == MESSAGE_TOO_LARGE
    node.call("POST", "/v1/topics", {"name": "u", "partitions": 1})
    assert node.produce("u", 0, batch([bytes(MIB)] * 60)) == 0
    node.check_peak(BUDGET // 2)
    node.attach("q", topic="u")
    assert node.call("POST", "/v1/queues/q/receive", {"wait_ms": 10000})["messages"]
    node.check_peak(BUDGET * 3 // 4)  # The queue's cache may hold the batch while the next job decodes it again.


def test_http_read_takes_the_turn_of_large_jobs(node):
    node.create_topic()
    assert node.produce("t", 0, batch([b"x" * 15 * MIB])) == 0
    before = node.metric("flotilla_decode_large_jobs_total")
    assert len(node.call("GET", "/v1/topics/t/partitions/0/records")["records"][0]["value"]) == 15 * MIB
    assert node.metric("flotilla_decode_large_jobs_total") > before


def test_contracts_with_large_schemas(node):
    topics = [f"t{i}" for i in range(4)]
    status, problem = node.http("POST", "/subjects/s/versions", {"schemaType": "JSON", "schema": '{"examples": [' + "{}," * 340000 + "{}]}"})
    assert status == 422 and "memory-bytes" in problem["message"], problem
    for topic in topics:
        schema = '{"title": "' + topic + '", "examples": [' + "{}," * 110000 + "{}]}"
        node.call("POST", f"/subjects/{topic}-value/versions", {"schemaType": "JSON", "schema": schema})
        node.call("POST", "/v1/topics", {"name": topic, "partitions": 1, "settings": {"value.schema.validation": "payload"}})
    assert set(concurrently(len(topics), lambda i: node.produce(topics[i], 0, batch([b"1"])))) == {0}
    node.check_peak(BUDGET // 2)


def test_compaction_and_registry_share_the_turn_of_large_jobs(node):
    def large_jobs():
        return node.metric("flotilla_decode_large_jobs_total")
    for title in "ab":
        before = large_jobs()
        schema = '{"title": "' + title + '", "examples": [' + "{}," * 100000 + "{}]}"
        node.call("POST", "/subjects/s/versions", {"schemaType": "JSON", "schema": schema})
        assert large_jobs() == before + 1
    node.create_topic(1, {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"})
    for count in 9, 8:
        assert node.produce("t", 0, batch([bytes(MIB // 2)] * count)) == 0
    before, deadline = large_jobs(), time.monotonic() + 120
    while node.call("GET", "/v1/topics/t/partitions/0/records?limit=1&offset=1")["records"][0]["offset"] != 8:
        assert time.monotonic() < deadline and node.produce("t", 0, batch([b""])) == 0
        time.sleep(0.2)
    assert large_jobs() >= before + 2


def test_pending_requests_count_as_their_parsed_arguments(node):
    def used_bytes():
        return node.metric('flotilla_limit_used{limit="http_body_bytes"}')
    node.call("PUT", "/v1/queues/q", {})
    names = dict.fromkeys(["AttributeNames", "MessageSystemAttributeNames", "MessageAttributeNames"], ["All"] * 128)
    body = json.dumps({"QueueUrl": "q", "WaitTimeSeconds": 20, **names})
    poll = node.send("sqs", ("POST / HTTP/1.1\r\nHost: localhost\r\nX-Amz-Target: AmazonSQS.ReceiveMessage\r\n"
                             f"Content-Type: application/x-amz-json-1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}").encode())
    wait_until(lambda: used_bytes() > 10 * len(body))
    node.call("POST", "/v1/queues/q/messages", {"value": "x"})
    assert poll.recv(12).endswith(b"200")
    wait_until(lambda: used_bytes() == 0)

    node.create_topic()
    body = json.dumps({"value": "", "headers": {str(i): "" for i in range(1000)}})
    request = f"POST /v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
    connections = [node.send("http", request[:-1]) for _ in range(400)]
    for connection in connections:
        connection.sendall(request[-1:])
    statuses = {int(connection.recv(12)[9:]) for connection in connections}
    assert 201 in statuses and statuses <= {201, 429, 503}, statuses
    wait_until(lambda: used_bytes() == 0)


def test_subscriptions_follow_the_budget(node):
    connection = node.send("nats", b'CONNECT {"verbose":false}\r\n')
    with contextlib.suppress(ConnectionError):
        connection.sendall(b"".join(b"SUB %d.%s %d\r\n" % (i, b"a." * 14 + b"a", i) for i in range(10000)) + b"PING\r\n")
    lines = connection.makefile("rb")
    assert lines.readline().startswith(b"INFO") and b"maximum subscriptions" in lines.readline()


def test_http_body_with_many_values(node):
    status, problem = node.http("POST", "/v1/topics", '{"name": [' + "{}," * 690000 + "{}]}")
    assert status == 400 and "JSON values" in problem["detail"], problem
    node.check_peak(BUDGET // 4)


def test_large_record_for_http_clients_that_do_not_read(node):
    queues = 24
    node.create_topic()
    assert node.produce("t", 0, batch([b"\1" * 60 * MIB])) == MESSAGE_TOO_LARGE
    assert node.produce("t", 0, batch([b"\1" * 15 * MIB])) == 0
    for i in range(queues):
        node.attach(f"q{i}")
    requests = [f'POST /v1/queues/q{i}/receive HTTP/1.1\r\nHost: localhost\r\nContent-Length: 16\r\n\r\n{{"wait_ms":2000}}'
                for i in range(queues)] + ["GET /v1/topics/t/partitions/0/records HTTP/1.1\r\nHost: localhost\r\n\r\n"] * queues
    for connection in [node.send("http", request.encode()) for request in requests]:
        assert connection.recv(1)


def test_large_record_for_amqp_clients_that_do_not_read(node):
    node.create_topic()
    clients = [node.cleanup.enter_context(contextlib.closing(amqp.Client(node.ports["amqp_port"]))) for _ in range(40)]
    node.attach("q")
    for client in clients:
        client.consume("q", 1)
    records = batch([bytes(15 * MIB)])
    for _ in clients:
        assert node.produce("t", 0, records) == 0
    reader = node.cleanup.enter_context(contextlib.closing(amqp.Client(node.ports["amqp_port"])))
    reader.consume("q", 1)
    assert node.produce("t", 0, records) == 0
    for _ in range(3):  # It continues when the others have been closed.
        reader.ack(reader.receive())


def test_kafka_responses_that_repeat_a_resource(node):
    node.create_topic()
    body = array([b"\2" + text("t") + struct.pack(">i", -1)] * 8000) + b"\1"
    for connection in [node.send_kafka(DESCRIBE_CONFIGS, 1, body) for _ in range(30)]:
        with contextlib.suppress(ConnectionError):
            connection.recv(1)


def test_consumers_of_a_queue_with_many_partitions(node):
    node.create_topic(200)
    node.attach("q")
    client = node.cleanup.enter_context(contextlib.closing(amqp.Client(node.ports["amqp_port"])))
    with contextlib.suppress(AssertionError):
        for i in range(4000):
            client.call(amqp.CONSUME, b"\0\0" + amqp.short("q") + amqp.short(f"c{i}") + b"\0" + amqp.table({}), amqp.CONSUME_OK)
    assert 100 < i < 1000, f"{i} consumers were accepted"


def test_message_for_many_queues(node):
    client = node.cleanup.enter_context(contextlib.closing(amqp.Client(node.ports["amqp_port"])))
    node.call("PUT", "/v1/exchanges/all", {"type": "fanout"})
    for i in range(120):
        client.declare(f"q{i}")
        client.call((50, 20), b"\0\0" + amqp.short(f"q{i}") + amqp.short("all") + b"\0\0" + amqp.table({}), (50, 21))
    status, problem = node.http("POST", "/v1/exchanges/all/messages", {"value": "x" * 2000000})
    assert status == 413 and "copies" in problem["detail"], problem
    node.call("POST", "/v1/exchanges/all/messages", {"value": "x" * 500000})


for name in sys.argv[2:] or [name for name in list(globals()) if name.startswith("test_")]:
    print(name, flush=True)
    with tempfile.TemporaryDirectory(prefix="flotilla-amplification-") as path, contextlib.ExitStack() as stack:
        stack.callback(subprocess.run, [FLOTILLA, "local", "stop", "--dir", path], stdout=subprocess.DEVNULL)
        subprocess.run([FLOTILLA, "local", "start", "--dir", path, "--nodes", "1", "--node-option", f"--memory-bytes={BUDGET}"],
                       check=True, stdout=subprocess.DEVNULL)
        started = Node(pathlib.Path(path), stack)
        globals()[name](started)
        started.check_peak()
