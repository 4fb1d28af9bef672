"""Checks that librdkafka and kafka-python are throttled by a node's quotas and lose no record.

The script starts a separate node with quotas."""
import os
import shutil
import sys
import tempfile
import time

from confluent_kafka import Producer
from kafka import KafkaConsumer

from support.tool import flotilla

QUOTA = 1 << 20
RECORDS, VALUE = 600, os.urandom(10000)
FETCH_BYTES = 2 * QUOTA  # One response exceeds the quota, so even a slow consumer is throttled.
# The quota allows a burst of one second, and the last response arrives before its delay.
SECONDS = (RECORDS * len(VALUE) - FETCH_BYTES) / QUOTA - 1
TOPIC = "metered"


def local(command, directory, *more):
    return flotilla("local", command, "--dir", directory, *more)


def start(directory):
    local("start", directory, "--nodes", "1", "--node-option", "--quota-produce-bytes-per-second=%d" % QUOTA, "--node-option",
          "--quota-fetch-bytes-per-second=%d" % QUOTA)
    lines = local("env", directory).splitlines()
    return dict(line[len("export "):].split("=", 1) for line in lines if line.startswith("export "))["KAFKA_BOOTSTRAP"]


def produce(bootstrap):
    """Produces the records and returns the longest throttle time that the client received, in seconds."""
    throttled, errors = [], []
    producer = Producer({"bootstrap.servers": bootstrap, "throttle_cb": lambda event: throttled.append(event.throttle_time),
                         "enable.idempotence": True, "linger.ms": 5})
    for _ in range(RECORDS):
        producer.produce(TOPIC, VALUE, partition=0, on_delivery=lambda error, _: errors.append(error) if error else None)
        producer.poll(0)
    missing = producer.flush(60)
    assert not missing and not errors, "%d records missing, %s" % (missing, errors[:1])
    return max(throttled, default=0)


def consume(bootstrap):
    consumer = KafkaConsumer(bootstrap_servers=bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=60000,
                             max_partition_fetch_bytes=FETCH_BYTES)
    consumer.topics()  # A subscription is lost while the first Metadata request is in flight (docs/reference/kafka.md).
    consumer.subscribe([TOPIC])
    values = [next(consumer).value for _ in range(RECORDS)]
    assert values == [VALUE] * RECORDS
    throttled = consumer.metrics()["consumer-metrics"]["throttle-time-max"]
    consumer.close()
    return throttled


def report(feature, run, bootstrap):
    begin = time.monotonic()
    throttled = run(bootstrap)
    elapsed = time.monotonic() - begin
    if throttled > 0 and elapsed > 0.8 * SECONDS:
        print("pass %s" % feature, flush=True)
        return True
    print("fail %s throttled for %s s, took %.1f s" % (feature, throttled, elapsed), flush=True)
    return False


directory = tempfile.mkdtemp(prefix="flotilla-quota-")
try:
    bootstrap = start(os.path.join(directory, "c"))
    results = [report("produce", produce, bootstrap), report("fetch", consume, bootstrap)]
finally:
    local("destroy", os.path.join(directory, "c"))
    shutil.rmtree(directory)
sys.exit(0 if all(results) else 1)
