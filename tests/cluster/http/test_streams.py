#!/usr/bin/env python3
"""test_streams.py BUILD_DIR [CASE...]: tests server-sent events, cancellation, idempotency keys and quotas over HTTP."""
import contextlib
import glob
import os
import re
import ssl

from cluster.http.stream_checks import check_all, metric
from support.cases import run_cases
from support.cluster import FEW_CONNECTIONS, STABLE_LEADERS, cluster
from support.http_api import Client, Stream, values
from support.wait import wait_until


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
        wait_until(lambda: status_from(api, "127.0.0.9") == 201)
        assert status_from(api, "127.0.0.1") == 403


def check_repeated_login_is_not_hashed_or_audited(c, admin, clients):
    def costs():
        """A change marks the point up to which the audit log has been written."""
        admin("POST", "/acls", {"rules": [{"principal": "User:x", "operation": "read", "resource": "topic", "name": (mark := os.urandom(8).hex())}]})
        log = lambda: "".join(open(path).read() for path in glob.glob(c.directory + "/**/audit*", recursive=True))
        wait_until(lambda: mark in log())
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
        wait_until(lambda: not memory_has(password[40:]))
        assert memory_has("forgetful")


def check_stream_ends_with_its_right_or_user(c, admin, clients):
    rule = {"principal": "User:ann", "operation": "read", "resource": "topic", "name": "t"}
    for change, status in [(("POST", "/acls/revoke", rule), 403), (("DELETE", "/users/ann"), 401)]:
        admin("POST", "/acls", {"rules": [rule]})
        wait_until(lambda: clients[0].send("GET", "/v1/topics/t/partitions/0/records")[0] == 200)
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
        wait_until(lambda: admin.send("GET", "/v1/users")[0] == 200)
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
