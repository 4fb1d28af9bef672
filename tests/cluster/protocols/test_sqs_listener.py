#!/usr/bin/env python3
"""Tests the SQS listener over sockets: its limits, the list of connections, and the stop of a node.

    test_sqs_listener.py BUILD_DIR"""
import http.client
import json
import os
import re
import resource
import signal
import sys
import time
import urllib.request

from compat.harness import Cluster
from support.wait import waiter

FILE_LIMIT = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65536)
CONNECTIONS = min(2400, FILE_LIMIT // 8)
RECEIVES = 11 * CONNECTIONS // 16
POLLS = -(-3 * (RECEIVES - RECEIVES // 16) // 4)  # One user's share.
MIB = 1 << 20


def send(action, body=None, headers=(), **parameters):
    connection = http.client.HTTPConnection("127.0.0.1", node["sqs_port"], timeout=60)
    target = {"X-Amz-Target": "AmazonSQS." + action} if action else {}
    connection.request("POST", "/", (body or json.dumps(parameters)).encode(), {**target, **dict(headers)})
    return connection


def result(connection):
    response = connection.getresponse()
    return response.getheader("x-amzn-query-error"), json.load(response)


def call(*arguments, **parameters):
    return result(send(*arguments, **parameters))


def get(path, at=None):
    return urllib.request.urlopen("http://127.0.0.1:%d%s" % ((at or node)["http_port"], path), timeout=60).read().decode()


def metric(pattern, at=None):
    return sum(map(int, re.findall(r"^%s (\d+)$" % pattern, get("/metrics", at), re.M)))


wait_until = waiter(timeout_s=15)  # Less than a long poll lasts.


def wait_for_polls(count):
    wait_until(lambda: metric("flotilla_sqs_receives") == count)


def poll(queue, **more):
    return send("ReceiveMessage", QueueUrl=queue, WaitTimeSeconds=20, **more)


def test_query_protocol_is_served_but_not_to_web_pages(queue):
    def get_queue(query, **headers):
        connection = http.client.HTTPConnection("127.0.0.1", node["sqs_port"], timeout=60)
        connection.request("GET", "/000000000000/%s?%s" % (queue.split("/")[-1], query), headers=headers)
        return connection.getresponse().read()

    assert b"<MessageId>" in get_queue("Action=SendMessage&MessageBody=a+%2B%26")
    assert b"<Code>AccessDenied</Code>" in get_queue("Action=DeleteQueue", **{"User-Agent": "Mozilla/5.0"})
    assert b"<Body>a +&amp;</Body>" in get_queue("Action=ReceiveMessage&WaitTimeSeconds=20")
    response = send(None, "Action=GetQueueUrl&QueueName=%").getresponse()
    assert response.status == 400 and response.getheader("x-amzn-RequestId") and b"<Code>MalformedQueryString</Code>" in response.read()
    assert call("PurgeQueue", headers={"Origin": "http://example.org"}, QueueUrl=queue)[0] == "AccessDenied;Sender"
    assert 'flotilla_sqs_responses_total{action="PurgeQueue",error="AccessDenied"} 1\n' in get("/metrics")


def test_largest_message_may_be_fully_escaped(queue):
    assert call("SendMessage", '{"QueueUrl": "%s", "MessageBody": "%s"}' % (queue, "\\u003c" * MIB))[0] is None
    assert result(poll(queue))[1]["Messages"][0]["Body"] == "<" * MIB
    assert call("ListQueues", "{}" + " " * 7 * MIB)[0] == "InvalidParameterValue;Sender"


def test_unfinished_bodies_do_not_block_other_requests(queue):
    stalled = [send("ListQueues", " " * 4 * MIB, {"Content-Length": 5 * MIB}) for _ in range(6)]
    wait_until(lambda: metric('flotilla_limit_used{limit="http_body_bytes"}') >= 20 * MIB)
    assert call("SendMessage", QueueUrl=queue, MessageBody="small")[0] is None
    wait_until(lambda: call("ListQueues", "{}" + " " * 5 * MIB)[0] is None)
    assert metric('flotilla_limit_used{limit="http_body_bytes"}') >= 15 * MIB  # Only the necessary ones were closed.
    stalled.clear()
    wait_until(lambda: metric('flotilla_limit_used{limit="http_body_bytes"}') == 0)


def test_connection_is_listed_and_can_be_closed(queue):
    def listed():
        return json.loads(get("/v1/connections?search=worker/1"))["items"]

    waiting = poll(queue, headers={"User-Agent": "worker/1 os/linux"})
    wait_for_polls(1)
    [entry] = listed()
    assert (entry["protocol"], entry["client_id"]) == ("sqs", "worker/1") and entry["bytes_in"] > 0, entry
    cluster.flotilla("connection", "close", entry["id"])
    assert waiting.sock.recv(1) == b""
    wait_until(lambda: not listed())


def test_closed_poll_takes_no_message(queue):
    for _ in range(3):
        waiting = poll(queue)
        wait_for_polls(1)
        waiting.close()
        call("SendMessage", QueueUrl=queue, MessageBody="a")
        [message] = result(poll(queue, AttributeNames=["ApproximateReceiveCount"]))[1]["Messages"]
        assert message["Attributes"]["ApproximateReceiveCount"] == "1"


def test_connections_are_counted(queue):
    def counts():
        return metric("flotilla_connections"), metric('flotilla_listener_connections{.*protocol="sqs"}')
    polls = [poll(queue) for _ in range(5)]
    wait_until(lambda: counts() == (5, 5))
    polls.clear()
    wait_until(lambda: counts() == (0, 0))


def test_operators_see_move_tasks(queue):
    name, arn = queue.rpartition("/")[2], "arn:aws:sqs:us-east-1:000000000000:"

    def task():
        return json.loads(cluster.flotilla("queue", "describe", name, "--json")).get("redrive")
    assert task() is None
    call("CreateQueue", QueueName="target")
    for _ in range(3):
        call("SendMessage", QueueUrl=queue, MessageBody="x")
    call("StartMessageMoveTask", SourceArn=arn + name)
    wait_until(lambda: task()["state"] == "failed")
    assert "not a dead letter" in cluster.flotilla("queue", "describe", name)
    call("StartMessageMoveTask", SourceArn=arn + name, DestinationArn=arn + "target")
    wait_until(lambda: task()["state"] == "completed")
    assert "completed, 3 of 3 moved to target" in cluster.flotilla("queue", "describe", name)
    for counter, value in ("messages", 3), ("failures", 1):
        assert sum(metric("flotilla_queue_move_task_%s_total" % counter, at) for at in nodes) == value


def test_long_polls_leave_connections_for_senders(queue):
    polls = [poll(queue) for _ in range(POLLS)]
    wait_for_polls(POLLS)
    extra = [poll(queue) for _ in range(CONNECTIONS - POLLS - 8)]
    assert {result(c)[0] for c in extra} == {"RequestThrottled;Sender"}
    for _ in range(32):  # These exceed the limit, so idle connections are closed.
        extra.append(send("ListQueues"))
        assert result(extra[-1])[0] is None
    get("/livez")
    del polls[POLLS // 20 * 10:]
    wait_for_polls(len(polls))
    for first in range(0, len(polls), 10):
        entries = [{"Id": str(i), "MessageBody": str(i)} for i in range(first, first + 10)]
        assert len(call("SendMessageBatch", QueueUrl=queue, Entries=entries)[1]["Successful"]) == 10
    assert sorted(int(result(c)[1]["Messages"][0]["Body"]) for c in polls) == list(range(len(polls)))


def test_stop_responds_to_long_polls(queue):
    polls = [poll(queue) for _ in range(POLLS // 4)]
    wait_for_polls(len(polls))
    os.kill(node["pid"], signal.SIGTERM)
    assert {result(c)[0] for c in polls} <= {None, "ServiceUnavailable;Receiver"}
    log = os.path.join(cluster.environment["COMPAT_CLUSTER"], "node-1", "log")
    wait_until(lambda: 'msg="stopped"' in open(log).read())


resource.setrlimit(resource.RLIMIT_NOFILE, (FILE_LIMIT, FILE_LIMIT))
cluster = Cluster(sys.argv[1], {}, "--node-option", "--max-connections=%d" % CONNECTIONS, "--node-option", "--memory-bytes=%d" % (512 * MIB))
try:
    nodes = json.loads(cluster.local("status", "--json"))["nodes"]
    node = nodes[0]
    for name, test in [item for item in globals().items() if item[0].startswith("test_")]:
        start = time.monotonic()
        test(call("CreateQueue", QueueName=name)[1]["QueueUrl"])
        print("ok %s (%.1f s)" % (name, time.monotonic() - start), flush=True)
finally:
    cluster.destroy()
