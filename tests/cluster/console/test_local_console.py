#!/usr/bin/env python3
"""test_local_console.py BUILD_DIR [CASE...]: tests `flotilla local console` without a browser: its proxy, its defenses and its end."""
import concurrent.futures
import contextlib
import glob
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import urllib.parse

from support.cluster import cluster, console_url, has_exited, states, status_of
from support.http_api import Client, Stream
from support.wait import wait_until

PAGE = {"X-Requested-With": "test"}


def connect(c, **options):
    tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"]) if status_of(c)["secure"] else None
    return Client(urllib.parse.urlsplit(console_url(c)).netloc, tls, **options)


def press(api, node, action, headers=()):
    return api.send("POST", f"/local/nodes/{node}/{action}", headers={**PAGE, **dict(headers)})[0]


def console_pid(c):
    """Returns the process that has the file DIR/console open."""
    for link in glob.glob("/proc/[0-9]*/fd/3"):
        with contextlib.suppress(OSError):
            if os.readlink(link) == c.directory + "/console":
                return int(link.split("/")[2])


@contextlib.contextmanager
def ending(pid):
    assert not has_exited(pid)
    yield
    wait_until(lambda: has_exited(pid))


def port_of(address):
    return int(address.split(":")[1], 16)


def tcp_sockets():
    with open("/proc/net/tcp") as table:
        return [row for row in map(str.split, table) if row[3] == "01"]


def proxy_sockets(c):
    """Returns the console's established connections to nodes, as the node of each."""
    ports = {int(address.split(":")[1]): i + 1 for i, address in enumerate(c.addresses)}
    own = set()
    for link in glob.glob(f"/proc/{console_pid(c)}/fd/*"):
        with contextlib.suppress(OSError):
            own.add(os.readlink(link))
    return [ports[port_of(row[2])] for row in tcp_sockets() if f"socket:[{row[9]}]" in own and port_of(row[2]) in ports]


def check_attacks(c, api):
    port = api.address.split(":")[1]
    for headers in [{"Host": "attacker.test:" + port}, {"Host": "attacker.test:" + port, "Origin": "http://attacker.test:" + port, "Sec-Fetch-Site": "same-origin"},
                    {"Host": f"127.0.0.1:{port}.attacker.test"}, {"Origin": "http://attacker.test"}, {"Origin": "null"}, {"Origin": "http://127.0.0.1:1"},
                    {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}]:
        for method, path in [("POST", "/local/nodes/1/kill"), ("OPTIONS", "/local/nodes/1/kill"), ("GET", "/local/nodes"), ("GET", "/v1/topics"), ("DELETE", "/v1/topics/t")]:
            status, response_headers, _ = api.send(method, path, headers={**PAGE, **headers})
            assert status == 403 and "access-control" not in str(response_headers).lower(), (headers, method, path, status)
    assert api.send("POST", "/local/nodes/1/kill")[0] == 403
    assert api.send("GET", "/local/nodes/1/kill", headers=PAGE)[0] == 404
    assert api.send("GET", "http://example.org/", headers={"Host": api.address})[0] == 403
    assert [press(api, *bad) for bad in [(0, "kill"), (4, "kill"), (-1, "kill"), (1, "kill/"), (1, "")]] == [409, 409, 409, 404, 404]
    status, headers, _ = api.send("GET", "/", headers={"Sec-Fetch-Site": "cross-site"})
    assert status == 200 and headers["X-Frame-Options"] == "DENY" and "frame-ancestors 'none'" in headers["Content-Security-Policy"]
    with socket.socket() as other:
        assert other.connect_ex(("127.0.0.2", int(port))) != 0, "the console listens on more than 127.0.0.1"
    assert Client(c.addresses[0]).send("POST", "/local/nodes/1/kill", headers=PAGE)[0] in (404, 405)
    assert states(c) == ["running"] * 3 and api("GET", "/topics/t")


def check_proxy(c, api):
    api("PUT", "/queues/a%2Fb%20%2541%3F", {})
    assert api("GET", "/queues/a%2Fb%20%2541%3F")["name"] == "a/b %41?"
    assert api.send("HEAD", "/")[::2] == (200, b"")
    assert api.send("GET", "/", headers={"If-None-Match": api.send("GET", "/")[1]["ETag"]})[0] == 304
    assert api.send("POST", "/v1/topics", b" " * (33 << 20))[0] == 413
    with Stream(api, "t") as stream:
        stream.next_event()
        api("POST", "/topics/t/records", {"value": "x" * 300000})
        assert stream.take(1)[0]["offset"] == 0


def check_frozen_node(c, api):
    """The node freezes with a request in flight. A read continues on another node, and a write is not repeated.

    If the frozen node has led the partition, the other node may respond with its own error during the election."""
    api("POST", "/topics", {"name": "empty", "partitions": 1})
    with concurrent.futures.ThreadPoolExecutor() as pool:
        for request, expected in [(("GET", "/v1/topics/empty/partitions/0/records?offset=0&wait_ms=3000"), (200, 503, 504)),
                                  (("POST", "/v1/queues/q/receive", b'{"wait_ms": 10000}'), (502,))]:
            wait_until(lambda: not proxy_sockets(c))
            pending = pool.submit(api.send, *request)
            wait_until(lambda: proxy_sockets(c))
            [node] = proxy_sockets(c)
            with c.frozen(node):
                status, _, body = pending.result()
                assert status in expected and (status != 502 or b"may have taken effect" in body), (status, body)
                assert api("GET", "/whoami")


def check_closed_port(c, api):
    """A node that is starting has a process, but refuses connections. A write then goes to another node."""
    def can_write():
        status, _, body = api.send("POST", "/v1/topics/t/records", b'{"value": "v"}')
        assert b"may have taken effect" not in body
        return status < 300

    path = c.directory + "/cluster.json"
    with open(path) as file:
        original = file.read()
    # Each step changes the result, which shows that the console has read the file.
    for closed in [(1, 2, 3), (1, 2), (1, 2, 3), (2, 3), (1, 2, 3), ()]:
        layout = json.loads(original)
        for node in closed:
            layout["nodes"][node - 1]["http_port"] = 1
        with open(path + ".new", "w") as file:
            json.dump(layout, file)
        os.rename(path + ".new", path)
        wait_until(lambda: can_write() == (len(closed) < 3))


def check_buttons(c, api):
    assert (press(api, 1, "kill"), press(api, 2, "pause")) == (200, 200)
    wait_until(lambda: states(c) == ["down", "paused", "running"])
    assert api("GET", "/whoami") and press(api, 1, "kill") == 409
    assert (press(api, 2, "resume"), press(api, 2, "kill"), press(api, 3, "kill")) == (200, 200, 200)
    assert api.send("GET", "/v1/whoami")[0] == 502 and states(c) == ["down"] * 3
    assert [press(api, node, "restart") for node in (1, 2, 3)] == [200] * 3
    wait_until(lambda: api.send("GET", "/v1/topics/t")[0] == 200 and states(c) == ["running"] * 3)
    before = c.pid(3)
    assert (press(api, 3, "pause"), press(api, 3, "restart")) == (200, 200)
    wait_until(lambda: c.pid(3) not in (0, before))
    c.local("start")
    c.local("add")
    wait_until(lambda: press(api, 4, "kill") == 200)
    assert not glob.glob(c.directory + "/node-*/lost"), "an end counts as unexpected"


def test_open():
    with cluster() as c:
        api = connect(c)
        assert api.address not in c.addresses and c.environment["FLOTILLA_HTTP"] == "http://" + c.addresses[0]
        api("POST", "/topics", {"name": "t", "partitions": 1})
        api("PUT", "/queues/q", {})
        for check in check_attacks, check_proxy, check_closed_port, check_frozen_node, check_buttons:
            check(c, api)


def test_secure():
    with cluster("--secure") as c:
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            password = file.read().strip()
        c.tool("user", "create", "bob", "--new-password-file", c.environment["FLOTILLA_PASSWORD_FILE"])
        nobody, bob, wrong, admin = [connect(c, login=login) for login in (None, "bob:" + password, "admin:" + password[:-1], "admin:" + password)]
        wait_until(lambda: press(bob, 3, "kill") == 403)
        assert [press(api, 3, "kill") for api in (nobody, wrong)] == [401, 401]
        assert nobody.send("GET", "/v1/topics")[0] == 401, "the proxy has credentials of its own"
        assert press(admin, 3, "kill", {"Origin": "http://" + admin.address}) == 403
        cookie = {"Cookie": admin.send("POST", "/auth/session", headers=PAGE)[1]["Set-Cookie"].split(";")[0]}
        assert nobody.send("GET", "/v1/topics", headers=cookie)[0] == 401, "a node must still require its page's header"
        assert press(nobody, 3, "kill", {**cookie, "Sec-Fetch-Site": "same-site"}) == 403 and states(c) == ["running"] * 3
        assert press(nobody, 3, "kill", cookie) == 200
        c.local("kill", "1")
        c.local("kill", "2")
        assert [press(nobody, 1, "restart", cookie), press(bob, 1, "restart"), press(wrong, 1, "restart")] == [403] * 3
        assert states(c) == ["down"] * 3 and press(admin, 1, "restart") == 200
        wait_until(lambda: states(c)[0] == "running")


def test_end():
    with cluster("--nodes", "1") as c:
        url = console_url(c)
        with ending(console_pid(c)):
            c.local("stop")
        assert "console" not in status_of(c)
        c.local("start")
        assert console_url(c) == url

        shutil.copytree(c.directory, c.directory + "-copy", ignore=shutil.ignore_patterns("pid", "data"))
        subprocess.run(["flotilla", "local", "destroy", "--yes", "--dir", c.directory + "-copy"], check=True, capture_output=True)
        assert console_url(c) == url and not os.path.exists(c.directory + "-copy")

        with ending(console_pid(c)):
            os.kill(c.pid(1), signal.SIGTERM)
        c.local("restart", "1")
        assert console_url(c) == url

        with ending(console_pid(c)):
            foreground = subprocess.Popen(["flotilla", "local", "console", "--dir", c.directory], stdout=subprocess.PIPE, text=True)
        assert foreground.stdout.readline() == f"Console: {url}/\n"
        node = c.pid(1)
        with c.frozen(1):
            shutil.rmtree(c.directory)
            assert foreground.wait(30) == 0
            os.kill(node, signal.SIGTERM)


def test_owned():
    """A console that ends with its parent thread, as that of a demo does, takes the nodes along that it has restarted."""
    def restart_node():
        process = subprocess.Popen(["setpriv", "--pdeathsig=KILL", "flotilla", "local", "console", "--dir", c.directory], stdout=subprocess.PIPE)
        assert process.stdout.readline()
        before = c.pid(1)
        assert press(connect(c), 1, "restart") == 200
        wait_until(lambda: c.pid(1) not in (0, before))
        return process

    with cluster("--nodes", "1") as c:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            process = pool.submit(restart_node).result()
            assert states(c) == ["running"]
        assert process.wait(30) == -signal.SIGKILL
        wait_until(lambda: states(c) == ["down"])


if __name__ == "__main__":
    for case in sys.argv[2:] or ["open", "secure", "end", "owned"]:
        globals()["test_" + case]()
        print("passed:", case, flush=True)
