"""Scenarios for FindCoordinator, JoinGroup, SyncGroup, Heartbeat, LeaveGroup and the group admin APIs."""
from differential.scenarios.common import INT32_MAX, commit, committed_offsets, create_topic, scenario
from differential.scenarios.members import UNUSUAL_GROUP_IDS, Member, begin_rebalance, describe_group, stable_member, subscription

TRANSACTION_KEY, SHARE_KEY = 1, 2


@scenario("FindCoordinator")
def find_coordinator(s):
    def request(*keys, **fields):
        return {"key": keys[0] if keys else "", "coordinator_keys": list(keys), **fields}

    s.check("one group", request("a"))
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        s.check(label, request(group_id(s)))
    if s.version >= 1:
        s.check("transactional id", request("t", key_type=TRANSACTION_KEY))
        s.check("empty transactional id", request("", key_type=TRANSACTION_KEY))
        s.check("share group key", request("a", key_type=SHARE_KEY))
        s.check("unknown key type", request("a", key_type=9))
    if s.version >= 4:
        s.check("two groups", request("a", "b"))
        s.check("two transactional ids", request("a", "b", key_type=TRANSACTION_KEY))
        s.check("group named twice", request("a", "a"))
        s.check("no groups", request())


@scenario("JoinGroup")
def join_values(s):
    def check(label, group=None, instance_id=None, **fields):
        s.observe(label, Member(s, s.name(label) if group is None else group, instance_id).join(**fields))

    def protocols(*names, metadata=b""):
        return [{"name": name, "metadata": metadata} for name in names]

    s.check("first request", Member(s, s.name("first")).join_request())
    check("valid", reason="r" * 1000)
    for timeout_ms in -1, 0, 5999, 6000, 1_800_000, 1_800_001:
        check(f"session timeout {timeout_ms}", session_timeout_ms=timeout_ms)
    check("longest rebalance timeout", rebalance_timeout_ms=INT32_MAX)
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        check(label, group_id(s))
    for label, client_id in {"null": None, "with a zero byte": "a\0b", "of 1000 bytes": "c" * 1000}.items():
        response = Member(s, s.name(label)).join(client_id=client_id)
        s.observe(f"client id {label}", {"error_code": response["error_code"]})
    check("unknown member id", member_id="unknown")
    check("empty protocol type", protocol_type="")
    check("protocol type of 256 bytes", protocol_type="p" * 256)
    check("no protocols", protocols=[])
    check("empty protocol name", protocols=protocols(""))
    check("33 protocols", protocols=protocols(*map(str, range(33))))
    check("subscription that cannot be decoded", protocols=protocols("range", metadata=b"\xff"))
    check("null subscription", protocols=protocols("range", metadata=None))
    if s.version >= 5:
        for label, instance_id in {"empty": "", "with unusual characters": " /\u00e9", "with a zero byte": "a\0b",
                                   "of 250 bytes": "i" * 250}.items():
            check(f"instance id {label}", instance_id=instance_id)


@scenario("JoinGroup")
def rebalance(s):
    group = s.name("group")
    leader = stable_member(s, group)
    s.observe("other protocol type", Member(s, group, protocol_type="connect").join())
    s.observe("no common protocol", Member(s, group).join(protocols=[{"name": "other"}]))
    s.check("unknown member id in a stable group", leader.join_request(member_id="unknown"))
    follower, finish_join = begin_rebalance(s, group)
    s.observe("leader of two", leader.join())
    s.observe("follower", finish_join())
    s.observe("follower repeats its request", follower.join())
    leader.sync_alone()
    s.observe("follower rejoins a stable group", follower.join())
    follower.leave()
    s.observe("after the follower left", leader.join())
    leader.sync_alone()
    s.observe("leader rejoins a stable group", leader.join())


@scenario("JoinGroup", since=5)
def static_membership(s):
    group = s.name("group")
    first = stable_member(s, group, instance_id="instance")
    second = Member(s, group, "instance")
    s.observe("static member restarts", second.join())
    s.check("replaced static member", first.join_request())
    s.check("member id with another instance id", second.join_request(group_instance_id="other"))
    owning = subscription(s, "orders", generation_id=1, owned_partitions=[{"topic": "orders", "partitions": [0]}])
    s.observe("static member restarts with other owned partitions", Member(s, group, "instance", owning).join())
    other = stable_member(s, s.name("other"), instance_id="instance")
    s.observe("static member restarts with other topics",
              Member(s, other.group, "instance", subscription(s, "payments")).join())


def check_wrong_identities(s, request):
    """Checks invalid member identities. `request(**overrides)` builds a static member's SyncGroup or
    Heartbeat."""
    s.check("wrong generation", request(generation_id=9))
    s.check("generation -1", request(generation_id=-1))
    s.check("wrong member id", request(member_id="other"))
    s.check("empty member id", request(member_id=""))
    s.check("wrong instance id", request(group_instance_id="other"))
    s.check("no instance id", request(group_instance_id=None))
    s.check("unknown group", request(group_id=s.name("unknown")))
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        s.check(label, request(group_id=group_id(s)))


@scenario("SyncGroup")
def sync_group(s):
    group = s.name("group")
    leader = Member(s, group, "instance")
    leader.join()
    s.check("wrong protocol type", leader.sync_request({leader.id: b"all"}, protocol_type="connect"))
    s.check("wrong protocol name", leader.sync_request({leader.id: b"all"}, protocol_name="other"))
    s.check("null protocol", leader.sync_request({leader.id: b"all"}, protocol_type=None, protocol_name=None))
    s.check("valid", leader.sync_request({leader.id: b"all", "unknown": b"none"}))
    s.check("repeated with another assignment", leader.sync_request({leader.id: b"other"}))
    check_wrong_identities(s, leader.sync_request)
    follower, finish_join = begin_rebalance(s, group)
    s.check("during a rebalance", leader.sync_request())
    leader.join()
    finish_join()
    finish_sync = follower.begin_sync({follower.id: b"ignored"})
    twice = [{"member_id": follower.id, "assignment": data} for data in (b"first", b"second")]
    s.check("leader without an assignment", leader.sync_request() | {"assignments": twice})
    s.observe("follower assigned twice", finish_sync())


@scenario("Heartbeat")
def heartbeat(s):
    member = Member(s, s.name("group"), "instance")
    member.join()
    s.check("before SyncGroup", member.identity())
    member.sync_alone()
    s.check("stable group", member.identity())
    check_wrong_identities(s, member.identity)
    other, finish_join = begin_rebalance(s, member.group)
    s.check("during a rebalance", member.identity())
    member.leave()
    finish_join()
    other.leave()
    s.check("empty group", other.identity())


@scenario("LeaveGroup")
def leave_group(s):
    def check(label, group, *members):
        s.check(label, {"group_id": group, "member_id": members[0].get("member_id", "") if members else "",
                        "members": list(members)})

    member = stable_member(s, s.name("group"))
    check("unknown member", member.group, {"member_id": "unknown"})
    check("no members", member.group)
    check("unknown group", s.name("unknown"), {"member_id": member.id})
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        check(label, group_id(s), {"member_id": member.id})
    check("valid", member.group, {"member_id": member.id, "reason": "r" * 1000})
    check("already left", member.group, {"member_id": member.id})
    s.observe("resulting group", describe_group(s, member.group))
    pending = s.call("JoinGroup", Member(s, member.group).join_request())["member_id"]
    check("member that has only an id", member.group, {"member_id": pending})
    if s.version >= 3:
        static = stable_member(s, s.name("static"), instance_id="instance")
        check("wrong member id for the instance", static.group, {"member_id": "other", "group_instance_id": "instance"})
        check("unknown instance", static.group, {"member_id": static.id, "group_instance_id": "other"})
        check("instance named twice", static.group, *[{"group_instance_id": "instance"}] * 2)


def groups_in_every_state(s):
    """Returns the ids of new groups, by a description of their state."""
    groups = {state: s.name(state) for state in ("offsets only", "empty", "completing", "stable", "preparing")}
    commit(s, groups["offsets only"], create_topic(s), 1)
    stable_member(s, groups["empty"]).leave()
    Member(s, groups["completing"]).join()
    stable_member(s, groups["stable"], instance_id="instance")
    stable_member(s, groups["preparing"], protocol_type="connect")
    begin_rebalance(s, groups["preparing"], instance_id="second", protocol_type="connect")
    return groups


@scenario("DescribeGroups")
def describe_groups(s):
    groups = groups_in_every_state(s)
    for state, group in groups.items():
        s.check(state, {"groups": [group]})
    s.check("unknown group", {"groups": [s.name("unknown")]})
    s.check("authorized operations",
            {"groups": [groups["stable"], s.name("unknown")], "include_authorized_operations": True})
    s.check("group named twice", {"groups": [groups["empty"]] * 2})
    s.check("no groups", {"groups": []})
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        s.check(label, {"groups": [group_id(s)]})


@scenario("ListGroups")
def list_groups(s):
    def check(label, **filters):
        s.check(label, filters, view=lambda r: r | {"groups": [g for g in r["groups"] if s.prefix in g["group_id"]]})

    groups_in_every_state(s)
    check("all groups")
    for states in ["Stable"], ["empty", "PREPARINGREBALANCE"], [" Stable "], ["Dead"], ["other"], [""]:
        check(f"states {states}", states_filter=states)
    for types in ["classic"], ["Classic", "share"], ["consumer"], ["streams"], ["other"]:
        check(f"types {types}", types_filter=types)


@scenario("DeleteGroups")
def delete_groups(s):
    groups = groups_in_every_state(s)
    for state, group in groups.items():
        s.check(state, {"groups_names": [group]})
    s.observe("resulting offsets", committed_offsets(s, groups["offsets only"]))
    s.observe("resulting group", describe_group(s, groups["empty"]))
    s.check("already deleted", {"groups_names": [groups["empty"]]})
    s.check("group named twice", {"groups_names": [groups["stable"]] * 2})
    s.check("no groups", {"groups_names": []})
    s.check("10001 groups", {"groups_names": [s.name("unknown")] * 10_001})
    for label, group_id in UNUSUAL_GROUP_IDS.items():
        s.check(label, {"groups_names": [group_id(s)]})
