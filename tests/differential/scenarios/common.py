"""The scenario registry, and the steps that scenarios of several APIs share."""
import collections
import uuid
from typing import Callable, NamedTuple

from differential.records import Record, batch
from differential.session import TOPIC_RESOURCE

INT32_MAX, INT64_MAX, INT64_MIN = 2**31 - 1, 2**63 - 1, -2**63
UNKNOWN_TOPIC_ID = uuid.UUID(int=0xABCDEF)
EARLIEST, LATEST = -2, -1
TIMEOUT_MS = 30_000
INVALID_TOPIC_NAMES = {"empty": "", "dot": ".", "two dots": "..", "with a space": "a b", "non-ASCII": "caf\u00e9",
                       "with a zero byte": "a\0b", "of 250 characters": "x" * 250}


class Scenario(NamedTuple):
    function: Callable
    since: int
    oldest_and_newest: bool
    only: tuple

    def select_versions(self, versions):
        versions = [version for version in versions if version >= self.since and version in (self.only or versions)]
        return sorted({*versions[:1], *versions[-1:]}) if self.oldest_and_newest else versions


SCENARIOS = collections.defaultdict(list)


def scenario(*apis, since=0, oldest_and_newest=False, only=()):
    """Registers a scenario for each version from `since` on. An expensive one selects the first and last, or `only` some."""
    def register(function):
        for api in apis:
            SCENARIOS[api].append(Scenario(function, since, oldest_and_newest, only))
        return function
    return register


class Topic(NamedTuple):
    name: str
    id: uuid.UUID = UNKNOWN_TOPIC_ID


def by_position(field):
    """Returns a view that keeps the order of a list whose entries correspond to those of the request."""
    return lambda response: response | {field: dict(enumerate(response[field]))}


def config_list(configs):
    return [{"name": name, "value": value} for name, value in configs.items()]


def create_topic(s, suffix="topic", partitions=1, configs=None):
    topic = {"name": s.name(suffix), "num_partitions": partitions, "replication_factor": 1,
             "configs": config_list(configs or {})}
    (result,) = s.call("CreateTopics", {"topics": [topic], "timeout_ms": TIMEOUT_MS}, version=7)["topics"]
    if result["error_code"] != 0:
        raise RuntimeError(f"cannot create a topic: {result}")
    return Topic(result["name"], result["topic_id"])


def describe_topics(s, *names):
    request = {"topics": [{"name": name} for name in names], "allow_auto_topic_creation": False}
    return s.call("Metadata", request, version=12)["topics"]


def leader_epoch(s, topic):
    return describe_topics(s, topic.name)[0]["partitions"][0]["leader_epoch"]


def own_configs(configs):
    """Returns the settings that were set on the topic, as opposed to defaults."""
    return {config["name"]: config["value"] for config in configs if config["config_source"] == 1}


def topic_configs(s, name):
    resource = {"resource_type": TOPIC_RESOURCE, "resource_name": name, "configuration_keys": None}
    return own_configs(s.call("DescribeConfigs", {"resources": [resource]})["results"][0]["configs"])


def produce_request(topic, data, partition=0, **fields):
    return {"acks": -1, "timeout_ms": TIMEOUT_MS,
            "topic_data": [{"name": topic.name, "partition_data": [{"index": partition, "records": data}]}], **fields}


def produce(s, topic, data, partition=0):
    response = s.call("Produce", produce_request(topic, data, partition))
    if response["responses"][0]["partition_responses"][0]["error_code"] != 0:
        raise RuntimeError(f"cannot produce: {response}")


def produce_values(s, topic, *values, partition=0):
    produce(s, topic, batch([Record(value) for value in values]), partition)


def fetch_partition(offset=0, **fields):
    return {"partition": 0, "fetch_offset": offset, "partition_max_bytes": 1 << 20, **fields}


def fetch_request(topic, *partitions, **fields):
    return {"topics": [{"topic": topic.name, "topic_id": topic.id, "partitions": list(partitions)}], **fields}


def fetch(s, topic, offset=0):
    return s.call("Fetch", fetch_request(topic, fetch_partition(offset)))["responses"][0]["partitions"][0]


def list_offsets_request(topic, *partitions, **fields):
    return {"replica_id": -1, "topics": [{"name": topic.name, "partitions": list(partitions)}], **fields}


def list_offset(s, topic, timestamp):
    response = s.call("ListOffsets", list_offsets_request(topic, {"timestamp": timestamp}))
    return response["topics"][0]["partitions"][0]


def commit_request(group, topic, *partitions, **fields):
    return {"group_id": group, "topics": [{"name": topic.name, "partitions": list(partitions)}], **fields}


def commit(s, group, topic, offset, partition=0, **fields):
    request = commit_request(group, topic, {"partition_index": partition, "committed_offset": offset}, **fields)
    response = s.call("OffsetCommit", request)
    if response["topics"][0]["partitions"][0]["error_code"] != 0:
        raise RuntimeError(f"cannot commit: {response}")


def committed_offsets(s, group):
    return s.call("OffsetFetch", {"group_id": group, "topics": None}, version=7)
