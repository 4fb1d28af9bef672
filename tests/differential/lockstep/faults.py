"""Runs three Flotilla nodes, and fails one at a time."""
import collections
import concurrent.futures
import contextlib
import random
import subprocess
import threading
import time

from compat import harness

NODES = ("1", "2", "3")
RECOVERY_S = 120
# The commands of `flotilla local` that begin and end each fault.
FAULTS = {"killed": ("kill", "restart"), "frozen": ("pause", "resume"), "restarted": ("restart", None)}


class Cluster(harness.Cluster):
    """The caches and segments are small, so that a backlog crosses them.

    During steps, only the `victim` fails, and it first gets all leaderships. Clients use the other nodes unless their protocol sends
    them to the leader, because a request on a lost connection has no defined outcome. Their own nodes fail between two steps."""

    def __init__(self, build, variable):
        super().__init__(build, {}, "--node-option", "--memory-bytes=128MiB")
        self.addresses = dict(zip(NODES, self.environment[variable].split(",")))
        self.counts = collections.Counter()
        self.choose_victim(0)

    def shrink_segments(self):
        self.repeat("cluster", "config", "set", "log.segment.bytes=%d" % (1 << 20))

    def choose_victim(self, seed):
        self.random = random.Random(seed)
        self.victim, *self.others = self.random.sample(NODES, len(NODES))

    def client_addresses(self):
        return [self.addresses[node] for node in self.others]

    def repeat(self, *words):
        deadline = time.monotonic() + RECOVERY_S
        while True:
            try:
                return self.flotilla(*words, stderr=subprocess.STDOUT)
            except subprocess.CalledProcessError as error:
                if time.monotonic() > deadline:
                    raise RuntimeError("the cluster has not recovered from a fault:\n" + error.stdout) from error
                time.sleep(0.1)

    def fail(self, node, fault, duration_s):
        begin, end = FAULTS[fault]
        self.local(begin, node)
        if end:
            time.sleep(duration_s)
            self.local(end, node)
        self.counts[fault] += 1
        self.repeat("cluster", "check-stop", next(other for other in NODES if other != node))

    def fail_victim_until(self, is_done):
        while not is_done.is_set():
            for options in (), ("--undo",):
                for node in self.others:
                    self.repeat("cluster", "drain", node, *options)
            if not is_done.wait(self.random.uniform(0, 0.5)):
                self.fail(self.victim, min(FAULTS, key=self.counts.__getitem__), self.random.uniform(0.2, 2))

    @contextlib.contextmanager
    def failing_victim(self):
        is_done = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            faults = thread.submit(self.fail_victim_until, is_done)
            try:
                yield
            finally:
                is_done.set()
                faults.result()

    def kill_client_node(self):
        self.fail(self.random.choice(self.others), "killed", 0)
