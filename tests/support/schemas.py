"""Sample schemas and messages, and their registration through the tool and over HTTP."""
import base64
import json
import urllib.parse

AVRO_ORDER = '{"type":"record","name":"Order","fields":[{"name":"order","type":"long"},{"name":"item","type":"string"}]}'
AVRO_PAYLOAD = b"\x82" + b"\x80" * 6 + b"\x20\x08lamp"
LONG = 2**62 + 1
SCHEMAS = {
    "avro": json.dumps({"type": "record", "name": "Line", "fields": [{"name": "id", "type": "long"}, {"name": "sku", "type": "string"}]}),
    "protobuf": 'syntax = "proto3"; message Line { int64 id = 1; string sku = 2; } message Sum { int32 total = 1; }',
    "json": json.dumps({"type": "object", "properties": {"sku": {"type": "string"}}})}


def register_over_http(api, subject, schema, schema_type="AVRO"):
    body = json.dumps({"schema": schema, "schemaType": schema_type})
    status, _, text = api.send("POST", f"/subjects/{urllib.parse.quote(subject, safe='')}/versions", body)
    assert status == 200, text
    return json.loads(text)["id"]


def prefixed(schema_id, payload):
    return base64.b64encode(b"\0" + schema_id.to_bytes(4, "big") + payload).decode()


def register(c, subject, kind, text):
    c.tool("schema", "register", subject, "--format", kind, "-f", "-", input=text)


def line(number, sku="a"):
    return json.dumps({"id": number, "sku": sku}, separators=(",", ":"))
