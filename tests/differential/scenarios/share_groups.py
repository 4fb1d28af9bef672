"""Share groups (KIP-932), and ListConfigResources, which lists the groups that have settings."""
import base64
import uuid

from differential.scenarios.common import Topic, commit, config_list, create_topic, produce_values, scenario
from differential.scenarios.configs import BROKER_LOGGER_RESOURCE, CLIENT_METRICS_RESOURCE, GROUP_RESOURCE
from differential.scenarios.consumer_protocol import LEAVE, comparable
from differential.session import BROKER_RESOURCE, TOPIC_RESOURCE, wait_until

ACCEPT, RELEASE, REJECT, RENEW = range(1, 5)
OPEN, CLOSE = 0, -1


def create_group(s):
    """Returns the id of a group that starts at the earliest offset."""
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": s.name("group"),
                "configs": config_list({"share.auto.offset.reset": "earliest"})}
    s.call("IncrementalAlterConfigs", {"resources": [resource]})
    return resource["resource_name"]


def other_groups(s, topic):
    """Returns ids that name no share group, by label."""
    commit(s, s.name("classic"), topic, 0)
    return {"unknown group": s.name("unknown"), "classic group": s.name("classic"), "empty group id": ""}


def acknowledgement(first, last, *types):
    return {"first_offset": first, "last_offset": last, "acknowledge_types": list(types)}


class ShareConsumer:
    """The only member of a new group. It is assigned a partition with four records."""

    def __init__(self, s):
        self.s, self.topic, self.group = s, create_topic(s), create_group(s)
        self.epoch, self.session_epoch = 0, OPEN
        member = base64.urlsafe_b64encode(uuid.uuid5(uuid.NAMESPACE_OID, self.group).bytes).decode().rstrip("=")
        self.identity = {"group_id": self.group, "member_id": member}
        produce_values(s, self.topic, b"a", b"b", b"c", b"d")
        wait_until(lambda: (self.beat(subscribed_topic_names=[self.topic.name])["assignment"] or {}).get("topic_partitions"),
                   "the member has its partition")

    def beat(self, **fields):
        response = self.s.call("ShareGroupHeartbeat", {**self.identity, "member_epoch": self.epoch, **fields})
        if response["error_code"] == 0:
            self.epoch = response["member_epoch"]
        return response

    def call(self, api, *acknowledgements, topic=None, partition=0, **fields):
        """Sends the next ShareFetch or ShareAcknowledge of the session."""
        partitions = [{"partition_index": partition, "acknowledgement_batches": list(acknowledgements)}]
        limits = {"max_bytes": 1 << 20, "max_records": 10, "batch_size": 10} if api == "ShareFetch" else {}
        response = self.s.call(api, {**self.identity, "share_session_epoch": self.session_epoch, **limits,
                                     "topics": [{"topic_id": (topic or self.topic).id, "partitions": partitions}], **fields})
        if response["error_code"] == 0:
            self.session_epoch += 1
        return response

    def acquire(self):
        """Fetches until it gets records, and returns the partition's part of that response."""
        return wait_until(lambda: [p for topic in self.call("ShareFetch", max_wait_ms=500, min_bytes=1)["responses"]
                                   for p in topic["partitions"] if p["acquired_records"]], "records are acquired")[0]

    def offsets(self, **fields):
        return self.s.call("DescribeShareGroupOffsets", {"groups": [{"group_id": self.group, "topics": None, **fields}]})


@scenario("ShareGroupHeartbeat")
def heartbeats(s):
    c = ShareConsumer(s)
    s.observe("interval", {"heartbeat_interval_ms": c.beat()["heartbeat_interval_ms"]})
    join = {"member_epoch": 0, "subscribed_topic_names": [c.topic.name]}
    groups = {label: {"group_id": group} for label, group in other_groups(s, c.topic).items()}
    for label, fields in {"no change": {}, "join again": join, "future epoch": {"member_epoch": 100},
                          "unknown member": {"member_id": "unknown"}, "empty member id": join | {"member_id": ""},
                          "join without topics": {"member_epoch": 0}, **groups,
                          "join of a classic group": join | groups["classic group"],
                          "leave": {"member_epoch": LEAVE}}.items():
        s.observe(label, comparable(c.beat(**fields)))


@scenario("ShareGroupDescribe")
def descriptions(s):
    c = ShareConsumer(s)
    for label, group in {"one member": c.group, **other_groups(s, c.topic)}.items():
        s.check(label, {"group_ids": [group]}, view=comparable)
    c.beat(member_epoch=LEAVE)
    s.check("no members", {"group_ids": [c.group], "include_authorized_operations": True}, view=comparable)


@scenario("ShareFetch")
def delivery(s):
    c = ShareConsumer(s)
    s.observe("first delivery", c.acquire())
    s.observe("all records acquired", c.call(s.api))


@scenario("ShareFetch", "ShareAcknowledge")
def acknowledgements(s):
    c = ShareConsumer(s)
    s.observe("no session", c.call(s.api, share_session_epoch=1))
    s.observe("acknowledgement in epoch 0", c.call(s.api, acknowledgement(0, 0, ACCEPT)))
    c.acquire()
    for label, batch in {"accept": (0, 0, ACCEPT), "reject": (2, 2, REJECT), "accept after reject": (2, 2, ACCEPT),
                         "offset beyond the end": (9, 9, ACCEPT), "reversed range": (3, 1, ACCEPT),
                         "unknown type": (1, 1, 9)}.items():
        s.observe(label, c.call(s.api, acknowledgement(*batch)))
    c.call("ShareAcknowledge", acknowledgement(1, 1, RELEASE))
    s.observe("delivery after a release", c.acquire()["acquired_records"])
    if s.api == "ShareAcknowledge" and s.version >= 2:
        s.observe("renew", c.call(s.api, acknowledgement(1, 1, RENEW), is_renew_ack=True))
    s.observe("future epoch", c.call(s.api, share_session_epoch=1 << 30))
    s.observe("close", c.call(s.api, acknowledgement(1, 1, ACCEPT), share_session_epoch=CLOSE))
    s.observe("closed session", c.call(s.api))
    c.session_epoch = OPEN
    s.observe("delivery after a close", c.acquire()["acquired_records"])
    s.observe("unknown partition", c.call(s.api, acknowledgement(0, 0, ACCEPT), partition=7))
    s.observe("unknown topic", c.call(s.api, acknowledgement(0, 0, ACCEPT), topic=Topic("unknown")))


@scenario("DescribeShareGroupOffsets")
def start_offsets(s):
    c = ShareConsumer(s)
    c.acquire()
    c.call("ShareAcknowledge", acknowledgement(0, 1, ACCEPT))
    c.call("ShareAcknowledge", acknowledgement(3, 3, ACCEPT))
    s.observe("all topics", c.offsets())
    # An unknown partition is left out, because Kafka takes 30 seconds to respond.
    for label, name in {"one partition": c.topic.name, "unknown topic": s.name("unknown")}.items():
        s.observe(label, c.offsets(topics=[{"topic_name": name, "partitions": [0]}]))
    for label, group in other_groups(s, c.topic).items():
        s.observe(label, c.offsets(group_id=group))


@scenario("AlterShareGroupOffsets", "DeleteShareGroupOffsets")
def offset_changes(s):
    c = ShareConsumer(s)
    position = {"partitions": [{"partition_index": 0, "start_offset": 2}]} if s.api == "AlterShareGroupOffsets" else {}

    def change(label, group=c.group, topic=c.topic.name):
        s.check(label, {"group_id": group, "topics": [{"topic_name": topic, **position}]})

    change("group with a member")
    c.beat(member_epoch=LEAVE)
    change("unknown topic", topic=s.name("unknown"))
    change("group without members")
    s.observe("offsets afterwards", c.offsets())
    for label, group in other_groups(s, c.topic).items():
        change(label, group)


@scenario("ListConfigResources")
def config_resources(s):
    def without_other_sessions(response):
        return response | {"config_resources": [r for r in response["config_resources"] if r["resource_name"] in names]}

    names = {create_topic(s).name, create_group(s), "1"}
    s.check("default types", {}, view=without_other_sessions)
    if s.version >= 1:
        for label, kind in {"topics": TOPIC_RESOURCE, "brokers": BROKER_RESOURCE, "groups": GROUP_RESOURCE,
                            "loggers": BROKER_LOGGER_RESOURCE, "client metrics": CLIENT_METRICS_RESOURCE, "unknown type": 99}.items():
            s.check(label, {"resource_types": [kind]}, view=without_other_sessions)
