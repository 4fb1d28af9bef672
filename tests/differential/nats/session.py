"""Runs the steps of one sequence against one broker, and returns what a client can observe, without times and random ids."""
import base64
import collections
import datetime
import json
import time

from raw_client import Client
from steps import SHORT_NS

VOLATILE = {"created", "ts", "time", "timestamp", "first_ts", "last_ts", "last_active", "opt_start_time", "id", "cluster", "Nats-Time-Stamp"}
WRONG_LAST_SEQUENCE = 10071  # Clients parse the description of this error.
SHORT_S = SHORT_NS / 1e9


def normalize(value):
    """Leaves out the fields with zero values, which clients cannot tell from missing ones, and the texts of errors."""
    if not isinstance(value, dict):
        return value
    if "err_code" in value and value["err_code"] != WRONG_LAST_SEQUENCE:
        value = value | {"description": None}
    if "hdrs" in value:
        value = value | {"hdrs": base64.b64decode(value["hdrs"]).decode()}
    return {name: field for name in value if name not in VOLATILE and (field := normalize(value[name]))}


def describe(message):
    if message is None:
        return {"status": "no response"}
    fields = dict(status=message.status, headers=dict(message.headers), body=message.body)
    if not message.subject.startswith("_INBOX."):
        fields["subject"] = message.subject
    if message.reply.startswith("$JS.ACK."):
        tokens = message.reply.split(".")
        deliveries, stream_seq, consumer_seq, _, pending = map(int, tokens[4:9] if len(tokens) == 9 else tokens[6:11])
        fields |= dict(deliveries=deliveries, stream_seq=stream_seq, consumer_seq=consumer_seq, pending=pending)
    return normalize(fields)


class Consumer:
    def __init__(self):
        self.config, self.subscriptions, self.listens_to = None, [], None
        self.received, self.settled = [], set()
        self.checked, self.raced = 0, set()  # The number of messages before this step, and the indexes of those without a defined count.

    def is_hasty(self):
        return bool(self.config) and SHORT_NS == self.config.get("backoff", [self.config.get("ack_wait")])[0]


class Session:
    """Publishes, reads and consumes through different nodes. A step returns its response, and sets `wait_s` if a timer must end."""

    def __init__(self, urls, stream, prefix):
        self.stream, self.prefix = stream, prefix
        self.clients = self.writer, self.reader, self.worker = [Client(urls[i % len(urls)]) for i in range(3)]
        self.config, self.consumers, self.wait_s, self.restore = None, collections.defaultdict(Consumer), 0, None
        self.last_seq, self.revisions, self.publish_times, self.pulls = 0, {}, [], 0
        self.events, self.copies = [], []
        self.method, self.removed, self.removed_before = None, 0, 0
        for kind in "MAX_DELIVERIES", "MSG_TERMINATED":
            self.worker.subscribe("$JS.EVENT.ADVISORY.CONSUMER.%s.%s.*" % (kind, stream), self.events)
        self.worker.subscribe("copy.%s.>" % prefix, self.copies)
        self.worker.flush()

    def close(self):
        try:
            self.writer.api("STREAM.DELETE." + self.stream)
        finally:
            for client in self.clients:
                client.close()

    def run(self, method, arguments):
        self.method, self.wait_s, self.removed_before = method, 0, self.removed
        for consumer in self.consumers.values():
            consumer.checked = len(consumer.received)
        text = json.dumps(arguments).replace("@S", self.stream).replace("@P", self.prefix)
        return getattr(self, method)(**json.loads(text))

    def end_step(self):
        if self.restore:
            self.configure("UPDATE", self.restore)
        self.restore = None

    def observe(self):
        info = self.reader.api("STREAM.INFO." + self.stream, {"subjects_filter": ">", "deleted_details": True})
        self.last_seq = info.get("state", {}).get("last_seq", 0)
        self.removed = self.last_seq - info.get("state", {}).get("messages", 0)
        state = {"stream": info.get("state", info)}
        for name, consumer in self.consumers.items():
            state[name] = self.worker.api("CONSUMER.INFO.%s.%s" % (self.stream, name)) | {"config": None} if consumer.config else {}
        self.worker.flush()
        for name, consumer in self.consumers.items():
            if self.removed > self.removed_before and self.method != "pull":  # NATS counts while it is still removing.
                consumer.raced.update(range(consumer.checked, len(consumer.received)))
            state[name]["received"] = [describe(message) | ({"pending": None} if i in consumer.raced else {})
                                       for i, message in enumerate(consumer.received)]
        state["advisories"] = sorted((normalize(json.loads(event.body)) for event in self.events),
                                     key=lambda event: (event["consumer"], event["stream_seq"], event["type"]))
        return normalize(state | {"copies": [describe(message) for message in self.copies]})

    def with_sequence(self, request, back):
        return request if back is None else request | {"seq": max(1, self.last_seq - back)}

    # ---- streams ----

    def configure(self, verb, config):
        response = self.writer.api("STREAM.%s.%s" % (verb, self.stream), config)
        if "error" not in response:
            self.config = config
        return response | {"state": None}

    def create_stream(self, config, if_missing=False, is_bucket=False):
        if not (if_missing and self.config):
            return self.configure("CREATE", {"name": self.stream, "subjects": [self.prefix + ".>"]} | config)

    def update_stream(self, changes):
        return self.configure("UPDATE", (self.config or {"name": self.stream}) | changes)

    def expire(self):
        """Lowers max_age until all messages and their ids have expired."""
        if self.config:
            self.restore, self.wait_s = self.config, 2 * SHORT_S
            return self.update_stream({"max_age": SHORT_NS, "duplicate_window": 0})

    def names(self, subject):
        return {"streams": self.reader.api("STREAM.NAMES", {"subject": subject}),
                "consumers": self.reader.api("CONSUMER.NAMES." + self.stream)}

    def publish(self, subject, body, headers=(), last_back=None, revision_back=None, has_reply=True):
        headers = dict(headers)
        if last_back is not None:
            headers["Nats-Expected-Last-Sequence"] = max(0, self.last_seq - last_back)
        if revision_back is not None:
            headers["Nats-Expected-Last-Subject-Sequence"] = max(0, self.revisions.get(subject, 0) - revision_back)
        self.publish_times.append(time.time() - 0.002)  # Flotilla rounds a message's time down to milliseconds.
        if not has_reply or (self.config or {}).get("no_ack"):
            self.wait_s = SHORT_S / 10
            return self.writer.publish(subject, body, headers)
        message = self.writer.request(subject, body, headers)
        response = json.loads(message.body) if message and message.body else describe(message)
        if response.get("seq") and not response.get("duplicate"):
            self.revisions[subject] = response["seq"]
        return response

    def purge(self, back=None, **request):
        return self.reader.api("STREAM.PURGE." + self.stream, self.with_sequence(request, back) or "")

    def delete_message(self, back=0, **request):
        return self.reader.api("STREAM.MSG.DELETE." + self.stream, self.with_sequence(request, back))

    def get(self, back=None, **request):
        return self.reader.api("STREAM.MSG.GET." + self.stream, self.with_sequence(request, back))

    def direct_get(self, key=None, back=None, **request):
        subject = "$JS.API.DIRECT.GET." + self.stream
        return describe(self.reader.request(subject + "." + key) if key else self.reader.request(subject, self.with_sequence(request, back)))

    # ---- consumers ----

    def create_consumer(self, consumer, config, back=None, **request):
        if back is not None and config.get("deliver_policy") == "by_start_time":
            start_s = self.publish_times[-1 - back] if 0 <= back < len(self.publish_times) else time.time() - 0.002
            config["opt_start_time"] = datetime.datetime.fromtimestamp(start_s, datetime.timezone.utc).isoformat(timespec="milliseconds")
        elif back is not None:
            config["opt_start_seq"] = max(1, self.last_seq - back)
        state = self.consumers[consumer]
        response = self.worker.api("CONSUMER.CREATE.%s.%s" % (self.stream, consumer), {"stream_name": self.stream, "config": config} | request)
        if "error" in response:
            return response
        is_new, state.config = state.config is None, config
        if is_new:
            state.settled.update(message.reply for message in state.received)
            self.listen(consumer, 1)
        # The counters of an update race with the deliveries that it causes.
        return response if is_new else {"config": response["config"]}

    def update_consumer(self, consumer, changes):
        if config := self.consumers[consumer].config:
            return self.create_consumer(consumer, config | changes)

    def delete_consumer(self, consumer):
        self.consumers[consumer].config = None
        return self.worker.api("CONSUMER.DELETE.%s.%s" % (self.stream, consumer))

    def unsubscribe(self, state):
        while state.subscriptions:
            self.worker.unsubscribe(state.subscriptions.pop())

    def listen(self, consumer, subscribers):
        state = self.consumers[consumer]
        if not state.config or "deliver_subject" not in state.config:
            return
        group = state.config.get("deliver_group", "")
        if subscribers == 0 or state.subscriptions and state.listens_to != (state.config["deliver_subject"], group):
            self.unsubscribe(state)
        state.listens_to = state.config["deliver_subject"], group
        while len(state.subscriptions) < (subscribers if group else min(subscribers, 1)):
            state.subscriptions.append(self.worker.subscribe(state.config["deliver_subject"], state.received, group))
        self.worker.flush()

    def send_pull(self, state, subject, body, request):
        """Ends the former pull, because a server may serve several in any order. A hasty consumer's pull must not outlast ack_wait."""
        self.pulls += 1
        inbox, before = "%s.pull.%d" % (self.worker.prefix, self.pulls), len(state.received)
        if not state.config or "deliver_subject" not in state.config:
            self.unsubscribe(state)
        state.listens_to = inbox
        state.subscriptions.append(self.worker.subscribe(inbox, state.received))
        self.worker.publish(subject, body, reply=inbox)

        def has_ended():
            return len(state.received) - before >= request["batch"] or any(message.status for message in state.received[before:])
        if request.get("expires", SHORT_NS) < SHORT_NS:
            self.worker.wait(has_ended)
        elif request.get("no_wait"):
            self.worker.wait(has_ended, SHORT_S / 3)  # It does wait while max_ack_pending is reached.
        if state.is_hasty():
            self.wait_s = 2 * SHORT_S

    def pull(self, consumer, request):
        state = self.consumers[consumer]
        if state.is_hasty():
            request = {"batch": request.get("batch", 1), "expires": SHORT_NS // 5}
        self.send_pull(state, "$JS.API.CONSUMER.MSG.NEXT.%s.%s" % (self.stream, consumer), request, {"batch": 1} | request)

    def acknowledge(self, consumer, body, index=0, is_repeated=False):
        state = self.consumers[consumer]
        replies = [message.reply for message in state.received
                   if message.reply.startswith("$JS.ACK.") and (message.reply in state.settled) == is_repeated]
        if not replies or not state.config or body == "+NXT" and (state.is_hasty() or "deliver_subject" in state.config):
            return None
        reply = replies[index % len(replies)]
        if body != "+WPI":
            state.settled.add(reply)
        if body == "+NXT":
            return self.send_pull(state, reply, body, {"batch": 1})
        return describe(self.writer.request(reply, body))
