"""A client of the HTTP API, which checks every response against /openapi.json."""
import base64
import contextlib
import functools
import http.client
import json
import os
import re
import time
import urllib.parse

from support.wait import wait_until

TYPES = {"string": str, "integer": int, "number": float, "boolean": bool, "object": dict, "array": list, "null": type(None)}
called, documented = set(), set()


def check_schema(schema, value, where):
    types = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    assert type(value) in [TYPES[t] for t in types], f"{where} is {value!r}, not {types}"
    if isinstance(value, list):
        for item in value:
            check_schema(schema["items"], item, where + "[]")
    elif isinstance(value, dict):
        assert set(schema.get("required", [])) <= set(value), f"{where} lacks a required field: {value}"
        for name, member in value.items():
            member_schema = schema["properties"][name] if "properties" in schema else schema["additionalProperties"]
            check_schema(member_schema, member, f"{where}.{name}")


def expand(value, schemas):
    """Replaces each reference to a schema with that schema."""
    if isinstance(value, list):
        return [expand(item, schemas) for item in value]
    if not isinstance(value, dict):
        return value
    name = value.get("$ref", "").partition("#/components/schemas/")[2]
    return expand(schemas[name], schemas) if name else {key: expand(member, schemas) for key, member in value.items()}


@functools.cache
def parse_document(text):
    document = json.loads(text)
    return expand(document, document["components"].get("schemas"))  # 1.0.0-rc.1 has no named schemas.


class Client:
    def __init__(self, address, tls=None, login=None):
        self.address, self.tls = address, tls
        self.headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}
        self.document = parse_document(self.send("GET", "/openapi.json")[2])
        documented.update(o["operationId"] for methods in self.document["paths"].values() for o in methods.values())

    def connect(self):
        return (http.client.HTTPSConnection(self.address, timeout=30, context=self.tls) if self.tls
                else http.client.HTTPConnection(self.address, timeout=30))

    def send(self, method, path, body=None, headers=()):
        with contextlib.closing(self.connect()) as connection:
            connection.request(method, path, body, {**self.headers, **dict(headers)})
            response = connection.getresponse()
            return response.status, response.headers, response.read()

    def find_operation(self, method, path):
        for pattern, methods in self.document["paths"].items():
            if re.fullmatch(re.sub(r"{\w+}", "[^/]+", pattern), path.split("?")[0]):
                return methods.get(method.lower())

    def __call__(self, method, path, body=None, status=None, headers=()):
        """Returns the result, or with `status` the problem details. Repeats a request that had no effect."""
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        deadline = time.monotonic() + 30
        while (response := self.send(method, "/v1" + path, data, headers))[0] == 503 and time.monotonic() < deadline:
            assert response[1]["Retry-After"]
            time.sleep(0.05)
        actual, self.response_headers, text = response
        assert actual == status if status else actual < 300, f"{method} {path}: {actual} {text[:500]}"
        operation = self.find_operation(method, "/v1" + path)
        described = self.document["components"]["responses"]["Problem"] if status else operation["responses"][str(actual)]
        if not status:
            called.add(operation["operationId"])
        assert bool(text) == ("content" in described)
        if text:
            check_schema(described["content"][self.response_headers["Content-Type"]]["schema"], json.loads(text), path)
            return json.loads(text)

    def redrive(self, queue_path, body=None):
        """Returns the task after its end."""
        path = f"{queue_path}/redrives/{os.urandom(8).hex()}"
        self("PUT", path, body or {})
        wait_until(lambda: self("GET", path)["state"] != "running")
        return self("GET", path)


class Stream(contextlib.closing):
    """Follows a topic or a queue. `id` is the last event id."""

    def __init__(self, api, topic, query="", last_id=None, kind="topics"):
        super().__init__(api.connect())
        path, self.id = f"/v1/{kind}/{topic}/events?{query}", last_id
        self.thing.request("GET", path, headers={**api.headers, **({"Last-Event-ID": last_id} if last_id else {})})
        self.response = self.thing.getresponse()
        assert self.response.status == 200, self.response.read()
        operation = api.find_operation("GET", path)
        self.schema = operation["responses"]["200"]["content"][self.response.headers["Content-Type"]]["schema"]
        called.add(operation["operationId"])

    def __enter__(self):
        return self

    def next_event(self):
        """Returns the fields of the next event or heartbeat, and none at the end."""
        fields = dict(line.split(": ", 1) for line in iter(lambda: self.response.readline().decode().rstrip("\n"), ""))
        self.id = fields.get("id", self.id)
        return fields

    def next_data(self, kind):
        deadline = time.monotonic() + 30
        while list(event := self.next_event()) == ["id"]:
            assert time.monotonic() < deadline, "timed out"
        assert event and event.get("event") == kind, event
        return json.loads(event["data"])

    def take(self, count):
        records = [self.next_data(None) for _ in range(count)]
        check_schema({"type": "array", "items": self.schema}, records, "events")
        return records


def values(items):
    return [item.get("value") for item in items]


def fill_topic(api, name):
    """Gives each node one partition without other replicas. Partition N gets N + 1 records."""
    api("POST", "/topics", {"name": name, "partitions": 3, "replicas": 1})
    for partition in (0, 1, 1, 2, 2, 2):
        time.sleep(0.002)
        api("POST", f"/topics/{name}/records", {"partition": partition, "value": "v"})


def pages(api, path, member, **query):
    """Follows the cursors, and returns the items of all pages."""
    items = []
    for _ in range(2000):
        page = api("POST", path, query) if path.endswith("/search") else api("GET", path + "?" + urllib.parse.urlencode(query))
        if "skipped" in page:  # The records of a partition without a live leader would come later, out of order.
            print("   repeating a page:", page["skipped"], flush=True)
            continue
        assert len(page[member]) <= query.get("limit", 1000)
        items += page[member]
        if "cursor" not in page:
            return items
        query["cursor"] = page["cursor"]
    raise AssertionError(f"{path} does not end")
