"""The clients of one broker. They execute steps, and record what the broker tells them."""
import collections
import contextlib
import socket
import time

import pika
import pika.exceptions

import differences
from lockstep.exemptions import Messages
from lockstep.session import BaseSession, body_of, summary_of

QUEUES = ("q0", "q1", "q2")
EXCHANGES = ("x0", "x1")
COUNT = 2


def describe(events):
    return dict(messages=Messages(body for body, _ in events), details=dict(enumerate(details for _, details in events)))


class Client:
    """One connection with one channel in confirm mode. The methods from `declare_queue` on are the steps."""

    def __init__(self, url, session):
        self.url, self.prefix, self.events, self.declared = url, session.prefix, session.events, session.declared
        self.connect()

    def connect(self):
        self.connection = pika.BlockingConnection(pika.URLParameters(self.url + "?heartbeat=0"))
        self.exclusive = set()
        self.open_channel()

    def open_channel(self):
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()
        self.channel.add_on_cancel_callback(lambda frame: self.on_cancelled(frame.method.consumer_tag))
        self.consumers = {}  # Maps a queue to its consumer's tag.
        self.holders = {}  # Maps a delivery tag to its consumer's tag, or to None for basic.get.
        self.unacknowledged = {}  # Maps (queue, body) to delivery tags, because the order across queues is arbitrary.

    def name(self, name):
        return name and self.prefix + name

    def execute(self, method, arguments):
        """Returns the reply."""
        try:
            return getattr(self, method)(**arguments)
        except pika.exceptions.UnroutableError:
            return "returned"
        except pika.exceptions.NackError:
            return "nacked"
        except pika.exceptions.ChannelClosedByBroker as error:
            self.open_channel()
            return "channel closed", error.reply_code
        except pika.exceptions.ConnectionClosedByBroker as error:
            self.connect()
            return "connection closed", error.reply_code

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
        deaths = [(death["queue"], death["reason"], death["count"]) for death in (properties.headers or {}).get("x-death", [])]
        return summary_of(body), {"route": (method.exchange, method.routing_key), "deaths": deaths,
                                  "is_dead_letter_redelivered" if deaths else "is_redelivered": method.redelivered}

    def holders_of(self, queue):
        return {self.holders[tag] for key, tags in self.unacknowledged.items() if key[0] == queue for tag in tags}

    def take_tag(self, index):
        queue, body = sorted(self.unacknowledged)[index % len(self.unacknowledged)]
        tags = self.unacknowledged[queue, body]
        if len(tags) == 1:
            del self.unacknowledged[queue, body]
        return tags.pop(0)

    def synchronize(self):
        """Waits for the broker to have read a method that has no reply."""
        self.channel.exchange_declare("amq.direct", passive=True)

    def declare_queue(self, queue, arguments, **flags):
        arguments = {key: self.name(value) if key.startswith("x-dead-letter") else value for key, value in arguments.items()}
        reply = self.channel.queue_declare(self.name(queue), arguments=arguments, **flags).method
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

    def delete_exchange(self, exchange, if_unused):
        self.channel.exchange_delete(self.name(exchange), if_unused)

    def bind(self, destination, exchange, key):
        bind = self.channel.queue_bind if destination in QUEUES else self.channel.exchange_bind
        bind(self.name(destination), self.name(exchange), key)

    def unbind(self, destination, exchange, key):
        unbind = self.channel.queue_unbind if destination in QUEUES else self.channel.exchange_unbind
        unbind(self.name(destination), self.name(exchange), key)

    def publish(self, exchange, key, label, size=0, mandatory=False, priority=None):
        self.channel.basic_publish(self.name(exchange), key if exchange else self.name(key), body_of(label, size),
                                   pika.BasicProperties(delivery_mode=2, priority=priority), mandatory)

    def fill(self, queue, label, count, size):
        """Waits only for the confirm of the last message."""
        with self.connection.channel() as channel:
            for i in range(count):
                if i == count - 1:
                    channel.confirm_delivery()
                channel.basic_publish("", self.name(queue), body_of("%s.%d" % (label, i), size))

    def wait(self, seconds):
        time.sleep(seconds)

    def consume(self, queue, prefetch, auto_ack):
        def on_message(_, method, properties, body):
            self.events[queue].append(self.receive(queue, method, properties, body, auto_ack))

        self.channel.basic_qos(prefetch_count=prefetch)
        tag = "%s.%d" % (queue, len(self.holders))  # It differs from that of a cancelled consumer that holds messages.
        self.consumers[queue] = self.channel.basic_consume(self.name(queue), on_message, auto_ack, consumer_tag=tag)

    def cancel(self, queue):
        self.channel.basic_cancel(self.consumers.pop(queue))

    def get(self, queue, auto_ack):
        method, properties, body = self.channel.basic_get(self.name(queue), auto_ack)
        return method and describe([self.receive(queue, method, properties, body, auto_ack)]) | {"ready": method.message_count}

    def ack(self, index):
        self.channel.basic_ack(self.take_tag(index))
        self.synchronize()

    def ack_all(self):
        self.channel.basic_ack(max(map(max, self.unacknowledged.values())), multiple=True)
        self.unacknowledged.clear()
        self.synchronize()

    def ack_unknown(self):
        self.channel.basic_ack(10**6)
        self.synchronize()

    def reject(self, index, requeue):
        self.channel.basic_reject(self.take_tag(index), requeue)
        self.synchronize()

    def recover(self):
        self.unacknowledged.clear()
        self.channel.basic_recover(requeue=True)

    def close_channel(self):
        self.channel.close()
        self.open_channel()

    def close_connection(self):
        self.connection.close()
        self.connect()

    def drop_connection(self):
        with contextlib.suppress(OSError):
            self.connection._impl._transport._sock.shutdown(socket.SHUT_RDWR)
        self.connect()


class Session(BaseSession):
    known_differences = differences.KNOWN

    def __init__(self, urls, name):
        self.prefix = name + "."
        self.events = collections.defaultdict(list)  # By queue.
        self.declared = {}  # The arguments and flags of each queue.
        *self.clients, self.observer = (Client(urls[i % len(urls)], self) for i in range(COUNT + 1))

    def is_possible(self, client, method, arguments):
        queue = arguments.get("queue")
        is_consumed = any(queue in other.consumers for other in self.clients)
        is_held = any(key[0] == queue for other in self.clients for key in other.unacknowledged)
        if method in ("consume", "get") and self.avoids(differences.REQUEUE_WHEN_FULL, (is_consumed or is_held) and
                                                        self.declared.get(queue, {}).get("x-overflow") == "drop-head"):
            return False
        if method in ("consume", "get") and self.declared.get(queue, {}).get("x-queue-type") == "quorum":
            if any(queue in other.consumers or other.holders_of(queue) for other in self.clients if other is not client):
                return False  # Channels that end together race to return their messages in RabbitMQ too.
            # docs/reference/amqp.md lists the order of several gets, and that of the next case, as differences.
            if method == "get" and None in client.holders_of(queue):
                return False
        if method == "recover":
            return not any(len(client.holders_of(name)) > 1 for name, flags in self.declared.items() if flags.get("x-queue-type") == "quorum")
        if method == "declare_queue":
            return not self.avoids(differences.DECLARED_AGAIN, arguments.get("auto_delete") and is_consumed and queue not in client.consumers)
        if method == "delete_queue" and arguments.get("if_empty"):  # Only Flotilla rejects this one and the next.
            return not is_held
        if method == "bind" and {"x-max-length", "x-dead-letter-exchange"} <= self.declared.get(arguments["destination"], {}).keys():
            # RabbitMQ leaves open whether a message or the dead letter that it displaces reaches another queue first: different
            # processes send them.
            return False
        if method in ("bind", "unbind"):
            return not any(arguments["destination"] in other.exclusive for other in self.clients if other is not client)
        if method == "consume":  # With two consumers, each broker could choose either.
            return not is_consumed
        if method == "fill":  # A consumer would race with the limit.
            return "x-max-length" not in self.declared.get(queue, {})
        if method == "cancel":
            return queue in client.consumers
        return method not in ("ack", "reject", "ack_all") or bool(client.unacknowledged)

    def run(self, method, arguments):
        if method == "reconnect":
            return self.reconnect()
        arguments = dict(arguments)
        client, declared = self.clients[arguments.pop("client", 0)], self.declared.get(arguments.get("queue"), {})
        for exemption in differences.CONSUMER_COUNT, differences.REDELIVERED_DEAD_LETTER:
            self.tolerate(exemption, declared.get("x-queue-type") == "quorum")
        if method == "consume" and self.avoids(differences.REQUEUE_WHEN_FULL, declared.get("x-overflow") == "drop-head"):
            arguments["prefetch"] = 1
            arguments["auto_ack"] |= declared.get("exclusive", False)  # Its deletion races with the overflow in RabbitMQ too.
        return client.execute(method, arguments) if self.is_possible(client, method, arguments) else None

    def reconnect(self):
        """A queue that is not durable may have ended with its node, and an auto-delete one waits for a lost node. RabbitMQ also leaves
        open when it notices such a loss, so the test deletes these queues on both brokers."""
        for client in *self.clients, self.observer:
            client.drop_connection()
        for queue, flags in self.declared.items():
            if not flags["durable"] or flags.get("auto_delete"):
                self.observer.execute("delete_queue", dict(queue=queue))

    def end_step(self, flotilla):
        self.events.clear()

    def observe(self):
        view = {queue: self.observer.execute("declare_queue", dict(queue=queue, arguments={}, passive=True)) for queue in QUEUES}
        view |= {name: self.observer.execute("declare_exchange", dict(exchange=name, passive=True)) for name in EXCHANGES}
        count = None
        while count != (count := sum(map(len, self.events.values()))):
            for client in self.clients:
                client.poll()
        return view | {queue + " events": describe(events) for queue, events in sorted(self.events.items())}

    def close(self):
        for client in self.clients:
            client.connection.close()
        for queue in QUEUES:
            self.observer.execute("delete_queue", dict(queue=queue))
        for exchange in EXCHANGES:
            self.observer.execute("delete_exchange", dict(exchange=exchange, if_unused=False))
        self.observer.connection.close()
