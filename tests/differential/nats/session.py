"""Runs the steps of one sequence against one broker, and returns what a client can observe, without times and random ids."""
import base64
import collections
import contextlib
import datetime
import json
import re
import time

from compat.nats.raw_client import Client
from differential.lockstep.exemptions import Messages
from differential.lockstep.session import BaseSession, body_of, summary_of
from differential.nats import differences
from differential.nats.steps import HOUR_NS, SHORT_NS

VOLATILE = {"created", "ts", "time", "timestamp", "first_ts", "last_ts", "last_active", "opt_start_time", "ack_time", "id", "cluster", "Nats-Time-Stamp"}
WRONG_LAST_SEQUENCE = 10071  # Clients parse the description of this error.
DELETED = "Unacknowledged message was deleted"
SHORT_S = SHORT_NS / 1e9


def normalize(value):
    """Leaves out the fields with zero values, which clients cannot tell from missing ones, and the texts of errors."""
    if not isinstance(value, dict):
        return value
    if "err_code" in value and value["err_code"] != WRONG_LAST_SEQUENCE:
        value = value | {"description": None}
    if "seq" in value and "subject" in value:
        value = value | {"data": Messages([(value["seq"], summary_of(base64.b64decode(value.get("data", ""))))])}
    if "hdrs" in value:
        value = value | {"hdrs": base64.b64decode(value["hdrs"]).decode()}
    return {name: field for name in value if name not in VOLATILE and (field := normalize(value[name]))}


def numbers_of(reply):
    tokens = reply.split(".")
    return [int(token) for token in (tokens[4:9] if len(tokens) == 9 else tokens[6:11])]


def filters_of(config):
    return config.get("filter_subject"), config.get("filter_subjects")


def describe(message):
    if message is None:
        return {"status": "no response"}
    fields = dict(status=message.status[:3] if message.status.startswith("503") else message.status, headers=dict(message.headers),
                  body=None if message.status else Messages([summary_of(message.body)]))
    if fields["status"] == "503":
        fields["no_responders_subject"] = fields["headers"].pop("Nats-Subject", None)
    if not message.subject.startswith("_INBOX."):
        fields["subject"] = message.subject
    if message.reply.startswith("$JS.ACK."):
        fields |= dict(zip(("deliveries", "stream_seq", "consumer_seq", "time", "pending"), numbers_of(message.reply)))
    return normalize(fields)


def numbered(items):
    return dict(enumerate(items))


class Consumer:
    def __init__(self):
        self.config, self.subscriptions, self.listens_to = None, [], None
        self.received, self.settled, self.first = [], set(), 0  # Messages before `first` are those of a former consumer.
        self.ended, self.had_filter = set(), False  # The first has the sequences that were acknowledged.
        self.unacknowledged = self.undelivered = 0
        self.checked = 0  # The number of messages before this step.

    def observe(self, is_removing):
        arrived = [describe(message) for message in self.received[self.checked:]]
        details = [fields for fields in arrived if "status" not in fields]
        for fields in details if is_removing else ():
            fields["pending_during_removal"] = fields.pop("pending", None)
        return dict(messages=Messages((fields.get("stream_seq"), *fields.pop("body")) for fields in details), details=numbered(details),
                    statuses=numbered(fields for fields in arrived if "status" in fields and not fields["status"].startswith("100")))

    def deliveries(self):
        return [message.reply for message in self.received[self.first:] if message.reply.startswith("$JS.ACK.")]

    def was_redelivered(self):
        return any(numbers_of(reply)[0] > 1 for reply in self.deliveries())

    def is_hasty(self):
        return bool(self.config) and SHORT_NS == self.config.get("backoff", [self.config.get("ack_wait")])[0]


class Session(BaseSession):
    """Publishes and consumes through different nodes."""
    exemptions, known_differences = differences.ALWAYS, differences.KNOWN

    def __init__(self, urls, name):
        self.urls, self.name, self.clients = urls, name, []
        self.config, self.consumers = None, collections.defaultdict(Consumer)
        self.restore, self.has_expired, self.has_inherited = None, False, False
        self.last_seq, self.revisions, self.publish_times, self.pulls = 0, {}, [], 0
        self.events, self.republished = [], []
        self.method, self.removed, self.removed_before, self.deleted, self.subjects = None, 0, 0, set(), {}

    def reconnect(self):
        for client in self.clients:
            client.close()
        self.clients = self.writer, self.worker, self.reader = [Client(self.urls[i % len(self.urls)]) for i in range(3)]
        for consumer in self.consumers.values():
            consumer.subscriptions = []
            if consumer.config and consumer.config.get("ack_policy", "none") == "none":
                self.tolerate(differences.SEQUENCE_GAP, self.has_faults)
        for kind in "MAX_DELIVERIES", "MSG_TERMINATED":
            self.worker.subscribe("$JS.EVENT.ADVISORY.CONSUMER.%s.%s.*" % (kind, self.stream), self.events)
        self.worker.subscribe("$JS.EVENT.METRIC.CONSUMER.ACK.%s.*" % self.stream, self.events)
        self.worker.subscribe("copy.%s.>" % self.prefix, self.republished)
        self.worker.flush()

    def close(self):
        try:
            self.writer.api("STREAM.DELETE." + self.stream)
        finally:
            for client in self.clients:
                client.close()

    def run(self, method, arguments):
        if not self.clients:
            self.stream, self.prefix = (start + self.name for start in (("KV_", "$KV.") if arguments.get("is_bucket") else ("S", "")))
            self.tolerate(differences.AFTER_ELECTION, self.has_faults)
            self.reconnect()
        self.method, self.removed_before = method, self.removed
        for consumer in self.consumers.values():
            consumer.checked = len(consumer.received)
        text = json.dumps(arguments).replace("@S", self.stream).replace("@P", self.prefix)
        response = super().run(method, json.loads(text))
        self.error_text = (response or {}).get("error", {}).get("description", "")
        return normalize(response)

    def is_rejection(self, arguments, response):
        return any(field in self.error_text and field in arguments.get("config", arguments.get("changes", {})) for field in differences.REJECTED)

    def end_step(self, flotilla):
        for name, consumer in self.consumers.items():  # Both must choose the same inputs, even if NATS miscounts.
            consumer.undelivered = flotilla.consumers[name].undelivered
        if self.restore:
            self.configure("UPDATE", self.restore)
        self.restore = None

    def observe(self):
        info = self.reader.api("STREAM.INFO." + self.stream, {"subjects_filter": ">", "deleted_details": True})
        self.last_seq = info.get("state", {}).get("last_seq", 0)
        self.removed = self.last_seq - info.get("state", {}).get("messages", 0)
        stream = info.get("state", info)
        self.subjects = stream.get("subjects") or {}
        self.deleted = {*range(stream.get("first_seq") or 0), *(stream.get("deleted") or ())}
        stored = [sequence for sequence in range(1, self.last_seq + 1) if sequence not in self.deleted]
        state = {"stream" if self.last_seq else "unused_stream": stream, "stored": Messages([stored])}
        for name, consumer in self.consumers.items():
            state[name] = self.worker.api("CONSUMER.INFO.%s.%s" % (self.stream, name)) | {"config": None} if consumer.config else {}
        self.worker.flush()
        for name, consumer in self.consumers.items():
            self.separate_positions(consumer, state[name])
            consumer.unacknowledged, consumer.undelivered = state[name].get("num_ack_pending", 0), state[name].get("num_pending", 0)
            state[name] |= consumer.observe(self.removed > self.removed_before and self.method != "pull")
            for message in consumer.received[consumer.checked:]:
                if message.status.startswith("100") and message.reply:  # Flow control.
                    self.worker.publish(message.reply)
        state["republished"] = numbered(map(describe, self.republished))
        events = sorted((json.loads(event.body) for event in self.events), key=lambda event: (event["consumer"], event["stream_seq"], event["type"]))
        state["deletion_advisories"] = numbered(event for event in events if event.get("reason") == DELETED)
        state["advisories"] = numbered(event for event in events if event.get("reason") != DELETED)
        return normalize(state)

    def next_sequence(self, config, sequence):
        patterns = config.get("filter_subjects") or [config.get("filter_subject") or ">"]
        found = [self.get(seq=sequence + 1, next_by_subj=pattern).get("message") for pattern in patterns]
        return min((message["seq"] for message in found if message), default=None)

    def separate_positions(self, consumer, info):
        """A stream sequence can lie anywhere in a gap between two of the consumer's messages, so it is replaced by the gap's end."""
        for position in info.get("delivered", {}), info.get("ack_floor", {}):
            starts_later = not position.get("consumer_seq") and (consumer.config or {}).get("deliver_policy", "all") != "all"
            if starts_later and consumer.config["deliver_policy"].startswith("last"):
                position["stream_seq_before_last"] = position.pop("stream_seq", None)
            if "stream_seq" in position and (consumer.had_filter or self.removed or starts_later):
                position["next_stream_seq"] = self.next_sequence(consumer.config, position.pop("stream_seq"))
        if consumer.config and consumer.config.get("ack_policy") == "all" and consumer.was_redelivered():
            floor = info.get("ack_floor", {})
            floor["consumer_seq_after_redelivery"] = floor.pop("consumer_seq", None)
        if any(event.subject.endswith("MAX_DELIVERIES.%s.%s" % (self.stream, info.get("name"))) for event in self.events):
            info["after_last_delivery"] = {field: info.pop(field, None) for field in ("ack_floor", "num_redelivered")}
        return info

    def has_lost_track(self, pattern):
        """Returns true if a matching subject has lost its last message, but not all."""
        expression = re.escape(pattern).replace(r"\*", "[^.]+").replace(">", ".+")
        return self.avoids(differences.LOST_SUBJECT, any(re.fullmatch(expression, subject) and self.revisions.get(subject) in self.deleted
                                                         for subject in self.subjects))

    def is_starting(self, *consumers):
        return self.avoids(differences.LAST_PER_SUBJECT, any(
            (consumer.config or {}).get("deliver_policy") == "last_per_subject" and consumer.undelivered for consumer in consumers))

    def with_sequence(self, request, back, lowest=1):
        return request if back is None else request | {"seq": max(lowest, self.last_seq - back)}

    # ---- streams ----

    def configure(self, verb, config):
        response = self.writer.api("STREAM.%s.%s" % (verb, self.stream), config)
        if "error" not in response:
            self.config = config
        return response

    def create_stream(self, config, if_missing=False, is_bucket=False):
        has_cycle = (config.get("republish") or {}).get("dest", "").startswith(self.prefix)
        if not (self.config and (if_missing or has_cycle)):
            return self.configure("CREATE", {"name": self.stream, "subjects": [self.prefix + ".>"]} | config)

    def update_stream(self, changes):
        if self.avoids(differences.CHANGE_TO_INTEREST, changes.get("retention") == "interest" != (self.config or {}).get("retention")):
            if any(consumer.config.get("ack_policy", "none") == "none" or consumer.ended for consumer in self.consumers.values() if consumer.config):
                return None
            self.has_inherited |= self.last_seq > 0
        is_first_limit = changes.get("max_msgs_per_subject", 0) > 0 >= (self.config or {}).get("max_msgs_per_subject", 0)
        if self.avoids(differences.FIRST_SUBJECT_LIMIT, is_first_limit and self.last_seq):
            return None
        # NATS rejects an update that omits one of these limits, or these flags of a sealed stream.
        if "consumer_limits" in changes and any(consumer.config for consumer in self.consumers.values()):
            changes = {"consumer_limits": {"max_ack_pending": 1000, "inactive_threshold": 2 * HOUR_NS} | changes["consumer_limits"]}
        config = (self.config or {"name": self.stream}) | changes
        if self.config and self.config.get("sealed"):
            config |= {"deny_delete": True, "deny_purge": True}
        return self.configure("UPDATE", config)

    def expire(self):
        """Lowers max_age until all messages and their ids have expired."""
        if self.config and not self.is_starting(*self.consumers.values()):
            self.restore, self.wait_s, self.has_expired = self.config, 2 * SHORT_S, True
            return self.update_stream({"max_age": SHORT_NS, "duplicate_window": 0})

    def names(self, subject):
        return {"streams": self.reader.api("STREAM.NAMES", {"subject": subject}),
                "consumers": self.reader.api("CONSUMER.NAMES." + self.stream)}

    def fill(self, subjects, label, count, size):
        """Publishes without waiting, unless consumers would race with the stream's limits."""
        if self.consumers and any(self.config.get(limit, 0) > 0 for limit in ("max_msgs", "max_bytes", "max_msgs_per_subject")):
            return None
        responses, inbox = [], self.writer.prefix + ".fill."
        self.writer.subscribe(inbox + "*", responses)
        for i in range(count):
            self.writer.publish(subjects[i % len(subjects)], body_of("%s.%d" % (label, i), size), reply=inbox + str(i))
        self.writer.wait(lambda: len(responses) == count, 60)
        sequences = {int(response.subject.removeprefix(inbox)): json.loads(response.body or "{}").get("seq") for response in responses}
        self.revisions |= {subjects[i % len(subjects)]: sequence for i, sequence in sequences.items() if sequence}
        return sequences

    def publish(self, subject, body, size=0, headers=(), last_back=None, revision_back=None, has_reply=True):
        headers, body = dict(headers), body_of(body, size)
        if last_back is not None:
            headers["Nats-Expected-Last-Sequence"] = max(0, self.last_seq - last_back)
        if (self.config or {}).get("republish") and self.has_lost_track(subject):
            return None
        if revision_back is not None and not self.has_lost_track(subject):
            headers["Nats-Expected-Last-Subject-Sequence"] = max(0, self.revisions.get(subject, 0) - revision_back)
        size = len(body) + len("NATS/1.0\r\n\r\n") + sum(len("%s: %s\r\n" % header) for header in headers.items())
        config = self.config or {}
        self.tolerate(differences.TWO_REASONS, headers and size > config.get("max_msg_size", 0) > 0)
        is_limited = config.get("discard") != "new" and max(config.get("max_msgs", 0), config.get("max_bytes", 0)) > 0
        if self.avoids(differences.ROLLUP_AT_LIMIT, headers.get("Nats-Rollup") == "sub" and is_limited):
            del headers["Nats-Rollup"]
        # If an invalid message is also a duplicate, neither broker stores it, but only one reports an error.
        is_invalid = size > config.get("max_msg_size", 0) > 0 or "Nats-Rollup" in headers and not config.get("allow_rollup_hdrs")
        if is_invalid or self.avoids(differences.LONGER_WINDOW, self.has_expired):
            headers.pop("Nats-Msg-Id", None)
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
        consumers = self.consumers.values()
        has_deliveries = any(consumer.unacknowledged for consumer in consumers)
        if self.avoids(differences.PURGE_BEYOND_END, back is not None and self.last_seq == 0) or self.is_starting(*consumers) or \
                self.avoids(differences.STALE_PENDING, "filter" in request and has_deliveries):
            return None
        self.tolerate(differences.MISCOUNT, "filter" in request and any(consumer.had_filter for consumer in consumers))
        self.tolerate(differences.PURGE_ADVISORIES, has_deliveries)
        self.tolerate(differences.FLOOR_AFTER_PURGE, request or back is not None or (self.config or {}).get("storage") == "memory" or
                      any(consumer.is_hasty() for consumer in consumers))
        lowest = 2 if self.avoids(differences.PURGE_BELOW_ONE) else 1
        with self.waking(self.consumers):
            return self.reader.api("STREAM.PURGE." + self.stream, self.with_sequence(request, back, lowest) or "")

    def delete_message(self, back=0, **request):
        if self.is_starting(*self.consumers.values()):
            return None
        if self.avoids(differences.STALE_PENDING, any(consumer.had_filter and consumer.unacknowledged for consumer in self.consumers.values())):
            request["no_erase"] = True
        self.tolerate(differences.MISCOUNT, "no_erase" not in request and any(consumer.had_filter for consumer in self.consumers.values()))
        return self.reader.api("STREAM.MSG.DELETE." + self.stream, self.with_sequence(request, back))

    def get(self, back=None, **request):
        if self.has_lost_track(request.get("last_by_subj", "")):
            return None
        return self.reader.api("STREAM.MSG.GET." + self.stream, self.with_sequence(request, back))

    def direct_get(self, key=None, back=None, **request):
        if self.has_lost_track(key or request.get("last_by_subj", "")):
            return None
        subject = "$JS.API.DIRECT.GET." + self.stream
        return describe(self.reader.request(subject + "." + key) if key else self.reader.request(subject, self.with_sequence(request, back)))

    # ---- consumers ----

    def create_consumer(self, consumer, config, back=None, **request):
        policy = self.last_seq in self.deleted and self.subjects and config.get("deliver_policy")
        if self.avoids(differences.START_AFTER_DELETION, policy == "by_start_time") or \
                self.avoids(differences.LAST_REMOVED, policy == "last" and not any(filters_of(config))):
            return None
        if back is not None and config.get("deliver_policy") == "by_start_time":
            start_s = self.publish_times[-1 - back] if 0 <= back < len(self.publish_times) else time.time() - 0.002
            config["opt_start_time"] = datetime.datetime.fromtimestamp(start_s, datetime.timezone.utc).isoformat(timespec="milliseconds")
        elif back is not None:
            config["opt_start_seq"] = max(1, self.last_seq - back)
        state = self.consumers[consumer]
        changes_filters = state.config and filters_of(config) != filters_of(state.config)
        if self.is_starting(state) or changes_filters and (
                self.avoids(differences.STALE_PENDING, state.unacknowledged or not any(filters_of(config))) or
                self.avoids(differences.CHANGE_TO_INTEREST, self.has_inherited) or
                self.avoids(differences.LAST_PER_SUBJECT, state.config.get("deliver_policy") == "last_per_subject")):
            return None
        self.tolerate(differences.TWO_REASONS, (self.config or {}).get("retention") == "workqueue" and "deliver_policy" in config)
        if self.avoids(differences.USED_UP, SHORT_NS in (config.get("ack_wait"), *config.get("backoff", ()))):
            config.pop("max_deliver", None)
        request |= {"stream_name": self.stream, "config": config}
        with self.waking([consumer] if changes_filters else []):
            response = self.worker.api("CONSUMER.CREATE.%s.%s" % (self.stream, consumer), request)
        if "error" in response:
            return response
        is_new, state.config = state.config is None, config
        state.had_filter = state.had_filter and not is_new or any(filters_of(config))
        if is_new:
            state.settled, state.ended, state.first = set(), set(), state.checked
            self.listen(consumer, 1)
        return self.separate_positions(state, response) if is_new else {"config": response.pop("config"), "during_update": response}

    def update_consumer(self, consumer, changes):
        if config := self.consumers[consumer].config:
            return self.create_consumer(consumer, config | changes)

    def delete_consumer(self, consumer):
        if self.avoids(differences.CHANGE_TO_INTEREST, self.has_inherited):
            return None
        self.consumers[consumer].config = None
        return self.worker.api("CONSUMER.DELETE.%s.%s" % (self.stream, consumer))

    def unsubscribe(self, state):
        while state.subscriptions:
            self.worker.unsubscribe(state.subscriptions.pop())

    @contextlib.contextmanager
    def waking(self, names):
        """NATS does not wake its consumers after a purge or a change of filters, so they are without subscribers meanwhile."""
        counts = {name: len(self.consumers[name].subscriptions) for name in names}
        for name in counts:
            self.unsubscribe(self.consumers[name])
        self.worker.flush()
        time.sleep(SHORT_S / 10 if any(counts.values()) else 0)
        yield
        for name, count in counts.items():
            self.listen(name, count)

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
        if state.config and "max_waiting" in state.config:  # NATS counts an abandoned pull until this request.
            self.worker.api("CONSUMER.INFO.%s.%s" % (self.stream, state.config.get("name") or state.config["durable_name"]))
        state.listens_to = inbox
        state.subscriptions.append(self.worker.subscribe(inbox, state.received))
        self.worker.publish(subject, body, reply=inbox)

        def has_ended():
            return len(state.received) - before >= request["batch"] or any(message.status for message in state.received[before:])
        if request.get("expires", SHORT_NS) < SHORT_NS:
            self.worker.wait(has_ended)
        elif request.get("no_wait"):
            self.worker.wait(has_ended, SHORT_S / 3)  # It does wait while max_ack_pending is reached.
            if not has_ended():
                self.unsubscribe(state)
        if state.is_hasty():
            self.wait_s = 2 * SHORT_S

    def pull(self, consumer, request):
        state = self.consumers[consumer]
        if self.is_starting(state) and self.removed and self.config.get("storage") == "memory":
            return
        if state.is_hasty():
            request = {"batch": request.get("batch", 1), "expires": SHORT_NS // 5}
        self.tolerate(differences.NO_WAIT_AT_LIMIT,
                      request.get("no_wait") and state.unacknowledged + state.undelivered >= (state.config or {}).get("max_ack_pending", 0) > 0)
        if self.avoids(differences.OVERSIZED_REDELIVERY, state.unacknowledged) or self.is_starting(state):
            request.pop("max_bytes", None)
        self.send_pull(state, "$JS.API.CONSUMER.MSG.NEXT.%s.%s" % (self.stream, consumer), request, {"batch": 1} | request)

    def acknowledge(self, consumer, body, index=0, is_repeated=False):
        state = self.consumers[consumer]
        delivered = state.deliveries()
        replies = [reply for reply in delivered if (reply in state.settled) == is_repeated]
        if not replies or not state.config or self.is_starting(state):
            return None
        reply = replies[index % len(replies)]
        if state.config.get("ack_policy", "none") == "none":
            return describe(self.writer.request(reply, body))
        sequence = numbers_of(reply)[1]
        deliveries = sum(numbers_of(other)[1] == sequence for other in delivered)
        advised = {event["stream_seq"] for event in (json.loads(event.body) for event in self.events) if event["consumer"] == consumer}
        if body == "+NXT" and (state.is_hasty() or "deliver_subject" in state.config):
            return None
        self.tolerate(differences.REPEATED_TERM,
                      body.startswith("+TERM") and (sequence in state.ended | self.deleted | advised or numbers_of(reply)[0] < deliveries))
        is_last = body.startswith("-NAK") and deliveries >= state.config.get("max_deliver", 0) > 0
        if is_last and self.avoids(differences.USED_UP, body != "-NAK" or "deliver_subject" in state.config and not state.subscriptions):
            return None
        if body != "+WPI":
            state.settled.add(reply)
        if body != "+WPI" and not body.startswith("-NAK"):
            state.ended.update(range(1 if state.config["ack_policy"] == "all" else sequence, sequence + 1))
        if body == "+NXT":
            return self.send_pull(state, reply, body, {"batch": 1})
        response = describe(self.writer.request(reply, body))
        if is_last and "deliver_subject" not in state.config:
            self.pull(consumer, {"batch": 1})  # Only then does NATS notice that the deliveries are used up.
        return response
