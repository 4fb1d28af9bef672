"""An order that refers to an address, in each format.

Revision 2 adds an optional field to revision 1. Revision 3 is incompatible, because the quantity becomes a string."""
import base64
import json
import pathlib
import subprocess
import tempfile

FORMATS = ("AVRO", "JSON", "PROTOBUF")
ADDRESS = {
    "AVRO": json.dumps({"type": "record", "name": "Address", "namespace": "shop", "fields": [{"name": "city", "type": "string"}]}),
    "JSON": json.dumps({"type": "object", "properties": {"city": {"type": "string"}}}),
    "PROTOBUF": 'syntax = "proto3"; package shop; message Address { string city = 1; }'}
REFERENCE = {"AVRO": "shop.Address", "JSON": "address.json", "PROTOBUF": "shop/address.proto"}


def value(revision):
    return {"quantity": "three" if revision == 3 else 3, "address": {"city": "Köln"}, **({"note": "fragile"} if revision > 1 else {})}


def order_text(kind, revision):
    quantity = "string" if revision == 3 else {"AVRO": "int", "JSON": "integer", "PROTOBUF": "int32"}[kind]
    count = len(value(revision))
    if kind == "AVRO":
        fields = [{"name": "quantity", "type": quantity}, {"name": "address", "type": REFERENCE[kind]},
                  {"name": "note", "type": "string", "default": ""}]
        return json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields[:count]})
    if kind == "JSON":
        fields = [("quantity", {"type": quantity}), ("address", {"$ref": REFERENCE[kind]}), ("note", {"type": "string"})]
        return json.dumps({"title": "Order", "type": "object", "additionalProperties": False, "properties": dict(fields[:count])})
    fields = [quantity + " quantity = 1;", "Address address = 2;", "string note = 3;"]
    return 'syntax = "proto3"; package shop; import "%s"; message Order { %s }' % (REFERENCE[kind], " ".join(fields[:count]))


def order(kind, revision):
    """Returns the body of a registration."""
    return {"schemaType": kind, "schema": order_text(kind, revision),
            "references": [{"name": REFERENCE[kind], "subject": REFERENCE[kind], "version": 1}]}


def descriptors(revision):
    """Returns a FileDescriptorSet in base64, which replaces an application's generated code."""
    with tempfile.TemporaryDirectory() as directory:
        root = pathlib.Path(directory)
        (root / "shop").mkdir()
        (root / REFERENCE["PROTOBUF"]).write_text(ADDRESS["PROTOBUF"])
        (root / "order.proto").write_text(order_text("PROTOBUF", revision))
        subprocess.run(["protoc", "--include_imports", "-oset", "order.proto"], cwd=root, check=True)
        return base64.b64encode((root / "set").read_bytes()).decode()
