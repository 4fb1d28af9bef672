"""Destroys the only copy of a commit marker and of an abort marker that a real Kafka client has caused."""
import glob
import json
import os
import struct
import subprocess
import sys

from support.install import VENV, NotInstalled, pip, use_venv

try:
    pip("confluent-kafka", "confluent_kafka")()
except NotInstalled as reason:
    print("skipped:", reason)
    sys.exit(77)
use_venv(VENV)
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

TIMEOUT_S = 60
OPTIONS = ["--cores", "1", "--wal-bytes", "0"]  # The WAL would have a second copy.
MARKER_ATTRIBUTES = 0x30  # The batch is transactional, and a control batch.
LAST_INDEX = 7  # The members, the leader's barrier, four records and the marker.
TRANSACTIONAL_IDS = {"paid": "payer", "refused": "refuser"}  # By topic. Only the first commits.


def producer(node, transactional_id=None):
    settings = {"bootstrap.servers": node.address("kafka", "plaintext"), "log_level": 0}
    if transactional_id is None:
        return Producer(settings)
    client = Producer(settings | {"transactional.id": transactional_id})
    client.init_transactions(TIMEOUT_S)
    return client


def send(client, topic, value, timestamp_s=0):
    client.produce(topic, value, timestamp=timestamp_s * 1000)
    assert client.flush(TIMEOUT_S) == 0


def read_committed(node, topic):
    consumer = Consumer({"bootstrap.servers": node.address("kafka", "plaintext"), "group.id": "reader", "log_level": 0,
                         "isolation.level": "read_committed", "enable.auto.commit": False, "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, 0)])
    values = []
    while (message := consumer.poll(TIMEOUT_S)) is not None and not message.error():
        values.append(message.value().decode())
    consumer.close()
    assert message is not None and message.error().code() == KafkaError._PARTITION_EOF, message and message.error()
    return values


def flip_marker(path):
    with open(path, "r+b") as file:
        content, position = file.read(), 0
        while True:
            size, attributes = struct.unpack_from(">8xi9xh", content, position)
            position += 12 + size
            if attributes & MARKER_ATTRIBUTES == MARKER_ATTRIBUTES:
                file.seek(position - 1)
                file.write(bytes([content[position - 1] ^ 1]))
                return


def segments_with(node, text):
    return [path for path in glob.glob(node.path("data/**/groups/*/*.log"), recursive=True) if text in open(path, "rb").read()]


def count_synced(node):
    groups = {int(os.path.basename(os.path.dirname(path)), 16) for path in segments_with(node, b"after")}
    dump = subprocess.run([f"{node.build}/flotilla", "log", "dump", "--json", node.path("data/journal")], capture_output=True).stdout
    return len(groups & {record["group"] for record in map(json.loads, dump.splitlines())
                         if record.get("record") == "durable_index" and record["index"] >= LAST_INDEX})


def lose_markers(node, first_s):
    """Each topic gets the records "before", "first" and "second" in a transaction, and "after", with timestamps that
    count up from `first_s`. The node is killed, so that no snapshot has the outcomes, and starts again."""
    plain = producer(node)
    for topic, transactional_id in TRANSACTIONAL_IDS.items():
        subprocess.run([f"{node.build}/flotilla", "topic", "create", topic, "--partitions", "1", "--bootstrap",
                        node.address("native", "plaintext")], check=True, capture_output=True)
        send(plain, topic, "before", first_s)
        client = producer(node, transactional_id)
        client.begin_transaction()
        send(client, topic, "first", first_s + 1)
        send(client, topic, "second", first_s + 2)
        (client.commit_transaction if topic == "paid" else client.abort_transaction)(TIMEOUT_S)
        node.wait_until(lambda: '"Complete' in node.get(f"/v1/transactions/{transactional_id}"), "the marker is written")
        send(plain, topic, "after", first_s + 3)
    node.wait_until(lambda: count_synced(node) == 2, "the journal shows that the markers are no incomplete write")
    node.process.kill()
    node.process.wait()
    for path in segments_with(node, b"after"):
        flip_marker(path)
    node.start("/livez")  # A node with a stopped replica is not ready.
    node.wait_until(lambda: node.get("/v1/losses").count('"transactional_id"') == 2, "both losses are reported")


def lose_marker_before_next_segment(node, topic):
    """Aborts one transaction, and commits the records 0 to 6 in the next, one or two to a segment. Zeroes the abort marker,
    the record 0 after it and the record 1 that begins the next segment, and deletes the index files."""
    client = producer(node, "splitter")
    client.begin_transaction()
    send(client, topic, "aborted")
    client.abort_transaction(TIMEOUT_S)
    client.begin_transaction()
    for i in range(7):
        send(client, topic, str(i) * (40000 if i == 0 else 30000))
    client.commit_transaction(TIMEOUT_S)
    node.wait_until(lambda: len(read_committed(node, topic)) == 7, "the commit marker is written")
    node.process.terminate()
    node.process.wait()

    [first], [second] = segments_with(node, b"0" * 30000), segments_with(node, b"1" * 30000)
    assert first != second
    with open(first, "r+b") as file:
        file.seek(file.read().index(b"aborted") + len(b"aborted") + 1)  # The count of headers ends the batch.
        file.write(bytes(os.path.getsize(first) - file.tell()))
    with open(second, "r+b") as file:
        file.write(bytes(30000))
    for path in glob.glob(os.path.join(os.path.dirname(first), "*.idx")):
        os.remove(path)
    node.start()


def check_outcomes(node):
    """Checks that the operator's choices have taken effect, and that both producers can continue."""
    for topic, expected in ("paid", ["before", "first", "second", "after"]), ("refused", ["before", "after"]):
        client = producer(node, TRANSACTIONAL_IDS[topic])
        client.begin_transaction()
        send(client, topic, "next")
        client.commit_transaction(TIMEOUT_S)
        node.wait_until(lambda: "next" in read_committed(node, topic), "the next transaction is visible")
        values = read_committed(node, topic)
        node.check(values == expected + ["next"], f"{topic} has {values}")
