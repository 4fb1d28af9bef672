"""The steps for Kafka: an idempotent and a transactional producer, and a consumer of each isolation level, on one topic.

The clients connect to the leaders, so they lose their connections with every fault, and must hide that."""
import collections

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from differential.lockstep.exemptions import Messages
from differential.lockstep.session import BaseGenerator, BaseSession, body_of, summary_of
from support.wait import attempts, wait_until

PARTITIONS = range(2)
LEVELS = ("read_committed", "read_uncommitted")
TIMEOUT_S = 90
TIMESTAMP_MS = 1_600_000_000_000
# A marker's timestamp is years after TIMESTAMP_MS, so Kafka would roll a segment for it. Its search by time finds nothing
# if the first match is in a segment below the log start, until its retention task deletes that segment.
TOPIC_SETTINGS = {"segment.ms": str(2**62)}
QUICK_RETRIES = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 200, "retry.backoff.ms": 20, "retry.backoff.max.ms": 200, "log_level": 0}


class Generator(BaseGenerator):
    weights = dict(produce=20, end_transaction=7, seek=4, find_time=2, commit=3, resume=3, delete_records=1)

    def first_steps(self):
        return [["create", dict(codec=self.choose("none", "none", "snappy", "lz4", "zstd"))]]

    def backlog(self, count, size):
        return ["produce", dict(partition=self.choose(*PARTITIONS), label=self.label(), count=count, size=size,
                                time_ms=self.random.randrange(5000), is_transactional=self.chance(0.5))]

    def produce(self):
        return self.backlog(self.choose(1, 1, 2, 5), self.size())

    def end_transaction(self):
        return ["end_transaction", dict(outcome=self.choose("commit", "commit", "abort", "replace"), has_offsets=self.chance(0.4))]

    def seek(self):
        return ["seek", dict(level=self.choose(*LEVELS), partition=self.choose(*PARTITIONS), percent=self.random.randrange(100))]

    def find_time(self):
        return ["find_time", dict(level=self.choose(*LEVELS), partition=self.choose(*PARTITIONS), time_ms=self.random.randrange(5000))]

    def commit(self):
        return ["commit", dict(level=self.choose(*LEVELS))]

    def resume(self):
        return ["resume", dict(level=self.choose(*LEVELS))]

    def delete_records(self):
        return ["delete_records", dict(partition=self.choose(*PARTITIONS), percent=self.random.randrange(60))]


def repeat(call):
    """Repeats a call for which the library leaves that to the application."""
    last = None
    for _ in attempts(timeout_s=TIMEOUT_S, error=lambda _: last):
        try:
            return call()
        except KafkaException as error:
            if error.args[0].fatal() or error.args[0].txn_requires_abort():
                raise
            last = error


def checked(partitions):
    for partition in partitions:
        if partition.error:
            raise KafkaException(partition.error)
    return partitions


class Session(BaseSession):
    def __init__(self, addresses, name):
        self.topic, self.settings = name, QUICK_RETRIES | {"bootstrap.servers": ",".join(addresses)}
        self.admin, self.is_in_transaction = AdminClient(self.settings), False
        self.consumers = {level: Consumer(self.settings | {
            "group.id": name + level, "isolation.level": level, "enable.auto.commit": False, "enable.partition.eof": True,
            "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50, "fetch.error.backoff.ms": 50, "check.crcs": True}) for level in LEVELS}
        self.ranges, self.reached = {}, {}  # By level and partition: the readable offsets, and the consumer's last end of partition.
        self.received = collections.defaultdict(Messages)

    def close(self):
        for consumer in self.consumers.values():
            consumer.close()
        self.admin.delete_topics([self.topic])[self.topic].result()
        self.admin = self.plain = self.transactional = None

    def at(self, partition, *offset):
        return TopicPartition(self.topic, partition, *offset)

    def has_caught_up(self):
        for level, consumer in self.consumers.items():
            for partition in PARTITIONS:
                self.ranges[level, partition] = repeat(lambda: consumer.get_watermark_offsets(self.at(partition), 3))
            while (message := consumer.poll(0)) is not None:
                if message.error() is None:
                    self.received["%s %d" % (level, message.partition())].append(
                        (message.offset(), message.key(), summary_of(message.value()), message.timestamp()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    self.reached[level, message.partition()] = message.offset()
        has_markers = self.is_in_transaction or all(self.ranges[LEVELS[0], p] == self.ranges[LEVELS[1], p] for p in PARTITIONS)
        return has_markers and all(self.reached.get(key) == end for key, (_, end) in self.ranges.items())

    def observe(self):
        wait_until(self.has_caught_up, lambda: "the consumers have reached %s of %s" % (self.reached, self.ranges),
                   timeout_s=TIMEOUT_S, error=TimeoutError)
        return dict(sorted(self.received.items()), ranges=list(self.ranges.values()))

    def end_step(self, flotilla):
        self.received.clear()

    def offset_at(self, level, partition, percent):
        start, end = self.ranges[level, partition]
        return self.at(partition, start + (end - start) * percent // 100)

    def ends(self, level):
        return [self.offset_at(level, partition, 100) for partition in PARTITIONS]

    def start_transactional(self):
        self.transactional = Producer(self.producer_settings | {"transactional.id": self.topic, "transaction.timeout.ms": 600_000})
        repeat(lambda: self.transactional.list_topics(self.topic, 3))
        self.transactional.init_transactions(TIMEOUT_S)

    def create_topic(self):
        error = self.admin.create_topics([NewTopic(self.topic, len(PARTITIONS), config=TOPIC_SETTINGS)])[self.topic].exception()
        if error and error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise error

    # ---- steps ----

    def create(self, codec):
        repeat(self.create_topic)
        self.producer_settings = self.settings | {"compression.type": codec, "enable.idempotence": True, "batch.num.messages": 100}
        self.plain = Producer(self.producer_settings)
        self.start_transactional()
        for consumer in self.consumers.values():
            consumer.assign([self.at(partition, 0) for partition in PARTITIONS])

    def reconnect(self):
        """The library reconnects by itself."""

    def produce(self, partition, label, count, size, time_ms, is_transactional):
        producer, results = self.transactional if is_transactional else self.plain, []
        if is_transactional and not self.is_in_transaction:
            producer.begin_transaction()
            self.is_in_transaction = True
        for i in range(count):
            producer.produce(self.topic, body_of("%s.%d" % (label, i), size), label, partition, timestamp=TIMESTAMP_MS + time_ms + i,
                             on_delivery=lambda error, _: results.append(error and error.name()))
        producer.flush(TIMEOUT_S)
        return results

    def end_transaction(self, outcome, has_offsets):
        if not self.is_in_transaction:
            return
        if has_offsets:
            group = self.consumers[LEVELS[0]].consumer_group_metadata()
            repeat(lambda: self.transactional.send_offsets_to_transaction(self.ends(LEVELS[0]), group, TIMEOUT_S))
        repeat({"commit": self.transactional.commit_transaction, "abort": self.transactional.abort_transaction,
                "replace": self.start_transactional}[outcome])
        self.is_in_transaction = False

    def move(self, level, position):
        del self.reached[level, position.partition]
        self.consumers[level].seek(position)

    def seek(self, level, partition, percent):
        self.move(level, self.offset_at(level, partition, percent))

    def find_time(self, level, partition, time_ms):
        return repeat(lambda: checked(self.consumers[level].offsets_for_times([self.at(partition, TIMESTAMP_MS + time_ms)], 3)))[0].offset

    def commit(self, level):
        repeat(lambda: checked(self.consumers[level].commit(offsets=self.ends(level), asynchronous=False)))

    def resume(self, level):
        positions = repeat(lambda: checked(self.consumers[level].committed([self.at(partition) for partition in PARTITIONS], 3)))
        for position in positions:
            self.move(level, self.at(position.partition, max(position.offset, 0)))
        return [position.offset for position in positions]

    def delete_records(self, partition, percent):
        position = self.offset_at(LEVELS[0], partition, percent)
        return repeat(lambda: [result.result().low_watermark for result in self.admin.delete_records([position], request_timeout=5).values()])
