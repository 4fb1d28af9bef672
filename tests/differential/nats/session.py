"""Runs the steps of one sequence against one broker, and returns what a client can observe, without times and random ids."""
import base64
import collections
import contextlib
import datetime
import json
import re
import time

from raw_client import Client
from steps import HOUR_NS, SHORT_NS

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
    fields = dict(status=message.status[:3] if message.status.startswith("503") else message.status, headers=dict(message.headers), body=message.body)
    if fields["status"] == "503":
        fields["no_responders_subject"] = fields["headers"].pop("Nats-Subject", None)
    if not message.subject.startswith("_INBOX."):
        fields["subject"] = message.subject
    if message.reply.startswith("$JS.ACK."):
        fields |= dict(zip(("deliveries", "stream_seq", "consumer_seq", "time", "pending"), numbers_of(message.reply)))
    return normalize(fields)


class Consumer:
    def __init__(self):
        self.config, self.subscriptions, self.listens_to = None, [], None
        self.received, self.settled, self.first = [], set(), 0  # Messages before `first` are those of a former consumer.
        self.ended, self.had_filter = set(), False  # The first has the sequences that were acknowledged.
        self.unacknowledged = self.undelivered = 0
        self.has_polled_in_vain = False  # A pull with no_wait has found nothing.
        self.checked, self.raced = 0, set()  # The number of messages before this step, and the indexes of those without a defined count.

    def recounts_wrongly(self):
        return bool(self.config) and self.config.get("deliver_policy") == "last_per_subject" and self.undelivered > 0

    def deliveries(self):
        return [message.reply for message in self.received[self.first:] if message.reply.startswith("$JS.ACK.")]

    def was_redelivered(self):
        return any(numbers_of(reply)[0] > 1 for reply in self.deliveries())

    def is_hasty(self):
        return bool(self.config) and SHORT_NS == self.config.get("backoff", [self.config.get("ack_wait")])[0]


class Session:
    """Publishes, reads and consumes through different nodes. A step returns its response, and sets `wait_s` if a timer must end."""

    def __init__(self, urls, stream, prefix):
        self.stream, self.prefix = stream, prefix
        self.clients = self.writer, self.reader, self.worker = [Client(urls[i % len(urls)]) for i in range(3)]
        self.config, self.consumers = None, collections.defaultdict(Consumer)
        self.wait_s, self.restore, self.has_expired, self.has_inherited = 0, None, False, False
        self.last_seq, self.revisions, self.publish_times, self.pulls = 0, {}, [], 0
        self.events, self.has_purged, self.has_purged_deliveries = [], False, False
        self.method, self.removed, self.removed_before, self.deleted, self.subjects = None, 0, 0, set(), {}
        for kind in "MAX_DELIVERIES", "MSG_TERMINATED":
            self.worker.subscribe("$JS.EVENT.ADVISORY.CONSUMER.%s.%s.*" % (kind, stream), self.events)
        self.worker.subscribe("$JS.EVENT.METRIC.CONSUMER.ACK.%s.*" % stream, self.events)
        self.republished = []
        self.worker.subscribe("copy.%s.>" % prefix, self.republished)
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
        if self.last_seq == 0:  # NATS reports the sequence 0 of a new stream as deleted, and starts it at 1 after a purge.
            state["stream"] |= {"first_seq": None, "deleted": None, "num_deleted": None}
        self.subjects = state["stream"].get("subjects") or {}
        self.deleted = {*range(state["stream"].get("first_seq") or 0), *(state["stream"].get("deleted") or ())}
        for name, consumer in self.consumers.items():
            state[name] = self.worker.api("CONSUMER.INFO.%s.%s" % (self.stream, name)) | {"config": None} if consumer.config else {}
        self.worker.flush()
        for name, consumer in self.consumers.items():
            self.separate_positions(consumer, state[name])
            consumer.unacknowledged, consumer.undelivered = state[name].get("num_ack_pending", 0), state[name].get("num_pending", 0)
            if self.removed > self.removed_before and self.method != "pull":  # NATS counts while it is still removing.
                consumer.raced.update(range(consumer.checked, len(consumer.received)))
            state[name]["received"] = [describe(message) | ({"pending": None} if i in consumer.raced else {})
                                       for i, message in enumerate(consumer.received)]
        state["republished"] = {str(i): describe(message) for i, message in enumerate(self.republished)}
        state["advisories"] = sorted((normalize(json.loads(event.body)) for event in self.events),
                                     key=lambda event: (event["consumer"], event["stream_seq"], event["type"]))
        state["deletion_advisories" + "_after_purge" * self.has_purged_deliveries] = [
            event | {"deliveries": None} for event in state["advisories"] if event.get("reason") == DELETED]
        state["advisories"] = [event for event in state["advisories"] if event.get("reason") != DELETED]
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
        if self.has_purged and "ack_floor" in info:
            info["ack_floor"] = {"after_purge": info["ack_floor"]}
        if consumer.config and consumer.config.get("ack_policy") == "all" and consumer.was_redelivered():
            floor = info.get("ack_floor", {})
            floor["consumer_seq_after_redelivery"] = floor.pop("consumer_seq", None)
        if any(event.subject.endswith("MAX_DELIVERIES.%s.%s" % (self.stream, info.get("name"))) for event in self.events):
            info["after_last_delivery"] = {field: info.pop(field, None) for field in ("ack_floor", "num_redelivered")}
        return info

    def has_lost_track(self, pattern):
        """Returns true if a matching subject has lost its last message, but not all; see differences.py."""
        expression = re.escape(pattern).replace(r"\*", "[^.]+").replace(">", ".+")
        return any(re.fullmatch(expression, subject) and self.revisions.get(subject) in self.deleted for subject in self.subjects)

    def with_sequence(self, request, back, lowest=1):
        return request if back is None else request | {"seq": max(lowest, self.last_seq - back)}

    # ---- streams ----

    def configure(self, verb, config):
        response = self.writer.api("STREAM.%s.%s" % (verb, self.stream), config)
        if "error" not in response:
            self.config = config
        return response | {"state": None}

    def create_stream(self, config, if_missing=False, is_bucket=False):
        has_cycle = (config.get("republish") or {}).get("dest", "").startswith(self.prefix)
        if not (self.config and (if_missing or has_cycle)):
            return self.configure("CREATE", {"name": self.stream, "subjects": [self.prefix + ".>"]} | config)

    def update_stream(self, changes):
        if changes.get("retention") == "interest" != (self.config or {}).get("retention"):
            if any(consumer.config.get("ack_policy", "none") == "none" or consumer.ended for consumer in self.consumers.values() if consumer.config):
                return None
            self.has_inherited |= self.last_seq > 0
        if changes.get("max_msgs_per_subject", 0) > 0 >= (self.config or {}).get("max_msgs_per_subject", 0) and self.last_seq > 0:
            return None
        if "consumer_limits" in changes and any(consumer.config for consumer in self.consumers.values()):
            changes = {"consumer_limits": {"max_ack_pending": 1000, "inactive_threshold": 2 * HOUR_NS} | changes["consumer_limits"]}
        config = (self.config or {"name": self.stream}) | changes
        if self.config and self.config.get("sealed"):
            config |= {"deny_delete": True, "deny_purge": True}
        return self.configure("UPDATE", config)

    def expire(self):
        """Lowers max_age until all messages and their ids have expired."""
        if self.config and not any(consumer.recounts_wrongly() for consumer in self.consumers.values()):
            self.restore, self.wait_s, self.has_expired = self.config, 2 * SHORT_S, True
            return self.update_stream({"max_age": SHORT_NS, "duplicate_window": 0})

    def names(self, subject):
        return {"streams": self.reader.api("STREAM.NAMES", {"subject": subject}),
                "consumers": self.reader.api("CONSUMER.NAMES." + self.stream)}

    def publish(self, subject, body, headers=(), last_back=None, revision_back=None, has_reply=True):
        headers = dict(headers)
        if last_back is not None:
            headers["Nats-Expected-Last-Sequence"] = max(0, self.last_seq - last_back)
        if (self.config or {}).get("republish") and self.has_lost_track(subject):
            return None
        if revision_back is not None and not self.has_lost_track(subject):
            headers["Nats-Expected-Last-Subject-Sequence"] = max(0, self.revisions.get(subject, 0) - revision_back)
        size = len(body) + len("NATS/1.0\r\n\r\n") + sum(len("%s: %s\r\n" % header) for header in headers.items())
        if size > (self.config or {}).get("max_msg_size", 0) > 0:  # Here and below, a rejection must have only one reason.
            headers = {name: value for name, value in headers.items() if not name.startswith("Nats-")}
        config = self.config or {}
        if headers.get("Nats-Rollup") == "sub" and config.get("discard") != "new" and max(config.get("max_msgs", 0), config.get("max_bytes", 0)) > 0:
            del headers["Nats-Rollup"]
        if self.has_expired or "Nats-Rollup" in headers and not (self.config or {}).get("allow_rollup_hdrs"):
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
        if back is not None and self.last_seq == 0:
            return None
        if any(consumer.recounts_wrongly() or "filter" in request and (consumer.unacknowledged or consumer.had_filter)
               for consumer in self.consumers.values()):
            return None
        self.has_purged_deliveries |= any(consumer.unacknowledged for consumer in self.consumers.values())
        self.has_purged |= bool(request) or back is not None or (self.config or {}).get("storage") == "memory"
        self.has_purged |= any(consumer.is_hasty() for consumer in self.consumers.values())
        with self.waking(self.consumers):
            return self.reader.api("STREAM.PURGE." + self.stream, self.with_sequence(request, back, 2) or "")

    def delete_message(self, back=0, **request):
        if any(consumer.recounts_wrongly() for consumer in self.consumers.values()):
            return None
        if any(consumer.had_filter and consumer.config for consumer in self.consumers.values()):
            request["no_erase"] = True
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
        if back is not None and config.get("deliver_policy") == "by_start_time":
            start_s = self.publish_times[-1 - back] if 0 <= back < len(self.publish_times) else time.time() - 0.002
            config["opt_start_time"] = datetime.datetime.fromtimestamp(start_s, datetime.timezone.utc).isoformat(timespec="milliseconds")
        elif back is not None:
            config["opt_start_seq"] = max(1, self.last_seq - back)
        state = self.consumers[consumer]
        changes_filters = state.config and filters_of(config) != filters_of(state.config)
        if state.recounts_wrongly() or changes_filters and (state.unacknowledged or self.has_inherited or state.has_polled_in_vain or
                                                            not any(filters_of(config)) or
                                                            state.config.get("deliver_policy") == "last_per_subject"):
            return None
        if self.config and self.config.get("retention") == "workqueue" and any(other.config for other in self.consumers.values()):
            config.pop("deliver_policy", None)
        if config.get("max_deliver", 0) > 1 and "deliver_subject" not in config and config.get("ack_policy", "none") != "none":
            if state.unacknowledged > 1:
                return None
            config["max_ack_pending"] = 1
        if state.unacknowledged > config.get("max_ack_pending", 0) > 0:
            return None
        if SHORT_NS in (config.get("ack_wait"), *config.get("backoff", ())):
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
        # The counters of an update race with the deliveries that it causes.
        return self.separate_positions(state, response) if is_new else {"config": response["config"]}

    def update_consumer(self, consumer, changes):
        if config := self.consumers[consumer].config:
            return self.create_consumer(consumer, config | changes)

    def delete_consumer(self, consumer):
        if self.has_inherited:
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
        state.has_polled_in_vain |= bool(request.get("no_wait")) and not state.undelivered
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
            if not has_ended():
                self.unsubscribe(state)
        if state.is_hasty():
            self.wait_s = 2 * SHORT_S

    def pull(self, consumer, request):
        state = self.consumers[consumer]
        if state.recounts_wrongly() and self.removed and self.config.get("storage") == "memory":
            return
        if state.config and state.config.get("max_deliver", 0) > 1:
            if state.unacknowledged and numbers_of(state.deliveries()[-1])[0] >= state.config["max_deliver"]:
                return
            request = request | {"batch": 1}
        if state.is_hasty():
            request = {"batch": request.get("batch", 1), "expires": SHORT_NS // 5}
        if request.get("no_wait") and state.unacknowledged + state.undelivered == (state.config or {}).get("max_ack_pending"):
            request = {"batch": request.get("batch", 1), "expires": SHORT_NS // 5}
        if state.unacknowledged or state.recounts_wrongly():
            request.pop("max_bytes", None)
        self.send_pull(state, "$JS.API.CONSUMER.MSG.NEXT.%s.%s" % (self.stream, consumer), request, {"batch": 1} | request)

    def acknowledge(self, consumer, body, index=0, is_repeated=False):
        state = self.consumers[consumer]
        delivered = state.deliveries()
        replies = [reply for reply in delivered if (reply in state.settled) == is_repeated]
        if not replies or not state.config or state.recounts_wrongly():
            return None
        reply = replies[index % len(replies)]
        if state.config.get("ack_policy", "none") == "none":
            return describe(self.writer.request(reply, body))
        sequence = numbers_of(reply)[1]
        deliveries = sum(numbers_of(other)[1] == sequence for other in delivered)
        advised = {event["stream_seq"] for event in (json.loads(event.body) for event in self.events) if event["consumer"] == consumer}
        if body == "+NXT" and (state.is_hasty() or "deliver_subject" in state.config) or \
                body.startswith("+TERM") and (sequence in state.ended | self.deleted | advised or numbers_of(reply)[0] < deliveries):
            return None
        is_last = body.startswith("-NAK") and deliveries >= state.config.get("max_deliver", 0) > 0
        if is_last and (body != "-NAK" or "deliver_subject" in state.config and not state.subscriptions):
            return None
        if body != "+WPI":
            state.settled.add(reply)
        if body != "+WPI" and not body.startswith("-NAK"):
            state.ended.update(range(1 if state.config["ack_policy"] == "all" else sequence, sequence + 1))
        if body == "+NXT":
            return self.send_pull(state, reply, body, {"batch": 1})
        response = describe(self.writer.request(reply, body))
        if is_last and "deliver_subject" not in state.config:
            self.pull(consumer, {"batch": 1, "expires": SHORT_NS // 5})  # Only then does NATS notice that the deliveries are used up.
        return response
