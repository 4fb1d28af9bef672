"""Scenarios for CreateTopics, DeleteTopics, CreatePartitions and DeleteRecords."""
from differential.scenarios.common import (EARLIEST, INT32_MAX, INT64_MAX, INVALID_TOPIC_NAMES, TIMEOUT_MS, UNKNOWN_TOPIC_ID, Topic, commit,
                                           committed_offsets, config_list, create_topic, describe_topics, fetch, list_offset, own_configs,
                                           produce_values, scenario, topic_configs)
from differential.session import TOPIC_RESOURCE


def without_default_configs(response):
    """The defaults are compared with DescribeConfigs, and create_topics checks that both APIs return the same."""
    return response | {"topics": [topic | {"configs": own_configs(topic.get("configs") or [])} for topic in response["topics"]]}


@scenario("CreateTopics")
def create_topics(s):
    def topic(suffix, **fields):
        return {"name": s.name(suffix), "num_partitions": 1, "replication_factor": 1, **fields}

    def assigned(suffix, *replicas_by_partition, first_partition=0, **fields):
        assignments = [{"partition_index": index, "broker_ids": replicas}
                       for index, replicas in enumerate(replicas_by_partition, first_partition)]
        return topic(suffix, **{"num_partitions": -1, "replication_factor": -1, "assignments": assignments, **fields})

    def check(label, *topics, **fields):
        s.check(label, {"topics": list(topics), **fields}, view=without_default_configs)

    check("valid", topic("a", num_partitions=2, configs=config_list({"retention.ms": "60000"})))
    if s.version >= 5:
        created = s.call(s.api, {"topics": [topic("defaults")]})["topics"][0]
        request = {"resources": [{"resource_type": TOPIC_RESOURCE, "resource_name": created["name"], "configuration_keys": None}]}
        described = {config["name"]: config for config in s.call("DescribeConfigs", request)["results"][0]["configs"]}
        s.observe("settings that DescribeConfigs returns differently", sorted(
            described.keys() ^ {config["name"] for config in created["configs"] if config.items() <= described[config["name"]].items()}))
    check("exists", topic("a"))
    check("exists, validate only", topic("a"), validate_only=True)
    check("exists, invalid partition count", topic("a", num_partitions=0))
    check("exists, invalid setting", topic("a", configs=config_list({"retention.ms": "x"})))
    check("exists, too many replicas", topic("a", replication_factor=3))
    check("validate only", topic("b"), validate_only=True)
    check("defaults", topic("c", num_partitions=-1, replication_factor=-1))
    check("topic named twice", topic("d"), topic("e"), topic("d"))
    check("invalid name twice", topic("", name="a b"), topic("", name="a b"))
    check("empty topic list")
    s.observe("resulting topics", describe_topics(s, *map(s.name, "abcde")))
    s.observe("resulting settings", topic_configs(s, s.name("a")))

    for label, name in INVALID_TOPIC_NAMES.items():
        check(f"topic name {label}", topic("", name=name))
    check("topic name of 249 characters", topic("x" * (249 - len(s.prefix))), validate_only=True)
    check("topic name with two underscores", topic("", name="__" + s.name("f")), validate_only=True)
    check("topic name __consumer_offsets", topic("", name="__consumer_offsets"))
    for count in 0, -2, 10_001, INT32_MAX:
        check(f"{count} partitions", topic("f", num_partitions=count), validate_only=True)
    for count in 0, -2, 2, 32767:
        check(f"{count} replicas", topic("f", replication_factor=count))
    check("unknown setting", topic("f", configs=config_list({"no.such.setting": "1"})))
    check("null setting", topic("f", configs=config_list({"retention.ms": None})))
    check("setting named twice", topic("g", configs=[{"name": "retention.ms", "value": value} for value in "12"]))
    s.observe("setting named twice, result", topic_configs(s, s.name("g")))
    check("replica assignment", assigned("f", [1], [1]), validate_only=True)
    check("replica assignment with an unknown broker", assigned("f", [9]))
    check("replica assignment with a gap", assigned("f", [1], first_partition=1))
    check("replica assignment and partition count", assigned("f", [1], num_partitions=1))


@scenario("CreateTopics", oldest_and_newest=True)
def create_topics_with_colliding_names(s):
    create_topic(s, "a.b")
    s.check("names that differ only in . and _",
            {"topics": [{"name": s.name("a_b"), "num_partitions": 1, "replication_factor": 1}]},
            view=without_default_configs)


@scenario("DeleteTopics")
def delete_topics(s):
    def check(label, *names):
        s.check(label, {"topic_names": list(names), "topics": [{"name": name} for name in names],
                        "timeout_ms": TIMEOUT_MS})

    a, b = create_topic(s, "a"), create_topic(s, "b")
    check("valid", a.name)
    check("already deleted", a.name)
    check("topic named twice", b.name, b.name)
    check("empty topic list")
    for label, name in INVALID_TOPIC_NAMES.items():
        check(f"topic name {label}", name)
    s.observe("resulting topics", describe_topics(s, a.name, b.name))


@scenario("DeleteTopics", since=6)
def delete_topics_by_id(s):
    def check(label, *topics):
        s.check(label, {"topics": list(topics), "timeout_ms": TIMEOUT_MS})

    a, b = create_topic(s, "a"), create_topic(s, "b")
    check("topic id", {"topic_id": a.id})
    check("unknown topic id", {"topic_id": UNKNOWN_TOPIC_ID})
    check("topic id twice", {"topic_id": b.id}, {"topic_id": b.id})
    check("name and id in one entry", {"name": b.name, "topic_id": UNKNOWN_TOPIC_ID})
    check("name and id of one topic in two entries", {"name": b.name}, {"topic_id": b.id})
    check("neither name nor id", {})
    s.observe("resulting topics, by id", describe_topics(s, a.name, b.name))


@scenario("DeleteTopics", since=6)
def delete_and_recreate_a_topic(s):
    topic, group = create_topic(s), s.name("group")
    produce_values(s, topic, b"old")
    commit(s, group, topic, 1)
    s.call("DeleteTopics", {"topics": [{"name": topic.name}], "timeout_ms": TIMEOUT_MS})
    s.observe("fetch from a deleted topic", fetch(s, topic)["error_code"])
    s.observe("records of a recreated topic", fetch(s, create_topic(s)))
    s.observe("committed offsets of a recreated topic", committed_offsets(s, group))


@scenario("CreatePartitions")
def create_partitions(s):
    def grow(count, name=None, assignments=None):
        return {"name": topic if name is None else name, "count": count, "assignments": assignments}

    def check(label, *topics, **fields):
        s.check(label, {"topics": list(topics), "timeout_ms": TIMEOUT_MS, **fields})

    topic = create_topic(s).name
    check("valid", grow(2))
    check("validate only", grow(3), validate_only=True)
    for count in -1, 0, 1, 2:
        check(f"count {count}", grow(count))
    check("topic named twice", grow(3), grow(4))
    check("unknown topic", grow(2, s.name("unknown")))
    for label, name in INVALID_TOPIC_NAMES.items():
        check(f"topic name {label}", grow(2, name))
    check("empty topic list")
    check("empty replica assignment", grow(3, assignments=[]), validate_only=True)
    check("replica assignment", grow(3, assignments=[{"broker_ids": [1]}]), validate_only=True)
    check("replica assignment with an unknown broker", grow(3, assignments=[{"broker_ids": [9]}]))
    s.observe("resulting topic", describe_topics(s, topic))


@scenario("DeleteRecords")
def delete_records(s):
    def check(label, topic, *offsets, partition=0):
        partitions = [{"partition_index": partition, "offset": offset} for offset in offsets]
        s.check(label, {"topics": [{"name": topic.name, "partitions": partitions}], "timeout_ms": TIMEOUT_MS})

    topic = create_topic(s)
    check("empty partition", topic, 0)
    produce_values(s, topic, b"a", b"b", b"c")
    produce_values(s, topic, b"d", b"e")
    check("inside a batch", topic, 2)
    s.observe("resulting log start offset", list_offset(s, topic, EARLIEST))
    s.observe("first record by time", list_offset(s, topic, 0))
    s.observe("fetch at the log start offset", fetch(s, topic, 2))
    s.observe("fetch below the log start offset", fetch(s, topic, 1))
    for offset in 1, 6, -2, INT64_MAX:
        check(f"offset {offset}", topic, offset)
    check("partition named twice", topic, 3, 3)
    check("unknown partition", topic, 0, partition=1)
    check("negative partition", topic, 0, partition=-1)
    check("unknown topic", Topic(s.name("unknown")), 0)
    check("internal topic", Topic("__consumer_offsets"), 0)
    check("no partitions", topic)
    check("up to the high watermark", topic, -1)
    s.observe("fetch from the emptied partition", fetch(s, topic, 5))
