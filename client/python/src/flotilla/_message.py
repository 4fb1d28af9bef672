"""Converts messages to and from the JSON of the HTTP API."""

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

type Json = dict[str, Any]


@dataclass
class SendResult:
    """The outcome of `send` or `publish`."""

    id: str
    """The message's id, which a worker sees as job.id."""
    duplicate: bool
    """True if the cluster had a message with this id already, and has stored no second one."""
    partition: int | None = None
    offset: int | None = None
    """The record's position in a topic. A queue reports none."""


class Message:
    """A received message."""

    body: bytes
    key: str | None
    headers: Mapping[str, str]
    """A repeated name has its first value. In headers and keys, a byte that is not text appears as \\xNN."""

    def __init__(self, record: Json) -> None:
        self.body = member_bytes(record, "value") or b""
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


class Reply(Message):
    """The reply to a request."""

    duplicate: bool
    """True if the queue had a request with this id already, so that this is the reply to that one."""

    def __init__(self, record: Json, duplicate: bool) -> None:
        super().__init__(record)
        self.duplicate = duplicate


def header_bytes(record: Json, name: str) -> bytes | None:
    """Returns a header's first value, or None if the record lacks the header."""
    found = (member_bytes(each, "value") or b"" for each in record["headers"] if each.get("name") == name)
    return next(found, None)


def member_bytes(record: Json, name: str) -> bytes | None:
    if name in record:
        return str(record[name]).encode()
    encoded = record.get(f"{name}_base64")
    return None if encoded is None else base64.b64decode(encoded)


def _text_of(record: Json, name: str) -> str | None:
    data = member_bytes(record, name)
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
