#!/usr/bin/env python3
"""test_erasure.py BUILD_DIR [CASE...]: deletes data in every way, and searches all files of all nodes for its bytes."""
import contextlib
import json
import os
import pathlib
import re
import socket
import subprocess
import tempfile
import time

from support.cases import run_cases
from support.http_api import Client
from support.runbook import Rehearsal, rehearsal, wait_until

DEADLINE = "--node-option=--erasure-deadline=30s"
NODES = (1, 2, 3)
WAYS = []


def obstacle_of(cluster, node):
    """Returns the node's last log line about an overdue erasure, or an empty string."""
    lines = Client(cluster.addresses[0])("GET", f"/nodes/{node}/log")["lines"]
    return next((line for line in reversed(lines) if "the erasure of deleted data is overdue" in line), "")


class Site(Rehearsal):
    """A cluster with the clients that the ways need."""

    def __init__(self, directory, *options):
        super().__init__(directory, *options)
        self.addresses = [f"127.0.0.1:{self.ports(node)['http_port']}" for node in NODES]
        self.api = Client(self.addresses[0])

    def files_with(self, text, directory):
        found = subprocess.run(["grep", "-rlaF", "-D", "skip", "-s", "--exclude=audit.log", "--", text, directory], capture_output=True, text=True)
        return [os.path.relpath(path, self.directory) for path in found.stdout.split()]

    def files_of_node_with(self, text, node):
        return self.files_with(text, f"{self.directory}/node-{node}/data")

    def metric(self, node, name):
        return float(re.search(rf"^{name} (\S+)", Client(self.addresses[node - 1]).send("GET", "/metrics")[2].decode(), re.M)[1])

    def await_erasure(self):
        """Waits until every node reports that it has erased what is deleted now."""
        deleted = time.monotonic()
        for node in NODES:
            wait_until(lambda: time.monotonic() - deleted > self.metric(node, "flotilla_erasure_lag_seconds"),
                       lambda: obstacle_of(self, node))

    def nats(self, subject, body, header=None):
        """Sends a request, and returns its successful response."""
        host, port = self.environment["NATS_URL"].split(",")[0].split("/")[2].split(":")
        text = body if isinstance(body, str) else json.dumps(body)
        head = f"NATS/1.0\r\n{header}\r\n\r\n" if header else "NATS/1.0\r\n\r\n"
        with socket.create_connection((host, int(port)), timeout=30) as connection, connection.makefile("rw", newline="") as stream:
            stream.write(f'CONNECT {{"headers": true}}\r\nSUB inbox 1\r\nHPUB {subject} inbox {len(head)} {len(head + text)}\r\n{head}{text}\r\n')
            stream.flush()
            response = json.loads(next(line for line in stream if line.startswith("{")))
        assert "error" not in response, response

    def create_stream(self, name, **settings):
        self.nats(f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": [f"{name}.>"], "num_replicas": 3, **settings})

    def create_topic(self, name, *settings):
        self.tool("topic", "create", name, "--partitions", "1", *(f"--config={setting}" for setting in settings))

    def read_topic(self, name):
        return self.tool("consume", name, "--from", "beginning", "--exit-at-end").split()

    def peek(self, queue):
        return [message.get("value") for message in self.api("GET", f"/queues/{queue}/messages")["messages"]]

    def discard(self, queue, selector):
        page, count = {}, 0
        while not page or "cursor" in page:
            page = self.api("POST", f"/queues/{queue}/discard", {"filter": selector, **({"cursor": page["cursor"]} if page else {})})
            count += page["count"]
        assert count == 1


@contextlib.contextmanager
def site(*options):
    with tempfile.TemporaryDirectory() as scratch:
        try:
            yield Site(f"{scratch}/c", DEADLINE, *(option.replace("{}", scratch) for option in options))
        finally:
            subprocess.run(["flotilla", "local", "destroy", "--dir", f"{scratch}/c"], capture_output=True)


def way(function):
    """A way is a generator. It stores the marker, yields, deletes it, yields, and checks that its other data is intact.
    The first yield may supply a marker that the cluster has chosen."""
    WAYS.append(function)
    return function


@way
def deleted_topic(s, name, marker):
    s.create_topic(name)
    s.tool("produce", name, marker)
    yield
    s.tool("topic", "delete", name, "--yes")
    yield


@way
def trimmed_part_of_batch(s, name, marker):
    s.create_topic(name)
    s.tool("produce", name, input=f"{marker}\nkept\n")
    yield
    s.tool("topic", "trim", name, "--before", "1", "--yes")
    yield
    s.tool("produce", name, "later")
    assert s.read_topic(name) == ["kept", "later"]


@way
def retention(s, name, marker):
    s.create_topic(name)
    s.tool("produce", name, marker)
    yield
    s.tool("topic", "alter", name, "--config", "retention.ms=1")
    wait_until(lambda: not s.read_topic(name), "retention deletes nothing")
    yield


@way
def tombstone(s, name, marker):
    s.create_topic(name, "cleanup.policy=compact")
    s.tool("produce", name, "--key-separator", ":", input=f"ada:{marker}\nbob:kept\n")
    yield
    s.tool("produce", name, "--from-json", input='{"key": "ada", "value": null}\n')
    yield
    assert "kept" in s.read_topic(name)


@way
def deleted_stream_message(s, name, marker):
    s.create_stream(name)
    for body in "first", marker, "last":
        s.nats(f"{name}.a", body)
    yield
    s.nats(f"$JS.API.STREAM.MSG.DELETE.{name}", {"seq": 2, "no_erase": True})
    yield
    assert s.read_topic(name) == ["first", "last"]


@way
def purged_key(s, name, marker):
    s.create_stream(name, allow_rollup_hdrs=True)
    s.nats(f"{name}.bob", "kept")
    s.nats(f"{name}.ada", marker)
    yield
    s.nats(f"{name}.ada", "", "Nats-Rollup: sub")
    yield
    assert s.read_topic(name) == ["kept"]


@way
def purged_subject_of_index(s, name, marker):
    """The index by subject has files after 64 MiB of records."""
    s.create_stream(name, max_msgs_per_subject=1)
    s.nats(f"{name}.kept", "kept")
    s.nats(f"{name}.{marker}", "x")
    for _ in range(70):
        s.nats(f"{name}.filler", "x" * 1000000)
    wait_until(lambda: any(path.endswith("subjects.pages") for path in s.files_with(marker, s.directory)), "the index has no file")
    yield
    s.tool("topic", "purge", name, f"{name}.{marker}", "--yes")
    yield
    assert "kept" in s.tool("topic", "last", name, f"{name}.kept")


@way
def deleted_queue(s, name, marker):
    s.tool("queue", "create", name)
    s.tool("queue", "send", name, marker)
    yield
    s.tool("queue", "delete", name, "--yes")
    yield


@way
def acknowledged_before_backlog(s, name, marker):
    s.tool("queue", "create", name, "--dedup-window", "1h")
    s.tool("queue", "send", name, marker, "--id", marker)
    s.tool("queue", "send", name, "kept")
    yield
    s.tool("queue", "receive", name)
    yield
    assert s.tool("queue", "receive", name).split() == ["kept"]


@way
def acknowledged_behind_delayed(s, name, marker):
    s.tool("queue", "create", name)
    s.tool("queue", "send", name, "kept", "--delay", "1d")
    s.tool("queue", "send", name, marker)
    yield
    s.tool("queue", "receive", name)
    yield
    assert s.peek(name) == ["kept"]


@way
def acknowledged_behind_leased(s, name, marker):
    s.tool("queue", "create", name)
    s.tool("queue", "send", name, "kept", marker)
    yield
    s.api("POST", f"/queues/{name}/receive", {"lease_ms": 3600000, "wait_ms": 10000})
    assert s.tool("queue", "receive", name).split() == [marker]
    yield
    assert s.peek(name) == ["kept"]


@way
def acknowledged_behind_low_priority(s, name, marker):
    s.tool("queue", "create", name, "--priorities", "3")
    s.tool("queue", "send", name, "kept", "--priority", "0")
    s.tool("queue", "send", name, marker, "--priority", "2")
    yield
    assert s.tool("queue", "receive", name).split() == [marker]
    yield
    assert s.peek(name) == ["kept"]


@way
def discarded_within_backlog(s, name, marker):
    s.tool("queue", "create", name)
    s.tool("queue", "send", name, "first")
    s.tool("queue", "send", name, marker, "--header", "user=ada")
    s.tool("queue", "send", name, "last")
    yield
    s.discard(name, "user = 'ada'")
    yield
    assert s.tool("queue", "receive", name, "--count", "2").split() == ["first", "last"]


@way
def purged_queue(s, name, marker):
    s.tool("queue", "create", name)
    s.tool("queue", "send", name, marker)
    yield
    s.tool("queue", "purge", name, "--yes")
    yield


@way
def expired(s, name, marker):
    s.tool("queue", "create", name, "--dead-letter", "drop")
    s.tool("queue", "send", name, marker, "--ttl", "5s")
    yield
    wait_until(lambda: s.api("GET", f"/queues/{name}")["expired"] == 1, "the message does not expire")
    yield


@way
def purged_dead_letter_with_its_error(s, name, marker):
    s.tool("queue", "create", name)
    s.tool("queue", "send", name, marker)
    s.tool("queue", "receive", name, "--outcome", "reject", "--error", marker)
    wait_until(lambda: s.api("GET", f"/queues/{name}")["dead_lettered"] == 1, "no dead letter")
    yield
    s.tool("queue", "dead", "purge", name, "--all", "--yes")
    yield


@way
def deleted_group(s, name, marker):
    s.create_topic(name)
    s.tool("produce", name, "x")
    s.api("POST", f"/groups/{marker}/reset", {"topic": name, "offset": 1})
    yield
    s.tool("group", "delete", marker, "--yes")
    yield


@way
def access_key_of_deleted_user(s, name, _):
    s.tool("user", "create", name, "--generate")
    yield json.loads(s.tool("user", "key", "create", name, "--json"))["access_key_id"]
    s.tool("user", "delete", name, "--yes")
    yield


def erase_in_every_way(s, after_deletion):
    markers = {function.__name__: "marker" + os.urandom(8).hex() for function in WAYS}
    ways = [function(s, function.__name__, markers[function.__name__]) for function in WAYS]
    for name, steps in zip(markers, ways):
        marker = markers[name] = next(steps) or markers[name]
        wait_until(lambda: all(s.files_of_node_with(marker, node) for node in NODES), f"{name} is not on all disks")
    for steps in ways:
        next(steps)

    after_deletion()
    s.await_erasure()
    left = [(name, path) for name, marker in markers.items() for node in NODES for path in s.files_of_node_with(marker, node)]
    assert not left, left
    for steps in ways:
        next(steps, None)


OPTIONS = "--node-option=--access-control=permissive", "--node-option=--retention-check=500ms"


def test_idle_cluster_erases_deleted_data():
    with site(*OPTIONS) as s:
        erase_in_every_way(s, lambda: None)


def test_cores_erase_deleted_data_after_crashes():
    def crash():
        for node in NODES:
            s.local("kill", str(node))
        s.local("start")

    with site(*OPTIONS, "--cores", "2") as s:
        erase_in_every_way(s, crash)


def test_restarted_backup_lacks_deleted_data_after_its_window():
    archive = "--archive=file://{}/archive", "--archive-unencrypted=true", "--archive-interval=200ms", "--archive-window=2s"
    with site(*(f"--node-option={option}" for option in archive)) as s:
        marker, bucket = "marker" + os.urandom(8).hex(), os.path.dirname(s.directory) + "/archive"
        steps = deleted_stream_message(s, "t", marker)
        next(steps)
        wait_until(lambda: s.files_with(marker, bucket), "the backup lacks the record")
        next(steps)
        s.await_erasure()
        s.tool("backup", "restart")
        wait_until(lambda: not s.files_with(marker, bucket), "the backup keeps the record")


def test_move_frees_message_behind_long_backlog():
    with site() as s:
        marker = "marker" + os.urandom(8).hex()
        for queue in "q", "other":
            s.tool("queue", "create", queue)
        s.tool("queue", "send", "q", input="kept\n" * 17000)
        s.tool("queue", "send", "q", marker, "--header", "user=ada")
        s.discard("q", "user = 'ada'")
        wait_until(lambda: "unsettled messages precede settled ones" in obstacle_of(s, 1), "the node reports no obstacle")
        assert s.files_of_node_with(marker, 1)

        s.tool("queue", "move", "q", "other", "--yes")
        s.tool("queue", "move", "other", "q", "--yes")
        s.await_erasure()
        assert not s.files_with(marker, s.directory) and s.api("GET", "/queues/q")["ready"] == 17000


def test_last_copy_is_kept_past_the_deadline():
    with rehearsal("--nodes", "1", "--node-option=--erasure-deadline=10s") as r:
        kept = pathlib.Path(r.directory, "node-1/data/wal/00000000000000000001.wal.damaged")
        r.local("kill", "1")
        kept.write_text("the last copy")
        kept.with_suffix(".damaged.keep").touch()
        r.local("restart", "1")
        r.expect("erasure_overdue", "the erasure of deleted data is overdue")
        wait_until(lambda: "has *.damaged files" in obstacle_of(r, 1), "the log names no obstacle")
        kept.unlink()


if __name__ == "__main__":
    run_cases(globals())
