#!/usr/bin/env python3
"""test_shares.py BUILD_DIR [CASE...]: tests over sockets that no client can take all connections, requests or uploads of a node."""
import contextlib
import http.client
import json
import os
import re
import resource
import socket
import ssl
import time

from support.cases import run_cases
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

MIB = 1 << 20
FILE_LIMIT = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65536)
POLLS = 1000 if FILE_LIMIT >= 20000 else 10
resource.setrlimit(resource.RLIMIT_NOFILE, (FILE_LIMIT, FILE_LIMIT))


@contextlib.contextmanager
def secure_node(*options):
    """Yields the cluster, and clients for the administrator and for two users of the queue "q"."""
    with cluster("--nodes", "1", "--secure", "--node-option=--memory-bytes=64MiB", *options) as c:
        c.tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        c.node = json.loads(c.tool("local", "status", "--json"))["nodes"][0]
        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(password := os.urandom(12).hex())
        c.password = password
        for queue in ("q", "idle"):
            c.tool("queue", "create", queue)
        for user in ("ann", "ben"):
            c.tool("user", "create", user, "--new-password-file", c.directory + "/password")
            c.tool("acl", "grant", user, "--producer", "--queue", "q")
            c.tool("acl", "grant", user, "--consumer", "--queue", "idle")
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            logins = ["admin:" + file.read().strip(), "ann:" + password, "ben:" + password]
        yield c, *(Client(c.addresses[0], c.tls, login) for login in logins)


def used(admin, pool):
    return float(re.search(rf'^flotilla_limit_used{{limit="{pool}"}} (.*)', admin.send("GET", "/metrics")[2].decode(), re.M)[1])


def publish(api, size=100_000):
    return api.send("POST", "/v1/queues/q/messages", json.dumps({"value": "x" * size}).encode())[0]


def start(stack, c, protocol, path, headers, body):
    connection = http.client.HTTPSConnection("127.0.0.1", c.node[protocol + "_port"], timeout=30, context=c.tls)
    stack.callback(connection.close)
    connection.request("POST", path, body, headers)
    return connection


def check_uploads(c, admin, ann, ben):
    upload = {"Content-Length": 2 * MIB}
    with contextlib.ExitStack() as stack:
        for _ in range(20):
            start(stack, c, "http", "/v1/topics", upload, b" " * 20000)
        assert start(stack, c, "http", "/v1/topics", {**upload, "Expect": "100-continue"}, None).getresponse().status == 401
        assert publish(Client(c.addresses[0], c.tls)) == 401
        assert used(admin, "http_body_bytes") == 0
        assert publish(ann) == 201
        for _ in range(20):
            start(stack, c, "http", "/v1/topics", {**upload, **ann.headers}, b" " * 20000)
        wait_until(lambda: publish(ann, MIB - 1000) == 429)
        assert (publish(ann, 10), publish(ben), publish(admin)) == (201, 201, 201)
    wait_until(lambda: used(admin, "http_body_bytes") == 0)
    chunks = (part.encode() for part in ('{"value": "', "x" * 100_000, '"}'))
    assert ann.send("POST", "/v1/queues/q/messages", chunks)[0] == 201


def check_unverified_sqs_bodies(c, admin, ann, ben):
    def claim(key_id):
        return {"X-Amz-Target": "AmazonSQS.ListQueues", "X-Amz-Date": "20260101T000000Z",
                "Authorization": f"AWS4-HMAC-SHA256 Credential={key_id}/20260101/r/sqs/aws4_request, "
                                 f"SignedHeaders=host;x-amz-date;x-amz-target, Signature={'0' * 64}"}

    def error(key_id):
        return start(stack, c, "sqs", "/", claim(key_id), b" " * MIB).getresponse().getheader("x-amzn-query-error").split(";")[0]

    anns, bens = (json.loads(c.tool("user", "key", "create", user, "--json"))["access_key_id"] for user in ("ann", "ben"))
    unknown = anns[:-8] + "A" * 8
    with contextlib.ExitStack() as stack:
        for _ in range(20):
            start(stack, c, "sqs", "/", {**claim(unknown), "Content-Length": MIB}, b" " * 20000)
        assert error(unknown) == "InvalidClientTokenId" and used(admin, "sqs_unverified_bytes") == 0
        for _ in range(20):
            start(stack, c, "sqs", "/", {**claim(anns), "Content-Length": MIB}, b" " * 20000)
        wait_until(lambda: error(anns) == "RequestThrottled")
        assert error(bens) == "SignatureDoesNotMatch" and used(admin, "http_body_bytes") == 0


def poll(stack, api, count):
    """Starts long polls, and returns their connections."""
    connections = [api.connect() for _ in range(count)]
    refreshed = time.monotonic()
    for number, connection in enumerate(connections):  # The handshakes could take longer than a poll waits.
        stack.callback(connection.close)
        is_due = time.monotonic() - refreshed > 10  # They could also outlast an idle connection.
        refreshed = time.monotonic() if is_due else refreshed
        for each in connections[0 if is_due else number:number + 1]:
            each.request("GET", "/livez")
            each.getresponse().read()
    assert publish(api) == 201
    for connection in connections:
        connection.request("POST", "/v1/queues/idle/receive", b'{"wait_ms": 10000}', api.headers)
    return connections


def check_long_polls_are_ordinary(c, admin, ann, ben):
    with contextlib.ExitStack() as stack:
        poll(stack, ann, POLLS)
        wait_until(lambda: used(admin, "http_waits") == POLLS)
        assert (publish(ann), publish(ben), publish(admin)) == (201, 201, 201)
    wait_until(lambda: used(admin, "http_waits") == 0)


def test_default_limits():
    with secure_node() as clients:
        for check in (check_uploads, check_unverified_sqs_bodies, check_long_polls_are_ordinary):
            print(" ", check.__name__, flush=True)
            check(*clients)


def test_stalled_uploads_without_access_control():
    with cluster("--nodes", "1", "--node-option=--memory-bytes=64MiB") as c, contextlib.ExitStack() as stack:
        api = Client(c.addresses[0])
        c.tool("queue", "create", "q")
        for _ in range(16):
            stalled = stack.enter_context(contextlib.closing(api.connect()))
            stalled.request("GET", "/livez")  # A used connection has 40 s for its next request.
            stalled.getresponse().read()
            stalled.request("POST", "/v1/topics", b" " * (2 * MIB - 1), {"Content-Length": 2 * MIB})
        assert api.send("POST", "/v1/topics", b'{"name": "small"}')[0] == 201
        wait_until(lambda: publish(api) == 201)
        assert used(api, "http_body_bytes") >= 20 * MIB  # Only the necessary uploads were closed, and none by its timeout.


def test_webhooks_that_hang():
    with secure_node("--node-option=--webhook-hosts=127.0.0.1:*") as (c, admin, ann, ben), socket.create_server(("127.0.0.1", 0), backlog=200) as silent:
        def hang(api, user, queues, messages):
            c.tool("acl", "grant", user, "--operation", "all", "--queue", "*")
            for i in range(queues):
                settings = {"webhook-url": f"http://127.0.0.1:{silent.getsockname()[1]}/", "webhook-timeout": "60s"}
                assert (r := api.send("PUT", f"/v1/queues/{user}{i}", json.dumps({"settings": settings}).encode()))[0] == 200, r
                for _ in range(messages):
                    assert api.send("POST", f"/v1/queues/{user}{i}/messages", b'{"value": "x"}')[0] == 201

        share = min(128, FILE_LIMIT // 64) * 3 // 4
        hang(ann, "ann", 32, 6)
        wait_until(lambda: used(admin, "webhook_requests") == share)
        hang(ben, "ben", 1, 1)
        wait_until(lambda: used(admin, "webhook_requests") == share + 1)


def log_in_with_nats(stack, c, user):
    """Returns the node's first line after the login, apart from INFO."""
    plain = stack.enter_context(socket.create_connection(("127.0.0.1", c.node["nats_port"]), 30))
    plain.makefile("rb").readline()
    secure = stack.enter_context(c.tls.wrap_socket(plain, server_hostname="127.0.0.1"))
    secure.sendall(b"CONNECT %s\r\nPING\r\n" % json.dumps({"user": user, "pass": c.password, "verbose": False}).encode())
    return next(line for line in secure.makefile("rb") if not line.startswith(b"INFO"))


def test_small_limits():
    with secure_node("--node-option=--max-connections=32") as (c, admin, ann, ben), contextlib.ExitStack() as stack:
        lines = [log_in_with_nats(stack, c, "ann") for _ in range(32)]
        assert lines.count(b"PONG\r\n") in (22, 23) and b"the limit connections" in lines[-1], lines
        assert log_in_with_nats(stack, c, "ben") == b"PONG\r\n"
        c.tool("queue", "list")

        poll(stack, ann, 100)
        last = poll(stack, ann, 1)[0].getresponse()
        assert last.status == 429 and re.search("the limit http_(waits|requests)", json.load(last)["detail"])
        waiting = used(admin, "http_waits")
        poll(stack, ben, 1)
        wait_until(lambda: used(admin, "http_waits") == waiting + 1)
        assert (publish(ann), publish(ben), publish(admin)) == (201, 201, 201)


if __name__ == "__main__":
    run_cases(globals())
