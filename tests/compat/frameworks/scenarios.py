"""The scenarios, which ../README.md describes. Each takes a running driver.Application, and can run beside the others and repeatedly."""
import collections
import concurrent.futures
import contextlib
import functools
import threading

from compat.program import TIMEOUT_S, fails, has, numbers, same
from compat.secure import Failure, check

ALWAYS = 99  # More failures than any handler has attempts.
KEYS = ["key%d" % number for number in range(12)]


def deaths(delivery):
    return [(death["queue"], death["reason"], death["count"]) for death in delivery.headers.get("x-death", [])]


def queue_name(app, destination):
    return destination + ".shop" if app.is_spring else destination


def groups(app):
    receivers = ["shipping"] + (["anonymous"] if app.is_spring or not app.is_kafka else [])
    handlers, probes = {"billing1", "billing2", *receivers}, []

    def all_have_joined():
        probes.extend(id for key in KEYS for id in app.send("orders", key=key))
        return {d.handler for d in app.deliveries(probes)} == handlers

    app.wait_until(all_have_joined, lambda: "only %s receive" % {d.handler for d in app.deliveries(probes)})
    ids = [id for key in KEYS for id in app.send("orders", count=3, key=key)]
    same({d.handler for d in app.expect(ids, billing=1, **dict.fromkeys(receivers, 1))}, handlers)


def partitions(app):
    ids = {key: [] for key in KEYS}
    for key in KEYS * 3:
        ids[key] += app.send("accounts", count=5, key=key)
    header = {"spring-kafka": "kafka_receivedPartitionId", "spring-amqp": "amqp_consumerQueue", "nest-kafka": "partition"}.get(app.name)
    used = set()
    for sent in ids.values():
        deliveries = app.expect(sent, accounts=1)
        same([d.id for d in deliveries], sent)
        same(len(places := {d.headers.get(header) for d in deliveries}), 1)
        used |= places
    same(len(used), 3 if header else 1)


def retries(app):
    app.expect(app.send("payments", failures=2), payments=3)


def dead_letters(app):
    bad, good = app.send("payments", ALWAYS), app.send("payments")
    first, *_, dead = app.expect(bad, payments=3, dead=1)
    app.expect(good, payments=1)
    same(dead.headers["trace"], "trace-" + bad[0])
    if app.name == "spring-kafka":
        same(dead.headers["x-original-topic"], "payments")
        same(int.from_bytes(dead.headers["x-original-offset"].encode("latin-1"), "big"), first.headers["kafka_offset"])
    elif app.name == "spring-amqp":  # The binder has published a copy, so the broker has recorded no death.
        same((dead.headers["x-original-exchange"], dead.headers["x-original-routingKey"], deaths(dead)), ("payments", "payments", []))
    elif app.is_kafka:
        same(dead.headers["origin"], "payments")
    else:
        same((deaths(dead), dead.headers["x-first-death-queue"]), ([("payments", "rejected", 1)], "payments"))
    if app.is_spring:
        has(dead.headers["x-exception-stacktrace"], "IllegalStateException: declined")


def retry_cycle(app):
    queue = queue_name(app, "cycle")
    waiting = queue + (".dlq" if app.is_spring else ".wait")
    for failures, attempts in (2, 3), (ALWAYS, 4):
        same([deaths(d) for d in app.expect(app.send("cycle", failures), cycle=attempts)],
             [[]] + [[(waiting, "expired", count), (queue, "rejected", count)] for count in range(1, attempts)])


def republished_cycle(app):
    deliveries = app.expect(app.send("republished", failures=3), republished=4)
    same([d.headers["amqp_retryCount"] for d in deliveries], [0, 1, 2, 3])
    # The binder counts by itself, because RabbitMQ 4 restarts the count of a message that is published again. Flotilla continues it.
    same([[death[:2] for death in deaths(d)] for d in deliveries], [[]] + [[("republished.shop.dlq", "expired")]] * 3)


def delivery_limit(app):
    app.expect(app.send("limited", failures=2), limited=3)
    *attempts, dead = app.expect(app.send("limited", ALWAYS), limited=3, dead=1)
    same([d.headers.get("x-delivery-count") for d in attempts], [None, 1, 2])
    same(deaths(dead), [(queue_name(app, "limited"), "delivery_limit", 1)])


def batches(app):
    ids = app.send("batches", count=50)
    deliveries = app.expect(ids, batches=1)
    same([d.id for d in deliveries], ids)
    if app.is_spring:
        check(len({d.headers["batch"] for d in deliveries}) < len(ids), "each message came alone")
        app.expect(app.send("batches", ALWAYS, count=5), batches=1, dead=1)


def transactions(app):
    before, bad, after = app.send("transfers", count=3), app.send("transfers", ALWAYS), app.send("transfers", count=3)
    app.expect(before + after, transfers=1, ledger=1)
    app.expect(bad, transfers=1, dead=1)


def manual(app):
    ids = app.send("manual", failures=2) + app.send("manual", failures=2)
    deliveries = app.expect(ids, manual=3)
    if not app.is_kafka:
        flag = "amqp_redelivered" if app.is_spring else "redelivered"
        same([str(d.headers[flag]).lower() for d in deliveries if d.id == ids[0]], ["false", "true", "true"])


def request_reply(app):
    ids = ["quote-%d" % next(numbers) for _ in range(11)]
    request = functools.partial(app.program.call, "request", TIMEOUT_S * 1000)
    with concurrent.futures.ThreadPoolExecutor() as threads:
        same(list(threads.map(lambda id: request(0, id), ids[1:])), [[id + "/1", id + "/2"] for id in ids[1:]])
    fails(lambda: request(ALWAYS, ids[0]), "declined")
    app.expect(ids, quotes=1)


COMMON = [groups, partitions, retries, dead_letters, manual]
SCENARIOS = {
    "spring-kafka": [*COMMON, batches, transactions],
    "spring-amqp": [*COMMON, batches, transactions, retry_cycle, republished_cycle, delivery_limit],
    "nest-kafka": [*COMMON, batches, transactions, request_reply],
    "nest-amqp": [*COMMON, retry_cycle, delivery_limit, request_reply],
}
# The destinations that have traffic during the rolling restart, besides `accounts`.
STEADY = {
    "spring-kafka": "orders payments manual batches transfers",
    "spring-amqp": "orders payments manual batches transfers cycle republished limited",
    "nest-kafka": "orders payments manual batches transfers quotes dead",
    "nest-amqp": "orders payments manual cycle limited quotes",
}


class Sender(threading.Thread):
    """Sends the messages of one key, each after the confirmation of the one before, and repeats a send that fails."""
    INTERVAL_S = 0.1
    REQUEST_TIMEOUT_MS = 5000  # A request or its reply can be lost with its connection, with any broker.

    def __init__(self, app, destination, key):
        super().__init__()
        self.app, self.destination, self.key = app, destination, key
        self.confirmed, self.repeated, self.stopping = [], set(), threading.Event()
        self.failures = 1 if destination in ("cycle", "republished") else 0
        self.receivers = {"orders": [["shipping"], ["billing1", "billing2"]], "transfers": [["ledger"]]}.get(destination, [[destination]])

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()

    def run(self):
        command = ["request", self.REQUEST_TIMEOUT_MS] if self.destination == "quotes" else ["send", self.destination, self.key]
        while not self.stopping.wait(self.INTERVAL_S):
            id = "steady-%s-%s-%d" % (self.destination, self.key, len(self.confirmed))
            try:
                self.app.program.call(*command, self.failures, id)
                self.confirmed.append(id)
            except Failure:
                self.repeated.add(id)

    def attempts(self, handlers):
        return [d.id for d in self.app.deliveries(self.confirmed, *handlers)]

    def unprocessed(self, count):
        """Returns those of the first `count` messages with which a receiver has not yet succeeded."""
        attempts = [collections.Counter(self.attempts(handlers)) for handlers in self.receivers]
        return [id for id in self.confirmed[:count] if any(counts[id] <= self.failures for counts in attempts)]

    def wait_until_processed(self, count):
        self.app.wait_until(lambda: len(self.confirmed) >= count, lambda: "no send to %s succeeds" % self.destination)
        self.app.wait_until(lambda: not self.unprocessed(count), lambda: "confirmed but not processed: %.200s" % self.unprocessed(count))

    def verify(self):
        """Returns the number of repeated attempts."""
        self.wait_until_processed(len(self.confirmed))
        attempts = self.attempts(self.receivers[0])
        # Any broker may repeat a message, but the first attempts must be in the order of sending.
        same(list(dict.fromkeys(attempts)), self.confirmed)
        # KafkaJS does not fence its offsets by the group's generation, so only Spring promises exactly once.
        if self.destination == "transfers" and self.app.name == "spring-kafka":
            same([id for id, count in collections.Counter(attempts).items() if count > 1 and id not in self.repeated], [])
        return len(attempts) - len(self.confirmed) * (1 + self.failures)


def rolling_restart(app, cluster):
    def wait_for_progress():
        for sender, count in [(sender, len(sender.confirmed) + 10) for sender in senders]:
            sender.wait_until_processed(count)

    routes = [("accounts", key) for key in KEYS[:6]] + [(destination, "key") for destination in STEADY[app.name].split()]
    with contextlib.ExitStack() as stack:
        senders = [stack.enter_context(Sender(app, *route)) for route in routes]
        wait_for_progress()
        for node in "1", "2", "3":
            cluster.local("restart", node)
            wait_for_progress()
        # KafkaJS repeats messages when its coordinator moves, which the exact counts of later scenarios would not allow.
        cluster.flotilla("cluster", "balance", "pause")
        wait_for_progress()
    repeats = sum(sender.verify() for sender in senders)
    print("  %d confirmed, %d sent again, %d processed again" % (sum(len(s.confirmed) for s in senders), sum(len(s.repeated) for s in senders), repeats))
