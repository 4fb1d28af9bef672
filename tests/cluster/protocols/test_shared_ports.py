#!/usr/bin/env python3
"""test_shared_ports.py BUILD_DIR [CASE...]: tests that the cores of a node behave like one server behind its ports."""
import base64
import concurrent.futures
import contextlib
import glob
import http.client
import http.server
import json
import re
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
import types
import urllib.parse

from support import amqp_client as amqp
from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client
from support.ports import free_range
from support.tls_node import TlsNode
from support.wait import wait_until

CORES = 3


@contextlib.contextmanager
def node(*options):
    with cluster("--nodes", "1", "--cores", str(CORES), STABLE_LEADERS, *options) as c, contextlib.ExitStack() as c.stack:
        c.node = json.loads(c.tool("local", "status", "--json"))["nodes"][0]
        c.addresses = [f"127.0.0.1:{c.node['http_port']}"]
        c.tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"]) if "--secure" in options else None
        yield c


def loop_of(c, client):
    """Returns the epoll descriptor that watches the node's end of a connection. Each core has its own for each protocol."""
    ends = ":%04X \\w+:%04X " % (client.getpeername()[1], client.getsockname()[1])
    with open("/proc/net/tcp") as file:
        inode = int(next(line for line in file if re.search(ends, line)).split()[9])
    for path in glob.glob(f"/proc/{c.node['pid']}/fdinfo/*"):
        with contextlib.suppress(OSError), open(path) as file:
            if re.search(f"^tfd:.* ino:{inode:x} ", file.read(), re.M):
                return path
    raise AssertionError("no loop has the connection")


def one_per_core(c, connect, socket_of):
    """A busy machine can make a core look stuck, so this tries until the connections are on different cores."""
    clients = []

    def is_spread():
        while clients:
            clients.pop().close()
        clients.extend(connect() for _ in range(CORES))
        return len({loop_of(c, socket_of(client)) for client in clients}) == CORES

    wait_until(is_spread)
    return [c.stack.enter_context(contextlib.closing(client)) for client in clients]


def connect_http(c, protocol="http"):
    port = c.node[protocol + "_port"]
    connection = (http.client.HTTPSConnection("127.0.0.1", port, timeout=30, context=c.tls) if c.tls
                  else http.client.HTTPConnection("127.0.0.1", port, timeout=30))
    call(connection, "GET", "/livez")
    return connection


def http_per_core(c, protocol="http"):
    return one_per_core(c, lambda: connect_http(c, protocol), lambda connection: connection.sock)


def call(connection, method, path, body=None, headers=()):
    connection.request(method, path, None if body is None else json.dumps(body), dict(headers))
    response = connection.getresponse()
    text = response.read()
    return response.status, json.loads(text) if text[:1] == b"{" else text, response.headers


def connect_with(c, protocol, greeting):
    """Returns a socket whose greeting has been accepted."""
    connection = socket.create_connection(("127.0.0.1", c.node[protocol + "_port"]), 30)
    connection.sendall(greeting)
    assert b"flotilla" in connection.recv(4096).lower()
    return connection


class Nats:
    def __init__(self, c):
        self.socket = socket.create_connection(("127.0.0.1", c.node["nats_port"]), 30)
        self.input = self.socket.makefile("rb")
        self.is_open = self.input.readline().startswith(b"INFO")
        if self.is_open and c.tls:
            self.input.close()
            self.socket = c.tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
            self.input = self.socket.makefile("rb")
        if self.is_open:
            self.is_open = not any(line.startswith(b"-ERR") for line in self.flush('CONNECT {"verbose": false}\r\n'))

    def flush(self, text):
        self.socket.sendall(text.encode() + b"PING\r\n")
        return list(iter(lambda: self.input.readline() or b"PONG\r\n", b"PONG\r\n"))

    def receive(self):
        line = self.input.readline().decode().split()
        assert line[0] == "MSG", line
        self.input.readline()
        return line

    def close(self):
        self.input.close()
        self.socket.close()


def check_http(c):
    connections = http_per_core(c)
    for i in range(4 * CORES):  # Each core knows what another has just confirmed.
        assert call(connections[i % CORES], "PUT", f"/v1/queues/q{i}", {})[0] < 300
        assert f"q{i}" in [q["name"] for q in call(connections[(i + 1) % CORES], "GET", "/v1/queues")[1]["items"]]
    assert call(connections[0], "POST", "/v1/queues/q0/messages", {"value": "a"})[0] == 201
    [message] = call(connections[1], "POST", "/v1/queues/q0/receive", {"wait_ms": 10000})[1]["messages"]
    assert call(connections[2], "POST", "/v1/queues/q0/settle", {"receipt": message["receipt"]})[0] < 300
    assert all(call(each, "GET", "/api/queues/%2F/q0")[0] == 200 for each in http_per_core(c, "management"))
    with concurrent.futures.ThreadPoolExecutor(60) as pool:  # A burst is far larger than the inboxes.
        burst = list(pool.map(lambda _: connect_http(c), range(60)))
    assert len({loop_of(c, connection.sock) for connection in burst}) == CORES
    for connection in burst:
        connection.close()


def check_sqs(c):
    def sqs(core, action, **parameters):
        status, result, _ = call(connections[core], "POST", "/", parameters, {"X-Amz-Target": "AmazonSQS." + action})
        assert status == 200, result
        return result

    connections = http_per_core(c, "sqs")
    queue = sqs(0, "CreateQueue", QueueName="jobs")["QueueUrl"]
    sqs(1, "SendMessage", QueueUrl=queue, MessageBody="a")
    [message] = sqs(2, "ReceiveMessage", QueueUrl=queue, WaitTimeSeconds=20)["Messages"]
    sqs(0, "ChangeMessageVisibility", QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)
    [message] = sqs(1, "ReceiveMessage", QueueUrl=queue, WaitTimeSeconds=20)["Messages"]
    sqs(2, "DeleteMessage", QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])


def check_nats(c):
    requester, *workers = one_per_core(c, lambda: Nats(c), lambda client: client.socket)
    for worker in workers:
        worker.flush("SUB work group 1\r\nSUB end 2\r\n")
    requester.flush("SUB _INBOX.a.* 1\r\n" + "".join(f"PUB work _INBOX.a.{i} 0\r\n\r\n" for i in range(20)) + "PUB end 0\r\n\r\n")
    for worker in workers:
        while (message := worker.receive())[1] == "work":
            worker.socket.sendall(f"PUB {message[3]} 0\r\n\r\n".encode())
    assert sorted(requester.receive()[1] for _ in range(20)) == sorted(f"_INBOX.a.{i}" for i in range(20))


def check_amqp(c):
    caller, worker, other = one_per_core(c, lambda: amqp.Client(c.node["amqp_port"], c.tls), lambda client: client.socket)
    exclusive = b"\0\0" + amqp.short("rpc") + b"\x04" + amqp.table({})
    worker.call(amqp.DECLARE, exclusive, amqp.DECLARE_OK)
    other.socket.sendall(amqp.method(amqp.DECLARE, exclusive))
    assert b"RESOURCE_LOCKED" in other.read_frame()
    worker.consume("rpc")
    caller.call(amqp.CONSUME, b"\0\0" + amqp.short("amq.rabbitmq.reply-to") + amqp.short("c") + b"\x02" + amqp.table({}), amqp.CONSUME_OK)
    caller.publish(amqp.method(amqp.PUBLISH, b"\0\0" + amqp.short("") + amqp.short("rpc") + b"\0")
                   + amqp.frame(amqp.HEADER, struct.pack(">HHQH", 60, 0, 0, 0x0200) + amqp.short("amq.rabbitmq.reply-to")), 1)
    address = re.search(rb"amq\.rabbitmq\.reply-to\.[\w.]+", worker.receive().properties)[0].decode()
    worker.publish(amqp.message(address, b"reply"), 1)
    assert caller.receive().body == b"reply"


def check_stomp(c):
    def call(connection, frame):
        connection.sendall(frame.encode() + b"\0")
        return b"".join(iter(lambda: connection.recv(1) or b"\0", b"\0")).strip()

    sender, receiver, _ = one_per_core(c, lambda: connect_with(c, "stomp", b"CONNECT\naccept-version:1.2\n\n\0"), lambda client: client)
    assert call(sender, "SEND\ndestination:/queue/letters\nreceipt:1\n\na").startswith(b"RECEIPT")
    assert call(receiver, "SUBSCRIBE\ndestination:/queue/letters\nid:1\n\n").endswith(b"\n\na")


def check_pulsar(c):
    command = bytes([8, 2, 18, 5, 10, 1, ord("t"), 32, 21])  # CONNECT, with a client version and the protocol version 21
    one_per_core(c, lambda: connect_with(c, "pulsar", struct.pack(">II", len(command) + 4, len(command)) + command), lambda client: client)


def check_second_process(c):
    for setting in ("amqp", "http"):
        base = free_range(100)
        ports = {"peer": base, "client": base + 10, "kafka": base + 20, "amqp": 0, "http": 0, setting: c.node[setting + "_port"]}
        second = subprocess.run(["flotillad", "--data-dir", f"{c.directory}/{setting}", "--cores", "2",
                                 *(f"--{name}-port={port}" for name, port in ports.items())], capture_output=True, text=True, timeout=60)
        assert second.returncode == 1 and f"({setting}-port)" in second.stderr and "another program" in second.stderr, second
        with open(f"{c.directory}/{setting}/cores/wanted") as file:  # The next attempt must not fall back to one core.
            assert "cores=2" in file.read()


def test_state_is_the_same_on_every_connection():
    with node() as c:
        for check in (check_http, check_sqs, check_nats, check_amqp, check_stomp, check_pulsar, check_second_process):
            print(" ", check.__name__, flush=True)
            check(c)


def test_limits_apply_to_the_node():
    rate, size = 20000, 20000
    with node("--node-option=--max-connections=7", f"--node-option=--quota-produce-bytes-per-second={rate}") as c:
        clients = one_per_core(c, lambda: Nats(c), lambda client: client.socket)
        start = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda client: client.flush(f"PUB a {size}\r\n{'x' * size}\r\n" * 2 + "PUB a 0\r\n\r\n"), clients))
        assert time.monotonic() - start > 3  # The 6 s of the quota less its burst; each core alone would need 1 s.

        def add_client():
            clients.append(c.stack.enter_context(contextlib.closing(Nats(c))))
            return clients[-1].is_open

        wait_until(lambda: add_client() and sum(client.is_open for client in clients) == 7)
        assert not any(add_client() for _ in range(CORES))
        clients[1].close()
        wait_until(add_client)


def test_session_and_audit_log_over_tls():
    with node("--secure") as c:
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            login = Client(c.addresses[0], c.tls, "admin:" + file.read().strip()).headers
        connections = http_per_core(c)
        page = {"X-Requested-With": "console", "Origin": "https://" + c.addresses[0]}
        for i, connection in enumerate(connections):
            status, result, headers = call(connection, "POST", "/auth/session", headers={**page, **login})
            assert status == 200, result
            cookie = {**page, "Cookie": headers["Set-Cookie"].split(";")[0]}
            assert [call(each, "GET", "/v1/topics", headers=cookie)[0] for each in connections] == [200] * CORES
            assert call(connections[i - 1], "DELETE", "/auth/session", headers=cookie)[0] == 204
            assert call(connections[i - 2], "GET", "/v1/topics", headers=cookie)[0] == 401
        [log] = glob.glob(c.directory + "/**/audit.log", recursive=True)

        def logouts():
            with open(log) as file:
                return [event["node"] for event in map(json.loads, file) if event.get("operation") == "log-out"]

        wait_until(lambda: logouts() == [1] * CORES)


class Provider(http.server.BaseHTTPRequestHandler):
    """An identity provider for which the code is the nonce. The server's `key` names its signing key."""

    def do_GET(self):
        url = self.server.url
        if self.path == "/keys":
            modulus = openssl("rsa", "-in", self.server.key, "-noout", "-modulus").decode().split("=")[1]
            self.respond({"keys": [{"kty": "RSA", "kid": self.server.key[-1], "e": "AQAB", "n": base64url(bytes.fromhex(modulus))}]})
        else:
            self.respond({"issuer": url, "authorization_endpoint": url + "/login", "token_endpoint": url + "/token", "jwks_uri": url + "/keys"})

    def do_POST(self):
        form = urllib.parse.parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.respond({"id_token": sign(self.server, aud="console", nonce=form["code"][0])})

    def respond(self, value):
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())


def openssl(*arguments, data=None):
    return subprocess.run(["openssl", *arguments], input=data, capture_output=True, check=True).stdout


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def sign(provider, **claims):
    now = int(time.time())
    parts = {"alg": "RS256", "kid": provider.key[-1]}, {"iss": provider.url, "sub": "ada", "iat": now, "exp": now + 600, **claims}
    text = ".".join(base64url(json.dumps(part).encode()) for part in parts)
    return f"{text}.{base64url(openssl('dgst', '-sha256', '-sign', provider.key, data=text.encode()))}"


def check_oidc_login(c, connections, first):
    """Begins on one core, and finishes on another."""
    page = {"X-Requested-With": "console", "Origin": "https://" + c.addresses[0]}
    body = {"redirect_uri": page["Origin"] + "/"}
    status, result, headers = call(connections[first], "POST", "/auth/oidc/begin", body, page)
    assert status == 200, result
    query = urllib.parse.parse_qs(urllib.parse.urlsplit(result["url"]).query)
    status, result, headers = call(connections[first - 1], "POST", "/auth/oidc/finish", {**body, "code": query["nonce"][0], "state": query["state"][0]},
                                   {**page, "Cookie": headers["Set-Cookie"].split(";")[0]})
    assert status == 200, result
    [cookie] = [text.split(";")[0] for text in headers.get_all("Set-Cookie") if "flotilla-session" in text]
    assert [call(each, "GET", "/auth/session", headers={**page, "Cookie": cookie})[1]["user"] for each in connections] == ["sso:ada"] * CORES


def test_every_core_accepts_tokens_and_oidc_logins():
    with tempfile.TemporaryDirectory() as keys, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Provider) as provider:
        for name in "12":
            openssl("genrsa", "-out", f"{keys}/{name}", "2048")
        provider.url, provider.key = f"http://127.0.0.1:{provider.server_port}", keys + "/1"
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        settings = {"issuer": provider.url, "audience": "flotilla", "client-id": "console", "user-prefix": "sso:"}
        with node("--secure", *(f"--node-option=--oauth-{name}={value}" for name, value in settings.items())) as c:
            connections = http_per_core(c)
            for provider.key in keys + "/1", keys + "/2":  # Each core must notice the new key.
                bearer = {"Authorization": "Bearer " + sign(provider, aud="flotilla")}
                wait_until(lambda: [call(each, "GET", "/v1/whoami", headers=bearer)[0] for each in connections] == [200] * CORES, timeout_s=90)
                for core in range(CORES):
                    check_oidc_login(c, connections, core)
        provider.shutdown()


def test_every_core_reloads_its_certificate():
    server, base = TlsNode(sys.argv[1]), free_range(100)
    server.peer_port = base
    server.ports = {("http", "plaintext"): base + 10, ("http", "tls"): base + 11, ("amqp", "tls"): base + 12,
                    ("nats", "tls"): base + 13, ("kafka", "tls"): base + 20, ("native", "tls"): base + 30,
                    ("http", "mtls"): base + 14}
    server.access_options += ["--cores", str(CORES)]
    with server, contextlib.ExitStack() as stack:
        ports = {protocol + "_port": port for (protocol, security), port in server.ports.items() if security == "tls"}
        c = types.SimpleNamespace(node={"pid": server.process.pid, **ports}, stack=stack,
                                  tls=ssl.create_default_context(cafile=server.path("ca.pem")))

        def served_certificates():
            sockets = [connection.sock for connection in http_per_core(c)]
            for connect in (lambda: Nats(c), lambda: amqp.Client(ports["amqp_port"], c.tls)):
                sockets += [client.socket for client in one_per_core(c, connect, lambda client: client.socket)]
            for port in (ports[name] + core for name in ("kafka_port", "native_port") for core in range(CORES)):
                sockets.append(stack.enter_context(
                    c.tls.wrap_socket(socket.create_connection(("127.0.0.1", port), 30), server_hostname="127.0.0.1")))
            return {each.getpeercert(binary_form=True) for each in sockets}

        def renew(sends_signal):
            reloads = server.log().count("reloaded the TLS files")
            server.issue("node")
            if sends_signal:
                server.reload()
            wait_until(lambda: server.log().count("reloaded the TLS files") >= reloads + CORES)

        def check_certificate():
            with open(server.path("node.pem")) as file:
                assert served_certificates() == {ssl.PEM_cert_to_DER_cert(file.read())}

        def signal_causes_reloads():
            """The periodic checks are 5 s apart, so they cannot account for two reloads in less time."""
            start = time.monotonic()
            renew(True)
            renew(True)
            return time.monotonic() - start < 4

        check_nats(c)
        check_amqp(c)
        renew(False)
        check_certificate()
        wait_until(signal_causes_reloads, timeout_s=60)
        check_certificate()


if __name__ == "__main__":
    run_cases(globals())
