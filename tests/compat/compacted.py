"""Checks that a client reads a compacted topic without stalling, with the `consume` command that secure.py defines.

The client first reads a cleaned log that starts with a gap, has batches that lost their first or last records, and
ends in an empty batch. It must then pass that batch and a transaction's marker to receive newer records.

Some clients have limitations, which they also have with Kafka:

    markers         A marker reaches the application as if it were a record."""
import json
import socket
import struct
import time

from compat.secure import Process, check, wait_until

FETCH = 1
# Each text is one batch, with one key per letter. An upper-case letter is a tombstone, and a dash
# is a record without a key. The second batch is a transaction.
BATCHES = ["ab", "acb", "ax", "def", "b", "gaf", "hb", "fx", "X"]


def record_counts(cluster, topic):
    """Returns the number of records in each batch of the topic, from a Fetch request of version 4 to its leader."""
    leader = json.loads(cluster.flotilla("topic", "describe", topic, "--json"))["partition_details"][0]["leader"]
    host, port = cluster.environment["KAFKA_BOOTSTRAP"].split(",")[(leader or 1) - 1].rsplit(":", 1)
    request = (struct.pack(">hhih", FETCH, 4, 1, -1) + struct.pack(">iiiibih", -1, 0, 0, 1 << 20, 0, 1, len(topic)) +
               topic.encode() + struct.pack(">iiqi", 1, 0, 0, 1 << 20))
    with socket.create_connection((host, int(port)), timeout=30) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        stream = connection.makefile("rb")
        data = stream.read(struct.unpack(">i", stream.read(4))[0])[48 + len(topic):]
    counts = []
    while data:
        length, count = struct.unpack_from(">8xi45xi", data)
        counts.append(count)
        data = data[12 + length:]
    return counts


def run(cluster, command, limitations):
    """Raises Failure unless the client receives exactly the last value of each key, in order."""
    def produce(keys, *options):
        lines = ""
        for key in keys:
            value = None if key.isupper() or key == "-" else "%s-%s" % (key, keys)
            table.pop(key.lower(), None)
            table.update({key: value} if value else {})
            lines += json.dumps({"key": None if key == "-" else key.lower(), "value": value}) + "\n"
        cluster.flotilla("produce", topic, "--from-json", *options, input=lines)

    def is_cleaned():
        counts = record_counts(cluster, topic)
        # The marker stays with its transaction's record.
        return sum(counts[:-1]) == len(table) + 1 and counts[-1] == 0

    def configure(*settings):
        cluster.flotilla("topic", "alter", topic, *(word for setting in settings for word in ("--config", setting)))

    topic, table = "compacted-%d" % time.time_ns(), {}
    cluster.flotilla("topic", "create", topic, "--partitions", "1")
    for number, keys in enumerate([*BATCHES, "-"]):
        produce(keys, *(["--transactional-id", topic] if number == 1 else []))
    configure("cleanup.policy=compact", "delete.retention.ms=0", "max.compaction.lag.ms=100")
    wait_until(is_cleaned, lambda: "the batches have %s records" % record_counts(cluster, topic))
    configure("cleanup.policy=delete")  # Another pass would remove the empty batch and the next marker.
    with Process([*command, "consume", topic, topic], cluster.environment) as consumer:
        consumer.receive(set(table.values()))
        produce("y", "--transactional-id", topic)
        consumer.receive(set(table.values()))
        produce("z")
        consumer.receive(set(table.values()))
        received = [line.split(" ", 1)[1] for line in consumer.lines if line.startswith("received ")]
        if "markers" in limitations:
            received = [value for value in received if not value.startswith("\0")]
        check(received == list(table.values()), "received %s" % received)
