"""Gives a cluster every kind of state.

Each function in PARTS creates one kind, and returns or yields the *probes* that show it. A probe is a call of a method of
Cluster, as a list of its name, its arguments and its keyword arguments. Probes run in order, and may change the state."""
import base64
import hashlib
import json
import re
import struct

from golden.data.cluster import ACCESS_KEY, ACCESS_SECRET, ADMIN, PASSWORD, PULSAR, SOURCE, basic
from support import protocol_client as native

HOUR_MS = 3600000
WEBHOOK_SECRET = "whsec_" + "A" * 32
AVRO = json.dumps({"type": "record", "name": "Item", "fields": [{"name": "id", "type": "int"}]})
LOSS_HOLE, LOSS_FORK = 1, 11  # From enum loss_kind.
PARTS = []


def part(function):
    PARTS.append(function)
    return function


def probe(method, /, *arguments, **keywords):
    return [method, arguments, keywords]


def call(operation, /, **arguments):
    return probe("call", operation, **arguments)


def create_topic(c, name, settings=(), partitions=1):
    return c.call("createTopic", name=name, partitions=partitions, settings=dict(settings))["id"]


def create_queue(c, name, settings=(), messages=0, **fields):
    c.call("putQueue", queue=name, settings=dict(settings))
    for i in range(messages):
        c.call("publishToQueue", queue=name, value=f"{name} {i}", **fields)


def receive(c, queue, limit=1):
    return c.call("receiveMessages", queue=queue, limit=limit, lease_ms=HOUR_MS, wait_ms=2000)["messages"]


def settle(c, queue, outcome="done", **fields):
    c.call("settleMessage", queue=queue, receipt=receive(c, queue)[0]["receipt"], outcome=outcome, **fields)


def topic_probes(topic):
    return [call("getTopic", topic=topic), call("listOffsets", topic=topic),
            call("readRecords", topic=topic, partition=0, time_ms=0, limit=300)]


def queue_probes(*queues):
    for queue in queues:
        yield from (call("getQueue", queue=queue), call("browseQueue", queue=queue),
                    call("receiveMessages", queue=queue, limit=1, lease_ms=HOUR_MS))


def produce(topic, batch, transactional_id="null"):
    return probe("kafka", "Produce", 12, f"transactional_id={transactional_id} acks=-1 timeout_ms=5000 topic_data.name={topic} "
                 "topic_data.partition_data.records=$BATCH", BATCH=batch.hex())


def ask(c, a_probe):
    method, arguments, keywords = a_probe
    return getattr(c, method)(*arguments, **keywords)


# ---- definitions ----


def add_secrets(c):
    """Runs before the cluster has a key, so that it must encrypt them later."""
    c.call("createAccessKey", user=ADMIN, access_key_id=ACCESS_KEY, secret_access_key=ACCESS_SECRET)
    create_queue(c, "webhook", {"webhook-url": "https://hooks.test/a", "webhook-secret": WEBHOOK_SECRET, "paused": "true"}, 1)


@part
def users(c):
    for name in "alice", "former":
        c.call("createUser", name=name, password=PASSWORD + " at first")
    c.call("setPassword", user="alice", password=PASSWORD)
    c.kafka("AlterUserScramCredentials", 0, "deletions.name=former deletions.mechanism=2")
    c.call("deleteUser", user="former")
    salted = base64.b64encode(b"salt" + hashlib.sha256(b"salt" + PASSWORD.encode()).digest()).decode()
    for name in "imported", "converted":
        c.http("PUT", "/api/users/" + name, {"password_hash": salted, "tags": "monitoring"})
    c.call("whoami", as_user="converted")
    for letter in "BC":
        c.call("createAccessKey", user="alice", access_key_id="FLOT" + letter * 16, secret_access_key=ACCESS_SECRET)
    c.call("deleteAccessKey", user="alice", access_key_id="FLOT" + "C" * 16)
    browser = {"X-Requested-With": "golden"}
    headers, _ = c.http_exchange("http", "POST", "/auth/session", basic("alice") | browser)
    c.http_exchange("http", "DELETE", "/auth/session", browser | {"Cookie": re.search("Set-Cookie\0([^;]*)", headers)[1]})
    return [call("listUsers"), call("listAccessKeys", user="alice"),
            *(call("whoami", as_user=name) for name in ("alice", "imported", "converted")),
            call("getQueue", queue="webhook"), call("checkQueueSecrets", queue="webhook", settings={"webhook-secret": WEBHOOK_SECRET})]


@part
def rights(c):
    rules = [dict(principal="Role:team", operation="all", resource=kind, name="team.", pattern="prefixed")
             for kind in ("topic", "queue", "exchange", "group")]
    denial = dict(principal="User:alice", permission="deny", operation="write", resource="topic", name="plain", host="10.0.0.1")
    c.call("createAcls", rules=[*rules, denial, denial | {"name": "revoked"}])
    c.call("deleteAcls", **denial | {"name": "revoked", "pattern": "literal"})
    c.call("assignRole", role="team", user="alice")
    for name in "imported", "converted":
        c.http("PUT", "/api/permissions/%2F/" + name, {"configure": "^a.*", "write": "^b$", "read": ".*"})
    c.http("DELETE", "/api/permissions/%2F/converted")
    c.http("PUT", "/api/topic-permissions/%2F/imported", {"exchange": "amq.topic", "write": ".*", "read": ".*"})
    c.call("alterQuota", user="imported", storage_bytes=1 << 40)
    c.call("alterQuota", default_user=True, client_id="batch", produce_bytes_per_s=1 << 20, fetch_bytes_per_s=1 << 33)
    c.call("putQueue", as_user="alice", queue="team.work", settings={"replicas": "1"})
    c.call("createTopic", as_user="alice", name="team.events", partitions=1)
    c.call("alterQueue", as_user="alice", queue="team.work", settings={"dead-letter-queue": "team.dead"})
    c.call("putExchange", as_user="alice", exchange="team.news", type="fanout")
    c.call("bind", as_user="alice", exchange="team.news", destination="team.work")
    c.call("createAcls", rules=[dict(principal="User:alice", operation="alter", resource="scope", name="team.")])
    c.call("createUser", as_user="alice", name="team.bob", password=PASSWORD)
    c.call("assignOwner", user="imported", queue="team.work")
    c.call("putVhost", vhost="team")
    c.call("createAcls", rules=[dict(principal="User:alice", operation="all", resource=kind, name="@team/", pattern="prefixed")
                                for kind in ("queue", "exchange")])
    c.call("putPolicy", as_user="alice", vhost="team", policy="team.limits", pattern="^team[.]", settings={"max-attempts": "7"})
    return [call("listAcls"), call("getRole", role="team"), call("listPermissions"), call("listQuotas"),
            call("getTopic", as_user="alice", topic="team.events"), call("getQueue", queue="team.work")]


@part
def schemas(c):
    order = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "item", "type": "Item"}]})
    subjects = {"item": {"schema": AVRO}, "deleted": {"schema": '"long"'},
                "order": {"schema": order, "references": [{"name": "Item", "subject": "item", "version": 1}]},
                "json": {"schemaType": "JSON", "schema": '{"type": "number", "maximum": 0.1}'},
                "protobuf": {"schemaType": "PROTOBUF", "schema": 'syntax = "proto3"; message A { int32 id = 1; }'}}
    for subject, body in subjects.items():
        c.http("POST", f"/subjects/{subject}/versions", body)
    c.call("deleteSchema", subject="deleted", version=1)
    c.call("alterSchemaSettings", compatibility="FULL")
    c.call("alterSchemaSettings", subject="item", mode="READONLY", force=True)
    del subjects["deleted"]
    return [call("listSubjects"), call("getSchemaSettings", subject="item"),
            *(probe("http", "POST", "/subjects/" + subject, body) for subject, body in subjects.items()),
            probe("http", "POST", "/subjects/next/versions", {"schema": '"int"'})]


# ---- topics ----


@part
def topics(c):
    c.call("alterDefaults", settings={"log.retention.ms": "-1"})
    create_topic(c, "plain", {"segment.ms": "86400000"})
    c.call("alterTopic", topic="plain", partitions=2, settings={"message.timestamp.type": "LogAppendTime", "segment.ms": None})
    for i in range(8):
        c.call("produceRecord", topic="plain", partition=0, key=f"schlüssel {i}", value="ü" * 200, headers={"correlation-id": f"größe-{i}"})
    c.call("trimTopic", topic="plain", partition=0, offset=2)
    c.call("produceRecord", topic="plain", partition=1, value="trimmed")
    c.call("trimTopic", topic="plain", partition=1, offset=1)
    create_topic(c, "deleted")
    c.call("deleteTopic", topic="deleted", if_unused=True, if_empty=True)
    create_topic(c, "codecs")
    for codec in "gzip", "snappy_xerial", "snappy_bare", "lz4", "zstd":
        ask(c, produce("codecs", next(SOURCE.glob(f"tests/golden/batch/{codec}.*")).read_bytes()))
    return [call("getDefaults"), call("listTopics", hide_internal=True), *topic_probes("plain"), *topic_probes("codecs"),
            call("getTrace", id="größe-3"), call("produceRecord", topic="plain", key="schlüssel", value="placed by its key")]


@part
def compaction(c):
    create_topic(c, "compacted", {"cleanup.policy": "compact", "max.compaction.lag.ms": "500", "delete.retention.ms": "1000"})
    for records in [(b"a", b"1")], [(b"a", b"2"), (b"b", b"1"), (b"c", b"1")], [(b"a", b"3"), (b"c", None)]:
        ask(c, produce("compacted", native.build_batch(records, c.now_ms())))
    c.wait(5000)
    c.call("alterTopic", topic="compacted", settings={"delete.retention.ms": str(24 * HOUR_MS)})
    ask(c, produce("compacted", native.build_batch([(b"a", None)], c.now_ms())))
    return topic_probes("compacted")


def init_producer(c, transactional_id="null"):
    response = c.kafka("InitProducerId", 4, f"transactional_id={transactional_id} transaction_timeout_ms={HOUR_MS}")
    return response["producer_id"], response["producer_epoch"]


def transact(c, topic, name, commits):
    """Returns the probe that ends the transaction, which also commits an offset of the group with the same name."""
    init_producer(c, name)
    producer = init_producer(c, name)
    ask(c, produce(topic, native.build_batch([(None, name.encode())], c.now_ms(), (*producer, 0), attributes=0x10), name))
    identity = f"transactional_id={name} producer_id={producer[0]} producer_epoch={producer[1]}"
    c.kafka("TxnOffsetCommit", 5, f"{identity} group_id={name} topics.name={topic} topics.partitions.committed_offset=1")
    return probe("kafka", "EndTxn", 5, f"{identity} committed={int(commits)}")


@part
def remote_storage(c):
    create_topic(c, "remote", {"remote.storage.enable": "true", "local.retention.ms": "100"})
    for i in range(16):
        c.call("produceRecord", topic="remote", value=f"{i:300}", headers={"correlation-id": f"remote-{i}"})
        if i == 8:
            ask(c, transact(c, "remote", "remote", commits=False))
        c.wait(200)
    c.until(lambda: c.call("listOffsets", topic="remote")["items"][0]["local_start_offset"] == 18, "all records are remote")
    c.call("trimTopic", topic="remote", partition=0, offset=5)
    c.call("alterTopic", topic="remote", settings={"local.retention.ms": "8000"})
    c.call("produceRecord", topic="remote", value="is uploaded, and also stays on the disk".ljust(4096))
    before = c.call("listOffsets", topic="remote")["items"][0]["remote_bytes"]
    c.until(lambda: c.call("listOffsets", topic="remote")["items"][0]["remote_bytes"] > before, "the record is uploaded")
    c.call("alterTopic", topic="remote", settings={"local.retention.ms": str(HOUR_MS)})
    return [*topic_probes("remote"), call("getTrace", id="remote-7")]


@part
def producers(c):
    create_topic(c, "idempotent")
    init_producer(c)
    c.call("deleteTopic", topic="idempotent")
    create_topic(c, "idempotent")
    producer = init_producer(c)
    batches = [produce("idempotent", native.build_batch([(None, b"once")], c.now_ms(), (*producer, i))) for i in range(3)]
    requests = [probe("http", "POST", "/v1/topics/idempotent/records", {"value": "keyed"}, {"Idempotency-Key": f"key-{i}"})
                for i in range(10)]
    for request in batches + requests:
        ask(c, request)
    return [probe("kafka", "DescribeProducers", 0, "topics.name=idempotent topics.partition_indexes=0"),
            batches[1], requests[0], requests[-1], call("listOffsets", topic="idempotent")]


@part
def located_keys(c):
    """Idempotency keys of messages and of jobs, whose records' key leads many of them away from their own partition."""
    create_topic(c, "located", partitions=2)
    create_queue(c, "repeated")
    requests = [probe("http", "POST", "/v1/topics/located/records", {"key": "k", "value": "keyed"}, {"Idempotency-Key": f"{scope}key-{i}"})
                for scope in ("", "flotilla-job:") for i in range(20)]
    repeated = probe("http", "POST", "/v1/queues/repeated/messages", {"value": "once"}, {"Idempotency-Key": "repeated"})
    for request in *requests, repeated, repeated:
        ask(c, request)
    return [*requests, call("listOffsets", topic="located"), call("getQueue", queue="repeated")]


@part
def transactions(c):
    create_topic(c, "transactions")
    ask(c, transact(c, "transactions", "committed", commits=True))
    ask(c, transact(c, "transactions", "aborted", commits=False))
    commit = transact(c, "transactions", "open", commits=True)
    return [call("listTransactions"), call("getTransaction", id="open"), *topic_probes("transactions"),
            commit, probe("wait", 500), *topic_probes("transactions")[1:],
            *(probe("kafka", "OffsetFetch", 7, f"group_id={group} topics=null") for group in ("committed", "aborted", "open"))]


def join_classic_group(c, group):
    """Returns the fields that identify the member."""
    member = c.kafka("JoinGroup", 5, f"group_id={group} session_timeout_ms=1800000 rebalance_timeout_ms={HOUR_MS} group_instance_id=static "
                     "protocol_type=consumer protocols.name=range protocols.metadata=$TOPICS",
                     TOPICS=struct.pack(">hih5si", 0, 1, 5, b"plain", -1))["member_id"]
    identity = f"group_id={group} generation_id=1 member_id={member} group_instance_id=static"
    c.kafka("SyncGroup", 3, f"{identity} assignments.member_id={member} assignments.assignment=$PARTITIONS",
            PARTITIONS=struct.pack(">hih5siii", 0, 1, 5, b"plain", 1, 1, -1))
    return identity


@part
def groups(c):
    c.kafka("OffsetCommit", 8, "group_id=prüfer topics.name=plain topics.partitions.partition_index=1 topics.partitions.committed_offset=1 "
            "topics.partitions.committed_leader_epoch=1 topics.partitions.committed_metadata=note")
    c.kafka("OffsetCommit", 2, f"group_id=retained retention_time_ms={9000 * HOUR_MS} topics.name=plain topics.partitions.committed_offset=3")
    classic = join_classic_group(c, "classic")
    join_classic_group(c, "consumer")  # The next member converts this group.
    join_classic_group(c, "empty")
    c.kafka("LeaveGroup", 3, "group_id=empty members.group_instance_id=static")
    c.kafka("ConsumerGroupHeartbeat", 1, "group_id=consumer member_id=m1 instance_id=one rack_id=east rebalance_timeout_ms=9000 "
            "subscribed_topic_names=plain subscribed_topic_regex=cod.* server_assignor=range topic_partitions=empty")
    c.kafka("ConsumerGroupHeartbeat", 1, "group_id=consumer member_id=m1 instance_id=one member_epoch=-2")
    c.native("JOIN_GROUP", "JoinGroup", dict(group="prüfer", member_id="gone", topics=["plain"]))
    c.native("LEAVE_GROUP", "LeaveGroup", dict(group="prüfer", member_id="gone"))
    for name in "one", "two":  # The first member never releases what the second should get.
        c.native("JOIN_GROUP", "JoinGroup", dict(group="native", member_id=name, instance_id=name, pattern="plain",
                                                 session_timeout_ms=HOUR_MS, revocation_timeout_ms=HOUR_MS))
        c.wait(600)
    return [call("listGroups"), *(call("getGroup", group=name) for name in ("prüfer", "retained", "classic", "consumer", "native")),
            probe("kafka", "OffsetFetch", 7, "group_id=prüfer topics=null"), probe("kafka", "Heartbeat", 3, classic)]


@part
def overtaken_group(c):
    create_topic(c, "overtaken")
    for value in "read", "missed", "kept":
        c.call("produceRecord", topic="overtaken", value=value)
    c.call("resetGroup", group="overtaken", topic="overtaken", offset=1)
    c.call("trimTopic", topic="overtaken", partition=0, offset=2)
    return [call("getGroup", group="overtaken")]


@part
def share_groups(c):
    topic = c.call("getTopic", topic="codecs")["id"]
    c.kafka("IncrementalAlterConfigs", 1, "resources.resource_type=32 resources.resource_name=share "
            "resources.configs.name=share.auto.offset.reset resources.configs.value=earliest")
    member = "group_id=share member_id=AAAAAAAAAAAAAAAAAAAAAQ"
    c.kafka("ShareGroupHeartbeat", 1, f"{member} subscribed_topic_names=codecs")
    c.wait(1000)
    partition = "topics.topic_id=$TOPIC topics.partitions.partition_index=0"
    c.kafka("ShareFetch", 1, f"{member} max_wait_ms=1000 min_bytes=1 max_bytes=100000 max_records=5 batch_size=5 {partition}", TOPIC=topic)
    batch = "topics.partitions.acknowledgement_batches"
    c.kafka("ShareAcknowledge", 1, f"{member} share_session_epoch=-1 {partition} {batch}.first_offset=1 {batch}.last_offset=2 "
            f"{batch}.acknowledge_types=1", TOPIC=topic)
    c.kafka("ShareGroupHeartbeat", 1, f"{member} member_epoch=-1")
    return [call("getGroup", group="share"), *queue_probes("share@codecs")]


# ---- queues ----


@part
def leases_and_dead_letters(c):
    create_queue(c, "work", {"jitter": "0"}, 8, key="k", headers={"a": "ä"})
    settle(c, "work")
    settle(c, "work", "retry", delay_ms=HOUR_MS, error="try later")
    for _ in range(3):
        settle(c, "work", "dead", error="invalid")
    receipt = receive(c, "work")[0]["receipt"]
    c.wait(1000)
    c.call("startRedrive", queue="work.dead", id="00000000000000a1", to="work", rate=100, dead_from="work", filter="a IS NOT NULL",
           messages=[{"partition": 0, "offset": 0}])
    c.wait(2000)
    c.call("startRedrive", queue="work.dead", id="00000000000000a2", messages=[{"partition": 0, "offset": 1}])
    create_queue(c, "full", {"max-length": "1", "overflow": "reject-publish"}, 1)
    create_queue(c, "moving", {"dead-letter-queue": "full"}, 1)
    settle(c, "moving", "dead")
    create_queue(c, "vanishing", {"max-length": "1", "overflow": "reject-publish"}, 1)
    create_queue(c, "rerouted", {"dead-letter-queue": "vanishing"}, 1)
    settle(c, "rerouted", "dead")
    c.wait(500)
    c.call("alterQueue", queue="rerouted", settings={"dead-letter-queue": "work.dead"})
    c.call("deleteQueue", queue="vanishing")
    return [call("listQueues"), call("listRedrives", queue="work.dead"), *queue_probes("work", "work.dead"),
            call("settleMessage", queue="work", receipt=receipt), call("getQueue", queue="work"), call("getQueue", queue="moving")]


@part
def dead_letter_exchanges(c):
    """One dead letter waits for a route, one has waited until it was purged, and a third was too large for one of its targets."""
    c.call("putExchange", exchange="letters", type="direct")
    for name in "unrouted", "abandoned", "copied":
        strategy = {} if name == "copied" else {"dead-letter-strategy": "at-least-once", "overflow": "reject-publish", "max-length": "9"}
        create_queue(c, name, {"dead-letter-exchange": "letters", "dead-letter-routing-key": name, **strategy}, 1)
    create_queue(c, "accepting")
    create_queue(c, "declining", {"max-message-bytes": "1"})
    for target in "accepting", "declining":
        c.call("bind", exchange="letters", destination=target, routing_key="copied")
    for name in "unrouted", "abandoned", "copied":
        settle(c, name, "dead")
    c.wait(1000)
    c.call("purgeQueue", queue="abandoned", all=True)
    return [*(call("getQueue", queue=name) for name in ("unrouted", "abandoned")), *queue_probes("accepting", "declining"),
            call("bind", exchange="letters", destination="accepting", routing_key="unrouted"), probe("wait", 5000),
            call("getQueue", queue="accepting")]


@part
def reopened_records(c):
    """An attached queue reopens a record with an edit, and rejects the redrive of one that its topic has deleted."""
    create_topic(c, "reopened")
    create_queue(c, "reopening", {"topic": "reopened", "start": "earliest"})
    for value in "trimmed", "edited":
        c.call("produceRecord", topic="reopened", value=value, headers={"correlation-id": value})
        settle(c, "reopening", "dead")
    c.call("trimTopic", topic="reopened", partition=0, offset=1)
    c.wait(1000)
    c.call("editDeadLetter", queue="reopening.dead", partition=0, offset=1, value="repaired")
    c.call("startRedrive", queue="reopening.dead", id="00000000000000b1")
    c.wait(2000)
    return [call("listRedrives", queue="reopening.dead"), *queue_probes("reopening", "reopening.dead")]


@part
def message_history(c):
    create_queue(c, "traced", {"jitter": "0"}, 1, headers={"correlation-id": "traced"})
    settle(c, "traced", "retry", delay_ms=100, error="für später")
    settle(c, "traced")
    return [call("getTrace", id="traced")]


@part
def policy_periods(c):
    """Each message keeps the `ttl` that the policy had when it arrived."""
    create_queue(c, "periods", messages=1)
    for ttl in "30d", "20d":
        c.call("putPolicy", policy="periods", pattern="^periods$", settings={"ttl": ttl})
        c.wait(500)
        c.call("publishToQueue", queue="periods", value=ttl)
    return queue_probes("periods")


@part
def delays_and_priorities(c):
    create_queue(c, "delayed", messages=1, delay_ms=200)
    for i in range(10):
        c.call("publishToQueue", queue="delayed", value=f"delayed {i}", delay_ms=(20 - i) * HOUR_MS)
    settle(c, "delayed")
    create_queue(c, "priorities", {"priorities": "256"})
    for priority in 1, 200, 0, 255, 7:
        c.call("publishToQueue", queue="priorities", value=str(priority), headers={"flotilla-priority": str(priority)})
    settle(c, "priorities")
    return queue_probes("delayed", "priorities")


@part
def message_ids(c):
    create_queue(c, "unique", {"dedup-window": "24h"})
    requests = [call("publishToQueue", queue="unique", value="once", headers={"message-id": f"id-ß{i}"}) for i in range(22)]
    for request in requests:
        ask(c, request)
    return [requests[0], requests[17], requests[-1], call("getQueue", queue="unique")]


@part
def queue_changes(c):
    create_queue(c, "limited", {"max-length": "3", "max-bytes": "1MiB", "dead-letter": "drop", "lease": "1m"}, 2)
    c.call("purgeQueue", queue="limited")
    c.call("alterQueue", queue="limited", settings={"lease": None, "ttl": "30d"})
    for i in range(6):
        c.call("publishToQueue", queue="limited", value=str(i))
    for name in "attached", "dropped":
        create_queue(c, name, {"topic": "codecs", "start": "earliest", "filter": "missing IS NULL", "count-backlog": "true"})
        settle(c, name)
    c.call("seekQueue", queue="attached", partition=0, offset=247)
    c.call("publishToQueue", queue="attached", value="in the inbox")
    c.call("deleteQueue", queue="dropped", if_unused=True)
    c.submit(lift_fences={"topic_id": bytes.fromhex(c.call("getTopic", topic="plain")["id"]), "objects": [{"fence": 1}]})
    return [*queue_probes("limited"), call("getQueue", queue="attached"), call("browseQueue", queue="attached")]


@part
def routing(c):
    for vhost in "other", "deleted":
        c.call("putVhost", vhost=vhost)
    c.call("putVhost", vhost="other", default_queue_type="quorum", description="für andere", tags="a,b")
    c.call("deleteVhost", vhost="deleted")
    c.http("PUT", "/api/queues/%2F/routed", {"durable": True, "arguments": {"x-queue-type": "quorum", "x-dead-letter-exchange": "fanout"}})
    c.http("PUT", "/api/queues/%2F/strategy", {"durable": True, "arguments": {
        "x-queue-type": "quorum", "x-dead-letter-exchange": "fanout", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}})
    exchanges = {"fanout": ("fanout", {}), "direct": ("direct", {"alternate-exchange": "fanout"}), "topic": ("topic", {}),
                 "headers": ("headers", {}), "by-header": ("x-consistent-hash", {"hash-header": "h"}),
                 "by-property": ("x-consistent-hash", {"hash-property": "message_id"}), "deleted": ("direct", {})}
    for name, (kind, arguments) in exchanges.items():
        body = {"type": kind, "durable": True, "arguments": arguments, "internal": name == "fanout", "auto_delete": name == "topic"}
        c.http("PUT", "/api/exchanges/%2F/" + name, body)
        c.call("bind", exchange=name, destination="routed", routing_key="1", arguments={"h": "ä"} if name == "headers" else {})
    c.submit(renew_exchange={"vhost": "/", "name": "topic", "renewed_ms": c.now_ms()})
    c.call("bind", exchange="direct", destination="topic", to_exchange=True, routing_key="2")
    c.call("unbind", exchange="deleted", destination="routed", routing_key="1")
    c.call("deleteExchange", exchange="deleted", if_unused=True)
    c.call("putExchange", exchange="delaying", type="fanout", delayed=True)
    for path in "policies/%2F/limits", "policies/%2F/deleted", "operator-policies/%2F/cap":
        c.http("PUT", "/api/" + path, {"pattern": "^routed$", "priority": len(path), "apply-to": "queues", "definition": {"max-length": 99}})
    c.call("deletePolicy", policy="deleted")
    c.http("POST", "/api/exchanges/%2F/direct/publish", {"routing_key": "1", "payload": "from AMQP", "payload_encoding": "string", "properties": {
        "content_type": "text/plain", "timestamp": 1700000000, "headers": {"number": -7, "real": 0.1, "list": [True, "ä"]}}})
    return [call("listVhosts"), call("listExchanges"), call("listBindings"), call("listPolicies"),
            probe("http", "POST", "/api/queues/%2F/routed/get", {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}),
            call("publishToExchange", exchange="headers", value="x", headers={"h": "ä"}), call("getQueue", queue="routed"),
            call("getQueue", queue="strategy")]


def slow_changes(c):
    """This is not in PARTS, because it takes simulated minutes, and its filler would make the archive large."""
    create_topic(c, "expired")
    ask(c, produce("expired", native.build_batch([(None, b"its producer expires")], c.now_ms(), (*init_producer(c), 0))))
    create_topic(c, "scrubbed")
    c.call("produceRecord", topic="scrubbed", value=" " * 500000)  # A slow pass records its progress.
    # A relocation keeps the offsets of 4,096 delayed messages, and gives the others new ones.
    create_queue(c, "relocated", {"max-length": "1", "dead-letter": "drop"})
    for delay_ms, value, batches in (24 * HOUR_MS, b"", 9), (0, b" " * 300, 12):
        route = {"count": 500, "routing_key": "relocated", "delay_ms": delay_ms, "has_delay": delay_ms > 0}
        batch = native.build_batch([(None, value)] * 500, c.now_ms())
        for _ in range(batches):
            c.native("QUEUE_SEND", "Send", {"sender": 1, "vhost": "/", "routes": [route]}, batch)
    for source, target in ("middle", "last"), ("first", "middle"):
        create_queue(c, source, {"dead-letter-queue": target}, 1)
        settle(c, source, "dead")
    c.wait(500)
    for queue in "first", "last":
        c.call("deleteQueue", queue=queue)
    for _ in range(3):
        c.disconnect()
        c.wait(61000)
        c.call("publishToQueue", queue="middle", value="an active log deletes what it knows of the other two")
        settle(c, "middle")
    return [probe("kafka", "DescribeProducers", 0, "topics.name=expired topics.partition_indexes=0"), *queue_probes("relocated", "middle")]


def accept_losses(c, **choices):
    for loss in c.call("listLosses")["items"]:
        if loss["state"] == "open":
            c.call("acceptLoss", id=loss["id"], revision=loss["revision"], **choices)
    c.wait(5000)


def report_rare_losses(c, raft_group_id):
    """Submits the reports of nodes whose faults take several hosts and exact timing. The fork stays open, and the log jumps."""
    transactions = [dict(producer_id=number, producer_epoch=1, first_offset=number, transactional_id=f"lost {number}") for number in (1, 2)]
    c.submit(report_loss=dict(kind=LOSS_HOLE, first_index=1, end_index=2, node_id=1, time_ms=c.now_ms(), is_final=True, transactions=transactions))
    accept_losses(c, commit=[1], abort=[2])
    c.submit(report_loss=dict(kind=LOSS_FORK, occurrence=1, node_id=1, time_ms=c.now_ms(), is_final=True, suspects=[1], offset_jump=1000))
    c.submit(record_loss=dict(time_ms=c.now_ms(), offset_jump=1000, raft_group_ids=[raft_group_id]))


# ---- the other protocols ----


@part
def streams(c):
    c.nats("$JS.API.STREAM.CREATE.KV_b", {"name": "KV_b", "subjects": ["$KV.b.>"], "max_msgs_per_subject": 2, "allow_rollup_hdrs": True})
    for i in range(80):
        c.nats(f"$KV.b.tür{i % 5}", str(i))
    c.nats("$KV.b.tür0", headers="KV-Operation: PURGE\r\nNats-Rollup: sub")
    c.nats("$JS.API.STREAM.MSG.DELETE.KV_b", {"seq": 79})
    stream = {"name": "S", "subjects": ["s.*"], "republish": {"src": ">", "dest": "copy.>"}}
    c.nats("$JS.API.STREAM.CREATE.S", stream)
    c.nats("$JS.API.STREAM.UPDATE.S", stream | {"subjects": ["s.*", "t"], "description": "changed"})
    for i in range(8):
        c.nats("s." + "ab"[i % 2 or i > 3], str(i))
    c.nats("$JS.API.STREAM.MSG.DELETE.S", {"seq": 6, "no_erase": True})
    consumer = {"durable_name": "pull", "ack_policy": "explicit", "ack_wait": HOUR_MS * 10**6, "filter_subject": "s.a"}
    c.nats("$JS.API.CONSUMER.DURABLE.CREATE.S.pull", {"stream_name": "S", "config": consumer})
    replies = [c.nats_message("$JS.API.CONSUMER.MSG.NEXT.S.pull", "1")[0] for _ in range(2)]
    c.nats_message(replies[1], "+ACK")
    c.nats("$JS.API.CONSUMER.DURABLE.CREATE.S.pull", {"stream_name": "S", "config": consumer | {"filter_subject": "s.*"}})
    return [probe("nats", "$JS.API.STREAM.INFO.KV_b", {"subjects_filter": ">"}), *topic_probes("KV_b"),
            probe("nats", "$JS.API.STREAM.MSG.GET.KV_b", {"last_by_subj": "$KV.b.tür3"}), probe("nats", "$JS.API.STREAM.INFO.S"),
            probe("nats", "$JS.API.CONSUMER.INFO.S.pull"), probe("nats_message", "$JS.API.CONSUMER.MSG.NEXT.S.pull", "1")]


@part
def stream_consumers(c):
    c.nats("$JS.API.STREAM.CREATE.W", {"name": "W", "subjects": ["w"], "retention": "interest"})
    c.nats("$JS.API.CONSUMER.CREATE.W.once", {"stream_name": "W", "config": {"durable_name": "once", "ack_policy": "explicit", "max_deliver": 1}})
    c.nats("w", "exhausts its deliveries, and stays")
    c.nats_message(c.nats_message("$JS.API.CONSUMER.MSG.NEXT.W.once", "1")[0], "-NAK")
    c.nats("$JS.API.CONSUMER.CREATE.S.ordered", {"stream_name": "S", "config": {
        "name": "ordered", "ack_policy": "none", "mem_storage": True, "num_replicas": 1, "inactive_threshold": HOUR_MS * 10**6}})
    for _ in range(3):
        c.nats_message("$JS.API.CONSUMER.MSG.NEXT.S.ordered", "1")
    return [probe("nats", "$JS.API.STREAM.INFO.W"), probe("nats", "$JS.API.CONSUMER.INFO.W.once")]


@part
def sqs_and_sns(c):
    url = c.sqs("CreateQueue", QueueName="sqs.fifo", Attributes={"FifoQueue": "true", "VisibilityTimeout": "3600"}, tags={"team": "a"})["QueueUrl"]
    arn = c.sns("CreateTopic", Name="sns.fifo", **{"Attributes.entry.1.key": "FifoTopic", "Attributes.entry.1.value": "true"})["TopicArn"]
    c.sns("SetTopicAttributes", TopicArn=arn, AttributeName="DisplayName", AttributeValue="News")
    subscription = c.sns("Subscribe", TopicArn=arn, Protocol="sqs", Endpoint=arn.replace("sns", "sqs"))["SubscriptionArn"]
    c.sns("SetSubscriptionAttributes", SubscriptionArn=subscription, AttributeName="RawMessageDelivery", AttributeValue="true")
    sends = [probe("sqs", "SendMessage", QueueUrl=url, MessageBody=f"body {i}", MessageGroupId=group, MessageDeduplicationId=str(i),
                   MessageAttributes={"n": {"DataType": "Number", "StringValue": "1.5"}}) for i, group in enumerate("aab")]
    for send in sends:
        ask(c, send)
    c.sns("Publish", TopicArn=arn, Message="published", MessageGroupId="c", MessageDeduplicationId="p")
    policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Principal": "*", "Action": "sns:Publish", "Resource": arn,
                                                      "Condition": {"Bool": {"aws:SecureTransport": "false"}}}]}
    c.sns("SetTopicAttributes", TopicArn=arn, AttributeName="Policy", AttributeValue=json.dumps(policy))
    receipt = c.sqs("ReceiveMessage", QueueUrl=url)["Messages"][0]["ReceiptHandle"]
    take = probe("sqs", "ReceiveMessage", QueueUrl=url, MaxNumberOfMessages=10, AttributeNames=["All"], MessageAttributeNames=["All"])
    return [probe("sqs", "GetQueueAttributes", QueueUrl=url, AttributeNames=["All"]), probe("sqs", "ListQueueTags", QueueUrl=url),
            probe("sns", "GetTopicAttributes", TopicArn=arn), probe("sns", "GetSubscriptionAttributes", SubscriptionArn=subscription),
            sends[0], take, probe("sqs", "DeleteMessage", QueueUrl=url, ReceiptHandle=receipt), take]


@part
def pulsar(c):
    create_topic(c, "pulsar", {"dedup.window.ms": str(24 * HOUR_MS)})
    topic = {"topic": "persistent://public/default/pulsar", "request_id": 1}
    subscribe = [probe("pulsar", "subscribe", "success", **topic, subscription=name, type=kind, consumer_id=kind, starts_at_earliest=True)
                 for kind, name in enumerate(("exclusive", "shared", "failover", "by-key"))]
    producer = probe("pulsar", "producer", "producer_success", **topic, producer_id=1, name="named")
    for request in *subscribe, producer:
        ask(c, request)
    for i in range(4):
        metadata = native.encode(PULSAR, "Metadata", dict(producer_name=b"named", sequence_id=i, publish_time_ms=c.now_ms(), key=b"k%d" % i,
                                                          event_time_ms=7, properties=[{"key": b"a", "value": b"b"}]))
        message = struct.pack(">I", len(metadata)) + metadata + b"payload"
        c.pulsar("send", "send_receipt", struct.pack(">HI", 0x0E01, native.crc32c(message)) + message, producer_id=1, sequence_id=i)
    for consumer in range(4):
        ids = [c.pulsar("flow", "delivery", consumer_id=consumer, permits=1)["id"] for _ in range(2)]
        second = {name: ids[1][name] for name in ("ledger", "entry")}
        c.pulsar("ack", "ack_response", consumer_id=consumer, is_cumulative=consumer == 0, ids=[second], request_id=2)
    # An exclusive consumer ignores the delay that the shared one has applied.
    c.call("produceRecord", topic="pulsar", value="delayed", headers={"flotilla-due": str(c.now_ms() + HOUR_MS)})
    for kind in 1, 0:
        c.pulsar("subscribe", "success", **topic, subscription="changed", type=kind, consumer_id=8, starts_at_earliest=True)
        c.pulsar("flow", "delivery", consumer_id=8, permits=10)
        c.wait(200)
        c.pulsar("close_consumer", "success", consumer_id=8, request_id=3)
    c.pulsar("subscribe", "success", **topic, subscription="reader", type=0, consumer_id=9, is_durable=False)
    c.pulsar("seek", "success", consumer_id=9, request_id=3, id=second)
    return [producer, *(request for consumer in range(2) for request in (
        subscribe[consumer], *[probe("pulsar", "flow", "delivery", consumer_id=consumer, permits=1)] * 2)), *queue_probes("pulsar:pulsar:by-key")]


@part
def stomp(c):
    create_queue(c, "selected")
    for color in "red", "blue", "red", "blue":
        c.stomp("SEND", {"destination": "/queue/selected", "color": color, "persistent": "true"}, color)
    message = c.stomp("SUBSCRIBE", {"id": 1, "destination": "/queue/selected", "selector": "color = 'blue'", "ack": "client-individual"}, until="MESSAGE")
    c.stomp("BEGIN", {"transaction": "t"})
    c.stomp("ACK", {"id": message["ack"], "transaction": "t"})
    c.stomp("SEND", {"destination": "/queue/selected", "transaction": "t"}, "in a transaction")
    c.stomp("COMMIT", {"transaction": "t"})
    c.stomp("SUBSCRIBE", {"id": 3, "destination": "/topic/news", "activemq.subscriptionName": "durable"})
    c.stomp("SUBSCRIBE", {"id": 2, "destination": "/temp-queue/replies"})
    return queue_probes("selected")


@part
def clone(c):
    c.wait(6000)
    c.call("startClone", queue="moving", name="cloned")
    c.until(lambda: c.call("getClone")["state"] == "done", "the clone is done")
    return [call("getClone"), call("getQueue", queue="cloned")]
