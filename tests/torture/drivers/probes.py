#!/usr/bin/env python3
"""probes.py FLOTILLA OFFSETS stay|fail-over KAFKA_BOOTSTRAP NAME ID [CA_FILE USER PASSWORD_FILE]: runs the kinds of client that the
torture test has no library for, until the input ends. OFFSETS are those of the Kafka, HTTP, SQS and NATS ports from the native one.

It prints "NODES AWAY KIND" for each success. NODES is the mask of the client's home nodes, or 0 if it chooses its nodes itself.
With fail-over, a client tries the next node after each failure, and AWAY is 1 until a line of input sends it home.

A probe sends one request at a time, so the time between its successes is its latency. It uses three queues, partitions or
streams in turn, and continues only after a success, so it notices a pause of any of them."""
import base64
import hashlib
import hmac
import http.client
import itertools
import json
import os
import socket
import ssl
import subprocess
import sys
import threading
import time

NODES = 3
PACE_S, ADMIN_PACE_S, TIMEOUT_S = 0.03, 0.1, 3
HTTP, SQS, NATS = 2, 5, 6  # The offsets of a local node's ports from its native port, if it has one core.
KEY_ID, SECRET = "FLOT" + "P" * 16, "p" * 40

stopped = threading.Event()  # Ends the probes.
clients, children = [], []


class Failure(Exception):
    pass


FAILURES = (Failure, OSError, http.client.HTTPException)


class Node:
    """One client's connections to its home node, or to one of the `fallbacks`. `login` is None, or (CA file, user, password)."""

    def __init__(self, host, native_port, login, fallbacks=()):
        self.host, self.native_port, self.login = host, native_port, login
        self.addresses, self.position, self.is_recalled = [(host, native_port), *fallbacks], 0, False
        self.tls = login and ssl.create_default_context(cafile=login[0])
        self.connections = {}

    def close(self):
        while self.connections:
            self.connections.popitem()[1].close()

    def move_to(self, position):
        self.close()
        self.position, self.is_recalled = position % len(self.addresses), False
        self.host, self.native_port = self.addresses[self.position]

    def is_away(self):
        return self.position != 0

    def request(self, offset, method, path, body, headers):
        if offset not in self.connections:
            address = (self.host, self.native_port + offset)
            self.connections[offset] = (http.client.HTTPSConnection(*address, timeout=TIMEOUT_S, context=self.tls) if self.tls
                                        else http.client.HTTPConnection(*address, timeout=TIMEOUT_S))
        self.connections[offset].request(method, path, body, headers)
        response = self.connections[offset].getresponse()
        text = response.read()
        if response.status >= 300:
            raise Failure(f"{method} {path}: {response.status} {text[:200]}")
        return json.loads(text or "{}")

    def api(self, method, path, body=None):
        headers = {"Authorization": "Basic " + base64.b64encode(":".join(self.login[1:]).encode()).decode()} if self.login else {}
        return self.request(HTTP, method, "/v1" + path, body if body is None else json.dumps(body).encode(), headers)

    def sqs(self, action, **arguments):
        body = json.dumps(arguments).encode()
        headers = {"host": f"{self.host}:{self.native_port + SQS}", "x-amz-date": time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()),
                   "x-amz-target": "AmazonSQS." + action}
        if self.login:
            headers["authorization"] = signature_v4(headers, body)
        return self.request(SQS, "POST", "/", body, {**headers, "content-type": "application/x-amz-json-1.0"})

    def nats(self):
        if NATS not in self.connections:
            self.connections[NATS] = Nats(self)
        return self.connections[NATS]


def signature_v4(headers, body):
    """Returns the Authorization header. The headers must be in lower case and sorted."""
    scope, names = [headers["x-amz-date"][:8], "local", "sqs", "aws4_request"], ";".join(headers)
    request = ["POST", "/", "", *(f"{n}:{v}" for n, v in headers.items()), "", names, hashlib.sha256(body).hexdigest()]
    text = ["AWS4-HMAC-SHA256", headers["x-amz-date"], "/".join(scope), hashlib.sha256("\n".join(request).encode()).hexdigest()]
    key = b"AWS4" + SECRET.encode()
    for part in *scope, "\n".join(text):
        key = hmac.digest(key, part.encode(), "sha256")
    return f"{text[0]} Credential={KEY_ID}/{text[2]}, SignedHeaders={names}, Signature={key.hex()}"


class Nats:
    def __init__(self, node):
        self.socket = socket.create_connection((node.host, node.native_port + NATS), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.recv(65536)  # INFO is sent before the TLS handshake.
        if node.tls:
            self.socket = node.tls.wrap_socket(self.socket, server_hostname=node.host)
        self.input, self.inbox = self.socket.makefile("rb"), "in." + os.urandom(8).hex()
        login = {"user": node.login[1], "pass": node.login[2]} if node.login else {}
        self.send("CONNECT " + json.dumps({"verbose": False, "headers": True, "no_responders": True, **login}), f"SUB {self.inbox} 1")

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, *lines):
        self.socket.sendall("".join(line + "\r\n" for line in lines).encode())

    def publish(self, subject, body="", reply=""):
        self.send(f"PUB {subject} {reply} {len(body)}", body)

    def receive(self):
        """Returns the reply subject of the next message. Raises a Failure if it is a status or an error."""
        while (words := self.input.readline().decode().split()) and words[0] not in ("MSG", "HMSG", "-ERR"):
            if words[0] == "PING":
                self.send("PONG")
        content = self.input.read(int(words[-1]) + 2) if words and words[0] != "-ERR" else None
        if content is None or content.startswith(b"NATS/1.0 ") or b'"error"' in content:
            raise Failure(f"{words} {content}")
        return words[3]

    def request(self, subject, body=""):
        self.publish(subject, body, self.inbox)
        return self.receive()


# ---- the probes. `name` is a queue or stream that only this probe uses, and `turn` counts its successes. ----

def http_queue(node, name, turn):
    node.api("POST", f"/queues/{name}/messages", {"value": "job"})
    message, = node.api("POST", f"/queues/{name}/receive", {"limit": 1, "wait_ms": 1000})["messages"] or fail("no message")
    node.api("POST", f"/queues/{name}/settle", {"receipt": message["receipt"]})


def http_topic(node, name, turn):
    offset = node.api("POST", "/topics/probes/records", {"partition": turn % NODES, "value": "event"})["offset"]
    node.api("GET", f"/topics/probes/partitions/{turn % NODES}/records?offset={offset}&limit=1")


def sqs_queue(node, name, turn):
    node.sqs("SendMessage", QueueUrl=name, MessageBody="job")
    message, = node.sqs("ReceiveMessage", QueueUrl=name, WaitTimeSeconds=1).get("Messages") or fail("no message")
    node.sqs("DeleteMessage", QueueUrl=name, ReceiptHandle=message["ReceiptHandle"])


def jetstream(node, name, turn):
    nats = node.nats()
    nats.request(name, "event")
    nats.publish(nats.request(f"$JS.API.CONSUMER.MSG.NEXT.{name}.c", '{"batch":1,"expires":1000000000}'), "+ACK")


def change(node, name, turn):
    node.api("PATCH", "/topics/probes", {"settings": {"segment.ms": str(3600000 + turn)}})


def query(node, name, turn):
    node.api("GET", f"/queues/{name}")
    node.api("GET", "/cluster")


def fail(reason):
    raise Failure(reason)


# The kind, the probe, the prefix of its names, and its pace. The probes of a kind share their queues.
PROBES = [("HTTP queue client", http_queue, "http", PACE_S), ("HTTP topic client", http_topic, "", PACE_S),
          ("SQS client", sqs_queue, "sqs", PACE_S), ("JetStream client", jetstream, "stream", PACE_S),
          ("administrative changes", change, "", ADMIN_PACE_S), ("administrative queries", query, "http", ADMIN_PACE_S)]


def set_up(node, user):
    node.api("POST", "/topics", {"name": "probes", "partitions": NODES})
    for prefix, i in itertools.product(("http", "sqs", "native"), range(NODES)):
        node.api("PUT", f"/queues/{prefix}{i}", {})
    for name in (f"stream{i}" for i in range(NODES)):
        node.nats().request(f"$JS.API.STREAM.CREATE.{name}", json.dumps({"name": name, "subjects": [name], "num_replicas": NODES}))
        node.nats().request(f"$JS.API.CONSUMER.CREATE.{name}.c",
                            json.dumps({"stream_name": name, "config": {"durable_name": "c", "ack_policy": "explicit"}}))
    if user:
        node.api("PUT", f"/users/{user}/access-keys/{KEY_ID}", {"secret_access_key": SECRET})
    node.close()


def repeat(node, step, pace_s, succeeded):
    """Calls step(turn) on a thread of its own. After a failure, it connects again, to the next node if it has fallbacks."""
    def loop():
        turn = 0
        while not stopped.is_set():
            if node.is_recalled:
                node.move_to(0)
            try:
                step(turn)
                turn += 1
                succeeded()
            except FAILURES as error:
                if stopped.is_set():
                    return
                print(f"{time.strftime('%T')} {node.host}:{node.native_port}: {error!r}", file=sys.stderr)
                node.move_to(node.position + 1)
            time.sleep(pace_s)
    clients.append(node)
    threading.Thread(target=loop, daemon=True).start()


def start_subjects(index, requester, responder, succeeded):
    def respond(turn):
        (nats := responder.nats()).send(f"SUB ping{index} 2")
        nats.socket.settimeout(None)
        while not responder.is_recalled:
            nats.publish(nats.receive())

    def request(turn):
        # Core NATS may lose a message when a link fails, and the probe must not add a long wait of its own.
        (nats := requester.nats()).socket.settimeout(0.5)
        nats.request(f"ping{index}")
    repeat(responder, respond, PACE_S, lambda: None)
    repeat(requester, request, PACE_S, succeeded)


def start(addresses, login, report, admin_login, fails_over=False):
    """Starts each probe on each node. `addresses` are the hosts and native ports. report(nodes, kind, is_away) receives the successes."""
    def client_of(i):
        return Node(*addresses[i], login, addresses[i + 1:] + addresses[:i] if fails_over else ())

    set_up(Node(*addresses[0], admin_login), login and login[1])
    for i in range(NODES):
        for kind, probe, prefix, pace_s in PROBES:
            node = client_of(i)
            repeat(node, lambda turn, n=node, f=probe, p=prefix: f(n, f"{p}{turn % NODES}", turn), pace_s,
                   lambda n=node, nodes=1 << i, kind=kind: report(nodes, kind, n.is_away()))
        other = (i + 1) % NODES
        pair = client_of(i), client_of(other)
        start_subjects(i, *pair, lambda pair=pair, nodes=1 << i | 1 << other:
                       report(nodes, "NATS request and reply", any(map(Node.is_away, pair))))


def run_native_queues(tool, options, report):
    """Passes messages through the tool's sender and receiver."""
    def spawn(*arguments, **pipe):
        return subprocess.Popen([tool, "queue", *arguments, *options], bufsize=0, **pipe)
    queues = [(spawn("send", f"native{i}", stdin=subprocess.PIPE, stdout=subprocess.DEVNULL),
               spawn("receive", "--follow", f"native{i}", stdout=subprocess.PIPE)) for i in range(NODES)]
    children.extend(itertools.chain(*queues))
    for sender, receiver in itertools.cycle(queues):
        sender.stdin.write(b"job\n")
        if not receiver.stdout.readline():
            return
        report(0, "native queue client", False)
        time.sleep(PACE_S)


def main(tool, offsets, mode, bootstrap, name, identifier, *credentials):
    global HTTP, SQS, NATS
    kafka, HTTP, SQS, NATS = map(int, offsets.split(","))
    addresses = [(host, int(port) - kafka) for host, port in (address.split(":") for address in bootstrap.split(","))]
    login = (*credentials[:2], open(credentials[2]).read().strip()) if credentials else None
    options = ["--timeout=60s", "--bootstrap=" + ",".join(f"{host}:{port}" for host, port in addresses),
               *map("{}={}".format, ("--ca-file", "--user", "--password-file"), credentials)]

    def report(nodes, kind, is_away):
        os.write(1, f"{nodes} {is_away:d} {kind}\n".encode())
    start(addresses, login, report, login, fails_over=mode == "fail-over")
    threading.Thread(target=run_native_queues, args=(tool, options, report), daemon=True).start()
    try:
        for _ in sys.stdin:
            for client in filter(Node.is_away, clients):
                client.is_recalled = True
    finally:
        for child in children:
            child.kill()
        os._exit(0)


if __name__ == "__main__":
    main(*sys.argv[1:])
