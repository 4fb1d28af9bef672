#!/usr/bin/env python3
"""test_one_answer.py BUILD_DIR: asks the tool, HTTP, the metrics and the history the same questions, on a healthy
cluster, after a trim, with a leaderless partition and with a majority down. They must agree, and must show what is
unknown as unknown. They must also report each reader of readers.py. In this file, None stands for unknown."""
import contextlib
import json
import math
import os
import re
import time

from support.cases import run_cases
from support.client_libraries import load_clients
from support.cluster import STABLE_LEADERS, cluster
from support.http_api import Client
from support.install import TREE
from support.wait import retry

RATES = {"records_in_per_s", "records_out_per_s", "bytes_in_per_s", "bytes_out_per_s"}
FRONTENDS_WITHOUT_READERS = {"common", "management"}
BACKLOG_STATES = "ready", "in_flight", "delayed"


def soon(check, *arguments):
    """Repeats a check until it passes, because the metrics and the history are sampled."""
    return retry(lambda: check(*arguments), AssertionError, timeout_s=60, interval_s=0.5)


def same(*answers):
    assert all(answer == answers[0] for answer in answers), answers


def total(parts):
    parts = list(parts)
    return None if None in parts else sum(parts)


def comparable(value):
    """Replaces the durations and the responding node, which differ between two calls, but keeps whether they are present."""
    if isinstance(value, dict):
        varying = ("age_ms", "lag_ms", "uptime_ms") + (("node",) if "healthy" in value else ())
        return {name: name.endswith(varying) or comparable(v) for name, v in value.items()}
    return [comparable(item) for item in value] if isinstance(value, list) else value


def column(text, heading):
    """Returns a right-aligned column of numbers from the tool's table."""
    lines = text.splitlines()
    start = next(i for i, line in enumerate(lines) if re.search(f"  {heading}(  |$)", line))
    end = re.search(f"  {heading}(?=  |$)", lines[start]).end()
    rows = lines[start + 1:(lines + [""]).index("", start)]
    return [None if (cell := row[:end].split()[-1]) == "-" else int(cell.replace(",", "")) for row in rows]


class Interfaces:
    def __init__(self, c):
        self.c, self.nodes = c, {i + 1: Client(address) for i, address in enumerate(c.addresses)}

    def kill(self, node):
        self.c.local("kill", str(node))
        del self.nodes[node]

    def text(self, *arguments):
        """Returns the tool's output, which is empty if it has failed."""
        return self.c.run_tool(*arguments, "--timeout", "3s").stdout

    def http(self, method, path, body=None):
        """Returns the result, on which all nodes must agree."""
        responses = [node.send(method, "/v1" + path, body and json.dumps(body)) for node in self.nodes.values()]
        assert {status for status, _, _ in responses} <= {200, 503, 504}, responses
        results = [comparable(json.loads(text)) if status == 200 else None for status, _, text in responses]
        same(*results)
        return results[0]

    def ask(self, command, method, path, body=None):
        """Returns the result, which the tool must print unchanged."""
        result = self.http(method, path, body)
        same(result, comparable(json.loads(self.text(*command.split(), "--json") or "null")))
        return result

    def metric(self, name, labels):
        """Returns the known values by partition."""
        pages = "".join(node.send("GET", "/metrics")[2].decode() for node in self.nodes.values())
        found = re.findall(f'^{name}{{{labels},partition="(\\w+)"}} (.*)', pages, re.M)
        assert len(found) == len(dict(found)), found
        return {partition: float(value) for partition, value in found if not math.isnan(float(value))}

    def top(self, section):
        return {row["name"]: row for row in json.loads(self.text("top", "--count=1", "--json") or "{}").get(section) or []}


def check_lag(i, group, topic, lags):
    described = i.ask(f"group describe {group}", "GET", f"/groups/{group}")
    assert described, "the group is unavailable"
    text, metric = i.text("group", "describe", group), i.metric("flotilla_consumer_lag_records", f'group="{group}",topic="{topic}"')
    same(lags, [p.get("lag") for p in described["partitions"]], [metric.get(str(p)) for p in range(len(lags))])
    same(lags, column(text, "LAG"))
    assert ("lag unknown" if None in lags else f"lag {sum(lags)} records") in text, text
    same(total(lags), described.get("lag"))


def check_totals(i, lags):
    listed = i.ask("group list", "GET", "/groups?figures=true")
    same(lags, {g["name"]: g.get("lag") for g in listed["items"]}, {name: g.get("lag") for name, g in i.top("groups").items()})
    same([lags[name] for name in sorted(lags)], column(i.text("group", "list"), "LAG"))


def check_offsets(i, starts, ends):
    offsets = i.http("GET", "/topics/t/offsets")["items"]
    details = i.ask("topic describe t", "GET", "/topics/t?figures=true")["partition_details"]
    for rows in offsets, details, i.http("GET", "/groups/g")["partitions"]:
        same((starts, ends), ([p.get("start_offset") for p in rows], [p.get("end_offset") for p in rows]))
    same(ends, column(i.text("group", "describe", "g"), "END"))
    records = total(None if end is None else end - start for start, end in zip(starts, ends))
    listed = i.ask("topic list", "GET", "/topics?figures=true&hide_internal=true")["items"]
    same(records, listed[-1].get("records"), i.top("topics")["t"].get("records"), column(i.text("topic", "list"), "RECORDS")[-1])


def check_reset(i, offset, after):
    plan = i.ask(f"group reset g --to {offset} --dry-run", "POST", "/groups/g/reset", {"offset": offset, "dry_run": True})
    same(after, plan and [p["after"] for p in plan["partitions"]])


def check_depth(i, queue, ready):
    """`ready` has the depth of each partition."""
    metric = i.metric("flotilla_queue_ready_messages", f'vhost="/",queue="{queue}"')
    same(ready, [metric.get(str(p)) for p in range(len(ready))])
    listed = {q["name"]: q for q in (i.ask("queue list", "GET", "/queues?figures=true") or {"items": []})["items"]}
    described = i.ask(f"queue describe {queue}", "GET", f"/queues/{queue}") or {}
    same(total(ready), described.get("ready"), listed.get(queue, {}).get("ready"), i.top("queues").get(queue, {}).get("ready"))
    if listed:
        same([q.get("ready") for q in listed.values()], column(i.text("queue", "list"), "READY"))


def check_health(i):
    status = i.ask("cluster status", "GET", "/cluster")
    same(sorted(i.nodes), [node["id"] for node in status["nodes"] if node["alive"]])
    same(len(i.nodes) == 3, status["healthy"], json.loads(i.text("top", "--count=1", "--json") or "{}").get("healthy", False))
    for node in i.nodes.values():
        alerts = {alert.get("node") for alert in node("GET", "/alerts")["items"] if alert["code"] == "node_down"}
        same({1, 2, 3} - set(i.nodes), alerts)
        assert f"\nflotilla_partitions_leaderless {status['leaderless']}\n" in node.send("GET", "/metrics")[2].decode()


def check_history(i, lag, ready, has_rates):
    for node in i.nodes.values():
        last = ([{}] + node("GET", "/history")["samples"])[-1]
        same((lag, ready, RATES if has_rates else set()), (last.get("lag_records"), last.get("queue_ready"), RATES & set(last)))


def check_all(i, starts, ends):
    """The group g has committed offset 4 in t, to which the queue `attached` also belongs. The other group and
    the queue q have three replicas."""
    lags = [None if end is None else end - max(start, 4) for start, end in zip(starts, ends)]
    ready = [None if end is None else end - start for start, end in zip(starts, ends)]
    soon(check_lag, i, "g", "t", lags)
    soon(check_lag, i, "other", "safe", [3])
    soon(check_totals, i, {"g": total(lags), "other": 3})
    soon(check_offsets, i, starts, ends)
    soon(check_reset, i, 5, None if None in ends else [max(start, 5) for start in starts])
    soon(check_depth, i, "q", [2])
    soon(check_depth, i, "attached", ready)
    soon(check_health, i)
    soon(check_history, i, total(lags + [3]), total(ready + [2]), True)


def check_nothing_is_known(i):
    same({}, i.metric("flotilla_consumer_lag_records", "[^}]*"))
    check_history(i, None, None, False)
    same([], [g for g in (i.http("GET", "/groups?figures=true") or {"items": []})["items"] if "lag" in g])
    same("", i.text("group", "list"))
    same(None, i.ask("group describe g", "GET", "/groups/g"))
    check_reset(i, 5, None)
    check_depth(i, "q", [None])
    check_health(i)


def test_frozen_nodes_give_no_false_answer():
    with cluster(STABLE_LEADERS) as c:
        i = Interfaces(c)
        c.tool("topic", "create", "t", "--partitions", "6", "--replicas", "1")
        for node in 3, 2:
            c.local("pause", str(node))
            del i.nodes[node]
            if node == 3:
                same("", i.text("topic", "create", "leaderless", "--assignment", "3"))
        i.c.environment = {**c.environment, "FLOTILLA_BOOTSTRAP": c.environment["FLOTILLA_BOOTSTRAP"].split(",")[0]}
        soon(check_health, i)
        for node in "23":
            c.local("resume", node)


def test_all_interfaces_agree():
    with cluster(STABLE_LEADERS) as c:
        i = Interfaces(c)
        c.tool("topic", "create", "t", "--partitions", "3", "--replicas", "1")
        c.tool("topic", "create", "safe", "--partitions", "1")
        c.tool("queue", "create", "q", "--partitions", "1")
        c.tool("queue", "create", "attached", "--topic", "t")
        c.tool("queue", "send", "q", input="job\n" * 2)
        c.tool("produce", "safe", input="record\n" * 3)
        for partition in "012":
            c.tool("produce", "t", "--partition", partition, input="record\n" * 10)
        c.tool("group", "reset", "g", "--topic", "t", "--to", "4")
        c.tool("group", "reset", "other", "--topic", "safe", "--to", "0")
        check_all(i, [0, 0, 0], [10, 10, 10])
        assert not any(s.get("records_out_per_s") for s in i.nodes[1]("GET", "/history")["samples"]), "asking counts as consuming"

        i.nodes[1]("POST", "/topics/t/trim", {"partition": 0, "offset": 7})
        check_all(i, [7, 0, 0], [10, 10, 10])

        i.kill(i.http("GET", "/topics/t/partitions")["items"][1]["leader"])
        check_all(i, [7, None, 0], [10, None, 10])

        i.kill(max(i.nodes))
        soon(check_nothing_is_known, i)


def load_readers():
    load_clients()
    from support import readers
    return readers


def lags_of(i, kind, name, topic):
    """Returns the lag of a group, or the backlog of a queue, according to each interface."""
    if kind == "group":
        fields, metrics = ["lag"], [i.metric("flotilla_consumer_lag_records", f'group="{name}",topic="{topic}"')]
    else:
        fields, metrics = BACKLOG_STATES, [i.metric(f"flotilla_queue_{state}_messages", f'vhost="/",queue="{name}"') for state in BACKLOG_STATES]
    described, samples = i.nodes[1]("GET", f"/{kind}s/{name}"), [{}] + i.nodes[2]("GET", f"/{kind}s/{name}/history")["samples"]
    return {"description": total(map(described.get, fields)), "history": total(map(samples[-1].get, fields)),
            "metric": total(metric.get("0") for metric in metrics)}


def without_alert(i, objects):
    alerts = {(alert["code"], alert["subject"]) for alert in i.nodes[3]("GET", "/alerts")["items"]}
    return [(kind, name) for kind, name in objects if (f"{kind}_backlog", f"{kind} {name}") not in alerts]


def check_readers(i, readers, objects, expected):
    """Reports all gaps together. A reader with a queue appears in a trace as that queue."""
    gaps = [f"{kind} {name} has no alert" for kind, name in without_alert(i, objects)]
    for kind, name in objects:
        lags = lags_of(i, kind, name, readers.TOPIC)
        if len(set(lags.values())) > 1 or lags["description"] not in expected:
            gaps.append(f"{kind} {name} has the lags {lags} instead of one in {expected}")
    trace = i.text("trace", "last")
    for r in readers.READERS:
        line = f"queue {r.queue}: (ready|in-flight|delayed)" if r.queue else f"group {r.group}: not passed yet"
        if not re.search(line, trace):
            gaps.append(f"the trace lacks '{line}'")
    assert not gaps, "\n".join(gaps)


def test_every_reader_has_a_metric_an_alert_a_history_and_a_trace():
    readers = load_readers()
    frontends = {entry.name for entry in os.scandir(os.path.join(TREE, "node", "frontend")) if entry.is_dir()}
    missing = frontends - FRONTENDS_WITHOUT_READERS - {r.protocol for r in readers.READERS}
    assert not missing, f"readers.py needs a reader for {missing}"
    objects = [(kind, name) for r in readers.READERS for kind, name in (("group", r.group), ("queue", r.queue)) if name]
    with cluster(STABLE_LEADERS) as c, contextlib.ExitStack() as stack:
        i, offered, unread = Interfaces(c), 0, 0
        waiting = []
        for r in readers.READERS:
            waiting.append(next(generator := r.open(c)))
            stack.callback(next, generator, None)
        publish = stack.enter_context(readers.publisher(c))
        while waiting:  # Most clients start at the end of the topic, at a moment that they do not reveal.
            assert offered < 60, f"{waiting} received nothing"
            publish(1)
            offered += 1
            waiting = [read for read in waiting if not read()]
        deadline = time.monotonic() + 180  # An alert needs a backlog that has grown for 80 s.
        while without_alert(i, objects) and time.monotonic() < deadline:
            publish(40)
            unread += 40
            time.sleep(2)
        publish(1, "last")
        unread += 1
        soon(check_readers, i, readers, objects, range(unread, unread + offered + 1))


if __name__ == "__main__":
    run_cases(globals())
