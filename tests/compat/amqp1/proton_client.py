"""Tests AMQP 1.0 through python-qpid-proton. tests/compat/amqp/README.md describes the features."""
import itertools
import time
import uuid

from proton import Delivery, Described, Message, Terminus, Timeout, char, int32, symbol, timestamp, ubyte, ulong
from proton.handlers import MessagingHandler, TransactionHandler
from proton.reactor import AtMostOnce, Container, Copy, LinkOption, Selector
from proton.utils import BlockingConnection, LinkDetached

from compat.amqp.common import TIMEOUT_S, URLS, expect, new_name, run_features

_urls = itertools.cycle(URLS)


class Kind(LinkOption):
    """Artemis takes an address without a capability for a topic."""

    def __init__(self, capability="queue"):
        self.capability = symbol(capability)

    def apply(self, link):
        (link.target if link.is_sender else link.source).capabilities.put_object(self.capability)


def connect():
    return BlockingConnection(next(_urls), timeout=TIMEOUT_S)


def filled(*messages):
    """Returns a new queue with these messages or bodies."""
    queue = new_name()
    sender = connect().create_sender(queue, options=Kind())
    for message in messages:
        sender.send(message if isinstance(message, Message) else Message(message, durable=True))
    sender.connection.close()
    return queue


def receiver_of(address, *options, kind="queue", credit=10):
    return connect().create_receiver(address, credit=credit, options=[Kind(kind), *options])


def expect_only(receiver, *bodies):
    for body in bodies:
        message = receiver.receive()  # It owns the memory of a binary body.
        expect(message.body, body)
        if receiver.fetcher.unsettled:
            receiver.accept()
    try:
        expect(receiver.receive(timeout=0.3).body, "no further message")
    except Timeout:
        receiver.connection.close()


def test_queue():
    bodies = ["text", b"bytes", {"a": [1, 2.5, None]}, Described(symbol("mine"), 1), b"x" * (3 << 20)]
    expect_only(receiver_of(filled(*bodies)), *bodies)


def test_topic():
    topic = new_name()
    receivers = [receiver_of(topic, kind="topic") for _ in range(2)]
    connect().create_sender(topic, options=Kind("topic")).send(Message("news"))
    for receiver in receivers:
        expect_only(receiver, "news")


def test_properties():
    fields = dict(id=uuid.uuid4(), correlation_id=ulong(7), subject="s", reply_to="answers", content_type=symbol("a/b"), priority=6, durable=True,
                  group_id="g", group_sequence=3, reply_to_group_id="r", creation_time=1700000000.5,
                  properties={"i": int32(1), "u": ubyte(2), "t": timestamp(3), "y": symbol("y"), "c": char("c"), "id": uuid.uuid4(), "n": None})
    message = receiver_of(filled(Message("", annotations={symbol("x-opt-mine"): [1]}, **fields))).receive()
    expect(repr({name: getattr(message, name) for name in fields if name != "correlation_id"}),
           repr({name: value for name, value in fields.items() if name != "correlation_id"}))
    expect((message.correlation_id, message.annotations["x-opt-mine"]), (7, [1]))


def test_outcomes():
    queue = filled("a")
    receiver = receiver_of(queue)
    expect(receiver.receive().delivery_count, 0)
    receiver.release(delivered=False)
    expect(receiver.receive().delivery_count, 0)
    receiver.fetcher.unsettled[0].local.failed = True
    receiver.settle(Delivery.MODIFIED)
    expect(receiver.receive().delivery_count, 1)
    receiver.reject()
    expect_only(receiver)
    expect_only(receiver_of("DLQ::%s.dead" % queue), "a")


def test_credit():
    queue = filled("a", "b", "c")
    first = receiver_of(queue, credit=0)
    expect(first.receive().body, "a")
    expect_only(receiver_of(queue), "b", "c")
    first.link.drain(5)
    first.connection.wait(lambda: not first.link.draining())
    expect(first.link.credit, 0)
    first.connection.close()
    expect_only(receiver_of(queue), "a")


def test_presettled():
    queue = filled()
    sender = connect().create_sender(queue, options=[Kind(), AtMostOnce()])
    sender.send(Message("a"))
    sender.connection.wait(lambda: sender.link.queued == 0)
    sender.connection.close()
    expect_only(receiver_of(queue, AtMostOnce()), "a")
    expect_only(receiver_of(queue))


def test_anonymous():
    queues = [filled(), filled()]
    sender = connect().create_sender(None)
    for queue in queues:
        sender.send(Message(queue, address=queue))
        expect_only(receiver_of(queue), queue)


def test_dynamic():
    replies = connect().create_receiver(None, dynamic=True, credit=1)
    connect().create_sender(replies.link.remote_source.address).send(Message("pong"))
    expect_only(replies, "pong")


def test_selector():
    queue = filled(*(Message(str(n), properties={"n": n}) for n in range(3)))
    expect_only(receiver_of(queue, Copy()), "0", "1", "2")
    expect_only(receiver_of(queue, Selector("n = 1")), "1")
    expect_only(receiver_of(queue), "0", "2")


def test_delay():
    begin = time.time()
    receiver = receiver_of(filled(Message("after", annotations={symbol("x-opt-delivery-delay"): 1000}),
                                  Message("at", annotations={symbol("x-opt-delivery-time"): int(begin * 1000) + 1001})))
    expect({(receiver.receive().body, time.time() >= begin + 1) for _ in range(2)}, {("after", True), ("at", True)})


def test_expiry():
    queue = filled()
    receiver = receiver_of(queue)
    sender = connect().create_sender(queue, options=Kind())
    sender.send(Message("expired", expiry_time=time.time() - 1))
    sender.send(Message("alive", expiry_time=time.time() + 600))
    expect_only(receiver, "alive")


def test_expired_letter():
    queue = filled(Message("expired", expiry_time=time.time() - 1))
    letter = receiver_of(queue + ".dead").receive()
    expect((letter.expiry_time, letter.properties["flotilla-dead-reason"], letter.properties["_AMQ_ORIG_QUEUE"]), (0, "expired", queue))


class Mover(MessagingHandler, TransactionHandler):
    """Moves one message in a transaction that aborts, and then in one that commits."""

    def __init__(self, source, target):
        super().__init__(prefetch=0, auto_accept=False)
        self.source, self.target, self.attempt = source, target, 0

    def on_start(self, event):
        self.container, self.connection = event.container, event.container.connect(next(_urls), reconnect=False)
        self.receiver = self.container.create_receiver(self.connection, self.source, options=Kind())
        self.sender = self.container.create_sender(self.connection, self.target, options=Kind())
        self.timer = self.container.schedule(TIMEOUT_S, self)
        self.on_transaction_aborted(event)

    def on_transaction_aborted(self, event):
        self.attempt += 1
        self.container.declare_transaction(self.connection, handler=self)

    def on_transaction_declared(self, event):
        self.transaction = event.transaction
        self.receiver.flow(1)

    def on_message(self, event):
        self.transaction.send(self.sender, Message("%s %d" % (event.message.body, self.attempt)))
        self.transaction.accept(event.delivery)
        (self.transaction.abort if self.attempt == 1 else self.transaction.commit)()

    def on_transaction_committed(self, event):
        self.timer.cancel()
        self.connection.close()

    def on_timer_task(self, event):
        raise TimeoutError("in attempt %d" % self.attempt)


def test_transactions():
    source, target = filled("work"), filled()
    Container(Mover(source, target)).run()
    expect_only(receiver_of(target), "work 2")
    expect_only(receiver_of(source))


class Distributed(LinkOption):
    def apply(self, link):
        link.target.type = Terminus.COORDINATOR
        link.target.capabilities.put_object(symbol("amqp:distributed-transactions"))


def test_xa():
    """Qpid JMS has no XA, so this asks for it as a resource manager's client would."""
    try:
        connect().create_sender(None, name="xa", options=Distributed())
        raise AssertionError("the link has opened")
    except LinkDetached as e:
        expect((e.condition, "XA" in str(e)), ("amqp:not-implemented", True))


run_features(globals().get)
