"""The client of transactions.py for librdkafka, with its default settings."""
import sys
import time

from confluent_kafka import KafkaException, Producer

bootstrap, name = sys.argv[1:3]
partitions, records, record_bytes = map(int, sys.argv[3:])
value = bytes(record_bytes)
producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": name})
producer.init_transactions()
producer.list_topics(name)  # Otherwise the first records wait for the periodic metadata request.
while True:
    begin = time.monotonic_ns()
    producer.begin_transaction()
    try:
        for i in range(records):
            producer.produce(name, value, partition=i % partitions)
        producer.commit_transaction()
        print(begin, time.monotonic_ns(), flush=True)
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        producer.abort_transaction()
