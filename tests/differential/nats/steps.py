"""Draws the steps for one stream or bucket.

@S stands for the stream's name and @P for the prefix of its subjects. A sequence number is given as its distance from the last one.
Every duration is either an hour, and never ends, or so short that the step waits for its end."""
import re

from differential.lockstep.session import BaseGenerator

HOUR_NS = 3600 * 10**9
SHORT_NS = 300 * 10**6
SUBJECTS = ("@P.a.x", "@P.a.y", "@P.b.x", "@P.c")
PATTERNS = SUBJECTS + ("@P.a.*", "@P.*.x", "@P.>", "@P.none")
CONSUMERS = ("c1", "c2", "c3")

REPUBLISH = ({"src": "@P.a.*", "dest": "copy.@P.{{wildcard(1)}}"}, {"src": "@P.>", "dest": "copy.@P.>", "headers_only": True},
             {"dest": "copy.@P.>"})
STREAM_FIELDS = dict(
    retention=("limits", "interest", "workqueue"), max_msgs=(-1, 1, 3, 6), max_bytes=(-1, 150, 400), max_age=(0, HOUR_NS),
    max_msgs_per_subject=(-1, 1, 2, 3), max_msg_size=(-1, 60), max_consumers=(-1, 1, 2), discard=("old", "new"),
    storage=("file", "memory"), duplicate_window=(0, HOUR_NS), allow_direct=(True, True, False), allow_rollup_hdrs=(True, True, False),
    republish=REPUBLISH)
RARE_STREAM_FIELDS = dict(
    description=("", "text"), metadata=({"owner": "a"}, {}), num_replicas=(0, 1, -1), no_ack=(True, False), deny_delete=(True, False),
    deny_purge=(True, False), sealed=(True, False), discard_new_per_subject=(True, False), compression=("none", "s2"), first_seq=(100,),
    subjects=(["@P.a.*", "@P.c"], ["@P.>"], ["@P.>", "@P.c"], ["@P..x"]), mirror_direct=(False, True), max_age=(1,), duplicate_window=(-1, 1),
    consumer_limits=({"max_ack_pending": 2}, {"inactive_threshold": HOUR_NS}), placement=({"tags": ["ssd"]},),
    republish=REPUBLISH + (None, {"src": "@P.a.*", "dest": "@P.b.$1"}, {"src": "@P.a.*", "dest": "copy.@P.$2"}),
    subject_transform=({"src": "@P.a.*", "dest": "@P.b.{{wildcard(1)}}"},), retention=("unknown",), template_owner=("",))
CONSUMER_FIELDS = dict(max_deliver=(-1, 1, 2, 3), max_ack_pending=(-1, 1, 2, 4), filter_subject=PATTERNS + ("",))
RARE_CONSUMER_FIELDS = dict(
    description=("text",), metadata=({"owner": "a"},), headers_only=(True,), ack_wait=(2 * HOUR_NS,), backoff=([HOUR_NS, 2 * HOUR_NS],),
    inactive_threshold=(HOUR_NS, 2 * HOUR_NS), num_replicas=(1, -1), mem_storage=(True,), max_waiting=(1, -1), max_batch=(2, -1),
    max_expires=(HOUR_NS, 1), max_bytes=(500,), sample_freq=("100%", "often"), rate_limit_bps=(10**9,), replay_policy=("instant", "original"),
    filter_subjects=(["@P.a.x", "@P.c"], ["@P.a.*", "@P.b.x"], ["@P.a.*", "@P.*.x"], [""]), idle_heartbeat=(HOUR_NS, 1), flow_control=(True,),
    opt_start_seq=(2,), ack_policy=("all", "none"), deliver_policy=("new", "by_start_time"))
BUCKET = dict(discard="new", allow_rollup_hdrs=True, deny_delete=True, allow_direct=True, num_replicas=1)
WATCHER = dict(ack_policy="none", max_deliver=1, flow_control=True, idle_heartbeat=HOUR_NS, mem_storage=True, num_replicas=1)

STREAM_WEIGHTS = dict(publish=30, update_stream=3, create_stream=0.5, purge=2, delete_message=4, get=5, direct_get=4, expire=0.3, names=0.5)
CONSUMER_WEIGHTS = dict(create_consumer=4, update_consumer=2, delete_consumer=1, pull=16, acknowledge=20, listen=3)
BUCKET_WEIGHTS = dict(put=30, get_key=12, watch=3, delete_consumer=1, purge=1, update_stream=1, expire=0.3)


class Generator(BaseGenerator):
    """Each seed leaves out some kinds of steps, so that the others reach states that those would destroy."""

    def __init__(self, seed, has_faults):
        super().__init__(seed, has_faults)
        self.is_bucket = seed % 5 == 0
        weights = BUCKET_WEIGHTS if self.is_bucket else STREAM_WEIGHTS if seed % 5 == 1 else STREAM_WEIGHTS | CONSUMER_WEIGHTS
        self.weights = {kind: weight for kind, weight in weights.items() if weight >= 12 or self.chance(0.65)}
        self.has_consumers = "pull" in weights
        self.has_ack_all = self.has_consumers and self.chance(0.3)
        self.keeps_backlog = has_faults and self.chance(0.75)
        self.consumers = {}

    def some(self, fields, probability):
        return {name: self.choose(*values) for name, values in fields.items() if self.chance(probability)}

    def one(self, fields):
        name = self.choose(*fields)
        return {name: self.choose(*fields[name])}

    def back(self):
        return self.choose(-1, 0, 0, 1, 1, 2, 3, 5, 8)

    def consumer(self, is_push=None):
        return self.choose(*[name for name, pushes in self.consumers.items() if is_push in (None, pushes)] or [None])

    def is_comparable(self, step):
        """A sequence has either ack_policy all, or the removal of messages that are not the first (ACK_ALL_REMOVAL).

        With faults, it has no timers, and nothing that is unconfirmed or sent at most once."""
        if self.has_faults and re.search(r"'expire'|no_wait|\b(%d|%d)\b|has_reply|no_ack|republish|sample_freq|original" % (SHORT_NS, SHORT_NS // 5), str(step)):
            return False
        if self.keeps_backlog and re.search(r"'(max_msgs|max_bytes|max_msg_size|sealed)'" + r"|max_msgs_per" * (not self.is_bucket), str(step)):
            return False
        if self.has_ack_all:
            return not re.search(r"delete_message|max_msgs_per_subject|'sub'|'filter'", str(step))
        return "'ack_policy': 'all'" not in str(step)

    def first_steps(self):
        return [next(filter(self.is_comparable, iter(self.create_stream, None))), ["create_stream", dict(config={}, if_missing=True)]]

    def draw(self):
        step = self.create_consumer() if self.has_consumers and not self.consumers and self.chance(0.3) else super().draw()
        return step if step[1].get("consumer", "") is not None and self.is_comparable(step) else None

    def last_steps(self):
        config = dict(durable_name="c4", ack_policy="explicit", ack_wait=HOUR_NS, max_ack_pending=-1)
        return [["create_consumer", dict(consumer="c4", config=config)]] + [
            ["pull", dict(consumer=name, request=dict(batch=5000))] for name in (*CONSUMERS, "c4") if not self.consumers.get(name)]

    def backlog(self, count, size):
        return ["fill", dict(subjects=SUBJECTS, label=self.label(), count=count, size=size)]

    # ---- streams ----

    def create_stream(self):
        if self.is_bucket:
            return ["create_stream", dict(config=BUCKET | dict(max_msgs_per_subject=self.choose(1, 1, 2, 5)) |
                                          self.some(dict(max_bytes=(400,), max_msg_size=(60,), storage=("memory",), republish=REPUBLISH), 0.15), is_bucket=True)]
        config = self.some(STREAM_FIELDS, 0.2 if self.has_consumers else 0.4) | self.some(dict(allow_direct=(True,)), 0.5)
        if self.has_consumers:
            config |= self.some(dict(retention=("interest", "workqueue")), 0.35)
            if config.get("retention") == "interest":  # Messages without interest must not count against the limits.
                config |= self.some(dict(max_msgs=(1, 3)), 0.5)
        elif config.get("max_msgs_per_subject", 0) > 0 and self.chance(0.3):
            config |= dict(discard="new", discard_new_per_subject=True)
        return ["create_stream", dict(config=config | (self.one(RARE_STREAM_FIELDS) if self.chance(0.3) else {}))]

    def update_stream(self):
        return ["update_stream", dict(changes=self.one(RARE_STREAM_FIELDS if self.chance(0.3) else STREAM_FIELDS))]

    def expire(self):
        return ["expire", {}]

    def names(self):
        return ["names", dict(subject=self.choose(*PATTERNS))]

    def body(self):
        self.published += 1
        return "" if self.chance(0.05) else str(self.published).ljust(self.choose(3, 3, 3, 30, 70), "-")

    def publish(self):
        headers = self.some({"Nats-Msg-Id": ("i1", "i2", "i3", "i4"), "Color": ("red", "")}, 0.15)
        conditions = {}
        if self.chance(0.25):
            headers |= self.one({"Nats-Expected-Stream": ("@S", "OTHER"), "Nats-Expected-Last-Msg-Id": ("i1", "i2"),
                                 "Nats-Rollup": ("sub", "sub", "all"), "Nats-Expected-Last-Subject-Sequence": ("0",),
                                 "Nats-Expected-Last-Sequence": ("0", "x"), "Nats-Unknown": ("1",)})
        elif self.chance(0.2):
            conditions = self.one(dict(last_back=(0, 0, 1), revision_back=(0, 0, 1)))
        return ["publish", dict(subject=self.choose(*SUBJECTS), body=self.body(), size=self.size(), headers=headers, **conditions,
                                **self.some(dict(has_reply=(False,)), 0.05))]

    def purge(self):
        limit = self.choose({}, {"keep": self.choose(1, 2, 4)}, {"back": self.back()}, {"back": self.back()})
        return ["purge", limit | self.some(dict(filter=PATTERNS), 0.6) | self.some(dict(keep=(1,)), 0.05)]

    def delete_message(self):
        return ["delete_message", dict(back=self.back()) | self.some(dict(no_erase=(True,)), 0.7)]

    def get(self):
        pattern = self.choose(*PATTERNS)
        queries = [dict(back=self.back()), dict(last_by_subj=pattern), dict(back=self.back(), next_by_subj=pattern)] * 4
        return ["get", self.choose(*queries, dict(next_by_subj=pattern), dict(back=0, last_by_subj=pattern), {})]

    def direct_get(self):
        return self.get_key() if self.chance(0.25) else ["direct_get", self.get()[1]]

    # ---- consumers ----

    def create_consumer(self):
        name, is_push = self.choose(*CONSUMERS), self.chance(0.35)
        if name in self.consumers and self.chance(0.8):
            name = self.choose(*[other for other in CONSUMERS if other not in self.consumers] or [name])
        self.consumers.setdefault(name, is_push)
        config = dict(ack_policy=self.choose("explicit", "explicit", "none", *["all" if self.has_ack_all else "explicit"] * 2)) | self.some(CONSUMER_FIELDS, 0.35)
        config |= dict(name=name, inactive_threshold=HOUR_NS) if name == CONSUMERS[-1] else dict(durable_name=name)
        if config["ack_policy"] != "none":
            is_hasty = not is_push and self.chance(0.1)
            config |= self.choose(dict(ack_wait=SHORT_NS), dict(backoff=[SHORT_NS])) if is_hasty else dict(ack_wait=HOUR_NS)
        elif is_push:
            config.pop("max_ack_pending", None)
        if is_push:
            config |= dict(deliver_subject="push.@P." + name) | (dict(deliver_group="workers") if name == CONSUMERS[0] else {})
        start = {}
        if self.chance(0.4):
            config["deliver_policy"] = policy = self.choose("all", "last", "new", "by_start_sequence", "by_start_time", "last_per_subject")
            start = dict(back=self.back()) if policy.startswith("by_") else {}
            if policy == "last_per_subject":
                config.setdefault("filter_subject", "@P.>")
        if self.chance(0.3):
            config |= self.one(RARE_CONSUMER_FIELDS)
        if "filter_subjects" in config and self.chance(0.9):
            config.pop("filter_subject", None)
        return ["create_consumer", dict(consumer=name, config=config, **start, **self.some(dict(action=("create", "create", "update")), 0.2))]

    def update_consumer(self):
        changes = self.one(RARE_CONSUMER_FIELDS if self.chance(0.4) else CONSUMER_FIELDS)
        return ["update_consumer", dict(consumer=self.consumer(), changes=changes)]

    def delete_consumer(self):
        name = self.consumer()
        self.consumers.pop(name, None)
        return ["delete_consumer", dict(consumer=name)]

    def pull(self):
        end = self.choose(dict(no_wait=True), dict(no_wait=True), dict(expires=SHORT_NS // 5), dict(expires=HOUR_NS), {})
        request = dict(batch=self.choose(1, 1, 2, 3, 10, 700)) | end | self.some(dict(max_bytes=(10, 10000)), 0.1)
        return ["pull", dict(consumer=self.consumer(None if self.chance(0.03) else False), request=request)]

    def acknowledge(self):
        body = self.choose(*["+ACK"] * 6, "", "-NAK", "-NAK", "-NAK", '-NAK {"delay":%d}' % HOUR_NS, "+WPI", "+TERM", "+TERM why", "+NXT")
        return ["acknowledge", dict(consumer=self.consumer(), body=body, index=self.choose(0, 0, 1, 2, -1),
                                    **self.some(dict(is_repeated=(True,)), 0.07))]

    def listen(self):
        return ["listen", dict(consumer=self.consumer(True), subscribers=self.choose(0, 1, 2))]

    # ---- key-value buckets, as the client libraries use them ----

    def put(self):
        operation = self.choose({}, {}, {}, {}, {"KV-Operation": "DEL"}, {"KV-Operation": "PURGE", "Nats-Rollup": "sub"})
        condition = self.choose({}, {}, dict(revision_back=0), dict(revision_back=0), dict(revision_back=1), None)
        headers = operation | ({"Nats-Expected-Last-Subject-Sequence": "0"} if condition is None else {})
        return ["publish", dict(subject=self.choose(*SUBJECTS), body="" if operation else self.body(), headers=headers, **condition or {})]

    def get_key(self):
        return ["direct_get", dict(key=self.choose(*SUBJECTS))]

    def watch(self):
        name = self.choose(*CONSUMERS)
        self.consumers[name] = True
        config = WATCHER | dict(name=name, deliver_subject="push.@P." + name, filter_subject=self.choose(*PATTERNS), inactive_threshold=HOUR_NS,
                                deliver_policy=self.choose("last_per_subject", "last_per_subject", "all", "new"))
        return ["create_consumer", dict(consumer=name, config=config | self.some(dict(headers_only=(True,)), 0.3))]
