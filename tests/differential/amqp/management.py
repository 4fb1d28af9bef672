"""Declares every kind of object through the management API, and returns what each of its reading paths then responds."""
import base64
import json
import re
import ssl
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid

import pika

from differential.amqp import differences
from differential.lockstep.exemptions import Messages, differing
from support.wait import wait_for_result

TIMEOUT_S = 60
# The members that tell the items of a list apart. The order of a list is not defined.
IDENTITY = ("name", "user", "exchange", "source", "destination_type", "destination", "routing_key", "consumer_tag")


def request(url, method, path, body=None, tls=None):
    """Returns the status and the decoded body. `url` contains the login."""
    parts = urllib.parse.urlparse(url)
    login = base64.b64encode(("%s:%s" % (parts.username, parts.password)).encode()).decode()
    message = urllib.request.Request("%s://%s:%d/api/%s" % (parts.scheme, parts.hostname, parts.port, path),
                                     None if body is None else json.dumps(body).encode(),
                                     {"Content-Type": "application/json", "Authorization": "Basic " + login}, method=method)
    try:
        response = urllib.request.urlopen(message, timeout=TIMEOUT_S, context=tls)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        text = response.read()
    try:
        return response.status, json.loads(text or "{}")
    except ValueError:
        return response.status, {"text": text.decode()}


def identity_of(item):
    conditions = json.dumps(item["arguments"], sort_keys=True) if "source" in item else ""
    return "[%s]" % " ".join([str(item[name]) for name in IDENTITY if name in item] + [conditions]).strip()


def keyed(value):
    """Turns each list of objects into a dictionary, so that a difference has the path of one member."""
    if isinstance(value, dict):
        return {name: keyed(item) for name, item in value.items()}
    if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
        items = {identity_of(item): keyed(item) for item in value}
        return items if len(items) == len(value) else value
    return value


HINTS = {"x-note": "text", "count": 7, "ratio": 1.5, "flag": True, "list": [1, "a"], "table": {"a": 1}}
QUEUES = {
    "plain": {},
    "transient": dict(durable=False, arguments={"x-expires": 3_600_000}),
    "auto-delete": dict(auto_delete=True),
    "classic": dict(arguments={"x-queue-type": "classic", "x-message-ttl": 3_600_000, "x-max-length": 9, "x-max-length-bytes": 9000,
                               "x-overflow": "reject-publish", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "plain",
                               "x-max-priority": 3, "x-single-active-consumer": True, "x-queue-mode": "lazy", "x-queue-version": 2} | HINTS),
    "quorum": dict(arguments={"x-queue-type": "quorum"}),
    "limited": dict(arguments={"x-queue-type": "quorum", "x-delivery-limit": 3, "x-quorum-initial-group-size": 1,
                               "x-dead-letter-exchange": "direct", "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish",
                               "x-queue-leader-locator": "balanced", "x-consumer-timeout": 600_000}),
    "unlimited": dict(arguments={"x-queue-type": "quorum", "x-delivery-limit": -1}),
    "stream": dict(arguments={"x-queue-type": "stream", "x-max-age": "7D", "x-max-length-bytes": 10**10, "x-initial-cluster-size": 1,
                              "x-stream-max-segment-size-bytes": 10**6}),
    "ruled": {},
    "ruled-quorum": dict(arguments={"x-queue-type": "quorum"}),
}
EXCHANGES = {
    "direct": dict(type="direct", arguments={"alternate-exchange": "fanout"} | HINTS),
    "fanout": dict(type="fanout", internal=True),
    "topic": dict(type="topic", durable=False),
    "headers": dict(type="headers", auto_delete=True),
    "hash": dict(type="x-consistent-hash", arguments={"hash-header": "h"}),
    "ruled": dict(type="direct"),
}
BINDINGS = [("direct/q/plain", "", {}), ("direct/q/plain", "a b/~é", {}), ("topic/q/quorum", "a.*.#", {}), ("topic/e/fanout", "#", {}),
            ("hash/q/limited", "2", {}), ("direct/q/classic", "k", {"note": "text"}),
            ("headers/q/classic", "", {"x-match": "any", "text": "7", "number": 7, "flag": True, "type": "t"}),
            ("headers/q/unlimited", "", {"ratio": 1.5, "whole": 2.0}),
            ("headers/q/plain", "", {"list": ["x", 1], "table": {"a": 1}})]
POLICIES = {
    "policies/{v}/queues": {"pattern": "^ruled$", "apply-to": "queues", "priority": 2, "definition": {
        "max-length": 5, "message-ttl": 3_600_000, "expires": 3_600_000, "overflow": "reject-publish", "dead-letter-exchange": "direct",
        "dead-letter-routing-key": "k", "queue-mode": "lazy", "queue-version": 2}},
    "policies/{v}/quorum": {"pattern": "^ruled-", "apply-to": "quorum_queues", "definition": {"delivery-limit": 4, "queue-leader-locator": "balanced"}},
    "policies/{v}/streams": {"pattern": "^stream$", "apply-to": "streams", "priority": -1, "definition": {"max-age": "1D"}},
    "policies/{v}/exchanges": {"pattern": "^ruled$", "apply-to": "exchanges", "definition": {"alternate-exchange": "fanout"}},
    "policies/{v}/all": {"pattern": "^none$", "definition": {"max-length-bytes": 1000}},
    "operator-policies/{v}/cap": {"pattern": "^ruled", "apply-to": "queues", "definition": {"max-length": 3}},
}
PROPERTIES = dict(content_type="text/plain", content_encoding="utf-8", delivery_mode=2, priority=1, correlation_id="c", reply_to="r",
                  expiration="3600000", message_id="m", timestamp=7, type="t", app_id="a", headers=HINTS)

# Every path of RabbitMQ's API that takes GET. {v} is the virtual host, {u} the user, {n} a node, and {c} a connection.
READS = """overview cluster-name whoami version auth extensions feature-flags deprecated-features deprecated-features/used config/effective
    nodes nodes/{n} nodes/{n}/memory auth/attempts/{n} auth/attempts/{n}/source auth/hash_password/secret
    vhosts vhosts/{v} vhosts/{v}/permissions vhosts/{v}/topic-permissions vhosts/{v}/connections vhosts/{v}/channels
    queues queues/detailed queues/{v} queues/{v}?disable_stats=true queues/{v}?columns=name,arguments.x-queue-type
    queues/{v}?page=1&page_size=2&name=RULED&columns=name queues/{v}?page=2&page_size=1&name=^(un)?limited&use_regex=true&columns=name
    queues/{v}?name=ruled&columns=name queues/{v}/plain/bindings queues/quorum/{v}/quorum/status
    exchanges exchanges/{v} exchanges/{v}/amq.default exchanges/{v}/topic/bindings/source exchanges/{v}/fanout/bindings/destination
    bindings bindings/{v} bindings/{v}/e/direct/q/plain bindings/{v}/e/direct/q/plain/~ bindings/{v}/e/topic/e/fanout
    policies policies/{v} operator-policies operator-policies/{v}
    users users/{u} users/without-permissions users/{u}/permissions users/{u}/topic-permissions
    permissions permissions/{v}/{u} topic-permissions topic-permissions/{v}/{u} definitions definitions/{v} all-configuration
    connections connections/{c} connections/{c}/channels connections/{c}/sessions connections/username/{u} channels consumers consumers/{v}
    parameters parameters/shovel parameters/shovel/{v} parameters/shovel/{v}/missing parameters/operator_policy/{v} global-parameters
    global-parameters/missing global-parameters/cluster_name vhost-limits vhost-limits/{v} user-limits user-limits/{u}
    aliveness-test/{v} healthchecks/node healthchecks/node/{n}
    vhosts/missing queues/missing queues/{v}/missing queues/{v}/missing/bindings exchanges/missing exchanges/{v}/missing
    exchanges/{v}/missing/bindings/source bindings/missing bindings/{v}/e/direct/q/missing bindings/{v}/e/direct/q/plain/missing
    policies/missing policies/{v}/missing users/missing users/missing/permissions permissions/%2F/{u} topic-permissions/%2F/{u}
    consumers/missing vhost-limits/missing user-limits/missing definitions/missing connections/missing channels/missing nodes/missing
    """.split()
READS += ["health/checks/" + check for check in """alarms local-alarms virtual-hosts node-is-quorum-critical is-in-service
    ready-to-serve-clients below-node-connection-limit reached-target-cluster-size metadata-store/initialized
    metadata-store/initialized/with-data certificate-expiration/1/days port-listener/1 protocol-listener/mqtt
    quorum-queues-without-elected-leaders/all-vhosts quorum-queues-without-elected-leaders/vhost/{v}
    quorum-queues-without-elected-leaders/all-vhosts/pattern/quorum quorum-queues-without-elected-leaders/vhost/{v}/pattern/quorum""".split()]
READS += ["queues/{v}/" + name for name in QUEUES] + ["exchanges/{v}/" + name for name in EXCHANGES] + list(POLICIES)


class Broker:
    """A virtual host and a user of its own on one broker. The URLs contain an administrator's login."""

    def __init__(self, amqp_url, management_url, ca_file=None):
        self.url, self.tls = management_url, ca_file and ssl.create_default_context(cafile=ca_file)
        self.parameters = pika.URLParameters(amqp_url + "?heartbeat=0")
        self.names = dict(v="v" + uuid.uuid4().hex[:8], u="u" + uuid.uuid4().hex[:8])
        self.names["n"] = self.call("GET", "overview")["body"]["node"]
        self.names["a"] = self.call("GET", "whoami")["body"]["name"]

    def call(self, method, path, body=None):
        status, result = request(self.url, method, path.format(**{k: urllib.parse.quote(v) for k, v in self.names.items()}), body, self.tls)
        return dict(status=status, body=result)

    def changes(self, password):
        everything = dict(configure=".*", write=".*", read=".*")
        yield "PUT", "vhosts/{v}", dict(description="Orders", tags="eu,live")
        yield "PUT", "permissions/{v}/{a}", everything
        yield "PUT", "users/{u}", dict(password=password, tags="monitoring,billing")
        yield "PUT", "permissions/{v}/{u}", everything | dict(configure="^$")
        yield "PUT", "topic-permissions/{v}/{u}", dict(exchange="topic", write=".*", read=".*")
        yield from (("PUT", "queues/{v}/" + name, dict(durable=True) | body) for name, body in QUEUES.items())
        yield from (("PUT", "exchanges/{v}/" + name, dict(durable=True) | body) for name, body in EXCHANGES.items())
        yield from (("POST", "bindings/{v}/e/" + ends, dict(routing_key=key, arguments=arguments)) for ends, key, arguments in BINDINGS)
        yield from (("PUT", path, body) for path, body in POLICIES.items())

    def declare(self):
        """Declares everything twice, and leaves messages and a consumer. Returns the responses."""
        password, responses = uuid.uuid4().hex, {}
        for turn in "first", "again":
            responses |= {"%s %s %d %s" % (*change[:2], i, turn): self.call(*change) for i, change in enumerate(self.changes(password))}
        for queue in "plain", "classic", "quorum":
            for properties in PROPERTIES, {}, {}:
                self.call("POST", "exchanges/{v}/amq.default/publish",
                          dict(routing_key=queue, properties=properties, payload=queue, payload_encoding="string"))
            for mode in ("reject_requeue_true", "ack_requeue_false") if queue != "plain" else ():
                messages = self.call("POST", "queues/{v}/%s/get" % queue, dict(count=1, ackmode=mode, encoding="auto"))["body"]
                responses["get %s %s" % (queue, mode)] = dict(messages[0], payload=Messages([messages[0]["payload"]]))
        self.parameters.virtual_host, self.parameters.credentials = self.names["v"], pika.PlainCredentials(self.names["u"], password)
        self.parameters.ssl_options = self.tls and pika.SSLOptions(self.tls)
        self.parameters.client_properties = {"connection_name": "worker"}
        self.connection = pika.BlockingConnection(self.parameters)
        channel = self.connection.channel()
        channel.basic_qos(prefetch_count=2)
        channel.basic_consume("plain", lambda *_: None, consumer_tag="tag", arguments={"x-priority": 1})
        consumers = wait_for_result(lambda: self.call("GET", "consumers/{v}")["body"], lambda found: found and found[0]["channel_details"],
                                    "the management API does not show the consumer", timeout_s=TIMEOUT_S, interval_s=0.2)
        self.names["c"] = consumers[0]["channel_details"]["connection_name"]
        return responses

    def is_own(self, item):
        """The broker has other virtual hosts and users."""
        is_user_or_vhost = "password_hash" in item or "vhost" not in item and ("metadata" in item or item.get("name") == "/")
        vhost = (item["queue"] if "consumer_tag" in item else item).get("vhost", self.names["v"])
        return item["name"] in (self.names["u"], self.names["v"]) if is_user_or_vhost else vhost == self.names["v"]

    def own(self, value):
        if isinstance(value, list):
            return [item for item in value if not isinstance(item, dict) or self.is_own(item)]
        return {name: self.own(item) for name, item in value.items()} if isinstance(value, dict) else value

    def read(self, path):
        return self.normalize(self.call("GET", path))

    def normalize(self, response):
        text = json.dumps(self.own(response))
        for key, name in sorted(self.names.items(), key=lambda item: -len(item[1])):
            text = re.sub(r'(?<=")%s(?="| \(\d+\)")' % re.escape(name), "{%s}" % key, text)
        return keyed(json.loads(text))

    def close(self):
        self.connection.close()
        return {path: self.call("DELETE", path) for path in ("users/{u}", "vhosts/{v}")}


def compare(*addresses):
    """Returns a text for each difference."""
    brokers = [Broker(*each) for each in addresses]
    results = [broker.declare() for broker in brokers]
    pending, deadline = READS, time.monotonic() + TIMEOUT_S
    while pending and time.monotonic() < deadline:  # RabbitMQ collects some members of its responses at intervals.
        for broker, result in zip(brokers, results):
            result |= {"GET " + path: broker.read(path) for path in pending}
        pending = [path for path in pending if differing("api.GET " + path, *(result["GET " + path] for result in results), differences.MANAGEMENT)]
        time.sleep(0.5)
    for broker, result in zip(brokers, results):
        result |= {"DELETE " + path: response for path, response in broker.close().items()}
    return ["%s: RabbitMQ %.200r, Flotilla %.200r" % field[:3] for field in differing("api", *results, differences.MANAGEMENT)]
