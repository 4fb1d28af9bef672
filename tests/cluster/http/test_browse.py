#!/usr/bin/env python3
"""test_browse.py BUILD_DIR [CASE...]: tests the HTTP API's searches, figures, dead-letter summaries and flows."""
import json
import ssl
import time

from support.cases import run_cases
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client, pages, values
from support.wait import wait_until


def figures(api, kind, name):
    return {item["name"]: item for item in api("GET", f"/{kind}?figures=true&search={name}")["items"]}.get(name, {})


def check_search_merges_partitions(c, api):
    for topic, partitions in (("few", 3), ("many", 40)):
        api("POST", "/topics", {"name": topic, "partitions": partitions, "replicas": 1})
        # The order of the result is that of the timestamps, so they must not depend on a clock's resolution.
        start_ms = int(time.time() * 1000) - 45
        records = [{"key": f"k{n % 4}", "value": json.dumps({"n": n}), "partition": n * n % partitions, "timestamp": start_ms + n} for n in range(45)]
        for part in (records[:8], records[8:]):  # The oldest unread record of check_lag must begin a batch.
            c.tool("produce", topic, "--from-json", input="\n".join(map(json.dumps, part)))

        def search(path="records", **query):
            return [json.loads(value)["n"] for value in values(pages(api, f"/topics/{topic}/{path}", "records", **query))]

        first = api("GET", f"/topics/{topic}/records")
        assert first["scanned"] == 45
        assert search(limit=7) == search("search", limit=1) == list(range(44, -1, -1)), first
        assert search(limit=7, order="oldest") == list(range(45))
        assert search(limit=2, key="k1", filter="body.n < 20") == [17, 13, 9, 5, 1]
        time_ms = first["records"][44 - 20]["timestamp_ms"]
        assert search(time_ms=time_ms, limit=9) == list(range(20, -1, -1))
        assert search(time_ms=time_ms, order="oldest") == list(range(20, 45))
        in_first = [n for n in range(45) if n * n % partitions == 0]
        assert search(partition=0, offset=1) == in_first[1::-1]
        assert search(partition=0, offset=1, order="oldest") == in_first[1:]
    cursor = api("GET", "/topics/few/records?limit=1")["cursor"]
    for query in ("order=up", "filter=a%3D", "cursor=x", "offset=1&time_ms=1", f"order=oldest&cursor={cursor}"):
        api("GET", "/topics/few/records?" + query, status=400)
    api("GET", "/topics/few/records?partition=3", status=404)


def check_search_of_mixed_sizes_finds_each_record_once(c, api):
    api("POST", "/topics", {"name": "mixed", "partitions": 1, "replicas": 1})
    count = 0
    for records, size, codec in ((1500, 1, "none"), (12, 300000, "none"), (40, 200000, "zstd"), (1500, 1, "lz4")):
        c.tool("produce", "mixed", "--compression", codec, input=("x" * size + "\n") * records)
        count += records
    api("POST", "/topics/mixed/trim", {"offset": 10})
    for order, sign in (("oldest", 1), ("newest", -1)):
        found = pages(api, "/topics/mixed/records", "records", order=order, limit=700, filter="offset NOT BETWEEN 1504 AND 1548")
        assert [r["offset"] for r in found] == [n for n in range(10, count) if not 1504 <= n <= 1548][::sign]
    topic = figures(api, "topics", "mixed")
    assert (topic["records"], topic["end_offsets"]) == (count - 10, count) and topic["size_bytes"] > 3600000
    assert [t["name"] for t in api("GET", "/topics?search=IXE")["items"]] == ["mixed"]


def check_search_ignores_markers_and_disordered_times(c, api):
    api("POST", "/topics", {"name": "odd", "partitions": 3, "replicas": 1, "settings": {"retention.ms": "-1"}})
    for first in (0, 50):
        lines = [json.dumps({"key": str(n), "value": "v", "timestamp": 1700000000000 + n * 37 % 11}) for n in range(first, first + 50)]
        c.tool("produce", "odd", "--from-json", "--transactional-id", "t", input="\n".join(lines))
    wait_until(lambda: len(api("GET", "/topics/odd/records")["records"]) == 100)
    for order in ("oldest", "newest"):
        found = pages(api, "/topics/odd/records", "records", order=order, limit=3)
        assert sorted((int(r["key"]), r["timestamp_ms"] % 100) for r in found) == [(n, n * 37 % 11) for n in range(100)]


def check_lag(c, api):
    api("POST", "/groups/behind/reset", {"topic": "few", "offset": 5})
    api("POST", "/groups/current/reset", {"topic": "few", "to": "end"})
    oldest_ms = api("GET", "/topics/few/records?order=oldest&offset=5&limit=1")["records"][0]["timestamp_ms"]
    before_ms = int(time.time() * 1000)
    listed, group = figures(api, "groups", "behind"), api("GET", "/groups/behind")
    for result in (listed, group):
        assert (result["lag"], result["topics"]) == (35, ["few"])
        assert before_ms - 1 <= oldest_ms + result["lag_ms"] <= time.time() * 1000 + 1
    assert [p["lag_ms"] > 0 for p in group["partitions"]] == [True, True, False]
    assert [(g["lag"], g["lag_ms"]) for g in api("GET", "/groups?figures=true&search=urr")["items"]] == [(0, 0)]


def check_dead_letters(c, api):
    errors = ["it's 100%"] * 3 + ["é_'%!" * 150 + "a", "é_'%!" * 150 + "b", None, "it's"]
    api("PUT", "/queues/work")
    wait_until(lambda: figures(api, "queues", "work").get("dead_letters") == 0)
    for number, error in enumerate(errors):
        api("POST", "/queues/work/messages", {"value": str(number)})
        message = api("POST", "/queues/work/receive", {"wait_ms": 10000})["messages"][0]
        api("POST", "/queues/work/settle", {"receipt": message["receipt"], "outcome": "dead", **({"error": error} if error else {})})
    wait_until(lambda: api("GET", "/queues/work").get("dead_letters") == 7)
    assert figures(api, "queues", "work")["published"] == 7
    assert api("GET", "/queues?search=dead")["items"][0]["dead_letters_of"] == ["work"]
    groups = pages(api, "/queues/work.dead/dead-letters", "groups")
    assert [(g["queue"], g["reason"], g["count"]) for g in groups] == [("work", "rejected", n) for n in (3, 2, 1, 1)]
    for group in groups:
        times = [m["timestamp_ms"] for m in pages(api, "/queues/work.dead/messages", "messages", filter=group["filter"])]
        assert (len(times), min(times), max(times)) == (group["count"], group["oldest_ms"], group["newest_ms"])
    letters = {m["value"]: {"partition": m["partition"], "offset": m["offset"]} for m in pages(api, "/queues/work.dead/messages", "messages")}
    assert api("POST", "/queues/work.dead/discard", {"messages": []}) == {"count": 0}
    assert api("POST", "/queues/work.dead/discard", {"messages": [letters["0"], letters["0"], {"partition": 0, "offset": 99}]}) == {"count": 1}
    assert api.redrive("/queues/work.dead", {"to": "work", "messages": [letters["4"], letters["2"]]})["moved"] == 2
    wait_until(lambda: sorted(values(pages(api, "/queues/work/messages", "messages"))) == ["2", "4"])
    assert sum(g["count"] for g in pages(api, "/queues/work.dead/dead-letters", "groups")) == 4


def check_queue_browses_newest_first(c, api):
    for topic, selector in (("few", "key <> 'k1'"), ("mixed", "offset < 20 OR offset BETWEEN 1495 AND 1505 OR offset > 3040")):
        api("PUT", f"/queues/on-{topic}", {"settings": {"topic": topic, "start": "earliest", "filter": selector}})
        assert api("GET", f"/queues/on-{topic}")["topic"] == topic
        stored, oldest, newest = ([(m["partition"], m["offset"]) for m in pages(api, f"/queues/on-{topic}/messages", "messages", order=order, limit=7)]
                                  for order in ("partition", "oldest", "newest"))
        assert len(stored) > 30 and stored == sorted(stored) == sorted(oldest, key=lambda m: m[0]) == sorted(newest[::-1], key=lambda m: m[0])


def edges(api):
    return {(e["kind"], e["from"], e["to"], e["label"][:6]) for e in api("GET", "/flows")["edges"]}


def check_flows(c, api):
    api("PUT", "/exchanges/shop", {"type": "topic", "alternate": "amq.fanout"})
    api("POST", "/exchanges/shop/bind", {"destination": "work", "routing_key": "a.#"})
    assert [e["name"] for e in api("GET", "/exchanges?search=sho")["items"]] == ["shop"]
    assert edges(api) == {
        ("binding", "shop", "work", "a.#"), ("alternate", "shop", "amq.fanout", ""), ("dead_letter", "work", "work.dead", ""),
        ("attached", "few", "on-few", "key <>"), ("attached", "mixed", "on-mixed", "offset"),
        ("group", "few", "behind", ""), ("group", "few", "current", "")}


def check_missing_leader_omits_only_its_figures(c, api):
    api("POST", "/topics", {"name": "safe", "partitions": 3})
    wait_until(lambda: figures(api, "topics", "safe")["under_replicated"] == 0)
    lost = [p["partition"] for p in api("GET", "/topics/few/partitions")["items"] if p["leader"] == 3]
    records = api("GET", "/topics/few/records")["records"]
    c.local("kill", "3")
    wait_until(lambda: [figures(api, "topics", "safe").get(name) for name in ("records", "under_replicated")] == [0, 3])
    topic = figures(api, "topics", "few")
    assert topic["leaderless"] == len(lost) > 0 and "records" not in topic
    page = api("GET", "/topics/few/records")
    assert [p["partition"] for p in page["skipped"]] == lost
    assert page["records"] == [r for r in records if r["partition"] not in lost]
    wait_until(lambda: "ready" in figures(api, "queues", "work") and "topics" in figures(api, "groups", "behind"))
    assert "ready" not in figures(api, "queues", "on-few") and "lag" not in figures(api, "groups", "behind")
    c.local("kill", "2")
    wait_until(lambda: api("GET", "/groups?figures=true").get("incomplete"))


def test_open_cluster():
    with cluster(STABLE_LEADERS) as c:
        api = Client(c.addresses[0])
        for check in (check_search_merges_partitions, check_search_of_mixed_sizes_finds_each_record_once,
                      check_search_ignores_markers_and_disordered_times, check_lag, check_dead_letters,
                      check_queue_browses_newest_first, check_flows, check_missing_leader_omits_only_its_figures):
            print(" ", check.__name__, flush=True)
            check(c, api)


def test_figures_and_flows_hide_what_the_user_may_not_describe():
    with cluster("--secure", "--nodes", "1") as c:
        tls = ssl.create_default_context(cafile=c.environment["FLOTILLA_CA_FILE"])
        with open(c.environment["FLOTILLA_PASSWORD_FILE"]) as file:
            admin = Client(c.addresses[0], tls, "admin:" + file.read().strip())
        for topic in ("open", "secret"):
            admin("POST", "/topics", {"name": topic, "partitions": 1})
            admin("POST", f"/topics/{topic}/records", {})
            for group in ("open", "secret"):
                admin("POST", f"/groups/{group}/reset", {"topic": topic, "to": "start"})
        admin("PUT", "/queues/open")
        admin("PUT", "/queues/secret", {"settings": {"topic": "open", "dead-letter-queue": "open"}})
        admin("POST", "/users", {"name": "ann", "password": "correct-horse"})
        for kind in ("topic", "group", "queue"):
            c.tool("acl", "grant", "ann", "--" + kind, "open", "--operation", "describe")
        ann = Client(c.addresses[0], tls, "ann:correct-horse")
        assert len(edges(admin)) == 6 and edges(ann) == {("group", "open", "open", "")}
        for kind in ("topics", "groups", "queues"):
            assert figures(ann, kind, "open") and "secret" not in json.dumps(ann("GET", f"/{kind}?figures=true"))
        assert figures(ann, "groups", "open")["lag"] == 1 and "dead_letters" not in figures(ann, "queues", "open")
        for path in ("/topics/open/records", "/queues/open/dead-letters"):
            ann("GET", path, status=403)
        ann("POST", "/groups/open/reset", {"to": "end", "dry_run": True}, 403)


def test_queue_order():
    with cluster("--nodes", "1") as c:
        api = Client(c.addresses[0])
        api("POST", "/topics", {"name": "t", "partitions": 5})
        api("PUT", "/queues/q", {"settings": {"topic": "t"}})
        start_ms = int(time.time() * 1000) - 60000

        def produce(numbers, partition_of, time_of=lambda n: n):
            for partition in {partition_of(n) for n in numbers}:
                records = [{"key": str(n), "value": "x" * (400000 if n % 40 == 7 else 1), "timestamp": start_ms + time_of(n)}
                           for n in numbers if partition_of(n) == partition]
                c.tool("produce", "t", "--from-json", "-p", str(partition), input="".join(json.dumps(r) + "\n" for r in records))

        def listed(queue="q", **query):
            return [int(m["key"]) for m in pages(api, f"/queues/{queue}/messages", "messages", **query)]

        produce(range(200), lambda n: (0, 3, 1, 3, 3, 0, 4)[n % 7] if n < 150 else 1)  # Partition 2 stays empty.
        for order, sign in (("oldest", 1), ("newest", -1)):
            for limit in (1, 7, 1000):
                assert listed(order=order, limit=limit) == list(range(200))[::sign], (order, limit)
            assert listed(order=order, limit=2, search="19") == [19, 119, *range(190, 200)][::sign]
            assert listed(order=order, limit=1, filter="key IN ('3', '77', '160')") == [3, 77, 160][::sign]
        assert [int(m["key"]) for m in json.loads(c.tool("queue", "peek", "q", "--count", "5", "--json"))["messages"]] == list(range(5))
        cursor = api("GET", "/queues/q/messages?order=newest&limit=1")["cursor"]
        api("GET", f"/queues/q/messages?order=oldest&cursor={cursor}", status=400)

        # Wrong clocks change only the order, and a list does not follow the messages that arrive after its first page.
        produce(range(200, 260), lambda n: n % 5, lambda n: n * 37 % 11)
        for order in ("oldest", "newest"):
            assert sorted(listed(order=order, limit=3)) == list(range(260))
        first = api("GET", "/queues/q/messages?limit=3")
        produce([260], lambda n: 2)
        assert sorted([int(m["key"]) for m in first["messages"]] + listed(cursor=first["cursor"])) == list(range(260))

        # A message that is moved to an attached queue lies in its inbox.
        api("PUT", "/queues/other")
        api("POST", "/queues/other/messages", {"key": "261", "value": "x"})
        assert api.redrive("/queues/other", {"to": "q"})["moved"] == 1
        wait_until(lambda: listed(order="newest", limit=50)[0] == 261)
        assert sorted(listed(limit=50)) == list(range(262))


if __name__ == "__main__":
    run_cases(globals())
