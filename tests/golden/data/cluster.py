"""Simulated hosts in golden_driver (driver.h), and a small client of each protocol.

The golden sets name the methods of `Cluster` that they call, so those must keep their names and arguments."""
import base64
import hashlib
import hmac
import json
import os
import re
import struct
import subprocess
import tempfile
import time
import urllib.parse
from pathlib import Path
from unittest import mock

from support import protocol_client as native

SOURCE = Path(__file__).resolve().parents[3]
ADMIN, PASSWORD = "admin", "only for simulated nodes"
ACCESS_KEY, ACCESS_SECRET = "FLOT" + "A" * 16, "s" * 40
NATIVE_PORT, KAFKA_PORT, NATS_PORT, STOMP_PORT, PULSAR_PORT = 9192, 9092, 4222, 61613, 6650
NATIVE = {name: fields for path in sorted(SOURCE.glob("proto/schema/client*.proto"))
          for name, fields in native.read_schema(path).items()}
FRAMES = {name: int(number) for name, number in re.findall(r"X\((\w+), (\d+)\)", (SOURCE / "proto/frame.h").read_text())}
PULSAR = native.read_schema(next(SOURCE.glob("node/frontend/pulsar/*.proto")))
KAFKA_RETRIABLE = {5, 6, 14, 15, 16, 51}  # The leader or the coordinator is another core, or is not ready.


class Failure(Exception):
    pass


def leaves(value, path=()):
    """Yields the path and the value of each scalar in a JSON document."""
    if isinstance(value, (dict, list)):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(item, (*path, key))
    else:
        yield path, value


def as_json(value):
    return json.loads(json.dumps(value, default=bytes.hex))


def basic(user):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()}


class Socket:
    def __init__(self, cluster, port):
        self.run, self.input = cluster.run, b""
        self.id = self.run("connect", port=port)

    def sendall(self, data):
        self.run("send", connection=self.id, bytes=data)

    def fill(self):
        if not (more := self.run("receive", connection=self.id)):
            raise Failure(f"the node has closed a connection after {self.input}")
        self.input += bytes.fromhex(more)

    def recv(self, size):
        while len(self.input) < size:
            self.fill()
        data, self.input = self.input[:size], self.input[size:]
        return data

    def read_until(self, end):
        while end not in self.input:
            self.fill()
        data, self.input = self.input.split(end, 1)
        return data.decode()


class Cluster:
    """Use it in a `with` statement. A request that fails raises Failure. GOLDEN_LOG=1 shows the nodes' log."""

    def __init__(self, driver, seed):
        self.log_file = tempfile.TemporaryFile("a+", errors="replace")
        self.process = subprocess.Popen([*driver, str(seed)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=self.log_file, text=True)
        self.driver, self.connections = driver, {}
        self.running = {}  # The arguments of each running host's start.

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.communicate()
        if os.environ.get("GOLDEN_LOG"):
            print(*self.log(), sep="\n")
        self.log_file.close()

    def run(self, command, **arguments):
        if self.process.poll() is None:
            print(json.dumps({"command": command, **arguments}, default=bytes.hex), file=self.process.stdin, flush=True)
        if not (line := self.process.stdout.readline()):
            raise Failure("\n".join([f"the driver has ended with status {self.process.wait()}:", *self.log()[-5:]]))
        return json.loads(line)

    @property
    def level(self) -> int:
        """The highest feature level of the nodes, and thus the level of a new cluster."""
        return self.run("feature_level")

    def log(self):
        self.log_file.seek(0)
        return self.log_file.read().splitlines()

    # ---- hosts ----

    def put(self, host, path, content):
        """Writes a file, or creates a directory if `content` is None."""
        self.run("put_file", host=host, path=path, size=len(content or b""), bytes=content and content.rstrip(b"\0"))

    def files(self, host):
        return {path: file and bytes.fromhex(file[1]).ljust(file[0], b"\0")
                for path, file in self.run("get_files", host=host, name="data").items()}

    def start(self, host, flags, small_thresholds=()):
        self.running[host] = dict(host=host, flags=flags, small_thresholds=small_thresholds)
        self.run("start", **self.running[host] | {"small_thresholds": dict.fromkeys(small_thresholds, True)})

    def stop(self, host):
        self.disconnect()
        self.run("stop", host=host)
        return self.running.pop(host)

    def wait(self, ms):
        self.run("wait", ms=ms)

    def now_ms(self):
        return self.run("wait", ms=0)

    def until(self, condition, what):
        for _ in range(600):
            if result := condition():
                return result
            self.wait(100)
        raise Failure(f"waited a simulated minute until {what}")

    def disconnect(self):
        self.connections.clear()
        self.run("disconnect")

    def submit(self, **command):
        self.run("submit", bytes=native.encode(native.read_schema(SOURCE / "proto/schema/metadata.proto"), "MetadataCommand", command))

    def restore(self):
        self.call("startRestore", url="s3://backups/shop?endpoint=http://origin.test")
        self.await_switch()

    def promote(self, **arguments):
        self.call("promoteStandby", **arguments)
        self.await_switch()

    def await_switch(self):
        self.disconnect()
        self.until(lambda: "written" in self.run("report")["files"].get("n1/data/restored", ()), "the node has switched to the restored data")
        self.wait(5000)

    # ---- clients ----

    def native_connection(self, core=0, user=ADMIN):
        if (core, user) not in self.connections:
            with mock.patch("socket.create_connection", return_value=Socket(self, NATIVE_PORT + core)):
                connection = native.Connection(NATIVE, None, None)
            login = {"mechanism": "PLAIN", "token": f"\0{user}\0{PASSWORD}".encode()}
            if (status := connection.try_call(FRAMES["AUTHENTICATE"], "Authenticate", login)["status"]).get("error"):
                raise Failure(f"{user} cannot log in: {status['message']}")
            self.connections[core, user] = connection
        return self.connections[core, user]

    def native(self, frame, message, fields, payload=b"", user=ADMIN):
        for core in range(2):
            response = self.native_connection(core, user).try_call(FRAMES[frame], message, fields, payload)
            if not response["status"].get("leader_id"):
                break
        if response["status"].get("error"):
            raise Failure(f"{frame} {fields}: {response['status']['message']}")
        return response

    def call(self, operation, /, as_user=ADMIN, **arguments):
        connection = self.native_connection(user=as_user)
        sent = connection.send(FRAMES["CALL"], "CallRequest", {"operation": operation, "arguments": json.dumps(arguments)})
        response = connection.response(sent, FRAMES["CALL"], "Ping")
        if response["status"].get("error"):
            raise Failure(f"{operation} {arguments}: {response['status']['message']}")
        return json.loads(response["payload"] or "null")

    def kafka(self, api, version, fields, **variables):
        for attempt in range(40):
            response = self.run("kafka", port=KAFKA_PORT + attempt % 2, user=ADMIN, password=PASSWORD, api=api, version=version,
                                fields=fields, variables={"$" + name: value for name, value in variables.items()})
            errors = {value for path, value in leaves(response) if str(path[-1]).endswith("error_code") and value}
            if not errors & KAFKA_RETRIABLE:
                break
            self.wait(attempt % 2 * 100)
        if errors:
            raise Failure(f"{api} {fields}: {response}")
        return response

    def http_exchange(self, protocol, method, path, headers, body=""):
        status, *parts = self.run("http", protocol=protocol, method=method, path=path, body=body.encode(),
                                  headers={"Host": "n1", **headers})
        response_headers, text = (bytes.fromhex(part).decode() for part in parts)
        if status >= 400:
            raise Failure(f"{method} {path} {body}: {status} {text}")
        return response_headers, text

    def http(self, method, path, body=None, headers=()):
        protocol = "management" if path.startswith("/api/") else "http"
        return json.loads(self.http_exchange(protocol, method, path, basic(ADMIN) | dict(headers),
                                             "" if body is None else json.dumps(body))[1] or "null")

    def aws(self, service, headers, body):
        """Signs the request with Signature Version 4, for which the node must decrypt the stored secret."""
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(self.now_ms() // 1000))
        headers = {"Host": "n1", "X-Amz-Date": now, **headers}
        names, scope = ";".join(headers).lower(), f"{now[:8]}/us-east-1/{service}/aws4_request"
        request = "\n".join(["POST", "/", "", *(f"{name.lower()}:{value}" for name, value in headers.items()), "", names,
                             hashlib.sha256(body.encode()).hexdigest()])
        key = b"AWS4" + ACCESS_SECRET.encode()
        for part in *scope.split("/"), f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}":
            key = hmac.digest(key, part.encode(), "sha256")
        headers["Authorization"] = f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={key.hex()}"
        return self.http_exchange("sqs", "POST", "/", headers, body)[1]

    def sqs(self, action, **arguments):
        return json.loads(self.aws("sqs", {"X-Amz-Target": "AmazonSQS." + action}, json.dumps(arguments)))

    def sns(self, action, **arguments):
        """Returns the attributes of the response or, without any, its innermost elements."""
        text = self.aws("sns", {}, urllib.parse.urlencode({"Action": action, "Version": "2010-03-31", **arguments}))
        return dict(re.findall(r"<key>(.*?)</key>\s*<value>(.*?)</value>", text) or re.findall(r"<(\w+)>([^<]+)</", text))

    def nats_message(self, subject, body="", headers=""):
        """Sends a request, and returns the reply subject and the body of the response."""
        if "nats" not in self.connections:
            self.connections["nats"] = Socket(self, NATS_PORT)
            options = {"user": ADMIN, "pass": PASSWORD, "headers": True, "verbose": False}
            self.connections["nats"].sendall(f"CONNECT {json.dumps(options)}\r\nSUB _INBOX.golden 1\r\n".encode())
        s, head = self.connections["nats"], f"NATS/1.0\r\n{headers}\r\n\r\n" if headers else ""
        data = (head + (body if isinstance(body, str) else json.dumps(body))).encode()
        line = f"HPUB {subject} _INBOX.golden {len(head)}" if head else f"PUB {subject} _INBOX.golden"
        s.sendall(f"{line} {len(data)}\r\n".encode() + data + b"\r\n")
        while not (words := s.read_until(b"\r\n").split())[0].endswith("MSG"):
            s.sendall(b"PONG\r\n")
        return words[3], s.recv(int(words[-1]) + 2)[:-2].decode()

    def nats(self, subject, body="", headers=""):
        response = json.loads(self.nats_message(subject, body, headers)[1])
        if "error" in response:
            raise Failure(f"{subject} {body}: {response}")
        return response

    def stomp(self, command, headers, body="", until="RECEIPT"):
        """Returns the headers of the next frame of the kind `until`."""
        if "stomp" not in self.connections:
            self.connections["stomp"] = Socket(self, STOMP_PORT)
            self.stomp("CONNECT", {"accept-version": "1.2", "host": "/", "login": ADMIN, "passcode": PASSWORD,
                                   "client-id": "golden"}, until="CONNECTED")
        lines = "".join(f"{name}:{value}\n" for name, value in headers.items()) + "receipt:1\n" * (until == "RECEIPT")
        self.connections["stomp"].sendall(f"{command}\n{lines}\n{body}\0".encode())
        while not (frame := self.connections["stomp"].read_until(b"\0").lstrip()).startswith(until):
            if frame.startswith("ERROR"):
                raise Failure(frame)
        return dict(re.findall(r"^(.+?):(.*)", frame, re.M))

    def pulsar(self, command, until, message=b"", **fields):
        """Returns the next command of the kind `until`, with its message."""
        if "pulsar" not in self.connections:
            self.connections["pulsar"] = Socket(self, PULSAR_PORT)
            self.pulsar("connect", "connected", client_version="golden", protocol_version=21, method="basic",
                        credentials=f"{ADMIN}:{PASSWORD}".encode())
        s, encoded = self.connections["pulsar"], native.encode(PULSAR, "Command", {"type": PULSAR["Command"][command][0], command: fields})
        s.sendall(struct.pack(">II", 4 + len(encoded) + len(message), len(encoded)) + encoded + message)
        while True:
            total, size = struct.unpack(">II", s.recv(8))
            response, rest = native.decode(PULSAR, "Command", s.recv(size)), s.recv(total - 4 - size)
            if error := response["error"] or response["send_error"]:
                raise Failure(f"{command} {fields}: {error['text']}")
            if response[until]:
                end = 10 + int.from_bytes(rest[6:10], "big")
                parts = {"metadata": native.decode(PULSAR, "Metadata", rest[10:end]), "payload": rest[end:]} if rest else {}
                return as_json(response[until] | parts)
