"""Scenarios for stomp.py. The arguments are the kind of cluster, and optionally the names of scenarios."""
import contextlib
import itertools
import json
import logging
import os
import queue
import sys
import time
import traceback
import urllib.parse

import stomp

from support.tool import flotilla

URL, *OTHER_URLS = map(urllib.parse.urlsplit, os.environ["STOMP_URL"].split(","))
TIMEOUT_S = 60
numbers = itertools.count()
opened = []


class Rejected(Exception):
    pass


class Client(stomp.ConnectionListener):
    """client.COMMAND(...) sends a frame and waits for its receipt, or raises Rejected."""

    def __init__(self, headers=None, kind=stomp.Connection12, login=(), port=URL.port, **options):
        self.messages, self.responses = queue.Queue(), queue.Queue()
        self.raw = kind([(URL.hostname, port)], auto_decode=False, **options)
        if "ssl" in URL.scheme:
            self.raw.set_ssl([(URL.hostname, port)], ca_certs=os.environ["FLOTILLA_CA_FILE"])
        self.raw.set_listener("", self)
        self.raw.connect(*login, headers=headers)
        opened.append(self)
        self.connected = self.response()

    def on_message(self, frame):
        self.messages.put(frame)

    def on_receipt(self, frame):
        self.responses.put(frame)

    on_connected = on_error = on_receipt

    def on_disconnected(self):
        self.responses.put(None)

    def response(self):
        frame = self.responses.get(timeout=TIMEOUT_S)
        if frame is None:
            raise ConnectionError("the broker has closed the connection")
        if frame.cmd == "ERROR":
            raise Rejected(frame.headers["message"])
        return frame

    def __getattr__(self, command):
        def call(*arguments, **headers):
            receipt = "r%d" % next(numbers)
            result = getattr(self.raw, command)(*arguments, receipt=receipt, **headers)
            equal(self.response().headers["receipt-id"], receipt)
            return result
        return call

    def disconnect(self):
        self.raw.disconnect(receipt="end")
        while self.responses.get(timeout=TIMEOUT_S) is not None:  # stomp.py ends the connection at the receipt.
            pass

    def receive(self):
        return self.messages.get(timeout=TIMEOUT_S)

    def expect(self, *bodies):
        frames = [self.receive() for _ in bodies]
        equal([frame.body.decode() for frame in frames], list(bodies))
        return frames


def equal(actual, expected):
    assert actual == expected, "expected %r, but got %r" % (expected, actual)


def rejected(action, reason=""):
    try:
        action()
    except Rejected as e:
        assert reason in str(e), e
    else:
        raise AssertionError("the broker did not reject the request")


def filled(destination, *bodies):
    client = Client()
    for body in bodies:
        client.send(destination, body, persistent="true")
    return client


def remains(destination, *bodies):
    """Checks the entire content of a queue."""
    client = filled(destination, "end")
    client.subscribe(destination, "rest")
    return client.expect(*bodies, "end")


# ---- the same in ActiveMQ and Flotilla ----

def versions():
    for version, kind in ("1.0", stomp.Connection10), ("1.1", stomp.Connection11), ("1.2", stomp.Connection12):
        client, name = Client(kind=kind), "/queue/v" + version
        equal(client.connected.headers["version"], version)
        client.send(name, "a", note="x:y\\z")
        client.subscribe(name, id="s", ack="client")
        got = client.expect("a")[0].headers
        if version != "1.0":
            equal(got["note"], "x:y\\z")
        client.ack(*{"1.0": [got["message-id"]], "1.1": [got["message-id"], "s"], "1.2": [got.get("ack")]}[version])
        client.disconnect()
        remains(name)


def headers():
    client, expires = Client(), int(time.time() * 1000) + 600000
    sent = {"correlation-id": "c", "reply-to": "/topic/back", "type": "order", "priority": "7", "persistent": "true",
            "content-type": "x/y", "own": "line\none"}
    client.subscribe("/queue/headers", "s")
    client.send("/queue/headers", b"a\0\xff", headers=sent, expires=expires)
    frame = client.receive()
    equal({name: frame.headers.get(name) for name in sent}, sent)
    equal((frame.body, frame.headers["destination"], frame.headers["subscription"], frame.headers["content-length"]),
          (b"a\0\xff", "/queue/headers", "s", "3"))
    assert abs(int(frame.headers["expires"]) - expires) < 30000 and "redelivered" not in frame.headers, frame.headers
    Client(auto_content_length=False).send("/queue/headers", "text")
    got = client.expect("text")[0].headers
    equal((got["priority"], got["expires"], got.get("content-length")), ("4", "0", None))


def acknowledgements():
    for mode, rest in ("client", ["c"]), ("client-individual", ["a", "c"]):
        client = filled("/queue/" + mode, "a", "b", "c")
        client.subscribe("/queue/" + mode, "s", ack=mode)
        client.ack(client.expect("a", "b", "c")[1].headers["ack"])
        client.disconnect()
        equal(remains("/queue/" + mode, *rest)[0].headers.get("redelivered"), "true")


def prefetch():
    client = filled("/queue/prefetch", "a", "b", "c")
    client.subscribe("/queue/prefetch", "s", ack="client-individual", headers={"activemq.prefetchSize": 1})
    client.expect("a")
    remains("/queue/prefetch", "b", "c")


def topics():
    client, other = Client(), Client()
    client.send("/topic/t.a", "nobody")
    client.subscribe("/topic/t.>", "all", headers={"activemq.noLocal": "true"})
    other.subscribe("/topic/t.*", "red", selector="color = 'red' AND JMSPriority = 4")
    client.send("/topic/t.a", "blue", color="blue")
    client.send("/topic/t.a", "red", color="red")
    other.send("/topic/t.a.b", "deep", color="red")
    other.send("/topic/t.b", "last", color="red")
    other.expect("red", "last")
    equal(client.expect("deep", "last")[0].headers["destination"], "/topic/t.a.b")


def virtual_topic():
    client = Client()
    client.subscribe("/queue/Consumer.a.VirtualTopic.v", "s")
    client.unsubscribe("s")
    client.send("/topic/VirtualTopic.v", "a", persistent="true")
    remains("/queue/Consumer.a.VirtualTopic.v", "a")


def durable_subscription():
    me, name, sender = {"client-id": "me"}, {"activemq.subscriptionName": "d"}, Client()

    def visit(before, *expected, **options):
        sender.send("/topic/durable", before, persistent="true")
        client = Client(me)
        client.subscribe("/topic/durable", "s", ack="client", headers=name, **options)
        sender.send("/topic/durable", "end", persistent="true")
        client.ack(client.expect(*expected, "end")[-1].headers["ack"])
        return client

    first = visit("too early")
    rejected(lambda: Client(me))
    first.disconnect()
    visit("kept", "kept").disconnect()
    last = visit("replaced", selector="x IS NULL")
    last.unsubscribe("s")
    last.unsubscribe("s", headers=name)
    last.disconnect()
    visit("deleted", selector="x IS NULL")


def queue_selector():
    client = Client()
    for body in "ab":
        client.send("/queue/selected", body, letter=body, code=ord(body))
    client.subscribe("/queue/selected", "s", selector="letter = 'b' AND code > 97")
    client.expect("b")
    remains("/queue/selected", "a")


def exclusive_consumer():
    first, second = Client(), Client()
    for client in first, second:
        client.subscribe("/queue/exclusive", "s", ack="client", headers={"activemq.exclusive": "true"})
    sender = filled("/queue/exclusive", *"abcd")
    first.ack(first.expect(*"abcd")[-1].headers["ack"])
    first.disconnect()
    sender.send("/queue/exclusive", "e")
    second.expect("e")


def message_groups():
    clients = Client(), Client()
    for client in clients:
        client.messages = clients[0].messages
        client.subscribe("/queue/groups", str(id(client)))
    for i in range(24):
        clients[0].send("/queue/groups", "x", JMSXGroupID=i % 3, group=i % 3)
    equal(len({(got["group"], got["subscription"]) for got in (clients[0].receive().headers for _ in range(24))}), 3)


def browser():
    client = filled("/queue/browsed", "a", "b")
    client.subscribe("/queue/browsed", "s", browser="true")
    equal(client.expect("a", "b", "")[2].headers["browser"], "end")
    client.unsubscribe("s")
    remains("/queue/browsed", "a", "b")


def time_limits():
    client = Client()
    client.send("/queue/timed", "expired", expires=1000)
    client.send("/queue/timed", "late", AMQ_SCHEDULED_DELAY=3000)
    client.send("/queue/timed", "now")
    client.subscribe("/queue/timed", "s")
    client.expect("now", "late")


def transactions():
    client = filled("/queue/tx.in", "a", "b")
    client.subscribe("/queue/tx.in", "s", ack="client-individual")
    for frame, end in zip(client.expect("a", "b"), (client.commit, client.abort)):
        client.begin("t")
        client.send("/queue/tx.out", frame.body, transaction="t", persistent="true")
        client.ack(frame.headers["ack"], transaction="t")
        end("t")
    client.begin("open")
    client.send("/queue/tx.out", "never", transaction="open")
    client.disconnect()
    remains("/queue/tx.in", "b")
    remains("/queue/tx.out", "a")


def request_reply():
    for kind in "queue", "topic":
        caller, server = Client(), Client()
        server.subscribe("/queue/calls." + kind, "s")
        caller.subscribe("/temp-%s/mine" % kind, "s")
        caller.send("/queue/calls." + kind, "ping", headers={"reply-to": "/temp-%s/mine" % kind})
        address = server.expect("ping")[0].headers["reply-to"]
        assert address.startswith("/remote-temp-%s/" % kind), address
        server.send(address, "pong")
        equal(caller.expect("pong")[0].headers["destination"], "/temp-%s/mine" % kind)


def heartbeats():
    client = Client(heartbeats=(2000, 2000))
    time.sleep(7)
    client.send("/queue/alive", "a")


def errors():
    rejected(lambda: Client().subscribe("/queue/a", "s", selector="a = = 1"))
    rejected(lambda: Client().commit("unknown"))
    rejected(lambda: Client().send("/queue/a", "a", transaction="unknown"))


# ---- only in Flotilla ----

def nack():
    client = filled("/queue/nack", "a")
    client.subscribe("/queue/nack", "s", ack="client-individual")
    client.nack(client.expect("a")[0].headers["ack"], requeue="true")
    client.nack(client.expect("a")[0].headers["ack"])
    client.subscribe("/queue/nack.dead", "dead")
    equal(client.expect("a")[0].headers["flotilla-dead-deliveries"], "2")


def rejections():
    rejected(lambda: Client().send("/queue/a,/queue/b", "a"), "composite")
    rejected(lambda: Client().send("/queue/a", "a", AMQ_SCHEDULED_CRON="* * * * *"), "AMQ_SCHEDULED_CRON")
    rejected(lambda: Client().send("/amq/queue/missing", "a"), "no queue")
    rejected(lambda: Client().subscribe("/topic/a", "s", headers={"activemq.retroactive": "true"}), "activemq.retroactive")


def node_death():
    """Kills the node that has the connection and a client id, while receipts are pending."""
    me, name = {"client-id": "survivor"}, {"activemq.subscriptionName": "d"}
    client, confirmed = Client(me), set()
    client.subscribe("/topic/death", "s", ack="client", headers=name)
    for i in range(400):
        client.raw.send("/topic/death", str(i), receipt=str(i))
    confirmed.add(client.response().headers["receipt-id"])
    flotilla("local", "kill", "1", "--dir", os.environ["COMPAT_CLUSTER"])
    with contextlib.suppress(ConnectionError):
        while True:
            confirmed.add(client.response().headers["receipt-id"])
    client = Client(me, port=OTHER_URLS[0].port)
    client.subscribe("/topic/death", "s", headers=name)
    while confirmed:
        confirmed.discard(client.receive().body.decode())
    flotilla("local", "start", "--dir", os.environ["COMPAT_CLUSTER"])


def access_control():
    def user(name, *grants):
        password = json.loads(flotilla("user", "create", name, "--generate", "--json"))["password"]
        for grant in grants:
            flotilla("acl", "grant", name, *grant.split())
        return lambda: Client({"client-id": "ann"}, login=(name, password))

    topic, name = "--operation read --operation write --exchange amq.topic", {"activemq.subscriptionName": "d"}
    ann, eve = user("ann", topic, "--operation all --prefix --queue jms-client:ann:"), user("eve", topic)
    rejected(Client)
    rejected(lambda: Client(login=("ann", "wrong")))
    intruder, owner = eve(), ann()  # Another user cannot lock the owner out of its client id.
    owner.subscribe("/topic/news", "s", headers=name)
    owner.unsubscribe("s")
    intruder.send("/topic/news", "kept")
    rejected(lambda: intruder.subscribe("/topic/other", "s", headers=name), "lacks the right")
    rejected(lambda: eve().unsubscribe("s", headers=name), "lacks the right")
    rejected(lambda: eve().send("/queue/q", "a"), "lacks the right")
    owner.subscribe("/topic/news", "s", headers=name)
    owner.expect("kept")
    rejected(lambda: eve().subscribe("/topic/news", "s"), "lacks the right")
    guest = user("guest", topic, "--operation create --prefix --queue amq.gen-", "--operation create --operation write --queue inbox")()
    guest.subscribe("/topic/news", "s")
    guest.send("/queue/inbox", "created", headers={"reply-to": "/temp-queue/replies"})
    owner.send("/topic/news", "public")
    guest.expect("public")


COMMON = [versions, headers, acknowledgements, prefetch, topics, virtual_topic, durable_subscription, queue_selector, exclusive_consumer,
          message_groups, browser, time_limits, transactions, request_reply, heartbeats, errors]
SCENARIOS = {"activemq": COMMON, "open": [*COMMON, nack, rejections, node_death], "secure": [access_control]}


def passes(scenario):
    try:
        scenario()
        print("pass", scenario.__name__, flush=True)
        return True
    except Exception:
        print("fail", scenario.__name__, traceback.format_exc(), flush=True)
        return False
    finally:
        while opened:
            opened.pop().raw.transport.disconnect_socket()


logging.disable()
sys.exit(0 if all([passes(s) for s in SCENARIOS[sys.argv[1]] if s.__name__ in sys.argv[2:] or not sys.argv[2:]]) else 1)
