"""The checks of topics that require a contract."""
import contextlib
import itertools
import json
import os
import subprocess

import requests
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from compat.registry import schemas
from support.install import CACHE

TIMEOUT_S = 60
LONG_NAME = "quantity" * 25
VALID, INVALID = b'{"n":1}', b'{"n":"x"}'


def create(s, topic, field=None):
    s.cluster.flotilla("topic", "create", topic, "--partitions", "1", "--config", "value.schema.validation=payload")
    if field:
        s.http(f"POST /subjects/{topic}-value/versions",
               {"schemaType": "JSON", "schema": json.dumps({"properties": {field: {"type": "integer"}}})})


def send(producer, topic, values):
    """Returns None or the error for each value."""
    errors = {}
    for i, value in enumerate(values):
        producer.produce(topic, value, on_delivery=lambda error, _, i=i: errors.update({i: error}))
    assert producer.flush(TIMEOUT_S) == 0
    return [errors[i] for i in range(len(values))]


def stored(s, topic):
    with contextlib.closing(Consumer({**s.kafka, "group.id": topic, "enable.auto.commit": False, "enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return [m.value() for m in itertools.takewhile(lambda m: not m.error(), (consumer.poll(TIMEOUT_S) for _ in itertools.count()))]


def check_contract_formats(s):
    for kind, codec, url in zip(schemas.FORMATS, ("gzip", "lz4", "zstd"), s.urls):
        topic = "contract-" + kind
        create(s, topic)
        producer, values = Producer({**s.kafka, "compression.type": codec}), []
        for revision, client in enumerate(s.clients, 1):
            values += [client.serialize([url], topic, kind, revision)] * 20
            assert not any(send(producer, topic, values[-20:]))
        for value in values[-1][:-1], b"\0\0\1\0\0" + values[-1][5:], b"text":
            assert send(producer, topic, [value])[0].code() == KafkaError.INVALID_RECORD
        assert stored(s, topic) == values


def through_librdkafka(s, topic, values):
    producer = Producer({**s.kafka, "enable.idempotence": True, "batch.num.messages": 2, "retry.backoff.ms": 10})
    return [error and error.name() for error in send(producer, topic, values)]


def through_java(s, topic, values):
    output = subprocess.run(["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp",
                             "{0}/jars/*:{0}/registry".format(os.path.join(CACHE, "java")), "Contracts", s.kafka["bootstrap.servers"], topic],
                            input=b"\n".join(values), capture_output=True, check=True, timeout=TIMEOUT_S).stdout
    return [None if line == "ok" else line for line in output.decode().splitlines()]


def check_contract_idempotence(s):
    """A rejected batch fails only its own records, although later batches are in flight."""
    bad, batch_max = (0, 100, 110, 200), 10
    values = [json.dumps({LONG_NAME: "x"} if i in bad else {"position": i}).encode() for i in range(300)]
    for client, reason in (through_librdkafka, "INVALID_RECORD"), (through_java, f"-value: $.{LONG_NAME}: "):
        topic = client.__name__
        create(s, topic, LONG_NAME)
        errors = client(s, topic, values)
        failed = {i: error for i, error in enumerate(errors) if error}
        assert len(errors) == len(values) and all(reason in failed[i] for i in bad), failed
        assert all(min(abs(i - b) for b in bad) < batch_max for i in failed), failed
        assert stored(s, topic) == [value for value, error in zip(values, errors) if not error]


def transact(producer, topic, values):
    """Returns None after a commit, or the error code after an abort."""
    producer.begin_transaction()
    for value in values:
        send(producer, topic, [value])
    try:
        return producer.commit_transaction(TIMEOUT_S)
    except KafkaException as error:
        assert error.args[0].txn_requires_abort(), error
        producer.abort_transaction(TIMEOUT_S)
        return error.args[0].code()


def check_contract_transaction(s):
    topic = "contract-transaction"
    create(s, topic, "n")
    producer = Producer({**s.kafka, "transactional.id": topic})
    producer.init_transactions(TIMEOUT_S)
    for values in [INVALID], [VALID, INVALID]:
        assert transact(producer, topic, values) == KafkaError.INVALID_RECORD
        # librdkafka skips the rejected sequence numbers, and changes its epoch only when the node reports the gap.
        error = transact(producer, topic, [VALID])
        if error == KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER:
            error = transact(producer, topic, [VALID])
        assert error is None, error
    with contextlib.closing(Consumer({**s.kafka, "group.id": topic, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        assert len(consumer.consume(2, TIMEOUT_S)) == 2  # This waits for the commit's marker.
    assert stored(s, topic) == [VALID, VALID]


def check_contract_http(s):
    """Two of the nodes forward the request to the leader."""
    create(s, "contract-http", LONG_NAME)
    for url in s.urls:
        accepted, rejected = (requests.post(requests.compat.urljoin(url, "/v1/topics/contract-http/records"),
                                            json={"value": json.dumps({LONG_NAME: n})}, timeout=TIMEOUT_S) for n in (1, "x"))
        assert accepted.ok, accepted.text
        assert rejected.status_code == 422 and f"$.{LONG_NAME}: " in rejected.json()["detail"], rejected.text


CONTRACTS = [check_contract_formats, check_contract_idempotence, check_contract_transaction, check_contract_http]
