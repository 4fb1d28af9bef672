#!/usr/bin/python3
"""Tests `flotilla dev`: its protocols, definitions, data, port mappings and signals, and that it stays on loopback.

    test_dev.py BUILD_DIR"""
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import urllib.request

import pika

FLOTILLA = os.path.abspath(sys.argv[1]) + "/flotilla"
DEFINITIONS = "topics:\n  orders:\n    partitions: 2\nqueues:\n  mail: {}\nacls:\n- {user: shop, topic: orders, allow: [read]}\n"


def run(*command, given=""):
    return subprocess.run(command, input=given, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout


def split(address):
    host, port = address.rpartition("/")[2].rpartition("@")[2].rsplit(":", 1)
    return host, int(port)


def http(url, body=None, **headers):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return opener.open(urllib.request.Request(url, body, headers), timeout=60).read().decode()


class Dev(subprocess.Popen):
    def __init__(self, *options, **variables):
        super().__init__([FLOTILLA, "dev", "--any-ports", "--json", *options], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                         text=True, env={**os.environ, "TMPDIR": os.path.abspath("tmp"), **variables}, start_new_session=True)

    def __exit__(self, *_):
        self.kill()
        self.wait()

    def ready(self):
        line = self.stdout.readline()
        assert line, self.stderr.read()
        return json.loads(line)

    def node(self):
        return int(run("pgrep", "-P", str(self.pid)))

    def bound(self):
        return [line.split()[3] for line in run("ss", "-Hltnp").splitlines() if f"pid={self.node()}," in line]

    def end(self, number=None, status=0):
        """Signals the process group, as a terminal does. Returns what was printed to stderr."""
        if number is not None:
            os.killpg(self.pid, number)
        errors = self.communicate(timeout=60)[1]
        assert self.returncode == status, (self.returncode, errors)
        assert not os.listdir("tmp"), "temporary data remains"
        return errors


class Mapping:
    """Forwards a free port to another, as a container's published port does."""

    def __init__(self):
        self.server = socket.create_server(("127.0.0.1", 0))
        self.address = "127.0.0.1:%d" % self.server.getsockname()[1]
        self.target, self.forwarded = None, b""
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            outer = self.server.accept()[0]
            inner = socket.create_connection(self.target)
            for pair in (outer, inner), (inner, outer):
                threading.Thread(target=self.copy, args=pair, daemon=True).start()

    def copy(self, source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                self.forwarded += data
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)


def test_every_protocol_sees_the_definitions():
    with Dev("--definitions", "flotilla.yaml", "--ready-file", "ready") as dev:
        at = dev.ready()
        assert os.path.exists("ready")
        assert 'topic "orders" with 2 partitions' in run("kcat", "-b", at["kafka"], "-L")
        run("kcat", "-b", at["kafka"], "-P", "-t", "orders", given="first\n")
        assert run("kcat", "-b", at["kafka"], "-G", "billing", "-X", "auto.offset.reset=earliest", "-qc1", "orders") == "first\n"
        assert "first" in run(FLOTILLA, "consume", "orders", "--from", "beginning", "--exit-at-end", "--bootstrap", at["native"])
        with pika.BlockingConnection(pika.URLParameters(at["amqp"])) as amqp:
            amqp.channel().queue_declare("mail", passive=True)
        assert at["sqs"] + "/000000000000/mail" in http(at["sqs"], b"{}", **{"X-Amz-Target": "AmazonSQS.ListQueues"})
        with socket.create_connection(split(at["nats"]), timeout=60) as nats:
            # Behind a port mapping, a discovered address could be that of another server.
            assert json.loads(nats.makefile().readline().removeprefix("INFO "))["connect_urls"] == []
        with socket.create_connection(split(at["stomp"]), timeout=60) as stomp:
            stomp.sendall(b"CONNECT\naccept-version:1.2\n\n\0")
            assert stomp.makefile().readline() == "CONNECTED\n"
        with socket.create_connection(split(at["pulsar"]), timeout=60) as pulsar:
            pulsar.sendall(b"GET /admin/v2/tenants HTTP/1.1\r\n\r\n")
            assert "Pulsar's REST API" in pulsar.makefile().read()
        assert "<title>" in http(at["console"]) and json.loads(http(at["http"] + "/subjects")) == []
        dev.end(signal.SIGINT)
        assert not os.path.exists("ready")


def test_directory_keeps_data_and_admits_one_node():
    for number, expected in (signal.SIGTERM, "kept\n"), (signal.SIGHUP, "kept\nkept\n"):
        with Dev("--dir", "a/b", "--definitions", "flotilla.yaml") as dev:
            kafka = dev.ready()["kafka"]
            run("kcat", "-b", kafka, "-P", "-t", "orders", "-p0", given="kept\n")
            with Dev("--dir", "a/b") as second:
                assert "a/b/data" in second.end(status=1)
            assert run("kcat", "-b", kafka, "-C", "-t", "orders", "-qe", "-X", "fetch.wait.max.ms=10") == expected
            dev.end(number)


def test_settings_are_obeyed_or_rejected():
    with Dev("-o", "--default-partitions=3", FLOTILLA_DEFAULT_PARTITIONS="2", FLOTILLA_LOG_LEVEL="info", FLOTILLA_CLUSTER_ID="mine",
             FLOTILLA_BOOTSTRAP="other:9192", FLOTILLA_SHOP_PASSWORD="secret", FLOTILLA_HTTP_PORT="tcp://10.0.0.1:80") as dev:
        at = dev.ready()
        assert "cluster mine" in subprocess.run([FLOTILLA, "cluster", "status", "--bootstrap", at["native"]], stdout=subprocess.PIPE,
                                                text=True, timeout=60).stdout
        run("kcat", "-b", at["kafka"], "-P", "-t", "new", given="first\n")
        assert 'topic "new" with 3 partitions' in run("kcat", "-b", at["kafka"], "-L")
        assert "level=info" in dev.end(signal.SIGINT)
    with Dev(FLOTILLA_LOG_LEVEL="loud") as dev:
        assert "FLOTILLA_LOG_LEVEL" in dev.end(status=1)
    variables = {"FLOTILLA_" + name: "x" for name in ("LISTEN_HOST", "CONFIG", "JOIN", "PEERS", "ARCHIVE", "DATA_DIR", "KAFKA_PORT")}
    with Dev("-o", "--advertise-host=x", "-o", "--listen-host", "-o", "0.0.0.0", **variables) as dev:
        errors = dev.end(status=2)
        assert all(name in errors for name in (*variables, "--advertise-host", "--listen-host")), errors


def test_localhost_works_with_ipv6_too():
    try:
        taken = socket.create_server(("::1", 0), family=socket.AF_INET6)
    except OSError:
        return print("this host has no IPv6")
    with taken, Dev("--kafka-port", str(taken.getsockname()[1])) as dev:
        assert "--kafka-port" in dev.end(status=1)
    with Dev("--definitions", "flotilla.yaml") as dev:
        at = dev.ready()
        # A free port of 127.0.0.1 can be in use on ::1, and then has no second listener.
        kafka = "[::1]:%d" % split(at["kafka"])[1]
        assert sum(address.startswith("[::1]") for address in dev.bound()) >= 3
        if kafka in dev.bound():
            run("kcat", "-b", kafka, "-P", "-t", "orders", given="by IPv6\n")
            assert run("kcat", "-b", at["kafka"], "-C", "-t", "orders", "-qc1") == "by IPv6\n"
        dev.end(signal.SIGINT)


def test_ready_line_begins_a_line():
    for options in [], ["--dir", "kept"]:
        with subprocess.Popen([FLOTILLA, "dev", "--any-ports", *options], stdout=subprocess.PIPE, text=True) as dev:
            line = next(line for line in dev.stdout if "is ready" in line)
            dev.terminate()
        assert line.startswith("Flotilla is ready"), line


def test_node_stays_on_loopback():
    with Dev(FLOTILLA_INSECURE="true") as dev:
        dev.ready()
        assert {split(address)[0] for address in dev.bound()} - {"[::1]"} == {"127.0.0.1"}
        dev.end(signal.SIGINT)
    with Dev("--listener", "wide=kafka://0.0.0.0:1") as dev:
        assert "insecure" in dev.end(status=1)


def test_clients_use_mapped_ports_that_are_known_after_the_start():
    kafka, native = Mapping(), Mapping()
    with contextlib.ExitStack() as stack:
        for mapping in kafka, native:  # The sockets keep the ports from other tests.
            reserved = stack.enter_context(socket.socket())
            reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            reserved.bind(("127.0.0.1", 0))
            mapping.target = reserved.getsockname()
        addresses = pathlib.Path("addresses")
        addresses.write_text("kafka=127.0.0.1:1")
        dev = stack.enter_context(Dev("--kafka-port", str(kafka.target[1]), "--client-port", str(native.target[1]),
                                      "--advertise-file", "addresses", "--definitions", "flotilla.yaml"))
        assert "waiting" in dev.stderr.readline()
        addresses.write_text(f"kafka={kafka.address},native={native.address}\n")
        at = dev.ready()
        assert (at["kafka"], at["native"]) == (kafka.address, native.address) and not native.forwarded
        run("kcat", "-b", kafka.address, "-P", "-t", "orders", given="by kafka\n")
        run(FLOTILLA, "produce", "orders", "--bootstrap", native.address, given="by native\n")
        assert b"by kafka" in kafka.forwarded and b"by native" in native.forwarded
        dev.end(signal.SIGINT)


def test_failed_start_gives_the_reason_and_leaves_nothing():
    pathlib.Path("bad.yaml").write_text("topicz: {}\n")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for options, status, reason in ((["--amqp-port", str(taken.getsockname()[1])], 1, "--amqp-port"),
                                        (["--definitions", "bad.yaml"], 1, "bad.yaml:1"),
                                        (["-o", "--no-such=1"], 1, "no-such"),
                                        (["--advertise", "mqtt=localhost:1"], 2, "PROTOCOL=HOST:PORT")):
            with Dev(*options) as dev:
                assert reason in dev.end(status=status), options


def test_either_process_ends_with_the_other():
    with Dev("--advertise-file", "never") as dev:
        dev.stderr.readline()
        dev.end(signal.SIGINT)
    with Dev() as dev:
        dev.ready()
        os.kill(dev.node(), signal.SIGKILL)
        assert "signal 9" in dev.end(status=1)
    with Dev() as dev:
        dev.ready()
        os.kill(dev.node(), signal.SIGSTOP)
        dev.end(signal.SIGINT)
    with Dev() as dev:
        dev.ready()
        dev.kill()
        dev.communicate(timeout=60)  # The node shares stderr, which ends only with it.


for name, test in list(globals().items()):
    if name.startswith("test_"):
        with tempfile.TemporaryDirectory() as directory:
            os.chdir(directory)
            os.mkdir("tmp")
            pathlib.Path("flotilla.yaml").write_text(DEFINITIONS)
            test()
            print("ok", name, flush=True)
