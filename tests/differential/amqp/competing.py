"""Scenarios with a waiting consumer on each node (lockstep/competing.py)."""
import contextlib
import functools
import time
import uuid

import pika
import pika.exceptions

from differential.lockstep.competing import ARRIVAL_TIMEOUT_S, NODES, QUIET_S, evenness
from differential.lockstep.exemptions import Messages

# Flotilla shares the prefetch of py-amqp, which is Celery's client, among the consumers of a channel.
STYLES = {"classic": ("plain", "channel-wide", "py-amqp"), "quorum": ("plain", "py-amqp")}


class Queue(contextlib.ExitStack):
    """A new queue. `received` has the bodies that each consumer has got, and none of them is acknowledged."""

    def __init__(self, urls, kind, arguments):
        super().__init__()
        self.urls, self.kind, self.name, self.published, self.channels, self.received = urls, kind, uuid.uuid4().hex, 0, [], []
        self.publisher = self.connect(0)
        self.publisher.confirm_delivery()
        self.publisher.queue_declare(self.name, durable=True, arguments={"x-queue-type": kind} | arguments)
        self.callback(self.publisher.queue_delete, self.name)

    def connect(self, node, product="pika"):
        parameters = pika.URLParameters(self.urls[node % len(self.urls)])
        parameters.client_properties = {"product": product}
        return self.enter_context(pika.BlockingConnection(parameters)).channel()

    def consume(self, styles, prefetch, priorities=(0,) * NODES):
        for node, (style, priority) in enumerate(zip(styles, priorities)):
            channel, bodies = self.connect(node, style), []
            channel.basic_qos(prefetch_count=prefetch, global_qos=style == "channel-wide")
            channel.basic_consume(self.name, lambda *message, bodies=bodies: bodies.append(int(message[3])), arguments={"x-priority": priority})
            self.channels.append(channel)
            self.received.append(bodies)
        time.sleep(QUIET_S)

    def publish(self, count, channel=None):
        for _ in range(count):
            with contextlib.suppress(pika.exceptions.NackError):
                (channel or self.publisher).basic_publish("", self.name, str(self.published))
            self.published += 1

    def publish_singly(self, count):
        """Publishes each message once the previous one has arrived, so that all consumers with room are waiting."""
        for _ in range(count):
            self.publish(1)
            if not self.wait(self.published, ARRIVAL_TIMEOUT_S):
                return

    def wait(self, total, timeout_s):
        deadline = time.monotonic() + timeout_s
        while sum(map(len, self.received)) < total and time.monotonic() < deadline:
            for channel in self.channels:
                channel.connection.process_data_events(0.005)
        return sum(map(len, self.received)) >= total

    def counts(self, total):
        """Returns the number of each consumer's messages, once `total` have arrived and no others have followed for a while."""
        self.wait(total, ARRIVAL_TIMEOUT_S)
        self.wait(self.published + 1, QUIET_S)
        return [len(bodies) for bodies in self.received]

    def outcome(self, total):
        return dict(counts=self.counts(total), messages=Messages(sorted(sum(self.received, []))),
                    ready=self.publisher.queue_declare(self.name, passive=True).method.message_count)


def turns(new_queue, style):
    for label, styles in ("alike", [style] * NODES), ("beside plain ones", ["plain", style, "plain"]):
        with new_queue({}) as queue:
            queue.consume(styles, 16)
            queue.publish_singly(12)
            yield label, evenness(queue.counts(12))


def priorities(new_queue, style):
    """The best consumer is on each node in turn, and thus also on the leader's."""
    for best in range(NODES):
        with new_queue({}) as queue:
            ranks = [(best - 1 - node) % NODES for node in range(NODES)]
            queue.consume([style if rank else "plain" for rank in ranks], 2, ranks)
            queue.publish_singly(2 * NODES - 1)
            queue.counts(queue.published)
            yield "best on node %d" % best, dict(enumerate(map(Messages, queue.received)))


def zero_ttl(new_queue, style):
    with new_queue({"x-message-ttl": 0}) as queue:
        queue.consume([style] * NODES, 2)
        queue.publish_singly(2 * NODES)
        yield "with room", queue.outcome(2 * NODES)
        queue.publish(NODES)
        yield "without room", queue.outcome(2 * NODES)


def length_limit(new_queue, style):
    for overflow in "drop-head", "reject-publish":
        with new_queue({"x-max-length": 1, "x-overflow": overflow}) as queue:
            queue.consume([style] * NODES, 4)
            queue.publish(4 * NODES, queue.connect(0) if overflow == "drop-head" else None)
            yield overflow + " with room", queue.outcome(4 * NODES)
            if (queue.kind, overflow) != ("quorum", "reject-publish"):  # RabbitMQ lets a quorum queue exceed its limit.
                queue.publish(NODES)
                yield overflow + " without room", queue.outcome(4 * NODES)


def scenario(function, kind, style):
    return lambda urls: function(functools.partial(Queue, urls, kind), style)


SCENARIOS = {"%s, %s, %s" % (function.__name__, kind, style): scenario(function, kind, style)
             for function in (turns, priorities, zero_ttl, length_limit) for kind, styles in STYLES.items() for style in styles}
