"""The commands that ../transactions.py defines, for confluent-kafka (librdkafka)."""
import os
import sys

from confluent_kafka import Consumer, KafkaException, Producer

CONNECTION = {"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP"], "log_level": 2}


def transact(producer):
    def send(topic, partition, value):
        producer.produce(topic, value, partition=int(partition))
        producer.flush()

    steps = {"begin": producer.begin_transaction, "send": send, "commit": producer.commit_transaction,
             "abort": producer.abort_transaction}
    print("result ok", flush=True)
    for step, *arguments in map(str.split, sys.stdin):
        try:
            steps[step](*arguments)
            print("result ok", flush=True)
        except KafkaException as e:
            print("result", e, flush=True)


def copy(producer, group, source, target):
    consumer = Consumer({**CONNECTION, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
                         "session.timeout.ms": 6000, "heartbeat.interval.ms": 500})
    consumer.subscribe([source])
    while True:
        if messages := consumer.consume(100, 0.05):
            producer.begin_transaction()
            for m in messages:
                if m.error():
                    raise KafkaException(m.error())
                producer.produce(target, m.value(), partition=m.partition())
            producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
            producer.commit_transaction()
            print("copied", flush=True)


def main(command, transactional_id, *topics):
    # After a new bootstrap, send_offsets_to_transaction can block without limit; see docs/reference/kafka.md.
    producer = Producer({**CONNECTION, "transactional.id": transactional_id, "metadata.recovery.strategy": "none"})
    producer.init_transactions()
    if command == "transact":
        transact(producer)
    else:
        copy(producer, transactional_id, *topics)


main(*sys.argv[1:])
