"""The resources of Terraform's providers Mongey/kafka 0.13 and cyrilgdn/rabbitmq 1.10, as sequences of requests.

A resource has a `name`, the state that is `wanted`, and the methods create, read, update and delete. `read` returns the
state that the provider would compare with the wanted one, or None if the provider would take the object for deleted."""
import json
import urllib.error
import urllib.request
from contextlib import closing
from urllib.parse import quote, unquote

from differential import wire
from support.wait import wait_until

TIMEOUT_S = 120


class Nodes:
    def __init__(self, addresses):
        self.addresses, self.requests = addresses, 0

    def next_address(self):
        self.requests += 1
        return self.addresses[self.requests % len(self.addresses)]

    def forget_last_node(self):
        self.addresses.pop()


# ---- Kafka ----

UNKNOWN_TOPIC, LEADER_NOT_AVAILABLE, UNKNOWN_USER = 3, 5, 91
TOPIC, OWN_SETTING = 2, 1


def error_codes(value):
    if isinstance(value, list):
        return {code for item in value for code in error_codes(item)}
    return {value.get("error_code", 0), *error_codes(list(value.values()))} if isinstance(value, dict) else set()


class Kafka(Nodes):
    def __init__(self, addresses, schemas):
        super().__init__(addresses)
        self.schemas = schemas

    def call(self, api, version, tolerated=(), **message):
        host, port = self.next_address().rsplit(":", 1)
        with closing(wire.Connection((host, int(port)), self.schemas)) as connection:
            connection.send(api, version, message, "terraform-provider-kafka")
            response = connection.receive(api, version)
        assert response is not None and error_codes(response) <= {0, *tolerated}, (api, message, response)
        return response


class Topic:
    def __init__(self, kafka, name, partitions, replicas, settings):
        self.kafka, self.name = kafka, name
        self.wanted = {"partitions": partitions, "replicas": {replicas}, "settings": settings}
        self.replicas, self.configs = replicas, [{"name": key, "value": value} for key, value in settings.items()]

    def partitions(self):
        topic = self.kafka.call("Metadata", 9, (UNKNOWN_TOPIC, LEADER_NOT_AVAILABLE), topics=[{"name": self.name}],
                                allow_auto_topic_creation=False)["topics"][0]
        return topic["partitions"]

    def create(self):
        self.kafka.call("CreateTopics", 5, timeout_ms=TIMEOUT_S * 1000, topics=[{
            "name": self.name, "num_partitions": self.wanted["partitions"], "replication_factor": self.replicas,
            "configs": self.configs}])

    def read(self):
        if not (partitions := self.partitions()):
            return None
        configs = self.kafka.call("DescribeConfigs", 1, resources=[
            {"resource_type": TOPIC, "resource_name": self.name, "configuration_keys": None}])["results"][0]["configs"]
        return {"partitions": len(partitions), "replicas": {len(p["replica_nodes"]) for p in partitions},
                "settings": {c["name"]: c["value"] for c in configs if c["config_source"] == OWN_SETTING}}

    def update(self, found):
        self.kafka.call("AlterConfigs", 1, resources=[
            {"resource_type": TOPIC, "resource_name": self.name, "configs": self.configs}])
        if found["replicas"] != self.wanted["replicas"]:
            self.reassign()
        if found["partitions"] != self.wanted["partitions"]:
            self.kafka.call("CreatePartitions", 2, timeout_ms=TIMEOUT_S * 1000, topics=[
                {"name": self.name, "count": self.wanted["partitions"], "assignments": None}])

    def reassign(self):
        """Keeps the first replicas, or adds other brokers, and waits until no move is listed."""
        brokers = [broker["node_id"] for broker in self.kafka.call("Metadata", 9, topics=[])["brokers"]]
        plan = [{"partition_index": p["partition_index"],
                 "replicas": list(dict.fromkeys(p["replica_nodes"] + brokers))[:self.replicas]} for p in self.partitions()]
        self.kafka.call("AlterPartitionReassignments", 0, topics=[{"name": self.name, "partitions": plan}])
        wait_until(lambda: not self.kafka.call("ListPartitionReassignments", 0, topics=None)["topics"],
                   f"the moves of {self.name} do not end", timeout_s=TIMEOUT_S, interval_s=0.1)

    def delete(self):
        self.kafka.call("DeleteTopics", 4, topic_names=[self.name], timeout_ms=TIMEOUT_S * 1000)


class Acl:
    RULE = {"principal": "User:billing", "host": "*", "operation": 3, "permission_type": 3}

    def __init__(self, kafka, name, resource_type, pattern_type):
        self.kafka, self.name, self.wanted = kafka, "acl " + name, [self.RULE]
        self.resource = {"resource_type": resource_type, "resource_name": name, "pattern_type": pattern_type}

    def create(self):
        creation = {**self.resource, **self.RULE}
        creation["resource_pattern_type"] = creation.pop("pattern_type")
        self.kafka.call("CreateAcls", 1, creations=[creation])

    def read(self):
        """Lists each type of resource, from topics to delegation tokens."""
        listed = [resource for kind in range(2, 7) for resource in self.kafka.call(
            "DescribeAcls", 1, resource_type_filter=kind, resource_name_filter=None, pattern_type_filter=1,
            principal_filter=None, host_filter=None, operation=1, permission_type=1)["resources"]]
        return next((found["acls"] for found in listed if self.resource.items() <= found.items()), None)

    def delete(self):
        self.kafka.call("DeleteAcls", 1, filters=[{
            key if key in ("operation", "permission_type") else key + "_filter": value
            for key, value in {**self.resource, **self.RULE}.items()}])


class Quota:
    def __init__(self, kafka, entity_type, name, limits):
        """The name None selects the default of the type."""
        self.kafka, self.name, self.wanted = kafka, f"quota {name}", limits
        self.entity = {"entity_type": entity_type, "entity_name": name}

    def alter(self, remove):
        self.kafka.call("AlterClientQuotas", 0, entries=[{"entity": [self.entity], "ops": [
            {"key": key, "value": value, "remove": remove} for key, value in self.wanted.items()]}])

    def create(self):
        self.alter(False)

    def read(self):
        name = self.entity["entity_name"]
        entries = self.kafka.call("DescribeClientQuotas", 0, strict=True, components=[
            {"entity_type": self.entity["entity_type"], "match_type": int(name is None), "match": name}])["entries"]
        return {value["key"]: value["value"] for value in entries[0]["values"]} if entries else None

    def update(self, found):
        self.alter(False)

    def delete(self):
        self.alter(True)


class Credential:
    def __init__(self, kafka, user, iterations):
        self.kafka, self.name, self.user = kafka, "credential " + user, user
        self.wanted = [{"mechanism": 1, "iterations": iterations}]

    def create(self):
        self.kafka.call("AlterUserScramCredentials", 0, upsertions=[
            {"name": self.user, "salt": b"s" * 32, "salted_password": b"p" * 32, **self.wanted[0]}])

    def read(self):
        response = self.kafka.call("DescribeUserScramCredentials", 0, (UNKNOWN_USER,), users=[{"name": self.user}])
        return response["results"][0]["credential_infos"] or None

    def update(self, found):
        self.create()

    def delete(self):
        self.kafka.call("AlterUserScramCredentials", 0, deletions=[{"name": self.user, "mechanism": 1}])


# ---- RabbitMQ ----

class Management(Nodes):
    location = None  # The header of the last response.

    def call(self, method, path, body=None):
        """Returns the decoded body, or None if a GET finds nothing."""
        request = urllib.request.Request(
            f"http://{self.next_address().split('@')[-1]}/api{path}", method=method,
            data=None if body is None else json.dumps(body).encode(), headers={"Content-Type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
                self.location = response.headers["Location"]
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            assert (method, error.code) == ("GET", 404), (method, path, error.code, error.read())
            return None


class Plain:
    """An object that PUT creates and changes. `unread` has further members of the body."""

    def __init__(self, http, path, wanted, **unread):
        self.http, self.name, self.wanted, self.unread = http, path, wanted, unread

    def create(self):
        self.http.call("PUT", self.name, {**self.wanted, **self.unread})

    def fetch(self):
        return self.http.call("GET", self.name)

    def read(self):
        found = self.fetch()
        return found and {key: found.get(key) for key in self.wanted}

    def update(self, found):
        self.create()

    def delete(self):
        self.http.call("DELETE", self.name)


class Immutable(Plain):
    def update(self, found):
        self.delete()
        self.create()


class Vhost(Plain):
    def __init__(self, http, name, wanted):
        super().__init__(http, "/vhosts/" + name, wanted, tracing=False)
        self.limits = "/vhost-limits/" + name

    def fetch(self):
        return None if self.http.call("GET", self.limits) is None else super().fetch()


class TopicPermission(Plain):
    def fetch(self):
        return next(iter(super().fetch() or []), None)


class Binding(Immutable):
    keys = {}  # Terraform's state: the last segment of the header Location, by path.

    def create(self):
        self.http.call("POST", self.name, self.wanted)
        self.keys[self.name] = unquote(self.http.location.rsplit("/", 1)[-1])

    def fetch(self):
        return next((b for b in super().fetch() or [] if b["properties_key"] == self.keys.get(self.name)), None)

    def delete(self):
        self.http.call("DELETE", f"{self.name}/{quote(self.keys[self.name], '')}")
