"""Scenarios for Fetch, ListOffsets and OffsetForLeaderEpoch."""
from differential.records import TIMESTAMP_MS, Record, batch
from differential.scenarios.common import (INT32_MAX, INT64_MAX, LATEST, TIMEOUT_MS, Topic, create_topic, fetch_partition, fetch_request,
                                           leader_epoch, list_offsets_request, produce, produce_values, scenario)


@scenario("Fetch")
def fetch_requests(s):
    def check(label, *partitions, target=None, **fields):
        s.check(label, fetch_request(target or topic, *partitions, **fields))

    topic = create_topic(s, partitions=3)
    for partition in 0, 1:
        produce_values(s, topic, b"a" * 100, b"b", partition=partition)
        produce_values(s, topic, b"c" * 100, partition=partition)
    first, second, empty = (fetch_partition(partition=index) for index in range(3))
    check("three partitions", first, second, empty)
    for offset in -2, -1, 1, 2, 3, 4, INT64_MAX:
        check(f"offset {offset}", fetch_partition(offset))
    for size in -1, 0, 1, 200, 400:
        check(f"max bytes {size}", empty, first, second, max_bytes=size)
        check(f"partition max bytes {size}", *(p | {"partition_max_bytes": size} for p in (empty, first, second)))
    check("negative wait and min bytes", empty, max_wait_ms=-1, min_bytes=-1)
    check("min bytes not reached", first, max_wait_ms=10, min_bytes=INT32_MAX)
    check("error ends the wait", fetch_partition(4), max_wait_ms=INT32_MAX, min_bytes=1)
    for level in 1, 2:
        check(f"isolation level {level}", first, isolation_level=level)
    check("unknown partition", fetch_partition(partition=3), fetch_partition(partition=-1))
    check("unknown topic", first, target=Topic(s.name("unknown")))
    check("partition named twice", first, first)
    check("no partitions")
    check("empty topic list", topics=[])
    check("rack", first, rack_id="rack")
    check("debugging replica id", first, replica_id=-2)
    epoch = leader_epoch(s, topic)
    check("current leader epoch", fetch_partition(current_leader_epoch=epoch))
    check("future leader epoch", fetch_partition(current_leader_epoch=epoch + 1))
    check("last fetched epoch", fetch_partition(2, last_fetched_epoch=epoch))
    check("unknown session", first, session_id=12345, session_epoch=1)
    check("closing an unknown session", first, session_id=12345, session_epoch=-1)
    s.check("new session", fetch_request(topic, first, session_epoch=0),
            view=lambda r: r | {"session_id": "set" if r.get("session_id") else 0})

    receive = s.send("Fetch", fetch_request(topic, empty, max_wait_ms=TIMEOUT_MS, min_bytes=1), connection=s.connect())
    produce(s, topic, batch(codec="zstd"), partition=2)
    s.observe("waiting for a zstd batch", receive())


@scenario("Fetch", since=7)
def fetch_sessions(s):
    def check(label, epoch, *partitions, forget=(), **fields):
        request = fetch_request(topic, *partitions, session_id=session, session_epoch=epoch, **fields)
        if not partitions:
            request["topics"] = []
        if forget:
            request["forgotten_topics_data"] = [{"topic": topic.name, "topic_id": topic.id, "partitions": list(forget)}]
        return s.check(label, request, view=lambda r: r | {"session_id": "set" if r["session_id"] else 0})["session_id"]

    topic, session = create_topic(s, partitions=3), 0
    first, second, third = (fetch_partition(partition=index) for index in range(3))
    for partition in range(3):
        produce_values(s, topic, b"a", partition=partition)
    session = check("session, full", 0, first, second, max_bytes=1)
    for epoch in 1, 2:
        check(f"session, rotation {epoch}", epoch, max_bytes=1)
    check("session, at the end", 3, fetch_partition(1), fetch_partition(1, partition=1))
    check("session, repeated epoch", 3)
    produce_values(s, topic, b"b", partition=1)
    check("session, new record", 4)
    check("session, add and forget", 5, third, forget=[1])
    check("session, error", 6, fetch_partition(9, partition=2))
    check("session, error repeats", 7)
    check("session, error ends", 8, fetch_partition(1, partition=2))
    check("session, forget all", 9, forget=[0, 2])
    check("session, after forgetting all", 10)
    session = check("session, second", 0, first)
    check("session, close", -1, first)
    check("session, after closing", 1)
    session = 0
    check("session, epoch without id", 1, first)


@scenario("ListOffsets")
def list_offsets(s):
    def check(label, *partitions, target=None, **fields):
        s.check(label, list_offsets_request(target or topic, *partitions, **fields))

    topic = create_topic(s, partitions=2)
    for codec, deltas in ("none", (10, 30, 20)), ("gzip", (40, 60, 60, 50)), ("none", (5,)):
        produce(s, topic, batch([Record(timestamp_delta=delta) for delta in deltas], codec))
    for timestamp in -7, -6, -5, -4, -3, -2, -1, 0, INT64_MAX:
        check(f"timestamp {timestamp}", {"timestamp": timestamp})
        check(f"timestamp {timestamp}, empty partition", {"partition_index": 1, "timestamp": timestamp})
    for delta in 10, 20, 31, 50, 60, 61:
        check(f"first record at or after +{delta} ms", {"timestamp": TIMESTAMP_MS + delta})
    latest = {"timestamp": LATEST}
    for level in 1, 2:
        check(f"isolation level {level}", latest, isolation_level=level)
    check("debugging replica id", latest, replica_id=-2)
    check("replica id 0", latest, replica_id=0)
    check("unknown partition", latest | {"partition_index": 2}, latest | {"partition_index": -1})
    check("unknown topic", latest, target=Topic(s.name("unknown")))
    check("partition named twice", latest, latest)
    check("no partitions")
    check("empty topic list", topics=[])
    epoch = leader_epoch(s, topic)
    check("current leader epoch", latest | {"current_leader_epoch": epoch})
    check("future leader epoch", latest | {"current_leader_epoch": epoch + 1})


@scenario("OffsetForLeaderEpoch")
def offset_for_leader_epoch(s):
    def check(label, *partitions, name=None):
        s.check(label, {"replica_id": -1, "topics": [{"topic": name or topic.name, "partitions": list(partitions)}]})

    topic = create_topic(s)
    epoch = leader_epoch(s, topic)
    current = {"leader_epoch": epoch}
    check("empty partition", current)
    produce_values(s, topic, b"a", b"b")
    check("current epoch", current | {"current_leader_epoch": epoch})
    check("future epoch", {"leader_epoch": epoch + 1})
    check("undefined epoch", {"leader_epoch": -1})
    check("future current leader epoch", current | {"current_leader_epoch": epoch + 1})
    check("unknown partition", current | {"partition": 1}, current | {"partition": -1})
    check("unknown topic", current, name=s.name("unknown"))
    check("partition named twice", current, current)
    check("no partitions")
