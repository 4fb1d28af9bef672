"""The scenarios for share groups. Each gets a Case, and raises Failure."""
import concurrent.futures
import contextlib
import os
import subprocess
import threading
import time

from compat.program import Program, fails, has, numbers, same, until_timeout
from compat.secure import check
from compat.share.driver import Consumer
from support.install import COMPAT

LOCK_S = 15  # The shortest lock that Kafka allows by default.


class Case:
    """A topic and a share group. `client` consumes, and `java` does everything else."""

    def __init__(self, cluster, java, client, name):
        self.cluster, self.java, self.client = cluster, java, client
        suffix = "%s-%s-%d" % (client.name, name, os.getpid())
        self.topic, self.group = "topic-" + suffix, "group-" + suffix
        self.queue = self.group + "@" + self.topic

    def create_topic(self, partitions=1):
        self.partitions = partitions
        self.java.call("create", self.topic, partitions)

    def create_group(self, *settings, partitions=1):
        self.create_topic(partitions)
        self.java.call("configure", self.group, "share.auto.offset.reset=earliest", *settings)

    def create_queue(self, *options, partitions=1):
        self.create_topic(partitions)
        self.cluster.flotilla("queue", "create", self.queue, "--topic", self.topic, "--from", "beginning", *options)

    def produce(self, count, key="k", codec="none", ending="plain"):
        values = ["%d-%s-%d" % (i % self.partitions, key, next(numbers)) for i in range(count)]
        self.java.call("produce", self.topic, codec, ending, *values)
        return values

    def consumer(self, **options):
        return Consumer(self.client, self.group, self.topic, **options)

    def has_lag(self):
        return self.java.call("lag", self.group) != ["0"] * self.partitions

    def check_drained(self):
        """Checks that a new consumer receives only new records, and that no record is left after them."""
        with self.consumer() as consumer:
            consumer.expect(self.produce(self.partitions))
        for _ in until_timeout(lambda: "the lag stays at %s" % self.java.call("lag", self.group)):
            if not self.has_lag():
                return
            time.sleep(0.2)


# ---- the behavior of Kafka ----

def implicit(case):
    case.create_group(partitions=3)
    with case.consumer(mode="implicit") as consumer:
        consumer.expect(case.produce(3000), then=None)
        same(consumer.poll(), [])
    case.check_drained()


def explicit(case):
    case.create_group()
    values = case.produce(9)
    with case.consumer() as consumer:
        consumer.expect(values, then=None)
        consumer.settle(accept=values[0::3], release=values[1::3], reject=values[2::3])
        consumer.expect(values[1::3], count=2)
    case.check_drained()


def latest(case):
    case.create_topic()
    old = case.produce(3)
    with case.consumer() as consumer:
        for _ in until_timeout(lambda: "no record arrived"):
            case.produce(1)
            if deliveries := consumer.poll() or consumer.poll():
                return same(dict(deliveries).keys() & old, set())


def delivery_limit(case):
    case.create_group()
    values = case.produce(1)
    with case.consumer() as consumer:
        for count in range(1, 6):
            consumer.expect(values, count, then="release")
    case.check_drained()


def close(case):
    case.create_group()
    values = case.produce(3)
    with case.consumer() as consumer:
        consumer.expect(values, then=None)
    with case.consumer() as consumer:
        consumer.expect(values, count=2)


def crash(case):
    case.create_group("share.record.lock.duration.ms=%d" % (LOCK_S * 1000))
    values = case.produce(2)
    with Program(case.client.name, case.client.process.args, case.cluster.environment) as killed:
        consumer = Consumer(killed, case.group, case.topic, limit=1)
        consumer.expect(values[:1])
        consumer.expect(values[1:], then=None)
    with case.consumer() as consumer:
        consumer.expect(values[1:], count=2)


def expiry(case):
    case.create_group("share.record.lock.duration.ms=%d" % (LOCK_S * 1000))
    values = case.produce(1)
    with case.consumer(limit=1) as slow:
        slow.expect(values, then=None)
        with case.consumer(limit=1) as other:
            deliveries = other.receive()
            fails(lambda: slow.settle(accept=values), "InvalidRecordState|INVALID_RECORD_STATE")
            other.settle(accept=values)
        if deliveries == [(values[0], 3)]:  # Then `slow` must have fetched the second delivery ahead.
            deliveries = slow.receive()
        same(deliveries, [(values[0], 2)])
    case.check_drained()


def renew(case):
    """A renewed lock outlasts one that was acquired later."""
    case.create_group("share.record.lock.duration.ms=%d" % (LOCK_S * 1000))
    renewed, abandoned = case.produce(2)
    with contextlib.ExitStack() as stack:
        holder = stack.enter_context(case.consumer(limit=1))
        holder.expect([renewed], then=None)
        other = stack.enter_context(case.consumer(limit=1))
        for _ in until_timeout(lambda: "no lock expired"):
            holder.settle(renew=[renewed])
            if case.client.name == "java":  # Its next poll returns a renewed record again.
                holder.expect([renewed], then=None)
            deliveries = other.poll()
            if deliveries == [(abandoned, 1)]:  # This is skipped if the holder has fetched the record ahead.
                other = stack.enter_context(case.consumer(limit=1))
            elif deliveries:
                break
        # Each of the two earlier consumers may have fetched it ahead, and let it expire again.
        check(deliveries in ([(abandoned, count)] for count in (2, 3, 4)), "received %s" % deliveries)
        other.settle(accept=[abandoned])
        holder.settle(accept=[renewed])
    case.check_drained()


def many_consumers(case):
    """Four consumers hold different records of one batch at the same time."""
    case.create_group()
    values = case.produce(16, codec="zstd")  # Each consumer may fetch twice.
    with contextlib.ExitStack() as stack:
        consumers = [stack.enter_context(case.consumer(limit=2)) for _ in range(4)]
        held = [dict(consumer.receive()) for consumer in consumers]
        same([len(share) for share in held], [2] * 4)
        received = []
        for _ in until_timeout(lambda: "only these records arrived: %s" % received):
            for consumer, share in zip(consumers, held):
                received += share.items()
                if share:
                    consumer.settle(accept=share)
            if len(received) >= len(values):
                break
            held = [dict(consumer.poll()) for consumer in consumers]
        same(sorted(received), sorted((value, 1) for value in values))
    case.check_drained()


def compressed(case):
    case.create_group()
    with case.consumer(limit=30) as consumer:
        for codec in "gzip", "snappy", "lz4", "zstd":
            consumer.expect(case.produce(100, codec=codec))
    case.check_drained()


def transactions(case):
    case.create_group("share.isolation.level=read_committed", partitions=2)
    batches = [case.produce(10, ending=ending) for ending in ("abort", "commit", "abort", "plain", "abort", "commit")]
    with case.consumer() as consumer:
        consumer.expect(sum(batches[1::2], []))
    case.check_drained()


def tools(case):
    def tool(name, *words):
        return " ".join(case.java.call("tool", name, "--bootstrap-server", case.cluster.environment["KAFKA_BOOTSTRAP"], *words))

    def configs(*words):
        return tool("org.apache.kafka.tools.ConfigCommand", "--entity-type", "groups", "--entity-name", case.group, *words)

    def groups(*words):
        return tool("org.apache.kafka.tools.consumer.group.ShareGroupCommand", *words)

    def group(*words):
        return groups("--group", case.group, *words)

    def console(values):
        has(tool("org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--topic", case.topic, "--group", case.group,
                 "--max-messages", len(values), "--timeout-ms", 60000), "^" + " ".join(values))

    def offsets_are(start, lag):
        has(group("--describe"), r"%s %s 0 %s %d$" % (case.group, case.topic, start, lag))

    case.create_topic()
    values = case.produce(5)
    has(configs("--alter", "--add-config", "share.auto.offset.reset=earliest"), "Completed")
    fails(lambda: configs("--alter", "--add-config", "share.auto.offset.reset=never"), "InvalidConfiguration")
    has(configs("--describe"), "share.auto.offset.reset=earliest")
    has(configs("--describe", "--all"), "share.record.lock.duration.ms=30000")
    console(values)
    values += case.produce(2)
    offsets_are("[05]", 2)  # Kafka stores a new start offset only with a later write.
    with case.consumer() as consumer:
        consumer.expect(values[5:])
        has(groups("--list"), case.group)
        has(groups("--list", "--state", "stable"), case.group + " Stable")
        has(tool("org.apache.kafka.tools.GroupsCommand", "--list"), case.group + " Share share")
        has(group("--describe", "--state"), "Stable 1$")
        has(group("--describe", "--members"), r"127\.0\.0\.1 consumer-.* %s:0$" % case.topic)
        fails(lambda: has(group("--delete"), "successful"), "(?i)not ?empty")
    has(group("--describe", "--state"), "Empty 0$")
    group("--reset-offsets", "--topic", case.topic, "--to-earliest", "--execute")
    offsets_are(0, 7)
    console(values)
    case.produce(3)
    group("--reset-offsets", "--all-topics", "--to-latest", "--execute")
    offsets_are(10, 0)
    console(case.produce(1))
    has(group("--delete-offsets", "--topic", case.topic), case.topic + " Successful")
    same(case.java.call("lag", case.group), [])
    has(group("--delete"), "successful")
    check(case.group not in groups("--list"), "the deleted group is listed")


# ---- the settings of the queue ----

def backoff(case):
    case.create_queue("--backoff-min", "1h", "--backoff-max", "1h")
    with case.consumer() as consumer:
        consumer.expect(case.produce(1), then="release")
        consumer.expect(case.produce(3))
        same(consumer.poll(), [])
    check(case.has_lag(), "the released record is gone")


def dead_letters(case):
    case.create_queue("--max-attempts", "2", "--backoff-min", "100ms")
    with case.consumer() as consumer:
        failing = case.produce(1)
        consumer.expect(failing, then="release")
        consumer.expect(failing, count=2, then="release")
        rejected = case.produce(1)
        consumer.expect(rejected, then="reject")
    case.check_drained()
    has(case.cluster.flotilla("queue", "dead", "list", case.queue), "(?s)(?=.*delivery_limit)(?=.*rejected)")
    letters = case.cluster.flotilla("queue", "receive", case.queue + ".dead", "--count", "2", timeout=60)
    same(sorted(letters.split()), sorted(failing + rejected))


def altered(case):
    """A running group gets back-off and dead letters."""
    case.create_group()
    with case.consumer() as consumer:
        consumer.expect(case.produce(1))
        case.cluster.flotilla("queue", "alter", case.queue, "--backoff-on", "failed", "--backoff-min", "5m", "--dead-letter", "queue")
        consumer.expect(case.produce(1))
        consumer.expect(case.produce(1), then="release")
        rejected = case.produce(1)
        consumer.expect(rejected, then="reject")
    for _ in until_timeout(lambda: "no dead letter"):
        if "rejected" in case.cluster.flotilla("queue", "dead", "list", case.queue):
            return has(case.cluster.flotilla("queue", "dead", "show", case.queue), rejected[0])


def accept_oldest(consumer, keys):
    """`keys` has the unsettled values of each key. Accepts one poll, which may return only the first of each."""
    counts = dict(consumer.receive())
    oldest = {values[0]: values for values in keys if values}
    check(counts.keys() <= oldest.keys(), "received %s while waiting for %s" % (list(counts), list(oldest)))
    consumer.settle(accept=counts)
    for value in counts:
        oldest[value].pop(0)
    return counts


def key_order(case):
    case.create_queue("--order", "key", "--backoff-min", "100ms", "--lease", "5m")
    ada = case.produce(3, key="ada")
    with Consumer(case.java, case.group, case.topic, limit=1) as first:
        first.expect(ada[:1], then=None)
        keys = [case.produce(3, key=key) for key in ("bob", "eve")]  # By fetching ahead, `first` can block one of them.
        with case.consumer(limit=10) as second:
            while all(keys):
                accept_oldest(second, keys)
        first.settle(release=ada[:1])
        keys.append(list(ada))
        counts = {}
        while any(keys):
            counts.update(accept_oldest(first, keys))
        same([counts[value] for value in ada], [2, 1, 1])
    case.check_drained()


# ---- failures ----

def kill(case):
    """Kills nodes under two working consumers, which release each first delivery. Every record must return,
    and none after its acceptance was confirmed."""
    case.create_queue("--max-attempts", "none", "--backoff-on", "none", "--lease", "5s", partitions=3)
    produced, accepted, confirmed, stop = set(), set(), set(), threading.Event()

    def work():
        with case.consumer(limit=5) as consumer:
            while not stop.is_set():
                counts = dict(consumer.poll())
                check(confirmed.isdisjoint(counts), "delivered after a confirmed acceptance: %s" % (counts.keys() & confirmed))
                repeated = {value for value in counts if counts[value] > 1}
                time.sleep(0.02)  # Most kills then find records that are held.
                results = consumer.try_settle(accept=repeated, release=counts.keys() - repeated)
                accepted.update(repeated)
                confirmed.update(v for v in repeated if {r for p, r in results if v.startswith(p + "-")} == {"ok"})

    def wait_for(condition):
        for _ in until_timeout(lambda: "records are missing: %s" % sorted(produced - accepted)[:5]):
            for worker in concurrent.futures.wait(workers, timeout=0.05).done:
                worker.result()
            if condition():
                return

    # A consumer is connected to the coordinator and to each leader, so every node is killed as well.
    kill_node = os.path.join(COMPAT, "kill_node")
    kills = [[kill_node, case.topic], [kill_node, "--coordinator", case.group],
             *(["flotilla", "local", "kill", node, "--dir", case.cluster.environment["COMPAT_CLUSTER"]] for node in "123")]
    with concurrent.futures.ThreadPoolExecutor() as threads, contextlib.ExitStack() as stack:
        stack.callback(case.cluster.local, "start")
        stack.callback(stop.set)
        workers = [threads.submit(work) for _ in range(2)]
        for command in kills:
            case.cluster.local("start")
            values = case.produce(300)
            wait_for(lambda: not confirmed.isdisjoint(values))
            subprocess.run(command, env=case.cluster.environment, check=True, stdout=subprocess.DEVNULL)
            produced.update(values, case.produce(30))
            wait_for(lambda: accepted == produced)
        wait_for(lambda: not case.has_lag())
    for worker in workers:
        worker.result()
    case.check_drained()


# ---- a secure cluster, where the client's user has the client's name ----

def acls(case):
    """The rights on the group and the topic are sufficient, and each is necessary."""
    case.create_group()
    case.cluster.flotilla("acl", "grant", case.client.name, "--consumer", "--topic", case.topic, "--group", case.group)
    with case.consumer() as consumer:
        consumer.expect(case.produce(3))
        consumer.expect(case.produce(1), then="reject")
    case.check_drained()
    case.java.call("create", "secret-" + case.topic, 1)
    for group, topic, denied in ("secret", case.topic, "group"), (case.group, "secret-" + case.topic, "topic"):
        consumer = Consumer(case.client, group, topic)
        fails(consumer.receive, "(?i)%s_?authorization" % denied)


KAFKA = [renew, expiry, tools, implicit, explicit, latest, delivery_limit, close, crash, many_consumers, compressed, transactions]
QUEUE = [backoff, dead_letters, altered, key_order]
