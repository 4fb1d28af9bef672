#!/usr/bin/env python3
"""Migrates a real RabbitMQ to a secure three-node cluster with `flotilla migrate`: over TLS, under traffic, and with kills.

    ./run script tests/compat/amqp/migrate.py [--build DIR]

Exits with 77 if RabbitMQ, pika or Proton cannot be installed."""
import argparse
import base64
import contextlib
import datetime
import itertools
import json
import os
import select
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import types
import urllib.parse
import urllib.request

from compat.amqp import rabbitmq
from compat.harness import Cluster
from support.install import PYTHON, TREE, NotInstalled, pip
from support.ports import free_port
from support.wait import waiter

TIMEOUT_S = 300
QUEUE_DECLARE = b"\x00\x32\x00\x0a"
BASIC_ACK = b"\x00\x00\x00\x0d\x00\x3c\x00\x50"  # The frame's size, and the method.
QUORUM, STREAM = {"x-queue-type": "quorum"}, {"x-queue-type": "stream"}


def expect(actual, wanted):
    assert actual == wanted, "expected %.1500r, got %.1500r" % (wanted, actual)


wait_until = waiter(timeout_s=TIMEOUT_S, interval_s=0.3)


@contextlib.contextmanager
def secure_rabbitmq():
    """Yields the addresses of a node that also has TLS listeners."""
    with tempfile.TemporaryDirectory() as directory:
        certificate, key, amqps, https = directory + "/crt", directory + "/key", free_port(), free_port()
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rabbit", "-addext",
                        "subjectAltName=IP:127.0.0.1", "-out", certificate, "-keyout", key], check=True, capture_output=True)
        settings = ["listeners.ssl.1 = 127.0.0.1:%d" % amqps, "ssl_options.verify = verify_none", "management.ssl.ip = 127.0.0.1",
                    "management.ssl.port = %d" % https, "max_message_size = 33554432"]
        for prefix in "ssl_options", "management.ssl":
            settings += ["%s.certfile = %s" % (prefix, certificate), "%s.keyfile = %s" % (prefix, key)]
        with rabbitmq.running_with_management(settings=settings) as (amqp, http):
            yield types.SimpleNamespace(amqp=amqp, http=http.replace("guest:guest@", ""), https="https://127.0.0.1:%d" % https,
                                        amqps_port=amqps, ca=certificate)


class Proxy(threading.Thread):
    """Forwards connections to RabbitMQ, except the data for which `passes(is_from_broker, data)` is false, and all
    later data in that direction. AMQP 1.0 always passes, unless `filters_all` is set."""

    def __init__(self, source, passes, filters_all=False):
        super().__init__(daemon=True)
        self.filters_all = filters_all
        self.listener, self.passes, self.has_blocked = socket.create_server(("127.0.0.1", 0)), passes, threading.Event()
        self.port, self.url = urllib.parse.urlparse(source.amqp).port, "amqp://127.0.0.1:%d" % self.listener.getsockname()[1]
        self.start()

    def run(self):
        while True:
            threading.Thread(target=self.forward, args=self.listener.accept()[:1], daemon=True).start()

    def forward(self, client):
        broker, blocked = socket.create_connection(("127.0.0.1", self.port)), set()
        with client, broker, contextlib.suppress(OSError):
            only_browses = not self.filters_all and client.recv(5, socket.MSG_PEEK) == b"AMQP\3"
            while data := (origin := select.select([client, broker], [], [])[0][0]).recv(1 << 16):
                if origin in blocked or not (only_browses or self.passes(origin is broker, data)):
                    blocked.add(origin)
                    self.has_blocked.set()
                else:
                    (client if origin is broker else broker).sendall(data)


class Migration:
    def __init__(self, source, cluster):
        self.source, self.cluster, self.accepted = source, cluster, []

    def accept(self, *risks):
        self.accepted += ["--accept=" + risk for risk in risks]

    def expect_stop(self, *risks):
        report = self.run("cutover", "--yes", status=1, error="not accepted")
        expect(open_risks(report), set(risks))
        return report

    def api(self, method, path, body=None):
        request = urllib.request.Request(self.source.http + "/api/" + path, json.dumps(body).encode() if body is not None else None,
                                         {"Content-Type": "application/json",
                                          "Authorization": "Basic " + base64.b64encode(b"guest:guest").decode()}, method=method)
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
            return json.loads(response.read() or "null")

    @contextlib.contextmanager
    def channel(self, url, vhost="/", login=None):
        parameters = pika.URLParameters(url)
        parameters.virtual_host, parameters.heartbeat = vhost, 0
        if login:
            parameters.credentials = pika.PlainCredentials(*login)
        if url.startswith("amqps"):
            parameters.ssl_options = pika.SSLOptions(ssl.create_default_context(cafile=self.cluster.environment["FLOTILLA_CA_FILE"]))
        with pika.BlockingConnection(parameters) as connection:
            yield connection.channel()

    def old(self, *arguments):
        return self.channel(self.source.amqp, *arguments)

    def new(self, *arguments):
        return self.channel(self.cluster.environment["AMQP_URL"].split(",")[0], *arguments)

    def fill(self, queue, bodies, arguments=None, **flags):
        with self.old() as channel:
            before = channel.queue_declare(queue, durable=True, arguments=arguments, **flags).method.message_count
            for body in bodies:
                channel.basic_publish("", queue, body)
            wait_until(lambda: count(channel, queue) == before + len(bodies))

    def start(self, step, *options, url=None):
        """Accepts the risk that every quorum queue has, except for the queue `ranked`."""
        options += tuple("--accept=queue:%s:priority-order" % (queue["name"] + " (vhost %s)" % queue["vhost"] * (queue["vhost"] != "/"))
                         for queue in self.api("GET", "queues?disable_stats=true") if queue["type"] == "quorum" and queue["name"] != "ranked")
        return subprocess.Popen(["flotilla", "migrate", step, url or self.source.https, "--source-user", "mover", "--source-ca-file",
                                 self.source.ca, "--json", *self.accepted, *options], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.PIPE, text=True, env=dict(self.cluster.environment, FLOTILLA_SOURCE_PASSWORD="secret"))

    def run(self, step, *options, status=0, error="", url=None):
        process = self.start(step, *options, url=url)
        output, errors = process.communicate(timeout=TIMEOUT_S)
        assert status in (None, process.returncode) and error in errors, (step, process.returncode, errors, output)
        return json.loads(output or "null")

    def kill_cutover_when_blocked(self, passes, **options):
        proxy = Proxy(self.source, passes, **options)
        process = self.start("cutover", "--yes", "--source-amqp", proxy.url)
        wait_until(lambda: proxy.has_blocked.is_set() or process.poll() is not None)
        process.kill()
        assert proxy.has_blocked.is_set(), process.communicate()
        process.communicate()

    def received(self, queue):
        with self.new() as channel:
            return [body for _, _, body in take(channel, queue, count(channel, queue))]


def count(channel, queue):
    return channel.queue_declare(queue, passive=True).method.message_count


def take(channel, queue, wanted, arguments=None):
    """Returns the exchange and routing key, the properties and the body of each of the next messages."""
    messages = []
    channel.basic_qos(prefetch_count=1000)
    for method, properties, body in itertools.islice(channel.consume(queue, arguments=arguments, inactivity_timeout=60), wanted):
        assert method, "%s has only %d of %d messages" % (queue, len(messages), wanted)
        messages.append(((method.exchange, method.routing_key), vars(properties), body))
        channel.basic_ack(method.delivery_tag)
    channel.cancel()
    return messages


def numbered(name, total):
    return [b"%s-body-%d" % (name.encode(), i) for i in range(total)]


def texts(report, section, name):
    return " ".join(item["text"] for item in report[section] if item["name"] == name)


def open_risks(report):
    return {risk["id"] for risk in report["risks"] if not risk["accepted"]}


def row(report, name):
    return next(item for item in report["comparison"] if item["name"] == name)


def leftovers(m):
    return [item["name"] for kind in ("policies", "queues") for item in m.api("GET", kind) if "migrate" in item["name"]]


def duplicates_limit(report, name):
    return int((texts(report, "duplicates", name) or "up to 0").split()[2])


# ---- the scenarios, which run in this order on the same two brokers ----

def set_up(m):
    m.api("PUT", "vhosts/shop", {})
    for user, tags in ("mover", "administrator"), ("alice", ""), ("admin", "administrator"):
        m.api("PUT", "users/" + user, {"password": "secret", "tags": tags})
    for vhost, user in itertools.product(("%2F", "shop"), ("guest", "mover", "alice", "admin")):
        m.api("PUT", "permissions/%s/%s" % (vhost, user), {"configure": ".*", "write": ".*", "read": ".*"})
    with m.old("shop", ("alice", "secret")) as channel:
        channel.confirm_delivery()
        channel.exchange_declare("events", "topic", durable=True)
        for queue, arguments in ("classic ${HOME}.(é)", None), ("quorum", QUORUM), ("stream", STREAM):
            channel.queue_declare(queue, durable=True, arguments=arguments)
            channel.queue_bind(queue, "events", "order.#")
        for i, properties in enumerate(samples()):
            channel.basic_publish("events", "order.%d" % i, bytes([i]) * i * 100000, properties)
        channel.queue_declare("late", durable=True)  # It would get copies if the messages were routed again.
        channel.queue_bind("late", "events", "#")
        channel.queue_declare("priorities", durable=True, arguments={"x-max-priority": 200})
        for priority in 1, 200, 40, 100:
            channel.basic_publish("", "priorities", b"%d" % priority, pika.BasicProperties(priority=priority))
        channel.queue_declare("aged", durable=True)
        channel.basic_publish("", "aged", b"", pika.BasicProperties(
            expiration="7200000", headers={"timestamp_in_ms": int(time.time() * 1000) - 3600000}))


def samples():
    headers = {"text": "é", "bytes": b"\0\xff", "small": 7, "large": 1 << 40, "flag": True, "none": None, "list": [1, "a", [False]],
               "time": datetime.datetime(2020, 1, 2), "table": {"a": {"b": 1}}, "CC": ["late"]}
    return [pika.BasicProperties(delivery_mode=2),
            pika.BasicProperties("text/plain", "gzip", headers, 2, 4, "correlation", "replies", "86400000", "id", 1600000000, "type",
                                 "alice", "app"),
            pika.BasicProperties(delivery_mode=2, headers={"x-delay": 3600000})]


def as_received(properties):
    """Versions of pika differ in the time zone of a decoded timestamp."""
    return vars(pika.BasicProperties().decode(b"".join(properties.encode())))


def test_check_reports_clients_and_changes_nothing(m):
    m.fill("busy", numbered("busy", 3))
    before = m.api("GET", "definitions")
    with m.old() as channel:
        channel.queue_declare("private", exclusive=True)
        channel.basic_publish("", "private", b"")
        next(channel.consume("busy"))
        report = wait_until(lambda: (r := m.run("check", "--bootstrap", "127.0.0.1:1")) and "consumers" in texts(r, "actions", "busy") and
                          any(item["kind"] == "publisher" for item in r["actions"]) and r)
    assert "unacknowledged" in texts(report, "actions", "busy") and "exclusive" in texts(report, "unsupported", "private"), report
    expect((report["moves"]["queue"], report["moves"]["exchange"], report["moves"]["binding"]), (7, 1, 4))
    expect(m.api("GET", "definitions"), before)


def test_bad_certificates_and_logins_are_rejected(m):
    m.run("check", url=m.source.https.replace("127.0.0.1", "localhost"), status=1, error="--source-ca-file")
    m.run("check", url=m.source.https.replace("//", "//mover:secret@"), status=2, error="must not contain a login")
    m.run("check", "--source-user", "alice", status=1, error="administrator")


def test_run_rejects_other_data_and_moves_no_message(m):
    m.cluster.flotilla("queue", "create", "foreign")
    m.cluster.flotilla("queue", "send", "foreign", "data")
    m.run("run", status=1, error="holds other data")
    m.run("cutover", "--yes", status=1, error="holds other data")
    m.cluster.flotilla("queue", "delete", "foreign", "--yes")
    m.fill("clash", [], STREAM)
    m.cluster.flotilla("api", "createTopic", "name=clash", "partitions=1")
    m.run("run", status=1, error="its topic clash")
    m.run("cutover", "--yes", status=1, error="its topic clash")
    m.api("DELETE", "queues/%2F/clash")
    assert row(m.run("status"), "")["remaining"] > 0
    m.run("run")
    wait_until(lambda: open_risks(m.run("check")) == {"queue:stream (vhost shop):timestamps"})
    m.accept(*("queue:%s:timestamps" % stream for stream in ("stream (vhost shop)", "numbered", "trimmed", "long", "growing")))
    m.run("cutover", status=1, error="--yes")
    report = m.run("status")
    expect(row(report, "")["remaining"], 0)
    expect([row(report, "busy")[side] for side in ("source", "target", "remaining")], [3, 0, 3])
    m.run("cutover", "--yes", "--source-amqp", "amqps://localhost:%d" % m.source.amqps_port, status=1, error="cannot connect")


def test_cutover_keeps_properties_and_routes_nothing_again(m):
    risks = ["queue:%s (vhost shop):message-age" % queue for queue in ("classic ${HOME}.(é)", "quorum", "aged")]
    m.expect_stop(*risks)
    m.accept(*risks)
    report = m.run("cutover", "--yes")
    expect((report["duplicates"], [r for r in report["comparison"] if r["source"] != r["target"] or r["remaining"]]), ([], []))
    wanted = [(("events", "order.%d" % i), as_received(properties), bytes([i]) * i * 100000) for i, properties in enumerate(samples())]
    with m.old("shop") as old, m.new("shop", ("alice", "secret")) as new:
        for queue in "classic ${HOME}.(é)", "quorum":
            expect(take(new, queue, 3), wanted)
            expect((count(old, queue), count(new, queue)), (0, 0))
        expect(take(new, "stream", 3, {"x-stream-offset": "first"}), take(old, "stream", 3, {"x-stream-offset": "first"}))
        expect(count(new, "late"), 0)
        expect([body for _, _, body in take(new, "priorities", 4)], [b"200", b"100", b"40", b"1"])
        assert 3000000 < int(take(new, "aged", 1)[0][1]["expiration"]) <= 3600000
    expect(m.received("busy"), numbered("busy", 3))


def test_amqp_1_0_messages_stop_cutover_before_anything_moves(m):
    cases = {"text": (None, "body", proton.Message("hello")),
             "titled": (QUORUM, "subject", proton.Message(b"hello", inferred=True, subject="greeting")),
             "numbered": (STREAM, "message-id", proton.Message(b"hello", inferred=True, id=7))}
    with contextlib.closing(proton.utils.BlockingConnection(m.source.amqp)) as connection:
        for queue, (arguments, _, message) in cases.items():
            m.fill(queue, numbered(queue, 700), arguments)
            connection.create_sender("/queues/" + queue).send(message)
        wait_until(lambda: "protocol:AMQP 1-0:connected" in open_risks(m.run("check")))
    wait_until(lambda: not open_risks(m.run("check")))
    risks = ["queue:%s:amqp-1.0-%s" % (queue, case[1]) for queue, case in cases.items()]
    m.expect_stop(*risks)
    with m.old() as old, m.new() as new:
        expect([(count(old, queue), count(new, queue)) for queue in ("text", "titled")], [(701, 0)] * 2)
    m.accept("queue:text:unread", *risks[1:])
    expect(row(m.run("cutover", "--yes", status=1), "text")["remaining"], 1)
    m.run("cutover", "--yes", "--accept", risks[0])
    for queue in "text", "titled":
        expect(m.received(queue)[:-1], numbered(queue, 700))
    m.api("DELETE", "queues/%2F/numbered")


def test_parts_that_both_protocols_have_move_without_risk(m):
    annotations = {proton.symbol("x-opt-trace"): ["a", 1, True, None, {proton.symbol("at"): proton.timestamp(5000)}]}
    m.fill("both", [])
    with contextlib.closing(proton.utils.BlockingConnection(m.source.amqp)) as connection:
        connection.create_sender("/queues/both").send(
            proton.Message(b"{}", inferred=True, content_type="application/json", group_id="group", annotations=annotations))
    with m.old() as channel:
        channel.basic_publish("", "both", b"", pika.BasicProperties(app_id="app"))
    wait_until(lambda: not open_risks(m.run("check")))
    m.run("cutover", "--yes", "--accept=queue:both:amqp-1.0-group-sequence")  # Proton adds it to a group-id.
    tls = proton.SSLDomain(proton.SSLDomain.MODE_CLIENT)
    tls.set_trusted_ca_db(m.cluster.environment["FLOTILLA_CA_FILE"])
    tls.set_peer_authentication(proton.SSLDomain.VERIFY_PEER)
    with contextlib.closing(proton.utils.BlockingConnection(m.cluster.environment["AMQP_URL"].split(",")[0], ssl_domain=tls,
                                                            allowed_mechs="PLAIN")) as connection:
        receiver = connection.create_receiver("/queues/both")
        message = receiver.receive(TIMEOUT_S)
        expect((message.body, message.inferred, message.group_id, message.annotations), (b"{}", True, "group", annotations))
        receiver.accept()
    with m.new() as channel:
        expect(take(channel, "both", 1)[0][1]["app_id"], "app")


def test_quorum_queue_is_a_risk_even_without_messages(m):
    m.fill("ranked", [], QUORUM)
    m.expect_stop("queue:ranked:priority-order")
    m.accept("queue:ranked:priority-order")


def test_headers_that_only_flotilla_obeys_are_a_risk(m):
    risk = "queue:reserved:reserved-headers"
    with m.old() as channel:
        channel.confirm_delivery()
        m.fill("reserved", [b"plain"], QUORUM)
        channel.basic_publish("", "reserved", b"", pika.BasicProperties(headers={"flotilla-ttl": "1"}))
    m.expect_stop(risk)
    expect(open_risks(m.run("cutover", "--yes", "--accept=queue:reserved:unread", status=1)), {risk})
    m.run("cutover", "--yes", "--accept=" + risk)


def test_stopped_cutovers_use_up_no_attempts_and_report_order(m):
    def fail_once(queue):
        with m.old() as channel:
            channel.basic_reject(next(channel.consume(queue))[0].delivery_tag)

    m.api("PUT", "policies/%2F/few", {"pattern": "^worn$", "definition": {"delivery-limit": 4}, "apply-to": "queues"})
    for queue in "fresh", "worn":
        m.fill(queue, numbered(queue, 1), QUORUM)
    fail_once("worn")
    for _ in range(4):
        assert "suspends" in texts(m.expect_stop("queue:worn:delivery-count"), "actions", "worn")
    fail_once("worn")
    m.kill_cutover_when_blocked(lambda is_from_broker, data: b"worn-body-" not in data, filters_all=True)
    report = m.run("cutover", "--yes", "--accept=queue:worn:delivery-count")
    for queue in "fresh", "worn":
        expect((m.received(queue), "order" in texts(report, "differs", queue)), (numbered(queue, 1), queue == "worn"))
    expect(leftovers(m), [])


def test_long_quorum_queue_keeps_order_and_stops_at_late_risk(m):
    bodies = numbered("deep", 2500)
    m.fill("deep", bodies, QUORUM)
    with contextlib.closing(proton.utils.BlockingConnection(m.source.amqp)) as connection:
        connection.create_sender("/queues/deep").send(proton.Message(b"last", inferred=True, subject="greeting"))
    with m.old() as channel:  # A stopped consumer returns more than a batch.
        channel.basic_qos(prefetch_count=1100)
        list(itertools.islice(channel.consume("deep"), 1100))
    wait_until(lambda: not open_risks(m.run("check")))
    m.accept("queue:deep:delivery-count")
    report = m.run("cutover", "--yes", status=1)
    expect((open_risks(report), row(report, "deep")["remaining"]), ({"queue:deep:amqp-1.0-subject"}, 500))
    m.run("cutover", "--yes", "--accept", "queue:deep:amqp-1.0-subject")
    expect(m.received("deep"), [*bodies, b"last"])


def test_trimmed_stream_is_a_risk_and_dead_letter_is_none(m):
    m.fill("letters", [])
    m.fill("dying", [], {"x-max-length": 0, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "letters"})
    m.fill("trimmed", [], {**STREAM, "x-max-length-bytes": 100000, "x-stream-max-segment-size-bytes": 70000})
    with m.old() as channel:
        channel.confirm_delivery()
        for queue in "dying", *["trimmed"] * 8:
            channel.basic_publish("", queue, b"x" * 80000)
        wait_until(lambda: take(channel, "trimmed", 1, {"x-stream-offset": "first"})[0][1]["headers"]["x-stream-offset"])
    m.expect_stop("queue:trimmed:offsets")
    m.api("DELETE", "queues/%2F/trimmed")


def test_definitions_that_only_target_has_stop_cutover(m):
    m.api("PUT", "policies/%2F/stale", {"pattern": "^(kept|amq.direct)$", "definition": {"max-length": 5, "alternate-exchange": "amq.fanout"}})
    m.fill("kept", [b"kept"])
    m.api("POST", "bindings/%2F/e/amq.direct/q/kept", {"routing_key": "key"})
    expect(open_risks(m.run("run")), set())
    for path in "policies/%2F/stale", "bindings/%2F/e/amq.direct/q/kept/key":
        m.api("DELETE", path)
    risks = {"queue:kept:max-length", "policy:stale:extra", "exchange:amq.direct:alternate", "exchange:amq.direct:bindings"}
    expect(open_risks(m.run("status")), risks)
    m.expect_stop(*risks)
    m.accept(*risks)


def test_only_messages_in_transient_queues_keep_cutover_incomplete(m):
    transient = {"pidbox": {"auto_delete": True}, "results": {"arguments": {"x-expires": 3600000}}}
    with m.old() as channel:
        channel.confirm_delivery()
        for queue, options in transient.items():
            channel.queue_declare(queue, **options)
        channel.basic_publish("", "results", b"")
    report = m.run("cutover", "--yes", status=1)
    expect([item["name"] for item in report["comparison"] if item.get("difference")], ["results"])
    with m.old() as channel:
        expect(channel.queue_purge("results").method.message_count, 1)
    m.run("cutover", "--yes")
    for queue in transient:
        m.api("DELETE", "queues/%2F/" + queue)


def test_delivery_limits_drop_nothing_after_kills(m):
    m.api("PUT", "policies/%2F/limit", {"pattern": "^by-policy$", "definition": {"delivery-limit": 1}, "apply-to": "queues"})
    m.api("PUT", "operator-policies/%2F/cap", {"pattern": "^by-operator$", "definition": {"delivery-limit": 1}, "apply-to": "queues"})
    for queue, arguments in (("by-policy", {**QUORUM, "x-single-active-consumer": True}), ("by-operator", QUORUM),
                             ("by.argument", {**QUORUM, "x-delivery-limit": 0})):
        bodies = numbered(queue, 1200)
        m.fill(queue, bodies, arguments)
        if queue != "by-policy":
            m.expect_stop("queue:%s:unread" % queue)
            m.accept("queue:%s:unread" % queue)
        for _ in range(3):
            m.kill_cutover_when_blocked(lambda is_from_broker, data: b"-body-" not in data)
        m.run("cutover", "--yes")
        with m.new() as channel:
            expect(count(channel, queue), len(bodies))
            expect([(route, properties["headers"], body) for route, properties, body in take(channel, queue, len(bodies))],
                   [(("", queue), None, body) for body in bodies])
    expect(leftovers(m), [])


def test_lost_acknowledgements_are_reported_as_duplicates(m):
    bodies = numbered("twice", 1500)
    m.fill("twice", bodies, auto_delete=True)
    m.accept("queue:twice:unread")
    m.kill_cutover_when_blocked(lambda is_from_broker, data: is_from_broker or BASIC_ACK not in data)
    report = m.run("cutover", "--yes")
    received = m.received("twice")
    expect(list(dict.fromkeys(received)), bodies)
    assert 0 < len(received) - len(bodies) <= duplicates_limit(report, "twice"), report


def test_stream_resumes_after_kill(m):
    bodies = numbered("long", 2500)
    with m.old() as channel:
        channel.queue_declare("long", durable=True, arguments=STREAM)
        for body in bodies[:-1]:
            channel.basic_publish("", "long", body)
        channel.confirm_delivery()
        channel.basic_publish("", "long", bodies[-1])
    m.kill_cutover_when_blocked(lambda is_from_broker, data: is_from_broker or BASIC_ACK not in data)
    expect(row(m.run("cutover", "--yes"), "long")["target"], len(bodies))
    with m.new() as channel:
        expect([body for _, _, body in take(channel, "long", len(bodies), {"x-stream-offset": "first"})], bodies)
    m.api("DELETE", "queues/%2F/long")


def test_cutover_ends_while_stream_has_publisher(m):
    bodies, stops = [], threading.Event()
    m.fill("growing", [], STREAM)

    def publish():
        with m.old() as channel:
            channel.confirm_delivery()
            while not stops.wait(0.02):
                bodies.append(b"%d" % len(bodies))
                channel.basic_publish("", "growing", bodies[-1])

    publisher = threading.Thread(target=publish, daemon=True)
    publisher.start()
    wait_until(lambda: len(bodies) > 10)
    result = row(m.run("cutover", "--yes", status=1), "growing")
    assert result["target"] >= 10 and "still publishes" in result["difference"], result
    stops.set()
    publisher.join()
    m.run("cutover", "--yes")
    with m.new() as channel:
        expect([body for _, _, body in take(channel, "growing", len(bodies), {"x-stream-offset": "first"})], bodies)
    m.api("DELETE", "queues/%2F/growing")


def test_repeated_cutover_knows_its_own_reads(m):
    """A message arrives before each count, so every pass checks some that it does not move."""
    bodies = numbered("chased", 3)
    m.fill("chased", bodies, QUORUM)

    def publish_first(is_from_broker, data):
        if not is_from_broker and QUEUE_DECLARE in data and b"chased" in data:
            bodies.append(b"chased-body-%d" % len(bodies))
            m.fill("chased", bodies[-1:], QUORUM)
        return True

    m.run("cutover", "--yes", "--source-amqp", Proxy(m.source, publish_first).url, status=1)
    m.run("cutover", "--yes")
    expect(m.received("chased"), bodies)


def test_cutover_restarts_timer_of_expires(m):
    """The queue would expire in the target at most `lifetime_s` after `run`."""
    lifetime_s, bodies = 40, numbered("expiring", 3)
    m.fill("expiring", bodies, {"x-expires": lifetime_s * 1000})
    m.run("run")
    end = time.monotonic() + lifetime_s + 2
    time.sleep(lifetime_s / 4)
    assert "expires with its messages" in texts(m.run("cutover", "--yes"), "actions", "expiring")
    time.sleep(max(end - time.monotonic(), 0))
    expect(m.received("expiring"), bodies)
    for side in m.old, m.new:
        with side() as channel:
            channel.queue_delete("expiring")


def test_nothing_is_lost_under_traffic_while_nodes_are_killed(m):
    bodies, stops, down = numbered("live", 8000), threading.Event(), []
    m.fill("live", bodies, QUORUM)
    victims = {b"live-body-%d\xce" % (2000 * node - 100): str(node) for node in (1, 2, 3)}

    def publish():
        with m.old() as channel:
            channel.confirm_delivery()
            while not stops.wait(0.02):
                bodies.append(b"live-body-%d" % len(bodies))
                channel.basic_publish("", "live", bodies[-1])

    def restart():
        node, killer = down.pop()
        killer.join()
        m.cluster.local("restart", node)

    def kill_nodes(is_from_broker, data):
        for marker in [marker for marker in victims if marker[5:] in data]:
            if down:
                restart()
            node = victims.pop(marker)
            m.cluster.local("pause", node)  # Messages are then in flight to the node when it dies.
            down.append((node, threading.Timer(0.5, m.cluster.local, ["kill", node])))
            down[0][1].start()
        return True

    publisher = threading.Thread(target=publish, daemon=True)
    publisher.start()
    wait_until(lambda: any(item["kind"] == "publisher" for item in m.run("check")["actions"]))
    report = m.run("cutover", "--yes", "--source-amqp", Proxy(m.source, kill_nodes).url, status=1)
    assert any(item["kind"] == "publisher" for item in report["actions"]) and len(victims) < 3, report
    stops.set()
    publisher.join()
    restart()
    report = m.run("cutover", "--yes")
    received = m.received("live")
    expect(list(dict.fromkeys(received)), bodies)
    assert len(received) - len(bodies) <= duplicates_limit(report, "live"), report
    print("  %d messages, %d duplicates, up to %d reported" % (len(bodies), len(received) - len(bodies), duplicates_limit(report, "live")))


def test_messages_that_target_would_reject_or_drop_stay_in_source(m):
    small, limited = numbered("sizes", 900), numbered("limited", 8)
    huge = b"x" * (16 * 1024 * 1024 + 1)
    m.fill("sizes", [small[0], huge, *small[1:]], QUORUM)
    m.fill("limited", limited, {"x-max-length": 10})
    m.fill("held", numbered("held", 2))
    m.run("run")
    m.cluster.flotilla("queue", "send", "limited", *"12345")
    with m.old() as holder:
        holder.basic_get("held")
        report = m.run("cutover", "--yes", status=1)
    for queue, remaining, reason in ("sizes", 1, "16 MiB"), ("limited", 3, "length limit"), ("held", 1, "unacknowledged"):
        assert row(report, queue)["remaining"] == remaining and reason in row(report, queue)["difference"], row(report, queue)
    expect(m.received("sizes"), small)
    assert "up to 899 messages are ahead" in texts(report, "differs", "sizes"), report
    expect(m.received("limited"), [b"1", b"2", b"3", b"4", b"5", *limited[:5]])
    expect(json.loads(m.cluster.flotilla("api", "getQueue", "queue=limited"))["effective_settings"]["overflow"], "drop-head")
    with m.old() as channel:
        assert take(channel, "sizes", 1)[0][2] == huge
    m.run("cutover", "--yes")
    expect((m.received("limited"), len(m.received("held"))), (limited[5:], 2))
    expect(leftovers(m), [])


def test_order_holds_when_max_bytes_rejects_a_message_within_a_batch(m):
    """The first target is empty and has a lower limit. The second has the source's limit, and a message."""
    bodies = [b"first", b"x" * 600, b"y" * 600, b"small", b"last"]
    m.fill("lowered", bodies, QUORUM)
    m.fill("occupied", bodies, {"x-max-length-bytes": 1500})
    m.run("run")
    m.cluster.flotilla("api", "alterQueue", "queue=lowered", 'settings={"max-bytes": "1000"}')
    m.accept("queue:lowered:max-bytes")
    m.cluster.flotilla("queue", "send", "occupied", "z" * 500)
    report = m.run("cutover", "--yes", status=1)
    expect((m.received("lowered"), m.received("occupied")), (bodies[:2], [b"z" * 500, *bodies[:2]]))
    assert all("length limit" in row(report, queue)["difference"] for queue in ("lowered", "occupied")), report
    report = m.run("cutover", "--yes")
    for queue in "lowered", "occupied":
        expect((m.received(queue), "ahead" in texts(report, "differs", queue)), (bodies[2:], False))


def test_default_queue_type_of_vhost_moves(m):
    m.api("PUT", "vhosts/typed", {"default_queue_type": "quorum"})
    for user in "guest", "mover", "alice":
        m.api("PUT", "permissions/typed/" + user, {"configure": ".*", "write": ".*", "read": ".*"})
    declarations = {"implied": None, "explicit": {"x-queue-type": "classic"}}
    with m.old("typed") as channel:
        channel.confirm_delivery()
        for queue, arguments in declarations.items():
            channel.queue_declare(queue, durable=True, arguments=arguments)
            channel.basic_publish("", queue, queue.encode())
    m.run("cutover", "--yes")
    expect(row(m.run("status"), "")["remaining"], 0)
    for side in m.old, m.new:  # The application declares its queues as before, and a new one.
        with side("typed", ("alice", "secret")) as channel:
            for queue, arguments in {**declarations, "later": None}.items():
                expect(channel.queue_declare(queue, durable=True, arguments=arguments).method.message_count,
                       int(side == m.new and queue in declarations))
    for queue, kind in ("implied", "quorum"), ("explicit", "classic"), ("later", "quorum"):
        ours = json.loads(m.cluster.flotilla("api", "getQueue", "vhost=typed", "queue=" + queue))["effective_settings"]
        expect((m.api("GET", "queues/typed/%s?disable_stats=true" % queue)["type"], ours["amqp-type"]), (kind, kind))


def run_all(source, build):
    cluster = Cluster(build, {}, "--secure")
    try:
        migration = Migration(source, cluster)
        set_up(migration)
        for name, test in list(globals().items()):
            if name.startswith("test_"):
                test(migration)
                print("pass", name, flush=True)
    finally:
        cluster.destroy()


try:
    import pika
    import proton.utils
except ImportError:
    pika = None

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--build", default=os.path.join(TREE, "build", "release"))
    build_directory = parser.parse_args().build
    try:
        rabbitmq.install()
        if pika is None:
            pip("pika", "pika")()
            pip("python-qpid-proton", "proton")()
            os.execv(PYTHON, [PYTHON, *sys.argv])
    except NotInstalled as reason:
        print("skipped:", reason)
        sys.exit(77)
    with secure_rabbitmq() as broker:
        run_all(broker, build_directory)
