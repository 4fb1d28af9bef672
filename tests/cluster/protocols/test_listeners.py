#!/usr/bin/env python3
"""Clients reach a three-node cluster through forwarded ports while others use the inside listeners.

The outside listeners bind 127.0.0.2 and advertise the ports of a TCP forwarder on 127.0.0.3, as behind a port
mapping. All addresses are reachable from here, so a successful transfer proves nothing by itself: the test also
checks that the records of outside clients, and only those, pass through the forwarder.
"""
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import urllib.request

from support.ports import free_port
from support.wait import waiter

NODES = (1, 2, 3)
INSIDE_HOST, BIND_HOST, FORWARDER_HOST = "127.0.0.1", "127.0.0.2", "127.0.0.3"
RECORDS_PER_PARTITION = 5
TIMEOUT_S = 60
build = sys.argv[1]
if not shutil.which("kcat"):
    print("skipped: kcat is not installed")
    sys.exit(77)
directory = tempfile.mkdtemp(prefix="flotilla-listeners-")


def check(condition, what):
    if not condition:
        sys.exit(f"FAILED: {what}; the nodes' files are in {directory}")


wait_until = waiter(timeout_s=TIMEOUT_S, error=lambda text: check(False, text))


class Forwarder:
    """Forwards a port on FORWARDER_HOST to `target_port` on BIND_HOST, and keeps the bytes of each stream."""
    streams = []

    def __init__(self, target_port):
        self.target_port = target_port
        self.server = socket.create_server((FORWARDER_HOST, 0))
        self.address = f"{FORWARDER_HOST}:{self.server.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            client, _ = self.server.accept()
            threading.Thread(target=self.serve, args=(client,), daemon=True).start()

    def serve(self, client):
        with client, socket.socket() as node:
            if node.connect_ex((BIND_HOST, self.target_port)) != 0:
                return
            responses = threading.Thread(target=self.copy, args=(node, client), daemon=True)
            responses.start()
            self.copy(client, node)
            responses.join()

    def copy(self, source, destination):
        stream = bytearray()
        self.streams.append(stream)
        try:
            while chunk := source.recv(65536):
                stream += chunk
                destination.sendall(chunk)
            destination.shutdown(socket.SHUT_WR)
        except OSError:
            pass  # The node was killed, or the client has closed the connection.


def take_forwarded():
    """Returns the bytes that were forwarded since the last call."""
    streams, Forwarder.streams[:] = list(Forwarder.streams), []
    return b"".join(streams)


lost = []


class Node:
    def __init__(self, node_id):
        self.id = node_id
        self.peer = f"{node_id}@{INSIDE_HOST}:{free_port()}"
        self.addresses = {}  # Advertised addresses, by (listener name, protocol).
        self.listeners = []
        for protocol in ("native", "kafka", "http"):
            inside, forwarder = f"{INSIDE_HOST}:{free_port()}", Forwarder(free_port())
            self.addresses["inside", protocol], self.addresses["outside", protocol] = inside, forwarder.address
            self.listeners += [f"inside={protocol}://{inside}",
                               f"outside={protocol}://{BIND_HOST}:{forwarder.target_port}?advertise={forwarder.address}"]
        self.process = None

    def start(self, listeners):
        with open(f"{directory}/{self.id}.log", "a") as log:
            self.process = subprocess.Popen(
                [f"{build}/flotillad", f"--node-id={self.id}", f"--data-dir={directory}/{self.id}",
                 "--peers=" + ",".join(node.peer for node in nodes), "--offsets-partitions=3",
                 "--group-initial-delay=0ms", "--election-timeout=3s"],  # A busy machine must cause no election.
                env={"FLOTILLA_LISTENERS": ",".join(listeners)}, stderr=log)

    def kill(self):
        if self.process:
            if self.process.poll() is not None:
                lost.append(f"node {self.id} ended with status {self.process.returncode}")
            self.process.kill()
            self.process.wait()
        self.process = None


def run(command, text="", must_succeed=True):
    result = subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT_S)
    check(result.returncode == 0 or not must_succeed, f"{' '.join(command)}: {result.stderr}")
    return result.stdout


def bootstrap(network, protocol):
    return next(node for node in nodes if node.process).addresses[network, protocol]


def flotilla(network, *arguments, **options):
    return run([f"{build}/flotilla", *arguments, "--bootstrap", bootstrap(network, "native")], **options)


def kcat(network, *arguments, **options):
    return run(["kcat", "-q", "-b", bootstrap(network, "kafka"), "-X", "fetch.wait.max.ms=10", *arguments], **options)


def status(network):
    return json.loads(flotilla(network, "cluster", "status", "--json", must_succeed=False) or "{}")


def kafka_metadata(network):
    return json.loads(kcat(network, "-L", "-J", "-t", "orders"))


def leaders():
    return [partition["leader"] for partition in kafka_metadata("inside")["topics"][0]["partitions"]]


def check_route(network, values, what):
    forwarded = take_forwarded()
    if network == "outside":
        check(all(value.encode() in forwarded for value in values), f"{what} bypassed the forwarder")
    else:
        check(not any(value.encode() in forwarded for value in values), f"{what} used an outside address")


def produce(network, tool, phase):
    for partition in range(len(NODES)):
        values = [f"<{phase}-{network}-{tool.__name__}-{partition}-{i}>" for i in range(RECORDS_PER_PARTITION)]
        arguments = ("-P", "-X", "enable.idempotence=true", "-t") if tool is kcat else ("produce",)
        take_forwarded()
        tool(network, *arguments, "orders", "-p", str(partition), text="\n".join(values) + "\n")
        check_route(network, values, f"{tool.__name__} producing from {network}")
        produced.extend(values)


def consume(network, tool, phase):
    """Reads as a member of a new group, so the coordinator's address is also used."""
    group, count = f"{phase}-{network}-{tool.__name__}", str(len(produced))
    arguments = ("-X", "auto.offset.reset=earliest") if tool is kcat else ("consume",)
    take_forwarded()
    values = tool(network, *arguments, "-G", group, "-c", count, "orders").split()
    check(sorted(values) == sorted(produced), f"{tool.__name__} from {network} read {values}")
    check_route(network, values, f"{tool.__name__} consuming from {network}")


def exchange_records(phase):
    for step in (produce, consume):
        for network in ("outside", "inside"):
            for tool in (kcat, flotilla):
                step(network, tool, phase)


def check_addresses(network):
    brokers = {broker["id"]: broker["name"] for broker in kafka_metadata(network)["brokers"]}
    check(brokers == {node.id: node.addresses[network, "kafka"] for node in nodes}, f"{network} brokers: {brokers}")
    for node, reported in zip(nodes, status(network)["nodes"]):
        listeners = {(l["name"], l["protocol"]): f"{l['host']}:{l['port']}" for l in reported["listeners"]}
        check(f"{reported['host']}:{reported['port']}" == node.addresses[network, "native"] and
              listeners == node.addresses, f"{network} status: {reported}")
    check(nodes[2].addresses["outside", "kafka"] in flotilla(network, "cluster", "status", must_succeed=False),
          "cluster status does not list the listeners")
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    metrics = opener.open(f"http://{bootstrap(network, 'http')}/metrics", timeout=TIMEOUT_S).read().decode()
    check('flotilla_listener_connections{listener="outside",protocol="kafka"}' in metrics, "no metric per listener")


nodes = [Node(node_id) for node_id in NODES]
produced = []
try:
    for node in nodes:
        node.start(node.listeners)
    wait_until(lambda: status("outside").get("healthy"), "the cluster is healthy from outside")
    flotilla("outside", "topic", "create", "orders", "--partitions", str(len(NODES)))
    check_addresses("inside")
    check_addresses("outside")
    exchange_records("before")

    victim = nodes[leaders()[0] - 1]
    victim.kill()
    wait_until(lambda: not {victim.id, -1} & set(leaders()), "every partition has a new leader")
    exchange_records("after")

    victim.start([listener for listener in victim.listeners if not listener.startswith("outside=kafka")])
    wait_until(lambda: any(problem["code"] == "listener_missing" and problem["node"] == victim.id
                           for problem in status("inside").get("problems", [])), "the missing listener is reported")
finally:
    for node in nodes:
        node.kill()
    assert not lost, lost
shutil.rmtree(directory)
