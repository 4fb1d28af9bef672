"""Scenarios for the requests of a transactional producer, and for the APIs that inspect and abort transactions."""
from differential.records import Record, batch
from differential.scenarios.common import INT32_MAX, Topic, committed_offsets, create_topic, fetch, produce, produce_request, scenario
from differential.scenarios.members import stable_member
from differential.scenarios.producers import LONG_TIMEOUT_MS, Producer, error_codes, in_every_state

# ---- every request in every state ----


def observe_error(s, label, producer, request):
    """Observes only the error and the resulting state, because offsets depend on the results of earlier checks."""
    outcome = producer.outcome(s.api, request)
    s.observe(label, {"error_code": max(error_codes(outcome), default=0), "state": outcome["state"],
                      "epoch": outcome["epoch"]})


@scenario("InitProducerId", since=3, oldest_and_newest=True)
def init_in_every_state(s):
    topic = create_topic(s)
    for protocol in 1, 2:
        for label, _, p in in_every_state(s, topic, [f"v{protocol}"], protocol):
            s.observe(label, p.outcome(s.api, p.identity(transaction_timeout_ms=LONG_TIMEOUT_MS)))


@scenario("AddPartitionsToTxn", oldest_and_newest=True)
def add_partitions_in_every_state(s):
    topic = create_topic(s, partitions=2)
    for label, _, p in in_every_state(s, topic):
        observe_error(s, label, p, p.add_request(topic, 1))


@scenario("AddOffsetsToTxn", oldest_and_newest=True)
def add_offsets_in_every_state(s):
    for label, _, p in in_every_state(s, create_topic(s)):
        observe_error(s, label, p, p.identity(group_id=s.name("group")))


@scenario("EndTxn", only=(1, 2, 5))
def end_in_every_state(s):
    for label, case, p in in_every_state(s, create_topic(s), ["commit", "abort"]):
        s.observe(label, p.outcome(s.api, p.identity(committed=case == "commit")))


@scenario("Produce", since=10)
def produce_in_every_state(s):
    topic = create_topic(s, partitions=2)
    for label, case, p in in_every_state(s, topic, ["same partition", "new partition"]):
        observe_error(s, label, p, p.produce_request(topic, partition=int(case == "new partition")))


@scenario("TxnOffsetCommit", only=(0, 3, 4, 5))
def commit_offsets_in_every_state(s):
    topic = create_topic(s)
    for label, _, p in in_every_state(s, topic):
        observe_error(s, label, p, p.offsets_request(s.name(label), topic, 1))


# ---- values ----

@scenario("InitProducerId")
def init_values(s):
    def check(label, name=None, timeout_ms=LONG_TIMEOUT_MS, **fields):
        s.check(label, {"transactional_id": name or s.name(label), "transaction_timeout_ms": timeout_ms, **fields})

    check("new transactional id")
    check("known transactional id", s.name("new transactional id"))
    for timeout_ms in 0, 1, 900_000, 900_001, INT32_MAX:
        check(f"transaction timeout {timeout_ms}", timeout_ms=timeout_ms)
    for size in 255, 1000, 32_000:
        check(f"transactional id of {size} bytes", s.name("t" * (size - len(s.prefix))))
    check("transactional id with a zero byte", s.name("a\0b"))
    check("unknown transactional id with a producer id", producer_id=5, producer_epoch=7)
    check("transactional, id without epoch", producer_id=5)
    topic, p = create_topic(s), Producer(s)
    p.write(topic)
    s.observe("open transaction", p.outcome(s.api, {"transactional_id": p.name, "transaction_timeout_ms": 1000}))
    s.observe("open transaction, last stable offset", fetch(s, topic)["last_stable_offset"])


@scenario("AddPartitionsToTxn")
def add_partitions_values(s):
    def check(label, target, *partitions, **overrides):
        response = p.call(s.api, p.add_request(target, *partitions, **overrides))
        results = [{"name": t["name"], "index": r["partition_index"], "error_code": r["partition_error_code"]}
                   for t in response["results_by_topic_v3_and_below"] for r in t["results_by_partition"]]
        s.observe(label, {"results": results, "transaction": p.describe()})

    topic, p = create_topic(s, partitions=3), Producer(s)
    check("unknown topic", Topic(s.name("unknown")), 0)
    check("one valid and one unknown partition", topic, 0, 3)
    check("negative partition", topic, -1)
    check("internal topic", Topic("__transaction_state"), 3)
    check("unknown transactional id", topic, 0, transactional_id=s.name("unknown"))
    check("empty transactional id", topic, 0, transactional_id="")
    check("no partitions", topic)
    check("one partition", topic, 0)
    check("one old and one new partition", topic, 0, 1)
    check("partition named twice", topic, 2, 2)
    check("wrong epoch", topic, 0, producer_epoch=9)


@scenario("AddOffsetsToTxn")
def add_offsets_values(s):
    p = Producer(s)
    s.check("unknown transactional id", p.identity(group_id="g", transactional_id=s.name("unknown")))
    s.check("empty transactional id", p.identity(group_id="g", transactional_id=""))
    s.check("wrong epoch", p.identity(group_id="g", producer_epoch=9))
    s.check("one group", p.identity(group_id=s.name("group")))
    s.check("same group", p.identity(group_id=s.name("group")))
    s.check("empty group id", p.identity(group_id=""))
    s.observe("resulting transaction", p.describe())


@scenario("EndTxn")
def end_values(s):
    topic, p = create_topic(s), Producer(s)
    s.check("unknown transactional id", p.identity(transactional_id=s.name("unknown")))
    s.check("empty transactional id", p.identity(transactional_id=""))
    s.check("wrong epoch", p.identity(producer_epoch=9))
    p.write(topic)
    s.call("DeleteTopics", {"topics": [{"name": topic.name}], "timeout_ms": LONG_TIMEOUT_MS})
    s.observe("deleted topic", p.outcome(s.api, p.identity(committed=True)))


@scenario("Produce", since=10)
def transactional_batches(s):
    def check(label, request):
        observe_error(s, label, p, request)

    topic, p = create_topic(s, partitions=2), Producer(s)
    p.add(topic)
    p.add(topic, 1)
    check("transactional, unknown id", p.produce_request(topic, transactional_id=s.name("unknown")))
    check("transactional, first batch with sequence 5", p.produce_request(topic, partition=1, sequence=5))
    p.write(topic)
    check("transactional, duplicate", p.produce_request(topic, sequence=0))
    check("transactional, gap", p.produce_request(topic, sequence=5))
    check("plain batch in a transaction", produce_request(topic, batch(producer=(p.id, p.epoch, 1))))
    p.end(True)
    p.add(topic)
    check("next transaction with sequence 7", p.produce_request(topic, sequence=7))
    check("next transaction", p.produce_request(topic))
    if p.protocol == 1:
        p.end(True)
        check("duplicate after the commit", p.produce_request(topic))


# ---- offsets ----

@scenario("TxnOffsetCommit")
def commit_offsets_values(s):
    def check(label, target=None, offset=5, group_id=None, **fields):
        s.observe(label, p.call(s.api, p.offsets_request(group if group_id is None else group_id, target or topic,
                                                         offset, **fields)))

    topic, group, p = create_topic(s), s.name("group"), Producer(s)
    for commits in False, True:
        p.add_group(group)
        check(f"one offset, commits={commits}")
        s.observe(f"pending offsets, commits={commits}", committed_offsets(s, group))
        p.end(commits)
        s.observe(f"resulting offsets, commits={commits}", committed_offsets(s, group))
    p.add_group(group)
    check("unknown topic", Topic(s.name("unknown")))
    check("unknown partition", partition=1)
    check("unknown transactional id", transactional_id=s.name("unknown"))
    check("empty group id", group_id="")
    check("metadata too large", topics=[{"name": topic.name, "partitions": [{"committed_metadata": "x" * 4097}]}])
    if s.version >= 3:
        check("unknown group with a generation", group_id=s.name("unknown"), generation_id=1, member_id="m")
    member = stable_member(s, group, instance_id="instance")
    check("group with members, no member id")
    if s.version >= 3:
        check("member", **member.identity())
        for field, value in ("generation_id", 9), ("generation_id", -1), ("member_id", "m"), ("group_instance_id", "i"):
            check(f"member with {field}={value}", **member.identity(**{field: value}))
        check("unknown member", generation_id=member.generation, member_id="m")


# ---- administration ----

def one_in_each_state(s, topic):
    """Returns producers whose transactions are empty, ongoing, committed and aborted."""
    producers = [Producer(s, name) for name in ("empty", "ongoing", "committed", "aborted")]
    for count, p in enumerate(producers[1:], 1):
        p.write(topic, [Record()] * count)
    producers[2].end(True)
    producers[3].end(False)
    return producers


@scenario("DescribeTransactions")
def describe_transactions(s):
    topic = create_topic(s, partitions=2)
    producers = one_in_each_state(s, topic)
    producers[1].write(topic, partition=1)
    producers[1].write_offset(s.name("group"), topic, 1)
    for p in producers:
        s.observe(p.name.removeprefix(s.prefix), p.describe())
    for label, names in {"unknown id": [s.name("unknown")], "empty id": [""], "no ids": [],
                         "id named twice": [producers[0].name] * 2}.items():
        s.check(label, {"transactional_ids": names})


@scenario("ListTransactions")
def list_transactions(s):
    def own(response):
        return response | {"transaction_states": [state for state in response["transaction_states"]
                                                  if state["transactional_id"].startswith(s.prefix)]}

    producers = one_in_each_state(s, create_topic(s))
    s.check("no filter", {}, view=own)
    for states in ["Ongoing"], ["Empty", "CompleteAbort"], ["ongoing"], ["Dead"], ["Other", "CompleteCommit"]:
        s.check(f"states {states}", {"state_filters": states}, view=own)
    s.check("producer ids", {"producer_id_filters": [producers[2].id, producers[1].id, -5]}, view=own)
    s.check("producer id and state", {"producer_id_filters": [producers[1].id], "state_filters": ["Empty"]}, view=own)
    s.check("longer than an hour", {"duration_filter": 3_600_000}, view=own)
    for name, pattern in ("whole id", ".*"), ("part of the id", "."), ("empty", ""), ("invalid", "("):
        s.check(f"pattern: {name}", {"transactional_id_pattern": pattern}, view=own)


@scenario("DescribeProducers")
def describe_producers(s):
    def without_times(response):
        for partition in (p for t in response["topics"] for p in t["partitions"]):
            for producer in partition["active_producers"]:
                producer["last_timestamp"] = producer["last_timestamp"] > 0
        return response

    def check(label, target, *partitions):
        s.check(label, {"topics": [{"name": target.name, "partition_indexes": list(partitions)}]}, view=without_times)

    topic = create_topic(s, partitions=4)
    check("no producers", topic, 0)
    one_in_each_state(s, topic)
    check("transactional producers", topic, 0)
    produce(s, topic, batch(producer=(s.call("InitProducerId", {"transactional_id": None})["producer_id"], 0, 0)), 1)
    check("idempotent producer", topic, 1)
    p = Producer(s, protocol=2)
    p.write(topic, partition=2)
    p.end(True)
    check("new epoch from a marker", topic, 2)
    check("unknown partition", topic, 3, 4)
    check("unknown topic", Topic(s.name("unknown")), 0)
    check("invalid topic name", Topic("a b"), 0)


@scenario("WriteTxnMarkers")
def write_markers(s):
    def check(label, partition=0, is_open=True, **fields):
        topic, p = create_topic(s, label.replace(" ", "-")), Producer(s, label)
        p.init()
        p.write(topic)
        if not is_open:
            p.end(True)
        marker = {"producer_id": p.id, "producer_epoch": p.epoch, "coordinator_epoch": INT32_MAX,
                  "topics": [{"name": topic.name, "partition_indexes": [partition]}], **fields}
        response = s.call(s.api, {"markers": [marker]})
        s.observe(label, response | {"last_stable_offset": fetch(s, topic)["last_stable_offset"]})

    check("abort")
    check("commit", transaction_result=True)
    check("previous epoch", producer_epoch=0)
    check("future epoch", producer_epoch=2)
    check("unknown producer", producer_id=1 << 40)
    check("no open transaction", is_open=False)
    check("unknown partition", partition=1)
    s.check("no markers", {})
