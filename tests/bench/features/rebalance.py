"""Measures how long a KIP-848 group takes to become stable after a member joins or leaves, as its members see it."""
import random
import statistics
import time

from confluent_kafka import Consumer

from bench.features import clusters
from bench.features.report import Failed, Target

NAME = "rebalance"  # Of the topic and the group.
PARTITIONS, MEMBERS = 12, 3
POLL_INTERVAL_S = 0.002


class Group:
    def __init__(self, cluster):
        self._cluster = cluster
        self._owned = {}  # The set of partitions of each Consumer.

    def join(self):
        consumer = Consumer({"bootstrap.servers": self._cluster.bootstrap, "group.id": NAME, "group.protocol": "consumer",
                             **clusters.QUIET})
        owned = self._owned[consumer] = set()
        consumer.subscribe([NAME], on_assign=lambda _, partitions: owned.update(p.partition for p in partitions),
                           on_revoke=lambda _, partitions: owned.difference_update(p.partition for p in partitions))

    def leave(self):
        """Closes the newest member."""
        self._owned.popitem()[0].close()

    def close(self):
        while self._owned:
            self.leave()

    def _is_stable(self):
        for consumer in self._owned:
            if (message := consumer.poll(0)) is not None and message.error():
                raise Failed(f"a member failed: {message.error()}")
        shares = self._owned.values()
        return all(len(s) == PARTITIONS // len(shares) for s in shares) and len(set().union(*shares)) == PARTITIONS

    def wait_until_stable(self):
        """Waits until the members own equal shares that cover all partitions."""
        clusters.wait_until(self._is_stable, "a stable group", interval_s=POLL_INTERVAL_S)

    def time(self, change):
        """Returns the milliseconds from the call of `change` until the group is stable."""
        time.sleep(random.uniform(0.5, 1))  # Otherwise each change would come right after a heartbeat.
        start = time.monotonic()
        change()
        self.wait_until_stable()
        return (time.monotonic() - start) * 1000


def measure(options, cluster, report):
    cluster.create_topic(NAME, PARTITIONS)
    group = Group(cluster)
    try:
        for _ in range(MEMBERS):
            group.join()
        group.wait_until_stable()
        rounds = [(group.time(group.join), group.time(group.leave)) for _ in cluster.rounds(options.joins)]
    finally:
        group.close()
    for change, times in zip(("join", "leave"), zip(*rounds)):
        report.add(cluster.name, f"KIP-848 {change}: until stable, p50", statistics.median(times), "ms",
                   Target("at most", 500))
        report.add(cluster.name, f"KIP-848 {change}: until stable, maximum", max(times), "ms")
