"""Converts messages to and from the JSON of the HTTP API."""

import base64
import hashlib
import json
import uuid
from collections.abc import Mapping
from typing import Any

type Json = dict[str, Any]

MAX_ID_LENGTH = 255


class Message:
    """A received message."""

    body: bytes
    key: str | None
    headers: Mapping[str, str]
    """A repeated name has its first value. In headers and keys, a byte that is not text appears as \\xNN."""

    def __init__(self, record: Json) -> None:
        self.body = _bytes_of(record, "value") or b""
        self.key = _text_of(record, "key")
        headers: dict[str, str] = {}
        for header in record["headers"]:
            headers.setdefault(_text_of(header, "name") or "", _text_of(header, "value") or "")
        self.headers = headers

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self.body.decode()

    def json(self) -> Any:
        """Parses the body as JSON."""
        return json.loads(self.body)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} key={self.key!r} body={self.body[:60]!r}>"


def _bytes_of(record: Json, name: str) -> bytes | None:
    if name in record:
        return str(record[name]).encode()
    encoded = record.get(f"{name}_base64")
    return None if encoded is None else base64.b64decode(encoded)


def _text_of(record: Json, name: str) -> str | None:
    data = _bytes_of(record, name)
    return None if data is None else data.decode(errors="backslashreplace").replace("\0", "\\x00")


def encode(body: object, key: str | bytes | None, headers: Mapping[str, str]) -> Json:
    """Returns the API's form of a message. Bytes and strings stay as they are, and the rest becomes JSON."""
    if not isinstance(body, str | bytes | bytearray | memoryview):
        body = json.dumps(body, allow_nan=False)
        headers = {"content-type": "application/json", **headers}
    if not isinstance(key, str | bytes | None):
        raise TypeError(f"key must be a string or bytes, but is {key!r}")
    record = {"headers": dict(headers), **_member("value", body)}
    return record if key is None else record | _member("key", key)


def _member(name: str, data: str | bytes | bytearray | memoryview) -> Json:
    if isinstance(data, str):
        if "\0" not in data:  # The node's JSON parser rejects it.
            return {name: data}
        data = data.encode()
    return {f"{name}_base64": base64.b64encode(data).decode()}


def serialize(value: Json) -> bytes:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def message_id(wanted: str | uuid.UUID | None) -> str:
    """Returns an id that can be an HTTP header. Any id must work, because a job's id is another sender's."""
    if wanted is None or isinstance(wanted, uuid.UUID):
        return str(wanted or uuid.uuid4())
    if not isinstance(wanted, str):
        raise TypeError(f"id must be a string or a UUID, but is {wanted!r}")
    if not wanted:
        raise ValueError("a message's id must not be empty")
    if len(wanted.encode()) <= MAX_ID_LENGTH and wanted.isprintable() and wanted == wanted.strip():
        return wanted
    return hashlib.sha256(wanted.encode()).hexdigest()
