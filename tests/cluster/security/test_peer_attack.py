#!/usr/bin/env python3
"""An attacker on the peer port passes as a node, deletes a topic and forges a record.

The attack succeeds against an open cluster, and with the node's real key, which proves that its frames are right.
Against a secure cluster it must change nothing and receive no byte. The attacker has every advantage but the key: it
knows the cluster id and the end of the log, and the node that it claims to be is down.
"""
import contextlib
import json
import os
import secrets
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile

from support import ROOT
from support.ports import free_port
from support.protocol_client import build_batch, decode, encode, read_schema
from support.tool import run_tool
from support.versions import PEER_PROTOCOL_VERSION
from support.wait import waiter

PEER_HELLO, PEER_RAFT, PEER_FORWARD, PEER_PING = 64, 65, 67, 69
NODES, CLAIMED = (1, 2, 3), 3
CLUSTER_ID = "bank/eu 1"  # It needs percent-encoding in a URI.
CLUSTER_URI = "flotilla://bank%2Feu%201"
TIMEOUT_S = 60
build = sys.argv[1]
if not shutil.which("openssl"):
    print("skipped: openssl is not installed")
    sys.exit(77)
directory = tempfile.mkdtemp(prefix="flotilla-peer-attack-")
proto = str(ROOT / "proto/schema")
schema = read_schema(f"{proto}/peer.proto") | read_schema(f"{proto}/metadata.proto")


def check(condition, what):
    if not condition:
        sys.exit(f"FAILED: {what}; the nodes' files are in {directory}")


wait_until = waiter(timeout_s=TIMEOUT_S, error=lambda text: check(False, text))


# ---- credentials ----


def certify(name, authority=None, uri=None):
    """Writes NAME.key and NAME.pem. Without `authority`, the certificate is that of a CA."""
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
               "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
    if authority:
        command += ["-CA", f"{authority}.pem", "-CAkey", f"{authority}.key", "-addext", "basicConstraints=CA:FALSE"]
    if uri:
        command += ["-addext", f"subjectAltName=URI:{uri}"]
    subprocess.run(command, cwd=directory, check=True, capture_output=True)


def tls_context(protocol, name):
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if name:
        context.load_cert_chain(f"{directory}/{name}.pem", f"{directory}/{name}.key")
    return context


certify("ca")
certify("other-ca")
for n in NODES:
    certify(f"node-{n}", "ca", f"{CLUSTER_URI}/node/{n}")
certify("wrong-ca", "other-ca", f"{CLUSTER_URI}/node/{CLAIMED}")
certify("client", "ca")
certify("other-cluster", "ca", f"flotilla://bank/node/{CLAIMED}")
with open(os.open(f"{directory}/secret", os.O_WRONLY | os.O_CREAT, 0o600), "w") as secret:
    print(secrets.token_hex(32), file=secret)
PLAIN = "plain text"
# Each is PLAIN, the name of a certificate, or None for TLS without one.
IMPOSTORS = (PLAIN, None, "wrong-ca", "client", "node-2", "other-cluster")


# ---- the cluster ----


class Cluster(contextlib.AbstractContextManager):
    """Three nodes with the topics `payments` and `audit`. Node CLAIMED is killed after the set-up."""

    def __init__(self, name, options):
        self.path, self.options, self.processes = f"{directory}/{name}", options, {}
        self.peer_ports = {n: free_port() for n in NODES}
        self.client_ports = {n: free_port() for n in NODES}

    def start(self):
        peers = ",".join(f"{n}@127.0.0.1:{port}" for n, port in self.peer_ports.items())
        for n in NODES:
            with open(f"{self.path}-{n}.log", "w") as log:
                self.processes[n] = subprocess.Popen(
                    [f"{build}/flotillad", f"--node-id={n}", f"--data-dir={self.path}-{n}", f"--peers={peers}",
                     f"--cluster-id={CLUSTER_ID}", f"--listeners=native://127.0.0.1:{self.client_ports[n]}",
                     "--offsets-partitions=1", *self.options(n)], stderr=log, env={})
        wait_until(lambda: self.json("cluster", "status").get("healthy"), "the cluster is healthy")
        for topic in ("payments", "audit"):
            self.tool("topic", "create", topic, "--partitions=1")
        self.processes[CLAIMED].kill()
        self.processes[CLAIMED].wait()
        self.tool("produce", "payments", text="genuine\n")
        wait_until(lambda: self.json("cluster", "status").get("controller") in (1, 2), "a controller is elected")
        check(self.records() == ["genuine"], "the set-up failed")

    def __exit__(self, *_):
        lost = {n: process.returncode for n, process in self.processes.items() if n != CLAIMED and process.poll() is not None}
        for process in self.processes.values():
            process.kill()
            process.wait()
        check(not lost, f"nodes ended with these statuses: {lost}")

    def tool(self, *arguments, text=""):
        return run_tool(*arguments, f"--bootstrap=127.0.0.1:{self.client_ports[1]}", status=None, program=f"{build}/flotilla",
                        input=text, timeout=TIMEOUT_S, env={}).stdout

    def json(self, *arguments):
        return json.loads(self.tool(*arguments, "--json") or "{}")

    def records(self):
        return self.tool("consume", "payments", "--exit-at-end").split()

    def topics(self):
        return {topic["name"] for topic in self.json("topic", "list")["items"]}

    def log(self, node):
        with open(f"{self.path}-{node}.log") as log:
            return log.read()

    def log_end(self):
        """Returns the Raft group of `payments`, and the index and term of its last entry."""
        dump = subprocess.run([f"{build}/flotilla", "log", "dump", "--json", "--records", f"{self.path}-1"],
                              capture_output=True, text=True, timeout=TIMEOUT_S, env={}).stdout
        for item in map(json.loads, dump.splitlines()):
            if item.get("kind") in ("segment", "wal_record"):
                group = item["group"]
            elif item.get("kind") == "batch":
                batch = item
            elif item.get("value") == "genuine":
                return group, batch["index"], batch["term"]
        return check(False, "no file holds the record")


# ---- the attacker ----


def frame(kind, header=b"", payload=b""):
    return struct.pack("<IIHH4sQ", 20 + len(header) + len(payload), len(header), kind, 0, b"FLTL", 1) + header + payload


def hello(node, cluster_id=CLUSTER_ID, claimed=CLAIMED):
    return frame(PEER_HELLO, encode(schema, "PeerHello", {
        "min_version": PEER_PROTOCOL_VERSION, "max_version": PEER_PROTOCOL_VERSION, "cluster_id": cluster_id, "node_id": claimed,
        "to_node_id": node, "max_feature_level": 1000}))


def delete_topic(name):
    request = encode(schema, "ControllerRequest", {"delete_topic": name})
    return frame(PEER_FORWARD, encode(schema, "PeerForward", {"type": 1, "header": request}))


def forge_record(group, index, term):
    """Returns the AppendEntries of a new leader: its barrier and a record at offset 1."""
    new_term = term + 100
    batch = bytearray(build_batch([(None, b"forged")]))
    struct.pack_into(">q", batch, 0, 1)
    struct.pack_into(">i", batch, 12, new_term)
    entries = [{"term": new_term, "kind": 2, "size": 8}, {"term": new_term, "kind": 1, "size": len(batch)}]
    return frame(PEER_RAFT, encode(schema, "RaftMessage", {
        "raft_group_id": group, "type": 1, "term": new_term, "prev_log_index": index, "prev_log_term": term,
        "entries": entries}), bytes(8) + batch)


def receive_frames(connection, count):
    """Returns the bytes received until `count` frames are complete or the connection ends."""
    data = b""
    try:
        for _ in range(count):
            start = len(data)
            while len(data) < start + 4 or len(data) < start + 4 + struct.unpack_from("<I", data, start)[0]:
                byte = connection.recv(1)
                if not byte:
                    return data
                data += byte
    except (ConnectionError, ssl.SSLError):
        pass
    return data


def exchange(port, credential, data, responses):
    with socket.create_connection(("127.0.0.1", port), TIMEOUT_S) as connection:
        try:
            if credential != PLAIN:
                connection = tls_context(ssl.PROTOCOL_TLS_CLIENT, credential).wrap_socket(connection)
            connection.sendall(data)
        except (ConnectionError, ssl.SSLError):
            return b""
        return receive_frames(connection, responses)


def attack(cluster, credential):
    """Returns all that the nodes sent. They have handled the frames when they respond to the ping or close."""
    frames = delete_topic("audit") + forge_record(*cluster.log_end()) + frame(PEER_PING)
    return b"".join(exchange(cluster.peer_ports[n], credential, hello(n) + frames, 2) for n in (1, 2))


def intercept(cluster, credential):
    """Listens at the address of the dead node, and returns the first frame that a node sends to it."""
    with socket.create_server(("127.0.0.1", cluster.peer_ports[CLAIMED])) as server:
        server.settimeout(TIMEOUT_S)
        connection, _ = server.accept()
    with connection:
        connection.settimeout(TIMEOUT_S)
        if credential == PLAIN:
            return connection.recv(65536)
        try:
            return receive_frames(tls_context(ssl.PROTOCOL_TLS_SERVER, credential).wrap_socket(connection, server_side=True), 1)
        except (ConnectionError, ssl.SSLError):
            return b""


# ---- the tests ----


def check_attack_succeeds(cluster, credential):
    check(CLUSTER_ID.encode() in intercept(cluster, credential), f"{credential} did not receive a HELLO")
    check(attack(cluster, credential), f"{credential} got no response")
    wait_until(lambda: cluster.topics() == {"payments"}, "the topic is deleted")
    wait_until(lambda: cluster.records() == ["genuine", "forged"], "a consumer reads the forged record")


def check_attacks_fail(cluster):
    """Lesson: a client, or anyone who reached the port, could pass as a peer and use requests meant for nodes."""
    for credential in IMPOSTORS:
        check(attack(cluster, credential) == b"", f"a node responded to {credential}")
    for credential in IMPOSTORS[2:]:
        check(intercept(cluster, credential) == b"", f"a node sent a frame to {credential}")
    check(intercept(cluster, PLAIN).startswith(b"\x16\x03"), "a node fell back to plain text")
    cluster.tool("produce", "payments", text="later\n")
    check(cluster.records() == ["genuine", "later"], f"the records are {cluster.records()}")
    check(cluster.topics() >= {"payments", "audit"}, f"the topics are {cluster.topics()}")
    check("it uses plain text, but this node has peer-security require" in cluster.log(1), "plain text is not logged")


def test_open_cluster():
    with Cluster("open", lambda n: []) as cluster:
        cluster.start()
        for request in (hello(1, cluster_id="guess"), hello(1, claimed=2)):
            response = exchange(cluster.peer_ports[1], PLAIN, request, 1)
            fields = decode(schema, "PeerHelloResponse", response[24:])
            check(fields["error"] != 0 and fields["session"] == 0 and CLUSTER_ID.encode() not in response,
                  f"a rejection reveals {fields}")
        check_attack_succeeds(cluster, PLAIN)


# Lesson: a setting for TLS between nodes was accepted but had no effect, so the port stayed open. These clusters
# therefore name only their files, and rely on the default of peer-security.


def certificate_options(n):
    return [f"--peer-cert-file={directory}/node-{n}.pem", f"--peer-key-file={directory}/node-{n}.key",
            f"--peer-ca-file={directory}/ca.pem"]


def test_certificates():
    with Cluster("certificates", certificate_options) as cluster:
        cluster.start()
        check_attacks_fail(cluster)
        check("does not belong to a peer in cluster" in cluster.log(1), "the client's certificate is not logged")


def test_stolen_key():
    with Cluster("stolen", certificate_options) as cluster:
        cluster.start()
        check_attack_succeeds(cluster, f"node-{CLAIMED}")


def test_secret():
    with Cluster("secret", lambda n: [f"--peer-secret-file={directory}/secret"]) as cluster:
        cluster.start()
        check_attacks_fail(cluster)
        check(attack(cluster, f"node-{CLAIMED}") == b"", "a certificate replaced the secret")
        check(intercept(cluster, f"node-{CLAIMED}") == b"", "a certificate replaced the secret on an outbound link")


for test in (test_open_cluster, test_certificates, test_stolen_key, test_secret):
    print(test.__name__, flush=True)
    test()
shutil.rmtree(directory)
print("passed")
