"""The scenarios for NATS clients. Each raises Failure."""
import concurrent.futures
import contextlib
import re
import secrets
import threading
import time

from compat.nats.driver import Connection, FlotillaCluster, Message, eventually
from compat.nats.nats_server import NatsCluster
from compat.program import fails, numbers, same
from compat.secure import check

SECOND_NS = 10**9
NODES = 1, 2, 3
HEADERS = "Trace-Id=a:1,tenant=blue"
NO_RESPONDERS = "(?i)no ?respon"


class Case(contextlib.ExitStack):
    """Owns connections. `name` is a unique name for a stream, and the first token of its subjects."""

    def __init__(self, cluster, program):
        super().__init__()
        self.cluster, self.program, self.name = cluster, program, "%s-%d" % (program.name, next(numbers))
        # The URLs of a secure cluster contain the administrator's login, which would override a scenario's.
        self.urls = [re.sub("//.*@", "//", url) for url in cluster.environment["NATS_URL"].split(",")]

    def __truediv__(self, tokens):
        return self.name + "." + tokens

    def connect(self, node, *login):
        return self.enter_context(Connection(self.program, self.urls[node - 1], *login))

    def publisher(self):
        publisher = self.connect(1)
        publisher("subscribe", "probe." + self.name, "-", 0)
        return publisher

    def subscriber(self, node, pattern, group="-", limit=0):
        """Returns once the node of publisher() knows the subscription, which a flush does not guarantee in NATS."""
        subscriber = self.connect(node)
        subscriber("subscribe", self / pattern, group, limit)
        eventually(lambda: subscriber("request", "probe." + self.name, "-", "probe"))
        return subscriber

    def config(self, **settings):
        return {"name": self.name, "subjects": [self / ">"], "storage": "file", "num_replicas": 3, **settings}

    def stream(self, *bodies, **settings):
        js = self.connect(1)
        js("add-stream", self.config(**settings))
        eventually(lambda: js("stream", self.name))
        for body in bodies:
            js("store", self / body, "-", body)
        return js

    def consumer(self, name="worker", node=2, **settings):
        js = self.connect(node)
        js("add-consumer", self.name, durable(name, **settings))
        js("bind", self.name, name)
        js.may_lack_responder = not isinstance(self.cluster, FlotillaCluster)
        return js

    def await_counts(self, js, pending, ack_pending):
        eventually(lambda: js("consumer", self.name, "worker")[:2], [str(pending), str(ack_pending)].__eq__)

    def fetch_nothing(self, worker):
        """A pull can outlast the client's wait, and NATS would count an attempt for the message that it then takes."""
        same(worker("fetch", 1), [])
        eventually(lambda: worker("consumer", self.name, "worker")[3], "0".__eq__)


def durable(name, **settings):
    return {"durable_name": name, "ack_policy": "explicit", "ack_wait": 600 * SECOND_NS, **settings}


def series(count):
    return ["m%d" % next(numbers) for _ in range(count)]


def deliveries(messages):
    return [(message.body, message.deliveries) for message in messages]


# ---- core NATS ----

def wildcards(case):
    publisher = case.publisher()
    # Every pattern matches the last subject, so an unwanted message would arrive before the end.
    subjects = ["eu", "eu.new.big", "us.paid", "eu.new", "eu.paid"]
    wanted = {"eu.paid": ["eu.paid"], "*.paid": ["us.paid", "eu.paid"], "eu.*": ["eu.new", "eu.paid"],
              "eu.>": ["eu.new.big", "eu.new", "eu.paid"], ">": subjects}
    subscribers = {pattern: case.subscriber(NODES[i % 3], pattern) for i, pattern in enumerate(wanted)}
    for subject in subjects:
        publisher("publish", case / subject, "-", subject)
    for pattern, matches in wanted.items():
        same(subscribers[pattern].receive(len(matches)), [Message(case / subject, subject, "") for subject in matches])


def queue_groups(case):
    publisher, bodies = case.publisher(), series(200)
    groups = {group: [case.subscriber(node, "jobs", group) for node in nodes]
              for group, nodes in {"remote": (2, 3), "mixed": (1, 2), "-": (3,)}.items()}
    publisher("publish", case / "jobs", "-", *bodies)
    for members in groups.values():
        received = eventually(lambda: [body for member in members for body in member.bodies()], lambda got: set(got) == set(bodies))
        same(len(received), len(bodies))
    check(all(member.bodies() for member in groups["remote"]), "a member of the group received nothing")
    same(groups["-"][0].bodies(), bodies)


def request_reply(case):
    requester = case.publisher()
    for node in NODES:
        responder = case.subscriber(node, str(node), "service")
        for body in "small", "large" * 60000:
            same([(m.body, m.headers) for m in requester.messages("request", case / str(node), HEADERS, body)], [(body, HEADERS)])
        same(responder.receive(1)[0], Message(case / str(node), "small", HEADERS))


def no_responders(case):
    requester = case.publisher()

    def is_unanswered():
        fails(lambda: requester("request", case / "service", "-", "hello"), NO_RESPONDERS)

    is_unanswered()
    case.subscriber(2, "service")("close")
    eventually(is_unanswered)


def auto_unsubscribe(case):
    publisher, subscriber, bodies = case.publisher(), case.subscriber(2, "news", limit=3), series(10)
    publisher("publish", case / "news", "-", *bodies)
    # The probe follows the end of the subscription to the publisher's node. An earlier request would be lost, and time out.
    subscriber.receive(3)
    subscriber("request", "probe." + case.name, "-", "probe")
    # The client enforces the limit too, so only this shows that the server has ended the subscription.
    eventually(lambda: fails(lambda: publisher("request", case / "news", "-", "late"), NO_RESPONDERS))
    same([message.body for message in subscriber.receive(3)], bodies[:3])


def drain(case):
    publisher, leaving, before, after = case.publisher(), case.subscriber(1, "jobs", "workers"), series(500), series(20)
    staying = case.subscriber(3, "jobs", "workers")
    publisher("publish", case / "jobs", "-", *before)
    leaving("drain")
    publisher("publish", case / "jobs", "-", *after)
    eventually(staying.bodies, set(after).issubset)
    same(sorted(leaving.bodies() + staying.bodies()), sorted(before + after))


# ---- JetStream ----

def streams(case):
    js, other = case.stream("a", "a", subjects=[case / "a"]), case.connect(3)
    js("add-stream", case.config(subjects=[case / "a"]))
    fails(lambda: js("add-stream", case.config()), "10058|already in use")
    fails(lambda: js("add-stream", case.config(name=case.name + "-overlap")), "10065")
    fails(lambda: js("store", case / "b", "-", "b"), NO_RESPONDERS)
    js("update-stream", case.config(subjects=[case / "a", case / "b"], max_age=3600 * SECOND_NS))
    same(eventually(lambda: js("store", case / "b", "-", "b")), [case.name, "3", "false"])
    eventually(lambda: other("stream", case.name), ["3", "1", "3", "0", case / "a", case / "b"].__eq__)
    check(case.name in other("streams"), "the stream is not listed")
    other("purge-stream", case.name)
    same(js("stream", case.name)[:3], ["0", "4", "3"])
    js("delete-stream", case.name)
    eventually(lambda: fails(lambda: other("stream", case.name), "10059"))


def consumers(case):
    js, worker = case.stream("a", "b"), case.consumer(max_deliver=5)
    same(worker("consumer", case.name, "worker"), ["2", "0", "5", "0"])
    worker("add-consumer", case.name, durable("worker", max_deliver=7))
    same(deliveries(worker.fetch(1)), [("a", 1)])
    eventually(lambda: js("consumer", case.name, "worker"), ["1", "1", "7", "0"].__eq__)
    same((js("consumers", case.name), js("stream", case.name)[3]), (["worker"], "1"))
    js("delete-consumer", case.name, "worker")
    eventually(lambda: fails(lambda: worker("consumer", case.name, "worker"), "10014"))
    fails(lambda: js("add-consumer", "missing", durable("worker")), "10059")


def duplicates(case):
    js = case.stream()
    same(js("store", case / "a", "Nats-Msg-Id=one", "first"), [case.name, "1", "false"])
    for node in NODES:
        same(case.connect(node)("store", case / "a", "Nats-Msg-Id=one", "again"), [case.name, "1", "true"])
    same(js("store", case / "a", "Nats-Msg-Id=two", "second"), [case.name, "2", "false"])
    same([(m.body, m.headers) for m in case.consumer().fetch(2)], [("first", "Nats-Msg-Id=one"), ("second", "Nats-Msg-Id=two")])


def consume(case):
    js, worker, bodies = case.stream(), case.consumer(), series(1200)
    worker("consume")
    same(js("store-async", case / "a", *bodies), [str(i + 1) for i in range(len(bodies))])
    js("publish", case / "a", "-", "unconfirmed")
    same([message.body for message in worker.receive(len(bodies) + 1)], bodies + ["unconfirmed"])
    case.await_counts(js, 0, 0)


def shared_consume(case):
    """Workers on all nodes get equal shares of jobs that arrive one by one."""
    js, workers = case.stream(), [case.consumer(node=node) for node in NODES]
    for worker in workers:
        worker("consume")

    def run(count):
        before = [len(worker.bodies()) for worker in workers]
        for body in series(count):
            js("store", case / "a", "-", body)
            eventually(lambda: [worker.bodies() for worker in workers], lambda lists: any(body in bodies for bodies in lists))
        return [len(worker.bodies()) - earlier for worker, earlier in zip(workers, before)]

    # Only a job proves that a worker is waiting.
    eventually(lambda: run(1) and [len(worker.bodies()) for worker in workers], all)
    shares = run(30)
    check(sum(shares) == 30 and min(shares) >= 7, "the workers got %s of 30 jobs" % shares)


def metadata(case):
    start_s, js = int(time.time()), case.stream("skipped")
    for body in "a", "b":
        js("store", case / body, HEADERS, body)
    messages = case.consumer(deliver_policy="by_start_sequence", opt_start_seq=2).fetch(2)
    same([message[:-1] for message in messages], [(case / "a", "a", HEADERS, case.name, "worker", 2, 1, 1, 1),
                                                  (case / "b", "b", HEADERS, case.name, "worker", 3, 2, 1, 0)])
    check(all(start_s <= message.time_s <= time.time() for message in messages), "wrong times: %s" % messages)


def filters(case):
    js = case.stream("eu.new", "us.new", "eu.paid", "asia.new")
    wanted = {case.consumer("one", filter_subject=case / "eu.*"): [1, 3, 5],
              case.consumer("two", 3, filter_subjects=[case / "us.>", case / "eu.paid"]): [2, 3, 5],
              case.consumer("new", 1, deliver_policy="new"): [5]}
    js("store", case / "eu.paid", "-", "last")
    for worker, sequences in wanted.items():
        same([message.sequence for message in worker.fetch(len(sequences))], sequences)


def acknowledgements(case):
    kinds = "ack", "term", "delay", "nak"
    js, worker = case.stream(*kinds), case.consumer()
    for message in worker.fetch(len(kinds)):
        worker(message.body, message.body)
    same(deliveries(worker.fetch(1)), [("nak", 2)])
    worker("ack", "nak")
    same(worker("fetch", 1), [])
    case.await_counts(js, 0, 1)


def in_progress(case):
    js, worker = case.stream("slow", "abandoned"), case.consumer(ack_wait=6 * SECOND_NS)
    worker.fetch(2)

    def work():
        worker("progress", "slow")
        return worker.messages("fetch", 2)

    same(deliveries(eventually(work, bool)), [("abandoned", 2)])
    for body in "slow", "abandoned":
        worker("ack", body)
    case.await_counts(js, 0, 0)


def max_deliver(case):
    js, worker = case.stream("poison"), case.consumer(max_deliver=3)
    for count in 1, 2, 3:
        same(deliveries(worker.fetch(1)), [("poison", count)])
        worker("nak", "poison")
    case.fetch_nothing(worker)
    js("store", case / "a", "-", "next")
    same(deliveries(worker.fetch(1)), [("next", 1)])


def max_ack_pending(case):
    case.stream("a", "b", "c")
    worker = case.consumer(max_ack_pending=2)
    worker.fetch(2)
    case.fetch_nothing(worker)
    worker("ack", "a")
    same(deliveries(worker.fetch(1)), [("c", 1)])


def push(case):
    js, first, second = case.stream("a", "b"), case.connect(2), case.connect(3)
    first("push", case.name, case / ">", "worker", "-")
    same([(m.subject, m.consumer_sequence, m.pending) for m in first.receive(2)], [(case / "a", 1, 1), (case / "b", 2, 0)])
    case.await_counts(js, 0, 0)
    fails(lambda: second("push", case.name, case / ">", "worker", "-"), "(?i)already bound")
    first("close")
    eventually(lambda: second("push", case.name, case / ">", "worker", "-"))
    js("store", case / "c", "-", "c")
    same(deliveries(second.receive(1)), [("c", 1)])


def push_group(case):
    js, members, sent = case.stream(), [case.connect(node) for node in NODES], []
    for member in members:
        member("push", case.name, case / ">", "worker", "worker")
    while not all(member.bodies() for member in members):
        check(len(sent) < 500, "a member got none of %d messages" % len(sent))
        sent += series(10)
        js("store-async", case / "a", *sent[-10:])
    eventually(lambda: sorted(body for member in members for body in member.bodies()), sorted(sent).__eq__)


def ordered(case):
    """The messages exceed the first window of flow control."""
    js, bodies = case.stream(), [body.ljust(50000, "x") for body in series(60)]
    for start in range(0, len(bodies), 10):
        js("store-async", case / "a", *bodies[start:start + 10])
    for node, kind in (2, "push"), (3, "pull"):
        reader = case.connect(node)
        reader("ordered", case.name, case / "a", kind)
        same([(m.sequence, m.consumer_sequence) for m in reader.receive(len(bodies))], [(n + 1, n + 1) for n in range(len(bodies))])


def key_value(case):
    same(case.connect(len(case.urls))("bucket", case.name), ["3", "3", "2", "3", "a"] * (2 if case.program.name == "go" else 1))


def object_store(case):
    js = case.connect(len(case.urls))
    same(js("objects", case.name, 300000), ["300000", "a"] * (2 if case.program.name == "go" else 1))
    same(js("stream", "OBJ_" + case.name)[0], "5")  # Three chunks and two names.
    fails(lambda: js("store", "$O.%s.M.x" % case.name, "-", "late"), "sealed")


# ---- only Flotilla ----

def rejections(case):
    js = case.stream()
    for name, value in {"first_seq": 5, "sources": [{"name": case.name}]}.items():
        fails(lambda: js("add-stream", case.config(name="rejected", subjects=["rejected"], **{name: value})), name)
    fails(lambda: js("store", case / "a", "Nats-Rollup=all", "rejected"), "(?i)rollup")
    same((js("stream", case.name)[0], "rejected" in js("streams")), ("0", False))


def access_control(case):
    login = case.name, secrets.token_hex()

    def grant(resource):
        case.cluster.flotilla("acl", "grant", case.name, "--operation", "all", resource, case.name, "--prefix")

    def is_reported(text):
        eventually(lambda: " ".join(client("errors")).lower(), lambda errors: text in errors)

    case.cluster.flotilla("user", "create", case.name, "--new-password-file", "/dev/stdin", input=login[1])
    grant("--subject")
    client, responder = (eventually(lambda: case.connect(node, *login)) for node in (1, 2))
    # jnats reports this only after its connection timeout, also with a real NATS.
    fails(lambda: case.connect(3, case.name, "wrong"), "(?i)authorization violation")
    responder("subscribe", case / "service", "-", 0)
    same(eventually(lambda: client.messages("request", case / "service", "-", "hello"))[0].body, "hello")
    client("publish", "secret", "-", "denied")
    is_reported('permissions violation for publish to "secret"')
    client("subscribe", "secret", "-", 0)
    is_reported('permissions violation for subscription to "secret"')

    for resource, command in (("--topic", ("add-stream", case.config(subjects=[case / "stored"]))),
                              ("--queue", ("add-consumer", case.name, durable("worker")))):
        fails(lambda: responder(*command), "needs the right|may not")
        grant(resource)
        eventually(lambda: responder(*command))
    responder("store", case / "stored", "-", "allowed")
    responder("bind", case.name, "worker")
    same(deliveries(responder.fetch(1)), [("allowed", 1)])
    responder("ack", "allowed")


# ---- failures: these take a case for each client ----

class Traffic:
    """A connection that publishes and consumes. It is given one node, and must learn of the others from that node."""

    def __init__(self, case, stream, node):
        self.stream, self.subject, self.confirmed = stream, stream + "." + case.name, {}
        self.js = case.connect(node)
        self.first_port = self.js("port")
        self.js("add-consumer", stream, durable(case.name, filter_subject=self.subject, ack_wait=3 * SECOND_NS))
        self.js("bind", stream, case.name)
        self.confirmed["abandoned"] = int(self.js("store", self.subject, "-", "abandoned")[1])
        self.js.fetch(1)  # It is not acknowledged, so it must be delivered again.
        self.js("consume")
        self.readers = [case.connect(node), case.connect(node)]
        for reader, kind in zip(self.readers, ("push", "pull")):
            reader("ordered", stream, self.subject, kind)

    def run(self, stopping):
        while not stopping.wait(0.02):
            bodies = series(5)
            sequences = map(int, eventually(lambda: self.js("store-async", self.subject, *bodies)))
            self.confirmed.update((body, sequence) for body, sequence in zip(bodies, sequences) if sequence)

    def await_progress(self):
        wanted = len(self.confirmed) + 30
        eventually(lambda: len(self.confirmed), lambda count: count >= wanted)

    def missing(self):
        return [self.confirmed.items() - {(message.body, message.sequence) for message in connection.messages("received")}
                for connection in (self.js, *self.readers)]

    def check_order(self):
        for reader in self.readers:
            sequences = [message.sequence for message in reader.messages("received")]
            same(sequences, sorted(set(sequences)))


def survive_kill(cases, kills_leader):
    cluster, stream, stopping = cases[0].cluster, cases[0].name, threading.Event()
    cases[0].stream("first")("close")
    leader = cluster.leader(stream)
    connected = leader % 3 + 1
    clients = [Traffic(case, stream, connected) for case in cases]
    cases[0].callback(cluster.start)
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as threads:
        runs = [threads.submit(client.run, stopping) for client in clients]
        try:
            for client in clients:
                client.await_progress()
            cluster.kill(leader if kills_leader else connected)
            for client in clients:
                client.await_progress()
        finally:
            stopping.set()
    if isinstance(cluster, NatsCluster):
        # NATS may place a new ordered consumer on the killed server. nats.go retries with the same name, which keeps it there.
        cluster.start()
    for client, run in zip(clients, runs):
        run.result()
        eventually(lambda: (client.subject, client.missing()), lambda result: not any(result[1]))
        client.check_order()
        same(client.js("port") == client.first_port, kills_leader)
    print("  all %d confirmed messages were received" % sum(len(client.confirmed) for client in clients), flush=True)


def kill_leader(*cases):
    survive_kill(cases, True)


def kill_connected(*cases):
    survive_kill(cases, False)


CORE = [wildcards, queue_groups, request_reply, no_responders, auto_unsubscribe, drain]
JETSTREAM = [in_progress, streams, consumers, duplicates, consume, shared_consume, metadata, filters, acknowledgements, max_deliver,
             max_ack_pending, push, push_group, ordered]
STORES = [key_value, object_store]
KILLS = [kill_leader, kill_connected]
