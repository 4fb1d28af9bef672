"""Tests pika's blocking connection. tests/compat/amqp/README.md describes the features."""
import contextlib
import datetime
import decimal
import os
import ssl
import subprocess

import pika
from pika.exceptions import AMQPConnectionError, ChannelClosedByBroker, NackError, ProbableAuthenticationError, UnroutableError

from compat.amqp.common import URLS, expect, new_name, run_features, wait_for

REPLY_TO = "amq.rabbitmq.reply-to"


def connect(node=0, password=None):
    parameters = pika.URLParameters(URLS[node % len(URLS)])
    if parameters.ssl_options:
        parameters.ssl_options = pika.SSLOptions(ssl.create_default_context(cafile=os.environ["FLOTILLA_CA_FILE"]), parameters.host)
    if password:
        parameters.credentials = pika.PlainCredentials(parameters.credentials.username, password)
    return pika.BlockingConnection(parameters)


class Session:
    """A connection with a channel in confirm mode."""

    def __init__(self, node=0):
        self.connection = connect(node)
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    def queue(self, **arguments):
        arguments = {"x-" + name.replace("_", "-"): value for name, value in arguments.items()}
        return self.channel.queue_declare(new_name(), durable=True, arguments=arguments).method.queue

    def exchange(self, type, **options):
        name = new_name()
        self.channel.exchange_declare(name, type, **options)
        return name

    def bound(self, exchange, key="", arguments=None):
        queue = self.queue()
        self.channel.queue_bind(queue, exchange, key, arguments)
        return queue

    def send(self, key, *bodies, exchange="", **properties):
        for body in bodies:
            self.channel.basic_publish(exchange, key, body, pika.BasicProperties(**properties))

    def drain(self, queue):
        """Removes the ready messages and returns their bodies."""
        return [body.decode() for body in iter(lambda: self.channel.basic_get(queue, auto_ack=True)[2], None)]

    def get(self, queue, auto_ack=True):
        """Waits for a message and returns (method, properties, body)."""
        return self.wait(lambda: (message := self.channel.basic_get(queue, auto_ack))[0] and message, "a message")

    def consume(self, queue, **options):
        """Returns a list to which the consumer adds (method, properties, body)."""
        received = []
        self.channel.basic_consume(queue, lambda _, *message: received.append(message), **options)
        return received

    def wait(self, condition, what):
        return wait_for(condition, what, self.connection.sleep)

    def ready(self, queue):
        return self.channel.queue_declare(queue, passive=True).method.message_count

    def wait_until_deleted(self, queue):
        self.wait(lambda: error(lambda c: c.queue_declare(queue, passive=True)) == 404, "the queue's deletion")


def error(action):
    """Runs the action on a channel of a new connection, and returns the code with which the broker closed it, or None."""
    connection = connect()
    try:
        action(connection.channel())
    except ChannelClosedByBroker as e:
        return e.reply_code
    finally:
        connection.close()


def raises(exception, action, *arguments, **options):
    try:
        action(*arguments, **options)
    except exception as e:
        return e
    raise AssertionError("no " + exception.__name__)


def bodies(messages):
    return [body.decode() for _, _, body in messages]


def test_declare(s):
    queue = s.queue(max_length=5)
    s.send(queue, "a", "b")
    s.wait(lambda: s.channel.queue_declare(queue, durable=True, arguments={"x-max-length": 5}).method.message_count == 2, "the count")
    expect(error(lambda c: c.queue_declare(queue, durable=True, arguments={"x-max-length": 6})), 406)
    expect(error(lambda c: c.queue_declare("amq." + queue, durable=True)), 403)
    expect(error(lambda c: c.exchange_declare(s.exchange("direct"), "topic")), 406)
    expect(error(lambda c: c.queue_delete(queue, if_empty=True)), 406)
    expect(s.channel.queue_purge(queue).method.message_count, 2)
    s.send(queue, "c")
    expect(s.channel.queue_delete(queue).method.message_count, 1)
    expect(error(lambda c: c.queue_declare(queue, passive=True)), 404)
    expect(error(lambda c: c.queue_delete(queue)), None)


def test_confirms(s):
    queue, sent = s.queue(), [str(i) for i in range(20)]
    s.send(queue, *sent)
    expect(Session(1).drain(queue), sent)


def test_return(s):
    exchange = s.exchange("direct")
    s.send("nowhere", "dropped", exchange=exchange)
    returned, = raises(UnroutableError, s.channel.basic_publish, exchange, "nowhere", "returned", mandatory=True).messages
    expect((returned.method.reply_code, returned.method.routing_key, returned.body), (312, "nowhere", b"returned"))
    expect(raises(ChannelClosedByBroker, s.send, "", "lost", exchange=new_name()).reply_code, 404)


def test_direct(s):
    exchange = s.exchange("direct")
    red, green = s.bound(exchange, "red"), s.bound(exchange, "green")
    s.send("red", "1", exchange=exchange)
    s.send("green", "2", exchange=exchange)
    s.send("blue", "3", exchange=exchange, headers={"CC": ["red"], "BCC": ["green"]})
    s.channel.queue_unbind(red, exchange, "red")
    s.send("red", "4", exchange=exchange)
    expect((s.drain(red), s.drain(green)), (["1", "3"], ["2", "3"]))


def test_fanout(s):
    exchange = s.exchange("fanout")
    queues = [s.bound(exchange, key) for key in "abc"]
    Session(1).send("ignored", "1", "2", exchange=exchange)
    expect([s.drain(queue) for queue in queues], [["1", "2"]] * 3)


def test_topic(s):
    exchange, keys = s.exchange("topic"), ["a", "a.b", "a.b.c", "b.c", ""]
    wanted = {"a.#": ["a", "a.b", "a.b.c"], "*.b": ["a.b"], "#.b.#.*": ["a.b.c", "b.c"], "#": keys}
    queues = {pattern: s.bound(exchange, pattern) for pattern in wanted}
    s.channel.queue_bind(queues["a.#"], exchange, "a.*")
    for key in keys:
        s.send(key, key, exchange=exchange)
    expect({pattern: s.drain(queue) for pattern, queue in queues.items()}, wanted)


def test_headers(s):
    exchange = s.exchange("headers")
    queues = [s.bound(exchange, "", {"x-match": match, "format": "pdf", "pages": 2}) for match in ("all", "any")]
    for body, headers in ("both", {"format": "pdf", "pages": 2}), ("one", {"format": "pdf", "pages": 3}), ("none", {"size": 2}):
        s.send("", body, exchange=exchange, headers=headers)
    expect([s.drain(queue) for queue in queues], [["both"], ["both", "one"]])


def test_exchange_bindings(s):
    alternate, inner = s.exchange("fanout"), s.exchange("fanout", internal=True)
    outer = s.exchange("direct", arguments={"alternate-exchange": alternate})
    s.channel.exchange_bind(inner, outer, "in")
    s.channel.exchange_bind(outer, inner)
    routed, unrouted = s.bound(inner), s.bound(alternate)
    s.send("in", "1", exchange=outer)
    s.send("other", "2", exchange=outer)
    expect((s.drain(routed), s.drain(unrouted)), (["1"], ["2"]))
    expect(raises(ChannelClosedByBroker, s.send, "", "3", exchange=inner).reply_code, 403)


def test_properties(s):
    headers = {"text": "grüße", "bytes": b"\x00\xff", "flag": True, "int": -7, "long": 2**40, "decimal": decimal.Decimal("3.14"),
               "time": datetime.datetime(2030, 1, 2, 3, 4, 5, tzinfo=datetime.timezone.utc), "void": None, "array": [1, "a", [None]],
               "table": {"inner": {"a": 1}}, "content-type": "a header, not the property"}
    full = dict(content_type="text/plain", content_encoding="utf-8", headers=headers, delivery_mode=2, priority=3, correlation_id="c",
                reply_to="r", expiration="600000", message_id="m", timestamp=1700000000, type="t", app_id="a",
                user_id=pika.URLParameters(URLS[0]).credentials.username)
    exchange = s.exchange("direct")
    queue = s.bound(exchange, "key")
    for properties in full, {}, {"headers": {}, "priority": 0}:
        s.send("key", "", exchange=exchange, **properties)
        method, received, body = s.get(queue)
        expect((method.exchange, method.routing_key, method.redelivered, body), (exchange, "key", False, b""))
        expect({name: value for name, value in vars(received).items() if value is not None}, properties)
    expect(raises(ChannelClosedByBroker, s.send, queue, "", user_id="another").reply_code, 406)


def test_prefetch(s):
    queue = s.queue()
    s.send(queue, *"0123456789")
    s.channel.basic_qos(prefetch_count=3)
    received = s.consume(queue)
    s.wait(lambda: len(received) >= 3, "three messages")
    s.channel.basic_ack(received[1][0].delivery_tag, multiple=True)
    s.wait(lambda: len(received) >= 5, "two more messages")
    expect(Session(1).drain(queue), list("56789"))
    expect(bodies(received), list("01234"))


def test_requeue(s):
    queue, other = s.queue(), Session(1)
    s.send(queue, *"01234")
    tags = [s.get(queue, auto_ack=False)[0].delivery_tag for _ in range(4)]
    s.channel.basic_reject(tags[2])
    s.channel.basic_nack(tags[1], multiple=True)
    s.channel.close()
    other.wait(lambda: other.ready(queue) == 5, "the returned messages")
    messages = [other.get(queue) for _ in range(5)]
    expect((bodies(messages), [method.redelivered for method, _, _ in messages]), (list("01234"), [True] * 4 + [False]))


def test_ttl(s):
    dead = s.queue()
    for arguments, expiration in ({"message_ttl": 50}, None), ({}, "50"), ({"message_ttl": 0}, None):
        queue = s.queue(dead_letter_exchange="", dead_letter_routing_key=dead, **arguments)
        s.send(queue, "late", expiration=expiration)
        properties = s.get(dead)[1]
        death, = properties.headers["x-death"]
        expect((death["reason"], death.get("original-expiration"), properties.expiration), ("expired", expiration, None))
        expect(s.drain(queue), [])


def climb_ladder(s):
    """Sends a message through two TTL queues repeatedly, with its headers, as Celery does for delayed retries."""
    work = s.queue()
    lower = s.queue(dead_letter_exchange="", dead_letter_routing_key=work, message_ttl=20)
    upper = s.queue(dead_letter_exchange="", dead_letter_routing_key=lower, message_ttl=20)
    headers = None
    for _ in range(3):
        s.send(upper, "task", headers=headers)
        headers = s.get(work)[1].headers
        expect([death["queue"] for death in headers["x-death"]], [lower, upper])


def nack_until_dead(s):
    dead = s.queue()
    queue = s.queue(queue_type="quorum", delivery_limit=2, dead_letter_exchange="", dead_letter_routing_key=dead)
    s.send(queue, "poison")
    for _ in range(3):
        s.channel.basic_nack(s.get(queue, auto_ack=False)[0].delivery_tag)
    expect(s.get(dead)[1].headers["x-death"][0]["reason"], "delivery_limit")


def test_dead_letter(s):
    """Runs the usual retry loop: a rejected message waits in a second queue, and returns when it expires there."""
    exchange, wait_exchange = s.exchange("direct"), s.exchange("fanout")
    work, wait = s.queue(dead_letter_exchange=wait_exchange), s.queue(dead_letter_exchange=exchange, message_ttl=20)
    s.channel.queue_bind(work, exchange, "job")
    s.channel.queue_bind(wait, wait_exchange)
    s.send("job", "body", exchange=exchange, headers={"mine": 1})
    for _ in range(2):
        s.channel.basic_reject(s.get(work, auto_ack=False)[0].delivery_tag, requeue=False)
    method, properties, body = s.get(work)
    headers = properties.headers
    expect((body, method.exchange, method.routing_key, method.redelivered, headers["mine"]), (b"body", exchange, "job", False, 1))
    expect([(d["queue"], d["reason"], d["count"], d["exchange"], d["routing-keys"], type(d["time"])) for d in headers["x-death"]],
           [(wait, "expired", 2, wait_exchange, ["job"], datetime.datetime), (work, "rejected", 2, exchange, ["job"], datetime.datetime)])
    expect((headers["x-first-death-queue"], headers["x-first-death-reason"], headers["x-last-death-queue"]), (work, "rejected", wait))
    climb_ladder(s)
    nack_until_dead(s)


def test_priority(s):
    queue = s.queue(max_priority=5)
    for body, priority in ("none", None), ("low", 1), ("high", 5), ("clamped", 9), ("middle", 3):
        s.send(queue, body, priority=priority)
    expect(s.drain(queue), ["high", "clamped", "middle", "low", "none"])


def test_max_length(s):
    dead = s.queue()
    dropping = s.queue(max_length=2, dead_letter_exchange="", dead_letter_routing_key=dead)
    s.send(dropping, *"123")
    _, properties, body = s.get(dead)
    expect((body, properties.headers["x-death"][0]["reason"], s.drain(dropping)), (b"1", "maxlen", ["2", "3"]))
    rejecting = s.queue(max_length=2, overflow="reject-publish")
    s.send(rejecting, *"12")
    raises(NackError, s.send, rejecting, "3")
    expect(s.drain(rejecting), ["1", "2"])


def test_exclusive(s):
    owner = Session(1)
    queue = owner.channel.queue_declare("", exclusive=True).method.queue
    expect(error(lambda c: c.basic_get(queue)), 405)
    s.send(queue, "for the owner")
    expect(owner.drain(queue), ["for the owner"])
    shared = s.queue()
    owner.consume(shared, exclusive=True)
    expect(error(lambda c: c.basic_consume(shared, print)), 403)
    owner.connection.close()
    s.wait_until_deleted(queue)


def test_auto_delete(s):
    exchange = s.exchange("fanout", auto_delete=True)
    queue = s.channel.queue_declare(new_name(), durable=True, auto_delete=True).method.queue
    s.channel.queue_bind(queue, exchange)
    first, second = (s.channel.basic_consume(queue, print) for _ in range(2))
    s.channel.basic_cancel(first)
    expect(s.channel.queue_declare(queue, passive=True).method.consumer_count, 1)
    s.channel.basic_cancel(second)
    s.wait_until_deleted(queue)
    s.wait(lambda: error(lambda c: c.exchange_declare(exchange, passive=True)) == 404, "the exchange's deletion")


def test_reply_to(s):
    queue, server = s.queue(), Session(1)
    replies = s.consume(REPLY_TO, auto_ack=True)
    s.send(queue, "ping", reply_to=REPLY_TO, correlation_id="7")
    request = server.get(queue)[1]
    server.send(request.reply_to, "pong", correlation_id=request.correlation_id)
    _, properties, body = s.wait(lambda: replies, "the reply")[0]
    expect((body, properties.correlation_id), (b"pong", "7"))


def test_transactions(s):
    queue, channel = s.queue(), s.connection.channel()
    channel.tx_select()
    channel.basic_publish("", queue, "rolled back")
    channel.tx_rollback()
    for body in "12":
        channel.basic_publish("", queue, body)
    expect(s.drain(queue), [])
    channel.tx_commit()
    for finish in channel.tx_commit, channel.tx_rollback:
        channel.basic_ack(channel.basic_get(queue)[0].delivery_tag)
        finish()
    channel.close()
    expect((s.get(queue)[2], s.drain(queue)), (b"2", []))


def test_large(s):
    queue, other = s.queue(), Session(1)
    for size in 131064, 131065, 16 * 1024 * 1024:  # The first fills a frame exactly.
        body = os.urandom(size)
        s.send(queue, body)
        assert other.get(queue)[2] == body, "a body of %d bytes has changed" % size


def test_cancel(s):
    queue, cancelled = s.queue(), []
    s.channel.add_on_cancel_callback(lambda frame: cancelled.append(frame.method.consumer_tag))
    s.consume(queue, consumer_tag="mine")
    Session(1).channel.queue_delete(queue)
    expect(s.wait(lambda: cancelled, "basic.cancel"), ["mine"])


# ---- only for Flotilla ----

@contextlib.contextmanager
def queue_and_leader(s):
    queue = s.queue()
    try:
        yield queue, int(subprocess.check_output([os.environ["COMPAT_NODES"], "leader", queue]))
    finally:
        subprocess.check_call([os.environ["COMPAT_NODES"], "start"])


def send_during_kill(s, queue, node, confirmed):
    """Publishes numbers before, while and after the node is killed, and adds the confirmed ones to the list."""
    def send(count):
        for _ in range(count):
            s.send(queue, str(len(confirmed)))
            confirmed.append(str(len(confirmed)))
    send(20)
    with subprocess.Popen([os.environ["COMPAT_NODES"], "kill", str(node)]) as killer:
        while killer.poll() is None:
            send(1)
    expect(killer.returncode, 0)
    send(20)


def test_kill_leader(s):
    with queue_and_leader(s) as (queue, leader):
        s, confirmed = Session(leader + 1), []
        received = s.consume(queue)
        send_during_kill(s, queue, leader, confirmed)
        s.wait(lambda: len(received) >= len(confirmed), "all messages")
        expect((bodies(received), any(method.redelivered for method, _, _ in received)), (confirmed, False))
        s.channel.basic_ack(0, multiple=True)
        s.connection.close()
        expect(Session(leader + 2).drain(queue), [])


def test_kill_node(s):
    with queue_and_leader(s) as (queue, leader):
        s, confirmed = Session(leader + 1), []
        s.channel.basic_qos(prefetch_count=5)
        s.consume(queue)
        raises(AMQPConnectionError, send_during_kill, s, queue, (leader + 1) % len(URLS), confirmed)
        s = Session(leader + 2)
        received = s.consume(queue, auto_ack=True)
        s.wait(lambda: set(confirmed) <= set(bodies(received)), "all confirmed messages")


def test_amqps(s):
    exchange = s.exchange("topic")
    queue = s.bound(exchange, "#")
    s.send("key", "secret", exchange=exchange)
    expect(Session(1).drain(queue), ["secret"])


def test_password(_):
    raises(ProbableAuthenticationError, connect, password="wrong")


def test_acls(s):
    expect(error(lambda c: c.queue_declare("forbidden", durable=True)), 403)
    expect(raises(ChannelClosedByBroker, s.send, "", "", exchange="amq.fanout").reply_code, 403)


run_features(lambda name: lambda: globals()[name](Session()))
