"""Kafka's wire format, driven by the message schemas that ship inside kafka-clients.jar.

A message is a dict with the schema's field names in snake_case. The encoder does not validate values, which is why
no client library is used: scenarios must be able to send null in a mandatory field, or text that is not UTF-8.
Strings use Python's "surrogateescape" convention, so "\\udcff" stands for the byte 0xff.
"""
import io
import json
import re
import socket
import struct
import uuid
import zipfile

NUMBERS = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d"}
NO_TOPIC_ID = uuid.UUID(int=0)
RESPONSE_TIMEOUT_S = 60


def parse_versions(text):
    """Converts "3", "0-5", "2+" or "none" to a range."""
    if text == "none":
        return range(0)
    if text.endswith("+"):
        return range(int(text[:-1]), 1 << 15)
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


class Field:
    def __init__(self, spec, common_structs):
        self.name = re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", spec["name"]).lower()
        self.is_array = spec["type"].startswith("[]")
        self.type = spec["type"].removeprefix("[]")
        self.versions = parse_versions(spec["versions"])
        self.nullable_versions = parse_versions(spec.get("nullableVersions", "none"))
        self.tag = spec.get("tag")
        children = spec.get("fields", common_structs.get(self.type))
        self.fields = None if children is None else [Field(child, common_structs) for child in children]
        self.default = self._default(str(spec.get("default", "")))

    def _default(self, text):
        if text == "null":
            return None
        if self.is_array:
            return []
        if self.fields is not None:
            return {}
        if self.type == "bool":
            return text.lower() == "true"
        if self.type in NUMBERS:
            return int(text or "0", 0)
        return {"string": text, "uuid": NO_TOPIC_ID}.get(self.type, b"")


class Schema:
    def __init__(self, spec):
        self.api_key = spec.get("apiKey")
        self.flexible_versions = parse_versions(spec["flexibleVersions"])
        common_structs = {common["name"]: common["fields"] for common in spec.get("commonStructs", [])}
        self.fields = [Field(field, common_structs) for field in spec.get("fields", [])]

    def encode(self, version, message):
        return Encoder(version, version in self.flexible_versions).struct(self.fields, message)

    def decode(self, version, stream):
        return Decoder(version, version in self.flexible_versions, stream).struct(self.fields)


def load_schemas(jars):
    """Returns the schemas by message name, such as "FetchRequest"."""
    with zipfile.ZipFile(next(jars.glob("kafka-clients-*.jar"))) as jar:
        texts = [jar.read(path).decode() for path in jar.namelist() if re.fullmatch(r"common/message/\w+\.json", path)]
    specs = [json.loads(re.sub(r"(?m)^\s*//.*", "", text)) for text in texts]
    return {spec["name"]: Schema(spec) for spec in specs if "flexibleVersions" in spec}


def encode_uvarint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + encode_uvarint(number >> 7)


def decode_uvarint(stream):
    (byte,) = stream.read(1)
    return byte if byte < 0x80 else byte & 0x7F | decode_uvarint(stream) << 7


class Encoder:
    def __init__(self, version, flexible):
        self.version, self.flexible = version, flexible

    def struct(self, fields, message):
        """Omits the fields that the version lacks, so that one dict serves every version."""
        unknown = message.keys() - {field.name for field in fields}
        if unknown:
            raise KeyError(f"the schema has no field {', '.join(unknown)}")
        present = [field for field in fields if self.version in field.versions]
        data = b"".join(self.field(f, message.get(f.name, f.default)) for f in present if f.tag is None)
        if not self.flexible:
            return data
        tagged = sorted((f.tag, self.field(f, message[f.name])) for f in present
                        if f.tag is not None and f.name in message)
        return data + encode_uvarint(len(tagged)) + b"".join(
            encode_uvarint(tag) + encode_uvarint(len(value)) + value for tag, value in tagged)

    def field(self, field, value):
        if field.is_array:
            return self.length(value, ">i") + b"".join(self.value(field, item) for item in value or [])
        if field.fields is not None and self.version in field.nullable_versions:
            return b"\xff" if value is None else b"\x01" + self.value(field, value)
        return self.value(field, value)

    def value(self, field, value):
        if field.fields is not None:
            return self.struct(field.fields, value)
        if field.type in NUMBERS:
            return struct.pack(NUMBERS[field.type], value)
        if field.type == "uuid":
            return value.bytes
        if isinstance(value, str):
            value = value.encode(errors="surrogateescape")
        return self.length(value, ">h" if field.type == "string" else ">i") + (value or b"")

    def length(self, sequence, layout):
        length = -1 if sequence is None else len(sequence)
        return encode_uvarint(length + 1) if self.flexible else struct.pack(layout, length)


class Decoder:
    def __init__(self, version, flexible, stream):
        self.version, self.flexible, self.stream = version, flexible, stream

    def struct(self, fields):
        """Omits the tagged fields that were not sent."""
        present = [field for field in fields if self.version in field.versions]
        message = {field.name: self.field(field) for field in present if field.tag is None}
        for _ in range(decode_uvarint(self.stream) if self.flexible else 0):
            tag = decode_uvarint(self.stream)
            value = Decoder(self.version, True, io.BytesIO(self.stream.read(decode_uvarint(self.stream))))
            message |= {field.name: value.field(field) for field in present if field.tag == tag}
        return message

    def field(self, field):
        nullable = self.version in field.nullable_versions
        if field.is_array:
            count = self.length(">i")
            value = None if count < 0 else [self.value(field) for _ in range(count)]
        elif field.fields is not None and nullable and self.number(">b") < 0:
            value = None
        else:
            value = self.value(field)
        if value is None and not nullable:
            raise ValueError(f"{field.name} must not be null in version {self.version}")
        return value

    def value(self, field):
        if field.fields is not None:
            return self.struct(field.fields)
        if field.type in NUMBERS:
            return self.number(NUMBERS[field.type])
        if field.type == "uuid":
            return uuid.UUID(bytes=self.stream.read(16))
        size = self.length(">h" if field.type == "string" else ">i")
        if size < 0:
            return None
        data = self.stream.read(size)
        return data.decode(errors="surrogateescape") if field.type == "string" else data

    def length(self, layout):
        return decode_uvarint(self.stream) - 1 if self.flexible else self.number(layout)

    def number(self, layout):
        return struct.unpack(layout, self.stream.read(struct.calcsize(layout)))[0]


class Connection:
    def __init__(self, address, schemas):
        self.schemas = schemas
        self.socket = socket.create_connection(address, RESPONSE_TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.correlation_id = 0

    def close(self):
        self.input.close()
        self.socket.close()

    def send_frame(self, frame):
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)

    def receive_frame(self):
        """Returns None if the broker closed the connection."""
        try:
            size = self.input.read(4)
        except ConnectionResetError:
            return None
        return self.input.read(struct.unpack(">i", size)[0]) if size else None

    def send(self, api, version, message, client_id):
        schema = self.schemas[api + "Request"]
        self.correlation_id += 1
        name = (client_id or "").encode(errors="surrogateescape")
        header = struct.pack(">hhih", schema.api_key, version, self.correlation_id,
                             -1 if client_id is None else len(name)) + name
        tagged_fields = b"\0" if version in schema.flexible_versions else b""
        self.send_frame(header + tagged_fields + schema.encode(version, message))

    def receive(self, api, version):
        """Returns the response to the last request, or None if the broker closed the connection."""
        if (data := self.receive_frame()) is None:
            return None
        schema = self.schemas[api + "Response"]
        frame = io.BytesIO(data)
        header_version = int(version in schema.flexible_versions and api != "ApiVersions")
        if self.schemas["ResponseHeader"].decode(header_version, frame)["correlation_id"] != self.correlation_id:
            raise ValueError(f"the {api} response has the wrong correlation id")
        response = schema.decode(version, frame)
        if frame.read():
            raise ValueError(f"the {api} response has trailing bytes")
        return response
