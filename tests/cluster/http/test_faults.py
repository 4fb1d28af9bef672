#!/usr/bin/env python3
"""test_faults.py BUILD_DIR [CASE...]: tests the HTTP API with unusual clients and data, and while nodes stop.

The nodes run under valgrind if it is installed and the build has no sanitizers."""
import contextlib
import http.client
import json
import os
import signal
import socket
import subprocess
import urllib.parse

from cluster.http.stream_checks import check_all
from support.cases import run_cases
from support.cluster import checked_cluster
from support.http_api import Client, values
from support.wait import wait_until

APPEND, POLL = "POST /v1/topics/t/records", "GET /v1/topics/quiet/partitions/0/records?wait_ms=10000"


def send(api, request, *headers, body=b""):
    """Returns the connection without waiting for the response."""
    if request.startswith("POST") and not headers:
        headers, body = ["Content-Length: 2"], b"{}"
    connection = socket.create_connection(api.address.split(":"), timeout=60)
    connection.sendall("\r\n".join([request + " HTTP/1.1", "Host: localhost", *headers, "", ""]).encode() + body)
    return connection


def status_of(connection):
    """Returns None if the node closes the connection without a response."""
    with connection, contextlib.suppress(ConnectionError):
        response = http.client.HTTPResponse(connection)
        response.begin()
        return response.status


def chunks(*parts):
    return b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (*parts, b""))


def check_bodies(c, api):
    chunked, megabyte = "Transfer-Encoding: chunked", b" " * 2**20
    assert status_of(send(api, APPEND, chunked, body=chunks(b'{"val', b'ue": "x"}'))) == 201
    assert status_of(send(api, APPEND, chunked, body=chunks(*[megabyte] * 3))) == 413
    assert status_of(send(api, APPEND, chunked, body=b"2\r\n{}\r\nnot a size\r\n")) == 400
    assert status_of(send(api, APPEND, "Content-Length: 99999999999")) == 413
    with contextlib.suppress(ConnectionError):
        assert status_of(send(api, APPEND, chunked, body=chunks(*[megabyte] * 17))) is None
    connection = send(api, APPEND, "Content-Length: 2", "Expect: 100-continue")
    assert connection.recv(100).startswith(b"HTTP/1.1 100")
    connection.sendall(b"{}")
    assert status_of(connection) == 201


def check_head_has_no_body(c, api):
    with send(api, "HEAD /v1/topics/t", "Connection: close") as connection:
        response = connection.makefile("rb").read()
    assert response.startswith(b"HTTP/1.1 200") and response.endswith(b"\r\n\r\n")


def check_disconnected_clients_release_their_memory(c, api):
    # Together these bodies exceed the listener's limit.
    for _ in range(20):
        send(api, APPEND, "Content-Length: 2000000", body=b" " * 2**20).close()
        send(api, POLL).close()
    wait_until(lambda: api.send("POST", "/v1/topics/t/records", b"{}" + b" " * 2000000)[0] == 201)


def check_bytes_that_are_not_utf8(c, api):
    c.tool("produce", "t", b"\xff", "--key", b"\xc3", "--header", b"\xfe=\xfd")
    record = api("GET", "/topics/t/partitions/0/records?last=1")["records"][0]
    assert (record["key_base64"], record["value_base64"]) == ("ww==", "/w==")
    assert record["headers"] == [{"name_base64": "/g==", "value_base64": "/Q=="}]
    tool = subprocess.run(["flotilla", "queue", "create", b"a\xff"], env=c.environment, capture_output=True)
    assert tool.returncode == 1 and b"must be UTF-8" in tool.stderr, tool
    assert status_of(send(api, "GET /v1/topics?" + "é" * 49 + "xé=1")) == 400  # The detail cuts the last character.


def check_many_headers_are_limited(c, api):
    record = {"value": "v", "headers": [{"name": "", "value": ""}] * 16000}
    c.tool("produce", "t", "--from-json", input=json.dumps(record) + "\n")
    record = api("GET", "/topics/t/partitions/0/records?last=1")["records"][0]
    assert (len(record["headers"]), record["omitted_headers"]) == (1000, 15000)


def check_browsing_limits_each_response(c, api):
    api("PUT", "/queues/wide")
    for number in range(12):
        api("POST", "/queues/wide/messages", {"value": str(number), "headers": {str(n): "" for n in range(900)}})
    pages = [api("GET", "/queues/wide/messages")]
    while "cursor" in pages[-1]:
        pages.append(api("GET", "/queues/wide/messages?cursor=" + pages[-1]["cursor"]))
    assert len(pages) > 1 and [v for page in pages for v in values(page["messages"])] == [str(n) for n in range(12)]


def check_longest_filter_fits_into_the_query(c, api):
    api("GET", "/queues/q/messages?filter=" + urllib.parse.quote("n = '" + "é" * 509 + "'"))
    api("POST", "/queues/q/discard", {"filter": "(" * 1024}, 400)


def create_objects(api):
    api("POST", "/topics", {"name": "t", "partitions": 1})
    api("POST", "/topics", {"name": "quiet", "partitions": 1})
    api("PUT", "/queues/q")


def test_streams_and_cancellations_free_their_memory():
    with checked_cluster() as c:
        check_all(c)


def test_unusual_requests():
    with checked_cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        create_objects(api)
        for check in (check_bodies, check_head_has_no_body, check_bytes_that_are_not_utf8, check_many_headers_are_limited,
                      check_browsing_limits_each_response, check_longest_filter_fits_into_the_query,
                      check_disconnected_clients_release_their_memory):
            print(" ", check.__name__, flush=True)
            check(c, api)


def terminate(c, node):
    os.kill(json.loads(c.tool("local", "status", "--json"))["nodes"][node - 1]["pid"], signal.SIGTERM)
    wait_until(lambda: "clean=1" in c.tool("local", "logs", str(node)))


def test_nodes_stop_with_pending_requests():
    with checked_cluster() as c:
        nodes = [Client(address) for address in c.addresses]
        create_objects(nodes[0])
        for api in nodes:
            api("POST", "/topics/t/records", {})
            api("POST", "/queues/q/messages", {})
        pending = [send(api, POLL) for api in nodes]  # Two of these are relayed.
        for node in ("2", "3"):
            c.local("pause", node)
        requests = (APPEND, POLL, "POST /v1/queues/q/messages", "GET /v1/queues/q", "GET /v1/queues/q/messages",
                    "POST /v1/queues/q/purge", "PUT /v1/queues/new", "DELETE /v1/topics/t")
        without_quorum = [send(nodes[0], request) for request in requests]
        pending.append(send(nodes[0], APPEND, "Content-Length: 9", body=b"{"))
        nodes[0].send("GET", "/livez")
        terminate(c, 1)
        statuses = [status_of(connection) for connection in without_quorum]
        assert set(statuses) <= {200, 503, 504} and statuses[0] != 200, statuses
        for node in ("2", "3"):
            c.local("resume", node)
        # The other nodes stop with these in progress.
        pending += [send(api, request) for api in nodes[1:] for request in requests]


if __name__ == "__main__":
    run_cases(globals())
