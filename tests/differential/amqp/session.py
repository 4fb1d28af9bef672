"""The clients of one sequence on one broker. A step is left out if it would start a race that either broker may decide either way.

No step is left out because of a known difference. Session.explain names the one that a step has met."""
import time

from differential.amqp import differences, effects
from differential.amqp.client import EXCHANGES, QUEUES, SIDE, Client, describe
from differential.amqp.management import keyed, request
from differential.lockstep.session import BaseSession

COUNT = 4
# No step races with a TTL. It is 0, or outlasts the sequence, or is short and ends within a step while its queue has no consumer.
SHORT_TTL_MS, LONG_TTL_MS = 5, 3_600_000
POLICY_TIMEOUT_S = 60
NOT_FOUND = 404
NORMAL_PRIORITY = 4  # In a quorum queue, those up to this one are equal.


def is_short(ttl_ms):
    return ttl_ms is not None and int(ttl_ms) < LONG_TTL_MS


def possible_targets(messages):
    return {queue for message in messages for queue in (QUEUES if message["exchange"] else [message["key"]])}


def is_racy_transaction(client, method, arguments):
    """A commit leaves open in which order its publishes, requeues and other settlements reach a queue."""
    settled = [key for key, _ in client.settled]
    if client.is_transactional and method in ("ack", "ack_all", "reject") and client.unacknowledged:
        if settled and (client.has_requeued or arguments.get("requeue")):
            return True
        settled += client.unacknowledged if method == "ack_all" else [client.message_at(arguments["index"])]
    return possible_targets(client.published + [arguments] * (method == "publish")) & {queue for queue, _ in settled}


class Session(BaseSession):
    known_differences = differences.KNOWN
    exemptions = frozenset([differences.ERROR_TEXT, *differences.MANAGEMENT])
    setup_methods = ("declare_exchange", "declare_queue", "bind", "set_policy", "close_channel")

    def __init__(self, addresses, name):
        urls, self.management_urls, self.is_original = addresses
        self.prefix = name + "."
        self.declared = {}  # The arguments and flags of each queue and exchange.
        self.policies = {}  # The queues and the definition of each.
        self.has_timers = False
        self.with_requeued = set()  # The queues in which requeued messages may wait.
        self.met = {}  # Maps each known difference that the current step has met to the queues in which it can show.
        self.met_earlier = set()  # Pairs of a known difference that can show in a later step, and a queue.
        self.step_queue, self.existing = None, set()
        self.view, self.had_room, self.bindings, self.backlogs = {}, {}, {}, {}  # For effects.py.
        *self.clients, self.observer, self.other_observer = (Client(urls[i % len(urls)], self) for i in range(COUNT + 2))

    def argument(self, queue, name):
        return self.declared.get(queue, {}).get("x-" + name)

    def is_quorum(self, queue):
        return self.argument(queue, "queue-type") == "quorum"

    def ready(self, queue):
        state = self.view.get(queue)
        return isinstance(state, dict) and state["ready"]

    def consumers_of(self, queue):
        return [client.consumers[queue] for client in self.clients if queue in client.consumers]

    def may_be_limited(self, queue):
        return self.argument(queue, "max-length") or any(queue in queues and "max-length" in keys for queues, keys in self.policies.values())

    def settings(self, queue, name):
        """Returns the values of the queue's argument and of all policies that may select it."""
        values = [self.argument(queue, name)] + [keys.get(name) for queues, keys in self.policies.values() if queue in queues]
        return [value for value in values if value is not None]

    def may_drop_head(self, queue):
        return self.may_be_limited(queue) and self.argument(queue, "overflow") != "reject-publish"

    def may_receive(self, client, queue):
        """With faults, channels end together, and race to return their messages in RabbitMQ too."""
        depends_on_order = self.may_drop_head(queue) or self.is_quorum(queue)
        return not (self.has_faults and depends_on_order and any(other.uses(queue) for other in self.clients if other is not client))

    def may_consume(self, client, queue, priority):
        """Each broker could choose either of two equal consumers, and either of two queues that share a prefetch."""
        others = self.consumers_of(queue)
        if queue in client.consumers or (client.global_prefetch and client.consumers.keys() - {SIDE}) or (others and self.has_faults):
            return False
        return self.is_single_active(queue) or all(other.priority != priority for other in others)

    def may_requeue(self, client, queue):
        """RabbitMQ frees the global prefetch in another process than the one that delivers the message again."""
        return queue != SIDE and not (client.global_prefetch and (len(self.consumers_of(queue)) > 1 or self.ready(queue)))

    def is_single_active(self, queue):
        return self.argument(queue, "single-active-consumer")

    def is_possible(self, client, method, arguments):
        queue = arguments.get("queue")
        if is_racy_transaction(client, method, arguments):
            return False
        if method == "consume" and client.global_prefetch and self.may_drop_head(queue) and client.prefetch != 1:
            return False
        if method in ("consume", "get"):
            return self.may_receive(client, queue) and (method == "get" or self.may_consume(client, queue, arguments.get("priority", 0)))
        if method == "recover":  # The messages of several holders return one holder after the other, and race with the redeliveries.
            return all(self.may_requeue(client, name) and len(set(client.holders_of(name))) == 1 for name, _ in client.held())
        if method == "reject" and client.unacknowledged:
            return not arguments["requeue"] or self.may_requeue(client, client.message_at(arguments["index"])[0])
        if method == "set_global_prefetch":
            return len(client.consumers.keys() - {SIDE}) <= 1
        if method == "occupy":
            has_room = client.has_room(SIDE) or not client.side_queue
            return client.global_prefetch and has_room and not client.is_at_global_prefetch() and not client.is_transactional
        if method in ("commit", "rollback"):
            return client.is_transactional
        if method == "fill":  # A consumer would race with the limit.
            return not self.may_be_limited(queue)
        if method == "cancel":
            return queue in client.consumers
        return method not in ("ack", "reject", "ack_all") or bool(client.unacknowledged)

    def adjust(self, client, method, arguments):
        """Changes the arguments that would start a race."""
        queue = arguments.get("queue")
        # The deletion of an exclusive queue races with the overflow or expiry of returned messages in RabbitMQ too.
        if method in ("consume", "get") and self.declared.get(queue, {}).get("exclusive"):
            arguments["auto_ack"] |= bool(self.may_drop_head(queue) or self.has_timers)
        if method == "publish" and client.is_transactional:  # The first message would race with a more urgent one.
            arguments["priority"] = None
        if arguments.get("expiration") == str(SHORT_TTL_MS) and (client.is_transactional or self.consumers_of(arguments["key"])):
            arguments["expiration"] = "0"

    def meet(self, known, queues, condition=True):
        self.met.setdefault(known, set()).update(queues if condition else ())

    def meet_rejections(self, client, method, arguments):
        """Notes the methods that only one of the brokers rejects. That also closes the channel, so any queue can differ."""
        queue = arguments.get("queue")
        is_quorum, is_conditional = self.is_quorum(queue), arguments.get("if_empty") or arguments.get("if_unused")
        for known, condition in {
                differences.QUORUM_CONDITIONAL_DELETION: method == "delete_queue" and is_quorum and is_conditional,
                differences.QUORUM_GLOBAL_PREFETCH: method == "consume" and is_quorum and client.global_prefetch,
                differences.QUORUM_GET_WHILE_SINGLE_ACTIVE: method == "get" and is_quorum and self.is_single_active(queue),
                differences.EMPTY_BUT_UNACKNOWLEDGED: arguments.get("if_empty") and any(other.holders_of(queue) for other in self.clients),
                differences.FOREIGN_BINDING: any(arguments.get("destination") in other.exclusive for other in self.clients if other is not client),
                differences.ROUTED_AT_COMMIT: method == "commit" and differences.ROUTED_AT_COMMIT in client.met or method == "publish" and
                client.is_transactional and isinstance(self.view.get(arguments["exchange"]), tuple)}.items():
            self.meet(known, [*QUEUES, None], condition)

    def meet_before(self, client, method, arguments):
        """Notes the known differences that a step prepares for later ones."""
        queue = arguments.get("queue")
        if method == "declare_queue" and arguments.get("auto_delete") and self.consumers_of(queue) and queue not in client.consumers:
            self.met_earlier.add((differences.DECLARED_AGAIN, queue))
        if method == "publish" and (arguments.get("priority") or 0) > NORMAL_PRIORITY:
            self.met_earlier.update((differences.QUORUM_PRIORITIES, name) for name in QUEUES if self.is_quorum(name))
        if method == "consume" and client.global_prefetch and arguments["prefetch"] is not None:
            client.met.add(differences.GLOBAL_PREFETCH_REMOVED)
        if method == "set_global_prefetch" and any(holder is None for _, holder in client.held()):
            client.met.add(differences.GLOBAL_PREFETCH_AFTER_GET)
        if method in ("bind", "unbind"):
            self.note_changed_routes()
        if method in ("commit", "rollback"):
            client.met.discard(differences.ROUTED_AT_COMMIT)

    def note_changed_routes(self):
        for client in filter(lambda each: each.published, self.clients):
            client.met.add(differences.ROUTED_AT_COMMIT)

    def meet_returns(self, held, consumers):
        """`held` has the messages that one channel has returned together, and `consumers` the queues of its consumers that have ended."""
        for queue in QUEUES:
            holders = [holder for name, holder in held if name == queue]
            self.meet(differences.REQUEUE_WHEN_FULL, [queue],
                      self.may_drop_head(queue) and (len(holders) > 1 or queue in consumers and self.is_single_active(queue)))
            self.meet(differences.DECLARED_AGAIN, [queue], queue in consumers and (differences.DECLARED_AGAIN, queue) in self.met_earlier)
            if self.is_quorum(queue) and len(holders) > 1 and (None in holders or len(set(holders)) > 1):
                self.met_earlier.add((differences.QUORUM_RETURN_ORDER, queue))
        self.with_requeued |= {queue for queue, _ in held}

    def possible_in(self, queue):
        """Yields the known differences that the present state of a queue allows."""
        yield from (known for known, queues in self.met.items() if queue in queues)
        yield from (known for known, name in self.met_earlier if name == queue and known is not differences.DECLARED_AGAIN)
        for client in (client for client in self.clients if queue in client.consumers or queue == SIDE):
            yield from client.met - {differences.ROUTED_AT_COMMIT}
            if client.is_at_global_prefetch() and any(consumer.auto_ack for consumer in client.consumers.values()):
                yield differences.GLOBAL_PREFETCH_WITHOUT_ACKS
        rejects = "reject-publish" in self.settings(queue, "overflow")
        if rejects and self.is_quorum(queue):
            yield differences.QUORUM_LENGTH_LIMIT
        if rejects and any(self.settings(source, "dead-letter-exchange") for source in QUEUES):
            yield differences.FULL_TARGET
        has_new_ttl = any(queue in queues and is_short(keys.get("message-ttl")) for queues, keys in self.policies.values())
        if self.has_timers and (queue in self.with_requeued or self.argument(queue, "max-priority") or has_new_ttl and self.ready(queue)):
            yield differences.TIME_OF_EXPIRY

    def explain(self, fields):
        """A known difference must concern a queue that has a differing field."""
        names = {name for name in (*QUEUES, SIDE) for field in fields if field.path.startswith("state." + name)}
        for queue in sorted(names) or [self.step_queue]:
            for known in self.possible_in(queue):
                return known

    def choose_client(self, method, arguments):
        """Prefers those for which the step has an effect."""
        is_useful = dict.fromkeys(("ack", "ack_all", "reject"), lambda client: client.unacknowledged)
        is_useful |= dict.fromkeys(("commit", "rollback"), Client.has_uncommitted)
        is_useful |= dict(cancel=lambda client: arguments["queue"] in client.consumers, occupy=lambda client: client.global_prefetch)
        clients = list(filter(is_useful.get(method), self.clients)) or self.clients
        return clients[arguments.pop("client", 0) % len(clients)]

    def run(self, method, arguments):
        arguments = dict(arguments)
        self.has_timers |= effects.has_ttl(arguments)
        self.had_room = {queue: [client for client in self.clients if client.has_room(queue)] for queue in QUEUES}
        self.met, self.step_queue = {}, arguments.get("queue", arguments.get("key") if arguments.get("exchange") == "" else None)
        self.meet(differences.QUORUM_LENGTH_LIMIT, [None], method in ("publish", "commit") and any(
            self.is_quorum(queue) and "reject-publish" in self.settings(queue, "overflow") for queue in QUEUES))
        if method in ("reconnect", "set_policy", "delete_policy", "read_definitions"):
            return super().run(method, arguments)
        client = self.choose_client(method, arguments)
        for exemption in differences.CONSUMER_COUNT, differences.REDELIVERED_DEAD_LETTER:
            self.tolerate(exemption, self.is_quorum(arguments.get("queue")))
        self.tolerate(differences.KEPT_CC, any(self.settings(queue, "dead-letter-routing-key") for queue in QUEUES))
        self.adjust(client, method, arguments)
        if not self.is_possible(client, method, arguments):
            return None
        effects.count_step(self, client, method, arguments)
        self.meet_rejections(client, method, arguments)
        self.meet_before(client, method, arguments)
        held, consumers, channel = client.held(), set(client.consumers), client.channel
        response = client.execute(method, arguments)
        is_all = client.channel is not channel or method in ("recover", "commit")
        self.meet_returns(held if is_all else [], consumers - client.consumers.keys())
        if arguments.get("requeue"):
            self.with_requeued |= {queue for queue, _ in held}
        return response

    def read_definitions(self):
        """Returns the sequence's items of the management API's lists."""
        lists = {path: request(self.management_urls[-1], "GET", path)[1]
                 for path in ("queues/%2F?disable_stats=true", "exchanges/%2F", "bindings/%2F", "policies/%2F", "operator-policies/%2F")}
        return {"GET " + path: {"body": keyed([item for item in items if item.get("name", item.get("destination")).startswith(self.prefix)]) or {}}
                for path, items in lists.items()}

    def change_policy(self, name, method, body=None):
        """Returns the status, once every node has the change."""
        path = "%s/%%2F/%s" % ("operator-policies" if name == "operator" else "policies", self.prefix + name)
        status, _ = request(self.management_urls[0], method, path, body)
        deadline = time.monotonic() + POLICY_TIMEOUT_S
        for url in self.management_urls[1:] if status < 300 else ():
            while any(request(url, "GET", path)[1].get(key) != (body or {}).get(key) for key in ("pattern", "definition")):
                if time.monotonic() > deadline:
                    raise TimeoutError("%s does not have the policy" % url)
                time.sleep(0.01)
        return status

    def set_policy(self, name, queues, priority, definition):
        effects.count_policy(self, name, definition)
        self.policies[name] = queues, definition
        return self.change_policy(name, "PUT", {"pattern": "^%s(%s)$" % (self.prefix, "|".join(queues)), "apply-to": "queues",
                                                "priority": priority, "definition": self.observer.with_names(definition)})

    def delete_policy(self, name):
        effects.count_policy(self, name, None)
        self.policies.pop(name, None)
        return self.change_policy(name, "DELETE")

    def reconnect(self):
        """A queue that is not durable may have ended with its node, and an auto-delete one waits for a lost node. RabbitMQ also leaves
        open when it notices such a loss, so the test deletes these queues on both brokers."""
        for client in *self.clients, self.observer, self.other_observer:
            self.meet_returns(client.held(), client.consumers)
            client.drop_connection()
        for queue in self.declared.keys() & QUEUES:
            if not self.declared[queue]["durable"] or self.declared[queue].get("auto_delete"):
                self.observer.execute("delete_queue", dict(queue=queue))

    def end_step(self, flotilla):
        effects.count_deliveries(self)
        self.with_requeued = set(filter(self.ready, self.with_requeued))
        for client in self.clients:
            client.events.clear()
        existing = {name for name, state in self.view.items() if not (isinstance(state, tuple) and state[1] == NOT_FOUND)}
        if existing != self.existing:
            self.note_changed_routes()
        self.existing = existing
        self.met_earlier = {(known, queue) for known, queue in self.met_earlier
                            if self.ready(queue) or any(client.uses(queue) for client in self.clients) or known is differences.QUORUM_PRIORITIES}

    def read_queues(self):
        return {queue: self.observer.execute("declare_queue", dict(queue=queue, arguments={}, passive=True)) for queue in QUEUES}

    def observe(self):
        """A message with a short TTL cannot be in two readings of the queues, unless it waits behind another one."""
        previous, self.view = {queue: self.view.get(queue) for queue in QUEUES}, self.read_queues()
        while self.has_timers and previous != self.view:
            time.sleep(2 * SHORT_TTL_MS / 1000)
            previous, self.view = self.view, self.read_queues()
        self.view |= {name: self.observer.execute("declare_exchange", dict(exchange=name, passive=True)) for name in EXCHANGES}
        # An exclusive queue ends on its own node first.
        remote = {queue + " on another node": self.other_observer.execute("declare_queue", dict(queue=queue, arguments={}, passive=True))
                  for queue in QUEUES if self.declared.get(queue, {}).get("exclusive")}
        count = None
        while count != (count := sum(len(events) for client in self.clients for events in client.events.values())):
            for client in self.clients:
                client.poll()
        return self.view | remote | {"%s events of client %d" % (queue, i): describe(events)
                                     for i, client in enumerate(self.clients) for queue, events in client.events.items()}

    def close(self):
        for client in self.clients:
            client.connection.close()
        for name in self.policies:
            self.change_policy(name, "DELETE")
        for queue in QUEUES:
            self.observer.execute("delete_queue", dict(queue=queue))
        for exchange in EXCHANGES:
            self.observer.execute("delete_exchange", dict(exchange=exchange, if_unused=False))
        self.observer.connection.close()
        self.other_observer.connection.close()
