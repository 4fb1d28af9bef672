"""Scenarios with waiting pulls for one consumer on each node (lockstep/competing.py)."""
import contextlib
import time
import uuid

from compat.nats.raw_client import Client
from differential.lockstep.competing import ARRIVAL_TIMEOUT_S, NODES, QUIET_S, evenness
from differential.lockstep.exemptions import Messages
from differential.nats.steps import HOUR_NS


class Workers(contextlib.ExitStack):
    """A new stream and consumer. `received` has the messages of the worker on each node."""

    def __init__(self, urls, **config):
        super().__init__()
        self.stream, self.published, self.received = uuid.uuid4().hex, 0, [[] for _ in range(NODES)]
        self.publisher, *self.clients = (self.enter_context(contextlib.closing(Client(urls[i % len(urls)]))) for i in range(NODES + 1))
        self.call("STREAM.CREATE.%s", dict(name=self.stream, subjects=[self.stream]))
        self.callback(self.call, "STREAM.DELETE.%s", "")
        config |= dict(durable_name="jobs", ack_policy="explicit", ack_wait=HOUR_NS)
        self.call("CONSUMER.CREATE.%s.jobs", dict(stream_name=self.stream, config=config))
        for client, messages in zip(self.clients, self.received):
            client.subscribe(client.prefix + ".pull", messages)

    def call(self, subject, body):
        response = self.publisher.api(subject % self.stream, body)
        assert "error" not in response, response

    def pull(self, node, batch):
        client = self.clients[node]
        client.publish("$JS.API.CONSUMER.MSG.NEXT.%s.jobs" % self.stream, dict(batch=batch, expires=HOUR_NS), reply=client.prefix + ".pull")
        client.flush()

    def pull_all(self, batch):
        for node in range(NODES):
            self.pull(node, batch)
        time.sleep(QUIET_S)

    def publish(self, count):
        for _ in range(count):
            self.publisher.request(self.stream, str(self.published))
            self.published += 1

    def wait(self, total, timeout_s):
        deadline = time.monotonic() + timeout_s
        while sum(map(len, self.received)) < total and time.monotonic() < deadline:
            for client in self.clients:
                client.wait(lambda: False, 0.005)

    def next_delivery(self, cause):
        """Calls cause(), and returns the node that then gets a message."""
        before = [len(messages) for messages in self.received]
        cause()
        self.wait(sum(before) + 1, ARRIVAL_TIMEOUT_S)
        return next(node for node in range(NODES) if len(self.received[node]) > before[node])

    def outcome(self, total):
        self.wait(total, ARRIVAL_TIMEOUT_S)
        self.wait(total + 1, QUIET_S)
        bodies = Messages(sorted(message.body or message.status for messages in self.received for message in messages))
        return evenness([len(messages) for messages in self.received]) | dict(messages=bodies)


def large_pulls(urls):
    with Workers(urls) as workers:
        workers.pull_all(500)
        for _ in range(18):
            workers.next_delivery(lambda: workers.publish(1))
        yield "single messages", workers.outcome(18)


def repeated_pulls(urls):
    """A worker that pulls again must wait behind the others."""
    with Workers(urls) as workers:
        workers.pull_all(1)
        for _ in range(12):
            workers.pull(workers.next_delivery(lambda: workers.publish(1)), 1)
            time.sleep(QUIET_S / 5)
        yield "single messages", workers.outcome(12)


def scarce_pulls(urls):
    with Workers(urls) as workers:
        workers.pull_all(3)
        workers.publish(12)
        yield "more messages than room", workers.outcome(9)


def limit_in_flight(urls):
    """Each acknowledgement frees one message of a backlog, for which all pulls are waiting."""
    with Workers(urls, max_ack_pending=1) as workers:
        workers.pull_all(500)
        node = workers.next_delivery(lambda: workers.publish(12))
        for _ in range(11):
            node = workers.next_delivery(lambda: workers.clients[node].publish(workers.received[node][-1].reply, "+ACK"))
        yield "a backlog", workers.outcome(12)


SCENARIOS = {function.__name__: function for function in (large_pulls, repeated_pulls, scarce_pulls, limit_in_flight)}
