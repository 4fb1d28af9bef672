#!/usr/bin/env python3
"""test_http_streams.py BUILD_DIR [CASE...]: tests server-sent events, cancellation, idempotency keys and quotas over HTTP."""
import contextlib
import glob
import json
import os
import re
import socket
import ssl
import sys

sys.dont_write_bytecode = True
from test_http_api import FEW_CONNECTIONS, STABLE_LEADERS, Client, Stream, cluster, eventually, fill_topic, run_cases, values


def metric(api, name):
    return float(re.search(f"^{re.escape(name)} (.*)", api.send("GET", "/metrics")[2].decode(), re.M)[1])


def positions(records):
    return sorted((record["partition"], record["offset"]) for record in records)


def check_start_and_resumption(c, nodes):
    api = nodes[0]
    fill_topic(api, "t")
    records, last_id = [], None
    for node in nodes * 2:
        with Stream(node, "t", "from=start", last_id) as stream:
            records += stream.take(1)
            last_id = stream.id
    assert positions(records) == [(0, 0), (1, 0), (1, 1), (2, 0), (2, 1), (2, 2)]
    for query in ("partition=2&offset=2", f"time_ms={max(record['timestamp_ms'] for record in records)}"):
        with Stream(api, "t", query) as stream:
            assert positions(stream.take(1)) == [(2, 2)]
    for query, status in [("from=middle", 400), ("offset=0", 400), ("partition=0&offset=9", 400), ("partition=3", 404)]:
        api("GET", "/topics/t/events?" + query, status=status)
    for bad_id, status in [("x", 400), (last_id + ",0:-1", 400), (last_id + ",999:0", 404)]:
        api("GET", "/topics/t/events", status=status, headers={"Last-Event-ID": bad_id})
    with Stream(api, "t") as stream:
        api("PATCH", "/topics/t", {"partitions": 4})
        for partition in (3, 1):
            api("POST", "/topics/t/records", {"partition": partition, "value": "a\n\nb"})
        assert positions(stream.take(2)) == [(1, 2), (3, 0)]
        api("DELETE", "/topics/t")
        assert stream.next_data("problem")["code"] == "unknown_topic" and not stream.next_event()
    fill_topic(api, "t")
    assert "has been deleted" in str(api("GET", "/topics/t/events", status=404, headers={"Last-Event-ID": last_id}))


def check_slow_reader_is_not_read_ahead_of(c, nodes):
    api, count, sent = nodes[0], 400, [metric(nodes[0], "flotilla_http_api_events_total")]
    api("POST", "/topics", {"name": "big", "partitions": 1, "replicas": 1})
    c.tool("produce", "big", "--compression", "zstd", input=("v" * 50000 + "\n") * count)
    with Stream(api, "big", "from=start") as stream:
        eventually(lambda: sent.append(metric(api, "flotilla_http_api_events_total")) or sent[0] < sent[-1] == sent[-4:][0])
        assert sent[-1] - sent[0] < count
        assert [record["offset"] for record in stream.take(count)] == list(range(count))


def check_hangup_ends_a_wait(c, nodes):
    """The abandoned waits must end before that of the witness, which is shorter."""
    nodes[0]("POST", "/topics", {"name": "quiet", "partitions": 1})
    nodes[0]("PUT", "/queues/quiet")
    connections = []
    for api in nodes:
        api("GET", "/topics/quiet/partitions/0/records")
        for request in [("GET", "/v1/topics/quiet/partitions/0/records?wait_ms=10000"), ("POST", "/v1/queues/quiet/receive", b'{"wait_ms": 10000}')]:
            connections.append(api.connect())
            connections[-1].request(*request)
    witness = nodes[0].connect()
    witness.request("GET", "/v1/topics/quiet/partitions/0/records?wait_ms=8000")
    for connection in connections:
        connection.sock.shutdown(socket.SHUT_WR)
    for connection in connections:
        assert connection.sock.recv(12) in (b"HTTP/1.1 200", b"")  # The node may drop the response.
    nodes[0]("POST", "/topics/quiet/records", {"value": "late"})
    assert values(json.load(witness.getresponse())["records"]) == ["late"]


def check_quota_is_charged_on_the_leader(c, nodes):
    leaders = [p["leader"] for p in nodes[0]("GET", "/topics/t/partitions")["items"]]
    other = next(partition for partition, leader in enumerate(leaders) if leader != leaders[0])
    api = nodes[leaders[other] - 1]
    api("PATCH", "/quotas", {"default_user": True, "produce_bytes_per_s": 1000})
    eventually(lambda: all(node("GET", "/quotas")["total"] == 1 for node in nodes))
    api("POST", "/topics/t/records", {"partition": 0, "value": "v" * 50000})  # Small enough for Valgrind.
    for node in nodes:
        assert "quota" in node("POST", "/topics/t/records", {"partition": 0}, 429)["detail"]
    api("POST", "/topics/t/records", {"partition": other})
    api("PATCH", "/quotas", {"default_user": True, "produce_bytes_per_s": 0})
    eventually(lambda: all(node("GET", "/quotas")["total"] == 0 for node in nodes))


def check_key_and_stream_survive_their_leader(c, nodes):
    def append(api, key, **options):
        return api("POST", "/topics/safe/records", {"value": key, **options}, headers={"Idempotency-Key": key})

    nodes[0]("POST", "/topics", {"name": "safe", "partitions": 5})
    first = append(nodes[0], "a")
    assert not first["duplicate"]
    leader = nodes[0]("GET", "/topics/safe/partitions")["items"][first["partition"]]["leader"]
    survivor = leader % 3 + 1
    with Stream(nodes[survivor - 1], "safe", "from=start") as stream:
        c.local("kill", str(leader))
        for api in nodes[:leader - 1] + nodes[leader:]:
            eventually(lambda: not api("GET", "/cluster")["nodes"][leader - 1]["alive"])
            assert append(api, "a") == {**first, "duplicate": True}
        append(api, "b", partition=first["partition"])
        assert values(stream.take(2)) == ["a", "b"]
        c.local("restart", str(leader))
        c.local("restart", str(survivor))
        eventually(lambda: not stream.next_event())


def check_event_source_is_not_turned_away(api):
    headers = {"Accept": "text/event-stream"}
    api("GET", "/topics/none/events", status=404, headers=headers)
    with contextlib.ExitStack() as stack:
        last_id = stack.enter_context(Stream(api, "t")).next_event()["id"]
        for _ in range(100):
            connection = stack.enter_context(contextlib.closing(api.connect()))
            connection.request("GET", "/v1/topics/t/events")
            if stack.enter_context(connection.getresponse()).status == 429:
                break
        api = Client(api.address)
        api.headers.update(headers)
        with Stream(api, "t", last_id=last_id) as stream:
            assert stream.next_data("problem")["status"] == 429 and stream.id == last_id and not stream.next_event()


def check_mistakes_are_explained(c, nodes):
    api = nodes[0]
    for path in ("/topics/t/records", "/queues/quiet/messages", "/queues/quiet/requests", "/exchanges/amq.topic/messages"):
        assert "empty" in api("POST", path, status=400)["detail"]
        assert "omit" in api("POST", path, {"value": None}, 400)["detail"]
    assert "0 and ends at 1" in api("GET", "/topics/quiet/partitions/0/records?offset=9", status=400)["detail"]


def check_all(c):
    nodes = [Client(address) for address in c.addresses]
    for check in (check_start_and_resumption, check_slow_reader_is_not_read_ahead_of, check_hangup_ends_a_wait, check_mistakes_are_explained,
                  check_quota_is_charged_on_the_leader, check_key_and_stream_survive_their_leader):
        print(" ", check.__name__, flush=True)
        check(c, nodes)


def test_open_cluster():
    with cluster(STABLE_LEADERS, FEW_CONNECTIONS) as c:
        check_all(c)


def test_stream_limit():
    with cluster("--nodes", "1", FEW_CONNECTIONS) as c:
        c.tool("topic", "create", "t")
        c.tool("consume", "t", "--last", "1")  # Waits for the leaders.
        check_event_source_is_not_turned_away(Client(c.addresses[0]))


def check_host_rule_applies_to_the_client(c, admin, clients):
    """The nodes connect to each other from 127.0.0.1."""
    def status_from(api, host):
        connection = api.connect()
        connection.source_address = (host, 0)
        connection.request("POST", "/v1/topics/t/records", b"{}", headers=api.headers)
        return connection.getresponse().status

    admin("POST", "/acls", {"rules": [{"principal": "User:ann", "operation": "write", "resource": "topic", "name": "t", "host": "127.0.0.9"}]})
    for api in clients:
        eventually(lambda: status_from(api, "127.0.0.9") == 201)
        assert status_from(api, "127.0.0.1") == 403


def check_repeated_login_is_not_hashed_or_audited(c, admin, clients):
    def costs():
        """A change marks the point up to which the audit log has been written."""
        admin("POST", "/acls", {"rules": [{"principal": "User:x", "operation": "read", "resource": "topic", "name": (mark := os.urandom(8).hex())}]})
        log = lambda: "".join(open(path).read() for path in glob.glob(c.directory + "/**/audit*", recursive=True))
        eventually(lambda: mark in log())
        return metric(admin, "flotilla_password_hashes_total"), log().count('"login"')

    before = costs()
    for _ in range(20):
        clients[0]("GET", "/whoami")
    # The entries of both users may expire meanwhile.
    assert all(0 < old <= new <= old + 2 for old, new in zip(before, costs()))


def check_password_does_not_stay_in_memory(c, admin):
    def memory_has(text):
        with open(f"/proc/{pid}/maps") as maps, open(f"/proc/{pid}/mem", "rb", 0) as memory:
            regions = [(int(start, 16), int(end, 16)) for start, end in re.findall(r"^(\w+)-(\w+) rw-p", maps.read(), re.M)]
            # Larger regions are the shadow memory of a sanitizer.
            return any(text.encode() in os.pread(memory.fileno(), end - start, start) for start, end in regions if end - start < 1 << 27)

    pid, password = c.pid(1), os.urandom(40).hex()
    admin("POST", "/users", {"name": "forgetful", "password": password})
    with contextlib.suppress(PermissionError):
        eventually(lambda: not memory_has(password[40:]))
        assert memory_has("forgetful")


def check_stream_ends_with_its_right_or_user(c, admin, clients):
    rule = {"principal": "User:ann", "operation": "read", "resource": "topic", "name": "t"}
    for change, status in [(("POST", "/acls/revoke", rule), 403), (("DELETE", "/users/ann"), 401)]:
        admin("POST", "/acls", {"rules": [rule]})
        eventually(lambda: clients[0].send("GET", "/v1/topics/t/partitions/0/records")[0] == 200)
        with Stream(clients[0], "t") as stream:
            c.tool("produce", "t", "public")
            assert values(stream.take(1)) == ["public"]
            admin(*change)
            c.tool("produce", "t", "secret")
            assert stream.next_data("problem")["status"] == status and not stream.next_event()
    clients[0]("GET", "/whoami", status=401, headers={"X-Requested-With": "fetch"})
    assert "Basic" not in clients[0].response_headers["WWW-Authenticate"]


def test_secure_cluster():
    with cluster(STABLE_LEADERS, "--secure") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        with open(os.open(c.directory + "/password", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
            file.write(password := os.urandom(12).hex())
        for user in ("ann", "operator"):
            c.tool("user", "create", user, "--new-password-file", c.directory + "/password")
        c.tool("acl", "grant", "operator", "--cluster", "--operation", "alter")
        c.tool("topic", "create", "t", "--partitions", "1")
        admin = Client(c.addresses[0], tls, "operator:" + password)
        eventually(lambda: admin.send("GET", "/v1/users")[0] == 200)
        for check in (check_host_rule_applies_to_the_client, check_repeated_login_is_not_hashed_or_audited,
                      check_stream_ends_with_its_right_or_user):
            print(" ", check.__name__, flush=True)
            check(c, admin, [Client(address, tls, "ann:" + password) for address in c.addresses])


def test_password_is_wiped():
    """GnuTLS frees its own buffers without wiping them, so the listener has no TLS."""
    with cluster("--nodes", "1", "--node-option=--access-control=permissive") as c:
        check_password_does_not_stay_in_memory(c, Client(c.addresses[0]))


if __name__ == "__main__":
    run_cases(globals())
