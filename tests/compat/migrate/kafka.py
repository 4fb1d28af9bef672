#!/usr/bin/env python3
"""Migrates a real Kafka node to three local nodes with `flotilla migrate`, under traffic and with kills.

    ./run script tests/compat/migrate/kafka.py [--build DIR]
    ./run script tests/compat/migrate/kafka.py --logins            # instead tests SCRAM, with and without TLS
    ./run script tests/compat/migrate/kafka.py --remote            # instead tests topics with remote storage
    ./run script tests/compat/migrate/kafka.py --speed MEGABYTES   # instead compares the speed of copying with that of kcat

Exit status: 0 passed, 1 failed, 77 skipped because a dependency cannot be installed."""
import argparse
import contextlib
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from pathlib import Path

from compat import harness
from differential import brokers
from support.install import CACHE, TREE, VENV, NotInstalled, javac, maven, pip, use_venv
from support.ports import free_port, free_ports

try:
    pip("confluent-kafka", "confluent_kafka")()
    javac(maven("java/pom.xml", "jars", "kafka-clients"), "ecosystem/NoRemoteStorage.java", "jars", "migrate-classes")()
except NotInstalled as error:
    print("Skipped:", error)
    sys.exit(77)
use_venv(VENV)
from confluent_kafka import OFFSET_BEGINNING, KafkaError, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType, AlterConfigOpType, ConfigEntry,
                                   ConfigResource, NewPartitions, ResourcePatternType, ResourceType, ScramCredentialInfo, ScramMechanism,
                                   UserScramCredentialUpsertion)

from compat.ecosystem.mirror import REMOTE_STORAGE
from compat.ecosystem.stage import Clients, NotYet, Stage, expect, require

JARS = Path(CACHE, "java", "jars")
PASSWORD = os.urandom(12).hex()
MONTH_AGO_MS = int(time.time() - 30 * 86400) * 1000
EAGER = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "100"}
SCRAM = {"SCRAM-SHA-256": ScramMechanism.SCRAM_SHA_256, "SCRAM-SHA-512": ScramMechanism.SCRAM_SHA_512}
SESSION_S = 5
RECORD = '{"type":"record","name":"%s","fields":[%s]}'


def request(url, method="GET", body=None):
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method), timeout=60) as response:
        return json.load(response)


def contents(clients, topic):
    """Returns each partition's start, end and committed records, with all that a consumer can see of them."""
    partitions = clients.partitions(topic)
    with clients.consumer("reader") as consumer:
        found = {p: [consumer.get_watermark_offsets(TopicPartition(topic, p), timeout=30)] for p in partitions}
        consumer.assign([TopicPartition(topic, p, OFFSET_BEGINNING) for p in partitions])
        while partitions:
            m = consumer.poll(60)
            require(m is not None and (m.error() is None or m.error().code() == KafkaError._PARTITION_EOF), "cannot read " + topic)
            if m.error() is None:
                found[m.partition()].append((m.offset(), m.timestamp(), m.key(), m.value(), m.headers()))
            elif m.partition() in partitions:
                partitions.remove(m.partition())
    return found


def latest_values(partition):
    return {key: record for key, record in {r[2]: r for r in partition[1:]}.items() if record[3] is not None}


def certify(key, certificate):
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=127.0.0.1",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate], check=True, capture_output=True)


class Migration(Stage):
    """Holds both clusters. The source's listener for logins uses TLS."""

    def __init__(self, build, directory, *more):
        self.build, self.accepted = build, ["--accept=cluster::retention.ms"]
        self.target = harness.Cluster(build, {}, *(word for setting in ("--offsets-partitions=3", "--access-control=permissive", "--super-users=ANONYMOUS")
                                                   for word in ("--node-option", setting)), *more, retention_check="1s")
        self.bootstrap = self.target.environment["KAFKA_BOOTSTRAP"]
        super().__init__(self, directory, JARS)
        self.callback(self.target.destroy)

    def start_kafka(self, more_settings):
        key, self.certificate, store = (self.directory / name for name in ("key.pem", "certificate.pem", "store.pem"))
        certify(key, self.certificate)
        store.write_text(key.read_text() + self.certificate.read_text())
        self.ports = self.enter_context(brokers.kafka(JARS, self.directory, {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_SSL,CONTROLLER:PLAINTEXT",
            "listener.name.sasl_plaintext.ssl.client.auth": "required", "ssl.truststore.type": "PEM", "ssl.truststore.location": self.certificate,
            "ssl.keystore.type": "PEM", "ssl.keystore.location": store, "super.users": "User:ANONYMOUS;User:mover", "log.retention.hours": -1,
            "sasl.enabled.mechanisms": "PLAIN", "listener.name.sasl_plaintext.plain.sasl.jaas.config":
                'org.apache.kafka.common.security.plain.PlainLoginModule required user_mover="%s";' % PASSWORD} | more_settings))
        self.source = Clients("127.0.0.1:%d" % self.ports.anonymous)
        self.options = ["kafka://127.0.0.1:%d" % self.ports.anonymous]

    def command(self, step, *more):
        return [os.path.join(self.build, "flotilla"), "migrate", step, *self.options, *self.accepted, *more]

    def environment(self, password=PASSWORD):
        return self.target.environment | {"FLOTILLA_SOURCE_PASSWORD": password}

    def migrate(self, step, *more, fails_with=None, password=PASSWORD):
        done = subprocess.run(self.command(step, "--json", *more), env=self.environment(password), capture_output=True, text=True, timeout=300)
        require((done.returncode != 0 and fails_with in " ".join(done.stderr.split())) if fails_with else done.returncode == 0,
                "migrate %s ended with %d:\n%s%s" % (step, done.returncode, done.stderr, done.stdout))
        return json.loads(done.stdout)

    def open_risks(self, step="status", *more, **options):
        return {risk["id"] for risk in self.migrate(step, *more, **options)["risks"] if not risk["accepted"]}

    def accept(self, *risks):
        self.accepted += ["--accept=" + risk for risk in risks]

    def follow(self):
        return self.start("migrate", self.command("run"), env=self.environment())

    def end_offsets(self, topic):
        topics = request(self.target.environment["FLOTILLA_HTTP"] + "/v1/topics?figures=true")["items"]
        return next((t.get("end_offsets", 0) for t in topics if t["name"] == topic), 0)

    def expect_no_difference(self):
        expect([row for row in self.migrate("status")["comparison"] if "difference" in row], [])


def transact(producer, topic, values, commits):
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value, value)
    producer.flush()
    (producer.commit_transaction if commits else producer.abort_transaction)()


def fill(m):
    """Gives the source every kind of log, and returns its transactional producer."""
    source = m.source
    for topic, partitions, settings in (("orders", 3, {"retention.bytes": "100000000"}), ("profiles", 1, EAGER), ("payments", 2, {"compression.type": "zstd"}), ("trimmed", 2, {}),
                                        ("stamped", 1, {"message.timestamp.type": "LogAppendTime"}), ("odd", 1, {"flush.ms": "5"}), ("empty", 1, {"retention.bytes": "5000"})):
        source.create(topic, partitions, settings)
    for i in range(3000):
        source.send("orders", str(i), "x" * (i % 300), timestamp=MONTH_AGO_MS + (i * 7919) % 3000)
        source.send("trimmed", None, str(i), partition=i % 2)
    for i in range(200):
        source.send("profiles", str(i % 20 if i % 7 else i), None if i % 50 == 49 else str(i))
        source.send("stamped", None, str(i))
        if i % 40 == 0:
            source.flush()
            time.sleep(0.15)
    for key, value, headers in ((None, None, None), (b"", b"", [("", b"")]), (b"\0\xff", None, [("a", None), ("a", b"\0"), ("é", b"1")])):
        source.send("odd", key, value, headers=headers)
    large = Producer(source.settings | {"compression.type": "gzip", "message.max.bytes": 10 << 20})
    large.produce("odd", b"0123456789" * 500000)  # It fits max.message.bytes only because it is compressed.
    require(large.flush(60) == 0, "the large record was not sent")
    source.flush()
    for future in source.admin.delete_records([TopicPartition("trimmed", 0, 1234), TopicPartition("trimmed", 1, 1500)]).values():
        future.result()
    producer = Producer(source.settings | {"transactional.id": "payer"})
    producer.init_transactions()
    for i in range(6):
        transact(producer, "payments", ["%d-%d" % (i, n) for n in range(10)], commits=i % 2 == 0)
    m.wait("Kafka has compacted", lambda: expect(len(contents(source, "profiles")[0]) < 150, True))
    return producer


def secure(m):
    rules = [AclBinding(resource, name, pattern, "User:" + user, "*", operation, permission) for resource, name, pattern, user, operation, permission in (
        (ResourceType.TOPIC, "ord", ResourcePatternType.PREFIXED, "alice", AclOperation.READ, AclPermissionType.ALLOW),
        (ResourceType.GROUP, "billing", ResourcePatternType.LITERAL, "bob", AclOperation.ALL, AclPermissionType.DENY),
        (ResourceType.TRANSACTIONAL_ID, "pay", ResourcePatternType.PREFIXED, "alice", AclOperation.WRITE, AclPermissionType.ALLOW))]
    rules.append(AclBinding(ResourceType.TOPIC, "odd", ResourcePatternType.LITERAL, "User:bob", "2001:db8:0:0:0:0:0:1", AclOperation.READ, AclPermissionType.DENY))
    for future in m.source.admin.create_acls(rules).values():
        future.result()
    properties = m.directory / "source.properties"
    properties.write_text("# The default is SCRAM.\n\nsasl.mechanism = PLAIN\n")
    m.options = ["kafkas://127.0.0.1:%d" % m.ports.sasl, "--source-user", "mover", "--source-ca-file", str(m.certificate)]
    m.migrate("check", "--timeout", "2s", "--source-mechanism", "PLAIN", fails_with="cannot list the topics")  # It lacks a certificate.
    m.options += ["--properties", str(properties), "--source-cert-file", str(m.certificate), "--source-key-file", str(m.directory / "key.pem")]


def text(value):
    return bytes([len(value) + 1]) + value.encode()


def ask_kafka(m, key, version, body):
    """Sends a request in the flexible encoding, for what the Python client lacks. Returns what follows the throttle time."""
    message = struct.pack(">hhihx", key, version, 1, 0) + body
    with socket.create_connection(("127.0.0.1", m.ports.anonymous), 60) as connection, connection.makefile("rb") as replies:
        connection.sendall(struct.pack(">i", len(message)) + message)
        return replies.read(struct.unpack(">i", replies.read(4))[0])[9:]


def join_as_streams(m, group):
    """Sends the first StreamsGroupHeartbeat of a member that reads the topic profiles."""
    topology = b"\1" + bytes(4) + b"\2" + text("0") + b"\2" + text("profiles") + b"\1" * 5 + bytes(2)
    body = text(group) + text("member") + struct.pack(">iixxi", 0, 0, 60000) + topology + b"\1" * 3 + text("process") + b"\xff\1" + bytes(4)
    expect(ask_kafka(m, 88, 0, body)[:2], bytes(2))


def delete_offset(m, group, topic, partition):
    def name(value):
        return struct.pack(">h", len(value)) + value.encode()
    message = struct.pack(">hhih", 47, 0, 1, 0) + name(group) + struct.pack(">i", 1) + name(topic) + struct.pack(">ii", 1, partition)
    with socket.create_connection(("127.0.0.1", m.ports.anonymous), 60) as connection:
        connection.sendall(struct.pack(">i", len(message)) + message)
        connection.recv(1)
    require(m.source.committed(group, topic)[partition] < 0, "Kafka has kept the offset")


def start_registry(m):
    """Another Flotilla node stands in for the source's registry. Its ids have a gap, and a reference leads to a later name."""
    port = free_port()
    others = ["--%s-port=%d" % (name, free_port()) for name in ("kafka", "client", "peer", "amqp")]
    m.start("registry", [os.path.join(m.build, "flotillad"), "--listen-host=127.0.0.1", "--http-port=%d" % port, "--data-dir=%s/registry" % m.directory, *others])
    m.registry = "http://127.0.0.1:%d" % port

    def register(subject, name, fields="", **more):
        try:
            return request("%s/subjects/%s/versions" % (m.registry, subject), "POST", {"schema": RECORD % (name, fields), **more})
        except OSError as error:
            raise NotYet(error) from error
    m.wait("the registry runs", lambda: register("gone", "Gone"))
    register("z-address", "Address")
    register("orders-value", "Order", '{"name":"to","type":"Address"}', references=[{"name": "Address", "subject": "z-address", "version": 1}])
    register("hidden", "Hidden")
    for path in ("gone", "gone?permanent=true", "hidden"):
        request("%s/subjects/%s" % (m.registry, path), "DELETE")
    request(m.registry + "/config/orders-value", "PUT", {"compatibility": "FULL"})
    m.options += ["--registry", m.registry]
    return register


def consume(clients, count):
    """Returns the positions of the next records that the group billing gets."""
    with clients.consumer("billing") as consumer:
        consumer.subscribe(["orders", "payments"])
        seen = []
        while len(seen) < count:
            message = consumer.poll(60)
            require(message is not None, "the group got only %d of %d records" % (len(seen), count))
            if message.error() is None:
                seen.append((message.topic(), message.partition(), message.offset()))
        consumer.commit(asynchronous=False)
        return seen


@contextlib.contextmanager
def traffic(m, producer):
    stop = threading.Event()

    def send():
        for i in range(10**9):
            for n in range(50):
                m.source.send("orders", "%d-%d" % (i, n), "y" * 200)
            transact(producer, "payments", [str(i)] * 3, commits=i % 3 != 0)
            if stop.wait(0.1):
                return m.source.flush()
    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def await_progress(m, goal):
    before = m.wait("the end is known", lambda: m.end_offsets("orders") or expect(0, "an end"))
    m.wait(goal, lambda: expect(m.end_offsets("orders") > before + 200, True))


def differences_of(report):
    return {(row["kind"], row["name"]): row["difference"] for row in report["comparison"] if "difference" in row}


def miss_deletions(m):
    """Deletes offsets and a rule while no tool runs, and adds a rule that denies and cannot be copied."""
    m.source.admin.delete_consumer_groups(["retired"])["retired"].result()
    delete_offset(m, "reduced", "orders", 1)
    for future in m.source.admin.delete_acls([AclBindingFilter(ResourceType.TOPIC, "ord", ResourcePatternType.PREFIXED, None, None,
                                                               AclOperation.ANY, AclPermissionType.ANY)]).values():
        future.result()

    revoked = "ACL:allow User:alice from * to read topic ord (prefix):extra"
    m.wait("a revoked rule is a risk", lambda: expect(m.open_risks(), {revoked}))
    expect(set(differences_of(m.migrate("status"))), {("group", "retired"), ("group", "reduced")})
    denies_token = b"\2\6" + text("token") + b"\3" + text("User:bob") + text("*") + b"\x08\2" + bytes(2)
    require(ask_kafka(m, 30, 2, denies_token)[1:3] == bytes(2), "the rule was not created")
    m.wait("a lost denial is a risk", lambda: expect(m.open_risks(), {revoked, "ACL::unsupported"}))
    m.accept(revoked, "ACL::unsupported")


def hide_members(m):
    with m.source.consumer("running") as consumer:
        consumer.subscribe(["empty"])
        m.wait("a consumer has joined", lambda: (consumer.poll(1), expect(len(consumer.assignment()), 1)))
        m.migrate("cutover", "--yes", "--accept", "group:running:members", fails_with="running still has members")
    m.wait("a Streams member has joined", lambda: join_as_streams(m, "streams"))
    worker = ShareConsumer({"bootstrap.servers": m.source.settings["bootstrap.servers"], "group.id": "workers"})
    worker.subscribe(["empty"])
    m.wait("a share group exists", lambda: (worker.poll(1), expect("group:workers:position" in m.open_risks("check"), True)))
    worker.close()
    commit(m, "trial", "orders", 5)
    with m.clients.consumer("trial") as consumer:
        consumer.commit(offsets=[TopicPartition("orders", 0, 50)], asynchronous=False)
    risks = {"group:streams:members", "group:workers:position", "group:trial:ahead"}
    expect(m.open_risks("cutover", "--yes", fails_with="not accepted"), risks)
    m.accept(*risks)


def miss_tombstone(m):
    """Deletes a key while no tool runs, until Kafka has removed its tombstone too. The copy would keep the key for good."""
    m.source.send("profiles", "7", None)

    def purged():
        m.source.send("profiles", "filler", "")
        m.source.flush()
        expect([r for r in contents(m.source, "profiles")[0][1:] if r[2] == b"7"], [])
    m.wait("Kafka has removed a tombstone", purged)
    report = m.migrate("cutover", "--yes", fails_with="still rejects producers")
    found = differences_of(report)
    require(set(found) == {("topic", "profiles"), ("group", "streams")} and "Kafka has deleted" in found["topic", "profiles"], found)
    require(report["moves"]["compared record"] > 4000, report)
    m.clients.admin.delete_topics(["profiles"])["profiles"].result()
    m.wait("the copy is deleted", lambda: expect(m.end_offsets("profiles"), 0))


def replace_topic(m, topic, values, partitions=1):
    """Creates a topic anew, with fixed timestamps. If it keeps its first values, the tool sees the same as after an unclean election."""
    if topic in m.source.admin.list_topics(timeout=30).topics:
        m.source.admin.delete_topics([topic])[topic].result()
    m.wait("Kafka has created " + topic, lambda: m.source.create(topic, partitions))
    producer = Producer(m.source.settings)
    for i, value in enumerate(values):
        producer.produce(topic, str(value), partition=0, timestamp=MONTH_AGO_MS + i)
    require(producer.flush(60) == 0, "the records were not sent")


def delete_topics(m, clients, topics):
    for future in clients.admin.delete_topics(list(topics)).values():
        future.result()
    m.wait("the topics are deleted", lambda: expect(set(topics) & set(clients.admin.list_topics(timeout=30).topics), set()))


def commit(m, group, topic, offset):
    with m.source.consumer(group) as consumer:
        consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


def change_history(m):
    """Replaces topics while the tool runs, and while it does not. Their copies must stay as they are, and other topics must continue."""
    old = list(range(50))
    changes = {"longer": range(100, 200), "shorter": old[:40], "regrown": old[:49] + ["new"] * 30, "equal": old[:49] + ["new"],
               "first": ["new"] + old[1:] + old, "narrower": old + old, "refilled": old + old}

    def expect_stopped(tool, topics):
        def has_reported():
            log = m.log(m.running[tool]).read_text()
            expect([topic for topic in topics if "stopped copying topic %s " % topic not in log], [])
        m.wait("the tool has stopped " + ", ".join(topics), has_reported)
        for topic in topics:
            commit(m, "early", topic, 9)
        for _ in range(2):  # The second round of the tool begins after the commits.
            offset = m.clients.committed("early", "live-ok")[0] + 1
            m.source.send("live-ok", None, "more")
            m.source.flush()
            commit(m, "early", "live-ok", offset)
            m.wait("another topic continues", lambda: expect((m.clients.committed("early", "live-ok"), m.end_offsets("live-ok")), ([offset], offset)))
        found = [(m.end_offsets(topic), m.clients.committed("early", topic)[0]) for topic in topics]
        require(found == [(50, 5)] * len(topics), found)

    for topic in (*changes, "live", "live-ok"):
        replace_topic(m, topic, old, partitions=2 if topic == "narrower" else 1)
        commit(m, "early", topic, 50 if topic == "live-ok" else 5)
    for future in m.source.admin.delete_records([TopicPartition("refilled", 0, 50)]).values():
        future.result()
    tool = m.start("history", m.command("run"), env=m.environment())
    m.wait("the topics are copied", m.expect_no_difference)
    m.wait("the copy is trimmed", lambda: expect(contents(m.clients, "refilled")[0], [(50, 50)]))
    replace_topic(m, "live", changes["regrown"])
    expect_stopped(tool, ["live"])
    m.kill(tool)

    for topic, values in changes.items():
        replace_topic(m, topic, values)
    wrong = [*changes, "live"]
    commit(m, "early", "equal", 5)
    found = differences_of(m.migrate("status"))
    require(set(found) == {("group", "early"), *(("topic", topic) for topic in wrong)} and all("created again" in found["topic", topic] for topic in wrong), found)
    tool = m.start("history-again", m.command("run"), env=m.environment())
    expect_stopped(tool, wrong)
    delete_topics(m, m.source, ["narrower"])
    m.clients.admin.delete_topics(["longer"])["longer"].result()
    m.wait("a deleted copy starts again", lambda: expect((m.end_offsets("longer"), m.clients.committed("early", "longer")), (100, [9])))
    del m.running[tool]
    tool.send_signal(signal.SIGINT)
    require(tool.wait(60) == 1, "the tool has ended without an error")
    delete_topics(m, m.source, {*wrong, "live-ok"} - {"narrower"})
    delete_topics(m, m.clients, [*wrong, "live-ok"])


def miss_middle(m):
    """Changes one record between the first and the last ones, which only the complete comparison finds."""
    replace_topic(m, "middle", range(50))
    tool = m.follow()
    m.wait("the topic is copied", lambda: expect(m.end_offsets("middle"), 50))
    m.kill(tool)
    replace_topic(m, "middle", [*range(20), "new", *range(21, 50)])
    found = differences_of(m.migrate("cutover", "--yes", fails_with="still rejects producers"))
    require("offset 20: the records differ" in found.get(("topic", "middle"), ""), found)
    delete_topics(m, m.clients, ["middle"])


def produce_headers(m, topic, headers):
    """Sends one short record, because the Python client cuts names at a zero byte too."""
    def sized(data):
        return b"\1" if data is None else bytes([2 * len(data)]) + data
    record = bytes(3) + sized(None) * 2 + bytes([2 * len(headers)]) + b"".join(sized(name) + sized(value) for name, value in headers)
    covered = struct.pack(">hiqqqhii", 0, 0, MONTH_AGO_MS, MONTH_AGO_MS, -1, -1, -1, 1) + sized(record)
    crc = 0xffffffff
    for byte in covered:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    batch = struct.pack(">qiibI", 0, len(covered) + 9, -1, 2, crc ^ 0xffffffff) + covered
    ask_kafka(m, 0, 9, struct.pack(">xhi", -1, 30000) + b"\2" + text(topic) + b"\2" + bytes(4) + bytes([len(batch) + 1]) + batch + bytes(3))
    expect(contents(m.source, topic)[0][0], (0, 1))


def reject_header_names(m):
    for headers in ([(b"a\0b", b"1")], [(b"a\0", None), (b"a", b"1")]):
        replace_topic(m, "cut", [])
        m.wait("Kafka has stored the record", lambda: produce_headers(m, "cut", headers))
        m.migrate("run", fails_with="cut/0 on Kafka at offset 0: a header's name contains a zero byte")
        require(m.end_offsets("cut") == 0, "the record was copied")
    for clients in (m.source, m.clients):
        delete_topics(m, clients, ["cut"])


def miss_schema_deletion(m):
    def purge(registry):
        for query in ("", "?permanent=true"):
            request("%s/subjects/doomed%s" % (registry, query), "DELETE")
    purge(m.registry)
    expect([row["name"] for row in m.migrate("status")["actions"] if row["kind"] == "schema"], ["doomed version 1"])
    purge(m.target.environment["FLOTILLA_HTTP"])


def test(m):
    producer = fill(m)
    secure(m)
    register = start_registry(m)
    seen = consume(m.source, 500)
    with m.source.consumer("streams") as consumer:
        consumer.commit(offsets=[TopicPartition("profiles", 0, 77, "state", 4242)], asynchronous=False)
    for group in ("retired", "reduced"):
        with m.source.consumer(group) as consumer:
            consumer.commit(offsets=[TopicPartition("orders", p, 5) for p in range(3)], asynchronous=False)

    report = m.migrate("check")
    require({"topic": 7, "partition": 11, "group": 4, "ACL": 4, "schema version": 3}.items() <= report["moves"].items(), report)
    require({row["name"] for row in report["actions"] if row["kind"] == "user"} == {"alice", "bob"}, report)
    expect({risk["id"] for risk in report["risks"]}, {"topic:orders:retention.bytes", "cluster::retention.ms"})
    for kind in "brokers", "broker-loggers", "client-metrics", "groups":
        require(any("--entity-type %s`" % kind in row["text"] for row in report["unsupported"]), report)
    m.accept("topic:orders:retention.bytes")
    m.accepted.remove("--accept=cluster::retention.ms")
    m.target.flotilla("api", "alterDefaults", 'settings={"log.retention.ms": "-1"}')
    require(any(row["name"] == "odd" and "flush.ms" in row["text"] for row in report["differs"]), report)
    m.migrate("check", "--timeout", "2s", password="wrong", fails_with="uthentication")
    m.clients.create("other", 1)
    m.clients.send("other", None, "data")
    m.clients.flush()
    m.migrate("run", fails_with="holds other data")
    m.clients.admin.delete_topics(["other"])["other"].result()
    m.wait("the topic is gone", lambda: expect(m.end_offsets("other"), 0))

    with traffic(m, producer):
        tools = [m.follow(), m.follow()]
        await_progress(m, "two tools copy")
        for node in (2, 3):
            m.target.local("kill", str(node))
            m.kill(tools.pop(0))
            tools.append(m.follow())
            await_progress(m, "copying continues without node %d" % node)
            m.target.local("restart", str(node))
        m.kill(tools.pop())
        m.source.create("__late", 1)
        m.source.admin.create_partitions([NewPartitions("odd", 2)])["odd"].result()
        longer = ConfigEntry("max.message.bytes", "2000000", incremental_operation=AlterConfigOpType.SET)
        for future in m.source.admin.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, "orders", incremental_configs=[longer])]).values():
            future.result()
        late = Producer(m.source.settings)
        late.produce("__late", "new topic")
        late.produce("odd", "new partition", partition=1)
        late.flush(60)
        register("late-value", "Late")
        register("doomed", "Doomed")
        seen += consume(m.source, 500)
        errors, intruder = [], Producer(m.clients.settings)
        intruder.produce("empty", "too early", on_delivery=lambda error, _: errors.append(error and error.code()))
        intruder.flush(60)
        require(errors == [KafkaError.POLICY_VIOLATION], errors)
        require("migration from Kafka cluster differential-test-0000: copying" in m.target.flotilla("topic", "describe", "empty"), "no state")
        m.migrate("cutover", "--yes", fails_with="still receives records")
    m.wait("the tool has followed every change", m.expect_no_difference)

    m.kill(tools.pop())
    change_history(m)
    reject_header_names(m)
    miss_deletions(m)
    hide_members(m)
    miss_schema_deletion(m)
    miss_middle(m)
    miss_tombstone(m)
    follower = m.follow()
    m.wait("the deleted copy is made again", m.expect_no_difference)
    del m.running[follower]
    report = m.migrate("cutover", "--yes", "--compare-last", "10")
    require(30 <= report["moves"]["compared record"] <= 154 and follower.wait(60) == 0, report)
    require("--compare-last has omitted" in report["conclusion"], report)
    require(any(row["name"] == "middle" and row["text"].startswith("39 offsets were not compared") for row in report["differs"]), report)
    for topic in ("orders", "payments", "trimmed", "stamped", "odd", "empty", "__late"):
        require(contents(m.clients, topic) == contents(m.source, topic), topic + " differs")
    copied, original = contents(m.clients, "profiles")[0], contents(m.source, "profiles")[0]
    require(copied[0][1] == original[0][1] and latest_values(copied) == latest_values(original), "profiles differs")
    check_definitions(m)
    check_consumers(m, seen)
    m.migrate("cutover", "--yes")
    m.source.send("empty", None, "forgotten producer")
    m.source.flush()
    m.migrate("cutover", "--yes", fails_with="differ")


def check_definitions(m):
    api = m.target.environment["FLOTILLA_HTTP"]
    topic = request(api + "/v1/topics/orders")
    require(topic["migration"]["state"] == "complete" and {"retention.ms": "-1", "retention.bytes": "-1", "max.message.bytes": "2000000"}.items() <= topic["settings"].items(), topic)
    require(request(api + "/v1/topics/empty")["settings"]["retention.bytes"] == "5000", "an empty topic has lost its limit")
    rules = {(r["resource"], r["name"], r["pattern"], r["permission"]) for r in request(api + "/v1/acls")["items"]}
    require(rules == {("topic", "ord", "prefixed", "allow"), ("group", "billing", "literal", "deny"), ("transactional-id", "pay", "prefixed", "allow"),
                      ("topic", "odd", "literal", "deny")}, rules)
    for path in ("/schemas?deleted=true", "/subjects", "/config/orders-value", "/mode"):
        require(request(api + path) == request(m.registry + path), path + " differs")


def check_consumers(m, seen):
    everything = {(topic, p, r[0]) for topic in ("orders", "payments") for p, records in contents(m.source, topic).items() for r in records[1:]}
    seen += consume(m.clients, len(everything) - len(seen))
    require(sorted(seen) == sorted(everything), "the group has repeated or skipped records")
    for group in ("retired", "reduced"):
        require(m.clients.committed(group, "orders") == m.source.committed(group, "orders"), "the offsets of %s differ" % group)
    with m.clients.consumer("streams") as consumer:
        found = consumer.committed([TopicPartition("profiles", 0)], timeout=30)[0]
        require((found.offset, found.metadata, found.leader_epoch) == (77, "state", None), found)
        for epoch in (0, 1, 4242):  # An application that keeps its own position also has the source's epoch.
            consumer.assign([TopicPartition("orders", 0, 100 + epoch % 7, leader_epoch=epoch)])
            message = consumer.poll(60)
            require(message is not None and message.error() is None and message.offset() == 100 + epoch % 7, "epoch %d moves the consumer" % epoch)
    end = contents(m.source, "payments")[0][0][1]
    m.clients.send("payments", None, "first on Flotilla", partition=0)
    m.clients.flush()
    require(contents(m.clients, "payments")[0][-1][0] == end, "the next record does not follow the source's end")


def start_kafka_with_scram(m):
    """Returns the URLs of a listener without TLS, whose sessions are short, of one with TLS, and of one that offers only SHA-256."""
    ports = free_ports(2)
    m.start_kafka({"listeners": "SHORT://127.0.0.1:%d,NARROW://127.0.0.1:%d" % tuple(ports), "listener.name.short.connections.max.reauth.ms": SESSION_S * 1000,
                   "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_SSL,SHORT:SASL_PLAINTEXT,NARROW:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
                   "listener.name.sasl_plaintext.ssl.client.auth": "none", "sasl.enabled.mechanisms": ",".join(SCRAM),
                   "super.users": "User:ANONYMOUS",
                   "listener.name.narrow.sasl.enabled.mechanisms": "SCRAM-SHA-256", "listener.name.narrow.scram-sha-256.sasl.jaas.config": brokers.SCRAM_LOGIN_MODULE,
                   **{"listener.name.short.%s.sasl.jaas.config" % name.lower(): brokers.SCRAM_LOGIN_MODULE for name in SCRAM}})
    rights = [AclBinding(resource, name, ResourcePatternType.LITERAL, "User:mover", "*", AclOperation[operation], AclPermissionType.ALLOW)
              for resource, name, operations in ((ResourceType.TOPIC, "*", "READ DESCRIBE_CONFIGS"), (ResourceType.GROUP, "*", "DESCRIBE"),
                                                 (ResourceType.BROKER, "kafka-cluster", "DESCRIBE DESCRIBE_CONFIGS")) for operation in operations.split()]
    for future in m.source.admin.create_acls(rights).values():  # The user has only the rights that the guide lists.
        future.result()
    for name, mechanism in SCRAM.items():  # The passwords differ, so that only the selected mechanism succeeds.
        user = UserScramCredentialUpsertion("mover", ScramCredentialInfo(mechanism, 4096), (PASSWORD + name).encode())
        m.source.admin.alter_user_scram_credentials([user])["mover"].result()
    m.wait("Kafka knows the user", lambda: expect(len(
        m.source.admin.describe_user_scram_credentials(["mover"])["mover"].result().scram_credential_infos), 2))
    return "kafka://127.0.0.1:%d" % ports[0], "kafkas://127.0.0.1:%d" % m.ports.sasl, "kafka://127.0.0.1:%d" % ports[1]


def test_logins(m):
    plain, encrypted, narrow = start_kafka_with_scram(m)
    trust, stranger, password = ["--source-ca-file", str(m.certificate)], m.directory / "stranger.pem", PASSWORD + "SCRAM-SHA-512"
    certify(m.directory / "stranger.key", stranger)
    m.source.create("orders", 3)
    for source in ([plain], [encrypted, *trust]):
        for name in SCRAM:
            m.options = [*source, "--source-user", "mover", "--source-mechanism", name]
            require(m.migrate("check", password=PASSWORD + name)["moves"]["partition"] == 3, "the user does not see the topic")
            m.migrate("check", "--timeout", "2s", password="wrong", fails_with="invalid credentials with SASL mechanism " + name)
    for source, reason in (([encrypted, "--source-ca-file", str(stranger)], "certificate verify failed"),
                           ([encrypted.replace("127.0.0.1", "localhost"), *trust, "--property", "broker.address.family=v4"], "certificate verify failed"),
                           (["kafka://127.0.0.1:%d" % m.ports.anonymous], "SASL state"), ([narrow], "SCRAM-SHA-256")):
        m.options = [*source, "--source-user", "mover"]
        m.migrate("check", "--timeout", "2s", password=password, fails_with=reason)

    m.options = [plain, "--source-user", "mover"]
    tool = m.start("migrate", m.command("run"), env=m.environment(password))
    for sessions in range(1, 4):
        for i in range(1000):
            m.source.send("orders", str(i), "x" * 1000, headers=[("flotilla-unknown", "1"), ("own", "2")] if i == 500 else [])
        m.source.flush()
        m.wait("the tool copies in session %d" % sessions, lambda: expect(m.end_offsets("orders"), sessions * 1000))
        time.sleep(SESSION_S)
    m.kill(tool)
    m.options = [encrypted, *trust, "--source-user", "mover"]
    expect(m.open_risks("cutover", "--yes", password=password, fails_with="not accepted"), {"topic:orders:reserved-headers"})
    m.accept("topic:orders:reserved-headers")
    require(m.migrate("cutover", "--yes", password=password)["moves"]["compared record"] == 3000, "records were not compared")


def test_remote_storage(m):
    """Migrates to a target without a bucket, and then to one with a bucket."""
    m.start_kafka(REMOTE_STORAGE | {"remote.log.storage.manager.class.path": Path(CACHE, "java", "migrate-classes")})
    m.source.create("tiered", 1, {"remote.storage.enable": "true", "local.retention.bytes": "1000000", "remote.log.delete.on.disable": "true"})
    m.source.create("plain", 1, {"local.retention.ms": "1000"})
    for i in range(10000):
        m.source.send("tiered", str(i), "x" * 1000)
    m.source.flush()

    def findings(migration, *more):
        return [(row["name"], row["text"].split(".")[0]) for row in migration.migrate("check", *more)["actions"] if "remote" in row["text"]]

    def describe(migration):
        return json.loads(migration.target.flotilla("topic", "describe", "tiered", "--json"))

    def copy(migration):
        tool = migration.follow()
        migration.wait("the records are copied", lambda: expect(migration.end_offsets("tiered"), 10000))
        migration.kill(tool)

    expect(findings(m), [("tiered", "it has remote storage, but the target has no bucket")])
    expect(findings(m, "--bootstrap", "127.0.0.1:1", "--timeout", "3s"),
           [("tiered", "it has remote storage, and the target could not be asked whether it has a bucket")])
    copy(m)
    m.migrate("cutover", "--yes")
    expect(describe(m)["settings"]["remote.storage.enable"], "false")

    (m.directory / "second").mkdir()
    with Migration(m.build, m.directory / "second", "--archive", str(m.directory / "archive")) as second:
        second.options = m.options
        expect(findings(second), [])
        copy(second)
        second.wait("the copy evicts before the cutover", lambda: expect(describe(second)["partition_details"][0]["local_start_offset"] > 5000, True))
        require(second.migrate("cutover", "--yes")["moves"]["compared record"] == 10000, "records were not compared")
        expect(describe(second)["settings"]["remote.log.delete.on.disable"], "false")
        expect(contents(second.clients, "tiered"), contents(m.source, "tiered"))


def cpu_seconds(pid):
    return sum(map(int, Path("/proc/%d/stat" % pid).read_text().rsplit(")", 1)[1].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def servers_cpu(m):
    """Returns the CPU seconds of Kafka and of all nodes, whose command lines name their directories."""
    seconds = [0, 0]
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            for i, name in enumerate((m.directory / "kafka.properties", m.target.directory)):
                if os.fsencode(name) in path.read_bytes():
                    seconds[i] += cpu_seconds(int(path.parent.name))
    return seconds


def time_reader(m, name, megabytes, start, is_done):
    """Prints a reader's speed from its start to the last record, and the CPU time of each program. Returns the speed."""
    before, begin = servers_cpu(m), time.monotonic()
    reader = start()
    while not is_done(reader):
        time.sleep(0.05)
    speed = megabytes / (time.monotonic() - begin)
    seconds = [cpu_seconds(reader.pid)] + [now - then for now, then in zip(servers_cpu(m), before)]
    print("%s: %.0f MB/s; CPU seconds per GB: itself %.1f, Kafka %.1f, the nodes %.1f" % (name, speed, *(s * 1000 / megabytes for s in seconds)))
    m.kill(reader)
    return speed


def has_exited(process):
    """Leaves the process in /proc, with its CPU time."""
    result = os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    require(result is None or result.si_status == 0, "%s has failed" % process.args[0])
    return result is not None


def measure(m, megabytes):
    """Compares the tool with kcat, after a first reading has warmed Kafka."""
    count = megabytes * 1000
    m.source.create("bulk", 12)
    kcat = ["kcat", "-b", m.source.settings["bootstrap.servers"], "-t", "bulk"]
    lines = b"".join(os.urandom(500).hex().encode() + b"\n" for _ in range(1000))
    with subprocess.Popen([*kcat, "-P", "-X", "sticky.partitioning.linger.ms=1"], stdin=subprocess.PIPE) as writer:
        for _ in range(megabytes):
            writer.stdin.write(lines)
    kcat += ["-C", "-q", "-o", "beginning", "-c", str(count)]
    for _ in range(2):
        reading = time_reader(m, "kcat", megabytes, lambda: subprocess.Popen(kcat, stdout=subprocess.DEVNULL), has_exited)
    copying = time_reader(m, "flotilla migrate", megabytes, m.follow, lambda tool: has_exited(tool) or m.end_offsets("bulk") >= count)
    print("The ratio of the speeds is %.2f." % (copying / reading))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--build", type=os.path.abspath, default=os.path.join(TREE, "build", "release"))
    parser.add_argument("--logins", action="store_true")
    parser.add_argument("--remote", action="store_true")
    parser.add_argument("--speed", type=int, metavar="MEGABYTES")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stops the clusters too.
    directory = Path(tempfile.mkdtemp(prefix="flotilla-migrate-"))
    print("The logs are in %s, which is kept after a failure." % directory, flush=True)
    with Migration(options.build, directory) as m:
        if options.logins:
            test_logins(m)
        elif options.remote:
            test_remote_storage(m)
        else:
            m.start_kafka({})
            measure(m, options.speed) if options.speed else test(m)
    shutil.rmtree(directory)
    print("Passed")


main()
