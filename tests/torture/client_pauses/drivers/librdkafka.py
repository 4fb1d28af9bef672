"""librdkafka, through confluent-kafka. See ../clients.py."""
import itertools
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer

from report import LANES, PACE_S, report

servers, name = sys.argv[1:]


def produce():
    producer = Producer({"bootstrap.servers": servers})

    def delivered(error, message):
        report("failed", error) if error else report("sent", message.partition(), int(message.value()))
    for number in itertools.count():
        for lane in LANES:
            producer.produce(name, str(number), partition=lane, on_delivery=delivered)
        end = time.monotonic() + PACE_S
        while (left_s := end - time.monotonic()) > 0:
            producer.poll(left_s)


threading.Thread(target=produce, daemon=True).start()
consumer = Consumer({"bootstrap.servers": servers, "group.id": name})
consumer.subscribe([name])
while True:
    if (record := consumer.poll(1)) is None:
        continue
    if record.error():
        raise KafkaException(record.error())
    report("received", record.partition(), int(record.value()))
