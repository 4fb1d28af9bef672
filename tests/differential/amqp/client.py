"""A client of one broker. It executes steps, and records what the broker sends."""
import collections
import contextlib
import re
import socket
import time

import pika
import pika.exceptions

from differential.lockstep.exemptions import Messages
from differential.lockstep.session import body_of, summary_of

QUEUES = ("q0", "q1", "q2")
EXCHANGES = ("x0", "x1")
SIDE = "side"  # A queue that belongs to one channel. See Client.occupy.

Consumer = collections.namedtuple("Consumer", "tag prefetch priority auto_ack")


def describe(events):
    return dict(messages=Messages(body for body, _ in events), details=dict(enumerate(details for _, details in events)))


def describe_properties(properties):
    """The time of a death differs, but not its type."""
    headers = properties.headers and dict(properties.headers)
    deaths = [death | {"time": type(death["time"]).__name__} for death in (headers or {}).pop("x-death", [])]
    details = vars(properties) | dict(headers=headers, deaths=deaths)
    return details | (dict(dead_letter_delivery_count=headers.pop("x-delivery-count", None)) if deaths else {})


def describe_return(method, properties, body):
    return summary_of(body), dict(describe_properties(properties), reply=(method.reply_code, method.reply_text),
                                  route=(method.exchange, method.routing_key))


def describe_error(scope, error):
    """Applications search the texts about missing and locked objects. The others agree only in the name of their code."""
    is_searched = error.reply_code in (404, 405)
    return scope + " closed", error.reply_code, error.reply_text.partition("'/'" if is_searched else " - ")[0]


class Client:
    """One connection with one channel, which has confirms or transactions. The methods from `declare_queue` on are the steps."""

    def __init__(self, url, session):
        self.url, self.prefix, self.declared = url, session.prefix, session.declared
        self.events = collections.defaultdict(list)  # By queue, since the step began.
        self.is_transactional = False
        self.connect()

    def connect(self):
        self.connection = pika.BlockingConnection(pika.URLParameters(self.url + "?heartbeat=0"))
        self.exclusive = set()
        self.open_channel()

    def open_channel(self):
        self.channel = self.connection.channel()
        if self.is_transactional:
            self.channel.tx_select()
            self.channel.add_on_return_callback(lambda *message: self.events["returned"].append(describe_return(*message[1:])))
        else:
            self.channel.confirm_delivery()
        self.channel.add_on_cancel_callback(lambda frame: self.on_cancelled(frame.method.consumer_tag))
        self.consumers = {}  # Maps a queue to its Consumer.
        self.holders = {}  # Maps a delivery tag to its consumer's tag, or to None for basic.get.
        self.unacknowledged = {}  # Maps (queue, body) to delivery tags, because the order across queues is arbitrary.
        self.settled = []  # The items that the open transaction has taken from `unacknowledged`.
        self.published = []  # The arguments of its publishes.
        self.met = set()  # The known differences that last as long as the channel.
        self.has_requeued = False
        self.prefetch = self.global_prefetch = 0
        self.side_queue = None

    def name(self, name):
        return name and self.prefix + name

    def with_names(self, table):
        return {key: self.name(value) if re.search("dead-letter|death-queue", key) else value for key, value in table.items()}

    def execute(self, method, arguments):
        """Returns the reply."""
        try:
            return getattr(self, method)(**arguments)
        except pika.exceptions.UnroutableError as error:
            return {"returned": describe([describe_return(each.method, each.properties, each.body) for each in error.messages])}
        except pika.exceptions.NackError:
            return "nacked"
        except pika.exceptions.ChannelClosedByBroker as error:
            self.open_channel()
            return describe_error("channel", error)
        except pika.exceptions.ConnectionClosedByBroker as error:
            self.connect()
            return describe_error("connection", error)

    def poll(self):
        try:
            if self.consumers:
                self.synchronize()
            self.connection.process_data_events(0)
        except pika.exceptions.ChannelClosedByBroker:
            if self.channel.is_closed:  # Otherwise pika repeats an error that a step has reported.
                raise

    def on_cancelled(self, tag):
        queue = tag.partition(".")[0]
        self.consumers.pop(queue, None)
        self.events[queue].append(("cancelled", {}))

    def receive(self, queue, method, properties, body, auto_ack):
        if not auto_ack:
            self.unacknowledged.setdefault((queue, summary_of(body)), []).append(method.delivery_tag)
            self.holders[method.delivery_tag] = getattr(method, "consumer_tag", None)
        details = describe_properties(properties)
        return summary_of(body), details | {"route": queue != SIDE and (method.exchange, method.routing_key),
                                            "consumer_tag": getattr(method, "consumer_tag", "").partition(".")[0],
                                            "is_dead_letter_redelivered" if details["deaths"] else "is_redelivered": method.redelivered}

    def held(self):
        """Returns the queue and the consumer's tag of each message that the broker counts as unacknowledged."""
        return [(key[0], self.holders[tag]) for key, tags in (*self.unacknowledged.items(), *self.settled) for tag in tags]

    def holders_of(self, queue):
        return [holder for name, holder in self.held() if name == queue]

    def uses(self, queue):
        return queue in self.consumers or bool(self.holders_of(queue))

    def has_room(self, queue):
        """Ignores the global prefetch."""
        consumer = self.consumers.get(queue)
        return bool(consumer) and not 0 < consumer.prefetch <= self.holders_of(queue).count(consumer.tag)

    def is_at_global_prefetch(self):
        return 0 < self.global_prefetch <= sum(holder is not None for _, holder in self.held())

    def has_uncommitted(self):
        return bool(self.settled or self.published)

    def message_at(self, index):
        return sorted(self.unacknowledged)[index % len(self.unacknowledged)]

    def take_tag(self, key):
        tag = self.unacknowledged[key].pop(0)
        if not self.unacknowledged[key]:
            del self.unacknowledged[key]
        if self.is_transactional:
            self.settled.append((key, [tag]))
        return tag

    def synchronize(self):
        """Waits for the broker to have read a method that has no reply."""
        self.channel.exchange_declare("amq.direct", passive=True)

    def declare_queue(self, queue, arguments, **flags):
        reply = self.channel.queue_declare(self.name(queue), arguments=self.with_names(arguments), **flags).method
        if not flags.get("passive"):
            self.declared[queue] = arguments | flags
        if flags.get("exclusive"):
            self.exclusive.add(queue)
        return dict(ready=reply.message_count, consumers=reply.consumer_count)

    def delete_queue(self, queue, **flags):
        return self.channel.queue_delete(self.name(queue), **flags).method.message_count

    def purge(self, queue):
        return self.channel.queue_purge(self.name(queue)).method.message_count

    def declare_exchange(self, exchange, **flags):
        self.channel.exchange_declare(self.name(exchange), durable=True, **flags)
        if not flags.get("passive"):
            self.declared[exchange] = flags

    def delete_exchange(self, exchange, if_unused):
        self.channel.exchange_delete(self.name(exchange), if_unused)

    def bind(self, destination, exchange, key, arguments={}):
        bind = self.channel.queue_bind if destination in QUEUES else self.channel.exchange_bind
        bind(self.name(destination), self.name(exchange), key, self.with_names(arguments))

    def unbind(self, destination, exchange, key, arguments={}):
        unbind = self.channel.queue_unbind if destination in QUEUES else self.channel.exchange_unbind
        unbind(self.name(destination), self.name(exchange), key, self.with_names(arguments))

    def publish(self, exchange, key, label, size=0, mandatory=False, **properties):
        if self.is_transactional:
            self.published.append(dict(properties, exchange=exchange, key=key))
        self.channel.basic_publish(self.name(exchange), key if exchange else self.name(key), body_of(label, size),
                                   pika.BasicProperties(**{"delivery_mode": 2} | properties), mandatory)
        if self.is_transactional:
            self.synchronize()

    def fill(self, queue, label, count, size):
        """Waits only for the confirm of the last message."""
        with self.connection.channel() as channel:
            for i in range(count):
                if i == count - 1:
                    channel.confirm_delivery()
                channel.basic_publish("", self.name(queue), body_of("%s.%d" % (label, i), size))

    def wait(self, seconds):
        time.sleep(seconds)

    def subscribe(self, queue, name, auto_ack=False, priority=0):
        def on_message(_, method, properties, body):
            self.events[queue].append(self.receive(queue, method, properties, body, auto_ack))

        tag = "%s.%d" % (queue, len(self.holders))  # It differs from that of a cancelled consumer that holds messages.
        self.channel.basic_consume(name, on_message, auto_ack, consumer_tag=tag, arguments={"x-priority": priority} if priority else {})
        self.consumers[queue] = Consumer(tag, 0 if auto_ack else self.prefetch, priority, auto_ack)

    def consume(self, queue, prefetch, auto_ack, priority=0):
        if prefetch is not None:
            self.channel.basic_qos(prefetch_count=prefetch)
            self.prefetch = prefetch
        self.subscribe(queue, self.name(queue), auto_ack, priority)

    def set_global_prefetch(self, count):
        self.channel.basic_qos(prefetch_count=count, global_qos=True)
        self.global_prefetch = count

    def occupy(self, label):
        """Lets a second consumer take a part of the global prefetch. Its queue has no backlog, so the two never race for the rest."""
        if not self.side_queue:
            self.side_queue = self.channel.queue_declare("", exclusive=True).method.queue
            self.subscribe(SIDE, self.side_queue)
        self.channel.basic_publish("", self.side_queue, label)

    def cancel(self, queue):
        self.channel.basic_cancel(self.consumers.pop(queue).tag)

    def get(self, queue, auto_ack):
        method, properties, body = self.channel.basic_get(self.name(queue), auto_ack)
        return method and describe([self.receive(queue, method, properties, body, auto_ack)]) | {"ready": method.message_count}

    def ack(self, index):
        self.channel.basic_ack(self.take_tag(self.message_at(index)))
        self.synchronize()

    def ack_all(self):
        self.channel.basic_ack(max([self.take_tag(key) for key, tags in list(self.unacknowledged.items()) for _ in list(tags)]), multiple=True)
        self.synchronize()

    def ack_unknown(self):
        self.channel.basic_ack(10**6)
        self.synchronize()

    def reject(self, index, requeue):
        self.has_requeued = requeue and self.is_transactional
        self.channel.basic_reject(self.take_tag(self.message_at(index)), requeue)
        self.synchronize()

    def recover(self):
        self.unacknowledged.clear()
        self.channel.basic_recover(requeue=True)

    def end_transaction(self, end):
        self.published, self.settled, self.has_requeued = [], [], False
        end()

    def commit(self):
        self.end_transaction(self.channel.tx_commit)

    def rollback(self):
        for key, tags in self.settled:
            self.unacknowledged[key] = sorted(self.unacknowledged.get(key, []) + tags)
        self.end_transaction(self.channel.tx_rollback)

    def close_channel(self, is_transactional=False):
        """The argument applies to the next channels."""
        self.channel.close()
        self.is_transactional = is_transactional
        self.open_channel()

    def close_connection(self):
        self.connection.close()
        self.connect()

    def drop_connection(self):
        with contextlib.suppress(OSError):
            self.connection._impl._transport._sock.shutdown(socket.SHUT_RDWR)
        self.connect()
