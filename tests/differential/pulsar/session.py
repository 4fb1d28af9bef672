"""Runs the steps of one sequence against one broker. It treats batches, ids and epochs as Pulsar's client for Java does.

The client libraries do not report when an acknowledgement or a redelivery has taken effect, so none is used."""
import collections
import io
import itertools
import time

from differential.lockstep.exemptions import Messages
from differential.lockstep.session import BaseSession, body_of, summary_of
from differential.pulsar import differences
from differential.pulsar.connection import RESPONSE_S, Connection, decode, encode, read_sized, sized
from differential.pulsar.steps import SHORT_MS, TYPES

CONSUMER_BUSY, NOT_READY, PRODUCER_BUSY = 5, 6, 16
PERMITS = 1_000_000
ENDS = {"earliest": dict(ledger=-1, entry=-1), "latest": dict(ledger=2**63 - 1, entry=2**63 - 1)}

# `index` is -1 and `size` 0 outside of a batch.
Id = collections.namedtuple("Id", "ledger entry index size")
Sent = collections.namedtuple("Sent", "id time_ms")
Producer = collections.namedtuple("Producer", "connection id name sequence_ids")


def entry_of(message_id, **more):
    return dict(ledger=message_id.ledger, entry=message_id.entry, **more)


def outcome(response):
    return {"error": response["code"]} if "code" in response else None


def call(connection, command, repeated=(), /, **fields):
    deadline = time.monotonic() + RESPONSE_S
    while (response := connection.call(command, **fields)).get("code") in (NOT_READY, *repeated) and time.monotonic() < deadline:
        time.sleep(0.1)
    return response


class Consumer:
    """A consumer or a reader of one partition. It has permits for all messages, or for none."""

    def __init__(self, connection, partition, name, kind):
        self.connection, self.partition, self.name, self.kind = connection, partition, name, kind
        self.id, self.epoch, self.start, self.is_closed, self.has_permits = next(connection.ids), 0, None, False, False
        self.is_ordered = kind in ("Exclusive", "Failover")
        self.received, self.held = [], {}  # The second maps unacknowledged bodies to their ids.
        self.counts = {}  # The last redelivery count of each id.

    def call(self, command, repeated=(), /, **fields):
        return call(self.connection, command, repeated, consumer_id=self.id, **fields)

    def on_command(self, name, command, payload):
        self.is_closed |= name == "close_consumer"
        if name != "delivery" or self.is_ordered and 0 <= command.get("epoch", -1) < self.epoch:
            return
        stream, entry = io.BytesIO(payload), command["id"]
        metadata = decode("Metadata", read_sized(stream))
        size = metadata.get("batch_size", 0)
        for index in range(size) or [-1]:
            item = decode("BatchItem", read_sized(stream)) if size else metadata
            body, message_id = summary_of(stream.read(item.get("payload_size"))), Id(entry["ledger"], entry["entry"], index, size)
            is_left_out = item.get("is_compacted_out") or size and not command.get("ack_set", [-1])[0] >> index & 1
            if is_left_out or self.start and self.start[:2] == message_id[:2] and index < self.start.index:
                continue
            self.held[body], self.counts[message_id] = message_id, command.get("redelivery_count", 0)
            self.received.append((body, Sent(message_id, metadata["publish_time_ms"]), dict(
                key=item.get("key"), producer=metadata["producer_name"], sequence_id=item.get("sequence_id"),
                redeliveries=self.counts[message_id])))

    def observe(self, sent):
        """Key_Shared defines an order only within each key."""
        received = sorted(self.received, key=lambda item: item[2]["key"] or "") if self.kind == "Key_Shared" else self.received
        return dict(messages=Messages(body for body, *_ in received), is_closed=self.is_closed, details={
            i: dict(details, has_id_of_receipt=seen.id[:3] == sent[body].id[:3], has_publish_time=seen.time_ms == sent[body].time_ms)
            for i, (body, seen, details) in enumerate(received)})

    def select(self, index):
        return sorted(self.held.values())[index % len(self.held)]

    def release(self, is_released):
        self.held = {body: message_id for body, message_id in self.held.items() if not is_released(message_id)}


class Session(BaseSession):
    """Each consumer has a lower priority than the earlier ones, so that the broker has no choice among them."""

    def __init__(self, access, name):
        (self.urls, self.create_partitions), self.name = access, name
        self.sent = collections.defaultdict(dict)  # By partition and body.
        self.numbers, self.abandoned, self.redelivered = itertools.count(), set(), set()
        self.clock_ms = itertools.count(int(time.time() - 600) * 1000, 10)  # The producer's clock differs from the broker's.
        self.awaited_partition = None  # Each of its subscriptions must get a delayed message in this step.
        self.connect()

    def connect(self):
        self.connections = [Connection(self.urls[i % len(self.urls)]) for i in range(4)]  # Two each for producers and consumers.
        self.consumers, self.producers = [], {}

    def close(self):
        for connection in self.connections:
            connection.close()

    def has_delivered(self):
        """A timer can be late on both brokers, and Pulsar then lets the next message overtake the delayed one."""
        return all(any(member.received for member in self.members(consumer.partition, consumer.name))
                   for consumer in self.consumers if consumer.partition == self.awaited_partition)

    def observe(self):
        deadline = time.monotonic() + RESPONSE_S
        while True:
            for connection in self.connections[2:]:
                connection.drain()
            if self.has_delivered() or time.monotonic() > deadline:
                break
        return {"%s %d" % (consumer.kind, i): consumer.observe(self.sent[consumer.partition]) for i, consumer in enumerate(self.consumers)}

    def end_step(self, flotilla):
        self.awaited_partition = None
        for consumer in self.consumers:
            consumer.received = []

    def run(self, method, arguments):
        if "consumer" not in arguments:
            return super().run(method, arguments)
        candidates = [c for c in self.consumers if (c.name or method in ("leave", "last_id")) and
                      (c.held or method not in ("acknowledge", "redeliver"))]
        return super().run(method, arguments | {"consumer": candidates[arguments["consumer"] % len(candidates)]}) if candidates else None

    def select_sent(self, partition, index):
        sent = list(self.sent[partition].values())
        return sent[index % len(sent)] if sent else None

    def members(self, partition, name):
        return [consumer for consumer in self.consumers if (consumer.partition, consumer.name) == (partition, name)]

    def while_abandoned(self, code, *key):
        """Returns the errors after which to repeat a request, because the broker may not have noticed a lost connection yet."""
        codes = [code] if key in self.abandoned else []
        self.abandoned.discard(key)
        return codes

    def attach(self, partition, name, kind, first=None, **fields):
        self.tolerate(differences.COUNT_SURVIVES, (partition, name) in self.redelivered & self.abandoned)
        number = next(self.numbers)
        consumer = Consumer(self.connections[2 + number % 2], partition, name, kind)
        consumer.start, consumer.connection.consumers[consumer.id] = first, consumer.on_command
        response = consumer.call("subscribe", self.while_abandoned(CONSUMER_BUSY, partition, name), topic=self.topics[partition],
                                 subscription=name or "reader-%d" % number, type=TYPES.index(kind), consumer_name="c%03d" % number,
                                 priority_level=number, epoch=0, **fields)
        if not outcome(response):
            self.consumers.append(consumer)
            self.grant_permits(consumer)
        return outcome(response)

    def grant_permits(self, changed):
        """After a fault, a message goes to the first consumer that reaches the leader, as when Pulsar loses a broker."""
        for i, consumer in enumerate(self.members(changed.partition, changed.name)):
            if not consumer.has_permits and not (self.has_faults and consumer.kind == "Shared" and i > 0):
                consumer.connection.send("flow", consumer_id=consumer.id, permits=PERMITS)
                consumer.has_permits = True

    def detach(self, consumer):
        self.consumers.remove(consumer)
        del consumer.connection.consumers[consumer.id]

    def close_producer(self, partition):
        if producer := self.producers.pop(partition, None):
            producer.connection.call("close_producer", producer_id=producer.id)

    # ---- steps ----

    def create(self, partitions):
        topic = "persistent://public/default/" + self.name
        self.topics = ["%s-partition-%d" % (topic, i) for i in range(partitions)] or [topic]
        if partitions:
            self.create_partitions(self.name, partitions)
        count = call(self.connections[0], "partitions", topic=topic).get("count", 0)
        for partition in self.topics:
            call(self.connections[0], "lookup", topic=partition)
        return count, [self.name_producer(partition, "p1") for partition in range(len(self.topics))]

    def reconnect(self):
        producers = [(partition, producer.name) for partition, producer in self.producers.items()]
        self.abandoned |= {*producers, *((consumer.partition, consumer.name) for consumer in self.consumers)}
        self.close()
        self.connect()
        return [self.name_producer(*producer) for producer in producers]

    def name_producer(self, partition, name, node=0, closes_first=False):
        if closes_first:
            self.close_producer(partition)
        producer = Producer(self.connections[node], next(self.connections[node].ids), name, itertools.count())
        response = call(producer.connection, "producer", self.while_abandoned(PRODUCER_BUSY, partition, name),
                        topic=self.topics[partition], producer_id=producer.id, name=name)
        if not outcome(response):
            self.close_producer(partition)
            self.producers[partition] = producer
        return outcome(response) or response["last_sequence_id"]

    def send(self, partition, label, key=None, count=1, batch=0, size=0, delay_ms=None):
        """Sends `count` entries before it reads their receipts. Each is a batch of `batch` messages, or with 0 a plain message."""
        producer, entries = self.producers[partition], []
        for entry in range(count):
            bodies = {next(producer.sequence_ids): body_of("%s.%d.%d" % (label, entry, i), size).encode() for i in range(batch or 1)}
            payload = b"".join(sized(encode("BatchItem", dict(key=key, payload_size=len(body), sequence_id=number))) + body if batch else body
                               for number, body in bodies.items())
            ids = dict(sequence_id=min(bodies), highest_sequence_id=max(bodies) if batch else None)
            metadata = dict(ids, producer_name=producer.name, publish_time_ms=next(self.clock_ms), key=key, batch_size=batch or None,
                            uncompressed_size=len(payload), deliver_at_ms=delay_ms and int(time.time() * 1000) + delay_ms)
            producer.connection.send("send", sized(encode("Metadata", metadata)) + payload, producer_id=producer.id, message_count=len(bodies), **ids)
            entries.append(([summary_of(body) for body in bodies.values()], metadata["publish_time_ms"]))
        for bodies, time_ms in entries:
            if "id" not in (receipt := producer.connection.response()):
                return {"error": receipt}
            for i, body in enumerate(bodies):
                self.sent[partition][body] = Sent(Id(receipt["id"]["ledger"], receipt["id"]["entry"], i if batch else -1, batch), time_ms)
        if delay_ms == SHORT_MS:
            self.wait_s, self.awaited_partition = SHORT_MS / 1000, partition
        ids = [sent.id for sent in self.sent[partition].values()]
        return {"ids_rise": ids == sorted(set(ids))}

    def subscribe(self, partition, name, kind, is_earliest=False):
        if any(kind == other.kind == "Key_Shared" for other in self.members(partition, name)):
            return None  # Each broker could give a key to either consumer.
        return self.attach(partition, name, kind, starts_at_earliest=is_earliest)

    def read(self, partition, start, index=0):
        sent = self.select_sent(partition, index) if start == "id" else None
        position = entry_of(sent.id, batch_index=sent.id.index if sent.id.size else None) if sent else ENDS.get(start)
        first = sent and sent.id._replace(index=sent.id.index + 1)  # By default, a reader starts after the id.
        return position and self.attach(partition, None, "Exclusive", first, is_durable=False, start=position)

    def acknowledge(self, consumer, index, is_cumulative=False):
        chosen, is_cumulative = consumer.select(index), is_cumulative and consumer.is_ordered
        consumer.release(lambda other: other <= chosen if is_cumulative else other == chosen)
        remaining = sum(1 << other.index for other in consumer.held.values() if other[:2] == chosen[:2])
        self.tolerate(differences.COUNT_PER_MESSAGE, remaining and consumer.counts[chosen])
        partial = dict(ack_set=[remaining], batch_size=chosen.size) if remaining else {}
        return outcome(consumer.call("ack", is_cumulative=is_cumulative, ids=[entry_of(chosen, **partial)]))

    def redeliver(self, consumer, index=None):
        self.redelivered.add((consumer.partition, consumer.name))
        if consumer.is_ordered or index is None:
            consumer.epoch += consumer.is_ordered
            consumer.held.clear()
            consumer.connection.send("redeliver", consumer_id=consumer.id, epoch=consumer.epoch)
        else:
            consumer.connection.send("redeliver", consumer_id=consumer.id, ids=[entry_of(consumer.select(index))])

    def leave(self, consumer):
        self.detach(consumer)
        response = consumer.call("close_consumer")
        self.grant_permits(consumer)
        return outcome(response)

    def unsubscribe(self, consumer):
        return "rejected" if outcome(consumer.call("unsubscribe")) else self.detach(consumer)

    def seek(self, consumer, to, index=0):
        """The consumers of the partition would race to reconnect, so only this one does."""
        sent, target = self.select_sent(consumer.partition, index), dict(id=ENDS.get(to))
        if to not in ENDS and not sent:
            return None
        if to == "time":
            target = dict(publish_time_ms=sent.time_ms - index % 2)
        elif to == "id":
            target = dict(id=entry_of(sent.id, ack_set=[(1 << sent.id.size) - (1 << sent.id.index)] if sent.id.size else None))
        if error := outcome(consumer.call("seek", **target)):
            return error
        for member in reversed(self.members(consumer.partition, consumer.name)):
            self.leave(member)
        self.abandoned.add((consumer.partition, consumer.name))
        return self.attach(consumer.partition, consumer.name, consumer.kind)

    def last_id(self, consumer):
        last = consumer.call("last_id")["last"]
        position = last["ledger"], last["entry"], max(0, last.get("batch_index", 0))
        return [body for body, sent in self.sent[consumer.partition].items() if (*sent.id[:2], max(0, sent.id.index)) == position]
