#!/usr/bin/env python3
"""test_storage_quota.py BUILD_DIR [CASE...]: tests storage quotas through the tool and several protocols."""
import json
import os
import re
import socket

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.secure_cluster import call_sqs, connect, new_access_key
from support.wait import wait_until
from support.webhooks import create, take_request

BODY = "x" * 50000


def fill(api, path, body):
    """Returns the number of requests before the first rejection."""
    for count in range(200):
        status, _, text = api.send("POST", "/v1" + path, json.dumps(body))
        if status == 507:
            assert "storage quota of user" in json.loads(text)["detail"]
            return count
        assert status < 300, text
    assert False, "the quota has no effect"


def used(api):
    return api("GET", "/quotas")["items"][0].get("storage_used_bytes")


def test_owner_is_charged_whoever_writes():
    with cluster("--nodes", "1", "--secure") as c:
        api = connect(c)
        c.tool("topic", "create", "t", "--partitions", "1")
        create(api, "q")
        assert "owner: admin" in c.tool("topic", "describe", "t") and api("GET", "/queues/q")["owner"] == "admin"
        c.tool("quota", "set", "alice", "--storage", "1MiB")
        c.tool("quota", "assign", "alice", "--topic", "t")
        c.tool("quota", "assign", "alice", "--queue", "q")
        assert fill(api, "/queues/q/messages", {"value": BODY}) == 2 ** 20 // len(BODY)
        assert " of 1 MiB" in c.tool("quota", "list") and 10 ** 6 < used(api) <= 2 ** 20

        producer = c.run_tool("produce", "t", input=BODY)
        assert producer.returncode == 1 and "storage quota of user 'alice'" in producer.stderr, producer.stderr
        key = new_access_key(c)
        url = json.loads(call_sqs(c, key, "GetQueueUrl", QueueName="q")[1])["QueueUrl"]
        assert "OverLimit" in call_sqs(c, key, "SendMessage", QueueUrl=url, MessageBody=BODY)[1]
        wait_until(lambda: "storage_quota_reached" in c.tool("api", "listAlerts"))

        c.local("restart", "1")
        wait_until(lambda: used(api))
        assert fill(api, "/queues/q/messages", {"value": BODY}) == 0
        api("DELETE", "/queues/q")
        c.tool("produce", "t", input=(BODY + "\n") * 15)
        c.tool("topic", "trim", "t", "--before", "end")
        wait_until(lambda: used(api) == 0)
        c.tool("quota", "delete", "alice", "--storage")
        c.tool("produce", "t", input=(BODY + "\n") * 30)


def test_user_sees_only_its_own_quotas():
    with cluster("--nodes", "1", "--secure") as c:
        api = connect(c)
        api("PATCH", "/quotas", {"default_user": True, "storage_bytes": 2 ** 20})
        api("PATCH", "/quotas", {"user": "bob", "storage_bytes": 2 ** 21})
        create(api, "q", BODY)
        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write("correct-horse")
        for name, limit in ("alice", 2 ** 20), ("bob", 2 ** 21):
            c.tool("user", "create", name, "--new-password-file", c.directory + "/password")
            user = Client(api.address, api.tls, name + ":correct-horse")
            assert [(q["storage_bytes"], q["storage_used_bytes"]) for q in user("GET", "/quotas?user=" + name)["items"]] == [(limit, 0)]
            user("GET", "/quotas", status=403)
            user("GET", "/quotas?user=admin", status=403)


def test_requester_pays_for_replies_and_status_names_a_user_at_its_share():
    with cluster("--nodes", "1", "--secure", "-o", "--max-replicas=64") as c:
        api = connect(c)
        create(api, "q")
        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write("correct-horse")
        c.tool("user", "create", "alice", "--new-password-file", c.directory + "/password")
        c.tool("acl", "grant", "alice", "--operation", "write", "--queue", "q")
        c.tool("acl", "grant", "alice", "--operation", "create", "--topic", "t")
        c.tool("quota", "set", "alice", "--storage", "1MiB")
        alice = Client(api.address, api.tls, "alice:correct-horse")
        for status in None, 507:
            alice("POST", "/queues/q/requests", {"value": "x"})
            path = take_request(api, "q")
            api("POST", path, {"value": BODY * 12}, status)

        assert alice.send("POST", "/v1/topics", json.dumps({"name": "t", "partitions": 60}))[0] >= 400
        assert {i["name"]: i.get("users_at_share") for i in api("GET", "/limits")["items"]}["replicas"] == ["alice"]
        for command in "limits", "status", "alerts":
            wait_until(lambda: re.search("replicas.*alice|alice.*replicas", c.tool("cluster", command)))
        c.tool("role", "assign", "viewer", "alice")
        for path in "/limits", "/cluster", "/alerts":
            wait_until(lambda: "alice" in json.dumps(api("GET", path)))
            seen = json.dumps(alice("GET", path))
            assert "alice" not in seen, seen


def test_tombstones_free_a_compacted_topic_at_the_limit():
    with cluster("--nodes", "1") as c:
        api, path = Client(c.addresses[0]), "/topics/t/records"
        api("PATCH", "/quotas", {"default_user": True, "storage_bytes": 2 ** 20})
        api("POST", "/topics", {"name": "t", "partitions": 1, "settings": {"cleanup.policy": "compact"}})
        api("POST", "/topics", {"name": "plain", "partitions": 1})
        for number in range(2 ** 20 // len(BODY)):
            api("POST", path, {"key": str(number), "value": BODY})
        api("PATCH", "/quotas", {"default_user": True, "storage_bytes": 10 ** 6})
        wait_until(lambda: used(api) >= 10 ** 6)  # A measurement may have missed the last record while it was in flight.
        api("POST", path, {"key": "0", "value": ""}, 507)
        api("POST", "/topics/plain/records", {"key": "0"}, 507)
        for number in range(2 ** 20 // len(BODY)):
            api("POST", path, {"key": str(number)})
        assert fill(api, path, {"key": BODY}) == 10 ** 6 // 4 // len(BODY) - 1  # Keys are no way around the quota.
        api("PATCH", "/topics/t", {"settings": {"max.compaction.lag.ms": "100"}})
        wait_until(lambda: used(api) < 10 ** 6 // 2)
        api("POST", path, {"key": "0", "value": BODY})


def test_stream_reports_rejection():
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        api("PATCH", "/quotas", {"client_id": "a", "storage_bytes": 1}, 400)
        c.tool("quota", "set", "--default-user", "--storage", "1KiB")
        host, port = c.environment["NATS_URL"].split(",")[0].split("/")[2].split(":")
        with socket.create_connection((host, int(port)), timeout=30) as nats, nats.makefile("rw", newline="") as stream:
            def request(subject, text):
                stream.write(f"PUB {subject} inbox {len(text)}\r\n{text}\r\n")
                stream.flush()
                return json.loads(next(line for line in stream if line.startswith("{")))

            stream.write("CONNECT {}\r\nSUB inbox 1\r\n")
            assert "error" not in request("$JS.API.STREAM.CREATE.s", '{"name": "s", "subjects": ["s"]}')
            assert "storage quota" in request("s", BODY)["error"]["description"]


if __name__ == "__main__":
    run_cases(globals())
