"""Copies a Kafka cluster with MirrorMaker 2 and the example's file, and then moves a consumer."""
import collections
import re
import time
from pathlib import Path

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType, AlterConfigOpType, ConfigEntry,
                                   ConfigResource, ResourcePatternType, ResourceType)

from compat.ecosystem.clusters import Kafka
from compat.ecosystem.stage import EAGER_COMPACTION, TIMEOUT_S, Clients, connect_settings, expect, expect_sequences, read_to_end, require
from support.install import TREE
from support.ports import free_port

EXAMPLE = Path(TREE, "client", "examples", "mirror", "mm2.properties")
INT_MAX, LONG_MAX = 2**31 - 1, 2**63 - 1
# The lowest and the highest legal value of every topic setting. Kafka allows remote storage only without compaction: see "tiered".
EXTREMES = {
    "cleanup.policy": ("", "delete,compact"),
    "compression.gzip.level": (-1, 9),
    "compression.lz4.level": (1, 17),
    "compression.type": ("uncompressed", "zstd"),
    "compression.zstd.level": (-131072, 22),
    "delete.retention.ms": (0, LONG_MAX),
    "file.delete.delay.ms": (0, LONG_MAX),
    "flush.messages": (1, LONG_MAX),
    "flush.ms": (0, LONG_MAX),
    "follower.replication.throttled.replicas": ("", "*"),
    "index.interval.bytes": (0, INT_MAX),
    "leader.replication.throttled.replicas": ("", "*"),
    "local.retention.bytes": (-2, LONG_MAX),
    "local.retention.ms": (-2, LONG_MAX),
    "max.compaction.lag.ms": (1, LONG_MAX),
    "max.message.bytes": (0, INT_MAX),
    "message.timestamp.after.max.ms": (0, LONG_MAX),
    "message.timestamp.before.max.ms": (0, LONG_MAX),
    "message.timestamp.type": ("CreateTime", "LogAppendTime"),
    "min.cleanable.dirty.ratio": (0.0, 1.0),
    "min.compaction.lag.ms": (0, LONG_MAX),
    "min.insync.replicas": (1, INT_MAX),
    "preallocate": ("false", "true"),
    "remote.log.copy.disable": ("false", "true"),
    "remote.log.delete.on.disable": ("false", "true"),
    "remote.storage.enable": ("false", "false"),
    "retention.bytes": (-LONG_MAX - 1, LONG_MAX),
    "retention.ms": (-1, LONG_MAX),
    "segment.bytes": (1 << 20, INT_MAX),
    "segment.index.bytes": (4, INT_MAX),
    "segment.jitter.ms": (0, LONG_MAX),
    "segment.ms": (1, LONG_MAX),
    "unclean.leader.election.enable": ("false", "true"),
}
NOT_COPIED = re.compile(r".*throttled.*|message.timestamp.(type|before.*)|unclean.*|min.insync.replicas")
# Maps each topic to its partition count and settings.
TOPICS = {
    "orders": (3, {}),
    "profiles": (1, {"cleanup.policy": "compact", **EAGER_COMPACTION}),
    "lowest": (1, {name: str(values[0]) for name, values in EXTREMES.items()}),  # No record fits into this topic.
    "highest": (1, {name: str(values[1]) for name, values in EXTREMES.items()}),
    "stamped": (1, {"message.timestamp.type": "LogAppendTime", "message.timestamp.before.max.ms": "0"}),
    "tiered": (1, {"remote.storage.enable": "true", "local.retention.ms": "1000"}),
}
PLAIN_TOPICS = ["highest", "stamped", "tiered"]
REMOTE_STORAGE = {
    "remote.log.storage.system.enable": "true",
    "remote.log.storage.manager.class.name": "NoRemoteStorage",
    "remote.log.metadata.manager.listener.name": "PLAINTEXT",
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
    "rlmm.config.remote.log.metadata.topic.min.isr": 1,
}
TRANSACTIONS_PER_FEED = 8


class Workload:
    def __init__(self, source, target):
        self.source, self.target = source, target
        self.producer = Producer(source.settings | {"transactional.id": "shop"})
        self.producer.init_transactions(TIMEOUT_S)
        self.count = 0
        self.logs = collections.defaultdict(list)  # Maps (topic, partition) to its committed values.
        self.profiles = {}

    def send_orders(self, value):
        """Sends one transaction, and aborts every third."""
        self.producer.begin_transaction()
        for partition in range(3):
            self.producer.produce("orders", value, value, partition, headers={"origin": value})
        self.producer.flush(TIMEOUT_S)
        if self.count % 3 == 0:
            self.producer.abort_transaction(TIMEOUT_S)
            return
        self.producer.commit_transaction(TIMEOUT_S)
        for partition in range(3):
            self.logs["orders", partition].append(value)

    def feed(self):
        for _ in range(TRANSACTIONS_PER_FEED):
            self.count += 1
            value = "value-%d" % self.count
            self.send_orders(value)
            for topic in PLAIN_TOPICS:
                self.source.send(topic, value, value)
                self.logs[topic, 0].append(value)
            user = "user-%d" % (self.count % 7)
            self.profiles[user] = None if self.count % 5 == 0 else value
            self.source.send("profiles", user, self.profiles[user])
            time.sleep(0.3)  # Spreads the input over several of MirrorMaker's transactions.
        self.source.flush()

    def complete(self):
        logs = collections.defaultdict(list)
        for topic in "orders", *PLAIN_TOPICS:
            for record in self.target.read(topic):
                logs[topic, record.partition].append(record.value)
        expect_sequences(logs, self.logs)
        profiles = {record.key: record.value for record in self.target.read("profiles")}
        expect(dict.fromkeys(self.profiles) | profiles, self.profiles)


def settings_of(clients, topic):
    resource = ConfigResource(ResourceType.TOPIC, topic)
    return {name: entry.value for name, entry in clients.admin.describe_configs([resource])[resource].result().items()}


def expect_settings(source, target):
    for topic, (partitions, settings) in TOPICS.items():
        expect(len(target.partitions(topic)), partitions)
        original, copy = settings_of(source, topic), settings_of(target, topic)
        require(set(original) == set(EXTREMES), "EXTREMES must name Kafka's settings: %s" % (set(original) ^ set(EXTREMES)))
        expect({name: (original[name], copy.get(name)) for name in settings
                if not NOT_COPIED.fullmatch(name) and original[name] != copy.get(name)}, {})


def change_settings(stage, source):
    resource = ConfigResource(ResourceType.TOPIC, "orders", incremental_configs=[
        ConfigEntry("retention.ms", "123456789", incremental_operation=AlterConfigOpType.SET)])
    source.admin.incremental_alter_configs([resource])[resource].result()
    stage.wait("a changed setting is copied", lambda: expect(settings_of(stage.clients, "orders")["retention.ms"], "123456789"))


def add_acl(stage, source):
    fields = (ResourceType.TOPIC, "orders", ResourcePatternType.LITERAL, "User:billing", "*", AclOperation.READ, AclPermissionType.ALLOW)
    rule = AclBinding(*fields)
    source.admin.create_acls([rule])[rule].result()
    stage.wait("an ACL is copied", lambda: expect(stage.clients.admin.describe_acls(AclBindingFilter(*fields)).result(), [rule]))


def consume(clients):
    """Reads the orders as the group `billing`, commits, and returns the records."""
    with clients.consumer("billing") as consumer:
        consumer.subscribe(["orders"])
        records = read_to_end(consumer, range(3))
        positions = {record.partition: record.offset + 1 for record in records}
        consumer.commit(offsets=[TopicPartition("orders", *position) for position in positions.items()], asynchronous=False)
        return records


def move_consumer(stage, source, workload, mirror_maker):
    before = stage.wait("the group has consumed from Kafka", lambda: consume(source))
    workload.feed()
    stage.wait("the copy is complete", workload.complete)
    stage.wait("the group's offsets are translated", lambda: expect(min(stage.clients.committed("billing", "orders")) > 0, True))
    stage.kill(mirror_maker)
    after = stage.wait("the group has consumed from the copy", lambda: consume(stage.clients))
    for partition in range(3):
        old, new = ([record.value for record in records if record.partition == partition] for records in (before, after))
        orders = workload.logs["orders", partition]
        require(list(dict.fromkeys(old + new)) == orders, "the consumer missed records: %s, then %s" % (old, new))
        require(len(new) < len(orders), "the consumer started from the beginning")
    print("    the consumer read %d of %d records again" % (len(before + after) - 3 * len(orders), len(before)))


def run(stage):
    kafka = stage.enter_context(Kafka(stage.jars, stage.directory / "source",
                                      REMOTE_STORAGE | {"remote.log.storage.manager.class.path": stage.jars + "-classes"}))
    source = Clients(kafka.bootstrap)
    for topic, (partitions, settings) in TOPICS.items():
        source.create(topic, partitions, settings)
    workload = Workload(source, stage.clients)

    def source_is_compacted():
        workload.feed()  # Kafka compacts a segment only after it has started the next one.
        expect(source.read("profiles")[0].offset > 0, True)

    stage.wait("the source has a compacted topic", source_is_compacted)
    mirror_maker = stage.start_java("mirror-maker", "org.apache.kafka.connect.mirror.MirrorMaker", {
        "kafka.bootstrap.servers": kafka.bootstrap, "flotilla.bootstrap.servers": stage.cluster.bootstrap,
        "listeners": "http://127.0.0.1:%d" % free_port(), **connect_settings(stage),
        "flotilla.offset.storage.partitions": 1, "flotilla.status.storage.partitions": 1,
        **{prefix + "replication.factor": stage.cluster.replicas for prefix in ("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.")},
    }, EXAMPLE)
    stage.wait("the copy is complete", workload.complete)
    yield "results"

    stage.wait("the topics have their settings", lambda: expect_settings(source, stage.clients))
    change_settings(stage, source)
    add_acl(stage, source)
    # MirrorMaker only logs these failures.
    failures = re.findall("Could not (?:create|alter|sync) .*", stage.log("mirror-maker").read_text())
    require(not failures, "MirrorMaker reports: %s" % failures[:3])
    yield "settings"
    yield "acls"

    stage.kill_each_node(workload.feed, workload.complete)
    copied, original = (sorted(record._replace(offset=0) for record in clients.read("orders")) for clients in (stage.clients, source))
    require(copied == original, "the copy has other timestamps, keys or headers")
    yield "kill-nodes"

    move_consumer(stage, source, workload, mirror_maker)
    yield "group-offsets"
