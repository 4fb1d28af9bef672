"""ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848), and the other requests about such groups."""
from differential.scenarios.common import commit, commit_request, create_topic, scenario
from differential.scenarios.members import SESSION_TIMEOUT_MS, Member, describe_group, stable_member
from differential.session import wait_until

API = "ConsumerGroupHeartbeat"
LEAVE, STEP_AWAY = -1, -2


def comparable(value):
    """Reduces epochs and intervals to their sign, and partitions to their number. Each broker chooses those."""
    if isinstance(value, list):
        return [comparable(item) for item in value]
    if not isinstance(value, dict):
        return value
    return {name: min(item, 1) if name.endswith(("_epoch", "_interval_ms")) else len(item) if name == "partitions" else comparable(item)
            for name, item in value.items()}


class Consumer:
    def __init__(self, s, group, topic, name="a", **fields):
        self.s, self.epoch, self.assigned = s, 0, []
        self.identity = {"group_id": group, "member_id": s.name(name)}
        self.fields = {"rebalance_timeout_ms": SESSION_TIMEOUT_MS, "subscribed_topic_names": [topic.name],
                       "topic_partitions": [], **fields}

    def request(self, **fields):
        """Returns a join, or a heartbeat without optional fields."""
        return {**self.identity, "member_epoch": self.epoch, **(self.fields if self.epoch == 0 else {}), **fields}

    def beat(self, label=None, **fields):
        response = self.s.call(API, self.request(**fields))
        if label:
            self.s.observe(label, comparable(response))
        if response["error_code"] == 0:
            self.epoch = max(response["member_epoch"], 0)
            if response["assignment"] is not None:
                self.assigned = response["assignment"]["topic_partitions"]
        return response

    def partitions(self):
        return [p for topic in self.assigned for p in topic["partitions"]]

    def settle(self, count):
        """Sends heartbeats until it has `count` partitions, and reports them."""
        wait_until(lambda: self.beat() and len(self.partitions()) == count, f"the member has {count} partitions")
        self.beat(topic_partitions=self.assigned)
        return self


def pair(s, group, topic, **fields):
    """Returns two members with two of the topic's four partitions each, and the epoch in which the first was alone."""
    a, b = Consumer(s, group, topic).settle(4), Consumer(s, group, topic, "b", **fields)
    first_epoch = a.epoch
    b.beat()
    return a.settle(2), b.settle(2), first_epoch


@scenario(API)
def reconciliation(s):
    topic, group = create_topic(s, partitions=4), s.name("group")
    a, b = Consumer(s, group, topic), Consumer(s, group, topic, "b")
    a.beat("first join")
    a.beat("report", topic_partitions=a.assigned)
    s.observe("interval", {"heartbeat_interval_ms": a.beat("no change")["heartbeat_interval_ms"]})
    a.beat("all fields", **a.fields | {"topic_partitions": a.assigned})
    b.beat("second join")
    a.beat("revocation")
    b.beat("before the release")
    a.beat(topic_partitions=a.assigned)
    b.beat("after the release")
    b.beat("future epoch", member_epoch=b.epoch + 10)
    b.beat("unknown member", member_id="unknown")
    b.beat("unknown member leaves", member_id="unknown", member_epoch=LEAVE)
    b.beat("leave", member_epoch=LEAVE)
    a.beat("after a leave")
    a.beat(topic_partitions=a.assigned)
    a.beat("join again", member_epoch=0, **a.fields)
    a.beat("empty subscription", subscribed_topic_names=[])


@scenario(API)
def static_members(s):
    topic, group = create_topic(s, partitions=4), s.name("group")
    _, b, _ = pair(s, group, topic, instance_id="till")
    epoch, successor = b.epoch, Consumer(s, group, topic, "c", instance_id="till")
    successor.beat("instance id in use")
    b.beat("unknown instance id", instance_id="other")
    b.beat("static member stops", member_epoch=STEP_AWAY, instance_id="till")
    successor.beat("successor")
    s.check("replaced member", b.identity | {"member_epoch": epoch, "instance_id": "till"}, view=comparable)


@scenario(API)
def invalid_heartbeats(s):
    topic = create_topic(s)
    for number, (label, fields) in enumerate({
            "empty group id": {"group_id": ""}, "empty instance id": {"instance_id": ""}, "empty rack": {"rack_id": ""},
            "no rebalance timeout": {"rebalance_timeout_ms": -1}, "no subscription": {"subscribed_topic_names": None},
            "no report": {"topic_partitions": None},
            "join with partitions": {"topic_partitions": [{"topic_id": topic.id, "partitions": [0]}]},
            "epoch -3": {"member_epoch": -3}, "dynamic member stops": {"member_epoch": STEP_AWAY},
            "unknown group": {"member_epoch": 1}, "leave of an unknown group": {"member_epoch": LEAVE},
            "unknown assignor": {"server_assignor": "sticky"}, "range assignor": {"server_assignor": "range"},
            "unknown topic": {"subscribed_topic_names": [s.name("unknown")]},
            "invalid topic name": {"subscribed_topic_names": ["a b"]},
            "member id of 65 bytes": {"member_id": "m" * 65},
            "1001 topics": {"subscribed_topic_names": [f"t{i}" for i in range(1001)]}}.items()):
        Consumer(s, s.name(f"group{number}"), topic).beat(label, **fields)
    s.check("empty member id", Consumer(s, s.name("group"), topic).request(member_id=""),
            view=lambda r: comparable(r) | {"member_id": bool(r["member_id"])})


@scenario(API, since=1)
def regular_expressions(s):
    topic = create_topic(s, "ab", partitions=2)
    create_topic(s, "abc", partitions=3)
    member = Consumer(s, s.name("group"), topic, subscribed_topic_names=None, subscribed_topic_regex=s.name("a."))
    s.observe("whole name", comparable(member.settle(2).assigned))
    for regex in "[", "(a)\\1", "(?=a)a", "a*+", "(?i)\\pL+!", "(?P<name>x{2,3})":
        s.check(f"regex {regex}", Consumer(s, s.name(regex), topic).request(subscribed_topic_regex=regex), view=comparable)


@scenario(API, since=1)
def conversion(s):
    topic, group = create_topic(s), s.name("group")
    stable_member(s, group)
    s.check("classic group with members", Consumer(s, group, topic).request(), view=comparable)
    group = s.name("empty")
    stable_member(s, group).leave()
    member = Consumer(s, group, topic)
    member.beat("empty classic group")
    member.beat(member_epoch=LEAVE)
    s.observe("classic member in an empty group", Member(s, group).join())


@scenario(API, since=1)
def other_requests(s):
    topic, group = create_topic(s, partitions=4), s.name("group")
    a, b, first_epoch = pair(s, group, topic)
    own, foreign, member_id = a.partitions()[0], b.partitions()[0], a.identity["member_id"]
    for label, member, epoch, partition in (
            ("current epoch", member_id, a.epoch, own), ("current epoch and foreign partition", member_id, a.epoch, foreign),
            ("earlier epoch", member_id, first_epoch, own), ("earlier epoch and foreign partition", member_id, first_epoch, foreign),
            ("future epoch", member_id, a.epoch + 10, own), ("unknown member", "unknown", a.epoch, own), ("no member", "", -1, own)):
        request = commit_request(group, topic, {"partition_index": partition, "committed_offset": 1}, member_id=member,
                                 generation_id_or_member_epoch=epoch)
        s.observe(f"commit with {label}", {"error_code": s.call("OffsetCommit", request)["topics"][0]["partitions"][0]["error_code"]})
        if partition == own:
            request = {"groups": [{"group_id": group, "member_id": member or None, "member_epoch": epoch, "topics": []}]}
            s.observe(f"offset fetch with {label}", s.call("OffsetFetch", request))
    for filters in {}, {"types_filter": ["consumer"]}, {"types_filter": ["classic"]}, {"states_filter": ["stable"]}:
        s.observe(f"list {filters}", [g for g in s.call("ListGroups", filters)["groups"] if g["group_id"] == group])
    s.observe("DescribeGroups", {"state": describe_group(s, group)["group_state"]})
    s.observe("delete the group", s.call("DeleteGroups", {"groups_names": [group]}))
    s.observe("delete an offset", s.call("OffsetDelete", {
        "group_id": group, "topics": [{"name": topic.name, "partitions": [{"partition_index": 0}]}]}))
    s.observe("remove members", s.call("LeaveGroup", {"group_id": group, "members": [
        {"member_id": member_id}, {"member_id": "unknown"}, {"member_id": b.identity["member_id"]}]}))
    s.observe("delete the empty group", s.call("DeleteGroups", {"groups_names": [group]}))


@scenario("ConsumerGroupDescribe")
def describe(s):
    def check(label, group, **fields):
        s.check(label, {"group_ids": [group], **fields}, view=comparable)

    topic, group = create_topic(s, partitions=4), s.name("group")
    a = Consumer(s, group, topic, server_assignor="range").settle(4)
    check("stable", group, include_authorized_operations=True)
    b = Consumer(s, group, topic, "b", instance_id="till", rack_id="east")
    b.beat()
    a.beat()
    check("reconciling", group)
    a.beat(topic_partitions=a.assigned)
    b.settle(2).beat(member_epoch=STEP_AWAY, instance_id="till")
    check("stopped static member", group)
    group = s.name("empty")
    Consumer(s, group, topic).settle(4).beat(member_epoch=LEAVE)
    check("empty", group)
    stable_member(s, s.name("classic"))
    check("classic group", s.name("classic"))
    commit(s, s.name("offsets"), topic, 1)
    check("offsets only", s.name("offsets"))
    check("unknown group", s.name("unknown"))
    check("empty group id", "")
    s.check("no groups", {"group_ids": []})
