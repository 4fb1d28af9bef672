"""The librdkafka clients of test_remote_storage.py. They use the topic "history", and print each record as
"PARTITION OFFSET TIMESTAMP KEY CRC", with the CRC-32 of its value.

history.py write SEED   Two producers overlap their transactions, and abort some. Each line of the input is the total number of bytes
                        to commit. After the records of a transaction, it prints "committed BYTES" or "aborted 0".
history.py read         Reads with read_committed from offset 0, and prints "end PARTITION" at the end of each partition."""
import itertools
import os
import random
import sys
import threading
import time
import traceback
import zlib

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

TOPIC, PARTITIONS = "history", 3
SETTINGS = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"], "reconnect.backoff.max.ms": 500, "log_level": 2}
AHEAD_MS = 1800000  # Records are newer than all transaction markers, so no lookup by time finds a marker.


def describe(record):
    """A producer does not learn the offset of a record whose response was lost, and prints -1."""
    offset = record.offset()
    return f"{record.partition()} {-1 if offset is None else offset} {record.timestamp()[1]} {record.key().decode()} {zlib.crc32(record.value())}\n"


def repeat(call):
    while True:
        try:
            return call(30)
        except KafkaException as exception:
            if not exception.args[0].retriable():
                raise


class Writer:
    def __init__(self, seed):
        self.seed, self.changed, self.committed_bytes, self.wanted_bytes = seed, threading.Condition(), 0, 0
        self.is_done = False

    def run(self):
        for name in "ab":
            threading.Thread(target=self.produce, args=[name]).start()
        for line in sys.stdin:
            with self.changed:
                self.wanted_bytes = int(line)
                self.changed.notify_all()
        with self.changed:
            self.is_done = True
            self.changed.notify_all()

    def produce(self, name):
        choices = random.Random(self.seed + name)
        noise = choices.randbytes(1 << 20)
        producer = Producer({**SETTINGS, "transactional.id": name, "transaction.timeout.ms": 900000})
        repeat(producer.init_transactions)
        for number in itertools.count():
            with self.changed:
                self.changed.wait_for(lambda: self.is_done or self.committed_bytes < self.wanted_bytes)
                if self.is_done:
                    return
            reports, size = [], 0
            producer.begin_transaction()
            for index in range(choices.randint(1, 600)):
                start = choices.randrange(len(noise))
                value = noise[start:start + choices.randint(1, 16384)]
                size += len(value)
                producer.produce(TOPIC, value, f"{name}.{number}.{index}", choices.randrange(PARTITIONS),
                                 timestamp=int(time.time() * 1000) + AHEAD_MS, on_delivery=lambda *report: reports.append(report))
            producer.flush()
            errors = [error for error, _ in reports if error]
            assert not errors, errors[0]
            commits = choices.random() < 0.85
            repeat(producer.commit_transaction if commits else producer.abort_transaction)
            with self.changed:
                self.committed_bytes += size if commits else 0
                print("".join(describe(record) for _, record in reports) + (f"committed {size}" if commits else "aborted 0"), flush=True)


def read():
    consumer = Consumer({**SETTINGS, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True,
                         "isolation.level": "read_committed", "auto.offset.reset": "error", "check.crcs": True, "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    ended = set()
    while len(ended) < PARTITIONS:
        for record in consumer.consume(1000, 0.1):
            if not record.error():
                sys.stdout.write(describe(record))
            else:
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                ended.add(record.partition())
                print("end", record.partition(), flush=True)
    consumer.close()


def exit_on_exception(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


if __name__ == "__main__":
    threading.excepthook = exit_on_exception
    if sys.argv[1] == "write":
        Writer(sys.argv[2]).run()
    else:
        read()
