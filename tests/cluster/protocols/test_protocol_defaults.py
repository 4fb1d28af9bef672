#!/usr/bin/env python3
"""test_protocol_defaults.py BUILD_DIR: creates each kind of queue and topic through each protocol, and compares all settings that the
node reports with the values that are stated here (decision 43). It repeats that after an operator has changed every cluster-wide default.

A new setting, default or frontend fails until it is stated. A value is that of the original broker, unless a comment gives a reason."""
import asyncio
import contextlib
import json
import socket
import sys
import urllib.parse

from support import ROOT
from support.client_libraries import load_clients
from support.cluster import cluster
from support.http_api import Client
from support.wait import wait_until

load_clients()
import boto3
import confluent_kafka.admin
import nats
import proton.utils
import pulsar

from support.readers import TIMEOUT_S, address, amqp_connection

NEVER = 2**63 - 1


def stated(text):
    """Parses NAME=VALUE words. In a value, @ stands for the name that the client has chosen. A name without a value may have any."""
    return {name: value if equals else None for name, equals, value in (word.partition("=") for word in text.split())}


# ---- queues ----

# Only a value that turns a feature off belongs here, and the parameters of such a feature. Any other is stated for each protocol.
QUEUE = stated("""topic= filter= start-time=none start-offsets= latest-before=none partitions=1 replicas=0 priorities=1 default-priority=0
    order=none auto-delete=false stream=false subscription-of= subjects= deliver-subject= delay=0s ttl=none expires=none
    max-length=none max-bytes=none overflow=drop-head max-message-bytes=none schema-validation=none schema-subject= max-in-flight=none
    count-backlog=false single-active-consumer=false key-affinity=none rate=none dedup-window=none dead-letter-queue= dead-letter-exchange=
    dead-letter-routing-key= breaker=none breaker-window paused=false amqp-type=none access-policy= redrive-allow-policy= require-encryption=false
    webhook-url= webhook-secret= webhook-timeout webhook-concurrency callback-secret= dead-letter-strategy=at-most-once amqp-nack=failed""")
QUEUE |= stated("consumer-timeout=30m")  # It holds only for consumers that cannot extend a lease.
OWN_STORAGE = QUEUE | stated("start hold read-uncommitted")
NO_BACKOFF = stated("backoff-on=none backoff backoff-min backoff-max jitter")
DROPS = stated("dead-letter=drop dead-letter-on")

FLOTILLA_QUEUE = OWN_STORAGE | stated("""lease=30s max-attempts=10 backoff=exponential backoff-on=failed backoff-min=1s backoff-max=5m jitter=20
    dead-letter=queue dead-letter-on=all""")
CLASSIC = OWN_STORAGE | NO_BACKOFF | DROPS | stated("amqp-type=classic lease consumer-timeout=30m max-attempts=none")
# RabbitMQ drops a message at this limit. The user has not chosen that, so the message is kept, where no consumer of the queue sees it.
QUORUM = CLASSIC | stated("amqp-type=quorum max-attempts=21 priorities=32 default-priority=4 dead-letter=queue dead-letter-on=exhausted")
AMQP_STREAM = QUEUE | stated("stream=true max-age=none segment-bytes=none")
JMS = OWN_STORAGE | NO_BACKOFF | stated("lease consumer-timeout=none max-attempts=10 priorities=10 default-priority=4 dead-letter=queue dead-letter-on=all")  # Artemis
# Without a limit on attempts, an SQS client cannot cause a dead letter.
SQS = OWN_STORAGE | NO_BACKOFF | stated("lease=30s ttl=4d max-message-bytes=1MiB max-attempts=none dead-letter dead-letter-on=failed")
# The subscription's DeliveryPolicy selects the attempts and their delays.
SNS_HTTP = OWN_STORAGE | DROPS | stated("""subscription-of=@ webhook-url webhook-timeout=15s lease max-attempts=none backoff backoff-on backoff-min
    backoff-max jitter""")
JETSTREAM_CONSUMER = QUEUE | NO_BACKOFF | DROPS | stated("""topic=@ start=earliest hold=false read-uncommitted=false lease=30000ms max-attempts=none
    max-in-flight=1000 backoff-on backoff-min=0ms""")
SHARE_GROUP = QUEUE | NO_BACKOFF | DROPS | stated("topic=@ start=latest hold=false read-uncommitted=true lease=30000ms max-attempts=5 max-in-flight=2000")
# Pulsar's clients implement timeouts, attempts and dead letters.
PULSAR_SUBSCRIPTION = QUEUE | NO_BACKOFF | stated("topic=@ start=latest hold=true read-uncommitted=false lease consumer-timeout=none max-attempts=none dead-letter dead-letter-on")

# ---- topics ----

# Features that are off, and settings that cannot change which messages arrive.
TOPIC = stated(f"""confluent.key.schema.validation=false confluent.value.schema.validation=false key.schema.validation=none key.schema.subject=
    value.schema.validation=none value.schema.subject= dedup.window.ms=0 migration.end.offsets=-1 migration.in.progress=false migration.source=
    remote.storage.enable=false remote.log.copy.disable remote.log.delete.on.disable local.retention.bytes local.retention.ms retention.discard=old
    retention.messages=-1 retention.policy=limits retention.rollup=false retention.subject.messages=-1 saved.retention.bytes=-1 saved.retention.ms=-1
    subjects= subjects.max.consumers=-1 subjects.max.message.bytes=-1 subjects.republish= subjects.sealed=false
    message.timestamp.difference.max.ms={NEVER} compression.gzip.level compression.lz4.level compression.type compression.zstd.level
    file.delete.delay.ms flush.messages flush.ms follower.replication.throttled.replicas leader.replication.throttled.replicas index.interval.bytes
    internal.segment.bytes message.downconversion.enable message.format.version min.insync.replicas preallocate segment.bytes segment.index.bytes
    segment.jitter.ms segment.ms unclean.leader.election.enable""")
COMPACTION = stated("delete.retention.ms max.compaction.lag.ms min.compaction.lag.ms min.cleanable.dirty.ratio")
NODE_SETS_TIME = stated("message.timestamp.type message.timestamp.after.max.ms message.timestamp.before.max.ms")
KEEPS_ALL = TOPIC | COMPACTION | NODE_SETS_TIME | stated("partitions=1 cleanup.policy=delete retention.ms=-1 retention.bytes=-1")

# A|B is B once the operator has set OPERATOR. Kafka ships with one partition, but that is a setting of its broker, which clients can see.
KAFKA_TOPIC = TOPIC | stated(f"""partitions=1|2 cleanup.policy=delete|compact retention.ms=604800000|70000 retention.bytes=-1|70000
    max.message.bytes=1048588|70000 message.timestamp.type=CreateTime|LogAppendTime message.timestamp.after.max.ms=3600000|70000
    message.timestamp.before.max.ms={NEVER}|70000 delete.retention.ms=86400000|70000 max.compaction.lag.ms={NEVER}|70000
    min.compaction.lag.ms=0|70000 min.cleanable.dirty.ratio=0.5|0.25""")
AMQP_STREAM_TOPIC = KEEPS_ALL | stated("max.message.bytes=18087936")  # Such limits include the overhead of a record.
JETSTREAM_TOPIC = KEEPS_ALL | stated("subjects=@ max.message.bytes=1310720 dedup.window.ms=120000 message.timestamp.type=LogAppendTime")
# Pulsar may delete what no subscription needs. As there, the operator's limits apply.
FLOTILLA_TOPIC = KAFKA_TOPIC | stated("partitions=6|2")
PULSAR_TOPIC = KAFKA_TOPIC | NODE_SETS_TIME | stated("partitions=1 max.message.bytes=33554432|70000")  # A batch of 5 MiB, with the headers of its records.

# The defaults that are not listed become 70000.
OPERATOR = stated("""auto.create.topics.enable=true default.replication.factor=1 num.partitions=2 log.cleanup.policy=compact compression.type=lz4
    compression.gzip.level=1 compression.lz4.level=1 compression.zstd.level=1 log.message.timestamp.type=LogAppendTime
    log.cleaner.min.cleanable.ratio=0.25 min.insync.replicas=2""")

# ---- creators. Each is a generator that yields while its objects exist. ----

CREATORS = []


def creates(frontend, queue=None, topic=None, **options):
    def register(generator):
        CREATORS.append((frontend, {"queues": queue, "topics": topic}, contextlib.contextmanager(generator), options))
        return generator
    return register


@creates("native", FLOTILLA_QUEUE, FLOTILLA_TOPIC)
def tool(c, name):
    yield c.tool("queue", "create", name), c.tool("topic", "create", name)


@creates("http", FLOTILLA_QUEUE, FLOTILLA_TOPIC)
def http(c, name):
    yield c.api("PUT", "/queues/" + name, {}), c.api("POST", "/topics", {"name": name})


@creates("kafka", topic=KAFKA_TOPIC)
def kafka_producer(c, name):
    yield confluent_kafka.Producer({"bootstrap.servers": address(c, "KAFKA_BOOTSTRAP")}).list_topics(name, TIMEOUT_S)


@creates("kafka", SHARE_GROUP, KAFKA_TOPIC)
def share_consumer(c, name):
    settings, before = {"bootstrap.servers": address(c, "KAFKA_BOOTSTRAP")}, names_of(c, "queues")
    admin = confluent_kafka.admin.AdminClient(settings)
    admin.create_topics([confluent_kafka.admin.NewTopic(name)])[name].result()
    with confluent_kafka.ShareConsumer(settings | {"group.id": name}) as consumer:
        consumer.subscribe([name])
        wait_until(lambda: len(consumer.poll(0.1)) == 0 and names_of(c, "queues") - before)
        yield


@creates("amqp", CLASSIC, durable=True)
@creates("amqp", CLASSIC, exclusive=True)
@creates("amqp", QUORUM, durable=True, arguments={"x-queue-type": "quorum"})
@creates("amqp", AMQP_STREAM, AMQP_STREAM_TOPIC, durable=True, arguments={"x-queue-type": "stream"})
def amqp(c, name, **options):
    with amqp_connection(c) as connection:
        yield connection.channel().queue_declare(name, **options)


@creates("management", CLASSIC)
@creates("management", QUORUM, arguments={"x-queue-type": "quorum"})
def management(c, name, **options):
    api = Client(c.addresses[0])
    api.address = f"127.0.0.1:{urllib.parse.urlsplit(address(c, 'RABBITMQ_MANAGEMENT_URL')).port}"
    yield api.send("PUT", "/api/queues/%2F/" + name, json.dumps({"durable": True} | options), {"Content-Type": "application/json"})


@creates("amqp1", JMS)
@creates("amqp1", JMS | DROPS, dynamic=True)  # A dead-letter queue would outlive a temporary one.
def amqp1(c, name, dynamic=False):
    with contextlib.closing(proton.utils.BlockingConnection(address(c, "AMQP_URL"), timeout=TIMEOUT_S)) as connection:
        yield connection.create_receiver(None if dynamic else name, dynamic=dynamic)


@creates("stomp", JMS, headers="destination:/queue/")
@creates("stomp", JMS | DROPS, headers="destination:/topic/")
@creates("stomp", JMS, headers="durable:true\ndestination:/topic/")
def stomp(c, name, headers):
    with socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(address(c, "STOMP_URL")).port), TIMEOUT_S) as s:
        for frame, expected in ("CONNECT\naccept-version:1.2\nhost:/", b"CONNECTED"), (f"SUBSCRIBE\nid:{name}\nreceipt:1\n{headers}{name}", b"RECEIPT"):
            s.sendall(frame.encode() + b"\n\n\0")
            assert expected in (response := s.recv(4096)), response
        yield


def aws(c, service):
    return boto3.client(service, "us-east-1", endpoint_url=address(c, "SQS_ENDPOINT"), aws_access_key_id="any", aws_secret_access_key="any")


@creates("sqs", SQS)
@creates("sqs", SQS | stated("order=key dedup-window=5m"), suffix=".fifo", FifoQueue="true")
def sqs(c, name, suffix="", **attributes):
    yield aws(c, "sqs").create_queue(QueueName=name + suffix, Attributes=attributes)


@creates("sqs", SNS_HTTP)
def sns(c, name):
    client = aws(c, "sns")
    yield client.subscribe(TopicArn=client.create_topic(Name=name)["TopicArn"], Protocol="http", Endpoint="http://127.0.0.1:1/")


@creates("nats", JETSTREAM_CONSUMER, JETSTREAM_TOPIC, durable_name="c")
@creates("nats", JETSTREAM_CONSUMER | stated("expires=5000ms"), JETSTREAM_TOPIC)
def jetstream(c, name, **config):
    async def create():
        connection = await nats.connect(address(c, "NATS_URL"))
        for subject, body in ((f"STREAM.CREATE.{name}", {"name": name}),
                              (f"CONSUMER.CREATE.{name}.c", {"stream_name": name, "config": {"ack_policy": "explicit"} | config})):
            await connection.request("$JS.API." + subject, json.dumps(body).encode(), TIMEOUT_S)
        await connection.close()

    yield asyncio.run(create())


@creates("pulsar", PULSAR_SUBSCRIPTION, PULSAR_TOPIC)
def pulsar_consumer(c, name):
    with contextlib.closing(pulsar.Client(address(c, "PULSAR_URL"), logger=pulsar.ConsoleLogger(pulsar.LoggerLevel.Error))) as client:
        yield client.subscribe(name, "s")


# ---- the comparison ----

def names_of(c, kind):
    return {item["name"] for item in c.api("GET", f"/{kind}?limit=500")["items"] if not item.get("internal")}


def settings_of(c, kind, name):
    (listed,) = (item for item in c.api("GET", f"/{kind}?limit=500")["items"] if item["name"] == name)
    if listed.get("transient"):  # Only its owner can describe an exclusive queue.
        return settings_of(c, kind, "built-in") | listed["settings"]
    item = c.api("GET", f"/{kind}/{urllib.parse.quote(name, safe='')}")
    return item["effective_settings"] if kind == "queues" else item["settings"] | {"partitions": str(item["partitions"])}


def differences(actual, expected, name, has_operator):
    for setting, value in actual.items():
        if setting not in expected:
            yield f"{setting} is '{value}'; state what the original broker does"
        elif expected[setting] is not None:
            wanted = expected[setting].split("|")[-1 if has_operator else 0].replace("@", name)
            if value != wanted:
                yield f"{setting} is '{value}' instead of '{wanted}'"


def check_creators(c, has_operator):
    for number, (frontend, expected, create, options) in enumerate(CREATORS):
        name, before = f"{frontend}-{number}-{'changed' if has_operator else 'plain'}", {kind: names_of(c, kind) for kind in expected}
        with create(c, name, **options):
            for kind, settings in expected.items():
                created = names_of(c, kind) - before[kind]
                assert len(created) == (settings is not None), f"{name} has created the {kind} {created}"
                for item in created:
                    yield from (f"{name}, {kind}: {text}" for text in differences(settings_of(c, kind, item), settings, name, has_operator))


def main():
    frontends = {path.name for path in (ROOT / "node/frontend").iterdir() if path.is_dir()} - {"common"}
    assert frontends == {creator[0] for creator in CREATORS}, "each frontend needs a creator"
    with cluster("--nodes", "1") as c:
        c.api = Client(c.addresses[0])
        c.api("PUT", "/queues/built-in", {})
        problems = list(check_creators(c, False))
        defaults = c.api("GET", "/cluster/defaults")
        c.api("PATCH", "/cluster/defaults", {"settings": {name: OPERATOR.get(name, "70000") for name in defaults["settings"] if name not in defaults["unused"]}})
        problems += check_creators(c, True)
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
