#!/usr/bin/env python3
"""test_alerts.py BUILD_DIR [--write]: tests the alert rules and the metrics documentation on a real cluster.

Each rule of docs/alerts.yml must be false on a healthy cluster, must fire after its fault is injected,
and must have a runbook entry. docs/reference/metrics.md must list every exported metric; --write
regenerates it. Skipped (77) without PyYAML."""
import glob
import json
import os
import re
import resource
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request
from unittest import mock

from support import ROOT
from support.impostor import frame, send_garbage_as_peer
from support.tls_node import TlsNode
from support.tool import run_tool

try:
    import yaml
except ImportError:
    print("no PyYAML")
    sys.exit(77)

build = os.path.realpath(sys.argv[1])
source = str(ROOT)
directory = tempfile.mkdtemp()
NODES = (1, 2, 3)


def fail(what):
    sys.exit(f"FAILED: {what}; nodes' files are in {directory}")


def flotilla(*arguments, environment=None, check=True, input=None):
    return run_tool(*arguments, status=0 if check else None, program=f"{build}/flotilla", error=fail, input=input,
                    env={**os.environ, **(environment or {})}).stdout


def local(*arguments, **options):
    return flotilla("local", *arguments, "--dir", f"{directory}/c", **options)


# ---- samples, and the subset of PromQL that the rules use ----

def scrape(node):
    """Returns [(name, labels, value)], or None if the node does not respond."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{ports[node]['http']}/metrics", timeout=5) as response:
            text = response.read().decode()
    except OSError:
        return None
    return parse(text)


def parse(text):
    found = re.findall(r'^([a-z_]+)(?:\{(.*)\})? (\S+)$', text, re.M)
    return [(name, dict(re.findall(r'(\w+)="((?:[^"\\]|\\.)*)"', labels)), float(value)) for name, labels, value in found]


class Samples:
    def __init__(self):
        self.samples = {node: scrape(node) for node in NODES}

    def values(self, node, name):
        return [(labels, value) for n, labels, value in self.samples[node] or [] if n == name]

    def value(self, node, name):
        return next((value for _, value in self.values(node, name)), None)

    def substitute(self, node, name, value):
        self.samples[node] = [(n, labels, value if n == name else v) for n, labels, v in self.samples[node]]
        return self


def compare(left, operator, right):
    return {"==": left == right, "<": left < right, ">": left > right}[operator]


def quantile(before, now, node, name, q):
    buckets = {}
    for sign, moment in ((1, now), (-1, before)):
        for labels, value in moment.values(node, name):
            bound = float(labels["le"].replace("+Inf", "inf"))
            buckets[bound] = buckets.get(bound, 0) + sign * value
    total = buckets.get(float("inf"), 0)
    if total <= 0:
        return None
    return min(bound for bound, count in buckets.items() if count >= q * total)


def selected_queues(expression, before, now):
    """Returns the (vhost, queue) of each series for which a rule on queues is true."""
    if " and " in expression:
        return set.intersection(*(selected_queues(part, before, now) for part in expression.split(" and ")))

    aggregate, term, operator, right = re.fullmatch(r'(sum|max) by \(vhost, queue\) \((.+)\) (==|<|>) (\S+)', expression).groups()

    def totals(samples, name):
        partitions = {}
        for labels, value in samples.values(1, name):
            partitions.setdefault((labels["vhost"], labels["queue"]), []).append(value)
        return {key: {"sum": sum, "max": max}[aggregate](values) for key, values in partitions.items()}

    if found := re.fullmatch(r"increase\((\w+)\[5m\]\)", term):
        old = totals(before, found[1])
        values = {key: value - old[key] for key, value in totals(now, found[1]).items() if key in old}
    else:
        values = totals(now, term)
    return {key for key, value in values.items() if compare(value, operator, float(right))}


def is_firing(expression, before, now):
    """Returns True if the rule's expression is true for any node, or for the sum over all nodes."""
    if "flotilla_queue_" in expression:
        return bool(selected_queues(expression, before, now))
    if " or " in expression:
        return any(is_firing(part, before, now) for part in expression.split(" or "))
    if found := re.fullmatch(r"absent\((\w+)\)", expression):
        return not any(now.values(node, found[1]) for node in NODES)
    match = re.fullmatch(r'(.+) (==|<|>) (\S+)', expression)
    term, operator, right = match.groups()
    for node in NODES:
        if term.startswith("up{"):
            value = 0 if now.samples[node] is None else 1
        elif found := re.fullmatch(r"histogram_quantile\((\S+), rate\((\w+)\[5m\]\)\)", term):
            value = quantile(before, now, node, found[2], float(found[1]))
        elif found := re.fullmatch(r'increase\((\w+)(?:\{(\w+)="(\w+)"\})?\[5m\]\)', term):
            old, new = (sum(v for labels, v in samples.values(node, found[1]) if labels.get(found[2]) == found[3])
                        for samples in (before, now))
            value = None if now.samples[node] is None else new - old
        elif found := re.fullmatch(r"sum by \(group, topic\) \((\w+) >= 0\)", term):
            sums = {}
            for labels, v in now.values(node, found[1]):
                key = labels["group"], labels["topic"]
                sums[key] = sums.get(key, 0) + (v if v >= 0 else 0)
            value = max(sums.values(), default=None)
        elif found := re.fullmatch(r"\((\w+) - time\(\)\) / (\d+)", term):
            value = min(((v - time.time()) / int(found[2]) for _, v in now.values(node, found[1])), default=None)
        elif found := re.fullmatch(r"(\w+) / (\w+)", term):
            value = None if now.samples[node] is None else now.value(node, found[1]) / now.value(node, found[2])
        elif found := re.fullmatch(r'max by \(code\) \((\w+)\{severity="(\w+)"\}\)', term):
            value = max((v for labels, v in now.values(node, found[1]) if labels["severity"] == found[2]), default=None)
        elif term == "flotilla_limit_near":
            value = max((v for _, v in now.values(node, term)), default=None)
        elif found := re.fullmatch(r"sum\((\w+)\)", term):
            value = sum(v for n in NODES for _, v in now.values(n, found[1]))
        else:
            value = next((v for _, v in now.values(node, term)), None)
        bound = next((v for _, v in now.values(node, right)), None) if right[0].isalpha() else float(right)
        if value is not None and bound is not None and compare(value, operator, bound):
            return True
    return False


rules = {rule["alert"]: rule["expr"] for group in yaml.safe_load(open(f"{source}/docs/alerts.yml"))["groups"]
         for rule in group["rules"]}
seen = set()


def expect(before, *alerts):
    """Waits until each alert fires. The limit counts polls, so a busy machine gets more time."""
    for alert in alerts:
        polls = 0
        while not is_firing(rules[alert], before, Samples()):
            if (polls := polls + 1) > 600:
                fail(f"{alert} ({rules[alert]}) did not fire")
            time.sleep(0.05)
        seen.add(alert)
        print(f"{alert}: fired", flush=True)


def expect_none(*but):
    """Waits until no alert fires, apart from those in `but`, and returns the samples of that moment."""
    but += ("FlotillaDiskLow",)  # depends on the host; see check_resources
    but += ("FlotillaBuiltInWarning",)  # includes disk_filling, and alerts that outlast their cause
    for _ in range(100):
        before = Samples()
        time.sleep(0.3)
        now = Samples()
        left = [alert for alert in rules if alert not in but and is_firing(rules[alert], before, now)]
        if not left:
            return now
    fail(f"firing on a healthy cluster: {left}")


# ---- fault injection ----

def send_invalid_bytes(node, data, count):
    """Opens `count` connections and sends bytes that are not a valid frame."""
    for _ in range(count):
        with socket.create_connection(("127.0.0.1", ports[node]["client"])) as s:
            s.sendall(data)
            s.settimeout(5)
            try:
                while s.recv(4096):
                    pass
            except OSError:
                pass


def fail_logins(node, count):
    hello, authenticate = 1, 21  # proto/frame.h
    for _ in range(count):
        with socket.create_connection(("127.0.0.1", ports[node]["client"]), timeout=5) as s:
            s.sendall(frame(hello, b"\x08\x01\x10\x01") + frame(authenticate, b"\x0a\x06GSSAPI"))
            s.shutdown(socket.SHUT_WR)
            while s.recv(4096):
                pass


def load(topic="alerts", count=50):
    subprocess.run([f"{build}/flotilla", "produce", topic, "--bootstrap", bootstrap, "--delivery-timeout", "5s"],
                   input="\n".join(map(str, range(count))), text=True, capture_output=True)


def set_disk(fault):
    if fault is None:
        os.unlink(trigger)
    else:
        with open(trigger + ".new", "w") as f:
            f.write(fault)
        os.rename(trigger + ".new", trigger)


def check_resources():
    """Checks the resource metrics and their alerts. The host cannot be resized, so the test substitutes
    sample values."""
    pid = int(open(f"{directory}/c/node-1/pid").read().split()[0])
    now = Samples()
    size, resident = now.value(1, "flotilla_disk_size_bytes"), now.value(1, "flotilla_memory_resident_bytes")
    disk = shutil.disk_usage(directory)
    if abs(size - disk.used - disk.free) > size / 100 or not 0 < now.value(1, "flotilla_disk_free_bytes") <= size:
        fail("the disk metrics do not describe the data directory's file system")
    if not 2**20 < resident < now.value(1, "flotilla_memory_limit_bytes"):
        fail(f"{resident} bytes of resident memory")
    for alert, name, healthy_value, alarming_value in (
            ("FlotillaDiskLow", "flotilla_disk_free_bytes", size * 0.2, size * 0.1),
            ("FlotillaCoresMissing", "flotilla_cores_wanted", 1, 2),
            ("FlotillaMemoryHigh", "flotilla_memory_limit_bytes", resident * 100, resident * 1.1)):
        for value, expected in ((healthy_value, False), (alarming_value, True)):
            for node in NODES:
                now.substitute(node, name, value)
            if is_firing(rules[alert], now, now) != expected:
                fail(f"{alert} is not {expected} with {name} = {value}")
        seen.add(alert)
    limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (len(os.listdir(f"/proc/{pid}/fd")) + 4, limits[1]))
    expect(now, "FlotillaDescriptorsLow")
    resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)


def check_relayed_link(now):
    """A link cannot be cut on loopback. unit/app/problems checks that the gauge follows a real cut."""
    if not is_firing(rules["FlotillaLinkRelayed"], now, now.substitute(1, "flotilla_rpc_links_relayed", 1)):
        fail("FlotillaLinkRelayed does not fire")
    seen.add("FlotillaLinkRelayed")


def check_stalled_group(now):
    """A stall takes minutes. unit/monitor/consumer_lag/stalls checks that the gauge follows a real one."""
    if not is_firing(rules["FlotillaConsumerStalled"], now, now.substitute(1, "flotilla_consumer_stalled_groups", 1)):
        fail("FlotillaConsumerStalled does not fire")
    seen.add("FlotillaConsumerStalled")


def check_loss_and_corruption(now):
    """These alerts would stay for the rest of the test. unit/app/losses checks that the gauges follow real faults."""
    for alert, gauge in ("FlotillaDataLoss", "flotilla_losses_unaccepted"), ("FlotillaCorruption", "flotilla_corruption_recent"):
        if not is_firing(rules[alert], now, now.substitute(1, gauge, 1)):
            fail(f"{alert} does not fire")
        seen.add(alert)


def check_general_rules(now):
    """unit/monitor/alerts checks that the gauge follows the built-in alerts."""
    codes = {labels["code"] for labels, _ in now.values(1, "flotilla_alerts_without_rule")}
    if "disk_filling" not in codes or "node_down" in codes:
        fail(f"the general rules cover {sorted(codes)}")
    for alert in "FlotillaBuiltInError", "FlotillaBuiltInWarning":
        if not is_firing(rules[alert], now, now.substitute(1, "flotilla_alerts_without_rule", 1)):
            fail(f"{alert} does not fire")
        seen.add(alert)


def provoke_lag(before):
    flotilla("consume", "alerts", "--group", "slow", "--exit-at-end", "--bootstrap", bootstrap)
    load(count=11000)
    expect(before, "FlotillaConsumerLag")


def call_kafka(node, api_key, body):
    """Sends a request in version 0, and returns the response after its throttle time."""
    with socket.create_connection(("127.0.0.1", ports[node]["kafka"]), timeout=30) as s:
        s.sendall(struct.pack(">ihhih", 10 + len(body), api_key, 0, 1, -1) + body)
        return s.recv(struct.unpack(">i", s.recv(4, socket.MSG_WAITALL))[0], socket.MSG_WAITALL)[8:]


def kafka_string(text):
    return struct.pack(">h", len(text)) + text.encode()


def begin_transaction():
    """Begins a transaction that node 1 coordinates, in a topic with one partition on each node. Returns the
    start of its requests."""
    init_producer_id, add_partitions = 22, 24
    flotilla("topic", "create", "single", "--partitions", "3", "--replicas", "1", "--bootstrap", bootstrap)
    for name in (kafka_string(f"alerts-{n}") for n in range(100)):
        if (response := call_kafka(1, init_producer_id, name + struct.pack(">i", 600000)))[:2] == b"\0\0":
            break
    producer = name + response[2:]
    call_kafka(1, add_partitions, producer + struct.pack(">i", 1) + kafka_string("single") + struct.pack(">4i", 3, 0, 1, 2))
    now = Samples()
    if not now.value(1, "flotilla_transactions_open") == 1 or is_firing(rules["FlotillaTransactionOpenTooLong"], now, now):
        fail("the metrics do not show one young transaction")
    if not is_firing(rules["FlotillaTransactionOpenTooLong"], now, now.substitute(1, "flotilla_transaction_oldest_open_seconds", 901)):
        fail("FlotillaTransactionOpenTooLong does not fire after 15 minutes")
    seen.add("FlotillaTransactionOpenTooLong")
    return producer


def provoke_stuck_transaction(before, producer):
    """Commits the transaction while node 3 is down."""
    end_transaction = 26
    call_kafka(1, end_transaction, producer + b"\1")
    expect(before, "FlotillaTransactionStuck")
    flotilla("topic", "delete", "single", "--bootstrap", bootstrap)


def provoke_stuck_move(before):
    """Adds a replica on node 3, which is down."""
    flotilla("topic", "create", "moving", "--assignment", "1,2", "--bootstrap", bootstrap)
    flotilla("partition", "move", "moving", "0", "--to", "1,2,3", "--no-wait", "--bootstrap", bootstrap)
    expect(before, "FlotillaMoveStuck")
    if "node 3 is down" not in flotilla("cluster", "moves", "--bootstrap", bootstrap):
        fail("flotilla cluster moves does not explain the stuck move")
    flotilla("topic", "delete", "moving", "--bootstrap", bootstrap)


def check_certificates():
    """Checks the certificate alerts on a separate node with TLS. Returns that node's metrics."""
    alerts = ["FlotillaCertificateExpiring", "FlotillaCertificateExpiryImminent", "FlotillaCertificateReloadFailing",
              "FlotillaRevocationListStale"]

    def firing():
        now = Samples()
        now.samples[1] = parse(node.get("/metrics"))
        return [alert for alert in alerts if is_firing(rules[alert], now, now)]

    node = TlsNode(build)
    node.write_crl(hours=1)
    node.access_options += ["--crl-file", node.path("crl.pem")]
    with node:
        for hours, expected in ((-1, alerts[3:]), (1, [])):
            node.write_crl(hours)
            node.reload()
            node.wait_until(lambda: firing() == expected, f"exactly {expected} fire with a CRL due in {hours} h")
        node.write_crl(hours=24 * 400)
        for days, stages in ((1, (0.34, 0.29, 0.09)), (365, (29, 27, 1))):
            node.issue("node", days=days)
            node.reload()
            for count, left in enumerate(stages):
                with mock.patch("time.time", return_value=time.time() + (days - left) * 86400):
                    node.wait_until(lambda: firing() == alerts[:count], f"exactly {alerts[:count]} fire with {left} of {days} days left")
        os.unlink(node.path("node.key"))
        node.reload()
        node.wait_until(lambda: firing() == alerts[2:3], f"{alerts[2]} fires")
        seen.update(alerts)
        return node.get("/metrics")


def provoke_access_alerts():
    """Uses a cluster of its own, in which anonymous requests count as denials. Returns its metrics page."""
    global ports
    local("start", "--nodes", "1", "--node-option", "--access-control=permissive",
          "--node-option", f"--audit-log-file={directory}/audit.log", "--node-option", "--oauth-issuer=unreachable",
          "--node-option", "--oauth-audience=flotilla", "--node-option", "--oauth-jwks-url=http://127.0.0.1:1/keys",
          "--node-option", "--otlp-endpoint=http://127.0.0.1:1")
    try:
        node = json.load(open(f"{directory}/c/cluster.json"))["nodes"][0]
        ports = {n: {"http": node["http_port"]} for n in NODES}
        before = Samples()
        os.symlink(f"{directory}/missing/audit.log", f"{directory}/audit.new")
        os.rename(f"{directory}/audit.new", f"{directory}/audit.log")
        for _ in range(11):
            flotilla("topic", "describe", "none", "--bootstrap", f"127.0.0.1:{node['client_port']}", check=False)
        expect(before, "FlotillaAccessDenied", "FlotillaAuditIncomplete", "FlotillaIssuerUnreachable")
        with urllib.request.urlopen(f"http://127.0.0.1:{node['http_port']}/metrics") as response:
            return response.read().decode()
    finally:
        local("stop", "--now", check=False)
        shutil.rmtree(f"{directory}/c")


def provoke_queue_alerts():
    """Uses a single node, with one queue for each fault. Returns its metrics page."""
    global ports
    local("start", "--nodes", "1", "--node-option", "--retention-check=100ms")
    node = json.load(open(f"{directory}/c/cluster.json"))["nodes"][0]
    ports = {n: {"http": node["http_port"]} for n in NODES}
    environment = {"FLOTILLA_BOOTSTRAP": f"127.0.0.1:{node['client_port']}"}
    worker = None

    def run(command, lines=()):
        flotilla(*command.split(), environment=environment, input="".join(f"{line}\n" for line in lines))

    try:
        for command in ("topic create events --partitions 1",
                        "topic create brief --partitions 1 --config retention.ms=1 --config segment.ms=1",
                        "queue create old --topic events", "queue create lossy --topic brief --hold false",
                        "group reset overtaken --topic brief --to end",
                        "queue create hot --order key", "queue create fragile --breaker 0 --breaker-window 1",
                        "queue create full --max-length 0 --overflow reject-publish",
                        "queue create blocked --dead-letter-queue full",
                        "queue create backlog", "queue create later", "queue create healthy",
                        "queue send healthy 1 2", "queue receive healthy"):
            run(command)
        while not any(labels["queue"] == "healthy" for labels, _ in Samples().values(1, "flotilla_queue_consumers")):
            time.sleep(0.05)
        before = expect_none(*(alert for alert in rules if not alert.startswith("FlotillaQueue")))

        run("queue send backlog", range(100001))
        run("queue send later --delay 1d", range(50001))
        run("produce events --from-json", [json.dumps({"value": "x", "timestamp": int(time.time() - 1000) * 1000})])
        run("produce brief", ["x"])
        for queue in ("fragile", "blocked"):
            run(f"queue send {queue} x")
            run(f"queue receive {queue} --outcome reject")
        run("queue send hot --key one", range(66000))
        worker = subprocess.Popen([f"{build}/flotilla", *"queue work hot --concurrency 2 -- tail -f /dev/null".split()],
                                  env={**os.environ, **environment}, stderr=subprocess.DEVNULL)

        for alert, queue in (("Backlog", "backlog"), ("ManyDelayed", "later"), ("OldMessage", "old"),
                             ("MessagesLost", "lossy"), ("DeadLetters", "fragile.dead"), ("BreakerTripped", "fragile"),
                             ("StuckMoving", "blocked"), ("StuckInFlight", "hot"), ("StateFull", "hot")):
            expect(before, f"FlotillaQueue{alert}")
            if (found := selected_queues(rules[f"FlotillaQueue{alert}"], before, Samples())) != {("/", queue)}:
                fail(f"FlotillaQueue{alert} fired for {found} instead of {queue}")
        while not Samples().values(1, "flotilla_consumer_missed_records"):
            time.sleep(0.05)
        with urllib.request.urlopen(f"http://127.0.0.1:{node['http_port']}/metrics") as response:
            return response.read().decode()
    finally:
        while worker and worker.poll() is None:  # The second signal kills the worker's command.
            worker.terminate()
            time.sleep(0.1)
        local("stop", "--now", check=False)
        shutil.rmtree(f"{directory}/c")


def provoke_compaction_alerts():
    """Uses a cluster of its own, in which node 3 cannot write compacted segments."""
    global ports
    local("start", "--nodes", "3", "--node-option", "--cleaner-check=100ms")
    try:
        nodes = json.load(open(f"{directory}/c/cluster.json"))["nodes"]
        ports = {n: {"http": node["http_port"]} for n, node in zip(NODES, nodes)}
        environment = {"FLOTILLA_BOOTSTRAP": f"127.0.0.1:{nodes[0]['client_port']}"}
        set_disk("full .log.new")
        local("kill", "3")
        flotilla(*"topic create table --partitions 1 --replicas 3 --config cleanup.policy=compact".split(),
                 "--config", "max.compaction.lag.ms=100", environment=environment)
        flotilla("produce", "table", "--key-separator", ":", environment=environment, input="key:old\nkey:new\n")
        expect(Samples(), "FlotillaTombstonesHeld")
        local("restart", "3", environment=preload)
        # Node 3 copies the compacted log, so it needs new records to have anything to rewrite.
        flotilla("produce", "table", "--key-separator", ":", environment=environment, input="key:newer\nkey:newest\n")
        expect(Samples(), "FlotillaCompactionFailing")
        set_disk(None)
    finally:
        local("stop", "--now", check=False)
        shutil.rmtree(f"{directory}/c")


def provoke_erasure_alert():
    """Uses a single node that has a discarded replica."""
    global ports
    local("start", "--nodes", "1", "--node-option", "--erasure-deadline=10s")
    try:
        ports = {n: {"http": json.load(open(f"{directory}/c/cluster.json"))["nodes"][0]["http_port"]} for n in NODES}
        os.mkdir(f"{directory}/c/node-1/data/discarded-1-1")
        expect(Samples(), "FlotillaErasureOverdue")
    finally:
        local("stop", "--now", check=False)
        shutil.rmtree(f"{directory}/c")


def provoke_backup_alerts():
    """Lets a single node find the archive of its predecessor. Returns its metrics page."""
    global ports
    for is_owner in True, False:
        local("start", "--nodes", "1", "--archive", f"{directory}/archive", "--node-option", "--archive-interval=100ms")
        try:
            node = json.load(open(f"{directory}/c/cluster.json"))["nodes"][0]
            ports = {n: {"http": node["http_port"]} for n in NODES}
            if is_owner:
                while "current" not in flotilla("backup", "status", "--bootstrap", f"127.0.0.1:{node['client_port']}", check=False):
                    time.sleep(0.05)
                expect_none(*(alert for alert in rules if not alert.startswith("FlotillaBackup")))
                os.remove(min(entry.path for entry in os.scandir(f"{directory}/archive/data")))
                flotilla("backup", "verify", "--bootstrap", f"127.0.0.1:{node['client_port']}", check=False)
                expect(Samples(), "FlotillaBackupDamaged")
                os.makedirs(f"{directory}/archive/standby")
                for name in "cuts/claim", "standby/registered":
                    open(f"{directory}/archive/{name}", "w").close()
                expect(Samples(), "FlotillaBackupClaimed")
                local("stop")
                os.rename(f"{directory}/archive/cuts", f"{directory}/cuts")
                local("start", environment={"FLOTILLA_ARCHIVE_WINDOW": "1h"})
                expect(Samples(), "FlotillaWaitingForArchive", "FlotillaHistoryKept")
                os.rename(f"{directory}/cuts", f"{directory}/archive/cuts")
            else:
                expect(Samples(), "FlotillaBackupConflict", "FlotillaBackupBehind")
                shutil.rmtree(f"{directory}/archive/data")
                flotilla("restore", f"{directory}/archive", "--bootstrap", f"127.0.0.1:{node['client_port']}", check=False)
                expect(Samples(), "FlotillaRestoreStuck")
                with urllib.request.urlopen(f"http://127.0.0.1:{node['http_port']}/metrics") as response:
                    return response.read().decode()
        finally:
            local("destroy", check=False)


def provoke_remote_alerts():
    """Takes the bucket away from a single node, and then corrupts its chunks. Returns its metrics page."""
    global ports
    archive = f"{directory}/remote-archive"
    local("start", "--nodes", "1", "--archive", archive, "--node-option", "--archive-interval=100ms")
    reader = None
    try:
        node = json.load(open(f"{directory}/c/cluster.json"))["nodes"][0]
        ports = {n: {"http": node["http_port"]} for n in NODES}
        environment = {"FLOTILLA_BOOTSTRAP": f"127.0.0.1:{node['client_port']}"}
        records = ("x" * 1000 + "\n") * 3000
        flotilla("topic", "create", "history", "--partitions", "1", "-c", "remote.storage.enable=true", "-c", "local.retention.bytes=1MiB",
                 environment=environment)
        flotilla("produce", "history", environment=environment, input=records)
        while json.loads(flotilla("topic", "describe", "history", "--json", environment=environment))["partition_details"][0]["local_start_offset"] == 0:
            time.sleep(0.05)
        expect_none(*(alert for alert in rules if not alert.startswith("FlotillaRemote")))
        os.rename(archive, archive + ".away")
        open(archive, "w").close()
        flotilla("produce", "history", environment=environment, input=records)
        expect(Samples(), "FlotillaRemoteStorageFailing")
        for path in glob.glob(f"{archive}.away/remote/*"):
            with open(path, "r+b") as chunk:
                chunk.write(bytes(os.path.getsize(path)))
        os.remove(archive)
        os.rename(archive + ".away", archive)
        reader = subprocess.Popen([f"{build}/flotilla", "consume", "history", "--from", "beginning"], env={**os.environ, **environment},
                                  stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        expect(Samples(), "FlotillaRemoteObjectDamaged")
        with urllib.request.urlopen(f"http://127.0.0.1:{node['http_port']}/metrics") as response:
            return response.read().decode()
    finally:
        if reader is not None:
            reader.kill()
            reader.wait()
        local("destroy", check=False)


def write_metrics_page(text):
    page = ["# Metrics", "", "A node exports these metrics at `/metrics`. [Monitor a cluster](../how-to/monitor.md) explains which ones to",
            "watch. `./run script tests/cluster/monitoring/test_alerts.py BUILD_DIR --write` generates this page from the",
            "node's help texts.", "",
            "| Metric | Type | Meaning |", "|---|---|---|"]
    kinds = dict(re.findall(r"^# TYPE (\S+) (\S+)$", text, re.M))
    meanings = dict(re.findall(r"^# HELP (\S+) (.*)$", text, re.M))
    for request in ("fetch", "produce"):  # there once one has failed
        kinds[f"flotilla_{request}_errors_total"] = "counter"
        meanings[f"flotilla_{request}_errors_total"] = f"Failed {request} requests"
    kinds.setdefault("flotilla_queue_removed_total", "counter")  # there once a rule has removed a message
    meanings.setdefault("flotilla_queue_removed_total", "Messages that a rule has removed from the queue")
    page += [f"| `{name}` | {kinds[name]} | {meanings[name].rstrip('.')} |" for name in sorted(meanings)]
    return "\n".join(page) + "\n"


def check_pages(more_metrics):
    with urllib.request.urlopen(f"http://127.0.0.1:{ports[1]['http']}/metrics") as response:
        page = write_metrics_page(response.read().decode() + more_metrics)
    path = f"{source}/docs/reference/metrics.md"
    if "--write" in sys.argv:
        open(path, "w").write(page)
    if open(path).read() != page:
        fail("docs/reference/metrics.md is out of date; run test_alerts.py BUILD_DIR --write")
    runbook = open(f"{source}/docs/how-to/monitor.md").read()
    for alert in rules:
        if not re.search(rf"^\|[^|]*`{alert}`", runbook, re.M):
            fail(f"docs/how-to/monitor.md has no runbook for {alert}")


access_metrics = provoke_access_alerts()
queue_metrics = provoke_queue_alerts()
backup_metrics = provoke_backup_alerts() + provoke_remote_alerts()
trigger = f"{directory}/disk"
preload = {"LD_PRELOAD": f"{build}/disk_fault.so", "DISK_FAULT_TRIGGER": trigger}
if not os.path.exists(preload["LD_PRELOAD"]):
    fail("disk_fault.so is missing; build the target disk_fault")
provoke_compaction_alerts()
provoke_erasure_alert()
local("start", "--nodes", "3", "--node-option", "--max-connections=20",
      "--node-option", "--wal-checkpoint=100ms", environment=preload)
try:
    layout = json.load(open(f"{directory}/c/cluster.json"))
    ports = {n["id"] if "id" in n else i + 1: {"client": n["client_port"], "peer": n["peer_port"], "http": n["http_port"],
                                               "kafka": n["kafka_port"]}
             for i, n in enumerate(layout["nodes"])}
    bootstrap = ",".join(f"127.0.0.1:{ports[n]['client']}" for n in NODES)
    flotilla("topic", "create", "alerts", "--partitions", "3", "--replicas", "3", "--bootstrap", bootstrap)
    load()
    healthy = expect_none("FlotillaRestarted", "FlotillaSlowDisk")
    expect(healthy, "FlotillaRestarted")
    check_resources()
    check_relayed_link(healthy)
    check_stalled_group(healthy)
    check_general_rules(healthy)
    check_loss_and_corruption(healthy)
    provoke_lag(healthy)
    check_pages(check_certificates() + access_metrics + queue_metrics + backup_metrics)
    flotilla("group", "delete", "slow", "--bootstrap", bootstrap)

    send_invalid_bytes(1, b"GET / HTTP/1.1\r\n\r\n", 15)
    expect(healthy, "FlotillaProtocolErrors")
    crowd = [socket.create_connection(("127.0.0.1", ports[1]["client"])) for _ in range(40)]
    expect(healthy, "FlotillaConnectionsRejected", "FlotillaLimitNear")
    for s in crowd:
        s.close()

    transaction = begin_transaction()
    local("kill", "3")
    expect(healthy, "FlotillaNodeDown", "FlotillaNodesMissing", "FlotillaUnderReplicated")
    provoke_stuck_transaction(healthy, transaction)
    provoke_stuck_move(healthy)
    send_garbage_as_peer(1, ports[1]["peer"], layout["cluster_id"].encode(), peer=3)
    expect(healthy, "FlotillaCorruptMessages")
    local("kill", "2")
    expect(healthy, "FlotillaNoController", "FlotillaPartitionsLeaderless")
    local("restart", "2", environment=preload)
    local("restart", "3", environment={"LD_PRELOAD": f"{build}/clock_fault.so", "CLOCK_FAULT_SECONDS": "3600",
                                       "FLOTILLA_INSECURE": "true", "FLOTILLA_ACCESS_CONTROL": "permissive"})
    fail_logins(3, 11)
    expect(healthy, "FlotillaClockSkewed", "FlotillaInsecure", "FlotillaLoginsFailing")
    local("kill", "3")
    local("restart", "3", environment=preload)
    slow = expect_none("FlotillaRestarted", "FlotillaLimitNear", "FlotillaSlowDisk")

    set_disk("slow /wal/")
    load(count=5)
    expect(slow, "FlotillaSlowDisk")
    set_disk("slow /groups/")
    load(count=5)
    expect(slow, "FlotillaSlowDisk")
    set_disk("slow /node-3/")
    expect(slow, "FlotillaDiskSlowerThanPeers")
    set_disk("full /groups/")
    load(count=5)
    expect(slow, "FlotillaDiskFull")
    set_disk("fdatasync /groups/")
    load(count=5)
    expect(slow, "FlotillaSyncFailed", "FlotillaReplicaFailed")
    set_disk(None)
    local("stop", "--now")
    expect(slow, "FlotillaClusterDown")
finally:
    local("stop", "--now", check=False)
missing = set(rules) - seen
if missing:
    fail(f"never fired: {sorted(missing)}")
shutil.rmtree(directory)
print(f"{len(seen)} alerts")
