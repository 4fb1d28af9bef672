"""Scenarios for Produce and InitProducerId."""
import time

from differential.records import (CODECS, CONTROL, LOG_APPEND_TIME, TIMESTAMP_MS, TRANSACTIONAL, Record, batch, compress, decode_batches,
                                  encode_records)
from differential.scenarios.common import INT32_MAX, LATEST, Topic, create_topic, fetch, list_offset, produce_request, scenario

TWO_RECORDS = [Record(b"a"), Record(b"b", timestamp_delta=5)]
HOUR_MS = 3_600_000


def check_stored(s, label, topic, data):
    """Produces, and observes the response together with what consumers then read.

    Offsets are relative to the previous end of the log, so that one difference does not affect later checks.
    """
    end = list_offset(s, topic, LATEST)["offset"]
    response = s.call("Produce", produce_request(topic, data))
    if response is not None:
        result = response["responses"][0]["partition_responses"][0]
        response["stored"] = decode_batches(fetch(s, topic, end)["records"], end)
        if result["error_code"] == 0:
            result["base_offset"] -= end
    s.observe(label, response)


@scenario("Produce")
def produce_at_every_version(s):
    s.check("one batch", produce_request(create_topic(s), batch()))


@scenario("Produce", since=3)
def produce_requests(s):
    def check(label, target=None, data=batch(), **fields):
        s.check(label, produce_request(target or topic, data, **fields))

    topic = create_topic(s, partitions=2)
    check("acks=1", acks=1)
    s.send("Produce", produce_request(topic, batch(), acks=0))
    check("after acks=0")
    for acks in 2, -2:
        check(f"acks={acks}", acks=acks)
    for timeout_ms in 0, -1, INT32_MAX:
        check(f"timeout {timeout_ms}", acks=1, timeout_ms=timeout_ms)
    check("unknown partition", partition=2)
    check("negative partition", partition=-1)
    check("unknown topic", Topic(s.name("unknown")))
    check("invalid topic name", Topic("a b"))
    check("internal topic", Topic("__consumer_offsets"))
    check("empty transactional id", transactional_id="")
    check("transactional id with a plain batch", transactional_id="t")
    check("no partitions", topic_data=[{"name": topic.name}])
    check("one valid and one unknown partition",
          topic_data=[{"name": topic.name, "partition_data": [{"index": i, "records": batch()} for i in (1, 2)]}])
    s.observe("resulting records", fetch(s, topic))
    check("zstd", data=batch(codec="zstd"), partition=1)
    check("partition named twice",
          topic_data=[{"name": topic.name, "partition_data": [{"index": 0, "records": batch()}] * 2}])

    connection = s.connect()
    receive = s.send("Produce", produce_request(Topic(s.name("unknown")), batch(), acks=0), connection=connection)
    s.observe("error with acks=0", receive())


@scenario("Produce", since=7, oldest_and_newest=True)
def batch_validation(s):
    topic = create_topic(s)
    records = encode_records(TWO_RECORDS)
    for codec in CODECS:
        check_stored(s, f"codec {codec}", topic, batch(TWO_RECORDS, codec))
    for label, data in {
        "empty records": b"",
        "truncated header": batch()[:30],
        "truncated batch": batch()[:-1],
        "bytes after the batch": batch() + b"\0\0\0",
        "two batches": batch() + batch(),
        "wrong checksum": batch(crc=1),
        "magic 1": batch(magic=1),
        "magic 3": batch(magic=3),
        "unknown codec": batch(attributes=7),
        "non-zero base offset": batch(base_offset=77),
        "control batch": batch(attributes=CONTROL),
        "transactional batch": batch(attributes=TRANSACTIONAL, producer=(5, 0, 0)),
        "null key and value": batch([Record(None)]),
        "empty key and value": batch([Record(b"", b"")]),
        "headers": batch([Record(headers=[(b"k", b"v"), (b"k", None), (b"", b"")])]),
        "larger than max.message.bytes": batch([Record(bytes(1_100_000))]),
        "large only when decompressed": batch([Record(bytes(1_100_000))], "zstd"),
    }.items():
        check_stored(s, label, topic, data)
    for codec in "none", "gzip":
        for label, data in {
            "no records": batch([], codec),
            "record count too high": batch(TWO_RECORDS, codec, count=3, last_offset_delta=2),
            "record count too low": batch(TWO_RECORDS, codec, count=1, last_offset_delta=0),
            "negative record count": batch(TWO_RECORDS, codec, count=-1),
            "wrong last offset delta": batch(TWO_RECORDS, codec, last_offset_delta=5),
            "gap in the offset deltas": batch([Record(), Record(offset_delta=2)], codec),
            "truncated record": batch(TWO_RECORDS, codec, payload=compress(codec, records[:-2])),
            "garbage payload": batch(TWO_RECORDS, codec, payload=b"\xff" * 40),
            "null header key": batch([Record(headers=[(None, b"v")])], codec),
            "header key not UTF-8": batch([Record(headers=[(b"\xff", b"v")])], codec),
            "max timestamp -1": batch(TWO_RECORDS, codec, max_timestamp=-1),
            "max timestamp too high": batch(TWO_RECORDS, codec, max_timestamp=TIMESTAMP_MS + 99),
            "decreasing timestamps": batch([Record(), Record(timestamp_delta=-7)], codec),
            "timestamp -1": batch(codec=codec, timestamp=-1),
            "timestamp -5": batch(codec=codec, timestamp=-5),
            "log append time set by the producer": batch(codec=codec, attributes=LOG_APPEND_TIME),
        }.items():
            check_stored(s, f"{label} ({codec})", topic, data)
    two_hours_ahead = batch(timestamp=int(time.time() * 1000) + 2 * HOUR_MS)
    s.check("timestamp two hours ahead", produce_request(create_topic(s, "future"), two_hours_ahead))


@scenario("Produce", since=11)
def topic_settings(s):
    for number, (name, value) in enumerate([
            *(("compression.type", codec) for codec in ("uncompressed", "gzip", "snappy", "lz4", "zstd")),
            ("message.timestamp.type", "LogAppendTime"), ("message.timestamp.before.max.ms", str(HOUR_MS)),
            ("max.message.bytes", "70"), ("min.insync.replicas", "2")]):
        topic = create_topic(s, str(number), configs={name: value})
        for codec in "none", "gzip":
            check_stored(s, f"topic with {name}={value} ({codec})", topic, batch(TWO_RECORDS, codec))


@scenario("Produce", since=3, oldest_and_newest=True)
def idempotence(s):
    def check(label, epoch, sequence, count=1):
        data = batch([Record()] * count, producer=(producer_id, epoch, sequence))
        s.check(f"idempotent, {label}", produce_request(topic, data))

    topic = create_topic(s)
    producer_id = s.call("InitProducerId", {"transactional_id": None})["producer_id"]
    check("first batch", 0, 0, count=2)
    check("duplicate", 0, 0, count=2)
    check("duplicate with another record count", 0, 0)
    check("gap", 0, 3)
    check("negative sequence", 0, -1)
    for sequence in range(2, 8):
        check(f"sequence {sequence}", 0, sequence)
    check("duplicate of the fifth last batch", 0, 3)
    check("duplicate of the sixth last batch", 0, 2)
    check("new epoch with sequence 8", 1, 8)
    check("new epoch", 1, 0)
    check("old epoch", 0, 8)
    s.observe("idempotent, resulting records", fetch(s, topic))
    producer_id = s.call("InitProducerId", {"transactional_id": None})["producer_id"]
    check("unknown producer with sequence 5", 0, 5)


@scenario("InitProducerId")
def init_producer_id(s):
    first = s.check("valid", {"transactional_id": None})
    second = s.check("negative timeout", {"transactional_id": None, "transaction_timeout_ms": -1})
    s.observe("ids are distinct", first["producer_id"] != second["producer_id"])
    for label, (producer_id, epoch) in {"existing id": (first["producer_id"], 0), "id without epoch": (5, -1),
                                        "epoch without id": (-1, 0)}.items():
        s.check(label, {"transactional_id": None, "producer_id": producer_id, "producer_epoch": epoch})
    s.check("empty transactional id", {"transactional_id": "", "transaction_timeout_ms": 60_000})
    s.check("transactional id with an invalid timeout", {"transactional_id": s.name("t"), "transaction_timeout_ms": -1})
