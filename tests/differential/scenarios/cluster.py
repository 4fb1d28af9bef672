"""Scenarios for ApiVersions, Metadata, DescribeCluster, DescribeTopicPartitions, DescribeLogDirs,
reassignments and ElectLeaders."""
from differential.scenarios.common import INVALID_TOPIC_NAMES, UNKNOWN_TOPIC_ID, create_topic, describe_topics, produce_values, scenario
from differential.session import wait_until

SOFTWARE = {"client_software_name": "differential", "client_software_version": "1.0"}


def error_only(response):
    """For checks of the request's header and names. supported_apis compares the rest of the response."""
    return {"error_code": response["error_code"]}


@scenario("ApiVersions")
def supported_apis(s):
    response = s.call(s.api, SOFTWARE)
    names = {schema.api_key: name.removesuffix("Request") for name, schema in s.broker.schemas.items() if name.endswith("Request")}
    ranges = {api["api_key"]: {"min": api["min_version"], "max": api["max_version"]} for api in response.pop("api_keys")}
    for key, name in names.items():
        s.observe(name, ranges.get(key, "not advertised"))
    for field in "supported_features", "finalized_features":
        for feature in response.pop(field, []):
            s.observe(f"{field} {feature['name']}", feature)
    s.observe("other fields", response)


@scenario("ApiVersions")
def api_versions(s):
    for label, client_id in {"null": None, "empty": "", "with a zero byte": "a\0b", "not UTF-8": "\udcff",
                             "of 32767 bytes": "c" * 32767}.items():
        s.check(f"client id {label}", SOFTWARE, client_id=client_id, view=error_only)
    for text in "", "a b", "-a", "a.", "a_b", "A-1.b":
        s.check(f"software name '{text}'", SOFTWARE | {"client_software_name": text}, view=error_only)
        s.check(f"software version '{text}'", SOFTWARE | {"client_software_version": text}, view=error_only)


@scenario("ApiVersions", since=4)
def api_versions_from_the_future(s):
    connection = s.connect()
    connection.send("ApiVersions", 99, SOFTWARE, "client")
    s.observe("unsupported version", connection.receive("ApiVersions", 0))


def own_topics(s):
    """Returns a view without the topics of other scenarios."""
    return lambda r: r | {"topics": [topic for topic in r["topics"] if topic["name"].startswith(s.prefix)]}


@scenario("Metadata")
def metadata(s):
    def check(label, topics, **fields):
        s.check(label, {"topics": topics, "allow_auto_topic_creation": False, **fields})

    topic = create_topic(s, partitions=2)
    named = {"name": topic.name}
    check("one topic", [named])
    check("topic named twice", [named, named])
    for label, name in INVALID_TOPIC_NAMES.items():
        check(f"topic name {label}", [{"name": name}])
        check(f"topic name {label}, auto-creation", [{"name": name}], allow_auto_topic_creation=True)
    if s.version >= 1:
        check("empty topic list", [])
        s.check("internal topic", {"topics": [{"name": "__consumer_offsets"}]})
    if s.version >= 4:
        check("unknown topic", [{"name": s.name("unknown")}, named])
        check("authorized operations", [named, {"name": s.name("unknown")}, {"name": "a b"}],
              include_topic_authorized_operations=True, include_cluster_authorized_operations=True)
    if s.version >= 12:
        check("topic id", [{"name": None, "topic_id": topic.id}], include_topic_authorized_operations=True)
        check("topic id and empty name", [{"name": "", "topic_id": topic.id}])
        check("topic id twice", [{"name": None, "topic_id": topic.id}] * 2)
        check("unknown topic id", [{"name": None, "topic_id": UNKNOWN_TOPIC_ID}],
              include_topic_authorized_operations=True)
    if s.version >= 10:
        check("neither name nor id", [{"name": None}])


@scenario("Metadata", oldest_and_newest=True)
def metadata_of_all_topics(s):
    create_topic(s)
    s.check("all topics", {"topics": [] if s.version == 0 else None}, view=own_topics(s))
    s.check("null topic list", {"topics": None}, view=own_topics(s))


@scenario("Metadata", oldest_and_newest=True)
def metadata_creates_a_topic(s):
    existing = [{"name": create_topic(s).name}] * 200
    s.check("auto-creation", {"topics": [*existing, {"name": s.name("new")}]})
    wait_until(lambda: describe_topics(s, s.name("new"))[0]["error_code"] == 0, "the topic exists")
    s.observe("auto-creation, result", describe_topics(s, s.name("new")))


@scenario("DescribeCluster")
def describe_cluster(s):
    s.check("valid", {})
    s.check("authorized operations", {"include_cluster_authorized_operations": True})
    s.check("fenced brokers", {"include_fenced_brokers": True})
    for endpoint_type in 0, 2, 3:
        s.check(f"endpoint type {endpoint_type}", {"endpoint_type": endpoint_type})


@scenario("DescribeTopicPartitions")
def describe_topic_partitions(s):
    def check(label, *names, **fields):
        s.check(label, {"topics": [{"name": name} for name in names], **fields})

    def cursor(name, partition):
        return {"topic_name": name, "partition_index": partition}

    a, b = create_topic(s, "a", partitions=3).name, create_topic(s, "b", partitions=2).name
    check("two topics", b, a)
    check("topic named twice", a, a)
    check("unknown topic", s.name("unknown"))
    for label, name in INVALID_TOPIC_NAMES.items():
        check(f"topic name {label}", name)
    for limit in -1, 0, 1, 3, 4, 5:
        check(f"limit {limit}", a, b, response_partition_limit=limit)
    check("cursor in the first topic", a, b, cursor=cursor(a, 1))
    check("cursor in the second topic", a, b, cursor=cursor(b, 1))
    check("cursor after the last partition", a, b, cursor=cursor(a, 7))
    check("invalid cursor, negative partition", a, b, cursor=cursor(a, -1))
    check("invalid cursor, topic not requested", b, cursor=cursor(a, 0))
    s.check("all topics", {"cursor": cursor(a, 0), "response_partition_limit": 4})


@scenario("DescribeLogDirs")
def describe_log_dirs(s):
    def check(label, name, *partitions):
        s.check(label, {"topics": [{"topic": name, "partitions": list(partitions)}]})

    topic = create_topic(s, partitions=2)
    produce_values(s, topic, b"a")
    check("two partitions", topic.name, 0, 1)
    check("partition named twice", topic.name, 0, 0)
    check("unknown partition", topic.name, 2, -1)
    check("no partitions", topic.name)
    check("unknown topic", s.name("unknown"), 0)
    s.check("empty topic list", {"topics": []})
    s.check("all topics", {"topics": None}, view=lambda r: r | {"results": list(map(own_topics(s), r["results"]))})


@scenario("AlterPartitionReassignments")
def alter_reassignments(s):
    def check(label, name, partition, replicas, **fields):
        partitions = [{"partition_index": partition, "replicas": replicas}]
        s.check(label, {"topics": [{"name": name, "partitions": partitions}], **fields})

    topic = create_topic(s).name
    check("same replicas", topic, 0, [1])
    check("cancel without a reassignment", topic, 0, None)
    check("no replicas", topic, 0, [])
    check("broker named twice", topic, 0, [1, 1])
    check("unknown broker", topic, 0, [9])
    check("negative broker", topic, 0, [-1])
    check("unknown partition", topic, 7, [1])
    check("negative partition", topic, -1, [1])
    check("unknown topic", s.name("unknown"), 0, [1])
    if s.version >= 1:
        check("same replicas, fixed factor", topic, 0, [1], allow_replication_factor_change=False)
    s.check("empty topic list", {"topics": []})


@scenario("ListPartitionReassignments")
def list_reassignments(s):
    topic = create_topic(s).name
    s.check("all topics", {"topics": None})
    s.check("known and unknown partitions", {"topics": [{"name": topic, "partition_indexes": [0, 1]},
                                                        {"name": s.name("unknown"), "partition_indexes": [0]}]})


@scenario("ElectLeaders")
def elect_leaders(s):
    def check(label, name, *partitions, **fields):
        s.check(label, {"topic_partitions": [{"topic": name, "partitions": list(partitions)}], **fields})

    topic = create_topic(s, partitions=2).name
    s.wait_for_metadata()
    check("preferred", topic, 0, 1)
    check("unclean", topic, 0, election_type=1)
    check("unknown election type", topic, 0, election_type=7)
    check("unknown partition", topic, 2, -1)
    check("unknown topic", s.name("unknown"), 0)
    check("partition named twice", topic, 0, 0)
    check("no partitions", topic)
    check("40000 partitions", topic, *range(40_000))
    s.check("empty topic list", {"topic_partitions": []})
    s.check("all topics", {"topic_partitions": None},
            view=lambda r: r | {"replica_election_results": [t for t in r["replica_election_results"] if t["topic"] == topic]})


@scenario("DescribeQuorum")
def describe_quorum(s):
    for name, topic, index in ("metadata log", "__cluster_metadata", 0), ("other partition", "__cluster_metadata", 1), ("other topic", "t", 0):
        s.check(name, {"topics": [{"topic_name": topic, "partitions": [{"partition_index": index}]}]})


@scenario("UnregisterBroker")
def unregister_broker(s):
    """Kafka also unregisters a live broker, which would end the test, so only unknown ids are compared."""
    s.check("unknown broker", {"broker_id": 9})
    s.check("negative broker", {"broker_id": -1})


@scenario("DescribeDelegationToken")
def describe_delegation_tokens(s):
    s.check("all owners", {"owners": None})
    s.check("one owner", {"owners": [{"principal_type": "User", "principal_name": "alice"}]})


@scenario("StreamsGroupDescribe")
def describe_streams_groups(s):
    s.check("unknown group", {"group_ids": [s.name("unknown")], "include_authorized_operations": True})
    s.check("no groups", {"group_ids": []})
