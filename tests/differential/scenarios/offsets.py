"""Scenarios for OffsetCommit, OffsetFetch and OffsetDelete."""
from differential.scenarios.common import INT64_MAX, INT64_MIN, Topic, commit, commit_request, committed_offsets, create_topic, scenario
from differential.scenarios.members import UNUSUAL_GROUP_IDS, Member, begin_rebalance, stable_member, subscription


def offset(value, **fields):
    return {"committed_offset": value, **fields}


@scenario("OffsetCommit")
def commit_values(s):
    def check(label, *partitions, target=None, **fields):
        """Commits for a new group, and observes the response together with the stored offsets."""
        group = s.name(label)
        response = s.call("OffsetCommit", commit_request(group, target or topic, *partitions, **fields))
        s.observe(label, {"response": response, "stored": committed_offsets(s, group)})

    topic = create_topic(s, partitions=2)
    for value in 0, 5, -1, -2, -1001, INT64_MIN, INT64_MAX:
        check(f"offset {value}", offset(value))
    for label, metadata in {
        "null": None, "with a zero byte": "a\0b", "not UTF-8": "\udcff", "of 4096 characters": "m" * 4096,
        "of 4097 characters": "m" * 4097, "of 4096 three-byte characters": "\u20ac" * 4096,
        "of 2048 surrogate pairs": "\U0001F600" * 2048, "of 2049 surrogate pairs": "\U0001F600" * 2049,
    }.items():
        check(f"metadata {label}", offset(1, committed_metadata=metadata))
    for epoch in -7, 0, 999:
        check(f"leader epoch {epoch}", offset(1, committed_leader_epoch=epoch))
    check("retention time", offset(1), retention_time_ms=86_400_000)
    check("partition named twice", offset(1), offset(2))
    check("one valid and two unknown partitions", *(offset(1, partition_index=index) for index in (1, 2, -1)))
    check("unknown topic", offset(1), target=Topic(s.name("unknown")))
    check("invalid topic name", offset(1), target=Topic("a b"))
    check("no partitions")
    check("empty topic list", topics=[])
    check("unknown group with a generation", offset(1), generation_id_or_member_epoch=1, member_id="m")
    check("unknown group with generation -5", offset(1), generation_id_or_member_epoch=-5)
    check("unknown group with a member id", offset(1), member_id="m")
    check("unknown group with an instance id", offset(1), group_instance_id="i")
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        s.check(label, commit_request(group_id(s), topic, offset(1)))
    s.call("DeleteGroups", {"groups_names": [""]})


@scenario("OffsetCommit")
def commit_by_members(s):
    def check(label, **identity):
        s.check(label, commit_request(group, topic, offset(len(s.observations)), **identity))

    topic, group = create_topic(s), s.name("group")
    member = Member(s, group, "instance")
    member.join()
    check("before SyncGroup", **member.commit_identity())
    member.sync_alone()
    check("stable group", **member.commit_identity())
    check("not a member")
    check("wrong generation", **member.commit_identity(generation_id_or_member_epoch=9))
    check("member without a generation", **member.commit_identity(generation_id_or_member_epoch=-1))
    check("wrong member id", **member.commit_identity(member_id="other"))
    check("wrong instance id", **member.commit_identity(group_instance_id="other"))
    check("no instance id", **member.commit_identity(group_instance_id=None))
    s.check("wrong generation and unknown topic",
            commit_request(group, Topic(s.name("unknown")), offset(1),
                           **member.commit_identity(generation_id_or_member_epoch=9)))
    other, finish_join = begin_rebalance(s, group)
    check("during a rebalance", **member.commit_identity())
    s.observe("resulting offsets", committed_offsets(s, group))
    member.leave()
    finish_join()
    other.leave()
    check("empty group, former member", **other.commit_identity())
    check("empty group, no member")


@scenario("OffsetFetch")
def offset_fetch(s):
    def check(label, group_id, topics, repeat=1, **fields):
        single = {"group_id": group_id, "topics": topics}
        s.check(label, {**single, "groups": [single] * repeat, **fields})

    def partitions(name, *indexes):
        return {"name": name, "partition_indexes": list(indexes)}

    topic, group = create_topic(s, partitions=2), s.name("group")
    commit(s, group, topic, 7)
    first = [partitions(topic.name, 0)]
    check("with and without an offset", group, [partitions(topic.name, 0, 1)])
    check("all topics", group, None)
    check("require stable", group, first, require_stable=True)
    check("empty topic list", group, [])
    check("no partitions", group, [partitions(topic.name)])
    check("unknown partition", group, [partitions(topic.name, 2, -1)])
    check("unknown topic", group, [partitions(s.name("unknown"), 0), partitions("a b", 0)])
    check("partition named twice", group, [partitions(topic.name, 0, 0)])
    check("topic named twice", group, first * 2)
    check("unknown group", s.name("unknown"), first)
    check("unknown group, all topics", s.name("unknown"), None)
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        check(label, group_id(s), first)
    if s.version >= 8:
        check("group named twice", group, first, repeat=2)
        s.check("two groups", {"groups": [{"group_id": name, "topics": first} for name in (group, s.name("other"))]})
        many = [{"group_id": s.name(str(number)), "topics": first} for number in range(2000)]
        s.check("2000 groups", {"groups": many})
        s.check("member id", {"groups": [{"group_id": group, "topics": first, "member_id": "m", "member_epoch": 3}]})


@scenario("OffsetDelete")
def offset_delete(s):
    def check(label, group_id, topic, *indexes):
        partitions = [{"partition_index": index} for index in indexes]
        s.check(label, {"group_id": group_id, "topics": [{"name": topic.name, "partitions": partitions}]})

    a, b, group = create_topic(s, "a", partitions=2), create_topic(s, "b"), s.name("group")
    for topic, partition in (a, 0), (a, 1), (b, 0):
        commit(s, group, topic, 5, partition)
    check("valid", group, a, 0)
    check("already deleted", group, a, 0)
    check("partition named twice", group, a, 0, 0)
    check("unknown partition", group, a, 2, -1)
    check("unknown topic", group, Topic(s.name("unknown")), 0)
    check("no partitions", group, a)
    check("unknown group", s.name("unknown"), a, 0)
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        check(label, group_id(s), a, 0)
    stable_member(s, group, metadata=subscription(s, a.name))
    check("subscribed topic", group, a, 1)
    check("topic that no member subscribes to", group, b, 0)
    s.observe("resulting offsets", committed_offsets(s, group))
    check("subscription that cannot be decoded", stable_member(s, s.name("opaque"), metadata=b"\0").group, a, 0)
    check("members that are not consumers", stable_member(s, s.name("connect"), protocol_type="connect").group, a, 0)
    commit(s, s.name("single"), a, 5)
    check("last offset of a group", s.name("single"), a, 0)
    check("after the last offset of a group", s.name("single"), a, 0)
