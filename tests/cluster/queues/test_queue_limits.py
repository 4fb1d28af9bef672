#!/usr/bin/env python3
"""Checks the limits of docs/reference/queues.md on three real nodes, through AMQP.

Usage: test_queue_limits.py BUILD [TEST...]. DELAYED_MESSAGES sets the number of delayed messages."""
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time

from support.amqp_client import TIMEOUT_S, UNBLOCKED, Client, message
from support.tool import flotilla
from support.wait import waiter

KIB, MIB = 1 << 10, 1 << 20
DAY_MS = 86400 * 1000
FLOTILLA = f"{sys.argv[1]}/flotilla"


class Skipped(Exception):
    pass


wait_until = waiter(timeout_s=TIMEOUT_S, interval_s=0.1)


def due_in(delay_ms):
    return {"flotilla-due": time.time_ns() // 1000000 + delay_ms}


def local(command, directory, *options):
    flotilla("local", command, "--dir", directory, *options, program=FLOTILLA)


class Cluster:
    def __init__(self, directory):
        self.nodes = sorted(directory.glob("node-*"))
        self.ports = [node["amqp_port"] for node in json.loads((directory / "cluster.json").read_text())["nodes"]]
        self.start_bytes = self.memory_bytes("VmRSS")

    def connect(self, node):
        return Client(self.ports[node - 1])

    def memory_bytes(self, field):
        pids = [(node / "pid").read_text().split()[0] for node in self.nodes]
        return [KIB * int(re.search(rf"{field}:\s*(\d+)", open(f"/proc/{pid}/status").read())[1]) for pid in pids]

    def check_growth(self, field, limit_bytes):
        """Checks the current (VmRSS) or the highest (VmHWM) resident memory of each node."""
        growth = [now - start for now, start in zip(self.memory_bytes(field), self.start_bytes)]
        print(f"  {field} has grown by", ", ".join(f"{size / MIB:.1f}" for size in growth), "MiB", flush=True)
        maps = pathlib.Path("/proc", (self.nodes[0] / "pid").read_text().split()[0], "maps").read_text()
        is_sanitized = re.search(r"lib[at]san", maps)
        assert is_sanitized or max(growth) < limit_bytes, f"a node has grown by more than {limit_bytes // MIB} MiB"

    def largest_log_bytes(self):
        sizes = subprocess.run(["du", "-s", "-B1", "--exclude=reserve", "--exclude=ballast",
                                *(node / "data" for node in self.nodes)],
                               capture_output=True, text=True).stdout
        return max(int(line.split()[0]) for line in sizes.splitlines())


@contextlib.contextmanager
def cluster(disk_size=None):
    directory = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-queue-limits-"))
    with contextlib.ExitStack() as mounts, contextlib.ExitStack() as cleanup:
        print(f"  the nodes' files are in {directory}", flush=True)
        cleanup.callback(local, "stop", directory)
        # The caches are shares of memory-bytes, whose default depends on the machine.
        local("start", directory, "--node-option", "--memory-bytes=2GiB")
        if disk_size:
            local("stop", directory)
            for data in directory.glob("node-*/data"):
                if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_size}", "none", data]).returncode != 0:
                    raise Skipped("mounting a small tmpfs is not permitted here")
                mounts.callback(subprocess.run, ["umount", data])
            local("start", directory)
        yield Cluster(directory)
    shutil.rmtree(directory)


def publish(client, frames, count, at_once):
    for _ in range(count // at_once):
        assert client.publish(frames * at_once, at_once)


def test_delayed_message_does_not_keep_settled_ones_on_disk():
    with cluster() as c:
        publisher, consumer = c.connect(1), c.connect(2)
        publisher.declare("q")
        empty_bytes = c.largest_log_bytes()
        publish(publisher, message("q", b"next month", due_in(30 * DAY_MS)), 1, 1)
        publish(publisher, message("q", b"soon", due_in(45000)), 1, 1)
        consumer.consume("q", 100)
        for _ in range(100):
            publish(publisher, message("q", bytes(100 * KIB)), 10, 10)
            for _ in range(10):
                consumer.ack(consumer.receive())
        # The active segment stays, with its preallocated space.
        wait_until(lambda: c.largest_log_bytes() < empty_bytes + 36 * MIB, "the settled 100 MB are deleted")
        delivery = consumer.receive()
        assert delivery.body == b"soon" and b"flotilla-relocated" not in delivery.properties


def test_consumers_that_never_acknowledge_stay_within_the_limit():
    with cluster() as c:
        publisher = c.connect(1)
        publisher.declare("q")
        deaf = [c.connect(node) for node in (1, 2, 3)]
        for client in deaf:
            client.consume("q")
        publish(publisher, message("q", bytes(MIB)), 600, 4)
        assert publisher.count_ready("q") > 500, "consumers that do not read have received the backlog"
        greedy = c.connect(2)
        greedy.consume("q")
        for _ in range(500):
            greedy.receive()
        c.check_growth("VmHWM", 256 * MIB)


def test_many_unacknowledged_messages_stay_within_the_limit():
    with cluster() as c:
        publisher = c.connect(1)
        publisher.declare("q")
        publish(publisher, message("q", b"x"), 300000, 10000)
        consumers = [c.connect(2) for _ in range(4)]
        for client in consumers:
            client.consume("q")
            for _ in range(65535):
                client.receive()
        assert publisher.count_ready("q") == 300000 - 4 * 65535
        c.check_growth("VmHWM", 96 * MIB)


def test_delayed_messages_stay_within_the_limit():
    count = int(os.environ.get("DELAYED_MESSAGES", 2000000))
    with cluster() as c:
        client = c.connect(1)
        client.declare("q")
        frames = b"".join(message("q", bytes(32), due_in(DAY_MS + i * 7919 % 5000 * 1000)) for i in range(5000))
        for _ in range(count // 5000):
            assert client.publish(frames, 5000)
        publish(client, message("q", b"soon", due_in(500)), 1, 1)
        client.consume("q")
        assert client.receive().body == b"soon"
        c.check_growth("VmHWM", 32 * MIB)


def test_hot_key_stays_within_the_limit():
    with cluster() as c:
        publisher, consumer = c.connect(1), c.connect(2)
        publisher.declare("q", {"x-order": "key"})
        consumer.consume("q")
        publish(publisher, message("q", bytes(32), {"flotilla-key": "hot"}), 500000, 5000)
        for _ in range(100):
            consumer.ack(consumer.receive())
        c.check_growth("VmHWM", 128 * MIB)


def fill_disks(c):
    for node in c.nodes:
        with contextlib.suppress(OSError), open(node / "data/ballast", "wb", buffering=0) as ballast:
            while True:
                ballast.write(bytes(MIB))
    time.sleep(1)  # Until the leader learns of it, a publish can be confirmed.


def check_full_disk(fill_after):
    with cluster(disk_size="192m") as c:
        publisher, consumer, dead_letters = c.connect(1), c.connect(2), c.connect(3)
        publisher.declare("dead")
        publisher.declare("q", {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
        publish(publisher, message("q", b"holds the log", due_in(DAY_MS)), 1, 1)

        def publish_next():
            return publisher.publish(message("q", b"%08d" % publisher.published + bytes(64 * KIB)), 1)

        while publish_next():
            assert publisher.published < 4000, "the publisher is not blocked"
            if publisher.published == fill_after:
                fill_disks(c)
        print(f"  blocked after {publisher.published} messages", flush=True)
        consumer.consume("q", 10)
        dead_letters.consume("dead")
        consumer.reject(consumer.receive())
        assert int(dead_letters.receive().body[:8]) == 1
        for number in range(2, publisher.published):
            delivery = consumer.receive()
            assert int(delivery.body[:8]) == number
            consumer.ack(delivery)
        publisher.expect(UNBLOCKED)
        # A node estimates its free space between measurements, so the first block may have ended before any trimming.
        if not publish_next():
            publisher.expect(UNBLOCKED)
        assert int(consumer.receive().body[:8]) == publisher.published - 1
        wait_until(lambda: c.largest_log_bytes() < 64 * MIB, "the log is trimmed")


def test_disk_that_a_queue_fills_blocks_publishers_until_it_drains():
    check_full_disk(fill_after=None)


def test_disk_that_another_process_fills_blocks_publishers_until_the_queue_drains():
    check_full_disk(fill_after=1500)


for name in sys.argv[2:] or [name for name in list(globals()) if name.startswith("test_")]:
    print(name, flush=True)
    try:
        globals()[name]()
    except Skipped as reason:
        print(f"  skipped: {reason}")
