"""The clients of one sequence on one broker. A step is left out if it would start a race that either broker may decide either way."""
import json
import time
import urllib.error
import urllib.request

import differences
import effects
from client import EXCHANGES, QUEUES, SIDE, Client, describe
from lockstep.session import BaseSession

COUNT = 4
# No step races with a TTL. It is 0, or outlasts the sequence, or is short and ends within a step while its queue has no consumer.
SHORT_TTL_MS, LONG_TTL_MS = 5, 3_600_000
POLICY_TIMEOUT_S = 60


def request(url, method, path, body=None):
    """Calls the management API, and returns the status and the body."""
    message = urllib.request.Request("http://%s/api/%s" % (url.rpartition("@")[2], path), body and json.dumps(body).encode(),
                                     {"Content-Type": "application/json", "Authorization": "Basic Z3Vlc3Q6Z3Vlc3Q="}, method=method)
    try:
        with urllib.request.urlopen(message, timeout=POLICY_TIMEOUT_S) as response:
            return response.status, json.loads(response.read() or "{}")
    except urllib.error.HTTPError as error:
        return error.code, {}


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
    return possible_targets(client.postponed + [arguments] * (method == "publish")) & {queue for queue, _ in settled}


class Session(BaseSession):
    known_differences = differences.KNOWN
    exemptions = frozenset([differences.DELIVERY_COUNTS, differences.ERROR_TEXT])

    def __init__(self, addresses, name):
        urls, self.management_urls, self.is_original = addresses
        self.prefix = name + "."
        self.declared = {}  # The arguments and flags of each queue and exchange.
        self.policies = {}  # The queues and the definition of each.
        self.has_timers = False
        self.with_requeued = set()  # The queues in which requeued messages may wait.
        self.view, self.had_room, self.bindings = {}, {}, {}  # For effects.py.
        *self.clients, self.observer = (Client(urls[i % len(urls)], self) for i in range(COUNT + 1))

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

    def may_drop_head(self, queue):
        return self.may_be_limited(queue) and self.argument(queue, "overflow") != "reject-publish"

    def may_receive(self, client, method, queue):
        # With faults, channels end together, and race to return their messages in RabbitMQ too.
        rivals = self.clients if self.has_faults else [client]
        if self.avoids(differences.REQUEUE_WHEN_FULL, self.may_drop_head(queue) and any(other.uses(queue) for other in rivals)):
            return False
        if not self.is_quorum(queue):
            return True
        if method == "get" and self.is_single_active(queue):  # Only RabbitMQ rejects it.
            return False
        # docs/reference/amqp.md lists the order of several gets as a difference.
        return not any(other.uses(queue) for other in rivals if other is not client) and not (method == "get" and None in client.holders_of(queue))

    def may_consume(self, client, queue, priority):
        """Each broker could choose either of two equal consumers, and either of two queues that share a prefetch."""
        others = self.consumers_of(queue)
        if queue in client.consumers or (client.global_prefetch and client.consumers.keys() - {SIDE}) or (others and self.has_faults):
            return False
        if self.is_single_active(queue):
            return not self.avoids(differences.REQUEUE_WHEN_FULL, others and self.may_drop_head(queue))
        return all(other.priority != priority for other in others)

    def may_requeue(self, client, queue):
        """RabbitMQ frees the global prefetch in another process than the one that delivers the message again."""
        return queue != SIDE and not (client.global_prefetch and (len(self.consumers_of(queue)) > 1 or self.ready(queue)))

    def may_expire_out_of_turn(self, client, method, arguments):
        queues = self.with_requeued | {queue for queue in QUEUES if self.ready(queue) and self.argument(queue, "dead-letter-exchange") is None}
        if any(queues & set(selected) and is_short(keys.get("message-ttl")) for selected, keys in self.policies.values()):
            return method in ("publish", "reject", "commit")
        messages = client.postponed if method == "commit" else [arguments]
        return self.with_requeued & possible_targets(message for message in messages if is_short(message.get("expiration")))

    def is_single_active(self, queue):
        return self.argument(queue, "single-active-consumer")

    def is_possible(self, client, method, arguments):
        queue = arguments.get("queue")
        if self.avoids(differences.TIME_OF_EXPIRY, self.may_expire_out_of_turn(client, method, arguments)):
            return False
        if is_racy_transaction(client, method, arguments):
            return False
        if method == "consume" and client.global_prefetch and (self.avoids(differences.GLOBAL_PREFETCH_WITHOUT_ACKS, arguments["auto_ack"]) or
                                                               self.may_drop_head(queue) and client.prefetch != 1):
            return False
        if method in ("consume", "get"):
            return self.may_receive(client, method, queue) and (method == "get" or self.may_consume(client, queue, arguments.get("priority", 0)))
        if method == "recover":  # The messages of several holders return one holder after the other, and race with the redeliveries.
            return all(self.may_requeue(client, name) and len(set(client.holders_of(name))) == 1 for name, _ in client.held())
        if method == "reject" and client.unacknowledged:
            return not arguments["requeue"] or self.may_requeue(client, client.message_at(arguments["index"])[0])
        if method == "set_global_prefetch":
            return not (len(client.consumers.keys() - {SIDE}) > 1 or
                        self.avoids(differences.GLOBAL_PREFETCH_AFTER_GET, any(holder is None for _, holder in client.held())) or
                        self.avoids(differences.GLOBAL_PREFETCH_WITHOUT_ACKS, any(each.auto_ack for each in client.consumers.values())))
        if method == "occupy":
            has_room = client.has_room(SIDE) or not client.side_queue
            return client.global_prefetch and has_room and not client.is_at_global_prefetch() and not client.is_transactional
        if method in ("commit", "rollback"):
            return client.is_transactional
        if method == "declare_queue":
            return not self.avoids(differences.DECLARED_AGAIN,
                                   arguments.get("auto_delete") and self.consumers_of(queue) and queue not in client.consumers)
        if method == "delete_queue" and arguments.get("if_empty"):  # Only Flotilla rejects this one and the next.
            return not any(other.holders_of(queue) for other in self.clients)
        if method in ("bind", "unbind"):
            return not any(arguments["destination"] in other.exclusive for other in self.clients if other is not client)
        if method == "fill":  # A consumer would race with the limit.
            return not self.may_be_limited(queue)
        if method == "cancel":
            return queue in client.consumers
        return method not in ("ack", "reject", "ack_all") or bool(client.unacknowledged)

    def adjust(self, client, method, arguments):
        """Changes the arguments that would start a race."""
        queue = arguments.get("queue")
        if method == "consume" and self.avoids(differences.REQUEUE_WHEN_FULL, self.may_drop_head(queue)):
            arguments["prefetch"] = 1
        # The deletion of an exclusive queue races with the overflow or expiry of returned messages in RabbitMQ too.
        if method in ("consume", "get") and self.declared.get(queue, {}).get("exclusive"):
            arguments["auto_ack"] |= bool(self.may_drop_head(queue) or self.has_timers)
        if method == "consume" and self.avoids(differences.GLOBAL_PREFETCH_REMOVED, client.global_prefetch):
            arguments["prefetch"] = None
        if method == "publish" and client.is_transactional:  # The first message would race with a more urgent one.
            arguments["priority"] = None
        if arguments.get("expiration") == str(SHORT_TTL_MS) and (client.is_transactional or self.consumers_of(arguments["key"])):
            arguments["expiration"] = "0"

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
        if method in ("reconnect", "set_policy", "delete_policy"):
            return super().run(method, arguments)
        client = self.choose_client(method, arguments)
        for exemption in differences.CONSUMER_COUNT, differences.REDELIVERED_DEAD_LETTER:
            self.tolerate(exemption, self.is_quorum(arguments.get("queue")))
        self.adjust(client, method, arguments)
        if not self.is_possible(client, method, arguments):
            return None
        effects.count_step(self, client, method, arguments)
        if method == "publish" and self.avoids(differences.ROUTED_AT_COMMIT, client.is_transactional):
            return client.postponed.append(arguments)
        held, channel = {queue for queue, _ in client.held()}, client.channel
        response = client.execute(method, arguments)
        if client.channel is not channel or method in ("recover", "commit") or arguments.get("requeue"):
            self.with_requeued |= held
        return response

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
        may_hold_several = any(len(client.holders_of(queue)) + client.has_room(queue) > 1 for client in self.clients for queue in queues)
        has_other_consumers = any(consumer.prefetch != 1 or self.is_single_active(queue) and i > 0
                                  for queue in queues for i, consumer in enumerate(self.consumers_of(queue)))
        if self.avoids(differences.REQUEUE_WHEN_FULL, "max-length" in definition and (may_hold_several or has_other_consumers)):
            return None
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
        for client in *self.clients, self.observer:
            client.drop_connection()
        for queue in self.declared.keys() & QUEUES:
            if not self.declared[queue]["durable"] or self.declared[queue].get("auto_delete"):
                self.observer.execute("delete_queue", dict(queue=queue))

    def end_step(self, flotilla):
        effects.count_deliveries(self)
        self.with_requeued = set(filter(self.ready, self.with_requeued))
        for client in self.clients:
            client.events.clear()

    def read_queues(self):
        return {queue: self.observer.execute("declare_queue", dict(queue=queue, arguments={}, passive=True)) for queue in QUEUES}

    def observe(self):
        """A message with a short TTL cannot be in two readings of the queues, unless it waits behind another one."""
        previous, self.view = self.view, self.read_queues()
        while self.has_timers and previous != self.view:
            time.sleep(2 * SHORT_TTL_MS / 1000)
            previous, self.view = self.view, self.read_queues()
        view = self.view | {name: self.observer.execute("declare_exchange", dict(exchange=name, passive=True)) for name in EXCHANGES}
        count = None
        while count != (count := sum(len(events) for client in self.clients for events in client.events.values())):
            for client in self.clients:
                client.poll()
        return view | {"%s events of client %d" % (queue, i): describe(events)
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
