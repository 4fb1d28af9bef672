"""Fixed scenarios for what the random sequences leave out. Each yields what a client observes, as pairs of a
label and a value, and RabbitMQ supplies the expected values."""
import collections
import contextlib
import datetime
import decimal
import time
import uuid

import pika
import pika.exceptions

from differential.amqp import differences
from differential.amqp.client import describe_properties
from differential.lockstep.exemptions import Messages, differing
from differential.lockstep.sequences import without_name

STREAM = {"x-queue-type": "stream"}
QUIET_S = 0.4
ARRIVAL_TIMEOUT_S = 20


class Broker:
    """Declares and publishes through the first address, and consumes through the last."""

    def __init__(self, urls):
        self.urls, self.prefix = urls, uuid.uuid4().hex[:8] + "-"
        self.channel = self.connect(0)
        self.channel.confirm_delivery()

    def connect(self, index):
        return pika.BlockingConnection(pika.URLParameters(self.urls[index])).channel()

    def queue(self, name, arguments=None):
        return self.channel.queue_declare(self.prefix + name, durable=True, arguments=arguments).method.queue

    def exchange(self, name, kind, arguments=None):
        self.channel.exchange_declare(self.prefix + name, kind, durable=True, arguments=arguments)
        return self.prefix + name

    def publish(self, key, body, exchange="", **properties):
        self.channel.basic_publish(exchange, key, str(body), pika.BasicProperties(**properties))

    def attempt(self, action):
        """Returns the code with which the broker closes a new channel or its connection, or 0."""
        channel = self.connect(-1)
        try:
            action(channel)
            channel.exchange_declare("amq.direct", passive=True)
        except (pika.exceptions.ChannelClosedByBroker, pika.exceptions.ConnectionClosedByBroker) as error:
            return error.reply_code
        finally:
            if channel.connection.is_open:
                channel.connection.close()
        return 0

    def drain(self, queue):
        bodies = Messages()
        while (message := self.channel.basic_get(queue, auto_ack=True))[0] is not None:
            bodies.append(message[2].decode())
        return bodies


class Reader:
    def __init__(self, broker, stream, arguments=None, prefetch=100):
        self.channel, self.messages, self.is_cancelled = broker.connect(-1), [], False
        self.channel.basic_qos(prefetch_count=prefetch)
        self.channel.add_on_cancel_callback(lambda _: setattr(self, "is_cancelled", True))
        self.channel.basic_consume(stream, lambda _, *message: self.messages.append(message), arguments=arguments)

    def wait(self, condition):
        end = time.monotonic() + ARRIVAL_TIMEOUT_S
        while not condition() and time.monotonic() < end:
            self.channel.connection.process_data_events(0.05)
        self.channel.connection.sleep(QUIET_S)

    def offsets(self, count):
        """Returns the offsets so far, once there are `count`, and no others have followed for a while."""
        self.wait(lambda: len(self.messages) >= count)
        return Messages(properties.headers["x-stream-offset"] for _, properties, _ in self.messages)


def stream_declarations(broker):
    def declare(name, arguments, **flags):
        return broker.attempt(lambda c: c.queue_declare(broker.prefix + name, **{"durable": True, **flags}, arguments=arguments))

    for flag, value in [("durable", False), ("exclusive", True), ("auto_delete", True)]:
        yield "stream with %s=%s" % (flag, value), declare(flag, STREAM, **{flag: value})
    yield "stream without a name", broker.attempt(lambda c: c.queue_declare("", durable=True, arguments=STREAM))
    arguments = [("x-max-age", value) for value in ("7D", "1Y", "2M", "90m", "7d", "7", "D", "-1s", "0s", 7)]
    arguments += [("x-max-length-bytes", 10**10), ("x-max-length-bytes", -1), ("x-stream-max-segment-size-bytes", 500),
                  ("x-stream-max-segment-size-bytes", 3 * 10**9 + 1), ("x-stream-filter-size-bytes", 32),
                  ("x-stream-filter-size-bytes", 15), ("x-initial-cluster-size", 1), ("x-queue-leader-locator", "balanced"),
                  ("x-message-ttl", 5), ("x-expires", 9000), ("x-max-length", 5), ("x-overflow", "drop-head"), ("x-max-priority", 5),
                  ("x-dead-letter-exchange", "x"), ("x-delivery-limit", 5), ("x-single-active-consumer", True),
                  ("x-consumer-timeout", 100000), ("colour", "red")]
    for i, (name, value) in enumerate(arguments):
        yield "stream with %s=%r" % (name, value), declare("a%d" % i, {**STREAM, name: value})
    for name, value in [("x-max-age", "7D"), ("x-stream-max-segment-size-bytes", 500)]:
        yield "classic queue with " + name, declare(name, {name: value})
    for label, again in [("the same", {**STREAM, "x-max-age": "7D"}), ("another age", {**STREAM, "x-max-age": "8D"}),
                         ("no age", STREAM), ("another type", {"x-queue-type": "quorum"})]:
        yield "declare again with " + label, declare("a0", again)
    yield "a name that no topic can have", declare("a b/\u00e9", STREAM)


def stream_errors(broker):
    stream = broker.queue("s", STREAM)
    broker.publish(stream, 0)

    def consume(prefetch=1, is_global=False, queue=stream, **options):
        def action(channel):
            channel.basic_qos(prefetch_count=prefetch, global_qos=is_global)
            channel.basic_consume(queue, lambda *_: None, **options)
        return broker.attempt(action)

    yield "get", broker.attempt(lambda c: c.basic_get(stream))
    yield "purge", broker.attempt(lambda c: c.queue_purge(stream))
    yield "consume without prefetch", consume(prefetch=0)
    yield "consume with a global prefetch", consume(is_global=True)
    yield "consume without acknowledgements", consume(auto_ack=True)
    yield "consume exclusively", consume(exclusive=True)
    for name, value in [("x-stream-offset", "soon"), ("x-stream-offset", "0s"), ("x-consumer-timeout", 100000), ("x-priority", 1), ("colour", "red")]:
        yield "consume with %s=%r" % (name, value), consume(arguments={name: value})
    for name in ("x-stream-offset", "x-stream-filter"):
        yield "consume a classic queue with " + name, consume(queue=broker.queue("q"), arguments={name: "first"})
    yield "delete if empty", broker.attempt(lambda c: c.queue_delete(stream, if_empty=True))
    yield "delete if unused", broker.attempt(lambda c: c.queue_delete(broker.queue("t", STREAM), if_unused=True))


def stream_offsets(broker):
    stream = broker.queue("s", STREAM)
    of_empty = {start: Reader(broker, stream, {"x-stream-offset": start}) for start in ("first", "last", 7)}
    for i in range(5):
        if i == 3:
            time.sleep(2.1)  # A timestamp has whole seconds.
            between = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(seconds=1)
        broker.publish(stream, i)
    starts = [("first", 6), ("last", 2), ("next", 1), (0, 6), (3, 3), (5, 1), (99, 0), ("1h", 6), (between, 3),
              (between + datetime.timedelta(days=1), 1)]
    readers = [Reader(broker, stream, {"x-stream-offset": start}) for start, _ in starts]
    default = Reader(broker, stream)
    broker.publish(stream, 5)
    for i, ((start, count), reader) in enumerate(zip(starts, readers)):
        yield "start %d, %s" % (i, "a time" if isinstance(start, datetime.datetime) else start), reader.offsets(count)
    yield "no start", default.offsets(1)
    for start, reader in of_empty.items():
        yield "start at %s of an empty stream" % start, reader.offsets(0 if start == 7 else 6)
    yield "delete", broker.attempt(lambda c: c.queue_delete(stream))
    default.wait(lambda: default.is_cancelled)
    yield "deletion cancels", default.is_cancelled
    broker.publish(broker.queue("s", STREAM), 0)
    yield "a new stream of that name", Reader(broker, stream, {"x-stream-offset": "first"}).offsets(1)


def stream_credit(broker):
    stream = broker.queue("s", STREAM)
    for i in range(12):
        broker.publish(stream, i)
    reader = Reader(broker, stream, {"x-stream-offset": "first"}, prefetch=2)
    yield "prefetch", reader.offsets(2)
    reader.channel.basic_ack(2)
    yield "after an ack", reader.offsets(3)
    reader.channel.basic_ack(3, multiple=True)
    yield "after an ack of two", reader.offsets(5)
    reader.channel.basic_nack(4, requeue=True)
    yield "after a nack", reader.offsets(6)
    reader.channel.basic_reject(5, requeue=False)
    yield "after a reject", reader.offsets(7)


def stream_routing(broker):
    stream, exchange = broker.queue("s", STREAM), broker.exchange("x", "topic")
    broker.channel.queue_bind(stream, exchange, "a.*")
    source = broker.queue("q", {"x-dead-letter-exchange": exchange, "x-dead-letter-routing-key": "a.dead"})
    broker.publish(stream, "direct", message_id="m", priority=3, headers={"n": 7, "x-stream-offset": 99})
    broker.publish("b.b", "unrouted", exchange)
    broker.publish("a.b", "bound", exchange)
    broker.publish(source, "dead")
    broker.channel.basic_reject(broker.channel.basic_get(source)[0].delivery_tag, requeue=False)
    reader = Reader(broker, stream, {"x-stream-offset": "first"})
    yield "offsets", reader.offsets(3)
    for method, properties, body in reader.messages:
        route = [text.removeprefix(broker.prefix) for text in (method.exchange, method.routing_key)]
        yield "message " + body.decode(), without_name(
            dict(describe_properties(properties), route=route, is_redelivered=method.redelivered), broker.prefix)


def stream_filters(broker):
    stream = broker.queue("s", STREAM)
    for value in ("red", "blue", None, "green", "red"):
        broker.publish(stream, value, headers=value and {"x-stream-filter-value": value})
    for arguments, count in [({"x-stream-filter": "red"}, 2), ({"x-stream-filter": ["blue", "green"]}, 2),
                             ({"x-stream-filter": "blue", "x-stream-match-unfiltered": True}, 2), ({"x-stream-match-unfiltered": True}, 5)]:
        yield "filter %r" % arguments, Reader(broker, stream, {"x-stream-offset": "first", **arguments}).offsets(count)


def hash_errors(broker):
    for i, arguments in enumerate([{"hash-property": "type"}, {"hash-property": "timestamp"}, {"hash-header": "h", "hash-property": "message_id"}]):
        yield "exchange with %r" % arguments, broker.attempt(
            lambda c: c.exchange_declare(broker.prefix + str(i), "x-consistent-hash", arguments=arguments))
    exchange, queue = broker.exchange("x", "x-consistent-hash"), broker.queue("q")
    for weight in ("", "a", "0", "-1", "1.5", " 1", "+2", "007", "20"):
        yield "weight %r" % weight, broker.attempt(lambda c: c.queue_bind(queue, exchange, weight))


def hash_routing(broker):
    keys = 150
    sources = {"key": (None, lambda key: {}), "header": ({"hash-header": "h"}, lambda key: {"headers": {"h": key}}),
               "message_id": ({"hash-property": "message_id"}, lambda key: {"message_id": str(key)}),
               "correlation_id": ({"hash-property": "correlation_id"}, lambda key: {"correlation_id": str(key)}),
               "timestamp": ({"hash-property": "timestamp"}, lambda key: {"timestamp": key + 1})}
    queues = [broker.queue("q%d" % i) for i in range(3)]

    def spread(exchange, messages):
        places = collections.defaultdict(list)
        for key, routing_key, properties in messages:
            broker.publish(routing_key, key, exchange, **properties)
        for queue in queues:
            for body in broker.drain(queue):
                places[int(body)].append(queue)
        return places

    for name, (arguments, properties_of) in sources.items():
        exchange = broker.exchange(name, "x-consistent-hash", arguments)
        broker.channel.queue_bind(queues[0], exchange, "1")
        broker.channel.queue_bind(queues[1], exchange, "4")
        count = keys if arguments is None else keys // 3
        places = spread(exchange, [(key, str(key if arguments is None else turn), properties_of(key)) for key in range(count) for turn in (0, 1)])
        yield name + ": one queue for each value", all(places[key] == places[key][:1] * 2 for key in range(count))
        shares = collections.Counter(place[0] for place in places.values())
        yield name + ": weights", 0 < shares[queues[0]] < shares[queues[1]]
        if arguments is not None:
            yield name + ": queues without it", len({place[0] for place in spread(exchange, [(key, str(key), {}) for key in range(10)]).values()})
            continue
        broker.channel.queue_bind(queues[2], exchange, "2")
        later = spread(exchange, [(key, str(key), {}) for key in range(keys)])
        yield "keys move only to a new queue", {later[key][0] for key in range(keys) if later[key][0] != places[key][0]} == {queues[2]}


def priorities(broker):
    for limit in (255, 100):
        queue = broker.queue("q%d" % limit, {"x-max-priority": limit})
        for priority in (31, 255, None, 32, 128, 0, 127, 254, 100, 63, 94, 1):
            broker.publish(queue, priority, priority=priority)
        yield "order up to %d" % limit, broker.drain(queue)


def normal_priorities(broker):
    queue = broker.queue("q", {"x-queue-type": "quorum"})
    for priority in 0, None, 4, 1, 0, 3:
        broker.publish(queue, priority, priority=priority)
    yield "order", broker.drain(queue)


def header_types(broker):
    exchange = broker.exchange("x", "headers")
    values = 7, "7", b"7", True, "true", None, 7.0, 1.5, "1.5", decimal.Decimal(7), 7000, 9, [7], {"a": 7}
    tables = [{"n": value} for value in values] + [{"type": "t"}, {"type": None}, {"content-type": "t"}]
    # RabbitMQ misses equal timestamps, as the reference states, so the bindings have other ones than the messages.
    bound, sent = ([{"n": datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc)} for seconds in each] for each in ((9, 7000), (7, 8)))
    queues = [broker.queue("q%d" % i) for i in range(len(tables + bound))]
    for queue, table in zip(queues, tables + bound):
        broker.channel.queue_bind(queue, exchange, "", table | {"x-match": "all-with-x"})
    for table in tables + sent:
        broker.publish("", table, exchange, headers=table, type="t", content_type="t")
    for queue, table in zip(queues, tables + bound):
        yield "binding %r" % table, broker.drain(queue)


def declarations(broker):
    arguments = {"x-max-priority": 2, "x-delivery-limit": 2, "x-dead-letter-strategy": "at-most-once", "x-queue-mode": "lazy", "x-queue-version": 2,
                 "x-overflow": "reject-publish-dlx", "x-quorum-initial-group-size": 1, "x-consumer-timeout": 100000, "x-expires": 0,
                 "x-message-ttl": -1, "x-max-length": "1", "x-dead-letter-routing-key": "k"}
    for kind in "classic", "quorum":
        for name, value in arguments.items():
            yield "%s with %s" % (kind, name), broker.attempt(
                lambda c: c.queue_declare(broker.prefix + kind + name, durable=True, arguments={"x-queue-type": kind, name: value}))


def fallbacks(broker):
    for kind in "classic", "quorum":
        queue = broker.queue(kind + "-full", {"x-queue-type": kind, "x-max-length": 2, "x-overflow": "reject-publish-dlx"})
        for body in range(5):
            with contextlib.suppress(pika.exceptions.NackError):
                broker.publish(queue, body)
        yield kind + " with reject-publish-dlx", broker.drain(queue)
    queue = broker.queue("bystander")
    broker.publish(queue, 0, broker.exchange("no-alternate", "direct", {"alternate-exchange": ""}))
    yield "empty alternate-exchange", broker.drain(queue)


def expiry_while_held(broker):
    queues = {}
    for kind in "classic", "quorum":
        queues[kind] = broker.queue(kind, {"x-queue-type": kind, "x-expires": 4000})
        broker.publish(queues[kind], 0)
        broker.channel.basic_get(queues[kind])
    time.sleep(8)
    for kind, queue in queues.items():
        yield kind, broker.attempt(lambda c: c.queue_declare(queue, passive=True))


def unlimited_requeue(broker):
    ends = dict(reject=lambda c: c.basic_reject(1), recover=lambda c: c.basic_recover(requeue=True), close=lambda c: c.close())
    for name, end in ends.items():
        queue, channel = broker.queue(name, {"x-queue-type": "quorum", "x-delivery-limit": -1}), broker.connect(-1)
        for body in "ab":
            broker.publish(queue, body)
        channel.basic_get(queue)
        end(channel)
        deadline = time.monotonic() + ARRIVAL_TIMEOUT_S
        while broker.channel.queue_declare(queue, passive=True).method.message_count < 2 and time.monotonic() < deadline:
            time.sleep(0.05)
        broker.publish(queue, "c")
        yield name, broker.drain(queue)


SCENARIOS = [stream_declarations, stream_errors, stream_offsets, stream_credit, stream_routing, stream_filters, hash_errors, hash_routing,
             priorities, normal_priorities, header_types, declarations, fallbacks, expiry_while_held, unlimited_requeue]


def observe(urls):
    return {"%s: %s" % (scenario.__name__, label): value for scenario in SCENARIOS for label, value in scenario(Broker(urls))}


def compare(expected, observed):
    """Returns a text for each difference between two results of `observe`."""
    wanted = {label: 406 if value == 541 else value for label, value in expected.items()}  # RabbitMQ crashes on some invalid values.
    return ["%s: expected %r, but Flotilla has %r" % field[:3] for field in differing("features", wanted, observed, differences.FEATURES)]
