"""A minimal AMQP 0-9-1 client with one channel. It reads only when it is told to, and publishes in bulk."""
import collections
import socket
import struct

TIMEOUT_S = 120
METHOD, HEADER, BODY = 1, 2, 3
START, START_OK, TUNE, TUNE_OK, OPEN, OPEN_OK, CLOSE, BLOCKED, UNBLOCKED = (
    (10, method) for method in (10, 11, 30, 31, 40, 41, 50, 60, 61))
CHANNEL_OPEN, CHANNEL_OPEN_OK, CHANNEL_CLOSE = (20, 10), (20, 11), (20, 40)
DECLARE, DECLARE_OK, CONFIRM, CONFIRM_OK = (50, 10), (50, 11), (85, 10), (85, 11)
EXCHANGE_DECLARE, EXCHANGE_DECLARE_OK = (40, 10), (40, 11)
BIND, BIND_OK, DELETE, DELETE_OK = (50, 20), (50, 21), (50, 40), (50, 41)
QOS, QOS_OK, CONSUME, CONSUME_OK, PUBLISH, DELIVER, ACK, REJECT, NACK = (
    (60, method) for method in (10, 11, 20, 21, 40, 60, 80, 90, 120))
FRAME_MAX = 131072

Delivery = collections.namedtuple("Delivery", "tag properties body")


def short(text):
    return bytes([len(text)]) + text.encode()


def long(data):
    return struct.pack(">I", len(data)) + data


def table(fields):
    def value(v):
        if isinstance(v, bytes):  # It is encoded already, with its type.
            return v
        if isinstance(v, bool):
            return b"t" + bytes([v])
        if isinstance(v, int):
            return b"l" + struct.pack(">q", v)
        return b"F" + table(v) if isinstance(v, dict) else b"S" + long(v.encode())
    return long(b"".join(short(name) + value(v) for name, v in fields.items()))


def frame(kind, payload, channel=1):
    return struct.pack(">BH", kind, channel) + long(payload) + b"\xce"


def method(name, arguments=b""):
    return frame(METHOD, struct.pack(">HH", *name) + arguments, 0 if name[0] == 10 else 1)


def message(queue, body, headers=None, exchange=""):
    """Returns the frames that publish a message."""
    chunk = FRAME_MAX - 8
    return (method(PUBLISH, b"\0\0" + short(exchange) + short(queue) + b"\0")
            + frame(HEADER, struct.pack(">HHQH", 60, 0, len(body), 0x2000) + table(headers or {}))
            + b"".join(frame(BODY, body[i:i + chunk]) for i in range(0, len(body), chunk)))


class Client:
    def __init__(self, port, tls=None):
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname="127.0.0.1")
        self.input = self.socket.makefile("rb")
        self.published = self.confirmed = 0
        self.is_blocked = False
        self.socket.sendall(b"AMQP\0\0\x09\x01")
        self.expect(START)
        self.call(START_OK, table({"capabilities": {"connection.blocked": True}}) + short("PLAIN")
                  + long(b"\0guest\0guest") + short("en_US"), TUNE)
        self.socket.sendall(method(TUNE_OK, struct.pack(">HIH", 1, FRAME_MAX, 0)))
        self.call(OPEN, short("/") + b"\0\0", OPEN_OK)
        self.call(CHANNEL_OPEN, b"\0", CHANNEL_OPEN_OK)
        self.call(CONFIRM, b"\0", CONFIRM_OK)

    def close(self):
        self.input.close()
        self.socket.close()

    def read_frame(self):
        header = self.input.read(7)
        assert len(header) == 7, "the node closed the connection"
        return self.input.read(struct.unpack(">BHI", header)[2] + 1)[:-1]

    def read_method(self):
        payload = self.read_frame()
        name, arguments = struct.unpack(">HH", payload[:4]), payload[4:]
        assert name not in (CLOSE, CHANNEL_CLOSE, NACK), f"the node sent {name} {arguments}"
        if name == ACK:
            tag, multiple = struct.unpack(">Q?", arguments)
            self.confirmed = tag if multiple else self.confirmed + 1
        if name in (BLOCKED, UNBLOCKED):
            self.is_blocked = name == BLOCKED
        return name, arguments

    def expect(self, expected):
        while True:
            name, arguments = self.read_method()
            if name == expected:
                return arguments

    def call(self, name, arguments, response):
        self.socket.sendall(method(name, arguments))
        return self.expect(response)

    def declare(self, queue, arguments=None):
        self.call(DECLARE, b"\0\0" + short(queue) + b"\x02" + table(arguments or {}), DECLARE_OK)

    def count_ready(self, queue):
        response = self.call(DECLARE, b"\0\0" + short(queue) + b"\x01" + table({}), DECLARE_OK)
        return struct.unpack(">II", response[-8:])[0]

    def publish(self, frames, count):
        """Sends `count` messages. Returns True when all are confirmed, or False if the node blocks the client."""
        self.socket.sendall(frames)
        self.published += count
        while self.confirmed < self.published and not self.is_blocked:
            self.read_method()
        return not self.is_blocked

    def consume(self, queue, prefetch=0):
        self.call(QOS, struct.pack(">IH?", 0, prefetch, False), QOS_OK)
        self.call(CONSUME, b"\0\0" + short(queue) + short("c") + b"\0" + table({}), CONSUME_OK)

    def receive(self):
        arguments = self.expect(DELIVER)
        header, body = self.read_frame(), bytearray()
        while len(body) < struct.unpack(">Q", header[4:12])[0]:
            body += self.read_frame()
        return Delivery(struct.unpack(">Q", arguments[2:10])[0], header[12:], bytes(body))

    def ack(self, delivery, multiple=False):
        self.socket.sendall(method(ACK, struct.pack(">Q?", delivery.tag, multiple)))

    def reject(self, delivery):
        self.socket.sendall(method(REJECT, struct.pack(">Q?", delivery.tag, False)))
