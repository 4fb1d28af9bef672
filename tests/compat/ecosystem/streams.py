"""Runs Analytics.java with exactly_once_v2.

Record caches are off, so every input record produces one update. The model holds all updates of each key in order, and a lost or
repeated input changes all later ones."""
import collections
import random
import shutil
import time

from compat.ecosystem.stage import EAGER_COMPACTION, expect_sequences, prefixed, values_by_key

INPUTS = ["lines", "payments", "orders", "shipments"]
OUTPUTS = ["word-counts", "payment-sums", "shipped-orders"]
WORDS = "ahoy anchor bow buoy deck hull keel mast port sail stern tide".split()
WINDOW_MS = 10000
STEPS_PER_FEED = 40


class Workload:
    def __init__(self, clients):
        self.clients = clients
        self.random = random.Random(1)
        self.model = {topic: collections.defaultdict(list) for topic in OUTPUTS}
        self.start_ms = int(time.time() * 1000)
        self.orders = 0

    def add(self, topic, key, amount):
        updates = self.model[topic][key]
        updates.append(str(int(updates[-1] if updates else 0) + amount))

    def send_line(self):
        words = self.random.choices(WORDS, k=5)
        self.clients.send("lines", None, " ".join(words))
        for word in words:
            self.add("word-counts", word, 1)

    def send_payment(self):
        """Sends a current payment, or a late one for the first window, whose sums must survive the whole test."""
        account, amount = "account-%d" % self.random.randrange(4), self.random.randrange(1, 100)
        timestamp = self.random.choice([self.start_ms, int(time.time() * 1000)])
        self.clients.send("payments", account, str(amount), timestamp=timestamp)
        self.add("payment-sums", "%s@%d" % (account, timestamp - timestamp % WINDOW_MS), amount)

    def send_order(self):
        """Sends an order, and for every second one the shipment of a much older order."""
        self.orders += 1
        self.clients.send("orders", str(self.orders), "order-%d" % self.orders)
        if self.orders % 2 == 0:
            old = self.orders // 2
            self.clients.send("shipments", str(old), "parcel-%d" % old)
            self.model["shipped-orders"][str(old)].append("order-%d+parcel-%d" % (old, old))

    def feed(self):
        for _ in range(STEPS_PER_FEED):
            self.send_line()
            self.send_payment()
            self.send_order()
            time.sleep(0.05)  # Spreads the input over many transactions.
        self.clients.flush()

    def complete(self):
        for topic in OUTPUTS:
            expect_sequences(values_by_key(self.clients.read(topic)), self.model[topic])


def run(stage):
    for topic in INPUTS + OUTPUTS:
        stage.clients.create(topic, 2)
    state = stage.directory / "state"
    settings = {"application.id": "analytics", "bootstrap.servers": stage.cluster.bootstrap, "state.dir": state,
                "processing.guarantee": "exactly_once_v2", "statestore.cache.max.bytes": 0, "repartition.purge.interval.ms": 2000,
                "consumer.session.timeout.ms": 15000, **prefixed("topic.", EAGER_COMPACTION)}
    workload = Workload(stage.clients)
    application = stage.start_java("streams", "Analytics", settings)
    workload.feed()
    stage.wait("the output is complete", workload.complete)
    yield "results"

    stage.kill_each_node(workload.feed, workload.complete)
    yield "kill-nodes"

    # The first record of each partition is an update that later ones have superseded.
    for store in "counts", "sums":
        stage.wait_for_compaction("analytics-%s-changelog" % store, lambda record: record.offset == 0)
    yield "compaction"

    workload.feed()
    stage.kill(application)
    shutil.rmtree(state)
    stage.start_java("streams", "Analytics", settings)
    workload.feed()
    stage.wait("the output is complete with restored state", workload.complete)
    yield "restore"
