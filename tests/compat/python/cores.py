"""Checks the admin calls of kafka-python against nodes with several cores, each of which is a broker.

The script starts a separate cluster of three nodes with two cores each."""
import functools
import os
import shutil
import sys
import traceback

from kafka import KafkaConsumer, KafkaProducer, TopicPartition, errors
from kafka.admin import ConfigResource, KafkaAdminClient

from compat.harness import Cluster
from support.wait import wait_for_value

STRIDE = 100000
NODES = [1, 2, 3]
BROKERS = NODES + [STRIDE + node for node in NODES]


# For a read that follows a change, which another broker may not have applied yet.
eventually = functools.partial(wait_for_value, timeout_s=60, interval_s=0.1)


def rejects(error, text, call, request):
    try:
        call(request)
    except error as e:
        assert text in str(e), e
    else:
        raise AssertionError(f"{request} was accepted")


def column(topic, name):
    return [p[name] for p in sorted(admin.describe_topics([topic])[0]["partitions"], key=lambda p: p["partition_index"])]


def nodes_of(topic):
    return [[broker % STRIDE for broker in replicas] for replicas in column(topic, "replica_nodes")]


def create(topic, *replicas):
    """Creates a topic with these replicas for each partition, and one record in each."""
    admin.create_topics({topic: {"assignments": dict(enumerate(replicas))}}, wait_for_metadata=True)
    producer = KafkaProducer(bootstrap_servers=bootstrap)
    for partition in range(len(replicas)):
        producer.send(topic, b"kept", partition=partition).get(60)
    producer.close()


def brokers():
    eventually(lambda: sorted(b["broker_id"] for b in admin.describe_cluster()["brokers"]), BROKERS)
    described = admin.describe_cluster()
    assert described["controller_id"] in BROKERS, described
    assert all(b["rack"] == f"node-{b['broker_id'] % STRIDE}" for b in described["brokers"]), described
    ports = {b["broker_id"]: b["port"] for b in described["brokers"]}
    assert all(ports[STRIDE + node] == ports[node] + 1 for node in NODES), ports
    for broker in BROKERS:
        configs = admin.describe_configs([ConfigResource("BROKER", str(broker))], config_filter="all")["broker"][str(broker)]
        assert configs["broker.id"]["value"] == configs["node.id"]["value"] == str(broker), configs["broker.id"]
        assert configs["advertised.listeners"]["value"].endswith(f":{ports[broker]}"), configs["advertised.listeners"]
        (directory,) = admin.describe_log_dirs(brokers=[broker])[0]["log_dirs"]
        assert configs["log.dirs"]["value"] == directory["log_dir"], (configs["log.dirs"], directory["log_dir"])


def topics():
    admin.create_topics({"spread": {"num_partitions": 6, "replication_factor": 3}}, wait_for_metadata=True)
    eventually(lambda: [sorted(nodes) for nodes in nodes_of("spread")], [NODES] * 6)
    assert sorted(sum(column("spread", "replica_nodes"), [])) == sorted(BROKERS * 3), column("spread", "replica_nodes")
    rejects(errors.InvalidReplicationFactorError, "3", admin.create_topics, {"bad": {"num_partitions": 1, "replication_factor": 4}})
    for replicas, text in ([1, 100001, 2, 3], "only 3 can take one"), ([1, 2, 200003], "node 3 has no core 2"):
        rejects(errors.InvalidReplicationAssignmentError, text, admin.create_topics, {"bad": {"assignments": {0: replicas}}})
    assert "bad" not in admin.list_topics()
    create("planned", NODES, NODES, [1, 100001, 2])
    eventually(lambda: (column("planned", "replica_nodes")[:2], nodes_of("planned")[2]), ([NODES, NODES], NODES))
    create("pair", [100002, 100001])
    eventually(lambda: nodes_of("pair"), [[2, 1]])  # Metadata omits the spare.


def partitions():
    create("grown", [100001, 2, 100003])
    admin.create_partitions({"grown": {"count": 2, "assignments": [[100002, 3, 1]]}})
    admin.create_partitions({"grown": {"count": 3, "assignments": [[100002, 2, 3]]}})
    admin.create_partitions({"grown": 4})
    eventually(lambda: [sorted(nodes) for nodes in nodes_of("grown")], [NODES] * 4)
    assert column("grown", "replica_nodes")[:2] == [[100001, 2, 100003], [100002, 3, 1]], column("grown", "replica_nodes")


def holders(topic):
    """Returns the brokers that report records of the topic in their directories."""
    return sorted(broker["broker"] for broker in admin.describe_log_dirs() for directory in broker["log_dirs"] for t in directory["topics"]
                  if t["name"] == topic and t["partitions"][0]["partition_size"] > 0)


def reassign():
    moved = TopicPartition("moved", 0)
    create("moved", [100001, 2, 3])
    eventually(lambda: holders("moved"), [2, 3, 100001])
    assert admin.alter_partition_reassignments({moved: [1, 100001, 2, 3]}) == {moved: errors.InvalidReplicationAssignmentError}
    for target in [1, 100002, 100003], [100001]:  # First each replica changes its core, then only one remains.
        assert admin.alter_partition_reassignments({moved: target}) == {moved: None}
        eventually(lambda: (column("moved", "replica_nodes"), admin.list_partition_reassignments([moved])), ([target], {}))
        eventually(lambda: holders("moved"), target)
    consumer = KafkaConsumer(bootstrap_servers=bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=60000)
    consumer.topics()  # A subscription is lost while the first Metadata request is in flight (docs/reference/kafka.md).
    consumer.subscribe(["moved"])
    assert next(consumer).value == b"kept"
    consumer.close()


def elect():
    led = TopicPartition("led", 0)
    create("led", [1, 100002, 100003])
    for order in [100002, 100003, 1], [1, 100002, 100003]:
        assert admin.alter_partition_reassignments({led: order}) == {led: None}
        eventually(lambda: column("led", "replica_nodes"), [order])
        admin.elect_leaders(0, {"led": [0]})
        eventually(lambda: column("led", "leader_id"), order[:1])


def report(check):
    try:
        check()
    except Exception as e:
        traceback.print_exc()
        print("fail", check.__name__, repr(e), flush=True)
        return False
    print("pass", check.__name__, flush=True)
    return True


# The balancer would move replicas between cores, and transfer leaderships, without a request.
cluster = Cluster(os.path.dirname(shutil.which("flotilla")), {}, "--cores", "2")
try:
    cluster.flotilla("cluster", "balance", "pause")
    bootstrap = cluster.environment["KAFKA_BOOTSTRAP"]
    admin = KafkaAdminClient(bootstrap_servers=bootstrap)
    results = [report(check) for check in (brokers, topics, partitions, reassign, elect)]
    admin.close()
finally:
    cluster.destroy()
sys.exit(0 if all(results) else 1)
