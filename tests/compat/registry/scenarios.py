"""The checks of the schema registry. Those of one list share a cluster, and run in order."""
import concurrent.futures
import contextlib
import itertools
import json
import pathlib
import re
import secrets
import threading

import requests
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaRegistryError

from compat.registry import schemas
from compat.registry.clients import Node, Python

TIMEOUT_S = 60


class Setup:
    def __init__(self, cluster):
        environment = cluster.environment
        self.ca_file = ca_file = environment.get("FLOTILLA_CA_FILE")
        self.cluster, self.urls = cluster, environment["SCHEMA_REGISTRY_URL"].split(",")
        self.clients = self.python, self.node = Python(ca_file), Node(ca_file)
        self.kafka = {"bootstrap.servers": environment["KAFKA_BOOTSTRAP"], "log_level": 0}
        if ca_file:
            self.kafka |= {"security.protocol": "SASL_SSL", "ssl.ca.location": ca_file, "sasl.mechanism": "SCRAM-SHA-256",
                           "sasl.username": environment["FLOTILLA_USER"],
                           "sasl.password": pathlib.Path(environment["FLOTILLA_PASSWORD_FILE"]).read_text().strip()}

    def http(self, request, body=None, code=200, url=None, **options):
        """Requires success or the given error code, and returns the result or the error's message."""
        method, path = request.split()
        response = requests.request(method, (url or self.urls[0]) + path, json=body, verify=self.ca_file, timeout=TIMEOUT_S, **options)
        assert response.status_code == int(str(code)[:3]), (request, response.text)
        assert response.headers["Content-Type"] == "application/vnd.schemaregistry.v1+json"
        assert code == 200 or response.json()["error_code"] == code, (request, response.text)
        return response.json() if code == 200 else response.json()["message"]

    def close(self):
        self.node.close()


@contextlib.contextmanager
def rejected(code, text=""):
    try:
        yield
    except SchemaRegistryError as error:
        assert error.error_code == code and text in error.error_message, error
    else:
        raise AssertionError("the request succeeded instead of failing with %d" % code)


def record(name, *fields):
    return {"schema": json.dumps({"type": "record", "name": name, "fields": [{"name": f, "type": "int", "default": 0} for f in fields]})}


def through_kafka(s, topic, payloads):
    s.cluster.flotilla("topic", "create", topic, "--partitions", "1")
    producer = Producer({**s.kafka, "enable.idempotence": True})
    for payload in payloads:
        producer.produce(topic, payload)
    assert producer.flush(TIMEOUT_S) == 0
    return read_kafka(s, topic, len(payloads))


def read_kafka(s, topic, count):
    with contextlib.closing(Consumer({**s.kafka, "group.id": topic, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return [message.value() for message in consumer.consume(count, TIMEOUT_S)]


def check_evolution(s):
    """Each client evolves each format, and both read the records. Consecutive steps use different nodes."""
    nodes = itertools.cycle([url] for url in s.urls)
    for kind, writer in itertools.product(schemas.FORMATS, s.clients):
        topic = f"{kind}-{writer.name}"
        payloads = [writer.serialize(next(nodes), topic, kind, revision) for revision in (1, 2)]
        with rejected(409, "quantity"):
            writer.serialize(next(nodes), topic, kind, 3)
        received = through_kafka(s, topic, payloads)
        for reader in s.clients:
            values = [reader.deserialize(next(nodes), topic, kind, payload) for payload in received]
            assert values == [schemas.value(1), schemas.value(2)], (topic, reader.name, values)
        assert s.http(f"GET /subjects/{topic}-value/versions") == [1, 2]
        # The source text has the same id as whatever form the client has sent.
        found = s.http(f"POST /subjects/{topic}-value", schemas.order(kind, 2))
        assert (found["version"], found["id"]) == (2, int.from_bytes(payloads[1][1:5], "big")), found


def check_tool(s):
    """The tool and the serializers read each other's records, of both versions of a schema with a reference."""
    values = [schemas.value(1), schemas.value(2)]
    for kind, client in itertools.product(schemas.FORMATS, s.clients):
        topic = f"{kind}-{client.name}"
        printed = s.cluster.flotilla("consume", topic, "--exit-at-end", "--decode")
        assert list(map(json.loads, printed.splitlines())) == values, (topic, printed)
        for version, value in zip((":1", ""), values):
            s.cluster.flotilla("produce", topic, "--schema", f"{topic}-value{version}", json.dumps(value))
        assert [client.deserialize(s.urls, topic, kind, payload) for payload in read_kafka(s, topic, 4)[2:]] == values, topic


def check_queries(s):
    registry, subject = s.python.registry(s.urls), "AVRO-python-value"
    both, ids = ["AVRO-node-value", subject], [registry.get_version(subject, version).schema_id for version in (1, 2)]
    assert registry.get_schema_types() == list(schemas.FORMATS) and registry.get_contexts() == ["."]
    assert registry.get_subjects(subject_prefix="AVRO") == registry.get_subjects_by_schema_id(ids[0]) == both
    assert registry.get_subjects(subject_prefix="AVRO", offset=1) == both[1:] and registry.get_versions(subject, limit=1) == [1]
    assert [(use.subject, use.version) for use in registry.get_schema_versions(ids[1])] == [(name, 2) for name in both]
    assert registry.get_referenced_by("shop.Address", 1) == ids
    assert registry.get_latest_version(subject).schema_id == ids[1]
    assert [entry["id"] for entry in s.http("GET /schemas?subjectPrefix=AVRO&latestOnly=true")] == [ids[1]] * 2
    text = s.http(f"GET /schemas/ids/{ids[1]}/schema")
    assert text == s.http(f"GET /subjects/{subject}/versions/-1/schema") and len(text["fields"]) == 3
    for test in registry.test_compatibility, registry.test_compatibility_all_versions:
        assert [test(subject, Schema.from_dict(schemas.order("AVRO", revision))) for revision in (1, 3)] == [True, False]
    assert "quantity" in s.http(f"POST /compatibility/subjects/{subject}/versions/1?verbose=true", schemas.order("AVRO", 3))["messages"][0]


def check_settings(s):
    registry = s.python.registry(s.urls)
    assert registry.get_compatibility() == "BACKWARD" and registry.get_global_mode() == "READWRITE"
    s.http("GET /config/free", code=40408)
    s.http("GET /mode/free", code=40409)
    assert s.http("GET /config/free?defaultToGlobal=true") == {"compatibilityLevel": "BACKWARD"}
    assert registry.set_compatibility("free", "NONE") == {"compatibility": "NONE"} and registry.get_compatibility("free") == "NONE"
    for text in '"string"', '"int"':
        registry.register_schema("free", Schema(text))
    registry.delete_config("free")
    s.http("POST /subjects/free/versions", {"schema": '"boolean"'}, 409)
    assert registry.update_mode("free", "READONLY") == registry.get_mode("free") == "READONLY"
    s.http("POST /subjects/free/versions", {"schema": '"long"'}, 42205)

    imported = {**record("Imported"), "subject": "elsewhere", "id": 5000, "version": 7}
    s.http("POST /subjects/imported/versions", imported, 42205)
    registry.update_mode("imported", "IMPORT")
    assert s.http("POST /subjects/imported/versions", imported) == {"id": 5000, "version": 7}
    registry.delete_mode("imported")
    assert s.http("POST /subjects/imported/versions", record("Imported", "a")) == {"id": 5001, "version": 8}


def check_deletion(s):
    registry = s.python.registry(s.urls)
    ids = [s.http("POST /subjects/old/versions", record("Old", field))["id"] for field in "ab"]
    s.http("DELETE /subjects/shop.Address", code=42206)
    s.http("DELETE /subjects/old?permanent=true", code=40405)
    s.http("DELETE /subjects/old/versions/2?permanent=true", code=40407)
    assert registry.delete_version("old", 2) == 2
    s.http("DELETE /subjects/old/versions/2", code=40406)
    assert [registry.get_versions("old", **options) for options in ({}, {"deleted": True}, {"deleted_only": True})] == [[1], [1, 2], [2]]
    assert registry.get_subjects(deleted_only=True) == []
    assert registry.delete_subject("old") == [1] and registry.get_subjects(deleted_only=True) == ["old"]
    s.http("DELETE /subjects/old", code=40404)
    s.http(f"GET /schemas/ids/{ids[1]}")
    assert registry.delete_subject("old", permanent=True) == [1, 2]
    s.http(f"GET /schemas/ids/{ids[1]}", code=40403)
    assert s.http("POST /subjects/old/versions", record("New"))["id"] > ids[1]


def check_errors(s):
    register, valid = "POST /subjects/s/versions", record("Valid")
    s.http(register, {**valid, "schemaType": None, "metadata": {}, "ruleSet": None, "id": -1})
    for request, body, code, text in [
            ("GET /subjects/none/versions", None, 40401, ""), ("GET /subjects/s/versions/9", None, 40402, ""),
            ("GET /schemas/ids/0", None, 40403, ""), ("POST /subjects/s", record("Other"), 40403, ""),
            ("GET /subjects/s/versions/0", None, 42202, ""), ("GET /subjects/s/versions/4294967297", None, 42202, ""),
            (register, {}, 42201, ""), (register, {"schema": "{"}, 42201, ""), (register, {**valid, "schemaType": "XML"}, 42201, ""),
            (register, {**valid, "references": [{"name": "n", "subject": "none", "version": 1}]}, 42201, "none"),
            (register, [1], 400, "object"), (register, {"schema": " " * 2**21}, 413, "2 MiB"), ("PUT /subjects", None, 405, ""),
            ("PUT /config", {"compatibility": "SOME"}, 42203, ""), ("PUT /mode", {"mode": "SOME"}, 42204, ""),
            (register, {**valid, "ruleSet": {"domainRules": [{}]}}, 400, '"ruleSet" is not supported'),
            ("PUT /config/s", {"alias": "t"}, 400, '"alias" is not supported'), ("GET /schemas?ruleType=CEL", None, 400, "ruleType"),
            ("GET /schemas/ids/1?format=resolved", None, 400, "format"), ("POST /subjects/:.test:s/versions", valid, 42208, "contexts"),
            ("POST /exporters", {}, 404, "exporters"), ("GET /schemas/guids/1", None, 404, "GUIDs"),
            ("GET /subjects/s/metadata", None, 404, "metadata")]:
        assert text in s.http(request, body, code), request
    s.http(register, valid, 403, headers={"Origin": "https://attacker.example"})
    s.http("GET /subjects", code=403, headers={"Host": "attacker.example"})


def check_controller_failure(s):
    """Writers add versions to one subject through all nodes while the controller is killed."""
    ids, progress, killed = {}, threading.Semaphore(0), threading.Event()

    def write(node):
        registry, after_kill = s.python.registry(s.urls[node:] + s.urls[:node]), 0
        for number in itertools.count():
            field = f"f{node}_{number}"
            ids[field] = registry.register_schema("busy", Schema.from_dict(record("Busy", field)))
            progress.release()
            after_kill += killed.is_set()
            if after_kill == 5:
                return

    before = {kind: s.python.serialize(s.urls, "failover-" + kind, kind, 1) for kind in schemas.FORMATS}
    controller = json.loads(s.cluster.flotilla("cluster", "status", "--json"))["controller"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writers = pool.map(write, range(len(s.urls)))
        try:
            assert all(progress.acquire(timeout=TIMEOUT_S) for _ in range(15))
            s.cluster.local("kill", str(controller))
        finally:
            killed.set()
        list(writers)
    dead_first = s.urls[controller - 1:] + s.urls[:controller - 1]
    after = {kind: s.node.serialize(dead_first[1:], "failover-" + kind, kind, 2) for kind in schemas.FORMATS}
    assert s.node.deserialize(dead_first, "failover-AVRO", "AVRO", after["AVRO"]) == schemas.value(2)

    s.cluster.local("start")
    for client, kind in itertools.product(s.clients, schemas.FORMATS):
        for revision, payloads in (1, before), (2, after):
            assert client.deserialize(dead_first[:1], "failover-" + kind, kind, payloads[kind]) == schemas.value(revision)
    assert len(set(ids.values())) == len(ids)
    for url in s.urls:
        entries = s.http("GET /schemas?subjectPrefix=busy", url=url)
        assert [entry["version"] for entry in entries] == list(range(1, len(ids) + 1))
        assert {json.loads(entry["schema"])["fields"][0]["name"]: entry["id"] for entry in entries} == ids


def check_access(s):
    password, password_file = secrets.token_hex(), pathlib.Path(s.cluster.directory, "password")
    password_file.touch(0o600)
    password_file.write_text(password)
    s.cluster.flotilla("user", "create", "reader", "--new-password-file", str(password_file))
    topic, subject = "AVRO-python", "AVRO-python-value"
    for name in subject, "shop.Address":
        s.cluster.flotilla("acl", "grant", "reader", "--operation", "read", "--schema", name)
    anonymous, impostor, reader = (re.sub("//.*@", "//" + login, s.urls[0]) for login in ("", "reader:wrong@", f"reader:{password}@"))
    s.http("GET /subjects/none/versions", code=40401)  # The node catches up with the new rules before it reports this.
    allowed, secret = (s.python.serialize(s.urls, kind + "-python", kind, 1) for kind in ("AVRO", "JSON"))
    for client in s.clients:
        assert client.deserialize([reader], topic, "AVRO", allowed) == schemas.value(1)
        with rejected(40301):
            client.deserialize([reader], "JSON-python", "JSON", secret)
        with rejected(40301):
            client.serialize([reader], topic, "AVRO", 2)
        with rejected(401):
            client.deserialize([anonymous], topic, "AVRO", allowed)
    assert s.http("GET /subjects", url=reader) == [subject, "shop.Address"]
    assert {entry["subject"] for entry in s.http("GET /schemas", url=reader)} == {subject, "shop.Address"}
    for request, body in [(f"DELETE /subjects/{subject}", None), (f"PUT /config/{subject}", {"compatibility": "NONE"}),
                          ("PUT /mode", {"mode": "READONLY"}), ("GET /schemas/ids/%d" % int.from_bytes(secret[1:5], "big"), None)]:
        s.http(request, body, 40301, reader)
        s.http(request, body, 401, anonymous)
    s.http("GET /schemas/types", code=401, url=impostor)


PLAIN = [check_evolution, check_tool, check_queries, check_settings, check_deletion, check_errors, check_controller_failure]
SECURE = [check_evolution, check_access]
