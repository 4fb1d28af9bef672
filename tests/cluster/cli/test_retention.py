#!/usr/bin/env python3
"""test_retention.py BUILD_DIR [CASE...]: tests what groups, queues and imports report when retention is ahead of them."""
import json
import time
import urllib.request

from support.cases import run_cases
from support.cluster import cluster
from support.wait import wait_until

ONE = "--nodes", "1", "--node-option=--retention-check=200ms"


def aged(count, age_s):
    return "".join(json.dumps({"value": str(n), "timestamp": int((time.time() - age_s) * 1000)}) + "\n" for n in range(count))


def alerts(c):
    return {(a["code"], a.get("group", a.get("queue"))) for a in json.loads(c.tool_text("cluster", "alerts", "--json", status=None))["items"]}


def missed(c, group):
    return json.loads(c.tool("group", "describe", group, "--json"))["missed"]


def get(c, path, **headers):
    return urllib.request.urlopen(urllib.request.Request(c.environment["FLOTILLA_HTTP"] + path, headers=headers), timeout=30)


def test_readers_are_warned_and_then_told_when_records_expire():
    with cluster(*ONE) as c:
        c.tool("topic", "create", "t", "--partitions", "1", "--config", "retention.ms=1000s")
        c.tool("queue", "create", "loose", "--topic", "t", "--hold", "false")
        c.tool("produce", "t", "--from-json", input=aged(50, 850))
        c.tool("consume", "t", "--group", "slow", "--count", "20")
        c.tool("consume", "t", "--group", "current", "--exit-at-end")
        wait_until(lambda: alerts(c) == {("group_near_retention", "slow"), ("queue_near_retention", "loose")}, lambda: alerts(c))

        c.tool("topic", "alter", "t", "--config", "retention.ms=800s")
        wait_until(lambda: {("group_overtaken", "slow"), ("messages_lost", "loose")} <= alerts(c), lambda: alerts(c))
        assert (missed(c, "slow"), missed(c, "current")) == (30, 0)
        assert "has missed 30 records" in c.tool("group", "describe", "slow")
        assert "group slow missed 30 records" in c.tool("cluster", "events", "--type", "records_missed")
        assert 'flotilla_consumer_missed_records{group="slow",topic="t",partition="0"} 30' in get(c, "/metrics").read().decode()
        assert "missed records: partition=t/0 count=30" in c.tool_text("consume", "t", "--group", "slow", "--exit-at-end")
        assert c.tool_text("consume", "t", "--group", "slow", "--exit-at-end") == ""
        assert missed(c, "slow") == 30


def test_size_limit_warns_and_counts():
    with cluster(*ONE) as c:
        c.tool("topic", "create", "t", "--partitions", "1", "--config", "segment.bytes=1MiB", "--config", "retention.bytes=10MiB")
        c.tool("group", "reset", "slow", "--topic", "t", "--to", "end")
        c.tool("produce", "t", input=("x" * 10000 + "\n") * 1000)
        wait_until(lambda: alerts(c) == {("group_near_retention", "slow")}, lambda: alerts(c))
        c.tool("produce", "t", input=("x" * 10000 + "\n") * 500)
        wait_until(lambda: ("group_overtaken", "slow") in alerts(c))
        read = len(c.tool("consume", "t", "--group", "slow", "--exit-at-end").split())
        wait_until(lambda: read + missed(c, "slow") == 1500, lambda: (read, missed(c, "slow")))


def test_pipe_and_event_stream_report_a_trim():
    with cluster(*ONE) as c:
        for topic in "t", "out":
            c.tool("topic", "create", topic, "--partitions", "1")
        c.tool("group", "reset", "pipe.p", "--topic", "t", "--to", "end")
        c.tool("produce", "t", *"abcdefghij")
        c.tool("topic", "trim", "t", "--before", "7", "--yes")
        with open(path := f"{c.directory}/p.yaml", "w") as plan:
            json.dump({"name": "p", "from": {"topic": "t"}, "to": {"topic": "out"}}, plan)
        assert "count=7" in c.tool_text("pipe", "-f", path, "--exit-at-end")
        wait_until(lambda: missed(c, "pipe.p") == 7)
        with get(c, "/v1/topics/t/events?partition=0&offset=2") as stream:
            next(line for line in stream if line == b"event: missed\n")
            assert json.loads(stream.readline().removeprefix(b"data: ")) == {"count": 5}


def test_import_of_expired_records_fails_and_names_the_retention():
    with cluster(*ONE) as c:
        c.tool("topic", "create", "t", "--config", "retention.ms=1h")
        text = c.tool_text("produce", "t", "--from-json", input=aged(1, 60) + aged(2, 7200), status=1)
        assert "line 2" in text and "retention.ms=3600000" in text, text
        assert c.tool("consume", "t", "--exit-at-end") == "0\n"
        assert "retention.ms=604800000" in c.tool_text("produce", "new", "--create", "--from-json", input=aged(1, 10**6), status=1)
        for number, setting in enumerate(["retention.ms=-1", "message.timestamp.type=LogAppendTime"]):
            c.tool("topic", "create", f"kept{number}", "--config", setting)
            c.tool("produce", f"kept{number}", "--from-json", input=aged(1, 10**6))


if __name__ == "__main__":
    run_cases(globals())
