"""The checks of server-sent events, cancellation, idempotency keys and quotas. test_faults.py repeats them under Valgrind."""
import json
import re
import socket

from support.http_api import Client, Stream, fill_topic, values
from support.wait import wait_until


def metric(api, name):
    return float(re.search(f"^{re.escape(name)} (.*)", api.send("GET", "/metrics")[2].decode(), re.M)[1])


def positions(records):
    return sorted((record["partition"], record["offset"]) for record in records)


def check_start_and_resumption(c, nodes):
    api = nodes[0]
    fill_topic(api, "t")
    records, last_id = [], None
    for node in nodes * 2:
        with Stream(node, "t", "from=start", last_id) as stream:
            records += stream.take(1)
            last_id = stream.id
    assert positions(records) == [(0, 0), (1, 0), (1, 1), (2, 0), (2, 1), (2, 2)]
    for query in ("partition=2&offset=2", f"time_ms={max(record['timestamp_ms'] for record in records)}"):
        with Stream(api, "t", query) as stream:
            assert positions(stream.take(1)) == [(2, 2)]
    for query, status in [("from=middle", 400), ("offset=0", 400), ("partition=0&offset=9", 400), ("partition=3", 404)]:
        api("GET", "/topics/t/events?" + query, status=status)
    for bad_id, status in [("x", 400), (last_id + ",0:-1", 400), (last_id + ",999:0", 404)]:
        api("GET", "/topics/t/events", status=status, headers={"Last-Event-ID": bad_id})
    with Stream(api, "t") as stream:
        api("PATCH", "/topics/t", {"partitions": 4})
        for partition in (3, 1):
            api("POST", "/topics/t/records", {"partition": partition, "value": "a\n\nb"})
        assert positions(stream.take(2)) == [(1, 2), (3, 0)]
        api("DELETE", "/topics/t")
        assert stream.next_data("problem")["code"] == "unknown_topic" and not stream.next_event()
    fill_topic(api, "t")
    assert "has been deleted" in str(api("GET", "/topics/t/events", status=404, headers={"Last-Event-ID": last_id}))


def check_slow_reader_is_not_read_ahead_of(c, nodes):
    api, count, sent = nodes[0], 400, [metric(nodes[0], "flotilla_http_api_events_total")]
    api("POST", "/topics", {"name": "big", "partitions": 1, "replicas": 1})
    c.tool("produce", "big", "--compression", "zstd", input=("v" * 50000 + "\n") * count)
    with Stream(api, "big", "from=start") as stream:
        wait_until(lambda: sent.append(metric(api, "flotilla_http_api_events_total")) or sent[0] < sent[-1] == sent[-4:][0])
        assert sent[-1] - sent[0] < count
        assert [record["offset"] for record in stream.take(count)] == list(range(count))


def check_hangup_ends_a_wait(c, nodes):
    """The abandoned waits must end before that of the witness, which is shorter."""
    nodes[0]("POST", "/topics", {"name": "quiet", "partitions": 1})
    nodes[0]("PUT", "/queues/quiet")
    connections = []
    for api in nodes:
        api("GET", "/topics/quiet/partitions/0/records")
        for request in [("GET", "/v1/topics/quiet/partitions/0/records?wait_ms=10000"), ("POST", "/v1/queues/quiet/receive", b'{"wait_ms": 10000}')]:
            connections.append(api.connect())
            connections[-1].request(*request)
    witness = nodes[0].connect()
    witness.request("GET", "/v1/topics/quiet/partitions/0/records?wait_ms=8000")
    for connection in connections:
        connection.sock.shutdown(socket.SHUT_WR)
    for connection in connections:
        assert connection.sock.recv(12) in (b"HTTP/1.1 200", b"")  # The node may drop the response.
    nodes[0]("POST", "/topics/quiet/records", {"value": "late"})
    assert values(json.load(witness.getresponse())["records"]) == ["late"]


def check_quota_is_charged_on_the_leader(c, nodes):
    leaders = [p["leader"] for p in nodes[0]("GET", "/topics/t/partitions")["items"]]
    other = next(partition for partition, leader in enumerate(leaders) if leader != leaders[0])
    api = nodes[leaders[other] - 1]
    api("PATCH", "/quotas", {"default_user": True, "produce_bytes_per_s": 1000})
    wait_until(lambda: all(node("GET", "/quotas")["total"] == 1 for node in nodes))
    api("POST", "/topics/t/records", {"partition": 0, "value": "v" * 50000})  # Small enough for Valgrind.
    for node in nodes:
        assert "quota" in node("POST", "/topics/t/records", {"partition": 0}, 429)["detail"]
    api("POST", "/topics/t/records", {"partition": other})
    api("PATCH", "/quotas", {"default_user": True, "produce_bytes_per_s": 0})
    wait_until(lambda: all(node("GET", "/quotas")["total"] == 0 for node in nodes))


def check_key_and_stream_survive_their_leader(c, nodes):
    def append(api, key, **options):
        return api("POST", "/topics/safe/records", {"value": key, **options}, headers={"Idempotency-Key": key})

    nodes[0]("POST", "/topics", {"name": "safe", "partitions": 5})
    first = append(nodes[0], "a")
    assert not first["duplicate"]
    leader = nodes[0]("GET", "/topics/safe/partitions")["items"][first["partition"]]["leader"]
    survivor = leader % 3 + 1
    with Stream(nodes[survivor - 1], "safe", "from=start") as stream:
        c.local("kill", str(leader))
        for api in nodes[:leader - 1] + nodes[leader:]:
            wait_until(lambda: not api("GET", "/cluster")["nodes"][leader - 1]["alive"])
            assert append(api, "a") == {**first, "duplicate": True}
        append(api, "b", partition=first["partition"])
        assert values(stream.take(2)) == ["a", "b"]
        c.local("restart", str(leader))
        c.local("restart", str(survivor))
        wait_until(lambda: not stream.next_event())


def check_mistakes_are_explained(c, nodes):
    api = nodes[0]
    for path in ("/topics/t/records", "/queues/quiet/messages", "/queues/quiet/requests", "/exchanges/amq.topic/messages"):
        assert "empty" in api("POST", path, status=400)["detail"]
        assert "omit" in api("POST", path, {"value": None}, 400)["detail"]
    assert "0 and ends at 1" in api("GET", "/topics/quiet/partitions/0/records?offset=9", status=400)["detail"]


def check_all(c):
    nodes = [Client(address) for address in c.addresses]
    for check in (check_start_and_resumption, check_slow_reader_is_not_read_ahead_of, check_hangup_ends_a_wait, check_mistakes_are_explained,
                  check_quota_is_charged_on_the_leader, check_key_and_stream_survive_their_leader):
        print(" ", check.__name__, flush=True)
        check(c, nodes)
