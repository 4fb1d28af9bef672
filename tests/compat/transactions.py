"""Checks a client's transactions against a model. The client's program has two commands:

    transact ID            initializes a producer with that transactional id. It then runs the lines of its input:
                           "begin", "send TOPIC PARTITION VALUE" (which waits for the acknowledgement), "commit" and
                           "abort". It prints "result ok" or "result ERROR" for the initialization and for each line.
    copy ID INPUT OUTPUT   reads INPUT with read_committed in the group ID, and writes each value to the same partition
                           of OUTPUT, in transactions that include the offsets. It prints "copied" after each one, and
                           ends if its library reports an error.

Every transactional id ends in 0, because spring-kafka appends that digit to a prefix."""
import collections
import contextlib
import itertools
import json
import re
import subprocess
import threading
import time

from compat.secure import Process, check, wait_until

PARTITIONS = 3
TRANSACTIONS_BETWEEN_FAULTS = 5
FEED_INTERVAL_S = 0.02
FENCED = re.compile("fenced|old epoch|newer producer|INVALID_PRODUCER_EPOCH", re.I)

# `protocol` is the version of the transaction protocol that the client must choose. A client that `fails_over` must
# survive the death of a node. The others leave that to the application, so the test restarts them.
Client = collections.namedtuple("Client", "command protocol fails_over")


class Producer(Process):
    def __init__(self, client, environment, transactional_id):
        super().__init__([*client.command, "transact", transactional_id], environment)
        self.requests = 1

    def result(self):
        def results():
            return [line.split(" ", 1)[1] for line in self.lines if line.startswith("result ")]
        self.wait_until(lambda: len(results()) == self.requests, "no result")
        return results()[-1]

    def attempt(self, line):
        self.result()
        self.requests += 1
        print(line, file=self.process.stdin, flush=True)
        return self.result()

    def run(self, line):
        result = self.attempt(line)
        check(result == "ok", "%s: %s" % (line, result))


class Scenario(contextlib.ExitStack):
    def __init__(self, cluster, client):
        super().__init__()
        self.cluster, self.environment, self.client = cluster, cluster.environment, client
        name = "transactions-%d" % time.time_ns()
        self.input, self.output, self.writer_id, self.copier_id = (name + s for s in ("-in", "-out", "-writer-0", "-copier-0"))
        self.committed, self.aborted = [], []  # The model: (partition, value) in the order of writing.
        self.numbers = itertools.count()
        self.copier = None
        for topic in self.input, self.output:
            cluster.flotilla("topic", "create", topic, "--partitions", str(PARTITIONS))

    def next_record(self):
        number = next(self.numbers)
        return number % PARTITIONS, str(number)

    def read(self, topic, isolation="read-committed"):
        lines = self.cluster.flotilla("consume", topic, "--exit-at-end", "--isolation", isolation, "--format", "%p %s\\n")
        return [(int(partition), value) for partition, value in map(str.split, lines.splitlines())]

    def expect_committed(self, topic):
        """Waits until the topic has enough records, and compares each partition with the model."""
        def by_partition(records):
            return sorted(records, key=lambda record: record[0])

        def is_complete():
            self.supervise()
            return set(self.committed) <= set(self.read(topic))

        wait_until(is_complete, lambda: "committed records are missing")
        records = self.read(topic)
        check(not set(records) & set(self.aborted), "aborted records are visible")
        check(by_partition(records) == by_partition(self.committed), "records are repeated or out of order")

    def describe(self, transactional_id):
        return json.loads(self.cluster.flotilla("transaction", "describe", transactional_id, "--json"))

    # ---- commit, abort and fencing ----

    def start_producer(self):
        producer = self.enter_context(Producer(self.client, self.environment, self.writer_id))
        check(producer.result() == "ok", "cannot initialize: " + producer.result())
        return producer

    def begin(self, producer, fate):
        """Begins a transaction that writes to every partition, and adds its records to the list `fate`."""
        producer.run("begin")
        for _ in range(PARTITIONS):
            fate.append(self.next_record())
            producer.run("send %s %d %s" % (self.input, *fate[-1]))

    def commit_abort_and_fence(self):
        first = self.start_producer()
        for end, fate in [("commit", self.committed), ("abort", self.aborted)] * 2:
            self.begin(first, fate)
            first.run(end)
        self.begin(first, self.aborted)
        self.expect_committed(self.input)
        # Only version 2 of the protocol starts a new epoch with each transaction.
        epoch = self.describe(self.writer_id)["producer_epoch"]
        protocol = 2 if epoch >= 4 else 1
        check(protocol == self.client.protocol, "the client uses version %d of the protocol: its epoch is %d" % (protocol, epoch))

        second = self.start_producer()
        result = first.attempt("commit")
        check(FENCED.search(result), "the commit of a fenced producer: " + result)
        self.begin(second, self.committed)
        second.run("commit")
        self.expect_committed(self.input)
        check(set(self.aborted) <= set(self.read(self.input, "read-uncommitted")), "the aborted records were never stored")
        self.close()

    # ---- consume, process, produce ----

    def start_copier(self):
        command = [*self.client.command, "copy", self.copier_id, self.input, self.output]
        self.copier = self.enter_context(Process(command, self.environment))

    def supervise(self):
        if self.copier and not self.copier.reader.is_alive():
            check(not self.client.fails_over, "the program ended: " + self.copier.messages())
            print("  restarting after: " + self.copier.messages()[-200:], flush=True)
            self.start_copier()

    def wait_for_progress(self):
        def has_progressed():
            self.supervise()
            return self.copier.lines.count("copied") >= TRANSACTIONS_BETWEEN_FAULTS + (before if self.copier is copier else 0)

        copier, before = self.copier, self.copier.lines.count("copied")
        wait_until(has_progressed, lambda: "no transaction commits: " + self.copier.messages())

    @contextlib.contextmanager
    def feeding(self):
        """Keeps adding input, so that the faults hit transactions in progress."""
        def feed():
            while not stop.wait(FEED_INTERVAL_S):
                self.committed.append(self.next_record())
                print(json.dumps(dict(zip(("partition", "value"), self.committed[-1]))), file=feeder.process.stdin, flush=True)

        with Process(["flotilla", "produce", self.input, "--from-json"], self.environment) as feeder:
            stop, thread = threading.Event(), threading.Thread(target=feed)
            thread.start()
            try:
                yield
            finally:
                stop.set()
                thread.join()
            feeder.finish()

    def kill_node(self, *which):
        subprocess.run([self.environment["COMPAT_KILL"], *which], env=self.environment, check=True, stdout=subprocess.DEVNULL)

    def copy_with_faults(self):
        self.start_copier()
        with self.feeding():
            self.wait_for_progress()
            for which in ["--transaction", self.copier_id], [self.output], ["--coordinator", self.copier_id]:
                self.kill_node(*which)
                self.wait_for_progress()
            self.cluster.local("start")
            self.copier.process.kill()  # Its successor must continue at the offsets of the last committed transaction.
            self.start_copier()
            self.wait_for_progress()
        self.expect_committed(self.output)


def run(cluster, client):
    """Raises Failure if the client's results differ from the model."""
    with Scenario(cluster, client) as scenario:
        scenario.commit_abort_and_fence()
        scenario.copy_with_faults()
