"""The clients of one broker. They execute steps, and record what the broker tells them."""
import collections
import socket

import pika
import pika.exceptions

QUEUES = ("q0", "q1", "q2")
EXCHANGES = ("x0", "x1")
COUNT = 2


class Client:
    """One connection with one channel in confirm mode. The methods from `declare_queue` on are the steps."""

    def __init__(self, url, broker):
        self.url, self.prefix, self.has_quorum = url, broker.prefix, broker.has_quorum
        self.events, self.declared = broker.events, broker.declared
        self.connect()

    def connect(self):
        self.connection = pika.BlockingConnection(pika.URLParameters(self.url))
        self.exclusive = set()
        self.open_channel()

    def open_channel(self):
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()
        self.channel.add_on_cancel_callback(lambda frame: self.on_cancelled(frame.method.consumer_tag))
        self.consumers = set()  # A consumer's tag is the name of its queue.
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
            self.connection.process_data_events(0)
        except pika.exceptions.ChannelClosedByBroker:
            if self.channel.is_closed:  # Otherwise pika repeats an error that a step has reported.
                raise

    def on_cancelled(self, queue):
        self.consumers.discard(queue)
        self.events[queue].append("cancelled")

    def receive(self, queue, method, properties, body, auto_ack):
        if not auto_ack:
            self.unacknowledged.setdefault((queue, body.decode()), []).append(method.delivery_tag)
        deaths = [(death["queue"], death["reason"], death["count"]) for death in (properties.headers or {}).get("x-death", [])]
        is_redelivered = None if deaths and self.has_quorum else method.redelivered
        return body.decode(), method.exchange, method.routing_key, is_redelivered, deaths

    def take_tag(self, queue, body):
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
            self.declared[queue] = arguments
        if flags.get("exclusive"):
            self.exclusive.add(queue)
        return reply.message_count if self.has_quorum else (reply.message_count, reply.consumer_count)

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

    def publish(self, exchange, key, body, mandatory, priority):
        self.channel.basic_publish(self.name(exchange), key if exchange else self.name(key), body,
                                   pika.BasicProperties(delivery_mode=2, priority=priority), mandatory)

    def consume(self, queue, prefetch, auto_ack):
        def on_message(_, method, properties, body):
            self.events[queue].append(self.receive(queue, method, properties, body, auto_ack))

        self.channel.basic_qos(prefetch_count=prefetch)
        self.channel.basic_consume(self.name(queue), on_message, auto_ack, consumer_tag=queue)
        self.consumers.add(queue)

    def cancel(self, queue):
        self.consumers.remove(queue)
        self.channel.basic_cancel(queue)

    def get(self, queue, auto_ack):
        method, properties, body = self.channel.basic_get(self.name(queue), auto_ack)
        return method and (self.receive(queue, method, properties, body, auto_ack), method.message_count)

    def ack(self, queue, body):
        self.channel.basic_ack(self.take_tag(queue, body))
        self.synchronize()

    def ack_all(self):
        self.channel.basic_ack(max(map(max, self.unacknowledged.values())), multiple=True)
        self.unacknowledged.clear()
        self.synchronize()

    def ack_unknown(self):
        self.channel.basic_ack(10**6)
        self.synchronize()

    def reject(self, queue, body, requeue):
        self.channel.basic_reject(self.take_tag(queue, body), requeue)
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
        self.connection._impl._transport._sock.shutdown(socket.SHUT_RDWR)
        self.connect()


class Broker:
    def __init__(self, urls, prefix, has_quorum):
        self.prefix, self.has_quorum = prefix, has_quorum
        self.events = collections.defaultdict(list)  # By queue.
        self.declared = {}  # The arguments of each queue.
        *self.clients, self.observer = (Client(urls[i % len(urls)], self) for i in range(COUNT + 1))

    def observe(self):
        """Returns what has happened since `events` was cleared, and the state of the queues and exchanges."""
        view = {queue: self.observer.execute("declare_queue", dict(queue=queue, arguments={}, passive=True)) for queue in QUEUES}
        view |= {name: self.observer.execute("declare_exchange", dict(exchange=name, passive=True)) for name in EXCHANGES}
        for client in self.clients:
            client.poll()
        return view | {queue + " events": list(events) for queue, events in self.events.items()}

    def close(self):
        for client in self.clients:
            client.connection.close()
        for queue in QUEUES:
            self.observer.execute("delete_queue", dict(queue=queue))
        for exchange in EXCHANGES:
            self.observer.execute("delete_exchange", dict(exchange=exchange, if_unused=False))
        self.observer.connection.close()
