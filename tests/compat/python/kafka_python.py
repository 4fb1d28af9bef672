"""The adapter for kafka-python, both the latest version and 2.0.3; common.py defines the interface."""
import time

import kafka.admin
from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import (ACL, ACLFilter, ACLOperation, ACLPermissionType, ACLResourcePatternType, KafkaAdminClient, NewTopic,
                         ResourcePattern, ResourceType)

from compat.python.common import Record, main, python_settings

CONNECTION = python_settings()
HAS_IDEMPOTENCE = "enable_idempotence" in KafkaProducer.DEFAULT_CONFIG
HAS_USERS = hasattr(KafkaAdminClient, "alter_user_scram_credentials")


def create_producer(idempotent, **settings):
    if HAS_IDEMPOTENCE:
        settings["enable_idempotence"] = idempotent
    elif idempotent:
        raise NotImplementedError("this version has no idempotent producer")
    else:
        settings.update(retries=100, max_in_flight_requests_per_connection=1)  # by default it never retries
    return KafkaProducer(**CONNECTION, acks="all", **settings)


def record(m):
    return Record(m.partition, m.offset, m.key, m.value, list(m.headers), m.timestamp)


def rule(name):
    return ("User:" + name, "*", ACLOperation.WRITE, ACLPermissionType.ALLOW,
            ResourcePattern(ResourceType.TOPIC, name, ACLResourcePatternType.PREFIXED))


class Member:
    def __init__(self, topic, group):
        self.consumer = KafkaConsumer(topic, **CONNECTION, group_id=group, enable_auto_commit=False,
                                      auto_offset_reset="earliest")

    def poll(self):
        return [record(m) for ms in self.consumer.poll(timeout_ms=100).values() for m in ms]

    def assigned(self):
        return len(self.consumer.assignment())

    def commit(self):
        self.consumer.commit()

    def close(self):
        self.consumer.close()


class KafkaPython:
    def create(self, topic, partitions):
        admin = KafkaAdminClient(**CONNECTION)
        admin.create_topics([NewTopic(topic, num_partitions=partitions, replication_factor=3)])
        admin.close()

    def produce(self, topic, records, compression=None, idempotent=False):
        producer = create_producer(idempotent, compression_type=compression)
        sent = [producer.send(topic, value, key=key, headers=headers, timestamp_ms=timestamp)
                for key, value, headers, timestamp in records]
        producer.flush(30)
        positions = [(m.partition, m.offset) for m in (f.get(30) for f in sent)]
        producer.close()
        return positions

    def read(self, topic, partition, where, count, timeout_s):
        consumer = KafkaConsumer(**CONNECTION)
        tp = TopicPartition(topic, partition)
        consumer.assign([tp])
        if where == "start":
            consumer.seek_to_beginning(tp)
        elif where == "end":
            consumer.seek_to_end(tp)
        elif where[0] == "offset":
            consumer.seek(tp, where[1])
        else:
            consumer.seek(tp, consumer.offsets_for_times({tp: where[1]})[tp].offset)
        stop_at = consumer.end_offsets([tp])[tp] if count is None else None
        records, end = [], time.time() + timeout_s
        while time.time() < end and (count is None or len(records) < count):
            if stop_at is not None and consumer.position(tp) >= stop_at:
                break
            records += [record(m) for ms in consumer.poll(timeout_ms=200).values() for m in ms]
        consumer.close()
        return records

    def member(self, topic, group):
        return Member(topic, group)

    def produce_forever(self, topic, stop):
        producer = create_producer(idempotent=HAS_IDEMPOTENCE)
        sent, n = [], 0
        while not stop.is_set():
            value = b"%d" % n
            sent.append((value, producer.send(topic, value)))
            time.sleep(0.002)
            n += 1
        producer.flush(30)
        return [value for value, future in sent if future.is_done and future.succeeded()]

    def add(self, name, password):
        admin = KafkaAdminClient(**CONNECTION)
        admin.create_acls([ACL(*rule(name))])
        if HAS_USERS:
            admin.alter_user_scram_credentials(
                [kafka.admin.UserScramCredentialUpsertion(name, kafka.admin.ScramMechanism.SCRAM_SHA_256, password, 4096)])

    def remove(self, name):
        admin = KafkaAdminClient(**CONNECTION)
        for acl in admin.describe_acls(ACLFilter(*rule(name)))[0]:
            print("acl", acl.principal)
        admin.delete_acls([ACLFilter(*rule(name))])
        if HAS_USERS:
            print("user", admin.describe_user_scram_credentials([name])[name]["credential_infos"][0]["iterations"])
            admin.alter_user_scram_credentials([kafka.admin.UserScramCredentialDeletion(name, kafka.admin.ScramMechanism.SCRAM_SHA_256)])


main(KafkaPython())
