#!/usr/bin/env python3
"""test_remote_storage.py BUILD_DIR [--gib N]: a topic grows beyond three disks of 256 MiB, while nodes and a real S3 server are killed.

The Java client and librdkafka must then read exactly the committed records. SEED repeats the test's choices.
The disks are tmpfs mounts in a private namespace, and the test is skipped where that is not permitted."""
import argparse
import contextlib
import itertools
import json
import math
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from typing import NamedTuple

from support import install, s3_server
from support.cluster import STABLE_LEADERS, Cluster
from support.namespaces import enter_namespaces
from support.wait import attempts, wait_until

SKIPPED, PATIENCE_S, MIB = 77, 240, 1 << 20
NODES, PARTITIONS, DISK_BYTES, LOCAL_RETENTION_BYTES = (1, 2, 3), 3, 256 * MIB, 16 * MIB
# Retention deletes whole segments, so each partition may have more than its limit.
LOCAL_BYTES_MAX = PARTITIONS * LOCAL_RETENTION_BYTES * 3 // 2
ROUND_BYTES_MAX = 400 * MIB
HERE = os.path.dirname(os.path.abspath(__file__))
LIBRDKAFKA = [install.PYTHON, os.path.join(HERE, "history.py")]
JAVA = ["java", "-Xmx512m", "-cp", os.path.join(install.CACHE, "java", "jars", "*"), os.path.join(HERE, "History.java")]


class Record(NamedTuple):
    partition: int
    offset: int
    timestamp_ms: int
    key: str
    crc: str


class Client(contextlib.AbstractContextManager):
    """Runs a program that prints the lines which history.py defines."""

    def __init__(self, c, name, command):
        self.name, self.log = name, f"{c.directory}/../{name}.log"
        self.records, self.committed, self.aborted, self.ended, self.committed_bytes = [], [], [], set(), 0
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(command, env=c.environment, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.parser = threading.Thread(target=self.parse)
        self.parser.start()

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()

    def parse(self):
        for words in map(str.split, self.process.stdout):
            if words[0] == "end":
                self.ended.add(int(words[1]))
            elif words[0] in ("committed", "aborted"):
                getattr(self, words[0]).extend(self.records)
                self.records = []
                self.committed_bytes += int(words[1])
            else:
                self.records.append(Record(*map(int, words[:3]), *words[3:]))

    def await_until(self, condition):
        """Fails if the program ends first, or makes no progress."""
        def progress():
            return len(self.records) + len(self.committed)

        for _ in attempts(timeout_s=math.inf):
            is_running, before = self.parser.is_alive(), progress()
            if condition():
                return
            assert is_running, f"{self.name} has ended:\n" + open(self.log).read()[-3000:]
            wait_until(lambda: condition() or progress() != before or not self.parser.is_alive(), timeout_s=PATIENCE_S)

    def write_up_to(self, total_bytes):
        print(total_bytes, file=self.process.stdin, flush=True)

    def await_bytes(self, total_bytes):
        self.await_until(lambda: self.committed_bytes >= total_bytes)


def step(text):
    print(f"{time.monotonic() - started:4.0f} s  {text}", flush=True)


def problems(c, code):
    return [json.dumps(problem) for problem in c.poll_json("cluster", "status").get("problems", []) if problem["code"] == code]


def partitions(c):
    return c.poll_json("topic", "describe", "history").get("partition_details", [])


def metric(c, node, name):
    text = urllib.request.urlopen(f"http://{c.addresses[node - 1]}/metrics").read().decode()
    return sum(map(float, re.findall(rf"^{name}(?:{{.*}})? (\S+)", text, re.M)))


def await_in_sync(c):
    wait_until(lambda: [len(p["in_sync"]) for p in partitions(c)] == [len(NODES)] * PARTITIONS, timeout_s=PATIENCE_S)


def insert_empty_disk(c, node):
    data = f"{c.directory}/node-{node}/data"
    if os.path.ismount(data):
        subprocess.run(["umount", data], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=700", "none", data], check=True)


@contextlib.contextmanager
def small_cluster():
    directory = tempfile.mkdtemp(prefix="flotilla-remote-storage-")
    print(f"the nodes' logs are in {directory}", flush=True)
    # The backup has a second copy of each record for the length of its window.
    c = Cluster(directory + "/c", "--archive", s3.url("archive"), "--archive-key-file", directory + "/key", STABLE_LEADERS,
                "--node-option=--archive-interval=1s", "--node-option=--archive-window=20s", "--node-option=--memory-bytes=512MiB")
    c.local("stop")
    s3.delete("archive/")
    for node in NODES:
        insert_empty_disk(c, node)
    c.local("start")
    yield c
    c.local("stop")
    subprocess.run(["umount", *(f"{c.directory}/node-{node}/data" for node in NODES)], check=True)
    shutil.rmtree(directory)


def write_through_kills(c, writer, total_bytes):
    """Each round kills and restarts something while transactions are in flight."""
    faults = [(1, False), (0, True), (3, False), (1, True)]
    rounds = max(len(faults), total_bytes // ROUND_BYTES_MAX)
    for number, (node_count, kills_s3) in zip(range(rounds), itertools.cycle(faults)):
        start, end = writer.committed_bytes, total_bytes * (number + 1) // rounds
        writer.write_up_to(end)
        writer.await_bytes(start + (end - start) * choices.uniform(0.2, 0.6))
        victims = choices.sample(NODES, node_count)
        step(f"at {writer.committed_bytes // MIB} MiB, killing nodes {victims}" + " and the S3 server" * kills_s3)
        for node in victims:
            c.local("kill", str(node))
        if kills_s3:
            s3.kill()
        if node_count < len(NODES):
            goal = min(end, writer.committed_bytes + 2 * LOCAL_RETENTION_BYTES)
            writer.await_until(lambda: writer.committed_bytes >= goal or kills_s3 and problems(c, "disk_full"))
        if victims:
            c.local("start", "--timeout", f"{PATIENCE_S}s")
        if kills_s3:
            s3.start()
        writer.await_bytes(end)
        await_in_sync(c)


def fill_disks_during_outage(c, writer):
    step("filling the disks while the S3 server is down")
    end = writer.committed_bytes + DISK_BYTES
    s3.kill()
    writer.write_up_to(end)
    writer.await_until(lambda: sum(metric(c, node, "flotilla_disk_reserve_in_use") for node in NODES) >= 2)
    wait_until(lambda: problems(c, "remote_storage_failing"), timeout_s=PATIENCE_S)
    assert writer.committed_bytes < end, "the disks cannot hold these records"
    assert [p["start_offset"] for p in partitions(c)] == [0] * PARTITIONS
    step(f"the disks are full at {writer.committed_bytes // MIB} MiB")
    s3.start()
    writer.await_bytes(end)
    wait_until(lambda: not problems(c, "remote_storage_failing") and not problems(c, "disk_full"), timeout_s=PATIENCE_S)


def replace_disk(c):
    wait_until(lambda: [p["size_bytes"] <= LOCAL_BYTES_MAX / PARTITIONS for p in partitions(c)] == [True] * PARTITIONS, timeout_s=PATIENCE_S)
    await_in_sync(c)
    node = choices.choice(NODES)
    step(f"giving node {node} an empty disk")
    c.local("kill", str(node))
    wait_until(lambda: [node in p["in_sync"] for p in partitions(c)] == [False] * PARTITIONS, timeout_s=PATIENCE_S)
    insert_empty_disk(c, node)
    c.local("restart", str(node))
    await_in_sync(c)
    copied_bytes = metric(c, node, "flotilla_raft_catchup_bytes_total")
    step(f"it has copied {copied_bytes / MIB:.0f} MiB")
    assert 0 < copied_bytes <= LOCAL_BYTES_MAX
    # The readers must also get the history from this node.
    wait_until(lambda: node in [p["leader"] for p in partitions(c)], timeout_s=PATIENCE_S)


@contextlib.contextmanager
def corrupt_chunk():
    """Changes one bit of a partition's first chunk, and of the failed attempts to upload it. Yields their names."""
    keys = s3.keys("archive/remote/")
    originals = {key: s3.get(key) for key in keys if key.split("-")[:2] == keys[0].split("-")[:2]}
    for key, content in originals.items():
        corrupt = bytearray(content)
        corrupt[len(corrupt) // 2] ^= 1
        s3.put(key, corrupt)
    yield [key.removeprefix("archive/") for key in originals]
    for key, content in originals.items():
        s3.put(key, content)


def read_past_corruption(c):
    """Returns the records of each client."""
    step("reading, with a corrupt object")
    with contextlib.ExitStack() as stack:
        with corrupt_chunk() as names:
            readers = [stack.enter_context(Client(c, *client)) for client in [("java", JAVA), ("librdkafka", [*LIBRDKAFKA, "read"])]]
            wait_until(lambda: any(name in problem for problem in problems(c, "remote_object_damaged") for name in names), timeout_s=PATIENCE_S)
            for reader in readers:
                reader.await_until(lambda: len(reader.ended) >= PARTITIONS - 1)
            assert readers[0].ended == readers[1].ended and len(readers[0].ended) == PARTITIONS - 1, "a reader has passed the corrupt object"
            step("the other partitions are complete; repairing the object")
        for reader in readers:
            reader.await_until(lambda: len(reader.ended) == PARTITIONS)
    wait_until(lambda: not problems(c, "remote_object_damaged"), timeout_s=PATIENCE_S)
    return [sorted(reader.records, key=lambda record: record.partition) for reader in readers]


def check_records(writer, java, librdkafka):
    assert java == librdkafka, "the clients have read different records"
    assert all(a[:2] < b[:2] for a, b in zip(java, java[1:])), "records are repeated or out of order"
    read = {record.key: record for record in java}
    assert len(read) == len(java), "a record has two offsets"
    wrong = read.keys() ^ {record.key for record in writer.committed}
    assert not wrong, f"{len(wrong)} records are missing or were not committed, such as {min(wrong)}"
    for record in writer.committed:
        assert record in (read[record.key], read[record.key]._replace(offset=-1)), f"{record} was read as {read[record.key]}"
    assert writer.aborted
    step(f"both clients have read the {len(read):,} committed records ({writer.committed_bytes // MIB} MiB), "
         f"and none of the {len(writer.aborted):,} aborted ones")


def check_lookups_by_time(c, writer, committed):
    """A lookup also finds aborted records, of which a few may have offsets that the producer has not learned."""
    for partition in range(PARTITIONS):
        records = sorted(record for record in committed + writer.aborted if record.partition == partition)
        for time_ms in [1] + [record.timestamp_ms + choices.randint(-1, 0) for record in choices.sample(records, 8)]:
            matches = [record.offset for record in records if record.timestamp_ms >= time_ms]
            output = subprocess.check_output(["kcat", "-b", c.environment["KAFKA_BOOTSTRAP"], "-Q", "-m", "60", "-t", f"history:{partition}:{time_ms}"])
            found, expected = int(output.split()[-1]), min((offset for offset in matches if offset >= 0), default=sys.maxsize)
            is_unknown = -1 in matches and 0 <= found < expected and all(record.offset != found for record in records)
            assert found == expected or is_unknown, f"time {time_ms} of partition {partition} has offset {expected}, not {found}"
    step("the lookups by time are exact")


def run(total_bytes):
    with small_cluster() as c:
        c.tool("topic", "create", "history", "--partitions", str(PARTITIONS), "--config", "remote.storage.enable=true",
               "--config", f"local.retention.bytes={LOCAL_RETENTION_BYTES}")
        with Client(c, "writer", [*LIBRDKAFKA, "write", seed]) as writer:
            write_through_kills(c, writer, total_bytes - DISK_BYTES)
            fill_disks_during_outage(c, writer)
            writer.process.stdin.close()
            writer.parser.join(PATIENCE_S)
            assert writer.process.wait(1) == 0, open(writer.log).read()
        replace_disk(c)
        java, librdkafka = read_past_corruption(c)
        check_records(writer, java, librdkafka)
        check_lookups_by_time(c, writer, java)
        c.tool("backup", "verify")
        step("the archive is intact")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build")
    parser.add_argument("--gib", type=float, default=0.6, help="size of the committed records, at least 0.5 (default: 0.6)")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.gib < 0.5:
        parser.error("--gib must be at least 0.5, so that the topic outgrows the disks")
    if not options.inside:
        enter_namespaces()
    try:
        weed = s3_server.install()
        install.needs("kcat", "kcat")
        install.pip("confluent-kafka", "confluent_kafka")()
        install.maven("java/pom.xml", "jars", "kafka-clients")()
    except install.NotInstalled as error:
        print(f"cannot install the S3 server and the clients: {error}")
        sys.exit(SKIPPED)
    seed = os.environ.get("SEED", str(random.getrandbits(32)))
    print(f"SEED={seed}", flush=True)
    choices, started = random.Random(seed), time.monotonic()
    with s3_server.s3_server(weed) as s3:
        run(int(options.gib * 1024) * MIB)
