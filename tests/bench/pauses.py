#!/usr/bin/env python3
"""Measures the longest pause of any client under a failed link, a slow disk, a frozen node and a hostile user, and counts the
elections of a healthy cluster under full load. The faults are those of tests/torture/single_faults.c, whose links need root."""
import argparse
import base64
import contextlib
import gzip
import json
import re
import socket
import struct
import subprocess
import sys
import threading
import time

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("build")
parser.add_argument("--load-seconds", type=int, default=60, help="duration of the full load")
parser.add_argument("--attack-seconds", type=float, default=8, help="duration of each attack")
parser.add_argument("--only", choices=["faults", "load", "hostile"])
parser.add_argument("--json", action="store_true")
options = parser.parse_args()

sys.argv[1] = options.build
from support.cluster import cluster
from support.http_api import Client
from support.protocol_client import crc32c, varint, zigzag
from torture.drivers import probes

KAFKA = 3  # The offset of the port.


def detail(text):
    print(text, file=sys.stderr, flush=True)


def worst(pauses):
    """Returns the longest of the pauses and its name."""
    name = max(pauses, key=pauses.get)
    return round(pauses[name], 2), name


# ---- single faults ----

def measure_faults():
    output = subprocess.run([options.build + "/torture_pauses", "--open"], stdout=subprocess.PIPE, text=True).stdout
    table = re.search(r"^LONGEST PAUSE.*\n(?:.*  \d+\.\d\d\n)+", output, re.M) or sys.exit("torture_pauses has failed:\n" + output)
    detail(table[0])
    headings, *rows = (re.split(" {2,}", line) for line in table[0].splitlines())

    def column(heading):
        return {row[0]: float(cell) for row in rows if (cell := row[headings.index(heading)]) != "-"}
    links = {**column("LINK"), **{name + ", one way": pause for name, pause in column("ONE-WAY LINK").items()}}
    frozen = column("FROZEN NODE")
    # These wait for a frozen node until a timeout of their library, which the cluster cannot shorten.
    others = {name: frozen.pop(name) for name in list(frozen) if name.startswith(("librdkafka", "AMQP"))}
    yield "one failed link", *(worst(links) if links else (None, "not permitted here")), 2
    yield "one slow disk, until latency is normal", *worst(column("NORMAL AFTER")), 10
    yield "a frozen leader, native producer", frozen["libflotilla producer"], "", 0.4
    yield "a frozen leader, without Kafka and AMQP", *worst(frozen), 0.4
    yield "a frozen leader, Kafka and AMQP", *worst(others), None


# ---- full load ----

def measure_load():
    """Two producers send records of 1 KiB as fast as they can, and one consumer reads them."""
    with cluster("--node-option=--retention-check=1s") as c, contextlib.ExitStack() as processes:
        nodes = [Client(address) for address in c.addresses]
        nodes[0]("POST", "/topics", {"name": "load", "partitions": 24, "settings": {"retention.bytes": "16777216", "segment.bytes": "16777216"}})

        def start(*command, stdin=None, stdout=subprocess.DEVNULL):
            process = processes.enter_context(subprocess.Popen(command, env=c.environment, stdin=stdin, stdout=stdout))
            processes.callback(process.kill)
            return process

        def totals():
            elections = (re.search(rb"^flotilla_raft_elections_total\S* (\d+)", node.send("GET", "/metrics")[2], re.M) for node in nodes)
            return sum(int(match[1]) for match in elections), sum(p.get("end_offset", 0) for p in nodes[0]("GET", "/topics/load/offsets")["items"])
        time.sleep(5)  # The leaders reach their preferred nodes.
        before = totals()
        producers = [start("flotilla", "produce", "load", stdin=start("yes", "x" * 1024, stdout=subprocess.PIPE).stdout) for _ in range(2)]
        start("flotilla", "consume", "load")
        time.sleep(options.load_seconds)
        elections, records = (now - earlier for now, earlier in zip(totals(), before))
        if any(producer.poll() is not None for producer in producers):
            sys.exit("a producer has failed")
        if elections:  # The warnings name the cause: a held event loop, a silent peer or a slow disk.
            logs = (open(f"{c.directory}/node-{node}/log") for node in (1, 2, 3))
            detail("".join(sorted(line for log in logs for line in log if "level=warn" in line)))
    yield f"false elections in {options.load_seconds} s of full load", elections, f"at {records // options.load_seconds:,} records/s", 0


# ---- a hostile user. Each attack runs until `stop` is set; the cluster may reject any part of it. ----

def connect(node, offset):
    return node.tls.wrap_socket(socket.create_connection((node.host, node.native_port + offset), 5), server_hostname=node.host)


def expensive_filters(node, stop):
    for number in range(1000):
        pattern = "%" + "_" * (1000 >> number % 8) + "!"
        with contextlib.suppress(probes.Failure):
            node.api("PUT", f"/queues/own-{node.native_port}-{number}", {"settings": {
                "topic": "own", "start": "earliest", "count-backlog": "true", "filter": f"body LIKE '{pattern}'"}})
        if stop.wait(1):
            return


def hold_requests(node, stop, path, body, declared_size):
    login = base64.b64encode(":".join(node.login[1:]).encode()).decode()
    with contextlib.ExitStack() as connections:
        with contextlib.suppress(OSError):
            for _ in range(100):
                connections.enter_context(connect(node, probes.HTTP)).sendall(
                    f"POST /v1{path} HTTP/1.1\r\nHost: {node.host}\r\nAuthorization: Basic {login}\r\n"
                    f"Content-Length: {declared_size}\r\n\r\n{body}".encode())
        stop.wait()


def long_polls(node, stop):
    body = '{"wait_ms": 20000}'
    hold_requests(node, stop, "/queues/own/receive", body, len(body))


def unfinished_uploads(node, stop):
    hold_requests(node, stop, "/queues/own/messages", " " * 1000000, 1000001)


def batch_of_headers(count):
    record = b"\0\0\0\1\1" + varint(zigzag(count)) + b"\0\1" * count
    now_ms = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 1, 0, now_ms, now_ms, -1, -1, -1, 1) + gzip.compress(varint(zigzag(len(record))) + record)
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def millions_of_headers(node, stop, batch=batch_of_headers(4000000)):
    with connect(node, KAFKA) as connection, connection.makefile("rb") as responses:
        def request(key, version, body):
            connection.sendall(struct.pack(">ihhih", len(body) + 10, key, version, 0, -1) + body)
            responses.read(int.from_bytes(responses.read(4), "big"))
        token = "\0".join(("", *node.login[1:])).encode()
        request(17, 1, b"\0\5PLAIN")
        request(36, 0, struct.pack(">i", len(token)) + token)
        while not stop.wait(0.1):
            request(0, 7, struct.pack(">hhiih3siii", -1, -1, 3000, 1, 3, b"own", 1, 0, len(batch)) + batch)


def no_attack(node, stop):
    pass


def create_user(c, name, *grants):
    c.tool("user", "create", name, "--generate", "--new-password-file", path := f"{c.directory}/{name}")
    for grant in grants:
        c.tool("acl", "grant", name, *grant.split())
    return c.environment["FLOTILLA_CA_FILE"], name, open(path).read().strip()


def measure_hostile():
    with cluster("--secure") as c:
        addresses = [(host, int(port)) for host, port in re.findall(r"([^,]+):(\d+)", c.environment["FLOTILLA_BOOTSTRAP"])]
        admin = (c.environment["FLOTILLA_CA_FILE"], "admin", open(c.environment["FLOTILLA_PASSWORD_FILE"]).read().strip())
        bystander = create_user(c, "bystander", "--operation all --topic * --queue * --subject * --group *", "--cluster --operation describe")
        hostile = create_user(c, "hostile", "--producer --consumer --topic own --queue own --prefix")
        c.tool("topic", "create", "own", "--partitions", "1")
        c.tool("queue", "create", "own")
        c.tool("produce", "own", input=("x" * 6000 + "\n") * 10000)
        latest, pauses = {}, {}

        def note_pause(client, now):
            kind = client[1]
            paced_s = next((pace_s for name, _, _, pace_s in probes.PROBES if name == kind), probes.PACE_S)
            pauses[kind] = max(pauses.get(kind, 0), now - latest.get(client, now) - paced_s)

        def report(*client):
            note_pause(client, now := time.monotonic())
            latest[client] = now
        probes.start(addresses, bystander, report, admin)
        time.sleep(3)
        if len(latest) != (len(probes.PROBES) + 1) * probes.NODES:
            sys.exit("some of the other user's clients do not work")
        results = {}
        # The filters come late, because their queues remain, and the headers then meet them.
        for attack in no_attack, long_polls, unfinished_uploads, expensive_filters, millions_of_headers:
            def run(address):
                try:
                    attack(probes.Node(*address, hostile), stop)
                except probes.FAILURES as error:
                    if not probes.stopped.is_set():
                        detail(f"{attack.__name__} has ended: {error!r}")
            stop, name = threading.Event(), attack.__name__.replace("_", " ")
            pauses.clear()
            for address in addresses:
                threading.Thread(target=run, args=(address,), daemon=True).start()
            time.sleep(options.attack_seconds)
            for client in list(latest):
                note_pause(client, time.monotonic())
            stop.set()
            pause, kind = worst(dict(pauses))
            detail(f"{name:22}{pause:6.2f} s  {kind}")
            results[f"{kind}; {name}"] = pause
            if attack is no_attack:
                results.clear()
        probes.stopped.set()
    yield "a hostile user, for other users", *worst(results), 0.1


STEPS = {"faults": measure_faults, "load": measure_load, "hostile": measure_hostile}
figures = [figure for name, step in STEPS.items() if options.only in (None, name) for figure in step()]
if not options.json:
    print(f"\n{'longest pause in seconds':44}{'result':>8}  {'target':14}worst case")
for name, value, case, target in figures:
    verdict = f"{target} ({'met' if value <= target else 'missed'})" if None not in (value, target) else ""
    print(json.dumps({"name": name, "value": value, "worst_case": case, "target": target}) if options.json
          else f"{name:44}{'-' if value is None else value:>8}  {verdict:14}{case}")
