"""Draws the steps of a sequence, and compares their effects on both brokers."""
import collections
import contextlib
import random
import time
import uuid

from clients import COUNT, EXCHANGES, QUEUES, Broker

KEYS = ("a", "a.b", "b")
PATTERNS = KEYS + ("a.*", "#")
CONVERGE_S = 8
# A step is followed by a pause without change, because neither broker reports that it has finished reacting. If a delivery
# comes later than that, it races with the next step. A sequence with a difference is therefore repeated with longer pauses.
PAUSES_S = (0.01, 0.2)
WEIGHTS = dict(declare_queue=6, delete_queue=1, purge=1, declare_exchange=3, delete_exchange=0.5, bind=7, unbind=1.5, publish=30,
               consume=6, cancel=3, get=5, ack=8, ack_all=1, ack_unknown=0.2, reject=10, recover=1, close_channel=1,
               close_connection=1, drop_connection=1)


class Difference(Exception):
    pass


class Generator:
    """Most declarations repeat the one that the seed has chosen for the name; the others conflict with it.

    Even seeds have quorum queues, and therefore leave out what differs for those: priorities, conditional deletion, and the
    number of consumers. A sequence has either dead letters or queues that reject messages."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.has_quorum = seed % 2 == 0
        self.has_dead_letters = self.chance(0.6)
        self.queues = {queue: self.draw_queue(queue) for queue in QUEUES}
        self.exchanges = {exchange: self.draw_exchange() for exchange in EXCHANGES}
        self.published = 0

    def chance(self, probability):
        return self.random.random() < probability

    def draw_queue(self, queue):
        kind = self.random.choice(("classic", "exclusive", "auto-delete", "transient") + ("quorum",) * 4 * self.has_quorum)
        arguments = {"x-queue-type": "quorum" if kind == "quorum" else "classic"}
        if self.chance(0.4):
            arguments |= {"x-delivery-limit": 1} if kind == "quorum" else {"x-max-priority": 2}
        if self.chance(0.3) and (self.has_dead_letters or kind != "quorum"):
            arguments |= {"x-max-length": 3, "x-overflow": "drop-head" if self.has_dead_letters else "reject-publish"}
        if self.has_dead_letters and queue != QUEUES[-1] and self.chance(0.6):
            # The last queue keeps its dead letters from returning, so no cycle includes a delivery limit.
            arguments |= ({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": QUEUES[-1]} if "x-delivery-limit" in arguments
                          else {"x-dead-letter-exchange": self.random.choice(EXCHANGES)})
        return dict(durable=kind not in ("exclusive", "transient"), exclusive=kind == "exclusive",
                    auto_delete=kind in ("auto-delete", "transient"), arguments=arguments)

    def draw_exchange(self):
        return dict(exchange_type=self.random.choice(("direct", "fanout", "topic")), auto_delete=self.chance(0.3))

    def draw_arguments(self, method, client, clients):
        """Returns None if the client cannot take that step now."""
        choose = self.random.choice
        queue, exchange = choose(QUEUES), choose(EXCHANGES)
        is_consumed = any(queue in other.consumers for other in clients)
        is_held = any(key[0] == queue for other in clients for key in other.unacknowledged)
        declared = client.declared.get(queue, {})
        is_quorum = declared.get("x-queue-type") == "quorum"
        if method in ("consume", "get") and is_quorum and (is_consumed or is_held):
            return None  # One message at a time, because the order of returned ones differs.
        if method == "declare_queue":
            flags = self.draw_queue(queue) if self.chance(0.1) else self.queues[queue]
            return None if flags["auto_delete"] and is_consumed else dict(queue=queue, **flags)
        if method == "declare_exchange":
            return dict(exchange=exchange, **(self.draw_exchange() if self.chance(0.1) else self.exchanges[exchange]))
        if method == "delete_queue":
            return dict(queue=queue, **({} if self.has_quorum else dict(if_unused=self.chance(0.3), if_empty=self.chance(0.3) and not is_held)))
        if method == "delete_exchange":
            return dict(exchange=exchange, if_unused=self.chance(0.5))
        if method in ("bind", "unbind"):
            if any(queue in other.exclusive for other in clients if other is not client):
                return None
            return dict(destination=choose(EXCHANGES) if self.chance(0.15) else queue, exchange=exchange, key=choose(PATTERNS))
        if method == "publish":
            self.published += 1
            route = dict(exchange="", key=queue) if self.chance(0.4) else dict(exchange=exchange, key=choose(KEYS))
            return dict(route, body=f"m{self.published}", mandatory=self.chance(0.5), priority=None if self.has_quorum else choose((None, 1, 2)))
        if method == "consume":  # With two consumers, each broker could choose either.
            auto_ack = declared.get("x-overflow") == "drop-head" or "x-delivery-limit" in declared or self.chance(0.15)
            return None if is_consumed else dict(queue=queue, prefetch=1 if is_quorum else choose((0, 1, 3)), auto_ack=auto_ack)
        if method == "cancel":
            return dict(queue=queue) if queue in client.consumers else None
        if method == "get":
            return dict(queue=queue, auto_ack=self.chance(0.3))
        if method == "purge":
            return dict(queue=queue)
        if method in ("ack", "reject", "ack_all") and not client.unacknowledged:
            return None
        if method in ("ack", "reject"):
            queue, body = choose(sorted(client.unacknowledged))
            return dict(queue=queue, body=body, **(dict(requeue=self.chance(0.6)) if method == "reject" else {}))
        return {}

    def steps(self, count, clients):
        """Yields the index of a client, its method and the arguments. The first steps create all definitions."""
        yield from ((0, "declare_exchange", dict(exchange=name, **flags)) for name, flags in self.exchanges.items())
        yield from ((0, "declare_queue", dict(queue=name, **flags)) for name, flags in self.queues.items())
        yield from ((0, "bind", self.draw_arguments("bind", clients[0], clients)) for _ in range(5))
        while count > 0:
            index, (method,) = self.random.randrange(COUNT), self.random.choices(list(WEIGHTS), WEIGHTS.values())
            if (arguments := self.draw_arguments(method, clients[index], clients)) is not None:
                count -= 1
                yield index, method, arguments


def converge(brokers, pause_s):
    """Returns the view that both brokers have kept during a pause."""
    end, agreed = time.monotonic() + CONVERGE_S, None
    while True:
        expected, actual = (broker.observe() for broker in brokers)
        if expected == actual == agreed:
            return agreed
        agreed = expected if expected == actual else None
        if agreed is None and time.monotonic() > end:
            keys = [key for key in expected | actual if expected.get(key) != actual.get(key)]
            raise Difference(*({key: view.get(key) for key in keys} for view in (expected, actual)))
        time.sleep(pause_s)


def run_sequence(brokers, generator, steps, pause_s, log, counts):
    for index, method, arguments in generator.steps(steps, brokers[0].clients):
        log.append(f"client {index}: {method} {arguments}")
        expected, actual = (broker.clients[index].execute(method, arguments) for broker in brokers)
        if expected != actual:
            raise Difference(expected, actual)
        view = converge(brokers, pause_s)
        log[-1] += f" -> {expected}\n      { {key: value for key, value in view.items() if value is not None} }"
        counts.update(steps=1, deliveries=sum(map(len, brokers[0].events.values())))
        for broker in brokers:
            broker.events.clear()


def find_difference(urls, seed, options, counts):
    """Returns the lines of a report, or None."""
    for pause_s in PAUSES_S:
        prefix, generator, log = uuid.uuid4().hex[:6] + ".", Generator(seed), []
        with contextlib.ExitStack() as stack:
            brokers = [stack.enter_context(contextlib.closing(Broker(nodes, prefix, generator.has_quorum))) for nodes in urls]
            try:
                return run_sequence(brokers, generator, options.steps, pause_s, log, counts)
            except Difference as difference:
                counts["repetitions"] += pause_s != PAUSES_S[-1]
                expected, actual = difference.args
    definitions = [f"{name}: {flags}" for name, flags in (generator.queues | generator.exchanges).items()]
    return [*definitions, *(log if options.verbose else log[-10:]), f"RabbitMQ: {expected}", f"Flotilla: {actual}"]


def compare(rabbitmq_url, flotilla_urls, options):
    """Returns the exit status."""
    counts = collections.Counter()
    for seed in options.seeds:
        report = find_difference(([rabbitmq_url], flotilla_urls), seed, options, counts)
        counts["failed"] += report is not None
        print(f"seed {seed}: " + ("\n  ".join(["DIFFERS", *report]) if report else "equal"), flush=True)
    print("{failed} of {0} sequences differ; {steps} steps, {deliveries} deliveries; {repetitions} repeated with longer pauses"
          .format(len(options.seeds), **{name: counts[name] for name in ("failed", "steps", "deliveries", "repetitions")}))
    return int(counts["failed"] > 0)
