"""Checks that a client reads a restored topic, with the `consume` command that secure.py defines.

The topic ends in skipped offsets (decision 179). The client must wait there without repeating a record, and then receive a new one."""
import contextlib
import json
import subprocess
import tempfile
import time

from harness import Cluster
from secure import Process, check, wait_for

KEPT = ["kept-%d" % i for i in range(5)]
IDLE_S = 2


def await_restore_point(environment):
    def archived_until_ms():
        now_ms = time.time() * 1000
        status = json.loads(subprocess.run(["flotilla", "backup", "status", "--json"], env=environment, stdout=subprocess.PIPE).stdout)
        return now_ms - status.get("lag_ms", now_ms)
    wanted_ms = time.time() * 1000 + 1000
    wait_for(lambda: archived_until_ms() > wanted_ms, lambda: "the backup has no new restore point")


@contextlib.contextmanager
def open_cluster(build, variables, topics):
    """Yields a cluster that was restored with these topics."""
    with tempfile.TemporaryDirectory() as root:
        old = Cluster(build, variables, "--archive", root + "/archive", "--node-option=--archive-interval=500ms", nodes=1)
        try:
            for topic in topics:
                old.flotilla("topic", "create", topic, "--partitions", "1")
                old.flotilla("produce", topic, input="\n".join(KEPT) + "\n")
            await_restore_point(old.environment)
        finally:
            old.destroy()
        new = Cluster(build, variables, "--archive-key-file", root + "/archive.key", nodes=1)
        try:
            new.flotilla("restore", root + "/archive")
            new.flotilla("restore", "finish")
            yield new
        finally:
            new.destroy()


def run(cluster, command, topic):
    with Process([*command, "consume", topic, topic], cluster.environment) as consumer:
        consumer.receive(set(KEPT))
        time.sleep(IDLE_S)
        cluster.flotilla("produce", topic, input="new\n")
        consumer.receive({"new"})
        received = [line.split(" ", 1)[1] for line in consumer.lines if line.startswith("received ")]
        check(received == [*KEPT, "new"], "received %d records: %s" % (len(received), received[:12]))
