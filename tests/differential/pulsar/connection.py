"""A blocking connection for Pulsar's binary protocol. A command is a dict with the field names of node/frontend/pulsar/pulsar.proto."""
import contextlib
import io
import itertools
import queue
import re
import socket
import struct
import threading
from pathlib import Path

from crc32c import crc32c

from differential.wire import decode_uvarint, encode_uvarint
from support.install import TREE

RESPONSE_S = 60
CHECKSUM_MAGIC = b"\x0e\x01"
SCHEMA = {message: {name: (int(number), kind, label == "repeated")
                    for label, kind, name, number in re.findall(r"(required|optional|repeated) (\w+) (\w+) = (\d+)", fields)}
          for message, fields in re.findall(r"(?ms)^message (\w+) \{(\}|.*?^\})", Path(TREE, "node/frontend/pulsar/pulsar.proto").read_text())}
BY_NUMBER = {message: {number: (name, *rest) for name, (number, *rest) in fields.items()} for message, fields in SCHEMA.items()}


def encode(message, fields):
    data = b""
    for name, values in fields.items():
        number, kind, is_repeated = SCHEMA[message][name]
        for value in () if values is None else values if is_repeated else [values]:
            if isinstance(value, int):
                data += encode_uvarint(number << 3) + encode_uvarint(value % 2**64)
            else:
                value = encode(kind, value) if kind in SCHEMA else value.encode()
                data += encode_uvarint(number << 3 | 2) + encode_uvarint(len(value)) + value
    return data


def decode(message, data):
    """All integers are returned as signed. The commands that the test receives have no fields of a fixed size."""
    fields, stream = {}, io.BytesIO(data)
    while stream.tell() < len(data):
        tag, value = decode_uvarint(stream), (decode_uvarint(stream) + 2**63) % 2**64 - 2**63
        name, kind, is_repeated = BY_NUMBER[message].get(tag >> 3, (None, None, False))
        if tag & 7 == 2:
            value = decode(kind, stream.read(value)) if kind in SCHEMA else stream.read(value).decode("latin-1")
        if name:
            fields[name] = fields.get(name, []) + [value] if is_repeated else value
    return fields


def sized(data):
    return struct.pack(">I", len(data)) + data


def read_sized(stream):
    return stream.read(int.from_bytes(stream.read(4), "big"))


class Connection:
    """Commands arrive only while a method waits. `consumers` maps an id to a function of a command's name, its fields and its payload."""

    def __init__(self, url):
        host, port = url.removeprefix("pulsar://").split(":")
        self.socket = socket.create_connection((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.ids, self.consumers = itertools.count(1), {}
        # In Python 3.11, SimpleQueue.get can block forever despite a short timeout.
        self.commands, self.send_lock = queue.Queue(), threading.Lock()
        threading.Thread(target=self.read_commands, daemon=True).start()
        self.send("connect", client_version="differential", protocol_version=19)
        self.response()

    def send(self, command, payload=b"", /, **fields):
        checksum = payload and CHECKSUM_MAGIC + struct.pack(">I", crc32c(payload))
        with self.send_lock:
            self.socket.sendall(sized(sized(encode("Command", {"type": SCHEMA["Command"][command][0], command: fields})) + checksum + payload))

    def close(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()

    def read_commands(self):
        """Runs on a thread of its own, because Pulsar pings this connection when another one competes with it for a name."""
        with contextlib.suppress(OSError), self.socket.makefile("rb") as stream:
            while data := read_sized(stream):
                frame = io.BytesIO(data)
                command, payload = decode("Command", read_sized(frame)), frame.read()
                name = BY_NUMBER["Command"][command["type"]][0]
                if name == "ping":
                    self.send("pong")
                else:
                    self.commands.put((name, command.get(name, {}), payload[6:] if payload.startswith(CHECKSUM_MAGIC) else payload))
        self.commands.put((None, None, None))

    def receive(self, timeout_s=RESPONSE_S):
        """Handles one command, and returns its fields if it is a response. Raises queue.Empty after the timeout."""
        name, fields, payload = self.commands.get(timeout=timeout_s)
        if name is None:
            raise ConnectionError("the broker has closed the connection")
        if name not in ("delivery", "close_consumer", "active_change"):
            return fields
        if consumer := self.consumers.get(fields["consumer_id"]):
            consumer(name, fields, payload)
        return None

    def response(self):
        while (fields := self.receive()) is None:
            pass
        return fields

    def call(self, command, /, **fields):
        self.send(command, request_id=next(self.ids), **fields)
        return self.response()

    def drain(self):
        self.send("ping")
        self.response()
        with contextlib.suppress(queue.Empty):
            while True:
                self.receive(0.01)
