"""Measures the rate of sequential transactions, and the time that they pause when their coordinator is killed.

A client is a process with the arguments BOOTSTRAP NAME PARTITIONS RECORDS RECORD_BYTES, where NAME is its topic and its
transactional id. It runs transactions until it is killed, and prints "BEGIN END" after each commit, in nanoseconds
of CLOCK_MONOTONIC.
"""
import bisect
import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import confluent_kafka

from bench.features import clusters
from bench.features.report import Failed, Target
from differential.brokers import kafka_version

HERE = Path(__file__).resolve().parent
PARTITIONS, RECORDS, RECORD_BYTES = 3, 10, 100
SETTLE_S = 2
COUNTERS = {"log syncs": "flotilla_log_sync_seconds_count", "WAL syncs": "flotilla_wal_sync_seconds_count",
            "Raft messages": "flotilla_raft_messages_sent_total"}


class Client:
    def __init__(self, command, cluster, name):
        self.begins, self.ends = [], []
        self._errors = tempfile.TemporaryFile("w+")
        packages = Path(confluent_kafka.__file__).parents[1]
        self._process = subprocess.Popen([*command, cluster.bootstrap, name, *map(str, (PARTITIONS, RECORDS, RECORD_BYTES))],
                                         stdout=subprocess.PIPE, stderr=self._errors,
                                         env=os.environ | {"PYTHONPATH": str(packages)})
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self):
        for line in self._process.stdout:
            begin, end = line.split()
            self.ends.append(int(end))
            self.begins.append(int(begin))

    def next_commit(self, after_ns):
        """Waits for the first transaction that begins after this time, and returns its index."""
        def has_committed():
            if self._process.poll() is not None:
                self._errors.seek(0)
                raise Failed(f"a transactional producer failed:\n{self._errors.read()[-2000:]}")
            return self.begins and self.begins[-1] > after_ns

        clusters.wait_until(has_committed, "a commit")
        return bisect.bisect(self.begins, after_ns)

    def run_for(self, seconds):
        """Waits for a commit and then for `seconds`. Returns the indexes of the transactions in that time."""
        first = self.next_commit(time.monotonic_ns())
        time.sleep(seconds)
        return range(first, self.next_commit(time.monotonic_ns()) + 1)

    def close(self):
        self._process.kill()
        self._process.wait()
        self._errors.close()


def _each_client(options, cluster, step):
    """Yields each library's label, its transactional id, and a context manager for its running Client."""
    commands = {f"librdkafka {confluent_kafka.libversion()[0]}": [sys.executable, HERE / "transactions_librdkafka.py"],
                f"Java {kafka_version(options.jars)}": ["java", "-cp", f"{options.jars}/*", HERE / "Transactions.java"]}
    for label, command in commands.items():
        name = f"{step}-{label.split()[0]}"
        cluster.create_topic(name, PARTITIONS)
        yield label, name, contextlib.closing(Client(command, cluster, name))


def _costs(cluster):
    costs = {("CPU time", "ms"): cluster.cpu_seconds() * 1000}
    if isinstance(cluster, clusters.Flotilla):
        metrics = cluster.metrics()
        costs |= {(name, ""): metrics[metric] for name, metric in COUNTERS.items()}
    return costs


def rate(options, cluster, report):
    for label, _, running in _each_client(options, cluster, "rate"):
        with running as client:
            client.run_for(options.warm_up)
            before, count_before = _costs(cluster), len(client.ends)
            measured = client.run_for(options.seconds)
            after, count = _costs(cluster), len(client.ends) - count_before
        seconds = (client.ends[measured[-1]] - client.begins[measured[0]]) / 1e9
        report.add(cluster.name, f"transactions, {label}: rate", len(measured) / seconds, "per s",
                   Target("at least", 3, is_ratio=True))
        report.add(cluster.name, f"transactions, {label}: duration, p50",
                   statistics.median(client.ends[i] - client.begins[i] for i in measured) / 1e6, "ms")
        for (name, unit), cost in after.items():
            report.add(cluster.name, f"transactions, {label}: {name} of all nodes for each",
                       (cost - before[name, unit]) / count, unit)


def _time_kill(cluster, client, transactional_id):
    """Returns the milliseconds from the kill to the end of the first transaction that begins after it. The commit
    before that one could have been on its way to the client already."""
    client.run_for(SETTLE_S)
    node = cluster.transaction_coordinator(transactional_id)
    killed_ns = time.monotonic_ns()
    cluster.kill(node)
    milliseconds = (client.ends[client.next_commit(time.monotonic_ns())] - killed_ns) / 1e6
    cluster.restart(node)
    cluster.wait_in_sync()
    return milliseconds


def failover(options, cluster, report):
    for label, name, running in _each_client(options, cluster, "failover"):
        with running as client:
            times = [_time_kill(cluster, client, name) for _ in cluster.rounds(options.kills)]
        report.add(cluster.name, f"coordinator killed, {label}: next commit, p50", statistics.median(times), "ms",
                   Target("at most", 500))
        report.add(cluster.name, f"coordinator killed, {label}: next commit, maximum", max(times), "ms")
