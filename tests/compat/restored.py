"""Checks that a client reads a restored topic, with the `consume` command that secure.py defines.

The topic ends in skipped offsets (decision 15). The client must wait there without repeating a record or spinning, and then receive a
new one. Kafka's tools must show no lag for a group that had read everything."""
import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
import urllib.request

from compat.harness import Cluster
from compat.secure import Process, check, wait_until

KEPT = ["kept-%d" % i for i in range(5)]
IDLE_S = 2
FETCHES_PER_S_MAX = 25  # The clients ask to wait for at least 100 ms. One that spins sends hundreds.
FINISHED_GROUP = "finished"


def await_restore_point(environment):
    def archived_until_ms():
        now_ms = time.time() * 1000
        status = json.loads(subprocess.run(["flotilla", "backup", "status", "--json"], env=environment, stdout=subprocess.PIPE).stdout)
        return now_ms - status.get("lag_ms", now_ms)
    wanted_ms = time.time() * 1000 + 1000
    wait_until(lambda: archived_until_ms() > wanted_ms, lambda: "the backup has no new restore point")


@contextlib.contextmanager
def open_cluster(build, variables, topics):
    """Yields a cluster that was restored with these topics."""
    with tempfile.TemporaryDirectory() as root:
        old = Cluster(build, variables, "--archive", root + "/archive", "--node-option=--archive-interval=500ms", nodes=1)
        try:
            for topic in topics:
                old.flotilla("topic", "create", topic, "--partitions", "1")
                old.flotilla("produce", topic, input="\n".join(KEPT) + "\n")
                old.flotilla("group", "reset", FINISHED_GROUP, "--topic", topic, "--to", "end")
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


def count_fetches(cluster):
    with urllib.request.urlopen(cluster.environment["FLOTILLA_HTTP"] + "/metrics") as response:
        return float(re.search(r'^flotilla_kafka_requests_total{.*api="Fetch".*} (\S+)', response.read().decode(), re.M)[1])


def check_idle_fetches(cluster):
    start, before = time.monotonic(), count_fetches(cluster)
    time.sleep(IDLE_S)
    fetches = count_fetches(cluster) - before
    elapsed_s = time.monotonic() - start
    print("  %d fetches in %.1f s" % (fetches, elapsed_s), flush=True)
    check(fetches <= FETCHES_PER_S_MAX * elapsed_s, "the idle client spins: %d fetches in %.1f s" % (fetches, elapsed_s))


def check_no_lag(cluster, command, topic):
    """The coordinator learns the skips a few seconds after its start."""
    def lag():
        return subprocess.run([*command, "lag", topic, FINISHED_GROUP], env=cluster.environment, stdout=subprocess.PIPE, text=True).stdout.strip()
    wait_until(lambda: lag() == "0", lambda: "kafka-consumer-groups shows the lag %r" % lag())


def run(cluster, command, topic):
    with Process([*command, "consume", topic, topic], cluster.environment) as consumer:
        consumer.receive(set(KEPT))
        check_idle_fetches(cluster)
        if os.path.basename(command[0]) == "java_tools.sh":
            check_no_lag(cluster, command, topic)
        cluster.flotilla("produce", topic, input="new\n")
        consumer.receive({"new"})
        received = [line.split(" ", 1)[1] for line in consumer.lines if line.startswith("received ")]
        check(received == [*KEPT, "new"], "received %d records: %s" % (len(received), received[:12]))
