"""The scenarios for the management API. Each is a function that takes a Broker, and fails with an exception."""
import asyncio
import base64
import contextlib
import glob
import json
import os
import secrets
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from urllib.parse import quote, quote_plus, urlparse

import flower.utils.broker
import pika

from compat.amqp import rabbitmq
from support.install import CACHE
from support.wait import wait_for_value

TIMEOUT_S = 90


class Broker:
    def __init__(self, amqp_url, management_url, cluster=None):
        self.amqp, self.management, self.cluster = urlparse(amqp_url), urlparse(management_url), cluster
        self.is_rabbitmq = cluster is None
        self.base = "%s://%s:%d" % (self.management.scheme, self.management.hostname, self.management.port)
        self.tls = ssl.create_default_context(cafile=cluster.environment["FLOTILLA_CA_FILE"]) if self.management.scheme == "https" else None

    def request(self, method, path, body=None, login=None):
        """Returns the status and the decoded body. `login` is USER:PASSWORD."""
        login = login or "%s:%s" % (self.management.username, self.management.password)
        request = urllib.request.Request(
            self.base + "/api" + path, method=method, data=None if body is None else json.dumps(body).encode(),
            headers={"Authorization": "Basic " + base64.b64encode(login.encode()).decode(), "Content-Type": "application/json"})
        try:
            response = urllib.request.urlopen(request, timeout=TIMEOUT_S, context=self.tls)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, json.loads(response.read() or "null")

    def expect(self, status, method, path, body=None, login=None):
        result = self.request(method, path, body, login)
        assert result[0] == status, (method, path, result)
        return result[1]

    def get(self, path):
        return self.expect(200, "GET", path)

    def vhost(self):
        """Creates a virtual host, and returns its name."""
        name = "v" + secrets.token_hex(4)
        self.expect(201, "PUT", "/vhosts/" + name)
        return name

    @contextlib.contextmanager
    def channel(self, vhost, port=None):
        url = "amqp://guest:guest@%s:%d/%s" % (self.amqp.hostname, port or self.amqp.port, vhost)
        connection = pika.BlockingConnection(pika.URLParameters(url))
        try:
            channel = connection.channel()
            channel.confirm_delivery()
            yield channel
        finally:
            with contextlib.suppress(pika.exceptions.AMQPError):
                connection.close()


def until(read, expected=True):
    wait_for_value(read, expected, timeout_s=TIMEOUT_S, interval_s=0.2)


def pick(item, *names):
    return [item.get(name) for name in names]


def fill(channel, queue, count, **arguments):
    channel.queue_declare(queue, durable=True, arguments=arguments)
    for i in range(count):
        channel.basic_publish("", queue, str(i))


def publish(b, vhost, queue, payload, status=200, login=None):
    return b.expect(status, "POST", f"/exchanges/{vhost}/amq.default/publish",
                    dict(properties={}, routing_key=queue, payload=payload, payload_encoding="string"), login)


def take(b, vhost, queue, count, mode, **more):
    return b.expect(200, "POST", f"/queues/{vhost}/{queue}/get", dict(count=count, ackmode=mode, encoding="auto", **more))


# ---- real clients, and the requests of programs that cannot run here ----

def rabbitmqadmin(b):
    vhost = "v" + secrets.token_hex(4)

    def admin(command, *more):
        done = subprocess.run([os.path.join(CACHE, "rabbitmqadmin", "bin", "rabbitmqadmin"), "-H", b.management.hostname, "-P",
                               str(b.management.port), "-V", vhost, "--non-interactive", *command.split(), *more],
                              capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, (command, done.stderr)
        return done.stdout

    admin("vhosts declare --name " + vhost)
    admin("queues declare --name work --type quorum --durable true --arguments", '{"x-max-length": 9}')
    admin("exchanges declare --name events --type topic --durable true")
    binding = ["--source", "events", "--destination-type", "queue", "--destination", "work", "--routing-key", "a.#", "--arguments", '{"k": "v"}']
    admin("bindings declare", *binding)
    admin("policies declare --name limit --pattern ^work --apply-to queues --priority 1 --definition", '{"message-ttl": 600000}')
    admin("operator_policies declare --name cap --pattern .* --apply-to queues --priority 1 --definition", '{"max-length": 5}')
    assert "successfully" in admin("publish message -e events -k a.b -m hello -p", '{"headers": {"n": 1}}')
    assert "hello" in admin("get messages -q work -c 1 -a ack_requeue_true")
    with b.channel(vhost) as channel:
        channel.basic_consume("work", lambda *_: None, consumer_tag="worker")
        for command, text in [("list queues", "work"), ("queues show --name work", "quorum"), ("list exchanges", "events"),
                              ("list bindings", "a.#"), ("list vhosts", vhost), ("list policies", "limit"),
                              ("list operator_policies", "cap"), ("list connections", "AMQP 0-9-1"), ("list channels", vhost),
                              ("list consumers", "worker"), ("list nodes", "@"), ("show overview", "4.2.5"),
                              ("show churn", "hannel"), ("feature_flags list", "stream_queue")]:
            until(lambda: text in admin(command) or command)
    for check in ("local_alarms", "cluster_wide_alarms", "node_is_quorum_critical", "port_listener --port %d" % b.amqp.port,
                  "protocol_listener --protocol amqp"):
        admin("health_check " + check)
    admin("bindings delete", *binding)
    assert "a.#" not in admin("list bindings")
    admin("purge queue --name work")
    admin("policies delete --name limit")
    admin("vhosts delete --name " + vhost)
    b.expect(404, "GET", f"/queues/{vhost}/work")


def rabbitmqadmin_v1(b):
    vhost = b.vhost()
    program, = glob.glob(rabbitmq.PREFIX + "/lib/rabbitmq/plugins/rabbitmq_management-*/priv/www/cli/rabbitmqadmin")

    def admin(command):
        done = subprocess.run([sys.executable, program, "-H", b.management.hostname, "-P", str(b.management.port), "-V", vhost, "-f", "tsv",
                               *command.split()], capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, (command, done.stderr)
        return done.stdout

    admin('declare queue name=work durable=true arguments={"x-message-ttl":600000}')
    admin("declare exchange name=events type=fanout")
    admin("declare binding source=events destination=work routing_key=k")
    admin("declare policy name=p pattern=^w definition={\"max-length\":7}")
    assert "published" in admin("publish exchange=events routing_key=k payload=one")
    assert "published" in admin("publish routing_key=work payload=two")
    until(lambda: pick(b.get("/queues/" + vhost)[0], "messages", "policy"), [2, "p"])
    assert admin("list queues name messages policy").splitlines()[1:] == ["work\t2\tp"]
    assert "one" in admin("get queue=work ackmode=ack_requeue_false")
    admin("delete binding source=events destination_type=queue destination=work properties_key=k")
    assert "NOT routed" in subprocess.run([sys.executable, program, "-P", str(b.management.port), "-H", b.management.hostname, "-V", vhost,
                                           "publish", "exchange=events", "routing_key=k", "payload=x"], stdout=subprocess.PIPE,
                                          stderr=subprocess.STDOUT, text=True).stdout
    for command in ("list exchanges", "list bindings", "list nodes", "show overview", "purge queue name=work", "delete queue name=work"):
        admin(command)


def flower_queues(b):
    for vhost in ("/", b.vhost()):
        name = "celery-" + secrets.token_hex(4)
        with b.channel(quote(vhost, "")) as channel:
            fill(channel, name, 3)
        client = flower.utils.broker.RabbitMQ(b.amqp.geturl() + "/" + vhost, b.management.geturl() + "/api/")
        until(lambda: [pick(q, "name", "messages", "messages_ready", "messages_unacknowledged", "consumers")
                       for q in asyncio.run(client.queues([name]))], [[name, 3, 3, 0, 0]])


def keda_path(vhost, pattern):
    return f"/queues/{vhost}?page=1&use_regex=true&pagination=false&name={quote_plus(pattern)}&page_size=100"


def keda(b):
    vhost = b.vhost()
    with b.channel(vhost) as channel:
        for name, count in (("jobs.a", 3), ("jobs.b", 2), ("other.jobs.c", 1)):
            fill(channel, name, count)
        channel.basic_get("jobs.a")
        until(lambda: pick(b.get(f"/queues/{vhost}/jobs.a"), "messages", "messages_ready", "messages_unacknowledged"), [3, 2, 1])
        until(lambda: [pick(q, "name", "messages") for q in b.get(keda_path(vhost, r"^jobs\.[a-z]+$"))["items"]], [["jobs.a", 3], ["jobs.b", 2]])
        assert pick(b.get(keda_path(vhost, "^none$")), "items", "page_count") == [[], 0]
        b.expect(404, "GET", f"/queues/{vhost}/none")

        def rates():
            channel.basic_publish("", "jobs.b", "x")
            channel.basic_get("jobs.b", auto_ack=True)
            stats = b.get(f"/queues/{vhost}/jobs.b").get("message_stats", {})
            return all(stats.get(name + "_details", {}).get("rate", 0) > 0 for name in ("publish", "deliver_get"))
        until(rates)


def nservicebus(b):
    """At its start, an endpoint checks the broker, and removes the delivery limit of its queue by a policy."""
    vhost = b.vhost()
    assert pick(b.get("/overview"), "rabbitmq_version", "disable_stats") == ["4.2.5", False]
    assert ["stream_queue", "enabled"] in [pick(flag, "name", "state") for flag in b.get("/feature-flags")]
    with b.channel(vhost) as channel:
        fill(channel, "Sales", 0, **{"x-queue-type": "quorum"})
    until(lambda: pick(b.get(f"/queues/{vhost}/Sales"), "type", "arguments", "delivery_limit", "effective_policy_definition", "policy"),
          ["quorum", {"x-queue-type": "quorum"}, 20, {}, None])
    b.expect(201, "PUT", f"/policies/{vhost}/nsb.Sales.delivery-limit",
             {"apply-to": "quorum_queues", "definition": {"delivery-limit": -1}, "pattern": "Sales", "priority": 0})
    until(lambda: pick(b.get(f"/queues/{vhost}/Sales"), "delivery_limit", "effective_policy_definition", "policy"),
          ["unlimited", {"delivery-limit": -1}, "nsb.Sales.delivery-limit"])


# ---- agreement with AMQP ----

def declarations(b):
    vhost = b.vhost()
    queues = [{}, {"x-queue-type": "quorum", "x-delivery-limit": 3}, {"x-queue-type": "stream"},
              {"x-message-ttl": 60000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "7", "x-single-active-consumer": True}]
    exchanges = [("topic", {"alternate-exchange": "amq.fanout"}), ("x-consistent-hash", {"hash-header": "h"})]
    with b.channel(vhost) as channel:
        for i, arguments in enumerate(queues):
            b.expect(201, "PUT", f"/queues/{vhost}/http{i}", dict(durable=True, arguments=arguments))
            channel.queue_declare(f"http{i}", durable=True, arguments=arguments)
            channel.queue_declare(f"amqp{i}", durable=True, arguments=arguments)
            b.expect(204, "PUT", f"/queues/{vhost}/amqp{i}", dict(durable=True, arguments=arguments))
            until(lambda: pick(b.get(f"/queues/{vhost}/amqp{i}"), "type", "arguments", "messages"),
                  [arguments.get("x-queue-type", "classic"), {"x-queue-type": "classic", **arguments}, 0])
        for kind, arguments in exchanges:
            b.expect(201, "PUT", f"/exchanges/{vhost}/{kind}", dict(type=kind, durable=True, arguments=arguments))
            channel.exchange_declare(kind, kind, durable=True, arguments=arguments)
            assert pick(b.get(f"/exchanges/{vhost}/{kind}"), "type", "arguments") == [kind, arguments]
        for queue in ("http0", "amqp0"):
            b.expect(201, "POST", f"/bindings/{vhost}/e/x-consistent-hash/q/{queue}", dict(routing_key="1"))
        for i in range(20):
            channel.basic_publish("x-consistent-hash", str(i), "", pika.BasicProperties(headers=dict(h="same")))
        assert sorted(channel.queue_declare(queue, passive=True).method.message_count for queue in ("http0", "amqp0")) == [0, 20]
    assert "inequivalent arg 'x-expires'" in b.expect(400, "PUT", f"/queues/{vhost}/amqp0", dict(durable=True, arguments={"x-expires": 5000}))["reason"]
    assert "inequivalent arg 'type'" in b.expect(400, "PUT", f"/exchanges/{vhost}/topic", dict(type="fanout", durable=True))["reason"]
    b.expect(400, "PUT", f"/queues/{vhost}/bad", dict(arguments={"x-message-ttl": "soon"}))
    b.expect(404, "PUT", "/queues/none/q", {})
    b.expect(404, "DELETE", f"/queues/{vhost}/none")
    b.expect(204, "DELETE", "/vhosts/" + vhost)


def messages(b):
    vhost = b.vhost()
    properties = dict(content_type="text/plain", delivery_mode=2, priority=3, timestamp=1700000000, message_id="m",
                      headers=dict(text="é", number=7, flag=True, list=[1, "a"], table=dict(k="v")))
    with b.channel(vhost) as channel:
        fill(channel, "dead", 0)
        fill(channel, "q", 0, **{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
        assert b.expect(200, "POST", f"/exchanges/{vhost}/amq.default/publish",
                        dict(properties=properties, routing_key="q", payload="/wA=", payload_encoding="base64")) == dict(routed=True)
        method, received, body = channel.basic_get("q", auto_ack=True)
        assert body == b"\xff\0" and {name: getattr(received, name) for name in properties} == properties, received
        channel.basic_publish("", "q", body, received)
        assert take(b, vhost, "q", 5, "ack_requeue_false") == [dict(
            payload_bytes=2, redelivered=False, exchange="", routing_key="q", message_count=0, properties=properties, payload="/wA=",
            payload_encoding="base64")]
    assert publish(b, vhost, "none", "x") == dict(routed=False)
    b.expect(404, "POST", f"/exchanges/{vhost}/none/publish", dict(properties={}, routing_key="", payload="", payload_encoding="string"))
    for text in ("one", "two", "three"):
        publish(b, vhost, "q", text)
    assert [pick(m, "payload", "message_count") for m in take(b, vhost, "q", 9, "ack_requeue_true", truncate=3)] == [["one", 2], ["two", 1], ["thr", 0]]
    assert [pick(m, "payload", "redelivered") for m in take(b, vhost, "q", 1, "reject_requeue_false")] == [["one", True]]
    until(lambda: [m["properties"]["headers"]["x-death"][0]["reason"] for m in take(b, vhost, "dead", 1, "reject_requeue_true")], ["rejected"])
    b.expect(400, "DELETE", f"/queues/{vhost}/q?if-empty=true")
    b.expect(204, "DELETE", f"/queues/{vhost}/q/contents/")  # Hop adds the slash.
    assert take(b, vhost, "q", 1, "ack_requeue_true") == []


def lists(b):
    vhost = b.vhost()
    with b.channel(vhost) as channel:
        for name, count in (("a1", 2), ("A2", 3), ("b3", 1), ("c4", 0), ("ca5", 4)):
            fill(channel, name, count)

    def names(query):
        result = b.get(f"/queues/{vhost}?{query}")
        return [q["name"] for q in (result["items"] if "page=" in query else result)]

    until(lambda: names("sort=messages&sort_reverse=true"), ["ca5", "A2", "a1", "b3", "c4"])
    assert names("") == ["A2", "a1", "b3", "c4", "ca5"]
    assert names("name=a") == (names("") if b.is_rabbitmq else ["A2", "a1", "ca5"])  # RabbitMQ filters only pages.
    assert names("page=2&page_size=2&sort=messages") == ["a1", "A2"]
    assert names("page=1&name=a") == ["A2", "a1", "ca5"] and names("page=1&name=%5Ea&use_regex=true") == ["A2", "a1"]
    assert b.get(f"/queues/{vhost}?page=2&page_size=2&name=a&columns=name,arguments.x-queue-type") == dict(
        filtered_count=3, item_count=1, page=2, page_count=2, page_size=2, total_count=5, items=[dict(name="ca5", arguments={"x-queue-type": "classic"})])
    for query in ("page=4&page_size=2", "page=0", "page=1&page_size=501"):
        b.expect(400, "GET", f"/queues/{vhost}?{query}")
    b.expect(404, "GET", "/queues/none")


# ---- Flotilla's cluster ----

def clients_of_other_nodes(b):
    vhost = b.vhost()
    port = urlparse(b.cluster.environment["AMQP_URL"].split(",")[2]).port
    with b.channel(vhost, port) as channel:
        fill(channel, "q", 3)
        channel.basic_qos(prefetch_count=2)
        channel.basic_consume("q", lambda *_: None, consumer_tag="c")
        until(lambda: [pick(c, "node", "confirm", "consumer_count", "messages_unacknowledged") for c in b.get(f"/vhosts/{vhost}/channels")],
              [["flotilla@3", True, 1, 2]])
        consumer, = b.get("/consumers/" + vhost)
        assert pick(consumer, "consumer_tag", "prefetch_count", "queue") == ["c", 2, dict(name="q", vhost=vhost)], consumer
        b.expect(204, "DELETE", "/connections/" + consumer["channel_details"]["connection_name"])
        until(lambda: b.get(f"/vhosts/{vhost}/connections"), [])


def clients_without_channels(b):
    def performative(code, *fields):
        body = bytes([0, 0x53, code, 0xc0, 1 + len(b"".join(fields)), len(fields)]) + b"".join(fields)
        return (8 + len(body)).to_bytes(4, "big") + b"\2\0\0\0" + body

    def text(value):
        return bytes([0xa1, len(value)]) + value.encode()

    vhost, null, zero, true = b.vhost(), b"\x40", b"\x43", b"\x41"
    stomp_url = urlparse(b.cluster.environment["STOMP_URL"].split(",")[1])
    with socket.create_connection((b.amqp.hostname, b.amqp.port)) as amqp, socket.create_connection((stomp_url.hostname, stomp_url.port)) as stomp:
        amqp.sendall(b"AMQP\0\1\0\0" + performative(0x10, text("container"), text("vhost:" + vhost)) + performative(0x11, null, zero, zero, zero) +
                     performative(0x12, text("link"), zero, true, null, null, performative(0x28, text("q"))[8:]))
        stomp.sendall(f"CONNECT\naccept-version:1.2\nhost:{vhost}\n\n\0SUBSCRIBE\nid:s\ndestination:/queue/q\nack:client\n\n\0".encode())
        until(lambda: sorted([c["consumer_tag"], c["queue"]["name"], c["ack_required"]] for c in b.get("/consumers/" + vhost)),
              [["link", "q", True], ["s", "q", True]])
        connections = b.get(f"/vhosts/{vhost}/connections")
        assert sorted(pick(c, "protocol", "port") for c in connections) == [["AMQP 1-0", b.amqp.port], ["STOMP 1.2", stomp_url.port]], connections
        until(lambda: pick(b.get("/overview")["object_totals"], "connections", "channels", "consumers"), [2, 0, 2])
        b.expect(204, "DELETE", "/connections/username/" + connections[0]["user"])
        until(lambda: b.get(f"/vhosts/{vhost}/connections"), [])


def unknown_counts(b):
    vhost = b.vhost()
    with b.channel(vhost) as channel:
        for i in range(6):
            fill(channel, f"q{i}", 1)
    name = next(q["name"] for q in b.get("/queues/" + vhost) if q["node"] != "flotilla@1")
    for node in ("2", "3"):
        b.cluster.local("pause", node)
    try:
        b.expect(503, "GET", f"/queues/{vhost}/{name}")
        b.expect(503, "GET", keda_path(vhost, "^q"))
        status, queues = b.request("GET", "/queues/" + vhost)
        assert status >= 500 or all(q.get("messages", 1) == 1 for q in queues) and "messages" not in queues[int(name[1])], queues
        until(lambda: b.request("GET", "/health/checks/is-in-service")[1].get("status"), "failed")
    finally:
        for node in ("2", "3"):
            b.cluster.local("resume", node)
    until(lambda: b.request("GET", f"/queues/{vhost}/{name}")[1].get("messages"), 1)


def logins_and_rights(b):
    vhost, password = b.vhost(), secrets.token_hex(12)
    alice = "alice:" + password
    with tempfile.NamedTemporaryFile("w") as file:
        print(password, file=file, flush=True)
        b.cluster.flotilla("user", "create", "alice", "--new-password-file", file.name)
    b.cluster.flotilla("acl", "grant", "alice", "--queue", "mine", "--vhost", vhost, "--operation", "describe")
    for name in ("mine", "secret"):
        b.expect(201, "PUT", f"/queues/{vhost}/{name}", {})
    until(lambda: b.request("GET", "/queues?columns=name,messages", login=alice), (200, [dict(name="mine", messages=0)]))
    assert b.expect(200, "GET", "/whoami", login=alice) == dict(name="alice", tags=["management"])
    assert b.get("/whoami")["tags"] == ["administrator"]
    overview = b.expect(200, "GET", "/overview", login=alice)
    assert overview["object_totals"] == dict(queues=1, exchanges=0) and "listeners" not in overview, overview
    b.expect(401, "GET", "/overview", login="alice:wrong")
    for method, path, body in [("GET", f"/queues/{vhost}/secret", None), ("PUT", f"/queues/{vhost}/new", {}), ("GET", "/nodes", None),
                               ("DELETE", f"/queues/{vhost}/mine/contents", None), ("GET", "/connections", None),
                               ("GET", "/connections/username/admin", None), ("DELETE", "/connections/username/admin", None),
                               ("POST", f"/queues/{vhost}/mine/get", dict(count=1, ackmode="ack_requeue_true", encoding="auto")),
                               ("PUT", f"/policies/{vhost}/p", dict(pattern="", definition={"max-length": 1})),
                               ("DELETE", "/vhosts/" + vhost, None)]:
        b.expect(401, method, path, body, alice)
    publish(b, vhost, "mine", "x", 401, alice)
    b.expect(200, "GET", "/health/checks/certificate-expiration/1/days")
    b.expect(503, "GET", "/health/checks/certificate-expiration/100/years")
    logs = glob.glob(b.cluster.environment["COMPAT_CLUSTER"] + "/node-1/**/*log", recursive=True)
    until(lambda: any("management" in line and "secret" in line and "alice" in line
                      for path in logs if os.path.isfile(path) for line in open(path, errors="replace")))


PORTABLE = [rabbitmqadmin, rabbitmqadmin_v1, flower_queues, keda, nservicebus, declarations, messages, lists]
FLOTILLA_ONLY = [clients_of_other_nodes, clients_without_channels, unknown_counts]
SECURE = [logins_and_rights]
