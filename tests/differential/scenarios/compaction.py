"""Scenarios for topics with cleanup.policy=compact."""
import time

from differential.records import CODECS, Record, batch, decode_batches
from differential.scenarios.common import (EARLIEST, LATEST, TIMEOUT_MS, create_topic, fetch, list_offset, produce, produce_request,
                                           scenario, topic_configs)
from differential.scenarios.producers import Producer
from differential.session import TOPIC_RESOURCE, wait_until

SET, APPEND, SUBTRACT = 0, 2, 3
POLICIES = ("compact", "compact,delete")


def create_with_policy(s, policy):
    return create_topic(s, policy.replace(",", "-"), configs={"cleanup.policy": policy, "retention.ms": "-1"})


def alter(topic, operation, settings):
    configs = [{"name": name, "config_operation": operation, "value": value} for name, value in settings.items()]
    return {"resources": [{"resource_type": TOPIC_RESOURCE, "resource_name": topic.name, "configs": configs}]}


@scenario("Produce", since=7, oldest_and_newest=True)
def keys_on_compacted_topics(s):
    def check(label, *records, codec="none"):
        s.check(f"{policy}, {label}", produce_request(topic, batch(records, codec)))

    for policy in POLICIES:
        topic = create_with_policy(s, policy)
        check("empty key", Record(key=b""))
        check("tombstone", Record(None, b"k"))
        for codec in CODECS:
            check(f"one record without a key ({codec})", Record(key=b"k"), Record(), codec=codec)
        s.observe(f"{policy}, resulting records", fetch(s, topic))


@scenario("DeleteRecords")
def delete_compacted_records(s):
    for policy in POLICIES:
        topic = create_with_policy(s, policy)
        produce(s, topic, batch([Record(key=b"a"), Record(key=b"b")]))
        s.check(policy, {"topics": [{"name": topic.name, "partitions": [{"offset": 1}]}], "timeout_ms": TIMEOUT_MS})


@scenario("IncrementalAlterConfigs", since=1)
def compaction_settings(s):
    topic = create_topic(s)
    steps = ((APPEND, "compact"), (APPEND, "compact"), (SUBTRACT, "delete"), (APPEND, "other"), (SUBTRACT, "other"),
             (APPEND, "delete,compact"), (SUBTRACT, "compact,delete"), (APPEND, "compact"))
    for number, (operation, value) in enumerate(steps, 1):
        label = f"policy step {number}, {'append' if operation == APPEND else 'subtract'} {value}"
        s.check(label, alter(topic, operation, {"cleanup.policy": value}))
        s.observe(f"{label}, result", topic_configs(s, topic.name))
    s.check("minimum lag above the maximum",
            alter(topic, SET, {"min.compaction.lag.ms": "2000", "max.compaction.lag.ms": "1000"}))


@scenario("Fetch", oldest_and_newest=True)
def fetch_cleaned_records(s):
    """Compares records rather than batches, because each broker decides which empty batches it keeps."""
    def read(offset):
        return [record for b in decode_batches(fetch(s, topic, offset)["records"]) for record in b.get("batch", [])
                if offset <= record["offset"] < end]

    def keyed(keys):
        return [Record(key=key.encode()) for key in keys]

    def is_cleaned():
        # Kafka cleans only closed segments, and closes one only when it appends a later record.
        produce(s, topic, batch(keyed("z"), timestamp=int(time.time() * 1000)))
        time.sleep(0.1)
        return len(read(0)) == 6

    topic, p = create_topic(s, configs={"retention.ms": "-1"}), Producer(s)
    for keys, codec in ("ab", "none"), ("a", "none"), ("acb", "gzip"), ("db", "none"), ("a", "none"):
        produce(s, topic, batch(keyed(keys), codec))
    for keys, commits in ("d", False), ("eb", True):
        p.write(topic, keyed(keys))
        p.end(commits)
    produce(s, topic, batch([Record(None, b"f")]))
    end = list_offset(s, topic, LATEST)["offset"]
    s.call("IncrementalAlterConfigs", alter(topic, SET, {"cleanup.policy": "compact", "segment.ms": "100",
                                                         "min.cleanable.dirty.ratio": "0"}))
    wait_until(is_cleaned, "only the last record of each key is left")
    for offset in range(end):
        s.observe(f"cleaned, from offset {offset}", read(offset))
    s.observe("cleaned, log start offset", list_offset(s, topic, EARLIEST)["offset"])
