"""The interface between a scenario and one broker.

A scenario is a function that takes a Session. It runs once per broker and per version of its API. It prepares state
with call() and records observations with check(). It asserts nothing: Kafka's observations are the expected values.
"""
import re
import uuid

from differential import differences, records
from differential.brokers import HOST
from differential.wire import NO_TOPIC_ID, Connection
from support.wait import waiter

WAIT_TIMEOUT_S = 60
TOPIC_RESOURCE, BROKER_RESOURCE = 2, 4
CLIENT_ID = "differential"
CLOSED = "closes the connection"

# Kafka's controller responds to these APIs before the broker has applied the change.
METADATA_WRITES = {"CreateTopics", "DeleteTopics", "CreatePartitions", "AlterConfigs", "IncrementalAlterConfigs",
                   "CreateAcls", "DeleteAcls", "AlterClientQuotas", "AlterUserScramCredentials"}

LOOSE_FIELDS = differences.read_loose_fields()
# Each error text, and the code that it explains. Its words are the broker's own, but some clients take any text for a failure.
ERROR_TEXTS = {"error_message": "error_code", "acknowledge_error_message": "acknowledge_error_code"}
# The protocol does not define the order of array elements, so arrays are sorted by these fields.
SORT_FIELDS = ("resource_type", "resource_name", "group_id", "key", "name", "topic", "topic_id", "member_id", "index",
               "partition", "partition_id", "partition_index", "offset", "pattern_type", "principal", "host",
               "operation", "permission_type", "user", "mechanism", "entity_type", "transactional_id", "first_offset",
               "current_txn_start_offset", "last_sequence", "error_code")
MEMBER_ID_SUFFIX = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


wait_until = waiter(timeout_s=WAIT_TIMEOUT_S, interval_s=0.002, error=TimeoutError)


class Broker:
    """The ports and the supported API versions of a running broker."""

    def __init__(self, name, ports, schemas):
        self.name, self.ports, self.schemas = name, ports, schemas
        connection = Connection((HOST, ports.anonymous), schemas)
        connection.send("ApiVersions", 0, {}, CLIENT_ID)
        names = {s.api_key: name.removesuffix("Request") for name, s in schemas.items() if name.endswith("Request")}
        self.versions = {names[api["api_key"]]: range(api["min_version"], api["max_version"] + 1)
                         for api in connection.receive("ApiVersions", 0)["api_keys"]}
        connection.close()
        self.barrier_topic = f"barrier-{uuid.uuid4().hex}"
        self.barrier_count = 0


class Session:
    def __init__(self, broker, versions, prefix, api=None, version=None):
        """`versions` maps each API to the versions that both brokers support. `prefix` makes names unique."""
        self.broker, self.prefix, self.api, self.version = broker, prefix, api, version
        self.observations = {}
        self._versions = versions
        self._connections = []
        self._connection = self.connect()
        self._metadata_changed = False
        self._aliases = {}

    def close(self):
        for connection in self._connections:
            connection.close()

    def name(self, suffix):
        """Returns a topic name or group id that no other session uses."""
        return f"{self.prefix}{suffix}"

    # ---- requests ----

    def connect(self, *, sasl=False):
        port = self.broker.ports.sasl if sasl else self.broker.ports.anonymous
        self._connections.append(Connection((HOST, port), self.broker.schemas))
        return self._connections[-1]

    def version_of(self, api):
        return self.version if api == self.api else self._versions[api][-1]

    def send(self, api, request, *, connection=None, version=None, client_id=CLIENT_ID):
        """Sends a request, and returns a function that waits for the response."""
        if api in METADATA_WRITES:
            self._metadata_changed = True
        elif self._metadata_changed:
            self.wait_for_metadata()
        connection = connection or self._connection
        version = self.version_of(api) if version is None else version
        connection.send(api, version, request, client_id)
        return lambda: connection.receive(api, version)

    def call(self, api, request, **options):
        """Returns the response, or None if the broker closed the connection."""
        response = self.send(api, request, **options)()
        if response is None:
            self._connection = self.connect()
        return response

    # ---- observations ----

    def observe(self, label, value):
        if label in self.observations:
            raise KeyError(f"the label '{label}' is used twice")
        self._aliases.clear()
        self.observations[label] = CLOSED if value is None else self._normalize(None, value)

    def check(self, label, request, *, view=None, **options):
        """Calls the scenario's API and observes the response, or view(response). Returns the response."""
        response = self.call(self.api, request, **options)
        self.observe(label, view(response) if view and response else response)
        return response

    def _alias(self, match):
        """Numbers the random parts of member ids in the order in which they occur in one observation."""
        return self._aliases.setdefault(match.group(), str(len(self._aliases) + 1))

    def _order(self, item):
        key = repr([item.get(name) for name in SORT_FIELDS])
        return MEMBER_ID_SUFFIX.sub(lambda match: self._aliases.get(match.group(), ""), key)

    def _normalize(self, field, value):
        """Removes values that legitimately differ between any two brokers, such as generated ids."""
        if isinstance(value, dict):
            return {name: self._normalize(name, item) for name, item in value.items()
                    if not (name in ERROR_TEXTS and value.get(ERROR_TEXTS[name]))}
        if isinstance(value, list):
            is_unordered = value and isinstance(value[0], dict) and field != "synonyms"
            return [self._normalize(field, item) for item in (sorted(value, key=self._order) if is_unordered else value)]
        if field == "aborted_transactions":
            return value or []  # Kafka itself uses both null and the empty list.
        if field == "records":
            return records.decode_batches(value or b"")
        if field in ERROR_TEXTS:
            return value or None  # Kafka itself uses both null and the empty text.
        if field in LOOSE_FIELDS and (value >= 0 if isinstance(value, int) else value):
            return "set"
        if isinstance(value, uuid.UUID):
            return "none" if value == NO_TOPIC_ID else "set"
        if isinstance(value, str):
            return MEMBER_ID_SUFFIX.sub(self._alias, value.replace(self.prefix, ""))
        return value

    # ---- synchronization ----

    def prepare_broker(self):
        """Waits until the broker serves topics, consumer groups, producer ids and transactions."""
        topic = {"name": self.broker.barrier_topic, "num_partitions": 1, "replication_factor": 1}
        wait_until(lambda: self.call("CreateTopics", {"topics": [topic]})["topics"][0]["error_code"] == 0,
                   "topics can be created")
        wait_until(lambda: self.call("FindCoordinator", {"key": "g"}, version=0)["error_code"] == 0,
                   "groups have a coordinator")
        wait_until(lambda: self.call("OffsetFetch", {"group_id": "g"}, version=2)["error_code"] == 0,
                   "the coordinator has loaded its groups")
        wait_until(lambda: self.call("InitProducerId", {"transactional_id": None})["error_code"] == 0,
                   "producer ids are available")
        wait_until(lambda: self.call("FindCoordinator", {"key": "t", "key_type": 1}, version=1)["error_code"] == 0,
                   "transactions have a coordinator")
        request = {"transactional_id": "t", "transaction_timeout_ms": 1000}
        wait_until(lambda: self.call("InitProducerId", request)["error_code"] == 0,
                   "the coordinator has loaded its transactions")

    def wait_for_metadata(self):
        """Waits until the broker has applied every earlier metadata change.

        Kafka applies the metadata log in order and in steps. A step first updates the cache that DescribeConfigs
        reads, and then the partitions. So once a second change is visible, the step with the first is complete.
        """
        resource = {"resource_type": TOPIC_RESOURCE, "resource_name": self.broker.barrier_topic}

        def visible_value():
            results = self.call("DescribeConfigs", {"resources": [resource | {"configuration_keys": ["retention.ms"]}]})
            return [config["value"] for config in results["results"][0]["configs"]]

        for _ in range(2):
            self.broker.barrier_count += 1
            value = str(self.broker.barrier_count)
            self.call("IncrementalAlterConfigs",
                      {"resources": [resource | {"configs": [{"name": "retention.ms", "value": value}]}]})
            self._metadata_changed = False
            wait_until(lambda: visible_value() == [value], "a changed setting is visible")
