"""A transactional producer, for scenarios that need a transaction in a particular state."""
from differential.records import TIMESTAMP_MS, TRANSACTIONAL, Record, batch
from differential.scenarios.common import produce_request
from differential.session import wait_until

CONCURRENT_TRANSACTIONS = 51
LONG_TIMEOUT_MS = 600_000  # No such transaction times out during a scenario, however slow the machine is.
SHORT_TIMEOUT_MS = 2000
# The first version of each API that belongs to version 2 of the transaction protocol (KIP-890).
PROTOCOL_2_SINCE = {"Produce": 12, "EndTxn": 5, "TxnOffsetCommit": 5}
STATES = ("empty", "ongoing", "committed", "aborted", "timed out", "replaced")
# The identities that a request can name, as offsets from the coordinator's producer id and epoch.
IDENTITIES = {"current epoch": (0, 0), "previous epoch": (0, -1), "older epoch": (0, -2), "future epoch": (0, 1),
              "other producer id": (1 << 40, 0)}


def protocol_of(s):
    """Returns the version of the transaction protocol to which the scenario's request belongs."""
    return 2 if s.api in PROTOCOL_2_SINCE and s.version >= PROTOCOL_2_SINCE[s.api] else 1


def error_codes(value):
    """Returns the set of all errors in a response."""
    if isinstance(value, dict):
        return {code for name, item in value.items()
                for code in ({item} if name.endswith("error_code") else error_codes(item))} - {0}
    return set().union(*map(error_codes, value)) if isinstance(value, list) else set()


class Producer:
    def __init__(self, s, suffix="producer", protocol=None, timeout_ms=LONG_TIMEOUT_MS):
        self.s, self.name, self.timeout_ms = s, s.name(suffix), timeout_ms
        self.protocol = protocol or protocol_of(s)
        self.init()

    def identity(self, **overrides):
        return {"transactional_id": self.name, "producer_id": self.id, "producer_epoch": self.epoch, **overrides}

    def call(self, api, request, **options):
        """Repeats the request while the previous transaction is ending, as every client does."""
        def attempt():
            response = self.s.call(api, request, **options)
            return CONCURRENT_TRANSACTIONS not in error_codes(response) and [response]

        return wait_until(attempt, "the previous transaction has ended")[0]

    def _require(self, api, request):
        version = PROTOCOL_2_SINCE[api] - (self.protocol == 1) if api in PROTOCOL_2_SINCE else None
        response = self.call(api, request, version=version)
        if response is None or error_codes(response):
            raise RuntimeError(f"{api} failed for {self.name}: {response}")
        return response

    def _adopt(self, response):
        self.id, self.epoch, self.sequences = response["producer_id"], response["producer_epoch"], {}

    # ---- requests ----

    def add_request(self, topic, *partitions, **overrides):
        fields = self.identity(topics=[{"name": topic.name, "partitions": list(partitions)}]) | overrides
        return {"v3_and_below_" + name: value for name, value in fields.items()}

    def produce_request(self, topic, records=(Record(),), partition=0, sequence=None, timestamp=TIMESTAMP_MS, **fields):
        if sequence is None:
            sequence = self.sequences.get((topic, partition), 0)
        data = batch(records, attributes=TRANSACTIONAL, producer=(self.id, self.epoch, sequence), timestamp=timestamp)
        return produce_request(topic, data, partition, **{"transactional_id": self.name} | fields)

    def offsets_request(self, group, topic, offset, partition=0, **fields):
        partitions = [{"partition_index": partition, "committed_offset": offset}]
        return self.identity(group_id=group, topics=[{"name": topic.name, "partitions": partitions}]) | fields

    # ---- steps that must succeed ----

    def init(self):
        self._adopt(self._require("InitProducerId",
                                  {"transactional_id": self.name, "transaction_timeout_ms": self.timeout_ms}))

    def add(self, topic, partition=0):
        """Adds the partition if the producer's protocol requires that."""
        if self.protocol == 1:
            self._require("AddPartitionsToTxn", self.add_request(topic, partition))

    def add_group(self, group):
        if self.protocol == 1:
            self._require("AddOffsetsToTxn", self.identity(group_id=group))

    def write(self, topic, records=(Record(),), partition=0, **options):
        self.add(topic, partition)
        self._require("Produce", self.produce_request(topic, records, partition, **options))
        self.sequences[topic, partition] = self.sequences.get((topic, partition), 0) + len(records)

    def write_offset(self, group, topic, offset, partition=0):
        self.add_group(group)
        self._require("TxnOffsetCommit", self.offsets_request(group, topic, offset, partition))

    def end(self, commits):
        """Ends the transaction, and waits for its markers."""
        response = self._require("EndTxn", self.identity(committed=commits))
        if self.protocol == 2:
            self._adopt(response)
        self.describe()

    # ---- the coordinator's state ----

    def describe(self, passing=("Prepare",)):
        """Returns the description of the transaction, once its state starts with none of the texts in `passing`."""
        def attempt():
            (state,) = self.s.call("DescribeTransactions", {"transactional_ids": [self.name]})["transaction_states"]
            for topic in state["topics"]:
                topic["partitions"].sort()
            return not state["transaction_state"].startswith(passing) and state

        return wait_until(attempt, f"the transaction has left the states {passing}")

    def outcome(self, api, request):
        """Returns the response to a request, together with the state that results."""
        response = self.call(api, request, connection=self.s.connect() if api == "Produce" else None)
        state = self.describe()
        return response and response | {"state": state["transaction_state"], "epoch": state["producer_epoch"]}


def in_every_state(s, topic, cases=("",), protocol=None):
    """Yields (label, case, producer) for each case, state and identity. Each producer has its own transactional id."""
    producers = {}
    for state in STATES:
        for identity in IDENTITIES:
            for case in cases:
                label = ", ".join(filter(None, (case, state, identity)))
                p = producers[label, case, state, identity] = Producer(s, f"{protocol} {label}", protocol)
                p.init()
                p.timeout_ms = SHORT_TIMEOUT_MS if state == "timed out" else LONG_TIMEOUT_MS
                p.init()
                if state != "empty":
                    p.write(topic)
                if state in ("committed", "aborted"):
                    p.end(state == "committed")
                if state == "replaced":
                    p.init()
    for (label, case, state, identity), p in producers.items():
        current = p.describe(("Prepare", "Ongoing") if state == "timed out" else ("Prepare",))
        named = current["producer_id"] + IDENTITIES[identity][0], current["producer_epoch"] + IDENTITIES[identity][1]
        if named != (p.id, p.epoch):
            (p.id, p.epoch), p.sequences = named, {}
        yield label, case, p
