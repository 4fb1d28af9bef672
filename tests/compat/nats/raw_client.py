"""A blocking NATS client that hides nothing of what the server sends."""
import collections
import itertools
import json
import select
import socket
import time
import urllib.parse
import uuid

RESPONSE_S = 10

# `status` is the rest of the first line of the headers, and `headers` a list of [name, value].
Message = collections.namedtuple("Message", "subject reply status headers body")


class Client:
    """Messages arrive only while a method waits."""

    def __init__(self, url):
        address = urllib.parse.urlsplit(url)
        self.socket = socket.create_connection((address.hostname, address.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.pongs, self.inboxes, self.numbers = b"", 0, {}, itertools.count(1)
        self.prefix = "_INBOX." + uuid.uuid4().hex[:12]
        self.send('CONNECT {"verbose":false,"headers":true,"no_responders":true,"protocol":1}\r\n')
        self.version, self.responses = None, []
        self.subscribe(self.prefix + ".response.*", self.responses)
        self.flush()

    def close(self):
        self.socket.close()

    def send(self, text):
        self.socket.sendall(text.encode())

    def subscribe(self, subject, inbox, group=""):
        """Appends the subject's messages to the list `inbox`, and returns the subscription's id."""
        sid = str(next(self.numbers))
        self.inboxes[sid] = inbox
        self.send("SUB %s %s %s\r\n" % (subject, group, sid))
        return sid

    def unsubscribe(self, sid):
        self.send("UNSUB %s\r\n" % sid)

    def publish(self, subject, body="", headers=None, reply=""):
        """A body that is not a string is sent as JSON. All text must be ASCII."""
        body = body if isinstance(body, str) else json.dumps(body)
        if not headers:
            return self.send("PUB %s %s %d\r\n%s\r\n" % (subject, reply, len(body), body))
        block = "NATS/1.0\r\n%s\r\n" % "".join("%s: %s\r\n" % header for header in headers.items())
        return self.send("HPUB %s %s %d %d\r\n%s%s\r\n" % (subject, reply, len(block), len(block + body), block, body))

    def request(self, subject, body="", headers=None):
        """Returns the response, or None if there is none."""
        self.responses.clear()
        self.publish(subject, body, headers, "%s.response.%d" % (self.prefix, next(self.numbers)))
        return self.responses[0] if self.wait(lambda: self.responses) else None

    def api(self, subject, body=""):
        response = self.request("$JS.API." + subject, body)
        return json.loads(response.body) if response and response.body else {"error": {"status": response and response.status}}

    def flush(self):
        pongs = self.pongs
        self.send("PING\r\n")
        if not self.wait(lambda: self.pongs > pongs):
            raise ConnectionError("the server does not respond to PING")

    def wait(self, is_done, timeout_s=RESPONSE_S):
        """Reads until is_done() is true, and returns False after the timeout."""
        deadline = time.monotonic() + timeout_s
        while not is_done():
            if not select.select([self.socket], [], [], max(0, deadline - time.monotonic()))[0]:
                return False
            if not (data := self.socket.recv(1 << 16)):
                raise ConnectionError("the server has closed the connection")
            self.input += data
            while self.read_operation():
                pass
        return True

    def read_operation(self):
        line, is_complete, rest = self.input.partition(b"\r\n")
        if not is_complete:
            return False
        name, *words = line.decode().split()
        if name in ("MSG", "HMSG"):
            size = int(words.pop())
            if len(rest) < size + 2:
                return False
            headers_size = int(words.pop()) if name == "HMSG" else 0
            first, *lines = rest[:headers_size].decode().split("\r\n")
            headers = [[part.strip() for part in header.split(":", 1)] for header in lines if header]
            self.inboxes[words[1]].append(Message(words[0], "".join(words[2:]), first[len("NATS/1.0"):].strip(), headers,
                                                  rest[headers_size:size].decode()))
            rest = rest[size + 2:]
        elif name == "INFO":
            self.version = json.loads(line[len(name):])["version"]
        elif name == "PING":
            self.send("PONG\r\n")
        elif name == "-ERR" and b"consumer has been deleted" not in line:  # Only Flotilla reports that.
            raise ConnectionError(line.decode())
        self.pongs += name == "PONG"
        self.input = rest
        return True
