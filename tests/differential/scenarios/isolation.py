"""Scenarios for what consumers see of open, committed and aborted transactions."""
from differential.records import TIMESTAMP_MS, Record, batch, decode_batches
from differential.scenarios.common import (EARLIEST, INT64_MAX, LATEST, commit, create_topic, fetch, fetch_partition, fetch_request,
                                           list_offsets_request, produce, scenario)
from differential.scenarios.producers import Producer

ISOLATION_LEVELS = {"read_uncommitted": 0, "read_committed": 1}
MAX_TIMESTAMP = -3


def interleaved_transactions(s):
    """Returns a topic with these offsets, and the producer whose transaction is open.

        0 a   1 b   2 plain   3 a   4 abort of a   5 commit of b   6 a   7 abort of a   8 open   9 plain

    The timestamp of a record is TIMESTAMP_MS plus its offset. A marker has the current time.
    """
    # Kafka would start a segment at the first marker, which is years newer, and reads only one segment per fetch.
    topic = create_topic(s, configs={"segment.ms": str(INT64_MAX)})
    a, b, last = Producer(s, "a", 1), Producer(s, "b", 2), Producer(s, "open", 1)
    a.write(topic, timestamp=TIMESTAMP_MS)
    b.write(topic, timestamp=TIMESTAMP_MS + 1)
    produce(s, topic, batch(timestamp=TIMESTAMP_MS + 2))
    a.write(topic, timestamp=TIMESTAMP_MS + 3)
    a.end(False)
    b.end(True)
    a.write(topic, timestamp=TIMESTAMP_MS + 6)
    a.end(False)
    last.write(topic, timestamp=TIMESTAMP_MS + 8)
    produce(s, topic, batch(timestamp=TIMESTAMP_MS + 9))
    return topic, last


@scenario("Fetch", oldest_and_newest=True)
def fetch_transactions(s):
    def without_headers(response):
        for partition in response["responses"][0]["partitions"]:
            partition["batches"] = [{name: value for name, value in b.items() if name != "headers"}
                                    for b in decode_batches(partition.pop("records") or b"")]
        return response

    def check(label, offset, level=1, **fields):
        s.check(label, fetch_request(topic, fetch_partition(offset, **fields), isolation_level=level),
                view=without_headers)

    topic, last = interleaved_transactions(s)
    for name, level in ISOLATION_LEVELS.items():
        for offset in range(11):
            check(f"{name} from offset {offset}", offset, level)
    for offset in 0, 3, 4:
        check(f"read_committed, one batch at offset {offset}", offset, partition_max_bytes=1)
    s.check("headers of markers", fetch_request(topic, fetch_partition(4)))
    request = fetch_request(topic, fetch_partition(8), isolation_level=1, min_bytes=1, max_wait_ms=50_000)
    receive = s.send("Fetch", request, connection=s.connect())
    last.end(True)
    s.observe("a commit ends the wait", without_headers(receive()))
    topic = create_topic(s, "segments")
    p = Producer(s, "segments")
    p.write(topic)
    p.end(True)
    s.observe("a marker that is newer than segment.ms", {"batches": len(decode_batches(fetch(s, topic)["records"]))})


@scenario("ListOffsets", since=2)
def list_offsets_in_transactions(s):
    def without_marker_time(response):
        partition = response["topics"][0]["partitions"][0]
        if partition["timestamp"] > TIMESTAMP_MS + 1000:
            partition["timestamp"] = "of a marker"
        return response

    def check(label, timestamp):
        for name, level in ISOLATION_LEVELS.items():
            s.check(f"{name}, {label}", list_offsets_request(topic, {"timestamp": timestamp}, isolation_level=level),
                    view=without_marker_time)

    topic, _ = interleaved_transactions(s)
    check("earliest", EARLIEST)
    check("latest", LATEST)
    for offset in 0, 3, 6, 8, 10:
        check(f"time of offset {offset}", TIMESTAMP_MS + offset)
    topic = create_topic(s, "open")
    produce(s, topic, batch())
    Producer(s).write(topic, [Record(timestamp_delta=1)])
    check("time in an open transaction", TIMESTAMP_MS + 1)
    if s.version >= 7:
        check("largest timestamp in an open transaction", MAX_TIMESTAMP)


@scenario("OffsetFetch", since=7)
def stable_offsets(s):
    def check(label):
        for require_stable in False, True:
            for scope, topics in ("named", [{"name": topic.name, "partition_indexes": [0, 1, 2]}]), ("all", None):
                fields = {"group_id": group, "topics": topics}
                s.check(f"{label}, {scope}, require_stable={require_stable}",
                        fields | {"groups": [fields], "require_stable": require_stable})

    topic, group, p = create_topic(s, partitions=3), s.name("group"), Producer(s)
    commit(s, group, topic, 1, partition=0)
    commit(s, group, topic, 1, partition=1)
    p.write_offset(group, topic, 2, partition=1)
    p.write_offset(group, topic, 2, partition=2)
    check("pending offsets")
    p.end(False)
    check("aborted offsets")
    p.write_offset(group, topic, 3, partition=0)
    p.write_offset(group, topic, 3, partition=1)
    commit(s, group, topic, 4, partition=1)
    check("plain commit after a pending offset")
    p.end(True)
    check("committed offsets")
