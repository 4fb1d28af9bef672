"""A member of a classic consumer group, for scenarios that need a group in a particular state."""
from differential.session import wait_until

SESSION_TIMEOUT_MS = 120_000  # No member expires during a scenario, however slow the machine is.
MEMBER_ID_REQUIRED = 79
UNUSUAL_GROUP_IDS = {"empty group id": lambda s: "",
                     "group id of 255 bytes": lambda s: s.name("g" * (255 - len(s.prefix))),
                     "group id of 256 bytes": lambda s: s.name("g" * (256 - len(s.prefix))),
                     "group id with a zero byte": lambda s: s.name("a\0b"),
                     "group id with unusual characters": lambda s: s.name(" /\u00e9\n\"")}


def _consumer_protocol(s, message, fields):
    return b"\0\3" + s.broker.schemas[message].encode(3, fields)  # The version comes first.


def subscription(s, *topics, **fields):
    return _consumer_protocol(s, "ConsumerProtocolSubscription", {"topics": list(topics), **fields})


def assignment(s, topic, *partitions):
    return _consumer_protocol(s, "ConsumerProtocolAssignment",
                              {"assigned_partitions": [{"topic": topic, "partitions": list(partitions)}]})


def describe_group(s, group):
    return s.call("DescribeGroups", {"groups": [group]}, version=5)["groups"][0]


class Member:
    """Each member has its own connection, because JoinGroup and SyncGroup block the requests behind them."""

    def __init__(self, s, group, instance_id=None, metadata=None, protocol_type="consumer"):
        self.s, self.group, self.instance_id, self.protocol_type = s, group, instance_id, protocol_type
        self.metadata = subscription(s, "orders") if metadata is None else metadata
        self.id, self.generation = "", -1
        self.connection = s.connect()

    def identity(self, **overrides):
        """Returns the fields that identify the member in Heartbeat and SyncGroup."""
        return {"group_id": self.group, "member_id": self.id, "group_instance_id": self.instance_id,
                "generation_id": self.generation, **overrides}

    def commit_identity(self, **overrides):
        return {"member_id": self.id, "group_instance_id": self.instance_id,
                "generation_id_or_member_epoch": self.generation, **overrides}

    def join_request(self, **overrides):
        return {"group_id": self.group, "member_id": self.id, "group_instance_id": self.instance_id,
                "session_timeout_ms": SESSION_TIMEOUT_MS, "rebalance_timeout_ms": SESSION_TIMEOUT_MS,
                "protocol_type": self.protocol_type, "protocols": [{"name": "range", "metadata": self.metadata}],
                **overrides}

    def begin_join(self, client_id="differential", **overrides):
        """Sends JoinGroup, after getting a member id if necessary. Returns a function that waits for the response."""
        def send():
            return self.s.send("JoinGroup", self.join_request(**overrides), connection=self.connection,
                               client_id=client_id)

        def finish():
            response = receive()
            if response and response["error_code"] == 0:
                self.id, self.generation = response["member_id"], response["generation_id"]
            return response

        receive = send()
        if not self.id and self.instance_id is None and self.s.version_of("JoinGroup") >= 4:
            first = receive()
            if first is None or first["error_code"] != MEMBER_ID_REQUIRED:
                return lambda: first
            self.id = first["member_id"]
            receive = send()
        return finish

    def join(self, **overrides):
        return self.begin_join(**overrides)()

    def sync_request(self, assignments=None, **overrides):
        """`assignments` maps member ids to bytes."""
        return self.identity(**{
            "protocol_type": self.protocol_type, "protocol_name": "range",
            "assignments": [{"member_id": id_, "assignment": data} for id_, data in (assignments or {}).items()],
            **overrides})

    def begin_sync(self, assignments=None):
        return self.s.send("SyncGroup", self.sync_request(assignments), connection=self.connection)

    def sync_alone(self):
        return self.begin_sync({self.id: assignment(self.s, "orders", 0)})()

    def leave(self):
        self.s.call("LeaveGroup", {"group_id": self.group, "member_id": self.id}, version=0)


def stable_member(s, group, **options):
    """Returns the only member of a new group in the state Stable."""
    member = Member(s, group, **options)
    member.join()
    if member.sync_alone()["error_code"] != 0:
        raise RuntimeError("the group did not become stable")
    return member


def begin_rebalance(s, group, **options):
    """Adds a member to a stable group. Returns it and the function that waits for its JoinGroup response."""
    member = Member(s, group, **options)
    finish_join = member.begin_join()
    wait_until(lambda: describe_group(s, group)["group_state"] == "PreparingRebalance", "the group rebalances")
    return member, finish_join
