"""The adapter for the latest confluent-kafka (librdkafka); common.py defines the interface."""
import time

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (AclBinding, AclBindingFilter, AclOperation, AclPermissionType, AdminClient, NewTopic,
                                   ResourcePatternType, ResourceType, ScramCredentialInfo, ScramMechanism, UserScramCredentialDeletion,
                                   UserScramCredentialUpsertion)

from compat.python.common import BOOTSTRAP, SECURITY, Record, main

CONNECTION = {"bootstrap.servers": BOOTSTRAP, **SECURITY}


def results(futures):
    return [f.result() for f in futures.values()]


def rule(name):
    return (ResourceType.TOPIC, name, ResourcePatternType.PREFIXED, "User:" + name, "*", AclOperation.WRITE, AclPermissionType.ALLOW)


def record(m):
    return Record(m.partition(), m.offset(), m.key(), m.value(), m.headers() or [], m.timestamp()[1])


class Member:
    def __init__(self, topic, group, assignor):
        self.consumer = Consumer({**CONNECTION, "group.id": group, "auto.offset.reset": "earliest",
                                  "enable.auto.commit": False, "partition.assignment.strategy": assignor})
        self.consumer.subscribe([topic])

    def poll(self):
        m = self.consumer.poll(0.1)
        if m is None:
            return []
        if m.error():
            raise KafkaException(m.error())
        return [record(m)]

    def assigned(self):
        return len(self.consumer.assignment())

    def commit(self):
        self.consumer.commit(asynchronous=False)

    def close(self):
        self.consumer.close()


class Confluent:
    assignors = {"range": "eager", "cooperative-sticky": "cooperative"}

    def create(self, topic, partitions):
        admin = AdminClient(CONNECTION)  # The client must outlive its futures.
        results(admin.create_topics([NewTopic(topic, num_partitions=partitions, replication_factor=3)]))

    def produce(self, topic, records, compression=None, idempotent=False):
        positions, errors = [], []

        def on_delivery(error, m):
            if error:
                errors.append(error)
            else:
                positions.append((m.partition(), m.offset()))

        settings = {**CONNECTION, "acks": "all", "enable.idempotence": idempotent}
        if compression:
            settings["compression.type"] = compression
        producer = Producer(settings)
        for key, value, headers, timestamp in records:
            extra = {"timestamp": timestamp} if timestamp else {}
            producer.produce(topic, value, key, headers=headers, on_delivery=on_delivery, **extra)
        producer.flush(30)
        if errors or len(positions) != len(records):
            raise KafkaException(errors[0] if errors else KafkaError(KafkaError._TIMED_OUT))
        return positions

    def read(self, topic, partition, where, count, timeout_s):
        consumer = Consumer({**CONNECTION, "group.id": "reader", "enable.auto.commit": False,
                             "enable.partition.eof": True, "auto.offset.reset": "earliest"})
        tp = TopicPartition(topic, partition)
        if where == "start":
            tp.offset = -2
        elif where == "end":
            tp.offset = -1
        elif where[0] == "offset":
            tp.offset = where[1]
        else:
            tp.offset = where[1]
            tp = consumer.offsets_for_times([tp], timeout=10)[0]
        consumer.assign([tp])
        records, end = [], time.time() + timeout_s
        while time.time() < end and (count is None or len(records) < count):
            m = consumer.poll(0.2)
            if m is None:
                continue
            if not m.error():
                records.append(record(m))
            elif m.error().code() == KafkaError._PARTITION_EOF and count is None:
                break
            elif m.error().code() != KafkaError._PARTITION_EOF:
                raise KafkaException(m.error())
        consumer.close()
        return records

    def member(self, topic, group, assignor="cooperative-sticky"):
        return Member(topic, group, assignor)

    def produce_forever(self, topic, stop):
        acked = []
        producer = Producer({**CONNECTION, "acks": "all", "enable.idempotence": True})
        n = 0
        while not stop.is_set():
            value = b"%d" % n
            producer.produce(topic, value, on_delivery=lambda e, m: None if e else acked.append(m.value()))
            producer.poll(0.002)
            n += 1
        producer.flush(30)
        return acked

    def add(self, name, password):
        admin = AdminClient(CONNECTION)
        results(admin.create_acls([AclBinding(*rule(name))]))
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        results(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(name, credential, password.encode())]))

    def remove(self, name):
        admin = AdminClient(CONNECTION)
        for acl in admin.describe_acls(AclBindingFilter(*rule(name))).result():
            print("acl", acl.principal)
        for user in results(admin.describe_user_scram_credentials([name])):
            print("user", user.scram_credential_infos[0].iterations)
        results(admin.delete_acls([AclBindingFilter(*rule(name))]))
        results(admin.alter_user_scram_credentials([UserScramCredentialDeletion(name, ScramMechanism.SCRAM_SHA_256)]))


main(Confluent())
