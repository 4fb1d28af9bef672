"""Draws the steps for four clients, three queues, two exchanges and three policies."""
from differential.amqp.client import EXCHANGES, QUEUES
from differential.amqp.session import COUNT, LONG_TTL_MS, NORMAL_PRIORITY, SHORT_TTL_MS
from differential.lockstep.session import BaseGenerator

KEYS = ("a", "a.b", "b")
PATTERNS = KEYS + ("a.*", "#")
HEADERS = {"colour": ("red", "blue"), "size": (1, 2), "x-kind": ("a", "b")}
DEATH_HEADERS = {"x-first-death-reason": ("rejected", "expired", "maxlen"), "x-last-death-reason": ("rejected", "expired"),
                 "x-first-death-queue": QUEUES[:2], "x-last-death-queue": QUEUES[:2]}
POLICIES = ("low", "high", "operator")
WEIGHTS = dict(declare_queue=6, delete_queue=0.7, purge=1, declare_exchange=3, delete_exchange=0.5, bind=7, unbind=1.5, publish=35,
               consume=10, cancel=3, get=4, ack=8, ack_all=1, ack_unknown=0.2, reject=12, recover=1, close_channel=1,
               close_connection=1, drop_connection=1)
PROPERTIES = dict(content_type=("text/plain",), content_encoding=("gzip", ""), delivery_mode=(None, 1), correlation_id=("c",), reply_to=("r",),
                  message_id=("m",), timestamp=(0, 2**40), type=("t",), user_id=("guest",), app_id=("a",), cluster_id=("c",))
OTHER_HEADERS = {"ratio": (1.5,), "flag": (True, None), "type": ("t",), "list": ([], [1, "a"]), "table": ({"a": {"b": 2**40}},), "CC": (["b"],),
                 "BCC": (["a"],)}


class Generator(BaseGenerator):
    """Most declarations repeat the one that the seed has chosen for the name; the others conflict with it.

    Even seeds have quorum queues. The inputs of the known differences are rare, because a sequence loses its state at each.

    RabbitMQ leaves open the order of messages that different processes send to a queue. So only one queue, the `source`, has both a
    dead-letter exchange and limits that remove messages. It has no bindings, and its consumers have their own clients."""

    def __init__(self, seed, has_faults):
        super().__init__(seed, has_faults)
        self.has_quorum = seed % 2 == 0
        self.has_dead_letters = self.chance(0.75)
        self.has_transactions = self.has_dead_letters and not has_faults and self.chance(0.5)
        self.has_priorities = self.chance(0.4)
        self.priorities = (None, 0, 1, 2, NORMAL_PRIORITY) + (5, 9) * self.chance(0.3)
        self.source, worker = self.random.sample(QUEUES[:2], 2) if self.has_dead_letters else (None, None)
        self.with_dead_letters = {self.source, worker if self.chance(0.8) else None}
        self.with_limits = set(QUEUES) - self.with_dead_letters | {self.source}
        self.delay_queue = self.source if self.chance(0.3) else None  # It has short TTLs, and therefore no consumers.
        self.sorter = EXCHANGES[0] if self.has_dead_letters and self.chance(0.4) else None  # It routes only by death headers.
        self.weights = dict(WEIGHTS)
        if self.has_transactions:
            self.weights |= dict(commit=10, rollback=3)
        if not has_faults:
            self.weights |= dict(read_definitions=1.5)
        if not has_faults and self.chance(0.6):
            self.weights |= dict(set_policy=5, delete_policy=1.5)
        if not has_faults and self.chance(0.1 if self.has_quorum else 0.6):
            self.weights |= dict(set_global_prefetch=5, occupy=3)
        self.queues = {queue: self.draw_queue(queue) for queue in QUEUES}
        self.exchanges = {exchange: self.draw_exchange() for exchange in EXCHANGES}
        if self.sorter:
            self.exchanges[self.sorter] = dict(exchange_type="headers", auto_delete=False)
        self.favorite = self.choose(*QUEUES)  # It gets most steps, so that its consumer holds several messages.
        if has_faults:  # It takes the backlog.
            self.queues[QUEUES[-1]] = dict(durable=True, arguments={"x-queue-type": "quorum" if self.has_quorum else "classic"})

    def draw_ttl(self, may_be_short):
        return LONG_TTL_MS if self.has_faults else self.choose(0, LONG_TTL_MS, SHORT_TTL_MS if may_be_short else 0)

    def draw_settings(self, queues, probability):
        """Returns keys of a policy that suit all of the queues."""
        settings = {}
        if self.with_limits >= set(queues):
            if self.chance(probability * (0.3 if self.has_quorum and not self.has_dead_letters else 1)):
                drops = self.has_dead_letters and (self.source in queues or self.chance(0.8))
                settings |= {"max-length": self.choose(1, 3), "overflow": "drop-head" if drops else "reject-publish"}
            if self.chance(probability * (1.2 if self.source in queues else 0.4)):
                settings["message-ttl"] = self.draw_ttl(queues == [self.delay_queue])
        if self.with_dead_letters >= set(queues) and self.chance(0.8):
            settings |= ({"dead-letter-exchange": "", "dead-letter-routing-key": self.choose(*QUEUES, QUEUES[-1])} if self.chance(0.4)
                         else {"dead-letter-exchange": self.sorter or self.choose(*EXCHANGES)})
        return settings

    def draw_queue(self, queue):
        kind = self.choose("exclusive", "auto-delete", "transient", *("quorum" if self.has_quorum else "classic",) * 5, "classic")
        arguments = {"x-" + key: value for key, value in self.draw_settings([queue], 0.3).items()}
        arguments["x-queue-type"] = "quorum" if kind == "quorum" else "classic"
        if kind == "quorum" and self.chance(0.4):
            arguments["x-delivery-limit"] = self.choose(1, -1) if queue in self.with_limits else -1
        if self.has_priorities and kind != "quorum" and self.chance(0.7):
            arguments["x-max-priority"] = 2
        if self.chance(0.3):
            arguments["x-single-active-consumer"] = True
        return dict(durable=kind not in ("exclusive", "transient"), exclusive=kind == "exclusive",
                    auto_delete=kind in ("auto-delete", "transient"), arguments=arguments)

    def draw_exchange(self):
        return dict(exchange_type=self.choose("direct", "fanout", "topic", "headers", "headers"), auto_delete=self.chance(0.3))

    def draw_headers(self, values):
        return {name: self.choose(*values[name]) for name in self.random.sample(sorted(values), self.choose(1, 1, 2))}

    def draw_binding(self, queue, exchange):
        binding = dict(destination=self.choose(*EXCHANGES) if self.chance(0.15) else QUEUES[-1] if queue == self.source else queue,
                       exchange=exchange, key=self.choose(*PATTERNS))
        if exchange == self.sorter:
            binding["arguments"] = self.draw_headers(DEATH_HEADERS) | {"x-match": self.choose("all-with-x", "any-with-x")}
        elif self.exchanges[exchange]["exchange_type"] == "headers":
            binding["arguments"] = self.draw_headers(self.choose(HEADERS, HEADERS | DEATH_HEADERS)) | {
                "x-match": self.choose("all", "any", *("all-with-x", "any-with-x") * 2)}
        return binding

    def draw_publish(self, queue, exchange):
        route = dict(exchange="", key=queue) if self.chance(0.6) else dict(exchange=exchange, key=self.choose(*KEYS))
        if self.chance(0.5 if queue == self.source else 0.2):
            may_expire = route["key"] in self.with_limits or not self.has_dead_letters
            route["expiration"] = str(self.draw_ttl(not route["exchange"]) if may_expire else LONG_TTL_MS)
        # A large message can fill a consumer's window, and the rest of a burst would then race with a length limit.
        has_bursts = self.has_dead_letters and not self.has_faults
        headers = self.draw_headers(HEADERS) | (self.draw_headers(OTHER_HEADERS) if self.chance(0.3) else {})
        return dict(route, label=self.label(), size=self.size() * (not has_bursts), mandatory=self.chance(0.5),
                    headers=headers if self.chance(0.9) else self.choose(None, {}), **self.draw_headers(PROPERTIES),
                    priority=self.choose(*self.priorities) if self.has_priorities else None)

    def draw_policy(self):
        name = self.choose(*POLICIES)
        queues = [self.source or self.favorite] if self.chance(0.6) else self.random.sample(QUEUES, self.choose(1, 2))
        definition = self.draw_settings(queues, 0.6)
        if name == "operator":
            definition = {key: definition[key] for key in definition if key in ("message-ttl", "max-length") and self.has_dead_letters}
        return dict(name=name, queues=queues, priority=POLICIES.index(name), definition=definition or {"message-ttl": LONG_TTL_MS})

    def draw_arguments(self, method, queue):
        exchange = self.choose(*EXCHANGES)
        if method == "declare_queue":
            return dict(queue=queue, **(self.draw_queue(queue) if self.chance(0.1) else self.queues[queue]))
        if method == "declare_exchange":
            return dict(exchange=exchange, **(self.draw_exchange() if self.chance(0.1) else self.exchanges[exchange]))
        if method == "delete_queue":
            return dict(queue=queue, if_unused=self.chance(0.3), if_empty=self.chance(0.3))
        if method == "delete_exchange":
            return dict(exchange=exchange, if_unused=self.chance(0.5))
        if method in ("bind", "unbind"):
            return self.draw_binding(queue, exchange)
        if method == "publish":
            return self.draw_publish(queue, exchange)
        if method == "consume":
            return dict(queue=queue, prefetch=self.choose(0, 1, 1, 1, 3, *[None] * 10 * ("occupy" in self.weights)), auto_ack=self.chance(0.15), priority=self.choose(0, 0, -1, 1, 2))
        if method == "get":
            return dict(queue=queue, auto_ack=self.chance(0.3))
        if method in ("ack", "reject"):
            return dict(index=self.random.randrange(1000), **(dict(requeue=self.chance(0.5)) if method == "reject" else {}))
        if method == "set_global_prefetch":
            return dict(count=self.choose(0, 1, 2, 2, 4))
        if method == "occupy":
            return dict(label=self.label())
        if method == "close_channel":
            return dict(is_transactional=self.has_transactions and self.chance(0.5))
        return dict(queue=queue) if method in ("cancel", "purge") else {}

    def draw_client(self, queue):
        return self.choose(0, 1) + 2 * (queue == self.source) if self.source else self.choose(0, 1, 2)

    def draw_step(self, method):
        queue = self.choose(*QUEUES, *[self.favorite] * 2, self.source or self.favorite)
        if method == "set_policy":
            return [method, self.draw_policy()]
        if method == "read_definitions":
            return [method, {}]
        if method == "delete_policy":
            return [method, dict(name=self.choose(*POLICIES))]
        if method == "consume" and queue == self.delay_queue:
            queue = QUEUES[-1]
        arguments = self.draw_arguments(method, queue)
        return [method, dict(arguments, client=self.draw_client(arguments["key"] if method == "publish" else queue))]

    def draw(self):
        return self.draw_step(self.random.choices(list(self.weights), self.weights.values())[0])

    def backlog(self, count, size):
        return ["fill", dict(queue=QUEUES[-1], label=self.label(), count=count, size=size)]

    def first_steps(self):
        return [*(["declare_exchange", dict(exchange=name, **flags)] for name, flags in self.exchanges.items()),
                *(["declare_queue", dict(queue=name, **flags, client=self.draw_client(name))] for name, flags in self.queues.items()),
                *(self.draw_step("bind") for _ in range(6)),
                *(self.draw_step("set_policy") for _ in range(2) if "set_policy" in self.weights),
                *(["close_channel", dict(client=client, is_transactional=True)] for client in (1, 3) if self.has_transactions),
                *(["set_global_prefetch", dict(count=self.choose(1, 2), client=client)] for client in (0, 2) if "occupy" in self.weights),
                *(self.draw_step("consume") for _ in range(3))]

    def last_steps(self):
        return [["close_channel", dict(client=client)] for client in range(COUNT)] + [
            ["consume", dict(queue=queue, prefetch=0, auto_ack=True, client=self.draw_client(queue))] for queue in QUEUES]
